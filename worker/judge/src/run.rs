//! Executes one step of a test plan in a sandbox, and returns its outcome.
//!
//! `build` compiles a program before its first run, if its language requires that. `inputs` provides stdin. If the user
//! supplies a checker program, `checker` judges the output; `validator` has the conventions of contest packages.
//! `linked` prepares a program of several files. `interaction` connects a program to an interactor. `series`
//! connects a function to its tests. Those tests record their progress in a `journal`, and use `references` to cache
//! the results of reference solutions; `test_code` caches their compiled code. `harness` reports harness failures.
//!
//! Every run has its own process. If a sandbox fails, it is replaced and the run is retried once. This module makes no
//! decisions about other test cases.

pub(crate) mod build;
mod checked;
pub(crate) mod checker;
mod harness;
mod inputs;
mod interaction;
mod journal;
pub(crate) mod linked;
mod proof;
pub(crate) mod references;
mod series;
mod test_code;
mod validator;

use std::borrow::Cow;
use std::io;
use std::os::fd::{AsFd, OwnedFd};

use roundhouse_proto::package::PackageRules;
use roundhouse_proto::{
    Case, CaseResult, Clip, Digest, EvaluateWork, Harness, Language, StartMode, TaskType, TestSet, Tier,
    Verdict,
};
use roundhouse_sandbox::{
    CrossedLimit, OvertimePolicy, ProcessStart, ProcessTermination, RunContinuation, RunEnd, RunLimits,
    RunParameters,
};
use sha2::{Digest as _, Sha256};
use tracing::warn;

use self::build::{BuildCache, BuildOutcome, BuildSource};
use self::checker::{CheckerCache, CheckerDecision};
use self::harness::SlowHarnesses;
use self::inputs::SealedInputs;
use self::interaction::PipeBudget;
use self::linked::{LinkedProgram, package_fault};
use self::references::ReferenceCache;
use self::test_code::TestCodeCache;
use crate::language::Interpreter;
use crate::language::{DRIVER_SERVER, FAST_SERVER, NATURAL_SERVER};
use crate::output::comparator::MatchStatus;
use crate::output::function;
use crate::output::verdict::{OutputMatch, is_starved, verdict_of};
use crate::output::{OutputReader, ReadResult};
use crate::plan::step::{CaseRunOutcome, CompletedRun, FailureCause, RunPurpose, RunStep, StepResult};
use crate::sandboxes::cores::HeldCore;
use crate::sandboxes::files::ProgramFiles;
use crate::sandboxes::gate::{EntryMode, ExclusiveRunGate, RunOverlap};
use crate::sandboxes::runner::{HostResource, ProgramText, RunError, SandboxSlot, flow, unjudged};
use crate::sandboxes::{ThreadSandboxes, ToolchainSandboxes};

const LOG_TARGET: &str = "roundhouse_worker::evaluate::judge";

/// Maximum number of attempts for a test case when sandboxes fail.
const SANDBOX_TRIES: u32 = 2;
/// Maximum number of stderr characters in a report.
const STDERR_CHARS_MAX: usize = 2000;

/// The resources that all of a worker's sandboxes share.
pub(crate) struct SandboxResources {
    /// The interpreter that runs Python programs.
    pub(crate) interpreter: std::sync::Arc<Interpreter>,
    /// The toolchains for languages other than Python.
    pub(crate) toolchains: Vec<ToolchainSandboxes>,
    /// The cache of compiled programs.
    pub(crate) builds: BuildCache,
    /// Selects the fastest start mode that the program cannot tell from a fresh start, but never a faster mode than
    /// requested.
    pub(crate) start_mode: fn(&[u8], StartMode) -> StartMode,
    /// The cached results of reference solutions.
    pub(crate) references: ReferenceCache,
    /// The compiled tests of function tasks.
    pub(crate) test_code: TestCodeCache,
    /// The compiled Python checkers.
    pub(crate) checkers: CheckerCache,
    /// The harnesses that have recently timed out.
    pub(crate) slow_harnesses: SlowHarnesses,
    /// The test inputs, prepared for use as stdin.
    pub(crate) inputs: SealedInputs,
    /// Controls which runs may overlap.
    pub(crate) gate: ExclusiveRunGate,
    /// Limits how many interactive tests run at once.
    pub(crate) pipes: PipeBudget,
    /// Whether runs may continue past their CPU limit to make a timeout conclusive. The extra time is worthwhile only
    /// if a rerun would make other sandboxes wait.
    pub(crate) overtime: OvertimePolicy,
}

impl SandboxResources {
    /// Creates resources that support only Python.
    pub(crate) fn new(
        interpreter: std::sync::Arc<Interpreter>,
        start_mode: fn(&[u8], StartMode) -> StartMode,
    ) -> Self {
        Self {
            interpreter,
            toolchains: Vec::new(),
            builds: BuildCache::default(),
            start_mode,
            references: ReferenceCache::new(None),
            test_code: TestCodeCache::default(),
            checkers: CheckerCache::default(),
            slow_harnesses: SlowHarnesses::default(),
            inputs: SealedInputs::default(),
            gate: ExclusiveRunGate::default(),
            pipes: PipeBudget::for_host(),
            overtime: OvertimePolicy::None,
        }
    }

    /// Returns the start mode for a program's processes. Only Python programs have fork servers.
    pub(crate) fn start_mode(&self, work: &EvaluateWork, program: &[u8]) -> StartMode {
        if work.is_interactive() {
            return StartMode::Fresh;
        }

        match (work.language, &work.task) {
            (Language::Python3, TaskType::Stdio) => (self.start_mode)(program, work.execution.start),
            // Function tasks have only one forked start mode. If the tests run in a separate process, the verdict is
            // unaffected even if the program notices the fork.
            (Language::Python3, task) if task.is_separate() => {
                (self.start_mode)(b"", work.execution.start.max(StartMode::Natural))
            }
            (Language::Python3, TaskType::Function { .. }) => {
                (self.start_mode)(program, work.execution.start.max(StartMode::Natural))
            }
            _ => StartMode::Fresh,
        }
    }

    /// Returns the name and version of a language's interpreter or toolchain, or `None` if this host has neither.
    pub(crate) fn name_of(&self, language: Language) -> Option<&str> {
        match language {
            Language::Python3 => Some(&self.interpreter.name),
            _ => Some(self.tools_for(language)?.toolchain.name()),
        }
    }

    /// Returns the toolchain for a language, or `None` if this host has none.
    pub(crate) fn tools_for(&self, language: Language) -> Option<&ToolchainSandboxes> {
        self.tools_by_key((language, false))
    }

    fn tools_by_key(&self, key: (Language, bool)) -> Option<&ToolchainSandboxes> {
        self.toolchains.iter().find(|tools| tools.toolchain.key() == key)
    }
}

/// Why a step has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StepInterruption {
    /// The evaluation was cancelled, so there is no report.
    Cancelled,
    /// The worker or its host ran out of something. The step may succeed when no other step is running.
    Shortage(HostResource),
}

/// A program to judge.
pub(crate) struct JudgeTask<'a> {
    /// The judging settings. `work.program` is ignored.
    pub(crate) work: &'a EvaluateWork,
    pub(crate) run_variables: &'a [(&'a str, &'a str)],
    /// The files in the program's work directory.
    pub(crate) files: Option<&'a ProgramFiles>,
    /// The program's source.
    pub(crate) program: ProgramText<'a>,
    /// The test set that `work.tests` refers to.
    pub(crate) tests: &'a TestSet,
    /// The checker's source, if there is a checker.
    pub(crate) checker: Option<&'a [u8]>,
    /// The rules that `checker` encodes, if it is the blob of a package.
    pub(crate) package: Option<&'a PackageRules>,
    /// What runs instead of `program`, if there are several files.
    pub(crate) linked: Option<&'a LinkedProgram>,
    /// The package's validator, if it is in C or has several files.
    pub(crate) linked_validator: Option<&'a LinkedProgram>,
    /// The harness for a function's tests, if they have one.
    pub(crate) harness: Option<&'a Harness>,
    /// The resources that all sandboxes share.
    pub(crate) resources: &'a SandboxResources,
    /// The core that this run holds, if it takes turns with other pools.
    pub(crate) core: Option<&'a HeldCore<'a>>,
    /// Whether the run was cancelled.
    pub(crate) is_stopped: &'a dyn Fn() -> bool,
}

impl JudgeTask<'_> {
    /// Executes a step, and retries in a second sandbox if the first one fails.
    pub(crate) fn run(
        &self,
        sandboxes: &mut ThreadSandboxes,
        step: RunStep,
    ) -> Result<StepResult, StepInterruption> {
        let case = step.case;
        if let Some(harness) = self.harness
            && let Some(failure) = self.resources.slow_harnesses.find(harness, &self.work.limits)
        {
            return Ok(CaseRunOutcome::Failed(failure).into());
        }

        let mut tries = 0;
        loop {
            if (self.is_stopped)() {
                return Err(StepInterruption::Cancelled);
            }

            tries += 1;
            match self.try_step(sandboxes, step) {
                Ok(StepResult::Single(CaseRunOutcome::Ran(ran)))
                    if (self.is_stopped)() && ran.crossed == Some(CrossedLimit::Stopped) =>
                {
                    return Err(StepInterruption::Cancelled);
                }
                Ok(StepResult::Series(_)) if (self.is_stopped)() => return Err(StepInterruption::Cancelled),
                Ok(StepResult::Series(outcomes)) => {
                    let outcomes = outcomes.into_iter().map(|outcome| self.explained(outcome));
                    return Ok(StepResult::Series(outcomes.collect()));
                }
                Ok(end) => return Ok(end),
                Err(RunError::NotServed(reason)) => return Ok(CaseRunOutcome::NotServed(reason).into()),
                Err(RunError::Unjudged(failure)) => {
                    return Ok(self.explained(CaseRunOutcome::Failed(failure)).into());
                }
                Err(RunError::Shortage(resource)) => return Err(StepInterruption::Shortage(resource)),
                Err(RunError::Failed(failure)) => {
                    sandboxes.clear();
                    if tries == SANDBOX_TRIES {
                        return Ok(CaseRunOutcome::Failed(failure).into());
                    }
                    warn!(target: LOG_TARGET, case, %failure, "a sandbox failed and is replaced");
                }
            }
        }
    }

    /// Adds the reason to an infrastructure error that comes from importing a package that the sandbox hides.
    fn explained(&self, mut outcome: CaseRunOutcome) -> CaseRunOutcome {
        if let CaseRunOutcome::Failed(failure) = &mut outcome
            && let Some(reason) = self.resources.interpreter.explain_hidden(&failure.0)
        {
            failure.0 = format!("{failure}; {reason}");
        }
        outcome
    }

    /// Executes a step once.
    fn try_step(&self, sandboxes: &mut ThreadSandboxes, step: RunStep) -> Result<StepResult, RunError> {
        if self.work.task.is_separate() && self.work.language == Language::Python3 {
            return self.run_series(sandboxes, step).map(StepResult::Series);
        }

        let ran = if step.purpose == RunPurpose::Compile {
            self.compile(&mut sandboxes.python, step)?
        } else {
            self.try_case(sandboxes, step)?
        };
        Ok(StepResult::Single(CaseRunOutcome::Ran(Box::new(ran))))
    }

    fn try_case(&self, sandboxes: &mut ThreadSandboxes, step: RunStep) -> Result<CompletedRun, RunError> {
        let is_joined = self.work.task.is_joined();
        if self.work.language == Language::Python3 && !is_joined {
            let interpreter = &self.resources.interpreter;
            // A forked process does not use these arguments.
            let argv = match (&self.work.task, step.start) {
                (TaskType::Function { .. }, StartMode::Fresh) => &interpreter.driver_argv(self.harness),
                (TaskType::Function { .. } | TaskType::Stdio | TaskType::Joined { .. }, _) => {
                    &interpreter.run_argv
                }
            };
            let program = self.linked.map_or(self.program, LinkedProgram::text);
            return self.run_case(sandboxes, None, program, &self.with_arguments(argv), step);
        }

        let tools = self.required_tools()?;
        let pass = self.resources.gate.enter(EntryMode::Shared);
        let builds = &self.resources.builds;
        let source = self.build_source(step);
        let build = builds.get(sandboxes, tools, source, self.is_stopped)?;
        drop(pass);

        let mut ran = match &*build {
            BuildOutcome::Program { digest, bytes } => {
                let program = ProgramText {
                    digest: *digest,
                    bytes,
                };
                let argv = tools.toolchain.run_argv(&self.work.limits, self.run_variables);
                self.run_case(sandboxes, Some(tools), program, &self.with_arguments(&argv), step)?
            }
            BuildOutcome::Refused(end) => self.compile_error(step, end),
        };

        if self.needs_syntax_check(source, &ran.result) {
            let _pass = self.resources.gate.enter(EntryMode::Shared);
            let checked = builds.get(
                sandboxes,
                tools,
                BuildSource::Syntax(self.program),
                self.is_stopped,
            )?;
            if let BuildOutcome::Refused(end) = &*checked {
                ran = self.compile_error(step, end);
            }
        }

        let may_be_broken = match ran.result.verdict {
            Verdict::CompileError | Verdict::RuntimeError => true,
            // If the test shares the program's source file, a broken command that the program calls can also cause a
            // wrong answer.
            verdict => is_joined && verdict == Verdict::WrongAnswer,
        };
        if may_be_broken && ran.crossed.is_none() {
            let _pass = self.resources.gate.enter(EntryMode::Shared);
            build::verify_toolchain(sandboxes, tools, self.is_stopped)?;
        }

        Ok(ran)
    }

    /// Whether this result leaves open that the program has a syntax error, which its build has not looked for.
    fn needs_syntax_check(&self, source: BuildSource<'_>, result: &CaseResult) -> bool {
        let is_standalone = matches!(source, BuildSource::Whole(_) | BuildSource::WithFiles(..));
        // The verdict cannot tell, because the rules may ignore the exit status.
        let has_run = result.exit_code == Some(0) || !result.stdout.head.is_empty();
        let is_parsed = has_run && !self.work.is_interactive();

        is_standalone && !is_parsed && self.work.language.definition().syntax_check.is_some()
    }

    /// Returns the result of a test whose program the compiler has refused.
    fn compile_error(&self, step: RunStep, end: &RunEnd) -> CompletedRun {
        let mut result = self.result(step.case, end, OutputMatch::Agrees, Clip::default());
        result.verdict = Verdict::CompileError;
        CompletedRun::new(result, None, FailureCause::Program)
    }

    /// Adds the program's own arguments to the command that runs it.
    fn with_arguments<'v>(&self, argv: &'v [String]) -> Cow<'v, [String]> {
        match self.linked {
            Some(linked) => [argv, &linked.arguments].concat().into(),
            None => argv.into(),
        }
    }

    /// Returns the files that a package puts beside the running program.
    fn data_files(&self) -> Vec<(&str, &[u8])> {
        let files = self.linked.into_iter().flat_map(|linked| &linked.data);
        files
            .map(|(name, text)| (name.as_str(), text.as_bytes()))
            .collect()
    }

    /// Returns what the compiler gets for this step.
    fn build_source(&self, step: RunStep) -> BuildSource<'_> {
        if let Some(linked) = self.linked {
            return BuildSource::Linked(linked);
        }
        if self.work.task.is_joined() {
            return BuildSource::Joined {
                program: self.program.bytes,
                test: &self.test(step).input,
            };
        }

        match self.files {
            // Java is compiled in a subdirectory, where it would not see the files, and whose name they might take.
            Some(files) if self.work.language != Language::Java => {
                BuildSource::WithFiles(self.program, files)
            }
            Some(_) | None => BuildSource::Whole(self.program),
        }
    }

    /// Returns the toolchain for the program's language, which must not be `python3`.
    fn required_tools(&self) -> Result<&ToolchainSandboxes, RunError> {
        let language = self.work.language;
        if self.work.task.is_function() {
            return Err(unjudged(format!("functions in `{language}` cannot be called")));
        }

        let is_joined = self.work.task.is_joined();
        if is_joined && let Err(error) = language.joined() {
            return Err(unjudged(error.to_string()));
        }

        let tools = self.resources.tools_by_key((language, is_joined));
        tools.ok_or_else(|| unjudged(format!("this worker has no compiler or runtime for `{language}`")))
    }

    fn test(&self, step: RunStep) -> &Case {
        &self.tests.cases[usize::try_from(step.case).expect("case numbers come from places in a list")]
    }

    /// Runs one test case against a runnable program, which is either Python source or a binary that `tools` built.
    fn run_case(
        &self,
        sandboxes: &mut ThreadSandboxes,
        tools: Option<&ToolchainSandboxes>,
        program: ProgramText<'_>,
        argv: &[String],
        step: RunStep,
    ) -> Result<CompletedRun, RunError> {
        if self.work.is_interactive() {
            return self.interact(sandboxes, tools, program, argv, step);
        }

        let start = self.process_start(step.start, argv);
        let slot = match tools {
            None => sandboxes.slot_for_harness(self.harness),
            Some(tools) => sandboxes.programs(tools),
        };
        let stdin = self.stdin(step, start)?;
        let run = RunParameters {
            start,
            stdin: stdin.as_fd(),
            limits: RunLimits {
                overtime: step.overtime.min(self.resources.overtime),
                ..run_limits(self.work)
            },
        };

        let mut reader = OutputReader::new(self.work, self.harness, self.program.bytes, self.test(step));
        let mut hasher = step.is_compared().then(Sha256::new);
        let mut stopped_as_wrong = false;
        let mut consume = |chunk: &[u8]| {
            if let Some(hasher) = &mut hasher {
                hasher.update(chunk);
            }
            let agreement = reader.feed(chunk);
            stopped_as_wrong = self.work.case_rules.stop_on_first_failure && agreement == MatchStatus::Lost;
            flow(&|| stopped_as_wrong || (self.is_stopped)())
        };

        let data = self.data_files();
        let pass = self.resources.gate.enter(step.entry);
        let mut end = match self.files {
            None if data.is_empty() => {
                slot.with_program(program, |sandbox| sandbox.run(&run, &mut consume))?
            }
            None => slot.with_loaded(program.bytes, &data, |sandbox| sandbox.run(&run, &mut consume))?,
            Some(files) => {
                let (end, collected) =
                    slot.run_and_collect(program.bytes, &run, &files.given, &files.wanted, &mut consume)?;
                *files.collected.lock() = collected;
                end
            }
        };
        if proof::discount_overtime(&mut end, &run.limits) {
            stopped_as_wrong = false;
        }
        let overlap = pass.overlap();
        drop(pass);

        self.reject_starved(&end)?;
        let (read, stdout) = reader.finish();
        let test = self.test(step);
        let mut is_unofficial = false;
        let (output, assessment) = match read {
            ReadResult::Output(_) if stopped_as_wrong => (OutputMatch::StoppedAsWrong, None),
            ReadResult::Kept(output) if self.passes_comparator(test, &output) => (OutputMatch::Agrees, None),
            ReadResult::Kept(output) if self.work.statement_rule.is_some() => {
                let decision = self.check(sandboxes, step.case, test, &end, &output)?;
                is_unofficial = decision.0 == OutputMatch::Agrees;
                decision
            }
            read => self.assess_output(sandboxes, step, &end, read)?,
        };

        let is_output_whole = end.crossed.is_none() && !stopped_as_wrong;
        let output_digest = match hasher {
            Some(hasher) if is_output_whole => Some(Digest(hasher.finalize().into())),
            Some(_) | None => None,
        };

        Ok(CompletedRun {
            crossed: end.crossed,
            output: output_digest,
            suspect: self.suspect(&end, overlap, step.entry),
            looks_uncompiled: tools.is_none() && looks_uncompiled(&end),
            result: CaseResult {
                assessment,
                is_unofficial,
                ..self.result(step.case, &end, output, stdout)
            },
        })
    }

    /// Returns how a test case's process starts. Only a fresh process uses `argv`.
    fn process_start<'a>(&self, mode: StartMode, argv: &'a [String]) -> ProcessStart<'a> {
        match mode {
            StartMode::Fast => ProcessStart::Fork(FAST_SERVER),
            StartMode::Natural => match self.work.task {
                TaskType::Stdio | TaskType::Joined { .. } => ProcessStart::Fork(NATURAL_SERVER),
                TaskType::Function { .. } => ProcessStart::Fork(DRIVER_SERVER),
            },
            StartMode::Fresh => ProcessStart::Execute(argv),
        }
    }

    /// Opens the standard input for a test case's process.
    fn stdin(&self, step: RunStep, start: ProcessStart<'_>) -> io::Result<OwnedFd> {
        let test = self.test(step);
        match &self.work.task {
            TaskType::Joined { .. } => function::stdin(None, start, b""),
            TaskType::Stdio => {
                let key = (self.work.tests, step.case);
                self.resources.inputs.open(key, &test.input)
            }
            TaskType::Function { entry_point, .. } => {
                let token = function::token(self.program.bytes, &test.input);
                let input = function::input(&token, entry_point, &test.input);
                function::stdin(self.harness, start, &input)
            }
        }
    }

    /// Decides whether the output that was read is correct, and runs the checker if there is one.
    fn assess_output(
        &self,
        sandboxes: &mut ThreadSandboxes,
        step: RunStep,
        end: &RunEnd,
        read: ReadResult,
    ) -> Result<CheckerDecision, RunError> {
        let test = self.test(step);
        match read {
            ReadResult::Output(output) => Ok((output, None)),
            ReadResult::Kept(output) => self.check(sandboxes, step.case, test, end, &output),
            ReadResult::HarnessFailed(why) => match self.harness {
                Some(harness) if end.crossed != Some(CrossedLimit::Stopped) => {
                    let slow_harnesses = &self.resources.slow_harnesses;
                    let failure = slow_harnesses.fail(harness, &self.work.limits, end, &why);
                    Err(RunError::Unjudged(failure))
                }
                // The evaluation was cancelled.
                _ => Ok((OutputMatch::Unfinished, None)),
            },
            // A model's test that does not compile fails like any other, so that the model can read the error.
            ReadResult::InvalidCase(_)
                if test.tier == Tier::Generated && end.ended != ProcessTermination::Exit(0) =>
            {
                Ok((OutputMatch::Unfinished, None))
            }
            ReadResult::InvalidCase(why) => Err(unjudged(format!("the test cannot be prepared: {why}"))),
        }
    }

    /// Checks whether the program compiles. If it does, and code that its package includes does not, that is an error.
    fn compile(&self, slot: &mut SandboxSlot, step: RunStep) -> Result<CompletedRun, RunError> {
        let stdin = roundhouse_sandbox::reopen(roundhouse_sandbox::seal(b"")?.as_fd())?;
        let run = RunParameters {
            start: ProcessStart::Execute(&self.resources.interpreter.compile_argv),
            stdin: stdin.as_fd(),
            limits: run_limits(self.work),
        };

        let _pass = self.resources.gate.enter(step.entry);
        let mut compile = |text| {
            slot.with_program(text, |sandbox| {
                sandbox.run(&run, &mut |_| RunContinuation::Continue)
            })
        };
        let end = compile(self.program)?;

        if end.ended == ProcessTermination::Exit(0)
            && let Some(linked) = self.linked
        {
            for (path, text) in linked.python_files() {
                let end = compile(text)?;
                if end.crossed.is_none() && end.ended == ProcessTermination::Exit(1) {
                    let message = String::from_utf8_lossy(&end.stderr_tail);
                    let reason = message.lines().last().unwrap_or_default();
                    return Err(package_fault(&format!("{path}: {reason}")));
                }
            }
        }

        let result = self.result(step.case, &end, OutputMatch::Agrees, Clip::default());
        Ok(CompletedRun::new(result, end.crossed, FailureCause::Program))
    }

    /// Returns an infrastructure error if the run ended because the host was overloaded.
    fn reject_starved(&self, end: &RunEnd) -> Result<(), RunError> {
        if !is_starved(end, self.work) {
            return Ok(());
        }
        Err(unjudged(format!(
            "the host is overloaded: the program got only {} ms of CPU time in {} ms",
            end.cpu_ms, end.wall_ms
        )))
    }

    /// Returns what might have caused a timeout or kill.
    fn suspect(&self, end: &RunEnd, overlap: RunOverlap, entry: EntryMode) -> FailureCause {
        let is_uncertain = match (entry, overlap) {
            // The result is conclusive if the run did not overlap with any other.
            (EntryMode::Alone, _) => false,
            (EntryMode::Shared, RunOverlap::Beside) => true,
            // Even very low CPU usage does not rule out the host as the cause, because the host may have starved the
            // program.
            (EntryMode::Shared, RunOverlap::Alone) => {
                let by_wall = end.crossed == Some(CrossedLimit::Wall) && end.cpu_ms < self.work.limits.cpu_ms;
                by_wall || (end.crossed.is_none() && matches!(end.ended, ProcessTermination::Signal(_)))
            }
        };

        if proof::is_proven(end, self.work) {
            FailureCause::Proven
        } else if is_uncertain {
            FailureCause::Host
        } else {
            FailureCause::Program
        }
    }

    fn result(&self, case: u32, end: &RunEnd, output: OutputMatch, stdout: Clip) -> CaseResult {
        let (exit_code, signal) = match end.ended {
            ProcessTermination::Exit(status) => (Some(status), None),
            ProcessTermination::Signal(signal) => (None, Some(signal)),
        };

        CaseResult {
            case,
            verdict: verdict_of(end, output, self.work),
            not_run: false,
            cpu_ms: end.cpu_ms,
            wall_ms: end.wall_ms,
            memory_bytes: end.memory_bytes,
            exit_code,
            signal,
            stdout,
            stderr_tail: last_lines(&end.stderr_tail),
            assessment: None,
            call: None,
            uncopied: None,
            is_unofficial: false,
        }
    }
}

/// Whether the interpreter probably failed before running the program. In that case the error message has no traceback,
/// unlike the message for a `SyntaxError` that the running program raises.
fn looks_uncompiled(end: &RunEnd) -> bool {
    let has_traceback =
        || String::from_utf8_lossy(&end.stderr_tail).contains("Traceback (most recent call last)");
    end.ended == ProcessTermination::Exit(1)
        && end.crossed.is_none()
        && !end.stderr_tail.is_empty()
        && !has_traceback()
}

fn run_limits(work: &EvaluateWork) -> RunLimits {
    let limits = work.limits;
    RunLimits {
        cpu_ms: limits.cpu_ms,
        overtime: OvertimePolicy::None,
        wall_ms: limits.wall_ms,
        memory_bytes: limits.memory_bytes,
        output_bytes: limits.output_bytes,
        processes: limits.processes,
    }
}

/// Returns the last complete lines that fit in [`STDERR_CHARS_MAX`], or the tail of the last line if that line is too
/// long.
fn last_lines(stderr_tail: &[u8]) -> String {
    let text = String::from_utf8_lossy(stderr_tail);
    let Some((start, _)) = text.char_indices().rev().nth(STDERR_CHARS_MAX) else {
        return text.into_owned();
    };

    // `tail` starts one character early, so that a line starting exactly at the limit can be detected.
    let tail = &text[start..];
    let line_start = tail.find('\n').map(|end| end + 1).filter(|end| *end < tail.len());
    let extra_char_bytes = tail.chars().next().map_or(0, char::len_utf8);
    tail[line_start.unwrap_or(extra_char_bytes)..].to_owned()
}

#[cfg(test)]
mod tests;

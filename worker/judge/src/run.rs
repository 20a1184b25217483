//! Executes one step of a test plan in a sandbox, and returns its outcome.
//!
//! `build` compiles a program before its first run, if its language requires that. `inputs` provides stdin. If the user
//! supplies a checker program, `checker` judges the output; `validator` has the conventions of contest packages.
//! `interaction` connects a program to an interactor. `series`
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
mod proof;
pub(crate) mod references;
mod series;
mod test_code;
mod validator;

use std::os::fd::AsFd;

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
use self::harness::SlowHarnesses;
use self::inputs::SealedInputs;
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
    pub(crate) workshops: Vec<ToolchainSandboxes>,
    /// The cache of compiled programs.
    pub(crate) builds: BuildCache,
    /// Selects the fastest start mode that the program cannot tell from a fresh start, but never a faster mode than
    /// requested.
    pub(crate) start_of: fn(&[u8], StartMode) -> StartMode,
    /// The cached results of reference solutions.
    pub(crate) references: ReferenceCache,
    /// The compiled tests of function tasks.
    pub(crate) test_code: TestCodeCache,
    /// The harnesses that have recently timed out.
    pub(crate) slow_harnesses: SlowHarnesses,
    /// The test inputs, prepared for use as stdin.
    pub(crate) inputs: SealedInputs,
    /// Controls which runs may overlap.
    pub(crate) gate: ExclusiveRunGate,
    /// Whether runs may continue past their CPU limit to make a timeout conclusive. The extra time is worthwhile only
    /// if a rerun would make other sandboxes wait.
    pub(crate) overtime: OvertimePolicy,
}

impl SandboxResources {
    /// Creates resources that support only Python.
    pub(crate) fn new(
        interpreter: std::sync::Arc<Interpreter>,
        start_of: fn(&[u8], StartMode) -> StartMode,
    ) -> Self {
        Self {
            interpreter,
            workshops: Vec::new(),
            builds: BuildCache::default(),
            start_of,
            references: ReferenceCache::new(None),
            test_code: TestCodeCache::default(),
            slow_harnesses: SlowHarnesses::default(),
            inputs: SealedInputs::default(),
            gate: ExclusiveRunGate::default(),
            overtime: OvertimePolicy::None,
        }
    }

    /// Returns the start mode for a program's processes. Only Python programs have fork servers.
    pub(crate) fn start_of(&self, work: &EvaluateWork, program: &[u8]) -> StartMode {
        match (work.language, &work.task) {
            _ if work.is_interactive() => StartMode::Fresh,
            (Language::Python3, TaskType::Stdio) => (self.start_of)(program, work.execution.start),
            // Function tasks have only one forked start mode. If the tests run in a separate process, the verdict is
            // unaffected even if the program notices the fork.
            (Language::Python3, task) if task.is_separate() => {
                (self.start_of)(b"", work.execution.start.max(StartMode::Natural))
            }
            (Language::Python3, TaskType::Function { .. }) => {
                (self.start_of)(program, work.execution.start.max(StartMode::Natural))
            }
            _ => StartMode::Fresh,
        }
    }

    /// Returns the name and version of a language's interpreter or toolchain, or `None` if this host has neither.
    pub(crate) fn name_of(&self, language: Language) -> Option<&str> {
        match language {
            Language::Python3 => Some(&self.interpreter.name),
            _ => Some(self.workshop(language)?.toolchain.name()),
        }
    }

    /// Returns the toolchain for a language, or `None` if this host has none.
    pub(crate) fn workshop(&self, language: Language) -> Option<&ToolchainSandboxes> {
        self.workshop_with((language, false))
    }

    fn workshop_with(&self, key: (Language, bool)) -> Option<&ToolchainSandboxes> {
        let mut workshops = self.workshops.iter();
        workshops.find(|workshop| workshop.toolchain.key() == key)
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
        let slow = &self.resources.slow_harnesses;
        if let Some(failure) = self
            .harness
            .and_then(|harness| slow.find(harness, &self.work.limits))
        {
            return Ok(CaseRunOutcome::Failed(failure).into());
        }
        let mut tries = 0;
        loop {
            if (self.is_stopped)() {
                return Err(StepInterruption::Cancelled);
            }
            tries += 1;
            let single = |ran| StepResult::Single(CaseRunOutcome::Ran(Box::new(ran)));
            let end = if self.work.task.is_separate() && self.work.language == Language::Python3 {
                self.run_series(sandboxes, step).map(StepResult::Series)
            } else if step.purpose == RunPurpose::Compile {
                self.compile(&mut sandboxes.python, step).map(single)
            } else {
                self.try_case(sandboxes, step).map(single)
            };
            match end {
                Ok(StepResult::Single(CaseRunOutcome::Ran(ran)))
                    if (self.is_stopped)() && ran.crossed == Some(CrossedLimit::Stopped) =>
                {
                    return Err(StepInterruption::Cancelled);
                }
                Ok(StepResult::Series(_)) if (self.is_stopped)() => return Err(StepInterruption::Cancelled),
                Ok(StepResult::Series(outcomes)) => {
                    return Ok(StepResult::Series(
                        outcomes.into_iter().map(|it| self.explained(it)).collect(),
                    ));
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
            return self.run_case(sandboxes, None, (self.program, argv), step);
        }
        let workshop = self.workshop()?;
        let pass = self.resources.gate.enter(EntryMode::Shared);
        let builds = &self.resources.builds;
        let source = match (is_joined, self.files) {
            (true, _) => BuildSource::Joined {
                program: self.program.bytes,
                test: &self.test(step).input,
            },
            // Java is compiled in a subdirectory, where it would not see the files, and whose name they might take.
            (false, Some(files)) if self.work.language != Language::Java => {
                BuildSource::WithFiles(self.program, files)
            }
            (false, _) => BuildSource::Whole(self.program),
        };
        let build = builds.get(sandboxes, workshop, source, self.is_stopped)?;
        drop(pass);
        let ran = match &*build {
            BuildOutcome::Program { digest, bytes } => {
                let program = ProgramText {
                    digest: *digest,
                    bytes,
                };
                let argv = workshop.toolchain.run_argv(&self.work.limits, self.run_variables);
                self.run_case(sandboxes, Some(workshop), (program, &argv), step)?
            }
            BuildOutcome::Refused(end) => {
                let mut result = self.result(step.case, end, OutputMatch::Agrees, Clip::default());
                result.verdict = Verdict::CompileError;
                CompletedRun::new(result, None, FailureCause::Program)
            }
        };
        let may_be_broken = match ran.result.verdict {
            Verdict::CompileError | Verdict::RuntimeError => true,
            // If the test shares the program's source file, a broken command that the program calls can also cause a
            // wrong answer.
            verdict => is_joined && verdict == Verdict::WrongAnswer,
        };
        if may_be_broken && ran.crossed.is_none() {
            let _pass = self.resources.gate.enter(EntryMode::Shared);
            build::verify_toolchain(sandboxes, workshop, self.is_stopped)?;
        }
        Ok(ran)
    }

    /// Returns the toolchain for the program's language, which must not be `python3`.
    fn workshop(&self) -> Result<&ToolchainSandboxes, RunError> {
        let language = self.work.language;

        if self.work.task.is_function() {
            return Err(unjudged(format!("functions in `{language}` cannot be called")));
        }
        let is_joined = self.work.task.is_joined();
        if is_joined && let Err(error) = language.joined() {
            return Err(unjudged(error.to_string()));
        }
        let workshop = self.resources.workshop_with((language, is_joined));
        workshop.ok_or_else(|| unjudged(format!("this worker has no compiler or runtime for `{language}`")))
    }

    fn test(&self, step: RunStep) -> &Case {
        &self.tests.cases[usize::try_from(step.case).expect("case numbers come from places in a list")]
    }

    /// Runs one test case against a runnable program, which is either Python source or a binary that `workshop` built.
    fn run_case(
        &self,
        sandboxes: &mut ThreadSandboxes,
        workshop: Option<&ToolchainSandboxes>,
        (program, argv): (ProgramText<'_>, &[String]),
        step: RunStep,
    ) -> Result<CompletedRun, RunError> {
        let test = self.test(step);
        if self.work.is_interactive() {
            return self.interact(sandboxes, workshop, (program, argv), (step, test));
        }
        let start = match step.start {
            StartMode::Fast => ProcessStart::Fork(FAST_SERVER),
            StartMode::Natural => ProcessStart::Fork(match self.work.task {
                TaskType::Stdio | TaskType::Joined { .. } => NATURAL_SERVER,
                TaskType::Function { .. } => DRIVER_SERVER,
            }),
            StartMode::Fresh => ProcessStart::Execute(argv),
        };
        let slot = match workshop {
            None => sandboxes.slot_for_harness(self.harness),
            Some(workshop) => sandboxes.programs(workshop),
        };
        let stdin = match &self.work.task {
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
        }?;
        let mut reading = OutputReader::new(self.work, self.harness, self.program.bytes, test);
        let mut hasher = step.is_compared().then(Sha256::new);
        let mut stopped_as_wrong = false;
        let run = RunParameters {
            start,
            stdin: stdin.as_fd(),
            limits: RunLimits {
                overtime: step.overtime.min(self.resources.overtime),
                ..run_limits(self.work)
            },
        };
        let pass = self.resources.gate.enter(step.entry);
        let mut consume = |chunk: &[u8]| {
            if let Some(hasher) = &mut hasher {
                hasher.update(chunk);
            }
            let agreement = reading.feed(chunk);
            stopped_as_wrong = self.work.stop_on_first_failure && agreement == MatchStatus::Lost;
            flow(&|| stopped_as_wrong || (self.is_stopped)())
        };
        let mut end = match self.files {
            None => slot.with_program(program, |sandbox| sandbox.run(&run, &mut consume))?,
            Some(files) => {
                let (end, collected) =
                    slot.run_and_collect((program.bytes, &run), &files.given, &files.wanted, &mut consume)?;
                *files.collected.lock() = collected;
                end
            }
        };
        stopped_as_wrong &= !proof::discount_overtime(&mut end, &run.limits);
        let company = pass.overlap();
        drop(pass);
        self.reject_starved(&end)?;
        let (read, stdout) = reading.finish();
        let (output, assessment) = match read {
            ReadResult::Output(_) if stopped_as_wrong => (OutputMatch::StoppedAsWrong, None),
            ReadResult::Output(output) => (output, None),
            ReadResult::Kept(kept) => self.check(sandboxes, (step.case, test), &end, &kept)?,
            ReadResult::HarnessFailed(why) => match self.harness {
                Some(harness) if end.crossed != Some(CrossedLimit::Stopped) => {
                    let slow = &self.resources.slow_harnesses;
                    let failure = slow.fail(harness, &self.work.limits, &end, &why);
                    return Err(RunError::Unjudged(failure));
                }
                // The evaluation was cancelled.
                _ => (OutputMatch::Unfinished, None),
            },
            // A model's test that does not compile fails like any other, so that the model can read the error.
            ReadResult::InvalidCase(_)
                if test.tier == Tier::Generated && end.ended != ProcessTermination::Exit(0) =>
            {
                (OutputMatch::Unfinished, None)
            }
            ReadResult::InvalidCase(why) => {
                return Err(unjudged(format!("the test cannot be prepared: {why}")));
            }
        };
        let is_whole = end.crossed.is_none() && !stopped_as_wrong;
        Ok(CompletedRun {
            crossed: end.crossed,
            output: hasher
                .filter(|_| is_whole)
                .map(|hasher| Digest(hasher.finalize().into())),
            suspect: self.suspect(&end, company, step.entry),
            looks_uncompiled: workshop.is_none() && looks_uncompiled(&end),
            result: CaseResult {
                assessment,
                ..self.result(step.case, &end, output, stdout)
            },
        })
    }

    /// Checks whether the program compiles.
    fn compile(&self, slot: &mut SandboxSlot, step: RunStep) -> Result<CompletedRun, RunError> {
        let stdin = roundhouse_sandbox::reopen(roundhouse_sandbox::seal(b"")?.as_fd())?;
        let run = RunParameters {
            start: ProcessStart::Execute(&self.resources.interpreter.compile_argv),
            stdin: stdin.as_fd(),
            limits: run_limits(self.work),
        };
        let _pass = self.resources.gate.enter(step.entry);
        let end = slot.with_program(self.program, |sandbox| {
            sandbox.run(&run, &mut |_| RunContinuation::Continue)
        })?;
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
    fn suspect(&self, end: &RunEnd, company: RunOverlap, entry: EntryMode) -> FailureCause {
        let is_uncertain = match (entry, company) {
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
    let cut = &text[start..];
    let line = cut.find('\n').map(|end| end + 1).filter(|end| *end < cut.len());
    // `cut` starts one character early, so that a line starting exactly at the limit can be detected.
    let first = cut.chars().next().map_or(0, char::len_utf8);
    cut[line.unwrap_or(first)..].to_owned()
}

#[cfg(test)]
mod tests;

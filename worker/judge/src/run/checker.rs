//! Checkers: user-supplied programs that decide whether an output is correct.
//!
//! A checker runs after the judged program has exited, and only if the program has not already failed. An interactor
//! runs at the same time as the program, and may write an output file for a checker. Checkers and interactors are
//! written in Python, or in C++ using testlib's exit statuses. They receive three files, which are the only way for an
//! expected output to enter a sandbox. No judged program ever runs in that sandbox.
//!
//! A Python checker is forked from a server where that is possible (`fork`). An interactor always gets a fresh process.

mod fork;

use std::os::fd::AsFd as _;
use std::sync::Arc;

use roundhouse_proto::checker::{CheckerKind, PARTIAL_SCORE_EXIT_MIN, parts};
use roundhouse_proto::evaluation::CheckerDoubt;
use roundhouse_proto::text::last_chars;
use roundhouse_proto::{Case, CheckerFeedback, Comparator, Digest, EvaluationReport, Limits, Verdict};
use roundhouse_sandbox::{
    CrossedLimit, LeftFiles, OutputRedirects, ProcessStart, ProcessTermination, RunContinuation, RunEnd,
    RunLimits, RunParameters,
};
use tracing::debug;

pub(crate) use self::fork::CheckerCache;
use super::build::{BuildOutcome, BuildSource};
use super::interaction::{self, InteractionParticipant, InteractionResult};
use super::validator::ValidatorCall;
use super::{JudgeTask, LOG_TARGET};
use crate::language::checkers::{self, CheckerFork};
use crate::output::verdict::{CPU_LIMIT_SIGNAL, OutputMatch};
use crate::sandboxes::runner::{ProgramText, RunError, SandboxFailure, SandboxRunner, unjudged};
use crate::sandboxes::{ThreadSandboxes, ToolchainSandboxes};

/// CPU time limit for a checker, in milliseconds.
const CPU_MS: u64 = 10_000;
/// Memory limit for a checker.
const MEMORY_BYTES: u64 = 1 << 30;
/// The output limit for a checker. Only the tail of the checker's stderr is used.
const OUTPUT_BYTES: u64 = 1 << 20;
/// Maximum number of processes and threads for a checker. Some Python libraries start several.
const PROCESSES: u32 = 64;
/// Maximum number of stderr characters in a checker's message.
const STDERR_CHARS_MAX: usize = 300;
/// The exit status of testlib's `quitp`.
pub(super) const TESTLIB_POINTS: i32 = 7;

/// A checker's command-line arguments. Each is the name of a file in the checker's working directory.
pub(crate) const FILES: [&str; 3] = ["input.txt", "output.txt", "expected.txt"];

/// A checker's decision about an output, with optional feedback.
pub(crate) type CheckerDecision = (OutputMatch, Option<Box<CheckerFeedback>>);

/// A checker or an interactor that is ready to run.
pub(crate) struct Checker<'a> {
    /// The toolchain that built the checker, or `None` for Python.
    tools: Option<&'a ToolchainSandboxes>,
    source: &'a [u8],
    build: Option<Arc<BuildOutcome>>,
    /// The command for a fresh process.
    argv: Vec<String>,
    /// Set if the checker can be forked instead.
    fork: Option<CheckerFork>,
    /// Set if the checker is that of a package.
    call: Option<ValidatorCall<'a>>,
}

impl<'a> Checker<'a> {
    /// Returns the checker or interactor for a test case, building it if necessary.
    ///
    /// # Errors
    /// Returns an error if the source or the compiler is missing, or if the sandbox fails.
    pub(crate) fn prepare(
        judge: &JudgeTask<'a>,
        kind: CheckerKind,
        case: u32,
        sandboxes: &mut ThreadSandboxes,
    ) -> Result<Self, RunError> {
        let resources = judge.resources;
        let call = judge
            .package
            .and_then(|rules| ValidatorCall::for_case(rules, case));
        let arguments = call.map_or(FILES.to_vec(), ValidatorCall::arguments);

        let parts = judge
            .checker
            .and_then(|text| parts(judge.work.final_comparator(), text));
        let is_wanted = |part: Comparator| part.is_interactive() == (kind == CheckerKind::Interactor);
        let wanted_part = parts
            .into_iter()
            .flatten()
            .filter(|(part, _)| is_wanted(*part))
            .find_map(|(part, source)| Some((part, part.checker()?, source)));
        let Some((comparator, digest, source)) = wanted_part else {
            return Err(unjudged("the checker's text is not there".to_owned()));
        };
        let (digest, source) = match call.map(|call| call.program.source.as_bytes()) {
            // Problems with the same checker share its build.
            Some(source) => (Digest::compute(source), source),
            None => (digest, source),
        };
        let linked = call.and(judge.linked_validator);
        let text = ProgramText {
            digest,
            bytes: source,
        };

        // A package may need a compiler only for its grader.
        let is_python = call.is_some_and(|call| !call.program.is_cpp);
        let language = if is_python { None } else { comparator.language() };
        let Some(language) = language else {
            // Any file of a linked validator might notice a fork.
            let fork = if kind == CheckerKind::Checker && linked.is_none() {
                fork::prepare(judge, text, &arguments, sandboxes)?
            } else {
                None
            };

            let executable = resources.interpreter.executable.to_string_lossy();
            return Ok(Self {
                tools: None,
                source: linked.map_or(source, |linked| &linked.script),
                build: None,
                argv: checkers::fresh_argv(&executable, &arguments),
                fork,
                call,
            });
        };

        let tools = resources.tools_for(language).ok_or_else(|| {
            unjudged(format!(
                "this worker has no compiler for a checker in `{language}`"
            ))
        })?;
        let build_source = linked.map_or(BuildSource::Checker(text), BuildSource::Linked);
        let build = resources
            .builds
            .get(sandboxes, tools, build_source, judge.is_stopped)?;

        let mut argv = tools.toolchain.run_argv(&Limits::default(), &[]);
        argv.extend(arguments.into_iter().map(str::to_owned));

        Ok(Self {
            tools: Some(tools),
            source,
            build: Some(build),
            argv,
            fork: None,
            call,
        })
    }

    /// Runs the checker on an output.
    ///
    /// # Errors
    /// Returns an error if the sandbox or the checker fails.
    pub(crate) fn check(
        &self,
        sandboxes: &mut ThreadSandboxes,
        case: &Case,
        output: &[u8],
    ) -> Result<CheckerDecision, RunError> {
        let [input_file, output_file, expected_file] = FILES;
        let mut files = vec![(input_file, &*case.input)];
        // A Kattis validator reads the output from stdin, so it gets only the input and the expected output as files.
        let stdin = if self.call.is_some_and(ValidatorCall::is_kattis) {
            output
        } else {
            files.push((output_file, output));
            &[]
        };
        files.push((expected_file, &case.expected));

        let program = self.program()?;
        let (end, left_files) = sandboxes.with_checker(self.tools, |slot, _| {
            slot.with_loaded(program, &files, |sandbox| {
                let outcome = self.fork_or_execute(sandbox, stdin)?;
                // Remove the test's files. They take memory, and without namespaces they are on the host.
                sandbox.load(b"")?;
                Ok(outcome)
            })
        })?;

        self.decision(&end, &left_files)
    }

    /// Runs the loaded checker in a forked process, or in a fresh one if no fork server can run it.
    fn fork_or_execute(
        &self,
        sandbox: &mut dyn SandboxRunner,
        stdin: &[u8],
    ) -> Result<(RunEnd, LeftFiles), RunError> {
        if let Some(fork) = &self.fork {
            sandbox.place(checkers::CALL_FILE, &fork.call)?;
            match self.run(sandbox, ProcessStart::Fork(fork.server), stdin) {
                Err(RunError::NotServed(reason)) => {
                    debug!(target: LOG_TARGET, %reason, "a checker could not be forked");
                }
                outcome => return outcome,
            }
        }

        self.run(sandbox, ProcessStart::Execute(&self.argv), stdin)
    }

    /// Runs the loaded checker once.
    fn run(
        &self,
        sandbox: &mut dyn SandboxRunner,
        start: ProcessStart<'_>,
        stdin: &[u8],
    ) -> Result<(RunEnd, LeftFiles), RunError> {
        let stdin = roundhouse_sandbox::reopen(roundhouse_sandbox::seal(stdin)?.as_fd())?;
        let run = RunParameters {
            start,
            stdin: stdin.as_fd(),
            limits: self.limits(),
        };

        let Some(call) = self.call else {
            let end = sandbox.run(&run, &mut |_| RunContinuation::Continue)?;
            return Ok((end, Vec::new()));
        };

        let redirects = OutputRedirects {
            collect: call.files(),
            ..OutputRedirects::default()
        };
        let begun = sandbox.begin(&run, redirects)?;
        sandbox.finish(begun, &|| false)
    }

    /// Returns the checker's limits. A package's validator gets what Kattis's format calls typical.
    fn limits(&self) -> RunLimits {
        if self.call.is_none() {
            return limits();
        }

        RunLimits {
            cpu_ms: 60_000,
            wall_ms: Limits::wall_for_cpu_ms(60_000),
            memory_bytes: 2 << 30,
            output_bytes: 8 << 20,
            ..limits()
        }
    }

    /// Runs the interactor against a program. `tools` is the toolchain that built the program, or `None` for Python.
    ///
    /// # Errors
    /// Returns an error if a sandbox fails or the interactor does not compile.
    pub(crate) fn interact(
        &self,
        sandboxes: &mut ThreadSandboxes,
        case: &Case,
        tools: Option<&ToolchainSandboxes>,
        program: &[u8],
        participant: InteractionParticipant<'_>,
        is_stopped: &dyn Fn() -> bool,
    ) -> Result<InteractionResult, RunError> {
        // The interactor must keep responding for as long as the program runs, so extend its limits by the program's
        // time limit.
        let mut limits = self.limits();
        let program_ms = u64::try_from(participant.limits.elapsed_max().as_millis()).unwrap_or(u64::MAX);
        limits.cpu_ms = limits.cpu_ms.saturating_add(program_ms);
        limits.wall_ms = limits.wall_ms.saturating_add(program_ms);

        let [input, output, expected] = FILES;
        let output = [output];
        let interactor = InteractionParticipant {
            argv: &self.argv,
            limits,
            given: &[(input, &*case.input), (expected, &*case.expected)],
            files: self.call.map_or(&output, |call| call.files()),
            accepting_statuses: self.call.map_or(&[0], ValidatorCall::accepting_statuses),
        };

        sandboxes.with_checker(self.tools, |slot, others| {
            slot.with_loaded(self.program()?, interactor.given, |interactor_sandbox| {
                others
                    .judged(tools)
                    .with_loaded(program, participant.given, |program_sandbox| {
                        interaction::converse(
                            program_sandbox,
                            participant,
                            interactor_sandbox,
                            interactor,
                            is_stopped,
                        )
                    })
            })
        })
    }

    /// Interprets the checker's exit status as a decision.
    ///
    /// # Errors
    /// Returns an error if the checker did not reach a decision.
    pub(crate) fn decision(&self, end: &RunEnd, files: &LeftFiles) -> Result<CheckerDecision, RunError> {
        if let Some(call) = self.call {
            return call
                .decision(end, files, &self.limits())
                .map_err(RunError::Unjudged);
        }

        let (output, score) = match self.tools {
            None => (answer(end, &limits()), None),
            Some(_) => (testlib_decision(end, &limits()), partial_score(end)),
        };
        match output.map_err(RunError::Unjudged)? {
            OutputMatch::Agrees => Ok((OutputMatch::Agrees, None)),
            output => Ok((output, CheckerFeedback::new(message(&end.stderr_tail), score))),
        }
    }

    fn program(&self) -> Result<&[u8], RunError> {
        match self.build.as_deref() {
            None => Ok(self.source),
            Some(BuildOutcome::Program { bytes, .. }) => Ok(bytes),
            Some(BuildOutcome::Refused(end)) => {
                let message = String::from_utf8_lossy(&end.stderr_tail);
                Err(unjudged(format!(
                    "the checker does not compile: {}",
                    message.trim_end()
                )))
            }
        }
    }
}

/// Extracts a testlib partial score. `_pc` encodes the score in the exit status, and `quitp` prints it in the message.
pub(super) fn partial_score(end: &RunEnd) -> Option<String> {
    const DIGITS_MAX: usize = 32;
    match end.ended {
        ProcessTermination::Exit(status @ PARTIAL_SCORE_EXIT_MIN..) => {
            Some((status - PARTIAL_SCORE_EXIT_MIN).to_string())
        }
        ProcessTermination::Exit(TESTLIB_POINTS) => {
            let stderr = String::from_utf8_lossy(&end.stderr_tail);
            let rest = stderr.lines().find_map(|line| line.strip_prefix("points "))?;
            let score = rest.split(' ').next().filter(|score| score.len() <= DIGITS_MAX);
            score.map(str::to_owned)
        }
        ProcessTermination::Exit(_) | ProcessTermination::Signal(_) => None,
    }
}

/// Records in the report's audit whether any test passed with a [`CheckerDoubt`].
pub fn record_checker_warnings(report: &mut EvaluationReport) {
    let has_doubt = |doubt| {
        report
            .cases
            .iter()
            .filter(|case| case.verdict == Verdict::Accepted)
            .filter_map(|case| case.assessment.as_ref())
            .any(|assessment| assessment.doubt == Some(doubt))
    };

    report.audit.empty_accepted = u32::from(has_doubt(CheckerDoubt::EmptyAccepted));
    report.audit.output_unchecked = u32::from(has_doubt(CheckerDoubt::OutputUnchecked));
}

fn limits() -> RunLimits {
    RunLimits {
        cpu_ms: CPU_MS,
        overtime: roundhouse_sandbox::OvertimePolicy::None,
        wall_ms: Limits::wall_for_cpu_ms(CPU_MS),
        memory_bytes: MEMORY_BYTES,
        output_bytes: OUTPUT_BYTES,
        processes: PROCESSES,
    }
}

/// Derives a testlib checker's decision from its exit status. Presentation errors, unexpected EOF and partial scores
/// count as wrong answers.
pub(super) fn testlib_decision(end: &RunEnd, limits: &RunLimits) -> Result<OutputMatch, SandboxFailure> {
    const WRONG: [i32; 5] = [1, 2, 4, 7, 8];
    const FAIL: i32 = 3;

    match (end.crossed, end.ended) {
        (None, ProcessTermination::Exit(status))
            if WRONG.contains(&status) || status >= PARTIAL_SCORE_EXIT_MIN =>
        {
            Ok(OutputMatch::Differs)
        }
        (None, ProcessTermination::Exit(FAIL)) => Err(undecided(
            "says that the test or its expected output is wrong",
            &message(&end.stderr_tail),
        )),
        _ => answer(end, limits),
    }
}

/// Derives a checker's decision from its exit status.
pub(super) fn answer(end: &RunEnd, limits: &RunLimits) -> Result<OutputMatch, SandboxFailure> {
    let ended = match (end.crossed, end.ended) {
        (None, ProcessTermination::Exit(0)) => return Ok(OutputMatch::Agrees),
        (None, ProcessTermination::Exit(1)) => return Ok(OutputMatch::Differs),
        (None, ProcessTermination::Exit(status)) => {
            format!("ended with status {status}, expected 0 for right or 1 for wrong")
        }
        (Some(CrossedLimit::Overtime | CrossedLimit::Cpu), _)
        | (None, ProcessTermination::Signal(CPU_LIMIT_SIGNAL)) => {
            format!("took more than {} ms of CPU time", limits.cpu_ms)
        }
        (None, ProcessTermination::Signal(signal)) => format!("was ended by signal {signal}"),
        (Some(CrossedLimit::Wall), _) => {
            format!("took more than {} ms", limits.wall_ms)
        }
        (Some(CrossedLimit::Processes), _) => "started too many processes or threads".to_owned(),
        (Some(CrossedLimit::HostProcesses), _) => "got too few processes on this host".to_owned(),
        (Some(CrossedLimit::Starved), _) => "got too little CPU time on this overloaded host".to_owned(),
        (Some(CrossedLimit::HostMemory), _) => "got too little memory on this host".to_owned(),
        (Some(CrossedLimit::Memory), _) => format!("took more than {} bytes of memory", limits.memory_bytes),
        (Some(CrossedLimit::Output | CrossedLimit::Stopped), _) => {
            format!("wrote more than {} bytes", limits.output_bytes)
        }
    };

    Err(undecided(&ended, &message(&end.stderr_tail)))
}

/// Builds the error for a checker that failed to reach a decision. `ended` describes how the checker ended.
pub(super) fn undecided(ended: &str, message: &str) -> SandboxFailure {
    SandboxFailure(match message {
        "" => format!("the checker {ended}: it wrote nothing to standard error"),
        stderr => format!("the checker {ended}: {stderr}"),
    })
}

/// Returns the tail of stderr.
pub(super) fn message(stderr: &[u8]) -> String {
    last_chars(String::from_utf8_lossy(stderr).trim_end(), STDERR_CHARS_MAX).to_owned()
}

#[cfg(test)]
mod tests;

//! Runs a series of tests for a function task against a single instance of the program. The tests run in another
//! sandbox.
//!
//! Two pipes connect the program's process directly to the test process. The tests report through the `journal`, which
//! the program cannot access, and the program's sandbox enforces each test's limits. A series ends after the last test,
//! or when either process exits. The program's process can never mark a test as passed. It can only make a test fail,
//! by exiting or by exceeding a limit.
//!
//! A series pauses while another program's test runs alone. If one of its tests fails after such a pause, the series
//! starts again without pausing, because that test may have been measuring time.

use std::cell::OnceCell;
use std::io;
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use roundhouse_proto::{Case, CaseResult, Clip, Digest, FailedCall, Harness, StartMode, Verdict};
use roundhouse_sandbox::{
    CrossedLimit, LapTracker, OutputRedirects, OvertimePolicy, ProcessStart, RunEnd, RunLimits, RunParameters,
};

use super::interaction::crossed_together;
use super::journal::{JournalEntry, JournalEvent, SeriesSettings, TestJournal};
use super::references::{RESULTS_BYTES_MAX, ReferenceKey};
use super::{JudgeTask, last_lines, proof, run_limits};
use crate::language::TaskSide;
use crate::output::clip::ClipCollector;
use crate::output::verdict::OutputMatch;
use crate::plan::step::{CaseRunOutcome, CompletedRun, FailureCause, RunPurpose, RunStep};
use crate::sandboxes::ThreadSandboxes;
use crate::sandboxes::cores::HeldCore;
use crate::sandboxes::gate::RunOverlap;
use crate::sandboxes::runner::{ProgramText, RunError, SandboxFailure, SandboxRunner, flow};

/// The minimum time that the test process is given to finish after the program's process has exited.
const TESTS_GRACE_MIN: Duration = Duration::from_secs(5);

/// How the program's process and the test process ended.
struct SeriesEnds {
    program: RunEnd,
    tests: RunEnd,
    overlap: RunOverlap,
    /// The number of journal entries before the first pause, if there was one.
    paused_after: Option<usize>,
}

/// Whether a series pauses for a test that has to run alone.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pausing {
    Allowed,
    Forbidden,
}

impl JudgeTask<'_> {
    /// Runs a series that starts at the step's test case. Returns at least one outcome.
    pub(super) fn run_series(
        &self,
        sandboxes: &mut ThreadSandboxes,
        step: RunStep,
    ) -> Result<Vec<CaseRunOutcome>, RunError> {
        let cases = self.cases_of(step);
        let shared = self.harness.and_then(Harness::shared_part);
        let keys = self.reference_keys(cases);
        let [program_slot, tests_slot] = sandboxes.slots_for_sides(shared.as_ref(), self.harness);

        // A test's setup code may read the program's file, but only the program's own process may see the source. The
        // test process therefore gets an empty file.
        let empty = ProgramText {
            digest: Digest::compute(b""),
            bytes: b"",
        };
        let code = match step.start {
            StartMode::Fresh => Bytes::new(),
            StartMode::Fast | StartMode::Natural => {
                let compile = || tests_slot.with_program(empty, |tests| self.compile_tests(tests));
                self.resources.test_code.code(self.work.tests, compile)?
            }
        };

        let mut run = |pausing| {
            let journal = self.journal(cases, &keys, shared.as_ref(), step.start, Some(&code))?;
            let ends = tests_slot.with_program(empty, |tests| {
                program_slot.with_program(self.program, |program| {
                    self.run_sides(program, tests, &journal, step, pausing)
                })
            })?;
            Ok::<_, RunError>((journal.entries()?, ends))
        };
        let (mut entries, mut ends) = run(Pausing::Allowed)?;
        // A test or a program that reads a clock may have failed because of a pause.
        if let Some(before_pause) = ends.paused_after
            && entries.iter().skip(before_pause).any(is_failed_test)
        {
            (entries, ends) = run(Pausing::Forbidden)?;
        }

        self.keep_recorded(&entries, &keys);
        let mut outcomes = self.outcomes(&entries, &ends, step)?;
        for (at, entry) in with_tests(&entries, JournalEvent::Uncopied) {
            if let Some(CaseRunOutcome::Ran(ran)) = outcomes.get_mut(at) {
                ran.result.uncopied = Some(entry.error.clone());
            }
        }

        Ok(outcomes)
    }

    /// Returns the test cases that a series may run. A rerun covers only one test case, because all other sandboxes
    /// have to wait until the rerun ends.
    fn cases_of(&self, step: RunStep) -> &[Case] {
        let rest = &self.tests.cases[step.case as usize..];
        if step.purpose == RunPurpose::Repeat {
            &rest[..1]
        } else {
            rest
        }
    }

    /// Returns the cache keys for the results that these tests record. The list is empty if the harness does not
    /// request recording.
    fn reference_keys(&self, cases: &[Case]) -> Vec<ReferenceKey> {
        let Some(harness) = self.harness.filter(|harness| harness.records()) else {
            return Vec::new();
        };

        let interpreter = &self.resources.interpreter.name;
        let key =
            |case: &Case| ReferenceKey::new(harness.digest(), &case.input, interpreter, &self.work.limits);
        cases.iter().map(key).collect()
    }

    /// Returns the compiled code of all tests, as far as it can be stored.
    fn compile_tests(&self, sandbox: &mut dyn SandboxRunner) -> Result<Bytes, RunError> {
        let journal = self.journal(&self.tests.cases, &[], None, StartMode::Natural, None)?;
        let run = RunParameters {
            start: ProcessStart::Fork(TaskSide::Tests.server()),
            stdin: journal.as_fd(),
            limits: run_limits(self.work),
        };
        sandbox.run(&run, &mut |_| flow(self.is_stopped))?;

        let code = journal
            .entries()?
            .pop()
            .and_then(|entry| STANDARD.decode(entry.base64).ok());
        Ok(code.unwrap_or_default().into())
    }

    /// Creates the journal of a series. Without `code`, the test process only compiles the tests.
    fn journal(
        &self,
        cases: &[Case],
        keys: &[ReferenceKey],
        shared: Option<&Harness>,
        start: StartMode,
        code: Option<&[u8]>,
    ) -> io::Result<TestJournal> {
        let settings = SeriesSettings {
            entry_point: self.work.task.entry_point().unwrap_or_default(),
            tests: cases.len(),
            stop_on_first_failure: self.work.case_rules.stop_on_first_failure,
            call_cpu_ms: self.work.limits.call_cpu_ms.unwrap_or(0),
            answer_bytes_max: self.work.limits.memory_bytes,
            recorded_bytes_max: RESULTS_BYTES_MAX,
            only_compiles: code.is_none(),
        };

        // The fork servers already have their harnesses.
        let harnesses = [self.harness, shared].map(|harness| match harness {
            Some(harness) if start == StartMode::Fresh => harness.source().as_bytes(),
            Some(_) | None => &[],
        });
        let recorded: Vec<Option<Bytes>> = keys
            .iter()
            .map(|key| self.resources.references.find(*key))
            .collect();
        let tests = cases.iter().enumerate().map(|(at, case)| {
            let recorded = recorded.get(at).and_then(Option::as_deref);
            [&*case.input, recorded.unwrap_or_default()]
        });

        let pairs = std::iter::once(harnesses).chain(tests);
        TestJournal::new(&settings, code.unwrap_or_default(), pairs)
    }

    fn keep_recorded(&self, entries: &[JournalEntry], keys: &[ReferenceKey]) {
        for (at, entry) in with_tests(entries, JournalEvent::Recorded) {
            if let Some(key) = keys.get(at)
                && let Ok(results) = STANDARD.decode(&entry.base64)
            {
                self.resources.references.keep(*key, results.into(), entry.cpu_ms);
            }
        }
    }

    /// Runs both processes to completion.
    fn run_sides(
        &self,
        program_sandbox: &mut dyn SandboxRunner,
        tests_sandbox: &mut dyn SandboxRunner,
        journal: &TestJournal,
        step: RunStep,
        pausing: Pausing,
    ) -> Result<SeriesEnds, RunError> {
        let executable = self.resources.interpreter.executable.to_string_lossy();
        let is_fresh = step.start == StartMode::Fresh;
        let program_argv = is_fresh.then(|| TaskSide::Program.fresh_argv(&executable));
        let tests_argv = is_fresh.then(|| TaskSide::Tests.fresh_argv(&executable));

        let limits = RunLimits {
            overtime: step.overtime.min(self.resources.overtime),
            ..run_limits(self.work)
        };
        // There is one timed interval (lap) per test, plus a final one in which the program is asked to exit.
        let last = u32::try_from(self.cases_of(step).len() + 1).unwrap_or(u32::MAX);

        let (requests, to_program) = io::pipe()?;
        let (answers, to_tests) = io::pipe()?;
        let pass = self.resources.gate.enter(step.entry);

        let progress = journal.as_fd();
        let program_parameters = RunParameters {
            start: side_start(TaskSide::Program, program_argv.as_deref()),
            stdin: requests.as_fd(),
            limits,
        };
        let program_redirects = OutputRedirects {
            stdout: Some(to_tests.as_fd()),
            laps: Some(LapTracker { progress, last }),
            ..OutputRedirects::default()
        };
        let program_run = program_sandbox.begin(&program_parameters, program_redirects)?;

        let tests_parameters = RunParameters {
            start: side_start(TaskSide::Tests, tests_argv.as_deref()),
            stdin: journal.as_fd(),
            limits: test_process_limits(limits, last),
        };
        let tests_redirects = OutputRedirects {
            stdout: Some(to_program.as_fd()),
            stderr: Some(answers.as_fd()),
            ..OutputRedirects::default()
        };
        let tests_run = tests_sandbox.begin(&tests_parameters, tests_redirects)?;

        // Close our copies of the pipe ends, so that each process sees its pipes close when the other process exits.
        drop((requests, to_program, answers, to_tests));

        // A series can last for many time limits, and all other sandboxes would be idle until it ends.
        let program_switch = program_run.switch.clone();
        let tests_switch = tests_run.switch.clone();
        let paused_after = OnceCell::new();
        let program = program_sandbox.finish(program_run, &|| {
            if pausing == Pausing::Allowed
                && (pass.is_awaited() || self.core.is_some_and(HeldCore::is_awaited))
            {
                paused_after.get_or_init(|| journal.entries().map_or(0, |entries| entries.len()));
                let release_core = || {
                    if let Some(core) = self.core {
                        core.give_way();
                    }
                };
                program_switch.pause_during(|| tests_switch.pause_during(|| pass.give_way(release_core)));
            }
            (self.is_stopped)()
        });

        let has_failed = !matches!(&program, Ok((end, _)) if end.crossed.is_none());
        let program_ended_at = Instant::now();
        // If the program exited early, its test might be stuck in an endless computation.
        let grace = Duration::from_millis(limits.cpu_ms).max(TESTS_GRACE_MIN);
        let is_stopped = || has_failed || (self.is_stopped)() || program_ended_at.elapsed() > grace;
        let tests = tests_sandbox.finish(tests_run, &is_stopped);

        let (mut program, mut tests) = match (program, tests) {
            (Ok((program, _)), Ok((tests, _))) => (program, tests),
            // If either sandbox failed, neither is reused.
            (Err(error @ RunError::Failed(_)), _) | (_, Err(error)) | (Err(error), _) => return Err(error),
        };
        reconcile_ends(&mut program, &mut tests, &limits);

        let overlap = pass.overlap();
        Ok(SeriesEnds {
            program,
            tests,
            overlap,
            paused_after: paused_after.into_inner(),
        })
    }

    /// Returns the outcomes that the tests reported, up to and including the test that failed because a process ended.
    fn outcomes(
        &self,
        entries: &[JournalEntry],
        ends: &SeriesEnds,
        step: RunStep,
    ) -> Result<Vec<CaseRunOutcome>, RunError> {
        let find = |event| entries.iter().find(|entry| entry.outcome == event);
        let lost = find(JournalEvent::Lost);
        let end = if lost.is_some() || ends.program.crossed.is_some() {
            &ends.program
        } else {
            &ends.tests
        };

        if find(JournalEvent::Prepared).is_none() {
            self.reject_starved(end)?;
            let failure = self.preparation_failure(entries.first(), end);
            return Ok(vec![CaseRunOutcome::Failed(failure)]);
        }

        let case_count = self.cases_of(step).len();
        let reported: Vec<(&JournalEntry, Verdict)> = entries
            .iter()
            .filter_map(|entry| Some((entry, verdict_of(entry.outcome)?)))
            .take(case_count)
            .collect();
        let interrupted = interrupted_test(entries, &reported, &ends.program);

        let completed = reported.iter().take(interrupted.unwrap_or(reported.len()));
        let mut outcomes: Vec<CaseRunOutcome> = (step.case..)
            .zip(completed)
            .map(|(case, (entry, verdict))| self.reported(case, entry, *verdict, &ends.program))
            .collect();
        if interrupted.is_none() || outcomes.len() >= case_count {
            return Ok(outcomes);
        }

        if let Err(RunError::Unjudged(failure)) = self.reject_starved(end) {
            outcomes.push(CaseRunOutcome::Failed(failure));
            return Ok(outcomes);
        }

        let case = step.case + u32::try_from(outcomes.len()).expect("there are no more outcomes than cases");
        let mut result = self.result(case, end, OutputMatch::Unfinished, Clip::default());
        if interrupted == Some(reported.len()) {
            result.call = lost.and_then(call_of);
        }
        let suspect = self.suspect(end, ends.overlap, step.entry);
        let ran = CompletedRun::new(result, end.crossed, suspect);
        outcomes.push(CaseRunOutcome::Ran(Box::new(ran)));

        Ok(outcomes)
    }

    /// Builds the error that explains why no test started. None of the program's code has run at this point.
    fn preparation_failure(&self, first: Option<&JournalEntry>, end: &RunEnd) -> SandboxFailure {
        let reason = first.map_or("", |entry| &entry.error);
        let is_test_invalid = first.is_some_and(|entry| entry.outcome == JournalEvent::Invalid);

        if let Some(harness) = self.harness
            && !is_test_invalid
            && !(self.is_stopped)()
        {
            let slow_harnesses = &self.resources.slow_harnesses;
            return slow_harnesses.fail(harness, &self.work.limits, end, reason);
        }

        let cause = super::harness::cause(end, reason);
        SandboxFailure(format!("the test cannot be prepared: it {cause}"))
    }

    /// Builds the outcome for a test that finished on its own.
    fn reported(
        &self,
        case: u32,
        entry: &JournalEntry,
        verdict: Verdict,
        program: &RunEnd,
    ) -> CaseRunOutcome {
        if verdict == Verdict::InternalError {
            return CaseRunOutcome::Failed(SandboxFailure(format!("the test cannot run: {}", entry.error)));
        }

        let mut returned = ClipCollector::new(self.work.collected_chars());
        returned.push(entry.returned.as_bytes());
        let exit_code = match verdict {
            Verdict::Accepted | Verdict::WrongAnswer => 0,
            _ => 1,
        };

        let result = CaseResult {
            not_run: false,
            cpu_ms: entry.cpu_ms.min(self.work.limits.cpu_ms),
            wall_ms: entry.wall_ms,
            memory_bytes: program.memory_bytes.min(self.work.limits.memory_bytes),
            exit_code: Some(exit_code),
            stdout: returned.finish(),
            stderr_tail: last_lines(entry.error.as_bytes()),
            call: call_of(entry),
            ..CaseResult::not_run(case, verdict)
        };
        CaseRunOutcome::Ran(Box::new(CompletedRun::new(result, None, FailureCause::Proven)))
    }
}

/// Returns how one side starts: as a fresh process if it has a command line, and otherwise from its fork server.
fn side_start(side: TaskSide, fresh_argv: Option<&[String]>) -> ProcessStart<'_> {
    match fresh_argv {
        Some(argv) => ProcessStart::Execute(argv),
        None => ProcessStart::Fork(side.server()),
    }
}

/// Returns limits that let the test process last through all of the program's laps.
fn test_process_limits(program_limits: RunLimits, last_lap: u32) -> RunLimits {
    // The program waits while a test is running, so the program's wall-clock limit also applies to the test.
    let lap_ms = u64::try_from(program_limits.elapsed_max().as_millis()).unwrap_or(u64::MAX);
    let total_ms = lap_ms.saturating_mul(u64::from(last_lap) + 1);

    RunLimits {
        cpu_ms: total_ms,
        wall_ms: total_ms,
        overtime: OvertimePolicy::None,
        ..program_limits
    }
}

/// Adjusts the ends of both processes, so that a verdict can be derived from either one.
fn reconcile_ends(program: &mut RunEnd, tests: &mut RunEnd, limits: &RunLimits) {
    proof::discount_overtime(program, limits);
    program.crossed = crossed_together(program, tests, limits.wall_ms);

    if tests.crossed == Some(CrossedLimit::Stopped) {
        // Treat the stopped test process like a program that timed out while sleeping, which needs no rerun.
        tests.crossed = Some(CrossedLimit::Wall);
        tests.has_slept = true;
    }

    // Replace the test process's CPU time with the program's. The test process's own time is a total for all tests,
    // and no verdict depends on it.
    tests.cpu_ms = program.cpu_ms;
}

/// Finds the test that failed because a process ended or exceeded a limit, and returns its position in the series.
fn interrupted_test(
    entries: &[JournalEntry],
    reported: &[(&JournalEntry, Verdict)],
    program: &RunEnd,
) -> Option<usize> {
    let is_finished = entries
        .iter()
        .any(|entry| entry.outcome == JournalEvent::Finished);
    let has_last_passed = matches!(reported.last(), Some((_, Verdict::Accepted)));
    // Lap 0 is the preparation.
    let current_test = (program.lap as usize).saturating_sub(1);

    match program.crossed {
        // The sandbox might not detect that these limits were exceeded until the process has exited.
        Some(CrossedLimit::Memory | CrossedLimit::Output) if is_finished && has_last_passed => {
            Some(current_test.min(reported.len().saturating_sub(1)))
        }
        Some(_) if !is_finished || current_test < reported.len() => Some(current_test.min(reported.len())),
        _ => (!is_finished || reported.is_empty()).then_some(reported.len()),
    }
}

fn is_failed_test(entry: &JournalEntry) -> bool {
    matches!(
        entry.outcome,
        JournalEvent::Wrong | JournalEvent::Raised | JournalEvent::Invalid
    )
}

/// Returns the entries of one kind, each with the position in the series of the test that wrote it.
fn with_tests(entries: &[JournalEntry], event: JournalEvent) -> impl Iterator<Item = (usize, &JournalEntry)> {
    let mut judged = 0;
    entries.iter().filter_map(move |entry| {
        if verdict_of(entry.outcome).is_some() {
            judged += 1;
        }
        (entry.outcome == event).then_some((judged, entry))
    })
}

/// Returns the verdict for an event, or `None` if the event does not end a test.
fn verdict_of(event: JournalEvent) -> Option<Verdict> {
    match event {
        JournalEvent::Passed => Some(Verdict::Accepted),
        JournalEvent::Wrong => Some(Verdict::WrongAnswer),
        JournalEvent::Raised => Some(Verdict::RuntimeError),
        JournalEvent::OutOfMemory => Some(Verdict::MemoryLimit),
        JournalEvent::Uncompiled => Some(Verdict::CompileError),
        JournalEvent::Invalid => Some(Verdict::InternalError),
        JournalEvent::HarnessFailed
        | JournalEvent::Prepared
        | JournalEvent::Recorded
        | JournalEvent::Uncopied
        | JournalEvent::Lost
        | JournalEvent::Finished
        | JournalEvent::Compiled => None,
    }
}

fn call_of(entry: &JournalEntry) -> Option<Box<FailedCall>> {
    let call = FailedCall {
        arguments: entry.arguments.clone(),
        expected: entry.expected.clone(),
    };
    (call != FailedCall::default()).then(|| Box::new(call))
}

//! The test plan for one program. It consumes the outcomes of finished runs, and produces the next `step` or the final
//! verdicts.
//!
//! The plan is a state machine without a clock, threads or I/O. Several sandboxes may run later test cases in advance,
//! but the plan processes the outcomes in test case order, and each decision depends only on earlier test cases. The
//! report is therefore independent of the number of sandboxes. The rules are:
//! - If a function task's tests run in a separate process, they run as a series. One instance of the program handles
//!   consecutive tests until it exits, and then a new instance continues with the next test. As long as no test has
//!   timed out, a rerun covers just one test. No result is confirmed or spot-checked in a fresh interpreter.
//! - The first test case runs alone, because a program that cannot run at all usually fails there. The number of test
//!   cases that run at once then grows with the number of results, and none runs behind a failure that would end the plan.
//! - If a fork server does not support the program, the remaining test cases fall back to the next slower start mode.
//! - If the program does not compile, its first test case reports the error and the others are not run.
//! - The first test case that fails in a forked process is rerun in a fresh interpreter, and so is a spot-check subset
//!   of all test cases. If the two results differ and the program is deterministic, the fresh interpreter's result
//!   counts and the remaining test cases use fresh interpreters.
//! - If host load might have caused a timeout, the test case is rerun in isolation and the rerun's result counts. This
//!   happens until one timeout is final. A timeout is discarded if it occurred while the same program's other test
//!   cases were running. That test case and all later ones then run one at a time.
//! - If a single run shows conclusively that the program failed (see `proof`), that result stands without a
//!   confirmation run or a rerun. After a conclusive timeout, the program gets no confirmation run and no timeout
//!   rerun.
//! - If a process was killed without exceeding a limit, for example by the host's OOM killer, its test case is also
//!   rerun in isolation. This applies to every such kill, until a rerun shows that the program itself is the cause.
//! - After `timeouts_max` timeouts, the remaining test cases count as timeouts. With `stop_on_first_failure`, they get
//!   the failed test case's verdict. In both cases they are marked as not run.
//! - A problem with points has neither of those two rules. Instead, a test case is skipped once it cannot change the
//!   points, unless it is public. Every timeout may cost points, so each is treated like the first.

pub(crate) mod audit;
mod head;
pub(crate) mod step;

use std::collections::BTreeMap;
use std::sync::Arc;

use roundhouse_proto::package::PackageRules;
use roundhouse_proto::{Audit, CaseResult, StartMode, Tier, Verdict};
use roundhouse_sandbox::OvertimePolicy;
use tracing::{debug, warn};

use self::audit::{AuditSample, agree};
use self::head::{CompareReason, ForkedRun, HeadStage};
use self::step::{CaseRunOutcome, CompletedRun, FailureCause, RunPurpose, RunStep, StepResult};
use crate::sandboxes::gate::EntryMode;
use crate::sandboxes::runner::SandboxFailure;

const LOG_TARGET: &str = "roundhouse_worker::evaluate::test_plan";

/// Number of consecutive infrastructure errors after which the remaining test cases are skipped.
const INTERNAL_ERRORS_MAX: u32 = 3;
/// How many test cases may run in advance, beyond the first test case that has no result yet.
const AHEAD_MAX: u32 = 64;
/// A program may use one more sandbox for this many results. Each test case that runs in advance can cost a time limit.
const RESULTS_PER_RUN: usize = 2;

/// The settings of a test plan.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PlanRules {
    /// Number of timeouts after which the remaining test cases count as timeouts. 0 means no limit.
    pub(crate) timeouts_max: u32,
    /// Whether to skip the remaining test cases after the first failure.
    pub(crate) stop_on_first_failure: bool,
    /// The test cases that are rerun in a fresh interpreter to verify their results.
    pub(crate) sample: AuditSample,
    /// The maximum size of the outputs of all results together.
    pub(crate) output_bytes_max: Option<usize>,
}

/// The final results for a program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ProgramVerdicts {
    /// One result for each test case, in the order of the test set.
    pub(crate) cases: Vec<CaseResult>,
    /// The results of comparing forked runs with fresh interpreters.
    pub(crate) audit: Audit,
    /// Whether another evaluation would give the same report.
    pub(crate) stability: ReportStability,
}

/// How much of a report can be reused for an identical program, from the least to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ReportStability {
    /// The report might not be reproducible, because of an infrastructure error, a process that the host might have
    /// killed, a wrong result from a forked process, or nondeterministic output.
    Unstable,
    /// The results up to the first timeout are final. Host load might have caused a later timeout, which was not rerun.
    StableVerdict,
    /// Nothing in the report depends on host load.
    Stable,
}

/// The judging state for one program.
#[derive(Debug)]
pub(crate) struct TestPlan {
    rules: PlanRules,
    total: u32,
    /// Set if the problem has points.
    package: Option<Arc<PackageRules>>,
    /// For each test case, whether it can no longer change the points. Empty until one has failed.
    is_needless: Vec<bool>,
    settled: Vec<CaseResult>,
    /// The state of the head, which is the first test case that has no result yet.
    stage: HeadStage,
    /// The start mode for all test cases that have no result yet.
    start: StartMode,
    parallelism: CaseParallelism,
    /// The outcomes of test cases that ran in advance, all in the current start mode (`start`).
    ahead: BTreeMap<u32, CaseRunOutcome>,
    /// The runs in progress, at most one per test case.
    running: Vec<ActiveRun>,
    compile_checked: bool,
    confirmed: bool,
    /// The first test case whose timeout was discarded.
    discarded: Option<u32>,
    /// Whether the program was killed even when it ran in isolation.
    kills_itself: bool,
    timeouts: u32,
    internal_errors: u32,
    audit: Audit,
    stability: ReportStability,
}

#[derive(Debug)]
struct ActiveRun {
    step: RunStep,
    /// Whether this run overlapped with another run of the same program.
    has_overlapped: bool,
}

/// Whether several test cases may run concurrently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CaseParallelism {
    /// Not yet, because the first test case has not run.
    NotYet,
    Allowed,
    /// Test cases run one at a time, either because they share one process or because a test case has timed out. After
    /// a timeout, the program's test cases must not cause further timeouts by competing with each other.
    Forbidden,
}

impl TestPlan {
    /// Creates a plan for `total` test cases, with `start` as the initial start mode.
    pub(crate) fn new(rules: PlanRules, total: u32, start: StartMode) -> Self {
        Self {
            rules,
            total,
            package: None,
            is_needless: Vec::new(),
            settled: Vec::with_capacity(total as usize),
            stage: HeadStage::Judging,
            start,
            parallelism: CaseParallelism::NotYet,
            ahead: BTreeMap::new(),
            running: Vec::new(),
            compile_checked: false,
            confirmed: false,
            discarded: None,
            kills_itself: false,
            timeouts: 0,
            internal_errors: 0,
            audit: Audit::default(),
            stability: ReportStability::Stable,
        }
    }

    /// Makes the plan run consecutive test cases in a single process, and only one such process at a time.
    pub(crate) fn in_series(self) -> Self {
        Self {
            parallelism: CaseParallelism::Forbidden,
            ..self
        }
    }

    /// Makes the plan run exactly the test cases that can earn points, if the package has any.
    pub(crate) fn for_package(mut self, package: Option<&Arc<PackageRules>>) -> Self {
        self.package = package.filter(|rules| rules.scoring.is_some()).cloned();
        if self.package.is_some() {
            self.rules.stop_on_first_failure = false;
            self.rules.timeouts_max = 0;
        }
        self
    }

    /// Whether every test case has a result.
    pub(crate) fn is_over(&self) -> bool {
        self.settled.len() == self.total as usize
    }

    /// Whether any of the program's test cases is running.
    pub(crate) fn has_active_runs(&self) -> bool {
        !self.running.is_empty()
    }

    /// Returns the next run, or `None` if the plan is finished or must wait for a run in progress. An unfinished plan
    /// with no runs in progress always has a next run.
    pub(crate) fn peek(&self) -> Option<RunStep> {
        if self.is_over() {
            return None;
        }

        let head = self.head();
        let (purpose, start, entry) = match &self.stage {
            HeadStage::Judging => return self.peek_first(head),
            HeadStage::Compiling(_) => (RunPurpose::Compile, StartMode::Fresh, EntryMode::Shared),
            HeadStage::Comparing(compared) => (RunPurpose::Compare, StartMode::Fresh, compared.entry),
            HeadStage::AskingAgain(..) => (RunPurpose::AskAgain, self.start, EntryMode::Shared),
            HeadStage::ComparingAgain(..) => (RunPurpose::CompareAgain, StartMode::Fresh, EntryMode::Shared),
            HeadStage::Repeating(start) => (RunPurpose::Repeat, *start, EntryMode::Alone),
        };
        let step = RunStep {
            case: head,
            purpose,
            start,
            entry,
            overtime: OvertimePolicy::None,
        };

        // Wait for this program's other runs to finish, so that the result does not depend on the number of sandboxes.
        self.running.is_empty().then_some(step)
    }

    fn peek_first(&self, head: u32) -> Option<RunStep> {
        let may_run_ahead = self.parallelism == CaseParallelism::Allowed
            && self.running.len() <= self.settled.len() / RESULTS_PER_RUN;
        let window_end = if self.running.is_empty() {
            head + 1
        } else if may_run_ahead {
            self.cases_needed().min(head.saturating_add(AHEAD_MAX))
        } else {
            return None;
        };

        let is_begun = |case: u32| {
            self.ahead.contains_key(&case) || self.running.iter().any(|running| running.step.case == case)
        };
        let case = (head..window_end).find(|case| !is_begun(*case) && !self.is_skipped(*case))?;

        let overtime = if self.timeouts > 0 {
            OvertimePolicy::None
        } else {
            OvertimePolicy::Granted
        };
        Some(RunStep {
            case,
            purpose: RunPurpose::Judge,
            start: self.start,
            entry: EntryMode::Shared,
            overtime,
        })
    }

    /// Returns how many test cases need a run if all outcomes so far stand. Runs of later test cases should be cancelled
    /// and [withdrawn](Self::withdraw). They start again if an outcome does not stand.
    pub(crate) fn cases_needed(&self) -> u32 {
        let head_verdict = match &self.stage {
            HeadStage::Judging => None,
            HeadStage::Compiling(ran) => Some(ran.result.verdict),
            HeadStage::Comparing(run)
            | HeadStage::AskingAgain(run, _)
            | HeadStage::ComparingAgain(run, _) => Some(run.forked.result.verdict),
            HeadStage::Repeating(_) => return self.head() + 1,
        };

        let final_case = self.first_case_to_end_plan(head_verdict);
        // A test case with a discarded timeout runs again only after all other runs have ended.
        let discarded = self.discarded.filter(|case| *case >= self.head());

        let last_needed = final_case.into_iter().chain(discarded).min();
        last_needed.map_or(self.total, |case| case + 1)
    }

    /// Returns the first unsettled test case whose verdict so far would end the plan.
    fn first_case_to_end_plan(&self, head_verdict: Option<Verdict>) -> Option<u32> {
        let head = head_verdict.map(|verdict| (self.head(), verdict));
        let ahead = self
            .ahead
            .iter()
            .filter_map(|(case, outcome)| Some((*case, outcome.verdict()?)));

        let mut timeouts = self.timeouts;
        for (case, verdict) in head.into_iter().chain(ahead) {
            if verdict == Verdict::TimeLimit {
                timeouts += 1;
            }
            if self.is_ended_by(verdict, timeouts) {
                return Some(case);
            }
        }
        None
    }

    /// Forgets a run, as if it had never started.
    pub(crate) fn withdraw(&mut self, step: RunStep) {
        self.running.retain(|running| running.step != step);
    }

    /// Records that the run returned by [`Self::peek`] has started.
    pub(crate) fn begin(&mut self, step: RunStep) {
        let has_overlapped = !self.running.is_empty();
        for running in &mut self.running {
            running.has_overlapped = true;
        }
        self.running.push(ActiveRun { step, has_overlapped });
    }

    /// Records the end of a run.
    pub(crate) fn end(&mut self, step: RunStep, end: impl Into<StepResult>) {
        let Some(at) = self.running.iter().position(|running| running.step == step) else {
            return;
        };
        let has_overlapped = self.running.swap_remove(at).has_overlapped;
        if self.is_over() || self.is_skipped(step.case) {
            return;
        }

        match (step.purpose, end.into()) {
            (RunPurpose::Judge, StepResult::Single(outcome))
                if has_overlapped && outcome.is_unproven_timeout() =>
            {
                self.discarded = Some(self.discarded.map_or(step.case, |first| first.min(step.case)));
                self.parallelism = CaseParallelism::Forbidden;
            }
            (RunPurpose::Judge, _) if step.start != self.start => {}
            (RunPurpose::Judge, StepResult::Single(outcome)) => {
                self.ahead.insert(step.case, outcome);
            }
            (purpose, StepResult::Series(outcomes)) => self.use_series(purpose, outcomes),
            (_, StepResult::Single(outcome)) => self.use_further_run(outcome),
        }

        while matches!(self.stage, HeadStage::Judging)
            && !self.is_over()
            && let Some(outcome) = self.ahead.remove(&self.head())
        {
            self.use_first_run(outcome);
        }
    }

    /// Returns the results of a finished plan.
    pub(crate) fn into_verdicts(self) -> ProgramVerdicts {
        ProgramVerdicts {
            cases: self.settled,
            audit: self.audit,
            stability: self.stability,
        }
    }

    /// Returns the index of the first test case without a result.
    fn head(&self) -> u32 {
        u32::try_from(self.settled.len()).expect("there are no more results than cases")
    }

    /// Processes the outcomes of consecutive test cases that ran in one process, starting at the first case without a
    /// result.
    fn use_series(&mut self, purpose: RunPurpose, outcomes: Vec<CaseRunOutcome>) {
        self.stage = HeadStage::Judging;

        for outcome in outcomes {
            if self.is_over() {
                return;
            }

            match outcome {
                CaseRunOutcome::Ran(ran) if purpose == RunPurpose::Judge && self.is_to_be_repeated(&ran) => {
                    debug!(target: LOG_TARGET, case = self.head(), verdict = %ran.result.verdict, "a case is repeated alone");
                    self.stage = HeadStage::Repeating(self.start);
                }
                CaseRunOutcome::Ran(ran) => self.settle_by(*ran),
                CaseRunOutcome::NotServed(_) | CaseRunOutcome::Failed(_) => self.use_first_run(outcome),
            }
        }
    }

    /// Processes the outcome of the current test case's first run.
    fn use_first_run(&mut self, outcome: CaseRunOutcome) {
        match outcome {
            CaseRunOutcome::NotServed(reason) => {
                // A fresh interpreter supports every program, so this sandbox must be broken.
                if self.start == StartMode::Fresh {
                    self.fail(&SandboxFailure(reason));
                } else {
                    self.fall_back(&reason);
                }
            }
            CaseRunOutcome::Failed(failure) => self.fail(&failure),
            CaseRunOutcome::Ran(ran) => {
                let is_checked = std::mem::replace(&mut self.compile_checked, true);
                if !is_checked && ran.looks_uncompiled {
                    self.stage = HeadStage::Compiling(ran);
                } else {
                    self.decide_next(ran);
                }
            }
        }
    }

    /// Processes the outcome of a follow-up run of the current test case.
    fn use_further_run(&mut self, outcome: CaseRunOutcome) {
        match std::mem::replace(&mut self.stage, HeadStage::Judging) {
            // Unreachable: a follow-up run starts only in the states below, and the state does not change until the run
            // ends.
            HeadStage::Judging => {}
            HeadStage::Compiling(mut ran) => {
                if let CaseRunOutcome::Failed(failure) = &outcome {
                    self.fail(failure);
                } else if outcome.is_compile_failure() {
                    ran.result.verdict = Verdict::CompileError;
                    self.settle(ran.result);
                } else {
                    self.decide_next(ran);
                }
            }
            HeadStage::Comparing(compared) => self.compare(compared, outcome),
            HeadStage::AskingAgain(compared, fresh) => match outcome {
                CaseRunOutcome::Ran(again) if agree(&again, &compared.forked) => {
                    self.stage = HeadStage::ComparingAgain(compared, fresh);
                }
                // The two results differed because of load or chance, or for an unknown reason.
                CaseRunOutcome::Ran(_) | CaseRunOutcome::Failed(_) => {
                    self.treat_as_nondeterministic(compared, fresh);
                }
                CaseRunOutcome::NotServed(reason) => {
                    self.fall_back(&reason);
                    self.treat_as_nondeterministic(compared, fresh);
                }
            },
            HeadStage::ComparingAgain(compared, fresh) => match outcome {
                CaseRunOutcome::Ran(again) if agree(&again, &fresh) => self.mismatch(&compared, fresh),
                CaseRunOutcome::Ran(_) | CaseRunOutcome::NotServed(_) | CaseRunOutcome::Failed(_) => {
                    self.treat_as_nondeterministic(compared, fresh);
                }
            },
            HeadStage::Repeating(start) => match outcome {
                CaseRunOutcome::Ran(ran) => self.settle_by(*ran),
                CaseRunOutcome::NotServed(reason) if start == self.start && start != StartMode::Fresh => {
                    self.fall_back(&reason);
                    self.stage = HeadStage::Repeating(self.start);
                }
                CaseRunOutcome::NotServed(reason) => self.fail(&SandboxFailure(reason)),
                CaseRunOutcome::Failed(failure) => self.fail(&failure),
            },
        }
    }

    /// Decides the next step after a run, once the program is known to compile.
    fn decide_next(&mut self, ran: Box<CompletedRun>) {
        let is_forked = self.start != StartMode::Fresh;
        let is_uncertain = self.is_to_be_repeated(&ran);
        let is_proven = ran.suspect == FailureCause::Proven;
        self.confirmed |= is_proven && ran.is_timed_out();

        let needs_confirmation = ran.result.verdict != Verdict::Accepted && !is_proven && !self.confirmed;
        if is_forked && needs_confirmation {
            self.confirmed = true;
            // If host load might have caused the result, run the confirmation in isolation, so that it doubles as the
            // isolated rerun.
            let entry = if is_uncertain {
                EntryMode::Alone
            } else {
                EntryMode::Shared
            };
            self.stage = HeadStage::Comparing(ForkedRun {
                forked: ran,
                entry,
                why: CompareReason::Confirm,
            });
        } else if is_forked && !is_uncertain && self.rules.sample.contains(self.head()) {
            self.stage = HeadStage::Comparing(ForkedRun {
                forked: ran,
                entry: EntryMode::Shared,
                why: CompareReason::Audit,
            });
        } else {
            self.finish(ran, self.start);
        }
    }

    fn compare(&mut self, compared: ForkedRun, outcome: CaseRunOutcome) {
        let fresh = match outcome {
            CaseRunOutcome::Ran(fresh) => fresh,
            CaseRunOutcome::NotServed(reason) => return self.not_compared(compared, &SandboxFailure(reason)),
            CaseRunOutcome::Failed(failure) => return self.not_compared(compared, &failure),
        };

        self.audit.audited += 1;
        if agree(&compared.forked, &fresh) {
            let (authoritative_run, start) = compared.authoritative_run(fresh, self.start);
            self.finish(authoritative_run, start);
        } else if compared.entry == EntryMode::Alone {
            // Either the host or the fork caused the failure. Finding out which would stop the host twice more, so the
            // program does without forks.
            self.stability = ReportStability::Unstable;
            self.change_start(StartMode::Fresh);
            self.finish(fresh, StartMode::Fresh);
        } else {
            // Repeat the forked run first, because differences caused by load or chance rarely recur.
            self.stage = HeadStage::AskingAgain(compared, fresh);
        }
    }

    /// Handles an infrastructure error in the fresh interpreter's run, which leaves nothing to compare the forked run
    /// with.
    fn not_compared(&mut self, compared: ForkedRun, failure: &SandboxFailure) {
        match compared.why {
            // An unconfirmed failure in a forked process proves nothing. Confirm the program's next failure instead.
            CompareReason::Confirm => {
                self.confirmed = false;
                self.fail(failure);
            }
            CompareReason::Audit => {
                warn!(target: LOG_TARGET, case = self.head(), %failure, "a case could not be audited");
                self.finish(compared.forked, self.start);
            }
        }
    }

    /// Handles a program whose results vary from run to run.
    fn treat_as_nondeterministic(&mut self, compared: ForkedRun, fresh: Box<CompletedRun>) {
        debug!(
            target: LOG_TARGET,
            case = self.head(),
            "the program gives different results in each run"
        );
        self.stability = ReportStability::Unstable;
        let (authoritative_run, start) = compared.authoritative_run(fresh, self.start);
        self.finish(authoritative_run, start);
    }

    /// Handles a wrong result that was caused by forking the process.
    fn mismatch(&mut self, compared: &ForkedRun, fresh: Box<CompletedRun>) {
        self.audit.mismatched += 1;
        self.stability = ReportStability::Unstable;
        warn!(
            target: LOG_TARGET,
            program = %self.rules.sample.program,
            tests = %self.rules.sample.tests,
            case = self.head(),
            start = %self.start,
            forked = %compared.forked.summary(),
            fresh = %fresh.summary(),
            "a fresh interpreter gives another result than a forked one; the rest of the program runs fresh"
        );
        self.change_start(StartMode::Fresh);
        self.finish(fresh, StartMode::Fresh);
    }

    /// Makes this run the current test case's result, unless the run has to be repeated.
    fn finish(&mut self, ran: Box<CompletedRun>, start: StartMode) {
        if self.is_to_be_repeated(&ran) {
            debug!(target: LOG_TARGET, case = self.head(), verdict = %ran.result.verdict, "a case is repeated alone");
            self.stage = HeadStage::Repeating(start);
            return;
        }
        self.settle_by(*ran);
    }

    /// Makes this run the current test case's result.
    fn settle_by(&mut self, ran: CompletedRun) {
        self.kills_itself |= ran.is_killed() && ran.suspect == FailureCause::Program;

        let is_doubtful_timeout = ran.is_timed_out() && ran.suspect == FailureCause::Host;
        if ran.is_killed() || (is_doubtful_timeout && self.timeouts == 0) {
            self.stability = ReportStability::Unstable;
        } else if is_doubtful_timeout {
            self.stability = self.stability.min(ReportStability::StableVerdict);
        }
        self.settle(ran.result);
    }

    fn is_to_be_repeated(&self, ran: &CompletedRun) -> bool {
        ran.suspect == FailureCause::Host
            && ((ran.is_timed_out() && self.timeouts == 0) || (ran.is_killed() && !self.kills_itself))
    }

    fn fail(&mut self, failure: &SandboxFailure) {
        let case = self.head();
        warn!(target: LOG_TARGET, case, %failure, "a case could not be run");
        self.stability = ReportStability::Unstable;
        self.settle(internal_error(case, failure));
    }

    fn fall_back(&mut self, reason: &str) {
        let slower = match self.start {
            StartMode::Fast => StartMode::Natural,
            StartMode::Natural | StartMode::Fresh => StartMode::Fresh,
        };
        debug!(
            target: LOG_TARGET,
            program = %self.rules.sample.program,
            from = %self.start,
            to = %slower,
            reason,
            "this start does not support the program"
        );
        self.change_start(slower);
    }

    /// Switches the start mode. Test cases that ran in advance with the previous mode will run again.
    fn change_start(&mut self, start: StartMode) {
        self.start = start;
        self.ahead.clear();
    }

    fn settle(&mut self, mut result: CaseResult) {
        if let Some(bytes_max) = self.rules.output_bytes_max {
            let used: usize = self.settled.iter().map(|case| case.stdout.head.len()).sum();
            result.stdout.keep_beginning(bytes_max - used);
        }

        let verdict = result.verdict;
        self.internal_errors = match verdict {
            Verdict::InternalError => self.internal_errors + 1,
            _ => 0,
        };
        if verdict == Verdict::TimeLimit && self.package.is_none() {
            self.timeouts += 1;
        }
        self.parallelism = match (self.parallelism, verdict) {
            (_, Verdict::TimeLimit) | (CaseParallelism::Forbidden, _) => CaseParallelism::Forbidden,
            (CaseParallelism::NotYet, Verdict::InternalError) => CaseParallelism::NotYet,
            (CaseParallelism::NotYet | CaseParallelism::Allowed, _) => CaseParallelism::Allowed,
        };

        self.settled.push(result);
        if self.is_ended_by(verdict, self.timeouts) {
            let rest = self.head()..self.total;
            self.settled
                .extend(rest.map(|case| CaseResult::not_run(case, verdict)));
            self.ahead.clear();
        }

        self.skip_needless(verdict);
    }

    /// Settles the next test cases that cannot change the points, after a result with this verdict.
    fn skip_needless(&mut self, verdict: Verdict) {
        let Some(rules) = &self.package else { return };
        let Some(scoring) = &rules.scoring else { return };

        if verdict != Verdict::Accepted {
            let needed = scoring.needed(&self.settled, rules.tests.len());
            self.is_needless = needed
                .into_iter()
                .zip(&rules.tests)
                .map(|(is_needed, test)| !is_needed && test.tier != Tier::Public)
                .collect();
        }

        while self.is_skipped(self.head()) {
            // It gets the verdict of the latest failure, like a test case after `stop_on_first_failure`.
            let latest_failure = self
                .settled
                .iter()
                .map(|result| result.verdict)
                .rfind(|verdict| *verdict != Verdict::Accepted)
                .unwrap_or(verdict);

            let case = self.head();
            self.ahead.remove(&case);
            self.settled.push(CaseResult::not_run(case, latest_failure));
        }
    }

    fn is_skipped(&self, case: u32) -> bool {
        self.is_needless.get(case as usize) == Some(&true)
    }

    /// Whether the test cases after one with this verdict are skipped. `timeouts` includes that test case.
    fn is_ended_by(&self, verdict: Verdict, timeouts: u32) -> bool {
        let timeouts_max = self.rules.timeouts_max;
        match verdict {
            Verdict::CompileError => true,
            // An infrastructure error is not a failure of the program.
            Verdict::InternalError => self.internal_errors >= INTERNAL_ERRORS_MAX,
            Verdict::TimeLimit if timeouts_max > 0 && timeouts >= timeouts_max => true,
            Verdict::Accepted => false,
            Verdict::TimeLimit
            | Verdict::MemoryLimit
            | Verdict::OutputLimit
            | Verdict::RuntimeError
            | Verdict::WrongAnswer => self.rules.stop_on_first_failure,
        }
    }
}

pub(crate) fn internal_error(case: u32, failure: &SandboxFailure) -> CaseResult {
    CaseResult {
        not_run: false,
        stderr_tail: format!("not judged: {failure}"),
        ..CaseResult::not_run(case, Verdict::InternalError)
    }
}

#[cfg(test)]
mod tests;

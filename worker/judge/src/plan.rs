//! The test plan of one program: the outcomes of finished runs enter, and the next `step` or the verdicts leave.
//!
//! A state machine without clock, threads or I/O. Several sandboxes may run test cases ahead, but the plan evaluates
//! them in order, and each decision depends only on earlier test cases. So the report does not depend on the number of
//! sandboxes. The rules:
//! - The tests of a separate function task run in series: one process serves them until it ends, and a new one continues
//!   with the next test. A repeat is a series of one test, until one has timed out. Nothing is confirmed or audited.
//! - Nothing runs beside the first test case: most programs that cannot run fail there.
//! - If a forked start does not support the program, the rest of it uses the next slower start.
//! - If the program does not compile, its first test case reports that, and the others are not run.
//! - The first test case that fails with a forked start is repeated in a fresh interpreter, and so is a sample of all
//!   test cases. If the two differ, and the program itself is deterministic, the fresh result counts and the rest of
//!   the program runs fresh.
//! - A timeout that the load of the host may have caused is repeated alone, once per program, and the repeat counts. A
//!   timeout beside other test cases of the same program is discarded: that test case and the rest then run one at a
//!   time.
//! - A failure that its own run has proven (`proof`) is neither confirmed, repeated nor discarded. A proven timeout takes
//!   the place of the program's confirmation and repeat.
//! - A process that was killed without crossing a limit, as a host without memory does, is repeated alone too, until a
//!   repeat shows that the program causes it.
//! - After `timeouts_max` timeouts the other test cases count as timeouts. With `stop_on_first_failure` they get the
//!   verdict of the failed one. Both are marked as not run.

pub(crate) mod audit;
pub(crate) mod step;

use std::collections::BTreeMap;

use roundhouse_proto::{Audit, CaseResult, Clip, StartMode, Verdict};
use roundhouse_sandbox::Overtime;
use tracing::{debug, warn};

use self::audit::{Sample, agree};
use self::step::{End, Outcome, Purpose, Ran, Step, Suspect};
use crate::sandboxes::gate::Entry;
use crate::sandboxes::runner::SandboxFailure;

const LOG_TARGET: &str = "roundhouse_worker::evaluate::test_plan";

/// Test cases in a row with an infrastructure error, after which the rest is not run.
const INTERNAL_ERRORS_MAX: u32 = 3;
/// How many test cases may run ahead of the first one without a result.
const AHEAD_MAX: u32 = 64;
/// Precedes the reason in the standard error of a test case with an infrastructure error.
pub const NOT_JUDGED: &str = "not judged: ";

/// The settings of a test plan.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rules {
    /// The number of timeouts after which the rest count as timeouts; 0 for no limit.
    pub(crate) timeouts_max: u32,
    /// Whether the first failure ends the program.
    pub(crate) stop_on_first_failure: bool,
    /// The test cases that are audited.
    pub(crate) sample: Sample,
}

/// The outcome of a program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Verdicts {
    /// One result for each test case, in order.
    pub(crate) cases: Vec<CaseResult>,
    /// The comparison with fresh interpreters.
    pub(crate) audit: Audit,
    /// Whether another evaluation would give the same report.
    pub(crate) stability: Stability,
}

/// Whether a report can be reused for an equal program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stability {
    /// Nothing in it depends on the load of the host.
    Stable,
    /// It has an infrastructure error, a timeout under load that was not repeated, a process that the host may have
    /// killed, a wrong result of a forked start, or an output that changes from run to run.
    Unstable,
}

/// The state of one program.
#[derive(Debug)]
pub(crate) struct TestPlan {
    rules: Rules,
    total: u32,
    settled: Vec<CaseResult>,
    /// The state of the first test case without a result.
    stage: Stage,
    /// How processes start, from that test case on.
    start: StartMode,
    parallelism: Parallelism,
    /// Outcomes of later test cases, all with the same `start`.
    ahead: BTreeMap<u32, Outcome>,
    /// At most one for each test case.
    running: Vec<Running>,
    compile_checked: bool,
    confirmed: bool,
    /// Whether a timeout was repeated or proven.
    repeated: bool,
    /// Whether it was killed when it ran alone.
    kills_itself: bool,
    timeouts: u32,
    internal_errors: u32,
    audit: Audit,
    stability: Stability,
}

#[derive(Debug)]
struct Running {
    step: Step,
    /// Whether another run of this program overlapped with it.
    has_met: bool,
}

/// Whether several test cases may run at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Parallelism {
    /// The first test case has not run yet.
    NotYet,
    Allowed,
    /// There was a timeout, and later ones must not be caused by other test cases of the program; or it runs in series.
    Forbidden,
}

/// The state of the first test case without a result. Each arrow is a finished run; any state may be skipped.
///
/// ```text
/// Judging ─► Compiling ─► Comparing ─► AskingAgain ─► ComparingAgain ─► Repeating ─► settled
/// ```
#[derive(Debug)]
enum Stage {
    /// Its first run is not finished.
    Judging,
    /// The program may not compile.
    Compiling(Box<Ran>),
    /// A fresh run confirms or audits a forked one.
    Comparing(Compared),
    /// The fresh run, the second field, differs; the forked start is repeated.
    AskingAgain(Compared, Box<Ran>),
    /// The forked start repeated its result; a second fresh run decides.
    ComparingAgain(Compared, Box<Ran>),
    /// It timed out or was killed, perhaps because of the load. It is repeated with this start.
    Repeating(StartMode),
}

/// A run with a forked start that is compared with a fresh one.
#[derive(Debug)]
struct Compared {
    forked: Box<Ran>,
    entry: Entry,
    why: Why,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Why {
    /// The first failure of the program: the fresh result counts.
    Confirm,
    /// A sample: the forked result counts unless it proves wrong.
    Audit,
}

impl TestPlan {
    /// The plan for `total` test cases, whose processes begin with `start`.
    pub(crate) fn new(rules: Rules, total: u32, start: StartMode) -> Self {
        Self {
            rules,
            total,
            settled: Vec::with_capacity(place(total)),
            stage: Stage::Judging,
            start,
            parallelism: Parallelism::NotYet,
            ahead: BTreeMap::new(),
            running: Vec::new(),
            compile_checked: false,
            confirmed: false,
            repeated: false,
            kills_itself: false,
            timeouts: 0,
            internal_errors: 0,
            audit: Audit::default(),
            stability: Stability::Stable,
        }
    }

    /// For a program whose runs are series, of which only one can be under way.
    pub(crate) fn in_series(self) -> Self {
        Self {
            parallelism: Parallelism::Forbidden,
            ..self
        }
    }

    /// Whether every test case has its result.
    pub(crate) fn is_over(&self) -> bool {
        self.settled.len() == place(self.total)
    }

    /// Whether one of its test cases is running.
    pub(crate) fn is_attended(&self) -> bool {
        !self.running.is_empty()
    }

    /// The next run. None if it has to wait for a current one, or the program is finished. There is always one while
    /// nothing runs and the program is not finished.
    pub(crate) fn peek(&self) -> Option<Step> {
        if self.is_over() {
            return None;
        }
        let head = self.head();
        let (purpose, start, entry) = match &self.stage {
            Stage::Judging => return self.peek_first(head),
            Stage::Compiling(_) => (Purpose::Compile, StartMode::Fresh, Entry::Shared),
            Stage::Comparing(compared) => (Purpose::Compare, StartMode::Fresh, compared.entry),
            Stage::AskingAgain(compared, _) => (Purpose::AskAgain, self.start, compared.entry),
            Stage::ComparingAgain(compared, _) => (Purpose::CompareAgain, StartMode::Fresh, compared.entry),
            Stage::Repeating(start) => (Purpose::Repeat, *start, Entry::Alone),
        };
        let step = Step {
            case: head,
            purpose,
            start,
            entry,
            overtime: Overtime::None,
        };
        // Without other test cases of this program, so that the result does not depend on the number of sandboxes.
        self.running.is_empty().then_some(step)
    }

    fn peek_first(&self, head: u32) -> Option<Step> {
        let to = match self.parallelism {
            Parallelism::Allowed => self.total.min(head.saturating_add(AHEAD_MAX)),
            Parallelism::NotYet | Parallelism::Forbidden if self.running.is_empty() => head + 1,
            Parallelism::NotYet | Parallelism::Forbidden => head,
        };
        let is_begun = |case: u32| {
            self.ahead.contains_key(&case) || self.running.iter().any(|running| running.step.case == case)
        };
        let case = (head..to).find(|case| !is_begun(*case))?;
        Some(Step {
            case,
            purpose: Purpose::Judge,
            start: self.start,
            entry: Entry::Shared,
            overtime: if self.repeated {
                Overtime::None
            } else {
                Overtime::Granted
            },
        })
    }

    /// Records the start of a run from [`Self::peek`].
    pub(crate) fn begin(&mut self, step: Step) {
        let has_met = !self.running.is_empty();
        for running in &mut self.running {
            running.has_met = true;
        }
        self.running.push(Running { step, has_met });
    }

    /// Records the end of a run.
    pub(crate) fn end(&mut self, step: Step, end: impl Into<End>) {
        let Some(at) = self.running.iter().position(|running| running.step == step) else {
            return;
        };
        let has_met = self.running.swap_remove(at).has_met;
        if self.is_over() {
            return;
        }
        match (step.purpose, end.into()) {
            (Purpose::Judge, End::Single(outcome)) if has_met && outcome.is_unproven_timeout() => {
                self.parallelism = Parallelism::Forbidden;
            }
            (Purpose::Judge, _) if step.start != self.start => {}
            (Purpose::Judge, End::Single(outcome)) => drop(self.ahead.insert(step.case, outcome)),
            (purpose, End::Series(outcomes)) => self.use_series(purpose, outcomes),
            (_, End::Single(outcome)) => self.use_further_run(outcome),
        }
        while matches!(self.stage, Stage::Judging)
            && !self.is_over()
            && let Some(outcome) = self.ahead.remove(&self.head())
        {
            self.use_first_run(outcome);
        }
    }

    /// The outcome of a finished program.
    pub(crate) fn into_verdicts(self) -> Verdicts {
        Verdicts {
            cases: self.settled,
            audit: self.audit,
            stability: self.stability,
        }
    }

    /// The first test case without a result.
    fn head(&self) -> u32 {
        u32::try_from(self.settled.len()).expect("there are no more results than cases")
    }

    /// Evaluates a series, which has begun at the head.
    fn use_series(&mut self, purpose: Purpose, outcomes: Vec<Outcome>) {
        self.stage = Stage::Judging;
        for outcome in outcomes {
            match outcome {
                _ if self.is_over() => return,
                Outcome::Ran(ran) if purpose == Purpose::Judge && self.is_to_be_repeated(&ran) => {
                    debug!(target: LOG_TARGET, case = self.head(), verdict = %ran.result.verdict, "a case is repeated alone");
                    self.stage = Stage::Repeating(self.start);
                }
                Outcome::Ran(ran) => {
                    self.repeated |= ran.is_timed_out();
                    self.settle_by(*ran);
                }
                Outcome::NotServed(_) | Outcome::Failed(_) => self.use_first_run(outcome),
            }
        }
    }

    /// Evaluates the first run of the head.
    fn use_first_run(&mut self, outcome: Outcome) {
        match outcome {
            Outcome::NotServed(reason) => {
                // A fresh start supports every program: this sandbox is broken.
                if self.start == StartMode::Fresh {
                    self.fail(&SandboxFailure(reason));
                } else {
                    self.fall_back(&reason);
                }
            }
            Outcome::Failed(failure) => self.fail(&failure),
            Outcome::Ran(ran) => {
                let is_checked = std::mem::replace(&mut self.compile_checked, true);
                if !is_checked && ran.looks_uncompiled {
                    self.stage = Stage::Compiling(ran);
                } else {
                    self.decide_next(ran);
                }
            }
        }
    }

    /// Evaluates a further run of the head.
    fn use_further_run(&mut self, outcome: Outcome) {
        match std::mem::replace(&mut self.stage, Stage::Judging) {
            // A further run starts only in the states below, and ends in the state in which it started.
            Stage::Judging => {}
            Stage::Compiling(mut ran) => {
                if outcome.is_refusal() {
                    ran.result.verdict = Verdict::CompileError;
                    self.settle(ran.result);
                } else {
                    self.decide_next(ran);
                }
            }
            Stage::Comparing(compared) => self.compare(compared, outcome),
            Stage::AskingAgain(compared, fresh) => match outcome {
                Outcome::Ran(again) if agree(&again, &compared.forked) => {
                    self.stage = Stage::ComparingAgain(compared, fresh);
                }
                // The load or chance made the difference, or it is unknown.
                Outcome::Ran(_) | Outcome::Failed(_) => {
                    self.differ_by_nature(compared, fresh);
                }
                Outcome::NotServed(reason) => {
                    self.fall_back(&reason);
                    self.differ_by_nature(compared, fresh);
                }
            },
            Stage::ComparingAgain(compared, fresh) => match outcome {
                Outcome::Ran(again) if agree(&again, &fresh) => self.mismatch(&compared, fresh),
                Outcome::Ran(_) | Outcome::NotServed(_) | Outcome::Failed(_) => {
                    self.differ_by_nature(compared, fresh);
                }
            },
            Stage::Repeating(start) => match outcome {
                Outcome::Ran(ran) => self.settle_by(*ran),
                Outcome::NotServed(reason) if start == self.start && start != StartMode::Fresh => {
                    self.fall_back(&reason);
                    self.stage = Stage::Repeating(self.start);
                }
                Outcome::NotServed(reason) => self.fail(&SandboxFailure(reason)),
                Outcome::Failed(failure) => self.fail(&failure),
            },
        }
    }

    /// Decides what follows the run of a program that compiles.
    fn decide_next(&mut self, ran: Box<Ran>) {
        let is_forked = self.start != StartMode::Fresh;
        let is_uncertain = self.is_to_be_repeated(&ran);
        let is_proven = ran.suspect == Suspect::Proven;
        if is_proven && ran.is_timed_out() {
            (self.confirmed, self.repeated) = (true, true);
        }
        if is_forked && ran.result.verdict != Verdict::Accepted && !is_proven && !self.confirmed {
            self.confirmed = true;
            // One run serves as confirmation and as repeat.
            let entry = if is_uncertain { Entry::Alone } else { Entry::Shared };
            self.repeated |= is_uncertain && ran.is_timed_out();
            let why = Why::Confirm;
            self.stage = Stage::Comparing(Compared {
                forked: ran,
                entry,
                why,
            });
        } else if is_forked && !is_uncertain && self.rules.sample.takes(self.head()) {
            self.stage = Stage::Comparing(Compared {
                forked: ran,
                entry: Entry::Shared,
                why: Why::Audit,
            });
        } else {
            self.finish(ran, self.start);
        }
    }

    fn compare(&mut self, compared: Compared, outcome: Outcome) {
        let fresh = match outcome {
            Outcome::Ran(fresh) => fresh,
            Outcome::NotServed(reason) => return self.not_compared(compared, &SandboxFailure(reason)),
            Outcome::Failed(failure) => return self.not_compared(compared, &failure),
        };
        self.audit.audited += 1;
        if agree(&compared.forked, &fresh) {
            let (stands, start) = compared.stands(fresh, self.start);
            self.finish(stands, start);
        } else {
            // The forked start is repeated first: differences by load or chance rarely repeat.
            self.stage = Stage::AskingAgain(compared, fresh);
        }
    }

    /// There was no fresh run to compare with.
    fn not_compared(&mut self, compared: Compared, failure: &SandboxFailure) {
        match compared.why {
            // One failure of a forked process proves nothing. The next one will be confirmed.
            Why::Confirm => {
                self.confirmed = false;
                self.fail(failure);
            }
            Why::Audit => {
                warn!(target: LOG_TARGET, case = self.head(), %failure, "a case could not be audited");
                self.finish(compared.forked, self.start);
            }
        }
    }

    /// The program itself changes from run to run.
    fn differ_by_nature(&mut self, compared: Compared, fresh: Box<Ran>) {
        debug!(
            target: LOG_TARGET,
            case = self.head(),
            "the program gives different results in each run"
        );
        self.stability = Stability::Unstable;
        let (stands, start) = compared.stands(fresh, self.start);
        self.finish(stands, start);
    }

    /// The forked start gave a wrong result.
    fn mismatch(&mut self, compared: &Compared, fresh: Box<Ran>) {
        self.audit.mismatched += 1;
        self.stability = Stability::Unstable;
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

    /// Settles the head with this run, unless it has to be repeated.
    fn finish(&mut self, ran: Box<Ran>, start: StartMode) {
        if self.is_to_be_repeated(&ran) {
            self.repeated |= ran.is_timed_out();
            debug!(target: LOG_TARGET, case = self.head(), verdict = %ran.result.verdict, "a case is repeated alone");
            self.stage = Stage::Repeating(start);
            return;
        }
        self.settle_by(*ran);
    }

    /// Settles the head with this run.
    fn settle_by(&mut self, ran: Ran) {
        self.kills_itself |= ran.is_killed() && ran.suspect == Suspect::Program;
        if ran.is_killed() || (ran.is_timed_out() && ran.suspect == Suspect::Host) {
            self.stability = Stability::Unstable;
        }
        self.settle(ran.result);
    }

    fn is_to_be_repeated(&self, ran: &Ran) -> bool {
        ran.suspect == Suspect::Host
            && ((ran.is_timed_out() && !self.repeated) || (ran.is_killed() && !self.kills_itself))
    }

    fn fail(&mut self, failure: &SandboxFailure) {
        let case = self.head();
        warn!(target: LOG_TARGET, case, %failure, "a case could not be run");
        self.stability = Stability::Unstable;
        self.settle(internal_error(case, failure));
    }
}

impl TestPlan {
    fn fall_back(&mut self, reason: &str) {
        let slower = slower(self.start);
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

    /// Test cases that ran ahead with another start run again.
    fn change_start(&mut self, start: StartMode) {
        self.start = start;
        self.ahead.clear();
    }

    fn settle(&mut self, result: CaseResult) {
        let verdict = result.verdict;
        self.internal_errors = match verdict {
            Verdict::InternalError => self.internal_errors + 1,
            _ => 0,
        };
        self.timeouts += u32::from(verdict == Verdict::TimeLimit);
        self.parallelism = match (self.parallelism, verdict) {
            (_, Verdict::TimeLimit) | (Parallelism::Forbidden, _) => Parallelism::Forbidden,
            (Parallelism::NotYet, Verdict::InternalError) => Parallelism::NotYet,
            (Parallelism::NotYet | Parallelism::Allowed, _) => Parallelism::Allowed,
        };
        self.settled.push(result);
        if let Some(verdict) = self.verdict_of_the_rest(verdict) {
            let rest = self.head()..self.total;
            self.settled.extend(rest.map(|case| not_run(case, verdict)));
            self.ahead.clear();
        }
    }

    fn verdict_of_the_rest(&self, verdict: Verdict) -> Option<Verdict> {
        let timeouts_max = self.rules.timeouts_max;
        match verdict {
            Verdict::CompileError => Some(verdict),
            // An infrastructure error is not a failure of the program.
            Verdict::InternalError => (self.internal_errors >= INTERNAL_ERRORS_MAX).then_some(verdict),
            Verdict::TimeLimit if timeouts_max > 0 && self.timeouts >= timeouts_max => Some(verdict),
            Verdict::Accepted => None,
            Verdict::TimeLimit
            | Verdict::MemoryLimit
            | Verdict::OutputLimit
            | Verdict::RuntimeError
            | Verdict::WrongAnswer => self.rules.stop_on_first_failure.then_some(verdict),
        }
    }
}

impl Compared {
    /// The run that counts if the forked start is correct, and its start.
    fn stands(self, fresh: Box<Ran>, forked_by: StartMode) -> (Box<Ran>, StartMode) {
        match self.why {
            Why::Confirm => (fresh, StartMode::Fresh),
            Why::Audit => (self.forked, forked_by),
        }
    }
}

fn slower(start: StartMode) -> StartMode {
    match start {
        StartMode::Fast => StartMode::Natural,
        StartMode::Natural | StartMode::Fresh => StartMode::Fresh,
    }
}

/// The result of a test case that was not run.
pub(crate) fn not_run(case: u32, verdict: Verdict) -> CaseResult {
    CaseResult {
        case,
        verdict,
        not_run: true,
        cpu_ms: 0,
        wall_ms: 0,
        memory_bytes: 0,
        exit_code: None,
        signal: None,
        stdout: Clip::default(),
        stderr_tail: String::new(),
        assessment: None,
        call: None,
    }
}

fn internal_error(case: u32, failure: &SandboxFailure) -> CaseResult {
    CaseResult {
        not_run: false,
        stderr_tail: format!("{NOT_JUDGED}{failure}"),
        ..not_run(case, Verdict::InternalError)
    }
}

fn place(case: u32) -> usize {
    usize::try_from(case).expect("a case's number fits in a size")
}

#[cfg(test)]
mod tests;

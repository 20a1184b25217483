//! Tests of the run queue. Each program's attached data is its name.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

mod large_host;

use roundhouse_proto::{CaseResult, Digest, StartMode, Verdict};

use super::*;
use crate::plan::PlanRules;
use crate::plan::audit::AuditSample;
use crate::plan::step::{CaseRunOutcome, CompletedRun, FailureCause};

fn test_plan(cases: u32) -> TestPlan {
    TestPlan::new(rules(), cases, StartMode::Fresh)
}

fn rules() -> PlanRules {
    let sample = AuditSample {
        program: Digest::compute(b"p"),
        tests: Digest::compute(b"t"),
        per_mille: 0,
    };
    PlanRules {
        timeouts_max: 3,
        output_bytes_max: None,
        stop_on_first_failure: false,
        sample,
    }
}

fn accepted(turn: ScheduledRun) -> Option<StepResult> {
    let mut result = CaseResult::not_run(turn.step.case, Verdict::Accepted);
    result.not_run = false;
    Some(
        CaseRunOutcome::Ran(Box::new(CompletedRun {
            result,
            crossed: None,
            output: None,
            suspect: FailureCause::Program,
            looks_uncompiled: false,
        }))
        .into(),
    )
}

/// A run queue, and the current run on each sandbox.
struct QueueFixture {
    run_queue: RunQueue<&'static str>,
    sandboxes: Vec<Option<ScheduledRun>>,
}

impl QueueFixture {
    fn new(sandboxes: usize) -> Self {
        Self {
            run_queue: RunQueue::new(sandboxes),
            sandboxes: vec![None; sandboxes],
        }
    }

    fn add(&mut self, name: &'static str, priority: Priority, cases: u32) {
        self.add_of_run(0, name, priority, cases);
    }

    fn add_of_run(&mut self, run: i8, name: &'static str, priority: Priority, cases: u32) {
        self.run_queue
            .add(run, priority, test_plan(cases), Duration::from_secs(1), name);
    }

    fn take(&mut self, sandbox: usize, own: Option<QueuePosition>) -> String {
        let taken = self.run_queue.take(own);
        self.sandboxes[sandbox] = taken.map(|(turn, _)| turn);
        match taken {
            None => "-".to_owned(),
            Some((turn, name)) => format!("{name} {}", turn.step.case),
        }
    }

    /// Starts a run for an idle sandbox. Returns the program and the test case.
    fn begin(&mut self, sandbox: usize) -> String {
        assert_eq!(self.sandboxes[sandbox], None);
        self.take(sandbox, None)
    }

    /// Ends a sandbox's current run and starts its next one.
    fn advance(&mut self, sandbox: usize) -> String {
        self.advance_after(sandbox, Duration::ZERO)
    }

    /// Ends a sandbox's current run with the duration `took`, and starts its next one.
    fn advance_after(&mut self, sandbox: usize, took: Duration) -> String {
        let turn = self.sandboxes[sandbox].unwrap();
        self.run_queue.end(turn, accepted(turn), took, Instant::now());
        self.take(sandbox, Some(turn.position))
    }
}

#[test]
fn each_sandbox_keeps_its_own_program() {
    let mut bench = QueueFixture::new(2);
    for name in ["a", "b", "c"] {
        bench.add(name, Priority::NORMAL, 3);
    }
    assert_eq!(
        (bench.begin(0), bench.begin(1)),
        ("a 0".to_owned(), "b 0".to_owned())
    );
    let runs: Vec<String> = [0, 0, 1, 0, 1].map(|sandbox| bench.advance(sandbox)).into();
    assert_eq!(runs, ["a 1", "a 2", "b 1", "c 0", "b 2"]);
}

#[test]
fn idle_sandboxes_share_last_program() {
    let mut bench = QueueFixture::new(3);
    bench.add("a", Priority::NORMAL, 10);
    assert_eq!(
        (bench.begin(0), bench.begin(1)),
        ("a 0".to_owned(), "-".to_owned())
    );
    assert!(!bench.run_queue.has_more());
    assert_eq!([bench.advance(0), bench.advance(0)], ["a 1", "a 2"]);
    assert!(bench.run_queue.has_more());
    assert_eq!([bench.begin(1), bench.begin(2)], ["a 3", "-"]);
    assert_eq!(
        [bench.advance(0), bench.advance(1), bench.begin(2)],
        ["a 4", "a 5", "a 6"]
    );
    bench.add("b", Priority::NORMAL, 2);
    let runs: Vec<String> = [2, 0, 2, 2, 1].map(|sandbox| bench.advance(sandbox)).into();
    assert_eq!(runs, ["b 0", "a 7", "b 1", "a 8", "a 9"]);
}

#[test]
fn preempted_program_resumes_before_new_ones() {
    let mut bench = QueueFixture::new(1);
    bench.add("a", Priority::NORMAL, 3);
    assert_eq!(bench.begin(0), "a 0");
    bench.add("b", Priority::NORMAL, 1);
    bench.add("urgent", Priority::URGENT, 2);
    let runs: Vec<String> = (0..6).map(|_| bench.advance(0)).collect();
    assert_eq!(runs, ["urgent 0", "urgent 1", "a 1", "a 2", "b 0", "-"]);
}

#[test]
fn urgent_program_preempts_only_one_sandbox() {
    let mut bench = QueueFixture::new(3);
    bench.add("a", Priority::NORMAL, 9);
    bench.add("urgent", Priority::URGENT, 9);
    assert_eq!(
        (bench.begin(0), bench.begin(1)),
        ("urgent 0".to_owned(), "a 0".to_owned())
    );
    assert_eq!(
        (bench.advance(0), bench.advance(1)),
        ("urgent 1".to_owned(), "a 1".to_owned())
    );
    // An idle sandbox prefers the urgent program's test cases.
    assert_eq!(
        [bench.advance(0), bench.advance(1), bench.begin(2)],
        ["urgent 2", "a 2", "urgent 3"]
    );
}

#[test]
fn share_of_host_cores_limits_concurrent_runs() {
    let mut bench = QueueFixture::new(2);
    bench.add("a", Priority::NORMAL, 2);
    bench.add("b", Priority::NORMAL, 2);
    bench.add("c", Priority::NORMAL, 1);
    assert_eq!(
        (bench.begin(0), bench.begin(1)),
        ("a 0".to_owned(), "b 0".to_owned())
    );
    bench.run_queue.share = 1;
    assert_eq!(bench.advance(0), "-");
    assert!(!bench.run_queue.has_more());
    let runs: Vec<String> = (0..4).map(|_| bench.advance(1)).collect();
    assert_eq!(runs, ["b 1", "a 1", "c 0", "-"]);
    bench.add("d", Priority::NORMAL, 4);
    bench.run_queue.share = 2;
    assert_eq!(
        (bench.begin(1), bench.begin(0)),
        ("d 0".to_owned(), "-".to_owned())
    );
    assert_eq!(
        [bench.advance(1), bench.advance(1), bench.begin(0)],
        ["d 1", "d 2", "d 3"]
    );
}

#[test]
fn runs_of_abandoned_program_are_ignored() {
    let mut bench = QueueFixture::new(2);
    bench.add("a", Priority::NORMAL, 4);
    assert_eq!(
        (bench.begin(0), bench.advance(0)),
        ("a 0".to_owned(), "a 1".to_owned())
    );
    assert_eq!([bench.advance(0), bench.begin(1)], ["a 2", "a 3"]);
    let (one, two) = (bench.sandboxes[0].unwrap(), bench.sandboxes[1].unwrap());
    assert_eq!(bench.run_queue.give_up(one, Duration::ZERO), Some("a"));
    assert!(
        bench
            .run_queue
            .end(two, accepted(two), Duration::ZERO, Instant::now())
            .is_none()
    );
    assert_eq!((bench.run_queue.len(), bench.run_queue.has_more()), (0, false));
    bench.add("b", Priority::NORMAL, 1);
    bench.sandboxes = vec![None; 2];
    assert_eq!(bench.begin(0), "b 0");
    let last = bench.sandboxes[0].unwrap();
    let finished = bench
        .run_queue
        .end(last, accepted(last), Duration::from_secs(1), Instant::now())
        .unwrap();
    assert_eq!((finished.data, finished.verdicts.cases.len()), ("b", 1));
    assert_eq!(finished.busy, Duration::from_secs(1));
}

#[test]
fn normal_and_urgent_programs_get_equal_time() {
    let mut bench = QueueFixture::new(1);
    bench.add("final", Priority::NORMAL, 99);
    bench.add("tests", Priority::URGENT, 99);
    bench.begin(0);
    // Each of the urgent program's test cases takes three times as long as one of the non-urgent program's.
    let (mut tests_s, mut final_s) = (0, 0);
    for _ in 0..40 {
        let turn = bench.sandboxes[0].unwrap();
        let spent = if turn.position.is_awaited() {
            &mut tests_s
        } else {
            &mut final_s
        };
        let took = if turn.position.is_awaited() { 3 } else { 1 };
        *spent += took;
        bench.advance_after(0, Duration::from_secs(took));
    }
    assert_eq!((tests_s, final_s), (30, 30));
}

#[test]
fn benchmark_run_priority_takes_precedence_over_urgency() {
    let mut bench = QueueFixture::new(1);
    bench.add("tests", Priority::URGENT, 2);
    bench.add_of_run(9, "important", Priority::NORMAL, 2);
    assert_eq!(bench.begin(0), "important 0");
    let runs: Vec<String> = (0..3).map(|_| bench.advance(0)).collect();
    assert_eq!(runs, ["important 1", "tests 0", "tests 1"]);
}

#[test]
fn slow_program_yields_to_quick_ones() {
    let mut bench = QueueFixture::new(1);
    bench.add("slow", Priority::NORMAL, 4);
    bench.add("quick", Priority::NORMAL, 1);
    bench.add("quicker", Priority::NORMAL, 1);
    assert_eq!(bench.begin(0), "slow 0");
    let runs: Vec<String> = (0..6)
        .map(|_| bench.advance_after(0, Duration::from_secs(6)))
        .collect();
    assert_eq!(runs, ["slow 1", "quick 0", "quicker 0", "slow 2", "slow 3", "-"]);
}

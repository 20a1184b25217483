//! Tests of the pool with fake sandboxes.
#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

mod equal_programs;

use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use std::sync::Barrier;
use std::sync::atomic::AtomicUsize;

use bytes::Bytes;
use roundhouse_proto::{Audit, Execution, Verdict};
use roundhouse_sandbox::CrossedLimit;
use tokio::time::timeout;

use super::*;
use crate::CancellationHandle;
use crate::sandboxes::runner::{HostResource, RunError};
use crate::tests::fake::{
    FakeRunResult, FakeSandboxes, broken, echo_cases, failed, killed, not_served, work, wrote,
};

/// Timeout for every wait.
const WAIT_TIMEOUT: Duration = Duration::from_secs(30);

fn pool(sandboxes: &FakeSandboxes, count: usize) -> SandboxPool {
    let resources = SandboxResources::new(Arc::new(Interpreter::fake()), |_, asked| asked);
    let source: Arc<dyn SandboxSource> = Arc::new(sandboxes.clone());
    SandboxPool::start_with(&source, resources, NonZeroUsize::new(count).unwrap()).unwrap()
}

fn evaluation(program: &'static str, inputs: &[&str], priority: Priority) -> LoadedEvaluation {
    LoadedEvaluation {
        work: roundhouse_proto::EvaluateWork {
            tests: roundhouse_proto::Digest::compute(inputs.concat().as_bytes()),
            ..work()
        },
        program: Bytes::from_static(program.as_bytes()),
        tests: Arc::new(echo_cases(inputs)),
        checker: None,
        harness: None,
        priority,
        run_priority: 0,
        needs_every_result: true,
        cancellation: CancellationHandle::default(),
        run_variables: &[],
        files: None,
    }
}

fn verdicts(outcome: Result<EvaluationReport, Failure>) -> Vec<Verdict> {
    outcome.unwrap().cases.iter().map(|case| case.verdict).collect()
}

/// Creates sandboxes in which a run whose input is `wait` notifies the test, and then blocks until the test releases
/// it.
fn waiting_sandboxes() -> (FakeSandboxes, Receiver<()>, SyncSender<()>) {
    let (there, is_there) = sync_channel(1);
    let (go_on, signal) = sync_channel::<()>(1);
    let signal = Mutex::new(signal);
    let sandboxes = FakeSandboxes::new(move |asked| {
        if asked.input == "wait" {
            there.send(()).unwrap();
            signal.lock().recv_timeout(WAIT_TIMEOUT).unwrap();
        }
        wrote(asked.input)
    });
    (sandboxes, is_there, go_on)
}

#[tokio::test]
async fn pool_judges_programs_and_reports_interpreter() {
    let sandboxes = FakeSandboxes::new(|asked| wrote(asked.input));
    let pool = pool(&sandboxes, 2);
    let jobs: Vec<_> = (0..20)
        .map(|_| tokio::spawn(pool.evaluate(evaluation("p", &["1", "2"], Priority::NORMAL))))
        .collect();
    for job in jobs {
        assert_eq!(
            verdicts(job.await.unwrap()),
            [Verdict::Accepted, Verdict::Accepted]
        );
    }
    assert_eq!(
        (
            pool.sandboxes(),
            pool.isolation(),
            pool.interpreter().name.as_str()
        ),
        (2, Isolation::Partial, "CPython 3.0.0")
    );
}

#[tokio::test]
async fn urgent_program_runs_between_test_cases() {
    let (sandboxes, is_there, go_on) = waiting_sandboxes();
    let pool = pool(&sandboxes, 1);
    let first = tokio::spawn(pool.evaluate(evaluation("first", &["wait", "2"], Priority::NORMAL)));
    tokio::task::spawn_blocking(move || is_there.recv_timeout(WAIT_TIMEOUT).unwrap())
        .await
        .unwrap();
    let second = tokio::spawn(pool.evaluate(evaluation("second", &["3"], Priority::NORMAL)));
    let urgent = tokio::spawn(pool.evaluate(evaluation("urgent", &["4"], Priority::URGENT)));
    while pool.shared.run_queue.lock().len() < 3 {
        tokio::task::yield_now().await;
    }
    go_on.send(()).unwrap();
    for job in [first, second, urgent] {
        timeout(WAIT_TIMEOUT, job).await.unwrap().unwrap().unwrap();
    }
    assert_eq!(
        sandboxes.log(),
        [
            "start",
            "load first",
            "run wait",
            "load urgent",
            "run 4",
            "load first",
            "run 2",
            "load second",
            "run 3"
        ]
    );
}

#[tokio::test]
async fn cancelled_and_abandoned_programs_stop_running() {
    let (sandboxes, is_there, go_on) = waiting_sandboxes();
    let pool = pool(&sandboxes, 1);
    let cancelled = evaluation("first", &["wait", "2"], Priority::NORMAL);
    let cancellation = cancelled.cancellation.clone();
    let cancelled = tokio::spawn(pool.evaluate(cancelled));
    tokio::task::spawn_blocking(move || is_there.recv_timeout(WAIT_TIMEOUT).unwrap())
        .await
        .unwrap();
    let dropped = tokio::spawn(pool.evaluate(evaluation("dropped", &["3"], Priority::NORMAL)));
    while pool.shared.run_queue.lock().len() < 2 {
        tokio::task::yield_now().await;
    }
    dropped.abort();
    assert!(dropped.await.unwrap_err().is_cancelled());
    cancellation.cancel();
    go_on.send(()).unwrap();
    let failure = timeout(WAIT_TIMEOUT, cancelled)
        .await
        .unwrap()
        .unwrap()
        .unwrap_err();
    assert_eq!(failure.class, FailureClass::Cancelled);
    let last = pool.evaluate(evaluation("last", &["4"], Priority::NORMAL));
    assert_eq!(
        verdicts(timeout(WAIT_TIMEOUT, last).await.unwrap()),
        [Verdict::Accepted]
    );
    assert_eq!(
        sandboxes.log(),
        ["start", "load first", "run wait", "load last", "run 4"]
    );
}

#[tokio::test]
async fn panic_gives_retryable_error_and_new_sandbox() {
    let sandboxes = FakeSandboxes::new(|asked| match asked.program {
        "bad" => panic!("injected failure"),
        _ => wrote(asked.input),
    });
    let pool = pool(&sandboxes, 1);
    let bad = pool.evaluate(evaluation("bad", &["1"], Priority::NORMAL));
    let failure = timeout(WAIT_TIMEOUT, bad).await.unwrap().unwrap_err();
    assert_eq!(failure.class, FailureClass::InfraRetry);
    let good = pool.evaluate(evaluation("good", &["1"], Priority::NORMAL));
    assert_eq!(
        verdicts(timeout(WAIT_TIMEOUT, good).await.unwrap()),
        [Verdict::Accepted]
    );
    assert_eq!(
        sandboxes.log(),
        ["start", "load bad", "run 1", "start", "load good", "run 1"]
    );
}

#[tokio::test]
async fn waiting_callers_fail_when_pool_is_dropped() {
    let (sandboxes, is_there, go_on) = waiting_sandboxes();
    let pool = pool(&sandboxes, 1);
    let running = tokio::spawn(pool.evaluate(evaluation("first", &["wait"], Priority::NORMAL)));
    tokio::task::spawn_blocking(move || is_there.recv_timeout(WAIT_TIMEOUT).unwrap())
        .await
        .unwrap();
    let waiting = pool.evaluate(evaluation("second", &["2"], Priority::NORMAL));
    drop(pool);
    assert_eq!(
        timeout(WAIT_TIMEOUT, waiting).await.unwrap().unwrap_err().class,
        FailureClass::Cancelled
    );
    go_on.send(()).unwrap();
    assert!(timeout(WAIT_TIMEOUT, running).await.unwrap().unwrap().is_err());
}

/// Builds an evaluation that uses the fast start mode, allows report reuse, and audits every test case.
fn reusable(program: &'static str, inputs: &[&str]) -> LoadedEvaluation {
    let mut evaluation = evaluation(program, inputs, Priority::NORMAL);
    evaluation.work.execution = Execution {
        start: StartMode::Fast,
        audit_per_mille: 1000,
        reuse: true,
    };
    evaluation
}

#[tokio::test]
async fn identical_program_reuses_report_unless_disabled() {
    let sandboxes = FakeSandboxes::new(|asked| wrote(asked.input));
    let pool = pool(&sandboxes, 1);
    let first = pool.evaluate(reusable("p", &["1", "2"])).await.unwrap();
    assert_eq!((first.reused, first.audit.audited), (false, 2));
    let runs = sandboxes.log().len();
    let again = pool.evaluate(reusable("p", &["1", "2"])).await.unwrap();
    let expected = EvaluationReport {
        reused: true,
        busy_ms: 0,
        audit: Audit::default(),
        ..first
    };
    assert_eq!((again, sandboxes.log().len()), (expected, runs));
    let mut unwanted = reusable("p", &["1", "2"]);
    unwanted.work.execution.reuse = false;
    let judged = pool.evaluate(unwanted).await.unwrap();
    assert_eq!((judged.reused, judged.audit.audited), (false, 2));
    assert_eq!(sandboxes.log().len(), runs + 4);
    let other = pool.evaluate(reusable("q", &["1", "2"])).await.unwrap();
    assert!(!other.reused);
}

#[tokio::test]
async fn unstable_report_is_not_reused() {
    let sandboxes = FakeSandboxes::new(|asked| match asked.input {
        "bad" => broken(),
        "hurried" => killed(CrossedLimit::Wall, 900, 6000),
        input => wrote(input),
    });
    let pool = pool(&sandboxes, 1);
    for (inputs, is_given_again) in [
        (["1", "2", "3"], true),
        (["1", "bad", "3"], false),
        // The first timeout is rerun in isolation, which makes it conclusive. A second timeout is not rerun.
        (["1", "hurried", "3"], true),
        (["1", "hurried", "hurried"], false),
    ] {
        for is_again in [false, true] {
            let report = pool.evaluate(reusable("p", &inputs)).await.unwrap();
            assert_eq!(report.reused, is_again && is_given_again, "{inputs:?}");
        }
    }
}

#[tokio::test]
async fn copies_share_a_final_timeout_unless_every_result_counts() {
    let sandboxes = FakeSandboxes::new(|asked| match asked.input {
        "hurried" => killed(CrossedLimit::Wall, 900, 6000),
        "bad" => broken(),
        input => wrote(input),
    });
    let pool = pool(&sandboxes, 1);
    let is_reused = async |inputs: &[&str], timeouts_max, needs_every_result| {
        let mut evaluation = reusable("p", inputs);
        evaluation.work.case_rules.timeouts_max = timeouts_max;
        evaluation.needs_every_result = needs_every_result;
        pool.evaluate(evaluation).await.unwrap().reused
    };

    let endless = ["1", "hurried", "hurried", "2"];
    assert!(!is_reused(&endless, 3, false).await);
    assert!(is_reused(&endless, 3, false).await);

    for _ in 0..2 {
        assert!(!is_reused(&endless, 3, true).await, "a partial reward");
        assert!(!is_reused(&endless, 0, false).await, "all tests must run");
        assert!(
            !is_reused(&["bad", "hurried", "hurried"], 3, false).await,
            "an infrastructure error"
        );
    }
}

#[tokio::test]
async fn empty_test_set_gives_empty_report() {
    let sandboxes = FakeSandboxes::new(|_| broken());
    let report = pool(&sandboxes, 1)
        .evaluate(evaluation("p", &[], Priority::NORMAL))
        .await
        .unwrap();
    assert_eq!((report.cases, report.isolation), (Vec::new(), Isolation::Partial));
}

#[tokio::test]
async fn test_cases_spread_across_idle_sandboxes() {
    let meeting = Barrier::new(3);
    let sandboxes = FakeSandboxes::new(move |asked| {
        if asked.input.starts_with("together") {
            meeting.wait();
        }
        wrote(asked.input)
    });
    let pool = pool(&sandboxes, 3);
    let inputs = [
        "1",
        "2",
        "3",
        "4",
        "together 1",
        "together 2",
        "together 3",
        "last",
    ];
    let judged = timeout(
        WAIT_TIMEOUT,
        pool.evaluate(evaluation("p", &inputs, Priority::NORMAL)),
    )
    .await;
    let report = judged.unwrap().unwrap();
    let cases: Vec<(u32, &str)> = report
        .cases
        .iter()
        .map(|case| (case.case, case.stdout.head.as_str()))
        .collect();
    assert_eq!(cases, Vec::from_iter((0..).zip(inputs)));
}

/// Determines each run's result from its input and start mode alone. Timeouts caused by load are covered by the tests
/// in the `plan` module.
fn by_input(input: &str, start: StartMode) -> FakeRunResult {
    match (input.split(' ').next().unwrap_or_default(), start) {
        ("wrong", _) => wrote("x"),
        ("crash", _) => failed("Traceback (most recent call last):\nValueError\n"),
        ("late", _) => killed(CrossedLimit::Cpu, 1001, 1001),
        ("hidden", StartMode::Fast) => failed("Traceback (most recent call last):\nKeyError\n"),
        ("natural", StartMode::Fast) | ("fresh", StartMode::Fast | StartMode::Natural) => not_served(),
        ("bad", _) => broken(),
        _ => wrote(input),
    }
}

#[tokio::test]
async fn report_is_independent_of_sandbox_count() {
    let sets = [
        vec!["a", "b", "c", "d", "e", "f", "g"],
        vec![
            "a", "wrong", "c", "crash", "e", "late", "g", "late 2", "h", "late 3", "i",
        ],
        vec!["natural", "b", "fresh", "d", "hidden", "f"],
        vec!["a", "hidden", "c", "hidden 2", "e"],
        vec!["a", "bad", "c", "bad 2", "bad 3", "bad 4", "e", "f"],
        vec!["bad", "late", "late 2", "c", "late 3", "d"],
    ];
    let mut of_one: Vec<EvaluationReport> = Vec::new();
    for count in [1, 2, 5] {
        let sandboxes = FakeSandboxes::new(|asked| by_input(asked.input, asked.start));
        let pool = pool(&sandboxes, count);
        let mut reports = Vec::new();
        for (inputs, stop) in sets.iter().flat_map(|set| [(set, false), (set, true)]) {
            let mut evaluation = reusable("p", inputs);
            evaluation.work.execution.reuse = false;
            evaluation.work.execution.audit_per_mille = 200;
            evaluation.work.case_rules.stop_on_first_failure = stop;
            let mut report = timeout(WAIT_TIMEOUT, pool.evaluate(evaluation))
                .await
                .unwrap()
                .unwrap();
            report.busy_ms = 0;
            reports.push(report);
        }
        if count == 1 {
            of_one = reports;
        } else {
            assert_eq!(reports, of_one, "{count} sandboxes");
        }
    }
}

#[tokio::test]
async fn share_of_host_cores_limits_usable_sandboxes() {
    let (inside, most) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let (counted, greatest) = (Arc::clone(&inside), Arc::clone(&most));
    let meeting = Barrier::new(3);
    let sandboxes = FakeSandboxes::new(move |asked| {
        greatest.fetch_max(counted.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
        if asked.input == "together" {
            meeting.wait();
        }
        std::thread::yield_now();
        counted.fetch_sub(1, Ordering::SeqCst);
        wrote(asked.input)
    });
    let pool = pool(&sandboxes, 3);
    let judge_many = async |input: &'static str, count: usize| {
        let jobs: Vec<_> = (0..count)
            .map(|_| tokio::spawn(pool.evaluate(evaluation("p", &[input], Priority::NORMAL))))
            .collect();
        for job in jobs {
            assert_eq!(
                verdicts(timeout(WAIT_TIMEOUT, job).await.unwrap().unwrap()),
                [Verdict::Accepted]
            );
        }
    };
    for (share, expected) in [(0, 1), (1, 1), (2, 2)] {
        pool.set_sandboxes(share);
        most.store(0, Ordering::SeqCst);
        judge_many("1", 60).await;
        assert!(most.load(Ordering::SeqCst) <= expected, "share {share}");
    }
    pool.set_sandboxes(99);
    judge_many("together", 3).await;
    assert_eq!(most.load(Ordering::SeqCst), 3);
}

#[tokio::test]
async fn pool_applies_initial_and_updated_host_shares() {
    let sandboxes = FakeSandboxes::new(|asked| wrote(asked.input));
    let pool = Arc::new(pool(&sandboxes, 4));
    let share_sender = watch::Sender::new(Some(3));
    let keeping = tokio::spawn({
        let (pool, share) = (Arc::clone(&pool), share_sender.subscribe());
        async move { pool.follow_share(share).await }
    });
    let comes_to = async |share: usize| {
        let there = async {
            while pool.shared.run_queue.lock().share != share {
                tokio::task::yield_now().await;
            }
        };
        timeout(WAIT_TIMEOUT, there).await.unwrap();
    };
    comes_to(3).await;
    share_sender.send_replace(Some(u32::MAX));
    comes_to(4).await;
    share_sender.send_replace(Some(0));
    comes_to(1).await;
    share_sender.send_replace(None);
    comes_to(4).await;
    drop(share_sender);
    timeout(WAIT_TIMEOUT, keeping).await.unwrap().unwrap();
}

#[tokio::test]
async fn programs_are_pinned_only_when_using_all_cpus() {
    let cpus = usable_cpus();
    if !roundhouse_tests::skip::Need::HOST.check(
        std::thread::available_parallelism().unwrap().get() > 1,
        "there is only one CPU",
    ) {
        return;
    }
    let sandboxes = FakeSandboxes::new(|asked| wrote(asked.input));
    let pool = pool(&sandboxes, cpus.len());
    let mut pins = sandboxes.pins();
    pins.sort_unstable();
    assert_eq!(pins, cpus.iter().copied().map(Some).collect::<Vec<_>>());
    pool.set_sandboxes(1);
    pool.evaluate(evaluation("p", &["1"], Priority::NORMAL))
        .await
        .unwrap();
    assert_eq!(sandboxes.pins().last(), Some(&None));
    let fewer = FakeSandboxes::new(|asked| wrote(asked.input));
    let _pool = self::pool(&fewer, cpus.len() - 1);
    assert!(fewer.pins().iter().all(Option::is_none));
}

#[tokio::test]
async fn timeout_on_shared_host_is_always_rerun() {
    let sandboxes = FakeSandboxes::new(|_| killed(CrossedLimit::Cpu, 1001, 1001));
    let pool = pool(&sandboxes, 2);
    for (share, runs) in [(2, 1), (1, 2)] {
        pool.set_sandboxes(share);
        let before = sandboxes.log().iter().filter(|line| *line == "run 1").count();
        let report = pool.evaluate(evaluation("p", &["1"], Priority::NORMAL)).await;
        assert_eq!(verdicts(report), [Verdict::TimeLimit]);
        let after = sandboxes.log().iter().filter(|line| *line == "run 1").count();
        assert_eq!(after - before, runs, "share {share}");
    }
}

#[tokio::test]
async fn cancellation_releases_all_sandboxes() {
    let meeting = Arc::new(Barrier::new(3));
    let met = Arc::clone(&meeting);
    let sandboxes = FakeSandboxes::new(move |asked| {
        if asked.program == "spread" && asked.input != "first" {
            met.wait();
            met.wait();
        }
        wrote(asked.input)
    });
    let pool = pool(&sandboxes, 2);
    let spread = evaluation("spread", &["first", "first", "3", "4", "5"], Priority::NORMAL);
    let cancellation = spread.cancellation.clone();
    let spread = tokio::spawn(pool.evaluate(spread));
    tokio::task::spawn_blocking(move || {
        meeting.wait();
        cancellation.cancel();
        meeting.wait();
    })
    .await
    .unwrap();
    let failure = timeout(WAIT_TIMEOUT, spread).await.unwrap().unwrap().unwrap_err();
    assert_eq!(failure.class, FailureClass::Cancelled);
    let next = pool.evaluate(evaluation("next", &["1", "2"], Priority::NORMAL));
    assert_eq!(
        verdicts(timeout(WAIT_TIMEOUT, next).await.unwrap()),
        [Verdict::Accepted, Verdict::Accepted]
    );
    assert_eq!(pool.shared.run_queue.lock().len(), 0);
}

#[tokio::test]
async fn case_without_memory_is_repeated_alone() {
    // The first attempts of both programs overlap. From then on, a run fails if it overlaps with another one.
    let (both, started, running) = (Barrier::new(2), AtomicUsize::new(0), AtomicUsize::new(0));
    let sandboxes = FakeSandboxes::new(move |asked| {
        let mut others = running.fetch_add(1, Ordering::SeqCst);
        if started.fetch_add(1, Ordering::SeqCst) < 2 {
            both.wait();
            others = 1;
        }
        std::thread::yield_now();
        others += running.fetch_sub(1, Ordering::SeqCst) - 1;
        match others {
            0 => wrote(asked.input),
            _ => Err(RunError::Shortage(HostResource::Memory)),
        }
    });
    let pool = pool(&sandboxes, 2);
    let judge = |program| pool.evaluate(evaluation(program, &["1", "2", "3"], Priority::NORMAL));
    let both = async { tokio::join!(judge("a"), judge("b")) };
    let (a, b) = timeout(WAIT_TIMEOUT, both).await.unwrap();
    assert_eq!([verdicts(a), verdicts(b)], [[Verdict::Accepted; 3]; 2]);
}

#[tokio::test]
async fn case_that_never_fits_is_an_infrastructure_error() {
    let sandboxes = FakeSandboxes::new(|asked| match asked.input {
        "large" => Err(RunError::Shortage(HostResource::Memory)),
        input => wrote(input),
    });
    let judged = pool(&sandboxes, 1);
    let report = judged
        .evaluate(evaluation("a", &["large", "small"], Priority::NORMAL))
        .await;
    let message = report.as_ref().unwrap().cases[0].stderr_tail.clone();
    assert!(
        message.contains("ran out of memory before the program reached its limit"),
        "{message}"
    );
    assert_eq!(verdicts(report), [Verdict::InternalError, Verdict::Accepted]);
}

#[tokio::test]
async fn repetitions_are_alone_among_pools_that_share_cores() {
    // A slow test passes only if nothing else runs, and never on its first attempt. A large one needs a second attempt.
    let (running, seen) = (AtomicUsize::new(0), Mutex::new(std::collections::HashSet::new()));
    let sandboxes = FakeSandboxes::new(move |asked| {
        let is_first = seen.lock().insert(asked.input.to_owned());
        let mut others = running.fetch_add(1, Ordering::SeqCst);
        std::thread::yield_now();
        others += running.fetch_sub(1, Ordering::SeqCst) - 1;
        match asked.input.split_once(' ').filter(|_| is_first || others > 0) {
            Some(("slow", _)) => killed(CrossedLimit::Cpu, 1001, 1001),
            Some(_) => Err(RunError::Shortage(HostResource::Memory)),
            None => wrote(asked.input),
        }
    });
    let (directory, pools) = (
        tempfile::tempdir().unwrap(),
        [(); 3].map(|()| pool(&sandboxes, 8)),
    );
    for pool in &pools {
        pool.share_cores(directory.path(), &Vec::from_iter(0..8)).unwrap();
    }
    let jobs = Vec::from_iter((0..90).map(|n| {
        let [slow, large] = ["slow", "large"].map(|kind| format!("{kind} {n}"));
        let inputs = [
            "1",
            if n % 10 == 0 { &slow } else { "2" },
            if n % 7 == 0 { &large } else { "3" },
        ];
        tokio::spawn(pools[n % 3].evaluate(evaluation("p", &inputs, Priority::NORMAL)))
    }));
    for job in jobs {
        assert_eq!(
            verdicts(timeout(WAIT_TIMEOUT, job).await.unwrap().unwrap()),
            [Verdict::Accepted; 3]
        );
    }
}

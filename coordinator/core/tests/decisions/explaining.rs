//! Tests of job explanations, with one test per reason.

use roundhouse_core::Event;
use roundhouse_core::record::UserPause;
use roundhouse_core::views::explanation::{JobDiagnosis, JobStatus, LeaseHolder};
use roundhouse_core::views::status::StallReason;
use roundhouse_proto::{CancelCause, FailureClass, JobKind, Language, LeaseId, Role, SessionEvent};

use crate::expected::*;
use crate::spec::*;

fn explained(bench: &TestBench, problem: u32) -> Vec<JobDiagnosis> {
    let explained = bench.coordinator.explain(at(bench.now_ms), run(), problem);
    explained.expect("the problem exists")
}

fn of(bench: &TestBench, problem: u32, kind: JobKind) -> JobDiagnosis {
    let mut of_kind = explained(bench, problem)
        .into_iter()
        .filter(|one| one.job.kind == kind);
    of_kind.next().expect("the job exists")
}

/// The state of a problem's session, as data and as text.
fn session_of(bench: &TestBench, problem: u32) -> (JobStatus, String) {
    let found = of(bench, problem, JobKind::Generate);
    let text = found.to_string();
    (found.status, text)
}

fn evaluation_of(bench: &TestBench, problem: u32) -> (JobStatus, String) {
    let found = of(bench, problem, JobKind::Evaluate);
    let text = found.to_string();
    (found.status, text)
}

fn holder(n: u8, lease: LeaseId, held_ms: u64) -> LeaseHolder {
    LeaseHolder {
        worker: worker(n),
        name: format!("host {n}"),
        lease,
        held_ms,
    }
}

fn stuck(status: StallReason, text: &str) -> (JobStatus, String) {
    (JobStatus::Stuck(status), text.to_owned())
}

#[test]
fn unknown_run_or_problem_has_no_explanation() {
    let bench = TestBench::serving(&spec(1, |_| {}), 0, 0);
    let explain = |run, problem| bench.coordinator.explain(at(0), run, problem);
    assert_eq!(explain(run(), 2), None);
    assert_eq!(explain(run_numbered(9), 1), None);
}

#[test]
fn explanation_identifies_missing_worker_capability() {
    let mut bench = TestBench::new();
    bench.on(submitted(&spec(2, |spec| use_endpoint(spec, Some("local")))));
    let role = Role::Gen;
    let text = "generate:001 is waiting: no generation worker is connected.";
    assert_eq!(session_of(&bench, 1), stuck(StallReason::NoWorker { role }, text));
    bench.join(1, 1, 1, 0);
    let name = Some("local".to_owned());
    let text = "generate:001 is waiting: no generation worker offers the endpoint `local`.";
    assert_eq!(
        session_of(&bench, 1),
        stuck(StallReason::NoEndpoint { name }, text)
    );
    bench.join_as(2, local(2, 2));
    bench.finish_on(2, 1, lease(1));
    let mut without = hello(3, 0, 1);
    without.languages.clear();
    bench.join_as(3, without);
    let language = Language::Python3;
    let text = "evaluate:001 is waiting: no evaluation worker judges programs in python3.";
    assert_eq!(
        evaluation_of(&bench, 1),
        stuck(StallReason::NoInterpreter { language }, text)
    );
    bench.finish_on(2, 2, lease(2));
    bench.join(4, 4, 0, 1);
    bench.judge_on(4, 1, lease(3));
    bench.on(credit(4, Role::Eval, 1));
    bench.on(left(4));
    let mut other = hello(5, 0, 1);
    other.languages = vec![(language, "CPython 3.12.1".to_owned())];
    bench.join_as(5, other);
    let (status, text) = evaluation_of(&bench, 2);
    assert_eq!(status.as_str(), "no-worker");
    assert!(
        text.contains("is waiting: the programs of the run are judged by CPython 3.11"),
        "{text}"
    );
    assert!(text.ends_with(" It was assigned once."), "{text}");
}

#[test]
fn queued_job_reports_queue_position() {
    let bench = TestBench::serving(&spec(4, |_| {}), 1, 0);
    let queued = |jobs_ahead| JobStatus::Queued {
        jobs_ahead,
        wait: Default::default(),
    };
    let waits = "all suitable generation slots are busy, and";
    for (problem, jobs_ahead, before) in [
        (2, 0, "no jobs are before it in the queue"),
        (3, 1, "1 job is before it in the queue"),
        (4, 2, "2 jobs are before it in the queue"),
    ] {
        let text = format!("generate:00{problem} is waiting: {waits} {before}.");
        assert_eq!(session_of(&bench, problem), (queued(jobs_ahead), text));
    }
}

#[test]
fn explanation_gives_expected_duration_if_time_is_short() {
    let mut bench = TestBench::new();
    bench.on(submitted(&spec(1, |_| {})));
    let mut limited = hello(1, 1, 0);
    limited.time_limit_ms = Some(1_000);
    bench.join_as(1, limited);
    let (status, text) = session_of(&bench, 1);
    assert_eq!(status.as_str(), "no-time");
    let expected = "generate:001 is waiting: all generation workers that could run the job will exit before \
                    it can finish, which is expected to take 60 s.";
    assert_eq!(text, expected);
}

#[test]
fn explanation_shows_the_worker_and_grace_period() {
    let mut bench = TestBench::serving(&spec(1, |_| {}), 1, 0);
    bench.pass(12_345);
    let at_work = (
        JobStatus::Running(holder(1, lease(1), 12_345)),
        "generate:001 is running: on host 1 for 12 s, as attempt 1.".to_owned(),
    );
    assert_eq!(session_of(&bench, 1), at_work);
    bench.on(lost(1));
    bench.pass(1_000);
    let suspect = JobStatus::Suspect {
        holder: holder(1, lease(1), 13_345),
        grace_ms: 119_000,
    };
    let text = "generate:001 is waiting for its worker, which is disconnected: on host 1 for 13 s, as \
                attempt 1; if it does not come back within 119 s, another worker gets the job.";
    assert_eq!(session_of(&bench, 1), (suspect, text.to_owned()));
}

#[test]
fn earlier_failures_are_explained_after_restart() {
    let spec = spec(1, |_| {});
    let mut bench = TestBench::serving(&spec, 1, 0);
    let refused = failed(FailureClass::InfraRetry, "the disk is full");
    bench.on(result(1, generate(1), lease(1), refused));
    let mut bench = bench.restart(&spec, 7);
    let before = "1 attempt failed, the last one because the disk is full; after 3 failed attempts it is \
                  reported as an error.";
    let expected =
        format!("generate:001 is waiting: no generation worker is connected. It was assigned once. {before}");
    assert_eq!(session_of(&bench, 1).1, expected);
    bench.join(1, 1, 1, 0);
    let expected = format!("generate:001 is running: on host 1 for 0 s, as attempt 2. {before}");
    assert_eq!(session_of(&bench, 1).1, expected);
}

#[test]
fn finished_job_shows_its_outcome() {
    let mut bench = TestBench::serving(&spec(3, |_| {}), 3, 1);
    bench.finish(1, lease(1), 1);
    bench.judge(1, lease(4));
    bench.sessions(2, lease(2), 1, &[SessionEvent::Finished(without_program())]);
    bench.fail(3, lease(3));
    let once = "It was assigned once.";
    assert_eq!(
        session_of(&bench, 1),
        (
            JobStatus::Generated { has_program: true },
            format!("generate:001 is finished: generation ended with a program. {once}")
        )
    );
    let (passed, total) = (CASES, CASES);
    assert_eq!(
        evaluation_of(&bench, 1),
        (
            JobStatus::Judged { passed, total },
            format!("evaluate:001 is finished: 4 of 4 tests passed. {once}")
        )
    );
    assert_eq!(
        evaluation_of(&bench, 2),
        (
            JobStatus::NothingToJudge,
            "evaluate:002 will not run: there is no program, or no test to judge it with.".to_owned()
        )
    );
    let (status, text) = session_of(&bench, 3);
    assert_eq!(status, JobStatus::Error(failure(FailureClass::Model, "gone")));
    assert!(
        text.starts_with("generate:003 ended with an infrastructure error, without a verdict: "),
        "{text}"
    );
    assert_eq!(status.as_str(), "settled");
}

#[test]
fn explanation_reflects_pause_stop_and_cancel() {
    let mut bench = TestBench::serving(&spec(2, |_| {}), 1, 0);
    let pause = UserPause {
        by: "anna".to_owned(),
        reason: String::new(),
    };
    bench.on(Event::PauseRequested {
        run: run(),
        pause: pause.clone(),
    });
    let text = "generate:002 is waiting: the run is paused by anna.".to_owned();
    assert_eq!(session_of(&bench, 2), (JobStatus::Paused(pause), text));
    bench.on(Event::ResumeRequested { run: run() });
    bench.on(Event::StopRequested { run: run() });
    let text = "generate:002 is waiting: the run is stopping and starts no new jobs.".to_owned();
    assert_eq!(session_of(&bench, 2), (JobStatus::Stopping, text));
    let reason = "too dear".to_owned();
    bench.on(Event::CancelRequested {
        run: run(),
        reason: reason.clone(),
        cause: CancelCause::Other,
    });
    let text = "generate:002 will not run: the run was cancelled: too dear.".to_owned();
    assert_eq!(session_of(&bench, 2), (JobStatus::Cancelled { reason }, text));
}

#[test]
fn evaluation_reports_which_sessions_it_awaits() {
    let mut bench = TestBench::serving(&spec(2, |spec| spec.staged = true), 2, 1);
    let text = "evaluate:001 is waiting: generation for this problem has not finished.".to_owned();
    assert_eq!(evaluation_of(&bench, 1), (JobStatus::AwaitsSession, text));
    bench.finish(1, lease(1), 1);
    let text = "evaluate:001 is waiting: evaluation starts after all generation has finished, and 1 has not."
        .to_owned();
    let status = JobStatus::AwaitsSessions { open_count: 1 };
    assert_eq!(evaluation_of(&bench, 1), (status, text));
}

#[test]
fn session_in_sequential_run_waits_its_turn() {
    let bench = TestBench::serving(&spec(2, |spec| spec.parallel = false), 2, 0);
    let text = "generate:002 is waiting: the run generates one sample at a time, and another one is in \
                progress."
        .to_owned();
    assert_eq!(session_of(&bench, 2), (JobStatus::OneAtATime, text));
}

#[test]
fn exhausted_budget_is_named() {
    let bench = TestBench::asking(&paid(1, |spec| spec.calls.budget.tokens = Some(0)), 1);
    let text = "generate:001 is waiting: the run has reached its budget: 0 of 0 tokens used.";
    assert_eq!(session_of(&bench, 1).1, text);
}

#[test]
fn jobs_are_explained_in_creation_order() {
    let mut bench = TestBench::serving(&spec(1, |_| {}), 1, 0);
    bench.sessions(1, lease(1), 1, &[test_request(1, 0)]);
    let jobs: Vec<_> = explained(&bench, 1).iter().map(|one| one.job).collect();
    assert_eq!(jobs, [generate(1), tests(1, 0), evaluate(1)]);
    bench.sessions(1, lease(1), 2, &[SessionEvent::Finished(without_program())]);
    let tests = of(&bench, 1, tests(1, 0).kind);
    assert_eq!(tests.status, JobStatus::Abandoned);
    assert_eq!(
        tests.to_string(),
        "tests:001:0 will not run: generation for this problem is over."
    );
}

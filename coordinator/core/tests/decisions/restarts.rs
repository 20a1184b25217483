//! Tests of coordinator restarts. The simulation tests cover a restart after every possible write.

use std::collections::BTreeMap;

use roundhouse_core::record::{PendingFile, StoreWrite, StoredRecords};
use roundhouse_core::run::RunSpec;
use roundhouse_core::runs::pending_files::FILE_REQUESTS_MAX;
use roundhouse_core::{Command, Coordinator, CoordinatorTimeouts, Effects, Event};
use roundhouse_proto::{JobId, JobKind, LeaseId, Role, RunId};

use crate::disk::FakeDisk;
use crate::expected::*;
use crate::spec::*;

fn start(stored: StoredRecords, specs: &[&std::sync::Arc<RunSpec>]) -> (Coordinator, Effects) {
    let specs: BTreeMap<RunId, _> = specs.iter().map(|spec| (spec.run, (*spec).clone())).collect();
    let mut effects = Effects::default();
    let coordinator = Coordinator::start(
        CoordinatorTimeouts::without_grace(),
        stored,
        &specs,
        at(9),
        &mut effects,
    );
    (coordinator, effects)
}

#[test]
fn restart_rewrites_pending_files() {
    let spec = spec(2, |_| {});
    let mut bench = TestBench::serving(&spec, 1, 0);
    bench.finish(1, lease(1), 1);
    let (_, effects) = start(FakeDisk::of(&bench.batches).stored(), &[&spec]);
    let finished = roundhouse_proto::SessionEvent::Finished(with_program(1));
    assert_effects(
        &effects,
        &[StoreWrite::Epoch(2)],
        &[
            statements(&spec),
            session_files(&spec, 1, &[finished], Ok(with_program(1))),
        ],
    );
}

#[test]
fn restart_writes_pending_reports_then_finishes() {
    let spec = spec(1, |_| {});
    let mut bench = TestBench::serving(&spec, 1, 1);
    bench.finish(1, lease(1), 1);
    bench.judge(1, lease(2));
    for pending in [PendingFile::Statements { run: run() }, pending_session(1)] {
        bench.on(Event::FileWritten(pending));
    }
    let before = report_files(&bench);
    let (mut coordinator, effects) = start(FakeDisk::of(&bench.batches).stored(), &[&spec]);
    assert_effects(&effects, &[StoreWrite::Epoch(2)], &[before]);
    let summary = coordinator.summary(run()).expect("the run was stored");
    let mut effects = Effects::default();
    coordinator.handle(at(10), Event::FileWritten(pending_reports()), &mut effects);
    assert_effects(
        &effects,
        &[StoreWrite::Written(pending_reports())],
        &[notify(roundhouse_core::ProgressEvent::Done(Box::new(summary)))],
    );
}

#[test]
fn pending_reports_do_not_finish_reopened_run() {
    let spec = spec(1, |_| {});
    let mut bench = TestBench::serving(&spec, 1, 0);
    bench.fail(1, lease(1));
    for pending in [PendingFile::Statements { run: run() }, pending_session(1)] {
        bench.on(Event::FileWritten(pending));
    }
    bench.on(Event::RetryRequested { run: run() });
    let (mut coordinator, effects) = start(FakeDisk::of(&bench.batches).stored(), &[&spec]);
    assert_effects(&effects, &[StoreWrite::Epoch(2)], &[report_files(&bench)]);
    let mut effects = Effects::default();
    coordinator.handle(at(10), Event::FileWritten(pending_reports()), &mut effects);
    assert_effects(&effects, &[StoreWrite::Written(pending_reports())], &[]);
}

#[test]
fn restart_after_cancellation_rewrites_only_the_reports() {
    let spec = spec(1, |_| {});
    let mut bench = TestBench::serving(&spec, 1, 1);
    bench.finish(1, lease(1), 1);
    bench.on(cancel_run("too dear"));
    for pending in [PendingFile::Statements { run: run() }, pending_session(1)] {
        bench.on(Event::FileWritten(pending));
    }
    let (_, effects) = start(FakeDisk::of(&bench.batches).stored(), &[&spec]);
    assert_effects(&effects, &[StoreWrite::Epoch(2)], &[report_files(&bench)]);
}

/// Returns the files that `effects` asks to be written.
fn requested_files(effects: &Effects) -> Vec<PendingFile> {
    let files = effects.commands.iter().filter_map(|command| match command {
        Command::WriteFiles(files) => Some(files.pending()),
        Command::Send { .. } | Command::Close { .. } | Command::ForgetRun { .. } | Command::Notify { .. } => {
            None
        }
    });
    files.collect()
}

#[test]
fn outstanding_file_requests_are_bounded() {
    let n = u32::try_from(FILE_REQUESTS_MAX).expect("the value fits") + 2;
    let spec = spec(n, |_| {});
    let mut bench = TestBench::serving(&spec, n, 0);
    let mut asked = vec![PendingFile::Statements { run: run() }];
    for problem in 1..=n {
        let finished = roundhouse_proto::SessionEvent::Finished(without_program());
        let event = session(1, generate(problem), lease(problem.into()), 1, finished);
        asked.extend(requested_files(&bench.on(event)));
    }
    assert_eq!(asked.len(), FILE_REQUESTS_MAX, "nothing has been written yet");

    let (mut coordinator, effects) = start(FakeDisk::of(&bench.batches).stored(), &[&spec]);
    let mut waiting = requested_files(&effects);
    assert_eq!(waiting.len(), FILE_REQUESTS_MAX);
    let mut written = Vec::new();
    while let Some(file) = waiting.pop() {
        let mut effects = Effects::default();
        coordinator.handle(at(10), Event::FileWritten(file), &mut effects);
        assert_eq!(effects.writes, [StoreWrite::Written(file)]);
        let next = requested_files(&effects);
        assert!(next.len() <= 1, "{next:?}");
        waiting.extend(next);
        written.push(file);
    }
    // Expect the statements, one entry per session, and (because the run has finished) the reports.
    assert_eq!(written.len(), n as usize + 2);
    written.sort();
    written.dedup();
    assert_eq!(written.len(), n as usize + 2, "each file is requested once");
}

#[test]
fn run_without_specification_is_skipped() {
    let spec = spec(1, |_| {});
    let bench = TestBench::serving(&spec, 1, 0);
    let (coordinator, effects) = start(FakeDisk::of(&bench.batches).stored(), &[]);
    assert_effects(&effects, &[StoreWrite::Epoch(2)], &[]);
    assert_eq!(coordinator.summary(run()), None);
}

#[test]
fn job_leased_before_restart_is_reassigned() {
    let spec = spec(1, |_| {});
    let mut bench = TestBench::serving(&spec, 1, 0);
    bench.sessions(1, lease(1), 1, &[coder_reply(1, 0)]);
    let (coordinator, _) = start(FakeDisk::of(&bench.batches).stored(), &[&spec]);
    let mut bench = TestBench {
        coordinator,
        timing: CoordinatorTimeouts::without_grace(),
        now_ms: 9,
        batches: Vec::new(),
    };
    bench.on(joined(1, hello(1, 1, 0)));
    let held = [running(generate(1), lease(1))];
    bench.expect(inventory(1, &held), &[], &[forget(1, lease(1))]);
    bench.expect(
        session(1, generate(1), lease(1), 2, coder_reply(1, 1)),
        &[],
        &[forget(1, lease(1))],
    );
    let mut work = session_work(&spec, 1);
    work.resume = vec![coder_reply(1, 0)];
    let new = LeaseId { epoch: 2, seq: 1 };
    let granted = grant(generate(1), new, 2, roundhouse_proto::Work::Generate(work));
    bench.expect(
        credit(1, Role::Gen, 1),
        &[StoreWrite::Job(leased(session_job(1), 2, new, 1))],
        &[started(1, 0), jobs(1, vec![granted])],
    );
}

#[test]
fn longer_grace_period_revives_no_lease() {
    let spec = spec(1, |_| {});
    let mut bench = TestBench::serving(&spec, 1, 1);
    bench.finish(1, lease(1), 1);
    assert_eq!(bench.view().leased_job_count, 1);

    for timing in [
        CoordinatorTimeouts::without_grace(),
        CoordinatorTimeouts::default(),
    ] {
        bench.timing = timing;
        bench = bench.restart(&spec, 9);
        assert_eq!(bench.view().leased_job_count, 0);
    }

    bench.on(joined(2, hello(1, 1, 1)));
    let held = [running(evaluate(1), lease(2))];
    bench.expect(inventory(2, &held), &[], &[forget(2, lease(2))]);
}

#[test]
fn older_run_stays_first_after_restart() {
    let older = spec(1, |spec| spec.run = run_numbered(7));
    let newer = spec(1, |spec| {
        spec.run = run_numbered(3);
        spec.started = stamp(60_000);
    });
    let mut bench = TestBench::new();
    bench.on(submitted(&older));
    bench.on(submitted(&newer));
    let first = |mut bench: TestBench| {
        bench.on(joined(1, hello(1, 1, 0)));
        let effects = bench.on(credit(1, Role::Gen, 1));
        grants(&effects)[0].1.job
    };
    let expected = JobId {
        run: older.run,
        problem: 1,
        kind: JobKind::Generate,
    };
    let (coordinator, _) = start(FakeDisk::of(&bench.batches).stored(), &[&older, &newer]);
    let restarted = TestBench {
        coordinator,
        timing: CoordinatorTimeouts::without_grace(),
        now_ms: 9,
        batches: Vec::new(),
    };
    assert_eq!((first(bench), first(restarted)), (expected, expected));
}

#[test]
fn stored_run_keeps_the_former_limits_with_which_it_began() {
    let spec = paid(1, |spec| spec.session.reasoning_max_tokens = Some(131_072));
    let mut bench = TestBench::new();
    bench.on(submitted(&spec));
    let mut stored = FakeDisk::of(&bench.batches).stored();
    stored.runs[0].has_former_limits = true;

    let (coordinator, _) = start(stored, &[&spec]);

    let view = coordinator.run_view(at(0), run()).expect("the run was stored");
    assert_eq!(view.spec.session.reasoning_max_tokens, None);
}

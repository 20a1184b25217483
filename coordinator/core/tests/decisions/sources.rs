//! Tests of runs that take samples from other runs.

use std::collections::BTreeMap;
use std::sync::Arc;

use roundhouse_core::record::UserPause;
use roundhouse_core::run::{RunSource, RunSpec};
use roundhouse_core::views::status::{PauseCause, RunState};
use roundhouse_core::{Coordinator, Effects, Event, Owner, OwnerKind};
use roundhouse_proto::link::WorkerMsg;
use roundhouse_proto::{Digest, JobId, ReportedModel, RunId, SessionEvent, Usage, Work};

use crate::broken_answers::grown_to;
use crate::disk::FakeDisk;
use crate::expected::*;
use crate::reservations::wants;
use crate::spec::*;

const TOKENS: Usage = Usage {
    output: 7,
    ..Usage::NONE
};

fn copy() -> RunId {
    run_numbered(9)
}

fn of_copy(job: JobId) -> JobId {
    JobId { run: copy(), ..job }
}

fn judging_again(change: impl FnOnce(&mut RunSpec)) -> Arc<RunSpec> {
    paid(2, |spec| {
        (spec.run, spec.evaluation.limits.cpu_ms) = (copy(), 1);
        spec.source = Some(RunSource {
            run: run(),
            name: "first".to_owned(),
            samples: None,
        });
        change(spec);
    })
}

/// The source has finished its first session, and has one answer for its second. The copy waits, although slots are free.
fn waiting() -> TestBench {
    let mut bench = TestBench::asking(&paid(2, |_| {}), 4);
    for problem in [1, 2] {
        bench.sessions(
            problem,
            lease(problem.into()),
            1,
            &[answer(problem, 0, Some(TOKENS), 0)],
        );
    }
    bench.finish(1, lease(1), 2);
    assert_eq!(granted(&bench.on(submitted(&judging_again(|_| {}))), 1), []);
    bench
}

fn restarted(bench: &TestBench) -> Coordinator {
    let specs = BTreeMap::from([(run(), paid(2, |_| {})), (copy(), judging_again(|_| {}))]);
    let stored = FakeDisk::of(&bench.batches).stored();
    Coordinator::start(
        bench.timing,
        stored,
        &specs,
        at(bench.now_ms),
        &mut Effects::default(),
    )
}

fn state(bench: &TestBench) -> Option<RunState> {
    Some(bench.coordinator.run_view(at(bench.now_ms), copy())?.state)
}

#[test]
fn copies_keep_the_names_of_their_workers() {
    let mut bench = waiting();
    let files = Digest::compute(b"files");
    bench.sessions(2, lease(2), 2, &[SessionEvent::FilesRead { files }]);
    bench.finish(2, lease(2), 3);

    for core in [&restarted(&bench), &bench.coordinator] {
        for run in [run(), copy()] {
            let sample = &core.summary(run).expect("the run exists").problems[1];
            assert_eq!(sample.workers.generation.as_deref(), Some("host 1"));
            assert_eq!(sample.senders, [Some("host 1".to_owned())]);
        }
    }
}

#[test]
fn copied_answers_are_paid_once() {
    let mut bench = waiting();
    bench.finish(2, lease(2), 2);
    for core in [&restarted(&bench), &bench.coordinator] {
        let events = |run| {
            Vec::from_iter(
                core.summary(run)
                    .expect("the run exists")
                    .problems
                    .into_iter()
                    .map(|it| it.events),
            )
        };
        assert_eq!(events(copy()), events(run()));
        assert_eq!(
            [run(), copy()].map(|run| core.spent(run).expect("the run exists").tokens),
            [14, 0]
        );
    }
    bench.on(cancel_run("unwanted"));
    bench.on(Event::DeleteRequested { run: run() });
    assert_eq!(
        granted(&bench.join_as(2, hello(2, 0, 4)), 2),
        [1, 2].map(evaluate).map(of_copy)
    );
}

#[test]
fn copy_still_waits_after_a_crash() {
    let mut bench = waiting();
    bench.coordinator = restarted(&bench);
    assert_eq!(granted(&bench.join_as(2, local(2, 4)), 2), []);
    assert_eq!(
        granted(&bench.on(cancel_run("wrong limit")), 2),
        [of_copy(generate(2))]
    );
}

#[test]
fn cancelled_source_hands_over_open_sessions() {
    let effects = waiting().on(cancel_run("wrong limit"));
    let [(_, grant)] = grants(&effects)[..] else {
        panic!("{effects:?}")
    };
    let Work::Generate(work) = &grant.work else {
        panic!("{grant:?}")
    };
    assert_eq!(
        (grant.job, &work.resume[..]),
        (of_copy(generate(2)), &[answer(2, 0, Some(TOKENS), 0)][..])
    );
}

#[test]
fn copy_remembers_the_answers_that_broke_off_in_its_source() {
    let mut bench = TestBench::asking(&paid(2, |_| {}), 4);
    bench.sessions(2, lease(2), 1, &[answer(2, 0, Some(TOKENS), 0)]);
    bench.finish(2, lease(2), 2);
    bench.on(wants(1, 1));
    bench.on(grown_to(20_000));
    bench.on(cancel_run("too slow"));
    bench.on(submitted(&judging_again(|_| {})));

    for core in [&restarted(&bench), &bench.coordinator] {
        let samples = core.summary(copy()).expect("the run exists").problems;
        let breaks: Vec<bool> = samples.iter().map(|sample| sample.has_long_break).collect();
        assert_eq!(breaks, [true, false]);

        let spent = |run| core.spent(run).expect("the run exists").tokens;
        assert_eq!([spent(run()), spent(copy())], [20_007, 0]);
    }
}

#[test]
fn error_of_the_source_holds_up_no_other_sample() {
    let mut bench = waiting();
    bench.fail(2, lease(2));
    assert_eq!(state(&bench), Some(RunState::Active));

    let judged = granted(&bench.join_as(2, hello(2, 0, 4)), 2);
    assert!(judged.contains(&of_copy(evaluate(1))), "{judged:?}");
}

fn answer_of(model: &str, problem: u32) -> SessionEvent {
    let mut event = answer(problem, 0, Some(TOKENS), 0);
    if let SessionEvent::Said { answered_by, .. } = &mut event {
        let reported = ReportedModel {
            model: model.to_owned(),
            ..ReportedModel::default()
        };
        *answered_by = Some(reported.into());
    }
    event
}

#[test]
fn larger_run_takes_only_what_the_current_model_has_answered() {
    for (current, asked_again) in [("m-01", vec![2]), ("m-02", vec![1]), ("m-03", vec![1, 2])] {
        let mut bench = TestBench::asking(&paid(2, |_| {}), 8);
        for (problem, model) in [(1, "m-01"), (2, "m-02")] {
            bench.sessions(problem, lease(problem.into()), 1, &[answer_of(model, problem)]);
            bench.finish(problem, lease(problem.into()), 2);
        }

        let larger = paid(3, |spec| {
            spec.run = copy();
            spec.source = judging_again(|_| {}).source.clone();
        });
        let job = of_copy(generate(3));
        assert_eq!(granted(&bench.on(submitted(&larger)), 1), [job]);

        let finished = bench.summary().problems[0].events[1].clone();
        let mut send = |seq, event| {
            let msg = WorkerMsg::Session {
                job,
                lease: lease(3),
                seq,
                event,
            };
            granted(
                &bench.on(Event::Received {
                    link: roundhouse_core::LinkId(1),
                    msg,
                }),
                1,
            )
        };
        assert_eq!(send(1, answer_of(current, 3)), []);
        let expected: Vec<JobId> = asked_again.into_iter().map(generate).map(of_copy).collect();
        assert_eq!(send(2, finished), expected, "{current}");

        let view = bench.coordinator.run_view(at(bench.now_ms), copy());
        let message = view.and_then(|view| view.asked_again).expect("it says why");
        assert!(message.ends_with(&format!("to `{current}`")), "{message}");
    }
}

#[test]
fn nothing_is_copied_unchecked_after_a_crash() {
    let larger = paid(3, |spec| {
        spec.run = copy();
        spec.source = judging_again(|_| {}).source.clone();
    });
    let mut bench = TestBench::asking(&paid(2, |_| {}), 8);
    for problem in [1, 2] {
        bench.sessions(problem, lease(problem.into()), 1, &[answer_of("m-01", problem)]);
        bench.finish(problem, lease(problem.into()), 2);
    }
    bench.on(submitted(&larger));

    let specs = BTreeMap::from([(run(), paid(2, |_| {})), (copy(), larger)]);
    let stored = FakeDisk::of(&bench.batches).stored();
    bench.coordinator = Coordinator::start(
        bench.timing,
        stored,
        &specs,
        at(bench.now_ms),
        &mut Effects::default(),
    );

    assert_eq!(granted(&bench.join_as(2, local(2, 4)), 2), []);
    let view = bench.coordinator.run_view(at(bench.now_ms), copy());
    assert_eq!(view.map(|view| view.generated_count), Some(0));
}

#[test]
fn smaller_run_waits_only_for_its_own_samples() {
    let mut bench = TestBench::asking(&paid(3, |_| {}), 8);
    assert_eq!(granted(&bench.on(submitted(&judging_again(|_| {}))), 1), []);
    for problem in [1, 2] {
        bench.finish(problem, lease(problem.into()), 1);
    }

    let view = bench.coordinator.run_view(at(bench.now_ms), copy());
    assert_eq!(view.map(|view| view.generated_count), Some(2));
}

#[test]
fn copy_pauses_and_resumes_with_its_source() {
    let mut bench = TestBench::new();
    bench.on(submitted(&paid(2, |_| {})));
    bench.on(submitted(&judging_again(|_| {})));
    let pause = UserPause {
        by: "anna".to_owned(),
        reason: String::new(),
    };
    bench.on(Event::PauseRequested { run: run(), pause });
    let reason = "waiting for the answers of run first, which has stopped".to_owned();
    assert_eq!(
        state(&bench),
        Some(RunState::Paused {
            cause: PauseCause::Source,
            reason
        })
    );
    bench.on(Event::ResumeRequested { run: run() });
    assert_eq!(state(&bench), Some(RunState::Active));
}

#[test]
fn unfit_source_cancels_the_copy() {
    let itself = Some(RunSource {
        run: copy(),
        name: "itself".to_owned(),
        samples: None,
    });
    for (spec, owner) in [
        (judging_again(|spec| spec.session.max_rounds += 1), "anna"),
        (judging_again(|spec| spec.source = itself), "anna"),
        (judging_again(|_| {}), "ben"),
    ] {
        let mut bench = TestBench::new();
        for (spec, owner) in [(paid(2, |_| {}), "anna"), (spec, owner)] {
            let owner = Some(Owner::new(owner, OwnerKind::Personal));
            bench.on(Event::Submitted {
                spec_blob: spec_blob(&spec),
                spec,
                owner,
            });
        }
        bench.on(cancel_run("done"));
        assert!(matches!(state(&bench), Some(RunState::Cancelled { .. })));
    }
}

#[test]
fn large_copy_continues_after_a_restart() {
    let source = paid(501, |_| {});
    let again = judging_again(|spec| {
        (spec.problems, spec.data_set) = (source.problems.clone(), source.data_set.clone());
    });
    let mut bench = TestBench::asking(&source, 501);
    for problem in 1..=501 {
        let lease = lease(problem.into());
        bench.sessions(problem, lease, 1, &[answer(problem, 0, Some(TOKENS), 0)]);
        bench.finish(problem, lease, 2);
    }
    let (now, effects) = (at(bench.now_ms), &mut Effects::default());
    bench.coordinator.serve_many(now, effects);
    bench.on(submitted(&again));
    bench.on(Event::Ticked);
    let progress = |bench: &TestBench| {
        let view = bench.coordinator.run_view(now, copy());
        view.map(|view| (view.generated_count, view.ready_job_count))
    };
    assert_eq!(progress(&bench), Some((500, 0)));
    assert_eq!(bench.coordinator.awaited_sources(), [run()]);

    let specs = BTreeMap::from([(run(), source), (copy(), again)]);
    let stored = FakeDisk::of(&bench.batches).stored();
    bench.coordinator = Coordinator::start(bench.timing, stored, &specs, now, effects);
    bench.coordinator.serve_many(now, effects);
    for _ in 0..2 {
        bench.on(Event::CopiesStored);
    }
    assert_eq!(progress(&bench), Some((501, 501)));
    assert_eq!(bench.coordinator.awaited_sources(), []);
    let copied = bench
        .coordinator
        .summary(copy())
        .expect("the run exists")
        .problems;
    assert!(
        copied
            .iter()
            .zip(&bench.summary().problems)
            .all(|(a, b)| a.events == b.events)
    );
}

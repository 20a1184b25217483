//! Simulates runs on eight replicas, one of which misbehaves.

mod lab;

use roundhouse_tests::sweep::sample_or_whole;

use lab::{Fault, Layout, Outcome, Output, Scenario};

const MINUTE_MS: u64 = 60_000;
const LAYOUTS: [Layout; 3] = [Layout::OneWorker, Layout::WorkerBesideEach, Layout::SharedByTwo];

/// Returns scenarios of all layouts. The seed sets the lengths of the answers, and when the fault begins.
fn scenarios(fault: Fault, output: Output) -> impl Iterator<Item = Scenario> {
    let seeds = (0..sample_or_whole(3, 120)).zip(LAYOUTS.into_iter().cycle());
    seeds.map(move |(seed, layout)| Scenario::new(seed, layout, fault, output))
}

#[track_caller]
fn assert_named(scenario: &Scenario, outcome: &Outcome, reason: &str) {
    let name = match scenario.layout {
        Layout::WorkerBesideEach => "the model server `lab` of worker `worker 3`",
        Layout::OneWorker | Layout::SharedByTwo | Layout::OneSlot => "the model server `lab/3`",
    };
    for lines in [&outcome.console, &outcome.status] {
        let is_named = lines
            .iter()
            .any(|line| line.starts_with(name) && line.contains(reason));
        assert!(is_named, "{scenario:?}: {lines:#?}");
    }
}

/// A replica that dies loses the same work at once, so the difference is the time that the hang takes to be noticed.
#[test]
fn hang_delays_a_run_by_at_most_two_minutes() {
    for scenario in scenarios(Fault::Hangs, Output::Streamed) {
        let (hung, dead) = (
            scenario.play(),
            Scenario {
                fault: Fault::Dies,
                ..scenario
            }
            .play(),
        );
        assert!(
            hung.length_ms <= dead.length_ms + 2 * MINUTE_MS,
            "{scenario:?}: {hung:?}, {dead:?}"
        );
        assert!(
            hung.abandoned_n > 0 && hung.timed_out_n == 0,
            "{scenario:?}: {hung:?}"
        );
        assert!(
            hung.last_call_at_faulty_ms <= scenario.from_ms + MINUTE_MS,
            "{scenario:?}: {hung:?}"
        );
        assert_named(&scenario, &hung, "did not answer a probe");
        assert!(
            hung.explained
                .iter()
                .any(|line| line.contains("has sent no token")),
            "{scenario:?}"
        );
    }
}

#[test]
fn problems_of_a_failed_replica_move() {
    for (fault, reason) in [
        (Fault::Dies, "refused"),
        (Fault::Answers500, "500"),
        (Fault::StaysOverloaded, "queue is full"),
    ] {
        for scenario in scenarios(fault, Output::Streamed) {
            assert_named(&scenario, &scenario.play(), reason);
        }
    }
}

#[test]
fn bad_prompt_does_not_tour_the_replicas() {
    for scenario in scenarios(Fault::BadPrompt, Output::Streamed) {
        let outcome = Scenario {
            answer_s_max: 200,
            problems_n: 64,
            ..scenario
        }
        .play();
        assert!(outcome.failed_n <= 36, "{scenario:?}: {outcome:?}");
    }
}

#[test]
fn slow_replica_loses_no_call() {
    for output in [Output::Streamed, Output::HiddenReasoning, Output::Whole] {
        for scenario in scenarios(Fault::TenTimesSlower, output) {
            let outcome = Scenario {
                problems_n: 60,
                ..scenario
            }
            .play();
            assert_eq!((outcome.abandoned_n, outcome.timed_out_n), (0, 0), "{scenario:?}");
        }
    }
}

/// Easy problems make the peers look quick, and the probe waits in the queue behind the hard ones.
#[test]
fn silent_reasoning_on_a_full_server_loses_no_call() {
    for scenario in scenarios(Fault::GetsHardProblems, Output::HiddenReasoning) {
        let outcome = Scenario {
            from_ms: 0,
            answer_s_max: 4,
            ..scenario
        }
        .play();
        assert_eq!((outcome.abandoned_n, outcome.timed_out_n), (0, 0), "{scenario:?}");
        assert_named(&scenario, &outcome, "did not answer a probe");
    }
}

#[test]
fn unstreamed_calls_move_after_one_timeout() {
    for scenario in scenarios(Fault::Hangs, Output::Whole) {
        let outcome = scenario.play();
        assert!(
            outcome.abandoned_n == 0 && outcome.timed_out_n > 0,
            "{scenario:?}: {outcome:?}"
        );
        assert!(outcome.length_ms < 45 * MINUTE_MS, "{scenario:?}: {outcome:?}");
    }
}

#[test]
fn restarted_replica_gets_calls_again() {
    for fault in [Fault::Hangs, Fault::Answers500] {
        for layout in LAYOUTS {
            let scenario = Scenario {
                until_ms: 90_000,
                problems_n: 300,
                ..Scenario::new(0, layout, fault, Output::Streamed)
            };
            let outcome = scenario.play();
            assert!(outcome.answered_at_faulty_n >= 6, "{scenario:?}: {outcome:?}");
        }
    }
}

#[test]
fn lease_outlasts_a_five_hour_answer() {
    let scenario = Scenario::new(0, Layout::OneWorker, Fault::GetsEndlessProblem, Output::Streamed);
    let outcome = Scenario {
        problems_n: 4,
        ..scenario
    }
    .play();
    assert!(
        outcome.length_ms >= 300 * MINUTE_MS && outcome.console.is_empty(),
        "{outcome:?}"
    );
}

fn with_one_slot(fault: Fault, output: Output, from_ms: u64) -> Scenario {
    Scenario {
        from_ms,
        problems_n: 10,
        ..Scenario::new(0, Layout::OneSlot, fault, output)
    }
}

#[test]
fn single_slot_leaves_a_hung_replica() {
    let scenario = with_one_slot(Fault::Hangs, Output::Streamed, MINUTE_MS);
    let outcome = scenario.play();

    assert_eq!((outcome.abandoned_n, outcome.timed_out_n), (1, 0));
    assert_named(&scenario, &outcome, "did not answer a probe");
}

/// No answer has shown yet that the model streams every token, so the call must wait for its timeout.
#[test]
fn hang_at_the_first_call_is_named() {
    let scenario = with_one_slot(Fault::Hangs, Output::Streamed, 0);
    let outcome = scenario.play();

    assert_eq!((outcome.abandoned_n, outcome.timed_out_n), (0, 1));
    assert_named(&scenario, &outcome, "did not answer a probe");
}

#[test]
fn single_slot_loses_no_slow_call() {
    for output in [Output::Streamed, Output::HiddenReasoning, Output::Whole] {
        let outcome = with_one_slot(Fault::TenTimesSlower, output, MINUTE_MS).play();
        assert_eq!((outcome.abandoned_n, outcome.timed_out_n), (0, 0), "{output:?}");
    }
}

#[test]
fn overload_under_a_shared_name_suggests_numbers() {
    let advice = "`--endpoint lab/1=URL`";

    let shared = Scenario::new(
        0,
        Layout::WorkerBesideEach,
        Fault::StaysOverloaded,
        Output::Streamed,
    );
    assert_named(&shared, &shared.play(), advice);

    let numbered = Scenario {
        layout: Layout::SharedByTwo,
        ..shared
    };
    let outcome = numbered.play();
    let mut lines = outcome.console.iter().chain(&outcome.status);
    assert!(!lines.any(|line| line.contains(advice)), "{outcome:?}");
}

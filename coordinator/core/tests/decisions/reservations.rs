//! Tests of what a budget reserves for open calls. Session N has lease N, and every prompt is empty.

use std::sync::Arc;

use roundhouse_core::limits::pricing::{RunBudget, Spending};
use roundhouse_core::run::RunSpec;
use roundhouse_core::{Command, Event, LinkId, ProgressEvent};
use roundhouse_proto::link::{CallEnd, CallWanted, CoordMsg, WorkerMsg};
use roundhouse_proto::{LeaseId, Notice, Remark, Role, SessionEvent, Speaker};

use crate::broken_answers::grown_to;
use crate::budgets::{output, refused, tokens, with_budget};
use crate::expected::*;
use crate::spec::*;

pub(crate) const LIMIT: u32 = 100_000;
const NO_CALLS: [u64; 0] = [];

pub(crate) fn received(link: u64, msg: WorkerMsg) -> Event {
    let link = LinkId(link);
    Event::Received { link, msg }
}

fn coder_call(call: u64) -> CallWanted {
    CallWanted {
        call,
        speaker: Speaker::Coder,
        prompt_tokens: 0,
        max_tokens: LIMIT,
        context_tokens: Some(LIMIT.into()),
        has_begun: false,
    }
}

fn request(link: u64, lease: LeaseId, wanted: CallWanted) -> Event {
    received(link, WorkerMsg::CallWanted { lease, wanted })
}

pub(crate) fn wants(session: u64, call: u64) -> Event {
    wants_limit(session, call, LIMIT)
}

fn wants_limit(session: u64, call: u64, max_tokens: u32) -> Event {
    request(
        1,
        lease(session),
        CallWanted {
            max_tokens,
            ..coder_call(call)
        },
    )
}

pub(crate) fn answered(call: u64, tokens: u64) -> Event {
    let end = CallEnd {
        tokens: Some(tokens),
        ..CallEnd::default()
    };
    received(1, WorkerMsg::CallEnded { call, end })
}

pub(crate) fn stored(problem: u32, seq: u64, tokens: u64) -> Event {
    let event = answer(problem, 0, Some(output(tokens)), 0);
    session(1, generate(problem), lease(problem.into()), seq, event)
}

/// Handles the events, and returns the calls that they allow.
fn allowed_by(bench: &mut TestBench, events: impl IntoIterator<Item = Event>) -> Vec<u64> {
    let commands = events.into_iter().flat_map(|event| bench.on(event).commands);
    commands
        .filter_map(|command| match command {
            Command::Send {
                msg: CoordMsg::CallAllowed { call, .. },
                ..
            } => Some(call),
            _ => None,
        })
        .collect()
}

/// Each of the first sessions asks for a call that has the session's number.
fn first_calls(session_count: u64) -> impl Iterator<Item = Event> {
    (1..=session_count).map(|session| wants(session, session))
}

fn first_answer(problem: u32, tokens: u64) -> [Event; 2] {
    [answered(problem.into(), tokens), stored(problem, 1, tokens)]
}

/// Lets time pass while the worker on link 1 stays connected, and returns the commands.
fn wait(bench: &mut TestBench, ms: u64) -> Vec<Command> {
    let mut commands = Vec::new();
    for _ in 0..ms.div_ceil(4_000) {
        bench.pass(4_000);
        bench.on(ping(1));
        commands.extend(bench.on(Event::Ticked).commands);
    }
    commands
}

#[test]
fn calls_start_while_their_limits_fit() {
    let dollars = RunBudget {
        micros: Some(350_000),
        tokens: None,
    };
    for budget in [tokens(350_000), dollars] {
        let mut bench = TestBench::asking(&with_budget(5, budget), 5);
        assert_eq!(allowed_by(&mut bench, first_calls(3)), [1, 2, 3]);

        let notice = notify(ProgressEvent::Notice(Notice::BudgetHoldsCalls));
        bench.expect(wants(4, 4), &[], &[notice]);
        bench.expect_nothing(wants(5, 5));
        let wait = "calls to `m` are delayed by the budget, which is reserved for the calls in progress";
        assert_eq!(bench.view().waits, [wait]);
    }
}

#[test]
fn one_call_runs_while_budget_remains() {
    let mut bench = TestBench::asking(&with_budget(3, tokens(100)), 3);
    assert_eq!(allowed_by(&mut bench, first_calls(3)), [1]);
    assert_eq!(allowed_by(&mut bench, first_answer(1, 99)), [2]);

    bench.expect_nothing(answered(2, 1));
    assert!(bench.on(stored(2, 1, 1)).commands.contains(&refused(1, 3)));
}

/// A call with a low limit, to a server that reports this context.
fn wants_in_context(session: u64, speaker: Speaker, context_tokens: Option<u64>) -> Event {
    let wanted = CallWanted {
        speaker,
        max_tokens: 4_096,
        context_tokens,
        ..coder_call(session)
    };
    request(1, lease(session), wanted)
}

#[test]
fn first_calls_reserve_for_an_ignored_limit() {
    for (context_tokens, allowed_count) in [(None, 2), (Some(1_000_000), 2), (Some(65_536), 4)] {
        let mut bench = TestBench::asking(&with_budget(9, tokens(300_000)), 9);
        let calls = (1..=9).map(|session| wants_in_context(session, Speaker::Coder, context_tokens));
        assert_eq!(allowed_by(&mut bench, calls).len(), allowed_count);

        // The server has kept to the limit, so all other calls fit.
        assert_eq!(
            allowed_by(&mut bench, first_answer(1, 900)).len(),
            9 - allowed_count
        );
    }
}

#[test]
fn answer_of_one_model_says_nothing_about_another() {
    let mut spec = RunSpec::clone(&with_budget(4, tokens(200_000)));
    spec.session.model_for.insert(Speaker::Tester, "other".to_owned());
    let mut bench = TestBench::asking(&Arc::new(spec), 4);
    allowed_by(&mut bench, first_calls(1).chain(first_answer(1, 900)));

    let calls = (2..=4).map(|session| wants_in_context(session, Speaker::Tester, None));
    assert_eq!(allowed_by(&mut bench, calls), [2]);
}

#[test]
fn mean_is_reserved_after_the_whole_first_wave() {
    let mut bench = TestBench::asking(&with_budget(40, tokens(1_650_000)), 40);
    assert_eq!(allowed_by(&mut bench, first_calls(40)).len(), 16);
    for problem in 2..=16 {
        assert_eq!(allowed_by(&mut bench, first_answer(problem, 1_000)).len(), 1);
    }
    assert_eq!(bench.coordinator.mean_answer_tokens(run()), None);

    assert_eq!(allowed_by(&mut bench, first_answer(1, 81_000)).len(), 9);
    assert_eq!(bench.coordinator.mean_answer_tokens(run()), Some(6_000));

    // An answer counts only together with the slower ones that began before it.
    bench.on(answered(18, 1_000));
    assert_eq!(bench.coordinator.mean_answer_tokens(run()), Some(6_000));
    bench.on(answered(17, 29_000));
    assert_eq!(bench.coordinator.mean_answer_tokens(run()), Some(7_000));
}

#[test]
fn growing_answer_reserves_the_mean_on_top() {
    let mut bench = TestBench::asking(&with_budget(2, tokens(205_000)), 2);
    allowed_by(&mut bench, [wants(2, 8), wants(2, 9)]);
    for (seq, call) in [(1, 8), (2, 9)] {
        allowed_by(&mut bench, [answered(call, 40_000), stored(2, seq, 40_000)]);
    }

    let calls = [wants(1, 1), grown_to(40_000), wants(1, 2), wants(1, 3)];
    assert_eq!(allowed_by(&mut bench, calls), [1, 2]);
}

#[test]
fn short_plan_says_nothing_about_its_drafts() {
    let mut bench = TestBench::asking(&with_budget(1, tokens(250_000)), 1);
    allowed_by(&mut bench, first_calls(1).chain(first_answer(1, 2_000)));

    let drafts = (2..=9).map(|call| wants(1, call));
    assert_eq!(allowed_by(&mut bench, drafts), [2, 3]);
}

#[test]
fn one_quick_answer_is_no_wave() {
    let mut bench = TestBench::asking(&with_budget(2, RunBudget::default()), 2);
    allowed_by(&mut bench, [wants(1, 1), answered(1, 10), wants(2, 2)]);
    assert_eq!(bench.coordinator.mean_answer_tokens(run()), None);

    // A failed try is replaced by the next one.
    let end = CallEnd::default();
    bench.on(received(1, WorkerMsg::CallEnded { call: 2, end }));
    allowed_by(&mut bench, [wants(2, 3), answered(3, 990)]);
    assert_eq!(bench.coordinator.mean_answer_tokens(run()), Some(500));
}

#[test]
fn raised_limit_begins_a_new_wave() {
    let mut bench = TestBench::asking(&with_budget(2, RunBudget::default()), 2);
    allowed_by(&mut bench, [wants_limit(1, 1, 4_096), wants_limit(2, 2, 4_096)]);
    allowed_by(&mut bench, [answered(1, 4_096), answered(2, 4_096)]);
    assert_eq!(bench.coordinator.mean_answer_tokens(run()), Some(4_096));

    allowed_by(
        &mut bench,
        [wants_limit(2, 3, 4_096), wants(1, 4), answered(3, 4_096)],
    );
    allowed_by(&mut bench, [wants(2, 5), answered(4, 60_000)]);
    assert_eq!(bench.coordinator.mean_answer_tokens(run()), None);

    bench.on(answered(5, 80_000));
    assert_eq!(bench.coordinator.mean_answer_tokens(run()), Some(70_000));
}

/// The first session's call ends with 70,000 tokens, although its limit was lower.
fn overlong_answer() -> [Event; 2] {
    let mut event = answer(1, 0, Some(output(70_000)), 0);
    if let SessionEvent::Said { remarks, .. } = &mut event {
        remarks.push(Remark::ExceededLimit);
    }
    [answered(1, 70_000), session(1, generate(1), lease(1), 1, event)]
}

#[test]
fn answer_beyond_its_limit_raises_all_reservations() {
    let mut bench = TestBench::asking(&with_budget(9, tokens(300_000)), 9);
    let call = |session| wants_limit(session, session, 8_192);
    assert_eq!(allowed_by(&mut bench, (1..=2).map(call)), [1, 2]);
    allowed_by(&mut bench, overlong_answer());

    // The rest covers three such answers, of which one is in progress.
    assert_eq!(allowed_by(&mut bench, (3..=9).map(call)), [3, 4]);
}

#[test]
fn answer_beyond_its_limit_outlasts_a_restart() {
    let spec = with_budget(2, tokens(200_000));
    let mut bench = TestBench::asking(&spec, 2);
    allowed_by(&mut bench, [wants_limit(1, 1, 8_192)]);
    allowed_by(&mut bench, overlong_answer());

    let mut bench = bench.restart(&spec, 9);
    let sessions = [running(generate(1), lease(1)), running(generate(2), lease(2))];
    let returning = [
        joined(1, local(1, 2)),
        inventory(1, &sessions),
        wants_limit(1, 2, 8_192),
        wants_limit(2, 3, 8_192),
    ];
    assert_eq!(allowed_by(&mut bench, returning), [2]);
}

#[test]
fn cheap_call_waits_behind_a_repeat() {
    let mut bench = TestBench::asking(&with_budget(3, tokens(50_000)), 3);
    let calls = [wants_limit(1, 1, 4_096), wants(2, 2), wants_limit(3, 3, 4_096)];
    assert_eq!(allowed_by(&mut bench, calls), [1]);
    assert_eq!(allowed_by(&mut bench, first_answer(1, 4_096)), [2]);
}

#[test]
fn parallel_calls_close_in_either_order() {
    let mut bench = TestBench::asking(&with_budget(1, tokens(250_000)), 1);
    assert_eq!(allowed_by(&mut bench, (1..=4).map(|call| wants(1, call))), [1, 2]);

    assert_eq!(
        allowed_by(&mut bench, [stored(1, 1, 90_000), answered(2, 90_000)]),
        NO_CALLS
    );
    assert_eq!(allowed_by(&mut bench, [answered(1, 90_000)]), NO_CALLS);
    assert_eq!(allowed_by(&mut bench, [stored(1, 2, 90_000)]), [3]);
}

#[test]
fn discarded_answer_frees_its_reservation() {
    let mut bench = TestBench::asking(&with_budget(1, tokens(100)), 1);
    assert_eq!(
        allowed_by(&mut bench, [wants(1, 1), answered(1, 90), wants(1, 2)]),
        [1]
    );

    let allowed = send(
        1,
        CoordMsg::CallAllowed {
            call: 2,
            after_ms: 0,
            bounds_reasoning: false,
        },
    );
    assert_eq!(wait(&mut bench, 60_000), [allowed]);
}

#[test]
fn group_shares_reservations_and_delays_no_other_run() {
    let in_group = |run, group: &str| {
        let mut spec = RunSpec::clone(&with_budget(1, tokens(150_000)));
        spec.run = run;
        spec.calls.budget_group = Some(group.to_owned());
        Arc::new(spec)
    };
    let mut bench = TestBench::asking(&in_group(run(), "paper"), 3);
    bench.on(submitted(&in_group(run_numbered(2), "paper")));
    bench.on(submitted(&in_group(run_numbered(3), "other")));

    assert_eq!(allowed_by(&mut bench, first_calls(3)), [1, 3]);
    assert_eq!(allowed_by(&mut bench, first_answer(1, 10)), [2]);
}

#[test]
fn held_session_gives_its_slot_to_another_run() {
    let mut bench = TestBench::asking(&with_budget(3, tokens(100)), 3);
    allowed_by(&mut bench, first_calls(3));
    bench.on(submitted(&paid(1, |spec| spec.run = run_numbered(2))));
    assert_eq!(bench.on(Event::Ticked).commands, [refused(1, 3)]);

    assert_eq!(
        bench.on(given_back(1, lease(3), "no call is allowed")).commands,
        []
    );
    let granted = granted(&bench.on(credit(1, Role::Gen, 1)), 1);
    assert_eq!(granted[0].run, run_numbered(2));
}

#[test]
fn call_waits_hours_for_an_overlapping_run() {
    let elsewhere = |tokens| Event::ReservedElsewhere {
        run: run(),
        reserved: Spending {
            tokens,
            ..Spending::default()
        },
    };
    let mut bench = TestBench::asking(&with_budget(1, tokens(150_000)), 1);
    assert_eq!(
        allowed_by(&mut bench, [elsewhere(100_000), wants(1, 1)]),
        NO_CALLS
    );

    assert_eq!(wait(&mut bench, 5 * 3_600_000), []);
    assert_eq!(allowed_by(&mut bench, [elsewhere(0)]), [1]);
}

#[test]
fn restart_reserves_for_calls_not_yet_reported() {
    let spec = with_budget(2, tokens(150_000));
    let mut bench = TestBench::asking(&spec, 2);
    assert_eq!(allowed_by(&mut bench, first_calls(2)), [1]);

    let mut bench = bench.restart(&spec, 9);
    let has_begun = true;
    let returning = [
        joined(1, local(1, 2)),
        inventory(
            1,
            &[running(generate(1), lease(1)), running(generate(2), lease(2))],
        ),
        wants(2, 2),
        request(
            1,
            lease(1),
            CallWanted {
                has_begun,
                ..coder_call(1)
            },
        ),
    ];
    assert_eq!(allowed_by(&mut bench, returning), NO_CALLS);
    assert_eq!(allowed_by(&mut bench, first_answer(1, 10)), [2]);
}

#[test]
fn refused_limit_above_the_token_rate_costs_a_minute() {
    let rate = std::num::NonZeroU32::new(1_000);
    let spec = paid(1, |spec| spec.calls.limits.tokens_per_minute = rate);
    let mut bench = TestBench::asking(&spec, 1);

    let end = CallEnd::default();
    let refusal = received(1, WorkerMsg::CallEnded { call: 1, end });
    assert_eq!(allowed_by(&mut bench, [wants(1, 1), refusal, wants(1, 2)]), [1]);

    let allowed = send(
        1,
        CoordMsg::CallAllowed {
            call: 2,
            after_ms: 0,
            bounds_reasoning: false,
        },
    );
    assert_eq!(wait(&mut bench, 60_000), [allowed]);
}

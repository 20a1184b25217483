//! Tests of budgets: which calls may start, and what happens when a run exhausts its budget.

use std::sync::Arc;

use roundhouse_core::limits::pricing::{BudgetUnit, ModelPrice, RunBudget};
use roundhouse_core::record::{StoreWrite, WindowDecrease};
use roundhouse_core::run::RunSpec;
use roundhouse_core::views::status::{PauseCause, RunState};
use roundhouse_core::{Command, Effects, Event, LinkId, ProgressEvent};
use roundhouse_proto::link::{CallEnd, CoordMsg, WorkerMsg};
use roundhouse_proto::{Role, SessionEvent, Usage};

use crate::expected::*;
use crate::spec::*;

/// Builds a run with this budget and a model that costs one dollar per million tokens.
pub(crate) fn with_budget(problems: u32, budget: RunBudget) -> Arc<RunSpec> {
    spec(problems, |spec| {
        use_endpoint(spec, Some("local"));
        let price = ModelPrice {
            input: 1_000_000,
            cached_input: 1_000_000,
            output: 1_000_000,
            ..ModelPrice::default()
        };
        spec.calls.prices.insert(spec.session.model.clone(), price);
        spec.calls.budget = budget;
    })
}

pub(crate) fn tokens(tokens: u64) -> RunBudget {
    RunBudget {
        tokens: Some(tokens),
        micros: None,
    }
}

fn ended(link: u64, call: u64, throttled_ms: Option<u64>) -> Event {
    let end = CallEnd {
        throttled_ms,
        ..CallEnd::default()
    };
    let link = LinkId(link);
    Event::Received {
        link,
        msg: WorkerMsg::CallEnded { call, end },
    }
}

fn allowed(link: u64, call: u64) -> Command {
    send(
        link,
        CoordMsg::CallAllowed {
            call,
            after_ms: 0,
            bounds_reasoning: false,
        },
    )
}

pub(crate) fn refused(link: u64, call: u64) -> Command {
    send(link, CoordMsg::CallRefused { call })
}

pub(crate) fn output(output: u64) -> Usage {
    Usage {
        output,
        ..Usage::NONE
    }
}

#[test]
fn overloaded_endpoint_delays_calls() {
    let mut bench = TestBench::asking(&with_budget(2, RunBudget::default()), 2);
    bench.expect(call_request(1, lease(1), 7), &[], &[allowed(1, 7)]);
    let notice = "endpoint `local` is rate limited or overloaded; concurrent calls to `m` are limited to 1";
    let effects = bench.on(ended(1, 7, Some(400)));
    assert_eq!(effects.commands, [notify(ProgressEvent::Notice(notice.into()))]);
    let kept = effects.writes.iter().find_map(|write| match write {
        StoreWrite::Run(record) => Some(&record.rooms[..]),
        _ => None,
    });
    let cut = WindowDecrease {
        at_ms: 0,
        model: "m".to_owned(),
        calls: 1,
    };
    assert_eq!(kept, Some(&[cut][..]));
    let soon = CoordMsg::CallAllowed {
        call: 8,
        after_ms: 400,
        bounds_reasoning: false,
    };
    bench.expect(call_request(1, lease(1), 8), &[], &[send(1, soon)]);
    bench.expect_nothing(call_request(1, lease(2), 9));
    bench.expect(
        ended(1, 8, None),
        &[],
        &[send(
            1,
            CoordMsg::CallAllowed {
                call: 9,
                after_ms: 400,
                bounds_reasoning: false,
            },
        )],
    );
}

#[test]
fn run_is_suspended_until_budget_is_raised() {
    let spec = with_budget(3, tokens(100));
    let mut bench = TestBench::asking(&spec, 2);
    bench.join(2, 2, 0, 1);
    bench.on(session(
        1,
        generate(1),
        lease(1),
        1,
        answer(1, 0, Some(output(99)), 0),
    ));
    bench.expect(call_request(1, lease(1), 1), &[], &[allowed(1, 1)]);
    bench.on(ended(1, 1, None));
    // A call that is already in flight still delivers its answer.
    bench.on(session(
        1,
        generate(2),
        lease(2),
        1,
        answer(2, 0, Some(output(50)), 0),
    ));
    bench.expect(call_request(1, lease(1), 2), &[], &[refused(1, 2)]);
    bench.on(session(
        1,
        generate(2),
        lease(2),
        2,
        SessionEvent::Finished(with_program(2)),
    ));
    bench.on(given_back(
        1,
        lease(1),
        "the coordinator allows no more calls at the moment",
    ));
    bench.on(credit(1, Role::Gen, 2));
    assert_eq!(bench.view().leased_job_count, 1, "only the evaluation continues");
    bench.judge_on(2, 2, lease(3));
    let mut all = Effects::default();
    for _ in 0..4 {
        bench.pass(2_000);
        for link in [1, 2] {
            bench.on(ping(link));
        }
        all.commands.extend(bench.on(Event::Ticked).commands);
    }
    assert_eq!(all.commands.len(), 1, "the reports are written: {all:?}");
    let reason = "budget: 149 of 100 tokens used".to_owned();
    assert_eq!(
        bench.summary().status,
        RunState::Paused {
            cause: PauseCause::Budget {
                unit: BudgetUnit::Tokens,
                spent: None
            },
            reason
        }
    );
    let effects = bench.on(Event::FileWritten(pending_reports()));
    assert!(matches!(
        &effects.commands[..],
        [Command::Notify {
            progress: ProgressEvent::Paused(_),
            ..
        }]
    ));

    // With a larger budget, the run continues from its stored answers.
    let budget = tokens(1_000);
    let run = run();
    let effects = bench.on(Event::BudgetRequested { run, budget });
    assert_eq!(granted(&effects, 1), [generate(1), generate(3)]);
    bench.expect(call_request(1, lease(4), 3), &[], &[allowed(1, 3)]);
}

#[test]
fn run_over_budget_finishes_evaluations_before_suspending() {
    for staged in [false, true] {
        let mut spec = Arc::unwrap_or_clone(with_budget(3, tokens(100)));
        spec.staged = staged;
        let mut bench = TestBench::asking(&Arc::new(spec), 1);
        bench.sessions(1, lease(1), 1, &[answer(1, 0, Some(output(100)), 0)]);
        bench.finish(1, lease(1), 2);
        bench.on(Event::Ticked);
        assert_eq!(bench.summary().status, RunState::Active);

        assert_eq!(granted(&bench.join_as(2, hello(2, 0, 1)), 2), [evaluate(1)]);
        bench.judge_on(2, 1, lease(2));
        bench.on(Event::Ticked);
        let reason = "budget: 100 of 100 tokens used".to_owned();
        assert_eq!(
            bench.summary().status,
            RunState::Paused {
                cause: PauseCause::Budget {
                    unit: BudgetUnit::Tokens,
                    spent: None
                },
                reason
            }
        );
        assert_eq!(bench.summary().passed(), 1);
    }
}

#[test]
fn dollar_budget_uses_model_prices() {
    let dollars = |micros| RunBudget {
        micros: Some(micros),
        tokens: None,
    };
    for (micros, is_allowed) in [(100, false), (101, true)] {
        let mut bench = TestBench::asking(&with_budget(1, dollars(micros)), 1);
        bench.on(session(
            1,
            generate(1),
            lease(1),
            1,
            answer(1, 0, Some(output(100)), 0),
        ));
        let expected = if is_allowed { allowed(1, 1) } else { refused(1, 1) };
        assert_eq!(bench.on(call_request(1, lease(1), 1)).commands, [expected]);
    }
}

#[test]
fn estimate_appears_once_and_excludes_reused_answers() {
    let mut bench = TestBench::asking(&with_budget(20, RunBudget::default()), 20);
    let mut notices = Vec::new();
    for n in 1..=11 {
        let place = generate(n);
        let lease = lease(u64::from(n));
        bench.pass(60_000);
        bench.on(ping(1));
        let mut kept = answer(n, 0, Some(output(1_000_000)), 0);
        if let SessionEvent::Said { reused, .. } = &mut kept {
            *reused = true;
        }
        bench.on(session(1, place, lease, 1, kept));
        bench.on(session(
            1,
            place,
            lease,
            2,
            answer(n, 0, Some(output(100_000)), 0),
        ));
        let finished = SessionEvent::Finished(with_program(n));
        let commands = bench.on(session(1, place, lease, 3, finished)).commands;
        notices.extend(commands.into_iter().filter_map(|command| match command {
            Command::Notify {
                progress: ProgressEvent::Notice(notice),
                ..
            } => Some((n, notice.to_string())),
            _ => None,
        }));
    }
    let notice = "estimate after 10 of 20 samples: the run takes about 2.0 million tokens and $2.00, and 3 \
                  more minutes of generation";
    assert_eq!(notices, [(10, notice.to_owned())]);
}

/// Ends the sessions of a run of 20 in this order, each with these tokens. Returns the estimates.
fn estimates_after(sessions: impl IntoIterator<Item = (u32, u64)>) -> Vec<String> {
    let mut bench = TestBench::asking(&with_budget(20, RunBudget::default()), 20);
    let mut notices = Vec::new();
    for (n, tokens) in sessions {
        let (place, lease) = (generate(n), lease(u64::from(n)));
        bench.on(session(1, place, lease, 1, answer(n, 0, Some(output(tokens)), 0)));
        let finished = SessionEvent::Finished(with_program(n));
        for command in bench.on(session(1, place, lease, 2, finished)).commands {
            if let Command::Notify {
                progress: ProgressEvent::Notice(notice),
                ..
            } = command
            {
                notices.push(notice.to_string());
            }
        }
    }
    notices
}

#[test]
fn estimate_waits_for_the_long_answers() {
    let short = || (1..=20).step_by(2).map(|n| (n, 1_000));
    assert!(estimates_after(short()).is_empty());

    let long = (2..=10).step_by(2).map(|n| (n, 9_000));
    let notices = estimates_after(short().chain(long));
    assert!(notices[0].contains("about 100 thousand tokens"), "{notices:?}");
}

#[test]
fn estimate_skips_the_free_samples_at_the_beginning() {
    let free = (1..=8).map(|n| (n, 0));
    let paid = (9..=18).map(|n| (n, 1_000));

    let notices = estimates_after(free.chain(paid));
    assert!(notices[0].contains("about 12 thousand tokens"), "{notices:?}");
}

#[test]
fn call_without_usage_is_charged_the_maximum() {
    let spec = with_budget(1, tokens(2 * 4096));
    let mut bench = TestBench::asking(&spec, 1);
    for seq in [1, 2] {
        bench.expect(call_request(1, lease(1), seq), &[], &[allowed(1, seq)]);
        bench.on(ended(1, seq, None));
        bench.on(session(1, generate(1), lease(1), seq, coder_reply(1, 0)));
    }
    bench.expect(call_request(1, lease(1), 3), &[], &[refused(1, 3)]);
}

#[test]
fn empty_cut_off_without_usage_is_charged_the_maximum() {
    let mut bench = TestBench::asking(&with_budget(1, tokens(4096)), 1);
    let mut event = coder_reply(1, 0);
    if let roundhouse_proto::SessionEvent::Said { reply, finish, .. } = &mut event {
        *reply = roundhouse_proto::Payload::text("");
        *finish = roundhouse_proto::FinishReason::Length;
    }
    bench.expect(call_request(1, lease(1), 1), &[], &[allowed(1, 1)]);
    bench.on(ended(1, 1, None));
    bench.on(session(1, generate(1), lease(1), 1, event));
    bench.expect(call_request(1, lease(1), 2), &[], &[refused(1, 2)]);
}

#[test]
fn waiting_call_of_lost_worker_is_dropped() {
    let mut one_at_a_time = RunSpec::clone(&with_budget(2, RunBudget::default()));
    one_at_a_time.calls.limits.connections = std::num::NonZeroU32::new(1);
    let mut bench = TestBench::asking(&Arc::new(one_at_a_time), 1);
    bench.join_as(2, local(2, 1));
    bench.expect(call_request(1, lease(1), 1), &[], &[allowed(1, 1)]);
    bench.expect_nothing(call_request(2, lease(2), 2));
    bench.on(lost(2));
    bench.on(ended(1, 1, None));
    bench.expect(call_request(1, lease(1), 3), &[], &[allowed(1, 3)]);
}

#[test]
fn group_shares_its_budget_across_restarts() {
    let in_group = |run, group: &str| {
        let mut spec = RunSpec::clone(&with_budget(1, tokens(100)));
        (spec.run, spec.calls.budget_group) = (run, Some(group.to_owned()));
        Arc::new(spec)
    };
    let first = in_group(run(), "paper");
    let mut bench = TestBench::asking(&first, 3);
    bench.on(submitted(&in_group(run_numbered(2), "paper")));
    bench.on(submitted(&in_group(run_numbered(3), "other")));
    bench.sessions(1, lease(1), 1, &[answer(1, 0, Some(output(100)), 0)]);
    bench.expect(call_request(1, lease(2), 1), &[], &[refused(1, 1)]);
    bench.expect(call_request(1, lease(3), 2), &[], &[allowed(1, 2)]);

    let mut bench = bench.restart(&first, 9);
    bench.join_as(2, local(2, 1));
    assert_eq!(
        granted(&bench.on(submitted(&in_group(run_numbered(4), "paper"))), 2),
        []
    );
    assert_eq!(
        granted(&bench.on(submitted(&in_group(run_numbered(5), "new"))), 2).len(),
        1
    );
}

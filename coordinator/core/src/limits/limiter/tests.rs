//! Tests the limiter against simulated endpoints.

use std::num::NonZeroU32;

use roundhouse_proto::JobKind;

use super::*;

fn address() -> ModelAddress {
    ModelAddress {
        endpoint: "openai".to_owned(),
        model: "m".to_owned(),
    }
}

fn worker(n: u64) -> WorkerId {
    format!("00000000-0000-4000-9000-{n:012x}")
        .parse()
        .expect("the UUID is valid")
}

/// Returns the id of a session in run `n`.
fn session(n: u64) -> JobId {
    let run = format!("00000000-0000-4000-8000-{n:012x}");
    JobId {
        run: run.parse().expect("the UUID is valid"),
        problem: 1,
        kind: JobKind::Generate,
    }
}

fn wanted(of: u64, call: u64) -> CallRequest {
    CallRequest {
        id: (worker(of), call),
        link: LinkId(of),
        session: Some(session(1)),
        speaker: Speaker::Coder,
        owner: None,
        prompt_tokens: 100,
        answer_tokens_max: 100,
        context_tokens: None,
    }
}

fn limits(requests: u32, tokens: u32, connections: u32) -> ScopedLimits {
    let own = CallLimits {
        requests_per_minute: NonZeroU32::new(requests),
        tokens_per_minute: NonZeroU32::new(tokens),
        connections: NonZeroU32::new(connections),
    };
    ScopedLimits {
        own,
        ..ScopedLimits::default()
    }
}

const ANSWERED: CallEnd = CallEnd {
    failed_tries: None,
    has_remedy: false,
    is_broken: false,
    tokens: Some(200),
    answer_tokens: None,
    throttled_ms: None,
    error: None,
    visibility: None,
};

/// Makes worker 1 request one call for each call number in `calls`.
fn want(limiter: &mut CallLimiter, now_ms: u64, limits: ScopedLimits, calls: std::ops::Range<u64>) {
    for call in calls {
        limiter.request(now_ms, address(), limits, wanted(1, call), false);
    }
}

#[test]
fn calls_start_immediately_without_limits() {
    let mut limiter = CallLimiter::default();
    want(&mut limiter, 5, ScopedLimits::default(), 0..500);
    let begun = limiter.begin(5, |_| true);
    assert_eq!(begun.len(), 500);
    assert!(begun.iter().all(|(_, after_ms)| *after_ms == 0));
}

#[test]
fn overload_triggers_backoff_and_shrinks_window() {
    let mut limiter = CallLimiter::default();
    want(&mut limiter, 0, ScopedLimits::default(), 0..100);
    limiter.begin(0, |_| true);
    let throttled = CallEnd {
        failed_tries: None,
        has_remedy: false,
        answer_tokens: None,
        is_broken: false,
        tokens: None,
        throttled_ms: Some(7_000),
        error: None,
        visibility: None,
    };
    let decrease = limiter.ended(1_000, (worker(1), 0), &throttled);
    let (window, is_notable) = (80, true);
    assert_eq!(
        decrease,
        Some((address(), WindowReduction { window, is_notable }))
    );
    // Simultaneous rejections count as one overload.
    for call in 1..50 {
        assert_eq!(limiter.ended(1_001, (worker(1), call), &throttled), None);
    }
    want(&mut limiter, 1_001, ScopedLimits::default(), 100..200);
    assert_eq!(limiter.begin(6_999, |_| true), []);
    let begun = limiter.begin(7_500, |_| true);
    assert_eq!(begun.len(), 30, "50 are still in flight");
    assert_eq!(begun[0].1, 501);

    // Each answer raises the concurrency limit a little.
    for call in 50..100 {
        limiter.ended(9_000, (worker(1), call), &ANSWERED);
    }
    let begun = limiter.begin(9_000, |_| true).len();
    assert_eq!(begun, 51);
    let figures = limiter.figures();
    assert_eq!((figures.in_flight, figures.waiting), (81, 19));
    for call in 100..181 {
        limiter.ended(9_500, (worker(1), call), &ANSWERED);
    }
    assert_eq!(limiter.window(&address(), &None), 83);
}

#[test]
fn connection_limit_is_never_exceeded() {
    let mut limiter = CallLimiter::default();
    want(&mut limiter, 0, limits(0, 0, 3), 0..10);
    assert_eq!(limiter.begin(0, |_| true).len(), 3);
    limiter.ended(1, (worker(1), 1), &ANSWERED);
    assert_eq!(limiter.begin(1, |_| true).len(), 1);
}

/// Simulates five minutes in which four workers request as many calls as possible, and returns the start times. Every
/// few seconds one worker dies, and its scheduled calls are lost.
fn start_times(rate: u32, takes_ms: u64) -> Vec<u64> {
    let mut limiter = CallLimiter::default();
    let mut start_times: Vec<(u64, WorkerId)> = Vec::new();
    let mut ends: VecDeque<(u64, CallId)> = VecDeque::new();
    let mut calls_n = 0;
    let mut names = [1, 2, 3, 4];
    let mut names_n = 4;
    for now_ms in (0..300_000).step_by(500) {
        while ends.front().is_some_and(|(at_ms, _)| *at_ms <= now_ms) {
            if let Some((_, id)) = ends.pop_front() {
                limiter.ended(now_ms, id, &ANSWERED);
            }
        }
        if now_ms % 7_000 == 0 {
            let dead = &mut names[(now_ms / 7_000 % 4) as usize];
            start_times.retain(|(at_ms, of)| *at_ms <= now_ms || *of != worker(*dead));
            names_n += 1;
            *dead = names_n;
            limiter.keep_calls_of(|id| names.iter().any(|name| worker(*name) == id));
        }
        for name in names {
            let waiting = limiter.lanes.get(&address()).map_or(0, |lane| {
                lane.waiting
                    .iter()
                    .filter(|waiting| waiting.id.0 == worker(name))
                    .count()
            });
            for _ in waiting..4 + rate as usize / 60 {
                calls_n += 1;
                limiter.request(
                    now_ms,
                    address(),
                    limits(rate, 0, 0),
                    wanted(name, calls_n),
                    false,
                );
            }
        }
        for (wanted, after_ms) in limiter.begin(now_ms, |_| true) {
            start_times.push((now_ms + after_ms, wanted.id.0));
            ends.push_back((now_ms + after_ms + takes_ms, wanted.id));
        }
    }
    start_times.into_iter().map(|(at_ms, _)| at_ms).collect()
}

#[test]
fn request_rate_limit_holds_when_workers_die() {
    for rate in [7, 60, 600, 3_000] {
        let simulate_call_starts = start_times(rate, 2_000);
        assert!(simulate_call_starts.is_sorted());
        for (i, begin) in simulate_call_starts.iter().enumerate() {
            let in_minute = simulate_call_starts[i..]
                .iter()
                .take_while(|later| **later < begin + 60_000)
                .count();
            assert!(in_minute <= rate as usize, "{in_minute} in a minute, not {rate}");
        }
        let allowed = 5 * rate as usize;
        assert!(
            simulate_call_starts.len() * 100 >= allowed * 95,
            "{} of {allowed}",
            simulate_call_starts.len()
        );
    }
}

#[test]
fn token_limit_is_based_on_actual_usage() {
    let mut limiter = CallLimiter::default();
    let limits = limits(0, 6_000, 0);
    // The limit is 100 tokens per second, and each call actually uses 200.
    let (mut now_ms, mut used) = (0, 0);
    for call in 0..400 {
        want(&mut limiter, now_ms, limits, call..call + 1);
        let after_ms = loop {
            match limiter.begin(now_ms, |_| true)[..] {
                [(_, after_ms)] => break after_ms,
                _ => now_ms += 500,
            }
        };
        now_ms += after_ms;
        limiter.ended(now_ms, (worker(1), call), &ANSWERED);
        used += 200;
    }
    let allowed = now_ms / 10;
    assert!(
        used <= allowed + 400 && used * 100 >= allowed * 95,
        "{used} of {allowed}"
    );
}

#[test]
fn call_already_in_flight_counts_toward_limit() {
    let mut limiter = CallLimiter::default();
    let limits = limits(0, 0, 2);
    want(&mut limiter, 0, limits, 0..3);
    assert_eq!(limiter.begin(0, |_| true).len(), 2);
    // After losing its link, the worker repeats its requests and reports the call that it has in flight.
    limiter.keep_calls_of(|_| false);
    limiter.request(1, address(), limits, wanted(1, 0), true);
    limiter.request(1, address(), limits, wanted(1, 1), false);
    limiter.request(1, address(), limits, wanted(1, 2), false);
    assert_eq!(limiter.begin(1, |_| true), [(wanted(1, 1), 0)]);
    limiter.ended(2, (worker(1), 0), &ANSWERED);
    assert_eq!(limiter.begin(2, |_| true), [(wanted(1, 2), 0)]);
}

#[test]
fn removing_waiting_calls_unblocks_others() {
    let mut limiter = CallLimiter::default();
    let other = CallRequest {
        session: Some(session(2)),
        ..wanted(1, 7)
    };
    want(&mut limiter, 0, limits(0, 0, 1), 0..3);
    limiter.request(0, address(), limits(0, 0, 1), other.clone(), false);
    assert_eq!(limiter.begin(0, |_| true).len(), 1);
    assert_eq!(
        limiter.remove_waiting(|call| call.session == Some(session(1))),
        [wanted(1, 1), wanted(1, 2)]
    );
    limiter.ended(1, (worker(1), 0), &ANSWERED);
    assert_eq!(limiter.begin(1, |_| true), [(other, 0)]);
}

/// The first owner's limit often delays a call by almost [`HORIZON_MS`], which must not cost the second owner a turn.
#[test]
fn owners_limit_leaves_the_rest_of_the_fleets_limit_to_others() {
    let owners = [None, Some(Owner::new("b", crate::OwnerKind::Personal))];
    for (own_rate, fleet_rate) in [(6, 60), (120, 600), (50, 100)] {
        let (mut limiter, mut starts) = (CallLimiter::default(), [Vec::new(), Vec::new()]);
        for call in 0..6_000 {
            let who = call as usize % 2;
            let own = limits([own_rate, 0][who], 0, 0).own;
            let fleet = limits(fleet_rate, 0, 0).own;
            let wanted = CallRequest {
                owner: owners[who].clone(),
                ..wanted(1, call)
            };
            limiter.request(0, address(), ScopedLimits { fleet, own }, wanted, false);
        }
        for now_ms in (0..180_000).step_by(500) {
            for (wanted, after_ms) in limiter.begin(now_ms, |_| true) {
                starts[usize::from(wanted.owner.is_some())].push(now_ms + after_ms);
            }
        }
        let mut all = starts.concat();
        all.sort_unstable();
        for (starts, rate) in [(&starts[0], own_rate as usize), (&all, fleet_rate as usize)] {
            assert!(
                starts
                    .windows(rate + 1)
                    .all(|calls| calls[rate] - calls[0] >= 60_000),
                "{rate}"
            );
            assert!(
                starts.len() * 100 >= 3 * rate * 90,
                "{} at {rate} a minute",
                starts.len()
            );
        }
    }
}

//! Spaces calls evenly, so that they stay within a limit on requests and tokens per minute.

use std::num::NonZeroU32;

use crate::run::CallLimits;
use crate::views::waits::CallLimit;

/// Extra spacing between calls. Network jitter makes calls arrive unevenly, a second limit may delay a call that this
/// one has allowed, and the rate limit must not be exceeded in any minute.
const MARGIN_PERCENT: u64 = 2;
const MINUTE_US: u64 = 60_000_000;

/// A set of limits, and how much of them the earlier calls have used up.
#[derive(Debug, Default)]
pub(super) struct CallPace {
    pub(super) limits: CallLimits,
    /// The earliest time at which the request rate limit lets the next call start, in microseconds. `next_tokens_us` is
    /// the equivalent for the token rate limit.
    next_request_us: u64,
    next_tokens_us: u64,
}

impl CallPace {
    /// Applies new limits. Calls made under the old limits can delay later calls by at most a minute.
    pub(super) fn limit(&mut self, now_ms: u64, limits: CallLimits) {
        if self.limits != limits {
            let (now_us, old) = (now_ms * 1_000, self.limits);
            let within = |next_us: u64, old: Option<NonZeroU32>, new: Option<NonZeroU32>| {
                let Some((old, new)) = old.zip(new) else { return 0 };
                // A higher rate shortens the remaining wait in proportion.
                let wait_us = next_us.saturating_sub(now_us).min(MINUTE_US);
                next_us.min(now_us + wait_us * u64::from(old.min(new).get()) / u64::from(new.get()))
            };
            self.next_request_us = within(
                self.next_request_us,
                old.requests_per_minute,
                limits.requests_per_minute,
            );
            self.next_tokens_us = within(
                self.next_tokens_us,
                old.tokens_per_minute,
                limits.tokens_per_minute,
            );
            self.limits = limits;
        }
    }

    /// Returns the earliest time at which the next call may start, in microseconds.
    pub(super) fn next_us(&self) -> u64 {
        self.next_request_us.max(self.next_tokens_us)
    }

    /// Returns the limit that keeps the next call from starting by `until_us`.
    pub(super) fn blocking(&self, until_us: u64, in_flight_n: impl FnOnce() -> usize) -> Option<CallLimit> {
        let limits = self.limits;
        let connections = limits
            .connections
            .filter(|most| in_flight_n() >= most.get() as usize);
        let requests = limits
            .requests_per_minute
            .filter(|_| self.next_request_us > until_us);
        let tokens = limits
            .tokens_per_minute
            .filter(|_| self.next_tokens_us > until_us);
        (connections.map(CallLimit::Connections))
            .or(requests.map(CallLimit::Requests))
            .or(tokens.map(CallLimit::Tokens))
    }

    /// Counts a call that starts at `at_us` and is expected to use `tokens` tokens.
    pub(super) fn begin(&mut self, at_us: u64, tokens: u64) {
        if let Some(rate) = self.limits.requests_per_minute {
            let apart_us = MINUTE_US * (100 + MARGIN_PERCENT) / 100 / u64::from(rate.get());
            self.next_request_us = at_us.max(self.next_request_us) + apart_us;
        }
        if self.limits.tokens_per_minute.is_some() {
            self.next_tokens_us = at_us
                .max(self.next_tokens_us)
                .saturating_add(self.token_cost_us(tokens));
        }
    }

    /// Replaces the tokens that were reserved for a call with those that it used.
    pub(super) fn correct(&mut self, reserved: u64, used: u64) {
        let next_us = self.next_tokens_us.saturating_add(self.token_cost_us(used));
        self.next_tokens_us = next_us.saturating_sub(self.token_cost_us(reserved));
    }

    /// Returns how much time `tokens` tokens use up under the token rate limit, in microseconds.
    fn token_cost_us(&self, tokens: u64) -> u64 {
        let rate = self.limits.tokens_per_minute;
        rate.map_or(0, |rate| tokens.saturating_mul(MINUTE_US) / u64::from(rate.get()))
    }
}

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
        if self.limits == limits {
            return;
        }

        let now_us = now_ms * 1_000;
        self.next_request_us = reschedule(
            now_us,
            self.next_request_us,
            self.limits.requests_per_minute,
            limits.requests_per_minute,
        );
        self.next_tokens_us = reschedule(
            now_us,
            self.next_tokens_us,
            self.limits.tokens_per_minute,
            limits.tokens_per_minute,
        );
        self.limits = limits;
    }

    /// Returns the earliest time at which the next call may start, in microseconds.
    pub(super) fn next_us(&self) -> u64 {
        self.next_request_us.max(self.next_tokens_us)
    }

    /// Returns the limit that keeps the next call from starting by `until_us`.
    pub(super) fn blocking(
        &self,
        until_us: u64,
        count_in_flight: impl FnOnce() -> usize,
    ) -> Option<CallLimit> {
        if let Some(connections) = self.limits.connections
            && count_in_flight() >= connections.get() as usize
        {
            return Some(CallLimit::Connections(connections));
        }
        if let Some(rate) = self.limits.requests_per_minute
            && self.next_request_us > until_us
        {
            return Some(CallLimit::Requests(rate));
        }
        if let Some(rate) = self.limits.tokens_per_minute
            && self.next_tokens_us > until_us
        {
            return Some(CallLimit::Tokens(rate));
        }

        None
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

    /// Lowers the reservation of an unanswered call to the tokens of one minute, or to those that `arrived` if they are
    /// more. Otherwise, each refusal of a high token limit would delay the next try by many minutes.
    pub(super) fn release(&mut self, reserved: u64, arrived: u64) {
        if let Some(rate) = self.limits.tokens_per_minute {
            let kept = arrived.max(rate.get().into());
            self.correct(reserved, kept.min(reserved));
        }
    }

    /// Returns how much time `tokens` tokens use up under the token rate limit, in microseconds.
    fn token_cost_us(&self, tokens: u64) -> u64 {
        let rate = self.limits.tokens_per_minute;
        rate.map_or(0, |rate| tokens.saturating_mul(MINUTE_US) / u64::from(rate.get()))
    }
}

/// Returns when a call that was due at `next_us` may start after a rate limit has changed, in microseconds.
fn reschedule(now_us: u64, next_us: u64, old_rate: Option<NonZeroU32>, new_rate: Option<NonZeroU32>) -> u64 {
    let Some((old_rate, new_rate)) = old_rate.zip(new_rate) else {
        return 0;
    };

    // A higher rate shortens the remaining wait in proportion.
    let wait_us = next_us.saturating_sub(now_us).min(MINUTE_US);
    let lower_rate = old_rate.min(new_rate);
    let scaled_wait_us = wait_us * u64::from(lower_rate.get()) / u64::from(new_rate.get());

    next_us.min(now_us + scaled_wait_us)
}

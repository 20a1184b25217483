//! Request metrics for one endpoint. Cancelled requests are not counted.

use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use roundhouse_proto::Usage;
use strum::{Display, VariantArray};

/// How a request ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, VariantArray)]
#[strum(serialize_all = "snake_case")]
pub enum RequestOutcome {
    /// The server returned a complete answer.
    #[strum(serialize = "ok")]
    Answered,
    /// The request hit a rate limit or an overloaded server.
    Throttled,
    /// The server returned a permanent error.
    Refused,
    /// The server failed.
    Failed,
    /// No connection could be established.
    Unreachable,
    /// The connection broke, or the answer was malformed.
    Broken,
    /// The request timed out.
    TimedOut,
    /// The request was closed because its server hung.
    Abandoned,
    /// The request asked a silent server for one token.
    Probe,
}

/// The metrics of an endpoint.
#[derive(Debug)]
pub struct EndpointMetrics {
    outcomes: [Counter; RequestOutcome::VARIANTS.len()],
    /// Durations of requests, in seconds.
    pub seconds: Histogram,
    /// The number of waits before retries.
    pub waits: Counter,
    /// The total planned duration of the waits before retries, in seconds.
    pub waited_seconds: Counter<f64>,
    /// Prompt tokens, including cached ones.
    pub input_tokens: Counter,
    /// Prompt tokens that the server had cached.
    pub cached_input_tokens: Counter,
    /// Output tokens, including reasoning.
    pub output_tokens: Counter,
    /// Output tokens spent on reasoning.
    pub reasoning_tokens: Counter,
}

impl Default for EndpointMetrics {
    fn default() -> Self {
        Self {
            outcomes: Default::default(),
            // The buckets range from a tenth of a second to almost an hour.
            seconds: Histogram::new(exponential_buckets(0.1, 2.0, 16)),
            waits: Counter::default(),
            waited_seconds: Counter::default(),
            input_tokens: Counter::default(),
            cached_input_tokens: Counter::default(),
            output_tokens: Counter::default(),
            reasoning_tokens: Counter::default(),
        }
    }
}

impl EndpointMetrics {
    /// Returns the number of requests for each outcome.
    pub fn outcomes(&self) -> impl Iterator<Item = (RequestOutcome, u64)> {
        RequestOutcome::VARIANTS
            .iter()
            .copied()
            .zip(self.outcomes.iter().map(Counter::get))
    }

    /// Whether any request has succeeded.
    pub(super) fn has_answered(&self) -> bool {
        self.outcomes[RequestOutcome::Answered as usize].get() > 0
    }

    pub(super) fn count(&self, outcome: RequestOutcome) {
        self.outcomes[outcome as usize].inc();
    }

    pub(super) fn record_request(&self, outcome: RequestOutcome, took: Duration) {
        self.count(outcome);
        self.seconds.observe(took.as_secs_f64());
    }

    pub(super) fn record_usage(&self, usage: Usage) {
        self.input_tokens.inc_by(usage.input);
        self.cached_input_tokens.inc_by(usage.cached_input);
        self.output_tokens.inc_by(usage.output);
        self.reasoning_tokens.inc_by(usage.reasoning);
    }

    pub(super) fn waits(&self, wait: Duration) {
        self.waits.inc();
        self.waited_seconds.inc_by(wait.as_secs_f64());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_outcome_has_its_own_counter() {
        let calls = EndpointMetrics::default();
        for (n, outcome) in RequestOutcome::VARIANTS.iter().copied().enumerate() {
            for _ in 0..=n {
                calls.record_request(outcome, Duration::ZERO);
            }
        }
        let counted: Vec<(RequestOutcome, u64)> = calls.outcomes().collect();
        assert_eq!(
            counted,
            RequestOutcome::VARIANTS
                .iter()
                .copied()
                .zip(1..)
                .collect::<Vec<_>>()
        );
    }
}

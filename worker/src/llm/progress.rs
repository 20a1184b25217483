//! Records how the answer to one try arrives, so that the coordinator can tell a slow server from one that hangs.

use std::time::Duration;

use parking_lot::Mutex;
use roundhouse_proto::link::{CallProgress, OutputVisibility};
use tokio::time::Instant;

/// The progress of one try. The try writes it, and the thread of the link reads it.
#[derive(Debug, Default)]
pub struct AnswerProgress(Mutex<Option<TryState>>);

#[derive(Clone, Copy, Debug)]
struct TryState {
    sent: Instant,
    /// When the first and the last token arrived.
    tokens: Option<(Instant, Instant)>,
    chunks_n: u64,
    deadline: Instant,
    visibility: OutputVisibility,
}

impl AnswerProgress {
    /// Records that the request is sent, and until when the try waits for a token.
    pub(crate) fn begin(&self, deadline: Instant, visibility: OutputVisibility) {
        *self.0.lock() = Some(TryState {
            sent: Instant::now(),
            tokens: None,
            chunks_n: 0,
            deadline,
            visibility,
        });
    }

    /// Records that the answer has grown, and until when the try waits for the next token.
    pub(crate) fn advance(&self, deadline: Instant, visibility: OutputVisibility) {
        if let Some(state) = &mut *self.0.lock() {
            let now = Instant::now();
            state.tokens = Some((state.tokens.map_or(now, |(first, _)| first), now));
            (state.chunks_n, state.deadline, state.visibility) = (state.chunks_n + 1, deadline, visibility);
        }
    }

    /// Returns the wait for the first token, and the time from the first to the last. `None` if none was streamed.
    pub(crate) fn durations(&self) -> Option<(Duration, Duration)> {
        let state = (*self.0.lock())?;
        state
            .tokens
            .map(|(first, last)| (first - state.sent, last - first))
    }

    /// Returns the report for the coordinator. A try that has missed its deadline gets none, so that the coordinator
    /// still notices a worker whose tasks no longer run.
    pub(crate) fn report(&self, call: u64) -> Option<CallProgress> {
        let state = (*self.0.lock()).filter(|state| Instant::now() < state.deadline)?;
        let silence = state.tokens.map_or(state.sent, |(_, last)| last).elapsed();
        Some(CallProgress {
            call,
            silent_ms: u64::try_from(silence.as_millis()).unwrap_or(u64::MAX),
            chunks_n: state.chunks_n,
            visibility: state.visibility,
        })
    }
}

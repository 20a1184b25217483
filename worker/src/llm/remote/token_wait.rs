//! Decides how long one try waits for the next part of its answer.

use std::time::Duration;

use roundhouse_proto::link::OutputVisibility;
use tokio::time::{Instant, timeout_at};

use super::RequestFailure;
use crate::llm::progress::{AnswerProgress, ServerActivity};

/// The longest silence of one call, unless a flag allows a longer one.
pub(super) const SILENCE_MAX: Duration = Duration::from_hours(4);
/// The shortest default wait for a first token.
const FIRST_WAIT_MIN: Duration = Duration::from_mins(30);
/// The slowest silent reasoning for which the default wait suffices: about nine tokens a second.
const SILENT_TOKENS_PER_HOUR: u64 = 32_768;

/// The timeouts of one try.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TryTimeouts {
    /// The timeout from sending the request to receiving the first answer text. A server may stay silent while the
    /// request is queued or the model is reasoning, even after sending headers, comments or empty events. TCP keepalive
    /// detects a dead host during that time. With `None`, the timeout grows with the request's token limit.
    pub first: Option<Duration>,
    /// The timeout between two tokens of the server, to whichever call. Only size limits bound an answer that keeps
    /// growing, because a time limit would favour short answers.
    pub between: Duration,
}

impl TryTimeouts {
    /// The default timeouts.
    pub const DEFAULT: Self = Self {
        first: None,
        between: Duration::from_mins(5),
    };

    fn first_for(self, max_tokens: u32) -> Duration {
        let reasoning = Duration::from_mins(u64::from(max_tokens) * 60 / SILENT_TOKENS_PER_HOUR);
        self.first.unwrap_or(reasoning.clamp(FIRST_WAIT_MIN, SILENCE_MAX))
    }
}

/// The clock of one try. It keeps the try's progress and the server's activity current.
pub(super) struct TokenWait<'a> {
    first: Duration,
    between: Duration,
    progress: &'a AnswerProgress,
    server: &'a ServerActivity,
    /// When the request was sent, or the answer last grew.
    since: Instant,
    /// `None` until the answer has begun.
    visibility: Option<OutputVisibility>,
}

impl<'a> TokenWait<'a> {
    /// Starts the wait for the first token of a request with the limit `max_tokens`.
    pub(super) fn begin(
        timeouts: TryTimeouts,
        max_tokens: u32,
        visibility: OutputVisibility,
        progress: &'a AnswerProgress,
        server: &'a ServerActivity,
    ) -> Self {
        let wait = Self {
            first: timeouts.first_for(max_tokens),
            between: timeouts.between,
            progress,
            server,
            since: Instant::now(),
            visibility: None,
        };
        progress.begin(wait.deadline(), visibility);
        wait
    }

    /// Starts the wait for the next part, since the answer has grown. Returns the new deadline.
    pub(super) fn restart(&mut self, visibility: OutputVisibility) -> Instant {
        self.server.note_tokens();
        self.since = Instant::now();
        self.visibility = Some(visibility);
        self.deadline()
    }

    /// Waits for `future` until the try has been silent for too long.
    pub(super) async fn over<T>(&self, future: impl Future<Output = T>) -> Result<T, RequestFailure> {
        let mut future = std::pin::pin!(future);
        let mut deadline = self.deadline();

        loop {
            self.progress.postpone(deadline);
            if let Ok(output) = timeout_at(deadline, &mut future).await {
                return Ok(output);
            }

            let later = self.deadline();
            if later <= deadline {
                return Err(self.failure_at(deadline));
            }
            deadline = later;
        }
    }

    /// Returns how long the try waits if its server sends nothing at all, and the flag that sets this time.
    fn own_timeout(&self) -> (Duration, &'static str) {
        let may_grow_unseen = self.visibility == Some(OutputVisibility::Hidden) && self.first > self.between;
        if self.visibility.is_none() || may_grow_unseen {
            (self.first, "--first-token-timeout")
        } else {
            (self.between, "--next-token-timeout")
        }
    }

    /// A full server pauses some answers until others end. So a begun answer waits while any call receives tokens.
    fn deadline(&self) -> Instant {
        let (timeout, _) = self.own_timeout();
        let own_deadline = self.since + timeout;

        match self.server.last_tokens() {
            Some(heard) if self.visibility.is_some() => {
                let server_deadline = (heard + self.between).min(self.since + SILENCE_MAX);
                own_deadline.max(server_deadline)
            }
            Some(_) | None => own_deadline,
        }
    }

    fn failure_at(&self, deadline: Instant) -> RequestFailure {
        let (after, flag) = self.own_timeout();
        if after < SILENCE_MAX && deadline >= self.since + SILENCE_MAX {
            RequestFailure::Paused
        } else {
            RequestFailure::Silent { after, flag }
        }
    }
}

//! The ways in which one try of a call can fail. For each of them, this module decides whether a retry can succeed and
//! whether the try may have been charged.

use roundhouse_proto::ErrorCause;
use std::time::Duration;

use super::RequestOutcome;
use super::answer::ANSWER_BYTES_MAX;
use super::refusal::{RefusalKind, ServerRefusal, tidy};
use super::token_wait::SILENCE_MAX;
use crate::llm::retry::ErrorClass;

/// The maximum number of characters to display from an unknown finish reason.
const REASON_CHARS_MAX: usize = 40;

/// Why a try produced no answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RequestFailure {
    /// The server refused the request.
    Refused(ServerRefusal),
    /// No connection could be established, so the request was not sent.
    Unreachable { why: String },
    /// The server presented a certificate that this host does not trust.
    Untrusted { why: String, remedy: &'static str },
    /// The connection broke before the answer began. The request may have been sent.
    Lost { why: String },
    /// The connection broke in the middle of the answer.
    Broken { why: String },
    /// The stream ended before the server sent a finish reason.
    Truncated,
    /// A chunk of the answer cannot be parsed.
    Unreadable { why: String },
    /// The response is JSON, but does not match the format of the API that was called.
    OtherForm,
    /// The server sent an error partway through the answer.
    InAnswer(ServerRefusal),
    /// The server aborted the answer because of an internal failure.
    BrokenOff { reason: String },
    /// The answer is empty, and the server has counted no token of the prompt.
    Blank,
    /// The answer has no finish reason.
    NoReason,
    /// The answer did not grow within this time, which `flag` sets.
    Silent { after: Duration, flag: &'static str },
    /// The answer did not grow within [`SILENCE_MAX`], while its server sent tokens to other calls.
    Paused,
    /// The answer, or one of the events in its stream, exceeds a size limit.
    TooLong,
}

/// A failure that blocks every session in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OutageCause {
    /// No process is listening at the server's address.
    Server,
    /// The server's host is unreachable, or its name does not resolve.
    Network,
    /// The server does not offer the model through this API, or the server's certificate is not trusted.
    Refusal,
}

impl RequestFailure {
    /// Creates the fault for an answer that the server aborted with this reason.
    pub(super) fn broken_off(reason: &str) -> Self {
        let reason = sanitize_reason(reason);
        Self::BrokenOff { reason }
    }

    /// Creates the fault for an answer that cannot be parsed, with `why` as the reason.
    pub(super) fn unreadable(why: &str) -> Self {
        Self::Unreadable { why: why.to_owned() }
    }

    /// The server's error, if it sent one.
    pub(super) fn refusal(&self) -> Option<&ServerRefusal> {
        match self {
            Self::Refused(refusal) | Self::InAnswer(refusal) => Some(refusal),
            _ => None,
        }
    }

    /// The meaning of the server's error, if it sent one.
    pub(super) fn meaning(&self) -> Option<RefusalKind> {
        self.refusal().map(ServerRefusal::meaning)
    }

    /// Returns the retry delay that the server requested.
    pub(super) fn requested_wait(&self) -> Option<Duration> {
        self.refusal()?.wait()
    }

    /// Returns the kind of outage if this fault blocks every session in the run.
    pub(super) fn outage(&self) -> Option<OutageCause> {
        match self {
            Self::Unreachable { why } if why.contains("refused") => Some(OutageCause::Server),
            Self::Unreachable { .. } => Some(OutageCause::Network),
            Self::Untrusted { .. } => Some(OutageCause::Refusal),
            _ => match self.meaning()? {
                RefusalKind::UnknownModel | RefusalKind::WrongAddress | RefusalKind::OtherApi(_) => {
                    Some(OutageCause::Refusal)
                }
                _ => None,
            },
        }
    }

    /// Whether a retry can succeed, and how the metrics count the try.
    fn class(&self) -> (ErrorClass, RequestOutcome) {
        match self {
            Self::Refused(refusal) | Self::InAnswer(refusal) => match refusal.meaning() {
                RefusalKind::Throttled => (ErrorClass::Throttled, RequestOutcome::Throttled),
                RefusalKind::Passing => (ErrorClass::Passing, RequestOutcome::Failed),
                _ => (ErrorClass::Lasting, RequestOutcome::Refused),
            },
            Self::Unreachable { .. } => (ErrorClass::Passing, RequestOutcome::Unreachable),
            Self::Untrusted { .. } => (ErrorClass::Lasting, RequestOutcome::Unreachable),
            Self::Lost { .. }
            | Self::Broken { .. }
            | Self::Truncated
            | Self::Unreadable { .. }
            | Self::BrokenOff { .. }
            | Self::Blank
            | Self::NoReason => (ErrorClass::Passing, RequestOutcome::Broken),
            Self::Silent { .. } | Self::Paused => (ErrorClass::Passing, RequestOutcome::TimedOut),
            // A retry would produce the same kind of answer and be charged again.
            Self::TooLong | Self::OtherForm => (ErrorClass::Lasting, RequestOutcome::Broken),
        }
    }

    /// Classifies the fault by whether a retry can succeed.
    pub(super) fn trouble(&self) -> ErrorClass {
        self.class().0
    }

    /// Returns the outcome that the metrics record for this fault.
    pub(super) fn outcome(&self) -> RequestOutcome {
        self.class().1
    }

    /// Whether the try may have been charged without its tokens being recorded. This is true if the request may have
    /// been sent and the server did not refuse it. That includes a try that reported its token usage and then failed,
    /// because a call records only the usage of its final reply.
    pub(super) fn may_be_paid(&self) -> bool {
        let is_free = matches!(self, Self::Refused(_)) || self.refusal().is_some_and(ServerRefusal::is_free);
        !is_free && self.outcome() != RequestOutcome::Unreachable
    }

    /// Returns who is at fault if the call fails in this way.
    pub(super) fn cause(&self) -> ErrorCause {
        match self {
            Self::Refused(refusal) if refusal.is_for_content() => ErrorCause::Refusal,
            _ => ErrorCause::Loss,
        }
    }

    /// Whether [`Self::text`] names the flag that helps.
    pub(super) fn has_remedy(&self) -> bool {
        matches!(self, Self::OtherForm | Self::Silent { .. } | Self::Paused)
    }

    /// Describes the fault in one short line. `conceal` removes secrets from the server's message.
    pub(super) fn text(&self, conceal: &dyn Fn(&str) -> String) -> String {
        let why = |text: &str| tidy(&conceal(text));
        match self {
            Self::Refused(refusal) => refusal.text(conceal),
            Self::Unreachable { why: text } => format!("it cannot be reached: {}", why(text)),
            Self::Untrusted { why: text, remedy } => {
                format!("its certificate is not trusted: {}; {remedy}", why(text))
            }
            Self::Lost { why: text } => {
                format!("the connection was lost before the answer began: {}", why(text))
            }
            Self::Broken { why: text } => format!("the connection was lost during the answer: {}", why(text)),
            Self::Truncated => "the stream ended before the answer did".to_owned(),
            Self::Unreadable { why: text } => format!("the answer cannot be read: {}", why(text)),
            Self::OtherForm => {
                "the answer is not in the form of this API; check `--api` and the URL".to_owned()
            }
            Self::InAnswer(refusal) => {
                format!("an error in the middle of the answer: {}", refusal.text(conceal))
            }
            Self::BrokenOff { reason } => format!("the server aborted the answer (`{reason}`)"),
            Self::Blank => {
                "the answer is empty, and the server has counted no token of the prompt".to_owned()
            }
            Self::NoReason => "the answer ended without a `finish_reason`".to_owned(),
            Self::Silent { after, flag } => format!(
                "no token arrived for {} s, the limit of `{flag}`",
                after.as_secs_f64()
            ),
            Self::Paused => format!(
                "the server paused the answer for {} hours while it served other calls; lower `--max-connections`, or \
                 set a longer `--next-token-timeout`",
                SILENCE_MAX.as_secs() / 3_600
            ),
            Self::TooLong => {
                format!("the answer, or one part of it, is too long; the maximum is {ANSWER_BYTES_MAX} bytes")
            }
        }
    }
}

/// Sanitizes and truncates a finish reason for display.
pub(super) fn sanitize_reason(reason: &str) -> String {
    reason
        .chars()
        .filter(|c| !c.is_control())
        .take(REASON_CHARS_MAX)
        .collect()
}

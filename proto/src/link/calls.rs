//! What a worker tells the coordinator about a model call, from its request for a permit to its end.

use std::time::Duration;

use crate::session::Speaker;
use crate::work::FailedTries;

/// The interval between a worker's reports on its calls in flight.
pub const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// A model call for which a session requests a permit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CallWanted {
    /// The call's id, which is unique within the worker.
    pub call: u64,
    /// The role that the model plays in the call.
    pub speaker: Speaker,
    /// Estimated number of prompt tokens.
    pub prompt_tokens: u32,
    /// The call's limit on the tokens of its answer.
    pub max_tokens: u32,
    /// The size of the model's context, if the server reports it.
    pub context_tokens: Option<u64>,
    /// Whether the call has already started, using a permit granted on an earlier connection.
    pub has_begun: bool,
}

/// The state of a call in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CallProgress {
    /// The call's id.
    pub call: u64,
    /// The time since the last token, or since the request if no token has arrived.
    pub silent_ms: u64,
    /// How often the answer has grown.
    pub chunks_n: u64,
    /// The estimated tokens of the answer so far.
    pub answer_tokens: u64,
    /// `Hidden` if the answer may be growing unseen at the moment, and `Shown` if the model streams its reasoning.
    pub visibility: OutputVisibility,
}

/// Whether a model's tokens arrive as it generates them. A later variant is stronger evidence.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum OutputVisibility {
    /// There is no evidence either way.
    #[default]
    Unknown,
    /// They do, so silence means that the server generates nothing.
    Shown,
    /// Some tokens arrive late or never.
    Hidden,
}

/// The result of a request for one token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProbeResult {
    /// The server sent a token, or refused this particular request.
    Answered,
    /// The server failed or stayed silent.
    Unanswered,
}

/// How a model call ended.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CallEnd {
    /// Tokens used, if the server reported them.
    pub tokens: Option<u64>,
    /// The tokens of the answer alone. Without `tokens`, this is an estimate for the part that arrived before the answer
    /// broke off.
    pub answer_tokens: Option<u64>,
    /// Set if the endpoint rate-limited the call. Holds the requested wait in milliseconds, or 0 if the endpoint did
    /// not specify one.
    pub throttled_ms: Option<u64>,
    /// Whether the endpoint's response was missing or incomplete. A retry may help.
    pub is_broken: bool,
    /// Why the call is broken.
    pub error: Option<String>,
    /// Whether `error` already names the flag that helps.
    pub has_remedy: bool,
    /// How the tokens of the answer arrived, if an answer has begun.
    pub visibility: Option<OutputVisibility>,
    /// Set if the call backs off, and its session can give up its slot meanwhile.
    pub failed_tries: Option<FailedTries>,
}

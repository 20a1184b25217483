//! The model interface, in which each call returns one response.
//!
//! [`crate::generate`] calls a [`LanguageModel`] without knowing the implementation. The implementation handles retries
//! after transient errors, such as a lost connection or a rate limit, so the result that it returns is final for that
//! call. This module knows nothing about sessions.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use roundhouse_proto::link::{CallEnd, ProbeResult};
use roundhouse_proto::method_files::EditedFile;
use roundhouse_proto::work::FailedTries;
use roundhouse_proto::{
    ApiFormat, Failure, FinishReason, KeyRefusal, Remark, ReportedModel, Sampling, Speaker, Usage,
};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use strum::{AsRefStr, Display};
use tokio::sync::oneshot;

use crate::llm::progress::{AnswerProgress, ServerActivity};
use crate::llm::reasoning::LimitRange;
use crate::llm::relayed::RelayedChat;

pub mod answers;
pub mod checkpoint;
pub mod endpoint;
pub mod headers;
pub mod key;
pub mod models;
pub mod outgrown;
pub mod progress;
pub mod protocol;
pub mod reasoning;
pub mod recorded;
pub mod relayed;
pub mod remote;
mod repetition;
pub mod retry;
pub mod served;

/// The author of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, AsRefStr, Display)]
#[strum(serialize_all = "snake_case")]
pub enum MessageRole {
    /// The session, which writes the prompts.
    User,
    /// The model.
    Assistant,
}

/// One message of a conversation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConversationMessage {
    /// The author of the message.
    pub role: MessageRole,
    /// The message text. Never empty for a built-in method.
    pub content: String,
}

impl ConversationMessage {
    /// Creates a message from the session.
    pub fn user(content: String) -> Self {
        let role = MessageRole::User;
        Self { role, content }
    }

    /// Creates a message from the model.
    pub fn assistant(content: String) -> Self {
        let role = MessageRole::Assistant;
        Self { role, content }
    }
}

/// Whether a call is a conversation or a text completion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallKind {
    /// The model responds to the last message.
    Conversation {
        /// The system message, which comes before all others.
        system: Option<String>,
    },
    /// The model continues the text of a single message, as a base model does.
    Completion {
        /// The stop sequences. The server may end the response at any of them. The most important ones come first,
        /// because some servers accept only a few.
        stop: Vec<String>,
        /// The text that follows the response, for a server that formats an infilling prompt itself.
        suffix: Option<String>,
    },
    /// The model responds to the request of an external method. The call's own messages hold only that request's text.
    Relayed(RelayedChat),
}

/// One call to a model.
#[derive(Clone, Debug, PartialEq)]
pub struct ModelCall {
    /// Name of the model.
    pub model: String,
    /// The role that the model plays in the session: analyst, coder or tester.
    pub speaker: Speaker,
    /// The zero-based round of the session.
    pub round: u32,
    /// 0 for the first call of a turn, or 1 for the retry. For an external method, the number of identical calls before
    /// this one.
    pub ask: u32,
    /// The messages. Those of a built-in method alternate, and start and end with a user message.
    pub messages: Vec<ConversationMessage>,
    /// Whether the call is a conversation or a completion.
    pub kind: CallKind,
    /// Sampling parameters.
    pub sampling: Sampling,
    /// Set if the token limit depends on whether the model reasons.
    pub limit_range: Option<LimitRange>,
    /// Extra request fields as a JSON object, or an empty string if there are none.
    pub options: String,
    /// If the context leaves fewer tokens than this for the answer, the session repeats the call with fewer messages.
    /// `None` if it cannot leave out any.
    pub shorten_below: Option<u32>,
}

/// The approximate number of bytes per token, used when no server has reported a count.
const BYTES_PER_TOKEN: usize = 4;

/// Estimates the number of tokens in a text of `bytes` bytes.
pub(crate) fn estimate_tokens(bytes: usize) -> u64 {
    (bytes / BYTES_PER_TOKEN) as u64
}

impl ModelCall {
    /// Estimates the total number of tokens in all messages.
    pub fn prompt_tokens(&self) -> u64 {
        let other_bytes = match &self.kind {
            CallKind::Relayed(chat) => chat.fields.len(),
            CallKind::Completion { suffix, .. } => suffix.as_ref().map_or(0, String::len),
            CallKind::Conversation { .. } => 0,
        };
        let message_bytes: usize = self.texts().map(str::len).sum();
        estimate_tokens(other_bytes + message_bytes)
    }

    /// Returns the text of each message, starting with the system message.
    fn texts(&self) -> impl Iterator<Item = &str> {
        let messages = self.messages.iter().map(|message| message.content.as_str());
        self.system().into_iter().chain(messages)
    }

    /// The system message, if there is one.
    pub fn system(&self) -> Option<&str> {
        match &self.kind {
            CallKind::Conversation { system } | CallKind::Relayed(RelayedChat { system, .. }) => {
                system.as_deref()
            }
            CallKind::Completion { .. } => None,
        }
    }

    /// Returns the stop sequences. A conversation has none.
    pub fn stop(&self) -> &[String] {
        match &self.kind {
            CallKind::Conversation { .. } | CallKind::Relayed(_) => &[],
            CallKind::Completion { stop, .. } => stop,
        }
    }

    /// Returns the last message, which is the only one that is new in this call.
    pub fn prompt(&self) -> &str {
        self.messages
            .last()
            .map_or("", |message| message.content.as_str())
    }

    /// Creates a coder's first call to the model `m`, with default settings.
    pub(crate) fn from_messages(messages: Vec<ConversationMessage>) -> Self {
        Self {
            model: "m".to_owned(),
            speaker: Speaker::Coder,
            round: 0,
            ask: 0,
            messages,
            kind: CallKind::Conversation { system: None },
            sampling: Sampling::default(),
            limit_range: None,
            options: String::new(),
            shorten_below: None,
        }
    }
}

/// Returns the extra request fields for one sample (one generated solution) of a problem. If the fields include a
/// `seed`, the zero-based sample number is added to the seed.
pub fn options_for_sample(options: &str, sample: u32) -> String {
    if sample > 0
        && let Ok(mut fields) = serde_json::from_str::<Map<String, Value>>(options)
        && let Some(seed) = fields.get("seed").and_then(Value::as_u64)
    {
        let seed = seed.wrapping_add(sample.into());
        fields.insert("seed".to_owned(), seed.into());
        return Value::Object(fields).to_string();
    }

    options.to_owned()
}

/// A model's answer. Its JSON form is the file format of the answer cache.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ModelReply {
    /// The response text, which may still contain reasoning in `<think>` tags.
    pub text: String,
    /// Reasoning that the server sent separately.
    pub reasoning: Option<String>,
    /// The tools that the model calls, in the format of the Chat Completions API.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tool_calls: Vec<serde_json::Value>,
    /// Token counts, if the server sent them.
    pub usage: Option<Usage>,
    /// Why the response ended.
    pub finish: FinishReason,
    /// Notes on anything unusual about the call, such as a parameter that was omitted because the endpoint does not
    /// support it.
    pub remarks: Vec<Remark>,
    /// The API and the parameters that were sent, as a JSON object; empty if no server was called.
    #[serde(default)]
    pub parameters: String,
    /// What the server reported about the model.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub answered_by: Option<Box<ReportedModel>>,
    /// The number of failed tries that reported no token usage but may have been charged.
    #[serde(skip)]
    pub unaccounted: u32,
    /// Whether the response came from the answer cache, at no cost.
    #[serde(skip)]
    pub reused: bool,
    /// Set if an earlier version of an external method got this response.
    #[serde(skip)]
    pub earlier: Option<EarlierCall>,
}

/// A call that another run has made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct EarlierCall {
    /// That run.
    pub paid_by: roundhouse_proto::RunId,
    /// How long the call took.
    pub duration_ms: u64,
}

/// The minimum number of tokens that a response realistically needs to hold a program.
pub(crate) const ANSWER_TOKENS_MIN: u32 = 1_024;

/// Whether a token count looks like a context size. Context sizes are powers of two, give or take a few tokens
/// depending on the server.
pub(crate) fn is_context_size(tokens: u64) -> bool {
    const SLACK: u64 = 4;
    (8..=20).any(|bits| tokens.abs_diff(1 << bits) <= SLACK)
}

impl ModelReply {
    /// Whether a small context window truncated this response long before it reached `max_tokens`.
    pub(crate) fn was_cut_by_context(&self, max_tokens: u32) -> bool {
        let Some(usage) = self.usage else {
            return false;
        };

        let is_early = usage.output < u64::from(ANSWER_TOKENS_MIN.min(max_tokens / 2));
        let is_lowered = self.remarks.iter().any(Remark::is_lowered_to_fit);
        self.finish == FinishReason::Length && is_early && (is_lowered || is_context_size(usage.total()))
    }

    /// Whether the session must store this answer without using it, and make its call again.
    pub(crate) fn is_set_aside(&self) -> bool {
        self.remarks.iter().any(Remark::sets_aside)
    }

    /// Creates a complete response that contains only `text`.
    pub fn from_text(text: String) -> Self {
        Self {
            text,
            reasoning: None,
            tool_calls: Vec::new(),
            usage: None,
            finish: FinishReason::Stop,
            remarks: Vec::new(),
            parameters: String::new(),
            unaccounted: 0,
            reused: false,
            earlier: None,
            answered_by: None,
        }
    }
}

/// Why a call returned no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The messages exceed the model's context. The session ends with its results so far.
    #[error("the prompt exceeds the model's context: {message}")]
    ContextLimit {
        /// The server's message.
        message: String,
        /// The number of earlier tries that may have been charged.
        unaccounted: u32,
    },
    /// The run's budget is spent. The session ends with its results so far.
    #[error("the budget is used up")]
    BudgetReached,
    /// The session is interrupted, and can be resumed later.
    #[error(transparent)]
    Interrupted(#[from] SessionInterruption),
}

/// Why a session stops before it is complete. The session can resume from its stored events.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SessionInterruption {
    /// The coordinator is not permitting any model calls at the moment, or the worker is stopping.
    #[error("no further call may start at the moment")]
    Withheld {
        /// The number of tries that may have been charged.
        unaccounted: u32,
    },
    /// The endpoint rejects the API key. This does not count as a failed attempt at the job, because another worker may
    /// have a different key.
    #[error("the endpoint refuses the key: {refusal}")]
    KeyRefused {
        /// The server's refusal.
        refusal: KeyRefusal,
        /// The number of tries that may have been charged.
        unaccounted: u32,
    },
    /// The server is unreachable or does not have the model. This does not count as a failed attempt at the job.
    #[error("{reason}")]
    Outage {
        /// The error message from the server or the operating system.
        reason: String,
        /// The API that the model needs instead of the one that was called, if the server's error shows that.
        needed_api: Option<ApiFormat>,
        /// The number of tries that may have been charged.
        unaccounted: u32,
    },
    /// An answer has outgrown Ollama's context, which is no larger yet. This does not count as a failed attempt at the job.
    #[error("Ollama's context of {tokens} tokens is too small")]
    SmallContext {
        /// The size of the context that was outgrown.
        tokens: u64,
        /// The number of tries that may have been charged.
        unaccounted: u32,
    },
    /// The external method is no longer the one that was submitted. This does not count as a failed attempt at the job.
    #[error("the method's file `{}` was edited", file.name)]
    Edited {
        /// The first edited file that the method has read.
        file: Box<EditedFile>,
        /// The number of tries that may have been charged.
        unaccounted: u32,
    },
    /// The session failed. If the failure is transient, the job is attempted again.
    #[error("{failure}")]
    Failed {
        /// The cause of the failure.
        failure: Failure,
        /// The number of tries that may have been charged.
        unaccounted: u32,
    },
}

impl SessionInterruption {
    /// Returns the number of tries that may have been charged.
    pub(crate) fn unaccounted_mut(&mut self) -> &mut u32 {
        match self {
            Self::Withheld { unaccounted }
            | Self::KeyRefused { unaccounted, .. }
            | Self::Outage { unaccounted, .. }
            | Self::SmallContext { unaccounted, .. }
            | Self::Edited { unaccounted, .. }
            | Self::Failed { unaccounted, .. } => unaccounted,
        }
    }
}

impl From<Failure> for SessionInterruption {
    fn from(failure: Failure) -> Self {
        Self::Failed {
            failure,
            unaccounted: 0,
        }
    }
}

/// The error returned when a call must not be tried again, because the run's budget does not allow another try, the
/// call should go to another replica, or the worker is stopping.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CallWithheld;

/// Decides when each try of a call may start. A gate is needed because the sessions' combined requests may exceed what
/// an endpoint accepts.
pub trait CallGate: Sync {
    /// The permit that is held while a try is running.
    type CallPermit: CallPermit;

    /// Waits until a try may begin.
    ///
    /// # Errors
    /// Fails if this worker must not start the try at all.
    ///
    /// # Cancel safety
    /// Dropping the future withdraws the request.
    fn enter(&self, call: &ModelCall) -> impl Future<Output = Result<Self::CallPermit, CallWithheld>> + Send;

    /// Waits until the gate is closed for good, after which a call need not wait for its next try.
    fn closed(&self) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }

    /// Returns what a new call had used up before its session gave up its slot.
    fn take_failed_tries(&self) -> Option<FailedTries> {
        None
    }
}

/// Permission for one try. Dropping it without calling [`CallPermit::ended`] means that the try was cancelled.
pub trait CallPermit: Send {
    /// Reports how the try ended.
    fn ended(self, end: CallEnd);

    /// Whether the request should bound the reasoning too, because `max_tokens` alone has failed to.
    fn bounds_reasoning(&self) -> bool {
        false
    }

    /// Returns a channel that gets a message if the session must give up its slot before the next try.
    fn dismissal(&self) -> oneshot::Receiver<()> {
        let (_, closed) = oneshot::channel();
        closed
    }

    /// Returns where the try records its progress.
    fn progress(&self) -> Arc<AnswerProgress> {
        Arc::default()
    }

    /// Returns the record that all calls to an endpoint share.
    fn activity(&self, _endpoint: &str) -> Arc<ServerActivity> {
        Arc::default()
    }

    /// Waits for the gate's next order. Dropping the future loses none.
    fn next_order(&mut self) -> impl Future<Output = CallOrder> + Send {
        std::future::pending()
    }

    /// Reports the result of [`CallOrder::Probe`].
    fn probed(&self, _result: ProbeResult) {}
}

/// What a gate asks of a try whose server is silent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallOrder {
    /// Make a short call to the server, and wait this long for its answer.
    Probe(Duration),
    /// Close the request, so that the session can move to another replica.
    Abandon,
}

/// A gate that lets every try start immediately.
impl CallGate for () {
    type CallPermit = ();

    async fn enter(&self, _call: &ModelCall) -> Result<(), CallWithheld> {
        Ok(())
    }
}

impl CallPermit for () {
    fn ended(self, _end: CallEnd) {}
}

/// A language model that responds to calls.
pub trait LanguageModel: Sync {
    /// Makes one call and waits for the complete response.
    ///
    /// # Errors
    /// Fails if there is still no response after all the retries that this model's settings allow.
    ///
    /// # Cancel safety
    /// Dropping the future cancels the call, but the call may still be charged.
    fn call(&self, call: &ModelCall) -> impl Future<Output = Result<ModelReply, CallError>> + Send;
}

#[cfg(test)]
mod tests {
    use super::options_for_sample;

    #[test]
    fn seed_is_offset_by_sample_number() {
        let options = r#"{"provider":{"order":["a"]},"seed":7}"#;
        assert_eq!(options_for_sample(options, 0), options);
        assert_eq!(
            options_for_sample(options, 3),
            r#"{"provider":{"order":["a"]},"seed":10}"#
        );
        for without in ["", r#"{"seed":"x"}"#] {
            assert_eq!(options_for_sample(without, 3), without);
        }
    }
}

//! The adjustments that a model's requests need, such as omitting a parameter. A worker learns them from the server's
//! errors.

use std::collections::BTreeSet;
use std::time::Duration;

use roundhouse_proto::Remark;
use tokio::time::Instant;

use super::quota::KnownQuota;

/// How long a model's highest token limit is remembered. A worker can outlive its server's restart with a larger context.
const TOKENS_MAX_LIFETIME: Duration = Duration::from_secs(30);
/// The maximum number of stop sequences that OpenAI accepts. Other servers accept at least as many, or none at all.
pub(super) const FEW_STOPS: usize = 4;

/// A parameter that some endpoints do not support, and that can be omitted without changing what the user is measuring.
/// The requested reasoning effort is never omitted altogether.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum OptionalParameter {
    MaxTokens,
    /// `max_tokens` beside `max_completion_tokens`.
    FirstLimit,
    /// `max_completion_tokens` beside `max_tokens`.
    SecondLimit,
    Temperature,
    TopP,
    StreamOptions,
    Stream,
    Seed,
    /// Any stop sequences beyond the first [`FEW_STOPS`].
    ManyStops,
    Stop,
    /// The request for a summary of the reasoning.
    ReasoningSummary,
    /// Anthropic's adaptive thinking. The fallback is a token budget.
    AdaptiveThinking,
    /// Anthropic's effort parameter. The fallback is a token budget.
    Effort,
    /// Tools in the Chat Completions API. The fallback is the Responses API.
    ChatTools,
}

impl OptionalParameter {
    /// The lowercase terms by which servers' error messages refer to each parameter.
    pub(super) const WORDS: [(&str, Self); 13] = [
        ("max_tokens", Self::MaxTokens),
        ("temperature", Self::Temperature),
        ("top_p", Self::TopP),
        ("stream_options", Self::StreamOptions),
        ("stream", Self::Stream),
        ("streaming", Self::Stream),
        ("seed", Self::Seed),
        ("stop", Self::Stop),
        ("reasoning.summary", Self::ReasoningSummary),
        ("display", Self::ReasoningSummary),
        ("adaptive thinking", Self::AdaptiveThinking),
        ("effort parameter", Self::Effort),
        ("output_config: extra", Self::Effort),
    ];

    /// Returns a note that tells the user that this parameter was omitted.
    pub(super) fn remark(self) -> Remark {
        let left_out = |name: &str| Remark::UnsupportedParameter {
            name: name.to_owned(),
        };
        let remark = match self {
            Self::Temperature => return left_out("temperature"),
            Self::TopP => return left_out("top_p"),
            Self::StreamOptions => return left_out("stream_options"),
            Self::Seed => return left_out("seed"),
            Self::SecondLimit => return left_out("max_completion_tokens"),
            Self::MaxTokens => "`max_tokens` is sent as `max_completion_tokens`: the endpoint asks for it",
            Self::FirstLimit => {
                "`max_completion_tokens` replaces `max_tokens`: the endpoint takes only one of them"
            }
            Self::Stream => "the answer came in one piece: the endpoint cannot stream it",
            Self::ManyStops => "the endpoint takes only four stop sequences; the worker applies the others",
            Self::Stop => "the endpoint takes no stop sequences; the worker applies them",
            Self::ChatTools => "calls with tools use the API `responses`: the model takes them only there",
            Self::ReasoningSummary => "no summary of the reasoning is requested: the endpoint refuses that",
            Self::AdaptiveThinking | Self::Effort => {
                "the reasoning effort is sent as a budget of tokens: the model has no adaptive thinking"
            }
        };
        Remark::other(remark)
    }
}

/// How the requests to one model differ from the default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct RequestAdaptation {
    /// The parameters that are not sent.
    pub(super) without: BTreeSet<OptionalParameter>,
    limit: Option<LearntLimit>,
    pub(super) quota: KnownQuota,
    /// Whether the model's server has truncated a prompt.
    has_cut_prompts: bool,
    /// The owner in the server's list of models, once it is known.
    pub(super) owner: Option<String>,
}

/// The highest `max_tokens` that a model accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct LearntLimit {
    tokens_max: u32,
    expiry: Instant,
}

impl RequestAdaptation {
    /// Records that the server truncated a prompt. Returns false if this was already known.
    pub(super) fn note_cut_prompt(&mut self) -> bool {
        !std::mem::replace(&mut self.has_cut_prompts, true)
    }

    /// Lowers the `max_tokens` limit to `tokens_max`, unless the limit is already lower.
    pub(super) fn lower(&mut self, tokens_max: u32) {
        self.limit = Some(LearntLimit {
            tokens_max: self.tokens(tokens_max),
            expiry: Instant::now() + TOKENS_MAX_LIFETIME,
        });
    }

    /// Forgets an old token limit, so that the next call finds out whether it still holds. A refusal costs nothing.
    pub(super) fn expire(&mut self) {
        self.limit = self.limit.filter(|limit| Instant::now() < limit.expiry);
    }

    /// The `max_tokens` to send instead of `wanted`.
    pub(super) fn tokens(&self, wanted: u32) -> u32 {
        self.limit.map_or(wanted, |limit| wanted.min(limit.tokens_max))
    }
}

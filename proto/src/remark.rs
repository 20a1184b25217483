//! What was unusual about a call or a session. Workers write remarks, and the core and the reports react to their variants.

use std::fmt::{self, Display};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::amounts::thousands;
use crate::old_sentences;

/// One unusual fact. Code may react to every variant except [`Self::Other`], and never to the words of [`Display`].
///
/// The names of the variants and of their fields are stored, and the manual lists them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(remote = "Self", tag = "kind", rename_all = "snake_case")]
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum Remark {
    /// The worker does not know this finish reason, and has taken the answer as complete.
    UnknownFinish { reason: String },
    /// The parameter was sent, but had no effect.
    IgnoredParameter { name: String },
    /// The endpoint does not support the parameter, so it was left out.
    UnsupportedParameter { name: String },
    /// There was no room for the call's own token limit beside this prompt.
    LoweredToFit { bound: TokenBound },
    /// The endpoint allows this model fewer tokens than the call wanted.
    LoweredForModel { wanted: u64, allowed: u64 },
    /// An external method has asked for more than the run's highest limit, and has got that limit.
    LoweredForMethod { tokens: u64 },
    /// The run has raised its limit to `tokens`. The answer with this remark is set aside, and its call is made again.
    RaisedLimit { tokens: u64 },
    /// Like [`Self::RaisedLimit`], but the answer that was cut off had no reasoning.
    RaisedForLongAnswer { tokens: u64 },
    /// The answer has more tokens than its limit allows.
    ExceededLimit,
    /// The request had `max_completion_tokens` beside `max_tokens`.
    SecondLimit,
    /// The call's prompt and answer have exceeded Ollama's context of this size. Only the answer cache and the runs of
    /// releases up to 0.9 keep such an answer.
    OutgrownContext { tokens: u64 },
    /// Ollama's context of this size had no room for the answer. It is set aside, and its call waits for a larger context.
    SpoiledByContext { tokens: u64 },
    /// Ollama's context is not known to have room for this raised limit.
    SmallContext { tokens: u64 },
    /// The server has read only this many tokens of the prompt, because its context is too small.
    CutPrompt { tokens: u64 },
    /// The server has reported another model than the one that was asked.
    AnsweringModel { asked: String, reported: String },
    /// An answer to this call broke off, and was drawn again. As a remark, this fact stays with copies of the answer.
    Redrawn,
    /// An executable has printed more than its answer.
    SeveralPrograms,
    /// The worker lacked the run's version of the extraction. Only releases up to 0.9 had such workers.
    OlderExtraction,
    /// A remark that is only for people to read.
    Other(FreeText),
}

/// What has limited the tokens of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TokenBound {
    /// The model's context.
    Context,
    /// The tokens that the account may use in a minute.
    RateLimit,
    /// The account's quota or credit.
    Quota,
    /// The server has not said.
    Unknown,
}

/// A sentence that can be shown, but not searched. A fact that the code needs gets a variant of its own.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FreeText {
    pub(crate) text: String,
}

impl Remark {
    /// Creates a remark that is only for people to read.
    pub fn other(text: impl Into<String>) -> Self {
        Self::Other(FreeText { text: text.into() })
    }

    /// Whether the answer with this remark is set aside, because its call is made again with a higher limit.
    pub fn is_raised_limit(&self) -> bool {
        matches!(self, Self::RaisedLimit { .. } | Self::RaisedForLongAnswer { .. })
    }

    /// Whether this is [`Self::RaisedLimit`].
    pub fn is_raised_for_reasoning(&self) -> bool {
        matches!(self, Self::RaisedLimit { .. })
    }

    /// Whether the answer with this remark is set aside, so that its call is made again.
    pub fn sets_aside(&self) -> bool {
        self.is_raised_limit() || matches!(self, Self::SpoiledByContext { .. })
    }

    /// Whether this is [`Self::LoweredToFit`].
    pub fn is_lowered_to_fit(&self) -> bool {
        matches!(self, Self::LoweredToFit { .. })
    }

    /// Returns the parameter of the request that was left out or lowered, if this remark is about one.
    pub fn changed_parameter(&self) -> Option<&str> {
        match self {
            Self::UnsupportedParameter { name } => Some(name),
            Self::LoweredToFit { .. } | Self::LoweredForModel { .. } => Some("max_tokens"),
            _ => None,
        }
    }

    /// Returns the English words of each remark.
    pub fn texts(remarks: &[Self]) -> Vec<String> {
        remarks.iter().map(Self::to_string).collect()
    }
}

impl Display for Remark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UnknownFinish { reason } => write!(f, "the answer ended with `{reason}`, taken as `stop`"),
            Self::IgnoredParameter { name } => {
                write!(f, "`{name}` has no effect: the vendor ignores it for this model")
            }
            Self::UnsupportedParameter { name } => {
                write!(f, "`{name}` is left out: the endpoint does not support it")
            }
            Self::LoweredToFit { bound } => f.write_str(match bound {
                TokenBound::Context => "`max_tokens` is lowered to what the context has room for",
                TokenBound::RateLimit => "`max_tokens` is lowered to what the account may use in a minute",
                TokenBound::Quota => "`max_tokens` is lowered to what the account's quota or credit allows",
                TokenBound::Unknown => "`max_tokens` is lowered to what the server accepts",
            }),
            Self::LoweredForModel { wanted, allowed } => write!(
                f,
                "`max_tokens` is lowered from {wanted} to {allowed}: the endpoint takes no more for this model"
            ),
            Self::LoweredForMethod { tokens } => write!(
                f,
                "the method asks for more than {tokens} tokens; to allow that, raise `--max-tokens`"
            ),
            Self::RaisedLimit { tokens } => write!(
                f,
                "the model's reasoning was cut off, so that call is repeated, and its calls now get up to {} tokens; to \
                 choose the limit yourself, use `--max-tokens`",
                thousands(*tokens)
            ),
            Self::RaisedForLongAnswer { tokens } => write!(
                f,
                "a long answer was cut off, so that call is repeated, and the model's calls now get up to {} tokens; to \
                 choose the limit yourself, use `--max-tokens`",
                thousands(*tokens)
            ),
            Self::ExceededLimit => f.write_str(
                "an answer has more tokens than its limit allows; the server may leave reasoning out of `max_tokens`",
            ),
            Self::SecondLimit => f.write_str(
                "calls now have `max_completion_tokens` too, so their token limit may cut the reasoning off",
            ),
            Self::OutgrownContext { tokens } => write!(
                f,
                "an answer has outgrown Ollama's context of {} tokens",
                thousands(*tokens)
            ),
            Self::SpoiledByContext { tokens } => write!(
                f,
                "an answer did not fit into Ollama's context of {} tokens, so its call is repeated once the context is larger",
                thousands(*tokens)
            ),
            Self::SmallContext { tokens } => write!(
                f,
                "Ollama's context may be too small for answers of {} tokens, and the model loses its prompt once the \
                 context is full; raise `OLLAMA_CONTEXT_LENGTH`, or set a `--max-tokens` that fits",
                thousands(*tokens)
            ),
            Self::CutPrompt { tokens } => write!(
                f,
                "the server read only {tokens} tokens of the prompt: its context is too small (for Ollama, set \
                 `OLLAMA_CONTEXT_LENGTH`, or `num_ctx` in a Modelfile)"
            ),
            Self::AnsweringModel { asked, reported } => {
                write!(f, "the server answers `{asked}` with `{reported}`")
            }
            Self::Redrawn => f.write_str("an answer broke off, and was drawn again"),
            Self::SeveralPrograms => f.write_str(
                "the method's standard output holds several programs, so a draft may be judged; print only the answer \
                 there, or make the method a function",
            ),
            Self::OlderExtraction => {
                f.write_str("the worker is of an older release, and has extracted the program by its own rules")
            }
            Self::Other(other) => f.write_str(&other.text),
        }
    }
}

impl Serialize for Remark {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Self::serialize(self, serializer)
    }
}

/// The forms that a remark has in the store and in files.
#[derive(Deserialize)]
#[serde(untagged)]
enum StoredRemark {
    Known(#[serde(with = "Remark")] Remark),
    /// Releases up to 0.9 stored only the words.
    Sentence(String),
    /// A newer release may add kinds to a summary without raising its version.
    Newer {
        kind: String,
    },
}

impl<'de> Deserialize<'de> for Remark {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(match StoredRemark::deserialize(deserializer)? {
            StoredRemark::Known(remark) => remark,
            StoredRemark::Sentence(sentence) => old_sentences::remark(&sentence),
            StoredRemark::Newer { kind } => Self::other(kind),
        })
    }
}

//! The APIs in which a server can be asked for a model's answer.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The format of requests and responses.
///
/// An endpoint has one of the three formats for conversations. [`Api::Completions`] changes the prompt, so a run chooses
/// it, and every endpoint serves it next to its own format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Api {
    /// OpenAI's chat completions, which most servers have.
    #[default]
    Chat,
    /// OpenAI's text completions, for base models.
    Completions,
    /// OpenAI's Responses.
    Responses,
    /// Anthropic's Messages.
    Messages,
}

impl Api {
    /// Every API.
    pub const ALL: [Self; 4] = [Self::Chat, Self::Completions, Self::Responses, Self::Messages];

    /// The name in flags and files.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Chat => "chat",
            Self::Completions => "completions",
            Self::Responses => "responses",
            Self::Messages => "messages",
        }
    }

    /// The reason for a pause, if the server's `message` shows that the model needs this API.
    pub fn needed_because(self, message: &str) -> String {
        format!("it needs `--api {self}`: {message}")
    }

    /// The API that a reason of [`Self::needed_because`] names.
    pub fn needed_by(reason: &str) -> Option<Self> {
        let mut all = Self::ALL.into_iter();
        all.find(|api| reason.starts_with(&api.needed_because("")))
    }
}

impl fmt::Display for Api {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// An unknown API.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown API `{0}`; expected `chat`, `completions`, `responses` or `messages`")]
pub struct UnknownApi(pub String);

impl FromStr for Api {
    type Err = UnknownApi;
    fn from_str(text: &str) -> Result<Self, UnknownApi> {
        let named = Self::ALL.into_iter().find(|api| api.as_str() == text);
        named.ok_or_else(|| UnknownApi(text.to_owned()))
    }
}

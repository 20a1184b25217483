//! The APIs through which a model server can be called.

use serde::{Deserialize, Serialize};
use strum::{AsRefStr, Display, EnumString, IntoStaticStr, VariantArray};

use crate::names::UnknownName;

/// The format of requests and responses.
///
/// Each endpoint uses one of the three conversation formats. [`ApiFormat::Completions`] is different: it changes the
/// prompt, so it is chosen per run. Any endpoint can be called in that format as well as in its own conversation
/// format.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize
)]
#[derive(AsRefStr, Display, EnumString, IntoStaticStr, VariantArray)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
#[strum(parse_err_ty = UnknownName, parse_err_fn = unknown_api)]
pub enum ApiFormat {
    /// OpenAI's Chat Completions API, which most servers support.
    #[default]
    Chat,
    /// OpenAI's text completions, for base models.
    Completions,
    /// OpenAI's Responses API.
    Responses,
    /// Anthropic's Messages API.
    Messages,
}

fn unknown_api(text: &str) -> UnknownName {
    UnknownName::new::<ApiFormat>("API", text)
}

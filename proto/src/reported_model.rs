//! What a server reports about the model that answered a call.

mod name;

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::Digest;

/// The maximum length of each name or path, in bytes. All fit in a record beside the longest parameters and remarks.
const TEXT_BYTES_MAX: usize = 180;
/// The same for the version of the weights.
const VERSION_BYTES_MAX: usize = 24;
/// The same for the system fingerprint.
const FINGERPRINT_BYTES_MAX: usize = 64;
/// SGLang's version of unlabelled weights.
const DEFAULT_VERSION: &str = "default";
/// Ends the name of a model to which a gateway has fallen back.
const FALLBACK_MARK: &str = " (fallback)";
/// The number of digits of its digest that replace the beginning of a longer text.
const DIGEST_CHARS: usize = 8;

/// A model as its server describes it. Each text is untrusted, and empty if unknown.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReportedModel {
    /// The name of the endpoint or of its replica, such as `lab/2`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub replica: String,
    /// The server's name for the model.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub model: String,
    /// The path or repository of the weights.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub root: String,
    /// The base model of an adapter.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub parent: String,
    /// The label that a trainer gave to the weights when it replaced them in the running server.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub weight_version: String,
    /// The server's label for its weights and software. One model can have several, so it is no part of [`Self::identity`].
    #[serde(skip_serializing_if = "String::is_empty")]
    pub system_fingerprint: String,
}

impl ReportedModel {
    /// Returns the name to report if a gateway has let `model` answer in place of the requested one.
    pub fn fallback_name(model: &str) -> String {
        format!("{model}{FALLBACK_MARK}")
    }

    /// Whether a gateway has let this model answer in place of the requested one.
    pub fn is_fallback(&self) -> bool {
        self.model.ends_with(FALLBACK_MARK)
    }

    /// Shortens the texts, and replaces the characters that JSON or a terminal would need escaped.
    pub fn sanitize(&mut self) {
        for text in [
            &mut self.replica,
            &mut self.model,
            &mut self.root,
            &mut self.parent,
        ] {
            *text = sanitized(text);
        }
        self.weight_version = sanitized_within(&self.weight_version, VERSION_BYTES_MAX);
        self.system_fingerprint = sanitized_within(&self.system_fingerprint, FINGERPRINT_BYTES_MAX);
    }

    /// Whether the server names another model than `asked`.
    ///
    /// A served name rarely resembles the path of its weights, so the path counts only if it states another size.
    pub fn is_other_than(&self, asked: &str) -> bool {
        let asked = sanitized(asked);
        let is_adapter = !self.parent.is_empty() && self.model.ends_with(&format!(":{asked}"));
        let is_same = |name: &str| name::is_same(&asked, name);
        let is_named = self.model.is_empty() || is_adapter || is_same(&self.model) || is_same(&self.root);
        self.is_fallback() || !is_named || name::sizes_differ(&asked, &self.root)
    }

    /// Whether the server reports more than the name `asked`.
    pub fn adds_to(&self, asked: &str) -> bool {
        [&self.model, &self.root, &self.parent, self.chosen_version()]
            .iter()
            .any(|text| !text.is_empty() && *text != asked)
    }

    /// Whether the two reports differ in something that both know.
    pub fn contradicts(&self, other: &Self) -> bool {
        let mut pairs = self.identity().into_iter().zip(other.identity());
        pairs.any(|(a, b)| !a.is_empty() && !b.is_empty() && a != b)
    }

    /// Whether this report has more of the texts of [`Self::identity`] than `other`.
    pub fn says_more_than(&self, other: &Self) -> bool {
        let count_known = |model: &Self| model.identity().iter().filter(|text| !text.is_empty()).count();
        count_known(self) > count_known(other)
    }

    /// Returns the texts that describe the model, whichever replica serves it.
    pub fn identity(&self) -> [&str; 4] {
        [&self.model, &self.root, &self.parent, &self.weight_version]
    }

    fn chosen_version(&self) -> &str {
        match self.weight_version.as_str() {
            DEFAULT_VERSION => "",
            version => version,
        }
    }
}

/// Formats the model as `name (base + weights), version 2`, without the parts that are unknown or repeat the name.
impl fmt::Display for ReportedModel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut weights = vec![self.parent.as_str(), self.root.as_str()];
        weights.retain(|text| !text.is_empty() && *text != self.model);

        f.write_str(&self.model)?;
        if !weights.is_empty() {
            write!(f, " ({})", weights.join(" + "))?;
        }
        match self.chosen_version() {
            "" => Ok(()),
            version => write!(f, ", version {version}"),
        }
    }
}

fn sanitized(text: &str) -> String {
    sanitized_within(text, TEXT_BYTES_MAX)
}

fn sanitized_within(text: &str, bytes_max: usize) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || c == ' ' || c.is_ascii_graphic() && c != '"';
    let text = text.replace('\\', "/").replace(|c| !is_plain(c), "?");
    if text.len() <= bytes_max {
        return text;
    }

    // The end of a path says the most, and the digest keeps different paths apart.
    let digest = Digest::compute(text.as_bytes()).to_string();
    let head = format!("{}...", &digest[..DIGEST_CHARS]);
    let tail_start = text.ceil_char_boundary(text.len() + head.len() - bytes_max);
    head + &text[tail_start..]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reported(model: &str, root: &str) -> ReportedModel {
        let mut reported = ReportedModel {
            model: model.to_owned(),
            root: root.to_owned(),
            ..ReportedModel::default()
        };
        reported.sanitize();
        reported
    }

    #[test]
    fn other_spellings_are_the_same_model() {
        for (asked, model) in [
            ("m", ""),
            ("gpt-4o", "gpt-4o-2024-08-06"),
            ("gpt-4", "gpt-4-0613"),
            ("openai/gpt-4.1-mini", "gpt-4.1-mini-2025-04-14"),
            ("claude-3-5-haiku-latest", "claude-3-5-haiku-20241022"),
            ("claude-sonnet-4-0", "claude-sonnet-4-20250514"),
            (
                "anthropic/claude-haiku-4.5",
                "anthropic/claude-4.5-haiku-20251001",
            ),
            ("claude-haiku-4-5", "us.anthropic.claude-haiku-4-5-20251001-v1:0"),
            ("gemini-2.0-flash", "models/gemini-2.0-flash-001"),
            ("qwen/qwen3-32b:free", "qwen/qwen3-32b-04-28"),
            ("qwen3", "qwen3:8b"),
            ("llama3.1:8b", "Meta-Llama-3.1-8B"),
            (
                "Qwen3-32B",
                "C:\\models\\Qwen_Qwen3-32B-Q4_K_M-00001-of-00002.gguf",
            ),
            ("Qwen3-32B", "unsloth/Qwen3-32B-GGUF:UD-Q4_K_XL"),
            ("Qwen3-32B", "/models/Qwen3-32B/ggml-model-f16.gguf"),
            (
                "Qwen/Qwen3-8B",
                "/hub/models--Qwen--Qwen3-8B/snapshots/b968826d9c46dd6066d109eabc6255188de91218/",
            ),
            ("model", "model.gguf"),
        ] {
            assert!(!reported(model, "").is_other_than(asked), "{asked}, {model}");
        }
    }

    #[test]
    fn similar_names_are_other_models() {
        for (a, b) in [
            ("m", "tiny-1b.gguf"),
            ("Qwen3-32B", "model.gguf"),
            ("gpt-4o", "gpt-4o-mini-2024-07-18"),
            ("gpt-4", "gpt-4.1"),
            ("gpt-4.5", "gpt-5.4"),
            ("gpt-4o-2024-05-13", "gpt-4o-2024-08-06"),
            ("claude-sonnet-4", "claude-sonnet-4-5-20250929"),
            ("qwen3:8b", "qwen3:32b"),
            ("Qwen3-6B", "Qwen3-0.6B"),
            ("Qwen2.5-7B", "Qwen2.5-7B-Instruct"),
            ("Qwen3-8B", "Qwen3-8B/step-100"),
            ("step-100", "step-1000"),
            ("step-1000", "step-2000"),
            ("coder-Q8_0", "coder-Q4_K_M.gguf"),
            ("coder-bf16-step-100", "coder-bf16-step-200"),
        ] {
            assert!(
                reported(b, "").is_other_than(a) && reported(a, "").is_other_than(b),
                "{a}, {b}"
            );
        }
    }

    #[test]
    fn path_counts_only_with_another_size() {
        for (root, is_other) in [
            ("/model", false),
            ("out/32b-sft", false),
            ("Qwen/Qwen3-0.6B", true),
        ] {
            assert_eq!(
                reported("Qwen3-32B", root).is_other_than("Qwen3-32B"),
                is_other,
                "{root}"
            );
        }
    }

    #[test]
    fn long_texts_are_bounded_and_stay_distinct() {
        let [a, b] = ["a", "b"].map(|first| sanitized(&format!("{first}{}\x1b\"\u{202e}", "é".repeat(999))));
        assert!(a != b && a.len() <= TEXT_BYTES_MAX && a.ends_with("é???"), "{a}");
        assert_eq!(sanitized(&a), a);
    }
}

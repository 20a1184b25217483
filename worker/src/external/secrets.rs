//! Recognises secrets, which a method does not get in its variables, and which the copy of its source leaves out.

use std::ffi::OsStr;

use roundhouse_runtime::endpoint::KeySource;

use crate::llm::key::{ApiKey, KeyFile};

/// A variable is withheld from the method if its name has one of these words.
const SECRET_WORDS: [&str; 6] = ["KEY", "APIKEY", "TOKEN", "SECRET", "PASSWORD", "CREDENTIALS"];
/// A shorter value, such as `EMPTY`, would be found in harmless files.
const SECRET_CHARS_MIN: usize = 16;
/// How the keys of vendors begin. Many share `sk-`, among them OpenAI, Anthropic, DeepSeek and OpenRouter.
const KEY_PREFIXES: [&str; 14] = [
    "sk-",
    "sk_",
    "AIza",
    "gsk_",
    "xai-",
    "hf_",
    "pplx-",
    "nvapi-",
    "csk-",
    "fw_",
    "tgp_",
    "AKIA",
    "ghp_",
    "github_pat_",
];
/// The length of the keys of Azure and Mistral, which have no prefix.
const BARE_KEY_CHARS_MIN: usize = 32;
/// The end of the first line of a private key in the PEM format.
const PRIVATE_KEY_MARK: &str = "PRIVATE KEY-----";

/// Searches files for the secrets of this process, and for anything that looks like a vendor's key.
pub struct SecretScreen {
    values: Vec<String>,
}

impl SecretScreen {
    /// Collects the values of the withheld variables, and the run's `keys`.
    pub fn new<'a>(keys: impl Iterator<Item = &'a KeySource>) -> Self {
        let mut values: Vec<String> = std::env::vars_os()
            .filter(|(name, _)| is_withheld(name))
            .map(|(_, value)| value.to_string_lossy().trim().to_owned())
            .collect();
        values.extend(keys.filter_map(read_key).map(ApiKey::into_text));

        values.retain(|value| value.chars().count() >= SECRET_CHARS_MIN);
        Self { values }
    }

    /// Whether a path has a word for which a variable would be withheld, in the singular or the plural.
    pub fn is_secret_name(path: &str) -> bool {
        let mut spaced = String::new();
        for letter in path.chars() {
            if letter.is_ascii_uppercase() && spaced.ends_with(|last: char| last.is_ascii_lowercase()) {
                spaced.push(' ');
            }
            spaced.push(letter);
        }

        let singular = |word: &str| word.trim_end_matches(['s', 'S']).to_ascii_uppercase();
        let secret_words = SECRET_WORDS.map(singular);
        spaced
            .split(|c: char| !c.is_ascii_alphabetic())
            .any(|word| secret_words.contains(&singular(word)))
    }

    /// Whether a file holds a secret.
    pub fn finds_secret_in(&self, content: &[u8]) -> bool {
        // Without its zero bytes, UTF-16 reads like ASCII.
        let text = String::from_utf8_lossy(content).replace('\0', "");
        let mut words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '-' && c != '_');

        self.values.iter().any(|value| text.contains(value))
            || text.contains(PRIVATE_KEY_MARK)
            || words.any(is_vendor_key)
            || text.lines().any(assigns_key)
    }
}

/// Whether a variable may hold a secret, or lead a client to a model server or to the coordinator.
pub(super) fn is_withheld(name: &OsStr) -> bool {
    let name = name.to_string_lossy().to_ascii_uppercase();
    name.split('_').any(|word| SECRET_WORDS.contains(&word))
        || name.ends_with("_BASE_URL")
        || name.ends_with("_API_BASE")
        || roundhouse_runtime::access::VARIABLES.contains(&name.as_str())
}

fn read_key(source: &KeySource) -> Option<ApiKey> {
    match source {
        KeySource::Variable(name) => ApiKey::parse(&std::env::var(name).ok()?).ok(),
        KeySource::File(path) if path.is_file() => Some(KeyFile::read(path).ok()?.key),
        // Reading a pipe would take the key from the worker.
        KeySource::File(_) => None,
    }
}

/// Whether a line such as `api_key = "..."` has a key without a prefix.
fn assigns_key(line: &str) -> bool {
    let is_key = |word: &str| word.len() >= BARE_KEY_CHARS_MIN && word.contains(|c: char| c.is_ascii_digit());
    line.split(|c: char| !c.is_ascii_alphanumeric()).any(is_key) && SecretScreen::is_secret_name(line)
}

fn is_vendor_key(word: &str) -> bool {
    KEY_PREFIXES.iter().any(|prefix| {
        let rest = word.strip_prefix(prefix).unwrap_or_default();
        // A name such as `hf_model_name_or_path` consists of short words.
        let is_identifier =
            prefix.ends_with('_') && rest.split('_').all(|part| part.len() < SECRET_CHARS_MIN);
        rest.len() >= SECRET_CHARS_MIN && !is_identifier
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_told_from_ordinary_words() {
        let screen = SecretScreen { values: Vec::new() };
        let random = "a1B2".repeat(6);

        for (text, is_secret) in [
            (format!("client('sk-proj-{random}')"), true),
            (format!("login(token=\"hf_{random}\")"), true),
            (format!("AZURE_API_KEY = '{random}{random}'"), true),
            (format!("commit = '{random}{random}'"), false),
            (format!("task-{random}"), false),
            ("hf_model_name_or_path = 'sk-...'".to_owned(), false),
        ] {
            let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
            assert_eq!(screen.finds_secret_in(text.as_bytes()), is_secret, "{text}");
            assert_eq!(screen.finds_secret_in(&utf16), is_secret, "{text}");
        }
    }

    #[test]
    fn only_whole_words_make_a_name_secret() {
        let names = [
            "api-keys.txt",
            "Secrets/a.py",
            "openaiKey2.txt",
            "tokenizer.py",
            "monkey.md",
        ];
        assert_eq!(
            names.map(SecretScreen::is_secret_name),
            [true, true, true, false, false]
        );
    }
}

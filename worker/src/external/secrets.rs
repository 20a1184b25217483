//! Keeps secrets from a method's variables, from the copy of its source, and from its log.

use std::ffi::OsStr;
use std::ops::Range;

use roundhouse_runtime::endpoint::{HEADERS_VARIABLE_ENDING, KeySource};
use roundhouse_text::secrets::{
    BARE_KEY_CHARS_MIN, MASK, SECRET_WORDS, find_keys, has_vendor_key, is_secret_name, mask,
};

use crate::llm::headers::CustomHeaders;
use crate::llm::key::{ApiKey, KeyFile};

/// A shorter value, such as `EMPTY`, would be found in harmless files.
const SECRET_CHARS_MIN: usize = 16;
/// How much of an escape sequence, such as `\u001b` or `%20`, can stick to the beginning of a key.
const ESCAPE_CHARS_MAX: usize = 5;
/// The end of the first line of a private key in the PEM format.
const PRIVATE_KEY_MARK: &str = "PRIVATE KEY-----";
/// The names of settings that hold a secret, although the same words are harmless elsewhere.
const OTHER_SECRET_SETTINGS: [&str; 3] = ["authorization", "pass", "passwd"];
/// The values of a setting that hold no secret.
const EMPTY_VALUES: [&str; 7] = ["true", "false", "null", "~", "\"\"", "''", "[]"];

/// Searches files for the secrets of this process, and for anything that looks like a vendor's key.
pub struct SecretScreen {
    values: Vec<String>,
}

impl SecretScreen {
    /// Collects the values of the withheld variables, and the run's `keys`.
    pub fn new<'a>(keys: impl Iterator<Item = &'a KeySource>) -> Self {
        let mut values = values_of(is_withheld);
        let keys = keys.filter_map(read_key).map(ApiKey::into_text);
        values.extend(keys.filter(|key| key.len() >= SECRET_CHARS_MIN));

        Self { values }
    }

    /// Whether a text holds a secret.
    pub fn finds_secret_in(&self, text: &str) -> bool {
        self.values.iter().any(|value| text.contains(value))
            || text.contains(PRIVATE_KEY_MARK)
            || has_vendor_key(text)
            || text.lines().any(assigns_key)
    }
}

/// Masks the secrets in a method's log.
#[derive(Clone)]
pub(super) struct LogMask {
    values: Vec<String>,
}

impl LogMask {
    /// Collects the values of the variables whose names suggest a secret, and the worker's `keys`.
    pub(super) fn new(keys: impl Iterator<Item = String>) -> Self {
        let mut values = values_of(may_hold_secret);
        values.extend(keys);
        Self { values }
    }

    /// Also masks the words of `text` that look like keys.
    pub(super) fn with_keys_in(&self, text: &str) -> Self {
        let mut extended = self.clone();
        let keys = find_keys(text).map(|key| text[key].to_owned());
        extended.values.extend(keys);
        extended
    }

    pub(super) fn apply(&self, log: &str) -> String {
        let mut log = log.to_owned();
        for value in &self.values {
            log = log.replace(value, MASK);
        }

        log.split_inclusive('\n')
            .map(|line| mask(line, secrets_in_line(line)))
            .collect()
    }
}

/// Finds the keys with a vendor's prefix, and the random words that follow a secret's name. A hash alone stays readable.
fn secrets_in_line(line: &str) -> impl Iterator<Item = Range<usize>> {
    let mut searched_to = 0;
    let mut has_name = false;

    find_keys(line).filter(move |key| {
        let before = &line[searched_to..key.start];
        let is_header = before.contains("Bearer") || before.to_ascii_lowercase().contains("authorization");
        has_name = has_name || is_secret_name(before) || is_header;
        searched_to = key.end;

        let mut starts = key.start..=key.start + ESCAPE_CHARS_MAX;
        has_name || starts.any(|start| has_vendor_key(&line[start..key.end]))
    })
}

/// Whether a URL in the text has a password, as in `postgres://me:secret@host`.
pub fn has_url_with_password(text: &str) -> bool {
    text.split("://").skip(1).any(|url| {
        let mut parts = url.split(|c: char| c == '/' || c.is_whitespace());
        let user = parts.next().and_then(|authority| authority.rsplit_once('@'));
        user.is_some_and(|(user, _)| user.contains(':'))
    })
}

/// Whether a YAML or TOML file gives a text to a secret's name. It reads lines, since a parser would skip the comments.
pub fn sets_secret(settings: &str) -> bool {
    settings.lines().any(|line| {
        let is_secret_table = line.starts_with('[') && !line.contains(' ') && is_secret_name(line);
        let mut separators = line.match_indices([':', '=']);
        is_secret_table || separators.any(|(at, _)| is_secret_setting(&line[..at], &line[at + 1..]))
    })
}

/// `before` and `after` are the two sides of a `:` or a `=`. A value that is missing there follows on the next lines.
fn is_secret_setting(before: &str, after: &str) -> bool {
    let is_in_name = |c: char| c.is_ascii_alphanumeric() || "_-.".contains(c);
    let before = before.trim_end_matches([' ', '\t', '"', '\'']);
    let name = before.rsplit(|c| !is_in_name(c)).next().unwrap_or_default();
    let is_other_word = OTHER_SECRET_SETTINGS
        .iter()
        .any(|word| name.eq_ignore_ascii_case(word));
    if !is_secret_name(name) && !is_other_word {
        return false;
    }

    let value = after.split([',', '}', '#']).next().unwrap_or_default().trim();
    let is_empty = EMPTY_VALUES.iter().any(|empty| value.eq_ignore_ascii_case(empty));
    // `max_tokens` is a count, but a password may be all digits.
    let is_count =
        value.replace('_', "").parse::<f64>().is_ok() && !name.to_ascii_lowercase().contains("password");
    !is_empty && !is_count
}

/// Whether a variable may hold a secret, or lead a client to a model server or to the coordinator.
pub(super) fn is_withheld(name: &OsStr) -> bool {
    let capitals = name.to_string_lossy().to_ascii_uppercase();
    may_hold_secret(name)
        || capitals.ends_with("_BASE_URL")
        || capitals.ends_with("_API_BASE")
        || roundhouse_runtime::access::VARIABLES.contains(&capitals.as_str())
}

fn may_hold_secret(variable: &OsStr) -> bool {
    let capitals = variable.to_string_lossy().to_ascii_uppercase();
    capitals.split('_').any(|word| SECRET_WORDS.contains(&word)) || holds_headers(variable)
}

fn holds_headers(variable: &OsStr) -> bool {
    let capitals = variable.to_string_lossy().to_ascii_uppercase();
    capitals.ends_with(HEADERS_VARIABLE_ENDING)
}

/// Returns the values of the variables whose names match, and those of the headers in them, unless they are short.
fn values_of(matches: fn(&OsStr) -> bool) -> Vec<String> {
    let mut values = Vec::new();

    for (name, value) in std::env::vars_os().filter(|(name, _)| matches(name)) {
        let value = value.to_string_lossy();
        match CustomHeaders::parse(&value) {
            Ok(headers) if holds_headers(&name) => {
                values.extend(headers.values().into_iter().map(str::to_owned));
            }
            Ok(_) | Err(_) => values.push(value.trim().to_owned()),
        }
    }

    values.retain(|value| value.chars().count() >= SECRET_CHARS_MIN);
    values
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
    line.split(|c: char| !c.is_ascii_alphanumeric()).any(is_key) && is_secret_name(line)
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
            assert_eq!(screen.finds_secret_in(&text), is_secret, "{text}");
        }
    }

    #[test]
    fn log_loses_only_its_secrets() {
        let random = "a1B2".repeat(6);
        let known = vec!["our-own-key".to_owned()];
        let mask = LogMask { values: known };

        for (line, masked) in [
            ("using our-own-key now", "using *** now"),
            ("sk-RANDOM", "***"),
            ("'a\\nsk-RANDOM' \u{1b}[31msk-RANDOM", "'a\\***' \u{1b}[***"),
            ("{'Authorization': 'RANDOM'}", "{'Authorization': '***'}"),
            (
                "{'api_keys': ['RANDOM', 'RANDOM']}",
                "{'api_keys': ['***', '***']}",
            ),
            ("Authorization: Bearer RANDOM", "Authorization: Bearer ***"),
            ("max_tokens=9\ncommit RANDOM\n", "max_tokens=9\ncommit RANDOM\n"),
        ] {
            let line = line.replace("RANDOM", &random);
            assert_eq!(mask.apply(&line), masked.replace("RANDOM", &random));
        }
    }

    #[test]
    fn only_texts_of_secret_names_count() {
        for harmful in [
            "api_key: abc",
            "db:\n  - {user: me, \"dbPassword\": 'x'}",
            "# token = \"old\"",
            "password = 123456",
            "api_keys:\n  - abc",
            "[model.credentials]\nuser = 'me'",
            "Authorization: Bearer abc",
            "env: [MY_KEY=abc]",
        ] {
            assert!(sets_secret(harmful), "{harmful}");
        }

        for harmless in [
            "max_tokens: 4096  # for the plan",
            "max_tokens = 4_096\napi_key = \"\"",
            "{api_key: null, count_tokens: true}",
            "prompt: |\n  Key points: find the key idea: then write it.",
            "tokenizer: gpt2",
        ] {
            assert!(!sets_secret(harmless), "{harmless}");
        }
    }

    #[test]
    fn password_is_told_from_a_port() {
        assert!(has_url_with_password("cache: redis://:hunter2@host/0"));
        assert!(!has_url_with_password("http://host:80/@me ssh://git@host:22"));
    }
}

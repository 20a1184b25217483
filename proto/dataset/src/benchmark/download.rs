//! The `[download]` and `[variants]` tables of `benchmark.toml`, which locate a benchmark's data.
//!
//! The names in these tables, and those in the Hugging Face hub's file listings, are used in local paths. This module
//! therefore validates all of them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use jiff::civil::Date;
use roundhouse_proto::Digest;
use roundhouse_text::quote::quoted;
use serde::Deserialize;

use super::environment::is_made_of;
use super::manifest::SpannedString;
use super::protocol::ProtocolKeys;
use crate::ProblemSelection;

/// The maximum length of a path or pattern, in bytes.
const PATH_BYTES_MAX: usize = 512;

/// The Hugging Face hub repository that holds the variants' files.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DownloadSource {
    /// The repository name, such as `openai/openai_humaneval`.
    #[serde(deserialize_with = "repository")]
    pub repository: String,
    /// A commit, branch or tag.
    #[serde(default = "main", deserialize_with = "revision")]
    pub revision: String,
}

/// The variants of a benchmark, keyed by name. At most one of them is the default.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(try_from = "BTreeMap<String, BenchmarkVariant>")]
pub struct BenchmarkVariants(BTreeMap<String, BenchmarkVariant>);

/// A set of problems that is selected by the name after the colon in `BENCHMARK:VARIANT`.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(try_from = "VariantTable")]
pub struct BenchmarkVariant {
    /// A short description.
    pub about: String,
    /// Whether this variant is used when no variant is specified.
    pub is_default: bool,
    /// The location of the variant's rows.
    pub data: VariantSource,
    /// The repository to download this variant from, instead of the benchmark's repository.
    pub download: Option<DownloadSource>,
    /// The number of problems.
    pub problems: Option<u32>,
    /// The total size of the variant's files.
    pub bytes: Option<u64>,
    /// A caveat for all users of the variant, such as a flaw in its tests.
    pub warning: Option<String>,
    /// The first day of the variant's date range. Problems from earlier contests are excluded.
    pub since: Option<Date>,
    /// The last day of the variant's date range.
    pub until: Option<Date>,
    /// The file that lists the examples of the statements.
    pub examples: Option<SpannedString>,
    /// The file that lists the checkers of single problems.
    pub checkers: Option<SpannedString>,
    /// The protocol keys that this variant overrides.
    pub(super) protocol: Option<ProtocolKeys>,
}

impl BenchmarkVariant {
    /// Returns the selection that restricts rows to the variant's date range.
    pub fn window(&self) -> ProblemSelection<'static> {
        ProblemSelection {
            since: self.since,
            until: self.until,
            ..ProblemSelection::default()
        }
    }
}

/// The location of a variant's rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VariantSource {
    /// Paths or patterns in the [`DownloadSource`] repository, or in the benchmark's directory if there is no repository.
    Files(Vec<String>),
    /// A single file that is hosted outside the Hugging Face hub.
    Url {
        /// The file's URL, which ends with a file name.
        url: String,
        /// The file's checksum.
        sha256: Digest,
        /// The file's size.
        bytes: u64,
    },
}

impl BenchmarkVariants {
    /// Returns the variants, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &BenchmarkVariant)> + Clone {
        self.0.iter().map(|(name, variant)| (name.as_str(), variant))
    }

    /// The variant with this name.
    pub fn named(&self, name: &str) -> Option<&BenchmarkVariant> {
        self.0.get(name)
    }
}

impl TryFrom<BTreeMap<String, BenchmarkVariant>> for BenchmarkVariants {
    type Error = String;

    fn try_from(mut variants: BTreeMap<String, BenchmarkVariant>) -> Result<Self, String> {
        if let Some(name) = variants.keys().find(|name| !is_word(name)) {
            return Err(format!(
                "a variant is called {}; expected a name of letters, digits, `.`, `-` and `_`",
                quoted(name)
            ));
        }

        if variants.len() == 1 {
            variants.values_mut().for_each(|only| only.is_default = true);
        }

        match variants.values().filter(|variant| variant.is_default).count() {
            0 | 1 => Ok(Self(variants)),
            defaults => Err(format!(
                "expected `default = true` in at most one of the variants, found it in {defaults}"
            )),
        }
    }
}

/// The raw TOML form of a variant.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct VariantTable {
    #[serde(default)]
    about: String,
    #[serde(default)]
    default: bool,
    #[serde(default, deserialize_with = "files")]
    files: Vec<String>,
    #[serde(default, deserialize_with = "url")]
    url: Option<String>,
    sha256: Option<Digest>,
    download: Option<DownloadSource>,
    problems: Option<u32>,
    bytes: Option<u64>,
    warning: Option<String>,
    examples: Option<SpannedString>,
    checkers: Option<SpannedString>,
    #[serde(default, deserialize_with = "date")]
    since: Option<Date>,
    #[serde(default, deserialize_with = "date")]
    until: Option<Date>,
    protocol: Option<ProtocolKeys>,
}

impl TryFrom<VariantTable> for BenchmarkVariant {
    type Error = &'static str;

    fn try_from(table: VariantTable) -> Result<Self, Self::Error> {
        let data = match (&table.files[..], table.url, table.sha256, table.bytes) {
            ([_, ..], None, None, _) => VariantSource::Files(table.files),
            ([], Some(url), Some(sha256), Some(bytes)) => VariantSource::Url { url, sha256, bytes },
            _ => return Err("expected either `files`, or `url` with `sha256` and `bytes`"),
        };
        if table.since.unwrap_or(Date::MIN) > table.until.unwrap_or(Date::MAX) {
            return Err("expected `until` on or after `since`");
        }

        Ok(Self {
            about: table.about,
            is_default: table.default,
            data,
            download: table.download,
            problems: table.problems,
            bytes: table.bytes,
            warning: table.warning,
            examples: table.examples,
            checkers: table.checkers,
            since: table.since,
            until: table.until,
            protocol: table.protocol,
        })
    }
}

/// Whether a path contains the wildcard `*`, which matches any text without `/`.
pub fn is_pattern(path: &str) -> bool {
    path.contains('*')
}

/// Returns the paths in `listing` that match `files`. The paths follow the order of `files`, and each pattern's matches
/// are sorted. The result has no duplicates, and no path can escape its base directory.
///
/// # Errors
/// The error is the first entry of `files` that matches nothing.
pub fn expand<'f>(files: &'f [String], listing: &[String]) -> Result<Vec<String>, &'f str> {
    let mut paths = Vec::new();
    for file in files {
        let mut matching: Vec<String> = listing
            .iter()
            .filter(|path| is_path(path) && matches(file, path))
            .cloned()
            .collect();
        if matching.is_empty() {
            return Err(file);
        }

        matching.sort();
        matching.dedup();
        matching.retain(|path| !paths.contains(path));
        paths.extend(matching);
    }
    Ok(paths)
}

/// Returns the files below `directory` that match `pattern`, in no particular order.
pub fn files_in(directory: &Path, pattern: &str) -> Vec<PathBuf> {
    let mut paths = vec![directory.to_owned()];
    for segment in pattern.split('/') {
        paths = paths.iter().flat_map(|path| children(path, segment)).collect();
    }
    paths.retain(|path| path.is_file());
    paths
}

fn children(directory: &Path, pattern: &str) -> Vec<PathBuf> {
    if !is_pattern(pattern) {
        return vec![directory.join(pattern)];
    }
    let Ok(entries) = directory.read_dir() else {
        return Vec::new();
    };

    let mut paths = Vec::new();
    for entry in entries.flatten() {
        if let Some(name) = entry.file_name().to_str()
            && matches(pattern, name)
        {
            paths.push(entry.path());
        }
    }
    paths
}

/// Whether `path` matches `pattern`.
pub fn matches(pattern: &str, path: &str) -> bool {
    let patterns = pattern.split('/');
    let segments = path.split('/');
    if patterns.clone().count() != segments.clone().count() {
        return false;
    }

    patterns
        .zip(segments)
        .all(|(pattern, segment)| segment_matches(pattern, segment))
}

fn segment_matches(pattern: &str, segment: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else {
        return pattern == segment;
    };
    let (middle, end) = rest.rsplit_once('*').unwrap_or(("", rest));

    let Some(mut unmatched) = segment
        .strip_prefix(start)
        .and_then(|rest| rest.strip_suffix(end))
    else {
        return false;
    };
    for part in middle.split('*') {
        match unmatched.split_once(part) {
            Some((_, after)) => unmatched = after,
            None => return false,
        }
    }
    true
}

/// Whether `text` is a relative path that stays inside its directory and is safe to print.
fn is_path(text: &str) -> bool {
    let is_name = |name: &str| !matches!(name, "" | "." | "..");
    text.len() <= PATH_BYTES_MAX && text.split('/').all(is_name) && !text.contains(char::is_control)
}

fn is_word(text: &str) -> bool {
    is_made_of(text, ".-_")
}

fn main() -> String {
    "main".to_owned()
}

fn repository<'de, D: serde::Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    let is_name = |text: &str| text.splitn(2, '/').all(is_word);
    checked(
        String::deserialize(from)?,
        is_name,
        "a repository such as `openai/openai_humaneval`",
    )
}

fn revision<'de, D: serde::Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    checked(String::deserialize(from)?, is_path, "a commit, a branch or a tag")
}

fn files<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
    let files = Vec::<String>::deserialize(from)?.into_iter();
    files
        .map(|file| checked(file, is_path, "a relative path without `.` and `..`"))
        .collect()
}

pub(super) fn url<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    let is_url = |text: &str| {
        let rest = text.strip_prefix("https://").or(text.strip_prefix("http://"));
        let parts = rest.and_then(|rest| rest.rsplit_once('/'));
        parts.is_some_and(|(_, name)| is_word(name)) && !text.contains(['@', '?', '#'])
    };
    let expected =
        "an `https` or `http` address that ends with the name of a file, without a password or a query";
    checked(String::deserialize(from)?, is_url, expected).map(Some)
}

fn date<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Option<Date>, D::Error> {
    let text = match toml::Value::deserialize(from)? {
        toml::Value::String(text) => text,
        toml::Value::Datetime(date) => date.to_string(),
        _ => String::new(),
    };
    let expected = |_| serde::de::Error::custom("expected a date such as 2024-08-01");
    text.parse().map(Some).map_err(expected)
}

fn checked<E: serde::de::Error>(
    text: String,
    is_valid: impl Fn(&str) -> bool,
    expected: &str,
) -> Result<String, E> {
    if !is_valid(&text) {
        return Err(E::custom(format!("expected {expected}, found {}", quoted(&text))));
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(texts: &[&str]) -> Vec<String> {
        texts.iter().map(|text| (*text).to_owned()).collect()
    }

    #[test]
    fn patterns_expand_to_sorted_safe_paths() {
        let listing = texts(&[
            "data/test-1.parquet",
            "data/test-0.parquet",
            "data/testing-0.parquet",
            "data/test-0.parquet.md",
            "data/test-/../../x.parquet",
            "../test-2.parquet",
            "a.jsonl",
        ]);
        assert_eq!(
            expand(
                &texts(&["a.jsonl", "*/test-*.parquet", "d*t*/test-0.parquet"]),
                &listing
            ),
            Ok(texts(&["a.jsonl", "data/test-0.parquet", "data/test-1.parquet"]))
        );
        assert_eq!(
            expand(&texts(&["a.jsonl", "*.parquet"]), &listing),
            Err("*.parquet")
        );
        assert!(!matches("ab*ba", "aba"));
    }

    #[test]
    fn invalid_variants_produce_specific_errors() {
        for (text, expected) in [
            (
                "a = { files = ['../x'] }",
                "expected a relative path without `.` and `..`, found `../x`",
            ),
            (
                "a = { files = ['/etc/x'] }",
                "expected a relative path without `.` and `..`, found `/etc/x`",
            ),
            (
                "a = { problems = 3 }",
                "expected either `files`, or `url` with `sha256` and `bytes`",
            ),
            (
                "a = { url = 'https://x.example/a.gz' }",
                "expected either `files`, or `url` with `sha256` and `bytes`",
            ),
            (
                "a = { files = ['x'], default = true }\nb = { files = ['y'], default = true }",
                "expected `default = true` in at most one of the variants, found it in 2",
            ),
            (
                "a = { files = ['x'], since = 2024 }",
                "expected a date such as 2024-08-01",
            ),
            (
                "a = { files = ['x'], since = 2024-08-02, until = '2024-08-01' }",
                "expected `until` on or after `since`",
            ),
            (
                "'a/b' = { files = ['x'] }",
                "a variant is called `a/b`; expected a name of letters, digits, `.`, `-` and `_`",
            ),
        ] {
            let read = toml::from_str::<BenchmarkVariants>(text).map_err(|error| error.message().to_owned());
            assert_eq!(read, Err(expected.to_owned()));
        }
    }
}

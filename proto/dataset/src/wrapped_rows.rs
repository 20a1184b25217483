//! Recognises a JSON file whose rows are a list inside an object, so that its refusal can say how to extract them.
//!
//! Such a file is never read as it is, because only the user knows whether the list is the right one.

use std::path::Path;

use roundhouse_proto::shell::shell_word;
use roundhouse_text::quote::{QUOTED_CHARS_MAX, plain};

use crate::Compression;
use crate::container::DataFile;
use crate::error::{DatasetError, display_path};
use crate::statement_fields::has_statement;
use crate::test_fields::sounds_like_tests;
use crate::value::{JsonObject, RowValue};

/// An object with more lists than this has one for each problem, and not one for each split.
const SPLITS_MAX: usize = 4;

/// A list of rows inside a file's object.
struct InnerRows<'d> {
    /// The key in the file's object.
    key: &'d str,
    /// The filter for `jq` that yields the rows.
    filter: String,
}

/// Returns the refusal of a file whose problems are inside an object. `None` for any other file.
pub(crate) fn for_problems(file: &DataFile) -> Option<DatasetError> {
    let document = file.document().ok()?;
    // The tests of a single problem may have descriptions too.
    let holds_tests = |key: &str| has_statement(&document) && sounds_like_tests(key);
    refusal(file, &document, |key, row| {
        has_statement(row) && !holds_tests(key)
    })
}

/// Returns the refusal of a file whose samples are inside an object, unless that object `is_sample` itself.
pub(crate) fn for_samples(file: &DataFile, is_sample: impl Fn(&JsonObject) -> bool) -> Option<DatasetError> {
    let document = file.document().ok().filter(|document| !is_sample(document))?;
    refusal(file, &document, |_, row| is_sample(row)).or_else(|| refusal(file, &document, |_, _| true))
}

/// Returns the shell command that writes the rows that `filter` yields to a new file in the working directory.
pub(crate) fn command(path: &Path, compression: Compression, filter: &str) -> String {
    let source = shell_word(&display_path(path));
    let stem = path.file_prefix().unwrap_or_default();
    let target = shell_word(&format!("{}-rows.jsonl", display_path(stem.as_ref())));
    let filter = shell_word(filter);

    match compression {
        Compression::None => format!("jq -c {filter} {source} > {target}"),
        Compression::Gzip => format!("gzip -dc {source} | jq -c {filter} > {target}"),
        Compression::Zstd => format!("zstd -dc {source} | jq -c {filter} > {target}"),
    }
}

/// Names every list, at most two keys deep, whose key and first item satisfy `is_row`. Choosing one of them could drop the
/// failed samples, which some tools list apart.
fn refusal(
    file: &DataFile,
    document: &JsonObject,
    is_row: impl Fn(&str, &JsonObject) -> bool,
) -> Option<DatasetError> {
    let mut found = lists_in(document, &is_row);
    if found.len() > SPLITS_MAX {
        return None;
    }

    for (key, value) in &document.0 {
        let RowValue::Object(inner) = value else {
            continue;
        };

        let lists = lists_in(inner, &is_row);
        if lists.len() > SPLITS_MAX {
            found.push(InnerRows {
                key,
                filter: format!("{}[][]", step(key)),
            });
        } else {
            found.extend(lists.into_iter().map(|list| InnerRows {
                key,
                filter: format!("{}{}", step(key), list.filter),
            }));
        }
    }

    if found.is_empty() {
        return None;
    }

    let mut keys: Vec<String> = found.iter().map(|list| list.key.to_owned()).collect();
    keys.dedup();
    let filters: Vec<&str> = found.iter().map(|list| list.filter.as_str()).collect();
    Some(DatasetError::WrappedRows {
        path: file.path.clone(),
        keys,
        command: command(&file.path, file.compression, &filters.join(", ")),
        has_several_lists: found.len() > 1,
    })
}

fn lists_in<'d>(object: &'d JsonObject, is_row: &impl Fn(&str, &JsonObject) -> bool) -> Vec<InnerRows<'d>> {
    let mut lists = Vec::new();
    for (key, value) in &object.0 {
        if let RowValue::List(items) = value
            && let Some(RowValue::Object(first)) = items.first()
            && is_row(key, first)
        {
            lists.push(InnerRows {
                key,
                filter: format!("{}[]", step(key)),
            });
        }
    }
    lists
}

/// Returns the filter for `jq` that looks up `key`.
fn step(key: &str) -> String {
    if key.is_ascii() && crate::rows::is_name(key) {
        return format!(".{}", plain(key, QUOTED_CHARS_MAX));
    }
    format!(".{}", serde_json::Value::from(plain(key, QUOTED_CHARS_MAX)))
}

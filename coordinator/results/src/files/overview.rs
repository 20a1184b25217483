//! overview.jsonl, a cache of the page data for a large run. With it, the pages do not have to parse the run's programs
//! and outputs.
//!
//! The file's first line identifies the summary.json that it was built from, and its second line is a [`RunData`]. If
//! the first line does not match the current summary.json, readers use summary.json instead.

use std::io::{self, BufRead, Read};

use bytes::Bytes;
use roundhouse_proto::Digest;

use crate::model::run_data::RunData;

/// The file name of the overview.
pub const OVERVIEW_FILE: &str = "overview.jsonl";
/// No overview is written if summary.json is smaller than this, because parsing it then takes only a few milliseconds.
const SUMMARY_BYTES_MIN: u64 = 2 << 20;
/// summary.json is identified by its length and its first `HEAD_BYTES` bytes, which contain the score and the times.
const HEAD_BYTES: u64 = 4 << 10;
/// The format version of the overview's second line. Increment it when [`RunData`] changes.
const VERSION: u32 = 12;

/// Builds the overview from the contents of summary.json and ledger.jsonl. Returns `None` for a small run.
pub fn build(summary: &[u8], ledger: &[u8]) -> Option<Bytes> {
    encode(summary, summary.len() as u64, || {
        RunData::parse(summary, ledger).ok()
    })
}

/// Builds the overview of a summary.json that has `summary_bytes` bytes. Returns `None` for a small run.
pub(crate) fn encode(
    summary: impl Read,
    summary_bytes: u64,
    data: impl FnOnce() -> Option<RunData>,
) -> Option<Bytes> {
    if summary_bytes < SUMMARY_BYTES_MIN {
        return None;
    }

    let mut file = first_line(summary, summary_bytes).ok()?.into_bytes();
    serde_json::to_writer(&mut file, &data()?).ok()?;
    file.push(b'\n');
    Some(file.into())
}

/// Returns the `overview` reader, positioned at its second line, if the overview was built from `summary`.
pub fn matching<R: BufRead>(mut overview: R, summary: impl Read, summary_bytes: u64) -> Option<R> {
    let expected = first_line(summary, summary_bytes).ok()?;
    let mut found = vec![0; expected.len()];
    overview.read_exact(&mut found).ok()?;
    (found == expected.as_bytes()).then_some(overview)
}

/// Reads the second line of an overview. Returns `None` if it is damaged.
pub fn read(mut line: impl Read) -> Option<RunData> {
    let mut text = String::new();
    line.read_to_string(&mut text).ok()?;

    let mut data: RunData = serde_json::from_str(&text).ok()?;
    data.upgrade();
    Some(data)
}

fn first_line(summary: impl Read, bytes: u64) -> io::Result<String> {
    let mut head = Vec::new();
    summary.take(HEAD_BYTES).read_to_end(&mut head)?;
    let head = Digest::compute(&head);
    Ok(format!(
        "{{\"version\":{VERSION},\"summary_bytes\":{bytes},\"summary_head\":\"{head}\"}}\n"
    ))
}

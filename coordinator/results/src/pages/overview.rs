//! overview.jsonl: what the pages need of a large run, so that they do not parse its programs and outputs.
//!
//! The first line identifies the summary.json that the file was made from; the second is a [`RunData`]. A reader that
//! expects another first line reads summary.json instead.

use std::io::{self, BufRead, Read};

use bytes::Bytes;
use roundhouse_proto::Digest;

use super::run_data::RunData;

/// Name of the file.
pub const OVERVIEW_FILE: &str = "overview.jsonl";
/// A smaller summary.json is read in a few milliseconds, and has no overview.
const SUMMARY_BYTES_MIN: usize = 2 << 20;
/// Bytes at the beginning of summary.json that identify it, with its length: they have the score and the times.
const HEAD_BYTES: u64 = 4 << 10;
/// Version of the second line; to be raised when [`RunData`] changes.
const VERSION: u32 = 2;

/// The file for the bytes of summary.json and ledger.jsonl; None for a small run.
pub fn of(summary: &[u8], ledger: &[u8]) -> Option<Bytes> {
    if summary.len() < SUMMARY_BYTES_MIN {
        return None;
    }
    let mut file = first_line(summary, summary.len() as u64).ok()?.into_bytes();
    serde_json::to_writer(&mut file, &RunData::parse(summary, ledger).ok()?).ok()?;
    file.push(b'\n');
    Some(file.into())
}

/// The second line of an overview, if it was made from this summary.json.
pub fn matching<R: BufRead>(mut overview: R, summary: impl Read, summary_bytes: u64) -> Option<R> {
    let expected = first_line(summary, summary_bytes).ok()?;
    let mut found = vec![0; expected.len()];
    overview.read_exact(&mut found).ok()?;
    (found == expected.as_bytes()).then_some(overview)
}

fn first_line(summary: impl Read, bytes: u64) -> io::Result<String> {
    let mut head = Vec::new();
    summary.take(HEAD_BYTES).read_to_end(&mut head)?;
    let head = Digest::of(&head);
    Ok(format!(
        "{{\"version\":{VERSION},\"summary_bytes\":{bytes},\"summary_head\":\"{head}\"}}\n"
    ))
}

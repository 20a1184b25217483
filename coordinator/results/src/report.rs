//! Generates the contents of a run directory's files. These are pure functions that take a run's summary and the blobs
//! that it references, and return bytes.
//!
//! [`crate::run_dir`] writes the files. This module never reads a clock or writes to disk, so a report can be rebuilt
//! from the store byte for byte. REPORT.txt depends only on summary.json.

pub(crate) mod cached_blobs;
pub mod checkpoint;
pub(crate) mod collect;
mod departures;
pub(crate) mod detectable;
pub mod evaluation;
pub mod failures;
pub mod figures;
pub mod harness;
mod json_list;
pub(crate) mod judged;
pub mod ledger;
pub(crate) mod losses;
pub mod paired;
pub mod pass_at;
pub(crate) mod provenance;
pub mod readable;
pub mod recipe;
pub mod repeats;
mod requests;
pub(crate) mod rounds;
pub mod session;
pub mod speedup;
pub mod subject;
pub mod suites;
pub mod summary;

/// Appends `value` to `lines` as one line of JSON. `file` is the file name to use in errors.
fn push_json_line(
    lines: &mut Vec<u8>,
    file: &'static str,
    value: &impl Serialize,
) -> Result<(), ReportError> {
    serde_json::to_writer(&mut *lines, value).map_err(|source| ReportError::Encode { file, source })?;
    lines.push(b'\n');
    Ok(())
}

#[cfg(test)]
mod tests;

use std::io;

use bytes::Bytes;
use roundhouse_proto::{Digest, Payload, WireError, is_default};
use roundhouse_storage::blobs::BlobStore;
use serde::Serialize;

pub use figures::RunStatistics;
use summary::SummaryError;

/// The schema version of a run directory's files. This program writes this version and rejects newer ones.
pub const SCHEMA_VERSION: u64 = 1;

/// A source of blobs. Implemented for every `Fn(&Digest) -> io::Result<Bytes>`.
pub trait BlobReader {
    /// Reads a blob's content.
    ///
    /// # Errors
    /// Fails if the blob is missing or cannot be read.
    fn read_blob(&self, digest: &Digest) -> io::Result<Bytes>;

    /// Opens a blob that may be too large for memory.
    ///
    /// # Errors
    /// Fails like [`Self::read_blob`]. Damage may show only when the end is read.
    fn stream_blob(&self, digest: &Digest) -> io::Result<Box<dyn io::Read>> {
        Ok(Box::new(io::Cursor::new(self.read_blob(digest)?)))
    }
}

impl BlobReader for BlobStore {
    fn read_blob(&self, digest: &Digest) -> io::Result<Bytes> {
        Ok(self.read(digest)?)
    }

    fn stream_blob(&self, digest: &Digest) -> io::Result<Box<dyn io::Read>> {
        Ok(Box::new(self.reader(digest, 0)?))
    }
}

impl<F: Fn(&Digest) -> io::Result<Bytes>> BlobReader for F {
    fn read_blob(&self, digest: &Digest) -> io::Result<Bytes> {
        self(digest)
    }
}

/// Why a report cannot be generated.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say what the fields are")]
pub enum ReportError {
    /// A blob is missing or cannot be read.
    #[error("read the {what} of `{problem}`")]
    Blob {
        problem: String,
        what: &'static str,
        source: io::Error,
    },
    /// A blob is malformed.
    #[error("decode the {what} of `{problem}`")]
    Decode {
        problem: String,
        what: &'static str,
        source: Box<WireError>,
    },
    /// The summary does not match the run's spec.
    #[error("the run has {wanted} problems, but its summary {found}")]
    Problems { wanted: usize, found: usize },
    /// A value cannot be written as JSON.
    #[error("write {file} as JSON")]
    Encode {
        file: &'static str,
        source: serde_json::Error,
    },
    /// REPORT.txt cannot be generated from summary.json.
    #[error(transparent)]
    Summary(#[from] SummaryError),
}

impl ReportError {
    /// Whether the error is due to a lost or damaged blob, in which case retrying cannot help.
    pub fn is_loss(&self) -> bool {
        match self {
            Self::Blob { source, .. } => {
                matches!(
                    source.kind(),
                    io::ErrorKind::NotFound | io::ErrorKind::InvalidData
                )
            }
            Self::Decode { .. } => true,
            Self::Problems { .. } | Self::Encode { .. } | Self::Summary(_) => false,
        }
    }
}

/// Returns the content of one of a problem's payloads.
///
/// # Errors
/// Fails if the payload refers to a blob that cannot be read.
pub(crate) fn content(
    payload: &Payload,
    problem: &str,
    what: &'static str,
    blobs: &dyn BlobReader,
) -> Result<Bytes, ReportError> {
    match payload {
        Payload::Inline(bytes) => Ok(bytes.clone()),
        Payload::Blob(digest) => blobs.read_blob(digest).map_err(|source| ReportError::Blob {
            problem: problem.to_owned(),
            what,
            source,
        }),
    }
}

/// Returns `None` for a blob that is lost. Any other error stays one, so that the report is written again later.
pub(crate) fn unless_lost<T>(read: Result<T, ReportError>) -> Result<Option<T>, ReportError> {
    match read {
        Err(error) if error.is_loss() => Ok(None),
        read => read.map(Some),
    }
}

/// Decodes bytes as UTF-8, replacing invalid sequences with U+FFFD.
pub(crate) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Serialises `value` in the run directory's JSON style: two-space indentation, unescaped non-ASCII text, and a
/// trailing newline.
pub(crate) fn json(file: &'static str, value: &impl Serialize) -> Result<Bytes, ReportError> {
    let mut bytes =
        serde_json::to_vec_pretty(value).map_err(|source| ReportError::Encode { file, source })?;
    bytes.push(b'\n');
    Ok(bytes.into())
}

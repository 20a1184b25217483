//! Reads the blobs that a run's records reference.

use std::io;

use bytes::Bytes;
use roundhouse_proto::{Digest, Payload};
use roundhouse_storage::blobs::BlobStore;

use super::error::ReportError;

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

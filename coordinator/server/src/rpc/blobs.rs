//! The `Blobs` service. Workers use a separate connection for it, so that blob transfers never delay a link.
//!
//! A transfer keeps only a few chunks in memory. The receiver checks the digest of a downloaded blob.

mod partial_uploads;

use std::io::{ErrorKind, Read};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use prometheus_client::metrics::counter::Counter;
use roundhouse_proto::Digest;
use roundhouse_proto::wire::{CHUNK_MAX_BYTES, FieldReader, v1};
use roundhouse_runtime::rpc::{blobs_server, invalid};
use roundhouse_storage::blobs::{BlobError, BlobReader, BlobStore};
use roundhouse_storage::disk::cannot;
use tonic::{Code, Request, Response, Status, Streaming};

use self::partial_uploads::PartialUpload;
use super::OutgoingStream;
use super::uploads::UploadLimiter;
use crate::ConnectionGuard;
use crate::state_health::BlobErrors;

pub(super) use self::partial_uploads::PartialUploads;

/// The upload timeout, which is long enough to upload the largest blob at 2 Mbit/s.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(90 * 60);

/// The number of bytes of small blobs to buffer before storing them as a batch.
const UNSTORED_BYTES_MAX: usize = 32 << 20;
/// The number of small blobs to buffer before storing them as a batch.
const UNSTORED_MAX: usize = 16_384;

/// Byte counters for blob transfers. Clones share the counters.
#[derive(Clone, Debug, Default)]
pub struct BlobTraffic {
    /// Bytes received from workers and clients.
    pub received_bytes: Counter,
    /// Bytes sent to workers and clients.
    pub sent_bytes: Counter,
}

/// The `Blobs` service.
#[derive(Clone)]
pub struct BlobService {
    blobs: BlobStore,
    pub(crate) errors: BlobErrors,
    uploads: Arc<UploadLimiter>,
    pub(crate) partial_uploads: PartialUploads,
    pub(crate) traffic: BlobTraffic,
}

impl BlobService {
    /// Creates the service for a coordinator's blobs.
    pub fn new(blobs: BlobStore) -> Self {
        Self {
            blobs,
            errors: BlobErrors::default(),
            uploads: Arc::new(UploadLimiter::new()),
            partial_uploads: PartialUploads::default(),
            traffic: BlobTraffic::default(),
        }
    }

    /// Reports a disk failure on the coordinator, because workers just retry without reporting it.
    fn note_disk_error(&self, status: &Status) {
        if matches!(status.code(), Code::ResourceExhausted | Code::Unavailable) {
            self.errors.send_replace(status.message().to_owned());
        }
    }

    async fn receive(&self, request: Request<Streaming<v1::Chunk>>) -> Result<v1::WriteReply, Status> {
        let connection = request.extensions().get::<ConnectionGuard>().cloned();
        let mut upload = self.uploads.begin(connection.as_ref()).await?;
        let mut chunks = request.into_inner();

        let mut blob = None;
        while let Some(chunk) = upload.next(&mut chunks).await? {
            self.traffic.received_bytes.inc_by(chunk.data.len() as u64);
            let blobs = self.blobs.clone();
            let partial_uploads = self.partial_uploads.clone();
            let extended = blocking(move || write_chunk(&blobs, &partial_uploads, blob, &chunk)).await?;
            blob = Some(extended);
        }

        let Some(blob) = blob else {
            return Err(Status::invalid_argument("expected at least one chunk"));
        };
        let length_bytes = blob.written();
        let digest = blocking(move || blob.finish()).await?.into();
        Ok(v1::WriteReply { digest, length_bytes })
    }

    async fn receive_all(&self, request: Request<Streaming<v1::Chunk>>) -> Result<v1::WriteAllReply, Status> {
        let connection = request.extensions().get::<ConnectionGuard>().cloned();
        let mut upload = self.uploads.begin(connection.as_ref()).await?;
        let mut chunks = request.into_inner();

        let mut unstored = Vec::new();
        let mut unstored_bytes = 0;
        let mut blob_count = 0;
        loop {
            let chunk = upload.next(&mut chunks).await?;
            let is_last = chunk.is_none();
            if let Some(chunk) = chunk {
                self.traffic.received_bytes.inc_by(chunk.data.len() as u64);
                if chunk.offset != 0 || chunk.total_bytes != chunk.data.len() as u64 {
                    return Err(Status::invalid_argument("expected every blob whole in one chunk"));
                }
                unstored_bytes += chunk.data.len();
                unstored.push((digest(&chunk.digest)?, chunk.data));
            }

            if is_last || unstored_bytes >= UNSTORED_BYTES_MAX || unstored.len() >= UNSTORED_MAX {
                blob_count += unstored.len() as u64;
                let blobs = self.blobs.clone();
                let batch = std::mem::take(&mut unstored);
                blocking(move || put_all(&blobs, &batch)).await?;
                unstored_bytes = 0;
            }
            if is_last {
                return Ok(v1::WriteAllReply { blobs_n: blob_count });
            }
        }
    }
}

fn put_all(blobs: &BlobStore, parts: &[(Digest, Bytes)]) -> Result<(), Status> {
    for (expected, part) in parts {
        let found = Digest::compute(part);
        if found != *expected {
            return Err(refuse(&BlobError::Differs {
                expected: *expected,
                found,
            }));
        }
    }

    let dir = blobs.dir();
    match blobs.put_all(parts.iter().map(|(_, part)| part)) {
        Ok(_) => Ok(()),
        Err(source) if dir.is_dir() => {
            let error = cannot("store blobs in", dir)(source);
            Err(refuse(&error.into()))
        }
        Err(_) => Err(Status::unavailable(format!(
            "the coordinator's data directory has disappeared: there is no `{}`",
            dir.display()
        ))),
    }
}

/// Returns how much of a blob has arrived, or `None` if it is neither stored nor partly uploaded.
fn stat_blob(blobs: &BlobStore, partial_uploads: &PartialUploads, digest: Digest) -> Option<v1::BlobStat> {
    let stored_length = blobs.len(&digest).ok();
    let length_bytes = stored_length.or_else(|| partial_uploads.length(&digest))?;
    Some(v1::BlobStat {
        digest: digest.into(),
        length_bytes,
        complete: stored_length.is_some(),
    })
}

#[tonic::async_trait]
impl blobs_server::Blobs for BlobService {
    type ReadStream = OutgoingStream<v1::Chunk>;

    async fn stat(&self, request: Request<v1::StatRequest>) -> Result<Response<v1::StatReply>, Status> {
        // Limit the number of digests, because each one needs a disk access.
        let digests = FieldReader::new("StatRequest")
            .digests("digests", &request.get_ref().digests)
            .map_err(invalid)?;

        let blobs = self.blobs.clone();
        let partial_uploads = self.partial_uploads.clone();
        let stats = blocking(move || {
            let stats = digests
                .into_iter()
                .filter_map(|digest| stat_blob(&blobs, &partial_uploads, digest));
            Ok(stats.collect())
        })
        .await?;
        Ok(Response::new(v1::StatReply { blobs: stats }))
    }

    async fn read(&self, request: Request<v1::ReadRequest>) -> Result<Response<Self::ReadStream>, Status> {
        let digest = digest(&request.get_ref().digest)?;
        let offset = request.get_ref().offset;

        let blobs = self.blobs.clone();
        // Most blobs fit in one chunk, so they need only this one blocking task.
        let (first, rest) = blocking(move || {
            let reader = blobs.reader(&digest, offset).map_err(|error| refuse(&error))?;
            let remainder = BlobRemainder {
                reader,
                digest,
                offset,
            };
            remainder.next_chunk()
        })
        .await?;

        let rest = stream::try_unfold(rest, async |rest: Option<BlobRemainder>| match rest {
            Some(rest) => blocking(move || rest.next_chunk()).await.map(Some),
            None => Ok(None),
        });

        let sent_bytes = self.traffic.sent_bytes.clone();
        let chunks = stream::iter([Ok(first)]).chain(rest).inspect_ok(move |chunk| {
            sent_bytes.inc_by(chunk.data.len() as u64);
        });
        Ok(Response::new(Box::pin(chunks)))
    }

    async fn write(
        &self,
        request: Request<Streaming<v1::Chunk>>,
    ) -> Result<Response<v1::WriteReply>, Status> {
        let Ok(received) = tokio::time::timeout(UPLOAD_TIMEOUT, self.receive(request)).await else {
            return Err(Status::deadline_exceeded(format!(
                "the upload took longer than {UPLOAD_TIMEOUT:?}"
            )));
        };

        let reply = received.inspect_err(|status| self.note_disk_error(status))?;
        Ok(Response::new(reply))
    }

    async fn write_all(
        &self,
        request: Request<Streaming<v1::Chunk>>,
    ) -> Result<Response<v1::WriteAllReply>, Status> {
        let reply = self.receive_all(request).await.map(Response::new);
        reply.inspect_err(|status| self.note_disk_error(status))
    }
}

/// The unread part of a blob, starting at `offset`.
struct BlobRemainder {
    reader: BlobReader,
    digest: Digest,
    offset: u64,
}

impl BlobRemainder {
    /// Reads the next chunk and returns it with the remainder, if any. An empty blob still yields one chunk, which
    /// carries its length.
    fn next_chunk(mut self) -> Result<(v1::Chunk, Option<Self>), Status> {
        let total_bytes = self.reader.blob_len();
        let length = (total_bytes - self.offset).min(CHUNK_MAX_BYTES as u64);
        let mut data = Vec::with_capacity(length as usize);
        let mut part = self.reader.by_ref().take(CHUNK_MAX_BYTES as u64);
        part.read_to_end(&mut data).map_err(|error| not_read(&error))?;

        let offset = self.offset + data.len() as u64;
        if data.is_empty() && offset < total_bytes {
            return Err(Status::data_loss("the blob became shorter while it was read"));
        }

        let chunk = v1::Chunk {
            digest: self.digest.into(),
            offset: self.offset,
            total_bytes,
            data: data.into(),
        };
        let remainder = (offset < total_bytes).then_some(Self { offset, ..self });
        Ok((chunk, remainder))
    }
}

fn not_read(error: &std::io::Error) -> Status {
    let text = format!("cannot read the blob: {error}");
    match error.kind() {
        ErrorKind::InvalidData => Status::data_loss(text),
        _ => Status::unavailable(text),
    }
}

/// Appends a chunk to an upload. The first chunk starts the upload.
fn write_chunk(
    blobs: &BlobStore,
    partial_uploads: &PartialUploads,
    upload: Option<PartialUpload>,
    chunk: &v1::Chunk,
) -> Result<PartialUpload, Status> {
    let offset = chunk.offset;
    let mut upload = match upload {
        Some(upload) => upload,
        None => partial_uploads.begin(blobs, digest(&chunk.digest)?, offset, chunk.total_bytes)?,
    };

    let expected = upload.written();
    if offset != expected {
        return Err(Status::invalid_argument(format!(
            "field `offset` of Chunk: expected {expected}, got {offset}"
        )));
    }

    upload.write(&chunk.data)?;
    Ok(upload)
}

/// Converts an error to a gRPC status. The status code indicates whether a retry can help.
pub(super) fn refuse(error: &BlobError) -> Status {
    let text = match std::error::Error::source(error) {
        Some(source) => format!("{error}: {source}"),
        None => error.to_string(),
    };

    match error {
        BlobError::Missing { .. } => Status::not_found(text),
        BlobError::Damaged { .. } | BlobError::Differs { .. } => Status::data_loss(text),
        BlobError::Length { .. } | BlobError::TooLong { .. } => Status::invalid_argument(text),
        BlobError::BeyondEnd { .. } => Status::out_of_range(text),
        BlobError::Io(error)
            if matches!(
                error.source.kind(),
                ErrorKind::StorageFull | ErrorKind::QuotaExceeded
            ) =>
        {
            Status::resource_exhausted(text)
        }
        BlobError::Io(_) | BlobError::Store(_) => Status::unavailable(text),
    }
}

/// Runs disk I/O on the blocking thread pool.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|error| Status::unavailable(error.to_string()))?
}

fn digest(bytes: &[u8]) -> Result<Digest, Status> {
    let bytes = bytes.try_into().map_err(|_| {
        Status::invalid_argument(format!("field `digest`: expected 32 bytes, got {}", bytes.len()))
    })?;
    Ok(Digest(bytes))
}

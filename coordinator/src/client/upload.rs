//! Uploads blobs to a coordinator. Only missing blobs are sent. They are split into chunks, and several blobs are
//! uploaded concurrently.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use roundhouse_dataset::BlobSpool;
use roundhouse_proto::Digest;
use roundhouse_proto::wire::{CHUNK_MAX_BYTES, DIGESTS_MAX, FieldReader, v1};

use super::{ChunkCounter, ClientError, CoordinatorConnection};

/// The maximum number of concurrent uploads. The coordinator syncs blobs to disk much faster in groups than one by one.
const UPLOADS_MAX: usize = 16;
/// The size of a large blob's chunks. Concurrent uploads share the connection, and the coordinator waits one minute for each
/// chunk. At this size, 50 kB/s are enough.
const SHARED_CHUNK_BYTES: usize = 64 << 10;

/// The maximum number of blobs held in memory at a time. The small blobs in a batch are sent in one request.
const BATCH_MAX: usize = 16_384;
/// The maximum total size of a batch of blobs. This limit is larger than one chunk.
const BATCH_BYTES_MAX: usize = 16 << 20;

/// The progress of an upload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UploadProgress {
    /// The number of blobs that the coordinator did not have yet.
    pub blobs: usize,
    /// The total size of the missing blobs.
    pub bytes: u64,
    /// The number of bytes that the coordinator has stored so far.
    pub bytes_done: u64,
}

/// A blob that the coordinator lacks, or has only in part.
struct MissingBlob {
    digest: Digest,
    length: usize,
    /// The offset at which to resume.
    offset: u64,
}

/// A [`MissingBlob`] that has been read into memory.
struct LoadedBlob {
    digest: Digest,
    content: Bytes,
    offset: u64,
}

/// Uploads blobs to the coordinator. They are durable when this returns. Calls `progress` as blobs are stored.
///
/// # Errors
/// Fails if the coordinator rejects a blob or is unreachable, or if a blob cannot be read.
pub async fn upload(
    client: &CoordinatorConnection,
    parts: &BlobSpool,
    mut progress: impl FnMut(UploadProgress),
) -> anyhow::Result<UploadProgress> {
    let mut missing = find_missing(client, parts).await?;
    let mut sent = UploadProgress {
        blobs: missing.len(),
        bytes: missing.iter().map(|blob| blob.length as u64).sum(),
        bytes_done: 0,
    };
    if missing.is_empty() {
        return Ok(sent);
    }
    progress(sent);

    // Put the small blobs first, so that they are packed into as few requests as possible.
    missing.sort_by_key(|blob| blob.length > CHUNK_MAX_BYTES);
    for batch in batches(&missing) {
        let batch = read_batch(parts, batch)?;
        let done = |bytes| {
            sent.bytes_done += bytes;
            progress(sent);
        };
        write_batch(client, batch, done).await?;
    }
    Ok(sent)
}

/// Asks the coordinator which of the blobs it still needs.
async fn find_missing(
    client: &CoordinatorConnection,
    parts: &BlobSpool,
) -> Result<Vec<MissingBlob>, ClientError> {
    let digests: Vec<Digest> = parts.digests().collect();

    let mut missing = Vec::new();
    for asked in digests.chunks(DIGESTS_MAX) {
        let stored = stat(client, asked).await?;
        for &digest in asked {
            let length = parts.length_of(&digest).unwrap_or(0);
            let offset = match stored.get(&digest) {
                Some(blob) if blob.complete => continue,
                Some(blob) if blob.length_bytes <= length as u64 => blob.length_bytes,
                Some(_) | None => 0,
            };
            missing.push(MissingBlob {
                digest,
                length,
                offset,
            });
        }
    }
    Ok(missing)
}

/// Splits the missing blobs into batches that fit in memory. An oversized blob gets its own batch.
fn batches(missing: &[MissingBlob]) -> impl Iterator<Item = &[MissingBlob]> {
    let mut rest = missing;
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let fits = |blob: &&MissingBlob| {
            bytes += blob.length;
            bytes <= BATCH_BYTES_MAX
        };
        let count = rest.iter().take(BATCH_MAX).take_while(fits).count();

        let (batch, later) = rest.split_at_checked(count.max(1))?;
        rest = later;
        Some(batch)
    })
}

fn read_batch(parts: &BlobSpool, batch: &[MissingBlob]) -> std::io::Result<Vec<LoadedBlob>> {
    let read = |blob: &MissingBlob| {
        Ok(LoadedBlob {
            digest: blob.digest,
            content: parts.read(&blob.digest)?,
            offset: blob.offset,
        })
    };
    batch.iter().map(read).collect()
}

/// Sends each blob, starting at its offset. As blobs are stored, calls `done` with their size.
async fn write_batch(
    client: &CoordinatorConnection,
    batch: Vec<LoadedBlob>,
    mut done: impl FnMut(u64),
) -> Result<(), ClientError> {
    let is_short = |blob: &LoadedBlob| blob.content.len() <= CHUNK_MAX_BYTES && blob.offset == 0;
    let (short, single): (Vec<_>, Vec<_>) = batch.into_iter().partition(is_short);
    if !short.is_empty() {
        write_all(client, &short).await?;
        done(short.iter().map(|blob| blob.content.len() as u64).sum());
    }

    let writes = single
        .into_iter()
        .map(|blob| write(client, blob.digest, blob.content, blob.offset));
    let mut writes = std::pin::pin!(stream::iter(writes).buffer_unordered(UPLOADS_MAX));
    while let Some(bytes) = writes.try_next().await? {
        done(bytes);
    }
    Ok(())
}

/// Sends several small blobs in one request.
async fn write_all(client: &CoordinatorConnection, together: &[LoadedBlob]) -> Result<(), ClientError> {
    let counter = ChunkCounter::default();
    let reply = client.request_streaming(&counter, || {
        let mut blobs = client.blobs();
        let counter = counter.clone();
        let pieces: Vec<v1::Chunk> = together
            .iter()
            .flat_map(|blob| chunks(blob.digest, &blob.content, blob.offset, CHUNK_MAX_BYTES))
            .collect();
        async move {
            let pieces = pieces.into_iter().inspect(move |_| counter.record_chunk());
            blobs.write_all(stream::iter(pieces)).await
        }
    });
    reply.await.map(drop)
}

async fn stat(
    client: &CoordinatorConnection,
    digests: &[Digest],
) -> Result<BTreeMap<Digest, v1::BlobStat>, ClientError> {
    let request = v1::StatRequest {
        digests: digests.iter().copied().map(Into::into).collect(),
    };
    let reply = client
        .request(|| async { client.blobs().stat(request.clone()).await })
        .await?;

    let mut stored = BTreeMap::new();
    for blob in reply.blobs {
        let digest = FieldReader::new("StatReply").digest("digest", &blob.digest)?;
        stored.insert(digest, blob);
    }
    Ok(stored)
}

/// Sends a blob starting at offset `from`, resuming after interruptions. Returns the blob's length.
async fn write(
    client: &CoordinatorConnection,
    digest: Digest,
    part: Bytes,
    from: u64,
) -> Result<u64, ClientError> {
    // Only the first attempt knows its offset. After an interruption, the coordinator says how much it has.
    let mut known_offset = Some(from);
    let counter = ChunkCounter::default();
    let reply = client
        .request_streaming(&counter, || {
            let known_offset = known_offset.take();
            let mut blobs = client.blobs();
            let part = part.clone();
            let counter = counter.clone();
            async move {
                let from = match known_offset {
                    Some(from) => from,
                    None => blobs.uploaded_prefix_len(&digest).await?,
                };
                let pieces =
                    chunks(digest, &part, from, SHARED_CHUNK_BYTES).inspect(move |_| counter.record_chunk());
                blobs.write(stream::iter(pieces)).await
            }
        })
        .await?;

    let fields = FieldReader::new("WriteReply");
    let stored = fields.digest("digest", &reply.digest)?;
    if stored != digest {
        return Err(fields.refuse("digest", digest, stored).into());
    }
    Ok(part.len() as u64)
}

/// Splits a blob into chunks. An empty blob yields a single empty chunk.
fn chunks(
    digest: Digest,
    part: &Bytes,
    from: u64,
    chunk_bytes: usize,
) -> impl Iterator<Item = v1::Chunk> + Send + 'static {
    let part = part.clone();
    let from = usize::try_from(from).unwrap_or(0).min(part.len());
    let end = part.len().max(from + 1);
    (from..end).step_by(chunk_bytes).map(move |at| v1::Chunk {
        digest: digest.into(),
        offset: at as u64,
        total_bytes: part.len() as u64,
        data: part.slice(at..(at + chunk_bytes).min(part.len())),
    })
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use super::*;
    use crate::client::fake::Fake;

    fn parts(texts: &[Vec<u8>]) -> BlobSpool {
        let mut parts = BlobSpool::default();
        for text in texts {
            parts.put(text).unwrap();
        }
        parts
    }

    #[tokio::test]
    async fn upload_sends_only_missing_blobs_once() {
        let fake = Fake::start().await;
        let client = fake.client();
        let long: Vec<u8> = (0..700_000_u32).map(|n| n.to_le_bytes()[1]).collect();
        let texts = [b"one".to_vec(), Vec::new(), long];
        fake.put(b"one");
        let mut updates = Vec::new();
        let sent = upload(&client, &parts(&texts), |sent| updates.push(sent))
            .await
            .unwrap();
        let whole = UploadProgress {
            blobs: 2,
            bytes: 700_000,
            bytes_done: 700_000,
        };
        assert_eq!(sent, whole);
        assert_eq!(updates.last(), Some(&whole));
        let mut written = fake.written();
        written.sort();
        let mut wanted = vec![Digest::compute(b""), Digest::compute(&texts[2])];
        wanted.sort();
        assert_eq!(written, wanted);

        // A second upload finds every blob already stored.
        let again = upload(&client, &parts(&texts), |_| panic!("nothing is sent"))
            .await
            .unwrap();
        assert_eq!(again, UploadProgress::default());
        assert_eq!(fake.written().len(), 2);
    }

    #[tokio::test]
    async fn stat_requests_are_batched() {
        let fake = Fake::start().await;
        let texts: Vec<Vec<u8>> = (0..1_500_u32).map(|n| n.to_le_bytes().to_vec()).collect();
        for text in &texts[1..] {
            fake.put(text);
        }
        let sent = upload(&fake.client(), &parts(&texts), |_| {}).await.unwrap();
        assert_eq!((sent.blobs, sent.bytes_done), (1, 4));
        assert_eq!(fake.stats_asked(), vec![1024, 476]);
    }

    #[tokio::test]
    async fn interrupted_upload_is_resumed() {
        let fake = Fake::start().await;
        let text = vec![7_u8; 300_000];
        fake.put_part(&text, 100_000);
        upload(&fake.client(), &parts(std::slice::from_ref(&text)), |_| {})
            .await
            .unwrap();
        assert_eq!(
            fake.pieces_of(Digest::compute(&text)),
            vec![100_000, 165_536, 231_072, 296_608]
        );
    }
}

//! Fetches all of a run's files, or only its summary, from a coordinator.

pub mod incoming;

use std::path::Path;

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use roundhouse_proto::RunId;
use roundhouse_proto::wire::{HELD_DIGESTS_MAX, v1};
use roundhouse_storage::parallel::for_each_concurrently;

use self::incoming::IncomingRunDir;
use super::transfer::{FetchError, repeat_transfer};
use super::{ControlPlaneClient, CoordinatorConnection};
use roundhouse_results::files::run_dir::tree::TreeEntry;
use roundhouse_results::files::summary::SUMMARY_FILE;

/// The maximum size of a summary.
const SUMMARY_BYTES_MAX: u64 = 1 << 30;

/// Fetches all files of a run into a hidden directory in `output_dir`, except what the directory `copy` already has.
///
/// # Errors
/// Fails if the coordinator is unreachable, a received file is invalid, or a file cannot be written.
pub async fn fetch_all(
    client: &CoordinatorConnection,
    run: RunId,
    output_dir: &Path,
    copy: Option<&Path>,
    bytes_max: u64,
) -> Result<IncomingRunDir, FetchError> {
    let request = v1::FetchRequest {
        run: run.into(),
        under: String::new(),
        held: copy.map(digests_in).unwrap_or_default(),
    };

    let transfer = async || {
        let mut incoming = IncomingRunDir::begin(output_dir, bytes_max)?;
        receive(client, request.clone(), |chunk| incoming.write_chunk(&chunk)).await?;
        incoming.finish()?;
        Ok(incoming)
    };
    repeat_transfer(transfer).await
}

/// Hashes the entries at the top of a copy. An entry that cannot be read gets no digest, so it is downloaded again.
fn digests_in(copy: &Path) -> Vec<Bytes> {
    let entries = TreeEntry::default().children(copy).unwrap_or_default();
    let digests = Mutex::new(Vec::new());

    let Ok(()) = for_each_concurrently(&entries[..entries.len().min(HELD_DIGESTS_MAX)], |entry| {
        if let Ok(digest) = entry.digest(copy) {
            digests.lock().push(Bytes::copy_from_slice(&digest.0));
        }
        Ok::<(), !>(())
    });
    digests.into_inner()
}

/// Fetches the summary.json of a run.
///
/// # Errors
/// Fails if the summary is missing or too large, or if the coordinator is unreachable.
pub async fn fetch_summary(client: &CoordinatorConnection, run: RunId) -> Result<Bytes, FetchError> {
    fetch_file(client, run, SUMMARY_FILE).await
}

/// Like [`fetch_summary`], for any file of the run.
pub(crate) async fn fetch_file(
    client: &CoordinatorConnection,
    run: RunId,
    name: &'static str,
) -> Result<Bytes, FetchError> {
    repeat_transfer(async || fetch_file_once(client, run, name).await).await
}

async fn fetch_file_once(
    client: &CoordinatorConnection,
    run: RunId,
    name: &'static str,
) -> Result<Bytes, FetchError> {
    let request = v1::FetchRequest {
        run: run.into(),
        under: name.to_owned(),
        held: Vec::new(),
    };

    let mut whole = BytesMut::new();
    let mut total = None;
    receive(client, request, |chunk| {
        let is_next = chunk.path == name
            && chunk.offset == whole.len() as u64
            && *total.get_or_insert(chunk.total_bytes) == chunk.total_bytes;
        if !is_next {
            return Err(FetchError::OutOfPlace(chunk.path));
        }
        if chunk.total_bytes > SUMMARY_BYTES_MAX {
            return Err(FetchError::TooMuch(SUMMARY_BYTES_MAX));
        }

        whole.extend_from_slice(&chunk.data);
        Ok(())
    })
    .await?;

    match total {
        Some(total) if total == whole.len() as u64 => Ok(whole.freeze()),
        Some(_) => Err(FetchError::Cut),
        None => Err(FetchError::Missing(name)),
    }
}

async fn receive(
    client: &CoordinatorConnection,
    request: v1::FetchRequest,
    mut take: impl FnMut(v1::FileChunk) -> Result<(), FetchError>,
) -> Result<(), FetchError> {
    let mut chunks = client.call(ControlPlaneClient::fetch, request).await?;

    while let Some(chunk) = chunks.message().await.map_err(|status| client.error(&status))? {
        take(chunk)?;
    }
    Ok(())
}

//! Downloads one file into the cache.
//!
//! Data is written to `BLOB.incomplete`, by one process at a time. Once the file has the expected size and checksum, it
//! is synced and renamed, so a blob is always complete. An interrupted download resumes where it stopped, whether this
//! process retries it or a later one does.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use reqwest::{Method, Url};

use super::DataFile;
use super::cache::{CachePaths, create_parent};
use super::error::{DownloadError, RequestTarget, disk};
use super::http::{HubClient, RetryState, content_range, transport};
use crate::console::messages::note;

/// The interval between attempts to acquire a lock.
const LOCK_EVERY: Duration = Duration::from_millis(100);

/// Downloads the file at `url` to its location in the cache.
pub(super) async fn download(client: &HubClient, url: &Url, file: &DataFile) -> Result<(), DownloadError> {
    let entry = &file.entry;
    let style = ProgressStyle::with_template("{bar:30} {bytes}/{total_bytes} {bytes_per_sec} {eta}")
        .unwrap_or_else(|_| ProgressStyle::default_bar());
    // The bar is hidden unless stderr is a terminal.
    let progress = ProgressBar::new(file.bytes)
        .with_style(style)
        .with_finish(ProgressFinish::AndClear);

    let _lock = lock(entry, client.retries.stalled_max, &progress).await?;
    // The same content may already have been downloaded by another process or for another commit.
    let has_blob = file.checksum.is_hash() && file.checksum.matches_file(&entry.blob);
    if !has_blob {
        let mut partial = PartialFile::open(entry)?;
        let completed = complete(client, url, file, &mut partial, &progress).await;
        if partial.bytes == 0 && completed.is_err() {
            let _ = fs::remove_file(&partial.path);
        }
        completed?;

        partial.file.sync_all().map_err(disk("sync", &partial.path))?;
        fs::rename(&partial.path, &entry.blob).map_err(disk("rename", &partial.path))?;
    }

    entry.link().map_err(disk("create", &entry.path))
}

/// Acquires a file's download lock. If another process holds it, waits for as long as that download makes progress.
async fn lock(
    entry: &CachePaths,
    stalled_max: Duration,
    progress: &ProgressBar,
) -> Result<File, DownloadError> {
    let path = &entry.lock;
    create_parent(path).map_err(disk("create", path))?;
    let file = OpenOptions::new().append(true).create(true).open(path);
    // In a shared cache, the lock file may belong to another user.
    let file = file
        .or_else(|error| File::open(path).map_err(|_| error))
        .map_err(disk("create", path))?;

    let mut last_change: Option<(u64, Instant)> = None;
    // On a file system without locks, the checksum still rejects a file that concurrent downloads have corrupted.
    while let Err(TryLockError::WouldBlock) = file.try_lock() {
        if last_change.is_none() {
            note!("waiting for another process that downloads this file");
        }

        let arrived = entry.partial_bytes_of_any_process();
        progress.set_position(arrived);
        match last_change {
            Some((bytes, since)) if bytes == arrived => {
                if since.elapsed() >= stalled_max {
                    return Err(DownloadError::Busy { lock: path.clone() });
                }
            }
            Some(_) | None => last_change = Some((arrived, Instant::now())),
        }
        tokio::time::sleep(LOCK_EVERY).await;
    }
    Ok(file)
}

/// Requests the rest of the file until it is complete.
async fn complete(
    client: &HubClient,
    url: &Url,
    file: &DataFile,
    partial: &mut PartialFile,
    progress: &ProgressBar,
) -> Result<(), DownloadError> {
    let mut tries = RetryState::default();
    let mut is_inherited = partial.bytes > 0;
    loop {
        let before = partial.bytes;
        if before < file.bytes
            && let Err(error) = append(client, url, file.bytes, partial, progress).await
        {
            let gained = partial.bytes.saturating_sub(before);
            tries.after(client.retries, error, gained).await?;
            continue;
        }

        if file.checksum.matches_file(&partial.path) {
            return Ok(());
        }

        partial.restart()?;
        if !is_inherited {
            return Err(DownloadError::Checksum {
                url: url.clone(),
                expected: file.checksum.clone(),
            });
        }
        // The partial file left by an earlier process may have been corrupt, so download once more from scratch.
        is_inherited = false;
    }
}

/// Sends one request for the missing bytes, and appends the data received.
async fn append(
    client: &HubClient,
    url: &Url,
    expected: u64,
    partial: &mut PartialFile,
    progress: &ProgressBar,
) -> Result<(), DownloadError> {
    let mut response = client.send(Method::GET, url, partial.bytes).await?;
    let target = RequestTarget::new(url, response.url());
    let wrong_size = |found| DownloadError::Size {
        target: target.clone(),
        expected,
        found,
    };
    let short = |received| DownloadError::Short {
        target: target.clone(),
        received,
        expected,
    };

    let range = content_range(&response);
    if let Some(total) = range.total_bytes
        && total != expected
    {
        return Err(wrong_size(total));
    }
    if range.start != Some(partial.bytes) {
        partial.restart()?;
        if range.start != Some(0) {
            return Err(short(0));
        }
    }

    progress.set_position(partial.bytes);
    progress.reset_eta();
    while let Some(chunk) = response.chunk().await.map_err(transport(&target))? {
        let bytes = partial.bytes + chunk.len() as u64;
        if bytes > expected {
            partial.restart()?;
            return Err(wrong_size(bytes));
        }
        partial
            .file
            .write_all_at(&chunk, partial.bytes)
            .map_err(disk("write", &partial.path))?;
        partial.bytes = bytes;
        progress.set_position(bytes);
    }

    if partial.bytes < expected {
        return Err(short(partial.bytes));
    }
    Ok(())
}

/// A partially downloaded file. Writes block the async runtime, which is fine because the runtime has no other work.
struct PartialFile {
    file: File,
    path: PathBuf,
    bytes: u64,
}

impl PartialFile {
    fn open(entry: &CachePaths) -> Result<Self, DownloadError> {
        let path = entry.incomplete();
        create_parent(&path).map_err(disk("create", &path))?;
        let file = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path)
            .map_err(disk("create", &path))?;

        Ok(Self {
            file,
            path,
            bytes: entry.partial_bytes(),
        })
    }

    fn restart(&mut self) -> Result<(), DownloadError> {
        self.bytes = 0;
        self.file.set_len(0).map_err(disk("empty", &self.path))
    }
}

//! Sends the files of a run directory to a client.
//!
//! Files are sorted by path and sent in chunks. They are only ever replaced atomically, so the client receives a
//! consistent version of each. A transfer holds only a few directory listings and one batch of chunks in memory. It leaves
//! out the files and directories at the top that the client already has.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use futures_util::{Stream, TryStreamExt as _, stream};
use roundhouse_proto::Digest;
use roundhouse_proto::wire::{CHUNK_MAX_BYTES, FieldReader, HELD_DIGESTS_MAX, v1};
use roundhouse_results::files::run_dir::name;
use roundhouse_results::files::run_dir::tree::{LEVELS_MAX, TreeEntry};
use roundhouse_runtime::rpc::invalid;
use tonic::Status;

use crate::rpc::blobs::blocking;

/// The maximum number of steps of a transfer in one blocking task. Starting a task costs more than reading a small file.
const BATCH_STEPS_MAX: usize = 64;
/// The maximum length of the path in a request, in bytes.
const UNDER_MAX_BYTES: usize = 4_096;

/// Streams, in chunks, the files in `dir` that `request` asks for. The stream keeps `guards` alive.
pub(super) async fn files<G: Send + 'static>(
    dir: PathBuf,
    request: v1::FetchRequest,
    guards: G,
) -> Result<impl Stream<Item = Result<v1::FileChunk, Status>> + Send, Status> {
    let transfer = blocking(move || DirectoryTransfer::new(dir, &request)).await?;

    let batches = stream::try_unfold((transfer, guards), |(mut transfer, guards)| async move {
        if transfer.is_finished() {
            return Ok::<_, Status>(None);
        }

        let (transfer, chunks) = blocking(move || {
            let chunks = transfer.next_batch()?;
            Ok((transfer, chunks))
        })
        .await?;
        Ok(Some((
            stream::iter(chunks.into_iter().map(Ok)),
            (transfer, guards),
        )))
    });
    Ok(batches.try_flatten())
}

/// A file that is being sent.
struct OpenFile {
    path: String,
    file: File,
    offset: u64,
    total_bytes: u64,
}

impl OpenFile {
    /// Opens a file. Returns `None` if it was removed after being listed, or is not a regular file.
    fn open(root: &Path, entry: TreeEntry) -> Result<Option<Self>, Status> {
        let opened = entry
            .open(root)
            .map_err(|error| unreadable(&entry.path, &error))?;
        Ok(opened.map(|(file, total_bytes)| Self {
            path: entry.path,
            file,
            offset: 0,
            total_bytes,
        }))
    }

    fn next_chunk(&mut self) -> io::Result<v1::FileChunk> {
        let remaining = self.total_bytes - self.offset;
        let length = remaining.min(CHUNK_MAX_BYTES as u64);
        let mut data = Vec::with_capacity(usize::try_from(length).unwrap_or(CHUNK_MAX_BYTES));
        self.file.by_ref().take(length).read_to_end(&mut data)?;
        if (data.len() as u64) < length {
            return Err(io::Error::other("it became shorter while it was read"));
        }

        let chunk = v1::FileChunk {
            path: self.path.clone(),
            offset: self.offset,
            total_bytes: self.total_bytes,
            data: data.into(),
        };
        self.offset += length;
        Ok(chunk)
    }
}

/// Walks the files in a directory tree, sorted by path.
struct DirectoryTransfer {
    root: PathBuf,
    /// The digests of the entries that the client has.
    held: BTreeSet<Digest>,
    /// The unvisited entries of the open directories. The last entry is visited next.
    pending: Vec<TreeEntry>,
    open: Option<OpenFile>,
}

impl DirectoryTransfer {
    fn new(root: PathBuf, request: &v1::FetchRequest) -> Result<Self, Status> {
        let under = &request.under;
        let parts = split_requested_path(under)?;
        let held = held_digests(request)?;
        if !root.is_dir() {
            return Err(Status::not_found(format!(
                "the run directory `{}` no longer exists",
                root.display()
            )));
        }

        let missing = || Status::not_found(format!("the run directory has no `{under}`"));
        let mut entry = TreeEntry::default();
        for part in parts {
            entry = entry.child(&root, part).ok_or_else(missing)?;
        }

        Ok(Self {
            root,
            held,
            pending: vec![entry],
            open: None,
        })
    }

    fn is_finished(&self) -> bool {
        self.pending.is_empty() && self.open.is_none()
    }

    /// Returns the next chunks. There may be none, although the transfer is not finished.
    fn next_batch(&mut self) -> Result<Vec<v1::FileChunk>, Status> {
        let mut chunks = Vec::new();
        let mut bytes = 0;

        for _ in 0..BATCH_STEPS_MAX {
            if let Some(mut open) = self.open.take() {
                let chunk = open
                    .next_chunk()
                    .map_err(|error| unreadable(&open.path, &error))?;
                self.open = (open.offset < open.total_bytes).then_some(open);
                bytes += chunk.data.len();
                chunks.push(chunk);
            } else if let Some(entry) = self.pending.pop() {
                self.visit(entry)?;
            }

            if bytes >= CHUNK_MAX_BYTES {
                break;
            }
        }
        Ok(chunks)
    }

    /// Opens a file or lists a directory, unless the client has it.
    fn visit(&mut self, entry: TreeEntry) -> Result<(), Status> {
        let may_be_held = entry.is_at_top() && !self.held.is_empty();
        if may_be_held
            && entry
                .digest(&self.root)
                .is_ok_and(|digest| self.held.contains(&digest))
        {
            return Ok(());
        }

        if entry.is_file {
            self.open = OpenFile::open(&self.root, entry)?;
        } else {
            let children = entry.children(&self.root);
            self.pending
                .extend(children.map_err(|error| unreadable(&entry.path, &error))?);
        }
        Ok(())
    }
}

fn held_digests(request: &v1::FetchRequest) -> Result<BTreeSet<Digest>, Status> {
    let fields = FieldReader::new("FetchRequest");
    fields
        .bounded("held", request.held.len(), HELD_DIGESTS_MAX, "entries")
        .map_err(invalid)?;

    let digests = request.held.iter().map(|bytes| fields.digest("held", bytes));
    digests.collect::<Result<_, _>>().map_err(invalid)
}

/// Validates the path in a request, and returns its parts.
fn split_requested_path(under: &str) -> Result<Vec<&str>, Status> {
    let fields = FieldReader::new("FetchRequest");
    fields
        .bounded("under", under.len(), UNDER_MAX_BYTES, "bytes")
        .map_err(invalid)?;
    if under.is_empty() {
        return Ok(Vec::new());
    }

    let parts: Vec<&str> = under.split('/').collect();
    if parts.iter().any(|part| name::check(part).is_err()) || parts.len() > LEVELS_MAX {
        let expected = "a path in the run directory, such as `problem_001/round_0`";
        let got = format!("`{}`", under.escape_debug());
        return Err(invalid(fields.refuse("under", expected, got)));
    }
    Ok(parts)
}

fn unreadable(path: &str, error: &io::Error) -> Status {
    Status::unavailable(format!("cannot read `{path}` of the run directory: {error}"))
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use std::fs;
    use std::os::unix::fs::symlink;

    use tonic::Code;

    use super::*;

    fn run_dir() -> tempfile::TempDir {
        let temp = tempfile::tempdir().unwrap();
        let root = temp.path().join("run");
        for dir in ["a/round_0", "a.b", ".state/db", "empty"] {
            fs::create_dir_all(root.join(dir)).unwrap();
        }
        for file in [
            "a/code.py",
            "a/round_0/code.py",
            "a.b/x",
            "a.txt",
            ".state/db/secret",
            ".roundhouse-1-1.tmp",
            "summary.json",
        ] {
            fs::write(root.join(file), file).unwrap();
        }
        fs::write(temp.path().join("outside"), "secret").unwrap();
        symlink(temp.path(), root.join("link")).unwrap();
        symlink(temp.path().join("outside"), root.join("a/outside")).unwrap();
        temp
    }

    async fn fetch(root: &Path, under: &str) -> Result<Vec<v1::FileChunk>, Code> {
        let request = v1::FetchRequest {
            under: under.to_owned(),
            ..v1::FetchRequest::default()
        };
        reply_to(root, request).await
    }

    async fn reply_to(root: &Path, request: v1::FetchRequest) -> Result<Vec<v1::FileChunk>, Code> {
        let files = files(root.to_owned(), request, ()).await;
        let files = files.map_err(|status| status.code())?;
        files.try_collect().await.map_err(|status| status.code())
    }

    async fn paths(root: &Path, under: &str) -> Result<Vec<String>, Code> {
        let chunks = fetch(root, under).await?;
        Ok(chunks.into_iter().map(|chunk| chunk.path).collect())
    }

    #[tokio::test]
    async fn sorted_listing_omits_hidden_files_and_symlinks() {
        let temp = run_dir();
        let root = temp.path().join("run");
        let all = ["a.b/x", "a.txt", "a/code.py", "a/round_0/code.py", "summary.json"];
        let mut sorted = all;
        sorted.sort_unstable();
        assert_eq!(sorted, all);
        assert_eq!(paths(&root, "").await.unwrap(), all);
        assert_eq!(paths(&root, "a").await.unwrap(), all[2..4]);
        assert_eq!(paths(&root, "a/round_0").await.unwrap(), all[3..4]);
        assert_eq!(paths(&root, "a.txt").await.unwrap(), all[1..2]);
        assert_eq!(paths(&root, "empty").await.unwrap(), Vec::<String>::new());
    }

    #[tokio::test]
    async fn only_entries_that_differ_are_sent() {
        type Change = fn(&Path);
        let changes: [(Change, &[&str]); 6] = [
            (|_| {}, &[]),
            (|root| fs::write(root.join("a.txt"), "A.TXT").unwrap(), &["a.txt"]),
            (|root| fs::write(root.join("new"), "").unwrap(), &["new"]),
            (
                |root| fs::write(root.join("a.b/y"), "").unwrap(),
                &["a.b/x", "a.b/y"],
            ),
            (
                |root| fs::rename(root.join("a.b/x"), root.join("a.b/y")).unwrap(),
                &["a.b/y"],
            ),
            (
                |root| fs::write(root.join("a/round_0/code.py"), "edited").unwrap(),
                &["a/code.py", "a/round_0/code.py"],
            ),
        ];

        for (change, expected) in changes {
            let temp = run_dir();
            let root = temp.path().join("run");
            let top = TreeEntry::default().children(&root).unwrap();
            let digest = |entry: &TreeEntry| entry.digest(&root).unwrap().0.to_vec().into();
            let request = v1::FetchRequest {
                held: top.iter().map(digest).collect(),
                ..v1::FetchRequest::default()
            };

            change(&root);
            let chunks = reply_to(&root, request).await.unwrap();

            let sent: Vec<&str> = chunks.iter().map(|chunk| chunk.path.as_str()).collect();
            assert_eq!(sent, expected);
        }
    }

    #[tokio::test]
    async fn path_traversal_is_rejected() {
        let temp = run_dir();
        let root = temp.path().join("run");
        for under in [
            "..",
            "../outside",
            "a/../../outside",
            "/etc/passwd",
            ".",
            "./a",
            "a//code.py",
            "a/",
            ".state",
            ".state/db/secret",
            "a\\b",
            "a\0",
            &"x".repeat(5_000),
        ] {
            assert_eq!(paths(&root, under).await, Err(Code::InvalidArgument), "{under:?}");
        }
        for under in ["b", "link", "link/outside", "a/outside", "a.txt/x"] {
            assert_eq!(paths(&root, under).await, Err(Code::NotFound), "{under:?}");
        }
        assert_eq!(paths(&temp.path().join("gone"), "").await, Err(Code::NotFound));
    }

    #[tokio::test]
    async fn every_file_yields_at_least_one_chunk() {
        let temp = tempfile::tempdir().unwrap();
        let long: Vec<u8> = (0..700_000_u32).map(|n| n.to_le_bytes()[1]).collect();
        fs::write(temp.path().join("long"), &long).unwrap();
        fs::write(temp.path().join("none"), "").unwrap();
        let chunks = fetch(temp.path(), "").await.unwrap();
        let seen: Vec<_> = chunks
            .iter()
            .map(|chunk| {
                (
                    chunk.path.as_str(),
                    chunk.offset,
                    chunk.total_bytes,
                    chunk.data.len(),
                )
            })
            .collect();
        let most = CHUNK_MAX_BYTES;
        assert_eq!(
            seen,
            [
                ("long", 0, 700_000, most),
                ("long", most as u64, 700_000, most),
                ("long", 2 * most as u64, 700_000, 700_000 - 2 * most),
                ("none", 0, 0, 0),
            ]
        );
        let joined: Vec<u8> = chunks.iter().flat_map(|chunk| chunk.data.to_vec()).collect();
        assert_eq!(joined, long);
    }

    #[test]
    fn transfer_ignores_appends_but_fails_on_truncation() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("console.log");
        fs::write(&path, "one\n").unwrap();
        let log = TreeEntry::default().child(temp.path(), "console.log").unwrap();
        let mut open = OpenFile::open(temp.path(), log.clone()).unwrap().unwrap();
        fs::write(&path, "one\ntwo\n").unwrap();
        let chunk = open.next_chunk().unwrap();
        assert_eq!((chunk.total_bytes, &chunk.data[..]), (4, &b"one\n"[..]));
        let mut open = OpenFile::open(temp.path(), log.clone()).unwrap().unwrap();
        fs::write(&path, "one\n").unwrap();
        assert!(open.next_chunk().is_err());
    }
}

//! The layout of the hub's cache, and the checksums that its files are named after.
//!
//! ```text
//! datasets--OWNER--NAME/blobs/CHECKSUM              the content; `CHECKSUM.incomplete` during the download
//! datasets--OWNER--NAME/snapshots/COMMIT/PATH       a symbolic link to the blob
//! datasets--OWNER--NAME/refs/BRANCH                 the commit that the branch points to
//! datasets--OWNER--NAME/trees/COMMIT.json           the commit's file list, which recent versions of `hf download` write
//! datasets--OWNER--NAME/.roundhouse/COMMIT.json     the commit's file list, to match patterns; other tools ignore it
//! datasets--OWNER--NAME/.roundhouse/COMMIT/PATH     the checksum of a file that is not a link to a blob
//! .locks/datasets--OWNER--NAME/CHECKSUM.lock        locked by the process that downloads the blob
//! ```

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::path::{Component, Path, PathBuf};

use ring::digest::{Algorithm, Context, SHA1_FOR_LEGACY_USE_ONLY, SHA256};
use roundhouse_dataset::benchmark::download::{expand, files_in, is_pattern};
use roundhouse_dataset::{FileSetIssue, is_one_series, missing_shards};
use roundhouse_proto::Digest;
use roundhouse_storage::new_file::NewFile;

use super::error::{DownloadError, disk};

/// The read buffer size for verifying a file, in bytes.
const CHUNK_BYTES: usize = 1 << 18;

/// The ways in which the hub and its mirrors hash a file.
#[derive(Clone, Copy, PartialEq, Eq)]
enum HashKind {
    Sha256,
    /// The SHA-1 of Git's blob header, followed by the content.
    GitSha1,
    Sha1,
}

impl HashKind {
    const ALL: [Self; 3] = [Self::Sha256, Self::GitSha1, Self::Sha1];

    fn algorithm(self) -> &'static Algorithm {
        match self {
            Self::Sha256 => &SHA256,
            Self::GitSha1 | Self::Sha1 => &SHA1_FOR_LEGACY_USE_ONLY,
        }
    }

    fn hex_digits(self) -> usize {
        2 * self.algorithm().output_len()
    }
}

/// The value used to verify a file's content.
#[derive(Clone, Debug, PartialEq, Eq, strum::Display)]
pub enum Checksum {
    /// The hub's hash of the file: SHA-256 for large files, and Git's SHA-1 for all others. A mirror may use a plain
    /// SHA-1.
    #[strum(to_string = "{0}")]
    Hash(String),
    /// Only the file size, because the mirror does not provide a recognized hash.
    #[strum(to_string = "{0}")]
    Size(u64),
}

impl Checksum {
    pub(super) fn parse(text: &str) -> Option<Self> {
        (is_hex(text, 64) || is_hex(text, 40)).then(|| Self::Hash(text.to_owned()))
    }

    /// Whether the file at `path` matches this checksum.
    pub fn matches_file(&self, path: &Path) -> bool {
        match self {
            Self::Hash(text) => HashKind::ALL
                .into_iter()
                .filter(|kind| kind.hex_digits() == text.len())
                .any(|kind| Self::compute(path, kind).is_ok_and(|actual| actual == *self)),
            Self::Size(bytes) => path.metadata().is_ok_and(|metadata| metadata.len() == *bytes),
        }
    }

    pub(super) fn is_hash(&self) -> bool {
        matches!(self, Self::Hash(_))
    }

    /// Computes the SHA-256 of a file.
    pub(super) fn sha256(path: &Path) -> io::Result<Self> {
        Self::compute(path, HashKind::Sha256)
    }

    fn compute(path: &Path, kind: HashKind) -> io::Result<Self> {
        if !path.is_file() {
            return Err(io::ErrorKind::NotFound.into());
        }

        let file = File::open(path)?;
        let mut context = Context::new(kind.algorithm());
        if kind == HashKind::GitSha1 {
            context.update(format!("blob {}\0", file.metadata()?.len()).as_bytes());
        }

        let mut file = BufReader::with_capacity(CHUNK_BYTES, file);
        while let chunk @ [_, ..] = file.fill_buf()? {
            context.update(chunk);
            let read = chunk.len();
            file.consume(read);
        }
        Ok(Self::Hash(hex::encode(context.finish())))
    }
}

/// Whether a file in a snapshot is cached and intact.
#[derive(PartialEq)]
pub(super) enum CacheStatus {
    Missing,
    Whole(Checksum),
    Damaged,
    /// The file exists, but its checksum is unknown.
    Unchecked,
}

/// The files of a source, as far as the cache can tell.
pub(super) struct KnownFiles {
    pub(super) commit: String,
    pub(super) names: Vec<String>,
    pub(super) coverage: Coverage,
}

/// What shows whether [`KnownFiles::names`] are all files of the source.
#[derive(PartialEq)]
pub(super) enum Coverage {
    /// The source names every file, or the cache has the commit's file list.
    Listed,
    /// There is no list, but each pattern names one series of shards, and the snapshot has all of them.
    AllShards,
    /// There is no list, and the patterns may match files that the snapshot lacks.
    Unknown,
    /// There is no list, and the snapshot lacks shards.
    Partial(FileSetIssue),
}

/// The cache directory of one repository.
pub(super) struct RepositoryCache<'a> {
    pub(super) name: &'a str,
    dir: PathBuf,
    locks: PathBuf,
}

impl<'a> RepositoryCache<'a> {
    pub(super) fn new(cache: &Path, name: &'a str) -> Self {
        let folder = format!("datasets--{}", name.replace('/', "--"));
        Self {
            name,
            dir: cache.join(&folder),
            locks: cache.join(".locks").join(folder),
        }
    }

    /// Resolves a revision to its commit and expands `files` to the matching paths, using only the cache.
    pub(super) fn known(&self, revision: &str, files: &[String]) -> Option<KnownFiles> {
        let commit = if is_commit(revision) {
            revision.to_owned()
        } else {
            fs::read_to_string(self.reference(revision))
                .ok()
                .filter(|text| is_commit(text))?
        };

        let (names, coverage) = if !files.iter().any(|file| is_pattern(file)) {
            (files.to_vec(), Coverage::Listed)
        } else if let Some(listing) = self.stored_listing(&commit) {
            (expand(files, &listing).ok()?, Coverage::Listed)
        } else {
            self.in_snapshot(&commit, files)?
        };
        Some(KnownFiles {
            commit,
            names,
            coverage,
        })
    }

    /// Returns the commit's file list, as stored by [`Self::remember`] or by `huggingface_hub`.
    fn stored_listing(&self, commit: &str) -> Option<Vec<String>> {
        if let Ok(json) = fs::read(self.listing(commit))
            && let Ok(listing) = serde_json::from_slice(&json)
        {
            return Some(listing);
        }

        let json = fs::read(self.dir.join(format!("trees/{commit}.json"))).ok()?;
        let tree: serde_json::Value = serde_json::from_slice(&json).ok()?;
        if tree["format_version"] != 1 {
            return None;
        }

        let files = tree["files"].as_object()?;
        Some(files.keys().cloned().collect())
    }

    /// Expands `files` to the paths in the commit's snapshot, which may lack some files of the commit.
    fn in_snapshot(&self, commit: &str, files: &[String]) -> Option<(Vec<String>, Coverage)> {
        let snapshot = self.path(commit, "");
        let mut listing = Vec::new();
        let mut is_series = true;
        for file in files {
            for path in files_in(&snapshot, file) {
                let name = path.strip_prefix(&snapshot).ok()?.to_str()?;
                is_series &= !is_pattern(file) || is_one_series(file, name);
                listing.push(name.to_owned());
            }
        }

        let names = expand(files, &listing).ok()?;
        let coverage = match missing_shards(&names) {
            Some(issue) => Coverage::Partial(issue),
            None if is_series => Coverage::AllShards,
            None => Coverage::Unknown,
        };
        Some((names, coverage))
    }

    /// Whether the cache has snapshots, but none of `revision`.
    pub(super) fn has_only_others(&self, revision: &str) -> bool {
        let snapshot = self
            .known(revision, &[])
            .map(|known| self.path(&known.commit, ""));
        has_entries(&self.dir.join("snapshots")) && !snapshot.is_some_and(|snapshot| snapshot.exists())
    }

    /// Stores the commit's file listing, which [`Self::known`] needs.
    pub(super) fn remember(&self, commit: &str, listing: Option<&[String]>) -> io::Result<()> {
        // The hub's tools consider a repository corrupt if this directory is missing.
        fs::create_dir_all(self.path(commit, ""))?;
        if let Some(listing) = listing {
            write(&self.listing(commit), &serde_json::to_vec(listing)?)?;
        }
        Ok(())
    }

    /// Returns the path of a file in a commit's snapshot.
    pub(super) fn path(&self, commit: &str, name: &str) -> PathBuf {
        self.dir.join("snapshots").join(commit).join(name)
    }

    /// Verifies a file in a commit's snapshot against its cached checksum.
    pub(super) fn check(&self, commit: &str, name: &str) -> CacheStatus {
        let path = self.path(commit, name);
        if !path.is_file() {
            return CacheStatus::Missing;
        }

        let link = fs::read_link(&path).ok();
        let linked = link
            .as_ref()
            .and_then(|blob| Checksum::parse(blob.file_name()?.to_str()?));
        let recorded = || Checksum::parse(&fs::read_to_string(self.record(commit, name)).ok()?);
        if let Some(checksum) = linked.or_else(recorded) {
            return if checksum.matches_file(&path) {
                CacheStatus::Whole(checksum)
            } else {
                CacheStatus::Damaged
            };
        }
        if link.is_some() || !has_entries(&self.dir.join("blobs")) {
            return CacheStatus::Unchecked;
        }

        // A copied cache may contain regular files instead of symlinks.
        HashKind::ALL
            .into_iter()
            .filter_map(|kind| Checksum::compute(&path, kind).ok())
            .find(|checksum| self.blob(checksum).exists())
            .map_or(CacheStatus::Damaged, CacheStatus::Whole)
    }

    pub(super) fn entry(&self, path: PathBuf, checksum: &Checksum) -> CachePaths {
        // Without a hash there is no blob name, so store the content at the snapshot path.
        let blob = if checksum.is_hash() {
            self.blob(checksum)
        } else {
            path.clone()
        };
        let lock = self.locks.join(format!("{checksum}.lock"));

        CachePaths { path, blob, lock }
    }

    fn blob(&self, checksum: &Checksum) -> PathBuf {
        self.dir.join("blobs").join(checksum.to_string())
    }

    pub(super) fn reference(&self, revision: &str) -> PathBuf {
        self.dir.join("refs").join(revision)
    }

    pub(super) fn record(&self, commit: &str, name: &str) -> PathBuf {
        self.dir.join(".roundhouse").join(commit).join(name)
    }

    fn listing(&self, commit: &str) -> PathBuf {
        self.dir.join(".roundhouse").join(format!("{commit}.json"))
    }
}

/// The cache paths of one file.
#[derive(Debug)]
pub(super) struct CachePaths {
    /// The path that readers open.
    pub(super) path: PathBuf,
    /// The path where the content is stored.
    pub(super) blob: PathBuf,
    pub(super) lock: PathBuf,
}

impl CachePaths {
    /// Creates the cache entry for a file that is not hosted on the hub. It goes in the directory that the hub's tools
    /// reserve for other programs.
    pub(super) fn for_asset(assets: &Path, sha256: Digest, name: &str) -> Self {
        let dir = assets.join("roundhouse/downloads").join(sha256.to_string());
        Self {
            path: dir.join(name),
            blob: dir.join(name),
            lock: dir.join(".lock"),
        }
    }

    /// Returns the path of the partial file during a download.
    pub(super) fn incomplete(&self) -> PathBuf {
        self.blob.with_added_extension("incomplete")
    }

    /// Returns the number of bytes left on disk by an earlier, partial download.
    pub(super) fn partial_bytes(&self) -> u64 {
        self.incomplete().metadata().map_or(0, |metadata| metadata.len())
    }

    /// Returns the number of bytes downloaded so far by any process. This includes the Python client, which adds a
    /// random suffix to the name of its partial file.
    pub(super) fn partial_bytes_of_any_process(&self) -> u64 {
        let name = self.blob.file_name().unwrap_or_default().as_encoded_bytes();
        let Some(files) = self.blob.parent().and_then(|blobs| blobs.read_dir().ok()) else {
            return 0;
        };

        files
            .flatten()
            .filter(|file| file.file_name().as_encoded_bytes().starts_with(name))
            .filter_map(|file| file.metadata().ok())
            .map(|metadata| metadata.len())
            .sum()
    }

    /// Links the entry's path to its blob.
    pub(super) fn link(&self) -> io::Result<()> {
        if self.path == self.blob {
            return Ok(());
        }

        // The link is relative, so that the cache can be moved.
        let pairs = self.path.components().zip(self.blob.components());
        let shared = pairs.take_while(|(left, right)| left == right).count();
        let up = self
            .path
            .components()
            .skip(shared + 1)
            .map(|_| Component::ParentDir);
        let target: PathBuf = up.chain(self.blob.components().skip(shared)).collect();
        if fs::read_link(&self.path).is_ok_and(|existing| existing == target) {
            return Ok(());
        }

        create_parent(&self.path)?;
        let _ = fs::remove_file(&self.path);
        // Fall back to copying, because some file systems do not support symlinks.
        std::os::unix::fs::symlink(target, &self.path).or_else(|error| match error.kind() {
            io::ErrorKind::AlreadyExists => Err(error),
            _ => fs::copy(&self.blob, &self.path).map(drop),
        })
    }
}

/// Checks that `dir` has at least `needed` bytes of free space.
pub(super) fn require_free_space(dir: &Path, needed: u64) -> Result<(), DownloadError> {
    fs::create_dir_all(dir).map_err(disk("create", dir))?;

    // Some file systems report no size at all.
    let space = rustix::fs::statvfs(dir).ok().filter(|space| space.f_blocks > 0);
    match space.map(|space| space.f_bavail.saturating_mul(space.f_frsize)) {
        Some(free) if free < needed => Err(DownloadError::NoRoom {
            path: dir.to_owned(),
            needed,
            free,
        }),
        Some(_) | None => Ok(()),
    }
}

/// Atomically replaces a small file.
pub(super) fn write(path: &Path, content: &[u8]) -> io::Result<()> {
    create_parent(path)?;
    let mut file = NewFile::create(path)?;
    file.write_all(content)?;
    file.finish()
}

pub(super) fn create_parent(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)
}

fn has_entries(dir: &Path) -> bool {
    dir.read_dir().is_ok_and(|mut entries| entries.next().is_some())
}

/// Whether a revision is a commit hash. The files of a commit never change.
pub(super) fn is_commit(revision: &str) -> bool {
    is_hex(revision, 40)
}

fn is_hex(text: &str, digits: usize) -> bool {
    text.len() == digits && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

//! Hashes a method's files, and compares them with those that a run has read.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs::{self, File, Metadata};
use std::io::{self, BufRead as _, BufReader};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Component, Path, PathBuf};

use parking_lot::Mutex;
use roundhouse_proto::Digest;
use roundhouse_proto::method_files::{FileContent, FileRead, MethodFiles};
use sha2::{Digest as _, Sha256};

/// A process hashes a file of this size only once, unless it changes.
const LARGE_FILE_BYTES: u64 = 1 << 20;
/// The maximum number of such hashes that are kept.
const LARGE_FILES_MAX: usize = 10_000;
/// The file that a run itself leaves in the working directory.
const RESULTS_COPY: &str = "baseline_results.json";

/// The hashes of large files, by their device, their inode and the time of their last change.
static LARGE_FILES: Mutex<BTreeMap<(u64, u64, i64, i64), Digest>> = Mutex::new(BTreeMap::new());

/// The directories from which a method finds its files.
#[derive(Clone, Debug)]
pub struct MethodPlace {
    main_file: PathBuf,
    working_dir: PathBuf,
    /// The directory in which the user names the main file. Its symbolic links are not resolved.
    named_dir: PathBuf,
}

impl MethodPlace {
    /// Describes the method in `main_file`, as this process would start it.
    ///
    /// # Errors
    /// Fails if that file or the working directory is gone.
    pub fn new(main_file: &Path) -> io::Result<Self> {
        Ok(Self {
            main_file: main_file.canonicalize()?,
            working_dir: std::env::current_dir()?,
            named_dir: std::path::absolute(main_file)?.with_file_name(""),
        })
    }

    /// Names the files in which the method might find something else today than some sample did.
    ///
    /// A project may have been moved or copied, and a method may find a file from either directory or by its absolute
    /// path. So the file must be unchanged in each of these places where it exists.
    pub fn edited_files(&self, files: &MethodFiles) -> BTreeSet<String> {
        let is_unchanged = |file: &FileRead| {
            let contents = self.contents_of(file);
            let is_left_behind = file.content != FileContent::Absent
                && !file.name.starts_with("../")
                && self.content(&file.name) == FileContent::Absent;
            !is_left_behind && contents.iter().all(|content| *content == file.content)
        };

        let edited = files.inputs().filter(|file| !is_unchanged(file));
        edited.map(|file| file.name.clone()).collect()
    }

    /// Names the files whose nearest copy has a content that no sample has read.
    pub fn unseen_files(&self, files: &MethodFiles) -> BTreeSet<String> {
        let hashed = files
            .inputs()
            .filter(|file| file.content != FileContent::Overwritten);
        let mut unseen: BTreeSet<String> = hashed.map(|file| file.name.clone()).collect();

        for file in files.inputs() {
            if self.contents_of(file)[0] == file.content {
                unseen.remove(&file.name);
            }
        }
        unseen
    }

    /// Names the files that are missing or have another hash. The names are paths from the method's directory.
    pub fn differing_files(&self, hashes: &BTreeMap<String, Digest>) -> BTreeSet<String> {
        hashes
            .iter()
            .filter(|&(name, hash)| self.content(name) != FileContent::Sha256(*hash))
            .map(|(name, _)| name.clone())
            .collect()
    }

    /// Hashes the file at this path from the method's directory.
    pub fn content(&self, name: &str) -> FileContent {
        content_of(&self.dir().join(name))
    }

    /// Whether this path from the method's directory stays below it, also through symbolic links.
    pub fn contains(&self, name: &str) -> bool {
        let path = self.dir().join(name);
        let named_dir = self.named_dir.canonicalize();
        let existing_part = path.ancestors().find_map(|part| part.canonicalize().ok());
        existing_part.is_some_and(|real| {
            real.starts_with(self.dir()) || named_dir.is_ok_and(|dir| real.starts_with(dir))
        })
    }

    /// Whether the working directory has another data file of this name, which the method might open instead.
    pub(crate) fn is_shadowed(&self, name: &str) -> bool {
        let is_module = Path::new(name)
            .extension()
            .is_some_and(|extension| extension == "py");
        let other = self.working_dir.join(name);
        !is_module && other.is_file() && content_of(&other) != self.content(name)
    }

    /// Whether the main file is below the working directory.
    pub(crate) fn is_in_working_dir(&self) -> bool {
        self.main_file.starts_with(&self.working_dir)
    }

    /// Returns the real path of the main file.
    pub fn main_file(&self) -> &Path {
        &self.main_file
    }

    /// Returns the directory in which the method starts.
    pub fn working_dir(&self) -> &Path {
        &self.working_dir
    }

    /// Returns the real directory of the main file.
    pub fn dir(&self) -> &Path {
        self.main_file.parent().unwrap_or(&self.main_file)
    }

    pub(super) fn describe(&self, path: &str, content: FileContent) -> FileRead {
        // A file has the same name on all hosts, even if one reaches the method's directory through a link.
        let is_through_link = Path::new(path).starts_with(&self.named_dir)
            && self.named_dir.canonicalize().is_ok_and(|real| real == self.dir());
        let dir = if is_through_link {
            &self.named_dir
        } else {
            self.dir()
        };

        FileRead {
            name: relative(Path::new(path), dir),
            path: path.to_owned(),
            from_working_dir: relative(Path::new(path), &self.working_dir),
            content,
        }
    }

    /// Returns the contents of the copies of a file, the nearest first, or else only [`FileContent::Absent`].
    fn contents_of(&self, file: &FileRead) -> Vec<FileContent> {
        let mut paths = vec![
            self.dir().join(&file.name),
            self.working_dir.join(&file.from_working_dir),
            PathBuf::from(&file.path),
        ];
        paths.dedup();

        let mut contents: Vec<FileContent> = paths.iter().map(|path| content_of(path)).collect();
        contents.retain(|content| *content != FileContent::Absent);
        if contents.is_empty() {
            contents.push(FileContent::Absent);
        }
        contents
    }
}

/// Hashes a file, or the names of the files that match a path such as `prompts/*.txt`.
pub(super) fn content_of(path: &Path) -> FileContent {
    if path.file_stem().is_some_and(|stem| stem == "*") {
        return content_of_listing(&files_like(path));
    }

    match path.metadata() {
        Ok(status) if status.is_file() => {
            hash_once(path, &status).map_or(FileContent::Absent, FileContent::Sha256)
        }
        Ok(_) | Err(_) => FileContent::Absent,
    }
}

pub(super) fn content_of_listing(files: &BTreeSet<PathBuf>) -> FileContent {
    if files.is_empty() {
        return FileContent::Absent;
    }

    let names = files.iter().filter_map(|file| file.file_name());
    let names: Vec<&[u8]> = names.map(OsStr::as_encoded_bytes).collect();
    FileContent::Sha256(Digest::compute(&names.join(&0)))
}

/// Lists the visible files that have the directory and the extension of `path`.
pub(super) fn files_like(path: &Path) -> BTreeSet<PathBuf> {
    let Some(Ok(entries)) = path.parent().map(fs::read_dir) else {
        return BTreeSet::new();
    };

    entries
        .flatten()
        .filter(|entry| !entry.file_name().as_encoded_bytes().starts_with(b"."))
        .filter(|entry| entry.file_name() != RESULTS_COPY)
        .map(|entry| entry.path())
        .filter(|other| other.extension() == path.extension() && other.is_file())
        .collect()
}

fn hash_once(path: &Path, status: &Metadata) -> io::Result<Digest> {
    if status.len() < LARGE_FILE_BYTES {
        return hash(path);
    }

    // The lock is held meanwhile, since all samples ask for the same file at the same time.
    let mut known = LARGE_FILES.lock();
    let key = (status.dev(), status.ino(), status.ctime(), status.ctime_nsec());
    if let Some(digest) = known.get(&key) {
        return Ok(*digest);
    }

    let digest = hash(path)?;
    if known.len() < LARGE_FILES_MAX {
        known.insert(key, digest);
    }
    Ok(digest)
}

fn hash(path: &Path) -> io::Result<Digest> {
    let mut file = BufReader::new(File::open(path)?);
    let mut hash = Sha256::new();

    while !file.fill_buf()?.is_empty() {
        hash.update(file.buffer());
        file.consume(file.buffer().len());
    }
    Ok(Digest(hash.finalize().into()))
}

/// Returns the way from `dir` to `path`. Both are absolute.
fn relative(path: &Path, dir: &Path) -> String {
    let pairs = path.components().zip(dir.components());
    let shared = pairs.take_while(|(a, b)| a == b).count();

    let upwards = dir.components().skip(shared).map(|_| Component::ParentDir);
    let way: PathBuf = upwards.chain(path.components().skip(shared)).collect();
    way.to_string_lossy().into_owned()
}

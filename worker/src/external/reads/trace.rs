//! Turns the entries that `sitecustomize.py` writes into the record of a method's files.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, Metadata};
use std::io::{self, Read as _, Take};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use roundhouse_proto::method_files::{FileContent, FileRead, MethodFiles};

use super::content::{MethodPlace, content_of, content_of_listing, files_like};

/// How much of a trace is read. That is enough for tens of thousands of files.
const TRACE_BYTES_MAX: u64 = 4 << 20;
/// The stamp of a file that does not exist.
const NO_FILE: &str = "-";
const NS_PER_SECOND: i128 = 1_000_000_000;

/// Reads the trace of one attempt, while it grows.
pub(super) struct TraceReader {
    place: MethodPlace,
    file: Take<File>,
    /// The beginning of an entry that is still being written.
    unparsed: Vec<u8>,
    /// The files that were read, by their absolute paths.
    opened: BTreeMap<String, OpenedFile>,
    /// The first stamp of each database's write-ahead log, by the path of the database.
    wal_stamps: BTreeMap<String, String>,
    listed_dirs: BTreeSet<PathBuf>,
    /// The files and directories whose whole content the attempt has made.
    replaced: BTreeSet<String>,
    /// The stamp that each file had before the attempt first appended to it.
    appended: BTreeMap<String, String>,
    created: BTreeSet<String>,
    ignored_dirs: Vec<PathBuf>,
    /// When the attempt began, by the clock that stamps files.
    began_ns: i128,
    /// The stamp that the main file had before the method started.
    main_stamp: String,
    has_read_main_file: bool,
    /// Whether a Python child was not traced, or an entry could not be read.
    has_gap: bool,
    /// What has not been taken yet.
    news: MethodFiles,
}

struct OpenedFile {
    stamp: String,
    content: FileContent,
    /// Whether it was opened for reading and writing, as a database is. It is the method's output if it changes.
    is_writable: bool,
}

impl TraceReader {
    pub(super) fn new(place: MethodPlace, file: File) -> Self {
        Self {
            began_ns: file.metadata().map_or(i128::MAX, |status| modified_ns(&status)),
            main_stamp: stamp_of(&place.main_file().to_string_lossy()),
            place,
            file: file.take(TRACE_BYTES_MAX),
            unparsed: Vec::new(),
            opened: BTreeMap::new(),
            wal_stamps: BTreeMap::new(),
            listed_dirs: BTreeSet::new(),
            replaced: BTreeSet::new(),
            appended: BTreeMap::new(),
            created: BTreeSet::new(),
            ignored_dirs: Vec::new(),
            has_read_main_file: false,
            has_gap: false,
            news: MethodFiles::default(),
        }
    }

    /// Leaves out whatever is read from `dir`.
    pub(super) fn ignore(&mut self, dir: &Path) {
        self.replaced.insert(dir.to_string_lossy().into_owned());
        self.ignored_dirs.push(dir.to_owned());
    }

    /// Adds the record of a parent process.
    pub(super) fn inherit(&mut self, files: &MethodFiles) {
        self.has_gap |= files.is_partial;
        self.news.merge(files.clone());
    }

    /// Reads the new entries, and hashes their files.
    pub(super) fn advance(&mut self) -> io::Result<()> {
        self.file.read_to_end(&mut self.unparsed)?;
        let Some(end) = self.unparsed.iter().rposition(|byte| *byte == 0) else {
            return Ok(());
        };

        let entries: Vec<u8> = self.unparsed.drain(..=end).collect();
        for entry in entries[..end].split(|byte| *byte == 0) {
            let fields: Vec<&str> = str::from_utf8(entry).unwrap_or_default().splitn(3, ' ').collect();
            match fields[..] {
                ["read", stamp, path] => self.add_read(path, stamp),
                ["update", stamp, path] => self.add_update(path, stamp),
                ["write", _, path] => self.add_write(path),
                ["create", _, path] => {
                    self.add_creation(path);
                    self.add_write(path);
                }
                ["append", stamp, path] => self.add_append(path, stamp),
                ["list", _, path] => drop(self.listed_dirs.insert(path.into())),
                ["wal", stamp, path] => self.add_database(path, stamp),
                // This includes the kind `untraced`.
                _ => self.has_gap = true,
            }
        }
        Ok(())
    }

    /// Adds what is known only once the method has ended.
    pub(super) fn finish(&mut self) {
        for (path, file) in &self.opened {
            if stamp_of(path) == file.stamp {
                continue;
            }

            if file.is_writable {
                self.news.written.insert(path.clone());
            } else if content_of(Path::new(path)) != file.content {
                self.news.edited.insert(path.clone());
            }
        }

        for (path, wal_stamp) in std::mem::take(&mut self.wal_stamps) {
            self.check_wal(&path, &wal_stamp);
        }

        let own_files = self.replaced.union(&self.created);
        self.news.removed = own_files
            .filter(|path| !Path::new(path).exists() && !self.is_ignored(path))
            .cloned()
            .collect();

        self.add_patterns();
    }

    /// Returns what was added since the last call.
    pub(super) fn take_news(&mut self) -> MethodFiles {
        let mut news = std::mem::take(&mut self.news);
        news.is_partial = !self.has_read_main_file || self.has_gap || self.file.limit() == 0;
        if !news.written.is_empty() {
            let working_dir = self.place.working_dir().to_string_lossy();
            news.working_dirs.insert(working_dir.into_owned());
        }
        news
    }

    /// Returns the paths that the attempt has written, or has opened for writing.
    pub(super) fn own_files(&self) -> BTreeSet<String> {
        let writable = self
            .opened
            .iter()
            .filter(|(_, file)| file.is_writable)
            .map(|(path, _)| path);
        writable
            .chain(&self.replaced)
            .chain(self.appended.keys())
            .cloned()
            .collect()
    }

    /// Returns a path as seen from the method's directory.
    pub(super) fn name_of(&self, path: &str) -> String {
        self.place.describe(path, FileContent::Absent).name
    }

    /// Describes those of these files that are gone, unless the attempt has read them before that.
    pub(super) fn missing_among(&self, names: &BTreeSet<String>) -> Vec<FileRead> {
        let paths = names
            .iter()
            .map(|name| self.place.dir().join(name).to_string_lossy().into_owned());
        paths
            .filter(|path| !self.opened.contains_key(path) && !Path::new(path).exists())
            .map(|path| self.place.describe(&path, FileContent::Absent))
            .collect()
    }

    fn add_read(&mut self, path: &str, stamp: &str) {
        let is_known = self
            .opened
            .get(path)
            .is_some_and(|file| file.stamp == stamp || self.appended.contains_key(path));
        if is_known || self.is_replaced(path) {
            return;
        }
        // The run's settings have the hash of the main file.
        if Path::new(path)
            .canonicalize()
            .is_ok_and(|real| real == self.place.main_file())
        {
            // It may have been saved while the interpreter was starting.
            if !self.has_read_main_file && stamp != self.main_stamp {
                self.news
                    .read
                    .insert(self.place.describe(path, FileContent::Overwritten));
            }
            self.has_read_main_file = true;
            return;
        }

        let mut content = content_of(Path::new(path));
        if stamp_of(path) != stamp {
            content = FileContent::Overwritten;
        }
        self.news.read.insert(self.place.describe(path, content));

        let first_stamp = self.appended.get(path).map_or(stamp, String::as_str);
        if let Some(modified_ns) = content_time_ns(first_stamp)
            && modified_ns < self.began_ns
        {
            self.news.found.insert(path.to_owned(), seconds(modified_ns));
        }

        self.opened.entry(path.to_owned()).or_insert(OpenedFile {
            stamp: stamp.to_owned(),
            content,
            is_writable: false,
        });
    }

    fn add_update(&mut self, path: &str, stamp: &str) {
        if stamp == NO_FILE {
            self.add_creation(path);
        }

        self.add_read(path, stamp);
        if let Some(file) = self.opened.get_mut(path) {
            file.is_writable = true;
        }
        if stamp_of(path) != stamp {
            self.add_write(path);
        }
    }

    fn add_database(&mut self, path: &str, wal_stamp: &str) {
        self.wal_stamps
            .entry(path.to_owned())
            .or_insert_with(|| wal_stamp.to_owned());
        self.check_wal(path, wal_stamp);
    }

    /// Takes the database at `path` for an output if its write-ahead log has new content.
    fn check_wal(&mut self, path: &str, earlier_stamp: &str) {
        let Ok(database) = Path::new(path).canonicalize() else {
            return;
        };

        // A mere reader creates an empty log.
        let wal = format!("{}-wal", database.display());
        let has_content = Path::new(&wal).metadata().is_ok_and(|status| status.len() > 0);
        if has_content && stamp_of(&wal) != earlier_stamp {
            self.add_write(path);
        }
    }

    fn add_creation(&mut self, path: &str) {
        // The attempt may have read the file, and then removed it in order to write it again.
        let has_existed = self.replaced.contains(path) && self.opened.contains_key(path);
        if !has_existed && !self.is_ignored(path) && self.created.insert(path.to_owned()) {
            self.news.created.insert(path.to_owned(), seconds(self.began_ns));
        }
    }

    /// The file keeps its content, so a later read still counts.
    fn add_append(&mut self, path: &str, stamp: &str) {
        if !self.is_output(path) {
            self.appended.insert(path.to_owned(), stamp.to_owned());
            self.news.written.insert(path.to_owned());
        }
    }

    fn add_write(&mut self, path: &str) {
        if !self.is_replaced(path) {
            self.replaced.insert(path.to_owned());
            self.news.written.insert(path.to_owned());
        }
    }

    /// If the method has listed a directory and read a file there, it might also choose a further one of that type.
    fn add_patterns(&mut self) {
        // Each has the files that were removed after the method had read them, since those were in its list too.
        let mut patterns = BTreeMap::<PathBuf, BTreeSet<PathBuf>>::new();
        for (path, file) in &self.opened {
            let is_input = file.content != FileContent::Absent && !self.is_output(path);
            let path = Path::new(path);
            if let (Some(dir), Some(extension)) = (path.parent(), path.extension())
                && is_input
                && self.listed_dirs.contains(dir)
            {
                let removed = patterns
                    .entry(dir.join("*").with_extension(extension))
                    .or_default();
                if !path.exists() {
                    removed.insert(path.to_owned());
                }
            }
        }

        for (pattern, removed) in patterns {
            let path = pattern.to_string_lossy();
            let files = &files_like(&pattern) | &removed;

            if files.iter().any(|file| self.is_output(&file.to_string_lossy())) {
                // The method changes this list itself, also for its samples that write nothing.
                self.add_write(&path);
            } else {
                let listing = self.place.describe(&path, content_of_listing(&files));
                self.news.read.insert(listing);
            }
        }
    }

    fn is_output(&self, path: &str) -> bool {
        self.appended.contains_key(path) || self.is_replaced(path)
    }

    fn is_ignored(&self, path: &str) -> bool {
        self.ignored_dirs
            .iter()
            .any(|dir| Path::new(path).starts_with(dir))
    }

    fn is_replaced(&self, path: &str) -> bool {
        let mut ancestors = Path::new(path).ancestors().filter_map(Path::to_str);
        ancestors.any(|ancestor| self.replaced.contains(ancestor))
    }
}

/// Returns a file's size and time in the form of the trace.
fn stamp_of(path: &str) -> String {
    let Ok(status) = Path::new(path).metadata() else {
        return NO_FILE.to_owned();
    };
    format!("{}:{}", status.len(), modified_ns(&status))
}

/// Returns the time in a stamp, unless the file is missing or empty.
fn content_time_ns(stamp: &str) -> Option<i128> {
    let (_, time) = stamp.split_once(':').filter(|(size, _)| *size != "0")?;
    time.parse().ok()
}

fn modified_ns(status: &Metadata) -> i128 {
    i128::from(status.mtime()) * NS_PER_SECOND + i128::from(status.mtime_nsec())
}

fn seconds(time_ns: i128) -> i64 {
    i64::try_from(time_ns / NS_PER_SECOND).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use super::*;

    #[test]
    fn main_file_saved_during_the_start_counts_as_changed() {
        let dir = tempfile::tempdir().unwrap();
        let main_file = dir.path().canonicalize().unwrap().join("mine.py");
        let path = main_file.to_str().unwrap();
        std::fs::write(path, "old").unwrap();
        let mut reader = TraceReader::new(
            MethodPlace::new(&main_file).unwrap(),
            tempfile::tempfile().unwrap(),
        );

        std::fs::write(path, "edited").unwrap();
        reader.add_read(path, &stamp_of(path));

        assert_eq!(
            reader.take_news().changed_meanwhile(),
            ["mine.py".to_owned()].into()
        );
    }
}

//! Finds and hashes the source and prompt files below a method's directory.
//!
//! This happens when a command begins, and only an edit to one of these files stops a run. Hidden files and linked directories
//! are left out. On a fleet, each worker hashes its own copy.

use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, DirEntry};
use std::path::{Path, PathBuf};

use roundhouse_proto::method_files::FileContent;

use super::content::{MethodPlace, content_of};

const EXTENSIONS: [&str; 11] = [
    "py", "txt", "md", "j2", "jinja", "jinja2", "prompt", "yaml", "yml", "toml", "json",
];
const SKIPPED_DIRS: [&str; 4] = ["__pycache__", "node_modules", "site-packages", "baseline_outputs"];
/// A directory with one of these entries is an environment, a build's cache or a run directory.
const SKIPPED_MARKS: [&str; 4] = ["pyvenv.cfg", "conda-meta", "CACHEDIR.TAG", "REPORT.txt"];

const FILES_MAX: usize = 2_000;
/// The most files from one directory, so that a data set does not crowd out the source.
const FILES_PER_DIR_MAX: usize = 500;
const FILE_BYTES_MAX: u64 = 1 << 20;
const TOTAL_BYTES_MAX: u64 = 64 << 20;
const NAME_BYTES_MAX: usize = 256;
const DIRS_MAX: usize = 1_000;
const ENTRIES_PER_DIR_MAX: usize = 10_000;

impl MethodPlace {
    /// Hashes a bounded number of files, the nearest first. The keys are paths from the method's directory.
    pub fn hash_sources(&self) -> BTreeMap<String, FileContent> {
        // With the main file, the list is never empty, as that of a failed check is.
        let main_name = self.main_file().file_name().unwrap_or_default().to_string_lossy();
        let mut hashes = BTreeMap::from([(main_name.into_owned(), content_of(self.main_file()))]);
        let mut total_bytes = 0;

        for path in find_sources(self.dir()) {
            if let Some(name) = path.strip_prefix(self.dir()).ok().and_then(Path::to_str)
                && name.len() <= NAME_BYTES_MAX
                && let Ok(status) = path.metadata()
                && status.len() <= FILE_BYTES_MAX.min(TOTAL_BYTES_MAX - total_bytes)
            {
                total_bytes += status.len();
                hashes.insert(name.to_owned(), content_of(&path));
            }
        }
        hashes
    }
}

/// Returns the place of a file's extension among those of source and prompts.
pub(in crate::external) fn source_rank(path: &Path) -> Option<usize> {
    let extension = path.extension()?;
    EXTENSIONS.iter().position(|known| extension == *known)
}

fn find_sources(root: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut dirs = VecDeque::from([root.to_owned()]);
    let mut dir_count = 1;

    while found.len() < FILES_MAX
        && let Some(dir) = dirs.pop_front()
    {
        let mut files = Vec::new();
        for entry in visible_entries(&dir) {
            let path = entry.path();
            if !entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                files.extend(source_rank(&path).map(|rank| (rank, path)));
            } else if dir_count < DIRS_MAX && !is_skipped(&path) {
                dir_count += 1;
                dirs.push_back(path);
            }
        }

        files.sort();
        found.extend(files.into_iter().take(FILES_PER_DIR_MAX).map(|(_, path)| path));
    }

    found.truncate(FILES_MAX);
    found
}

fn visible_entries(dir: &Path) -> Vec<DirEntry> {
    let Ok(entries) = fs::read_dir(dir) else {
        return Vec::new();
    };

    let mut entries: Vec<DirEntry> = entries.take(ENTRIES_PER_DIR_MAX).flatten().collect();
    entries.retain(|entry| !entry.file_name().as_encoded_bytes().starts_with(b"."));
    entries.sort_by_cached_key(DirEntry::file_name);
    entries
}

fn is_skipped(dir: &Path) -> bool {
    SKIPPED_DIRS.iter().any(|name| dir.ends_with(name))
        || SKIPPED_MARKS.iter().any(|mark| dir.join(mark).exists())
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use super::*;

    #[test]
    fn data_and_environments_do_not_crowd_out_prompts() {
        let root = tempfile::tempdir().unwrap();
        let write = |name: &str| {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, name).unwrap();
        };
        for name in [
            "mine.py",
            "prompts/plan/first.j2",
            ".secrets.toml",
            "weights.bin",
            "env/pyvenv.cfg",
            "env/six.py",
        ] {
            write(name);
        }
        for number in 0..FILES_MAX {
            write(&format!("data/{number}.json"));
        }

        let hashes = MethodPlace::new(&root.path().join("mine.py"))
            .unwrap()
            .hash_sources();

        let (data, others): (Vec<_>, Vec<_>) = hashes.keys().partition(|name| name.starts_with("data/"));
        assert_eq!(data.len(), FILES_PER_DIR_MAX);
        assert_eq!(others, ["mine.py", "prompts/plan/first.j2"]);
    }
}

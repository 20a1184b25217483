//! The files of one package, whether it is a directory or a zip.
//!
//! All files are listed once, and a path from the package is only ever looked up in that list. So no path, link or zip
//! entry leads outside the directory that the user named, and nothing is unpacked to disk.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, BufReader, Cursor, Read, Seek};
use std::path::{Path, PathBuf};

use roundhouse_text::number::bytes;
use roundhouse_text::quote::quoted;
use serde_json::Value;
use zip::ZipArchive;

use super::Refusal;

/// The maximum number of files and directories in a package.
const ENTRIES_MAX: usize = 100_000;
/// The maximum depth of its directories, and the longest chain of links in a zip.
const DEPTH_MAX: usize = 24;
/// The most that is read from one package, in bytes.
const READ_BYTES_MAX: u64 = 4 << 30;
/// The maximum size of a statement, a program or a YAML file, in bytes.
const TEXT_BYTES_MAX: u64 = 1 << 20;
/// The maximum size of a zip within a zip, which is held in memory.
const INNER_ZIP_BYTES_MAX: u64 = 1 << 30;
/// The only hidden file that counts.
pub(super) const TIME_LIMIT_FILE: &str = ".timelimit";
const LEAVES: &str = "is a link that leaves the directory that you named";

trait ZipSource: Read + Seek {}
impl<T: Read + Seek> ZipSource for T {}

/// Where a file's content is. Links to one file have equal entries.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FileEntry {
    OnDisk(PathBuf),
    /// The index of a zip, and of an entry in it.
    Zipped(usize, usize),
    /// The text completes a sentence that begins with the file's name.
    Unusable(&'static str),
}

/// The files of a package, by their paths within it.
#[derive(Default)]
pub(super) struct PackageFiles {
    entries: BTreeMap<String, FileEntry>,
    zips: Vec<RefCell<ZipArchive<Box<dyn ZipSource>>>>,
    read_bytes: Cell<u64>,
    /// Texts to replace in every text file, each with its replacement.
    pub(super) constants: Vec<(String, String)>,
}

impl PackageFiles {
    /// Lists the package at `path`. `boundary` is a canonical path that no link may leave.
    pub(super) fn open(path: &Path, boundary: &Path) -> Result<Self, Refusal> {
        let mut files = Self::default();
        let path = inside(path, boundary).map_err(|why| format!("it {why}"))?;
        if path.is_dir() {
            files.add_directory(&path, "", boundary, &mut 0)?;
            return Ok(files);
        }
        files.add_zip(Box::new(BufReader::new(File::open(path).map_err(unreadable)?)))?;
        // A zip often holds the package's directory, and not only its contents.
        if let [only] = files.children("")[..]
            && let prefix = format!("{only}/")
            && !files.has(only)
        {
            let inner = |(name, entry): (String, _)| (name[prefix.len()..].to_owned(), entry);
            files.entries = std::mem::take(&mut files.entries)
                .into_iter()
                .map(inner)
                .collect();
        }
        Ok(files)
    }

    /// Adds the files in one of the package's zips, unless it has files of the same names.
    pub(super) fn add_archive(&mut self, path: &str) -> Result<(), Refusal> {
        let source: Box<dyn ZipSource> = match self.entry(path)? {
            FileEntry::OnDisk(file) => Box::new(BufReader::new(File::open(file).map_err(unreadable)?)),
            _ => Box::new(Cursor::new(self.read(path, INNER_ZIP_BYTES_MAX)?)),
        };
        self.add_zip(source)
            .map_err(|why| format!("{}: {why}", quoted(path)))
    }

    pub(super) fn has(&self, path: &str) -> bool {
        normalized(path).is_some_and(|path| self.entries.contains_key(&path))
    }

    /// Returns the paths of all files below a directory.
    pub(super) fn below(&self, directory: &str) -> impl Iterator<Item = &str> {
        let prefix = if directory.is_empty() {
            String::new()
        } else {
            format!("{directory}/")
        };
        let paths = self
            .entries
            .range(prefix.clone()..)
            .map(|(path, _)| path.as_str());
        paths.take_while(move |path| path.starts_with(&prefix))
    }

    /// Returns the names in a directory, sorted.
    pub(super) fn children(&self, directory: &str) -> Vec<&str> {
        let start = directory.len() + usize::from(!directory.is_empty());
        let names = self
            .below(directory)
            .filter_map(|path| path[start..].split('/').next());
        BTreeSet::from_iter(names).into_iter().collect()
    }

    /// Finds a file that can be read.
    pub(super) fn entry(&self, path: &str) -> Result<&FileEntry, Refusal> {
        match normalized(path).and_then(|path| self.entries.get(&path)) {
            None => Err(format!("{} is missing", quoted(path))),
            Some(FileEntry::Unusable(why)) => Err(format!("{} {why}", quoted(path))),
            Some(entry) => Ok(entry),
        }
    }

    /// Reads a file of at most `bytes_max` bytes.
    pub(super) fn read(&self, path: &str, bytes_max: u64) -> Result<Vec<u8>, Refusal> {
        let content = self.read_entry(self.entry(path)?, bytes_max);
        let content = content.map_err(|error| format!("read {}: {error}", quoted(path)))?;
        self.read_bytes.update(|sum| sum + content.len() as u64);
        if self.read_bytes.get() > READ_BYTES_MAX {
            return Err(format!("its files have more than {}", bytes(READ_BYTES_MAX)));
        }
        match content.starts_with(b"version https://git-lfs.") {
            true => Err(format!("{} is only a pointer; run `git lfs pull`", quoted(path))),
            false => Ok(content),
        }
    }

    /// Reads a text. Bytes that are not UTF-8 become replacement characters, since old sources have them in comments.
    pub(super) fn text(&self, path: &str) -> Result<String, Refusal> {
        let content = self.read(path, TEXT_BYTES_MAX)?;
        let text =
            roundhouse_proto::text::decode(&content).unwrap_or_else(|_| String::from_utf8_lossy(&content));
        let replace = |text: String, (name, value): &(String, String)| {
            let grown = text.len() + text.matches(name).count() * value.len();
            (grown as u64 <= 2 * TEXT_BYTES_MAX).then(|| text.replace(name, value))
        };
        let text = self.constants.iter().try_fold(text.into_owned(), replace);
        text.ok_or_else(|| format!("{} is too long with its constants", quoted(path)))
    }

    /// Reads a YAML file with keys at its top. The parser limits its depth and the expansion of its aliases.
    pub(super) fn yaml(&self, path: &str) -> Result<Value, Refusal> {
        let options = serde_saphyr::options! { duplicate_keys: serde_saphyr::DuplicateKeyPolicy::LastWins };
        let value =
            serde_saphyr::from_str_with_options::<Value>(&self.text(path)?, options).map_err(|error| {
                let why = error.without_snippet().to_string();
                format!(
                    "read {}: {}",
                    quoted(path),
                    why.lines().next().unwrap_or_default()
                )
            })?;
        match value {
            Value::Object(_) => Ok(value),
            Value::Null => Ok(Value::Object(serde_json::Map::new())),
            _ => Err(format!("read {}: expected keys with values", quoted(path))),
        }
    }

    fn read_entry(&self, entry: &FileEntry, bytes_max: u64) -> io::Result<Vec<u8>> {
        let read = |size: u64, source: &mut dyn Read| {
            let mut content = Vec::new();
            if size <= bytes_max {
                content.reserve(size as usize);
                // A zip may understate a size.
                source.take(bytes_max + 1).read_to_end(&mut content)?;
            }
            match size.max(content.len() as u64) <= bytes_max {
                true => Ok(content),
                false => Err(io::Error::other(format!("it has more than {}", bytes(bytes_max)))),
            }
        };
        match entry {
            FileEntry::OnDisk(path) => {
                File::open(path).and_then(|mut file| read(file.metadata()?.len(), &mut file))
            }
            FileEntry::Zipped(zip, index) => {
                let mut zip = self.zips[*zip].borrow_mut();
                let mut file = zip.by_index(*index)?;
                read(file.size(), &mut file)
            }
            FileEntry::Unusable(why) => Err(io::Error::other(*why)),
        }
    }

    fn add_directory(
        &mut self,
        directory: &Path,
        prefix: &str,
        boundary: &Path,
        seen_n: &mut usize,
    ) -> Result<(), Refusal> {
        for found in fs::read_dir(directory).map_err(unreadable)? {
            let found = found.map_err(unreadable)?;
            let name = format!("{prefix}{}", found.file_name().to_string_lossy());
            *seen_n += 1;
            if *seen_n > ENTRIES_MAX {
                return Err(too_many_files());
            }
            let entry = match inside(&found.path(), boundary) {
                _ if is_hidden(&name) => continue,
                Err(why) => FileEntry::Unusable(why),
                Ok(path) if path.is_file() => FileEntry::OnDisk(path),
                Ok(path) if directory.starts_with(&path) || name.matches('/').count() >= DEPTH_MAX => {
                    FileEntry::Unusable("is nested too deeply, or leads back to itself")
                }
                Ok(path) => {
                    self.add_directory(&path, &format!("{name}/"), boundary, seen_n)?;
                    continue;
                }
            };
            self.entries.insert(name, entry);
        }
        Ok(())
    }

    fn add_zip(&mut self, source: Box<dyn ZipSource>) -> Result<(), Refusal> {
        let damaged = |error| format!("the zip is damaged or incomplete: {error}");
        let mut zip = ZipArchive::new(source).map_err(damaged)?;
        if zip.len() > ENTRIES_MAX {
            return Err(too_many_files());
        }
        let (mut files, mut links) = (BTreeMap::new(), BTreeMap::new());
        for index in 0..zip.len() {
            let file = zip.by_index_data(index).map_err(damaged)?;
            // Some programs on Windows write backslashes.
            let name = String::from_utf8_lossy(file.name_raw()).replace('\\', "/");
            let (is_dir, is_link) = (name.ends_with('/'), file.is_symlink());
            let name = normalized(&name).filter(|it| it.matches('/').count() <= DEPTH_MAX);
            let name = name.ok_or("an entry of the zip leaves the package, or is nested too deeply")?;
            if is_dir || is_hidden(&name) {
                continue;
            }
            if is_link {
                let mut target = String::new();
                let link = zip.by_index(index).map_err(damaged)?;
                link.take(4_096).read_to_string(&mut target).map_err(unreadable)?;
                let beside = normalized(&format!("{name}/../{target}")).filter(|_| !target.starts_with('/'));
                links.insert(name, beside);
            } else {
                files.insert(name, FileEntry::Zipped(self.zips.len(), index));
            }
        }
        let resolved = Vec::from_iter(links.keys().map(|name| {
            let chain = std::iter::successors(Some(name), |name| links.get(*name)?.as_ref());
            let entry = chain.take(DEPTH_MAX).find_map(|name| files.get(name)).cloned();
            (
                name.clone(),
                entry.unwrap_or(FileEntry::Unusable("is a link to no file in the zip")),
            )
        }));
        for (name, entry) in files.into_iter().chain(resolved) {
            self.entries.entry(name).or_insert(entry);
        }
        self.zips.push(RefCell::new(zip));
        Ok(())
    }
}

/// Resolves the links in the path of a file or a directory, which must lie within `boundary`.
pub(super) fn inside(path: &Path, boundary: &Path) -> Result<PathBuf, &'static str> {
    match path.canonicalize() {
        Err(_) => Err("is a link to a missing file"),
        Ok(path) if !path.starts_with(boundary) => Err(LEAVES),
        Ok(path) if path.is_file() || path.is_dir() => Ok(path),
        Ok(_) => Err("is not a regular file"),
    }
}

/// Removes `.` and `..` from a path. Returns `None` if it leaves the package.
fn normalized(path: &str) -> Option<String> {
    let mut parts = Vec::new();
    for part in path.split('/').filter(|part| !matches!(*part, "" | ".")) {
        match part {
            ".." => drop(parts.pop()?),
            part => parts.push(part),
        }
    }
    (!path.starts_with('/')).then(|| parts.join("/"))
}

/// Whether a file is one that tools leave behind, such as `.git` or the `__MACOSX` in a zip.
fn is_hidden(path: &str) -> bool {
    path.split('/')
        .any(|name| name.starts_with('.') && name != TIME_LIMIT_FILE || name == "__MACOSX")
}

fn too_many_files() -> Refusal {
    format!("it has more than {ENTRIES_MAX} files")
}

#[expect(clippy::needless_pass_by_value, reason = "it is passed to `map_err`")]
fn unreadable(error: io::Error) -> Refusal {
    format!("its files cannot be read: {error}")
}

//! Reads the files of a run's problems, whether they are in directories or in the run's archive.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read as _;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use roundhouse_storage::disk::if_found;

use super::archive::ArchiveReader;
use super::error::RunDirError;
use super::name;
use crate::files::session::STATEMENT_FILE;

/// Files by their paths in the run directory.
type FilesByPath = BTreeMap<String, Bytes>;

/// Reads the files of a run's problems. A `problem` parameter is the directory name of a sample, such as
/// `problem_001/sample_2`. Reading the samples in the run's order is fastest.
#[derive(Debug, Default)]
pub struct ProblemReader {
    run_dir: PathBuf,
    /// The archive takes precedence over directories, because a resumed run does not update unpacked ones.
    archive: Option<ArchiveReader>,
    last_frame: Mutex<CachedFrame>,
}

/// The frame of the archive that was read last.
#[derive(Debug, Default)]
struct CachedFrame {
    number: Option<usize>,
    files: FilesByPath,
}

impl ProblemReader {
    /// Opens a run directory for reading.
    ///
    /// # Errors
    /// Fails if the run has an archive that cannot be read.
    pub fn open(run_dir: &Path) -> Result<Self, RunDirError> {
        Ok(Self {
            run_dir: run_dir.to_owned(),
            archive: ArchiveReader::open(run_dir)?,
            last_frame: Mutex::default(),
        })
    }

    /// Returns the path of the run directory.
    pub fn run_dir(&self) -> &Path {
        &self.run_dir
    }

    /// Whether the run has files for `problem`.
    pub fn has(&self, problem: &str) -> bool {
        let is_valid_name = problem.split('/').all(|part| name::check(part).is_ok());
        // A method may have read a file with the name of a statement.
        if !is_valid_name || Path::new(problem).starts_with(name::SOURCE_DIR) {
            return false;
        }

        match &self.archive {
            Some(archive) => archive.frame_of(problem).is_some(),
            None => self.run_dir.join(problem).join(STATEMENT_FILE).is_file(),
        }
    }

    /// Reads a problem's file as text. Returns `None` if it does not exist.
    ///
    /// # Errors
    /// Fails if the file cannot be read.
    pub fn text(&self, problem: &str, file: &str) -> Result<Option<String>, RunDirError> {
        self.beginning(problem, file, usize::MAX)
    }

    /// Like [`Self::text`], but reads at most `bytes_max` bytes.
    ///
    /// # Errors
    /// Fails if the file cannot be read.
    pub fn beginning(
        &self,
        problem: &str,
        file: &str,
        bytes_max: usize,
    ) -> Result<Option<String>, RunDirError> {
        let text = |bytes: &[u8]| String::from_utf8_lossy(&bytes[..bytes.len().min(bytes_max)]).into_owned();
        if let Some(files) = self.archived(problem)? {
            return Ok(files.get(&format!("{problem}/{file}")).map(|bytes| text(bytes)));
        }

        let path = self.run_dir.join(problem).join(file);
        let mut bytes = Vec::new();
        let read = File::open(&path).and_then(|file| file.take(bytes_max as u64).read_to_end(&mut bytes));
        match if_found(read) {
            Ok(Some(_)) => Ok(Some(text(&bytes))),
            Ok(None) => Ok(None),
            Err(source) => Err(RunDirError::read(&path, source)),
        }
    }

    /// Finds a problem's file by its name without the extension, such as `round_0/code_iteration`, and returns the
    /// extension.
    ///
    /// # Errors
    /// Fails if the directory cannot be read.
    pub fn extension_of(&self, problem: &str, stem: &str) -> Result<Option<String>, RunDirError> {
        let start = format!("{problem}/{stem}.");
        if let Some(files) = self.archived(problem)? {
            let next = files.range(start.clone()..).next();
            let extension = next.and_then(|(path, _)| path.strip_prefix(&start));
            return Ok(extension.map(str::to_owned));
        }

        let (dir, start) = start.rsplit_once('/').expect("the path has a directory");
        let dir = self.run_dir.join(dir);
        let entries = fs::read_dir(&dir).map_err(|source| RunDirError::read(&dir, source))?;

        let mut names = entries.flatten().map(|entry| entry.file_name());
        Ok(names.find_map(|name| Some(name.to_str()?.strip_prefix(start)?.to_owned())))
    }

    /// Returns the files of the frame that holds `problem`, or `None` if the problem is not in an archive.
    fn archived(&self, problem: &str) -> Result<Option<MappedMutexGuard<'_, FilesByPath>>, RunDirError> {
        let Some(archive) = &self.archive else {
            return Ok(None);
        };
        let Some(number) = archive.frame_of(problem) else {
            return Ok(None);
        };

        let mut frame = self.last_frame.lock();
        if frame.number != Some(number) {
            frame.files = archive.files_in(number)?;
            frame.number = Some(number);
        }
        Ok(Some(MutexGuard::map(frame, |frame| &mut frame.files)))
    }
}

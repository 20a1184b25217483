//! Tells from the times of its files that a run directory has not changed since its reports were written.
//!
//! The writer *seals* the directory: it gives the directory and its reports one modification time. Editing, adding or
//! removing an entry at the top makes those times differ. A change further down leaves a later time of change, which no
//! copying tool can set. A directory that is not sealed only costs time, because its files are then compared one by one.

use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::SystemTime;

use crate::files::checkpoint::CHECKPOINT_FILE;
use crate::files::evaluation::EVALUATION_FILE;
use crate::files::ledger::LEDGER_FILE;
use crate::files::overview::OVERVIEW_FILE;
use crate::files::run_dir::RunDir;
use crate::files::run_dir::name::{self, ARCHIVE_FILE};
use crate::files::run_dir::tree::LEVELS_MAX;
use crate::files::session::{HISTORY_FILE, STATEMENT_FILE, TRANSCRIPT_FILE};
use crate::files::stage::STAGE_FILE;
use crate::files::summary::SUMMARY_FILE;
use crate::files::superseded::SUPERSEDED_FILE;
use crate::model::summary::SummaryDocument;
use crate::output::readable::REPORT_FILE;

/// The files at the top that are written with the reports. Not every run has all of them.
const SEALED_FILES: [&str; 8] = [
    ARCHIVE_FILE,
    CHECKPOINT_FILE,
    LEDGER_FILE,
    OVERVIEW_FILE,
    REPORT_FILE,
    STAGE_FILE,
    SUMMARY_FILE,
    SUPERSEDED_FILE,
];
/// The files that every judged sample has, in any language.
const SAMPLE_FILES: [&str; 4] = [EVALUATION_FILE, HISTORY_FILE, STATEMENT_FILE, TRANSCRIPT_FILE];

/// Seconds and nanoseconds since 1970.
type FileTime = (i64, i64);

impl RunDir {
    /// Seals the directory, unless its files belong to another user or its file system stores no times.
    pub(super) fn seal(&self) {
        let now = SystemTime::now();
        let files = SEALED_FILES.iter().map(|name| self.path().join(name));

        for path in files
            .filter(|path| path.is_file())
            .chain([self.path().to_owned()])
        {
            if File::open(path).and_then(|file| file.set_modified(now)).is_err() {
                return;
            }
        }
    }

    /// Whether the reports are as they were written, and no entry at the top has been added or removed since.
    pub fn is_sealed(&self) -> bool {
        self.sealed_at().is_some()
    }

    /// Returns REPORT.txt if writing the run's files again would change nothing. That holds for a complete run of this
    /// build, at its original path, whose files have not changed since its reports were written.
    pub fn current_report(&self) -> Option<String> {
        let sealed_at = self.sealed_at()?;

        let file = File::open(self.path().join(SUMMARY_FILE)).ok()?;
        let summary = SummaryDocument::read(io::BufReader::new(file)).ok()?;
        let provenance = summary.provenance.as_ref()?;
        let build = (provenance.version.as_str(), provenance.commit.as_deref());
        let is_own = build == roundhouse_proto::release::split(roundhouse_proto::release::name());
        if !is_own || summary.state != "complete" || Path::new(&provenance.output) != self.path() {
            return None;
        }

        for entry in fs::read_dir(self.path()).ok()? {
            let entry = entry.ok()?;
            let is_visible = name::check(entry.file_name().to_str()?).is_ok();
            if is_visible && entry.file_type().ok()?.is_dir() {
                let is_older = changed_at(&entry.metadata().ok()?) < sealed_at;
                if !is_older || !is_intact(&entry.path(), sealed_at, LEVELS_MAX).ok()? {
                    return None;
                }
            }
        }
        fs::read_to_string(self.path().join(REPORT_FILE)).ok()
    }

    /// Returns the time of the seal, unless it is broken.
    fn sealed_at(&self) -> Option<FileTime> {
        let directory = fs::metadata(self.path()).ok()?;
        let stamp = modified_at(&directory);

        for name in SEALED_FILES {
            match fs::symlink_metadata(self.path().join(name)) {
                Ok(file) if modified_at(&file) == stamp && changed_at(&file) <= changed_at(&directory) => {}
                Err(_) if name != SUMMARY_FILE => {}
                Ok(_) | Err(_) => return None,
            }
        }

        // The stamp is the earlier one in a copy. The other time comes from the file system's clock, which may be behind ours.
        Some(stamp.min(changed_at(&directory)))
    }
}

/// Whether everything in `directory` is older than the seal, and no judged sample lacked a file even then.
fn is_intact(directory: &Path, sealed_at: FileTime, levels: usize) -> io::Result<bool> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        if changed_at(&metadata) >= sealed_at {
            return Ok(false);
        }
        if metadata.is_dir() && (levels == 0 || !is_intact(&entry.path(), sealed_at, levels - 1)?) {
            return Ok(false);
        }
        names.push(entry.file_name());
    }

    let has = |file: &str| names.iter().any(|name| name == file);
    Ok(!has(EVALUATION_FILE) || SAMPLE_FILES.into_iter().all(has))
}

fn modified_at(metadata: &Metadata) -> FileTime {
    (metadata.mtime(), metadata.mtime_nsec())
}

fn changed_at(metadata: &Metadata) -> FileTime {
    (metadata.ctime(), metadata.ctime_nsec())
}

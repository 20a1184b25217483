//! Writes the files of a run as a whole. The large ones are streamed, so memory does not grow with their size.

use std::fs;

use roundhouse_core::run::RunFileSet;
use roundhouse_core::views::summary::RunSummary;

use super::report_builder::ReportBuilder;
use crate::files::blobs::BlobReader;
use crate::files::cached_blobs::CachedBlobs;
use crate::files::checkpoint::CHECKPOINT_FILE;
use crate::files::error::ReportError;
use crate::files::json::json;
use crate::files::ledger::LEDGER_FILE;
use crate::files::losses;
use crate::files::overview::{self, OVERVIEW_FILE};
use crate::files::run_dir::RunDir;
use crate::files::run_dir::archive::ArchiveWriter;
use crate::files::run_dir::error::RunDirError;
use crate::files::run_dir::name::ARCHIVE_FILE;
use crate::files::session::problem_files;
use crate::files::stage::STAGE_FILE;
use crate::files::summary::SUMMARY_FILE;
use crate::files::superseded;
use crate::output::readable::{REPORT_FILE, report_of_bytes};

/// How much text of a report is collected before it is written, in bytes.
const PIECE_BYTES: usize = 1 << 20;

impl RunDir {
    /// Writes the run's reports and the files of its evaluations, then touches the directory so that `ls -lt` lists it
    /// first. Returns the contents of REPORT.txt.
    ///
    /// # Errors
    /// Fails if a blob cannot be read or a file cannot be written.
    pub fn write_reports(&self, run: &RunSummary, blobs: &dyn BlobReader) -> Result<String, RunDirError> {
        match self.stream_reports(run, blobs) {
            Err(RunDirError::Report(error)) if error.is_loss() => {
                self.stream_reports(&losses::with_losses(run, blobs)?, blobs)
            }
            written => written,
        }
    }

    fn stream_reports(&self, run: &RunSummary, blobs: &dyn BlobReader) -> Result<String, RunDirError> {
        let run_dir = self.shown();
        let blobs = &CachedBlobs::new(blobs);
        let mut reports = ReportBuilder::begin(run, &run_dir, blobs)?;

        let mut summary = self.directory.stage(SUMMARY_FILE)?;
        let mut checkpoint = self.directory.stage(CHECKPOINT_FILE)?;
        let mut archive = match run.spec.files {
            RunFileSet::All => None,
            RunFileSet::Summary => Some(ArchiveWriter::new(self.directory.stage(ARCHIVE_FILE)?)),
        };

        let mut batch = self.begin();
        for (spec, problem) in run.spec.problems.iter().zip(&run.problems) {
            let mut files = reports.add(spec, problem)?;
            if let Some(archive) = &mut archive {
                files.extend(problem_files(&run.spec.session, spec, problem, blobs)?);
                archive.add(&spec.name, &files)?;
            } else if let Err(error) = batch.add_files(spec, files)
                // The reports include a problem even if its directory has been replaced by a file or symlink.
                && !error.is_not_a_directory()
            {
                return Err(error);
            }

            if let Some(piece) = reports.summary.take(PIECE_BYTES) {
                summary.append(&*piece)?;
            }
            if let Some(piece) = reports.checkpoint.take(PIECE_BYTES) {
                checkpoint.append(&*piece)?;
            }
        }
        if let Some(archive) = archive {
            batch.add_staged(archive.finish()?);
        }
        batch.finish()?;

        let reports = reports.finish();
        summary.append(&*reports.summary)?;
        checkpoint.append(&*reports.checkpoint)?;

        let mut files = Vec::new();
        let (content, length) = summary.content()?;
        if let Some(overview) = overview::encode(content, length, || Some(reports.overview)) {
            files.push((OVERVIEW_FILE.to_owned(), overview));
        }
        if let Some(stage) = &run.spec.stage {
            files.push((STAGE_FILE.to_owned(), json(STAGE_FILE, stage)?));
        }
        files.extend(superseded::encode(&run.spec));
        files.push((LEDGER_FILE.to_owned(), reports.ledger));
        files.push((REPORT_FILE.to_owned(), reports.readable.clone().into()));

        if !self.directory.holds(REPORT_FILE, reports.readable.as_bytes()) {
            self.remove_html()?;
        }

        // summary.json gets its name last, because readers take it as a sign that the directory is complete.
        let mut batch = self.begin();
        batch.add_staged(checkpoint);
        batch.add(&[], files)?;
        batch.add_staged(summary);
        batch.finish()?;

        self.touch()?;
        self.seal();
        Ok(reports.readable)
    }

    /// Regenerates REPORT.txt from the contents of summary.json, and returns it. For a large run, also regenerates the
    /// overview file.
    ///
    /// # Errors
    /// Fails if the input is not a valid summary or a file cannot be written.
    pub fn write_report(&self, summary: &[u8]) -> Result<String, RunDirError> {
        let readable = report_of_bytes(summary, None).map_err(ReportError::from)?;
        // Runs from older releases have no cost ledger.
        let ledger = fs::read(self.path().join(LEDGER_FILE)).unwrap_or_default();

        let mut files = vec![(REPORT_FILE.to_owned(), readable.clone().into())];
        if let Some(overview) = overview::build(summary, &ledger) {
            files.push((OVERVIEW_FILE.to_owned(), overview));
        }

        self.write(files)?;
        Ok(readable)
    }
}

#[cfg(test)]
mod tests;

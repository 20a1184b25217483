//! Follows the files that a running method uses, and saves what later commands need of them.
//!
//! It does so during the run, because the user may edit a file or kill the run before its end.

use std::io;
use std::path::{Path, PathBuf};

use roundhouse_core::run::RunSpec;
use roundhouse_proto::method_files::{FileRecords, FileUse, MethodFiles};
use roundhouse_server::PersistentState;
use roundhouse_storage::blobs::BlobStore;
use roundhouse_worker::external::{InstalledMethod, SecretScreen};

use crate::console::messages::{printing, warning};
use crate::execute::local::stored::file_history;
use crate::execute::local::stored::method_source::SourceCopy;
use crate::spec::model_servers::ModelServers;

/// The files of the run in the foreground.
pub(super) struct TraceFollower {
    method: String,
    data_dir: PathBuf,
    blobs: BlobStore,
    records: FileRecords,
    files: MethodFiles,
    saved_use: FileUse,
    source: SourceCopy,
    /// Why the latest update failed. That does not stop the run.
    error: Option<io::Error>,
}

impl TraceFollower {
    /// Copies the main file. Returns `None` if it is gone, which the run's samples will report.
    pub(super) fn start(
        method: &InstalledMethod,
        spec: &RunSpec,
        run_dir: &Path,
        state: &PersistentState,
        servers: &ModelServers,
    ) -> Option<Self> {
        let id = &spec.session.external.as_ref()?.id;
        let keys = servers.as_slice().iter().filter_map(|server| server.key.as_ref());
        let mut source = SourceCopy::new(run_dir, &method.path, id.sha256, SecretScreen::new(keys)).ok()?;

        let mut files = MethodFiles::default();
        files.add_outputs(spec.earlier_outputs());

        Some(Self {
            method: id.name.clone(),
            data_dir: state.data_dir.clone(),
            blobs: state.blobs.clone(),
            records: FileRecords::default(),
            error: source.update(&files).err(),
            files,
            saved_use: FileUse::default(),
            source,
        })
    }

    /// Takes in the run's `current` records.
    pub(super) fn update(&mut self, current: FileRecords) {
        if let Some(news) = self.records.update(current) {
            self.files.merge(news.load(|blob| self.blobs.read(blob).ok()));
            self.error = self.save().err();
        }
    }

    /// Says what the copy of the source lacks.
    pub(super) fn finish(self) {
        match self.error {
            Some(error) => warning!("the copy of the method's source is incomplete: {error}"),
            None => printing(|messages| self.source.note_omissions(messages)),
        }
    }

    fn save(&mut self) -> io::Result<()> {
        // The list comes last, so that a later command can tell from it whether the copy is complete.
        let copied = self.source.update(&self.files);

        let used = FileUse::new(&self.method, &self.files);
        if used != self.saved_use {
            file_history::save(&used, &self.data_dir)?;
            self.saved_use = used;
        }
        copied
    }
}

//! Tells a user's edit of a method from the changes that the method makes itself.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use roundhouse_proto::method_files::{EditedFile, FileContent, FileRead, MethodFiles, SourceSnapshot};
use roundhouse_proto::{Digest, Failure, FailureClass, GenerateWork};
use serde::de::DeserializeOwned;

use super::content::content_of;
use super::sources::source_rank;
use super::trace::TraceReader;
use crate::external::InstalledMethod;
use crate::link::blob_client::BlobClient;

/// The most paths that [`OwnWrites`] remembers.
const WRITTEN_MAX: usize = 10_000;
/// How many records of other samples show which files the method reads.
const RECALLED_RECORDS_MAX: usize = 8;

/// Describes an edit of the main file of `method`.
pub(in crate::external) fn edited_main_file(method: &InstalledMethod) -> EditedFile {
    EditedFile {
        name: method
            .path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned(),
        path: method.path.clone(),
        submitted: [FileContent::Sha256(method.id.sha256)].into(),
    }
}

pub(in crate::external) fn is_undone(edit: &EditedFile) -> bool {
    edit.submitted.contains(&content_of(&edit.path))
}

/// The version to which the samples of a run must keep.
pub(crate) struct SubmittedSource<'a> {
    pub(super) snapshot: SourceSnapshot,
    /// Those of its files that other samples have read. A method that first looks whether one exists would just do without it.
    pub(super) used_files: Arc<BTreeSet<String>>,
    /// The blobs in which other samples have recorded their files.
    records: &'a [Digest],
    blobs: &'a BlobClient,
}

impl<'a> SubmittedSource<'a> {
    /// Returns `None` for the run of an older release.
    pub(crate) async fn load(work: &'a GenerateWork, blobs: &'a BlobClient) -> Result<Option<Self>, Failure> {
        let Some(blob) = work.source else { return Ok(None) };
        let snapshot: SourceSnapshot = fetch_json(blob, blobs).await?;

        let mut used_files = BTreeSet::new();
        for &record in work.file_records.iter().take(RECALLED_RECORDS_MAX) {
            let record: MethodFiles = fetch_json(record, blobs).await?;
            used_files.extend(record.read.into_iter().map(|file| file.name));
        }
        used_files.retain(|name| snapshot.files.contains_key(name));

        Ok(Some(Self {
            snapshot,
            used_files: Arc::new(used_files),
            records: &work.file_records,
            blobs,
        }))
    }

    /// Returns the first of the `changed` files that no sample is known to write. `known` has the writes on this worker.
    pub(super) async fn first_edit(
        &self,
        mut changed: Vec<FileRead>,
        mut known: MethodFiles,
    ) -> Result<Option<EditedFile>, Failure> {
        known.add_outputs(&self.snapshot.outputs);
        changed.retain(|file| !known.is_output(file));

        let mut records = self.records.iter();
        while !changed.is_empty()
            && let Some(&blob) = records.next()
        {
            let record: MethodFiles = fetch_json(blob, self.blobs).await?;
            changed.retain(|file| !record.is_output(file));
        }

        Ok(changed.into_iter().next().map(|file| EditedFile {
            submitted: self.snapshot.files[&file.name].clone(),
            path: file.path.into(),
            name: file.name,
        }))
    }
}

/// What the methods on one worker have written.
#[derive(Default)]
pub(in crate::external) struct OwnWrites {
    /// The traces of the samples in progress. A write is in its trace before it happens.
    running: Vec<Weak<Mutex<TraceReader>>>,
    /// The files of ended samples that a snapshot may have.
    written: BTreeSet<String>,
}

impl OwnWrites {
    pub(super) fn follow(&mut self, trace: &Arc<Mutex<TraceReader>>) {
        self.running.retain(|trace| trace.strong_count() > 0);
        self.running.push(Arc::downgrade(trace));
    }

    /// Keeps the writes of a sample that has ended.
    pub(super) fn remember(&mut self, trace: &Mutex<TraceReader>) {
        let mut written = trace.lock().own_files();
        written.retain(|path| source_rank(Path::new(path)).is_some() && Path::new(path).exists());

        let room = WRITTEN_MAX - self.written.len();
        self.written.extend(written.into_iter().take(room));
    }

    /// Reads the traces to their ends, and returns all writes so far.
    pub(super) fn so_far(&self) -> MethodFiles {
        let mut known = MethodFiles::default();
        known.written.clone_from(&self.written);

        for trace in self.running.iter().filter_map(Weak::upgrade) {
            let mut trace = trace.lock();
            // That trace's own sample reports the error.
            let _ = trace.advance();
            known.written.extend(trace.own_files());
        }
        known
    }
}

async fn fetch_json<T: DeserializeOwned>(blob: Digest, blobs: &BlobClient) -> Result<T, Failure> {
    let bytes = blobs.fetch(blob).await?;
    serde_json::from_slice(&bytes).map_err(|error| {
        Failure::new(
            FailureClass::Job,
            format!("decode a list of the method's files: {error}"),
        )
    })
}

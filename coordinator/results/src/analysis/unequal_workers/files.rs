//! Tells a method's file that changed during a run from one of which the workers have different copies.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_core::views::summary::RunSummary;
use roundhouse_proto::SessionEvent;
use roundhouse_proto::method_files::{FileContent, MethodFiles, SourceSnapshot};

use crate::files::blobs::BlobReader;
use crate::model::unequal_workers::WorkerGroups;

/// The contents that each worker has found in one file. `None` stands for the workers whose names are not recorded.
type ContentsByWorker<'r> = BTreeMap<Option<&'r str>, BTreeSet<FileContent>>;

/// The files in which a run's samples found several contents.
#[derive(Default)]
pub(in crate::analysis) struct FileDifferences {
    pub(in crate::analysis) changed: BTreeSet<String>,
    pub(in crate::analysis) differing: BTreeMap<String, WorkerGroups>,
}

impl FileDifferences {
    /// `all` has the files of all samples.
    pub(in crate::analysis) fn find(run: &RunSummary, all: &MethodFiles, blobs: &dyn BlobReader) -> Self {
        let mut found = Self::default();
        let lists = lists_by_worker(run);

        let mut by_name: BTreeMap<String, ContentsByWorker<'_>> = BTreeMap::new();
        for (&worker, events) in &lists {
            let mut files =
                MethodFiles::from_sessions([events.as_slice()], |blob| blobs.read_blob(blob).ok());
            // On a shared disk, one worker may read what the method has written on another.
            files.add_writes_of(all);
            found.changed.extend(files.changed_meanwhile());

            for file in files
                .inputs()
                .filter(|file| file.content != FileContent::Overwritten)
            {
                let contents = by_name.entry(file.name.clone()).or_default();
                contents.entry(worker).or_default().insert(file.content);
            }
        }

        let snapshot = snapshot_of(run, blobs).unwrap_or_default();
        for (name, mut contents) in by_name {
            let distinct: BTreeSet<FileContent> = contents.values().flatten().copied().collect();

            // A method that first looks whether a file exists leaves no record of it on a host that lacks it.
            if is_missing_somewhere(&name, &snapshot, all) {
                for &worker in lists.keys() {
                    contents.entry(worker).or_insert([FileContent::Absent].into());
                }
            }

            if let Some(groups) = differing_groups(&contents) {
                found.differing.insert(name, groups);
            } else if distinct.len() > 1 {
                found.changed.insert(name);
            }
        }
        found
    }
}

/// Returns what the workers had when the run was submitted.
fn snapshot_of(run: &RunSummary, blobs: &dyn BlobReader) -> Option<SourceSnapshot> {
    let blob = blobs.read_blob(&run.source?).ok()?;
    serde_json::from_slice(&blob).ok()
}

/// Whether some worker lacked a file, and the method does not write that file on any host.
fn is_missing_somewhere(name: &str, snapshot: &SourceSnapshot, all: &MethodFiles) -> bool {
    let copies = snapshot.files.get(name);
    let is_written = all.written.iter().any(|path| path.ends_with(&format!("/{name}")));
    copies.is_some_and(|copies| copies.contains(&FileContent::Absent)) && !is_written
}

/// Returns each worker's lists of files. A method starts over when its session moves, so only the last worker counts.
fn lists_by_worker(run: &RunSummary) -> BTreeMap<Option<&str>, Vec<SessionEvent>> {
    let mut by_worker: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for sample in &run.problems {
        let last_worker = sample.workers.generation.as_deref();
        let lists = sample
            .host_events()
            .filter(|(event, _)| matches!(event, SessionEvent::FilesRead { .. }));

        for (list, reader) in lists {
            let has_moved = reader
                .zip(last_worker)
                .is_some_and(|(reader, last)| reader != last);
            if !has_moved {
                by_worker.entry(reader).or_default().push(list.clone());
            }
        }
    }
    by_worker
}

/// Groups the workers by what they found, if two of them have no content in common.
fn differing_groups(contents: &ContentsByWorker<'_>) -> Option<WorkerGroups> {
    let mut groups: BTreeMap<&BTreeSet<FileContent>, BTreeSet<String>> = BTreeMap::new();
    for (&worker, found) in contents {
        if let Some(worker) = worker {
            groups.entry(found).or_default().insert(worker.to_owned());
        }
    }

    let differs = groups
        .keys()
        .any(|one| groups.keys().any(|other| one.is_disjoint(other)));
    differs.then(|| groups.into_values().collect())
}

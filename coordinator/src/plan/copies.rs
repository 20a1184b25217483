//! Compares the copies of a method on a fleet's workers with each other, and with what its stored samples have read.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_proto::check::WorkerAnswer;
use roundhouse_proto::method_files::FileContent;
use roundhouse_proto::{Digest, RunId};

use super::{FileState, KnownRun};
use crate::client::checks::RunInspection;

/// What is known of the files of one method, apart from its main file.
#[derive(Default)]
pub struct MethodCopies {
    /// What each worker that offers the method has found.
    pub workers: Vec<WorkerAnswer>,
    /// The stored runs of all versions of the method.
    pub runs: BTreeMap<RunId, RecordedRun>,
    /// The files that the coordinator's runs show the method to both read and write.
    pub own_files: BTreeSet<String>,
    /// Stands for the source that the workers have now.
    pub source_ticket: Option<Digest>,
}

/// A stored run of the method.
pub struct RecordedRun {
    /// The number of its version.
    pub version: u32,
    /// Whether it has today's main file.
    pub has_main_file: bool,
    /// Identifies its settings and problems, but not its version.
    pub settings: RunId,
    /// What its samples have read.
    pub inspection: RunInspection,
}

/// A file whose copies differ.
#[derive(Debug, PartialEq, Eq)]
pub struct DifferingFile<'a> {
    /// The path from the method's directory.
    pub name: &'a str,
    /// The workers that have each of its contents.
    pub workers: Vec<Vec<&'a str>>,
    /// Whether the samples of one version have read all of these contents, as with a `.env` for each host.
    pub is_established: bool,
}

impl MethodCopies {
    /// Gives each of the stored `versions` the state of its files.
    pub fn mark(&self, versions: Vec<&mut KnownRun>) {
        let witnesses = self.witnesses();
        for run in versions {
            if let Some(method) = &mut run.method {
                method.files = self.state_of(run.id, &witnesses);
            }
        }
    }

    /// Whether any worker has reported its files.
    pub fn is_checked(&self) -> bool {
        self.workers.iter().any(|worker| worker.answer.is_some())
    }

    /// Whether a sample of `run` has started its method.
    pub fn has_begun(&self, run: RunId) -> bool {
        let inspection = self.runs.get(&run).map(|run| &run.inspection);
        inspection.is_some_and(|found| found.is_partial || !found.files.is_empty())
    }

    /// Names the files in which some sample of `run` has found a content that no worker has.
    pub fn edited_files(&self, run: RunId) -> BTreeSet<String> {
        let is_edited = |name: &str, read: &BTreeSet<FileContent>| {
            let current = self.holders_of(name);
            // If each host has its own content, one of them may merely be away.
            let is_per_host = current.len() > 1 && current.keys().all(|content| read.contains(content));
            !is_per_host && !current.is_empty() && read.iter().any(|content| !current.contains_key(content))
        };

        let edited = self.files_of(run).filter(|(name, read)| is_edited(name, read));
        edited.map(|(name, _)| name.clone()).collect()
    }

    /// Names the files of `run` that some worker has not checked. Without a worker, that is all of them.
    pub fn unchecked_files(&self, run: RunId) -> BTreeSet<String> {
        let is_checked = |name: &str| {
            self.is_checked()
                && self
                    .workers
                    .iter()
                    .all(|worker| content_on(worker, name).is_some())
        };

        let names = self.files_of(run).map(|(name, _)| name);
        names.filter(|name| !is_checked(name)).cloned().collect()
    }

    /// Counts the files of `run` that exist, and that all workers have checked.
    pub fn checked_count(&self, run: RunId) -> usize {
        let unchecked = self.unchecked_files(run);
        self.files_of(run)
            .filter(|(name, read)| !unchecked.contains(*name) && !read.contains(&FileContent::Absent))
            .count()
    }

    /// Returns the contents that the workers have in each file.
    pub fn current_files(&self) -> BTreeMap<String, BTreeSet<FileContent>> {
        let contents_of = |name: &str| self.holders_of(name).into_keys().collect();
        self.checked_names()
            .into_iter()
            .map(|name| (name.to_owned(), contents_of(name)))
            .collect()
    }

    /// Lists the files whose copies differ.
    pub fn differing_files(&self) -> Vec<DifferingFile<'_>> {
        let mut differing = Vec::new();
        for name in self.checked_names() {
            let holders = self.holders_of(name);
            if holders.len() < 2 {
                continue;
            }

            // Each of two versions may have read one of the contents, if an edit is undone on only one host.
            let has_read_all = |run: &RecordedRun| {
                holders
                    .keys()
                    .all(|content| self.has_read(run.version, name, content))
            };
            let is_established = self.runs.values().any(has_read_all);

            let mut workers: Vec<Vec<&str>> = holders.into_values().collect();
            workers.sort();
            differing.push(DifferingFile {
                name,
                workers,
                is_established,
            });
        }
        differing
    }

    /// Returns the runs that show what unchecked files were last known to contain, in the order of their submission.
    fn witnesses(&self) -> Vec<&RecordedRun> {
        let mut witnesses: Vec<&RecordedRun> = self
            .runs
            .iter()
            .filter(|(id, run)| run.has_main_file && self.edited_files(**id).is_empty())
            .map(|(_, run)| run)
            .collect();
        witnesses.sort_by_key(|run| run.inspection.submitted_unix_us);
        witnesses
    }

    /// Compares the files of `run`. For those that cannot be checked, the latest of the `witnesses` decides.
    fn state_of(&self, run: RunId, witnesses: &[&RecordedRun]) -> FileState {
        let edited = self.edited_files(run);
        if !edited.is_empty() {
            return FileState::Edited(edited);
        }

        let recorded = &self.runs[&run];
        let unchecked = self.unchecked_files(run);
        let mut overtaken = unchecked.clone();
        overtaken.retain(|name| recorded.is_overtaken_in(name, witnesses));
        if !overtaken.is_empty() {
            return FileState::Edited(overtaken);
        }

        if self.is_checked() && unchecked.is_empty() && !recorded.inspection.is_partial {
            FileState::Unchanged
        } else {
            FileState::Unknown
        }
    }

    fn files_of(&self, run: RunId) -> impl Iterator<Item = (&String, &BTreeSet<FileContent>)> {
        self.runs
            .get(&run)
            .into_iter()
            .flat_map(|run| &run.inspection.files)
    }

    fn checked_names(&self) -> BTreeSet<&str> {
        let answers = self.workers.iter().filter_map(|worker| worker.answer.as_ref());
        answers
            .flat_map(|answer| answer.files.keys())
            .map(String::as_str)
            .collect()
    }

    /// Returns the workers that have each content of a file.
    fn holders_of(&self, name: &str) -> BTreeMap<FileContent, Vec<&str>> {
        let mut holders: BTreeMap<_, Vec<&str>> = BTreeMap::new();
        for worker in &self.workers {
            if let Some(content) = content_on(worker, name) {
                holders.entry(content).or_default().push(&worker.worker);
            }
        }
        holders
    }

    fn has_read(&self, version: u32, name: &str, content: &FileContent) -> bool {
        self.runs
            .values()
            .filter(|run| run.version == version)
            .filter_map(|run| run.inspection.files.get(name))
            .any(|read| read.contains(content))
    }
}

impl RecordedRun {
    /// Whether the last of the `witnesses` that knows the file `name` has found something else in it.
    fn is_overtaken_in(&self, name: &str, witnesses: &[&Self]) -> bool {
        // A run that has read nothing yet knows that its predecessor's files were edited.
        let knows_file = |run: &&&Self| {
            let files = &run.inspection.files;
            files.contains_key(name) || (files.is_empty() && run.settings == self.settings)
        };
        let Some(latest) = witnesses.iter().rfind(knows_file) else {
            return false;
        };

        let read = &self.inspection.files[name];
        let has_other_content = latest
            .inspection
            .files
            .get(name)
            .is_none_or(|later| !read.is_subset(later));
        latest.version != self.version && has_other_content
    }
}

fn content_on(worker: &WorkerAnswer, name: &str) -> Option<FileContent> {
    worker.answer.as_ref()?.files.get(name).copied()
}

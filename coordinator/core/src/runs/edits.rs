//! Keeps a run to the version of its method that was submitted.
//!
//! A worker that finds an edit hands its session back. It gets no other session of that run until it offers its methods
//! again, which it does when the edit is undone. If that leaves no worker, the run is suspended. Only the snapshot is
//! stored, so after a restart the workers find the edit again.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use roundhouse_proto::method_files::SourceSnapshot;
use roundhouse_proto::{Digest, JobId, RunId, WorkerId};

use crate::clock::EventTime;
use crate::coordinator::Coordinator;
use crate::effects::Effects;
use crate::event::LinkId;
use crate::limits::limited_slots::ASSIGNMENTS_MAX;
use crate::record::StoreWrite;
use crate::run::RunSpec;
use crate::runs::pipeline::Run;
use crate::views::status::StallReason;

/// How many snapshots are kept for the commands that are about to submit their runs.
const SNAPSHOTS_MAX: usize = 1_024;
/// How many of a run's records of files go with each session.
const RECORDS_MAX: usize = 64;

/// What the workers have found out about the files of a run's method.
#[derive(Debug, Default)]
pub(crate) struct MethodEdits {
    /// The edited file of each worker that has one.
    by_link: BTreeMap<LinkId, String>,
    /// The distinct records of files, the newest first.
    records: VecDeque<Digest>,
    /// The sessions that began under an earlier snapshot. What they take for an edit may be the current version.
    outdated: BTreeSet<JobId>,
}

impl MethodEdits {
    pub(crate) fn add_record(&mut self, blob: Digest) {
        if !self.records.contains(&blob) {
            self.records.push_front(blob);
            self.records.truncate(RECORDS_MAX);
            // It may show that the method has changed those files itself, on another worker with the same disk.
            self.by_link.clear();
        }
    }

    pub(crate) fn records(&self) -> Vec<Digest> {
        self.records.iter().copied().collect()
    }
}

impl Coordinator {
    pub(crate) fn source_hashed(&mut self, blob: Digest) {
        self.snapshots.retain(|other| *other != blob);
        self.snapshots.push_front(blob);
        self.snapshots.truncate(SNAPSHOTS_MAX);
    }

    /// Returns the snapshot for a new run. A retry of failed problems keeps to that of its parent.
    pub(crate) fn source_for(&self, spec: &RunSpec) -> Option<Digest> {
        match spec.parent {
            Some(parent) => self.runs.get(&parent)?.record.source,
            None => self.snapshot_with(spec.method_version.as_ref()?.source_ticket?),
        }
    }

    pub(crate) fn source_chosen(&mut self, now: EventTime, id: RunId, ticket: Digest, effects: &mut Effects) {
        let Some(blob) = self.snapshot_with(ticket) else {
            return;
        };
        let Some(run) = self.runs.get_mut(&id) else { return };

        if run.record.source.replace(blob) != Some(blob) {
            run.edits.outdated = self.leases.for_run(id).map(|(_, lease)| lease.job).collect();
            effects.write(StoreWrite::Run(run.record.clone()));
        }

        // A client that follows the run next must not find it suspended.
        run.edits.by_link.clear();
        if run.idle.is_some() {
            self.check_stalls(now, effects);
        }
    }

    /// Notes that the worker on `link` hands a session back because of an edit.
    pub(crate) fn note_edit(&mut self, link: LinkId, session: &JobId, file: String) {
        let Some(run) = self.runs.get_mut(&session.run) else {
            return;
        };
        if run.edits.outdated.remove(session) {
            return;
        }

        run.edits
            .by_link
            .retain(|link, _| self.fleet.worker_on(*link).is_some());
        run.edits.by_link.insert(link, file);

        // A run may wait for days, and is tried again at every `submit`. That must not use up a session's assignments.
        if let Some(job) = run.job_mut(session) {
            job.attempts = job.attempts.min(ASSIGNMENTS_MAX);
        }
    }

    pub(crate) fn forget_edits_on(&mut self, link: LinkId) {
        for run in self.runs.values_mut() {
            run.edits.by_link.remove(&link);
        }
    }

    /// Returns the workers whose copy of a run's method is edited.
    pub(crate) fn workers_with_edits(&self, run: &Run) -> impl Iterator<Item = WorkerId> {
        run.edits
            .by_link
            .keys()
            .filter_map(|link| self.fleet.worker_on(*link))
    }

    /// Returns the reason if every worker that would take a run's sessions has an edited copy.
    pub(crate) fn source_missing(&self, now: EventTime, run: &Run) -> Option<StallReason> {
        run.record.source?;
        let needs = self.needs_of_sessions(run)?;

        let mut edited = None;
        for (link, hello) in self.fleet.generators() {
            if self.fleet.would_take(hello.worker, needs, now.monotonic_ms, 0) {
                edited = Some(run.edits.by_link.get(&link)?);
            }
        }
        (edited.is_some() || self.has_other_main_file(run)).then(|| StallReason::EditedMethod {
            file: edited.cloned(),
        })
    }

    /// Whether the workers have a run's method only with another main file. A path may choose a version whose worker has
    /// yet to join, so that counts only for a local run.
    fn has_other_main_file(&self, run: &Run) -> bool {
        let Some((method, version)) = run
            .spec
            .session
            .external
            .as_ref()
            .zip(run.spec.method_version.as_ref())
        else {
            return false;
        };
        if !version.is_named && !self.timing.is_for_local_workers() {
            return false;
        }

        let offered = self.fleet.generators().flat_map(|(_, hello)| &hello.methods);
        let namesakes: Vec<_> = offered.filter(|other| other.name == method.id.name).collect();
        !namesakes.is_empty() && namesakes.iter().all(|other| !other.is_same_code(&method.id))
    }

    fn snapshot_with(&self, ticket: Digest) -> Option<Digest> {
        self.snapshots
            .iter()
            .copied()
            .find(|blob| SourceSnapshot::ticket(*blob) == ticket)
    }
}

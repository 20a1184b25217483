//! Submits, retries and stops runs, and requests their files.

use std::sync::Arc;

use roundhouse_proto::{Digest, JobKind, RunId};

use crate::clock::EventTime;
use crate::coordinator::Coordinator;
use crate::effects::{Command, Effects, ProgressEvent};
use crate::owner::Owner;
use crate::record::{PendingFile, RunRecord, StoreWrite};
use crate::run::{PRIORITY_MAX, RunSpec};
use crate::runs::losses::{LossRepeats, RetryScope};
use crate::runs::pipeline::{Run, RunMode};

impl Coordinator {
    pub(crate) fn submitted(
        &mut self,
        now: EventTime,
        spec: Arc<RunSpec>,
        spec_blob: Digest,
        owner: Option<Owner>,
        effects: &mut Effects,
    ) {
        let id = spec.run;
        if self.runs.contains_key(&id) {
            return;
        }

        let record = RunRecord {
            rooms: Vec::new(),
            is_restored: false,
            defers_judging: false,
            awaits_source: spec.source.is_some(),
            asked_again: None,
            has_former_limits: false,
            source: self.source_for(&spec),
            shared_budget: None,
            needs_budget: false,
            loss_repeats: LossRepeats::default(),
            repeated_unix_us: None,
            comparisons: None,
            library_lists: Vec::new(),
            continued_group: self.continued_group(&spec, owner.as_ref()),
            owner,
            limits: None,
            run: id,
            spec: spec_blob,
            first_grant_ms: None,
            generation_slots: 0,
            evaluation_slots: 0,
            cores: 0,
            finished: None,
            cancelled: None,
            cancel_cause: None,
            endpoint: None,
            interpreter: None,
            priority: spec.priority.clamp(-PRIORITY_MAX, PRIORITY_MAX),
            pause: None,
            budget: None,
            totals: None,
        };

        effects.write(StoreWrite::Run(record.clone()));

        // Use the highest `order` plus one. The number of runs is unsuitable, because after a deletion it could equal
        // an existing run's `order`.
        let last = self.runs.values().map(|run| run.order).max();
        let order = last.map_or(0, |last| last.saturating_add(1));
        self.queue.add_run(order, record.owner.clone(), record.priority);
        if record.awaits_source {
            self.awaiting_source.insert(id);
        }

        let mut run = Run::new(spec, record, order, now);
        run.generation_end_reported = run.spec.only_judges();
        self.runs.insert(id, run);
        self.join_budget(id, effects);
        self.write_files(PendingFile::Statements { run: id }, effects);
        self.update_readiness(id);
        self.after_settling(id, now, effects);
    }

    pub(crate) fn retry_requested(&mut self, now: EventTime, id: RunId, effects: &mut Effects) {
        let Some(run) = self.runs.get_mut(&id).filter(|run| run.unloaded().is_none()) else {
            return;
        };
        run.mode = RunMode::Running;
        run.package_wait = None;
        run.missing_package_reported = false;

        if self.reopen_errors(now, id, RetryScope::All, effects) {
            self.after_settling(id, now, effects);
        }
    }

    /// Reopens a cancelled run, and the jobs whose errors are in `scope`. Returns whether anything has changed.
    pub(crate) fn reopen_errors(
        &mut self,
        now: EventTime,
        id: RunId,
        scope: RetryScope,
        effects: &mut Effects,
    ) -> bool {
        let holds_session = self.holds_session(id);
        let Some(run) = self.runs.get_mut(&id) else {
            return false;
        };

        let reopened = run.reopen(now, scope, holds_session);
        let sessions = reopened.jobs.iter().filter(|job| job.kind == JobKind::Generate);
        run.outages.forget(sessions.map(|job| job.problem));
        if !reopened.is_changed {
            return false;
        }

        for job in reopened.jobs.iter().filter_map(|id| run.job(id)) {
            effects.write(StoreWrite::Job(job.record()));
        }
        if scope == RetryScope::All {
            run.generation_end_reported = run.generation_is_over();
            run.verdicts_reported = false;
            run.record.loss_repeats = LossRepeats::default();
        }
        effects.write(StoreWrite::Run(run.record.clone()));

        self.update_readiness(id);
        true
    }

    pub(crate) fn stop_requested(&mut self, id: RunId, effects: &mut Effects) {
        if let Some(run) = self.runs.get_mut(&id)
            && run.mode == RunMode::Running
        {
            run.mode = RunMode::Draining;
        }
        self.report_drained(id, effects);
    }

    /// Requests that files be written to a run's directory from the current state. They are first recorded as pending,
    /// so that they are still written after a crash.
    pub(crate) fn write_files(&mut self, pending: PendingFile, effects: &mut Effects) {
        let Some(run) = self.runs.get(&pending.run()) else {
            return;
        };
        if !run.wants(pending) {
            return;
        }

        effects.write(StoreWrite::Pending(pending));
        self.pending_files.add(pending);
        self.request_files(pending.run(), effects);
    }

    /// Requests every file that a run's directory should contain at this point. Clients wait for its reports again.
    pub(crate) fn write_all_files(&mut self, id: RunId, effects: &mut Effects) {
        let Some(run) = self.runs.get_mut(&id).filter(|run| run.unloaded().is_none()) else {
            return;
        };

        run.reports_written = false;
        for pending in run.existing_files() {
            effects.write(StoreWrite::Pending(pending));
            self.pending_files.add(pending);
        }

        self.request_files(id, effects);
    }

    /// Requests a run's next pending files, up to the limit on outstanding requests.
    pub(crate) fn request_files(&mut self, id: RunId, effects: &mut Effects) {
        let Some(run) = self.runs.get(&id) else { return };

        while let Some(pending) = self.pending_files.next(id) {
            match run.files(pending) {
                Some(files) => effects.commands.push(Command::WriteFiles(Box::new(files))),
                // The session was reopened after the file became pending.
                None => {
                    self.pending_files.written(pending);
                    effects.write(StoreWrite::Written(pending));
                }
            }
        }
    }

    /// Handles a completed file write. Files that changed since they were requested stay pending and are requested
    /// again.
    pub(crate) fn file_written(&mut self, now: EventTime, pending: PendingFile, effects: &mut Effects) {
        if self.pending_files.written(pending) {
            effects.write(StoreWrite::Written(pending));
            if let PendingFile::Reports { run } = pending {
                self.reports_written(run, effects);
            }
        }

        self.request_files(pending.run(), effects);
        self.store_totals(now, pending.run(), effects);
    }

    /// Announces the end or suspension of a run exactly once, even if a late answer causes its reports to be rewritten.
    fn reports_written(&mut self, id: RunId, effects: &mut Effects) {
        let Some(run) = self.runs.get_mut(&id) else { return };
        if !run.has_reports() || run.reports_written {
            return;
        }
        run.reports_written = true;

        let summary = Box::new(run.summary());
        let progress = if run.is_over() {
            ProgressEvent::Done(summary)
        } else {
            ProgressEvent::Paused(summary)
        };
        effects.notify(id, progress);
    }
}

//! Lets a coordinator keep the samples of finished runs only in the store.
//!
//! Once a run's last file is written, its record gets the run's totals. A run that has totals, but not the problems of
//! its specification, is *unloaded*. It starts that way, or becomes so by [`crate::Event::ReleaseRequested`]. It has a
//! status and counts toward budgets. For anything else, the caller must first send [`crate::Event::SamplesLoaded`].

use std::collections::BTreeMap;
use std::sync::Arc;

use roundhouse_proto::{Digest, RunId};

use crate::clock::EventTime;
use crate::coordinator::Coordinator;
use crate::effects::Effects;
use crate::record::{RunTotals, StoreWrite, StoredRecords};
use crate::run::RunSpec;
use crate::runs::pipeline::Run;

impl Coordinator {
    /// Makes this a coordinator of many runs, which stores the totals of finished runs and copies sessions in parts.
    pub fn serve_many(&mut self, now: EventTime, effects: &mut Effects) {
        self.serves_many = true;
        for run in self.runs() {
            self.store_totals(now, run, effects);
        }
    }

    /// Returns the number of samples in memory, over all runs.
    pub fn loaded_sample_count(&self) -> usize {
        self.runs.values().map(|run| run.spec.problems.len()).sum()
    }

    /// Returns the digest of a run's whole specification, if the run is unloaded.
    pub fn unloaded_spec(&self, id: RunId) -> Option<Digest> {
        let run = self.runs.get(&id)?;
        run.unloaded().map(|_| run.record.spec)
    }

    /// Returns the loaded runs whose samples the core itself no longer needs.
    pub fn releasable_runs(&self) -> Vec<RunId> {
        let sources = self.awaited_sources();
        let runs = self.runs.keys().copied();
        runs.filter(|id| self.is_at_rest(*id) && !sources.contains(id))
            .collect()
    }

    /// Whether all files that a run has asked for are written.
    pub fn has_written_files(&self, run: RunId) -> bool {
        self.pending_files.is_done(run)
    }

    /// Whether a run is loaded and over, with all of its files written and none of its jobs leased.
    fn is_at_rest(&self, id: RunId) -> bool {
        let Some(run) = self.runs.get(&id) else {
            return false;
        };
        run.is_over() && run.unloaded().is_none() && self.pending_files.is_done(id) && !self.is_leased(id)
    }

    /// Updates a run's totals, once it is at rest.
    pub(crate) fn store_totals(&mut self, now: EventTime, id: RunId, effects: &mut Effects) {
        if self.serves_many
            && self.is_at_rest(id)
            && let Some(run) = self.runs.get_mut(&id)
        {
            run.record.totals = Some(Box::new(run.totals(now)));
            effects.write(StoreWrite::Run(run.record.clone()));
        }
    }

    pub(crate) fn release_requested(&mut self, now: EventTime, id: RunId, effects: &mut Effects) {
        if !self.is_at_rest(id) || self.awaited_sources().contains(&id) {
            return;
        }
        let Some(run) = self.runs.get_mut(&id) else { return };

        // The totals are missing if a job was still leased when the last file was written.
        let totals = Some(Box::new(run.totals(now)));
        if run.record.totals != totals {
            run.record.totals = totals;
            effects.write(StoreWrite::Run(run.record.clone()));
        }

        let settings = RunSpec {
            problems: Vec::new(),
            categories: BTreeMap::new(),
            quarantine: None,
            ..RunSpec::clone(&run.spec)
        };
        self.rebuild_finished_run(now, Arc::new(settings), StoredRecords::default());
    }

    pub(crate) fn samples_loaded(&mut self, now: EventTime, spec: Arc<RunSpec>, stored: StoredRecords) {
        if self.unloaded_spec(spec.run).is_some() {
            self.rebuild_finished_run(now, spec, stored);
        }
    }

    /// Replaces everything but a run's record with what a restart would build from `spec` and `stored`.
    fn rebuild_finished_run(&mut self, now: EventTime, spec: Arc<RunSpec>, stored: StoredRecords) {
        let Some(run) = self.runs.get_mut(&spec.run) else {
            return;
        };

        *run = Run::new(spec, run.record.clone(), run.order, now);
        for record in stored.jobs {
            let id = record.job;
            run.restore_job(record, now);

            // An unloaded run has no leases. A store of 0.6 may still show one that a restart has ended, and
            // `restore_leases` sees only the jobs of loaded runs.
            if let Some(job) = run.job_mut(&id)
                && job.holder().is_some()
            {
                job.clear_lease();
            }
        }
        for event in stored.sessions {
            run.restore_session(event);
        }
        run.count_open();
        run.restore_lengths();

        run.generation_end_reported = true;
        run.verdicts_reported = true;
        run.reports_written = true;
        self.share_spending();
    }
}

impl Run {
    /// Returns the totals that stand in for the run's samples, if those are not in memory.
    pub(crate) fn unloaded(&self) -> Option<&RunTotals> {
        if self.spec.problems.is_empty() {
            self.record.totals.as_deref()
        } else {
            None
        }
    }
}

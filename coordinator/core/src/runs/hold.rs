//! Runs that are stored at once, but start only when the driver of their comparison releases them.
//!
//! A hold is not a user's pause: the run counts as active. Only while no driver attends to it is it suspended, so that
//! nothing waits for it forever.

use std::sync::Arc;

use roundhouse_proto::{Digest, RunId};

use crate::clock::EventTime;
use crate::coordinator::Coordinator;
use crate::effects::Effects;
use crate::record::StoreWrite;
use crate::run::RunSpec;
use crate::runs::pipeline::{IdleReason, Run};

/// What a held run waits for.
pub(crate) const HELD: &str = "it is held until an earlier run of its comparison has results";

impl Coordinator {
    /// Returns the held runs that have not been cancelled.
    pub fn held_runs(&self) -> Vec<RunId> {
        let held = self
            .runs
            .values()
            .filter(|run| run.spec.is_held && !run.is_over());
        held.map(|run| run.spec.run).collect()
    }

    pub(crate) fn hold_ended(
        &mut self,
        now: EventTime,
        spec: Arc<RunSpec>,
        spec_blob: Digest,
        effects: &mut Effects,
    ) {
        let id = spec.run;
        let Some(run) = self.runs.get_mut(&id) else { return };
        if !run.spec.is_held || run.unloaded().is_some() {
            return;
        }

        // Settings that have changed are those of a later command, which replace a user's earlier changes too.
        if spec.priority != run.spec.priority {
            run.record.priority = spec.priority;
            self.queue.set_priority(run.order, spec.priority);
        }
        if spec.calls != run.spec.calls {
            run.record.budget = None;
            run.record.limits = None;
        }

        run.record.spec = spec_blob;
        if run.is_over() {
            run.spec = spec;
        } else {
            // The run has done nothing yet, and its clock starts now.
            *run = Run::new(spec, run.record.clone(), run.order, now);
        }
        effects.write(StoreWrite::Run(run.record.clone()));

        self.share_spending();
        self.update_readiness(id);
    }

    pub(crate) fn holds_reviewed(&mut self, now: EventTime, unattended: &[RunId], effects: &mut Effects) {
        for id in self.held_runs() {
            let Some(run) = self.runs.get_mut(&id) else {
                continue;
            };

            let is_attended = !unattended.contains(&id);
            if is_attended && run.idle == Some(IdleReason::Held) {
                run.resume(now);
            } else if !is_attended && run.idle.is_none() {
                self.pause_if_idle(now, id, IdleReason::Held, effects);
            }
        }
    }
}

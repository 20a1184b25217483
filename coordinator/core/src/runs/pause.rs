//! Changes that users make to a run in progress: pause, resume, priority, budget, deferred judging.
//!
//! A pause is stored and takes effect immediately. Once the run has no leased jobs, it is suspended and its reports are
//! written. This condition is checked after every event. Runs whose model is unavailable are suspended by
//! [`super::stalls`] instead.

use roundhouse_proto::RunId;

use crate::clock::EventTime;
use crate::coordinator::Coordinator;
use crate::effects::{Effects, ProgressEvent};
use crate::limits::pricing::RunBudget;
use crate::record::{PendingFile, StoreWrite, UserPause};
use crate::run::PRIORITY_MAX;
use crate::runs::pipeline::IdleReason;

impl Coordinator {
    /// Pauses a run, unless it is over or already paused by a user.
    pub(crate) fn pause_requested(&mut self, id: RunId, pause: UserPause, effects: &mut Effects) {
        let Some(run) = self.runs.get_mut(&id) else { return };
        if run.is_over() || run.record.pause.is_some() {
            return;
        }

        let notice = format!("the run is paused {pause}; running jobs finish first");
        effects.notify(id, ProgressEvent::Notice(notice.into()));

        run.record.pause = Some(pause);
        effects.write(StoreWrite::Run(run.record.clone()));
        self.paused.insert(id);
        self.update_readiness(id);
    }

    /// Resumes a run that a user paused, and ignores any other run.
    pub(crate) fn resume_requested(&mut self, now: EventTime, id: RunId, effects: &mut Effects) {
        let Some(run) = self.runs.get_mut(&id) else { return };
        if run.record.pause.take().is_none() {
            return;
        }

        if run.idle == Some(IdleReason::Paused) {
            run.resume(now);
        }
        effects.notify(id, ProgressEvent::Notice("the run resumes".into()));
        effects.write(StoreWrite::Run(run.record.clone()));

        self.paused.remove(&id);
        self.update_readiness(id);
    }

    /// Keeps the evaluations of a run's final programs out of the queue. Tests between rounds still run.
    pub(crate) fn judging_deferred(&mut self, id: RunId, effects: &mut Effects) {
        let Some(run) = self.runs.get_mut(&id).filter(|run| !run.is_over()) else {
            return;
        };

        run.record.defers_judging = true;
        effects.write(StoreWrite::Run(run.record.clone()));
        self.update_readiness(id);
    }

    pub(crate) fn priority_requested(&mut self, id: RunId, priority: i8, effects: &mut Effects) {
        let Some(run) = self.runs.get_mut(&id) else { return };
        let priority = priority.clamp(-PRIORITY_MAX, PRIORITY_MAX);
        if run.record.priority == priority {
            return;
        }

        run.record.priority = priority;
        self.queue.set_priority(run.order, priority);
        effects.write(StoreWrite::Run(run.record.clone()));
    }

    /// Changes the budget. A run that was suspended for exhausting its budget resumes if the new budget allows it.
    pub(crate) fn budget_requested(
        &mut self,
        now: EventTime,
        id: RunId,
        budget: RunBudget,
        effects: &mut Effects,
    ) {
        let Some(run) = self.runs.get_mut(&id) else { return };
        let budget = budget.or(run.own_budget());
        if run.record.budget == Some(budget) {
            return;
        }

        run.record.budget = Some(budget);
        effects.write(StoreWrite::Run(run.record.clone()));

        if run.idle == Some(IdleReason::Budget) && run.budget_reached().is_none() {
            run.budget_hold_reported = false;
            run.resume(now);
        }
    }

    /// Suspends paused runs that have no leased jobs. Lifts the suspension if such a run has a leased job again, for
    /// example because a worker returned.
    pub(crate) fn check_pauses(&mut self, now: EventTime, effects: &mut Effects) {
        let paused: Vec<RunId> = self.paused.iter().copied().collect();
        for id in paused {
            let is_leased = self.is_leased(id);
            let Some(run) = self.runs.get_mut(&id).filter(|run| run.record.pause.is_some()) else {
                self.paused.remove(&id);
                continue;
            };

            let is_suspended = run.idle == Some(IdleReason::Paused);
            if is_suspended && is_leased {
                run.resume(now);
            } else if !is_suspended && !is_leased {
                run.suspend(IdleReason::Paused, now);
                self.write_files(PendingFile::Reports { run: id }, effects);
            }
        }
    }
}

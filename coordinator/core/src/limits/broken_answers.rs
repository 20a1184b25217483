//! Charges a run's budget for answers that broke off, since a server bills what it has generated.
//!
//! A worker estimates the tokens of an answer as it arrives. The estimate is stored with the session at intervals, so
//! that most of it survives a crash of the worker and the coordinator together.

use roundhouse_proto::link::{CallEnd, OutputVisibility};
use roundhouse_proto::{JobId, Usage, is_default};

use crate::coordinator::Coordinator;
use crate::effects::Effects;
use crate::limits::limiter::CallId;
use crate::limits::pricing::{Money, cost_of};
use crate::record::{LostCalls, PendingFile, StoreWrite};
use crate::runs::pipeline::Run;

/// A session is stored again each time that its arriving answers have grown by this many tokens.
const CHECKPOINT_TOKENS: u64 = 4_096;

impl Coordinator {
    pub(super) fn answer_grew(&mut self, call: CallId, answer_tokens: u64, effects: &mut Effects) {
        if let Some(session) = self.limiter.session_of(call)
            && let Some(run) = self.runs.get_mut(&session.run)
        {
            run.open_calls.progress(session, call, answer_tokens);
            run.note_arriving(session, effects);
        }
    }

    /// Charges an answer that its worker reports as broken. Existing reports are rewritten.
    pub(super) fn answer_broke(
        &mut self,
        session: JobId,
        usage: Usage,
        end: &CallEnd,
        effects: &mut Effects,
    ) {
        let Some(run) = self.runs.get_mut(&session.run) else {
            return;
        };
        let has_reports = run.has_reports();
        let arriving = run.open_calls.arriving(session);
        let Some(job) = run.job_mut(&session) else { return };

        let partial = &mut job.history_mut().partial;
        partial.arriving = arriving;
        partial.broken = partial.broken.plus(LostCalls { calls: 1, usage });
        // Without a stream of all its tokens, the worker has only guessed the length.
        if end
            .visibility
            .is_some_and(|seen| seen != OutputVisibility::Hidden)
        {
            partial.note_measured(usage.output);
        }
        effects.write(StoreWrite::Job(job.record()));

        self.recount_broken(&session);
        if has_reports {
            self.write_files(PendingFile::Reports { run: session.run }, effects);
        }
    }

    /// Updates the spending of a run and of its group, after a job's broken answers may have changed.
    pub(crate) fn recount_broken(&mut self, id: &JobId) {
        if let Some(run) = self.runs.get_mut(&id.run)
            && run.job(id).is_some_and(|job| !is_default(&job.history().partial))
        {
            run.count_lost_calls();
            self.share_spending();
        }
    }
}

impl Run {
    /// Copies the estimate for a session's open calls to its job, and stores the job at a checkpoint.
    pub(super) fn note_arriving(&mut self, session: JobId, effects: &mut Effects) {
        let arriving = self.open_calls.arriving(session);
        let Some(job) = self.job_mut(&session) else { return };
        let before = job.history().partial.arriving;
        if arriving == before {
            return;
        }

        job.history_mut().partial.arriving = arriving;
        if arriving.usage.output / CHECKPOINT_TOKENS != before.usage.output / CHECKPOINT_TOKENS {
            effects.write(StoreWrite::Job(job.record()));
        }
    }

    /// Counts a returned session's arriving answers as broken, unless their worker will report how they ended. A
    /// restarted worker will not.
    pub(crate) fn break_off_unreported(&mut self, session: JobId) {
        if is_default(&self.open_calls.arriving(session))
            && let Some(job) = self.job_mut(&session)
        {
            job.update_history(|history| _ = history.partial.break_off());
        }
    }

    /// Returns the cost of the broken answers. Their models are not recorded, so the dearest one is assumed.
    pub(crate) fn broken_cost(&self) -> Money {
        let broken = self.unloaded().map_or(self.broken, |totals| totals.broken);
        let settings = &self.spec.session;
        let models = settings.model_for.values().chain([&settings.model]);

        models
            .map(|model| cost_of(&self.spec.calls.prices, model, broken.usage, None))
            .fold(Money::default(), Money::max)
    }
}

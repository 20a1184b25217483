//! Counts the calls that a session may have had in flight when its lease ended.

use roundhouse_proto::{JobId, JobKind, LeaseId, SessionEvent};

use super::Run;

impl Run {
    /// Records the end of a session's lease, because an answer might still arrive under that lease. If calls are
    /// billed, also counts the calls that might have been in flight, and returns their number.
    pub(crate) fn count_calls_in_flight(&mut self, session: &JobId, lease: LeaseId) -> u32 {
        if session.kind != JobKind::Generate || !self.pays_for_calls() {
            return 0;
        }
        let Some((_, problem)) = self.problem(session.problem) else {
            return 0;
        };

        let stored_events = problem.events.len() as u64;
        let calls_in_flight = self.calls_in_flight_max(session);
        self.open_calls.forget(*session);
        if let Some(job) = self.job_mut(session) {
            job.calls_unaccounted = job.calls_unaccounted.saturating_add(calls_in_flight);
            job.history_mut().end(lease, stored_events, calls_in_flight);
        }

        calls_in_flight
    }

    /// Returns how many calls a session may have in flight, judging by its stored events.
    ///
    /// A built-in method has none while it waits for its test report. However, if the report has already been sent,
    /// the session might have started its next call. An external method can call the model at any time, but announces
    /// parallel calls.
    pub(crate) fn calls_in_flight_max(&self, session: &JobId) -> u32 {
        let is_finished = matches!(self.events_of(session).last(), Some(SessionEvent::Finished(_)));
        let is_built_in = self.spec.session.external.is_none();
        if is_finished || (is_built_in && self.waits_for_tests(session)) {
            return 0;
        }

        self.announced_calls(session).max(1)
    }

    /// Returns how many of the parallel calls that a session has announced are still unanswered.
    pub(crate) fn announced_calls(&self, session: &JobId) -> u32 {
        let mut announced: u32 = 0;
        for event in self.events_of(session) {
            match event {
                SessionEvent::CallsInFlight { n } => announced = *n,
                SessionEvent::MethodEnded(ending) if ending.interrupted_log.is_none() => announced = 0,
                SessionEvent::Said { .. } => announced = announced.saturating_sub(1),
                SessionEvent::MethodEnded(_)
                | SessionEvent::FilesRead { .. }
                | SessionEvent::TestRequest { .. }
                | SessionEvent::RoundEnd { .. }
                | SessionEvent::Finished(_) => {}
            }
        }

        announced
    }

    fn events_of(&self, session: &JobId) -> &[SessionEvent] {
        match self.problem(session.problem) {
            Some((_, problem)) => &problem.events,
            None => &[],
        }
    }
}

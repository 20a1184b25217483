//! Decides whether a run's external method works at all, so that a broken one costs little.
//!
//! If a method crashes on its first samples and has finished none, the run starts no further session. Sessions in
//! progress continue, and the run goes on if one of them finishes. A retry takes the untried samples first, so that a few
//! awkward problems at the beginning cannot hold up the others for good.

use std::collections::BTreeSet;

use roundhouse_proto::{ErrorCause, FailureClass, MethodEnding, SessionEvent};

use super::{ProblemState, Run};

/// The number of crashed samples that stop a run in which no sample has finished.
const FIRST_CRASHES_MAX: usize = 5;

/// What a run has learnt about its external method.
#[derive(Debug, Default)]
pub(super) struct MethodTrial {
    ended: EndedSessions,
    /// The positions of the samples that had crashed before the last retry. They wait for `untried`. This order is not
    /// stored, so it ends with a restart.
    postponed: BTreeSet<u32>,
    /// The positions of the other samples whose sessions have not ended.
    untried: BTreeSet<u32>,
}

/// A summary of the sessions that have ended. It follows from the records.
#[derive(Debug, Default)]
struct EndedSessions {
    crash_count: usize,
    has_finished: bool,
    has_reply: bool,
    has_shut_out: bool,
}

impl EndedSessions {
    fn add(&mut self, problem: &ProblemState) {
        if problem.has_generated() {
            self.has_finished = true;
        } else if has_crashed(problem) && !is_lost_to_host(problem) {
            self.crash_count += 1;
        }

        let events = &problem.events;
        self.has_reply |= events.iter().any(SessionEvent::is_answer);
        self.has_shut_out |= MethodEnding::last_in(events).is_some_and(|ending| ending.is_shut_out);
    }
}

impl Run {
    /// Whether the run starts no session, because its method has only crashed.
    pub(crate) fn is_stopped_by_crashes(&self) -> bool {
        let ended = &self.trial.ended;
        !ended.has_finished && ended.crash_count >= FIRST_CRASHES_MAX
    }

    /// Whether the method has reached the model, and has finished a sample.
    pub(crate) fn has_working_method(&self) -> bool {
        self.trial.ended.has_finished && self.trial.ended.has_reply
    }

    /// Whether the run is stopped by crashes, and has no session left in progress that could still finish.
    pub(super) fn rests_after_crashes(&self) -> bool {
        self.is_stopped_by_crashes() && self.jobs().all(|job| job.holder().is_none())
    }

    /// Whether the method has crashed on the sample at `position` before it has finished any.
    pub(crate) fn is_early_crash(&self, position: u32) -> bool {
        !self.trial.ended.has_finished
            && self
                .problem(position)
                .is_some_and(|(_, problem)| has_crashed(problem))
    }

    /// Whether something outside the method has ended it in every attempt at the sample at `position`.
    pub(crate) fn is_lost_to_host(&self, position: u32) -> bool {
        self.problem(position)
            .is_some_and(|(_, problem)| is_lost_to_host(problem))
    }

    /// Whether the method never reached the model, because the endpoint refused its requests.
    pub(super) fn is_shut_out(&self) -> bool {
        match self.unloaded() {
            Some(totals) => totals.is_shut_out,
            None => self.trial.ended.has_shut_out && !self.trial.ended.has_reply,
        }
    }

    /// Says why the run is stopped by crashes.
    pub(super) fn describe_crashes(&self) -> String {
        format!(
            "the method `{}` crashed on {} samples, and has finished none",
            self.spec.session.method_name(),
            self.trial.ended.crash_count
        )
    }

    /// Whether the session at `position` must not start yet.
    pub(super) fn is_held_by_trial(&self, position: u32) -> bool {
        // A sample that waits for a copy may in turn be waiting for this one.
        let has_untried = || self.trial.untried.iter().any(|&other| !self.awaits_copy(other));
        self.is_stopped_by_crashes() || (self.trial.postponed.contains(&position) && has_untried())
    }

    /// Counts a session that has just ended. Returns whether that changes which sessions may start.
    pub(crate) fn add_to_trial(&mut self, position: u32) -> bool {
        let (Some(_), Some(index)) = (&self.spec.session.external, self.index(position)) else {
            return false;
        };

        let was_stopped = self.is_stopped_by_crashes();
        self.trial.ended.add(&self.problems[index]);

        let was_untried = self.trial.untried.remove(&position);
        let may_release = was_untried && (self.trial.untried.is_empty() || self.record.awaits_source);
        may_release || was_stopped != self.is_stopped_by_crashes()
    }

    /// Counts the ended sessions again, after records were restored or jobs were reopened.
    pub(super) fn recount_trial(&mut self) {
        if self.spec.session.external.is_none() {
            return;
        }

        self.trial.ended = EndedSessions::default();
        for problem in self
            .problems
            .iter()
            .filter(|problem| problem.generate.is_settled())
        {
            self.trial.ended.add(problem);
            self.trial.untried.remove(&problem.generate.id.problem);
        }
    }

    /// Lets the samples that have crashed before wait for the others.
    pub(super) fn postpone_crashed(&mut self) {
        let open = self
            .problems
            .iter()
            .filter(|problem| !problem.generate.is_settled());
        let (crashed, untried): (Vec<_>, Vec<_>) = open.partition(|problem| has_crashed(problem));

        self.trial.postponed.clear();
        self.trial.untried.clear();
        if !crashed.is_empty() && !untried.is_empty() {
            let position = |problem: &ProblemState| problem.generate.id.problem;
            self.trial.postponed.extend(crashed.into_iter().map(position));
            self.trial.untried.extend(untried.into_iter().map(position));
        }
    }
}

fn has_crashed(problem: &ProblemState) -> bool {
    MethodEnding::last_in(&problem.events).is_some_and(|ending| ending.crash.is_some())
}

fn is_lost_to_host(problem: &ProblemState) -> bool {
    let Some(Err(failure)) = problem.generation() else {
        return false;
    };
    has_crashed(problem) && failure.class == FailureClass::InfraFatal && failure.cause == ErrorCause::Loss
}

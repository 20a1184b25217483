//! Finds the runs that have samples for a wanted run, and counts those samples.
//!
//! The planner only lists the sources. The core chooses each session, once it knows which model answers now.

use std::cmp::Reverse;

use roundhouse_core::WallTimestamp;
use roundhouse_core::run::SOURCES_MAX;
use roundhouse_core::runs::sources::SessionProgress;
use roundhouse_results::model::measurement::Aspect;

use super::known::Candidate;
use super::{KnownRun, ReuseScope, WantedRun};
use crate::request::RunPurpose;

/// The samples of a run that need no call.
#[derive(Clone, Debug)]
pub struct ReusedSamples {
    /// Their number.
    pub count: usize,
    /// Whether there may be more, because a fleet does not say which samples a stopped run has.
    pub is_lower_bound: bool,
    /// Whether a fleet is still working on a run that they come from.
    pub are_being_drawn: bool,
    /// For each sample, whether it is known to be among them.
    pub by_sample: Vec<bool>,
    /// The start of the oldest run that may have drawn one of them.
    pub since: WallTimestamp,
}

/// What one run can give to a wanted run.
#[derive(Clone)]
pub(super) struct Offer<'a> {
    pub(super) candidate: Candidate<'a>,
    /// For each wanted sample, how far the candidate will be with it. An unknown session counts as begun.
    sessions: Vec<SessionProgress>,
    /// The least number of finished samples that it gives.
    finished_count: usize,
    is_exact: bool,
    has_same_questions: bool,
}

impl<'a> Offer<'a> {
    pub(super) fn new(candidate: Candidate<'a>, wanted: &KnownRun) -> Self {
        let gets_all_answers = candidate.is_planned || candidate.is_active() || candidate.has_all_answers();
        let known_sessions = candidate.progress.and_then(|progress| progress.sessions.as_ref());
        let has_nothing =
            candidate.progress.is_some() && candidate.answers() == 0 && !candidate.run.sources.is_empty();

        let progress_at = |index: Option<usize>| match (index, known_sessions) {
            (None, _) => SessionProgress::Unanswered,
            (Some(_), _) if gets_all_answers => SessionProgress::Finished,
            (Some(index), Some(sessions)) => sessions[index],
            // It has stopped before it could copy from its own sources.
            (Some(_), None) if has_nothing => SessionProgress::Unanswered,
            (Some(_), None) => SessionProgress::Begun,
        };
        let indices = wanted.questions.find_in(&candidate.run.questions);
        let sessions: Vec<SessionProgress> = indices.into_iter().map(progress_at).collect();
        let count = |progress| sessions.iter().filter(|session| **session == progress).count();

        let is_exact = gets_all_answers || known_sessions.is_some();
        let finished_count = if is_exact {
            count(SessionProgress::Finished)
        } else {
            let missing = candidate
                .run
                .questions
                .count()
                .saturating_sub(candidate.answers());
            count(SessionProgress::Begun).saturating_sub(missing)
        };

        Self {
            candidate,
            finished_count,
            sessions,
            is_exact,
            has_same_questions: candidate.run.questions == wanted.questions,
        }
    }

    /// Whether this offer may be further than `other` with some sample.
    pub(super) fn adds_to(&self, other: &Self) -> bool {
        let mut pairs = self.sessions.iter().zip(&other.sessions);
        pairs.any(|(own, others)| {
            own > others || (!self.is_exact && *own == SessionProgress::Begun && own == others)
        })
    }

    fn is_empty(&self) -> bool {
        self.sessions
            .iter()
            .all(|session| *session == SessionProgress::Unanswered)
    }

    fn is_complete(&self) -> bool {
        self.finished_count == self.sessions.len()
    }

    /// Whether a fleet is still drawing its samples, so that a pause or a cancellation could leave some of them open.
    fn may_stop_short(&self) -> bool {
        self.candidate.is_active() && !self.candidate.has_all_answers()
    }

    /// Whether it may have yet to copy from its own sources, and so would have nothing if it were cancelled.
    fn may_await_sources(&self) -> bool {
        self.may_stop_short() && !self.candidate.run.sources.is_empty()
    }

    /// Whether its samples may stand beside those of other runs, and beside new ones.
    pub(super) fn may_be_combined(&self, wanted: &KnownRun) -> bool {
        self.candidate.run.has_unchanged_method() && !self.candidate.run.differs_in(wanted, &[Aspect::Server])
    }

    /// Whether it may be a run's only source even if the server has moved, just as a stored run is then continued.
    fn may_stand_alone(&self, wanted: &WantedRun) -> bool {
        self.has_same_questions || (self.is_complete() && wanted.purpose == RunPurpose::Baseline)
    }
}

impl ReusedSamples {
    /// Counts the samples of `wanted` that one of `offers` has finished.
    pub(super) fn count(wanted: &KnownRun, offers: &[Offer<'_>]) -> Self {
        let is_finished = |index: usize| {
            offers
                .iter()
                .any(|offer| offer.sessions[index] == SessionProgress::Finished)
        };
        let by_sample: Vec<bool> = (0..wanted.questions.count()).map(is_finished).collect();

        let known_count = by_sample.iter().filter(|is_reused| **is_reused).count();
        let count = offers
            .iter()
            .map(|offer| offer.finished_count)
            .fold(known_count, usize::max);
        Self {
            count,
            is_lower_bound: count < by_sample.len() && offers.iter().any(|offer| !offer.is_exact),
            are_being_drawn: offers.iter().any(|offer| offer.candidate.is_active()),
            by_sample,
            since: wanted.started,
        }
    }
}

/// Returns the sources for a new run, the preferred one first.
pub(super) fn find_sources<'a>(
    wanted: &WantedRun,
    candidates: &[Candidate<'a>],
    scope: ReuseScope,
) -> Vec<Offer<'a>> {
    let mut offers: Vec<Offer<'a>> = candidates
        .iter()
        .map(|candidate| Offer::new(*candidate, &wanted.run))
        .filter(|offer| !offer.is_empty() && (offer.has_same_questions || scope != ReuseScope::WholeRuns))
        .collect();
    offers.sort_by_key(|offer| {
        let candidate = offer.candidate;
        Reverse((
            offer.finished_count,
            offer.has_same_questions,
            candidate.is_planned,
            candidate.has_all_answers(),
            candidate.run.started.unix_us,
        ))
    });

    if scope == ReuseScope::WholeRuns {
        // With a single source, a run that only waits for another would be a detour.
        offers.retain(|offer| offer.candidate.run.sources.is_empty() || offer.candidate.answers() > 0);
        offers.truncate(1);
    }

    let alone = offers.iter().find(|offer| offer.may_stand_alone(wanted)).cloned();
    offers.retain(|offer| offer.may_be_combined(&wanted.run));
    if let Some(alone) = alone {
        let is_enough = !alone.may_await_sources() && !offers.iter().any(|other| other.adds_to(&alone));
        if is_enough || alone.finished_count > ReusedSamples::count(&wanted.run, &offers).count {
            return vec![alone];
        }
    }

    // Even a source that adds nothing is listed, since another model may have answered those before it.
    let needs_others = offers
        .first()
        .is_some_and(|first| !first.is_complete() || first.may_stop_short());
    offers.truncate(if needs_others { SOURCES_MAX } else { 1 });
    offers
}

//! Chooses the session that each sample of a new run takes from its sources. No verdict enters this choice.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use roundhouse_proto::amounts::counted;

use super::Answerers;
use crate::leases::history::BreakLength;
use crate::run::questions::RunQuestions;
use crate::runs::pipeline::{ProblemState, Run};

/// Where the sources ask what a run asks.
#[derive(Debug)]
pub(crate) struct Matches {
    /// For each sample, the sessions that ask the same, in the order of the sources.
    pub(super) by_sample: Vec<Vec<SourceSession>>,
    /// Whether the only source has exactly the run's questions. The run then takes over its sessions without
    /// checking the model, just as that source would go on if it were resumed.
    pub(super) continues_source: bool,
}

/// A session of one of a run's sources.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SourceSession {
    /// The index among the sources.
    pub(crate) source: usize,
    /// The index among the samples of that source.
    sample: usize,
}

/// The sessions that a run takes.
#[derive(Debug, Default)]
pub(crate) struct Selection {
    /// The session for each sample. An unfinished one is continued, so that its calls are not paid for again.
    pub(super) sessions: Vec<Option<SourceSession>>,
    /// How many of them are finished.
    pub(super) finished_count: usize,
    /// Says how many samples are asked although a source has them, and why.
    pub(super) asked_again: Option<String>,
    /// The indices of the samples for which an answer broke off in any source, whether or not its session is taken.
    /// Each has the length of its longest break.
    pub(super) broken_samples: BTreeMap<usize, BreakLength>,
}

impl SourceSession {
    fn position_in(self, sources: &[&Run]) -> u32 {
        sources[self.source].spec.problems[self.sample].position
    }

    pub(crate) fn find_in<'a>(self, sources: &[&'a Run]) -> &'a ProblemState {
        &sources[self.source].problems()[self.sample]
    }
}

impl Matches {
    pub(super) fn find(questions: &RunQuestions, sources: &[&Run]) -> Self {
        let mut by_sample = vec![Vec::new(); questions.count()];
        let mut continues_source = sources.len() == 1;

        for (source, run) in sources.iter().enumerate() {
            let source_questions = RunQuestions::compute(&run.spec);
            continues_source &= source_questions == *questions;

            for (sessions, sample) in by_sample.iter_mut().zip(questions.find_in(&source_questions)) {
                sessions.extend(sample.map(|sample| SourceSession { source, sample }));
            }
        }

        Self {
            by_sample,
            continues_source,
        }
    }

    /// Returns who has answered the matching sessions of the newest source that has any. They most likely still answer.
    pub(super) fn latest_answerers(&self, sources: &[&Run]) -> Answerers {
        let answered = self.by_sample.iter().flatten();
        let answered = answered.filter(|session| session.find_in(sources).has_answers());
        let newest = answered
            .clone()
            .map(|session| session.source)
            .max_by_key(|source| sources[*source].spec.started.unix_us);

        let mut answerers = Answerers::default();
        for session in answered.filter(|session| Some(session.source) == newest) {
            answerers.add_session(sources[session.source], session.find_in(sources));
        }
        answerers
    }

    /// Selects, for each sample, the first finished session that `answerers` could have given, or else the longest.
    pub(super) fn select(&self, sources: &[&Run], answerers: &Answerers) -> Selection {
        let mut selection = Selection::default();
        let mut first_change = None;
        let mut rejected_count: usize = 0;

        let breaks: Vec<_> = sources.iter().map(|run| run.longest_breaks()).collect();
        let break_of =
            |session: &SourceSession| breaks[session.source].get(&session.position_in(sources)).copied();

        for (sample, sessions) in self.by_sample.iter().enumerate() {
            if let Some(length) = sessions.iter().filter_map(break_of).max() {
                selection.broken_samples.insert(sample, length);
            }

            let mut fitting = Vec::new();
            let mut change = None;
            for session in sessions
                .iter()
                .filter(|session| session.find_in(sources).has_answers())
            {
                match self.change_since(*session, sources, answerers) {
                    None => fitting.push(*session),
                    found => change = change.or(found),
                }
            }

            let finished = fitting
                .iter()
                .find(|session| session.find_in(sources).has_generated());
            let longest = fitting
                .iter()
                .min_by_key(|session| Reverse(session.find_in(sources).events.len()));
            selection.sessions.push(finished.or(longest).copied());
            selection.finished_count += usize::from(finished.is_some());

            if fitting.is_empty() && change.is_some() {
                rejected_count += 1;
                first_change = first_change.or(change);
            }
        }

        selection.asked_again = first_change.map(|change| {
            let samples = counted(rejected_count, "stored sample");
            format!("the model is asked again for {samples}, because {change}")
        });
        selection
    }

    fn change_since(
        &self,
        session: SourceSession,
        sources: &[&Run],
        answerers: &Answerers,
    ) -> Option<String> {
        if self.continues_source {
            return None;
        }

        let mut earlier = Answerers::default();
        earlier.add_session(sources[session.source], session.find_in(sources));
        answerers.change_since(&earlier)
    }
}

impl Selection {
    /// Whether every sample gets a finished session, so that no call is needed.
    pub(super) fn is_complete(&self) -> bool {
        self.finished_count == self.sessions.len()
    }
}

//! Takes samples from local runs. Each of those has a store of its own and is not running, so nothing is waited for.

use std::collections::BTreeSet;
use std::sync::Arc;

use roundhouse_proto::{Digest, RunId};

use super::Answerers;
use super::selection::{Matches, Selection};
use crate::clock::EventTime;
use crate::coordinator::Coordinator;
use crate::effects::Effects;
use crate::record::StoreWrite;
use crate::run::RunSpec;
use crate::run::questions::RunQuestions;
use crate::runs::pipeline::Run;
use crate::views::summary::RunSummary;

/// A stored run, with its sessions.
#[derive(Debug)]
pub struct LocalSource(Run);

/// How far the session of a sample has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SessionProgress {
    /// It has no answer.
    Unanswered,
    /// It has some of its answers.
    Begun,
    /// It has ended without an infrastructure error.
    Finished,
}

/// The sessions that a new local run takes from its sources.
#[derive(Debug)]
pub struct LocalCopy {
    sources: Vec<LocalSource>,
    matches: Matches,
    selection: Selection,
}

impl LocalSource {
    /// Takes a run out of the core that has restored it.
    pub fn from_core(mut core: Coordinator, run: RunId) -> Option<Self> {
        core.runs.remove(&run).map(Self)
    }

    /// Returns the run's specification.
    pub fn spec(&self) -> &Arc<RunSpec> {
        &self.0.spec
    }

    /// Returns the run's results.
    pub fn summary(&self) -> RunSummary {
        self.0.summary()
    }

    /// Returns the progress of each sample.
    pub fn sessions(&self) -> Vec<SessionProgress> {
        let mut sessions = Vec::new();
        for problem in self.0.problems() {
            sessions.push(if problem.has_generated() {
                SessionProgress::Finished
            } else if problem.has_answers() {
                SessionProgress::Begun
            } else {
                SessionProgress::Unanswered
            });
        }
        sessions
    }

    /// Whether some session has yet to end, as opposed to having ended with an error.
    pub fn has_open_sessions(&self) -> bool {
        !self.0.generation_is_over()
    }

    /// Returns the models that have answered.
    pub fn answerers(&self) -> Answerers {
        let mut answerers = Answerers::from_run(&self.0);
        answerers.servers.clear();
        answerers
    }
}

impl LocalCopy {
    /// Selects sessions that agree with each other on who has answered them.
    pub fn select(questions: &RunQuestions, sources: Vec<LocalSource>) -> Self {
        let runs = runs_of(&sources);
        let matches = Matches::find(questions, &runs);
        let mut answerers = matches.latest_answerers(&runs);
        answerers.servers.clear();
        let selection = matches.select(&runs, &answerers);

        Self {
            sources,
            matches,
            selection,
        }
    }

    /// Whether every sample gets a finished session, so that no call is needed.
    pub fn is_complete(&self) -> bool {
        self.selection.is_complete()
    }

    /// Returns who has answered the selected sessions, if they would be combined with new ones. The caller must then
    /// find out who answers now, and call [`Self::select_for`].
    pub fn answerers_to_confirm(&self) -> Option<Answerers> {
        let combines = !self.is_complete() && !self.matches.continues_source;
        combines.then(|| self.matches.latest_answerers(&runs_of(&self.sources)))
    }

    /// Selects the sessions that `current` could have given. Returns a message if others are therefore asked again.
    pub fn select_for(&mut self, current: &Answerers) -> Option<&str> {
        self.selection = self.matches.select(&runs_of(&self.sources), current);
        self.selection.asked_again.as_deref()
    }

    /// Returns the indices of the sources that give at least one session.
    pub fn used_sources(&self) -> BTreeSet<usize> {
        self.selection
            .sessions
            .iter()
            .flatten()
            .map(|session| session.source)
            .collect()
    }

    /// Returns the first records of the new run `spec`, which must have the questions that were selected for.
    pub fn records(&self, spec: Arc<RunSpec>, spec_blob: Digest, now: EventTime) -> Vec<StoreWrite> {
        let id = spec.run;
        let all = 0..spec.problems.len();
        let mut core = Coordinator::default();
        let mut effects = Effects::default();
        core.submitted(now, spec, spec_blob, None, &mut effects);

        if let Some(run) = core.runs.get(&id) {
            let copies = run.copies_of(&runs_of(&self.sources), &self.selection.sessions, all);
            core.store_copies(now, id, copies, &self.selection.broken_samples, &mut effects);
        }
        effects.writes
    }
}

fn runs_of(sources: &[LocalSource]) -> Vec<&Run> {
    sources.iter().map(|source| &source.0).collect()
}

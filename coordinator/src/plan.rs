//! The planner: compares the runs that a command wants with the stored ones, and returns a step for each.
//!
//! Descriptions of runs enter, and steps leave as plain data. The planner never prints, and never touches a disk or a
//! server, so this machine and a fleet reuse runs by the same rules.
//!
//! `reuse` chooses among the stored runs, `samples` lists those that have single samples to offer, and `versions` those
//! whose replies an edited method may get. `copies` compares the files of a fleet's workers, `renewal` decides what
//! `--new` replaces, `weights` what a changed model replaces, and `reasons` explains a step.

mod baselines;
pub mod copies;
mod current_models;
pub mod directory;
mod known;
pub mod neighbours;
pub mod older_releases;
pub mod reasons;
pub mod renewal;
mod reuse;
mod samples;
mod stored;
#[cfg(test)]
mod tests;
pub mod token_limit;
mod versions;
pub mod weights;

use std::collections::{BTreeMap, BTreeSet};

pub use roundhouse_core::run::KeptSettings;
use roundhouse_core::run::fingerprint::RunRelation;
use roundhouse_results::model::measurement::{Aspect, Difference};

pub use self::baselines::ModelCheck;
pub(crate) use self::current_models::CurrentModels;
use self::known::Candidate;
pub use self::known::{KnownRun, RunProgress, StoredRun, WantedRun};
pub use self::samples::ReusedSamples;
pub use self::stored::{StoredRuns, UnreadableRun};
pub use self::versions::{FileState, KnownMethod};
use crate::request::RunPurpose;

/// What is done for one wanted run.
#[derive(Clone, Debug)]
pub struct Step {
    /// The run that has the results in the end. It has the name and the id of a stored run, if that one is used.
    pub run: KnownRun,
    /// What is done.
    pub action: Action,
    /// Why.
    pub reason: Reason,
    /// The samples that the run has already, or takes from its sources.
    pub reused: ReusedSamples,
}

/// What a step does.
#[derive(Clone, Debug)]
pub enum Action {
    /// The stored run is complete.
    Finished,
    /// The stored run is continued.
    Continue,
    /// A new run takes samples from these sources, preferably the first. It asks for the rest, and judges all of them.
    Reuse(Vec<KnownRun>),
    /// A new run gets its own answers.
    Ask,
    /// An earlier step has the same run, as when two methods have one baseline.
    Shared,
}

/// Why a step has its action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The run exists, and is used in spite of these differences.
    Repeated(Vec<Difference>),
    /// The run exists, and began under an earlier protocol.
    EarlierProtocol {
        /// Lists how the protocol has changed since.
        changes: String,
        /// What else differs.
        differences: Vec<Difference>,
    },
    /// The first source, or else the most similar stored run, has measured something else.
    Changed {
        /// Its name.
        closest: String,
        /// What differs.
        differences: Vec<Difference>,
    },
    /// No stored run is similar, or the answers cost nothing.
    New,
}

/// Two runs of one command cannot be told apart.
#[derive(Debug, thiserror::Error)]
#[error("two runs have the same model name, problems and settings: `{0}`")]
pub struct DuplicateRun(String);

/// Which samples of other runs a command may take.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReuseScope {
    /// Only those of a run with exactly the same questions.
    #[default]
    WholeRuns,
    /// Any that match. A new run also replaces a stopped one, if other runs have samples that it lacks.
    Samples,
}

/// Plans the runs of one command, in order. A run may use those that were planned before it.
#[derive(Default)]
pub struct Planner {
    planned: Vec<PlannedRun>,
    baselines: BTreeMap<usize, BTreeSet<usize>>,
    /// The index of the run that was wanted last.
    previous: usize,
    scope: ReuseScope,
}

struct PlannedRun {
    run: KnownRun,
    server: String,
    /// Whether its samples come from another server than its description says.
    has_foreign_samples: bool,
}

impl Planner {
    /// Creates a planner that has planned nothing yet.
    pub fn new(scope: ReuseScope) -> Self {
        Self {
            scope,
            ..Self::default()
        }
    }

    /// Returns the step for the next run. In `stored`, the runs that it [may use](WantedRun::may_use) need their progress.
    ///
    /// # Errors
    /// Fails if the run repeats a planned one by mistake.
    pub fn add(&mut self, wanted: &WantedRun, stored: &[StoredRun]) -> Result<Step, DuplicateRun> {
        let elsewhere = self
            .planned
            .iter()
            .filter(|planned| planned.server != wanted.server);
        for PlannedRun { run, .. } in elsewhere {
            if run.fingerprints.relation_to(&wanted.run.fingerprints) == RunRelation::Same {
                return Err(DuplicateRun(run.name.clone()));
            }
        }

        let mut step = reuse::choose(wanted, &self.candidates(wanted, stored), stored, self.scope);
        let index = if let Some(index) = self.index_of(&step.run) {
            if !wanted.may_repeat && self.planned[index].run.fingerprints == step.run.fingerprints {
                return Err(DuplicateRun(step.run.name));
            }
            step.action = Action::Shared;
            index
        } else {
            let is_foreign = |source: &KnownRun| source.differs_in(&step.run, &[Aspect::Server]);
            self.planned.push(PlannedRun {
                has_foreign_samples: step.sources().iter().any(is_foreign),
                run: step.run.clone(),
                server: wanted.server.clone(),
            });
            self.planned.len() - 1
        };

        if wanted.purpose == RunPurpose::Baseline && index != self.previous {
            self.baselines.entry(index).or_default().insert(self.previous);
        }
        self.previous = index;
        Ok(step)
    }

    /// Returns the methods of each baseline, as indices into the steps that are not [`Action::Shared`].
    pub fn baselines(&self) -> &BTreeMap<usize, BTreeSet<usize>> {
        &self.baselines
    }

    /// Returns the stored runs, and those that earlier steps create.
    pub fn all_runs<'a>(&'a self, stored: &'a [StoredRun]) -> impl Iterator<Item = &'a KnownRun> {
        let planned = self.planned.iter().map(|planned| &planned.run);
        let new = planned.filter(|run| run.find_in(stored).is_none());
        stored.iter().map(|stored| &stored.run).chain(new)
    }

    /// Whether an earlier step has a run of this name.
    fn has_planned(&self, name: &str) -> bool {
        self.planned.iter().any(|planned| planned.run.name == name)
    }

    /// Returns the stored and the planned runs that `wanted` may use. That leaves out those of an edited method or an
    /// overwritten checkpoint, and those that the command sends to another server.
    fn candidates<'a>(&'a self, wanted: &WantedRun, stored: &'a [StoredRun]) -> Vec<Candidate<'a>> {
        let mut candidates = Vec::new();
        let is_usable =
            |stored: &&StoredRun| wanted.may_use(&stored.run) && stored.run.edited_files().is_none();
        for stored in stored.iter().filter(is_usable) {
            let planned = self.index_of(&stored.run).map(|index| &self.planned[index]);
            if planned.is_none_or(|planned| planned.server == wanted.server) {
                candidates.push(Candidate {
                    run: &stored.run,
                    progress: stored.progress.as_ref(),
                    is_planned: planned.is_some(),
                });
            }
        }

        for planned in self.planned.iter().filter(|planned| wanted.may_use(&planned.run)) {
            let would_mix = planned.has_foreign_samples && planned.run.questions != wanted.run.questions;
            if planned.server == wanted.server && planned.run.find_in(stored).is_none() && !would_mix {
                candidates.push(Candidate {
                    run: &planned.run,
                    progress: None,
                    is_planned: true,
                });
            }
        }

        candidates.retain(|candidate| !candidate.run.differs_in(&wanted.run, &[Aspect::Checkpoint]));
        if wanted.is_renewed && wanted.purpose != RunPurpose::Baseline {
            // A baseline keeps its old samples.
            let is_measured = |index| !self.baselines.contains_key(&index);
            candidates.retain(|candidate| self.index_of(candidate.run).is_some_and(is_measured));
        }
        candidates
    }

    fn index_of(&self, run: &KnownRun) -> Option<usize> {
        self.planned.iter().position(|planned| {
            planned.run.name == run.name
                && planned.run.fingerprints.relation_to(&run.fingerprints) == RunRelation::Same
        })
    }
}

impl Step {
    /// Returns the runs from which this step's new run takes samples.
    pub fn sources(&self) -> &[KnownRun] {
        match &self.action {
            Action::Reuse(sources) => sources,
            Action::Finished | Action::Continue | Action::Ask | Action::Shared => &[],
        }
    }

    /// Whether the step creates a run.
    pub fn is_new(&self) -> bool {
        matches!(self.action, Action::Ask | Action::Reuse(_))
    }

    /// Whether the step's new run has stored samples beside new ones, other than by continuing its only source.
    pub fn combines_samples(&self) -> bool {
        let continues_source = matches!(self.sources(), [source] if source.questions == self.run.questions);
        !self.sources().is_empty() && self.unpaid_count() > 0 && !continues_source
    }

    /// Returns the number of samples that the step has to ask for.
    pub fn unpaid_count(&self) -> usize {
        self.run.questions.count() - self.reused.count
    }

    /// Returns the run whose samples the step prefers: its first source, or else its own run.
    pub fn answering_run(&self) -> &KnownRun {
        self.sources().first().unwrap_or(&self.run)
    }

    /// Returns the source whose answers this step only judges again, if that is all it does.
    pub fn judged_source(&self) -> Option<&KnownRun> {
        match self.sources() {
            [source] if self.reused.count == self.run.questions.count() => Some(source),
            _ => None,
        }
    }
}

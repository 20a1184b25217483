//! Keeps the samples of a baseline to one model.

use roundhouse_core::run::fingerprint::RunRelation;
use roundhouse_core::runs::sources::Answerers;
use roundhouse_results::model::measurement::Aspect;

use super::{KnownRun, StoredRun, StoredRuns};

/// Whether a later stage would get the model that has answered the first one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ModelCheck {
    /// Nothing shows that it would not.
    Passed,
    /// The server has not said, for this reason.
    Unanswered(String),
    /// The model has changed in this way.
    Changed(String),
}

impl ModelCheck {
    /// Compares the models of the `first` stage with those that answer now.
    pub fn compare(first: &Answerers, current: &Answerers) -> Self {
        // A few answers of a gateway's fallback in the first stage do not make today's model a new one.
        if first.change_since(current).is_none() {
            return Self::Passed;
        }

        let change = current.change_since(first);
        Self::Changed(change.unwrap_or_else(|| "one of the servers has another model".to_owned()))
    }
}

impl StoredRuns {
    /// Keeps the later stage `wanted` from taking the samples of another model than that of the `first` stage.
    pub fn keep_model_of(&mut self, first: &StoredRun, wanted: &KnownRun) {
        if let Some(progress) = &first.progress {
            self.runs
                .retain(|stored| stored.may_serve_stage(wanted, &first.run, &progress.answerers));
        }
    }
}

impl StoredRun {
    /// Whether the later stage `wanted` may use this run. `answerers` have answered the stage `first`.
    fn may_serve_stage(&self, wanted: &KnownRun, first: &KnownRun, answerers: &Answerers) -> bool {
        if self.run.fingerprints.relation_to(&wanted.fingerprints) == RunRelation::Same {
            return true;
        }

        let has_other_server = [first, wanted]
            .iter()
            .all(|stage| self.run.differs_in(stage, &[Aspect::Server]));
        let has_other_answerer = self
            .progress
            .as_ref()
            .is_some_and(|progress| answerers.change_since(&progress.answerers).is_some());

        !(has_other_server || has_other_answerer)
    }

    /// Says why this run's model is not the one that `wanted` will get. That shows in the `current` answerers, if they are
    /// known, or in one of the `aspects`.
    pub(super) fn model_change(
        &self,
        wanted: &KnownRun,
        aspects: &[Aspect],
        current: Option<&Answerers>,
    ) -> Option<String> {
        if let Some(current) = current
            && let Some(progress) = &self.progress
            && let Some(change) = current.replacement_of(&progress.answerers)
        {
            return Some(change);
        }

        let differences = self.run.differences(wanted);
        let difference = differences
            .iter()
            .find(|difference| aspects.contains(&difference.aspect))?;
        Some(difference.to_string())
    }
}

//! Replaces the stored runs whose model has other weights by now, so that their score never stands for today's.
//!
//! A back end says which runs have another address or checkpoint, and asks the server which model it has. A server that
//! has only moved keeps its runs.

use roundhouse_core::runs::sources::{Answerers, ServerChange};
use roundhouse_results::model::measurement::Aspect;
use roundhouse_text::line::{NAME_CHARS_MAX, one_line};

use super::{KnownRun, Planner, StoredRun, StoredRuns, WantedRun};
use crate::messages::list::MessageList;
use crate::request::RunPurpose;

/// A stored run that got its answers from another address or checkpoint than a wanted run would.
pub struct ChangedRun {
    /// Its name.
    pub name: String,
    /// Whether it is a later stage of a baseline, which messages do not name.
    pub is_later_stage: bool,
    /// What has changed.
    pub change: ServerChange,
    /// The models that have answered it.
    pub answerers: Answerers,
}

impl ChangedRun {
    /// Whether only the server can say if it still has the weights of `model`.
    pub fn needs_check(&self, model: &str) -> bool {
        self.change == ServerChange::Address && self.answerers.knows(model)
    }

    /// Whether the `current` servers report the very weights that have answered this run.
    pub fn has_weights_of(&self, current: &Answerers) -> bool {
        self.answerers.names_weights() && current.names_weights() && self.other_weights(current).is_none()
    }

    /// Says how the weights have changed, if that is known.
    fn other_weights(&self, current: &Answerers) -> Option<String> {
        match self.change {
            ServerChange::Checkpoint => Some("its checkpoint was overwritten".to_owned()),
            ServerChange::Address => current.replacement_of(&self.answerers),
        }
    }
}

impl KnownRun {
    /// Compares the address and the checkpoint that two local runs have observed.
    pub fn server_change(&self, now: &Self) -> Option<ServerChange> {
        if self.differs_in(now, &[Aspect::Checkpoint]) {
            return Some(ServerChange::Checkpoint);
        }
        self.differs_in(now, &[Aspect::Server])
            .then_some(ServerChange::Address)
    }
}

impl Planner {
    /// Returns the stored runs whose answers could count for `wanted`, or for its later stages.
    pub fn runs_counting_for<'a>(&self, wanted: &WantedRun, stored: &'a [StoredRun]) -> Vec<&'a KnownRun> {
        let is_baseline = wanted.purpose == RunPurpose::Baseline;
        if !wanted.is_paid || (wanted.is_renewed && !is_baseline) {
            return Vec::new();
        }

        let is_stage = |run: &KnownRun| run.is_later_stage && wanted.run.could_be_combined_with(run);
        stored
            .iter()
            .map(|stored| &stored.run)
            .filter(|run| wanted.may_use(run) || (is_baseline && is_stage(run)))
            .filter(|run| !self.has_planned(&run.name) && run.edited_files().is_none())
            .collect()
    }
}

/// Sets aside those of the `changed` runs that other weights than the `current` ones have answered, and says why.
pub fn replace_other_weights(
    wanted: &mut WantedRun,
    changed: &[ChangedRun],
    current: &Answerers,
    stored: &mut StoredRuns,
    messages: &mut MessageList,
) {
    for run in changed {
        let Some(change) = run.other_weights(current) else {
            continue;
        };

        if !run.is_later_stage {
            let name = one_line(&run.name, NAME_CHARS_MAX);
            messages.notice(format!("a new run replaces `{name}`, because {change}"));
        }
        stored.supersede(run.name.clone());
        wanted.has_new_weights = true;
    }
}

/// Tells the user of a dry run, which asks no server, that the real command may pay for a `kept` run again.
pub fn note_pending_check(kept: &ChangedRun, messages: &mut MessageList) {
    messages.notice(format!(
        "the server of `{}` has changed, so that run is measured again if the server reports other weights",
        one_line(&kept.name, NAME_CHARS_MAX)
    ));
}

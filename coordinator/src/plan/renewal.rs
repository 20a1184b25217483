//! `--new`: decides which stored runs an experiment stops using.

use std::collections::BTreeSet;

use roundhouse_core::runs::sources::Answerers;
use roundhouse_proto::RunId;
use roundhouse_results::model::measurement::Aspect;

use super::{KnownRun, Planner, Step, StoredRun, StoredRuns, WantedRun};
use crate::messages::list::MessageList;
use crate::request::RunPurpose;

/// What is known of the model that a method will get.
pub enum CurrentModel {
    /// The server of `--serve` has not started yet, so its command stands for its model.
    Served,
    /// The servers have named these models.
    Identified(Answerers),
    /// No server was asked.
    Unknown,
}

impl Planner {
    /// Sets aside the runs whose answers `wanted` would reuse, if it asks for new ones.
    pub fn renew(&self, wanted: &WantedRun, stored: &mut StoredRuns) {
        if wanted.is_renewed {
            for name in self.superseded_by(wanted, &stored.runs) {
                stored.supersede(name);
            }
        }
    }

    /// Returns the stored runs whose samples the baseline `wanted` would keep in spite of `--new`.
    pub fn kept_baselines(&self, wanted: &WantedRun, stored: &[StoredRun]) -> Vec<StoredRun> {
        if !wanted.is_renewed || !wanted.is_paid || wanted.purpose != RunPurpose::Baseline {
            return Vec::new();
        }

        let is_kept =
            |stored: &&StoredRun| wanted.may_use(&stored.run) && !self.has_planned(&stored.run.name);
        stored.iter().filter(is_kept).cloned().collect()
    }

    /// Sets aside those of the kept baselines that another model than the `current` one has answered.
    pub fn renew_other_models(
        &self,
        wanted: &WantedRun,
        current: &CurrentModel,
        stored: &mut StoredRuns,
        messages: &mut MessageList,
    ) {
        let (aspects, answerers): (&[Aspect], _) = match current {
            CurrentModel::Served => (&[Aspect::Server], None),
            CurrentModel::Identified(answerers) => (&[], Some(answerers)),
            CurrentModel::Unknown => (&[], None),
        };

        for baseline in self.kept_baselines(wanted, &stored.runs) {
            if let Some(change) = baseline.model_change(&wanted.run, aspects, answerers) {
                let name = baseline.run.name;
                messages.notice(format!(
                    "`--new` also replaces the baseline `{name}`, because {change}"
                ));
                stored.supersede(name);
            }
        }
    }

    /// Returns the names of the stored runs that must be set aside, so that `wanted` gets new answers. A baseline keeps its
    /// samples, and so do another version of a method and a run that an earlier step needs.
    pub(super) fn superseded_by(&self, wanted: &WantedRun, stored: &[StoredRun]) -> Vec<String> {
        if wanted.purpose == RunPurpose::Baseline {
            return Vec::new();
        }

        // A method that only samples differs from its baseline in nothing but the number of samples.
        let is_baseline = |run: &KnownRun| {
            wanted.has_baseline
                && run.is_plain_sampling
                && run.samples_per_problem > wanted.run.samples_per_problem
        };

        stored
            .iter()
            .map(|stored| &stored.run)
            .filter(|run| !is_baseline(run))
            .filter(|run| wanted.may_use(run) || wanted.run.could_be_combined_with(run))
            .filter(|run| self.index_of(run).is_none() && run.edited_files().is_none())
            .map(|run| run.name.clone())
            .collect()
    }
}

/// Returns the id for a new run in a fleet's `subdirectory`. A replaced run keeps its id, so the new one also depends on
/// the runs that are `superseded`, and on the version of its method. Clients that submit the same run at once still get
/// the same id.
pub fn fleet_run_id(wanted: &KnownRun, subdirectory: &str, superseded: &BTreeSet<RunId>) -> RunId {
    let mut name = subdirectory.to_owned();
    for run in superseded {
        name += &format!("/{run}");
    }
    if let Some(method) = wanted.method.as_ref().filter(|method| method.number > 1) {
        name += &format!("/version {}", method.number);
    }
    wanted.fingerprints.run_id(&name)
}

/// Says so if `step` uses a stored baseline in spite of `--new`.
pub fn note_kept_baseline(wanted: &WantedRun, step: &Step, stored: &[StoredRun], messages: &mut MessageList) {
    let used = step.answering_run();
    if wanted.is_renewed && wanted.purpose == RunPurpose::Baseline && used.find_in(stored).is_some() {
        messages.notice(format!(
            "`--new` keeps the samples of the baseline `{}`",
            used.name
        ));
        messages.hint("to draw those again too, start another experiment with `--name NAME`");
    }
}

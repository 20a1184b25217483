//! Describes a coordinator's runs to the planner, and writes its steps into the runs that are submitted.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::Context as _;
use roundhouse_core::run::RunSpec;
use roundhouse_core::views::status::RunState;
use roundhouse_proto::RunId;
use roundhouse_server::rpc::SPEC_BYTES_MAX;
use roundhouse_text::line::{NAME_CHARS_MAX, one_line};
use roundhouse_text::run_id::brief;

use super::resolving::BuiltRun;
use crate::client::CoordinatorConnection;
use crate::client::download::download;
use crate::client::listing::RunScope;
use crate::client::seen::SeenRun;
use crate::console::messages::{printing, warning};
use crate::execute::reasons;
use crate::plan::packages::WordingScope;
use crate::plan::{
    Action, KnownRun, Planner, Reason, ReuseScope, RunProgress, Step, StoredRun, WantedRun, packages,
};
use crate::request::RunPurpose;
use crate::spec::{earlier, package_wording};

/// The planner, with the caller's runs in one subdirectory. Those that `--new` has started are left out.
#[derive(Default)]
pub(crate) struct FleetPlanner {
    /// The subdirectory, from which the ids of new runs are derived. Without it, they keep their random ids.
    subdirectory: Option<String>,
    stored: Vec<StoredRun>,
    /// The runs whose settings cannot be read.
    damaged: Vec<RunId>,
    planner: Planner,
}

impl FleetPlanner {
    pub(crate) fn new(subdirectory: &str, damaged: Vec<RunId>) -> Self {
        Self {
            subdirectory: Some(subdirectory.to_owned()),
            damaged,
            ..Self::default()
        }
    }

    /// Creates a planner whose runs use no stored run, and which no later command finds.
    pub(super) fn for_separate_runs() -> Self {
        Self::default()
    }

    /// Lets the runs of an experiment take single samples from each other.
    pub(super) fn combine_samples(&mut self) {
        self.planner = Planner::new(ReuseScope::Samples);
    }

    /// Downloads the specifications of the runs that may be related to one of `wanted`.
    pub(crate) async fn fetch(
        client: &CoordinatorConnection,
        subdirectory: &str,
        wanted: &[&RunSpec],
    ) -> anyhow::Result<Self> {
        let mut list = client.runs(RunScope::All).await?;
        let caller = list.caller.as_ref();
        list.runs.retain(|run| {
            run.run.is_from_digest()
                && is_in(run, subdirectory)
                && caller.is_none_or(|caller| caller.continues(run.owner.as_ref()))
                && wanted.iter().any(|spec| resembles(run, spec))
        });
        list.runs
            .sort_by_key(|run| (run.owner.as_ref() != caller, run.started_unix_s));

        let damaged = list.damaged.iter().map(|damaged| damaged.run).collect();
        let mut planner = Self::new(subdirectory, damaged);
        for run in &list.runs {
            let progress = RunProgress {
                answers: run.generated_n.saturating_sub(run.errors_n),
                is_complete: run.state == RunState::Complete,
                is_active: run.state == RunState::Active,
                ..RunProgress::default()
            };
            let mut spec = fetch_spec(client, run).await?;
            // `coordinator priority` may have changed it.
            spec.priority = run.priority;
            planner.add_stored(&spec, progress);
        }
        Ok(planner)
    }

    pub(crate) fn add_stored(&mut self, spec: &RunSpec, progress: RunProgress) {
        self.stored.push(StoredRun {
            run: KnownRun::new(&brief(spec.run), spec),
            progress: Some(progress),
        });
    }

    /// Plans the next run, and gives it the id and the source of its step. `again` tells the user how to start a new run.
    pub(crate) fn add(
        &mut self,
        built: &mut BuiltRun,
        purpose: RunPurpose,
        again: &str,
    ) -> anyhow::Result<Step> {
        let spec = &mut built.spec;
        let scope = match spec.calls.budget_group {
            Some(_) => WordingScope::Experiment,
            None => WordingScope::SameRun,
        };
        // A retry has the wording of the run that it retries.
        if spec.parent.is_none() && packages::keep_earlier_wording(spec, &self.stored, scope) {
            printing(|messages| package_wording::warn(again, messages));
        }
        printing(|messages| package_wording::warn_of_earlier_verdicts(spec, messages));
        packages::keep_earlier_questions(spec, &self.stored, |_, _| None);

        let mut wanted = WantedRun::new(spec, built.earlier.as_ref(), purpose);
        if let Some(subdirectory) = &self.subdirectory {
            wanted.run.id = wanted.run.fingerprints.run_id(subdirectory);
        }
        wanted.run.name = brief(wanted.run.id);

        let step = self.planner.add(&wanted, &self.stored)?;
        // A retry of failed problems is meant to ask the model again, so that needs no explanation.
        let may_surprise = wanted.is_paid && spec.parent.is_none();
        if may_surprise || !matches!(step.action, Action::Ask) {
            self.explain(&step, again);
        }

        if let Some(earlier) = wanted.into_earlier_spec(&step.run) {
            *spec = earlier;
        }
        spec.run = step.run.id;
        spec.set_sources(step.run.sources.clone());
        for source in step.sources() {
            source.pass_prices_to(spec, step.judged_source().is_some());
        }
        Ok(step)
    }

    pub(crate) fn stored(&self) -> &[StoredRun] {
        &self.stored
    }

    pub(super) fn into_baselines(self) -> BTreeMap<usize, BTreeSet<usize>> {
        self.planner.into_baselines()
    }

    fn explain(&self, step: &Step, again: &str) {
        reasons::explain(step);
        if step
            .sources()
            .first()
            .unwrap_or(&step.run)
            .find_in(&self.stored)
            .is_some()
        {
            reasons::explain_method(
                step,
                "",
                "the workers' other files, libraries or environment variables",
            );
        }
        if let Reason::EarlierProtocol { changes, .. } = &step.reason {
            printing(|messages| earlier::warn(&[(&step.run.name, changes)], again, messages));
        }

        if matches!(step.action, Action::Ask) {
            for run in self.damaged.iter().filter(|run| run.is_from_digest()) {
                warning!(
                    "run {} is damaged; if it has these answers, cancel the new run and repair that one",
                    brief(*run)
                );
            }
        }
    }
}

/// Downloads a run's specification.
pub(crate) async fn fetch_spec(client: &CoordinatorConnection, run: &SeenRun) -> anyhow::Result<RunSpec> {
    let reading = || format!("read the settings of run {}", brief(run.run));
    let text = download(client, run.spec, SPEC_BYTES_MAX)
        .await
        .with_context(reading)?;
    serde_json::from_slice(&text).with_context(reading)
}

pub(super) fn is_in(run: &SeenRun, subdirectory: &str) -> bool {
    match &run.subdirectory {
        Some(name) => name == subdirectory,
        // An older coordinator reports only the whole path.
        None => Path::new(&run.dir)
            .parent()
            .is_some_and(|dir| dir.ends_with(subdirectory)),
    }
}

/// Whether `run` has the model and the size of `spec`. An experiment also compares itself with runs of other sizes.
fn resembles(run: &SeenRun, spec: &RunSpec) -> bool {
    let is_experiment = spec.calls.budget_group.is_some();
    one_line(&spec.session.model, NAME_CHARS_MAX) == run.model
        && (is_experiment || spec.problems.len() as u64 == run.problems_n)
}

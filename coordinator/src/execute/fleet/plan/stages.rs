//! Plans the later stages of a fleet's baseline, from what the coordinator has stored.

use std::collections::BTreeSet;

use roundhouse_core::run::{KeptSettings, RunSpec};
use roundhouse_proto::RunId;
use roundhouse_server::driver::stamp;
use roundhouse_text::run_id::brief;

use super::planner::FleetPlanner;
use crate::client::CoordinatorConnection;
use crate::execute::driver::next_stage::WantedStage;
use crate::execute::fleet::model_check::{WaitPolicy, current_models};
use crate::messages::list::MessageList;
use crate::plan::{KnownRun, ModelCheck, Step, WantedRun};
use crate::request::{Reuse, RunPurpose};
use crate::spec::stage;

/// Plans the stages of one experiment.
pub(crate) struct StagePlanner<'a> {
    pub(crate) client: &'a CoordinatorConnection,
    pub(crate) subdirectory: &'a str,
    /// The runs that `--new` has replaced.
    pub(crate) superseded: &'a BTreeSet<RunId>,
}

/// A stage that is ready to be submitted.
pub(crate) struct DerivedStage {
    pub(crate) spec: RunSpec,
    pub(crate) step: Step,
}

impl StagePlanner<'_> {
    /// Derives a stage with the command's `settings` for its baseline, and finds what it can reuse.
    pub(crate) async fn plan(
        &self,
        wanted: &WantedStage,
        settings: &KeptSettings,
    ) -> anyhow::Result<DerivedStage> {
        let first_id = wanted.stage.baseline;
        let stored = self
            .client
            .spec_of(&self.client.existing_run(first_id).await?)
            .await?;
        let first = KnownRun::new(&brief(first_id), &stored);

        let mut spec = stage::derive(&wanted.options(stored), settings.clone(), stamp());
        spec.continues = Some(first_id);
        let mut wanted = WantedRun::new(&spec, None, RunPurpose::Baseline);

        let mut planner = FleetPlanner::new(self.subdirectory, Vec::new());
        planner.continue_experiment(self.superseded.clone(), Reuse::StoredRuns);
        planner.combine_samples();
        planner.fetch(self.client, &spec, &[]).await?;

        planner
            .read_answerers(self.client, |run| run.id == first_id || wanted.may_use(run))
            .await?;
        if let Some(first) = first.find_in(planner.stored()).cloned() {
            planner.stored.keep_model_of(&first, &wanted.run);
        }

        planner.identify(&mut wanted);
        let step = planner.choose(&mut spec, wanted, "", &mut MessageList::default())?;
        Ok(DerivedStage { spec, step })
    }

    /// Finds out whether `stage` would get the model that has answered the run `first`.
    pub(crate) async fn check_model(
        &self,
        first: RunId,
        stage: &RunSpec,
        policy: WaitPolicy<'_>,
    ) -> anyhow::Result<ModelCheck> {
        let model = &stage.session.model;
        let earlier = self.client.inspect(first).await?.answerers;
        if !earlier.knows(model) {
            return Ok(ModelCheck::Passed);
        }

        let current = current_models(self.client, stage, policy).await?;
        Ok(current.map_or(ModelCheck::Passed, |current| current.check_stage(&earlier, model)))
    }
}

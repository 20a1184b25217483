//! The back end of a waiting client. On a fleet, all runs can be active at once.
//!
//! The client drives a comparison only if its coordinator is too old for that.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use roundhouse_core::limits::pricing::Spending;
use roundhouse_proto::RunId;
use roundhouse_results::analysis::tried_methods::TriedMethod;

use super::facts;
use crate::client::{CoordinatorConnection, wait_for};
use crate::console::messages::{note, warning};
use crate::execute::driver::StartOrder;
use crate::execute::driver::facts::RunStatus;
use crate::execute::driver::next_stage::WantedStage;
use crate::execute::experiment::back_end::{BackEnd, PlannedStage};
use crate::execute::experiment::bill::ExperimentBill;
use crate::execute::fleet::model_check::WaitPolicy;
use crate::execute::fleet::plan::built_run::BuiltRun;
use crate::execute::fleet::plan::stages::StagePlanner;
use crate::execute::fleet::plan::{FleetSetup, PlannedFleetRun, history};
use crate::execute::fleet::submit::{Submitter, repeat_losses};
use crate::execute::fleet::watch::{ExperimentFollower, introduce};
use crate::plan::ModelCheck;
use crate::request::{Fleet, FleetRequest};

/// The pause between two requests for the status of a method's run.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Submits and follows the runs of an experiment.
pub(crate) struct FleetBackEnd<'a> {
    pub(crate) client: &'a CoordinatorConnection,
    pub(crate) request: &'a FleetRequest,
    submitter: Submitter<'a>,
    /// The runs that `--new` has replaced, in this command or before.
    superseded: BTreeSet<RunId>,
    pub(crate) follower: ExperimentFollower<'a>,
}

impl BackEnd for FleetBackEnd<'_> {
    type Place = Fleet;
    type Setup = FleetSetup;

    const START_ORDER: StartOrder = StartOrder::Together;

    fn status(&self, run: &PlannedFleetRun) -> anyhow::Result<RunStatus> {
        let Some(submitted) = &run.setup.submitted else {
            return Ok(RunStatus::MISSING);
        };
        wait_for(facts::status(self.client, submitted.run))
    }

    fn results_dir(&self, run: &PlannedFleetRun) -> PathBuf {
        self.follower.results_dir(run.setup.built.spec.run)
    }

    fn spent(&self) -> anyhow::Result<Spending> {
        wait_for(facts::spent(self.client, &self.request.subdirectory))
    }

    fn bill(&self) -> anyhow::Result<ExperimentBill> {
        wait_for(facts::bill(self.client, &self.request.subdirectory))
    }

    fn earlier_files(&self, run: &PlannedFleetRun) -> BTreeSet<String> {
        let inspection = wait_for(self.client.inspect(run.setup.built.spec.run));
        inspection.unwrap_or_default().earlier_files
    }

    fn tried_methods(&self) -> anyhow::Result<Vec<Arc<TriedMethod>>> {
        wait_for(history::tried_methods(
            self.client,
            &self.request.subdirectory,
            &self.superseded,
        ))
    }

    /// A run's own trouble shows in its state. An error comes from the coordinator, which all runs share.
    fn affects_all_runs(&self, _: &anyhow::Error) -> bool {
        true
    }

    fn plan_stage(
        &mut self,
        first: &PlannedFleetRun,
        wanted: &WantedStage,
    ) -> anyhow::Result<PlannedStage<Self>> {
        let stage = wait_for(self.stages().plan(wanted, &first.step.run.kept))?;
        let run = PlannedFleetRun {
            request: first.request.clone(),
            step: stage.step,
            reply_sources: Vec::new(),
            estimate: None,
            setup: FleetSetup::new(BuiltRun::derived(stage.spec)),
        };
        Ok(PlannedStage {
            run,
            first: stage.first,
        })
    }

    fn check_model(
        &mut self,
        first: &PlannedFleetRun,
        stage: &PlannedFleetRun,
    ) -> anyhow::Result<ModelCheck> {
        let first = first.setup.built.spec.run;
        let policy = WaitPolicy::for_command(self.request.output);
        wait_for(self.stages().check_model(first, &stage.setup.built.spec, policy))
    }

    fn start(&mut self, run: &mut PlannedFleetRun) -> anyhow::Result<()> {
        wait_for(self.submitter.submit(run)).map(drop)
    }

    /// An experiment prints each of these messages only once.
    fn await_sample(&mut self, run: &PlannedFleetRun) -> anyhow::Result<()> {
        note!("this command submits the baseline once the method has finished a sample");
        for why in wait_for(self.client.existing_run(run.setup.built.spec.run))?.warnings {
            warning!("the run is blocked: {why}");
        }

        wait_for(tokio::time::sleep(POLL_INTERVAL));
        Ok(())
    }

    fn follow(&mut self, run: &PlannedFleetRun) -> anyhow::Result<Option<ExitCode>> {
        if !run.step.run.is_later_stage {
            wait_for(self.submitter.note_joined_budget())?;
            introduce(run);
        }
        let followed = wait_for(self.follower.follow_and_download(&run.setup.built.spec))?;
        Ok(Some(followed.code))
    }

    fn repeat_losses(&mut self, run: &PlannedFleetRun) -> anyhow::Result<Option<ExitCode>> {
        let spec = &run.setup.built.spec;
        wait_for(repeat_losses(self.client, spec.run))?;
        Ok(Some(wait_for(self.follower.follow_and_download(spec))?.code))
    }

    fn stop_runs(&mut self) -> bool {
        false
    }
}

impl<'a> FleetBackEnd<'a> {
    /// Creates the back end for the planned `runs`.
    pub(crate) fn new(submitter: Submitter<'a>, runs: &[PlannedFleetRun]) -> anyhow::Result<Self> {
        let Submitter { client, request, .. } = submitter;
        Ok(Self {
            client,
            request,
            submitter,
            superseded: runs[0].setup.built.spec.superseded.clone(),
            follower: ExperimentFollower::new(client, request)?,
        })
    }

    fn stages(&self) -> StagePlanner<'_> {
        StagePlanner {
            client: self.client,
            subdirectory: &self.request.subdirectory,
            superseded: &self.superseded,
        }
    }
}

//! The back end of a waiting client. On a fleet, all runs can be active at once.
//!
//! It never drives a comparison, because the coordinator does that.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::bail;
use roundhouse_core::limits::pricing::Spending;
use roundhouse_proto::RunId;
use roundhouse_results::analysis::tried_methods::TriedMethod;

use super::facts;
use crate::client::{CoordinatorConnection, wait_for};
use crate::execute::driver::StartOrder;
use crate::execute::driver::facts::RunStatus;
use crate::execute::driver::next_stage::WantedStage;
use crate::execute::experiment::back_end::BackEnd;
use crate::execute::experiment::bill::ExperimentBill;
use crate::execute::fleet::plan::{FleetSetup, PlannedFleetRun, history};
use crate::execute::fleet::submit::Submitter;
use crate::execute::fleet::watch::{ExperimentFollower, introduce};
use crate::plan::ModelCheck;
use crate::request::{Fleet, FleetRequest};

/// Why the steps that only a comparison has are never performed here.
const HANDED_OVER: &str = "the coordinator drives a comparison, and the client only watches";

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

    fn plan_stage(&mut self, _: &PlannedFleetRun, _: &WantedStage) -> anyhow::Result<PlannedFleetRun> {
        bail!(HANDED_OVER)
    }

    fn check_model(&mut self, _: &PlannedFleetRun, _: &PlannedFleetRun) -> anyhow::Result<ModelCheck> {
        bail!(HANDED_OVER)
    }

    fn start(&mut self, run: &mut PlannedFleetRun) -> anyhow::Result<()> {
        wait_for(self.submitter.submit(run)).map(drop)
    }

    fn await_sample(&mut self, _: &PlannedFleetRun) -> anyhow::Result<()> {
        bail!(HANDED_OVER)
    }

    fn follow(&mut self, run: &PlannedFleetRun) -> anyhow::Result<Option<ExitCode>> {
        wait_for(self.submitter.note_joined_budget())?;
        introduce(run);

        let followed = wait_for(self.follower.follow_and_download(&run.setup.built.spec))?;
        Ok(Some(followed.code))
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
            follower: ExperimentFollower::new(client, request, runs)?,
        })
    }
}

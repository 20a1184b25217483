//! The back end of a waiting client. On a fleet, all runs can be active at once.
//!
//! The client drives a comparison only if its coordinator is too old for that.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use roundhouse_core::limits::pricing::Spending;
use roundhouse_core::run::{LaterStage, RunSpec};
use roundhouse_proto::RunId;
use roundhouse_results::analysis::tried_methods::TriedMethod;
use roundhouse_results::files::ledger::LEDGER_FILE;
use roundhouse_results::files::stage::STAGE_FILE;
use roundhouse_results::files::summary::SUMMARY_FILE;
use roundhouse_text::run_id::brief;

use super::facts;
use crate::client::run_files::fetch_file;
use crate::client::{CoordinatorConnection, wait_for};
use crate::console::messages::{note, routine, warning};
use crate::console::print_header;
use crate::execute::driver::StartOrder;
use crate::execute::driver::facts::RunStatus;
use crate::execute::driver::next_stage::WantedStage;
use crate::execute::experiment::back_end::{BackEnd, PlannedStage};
use crate::execute::experiment::bill::ExperimentBill;
use crate::execute::fleet::model_check::WaitPolicy;
use crate::execute::fleet::plan::built_run::BuiltRun;
use crate::execute::fleet::plan::history;
use crate::execute::fleet::plan::stages::StagePlanner;
use crate::execute::fleet::plan::{FleetSetup, PlannedFleetRun};
use crate::execute::fleet::submit::{Submitter, repeat_losses};
use crate::execute::fleet::watch::run::{FollowedRun, follow};
use crate::plan::{Action, ModelCheck};
use crate::request::{Fleet, FleetRequest};

/// The pause between two requests for the status of a method's run.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Submits and follows the runs of an experiment.
pub(crate) struct FleetBackEnd<'a> {
    pub(crate) client: &'a CoordinatorConnection,
    pub(crate) request: &'a FleetRequest,
    pub(crate) submitter: Submitter<'a>,
    /// The runs that `--new` has replaced, in this command or before.
    pub(crate) superseded: BTreeSet<RunId>,
    /// The directory into which the results are downloaded.
    pub(crate) downloads: &'a Path,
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
        self.downloads.join(brief(run.setup.built.spec.run))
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
            self.introduce(run);
        }
        let followed = wait_for(self.follow_and_download(&run.setup.built.spec))?;
        Ok(Some(followed.code))
    }

    fn repeat_losses(&mut self, run: &PlannedFleetRun) -> anyhow::Result<Option<ExitCode>> {
        let spec = &run.setup.built.spec;
        wait_for(repeat_losses(self.client, spec.run))?;
        Ok(Some(wait_for(self.follow_and_download(spec))?.code))
    }

    fn stop_runs(&mut self) -> bool {
        false
    }
}

impl FleetBackEnd<'_> {
    /// Prints what precedes the progress of a planned run.
    pub(crate) fn introduce(&self, run: &PlannedFleetRun) {
        if matches!(run.step.action, Action::Finished) {
            routine(format!(
                "nothing to do: run {} is already complete",
                run.step.run.name
            ));
        }

        let spec = &run.setup.built.spec;
        print_header(spec.lang, spec.data_set.title(), Some(&spec.session));
    }

    /// Follows a run, and saves what the table and the conclusion need of it.
    pub(crate) async fn follow_and_download(&self, spec: &RunSpec) -> anyhow::Result<FollowedRun> {
        let followed = follow(self.client, self.request, spec).await?;
        if let Some(end) = &followed.end {
            self.download(spec.run, &end.summary, spec.stage).await?;
        }
        Ok(followed)
    }

    /// Saves a run's `summary`, with whatever else a conclusion needs.
    pub(crate) async fn download(
        &self,
        run: RunId,
        summary: &[u8],
        stage: Option<LaterStage>,
    ) -> anyhow::Result<()> {
        let dir = self.downloads.join(brief(run));
        let save = |name: &str, content: &[u8]| {
            fs::create_dir_all(&dir)
                .and_then(|()| fs::write(dir.join(name), content))
                .with_context(|| format!("save {name} for the table"))
        };

        save(SUMMARY_FILE, summary)?;
        if self.request.is_comparison() {
            let ledger = fetch_file(self.client, run, LEDGER_FILE).await;
            save(LEDGER_FILE, &ledger.context("fetch the ledger")?)?;
        }
        if let Some(stage) = &stage {
            save(STAGE_FILE, &serde_json::to_vec(stage)?)?;
        }
        Ok(())
    }

    fn stages(&self) -> StagePlanner<'_> {
        StagePlanner {
            client: self.client,
            subdirectory: &self.request.subdirectory,
            superseded: &self.superseded,
        }
    }
}

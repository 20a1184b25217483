//! The driver's back end for a fleet, on which all runs can be active at once.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use roundhouse_core::limits::pricing::{RunBudget, Spending};
use roundhouse_core::views::status::RunState;
use roundhouse_proto::RunId;
use roundhouse_results::analysis::tried_methods::TriedMethod;
use roundhouse_results::files::ledger::LEDGER_FILE;
use roundhouse_results::files::stage::STAGE_FILE;
use roundhouse_results::files::summary::SUMMARY_FILE;
use roundhouse_text::run_id::brief;

use super::continuing::{self, Submitter};
use super::history::ExperimentHistory;
use super::model_check::{WithoutWorker, current_models};
use super::planning::list_runs;
use super::preparing::{FleetSetup, PlannedFleetRun, RunPreparer};
use super::{following, history};
use crate::client::run_files::fetch_file;
use crate::client::seen::SeenRun;
use crate::client::{CoordinatorConnection, wait_for};
use crate::console::messages::{note, warning};
use crate::execute::driver::facts::{MethodHealth, RunStatus};
use crate::execute::experiment::back_end::{BackEnd, PlannedStage};
use crate::message_list::MessageList;
use crate::plan::{Action, ModelCheck};
use crate::problem_cache::ProblemCache;
use crate::request::{Fleet, FleetRequest, RunPurpose, RunRequest};

/// The pause between two requests for the status of a method's run.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Submits and follows the runs of an experiment.
pub(super) struct FleetBackEnd<'a> {
    pub(super) client: &'a CoordinatorConnection,
    pub(super) request: &'a FleetRequest,
    pub(super) cache: &'a ProblemCache,
    pub(super) submitter: Submitter<'a>,
    /// The runs that `--new` has replaced, in this command or before.
    pub(super) superseded: BTreeSet<RunId>,
    /// The directory into which the results are downloaded.
    pub(super) downloads: &'a Path,
}

impl BackEnd for FleetBackEnd<'_> {
    type Place = Fleet;
    type Setup = FleetSetup;

    const RUNNING_MAX: usize = usize::MAX;

    fn status(&self, run: &PlannedFleetRun) -> anyhow::Result<RunStatus> {
        let Some(submitted) = &run.setup.submitted else {
            return Ok(RunStatus::MISSING);
        };
        let seen = self.seen(submitted.run)?;

        let finished = seen.generated_n.saturating_sub(seen.errors_n);
        let method = if seen.state.has_broken_method(finished) {
            MethodHealth::Broken
        } else if seen.state.is_at_rest() || (finished > 0 && seen.calls_n > 0) {
            MethodHealth::Working
        } else {
            MethodHealth::Untried
        };
        Ok(RunStatus {
            method,
            has_open_sessions: seen.generated_n < seen.problems_n,
            is_stopped_by_user: seen.pause.is_some() || matches!(seen.state, RunState::Cancelled { .. }),
        })
    }

    fn results_dir(&self, run: &PlannedFleetRun) -> PathBuf {
        self.downloads.join(brief(run.setup.built.spec.run))
    }

    fn spent(&self) -> anyhow::Result<Spending> {
        let mut total = Spending::default();
        let runs = wait_for(list_runs(self.client, &self.request.subdirectory))?.runs;
        for run in &runs {
            total = total.plus(Spending {
                tokens: run.usage.total(),
                cost: run.cost_usd.unwrap_or_default(),
            });
        }

        // The budget also counts the calls that had no price.
        if let Some(newest) = runs.first() {
            total.cost = total
                .cost
                .max(wait_for(self.client.resolve(newest.run))?.budget_spent);
        }
        Ok(total)
    }

    fn tried_methods(&self) -> anyhow::Result<Vec<TriedMethod>> {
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
        request: RunRequest<Fleet>,
    ) -> anyhow::Result<PlannedStage<Self>> {
        let history = ExperimentHistory {
            superseded: self.superseded.clone(),
            ..ExperimentHistory::default()
        };
        let mut preparer = wait_for(RunPreparer::new(self.client, self.request, self.cache, history))?;
        preparer.first_stage = Some(first.setup.built.spec.run);

        Ok(PlannedStage {
            run: preparer.add(request, RunPurpose::Baseline, &mut MessageList::default())?,
            first: first.step.run.clone(),
        })
    }

    /// If the coordinator or the workers are too old to check, the conclusion still compares the models that have answered.
    fn check_model(
        &mut self,
        first: &PlannedFleetRun,
        stage: &PlannedFleetRun,
    ) -> anyhow::Result<ModelCheck> {
        if !self.submitter.checks_workers {
            return Ok(ModelCheck::Passed);
        }

        let spec = &stage.setup.built.spec;
        let model = &spec.session.model;
        let earlier = wait_for(self.client.inspect(first.setup.built.spec.run))?.answerers;
        if !earlier.knows(model) {
            return Ok(ModelCheck::Passed);
        }

        let current = wait_for(current_models(self.client, spec, WithoutWorker::Wait))?;
        Ok(current.map_or(ModelCheck::Passed, |current| current.check_stage(&earlier, model)))
    }

    fn start(&mut self, run: &mut PlannedFleetRun) -> anyhow::Result<()> {
        let submitted = wait_for(self.submitter.submit(run))?;

        // The coordinator may have given the run an id of its owner's.
        run.step.run.name = brief(submitted.run);
        run.setup.submitted = Some(submitted);
        Ok(())
    }

    /// An experiment prints each of these messages only once.
    fn await_sample(&mut self, run: &PlannedFleetRun) -> anyhow::Result<()> {
        note!("this command submits the baseline once the method has finished a sample");
        for why in self.seen(run.setup.built.spec.run)?.warnings {
            warning!("the run is blocked: {why}");
        }

        wait_for(tokio::time::sleep(POLL_INTERVAL));
        Ok(())
    }

    fn follow(&mut self, run: &PlannedFleetRun) -> anyhow::Result<ExitCode> {
        let spec = &run.setup.built.spec;
        if spec.stage.is_none() {
            wait_for(self.submitter.note_joined_budget())?;
            if matches!(run.step.action, Action::Finished) {
                note!("nothing to do: run {} is already complete", run.step.run.name);
            }
            following::print_header(spec.lang, spec.data_set.title(), Some(&spec.session));
        }
        wait_for(self.follow_and_download(run))
    }

    fn repeat_losses(&mut self, run: &PlannedFleetRun) -> anyhow::Result<ExitCode> {
        let id = run.setup.built.spec.run;
        wait_for(continuing::continue_run(self.client, id, RunBudget::default()))?;
        wait_for(self.follow_and_download(run))
    }
}

impl FleetBackEnd<'_> {
    fn seen(&self, id: RunId) -> anyhow::Result<SeenRun> {
        wait_for(self.client.run(id))?.with_context(|| format!("the coordinator no longer has run {id}"))
    }

    /// Follows a run, and saves what the table and the conclusion need of it.
    async fn follow_and_download(&self, run: &PlannedFleetRun) -> anyhow::Result<ExitCode> {
        let spec = &run.setup.built.spec;
        let submitted = run
            .setup
            .submitted
            .as_ref()
            .expect("the driver starts a run first");
        let followed = following::follow(self.client, self.request, spec, &submitted.dir).await?;
        let Some(summary) = followed.summary else {
            return Ok(followed.code);
        };

        let dir = self.results_dir(run);
        let save = |name: &str, content: &[u8]| {
            fs::create_dir_all(&dir)
                .and_then(|()| fs::write(dir.join(name), content))
                .with_context(|| format!("save {name} for the table"))
        };

        save(SUMMARY_FILE, &summary)?;
        if run.request.baseline.is_some() {
            let ledger = fetch_file(self.client, spec.run, LEDGER_FILE).await;
            save(LEDGER_FILE, &ledger.context("fetch the ledger")?)?;
        }
        if let Some(stage) = &spec.stage {
            save(STAGE_FILE, &serde_json::to_vec(stage)?)?;
        }
        Ok(followed.code)
    }
}

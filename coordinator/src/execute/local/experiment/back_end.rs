//! The driver's back end for this machine, on which a run starts when the earlier ones leave a slot free.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use roundhouse_core::limits::pricing::{RunBudget, Spending};
use roundhouse_core::runs::load::RunLoad;
use roundhouse_results::analysis::tried_methods::TriedMethod;
use roundhouse_storage::data_dir::STATE_DIR;
use roundhouse_storage::single_run;

use super::budget::ExperimentBudget;
use super::method_writes::{MethodRun, MethodWrites};
use super::open_runs::{OpenRuns, Turn};
use super::overlap;
use super::planning::{DirectoryPlanner, LocalSetup, PlannedLocalRun};
use super::task::RunTask;
use crate::client::block_on;
use crate::console::exit_code::{INCOMPLETE, INTERRUPTED};
use crate::console::signals::was_signalled;
use crate::execute::driver::StartOrder;
use crate::execute::driver::facts::{MethodHealth, RunStatus};
use crate::execute::driver::next_stage::WantedStage;
use crate::execute::experiment::back_end::BackEnd;
use crate::execute::experiment::bill::ExperimentBill;
use crate::execute::local::model::model_check;
use crate::execute::local::model::served::CurrentServer;
use crate::execute::local::run::{ExperimentPart, LocalRun, variable};
use crate::execute::local::sharing::RunShare;
use crate::execute::local::stored::directory::{names_in, read_status};
use crate::execute::local::stored::method_edits;
use crate::host::check::refusal_in;
use crate::messages::list::MessageList;
use crate::plan::ModelCheck;
use crate::request::calls::DollarAmount;
use crate::request::machine::Machine;
use crate::request::{Approval, LocalExperiment, Reuse, RunPurpose, RunRequest};
use crate::saved::runs::library::RunLibrary;

/// Performs the runs of an experiment whose directory is locked.
pub(super) struct LocalBackEnd<'a> {
    pub(super) experiment: &'a LocalExperiment,
    pub(super) approval: Approval,
    pub(super) budget: ExperimentBudget<'a>,
    pub(super) server: CurrentServer,
    pub(super) has_several_runs: bool,
    /// Set while a run is open that others may join.
    pub(super) open: Option<OpenRuns>,
    pub(super) writes: MethodWrites,
    /// The run that has stopped last, if it has started an external method.
    pub(super) previous: Option<MethodRun>,
}

impl BackEnd for LocalBackEnd<'_> {
    type Place = Machine;
    type Setup = LocalSetup;

    const START_ORDER: StartOrder = StartOrder::InTurn;

    fn has_room_for(&self, run: &PlannedLocalRun) -> bool {
        let may_start_early = !overlap::runs_alone(run) && !overlap::may_ask_user(run, self.approval);
        let has_room = |open: &OpenRuns| open.has_room_for(run, &self.writes);
        may_start_early && self.open.as_ref().is_some_and(has_room)
    }

    fn status(&self, run: &PlannedLocalRun) -> anyhow::Result<RunStatus> {
        if let Some(share) = self.share_of(run) {
            return Ok(live_status(share.load()));
        }
        let Some(status) = read_status(&self.results_dir(run))? else {
            return Ok(RunStatus::MISSING);
        };

        let method = if status.state.has_broken_method(status.progress.answers) {
            MethodHealth::Broken
        } else {
            MethodHealth::Working
        };
        Ok(RunStatus {
            method,
            has_open_sessions: status.has_open_sessions,
            lacks_budget: status.exhausted_budget == Some(RunBudget::default()),
            is_stopped_by_user: false,
        })
    }

    fn results_dir(&self, run: &PlannedLocalRun) -> PathBuf {
        self.experiment.dir.join(&run.step.run.name)
    }

    fn spent(&self) -> anyhow::Result<Spending> {
        self.budget.spent()
    }

    fn bill(&self) -> anyhow::Result<ExperimentBill> {
        let dir = &self.experiment.dir;
        let mut bill = ExperimentBill::new();
        for name in names_in(dir)? {
            if let Some(status) = read_status(&dir.join(&name))? {
                bill.insert(name, status.bill);
            }
        }
        Ok(bill)
    }

    fn earlier_files(&self, run: &PlannedLocalRun) -> BTreeSet<String> {
        let dir = self.results_dir(run);
        match &run.step.run.method {
            Some(method) if dir.exists() => method_edits::earlier_files(&dir, &method.id.name),
            Some(_) | None => BTreeSet::new(),
        }
    }

    fn tried_methods(&self) -> anyhow::Result<Vec<Arc<TriedMethod>>> {
        Ok(RunLibrary::default().tried_in(&self.experiment.dir))
    }

    fn affects_all_runs(&self, error: &anyhow::Error) -> bool {
        refusal_in(error).is_some()
    }

    fn plan_stage(
        &mut self,
        first: &PlannedLocalRun,
        wanted: &WantedStage,
    ) -> anyhow::Result<PlannedLocalRun> {
        let (stored, _) = single_run::submitted(&self.results_dir(first).join(STATE_DIR))?;
        let mut request = first.request.clone();
        request.options.samples = Some(wanted.plan.samples.end - wanted.plan.samples.start);
        request.options.stage = Some(wanted.options(stored));

        let mut planner = DirectoryPlanner::read(&self.experiment.dir, Approval::Given, Reuse::StoredRuns)?;
        planner.read_first_stage(&first.step.run.name)?;
        planner.add(request, RunPurpose::Baseline, &mut MessageList::default())
    }

    fn check_model(
        &mut self,
        first: &PlannedLocalRun,
        stage: &PlannedLocalRun,
    ) -> anyhow::Result<ModelCheck> {
        let session = &stage.setup.session;
        let status = read_status(&self.results_dir(first))?;
        let earlier = status.map(|status| status.progress.answerers).unwrap_or_default();
        if !earlier.knows(&session.model) {
            return Ok(ModelCheck::Passed);
        }

        let server = self.server.switch_to(&stage.request)?;
        let server = server.as_deref();
        LocalRun::new(&stage.request, Approval::Given, server).wait_for_server(&session.model)?;

        let servers = stage.setup.servers_with(server);
        let endpoints = &stage.request.place.endpoints;
        let current = block_on(model_check::current_models(
            &servers, session, endpoints, variable,
        ))?;
        Ok(current.check_stage(&earlier, &session.model))
    }

    /// Starts a run beside the open ones. If there are none, it only stops the server of another model, and the run starts
    /// when it is followed.
    fn start(&mut self, run: &mut PlannedLocalRun) -> anyhow::Result<()> {
        match self.open.take() {
            Some(open) => self.start_among(open, run, Turn::AfterOpenRuns),
            None => _ = self.server.switch_to(&run.request)?,
        }
        Ok(())
    }

    fn await_sample(&mut self, _: &PlannedLocalRun) -> anyhow::Result<()> {
        unreachable!("where runs start in turn, the driver follows an untried method")
    }

    fn follow(&mut self, run: &PlannedLocalRun) -> anyhow::Result<Option<ExitCode>> {
        if let Some(open) = &mut self.open {
            open.forget_early_failure();
        }
        self.follow_or_start(run)
    }

    fn stop_runs(&mut self) -> bool {
        if let Some(open) = &self.open {
            open.machine.stop.cancel();
        }
        self.open.is_some()
    }
}

impl LocalBackEnd<'_> {
    pub(super) fn stop_server(&mut self) {
        self.server = CurrentServer::default();
    }

    fn share_of(&self, run: &PlannedLocalRun) -> Option<&RunShare> {
        self.open.as_ref()?.share_of(run)
    }

    /// Follows the run whose turn it is, and first starts it unless it is open.
    fn follow_or_start(&mut self, run: &PlannedLocalRun) -> anyhow::Result<Option<ExitCode>> {
        if self.share_of(run).is_none() {
            // After Ctrl-C, the previous run may still have finished, with an ordinary exit code.
            if was_signalled() {
                return Ok(Some(INTERRUPTED.into()));
            }
            if let Some(previous) = &self.previous
                && !overlap::runs_alone(run)
            {
                self.writes.explain_wait(previous, run);
            }
            if let Some(open) = self.open.take().or_else(|| self.prepare_overlap(run)) {
                self.start_among(open, run, Turn::Now);
            }
        }

        let followed = match &mut self.open {
            Some(open) => open.follow_first(),
            None => self.task_for(run, None)?.perform().map(Some),
        };
        self.open.take_if(|open| open.is_empty());

        let code = followed?;
        if code.is_some() && self.has_several_runs {
            self.observe_writes(run);
        }
        if code == Some(INCOMPLETE.into()) {
            self.budget.record_stop(&self.results_dir(run))?;
        }
        Ok(code)
    }

    fn observe_writes(&mut self, stopped: &PlannedLocalRun) {
        self.previous = MethodRun::new(stopped);
        if let Some(method) = stopped.request.options.method.file()
            && self.previous.is_some()
        {
            self.writes.observe(&self.results_dir(stopped), method);
        }
    }

    /// Returns `None` if no run can start beside `first`.
    fn prepare_overlap(&self, first: &PlannedLocalRun) -> Option<OpenRuns> {
        if !self.has_several_runs || overlap::runs_alone(first) {
            return None;
        }

        self.budget
            .allocate()
            .and_then(OpenRuns::new)
            .inspect_err(|error| tracing::info!(%error, "the runs cannot overlap"))
            .ok()
    }

    fn start_among(&mut self, mut open: OpenRuns, run: &PlannedLocalRun, turn: Turn) {
        open.start(run, turn, |share| self.task_for(run, Some(share)));
        self.open = Some(open);
    }

    fn task_for(&mut self, run: &PlannedLocalRun, share: Option<RunShare>) -> anyhow::Result<RunTask> {
        let PlannedLocalRun { step, setup, .. } = run;
        let dir = &self.experiment.dir;
        let (remaining, overlong_tokens) = match &share {
            Some(share) => (share.budget(), share.overlong_tokens()),
            None => {
                let allocation = self.budget.allocate()?;
                (
                    allocation.budget_for(&overlap::demand_of(run)),
                    allocation.overlong_tokens,
                )
            }
        };
        let server = self.server.switch_to(&run.request)?;

        let part = ExperimentPart {
            run: step.run.clone(),
            experiment_dir: dir.clone(),
            sources: step
                .sources()
                .iter()
                .map(|source| dir.join(&source.name))
                .collect(),
            reply_sources: run.reply_sources.iter().map(|name| dir.join(name)).collect(),
            first_stage: setup.first_stage.clone(),
            servers: setup.servers_with(server.as_deref()),
            command: self.experiment.command.clone(),
            approval: self.approval,
            overlong_tokens,
            is_only_run: !self.has_several_runs,
            share,
        };
        Ok(RunTask {
            request: self.request_for(run, remaining),
            part,
            server,
            answering_dir: dir.join(&step.answering_run().name),
            has_only_moved: setup.has_only_moved,
        })
    }

    /// Returns the request that starts or resumes a run, with what is left of the budget.
    fn request_for(&self, run: &PlannedLocalRun, remaining: RunBudget) -> RunRequest<Machine> {
        let mut request = run.request.clone();
        request.options.calls.budget = remaining.micros.map(DollarAmount);
        request.options.calls.budget_tokens = remaining.tokens;

        // A finished run is opened too, because a crash may have left some of its files unwritten.
        let run_dir = self.results_dir(run);
        if run_dir.exists() {
            request.continue_in(run_dir);
        }
        request
    }
}

/// Returns the status of an open run, whose store is locked. A broken method shows only once its run has been followed.
fn live_status(load: RunLoad) -> RunStatus {
    RunStatus {
        method: if load.has_working_method {
            MethodHealth::Working
        } else {
            MethodHealth::Untried
        },
        has_open_sessions: load.open_sessions > 0,
        lacks_budget: false,
        is_stopped_by_user: false,
    }
}

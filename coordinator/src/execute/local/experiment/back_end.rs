//! The driver's back end for this machine, on which the runs take turns.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;

use roundhouse_core::limits::pricing::Spending;
use roundhouse_results::analysis::tried_methods::TriedMethod;
use roundhouse_storage::data_dir::STATE_DIR;
use roundhouse_storage::single_run;

use super::budget::ExperimentBudget;
use super::planning::{DirectoryPlanner, LocalSetup, PlannedLocalRun};
use crate::client::block_on;
use crate::console::exit_code::INCOMPLETE;
use crate::console::messages::{hint, warning};
use crate::execute::driver::facts::{MethodHealth, RunStatus};
use crate::execute::driver::next_stage::WantedStage;
use crate::execute::experiment::back_end::{BackEnd, PlannedStage};
use crate::execute::experiment::bill::ExperimentBill;
use crate::execute::local::model::model_check;
use crate::execute::local::model::served::CurrentServer;
use crate::execute::local::perform::perform;
use crate::execute::local::run::{ExperimentPart, LocalRun, variable};
use crate::execute::local::stored::directory::{names_in, read_status};
use crate::execute::local::stored::method_edits;
use crate::host_check::refusal_in;
use crate::message_list::MessageList;
use crate::plan::{KnownRun, ModelCheck};
use crate::request::calls::DollarAmount;
use crate::request::machine::Machine;
use crate::request::{Approval, LocalExperiment, Reuse, RunPurpose, RunRequest};
use crate::saved_runs::{self, RunPath};
use crate::spec::model_servers::ModelServers;

/// Performs the runs of an experiment whose directory is locked.
pub(super) struct LocalBackEnd<'a> {
    pub(super) experiment: &'a LocalExperiment,
    pub(super) approval: Approval,
    pub(super) budget: ExperimentBudget<'a>,
    pub(super) server: CurrentServer,
}

impl BackEnd for LocalBackEnd<'_> {
    type Place = Machine;
    type Setup = LocalSetup;

    const RUNNING_MAX: usize = 1;

    fn status(&self, run: &PlannedLocalRun) -> anyhow::Result<RunStatus> {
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
            is_stopped_by_user: false,
        })
    }

    fn results_dir(&self, run: &PlannedLocalRun) -> PathBuf {
        self.experiment.dir.join(&run.step.run.name)
    }

    fn spent(&self) -> anyhow::Result<Spending> {
        self.budget.spent(None)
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

    fn tried_methods(&self) -> anyhow::Result<Vec<TriedMethod>> {
        let runs = saved_runs::inside(&self.experiment.dir);
        Ok(runs.iter().filter_map(RunPath::tried_method).collect())
    }

    fn affects_all_runs(&self, error: &anyhow::Error) -> bool {
        refusal_in(error).is_some()
    }

    fn plan_stage(
        &mut self,
        first: &PlannedLocalRun,
        wanted: &WantedStage,
    ) -> anyhow::Result<PlannedStage<Self>> {
        let (stored, _) = single_run::submitted(&self.results_dir(first).join(STATE_DIR))?;
        let mut request = first.request.clone();
        request.options.samples = Some(wanted.plan.samples.end - wanted.plan.samples.start);
        request.options.stage = Some(wanted.options(stored));

        let mut planner = DirectoryPlanner::read(&self.experiment.dir, Approval::Given, Reuse::StoredRuns)?;
        let first = planner.read_first_stage(&first.step.run.name)?;
        let run = planner.add(request, RunPurpose::Baseline, &mut MessageList::default())?;
        Ok(PlannedStage { run, first })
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
        LocalRun::new(&stage.request, Approval::Given, server).wait_for_server(&session.model)?;

        let servers = stage.setup.servers_with(server);
        let endpoints = &stage.request.place.endpoints;
        let current = block_on(model_check::current_models(
            &servers, session, endpoints, variable,
        ))?;
        Ok(current.check_stage(&earlier, &session.model))
    }

    /// Stops the server of another model. The run itself makes progress only while it is followed.
    fn start(&mut self, run: &mut PlannedLocalRun) -> anyhow::Result<()> {
        self.server.switch_to(&run.request).map(drop)
    }

    fn await_sample(&mut self, _: &PlannedLocalRun) -> anyhow::Result<()> {
        unreachable!("this back end never reports an untried method")
    }

    fn follow(&mut self, run: &PlannedLocalRun) -> anyhow::Result<ExitCode> {
        let PlannedLocalRun { step, setup, .. } = run;
        let dir = &self.experiment.dir;
        let request = self.request_for(run)?;

        let server = self.server.switch_to(&run.request)?;
        if server.is_none() {
            let stored = ModelServers::read(&dir.join(&step.answering_run().name).join(STATE_DIR))?;
            warn_of_other_servers(&step.run, stored.as_ref(), &setup.servers);
        }

        let part = ExperimentPart {
            run: &step.run,
            sources: step
                .sources()
                .iter()
                .map(|source| dir.join(&source.name))
                .collect(),
            reply_sources: run.reply_sources.iter().map(|name| dir.join(name)).collect(),
            first_stage: setup.first_stage.clone(),
            servers: setup.servers_with(server),
            command: &self.experiment.command.to_string(),
            approval: self.approval,
        };
        let code = perform(LocalRun {
            request: &request,
            approval: Approval::Given,
            server,
            part: Some(&part),
        })?;

        if code == INCOMPLETE.into() {
            self.budget.record_stop(&self.results_dir(run))?;
        }
        Ok(code)
    }

    /// Resuming a run repeats its errors.
    fn repeat_losses(&mut self, run: &PlannedLocalRun) -> anyhow::Result<ExitCode> {
        self.follow(run)
    }
}

impl LocalBackEnd<'_> {
    pub(super) fn stop_server(&mut self) {
        self.server = CurrentServer::default();
    }

    /// Returns the request that starts or resumes a run, with what is left of the budget.
    fn request_for(&self, run: &PlannedLocalRun) -> anyhow::Result<RunRequest<Machine>> {
        let remaining = self.budget.left_for(run)?;
        let mut request = run.request.clone();
        request.options.calls.budget = remaining.micros.map(DollarAmount);
        request.options.calls.budget_tokens = remaining.tokens;

        // A finished run is opened too, because a crash may have left some of its files unwritten.
        let run_dir = self.results_dir(run);
        if run_dir.exists() {
            request.continue_in(run_dir);
        }
        Ok(request)
    }
}

fn warn_of_other_servers(run: &KnownRun, stored: Option<&ModelServers>, current: &ModelServers) {
    let current = current.flags();
    if let Some(before) = stored.map(ModelServers::flags)
        && before != current
    {
        warning!(
            "the run `{}` was made with{before}, and the experiment now has{current}",
            run.name
        );
        hint!("if that is a different model, give it a different name, so that it gets its own run");
    }
}

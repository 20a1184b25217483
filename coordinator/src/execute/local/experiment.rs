//! An experiment's directory: performs its steps within one budget, and prints its table.

use std::cell::Cell;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, bail};
use roundhouse_core::limits::pricing::{PriceTable, RunBudget, Spending};
use roundhouse_proto::amounts::counted;
use roundhouse_proto::shell::shell_path;
use roundhouse_results::files::summary::SUMMARY_FILE;
use roundhouse_storage::data_dir::STATE_DIR;
use roundhouse_worker::llm::served::ServedModel;

use super::perform::perform;
use super::planning::{self, LocalPlan, PlannedRun};
use super::preview;
use super::run::{ExperimentPart, LocalRun};
use super::spending::command_prices;
use super::stored::directory::read_status;
use crate::comparison::{ConcludedExperiment, print_table};
use crate::console::exit_code::INCOMPLETE;
use crate::console::messages::{hint, note, notice, printing, warning};
use crate::console::signals::exit_on_unawaited_signal;
use crate::execute::equal_rules::LossRepeats;
use crate::plan::{KnownRun, Reason};
use crate::request::calls::DollarAmount;
use crate::request::command::TypedCommand;
use crate::request::machine::Machine;
use crate::request::{Approval, LocalExperiment, RunRequest, Stages};
use crate::saved_runs::tried_beside;
use crate::spec::earlier;
use crate::spec::model_servers::ModelServers;

/// An experiment whose steps are known.
pub(super) struct OpenExperiment<'a> {
    pub(super) dir: &'a Path,
    /// The command that continues it.
    pub(super) command: &'a TypedCommand,
    approval: Approval,
    pub(super) budget: Option<RunBudget>,
    /// The stored limits at which runs have stopped. They stay in force where the command gives none.
    stopping_budget: Cell<RunBudget>,
    pub(super) prices: PriceTable,
    pub(super) plan: LocalPlan,
    lock: Option<File>,
}

impl<'a> OpenExperiment<'a> {
    /// Plans the runs, of which there must be at least one.
    pub(super) fn plan(
        experiment: &'a LocalExperiment,
        runs: Vec<RunRequest<Machine>>,
        approval: Approval,
    ) -> anyhow::Result<Self> {
        let dir = &experiment.dir;
        // The stored runs must not change between planning and performing the steps.
        let lock = if dir.exists() && approval != Approval::DryRun {
            Some(lock(dir)?)
        } else {
            None
        };

        let budget = runs[0].options.calls.budget();
        let plan = planning::plan(runs, experiment, approval)?;
        Ok(Self {
            dir,
            command: &experiment.command,
            approval,
            budget,
            stopping_budget: Cell::default(),
            prices: command_prices(&plan.runs)?,
            plan,
            lock,
        })
    }

    pub(super) fn runs(&self) -> &[PlannedRun] {
        &self.plan.runs
    }

    /// Shows the steps if the user has asked for that, and returns whether they are performed.
    pub(super) fn is_approved(&self, approval: Approval) -> anyhow::Result<bool> {
        let is_approved = preview::is_approved(approval, || planning::describe_steps(self.runs()))?;
        if approval == Approval::DryRun {
            self.warn_of_earlier_protocols();
        }
        Ok(is_approved)
    }

    /// Prepares the directory for the first step.
    pub(super) fn begin(&mut self) -> anyhow::Result<()> {
        if self.lock.is_none() {
            self.lock = Some(lock(self.dir)?);
        }
        self.plan.superseded.save(self.dir)?;

        exit_on_unawaited_signal().context("listen for Ctrl-C")
    }

    /// Performs a step, unless an earlier one has stopped before it had drawn the samples that both need.
    pub(super) fn perform(
        &self,
        planned: &PlannedRun,
        server: Option<&ServedModel>,
    ) -> anyhow::Result<ExitCode> {
        let is_planned = |source: &&KnownRun| self.runs().iter().any(|run| run.step.run.name == source.name);
        for KnownRun { name, .. } in planned.step.sources().iter().filter(is_planned) {
            let source_dir = self.dir.join(name);
            if read_status(&source_dir)?.is_none_or(|status| status.has_open_sessions) {
                notice!(
                    "`{}` has not started, because it takes samples from `{name}`, which is unfinished",
                    planned.step.run.name
                );
                return Ok(INCOMPLETE.into());
            }
        }

        let run_dir = self.dir.join(&planned.step.run.name);
        let mut repeats = LossRepeats::default();
        loop {
            let code = self.start_or_resume(planned, server)?;
            let may_repeat = planned.request.baseline.is_some() && code == INCOMPLETE.into();
            if !may_repeat || !repeats.take_one(&run_dir) {
                if code == INCOMPLETE.into() {
                    self.remember_stopping_budget(&run_dir)?;
                }
                return Ok(code);
            }
        }
    }

    fn remember_stopping_budget(&self, run_dir: &Path) -> anyhow::Result<()> {
        if let Some(budget) = read_status(run_dir)?.and_then(|status| status.exhausted_budget) {
            self.stopping_budget.set(budget.or(self.stopping_budget.get()));
        }
        Ok(())
    }

    /// Prints the table, what to do next, and at the very end the conclusions.
    pub(super) fn conclude(&self, unfinished: usize, run_count: usize) -> anyhow::Result<()> {
        let runs = self.runs();
        let first = &runs[0].request;
        let lang = first.options.lang.unwrap_or_default();
        let run_dir = |index: usize| self.dir.join(&runs[index].step.run.name);

        let with_results: Vec<PathBuf> = (0..runs.len())
            .map(run_dir)
            .filter(|dir| dir.join(SUMMARY_FILE).exists())
            .collect();
        let has_scores = !with_results.is_empty() && first.stages != Stages::Generate;
        if has_scores {
            print_table(&with_results, lang)?;
        }
        self.warn_of_earlier_protocols();
        if unfinished == 0 {
            note!(
                "`coordinator view {}` shows the runs in a browser",
                shell_path(self.dir)
            );
        }

        let has_conclusions = has_scores && !self.plan.baselines.is_empty();
        let budget = self.budget.unwrap_or_default().or(self.stopping_budget.get());
        let needs_spending = has_conclusions || (unfinished > 0 && budget != RunBudget::default());
        let mut experiment = ConcludedExperiment {
            dir: Some(self.dir),
            lang,
            command: self.command,
            answers: first.place.endpoints.answers.as_deref(),
            seed: first.options.seed,
            budget: Some(budget),
            spent: if needs_spending {
                self.spent(None)?
            } else {
                Spending::default()
            },
            tried: Vec::new(),
        };
        if unfinished > 0 {
            notice!("{unfinished} of {} did not finish", counted(run_count, "run"));
            self.print_next_step(&experiment);
        }

        if !has_conclusions {
            return Ok(());
        }
        experiment.tried = tried_beside(&with_results[..1]);
        experiment.print(&self.plan.baselines, run_dir, |baseline| {
            self.given_prices(baseline)
        })
    }

    fn print_next_step(&self, experiment: &ConcludedExperiment<'_>) {
        let reached = |budget: Option<RunBudget>| budget?.is_reached(experiment.spent);
        if let Some((_, reason)) = reached(self.budget) {
            notice!("all runs together: {reason}");
        }

        let command = experiment.command_to_continue();
        if reached(experiment.budget).is_some() {
            hint!("continue the experiment with a higher budget, such as `{command}`");
        } else {
            hint!("continue the experiment with `{command}`");
        }
    }

    /// Follows the planned run to its end.
    fn start_or_resume(
        &self,
        planned: &PlannedRun,
        server: Option<&ServedModel>,
    ) -> anyhow::Result<ExitCode> {
        let run = &planned.step.run;
        let sources = planned.step.sources();
        let answering_dir = self.dir.join(&sources.first().unwrap_or(run).name);
        let stored_servers = ModelServers::read(&answering_dir.join(STATE_DIR))?;
        let servers = if let Some(server) = server {
            planned.servers.at(&server.url())
        } else {
            warn_of_other_servers(run, stored_servers.as_ref(), &planned.servers);
            planned.servers.clone()
        };

        let part = ExperimentPart {
            run,
            sources: sources.iter().map(|source| self.dir.join(&source.name)).collect(),
            reply_sources: planned
                .reply_sources
                .iter()
                .map(|name| self.dir.join(name))
                .collect(),
            servers,
            command: &self.command.to_string(),
            approval: self.approval,
        };
        let local = LocalRun {
            request: &self.request_for(planned)?,
            approval: Approval::Given,
            server,
            part: Some(&part),
        };
        perform(local)
    }

    /// Returns the run's request, with the part of the budget that the other runs have not used.
    fn request_for(&self, planned: &PlannedRun) -> anyhow::Result<RunRequest<Machine>> {
        let run = &planned.step.run;
        let mut request = planned.request.clone();

        let remaining = match self.budget {
            Some(budget) if planned.estimate.is_some() => budget.less(self.spent(Some(&run.name))?),
            Some(_) | None => RunBudget::default(),
        };
        request.options.calls.budget = remaining.micros.map(DollarAmount);
        request.options.calls.budget_tokens = remaining.tokens;

        // A finished run is opened too, because a crash may have left some of its files unwritten.
        let run_dir = self.dir.join(&run.name);
        if run_dir.exists() {
            request.continue_in(run_dir);
        }
        Ok(request)
    }

    fn warn_of_earlier_protocols(&self) {
        let mut kept = Vec::new();
        for PlannedRun { step, .. } in self.runs() {
            if let Reason::EarlierProtocol { changes, .. } = &step.reason {
                kept.push((step.run.name.as_str(), changes.as_str()));
            }
        }

        let again = format!("move a run's directory out of `{}`", self.dir.display());
        printing(|messages| earlier::warn(&kept, &again, messages));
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

/// Creates the experiment's directory, and keeps other processes from running the same experiment.
fn lock(dir: &Path) -> anyhow::Result<File> {
    let file = fs::create_dir_all(dir)
        .and_then(|()| File::open(dir))
        .with_context(|| format!("create the directory `{}`", dir.display()))?;

    // On a file system without locks, the lock on each run's state still keeps two processes apart.
    if let Err(fs::TryLockError::WouldBlock) = file.try_lock() {
        bail!("another process is running the experiment in `{}`", dir.display());
    }
    Ok(file)
}

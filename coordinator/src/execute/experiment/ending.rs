//! Ends an experiment: prints its table, what to do next, and at the very end its conclusions.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use roundhouse_core::limits::pricing::{BudgetUnit, Money, RunBudget, Spending};
use roundhouse_proto::amounts::{counted, usd};
use roundhouse_proto::shell::shell_path;
use roundhouse_results::files::summary::SUMMARY_FILE;
use roundhouse_text::number::thousands;

use super::back_end::{BackEnd, PlanOn, RunOn};
use super::bill::{self, ExperimentBill};
use crate::console::messages::{self, hint, note, notice, printing, warning};
use crate::console::verbosity;
use crate::execute::driver::facts::{MethodHealth, RunStatus};
use crate::execute::tally::Tally;
use crate::request::Stages;
use crate::request::calls::CallOptions;
use crate::request::command::TypedCommand;
use crate::saved::comparison::baseline::CommandTerms;
use crate::saved::comparison::{ConcludedExperiment, print_table};
use crate::saved::runs::read_alone;

/// What the end of an experiment needs besides its runs.
pub(crate) struct Ending<'a> {
    /// The command that continues the experiment.
    pub(crate) command: &'a TypedCommand,
    /// The experiment's directory, if it is on this machine.
    pub(crate) dir: Option<&'a Path>,
    /// The cache of `--answers`.
    pub(crate) answers: Option<&'a Path>,
    /// The stored limits at which runs have stopped. They stay in force where the command gives none.
    pub(crate) stopping_budget: RunBudget,
    /// What the runs had paid when the command began, if that is known.
    pub(crate) earlier_bill: Option<ExperimentBill>,
}

impl Ending<'_> {
    /// Prints the end, unless the user has interrupted or the methods have only crashed. Returns the command's exit code.
    pub(in crate::execute) fn print<B: BackEnd>(
        &self,
        back_end: &B,
        plan: &PlanOn<B>,
        tally: &Tally,
    ) -> anyhow::Result<ExitCode> {
        if has_only_crashed(back_end, plan) {
            return Ok(tally.exit_code());
        }
        messages::print_repeats();
        if tally.is_interrupted() {
            return Ok(tally.exit_code());
        }
        let options = &plan.runs[0].request.options;
        let lang = options.lang.unwrap_or_default();
        let unfinished = tally.unfinished();

        let scored = scored_dirs(back_end, plan);
        if !scored.is_empty() {
            print_table(&scored, lang)?;
        }
        if let Some(dir) = self.dir {
            printing(|messages| plan.warn_of_earlier_protocols(dir, messages));
            if unfinished.is_empty() {
                note!(
                    "`coordinator view {}` shows the runs in a browser",
                    shell_path(dir)
                );
            }
        }

        let has_conclusions = !scored.is_empty() && !plan.baselines.is_empty();
        let given_budget = options.calls.budget().unwrap_or_default();
        let status_of = |run: usize| plan.runs.get(run).and_then(|run| back_end.status(run).ok());
        let lacks_budget = |&run: &usize| status_of(run).is_some_and(|status| status.lacks_budget);
        let mut budget = given_budget.or(self.stopping_budget);
        let mut work_left = 1.0;
        if unfinished.iter().any(lacks_budget) {
            // The same command would make no call, so the hints must propose a budget.
            budget.tokens = Some(0);
            work_left = ratio_left(back_end, plan).max(1.0);
        }
        let needs_spending = has_conclusions || (!unfinished.is_empty() && budget != RunBudget::default());
        let mut experiment = ConcludedExperiment {
            dir: self.dir,
            lang,
            command: self.command,
            answers: self.answers,
            seed: options.seed,
            budget: Some(budget),
            spent: if needs_spending {
                back_end.spent()?
            } else {
                Spending::default()
            },
            work_left,
            tried: Vec::new(),
        };

        if let Some(before) = &self.earlier_bill {
            print_bill(before, back_end);
        }
        if !unfinished.is_empty() {
            let cause = exhaustion(given_budget, experiment.spent).unwrap_or_default();
            notice!(
                "{} of {} did not finish{cause}",
                unfinished.len(),
                counted(tally.run_count(), "run")
            );
        }

        // A run that was left out has no status. If the others were stopped by a user, repeating would leave it out again.
        let statuses: Vec<RunStatus> = unfinished.iter().filter_map(|&run| status_of(run)).collect();
        let stays_stopped = !statuses.is_empty() && statuses.iter().all(|status| status.is_stopped_by_user);
        if !unfinished.is_empty() && !stays_stopped {
            print_next_step(&experiment);
        }

        if has_conclusions {
            experiment.tried = back_end.tried_methods()?;
            let dir_of = |run: usize| back_end.results_dir(&plan.runs[run]);
            let terms_of = |baseline: usize| CommandTerms {
                prices: plan.given_prices(baseline),
                draws_stages: plan.runs[baseline].request.has_auto_baseline(),
                owner: None,
                earlier_files: plan.baselines[&baseline]
                    .iter()
                    .map(|&method| back_end.earlier_files(&plan.runs[method]))
                    .collect(),
            };
            experiment.print(&plan.baselines, dir_of, terms_of)?;
        }
        Ok(tally.exit_code())
    }
}

/// Returns the end of a sentence that blames the budget, if that is used up.
fn exhaustion(budget: RunBudget, spent: Spending) -> Option<String> {
    let (unit, _) = budget.is_reached(spent)?;
    let amounts = match unit {
        BudgetUnit::Dollars => {
            let limit = Money::from_micros(budget.micros?);
            format!("{} of {}", usd(spent.cost.dollars()), usd(limit.dollars()))
        }
        BudgetUnit::Tokens => format!(
            "{} of {} tokens",
            thousands(spent.tokens),
            thousands(budget.tokens?)
        ),
    };
    Some(format!(
        ", because the budget is used up; all runs together have used {amounts}"
    ))
}

/// Whether every run but the baselines has stopped with crashes, and has finished no sample. Each has then named its
/// exception and said how to go on, and any further message would only bury that.
pub(in crate::execute) fn has_only_crashed<B: BackEnd>(back_end: &B, plan: &PlanOn<B>) -> bool {
    let has_crashed = |run: &RunOn<B>| {
        let status = back_end.status(run);
        status.is_ok_and(|status| status.method == MethodHealth::Broken)
            && read_alone(&back_end.results_dir(run)).is_ok_and(|results| results.has_only_crashed())
    };

    let runs = plan.runs.iter().enumerate();
    runs.filter(|(index, _)| !plan.baselines.contains_key(index))
        .all(|(_, run)| run.step.run.method.is_some() && has_crashed(run))
}

/// Whether a run may leave it to the end to say that this budget is used up. The end knows only the command's own limits.
pub(in crate::execute) fn reports_budget(calls: &CallOptions, unit: BudgetUnit) -> bool {
    verbosity::is_on_screen() && calls.has_budget_in(unit)
}

/// Returns the directories of the runs that have a score.
fn scored_dirs<B: BackEnd>(back_end: &B, plan: &PlanOn<B>) -> Vec<PathBuf> {
    plan.runs
        .iter()
        .filter(|run| run.request.stages != Stages::Generate && !run.step.run.is_later_stage)
        .map(|run| back_end.results_dir(run))
        .filter(|dir| dir.join(SUMMARY_FILE).exists())
        .collect()
}

/// Returns how many samples are still open for each one that has begun.
fn ratio_left<B: BackEnd>(back_end: &B, plan: &PlanOn<B>) -> f64 {
    let results = plan
        .runs
        .iter()
        .filter_map(|run| read_alone(&back_end.results_dir(run)).ok());
    let begun = results
        .flat_map(|run| run.rows)
        .filter(|row| row.tokens > 0)
        .count();
    let all: usize = plan.runs.iter().map(|run| run.step.run.questions.count()).sum();
    all.saturating_sub(begun) as f64 / begun.max(1) as f64
}

/// A failure must not keep the conclusion from being printed.
fn print_bill(before: &ExperimentBill, back_end: &impl BackEnd) {
    match back_end.bill().map(|now| bill::describe(before, &now)) {
        Ok(Some(text)) => note!("{text}"),
        Ok(None) => {}
        Err(error) => warning!("the experiment's cost is unknown: {error:#}"),
    }
}

fn print_next_step(experiment: &ConcludedExperiment<'_>) {
    let command = experiment.command_to_continue();
    if experiment
        .budget
        .is_some_and(|budget| budget.is_reached(experiment.spent).is_some())
    {
        hint!("continue the experiment with a higher budget, such as `{command}`");
    } else {
        hint!("continue the experiment with `{command}`");
    }
}

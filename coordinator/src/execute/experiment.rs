//! Carries out an experiment: has a back end perform each of the driver's decisions, and tells the user about it.

pub(super) mod back_end;
pub(super) mod ending;

use std::process::ExitCode;

use anyhow::Context as _;
use roundhouse_proto::amounts::counted;
use roundhouse_results::files::summary::SUMMARY_FILE;
use roundhouse_results::model::run_data::RunData;
use roundhouse_text::number::thousands;

use self::back_end::{BackEnd, PlanOn, PlannedStage};
use super::driver::facts::{RunStatus, StageOutline, StoredFacts};
use super::driver::next_stage::WantedStage;
use super::driver::{Command, Decision, Driver, Obstacle, REPEATS_MAX, RunEnd};
use super::tally::Tally;
use crate::comparison::BUDGET_MARGIN;
use crate::console::exit_code::INCOMPLETE;
use crate::console::messages::{self, hint, note, notice, warning};
use crate::console::signals::exit_on_unawaited_signal;
use crate::console::verbosity;
use crate::plan::Action;
use crate::request::command::TypedCommand;
use crate::saved_runs::read_alone;

struct Experiment<'a, B: BackEnd> {
    back_end: &'a mut B,
    plan: &'a mut PlanOn<B>,
    /// The command that continues the experiment.
    command: &'a TypedCommand,
    /// The number of runs that are not later stages.
    planned_count: usize,
    /// How many of those have had their turn on the console.
    turn_count: usize,
    tally: Tally,
}

/// Performs the `plan` until nothing is left to do, or until the user interrupts.
pub(super) fn drive<B: BackEnd>(
    back_end: &mut B,
    plan: &mut PlanOn<B>,
    command: &TypedCommand,
) -> anyhow::Result<Tally> {
    exit_on_unawaited_signal().context("listen for Ctrl-C")?;

    let planned_count = plan.runs.len();
    let outlines = (0..planned_count).map(|run| plan.outline(run)).collect();
    let mut driver = Driver::new(outlines, B::RUNNING_MAX);
    let mut experiment = Experiment {
        back_end,
        plan,
        command,
        planned_count,
        turn_count: 0,
        tally: Tally::default(),
    };

    while !experiment.tally.is_interrupted() {
        match driver.decide(&experiment) {
            Decision::Perform(run, command) => {
                if let Err(error) = experiment.perform(&mut driver, run, command) {
                    driver.record_end(run, RunEnd::Abandoned);
                    experiment.give_up(run, error)?;
                }
            }
            Decision::GiveUp(run, error) => {
                experiment.turn_to(run);
                experiment.give_up(run, error)?;
            }
            Decision::Conclude => break,
        }
    }

    verbosity::turn_to_run(None);
    Ok(experiment.tally)
}

impl<B: BackEnd> StoredFacts for Experiment<'_, B> {
    fn status(&self, run: usize) -> anyhow::Result<RunStatus> {
        self.back_end.status(&self.plan.runs[run])
    }

    fn results(&self, run: usize) -> anyhow::Result<Option<RunData>> {
        let dir = self.back_end.results_dir(&self.plan.runs[run]);
        if !dir.join(SUMMARY_FILE).exists() {
            return Ok(None);
        }
        Ok(Some(read_alone(&dir)?).filter(RunData::has_ended))
    }
}

impl<B: BackEnd> Experiment<'_, B> {
    fn perform(&mut self, driver: &mut Driver, run: usize, command: Command) -> anyhow::Result<()> {
        match command {
            Command::Start => self.back_end.start(&mut self.plan.runs[run])?,
            Command::DrawStage(wanted) => {
                self.announce_stage(run, &wanted);
                self.back_end.start(&mut self.plan.runs[run])?;
            }
            Command::Follow => {
                self.announce_run(run);
                let code = self.back_end.follow(&self.plan.runs[run])?;
                self.record_end(driver, run, code);
            }
            Command::RepeatLosses(count) => {
                notice!(
                    "repeating the samples that the server or the judge has lost ({count} of at most {REPEATS_MAX} times)"
                );
                let code = self.back_end.repeat_losses(&self.plan.runs[run])?;
                self.record_end(driver, run, code);
            }
            Command::AwaitSample => self.back_end.await_sample(&self.plan.runs[run])?,
            Command::PlanStage(wanted) => {
                verbosity::turn_to_run(None);
                let outline = self.plan_stage(&wanted)?;
                driver.add_stage(wanted, outline);
            }
            Command::CheckModel { baseline } => {
                let runs = &self.plan.runs;
                let check = self.back_end.check_model(&runs[baseline], &runs[run])?;
                driver.record_model(run, check);
            }
            Command::Skip(obstacle) => self.skip(run, obstacle)?,
        }
        Ok(())
    }

    fn record_end(&mut self, driver: &mut Driver, run: usize, code: ExitCode) {
        let end = if code == INCOMPLETE.into() {
            RunEnd::Incomplete
        } else {
            RunEnd::Settled
        };
        driver.record_end(run, end);
        self.tally.add(run, code);
    }

    /// Reports a run's error. One unreachable model must not keep the others from running.
    fn give_up(&mut self, run: usize, error: anyhow::Error) -> anyhow::Result<()> {
        if self.planned_count == 1 || self.back_end.affects_all_runs(&error) {
            return Err(error);
        }

        messages::error(&error);
        self.tally.add_failure(run);
        Ok(())
    }

    fn plan_stage(&mut self, wanted: &WantedStage) -> anyhow::Result<StageOutline> {
        let baseline = &self.plan.runs[wanted.baseline];
        let request = wanted.request(&baseline.request);
        let PlannedStage { run, first } = self.back_end.plan_stage(baseline, request)?;

        let outline = StageOutline {
            sources: self.plan.sources_among(self.planned_count, &run.step),
            is_paid: run.step.unpaid_count() > 0,
            fits_first_stage: run.step.may_extend(&first),
            is_complete: matches!(run.step.action, Action::Finished),
        };
        self.plan.runs.push(run);
        Ok(outline)
    }

    fn skip(&mut self, run: usize, obstacle: Obstacle) -> anyhow::Result<()> {
        self.turn_to(run);
        let warn_of_end = |baseline: usize, reason: &str| {
            warning!(
                "the baseline `{}` gets no more samples, because {reason}",
                self.name(baseline)
            );
        };

        match obstacle {
            // The command has done all that it was allowed to do, so it succeeds.
            Obstacle::NoBudget(wanted) => return self.ask_for_budget(&wanted),
            Obstacle::BrokenMethods => {
                notice!("the baseline is left out, because the method has no result to compare it with");
            }
            Obstacle::UnfinishedSource(source) => notice!(
                "`{}` has not started, because it takes samples from `{}`, which is unfinished",
                self.name(run),
                self.name(source)
            ),
            Obstacle::OtherSettings { baseline } => {
                warn_of_end(baseline, "its checkpoint or its protocol has changed");
                hint!("to draw both sides again, add `--name NAME`");
            }
            Obstacle::OtherModel { baseline, change } => {
                warn_of_end(baseline, &change);
                hint!("bring the earlier model back, or draw both sides again with `--name NAME`");
            }
            Obstacle::UnknownModel { baseline, reason } => {
                warn_of_end(baseline, &reason);
                hint!("repeat the command once the server answers");
            }
        }

        self.tally.add(run, INCOMPLETE.into());
        Ok(())
    }

    /// Prints the estimate for the remaining stages, and the command that allows them.
    fn ask_for_budget(&self, wanted: &WantedStage) -> anyhow::Result<()> {
        let tokens = wanted.plan.remaining_tokens.unwrap_or(0.0);
        let calls = &self.plan.runs[wanted.baseline].request.options.calls;
        let has_prices = !calls.price.is_empty() || calls.prices.is_some();
        let estimate = match wanted.plan.remaining_usd {
            Some(usd) if has_prices && usd > 0.0 => format!("${:.2}", usd.max(0.01)),
            Some(_) | None => format!("{} tokens", thousands(tokens as u64)),
        };

        // A run that was started without prices would refuse a budget in dollars.
        let budget = self.back_end.spent()?.tokens + (tokens * BUDGET_MARGIN) as u64;

        notice!(
            "the method costs as much as {:.1} samples, and the baseline needs a budget to go beyond ten; equal \
             cost would take about {estimate} more",
            wanted.plan.method_samples
        );
        hint!("continue with `{} --budget-tokens {budget}`", self.command);
        Ok(())
    }

    fn announce_run(&mut self, run: usize) {
        self.turn_to(run);
        if verbosity::prints_whole_runs() {
            note!(
                "run {} of {}: `{}`",
                self.turn_count,
                self.planned_count,
                self.name(run)
            );
        }
    }

    fn announce_stage(&self, run: usize, wanted: &WantedStage) {
        let WantedStage { stage, plan, .. } = wanted;
        let step = &self.plan.runs[run].step;

        verbosity::turn_to_stage(stage.number);
        note!(
            "stage {} of the baseline has tries {} to {} for {}; it reuses {}, and asks for {}",
            stage.number,
            plan.samples.start + 1,
            plan.samples.end,
            counted(plan.problems.len(), "problem"),
            counted(step.reused.count, "sample"),
            step.unpaid_count()
        );
    }

    /// Gives the console to a run. A later stage has a number of its own.
    fn turn_to(&mut self, run: usize) {
        if run < self.planned_count && self.turn_count < self.planned_count {
            self.turn_count += 1;
            verbosity::turn_to_run(Some((self.turn_count, self.planned_count)));
        }
    }

    fn name(&self, run: usize) -> &str {
        &self.plan.runs[run].step.run.name
    }
}

//! Carries out an experiment: has a back end perform each of the driver's decisions, and tells the user about it.

pub(super) mod announcing;
pub(super) mod back_end;
pub(super) mod bill;
pub(super) mod ending;

use anyhow::Context as _;
use roundhouse_results::files::summary::SUMMARY_FILE;
use roundhouse_results::model::run_data::RunData;

use self::announcing::Turns;
use self::back_end::{BackEnd, PlanOn};
use super::driver::facts::{RunStatus, StageOutline, StoredFacts};
use super::driver::next_stage::WantedStage;
use super::driver::{Command, Decision, Driver, Obstacle, RunEnd};
use super::tally::Tally;
use crate::console::messages;
use crate::console::signals::exit_on_unawaited_signal;
use crate::console::verbosity;
use crate::request::command::TypedCommand;
use crate::saved::runs::read_alone;

struct Experiment<'a, B: BackEnd> {
    back_end: &'a mut B,
    plan: &'a mut PlanOn<B>,
    /// The command that continues the experiment.
    command: &'a TypedCommand,
    /// The number of runs that are not later stages.
    planned_count: usize,
    turns: Turns,
    /// The run that was followed most recently.
    followed: Option<usize>,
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
    let mut driver = Driver::new(plan.outlines(), B::START_ORDER);
    let mut experiment = Experiment {
        back_end,
        plan,
        command,
        planned_count,
        turns: Turns::new(planned_count),
        followed: None,
        tally: Tally::default(),
    };

    let driven = experiment.obey(&mut driver);
    experiment.stop_runs(&mut driver);
    driven?;

    verbosity::turn_to_run(None);
    Ok(experiment.tally)
}

impl<B: BackEnd> StoredFacts for Experiment<'_, B> {
    fn status(&self, run: usize) -> anyhow::Result<RunStatus> {
        self.back_end.status(&self.plan.runs[run])
    }

    fn has_room_for(&self, run: usize) -> bool {
        self.back_end.has_room_for(&self.plan.runs[run])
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
    fn obey(&mut self, driver: &mut Driver) -> anyhow::Result<()> {
        while !self.tally.is_interrupted() {
            match driver.decide(self) {
                Decision::Perform(run, command) => {
                    if let Err(error) = self.perform(driver, run, command) {
                        driver.record_end(run, RunEnd::Abandoned);
                        self.give_up(run, error)?;
                    }
                }
                Decision::GiveUp(run, error) => {
                    self.turns.turn_to(run);
                    self.give_up(run, error)?;
                }
                Decision::Conclude => break,
            }
        }
        Ok(())
    }

    /// Lets the runs that are still active after an interruption or an error store the answers that they have asked for.
    fn stop_runs(&mut self, driver: &mut Driver) {
        let must_follow = self.back_end.stop_runs();
        if !must_follow {
            return;
        }

        while let Some(run) = driver.oldest_running() {
            if let Err(error) = self.perform(driver, run, Command::Follow) {
                driver.record_end(run, RunEnd::Abandoned);
                messages::error(&error);
            }
        }
    }

    fn perform(&mut self, driver: &mut Driver, run: usize, command: Command) -> anyhow::Result<()> {
        match command {
            Command::Start => self.back_end.start(&mut self.plan.runs[run])?,
            Command::DrawStage(wanted) => {
                announcing::stage(wanted.stage.number, &wanted.describe(&self.plan.runs[run].step));
                self.back_end.start(&mut self.plan.runs[run])?;
            }
            Command::Follow => {
                if self.followed.replace(run) != Some(run) {
                    self.turns.announce(run, &self.plan.runs[run].step.run.name);
                }
                if let Some(code) = self.back_end.follow(&self.plan.runs[run])? {
                    driver.record_end(run, RunEnd::Settled);
                    self.tally.add(run, code);
                }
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
        let run = self.back_end.plan_stage(baseline, wanted)?;

        let sources = self.plan.sources_among(self.planned_count, &run.step);
        let outline = StageOutline::new(&run.step, sources);
        self.plan.runs.push(run);
        Ok(outline)
    }

    fn skip(&mut self, run: usize, obstacle: Obstacle) -> anyhow::Result<()> {
        let name = |run: usize| self.plan.runs[run].step.run.name.clone();
        let omission = obstacle.explain(run, name, || self.back_end.spent())?;

        self.turns.turn_to(run);
        if !ending::has_only_crashed(self.back_end, self.plan) {
            announcing::omission(&omission, self.command);
        }
        self.tally.add_omission(run, &omission);
        Ok(())
    }
}

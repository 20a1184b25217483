//! Performs the driver's decisions for one submitted comparison, until nothing is left to do.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use anyhow::anyhow;
use roundhouse_core::comparison::{
    ComparisonRest, Omission, OmissionRemedy, RunMark, RunOutline, StopReason,
};
use roundhouse_core::views::status::RunState;
use roundhouse_proto::RunId;
use roundhouse_results::model::run_data::RunData;
use roundhouse_server::driver::stamp;
use roundhouse_text::run_id::brief;

use super::Services;
use super::mandate::{Mandate, MandateEnded};
use crate::client::wait_for;
use crate::execute::driver::facts::{RunStatus, StageOutline, StoredFacts};
use crate::execute::driver::next_stage::WantedStage;
use crate::execute::driver::{Command, Decision, Driver, Obstacle, RunEnd, StartOrder};
use crate::execute::fleet::drive::facts;
use crate::execute::fleet::plan::history::ExperimentHistory;
use crate::execute::fleet::plan::stages::{DerivedStage, StagePlanner};
use crate::plan::ModelCheck;
use crate::saved::runs::read_alone;

/// How often a driver begins before it reports its error to the user.
const ATTEMPTS_MAX: u32 = 3;
/// The pause after a failed attempt.
const RETRY_PAUSE: Duration = Duration::from_secs(3);
/// The pause between two looks at a method that has yet to finish a sample.
const SAMPLE_POLL_INTERVAL: Duration = Duration::from_millis(250);

const RECHECKS: &str = "the coordinator keeps asking the server for a day; after that, repeat the command";

/// One attempt at a comparison.
struct Attempt<'a> {
    mandate: &'a Mandate<'a>,
    planner: StagePlanner<'a>,
    /// The later stages. In the driver's numbering, they follow the planned runs.
    stages: Vec<DerivedStage>,
    rest: ComparisonRest,
    /// How far the methods had come when their baseline was left out. If one goes on after all, the driver begins again.
    marks_at_skip: BTreeMap<RunId, RunMark>,
}

/// Drives the comparison with this number. Blocks until it is at rest, or until a user changes it.
pub(super) fn drive(services: &Services, number: i64) {
    for attempt in 1..=ATTEMPTS_MAX {
        let Some(comparison) = services.comparisons.find(number) else {
            return;
        };
        let mandate = Mandate::new(services, comparison);

        // A panic counts as a failed attempt, or the supervisor would restart the driver forever.
        let driving = AssertUnwindSafe(|| Attempt::run(&mandate));
        let error = match mandate.reporting(|| catch_unwind(driving)) {
            Ok(Ok(())) => return,
            Ok(Err(error)) if error.is::<MandateEnded>() || mandate.current().is_err() => return,
            Ok(Err(error)) => error,
            Err(_) => anyhow!("its driver has panicked"),
        };

        let reason = format!("the coordinator cannot continue the comparison: {error:#}");
        tracing::warn!(run = %mandate.comparison.runs[0].run, attempt, reason, "driver failed");
        if attempt == ATTEMPTS_MAX {
            let remedy = OmissionRemedy::Hint("fix that, and then repeat the command".to_owned());
            // If even this fails, the store is failing, and a later driver tries again.
            let _ = wait_for(mandate.give_up(Omission::new(reason, remedy)));
        }
        wait_for(tokio::time::sleep(RETRY_PAUSE));
    }
}

impl StoredFacts for Attempt<'_> {
    fn status(&self, run: usize) -> anyhow::Result<RunStatus> {
        wait_for(facts::status(&self.mandate.client, self.id(run)))
    }

    fn results(&self, run: usize) -> anyhow::Result<Option<RunData>> {
        let id = self.id(run);
        if !wait_for(self.mandate.view(id))?.state.is_over() {
            return Ok(None);
        }

        // After a takeover, the files may still be on their way.
        wait_for(self.mandate.follow(id))?;
        Ok(Some(read_alone(&self.mandate.dir_of(id)?)?).filter(RunData::has_ended))
    }
}

impl Attempt<'_> {
    fn run(mandate: &Mandate<'_>) -> anyhow::Result<()> {
        let comparison = &mandate.comparison;
        // The run may also have been deleted while no coordinator was up.
        if let Some(deleted) = comparison
            .all_runs()
            .find(|&run| mandate.services.registry.find(run).is_none())
        {
            return wait_for(mandate.give_up(StopReason::Deleted(deleted).into()));
        }

        let history = wait_for(ExperimentHistory::read(&mandate.client, &comparison.experiment))?;
        let mut attempt = Attempt {
            mandate,
            planner: StagePlanner {
                client: &mandate.client,
                subdirectory: &comparison.experiment,
                superseded: &history.superseded,
            },
            stages: Vec::new(),
            rest: ComparisonRest::default(),
            marks_at_skip: BTreeMap::new(),
        };

        let mut driver = Driver::new(wait_for(attempt.outlines())?, StartOrder::Together);
        loop {
            mandate.current()?;
            match driver.decide(&attempt) {
                Decision::Perform(run, command) => {
                    if let Err(error) = attempt.perform(&mut driver, run, command) {
                        attempt.omit(error.downcast::<StopReason>()?.into());
                        driver.record_end(run, RunEnd::Abandoned);
                    }
                }
                Decision::GiveUp(_, error) => return Err(error),
                Decision::Conclude => {
                    attempt.rest.marks.extend(attempt.marks_at_skip);
                    return wait_for(mandate.conclude(attempt.rest, &history.superseded));
                }
            }
        }
    }

    /// Returns the outlines of the planned runs. A repeated command does not know what a held run was waiting for.
    async fn outlines(&self) -> anyhow::Result<Vec<RunOutline>> {
        let mut outlines = Vec::new();
        for (index, compared) in self.mandate.comparison.runs.iter().enumerate() {
            let mut outline = compared.outline.clone();
            let spec = self.mandate.view(compared.run).await?.spec;
            let earlier = |id| self.index_of(id).filter(|&other| other < index);

            if spec.is_held {
                outline
                    .sources
                    .extend(spec.sources().filter_map(|source| earlier(source.run)));
                for &planned in spec
                    .method_version
                    .iter()
                    .flat_map(|version| &version.reply_sources)
                {
                    outline
                        .after
                        .extend(earlier(self.mandate.client.resolve(planned).await?.run));
                }
            }
            outlines.push(outline);
        }
        Ok(outlines)
    }

    /// Fails with a [`StopReason`] if the command would cost money after a stop.
    fn perform(&mut self, driver: &mut Driver, run: usize, command: Command) -> anyhow::Result<()> {
        let mandate = self.mandate;
        let planned = &mandate.comparison.runs;

        match command {
            Command::Start => mandate.start(&planned[run])?,
            Command::DrawStage(wanted) => {
                mandate.draw(&wanted, &mut self.stages[run - planned.len()], &self.planner)?;
            }
            Command::Follow => {
                let id = self.id(run);
                self.rest.marks.insert(id, wait_for(mandate.follow(id))?);
                driver.record_end(run, RunEnd::Settled);
            }
            Command::AwaitSample => wait_for(tokio::time::sleep(SAMPLE_POLL_INTERVAL)),
            Command::PlanStage(wanted) => {
                let outline = wait_for(self.plan_stage(&wanted))?;
                driver.add_stage(wanted, outline);
            }
            Command::CheckModel { baseline } => {
                let check = self.check_model(self.id(baseline), &self.stages[run - planned.len()])?;
                driver.record_model(run, check);
            }
            Command::Skip(obstacle) => {
                wait_for(self.mark_methods_of(run))?;

                let spent = || wait_for(facts::spent(&mandate.client, &mandate.comparison.experiment));
                let is_unanswered = matches!(obstacle, Obstacle::UnknownModel { .. });
                let mut omission = obstacle.explain(run, |run| brief(self.id(run)), spent)?;

                if is_unanswered {
                    self.rest.unanswered_unix_us = Some(stamp().unix_us);
                    omission.remedy = OmissionRemedy::Hint(RECHECKS.to_owned());
                }
                self.omit(omission);
            }
        }
        Ok(())
    }

    async fn mark_methods_of(&mut self, baseline: usize) -> anyhow::Result<()> {
        let mandate = self.mandate;
        let planned = mandate.comparison.runs.get(baseline);

        for &method in planned.iter().flat_map(|run| &run.outline.methods) {
            let id = self.id(method);
            let mark = mandate.query(move |core, _| core.run_mark(id)).await?;
            self.marks_at_skip.extend(mark.map(|mark| (id, mark)));
        }
        Ok(())
    }

    async fn plan_stage(&mut self, wanted: &WantedStage) -> anyhow::Result<StageOutline> {
        let settings = &self.mandate.comparison.runs[wanted.baseline].settings;
        let stage = self.planner.plan(wanted, settings).await?;
        if !stage.step.is_new() {
            let turn = self.mandate.turn().await?;
            turn.store(|comparison| {
                comparison.stages.insert(stage.spec.run);
            })
            .await?;
        }

        let sources = stage
            .spec
            .sources()
            .filter_map(|source| self.index_of(source.run));
        let outline = StageOutline::new(&stage.step, sources.collect());
        self.stages.push(stage);
        Ok(outline)
    }

    /// A stage that is under way has had its check, and another would cost a call.
    fn check_model(&self, first: RunId, stage: &DerivedStage) -> anyhow::Result<ModelCheck> {
        let id = stage.spec.run;
        let is_active = !stage.step.is_new() && wait_for(self.mandate.view(id))?.state == RunState::Active;
        if is_active || self.mandate.has_started(id) {
            return Ok(ModelCheck::Passed);
        }

        self.mandate
            .checking(async |policy| self.planner.check_model(first, &stage.spec, policy).await)
    }

    fn omit(&mut self, omission: Omission) {
        if !self.rest.omissions.contains(&omission) {
            self.rest.omissions.push(omission);
        }
    }

    fn id(&self, run: usize) -> RunId {
        let planned = &self.mandate.comparison.runs;
        match planned.get(run) {
            Some(compared) => compared.run,
            None => self.stages[run - planned.len()].spec.run,
        }
    }

    fn index_of(&self, id: RunId) -> Option<usize> {
        self.mandate
            .comparison
            .runs
            .iter()
            .position(|compared| compared.run == id)
    }
}

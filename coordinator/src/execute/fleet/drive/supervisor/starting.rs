//! The steps of a coordinator's driver that cost money: starting a run, drawing a stage, and repeating losses.

use anyhow::anyhow;
use roundhouse_core::comparison::{ComparedRun, ComparisonEvent};
use roundhouse_core::run::{KeptSettings, RunSpec};
use roundhouse_dataset::BlobSpool;
use roundhouse_proto::RunId;
use roundhouse_storage::failpoint;

use super::mandate::{Mandate, Turn};
use crate::client::wait_for;
use crate::console::messages::notice;
use crate::execute::driver::next_stage::WantedStage;
use crate::execute::fleet::model_check::{SampleMix, confirm};
use crate::execute::fleet::plan::stages::{DerivedStage, StagePlanner};
use crate::execute::fleet::submit::upload::upload_and_submit;
use crate::execute::fleet::submit::{continue_run, continue_source};
use crate::plan::reasons;

impl Mandate<'_> {
    /// Releases or continues a planned run, unless that has been done for this command.
    pub(super) fn start(&self, compared: &ComparedRun) -> anyhow::Result<()> {
        let run = compared.run;
        let budget = compared.settings.calls.budget;
        let view = wait_for(self.view(run))?;

        let mut spec = RunSpec::clone(&view.spec);
        spec.calls.budget = budget;
        if spec.is_held && !view.state.is_over() {
            failpoint::reach("comparison.release");
            adopt_settings(&mut spec, compared.settings.clone());

            let samples = SampleMix::from_spec(&spec);
            self.checking(async |policy| confirm(&self.client, &mut spec, samples, policy).await)?;
            return wait_for(self.release(spec));
        }

        wait_for(async {
            let turn = self.turn().await?;
            // A comparison that has stopped still follows the runs that are under way.
            if compared.is_started || self.has_started(run) || self.check_spending().is_err() {
                return turn
                    .store(|comparison| comparison.add_event(ComparisonEvent::Started { run }))
                    .await;
            }

            continue_source(&self.client, &spec).await?;
            continue_run(&self.client, run, budget).await?;
            note_start(&turn, run, ComparisonEvent::Started { run }).await
        })
    }

    /// Submits or continues a stage, unless that has been done for this command.
    pub(super) fn draw(
        &self,
        wanted: &WantedStage,
        stage: &mut DerivedStage,
        planner: &StagePlanner<'_>,
    ) -> anyhow::Result<()> {
        let DerivedStage { spec, step } = stage;
        if self.has_started(spec.run) {
            return Ok(());
        }

        failpoint::reach("comparison.stage");
        if step.is_new() {
            let samples = SampleMix::from_step(step);
            self.checking(async |policy| confirm(&self.client, spec, samples, policy).await)?;
        }

        wait_for(async {
            let turn = self.paid_turn().await?;

            // During the checks, another comparison may have submitted some of the same samples.
            let settings = &self.comparison.runs[wanted.baseline].settings;
            let mut current = planner.plan(wanted, settings).await?;
            current.spec.checked_models = spec.checked_models.take();
            *spec = current.spec;
            *step = current.step;

            continue_source(&self.client, spec).await?;
            let output = upload_and_submit(
                &self.client,
                spec,
                &self.comparison.experiment,
                BlobSpool::default(),
                None,
            )
            .await?;
            if output.repeated {
                continue_run(&self.client, output.run, spec.calls.budget).await?;
            }

            failpoint::reach("comparison.drawn");
            let event = ComparisonEvent::StageDrawn {
                run: output.run,
                number: wanted.stage.number,
                description: wanted.describe(step),
            };
            note_start(&turn, output.run, event).await
        })
    }

    /// Whether an earlier driver of this command has started a run.
    pub(super) fn has_started(&self, run: RunId) -> bool {
        self.comparison.started.contains(&run)
    }

    async fn release(&self, spec: RunSpec) -> anyhow::Result<()> {
        let run = spec.run;
        let turn = self.paid_turn().await?;
        continue_source(&self.client, &spec).await?;

        let releasing = self.services.submissions.release(spec);
        if let Some(change) = releasing
            .await
            .map_err(|status| anyhow!("{}", status.message()))?
        {
            notice!("{}", reasons::unused_replies(&change));
        }
        note_start(&turn, run, ComparisonEvent::Started { run }).await
    }
}

/// Gives a held run the `settings` of the latest command, as if that had submitted it.
fn adopt_settings(spec: &mut RunSpec, mut settings: KeptSettings) {
    // A run also has the prices of its sources. Those count if it only judges their answers.
    let only_judges = spec.sources().any(|source| source.samples.is_none());
    settings.calls.inherit_prices(&spec.calls.prices, only_judges);
    settings.apply_to(spec);
}

async fn note_start(turn: &Turn<'_>, run: RunId, event: ComparisonEvent) -> anyhow::Result<()> {
    let storing = turn.store(|comparison| {
        if !comparison.has_run(run) {
            comparison.stages.insert(run);
        }
        comparison.started.insert(run);
        comparison.add_event(event);
    });
    storing.await
}

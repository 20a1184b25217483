//! Draws the later stages of a local experiment's baselines.

use std::path::PathBuf;

use anyhow::Context as _;
use roundhouse_core::limits::pricing::PriceTable;
use roundhouse_worker::llm::served::ServedModel;

use super::Tally;
use super::experiment::OpenExperiment;
use super::model::model_check;
use super::model::served::CurrentServer;
use super::planning::{PlannedRun, plan_stage};
use super::run::{LocalRun, variable};
use super::stored::directory::{StoredRuns, read_status};
use crate::client::block_on;
use crate::console::exit_code::INCOMPLETE;
use crate::console::messages::{self, hint, warning};
use crate::console::verbosity;
use crate::execute::stages::{GrowingBaseline, may_extend, read_ended, unpaid_count};
use crate::plan::{Action, KnownRun};
use crate::request::Approval;

impl OpenExperiment<'_> {
    /// Extends each baseline of `--baseline-samples auto`, until the user interrupts.
    pub(super) fn draw_later_stages<'s>(&'s self, server: &mut CurrentServer<'s>, tally: &mut Tally) {
        // The last baseline comes first, since its model is still being served.
        for &baseline in self.plan.baselines.keys().rev() {
            let first = &self.runs()[baseline];
            let is_offline = first.estimate.is_none();
            if tally.is_interrupted() || is_offline || !first.request.has_auto_baseline() {
                continue;
            }

            if let Err(error) = self.extend(baseline, server, tally) {
                messages::error(&error);
                tally.add_failure();
            }
        }
        verbosity::turn_to_run(None);
    }

    /// Returns the prices that the command gives for a baseline and its methods.
    pub(super) fn given_prices(&self, baseline: usize) -> PriceTable {
        let compared = self.plan.baselines[&baseline].iter().chain([&baseline]);
        compared
            .flat_map(|&index| self.runs()[index].step.run.kept.calls.prices.clone())
            .collect()
    }

    fn extend<'s>(
        &'s self,
        baseline: usize,
        server: &mut CurrentServer<'s>,
        tally: &mut Tally,
    ) -> anyhow::Result<()> {
        let run_dir = |index: &usize| self.dir.join(&self.runs()[*index].step.run.name);
        let method_dirs: Vec<PathBuf> = self.plan.baselines[&baseline].iter().map(run_dir).collect();
        let prices = self.given_prices(baseline);
        let Some(mut growing) = GrowingBaseline::read(&run_dir(&baseline), &method_dirs, prices)? else {
            return Ok(());
        };

        let first = &self.runs()[baseline];
        let stored_first = self.stored_run(&first.step.run.name)?;

        // This loop ends because the stages have at most `TRIES_MAX` tries.
        while let Some(stage) = growing.next_stage(&first.request) {
            let planned = verbosity::silently(|| plan_stage(stage.request.clone(), self.dir, &stored_first))?;
            if stage.lacks_budget(&planned.step) {
                let budget = stage.ask_for_budget(self.spent(None)?);
                hint!("continue with `{} {budget}`", self.command);
                break;
            }
            if !may_extend(&stored_first, &planned.step) {
                tally.add(INCOMPLETE.into());
                break;
            }

            // After a crash, the files of a finished run may be missing or out of date.
            let dir = self.dir.join(&planned.step.run.name);
            let is_finished = matches!(planned.step.action, Action::Finished)
                && read_ended(&dir)?.is_some_and(|run| !run.has_lost_samples());
            if !is_finished {
                let server = server.switch_to(&first.request)?;
                if unpaid_count(&planned.step) > 0
                    && !self.confirm_model(&stored_first.name, &planned, server)?
                {
                    tally.add(INCOMPLETE.into());
                    break;
                }

                stage.announce(&planned.step);
                tally.add(self.perform(&planned, server)?);
            }

            if tally.is_interrupted() || !growing.add(&dir)? {
                break;
            }
        }
        Ok(())
    }

    /// Asks the server whether `stage` would get the model that has answered the run `first`. If not, warns of that.
    fn confirm_model(
        &self,
        first: &str,
        stage: &PlannedRun,
        server: Option<&ServedModel>,
    ) -> anyhow::Result<bool> {
        let model = &stage.session.model;
        let status = read_status(&self.dir.join(first))?;
        let earlier = status.map(|status| status.progress.answerers).unwrap_or_default();
        if !earlier.knows(model) {
            return Ok(true);
        }

        verbosity::turn_to_run(None);
        let run = LocalRun::new(&stage.request, Approval::Given, server);
        run.wait_for_server(model)?;
        let servers = match server {
            Some(server) => stage.servers.at(&server.url()),
            None => stage.servers.clone(),
        };
        let endpoints = &run.machine().endpoints;
        let current = block_on(model_check::current_models(
            &servers,
            &stage.session,
            endpoints,
            variable,
        ))?;

        let stopped = format!("the baseline `{first}` gets no more samples");
        if let Some(reason) = current.why_unknown(model) {
            warning!("{stopped}, because {reason}");
            hint!("repeat the command once the server answers");
            return Ok(false);
        }

        // A few answers of a gateway's fallback in the first stage do not make today's model a new one.
        if earlier.change_since(&current.answerers).is_none() {
            return Ok(true);
        }

        let change = current.answerers.change_since(&earlier);
        let reason = change
            .as_deref()
            .unwrap_or("one of the servers has another model");
        warning!("{stopped}, because {reason}");
        hint!("bring the earlier model back, or draw both sides again with `--name NAME`");
        Ok(false)
    }

    fn stored_run(&self, name: &str) -> anyhow::Result<KnownRun> {
        let mut runs = StoredRuns::read(self.dir)?
            .runs
            .into_iter()
            .map(|stored| stored.run);
        runs.find(|run| run.name == name)
            .with_context(|| format!("read the settings of `{name}`"))
    }
}

//! Finds out whether the workers still have the weights that have answered the stored runs.

use roundhouse_core::run::RunSpec;
use roundhouse_core::runs::sources::Answerers;

use super::RunPreparer;
use crate::execute::fleet::model_check::{WaitPolicy, current_models};
use crate::messages::list::MessageList;
use crate::plan::WantedRun;
use crate::plan::weights::{self, ChangedRun};
use crate::request::FleetOutput;

impl RunPreparer<'_> {
    /// Sets aside the stored runs that other weights have answered than `wanted` would get.
    pub(super) async fn replace_other_weights(
        &mut self,
        wanted: &mut WantedRun,
        spec: &RunSpec,
        messages: &mut MessageList,
    ) -> anyhow::Result<()> {
        let changed = self.changed_runs(wanted).await?;
        let model = &spec.session.model;
        let is_dry = self.request.output == FleetOutput::Estimate;

        let mut current = Answerers::default();
        if !is_dry && changed.iter().any(|run| run.needs_check(model)) {
            messages.flush();
            let policy = WaitPolicy::for_command(self.request.output);
            let checked = current_models(self.client, spec, policy).await?;
            current = checked.unwrap_or_default().answerers;
        }
        weights::replace_other_weights(wanted, &changed, &current, &mut self.planner.stored, messages);

        let is_repeated = |run: &&ChangedRun| {
            let mut usable = self.planner.stored().iter();
            usable.any(|stored| stored.run.name == run.name && wanted.repeats(&stored.run))
        };
        match changed.iter().find(is_repeated) {
            Some(kept) if is_dry && kept.needs_check(model) => weights::note_pending_check(kept, messages),
            Some(kept) if !kept.has_weights_of(&current) => {
                messages.warning(format!(
                    "run {} was made with another server, and the servers do not say whether the weights are the same",
                    kept.name
                ));
                messages.hint("if that is a different model, add `--new`");
            }
            Some(_) | None => {}
        }
        Ok(())
    }

    /// Returns the runs whose servers the connected workers no longer have.
    async fn changed_runs(&self, wanted: &WantedRun) -> anyhow::Result<Vec<ChangedRun>> {
        let fleet = &self.planner;
        let mut changed = Vec::new();
        for run in fleet.planner.runs_counting_for(wanted, fleet.stored()) {
            let inspection = self.client.inspect(run.id).await?;
            if let Some(change) = inspection.server_change {
                changed.push(ChangedRun {
                    name: run.name.clone(),
                    is_later_stage: run.is_later_stage,
                    change,
                    answerers: inspection.answerers,
                });
            }
        }
        Ok(changed)
    }
}

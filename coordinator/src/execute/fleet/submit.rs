//! Submits the planned runs of a command, so that they continue those of earlier commands and join their budget.
//!
//! This module takes a plan. It gives runs that are stored, continued, or handed over to the coordinator. It never
//! decides what is reused.

pub(super) mod handover;
pub mod upload;
mod upload_progress;

use std::collections::BTreeSet;

use roundhouse_core::limits::pricing::RunBudget;
use roundhouse_core::run::{RunSource, RunSpec};
use roundhouse_core::views::status::RunState;
use roundhouse_proto::amounts::counted;
use roundhouse_proto::wire::v1;
use roundhouse_proto::{CancelCause, Digest, RunId};
use roundhouse_text::quote::quoted;
use roundhouse_text::run_id::brief;

use self::upload::upload_and_submit;
use super::model_check::{self, SampleMix, WaitPolicy};
use super::plan::PlannedFleetRun;
use crate::client::run_status::is_cancelled_for_edit;
use crate::client::seen::SeenRun;
use crate::client::stored_runs::SubmitOutput;
use crate::client::{ControlPlaneClient, CoordinatorConnection};
use crate::console::messages::{hint, note, notice, warning};
use crate::request::{FleetRequest, Reuse};

/// Submits the runs of one command.
pub(crate) struct Submitter<'a> {
    pub(super) client: &'a CoordinatorConnection,
    pub(super) request: &'a FleetRequest,
    /// The stored run whose budget the new ones join.
    budget_owner: Option<RunId>,
    must_cancel_replaced: bool,
    /// The runs that the plan has considered: the listed ones, and the command's own.
    considered: BTreeSet<RunId>,
    /// The runs so far, until [`Self::note_joined_budget`] has counted them. Later ones would find the command's own runs.
    submitted: Option<Vec<SubmitOutput>>,
}

impl<'a> Submitter<'a> {
    pub(super) async fn new(
        client: &'a CoordinatorConnection,
        request: &'a FleetRequest,
        planned: &[PlannedFleetRun],
        listed: BTreeSet<RunId>,
    ) -> anyhow::Result<Self> {
        let mut budget_owner = None;
        if request.is_experiment {
            let ids = planned.iter().map(|run| run.step.run.id);
            let replaced = planned[0].setup.built.spec.superseded.iter().copied();
            budget_owner = first_existing_run(client, ids.chain(replaced)).await?;
        }

        let is_renewed = request.is_experiment && request.reuse == Reuse::Nothing;
        let has_new_weights = planned.iter().any(|run| run.setup.has_new_weights);
        Ok(Self {
            client,
            request,
            budget_owner,
            must_cancel_replaced: is_renewed || has_new_weights,
            considered: listed,
            submitted: Some(Vec::new()),
        })
    }

    /// Submits a run, or finds it again. In an experiment, a run that is found is also continued.
    pub(super) async fn submit(&mut self, run: &mut PlannedFleetRun) -> anyhow::Result<SubmitOutput> {
        let output = self.store(run).await?;

        let spec = &run.setup.built.spec;
        if output.repeated {
            continue_source(self.client, spec).await?;
            if self.request.is_experiment {
                continue_run(self.client, spec.run, spec.calls.budget).await?;
            }
        }
        Ok(output)
    }

    /// Like [`Self::submit`], but leaves it to the coordinator's driver to continue a run that is found.
    pub(super) async fn store(&mut self, run: &mut PlannedFleetRun) -> anyhow::Result<SubmitOutput> {
        cancel_outdated(self.client, &run.setup.outdated).await?;

        let built = &mut run.setup.built;
        let spec = &mut built.spec;
        spec.continues = spec.continues.or(self.budget_owner);
        resolve_sources(self.client, spec).await?;
        if let Some(ticket) = run.setup.checked_source {
            share_snapshot(self.client, spec, ticket).await?;
        }

        if run.step.is_new() && !spec.is_held {
            continue_source(self.client, spec).await?;
            let policy = WaitPolicy::for_command(self.request.output);
            model_check::confirm(self.client, spec, SampleMix::from_step(&run.step), policy).await?;
        }

        let parts = std::mem::take(&mut built.parts);
        let listed = (self.request.reuse == Reuse::StoredRuns).then_some(&self.considered);
        let output = upload_and_submit(self.client, spec, &self.request.subdirectory, parts, listed).await?;
        self.considered.insert(output.run);
        if output.repeated {
            note_repeat(self.client, spec).await?;
        }

        if self.request.is_experiment
            && run.step.unpaid_count() > 0
            && self.client.resolve(output.run).await?.escapes_dollar_budget
        {
            warning!(
                "the experiment's budget in dollars does not limit the runs of {}, because a price is missing",
                quoted(&spec.session.model)
            );
            hint!("to limit them, repeat the command with `--budget-tokens N`");
        }

        // The runs count as replaced only now that a new one names them.
        if std::mem::take(&mut self.must_cancel_replaced) {
            cancel_replaced(self.client, self.request, spec).await?;
        }

        // The coordinator may have given the run an id of its owner's.
        run.step.run.name = brief(output.run);
        run.setup.submitted = Some(output.clone());
        if let Some(submitted) = &mut self.submitted {
            submitted.push(output.clone());
        }
        Ok(output)
    }

    /// Tells the user if the budget also counts earlier runs, unless the command only repeats those.
    pub(super) async fn note_joined_budget(&mut self) -> anyhow::Result<()> {
        let runs = self.submitted.take().unwrap_or_default();
        let Some(first) = runs.first() else { return Ok(()) };

        let new_count = runs.iter().filter(|run| !run.repeated).count() as u64;
        let resolved = self.client.resolve(first.run).await?;
        let total = resolved.budget_run_count;

        let only_repeats = new_count == 0 && (total <= runs.len() as u64 || self.request.is_comparison());
        if total > new_count && !only_repeats {
            note!(
                "this command joins the budget of the experiment `{}`, which already has {}",
                self.request.subdirectory,
                counted(total - new_count, "run")
            );
            hint!("for a separate experiment with its own budget, submit it with `--name NAME`");
        }
        Ok(())
    }
}

/// Returns one of the `runs` that exists already. New runs join its budget, even if it has another owner or none.
async fn first_existing_run(
    client: &CoordinatorConnection,
    runs: impl Iterator<Item = RunId>,
) -> anyhow::Result<Option<RunId>> {
    for run in runs {
        let resolved = client.resolve(run).await?;
        if resolved.known.is_some() {
            return Ok(Some(resolved.run));
        }
    }
    Ok(None)
}

/// Returns the runs that `spec` names as replaced, and that have not ended.
pub(super) async fn open_replaced_runs(
    client: &CoordinatorConnection,
    subdirectory: &str,
    spec: &RunSpec,
) -> anyhow::Result<Vec<RunId>> {
    let mut runs = client.own_runs_in(subdirectory).await?.runs;
    runs.retain(|run| !run.state.is_over() && spec.superseded.contains(&run.run));
    Ok(runs.iter().map(|run| run.run).collect())
}

/// Cancels those runs, since they would pay for answers that the experiment ignores.
async fn cancel_replaced(
    client: &CoordinatorConnection,
    request: &FleetRequest,
    spec: &RunSpec,
) -> anyhow::Result<()> {
    let reason = match request.reuse {
        Reuse::Nothing => "replaced by --new",
        Reuse::StoredRuns => "replaced by a run of other weights",
    };

    for run in open_replaced_runs(client, &request.subdirectory, spec).await? {
        let name = brief(run);
        match client.cancel(run, reason, CancelCause::Replaced).await {
            Ok(_) => notice!("run {name} is cancelled, because a new run has replaced it"),
            Err(error) => warning!(
                "run {name} is replaced, but may still call the model, since it cannot be cancelled: {error}"
            ),
        }
    }
    Ok(())
}

/// Cancels those of the `outdated` runs that would go on calling the model, and so would mix two versions of their method.
async fn cancel_outdated(client: &CoordinatorConnection, outdated: &[RunId]) -> anyhow::Result<()> {
    for &run in outdated {
        let Some(known) = client.run(run).await? else {
            continue;
        };
        if !known.goes_on() || known.generated_n == known.problems_n {
            continue;
        }

        let name = brief(run);
        let reason = "its method was edited";
        match client.cancel(run, reason, CancelCause::Edit).await {
            Ok(_) => notice!("run {name} is cancelled, because {reason}"),
            Err(error) => warning!(
                "run {name} has an earlier version of the method, but may still call the model, since it cannot be \
                 cancelled: {error}"
            ),
        }
    }
    Ok(())
}

/// Gives a stored run today's source, and its experiment the command's budget. That also works for a paused run.
async fn note_repeat(client: &CoordinatorConnection, spec: &RunSpec) -> anyhow::Result<()> {
    let budget = shared_budget_of(spec);
    let version = spec.method_version.as_ref();
    let has_news = version.is_some() || budget != RunBudget::default();
    if !has_news {
        return Ok(());
    }

    let request = v1::NoteRepeatRequest {
        run: spec.run.into(),
        unix_us: spec.started.unix_us,
        source_ticket: version.and_then(|version| version.source_ticket).map(Into::into),
        budget_micros: budget.micros,
        budget_tokens: budget.tokens,
    };
    let status = client.call(ControlPlaneClient::note_repeat, request).await?;
    reopen_if_outdated(client, &status.try_into()?).await
}

/// Gives today's snapshot to the open runs whose samples `spec` takes. They have read nothing that has changed since. With
/// their own snapshots they could wait for an edit to be undone, and then mix two versions in this run.
async fn share_snapshot(
    client: &CoordinatorConnection,
    spec: &RunSpec,
    ticket: Digest,
) -> anyhow::Result<()> {
    for source in spec.sources() {
        let known = client.run(source.run).await?;
        if known.is_some_and(|known| !known.state.is_over()) {
            let request = v1::NoteRepeatRequest {
                run: source.run.into(),
                unix_us: spec.started.unix_us,
                source_ticket: Some(ticket.into()),
                ..Default::default()
            };
            client.call(ControlPlaneClient::note_repeat, request).await?;
        }
    }
    Ok(())
}

/// Returns the budget that `spec` gives to an experiment. A plain run gives none, even under that experiment's name.
fn shared_budget_of(spec: &RunSpec) -> RunBudget {
    if spec.calls.budget_group.is_some() {
        spec.calls.budget
    } else {
        RunBudget::default()
    }
}

/// Reopens a run that was cancelled for an edit. The planner chooses such a run only once the edit is undone.
async fn reopen_if_outdated(client: &CoordinatorConnection, known: &SeenRun) -> anyhow::Result<()> {
    if is_cancelled_for_edit(known) {
        client.retry(known.run).await?;
    }
    Ok(())
}

/// Gives `spec` the ids that its sources have on the coordinator. One that was just submitted may have an id of its owner's.
async fn resolve_sources(client: &CoordinatorConnection, spec: &mut RunSpec) -> anyhow::Result<()> {
    let mut sources: Vec<RunSource> = spec.sources().cloned().collect();
    for source in &mut sources {
        source.run = client.resolve(source.run).await?.run;
        source.name = brief(source.run);
    }

    spec.set_sources(sources);
    Ok(())
}

/// Continues the only source of `spec`, if that has the same questions and `spec` has no answer yet. From any other source,
/// a run takes what is there, and asks for the rest itself.
pub(super) async fn continue_source(client: &CoordinatorConnection, spec: &RunSpec) -> anyhow::Result<()> {
    if let Some(source) = &spec.source
        && spec.further_sources.is_empty()
        && source.samples.is_none()
        && client.run(spec.run).await?.is_none_or(|run| run.generated_n == 0)
        && let Some(known) = client.run(source.run).await?
        && known.problems_n == spec.problems.len() as u64
    {
        let budget = if known.experiment.is_some() {
            shared_budget_of(spec)
        } else {
            spec.calls.budget
        };
        continue_run(client, source.run, budget).await?;
    }
    Ok(())
}

/// Gives a run from an earlier submission the current budget, and retries its errors. A run that a user has paused or
/// cancelled stays so.
pub(super) async fn continue_run(
    client: &CoordinatorConnection,
    run: RunId,
    budget: RunBudget,
) -> anyhow::Result<()> {
    let Some(known) = client.run(run).await? else {
        return Ok(());
    };
    if known.is_stopped_by_user() || known.state == RunState::Complete {
        return Ok(());
    }

    set_budget(client, run, budget).await;
    client.retry(run).await?;
    Ok(())
}

/// Gives a run that no user has paused the current budget, if there is one. The run may also be part of another command's
/// comparison, which must not wake up.
async fn set_budget(client: &CoordinatorConnection, run: RunId, budget: RunBudget) {
    let request = v1::ResumeRequest {
        run: run.into(),
        budget_micros: budget.micros,
        budget_tokens: budget.tokens,
        skips_comparison: true,
        ..Default::default()
    };
    // Only an admin or the run's personal credential may change a budget.
    if budget != RunBudget::default()
        && let Err(error) = client.call(ControlPlaneClient::resume, request).await
    {
        warning!("run {} keeps the budget that it had: {error}", brief(run));
    }
}

//! Takes over a client's comparison, reports its progress, and stops it when a later command makes it pointless.

use std::collections::BTreeSet;
use std::sync::Arc;

use roundhouse_core::comparison::{ComparedRun, Comparison, ComparisonProgress, RunChange};
use roundhouse_core::run::RunSpec;
use roundhouse_core::{Event, Owner};
use roundhouse_proto::RunId;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::wire::{FieldReader, v1};
use roundhouse_runtime::rpc::invalid;
use roundhouse_text::run_id::brief;
use tonic::{Request, Status};

use super::submission::priority_max;
use super::{ControlService, owners, parse_run_id, query, send, unknown};
use crate::auth::AuthenticatedCaller;

const SUBMIT: FieldReader = FieldReader::new("SubmitComparisonRequest");

/// Stores a comparison, unless the coordinator is working on the same one.
pub(super) async fn submit(
    control: &ControlService,
    request: Request<v1::SubmitComparisonRequest>,
) -> Result<v1::SubmitComparisonReply, Status> {
    let owner = owners::caller(&request, SUBMIT, &request.get_ref().user)?;
    let caller = request.extensions().get::<AuthenticatedCaller>();
    let mut runs = read_runs(&request.get_ref().runs)?;
    for ComparedRun { settings, .. } in &mut runs {
        settings.priority = settings.priority.min(priority_max(owner.as_ref()));
    }

    let locked = control.comparisons.lock().await;
    let new = Comparison {
        experiment: experiment_of(control, &runs, owner.as_ref())?,
        owner,
        credential: caller.map(|caller| caller.digest),
        runs,
        ..Comparison::default()
    };

    let event = Event::SharedBudgetRequested {
        run: new.holding_run(),
        budget: new.budget(),
        caller: new.owner.clone(),
    };
    send(&control.events, event).await?;

    let same = control
        .comparisons
        .all()
        .into_iter()
        .rfind(|earlier| new.repeats(earlier));
    let is_working = query(&control.events, |core, _| {
        same.is_some_and(|same| same.is_working(core))
    });
    let repeated = is_working.await?;

    if !repeated {
        locked.add(new).await?;
    }
    Ok(v1::SubmitComparisonReply { repeated })
}

/// Returns the progress of the caller's newest comparison that has the requested runs.
pub(super) async fn find(
    control: &ControlService,
    request: Request<v1::GetComparisonRequest>,
) -> Result<v1::GetComparisonReply, Status> {
    let fields = FieldReader::new("GetComparisonRequest");
    let caller = owners::caller(&request, fields, &request.get_ref().user)?;
    let ids = request.get_ref().runs.iter().map(|run| parse_run_id(fields, run));
    let runs: Vec<RunId> = ids.collect::<Result<_, _>>()?;

    let found = control.comparisons.all().into_iter().rfind(|comparison| {
        comparison.belongs_to(caller.as_ref()) && runs.iter().all(|&run| comparison.has_run(run))
    });
    let comparison = found.ok_or_else(|| {
        Status::not_found(
            Diagnostic::new("a later command has replaced this comparison, or one of its runs was deleted")
                .hint("see the experiment with `coordinator status`"),
        )
    })?;

    let wait = control.comparisons.wait_of(comparison.number);
    let reading = query(&control.events, move |core, _| ComparisonProgress {
        number: comparison.number,
        events: comparison.events.clone(),
        wait,
        omissions: comparison.current_rest(core).map(|rest| rest.omissions.clone()),
    });
    let progress = serde_json::to_vec(&reading.await?).expect("its parts are stored as JSON");
    Ok(v1::GetComparisonReply {
        progress: progress.into(),
    })
}

impl ControlService {
    /// Applies what a user does to `run` to the comparisons that have it.
    pub(super) async fn change_comparisons(&self, run: RunId, change: RunChange) -> Result<(), Status> {
        self.comparisons.lock().await.apply(run, change).await
    }

    /// Returns `run` and the other runs of its newest open comparison.
    pub(super) fn runs_compared_with(&self, run: RunId) -> BTreeSet<RunId> {
        let all = self.comparisons.all();
        let newest = all
            .iter()
            .rfind(|comparison| comparison.is_open() && comparison.has_run(run));
        newest
            .into_iter()
            .flat_map(|comparison| comparison.all_runs())
            .chain([run])
            .collect()
    }

    /// Starts a held run that no driver is going to start. Returns whether it did.
    pub(super) async fn release_if_unattended(&self, run: RunId) -> Result<bool, Status> {
        let view = self.view(run).await?;
        let Some(submissions) = &self.submissions else {
            return Ok(false);
        };
        if !view.spec.is_held || view.state.is_over() {
            return Ok(false);
        }

        let mut own = self.comparisons.all();
        own.retain(|comparison| comparison.has_run(run) && comparison.stop_reason().is_none());
        let is_attended = query(&self.events, move |core, _| {
            own.iter().any(|comparison| comparison.is_working(core))
        });
        if is_attended.await? {
            return Ok(false);
        }

        // Earlier replies would need a check of the model.
        let mut spec = RunSpec::clone(&view.spec);
        if let Some(version) = &mut spec.method_version {
            version.reply_sources.clear();
        }
        submissions.release(spec).await?;
        Ok(true)
    }

    /// Stops the comparisons that are outdated now that a command has chosen `run`.
    pub(super) async fn stop_outdated_comparisons(&self, run: RunId) -> Result<(), Status> {
        let Some(entry) = self.registry.find(run) else {
            return Ok(());
        };
        let mut open = self.comparisons.all();
        open.retain(|other| {
            other.is_open() && other.experiment == entry.name && other.belongs_to(entry.owner.as_ref())
        });
        if open.is_empty() {
            return Ok(());
        }

        // A stage is no new command. Besides, its driver holds the lock.
        let chosen = self.view(run).await?.spec;
        if chosen.stage.is_some() {
            return Ok(());
        }

        let locked = self.comparisons.lock().await;
        for comparison in open {
            let number = comparison.number;
            let chosen = Arc::clone(&chosen);
            if let Some(reason) =
                query(&self.events, move |core, _| comparison.outdated_by(&chosen, core)).await?
            {
                locked
                    .update(number, |comparison| comparison.stop_for(reason))
                    .await?;
            }
        }
        Ok(())
    }
}

fn read_runs(text: &[u8]) -> Result<Vec<ComparedRun>, Status> {
    let refuse = |got: &str| invalid(SUBMIT.refuse("runs", "a list of planned runs", got));
    let runs: Vec<ComparedRun> = serde_json::from_slice(text).map_err(|error| refuse(&error.to_string()))?;

    if runs.iter().all(|compared| compared.outline.methods.is_empty()) {
        return Err(refuse("no baseline"));
    }
    if runs
        .iter()
        .flat_map(|compared| compared.outline.related_runs())
        .any(|index| index >= runs.len())
    {
        return Err(refuse("an index beyond its end"));
    }
    Ok(runs)
}

/// Returns the name of the experiment, if all `runs` are the caller's and belong to the same one.
fn experiment_of(
    control: &ControlService,
    runs: &[ComparedRun],
    caller: Option<&Owner>,
) -> Result<String, Status> {
    let entry_of = |run| control.registry.find(run).ok_or_else(|| unknown(run));
    let name = entry_of(runs[0].run)?.name.clone();

    for &ComparedRun { run, .. } in runs {
        let entry = entry_of(run)?;
        let is_own = caller.is_none_or(|caller| caller.continues(entry.owner.as_ref()));
        if !is_own || entry.name != name {
            return Err(Status::permission_denied(format!(
                "run {} is not part of your experiment",
                brief(run)
            )));
        }
    }
    Ok(name)
}

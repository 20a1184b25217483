//! Stores all runs of a comparison, and leaves the rest to the coordinator.

use std::time::Duration;

use roundhouse_core::OwnerKind;
use roundhouse_core::comparison::{ComparedRun, ComparisonEvent};
use roundhouse_proto::RunId;
use roundhouse_proto::shell::shell_word;
use roundhouse_text::run_id::brief;

use super::Submitter;
use crate::client::CoordinatorConnection;
use crate::client::listing::RunScope;
use crate::client::run_status::note_other_comparisons;
use crate::client::seen::SeenRun;
use crate::console::messages::{self, hint, kept, note, notice};
use crate::execute::driver::{Driver, StartOrder};
use crate::execute::fleet::plan::FleetPlan;
use crate::request::{FleetOutput, FleetRequest, RunRequest};

/// The pause between two requests for the progress of a comparison.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long a command that does not wait gives the coordinator to continue its stored runs.
const CONTINUING_TIMEOUT: Duration = Duration::from_secs(10);

/// Submits the runs and their comparison. All of it is durable when this returns.
pub(crate) async fn submit<'a>(
    submitter: &mut Submitter<'a>,
    plan: &mut FleetPlan,
) -> anyhow::Result<Handover<'a>> {
    let Submitter { client, request, .. } = *submitter;
    let outlines = plan.outlines();
    let dependent = Driver::new(outlines.clone(), StartOrder::Together).dependent_runs();

    let mut compared = Vec::new();
    let mut continued = Vec::new();
    let mut has_new_run = false;
    for ((run, outline), is_dependent) in plan.runs.iter_mut().zip(outlines).zip(dependent) {
        run.setup.built.spec.is_held = is_dependent;
        let output = submitter.store(run).await?;

        has_new_run |= !output.repeated;
        if output.repeated {
            let stored = client.existing_run(output.run).await?;
            let waits_for_others =
                is_dependent && (has_new_run || !outline.after.is_empty() || !stored.state.is_at_rest());
            if !waits_for_others && !stored.is_held() {
                continued.push(output.run);
            }
        }
        compared.push(ComparedRun {
            run: output.run,
            is_started: !output.repeated && !is_dependent,
            outline,
            settings: run.step.run.kept.clone(),
        });
    }

    if client.submit_comparison(&compared).await? {
        note!("the coordinator is already working on this comparison");
    } else if request.output != FleetOutput::Follow && !continued.is_empty() {
        // A script may poll these runs next, and must not take their old state for their end.
        let continuing = await_start(client, &continued);
        tokio::time::timeout(CONTINUING_TIMEOUT, continuing)
            .await
            .unwrap_or(Ok(()))?;
    }

    let list = client.runs(RunScope::Current).await?;
    let own: Vec<RunId> = compared.iter().map(|compared| compared.run).collect();
    let runs = list.named(&request.subdirectory);
    note_other_comparisons(client, &runs, &own);

    let is_own = |run: &SeenRun| own.contains(&run.first_stage());
    if let Some(paused) = runs.iter().find(|run| run.pauses_comparison() && is_own(run)) {
        notice!(
            "the comparison gets no further stages or repeats while run {} is paused",
            brief(paused.run)
        );
        client.hint_next_step(paused).await;
    }

    submitter.note_joined_budget().await?;
    Ok(Handover {
        client,
        request,
        runs: own,
        caller: list.caller.map(|caller| caller.kind),
    })
}

/// Waits until the driver has continued these runs, and prints what it has to say about them.
async fn await_start(client: &CoordinatorConnection, runs: &[RunId]) -> anyhow::Result<()> {
    loop {
        let progress = client.comparison(runs).await?;
        let has_started = |&run: &RunId| progress.events.contains(&ComparisonEvent::Started { run });

        if progress.omissions.is_some() || runs.iter().all(has_started) {
            for event in progress.events {
                if let ComparisonEvent::Reported { text } = event {
                    messages::print(kept(text));
                }
            }
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// What a user needs to know before leaving a comparison alone.
pub(crate) struct Handover<'a> {
    client: &'a CoordinatorConnection,
    request: &'a FleetRequest,
    runs: Vec<RunId>,
    caller: Option<OwnerKind>,
}

impl Handover<'_> {
    /// Says that the comparison goes on, who can stop it, and where its conclusion will be.
    pub(crate) fn explain(&self) {
        if self.request.runs.iter().any(RunRequest::has_auto_baseline) {
            notice!(
                "the coordinator finishes the comparison by itself, and pays for further stages of the baseline"
            );
        } else {
            notice!("the coordinator finishes the comparison by itself");
        }

        let name = shell_word(&self.request.subdirectory);
        let cancel = format!("cancel {name}");
        // The name means only the caller's own runs.
        let ids: Vec<String> = self.runs.iter().copied().map(brief).collect();
        let (who, command) = match self.caller {
            Some(OwnerKind::Shared) => ("only an admin", format!("coordinator cancel {}", ids.join(" "))),
            Some(OwnerKind::Personal | OwnerKind::Admin | OwnerKind::Unverified) | None => {
                ("you", self.client.command(&cancel))
            }
        };
        hint!("{who} can stop that with `{command}`");
        hint!(
            "see its progress with `{}`, and get its conclusion with `{}`",
            self.client.command(&format!("status {name}")),
            self.client.command(&format!("fetch {name}"))
        );
    }
}

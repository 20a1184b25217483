//! Changes a stored run for a user, together with the comparisons that have it.

use roundhouse_core::comparison::{RunChange, StopReason};
use roundhouse_core::limits::pricing::RunBudget;
use roundhouse_core::record::UserPause;
use roundhouse_core::run::{CallLimits, PRIORITY_MAX};
use roundhouse_core::{Event, OwnerKind, RunAction};
use roundhouse_proto::RunId;
use roundhouse_proto::wire::{FieldReader, NAME_MAX_BYTES, REASON_MAX_BYTES, v1};
use roundhouse_runtime::rpc::invalid;
use roundhouse_text::line::{NAME_CHARS_MAX, one_line};
use tonic::{Request, Status};

use super::spec::in_range;
use super::{ControlService, call_limits, owners, parse_run_id, query, send, unknown};
use crate::delegate::OnBehalfOf;
use crate::rpc::REASON_CHARS_MAX;

/// Cancels a run, and stops its comparisons.
pub(super) async fn cancel(
    control: &ControlService,
    request: Request<v1::CancelRequest>,
) -> Result<v1::RunStatus, Status> {
    let fields = FieldReader::new("CancelRequest");
    let run = parse_run_id(fields, &request.get_ref().run)?;
    control.authorize(&request, run, RunAction::Control)?;

    let cause = fields
        .choice::<v1::CancelCause, _>("cause", request.get_ref().cause)
        .map_err(invalid)?;
    let reason = request.into_inner().reason;
    fields
        .bounded("reason", reason.len(), REASON_MAX_BYTES, "bytes")
        .map_err(invalid)?;
    let reason = one_line(&reason, REASON_CHARS_MAX);
    control
        .change_comparisons(run, RunChange::Stopped(StopReason::Cancelled(run)))
        .await?;
    change(control, run, Event::CancelRequested { run, reason, cause }).await
}

/// Reopens the problems that have an error or were cancelled, and counts them.
pub(super) async fn retry(
    control: &ControlService,
    request: Request<v1::RetryRequest>,
) -> Result<v1::RetryReply, Status> {
    let run = parse_run_id(FieldReader::new("RetryRequest"), &request.get_ref().run)?;
    control.authorize(&request, run, RunAction::Retry)?;
    let _samples = control.events.load(run).await?;

    let mut before = settled(control, run).await?;
    if control.release_if_unattended(run).await? {
        // Nothing was queued while the run was held, so every open problem counts as reopened.
        before.fill(true);
    }
    send(&control.events, Event::RetryRequested { run }).await?;
    let after = settled(control, run).await?;

    let reopened = before
        .iter()
        .zip(&after)
        .filter(|&(&was_settled, &is_settled)| was_settled && !is_settled)
        .count();
    Ok(v1::RetryReply {
        problems_n: reopened as u64,
    })
}

/// Pauses a run: its running jobs finish, and no new ones start.
pub(super) async fn pause(
    control: &ControlService,
    request: Request<v1::PauseRequest>,
) -> Result<v1::RunStatus, Status> {
    let fields = FieldReader::new("PauseRequest");
    let run = parse_run_id(fields, &request.get_ref().run)?;
    control.authorize(&request, run, RunAction::Control)?;

    let person = owners::authenticated(&request).filter(|caller| caller.kind == OwnerKind::Personal);
    let v1::Pause { by, reason } = request
        .into_inner()
        .pause
        .ok_or_else(|| fields.refuse("pause", "the name of the user", "nothing"))
        .map_err(invalid)?;
    let fields = FieldReader::new("Pause");
    fields
        .bounded("by", by.len(), NAME_MAX_BYTES, "bytes")
        .map_err(invalid)?;
    fields
        .bounded("reason", reason.len(), REASON_MAX_BYTES, "bytes")
        .map_err(invalid)?;

    let by = match person {
        Some(person) => person.name.to_string(),
        None => one_line(&by, NAME_CHARS_MAX),
    };
    let pause = UserPause {
        by,
        reason: one_line(&reason, REASON_CHARS_MAX),
    };
    control.change_comparisons(run, RunChange::Paused).await?;
    change(control, run, Event::PauseRequested { run, pause }).await
}

/// Resumes a run, optionally with a new budget or new rate limits.
pub(super) async fn resume(
    control: &ControlService,
    request: Request<v1::ResumeRequest>,
) -> Result<v1::RunStatus, Status> {
    let run = parse_run_id(FieldReader::new("ResumeRequest"), &request.get_ref().run)?;
    control.authorize(&request, run, RunAction::Control)?;
    let caller = owners::authenticated(&request);
    let is_from_driver = request.extensions().get::<OnBehalfOf>().is_some();
    let request = request.into_inner();
    let reaches_comparison = !is_from_driver && !request.skips_comparison;
    control.status(run).await?;

    let budget = RunBudget {
        micros: request.budget_micros,
        tokens: request.budget_tokens,
    };
    if budget != RunBudget::default() {
        if !is_from_driver {
            let shared = Event::SharedBudgetRequested { run, budget, caller };
            send(&control.events, shared).await?;
        }

        let runs = if reaches_comparison {
            control.runs_compared_with(run)
        } else {
            [run].into()
        };
        for run in runs {
            send(&control.events, Event::BudgetRequested { run, budget }).await?;
        }
    }

    let limits = call_limits(
        request.requests_per_minute,
        request.tokens_per_minute,
        request.connections,
    );
    if limits != CallLimits::default() {
        send(&control.events, Event::LimitsRequested { run, limits }).await?;
    }

    // A driver only passes its command's budget on, and never ends a user's pause.
    if !is_from_driver {
        send(&control.events, Event::ResumeRequested { run }).await?;
    }
    if reaches_comparison {
        control
            .change_comparisons(run, RunChange::Resumed(budget, limits))
            .await?;
    }

    control.status(run).await
}

/// Changes the priority of a run.
pub(super) async fn set_priority(
    control: &ControlService,
    request: Request<v1::SetPriorityRequest>,
) -> Result<v1::RunStatus, Status> {
    let request = request.into_inner();
    let fields = FieldReader::new("SetPriorityRequest");
    let run = parse_run_id(fields, &request.run)?;

    let allowed = (-PRIORITY_MAX).into()..=PRIORITY_MAX.into();
    in_range(fields, "priority", request.priority, allowed).map_err(invalid)?;
    let priority = i8::try_from(request.priority).expect("the range is one of `i8`");
    control
        .change_comparisons(run, RunChange::Prioritised(priority))
        .await?;
    change(control, run, Event::PriorityRequested { run, priority }).await
}

/// Notes that a repeated command has chosen a run again.
pub(super) async fn note_repeat(
    control: &ControlService,
    request: Request<v1::NoteRepeatRequest>,
) -> Result<v1::RunStatus, Status> {
    let fields = FieldReader::new("NoteRepeatRequest");
    let run = parse_run_id(fields, &request.get_ref().run)?;
    control.authorize(&request, run, RunAction::Retry)?;

    let caller = owners::authenticated(&request);
    let v1::NoteRepeatRequest {
        unix_us,
        source_ticket,
        budget_micros,
        budget_tokens,
        ..
    } = request.into_inner();

    let budget = RunBudget {
        micros: budget_micros,
        tokens: budget_tokens,
    };
    send(
        &control.events,
        Event::SharedBudgetRequested { run, budget, caller },
    )
    .await?;

    if let Some(ticket) = fields
        .optional_digest("source_ticket", source_ticket.as_ref())
        .map_err(invalid)?
    {
        send(&control.events, Event::SourceChosen { run, ticket }).await?;
    }
    control.stop_outdated_comparisons(run).await?;
    change(control, run, Event::Repeated { run, unix_us }).await
}

/// Sends an event about a known run to the core, and returns the run's resulting status.
async fn change(control: &ControlService, run: RunId, event: Event) -> Result<v1::RunStatus, Status> {
    control.status(run).await?;
    send(&control.events, event).await?;
    control.status(run).await
}

/// Returns, for each problem in a run, whether it has reached its final outcome.
async fn settled(control: &ControlService, run: RunId) -> Result<Vec<bool>, Status> {
    let settled = query(&control.events, move |core, now| {
        let is_over = core.run_view(now, run)?.state.is_over();
        let problems = core.problem_views(run);
        let settled = problems
            .iter()
            .map(|problem| is_over || problem.state.is_settled());
        Some(settled.collect())
    });
    settled.await?.ok_or_else(|| unknown(run))
}

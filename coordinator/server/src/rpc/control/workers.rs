//! Takes workers out of the fleet for an operator.

use roundhouse_core::{Coordinator, Event};
use roundhouse_proto::WorkerId;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::wire::{FieldReader, v1};
use roundhouse_runtime::rpc::invalid;
use tonic::{Request, Status};

use super::{ControlService, query, send, status};

/// Drains a worker, so that it finishes its jobs and exits. Can also cancel a drain.
pub(super) async fn drain(
    control: &ControlService,
    request: Request<v1::DrainRequest>,
) -> Result<v1::WorkerStatus, Status> {
    let request = request.into_inner();
    let worker = parse_worker_id(FieldReader::new("DrainRequest"), &request.worker)?;
    let before = worker_status(control, worker).await?;

    let event = if request.undo {
        Event::UndrainRequested { worker }
    } else {
        let deadline_ms = (request.deadline_ms > 0).then_some(request.deadline_ms);
        Event::DrainRequested { worker, deadline_ms }
    };
    send(&control.events, event).await?;

    match worker_status(control, worker).await {
        // An idle worker may already have exited in response to the drain.
        Err(_) if !request.undo => Ok(v1::WorkerStatus {
            draining: true,
            ..before
        }),
        after => after,
    }
}

/// Declares a disconnected worker dead.
pub(super) async fn remove(
    control: &ControlService,
    request: Request<v1::RemoveWorkerRequest>,
) -> Result<v1::RemoveWorkerReply, Status> {
    let request = request.into_inner();
    let worker = parse_worker_id(FieldReader::new("RemoveWorkerRequest"), &request.worker)?;

    let status = worker_status(control, worker).await?;
    if status.state() == v1::WorkerState::Joined {
        return Err(Status::failed_precondition(
            Diagnostic::new("the worker is connected").hint(format!(
                "let it finish first with `coordinator drain {worker} --deadline 5m`"
            )),
        ));
    }

    send(&control.events, Event::RemovalRequested { worker }).await?;

    let job_count = status.roles.iter().map(|load| load.busy).sum();
    Ok(v1::RemoveWorkerReply { jobs_n: job_count })
}

async fn worker_status(control: &ControlService, worker: WorkerId) -> Result<v1::WorkerStatus, Status> {
    let views = query(&control.events, Coordinator::worker_views).await?;
    let view = views.into_iter().find(|view| view.worker == worker);
    view.map(status::worker_to_wire).ok_or_else(|| {
        Status::not_found(
            Diagnostic::new(format!("no worker {worker}"))
                .hint("list the workers with `coordinator workers`"),
        )
    })
}

fn parse_worker_id(fields: FieldReader, worker: &bytes::Bytes) -> Result<WorkerId, Status> {
    Ok(WorkerId(fields.uuid("worker", worker).map_err(invalid)?))
}

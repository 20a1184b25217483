//! Lists the runs, one page at a time.

use roundhouse_proto::wire::{FieldReader, v1};
use roundhouse_runtime::rpc::invalid;
use tonic::{Request, Status};

use super::spec::in_range;
use super::submission::registry_error_status;
use super::{ControlService, deleted_runs, owners, status};
use crate::client::RUNS_MAX;
use crate::server::rpc::blobs::blocking;

/// Returns the requested page.
pub(super) async fn page(
    control: &ControlService,
    request: Request<v1::ListRunsRequest>,
) -> Result<v1::ListRunsReply, Status> {
    let fields = FieldReader::of("ListRunsRequest");
    let caller = owners::caller(&request, fields, &request.get_ref().user)?;
    let v1::ListRunsRequest {
        limit,
        after,
        open_only,
        with_deleted,
        ..
    } = request.into_inner();
    in_range(fields, "limit", limit, 1..=RUNS_MAX).map_err(invalid)?;
    let limit = usize::try_from(limit).unwrap_or(usize::MAX);
    let listed = control.read(move |core, now| {
        let mut runs = core.numbered_runs();
        runs.retain(|(order, run)| {
            after.is_none_or(|after| u64::from(*order) < after.order)
                && !(open_only && core.is_finished(*run))
        });
        let epoch = core.epoch().into();
        let next = (runs.len() > limit).then(|| v1::RunCursor {
            epoch,
            order: runs[limit - 1].0.into(),
        });
        let views = runs
            .iter()
            .take(limit)
            .filter_map(|(_, run)| core.run_view(now, *run));
        (epoch, Vec::from_iter(views), next)
    });
    let (epoch, views, next) = listed.await?;
    // Each start numbers the runs anew.
    if after.is_some_and(|after| after.epoch != epoch) {
        return Err(Status::failed_precondition(
            "the coordinator restarted while it listed its runs\nhint: run the command again",
        ));
    }
    let set_aside = if after.is_none() {
        control.registry.set_aside()
    } else {
        Vec::new()
    };
    let (registry, mut deleted) = (control.registry.clone(), Vec::new());
    if with_deleted && after.is_none() {
        deleted = blocking(move || deleted_runs(&registry).map_err(|it| registry_error_status(&it))).await?;
    }
    Ok(v1::ListRunsReply {
        deleted,
        runs: views.iter().map(|view| control.status_of(view)).collect(),
        more: next.is_some(),
        next,
        caller: caller.as_ref().map(owners::of_owner),
        damaged: set_aside.iter().take(limit).map(status::of_damaged).collect(),
    })
}

//! Lists the runs, one page at a time.

use roundhouse_core::views::status::RunView;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::wire::{FieldReader, v1};
use roundhouse_runtime::rpc::{RUNS_MAX, invalid};
use tonic::{Request, Status};

use super::spec::in_range;
use super::submission::registry_error_status;
use super::{ControlService, deleted_runs, owners, status};
use crate::rpc::blobs::blocking;

/// Returns the requested page.
pub(super) async fn page(
    control: &ControlService,
    request: Request<v1::ListRunsRequest>,
) -> Result<v1::ListRunsReply, Status> {
    let fields = FieldReader::new("ListRunsRequest");
    let caller = owners::caller(&request, fields, &request.get_ref().user)?;
    let v1::ListRunsRequest {
        limit,
        after,
        open_only,
        with_deleted,
        with_caveats,
        ..
    } = request.into_inner();
    in_range(fields, "limit", limit, 1..=RUNS_MAX).map_err(invalid)?;
    let limit = usize::try_from(limit).unwrap_or(usize::MAX);

    let listed = control.read(move |core, now| {
        let mut runs = core.numbered_runs();
        runs.retain(|(order, run)| {
            let is_past_cursor = after.is_none_or(|after| u64::from(*order) < after.order);
            is_past_cursor && !(open_only && core.is_finished(*run))
        });

        let epoch = core.epoch().into();
        let next = (runs.len() > limit).then(|| {
            let (last_order, _) = runs[limit - 1];
            v1::RunCursor {
                epoch,
                order: last_order.into(),
            }
        });
        let views: Vec<RunView> = runs
            .iter()
            .take(limit)
            .filter_map(|(_, run)| core.run_view(now, *run))
            .collect();
        (epoch, views, next)
    });
    let (epoch, views, next) = listed.await?;

    // Each start numbers the runs anew.
    if after.is_some_and(|after| after.epoch != epoch) {
        return Err(Status::failed_precondition(
            Diagnostic::new("the coordinator restarted while it listed its runs")
                .hint("run the command again"),
        ));
    }

    let is_first_page = after.is_none();
    let set_aside = if is_first_page {
        control.registry.set_aside()
    } else {
        Vec::new()
    };
    let deleted = if with_deleted && is_first_page {
        let registry = control.registry.clone();
        blocking(move || deleted_runs(&registry).map_err(|error| registry_error_status(&error))).await?
    } else {
        Vec::new()
    };

    let mut runs = control.with_comparisons(views).await?;
    if with_caveats {
        let reader = control.caveats.clone();
        runs = blocking(move || Ok(reader.add_to(runs))).await?;
    }

    Ok(v1::ListRunsReply {
        deleted,
        runs,
        more: next.is_some(),
        next,
        caller: caller.as_ref().map(owners::owner_to_wire),
        damaged: set_aside
            .iter()
            .take(limit)
            .map(status::damaged_run_to_wire)
            .collect(),
    })
}

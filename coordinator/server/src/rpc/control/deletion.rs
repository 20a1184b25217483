//! Deletes runs. A run is first marked for deletion in the registry, then removed from the core and the store. Its
//! directory and registry entry are removed last.
//!
//! Each step is durable before the next begins, so a deletion interrupted by a crash is completed on the next start
//! ([`finish_deletion`]). The client only receives the reply after the last step.

use std::io;
use std::path::Path;
use std::sync::Arc;

use prost::Message as _;
use roundhouse_core::Event;
use roundhouse_core::views::status::RunView;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::wire::v1;
use roundhouse_proto::{CancelCause, RunId};
use roundhouse_text::run_id::brief;
use tonic::Status;

use super::submission::registry_error_status;
use super::{ControlService, RunSubmitter, query, send, unknown};
use crate::driver::DriverHandle;
use crate::rpc::blobs::blocking;
use roundhouse_storage::failpoint;
use roundhouse_storage::registry::{RegistryEntry, RegistryError, ResultRetention, RunRegistry};

const LOG_TARGET: &str = "roundhouse_coordinator::server::rpc::control::deletion";

/// The maximum number of attempts to remove a directory, since the file writer may still be adding its last file.
const REMOVALS_MAX: usize = 5;

/// Deletes a finished run. With `force`, an unfinished run is cancelled and then deleted.
pub(super) async fn delete(
    control: &ControlService,
    submissions: &RunSubmitter,
    run: RunId,
    force: bool,
    results: ResultRetention,
) -> Result<v1::DeleteRunReply, Status> {
    // Hold the lock to prevent a concurrent submission of the same run.
    let _lock = submissions.lock().await;
    let ControlService { events, registry, .. } = control;

    let mut view = query(events, move |core, now| core.run_view(now, run)).await?;
    let entry = registry.entry(run);
    if view.is_none() && entry.is_none() && !registry.is_set_aside(run) {
        return Err(unknown(run));
    }

    if view.as_ref().is_some_and(|view| !view.state.is_over()) {
        if !force {
            let name = brief(run);
            return Err(Status::failed_precondition(
                Diagnostic::new(format!("run {name} has not finished")).hint(format!(
                    "cancel it with `coordinator cancel {name}`, or cancel and delete it with \
                     `coordinator runs delete --force {name}`"
                )),
            ));
        }

        let reason = "the run is being deleted".to_owned();
        send(
            events,
            Event::CancelRequested {
                run,
                reason,
                cause: CancelCause::Other,
            },
        )
        .await?;
        control.wait_for_reports(run).await?;
        view = Some(control.view(run).await?);
    }

    if !force
        && query(events, |core, _| core.awaited_sources())
            .await?
            .contains(&run)
    {
        return Err(Status::failed_precondition(
            Diagnostic::new(format!(
                "another run has yet to copy the answers of run {}",
                brief(run)
            ))
            .hint("wait for that run, or cancel it"),
        ));
    }

    let mark_for_deletion = {
        let registry = Arc::clone(registry);
        move || {
            keep_usage(&registry, view.as_ref())
                .and_then(|()| registry.begin_deletion(run, results))
                .map_err(|error| registry_error_status(&error))
        }
    };
    blocking(mark_for_deletion).await?;
    finish_deletion(events, registry, run).await?;
    tracing::info!(target: LOG_TARGET, %run, "run deleted");

    let dir = entry.as_ref().map(|entry| entry.dir.display().to_string());
    Ok(v1::DeleteRunReply {
        dir: dir.unwrap_or_default(),
        results_removed: entry.is_some() && results == ResultRetention::RemoveResults,
    })
}

/// Stores what a run has used, in the wire form of its status. A damaged run has no status.
pub fn keep_usage(registry: &RunRegistry, view: Option<&RunView>) -> Result<(), RegistryError> {
    let Some(view) = view else { return Ok(()) };

    let mut status = super::run_to_wire(view, "", None);
    status.reason.clear();
    status.pause = None;
    registry.keep_usage(view.spec_blob, &status.encode_to_vec())
}

/// Returns the last status of each deleted run.
pub fn deleted_runs(registry: &RunRegistry) -> Result<Vec<v1::RunStatus>, RegistryError> {
    registry.kept_usage(|bytes| Ok(v1::RunStatus::decode(bytes)?))
}

/// Completes the deletion of a run that is marked for deletion.
///
/// # Errors
/// Fails if the coordinator is stopping, or on a store or disk error. Also fails if the run has been resumed in the
/// meantime, in which case it is no longer marked for deletion.
pub async fn finish_deletion(
    events: &DriverHandle,
    registry: &Arc<RunRegistry>,
    run: RunId,
) -> Result<(), Status> {
    send(events, Event::DeleteRequested { run }).await?;

    let is_known = query(events, move |core, _| core.runs().contains(&run)).await?;
    let registry = Arc::clone(registry);
    if is_known {
        blocking(move || unmark(&registry, run)).await?;
        return Err(Status::aborted(format!(
            "run {} was resumed in the meantime, so it is not deleted",
            brief(run)
        )));
    }

    events.forget_samples(run);
    blocking(move || remove_from_disk(&registry, run)).await
}

/// Removes a run's results, if the user asked for that, and then its registry entry.
fn remove_from_disk(registry: &RunRegistry, run: RunId) -> Result<(), Status> {
    if let Some(entry) = registry.entry(run)
        && entry.deleting == Some(ResultRetention::RemoveResults)
    {
        failpoint::reach("results.remove");
        remove_results(&entry.dir).map_err(|error| {
            let dir = entry.dir.display();
            Status::failed_precondition(format!("failed to remove the results in `{dir}`: {error}"))
        })?;
    }

    registry
        .remove(run)
        .map_err(|error| registry_error_status(&error))
}

/// Marks a run as no longer being deleted.
fn unmark(registry: &RunRegistry, run: RunId) -> Result<(), Status> {
    let Some(entry) = registry.entry(run) else {
        return Ok(());
    };

    let unmarked = RegistryEntry {
        deleting: None,
        ..(*entry).clone()
    };
    registry
        .add(unmarked)
        .map_err(|error| registry_error_status(&error))
}

/// Removes a run directory, if it exists.
pub fn remove_results(dir: &Path) -> io::Result<()> {
    let mut tries = 0;
    loop {
        tries += 1;
        match std::fs::remove_dir_all(dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty && tries < REMOVALS_MAX => {}
            removed => return removed,
        }
    }
}

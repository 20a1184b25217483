//! The `ControlPlane` service, which handles user commands: submitting, listing, watching, cancelling, retrying and deleting
//! runs, and fetching results.
//!
//! Requests that change something become events for the driver. Replies come from queries to the core, which return
//! only durable state. Requests have already been authenticated by [`crate::auth`]. A request that changes
//! one run is also checked against the run's owner.

mod activity;
mod caveats;
mod changes;
mod checks;
mod comparisons;
mod deletion;
mod details;
mod experiment_part;
mod explain;
mod fetch;
mod listing;
mod owners;
mod spec;
mod status;
mod submission;
mod watch;
mod workers;

use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use roundhouse_core::run::CallLimits;
use roundhouse_core::views::status::{RunState, RunView};
use roundhouse_core::{Coordinator, Event, EventTime, RunAction};
use roundhouse_proto::RunId;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::wire::{FieldReader, v1};
use roundhouse_results::writer::WriteErrors;
use roundhouse_runtime::rpc::{control_plane_server, invalid};
use roundhouse_storage::blobs::BlobStore;
use roundhouse_storage::registry::{ResultRetention, RunRegistry};
use roundhouse_storage::store::StoreHealth;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch as watch_channel};
use tokio::task::JoinHandle;
use tonic::{Request, Response, Status};

use super::OutgoingStream;
use crate::auth::AuthenticatedCaller;
use crate::comparisons::ComparisonStore;
use crate::driver::DriverHandle;
use crate::failure_watch::FailureWarnings;
use crate::metrics::ServerMetrics;
use crate::watchers::RunWatchers;
use crate::{CoordinatorServer, CoordinatorUrl};

pub use self::activity::RequestTracker;
pub use self::deletion::{deleted_runs, finish_deletion, keep_usage, remove_results};
pub use self::spec::blobs_of;
pub use self::status::{damaged_run_to_wire, run_to_wire, warning};
pub use self::submission::{RUN_DIR_PREFIX, RunSubmitter, SPEC_BYTES_MAX};
pub use self::watch::only_rounds_left;

/// The timeout for the core's response. It is only exceeded while the store is failing.
const CORE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a fetch waits for the reports of a finished or paused run.
const REPORTS_WAIT_MAX: Duration = Duration::from_secs(10);
/// How often a waiting fetch checks whether the reports are written.
const REPORTS_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The maximum number of concurrent watch and fetch streams combined.
const STREAMS_MAX: usize = 256;

/// The `ControlPlane` service.
#[derive(Clone)]
pub struct ControlService {
    events: DriverHandle,
    registry: Arc<RunRegistry>,
    blobs: BlobStore,
    reports: Arc<details::ReportReader>,
    caveats: Arc<caveats::CaveatReader>,
    watchers: RunWatchers,
    health: watch_channel::Receiver<StoreHealth>,
    unwritten: watch_channel::Receiver<WriteErrors>,
    failure_warnings: watch_channel::Receiver<FailureWarnings>,
    url: CoordinatorUrl,
    submissions: Option<RunSubmitter>,
    comparisons: Arc<ComparisonStore>,
    streams: Arc<Semaphore>,
    activity: RequestTracker,
    metrics: Arc<ServerMetrics>,
}

impl ControlService {
    /// Creates the service for a server at `url`. It accepts new runs only if the server has `submissions`.
    pub fn new(server: &CoordinatorServer, blobs: BlobStore, url: CoordinatorUrl) -> Self {
        Self {
            events: server.events.clone(),
            registry: Arc::clone(&server.registry),
            blobs: blobs.clone(),
            reports: Arc::new(details::ReportReader::new(blobs)),
            caveats: Arc::default(),
            watchers: server.watchers.clone(),
            health: server.health.clone(),
            unwritten: server.unwritten.clone(),
            failure_warnings: server.failure_warnings.clone(),
            url,
            submissions: server.submissions.clone(),
            comparisons: Arc::clone(&server.comparisons),
            streams: Arc::new(Semaphore::new(STREAMS_MAX)),
            activity: server.activity.clone(),
            metrics: Arc::clone(&server.metrics),
        }
    }

    /// Reads the core's durable state, falling back to its in-memory state while the store is failing.
    async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Coordinator, EventTime) -> T + Send + 'static,
    ) -> Result<T, Status> {
        // The store itself learns of a full disk only at its next commit.
        let is_well = *self.health.borrow() == StoreHealth::Well;
        if is_well && !self.metrics.store_fails() {
            return query(&self.events, read).await;
        }
        in_time(self.events.look(read)).await
    }

    async fn status(&self, run: RunId) -> Result<v1::RunStatus, Status> {
        let view = self.read(move |core, now| core.run_view(now, run)).await?;
        let view = view.ok_or_else(|| unknown(run))?;

        let mut statuses = self.with_comparisons(vec![view]).await?;
        statuses.pop().ok_or_else(|| unknown(run))
    }

    /// The stored state of a run.
    async fn view(&self, run: RunId) -> Result<RunView, Status> {
        let view = query(&self.events, move |core, now| core.run_view(now, run)).await?;
        view.ok_or_else(|| unknown(run))
    }

    /// Converts a run's status to its wire form.
    fn status_of(&self, view: &RunView) -> v1::RunStatus {
        let run = view.run();
        let unwritten = self.unwritten.borrow().get(&run).cloned();
        let dir = self.registry.dir_of(run).unwrap_or_default();
        let subdirectory = self.registry.entry(run).map(|entry| entry.name.clone());
        let failure_warning = self
            .failure_warnings
            .borrow()
            .get(&run)
            .cloned()
            .unwrap_or_default();

        let mut status = v1::RunStatus {
            unwritten: status::cut(unwritten.unwrap_or_default()),
            subdirectory,
            failure_warning: failure_warning.text,
            failure_topic: failure_warning.topic,
            ..status::run_to_wire(view, &dir.to_string_lossy(), Some(&self.url))
        };

        // Busy slots and lost workers only follow from a state that cannot be saved.
        let is_finished = view.state.is_over() && view.reports_written;
        if !is_finished && let StoreHealth::Failing { message, .. } = &*self.health.borrow() {
            status.waits.clear();
            status.warnings = vec![status::unsaved_warning(message)];
        }
        status
    }

    /// Waits until the reports of a finished or paused run are written, or [`REPORTS_WAIT_MAX`] has passed.
    async fn wait_for_reports(&self, run: RunId) -> Result<(), Status> {
        let started = tokio::time::Instant::now();
        loop {
            let view = self.view(run).await?;
            let is_written = view.reports_written || view.state == RunState::Active;
            if is_written || started.elapsed() >= REPORTS_WAIT_MAX {
                return Ok(());
            }
            tokio::time::sleep(REPORTS_CHECK_INTERVAL).await;
        }
    }

    /// Acquires a permit for one more stream.
    fn stream_permit(&self) -> Result<OwnedSemaphorePermit, Status> {
        Arc::clone(&self.streams).try_acquire_owned().map_err(|_| {
            Status::resource_exhausted(
                Diagnostic::new(format!(
                    "{STREAMS_MAX} clients are already watching or fetching runs"
                ))
                .hint("try again later"),
            )
        })
    }
}

/// Queries the core with a timeout. See [`DriverHandle::query`].
pub(crate) async fn query<T: Send + 'static>(
    events: &DriverHandle,
    query: impl FnOnce(&Coordinator, EventTime) -> T + Send + 'static,
) -> Result<T, Status> {
    in_time(events.query(query)).await
}

/// Sends an event to the core. Later queries see its effect.
pub(crate) async fn send(events: &DriverHandle, event: Event) -> Result<(), Status> {
    in_time(async { events.send(event).await.then_some(()) }).await
}

/// Waits for the driver's response, with a timeout. `answer` yields `None` if the driver has stopped.
async fn in_time<T>(answer: impl Future<Output = Option<T>>) -> Result<T, Status> {
    let answer = tokio::time::timeout(CORE_TIMEOUT, answer).await;
    answer.map_err(|_| failing())?.ok_or_else(stopping)
}

/// Waits for a task to finish. If the task panics, returns an internal error.
async fn joined<T>(task: JoinHandle<T>) -> Result<T, Status> {
    task.await.map_err(|error| Status::internal(error.to_string()))
}

fn stopping() -> Status {
    Status::unavailable(
        Diagnostic::new("the coordinator is stopping").hint("its runs resume when it is started again"),
    )
}

fn failing() -> Status {
    Status::unavailable(
        Diagnostic::new(
            "the coordinator cannot save its state at the moment, and answers no requests until it can",
        )
        .hint("`coordinator health` shows the reason; try again when that is fixed"),
    )
}

fn unknown(run: RunId) -> Status {
    Status::not_found(
        Diagnostic::new(format!("no run {run}")).hint("list the runs with `coordinator status`"),
    )
}

/// Reads the limits of a request, in which 0 stands for none.
fn call_limits(requests_per_minute: u64, tokens_per_minute: u64, connections: u64) -> CallLimits {
    let limit = |value: u64| NonZeroU32::new(value.try_into().unwrap_or(u32::MAX));
    CallLimits {
        requests_per_minute: limit(requests_per_minute),
        tokens_per_minute: limit(tokens_per_minute),
        connections: limit(connections),
    }
}

fn parse_run_id(fields: FieldReader, run: &bytes::Bytes) -> Result<RunId, Status> {
    Ok(RunId(fields.uuid("run", run).map_err(invalid)?))
}

#[tonic::async_trait]
impl control_plane_server::ControlPlane for ControlService {
    type WatchRunStream = OutgoingStream<v1::RunUpdate>;
    type FetchStream = OutgoingStream<v1::FileChunk>;

    async fn submit(&self, request: Request<v1::SubmitRequest>) -> Result<Response<v1::SubmitReply>, Status> {
        let _busy = self.activity.begin();
        let Some(submissions) = &self.submissions else {
            return Err(Status::failed_precondition(
                Diagnostic::new("this coordinator belongs to a `coordinator run` and accepts no other runs")
                    .hint("start one that does with `coordinator start`"),
            ));
        };

        let fields = FieldReader::new("SubmitRequest");
        let owner = owners::caller(&request, fields, &request.get_ref().user)?;
        let run = parse_run_id(fields, &request.get_ref().run)?;
        let reply = submissions.submit(request.into_inner(), owner).await?;

        self.stop_outdated_comparisons(run).await?;
        Ok(Response::new(reply))
    }

    async fn resolve_run(
        &self,
        request: Request<v1::ResolveRunRequest>,
    ) -> Result<Response<v1::ResolveRunReply>, Status> {
        let _busy = self.activity.begin();
        owners::resolve(self, request).await.map(Response::new)
    }

    async fn list_runs(
        &self,
        request: Request<v1::ListRunsRequest>,
    ) -> Result<Response<v1::ListRunsReply>, Status> {
        let _busy = self.activity.begin();
        listing::page(self, request).await.map(Response::new)
    }

    async fn get_run(&self, request: Request<v1::GetRunRequest>) -> Result<Response<v1::RunStatus>, Status> {
        let _busy = self.activity.begin();
        let run = parse_run_id(FieldReader::new("GetRunRequest"), &request.into_inner().run)?;
        self.status(run).await.map(Response::new)
    }

    async fn get_run_details(
        &self,
        request: Request<v1::GetRunDetailsRequest>,
    ) -> Result<Response<v1::RunDetails>, Status> {
        // This request does not count as activity: an open web page must not delay the exit of a finished coordinator.
        details::run_details(self, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn watch_run(
        &self,
        request: Request<v1::WatchRunRequest>,
    ) -> Result<Response<Self::WatchRunStream>, Status> {
        let caller = request.extensions().get::<AuthenticatedCaller>().cloned();
        let run = parse_run_id(FieldReader::new("WatchRunRequest"), &request.into_inner().run)?;
        let _samples = self.events.load(run).await?;

        let updates = watch::watch(self.clone(), run).await?;
        let updates = updates.take_until(AuthenticatedCaller::revoked(caller));
        Ok(Response::new(Box::pin(updates)))
    }

    async fn cancel(&self, request: Request<v1::CancelRequest>) -> Result<Response<v1::RunStatus>, Status> {
        let _busy = self.activity.begin();
        changes::cancel(self, request).await.map(Response::new)
    }

    async fn retry(&self, request: Request<v1::RetryRequest>) -> Result<Response<v1::RetryReply>, Status> {
        let _busy = self.activity.begin();
        changes::retry(self, request).await.map(Response::new)
    }

    async fn pause(&self, request: Request<v1::PauseRequest>) -> Result<Response<v1::RunStatus>, Status> {
        let _busy = self.activity.begin();
        changes::pause(self, request).await.map(Response::new)
    }

    async fn resume(&self, request: Request<v1::ResumeRequest>) -> Result<Response<v1::RunStatus>, Status> {
        let _busy = self.activity.begin();
        changes::resume(self, request).await.map(Response::new)
    }

    async fn set_priority(
        &self,
        request: Request<v1::SetPriorityRequest>,
    ) -> Result<Response<v1::RunStatus>, Status> {
        let _busy = self.activity.begin();
        changes::set_priority(self, request).await.map(Response::new)
    }

    async fn list_problems(
        &self,
        request: Request<v1::ListProblemsRequest>,
    ) -> Result<Response<v1::ListProblemsReply>, Status> {
        let _busy = self.activity.begin();
        let run = parse_run_id(FieldReader::new("ListProblemsRequest"), &request.get_ref().run)?;
        let _samples = self.events.load(run).await?;

        let views = query(&self.events, move |core, now| {
            core.run_view(now, run).map(|_| core.problem_views(run))
        });
        let views = views.await?.ok_or_else(|| unknown(run))?;
        let problems = views.iter().map(explain::problem_to_wire).collect();
        Ok(Response::new(v1::ListProblemsReply { problems }))
    }

    async fn explain(
        &self,
        request: Request<v1::ExplainRequest>,
    ) -> Result<Response<v1::ExplainReply>, Status> {
        let _busy = self.activity.begin();
        let reply = explain::explain(self, request.into_inner()).await;
        reply.map(Response::new)
    }

    async fn drain(&self, request: Request<v1::DrainRequest>) -> Result<Response<v1::WorkerStatus>, Status> {
        let _busy = self.activity.begin();
        workers::drain(self, request).await.map(Response::new)
    }

    async fn remove_worker(
        &self,
        request: Request<v1::RemoveWorkerRequest>,
    ) -> Result<Response<v1::RemoveWorkerReply>, Status> {
        let _busy = self.activity.begin();
        workers::remove(self, request).await.map(Response::new)
    }

    async fn delete_run(
        &self,
        request: Request<v1::DeleteRunRequest>,
    ) -> Result<Response<v1::DeleteRunReply>, Status> {
        let busy = self.activity.begin();
        let run = parse_run_id(FieldReader::new("DeleteRunRequest"), &request.get_ref().run)?;
        self.authorize(&request, run, RunAction::Control)?;

        let request = request.into_inner();
        let Some(submissions) = self.submissions.clone() else {
            return Err(Status::failed_precondition(
                "this coordinator belongs to a `coordinator run`, which cannot be deleted while it is in \
                 progress",
            ));
        };
        let results = if request.with_results {
            ResultRetention::RemoveResults
        } else {
            ResultRetention::KeepResults
        };

        let control = self.clone();
        // Use a separate task, so that the deletion completes even if the client disconnects.
        let deleted = tokio::spawn(async move {
            let _busy = busy;
            let reply = deletion::delete(&control, &submissions, run, request.force, results).await?;

            let comparisons = control.comparisons.lock().await;
            comparisons.note_deletion(run, &control.registry).await?;
            Ok(reply)
        });
        joined(deleted).await?.map(Response::new)
    }

    async fn list_workers(
        &self,
        _: Request<v1::ListWorkersRequest>,
    ) -> Result<Response<v1::ListWorkersReply>, Status> {
        let _busy = self.activity.begin();
        let reading = self.read(|core, now| (core.worker_views(now), core.waiting_check_count()));
        let (views, waiting_check_count) = reading.await?;

        Ok(Response::new(v1::ListWorkersReply {
            workers: views.into_iter().map(status::worker_to_wire).collect(),
            checks_waiting_n: waiting_check_count as u64,
        }))
    }

    async fn check_workers(
        &self,
        request: Request<v1::CheckWorkersRequest>,
    ) -> Result<Response<v1::CheckWorkersReply>, Status> {
        let _busy = self.activity.begin();
        checks::check_workers(self, request).await.map(Response::new)
    }

    async fn inspect_run(
        &self,
        request: Request<v1::InspectRunRequest>,
    ) -> Result<Response<v1::InspectRunReply>, Status> {
        let _busy = self.activity.begin();
        let run = parse_run_id(FieldReader::new("InspectRunRequest"), &request.get_ref().run)?;
        checks::inspect_run(self, run).await.map(Response::new)
    }

    async fn note_repeat(
        &self,
        request: Request<v1::NoteRepeatRequest>,
    ) -> Result<Response<v1::RunStatus>, Status> {
        let _busy = self.activity.begin();
        changes::note_repeat(self, request).await.map(Response::new)
    }

    async fn submit_comparison(
        &self,
        request: Request<v1::SubmitComparisonRequest>,
    ) -> Result<Response<v1::SubmitComparisonReply>, Status> {
        let _busy = self.activity.begin();
        comparisons::submit(self, request).await.map(Response::new)
    }

    async fn get_comparison(
        &self,
        request: Request<v1::GetComparisonRequest>,
    ) -> Result<Response<v1::GetComparisonReply>, Status> {
        let _busy = self.activity.begin();
        comparisons::find(self, request).await.map(Response::new)
    }

    async fn health(&self, _: Request<v1::HealthRequest>) -> Result<Response<v1::HealthReply>, Status> {
        // This request does not count as activity: monitoring must not delay the exit of a finished coordinator.
        let trouble = self.metrics.trouble().await;
        let trouble = status::cut(trouble.map(|trouble| trouble.to_string()).unwrap_or_default());
        Ok(Response::new(v1::HealthReply { trouble }))
    }

    async fn fetch(&self, request: Request<v1::FetchRequest>) -> Result<Response<Self::FetchStream>, Status> {
        let request = request.into_inner();
        let run = parse_run_id(FieldReader::new("FetchRequest"), &request.run)?;
        self.wait_for_reports(run).await?;

        let dir = self.registry.dir_of(run).ok_or_else(|| unknown(run))?;
        let guards = (self.stream_permit()?, self.activity.begin());
        let files = fetch::files(dir, request, guards).await?;
        Ok(Response::new(Box::pin(files)))
    }
}

#[cfg(test)]
mod tests;

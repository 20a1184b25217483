//! The gRPC services: `Link` for workers (here), `Blobs` (`rpc::blobs`), and `ControlPlane` for clients (`rpc::control`).
//!
//! Worker messages become events for the driver. Any large values in a message are first stored as blobs, so that an
//! event only refers to durable values. The services make no decisions about runs.

mod blobs;
mod control;
mod uploads;

use std::collections::BTreeSet;
use std::fmt;
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use prost::Message;
use roundhouse_core::{Event, LinkId};
use roundhouse_proto::link::{CoordMsg, Hello, JobResult, WorkerMsg};
use roundhouse_proto::protocol::{CallerKind, PeerRelease};
use roundhouse_proto::wire::{GRANTS_MAX, WIRE_INLINE_MAX, v1};
use roundhouse_proto::{
    CoordinatorId, EvaluationReport, GenerationOutcome, KeyRefusal, Payload, Remark, RunId, SessionEvent,
    Work,
};
use roundhouse_runtime::backoff::Backoff;
use roundhouse_runtime::protocol;
use roundhouse_runtime::rpc::{invalid, link_server};
use roundhouse_storage::blobs::{BlobError, BlobStore, fits_record};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};
use tracing::Instrument;

use self::blobs::PartialUploads;
use crate::ConnectionGuard;
use crate::auth::AuthenticatedCaller;
use crate::driver::{DriverHandle, WorkerLinks};
use crate::samples::SampleHold;
use crate::state_health::BlobErrors;

pub(crate) use self::blobs::blocking;
pub use self::blobs::{BlobService, BlobTraffic};
pub use self::control::{
    ControlService, RUN_DIR_PREFIX, RequestTracker, RunSubmitter, SPEC_BYTES_MAX, blobs_of,
    damaged_run_to_wire, deleted_runs, finish_deletion, keep_usage, only_rounds_left, remove_results,
    run_to_wire, warning,
};
pub(crate) use self::control::{query, send};

const LOG_TARGET: &str = "roundhouse_coordinator::server::rpc";

/// The timeout for the first message on a link.
const HELLO_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a worker has to read the remaining messages of a closed link.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum length, in characters, of a failure reason or similar text when it is stored.
const REASON_CHARS_MAX: usize = 600;
/// The maximum stored size, in bytes, of a call's remarks, and of a session's patches. Excess entries are dropped, so that
/// the list fits in one record together with the event's other values.
const NOTES_BYTES_MAX: usize = 1_920;
/// The same for a session's patches and notes together.
const OUTCOME_LISTS_BYTES_MAX: usize = 2 * NOTES_BYTES_MAX;
/// The maximum combined size of a call's parameters, system message and reported model, in bytes of JSON. Up to this
/// size, they fit in a record alongside the other inline values.
const REQUEST_BYTES_MAX: usize = 700;
/// The maximum size of a role's name in a record. Every name that a worker accepts fits.
const ROLE_JSON_MAX: usize = 130;
/// The maximum size, in bytes, of a call's parameters when encoded as a JSON string. Escaping at most doubles the size
/// of a compact JSON object, and adds two quotes.
const PARAMETERS_JSON_MAX: usize = 2 * roundhouse_proto::wire::PARAMETERS_MAX_BYTES + 2;
/// The part of that size that is kept for a system fingerprint and its key. Real parameters need far fewer escapes.
const FINGERPRINT_JSON_MAX: usize = 90;
/// The maximum number of messages per link whose large values are stored concurrently. Syncing many files together is
/// much faster than syncing them one by one.
const MESSAGES_AT_ONCE: usize = 16;
/// The delays before retrying a failed disk write. The longest is shorter than the timeout after which a silent worker
/// is considered lost.
const DISK_BACKOFF: Backoff = Backoff {
    first: Duration::from_millis(100),
    longest: Duration::from_secs(3),
};
/// The maximum size, in bytes, of a message that carries several jobs. A single job stays well below the worker's 4 MiB
/// message limit, even with a full transcript.
const JOBS_BYTES_MAX: usize = 1 << 20;

/// The `Link` service.
#[derive(Clone)]
pub struct LinkService {
    /// The id of this coordinator.
    pub id: CoordinatorId,
    /// The handle for sending events to the driver.
    pub events: DriverHandle,
    /// The open links.
    pub links: WorkerLinks,
    /// The blob store, for large values.
    pub blobs: BlobStore,
    /// The interrupted uploads. They are deleted if their disk space is needed to store a large value.
    pub partial_uploads: PartialUploads,
    pub(crate) blob_errors: BlobErrors,
}

type OutgoingStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

#[tonic::async_trait]
impl link_server::Link for LinkService {
    type LinkStream = OutgoingStream<v1::CoordMsg>;

    async fn link(
        &self,
        request: Request<Streaming<v1::WorkerMsg>>,
    ) -> Result<Response<Self::LinkStream>, Status> {
        let caller = request.extensions().get::<AuthenticatedCaller>().cloned();
        let connection = request.extensions().get::<ConnectionGuard>().cloned();
        let mut incoming = request.into_inner();

        let first = tokio::time::timeout(HELLO_TIMEOUT, incoming.message())
            .await
            .map_err(|_| Status::deadline_exceeded("expected a hello message first, received nothing"))??
            .ok_or_else(|| Status::invalid_argument("expected a hello message first"))?;
        // Check the protocol first, because the rest of another release's message may be unreadable.
        if let Some(v1::worker_msg::Msg::Hello(hello)) = &first.msg {
            check_protocol(hello)?;
        }
        let WorkerMsg::Hello(hello) = WorkerMsg::try_from(first).map_err(invalid)? else {
            return Err(Status::invalid_argument("expected a hello message first"));
        };

        let (link, outgoing, closed) = self.links.open();
        let span = tracing::error_span!(target: LOG_TARGET, "link", %link, worker = %hello.worker);
        span.in_scope(|| tracing::info!(target: LOG_TARGET, name = hello.name, "worker joined"));

        // Use a separate task, because this future is dropped when the worker disconnects, and the link must still be
        // closed.
        let serving = self.clone().serve(link, hello, incoming, closed, caller);
        let all_sent = CancellationToken::new();
        let sending = all_sent.clone().drop_guard();
        let serving = async move {
            serving.await;
            if let Some(connection) = connection {
                close_unless_drained(&connection, &all_sent).await;
            }
        };
        tokio::spawn(serving.instrument(span));

        let id = self.id;
        let blobs = self.blobs.clone();
        let outgoing = ReceiverStream::new(outgoing)
            .map(move |msg| with_packed_programs(with_coordinator(msg, id), &blobs))
            .flat_map(|msg| stream::iter(split(msg)))
            .map(move |msg| {
                // The stream owns the guard, so that dropping the stream cancels `all_sent`.
                let _ = &sending;
                Ok(msg)
            });
        Ok(Response::new(Box::pin(outgoing)))
    }
}

/// Closes the connection of a worker that stays connected but does not read, in order to free its queued messages.
async fn close_unless_drained(connection: &ConnectionGuard, all_sent: &CancellationToken) {
    let drained = tokio::time::timeout(DRAIN_TIMEOUT, all_sent.cancelled()).await;
    if drained.is_err() {
        tracing::info!(target: LOG_TARGET, "closing a connection whose worker does not read");
        connection.close();
    }
}

/// Adds the coordinator's id to a welcome message, because the core does not know the id.
fn with_coordinator(mut msg: CoordMsg, id: CoordinatorId) -> CoordMsg {
    if let CoordMsg::Welcome { coordinator, .. } = &mut msg {
        *coordinator = id;
    }
    msg
}

/// Sends small programs from the pack along with their jobs, which saves the worker a request for each. Only a local
/// run has a pack, and it is normally in the page cache. If a program cannot be read, the worker's request reports why.
fn with_packed_programs(mut msg: CoordMsg, blobs: &BlobStore) -> CoordMsg {
    if let CoordMsg::Jobs(grants) = &mut msg {
        for grant in grants {
            if let Work::Evaluate(work) = &mut grant.work
                && let Payload::Blob(digest) = work.program
                && let Some(program) = blobs.read_packed(&digest, WIRE_INLINE_MAX)
            {
                work.program = Payload::Inline(program);
            }
        }
    }
    msg
}

/// Splits a message with many jobs, so that no message exceeds the worker's size limit.
fn split(msg: CoordMsg) -> Vec<v1::CoordMsg> {
    let CoordMsg::Jobs(jobs) = msg else {
        return vec![msg.into()];
    };
    let message = |grants| v1::CoordMsg {
        msg: Some(v1::coord_msg::Msg::Jobs(v1::Jobs { grants })),
    };

    let mut messages = Vec::with_capacity(1);
    let mut grants = Vec::with_capacity(jobs.len().min(GRANTS_MAX));
    let mut bytes = 0;
    for job in jobs {
        let grant = v1::JobGrant::from(job);
        let grant_bytes = grant.encoded_len();
        let is_full = bytes + grant_bytes > JOBS_BYTES_MAX || grants.len() == GRANTS_MAX;
        if is_full && !grants.is_empty() {
            messages.push(message(std::mem::take(&mut grants)));
            bytes = 0;
        }
        bytes += grant_bytes;
        grants.push(grant);
    }

    messages.push(message(grants));
    messages
}

/// Refuses a worker of another protocol. Unlike the headers of a request, its hello names the release in every version.
fn check_protocol(hello: &v1::Hello) -> Result<(), Status> {
    let release = PeerRelease::new(&hello.build, hello.protocol_max);
    protocol::admit(&release, CallerKind::Worker)
        .inspect_err(|_| tracing::warn!(target: LOG_TARGET, %release, "worker of another release refused"))
}

/// Signals that the link must be closed. The reason has already been logged.
struct CutOff;

/// A worker's message that is ready for the core.
struct PreparedMessage {
    msg: WorkerMsg,
    holds: Vec<SampleHold>,
}

/// Returns the runs that a message can change even if they are over. A late answer adds to the cost, and a worker that
/// reports an ended lease loses its claim to the job.
fn runs_changed_by(msg: &WorkerMsg) -> BTreeSet<RunId> {
    if let WorkerMsg::Session { job, .. } = msg {
        BTreeSet::from([job.run])
    } else if let WorkerMsg::Inventory { running, spooled, .. } = msg {
        running.iter().chain(spooled).map(|held| held.job.run).collect()
    } else {
        BTreeSet::new()
    }
}

impl LinkService {
    async fn serve(
        self,
        link: LinkId,
        hello: Hello,
        incoming: Streaming<v1::WorkerMsg>,
        closed: CancellationToken,
        caller: Option<AuthenticatedCaller>,
    ) {
        let incoming = incoming.take_until(AuthenticatedCaller::revoked(caller));
        self.store_libraries(&hello).await;
        let hello = Box::new(hello);
        let has_joined = self.events.send(Event::Joined { link, hello }).await;

        // If messages are dropped here, the worker resends them when it reconnects.
        let sent_goodbye = has_joined
            && tokio::select! {
                is_goodbye = self.read(link, incoming) => is_goodbye,
                () = closed.cancelled() => false,
            };

        self.links.close(link);
        if has_joined && !sent_goodbye {
            tracing::info!(target: LOG_TARGET, "a worker's connection ended without a goodbye");
            self.events.send(Event::LinkLost { link }).await;
        }
    }

    /// Stores a judge's list of libraries, to which its runs refer. If that fails, they only lack a warning.
    async fn store_libraries(&self, hello: &Hello) {
        let Some(list) = hello.libraries.clone() else {
            return;
        };

        let blobs = self.blobs.clone();
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || blobs.put(list.as_bytes())).await {
            tracing::warn!(target: LOG_TARGET, %error, "cannot store a worker's list of libraries");
        }
    }

    /// Converts messages into events, in arrival order, until the link closes. Returns `true` if the worker sent
    /// `Goodbye`.
    async fn read(&self, link: LinkId, incoming: impl Stream<Item = Result<v1::WorkerMsg, Status>>) -> bool {
        let messages = incoming
            .map(|msg| self.clone().prepare_message(link, msg))
            .buffered(MESSAGES_AT_ONCE);
        let mut messages = std::pin::pin!(messages);

        while let Some(Ok(prepared)) = messages.next().await {
            let Some(PreparedMessage { msg, holds }) = prepared else {
                continue;
            };

            let sent_goodbye = matches!(msg, WorkerMsg::Goodbye { .. });
            if !self.events.send(Event::Received { link, msg }).await {
                return false;
            }
            drop(holds);

            if sent_goodbye {
                return true;
            }
        }
        false
    }

    /// Stores a message's large values and returns the message. Returns `None` if the message needs no further
    /// handling.
    async fn prepare_message(
        self,
        link: LinkId,
        msg: Result<v1::WorkerMsg, Status>,
    ) -> Result<Option<PreparedMessage>, CutOff> {
        let msg = msg.map_err(|status| {
            tracing::debug!(target: LOG_TARGET, %status, "a worker's connection failed");
            CutOff
        })?;
        let msg = WorkerMsg::try_from(msg).map_err(|error| {
            tracing::warn!(target: LOG_TARGET, %error, "invalid message from a worker; closing its connection");
            CutOff
        })?;

        if let WorkerMsg::Hello(_) = msg {
            return Ok(None);
        }
        if let WorkerMsg::Ping { seq } = msg {
            // A ping must not wait for the disk, or the worker would appear unresponsive.
            self.ping(link, seq).await;
            return Ok(None);
        }

        let mut holds = Vec::new();
        for run in runs_changed_by(&msg) {
            // If a finished run is unreadable, its late calls stay unaccounted for.
            holds.extend(self.events.load(run).await.ok());
        }

        let msg = self.store_large_values_with_retry(link, msg).await?;
        Ok(Some(PreparedMessage { msg, holds }))
    }

    /// Passes a worker's ping to the driver. Returns `false` if the driver has stopped.
    async fn ping(&self, link: LinkId, seq: u64) -> bool {
        let msg = WorkerMsg::Ping { seq };
        self.events.send(Event::Received { link, msg }).await
    }

    /// Stores a message's large values durably, retrying indefinitely. If the link were closed instead, each of the
    /// worker's jobs would use up an attempt, so a full disk would soon make all of those jobs fail.
    async fn store_large_values_with_retry(
        &self,
        link: LinkId,
        mut msg: WorkerMsg,
    ) -> Result<WorkerMsg, CutOff> {
        let mut failures: u32 = 0;
        loop {
            let Err(error) = self.store_large_values(&mut msg).await else {
                return Ok(msg);
            };

            self.partial_uploads.make_room();
            self.blob_errors.send_replace(error.to_string());
            failures = failures.saturating_add(1);
            tokio::time::sleep(DISK_BACKOFF.after(failures)).await;
            // Send a ping on the worker's behalf, because its real pings may be queued behind this message. Give up
            // once the driver has stopped.
            if !self.ping(link, 0).await {
                return Err(CutOff);
            }
        }
    }

    /// Loads an evaluation report and checks it with [`fault`]. An unreadable evaluation report would prevent the run's
    /// final reports from being written.
    async fn find_fault(&self, report: Payload, counts: CaseCounts) -> std::io::Result<Option<String>> {
        if fits_record(&report)
            && let Payload::Inline(bytes) = report
        {
            return fault(Ok(bytes), counts);
        }

        let blobs = self.blobs.clone();
        tokio::task::spawn_blocking(move || fault(blobs.load(&report), counts))
            .await
            .map_err(std::io::Error::other)?
    }

    /// Stores large values as blobs, and truncates text that would not fit in a record. Safe to retry after a failure.
    async fn store_large_values(&self, msg: &mut WorkerMsg) -> std::io::Result<()> {
        let mut has_room = true;
        let payloads = match msg {
            WorkerMsg::Session { event, .. } => {
                has_room = trim_session_event(event);
                event.payloads_mut()
            }
            WorkerMsg::Result {
                result:
                    JobResult::Evaluated {
                        report,
                        passed,
                        total,
                        internal_error,
                        ..
                    },
                ..
            } => {
                if internal_error.is_none() {
                    let counts = CaseCounts {
                        passed: *passed,
                        total: *total,
                    };
                    *internal_error = self.find_fault(report.clone(), counts).await?;
                }
                if let Some(error) = internal_error {
                    cut(error);
                }
                vec![report]
            }
            WorkerMsg::Result {
                result: JobResult::Failed { failure, .. },
                ..
            } => {
                cut(&mut failure.message);
                return Ok(());
            }
            WorkerMsg::Nack { reason, .. }
            | WorkerMsg::EndpointUnusable {
                refusal: KeyRefusal { reason, .. },
                ..
            } => {
                cut(reason);
                return Ok(());
            }
            WorkerMsg::CallEnded { end, .. } => {
                if let Some(error) = &mut end.error {
                    cut(error);
                }
                return Ok(());
            }
            WorkerMsg::Hello(_)
            | WorkerMsg::Inventory { .. }
            | WorkerMsg::Credit { .. }
            | WorkerMsg::Ping { .. }
            | WorkerMsg::Started { .. }
            | WorkerMsg::Abandoned { .. }
            | WorkerMsg::Dropped { .. }
            | WorkerMsg::CallWanted { .. }
            | WorkerMsg::CallsProgressed { .. }
            | WorkerMsg::Probed { .. }
            | WorkerMsg::Checked { .. }
            | WorkerMsg::MethodsOffered { .. }
            | WorkerMsg::Goodbye { .. } => return Ok(()),
        };

        for payload in payloads {
            if has_room && fits_record(payload) {
                continue;
            }
            let Payload::Inline(bytes) = payload.clone() else {
                continue;
            };

            let blobs = self.blobs.clone();
            let digest = tokio::task::spawn_blocking(move || blobs.put(&bytes))
                .await
                .map_err(std::io::Error::other)??;
            *payload = Payload::Blob(digest);
        }
        Ok(())
    }
}

/// Shortens the texts of a session event to fit in a record. Returns whether that record also has room for the event's
/// small payloads.
fn trim_session_event(event: &mut SessionEvent) -> bool {
    match event {
        SessionEvent::Said {
            remarks,
            parameters,
            system,
            exchange,
            answered_by,
            role,
            paid_by,
            usage,
            estimated_tokens,
            ..
        } => {
            cut_remarks(remarks, NOTES_BYTES_MAX);
            if usage.is_some() {
                *estimated_tokens = None;
            }
            role.take_if(|role| json_bytes(role) > ROLE_JSON_MAX);
            let mut parameters_max = PARAMETERS_JSON_MAX;
            if let Some(model) = answered_by {
                model.sanitize();
                parameters_max -= FINGERPRINT_JSON_MAX;
            }
            if json_bytes(parameters) > parameters_max {
                parameters.clear();
            }

            let system_bytes = system
                .as_ref()
                .filter(|system| fits_record(system))
                .map_or(0, json_bytes);
            let exchange_bytes = exchange.as_ref().map_or(0, json_bytes);
            let model_bytes = answered_by.as_ref().map_or(0, json_bytes);
            let role_bytes = role.as_ref().map_or(0, json_bytes);
            // The record names the payer twice.
            let payer_bytes = 2 * paid_by.as_ref().map_or(0, json_bytes);
            json_bytes(parameters) + payer_bytes + role_bytes + system_bytes + exchange_bytes + model_bytes
                <= REQUEST_BYTES_MAX
        }
        SessionEvent::Finished(GenerationOutcome { patched, notes, .. }) => {
            cut_list(patched);
            cut_remarks(notes, OUTCOME_LISTS_BYTES_MAX - json_bytes(patched));
            true
        }
        SessionEvent::MethodEnded(ending) => {
            cut(&mut ending.refusal);
            false
        }
        SessionEvent::CallsInFlight { .. }
        | SessionEvent::FilesRead { .. }
        | SessionEvent::TestRequest { .. }
        | SessionEvent::RoundEnd { .. } => true,
    }
}

/// How many of its test cases a program passed.
#[derive(Clone, Copy, PartialEq, Eq)]
struct CaseCounts {
    passed: u32,
    total: u32,
}

impl fmt::Display for CaseCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {} cases passed", self.passed, self.total)
    }
}

/// Returns the reason why an evaluation report is unusable, or `None` if it is readable and its case counts match
/// `counts`.
fn fault(report: Result<Bytes, BlobError>, counts: CaseCounts) -> std::io::Result<Option<String>> {
    let bytes = match report {
        Ok(bytes) => bytes,
        Err(error @ (BlobError::Missing { .. } | BlobError::Damaged { .. })) => {
            return Ok(Some(format!("cannot fetch the worker's report: {error}")));
        }
        Err(error) => return Err(error.into()),
    };
    let report = match EvaluationReport::from_bytes(bytes) {
        Ok(report) => report,
        Err(error) => return Ok(Some(format!("cannot read the worker's report: {error}"))),
    };

    let reported = CaseCounts {
        passed: report.passed(),
        total: u32::try_from(report.cases.len()).unwrap_or(u32::MAX),
    };
    if reported == counts {
        return Ok(None);
    }
    Ok(Some(format!(
        "the worker's report says that {reported}, but its result says that {counts}"
    )))
}

/// Truncates text to fit in a record. Also replaces control characters, which take more space once encoded.
fn cut(text: &mut String) {
    if text.contains(char::is_control) {
        *text = text.replace(char::is_control, " ");
    }
    if let Some((end, _)) = text.char_indices().nth(REASON_CHARS_MAX) {
        text.truncate(end);
    }
}

/// Returns the encoded size of a value in a record, in bytes.
fn json_bytes(value: &impl serde::Serialize) -> usize {
    serde_json::to_vec(value).map_or(0, |json| json.len())
}

/// Drops trailing entries so that the list fits in a record when encoded as JSON.
fn cut_list(texts: &mut Vec<String>) {
    let mut bytes = 0;
    let fits = |text: &&String| {
        bytes += json_bytes(text) + 1;
        bytes <= NOTES_BYTES_MAX
    };
    let kept = texts.iter().take_while(fits).count();
    texts.truncate(kept);
}

/// Shortens a list to `bytes_max` bytes of JSON. It drops free text before any remark that the code reacts to.
fn cut_remarks(remarks: &mut Vec<Remark>, bytes_max: usize) {
    let mut by_importance: Vec<usize> = (0..remarks.len()).collect();
    by_importance.sort_by_key(|&index| matches!(remarks[index], Remark::Other(_)));

    let mut bytes = 0;
    let fits = |&index: &usize| {
        bytes += json_bytes(&remarks[index]) + 1;
        bytes <= bytes_max
    };
    let mut kept: Vec<usize> = by_importance.into_iter().take_while(fits).collect();

    kept.sort_unstable();
    *remarks = kept.into_iter().map(|index| remarks[index].clone()).collect();
}

#[cfg(test)]
mod tests;

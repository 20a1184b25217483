//! The client that CLI commands use to talk to a coordinator. It retries requests while the coordinator is unreachable.
//!
//! [`seen`] validates and sanitises replies before they are printed. The client makes no decisions about runs.

pub mod follow;

pub mod checks;
pub mod comparisons;
pub mod download;
pub mod experiments;
pub mod find;
pub mod listing;
pub(crate) mod live;
pub(crate) mod live_tables;
pub mod local_runs;
pub(crate) mod own_experiment;
pub mod owner;
pub mod run_files;
pub mod run_status;
pub mod seen;
pub mod snapshot;
pub(crate) mod stored_runs;
pub mod transfer;
pub mod upload;

#[cfg(test)]
pub(crate) use self::tests::fake;

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context;
use roundhouse_proto::diagnostic::{Diagnose, Diagnostic};
use roundhouse_proto::protocol::{self, CallerKind, PeerRelease};
use roundhouse_proto::wire::{WireError, v1};
use roundhouse_proto::{CancelCause, RunId};
use roundhouse_runtime::CoordinatorAccess;
pub use roundhouse_runtime::access::AccessOptions;
use roundhouse_runtime::access::{AccessError, AuthenticatedChannel, refusal};
use roundhouse_runtime::backoff::Backoff;
use roundhouse_runtime::rpc::blobs_client::BlobsClient;
pub use roundhouse_runtime::rpc::control_plane_client::ControlPlaneClient;
use tonic::{Code, Response, Status};

use crate::console::messages::warning;
use roundhouse_text::line::hinted_lines;
use seen::{SeenRun, SeenWorker};

/// The commands that a coordinator's errors suggest, and that connect to it.
const HINTED_COMMANDS: [&str; 5] = ["status", "workers", "cancel", "drain", "runs delete"];
/// How long to keep retrying a coordinator that has never responded, since it might still be starting.
const FIRST_CONTACT: Duration = Duration::from_secs(2);
/// How long to keep retrying a coordinator that has responded before, since it might be restarting.
const RESTART_MAX: Duration = Duration::from_secs(60);
/// How long the coordinator may take to respond to a request, or to accept the next chunk of a streaming request.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum delay between retries.
pub const PAUSE_MAX: Duration = Duration::from_secs(3);
/// The backoff between retries.
const BACKOFF: Backoff = Backoff {
    first: Duration::from_millis(100),
    longest: PAUSE_MAX,
};
/// The maximum length, in characters, of an error message and of each of its hints.
const MESSAGE_CHARS_MAX: usize = 1_000;
/// The maximum size of a reply. It is large enough for the longest possible list of runs with all their warnings.
const ANSWER_BYTES_MAX: usize = 64 << 20;

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
#[error("{}", self.diagnostic())]
pub enum ClientError {
    /// No coordinator responds at this address.
    OutOfReach {
        /// The coordinator's address.
        address: String,
    },
    /// The coordinator cannot handle the request at the moment.
    NotNow {
        /// The coordinator's message, sanitised.
        message: String,
    },
    /// The coordinator rejected the request.
    Refused {
        /// The status code.
        code: Code,
        /// The coordinator's message, sanitised.
        message: String,
    },
    /// The reply is invalid.
    Answer(#[from] WireError),
}

impl Diagnose for ClientError {
    fn diagnostic(&self) -> Diagnostic {
        match self {
            Self::OutOfReach { address } => {
                Diagnostic::new(format!("cannot reach a coordinator at {address}")).hint(
                    "start one on this machine with `coordinator start`, or give the address of another \
                     one with `--coordinator ADDRESS` or `ROUNDHOUSE_COORDINATOR`",
                )
            }
            Self::NotNow { message } | Self::Refused { message, .. } => Diagnostic::new(message),
            Self::Answer(_) => Diagnostic::new("read the coordinator's answer"),
        }
    }
}

/// A connection to a coordinator. It connects on the first request and reconnects after a disconnect.
#[derive(Debug)]
pub struct CoordinatorConnection {
    access: CoordinatorAccess,
    control: AuthenticatedChannel,
    /// A separate connection, so that blob transfers do not delay other requests.
    blobs: AuthenticatedChannel,
    /// Whether the coordinator has ever responded to this client.
    reached: AtomicBool,
}

impl CoordinatorConnection {
    /// Creates a client for the coordinator specified in `args`, and prints any warnings about those options. Must be
    /// called within a Tokio runtime.
    ///
    /// # Errors
    /// Fails if a file that the options refer to is unreadable or invalid.
    pub fn new(options: &AccessOptions) -> Result<Self, AccessError> {
        let (access, warnings) = CoordinatorAccess::from_options(options)?;
        for text in &warnings {
            warning!("{text}");
        }
        Ok(Self::from_access(access))
    }

    /// Creates a client from `access`. Must be called within a Tokio runtime.
    pub fn from_access(access: CoordinatorAccess) -> Self {
        Self {
            control: access.channel(),
            blobs: access.upload_channel(),
            access,
            reached: AtomicBool::new(false),
        }
    }

    /// Creates a client for a task of the coordinator itself, which reaches its services through `channel`.
    pub fn from_channel(channel: AuthenticatedChannel) -> Self {
        let (access, _) =
            CoordinatorAccess::from_options(&AccessOptions::default()).expect("no file is read");
        Self {
            access,
            control: channel.clone(),
            blobs: channel,
            reached: AtomicBool::new(true),
        }
    }

    /// Returns the command line that runs `subcommand` against the same coordinator, for use in hints.
    pub fn command(&self, subcommand: &str) -> String {
        match self.access.flags() {
            "" => format!("coordinator {subcommand}"),
            flags => format!("coordinator {subcommand} {flags}"),
        }
    }

    /// Completes the commands that a coordinator's message suggests. The coordinator does not know how this client
    /// reaches it.
    pub fn with_own_flags(&self, message: &str) -> String {
        let is_hinted = |words: &str| HINTED_COMMANDS.iter().any(|name| words.starts_with(name));
        let parts: Vec<String> = message
            .split('`')
            .map(|part| match part.strip_prefix("coordinator ") {
                Some(words) if is_hinted(words) => self.command(words),
                _ => part.to_owned(),
            })
            .collect();
        parts.join("`")
    }

    /// Returns the coordinator's address, for use in messages.
    pub fn address(&self) -> &CoordinatorAccess {
        &self.access
    }

    /// Returns a `ControlPlane` service client for one request.
    pub fn control(&self) -> ControlPlaneClient<AuthenticatedChannel> {
        ControlPlaneClient::new(self.control.clone()).max_decoding_message_size(ANSWER_BYTES_MAX)
    }

    /// Returns a `Blobs` service client for one request.
    pub fn blobs(&self) -> BlobsClient<AuthenticatedChannel> {
        BlobsClient::new(self.blobs.clone())
    }

    /// Calls a method of the `ControlPlane` service, retrying as [`Self::request`] does.
    ///
    /// # Errors
    /// Same as [`Self::request`].
    pub async fn call<Request: Clone, Reply>(
        &self,
        method: impl AsyncFn(
            &mut ControlPlaneClient<AuthenticatedChannel>,
            Request,
        ) -> Result<Response<Reply>, Status>,
        request: Request,
    ) -> Result<Reply, ClientError> {
        self.request(|| async { method(&mut self.control(), request.clone()).await })
            .await
    }

    /// Sends a request, retrying transient failures for as long as the coordinator might need to start or restart.
    ///
    /// # Errors
    /// Fails if the coordinator rejects the request or stays unreachable.
    pub async fn request<T, Reply>(&self, make_request: impl FnMut() -> Reply) -> Result<T, ClientError>
    where
        Reply: Future<Output = Result<Response<T>, Status>>,
    {
        self.request_streaming(&ChunkCounter::default(), make_request)
            .await
    }

    /// Like [`Self::request`], but for a long streaming request. The request does not time out while it keeps making
    /// progress.
    ///
    /// # Errors
    /// Same as [`Self::request`].
    pub async fn request_streaming<T, Reply>(
        &self,
        progress: &ChunkCounter,
        mut make_request: impl FnMut() -> Reply,
    ) -> Result<T, ClientError>
    where
        Reply: Future<Output = Result<Response<T>, Status>>,
    {
        let mut tries = RetryState::default();
        loop {
            let begun = Instant::now();
            let pieces_before = progress.pieces();
            let attempt = self.request_streaming_once(progress, ANSWER_TIMEOUT, make_request());
            let error = match attempt.await {
                Err(error) if error.is_transient() => error,
                result => return result,
            };

            let patience = if self.reached.load(Ordering::Relaxed) {
                RESTART_MAX
            } else {
                FIRST_CONTACT
            };
            let moved_since = (progress.pieces() != pieces_before).then_some(begun);
            match tries.next(moved_since, Instant::now(), patience) {
                Some(pause) => tokio::time::sleep(pause).await,
                None => return Err(error),
            }
        }
    }

    /// Sends a request without retrying.
    ///
    /// # Errors
    /// Fails if the coordinator rejects the request or is unreachable.
    pub async fn request_once<T>(
        &self,
        pending_request: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, ClientError> {
        self.request_streaming_once(&ChunkCounter::default(), ANSWER_TIMEOUT, pending_request)
            .await
    }

    async fn request_streaming_once<T>(
        &self,
        progress: &ChunkCounter,
        standstill_max: Duration,
        pending_request: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, ClientError> {
        let mut pending_request = std::pin::pin!(pending_request);
        loop {
            let before = progress.pieces();
            match tokio::time::timeout(standstill_max, &mut pending_request).await {
                Ok(Ok(answer)) => {
                    self.reached.store(true, Ordering::Relaxed);
                    return Ok(answer.into_inner());
                }
                Ok(Err(status)) => {
                    let error = self.error(&status);
                    if !matches!(error, ClientError::OutOfReach { .. }) {
                        self.reached.store(true, Ordering::Relaxed);
                    }
                    return Err(error);
                }
                Err(_) if progress.pieces() != before => {}
                Err(_) => {
                    return Err(ClientError::OutOfReach {
                        address: self.access.to_string(),
                    });
                }
            }
        }
    }

    /// Converts a gRPC status to a client error.
    pub fn error(&self, status: &Status) -> ClientError {
        let address = self.access.to_string();
        tracing::debug!(%status, "the coordinator refused the request");

        // Only a status created by the local transport has a source. A status sent by the coordinator has none.
        let is_local = std::error::Error::source(status).is_some();
        if is_local {
            return match refusal(status) {
                Some(message) => ClientError::Refused {
                    code: status.code(),
                    message,
                },
                None => ClientError::OutOfReach { address },
            };
        }

        let message = || self.with_own_flags(&hinted_lines(status.message(), MESSAGE_CHARS_MAX));
        match status.code() {
            // A proxy may return `Unavailable` without a message.
            Code::Unavailable if status.message().is_empty() => ClientError::OutOfReach { address },
            Code::Unavailable | Code::ResourceExhausted | Code::Aborted => {
                ClientError::NotNow { message: message() }
            }
            // Every later coordinator would have checked the protocol before it looked for the method.
            code @ Code::Unimplemented => ClientError::Refused {
                code,
                message: protocol::refusal(&PeerRelease::Unnamed, &PeerRelease::own(), CallerKind::Client)
                    .into(),
            },
            code => ClientError::Refused {
                code,
                message: message(),
            },
        }
    }

    /// Returns a run's status, or `None` if the coordinator does not know the run.
    ///
    /// # Errors
    /// Same as [`Self::request`].
    pub async fn run(&self, run: RunId) -> Result<Option<SeenRun>, ClientError> {
        let request = v1::GetRunRequest { run: run.into() };
        match self.call(ControlPlaneClient::get_run, request).await {
            Ok(status) => Ok(Some(status.try_into()?)),
            Err(ClientError::Refused {
                code: Code::NotFound, ..
            }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Cancels a run, and returns its new status.
    pub(crate) async fn cancel(
        &self,
        run: RunId,
        reason: &str,
        cause: CancelCause,
    ) -> Result<SeenRun, ClientError> {
        let request = v1::CancelRequest {
            run: run.into(),
            reason: reason.to_owned(),
            cause: v1::CancelCause::from(cause).into(),
        };
        Ok(self.call(ControlPlaneClient::cancel, request).await?.try_into()?)
    }

    /// Reopens the samples of `run` that were cancelled or have an error, and returns their number.
    pub(crate) async fn retry(&self, run: RunId) -> Result<u64, ClientError> {
        let request = v1::RetryRequest { run: run.into() };
        Ok(self.call(ControlPlaneClient::retry, request).await?.problems_n)
    }

    /// Lists the workers, sorted by name.
    ///
    /// # Errors
    /// Same as [`Self::request`].
    pub async fn workers(&self) -> Result<Vec<SeenWorker>, ClientError> {
        let (workers, _) = self.workers_and_checks().await?;
        Ok(workers)
    }

    /// Lists the workers, and counts the checks that wait for a generation worker.
    ///
    /// # Errors
    /// Same as [`Self::request`].
    pub async fn workers_and_checks(&self) -> Result<(Vec<SeenWorker>, u64), ClientError> {
        let reply = self
            .call(ControlPlaneClient::list_workers, v1::ListWorkersRequest {})
            .await?;
        let check_count = reply.checks_waiting_n;
        Ok((seen::workers(reply)?, check_count))
    }
}

/// The retry state of one request.
#[derive(Debug, Default)]
struct RetryState {
    /// The time of the first failure. It is reset after a long attempt that made progress, so that a slow transfer does
    /// not use up the time allowed for retries.
    failing_since: Option<Instant>,
    failed_count: u32,
}

impl RetryState {
    /// Returns the delay before retrying a failed attempt, or `None` once attempts have been failing for longer than
    /// `patience`. `moved_since` is the attempt's start time, and is set only if the attempt made progress.
    fn next(&mut self, moved_since: Option<Instant>, now: Instant, patience: Duration) -> Option<Duration> {
        if moved_since.is_some_and(|begun| now.duration_since(begun) >= RESTART_MAX) {
            *self = Self::default();
        }

        let failing_since = *self.failing_since.get_or_insert(now);
        self.failed_count += 1;
        let pause = BACKOFF.after(self.failed_count);
        (now.duration_since(failing_since) + pause <= patience).then_some(pause)
    }
}

/// Counts the chunks that a streaming request has sent. Clones share the counter.
#[derive(Clone, Debug, Default)]
pub struct ChunkCounter(Arc<AtomicU64>);

impl ChunkCounter {
    /// Records that one more chunk was sent.
    pub fn record_chunk(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    fn pieces(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl ClientError {
    /// Whether a retry might succeed.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::OutOfReach { .. } | Self::NotNow { .. } => true,
            Self::Refused { .. } | Self::Answer(_) => false,
        }
    }
}

/// Runs a future on a new runtime.
///
/// # Errors
/// Fails if the runtime cannot be started or the future fails.
pub fn block_on<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    block_on_with(tokio::runtime::Runtime::new(), work)
}

/// Like [`block_on`], for a server after which the process exits.
///
/// The runtime is never shut down. Its blocking threads may still wait for a timer, and would panic without it.
///
/// # Errors
/// Fails if the runtime cannot be started or the future fails.
pub fn serve_until_exit<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let runtime = tokio::runtime::Runtime::new().context("start the runtime")?;
    std::mem::ManuallyDrop::new(runtime).block_on(work)
}

/// Waits for `work` in a synchronous function that runs within [`block_on`].
pub fn wait_for<T>(work: impl Future<Output = T>) -> T {
    tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(work))
}

/// Like [`block_on`], with the given runtime.
///
/// # Errors
/// Fails if the runtime could not be created, or if `work` fails.
pub fn block_on_with<T>(
    runtime: std::io::Result<tokio::runtime::Runtime>,
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    let runtime = runtime.context("start the runtime")?;
    let result = runtime.block_on(work);
    // Do not wait for blocking tasks that are still running.
    runtime.shutdown_background();
    result
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    pub(crate) mod fake;

    use roundhouse_runtime::CoordinatorAddress;
    use tokio::net::UnixListener;
    use tokio_stream::wrappers::UnixListenerStream;
    use tonic::service::Routes;

    use super::*;

    /// Returns a client for a socket that does not exist.
    fn client() -> CoordinatorConnection {
        let dir = tempfile::tempdir().unwrap();
        let address = format!("unix:{}", dir.path().join("s").display());
        CoordinatorConnection::from_access(CoordinatorAccess::to(address.parse().unwrap()))
    }

    #[tokio::test]
    async fn unavailable_and_unreachable_are_different_errors() {
        let client = client();
        let failing = Status::unavailable("the state cannot be stored\x1b[2J\nhint: look at its messages");
        let error = client.error(&failing);
        assert!(error.is_transient());
        assert_eq!(
            error.to_string(),
            "the state cannot be stored [2J\nhint: look at its messages"
        );
        let refused = client.error(&Status::not_found("no run\nhint: `coordinator status`"));
        assert!(!refused.is_transient());
        assert_eq!(
            refused.to_string(),
            format!("no run\nhint: `{}`", client.command("status"))
        );
        let pending_request = client.control().list_workers(v1::ListWorkersRequest {}).await;
        let error = client.error(&pending_request.unwrap_err());
        assert!(matches!(error, ClientError::OutOfReach { .. }), "{error}");
    }

    #[tokio::test]
    async fn coordinator_without_the_service_is_refused_as_older() {
        let dir = tempfile::tempdir().unwrap();
        let socket = dir.path().join("s");
        let connections = UnixListenerStream::new(UnixListener::bind(&socket).unwrap());
        let older = tonic::transport::Server::builder().add_routes(Routes::default());
        tokio::spawn(older.serve_with_incoming(connections));
        let access = CoordinatorAccess::to(CoordinatorAddress::Unix(socket));

        let error = CoordinatorConnection::from_access(access)
            .workers()
            .await
            .unwrap_err();

        let expected = format!(
            "all programs of a cluster need the same release, but the coordinator has release 0.9 or older, and this \
             client has {}\nhint: {}",
            PeerRelease::own(),
            protocol::COORDINATOR_UPGRADE
        );
        assert_eq!((error.to_string(), error.is_transient()), (expected, false));
    }

    #[test]
    fn only_sustained_progress_resets_retry_budget() {
        let mut now = Instant::now();
        let mut pauses = |length: Duration, moves: bool| {
            let mut tries = RetryState::default();
            let mut pauses = Vec::new();
            while pauses.len() < 100 {
                let begun = now;
                now += length;
                match tries.next(moves.then_some(begun), now, RESTART_MAX) {
                    Some(pause) => pauses.push(pause),
                    None => break,
                }
                now += pauses[pauses.len() - 1];
            }
            pauses
        };
        assert_eq!(pauses(RESTART_MAX, true), [BACKOFF.first; 100]);
        // These attempts fail immediately, as they would with a full disk.
        let given_up = pauses(Duration::ZERO, true);
        assert!(given_up.len() < 100 && given_up.iter().sum::<Duration>() <= RESTART_MAX);
        assert_eq!(given_up.last(), Some(&PAUSE_MAX));
        assert_eq!(pauses(RESTART_MAX, false), [BACKOFF.first]);
    }

    #[tokio::test]
    async fn only_stalled_requests_time_out() {
        const STANDSTILL_MAX: Duration = Duration::from_millis(20);
        let client = client();
        let progress = ChunkCounter::default();
        let slow = async {
            for _ in 0..10 {
                tokio::time::sleep(STANDSTILL_MAX / 2).await;
                progress.record_chunk();
            }
            Ok(Response::new(()))
        };
        client
            .request_streaming_once(&progress, STANDSTILL_MAX, slow)
            .await
            .unwrap();
        let stuck = std::future::pending::<Result<Response<()>, Status>>();
        let pending_request = client
            .request_streaming_once(&progress, STANDSTILL_MAX, stuck)
            .await;
        let error = pending_request.unwrap_err();
        assert!(matches!(error, ClientError::OutOfReach { .. }), "{error}");
    }
}

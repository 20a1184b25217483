//! A running coordinator: its state, driver and file writer, and the gRPC services on a Unix socket or a TCP port.
//!
//! Incoming requests and worker messages ([`rpc`]) become events for the [`driver`]. All outputs (messages to workers,
//! files in run directories, and progress reports) are held back until the state that they depend on is durable.
//! `coordinator run` starts a server for a single run, and `coordinator start` starts a server for all runs that
//! clients submit. This crate never parses a command line, and never decides what happens to a job.
//!
//! Every log event and span uses its file's `LOG_TARGET`, which starts with `roundhouse_coordinator::server`. Operators
//! filter by these targets, so the targets are independent of the module paths.

#![cfg_attr(not(test), warn(clippy::match_bool))]

pub mod auth;
pub mod comparisons;
pub mod delegate;
pub mod driver;
pub mod earlier_replies;
pub mod failure_watch;
pub mod memory;
pub mod metrics;
pub mod recovery;
pub mod rpc;
pub mod watchers;

mod listener;
mod samples;
mod state;
mod state_health;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use roundhouse_core::record::StoredRecords;
use roundhouse_core::run::CallLimits;
use roundhouse_core::run::RunSpec;
use roundhouse_core::{Coordinator, CoordinatorTimeouts, Effects, Event, ProgressEvent};
use roundhouse_proto::RunId;
use roundhouse_proto::link::CoordMsg;
use roundhouse_proto::shell::{shell_path, shell_word};
use roundhouse_runtime::CoordinatorAddress;
use roundhouse_runtime::access::{AccessOptions, CredentialRole};
use roundhouse_runtime::rpc::blobs_server::BlobsServer;
use roundhouse_runtime::rpc::control_plane_server::ControlPlaneServer;
use roundhouse_runtime::rpc::link_server::LinkServer;
use tokio::net::TcpListener;
use tokio::sync::{Mutex, mpsc, watch};
use tokio::task::{JoinHandle, JoinSet};
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::service::Routes;

use self::listener::ServerListener;
pub(crate) use self::listener::connection_limit::ConnectionGuard;
pub use self::listener::serve_pages;
pub use self::listener::unix_socket::SocketFile;
use self::recovery::StoredRuns;
use self::samples::SampleLoader;
pub use self::state::{PersistentState, ServerStore, is_store_outage};
use crate::auth::ServerSecurity;
use crate::comparisons::ComparisonStore;
use crate::delegate::DelegateConnector;
use crate::driver::{
    CommandExecutor, CoreClock, CoreDriver, DeferredAction, DriverChannels, DriverHandle, WorkerLinks,
};
use crate::failure_watch::FailureWarnings;
use crate::metrics::ServerMetrics;
use crate::rpc::{BlobService, ControlService, LinkService, RequestTracker, RunSubmitter, finish_deletion};
use crate::watchers::RunWatchers;
use roundhouse_results::files::run_dir::RunDir;
use roundhouse_results::writer::WriteErrors;
use roundhouse_storage::identity::identity_of;
use roundhouse_storage::registry::RunRegistry;
use roundhouse_storage::store::committer::CommitTimings;
use roundhouse_storage::store::{Committer, RecordReader, StoreHealth};

const LOG_TARGET: &str = "roundhouse_coordinator::server";

/// The maximum number of progress batches queued for printing. If a slow terminal lets the queue fill up, the run slows
/// down.
const PROGRESS_MAX: usize = 1_024;
/// How long to wait for worker connections and watch streams to close when the server stops.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);
/// How long to wait for the driver to stop. This exceeds the time for which the committer retries a failing store at
/// shutdown.
const DRIVER_END_TIMEOUT: Duration = Duration::from_secs(3);
/// The maximum time that a server can take to stop.
pub const STOP_MAX: Duration = SHUTDOWN_TIMEOUT.saturating_add(DRIVER_END_TIMEOUT);
/// How long workers should wait before reconnecting after a restart, in milliseconds.
const RETRY_AFTER_MS: u64 = 1_000;
/// The maximum size of a request in bytes, excluding worker messages. The largest request is a blob chunk.
const REQUEST_BYTES_MAX: usize = 1 << 20;
/// How often to check whether a run has begun to copy the answers of its source.
const COPY_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a verdict waits for the rest of its worker's batch before it is stored, with [`ServerPace::Batched`].
const BATCH_LINGER: Duration = Duration::from_millis(2);

/// Whether a server favours short delays or a low cost for each job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerPace {
    /// Stores every change at once.
    Prompt,
    /// Keeps a long queue at its only worker, which then sends its verdicts in batches, and needs one commit for each
    /// batch. This suits a local run that only judges.
    Batched,
}

/// The address that workers and clients use to reach a coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CoordinatorUrl {
    address: String,
    /// The directory that contains the access files, or `None` if no credential is required.
    access_dir: Option<PathBuf>,
}

impl CoordinatorUrl {
    /// Creates the URL for a TCP address. A wildcard IP address, such as `0.0.0.0`, is replaced by `host`.
    pub fn from_tcp_address(address: SocketAddr, host: &str) -> Self {
        let address = if address.ip().is_unspecified() {
            format!("http://{host}:{}", address.port())
        } else {
            format!("http://{address}")
        };
        Self {
            address,
            access_dir: None,
        }
    }

    /// Creates the URL of a coordinator that requires a credential.
    pub fn guarded(address: &CoordinatorAddress, access_dir: PathBuf) -> Self {
        Self {
            address: address.to_string(),
            access_dir: Some(access_dir),
        }
    }

    fn from_socket(socket: &SocketFile) -> Self {
        Self {
            address: format!("unix:{}", socket.path.display()),
            access_dir: None,
        }
    }

    /// Returns the flags that a worker or command on this host needs in order to connect.
    pub fn flags(&self, role: CredentialRole) -> String {
        match &self.access_dir {
            None => format!("--coordinator {}", shell_word(&self.address)),
            Some(dir) => format!("--access {}", shell_path(&access_file(dir, role))),
        }
    }

    /// Returns the values of the connection flags.
    pub fn access_options(&self, role: CredentialRole) -> AccessOptions {
        match &self.access_dir {
            None => AccessOptions {
                coordinator: self.address.parse().ok(),
                ..AccessOptions::default()
            },
            Some(dir) => AccessOptions {
                access: Some(access_file(dir, role)),
                ..AccessOptions::default()
            },
        }
    }
}

fn access_file(dir: &Path, role: CredentialRole) -> PathBuf {
    dir.join(format!("{role}.access"))
}

impl fmt::Display for CoordinatorUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.address)
    }
}

/// The settings of a coordinator that accepts submitted runs.
pub struct ServerSettings {
    /// The bound TCP listener.
    pub listener: TcpListener,
    /// The address that workers and clients connect to.
    pub url: CoordinatorUrl,
    /// The access control and TLS configuration.
    pub security: ServerSecurity,
    /// The absolute path of the directory in which run directories are created.
    pub output_dir: PathBuf,
    /// Timeouts and grace periods.
    pub timing: CoordinatorTimeouts,
    /// The limits on the calls of all runs to each model.
    pub limits: CallLimits,
}

/// A running coordinator.
pub struct CoordinatorServer {
    /// The handle for sending events and queries to the core.
    pub events: DriverHandle,
    /// Progress messages for the user of this process.
    pub progress: mpsc::Receiver<Vec<(RunId, ProgressEvent)>>,
    /// Whether the records and blobs can be saved.
    pub health: watch::Receiver<StoreHealth>,
    /// Metrics and health of the coordinator.
    pub metrics: Arc<ServerMetrics>,
    /// Runs whose directories are currently not writable.
    pub unwritten: watch::Receiver<WriteErrors>,
    /// Runs in which unusually many samples have failed early.
    pub failure_warnings: watch::Receiver<FailureWarnings>,
    /// The runs and their directories.
    pub registry: Arc<RunRegistry>,
    /// Tracks the client requests in progress.
    pub activity: RequestTracker,
    /// Accepts new runs. `None` for `coordinator run`.
    pub submissions: Option<RunSubmitter>,
    /// The comparisons that clients have handed over.
    pub comparisons: Arc<ComparisonStore>,
    /// Connects their drivers to this server.
    pub delegates: DelegateConnector,
    /// The task that takes up what the previous coordinator left unfinished. Until it ends, reports may be missing although
    /// they count as written.
    pub recovery: Option<JoinHandle<()>>,
    socket: Option<SocketFile>,
    links: WorkerLinks,
    watchers: RunWatchers,
    stop: DropGuard,
    serving: JoinSet<()>,
    stop_driver: DropGuard,
    driving: JoinHandle<bool>,
}

/// The server settings that differ between `coordinator run` and `coordinator start`.
struct LaunchOptions {
    listener: ServerListener,
    security: ServerSecurity,
    url: CoordinatorUrl,
    socket: Option<SocketFile>,
    timing: CoordinatorTimeouts,
    limits: CallLimits,
    registry: RunRegistry,
    pace: ServerPace,
    /// The output directory for submitted runs, or `None` if the server accepts no submissions.
    output_dir: Option<PathBuf>,
}

impl CoordinatorServer {
    /// Starts a coordinator for one run on a Unix socket, and returns it with the socket's path. Results are written to
    /// `run_dir`.
    ///
    /// # Errors
    /// Fails if the socket or a thread cannot be created.
    pub async fn start(
        state: PersistentState,
        run_dir: &RunDir,
        pace: ServerPace,
    ) -> anyhow::Result<(Self, PathBuf)> {
        let (socket, listener) = SocketFile::bind(&state.data_dir)?;
        let path = socket.path.clone();
        let specs = state.specs()?;

        let options = LaunchOptions {
            listener: ServerListener::Unix(listener),
            security: ServerSecurity::default(),
            url: CoordinatorUrl::from_socket(&socket),
            socket: Some(socket),
            // The workers of `coordinator run` exit together with this process, so a lost worker never reconnects.
            timing: CoordinatorTimeouts::without_grace(),
            limits: CallLimits::default(),
            registry: RunRegistry::for_single_run(run_dir.path().to_owned()),
            pace,
            output_dir: None,
        };
        let server = Self::launch(state, specs, options).await?;
        Ok((server, path))
    }

    /// Starts a coordinator that listens on a TCP port and accepts submitted runs. Unfinished runs in `state` are
    /// resumed.
    ///
    /// # Errors
    /// Fails if the state was created by `coordinator run`, or if a thread cannot be created.
    pub async fn start_for_many(
        mut state: PersistentState<impl ServerStore>,
        settings: ServerSettings,
    ) -> anyhow::Result<Self> {
        let registry = RunRegistry::open(&state.data_dir)?.shared_through(state.store.shared());
        let without_files = prepare_missing_files(&mut state, &registry, &settings.output_dir)?;
        let runs = StoredRuns::read(&state, &registry)?;

        let options = LaunchOptions {
            listener: ServerListener::Tcp(settings.listener),
            security: settings.security,
            url: settings.url,
            socket: None,
            timing: settings.timing,
            limits: settings.limits,
            registry,
            pace: ServerPace::Prompt,
            output_dir: Some(settings.output_dir),
        };
        let mut server = Self::launch(state, runs.specs, options).await?;

        // Spawn a task, because the driver might not accept events until the caller reads `progress`.
        server.recovery = Some(tokio::spawn(finish_recovery(
            server.events.clone(),
            Arc::clone(&server.registry),
            runs.unstored,
            without_files,
            runs.deleting,
        )));
        tokio::spawn(pace_copies(server.events.clone()));
        Ok(server)
    }

    async fn launch(
        state: PersistentState<impl ServerStore>,
        specs: BTreeMap<RunId, Arc<RunSpec>>,
        options: LaunchOptions,
    ) -> anyhow::Result<Self> {
        let id = identity_of(&state.data_dir)?;
        let blobs = state.blobs;
        let comparisons = comparisons::read(&state.stored, &blobs)?;
        state.store.announce(&options.url.to_string());
        let registry = Arc::new(options.registry);

        let mut channels = DriverChannels::default();
        let reader = Arc::new(parking_lot::Mutex::new(state.store.reader()));
        let loader = SampleLoader::new(&state.stored, Arc::clone(&reader), blobs.clone());
        channels.events.loader = Some(Arc::new(loader));

        let (progress_in, progress) = mpsc::channel(PROGRESS_MAX);
        let links = WorkerLinks::default();
        let watchers = RunWatchers::default();

        let (files, waiting) = roundhouse_results::writer::queue();
        let (unwritten_in, unwritten) = watch::channel(WriteErrors::new());
        roundhouse_results::writer::start(
            Arc::clone(&registry),
            blobs.clone(),
            waiting,
            // A successor may have the directories of a year to write, and users are waiting for the open runs.
            ended_runs(&state.stored),
            channels.written.clone(),
            unwritten_in,
        )
        .context("start the file writer")?;

        let executor = CommandExecutor {
            links: links.clone(),
            files,
            progress: progress_in,
            watchers: watchers.clone(),
        };
        let blob_service = BlobService::new(blobs.clone());
        let committer = start_committer(state.store, options.pace, reader, &blob_service, executor)?;
        let store_health = committer.health();
        let commits = committer.commits();

        let stop = CancellationToken::new();
        let (health_in, health) = watch::channel(StoreHealth::Well);
        let blob_errors = blob_service.errors.subscribe();
        let watching = state_health::watch(
            state.data_dir.clone(),
            store_health.clone(),
            blob_errors,
            health_in,
        );
        tokio::spawn(stop.clone().run_until_cancelled_owned(watching));

        let is_batched = options.pace == ServerPace::Batched;
        let clock = CoreClock::start();
        let mut effects = Effects::default();
        let mut core = Coordinator::start(options.timing, state.stored, &specs, clock.now(), &mut effects);
        core.limit_calls(options.limits);
        core.enable_loss_repeats(&comparisons);
        if options.output_dir.is_some() {
            core.serve_many(clock.now(), &mut effects);
        }
        if is_batched {
            core.fill_slots();
        }

        let (mut driver, events) =
            CoreDriver::new(core, effects, clock, committer, links.clone(), channels).await;
        driver.defers_leases = is_batched;
        let stop_driver = CancellationToken::new();
        let driving = tokio::spawn(driver.run(stop_driver.clone()));

        let submissions = options
            .output_dir
            .map(|output_dir| RunSubmitter::new(output_dir, events.clone(), blobs.clone(), registry.clone()));
        let metrics = Arc::new(ServerMetrics {
            data_dir: state.data_dir,
            events: events.clone(),
            store: store_health,
            commits,
            traffic: blob_service.traffic.clone(),
            unwritten: unwritten.clone(),
            querying: Mutex::default(),
        });
        let link = LinkService {
            id,
            events: events.clone(),
            links: links.clone(),
            blobs: blobs.clone(),
            partial_uploads: blob_service.partial_uploads.clone(),
            blob_errors: blob_service.errors.clone(),
        };

        let (warnings_in, failure_warnings) = watch::channel(FailureWarnings::new());
        let watching = failure_watch::watch(events.clone(), blobs.clone(), warnings_in);
        tokio::spawn(stop.clone().run_until_cancelled_owned(watching));

        let authenticator = options.security.authenticator.clone();
        let comparisons = ComparisonStore::new(comparisons, events.clone(), blobs.clone(), authenticator);
        let mut server = Self {
            events,
            progress,
            health,
            metrics,
            unwritten,
            failure_warnings,
            registry,
            activity: RequestTracker::default(),
            submissions,
            comparisons: Arc::new(comparisons),
            delegates: DelegateConnector::default(),
            recovery: None,
            socket: options.socket,
            links,
            watchers,
            stop: stop.clone().drop_guard(),
            serving: JoinSet::new(),
            stop_driver: stop_driver.drop_guard(),
            driving,
        };

        let control = ControlService::new(&server, blobs, options.url);
        let routes = Routes::new(LinkServer::new(link))
            .add_service(BlobsServer::new(blob_service).max_decoding_message_size(REQUEST_BYTES_MAX))
            .add_service(ControlPlaneServer::new(control).max_decoding_message_size(REQUEST_BYTES_MAX));
        server.delegates = DelegateConnector(routes.clone());
        let serving = listener::serve(options.listener, options.security, routes, stop);
        server.serving.spawn(serving);
        Ok(server)
    }

    /// Closes all worker connections, watch streams and requests, then stores the events accepted so far. Returns
    /// within [`STOP_MAX`] even if something hangs. Returns `false` if some events could not be stored.
    pub async fn stop(mut self) -> bool {
        drop(self.stop);
        self.links.broadcast(&CoordMsg::Restarting {
            retry_after_ms: RETRY_AFTER_MS,
            reason: None,
        });
        self.links.close_all();
        self.watchers.close_all();

        // Drain `progress`, so that the committer never blocks on it.
        let drained = async {
            while self.progress.recv().await.is_some() {}
            std::future::pending::<()>().await;
        };
        let ending = async {
            let _ = tokio::time::timeout(SHUTDOWN_TIMEOUT, self.serving.join_next()).await;
            self.serving.shutdown().await;
            drop((
                self.events,
                self.submissions,
                self.comparisons,
                self.delegates,
                self.stop_driver,
            ));
            let ended = tokio::time::timeout(DRIVER_END_TIMEOUT, self.driving).await;
            matches!(ended, Ok(Ok(true)))
        };
        let is_stored = tokio::select! {
            is_stored = ending => is_stored,
            () = drained => false,
        };

        drop(self.socket);
        is_stored
    }
}

/// Points the registry at `output_dir`, and loads into `state` the samples of the runs whose files must be written
/// again. Returns those runs, the open ones first.
fn prepare_missing_files(
    state: &mut PersistentState<impl ServerStore>,
    registry: &RunRegistry,
    output_dir: &Path,
) -> anyhow::Result<Vec<RunId>> {
    let mut without_files: BTreeSet<RunId> = registry.move_to(output_dir)?.into_iter().collect();
    if state.store.shared().is_some() {
        without_files.extend(recovery::possibly_outdated(&state.stored, registry));
    }

    for record in &mut state.stored.runs {
        if without_files.contains(&record.run) && record.totals.is_some() {
            record.totals = None;
            let samples = state.store.reader().samples_of(record.run)?;
            state.stored.jobs.extend(samples.jobs);
            state.stored.sessions.extend(samples.sessions);
        }
    }

    let open_runs = state.stored.open_runs();
    let mut runs: Vec<RunId> = without_files.into_iter().collect();
    runs.sort_by_key(|run| !open_runs.contains(run));
    Ok(runs)
}

/// Takes up the submissions, files, copies and deletions that the previous coordinator left unfinished.
async fn finish_recovery(
    events: DriverHandle,
    registry: Arc<RunRegistry>,
    unstored_submissions: Vec<Event>,
    without_files: Vec<RunId>,
    deleting: Vec<RunId>,
) {
    for event in unstored_submissions {
        events.send(event).await;
    }
    for run in without_files {
        events.send(Event::FilesMissing { run }).await;
    }

    // Releases begin only now, because the core needs a run's samples to request its missing files.
    tokio::spawn(samples::release_finished_runs(events.clone()));
    tokio::spawn(samples::load_awaited_sources(events.clone()));

    for run in deleting {
        if let Err(status) = finish_deletion(&events, &registry, run).await {
            tracing::error!(target: LOG_TARGET, %run, %status, "a deleted run is not completely removed yet");
        }
    }
}

fn ended_runs(stored: &StoredRecords) -> BTreeSet<RunId> {
    stored
        .runs
        .iter()
        .filter(|record| !record.is_open())
        .map(|record| record.run)
        .collect()
}

/// Starts the committer. After a failure, it frees the disk space of interrupted uploads, reopens the store, and
/// replaces `reader`.
fn start_committer(
    store: impl ServerStore,
    pace: ServerPace,
    reader: Arc<parking_lot::Mutex<RecordReader>>,
    blob_service: &BlobService,
    executor: CommandExecutor,
) -> anyhow::Result<Committer<DeferredAction>> {
    let partial_uploads = blob_service.partial_uploads.clone();
    let mut reopen = store.reopener();
    let recover = move || {
        partial_uploads.make_room();
        reopen().inspect(|store| *reader.lock() = store.reader())
    };

    let linger = match pace {
        ServerPace::Prompt => Duration::ZERO,
        ServerPace::Batched => BATCH_LINGER,
    };
    let timings = CommitTimings {
        linger,
        ..CommitTimings::default()
    };

    let release = move |actions| executor.execute(actions);
    Committer::start_with(timings, store, recover, release).context("start the committer")
}

/// Lets each part of a copy begin once the previous one is durable, so that heartbeats never queue behind a whole run.
async fn pace_copies(events: DriverHandle) {
    while let Some(is_copying) = events.look(|core, _| core.is_copying()).await {
        // Unlike a look, a query waits for the store.
        if is_copying && events.query(|core, _| core.is_copying()).await == Some(true) {
            events.send(Event::CopiesStored).await;
        } else {
            tokio::time::sleep(COPY_CHECK_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcard_address_is_replaced_by_host_name() {
        for (address, url) in [
            ("127.0.0.1:7717", "http://127.0.0.1:7717"),
            ("[::1]:7717", "http://[::1]:7717"),
            ("0.0.0.0:80", "http://tower:80"),
            ("[::]:80", "http://tower:80"),
        ] {
            let address = address.parse().expect("an address");
            assert_eq!(
                CoordinatorUrl::from_tcp_address(address, "tower").to_string(),
                url
            );
        }
    }

    #[test]
    fn connection_flags_give_address_or_access_file() {
        let open = CoordinatorUrl::from_tcp_address("127.0.0.1:7717".parse().expect("an address"), "tower");
        assert_eq!(
            open.flags(CredentialRole::Worker),
            "--coordinator http://127.0.0.1:7717"
        );
        let address = "https://tower:7717".parse().expect("an address");
        let guarded = CoordinatorUrl::guarded(&address, "/d".into());
        assert_eq!(guarded.to_string(), "https://tower:7717");
        assert_eq!(guarded.flags(CredentialRole::Admin), "--access /d/admin.access");
    }
}

//! Releases the samples of finished runs from memory, and loads them again when a request needs them.
//!
//! The core decides which runs it can do without. It cannot see the requests that are still on their way to it, so each
//! of those has a [`SampleHold`]. No release enters the driver's queue while its run is held.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use roundhouse_core::Event;
use roundhouse_core::record::StoredRecords;
use roundhouse_core::run::RunSpec;
use roundhouse_proto::RunId;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_storage::blobs::BlobStore;
use roundhouse_storage::store::RecordReader;
use tokio::sync::OnceCell;
use tonic::Status;

use crate::driver::DriverHandle;
use crate::rpc::query;

const LOG_TARGET: &str = "roundhouse_coordinator::server::samples";

/// How often runs are released, and the sources of waiting runs loaded.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a run that was loaded on demand stays after its last use, so that a viewer does not read it at each refresh.
pub(crate) const LINGER: Duration = Duration::from_secs(15);
/// The pause after a source could not be read.
const SOURCE_RETRY_PAUSE: Duration = Duration::from_secs(60);

/// Keeps a run's samples in the core, for all events and queries that are sent before this is dropped.
#[must_use]
#[derive(Clone, Default)]
pub(crate) struct SampleHold {
    /// Set once the core is known to have the samples, or the run is deleted.
    loaded: Arc<OnceCell<()>>,
}

/// Reads finished runs from the store, and passes them to the core.
pub(crate) struct SampleLoader {
    /// The runs that are in use or may be unloaded. The core has the samples of all others.
    runs: Mutex<BTreeMap<RunId, RunUse>>,
    /// The committer replaces the reader when it reopens the store.
    reader: Arc<Mutex<RecordReader>>,
    blobs: BlobStore,
}

struct RunUse {
    /// The original of the holds that requests have.
    hold: SampleHold,
    /// How long the samples stay after each use.
    linger: Duration,
    kept_until: Option<Instant>,
}

impl RunUse {
    fn unloaded() -> Self {
        Self {
            hold: SampleHold::default(),
            linger: LINGER,
            kept_until: None,
        }
    }

    fn loaded() -> Self {
        let loaded = Arc::new(OnceCell::from(()));
        Self {
            hold: SampleHold { loaded },
            linger: Duration::ZERO,
            kept_until: None,
        }
    }

    fn is_needed(&self, now: Instant) -> bool {
        let is_held = Arc::strong_count(&self.hold.loaded) > 1;
        is_held || self.kept_until.is_some_and(|until| now < until)
    }
}

impl SampleLoader {
    pub(crate) fn new(stored: &StoredRecords, reader: Arc<Mutex<RecordReader>>, blobs: BlobStore) -> Self {
        let unloaded = stored.runs.iter().filter(|record| record.totals.is_some());
        let runs = unloaded.map(|record| (record.run, RunUse::unloaded())).collect();

        Self {
            runs: Mutex::new(runs),
            reader,
            blobs,
        }
    }

    fn hold(&self, run: RunId) -> SampleHold {
        let mut runs = self.runs.lock();
        let run_use = runs.entry(run).or_insert_with(RunUse::loaded);
        run_use.kept_until = Some(Instant::now() + run_use.linger);
        run_use.hold.clone()
    }

    /// Sends the samples of a held run to the core, unless it has them.
    async fn send_samples(&self, run: RunId, events: &DriverHandle) -> Result<(), Status> {
        // A query returns only once the run's last writes are in the store.
        let Some(spec_blob) = query(events, move |core, _| core.unloaded_spec(run)).await? else {
            return Ok(());
        };

        let blobs = self.blobs.clone();
        let reader = self.reader.lock().clone();
        let reading = tokio::task::spawn_blocking(move || {
            let spec = Arc::new(RunSpec::from_stored(&blobs.read(&spec_blob)?)?);
            let stored = reader.samples_of(run)?;
            anyhow::Ok(Event::SamplesLoaded { spec, stored })
        });
        let read = reading.await.unwrap_or_else(|panic| Err(panic.into()));
        let event = read.map_err(|error| unreadable(run, &error))?;

        events.send(event).await;
        Ok(())
    }
}

impl DriverHandle {
    /// Makes sure that the core has a run's samples for as long as the caller keeps the result.
    pub(crate) async fn load(&self, run: RunId) -> Result<SampleHold, Status> {
        let Some(loader) = self.loader.clone() else {
            return Ok(SampleHold::default());
        };
        let hold = loader.hold(run);
        if hold.loaded.initialized() {
            return Ok(hold);
        }

        let events = self.clone();
        // The task outlives a caller that gives up, so that a repeated request need not start over.
        let loading = tokio::spawn(async move {
            hold.loaded
                .get_or_try_init(|| loader.send_samples(run, &events))
                .await?;
            // A new hold lets the run linger from now on, however long the reading took.
            Ok(loader.hold(run))
        });
        loading.await.map_err(|panic| unreadable(run, &panic.into()))?
    }

    /// Notes that a deleted run has nothing left to load.
    pub(crate) fn forget_samples(&self, run: RunId) {
        if let Some(loader) = &self.loader {
            let _ = loader.hold(run).loaded.set(());
        }
    }

    /// Releases the runs that neither the core nor a request needs. Returns `None` if the driver has stopped.
    pub(crate) async fn release_unneeded(&self, now: Instant) -> Option<()> {
        let loader = self.loader.as_ref()?;
        let releasable = self.query(|core, _| core.releasable_runs()).await?;

        for run in releasable {
            let send = self.reserve().await?;

            // The event is queued under the lock, so it precedes whatever a later holder sends.
            let mut runs = loader.runs.lock();
            if !runs.get(&run).is_some_and(|run_use| run_use.is_needed(now)) {
                runs.insert(run, RunUse::unloaded());
                send(Event::ReleaseRequested { run });
            }
        }

        let mut runs = loader.runs.lock();
        runs.retain(|_, run_use| run_use.is_needed(now) || !run_use.hold.loaded.initialized());
        Some(())
    }
}

/// Releases runs as they finish. Ends with the driver.
pub(crate) async fn release_finished_runs(events: DriverHandle) {
    while events.release_unneeded(Instant::now()).await.is_some() {
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Loads the runs from which others wait to copy, as after a restart or a retry. Ends with the driver.
pub(crate) async fn load_awaited_sources(events: DriverHandle) {
    while let Some(sources) = events.query(|core, _| core.awaited_sources()).await {
        let mut pause = CHECK_INTERVAL;
        for source in sources {
            // The core does not release an awaited source, so the hold can go.
            if events.load(source).await.is_err() {
                pause = SOURCE_RETRY_PAUSE;
            }
        }

        tokio::time::sleep(pause).await;
    }
}

/// Logs that a run cannot be read, and returns the error for the client.
fn unreadable(run: RunId, error: &anyhow::Error) -> Status {
    let text = format!("cannot read the samples of run {run}: {error:#}");
    tracing::error!(target: LOG_TARGET, "{text}");
    Status::internal(Diagnostic::new(text).hint("if this persists, check the data with `coordinator repair`"))
}

//! The task of `coordinator start` that gives each submitted comparison a driver, whenever it has something to do.
//!
//! Stored comparisons enter, and stages and conclusions leave. A driver makes its requests on behalf of the submitter, so
//! it can do only what their waiting command could. Nothing here prints.

mod concluding;
mod driving;
mod mandate;
mod starting;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use roundhouse_core::Event;
use roundhouse_core::comparison::{Comparison, StopReason};
use roundhouse_proto::RunId;
use roundhouse_server::CoordinatorServer;
use roundhouse_server::comparisons::ComparisonStore;
use roundhouse_server::delegate::DelegateConnector;
use roundhouse_server::driver::{DriverHandle, stamp};
use roundhouse_server::rpc::RunSubmitter;
use roundhouse_storage::registry::RunRegistry;
use tokio::task::JoinHandle;

/// How often the supervisor looks for runs that have gone on, and for revoked credentials.
const REVIEW_INTERVAL: Duration = Duration::from_millis(500);
/// The most drivers at a time. Each has a thread, and further comparisons wait for their turn.
const DRIVERS_MAX: usize = 256;
/// How long a held run stays active without a driver. A client submits its comparison only after the last run.
const UNATTENDED_MAX: Duration = Duration::from_secs(2);

/// The parts of the server that drivers use.
struct Services {
    events: DriverHandle,
    registry: Arc<RunRegistry>,
    submissions: RunSubmitter,
    comparisons: Arc<ComparisonStore>,
    delegates: DelegateConnector,
}

struct Supervisor {
    services: Arc<Services>,
    /// The running drivers, by the numbers of their comparisons.
    drivers: BTreeMap<i64, JoinHandle<()>>,
    /// Since when each held run has had no driver.
    unattended: BTreeMap<RunId, Instant>,
}

/// Starts the supervisor, if `server` accepts submissions. It ends with the server.
pub fn spawn(server: &mut CoordinatorServer) {
    let Some((submissions, recovery)) = server.submissions.clone().zip(server.recovery.take()) else {
        return;
    };
    let services = Services {
        events: server.events.clone(),
        registry: Arc::clone(&server.registry),
        submissions,
        comparisons: Arc::clone(&server.comparisons),
        delegates: server.delegates.clone(),
    };
    let supervisor = Supervisor {
        services: Arc::new(services),
        drivers: BTreeMap::new(),
        unattended: BTreeMap::new(),
    };
    tokio::spawn(supervisor.run(recovery));
}

impl Supervisor {
    /// Returns `None` when the server has stopped.
    async fn run(mut self, recovery: JoinHandle<()>) -> Option<()> {
        recovery.await.ok()?;
        // The missing files of a directory must be on record before that directory exists.
        self.services.events.query(|_, _| ()).await?;
        tokio::task::block_in_place(|| concluding::restore_files(&self.services));

        loop {
            self.review().await?;
            let _ = tokio::time::timeout(REVIEW_INTERVAL, self.services.comparisons.changed()).await;
        }
    }

    async fn review(&mut self) -> Option<()> {
        // A driver stores its result before it ends, so this comes first.
        self.drivers.retain(|_, driver| !driver.is_finished());

        let mut working = self.services.comparisons.all();
        working.retain(|comparison| !comparison.is_final());
        self.revise(&working).await;

        let reading = self.services.events.look(move |core, _| {
            working.retain(|comparison| comparison.is_working(core));
            (working, core.held_runs())
        });
        let (working, held) = reading.await?;

        for comparison in &working {
            let number = comparison.number;
            if self.drivers.len() < DRIVERS_MAX && !self.drivers.contains_key(&number) {
                let services = Arc::clone(&self.services);
                self.drivers.insert(
                    number,
                    tokio::task::spawn_blocking(move || driving::drive(&services, number)),
                );
            }
        }

        self.review_holds(&held, &working).await;
        Some(())
    }

    /// Stops the comparisons of revoked credentials, and wakes those whose check is due again.
    async fn revise(&self, comparisons: &[Arc<Comparison>]) {
        let store = &self.services.comparisons;
        for comparison in comparisons.iter().filter(|comparison| comparison.is_open()) {
            let change: fn(&mut Comparison) = if !store.accepts_submitter(comparison) {
                |comparison| comparison.stop_for(StopReason::Revoked)
            } else if comparison.is_recheck_due(stamp().unix_us) {
                Comparison::recheck
            } else {
                continue;
            };

            // After a failure, the next review tries again. A driver checks the credential itself.
            let _ = store.lock().await.update(comparison.number, change).await;
        }
    }

    async fn review_holds(&mut self, held: &[RunId], working: &[Arc<Comparison>]) {
        let earlier = std::mem::take(&mut self.unattended);
        if held.is_empty() {
            return;
        }

        let mut unattended = Vec::new();
        for &run in held {
            if working.iter().any(|comparison| comparison.has_run(run)) {
                continue;
            }

            let since = earlier.get(&run).copied().unwrap_or_else(Instant::now);
            self.unattended.insert(run, since);
            if since.elapsed() >= UNATTENDED_MAX {
                unattended.push(run);
            }
        }
        self.services
            .events
            .send(Event::HoldsReviewed { unattended })
            .await;
    }
}

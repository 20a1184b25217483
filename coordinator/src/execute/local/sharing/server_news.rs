//! Tells overlapping runs which model servers send tokens to the others, so that their paused answers keep waiting.

use std::time::Duration;

use roundhouse_core::Event;
use roundhouse_server::driver::DriverHandle;
use tokio::sync::broadcast;
use tokio::time::MissedTickBehavior;

/// How often each run reports its active servers.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// A run that has more unread reports skips the oldest.
const UNREAD_MAX: usize = 16;

/// The channel between the runs. Clones share it.
#[derive(Clone)]
pub(crate) struct ServerNews(broadcast::Sender<ActiveServers>);

#[derive(Clone)]
struct ActiveServers {
    run: usize,
    servers: Vec<u64>,
}

impl ServerNews {
    pub(crate) fn new() -> Self {
        Self(broadcast::Sender::new(UNREAD_MAX))
    }

    /// Reports the active servers of one run, and gives its core the reports of the others.
    pub(super) async fn exchange(&self, run: usize, core: DriverHandle) -> ! {
        let mut reports = self.0.subscribe();
        let mut ticks = tokio::time::interval(REPORT_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);

        loop {
            tokio::select! {
                _ = ticks.tick() => self.report(run, &core).await,
                Ok(report) = reports.recv() => {
                    if report.run != run {
                        core.send(Event::ServersHeard { servers: report.servers }).await;
                    }
                }
            }
        }
    }

    async fn report(&self, run: usize, core: &DriverHandle) {
        if let Some(servers) = core.query(|core, _| core.active_servers()).await
            && !servers.is_empty()
        {
            let _ = self.0.send(ActiveServers { run, servers });
        }
    }
}

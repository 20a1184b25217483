//! Starts a coordinator and reads its metrics.

use std::time::Duration;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::monitoring::{address_in, figures, page, sum};
use roundhouse_tests::postgres::PostgresServer;
use roundhouse_tests::{wait_until, wait_within};

/// How long to wait for a slow disk to write the run directories.
const FILES_TIMEOUT: Duration = Duration::from_secs(600);

/// The address of a coordinator's metrics endpoint.
pub(crate) struct MetricsEndpoint(String);

impl MetricsEndpoint {
    /// Starts a coordinator with metrics enabled. It keeps its state in `postgres`, if that is given.
    pub(crate) fn start(postgres: Option<&PostgresServer>) -> (Fleet, Self) {
        let store = postgres.into_iter().flat_map(|server| {
            let password = server.password_file();
            [
                format!("--store={}", server.url()),
                format!("--store-password-file={}", password.display()),
            ]
        });
        let flags = Vec::from_iter(store.chain(["--metrics=127.0.0.1:0".to_owned()]));
        let fleet = Fleet::start_with(&Vec::from_iter(flags.iter().map(String::as_str)));
        let shown = Self::of_fleet(&fleet);
        (fleet, shown)
    }

    /// Finds the metrics endpoint of a coordinator that was just started or restarted.
    pub(crate) fn of_fleet(fleet: &Fleet) -> Self {
        let mut address = None;
        wait_until("the coordinator serves its metrics", || {
            address = address_in(&fleet.coordinator_output());
            address.is_some()
        });
        Self(address.unwrap())
    }

    /// Returns all metrics as text.
    pub(crate) fn text(&self) -> String {
        page(&self.0, "/metrics").1
    }

    /// Waits until all pending files have been written to the run directories.
    pub(crate) fn wait_for_files(&self) {
        wait_within(FILES_TIMEOUT, "files are written", || {
            self.sum("roundhouse_files_waiting") == 0.0
        });
    }

    /// Returns the sum of a metric over all its labels.
    pub(crate) fn sum(&self, name: &str) -> f64 {
        sum(&figures(&self.text()), name)
    }
}

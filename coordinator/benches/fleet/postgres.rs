//! Compares a store in PostgreSQL with the embedded one, and measures a takeover. The server runs on this machine, with
//! its default settings, so it shares the cores with the coordinator.

use std::time::Instant;

use roundhouse_tests::TestDir;
use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::postgres::{PostgresServer, own_address};

use crate::answerer::JobEffort;
use crate::jobs::measure_throughput;
use crate::shown::MetricsEndpoint;
use crate::{problems, scaled, test_sets};

/// The number of alternating runs of each store.
const ROUNDS: usize = 3;

/// Prints the throughput of both stores, the cost of a large test set, and the time of a takeover.
pub(crate) fn measure() {
    let mut rates = [Vec::new(), Vec::new()];
    for _ in 0..ROUNDS {
        let Some(server) = PostgresServer::start() else {
            return;
        };
        for (rates, store) in rates.iter_mut().zip([None, Some(&server)]) {
            rates.push(measure_throughput(scaled(40_000), JobEffort::None, store).rate());
        }
    }
    let [sled, postgres] = rates.map(|mut rates| {
        rates.sort_by(f64::total_cmp);
        rates[ROUNDS / 2]
    });
    let ratio = postgres / sled;
    println!(
        "postgres: {postgres:.0} durable jobs a second; sled: {sled:.0}; ratio {ratio:.2} (goal >= 0.5)"
    );
    test_sets::measure_with(PostgresServer::start().as_ref());
    measure_takeover(&PostgresServer::start().unwrap());
}

fn measure_takeover(server: &PostgresServer) {
    let (mut active, shown) = MetricsEndpoint::start(Some(server));
    let problems_n = scaled(10_000);
    problems::submit(&active, &problems::write(active.place.path(), problems_n));
    shown.wait_for_files();
    let (url, password) = (server.url(), server.password_file());
    let flags = [
        "--store",
        &url,
        "--store-password-file",
        password.to_str().unwrap(),
    ];
    let standby = Fleet::spawn_at(TestDir::new(), own_address(), &flags);
    standby.wait_for_output("waiting as a standby", 1);
    let killed = Instant::now();
    active.kill_coordinator();
    standby.wait_for_output("listens on", 1);
    println!(
        "postgres: with a run of {problems_n} problems, a standby serves {:.1?} after `kill -9` (goal <= 15 s)",
        killed.elapsed()
    );
}

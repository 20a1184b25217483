//! Measures the cost of many queued jobs, and how quickly a killed coordinator restarts with them.

use std::time::{Duration, Instant};

use roundhouse_tests::wait_until;

use crate::shown::MetricsEndpoint;
use crate::usage::ProcessUsage;
use crate::{problems, scaled};

/// How long the idle coordinator is observed.
const MEASUREMENT_WINDOW: Duration = Duration::from_secs(10);

/// Prints the memory use, restart time and idle CPU use.
pub(crate) fn measure() {
    let jobs_n = scaled(100_000);
    let (mut fleet, shown) = MetricsEndpoint::start(None);
    problems::submit(&fleet, &problems::write(fleet.place.path(), jobs_n));
    shown.wait_for_files();
    let handed_in = ProcessUsage::of(fleet.coordinator_pid().unwrap());
    fleet.kill_coordinator();
    let begun = Instant::now();
    fleet.restart_coordinator();
    let took = begun.elapsed();
    let pid = fleet.coordinator_pid().unwrap();
    MetricsEndpoint::of_fleet(&fleet).wait_for_files();
    let started = ProcessUsage::of(pid);
    let looked = Instant::now();
    wait_until("the measurement window has elapsed", || {
        looked.elapsed() >= MEASUREMENT_WINDOW
    });
    let later = ProcessUsage::of(pid);
    println!(
        "queue: {jobs_n} jobs wait: {} MiB after they were handed in ({} at most); serves {:.2} s after `kill -9`, then \
         {} MiB ({} at most), {:.1} % of one core in the {} s after that",
        handed_in.memory_mib,
        handed_in.peak_memory_mib,
        took.as_secs_f64(),
        later.memory_mib,
        later.peak_memory_mib,
        100.0 * later.processor_since(&started).as_secs_f64() / MEASUREMENT_WINDOW.as_secs_f64(),
        MEASUREMENT_WINDOW.as_secs()
    );
}

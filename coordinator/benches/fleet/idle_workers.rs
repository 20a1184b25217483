//! Measures the coordinator's resource usage with many idle workers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use roundhouse_proto::Role;
use roundhouse_runtime::access::CoordinatorAccess;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::answerer::{AckCounter, JobEffort, run_fake_worker};
use crate::scaled;
use crate::shown::MetricsEndpoint;
use crate::usage::ProcessUsage;

/// The length of the measurement window.
const MEASUREMENT_WINDOW: Duration = Duration::from_secs(20);

/// Prints the cost of a thousand workers that only send heartbeats.
pub(crate) fn measure() {
    let workers_n = scaled(1_000);
    // Raise the limit on open files, because this process holds one connection per worker.
    let files = getrlimit(Resource::Nofile);
    let most = Rlimit {
        current: files.maximum,
        ..files
    };
    setrlimit(Resource::Nofile, most).unwrap();
    let (fleet, shown) = MetricsEndpoint::start(None);
    let pid = fleet.coordinator_pid().unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (before, after) = runtime.block_on(async {
        for _ in 0..workers_n {
            let access = CoordinatorAccess::to(fleet.url.parse().unwrap());
            let slots = BTreeMap::from([(Role::Gen, 8)]);
            tokio::spawn(run_fake_worker(
                access,
                slots,
                JobEffort::None,
                Arc::new(AckCounter::default()),
            ));
        }
        while (shown.sum("roundhouse_workers") as usize) < workers_n {
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        let before = ProcessUsage::of(pid);
        tokio::time::sleep(MEASUREMENT_WINDOW).await;
        (before, ProcessUsage::of(pid))
    });
    let share = after.processor_since(&before).as_secs_f64() / MEASUREMENT_WINDOW.as_secs_f64();
    println!(
        "workers: {workers_n} joined, no job: {:.1} % of one core, {} MiB at most",
        100.0 * share,
        after.peak_memory_mib
    );
}

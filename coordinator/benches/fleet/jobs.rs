//! Measures the coordinator's job throughput and its cost per job.
//!
//! Only evaluation jobs are measured. The sessions that precede them are not timed, because they do disk I/O: a
//! session's lease must be durable before the session is sent (its calls cost money), and each session writes files.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use roundhouse_proto::Role;
use roundhouse_runtime::access::CoordinatorAccess;
use roundhouse_tests::postgres::PostgresServer;

use crate::answerer::{AckCounter, JobEffort, run_fake_worker};
use crate::shown::MetricsEndpoint;
use crate::usage::ProcessUsage;
use crate::{problems, scaled};

/// The number of evaluation workers. Each has `SLOTS` slots.
const WORKERS: usize = 2;
const SLOTS: u32 = 4;
/// The number of concurrent sessions while the programs are generated.
const SESSIONS: u32 = 256;

/// Measurements from a batch of many small jobs.
pub(crate) struct ThroughputSample {
    pub(crate) jobs_n: usize,
    /// The time from when the first worker joins until the last acknowledgement.
    pub(crate) took: Duration,
    before: ProcessUsage,
    after: ProcessUsage,
}

impl ThroughputSample {
    /// Returns the throughput in jobs per second.
    pub(crate) fn rate(&self) -> f64 {
        self.jobs_n as f64 / self.took.as_secs_f64()
    }

    /// Returns the coordinator's CPU time per job, in µs.
    fn cost(&self) -> f64 {
        let all = self.after.processor_since(&self.before);
        all.as_secs_f64() * 1e6 / self.jobs_n as f64
    }
}

/// Measures the evaluation of `jobs_n` programs by fake workers.
pub(crate) fn measure_throughput(
    jobs_n: usize,
    effort: JobEffort,
    postgres: Option<&PostgresServer>,
) -> ThroughputSample {
    let (fleet, shown) = MetricsEndpoint::start(postgres);
    problems::submit(&fleet, &problems::write(fleet.place.path(), jobs_n));
    let pid = fleet.coordinator_pid().unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let join = |role, slots, seen: &Arc<AckCounter>| {
        let access = CoordinatorAccess::to(fleet.url.parse().unwrap());
        let slots = BTreeMap::from([(role, slots)]);
        runtime.spawn(run_fake_worker(access, slots, effort, Arc::clone(seen)));
    };
    let made = Arc::new(AckCounter::default());
    join(Role::Gen, SESSIONS, &made);
    runtime.block_on(made.wait_for(jobs_n));
    shown.wait_for_files();

    let judged = Arc::new(AckCounter::default());
    let before = ProcessUsage::of(pid);
    let begun = Instant::now();
    for _ in 0..WORKERS {
        join(Role::Eval, SLOTS, &judged);
    }
    let ended = runtime.block_on(judged.wait_for(jobs_n));
    ThroughputSample {
        jobs_n,
        took: ended - begun,
        before,
        after: ProcessUsage::of(pid),
    }
}

/// Prints the throughput and cost of no-op jobs.
pub(crate) fn measure() {
    let passed = measure_throughput(scaled(40_000), JobEffort::None, None);
    println!(
        "jobs: {} durable jobs without work, {WORKERS} workers with {SLOTS} slots: {:.0} a second; {:.1} µs of the \
         coordinator's processor time each; {} MiB at most",
        passed.jobs_n,
        passed.rate(),
        passed.cost(),
        passed.after.peak_memory_mib
    );
}

//! Distributes a large test set to several workers concurrently. Measures how often the set is fetched, the cost to the
//! coordinator, and the heartbeat latency during the transfer.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use roundhouse_proto::Role;
use roundhouse_runtime::access::CoordinatorAccess;
use roundhouse_tests::postgres::PostgresServer;
use roundhouse_tests::wait_until;
use tokio::sync::oneshot;

use crate::answerer::{AckCounter, JobEffort, round_trips, run_fake_worker};
use crate::scaled;
use crate::shown::MetricsEndpoint;
use crate::usage::ProcessUsage;

/// The number of evaluation workers. Each is a separate process.
const WORKERS: usize = 8;
/// How many times the benchmark's only problem is run. This is enough to give every worker a job.
const RUNS: usize = 4 * WORKERS;
const CASE_BYTES: usize = 1 << 20;

/// Writes a problem with `cases_n` inputs of 1 MiB each.
fn write_problem(dir: &Path, cases_n: usize) -> PathBuf {
    let (mut inputs, mut outputs) = (String::new(), String::new());
    for n in 0..cases_n {
        let comma = if n == 0 { "" } else { "," };
        write!(inputs, "{comma}\"{n}\\n{}\"", "7".repeat(CASE_BYTES)).unwrap();
        write!(outputs, "{comma}\"{n}\\n\"").unwrap();
    }
    let cases = format!(r#"{{"inputs":[{inputs}],"outputs":[{outputs}]}}"#);
    let row =
        format!(r#"{{"problem_id":"large","description":"Print the first line.","all_test_cases":{cases}}}"#);
    let path = dir.join("problem.jsonl");
    std::fs::write(&path, row + "\n").unwrap();
    path
}

/// Prints the transfer count, peak memory and heartbeat latency.
pub(crate) fn measure() {
    measure_with(None);
}

/// Like [`measure`], with the state in `postgres` if that is given.
pub(crate) fn measure_with(postgres: Option<&PostgresServer>) {
    let cases_n = scaled(64);
    let (mut fleet, shown) = MetricsEndpoint::start(postgres);
    let pid = fleet.coordinator_pid().unwrap();
    let problem = write_problem(fleet.place.path(), cases_n);
    for _ in 0..RUNS {
        let words = [
            "submit",
            "--new",
            "--no-cache",
            "--model",
            "reference",
            "--method",
            "direct",
        ];
        let output = fleet.client(&[&words[..], &["--problems", problem.to_str().unwrap()]].concat());
        assert_eq!(output.code, Some(0), "{}", output.stderr);
    }
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let access = CoordinatorAccess::to(fleet.url.parse().unwrap());
    for n in 0..WORKERS {
        let dir = fleet.place.path().join(format!("worker-{n}"));
        let flags = [
            "--role",
            "eval",
            "--slots",
            "1",
            "--data-dir",
            dir.to_str().unwrap(),
        ];
        fleet.join(&flags, &[]);
    }
    wait_until("all workers have joined", || {
        shown.sum("roundhouse_workers") as usize == WORKERS
    });
    let (stop, stopped) = oneshot::channel();
    let round_trips = runtime.spawn(round_trips(access.clone(), stopped));
    // Evaluations start once a generation worker completes the sessions.
    let slots = BTreeMap::from([(Role::Gen, 64)]);
    runtime.spawn(run_fake_worker(
        access,
        slots,
        JobEffort::None,
        Arc::new(AckCounter::default()),
    ));
    wait_until("everything is judged", || {
        let metrics = shown.text();
        metrics.contains(&format!("roundhouse_runs{{state=\"complete\"}} {RUNS}"))
    });
    let _ = stop.send(());
    let mut round_trips = runtime.block_on(round_trips).unwrap();
    round_trips.sort();
    let at = |share: f64| round_trips[((round_trips.len() - 1) as f64 * share) as usize].as_secs_f64() * 1e3;
    let sent = shown.sum("roundhouse_blob_sent_bytes_total") / (cases_n * CASE_BYTES) as f64;
    println!(
        "tests: a test set of {cases_n} MiB, {WORKERS} workers, {RUNS} programs: sent {sent:.2} times; the coordinator \
         held {} MiB at most; signs of life were answered in {:.1} ms (median), {:.1} ms (p99), {:.1} ms at most, {} of \
         them",
        ProcessUsage::of(pid).peak_memory_mib,
        at(0.5),
        at(0.99),
        at(1.0),
        round_trips.len()
    );
}

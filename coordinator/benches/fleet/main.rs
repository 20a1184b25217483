//! Measures the coordinator's speed and resource usage with real processes, real connections, and state on a real disk.
//! Run it with `cargo bench -p roundhouse-coordinator --bench fleet [-- WORD…]`. Each word selects one of the
//! measurements below. By default, all of them run.
//!
//! - `jobs`: no-op evaluations, completed immediately by two workers with four slots each;
//! - `hyperqueue`: jobs that run `/bin/true`, compared in alternating runs with the same number of HyperQueue tasks.
//!   Set `ROUNDHOUSE_HYPERQUEUE` to a Python interpreter that has the `hyperqueue` package;
//! - `workers`: a thousand connected workers that only send heartbeats;
//! - `tests`: a large test set that eight real workers fetch concurrently, and the heartbeat latency during the
//!   transfer;
//! - `queue`: memory use, idle CPU time, and restart time after `kill -9`, with many queued jobs;
//! - `makespan`: the total time that sessions take with a constant-latency model, compared with the minimum time that
//!   their calls require;
//! - `experiment`: the time of six runs whose calls differ in length, compared with the minimum, for `run` and `submit`;
//! - `postgres`: `jobs` and `tests` with the state in PostgreSQL, and the time that a standby needs to take over.
//!
//! `ROUNDHOUSE_BENCH_SCALE=0.1` makes every workload ten times smaller. The workers in `jobs`, `hyperqueue` and
//! `workers` are tasks in this process, so they share the machine with the coordinator.
#![expect(clippy::unwrap_used, reason = "a bench that cannot go on ends")]
#![expect(clippy::print_stdout, reason = "what was measured is printed")]

mod answerer;
mod experiment;
mod hyperqueue;
mod idle_workers;
mod jobs;
mod makespan;
mod postgres;
mod problems;
mod queue;
mod shown;
mod test_sets;
mod usage;

/// The name of a measurement and the function that runs it.
type Measurement = (&'static str, fn());

const MEASUREMENTS: [Measurement; 8] = [
    ("jobs", jobs::measure),
    ("hyperqueue", hyperqueue::measure),
    ("workers", idle_workers::measure),
    ("tests", test_sets::measure),
    ("queue", queue::measure),
    ("makespan", makespan::measure),
    ("experiment", experiment::measure),
    ("postgres", postgres::measure),
];

fn main() {
    let words: Vec<String> = std::env::args()
        .skip(1)
        .filter(|word| !word.starts_with("--"))
        .collect();
    let is_known = |word: &String| MEASUREMENTS.iter().any(|(name, _)| name == word);
    assert!(
        words.iter().all(is_known),
        "expected any of {:?}, found {words:?}",
        MEASUREMENTS.map(|(name, _)| name)
    );
    for (name, measure) in MEASUREMENTS {
        if words.is_empty() || words.iter().any(|word| word == name) {
            measure();
        }
    }
}

/// Scales `n` by `ROUNDHOUSE_BENCH_SCALE`, to a minimum of 8.
fn scaled(n: usize) -> usize {
    let scale = std::env::var("ROUNDHOUSE_BENCH_SCALE").map_or(1.0, |text| text.parse().unwrap());
    ((n as f64 * scale) as usize).max(8)
}

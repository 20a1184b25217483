//! Compares Roundhouse with HyperQueue on jobs that run `/bin/true`, alternating between the two in one benchmark run.

use std::process::Command;

use crate::answerer::JobEffort;
use crate::jobs::measure_throughput;
use crate::scaled;

/// The number of times that each system is measured.
const TURNS: usize = 3;

/// Submits the tasks to a local HyperQueue server with two workers of four cores each, and prints how many seconds they
/// take to finish.
const SCRIPT: &str = r#"
import sys, time
from hyperqueue import Job, LocalCluster
from hyperqueue.cluster import WorkerConfig
tasks = int(sys.argv[1])
with LocalCluster() as cluster:
    for _ in range(2):
        cluster.start_worker(WorkerConfig(cores=4))
    client = cluster.client()
    job = Job()
    for _ in range(tasks):
        job.program(["/bin/true"], stdout=None, stderr=None)
    begun = time.monotonic()
    client.wait_for_jobs([client.submit(job)])
    print(time.monotonic() - begun)
"#;

/// Prints the ratio of Roundhouse's job throughput to HyperQueue's.
pub(crate) fn measure() {
    let Some(python) = std::env::var_os("ROUNDHOUSE_HYPERQUEUE") else {
        println!(
            "hyperqueue: not measured: ROUNDHOUSE_HYPERQUEUE names no Python with the package `hyperqueue`"
        );
        return;
    };
    let tasks_n = scaled(10_000);
    let theirs = || {
        let output = Command::new(&python)
            .args(["-c", SCRIPT, &tasks_n.to_string()])
            .output()
            .unwrap();
        let stdout = String::from_utf8_lossy(&output.stdout);
        let seconds: Option<f64> = stdout.lines().last().and_then(|line| line.trim().parse().ok());
        let seconds = seconds.unwrap_or_else(|| panic!("{}", String::from_utf8_lossy(&output.stderr)));
        tasks_n as f64 / seconds
    };
    let mut ratios = Vec::new();
    for _ in 0..TURNS {
        let ours = measure_throughput(tasks_n, JobEffort::Process, None).rate();
        let theirs = theirs();
        println!("hyperqueue: {tasks_n} processes `/bin/true`: {ours:.0} a second here, {theirs:.0} there");
        ratios.push(ours / theirs);
    }
    ratios.sort_by(f64::total_cmp);
    println!(
        "hyperqueue: {:.2} times as many here (median of {TURNS} turns; each process here is an evaluation, \
         spawned by the bench's workers, and acknowledged when it is on disk)",
        ratios[TURNS / 2]
    );
}

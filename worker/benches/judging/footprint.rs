//! Measures what a local run costs: the time until its first verdict, and the coordinator's memory, CPU time and files.

use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use roundhouse_tests::{TestDir, entries, runs};

use crate::whole::coordinator_command;

/// How often the coordinator's process is examined.
const INTERVAL: Duration = Duration::from_millis(50);

/// Runs a coordinator command in a directory without runs, and prints the measurements. Returns the elapsed
/// milliseconds.
pub(crate) fn measure(place: &TestDir, arguments: &[&str]) -> f64 {
    let mut command = coordinator_command(place, arguments);
    let begun = Instant::now();
    let mut child = command
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let of_process = |file| fs::read_to_string(format!("/proc/{}/{file}", child.id())).unwrap();
    let (mut first_verdict, mut peak_kib) = (None, 0);
    // A process that has exited reports no memory, but keeps its CPU time until it is waited for.
    while let Some(kib) = number_after("VmHWM:", &of_process("status")) {
        peak_kib = kib;
        first_verdict = first_verdict.or_else(|| has_verdict(place).then(|| begun.elapsed()));
        std::thread::park_timeout(INTERVAL);
    }
    let ms = begun.elapsed().as_secs_f64() * 1e3;
    let stat = of_process("stat");
    let ticks = stat
        .split(' ')
        .skip(13)
        .take(2)
        .map(|ticks| ticks.parse::<u64>().unwrap());
    let cpu_s = ticks.sum::<u64>() / rustix::param::clock_ticks_per_second();
    assert!(child.wait().unwrap().success());
    let (files_n, bytes) = size_of(&place.run_dir());
    println!(
        "  first verdict after {:.1?}; the coordinator took {cpu_s} s of CPU time and {} MiB; {files_n} files with {} MB",
        first_verdict.unwrap_or_default(),
        peak_kib >> 10,
        bytes / 1_000_000
    );
    ms
}

fn number_after(name: &str, text: &str) -> Option<u64> {
    text.split_once(name)?.1.split_whitespace().next()?.parse().ok()
}

/// Whether the run's journal has a verdict.
fn has_verdict(place: &TestDir) -> bool {
    let outputs = place.path().join("baseline_outputs");
    runs(&outputs).iter().any(|run| {
        let journals = outputs.join(run).join(".state/runs");
        let read = |id: &String| fs::read_to_string(journals.join(id).join("events.jsonl")).ok();
        entries(&journals)
            .iter()
            .filter_map(read)
            .any(|journal| journal.contains(r#""evaluated""#))
    })
}

/// Returns the number of files at or below `path`, and their total size in bytes.
fn size_of(path: &Path) -> (u64, u64) {
    if !path.is_dir() {
        return (1, fs::metadata(path).unwrap().len());
    }
    let sizes = entries(path).into_iter().map(|name| size_of(&path.join(name)));
    sizes.fold((0, 0), |sum, size| (sum.0 + size.0, sum.1 + size.1))
}

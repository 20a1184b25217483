//! The results table for `docs/reference/performance.md`. Each part of the benchmark adds rows, and the table
//! is printed at the end.

use std::process::Command;
use std::sync::Mutex;

/// The label for the theoretical minimum time, which no judge can beat.
pub(crate) const OWN_TIME: &str = "the best schedule of the programs' own CPU times";

static ROWS: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Adds a row saying that `work` takes `ours_ms` with Roundhouse and `theirs_ms` with the tool `peer`. `peer` should
/// include the tool's version.
pub(crate) fn row(work: &str, ours_ms: f64, peer: &str, theirs_ms: f64) {
    let time = |ms: f64| match ms {
        ..10.0 => format!("{ms:.2} ms"),
        ..300.0 => format!("{ms:.1} ms"),
        _ => format!("{:.2} s", ms / 1e3),
    };
    let (ours, theirs, speed) = (time(ours_ms), time(theirs_ms), theirs_ms / ours_ms);
    let digits = if speed < 2.0 { 2 } else { 1 };
    let row = format!("| {work} | {ours} | {peer} | {theirs} | {speed:.digits$}x |");
    ROWS.lock().unwrap().push(row);
}

/// The number of cores that each judge uses in a comparison.
pub(crate) fn cores() -> usize {
    std::thread::available_parallelism().unwrap().get()
}

/// Returns a lower bound on the time needed to run `total_ms` of work on the available cores. `parts_ms` lists the
/// durations of that work's indivisible tasks, which cannot be split across cores.
pub(crate) fn best_schedule_ms(total_ms: f64, mut parts_ms: Vec<f64>) -> f64 {
    parts_ms.sort_by(|one, other| other.total_cmp(one));
    // By the pigeonhole principle, some core runs `n + 1` of the `n * cores + 1` longest tasks.
    let lasts = (0..parts_ms.len()).step_by(cores()).enumerate();
    let bounds = lasts.map(|(n, last)| parts_ms[last - n..=last].iter().sum());
    bounds.fold(total_ms / cores() as f64, f64::max)
}

/// Returns the first line of a tool's `--version` output, falling back to the tool's name.
pub(crate) fn version_of(tool: &str) -> String {
    let output = Command::new(tool).arg("--version").output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    text.lines().next().unwrap_or(tool).to_owned()
}

/// Prints the rows as Markdown.
pub(crate) fn print() {
    println!("\n| work | Roundhouse | compared with | its time | speed |\n|---|---|---|---|---|");
    for row in &*ROWS.lock().unwrap() {
        println!("{row}");
    }
    let (version, python) = (env!("CARGO_PKG_VERSION"), crate::judged::interpreter());
    let machine = std::env::consts::ARCH;
    println!(
        "\nRoundhouse {version}, {}, {} {machine} cores",
        python.name,
        cores()
    );
}

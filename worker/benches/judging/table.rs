//! The table of `docs/performance.md`: the parts add rows, and it is printed at the end.

use std::process::Command;
use std::sync::Mutex;

/// The peer that no judge can beat.
pub(crate) const OWN_TIME: &str = "the best schedule of the programs' own CPU times";

static ROWS: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Adds a row: `work` takes `ours_ms` here, and `theirs_ms` with `peer`, which is named with its version.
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

/// The number of cores that both sides of a comparison use.
pub(crate) fn cores() -> usize {
    std::thread::available_parallelism().unwrap().get()
}

/// A lower bound of the time in which these cores can do so much work, if it includes these parts that cannot be divided.
pub(crate) fn best_schedule_ms(total_ms: f64, mut parts_ms: Vec<f64>) -> f64 {
    parts_ms.sort_by(|one, other| other.total_cmp(one));
    // Of the `n * cores + 1` longest parts, some core gets `n + 1`.
    let lasts = (0..parts_ms.len()).step_by(cores()).enumerate();
    let bounds = lasts.map(|(n, last)| parts_ms[last - n..=last].iter().sum());
    bounds.fold(total_ms / cores() as f64, f64::max)
}

/// The first line that a tool prints for `--version`, or its name.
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
        python.name(),
        cores()
    );
}

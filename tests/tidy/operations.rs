//! Checks that the deployment files in `deploy` use only metrics that exist.
//!
//! `deploy/metrics.md` lists the metrics, and `cluster/watching.rs` checks that list against the running executables.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use roundhouse_tests::workspace;

/// Metric name prefixes.
const PREFIXES: [&str; 2] = ["roundhouse_", "process_"];

/// Returns the names of all time series in the tables of `deploy/metrics.md`. Each histogram has three time series.
fn documented() -> BTreeSet<String> {
    let text = fs::read_to_string(workspace().join("deploy/metrics.md")).unwrap();
    let rows = text.lines().filter(|line| line.starts_with("| `"));
    let names = rows.flat_map(|row| {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        let suffixes: &[&str] = match cells[2] {
            "histogram" => &["_bucket", "_sum", "_count"],
            _ => &[""],
        };
        let name = cells[1].trim_matches('`');
        suffixes.iter().map(move |suffix| format!("{name}{suffix}"))
    });
    names.collect()
}

/// Returns the metric names that appear in `text`.
fn metrics_in(text: &str) -> BTreeSet<&str> {
    text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_')
        .filter(|word| PREFIXES.iter().any(|prefix| word.starts_with(prefix)))
        .collect()
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).unwrap();
    entries.map(|entry| entry.unwrap().path()).collect()
}

#[test]
fn deploy_files_use_existing_metrics() {
    let documented = documented();
    for (dir, at_least) in [
        ("deploy/prometheus", 10),
        ("deploy/grafana", 20),
        ("deploy/kubernetes", 0),
        ("deploy/kubernetes-postgres", 0),
    ] {
        let mut found = 0;
        for path in files(&workspace().join(dir)) {
            let text = fs::read_to_string(&path).unwrap();
            for name in metrics_in(&text) {
                assert!(
                    documented.contains(name),
                    "{} uses `{name}`, which is not in deploy/metrics.md",
                    path.display()
                );
                found += 1;
            }
        }
        assert!(found >= at_least, "{dir} mentions only {found} metrics");
    }
}

//! Source tree rules that the compiler cannot check.

mod benchmarks;
mod gate;
mod hints;
mod layers;
mod manual;
mod operations;
mod protocol;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use roundhouse_tests::workspace;

/// Returns a package's transitive dependencies, excluding dev and build dependencies.
fn dependencies(package: &str, features: &[&str]) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .args([
            "tree",
            "--package",
            package,
            "--edges",
            "normal",
            "--prefix",
            "none",
            "--format",
            "{p}",
            "--offline",
        ])
        .args(features)
        .current_dir(workspace())
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let text = String::from_utf8(output.stdout).unwrap();
    text.lines()
        .filter_map(|line| line.split_whitespace().next())
        .map(str::to_owned)
        .collect()
}

#[test]
fn core_has_no_io_dependencies() {
    let dependencies = dependencies("roundhouse-core", &[]);
    for banned in [
        "tokio",
        "tonic",
        "hyper",
        "sled",
        "reqwest",
        "rustix",
        "roundhouse-worker",
    ] {
        assert!(
            !dependencies.contains(banned),
            "roundhouse-core pulls in {banned}"
        );
    }
    assert!(dependencies.contains("roundhouse-proto"));
}

#[test]
fn judge_and_sandbox_are_optional_dependencies() {
    for package in ["roundhouse-coordinator", "roundhouse-worker"] {
        let (full, reduced) = (
            dependencies(package, &[]),
            dependencies(package, &["--no-default-features"]),
        );
        for part in ["roundhouse-judge", "roundhouse-sandbox"] {
            assert_eq!(
                (full.contains(part), reduced.contains(part)),
                (true, false),
                "{part} in {package}"
            );
        }
    }
}

#[test]
fn worker_never_depends_on_storage_crates() {
    let full = dependencies("roundhouse-worker", &[]);
    let reduced = dependencies("roundhouse-worker", &["--no-default-features"]);
    assert!(full.contains("roundhouse-dataset") && !reduced.contains("roundhouse-dataset"));
    for banned in [
        "roundhouse-core",
        "roundhouse-results",
        "roundhouse-storage",
        "sled",
    ] {
        assert!(!full.contains(banned), "roundhouse-worker pulls in {banned}");
    }
}

#[test]
fn judge_has_no_network_dependencies() {
    let dependencies = dependencies("roundhouse-judge", &[]);
    for banned in ["tonic", "hyper", "reqwest", "roundhouse-worker"] {
        assert!(
            !dependencies.contains(banned),
            "roundhouse-judge pulls in {banned}"
        );
    }
    assert!(dependencies.contains("roundhouse-sandbox"));
}

fn sources(dir: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            sources(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(path);
        }
    }
}

fn all_sources() -> Vec<PathBuf> {
    let mut found = Vec::new();
    for dir in ["proto", "coordinator", "worker", "tests"] {
        sources(&workspace().join(dir), &mut found);
    }
    found
}

#[test]
fn only_sandbox_contains_unsafe_code() {
    let allowed = workspace().join("worker/sandbox");
    // Build the patterns at run time, so that this file does not match them.
    let words = [
        format!("un{} {{", "safe"),
        format!("un{} fn", "safe"),
        format!("un{} extern", "safe"),
    ];
    for path in all_sources()
        .into_iter()
        .filter(|path| !path.starts_with(&allowed))
    {
        let text = std::fs::read_to_string(&path).unwrap();
        for word in &words {
            // The keyword, not the end of a name such as `i_know_this_is_unsafe`.
            let is_used = text.match_indices(word).any(|(at, _)| !text[..at].ends_with('_'));
            assert!(!is_used, "{} contains `{word}`", path.display());
        }
    }
}

/// A stored outline would not notice a change of any other input.
#[test]
fn rows_are_unpacked_without_hidden_inputs() {
    let root = workspace().join("proto/dataset/src");
    let mut paths = [
        "rows.rs",
        "outline.rs",
        "listing/unpack.rs",
        "benchmark/template.rs",
    ]
    .map(|name| root.join(name))
    .to_vec();
    sources(&root.join("rows"), &mut paths);
    paths.retain(|path| !path.ends_with("data_files.rs"));

    for path in paths {
        let text = std::fs::read_to_string(&path).unwrap();
        for word in ["fs::", "env::", "read_bounded", "::now(", "Command::"] {
            assert!(!text.contains(word), "{} contains `{word}`", path.display());
        }
    }
}

#[test]
fn every_source_file_has_module_docs() {
    for path in all_sources() {
        let text = std::fs::read_to_string(&path).unwrap();
        let is_generated = path.components().any(|part| part.as_os_str() == "generated");
        assert!(
            is_generated || text.starts_with("//! "),
            "{} has no module doc comment",
            path.display()
        );
    }
}

#[test]
fn source_files_stay_within_700_lines() {
    for path in all_sources() {
        if path.components().any(|part| part.as_os_str() == "generated") {
            continue;
        }
        let lines = std::fs::read_to_string(&path).unwrap().lines().count();
        assert!(
            lines <= 700,
            "{} has {lines} lines: split it by responsibility",
            path.display()
        );
    }
}

#[test]
fn judge_and_server_log_events_specify_a_target() {
    let mut paths = Vec::new();
    sources(&workspace().join("worker/judge/src"), &mut paths);
    sources(&workspace().join("coordinator/server/src"), &mut paths);

    for path in paths {
        let text = std::fs::read_to_string(&path).unwrap();
        for level in ["error!(", "warn!(", "info!(", "debug!(", "trace!(", "span!("] {
            assert!(
                text.split(level)
                    .skip(1)
                    .all(|event| event.trim_start().starts_with("target: LOG_TARGET")),
                "a filter by the program's name in `ROUNDHOUSE_LOG` would miss an event in {}",
                path.display()
            );
        }
    }
}

#[test]
fn python_package_has_command_named_after_itself() {
    let text = std::fs::read_to_string(workspace().join("pyproject.toml")).unwrap();
    let name = text
        .lines()
        .find_map(|line| line.strip_prefix("name = \"")?.strip_suffix('"'));
    let commands = workspace().join("deploy/wheel/scripts");
    assert!(commands.join(name.unwrap()).is_file());
    assert!(commands.join("worker").is_file());
}

#[test]
fn readme_stays_below_160_lines() {
    for name in ["README.md", "README.zh.md"] {
        let text = std::fs::read_to_string(workspace().join(name)).unwrap();
        let lines = text.lines().count();
        assert!(lines < 160, "{name} has {lines} lines: move details to `docs/`");
    }
}

#[test]
fn paths_in_architecture_document_exist() {
    let text = std::fs::read_to_string(workspace().join("ARCHITECTURE.md")).unwrap();
    let crates = ["coordinator/", "worker/", "proto/", "tests/"];
    let named = text.split(|c: char| c.is_whitespace() || "`|,;:()".contains(c));
    let paths: BTreeSet<&str> = named
        .filter(|word| crates.iter().any(|start| word.starts_with(start)))
        .collect();
    assert!(paths.len() > 20, "{paths:?}");
    for path in paths {
        assert!(workspace().join(path).exists(), "`{path}` does not exist");
    }
}

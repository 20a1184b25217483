//! Checks that the programs, their runs and their workers name the release and its commit.

use std::process::Command;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::{ProcessOutput, json, workspace};

#[test]
fn release_and_commit_are_named_everywhere() {
    let mut git = Command::new("git");
    let head = git
        .env("GIT_DIR", workspace().join(".git"))
        .args(["rev-parse", "HEAD"])
        .output();
    let head = head
        .map(|output| ProcessOutput::of(output).stdout)
        .unwrap_or_default();
    let (version, commit) = (
        env!("CARGO_PKG_VERSION"),
        option_env!("ROUNDHOUSE_COMMIT").unwrap_or(&head).get(..8),
    );
    let name = commit.map_or(version.to_owned(), |commit| format!("{version} ({commit})"));

    let mut fleet = Fleet::start();
    assert_eq!(
        fleet.place.coordinator(&["--version"]).stdout,
        format!("coordinator {name}\n")
    );
    assert_eq!(
        fleet.place.worker(&["--version"]).stdout,
        format!("worker {name}\n")
    );
    fleet.join(&["--role", "gen,eval"], &[]);
    let ran = fleet.client(&["submit", "--model", "reference", "--limit", "1", "--wait"]);
    assert_eq!(ran.code, Some(0), "{}", ran.stderr);
    let run = &json(&fleet.place.run_dir().join("summary.json"))["summary"]["provenance"];
    assert_eq!(
        (run["version"].as_str(), run["commit"].as_str()),
        (Some(version), commit)
    );
    let workers = fleet.client(&["workers"]).stdout;
    assert!(workers.trim_end().ends_with(&name), "{workers}");
}

//! Tests that data stored by older releases loads completely, can be resumed, and produces the same reports.
//!
//! The archives were created with `stored/write.sh`, and each is named after the release that wrote its data.

mod archives;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::run_outcome::{assert_calls_are_unique, run_outcome};
use roundhouse_tests::{TestDir, json, runs, wait_until, workspace};
use serde_json::Value;

const RELEASES: [&str; 2] = ["f2336dd", "a6a6053"];

/// Unpacks the directory `name` from a release's archive into a new test directory.
fn stored(release: &str, name: &str) -> TestDir {
    let place = TestDir::new();
    let archive = workspace().join(format!("tests/stored/{release}.tar.gz"));
    let unpacked = Command::new("tar")
        .arg("-xzf")
        .arg(archive)
        .args(["--strip-components=1", name])
        .current_dir(place.path())
        .status();
    assert!(unpacked.unwrap().success());
    place
}

/// Returns the only run directory in `outputs`.
fn only_run(outputs: &Path) -> PathBuf {
    let names = runs(outputs);
    assert_eq!(names.len(), 1, "{names:?}");
    outputs.join(&names[0])
}

/// Returns a run's summary without the provenance section, which records where the summary was written and by which
/// build.
fn summary(run_dir: &Path) -> Value {
    let mut summary = json(&run_dir.join("summary.json"))["summary"].take();
    summary["provenance"].take();
    summary
}

/// Returns `value` with only the keys that also appear in `known`, because a newer release may write additional keys.
fn under_keys_of(known: &Value, value: &Value) -> Value {
    match (known, value) {
        (Value::Object(known), Value::Object(all)) => {
            let kept = known.iter().filter_map(|(key, known)| {
                let value = under_keys_of(known, all.get(key)?);
                Some((key.clone(), value))
            });
            Value::Object(kept.collect())
        }
        (Value::Array(known), Value::Array(all)) if known.len() == all.len() => known
            .iter()
            .zip(all)
            .map(|(known, value)| under_keys_of(known, value))
            .collect(),
        _ => value.clone(),
    }
}

#[test]
fn run_from_older_release_gives_same_report() {
    for release in RELEASES {
        let place = stored(release, "finished");
        let run_dir = place.run_dir();
        let (problems, before) = (run_outcome(&run_dir), summary(&run_dir));
        fs::remove_file(run_dir.join("summary.json")).unwrap();
        let ran = place.coordinator(&["report", run_dir.to_str().unwrap()]);
        assert_eq!(ran.code, Some(0), "{release}: {}", ran.stderr);
        assert_eq!(run_outcome(&run_dir), problems, "{release}");
        assert_eq!(under_keys_of(&before, &summary(&run_dir)), before, "{release}");
    }
}

#[test]
fn interrupted_run_from_older_release_can_resume() {
    for release in RELEASES {
        let expected = run_outcome(&stored(release, "finished").run_dir());
        let place = stored(release, "interrupted");
        let run_dir = place.run_dir();
        assert!(!run_dir.join("summary.json").exists());
        let ran = place.coordinator(&["run", "--resume", run_dir.to_str().unwrap()]);
        assert_eq!(ran.code, Some(0), "{release}: {}", ran.stderr);
        assert_eq!(run_outcome(&run_dir), expected, "{release}");
        assert_calls_are_unique(&run_dir);
    }
}

/// Returns the states of a coordinator's runs, sorted alphabetically.
fn states(fleet: &Fleet) -> Vec<String> {
    let ran = fleet.client(&["status", "--json"]);
    assert_eq!(ran.code, Some(0), "{}", ran.stderr);
    let status: Value = serde_json::from_str(&ran.stdout).unwrap();
    let runs = status["runs"].as_array().unwrap().iter();
    let mut states: Vec<String> = runs
        .map(|run| run["state"].as_str().unwrap().to_owned())
        .collect();
    states.sort();
    states
}

#[test]
fn run_in_older_store_can_be_completed() {
    for release in RELEASES {
        let expected = run_outcome(&stored(release, "finished").run_dir());
        let place = stored(release, "cluster");
        // The run registry stores absolute paths, so rewrite them for the test directory.
        let written_at = format!("/tmp/roundhouse-{release}/cluster");
        for entry in fs::read_dir(place.path().join("roundhouse_data/runs")).unwrap() {
            let path = entry.unwrap().path();
            if path.is_file() {
                let text = fs::read_to_string(&path).unwrap();
                assert!(text.contains(&written_at), "{text}");
                fs::write(&path, text.replace(&written_at, place.path().to_str().unwrap())).unwrap();
            }
        }
        // The worker that held the unfinished sessions never reconnects, so use short grace periods.
        let mut fleet = Fleet::start_in(place, &[], &["--grace-gen", "1", "--grace-eval", "1"]);
        assert_eq!(states(&fleet), ["active", "complete"], "{release}");
        fleet.join(&["--role", "gen,eval", "--slots", "2"], &[]);
        wait_until("the open run has ended", || states(&fleet) == ["complete"; 2]);
        for name in ["finished", "open"] {
            let run_dir = only_run(&fleet.place.path().join("baseline_outputs").join(name));
            wait_until("its summary is written", || run_dir.join("summary.json").exists());
            assert_eq!(run_outcome(&run_dir), expected, "{release}: {name}");
            assert_calls_are_unique(&run_dir);
        }
    }
}

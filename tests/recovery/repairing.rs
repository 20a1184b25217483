//! Checks that a run's report stays byte-for-byte identical after its store is damaged, removed or compacted.

use std::fs;
use std::path::{Path, PathBuf};

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::{ProcessOutput, TestDir, coordinator, entries};

fn assert_code(ran: &ProcessOutput, code: i32, what: &str) {
    assert_eq!(
        ran.code,
        Some(code),
        "{what}\nstdout:\n{}\nstderr:\n{}",
        ran.stdout,
        ran.stderr
    );
}

/// Completes a run, and returns its directory and report.
fn completed_run(place: &TestDir) -> (PathBuf, Vec<u8>) {
    assert_code(
        &place.coordinator(&["run", "--model", "reference", "--limit", "2"]),
        0,
        "the run",
    );
    let run_dir = place.run_dir();
    let report = fs::read(run_dir.join("REPORT.txt")).unwrap();
    (run_dir, report)
}

/// Regenerates the report from the state directory alone, and returns it.
fn reported(place: &TestDir, run_dir: &Path) -> Vec<u8> {
    for file in ["REPORT.txt", "summary.json"] {
        fs::remove_file(run_dir.join(file)).unwrap();
    }
    assert_code(
        &place.coordinator(&["report", run_dir.to_str().unwrap()]),
        0,
        "the report",
    );
    fs::read(run_dir.join("REPORT.txt")).unwrap()
}

fn damage(db: &Path, how: &str) {
    let file = db.join("db");
    let mut bytes = fs::read(&file).unwrap();
    match how {
        // Truncate to a fixed size. sled pads its file to 512 KiB, so keeping a fixed fraction might keep all the data.
        "truncated" => bytes.truncate(4096),
        "emptied" => bytes.clear(),
        "bits flipped" => bytes.iter_mut().step_by(5).for_each(|byte| *byte ^= 0x5a),
        "file gone" => return fs::remove_file(&file).unwrap(),
        "directory gone" => return fs::remove_dir_all(db).unwrap(),
        "configuration" => return fs::write(db.join("conf"), "no database").unwrap(),
        other => panic!("{other}"),
    }
    fs::write(&file, bytes).unwrap();
}

fn in_state(run_dir: &Path, starts_with: &str) -> Vec<String> {
    let names = entries(&run_dir.join(".state")).into_iter();
    names.filter(|name| name.starts_with(starts_with)).collect()
}

#[test]
fn repair_preserves_report_after_any_damage() {
    let place = TestDir::new();
    let (run_dir, report) = completed_run(&place);
    let named = run_dir.to_str().unwrap();
    let undamaged = place.coordinator(&["repair", named]);
    assert_code(&undamaged, 4, "nothing is damaged yet");
    for how in [
        "truncated",
        "emptied",
        "bits flipped",
        "file gone",
        "directory gone",
        "configuration",
    ] {
        let kept_n = in_state(&run_dir, "db.damaged-").len();
        damage(&run_dir.join(".state/db"), how);
        let refused = place.coordinator(&["run", "--resume", named]);
        assert_code(&refused, 1, how);
        let hint = format!("with `coordinator repair {named}/.state`");
        assert!(refused.stderr.contains(&hint), "{how}: {}", refused.stderr);
        let repaired = place.coordinator(&["repair", named]);
        assert_code(&repaired, 0, how);
        assert!(
            repaired.stdout.contains("rebuilt the database up to commit "),
            "{}",
            repaired.stdout
        );
        // If the store was removed, the failed startup created an empty database, and `repair` moves that database
        // aside.
        let kept = in_state(&run_dir, "db.damaged-").len() - kept_n;
        assert_eq!(kept, 1, "{how}: the old database is kept");
        assert_eq!(reported(&place, &run_dir), report, "{how}");
        assert_code(&place.coordinator(&["run", "--resume", named]), 4, how);
    }
}

#[test]
fn interrupted_repair_can_be_repeated() {
    for point in ["replace.aside:1", "replace.rename:1", "replace.remove:1"] {
        let place = TestDir::new();
        let (run_dir, report) = completed_run(&place);
        let named = run_dir.to_str().unwrap();
        damage(&run_dir.join(".state/db"), "emptied");
        let mut command = place.command(&coordinator());
        command.args(["repair", named]).env("ROUNDHOUSE_FAILPOINT", point);
        assert!(!command.output().unwrap().status.success(), "{point}");
        let again = place.coordinator(&["repair", named]);
        assert!(matches!(again.code, Some(0 | 4)), "{point}: {}", again.stderr);
        assert_eq!(in_state(&run_dir, "db.damaged-").len(), 1, "{point}");
        assert_eq!(reported(&place, &run_dir), report, "{point}");
        assert_eq!(in_state(&run_dir, "db.fresh").len(), 0, "{point}");
    }
}

#[test]
fn compaction_preserves_report_even_if_interrupted() {
    for point in ["", "replace.aside:1", "replace.rename:1", "replace.remove:1"] {
        let place = TestDir::new();
        let (run_dir, report) = completed_run(&place);
        let named = run_dir.to_str().unwrap();
        if !point.is_empty() {
            let mut command = place.command(&coordinator());
            command
                .args(["compact", named])
                .env("ROUNDHOUSE_FAILPOINT", point);
            assert!(!command.output().unwrap().status.success(), "{point}");
            assert_eq!(reported(&place, &run_dir), report, "{point}");
        }
        let compacted = place.coordinator(&["compact", named]);
        assert_code(&compacted, 0, point);
        assert!(
            compacted.stdout.contains("the database had "),
            "{}",
            compacted.stdout
        );
        assert_eq!(in_state(&run_dir, "db"), ["db"], "{point}");
        assert_eq!(reported(&place, &run_dir), report, "{point}");
    }
}

#[test]
fn repair_reports_damaged_and_missing_blobs() {
    let place = TestDir::new();
    let (run_dir, _) = completed_run(&place);
    let named = run_dir.to_str().unwrap();
    let blobs = run_dir.join(".state/blobs");
    let shards = entries(&blobs).into_iter().filter(|name| name.len() == 2);
    let files: Vec<PathBuf> = shards
        .flat_map(|shard| {
            let dir = blobs.join(&shard);
            entries(&dir)
                .into_iter()
                .map(move |name| dir.join(name))
                .collect::<Vec<_>>()
        })
        .collect();
    assert!(files.len() > 3);
    let mut bytes = fs::read(&files[0]).unwrap();
    bytes[0] ^= 1;
    fs::write(&files[0], bytes).unwrap();
    let repaired = place.coordinator(&["repair", named]);
    assert_code(&repaired, 3, "a blob is damaged");
    assert!(
        repaired.stderr.contains("moved a damaged blob to"),
        "{}",
        repaired.stderr
    );
    assert!(!files[0].exists());
    for file in &files {
        let _ = fs::remove_file(file);
    }
    let repaired = place.coordinator(&["repair", named]);
    assert_code(&repaired, 3, "all blobs are gone");
    assert!(repaired.stderr.contains(" is missing"), "{}", repaired.stderr);
}

#[test]
fn list_and_delete_work_offline() {
    let mut fleet = Fleet::start();
    let worker = fleet.join(&["--role", "gen,eval", "--slots", "2"], &[]);
    for name in ["a", "b"] {
        let submit = [
            "submit",
            "--model",
            "reference",
            "--limit",
            "1",
            "--name",
            name,
            "--wait",
        ];
        assert_code(&fleet.client(&submit), 0, name);
    }
    // Kill the worker, so that the third run cannot complete.
    fleet.kill_worker(worker);
    assert_code(
        &fleet.client(&["submit", "--model", "reference", "--limit", "2", "--name", "c"]),
        0,
        "c",
    );
    let up = fleet
        .place
        .coordinator(&["runs", "list", "--data-dir", "roundhouse_data"]);
    assert_code(&up, 1, "it is up");
    let pid = fleet.coordinator_pid().expect("it runs");
    let expected_error = format!(
        "`roundhouse_data` is in use by another coordinator: process {pid} at {}",
        fleet.url
    );
    assert!(up.stderr.contains(&expected_error), "{}", up.stderr);
    let of_fleet = fleet.client(&["runs", "list"]).stdout;
    fleet.kill_coordinator();

    let place = &fleet.place;
    let offline =
        |args: &[&str]| place.coordinator(&[&["runs"], args, &["--data-dir", "roundhouse_data"]].concat());
    assert_eq!(
        offline(&["list"]).stdout.lines().count(),
        of_fleet.lines().count()
    );
    let would = offline(&["delete", "--keep", "0", "--dry-run"]);
    assert_eq!(
        would.stdout.matches("would delete").count(),
        2,
        "{}",
        would.stdout
    );
    let deleted = offline(&["delete", "--keep", "0", "--with-results"]);
    assert_code(&deleted, 0, "two are over");
    assert_eq!(
        deleted.stdout.matches(" and its results in ").count(),
        2,
        "{}",
        deleted.stdout
    );
    let refused = offline(&["delete", "last"]);
    assert_code(&refused, 1, "the third is not over");
    assert!(
        refused.stderr.contains("it has not finished"),
        "{}",
        refused.stderr
    );
    assert_eq!(offline(&["list"]).stdout.lines().count(), 2);
    let outputs = place.path().join("baseline_outputs");
    assert!(
        ["a", "b"]
            .iter()
            .all(|name| entries(&outputs.join(name)).is_empty())
    );
    assert_code(&offline(&["delete", "last", "--force"]), 0, "by force");
    assert_eq!(offline(&["list"]).stdout, "");
    assert_eq!(entries(&outputs.join("c")).len(), 1, "its results are kept");
    assert_code(&place.coordinator(&["compact"]), 0, "compact");
}

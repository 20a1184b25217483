//! Tests of what `coordinator report` writes for a finished run.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use roundhouse_tests::TestDir;

/// Runs two problems twice each. Returns the run directory as the command has printed it.
fn finished_run(place: &TestDir) -> String {
    let ran = place.coordinator(&["run", "--model", "reference", "--limit", "2", "--samples", "2"]);
    assert_eq!(ran.code, Some(0), "{}", ran.stderr);

    let run_dir = place.run_dir();
    let relative = run_dir.strip_prefix(place.path()).unwrap();
    relative.to_str().unwrap().to_owned()
}

/// Runs `report`, and returns whether it has replaced summary.json.
fn rewrites(place: &TestDir, arguments: &[&str]) -> bool {
    let summary = place.run_dir().join("summary.json");
    // While the file is open, no other file can get its inode.
    let before = File::open(&summary).unwrap();

    let ran = place.coordinator(&[&["report"], arguments].concat());

    assert_eq!(ran.code, Some(0), "{}", ran.stderr);
    assert_eq!(
        ran.stdout,
        fs::read_to_string(place.run_dir().join("REPORT.txt")).unwrap()
    );
    before.metadata().unwrap().ino() != fs::metadata(&summary).unwrap().ino()
}

/// Changes a byte of a file, and keeps its length and its modification time.
fn damage(file: &Path) {
    let modified = fs::metadata(file).unwrap().modified().unwrap();
    let mut content = fs::read(file).unwrap();
    content[0] ^= 1;

    fs::write(file, content).unwrap();
    File::open(file).unwrap().set_modified(modified).unwrap();
}

#[test]
fn unchanged_run_is_only_printed() {
    let place = TestDir::new();
    let run = finished_run(&place);
    // The run may have written its last sample and its reports within one tick of the file system's clock.
    rewrites(&place, &[&run]);

    assert!(!rewrites(&place, &[&run]));
    assert!(!rewrites(&place, &[&format!("{run}/")]));
    assert!(rewrites(&place, &[&run, "--files", "all"]));
    assert!(rewrites(&place, &[place.run_dir().to_str().unwrap()]));
}

#[test]
fn missing_and_damaged_files_are_mended() {
    let place = TestDir::new();
    let run = finished_run(&place);
    let remove: fn(&Path) = |file| fs::remove_file(file).unwrap();
    let empty: fn(&Path) = |file| fs::write(file, "").unwrap();

    for (name, spoil) in [
        ("problem_002/sample_1/round_0/code_iteration.py", remove),
        ("problem_002/sample_1/round_0/code_iteration.py", damage),
        ("problem_001/evaluation.json", remove),
        ("problem_001/final_solution.py", empty),
        ("eval_checkpoint.json", remove),
        ("REPORT.txt", empty),
        ("summary.json", empty),
        ("problem_001/transcript.jsonl", |file| {
            fs::remove_dir_all(file.parent().unwrap()).unwrap();
        }),
    ] {
        let file = place.run_dir().join(name);
        let content = fs::read(&file).unwrap();

        spoil(&file);

        assert!(rewrites(&place, &[&run]), "{name}");
        assert_eq!(fs::read(&file).unwrap(), content, "{name}");
    }
}

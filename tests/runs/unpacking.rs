//! Tests that problems are unpacked once and stored once, and that this never changes a run.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use roundhouse_proto::Digest;
use roundhouse_tests::contest::write_files;
use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::{ProcessOutput, TestDir, coordinator, entries, json, write_rows};
use serde_json::{Value, json};

const REFERENCE: &str = "run --model reference --method direct";

const FUNCTIONS: &str = r#"--- own/benchmark.toml
[variants.all]
files = ["rows.jsonl"]
[fields]
id = "name"
statement = "Write {{ name }}."
function = "name"
solution = "answer"
[[tests]]
each = "checks"
[judging]
harness = "harness.py"
files = ["data"]
--- own/rows.jsonl = {"name": "one", "answer": "def one(): return 1", "checks": ["assert one() == 1", "assert one() > 0"]}
--- own/harness.py = LIMIT = 10
--- own/data/table.txt = first
"#;

const PACKAGE: &str = "--- contest/double/problem.yaml = name: Double
--- contest/double/problem_statement/problem.tex = Print twice the number.
--- contest/double/data/secret/1.in = 3
--- contest/double/data/secret/1.ans = 6
--- contest/double/submissions/accepted/right.py = print(2 * int(input()))
--- contest/time-limits.toml = double = 3
";

/// Runs a command that must succeed, with the log that counts unpacked problems.
fn run(place: &TestDir, line: &str) -> ProcessOutput {
    let mut command = place.command(&coordinator());
    command.env(
        "ROUNDHOUSE_LOG",
        "roundhouse_coordinator::data::problem_cache=debug",
    );

    let ran = ProcessOutput::of(command.args(line.split(' ')).output().unwrap());
    assert_eq!(ran.code, Some(0), "{line}: {}", ran.stderr);
    ran
}

fn unpacked(ran: &ProcessOutput) -> usize {
    ran.stderr.matches("problem unpacked").count()
}

/// Writes three problems to `p.jsonl`, and an experiment with two models.
fn write_problems(place: &TestDir) {
    let rows = [1, 2, 3].map(|number| {
        json!({
            "name": format!("p{number}"), "description": format!("Repeat line {number}."),
            "public_tests": {"input": ["0\n"], "output": ["0\n"]},
            "private_tests": {"input": [format!("{number}\n").repeat(4_000)], "output": [format!("{number}\n")]},
            "generated_tests": {"input": [], "output": []},
            "solutions": {"language": [3], "solution": ["print(input())"]},
        })
    });
    write_rows(place, "p.jsonl", &rows);

    let experiment = "method = 'direct'\nproblems = 'p.jsonl'\nmodel = ['a', 'b']";
    fs::write(place.path().join("paper.toml"), experiment).unwrap();
}

/// Returns the run directories in `dir`, sorted by name.
fn runs_in(place: &TestDir, dir: &str) -> Vec<PathBuf> {
    let dir = place.path().join(dir);
    let paths = entries(&dir).into_iter().map(|name| dir.join(name));
    paths.filter(|path| path.join(".state").exists()).collect()
}

fn blob(run_dir: &Path, digest: &str) -> PathBuf {
    let digest: Digest = digest.trim().parse().unwrap();
    digest.path_in(&run_dir.join(".state/blobs"))
}

fn stored_problems(run_dir: &Path) -> Value {
    let spec = fs::read_to_string(run_dir.join(".state/submitted")).unwrap();
    json(&blob(run_dir, &spec))["problems"].take()
}

fn tests_file(run_dir: &Path, index: usize) -> PathBuf {
    blob(
        run_dir,
        stored_problems(run_dir)[index]["tests"].as_str().unwrap(),
    )
}

fn link_count(run_dir: &Path, index: usize) -> u64 {
    tests_file(run_dir, index).metadata().unwrap().nlink()
}

fn passed(run_dir: &Path) -> Value {
    json(&run_dir.join("summary.json"))["summary"]["passed"].take()
}

fn edit(path: &Path, old: &str, new: &str) {
    let text = fs::read_to_string(path).unwrap();
    assert!(text.contains(old), "{text}");
    fs::write(path, text.replace(old, new)).unwrap();
}

#[test]
fn experiment_unpacks_each_problem_once() {
    let server = ModelServer::start(|_| ScriptedResponse::text("```python\nprint(input())\n```"));
    let place = TestDir::new();
    write_problems(&place);
    let line = format!(
        "run --config paper.toml --output-dir out --base-url {}",
        server.url()
    );
    let count = |flags: &str| unpacked(&run(&place, &format!("{line} {flags}")));

    assert_eq!(count("--limit 2"), 2);
    assert_eq!(count("--limit 2"), 0);
    let runs = runs_in(&place, "out/paper");
    assert_eq!(link_count(&runs[0], 0), 2);

    // The runs of an earlier release have no outlines, and get them from the first real command.
    for dir in &runs {
        fs::remove_file(dir.join(".state/outlines")).unwrap();
    }
    assert_eq!(count("--limit 2 --dry-run"), 2);
    assert_eq!(count("--limit 2"), 2);
    assert_eq!(count("--limit 2"), 0);

    assert_eq!(count("--limit 3 --dry-run"), 1);
    assert_eq!(link_count(&runs[0], 0), 2);
    assert_eq!(count("--limit 3 --model a --name other --against-sampling"), 1);
    assert_eq!(link_count(&runs[0], 0), 4);
}

#[test]
fn submitted_experiment_unpacks_once() {
    let fleet = Fleet::start();
    write_problems(&fleet.place);

    let line = format!(
        "submit --config paper.toml --coordinator http://{}",
        fleet.address()
    );
    let ran = run(&fleet.place, &line);

    assert_eq!((ran.stdout.lines().count(), unpacked(&ran)), (2, 3));
}

#[test]
fn run_outlives_the_one_it_shares_with() {
    let place = TestDir::new();
    write_problems(&place);
    let line = format!("{REFERENCE} --problems p.jsonl --output-dir out --generate-only");
    run(&place, &line);

    // The data set is another one now, but its tests are the same.
    edit(&place.path().join("p.jsonl"), "Repeat line 1", "Echo line 1");
    assert_eq!(unpacked(&run(&place, &line)), 3);
    let moved = place.path().join("moved");
    fs::rename(&runs_in(&place, "out")[1], &moved).unwrap();
    assert_eq!(link_count(&moved, 0), 2);

    fs::remove_dir_all(place.path().join("out")).unwrap();
    fs::remove_file(place.path().join("p.jsonl")).unwrap();
    run(&place, "evaluate --run moved");
    assert_eq!(passed(&moved), 3);
}

#[test]
fn damage_is_not_passed_on() {
    let place = TestDir::new();
    write_problems(&place);
    let line = format!("{REFERENCE} --problems p.jsonl --output-dir out");
    run(&place, &format!("{line} --generate-only"));

    let old = runs_in(&place, "out").remove(0);
    let mut tests = fs::read(tests_file(&old, 0)).unwrap();
    tests[100] ^= 1;
    fs::write(tests_file(&old, 0), tests).unwrap();
    edit(&old.join(".state/outlines"), "Repeat line 2", "Repeat line 9");

    let ran = run(&place, &line);
    let new = runs_in(&place, "out").remove(1);
    assert!(
        ran.stderr.contains("is damaged, so the new run"),
        "{}",
        ran.stderr
    );
    assert_eq!(unpacked(&ran), 2);
    assert_eq!([0, 1, 2].map(|index| link_count(&new, index)), [1, 2, 2]);
    assert_eq!(stored_problems(&new), stored_problems(&old));
    assert_eq!(passed(&new), 3);
}

/// Checks that a second run unpacks nothing and equals the first, and that each edit alone makes a command unpack.
fn check_edits(place: &TestDir, flags: &str, edits: &[[&str; 3]]) {
    let line = format!("{REFERENCE} --output-dir out --generate-only {flags}");
    assert_eq!([(); 2].map(|()| unpacked(&run(place, &line))), [1, 0]);
    let runs = runs_in(place, "out");
    assert_eq!(stored_problems(&runs[0]), stored_problems(&runs[1]));

    let dry_line = format!("{line} --dry-run");
    for [file, old, new] in edits {
        let path = place.path().join(file);
        edit(&path, old, new);
        assert_eq!(unpacked(&run(place, &dry_line)), 1, "{file}");
        edit(&path, new, old);
    }
    assert_eq!(unpacked(&run(place, &dry_line)), 0);
    assert_eq!(unpacked(&run(place, &format!("{dry_line} --tests private"))), 1);
}

#[test]
fn edited_benchmark_is_unpacked_again() {
    let place = TestDir::new();
    write_files(place.path(), FUNCTIONS);
    let edits = [
        ["own/benchmark.toml", "Write", "Draft"],
        ["own/rows.jsonl", "> 0", "< 2"],
        ["own/harness.py", "10", "11"],
        ["own/data/table.txt", "first", "other"],
    ];
    check_edits(&place, "--benchmark ./own", &edits);
}

#[test]
fn edited_package_is_unpacked_again() {
    let place = TestDir::new();
    write_files(place.path(), PACKAGE);
    let edits = [
        ["contest/time-limits.toml", "3", "4"],
        ["contest/double/data/secret/1.ans", "6", "7"],
        ["contest/double/problem_statement/problem.tex", "twice", "double"],
        ["contest/double/submissions/accepted/right.py", "2", "3"],
    ];
    check_edits(&place, "--problems contest", &edits);
}

#[test]
fn flags_apply_to_stored_outlines() {
    let place = TestDir::new();
    write_problems(&place);
    write_files(place.path(), "--- checkers/p1.py = print(1)");
    let line = format!("{REFERENCE} --problems p.jsonl --generate-only");
    run(&place, &format!("{line} --output-dir out"));

    let changed = format!("{line} --checkers checkers --problem-names source --language cpp");
    assert_eq!(unpacked(&run(&place, &format!("{changed} --output-dir out"))), 0);
    run(&place, &format!("{changed} --output-dir fresh"));

    let runs = runs_in(&place, "out");
    let fresh = stored_problems(&runs_in(&place, "fresh")[0]);
    assert_ne!(stored_problems(&runs[0]), fresh);
    assert_eq!(stored_problems(&runs[1]), fresh);
}

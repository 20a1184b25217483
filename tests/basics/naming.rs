//! Tests of the title of a run, and of naming a directory that holds runs.

use std::fs;

use roundhouse_tests::contest::write_files;
use roundhouse_tests::{TestDir, assert_has};

#[test]
fn file_of_no_benchmark_gives_the_title() {
    let place = TestDir::new();
    let row = r#"{"question": "Echo.", "inputs": ["1"], "outputs": ["1"], "solution": "print(input())"}"#;
    write_files(place.path(), &format!("--- echo.jsonl = {row}"));

    let ran = place.coordinator(&["run", "--problems", "echo.jsonl", "--model", "reference"]);

    assert!(
        ran.stdout.contains("\necho.jsonl Baseline"),
        "{}{}",
        ran.stdout,
        ran.stderr
    );
    let report = fs::read_to_string(place.run_dir().join("REPORT.txt")).unwrap();
    assert!(report.contains("\necho.jsonl Baseline"), "{report}");
}

#[test]
fn parent_of_runs_is_refused_with_an_example() {
    let place = TestDir::new();
    write_files(
        place.path(),
        "--- out/run_1/summary.json = {}\n--- out/run_2/summary.json = {}",
    );

    let message = "error: `out` is not a run directory, but holds 2 runs\n\
                   hint: name one run, such as `out/run_2` or `out/run_1`\n";
    for command in [
        "export out --to csv",
        "show out 1",
        "report out",
        "reproduce out",
        "run --resume out",
        "evaluate --benchmark humaneval --samples out",
        "backup copy out",
    ] {
        let words: Vec<&str> = command.split(' ').collect();
        let ran = place.coordinator(&words);

        assert_eq!((ran.code, ran.stderr.as_str()), (Some(1), message), "{command}");
    }

    let compared = place.coordinator(&["compare", "out", "out/run_1"]);
    let table = "hint: for all runs below a directory, use `coordinator compare --table out`\n";
    assert_eq!(
        (compared.code, compared.stderr),
        (Some(1), format!("{message}{table}"))
    );
}

#[test]
fn directory_stands_for_its_only_run() {
    let place = TestDir::new();
    let row = r#"{"question": "Echo.", "inputs": ["1"], "outputs": ["1"], "solution": "print(input())"}"#;
    write_files(place.path(), &format!("--- echo.jsonl = {row}"));
    let printed = |command: &str, code: i32| {
        let words: Vec<&str> = command.split(' ').collect();
        let ran = place.coordinator(&words);
        assert_eq!(ran.code, Some(code), "{command}: {}", ran.stderr);
        ran.stdout
    };
    for flags in ["--sequential --output-dir one", "--workers 2 --output-dir two"] {
        printed(&format!("run --problems echo.jsonl --model reference {flags}"), 0);
    }

    let compared = printed("compare one two", 0);
    for part in ["\none (1/1)\n⏱️  生成耗时", "\ntwo (1/1)\n⏱️  生成耗时"] {
        assert_has(&compared, part);
    }
    assert_has(
        &printed("compare one two --label two=Parallel --json", 0),
        "Parallel",
    );
    assert_has(&printed("show one 1", 0), "print(input())");
    assert_has(&printed("report one", 0), "(1/1)");
    assert_has(&printed("export one --to csv", 0), "problem_001");
    assert_has(&printed("reproduce one", 0), "--problems echo.jsonl");
    assert_has(
        &printed("evaluate --problems echo.jsonl --samples one", 0),
        "(1/1)",
    );
    printed("run --resume one", 4);
    printed("backup copy one", 0);
}

//! Tests of runs, samples and data sets in C++ and in a user-defined language.

use std::fs;

use roundhouse_tests::skip::Need;
use roundhouse_tests::{ProcessOutput, TestDir, coordinator, documented_code_block, host, json, worker};
use serde_json::json;

use crate::runs::grep;

const SUM: &str = "#include <bits/stdc++.h>\nusing namespace std;\nint main() { int n, x, s = 0; cin >> n; while (cin >> x) s += x; \
                   cout << s; }\n";

/// Creates a test directory with the problem `sum`, which has solutions in C++ and Python. Returns `None` if `g++` is
/// missing, so that the test is skipped.
pub(super) fn place() -> Option<TestDir> {
    if !host::has_program(Need::COMPILERS, "g++") {
        return None;
    }
    let place = TestDir::new();
    let tests = |input: &str, output: &str| json!({"input": [input], "output": [output]});
    let problem = json!({
        "name": "sum", "description": "Print the sum of the numbers after the first one.",
        "public_tests": tests("2\n1 2\n", "3\n"), "private_tests": tests("5\n1 2 3 4 5\n", "15\n"),
        "generated_tests": {"input": [], "output": []},
        "solutions": {"language": [2, 3], "solution": [SUM, "input()\nprint(sum(map(int, input().split())))"]},
        "incorrect_solutions": {"language": [2, 2], "solution": ["int main() {}", "int main() {"]},
        "time_limit": {"seconds": 2, "nanos": 0}, "memory_limit_bytes": 256_000_000,
    });
    fs::write(place.path().join("p.jsonl"), format!("{problem}\n")).unwrap();
    Some(place)
}

#[test]
fn time_limit_is_not_scaled_for_cpp() {
    let Some(place) = place() else {
        return;
    };
    let flags = [
        "--problems",
        "p.jsonl",
        "--language",
        "cpp",
        "--time-limit",
        "problem",
    ];
    let ran = place.coordinator(&[&["run", "--model", "reference"], &flags[..]].concat());
    assert_eq!(ran.code, Some(0), "{}", ran.stderr);
    assert_eq!(grep(&ran.stdout, &["Pass@1: 100.00% (1/1)"]), 1, "{}", ran.stdout);
    let run_dir = ran
        .stdout
        .lines()
        .find_map(|line| line.strip_prefix("✅ 输出目录: "));
    let run_dir = place.path().join(run_dir.unwrap());
    let program = fs::read_to_string(run_dir.join("problem_001/final_solution.cpp")).unwrap();
    assert_eq!(program, SUM);
    let summary = json(&place.path().join("baseline_results.json"));
    assert_eq!(summary["results"][0]["limits"]["cpu_ms"], 2_000, "{summary}");
    // The export records the language, so `evaluate` needs no `--language` flag.
    place.coordinator(&[
        "export",
        run_dir.to_str().unwrap(),
        "--to",
        "samples",
        "-o",
        "s.jsonl",
    ]);
    let ran = place.coordinator(&["evaluate", "--problems", "p.jsonl", "--samples", "s.jsonl"]);
    assert_eq!(grep(&ran.stdout, &["Pass@1: 100.00% (1/1)"]), 1, "{}", ran.stdout);
}

#[test]
fn sample_language_comes_from_row_or_flag() {
    let Some(place) = place() else {
        return;
    };
    for (more, flags) in [
        (json!({"language": "C++"}), &[][..]),
        (json!({}), &["--language", "cpp"][..]),
    ] {
        let mut sample = json!({"task_id": "sum", "solution": SUM});
        sample
            .as_object_mut()
            .unwrap()
            .extend(more.as_object().unwrap().clone());
        fs::write(place.path().join("s.jsonl"), format!("{sample}\n")).unwrap();
        let command = ["evaluate", "--problems", "p.jsonl", "--samples", "s.jsonl"];
        let ran = place.coordinator(&[&command[..], flags].concat());
        assert_eq!(ran.code, Some(0), "{}", ran.stderr);
        assert_eq!(grep(&ran.stdout, &["Pass@1: 100.00% (1/1)"]), 1, "{}", ran.stdout);
    }
}

#[test]
fn verify_covers_all_installed_languages() {
    let Some(place) = place() else {
        return;
    };
    let ran = place.coordinator(&["dataset", "verify", "--problems", "p.jsonl"]);
    let expected = "1 problem: 2 of 2 correct programs accepted, 2 of 2 incorrect programs rejected\n";
    assert_eq!(
        (ran.code, ran.stdout.as_str()),
        (Some(0), expected),
        "{}",
        ran.stderr
    );
    let ran = place.coordinator(&[
        "dataset",
        "verify",
        "--problems",
        "p.jsonl",
        "--languages",
        "python3",
    ]);
    let expected = "1 problem: 1 of 1 correct programs accepted, 0 of 0 incorrect programs rejected\n";
    assert_eq!(
        (ran.code, ran.stdout.as_str()),
        (Some(0), expected),
        "{}",
        ran.stderr
    );
}

/// Runs `program` with a language definition file that contains `definitions`.
fn with_languages(
    place: &TestDir,
    definitions: &str,
    program: &std::path::Path,
    args: &str,
) -> ProcessOutput {
    fs::write(place.path().join("languages.toml"), definitions).unwrap();
    let mut command = place.command(program);
    command
        .env("ROUNDHOUSE_LANGUAGE_FILE", "languages.toml")
        .args(args.split(' '));
    ProcessOutput::of(command.output().unwrap())
}

#[test]
fn documented_custom_language_works_end_to_end() {
    if !host::has_program(Need::COMPILERS, "/usr/bin/perl") {
        return;
    }
    let place = TestDir::new();
    let problem = json!({
        "name": "double", "description": "Double the number.", "public_tests": [{"input": "4", "output": "8"}],
        "solutions": [{"language": "perl", "solution": "print 2 * <STDIN>;\n"}],
    });
    fs::write(place.path().join("p.jsonl"), problem.to_string()).unwrap();
    let run = "run --model reference --problems p.jsonl --language perl";
    let ran = with_languages(
        &place,
        &documented_code_block("reference/languages.md", "toml"),
        &coordinator(),
        run,
    );
    assert_eq!(grep(&ran.stdout, &["Pass@1: 100.00% (1/1)"]), 1, "{ran:?}");
    let program = place.run_dir().join("problem_001/final_solution.pl");
    fs::remove_file(&program).unwrap();
    let ran = place.coordinator(&["report", place.run_dir().to_str().unwrap()]);
    assert_eq!(
        fs::read_to_string(program).unwrap(),
        "print 2 * <STDIN>;\n",
        "{ran:?}"
    );
}

#[test]
fn joined_tests_need_language_support_and_libraries() {
    if !host::has_program(Need::COMPILERS, "/usr/bin/perl") {
        return;
    }
    let place = TestDir::new();
    let problem = json!({
        "name": "double", "language": "pl", "prompt": "sub double {\n", "stop_tokens": ["\nsub"],
        "tests": "double(4) == 8 or die; # with gadget",
    });
    fs::write(place.path().join("p.jsonl"), problem.to_string()).unwrap();
    let evaluate = |definitions: &str, completion: &str| {
        let sample = json!({"task_id": "double", "completion": completion});
        fs::write(place.path().join("s.jsonl"), sample.to_string()).unwrap();
        let args = "evaluate --problems p.jsonl --samples s.jsonl";
        with_languages(&place, definitions, &coordinator(), args)
    };
    let (perl, right) = (
        documented_code_block("reference/languages.md", "toml"),
        "2 * shift }",
    );
    let library = |mention: &str| {
        let keys = format!("mentions = ['{mention}']\nprobe = 'false'\nhint = 'get a gadget'");
        format!("{perl}\n[perl.joined.libraries.gadget]\n{keys}")
    };

    let ran = evaluate(perl.split("[perl.joined]").next().unwrap(), right);
    assert_eq!(grep(&ran.stderr, &["has no table `joined`"]), 1, "{ran:?}");
    let ran = evaluate(&library("gadget"), right);
    assert_eq!(grep(&ran.stderr, &["hint: get a gadget"]), 1, "{ran:?}");
    assert!(!ran.stdout.contains("Pass@1"), "{ran:?}");

    let ran = evaluate(&library("widget"), right);
    assert_eq!(grep(&ran.stdout, &["Pass@1: 100.00% (1/1)"]), 1, "{ran:?}");
    assert_eq!(
        grep(
            &ran.stdout,
            &["ran in the program's process: 1", "同一进程中运行的题目: 1"]
        ),
        1,
        "{ran:?}"
    );
    // This program would pass if it were run without its test.
    evaluate(&perl, "3 * shift }");
    let output = json(&place.path().join("baseline_results.json"))["summary"]["provenance"]["output"].take();
    let again = format!(
        "judge --cases {}/problem_001/failed_test.jsonl",
        output.as_str().unwrap()
    );
    let ran = with_languages(&place, &perl, &worker(), &again);
    assert_eq!(grep(&ran.stdout, &[r#""verdict":"RE""#]), 1, "{ran:?}");
    // The program mentions the library but the test does not, so the run is allowed to start.
    let ran = evaluate(&library("widget"), "my $widget = 2; $widget * shift }");
    assert_eq!(
        grep(&ran.stderr, &["the run is incomplete: 1 error"]),
        1,
        "{ran:?}"
    );
}

#[test]
fn broken_toolchain_and_definition_are_reported() {
    let shell = "[shell]\nextension = 'sh'\ncommand = 'sh'\nexample = ':'\n\
                 probe = \"VERSION=1\\nRUN_PATHS=$LIBRARIES:$COMMAND\"\nrun = ['${COMMAND}', 'program']\n";
    let place = TestDir::new();
    let line = json!({"id": 1, "language": "shell", "source": "exit 1", "input": "", "expected": ""});
    fs::write(place.path().join("cases"), line.to_string()).unwrap();
    let judge = |definitions: &str| with_languages(&place, definitions, &worker(), "judge --cases cases");
    for (definitions, verdict) in [
        (shell.to_owned(), "RE"),
        (format!("{shell}compile = 'missing-linker'"), "IE"),
        (shell.replace("'program'", "'missing'"), "IE"),
    ] {
        let ran = judge(&definitions);
        assert!(
            ran.stdout.contains(&format!("\"verdict\":\"{verdict}\"")),
            "{ran:?}"
        );
    }
    let ran = judge("[shell]");
    assert_eq!(ran.code, Some(2));
    assert!(
        ran.stderr.ends_with("language `shell`: `extension` is missing\n"),
        "{ran:?}"
    );
}

#[test]
fn missing_reference_solutions_are_counted() {
    let place = TestDir::new();
    let problem = |name: &str, solutions: &[&str]| {
        json!({
            "name": name, "description": "Print 1.", "public_tests": {"input": [""], "output": ["1\n"]},
            "solutions": {"language": vec![3; solutions.len()], "solution": solutions},
        })
    };
    let rows = format!(
        "{}\n{}\n",
        problem("solved", &["print(1)"]),
        problem("unsolved", &[])
    );
    fs::write(place.path().join("p.jsonl"), rows).unwrap();
    let stderr = |flags: &[&str]| {
        let run = [
            "run",
            "--problems",
            "p.jsonl",
            "--model",
            "reference",
            "--dry-run",
        ];
        place.coordinator(&[&run, flags].concat()).stderr
    };
    let warning = "warning: the data set has no reference solution for 1 of 2 problems";
    assert!(stderr(&[]).contains(warning), "{}", stderr(&[]));
    assert!(!stderr(&["--limit", "1"]).contains("no reference solution"));
}

//! Tests of runs on contest packages: their validators, points and time limits.

mod findings;
mod harnesses;
mod programs;
mod prompts;
mod repeating;

use std::fs;

use roundhouse_tests::contest::{CONTEST, write_files};
use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::{ProcessOutput, TestDir, coordinator, json, write_rows};
use serde_json::{Value, json};

/// A problem of Frontier-CS whose checker reads a score from 0 to 1, and reports it as testlib's `quitp` does. It quotes
/// any other output in its rejection.
const FRONTIER: &str = r#"--- problems/1/config.yaml = {time: 2s, subtasks: [{score: 100, n_cases: 2}]}
--- problems/1/testdata/1.in = 1
--- problems/1/testdata/1.ans
--- problems/1/testdata/2.in = 2
--- problems/1/testdata/2.ans
--- problems/1/chk.cc
#include <cstdio>
int main(int files_n, char **files) {
    char line[99] = "";
    double share;
    fgets(line, sizeof line, fopen(files[2], "r"));
    FILE *result = files_n > 4 ? fopen(files[4], "w") : stderr;
    if (sscanf(line, "share %lf", &share) != 1) return fprintf(result, "%s", line), 1;
    return fprintf(result, "%s%f Ratio: %f", files_n > 4 ? "" : "points ", share, share), 7;
}"#;

fn with_contest(place: TestDir) -> TestDir {
    write_files(&place.path().join("contest"), CONTEST);
    place
}

/// Runs a command, and checks its exit code and that it prints each of `parts`.
#[track_caller]
fn ran(place: &TestDir, words: &str, code: i32, parts: &[&str]) -> String {
    let mut command = place.command(&coordinator());
    let ran = ProcessOutput::of(
        command
            .args(words.split(' '))
            .env("ROUNDHOUSE_LANG", "en")
            .output()
            .unwrap(),
    );
    let all = format!("{}{}", ran.stdout, ran.stderr);
    assert!(
        ran.code == Some(code) && parts.iter().all(|part| all.contains(part)),
        "{all}"
    );
    all
}

fn write_samples(place: &TestDir, samples: &[(&str, &str)]) {
    let rows = samples
        .iter()
        .map(|(id, program)| json!({"task_id": id, "solution": program}));
    write_rows(place, "s.jsonl", &Vec::from_iter(rows));
}

/// Returns one key of every sample of the latest run.
fn column(place: &TestDir, key: &str) -> Value {
    let results = json(&place.path().join("baseline_results.json"))["results"].take();
    results
        .as_array()
        .unwrap()
        .iter()
        .map(|it| it[key].clone())
        .collect()
}

#[test]
fn verify_compares_labels_and_derives_missing_limits() {
    let place = with_contest(TestDir::new());
    let run = "run --problems contest --model reference";
    let warning = "The default time limit was used for 1 problem";
    ran(
        &place,
        run,
        0,
        &["Pass@1: 100.00% (3/3)", warning, "pictures in 1 statement"],
    );
    assert_eq!(
        json(&place.run_dir().join("summary.json"))["summary"]["provenance"]["method"],
        "direct"
    );

    let lines = [
        "double: 3 of 3 submissions as labelled",
        "guess: 2 of 2",
        "odd: 2 of 2",
        "wrote 1 time limit",
    ];
    ran(&place, "dataset verify contest", 0, &lines);
    let limits = place.path().join("contest/time-limits.toml");
    assert!(fs::read_to_string(&limits).unwrap().ends_with("\n\"odd\" = 1\n"));
    fs::write(limits, "odd = 1.5").unwrap();
    assert!(!ran(&place, run, 0, &[]).contains(warning));
    let limits = column(&place, "limits");
    assert_eq!(
        [0, 1, 2].map(|n| limits[n]["cpu_ms"].clone()),
        [2_000, 2_000, 1_500]
    );

    write_files(
        place.path(),
        "--- contest/odd/submissions/wrong_answer/crash.py = 1 / 0",
    );
    ran(
        &place,
        "dataset verify contest",
        3,
        &["odd: 2 of 3", "odd: wrong_answer/crash.py: RE"],
    );
}

#[test]
fn points_reach_reports_comparisons_and_exports() {
    let place = with_contest(TestDir::new());
    let evaluate =
        "evaluate --problems contest --samples s.jsonl --partial --stop-on-first-failure --output-dir";
    write_samples(
        &place,
        &[("double", "print(2 * int(input()) % 100)"), ("odd", "print(4)")],
    );
    ran(
        &place,
        &format!("{evaluate} a"),
        0,
        &["Pass@1: 0.00% (0/2)", "Points: 15.00% of the maximum"],
    );
    assert_eq!(
        ["points", "points_max"].map(|key| column(&place, key)),
        [json!([30.0, null]), json!([100.0, null])]
    );
    let first = column(&place, "problem_dir");
    let tests = |n: usize| {
        json(
            &place
                .path()
                .join(first[n].as_str().unwrap())
                .join("evaluation.json"),
        )["tests"]
            .take()
    };
    assert_eq!(
        [&tests(0)[2]["name"], &tests(0)[3]["not_run"]],
        [&json!("secret/2-all/2"), &json!(true)]
    );
    assert_eq!(tests(1)[0]["checker_message"], "that is even");

    // The samples earn no points, so failing one costs none.
    write_samples(
        &place,
        &[
            ("double", "n = int(input())\nprint(2 * n * (n != 2))"),
            ("odd", "print(4)"),
        ],
    );
    ran(
        &place,
        &format!("{evaluate} b"),
        0,
        &["Pass@1: 50.00% (1/2)", "Points: 50.00%"],
    );
    let [a, b] = ["a", "b"].map(|it| format!("{it}/{}", roundhouse_tests::runs(&place.path().join(it))[0]));
    ran(
        &place,
        &format!("compare {a} {b}"),
        0,
        &["A 15.00%, B 50.00%; B − A: +35.00"],
    );
    ran(&place, "compare --table --cells points a", 0, &["15.0"]);
    ran(
        &place,
        &format!("export {a} --to csv"),
        0,
        &[",points,points_max", ",30,100"],
    );
    ran(
        &place,
        &format!("show {a} double"),
        0,
        &["30 of 100 points", "secret/2-all/2"],
    );
}

#[test]
fn retrying_is_measured_in_points() {
    let place = with_contest(TestDir::new());
    write_samples(
        &place,
        &[
            ("double", "print(2 * int(input()) % 100)"),
            ("double", "print(0)"),
        ],
    );
    ran(
        &place,
        "evaluate --problems contest/double --samples s.jsonl",
        0,
        &[],
    );
    let retry = json(&place.path().join("baseline_results.json"))["summary"]["retry"].take();
    assert_eq!([&retry[0]["rate"], &retry[1]["rate"]], [15.0, 30.0]);
}

#[test]
fn only_a_scoring_checker_gives_points() {
    let Some(place) = super::languages::place() else {
        return;
    };
    write_files(place.path(), FRONTIER);
    let programs = [
        "print('share', 1)",
        "print('share', [-1, 0.75][int(input()) - 1])",
        // A ratio counts neither from a crashed program, nor from a rejection.
        "import sys\nsys.exit('Ratio: 1.0')",
        "print('1.0 Ratio: 1.0')",
        // Neither a crash after the output, nor a file of the checker's name, earns anything.
        "print('share', 1, flush=True)\n1 / 0",
        "open('result.txt', 'w').write('1.0')",
    ];
    write_samples(&place, &programs.map(|program| ("1", program)));
    let evaluate = "evaluate --samples s.jsonl --language python3 --problems";
    ran(
        &place,
        &format!("{evaluate} problems --benchmark frontier-cs"),
        0,
        &["As in Frontier-CS"],
    );
    assert_eq!(column(&place, "points"), json!([100.0, 37.5, 0.0, 0.0, 0.0, 0.0]));
    assert_eq!(
        column(&place, "passed"),
        json!([true, false, false, false, false, false])
    );

    let warning = "A checker gave scores to 2 samples, and they count as wrong answers";
    ran(
        &place,
        &format!("{evaluate} problems"),
        0,
        &["(0/6)", warning, "only passes or fails"],
    );
    write_rows(
        &place,
        "p.jsonl",
        &[json!({"name": "1", "description": "", "public_tests": [{"input": "2", "output": ""}]})],
    );
    write_files(place.path(), "--- c/1.cpp -> ../problems/1/chk.cc");
    ran(
        &place,
        &format!("{evaluate} p.jsonl --checkers c"),
        0,
        &["(0/6)", warning],
    );
}

#[test]
fn header_is_not_read_through_a_link() {
    let place = TestDir::new();
    let listing = FRONTIER.replace("<cstdio>", "\"testlib.h\"");
    write_files(
        place.path(),
        &format!("{listing}\n--- problems/testlib.h -> ../secret\n--- secret"),
    );
    ran(&place, "dataset verify problems", 1, &["it needs `testlib.h`"]);
}

#[test]
fn broken_validator_is_no_verdict() {
    let place = with_contest(TestDir::new());
    write_samples(&place, &[("odd", "print('five')")]);
    let evaluate = "evaluate --problems contest/odd --samples s.jsonl";
    ran(&place, evaluate, 3, &["expected 42 for right or 43 for wrong"]);
    assert_eq!(column(&place, "outcome"), json!(["error"]));
}

#[test]
fn report_counts_unsupported_problems() {
    let place = with_contest(TestDir::new());
    write_files(place.path(), "--- contest/twice/problem.yaml = type: multi-pass");
    let server = ModelServer::start(|_| ScriptedResponse::text("```python\nprint(5)\n```"));
    let run = format!("run --problems contest --model m --base-url {}", server.url());
    ran(
        &place,
        &run,
        2,
        &[
            "`twice`: it uses the type `multi-pass`",
            "add `--skip-unsupported`",
        ],
    );
    assert_eq!(server.calls_n(), 0);
    ran(&place, &format!("{run} --skip-unsupported"), 0, &["(1/3)"]);
    let report = fs::read_to_string(place.run_dir().join("REPORT.txt")).unwrap();
    assert!(
        report.contains("leaves out 1 unsupported problem: twice"),
        "{report}"
    );
}

#[test]
fn fleet_judges_a_contest() {
    let mut fleet = Fleet::start_in(with_contest(TestDir::new()), &[], &[]);
    fleet.join(&["--role", "eval"], &[]);
    fleet.join(&["--role", "gen"], &[]);
    let submit = "submit --problems contest --model reference --lang en --wait";
    let ran = fleet.client(&Vec::from_iter(submit.split(' ')));
    assert!(
        ran.stdout.contains("(3/3)") && ran.stdout.contains("Points: 100.00%"),
        "{ran:?}"
    );
}

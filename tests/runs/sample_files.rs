//! Tests `evaluate` with several samples files, and the way from there to a table and its figures.

use std::fs;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::{ProcessOutput, TestDir, assert_has, entries, runs, write_rows};
use serde_json::{Value, json};

use super::evaluating::contest_task;

const EVALUATE: &str = "evaluate --problems problems.jsonl --partial --lang en --samples";

/// Writes four problems, and files of answers to some of them. On the shared problems, `plan` is the best.
fn write_files(place: &TestDir) {
    let problem = |(number, difficulty): (usize, &str)| {
        let mut problem = contest_task(&format!("p{number}"), "", "1");
        problem["difficulty"] = json!(difficulty);
        problem
    };
    let difficulties = ["easy", "hard", "hard", "hard"].into_iter().enumerate();
    write_rows(
        place,
        "problems.jsonl",
        &difficulties.map(problem).collect::<Vec<_>>(),
    );

    for (name, outputs) in [("direct.jsonl", "101"), ("plan.jsonl", "1110")] {
        let sample = |(number, output)| json!({"task_id": format!("p{number}"), "solution": format!("print({output})")});
        write_rows(
            place,
            name,
            &outputs.chars().enumerate().map(sample).collect::<Vec<_>>(),
        );
    }
}

fn output_of(place: &TestDir, words: &str, code: i32) -> ProcessOutput {
    let ran = place.coordinator(&words.split(' ').collect::<Vec<_>>());
    assert_eq!(ran.code, Some(code), "{}", ran.stderr);
    ran
}

/// Returns the model, the method and the shared score in each row of the table.
fn shared_scores(place: &TestDir) -> Value {
    let printed = output_of(place, "compare --table --json baseline_outputs", 0).stdout;
    let table: Value = serde_json::from_str(&printed).unwrap();

    let score = |cell: &Value| {
        let row = &table["rows"][cell["row"].as_u64().unwrap() as usize];
        json!([
            row["model"],
            row["method"],
            cell["score"]["rate"].as_f64().unwrap().round()
        ])
    };
    table["shared_columns"][0]["cells"]
        .as_array()
        .unwrap()
        .iter()
        .map(score)
        .collect()
}

#[test]
fn files_become_a_table_and_figures() {
    let place = TestDir::new();
    write_files(&place);

    let ran = output_of(
        &place,
        &format!("{EVALUATE} direct.jsonl plan.jsonl --model m"),
        0,
    );

    assert_has(&ran.stdout, "3 shared problems");
    assert_eq!(
        shared_scores(&place),
        json!([["m", "direct", 67.0], ["m", "plan", 100.0]])
    );

    let latex = output_of(&place, "compare --table baseline_outputs --format latex", 0).stdout;
    assert_has(&latex, "3 shared problems");
    assert_eq!(latex.matches(r"\textbf{100.0}").count(), 1, "{latex}");

    output_of(&place, "figures baseline_outputs --output figures", 0);
    let dir = place.path().join("figures");
    let figures = entries(&dir).into_iter().filter(|name| name.ends_with(".svg"));
    let figures: Vec<String> = figures
        .map(|name| fs::read_to_string(dir.join(name)).unwrap())
        .collect();
    assert_eq!(figures.len(), 2);
    assert!(figures.iter().all(|figure| figure.contains("3 shared problems")));
    assert!(figures.iter().any(|figure| figure.contains("hard (2)")));
}

#[test]
fn cluster_judges_several_files_alike() {
    let mut fleet = Fleet::start();
    write_files(&fleet.place);
    fleet.join(&["--role", "eval", "--slots", "2"], &[]);

    let words = format!("{EVALUATE} direct.jsonl plan.jsonl --method mine");
    let ran = fleet.client(&words.split(' ').collect::<Vec<_>>());

    assert_eq!(ran.code, Some(0), "{}", ran.stderr);
    assert_has(&ran.stdout, "3 shared problems");
    assert_eq!(
        shared_scores(&fleet.place),
        json!([["direct", "mine", 67.0], ["plan", "mine", 100.0]])
    );
}

#[test]
fn nothing_is_judged_unless_all_files_are_usable() {
    let place = TestDir::new();
    write_files(&place);
    fs::write(place.path().join("broken.jsonl"), "{\"task_id\": \"p0\"}\n").unwrap();

    for (rest, code, message) in [
        ("broken.jsonl", 1, "broken.jsonl"),
        ("missing.jsonl", 1, "missing.jsonl"),
        ("./direct.jsonl", 2, "twice"),
        ("plan.jsonl --model m --method a", 2, "the same names"),
    ] {
        let refused = output_of(&place, &format!("{EVALUATE} direct.jsonl {rest}"), code);
        assert_has(&refused.stderr, message);
    }
    assert!(runs(&place.path().join("baseline_outputs")).is_empty());
}

#[test]
fn published_summary_keeps_its_method_and_knows_its_problems() {
    let place = TestDir::new();
    write_rows(&place, "problems.jsonl", &[contest_task("p", "", "1")]);
    let server = ModelServer::in_sequence([ScriptedResponse::text("```python\nprint(1)\n```")]);
    let run = "run --problems problems.jsonl --model m --method chain-of-thought --base-url";
    output_of(&place, &format!("{run} {}", server.url()), 0);
    let published = place.path().join("published");
    fs::create_dir(&published).unwrap();
    fs::copy(
        place.run_dir().join("summary.json"),
        published.join("summary.json"),
    )
    .unwrap();

    let again = output_of(&place, &format!("{EVALUATE} published --output-dir again"), 0);
    write_rows(&place, "problems.jsonl", &[contest_task("p", "", "2")]);
    let edited = output_of(&place, &format!("{EVALUATE} published --output-dir edited"), 0);

    let warning = "the tests are not those of the run in 1 of 1 problems";
    assert!(!again.stderr.contains(warning), "{}", again.stderr);
    assert_has(&edited.stderr, warning);
    assert_has(
        &output_of(&place, "compare --table again", 0).stdout,
        "m      chain-of-thought ",
    );
}

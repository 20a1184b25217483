//! Tests of the comparator for rows that are given without `--benchmark`.

use super::*;

const ECHO: &str = "print(input())";

fn own_row(id: &str, input: &str, output: &str) -> Value {
    json!({"problem_id": id, "description": "See the tests.", "all_test_cases": {"inputs": [input], "outputs": [output]}})
}

/// Judges `program` on each row, and returns how many rows it passes.
fn passed(rows: &[Value], program: &str, flags: &str) -> Value {
    let place = TestDir::new();
    let sample = |row: &Value| json!({"task_id": row["problem_id"], "solution": program});
    let samples: Vec<Value> = rows.iter().map(sample).collect();
    write(&place, "p.json", &json!(rows).to_string());
    write(&place, "s.json", &json!(samples).to_string());

    run_coordinator(
        &place,
        0,
        &format!("evaluate --problems p.json --samples s.json {flags}"),
    );
    summary(&place)["passed"].clone()
}

#[test]
fn own_rows_need_the_right_case_and_zeros() {
    let rows = [own_row("shout", "abc", "ABC"), own_row("byte", "101", "00000101")];

    assert_eq!(passed(&rows, ECHO, ""), 0);
    assert_eq!(passed(&rows, ECHO, "--benchmark code_contests"), 2);
}

#[test]
fn own_rows_allow_rounding_errors_and_any_yes() {
    let rows = [
        own_row("third", "0.3333333", "0.333333"),
        own_row("answer", "yes", "YES"),
    ];

    assert_eq!(passed(&rows, ECHO, ""), 2);
}

#[test]
fn one_listed_id_shows_that_the_rows_are_code_contests() {
    let rows = [
        own_row("shout", "abc", "ABC"),
        own_row("1599_H. Hidden Fortress", "1", "2"),
    ];

    assert_eq!(passed(&rows, ECHO, ""), 1);
}

#[test]
fn rows_of_apps_get_its_comparator() {
    let row = |id: u32, input: &str, output: &str| {
        let tests = json!({"inputs": [input], "outputs": [output]});
        json!({"problem_id": id, "question": "See the tests.", "input_output": tests.to_string()})
    };

    assert_eq!(passed(&[row(0, "abc", "ABC")], ECHO, ""), 0);
    assert_eq!(passed(&[row(0, "0.5001", "0.5")], ECHO, ""), 1);
}

#[test]
fn judging_an_older_run_names_the_changed_default() {
    let place = TestDir::new();
    write(
        &place,
        "p.json",
        &json!([own_row("shout", "abc", "ABC")]).to_string(),
    );
    write(
        &place,
        "s.json",
        &json!([{"task_id": "shout", "solution": ECHO}]).to_string(),
    );
    let evaluate = |flags: &str| run_coordinator(&place, 0, &format!("evaluate --problems p.json {flags}"));
    evaluate("--samples s.json --comparator code-contests");

    // An older release had this comparator by default, and did not record who had chosen it.
    let mut older = json(&place.path().join("baseline_results.json"));
    let rules = &mut older["summary"]["provenance"]["data_set"]["benchmark"];
    rules
        .as_object_mut()
        .unwrap()
        .remove("comparator_origin")
        .unwrap();
    write(&place, "older/summary.json", &older.to_string());

    let ran = evaluate("--samples older");
    assert_contains(
        &ran.stderr,
        "to judge like the run, add `--comparator code-contests`",
    );
    assert_eq!(summary(&place)["passed"], 0);
}

//! Tests that each kind of contest problem is asked in its own way, and that its points are shown.

use std::fs;

use roundhouse_tests::contest::write_files;
use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::{TestDir, json};
use serde_json::json;

use super::{column, ran, with_contest};

const ADVICE: [&str; 3] = [
    "read large inputs at once",
    "Flush standard output",
    "partial solutions count",
];

#[test]
fn prompt_fits_the_kind_of_each_problem() {
    let place = with_contest(TestDir::new());
    let server =
        ModelServer::in_sequence([ScriptedResponse::text("```python\nprint(3)\n```\nVERDICT: PASS")]);
    server.set_models(&["m"]);
    let run = format!(
        "run --problems contest --method coder-tester --model m --base-url {}",
        server.url()
    );
    ran(&place, &run, 0, &["have the tester review"]);

    let requests = server.requests();
    for (statement, advice, tester) in [
        ("twice the number", [true, false, true], "Write test cases"),
        ("Guess a digit", [false, true, false], "flushes its output"),
        ("any odd number", [true, false, false], "Write test cases"),
    ] {
        let prompts = requests
            .iter()
            .map(roundhouse_tests::model_server::Request::prompt);
        let prompts: Vec<&str> = prompts.filter(|prompt| prompt.contains(statement)).collect();
        assert_eq!(
            ADVICE.map(|text| prompts[0].contains(text)),
            advice,
            "{}",
            prompts[0]
        );
        assert!(prompts[1].contains(tester), "{}", prompts[1]);
    }

    ran(&place, "dataset show contest/guess --prompt", 0, &[ADVICE[1]]);

    write_files(
        place.path(),
        "--- contest/odd/include/cpp/grader.cpp = int main() {}",
    );
    let rules = ["Write one source file in C++", "write no main program"];
    ran(&place, "dataset show contest/odd --prompt", 0, &rules);
}

#[test]
fn row_with_an_interactor_is_asked_as_interactive() {
    let place = TestDir::new();
    let tests = json!([{"input": "3", "output": "3"}]);
    let rows = ["Talk", "Echo"]
        .map(|name| json!({"name": name, "description": format!("{name} now."), "public_tests": tests}));
    let listing = format!("--- p.json = {}\n--- c/Talk.interactor.py = input()", json!(rows));
    write_files(place.path(), &listing);

    let server = ModelServer::in_sequence([ScriptedResponse::text("```python\nprint(3)\n```")]);
    server.set_models(&["m"]);
    let run = format!(
        "run --problems p.json --checkers c --method direct --model m --base-url {}",
        server.url()
    );
    ran(&place, &run, 0, &["(2/2)"]);

    let requests = server.requests();
    for (statement, advice) in [
        ("Talk now.", [false, true, false]),
        ("Echo now.", [true, false, false]),
    ] {
        let request = requests
            .iter()
            .find(|request| request.prompt().contains(statement));
        let prompt = request.unwrap().prompt();
        assert_eq!(ADVICE.map(|text| prompt.contains(text)), advice, "{prompt}");
    }
}

#[test]
fn reports_give_points_by_problem_group_and_round() {
    let place = with_contest(TestDir::new());
    let server = ModelServer::start(|request| {
        let is_repair = request.prompt().contains("<report>");
        let program = if is_repair {
            "print(2 * int(input()) % 100)"
        } else {
            "print(0)"
        };
        ScriptedResponse::text(format!("```python\n{program}\n```"))
    });
    server.set_models(&["m"]);

    let flags = "--problems contest/double --method self-repair --evaluate-rounds";
    let run = format!("run {flags} --model m --base-url {}", server.url());
    ran(
        &place,
        &run,
        0,
        &["Points: 0.00%", "Points: 30.00%, higher in 1, lower in 0"],
    );

    let run_dir = place.run_dir();
    let report = fs::read_to_string(run_dir.join("REPORT.txt")).unwrap();
    let lines = "\n      Points of problem_001: 30/100\n      By group: 1-small 30/30, 2-all 0/70\n";
    assert!(report.ends_with(lines), "{report}");

    let second_group = json!({"name": "2-all", "points": 0.0, "points_max": 70.0});
    assert_eq!(column(&place, "groups")[0][1], second_group);
    assert_eq!(
        json(&run_dir.join("problem_001/evaluation.json"))["groups"][1],
        second_group
    );

    let shown = ["1-small: 30 of 30", "round 1: failed, 30 points"];
    ran(&place, &format!("show {} 1", run_dir.display()), 0, &shown);

    ran(&place, &format!("report {} --html", run_dir.display()), 0, &[]);
    let page = fs::read_to_string(run_dir.join("REPORT.html")).unwrap();
    for part in [">30/100<", "2-all", ">0/70<", "Points by round"] {
        assert!(page.contains(part), "{part}");
    }
}

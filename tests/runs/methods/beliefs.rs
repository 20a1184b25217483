//! Tests what the reports say about a method's beliefs, repairs and roles.

use std::fs;
use std::path::Path;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, Request, ScriptedResponse};
use roundhouse_tests::{TestDir, assert_has, json, wait_until};
use serde_json::{Value, json};

use super::{answering, lines, place_with_function, run_function, run_words, summary, write_rows};

const SELF_REPAIR: &str = include_str!("self_repair.py");
const FLAGS: &str = "--evaluate-rounds --tests private --price 1000,2000";
const BUILT_IN: &str = "--method self-repair --max-rounds 3";

const DOUBLES: &str = "print(2 * int(input()))";
const ADDS_ONE: &str = "print(1 + int(input()))";
const ADDS_THREE: &str = "print(3 + int(input()))";
const SQUARES: &str = "print(int(input()) ** 2)";
const CRASHES: &str = "print(int(input()) // 0)";
const BREAKS_SYNTAX: &str = "print(2 * int(input())";

/// Each problem's name, and the programs that the model writes for it. `SQUARES` passes only the public test.
const SESSIONS: [(&str, &[&str]); 8] = [
    ("right_at_once", &[DOUBLES]),
    ("mended", &[ADDS_ONE, DOUBLES]),
    ("missed", &[SQUARES]),
    ("mended_in_the_last_round", &[CRASHES, ADDS_ONE, DOUBLES]),
    ("wrong_in_the_last_round", &[CRASHES, ADDS_ONE, ADDS_THREE]),
    ("back_to_the_first_program", &[ADDS_ONE, ADDS_THREE, ADDS_ONE]),
    ("unchanged", &[BREAKS_SYNTAX, BREAKS_SYNTAX]),
    ("wrong_example", &[DOUBLES, ADDS_THREE]),
];

fn write_sessions(place: &TestDir) {
    let row = |(name, _): (&str, &[&str])| {
        let public_output = if name == "wrong_example" { "5\n" } else { "4\n" };
        json!({
            "name": name, "description": format!("task-{name}."),
            "public_tests": {"input": ["2\n"], "output": [public_output]},
            "private_tests": {"input": ["7\n"], "output": ["14\n"]},
        })
    };
    write_rows(place, "problems.jsonl", &SESSIONS.map(row));
    fs::write(place.path().join("mine.py"), SELF_REPAIR).unwrap();
}

fn next_program(request: &Request) -> ScriptedResponse {
    let messages = request.messages();
    let is_asked = |name: &str| {
        messages
            .iter()
            .any(|(_, text)| text.contains(&format!("task-{name}.")))
    };
    let Some((_, programs)) = SESSIONS.iter().find(|(name, _)| is_asked(name)) else {
        return ScriptedResponse::text("Hello.");
    };

    let round = messages.iter().filter(|(role, _)| *role == "assistant").count();
    ScriptedResponse::text(format!("```python\n{}\n```", programs[round]))
}

fn run_sessions(flags: &str) -> TestDir {
    let place = TestDir::new();
    write_sessions(&place);
    run_words(
        &place,
        &ModelServer::start(next_program),
        &format!("{FLAGS} {flags}"),
        0,
    );
    place
}

/// Returns what must not depend on who runs the rounds. The prompts differ, so it has only the tokens of answers.
fn course_of(run_dir: &Path) -> Value {
    let file = json(&run_dir.join("summary.json"));
    let calls = lines(&run_dir.join("ledger.jsonl"));

    let mut samples = Vec::new();
    for result in file["results"].as_array().unwrap() {
        let name = result["name"].as_str().unwrap();
        let its_calls = calls.iter().filter(|call| call["problem"] == name);
        let calls: Vec<Value> = its_calls
            .map(|call| {
                json!([
                    call.get("method_round").unwrap_or(&call["round"]),
                    call["speaker"],
                    call["usage"]["output"]
                ])
            })
            .collect();

        let mut rounds = Vec::new();
        for judged in result["round_results"].as_array().unwrap() {
            let dir = run_dir.join(name).join(format!("round_{}", judged["round"]));
            let read = |file| fs::read_to_string(dir.join(file)).unwrap();
            rounds.push(json!([
                read("code_iteration.py"),
                judged["passed"],
                failed_test_in(&read("report_iteration.txt"))
            ]));
        }
        samples.push(json!({"belief": result["belief"], "calls": calls, "rounds": rounds}));
    }

    let summary = &file["summary"];
    json!({"final_programs": summary["final_programs"], "repairs": summary["repairs"], "samples": samples})
}

/// Returns the lines of a round's report that describe its failed test, without their indentation.
fn failed_test_in(report: &str) -> Vec<&str> {
    let start = report.find("Test Case").unwrap_or(report.len());
    report[start..].lines().map(str::trim).collect()
}

#[test]
fn report_says_why_a_built_in_method_fails() {
    let place = run_sessions(BUILT_IN);

    let expected = json!({
        "accepted_right": 2, "accepted_wrong": 2, "rejected_right": 0, "rejected_wrong": 2, "untested_right": 1,
        "untested_wrong": 1,
    });
    assert_eq!(summary(&place)["summary"]["final_programs"], expected);

    let report = fs::read_to_string(place.run_dir().join("REPORT.txt")).unwrap();
    let block = "
Wrong final programs (5 of 8):
  - 2 had passed the method's own check
  - 2 had failed it
  - 1 had not been checked; the last allowed round has no test

Right final programs (3 of 8):
  - 2 had passed the method's own check
  - 0 had failed it
  - 1 had not been checked

Repairs after round 0, by the cause of the first program's failure:
  - wrong result: 1 of 3 mended
  - crash: 1 of 2 mended
  - does not compile: 0 of 1 mended
  - The method rejected a right program in 1 sample, and then broke 1 of them

Use by role:
  - coder: 17 calls, ";
    assert_has(&report, block);
}

#[test]
fn self_repair_as_a_function_agrees_with_the_built_in_one() {
    let built_in = course_of(&run_sessions(BUILT_IN).run_dir());
    assert_has(
        &built_in["samples"][1]["rounds"][0].to_string(),
        r#""Actual Output:","3""#,
    );

    for arguments in ["", "--method-arg is_killed=true"] {
        let place = run_sessions(&format!("--method mine.py:solve {arguments}"));
        assert_eq!(course_of(&place.run_dir()), built_in, "{arguments}");
        assert_eq!(
            place.path().join("task-mended..killed").exists(),
            !arguments.is_empty()
        );
    }
}

#[test]
fn belief_follows_the_text_of_the_final_program() {
    let cases = [
        ("run_tests(RIGHT)", "accepted"),
        ("run_tests(RIGHT, problem.public_tests)", "accepted"),
        (
            "run_tests(f'```python\\n{RIGHT}\\n```'); run_tests(WRONG)",
            "accepted",
        ),
        ("run_tests(RIGHT); run_tests(RIGHT, [{'input': '1'}])", "accepted"),
        ("report_round(RIGHT, False); run_tests(RIGHT)", "rejected"),
        (
            "report_round(RIGHT, False); report_round(RIGHT, True); report_round(WRONG, False)",
            "accepted",
        ),
        ("report_round(RIGHT, False); report_round(RIGHT)", "rejected"),
        ("run_tests(RIGHT, [{'input': '1', 'output': '2'}])", "untested"),
        ("run_tests(RIGHT, [])", "untested"),
        ("report_round(WRONG, True)", "untested"),
    ];
    let steps = cases.map(|(steps, _)| steps);
    let source = format!(
        "RIGHT, WRONG = {DOUBLES:?}, {ADDS_ONE:?}\n\
         def solve(problem):\n    \
             run_tests, report_round = problem.run_tests, problem.report_round\n    \
             exec({steps:?}[int(problem.statement) - 1])\n    \
             return RIGHT\n"
    );
    let place = place_with_function(10, &source);
    run_function(&place, &answering(""), "", 0);

    let results = &summary(&place)["results"];
    for (index, (steps, belief)) in cases.iter().enumerate() {
        assert_eq!(results[index]["belief"], *belief, "{steps}");
    }
    assert_eq!(results[7]["untested_reason"], "own_tests");

    let run_dir = place.run_dir();
    place.coordinator(&[
        "export",
        run_dir.to_str().unwrap(),
        "--to",
        "csv",
        "--output",
        "rows.csv",
    ]);
    let table = fs::read_to_string(place.path().join("rows.csv")).unwrap();
    assert_has(&table, ",caveats,belief");
    assert!(table.trim_end().ends_with(",untested"), "{table}");
}

#[test]
fn samples_without_a_verdict_or_a_program_are_counted_apart() {
    let source = format!(
        "def solve(problem):\n    \
             problem.report_round({DOUBLES:?}, True)\n    \
             problem.ask('Improve it.')\n    \
             assert problem.statement != '1'\n    \
             return {DOUBLES:?} if problem.statement == '2' else None\n"
    );
    let place = place_with_function(3, &source);
    run_function(&place, &answering(""), "--evaluate-rounds", 3);

    let report = fs::read_to_string(place.run_dir().join("REPORT.txt")).unwrap();
    for line in [
        "Wrong final programs (1 of 2):\n",
        "  - 1 sample had no program\n",
        "These counts leave out 1 sample without a verdict.\n",
        "  - In 1 sample, it had a right program and did not reject it, but ended with a wrong one\n",
    ] {
        assert_has(&report, line);
    }
}

#[test]
fn rejection_counts_although_the_program_is_accepted_later() {
    let source = format!(
        "def solve(problem):\n    \
             for passed in (False, True): problem.report_round({DOUBLES:?}, passed)\n    \
             return {ADDS_ONE:?}\n"
    );
    let place = place_with_function(1, &source);
    run_function(&place, &answering(""), "--evaluate-rounds", 0);

    let expected =
        json!({"by_cause": {}, "right_rejected": 1, "rejected_then_broken": 1, "otherwise_broken": 0});
    assert_eq!(summary(&place)["summary"]["repairs"], expected);
}

mod sweeps {
    use super::*;

    #[test]
    fn fleet_has_the_rounds_and_beliefs_of_one_machine() {
        let expected = course_of(&run_sessions(BUILT_IN).run_dir());

        let mut fleet = Fleet::start();
        write_sessions(&fleet.place);
        let server = ModelServer::start(next_program);
        let method = fleet.place.path().join("mine.py");
        let worker = format!(
            "--role gen,eval --slots 2 --endpoint lab={} --method mine={}:solve --allow-method-args",
            server.url(),
            method.display()
        );
        let worker = fleet.join(&worker.split(' ').collect::<Vec<_>>(), &[]);
        wait_until("the worker has joined", || {
            fleet.worker_output(worker).contains("joined")
        });

        let submit = format!(
            "submit --problems problems.jsonl --model m --method mine --method-arg is_killed=true --wait {FLAGS}"
        );
        let ran = fleet.client(&submit.split(' ').collect::<Vec<_>>());
        assert_eq!(ran.code, Some(0), "{}", ran.stderr);
        assert_eq!(course_of(&fleet.place.run_dir()), expected);
    }

    #[test]
    fn one_hint_names_rounds_that_were_not_reported() {
        let hints = |steps: &str, flags: &str| {
            let source = format!(
                "def solve(problem):\n    answer = problem.ask('a')\n    {steps}\n    return answer\n"
            );
            let place = place_with_function(2, &source);
            let ran = run_function(&place, &answering(DOUBLES), flags, 0);

            assert!(!ran.stdout.contains("report_round"), "{}", ran.stdout);
            let report = fs::read_to_string(place.run_dir().join("REPORT.txt")).unwrap();
            assert_eq!(
                report.contains("has only one round"),
                ran.stderr.contains("report_round")
            );
            assert!(
                !(report.contains("has only one round") && report.contains("Repairs")),
                "{report}"
            );

            let hints = ran.stderr.lines().filter(|line| line.contains("report_round"));
            (hints.count(), report.contains("never revised a program"))
        };

        for (steps, expected) in [
            ("problem.ask('b')", (1, false)),
            ("problem.ask('b'); problem.report_round(answer, True)", (0, true)),
            (
                "problem.ask('b'); problem.report_round(answer, False); return None",
                (0, true),
            ),
            (
                "problem.ask('b'); problem.report_round(answer + ' # tidied', True)",
                (0, true),
            ),
            ("problem.report_round(answer); problem.ask('b')", (0, false)),
            ("problem.ask('b'); problem.report_round('print(0)')", (0, false)),
            ("pass", (0, false)),
        ] {
            assert_eq!(hints(steps, "--evaluate-rounds"), expected, "{steps}");
        }
        assert_eq!(hints("problem.ask('b')", ""), (0, false));
    }
}

//! Methods that only sample, on servers and problems that could make them look different from sampling.

use std::fs;

use roundhouse_tests::contest::write_files;
use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::{ProcessOutput, TestDir, coordinator, entries, write_rows};
use serde_json::{Value, json};

const RIGHT: &str = "```python\nprint(2 * int(input()))\n```";
const WRONG: &str = "```python\nprint(0 * int(input()))\n```";

/// The sample earns no points, but its validator scores it.
const SCORED_PACKAGE: &str = "\
--- problem.yaml
type: scoring
validation: custom score
limits: {time_limit: 5}
--- problem_statement/problem.en.md = Double the number.
--- data/testdata.yaml
range: 0 100
grader_flags: ignore_sample
--- data/sample/1.in = 2
--- data/sample/1.ans = 4
--- data/secret/1.in = 7
--- data/secret/1.ans = 14
--- output_validators/v/v.py
#!/usr/bin/env python3
import sys
share = int(input()) / int(open(sys.argv[2]).read())
open(sys.argv[3] + '/score.txt', 'w').write(str(100 * share))
sys.exit(42)";

fn with_problems(count: usize) -> TestDir {
    let row = |number| {
        json!({
            "name": format!("p{number}"), "description": format!("Double the number. Task {number}."),
            "public_tests": {"input": ["2\n"], "output": ["4\n"]}, "private_tests": {"input": ["7\n"], "output": ["14\n"]},
            "generated_tests": {"input": [], "output": []},
        })
    };
    let rows: Vec<Value> = (0..count).map(row).collect();

    let place = TestDir::new();
    write_rows(&place, "p.jsonl", &rows);
    place
}

fn command(place: &TestDir, words: &str, code: i32) -> String {
    let mut command = place.command(&coordinator());
    command.args(words.split(' ')).env("ROUNDHOUSE_LANG", "en");

    let ran = ProcessOutput::of(command.output().unwrap());
    assert_eq!(ran.code, Some(code), "{}{}", ran.stdout, ran.stderr);
    ran.stdout
}

/// Runs a method and its baseline, and returns the key `against_sampling` of their comparison.
fn versus(place: &TestDir, server: &ModelServer, flags: &str, code: i32) -> Value {
    let common = "--model m --sequential --against-sampling --output-dir out";
    command(
        place,
        &format!("run {common} --base-url {} {flags}", server.url()),
        code,
    );

    let directory = "out/against-sampling_m";
    let mut runs = entries(&place.path().join(directory));
    runs.retain(|name| {
        place
            .path()
            .join(directory)
            .join(name)
            .join("summary.json")
            .exists()
    });
    runs.sort_by_key(|name| !name.contains("_direct_"));

    let words = format!(
        "compare --format json {directory}/{} {directory}/{}",
        runs[0], runs[1]
    );
    let mut pairs: Value = serde_json::from_str(&command(place, &words, 0)).unwrap();
    pairs[0]["against_sampling"].take()
}

#[test]
fn crashes_timeouts_and_refusals_keep_their_problems() {
    let place = with_problems(4);
    let method = "import time\n\
                  def solve(problem):\n \
                  answer = problem.ask(problem.statement)\n \
                  assert 'Task 1' not in problem.statement\n \
                  time.sleep(600 * ('Task 2' in problem.statement))\n \
                  return answer\n";
    fs::write(place.path().join("mine.py"), method).unwrap();
    let server = ModelServer::start(|request| {
        if request.prompt().contains("Task 3") {
            ScriptedResponse::refusal(400, "unwelcome", "Not this one.")
        } else {
            ScriptedResponse::text(RIGHT)
        }
    });

    let flags = "--problems p.jsonl --method mine.py:solve --method-timeout 4 --baseline-samples 2";
    let found = versus(&place, &server, flags, 3);
    let method = &found["method"];
    assert_eq!(
        json!([
            found["problems"],
            found["method_rate"],
            method["crashed"],
            method["calls"],
            found["baseline"]["refused"]
        ]),
        json!([4, 25.0, 2, 3, 2]),
        "{found}"
    );
}

#[test]
fn blocked_call_is_estimated_at_the_stored_price() {
    let server = ModelServer::start(|request| match request.number {
        5 => ScriptedResponse::refusal(400, "content_filter", "The prompt was filtered."),
        _ => ScriptedResponse::text(WRONG),
    });

    let flags = "--problems p.jsonl --method chain-of-thought --baseline-samples 20 --price 1,2";
    let found = versus(&with_problems(1), &server, flags, 0);
    assert_eq!(
        json!([
            found["outcome"],
            found["unit"],
            found["baseline"]["estimated_calls"]
        ]),
        json!(["no_difference_found", "usd", 1]),
        "{found}"
    );
}

#[test]
fn retrying_submits_the_best_public_score() {
    let place = TestDir::new();
    write_files(&place.path().join("contest/double"), SCORED_PACKAGE);
    let half = "```python\nprint(int(input()))\n```";
    let server = ModelServer::in_sequence([WRONG, half, RIGHT].map(ScriptedResponse::text));

    let flags = "--problems contest --model m --method direct --samples 3 --temperature 0.8";
    command(&place, &format!("run {flags} --base-url {}", server.url()), 0);

    let file = fs::read(place.path().join("baseline_results.json")).unwrap();
    let file: Value = serde_json::from_slice(&file).unwrap();
    let curve =
        |key: &str| [0, 1, 2].map(|k| format!("{:.1}", file["summary"]["retry"][k][key].as_f64().unwrap()));
    assert_eq!(curve("rate"), ["50.0", "83.3", "100.0"]);
    assert_eq!(curve("samples"), ["1.0", "1.7", "2.0"]);
}

#[test]
fn identical_long_samples_show_an_ignored_temperature() {
    let answer =
        |plan: usize| ScriptedResponse::text(format!("{}{RIGHT}", format!("Plan {plan}.\n").repeat(80)));
    let greedy = ModelServer::start(move |_| answer(0));
    let sampling = ModelServer::start(move |request| answer(request.number));
    let place = with_problems(5);

    for (server, temperature, warns) in [
        (&greedy, 0.8, true),
        (&greedy, 0.2, false),
        (&sampling, 0.8, false),
    ] {
        let flags = format!("--method direct --samples 2 --temperature {temperature}");
        let words = format!(
            "run --problems p.jsonl --model m {flags} --base-url {}",
            server.url()
        );
        let printed = command(&place, &words, 0);
        assert_eq!(printed.contains("only the greedy score"), warns, "{printed}");
    }

    let flags = "--problems p.jsonl --method chain-of-thought --baseline-samples 2";
    let found = versus(&place, &greedy, flags, 0);
    assert_eq!(found["reasons"], json!([{"reason": "temperature_ignored"}]));
}

mod sweeps {
    use super::*;

    #[test]
    fn many_identical_short_samples_give_no_win() {
        let caching = ModelServer::start(|request| {
            let program = if request.prompt().contains("Mine:") {
                RIGHT
            } else {
                WRONG
            };
            ScriptedResponse::text(format!("{}\n{program}", "Here it is. ".repeat(8)))
        });
        let place = with_problems(20);
        let method = "def solve(problem): return problem.ask('Mine: ' + problem.statement)";
        fs::write(place.path().join("mine.py"), method).unwrap();

        let flags = "--problems p.jsonl --method mine.py:solve --baseline-samples 2";
        let found = versus(&place, &caching, flags, 0);

        assert_eq!(found["reasons"], json!([{"reason": "temperature_ignored"}]));
    }
}

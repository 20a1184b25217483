//! Tests that every console and every report has each warning about a score, exactly once.

use std::fs;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, Reply, ScriptedResponse};
use roundhouse_tests::{TestDir, json};
use serde_json::json;

const FLAGS: &str = "--problems problems.jsonl --method self-repair --max-tokens 100 --lang en";
const WARNINGS: [&str; 5] = [
    "1 of 2 samples the problem has no public tests, so the first program was judged",
    "1 of 2 samples has no program and counts as failed, because their answers were cut off",
    "higher token limit could add at most 50.0 points",
    "raise the limit with `--max-tokens N`",
    "ended with the unknown reason `tired`",
];

#[test]
fn submitted_run_warns_also_when_finished() {
    let server = server();
    let fleet = fleet(&server, "");
    let submit = |flags: &str| fleet.client(&words(&format!("submit --wait --endpoint lab {FLAGS} {flags}")));

    for flags in ["--model m", "--model m --quiet"] {
        let ran = submit(flags);
        assert_warns(&(ran.stdout + &ran.stderr), 1);
    }
    assert_files_warn(&fleet.place);

    for _ in 0..2 {
        assert_warns(&submit("--config two.toml --quiet").stderr, 2);
    }
}

#[test]
fn coordinator_warns_about_its_own_run() {
    let server = server();
    let mut fleet = fleet(
        &server,
        &format!("{FLAGS} --model m --endpoint lab --exit-when-done"),
    );

    let (_, output) = fleet.wait_for_coordinator_with_output();
    assert_warns(output.split_once("is done").unwrap().1, 1);
}

/// Writes two problems without public tests, and an experiment with two runs.
fn place() -> TestDir {
    let place = TestDir::new();
    let rows = ["Short", "Endless"].map(|name| {
        let none = json!({"input": [], "output": []});
        let tests = json!({"input": ["1"], "output": ["1"]});
        json!({"name": name, "description": name, "public_tests": none, "private_tests": tests}).to_string()
    });

    fs::write(place.path().join("problems.jsonl"), rows.join("\n")).unwrap();
    fs::write(place.path().join("two.toml"), "model = ['a', 'b']\n").unwrap();
    place
}

fn server() -> ModelServer {
    ModelServer::start(|request| {
        let is_endless = request
            .messages()
            .iter()
            .any(|(_, text)| text.contains("Endless"));
        ScriptedResponse::Reply(if is_endless {
            Reply::text("Let me see").with_finish("length")
        } else {
            Reply::text("```python\nprint(input())\n```").with_finish("tired")
        })
    })
}

fn fleet(server: &ModelServer, flags: &str) -> Fleet {
    let mut fleet = Fleet::start_in(place(), &[], &words(flags));
    let endpoint = format!("lab={}", server.url());
    fleet.join(&["--role", "gen,eval", "--endpoint", &endpoint], &[]);
    fleet
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

#[track_caller]
fn assert_warns(text: &str, runs: usize) {
    assert_eq!(
        WARNINGS.map(|warning| text.matches(warning).count()),
        [runs; 5],
        "{text}"
    );
}

fn assert_files_warn(place: &TestDir) {
    let dir = place.run_dir();
    assert_warns(&fs::read_to_string(dir.join("REPORT.txt")).unwrap(), 1);
    assert_eq!(
        json(&dir.join("summary.json"))["summary"]["warnings"],
        json!([{"kind": "cut_off", "samples": 1}, {"kind": "no_public_tests", "samples": 1}])
    );
}

mod sweeps {
    use super::*;

    #[test]
    fn local_run_warns_also_when_finished() {
        let (place, server) = (place(), server());
        let run = |flags: &str| {
            place.coordinator(&words(&format!(
                "run --quiet --base-url {} {flags}",
                server.url()
            )))
        };

        let first = run(&format!("{FLAGS} --model m"));
        assert_warns(&(first.stdout + &first.stderr), 1);
        assert_files_warn(&place);
        assert_warns(&run(&format!("--resume {}", place.run_dir().display())).stderr, 1);

        for _ in 0..2 {
            assert_warns(&run(&format!("{FLAGS} --config two.toml")).stderr, 2);
        }
    }
}

//! Tests of the limit that a chat model gets if it writes long answers without reasoning.

use std::fs;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, Reply, Request, ScriptedResponse};
use roundhouse_tests::{assert_has, json, wait_until};

use super::{FLAGS, HIGH, LOW, Lab, RIGHT, THOUGHT, limits_sent, output_of, unparsed, write_inputs};

const LONG: u64 = 32_768;
const RAISED: &str =
    "a long answer was cut off, so that call is repeated, and the model's calls now get up to 32,768";

/// Returns a right answer after about `tokens` of plain text that never repeats itself.
fn explained(tokens: usize) -> ScriptedResponse {
    let steps: Vec<String> = (0..tokens / 3).map(|step| format!("Step {step:05}.")).collect();
    unparsed(format!("{}\n{RIGHT}", steps.join(" ")))
}

fn explain(request: &Request) -> ScriptedResponse {
    explained(if request.is_check() { 6 } else { 6_000 })
}

#[test]
fn long_answer_is_repeated_and_later_calls_start_there() {
    for method in ["direct", "mine.py:solve"] {
        let lab = Lab::new(explain);
        let flags = format!("--method {method} --answers cache");

        let output = lab.run(&flags, 0);
        assert_has(&output, "(3/3)");
        assert_eq!(output.matches(RAISED).count(), 1, "{output}");
        let summary = &json(&lab.place.run_dir().join("summary.json"))["summary"];
        assert_eq!(summary["provenance"]["long_answer_max_tokens"], LONG);

        // These calls start low again, and the cache has their long answers.
        assert_has(&lab.run(&flags, 0), "(3/3)");
        assert_eq!(limits_sent(&lab.server), [LOW, LONG, LONG, LONG], "{method}");
    }
}

#[test]
fn answer_that_uses_up_the_longer_limit_counts_also_in_a_replay() {
    let lab = Lab::new(|request| explained(if request.is_check() { 6 } else { 40_000 }));

    assert_has(
        &lab.run("--method direct --limit 2 --record calls.jsonl", 0),
        "(0/2)",
    );
    assert_eq!(limits_sent(&lab.server), [LOW, LONG, LONG]);

    let replay = "coordinator run --problems p.jsonl --limit 2 --model recorded:calls.jsonl";
    assert_has(&output_of(lab.place.shell(replay), 0), "(0/2)");
}

#[test]
fn reasoning_still_gets_its_limit_after_a_long_answer() {
    let lab = Lab::new(|request| {
        if request.prompt().contains("2. Double") {
            return ScriptedResponse::Reply(Reply::text(RIGHT).with_reasoning_tokens(THOUGHT));
        }
        explain(request)
    });

    assert_has(&lab.run("--method direct", 0), "(3/3)");
    assert_eq!(limits_sent(&lab.server), [LOW, LONG, LONG, HIGH, HIGH]);
}

#[test]
fn given_limits_and_methods_with_their_own_repeat_are_unchanged() {
    let expected_limits: [(&str, &[u64]); 3] = [
        ("--method direct --max-tokens 4096", &[LOW]),
        ("--method direct --preset seed", &[1_400]),
        ("--method self-repair", &[LOW, 2 * LOW]),
    ];
    for (flags, limits) in expected_limits {
        let lab = Lab::new(explain);
        lab.run(&format!("{flags} --limit 1"), 0);
        assert_eq!(limits_sent(&lab.server), limits, "{flags}");
    }
}

#[test]
fn submitted_run_resumes_at_the_longer_limit() {
    let server = ModelServer::start(explain);
    let mut fleet = Fleet::start();
    write_inputs(&fleet.place);
    fs::write(fleet.place.path().join("e.toml"), "").unwrap();
    let endpoint = format!("lab={}", server.url());
    let worker = [
        "--role",
        "gen,eval",
        "--slots",
        "1",
        "--languages",
        "python3",
        "--endpoint",
        &endpoint,
    ];
    fleet.join(&worker, &[]);
    wait_until("the worker has joined", || {
        fleet.worker_output(0).contains("joined")
    });
    let submit = |budget: u32, code| {
        let line = format!("submit {FLAGS} --method direct --config e.toml --budget-tokens {budget} --wait");
        output_of(fleet.client(&line.split(' ').collect::<Vec<_>>()), code)
    };

    submit(1_000, 3);
    assert_has(&submit(1_000_000, 0), "(3/3)");
    assert_eq!(limits_sent(&server), [LOW, LONG, LONG, LONG]);
}

//! Tests of experiments and comparisons at servers that each have one awkward rule.

use std::fs;

use roundhouse_tests::model_server::{ModelServer, Reply, Request, ScriptedResponse, Tokens};
use roundhouse_tests::{TestDir, assert_has, printed_command, write_rows};
use serde_json::{Value, json};

const RIGHT: &str = "```python\nprint(2 * int(input()))\n```";
const COMPARE: &str = "--method self-repair --against-sampling --baseline-samples 2";

/// Eight problems, and a server.
struct Lab {
    place: TestDir,
    server: ModelServer,
}

impl Lab {
    fn new(script: impl Fn(&Request) -> ScriptedResponse + Send + Sync + 'static) -> Self {
        let cases = |n: u32| json!({"input": [n.to_string()], "output": [(2 * n).to_string()]});
        let row = |n| {
            json!({
                "name": format!("p{n}"), "description": format!("Double number {n}."),
                "public_tests": cases(2), "private_tests": cases(7), "generated_tests": cases(9),
            })
        };
        let rows: Vec<Value> = (0..8).map(row).collect();

        let place = TestDir::new();
        write_rows(&place, "p.jsonl", &rows);
        let server = ModelServer::start(script);
        Self { place, server }
    }

    /// Checks the command's exit code, and returns all its output.
    #[track_caller]
    fn run(&self, code: i32, flags: &str) -> String {
        let url = self.server.url();
        let line = format!("run --problems p.jsonl --model m --lang en --base-url {url} {flags}");
        let words: Vec<&str> = line.split_whitespace().collect();

        let ran = self.place.coordinator(&words);
        let output = ran.stdout + &ran.stderr;
        assert_eq!(ran.code, Some(code), "{output}");
        output
    }
}

fn bad_request(message: &str) -> ScriptedResponse {
    ScriptedResponse::refusal(400, "invalid_request_error", message)
}

/// Returns the tokens of a request's prompt and its limit together.
fn size(request: &Request) -> u64 {
    Tokens::of(request, &Reply::text("")).input + request.body["max_tokens"].as_u64().unwrap()
}

#[test]
fn experiment_grows_at_a_model_that_refuses_max_tokens() {
    let lab = Lab::new(|request| match request.body["max_completion_tokens"].as_u64() {
        None => bad_request("Unsupported parameter: 'max_tokens'. Use 'max_completion_tokens' instead."),
        Some(..500) => bad_request("The model output limit was reached."),
        Some(_) => ScriptedResponse::text(RIGHT),
    });
    fs::write(lab.place.path().join("paper.toml"), "method = 'direct'").unwrap();

    lab.run(0, "--config paper.toml --limit 1");
    assert_has(&lab.run(0, "--config paper.toml --limit 2"), "100.00% (2/2)");
    // One answer is for each problem, and one identifies the model.
    assert_eq!(lab.server.served().answers, 3);
}

#[test]
fn answer_cut_off_by_a_guessed_limit_is_an_error() {
    let lab = Lab::new(|request| {
        if size(request) > 700 {
            return bad_request("This does not fit into the context window.");
        }
        ScriptedResponse::Reply(Reply::text("First, we").with_finish("length"))
    });

    assert_has(&lab.run(3, "--method direct --limit 1"), "context is too small");
}

fn answer_with_fingerprint(text: &str, fingerprint: &str) -> ScriptedResponse {
    let first = json!({"model": "m", "choices": [{"delta": {"content": text}}]});
    let last = json!({
        "model": "m", "system_fingerprint": fingerprint, "choices": [{"delta": {}, "finish_reason": "stop"}],
        "usage": {"prompt_tokens": 20, "completion_tokens": 10},
    });
    ScriptedResponse::Raw {
        content_type: "text/event-stream".to_owned(),
        body: format!("data: {first}\n\ndata: {last}\n\ndata: [DONE]\n\n").into_bytes(),
    }
}

#[test]
fn new_fingerprint_causes_no_call() {
    let lab = Lab::new(|request| answer_with_fingerprint(RIGHT, &format!("fp_{}", request.number)));
    fs::write(lab.place.path().join("paper.toml"), "method = 'direct'").unwrap();

    lab.run(0, "--config paper.toml --limit 1");
    let output = lab.run(0, "--config paper.toml --limit 2");
    assert!(!output.contains("warning"), "{output}");
    assert_eq!(lab.server.calls_n(), 3);
}

#[test]
fn unknown_name_at_deepseek_stops_the_run_once() {
    let lab =
        Lab::new(|_| bad_request("The supported API model names are deepseek-flash, but you passed m."));
    lab.server.set_models_owned_by("deepseek", &["deepseek-flash"]);

    assert_has(&lab.run(2, ""), "the server offers `deepseek-flash`");
    assert_eq!(lab.server.calls_n(), 1);
}

#[test]
fn seed_preset_says_how_to_turn_reasoning_off() {
    // The reasoning cuts off only the plan, or every answer.
    for cut_off_calls in [1, usize::MAX] {
        let lab = Lab::new(move |request| {
            if request.number >= cut_off_calls || request.body["reasoning_effort"] == "none" {
                return ScriptedResponse::text(RIGHT);
            }
            ScriptedResponse::Reply(Reply::text("").with_reasoning("Hm.").with_finish("length"))
        });

        let output = lab.run(0, "--preset seed --limit 1");
        let flag = printed_command(&output, "--reasoning-effort");
        assert_eq!(flag, "--reasoning-effort none");

        let output = lab.run(0, &format!("--preset seed --limit 1 {flag}"));
        assert!(output.contains("100.00%") && !output.contains(flag), "{output}");
    }
}

mod sweeps {
    use super::*;

    #[test]
    fn comparison_keeps_all_its_rounds_in_a_small_context() {
        for wording in [
            "The maximum context length is 6000 tokens, but you requested about SIZE tokens.",
            "This does not fit into the context window.",
        ] {
            let lab = Lab::new(move |request| {
                if size(request) > 6_000 {
                    return bad_request(&wording.replace("SIZE", &size(request).to_string()));
                }
                // Only the fourth round is right, and only if it has the whole conversation.
                match request.messages().len() {
                    7 => ScriptedResponse::text(RIGHT),
                    messages => ScriptedResponse::text(format!("```python\nprint(-{messages})\n```")),
                }
            });

            let output = lab.run(0, &format!("{COMPARE} --limit 1 --max-rounds 4"));
            assert_has(&output, "self-repair scores 100.0 %");
            assert!(!output.contains("max-tokens"), "{output}");
        }
    }

    #[test]
    fn win_over_other_weights_is_exploratory() {
        // The vendor replaces the model after the check for reasoning and the method's eight answers.
        let lab = Lab::new(|request| match request.number {
            ..10 => answer_with_fingerprint(RIGHT, "fp_autumn"),
            number => answer_with_fingerprint(&format!("print(-{number})"), "fp_winter"),
        });
        let flags = format!("{COMPARE} --max-rounds 1");

        let output = lab.run(0, &flags);
        assert_has(&output, "exploratory, because the model may have changed");
        assert_has(
            &output,
            "The method got fp_autumn (8 answers); the baseline got fp_winter (16 answers).",
        );

        let confirmed = lab
            .place
            .shell(printed_command(&output, "coordinator run --against"))
            .stdout;
        assert_has(&confirmed, "No significant difference");
        assert!(!confirmed.contains("fingerprint"), "{confirmed}");
    }
}

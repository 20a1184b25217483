//! Tests runs through each model server API, checking the results, the failure handling and the requests that the
//! server receives.

mod choosing;
mod sdks;

use std::fs;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};

use roundhouse_proto::ApiFormat;
use roundhouse_tests::model_server::{ModelServer, Reply, Request, ScriptedResponse, ServerFault};
use roundhouse_tests::processes::{is_alive, kill_9, tree};
use roundhouse_tests::{ProcessOutput, TestDir, coordinator, json, wait_until};
use serde_json::{Value, json};
use strum::VariantArray;

const KEY: &str = "sk-of-a-test";
/// Code that would fail every problem.
const DECOY: &str = "raise SystemExit('decoy')";

/// Creates a test directory with `n` HumanEval-format problems in `p.jsonl`, and an API key in `key`.
fn place_with(n: usize) -> TestDir {
    let place = TestDir::new();
    write_problems(&place, n);
    place
}

fn write_problems(place: &TestDir, n: usize) {
    let row = |i: usize| {
        let row = json!({
            "task_id": format!("HumanEval/{i}"),
            "prompt": head(i),
            "canonical_solution": format!("    return n + {i}\n"),
            "entry_point": format!("add_{i}"),
            "test": format!("def check(candidate):\n    assert candidate(2) == {}\n", 2 + i),
        });
        format!("{row}\n")
    };
    fs::write(place.path().join("p.jsonl"), String::from_iter((1..=n).map(row))).unwrap();
    fs::write(place.path().join("key"), KEY).unwrap();
}

/// Returns the signature and docstring for problem `i`. The text is long enough that the server reports part of it as
/// cached.
fn head(i: usize) -> String {
    let more = "The number may be negative, and it may have any length. ".repeat(2);
    format!("def add_{i}(n):\n    \"\"\"Adds {i} to n. {more}\"\"\"\n")
}

/// Returns the 1-based number of the problem that a request is about, or 0 if the request is the server check that
/// precedes the run.
fn problem(request: &Request) -> usize {
    let is_about = |i: &usize| request.body.to_string().contains(&format!("def add_{i}("));
    (1..10).find(is_about).unwrap_or(0)
}

/// Returns a correct response that also contains `DECOY` in a place that must be ignored: in the reasoning, or after a
/// stop sequence.
fn solution(request: &Request) -> Reply {
    let i = problem(request);
    let reply = match request.api() {
        ApiFormat::Completions => Reply::text(format!("    return n + {i}\n\nif True: {DECOY}\n")),
        _ => Reply::text(format!("```python\ndef add_{i}(n):\n    return n + {i}\n```")),
    };
    let thought = format!("A first try:\n```python\ndef add_{i}(n):\n    {DECOY}\n```\nThat is wrong.");
    match request.api() {
        ApiFormat::Chat => reply.with_reasoning(thought),
        _ => reply.with_summary(thought),
    }
}

fn solving_server() -> ModelServer {
    ModelServer::start(|request| ScriptedResponse::Reply(solution(request)))
}

/// Builds a coordinator command from whitespace-separated arguments.
fn command(place: &TestDir, words: &str) -> Command {
    let mut command = place.command(&coordinator());
    command.args(words.split_whitespace());
    command
}

/// Builds a command that runs the test directory's problems sequentially against `server`, with additional `flags`.
fn run(place: &TestDir, server: &ModelServer, api: ApiFormat, flags: &str) -> Command {
    let (url, api) = (server.url(), api.as_ref());
    let usual = "run --problems p.jsonl --lang en --sequential --eval-workers 1 --api-key-file key";
    command(place, &format!("{usual} --base-url {url} --api {api} {flags}"))
}

#[track_caller]
fn assert_exits_with(code: i32, command: &mut Command) -> ProcessOutput {
    let ran = ProcessOutput::of(command.output().unwrap());
    assert_eq!(ran.code, Some(code), "{command:?}\n{}{}", ran.stdout, ran.stderr);
    ran
}

/// Returns the summary of the latest run in the test directory.
fn summary(place: &TestDir) -> Value {
    json(&place.path().join("baseline_results.json"))
}

/// Collects the field `key` from each result.
fn column(summary: &Value, key: &str) -> Value {
    let results = summary["results"].as_array().unwrap();
    results.iter().map(|result| result[key].clone()).collect()
}

#[test]
fn each_api_reports_usage_despite_faults() {
    for &api in ApiFormat::VARIANTS {
        let calls = AtomicUsize::new(0);
        let server = ModelServer::start(move |request| {
            let reply = solution(request).with_cache_write();
            match (problem(request), calls.fetch_add(1, Ordering::SeqCst)) {
                (_, 0) => ScriptedResponse::Fault(ServerFault::RateLimit),
                // The broken stream contains a complete program, which must be discarded.
                (_, 1) => {
                    let reply = Reply {
                        text: reply.text.replace("n + ", "n - "),
                        ..reply
                    };
                    ScriptedResponse::FaultInStream {
                        reply,
                        fault: ServerFault::Overload,
                    }
                }
                (2, _) => ScriptedResponse::Reply(Reply::refused("I cannot help with that.")),
                _ => ScriptedResponse::Reply(reply),
            }
        });
        server.set_models(&["m"]);
        let place = place_with(2);
        let prices = json!({"m": {"input": 1000, "cached_input": 100, "cache_write": 1250, "output": 5000}});
        fs::write(place.path().join("prices"), prices.to_string()).unwrap();
        let effort = if api == ApiFormat::Completions {
            ""
        } else {
            "--reasoning-effort low"
        };
        let flags = format!("--model m --method direct --prices prices {effort}");
        assert_exits_with(0, &mut run(&place, &server, api, &flags));

        let summary = summary(&place);
        assert_eq!(
            column(&summary, "outcome"),
            json!(["passed", "failed"]),
            "{api:?}"
        );
        assert_eq!(summary["results"][1]["stop_reason"], "refused", "{api:?}");
        let asked = Vec::from_iter(
            server
                .valid_requests()
                .iter()
                .map(|request| (request.api(), problem(request))),
        );
        assert_eq!(asked, [1, 1, 1, 2].map(|i| (api, i)));
        let file = |name| fs::read_to_string(place.run_dir().join("problem_001").join(name)).unwrap();
        assert!(!file("final_solution.py").contains(DECOY), "{api:?}");
        let call: Value = serde_json::from_str(&file("transcript.jsonl")).unwrap();
        let reasoning = solution(&server.valid_requests()[0])
            .reasoning
            .filter(|_| api != ApiFormat::Completions);
        assert_eq!(call["reasoning"], json!(reasoning), "{api:?}");

        let (served, usage) = (server.served(), &summary["summary"]["token_usage"]);
        assert!(served.cached > 0 && served.cache_write > 0);
        let keys = [
            "input",
            "cached_input",
            "cache_write",
            "output",
            "reasoning",
            "calls_unaccounted",
        ];
        let expected = [
            served.input,
            served.cached,
            served.cache_write,
            served.output,
            served.reasoning,
            1,
        ];
        assert_eq!(keys.map(|key| usage[key].as_u64()), expected.map(Some), "{api:?}");
        let fresh = served.input - served.cached - served.cache_write;
        let micro_usd = 1000 * fresh + 100 * served.cached + 1250 * served.cache_write + 5000 * served.output;
        let usd = summary["summary"]["cost"]["exact_usd"].as_f64().unwrap();
        assert_eq!((usd * 1e6).round() as u64, micro_usd, "{api:?}");
    }
}

/// The other tests use streaming, so this one covers non-streaming responses.
#[test]
fn resume_keeps_api_and_skips_finished_calls() {
    for &api in ApiFormat::VARIANTS {
        let calls = AtomicUsize::new(0);
        let server = ModelServer::start(move |request| match calls.fetch_add(1, Ordering::SeqCst) {
            1 => ScriptedResponse::Hang,
            _ => ScriptedResponse::Reply(solution(request)),
        });
        server.set_models(&["m"]);
        let place = place_with(2);
        let mut run = run(&place, &server, api, "--model m --method direct --no-stream");
        let mut parent = run.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        wait_until("the first problem is stored and the second call hangs", || {
            assert_eq!(parent.try_wait().unwrap(), None, "{run:?}");
            server.valid_requests().len() == 2 && place.run_dir().join("problem_001/round_0").exists()
        });
        let all = tree(parent.id());
        kill_9(parent.id());
        parent.wait().unwrap();
        wait_until("all of the run's processes have exited", || {
            !all.iter().any(|pid| is_alive(*pid))
        });

        assert_exits_with(
            0,
            command(&place, "run --no-stream --resume").arg(place.run_dir()),
        );
        assert_eq!(column(&summary(&place), "passed"), json!([true, true]), "{api:?}");
        let requests = server.valid_requests();
        assert_eq!(Vec::from_iter(requests.iter().map(problem)), [1, 2, 2], "{api:?}");
        let (before, after) = (&requests[1], &requests[2]);
        assert_eq!(
            (after.api(), after.key(), &after.body),
            (api, Some(KEY), &before.body)
        );
    }
}

#[test]
fn parameters_use_the_form_each_api_documents() {
    let usage = json!({"include_usage": true});
    for (api, path, seeds, expected) in [
        (
            ApiFormat::Chat,
            "/v1/chat/completions",
            json!([7, 8]),
            json!({"max_tokens": 2000, "reasoning_effort": "high", "stream_options": usage}),
        ),
        (
            ApiFormat::Completions,
            "/v1/completions",
            json!([7, 8]),
            json!({"max_tokens": 2000, "prompt": head(1)}),
        ),
        (
            ApiFormat::Responses,
            "/v1/responses",
            json!([null, null]),
            json!({"max_output_tokens": 2000, "reasoning": {"effort": "high", "summary": "auto"}, "store": false}),
        ),
        (
            ApiFormat::Messages,
            "/v1/messages",
            json!([null, null]),
            json!({"max_tokens": 2000, "output_config": {"effort": "high"},
                   "thinking": {"type": "adaptive", "display": "summarized"}}),
        ),
    ] {
        let (place, server) = (place_with(1), solving_server());
        server.set_models(&["m"]);
        fs::create_dir(place.path().join("prompts")).unwrap();
        fs::write(place.path().join("prompts/system.j2"), "\u{feff}Be brief.\r\n").unwrap();
        let flags = "--model m --method direct --samples 2 --seed 7 --temperature none --top-p 0.96 --max-tokens 2000";
        let mut run = run(&place, &server, api, flags);
        if api != ApiFormat::Completions {
            run.args(["--reasoning-effort", "high", "--prompts", "prompts"]);
        }
        assert_exits_with(0, &mut run);
        assert_eq!(column(&summary(&place), "passed"), json!([true, true]), "{api:?}");

        let requests = server.valid_requests();
        assert_eq!(
            Value::from_iter(requests.iter().map(|request| request.body["seed"].clone())),
            seeds
        );
        let request = &requests[0];
        assert_eq!((request.path.as_str(), request.key()), (path, Some(KEY)));
        assert_eq!(request.body.get("temperature"), None, "{api:?}");
        for (key, value) in expected.as_object().unwrap() {
            assert_eq!(&request.body[key], value, "`{key}` in {}", request.body);
        }
        let has_system = request.messages()[0] == ("system", "Be brief.");
        assert_eq!(has_system, api != ApiFormat::Completions, "{}", request.body);
    }
}

/// Both generations of Claude models reject our default sampling parameters. Each generation has its own way of
/// enabling thinking, and rejects the other generation's. Neither accepts an empty assistant turn, which occurs when a
/// response is truncated during thinking.
#[test]
fn claude_is_retried_after_truncated_thinking() {
    for (model, thinking) in [("claude-haiku-4-5", "enabled"), ("claude-opus-4-7", "adaptive")] {
        let calls = AtomicUsize::new(0);
        let server = ModelServer::start(move |request| match calls.fetch_add(1, Ordering::SeqCst) {
            0 => ScriptedResponse::Reply(Reply::text("").with_summary("Let me see.").with_finish("length")),
            _ => ScriptedResponse::Reply(solution(request)),
        });
        server.set_models(&[model]);
        let place = place_with(1);
        let flags = format!("--model {model} --method self-repair --reasoning-effort high --max-tokens 4000");
        assert_exits_with(0, &mut run(&place, &server, ApiFormat::Messages, &flags));
        let summary = summary(&place);
        assert_eq!(column(&summary, "passed"), json!([true]), "{model}");
        assert_eq!(summary["summary"]["answers_cut_off"], 1, "{model}");
        let body = server.valid_requests().pop().unwrap().body;
        assert_eq!(body["thinking"]["type"], thinking, "{body}");
    }
}

#[test]
fn cache_is_shared_when_answers_ids_match() {
    let place = place_with(1);
    // Keep all servers alive until the test ends, so that each has a distinct port.
    let servers = [solving_server(), solving_server(), solving_server()];
    for (server, id) in servers.iter().zip(["--answers-id smol", "--answers-id smol", ""]) {
        server.set_models(&["m"]);
        let flags = format!("--model m --answers answers {id}");
        assert_exits_with(0, &mut run(&place, server, ApiFormat::Completions, &flags));
        assert_eq!(column(&summary(&place), "passed"), json!([true]));
    }
    assert_eq!(servers.map(|server| server.valid_requests().len()), [1, 0, 1]);
}

//! Tests of what depends on the server: sampling, a prefilled reply, and how an answer ends.

use std::sync::OnceLock;

use super::*;

const PREFILL: &str = "Here:\n```python\n";

fn place() -> TestDir {
    let place = super::place();
    let prefill = format!(
        "[protocol.prefill]\ntext = {}\nstop = [\"\\n```\"]\n",
        json!(PREFILL)
    );
    write(&place, "own/benchmark.toml", &format!("{MANIFEST}\n{prefill}"));
    place
}

fn last_sampling(server: &ModelServer) -> Value {
    let body = server.requests().pop().unwrap().body;
    json!(["repetition_penalty", "top_k", "min_p"].map(|name| &body[name]))
}

#[test]
fn server_that_lists_its_models_late_is_asked_again() {
    static SERVER: OnceLock<ModelServer> = OnceLock::new();
    let server = SERVER.get_or_init(|| {
        ModelServer::start(|request| {
            SERVER.wait().set_models_owned_by("vllm", &["m"]);
            ScriptedResponse::text(if request.body["top_k"] == -1 {
                RIGHT
            } else {
                "No idea."
            })
        })
    });
    let place = place();
    run(&place, server, "--benchmark own:late");
    let summary = summary(&place);
    assert_eq!(
        [&summary["passed"], &summary["token_usage"]["calls_unaccounted"]],
        [1, 1]
    );
}

#[test]
fn prefilled_reply_is_judged_whole() {
    let place = place();
    // vLLM sends only the continuation, and llama.cpp repeats the prefill.
    for (owner, reply) in [
        ("vllm", "print(2)".to_owned()),
        ("llamacpp", format!("{PREFILL}print(2)")),
    ] {
        let server = ModelServer::start(move |_| ScriptedResponse::text(reply.clone()));
        server.set_models_owned_by(owner, &["m"]);
        run(
            &place,
            &server,
            "--benchmark own:late --prefill --record calls.jsonl",
        );
        let request = server.requests().pop().unwrap();
        assert_eq!(request.messages().last(), Some(&("assistant", PREFILL)));
        let sent =
            ["continue_final_message", "add_generation_prompt", "stop"].map(|name| &request.body[name]);
        assert_eq!(json!(sent), json!([true, false, ["\n```"]]));
        let transcript: Value = serde_json::from_str(&file(&place, "problem_002/transcript.jsonl")).unwrap();
        assert_eq!(transcript["reply"], format!("{PREFILL}print(2)\n```\n"));
        assert_eq!(
            (summary(&place)["passed"].as_u64(), departures(&place)),
            (Some(1), vec![])
        );
        let command = run_coordinator(&place, 0, &format!("reproduce {}", run_dir(&place)));
        assert_contains(&command.stdout, " --prefill");
        run(&place, &server, "--benchmark own:late");
        assert_eq!(departures(&place), ["prefill false true"]);
    }
}

#[test]
fn prefill_is_refused_where_it_cannot_work() {
    let place = place();
    let server = ModelServer::start(|_| ScriptedResponse::text(RIGHT));
    server.set_models(&["m"]);
    let command = format!("run --model m --base-url {} --prefill", server.url());
    for (flags, needed) in [
        ("--problems own/p.jsonl", "a benchmark whose harness"),
        ("--benchmark own --api completions", "`--api chat`"),
        (
            "--benchmark own --method self-repair",
            "the benchmark's own method",
        ),
        ("--benchmark own", "the chat API of vLLM, SGLang or llama.cpp"),
    ] {
        let ran = run_coordinator(&place, 2, &format!("{command} {flags}"));
        assert_contains(&ran.stderr, &format!("`--prefill` needs {needed}"));
    }
    assert_eq!(server.calls_n(), 0);
}

#[test]
fn provider_failure_is_retried_and_unknown_endings_are_counted() {
    let place = place();
    let ending = |(text, reason)| ScriptedResponse::Reply(Reply::text(text).with_finish(reason));
    let server = ModelServer::in_sequence(
        [("print(", "network_error"), (RIGHT, "tired"), (RIGHT, "tired")].map(ending),
    );
    let ran = run(&place, &server, "--benchmark own --samples 1");
    assert_eq!(summary(&place)["passed"], 2);
    assert_eq!(summary(&place)["unknown_finish_reasons"], json!({"tired": 2}));
    for text in [ran.stdout, file(&place, "REPORT.txt")] {
        assert_contains(&text, "2 answers ended with the unknown reason `tired`");
    }
}

#[test]
fn prefill_works_with_four_stops_and_a_reasoning_parser() {
    let place = place();
    let server = ModelServer::start(|request| match request.stop().len() {
        4 => ScriptedResponse::Reply(Reply::text("").with_reasoning("print(2)E(").with_finish("length")),
        _ => ScriptedResponse::refusal(400, "", "body.stop: List should have at most 4 items"),
    });
    server.set_models_owned_by("sglang", &["m"]);
    let prefill = format!(
        "[protocol.prefill]\ntext = {}\nstop = ['A', 'B', 'C', 'D', 'E']",
        json!(PREFILL)
    );
    write(&place, "own/benchmark.toml", &format!("{MANIFEST}\n{prefill}"));
    run(&place, &server, "--benchmark own:late --prefill");
    assert_eq!(
        (summary(&place)["passed"].as_u64(), departures(&place)),
        (Some(1), vec![])
    );
}

#[test]
fn ignored_sampling_is_a_departure() {
    let (place, server) = (
        super::place(),
        ModelServer::start(|_| ScriptedResponse::text(RIGHT)),
    );
    let command = format!(
        "run --benchmark own:late --model gemini-3.8-flash --base-url {}",
        server.url()
    );
    assert_contains(
        &run_coordinator(&place, 0, &command).stderr,
        "`temperature` has no effect",
    );
    assert_eq!(departures(&place), ["temperature none 0.3", "top-p none 0.9"]);
}

mod sweeps {
    use super::*;

    #[test]
    fn protocol_turns_off_the_defaults_of_known_servers() {
        let place = place();
        let server = ModelServer::start(|_| ScriptedResponse::text(RIGHT));
        let tests = json!({"inputs": [""], "outputs": ["2"]});
        let row = json!({"problem_id": "a", "description": "Print 2.", "all_test_cases": tests});
        write(&place, "plain.jsonl", &row.to_string());
        let none = json!([null, null, null]);
        for (owner, flags, expected) in [
            ("vllm", "--benchmark own:late", json!([1.0, -1, 0.0])),
            (
                "vllm",
                "--benchmark own:late --api completions",
                json!([1.0, -1, 0.0]),
            ),
            (
                "vllm",
                "--benchmark own:late --model-option top_k=20",
                json!([1.0, 20, 0.0]),
            ),
            ("llamacpp", "--benchmark own:late", json!([null, 0, 0.0])),
            ("vllm", "--benchmark own:late --temperature none", none.clone()),
            ("vllm", "--method direct --problems plain.jsonl", none.clone()),
            ("openai", "--benchmark own:late", none),
        ] {
            server.set_models_owned_by(owner, &["m"]);
            run(&place, &server, flags);
            assert_eq!(last_sampling(&server), expected, "{owner} {flags}");
        }
    }
}

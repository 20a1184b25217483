//! Tests how a run's API is chosen: from the environment, on a cluster, and when the server requires a different API.

use roundhouse_proto::ApiFormat;
use roundhouse_tests::cluster::write_sums;
use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::sessions::Sessions;
use roundhouse_tests::model_server::{ModelServer, Reply, Request, ScriptedResponse};
use serde_json::json;

use super::{
    DECOY, KEY, assert_exits_with, column, command, place_with, run, solving_server, summary, write_problems,
};

#[test]
fn anthropic_key_is_used_only_as_fallback() {
    let (place, anthropic, other) = (place_with(1), solving_server(), solving_server());
    let mut run = command(
        &place,
        "run --problems p.jsonl --model claude-opus-4-7 --method direct --sequential --eval-workers 1",
    );
    run.env("ANTHROPIC_API_KEY", KEY);
    run.env("ANTHROPIC_BASE_URL", format!("http://{}", anthropic.address()));
    assert_exits_with(0, &mut run);
    assert_eq!(column(&summary(&place), "passed"), json!([true]));
    let requests = anthropic.requests();
    for request in &requests {
        assert_eq!(
            (request.path.as_str(), request.key()),
            ("/v1/messages", Some(KEY))
        );
    }

    assert_exits_with(0, run.env("OPENAI_BASE_URL", other.url()));
    assert_eq!(anthropic.requests(), requests);
    let request = other.requests().pop().unwrap();
    assert_eq!(request.api(), ApiFormat::Chat);
    assert!(!request.headers.values().any(|value| value.contains(KEY)));
}

#[test]
fn error_for_wrong_api_suggests_right_flag() {
    let responses = "This model is only supported in v1/responses and not in v1/chat/completions.";
    let base = "This is not a chat model and thus not supported in the v1/chat/completions endpoint. Did you mean to \
                use v1/completions?";
    let chat = "This is a chat model and not supported in the v1/completions endpoint. Did you mean to use \
                v1/chat/completions?";
    let template = "As of transformers v4.44, default chat template is no longer allowed, so you must provide a chat \
                    template if the tokenizer does not define one.";
    // The server is checked before the run. Whether that check calls the model depends on the owner that the server
    // lists for the model.
    for (api, owner, status, message, code, flag) in [
        (ApiFormat::Chat, None, 404, responses, 2, "--api responses"),
        (ApiFormat::Chat, Some("openai"), 404, base, 2, "--api completions"),
        (
            ApiFormat::Chat,
            Some("system"),
            404,
            responses,
            2,
            "--api responses",
        ),
        (ApiFormat::Completions, Some("openai"), 404, chat, 2, "--api chat"),
        (
            ApiFormat::Chat,
            Some("vllm"),
            400,
            template,
            2,
            "--api completions",
        ),
        (
            ApiFormat::Chat,
            Some("a-proxy"),
            404,
            responses,
            3,
            "--api responses",
        ),
    ] {
        let server = ModelServer::in_sequence([ScriptedResponse::refusal(status, "", message)]);
        server.set_models_owned_by(owner.unwrap_or("openai"), &[owner.map_or("other", |_| "m")]);
        let place = place_with(1);
        let ran = assert_exits_with(code, &mut run(&place, &server, api, "--model m"));
        assert!(ran.stderr.contains(flag), "{owner:?}: {}", ran.stderr);
        assert!(!ran.stderr.contains("available again"), "{}", ran.stderr);
        assert_eq!(place.path().join("baseline_outputs").exists(), code == 3);
    }
}

#[test]
fn worker_using_responses_api_also_serves_base_models() {
    let mut fleet = Fleet::start();
    write_problems(&fleet.place, 1);
    let sessions = Sessions::of_jsonl(&write_sums(&fleet.place, 1));
    let server = ModelServer::start(move |request| match request.api() {
        // The server accepts only four stop sequences. `END` is the last in a much longer list, so the worker itself
        // has to truncate the text there.
        ApiFormat::Completions => {
            ScriptedResponse::Reply(Reply::text(format!("    return n + 1\nEND\n{DECOY}\n")))
        }
        _ => sessions.answer(request),
    });
    let endpoint = format!("openai={}", server.url());
    fleet.join(
        &[
            "--role",
            "gen",
            "--slots",
            "1",
            "--endpoint",
            &endpoint,
            "--api",
            "responses",
        ],
        &[],
    );
    fleet.join(&["--role", "eval", "--slots", "1"], &[]);
    let submit = |flags: &str| {
        let before = server.calls_n();
        let words = format!("submit --model m --wait --coordinator {} {flags}", fleet.url);
        assert_exits_with(0, &mut command(&fleet.place, &words));
        assert_eq!(column(&summary(&fleet.place), "passed"), json!([true]), "{flags}");
        server.requests().split_off(before)
    };

    let requests = submit("--problems sums.jsonl");
    assert!(
        requests
            .iter()
            .all(|request| request.api() == ApiFormat::Responses)
    );
    let has_history = |request: &Request| request.messages().iter().any(|(role, _)| *role == "assistant");
    assert!(requests.iter().any(has_history));

    let requests = submit("--problems p.jsonl --api completions --stop END");
    assert!(
        requests
            .iter()
            .all(|request| request.api() == ApiFormat::Completions)
    );
    assert!(!requests.last().unwrap().stop().contains(&"END"));
}

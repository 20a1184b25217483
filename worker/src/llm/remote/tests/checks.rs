//! Tests of the checks that run against a server before a run starts.

use super::*;
use crate::llm::CallKind;
use crate::llm::models::{check, identify};
use crate::llm::remote::{ModelCheckError, TrialSettings};

fn trial() -> TrialSettings {
    TrialSettings {
        kind: ask().kind,
        options: String::new(),
        max_tokens: 4_096,
        delivery: DeliveryMode::Stream,
    }
}

/// Checks a server that lists the models in `listed` and responds with `answer`. Returns the check's result and the
/// number of model calls.
async fn checked(
    listed: Option<&[&str]>,
    answer: ScriptedResponse,
    path: &str,
) -> (Result<(), ModelCheckError>, usize) {
    let server = ModelServer::in_sequence([answer]);
    if let Some(listed) = listed {
        server.set_models(listed);
    }
    let url = server.url().replace("/v1", path);
    let checked = check(&endpoint(&url), &["m-1"], &trial()).await.unwrap();
    (checked.map(drop), server.calls_n())
}

fn not_found() -> ScriptedResponse {
    ScriptedResponse::refusal(404, "", "Not Found")
}

#[tokio::test]
async fn listed_model_needs_no_test_request() {
    let refusal = || ScriptedResponse::refusal(400, "", "no");
    assert_eq!(checked(Some(&["a", "m-1"]), refusal(), "/v1").await, (Ok(()), 0));
    assert_eq!(
        checked(Some(&["m-1:latest"]), refusal(), "/v1").await,
        (Ok(()), 0)
    );
}

#[tokio::test]
async fn unlisted_model_is_accepted_unless_clearly_unavailable() {
    assert_eq!(
        checked(Some(&["a"]), ScriptedResponse::text("Hi"), "/v1").await,
        (Ok(()), 1)
    );
    // A refusal that is specific to the check's request does not mean that the run's requests will fail. The check tries
    // the parameter's other name, and then the run's limit.
    let refusal = ScriptedResponse::refusal(400, "unsupported_parameter", "'max_tokens' is not supported");
    assert_eq!(checked(Some(&["a"]), refusal, "/v1").await, (Ok(()), 3));
    assert_eq!(checked(Some(&["a"]), busy(), "/v1").await, (Ok(()), 1));
}

#[tokio::test]
async fn error_for_missing_model_lists_available_ones() {
    let refusal = ScriptedResponse::refusal(404, "model_not_found", "The model `m-1` does not exist");
    let (checked, _) = checked(Some(&["a", "b"]), refusal, "/v1").await;
    let Err(ModelCheckError::NoSuchModel { model, offered, .. }) = checked else {
        panic!("the model should be missing: {checked:?}");
    };
    assert_eq!(
        (model.as_str(), offered),
        ("m-1", vec!["a".to_owned(), "b".to_owned()])
    );
}

#[tokio::test]
async fn refused_key_is_reported() {
    let refusal = ScriptedResponse::refusal(401, "invalid_api_key", &format!("Incorrect key {KEY}"));
    let (checked, _) = checked(Some(&[]), refusal, "/v1").await;
    let message = "401 Unauthorized: Incorrect key ***".to_owned();
    assert_eq!(checked, Err(ModelCheckError::KeyRefused { message }));
}

#[tokio::test]
async fn missing_v1_suffix_is_suggested() {
    let (checked, _) = checked(Some(&["m-1"]), not_found(), "").await;
    let Err(ModelCheckError::WrongAddress {
        better: Some(better), ..
    }) = checked
    else {
        panic!("a working address should be found: {checked:?}");
    };
    assert!(better.to_string().ends_with("/v1"), "{better}");
}

#[tokio::test]
async fn unreachable_server_is_reported() {
    let (_reserved, url) = closed_port();
    let checked = check(&endpoint(&url), &["m-1"], &trial()).await.unwrap();
    assert!(
        matches!(checked, Err(ModelCheckError::Unreachable { .. })),
        "{checked:?}"
    );
}

#[tokio::test]
async fn suffix_check_outlasts_transient_errors() {
    let failure = ScriptedResponse::refusal(500, "", "internal error");
    let server = ModelServer::in_sequence([busy(), failure, ScriptedResponse::text("Hi")]);
    let models = ["ignores-suffix"];
    server.set_models(&models);
    let settings = TrialSettings {
        kind: CallKind::Completion {
            stop: Vec::new(),
            suffix: Some(" word".repeat(64)),
        },
        delivery: DeliveryMode::Whole,
        ..trial()
    };

    let checked = check(&endpoint(&server.url()), &models, &settings).await.unwrap();

    assert!(
        matches!(checked, Err(ModelCheckError::NoSuffix { .. })),
        "{checked:?}"
    );
    assert_eq!(server.calls_n(), 3);
}

#[tokio::test]
async fn every_api_reports_the_model_of_its_answer() {
    let server = ModelServer::in_sequence([ScriptedResponse::text("Hi")]);
    for api in [ApiFormat::Chat, ApiFormat::Responses, ApiFormat::Messages] {
        let endpoint = Endpoint {
            api,
            ..endpoint(&server.url())
        };
        let models = ModelClients::new(vec![endpoint], call_options()).unwrap();
        let reply = models.get("test").unwrap().call(&ask()).await.unwrap();
        assert_eq!(reply.answered_by.unwrap().model, "m-1", "{api}");
    }
}

/// Returns the name of the model that answers, or the error.
async fn identified(server: &ModelServer, settings: &TrialSettings) -> Result<String, String> {
    match identify(&endpoint(&server.url()), "m-1", settings).await.unwrap() {
        Ok(reported) => Ok(reported.model),
        Err(error) => Err(error.to_string()),
    }
}

#[tokio::test]
async fn identifying_call_adapts_and_leaves_room_for_reasoning() {
    for too_few in ["the model output limit was reached", "expected a value >= 2000"] {
        let server =
            ModelServer::start(
                move |request| match request.body["max_completion_tokens"].as_u64() {
                    None => ScriptedResponse::refusal(400, "", "'max_tokens' is not supported"),
                    Some(..2_000) => ScriptedResponse::refusal(400, "", too_few),
                    Some(_) => ScriptedResponse::text("Hello"),
                },
            );

        assert_eq!(identified(&server, &trial()).await.unwrap(), "m-1");
        assert_eq!(server.calls_n(), 3);
    }
}

#[tokio::test]
async fn identifying_call_has_the_runs_options_and_delivery() {
    for delivery in [DeliveryMode::Stream, DeliveryMode::Whole] {
        let server = ModelServer::in_sequence([ScriptedResponse::text("Hello")]);
        let options = r#"{"user": "lab"}"#.to_owned();
        identified(
            &server,
            &TrialSettings {
                options,
                delivery,
                ..trial()
            },
        )
        .await
        .unwrap();

        let [request] = &server.requests()[..] else {
            panic!("one call should be enough");
        };
        assert_eq!(request.body["user"], "lab");
        assert_eq!(request.is_stream(), delivery == DeliveryMode::Stream);
    }
}

#[tokio::test]
async fn identifying_call_drops_options_that_need_another_prompt() {
    let server = ModelServer::start(|request| match request.body.get("response_format") {
        Some(_) => ScriptedResponse::refusal(400, "", "the messages must ask for JSON"),
        None => ScriptedResponse::text("Hello"),
    });
    let options = r#"{"response_format": {"type": "json_object"}}"#.to_owned();

    assert_eq!(
        identified(&server, &TrialSettings { options, ..trial() })
            .await
            .unwrap(),
        "m-1"
    );
}

#[tokio::test]
async fn identifying_call_outlasts_a_busy_moment() {
    let server = ModelServer::in_sequence([busy(), busy(), ScriptedResponse::text("Hello")]);
    assert_eq!(identified(&server, &trial()).await.unwrap(), "m-1");
}

#[tokio::test]
async fn failed_identification_shows_the_servers_error() {
    let server = ModelServer::in_sequence([ScriptedResponse::refusal(
        400,
        "",
        &format!("{KEY} needs a project"),
    )]);
    assert_eq!(
        identified(&server, &trial()).await.unwrap_err(),
        "400 Bad Request: *** needs a project"
    );
}

#[tokio::test]
async fn answer_names_its_model_also_if_it_is_streamed_unasked() {
    let last = json!({"model": "m-01", "choices": [{"delta": {}, "finish_reason": "stop"}]});
    let events = format!("data: {{\"model\": \"\"}}\n\ndata: {last}\n\ndata: [DONE]\n\n");
    let server = ModelServer::in_sequence([stream(&events)]);

    let delivery = DeliveryMode::Whole;
    assert_eq!(
        identified(&server, &TrialSettings { delivery, ..trial() })
            .await
            .unwrap(),
        "m-01"
    );
}

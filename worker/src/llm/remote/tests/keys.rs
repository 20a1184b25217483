//! Tests of keys that a server refuses, and that no message shows.

use roundhouse_proto::KeyRefusalCause;

use super::*;

#[tokio::test]
async fn key_is_redacted_when_server_rejects_it() {
    for (code, word, status) in [
        (401, "invalid_api_key", "401 Unauthorized"),
        (402, "unknown_error", "402 Payment Required"),
        (403, "forbidden", "403 Forbidden"),
        (429, "insufficient_quota", "429 Too Many Requests"),
    ] {
        let called = call([ScriptedResponse::refusal(code, word, &format!("not with {KEY}"))]).await;
        let reason = format!("{status}: not with ***");
        let cause = if code == 402 {
            KeyRefusalCause::Credit
        } else {
            KeyRefusalCause::Key
        };
        let refusal = KeyRefusal { cause, reason };
        assert_eq!(
            called.result,
            Err(SessionInterruption::KeyRefused {
                refusal,
                unaccounted: 0
            }
            .into())
        );
        assert_eq!(called.server.calls_n(), 1);
    }
}

#[tokio::test]
async fn authentication_error_mentions_the_missing_key() {
    let server = ModelServer::in_sequence([ScriptedResponse::refusal(401, "", "who are you?")]);
    let endpoint = Endpoint {
        key: None,
        ..endpoint(&server.url())
    };
    let models = ModelClients::new(vec![endpoint], call_options()).unwrap();
    let reason = "401 Unauthorized: who are you? (this worker has no key for it)".to_owned();
    assert_eq!(models.get("test").unwrap().call(&ask()).await, refused(reason, 0));
    assert_eq!(server.requests()[0].headers.get("authorization"), None);
}

#[tokio::test]
async fn disabling_an_endpoint_stops_all_calls() {
    let retries = RetryLimits {
        wait_first: Duration::from_secs(3_600),
        wait_max: Duration::from_secs(3_600),
        waited_max: Duration::from_secs(36_000),
        call_max: Duration::from_secs(36_000),
        ..RETRIES
    };
    let server = ModelServer::in_sequence([busy()]);
    let model = model(
        &server.url(),
        CallOptions {
            retries,
            ..call_options()
        },
    );
    let waiting = tokio::spawn({
        let model = Arc::clone(&model);
        async move { model.call(&ask()).await }
    });
    while server.calls_n() == 0 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert!(model.disable(&KeyRefusal::new(KeyRefusalCause::Key, "401 Unauthorized")));
    assert!(!model.disable(&KeyRefusal::new(KeyRefusalCause::Key, "another reason")));
    let refused = refused("401 Unauthorized".to_owned(), 0);
    assert_eq!(waiting.await.unwrap(), refused);
    assert_eq!(model.call(&ask()).await, refused);
    assert_eq!(server.calls_n(), 1);
}

#[test]
fn debug_output_omits_the_key() {
    let model = model("http://127.0.0.1:1", call_options());
    assert!(!format!("{model:?}").contains(KEY));
}

//! Tests of how the size of Ollama's context is read and compared.

use std::sync::Weak;

use super::*;

fn set_context(server: &ModelServer, tokens: u64) {
    server.set_model_entries(&[json!({"id": "m", "name": "m:latest", "context_length": tokens})]);
}

#[tokio::test]
async fn restarted_server_loads_the_model_to_show_its_context() {
    let server = Arc::new_cyclic(|server: &Weak<ModelServer>| {
        let server = Weak::clone(server);
        ModelServer::start(move |_| {
            set_context(&server.upgrade().unwrap(), 8_192);
            ScriptedResponse::text("Hello.")
        })
    });
    server.set_models(&["m"]);
    let model = model(&server.url(), call_options());
    let call = ModelCall {
        model: "m".to_owned(),
        ..ask()
    };

    assert_eq!(model.require_larger_context(&call, 4_096).await, Ok(()));

    let too_small = SessionInterruption::SmallContext {
        tokens: 8_192,
        unaccounted: 0,
    };
    assert_eq!(model.require_larger_context(&call, 8_192).await, Err(too_small));
    assert_eq!(server.calls_n(), 1);
}

#[tokio::test]
async fn answer_that_stops_at_the_end_of_the_context_has_outgrown_it() {
    let server = ModelServer::start(|_| ScriptedResponse::text("unused"));
    set_context(&server, 4_096);
    let model = model(&server.url(), call_options());
    let call = ModelCall {
        model: "m".to_owned(),
        ..ask()
    };

    for (max_tokens, finish, spoiling) in [
        (4_096, FinishReason::Length, Some(4_096)),
        (4_096, FinishReason::Stop, None),
        (3_896, FinishReason::Length, None),
    ] {
        let usage = Usage {
            input: 200,
            output: 3_896,
            ..Usage::NONE
        };
        let mut reply = ModelReply {
            usage: Some(usage),
            finish,
            ..ModelReply::from_text("So".to_owned())
        };

        model
            .note_small_context(&call.with_limit(max_tokens), &mut reply)
            .await;

        assert_eq!(reply.spoiling_context(), spoiling, "{max_tokens} {finish:?}");
    }
}

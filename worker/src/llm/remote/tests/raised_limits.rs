//! Tests what becomes of a token limit that the run has raised, at vendors that count or divide the whole limit.

use roundhouse_proto::TokenBound;

use super::*;
use crate::llm::answers::{AnswerCache, CachingModel};
use crate::llm::reasoning::LimitRange;

const LOW: u32 = 4_096;
const FORMER: u32 = 32_768;
const HIGH: u32 = 131_072;

/// Returns a call that has the high limit, and would have `low` if its model did not reason.
fn raised_from(low: u32) -> ModelCall {
    ModelCall {
        limit_range: Some(LimitRange::new(low, HIGH)),
        ..ask().with_limit(HIGH)
    }
}

fn over_quota() -> ScriptedResponse {
    ScriptedResponse::refusal(429, "429", "The calls have exceeded token rate limit.")
}

/// Starts a server that sends `refusal` for a limit above `tokens_max`.
fn allowing(tokens_max: u64, refusal: fn() -> ScriptedResponse) -> ModelServer {
    ModelServer::start(move |request| {
        if request.token_limit() > Some(tokens_max) {
            return refusal();
        }
        ScriptedResponse::text("yes")
    })
}

fn with_cache<'a>(model: &'a RemoteModel, answers: &'a AnswerCache) -> impl LanguageModel + 'a {
    CachingModel {
        model: GatedModel { model, gate: () },
        answers,
        origin: "lab",
        weights: ReportedModel::default(),
        checkpoint: None,
        context_tokens: None,
        sample: 0,
        outgrown_context: None,
        skip_cached_answers: false,
    }
}

fn cut_off() -> ScriptedResponse {
    ScriptedResponse::Reply(Scripted::text("Hm. ".repeat(2_000)).with_finish("length"))
}

fn limits_sent(server: &ModelServer) -> Vec<u32> {
    let requests = server.requests().into_iter();
    requests
        .map(|request| request.token_limit().unwrap() as u32)
        .collect()
}

#[tokio::test]
async fn lasting_quota_lowers_the_limit_for_further_calls_too() {
    let server = allowing(100_000, over_quota);
    let client = model(&server.url(), call_options());

    for _ in 0..2 {
        let reply = client.call(&raised_from(FORMER)).await.unwrap();
        assert_eq!(
            reply.remarks,
            [Remark::LoweredToFit {
                bound: TokenBound::Quota
            }]
        );
    }
    assert_eq!(limits_sent(&server), [HIGH, HIGH, HIGH, 65_536, 65_536]);
}

#[tokio::test]
async fn wait_of_a_day_lowers_the_limit_at_once() {
    let server = allowing(30_000, || over_quota().with_header("Retry-After", "86400"));

    model(&server.url(), call_options())
        .call(&raised_from(LOW))
        .await
        .unwrap();
    assert_eq!(limits_sent(&server), [HIGH, 65_536, FORMER, 16_384]);
}

#[tokio::test]
async fn busy_quota_never_lowers_an_accepted_limit() {
    let yes = || ScriptedResponse::text("yes");
    let server = ModelServer::in_sequence([yes(), over_quota(), over_quota(), over_quota(), yes()]);
    let client = model(&server.url(), call_options());

    for _ in 0..2 {
        client.call(&raised_from(LOW)).await.unwrap();
    }
    assert_eq!(limits_sent(&server), [HIGH; 5]);
}

#[tokio::test]
async fn quota_below_the_lowest_limit_names_the_flag() {
    let chosen_by_user = ask().with_limit(HIGH);
    for (call, lowest) in [(raised_from(FORMER), FORMER), (chosen_by_user, HIGH)] {
        let server = allowing(30_000, over_quota);

        let error = model(&server.url(), call_options())
            .call(&call)
            .await
            .unwrap_err();
        assert!(error.to_string().contains("a lower `--max-tokens`"), "{error}");
        assert_eq!(limits_sent(&server).last(), Some(&lowest));
    }
}

#[tokio::test]
async fn credit_lowers_the_limit_no_further_than_the_former_one() {
    let server = allowing(20_000, || {
        ScriptedResponse::refusal(402, "402", "You can only afford 20000.")
    });
    let client = model(&server.url(), call_options());

    client.call(&raised_from(LOW)).await.unwrap();
    let error = client.call(&raised_from(FORMER)).await.unwrap_err();
    assert!(
        matches!(
            error,
            CallError::Interrupted(SessionInterruption::KeyRefused { .. })
        ),
        "{error}"
    );
    assert_eq!(limits_sent(&server), [HIGH, 18_000, HIGH]);
}

#[tokio::test]
async fn gateways_hold_on_the_credit_lowers_the_limit() {
    let server = allowing(20_000, || {
        let message = "token quota is not enough, token remain quota: $0.20, need quota: $1.31";
        ScriptedResponse::refusal(403, "pre_consume_token_quota_failed", message)
    });
    let client = model(&server.url(), call_options());

    client.call(&raised_from(LOW)).await.unwrap();
    assert_eq!(limits_sent(&server), [HIGH, 65_536, FORMER, 16_384]);

    let error = client.call(&raised_from(FORMER)).await.unwrap_err();
    assert!(error.to_string().contains("limit of 32,768 tokens"), "{error}");
}

#[tokio::test]
async fn credit_that_runs_out_never_lowers_an_accepted_limit() {
    let no_credit = ScriptedResponse::refusal(402, "402", "Insufficient Balance");
    let server = ModelServer::in_sequence([ScriptedResponse::text("yes"), no_credit]);
    let client = model(&server.url(), call_options());

    client.call(&raised_from(LOW)).await.unwrap();
    let error = client.call(&raised_from(LOW)).await.unwrap_err();

    assert_eq!(
        error.to_string(),
        "the endpoint refuses the key: 402 Payment Required: Insufficient Balance"
    );
    assert_eq!(limits_sent(&server), [HIGH; 2]);
}

#[tokio::test]
async fn several_answers_may_exceed_the_limit_together() {
    let server = ModelServer::start(|_| ScriptedResponse::text("Hm. ".repeat(10_000)));
    let client = model(&server.url(), call_options());

    for (options, is_exceeded) in [(r#"{"n": 3}"#, false), ("", true)] {
        let call = ModelCall {
            options: options.to_owned(),
            ..ask()
        };
        let reply = client.call(&call).await.unwrap();
        assert_eq!(reply.remarks.contains(&Remark::ExceededLimit), is_exceeded);
    }
}

#[test]
fn thinking_budget_does_not_grow_with_a_raised_limit() {
    let endpoint = Endpoint {
        api: ApiFormat::Messages,
        ..endpoint("http://127.0.0.1/v1")
    };
    let budget_of = |mut call: ModelCall| {
        call.options = r#"{"reasoning_effort": "medium"}"#.to_owned();
        let mut request = request::ModelRequest::new(&endpoint, &call, DeliveryMode::Stream);
        request.leave_out(adaptation::OptionalParameter::AdaptiveThinking);
        request.body()["thinking"]["budget_tokens"].clone()
    };

    assert_eq!(budget_of(raised_from(LOW)), LOW / 2);
    assert_eq!(budget_of(raised_from(FORMER)), FORMER / 2);
    assert_eq!(budget_of(ask().with_limit(HIGH)), HIGH / 2);
}

#[tokio::test]
async fn cached_repeat_under_the_former_rule_is_not_drawn_again() {
    let server = ModelServer::start(|_| cut_off());
    let client = model(&server.url(), call_options());
    let dir = tempfile::tempdir().unwrap();
    let answers = AnswerCache::open(dir.path()).unwrap();
    let caching = with_cache(&client, &answers);
    let former_repeat = ModelCall {
        ask: 1,
        ..ask().with_limit(FORMER)
    };
    caching.call(&former_repeat).await.unwrap();

    for limit in [LOW, HIGH] {
        let reply = caching.call(&raised_from(LOW).with_limit(limit)).await.unwrap();
        assert!(
            reply.reused && Remark::texts(&reply.remarks).concat().contains("earlier release"),
            "{reply:?}"
        );
    }

    // A limit that the user has chosen passes nothing on to a comparison that has checked its model.
    caching.call(&ask().with_limit(FORMER)).await.unwrap();
    caching.call(&raised_from(FORMER)).await.unwrap();
    assert_eq!(limits_sent(&server), [FORMER, FORMER, HIGH]);
}

#[tokio::test]
async fn answer_that_a_quota_has_cut_off_is_not_drawn_again() {
    let server = ModelServer::in_sequence([over_quota().with_header("Retry-After", "86400"), cut_off()]);
    let client = model(&server.url(), call_options());
    let dir = tempfile::tempdir().unwrap();
    let answers = AnswerCache::open(dir.path()).unwrap();

    for is_cached in [false, true] {
        let reply = with_cache(&client, &answers)
            .call(&raised_from(LOW))
            .await
            .unwrap();
        assert_eq!(
            Remark::texts(&reply.remarks).concat().contains("`--answers`"),
            is_cached
        );
    }
    assert_eq!(limits_sent(&server), [HIGH, 65_536]);
}

#[tokio::test]
async fn rejection_without_a_reason_lowers_only_a_raised_limit() {
    let rejection = || ScriptedResponse::refusal(400, "invalid_request", "Bad request.");

    let server = allowing(40_000, rejection);
    let reply = model(&server.url(), call_options())
        .call(&raised_from(LOW))
        .await
        .unwrap();
    let bound = TokenBound::Unknown;
    assert_eq!(reply.remarks, [Remark::LoweredToFit { bound }]);
    assert_eq!(limits_sent(&server), [HIGH, HIGH, 65_536, FORMER]);

    for (call, sent) in [
        (raised_from(FORMER), &[HIGH, HIGH, 65_536, FORMER][..]),
        (ask().with_limit(HIGH), &[HIGH]),
    ] {
        let server = allowing(0, rejection);
        assert!(model(&server.url(), call_options()).call(&call).await.is_err());
        assert_eq!(limits_sent(&server), sent);
    }
}

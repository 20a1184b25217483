//! What is found out of a server before a run asks it.

use super::*;
use crate::llm::models::check;
use crate::llm::remote::Unfit;

/// What comes of checking a server that lists these models, and answers like that.
async fn checked(listed: Option<&[&str]>, answer: Answer, path: &str) -> (Result<(), Unfit>, usize) {
    let server = ModelServer::in_turn([answer]);
    if let Some(listed) = listed {
        server.lists(listed);
    }
    let url = server.url().replace("/v1", path);
    let checked = check(&endpoint(&url), &["m-1"], &ask().kind).await.unwrap();
    (checked, server.calls_n())
}

fn not_found() -> Answer {
    Answer::refusal(404, "", "Not Found")
}

#[tokio::test]
async fn model_that_the_server_lists_is_asked_nothing() {
    let refusal = || Answer::refusal(400, "", "no");
    assert_eq!(checked(Some(&["a", "m-1"]), refusal(), "/v1").await, (Ok(()), 0));
    assert_eq!(
        checked(Some(&["m-1:latest"]), refusal(), "/v1").await,
        (Ok(()), 0)
    );
}

#[tokio::test]
async fn list_without_the_model_refuses_nothing_that_the_server_answers() {
    assert_eq!(
        checked(Some(&["a"]), Answer::text("Hi"), "/v1").await,
        (Ok(()), 1)
    );
    // A refusal of this one request says nothing of the run's.
    let refusal = Answer::refusal(400, "unsupported_parameter", "'max_tokens' is not supported");
    assert_eq!(checked(Some(&["a"]), refusal, "/v1").await, (Ok(()), 1));
    assert_eq!(checked(Some(&["a"]), busy(), "/v1").await, (Ok(()), 1));
}

#[tokio::test]
async fn model_that_the_server_does_not_have_is_reported_with_those_that_it_has() {
    let refusal = Answer::refusal(404, "model_not_found", "The model `m-1` does not exist");
    let (checked, _) = checked(Some(&["a", "b"]), refusal, "/v1").await;
    let Err(Unfit::NoSuchModel { model, offered, .. }) = checked else {
        panic!("it has no such model: {checked:?}");
    };
    assert_eq!(
        (model.as_str(), offered),
        ("m-1", vec!["a".to_owned(), "b".to_owned()])
    );
}

#[tokio::test]
async fn refused_key_is_reported() {
    let refusal = Answer::refusal(401, "invalid_api_key", &format!("Incorrect key {KEY}"));
    let (checked, _) = checked(Some(&[]), refusal, "/v1").await;
    let said = "401 Unauthorized: Incorrect key ***".to_owned();
    assert_eq!(checked, Err(Unfit::KeyRefused { said }));
}

#[tokio::test]
async fn address_without_its_version_is_reported_with_the_one_that_has_it() {
    let (checked, _) = checked(Some(&["m-1"]), not_found(), "").await;
    let Err(Unfit::WrongAddress {
        better: Some(better), ..
    }) = checked
    else {
        panic!("there is an address that works: {checked:?}");
    };
    assert!(better.to_string().ends_with("/v1"), "{better}");
}

#[tokio::test]
async fn server_that_is_not_there_is_reported() {
    let (_reserved, url) = closed_port();
    let checked = check(&endpoint(&url), &["m-1"], &ask().kind).await.unwrap();
    assert!(matches!(checked, Err(Unfit::Unreachable { .. })), "{checked:?}");
}

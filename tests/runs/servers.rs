//! Tests that a run checks its model server before starting, and keeps using that server when resumed.

use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::{ProcessOutput, TestDir, coordinator};

fn echo_program_server() -> ModelServer {
    ModelServer::in_sequence([ScriptedResponse::text("```python\nprint(input())\n```")])
}

/// Runs three bundled problems with the given flags and one reply per problem.
fn run(place: &TestDir, flags: &[&str]) -> ProcessOutput {
    let usual = [
        "run",
        "--lang",
        "en",
        "--method",
        "direct",
        "--sequential",
        "--limit",
        "3",
    ];
    let problems = roundhouse_tests::workspace().join("proto/dataset/bundled/problems.jsonl");
    let problems = ["--problems", problems.to_str().unwrap()];
    place.coordinator(&[&usual[..], &problems, flags].concat())
}

#[test]
fn unusable_server_prevents_run_from_being_created() {
    let server = ModelServer::in_sequence([ScriptedResponse::refusal(
        404,
        "model_not_found",
        "The model `m` does not exist",
    )]);
    server.set_models(&["other"]);
    let gone = echo_program_server().url();
    let versioned = ModelServer::in_sequence([ScriptedResponse::refusal(404, "", "Not Found")]);
    versioned.set_models(&["m"]);
    for (url, message, hint) in [
        (
            server.url(),
            "does not have the model `m`",
            "the server offers `other`".to_owned(),
        ),
        (
            gone,
            "cannot be reached: Connection refused",
            "start the server".to_owned(),
        ),
        (
            versioned.url().replace("/v1", ""),
            "no chat completions at this address",
            format!("--base-url {}", versioned.url()),
        ),
    ] {
        let place = TestDir::new();
        let ran = run(&place, &["--model", "m", "--base-url", &url]);
        assert_eq!(ran.code, Some(2), "{}", ran.stderr);
        assert!(
            ran.stderr.contains(message) && ran.stderr.contains(&hint),
            "{}",
            ran.stderr
        );
        assert_eq!(place.entries(), Vec::<String>::new());
    }
}

#[test]
fn resume_ignores_server_and_key_in_environment() {
    let (server, other) = (echo_program_server(), echo_program_server());
    let place = TestDir::new();
    let url = server.url();
    let ran = run(
        &place,
        &["--model", "m", "--base-url", &url, "--budget-tokens", "1"],
    );
    assert_eq!(ran.code, Some(3), "{}", ran.stderr);
    assert!(
        ran.stderr
            .contains(&format!(" --base-url {url} --budget-tokens MORE`")),
        "{}",
        ran.stderr
    );
    let asked = server.calls_n();
    assert!((1..3).contains(&asked), "{asked}");

    let run_dir = place.run_dir();
    let resumed = place
        .command(&coordinator())
        .args(["run", "--budget-tokens", "1000000", "--resume"])
        .arg(&run_dir)
        .env("OPENAI_BASE_URL", other.url())
        .env("OPENAI_API_KEY", "sk-of-another-server")
        .output();
    let resumed = ProcessOutput::of(resumed.unwrap());
    assert_eq!(resumed.code, Some(0), "{}", resumed.stderr);
    assert_eq!((server.calls_n(), other.calls_n()), (3, 0));
    let has_key =
        |request: &roundhouse_tests::model_server::Request| request.headers.contains_key("authorization");
    assert!(!server.requests().iter().any(has_key));
}

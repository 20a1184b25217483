//! Tests of methods whose calls take longer than their clients wait.

use std::fs;
use std::path::Path;
use std::time::Duration;

use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::{TestDir, wait_until};

use super::sdk::place_with_sdk;
use super::{RIGHT, place_with, prompts, run};

/// Defines `impatient`, which crashes unless its reply is stored already.
const IMPATIENT: &str = "
import threading, time
def impatient(prompt):
    if not os.path.exists(f'{prompt}.called'):
        with open(f'{prompt}.pid', 'w') as file: file.write(str(os.getpid()))
        threading.Thread(target=ask, args=[prompt], daemon=True).start()
        while not os.path.exists(f'{prompt}.called'): time.sleep(0.01)
        raise TimeoutError
    return ask(prompt)
";

/// Starts a server that answers only after the method has crashed.
fn late_server(place: &TestDir) -> ModelServer {
    let dir = place.path().to_owned();
    ModelServer::start(move |request| {
        let file = dir.join(request.prompt());
        let pid = fs::read_to_string(file.with_extension("pid")).unwrap();
        fs::write(file.with_extension("called"), "").unwrap();

        wait_until("the method has ended", || !Path::new("/proc").join(&pid).exists());
        ScriptedResponse::text(RIGHT)
    })
}

#[test]
fn timeouts_in_a_row_are_paid_for_once() {
    let place = place_with(&format!(
        "{IMPATIENT}print([impatient(prompt) for prompt in 'abcd'][-1])"
    ));
    let server = late_server(&place);

    run(&place, &server, &["--fail-under", "100"], 0);
    assert_eq!(prompts(&server), ["a", "b", "c", "d"]);
}

#[test]
fn changing_requests_get_only_one_restart() {
    let place = place_with(&format!("{IMPATIENT}impatient(str(os.getpid()))"));
    let server = late_server(&place);

    run(&place, &server, &[], 3);

    // The sample is lost and no crash, so the run repeats it three times, each without a restart.
    assert_eq!(server.calls_n(), 2 + 3);
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the delay is the input of this test")]
fn openai_client_outlasts_its_timeout() {
    let Some(place) = place_with_sdk("tests/runs/methods/long_calls.py") else {
        return;
    };
    let server = ModelServer::start(|request| {
        let is_refused = request.prompt().starts_with("refused");
        // A refused call is repeated with lower limits, which need not be slow again.
        if !is_refused || request.token_limit() == Some(1_000) {
            std::thread::sleep(Duration::from_secs(5));
        }

        if is_refused {
            ScriptedResponse::refusal(400, "context_length_exceeded", "The prompt is too long.")
        } else {
            ScriptedResponse::text(RIGHT)
        }
    });

    run(
        &place,
        &server,
        &["--max-tokens", "1000", "--fail-under", "100"],
        0,
    );
    let mut answered = prompts(&server);
    answered.retain(|prompt| !prompt.starts_with("refused"));
    assert_eq!(answered.len(), 3);
}

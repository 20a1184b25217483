//! Tests endpoints that reject an API key or do not support a parameter.

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::ModelServer;
use roundhouse_tests::model_server::sessions::Sessions;
use roundhouse_tests::model_server::{Request, ScriptedResponse};
use roundhouse_tests::run_outcome::run_outcome;
use roundhouse_tests::{assert_has, json, wait_until};

use super::{KEY, assert_code, run_dir, text_of, write_sums};

/// Returns a handler that answers requests that carry the correct API key, and rejects all others.
fn with_key(sessions: Sessions) -> impl Fn(&Request) -> ScriptedResponse + Send + Sync + 'static {
    move |request| match request.key() {
        Some(key) if key == KEY.1 => sessions.answer(request),
        _ => ScriptedResponse::refusal(401, "invalid_api_key", "Incorrect API key provided"),
    }
}

fn sums(fleet: &Fleet, n: usize) -> (String, Sessions) {
    let path = write_sums(&fleet.place, n);
    let sessions = Sessions::of_jsonl(&path);
    (path.to_str().unwrap().to_owned(), sessions)
}

fn gen_flags(server: &ModelServer) -> [String; 6] {
    let endpoint = format!("openai={}", server.url());
    ["--role", "gen", "--slots", "2", "--endpoint", &endpoint].map(str::to_owned)
}

fn join_gen(fleet: &mut Fleet, server: &ModelServer, key: &str) -> usize {
    let flags = gen_flags(server);
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    fleet.join(&flags, &[(KEY.0, key)])
}

#[test]
fn jobs_move_to_another_worker_after_key_rejection() {
    let mut fleet = Fleet::start();
    let (problems, sessions) = sums(&fleet, 6);
    let server = ModelServer::start(with_key(sessions));
    let refused = join_gen(&mut fleet, &server, "sk-wrong");
    fleet.join(&["--role", "eval", "--slots", "2"], &[]);
    let mut submit = fleet.spawn_client(
        "submit",
        &["submit", "--problems", &problems, "--model", "m", "--wait"],
    );
    wait_until("the worker is unusable", || {
        fleet.worker_output(refused).contains("refuses the key")
    });
    join_gen(&mut fleet, &server, KEY.1);
    assert!(
        submit.wait().unwrap().success(),
        "{}",
        text_of(&fleet, "submit.err")
    );
    assert_eq!(run_outcome(&run_dir(&fleet)).len(), 6);
    let summary = json(&run_dir(&fleet).join("summary.json"));
    assert_eq!(summary["summary"]["errors"], 0);
    let workers = fleet.client(&["workers"]);
    assert!(workers.stdout.contains("401"), "{}", workers.stdout);
    assert!(!workers.stdout.contains("sk-"), "{}", workers.stdout);
}

#[test]
fn run_pauses_until_worker_with_valid_key_joins() {
    let mut fleet = Fleet::start();
    let (problems, sessions) = sums(&fleet, 4);
    let server = ModelServer::start(with_key(sessions));
    join_gen(&mut fleet, &server, "sk-wrong");
    fleet.join(&["--role", "eval", "--slots", "2"], &[]);
    let flags = ["submit", "--problems", &problems, "--model", "m", "--wait"];
    let paused = fleet.client(&flags);
    assert_code(&paused, 3);
    assert!(paused.stderr.contains("paused"), "{}", paused.stderr);
    assert!(
        paused.stderr.contains("worker join --role gen"),
        "{}",
        paused.stderr
    );
    let summary = json(&run_dir(&fleet).join("summary.json"));
    let status = summary["summary"]["status"].as_str().unwrap();
    assert!(status.starts_with("incomplete (paused: "), "{status}");

    join_gen(&mut fleet, &server, KEY.1);
    wait_until("the run resumes automatically", || {
        !fleet.client(&["status", "last"]).stdout.contains("paused")
    });
    let finished = fleet.client(&flags);
    assert_code(&finished, 0);
    assert_eq!(run_outcome(&run_dir(&fleet)).len(), 4);
}

#[test]
fn hints_name_the_variable_that_a_worker_reads() {
    let mut fleet = Fleet::start();
    let (problems, sessions) = sums(&fleet, 1);
    let server = ModelServer::start(with_key(sessions));
    let replica = format!("deepseek/1={}", server.url());
    let generation = ["--role", "gen", "--slots", "1", "--endpoint", &replica];
    let keyless = fleet.join(&generation, &[]);
    fleet.join(&["--role", "eval", "--slots", "1"], &[]);

    let paused = fleet.client(&["submit", "--problems", &problems, "--model", "m", "--wait"]);
    assert_code(&paused, 3);
    assert_has(&paused.stderr, "give it a working key in `DEEPSEEK_API_KEY`");
    let hint =
        "hint: restart this worker with a key in `DEEPSEEK_API_KEY`, or with `--api-key-file deepseek=FILE`";
    wait_until("the worker prints its hint", || {
        fleet.worker_output(keyless).contains(hint)
    });

    fleet.join(&generation, &[("DEEPSEEK_API_KEY", KEY.1)]);
    wait_until("the run is complete", || fleet.runs()[0]["state"] == "complete");
}

#[test]
fn worker_for_messages_asks_for_the_key_of_anthropic() {
    let mut fleet = Fleet::start();
    let worker = fleet.join(&["--role", "gen", "--api", "messages"], &[]);

    wait_until("the worker has joined", || {
        fleet.worker_output(worker).contains("joined")
    });
    assert_has(
        &fleet.worker_output(worker),
        "hint: set `ANTHROPIC_API_KEY`, or `OPENAI_BASE_URL`",
    );
}

#[test]
fn unsupported_parameters_are_detected_and_recorded() {
    let mut fleet = Fleet::start();
    let (problems, sessions) = sums(&fleet, 3);
    let server = ModelServer::start(move |request| {
        let unknown = |name: &str, way: &str| {
            let message = format!("Unsupported parameter: '{name}' is not supported with this model.{way}");
            ScriptedResponse::refusal(400, "unsupported_parameter", &message)
        };
        if request.body.get("max_tokens").is_some() {
            unknown("max_tokens", " Use 'max_completion_tokens' instead.")
        } else if request.body.get("temperature").is_some() {
            unknown("temperature", "")
        } else {
            sessions.answer(request)
        }
    });
    join_gen(&mut fleet, &server, KEY.1);
    fleet.join(&["--role", "eval", "--slots", "2"], &[]);
    let ran = fleet.client(&["submit", "--problems", &problems, "--model", "m", "--wait"]);
    assert_code(&ran, 0);
    let summary = json(&run_dir(&fleet).join("summary.json"));
    let remarks = summary["summary"]["provenance"]["remarks"].to_string();
    assert!(remarks.contains("max_completion_tokens"), "{remarks}");
    assert!(remarks.contains("`temperature` is left out"), "{remarks}");
    assert_eq!(summary["summary"]["provenance"]["endpoint"], "openai");
    let warning_count = ran.stderr.matches("`temperature` is left out").count();
    assert_eq!(warning_count, 1, "{}", ran.stderr);
}

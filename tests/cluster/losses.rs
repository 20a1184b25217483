//! Kills a fleet's processes with `kill -9`. Programs, verdicts and token counts must stay the same, and only in-flight
//! calls may be billed twice.

use std::fs;
use std::path::PathBuf;
use std::sync::OnceLock;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::sessions::answering_sessions;
use roundhouse_tests::model_server::{ModelServer, ScriptedResponse, Tokens};
use roundhouse_tests::run_outcome::{RunOutcome, assert_calls_are_unique, run_outcome};
use roundhouse_tests::{json, wait_until};

use super::{KEY, assert_code, run_dir, text_of};

pub(super) const SUBMIT: [&str; 6] = ["submit", "--model", "m", "--limit", "8", "--wait"];

/// Returns the path of the bundled problems. The path must be passed explicitly, because only the offline model uses
/// these problems by default.
pub(super) fn bundled() -> String {
    let path: PathBuf = roundhouse_tests::workspace().join("proto/dataset/bundled/problems.jsonl");
    path.to_str().unwrap().to_owned()
}

pub(super) fn join(fleet: &mut Fleet, server: &ModelServer) -> (usize, usize) {
    let endpoint = format!("openai={}", server.url());
    let generation = fleet.join(
        &["--role", "gen", "--slots", "4", "--endpoint", &endpoint],
        &[KEY],
    );
    let evaluation = fleet.join(&["--role", "eval", "--slots", "2"], &[]);
    (generation, evaluation)
}

fn usage(fleet: &Fleet) -> serde_json::Value {
    json(&run_dir(fleet).join("summary.json"))["summary"]["token_usage"].clone()
}

/// Returns the outcome of a run without faults, which all tests share.
pub(super) fn undisturbed() -> (Vec<RunOutcome>, Tokens) {
    static OUTCOME: OnceLock<(Vec<RunOutcome>, Tokens)> = OnceLock::new();
    OUTCOME.get_or_init(run_undisturbed).clone()
}

fn run_undisturbed() -> (Vec<RunOutcome>, Tokens) {
    let server = ModelServer::start(answering_sessions());
    let mut fleet = Fleet::start();
    join(&mut fleet, &server);
    let problems = bundled();
    let ran = fleet.client(&[&SUBMIT[..], &["--problems", &problems]].concat());
    assert_code(&ran, 0);
    let (usage, served) = (usage(&fleet), server.served());
    assert_eq!(server.calls_n() as u64, served.answers);
    assert_eq!(usage["calls"], served.answers);
    assert_eq!(usage["input"], served.input);
    assert_eq!(usage["cached_input"], served.cached);
    assert_eq!(usage["output"], served.output);
    assert_eq!(usage["reasoning"], served.reasoning);
    assert_eq!(usage["total"], served.input + served.output);
    assert_eq!(usage["calls_unaccounted"], 0);
    (run_outcome(&run_dir(&fleet)), served)
}

#[derive(Clone, Copy, Debug)]
enum Victim {
    Coordinator,
    Generation,
    Evaluation,
}

#[test]
fn killing_processes_loses_only_calls_in_flight() {
    let (expected, served_once) = undisturbed();
    for victim in [Victim::Coordinator, Victim::Generation, Victim::Evaluation] {
        let server = ModelServer::start(answering_sessions());
        let mut fleet = Fleet::start();
        let (generation, evaluation) = join(&mut fleet, &server);
        let problems = bundled();
        let mut submit = fleet.spawn_client("submit", &[&SUBMIT[..], &["--problems", &problems]].concat());
        wait_until("a third of the calls are served", || {
            server.served().answers >= served_once.answers / 3
        });
        match victim {
            Victim::Coordinator => {
                fleet.kill_coordinator();
                fleet.restart_coordinator();
            }
            Victim::Generation => {
                fleet.kill_worker(generation);
                join(&mut fleet, &server);
            }
            Victim::Evaluation => {
                fleet.kill_worker(evaluation);
                join(&mut fleet, &server);
            }
        }
        let status = submit.wait().unwrap();
        assert!(status.success(), "{victim:?}: {}", text_of(&fleet, "submit.err"));
        assert_eq!(run_outcome(&run_dir(&fleet)), expected, "{victim:?}");
        assert_calls_are_unique(&run_dir(&fleet));

        let (usage, served) = (usage(&fleet), server.served());
        assert_eq!(
            usage["total"],
            served_once.input + served_once.output,
            "{victim:?}"
        );
        let unaccounted = usage["calls_unaccounted"].as_u64().unwrap();
        let paid_again = served.answers - served_once.answers;
        assert!(
            paid_again <= unaccounted && unaccounted <= 4,
            "{victim:?}: {paid_again} calls were answered twice, {unaccounted} are reported as unaccounted for"
        );
    }
}

mod sweeps {
    use super::*;

    #[test]
    fn broken_streams_and_throttling_leave_results_unchanged() {
        let (expected, served_once) = undisturbed();
        let answer = answering_sessions();
        let server = ModelServer::start(move |request| match (answer(request), request.number % 16) {
            (_, 1) => ScriptedResponse::refusal(429, "rate_limit_exceeded", "slow down")
                .with_header("retry-after-ms", "5"),
            (_, 2) => {
                ScriptedResponse::refusal(503, "overloaded", "later").with_header("retry-after-ms", "5")
            }
            (ScriptedResponse::Reply(reply), 3) => ScriptedResponse::BreakAfter { reply, bytes: 150 },
            (ScriptedResponse::Reply(reply), 4) => ScriptedResponse::NoDone(reply),
            (answer, _) => answer,
        });
        let mut fleet = Fleet::start();
        join(&mut fleet, &server);
        let problems = bundled();
        let ran = fleet.client(&[&SUBMIT[..], &["--problems", &problems]].concat());
        assert_code(&ran, 0);
        assert_eq!(run_outcome(&run_dir(&fleet)), expected);
        let (usage, broken) = (usage(&fleet), server.broken());
        assert_eq!(usage["total"], served_once.input + served_once.output);
        assert_eq!(usage["calls_unaccounted"], broken.answers);
        let report = fs::read_to_string(run_dir(&fleet).join("REPORT.txt")).unwrap();
        assert!(
            report.contains(&format!("未计入的调用: {}", broken.answers)),
            "{report}"
        );
    }
}

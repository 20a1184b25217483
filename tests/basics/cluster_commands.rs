//! Checks that the commands for controlling active runs and workers take effect immediately, and that their effects
//! survive a `kill -9` of the coordinator.

use std::fs;
use std::path::PathBuf;

use roundhouse_tests::cluster::{KEY, assert_code, run_dir, text_of, write_sums};
use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::ModelServer;
use roundhouse_tests::model_server::sessions::Sessions;
use roundhouse_tests::run_outcome::{assert_calls_are_unique, run_outcome};
use roundhouse_tests::{json, printed_command, wait_until};

/// Starts a fleet with two generation slots and two sandboxes, and a model server that solves `n` addition problems.
fn with_sums(n: usize) -> (Fleet, ModelServer, String) {
    let mut fleet = Fleet::start();
    let problems = write_sums(&fleet.place, n);
    let sessions = Sessions::of_jsonl(&problems);
    let server = ModelServer::start(move |request| sessions.answer(request));
    let endpoint = format!("openai={}", server.url());
    fleet.join(
        &[
            "--role",
            "gen",
            "--slots",
            "2",
            "--name",
            "talker",
            "--endpoint",
            &endpoint,
        ],
        &[KEY],
    );
    fleet.join(&["--role", "eval", "--slots", "2", "--name", "judge"], &[]);
    (fleet, server, problems.to_str().unwrap().to_owned())
}

fn submit(problems: &str) -> [&str; 6] {
    ["submit", "--problems", problems, "--model", "m", "--wait"]
}

#[test]
fn printed_commands_run_in_a_shell() {
    let fleet = Fleet::start_with(&["--secure"]);
    let access = fleet.place.path().join("anna's key.access");
    fs::copy(fleet.access_file("admin"), access).unwrap();
    write_sums(&fleet.place, 1);
    let shell = |line: &str| fleet.place.shell(line);
    let submit =
        "coordinator submit --problems sums.jsonl --model m --budget-tokens 5 --access \"anna's key.access\"";
    let status = shell(submit).stderr;
    assert_code(&shell(printed_command(&status, "coordinator status")), 0);
    let repeated = shell(&format!("{submit} --priority 3")).stderr;
    for start in ["coordinator resume", "coordinator priority"] {
        let line = printed_command(&repeated, start).replace("MORE", "1000");
        assert_code(&shell(&line), 0);
    }
    assert!(printed_command(&repeated, "coordinator resume").contains("--budget-tokens MORE"));
    // The coordinator writes this hint.
    let run = printed_command(&status, "coordinator status").replace("status", "runs delete");
    assert_code(
        &shell(printed_command(&shell(&run).stderr, "coordinator cancel")),
        0,
    );

    assert_code(&shell("coordinator backup b.tar.zst"), 0);
    let restored = shell("coordinator restore b.tar.zst --data-dir 'new data'").stderr;
    let revoke = printed_command(&restored, "coordinator credential").replace("NAME", "worker");
    assert_code(&shell(&revoke), 0);
}

#[test]
fn pause_survives_coordinator_restart() {
    let (mut fleet, server, problems) = with_sums(24);
    let mut watching = fleet.spawn_client("submit", &submit(&problems));
    wait_until("calls are served", || server.served().answers >= 10);
    let paused = fleet.client(&["pause", "last", "--reason", "too dear"]);
    assert_code(&paused, 0);
    assert!(
        paused.stderr.contains("`coordinator resume "),
        "{}",
        paused.stderr
    );
    assert_eq!(watching.wait().unwrap().code(), Some(3));
    let stderr = text_of(&fleet, "submit.err");
    assert!(stderr.contains("the run is paused (by "), "{stderr}");
    assert!(
        stderr.contains(": too dear)") && stderr.contains("`coordinator resume "),
        "{stderr}"
    );
    let status = |fleet: &Fleet| json(&run_dir(fleet).join("summary.json"))["summary"]["status"].to_string();
    assert!(
        status(&fleet).contains("incomplete (paused by "),
        "{}",
        status(&fleet)
    );
    let served_n = server.served().answers;

    fleet.kill_coordinator();
    fleet.restart_coordinator();
    let shown = fleet.client(&["status", "last"]);
    assert!(shown.stdout.contains("paused (by "), "{}", shown.stdout);
    let why = fleet.client(&["explain", "last", "24", "generate"]);
    assert_code(&why, 0);
    assert!(
        why.stdout
            .contains("generate:024 is waiting: the run is paused by "),
        "{}",
        why.stdout
    );
    assert_code(&fleet.client(&["pause", "last"]), 4);
    assert_eq!(
        server.served().answers,
        served_n,
        "no calls are made in the meantime"
    );

    assert_code(&fleet.client(&["resume", "last"]), 0);
    assert_code(&fleet.client(&submit(&problems)), 0);
    assert_eq!(run_outcome(&run_dir(&fleet)).len(), 24);
    assert_calls_are_unique(&run_dir(&fleet));
    let usage = &json(&run_dir(&fleet).join("summary.json"))["summary"]["token_usage"];
    assert_eq!(
        usage["calls"],
        server.served().answers,
        "no call is paid for twice"
    );
    assert_code(&fleet.client(&["resume", "last"]), 4);
    let settled = fleet.client(&["explain", "last", "evaluate:024", "--json"]);
    assert_eq!(json_of(&settled.stdout)["jobs"][0]["state"], "settled");
}

fn json_of(text: &str) -> serde_json::Value {
    serde_json::from_str(text).unwrap()
}

#[test]
fn retry_creates_new_run_with_a_parent() {
    let mut fleet = Fleet::start();
    fleet.join(&["--role", "gen,eval", "--slots", "2"], &[]);
    // The second of these problems has no known solution.
    let submit = ["submit", "--model", "reference", "--ids", "1,14", "--wait"];
    assert_code(&fleet.client(&submit), 0);
    let first = run_dir(&fleet);
    let before = fs::read(first.join("summary.json")).unwrap();
    let parent = json_of(&fleet.client(&["status", "last", "--json"]).stdout)["run"].clone();

    let retried = fleet.client(&["retry", "last", "--failed", "--json"]);
    assert_code(&retried, 0);
    let second = json_of(&retried.stdout);
    assert_eq!((&second["parent"], &second["problems_n"]), (&parent, &1.into()));
    let run = second["run"].as_str().unwrap();
    wait_until("the retry is complete", || {
        fleet.client(&["status", run]).stdout.contains("complete")
    });
    let dir = PathBuf::from(second["dir"].as_str().unwrap());
    wait_until("its summary is written", || dir.join("summary.json").is_file());
    let summary = json(&dir.join("summary.json"));
    assert_eq!(summary["summary"]["provenance"]["parent"], parent);
    assert_eq!(summary["results"].as_array().unwrap().len(), 1);
    assert_eq!(fs::read(first.join("summary.json")).unwrap(), before);
    let again = fleet.client(&["retry", parent.as_str().unwrap(), "--failed", "--json"]);
    let again = json_of(&again.stdout);
    assert_eq!(
        (&again["run"], &again["repeated"]),
        (&second["run"], &true.into())
    );
    assert_code(&fleet.client(&["retry", parent.as_str().unwrap()]), 4);
}

#[test]
fn drain_survives_coordinator_restart() {
    let (mut fleet, server, problems) = with_sums(24);
    let (gen_worker, judge) = (0, 1);
    let mut watching = fleet.spawn_client("submit", &submit(&problems));
    wait_until("calls are served", || server.served().answers >= 5);
    let drained = fleet.client(&["drain", "talk"]);
    assert_code(&drained, 0);
    assert!(
        drained.stdout.ends_with(" talker draining\n"),
        "{}",
        drained.stdout
    );
    fleet.kill_coordinator();
    fleet.restart_coordinator();
    assert!(
        fleet.wait_for_worker(gen_worker).success(),
        "{}",
        fleet.worker_output(gen_worker)
    );
    assert_code(&fleet.client(&["drain", "talker"]), 1);
    let endpoint = format!("openai={}", server.url());
    fleet.join(
        &["--role", "gen", "--slots", "2", "--endpoint", &endpoint],
        &[KEY],
    );
    assert!(
        watching.wait().unwrap().success(),
        "{}",
        text_of(&fleet, "submit.err")
    );
    assert_eq!(run_outcome(&run_dir(&fleet)).len(), 24);
    assert_code(&fleet.client(&["drain", "judge"]), 0);
    assert!(
        fleet.wait_for_worker(judge).success(),
        "{}",
        fleet.worker_output(judge)
    );
}

#[test]
fn priority_change_survives_coordinator_restart() {
    let mut fleet = Fleet::start();
    let submit = |fleet: &Fleet, name: &str, priority: &str| {
        let flags = [
            "submit",
            "--model",
            "reference",
            "--limit=4",
            "--name",
            name,
            "--priority",
            priority,
        ];
        assert_code(&fleet.client(&flags), 0);
        let newest = fleet.client(&["status", "last", "--json"]);
        json_of(&newest.stdout)["run"].as_str().unwrap().to_owned()
    };
    let older = submit(&fleet, "older", "0");
    let later = submit(&fleet, "later", "-5");
    assert_code(&fleet.client(&["priority", &later, "5"]), 0);
    fleet.kill_coordinator();
    fleet.restart_coordinator();
    fleet.join(&["--role", "eval", "--slots", "2"], &[]);
    let gen_worker = fleet.join(&["--role", "gen", "--slots", "1"], &[]);
    let done = |run: &str| {
        let status = json_of(&fleet.client(&["status", run, "--json"]).stdout);
        (
            status["generated_n"].as_u64().unwrap(),
            status["priority"].clone(),
        )
    };
    // With a single slot, the older run starts only after the newer, higher-priority run has finished.
    wait_until("a session of the older run has finished", || done(&older).0 > 0);
    assert_eq!(done(&later), (4, 5.into()), "{}", fleet.worker_output(gen_worker));
}

#[test]
fn fleet_judges_external_programs() {
    let mut fleet = Fleet::start();
    let problems = write_sums(&fleet.place, 3);
    fleet.join(&["--role", "eval", "--slots", "2"], &[]);
    let samples = (1..=3).map(|n| {
        // The second program is incorrect.
        let sign = if n == 2 { '-' } else { '+' };
        let program = format!("print(int(input()) {sign} {n})\n");
        format!(
            "{}\n",
            serde_json::json!({"task_id": format!("sum-{n}"), "solution": program})
        )
    });
    fs::write(
        fleet.place.path().join("samples.jsonl"),
        samples.collect::<String>(),
    )
    .unwrap();
    let problems = problems.to_str().unwrap();
    let evaluate = [
        "evaluate",
        "--problems",
        problems,
        "--samples",
        "samples.jsonl",
        "--lang",
        "en",
    ];
    let ran = fleet.client(&evaluate);
    assert_code(&ran, 0);
    assert!(
        ran.stdout.contains("CodeContests Baseline - existing programs"),
        "{}",
        ran.stdout
    );
    assert!(ran.stdout.contains("Pass@1: 66.67% (2/3)"), "{}", ran.stdout);
    let summary = json(&run_dir(&fleet).join("summary.json"));
    let passed = summary["results"]
        .as_array()
        .unwrap()
        .iter()
        .map(|result| &result["passed"]);
    assert_eq!(passed.collect::<Vec<_>>(), [true, false, true]);
}

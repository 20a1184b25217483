//! Tests that `coordinator status` discovers a `coordinator run` on this host without being given its address.

use std::fs;
use std::process::Stdio;

use roundhouse_tests::cluster::write_sums;
use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::{TestDir, coordinator, wait_until};
use serde_json::Value;

#[test]
fn status_finds_run_in_another_directory() {
    let (place, elsewhere) = (TestDir::new(), TestDir::new());
    let server = ModelServer::start(|_| ScriptedResponse::Hang);
    server.set_models(&["slow-model"]);
    let problems = write_sums(&place, 2);
    let mut run = place
        .command(&coordinator())
        .args(["run", "--model", "slow-model", "--base-url", &server.url()])
        .arg("--problems")
        .arg(&problems)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    wait_until("the model is called", || server.calls_n() > 0);
    let status = elsewhere.coordinator(&["status", "--json"]);
    assert_eq!(status.code, Some(0), "{}", status.stderr);
    let seen: Value = serde_json::from_str(&status.stdout).unwrap();
    // Other tests may have their own runs in progress.
    let mut runs = seen["runs"].as_array().unwrap().iter();
    let found = runs
        .find(|run| run["model"] == "slow-model")
        .expect("the run is listed");
    assert_eq!(
        (&found["state"], found["problems_n"].as_u64()),
        (&"active".into(), Some(2))
    );
    let id = found["run"].as_str().unwrap();
    let details = elsewhere.coordinator(&["status", id]);
    assert!(
        details.stdout.contains("2 unfinished"),
        "{}{}",
        details.stdout,
        details.stderr
    );
    run.kill().unwrap();
    run.wait().unwrap();
    assert!(fs::exists(place.run_dir()).unwrap());
}

//! Checks that a coordinator shuts down on request, even if workers, watchers and clients hang.

use std::process::Child;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::processes::{kill_9, pause, terminate};
use roundhouse_tests::{assert_has, wait_until};

use super::{assert_code, text_of, write_sums};

const SUBMIT: [&str; 5] = ["submit", "--model", "reference", "--limit=3", "--wait"];

fn watching(fleet: &Fleet, name: &str) -> Child {
    let child = fleet.spawn_client(name, &SUBMIT);
    wait_until("it watches", || {
        text_of(fleet, &format!("{name}.out")).contains("个问题")
    });
    child
}

#[test]
fn coordinator_stops_despite_hung_peers() {
    let mut fleet = Fleet::start_with(&["--grace-gen", "2"]);
    // Without an evaluation worker, the run cannot finish.
    let hanging = fleet.join(&["--role", "gen", "--slots", "2"], &[]);
    let mut watchers = [watching(&fleet, "reads"), watching(&fleet, "hangs")];
    wait_until("sessions have started", || {
        text_of(&fleet, "reads.out").contains("开始处理")
    });
    pause(fleet.worker_pid(hanging));
    pause(watchers[1].id());
    terminate(fleet.coordinator_pid().expect("it runs"));
    let (status, log) = fleet.wait_for_coordinator_with_output();
    assert_eq!(status.code(), Some(130), "{log}");
    for words in [
        "\nstopping\n",
        "stopped: the unfinished run resumes at the next start\nhint: start again with `coordinator start ",
    ] {
        assert!(log.contains(words), "{words:?} is not in {log}");
    }
    kill_9(watchers[1].id());
    fleet.kill_worker(hanging);
    fleet.restart_coordinator();
    fleet.join(&["--role", "gen,eval", "--slots", "2"], &[]);
    assert!(
        watchers[0].wait().unwrap().success(),
        "{}",
        text_of(&fleet, "reads.err")
    );
    watchers[1].wait().unwrap();
    assert_code(&fleet.client(&SUBMIT), 0);

    terminate(fleet.coordinator_pid().expect("it runs"));
    let (status, log) = fleet.wait_for_coordinator_with_output();
    assert_eq!(status.code(), Some(0), "{log}");
    assert!(log.contains("stopped: all runs are finished"), "{log}");
}

#[test]
fn generation_worker_stops_despite_pending_tests() {
    let mut fleet = Fleet::start();
    let alone = fleet.join(&["--role", "gen", "--slots", "2"], &[]);
    let mut watcher = watching(&fleet, "run");
    let waits_for_tests = || {
        let status = fleet.client(&["status", "--json"]).stdout;
        let status: serde_json::Value = serde_json::from_str(&status).unwrap();
        status["runs"][0]["jobs_ready_n"].as_u64() == Some(3)
    };
    wait_until("both sessions wait for their tests", waits_for_tests);
    terminate(fleet.worker_pid(alone));
    let ended = fleet.wait_for_worker(alone);
    assert!(ended.success(), "{}", fleet.worker_output(alone));
    fleet.join(&["--role", "gen,eval", "--slots", "2"], &[]);
    assert!(
        watcher.wait().unwrap().success(),
        "{}",
        text_of(&fleet, "run.err")
    );
}

#[test]
fn status_says_that_a_time_limit_has_cut_a_call() {
    let server = ModelServer::start(|_| ScriptedResponse::Hang);
    let endpoint = format!("lab={}", server.url());
    let mut fleet = Fleet::start();
    let problems = write_sums(&fleet.place, 1);
    let submit = format!(
        "submit --problems {} --model m --method direct --wait",
        problems.display()
    );
    let mut watcher = fleet.spawn_client("run", &submit.split(' ').collect::<Vec<_>>());
    wait_until("the run waits for a worker", || {
        text_of(&fleet, "run.err").contains("is blocked")
    });

    // This limit is shorter than the estimate for a session.
    let short = fleet.join(
        &["--role", "gen", "--endpoint", &endpoint, "--time-limit", "20s"],
        &[],
    );
    wait_until("the call is in progress", || server.in_flight() == 1);
    fleet.wait_for_worker(short);

    let warning = "calls were cut after up to 1 minute because their workers reached their time limits";
    wait_until("the watcher warns", || {
        text_of(&fleet, "run.err").contains(warning)
    });
    assert_has(&fleet.client(&["status"]).stdout, warning);

    kill_9(watcher.id());
    watcher.wait().unwrap();
}

//! Tests what a fleet does with runs that are too large, and what it keeps of finished and deleted ones.

use roundhouse_tests::TestDir;

use super::*;

const SUMS: &str = "submit --problems sums.jsonl --method direct --model m --price 1000,2000";

#[test]
fn finished_run_is_judged_again_and_counted_after_its_deletion() {
    let mut fleet = Fleet::start();
    write_sums(&fleet.place, 2);
    let server = ModelServer::start(|_| ScriptedResponse::text("```python\nprint(0)\n```"));
    let endpoint = format!("openai={}", server.url());
    fleet.join(
        &["--role", "gen,eval", "--slots", "1", "--endpoint", &endpoint],
        &[KEY],
    );
    done(&fleet, "anna", &format!("{SUMS} --wait"));
    let before = data(&fleet, "anna", "status last --json");
    fleet.kill_coordinator();
    fleet.restart_coordinator();
    assert_eq!(data(&fleet, "anna", "status last --json"), before);
    done(&fleet, "anna", &format!("{SUMS} --wait --timeouts-max 1"));
    assert_eq!(server.calls_n(), 2);

    let usage = data(&fleet, "anna", "runs usage --json");
    assert_eq!([&usage[0]["runs_n"], &usage[0]["calls_n"]], [2, 2]);
    done(&fleet, "anna", "runs delete --keep 0");
    assert_eq!(data(&fleet, "anna", "runs usage --json"), usage);
    assert_eq!(data(&fleet, "ben", "runs usage --mine --json"), json!([]));

    // This run has the id of a deleted one.
    done(&fleet, "anna", &format!("{SUMS} --wait"));
    fleet.kill_coordinator();
    done(&fleet, "anna", "runs delete last --data-dir roundhouse_data");
    let usage = data(&fleet, "anna", "runs usage --json --data-dir roundhouse_data");
    assert_eq!([&usage[0]["runs_n"], &usage[0]["calls_n"]], [3, 4]);
}

#[test]
fn run_that_cannot_fit_is_refused_at_once() {
    let place = TestDir::new();
    write_sums(&place, 5_000);
    for (words, reason) in [
        ("run", "5,000,000 samples need at least"),
        ("submit", "the list of the run's samples"),
    ] {
        let script = format!(
            "ulimit -d 2097152; exec \"$0\" {words} --problems sums.jsonl --model reference --samples 1000"
        );
        let mut command = place.command("sh".as_ref());
        command
            .args(["-c", &script])
            .arg(coordinator())
            .env("ROUNDHOUSE_COORDINATOR", "unix:absent");
        let ran = ProcessOutput::of(command.output().unwrap());
        assert!(
            ran.code == Some(1) && ran.stderr.contains(reason),
            "{}",
            ran.stderr
        );
    }
}

//! Starts the archive's fleet again, with the messages in its workers' outboxes, and finishes its runs.

use std::fs;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::wait_until;
use serde_json::Value;

use super::calls::{ODD_CALLS, REPAIR_CALLS, assert_calls};
use super::outcomes::{
    CONTEST_PROGRAMS, RIGHT, assert_odd_has_ended, assert_repair_has_ended, complete_score,
    officially_passed, verdicts,
};
use super::{CONTEST, Port, SERVE_COMMAND, SLOW, STORED_DIR, create_environment, start_server, unpack};
use crate::stored::archives::experiments::{first_run_of, move_server, runs_of, submit, wait_for_reports};
use crate::stored::archives::reuse::replace_server;
use crate::stored::archives::stopped_runs::{first_run, join, start_coordinator, status, summary};
use crate::stored::archives::stored_summary::StoredSummary;
use crate::stored::archives::unpacked::{UnpackedArchive, runs_below, scores};

/// The id of the endpoint `lab` in the fleet's stored calls.
const STORED_SERVER: &str = "9814637931246311666";
/// The id of the server that the worker `served` has started.
const STORED_CHECKPOINT_SERVER: &str = "6545019534064196161";

const FINISHED_EXPERIMENTS: [&str; 4] = ["both", "official", "plain", "renewed"];
/// The open runs that end without an error, and their scores.
const COMPLETED_RUNS: [(&str, &str); 11] = [
    ("late", "0/1"),
    ("lost", "3/3"),
    ("mine", "1/1"),
    ("odd", "6/7"),
    ("ollama", "2/2"),
    ("open-official", "3/4"),
    ("repair", "4/5"),
    ("rounds", "2/2"),
    ("served", "2/2"),
    ("thinker", "0/1"),
    ("wordy", "1/1"),
];

#[test]
fn fleet_finishes_its_runs() {
    let Some(archive) = unpack() else { return };
    let _model = start_server(&archive, Port::Fleet);
    assert_replaced_run_is_hidden(&archive);

    // The coordinator must write the finished runs again from its store.
    let mut finished = Vec::new();
    for run_dir in FINISHED_EXPERIMENTS
        .iter()
        .flat_map(|name| runs_of(&archive, name))
    {
        finished.push(StoredSummary::take(&run_dir));
        fs::remove_dir_all(run_dir).unwrap();
    }

    let fleet = finish_open_runs(&archive);
    assert_results(&archive);
    for stored in &finished {
        wait_until("the finished run is written again", || stored.is_written_again());
        stored.assert_is_kept();
    }
    assert_replaced_run_is_hidden(&archive);

    update_copy(&archive, &fleet);
    repeat_commands(&archive, &fleet);
    for stored in &finished {
        stored.assert_is_kept();
    }

    // The sum includes the tokens of a deleted run.
    let usage = archive.coordinator(&format!("runs usage --json --coordinator {}", fleet.url));
    let usage: Value = usage.parse().unwrap();
    assert_eq!(usage.as_array().map(Vec::len), Some(1), "{usage}");
    assert_eq!(usage[0]["tokens"], 34_992, "{usage}");
}

/// Starts the fleet, retries its two stopped runs, and waits until all runs have their reports.
fn finish_open_runs(archive: &UnpackedArchive) -> Fleet {
    let mut fleet = None;
    let calls = archive.calls_during(|| {
        let fleet = fleet.insert(start_fleet(archive));
        retry_stopped_runs(archive, fleet);

        for (name, _) in COMPLETED_RUNS {
            wait_for_completion(archive, name);
        }
        wait_for_reports(&first_run_of(archive, "rejected"));
    });

    let mut expected = [ODD_CALLS.as_slice(), &REPAIR_CALLS].concat();
    // The cut-off answers are in the outbox, so only the calls with the raised limits remain.
    expected.extend(["wordy 1 1 32768", "thinker 0 1 131072"]);
    // `mine`, `open-official` and `served` each lack one answer.
    expected.extend(["slow 34 3 4096", "mock 21 1 4096", "./checkpoint 1 1 4096"]);
    // So does each run that was retried.
    expected.extend(["ollama 1 1 4096", "mock 1 1 4096"]);
    assert_calls(&calls, &expected);

    fleet.unwrap()
}

fn start_fleet(archive: &UnpackedArchive) -> Fleet {
    let url = Port::Fleet.url();
    move_server(archive, STORED_SERVER, &url);
    move_checkpoint_server(archive);
    create_environment(archive);

    let generation = format!("--role gen --slots 32 --endpoint lab={url} --method mine=mine.py:solve");
    let served = format!("--role gen --slots 1 --model ./checkpoint --serve '{SERVE_COMMAND}'");
    // A single sandbox grants no overtime, as in the local runs.
    let evaluation = "--role eval --slots 1 --python env/bin/python";

    let mut fleet = start_coordinator(archive, STORED_DIR);
    join(archive, &mut fleet, "eval", evaluation);
    join(archive, &mut fleet, "gen", &generation);
    join(archive, &mut fleet, "served", &served);
    fleet
}

/// Gives the stored calls of `served` the id that the release would have derived from the archive's new place.
fn move_checkpoint_server(archive: &UnpackedArchive) {
    let local_run = summary(&first_run(archive, "finished/served"));
    let hash = local_run["provenance"]["observed"]["checkpoint"]
        .as_str()
        .unwrap();
    let place = archive.place.path().canonicalize().unwrap();

    let address = format!("{}: {SERVE_COMMAND} {hash}", place.display());
    replace_server(archive, STORED_CHECKPOINT_SERVER, &address);
}

fn retry_stopped_runs(archive: &UnpackedArchive, fleet: &Fleet) {
    let retry = |name: &str| format!("retry {} --coordinator {}", run_id(fleet, name), fleet.url);
    archive.coordinator(&retry("lost"));

    // A restart of the coordinator already ends the pause, and exit code 4 says that nothing was left to retry.
    let ran = archive.try_coordinator(&retry("ollama"));
    assert!(matches!(ran.code, Some(0 | 4)), "{ran:?}");
}

/// Waits for the status `complete`, since a stopped run already has a summary with another status.
fn wait_for_completion(archive: &UnpackedArchive, name: &str) {
    let run_dir = first_run_of(archive, name);
    wait_until(&format!("`{name}` is complete"), || {
        run_dir.join("summary.json").exists() && summary(&run_dir)["status"] == "complete"
    });
}

fn assert_results(archive: &UnpackedArchive) {
    let run_of = |name: &str| first_run_of(archive, name);
    for (name, score) in COMPLETED_RUNS {
        assert_eq!(complete_score(&run_of(name)), score, "{name}");
    }
    assert_eq!(scores(&run_of("rejected")), "2/3 incomplete (1 error)");

    assert_repair_has_ended(archive, &run_of("repair"));
    assert_odd_has_ended(archive, &run_of("odd"));
    assert_eq!(verdicts(&run_of("mine")), [RIGHT]);
    assert_eq!(verdicts(&run_of("open-official")), CONTEST_PROGRAMS);
    assert_eq!(officially_passed(&run_of("open-official")), 1);

    // This verdict was in the evaluation worker's outbox.
    assert_eq!(verdicts(&run_of("late")), ["AAAATTT-"]);
}

/// `--new` has replaced the first of the two runs of `renewed`.
fn assert_replaced_run_is_hidden(archive: &UnpackedArchive) {
    let table = archive.coordinator("compare --table fleet/out/renewed --json");
    let table: Value = table.parse().unwrap();

    assert_eq!(table["cells"].as_array().map(Vec::len), Some(1), "{table}");
    assert_eq!(table["cells"][0]["run"], "fleet/out/renewed/run_20270110_001036");
}

fn update_copy(archive: &UnpackedArchive, fleet: &Fleet) {
    let copy = first_run(archive, "fleet/copy");

    archive.coordinator(&format!(
        "fetch {} --output-dir fleet/copy --coordinator {}",
        run_id(fleet, "lost"),
        fleet.url
    ));

    assert_eq!(scores(&copy), "3/3");
    assert_eq!(runs_below(&archive.path("fleet/copy")), [copy]);
}

fn repeat_commands(archive: &UnpackedArchive, fleet: &Fleet) {
    for (name, flags) in [
        (
            "both",
            format!("{SLOW} --ids sum_30,sum_32,sum_34 --config both.toml"),
        ),
        (
            "plain",
            format!("{SLOW} --ids sum_34 --method self-repair --max-rounds 3"),
        ),
        ("official", format!("{CONTEST} --method self-repair")),
    ] {
        let stored_runs = runs_of(archive, name);

        let calls = submit(archive, fleet, &format!("--endpoint lab {flags}"), name);

        assert_calls(&calls, &[]);
        assert_eq!(runs_of(archive, name), stored_runs);
    }
}

fn run_id(fleet: &Fleet, name: &str) -> String {
    let runs = status(fleet, name);
    runs[0]["run"].as_str().unwrap().to_owned()
}

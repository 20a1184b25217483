//! Starts the archive's fleet again. It finishes its open runs by itself, and the others cost nothing until a command
//! continues them.

use std::fs;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::{assert_has, wait_until};
use serde_json::Value;

use super::{PORT, STORED_DIR, SUMS, assert_labels, contests, json_lines, odd_models, results};
use crate::stored::archives::experiments::{first_run_of, move_server, runs_of, submit, wait_for_reports};
use crate::stored::archives::reuse::sorted_scores;
use crate::stored::archives::stopped_runs::{start_fleet, status, summary};
use crate::stored::archives::stored_summary::StoredSummary;
use crate::stored::archives::unpacked::{UnpackedArchive, runs_below, scores};

/// The id of the model server in the fleet's stored calls.
const STORED_SERVER: &str = "5019677401325714592";

const OPEN_RUNS: [&str; 8] = [
    "cut",
    "late",
    "mine",
    "odd",
    "open-checked",
    "open-plain",
    "overlong",
    "thinker",
];

/// Returns the scores of the stored runs only, since a repeated command may add a run that is judged by other rules.
pub(super) fn finish(archive: &UnpackedArchive) -> String {
    let stored_runs = runs_below(&archive.path("fleet/out"));

    // The coordinator must write the finished and the cancelled runs again from its store.
    let mut ended = Vec::new();
    for run_dir in &stored_runs {
        if run_dir.join("summary.json").exists() {
            ended.push(StoredSummary::take(run_dir));
            fs::remove_dir_all(run_dir).unwrap();
        }
    }

    let fleet = finish_open_runs(archive);
    for stored in ended {
        wait_until("the ended run is written again", || stored.is_written_again());
        stored.assert_is_kept();
    }
    odd_models::assert_results(archive, "fleet/out");
    assert_outbox_is_delivered(archive);
    assert_cancelled_version_is_reused(archive);

    let calls_before = archive.calls_n();
    repeat_contests(archive, &fleet);
    repeat_overtaken_run(archive, &fleet);
    repeat_renewed_run(archive, &fleet);
    assert_eq!(archive.calls_n(), calls_before);

    retry_cancelled_run(archive, &fleet);
    undo_edit(archive, &fleet);

    let usage = archive.coordinator(&format!("runs usage --json --coordinator {}", fleet.url));
    let usage: Value = usage.parse().unwrap();
    assert_eq!(usage.as_array().map(Vec::len), Some(1), "{usage}");
    assert_eq!(usage[0]["owner"]["name"], "lab", "{usage}");
    assert_eq!(usage[0]["tokens"], 85_656, "{usage}");

    sorted_scores(&stored_runs)
}

/// Starts the fleet, and waits until its open runs have their reports.
fn finish_open_runs(archive: &UnpackedArchive) -> Fleet {
    let url = format!("http://127.0.0.1:{PORT}/v1");
    move_server(archive, STORED_SERVER, &url);

    let generation = format!("--slots 32 --endpoint lab={url} --method mine=fleet/mine/method.py:solve");
    let mut fleet = None;
    let calls = archive.calls_during(|| {
        fleet = Some(start_fleet(archive, STORED_DIR, &generation));
        for name in OPEN_RUNS {
            wait_for_reports(&first_run_of(archive, name));
        }
    });

    let mut expected = odd_models::MODELS.map(|model| model.labels).concat();
    // `cut` asks again for the answer that was cut off, and `mine` mends its first program.
    expected.extend(["thinker 5 1 131072", "slow 3 2 131072"]);
    // `open-plain` and `open-checked` lack the same answer.
    expected.extend(["mock 21 1 4096"; 2]);
    assert_labels(&calls, &expected);
    odd_models::assert_overlong_calls_are_bounded(&calls);

    fleet.unwrap()
}

/// Both answers in the generation worker's outbox must be stored and paid for once.
fn assert_outbox_is_delivered(archive: &UnpackedArchive) {
    let late = first_run_of(archive, "late");
    assert_eq!(scores(&late), "1/1");
    assert_eq!(summary(&late)["token_usage"]["total"], 30);

    // The cut-off answer has 4,106 tokens with its prompt, and the whole one has 5,000.
    let cut = first_run_of(archive, "cut");
    assert_eq!(summary(&cut)["token_usage"]["total"], 4_106 + 5_000);
}

/// The finished version of `reworded` has a reply of the cancelled version, whose answer for N = 3 broke off.
fn assert_cancelled_version_is_reused(archive: &UnpackedArchive) {
    let versions = runs_of(archive, "reworded");
    let [cancelled, finished] = versions.as_slice() else {
        panic!("{versions:?}");
    };

    let cancelled_id = &summary(cancelled)["run_id"];
    let ledger = json_lines(&finished.join("ledger.jsonl"));
    let reused_calls = ledger.iter().filter(|call| call["paid_by"] == *cancelled_id);
    assert_eq!(reused_calls.count(), 2, "{ledger:?}");

    let results = results(finished);
    let redrawn = results
        .iter()
        .filter(|result| result["had_redrawn_answer"] == true);
    let redrawn: Vec<&Value> = redrawn.map(|result| &result["source_id"]).collect();
    assert_eq!(redrawn, ["sum_3"]);
}

fn repeat_contests(archive: &UnpackedArchive, fleet: &Fleet) {
    for variant in contests::VARIANTS {
        variant.assert_verdicts(&first_run_of(archive, &format!("open-{}", variant.name)));

        let stored_run = first_run_of(archive, variant.name);
        let flags = format!("{} --method self-repair --max-rounds 2", variant.flags());
        assert_labels(&submit(archive, fleet, &flags, variant.name), &[]);
        variant.assert_verdicts(&stored_run);
    }
}

/// The new run copies its samples from both stored runs. One of these samples was drawn again after a break.
fn repeat_overtaken_run(archive: &UnpackedArchive, fleet: &Fleet) {
    let stored_runs = runs_of(archive, "overtaken");

    let flags = format!("{SUMS} --model slow --method direct --limit 3");
    assert_labels(&submit(archive, fleet, &flags, "overtaken"), &[]);

    let find_new_run = || {
        runs_of(archive, "overtaken")
            .into_iter()
            .find(|run| !stored_runs.contains(run))
    };
    wait_until("`overtaken` has a new run", || find_new_run().is_some());
    let new_run = find_new_run().unwrap();
    wait_for_reports(&new_run);
    assert_eq!(scores(&new_run), "3/3");
    assert_eq!(summary(&new_run)["samples_redrawn"], 1);
}

fn repeat_renewed_run(archive: &UnpackedArchive, fleet: &Fleet) {
    let replaced = summary(&first_run_of(archive, "renewed"));
    let shown = fleet.client(&["status", replaced["run_id"].as_str().unwrap()]);
    let output = shown.stdout + &shown.stderr;
    let hint = output.lines().find(|line| line.starts_with("hint:"));
    assert_has(hint.expect(&output), "`--new`");

    let flags = format!("{SUMS} --model mock --limit 2 --config direct.toml");
    assert_labels(&submit(archive, fleet, &flags, "renewed"), &[]);
}

/// Only `retry` may continue a run that its owner has cancelled.
fn retry_cancelled_run(archive: &UnpackedArchive, fleet: &Fleet) {
    let flags = format!("{SUMS} --model slow --method direct --limit 2");
    assert_labels(&submit(archive, fleet, &flags, "cancelled"), &[]);

    let run = status(fleet, "cancelled")[0].take();
    assert_eq!(run["state"], "cancelled", "{run}");
    assert_eq!(run["reason"], "the prices were wrong", "{run}");

    let retry = format!(
        "retry {} --coordinator {}",
        run["run"].as_str().unwrap(),
        fleet.url
    );
    let calls = archive.calls_during(|| {
        archive.coordinator(&retry);
        wait_for_reports(&first_run_of(archive, "cancelled"));
    });
    assert_labels(&calls, &["slow 1 1 4096"]);
}

/// Restores the wording of the version that `submit` cancelled for an edit. Its command must continue that version.
fn undo_edit(archive: &UnpackedArchive, fleet: &Fleet) {
    fs::write(archive.path("fleet/mine/wording.py"), "HOW = \"Be brief.\"\n").unwrap();

    let flags = format!("{SUMS} --model slow --ids sum_0,sum_3 --method mine");
    assert_labels(&submit(archive, fleet, &flags, "outdated"), &["slow 3 2 131072"]);

    wait_for_reports(&first_run_of(archive, "outdated"));
    assert_eq!(runs_of(archive, "outdated").len(), 2);
}

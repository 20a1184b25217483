//! Repeats and extends the commands that made the archive be094f8. Its open comparisons must conclude without a client,
//! and its stopped ones must cost nothing.

use std::fs;
use std::path::PathBuf;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::host::SYSTEM_PYTHON;
use roundhouse_tests::{json, wait_until};
use serde_json::{Value, json};

use super::reuse::{ArchivedModel, assert_calls, assert_extraction, assert_tie, is_finished, sorted_scores};
use super::unpacked::{UnpackedArchive, runs_below};
use super::{assert_same_summary, finish_local_runs};

/// The archive's model server.
pub(super) const SERVER: &str = "bin/sums-server";
/// Samples and replies are reused only from the same address.
const LOCAL_PORT: u16 = 18747;
/// The directory in which the archive was made.
const STORED_DIR: &str = "/tmp/compat8";

const SUMS: &str = "--problems problems.jsonl --model mock --price mock=1000,2000 --lang en";
const TWO_TRIES: &str = "--limit 2 --against-sampling --baseline-samples 2 --name versions";
const IN_STAGES: &str =
    "--limit 2 --method mine --method-arg rounds=3 --against-sampling --baseline-samples auto";

/// Finishes a part of the archive, and returns the scores of its runs.
pub(super) fn finish(archive: &UnpackedArchive, part: &str) -> String {
    let run = format!("run {SUMS} --base-url http://127.0.0.1:{LOCAL_PORT}/v1 --output-dir {part}");
    match part {
        "fleet" => finish_fleet(archive),
        "paper" => {
            finish_local_runs(archive, part);
            let _model = ArchivedModel::start(archive, &[SERVER, "mock"], LOCAL_PORT);
            let command = format!("{run} --method mine/method.py:solve {TWO_TRIES}");
            switch_versions(archive, &command, "mine");
        }
        "cached" => {
            finish_local_runs(archive, part);
            let _model = ArchivedModel::start(archive, &[SERVER, "mock"], LOCAL_PORT);
            assert_cache_is_noticed(archive, &run);
        }
        _ => return finish_local_runs(archive, part),
    }

    let run_dirs = runs_below(&archive.path(part));
    if part != "cached" {
        assert_extraction(&run_dirs, 6);
    }
    sorted_scores(&run_dirs)
}

/// Repeats the second version of the method in `dir`, returns to the saved source of its first, and measures a third.
fn switch_versions(archive: &UnpackedArchive, command: &str, dir: &str) {
    let file = archive.path(dir).join("wording.py");
    let first_run = archive.path("paper/versions/mock_problems_method.py_solve_3e13d0b69398");
    let first = fs::read_to_string(first_run.join("method_source/mine/wording.py")).unwrap();
    let second = fs::read_to_string(&file).unwrap();
    let third = "CODE = \"Write it briefly.\"\n".to_owned();

    for (wording, calls) in [(second, 0), (first, 0), (third, 2)] {
        fs::write(&file, wording).unwrap();
        let conclusion = assert_calls(archive, command, calls);
        for figure in ["scores 50.0 % with $0.100", "scores 50.0 % with $0.0750"] {
            assert!(conclusion.contains(figure), "{conclusion}");
        }
    }
}

fn assert_cache_is_noticed(archive: &UnpackedArchive, run: &str) {
    for run_dir in runs_below(&archive.path("cached")) {
        archive.move_paths(STORED_DIR, &run_dir.join(".state/method-files.json"));
    }
    archive.coordinator(&format!(
        "{run} --limit 2 --method caching/method.py:solve --name third"
    ));

    let run_dir = runs_below(&archive.path("cached/third")).remove(0);
    let faults = &json(&run_dir.join("summary.json"))["summary"]["method_faults"];
    assert_eq!(faults["earlier_files"], json!(["caching/replies/*"]));
}

fn finish_fleet(archive: &UnpackedArchive) {
    // The coordinator must write the finished runs again from its store.
    let mut finished = Vec::new();
    for run_dir in runs_below(&archive.path("fleet/out")) {
        let file = run_dir.join("summary.json");
        if is_finished(&file) {
            finished.push((json(&file), file));
            fs::remove_dir_all(run_dir).unwrap();
        }
    }

    let calls_before = archive.calls_n();
    let fleet = start_fleet(archive);
    wait_for_tie(archive, "halfway");
    wait_for_tie(archive, "held");
    assert_eq!(archive.calls_n() - calls_before, 4 + 18);
    for (before, file) in finished {
        wait_until("the finished run is written again", || file.exists());
        assert_same_summary(&before, &json(&file));
    }

    let anna = format!(
        "--coordinator {} --access fleet/data/security/access/anna.access",
        fleet.url
    );
    let submit = format!("submit {SUMS} {anna} --wait");
    resume_paused_comparison(archive, &anna);
    for (flags, calls) in [("--name cancelled", 3), ("--name budget --budget-tokens 9000", 4)] {
        assert_tie(&assert_calls(
            archive,
            &format!("{submit} {IN_STAGES} {flags}"),
            calls,
        ));
    }
    switch_versions(
        archive,
        &format!("{submit} --method mine {TWO_TRIES}"),
        "fleet/mine",
    );

    let renewed = format!("{submit} --config direct.toml --name renewed");
    assert_calls(archive, &format!("{renewed} --limit 2"), 0);
    assert_calls(archive, &format!("{renewed} --limit 3"), 1);
    assert_replaced_run_is_left_out(archive, &anna);

    let usage: Value = archive
        .coordinator(&format!("runs usage --json {anna}"))
        .parse()
        .unwrap();
    assert_eq!(usage[0]["tokens"], 3_210, "{usage}");
}

fn start_fleet(archive: &UnpackedArchive) -> Fleet {
    let dir = archive.path("fleet").display().to_string();
    let flags = format!("--secure --data-dir {dir}/data --output-dir {dir}/out");
    let mut fleet = Fleet::start_with(&Vec::from_iter(flags.split(' ')));
    let url = fleet.url.clone();
    let flags_of = |role: &str| {
        let access = format!("{dir}/data/security/access/worker.access");
        format!("--role {role} --name {role} --slots 1 --data-dir {dir}/w{role} --access {access}")
    };

    let evaluation = format!("{} --python {SYSTEM_PYTHON}", flags_of("eval"));
    fleet.join_at(&url, &Vec::from_iter(evaluation.split(' ')), &[]);

    archive.move_paths(STORED_DIR, &archive.path("fleet/wgen/traced-files.json"));
    let method = format!("--method mine={dir}/mine/method.py:solve --allow-method-args");
    let generation = format!("{} {method} --model mock", flags_of("gen"));
    let path = format!("{}:/usr/bin:/bin", archive.path("bin").display());
    let calls = archive.path("calls.jsonl");
    let environment = [
        ("PATH", path.as_str()),
        ("SUMS_CALLS", calls.to_str().unwrap()),
        ("PYTHONDONTWRITEBYTECODE", "1"),
    ];

    // This directory and this command identify the server of the stored samples.
    fleet.worker_dir = PathBuf::from("/tmp");
    let serve = ["--serve", "sums-server {model} {port}"];
    fleet.join_at(
        &url,
        &Vec::from_iter(generation.split(' ').chain(serve)),
        &environment,
    );
    fleet
}

fn resume_paused_comparison(archive: &UnpackedArchive, access: &str) {
    let calls_before = archive.calls_n();
    let summary = json(&method_run(archive, "paused").unwrap().join("summary.json"));
    let run = summary["summary"]["run_id"].as_str().unwrap();

    archive.coordinator(&format!("resume {run} {access}"));
    wait_for_tie(archive, "paused");
    assert_eq!(archive.calls_n() - calls_before, 3);
}

/// Waits until the coordinator has saved a conclusion in which retrying costs as much as the method.
fn wait_for_tie(archive: &UnpackedArchive, experiment: &str) {
    let conclusion = || fs::read_to_string(method_run(archive, experiment)?.join("conclusion.txt")).ok();
    wait_until(&format!("`{experiment}` has concluded"), || {
        conclusion().is_some_and(|text| text.contains("at that cost"))
    });
    assert_tie(&conclusion().unwrap());
}

/// Returns the first run directory of one of the fleet's experiments.
fn method_run(archive: &UnpackedArchive, experiment: &str) -> Option<PathBuf> {
    let dir = archive.path("fleet/out").join(experiment);
    runs_below(&dir).into_iter().next()
}

fn assert_replaced_run_is_left_out(archive: &UnpackedArchive, access: &str) {
    archive.coordinator(&format!("fetch renewed {access} --output-dir new/fetched"));
    assert_eq!(runs_below(&archive.path("new/fetched")).len(), 3);

    let table = archive.coordinator("compare --table new/fetched --json");
    let table: Value = table.parse().unwrap();
    assert_eq!(table["cells"].as_array().map(Vec::len), Some(2), "{table}");
}

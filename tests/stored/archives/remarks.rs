//! Continues the runs of the archive cec10de. Their stored remarks must keep their effect, and their stored verdicts and
//! rules must stay.
//!
//! Nothing here depends on the wording of a remark. A call is named by the label that the archive's server logs:
//! `MODEL N STEP LIMIT`.

mod contests;
mod fleet;
mod odd_models;

use std::fs;
use std::path::Path;

use roundhouse_tests::{assert_has, json};
use serde_json::{Value, json};

use super::reuse::ArchivedModel;
use super::stopped_runs::{caveat_kinds, first_run, summary};
use super::stored_summary::report_again;
use super::unpacked::{UnpackedArchive, runs_below, scores};

/// The problems that are judged as `code_contests`, which no other archive has.
pub(super) const CONTEST_PROBLEMS: &str = "contest.jsonl";
/// Samples and cached answers are reused only from the same address.
const PORT: u16 = 18749;
/// The directory in which the archive was made.
const STORED_DIR: &str = "/tmp/compat10";

const SUMS: &str = "--problems problems.jsonl";
const TEAM_HEADER: (&str, &str) = ("OPENAI_CUSTOM_HEADERS", "X-Team: lab");
/// The calls that finish a run of `direct` on the first four sums, if it has two answers.
const LAST_TWO_SUMS: [&str; 2] = ["mock 2 1 4096", "mock 3 1 4096"];
/// Both puzzles of the archive's own benchmark get a right answer that is not the expected one, and only `list`
/// has a checker.
const PASSED_WHEN_LENIENT: [&str; 2] = ["zero", "list"];

/// Finishes a part of the archive, and returns the scores of its runs. Returns `None` for an input of other parts.
pub(super) fn finish(archive: &UnpackedArchive, part: &str) -> Option<String> {
    let finish_part = match part {
        "answers" => use_answer_cache,
        "contests" => contests::finish_local_runs,
        "expired" => finish_with_new_key,
        "faults" => compare_faulty_runs,
        "finished" => report_finished_runs,
        "fleet" => fleet::finish,
        "gateway" => finish_behind_gateway,
        "large" => report_large_run,
        "odd-recording.jsonl" => |archive: &_| odd_models::ODD.replay(archive),
        "opened" => finish_open_runs,
        "overlong-recording.jsonl" => |archive: &_| odd_models::OVERLONG.replay(archive),
        "own" => start_own_variant,
        "thinker-recording.jsonl" => |archive: &_| odd_models::THINKER.replay(archive),
        "variant" => finish_own_variant,
        _ => return None,
    };

    let _model = ArchivedModel::start(archive, &["bin/sums-server"], PORT);
    Some(finish_part(archive))
}

fn use_answer_cache(archive: &UnpackedArchive) -> String {
    odd_models::use_answer_cache(archive);
    contests::use_answer_cache(archive);

    // The cache has the gateway's first two answers, and only under its header.
    let command = run_command(&format!(
        "{SUMS} --model mock --method direct --limit 2 --answers answers --output-dir new/answers/gateway"
    ));
    let other_header = (TEAM_HEADER.0, "X-Team: other");
    assert_labels(&run_with(archive, &command, &[TEAM_HEADER], 0), &[]);
    assert_labels(
        &run_with(archive, &command, &[other_header], 0),
        &["mock 0 1 4096", "mock 1 1 4096"],
    );

    scores(&archive.path("new/answers"))
}

fn finish_with_new_key(archive: &UnpackedArchive) -> String {
    let run_dir = first_run(archive, "expired");
    archive.move_paths(STORED_DIR, &run_dir.join(".state/model-servers.json"));

    let command = format!("{} --api-key-file key.txt", resume_command(&run_dir));
    assert_labels(&run(archive, &command, 0), &LAST_TWO_SUMS);
    scores(&run_dir)
}

fn finish_behind_gateway(archive: &UnpackedArchive) -> String {
    let run_dir = first_run(archive, "gateway");
    let command = resume_command(&run_dir);

    let calls_without_header = archive.calls_during(|| {
        let ran = archive.try_coordinator(&command);
        assert_ne!(ran.code, Some(0), "{}", ran.stderr);
        assert_has(&ran.stderr, TEAM_HEADER.0);
    });
    assert_labels(&calls_without_header, &[]);

    let calls = run_with(archive, &command, &[TEAM_HEADER], 0);
    assert_labels(&calls, &LAST_TWO_SUMS);
    assert!(calls.iter().all(|call| call["team"] == "lab"), "{calls:?}");
    scores(&run_dir)
}

/// Reads the archive's `benchmark.toml` for a new run, which the stored run of its variant does not need.
fn start_own_variant(archive: &UnpackedArchive) -> String {
    let command = run_command("--model mock --method direct --benchmark ./own:lenient --output-dir new/own");
    archive.coordinator(&command);

    let run_dir = first_run(archive, "new/own");
    assert_eq!(passed_problems(&run_dir), PASSED_WHEN_LENIENT);
    scores(&run_dir)
}

fn finish_own_variant(archive: &UnpackedArchive) -> String {
    let run_dir = first_run(archive, "variant");

    let calls = run(archive, &resume_command(&run_dir), 0);
    assert_labels(&calls, &["mock 21 1 4096", "mock 3 1 4096"]);
    assert_eq!(passed_problems(&run_dir), PASSED_WHEN_LENIENT);
    scores(&run_dir)
}

fn compare_faulty_runs(archive: &UnpackedArchive) -> String {
    let run_dirs = runs_below(&archive.path("faults"));
    let [baseline, method] = run_dirs.as_slice() else {
        panic!("{run_dirs:?}");
    };
    let assert_faults_are_named = || {
        let output = archive.coordinator(&format!(
            "compare {} {} --json",
            method.display(),
            baseline.display()
        ));
        let pairs: Value = output.parse().unwrap();
        let comparison = &pairs[0]["conclusion"]["against_sampling"];
        let kinds = caveat_kinds(comparison);
        assert!(kinds.contains(&"crashes"), "{comparison}");
        assert!(kinds.contains(&"refused_prompts"), "{comparison}");
    };

    // `compare` first reads the summaries that the release wrote, and then those that are written from its stores.
    assert_faults_are_named();
    report_again(archive, baseline);
    report_again(archive, method);
    assert_faults_are_named();

    scores(&archive.path("faults"))
}

fn report_finished_runs(archive: &UnpackedArchive) -> String {
    for run_dir in runs_below(&archive.path("finished")) {
        report_again(archive, &run_dir);
    }
    assert_rounds_roles_and_beliefs(&first_run(archive, "finished/mine"));

    scores(&archive.path("finished"))
}

/// For each of its four problems, the method has mended a first program that failed, and has accepted the second.
fn assert_rounds_roles_and_beliefs(run_dir: &Path) {
    let expected_calls = json!([["coder", 0], ["mender", 1]]);
    let ledger = json_lines(&run_dir.join("ledger.jsonl"));

    for result in results(run_dir) {
        let problem = result["instance_id"].as_str().unwrap();
        let transcript = json_lines(&run_dir.join(problem).join("transcript.jsonl"));
        let booked_calls = ledger.iter().filter(|call| call["problem"] == problem);
        let role_and_round = |call: &Value| json!([call["speaker"], call["method_round"]]);

        assert_eq!(
            Value::from_iter(transcript.iter().map(role_and_round)),
            expected_calls
        );
        assert_eq!(Value::from_iter(booked_calls.map(role_and_round)), expected_calls);
        assert_eq!(result["belief"], "accepted");
    }

    let summary = summary(run_dir);
    assert_eq!(summary["final_programs"]["accepted_right"], 3);
    assert_eq!(summary["final_programs"]["accepted_wrong"], 1);
    assert_eq!(summary["repairs"]["by_cause"]["wrong_result"]["mended"], 3);
}

fn finish_open_runs(archive: &UnpackedArchive) -> String {
    odd_models::finish_local_runs(archive);

    // The method asks for 200,000 tokens in its second call, and receives the highest limit.
    let after_cut_off_answers = ["thinker 0 1 131072", "thinker 0 2 131072", "thinker 1 2 131072"];
    let after_refusals = ["odd 0 2 131072", "odd 8 2 131072", "odd 9 2 131072"];
    for (dir, labels) in [
        ("opened/mine", after_cut_off_answers),
        ("opened/refused", after_refusals),
    ] {
        let run_dir = first_run(archive, dir);
        archive.move_paths(STORED_DIR, &run_dir.join(".state/method-files.json"));
        assert_labels(&run(archive, &resume_command(&run_dir), 0), &labels);
    }

    scores(&archive.path("opened"))
}

pub(super) fn report_large_run(archive: &UnpackedArchive) -> String {
    let run_dir = first_run(archive, "large");
    let assert_table_has_score = || {
        let table: Value = archive
            .coordinator("compare --table large --json")
            .parse()
            .unwrap();
        assert_eq!(table["cells"][0]["samples"], 50, "{table}");
        assert_eq!(table["cells"][0]["score"]["rate"], 50.0, "{table}");
    };

    // The table first comes from the overview that the release wrote.
    assert_table_has_score();
    fs::remove_file(run_dir.join("overview.jsonl")).unwrap();
    report_again(archive, &run_dir);
    assert!(run_dir.join("overview.jsonl").exists());
    assert_table_has_score();

    scores(&run_dir)
}

fn run_command(flags: &str) -> String {
    format!("run --base-url http://127.0.0.1:{PORT}/v1 {flags}")
}

fn resume_command(run_dir: &Path) -> String {
    format!("run --resume {}", run_dir.display())
}

/// Runs a command that must end with `exit_code`, and returns its calls.
fn run(archive: &UnpackedArchive, command: &str, exit_code: i32) -> Vec<Value> {
    run_with(archive, command, &[], exit_code)
}

/// Like [`run`], but with additional environment variables.
pub(super) fn run_with(
    archive: &UnpackedArchive,
    command: &str,
    environment: &[(&str, &str)],
    exit_code: i32,
) -> Vec<Value> {
    archive.calls_during(|| {
        let ran = archive.try_coordinator_with(command, environment);
        assert_eq!(ran.code, Some(exit_code), "{command}\n{}", ran.stderr);
    })
}

/// Asserts that the calls have exactly these labels, in any order.
#[track_caller]
fn assert_labels(calls: &[Value], expected: &[&str]) {
    let mut labels: Vec<&str> = calls.iter().map(|call| call["label"].as_str().unwrap()).collect();
    labels.sort_unstable();
    let mut expected = expected.to_vec();
    expected.sort_unstable();

    assert_eq!(labels, expected);
}

/// Returns the ids of the problems that a run has passed, in their order.
fn passed_problems(run_dir: &Path) -> Vec<Value> {
    let passed = results(run_dir)
        .into_iter()
        .filter(|result| result["passed"] == true);
    passed.map(|mut result| result["source_id"].take()).collect()
}

pub(super) fn results(run_dir: &Path) -> Vec<Value> {
    let mut file = json(&run_dir.join("summary.json"));
    serde_json::from_value(file["results"].take()).unwrap()
}

fn json_lines(file: &Path) -> Vec<Value> {
    let text = fs::read_to_string(file).unwrap();
    text.lines().map(|line| line.parse().unwrap()).collect()
}

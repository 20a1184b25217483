//! Finishes the archive's open local runs. Each must keep its stored verdicts, and make only the calls that it lacks.

use std::fs;
use std::path::Path;

use roundhouse_tests::assert_has;
use serde_json::{Value, json};

use super::calls::{ODD_CALLS, REPAIR_CALLS, assert_calls};
use super::outcomes::{
    CONTEST_PROGRAMS, RIGHT, assert_new_verdicts, assert_odd_has_ended, assert_repair_has_ended,
    complete_score, officially_passed, verdicts,
};
use super::{Port, SERVE_COMMAND, create_environment, overwrite_weights, run, start_server, unpack};
use crate::stored::archives::remarks::results;
use crate::stored::archives::reuse::assert_extraction;
use crate::stored::archives::stopped_runs::{first_run, summary};
use crate::stored::archives::unpacked::{UnpackedArchive, scores};

#[test]
fn runs_with_timeouts_keep_their_verdicts() {
    let Some(archive) = unpack() else { return };
    let _model = start_server(&archive, Port::RunsWithTimeouts);

    finish_repair(&archive);
    finish_own_method(&archive);
    finish_with_limit_for_each_call(&archive);
    judge_generated_run(&archive);
    finish_evaluation(&archive);
}

#[test]
fn killed_runs_keep_their_rules() {
    let Some(archive) = unpack() else { return };
    let _model = start_server(&archive, Port::KilledRuns);

    finish_with_remarks(&archive);
    finish_after_cut_off_answer(&archive);
    finish_with_statement_rules(&archive);
    finish_with_own_comparator(&archive);
    finish_with_checkpoint(&archive);
}

#[test]
fn stopped_runs_can_be_finished() {
    let Some(archive) = unpack() else { return };
    let _model = start_server(&archive, Port::StoppedRuns);

    finish_after_lost_sample(&archive);
    finish_with_larger_context(&archive);
    finish_with_larger_budget(&archive);

    create_environment(&archive);
    finish_with_package(&archive, "stopped/package");
    finish_with_package(&archive, "stopped/rounds");
}

fn finish_repair(archive: &UnpackedArchive) {
    let run_dir = first_run(archive, "timeouts_open/repair");

    assert_calls(&run(archive, &resume(&run_dir, ""), 0), &REPAIR_CALLS);
    assert_eq!(scores(&run_dir), "4/5");
    assert_repair_has_ended(archive, &run_dir);
}

fn finish_own_method(archive: &UnpackedArchive) {
    let run_dir = first_run(archive, "timeouts_open/mine");

    let calls = run(archive, &resume(&run_dir, ""), 0);

    assert_calls(&calls, &REPAIR_CALLS);
    assert_eq!(scores(&run_dir), "2/3");
    assert_eq!(verdicts(&run_dir), [RIGHT, "AAAATTT-", RIGHT]);

    // The new prompts quote the stored verdicts of the public tests.
    let prompts = Value::from(calls).to_string();
    assert_has(&prompts, "a+b+31. Its tests gave ['TLE', 'TLE', 'TLE', 'TLE']");
    assert_has(&prompts, "a+b+34. Its tests gave ['AC', 'TLE', 'AC', 'AC']");
}

fn finish_with_limit_for_each_call(archive: &UnpackedArchive) {
    let run_dir = first_run(archive, "timeouts_open/calls");

    assert_calls(&run(archive, &resume(&run_dir, ""), 0), &["slow 31 1 4096"]);
    assert_eq!(scores(&run_dir), "1/2");

    let verdicts = verdicts(&run_dir);
    assert_eq!(verdicts[0], "AAAAA");
    assert_new_verdicts(&verdicts[1], "TTTTT");

    let limits = &summary(&run_dir)["provenance"]["limits"];
    assert_eq!(limits["call_cpu_ms"], 200, "{limits}");
    assert_extraction(&[run_dir], 8);
}

fn judge_generated_run(archive: &UnpackedArchive) {
    let run_dir = first_run(archive, "timeouts/unjudged");
    let command = format!("evaluate --run {}", run_dir.display());

    assert_calls(&run(archive, &command, 0), &[]);
    assert_eq!(scores(&run_dir), "1/2");

    let verdicts = verdicts(&run_dir);
    assert_eq!(verdicts[0], RIGHT);
    assert_new_verdicts(&verdicts[1], "TTTTTTTT");
}

fn finish_evaluation(archive: &UnpackedArchive) {
    let run_dir = first_run(archive, "evaluated/open");

    assert_calls(&run(archive, &resume(&run_dir, ""), 0), &[]);
    assert_eq!(scores(&run_dir), "3/6");

    let verdicts = verdicts(&run_dir);
    assert_eq!(verdicts[..5], [RIGHT, RIGHT, RIGHT, "TTT-----", "AAAATTT-"]);
    assert_new_verdicts(&verdicts[5], "AAAAATTT");
}

fn finish_with_remarks(archive: &UnpackedArchive) {
    let run_dir = first_run(archive, "opened/odd");

    assert_calls(&run(archive, &resume(&run_dir, ""), 0), &ODD_CALLS);
    assert_eq!(scores(&run_dir), "6/7");
    assert_odd_has_ended(archive, &run_dir);
}

fn finish_after_cut_off_answer(archive: &UnpackedArchive) {
    let run_dir = first_run(archive, "opened/wordy");

    let calls = run(archive, &resume(&run_dir, ""), 0);

    assert_calls(&calls, &["wordy 1 1 32768", "wordy 2 1 32768"]);
    assert_eq!(scores(&run_dir), "3/3");
    assert_eq!(summary(&run_dir)["answers_cut_off"], 1);
}

fn finish_with_statement_rules(archive: &UnpackedArchive) {
    let run_dir = first_run(archive, "opened/official");

    let calls = run(archive, &resume(&run_dir, ""), 0);

    assert_calls(&calls, &["mock 21 1 4096", "mock 3 1 4096"]);
    assert_eq!(scores(&run_dir), "3/4");
    assert_eq!(verdicts(&run_dir), CONTEST_PROGRAMS);
    assert_eq!(officially_passed(&run_dir), 1);
}

/// The program for N = 14 prints a leading zero, which the comparator `strict` rejects.
fn finish_with_own_comparator(archive: &UnpackedArchive) {
    let run_dir = first_run(archive, "opened/own");

    assert_calls(&run(archive, &resume(&run_dir, ""), 0), &["mock 14 1 4096"]);
    assert_eq!(scores(&run_dir), "2/3");
    assert_eq!(verdicts(&run_dir), ["A", "A", "W"]);
    assert_eq!(summary(&run_dir)["provenance"]["comparator"], "strict");

    let results = results(&run_dir);
    let difficulties: Value = results
        .iter()
        .map(|result| result["difficulty"].clone())
        .collect();
    assert_eq!(difficulties, json!(["easy", "hard", "easy"]));
}

fn finish_with_checkpoint(archive: &UnpackedArchive) {
    let run_dir = first_run(archive, "opened/served");
    let command = resume(&run_dir, &format!("--serve '{SERVE_COMMAND}'"));

    // The stored hash keeps other weights out of the run.
    let (weights, copy) = (
        archive.path("checkpoint/model.safetensors"),
        archive.path("weights"),
    );
    fs::copy(&weights, &copy).unwrap();
    overwrite_weights(archive);
    assert_calls(&run(archive, &command, 2), &[]);
    fs::rename(copy, weights).unwrap();

    assert_calls(&run(archive, &command, 0), &["./checkpoint 1 1 4096"]);
    assert_eq!(scores(&run_dir), "2/2");
}

fn finish_after_lost_sample(archive: &UnpackedArchive) {
    let run_dir = first_run(archive, "stopped/lost");

    assert_calls(&run(archive, &resume(&run_dir, ""), 3), &["mock 1 1 4096"]);
    assert_eq!(scores(&run_dir), "4/6 incomplete (1 error)");
    assert_eq!(verdicts(&run_dir), ["AA", "AA", "AA", "WW", "AA", ""]);
    assert_eq!(summary(&run_dir)["errors_counted_as_failed"], 1);
}

fn finish_with_larger_context(archive: &UnpackedArchive) {
    let run_dir = first_run(archive, "stopped/ollama");

    let calls = run(archive, &resume(&run_dir, ""), 0);

    assert_calls(&calls, &["ollama 1 1 4096", "ollama 2 1 4096"]);
    assert_eq!(complete_score(&run_dir), "3/3");
}

fn finish_with_larger_budget(archive: &UnpackedArchive) {
    let run_dir = first_run(archive, "stopped/budget");
    assert_calls(&run(archive, &resume(&run_dir, ""), 3), &[]);

    let calls = run(archive, &resume(&run_dir, "--budget-tokens 1000000"), 0);

    assert_calls(&calls, &["mock 21 1 4096", "mock 3 1 4096"]);
    assert_eq!(scores(&run_dir), "3/4");
    assert_eq!(verdicts(&run_dir), CONTEST_PROGRAMS);
}

fn finish_with_package(archive: &UnpackedArchive, dir: &str) {
    let run_dir = first_run(archive, dir);

    let calls = run(archive, &resume(&run_dir, "--python env/bin/python"), 0);

    assert_calls(&calls, &[]);
    assert_eq!(scores(&run_dir), "2/2", "{dir}");
}

fn resume(run_dir: &Path, flags: &str) -> String {
    format!("run --resume {} {flags}", run_dir.display())
}

//! Repeats the local commands that made the archive. They must reuse its runs, its samples and its cached answers.

use std::path::Path;

use serde_json::Value;

use super::calls::assert_calls;
use super::outcomes::{RIGHT, assert_new_verdicts, complete_score, verdicts};
use super::{
    CONTEST, ODD_PROBLEMS, Port, SERVE_COMMAND, SERVER, SLOW, overwrite_weights, run, start_server, unpack,
};
use crate::stored::archives::reuse::ArchivedModel;
use crate::stored::archives::stopped_runs::first_run;
use crate::stored::archives::unpacked::{UnpackedArchive, runs_below};

const TWO_SUMS: &str = "--problems problems.jsonl --ids sum_0,sum_1 --method direct";

#[test]
fn repeated_commands_reuse_stored_answers() {
    let Some(archive) = unpack() else { return };
    let _model = start_server(&archive, Port::Stored);

    repeat_and_grow_experiment(&archive);
    repeat_comparison_with_sampling(&archive);
    repeat_killed_experiment(&archive);
    repeat_contest(&archive);
    use_answer_cache(&archive);
    repeat_with_listed_weights(&archive);
}

#[test]
fn only_new_weights_measure_checkpoint_again() {
    let Some(archive) = unpack() else { return };
    let command = format!(
        "run {TWO_SUMS} --model ./checkpoint --serve '{SERVE_COMMAND}' --name served --output-dir finished"
    );

    assert_calls(&repeat(&archive, &command, "finished/served"), &[]);

    overwrite_weights(&archive);
    let calls = run_beside(&archive, &command, "finished/served");
    assert_calls(&calls, &["./checkpoint 0 1 4096", "./checkpoint 1 1 4096"]);
}

fn repeat_and_grow_experiment(archive: &UnpackedArchive) {
    let command = |limit: usize| {
        let flags =
            format!("{SLOW} --config both.toml --evaluate-rounds --limit {limit} --output-dir timeouts");
        run_at(Port::Stored, &flags)
    };
    assert_calls(&repeat(archive, &command(5), "timeouts/both"), &[]);

    let earlier_runs = runs_below(&archive.path("timeouts/both"));
    let calls = run_beside(archive, &command(6), "timeouts/both");
    assert_calls(&calls, &["slow 35 1 4096"; 2]);

    let mut new_runs = runs_below(&archive.path("timeouts/both"));
    new_runs.retain(|run_dir| !earlier_runs.contains(run_dir));
    let [direct, repair] = new_runs.as_slice() else {
        panic!("{new_runs:?}");
    };
    assert_new_run(
        direct,
        &[RIGHT, "TTTTTTTT", "AAAATTTA", "WATTTTTT", "ATAAAAAA", RIGHT],
    );
    assert_new_run(repair, &[RIGHT, RIGHT, "AAAATTTA", RIGHT, RIGHT, RIGHT]);
}

/// `complete` has the verdicts of each program if no test is skipped.
fn assert_new_run(run_dir: &Path, complete: &[&str]) {
    let verdicts = verdicts(run_dir);

    assert_eq!(verdicts.len(), complete.len(), "{verdicts:?}");
    for (program, complete) in verdicts.iter().zip(complete) {
        assert_new_verdicts(program, complete);
    }
}

fn repeat_comparison_with_sampling(archive: &UnpackedArchive) {
    let flags = format!(
        "{SLOW} --ids sum_30,sum_34 --method mine.py:solve --against-sampling --baseline-samples 2 --name against \
         --output-dir timeouts"
    );

    let calls = repeat(archive, &run_at(Port::Stored, &flags), "timeouts/against");
    assert_calls(&calls, &[]);
}

fn repeat_killed_experiment(archive: &UnpackedArchive) {
    let killed = runs_below(&archive.path("timeouts_open/both")).remove(1);
    let flags =
        format!("{SLOW} --ids sum_30,sum_32,sum_34 --config both.toml --staged --output-dir timeouts_open");

    let calls = repeat(archive, &run_at(Port::Stored, &flags), "timeouts_open/both");

    assert_calls(&calls, &["slow 34 3 4096"]);
    assert_new_run(&killed, &[RIGHT, "AAAATTTA", RIGHT]);
}

fn repeat_contest(archive: &UnpackedArchive) {
    let flags = format!("{CONTEST} --config both.toml --output-dir finished");

    let calls = repeat(archive, &run_at(Port::Stored, &flags), "finished/both");
    assert_calls(&calls, &[]);
}

fn repeat_with_listed_weights(archive: &UnpackedArchive) {
    let flags = format!("{TWO_SUMS} --model tuned --name tuned --output-dir finished");
    let repeat_at = |port: Port| repeat(archive, &run_at(port, &flags), "finished/tuned");
    assert_calls(&repeat_at(Port::Stored), &[]);

    let port = Port::MovedServer as u16;
    let same_weights = ArchivedModel::start(archive, &[SERVER], port);
    assert_calls(&repeat_at(Port::MovedServer), &[]);
    drop(same_weights);

    let _other_weights = ArchivedModel::start_with(archive, &[SERVER], port, &[("SUMS_WEIGHTS", "other")]);
    let calls = run_beside(archive, &run_at(Port::MovedServer, &flags), "finished/tuned");
    assert_calls(&calls, &["tuned 0 1 4096", "tuned 1 1 4096"]);
}

fn use_answer_cache(archive: &UnpackedArchive) {
    let assert_cached = |name: &str, flags: &str, labels: &[&str], score: &str| {
        // The cached calls were made one after another, and an answer can change the limits of later calls.
        let flags = format!("{flags} --workers 1 --answers answers --output-dir new/{name}");

        assert_calls(&run(archive, &run_at(Port::Stored, &flags), 0), labels);
        let run_dir = first_run(archive, &format!("new/{name}"));
        assert_eq!(complete_score(&run_dir), score, "{name}");
    };
    let repair = "--method self-repair --max-rounds 3";

    let slow = format!("{SLOW} --ids sum_30,sum_34 {repair} --timeouts-max 3");
    assert_cached("slow", &slow, &[], "2/2");

    let thinker = format!("--model thinker --problems problems.jsonl --limit 1 {repair}");
    assert_cached("thinker", &thinker, &[], "1/1");

    let wordy = "--model wordy --problems problems.jsonl --limit 3 --method direct";
    assert_cached("wordy", wordy, &[], "3/3");

    // A refusal is never cached.
    let odd = format!("--model odd {ODD_PROBLEMS} {repair}");
    assert_cached("odd", &odd, &["odd 8 1 4096"], "6/7");

    // The answer that outgrew the context is drawn again.
    let ollama = format!("--model ollama {TWO_SUMS}");
    assert_cached("ollama", &ollama, &["ollama 1 1 4096"], "2/2");
}

/// Like [`run_beside`], but the command must find its runs in `dir`, and add none.
fn repeat(archive: &UnpackedArchive, command: &str, dir: &str) -> Vec<Value> {
    let stored_runs = runs_below(&archive.path(dir));

    let calls = run_beside(archive, command, dir);

    assert_eq!(runs_below(&archive.path(dir)), stored_runs, "{command}");
    calls
}

/// Runs a command, and returns its calls. The finished runs in `dir` must keep their verdicts.
fn run_beside(archive: &UnpackedArchive, command: &str, dir: &str) -> Vec<Value> {
    let mut finished = runs_below(&archive.path(dir));
    finished.retain(|run_dir| run_dir.join("summary.json").exists());
    let all_verdicts = || -> Vec<Vec<String>> { finished.iter().map(|run_dir| verdicts(run_dir)).collect() };
    let stored_verdicts = all_verdicts();

    let calls = run(archive, command, 0);

    assert_eq!(all_verdicts(), stored_verdicts, "{command}");
    calls
}

fn run_at(port: Port, flags: &str) -> String {
    format!("run --base-url {} {flags}", port.url())
}

//! Continues the runs of the archive b162ef9. A stopped run must cost nothing until its owner continues it.

use std::fs;
use std::path::{Path, PathBuf};

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::host::SYSTEM_PYTHON;
use roundhouse_tests::{assert_has, json, wait_until};
use serde_json::{Value, json};

use super::reuse::{ArchivedModel, assert_calls, assert_extraction, is_finished, sorted_scores};
use super::unpacked::{UnpackedArchive, runs_below, scores, words};
use super::{assert_same_summary, finish_local_runs, replay};

/// The archive's own benchmark, which no other archive has.
pub(super) const BENCHMARK: &str = "adding";
/// Samples and cached answers are reused only from the same address.
const PORT: u16 = 18748;
/// The directory in which the archive was made.
const STORED_DIR: &str = "/tmp/compat9";

const LARGE_BUDGET: &str = "--budget-tokens 1000000";
const WORDING_FILE: &str = "mine/wording.py";
/// The method's wording before it was edited.
const FIRST_WORDING: &str = "HOW = \"Use no library.\"\n";
const CANCELLED: &str = "cancelled (its method was edited)";

/// Finishes a part of the archive, and returns the scores of its runs. Returns `None` for an input of other parts.
pub(super) fn finish(archive: &UnpackedArchive, part: &str) -> Option<String> {
    let finish_part = match part {
        "answers" => use_answer_cache,
        "broken" => finish_after_broken_answers,
        "fleet" => finish_fleet,
        "large" => report_large_run,
        "long" => finish_with_long_answers,
        "paper" => repeat_comparison,
        "recording.jsonl" => replay_plain_recording,
        "worded" => finish_in_stored_wording,
        "worded-recording.jsonl" => replay_worded_recording,
        _ => return None,
    };

    let _model = ArchivedModel::start(archive, &["bin/sums-server"], PORT);
    let edited_wording = fs::read(archive.path(WORDING_FILE)).unwrap();
    let scores = finish_part(archive);

    // The fleet and the local comparison share the method.
    fs::write(archive.path(WORDING_FILE), edited_wording).unwrap();
    Some(scores)
}

fn finish_with_long_answers(archive: &UnpackedArchive) -> String {
    let run_dir = first_run(archive, "long");
    archive.move_paths(STORED_DIR, &run_dir.join(".state/model-servers.json"));

    assert_stays_stopped(archive, &run_dir);
    assert_long_limits(&resume_with_budget(archive, &run_dir));
    scores(&run_dir)
}

fn finish_after_broken_answers(archive: &UnpackedArchive) -> String {
    let run_dir = first_run(archive, "broken");

    assert_stays_stopped(archive, &run_dir);
    let stopped = summary(&run_dir);
    assert_eq!(stopped["status"], "incomplete (budget: 1938 of 1800 tokens used)");
    assert_eq!(stopped["token_usage"]["total"], 600);
    assert_eq!(stopped["token_usage"]["broken_estimate"]["total"], 1_338);

    resume_with_budget(archive, &run_dir);
    assert_eq!(caveat_kinds(&summary(&run_dir)), ["redrawn_answers"]);
    scores(&run_dir)
}

fn finish_in_stored_wording(archive: &UnpackedArchive) -> String {
    let run_dir = first_run(archive, "worded");
    let (downloads, hidden) = (archive.path("hf"), archive.path("hidden"));

    fs::rename(&downloads, &hidden).unwrap();
    assert_stays_stopped(archive, &run_dir);
    let requests = resume_with_budget(archive, &run_dir);
    fs::rename(&hidden, &downloads).unwrap();

    let expected = [3, 4].map(|n| format!("Kindly add these up: # Return a+b+{n}.\n|def add(a, b):\n"));
    assert_eq!(sorted_prompts(&requests), expected);
    scores(&run_dir)
}

/// Resumes a run without a new budget. It must make no call, and write the same summary again from its store.
fn assert_stays_stopped(archive: &UnpackedArchive, run_dir: &Path) {
    let before = summary(run_dir);
    fs::remove_file(run_dir.join("summary.json")).unwrap();

    let requests = requests_during(archive, || {
        let ran = archive.try_coordinator(&format!("run --resume {}", run_dir.display()));
        assert_eq!(ran.code, Some(3), "{}", ran.stderr);
    });
    assert_eq!(requests.len(), 0);

    let now = summary(run_dir);
    for key in ["status", "passed", "token_usage"] {
        assert_eq!(now[key], before[key], "{key}");
    }
}

/// Finishes a stopped run, and returns its further requests.
fn resume_with_budget(archive: &UnpackedArchive, run_dir: &Path) -> Vec<Value> {
    let command = format!("run --resume {} {LARGE_BUDGET}", run_dir.display());
    let requests = requests_during(archive, || _ = archive.coordinator(&command));

    assert_extraction(&[run_dir.to_owned()], 7);
    requests
}

fn repeat_comparison(archive: &UnpackedArchive) -> String {
    let stored_runs = runs_below(&archive.path("paper"));
    let [baseline, method] = stored_runs.as_slice() else {
        panic!("{stored_runs:?}");
    };

    assert_exploratory_win(archive);
    let hidden = archive.path("hidden");
    fs::rename(baseline, &hidden).unwrap();
    assert_exploratory_win(archive);
    fs::rename(&hidden, baseline).unwrap();

    archive.move_paths(STORED_DIR, &method.join(".state/method-files.json"));
    fs::write(archive.path(WORDING_FILE), FIRST_WORDING).unwrap();
    let command = run_command(
        "--model lacking --method mine/method.py:solve --against-sampling --baseline-samples 2 --name lead \
         --output-dir paper --lang en",
    );
    let conclusion = assert_calls(archive, &command, 0);
    assert_has(
        &conclusion,
        "is exploratory, because missing libraries could explain",
    );
    assert_has(&conclusion, "The difference, +87.5 points");

    // If this host's Python has other libraries, a further run judges the baseline's answers again.
    for run_dir in runs_below(&archive.path("paper")) {
        if !stored_runs.contains(&run_dir) {
            assert_eq!(scores(&run_dir), scores(baseline));
        }
    }
    assert_extraction(&stored_runs, 7);
    sorted_scores(&stored_runs)
}

fn assert_exploratory_win(archive: &UnpackedArchive) {
    let table: Value = archive
        .coordinator("compare --table paper --json")
        .parse()
        .unwrap();
    let comparison = &table["comparisons"][0];

    assert_eq!(comparison["outcome"], "better", "{table}");
    assert_eq!(comparison["exploratory"], true, "{table}");
    assert!(caveat_kinds(comparison).contains(&"missing_libraries"), "{table}");
}

fn use_answer_cache(archive: &UnpackedArchive) -> String {
    let command = run_command("--method direct --limit 2 --answers answers --output-dir new/answers");
    assert_calls(archive, &format!("{command} --model thinker"), 0);

    // The server reports the number in this file as the size of its context.
    let context_file = archive.path("context");
    for (context_tokens, calls) in [(200_000, 0), (2_000, 0), (3_000, 2)] {
        fs::write(&context_file, context_tokens.to_string()).unwrap();
        assert_calls(archive, &format!("{command} --model mock"), calls);
    }
    fs::remove_file(context_file).unwrap();

    scores(&archive.path("new/answers"))
}

fn report_large_run(archive: &UnpackedArchive) -> String {
    let scores = finish_local_runs(archive, "large");

    let run_dir = first_run(archive, "large");
    assert_eq!(caveat_kinds(&summary(&run_dir)), ["missing_libraries"]);
    assert!(run_dir.join("overview.jsonl").exists());
    scores
}

fn replay_plain_recording(archive: &UnpackedArchive) -> String {
    let scores = replay(archive, "recording.jsonl");

    assert_extraction(&runs_below(&archive.path("new/recording.jsonl")), 7);
    scores
}

fn replay_worded_recording(archive: &UnpackedArchive) -> String {
    archive.coordinator(&format!(
        "run --model recorded:worded-recording.jsonl --benchmark ./{BENCHMARK} --wording official \
         --output-dir new/worded"
    ));

    scores(&archive.path("new/worded"))
}

fn finish_fleet(archive: &UnpackedArchive) -> String {
    // The coordinator must write the finished run again from its store.
    let outdated = runs_below(&archive.path("fleet/out/outdated"));
    let finished_file = outdated[1].join("summary.json");
    let finished = json(&finished_file);
    fs::remove_dir_all(&outdated[1]).unwrap();

    let calls_before = archive.calls_n();
    let generation = format!(
        "--slots 1 --endpoint lab=http://127.0.0.1:{PORT}/v1 --api-key-file lab=key.txt \
         --method mine=mine/method.py:solve"
    );
    let fleet = start_fleet(archive, STORED_DIR, &generation);
    wait_until("the finished run is written again", || finished_file.exists());
    assert_same_summary(&finished, &json(&finished_file));
    wait_until("`edited` waits for its wording", || {
        status(&fleet, "edited")
            .to_string()
            .contains("`wording.py` has changed")
    });
    assert_eq!(archive.calls_n(), calls_before);

    assert_long_limits(&continue_run(
        archive,
        &fleet,
        &format!("resume {LARGE_BUDGET}"),
        "long",
    ));
    raise_shared_budget(archive, &fleet);
    undo_edit(archive);

    // Both runs were cancelled with the same reason, but only `outdated` by `submit`.
    let submit = format!("submit --model mock --benchmark ./{BENCHMARK} --method mine --name");
    assert_eq!(continue_run(archive, &fleet, &submit, "cancelled").len(), 0);
    assert_eq!(summary(&outdated[0])["status"], CANCELLED);
    assert_eq!(continue_run(archive, &fleet, &submit, "outdated").len(), 2);

    let usage = archive.coordinator(&format!("runs usage --json --coordinator {}", fleet.url));
    let usage: Value = usage.parse().unwrap();
    assert_eq!(usage[0]["tokens"], 164_586, "{usage}");

    for name in ["long", "budget", "outdated"] {
        let file = first_run(archive, &format!("fleet/out/{name}")).join("summary.json");
        wait_until(&format!("`{name}` has its reports"), || is_finished(&file));
    }
    let run_dirs = runs_below(&archive.path("fleet/out"));
    assert_extraction(&run_dirs, 7);
    sorted_scores(&run_dirs)
}

/// Starts the coordinator, and waits until both workers have joined.
///
/// The archive was made in `stored_dir`. `generation` has the flags that only the generation worker takes.
pub(super) fn start_fleet(archive: &UnpackedArchive, stored_dir: &str, generation: &str) -> Fleet {
    let mut fleet = start_coordinator(archive, stored_dir);

    let evaluation = format!("--role eval --slots 1 --python {SYSTEM_PYTHON}");
    join(archive, &mut fleet, "eval", &evaluation);
    join(archive, &mut fleet, "gen", &format!("--role gen {generation}"));
    fleet
}

/// Starts the fleet's coordinator without workers. The archive was made in `stored_dir`.
pub(super) fn start_coordinator(archive: &UnpackedArchive, stored_dir: &str) -> Fleet {
    let dir = archive.path("fleet").display().to_string();
    let mut fleet = Fleet::start_with(&[
        "--data-dir",
        &format!("{dir}/data"),
        "--output-dir",
        &format!("{dir}/out"),
    ]);
    fleet.worker_dir = archive.place.path().to_owned();
    archive.move_paths(stored_dir, &archive.path("fleet/wgen/traced-files.json"));
    fleet
}

/// Starts a worker in its stored data directory, and waits until it has joined.
pub(super) fn join(archive: &UnpackedArchive, fleet: &mut Fleet, name: &str, flags: &str) {
    let flags = format!("--name {name} --data-dir fleet/w{name} {flags}");
    let calls_file = archive.path("calls.jsonl");
    let environment = [
        ("PATH", "/usr/bin:/bin"),
        ("PYTHONDONTWRITEBYTECODE", "1"),
        ("SUMS_CALLS", calls_file.to_str().unwrap()),
    ];

    let worker = fleet.join(&words(&flags), &environment);
    wait_until(&format!("`{name}` has joined"), || {
        fleet.worker_output(worker).contains("joined")
    });
}

/// Raises the budget of the experiment `budget` twice. A deleted run has used 60 of its tokens.
fn raise_shared_budget(archive: &UnpackedArchive, fleet: &Fleet) {
    let reason = || status(fleet, "budget")[0]["reason"].take();
    let own_usage = &summary(&first_run(archive, "fleet/out/budget"))["token_usage"];
    assert_eq!(own_usage["total"], 60);
    assert_eq!(reason(), "budget: 120 of 120 tokens used");

    let requests = continue_run(archive, fleet, "resume --budget-tokens 150", "budget");
    assert_eq!(requests.len(), 1);
    assert_eq!(reason(), "budget: 150 of 150 tokens used");

    let requests = continue_run(archive, fleet, &format!("resume {LARGE_BUDGET}"), "budget");
    assert_eq!(requests.len(), 2);
}

/// Restores the wording for which the run `edited` waits. Its method must still receive all parts of each problem.
fn undo_edit(archive: &UnpackedArchive) {
    let file = first_run(archive, "fleet/out/edited").join("summary.json");
    let requests = requests_during(archive, || {
        fs::write(archive.path(WORDING_FILE), FIRST_WORDING).unwrap();
        wait_until("`edited` is finished", || is_finished(&file));
    });

    let expected = [2, 3, 4].map(|n| format!("# Return a+b+{n}.\n|def add(a, b):\n|easy|Use no library."));
    assert_eq!(sorted_prompts(&requests), expected);
}

/// Runs a client's `command`, followed by an experiment's `name`. Returns the requests that are made until none of that
/// experiment's runs is active.
fn continue_run(archive: &UnpackedArchive, fleet: &Fleet, command: &str, name: &str) -> Vec<Value> {
    requests_during(archive, || {
        archive.coordinator(&format!("{command} {name} --coordinator {}", fleet.url));
        wait_for_rest(fleet, name);
    })
}

/// Waits until none of an experiment's runs is active.
pub(super) fn wait_for_rest(fleet: &Fleet, name: &str) {
    wait_until(&format!("`{name}` is at rest"), || {
        let runs = status(fleet, name);
        runs.as_array()
            .unwrap()
            .iter()
            .all(|run| run["state"] != "active")
    });
}

/// Returns the status of each run of an experiment.
pub(super) fn status(fleet: &Fleet, name: &str) -> Value {
    let ran = fleet.client(&["status", name, "--json"]);
    let mut status: Value = ran.stdout.parse().expect(&ran.stderr);
    status["runs"].take()
}

fn run_command(flags: &str) -> String {
    format!("run --base-url http://127.0.0.1:{PORT}/v1 --problems problems.jsonl {flags}")
}

pub(super) fn first_run(archive: &UnpackedArchive, dir: &str) -> PathBuf {
    runs_below(&archive.path(dir)).remove(0)
}

pub(super) fn summary(run_dir: &Path) -> Value {
    json(&run_dir.join("summary.json"))["summary"].take()
}

/// Returns the kinds of the caveats of a summary or a comparison.
pub(super) fn caveat_kinds(result: &Value) -> Vec<&str> {
    let caveats = result["caveats"].as_array().unwrap();
    caveats
        .iter()
        .map(|caveat| caveat["kind"].as_str().unwrap())
        .collect()
}

/// Returns the requests about a problem that the archive's server receives while `action` runs.
fn requests_during(archive: &UnpackedArchive, action: impl FnOnce()) -> Vec<Value> {
    let calls = archive.calls_during(action);
    calls.into_iter().map(|mut call| call["request"].take()).collect()
}

/// Asserts that a run has made its three remaining calls with the limit for a model that reasons.
fn assert_long_limits(requests: &[Value]) {
    let limits: Value = requests
        .iter()
        .map(|request| request["max_tokens"].clone())
        .collect();
    assert_eq!(limits, json!([131_072, 131_072, 131_072]));
}

fn sorted_prompts(requests: &[Value]) -> Vec<&str> {
    let mut prompts: Vec<&str> = requests
        .iter()
        .map(|request| request["messages"][0]["content"].as_str().unwrap())
        .collect();
    prompts.sort_unstable();
    prompts
}

//! Tests that the budget and the status count a long answer before it is complete, on one machine and on a fleet.

use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, Reply, ScriptedResponse};
use roundhouse_tests::{TestDir, json, wait_until};
use serde_json::Value;

use super::{KEY, assert_code, run_dir, write_sums};

const SETTINGS: &str = "--model m --method direct --lang en --max-tokens 131072";
const HOLD_NOTICE: &str = "the budget holds some slots back";
const SLOTS: &str = "12";

fn long_reply() -> Reply {
    Reply::text("```python\nprint(int(input()) + 1)\n```").with_reasoning_tokens(70_000)
}

/// A stream that is closed after about 40,000 tokens.
fn dropped_stream() -> ScriptedResponse {
    ScriptedResponse::BreakAfter {
        reply: long_reply(),
        bytes: 170_000,
    }
}

fn endless_stream() -> ScriptedResponse {
    ScriptedResponse::Reply(Reply {
        piece_chars: 16,
        ..long_reply().with_pause(Duration::from_millis(100))
    })
}

fn serve(response: ScriptedResponse) -> ModelServer {
    let server = ModelServer::in_sequence([response]);
    server.set_models(&["m"]);
    server
}

/// Solves every sum at once, except that the first call about problem 2 gets `first_answer`.
fn serve_sums_after(first_answer: ScriptedResponse) -> ModelServer {
    let is_first = AtomicBool::new(true);
    let server = ModelServer::start(move |request| {
        let addend = (1..=12).find(|number| request.prompt().contains(&format!("Problem {number}.")));
        if addend == Some(2) && is_first.swap(false, Ordering::SeqCst) {
            return first_answer.clone();
        }

        let addend = addend.unwrap_or_default();
        ScriptedResponse::text(format!("```python\nprint(int(input()) + {addend})\n```"))
    });
    server.set_models(&["m"]);
    server
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// Returns the command that runs `place`'s problems on one machine.
fn run_command(place: &TestDir, server: &ModelServer) -> String {
    write_sums(place, 12);
    format!(
        "run --problems sums.jsonl {SETTINGS} --workers {SLOTS} --base-url {}",
        server.url()
    )
}

/// Starts a fleet, and returns it with the command that submits its problems.
fn start_fleet(server: &ModelServer) -> (Fleet, String) {
    let mut fleet = Fleet::start();
    let endpoint = format!("openai={}", server.url());
    fleet.join(
        &["--role", "gen", "--slots", SLOTS, "--endpoint", &endpoint],
        &[KEY],
    );

    let problems = write_sums(&fleet.place, 12);
    let submit = format!("submit --problems {} {SETTINGS}", problems.display());
    (fleet, submit)
}

fn assert_one_broken_answer(run_dir: &Path) {
    let usage = &json(&run_dir.join("summary.json"))["summary"]["token_usage"];
    let estimate = &usage["broken_estimate"];
    assert_eq!(
        [&usage["calls"], &usage["lost"]["total"], &estimate["calls"]],
        [0, 0, 1]
    );
    assert!(
        (35_000..45_000).contains(&estimate["output"].as_u64().unwrap()),
        "{usage}"
    );

    let report = std::fs::read_to_string(run_dir.join("REPORT.txt")).unwrap();
    assert!(report.contains("  - Broken answers: about "), "{report}");
}

#[test]
fn many_slots_exceed_a_budget_by_less_than_one_call() {
    let server = serve(ScriptedResponse::Reply(long_reply()));
    let place = TestDir::new();
    let run = run_command(&place, &server) + " --budget-tokens 300000";
    let local = place.coordinator(&words(&run));
    assert_eq!(server.served().answers, 5, "{}", local.stderr);

    let (mut fleet, submit) = start_fleet(&server);
    fleet.join(&["--role", "eval", "--slots", "2"], &[]);
    let submitted = fleet.client(&words(&format!("{submit} --budget-tokens 300000 --wait")));
    assert_eq!(server.served().answers, 10, "{}", submitted.stderr);

    for ran in [local, submitted] {
        assert_code(&ran, 3);
        assert_eq!(ran.stderr.matches(HOLD_NOTICE).count(), 1, "{}", ran.stderr);
    }
}

#[test]
fn dropped_stream_uses_up_a_budget() {
    let server = serve(dropped_stream());
    let place = TestDir::new();
    let run = run_command(&place, &server) + " --budget-tokens 30000";
    assert_code(&place.coordinator(&words(&run)), 3);
    assert_code(
        &place.coordinator(&["run", "--resume", place.run_dir().to_str().unwrap()]),
        3,
    );
    assert_eq!(server.calls_n(), 1);
    assert_one_broken_answer(&place.run_dir());

    let (fleet, submit) = start_fleet(&server);
    assert_code(
        &fleet.client(&words(&format!("{submit} --budget-tokens 30000 --wait"))),
        3,
    );
    assert_eq!(server.calls_n(), 2);
    assert_one_broken_answer(&run_dir(&fleet));
}

#[test]
fn status_shows_tokens_as_they_arrive() {
    let server = serve(endless_stream());
    let (fleet, submit) = start_fleet(&server);
    assert_code(&fleet.client(&words(&format!("{submit} --limit 1"))), 0);

    let status =
        || -> Value { serde_json::from_str(&fleet.client(&["status", "last", "--json"]).stdout).unwrap() };
    wait_until("tokens arrive", || {
        status()["tokens_in_progress"].as_u64() > Some(0)
    });
    let overview = fleet.client(&["status"]).stdout;
    assert!(
        overview.contains("has 1 call in progress with about "),
        "{overview}"
    );

    assert_code(&fleet.client(&["cancel", "last"]), 0);
    let cancelled = status();
    assert_eq!(cancelled["calls_in_progress_n"], 0);
    assert!(cancelled["broken_tokens"].as_u64() > Some(0), "{cancelled}");
}

#[test]
fn answer_that_cancel_has_dropped_counts_as_redrawn() {
    let server = ModelServer::in_sequence([endless_stream(), ScriptedResponse::Reply(long_reply())]);
    server.set_models(&["m"]);
    let (mut fleet, submit) = start_fleet(&server);
    fleet.join(&["--role", "eval", "--slots", "2"], &[]);
    assert_code(&fleet.client(&words(&format!("{submit} --limit 1"))), 0);
    wait_until("tokens arrive", || {
        fleet.runs()[0]["tokens_in_progress"].as_u64() > Some(0)
    });

    assert_code(&fleet.client(&["cancel", "last"]), 0);
    assert_code(&fleet.client(&["retry", "last"]), 0);
    assert_code(&fleet.client(&words(&format!("{submit} --limit 1 --wait"))), 0);

    let summary = &json(&run_dir(&fleet).join("summary.json"))["summary"];
    assert_eq!([&summary["passed"], &summary["samples_redrawn"]], [1, 1]);
}

/// Returns how many samples have passed in the run with `total` samples below `output_dir`, and how many were drawn again.
fn passed_and_redrawn(output_dir: &Path, total: u64) -> [Value; 2] {
    let summary = fs::read_dir(output_dir)
        .unwrap()
        .map(|entry| entry.unwrap().path().join("summary.json"))
        .filter(|file| file.exists())
        .map(|file| json(&file)["summary"].take())
        .find(|summary| summary["total"] == total && summary["status"] == "complete")
        .expect("such a run is complete");
    [summary["passed"].clone(), summary["samples_redrawn"].clone()]
}

#[test]
fn larger_local_run_counts_a_broken_answer_as_redrawn() {
    let server = serve_sums_after(dropped_stream());
    let place = TestDir::new();
    let run = run_command(&place, &server).replace(&format!("--workers {SLOTS}"), "--sequential");
    let run = |flags: &str| place.coordinator(&words(&format!("{run} --name paper {flags}")));

    assert_code(&run("--limit 2 --budget-tokens 30000"), 3);
    assert_code(&run("--limit 3 --budget-tokens 900000"), 0);

    let output_dir = place.path().join("baseline_outputs/paper");
    assert_eq!(passed_and_redrawn(&output_dir, 3), [3, 1]);
}

/// The source of a method that makes one call, with `instruction` after the statement.
fn method_source(instruction: &str, version: u32) -> String {
    format!(
        "VERSION = {version}\ndef solve(problem):\n    return problem.ask(problem.statement + '{instruction}')\n"
    )
}

mod sweeps {
    use super::*;

    #[test]
    fn dropped_answer_counts_as_redrawn_in_every_run_that_takes_its_sample() {
        let server = serve_sums_after(endless_stream());
        let (mut fleet, submit) = start_fleet(&server);
        fleet.join(&["--role", "eval", "--slots", "2"], &[]);
        let submit = |flags: &str| fleet.client(&words(&format!("{submit} --name paper {flags}")));

        assert_code(&submit("--limit 3"), 0);
        wait_until("one answer arrives, and the others are stored", || {
            let run = &fleet.runs()[0];
            run["tokens_in_progress"].as_u64() > Some(0) && run["generated_n"] == 2
        });
        assert_code(&fleet.client(&["cancel", "paper"]), 0);

        // The first command draws the dropped answer again. The others, including the cancelled one, only copy it.
        let output_dir = fleet.place.path().join("baseline_outputs/paper");
        for limit in [4, 3, 5] {
            assert_code(&submit(&format!("--limit {limit} --wait")), 0);
            assert_eq!(passed_and_redrawn(&output_dir, limit), [limit, 1]);
        }
    }

    #[test]
    fn edited_method_counts_a_dropped_answer_only_if_it_reuses_replies() {
        for (edited_instruction, redrawn) in [(" Be brief.", Some(1)), (" Be careful.", None)] {
            let server = serve_sums_after(endless_stream());
            let mut fleet = Fleet::start();
            let method_file = fleet.place.path().join("mine.py");
            fs::write(&method_file, method_source(" Be brief.", 1)).unwrap();
            let worker = format!(
                "--role gen,eval --slots 3 --languages python3 --method mine=mine.py:solve --endpoint openai={}",
                server.url()
            );
            let worker = fleet.join(&words(&worker), &[KEY]);
            wait_until("the worker has joined", || {
                fleet.worker_output(worker).contains("joined")
            });

            write_sums(&fleet.place, 3);
            fs::write(fleet.place.path().join("paper.toml"), "").unwrap();
            let submit = "submit --config paper.toml --problems sums.jsonl --model m --method mine --max-tokens 131072";
            assert_code(&fleet.client(&words(submit)), 0);
            wait_until("one answer arrives, and the others are stored", || {
                let run = &fleet.runs()[0];
                run["tokens_in_progress"].as_u64() > Some(0) && run["generated_n"] == 2
            });
            assert_code(&fleet.client(&["cancel", "paper"]), 0);

            // The second version draws the dropped answer again, a smaller run copies it, and the third version reuses it.
            for (version, limit) in [(2, 3), (2, 2), (3, 3)] {
                fs::write(&method_file, method_source(edited_instruction, version)).unwrap();
                let finished = fleet.client(&words(&format!("{submit} --limit {limit} --wait")));
                assert_code(&finished, 0);

                let runs = fleet.runs();
                let newest_dir = Path::new(runs.last().unwrap()["dir"].as_str().unwrap());
                let summary = &json(&newest_dir.join("summary.json"))["summary"];
                assert_eq!(summary["passed"], limit);
                assert_eq!(
                    summary["samples_redrawn"].as_u64(),
                    redrawn,
                    "version {version}, {limit} problems"
                );
            }
        }
    }

    #[test]
    fn edited_local_method_counts_a_broken_answer_as_redrawn() {
        let server = serve_sums_after(dropped_stream());
        let place = TestDir::new();
        let run = run_command(&place, &server)
            .replace(&format!("--workers {SLOTS}"), "--sequential")
            .replace("direct", "mine.py:solve");
        let run_version = |version: u32, budget: u32| {
            fs::write(place.path().join("mine.py"), method_source("", version)).unwrap();
            place.coordinator(&words(&format!(
                "{run} --name paper --limit 2 --budget-tokens {budget}"
            )))
        };

        assert_code(&run_version(1, 30_000), 3);
        assert_code(&run_version(2, 900_000), 0);

        let output_dir = place.path().join("baseline_outputs/paper");
        assert_eq!(passed_and_redrawn(&output_dir, 2), [2, 1]);

        let results = json(&place.path().join("baseline_results.json"));
        let edited_dir = results["summary"]["provenance"]["output"].as_str().unwrap();
        let evaluate =
            format!("evaluate --problems sums.jsonl --partial --samples {edited_dir} --output-dir again");
        assert_code(&place.coordinator(&words(&evaluate)), 0);
        assert_eq!(passed_and_redrawn(&place.path().join("again"), 2), [2, 1]);
    }
}

//! Tests of `submit --new` and `submit --dry-run` in an experiment. A personal credential gives each run another id than
//! the one that the client has planned.

use std::fs;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::{assert_has, wait_until};

use super::{ask, data, done, lab, listed};
use crate::cluster::{assert_code, write_sums};

const EXPERIMENT: &str = "submit --config e.toml";

/// Starts a fleet without workers, and writes an experiment with two models.
fn lab_with_experiment() -> Fleet {
    let fleet = lab();
    write_sums(&fleet.place, 2);
    let file = "model = ['a', 'b']\nproblems = 'sums.jsonl'\nmethod = 'direct'\nlang = 'en'\n";
    fs::write(fleet.place.path().join("e.toml"), file).unwrap();
    fleet
}

/// Adds a worker whose model solves the first problem, if it is asked politely.
fn join(fleet: &mut Fleet, flags: &[&str]) -> ModelServer {
    let server = ModelServer::start(|request| {
        let added = u8::from(request.prompt().starts_with("Please"));
        let number = request.number;
        ScriptedResponse::text(format!(
            "```python\ncall = {number}\nprint(int(input()) + {added})\n```"
        ))
    });

    let endpoint = format!("lab={}", server.url());
    let usual = ["--role", "gen,eval", "--slots", "2", "--endpoint", &endpoint];
    fleet.join(&[&usual, flags].concat(), &[]);
    wait_until("the worker has joined", || {
        done(fleet, "admin", "workers --json").stdout.contains("\"lab\"")
    });
    server
}

/// Submits the experiment, and returns the ids of its runs.
fn submitted(fleet: &Fleet, who: &str, flags: &str) -> Vec<String> {
    let runs = data(fleet, who, format!("{EXPERIMENT} --json {flags}").trim());
    let runs = runs.as_array().unwrap();
    runs.iter()
        .map(|run| run["run"].as_str().unwrap().to_owned())
        .collect()
}

#[test]
fn new_measures_an_unseen_edit_and_keeps_the_baseline() {
    let mut fleet = lab_with_experiment();
    let dir = fleet.place.path().to_owned();
    // No worker can see a change in what `os.path.exists` finds.
    let method = "import os\ndef solve(problem):\n    \
                  return problem.ask('Please. ' * os.path.exists('polite') + problem.statement)\n";
    fs::write(dir.join("mine.py"), method).unwrap();
    let server = join(
        &mut fleet,
        &["--method", &format!("mine={}/mine.py:solve", dir.display())],
    );

    let command = format!(
        "{EXPERIMENT} --model a --limit 1 --method mine --against-sampling --baseline-samples 2 --wait"
    );
    assert_has(&done(&fleet, "anna", &command).stdout, "mine scores 0.0 %");

    fs::write(dir.join("polite"), "").unwrap();
    assert_has(&done(&fleet, "anna", &command).stderr, "add `--new`");

    for flag in [" --new", ""] {
        let conclusion = done(&fleet, "anna", &format!("{command}{flag}")).stdout;
        assert_has(&conclusion, "mine scores 100.0 %");
        assert_has(&conclusion, "tried 1 other");
        // The first two calls check for reasoning. The last two check the model, and measure the method.
        assert_eq!(server.requests().len(), 2 + 1 + 2 + 2);
    }

    let table = fleet
        .place
        .coordinator(&["compare", "--table", "baseline_outputs/e", "--lang", "en"]);
    assert_code(&table, 0);
    assert_has(&table.stdout, "a new run has replaced it");

    // This draws the method's sample again, although it replaces no run. A larger subset then keeps its sample.
    let slower = format!("{command} --new --time-limit 9s");
    assert_has(&done(&fleet, "anna", &slower).stdout, "tried 2 other");
    let larger = command.replace("--limit 1", "--limit 2");
    assert_has(&done(&fleet, "anna", &larger).stdout, "tried 2 other");
}

#[test]
fn repeated_command_finds_the_renewed_run_of_its_name() {
    let fleet = lab_with_experiment();
    let submit = |flags: &str| {
        let command =
            format!("submit --name n --model a --problems sums.jsonl --method direct --json {flags}");
        data(&fleet, "anna", command.trim())["run"].clone()
    };

    let first = submit("");
    let second = submit("--new");
    assert_ne!(second, first);
    assert_eq!(submit(""), second);

    let larger = submit("--samples 2 --temperature 0.5");
    let third = submit("--new --temperature 0.5");
    assert!(third != first && third != second);
    assert_eq!(submit("--temperature 0.5"), third);
    assert_ne!(submit("--samples 2 --temperature 0.5"), larger);
}

#[test]
fn new_cancels_only_the_open_runs_of_its_owner() {
    let fleet = lab_with_experiment();
    let of_ben = submitted(&fleet, "ben", "");
    let first = submitted(&fleet, "anna", "");

    let preview = done(&fleet, "anna", &format!("{EXPERIMENT} --new --dry-run"));
    assert_eq!(preview.stderr.matches("would cancel").count(), 2);

    let renewed = submitted(&fleet, "anna", "--new");
    assert!(renewed.iter().all(|run| !first.contains(run)));
    assert_eq!(submitted(&fleet, "anna", ""), renewed);
    assert_eq!(submitted(&fleet, "ben", ""), of_ben);

    let runs = listed(&fleet, "admin", "status --json", "run");
    let states = listed(&fleet, "admin", "status --json", "state");
    assert_eq!(runs.len(), 6);
    for (run, state) in runs.iter().zip(states) {
        assert_eq!(state == "cancelled", first.iter().any(|id| run == id), "{run}");
    }

    assert_has(
        &ask(&fleet, "anna", &format!("status {}", first[0])).stderr,
        "to follow the new run",
    );
    wait_until(
        "tables leave out the replaced runs, although the new ones have no results",
        || {
            let table =
                fleet
                    .place
                    .coordinator(&["compare", "--table", "baseline_outputs/e", "--lang", "en"]);
            (table.stdout + &table.stderr).contains("a new run has replaced it")
        },
    );

    submitted(&fleet, "client", "");
    let shared = done(&fleet, "client", &format!("{EXPERIMENT} --new"));
    assert_has(&shared.stderr, "may still call the model");
}

#[test]
fn interrupted_new_never_brings_back_an_old_run() {
    let mut fleet = lab_with_experiment();
    let first = submitted(&fleet, "anna", "");
    let renewed = submitted(&fleet, "anna", "--new");

    // This leaves the coordinator as if the command had ended before its second run.
    done(&fleet, "anna", &format!("cancel {}", renewed[1]));
    done(&fleet, "anna", &format!("runs delete {}", renewed[1]));
    fleet.kill_coordinator();
    fleet.restart_coordinator();

    let continued = submitted(&fleet, "anna", "--model b");
    assert_ne!(continued[0], first[1]);
    assert_eq!(
        submitted(&fleet, "anna", ""),
        [renewed[0].as_str(), &continued[0]]
    );
}

mod sweeps {
    use super::*;

    #[test]
    fn dry_run_estimates_only_missing_samples_and_changes_nothing() {
        let mut fleet = lab_with_experiment();
        let estimate = |fleet: &Fleet, flags: &str| {
            done(fleet, "anna", &format!("{EXPERIMENT} --dry-run {flags}")).stdout
        };

        submitted(&fleet, "anna", "--limit 1");
        assert_has(&estimate(&fleet, "--limit 1"), "is running already");
        assert_has(
            &estimate(&fleet, "--limit 1 --new"),
            "all of these runs: rough estimate for 2 samples",
        );

        let server = join(&mut fleet, &[]);
        done(&fleet, "anna", &format!("{EXPERIMENT} --limit 1 --wait"));
        assert_eq!(estimate(&fleet, "--limit 1").matches(": complete").count(), 2);
        assert_has(
            &estimate(&fleet, "--wait"),
            "(has 1 of 2 samples): rough estimate for 1 sample, 2 at a time",
        );

        let plain = "submit --problems sums.jsonl --model a --price 1,2 --dry-run";
        assert_has(&done(&fleet, "client", plain).stdout, "cost ");
        assert_code(&ask(&fleet, "anna", &format!("{plain} --json")), 2);

        assert_eq!(listed(&fleet, "admin", "status --json", "state"), ["complete"; 2]);
        assert_eq!(server.requests().len(), 2);
    }
}

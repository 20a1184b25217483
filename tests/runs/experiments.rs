//! Tests of `--config`: several runs from one file, with one budget and one table.

use std::fs;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, Request, ScriptedResponse};
use roundhouse_tests::processes::{kill_9, tree};
use roundhouse_tests::{
    ProcessOutput, TestDir, coordinator, entries, printed_command, wait_until, write_rows,
};
use serde_json::json;

/// The model `good` solves every problem, and any other model solves none.
fn solving(request: &Request) -> ScriptedResponse {
    let factor = if request.model() == "good" { 2 } else { 3 };
    ScriptedResponse::text(format!("```python\nprint({factor} * int(input()))\n```"))
}

/// Writes `lab/paper.toml`, and three files with one problem each beside it.
fn write_experiment(place: &TestDir, settings: &str) {
    fs::create_dir_all(place.path().join("lab")).unwrap();
    for name in ["first", "second", "third"] {
        let none = json!({"input": [], "output": []});
        let row = json!({
            "name": name, "description": format!("Double the {name} number."),
            "public_tests": none, "generated_tests": none, "private_tests": {"input": ["7\n"], "output": ["14\n"]},
        });
        write_rows(place, &format!("lab/{name}.jsonl"), &[row]);
    }
    fs::write(
        place.path().join("lab/paper.toml"),
        format!("method = 'direct'\n{settings}"),
    )
    .unwrap();
}

fn command(place: &TestDir, flags: &[&str]) -> Command {
    let mut command = place.command(&coordinator());
    command.args(["run", "--config", "lab/paper.toml"]).args(flags);
    command.env("ROUNDHOUSE_LANG", "en");
    command
}

fn run(place: &TestDir, flags: &[&str], code: i32) -> ProcessOutput {
    let ran = ProcessOutput::of(command(place, flags).output().unwrap());
    assert_eq!(ran.code, Some(code), "{}", ran.stderr);
    ran
}

/// Returns how often `score` occurs in the last line that begins with `model`, which is its row in the table.
fn cells(ran: &ProcessOutput, model: &str, score: &str) -> usize {
    let row = ran.stdout.lines().rfind(|line| line.starts_with(model));
    row.unwrap_or_default().matches(&format!(" {score} [")).count()
}

#[test]
fn replaced_options_are_named() {
    let place = TestDir::new();
    let settings = "problems = 'first.jsonl'\nmodel-option = { top_k = 5, min_p = 0.1 }\n\
                    model = [{ name = 'a', model-option = { top_k = 1 } }, 'b', \
                    { name = 'c', model-option = ['top_k=1', 'min_p=0'] }]";
    write_experiment(&place, settings);
    let server = ModelServer::start(solving);
    let dropped = |flags: &[&str]| {
        let ran = run(
            &place,
            &[&["--dry-run", "--base-url", &server.url()], flags].concat(),
            0,
        );
        let lines = ran.stderr.lines().filter(|line| line.contains("which drops"));
        Vec::from_iter(lines.map(str::to_owned))
    };
    let warning = |origin, key| {
        format!(
            "warning: `lab/paper.toml`: `model-option` {origin} replaces all other values, which drops `{key}`"
        )
    };
    assert_eq!(dropped(&[]), [warning("of the entry `a`", "min_p")]);
    assert_eq!(
        dropped(&["--model=b", "--model-option=min_p=0"]),
        [warning("on the command line", "top_k")]
    );
}

#[test]
fn killed_experiment_ends_in_one_table() {
    let has_hung = AtomicBool::new(false);
    let server = ModelServer::start(move |request| {
        match request.number == 1 && !has_hung.swap(true, Ordering::SeqCst) {
            true => ScriptedResponse::Hang,
            false => solving(request),
        }
    });
    let (place, url) = (TestDir::new(), server.url());
    let problems = "problems = ['first.jsonl', 'second.jsonl', 'third.jsonl']";
    write_experiment(
        &place,
        &format!("{problems}\nmodel = [{{ name = 'good', base-url = '{url}' }}]"),
    );
    let refused = run(&place, &[], 2);
    assert!(
        refused.stderr.contains(&url) && refused.stderr.contains("--trust-config"),
        "{}",
        refused.stderr
    );

    let mut started = command(&place, &["--trust-config"]);
    let mut child = started
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    wait_until("the second run calls the model", || server.calls_n() == 2);
    tree(child.id()).into_iter().for_each(kill_9);
    child.wait().unwrap();

    write_experiment(&place, &format!("{problems}\nmodel = ['poor', 'good']"));
    let estimate = run(&place, &["--base-url", &url, "--dry-run"], 0).stdout;
    assert!(
        estimate.contains("all of these runs: rough estimate for 5 samples"),
        "{estimate}"
    );
    let ran = run(&place, &["--base-url", &url], 0);
    assert_eq!(
        (cells(&ran, "good", "100.0"), cells(&ran, "poor", "0.0")),
        (3, 3),
        "{}",
        ran.stdout
    );
    assert_eq!(server.calls_n(), 7);
}

#[test]
fn local_runs_share_one_budget() {
    let (place, server) = (TestDir::new(), ModelServer::start(solving));
    write_experiment(
        &place,
        "model = ['good', 'poor']\nproblems = 'first.jsonl'\nbudget-tokens = 1",
    );
    let ran = run(&place, &["--base-url", &server.url()], 3);
    assert!(
        ran.stderr
            .contains("because the budget is used up; all runs together have used "),
        "{}",
        ran.stderr
    );
    assert_eq!(server.calls_n(), 1);
    run(
        &place,
        &["--base-url", &server.url(), "--budget-tokens", "9999"],
        0,
    );
    assert_eq!(server.calls_n(), 2);
}

#[test]
fn stored_runs_are_not_trusted() {
    let (place, server, other) = (
        TestDir::new(),
        ModelServer::start(solving),
        ModelServer::start(solving),
    );
    write_experiment(&place, "model = 'good'\nproblems = 'first.jsonl'");
    run(&place, &["--base-url", &other.url(), "--budget-tokens", "0"], 3);
    let mut again = command(&place, &["--budget-tokens", "9999"]);
    let ran = ProcessOutput::of(again.env("OPENAI_BASE_URL", server.url()).output().unwrap());
    assert_eq!(
        (ran.code, server.calls_n(), other.calls_n()),
        (Some(0), 1, 0),
        "{}",
        ran.stderr
    );
    assert!(
        ran.stderr
            .contains(&format!("made with --base-url {}", other.url())),
        "{}",
        ran.stderr
    );

    let flags = ["--base-url", &server.url(), "--model", "poor"];
    let estimate = run(&place, &[&flags[..], &["--dry-run"]].concat(), 0).stdout;
    let dir = place.path().join("baseline_outputs/paper");
    fs::rename(
        dir.join(&entries(&dir)[0]),
        dir.join(estimate.split(':').next().unwrap()),
    )
    .unwrap();
    let ran = run(&place, &flags, 1);
    assert!(
        ran.stderr.contains("does not match the experiment's settings"),
        "{}",
        ran.stderr
    );
}

#[test]
fn fleet_runs_share_one_budget() {
    let (place, server) = (TestDir::new(), ModelServer::start(solving));
    write_experiment(
        &place,
        "model = ['good', 'poor']\nproblems = 'first.jsonl'\nbudget-tokens = 1\nworkers = 4",
    );
    let mut fleet = Fleet::start();
    fleet.join(
        &[
            "--role",
            "gen,eval",
            "--slots",
            "1",
            "--endpoint",
            &format!("lab={}", server.url()),
        ],
        &[],
    );
    let submit = ["submit", "--config", "lab/paper.toml", "--wait", "--lang", "en"];
    let ran = fleet.client_in(place.path(), &submit);
    assert_eq!((ran.code, server.calls_n()), (Some(3), 1), "{}", ran.stderr);
    let ran = fleet.client_in(
        place.path(),
        &[&submit[..], &["--budget-tokens", "9999"]].concat(),
    );
    assert_eq!((ran.code, server.calls_n()), (Some(0), 2), "{}", ran.stderr);
    assert_eq!(
        (cells(&ran, "good", "100.0"), cells(&ran, "poor", "0.0")),
        (1, 1),
        "{}",
        ran.stdout
    );
}

#[test]
fn killed_new_measurement_never_falls_back_to_old_runs() {
    // The model solves both problems at first, and neither when it is asked again.
    let server = ModelServer::start(|request| match request.number {
        0 | 1 => solving(request),
        2 => ScriptedResponse::Hang,
        _ => ScriptedResponse::text("```python\nprint(0)\n```"),
    });
    let place = TestDir::new();
    let address = format!("--base-url={}", server.url());
    write_experiment(
        &place,
        "model = 'good'\nproblems = ['first.jsonl', 'second.jsonl']",
    );
    run(&place, &[&address], 0);

    let estimate = run(&place, &[&address, "--new", "--dry-run"], 0).stdout;
    assert!(
        estimate.contains("all of these runs: rough estimate for 2 samples"),
        "{estimate}"
    );
    assert_eq!(cells(&run(&place, &[&address], 0), "good", "100.0"), 2);

    let mut child = command(&place, &[&address, "--new"])
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    wait_until("the first new run calls the model", || server.calls_n() == 3);
    tree(child.id()).into_iter().for_each(kill_9);
    child.wait().unwrap();

    for flags in [&[&*address][..], &[&address, "--time-limit=5s"]] {
        let ran = run(&place, flags, 0);
        assert_eq!(
            (cells(&ran, "good", "0.0"), server.calls_n()),
            (2, 5),
            "{}",
            ran.stdout
        );
    }

    let table = place
        .coordinator(&["compare", "--table", "baseline_outputs", "--lang", "en"])
        .stdout;
    assert_eq!(table.matches("a new run has replaced it").count(), 2, "{table}");
    assert!(!table.contains(" 100.0 ["), "{table}");
}

#[test]
fn name_makes_a_single_run_repeatable() {
    let server = ModelServer::start(solving);
    let place = TestDir::new();
    write_experiment(&place, "");
    let run_with = |flags: &str| {
        let line = format!(
            "run --model good --method direct --problems lab/first.jsonl --base-url {} {flags}",
            server.url()
        );
        let words: Vec<&str> = line.split(' ').collect();
        place.coordinator(&words)
    };

    for (flags, calls) in [("--name a", 1), ("--name a", 1), ("--name b", 2)] {
        assert_eq!(
            (run_with(flags).code, server.calls_n()),
            (Some(0), calls),
            "{flags}"
        );
    }
    assert_eq!(entries(&place.path().join("baseline_outputs")), ["a", "b"]);

    // The replaced run has used up the budget, and the hint must not start over.
    let stopped = run_with("--name a --new --budget-tokens 1");
    assert_eq!((stopped.code, server.calls_n()), (Some(3), 2));
    assert!(
        stopped.stderr.contains("--name=a") && !stopped.stderr.contains("--new"),
        "{}",
        stopped.stderr
    );

    let raised = run_with("--name a --budget-tokens 1 --budget-tokens 100000");
    assert_eq!((raised.code, server.calls_n()), (Some(0), 3));

    let cached = run_with("--name a --new --answers cache --dry-run").stderr;
    assert!(
        cached.contains("`--new` repeats the answers in the cache"),
        "{cached}"
    );
}

#[test]
fn budget_counts_earlier_calls_that_had_no_price() {
    let (place, server) = (TestDir::new(), ModelServer::start(solving));
    let address = format!("--base-url={}", server.url());
    write_experiment(&place, "model = 'good'\nproblems = 'first.jsonl'");
    run(&place, &[&address], 0);

    let priced = |flags: &[&str], code| {
        let common = [&address, "--price=1000,1000", "--budget=0.001"];
        run(&place, &[&common, flags].concat(), code).stderr
    };
    priced(&["--problems=lab/second.jsonl"], 3);
    let printed = priced(&["--model=poor", "--price=good=1000,1000"], 3);
    assert!(!printed.contains("no effect"), "{printed}");
    assert_eq!(server.calls_n(), 1);

    let printed = priced(&["--model=poor"], 0);
    assert_eq!(
        printed
            .matches("does not count the earlier calls to `good`")
            .count(),
        1,
        "{printed}"
    );
}

mod sweeps {
    use super::*;

    #[test]
    fn earlier_budget_is_explained_and_the_last_hint_raises_it() {
        let (place, server) = (TestDir::new(), ModelServer::start(solving));
        let address = format!("--base-url={}", server.url());
        write_experiment(&place, "model = ['good', 'poor']\nproblems = 'first.jsonl'");

        let printed = run(&place, &[&address, "--budget-tokens=1"], 3).stderr;
        assert!(
            printed.contains("what was left of the experiment's budget\n"),
            "{printed}"
        );

        let printed = run(&place, &[&address], 3).stderr;
        assert!(printed.contains("budget in an earlier command"), "{printed}");
        assert_eq!(server.calls_n(), 1);

        let hint = printed.lines().last().unwrap();
        let continued = place.shell(printed_command(hint, "coordinator run"));
        assert_eq!((continued.code, server.calls_n()), (Some(0), 2), "{hint}");
    }
}

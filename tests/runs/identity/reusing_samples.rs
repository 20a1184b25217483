//! Tests of what an experiment reuses after one change, and of what it says about that.

use std::fs;
use std::process::Command;

use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use serde_json::json;

use super::{Lab, assert_has};

/// Counts the calls about a problem, which leaves out those that identify the model.
fn paid(server: &ModelServer) -> usize {
    let requests = server.requests();
    requests
        .iter()
        .filter(|request| request.prompt().contains("Double"))
        .count()
}

fn answering(program: &'static str) -> ModelServer {
    ModelServer::start(move |_| ScriptedResponse::text(format!("```python\n{program}\n```")))
}

#[test]
fn larger_subset_pays_only_for_new_problems() {
    let lab = Lab::new();
    lab.experiment(0, "--subset 1");
    assert_has(&lab.experiment(0, "--dry-run").stdout, "(has 1 of 2 samples)");

    let printed = lab.experiment(0, "").stderr;
    assert_has(&printed, "from 1 to 2");
    assert_has(&printed, "reuses 1 of 2 samples, drawn since 2");
    assert_eq!((&lab.latest().1["passed"], paid(&lab.server)), (&json!(2), 2));

    // No sample from before `--new` returns.
    lab.experiment(0, "--subset 1 --new");
    lab.experiment(0, "");
    assert_eq!(paid(&lab.server), 4);
}

#[test]
fn samples_of_another_server_or_model_are_not_mixed() {
    let mut lab = Lab::new();
    let load = |server: &ModelServer, root| server.set_model_entries(&[json!({"id": "m", "root": root})]);
    load(&lab.server, "/old");
    lab.experiment(0, "--temperature 1 --limit 1");

    load(&lab.server, "/new");
    assert_has(
        &lab.experiment(0, "--temperature 1").stderr,
        "asked again for 1 stored sample, because the answering model changed from `m (/old)` to `m (/new)`",
    );
    assert_eq!(paid(&lab.server), 3);

    lab.server = answering("print(2)");
    assert_has(
        &lab.experiment(0, "--temperature 1 --samples 2").stderr,
        "address",
    );
    assert_eq!(paid(&lab.server), 4);
}

#[test]
fn unidentified_model_gets_no_stored_samples() {
    let mut lab = Lab::new();
    lab.server = ModelServer::start(|request| {
        if request.prompt().contains("Double") {
            ScriptedResponse::text("print(2)")
        } else {
            ScriptedResponse::refusal(503, "overloaded", "busy")
        }
    });
    lab.experiment(0, "--limit 1");

    assert_has(
        &lab.experiment(1, "").stderr,
        "has not said which model answers to `m`: 503 Service Unavailable: busy",
    );
    assert_eq!(paid(&lab.server), 1);
}

#[test]
fn run_of_two_servers_is_combined_with_neither() {
    let mut lab = Lab::new();
    lab.experiment(3, "--temperature 1 --sequential --budget-tokens 1");
    let first = std::mem::replace(&mut lab.server, answering("print(2)"));
    lab.experiment(0, "--temperature 1 --budget-tokens 99999");

    lab.server = first;
    lab.experiment(0, "--temperature 1 --samples 2");
    assert_eq!(paid(&lab.server), 1 + 4);
}

#[test]
fn lasting_error_holds_up_no_other_sample() {
    let mut lab = Lab::new();
    lab.server = ModelServer::start(|request| {
        if request.prompt().contains("Double b") {
            ScriptedResponse::refusal(400, "invalid_request", "refused")
        } else {
            ScriptedResponse::text("```python\nprint(3)\n```")
        }
    });
    lab.experiment(3, "");

    lab.edit("doubles/rows.jsonl", "\"2\"", "\"3\"");
    lab.experiment(3, "");
    assert_eq!(
        (&lab.latest().1["passed"], lab.server.served().answers),
        (&json!(1), 1)
    );
}

#[test]
fn another_python_or_a_missing_library_judges_again() {
    let mut lab = Lab::new();
    lab.server = answering("import doubling\nprint(2)");
    let install = |environment: &str, module: &str| {
        let version = fs::read_dir(lab.path(environment, "lib"))
            .unwrap()
            .next()
            .unwrap()
            .unwrap();
        fs::write(version.path().join("site-packages").join(module), "").unwrap();
    };
    for name in ["bare", "full"] {
        let made = Command::new("python3")
            .args(["-m", "venv", "--without-pip"])
            .arg(lab.path(name, ""))
            .status();
        assert!(made.unwrap().success());
        fs::write(lab.path(name, "roundhouse-environment"), "").unwrap();
    }
    install("full", "doubling.py");
    let run = |name: &str| {
        lab.experiment(
            0,
            &format!("--method self-repair --max-rounds 2 --python {name}/bin/python"),
        )
    };

    assert_has(&run("bare").stdout, "(0/2)");
    let calls = paid(&lab.server);
    let other = run("full");
    assert_has(&other.stdout, "(2/2)");
    assert_has(
        &other.stderr,
        "tests between rounds ran with the earlier interpreter",
    );
    assert_has(&other.stderr, "`--new`");

    install("full", "unused.py");
    assert_has(&run("full").stderr, "keeps its verdicts, although");
    install("bare", "doubling.py");
    assert_has(&run("bare").stdout, "(2/2)");
    assert_eq!(paid(&lab.server), calls);
}

mod sweeps {
    use super::*;

    #[test]
    fn new_keeps_the_baseline_of_a_method_that_only_samples() {
        let lab = Lab::new();
        lab.add_tests();
        let flags = "--temperature 0.8 --against-sampling --baseline-samples 3";
        lab.experiment(0, flags);
        let calls = paid(&lab.server);

        lab.experiment(0, &format!("{flags} --new"));
        assert_eq!(paid(&lab.server), calls + 2);
    }
}

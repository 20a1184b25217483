//! Tests of `--serve`: runs, experiments and workers that start their own model server.

use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::SystemTime;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::processes::{is_alive, kill_9};
use roundhouse_tests::{ProcessOutput, TestDir, assert_has, coordinator, json, wait_until, write_rows};
use serde_json::json;

const SERVE: &str = "python3 served.py {model} {port}";

/// Returns a place with the server's script and two files of one problem each, all in `lab`.
fn lab() -> TestDir {
    let place = TestDir::new();
    fs::create_dir(place.path().join("lab")).unwrap();
    write(&place, "served.py", include_str!("served.py"));
    for name in ["first", "second"] {
        let tests = json!({"input": ["7\n"], "output": ["14\n"]});
        let row = json!({"name": name, "description": format!("Double the {name}."), "private_tests": tests});
        write_rows(&place, &format!("lab/{name}.jsonl"), &[row]);
    }
    place
}

fn write(place: &TestDir, name: &str, text: &str) {
    fs::write(place.path().join("lab").join(name), text).unwrap();
}

/// Returns the words after `kind` in each of the server's events of that kind.
fn events(place: &TestDir, kind: &str) -> Vec<Vec<String>> {
    let text = fs::read_to_string(place.path().join("lab/events")).unwrap_or_default();
    let words = text.lines().filter_map(|line| line.strip_prefix(kind));
    words
        .map(|it| it.split_whitespace().map(str::to_owned).collect())
        .collect()
}

fn started(place: &TestDir) -> Vec<String> {
    events(place, "start")
        .into_iter()
        .map(|mut words| words.remove(0))
        .collect()
}

fn wait_for_no_server(place: &TestDir) {
    let pids = Vec::from_iter(
        events(place, "start")
            .iter()
            .flat_map(|words| &words[1..])
            .map(|pid| pid.parse().unwrap()),
    );
    wait_until("all processes of the servers have ended", || {
        !pids.iter().any(|pid| is_alive(*pid))
    });
}

fn run_in_lab(place: &TestDir, flags: &[&str]) -> Command {
    let mut command = place.command(&coordinator());
    command
        .current_dir(place.path().join("lab"))
        .args(["run", "--no-stream"])
        .args(flags);
    command.env("OPENAI_API_KEY", "sk-secret");
    command
}

fn new_run(place: &TestDir, model: &str) -> Command {
    run_in_lab(
        place,
        &[
            "--problems=first.jsonl",
            "--method=direct",
            "--output-dir=out",
            "--serve",
            SERVE,
            "--model",
            model,
        ],
    )
}

fn experiment(place: &TestDir, models: &str) -> Command {
    let text = format!(
        "model = {models}\nserve = '{SERVE}'\nproblems = ['first.jsonl', 'second.jsonl']\nmethod = 'direct'\nno-stream = true"
    );
    write(place, "all.toml", &text);
    let mut command = place.command(&coordinator());
    command.args(["run", "--config=lab/all.toml", "--lang=en"]);
    command
}

fn finish(command: &mut Command, code: i32) -> ProcessOutput {
    let ran = ProcessOutput::of(command.output().unwrap());
    assert_eq!(ran.code, Some(code), "{}", ran.stderr);
    ran
}

fn only_run(place: &TestDir) -> std::path::PathBuf {
    let entries = fs::read_dir(place.path().join("lab/out")).unwrap();
    entries
        .map(|it| it.unwrap().path())
        .find(|it| it.is_dir())
        .unwrap()
}

/// Starts a server of the test's own, on the port that the command of `--serve` has logged and not bound.
fn take_port(place: &TestDir, response: ScriptedResponse) -> ModelServer {
    wait_until("the command has its port", || !events(place, "port").is_empty());
    let port: u16 = events(place, "port")[0][0].parse().unwrap();

    let server = ModelServer::start_at((Ipv4Addr::LOCALHOST, port).into(), move |_| response.clone());
    server.set_models(&["m", "bad"]);
    server
}

fn was_asked(server: &ModelServer) -> bool {
    server.requests().iter().any(|request| request.path != "/health")
}

fn right_answer() -> ScriptedResponse {
    ScriptedResponse::text("```python\nprint(2 * int(input()))\n```")
}

fn spawn(command: &mut Command) -> Child {
    command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap()
}

#[test]
fn other_server_on_the_port_is_not_scored() {
    let place = lab();
    write(&place, "stall", "");
    let child = spawn(&mut new_run(&place, "bad"));
    let other = take_port(&place, right_answer());

    let ran = ProcessOutput::of(child.wait_with_output().unwrap());
    assert_has(&ran.stderr, "to another program");
    assert_eq!((ran.code, was_asked(&other)), (Some(1), false));
}

#[test]
fn run_stops_if_the_port_is_taken_during_a_restart() {
    let place = lab();
    write(&place, "die-and-stall", "");
    let child = spawn(&mut new_run(&place, "bad"));
    let _other = take_port(&place, ScriptedResponse::refusal(503, "overloaded", "busy"));

    let ran = ProcessOutput::of(child.wait_with_output().unwrap());
    assert_has(&ran.stderr, "to another program");
    assert_eq!(ran.code, Some(1));
}

#[test]
fn worker_does_not_offer_another_server_on_its_port() {
    let (place, mut fleet) = (lab(), Fleet::start());
    write(&place, "stall", "");
    let serve = format!("env -C '{}' {SERVE}", place.path().join("lab").display());
    let worker = fleet.join(&["--role=gen", "--model=bad", "--serve", &serve], &[]);
    let _other = take_port(&place, right_answer());

    assert_eq!(fleet.wait_for_worker(worker).code(), Some(1));
    assert_has(&fleet.worker_output(worker), "to another program");
}

#[test]
fn container_engine_may_listen_for_the_server() {
    let place = lab();
    write(&place, "docker", "echo port $2 >> events\nsleep 120\n");
    let flags = [
        "--problems=first.jsonl",
        "--method=direct",
        "--model=m",
        "--serve=sh docker run {port}",
    ];
    let child = spawn(&mut run_in_lab(&place, &flags));
    let engine = take_port(&place, right_answer());

    let ran = ProcessOutput::of(child.wait_with_output().unwrap());
    assert_eq!(ran.code, Some(0), "{}", ran.stderr);
    assert!(was_asked(&engine));
}

#[test]
fn dead_server_is_restarted_without_a_wrong_score() {
    let place = lab();
    write(&place, "die", "");
    let ran = finish(&mut new_run(&place, "good"), 0);
    assert!(
        ran.stderr
            .contains("ended with exit status: 7; starting it again"),
        "{}",
        ran.stderr
    );
    assert_eq!(
        json(&only_run(&place).join("summary.json"))["summary"]["pass_at_1"],
        100.0
    );
    assert_eq!(started(&place), ["good", "good"]);
    assert!(events(&place, "call").iter().all(|words| words[1] == "None"));
    wait_for_no_server(&place);
}

#[test]
fn killed_run_leaves_no_server_and_needs_the_command_again() {
    let place = lab();
    write(&place, "hang", "");
    let mut child = new_run(&place, "good")
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    wait_until("the model is called", || !place.path().join("lab/hang").exists());
    kill_9(child.id());
    child.wait().unwrap();
    wait_for_no_server(&place);
    let dir = only_run(&place);
    let resume = || run_in_lab(&place, &["--resume", dir.to_str().unwrap()]);
    assert!(
        finish(&mut resume(), 2)
            .stderr
            .contains("add `--serve COMMAND` again")
    );
    assert_eq!(started(&place).len(), 1);
    finish(resume().args(["--serve", SERVE]), 0);
    assert_eq!(json(&dir.join("summary.json"))["summary"]["pass_at_1"], 100.0);
}

#[test]
fn overwritten_checkpoint_adds_no_samples_to_a_run() {
    let place = lab();
    write(&place, "m.gguf", "old");
    finish(new_run(&place, "m.gguf").arg("--budget-tokens=0"), 3);
    let dir = only_run(&place);
    let resume = [
        "--resume",
        dir.to_str().unwrap(),
        "--serve",
        SERVE,
        "--budget-tokens=999999",
    ];

    write(&place, "m.gguf", "new");
    let refused = finish(&mut run_in_lab(&place, &resume), 2);
    assert!(
        refused
            .stderr
            .contains("the checkpoint of `m.gguf` was overwritten"),
        "{refused:?}"
    );
    assert_eq!(events(&place, "call").len(), 0);

    write(&place, "m.gguf", "old");
    finish(&mut run_in_lab(&place, &resume), 0);
}

#[test]
fn overwritten_checkpoint_gets_no_cached_answers() {
    let place = lab();
    for (weights, calls) in [("old", 1), ("new", 2), ("old", 2)] {
        write(&place, "m.gguf", weights);
        finish(new_run(&place, "m.gguf").arg("--answers=cache"), 0);
        assert_eq!(events(&place, "call").len(), calls, "{weights}");
    }
}

#[test]
fn slow_server_is_stopped_at_the_time_limit() {
    let place = lab();
    let ran = finish(new_run(&place, "slow").arg("--serve-timeout=1"), 1);
    assert!(
        ran.stderr.contains("the limit of `--serve-timeout`"),
        "{}",
        ran.stderr
    );
    wait_for_no_server(&place);
}

#[test]
fn experiment_starts_one_server_for_each_unfinished_model() {
    let place = lab();
    let refused = finish(&mut experiment(&place, "['good']"), 2);
    assert!(
        refused.stderr.contains(SERVE) && started(&place).is_empty(),
        "{}",
        refused.stderr
    );
    let ran = finish(experiment(&place, "['broken', 'good']").arg("--trust-config"), 1);
    assert!(
        ran.stderr.contains("\n  [31mout of memory") && !ran.stderr.contains('\x1b'),
        "{}",
        ran.stderr
    );
    assert_eq!(
        ran.stderr.matches("starting the model server").count(),
        2,
        "{}",
        ran.stderr
    );
    let ran = finish(experiment(&place, "['good', 'bad']").arg("--trust-config"), 0);
    assert_eq!(
        (started(&place), events(&place, "call").len()),
        (vec!["good".to_owned(), "bad".to_owned()], 4)
    );
    let cells = |model: &str, score: &str| {
        ran.stdout
            .lines()
            .rfind(|it| it.starts_with(model))
            .unwrap()
            .matches(score)
            .count()
    };
    assert_eq!(
        (cells("good", " 100.0 ["), cells("bad", " 0.0 [")),
        (2, 2),
        "{}",
        ran.stdout
    );
    wait_for_no_server(&place);
}

#[test]
fn samples_are_reused_after_a_worker_has_started_its_server_again() {
    let place = lab();
    let mut fleet = Fleet::start();
    let lab = place.path().join("lab");
    let serve = format!("env -C '{}' {SERVE}", lab.display());
    let worker = fleet.join(
        &[
            "--role=gen,eval",
            "--no-stream",
            "--model=good",
            "--serve",
            &serve,
        ],
        &[],
    );
    write(
        &place,
        "paper.toml",
        "model = 'good'\nmethod = 'direct'\nproblems = 'first.jsonl'\ntemperature = 1\n",
    );
    let submit = |fleet: &Fleet, samples| {
        let ran = fleet.client_in(&lab, &["submit", "--config=paper.toml", "--wait", samples]);
        assert_eq!(ran.code, Some(0), "{}", ran.stderr);
    };

    submit(&fleet, "--samples=2");
    fleet.kill_worker(worker);
    wait_for_no_server(&place);
    fleet.restart_worker(worker);
    submit(&fleet, "--samples=3");
    assert_eq!((started(&place).len(), events(&place, "call").len()), (2, 3));
}

#[test]
fn worker_serves_its_model_until_it_dies_too_often() {
    let (place, mut fleet) = (lab(), Fleet::start());
    let lab = place.path().join("lab");
    let serve = format!("env -C '{}' {SERVE}", lab.display());
    let generator = fleet.join(
        &[
            "--role=gen",
            "--no-stream",
            "--model=Very-good",
            "--serve",
            &serve,
        ],
        &[],
    );
    fleet.join(&["--role=eval"], &[]);
    let submit = |problems| {
        [
            "submit",
            "--method=direct",
            "--model=Very-good",
            "--endpoint=very-good",
            problems,
        ]
    };
    let ran = fleet.client_in(
        &lab,
        &[&submit("--problems=first.jsonl")[..], &["--wait"]].concat(),
    );
    assert!(ran.stdout.contains("100.00%"), "{}{}", ran.stdout, ran.stderr);
    let other = [
        "submit",
        "--method=direct",
        "--model=other",
        "--endpoint=very-good",
        "--problems=first.jsonl",
        "--wait",
    ];
    let refused = fleet.client_in(&lab, &other);
    assert!(
        refused.code == Some(3) && events(&place, "call").len() == 1,
        "{}",
        refused.stderr
    );
    write(&place, "die-always", "");
    fleet.client_in(&lab, &submit("--problems=second.jsonl"));
    assert_eq!(fleet.wait_for_worker(generator).code(), Some(1));
    assert!(fleet.worker_output(generator).contains("after 3 restarts"));
    assert_eq!(started(&place).len(), 4);
    wait_for_no_server(&place);
}

mod sweeps {
    use super::*;

    #[test]
    fn another_directory_shares_no_answers_and_gets_a_warning() {
        let place = lab();
        let flags = ["--trust-config", "--answers=cache"];
        finish(experiment(&place, "['good']").args(flags), 0);
        fs::rename(place.path().join("lab"), place.path().join("other")).unwrap();
        let moved =
            |output| place.coordinator(&[&["run", "--config=other/all.toml", output], &flags[..]].concat());
        assert!(
            moved("--output-dir=baseline_outputs")
                .stderr
                .contains("with another command for `--serve`")
        );
        assert_eq!(moved("--output-dir=new").code, Some(0));
        fs::rename(place.path().join("other"), place.path().join("lab")).unwrap();
        assert_eq!(events(&place, "call").len(), 4);
    }

    #[test]
    fn pattern_skips_checkpoints_that_are_being_written() {
        let place = lab();
        let age = |path: &Path| {
            File::open(path)
                .unwrap()
                .set_modified(SystemTime::UNIX_EPOCH)
                .unwrap();
        };
        let index = r#"{"weight_map": {"a": "missing.safetensors"}}"#;
        for (step, file, text) in [
            (10, "weights", ""),
            (9, "weights", ""),
            (11, "weights.tmp", ""),
            (12, "model.index.json", index),
            (13, "new", ""),
            (14, "model-00001-of-00002.safetensors", ""),
        ] {
            let dir = place.path().join(format!("lab/ck/step-{step}"));
            fs::create_dir_all(&dir).unwrap();
            fs::write(dir.join(file), text).unwrap();
            if file != "new" {
                age(&dir.join(file));
            }
            age(&dir);
        }
        std::os::unix::fs::symlink("step-10", place.path().join("lab/ck/step-latest")).unwrap();
        let ran = finish(experiment(&place, "'ck/step-*'").arg("--trust-config"), 0);
        assert_eq!(started(&place), ["ck/step-9", "ck/step-10"]);
        assert_eq!(
            ran.stderr.matches("still being written").count(),
            4,
            "{}",
            ran.stderr
        );
        assert!(
            finish(experiment(&place, "'none-*'").arg("--trust-config"), 2)
                .stderr
                .contains("matches the model `none-*`")
        );
    }

    #[test]
    fn checkpoint_that_a_worker_loads_anew_is_measured_again() {
        let (place, mut fleet) = (lab(), Fleet::start());
        let lab = place.path().join("lab");
        let serve = format!(
            "env -C '{}' {SERVE} {}",
            lab.display(),
            lab.join("m.gguf").display()
        );
        fleet.join(&["--role=eval"], &[]);
        let submit = [
            "submit",
            "--model=good",
            "--method=direct",
            "--problems=first.jsonl",
            "--wait",
        ];

        for (weights, call_count) in [("old", 1), ("new", 2)] {
            write(&place, "m.gguf", weights);
            let worker = fleet.join(
                &["--role=gen", "--no-stream", "--model=good", "--serve", &serve],
                &[],
            );
            wait_until("the worker has joined", || {
                fleet.worker_output(worker).contains("joined")
            });

            for _ in 0..2 {
                let ran = fleet.client_in(&lab, &submit);
                assert_eq!(ran.code, Some(0), "{}", ran.stderr);
                assert_eq!(events(&place, "call").len(), call_count, "{}", ran.stderr);
            }
            fleet.kill_worker(worker);
        }
    }

    #[test]
    fn open_run_waits_for_the_checkpoint_that_began_it() {
        let (place, mut fleet) = (lab(), Fleet::start());
        let lab = place.path().join("lab");
        let serve = format!(
            "env -C '{}' {SERVE} {}",
            lab.display(),
            lab.join("m.gguf").display()
        );
        let serve_weights = |fleet: &mut Fleet, weights: &str| {
            write(&place, "m.gguf", weights);
            fleet.join(
                &[
                    "--role=gen",
                    "--slots=1",
                    "--no-stream",
                    "--model=good",
                    "--serve",
                    &serve,
                ],
                &[],
            )
        };
        let wait_for_status = |fleet: &Fleet, text: &str| {
            wait_until(text, || fleet.client(&["status", "last"]).stdout.contains(text));
        };
        fleet.join(&["--role=eval"], &[]);

        let first = serve_weights(&mut fleet, "old");
        let submit =
            "submit --model=good --method=direct --problems=first.jsonl --samples=2 --budget-tokens=1 --wait";
        let stopped = fleet.client_in(&lab, &Vec::from_iter(submit.split(' ')));
        assert_eq!(
            (stopped.code, events(&place, "call").len()),
            (Some(3), 1),
            "{stopped:#?}"
        );
        fleet.kill_worker(first);
        fleet.kill_coordinator();
        fleet.restart_coordinator();

        serve_weights(&mut fleet, "new");
        fleet.client(&["resume", "last", "--budget-tokens=100000000"]);
        wait_for_status(&fleet, "checkpoint was overwritten");
        assert_eq!(events(&place, "call").len(), 1);

        serve_weights(&mut fleet, "old");
        wait_for_status(&fleet, "100.00% of 2 finished");
        assert_eq!(events(&place, "call").len(), 2);
    }
}

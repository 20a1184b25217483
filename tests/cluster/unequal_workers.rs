//! Tests that a worker which lacks a package is named, and that the printed commands lead to the true result.

use std::fs;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, Reply, ScriptedResponse};
use roundhouse_tests::{json, printed_command, wait_until};
use serde_json::{Value, json};

use super::assert_code;

const SUBMIT: &str = "submit --problems problems.jsonl --model m --lang en --wait";
/// Without its package, the method counts its crashes. With it, the method waits for five of them.
const METHOD: &str = "\
import pathlib, time

def solve(problem):
    crashes = pathlib.Path(__file__).with_name('crashes')
    with crashes.open('a') as log:
        try:
            import a_package
        except ImportError:
            log.write('x')
            raise
    while crashes.stat().st_size < 5:
        time.sleep(0.02)
    return problem.ask_many('Work carefully. ' + problem.statement, 1)[0]
";

#[test]
fn judge_without_a_module_is_named() {
    let server = server("import sortedcontainers, time; time.sleep(0.1)");
    let mut fleet = fleet();
    let environments = "chmod 755 . && python3 -m venv --without-pip bare && python3 -m venv --without-pip full \
        && cd full/lib/python3*/site-packages && mkdir sortedcontainers && touch sortedcontainers/__init__.py";
    assert_code(&fleet.place.shell(environments), 0);
    for name in ["bare", "full"] {
        let python = fleet.place.path().join(name).join("bin/python");
        join(
            &mut fleet,
            name,
            &format!("--role eval --python {}", python.display()),
            &[],
        );
    }
    join_generator(&mut fleet, &server, "equipped");

    // With `--staged`, all programs are queued at once, so both judges get some.
    let ran = fleet.client(&words(&format!("{SUBMIT} --method direct --staged")));
    assert_code(&ran, 0);

    let dir = fleet.place.run_dir();
    let summary = json(&dir.join("summary.json"));
    let results = summary["results"].as_array().unwrap();
    let samples = results
        .iter()
        .filter(|result| result["workers"]["evaluation"] == "bare")
        .count();
    assert_eq!(
        summary["summary"]["unequal_workers"],
        json!({"missing_modules": {"sortedcontainers": {"bare": samples}}})
    );

    let warning = "the module sortedcontainers on bare (";
    for text in [ran.stdout, fs::read_to_string(dir.join("REPORT.txt")).unwrap()] {
        assert_eq!(text.matches(warning).count(), 1, "{text}");
    }
}

/// Starts a coordinator beside eight problems, the method, and the package of the worker `equipped`.
fn fleet() -> Fleet {
    let fleet = Fleet::start();
    let row = |number: u32| {
        let tests = |text: &str| json!({"input": [text], "output": [text]});
        let name = format!("Echo {number}");
        json!({"name": name, "description": name, "public_tests": tests("1"), "private_tests": tests("2")})
            .to_string()
    };
    let rows: Vec<String> = (1..=8).map(row).collect();

    let dir = fleet.place.path();
    fs::write(dir.join("problems.jsonl"), rows.join("\n")).unwrap();
    fs::write(dir.join("mine.py"), METHOD).unwrap();
    fs::create_dir(dir.join("equipped")).unwrap();
    fs::write(dir.join("equipped/a_package.py"), "").unwrap();
    fleet
}

/// Answers the method rightly. Other programs pass only the public test.
fn server(first_line: &'static str) -> ModelServer {
    ModelServer::start(move |request| {
        let is_method = request
            .messages()
            .iter()
            .any(|(_, text)| text.starts_with("Work carefully"));
        let value = if is_method { "input()" } else { "1" };
        let reply = format!(
            "```python\n{first_line}\ncall = {}\nprint({value})\n```",
            request.number
        );
        ScriptedResponse::Reply(Reply::text(&reply))
    })
}

fn join_generator(fleet: &mut Fleet, server: &ModelServer, name: &str) {
    let packages = fleet.place.path().join(name);
    let flags = format!(
        "--role gen --method mine=mine.py:solve --endpoint lab={}",
        server.url()
    );
    join(fleet, name, &flags, &[("PYTHONPATH", packages.to_str().unwrap())]);
}

fn join(fleet: &mut Fleet, name: &str, flags: &str, environment: &[(&str, &str)]) {
    fleet.join(&words(&format!("--name {name} --slots 1 {flags}")), environment);
    wait_until("the worker has joined", || {
        fleet.client(&["workers"]).stdout.contains(name)
    });
}

fn shown_workers(fleet: &Fleet) -> Value {
    let shown = fleet
        .place
        .shell("coordinator show baseline_outputs/run_* 1 --json");
    assert_code(&shown, 0);

    let details: Value = serde_json::from_str(&shown.stdout).unwrap();
    details["workers"].clone()
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

mod sweeps {
    use super::*;

    #[test]
    fn comparison_cannot_tell_until_worker_is_drained() {
        let server = server("");
        let mut fleet = fleet();
        join(&mut fleet, "judge", "--role eval", &[]);
        join_generator(&mut fleet, &server, "equipped");
        join_generator(&mut fleet, &server, "forgotten");

        let first = fleet.client(&words(&format!(
            "{SUBMIT} --method mine --against-sampling --baseline-samples 2"
        )));
        assert_code(&first, 3);
        let (scores, conclusion) = first.stdout.split_once("We cannot tell").expect(&first.stdout);
        assert!(
            scores.contains("On the worker forgotten, the method crashed"),
            "{scores}"
        );
        assert!(conclusion.contains("always crashes on forgotten"), "{conclusion}");

        assert_code(
            &fleet
                .place
                .shell(printed_command(conclusion, "coordinator drain")),
            0,
        );
        let second = fleet
            .place
            .shell(printed_command(conclusion, "coordinator submit"));
        assert_code(&second, 0);
        assert!(second.stdout.contains("mine scores 100"), "{}", second.stdout);
        assert!(
            second.stdout.contains("is better than retrying"),
            "{}",
            second.stdout
        );
        assert!(!second.stdout.contains("forgotten"), "{}", second.stdout);
    }

    #[test]
    fn run_stopped_by_crashes_names_the_worker() {
        let server = server("");
        let mut fleet = fleet();
        join(&mut fleet, "judge", "--role eval", &[]);
        join_generator(&mut fleet, &server, "forgotten");
        let submit = format!("{SUBMIT} --method mine");

        let first = fleet.client(&words(&submit));
        assert_code(&first, 3);
        assert!(first.stdout.contains("forgotten (5 samples)"), "{}", first.stdout);
        assert_eq!(shown_workers(&fleet), json!({"generation": "forgotten"}));

        join_generator(&mut fleet, &server, "equipped");
        let drain = printed_command(&first.stdout, "coordinator drain");
        assert_code(&fleet.client(&words(drain)[1..]), 0);
        assert_code(
            &fleet
                .place
                .shell(printed_command(&first.stderr, "coordinator retry")),
            0,
        );
        assert_code(&fleet.client(&words(&submit)), 0);
        assert_eq!(
            shown_workers(&fleet),
            json!({"generation": "equipped", "evaluation": "judge"})
        );

        let shown = fleet
            .place
            .shell("coordinator show baseline_outputs/run_* 1")
            .stdout;
        assert!(
            shown.contains("── workers\ngeneration: equipped\nevaluation: judge\n"),
            "{shown}"
        );
    }
}

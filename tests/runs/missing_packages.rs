//! Tests that a program has no verdict while its judge lacks a package that the benchmark provides.

use std::fs;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::{ProcessOutput, TestDir, assert_has, json, printed_command, wait_until};
use serde_json::{Value, json};

const WITH_NUMPY: &str = "```python\ndef strlen(text):\n    import numpy\n    return numpy.size(text)\n```";
const METHOD: &str = "\
def solve(problem):
    answer = problem.ask('code')
    report = problem.run_tests(answer, [{'code': 'assert candidate([0]) == 1'}])
    return answer if report else problem.ask('repair')
";

/// Writes a problem of HumanEval and a method, and creates the Python environment `bare`.
fn prepare(place: &TestDir) {
    let problem = json!({
        "task_id": "HumanEval/23",
        "prompt": "def strlen(text):\n    \"\"\"Counts the characters.\"\"\"\n",
        "canonical_solution": "    return len(text)\n",
        "entry_point": "strlen",
        "test": "def check(candidate):\n    assert candidate('four') == 4\n",
    });
    fs::write(place.path().join("p.jsonl"), problem.to_string()).unwrap();
    fs::write(place.path().join("mine.py"), METHOD).unwrap();

    shell(place, "chmod 755 . && python3 -m venv --without-pip bare", 0);
}

/// Puts a stand-in for numpy into an environment.
fn install_numpy(place: &TestDir, environment: &str) {
    let line = format!("cd {environment}/lib/python3*/site-packages && echo size=len > numpy.py");
    shell(place, &line, 0);
}

#[track_caller]
fn shell(place: &TestDir, line: &str, code: i32) -> ProcessOutput {
    let ran = place.shell(line);
    assert_eq!(ran.code, Some(code), "{ran:#?}");
    ran
}

fn answering(text: &'static str) -> ModelServer {
    ModelServer::start(move |_| ScriptedResponse::text(text))
}

fn run_line(server: &ModelServer, flags: &str) -> String {
    format!(
        "coordinator run --problems p.jsonl --model m --base-url {} --python bare/bin/python --lang en {flags}",
        server.url()
    )
}

fn summary(place: &TestDir) -> Value {
    json(&place.run_dir().join("summary.json"))
}

#[test]
fn final_program_is_judged_after_the_installation() {
    let place = TestDir::new();
    prepare(&place);
    let server = answering(WITH_NUMPY);

    let ran = shell(&place, &run_line(&server, "--method direct"), 3);
    assert_has(&ran.stderr, "imports `numpy`");
    let error = &summary(&place)["results"][0]["error"];
    assert_eq!(
        json!([error["class"], error["cause"]]),
        json!(["missing_package", "loss"])
    );

    install_numpy(&place, "bare");
    shell(
        &place,
        printed_command(&ran.stderr, "coordinator run --resume"),
        0,
    );
    assert_eq!(summary(&place)["summary"]["passed"], 1);
    assert_eq!(server.calls_n(), 1);
}

#[test]
fn other_failed_imports_are_runtime_errors() {
    let place = TestDir::new();
    prepare(&place);
    let server = ModelServer::in_sequence([
        ScriptedResponse::text("```python\ndef strlen(text):\n    import scipy\n```"),
        ScriptedResponse::text(
            "```python\ndef strlen(text):\n    raise ModuleNotFoundError(\"No module named 'numpy'\")\n```",
        ),
    ]);

    shell(&place, &run_line(&server, "--method direct --samples 2"), 0);

    let results = &summary(&place)["results"];
    assert_eq!(
        [0, 1].map(|sample| &results[sample]["test_results"][0]["status"]),
        ["RE", "RE"]
    );
}

#[test]
fn run_pauses_before_the_model_sees_the_error() {
    let place = TestDir::new();
    prepare(&place);
    let server = answering(WITH_NUMPY);

    let ran = shell(
        &place,
        &run_line(
            &server,
            "--benchmark humaneval:examples --method self-repair --tester public",
        ),
        3,
    );
    assert_has(&ran.stderr, "the run is paused: a program imports `numpy`");
    assert_eq!(server.calls_n(), 1);

    // The package may also come with another interpreter.
    shell(&place, "python3 -m venv --without-pip full", 0);
    install_numpy(&place, "full");
    let resume = printed_command(&ran.stderr, "coordinator run --resume");
    let resumed = shell(&place, &resume.replace("bare/", "full/"), 0);
    assert!(!resumed.stderr.contains("libraries have changed"), "{resumed:#?}");
    assert_eq!(summary(&place)["summary"]["passed"], 1);
    assert_eq!(server.calls_n(), 1);
}

mod sweeps {
    use super::*;

    #[test]
    fn fleet_continues_with_a_judge_that_has_the_package() {
        let mut fleet = Fleet::start();
        prepare(&fleet.place);
        shell(&fleet.place, "python3 -m venv --without-pip full", 0);
        install_numpy(&fleet.place, "full");
        let server = answering(WITH_NUMPY);

        let endpoint = format!("--endpoint=lab={}", server.url());
        fleet.join(&["--role=gen", "--method=mine=mine.py:solve", &endpoint], &[]);
        fleet.join(&["--role=eval", "--python=bare/bin/python"], &[]);
        let submit = [
            "submit",
            "--problems=p.jsonl",
            "--model=m",
            "--method=mine.py:solve",
        ];
        let submitted = fleet.client(&submit);
        assert_eq!(submitted.code, Some(0), "{submitted:#?}");
        wait_until("the run is paused", || fleet.runs()[0]["state"] == "paused");
        wait_until("the paused run has its reports", || {
            fleet.place.run_dir().join("summary.json").exists()
        });

        fleet.join(&["--role=eval", "--python=full/bin/python"], &[]);
        // The reports of the paused run are replaced only after its state has changed.
        wait_until("the complete run has its reports", || {
            summary(&fleet.place)["summary"]["state"] == "complete"
        });
        assert_eq!(summary(&fleet.place)["summary"]["passed"], 1);
        assert_eq!(server.calls_n(), 1);
    }
}

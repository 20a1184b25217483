//! Tests commands on hosts that cannot judge, or only with weak isolation. System calls that fail imitate these hosts.

mod doctor;
mod generating;
mod refusals;
mod scratch;

use std::fs;

use roundhouse_tests::host::{self, SYSTEM_PYTHON};
use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::skip::Need;
use roundhouse_tests::{ProcessOutput, TestDir, assert_has, workspace};
use serde_json::json;

/// An answer that solves the first problem of [`place`], but not the second.
const ANSWER: &str = "```python\nprint(1)\n```";

/// Returns a directory with two problems, or `None` if this machine cannot imitate other hosts.
fn place() -> Option<TestDir> {
    let place = TestDir::new();
    let row = |n: u32| {
        let cases = json!([{"input": "", "output": format!("{n}\n")}]);
        json!({"problem_id": format!("p{n}"), "description": format!("Print the number {n}."), "all_test_cases": cases})
    };
    fs::write(
        place.path().join("problems.jsonl"),
        format!("{}\n{}\n", row(1), row(2)),
    )
    .unwrap();
    (host::has_sandbox() && host::has_program(Need::SYSTEM_TOOLS, SYSTEM_PYTHON)).then_some(place)
}

fn model() -> ModelServer {
    ModelServer::start(|_| ScriptedResponse::text(ANSWER))
}

/// Returns the command that runs the problems of [`place`].
fn run_command(model: &ModelServer) -> String {
    format!(
        "coordinator run --problems problems.jsonl --model m --method direct --base-url {}",
        model.url()
    )
}

/// Returns the prefix of a command for which these system calls fail.
fn without(calls: &str) -> String {
    let script = workspace().join("tests/support/imitate.py");
    let calls = calls
        .replace("unshare", "unshare=EPERM")
        .replace("capset", "capset=EPERM");
    format!("{SYSTEM_PYTHON} -I '{}' {calls}", script.display())
}

/// Runs a command after the prefix `host`, and checks its exit code.
#[track_caller]
fn expect(code: i32, place: &TestDir, host: &str, command: &str) -> ProcessOutput {
    let ran = place.shell(&format!(
        "ROUNDHOUSE_LANG=en ROUNDHOUSE_PYTHON={SYSTEM_PYTHON} {host} {command}"
    ));
    assert_eq!(ran.code, Some(code), "{command}\n{}{}", ran.stdout, ran.stderr);
    ran
}

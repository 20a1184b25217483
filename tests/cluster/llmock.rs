//! Tests a run against `llmock`, a third-party server from PyPI that injects faults and checks how the client reacts.

use std::net::{Ipv4Addr, TcpListener};
use std::process::{Child, Command, Stdio};

use roundhouse_tests::sweep::sample_or_whole;
use roundhouse_tests::{TestDir, json, wait_until};

use super::{assert_code, write_sums};

/// The full text of `llmock`'s response.
const ANSWER: &str = "Hello! This is a mock response from m.";

struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
#[ignore = "slow tier"]
fn client_passes_llmock_fault_checks() {
    let Some(python) = crate::python_package::python_with(&["llmock"]) else {
        return;
    };
    let llmock = std::path::Path::new(&python).with_file_name("llmock");
    let free = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let port = free.local_addr().unwrap().port();
    drop(free);
    let port_text = port.to_string();
    let mut command = Command::new(&llmock);
    command.args([
        "serve",
        "--response-style",
        "hello",
        "--log-level",
        "error",
        "--stream-stall-seconds",
        "2",
        "--port",
        &port_text,
    ]);
    for fault in ["429=0.1", "500=0.05", "503=0.05"] {
        command.args(["--error-rate", fault]);
    }
    for fault in ["disconnect=0.05", "truncate=0.05", "malformed=0.05", "stall=0.05"] {
        command.args(["--stream-fault", fault]);
    }
    let _server = Server(command.stdout(Stdio::null()).spawn().unwrap());
    wait_until("the server is listening", || {
        std::net::TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_ok()
    });

    let place = TestDir::new();
    let n = sample_or_whole(20, 50);
    let problems = write_sums(&place, n);
    let url = format!("http://127.0.0.1:{port}");
    let ran = place.coordinator(&[
        "run",
        "--problems",
        problems.to_str().unwrap(),
        "--model",
        "m",
        "--base-url",
        &format!("{url}/v1"),
        "--workers",
        "16",
        "--method",
        "self-repair",
    ]);
    assert_code(&ran, 0);
    let summary = json(&place.run_dir().join("summary.json"));
    assert_eq!(summary["summary"]["errors"], 0);
    let transcripts = roundhouse_tests::entries(&place.run_dir());
    let transcripts = transcripts.iter().filter_map(|problem| {
        let file = place.run_dir().join(problem).join("transcript.jsonl");
        std::fs::read_to_string(file).ok()
    });
    let transcripts: String = transcripts.collect();
    let replies = transcripts.lines().map(|line| {
        let call: serde_json::Value = serde_json::from_str(line).unwrap();
        call["reply"].as_str().unwrap().to_owned()
    });
    // The response contains no program, so the call to the coder is retried once.
    assert_eq!(replies.collect::<Vec<_>>(), vec![ANSWER; 2 * n]);
    let verdict = Command::new(&llmock)
        .args(["report", "--url", &url])
        .output()
        .unwrap();
    let stdout = String::from_utf8_lossy(&verdict.stdout);
    assert!(
        verdict.status.success() && stdout.contains("fault(s) injected"),
        "{stdout}"
    );
}

//! Tests a run against `llmock`, a third-party server from PyPI that injects faults and checks how the client reacts.

use std::net::{Ipv4Addr, TcpListener};
use std::process::{Child, Command, Stdio};

use roundhouse_tests::monitoring::page;
use roundhouse_tests::sweep::sample_or_whole;
use roundhouse_tests::{TestDir, json, wait_until};
use serde_json::Value;

use super::{assert_code, write_sums};

/// The full text of `llmock`'s response.
const ANSWER: &str = "Hello! This is a mock response from m.";

/// Cuts off the first three streams, so that the model's check and some sessions always meet that fault.
const TRUNCATE_FIRST_STREAMS: &str = r#"
import sys, urllib.request
scenario = b'{"behaviors": [{"type": "stream_fault", "kind": "truncate", "times": 3}]}'
urllib.request.build_opener(urllib.request.ProxyHandler({})).open(sys.argv[1] + "/_llmock/scenario", scenario, 30)
"#;

struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Returns the errors in `llmock`'s verdict. That verdict takes every call that is not retried for a used answer. But the
/// greeting that checks the model is sent only once, and its text is never used.
fn errors_in_sessions(address: &str) -> Vec<Value> {
    let read = |path: &str| serde_json::from_str::<Value>(&page(address, path).1).unwrap();
    let verdict = read("/_llmock/verdict");
    assert!(verdict["faults_injected"].as_u64() > Some(0), "{verdict}");

    let journal = read("/_llmock/requests");
    let is_greeting = |request: &&Value| request["body"]["messages"][0]["content"] == "Hi";
    let greeting = journal["requests"].as_array().unwrap().iter().find(is_greeting);
    let only_greeting = greeting.map(|request| vec![request["seq"].clone()]);

    let mut findings = verdict["findings"].as_array().unwrap().clone();
    findings.retain(|finding| {
        finding["severity"] == "error" && finding["requests"].as_array() != only_greeting.as_ref()
    });
    findings
}

mod sweeps {
    use super::*;

    #[test]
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
        let scripted = Command::new(&python)
            .args(["-c", TRUNCATE_FIRST_STREAMS, &url])
            .status();
        assert!(scripted.unwrap().success());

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
            let call: Value = serde_json::from_str(line).unwrap();
            call["reply"].as_str().unwrap().to_owned()
        });
        // The response contains no program, so the call to the coder is retried once.
        assert_eq!(replies.collect::<Vec<_>>(), vec![ANSWER; 2 * n]);
        assert_eq!(
            errors_in_sessions(&format!("127.0.0.1:{port}")),
            Vec::<Value>::new()
        );
    }
}

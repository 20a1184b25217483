//! Tests of `worker judge --listen`, from the point of view of its clients and its operator.

mod answers;
mod files;

use std::process::Command;

use base64::Engine;
use roundhouse_tests::judge_service::{Client, HEADERS, JudgeService};
use roundhouse_tests::processes::{children, kill_9, terminate};
use roundhouse_tests::skip::Need;
use roundhouse_tests::{ProcessOutput, host, wait_until, workspace};
use serde_json::{Value, json};

const WORKER: &str = env!("CARGO_BIN_EXE_worker");

/// Starts a service for Python.
pub(crate) fn service(flags: &[&str]) -> JudgeService {
    JudgeService::start(WORKER, &[&["--languages", "python3"], flags].concat())
}

/// A request for `/run_code`.
pub(crate) fn python(code: &str) -> Value {
    json!({"language": "python", "code": code})
}

/// A request for `/submit`, with inputs and expected outputs.
pub(crate) fn submission(code: &str, tests: &[(&str, &str)]) -> Value {
    let tests = tests
        .iter()
        .map(|(input, output)| json!({"input": {"stdin": input}, "output": {"stdout": output}}));
    let row = json!({"test": Value::from_iter(tests)});
    let config = json!({"language": "python", "dataset_type": "CommonOJDataset", "provided_data": row});
    json!({"dataset": "own", "id": "a", "completion": format!("So:\n```python\n{code}\n```"), "config": config})
}

fn with(mut request: Value, field: &str, value: impl Into<Value>) -> Value {
    request[field] = value.into();
    request
}

/// Builds a request whose program keeps running until after the test has ended.
fn endless() -> Value {
    with(python("import time\ntime.sleep(1000)"), "run_timeout", 600)
}

fn status(client: &Client) -> Value {
    client.send("GET /status", HEADERS, "").result()
}

fn wait_for(client: &Client, n: usize, what: &str) {
    wait_until(&format!("there are {n} {what}"), || status(client)[what] == n);
}

fn summary(reply: &Value) -> Value {
    let run_result = &reply["run_result"];
    json!([
        reply["status"],
        run_result["status"],
        run_result["return_code"],
        run_result["stdout"]
    ])
}

#[test]
fn batch_results_are_returned_in_request_order() {
    let service = service(&["--slots", "2"]);
    let success = |stdout: &str| json!(["Success", "Finished", 0, stdout]);
    let failed = |code: i32| json!(["Failed", "Finished", code, ""]);
    let (requests, expected): (Vec<_>, Vec<_>) = [
        (
            with(python("while 1: pass"), "run_timeout", 0.1),
            json!(["Failed", "TimeLimitExceeded", null, ""]),
        ),
        // Time that a program spends sleeping or waiting does not count towards the time limit, because a busy host
        // also makes programs wait.
        (
            with(python("import time\ntime.sleep(0.6)"), "run_timeout", 0.5),
            success(""),
        ),
        (with(python("print(input())"), "stdin", "é"), success("é\n")),
        (with(python("print(input())"), "stdin", "b"), success("b\n")),
        (python("print(end='x' * 200000)"), success(&"x".repeat(200_000))),
        (python(""), success("")),
        (python("exit(3)"), failed(3)),
        (python("def"), failed(1)),
        (python("import os\nos.abort()"), failed(-6)),
    ]
    .into_iter()
    .unzip();
    let replies = service.client.post("/run_code", &json!(requests)).result();
    assert_eq!(
        Vec::from_iter(replies.as_array().unwrap().iter().map(summary)),
        expected
    );
    let greedy = with(python("a = b'x' * (64 << 20)"), "memory_limit_MB", 32);
    let reply = service.client.post("/run_code", &greedy).result();
    assert_eq!(
        reply["message"],
        "the program exceeded its memory limit of 32 MiB"
    );
}

#[test]
fn compile_result_is_reported_separately() {
    if !host::has_program(Need::COMPILERS, "gcc") {
        return;
    }
    let service = JudgeService::start(WORKER, &["--languages", "c", "--slots", "1"]);
    let requests = ["int main() { return 2; }", "oops"].map(|code| json!({"language": "c", "code": code}));
    let replies = service.client.post("/run_code", &json!(requests)).result();
    let codes = |at: usize| ["compile_result", "run_result"].map(|key| &replies[at][key]["return_code"]);
    assert_eq!(json!([codes(0), codes(1)]), json!([[0, 2], [1, null]]));
}

#[test]
fn failed_java_assertion_fails_the_program() {
    if !host::has_program(Need::COMPILERS, "javac") {
        return;
    }
    let service = JudgeService::start(WORKER, &["--languages", "java", "--slots", "1"]);
    let code = "class Main { public static void main(String[] a) { assert false; } }";
    let reply = service
        .client
        .post("/run_code", &json!({"language": "java", "code": code}));
    assert_eq!(summary(&reply.result()), json!(["Failed", "Finished", 1, ""]));
}

#[test]
fn submission_stops_at_first_failure_by_default() {
    let service = service(&["--slots", "2"]);
    let passed = |request: &Value| {
        let reply = service.client.post("/submit", request).result();
        let tests = reply["tests"].as_array().unwrap().iter();
        json!([
            reply["accepted"],
            Vec::from_iter(tests.map(|test| &test["passed"]))
        ])
    };
    let tests = [("YES", "yes"), ("1", "2"), ("0.3333333", "0.333333")];
    assert_eq!(
        passed(&submission("print(input())", &tests[..1])),
        json!([true, [true]])
    );
    let mut request = submission("print(input())", &tests);
    assert_eq!(passed(&request), json!([false, [true, false]]));
    request["config"]["extra"] = json!({"run_all_cases": true});
    assert_eq!(passed(&request), json!([false, [true, false, true]]));
    let row = json!({"labels": {"programming_language": "python"}, "test": {"code": "assert a == 1"}});
    let config =
        json!({"dataset_type": "AutoEvalDataset", "provided_data": row, "extra": {"append_flag": true}});
    for (code, is_right) in [("a = 1", true), ("a = 2", false), ("exit(0)", false)] {
        let request = with(submission(code, &[]), "config", config.clone());
        assert_eq!(passed(&request), json!([is_right, [is_right]]), "{code}");
    }
}

/// A request for `/submit`, with a test that shares the program's script.
fn script_submission(language: &str, code: &str, test: &str) -> Value {
    let row = json!({"labels": {"programming_language": language}, "test": {"code": test}});
    let config = json!({"dataset_type": "AutoEvalDataset", "provided_data": row});
    json!({"dataset": "own", "id": "a", "completion": format!("```\n{code}\n```"), "config": config})
}

#[test]
fn program_that_exits_before_its_test_fails() {
    let service = service(&["--slots", "2"]);
    let submit = |code: &str, test: &str| {
        let request = script_submission("python", code, test);
        service.client.post("/submit", &request).result()
    };

    for code in [
        "import sys\nsys.exit(0)",
        "exit()",
        "import os\nos._exit(0)",
        "import unittest\nclass Own(unittest.TestCase):\n    def test(self): pass\nunittest.main()",
        "print(open(__file__).read())\nexit()",
    ] {
        for test in [
            "assert a == 1",
            "import math\n#<INSERT>\n\n# Checks.\nassert a == 1",
        ] {
            let reply = submit(code, test);
            assert_eq!(reply["accepted"], false, "{code}");
            assert_eq!(
                reply["tests"][0]["exec_info"]["message"],
                "the program exited before the test's first line"
            );
        }
    }

    let unit_test = "import unittest\nclass Given(unittest.TestCase):\n    def test(self): assert a == 1\nunittest.main()";
    for (code, test) in [
        ("a = 1", "exit(a != 1)"),
        ("a = 1", "import os\nos._exit(a != 1)"),
        ("a = 1", unit_test),
        (
            "from __future__ import annotations\na: Unknown = 1",
            "assert a == 1",
        ),
        (
            "a = 1",
            "from __future__ import annotations\n#<INSERT>\nassert a == 1",
        ),
        ("import sys\nsys.stdout = print = None\na = 1", "assert a == 1"),
        ("a = 1", "def check():\n    #<INSERT>\n    assert a == 1\ncheck()"),
        ("a = 1", "try:\n    #<INSERT>\nfinally:\n    assert a == 1"),
        (
            "a = 1",
            "source = '''\n#<INSERT>\n'''\nassert source == '\\na = 1\\n'",
        ),
        ("a = 1", "@staticmethod\ndef unused(): pass\nassert a == 1"),
    ] {
        assert_eq!(submit(code, test)["accepted"], true, "{code}\n{test}");
        let wrong = code.replace("= 1", "= 2");
        assert_eq!(submit(&wrong, test)["accepted"], false, "{wrong}\n{test}");
    }

    let reply = submit("print(end='a', flush=True)", "print('b')");
    assert_eq!(reply["full_code"], "print(end='a', flush=True)\nprint('b')");
    assert_eq!(
        summary(&reply["tests"][0]["exec_info"]),
        json!(["Success", "Finished", 0, "ab\n"])
    );
}

#[test]
fn shell_script_that_exits_before_its_test_fails() {
    let service = JudgeService::start(WORKER, &["--languages", "bash", "--slots", "1"]);
    for (code, test, is_right) in [
        ("f() { echo 1; }", "test $(f) = 1; exit", true),
        ("f() { echo 2; }\nexit 0", "test $(f) = 1; exit", false),
        ("f() {\n  echo 1", "}\ntest $(f) = 1", true),
        ("echo hello | grep -q bye", "test $? = 0", false),
        ("(exit 3)", "test $? = 3", true),
        ("set -e\nfalse && true", "test $? = 1", true),
    ] {
        let reply = service
            .client
            .post("/submit", &script_submission("bash", code, test));
        assert_eq!(reply.result()["accepted"], is_right, "{code}");
    }
}

#[test]
fn web_pages_and_bad_requests_are_refused() {
    let service = service(&["--slots", "1", "--body-limit", "1000"]);
    let (run, good) = ("POST /run_code", python("").to_string());
    for (request, headers, body, expected) in [
        (
            run,
            &*HEADERS.replace("localhost", "localhost.example"),
            &*good,
            421,
        ),
        (run, &format!("{HEADERS}origin: null\r\n"), &good, 403),
        (run, &HEADERS.replace("appl", "text/plain; appl"), &good, 415),
        (run, "host: localhost\r\n", &good, 415),
        ("OPTIONS /run_code", HEADERS, "", 405),
        ("GET /judge", HEADERS, "", 405),
        ("POST /judge", HEADERS, "{", 422),
        ("POST /judge", HEADERS, &" ".repeat(1001), 413),
        ("POST /run_jupyter", HEADERS, &good, 404),
        (run, HEADERS, "{", 422),
        // This body is larger than the connection's buffers.
        (run, HEADERS, &" ".repeat(16 << 20), 413),
    ] {
        let (status, reply) = service.client.send(request, headers, body).reply();
        assert!(
            status == expected && reply["detail"].is_string(),
            "{expected}: {status} {reply}"
        );
    }
    assert_eq!(service.client.send("GET /v1/ping", HEADERS, "").result(), "pong");
}

#[test]
fn credential_is_required_as_token_or_password() {
    let (secret, file) = ("s".repeat(32), tempfile::NamedTempFile::new().unwrap());
    std::fs::write(&file, format!("{secret}\n")).unwrap();
    let service = service(&["--slots", "1", "--credential-file", file.path().to_str().unwrap()]);
    let basic = |pair: &str| format!("Basic {}", base64::engine::general_purpose::STANDARD.encode(pair));
    assert_eq!(service.client.post("/run_code", &python("")).reply().0, 401);
    for (value, expected) in [
        (format!("Bearer {secret}"), 200),
        (basic(&format!("any:{secret}")), 200),
        (format!("Bearer {secret}s"), 401),
        (basic("any:"), 401),
    ] {
        let headers = HEADERS.replace("localhost", &format!("judge\r\nauthorization: {value}"));
        assert_eq!(
            service.client.send("POST /run_code", &headers, "[]").reply().0,
            expected
        );
    }
}

#[test]
fn overloaded_service_returns_504_until_clients_disconnect() {
    let service = service(&["--slots", "1", "--queue-limit", "2", "--queue-timeout", "1"]);
    let client = &service.client;
    for (requests, why) in [
        (vec![endless(), endless()], "the queue is full"),
        (
            vec![json!([endless(), endless(), endless()])],
            "no sandbox was free",
        ),
    ] {
        let held = Vec::from_iter(requests.iter().map(|request| client.post("/run_code", request)));
        wait_for(client, 2, "programs");
        let (status, reply) = client.post("/run_code", &python("")).reply();
        assert!(
            status == 504 && reply.to_string().contains(why),
            "{status} {reply}"
        );
        drop(held);
        wait_for(client, 0, "requests");
        assert_eq!(
            client.post("/run_code", &python("")).result()["status"],
            "Success"
        );
    }
}

#[test]
fn first_signal_drains_requests_and_second_aborts_them() {
    let mut service = service(&["--slots", "1", "--stop-timeout", "1h"]);
    let client = &service.client;
    let short = client.post("/run_code", &python("import time\ntime.sleep(1)"));
    let long = std::thread::scope(|scope| {
        let short = scope.spawn(|| short.result());
        wait_until("the request is running", || {
            short.is_finished() || status(client)["programs"] == 1
        });
        let long = client.post("/run_code", &json!([endless(), endless()]));
        wait_for(client, 2, "programs");
        terminate(service.process.id());
        assert_eq!(short.join().unwrap()["status"], "Success");
        long
    });
    let log_text = || std::fs::read_to_string(service.place.path().join("stderr.log")).unwrap();
    wait_until("it drains", || log_text().contains("finishing"));
    terminate(service.process.id());
    assert_eq!(long.reply().0, 504);
    assert_eq!(service.wait_for_exit(), Some(0));
}

#[test]
fn sandbox_crashes_are_infrastructure_errors() {
    let service = service(&["--slots", "1"]);
    let disturbed = |path, request| {
        let sent = service.client.post(path, &request);
        let reply = std::thread::spawn(|| sent.reply());
        wait_until("the service gives up", || {
            children(service.process.id()).into_iter().for_each(kill_9);
            reply.is_finished()
        });
        reply.join().unwrap()
    };
    let (status, reply) = disturbed("/run_code", endless());
    assert_eq!(
        (status, summary(&reply)),
        (200, json!(["SandboxError", null, null, null]))
    );
    let request = submission(endless()["code"].as_str().unwrap(), &[("", "")]);
    assert_eq!(
        disturbed("/submit", json!([request])).1[0]["status"],
        "SandboxError"
    );
    assert_eq!(disturbed("/submit", request).0, 500);
    let request = answers::answer(&answers::contest(), endless()["code"].as_str().unwrap());
    let request = with(with(request, "time_limit", "600s"), "tiers", ["public"]);
    let batch = disturbed("/judge", json!([request])).1;
    assert_eq!(Vec::from_iter(batch[0].as_object().unwrap().keys()), ["error"]);
    assert_eq!(disturbed("/judge", request).0, 500);
    assert_eq!(
        self::status(&service.client)["refusals"],
        json!({"not_judged": 5})
    );
    assert_eq!(
        service.client.post("/run_code", &python("")).result()["status"],
        "Success"
    );
}

#[test]
fn documented_example_client_runs() {
    let code = &std::fs::read_to_string(workspace().join("deploy/python/examples/run_code.py")).unwrap();
    let statements = code.lines().skip_while(|line| !line.starts_with("def "));
    assert!(statements.count() <= 20);

    let service = service(&["--slots", "1"]);
    let mut python = Command::new("python3");
    python
        .args(["-c", code, &format!("http://{}", service.client.0)])
        .env("no_proxy", "*");
    let output = ProcessOutput::of(python.output().unwrap());
    assert_eq!(output.stdout, "Success '42\\n'\nFailed ''\n", "{}", output.stderr);
}

#[test]
fn service_flags_cannot_be_combined_with_cases_file() {
    for flags in [
        &[][..],
        &["--cases=-", "--listen=127.0.0.1:0"],
        &["--cases=-", "--slots=2"],
    ] {
        let output = ProcessOutput::of(Command::new(WORKER).arg("judge").args(flags).output().unwrap());
        assert_eq!(output.code, Some(2), "{flags:?}: {}", output.stderr);
    }
}

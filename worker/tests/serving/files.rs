//! Tests of `files` and `fetch_files` in `/run_code`, and of the counts and log lines for refusals.

use std::process::Command;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use roundhouse_tests::judge_service::{HEADERS, JudgeService};
use roundhouse_tests::skip::Need;
use roundhouse_tests::{ProcessOutput, host, wait_until};
use serde_json::{Value, json};

use super::{WORKER, python, service, status, summary, with};

fn encoded(files: &[(&str, &str)]) -> Value {
    Value::from_iter(files.iter().map(|(name, text)| (*name, STANDARD.encode(text))))
}

fn with_files(code: &str, files: &[(&str, &str)]) -> Value {
    with(python(code), "files", encoded(files))
}

fn run(service: &JudgeService, request: &Value) -> Value {
    service.client.post("/run_code", request).result()
}

/// Asserts that the program succeeds, and returns its output.
fn stdout(service: &JudgeService, request: &Value) -> Value {
    let reply = run(service, request);
    assert_eq!(reply["status"], "Success", "{reply}");
    reply["run_result"]["stdout"].clone()
}

#[test]
fn program_imports_and_reads_its_files() {
    let service = service(&["--slots", "1"]);
    let code = "import a, p.q.b, os\nprint(a.n, p.q.b.n, open('p/é').read(), os.path.exists('null'))";
    for n in ["1", "2"] {
        let text = format!("n = {n}");
        let mut request = with_files(code, &[("a.py", &text), ("./p//q/b.py", &text)]);
        request["files"]["p/é"] = "YW\nJj\n".into();
        request["files"]["null"] = Value::Null;
        assert_eq!(stdout(&service, &request), format!("{n} {n} abc False\n"));
    }
}

#[test]
fn created_and_changed_files_are_fetched() {
    let service = service(&["--slots", "1"]);
    let code = "import os\nopen('d/changed', 'a').write('b')\nos.remove('gone')\nos.mkdir('d/e')\n\
                open('d/e/new', 'wb').write(b'\\xff\\0')\nopen('empty', 'w')\nexit(3)";
    let request = with_files(code, &[("d/changed", "a"), ("gone", ""), ("same", "c")]);
    let names = ["./d/changed", "gone", "same", "d/e/new", "empty", "no/such"];
    let reply = run(&service, &with(request, "fetch_files", names));
    assert_eq!(summary(&reply), json!(["Failed", "Finished", 3, ""]), "{reply}");
    let expected = json!({"./d/changed": "YWI=", "same": "Yw==", "d/e/new": "/wA=", "empty": ""});
    assert_eq!(reply["files"], expected);
    let endless = python("open('a', 'w').write('a')\nwhile 1: pass");
    let reply = run(
        &service,
        &with(with(endless, "run_timeout", 0.5), "fetch_files", ["a"]),
    );
    assert_eq!(reply["files"], encoded(&[("a", "a")]));
}

#[test]
fn links_pipes_and_directories_are_not_fetched() {
    let service = service(&["--slots", "1"]);
    let outside = service.place.path().display();
    let code = format!(
        "import os\nos.symlink('d/a', 'link')\nos.symlink('d', 'inside')\nos.symlink('{outside}', 'outside')\n\
         os.symlink('loop', 'loop')\nos.mkfifo('pipe')"
    );
    let names = [
        "link",
        "inside/a",
        "outside/stderr.log",
        "loop",
        "pipe",
        "pipe/a",
        "d",
        "d/a/b",
        "d/a",
    ];
    let reply = run(
        &service,
        &with(with_files(&code, &[("d/a", "a")]), "fetch_files", names),
    );
    assert_eq!(reply["status"], "Success", "{reply}");
    assert_eq!(reply["files"], encoded(&[("d/a", "a")]));
}

#[test]
fn next_request_sees_no_files() {
    let service = service(&["--slots", "1"]);
    let list = "import os\nprint(sorted(os.listdir()))";
    let given = with_files(list, &[("a.py", ""), ("d/e/f", "")]);
    for (next, expected) in [
        (python(list), "['main.py']\n"),
        (with_files(list, &[("b", "")]), "['b', 'main.py']\n"),
        (with(python(list), "fetch_files", ["a.py"]), "['main.py']\n"),
    ] {
        assert_eq!(stdout(&service, &given), "['a.py', 'd', 'main.py']\n");
        let reply = run(&service, &next);
        assert_eq!(
            json!([reply["run_result"]["stdout"], reply["files"]]),
            json!([expected, {}])
        );
    }
}

#[test]
fn batch_items_keep_their_own_files() {
    let service = service(&["--slots", "2"]);
    let texts = ["0", "1", "2", "3", "4", "5"];
    let requests = texts.map(|text| with(with_files("", &[("a", text)]), "fetch_files", ["a"]));
    let replies = run(&service, &json!(requests));
    for (at, text) in texts.into_iter().enumerate() {
        assert_eq!(replies[at]["files"], encoded(&[("a", text)]));
    }
}

#[test]
fn changed_header_is_compiled_again() {
    if !host::has_program(Need::COMPILERS, "gcc") {
        return;
    }
    let service = JudgeService::start(WORKER, &["--languages", "c", "--slots", "1"]);
    let code = "#include <stdio.h>\n#include \"d/n.h\"\nint main() { printf(\"%d%c\", N, getc(fopen(\"in\", \"r\"))); }";
    let request = json!({"language": "c", "code": code});
    for n in ["1", "2"] {
        let files = encoded(&[("d/n.h", &format!("#define N {n}")), ("in", "x")]);
        assert_eq!(
            stdout(&service, &with(request.clone(), "files", files)),
            format!("{n}x")
        );
    }
    assert_eq!(run(&service, &request)["compile_result"]["return_code"], 1);
    for name in ["main.c", "program", "messages/a"] {
        let request = with(request.clone(), "files", encoded(&[(name, "")]));
        assert_eq!(
            service.client.post("/run_code", &request).reply().0,
            422,
            "{name}"
        );
    }
}

#[test]
fn bad_names_and_contents_are_refused() {
    let service = service(&["--slots", "1"]);
    let refused = |field: &str, value: Value, words: &str| {
        let (status, reply) = service
            .client
            .post("/run_code", &with(python(""), field, value))
            .reply();
        let detail = reply["detail"].as_str().unwrap_or_default();
        assert!(
            status == 422 && detail.contains(field) && detail.contains(words),
            "{words}: {reply}"
        );
    };
    for (name, words) in [
        ("/tmp/a", "a relative path"),
        ("../a", "a relative path"),
        ("a/../b", "a relative path"),
        ("a\0b", "control characters"),
        ("", "the name of a file"),
        (".", "the name of a file"),
        ("a/", "the name of a file"),
        (&"a".repeat(129), "128 bytes"),
        (&["a"; 9].join("/"), "8 components"),
    ] {
        refused("files", json!({name: ""}), words);
        refused("fetch_files", json!([name]), words);
    }
    let names = |n| (0..n).map(|at: u32| at.to_string());
    for (files, words) in [
        (json!({"./main.py": ""}), "the program itself"),
        (json!({"main.py/a": ""}), "the program itself"),
        (json!({"a": "", "a.b": "", "a/b": ""}), "clashes with `a`"),
        (json!({"./a/b": "", "a": ""}), "clashes with `a/b`"),
        (json!({"./a": "", "a": ""}), "clashes with `a`"),
        (json!({"a": "print(1)"}), "not base64"),
        (json!({"a": 1}), "neither a string nor null"),
        (
            Value::from_iter(names(257).map(|name| (name, ""))),
            "at most 256 files",
        ),
    ] {
        refused("files", files, words);
    }
    refused("fetch_files", Value::from_iter(names(65)), "at most 64 items");
    refused("fetch_files", json!([null]), "a string");
}

#[test]
fn most_files_with_longest_names_are_accepted() {
    let service = service(&["--slots", "1"]);
    let names = Vec::from_iter((0..256).map(|at| format!("{at:03}/a/a/a/a/a/a/{}", "\"".repeat(112))));
    let files = Vec::from_iter(names.iter().map(|name| (name.as_str(), "a")));
    let reply = run(
        &service,
        &with(with_files("", &files), "fetch_files", &names[..64]),
    );
    assert_eq!(reply["files"], encoded(&files[..64]));
}

#[test]
fn large_file_leaves_room_for_the_program() {
    let service = service(&["--slots", "1"]);
    let code = "print(open('b', 'wb').write(open('a', 'rb').read() * 3) >> 20)";
    assert_eq!(
        stdout(&service, &with_files(code, &[("a", &"a".repeat(17 << 20))])),
        "51\n"
    );
}

#[test]
fn fetching_too_much_fails_the_program() {
    let service = service(&["--slots", "1"]);
    let request = with_files("open('large', 'w').truncate(16 << 20)", &[("a", "a"), ("b", "b")]);
    let reply = run(&service, &with(request, "fetch_files", ["a", "large", "b"]));
    let message = "`large` is left out, because `fetch_files` would exceed 16 MiB";
    assert_eq!(
        json!([reply["status"], reply["message"], reply["files"]]),
        json!(["Failed", message, {"a": "YQ==", "b": "Yg=="}])
    );
}

#[test]
fn sandbox_survives_fetching_from_full_disk() {
    let service = service(&["--slots", "1"]);
    let code = "import os\nos.remove('main.py')\nf = open('a', 'wb', 0)\nwhile 1: f.write(bytes(1 << 16))";
    let request = with(with_files(code, &[("a", "")]), "fetch_files", ["a"]);
    assert_eq!(run(&service, &request)["status"], "Failed");
    assert_eq!(stdout(&service, &python("")), "");
    let log = std::fs::read_to_string(service.place.path().join("stderr.log")).unwrap();
    assert!(!log.contains("a sandbox failed"), "{log}");
}

#[test]
fn refusals_are_all_counted_and_sparingly_logged() {
    let service = service(&["--slots", "1", "--body-limit", "1000"]);
    let client = &service.client;
    run(&service, &python("exit(1)"));
    assert_eq!(status(client)["refusals"], json!({}));
    for _ in 0..30 {
        client
            .post("/run_code", &with_files("", &[("a\n\u{1b}[2J", "")]))
            .reply();
    }
    client.post("/run_code", &python(&" ".repeat(1000))).reply();
    client
        .send(&format!("GET /{}", "a".repeat(9000)), HEADERS, "")
        .reply();
    assert_eq!(
        status(client)["refusals"],
        json!({"invalid": 30, "body_limit": 1, "path": 1})
    );
    let log = || std::fs::read_to_string(service.place.path().join("stderr.log")).unwrap();
    wait_until("the last refusal is logged", || log().contains("cause=\"path\""));
    let log = log();
    let lines = Vec::from_iter(log.lines().filter(|line| line.contains("cause=")));
    assert_eq!(lines.len(), 12, "{log}");
    assert!(
        lines[0].contains("WARN") && lines[0].contains("without control characters"),
        "{log}"
    );
    assert!(
        lines
            .iter()
            .all(|line| line.len() < 1000 && !line.contains('\u{1b}')),
        "{log}"
    );
}

#[test]
fn sandbox_fusion_package_sends_and_fetches_files() {
    let interpreter = std::env::var_os("ROUNDHOUSE_TEST_PYTHON").unwrap_or_else(|| "python3".into());
    let has_package = host::succeeds([
        interpreter.as_os_str(),
        "-c".as_ref(),
        "import sandbox_fusion".as_ref(),
    ]);
    if !Need::PYTHON_PACKAGES.check(has_package, "Python lacks `sandbox-fusion`") {
        return;
    }
    let service = service(&["--slots", "1"]);
    let script = r#"
import base64, sys
from sandbox_fusion import RunCodeRequest, run_code
code = "from answer import n\nopen('out', 'w').write(str(n))\nassert n == 1"
for answer in b"n = 1", b"n = 2":
    files = {"answer.py": base64.b64encode(answer).decode(), "unused": None}
    request = RunCodeRequest(code=code, language="python", files=files, fetch_files=["out"])
    reply = run_code(request, endpoint=sys.argv[1], max_attempts=1)
    print(reply.status.value, base64.b64decode(reply.files["out"]).decode())
"#;
    let mut client = Command::new(interpreter);
    client
        .args(["-c", script, &format!("http://{}", service.client.0)])
        .env("no_proxy", "*");
    let output = ProcessOutput::of(client.output().unwrap());
    assert_eq!(output.stdout, "Success 1\nFailed 2\n", "{}", output.stderr);
}

//! Tests benchmarks that have their own environment: installation and validation, socket access, and failing reference
//! solutions.

use std::fs;
use std::io::{ErrorKind, Write as _};
use std::net::{TcpListener, UdpSocket};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::path::Path;
use std::process::{Command, Stdio};

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::{ProcessOutput, TestDir, coordinator, json, wait_until};
use serde_json::{Value, json};

/// Runs the coordinator with a test-specific cache directory, and with the test's fake `uv` if there is one.
fn run_coordinator(place: &TestDir, words: &str) -> ProcessOutput {
    let path = format!(
        "{}/bin:{}",
        place.path().display(),
        std::env::var("PATH").unwrap()
    );
    let mut command = place.command(&coordinator());
    command
        .env("XDG_CACHE_HOME", place.path().join("cache"))
        .env("PATH", path);
    ProcessOutput::of(
        command
            .env_remove("ROUNDHOUSE_PYTHON")
            .args(words.split(' '))
            .output()
            .unwrap(),
    )
}

#[track_caller]
fn assert_exit_and_stderr(ran: &ProcessOutput, code: i32, text: &str) {
    assert!(ran.code == Some(code) && ran.stderr.contains(text), "{ran:#?}");
}

fn write(path: &Path, text: &str) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}

fn summary(place: &TestDir) -> Value {
    json(&place.path().join("baseline_results.json"))
}

fn statuses(place: &TestDir) -> Vec<String> {
    let status = |result: &Value| result["test_results"][0]["status"].as_str().unwrap().to_owned();
    summary(place)["results"]
        .as_array()
        .unwrap()
        .iter()
        .map(status)
        .collect()
}

/// Exports the BigCodeBench directory to `own`, replacing its large environment with `environment`.
fn export(place: &TestDir, environment: &str) {
    assert_exit_and_stderr(&run_coordinator(place, "dataset export bigcodebench own"), 0, "");
    let manifest = place.path().join("own/benchmark.toml");
    let text = fs::read_to_string(&manifest).unwrap();
    let (before, rest) = text.split_once("[environment]").unwrap();
    let (_, after) = rest.split_once("\n\n").unwrap();
    write(&manifest, &format!("{before}{environment}\n{after}"));
}

/// Writes `rows.jsonl` with one problem per entry of `bodies`. Each entry is the body of a reference solution, which
/// the test expects to return 1.
fn write_rows(place: &TestDir, bodies: &[&str]) {
    let test = "import unittest\nclass TestCases(unittest.TestCase):\n    def test(self):\n        \
                self.assertEqual(task_func(), 1)\n";
    let beginning = "import math\ndef task_func():\n";
    let row = |(id, body)| {
        let row = json!({
            "task_id": format!("BigCodeBench/{id}"), "entry_point": "task_func", "code_prompt": beginning,
            "complete_prompt": format!("{beginning}    \"\"\"Returns 1.\"\"\"\n"),
            "instruct_prompt": format!("Return 1. Begin with:\n```\n{beginning}```"),
            "canonical_solution": format!("    {body}\n"), "test": test,
        });
        format!("{row}\n")
    };
    write(
        &place.path().join("rows.jsonl"),
        &String::from_iter(bodies.iter().enumerate().map(row)),
    );
}

const RUN: &str = "run --benchmark own --problems rows.jsonl --model reference --lang en";

#[test]
fn every_test_in_the_class_must_pass() {
    let place = TestDir::new();
    export(&place, "");
    let cases = [
        ("return math.floor(1.5)", "AC"),
        ("return 2", "WA"),
        ("return 1 / 0", "RE"),
        ("os._exit(0)", "RE"),
        ("import unittest; raise unittest.SkipTest", "WA"),
        ("return int(input())", "RE"),
        (
            "return int(sys.modules['__test__'].task_func is task_func and not os.listdir())",
            "AC",
        ),
        (
            "open('new', 'w').write('1'); return int(open('new').read())",
            "AC",
        ),
        ("return len(tempfile.__name__[0])", "RE"),
    ];
    write_rows(&place, &cases.map(|(body, _)| body));
    assert_exit_and_stderr(&run_coordinator(&place, RUN), 0, "judging 9 reference solutions");
    assert_eq!(statuses(&place), cases.map(|(_, status)| status));
    let failing = [1, 2, 3, 4, 5, 8].map(|id| format!("BigCodeBench/{id}"));
    let summary = &summary(&place)["summary"];
    let environment = &summary["provenance"]["data_set"]["benchmark"]["environment"];
    assert_eq!(
        (&environment["failing_references"], &summary["total"]),
        (&json!(failing), &json!(9))
    );
    let report = fs::read_to_string(place.run_dir().join("REPORT.txt")).unwrap();
    assert!(
        report.contains("still count): 6\n  - BigCodeBench/1\n  - BigCodeBench/2\n"),
        "{report}"
    );

    // The first sample omits the import that the prompt contains. The reference solutions' results are already cached
    // from the previous run.
    let sample =
        json!({"task_id": "BigCodeBench/1", "solution": "def task_func():\n    return math.ceil(0.5)\n"});
    let body = json!({"task_id": "BigCodeBench/0", "completion": "    return 1\n"});
    write(
        &place.path().join("samples.jsonl"),
        &format!("{sample}\n{body}\n"),
    );
    let ran = run_coordinator(
        &place,
        "evaluate --benchmark own:instruct --problems rows.jsonl --samples samples.jsonl --partial",
    );
    assert_exit_and_stderr(&ran, 0, "the reference solutions of 1 of 2 problems fail");
    assert!(!ran.stderr.contains("reference solutions first"), "{ran:#?}");
    assert_eq!(statuses(&place), ["AC", "AC"]);
}

#[test]
fn environment_must_be_installed_before_judging() {
    let place = TestDir::new();
    let version = Command::new("python3")
        .args(["-c", "import sys; print('%d.%d' % sys.version_info[:2])"])
        .output();
    let version = String::from_utf8(version.unwrap().stdout)
        .unwrap()
        .trim()
        .to_owned();
    export(
        &place,
        &format!("[environment]\npython = '{version}'\npackages = 'requirements.txt'\n"),
    );
    write(&place.path().join("own/requirements.txt"), "Small-One==1.0\n");
    write_rows(
        &place,
        &["import small_one; return small_one.ONE", "import not_listed"],
    );
    assert_exit_and_stderr(
        &run_coordinator(&place, RUN),
        1,
        "such as Small-One==1.0\nhint: install it with `coordinator dataset install own`",
    );

    let uv = place.path().join("bin/uv");
    let script = format!(
        "#!/bin/sh\ncase $1 in\nvenv) python3 -m venv --without-pip . ;;\n\
         pip) cd lib/python{version}/site-packages && mkdir small_one-1.0.0.dist-info && echo ONE=1 > small_one.py ;;\nesac\n"
    );
    write(&uv, &script);
    fs::set_permissions(&uv, fs::Permissions::from_mode(0o755)).unwrap();
    assert_exit_and_stderr(
        &run_coordinator(&place, "dataset install own own"),
        1,
        "is not empty",
    );
    let installed = run_coordinator(&place, "dataset install own");
    assert_exit_and_stderr(&installed, 0, "runs on this machine find it");
    assert_exit_and_stderr(&run_coordinator(&place, RUN), 0, "");
    assert_eq!(statuses(&place), ["AC", "RE"]);

    // Start workers that do not have the environment.
    let mut fleet = Fleet::start();
    fleet.join(&["--role", "gen"], &[]);
    fleet.join(&["--role", "eval"], &[]);
    let submit = "submit --benchmark own --problems rows.jsonl --model reference --wait --attempts-max 1";
    assert_exit_and_stderr(
        &fleet.client_in(place.path(), &Vec::from_iter(submit.split(' '))),
        3,
        "coordinator dataset install",
    );
    let summary = summary(&place);
    assert_eq!(summary["summary"]["errors"], 2);
    assert!(
        summary["results"][0].to_string().contains("Small-One==1.0"),
        "{summary}"
    );
}

#[test]
fn tests_that_open_sockets_need_the_flag() {
    let place = TestDir::new();
    let made = place.shell(
        "chmod 755 . && python3 -m venv --without-pip env && touch env/roundhouse-environment \
         && mkdir $(echo env/lib/python3*/site-packages)/small-1.0.dist-info \
         && python3 -c 'import sys; print(\"%d.%d\" % sys.version_info[:2])'",
    );
    let version = made.stdout.trim();
    export(
        &place,
        &format!(
            "[environment]\npython = '{version}'\npackages = 'requirements.txt'\nexpects_loopback = true\n"
        ),
    );
    write(&place.path().join("own/requirements.txt"), "small==1.0\n");
    write_rows(
        &place,
        &["import socket; socket.create_server(('127.0.0.1', 0)); return 1"],
    );

    for flags in ["", " --name experiment"] {
        let refused = run_coordinator(&place, &format!("{RUN} --python env/bin/python{flags}"));
        assert_exit_and_stderr(&refused, 2, "add `--allow-loopback`");
    }

    let mut fleet = Fleet::start();
    let python = format!("--python={}/env/bin/python", place.path().display());
    fleet.join(&["--role=gen,eval", &python], &[]);
    let submit = "submit --benchmark own --problems rows.jsonl --model reference";
    let submitted = fleet.client_in(place.path(), &Vec::from_iter(submit.split(' ')));
    assert_exit_and_stderr(&submitted, 0, "");
    wait_until("the run says what it waits for", || {
        fleet.runs()[0]
            .to_string()
            .contains("no evaluation worker has `--allow-loopback`")
    });
    assert_eq!(fleet.runs()[0]["generated_n"], 0);

    fleet.join(&["--role=eval", "--allow-loopback", &python], &[]);
    fleet.wait_for_rest();
    assert_eq!(fleet.runs()[0]["passed_n"], 1);
}

#[test]
fn hidden_package_is_not_called_missing() {
    let place = TestDir::new();
    let run = |program: &str, args: &[&str]| {
        let output = place.command(program.as_ref()).args(args).output();
        assert!(output.unwrap().status.success());
    };
    run("python3", &["-m", "venv", "--without-pip", "env"]);
    let row = json!({"task_id": 1, "text": "Double it.", "code": "def twice(n): return 2 * n",
        "test_list": ["import labtools\nassert twice(2) == labtools.FOUR"]});
    write(&place.path().join("rows.jsonl"), &row.to_string());
    let verify = "dataset verify rows.jsonl --python env/bin/python";
    let assert_hidden = |ran: ProcessOutput| {
        assert_exit_and_stderr(&ran, 1, "has but the sandbox hides\nhint: to show a package");
        assert!(!ran.stderr.contains("pip install"), "{ran:#?}");
    };
    let missing = run_coordinator(&place, verify);
    assert_exit_and_stderr(&missing, 1, "hint: the sandbox hides most packages");
    assert!(!missing.stderr.contains("pip"), "{missing:#?}");

    write(&place.path().join("own/labtools.py"), "FOUR = 4\n");
    let mut command = place.command(&coordinator());
    command
        .args(verify.split(' '))
        .env("PYTHONPATH", place.path().join("own"));
    assert_hidden(ProcessOutput::of(command.output().unwrap()));

    run("sh", &["-c", "mv own/labtools.py env/lib/python3*/site-packages"]);
    assert_hidden(run_coordinator(&place, verify));
    assert_hidden(run_coordinator(
        &place,
        "run --problems rows.jsonl --model reference --python env/bin/python",
    ));

    write(&place.path().join("env/roundhouse-environment"), "");
    assert_exit_and_stderr(&run_coordinator(&place, verify), 0, "");
}

/// Checks whether a program can connect to its own server, and then to each of the test's listeners.
#[test]
fn loopback_is_private_to_sandbox() {
    let place = TestDir::new();
    // Programs can see the entire virtual environment, including the socket file inside it.
    let environment = place.path().join("environment");
    let made = Command::new("python3")
        .args(["-m", "venv", "--without-pip"])
        .arg(&environment)
        .status();
    assert!(made.unwrap().success());
    write(&environment.join("roundhouse-environment"), "");
    let (file, name) = (
        environment.join("socket"),
        format!("roundhouse-test-{}", std::process::id()),
    );
    let unix = [
        SocketAddr::from_pathname(&file),
        SocketAddr::from_abstract_name(&name),
    ];
    let unix = unix.map(|address| UnixListener::bind_addr(&address.unwrap()).unwrap());
    fs::set_permissions(&file, fs::Permissions::from_mode(0o777)).unwrap();
    let (tcp, udp) = (
        TcpListener::bind("127.0.0.1:0").unwrap(),
        UdpSocket::bind("127.0.0.1:0").unwrap(),
    );
    let [tcp_port, udp_port] = [tcp.local_addr(), udp.local_addr()].map(|address| address.unwrap().port());
    let source = format!(
        "import os
from socket import *
def own():
    with socket() as server:
        server.bind(('localhost', 8000))
        server.listen()
        with create_connection(('localhost', 8000)):
            server.accept()[0].close()
def datagram():
    client = socket(AF_INET, SOCK_DGRAM)
    client.settimeout(5)
    client.connect(('127.0.0.1', {udp_port}))
    client.send(b'x')
    client.recv(1)
def pair():
    one, other = socketpair()
    other.close()
    one.connect({file:?})
assert os.path.exists({file:?})
assert not os.path.exists('/proc/self') or open('/proc/self/cmdline').read()
for attempt in (own, lambda: create_connection(('127.0.0.1', {tcp_port})), datagram, pair,
                lambda: socket(AF_UNIX).connect({file:?}), lambda: socket(AF_UNIX).connect('\\0{name}')):
    try:
        attempt()
        print(end='+')
    except OSError:
        print(end='-')
"
    );
    for (flags, expected) in [(&["--allow-loopback"][..], "+-----"), (&[], "------")] {
        let mut command = place.command(&coordinator());
        command
            .args(["worker", "judge", "--cases", "-", "--python"])
            .arg(environment.join("bin/python"));
        let mut child = command
            .args(flags)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        // The second program must be able to reuse the first program's port.
        let case = |id| json!({"id": id, "language": "python3", "source": format!("{source}# {id}"), "input": "", "expected": expected});
        writeln!(child.stdin.take().unwrap(), "{}\n{}", case(1), case(2)).unwrap();
        let output = String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap();
        assert_eq!(output.matches(r#""verdict":"AC""#).count(), 2, "{output}");
    }
    tcp.set_nonblocking(true).unwrap();
    udp.set_nonblocking(true).unwrap();
    let mut arrivals = vec![tcp.accept().map(drop), udp.recv(&mut [0]).map(drop)];
    for listener in unix {
        listener.set_nonblocking(true).unwrap();
        arrivals.push(listener.accept().map(drop));
    }
    assert!(
        arrivals
            .iter()
            .all(|arrival| matches!(arrival, Err(error) if error.kind() == ErrorKind::WouldBlock))
    );
}

mod sweeps {
    use super::*;

    #[test]
    fn real_reference_solutions_pass_and_stubs_fail() {
        let Some(shared) = roundhouse_tests::shared() else {
            return;
        };
        // These problems use only the standard library, and cover files, mocks, processes and sockets.
        let ids = [1, 19, 273, 326, 363, 539, 1122].map(|id| format!("BigCodeBench/{id}"));
        let rows = shared.join("data/bigcodebench/BigCodeBench.jsonl.gz");
        let place = TestDir::new();
        let shown = run_coordinator(&place, &format!("dataset show {}", rows.display()));
        assert!(shown.stdout.contains("bigcodebench (jsonl"), "{}", shown.stderr);
        export(&place, "");
        let flags = format!(
            "--benchmark own --problems {} --ids {} --allow-loopback",
            rows.display(),
            ids.join(",")
        );
        let verified = run_coordinator(&place, &format!("dataset verify {flags}"));
        assert_eq!(verified.code, Some(0), "{verified:#?}");
        let samples = ids
            .iter()
            .map(|id| format!("{}\n", json!({"task_id": id, "completion": "    pass\n"})));
        write(&place.path().join("samples.jsonl"), &String::from_iter(samples));
        assert_exit_and_stderr(
            &run_coordinator(
                &place,
                &format!("evaluate {flags} --samples samples.jsonl --skip-references"),
            ),
            0,
            "",
        );
        let summary = &summary(&place)["summary"];
        assert_eq!(
            (&summary["passed"], &summary["total"]),
            (&json!(0), &json!(ids.len()))
        );
    }
}

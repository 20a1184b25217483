//! Tests of a worker on a host that does not allow namespaces: what it refuses to do, what it reports and what it still
//! runs.
//!
//! The host is simulated by a user namespace in which no further user namespaces can be created. The tests are skipped
//! if that namespace cannot be created or the required tools are missing.

use std::io::Write;
use std::process::{Command, Output, Stdio};

use roundhouse_tests::host::{self, AS_OTHER_USER, SYSTEM_PYTHON};
use roundhouse_tests::skip::Need;

const WORKER: &str = env!("CARGO_BIN_EXE_worker");
const PROGRAM: &str = r#"{"id": 1, "language": "python3", "source": "print(int(input()) + 1)", "input": "14", "expected": "15"}"#;

/// Runs a shell command on the restricted host.
pub(crate) fn on_poorer_host(script: &str, input: &str, arguments: &[&str]) -> Output {
    let mut command = if rustix::process::geteuid().is_root() {
        let mut command = Command::new(AS_OTHER_USER[0]);
        command.args(&AS_OTHER_USER[1..]).arg("unshare");
        command
    } else {
        Command::new("unshare")
    };
    let bound = "echo 0 > /proc/sys/user/max_user_namespaces";
    let mut child = command
        .args(["--user", "--map-root-user", "sh", "-c"])
        .arg(format!("{bound} && {script}"))
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // Ignore write errors, because a child that refused to start reads no input.
    let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
    child.wait_with_output().unwrap()
}

/// Judges [`PROGRAM`] on the restricted host, and returns the exit code, stdout and stderr. Returns `None` if that host
/// cannot be simulated.
fn judge(flags: &[&str]) -> Option<(Option<i32>, String, String)> {
    if !(host::is_usable_by_ordinary_user(WORKER) && host::has_program(Need::SYSTEM_TOOLS, SYSTEM_PYTHON)) {
        return None;
    }
    let python = ["--python", SYSTEM_PYTHON];
    let arguments = [&[WORKER, "judge", "--cases", "-"], &python[..], flags].concat();
    let output = on_poorer_host("exec \"$0\" \"$@\"", PROGRAM, &arguments);
    let text = |bytes| String::from_utf8(bytes).unwrap();
    Some((output.status.code(), text(output.stdout), text(output.stderr)))
}

#[test]
fn worker_refuses_partial_isolation_with_a_hint() {
    let Some((code, stdout, stderr)) = judge(&[]) else {
        return;
    };
    assert_eq!((code, stdout.as_str()), (Some(78), ""), "{stderr}");
    let lines: Vec<_> = stderr.lines().collect();
    assert!(
        lines[0]
            .starts_with("error: isolation is `partial` on this host: there is no mount namespace, no pid"),
        "{stderr}"
    );
    assert!(
        lines[0].contains("; refused: make a user namespace: "),
        "{stderr}"
    );
    assert_eq!(
        lines[1].replace(" on the container's host", ""),
        "hint: allow user namespaces: `sudo sysctl user.max_user_namespaces=10000`"
    );
    // In a container, another hint may appear before the last one.
    let last = lines[lines.len() - 1];
    assert!(
        last.starts_with("hint: ") && last.ends_with(" `--allow-weak-isolation`"),
        "{stderr}"
    );
}

#[test]
fn weak_isolation_is_used_and_reported_when_allowed() {
    let Some((code, stdout, stderr)) = judge(&["--allow-weak-isolation"]) else {
        return;
    };
    assert_eq!(code, Some(0), "{stderr}");
    let judged: serde_json::Value = serde_json::from_str(&stdout).unwrap();
    assert_eq!(
        (judged["verdict"].as_str(), judged["isolation"].as_str()),
        (Some("AC"), Some("partial"))
    );
    assert!(stderr.contains("\nwarning: ISOLATION IS `partial`: "), "{stderr}");
}

#[test]
fn loopback_requires_a_network_namespace() {
    let Some((code, output, stderr)) = judge(&["--allow-weak-isolation", "--allow-loopback"]) else {
        return;
    };
    assert_eq!((code, output.as_str()), (Some(78), ""), "{stderr}");
    assert!(stderr.contains("there is no network namespace"), "{stderr}");
}

#[test]
fn trusted_programs_run_with_a_short_warning() {
    let Some((code, stdout, stderr)) = judge(&["--programs-are-ours"]) else {
        return;
    };
    assert_eq!(code, Some(0), "{stderr}");
    assert!(stdout.contains(r#""verdict":"AC""#), "{stdout}");
    assert_eq!(
        stderr,
        "warning: isolation is `partial`; running only programs that are part of this project\n"
    );
}

#[test]
fn namespace_with_only_root_causes_exit_78() {
    // The inner namespace maps its root to the outer namespace's root, which may be the host's root.
    let alone = ["--user", "--map-root-user"];
    let command = |arguments: &[&str]| {
        let mut command = Command::new("unshare");
        command.args(alone).arg("unshare").args(alone).args(arguments);
        command.stdin(Stdio::null()).output()
    };
    if !(host::has_sandbox() && host::has_program(Need::SYSTEM_TOOLS, SYSTEM_PYTHON)) {
        return;
    }
    let output = command(&[WORKER, "judge", "--cases", "-", "--python", SYSTEM_PYTHON]).unwrap();
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(78), "{stderr}");
    assert!(
        stderr.starts_with(
            "error: programs are never run as root, and this user namespace has no other user\nhint: "
        ),
        "{stderr}"
    );
}

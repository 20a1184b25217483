//! Tests that sandboxed programs cannot access or modify anything outside their sandbox.

use std::net::TcpListener;

use roundhouse_sandbox::{ContainmentGrade, RunLimits, SandboxLayer};
use roundhouse_tests::host;

use crate::fixture::{Fixture, LIMITS, fixture, has_exact_process_limit};

fn with_layer(layer: SandboxLayer) -> Option<Fixture> {
    Some(fixture()?.expect_layer(layer))
}

#[test]
fn host_listener_is_unreachable() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    assert_eq!(fixture.output(&["connect", &address]), "unreachable");
    listener.set_nonblocking(true).unwrap();
    assert_eq!(
        listener.accept().unwrap_err().kind(),
        std::io::ErrorKind::WouldBlock
    );
}

#[test]
fn host_files_are_hidden() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let paths = [
        "/etc/shadow",
        "/etc/passwd",
        "/root",
        "/home",
        "/proc/1",
        "/proc/sys",
        "/sys",
        "/var",
        "/dev/kvm",
        "/dev/shm",
    ];
    let command: Vec<_> = ["see"].into_iter().chain(paths).collect();
    // `/dev/shm` is a symlink into the scratch space.
    assert_eq!(fixture.output(&command), r#"["/dev/shm"]"#);
}

/// The C library uses a different system call for this on each architecture.
#[test]
fn program_can_rename_its_files() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    assert_eq!(fixture.output(&["rename"]), "text");
}

#[test]
fn only_the_scratch_space_is_writable() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let command = [
        "write", "/", "/usr/lib", "/lib64", "/dev", "/usr", "/w", "/tmp", "/dev/shm",
    ];
    assert_eq!(fixture.output(&command), r#"["/w", "/tmp", "/dev/shm"]"#);
    assert_eq!(
        fixture.output(&["write-over", "/dev/null"]).split('(').next(),
        Some("Ok")
    );
}

#[test]
fn program_runs_without_privileges() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    assert_eq!(
        fixture.output(&["rights"]),
        "user 1000, group 1000, pid above 1 true, no_new_privs 1, capabilities 0, bounding 0"
    );
}

#[test]
fn sandbox_never_maps_the_hosts_root_user() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    // The init has the same uid map as its programs.
    let supervisor = fixture.sandbox.pid();
    let children = format!("/proc/{supervisor}/task/{supervisor}/children");
    let init = std::fs::read_to_string(children).unwrap();
    let status = std::fs::read_to_string(format!("/proc/{}/status", init.trim())).unwrap();
    let map = std::fs::read_to_string(format!("/proc/{}/uid_map", init.trim())).unwrap();
    let uids: Vec<_> = status.lines().filter(|line| line.starts_with("Uid:")).collect();
    assert!(
        !uids[0].split_ascii_whitespace().any(|uid| uid == "0"),
        "{uids:?}"
    );
    let host_ids: Vec<_> = map
        .lines()
        .map(|line| line.split_ascii_whitespace().nth(1))
        .collect();
    // The map shows the host's UIDs only when the test runs as root. Otherwise, the user who runs the test appears as
    // UID 0 in the outer user namespace.
    if host::is_root() {
        assert!(!host_ids.contains(&Some("0")), "{map}");
    }
    assert!(fixture.still_works());
}

#[test]
fn nested_namespaces_are_blocked() {
    let Some(mut fixture) = with_layer(SandboxLayer::NoNestedNamespaces) else {
        return;
    };
    assert_eq!(fixture.output(&["unshare"]), "end");
}

#[test]
fn system_v_shared_memory_is_blocked() {
    let Some(mut fixture) = with_layer(SandboxLayer::NoSystemVIpc) else {
        return;
    };
    assert_eq!(fixture.output(&["shared-memory"]), "refused");
}

#[test]
fn program_cannot_kill_sandbox() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    // `kill(-1, …)` does not signal the process that calls it.
    assert_eq!(fixture.output(&["kill-all"]), "alive");
    assert!(fixture.still_works());
}

#[test]
fn program_cannot_change_limits_of_the_init() {
    if !host::is_root() {
        return;
    }
    let Some(mut fixture) = with_layer(SandboxLayer::InitOutOfReach) else {
        return;
    };
    assert_eq!(fixture.output(&["squeeze-init"]), "refused");
    assert!(fixture.still_works());
}

#[test]
fn program_starts_with_stdio_and_default_signals() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    assert_eq!(fixture.output(&["open-files"]), "[0, 1, 2]");
    assert_eq!(fixture.output(&["signals"]), "default true, blocked 0");
}

#[test]
fn runs_leave_no_files_behind() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    for _ in 0..3 {
        assert_eq!(fixture.output(&["spoil"]), "spoilt");
        let command = ["see", "/w/a", "/tmp/file", "/tmp/probe", "/w/probe"];
        assert_eq!(fixture.output(&command), r#"["/w/probe"]"#);
    }
}

#[test]
fn program_file_is_read_only() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    assert_eq!(
        fixture.output(&["write-over", "/w/probe"]),
        "Err(PermissionDenied)"
    );
}

#[test]
fn program_cannot_modify_shared_input() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    use std::os::fd::AsFd;
    let sealed = roundhouse_sandbox::seal(b"15").unwrap();
    for (word, expected) in [("spoil-input", "tried\n"), ("echo", "15")] {
        let stdin = roundhouse_sandbox::reopen(sealed.as_fd()).unwrap();
        let argv = ["./probe".to_owned(), word.to_owned()];
        let run = roundhouse_sandbox::RunParameters {
            start: roundhouse_sandbox::ProcessStart::Execute(&argv),
            stdin: stdin.as_fd(),
            limits: LIMITS,
        };
        let mut output = Vec::new();
        let end = fixture.sandbox.run(&run, &mut |piece| {
            output.extend_from_slice(piece);
            roundhouse_sandbox::RunContinuation::Continue
        });
        assert_eq!(
            (end.unwrap().crossed, output.as_slice()),
            (None, expected.as_bytes())
        );
    }
}

#[test]
fn process_limit_is_enforced() {
    let Some(mut fixture) = fixture().filter(|_| has_exact_process_limit()) else {
        return;
    };
    for (processes, expected) in [(1, "false"), (2, "true")] {
        let limits = RunLimits { processes, ..LIMITS };
        let (_, output) = fixture.run(&["fork-once"], b"", limits);
        assert_eq!(output.trim_end(), expected);
    }
}

#[test]
fn program_starts_in_work_directory() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    assert_eq!(fixture.output(&["where"]), r#"Ok("/w")"#);
    fixture.output(&["spoil"]);
    assert_eq!(fixture.output(&["where"]), r#"Ok("/w")"#);
}

/// The test process acts as the worker, and its `PATH` stands in for a worker's API keys.
#[test]
fn worker_environment_is_hidden() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    assert!(std::env::var_os("PATH").is_some());
    assert_eq!(fixture.output(&["environment"]), r#"["LANG"]"#);
}

/// The expected results of system calls under the seccomp filter. Without the filter, the blocked calls would give
/// different results.
pub(crate) const FILTERED: &str = "\
unix EPERM
inet EPERM
netlink EPERM
vsock EPERM
alg EPERM
datagram pair EPERM
memfd ENOSYS
clone3 ENOSYS
personality EPERM
keyring EPERM
userfaultfd EPERM
io_uring EPERM
ptrace EPERM
kcmp EPERM
affinity EPERM
subreaper EINVAL
sync EPERM
unshare EPERM
pipe done
thread done";

#[test]
fn unlisted_syscalls_are_blocked() {
    let Some(mut fixture) = with_layer(SandboxLayer::SystemCallFilter) else {
        return;
    };
    assert_eq!(fixture.output(&["calls"]), FILTERED);
}

#[test]
fn processes_can_exchange_messages_and_descriptors() {
    let Some(mut fixture) = with_layer(SandboxLayer::SystemCallFilter) else {
        return;
    };
    assert_eq!(fixture.output(&["talk"]), "passed");
}

#[test]
fn devices_can_be_used_but_not_created() {
    let Some(mut fixture) = with_layer(SandboxLayer::SystemCallFilter) else {
        return;
    };
    assert_eq!(fixture.output(&["devices"]), "fifo\nzero 0");
}

#[test]
fn sandbox_with_namespaces_and_filter_gets_full_grade() {
    let Some(fixture) = with_layer(SandboxLayer::SystemCallFilter) else {
        return;
    };
    let containment = fixture.sandbox.containment();
    assert_eq!(
        containment.layers.contains(&SandboxLayer::Landlock),
        containment.landlock_version > 0,
        "{containment:?}"
    );
    let expected = match containment.layers.contains(&SandboxLayer::ControlGroup) {
        true => ContainmentGrade::Full,
        false => ContainmentGrade::FullWithoutControlGroup,
    };
    assert_eq!(containment.grade(), expected, "{containment:?}");
}

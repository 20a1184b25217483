//! Tests for runs started by a fork server: isolation between runs, how runs end, and server failures.

use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::{Duration, Instant};

use roundhouse_sandbox::{CrossedLimit, ProcessTermination, RunLimits, Sandbox, SandboxError};
use roundhouse_tests::host;
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};

use crate::fixture::{
    ForkFixture, LIMITS, MISSING, NOTHING, PROGRAM, config_with_servers, fork_fixture,
    has_exact_process_limit, own_ms, probe_path,
};
use crate::life::{below, ends_in_time, pids_below};

/// Timeout for work that the sandbox does in the background while idle.
const HAPPENS_WITHIN: Duration = roundhouse_tests::WAIT_MAX;
/// The id of an unprivileged user that exists on most hosts.
const NOBODY: u32 = 65534;

/// Returns the pids of a sandbox's processes, excluding the supervisor.
fn processes(sandbox: &Sandbox) -> Vec<u32> {
    let mut pids = pids_below(sandbox.pid());
    pids.sort_unstable();
    pids
}

/// Waits until the sandbox has exactly `count` processes, and returns their pids.
fn processes_when(sandbox: &Sandbox, count: usize) -> Vec<u32> {
    let end = Instant::now() + HAPPENS_WITHIN;
    loop {
        let pids = processes(sandbox);
        if pids.len() == count {
            return pids;
        }
        assert!(
            Instant::now() < end,
            "{} processes instead of {count}",
            pids.len()
        );
        std::thread::yield_now();
    }
}

/// The number of helper processes: the init, the program init and the server spawner.
const HELPERS: usize = 3;

#[test]
fn forked_run_has_its_own_process_and_files() {
    let Some(mut fixture) = fork_fixture() else {
        return;
    };
    for server in [NOTHING, PROGRAM] {
        assert_eq!(
            fixture.output(server, "self"),
            "pid above 1 true, leads its session true, parent 0"
        );
        assert_eq!(fixture.output(server, "open-files"), "[0, 1, 2]");
        assert_eq!(fixture.output(server, "where"), r#"Ok("/w")"#);
        assert_eq!(fixture.output(server, "environment"), r#"["LANG", "SERVED"]"#);
        assert_eq!(fixture.output(server, "signals"), "default true, blocked 0");
        assert!(
            fixture
                .output(server, "rights")
                .ends_with("no_new_privs 1, capabilities 0, bounding 0")
        );
        fixture.load("echo");
        for text in ["5\n1 2 3\n".repeat(20_000), String::new(), "15".to_owned()] {
            let (end, output) = fixture.fork(server, text.as_bytes(), LIMITS).unwrap();
            assert_eq!((end.ended, end.crossed), (ProcessTermination::Exit(0), None));
            assert!(output == text, "{} bytes of {}", output.len(), text.len());
        }
    }
}

#[test]
fn forked_runs_share_no_state() {
    let Some(mut fixture) = fork_fixture() else {
        return;
    };
    for server in [NOTHING, PROGRAM] {
        fixture.load("count");
        for _ in 0..3 {
            assert_eq!(fixture.fork(server, b"", LIMITS).unwrap().1, "1\n");
        }
        fixture.load("spoil");
        for _ in 0..3 {
            assert_eq!(fixture.fork(server, b"", LIMITS).unwrap().1, "spoilt\n");
        }
        assert_eq!(fixture.output(server, "list /w"), r#"["command"]"#);
        assert_eq!(fixture.output(server, "list /tmp"), "[]");
    }
}

#[test]
fn exit_of_forked_program_is_reported() {
    let Some(mut fixture) = fork_fixture() else {
        return;
    };
    for server in [NOTHING, PROGRAM] {
        for status in [0, 3, 255] {
            let (end, output) = fixture.run(server, &format!("exit {status}"), LIMITS);
            let found = (end.ended, end.crossed, output.as_str());
            assert_eq!(found, (ProcessTermination::Exit(status), None, "left\n"));
        }
        let (end, _) = fixture.run(server, "abort", LIMITS);
        assert_eq!(
            (end.ended, end.crossed),
            (ProcessTermination::Signal(libc::SIGABRT), None)
        );
        let (end, _) = fixture.run(server, "no-such-word", LIMITS);
        let tail = String::from_utf8(end.stderr_tail).unwrap();
        assert!(tail.contains("unknown command: [\"no-such-word\"]"), "{tail}");
    }
}

#[test]
fn forked_program_cannot_reach_server() {
    let Some(mut fixture) = fork_fixture() else {
        return;
    };
    fixture.output(NOTHING, "echo");
    let servers = processes_when(&fixture.sandbox, HELPERS + 1);
    assert_eq!(fixture.output(NOTHING, "kill-all"), "alive");
    assert_eq!(fixture.output(NOTHING, "trace-all"), "[]");
    let short = RunLimits {
        wall_ms: 300,
        ..LIMITS
    };
    // The program sends a stop signal to its own process group.
    let (end, _) = fixture.run(NOTHING, "stop", short);
    assert_eq!(end.crossed, Some(CrossedLimit::Wall));
    assert_eq!(fixture.output(NOTHING, "count"), "1");
    assert_eq!(processes(&fixture.sandbox), servers);
}

#[test]
fn limits_apply_to_forked_programs() {
    let Some(mut fixture) = fork_fixture() else {
        return;
    };
    let cpu = RunLimits {
        cpu_ms: 300,
        ..LIMITS
    };
    let wall = RunLimits {
        wall_ms: 300,
        ..LIMITS
    };
    let memory = RunLimits {
        memory_bytes: 64 << 20,
        ..LIMITS
    };
    for server in [NOTHING, PROGRAM] {
        for (command, limits, crossed) in [
            ("spin", cpu, CrossedLimit::Cpu),
            ("children-spin 4", cpu, CrossedLimit::Cpu),
            ("orphans-spin 20", cpu, CrossedLimit::Cpu),
            ("sleep", wall, CrossedLimit::Wall),
            ("fill 80", memory, CrossedLimit::Memory),
            ("children-fill 4 30", memory, CrossedLimit::Memory),
            ("flood", LIMITS, CrossedLimit::Output),
            ("flood-errors", LIMITS, CrossedLimit::Output),
        ] {
            let (end, _) = fixture.run(server, command, limits);
            assert_eq!(end.crossed, Some(crossed), "{command}");
            assert!(own_ms(&end) < 5_000, "{command}: {end:?}");
        }
        let (end, output) = fixture.run(server, "fill 40", memory);
        assert_eq!((end.crossed, output.as_str()), (None, "filled\n"));
        assert!(
            (40 << 20..64 << 20).contains(&end.memory_bytes),
            "{}",
            end.memory_bytes
        );
        if !has_exact_process_limit() {
            continue;
        }
        for (processes, expected) in [(1, "false"), (2, "true")] {
            let limits = RunLimits { processes, ..LIMITS };
            let (_, output) = fixture.run(server, "fork-once", limits);
            assert_eq!(output.trim_end(), expected, "{processes} processes");
        }
    }
    assert!(fixture.still_works());
}

#[test]
fn output_limit_applies_before_fork_is_reported() {
    let Some(mut fixture) = fork_fixture() else {
        return;
    };
    let (end, _) = fixture.run(PROGRAM, "!says-late write-much 4", LIMITS);
    assert_eq!(
        (end.ended, end.crossed),
        (
            ProcessTermination::Signal(libc::SIGKILL),
            Some(CrossedLimit::Output)
        )
    );
    assert!(fixture.still_works());
}

#[test]
fn forked_run_leaves_no_processes() {
    let Some(mut fixture) = fork_fixture().filter(|_| has_exact_process_limit()) else {
        return;
    };
    fixture.output(NOTHING, "echo");
    let servers = processes_when(&fixture.sandbox, HELPERS + 1);
    let short = RunLimits {
        cpu_ms: 500,
        ..LIMITS
    };
    let (end, _) = fixture.run(NOTHING, "bomb", short);
    assert!(
        matches!(end.crossed, Some(CrossedLimit::Cpu | CrossedLimit::Wall)),
        "{end:?}"
    );
    assert_eq!(processes(&fixture.sandbox), servers);
    for command in ["daemon", "sibling"] {
        let (end, output) = fixture.run(NOTHING, command, LIMITS);
        assert_eq!(
            (end.ended, output.as_str()),
            (ProcessTermination::Exit(0), "done\n")
        );
        assert_eq!(processes(&fixture.sandbox), servers, "{command}");
    }
}

#[test]
fn sandbox_survives_server_failure() {
    let Some(mut fixture) = fork_fixture() else {
        return;
    };
    for (command, reason) in [
        ("!refuse", "not this one"),
        ("!refuse-late", "not this one either"),
        ("!die", "it ended with status 3: failed before it was ready"),
        ("!nonsense", "it sent an invalid message"),
        (
            "!fork-fails",
            "it could not fork: Resource temporarily unavailable (os error 11)",
        ),
        (
            "!die-unheard",
            "it ended with status 3: failed before it output that it had forked",
        ),
        ("!die-in-run sleep", "it ended with status 3: failed in a run"),
        (
            "!die-in-run daemon-and-wait",
            "it ended with status 3: failed in a run",
        ),
    ] {
        assert_eq!(fixture.unserved(PROGRAM, command), reason, "{command}");
        assert!(fixture.still_works(), "{command}");
    }
    assert_eq!(
        fixture.unserved(MISSING, "echo"),
        "could not execute it: No such file or directory (os error 2)"
    );
    assert_eq!(fixture.unserved(17, "echo"), "there is no fork server 17");
    assert!(fixture.still_works());
}

#[test]
fn unresponsive_server_is_killed() {
    let Some(mut fixture) = fork_fixture() else {
        return;
    };
    assert_eq!(
        fixture.unserved(PROGRAM, "!silent"),
        "it did not reply within 5000 ms"
    );
    assert!(fixture.still_works());
}

#[test]
fn exceeded_limit_is_reported_despite_server_failure() {
    let Some(mut fixture) = fork_fixture() else {
        return;
    };
    let short = RunLimits {
        wall_ms: 300,
        ..LIMITS
    };
    for command in ["!die-at-end sleep", "!silent-at-end sleep"] {
        let (end, _) = fixture.run(PROGRAM, command, short);
        let found = (end.ended, end.crossed);
        assert_eq!(
            found,
            (
                ProcessTermination::Signal(libc::SIGKILL),
                Some(CrossedLimit::Wall)
            ),
            "{command}"
        );
        assert!(fixture.still_works(), "{command}");
    }
}

#[test]
fn server_killed_between_runs_is_replaced() {
    let Some(mut fixture) = fork_fixture() else {
        return;
    };
    let helpers = processes_when(&fixture.sandbox, HELPERS);
    for server in [NOTHING, PROGRAM] {
        fixture.output(server, "echo");
        for pid in processes(&fixture.sandbox) {
            if helpers.contains(&pid) {
                continue;
            }
            let pid = Pid::from_raw(i32::try_from(pid).unwrap()).unwrap();
            let process = pidfd_open(pid, PidfdFlags::empty()).unwrap();
            pidfd_send_signal(&process, Signal::KILL).unwrap();
            assert!(ends_in_time(&process));
        }
        assert_eq!(fixture.fork(server, b"15", LIMITS).unwrap().1, "15");
    }
}

#[test]
fn load_kills_only_the_previous_programs_server() {
    let Some(mut fixture) = fork_fixture() else {
        return;
    };
    let helpers = processes_when(&fixture.sandbox, HELPERS);
    let servers = |fixture: &ForkFixture, count| -> Vec<u32> {
        let mut pids = processes_when(&fixture.sandbox, HELPERS + count);
        pids.retain(|pid| !helpers.contains(pid));
        pids
    };
    fixture.output(NOTHING, "echo");
    let nothing = servers(&fixture, 1);
    assert_eq!(fixture.output(PROGRAM, "count"), "1");
    // Two more servers are now running: the one that preloaded the program, and its spare.
    let both = servers(&fixture, 3);
    let program: Vec<_> = both.iter().filter(|pid| !nothing.contains(pid)).collect();
    fixture.load("self");
    let left = servers(&fixture, 2);
    assert!(left.contains(&nothing[0]));
    let spare = left.iter().find(|pid| !nothing.contains(pid)).unwrap();
    assert!(program.contains(&spare));
    // The spare serves the next program, and a new spare is started.
    assert_eq!(
        fixture.fork(PROGRAM, b"", LIMITS).unwrap().1,
        "pid above 1 true, leads its session true, parent 0\n"
    );
    assert!(servers(&fixture, 3).contains(spare));
}

#[test]
fn server_is_replaced_when_limits_change() {
    let Some(mut fixture) = fork_fixture() else {
        return;
    };
    fixture.load("limits");
    for server in [NOTHING, PROGRAM] {
        for (mebibytes, cpu_ms) in [(256, 5_000), (64, 5_000), (64, 2_000), (512, 9_000)] {
            let limits = RunLimits {
                memory_bytes: mebibytes << 20,
                cpu_ms,
                ..LIMITS
            };
            let (_, output) = fixture.fork(server, b"", limits).unwrap();
            let cpu_s = cpu_ms / 1000 + 1;
            assert_eq!(output, format!("stack {mebibytes} MiB, cpu {cpu_s} s, core 1\n"));
        }
    }
}

#[test]
fn server_files_are_read_only() {
    let Some(mut fixture) = fork_fixture() else {
        return;
    };
    assert_eq!(fixture.output(NOTHING, "list /z"), r#"["note", "probe"]"#);
    assert_eq!(fixture.output(NOTHING, "read /z/note"), "for servers");
    assert_eq!(fixture.output(NOTHING, "write /z"), "[]");
    assert_eq!(
        fixture.output(NOTHING, "write-over /z/note"),
        "Err(PermissionDenied)"
    );
}

#[test]
fn invalid_or_duplicate_server_file_is_rejected() {
    for name in ["", "a/b", "..", "note"] {
        let mut config = config_with_servers();
        config.server_files.push((name.to_owned(), Vec::new()));
        let error = Sandbox::start(&config).unwrap_err();
        assert_eq!(
            error.to_string(),
            format!(
                "invalid name of a server file `{name}`; expected a unique file name of at most 128 bytes"
            )
        );
    }
}

#[test]
fn added_file_lasts_until_next_load() {
    let Some(mut fixture) = fork_fixture() else {
        return;
    };
    fixture.load("write-over data");
    fixture.sandbox.add("data", b"42").unwrap();
    assert!(fixture.sandbox.add("data", b"43").is_err());
    for _ in 0..2 {
        let (_, output) = fixture.fork(NOTHING, b"", LIMITS).unwrap();
        assert_eq!(output, "Err(PermissionDenied)\n");
    }
    fixture.load("spoil");
    fixture.sandbox.add("data", b"42").unwrap();
    fixture.fork(NOTHING, b"", LIMITS).unwrap();
    fixture.load("read data");
    assert_eq!(
        fixture.fork(NOTHING, b"", LIMITS).unwrap().0.ended,
        ProcessTermination::Exit(101)
    );
    fixture.load("read data");
    fixture.sandbox.add("data", b"42").unwrap();
    assert_eq!(fixture.fork(NOTHING, b"", LIMITS).unwrap().1, "42\n");
}

#[test]
fn fork_servers_require_namespaces() {
    let sandbox = Sandbox::start_without_namespaces(&config_with_servers()).unwrap();
    let mut fixture = ForkFixture { sandbox };
    assert_eq!(fixture.unserved(NOTHING, "echo"), "it needs namespaces");
    let error = fixture.fork(PROGRAM, b"", LIMITS).unwrap_err();
    assert!(matches!(error, SandboxError::NotServed { .. }), "{error}");
}

#[test]
fn dropping_the_sandbox_kills_its_servers() {
    let Some(mut fixture) = fork_fixture() else {
        return;
    };
    assert!(fixture.still_works());
    let processes = below(fixture.sandbox.pid());
    assert!(processes.len() >= HELPERS + 2);
    drop(fixture);
    assert!(processes.iter().all(ends_in_time));
}

#[test]
fn repeated_forks_leak_no_files_or_processes() {
    // Only root may read the init's files.
    if !(host::has_sandbox() && host::is_root()) {
        return;
    }
    let output = Command::new(probe_path())
        .args(["many-forks", "300"])
        .output()
        .unwrap();
    assert_eq!(
        String::from_utf8(output.stdout).unwrap(),
        "files 0, files of the init 0, helpers 5, programs 0\n",
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
}

#[test]
fn fork_servers_work_for_unprivileged_user() {
    if !host::is_usable_by_ordinary_user(probe_path()) {
        return;
    }
    let mut worker = Command::new(probe_path());
    worker.arg("serve-as-any-user");
    if rustix::process::geteuid().is_root() {
        worker.uid(NOBODY).gid(NOBODY);
    }
    let ended = worker.output().unwrap();
    let output = String::from_utf8(ended.stdout).unwrap();
    let expected = [
        "self 0: Exit(0) pid above 1 true, leads its session true, parent 0",
        "self 1: Exit(0) pid above 1 true, leads its session true, parent 0",
        "count 0: Exit(0) 1",
        "count 1: Exit(0) 1",
        "open-files 0: Exit(0) [0, 1, 2]",
        "open-files 1: Exit(0) [0, 1, 2]",
        "kill-all 0: Exit(0) alive",
        "kill-all 1: Exit(0) alive",
        "daemon 0: Exit(0) done",
        "daemon 1: Exit(0) done",
        "Namespaces",
        "",
    ];
    assert_eq!(
        output,
        expected.join("\n"),
        "{}",
        String::from_utf8_lossy(&ended.stderr)
    );
}

//! Lifecycle tests: nothing is left behind when a run, the sandbox or the worker ends. Also covers the sandbox without
//! namespaces.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::os::fd::OwnedFd;
use std::process::{Command, Stdio};

use roundhouse_sandbox::{
    ContainmentLevel, CrossedLimit, ProcessTermination, RunLimits, Sandbox, SandboxError, SandboxLayer,
};
use roundhouse_tests::wait_until;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, PidfdFlags, pidfd_open};

use crate::fixture::{Fixture, LIMITS, config, fixture, probe_path};

/// Timeout for a process to exit, in seconds.
const END_WITHIN_S: i64 = 10;

/// Returns pidfds for the descendants of `root`, so that a test can wait for them to exit.
pub(crate) fn below(root: u32) -> Vec<OwnedFd> {
    let open = |pid: u32| {
        let pid = Pid::from_raw(i32::try_from(pid).unwrap()).unwrap();
        pidfd_open(pid, PidfdFlags::empty()).ok()
    };
    pids_below(root).into_iter().filter_map(open).collect()
}

/// Returns the pids of the descendants of `root`.
pub(crate) fn pids_below(root: u32) -> Vec<u32> {
    let mut children: BTreeMap<u32, Vec<u32>> = BTreeMap::new();
    for entry in std::fs::read_dir("/proc").unwrap().flatten() {
        let Some(pid) = entry
            .file_name()
            .to_str()
            .and_then(|name| name.parse::<u32>().ok())
        else {
            continue;
        };
        let Ok(stat) = std::fs::read_to_string(entry.path().join("stat")) else {
            continue;
        };
        let parent = stat
            .rsplit_once(')')
            .and_then(|(_, rest)| rest.split_ascii_whitespace().nth(1)?.parse().ok());
        children.entry(parent.unwrap_or(0)).or_default().push(pid);
    }
    let (mut found, mut from) = (Vec::new(), vec![root]);
    while let Some(parent) = from.pop() {
        for pid in children.get(&parent).into_iter().flatten() {
            from.push(*pid);
            found.push(*pid);
        }
    }
    found
}

pub(crate) fn ends_in_time(process: &OwnedFd) -> bool {
    let time = Timespec {
        tv_sec: END_WITHIN_S,
        tv_nsec: 0,
    };
    poll(&mut [PollFd::new(process, PollFlags::IN)], Some(&time)).unwrap() == 1
}

#[test]
fn killed_worker_leaves_no_processes() {
    let Some(first) = fixture() else {
        return;
    };
    drop(first);
    let mut worker = Command::new(probe_path())
        .arg("hold")
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut line = String::new();
    BufReader::new(worker.stdout.take().unwrap())
        .read_line(&mut line)
        .unwrap();
    // Expect the supervisor, the sandbox's init, the program init, the program and its child. The last two may not have
    // started yet.
    let mut processes = Vec::new();
    wait_until("five processes are running", || {
        processes = below(worker.id());
        processes.len() >= 5
    });
    assert_eq!(processes.len(), 5);
    worker.kill().unwrap();
    worker.wait().unwrap();
    for (at, process) in processes.iter().enumerate() {
        assert!(ends_in_time(process), "process {at} is still running");
    }
}

#[test]
fn oom_killer_prefers_programs_over_sandbox_processes() {
    let Some(first) = fixture() else {
        return;
    };
    drop(first);
    let mut worker = Command::new(probe_path())
        .arg("hold")
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut line = String::new();
    BufReader::new(worker.stdout.take().unwrap())
        .read_line(&mut line)
        .unwrap();
    let children = |pid: u32| -> Vec<u32> {
        let path = format!("/proc/{pid}/task/{pid}/children");
        let text = std::fs::read_to_string(path).unwrap_or_default();
        text.split_ascii_whitespace()
            .map(|child| child.parse().unwrap())
            .collect()
    };
    let score = |pid: u32| -> i32 {
        let text = std::fs::read_to_string(format!("/proc/{pid}/oom_score_adj")).unwrap();
        text.trim().parse().unwrap()
    };
    let supervisor = line.trim().parse().unwrap();
    let init = children(supervisor)[0];
    // Once the program's process has a child of its own, it must already have called `exec`.
    let program = || {
        children(init)
            .into_iter()
            .find(|child| !children(*child).is_empty())
    };
    wait_until("the program is running", || program().is_some());
    // The init raises its own OOM score while it starts a program, and may not have restored the score yet.
    let own = score(worker.id());
    wait_until("the init process's OOM score is restored", || score(init) == own);
    assert_eq!((score(supervisor), score(program().unwrap())), (own, 800));
    worker.kill().unwrap();
    worker.wait().unwrap();
}

#[test]
fn dropped_sandbox_leaves_no_processes() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    assert!(fixture.still_works());
    // Only the sandbox's init and the program init remain.
    let processes = below(fixture.sandbox.pid());
    assert_eq!(processes.len(), 2);
    drop(fixture);
    assert!(processes.iter().all(ends_in_time));
}

#[test]
fn repeated_runs_leak_no_files_or_processes() {
    let Some(first) = fixture() else {
        return;
    };
    drop(first);
    let output = Command::new(probe_path()).args(["many", "200"]).output().unwrap();
    assert_eq!(
        String::from_utf8(output.stdout).unwrap(),
        "files 0, inits 1, helpers 1, programs 0\n"
    );
}

#[test]
fn killing_the_init_makes_sandbox_permanently_unusable() {
    let Some(mut fixture) = fixture() else {
        return;
    };
    let init = below(fixture.sandbox.pid()).remove(0);
    rustix::process::pidfd_send_signal(&init, rustix::process::Signal::KILL).unwrap();
    assert!(ends_in_time(&init));
    for _ in 0..2 {
        let error = fixture.sandbox.load("main.py", b"").unwrap_err();
        assert!(matches!(error, SandboxError::Died { .. }), "{error}");
        assert!(!error.leaves_the_sandbox_usable());
    }
}

#[test]
fn sandbox_outlives_the_thread_that_created_it() {
    if !roundhouse_tests::host::has_sandbox() {
        return;
    }
    let mut fixture = std::thread::spawn(fixture).join().unwrap().unwrap();
    assert!(fixture.still_works());
}

#[test]
fn invalid_entry_executable_is_an_error() {
    let mut config = config();
    config.entry = "/no/such/entry".into();
    let error = Sandbox::start(&config).unwrap_err();
    assert_eq!(error.to_string(), "start the sandbox process `/no/such/entry`");
    config.entry = "/bin/true".into();
    let error = Sandbox::start(&config).unwrap_err();
    assert!(matches!(error, SandboxError::Died { .. }), "{error}");
}

#[test]
fn limits_apply_without_namespaces() {
    let sandbox = Sandbox::start_without_namespaces(&config()).unwrap();
    assert_eq!(sandbox.containment().level, ContainmentLevel::Limits);
    assert!(
        sandbox
            .containment()
            .layers
            .contains(&SandboxLayer::NoNewPrivileges)
    );
    let mut fixture = Fixture::with(sandbox);
    let (end, output) = fixture.run(&["echo"], b"15", LIMITS);
    assert_eq!(
        (end.ended, end.crossed, output.as_str()),
        (ProcessTermination::Exit(0), None, "15")
    );
    let (end, _) = fixture.run(
        &["spin"],
        b"",
        RunLimits {
            cpu_ms: 300,
            ..LIMITS
        },
    );
    assert_eq!(end.crossed, Some(CrossedLimit::Cpu));
    let (end, _) = fixture.run(
        &["sleep"],
        b"",
        RunLimits {
            wall_ms: 300,
            ..LIMITS
        },
    );
    assert_eq!(end.crossed, Some(CrossedLimit::Wall));
    let (end, output) = fixture.run(&["daemon"], b"", LIMITS);
    assert_eq!(
        (end.ended, output.as_str()),
        (ProcessTermination::Exit(0), "done\n")
    );
    assert_eq!(below(fixture.sandbox.pid()).len(), 0);
    let (end, _) = fixture.run(&["flood"], b"", LIMITS);
    assert_eq!(end.crossed, Some(CrossedLimit::Output));
    assert!(fixture.still_works());
}

#[test]
fn invalid_runtime_path_fails_without_fallback() {
    for path in ["/dev/null", "/", "usr/lib", "/usr/../proc"] {
        let mut config = config();
        config.runtime.push(path.into());
        let error = Sandbox::start(&config).unwrap_err();
        assert_eq!(
            error.to_string(),
            format!(
                "invalid runtime path `{path}`; expected an absolute path outside `/w`, `/z`, `/dev` and `/proc`, and \
                 not behind a link in `/tmp`"
            )
        );
    }
}

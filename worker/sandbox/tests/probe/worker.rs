//! Worker processes that own a sandbox. Tests use them for behaviour that can only be observed from a separate process
//! or as a different user.
//!
//! Results are printed to stdout.

use std::fs;
use std::io::Read;
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use roundhouse_sandbox::{
    ForkServer, ProcessStart, ProcessTermination, RunContinuation, RunEnd, RunLimits, RunParameters, Sandbox,
    SandboxConfig, ServerPreload, seal,
};

use crate::{portable_commands, print};

pub(crate) const LIMITS: RunLimits = RunLimits {
    cpu_ms: 60_000,
    overtime: roundhouse_sandbox::OvertimePolicy::None,
    wall_ms: 60_000,
    memory_bytes: 256 << 20,
    output_bytes: 1 << 20,
    processes: 8,
};

pub(crate) fn config() -> SandboxConfig {
    SandboxConfig {
        entry: "/proc/self/exe".into(),
        runtime: ["/lib", "/lib64", "/usr/lib", "/bin/true", "/usr/bin/true"]
            .map(PathBuf::from)
            .to_vec(),
        environment: Vec::new(),
        scratch_bytes: 256 << 20,
        scratch_inodes: 1024,
        cpu: None,
        network: roundhouse_sandbox::NetworkAccess::None,
        module_dirs: Vec::new(),
        has_readable_proc: false,
        servers: Vec::new(),
        server_files: Vec::new(),
    }
}

/// Returns a configuration with two fork servers. Server 0 preloads nothing, and server 1 preloads the program.
fn config_with_servers() -> SandboxConfig {
    let server = |word: &str, holds| ForkServer {
        argv: ["/z/probe", "serve", word].map(str::to_owned).to_vec(),
        environment: Vec::new(),
        holds,
    };
    SandboxConfig {
        servers: vec![
            server("nothing", ServerPreload::Nothing),
            server("program", ServerPreload::Program),
        ],
        server_files: vec![("probe".to_owned(), fs::read("/proc/self/exe").unwrap())],
        ..config()
    }
}

fn sandbox() -> Sandbox {
    load(Sandbox::start(&config()).unwrap())
}

fn load(mut sandbox: Sandbox) -> Sandbox {
    sandbox
        .load("probe", &fs::read("/proc/self/exe").unwrap())
        .unwrap();
    sandbox
}

fn run(sandbox: &mut Sandbox, start: ProcessStart<'_>, limits: RunLimits) -> (RunEnd, String) {
    let stdin = seal(b"").unwrap();
    let run = RunParameters {
        start,
        stdin: stdin.as_fd(),
        limits,
    };
    let mut output = Vec::new();
    let end = sandbox.run(&run, &mut |piece| {
        output.extend_from_slice(piece);
        RunContinuation::Continue
    });
    (end.unwrap(), String::from_utf8(output).unwrap())
}

/// Prints the supervisor's process id, then runs a program that never exits.
pub(crate) fn hold() {
    hold_in(sandbox());
}

/// Like `hold`, but without namespaces.
pub(crate) fn hold_without_namespaces() {
    hold_in(load(Sandbox::start_without_namespaces(&config()).unwrap()));
}

fn hold_in(mut sandbox: Sandbox) {
    print(&sandbox.pid().to_string());
    let argv = ["./probe".to_owned(), "daemon-and-wait".to_owned()];
    run(&mut sandbox, ProcessStart::Execute(&argv), LIMITS);
}

/// Runs a command of the probe with a memory limit of 1 GiB, and prints how the program ended.
pub(crate) fn in_sandbox(command: &[&str]) {
    let mut sandbox = sandbox();
    let stdin = seal(b"").unwrap();
    let argv = Vec::from_iter(["./probe"].iter().chain(command).map(ToString::to_string));
    let run = RunParameters {
        start: ProcessStart::Execute(&argv),
        stdin: stdin.as_fd(),
        limits: RunLimits {
            memory_bytes: 1 << 30,
            ..LIMITS
        },
    };
    match sandbox.run(&run, &mut |_| RunContinuation::Continue) {
        Ok(end) => print(&format!("{:?}, {:?}", end.ended, end.crossed)),
        Err(error) => print(&error.to_string()),
    }
}

/// Runs many programs in sequence, and prints the number of leftover files and processes.
pub(crate) fn many(count: u32) {
    let mut sandbox = sandbox();
    let argv = ["./probe".to_owned(), "daemon".to_owned()];
    let start = ProcessStart::Execute(&argv);
    run(&mut sandbox, start, LIMITS);
    let before = open_files(std::process::id());
    for _ in 0..count {
        let (end, _) = run(&mut sandbox, start, LIMITS);
        assert_eq!(end.crossed, None);
    }
    let inits = children(sandbox.pid());
    let helpers: Vec<u32> = inits.iter().flat_map(|init| children(*init)).collect();
    let programs: usize = helpers.iter().map(|helper| children(*helper).len()).sum();
    print(&format!(
        "files {}, inits {}, helpers {}, programs {programs}",
        open_files(std::process::id()) - before,
        inits.len(),
        helpers.len(),
    ));
}

/// Forks many times from both kinds of server, and prints the number of leftover files and processes.
pub(crate) fn many_forks(count: u32) {
    let mut sandbox = Sandbox::start(&config_with_servers()).unwrap();
    let round = |sandbox: &mut Sandbox| {
        sandbox.load("command", b"daemon").unwrap();
        for server in [0, 1, 1, 0, 1, 0] {
            let (end, output) = run(sandbox, ProcessStart::Fork(server), LIMITS);
            let found = (end.ended, end.crossed, output.as_str());
            assert_eq!(found, (ProcessTermination::Exit(0), None, "done\n"));
        }
        // An idle sandbox starts a spare fork server. Wait for that server, so that the process count is exact.
        let init = children(sandbox.pid())[0];
        wait_until(|| children(init).len() == SERVED_HELPERS);
        // The reply to this request shows that the init process has finished all earlier work.
        sandbox.add("beside", b"").unwrap();
    };
    round(&mut sandbox);
    let init = children(sandbox.pid())[0];
    let before = (open_files(std::process::id()), open_files(init));
    for _ in 0..count.div_ceil(6) {
        round(&mut sandbox);
    }
    let helpers = children(init);
    let programs: usize = helpers.iter().map(|helper| children(*helper).len()).sum();
    print(&format!(
        "files {}, files of the init {}, helpers {}, programs {programs}",
        open_files(std::process::id()) - before.0,
        open_files(init) - before.1,
        helpers.len(),
    ));
}

/// The number of helper processes: the server spawner, the program init, both fork servers and a spare server.
const SERVED_HELPERS: usize = 5;

/// Runs commands through both fork servers and prints their output. Tests call this under different user accounts,
/// because an unprivileged user's sandbox is created differently.
pub(crate) fn serve_as_any_user() {
    let mut sandbox = Sandbox::start(&config_with_servers()).unwrap();
    for command in portable_commands() {
        sandbox.load("command", command.as_bytes()).unwrap();
        for server in [0, 1] {
            let (end, output) = run(&mut sandbox, ProcessStart::Fork(server), LIMITS);
            print(&format!(
                "{command} {server}: {:?} {}",
                end.ended,
                output.trim_end()
            ));
        }
    }
    print(&format!("{:?}", sandbox.containment().level));
}

/// Prints the limits of processes forked by each server.
pub(crate) fn limits_of_forks() {
    let mut sandbox = Sandbox::start(&config_with_servers()).unwrap();
    for server in [0, 1] {
        for processes in [1, 2] {
            let limits = RunLimits { processes, ..LIMITS };
            sandbox.load("command", b"fork-once").unwrap();
            let (_, output) = run(&mut sandbox, ProcessStart::Fork(server), limits);
            print(&format!("{processes}: {}", output.trim_end()));
        }
        let limits = RunLimits {
            cpu_ms: 2_000,
            ..LIMITS
        };
        sandbox.load("command", b"limits").unwrap();
        let (_, output) = run(&mut sandbox, ProcessStart::Fork(server), limits);
        print(output.trim_end());
    }
    print(&format!("{:?}", sandbox.containment().level));
}

fn open_files(pid: u32) -> usize {
    fs::read_dir(format!("/proc/{pid}/fd")).unwrap().count()
}

/// The children of a process.
fn children(pid: u32) -> Vec<u32> {
    let mut text = String::new();
    let path = format!("/proc/{pid}/task/{pid}/children");
    fs::File::open(path).unwrap().read_to_string(&mut text).unwrap();
    let pids = text.split_ascii_whitespace();
    pids.map(|pid| pid.parse().unwrap()).collect()
}

/// Waits for a condition, and panics after a timeout.
fn wait_until(mut holds: impl FnMut() -> bool) {
    let end = Instant::now() + Duration::from_secs(10);
    while !holds() {
        assert!(Instant::now() < end, "the condition does not hold in time");
        std::thread::yield_now();
    }
}

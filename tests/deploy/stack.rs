//! Starts a coordinator and its workers from `deploy/docker-compose.yml` for a single test.

#![expect(clippy::print_stderr, reason = "the steps and the logs explain a failure")]

use std::fs::File;
use std::io::{Read, Seek};
use std::os::unix::fs::chown;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Once, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::MutexGuard;
use roundhouse_tests::browser::NETWORK_INTERFACES;
use roundhouse_tests::skip::Need;
use roundhouse_tests::{ProcessOutput, TestDir, wait_until, workspace};
use serde_json::Value;

/// The uid that owns the result files when the tests run as root. It does not belong to any user on the host.
const USER: u32 = 4_711;

/// The file `mine.py` of the method that the generation worker offers as `mine`.
const METHOD: &str = "\
import steps
from roundhouse_method import Problem

def solve(problem: Problem):
    draft = problem.directory / 'draft'
    draft.write_text(problem.ask(problem.statement))
    return steps.finish(draft.read_text())
";
/// The file `steps.py` beside it.
const METHOD_MODULE: &str = "def finish(answer): return answer\n";

/// Timeout for a command. It is longer than the services take to stop, since the tests make no long calls.
const COMMAND_WITHIN: Duration = Duration::from_secs(180);
/// Timeout for building the images from prebuilt binaries.
const BUILD_WITHIN: Duration = Duration::from_secs(300);
/// Timeout for building the images from source.
const COMPILE_WITHIN: Duration = Duration::from_secs(2 * 3600);
/// Timeout for a command that only prints the current state.
const QUERY_WITHIN: Duration = Duration::from_secs(30);
/// Interval for checking whether a command has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A test's containers, networks and volumes, which are all removed on drop.
pub(crate) struct ComposeStack {
    /// The test directory. Its `problems`, `methods` and `outputs` subdirectories are mounted into the containers.
    place: TestDir,
    /// The Compose command split into words, such as `docker` and `compose`.
    words: Vec<String>,
    project: String,
    /// The name of the problem file in the `problems` directory.
    problems: String,
    /// The id of the coordinator's container, once it has been created.
    coordinator: String,
    begun: Instant,
    _interfaces: MutexGuard<'static, ()>,
}

impl ComposeStack {
    /// Starts one container per service, and makes `problems` available for submission. Skips the test if no Compose
    /// command is configured. Unless `ROUNDHOUSE_IMAGES_BUILT` is set, the images are built once beforehand.
    /// Environment variables such as `BINARIES` control that build.
    pub(crate) fn up(problems: &Path) -> Option<Self> {
        static STACKS_N: AtomicU32 = AtomicU32::new(0);
        let words =
            Need::DOCKER.variable("ROUNDHOUSE_COMPOSE", "compose command, such as `docker compose`")?;
        let words = words.to_str().unwrap().split_whitespace().map(str::to_owned);
        let number = STACKS_N.fetch_add(1, Ordering::Relaxed);
        let mut stack = Self {
            _interfaces: NETWORK_INTERFACES.lock(),
            place: TestDir::new(),
            words: words.collect(),
            project: format!("roundhouse-test-{}-{number}", std::process::id()),
            problems: problems.file_name().unwrap().to_str().unwrap().to_owned(),
            coordinator: String::new(),
            begun: Instant::now(),
        };
        for name in ["problems", "methods", "outputs", "secrets"] {
            std::fs::create_dir(stack.path(name)).unwrap();
        }
        chown(stack.outputs(), Some(stack.user()), None).unwrap();
        // Use an empty env file, so that the developer's own `.env` is ignored.
        std::fs::write(stack.path("no.env"), "").unwrap();
        std::fs::copy(problems, stack.path("problems").join(&stack.problems)).unwrap();
        stack.save_method_file("mine.py", METHOD);
        stack.save_method_file("steps.py", METHOD_MODULE);
        static BUILT: Once = Once::new();
        let most = match std::env::var_os("BINARIES") {
            Some(directory) if !directory.is_empty() => BUILD_WITHIN,
            _ => COMPILE_WITHIN,
        };
        if std::env::var_os("ROUNDHOUSE_IMAGES_BUILT").is_none() {
            BUILT.call_once(|| drop(stack.compose_within(most, &["build"])));
        }
        stack.compose(&["up", "--detach"]);
        stack.coordinator = stack.container("coordinator");
        stack.log_step("wait for the workers");
        wait_until("a worker of each role has joined", || {
            stack.joined("gen").len() == 1 && stack.joined("eval").len() == 1
        });
        Some(stack)
    }

    /// Prints the step that begins now. The test runner shows these lines if the test fails or times out.
    fn log_step(&self, step: &str) {
        eprintln!("{:>4} s: {step}", self.begun.elapsed().as_secs());
    }

    fn path(&self, name: &str) -> PathBuf {
        self.place.path().join(name)
    }

    /// Returns the directory in which run directories are created.
    pub(crate) fn outputs(&self) -> PathBuf {
        self.path("outputs")
    }

    /// Returns the uid that should own the run directories.
    pub(crate) fn user(&self) -> u32 {
        let user = rustix::process::geteuid();
        if user.is_root() { USER } else { user.as_raw() }
    }

    /// Saves a file in the directory for methods as many editors do, by renaming a new file.
    pub(crate) fn save_method_file(&self, name: &str, text: &str) {
        let methods = self.path("methods");
        let draft = methods.join(".draft");
        std::fs::write(&draft, text).unwrap();
        std::fs::rename(&draft, methods.join(name)).unwrap();
    }

    fn command(&self, args: &[&str]) -> Command {
        let user = self.user().to_string();
        let mut command = self.place.command(Path::new(&self.words[0]));
        command
            .current_dir(workspace().join("deploy"))
            .args(&self.words[1..])
            .arg("--env-file")
            .arg(self.path("no.env"))
            .args(args)
            .env("COMPOSE_PROJECT_NAME", &self.project)
            .env("UID", &user)
            .env("GID", &user)
            .env("PROBLEMS", self.path("problems"))
            .env("METHODS", self.path("methods"))
            .env("GEN_FLAGS", "--method mine=mine.py:solve")
            .env("GEN_STOP", "120s")
            .env("OPENAI_CUSTOM_HEADERS", "X-Team: evaluation\nX-Project: contests")
            .env("OUTPUTS", self.outputs())
            .env("SECRETS", self.path("secrets"));
        if self.is_compose_v1() {
            command.env("PROC_PATHS", "label:disable");
        }
        command
    }

    /// Whether the compose command is the legacy Python implementation (version 1).
    fn is_compose_v1(&self) -> bool {
        static IS_V1: OnceLock<bool> = OnceLock::new();
        let version = || run_within(COMMAND_WITHIN, Command::new("docker-compose").arg("version")).stdout;
        *IS_V1.get_or_init(|| self.words == ["docker-compose"] && version().contains("version 1."))
    }

    /// Runs a compose command and asserts that it succeeds.
    pub(crate) fn compose(&self, args: &[&str]) -> ProcessOutput {
        self.compose_within(COMMAND_WITHIN, args)
    }

    fn compose_within(&self, most: Duration, args: &[&str]) -> ProcessOutput {
        self.log_step(&args.join(" "));
        let ran = run_within(most, &mut self.command(args));
        assert_eq!(ran.code, Some(0), "{args:?}\n{}\n{}", ran.stdout, ran.stderr);
        ran
    }

    /// Runs a `coordinator` command in the coordinator's container and parses its JSON output. Returns `None` on
    /// failure, such as while the container is down.
    fn ask(&self, args: &[&str]) -> Option<Value> {
        // Tests poll with this, and `docker` starts much faster than `docker-compose`.
        let words = ["exec", &self.coordinator, "coordinator"];
        let ran = run_within(QUERY_WITHIN, Command::new("docker").args(words).args(args));
        serde_json::from_str(&ran.stdout).ok()
    }

    /// Returns the workers with `role` that have joined the coordinator.
    pub(crate) fn joined(&self, role: &str) -> Vec<Value> {
        let Some(Value::Array(workers)) = self.ask(&["workers", "--json"]) else {
            return Vec::new();
        };
        let is_meant = |worker: &Value| {
            let mut roles = worker["roles"].as_array().unwrap().iter();
            worker["state"] == "joined" && roles.any(|load| load["role"] == role)
        };
        workers.into_iter().filter(is_meant).collect()
    }

    /// Submits the problems as a new run with the `reference` model, which responds with the data set's own programs.
    pub(crate) fn submit(&self) {
        let file = format!("/problems/{}", self.problems);
        let problems = ["--problems", &file, "--model", "reference"];
        let words = [&["run", "--rm", "-T", "submit", "--new"], &problems[..]].concat();
        self.compose(&words);
    }

    /// Returns the number of model calls of all runs.
    pub(crate) fn call_count(&self) -> u64 {
        let owners = self.ask(&["runs", "usage", "--json"]).unwrap();
        owners[0]["calls_n"].as_u64().unwrap()
    }

    /// Returns the status of the most recently submitted run, or `None` if the coordinator does not respond.
    pub(crate) fn last(&self) -> Option<Value> {
        self.ask(&["status", "last", "--json"])
    }

    /// Waits until at least `n` problems in the latest run have a verdict.
    pub(crate) fn wait_for_verdicts(&self, n: u64) {
        wait_until("there are verdicts", || {
            let counts = |run: &Value| run["passed_n"].as_u64().unwrap() + run["failed_n"].as_u64().unwrap();
            self.last().is_some_and(|run| counts(&run) >= n)
        });
    }

    /// Waits for the latest run to finish, and returns its directory on the host.
    pub(crate) fn wait_for_the_end(&self) -> PathBuf {
        self.log_step("wait for the end of the run");
        let mut dir = None;
        wait_until("the run has finished", || {
            let over = self.last().filter(|run| run["state"] != "active");
            dir = over.map(|run| run["dir"].as_str().unwrap().to_owned());
            dir.is_some()
        });
        let dir = dir.unwrap();
        let dir = self.outputs().join(Path::new(&dir).file_name().unwrap());
        // The coordinator writes the reports after the run's state has changed, and summary.json is the last of them.
        wait_until("the reports are written", || dir.join("summary.json").exists());
        dir
    }

    /// Returns the container id of a single-container service.
    pub(crate) fn container(&self, service: &str) -> String {
        self.compose(&["ps", "--quiet", service]).stdout.trim().to_owned()
    }

    /// Returns a container's address in the network `fleet` or `outside`.
    pub(crate) fn address_in(&self, network: &str, container: &str) -> String {
        let details: Value = serde_json::from_str(&docker(&["inspect", container])).unwrap();
        let network = &details[0]["NetworkSettings"]["Networks"][format!("{}_{network}", self.project)];
        network["IPAddress"].as_str().unwrap().to_owned()
    }

    /// The network that all services share.
    pub(crate) fn network(&self) -> String {
        format!("{}_fleet", self.project)
    }
}

impl Drop for ComposeStack {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for args in [
                &["ps"][..],
                &["logs", "--no-color", "--timestamps", "--tail", "100"],
            ] {
                let ran = run_within(QUERY_WITHIN, &mut self.command(args));
                eprintln!("{}{}", ran.stdout, ran.stderr);
            }
        }
        self.log_step("down");
        let down = ["down", "--volumes", "--timeout", "5"];
        run_within(COMMAND_WITHIN, &mut self.command(&down));
    }
}

/// Runs a `docker` command, asserts that it succeeds, and returns its stdout.
pub(crate) fn docker(args: &[&str]) -> String {
    let ran = run_within(COMMAND_WITHIN, Command::new("docker").args(args));
    assert_eq!(ran.code, Some(0), "docker {args:?}\n{}", ran.stderr);
    ran.stdout
}

/// Runs a command, and kills it after `most`. A killed command has no exit code, and keeps its output so far.
fn run_within(most: Duration, command: &mut Command) -> ProcessOutput {
    // With pipes, a child of the command could keep the reader waiting.
    let [stdout, stderr] = [(); 2].map(|()| tempfile::tempfile().unwrap());
    command.stdin(Stdio::null());
    command.stdout(stdout.try_clone().unwrap());
    command.stderr(stderr.try_clone().unwrap());
    let mut child = command.spawn().unwrap();
    let begun = Instant::now();
    while child.try_wait().unwrap().is_none() {
        if begun.elapsed() >= most {
            eprintln!("killed after {most:?}: {:?}", command.get_args());
            child.kill().unwrap();
            break;
        }
        std::thread::park_timeout(POLL_INTERVAL);
    }
    let text = |mut file: File| {
        let mut bytes = Vec::new();
        file.rewind().unwrap();
        file.read_to_end(&mut bytes).unwrap();
        String::from_utf8_lossy(&bytes).into_owned()
    };
    ProcessOutput {
        code: child.wait().unwrap().code(),
        stdout: text(stdout),
        stderr: text(stderr),
    }
}

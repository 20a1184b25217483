//! A cluster of real processes on this host: a coordinator and workers.

use std::fs::File;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};

use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::processes::kill_9;
use crate::{ProcessOutput, TestDir, coordinator, wait_until, worker};

/// The pause between two polls of `status`, each of which starts a process.
const STATUS_INTERVAL: Duration = Duration::from_millis(400);

/// A coordinator with its workers. Dropping it kills them all.
pub struct Fleet {
    /// The cluster's working directory.
    pub place: TestDir,
    /// The coordinator's URL, `http://127.0.0.1:PORT`. The scheme is `https` if the coordinator requires credentials.
    pub url: String,
    /// The directory in which workers start. At first, it is the cluster's working directory.
    pub worker_dir: PathBuf,
    /// The executables of the processes that start from now on.
    pub programs: FleetPrograms,
    coordinator: Option<LoggedProcess>,
    coordinators_n: usize,
    /// A command prefix that wraps the coordinator, such as `nsenter` with its arguments.
    coordinator_prefix: Vec<String>,
    coordinator_flags: Vec<String>,
    workers: Vec<FleetWorker>,
}

/// The executable for each role in a cluster. By default, all are built from this checkout.
pub struct FleetPrograms {
    /// The `coordinator` executable that runs commands such as `submit`.
    pub client: PathBuf,
    /// The `coordinator` executable that serves the cluster.
    pub coordinator: PathBuf,
    /// The `worker` executable.
    pub worker: PathBuf,
}

impl Default for FleetPrograms {
    fn default() -> Self {
        Self {
            client: coordinator(),
            coordinator: coordinator(),
            worker: worker(),
        }
    }
}

/// A worker, with everything needed to restart it.
struct FleetWorker {
    process: LoggedProcess,
    starts_n: usize,
    args: Vec<String>,
    environment: Vec<(String, String)>,
}

/// A process whose stdout and stderr are redirected to a log file.
struct LoggedProcess {
    child: Child,
    log: PathBuf,
}

impl LoggedProcess {
    fn start(mut command: Command, log: PathBuf) -> Self {
        let file = File::create(&log).expect("a new log file");
        let out = file.try_clone().expect("the file handle can be cloned");
        let child = command
            .stdout(out)
            .stderr(file)
            .spawn()
            .expect("the built program starts");
        Self { child, log }
    }

    fn output(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// Returns how the process has ended, if it has. `/proc` would also show a zombie for a moment when a thread other than
    /// the main one calls `exec`.
    fn end(&self) -> Option<String> {
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        let status = waitid(WaitId::Pid(Pid::from_child(&self.child)), options).expect("a child process")?;
        Some(format!(
            "exit code {:?}, signal {:?}",
            status.exit_status(),
            status.terminating_signal()
        ))
    }

    fn kill(mut self) {
        kill_9(self.child.id());
        let _ = self.child.wait();
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        let workers = self.workers.drain(..).map(|worker| worker.process);
        for process in workers.chain(self.coordinator.take()) {
            process.kill();
        }
    }
}

impl Fleet {
    /// Starts a coordinator on a free port, without workers.
    pub fn start() -> Self {
        Self::start_with(&[])
    }

    /// Starts a coordinator on a free port, with additional flags.
    pub fn start_with(flags: &[&str]) -> Self {
        Self::start_in(TestDir::new(), &[], flags)
    }

    /// Starts a coordinator in an existing test directory, with a command prefix and additional flags.
    pub fn start_in(place: TestDir, prefix: &[String], flags: &[&str]) -> Self {
        let mut fleet = Self::without_processes(place, prefix, flags);
        fleet.start_coordinator("127.0.0.1:0", &[], &[]);
        fleet
    }

    /// Starts a coordinator on a free port, in a cluster that runs the given executables.
    pub fn start_with_programs(programs: FleetPrograms) -> Self {
        let mut fleet = Self::without_processes(TestDir::new(), &[], &[]);
        fleet.programs = programs;
        fleet.start_coordinator("127.0.0.1:0", &[], &[]);
        fleet
    }

    /// Starts a coordinator on `address`, and does not wait for it, since it may become a standby.
    pub fn spawn_at(place: TestDir, address: SocketAddr, flags: &[&str]) -> Self {
        let mut fleet = Self::without_processes(place, &[], flags);
        fleet.url = format!("http://{address}");
        fleet.coordinator = Some(fleet.spawn_coordinator(&address.to_string(), &[], &[]));
        fleet
    }

    /// Waits until the coordinator has printed `text` at least `n` times.
    pub fn wait_for_output(&self, text: &str, n: usize) {
        wait_until(&format!("the coordinator prints `{text}`"), || {
            let end = self.coordinator.as_ref().expect("a coordinator").end();
            let output = self.coordinator_output();
            let is_printed = output.matches(text).count() >= n;
            assert!(is_printed || end.is_none(), "{end:?}\n{output}");
            is_printed
        });
    }

    fn without_processes(place: TestDir, prefix: &[String], flags: &[&str]) -> Self {
        Self {
            worker_dir: place.path().to_owned(),
            place,
            url: String::new(),
            programs: FleetPrograms::default(),
            coordinator: None,
            coordinators_n: 0,
            coordinator_prefix: prefix.to_vec(),
            coordinator_flags: flags.iter().map(|flag| (*flag).to_owned()).collect(),
            workers: Vec::new(),
        }
    }

    fn spawn_coordinator(
        &mut self,
        address: &str,
        more_flags: &[&str],
        environment: &[(&str, &str)],
    ) -> LoggedProcess {
        self.coordinators_n += 1;
        let log = self
            .place
            .path()
            .join(format!("coordinator-{}.log", self.coordinators_n));
        let mut command = match self.coordinator_prefix.split_first() {
            None => self.place.command(&self.programs.coordinator),
            Some((program, words)) => {
                let mut command = self.place.command(Path::new(program));
                command.args(words).arg(&self.programs.coordinator);
                command
            }
        };
        command
            .args(["start", "--listen", address])
            .args(&self.coordinator_flags)
            .args(more_flags)
            .envs(environment.iter().copied());
        LoggedProcess::start(command, log)
    }

    fn start_coordinator(&mut self, address: &str, more_flags: &[&str], environment: &[(&str, &str)]) {
        let process = self.spawn_coordinator(address, more_flags, environment);
        wait_until("the coordinator is listening", || {
            let end = process.end();
            let output = process.output();
            let listens = output.contains("listens on http");
            assert!(
                listens || end.is_none(),
                "the coordinator has ended ({end:?}):\n{output}"
            );
            listens
        });
        let output = process.output();
        let url = output
            .split_once("listens on ")
            .and_then(|(_, rest)| rest.split_whitespace().next())
            .expect("the process has exited");
        // In JSON logs, the URL is followed by a closing quotation mark and further fields.
        self.url = url.split('"').next().unwrap_or(url).to_owned();
        self.coordinator = Some(process);
    }

    /// Kills the coordinator with SIGKILL.
    pub fn kill_coordinator(&mut self) {
        self.coordinator.take().expect("it runs").kill();
    }

    /// Restarts the coordinator with the same port, flags and directories.
    pub fn restart_coordinator(&mut self) {
        self.restart_with(&[]);
    }

    /// Restarts the coordinator with the same port and directories, but without its original flags.
    pub fn restart_without_flags(&mut self) {
        self.coordinator_flags.clear();
        self.restart_with(&[]);
    }

    /// Like [`Self::restart_coordinator`], but with additional flags.
    pub fn restart_with(&mut self, flags: &[&str]) {
        let address = self.address().to_owned();
        self.start_coordinator(&address, flags, &[]);
    }

    /// Like [`Self::restart_coordinator`], but with additional environment variables.
    pub fn restart_coordinator_with(&mut self, environment: &[(&str, &str)]) {
        let address = self.address().to_owned();
        self.start_coordinator(&address, &[], environment);
    }

    /// Restarts the coordinator and waits for it to exit on its own, which may happen before it prints its address.
    /// Returns its exit status and output.
    pub fn run_coordinator_to_its_end(&mut self, environment: &[(&str, &str)]) -> (ExitStatus, String) {
        let address = self.address().to_owned();
        self.coordinator = Some(self.spawn_coordinator(&address, &[], environment));
        self.wait_for_coordinator_with_output()
    }

    /// Returns the coordinator's address, `127.0.0.1:PORT`.
    pub fn address(&self) -> &str {
        self.url.split_once("://").expect("a scheme").1
    }

    /// Returns the coordinator's process id, or `None` if it is not running.
    pub fn coordinator_pid(&self) -> Option<u32> {
        self.coordinator.as_ref().map(|process| process.child.id())
    }

    /// Waits for the coordinator to exit on its own.
    pub fn wait_for_coordinator(&mut self) -> ExitStatus {
        self.wait_for_coordinator_with_output().0
    }

    /// Waits for the coordinator to exit on its own, and returns its exit status and output.
    pub fn wait_for_coordinator_with_output(&mut self) -> (ExitStatus, String) {
        // The fleet keeps the process until it has exited, so that a failed test still ends it.
        let process = self.coordinator.as_mut().expect("it runs");
        let mut status = None;
        wait_until("the coordinator has exited", || {
            status = process
                .child
                .try_wait()
                .expect("the child process can be waited on");
            status.is_some()
        });
        let output = process.output();
        self.coordinator = None;
        (status.expect("the process has exited"), output)
    }

    /// Returns the coordinator's output since it last started.
    pub fn coordinator_output(&self) -> String {
        self.coordinator
            .as_ref()
            .map(LoggedProcess::output)
            .unwrap_or_default()
    }

    /// Returns the path of the access file that the coordinator wrote for `role`. The file holds connection details and
    /// a credential.
    pub fn access_file(&self, role: &str) -> PathBuf {
        let access = self.place.path().join("roundhouse_data/security/access");
        access.join(format!("{role}.access"))
    }

    /// Returns the flags that connect to this coordinator as `role`.
    fn connection_flags(&self, role: &str) -> [String; 2] {
        if self.url.starts_with("https://") {
            let file = self.access_file(role);
            ["--access".to_owned(), file.display().to_string()]
        } else {
            ["--coordinator".to_owned(), self.url.clone()]
        }
    }

    /// Starts a worker with the given `worker join` flags and environment variables. Returns the worker's index.
    pub fn join(&mut self, flags: &[&str], environment: &[(&str, &str)]) -> usize {
        let connection_flags = self.connection_flags("worker");
        self.join_by(&connection_flags, flags, environment)
    }

    /// Starts a worker that connects to the coordinator at `url`. Returns the worker's index.
    pub fn join_at(&mut self, url: &str, flags: &[&str], environment: &[(&str, &str)]) -> usize {
        let connection_flags = ["--coordinator", url].map(str::to_owned);
        self.join_by(&connection_flags, flags, environment)
    }

    fn join_by(
        &mut self,
        connection_flags: &[String],
        flags: &[&str],
        environment: &[(&str, &str)],
    ) -> usize {
        let mut args = vec!["join".to_owned()];
        args.extend_from_slice(connection_flags);
        args.extend(flags.iter().map(|flag| (*flag).to_owned()));
        let environment = environment.iter();
        let environment = environment.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let environment: Vec<(String, String)> = environment.collect();
        let n = self.workers.len();
        let process = self.start_worker(n, 1, &args, &environment);
        self.workers.push(FleetWorker {
            process,
            starts_n: 1,
            args,
            environment,
        });
        n
    }

    fn start_worker(
        &self,
        n: usize,
        start: usize,
        args: &[String],
        environment: &[(String, String)],
    ) -> LoggedProcess {
        let log = self.place.path().join(format!("worker-{n}-{start}.log"));
        let mut command = self.place.command(&self.programs.worker);
        let environment = environment.iter().map(|(name, value)| (name, value));
        command.current_dir(&self.worker_dir).args(args).envs(environment);
        LoggedProcess::start(command, log)
    }

    /// Restarts a worker that has exited, with the same settings.
    pub fn restart_worker(&mut self, n: usize) {
        let FleetWorker {
            starts_n,
            args,
            environment,
            ..
        } = &self.workers[n];
        let starts_n = starts_n + 1;
        let process = self.start_worker(n, starts_n, args, environment);
        self.workers[n].process = process;
        self.workers[n].starts_n = starts_n;
    }

    /// Returns a worker's output since it last started.
    pub fn worker_output(&self, n: usize) -> String {
        self.workers[n].process.output()
    }

    /// Returns a worker's process id.
    pub fn worker_pid(&self, n: usize) -> u32 {
        self.workers[n].process.child.id()
    }

    /// Kills a worker with SIGKILL. The other workers keep their indices.
    pub fn kill_worker(&mut self, n: usize) {
        kill_9(self.worker_pid(n));
        let _ = self.workers[n].process.child.wait();
    }

    /// Waits for a worker to exit on its own.
    pub fn wait_for_worker(&mut self, n: usize) -> ExitStatus {
        let child = &mut self.workers[n].process.child;
        let mut status = None;
        wait_until("the worker has exited", || {
            status = child.try_wait().expect("the child process can be waited on");
            status.is_some()
        });
        status.expect("the process has exited")
    }

    /// Returns the runs of `status --json`, the oldest first.
    pub fn runs(&self) -> Vec<Value> {
        let status = self.client(&["status", "--json"]);
        let status: Value = serde_json::from_str(&status.stdout).expect(&status.stderr);
        status["runs"]
            .as_array()
            .expect("a list")
            .iter()
            .rev()
            .cloned()
            .collect()
    }

    /// Waits until no run is active and no comparison is working.
    pub fn wait_for_rest(&self) {
        let is_working =
            |run: &Value| run["state"] == "active" || run["experiment"]["comparison"]["state"] == "working";
        let mut due = Instant::now();

        wait_until("the fleet is at rest", || {
            if Instant::now() < due {
                return false;
            }
            due = Instant::now() + STATUS_INTERVAL;
            !self.runs().iter().any(is_working)
        });
    }

    /// Runs a client command against this coordinator and waits for it to exit.
    pub fn client(&self, args: &[&str]) -> ProcessOutput {
        self.client_in(self.place.path(), args)
    }

    /// Runs a client command against this coordinator in the working directory `dir`, and waits for it to exit.
    pub fn client_in(&self, dir: &Path, args: &[&str]) -> ProcessOutput {
        let mut command = self.place.command(&self.programs.client);
        command
            .current_dir(dir)
            .args(args)
            .args(self.connection_flags("admin"));
        ProcessOutput::of(command.output().expect("the built program starts"))
    }

    /// Spawns a client command against this coordinator. Its output is written to `NAME.out` and `NAME.err` in the test
    /// directory.
    pub fn spawn_client(&self, name: &str, args: &[&str]) -> Child {
        let file =
            |kind: &str| File::create(self.place.path().join(format!("{name}.{kind}"))).expect("a new file");
        self.place
            .command(&self.programs.client)
            .args(args)
            .args(self.connection_flags("admin"))
            .stdout(file("out"))
            .stderr(file("err"))
            .spawn()
            .expect("the built program starts")
    }
}

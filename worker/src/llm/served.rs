//! `--serve`: a model server that this process starts, keeps running, and stops.
//!
//! A thread supervises the server, so that it can outlive the runs that use it. The server has the same port after a
//! restart, and the calls in between are retried like those of any other outage. If another program takes that port, the
//! server has failed for good, and its user must stop calling it.

mod command;
mod port;
mod process;
mod sockets;

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use roundhouse_runtime::endpoint::BaseUrl;
use roundhouse_runtime::log::Message;
use roundhouse_text::quote::quoted;

pub use self::command::{ServeArgs, ServeCommand, ServeOptions, with_home};
use self::port::{PortTaken, PortWatch, ReservedPort};
use self::process::{ServerLaunch, ServerProcess};
use self::sockets::HeldSockets;
use crate::llm::checkpoint::CheckpointPaths;

/// How often a server is started again after it has died.
const RESTARTS_MAX: u32 = 3;
/// The interval at which the server is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The interval at which the listeners on the port are checked.
const PORT_INTERVAL: Duration = Duration::from_secs(1);
/// The interval between the lines that report a slow start.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(30);
/// The time limit of a start. Large models take minutes to load and to compile.
const START_TIMEOUT: Duration = Duration::from_mins(20);

/// A model server. It starts when it is first needed, and dropping this value stops it.
#[derive(Debug)]
pub struct ServedModel {
    options: ServeOptions,
    port: ReservedPort,
    /// Prints a message for the user.
    print: fn(Message),
    status: Arc<SharedStatus>,
    supervisor: Mutex<Option<JoinHandle<()>>>,
}

/// Why a server cannot be used.
#[derive(Clone, Debug, thiserror::Error)]
#[error("the server of `--serve` {0}")]
pub struct ServeError(String);

#[derive(Debug, Default)]
struct SharedStatus {
    state: Mutex<ServerState>,
    changed: Condvar,
}

/// `Starting` and `Ready` alternate until the state becomes `Failed` or `Stopping`.
#[derive(Clone, Debug)]
enum ServerState {
    Starting { deaths: u32 },
    Ready { deaths: u32 },
    Failed(ServeError),
    Stopping,
}

impl ServedModel {
    /// Chooses a free port for the server.
    ///
    /// # Errors
    /// Fails if no port is free.
    pub fn new(options: ServeOptions, print: fn(Message)) -> io::Result<Self> {
        Ok(Self {
            options,
            port: ReservedPort::choose()?,
            print,
            status: Arc::default(),
            supervisor: Mutex::default(),
        })
    }

    /// The base URL, which is known before the server starts.
    pub fn url(&self) -> BaseUrl {
        let url = format!("http://127.0.0.1:{}/v1", self.port.number);
        url.parse().expect("this is a valid URL")
    }

    /// Starts the server for `model` unless that has happened, and blocks until it answers. Its output is appended to
    /// `log`.
    ///
    /// # Errors
    /// Fails if the server does not start in time, or has died too often. The error shows the end of the log.
    pub fn wait_until_ready(&self, model: &str, log: PathBuf) -> Result<(), ServeError> {
        let mut thread = self.supervisor.lock();
        if thread.is_none() {
            let supervisor = Supervisor {
                launch: ServerLaunch {
                    words: self.options.command.words(model, self.port.number),
                    directory: self.options.directory.clone(),
                    port: self.port.number,
                    log,
                },
                port: PortWatch::new(self.port.number),
                port_checked: Instant::now(),
                checkpoint: CheckpointPaths::new(&[model], Some(&self.options)),
                timeout: self.options.timeout.unwrap_or(START_TIMEOUT),
                print: self.print,
                status: Arc::clone(&self.status),
            };
            let spawned = std::thread::Builder::new().spawn(move || supervisor.run());
            *thread = Some(spawned.map_err(|error| ServeError(format!("has no thread: {error}")))?);
        }

        let SharedStatus { state, changed } = &*self.status;
        changed.wait_while(&mut state.lock(), |state| {
            matches!(state, ServerState::Starting { .. })
        });
        self.deaths().map(drop)
    }

    /// Returns how often the server has died.
    ///
    /// # Errors
    /// Fails if it will not be started again.
    pub fn deaths(&self) -> Result<u32, ServeError> {
        match &*self.status.state.lock() {
            ServerState::Starting { deaths } | ServerState::Ready { deaths } => Ok(*deaths),
            ServerState::Failed(error) => Err(error.clone()),
            ServerState::Stopping => Err(ServeError("has been stopped".to_owned())),
        }
    }

    /// Completes when the server will not be started again.
    pub async fn failure(&self) -> ServeError {
        loop {
            match self.deaths() {
                Ok(_) => tokio::time::sleep(POLL_INTERVAL).await,
                Err(error) => return error,
            }
        }
    }
}

impl Drop for ServedModel {
    fn drop(&mut self) {
        self.status.set(ServerState::Stopping);
        // The next server may need the memory of this one.
        if let Some(supervisor) = self.supervisor.get_mut().take() {
            let _ = supervisor.join();
        }
    }
}

impl Default for ServerState {
    fn default() -> Self {
        Self::Starting { deaths: 0 }
    }
}

impl SharedStatus {
    fn set(&self, new: ServerState) {
        let mut state = self.state.lock();
        if !matches!(*state, ServerState::Stopping) {
            *state = new;
        }
        self.changed.notify_all();
    }

    /// Waits for one interval. Returns whether the server is still needed.
    fn pause(&self) -> bool {
        let mut state = self.state.lock();
        let is_needed = |state: &mut ServerState| !matches!(state, ServerState::Stopping);
        self.changed
            .wait_while_for(&mut state, is_needed, POLL_INTERVAL)
            .timed_out()
    }
}

struct Supervisor {
    launch: ServerLaunch,
    port: PortWatch,
    port_checked: Instant,
    checkpoint: CheckpointPaths,
    timeout: Duration,
    print: fn(Message),
    status: Arc<SharedStatus>,
}

/// Why a server has stopped serving while it was needed.
enum ServerEnd {
    /// It has died or has not started. The text completes a sentence about the server.
    Died(String),
    /// Another program listens on its port.
    PortTaken,
}

impl From<String> for ServerEnd {
    fn from(why: String) -> Self {
        Self::Died(why)
    }
}

impl From<PortTaken> for ServerEnd {
    fn from(_: PortTaken) -> Self {
        Self::PortTaken
    }
}

impl Supervisor {
    fn run(mut self) {
        for deaths in 0.. {
            if let Some(path) = self.checkpoint.overwritten() {
                let name = path.file_name().unwrap_or(path.as_os_str()).to_string_lossy();
                let why = format!(
                    "would load another model, because the checkpoint {} was overwritten after this command began",
                    quoted(&name)
                );
                self.status.set(ServerState::Failed(ServeError(why)));
                return;
            }

            let mut why = match self.serve_once(deaths) {
                Ok(()) | Err(ServerEnd::PortTaken) => return,
                Err(ServerEnd::Died(why)) => why,
            };

            let has_been_ready = !matches!(*self.status.state.lock(), ServerState::Starting { deaths: 0 });
            if has_been_ready && deaths < RESTARTS_MAX {
                let warning = format!("the model server {why}; starting it again");
                (self.print)(Message::warning(warning));
                self.status.set(ServerState::Starting { deaths: deaths + 1 });
                continue;
            }

            if has_been_ready {
                why.push_str(&format!(", after {RESTARTS_MAX} restarts"));
            }
            why.push_str(&self.launch.end_of_log());
            self.status.set(ServerState::Failed(ServeError(why)));
            return;
        }
    }

    /// Runs the server until it is no longer needed. The error says what happened to it instead.
    fn serve_once(&mut self, deaths: u32) -> Result<(), ServerEnd> {
        self.check_port(|| HeldSockets::Known(BTreeSet::new()))?;

        let log = self.launch.log.display();
        let note = format!("note: starting the model server; its log is `{log}`");
        (self.print)(note.into());
        let mut process = ServerProcess::start(&self.launch)?;

        let started = Instant::now();
        let mut reported = Instant::now();
        while !self.launch.answers() {
            process
                .check()
                .map_err(|why| format!("{why} before it answered"))?;
            self.check_port_if_due(&process)?;

            let seconds = started.elapsed().as_secs();
            if started.elapsed() > self.timeout {
                let why = format!("did not answer within {seconds} s, the limit of `--serve-timeout`");
                return Err(why.into());
            }
            if reported.elapsed() > PROGRESS_INTERVAL {
                reported = Instant::now();
                let last_line = self.launch.last_line();
                let note = format!("note: waiting for the model server ({seconds} s): {last_line}");
                (self.print)(note.into());
            }

            if !self.status.pause() {
                return Ok(());
            }
        }

        self.check_port(|| process.sockets())?;
        process.check()?;
        self.status.set(ServerState::Ready { deaths });

        while self.status.pause() {
            if let Err(why) = process.check() {
                self.status.set(ServerState::Starting { deaths: deaths + 1 });
                return Err(why.into());
            }
            self.check_port_if_due(&process)?;
        }
        Ok(())
    }

    fn check_port_if_due(&mut self, process: &ServerProcess) -> Result<(), PortTaken> {
        if self.port_checked.elapsed() < PORT_INTERVAL {
            return Ok(());
        }
        self.check_port(|| process.sockets())
    }

    /// Checks that no other program listens on the port. A failure is published at once, because stopping the server can
    /// take seconds, in which that program would answer calls.
    fn check_port(&mut self, held: impl Fn() -> HeldSockets) -> Result<(), PortTaken> {
        self.port_checked = Instant::now();
        self.port.check(held).inspect_err(|_| {
            let why = format!(
                "has lost its port {} to another program; repeat the command, which then chooses another port",
                self.launch.port
            );
            self.status.set(ServerState::Failed(ServeError(why)));
        })
    }
}

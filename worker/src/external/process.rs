//! The process of an external method: its start, its output and its end.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;

use roundhouse_proto::wire::TEXT_MAX_BYTES;
use rustix::process::Signal;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::unix::pipe;
use tokio::process::Child;
use tokio::time::timeout;

use super::attempt::MethodAttempt;
use super::fault::SIGNAL_EXIT_BASE;
use super::function::FunctionRunner;
use super::host_trouble::ends_with_host_error;
use super::launch::{MethodAddress, MethodLaunch};
use super::log::MethodLog;
use super::preload::{ForkedProcess, PreloadClaim};
use super::reads::FileRecorder;
use super::server::MethodServer;
use super::terminal::DebugTerminal;

/// The size of the pieces in which standard error is read.
const CHUNK_BYTES: usize = 64 << 10;
/// How long the pipes may stay open after the method has ended. Only a process that left the method's process group can
/// still hold them.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The signals at which the runner of a function prints its stack, in the order in which they are tried.
const STACK_SIGNALS: [Signal; 2] = [Signal::URG, Signal::WINCH];
/// How long the runner may take after each of them, even on a busy host.
const STACK_TIMEOUT: Duration = Duration::from_secs(3);
/// The exit code with which the runner of a function says that its own files or its connection have failed.
const RUNNER_FAILED: i32 = 74;

/// A running method. Dropping it kills the method and the processes that it started.
pub(super) struct MethodProcess<'a> {
    launch: MethodLaunch,
    method: MethodChild,
    /// Its standard input and standard output, until it gets its problem.
    pipes: Option<(pipe::Sender, pipe::Receiver)>,
    stdout: Vec<u8>,
    stderr: LogReader<'a>,
    _preload: Option<PreloadClaim>,
}

enum MethodChild {
    Started(Child),
    Forked(ForkedProcess),
}

/// Reads a method's standard error.
pub(super) struct LogReader<'a> {
    pipe: pipe::Receiver,
    log: MethodLog,
    terminal: Option<&'a DebugTerminal>,
    /// The bytes that the terminal has not got yet.
    unshown: Vec<u8>,
}

/// Why a method gave no answer.
#[derive(Debug, thiserror::Error)]
pub(super) enum ProcessError {
    #[error("could not be run: {0}")]
    Io(#[from] io::Error),
    #[error("printed more than {} MiB", TEXT_MAX_BYTES >> 20)]
    TooLong,
    #[error("returned more than {} MiB", TEXT_MAX_BYTES >> 20)]
    ReturnedTooMuch,
    #[error("exited before its function returned")]
    NotReturned,
    #[error("ended with {0}")]
    Status(ExitStatus),
    #[error("ended with {0}")]
    Killed(ExitStatus),
    #[error("met an error of its host, and ended with {0}")]
    Host(ExitStatus),
}

impl ProcessError {
    pub(super) fn status(&self) -> Option<ExitStatus> {
        match self {
            Self::Status(status) | Self::Killed(status) | Self::Host(status) => Some(*status),
            Self::Io(_) | Self::TooLong | Self::ReturnedTooMuch | Self::NotReturned => None,
        }
    }

    /// Whether the cause lies outside the method, so that another attempt may succeed.
    pub(super) fn is_from_outside(&self) -> bool {
        match self {
            Self::Io(_) | Self::Killed(_) | Self::Host(_) => true,
            Self::TooLong | Self::ReturnedTooMuch | Self::NotReturned | Self::Status(_) => false,
        }
    }
}

impl<'a> MethodProcess<'a> {
    /// Starts the method in the worker's working directory.
    pub(super) async fn start(
        attempt: &MethodAttempt<'a>,
        server: &MethodServer,
        recorder: Option<&FileRecorder<'_>>,
    ) -> io::Result<Self> {
        let address = MethodAddress::new(&server.url, &server.token, attempt.model());
        let launch = MethodLaunch::prepare(attempt.installed, address, recorder)?;

        if let Some((recorder, lock_dir)) = recorder.zip(attempt.host.lock_dir.as_ref()) {
            recorder.lock_writes(lock_dir)?;
        }

        let (stdin, method_stdin) = pipe::pipe()?;
        let (method_stdout, stdout) = pipe::pipe()?;
        let (method_stderr, stderr) = pipe::pipe()?;
        let streams = [
            method_stdin.into_blocking_fd()?,
            method_stdout.into_blocking_fd()?,
            method_stderr.into_blocking_fd()?,
        ];

        // A single sample gains nothing from preloading, and its user may want to debug the imports.
        let terminal = attempt.host.terminal.as_ref();
        let preload = match terminal {
            Some(_) => None,
            None => attempt.host.preloads.claim(attempt)?,
        };
        let forked = match &preload {
            Some(preload) => preload.fork(attempt, &launch, recorder, &streams).await?,
            None => None,
        };

        let method = if let Some(forked) = forked {
            MethodChild::Forked(forked)
        } else {
            let [stdin, stdout, stderr] = streams;
            let mut command = launch.command(attempt.installed, recorder)?;
            MethodChild::Started(command.stdin(stdin).stdout(stdout).stderr(stderr).spawn()?)
        };

        Ok(Self {
            launch,
            method,
            pipes: Some((stdin, stdout)),
            stdout: Vec::new(),
            stderr: LogReader::new(stderr, terminal),
            _preload: preload,
        })
    }

    /// Writes `input` to the method, and returns its answer once it has exited with 0.
    ///
    /// # Cancel safety
    /// After the future is dropped, only [`Self::stop`], [`Self::stdout`] and [`Self::stderr`] are of use.
    pub(super) async fn answer(&mut self, input: &[u8]) -> Result<String, ProcessError> {
        let method = &mut self.method;
        let Some((mut stdin, stdout)) = self.pipes.take() else {
            return Err(io::Error::from(io::ErrorKind::BrokenPipe).into());
        };

        let write = async move {
            // A method need not read its input.
            let _ = stdin.write_all(input).await;
            Ok(())
        };
        let read = async {
            let mut limited = stdout.take(TEXT_MAX_BYTES as u64 + 1);
            while limited.read_buf(&mut self.stdout).await? > 0 {}
            if self.stdout.len() > TEXT_MAX_BYTES {
                return Err(ProcessError::TooLong);
            }
            Ok(())
        };

        let status = {
            let pipes = async { tokio::try_join!(write, read, self.stderr.read_to_end()) };
            let mut pipes = std::pin::pin!(pipes);
            tokio::select! {
                closed = &mut pipes => {
                    closed?;
                    method.wait().await?
                }
                status = method.wait() => {
                    self.launch.signal(Signal::KILL);
                    if let Ok(closed) = timeout(CLOSE_TIMEOUT, pipes).await {
                        closed?;
                    }
                    status?
                }
            }
        };

        if !status.success() {
            return Err(self.error_for(status));
        }
        let Some(runner) = &self.launch.runner else {
            return Ok(self.stdout());
        };

        let answer = runner.answer()?.ok_or(ProcessError::NotReturned)?;
        if answer.len() > TEXT_MAX_BYTES {
            return Err(ProcessError::ReturnedTooMuch);
        }
        Ok(String::from_utf8_lossy_owned(answer))
    }

    /// Decides what has made the method exit with a failure.
    fn error_for(&self, status: ExitStatus) -> ProcessError {
        let outside_signals = [Signal::KILL, Signal::TERM, Signal::HUP].map(Signal::as_raw);
        let signal = status
            .signal()
            .or(status.code().map(|code| code - SIGNAL_EXIT_BASE));
        let has_runner_failed = self.launch.runner.is_some() && status.code() == Some(RUNNER_FAILED);

        if signal.is_some_and(|signal| outside_signals.contains(&signal)) {
            ProcessError::Killed(status)
        } else if has_runner_failed || ends_with_host_error(&self.stderr()) {
            ProcessError::Host(status)
        } else {
            ProcessError::Status(status)
        }
    }

    /// Returns the id of the method's process group.
    pub(super) fn group(&self) -> i32 {
        self.launch.group()
    }

    /// Kills a method that has not ended, and reads the rest of its log. A function first prints where it is.
    pub(super) async fn stop(&mut self) {
        let mut rest = std::pin::pin!(self.stderr.read_to_end());

        if self.launch.runner.is_some() {
            for signal in STACK_SIGNALS {
                self.launch.signal(signal);
                tokio::select! {
                    _ = &mut rest => return,
                    _ = timeout(STACK_TIMEOUT, self.method.wait()) => {}
                }
            }
        }

        self.launch.signal(Signal::KILL);
        let _ = timeout(CLOSE_TIMEOUT, rest).await;
    }

    pub(super) fn has_returned_none(&self) -> bool {
        self.launch
            .runner
            .as_ref()
            .is_some_and(FunctionRunner::has_returned_none)
    }

    pub(super) fn stdout(&self) -> String {
        String::from_utf8_lossy(&self.stdout).into_owned()
    }

    /// Returns the method's standard error, which has everything that a function prints.
    pub(super) fn stderr(&self) -> String {
        self.stderr.text()
    }
}

impl MethodChild {
    async fn wait(&mut self) -> io::Result<ExitStatus> {
        match self {
            Self::Started(child) => child.wait().await,
            Self::Forked(process) => process.wait().await,
        }
    }
}

impl<'a> LogReader<'a> {
    pub(super) fn new(pipe: pipe::Receiver, terminal: Option<&'a DebugTerminal>) -> Self {
        Self {
            pipe,
            log: MethodLog::default(),
            terminal,
            unshown: Vec::new(),
        }
    }

    pub(super) fn text(&self) -> String {
        self.log.text()
    }

    /// # Cancel safety
    /// The log loses nothing if the future is dropped.
    pub(super) async fn read_to_end(&mut self) -> Result<(), ProcessError> {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        while self.pipe.read_buf(&mut chunk).await? > 0 {
            self.log.push(&chunk);
            self.show(&chunk).await;
            chunk.clear();
        }
        Ok(())
    }

    async fn show(&mut self, chunk: &[u8]) {
        let Some(terminal) = self.terminal else { return };
        self.unshown.extend(chunk);

        // A chunk may end in the middle of a character.
        let last_part = self.unshown.utf8_chunks().last();
        let incomplete_bytes = last_part.map_or(0, |part| part.invalid().len());
        let complete: Vec<u8> = self
            .unshown
            .drain(..self.unshown.len() - incomplete_bytes)
            .collect();

        // The method goes on without a terminal that has been closed.
        let _ = terminal.show(&String::from_utf8_lossy(&complete)).await;
    }
}

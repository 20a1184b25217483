//! The process of an external method: its environment, its output and its end.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use roundhouse_proto::wire::TEXT_MAX_BYTES;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, ChildStderr, Command};
use tokio::time::timeout;

use super::function::FunctionRunner;
use super::installed::InstalledMethod;
use super::log::MethodLog;
use super::reads::FileRecorder;
use super::secrets::is_withheld;
use super::server::MethodServer;
use super::terminal::DebugTerminal;

/// The variable in which a local run names the variables that it has kept from its worker, separated by spaces.
pub const WITHHELD_VARIABLE: &str = "ROUNDHOUSE_WITHHELD";
/// The size of the pieces in which standard error is read.
const CHUNK_BYTES: usize = 64 << 10;
/// The watchdog's script. Its arguments are the sample's temporary directories.
const WATCHDOG: &str = r#"trap '' HUP INT TERM; read -r line; [ -z "$1" ] || rm -rf -- "$@"; kill -s KILL 0"#;
/// How long the pipes may stay open after the method has ended. Only a process that left the method's process group can
/// still hold them.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The signals at which the runner of a function prints its stack, in the order in which they are tried.
const STACK_SIGNALS: [Signal; 2] = [Signal::URG, Signal::WINCH];
/// How long the runner may take after each of them.
const STACK_TIMEOUT: Duration = Duration::from_secs(1);

/// A running method. Dropping it kills the method and the processes that it started.
pub(super) struct MethodProcess<'a> {
    /// The leader of the method's process group. It kills the group when its standard input closes, which also happens
    /// if the worker is killed.
    watchdog: Child,
    method: Child,
    stdout: Vec<u8>,
    stderr: LogReader<'a>,
    /// Set if the method is a function.
    runner: Option<FunctionRunner>,
}

/// Reads a method's standard error.
struct LogReader<'a> {
    pipe: ChildStderr,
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
}

impl ProcessError {
    pub(super) fn status(&self) -> Option<ExitStatus> {
        match self {
            Self::Status(status) => Some(*status),
            Self::Io(_) | Self::TooLong | Self::ReturnedTooMuch | Self::NotReturned => None,
        }
    }

    /// Whether the cause probably lies outside the method, so that another attempt may succeed.
    pub(super) fn is_transient(&self) -> bool {
        let killed_by = [Signal::KILL, Signal::TERM, Signal::HUP].map(|signal| Some(signal.as_raw()));
        match self {
            Self::Io(_) => true,
            Self::TooLong | Self::ReturnedTooMuch | Self::NotReturned => false,
            Self::Status(status) => killed_by.contains(&status.signal()),
        }
    }
}

impl<'a> MethodProcess<'a> {
    /// Starts the method in the worker's working directory.
    pub(super) fn start(
        installed: &InstalledMethod,
        server: &MethodServer,
        model: &str,
        recorder: Option<&FileRecorder<'_>>,
        terminal: Option<&'a DebugTerminal>,
    ) -> io::Result<Self> {
        let mut variables = environment(std::env::vars_os(), &server.url, &server.token, model);
        let (mut command, runner) = match &installed.id.function {
            Some(function) => {
                let runner = FunctionRunner::create().map_err(io::Error::other)?;
                variables.push(("TMPDIR".into(), runner.scratch().into()));
                // The log keeps its order, and its last lines if the method is killed.
                variables.push(("PYTHONUNBUFFERED".into(), "1".into()));
                (runner.command(&installed.path, function)?, Some(runner))
            }
            None => (Command::new(&installed.path), None),
        };

        if let Some(recorder) = recorder {
            command = recorder.wrap(command, installed)?;
            variables.push(("PYTHONPATH".into(), recorder.python_path()));
            if let Some(runner) = &runner {
                recorder.ignore(runner.directory())?;
            }
        }

        let watchdog = Command::new("/bin/sh")
            .args(["-c", WATCHDOG, "sh"])
            .args(runner.as_ref().map(FunctionRunner::directory))
            .args(recorder.map(FileRecorder::directory))
            .env_clear()
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()?;
        let group = group_of(&watchdog).ok_or(io::ErrorKind::NotFound)?;

        let mut method = command
            .env_clear()
            .envs(variables)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .process_group(group.as_raw_pid())
            .kill_on_drop(true)
            .spawn()?;
        let stderr = LogReader {
            pipe: method.stderr.take().ok_or(io::ErrorKind::BrokenPipe)?,
            log: MethodLog::default(),
            terminal,
            unshown: Vec::new(),
        };

        Ok(Self {
            watchdog,
            method,
            stdout: Vec::new(),
            stderr,
            runner,
        })
    }

    /// Writes `input` to the method, and returns its answer once it has exited with 0.
    ///
    /// # Cancel safety
    /// After the future is dropped, only [`Self::stop`], [`Self::stdout`] and [`Self::stderr`] are of use.
    pub(super) async fn answer(&mut self, input: &[u8]) -> Result<String, ProcessError> {
        let method = &mut self.method;
        let (Some(mut stdin), Some(stdout)) = (method.stdin.take(), method.stdout.take()) else {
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
                    signal_group(&self.watchdog, Signal::KILL);
                    if let Ok(closed) = timeout(CLOSE_TIMEOUT, pipes).await {
                        closed?;
                    }
                    status?
                }
            }
        };

        if !status.success() {
            return Err(ProcessError::Status(status));
        }
        let Some(runner) = &self.runner else {
            return Ok(self.stdout());
        };

        let answer = runner.answer()?.ok_or(ProcessError::NotReturned)?;
        if answer.len() > TEXT_MAX_BYTES {
            return Err(ProcessError::ReturnedTooMuch);
        }
        Ok(String::from_utf8_lossy(&answer).into_owned())
    }

    /// Kills a method that has not ended, and reads the rest of its log. A function first prints where it is.
    pub(super) async fn stop(&mut self) {
        let mut rest = std::pin::pin!(self.stderr.read_to_end());

        if self.runner.is_some() {
            for signal in STACK_SIGNALS {
                signal_group(&self.watchdog, signal);
                tokio::select! {
                    _ = &mut rest => return,
                    _ = timeout(STACK_TIMEOUT, self.method.wait()) => {}
                }
            }
        }

        signal_group(&self.watchdog, Signal::KILL);
        let _ = timeout(CLOSE_TIMEOUT, rest).await;
    }

    pub(super) fn has_returned_none(&self) -> bool {
        self.runner
            .as_ref()
            .is_some_and(FunctionRunner::has_returned_none)
    }

    pub(super) fn stdout(&self) -> String {
        String::from_utf8_lossy(&self.stdout).into_owned()
    }

    /// Returns the method's standard error, which has everything that a function prints.
    pub(super) fn stderr(&self) -> String {
        self.stderr.log.text()
    }
}

impl Drop for MethodProcess<'_> {
    fn drop(&mut self) {
        signal_group(&self.watchdog, Signal::KILL);
    }
}

impl LogReader<'_> {
    /// # Cancel safety
    /// The log loses nothing if the future is dropped.
    async fn read_to_end(&mut self) -> Result<(), ProcessError> {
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

/// Returns the id of the watchdog's group. It cannot be reused, because the watchdog is not reaped while it is held.
fn group_of(watchdog: &Child) -> Option<Pid> {
    Pid::from_raw(watchdog.id()?.try_into().ok()?)
}

fn signal_group(watchdog: &Child, signal: Signal) {
    if let Some(group) = group_of(watchdog) {
        // This fails only if the group is already empty.
        let _ = kill_process_group(group, signal);
    }
}

/// Returns the names of the user's variables that a method does not get, apart from Roundhouse's own.
pub(super) fn withheld_variables() -> Vec<String> {
    let passed = environment(std::env::vars_os(), "", "", "");
    let removed = std::env::var(WITHHELD_VARIABLE).unwrap_or_default();
    let mut names: Vec<String> = std::env::vars_os()
        .map(|(name, _)| name.to_string_lossy().into_owned())
        .chain(removed.split_whitespace().map(str::to_owned))
        .filter(|name| passed.iter().all(|(other, _)| other != name.as_str()))
        .filter(|name| !name.starts_with("ROUNDHOUSE_"))
        .collect();

    names.sort();
    names
}

/// Builds the method's environment from the worker's. A later entry overrides an earlier one with the same name.
fn environment(
    inherited: impl Iterator<Item = (OsString, OsString)>,
    url: &str,
    token: &str,
    model: &str,
) -> Vec<(OsString, OsString)> {
    // With a random hash seed, Python iterates over sets in a different order after a restart.
    let mut variables = vec![("PYTHONHASHSEED".into(), "0".into())];
    variables.extend(inherited.filter(|(name, _)| !is_withheld(name)));

    let no_proxy = proxy_exclusions(&variables);
    let overrides = [
        ("NO_PROXY", no_proxy.as_str()),
        ("no_proxy", &no_proxy),
        ("OPENAI_BASE_URL", url),
        // LangChain and LiteLLM read this name.
        ("OPENAI_API_BASE", url),
        ("OPENAI_API_KEY", token),
        // The OpenAI Agents SDK would otherwise ask for a model of its own choice, and send every prompt to OpenAI.
        ("OPENAI_DEFAULT_MODEL", model),
        ("OPENAI_AGENTS_DISABLE_TRACING", "1"),
        // DSPy's disk cache would give all samples one answer. It has no switch, but is off if this is no directory.
        ("DSPY_CACHEDIR", "/dev/null"),
        // DSPy's own sandbox would fail to write its files there.
        ("DSPY_SANDBOX_CACHE", "0"),
    ];
    variables.extend(overrides.map(|(name, value)| (name.into(), value.into())));
    variables
}

/// Returns the value of `NO_PROXY` with the loopback address added. A proxy would see the token, and could not reach
/// this host's loopback address.
fn proxy_exclusions(variables: &[(OsString, OsString)]) -> String {
    let mut excluded: Vec<_> = variables
        .iter()
        .filter(|(name, _)| name.eq_ignore_ascii_case("no_proxy"))
        .map(|(_, hosts)| hosts.to_string_lossy())
        .collect();
    if !excluded.contains(&"*".into()) {
        excluded.push("127.0.0.1".into());
    }

    excluded.dedup();
    excluded.join(",")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn environment_has_no_keys() {
        let inherited = [
            ("PATH", "/bin"),
            ("TOKENIZERS_PARALLELISM", "false"),
            ("no_proxy", "internal"),
            ("OPENAI_API_KEY", "secret"),
            ("ANTHROPIC_AUTH_TOKEN", "secret"),
            ("AWS_SECRET_ACCESS_KEY", "secret"),
            ("deepseek_api_key", "secret"),
            ("ANTHROPIC_BASE_URL", "https://vendor.example"),
            ("ROUNDHOUSE_ACCESS", "access.json"),
            ("DSPY_CACHEDIR", "/shared"),
        ];
        let of = |(name, value): (&str, &str)| (OsString::from(name), OsString::from(value));
        let expected = [
            ("PATH", "/bin"),
            ("TOKENIZERS_PARALLELISM", "false"),
            ("PYTHONHASHSEED", "0"),
            ("no_proxy", "internal,127.0.0.1"),
            ("NO_PROXY", "internal,127.0.0.1"),
            ("OPENAI_BASE_URL", "url"),
            ("OPENAI_API_BASE", "url"),
            ("OPENAI_API_KEY", "token"),
            ("OPENAI_DEFAULT_MODEL", "m"),
            ("OPENAI_AGENTS_DISABLE_TRACING", "1"),
            ("DSPY_CACHEDIR", "/dev/null"),
            ("DSPY_SANDBOX_CACHE", "0"),
        ];
        assert_eq!(
            BTreeMap::from_iter(environment(inherited.map(of).into_iter(), "url", "token", "m")),
            BTreeMap::from(expected.map(of))
        );
    }
}

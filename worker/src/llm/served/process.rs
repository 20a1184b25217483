//! The processes of a model server, its log, and the check whether it answers.

use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use uuid::Uuid;

use super::sockets::{HeldSockets, ServerProcesses};

/// The variable by which the watchdog finds the processes that have left the server's process group.
const MARK_VARIABLE: &str = "ROUNDHOUSE_SERVER_ID";
/// The leader of the server's process group. Once its standard input closes, which also happens if this process is
/// killed, it asks the server's processes to end, and kills them after ten seconds. Asking first lets a client such as
/// `docker run` stop its container.
const WATCHDOG: &str = r#"trap '' HUP INT TERM
read -r line
marked() { grep -ls "$0" /proc/[0-9]*/environ | cut -d / -f 3; }
kill -s TERM 0 $(marked)
n=0
while [ $n -lt 50 ] && [ -n "$(marked)" ]; do sleep 0.2; n=$((n + 1)); done
kill -s KILL $(marked) 0"#;
/// The paths that must not report an error before a server counts as ready. llama.cpp lists a model while it loads it.
const READY_PATHS: [&str; 2] = ["/health", "/v1/models"];
/// How long a check waits for the status line. SGLang generates a token for `/health`.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// How much of the end of the log is shown.
const TAIL_BYTES: u64 = 8 << 10;
const TAIL_LINES: usize = 20;
const LINE_CHARS_MAX: usize = 300;

/// How a server is started.
pub(super) struct ServerLaunch {
    pub(super) words: Vec<String>,
    pub(super) directory: Option<PathBuf>,
    pub(super) port: u16,
    pub(super) log: PathBuf,
}

/// A running server. Dropping it ends all of its processes.
pub(super) struct ServerProcess {
    watchdog: Child,
    server: Option<Child>,
    /// The value of [`MARK_VARIABLE`].
    mark: String,
}

impl ServerProcess {
    /// The error completes a sentence about the server.
    pub(super) fn start(launch: &ServerLaunch) -> Result<Self, String> {
        let log = launch
            .open_log()
            .map_err(|error| format!("cannot write its log `{}`: {error}", launch.log.display()))?;
        let failed = |error| format!("cannot be started: `{}`: {error}", launch.words[0].escape_debug());
        Self::spawn(launch, log).map_err(failed)
    }

    fn spawn(launch: &ServerLaunch, log: File) -> io::Result<Self> {
        let mark = Uuid::new_v4().to_string();
        let watchdog = Command::new("/bin/sh")
            .args(["-c", WATCHDOG, &mark])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()?;
        let mut process = Self {
            watchdog,
            server: None,
            mark,
        };

        let mut command = Command::new(&launch.words[0]);
        command
            .args(&launch.words[1..])
            .current_dir(launch.directory.as_deref().unwrap_or(".".as_ref()))
            .env(MARK_VARIABLE, &process.mark)
            // The engines of vLLM and SGLang rename themselves with `setproctitle`, which would overwrite the mark.
            .env("SPT_NOENV", "1")
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .process_group(process.watchdog.id().cast_signed());
        for name in roundhouse_runtime::access::VARIABLES {
            command.env_remove(name);
        }

        process.server = Some(command.spawn()?);
        Ok(process)
    }

    /// Fails if the server has exited. The error completes a sentence about the server.
    pub(super) fn check(&mut self) -> Result<(), String> {
        match self.server.as_mut().map(Child::try_wait) {
            Some(Ok(Some(status))) => Err(format!("ended with {status}")),
            Some(Err(error)) => Err(format!("cannot be watched: {error}")),
            Some(Ok(None)) | None => Ok(()),
        }
    }

    /// Returns the sockets that the server has now.
    pub(super) fn sockets(&self) -> HeldSockets {
        let first = self.server.as_ref().unwrap_or(&self.watchdog);
        let processes = ServerProcesses {
            first: first.id().cast_signed(),
            group: self.watchdog.id().cast_signed(),
            mark: (MARK_VARIABLE, &self.mark),
        };
        processes.sockets()
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        // Waiting closes the watchdog's standard input.
        let _ = self.watchdog.wait();
        if let Some(server) = &mut self.server {
            let _ = server.kill().and_then(|()| server.wait());
        }
    }
}

impl ServerLaunch {
    /// Whether the server answers without an error of its own. It need not know these paths, and may ask for a key.
    pub(super) fn answers(&self) -> bool {
        READY_PATHS
            .into_iter()
            .all(|path| self.answers_at(path).unwrap_or(false))
    }

    /// Whether the server replies to a request for `path` with a status other than 5xx.
    fn answers_at(&self, path: &str) -> io::Result<bool> {
        let address = (Ipv4Addr::LOCALHOST, self.port).into();
        let mut stream = TcpStream::connect_timeout(&address, ANSWER_TIMEOUT)?;
        stream.set_read_timeout(Some(ANSWER_TIMEOUT))?;

        let request = format!(
            "GET {path} HTTP/1.1\r\nHost: 127.0.0.1:{}\r\nConnection: close\r\n\r\n",
            self.port
        );
        stream.write_all(request.as_bytes())?;

        let mut start = [0; "HTTP/1.1 2".len()];
        stream.read_exact(&mut start)?;
        Ok(start.starts_with(b"HTTP/") && !start.ends_with(b"5"))
    }

    pub(super) fn last_line(&self) -> String {
        self.tail()
            .unwrap_or_default()
            .pop()
            .unwrap_or_else(|| "it has written nothing".to_owned())
    }

    /// Returns the end of the log as the rest of an error message, or nothing if the log is empty.
    pub(super) fn end_of_log(&self) -> String {
        let lines = self.tail().unwrap_or_default().join("\n  ");
        if lines.is_empty() {
            return String::new();
        }
        format!("\nthe end of `{}`:\n  {lines}", self.log.display())
    }

    fn open_log(&self) -> io::Result<File> {
        if let Some(directory) = self.log.parent() {
            fs::create_dir_all(directory)?;
        }
        File::options().create(true).append(true).open(&self.log)
    }

    /// Returns the last lines of the log, without control characters. A progress bar counts as many lines.
    fn tail(&self) -> io::Result<Vec<String>> {
        let mut file = File::open(&self.log)?;
        let start = file.metadata()?.len().saturating_sub(TAIL_BYTES);
        file.seek(SeekFrom::Start(start))?;
        let mut bytes = Vec::new();
        file.take(TAIL_BYTES).read_to_end(&mut bytes)?;

        let text = String::from_utf8_lossy(&bytes);
        let mut lines: Vec<String> = text
            .split(['\n', '\r'])
            .filter(|line| !line.trim().is_empty())
            .map(printable)
            .collect();
        Ok(lines.split_off(lines.len().saturating_sub(TAIL_LINES)))
    }
}

/// Removes the control characters from a line, and shortens it to [`LINE_CHARS_MAX`] characters.
fn printable(line: &str) -> String {
    line.chars()
        .filter(|c| !c.is_control())
        .take(LINE_CHARS_MAX)
        .collect()
}

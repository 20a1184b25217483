//! The environment in which these tests run programs: an interpreter, a working directory, and the fork servers' files.

use std::fs;
use std::io::Read;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::Duration;

use roundhouse_judge::language::Interpreter;
use roundhouse_sandbox::{ProcessTermination, reopen, seal};
use roundhouse_tests::host;
use roundhouse_tests::skip::Need;
use rustix::process::{Pid, Signal, kill_process_group};

use crate::python::corpus::Sample;

/// A timeout that is far longer than any of these programs needs on an idle machine.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

/// The directory that holds the fork servers' files, as written in the servers' arguments.
const SERVER_DIRECTORY: &str = "/z";

/// A program's exit status and output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Outcome {
    pub(crate) stdout: Vec<u8>,
    pub(crate) stderr: Vec<u8>,
    pub(crate) ended: ProcessTermination,
}

/// An interpreter and its directories.
pub(crate) struct Fixture {
    pub(crate) interpreter: Interpreter,
    files: tempfile::TempDir,
    work: tempfile::TempDir,
}

impl Fixture {
    /// Creates a fixture for `python`, falling back to the tests' default interpreter.
    pub(crate) fn of(python: Option<&Path>) -> Self {
        let interpreter = interpreter(python);
        let files = tempfile::tempdir().unwrap();
        for (name, text) in &interpreter.server_files {
            fs::write(files.path().join(name), text).unwrap();
        }
        let work = tempfile::tempdir().unwrap();
        Self {
            interpreter,
            files,
            work,
        }
    }

    /// The directory that programs run in.
    pub(crate) fn work(&self) -> &Path {
        self.work.path()
    }

    /// Clears the working directory and writes the program to it.
    pub(crate) fn load(&self, program: &[u8]) {
        for entry in fs::read_dir(self.work()).unwrap() {
            let entry = entry.unwrap();
            if entry.file_type().unwrap().is_dir() {
                fs::remove_dir_all(entry.path()).unwrap();
            } else {
                fs::remove_file(entry.path()).unwrap();
            }
        }
        fs::write(self.work().join("main.py"), program).unwrap();
    }

    /// Rewrites a server argument or environment value to point to the actual directory of the server's files.
    pub(crate) fn with_directory(&self, text: &str) -> String {
        match text.strip_prefix(SERVER_DIRECTORY) {
            Some(rest) if rest.is_empty() || rest.starts_with('/') => {
                format!("{}{rest}", self.files.path().display())
            }
            _ => text.to_owned(),
        }
    }

    /// Returns the interpreter's minor version, the `N` in Python 3.N.
    pub(crate) fn minor(&self) -> u32 {
        let version = self.interpreter.name.rsplit_once(' ').unwrap().1;
        version.split('.').nth(1).unwrap().parse().unwrap()
    }

    /// Whether programs can import numpy. If not, the programs that need it are reported as skipped.
    pub(crate) fn has_numpy(&self) -> bool {
        let python = self.interpreter.executable.to_str().unwrap();
        let has_numpy = host::succeeds([python, "-c", "import numpy"]);
        Need::PYTHON_PACKAGES.check(has_numpy, "programs that import numpy, which is not installed")
    }

    /// Returns the corpus programs that this interpreter can run. The others are reported as skipped.
    pub(crate) fn runnable(&self, mut samples: Vec<Sample>) -> Vec<Sample> {
        if samples.iter().any(|sample| sample.needs_numpy) && !self.has_numpy() {
            samples.retain(|sample| !sample.needs_numpy);
        }
        samples.retain(|Sample { name, since, .. }| {
            Need::HOST.check(
                self.minor() >= *since,
                &format!("`{name}` needs Python 3.{since}"),
            )
        });
        samples
    }

    /// Runs the loaded program directly with the interpreter, in a new process session (`setsid`).
    pub(crate) fn run_plainly(&self, input: &[u8]) -> Outcome {
        let mut command = Command::new("/usr/bin/setsid");
        command.arg(&self.interpreter.executable).arg("main.py");
        command.env_clear();
        for (name, value) in &self.interpreter.environment {
            command.env(name, self.with_directory(value));
        }
        let command = command.current_dir(self.work()).stdin(stdin(input));
        let mut child = command
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let pid = Pid::from_raw(child.id().try_into().unwrap()).unwrap();
        let stdout = drained(child.stdout.take().unwrap());
        let stderr = drained(child.stderr.take().unwrap());
        let outcome = (stdout.recv_timeout(PATIENCE), stderr.recv_timeout(PATIENCE));
        let (Ok(stdout), Ok(stderr)) = outcome else {
            let _ = kill_process_group(pid, Signal::KILL);
            panic!("the program never exits");
        };
        let ended = ended(child.wait().unwrap());
        Outcome {
            stdout,
            stderr,
            ended,
        }
    }
}

/// Resolves the interpreter `python`, falling back to the tests' default interpreter.
pub(crate) fn interpreter(python: Option<&Path>) -> Interpreter {
    let chosen = std::env::var_os("ROUNDHOUSE_TEST_PYTHON").map(PathBuf::from);
    Interpreter::resolve(python.or(chosen.as_deref())).unwrap()
}

/// Creates a stdin file in the same way as the sandboxes do.
pub(crate) fn stdin(input: &[u8]) -> OwnedFd {
    reopen(seal(input).unwrap().as_fd()).unwrap()
}

/// Reads a pipe to EOF on a separate thread, and returns a receiver for its contents.
pub(crate) fn drained(mut pipe: impl Read + Send + 'static) -> Receiver<Vec<u8>> {
    let (sender, receiver) = sync_channel(1);
    std::thread::spawn(move || {
        let mut bytes = Vec::new();
        pipe.read_to_end(&mut bytes).unwrap();
        // The receiver is gone if the test has timed out.
        let _ = sender.send(bytes);
    });
    receiver
}

/// Converts a `wait` status to an exit code or a signal.
pub(crate) fn ended(status: ExitStatus) -> ProcessTermination {
    match (status.code(), status.signal()) {
        (Some(status), _) => ProcessTermination::Exit(status),
        (None, Some(signal)) => ProcessTermination::Signal(signal),
        (None, None) => panic!("the program has not exited: {status}"),
    }
}

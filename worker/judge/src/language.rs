//! Language support on this host. Each language is detected once, along with everything that it needs inside a sandbox:
//! arguments, read-only paths and environment variables.
//!
//! Python has an [`Interpreter`] with fork servers. Every other language has a [`Toolchain`], which builds a program
//! before its tests run. This module turns a language or interpreter name into command lines. It never runs a judged
//! program.

mod command;
mod python;
mod toolchain;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use roundhouse_proto::diagnostic::{Diagnose, Diagnostic};
use roundhouse_proto::{Harness, Language, StartMode};
use roundhouse_sandbox::{ForkServer, NetworkAccess, ProcessStart};
use serde::{Deserialize, Serialize};

pub(crate) use python::checkers;
use python::drivers;
use python::examination::Examination;
pub use python::examination::HANDOVER_VARIABLE;
pub(crate) use python::separate::TaskSide;
pub(crate) use python::servers::{DRIVER as DRIVER_SERVER, FAST as FAST_SERVER, NATURAL as NATURAL_SERVER};
pub use python::{
    ENVIRONMENT_FILE, HIDDEN_PACKAGE_HINT, ModuleAbsence, PackageCache, USUAL_PACKAGES, select_start_mode,
};
pub(crate) use toolchain::{JoinedSource, SandboxContents, file_and_main_class, proof, script_argv};
pub use toolchain::{JoinedTestsError, Toolchain};

/// The file name for a program's source. The name is fixed, so that the file cannot shadow a module.
pub(crate) const MAIN_FILE: &str = "main.py";
/// The file name for a program that a toolchain has built.
pub(crate) const PROGRAM_FILE: &str = "program";
/// Timeout for an interpreter query. A cold start from a network disk can take seconds.
const QUERY_SECONDS_MAX: u64 = 60;

/// Whether the judge needs this name in the work directory of a program or its compiler.
pub fn is_reserved_name(language: Language, name: &str) -> bool {
    name.strip_prefix("main.") == Some(language.extension())
        || (language != Language::Python3 && [PROGRAM_FILE, toolchain::MESSAGES_FILE].contains(&name))
}

/// A working Python interpreter with a supported version.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct PythonInstallation {
    /// Name and full version, such as `CPython 3.11.7`.
    pub name: String,
    /// The real executable, never a version manager's shim.
    pub executable: PathBuf,
    /// The directories of its installed packages, in the order in which they are searched.
    package_dirs: Vec<PathBuf>,
    /// The clones of an installation share this.
    #[serde(skip)]
    last_examination: Arc<Mutex<Option<Examination>>>,
}

/// A Python interpreter that has reported its version and paths.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Interpreter {
    /// Name and full version, such as `CPython 3.11.7`.
    pub name: String,
    /// The real executable, never a version manager's shim.
    pub executable: PathBuf,
    /// The directories and files that the interpreter reads. All of them exist and none is nested in another, but some
    /// may be symbolic links.
    pub runtime: Vec<PathBuf>,
    /// The directories of the standard library and of the installed packages, in the order in which they are searched.
    pub module_dirs: Vec<PathBuf>,
    /// All environment variables for a program. `PYTHONHASHSEED` is fixed, so that verdicts are reproducible.
    pub environment: Vec<(String, String)>,
    /// The network access that this interpreter's programs have.
    pub(crate) network: NetworkAccess,
    /// The interpreter's fork servers. The list is empty if every run needs a fresh process.
    pub servers: Vec<ForkServer>,
    /// The files that [`Self::servers`] need.
    pub server_files: Vec<(String, Vec<u8>)>,
    /// The command that runs the loaded program.
    pub(crate) run_argv: Vec<String>,
    /// The command that compiles the loaded program without running it. The command fails on a compile error.
    pub(crate) compile_argv: Vec<String>,
}

/// An error locating or querying a Python interpreter.
#[derive(Debug, thiserror::Error)]
#[error("{}", self.diagnostic())]
pub enum InterpreterError {
    /// The interpreter was not found.
    Missing(PathBuf),
    /// The interpreter could not be started.
    Start(PathBuf, #[source] std::io::Error),
    /// The interpreter did not respond in time.
    Silent(PathBuf),
    /// The interpreter failed or produced invalid output. Contains that output, or a description of the problem.
    Unusable(PathBuf, String),
    /// The interpreter is too old. Contains its name and version.
    TooOld(PathBuf, String),
}

impl Diagnose for InterpreterError {
    fn diagnostic(&self) -> Diagnostic {
        match self {
            Self::Missing(path) => Diagnostic::new(format!(
                "no Python interpreter: `{}` does not exist or is not on the PATH",
                path.display()
            ))
            .hint("install Python 3.8 or newer, or choose one with `--python PATH`"),
            Self::Start(path, _) => {
                Diagnostic::new(format!("start the Python interpreter `{}`", path.display()))
            }
            Self::Silent(path) => Diagnostic::new(format!(
                "the Python interpreter `{}` did not answer within {QUERY_SECONDS_MAX} s",
                path.display()
            )),
            Self::Unusable(path, reason) => Diagnostic::new(format!(
                "cannot determine the version of the Python interpreter `{}`: {reason}",
                path.display()
            )),
            Self::TooOld(path, version) => Diagnostic::new(format!(
                "`{}` is {version}; Python 3.8 or newer is required",
                path.display()
            ))
            .hint("choose another one with `--python PATH`"),
        }
    }
}

impl Interpreter {
    /// Finds a [`PythonInstallation`] and queries it for everything that a sandbox needs.
    ///
    /// # Errors
    /// See [`InterpreterError`].
    pub fn resolve(wanted: Option<&Path>) -> Result<Self, InterpreterError> {
        PythonInstallation::find(wanted)?.examine()
    }

    /// Sets the network access that this interpreter's programs have.
    #[must_use]
    pub fn with_network(self, network: NetworkAccess) -> Self {
        Self { network, ..self }
    }

    /// Whether the interpreter belongs to a virtual environment that has an [`ENVIRONMENT_FILE`].
    pub(crate) fn is_in_marked_environment(&self) -> bool {
        python::environment_file(&self.executable).is_some()
    }

    /// Returns how to start the loaded program in a sandbox that runs [`Self::servers`]. Falls back to a fresh process
    /// if there is no fork server for `mode`.
    pub fn start(&self, mode: StartMode) -> ProcessStart<'_> {
        let server = match mode {
            StartMode::Fast => python::servers::FAST,
            StartMode::Natural => python::servers::NATURAL,
            StartMode::Fresh => return ProcessStart::Execute(&self.run_argv),
        };

        if server < self.servers.len() {
            ProcessStart::Fork(server)
        } else {
            ProcessStart::Execute(&self.run_argv)
        }
    }

    /// Returns the command for a function task whose tests run in the program's process. The command runs the harness,
    /// the loaded program, and then the test case from stdin.
    pub(crate) fn driver_argv(&self, harness: Option<&Harness>) -> Vec<String> {
        // If there are no fork servers, a fresh process does not need to preload modules to match them.
        let imports = if self.servers.is_empty() {
            String::new()
        } else {
            drivers::preloaded(harness)
        };

        drivers::argv(&self.executable.to_string_lossy(), &imports, harness)
    }

    /// Returns a sandbox's fork servers and their files, configured for `harness` if one is given.
    pub(crate) fn servers_for(&self, harness: Option<&Harness>) -> (Vec<ForkServer>, Vec<(String, Vec<u8>)>) {
        let mut servers = self.servers.clone();
        let mut files = self.server_files.clone();

        if let Some(harness) = harness
            && !servers.is_empty()
        {
            servers = python::servers::servers(&self.executable.to_string_lossy(), Some(harness));
            files.push((drivers::HARNESS_FILE.to_owned(), harness.source().into()));
        }

        (servers, files)
    }
}

/// Returns those `paths` that are absolute, exist, and are not inside another one.
fn outermost_existing(paths: impl Iterator<Item = PathBuf>) -> Vec<PathBuf> {
    let mut paths: Vec<PathBuf> = paths.filter(|path| path.is_absolute() && path.exists()).collect();

    // After sorting, a directory precedes its contents.
    paths.sort();
    paths.dedup_by(|path, kept| path.starts_with(&*kept));
    paths
}

#[cfg(test)]
impl Interpreter {
    /// An interpreter for fake sandboxes.
    pub(crate) fn fake() -> Self {
        Self {
            name: "CPython 3.0.0".to_owned(),
            executable: PathBuf::from("/python"),
            runtime: Vec::new(),
            module_dirs: Vec::new(),
            environment: Vec::new(),
            network: NetworkAccess::None,
            servers: Vec::new(),
            server_files: Vec::new(),
            run_argv: vec!["/python".to_owned(), MAIN_FILE.to_owned()],
            compile_argv: vec!["/python".to_owned(), "-c".to_owned()],
        }
    }
}

//! `coordinator dataset install`: builds the Python environment of a benchmark.
//!
//! Installing a package runs its code outside the sandbox, so no other command installs packages.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use roundhouse_dataset::benchmark::environment::PythonEnvironment;
use roundhouse_judge::language::{ENVIRONMENT_FILE, PythonInstallation};
use roundhouse_proto::amounts::counted;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::shell::shell_path;
use rustix::fs::Mode;

use crate::console::exit_code::usage;
use crate::console::messages::{hint, note, printing, warning};
use crate::console::table::print;
use crate::spec::benchmark::BenchmarkChoice;
use crate::spec::environment::{default_directory, difference, python_in};

/// The requirements file that the installer reads. It also marks the directory as created by this command.
const LIST_FILE: &str = "roundhouse-packages.txt";
/// A script that installs NLTK's data into the Python environment that runs the script.
const NLTK_DATA: &str = include_str!("nltk_data.py");
/// The umask for installed files. Judged programs run as another user, who must be able to read them.
const UMASK: u32 = 0o022;

/// Arguments of `coordinator dataset install`.
#[derive(Debug, Args)]
#[command(after_help = "\
This downloads the packages that the benchmark lists, and runs their installers outside the sandbox. It uses `uv` if it \
is on the PATH, and otherwise `pip`. It prints the path of the environment's Python interpreter.")]
pub struct InstallArgs {
    /// A built-in benchmark (see `coordinator dataset list`) or a benchmark directory
    #[arg(value_name = "BENCHMARK")]
    benchmark: String,
    /// Directory for the environment [default: under `~/.cache/roundhouse/environments`, where runs find it
    /// automatically]
    #[arg(value_name = "DIR")]
    directory: Option<PathBuf>,
    /// Python interpreter for the environment [default: the version that the benchmark specifies, such as `python3.10`,
    /// which `uv` can download]
    #[arg(long, value_name = "PATH")]
    python: Option<PathBuf>,
}

/// Builds the environment or finishes a partial build, and prints the path of its interpreter.
pub fn run(args: &InstallArgs) -> anyhow::Result<()> {
    let choice = printing(|messages| BenchmarkChoice::parse(&args.benchmark, messages))?;
    let Some(environment) = &choice.benchmark.layouts()[0].environment else {
        return Err(usage(format!(
            "`{}` needs no environment of its own",
            choice.name()
        )));
    };

    let directory = args
        .directory
        .clone()
        .or_else(|| default_directory(&environment.id()))
        .ok_or_else(|| {
            Diagnostic::new("there is no cache directory").hint("name a directory after the benchmark")
        })?;
    let directory = std::path::absolute(directory).context("find the working directory")?;
    let is_ours = directory.join(LIST_FILE).is_file();
    let has_files = directory
        .read_dir()
        .is_ok_and(|mut entries| entries.next().is_some());
    if !is_ours && has_files {
        bail!(
            Diagnostic::new(format!("`{}` is not empty", directory.display())).hint("choose a new directory")
        );
    }

    rustix::process::umask(Mode::from_raw_mode(UMASK));
    let installer = PackageInstaller::find();
    if !is_ours {
        installer.create(&directory, environment, args.python.as_deref())?;
    }

    write(&directory.join(LIST_FILE), &environment.packages.join("\n"))?;
    note!(
        "installing {} in `{}`",
        counted(environment.packages.len(), "package"),
        directory.display()
    );
    if !environment.packages.is_empty() {
        installer.install(&directory)?;
    }

    let python = python_in(&directory);
    if let Some(reason) = difference(&python, environment)? {
        bail!(
            Diagnostic::new(format!("the environment is incomplete: {reason}"))
                .hint(format!("remove `{}`, and try again", directory.display()))
        );
    }

    if !environment.nltk_data.is_empty() {
        install_nltk_data(&python, &directory, environment);
    }
    write(&directory.join(ENVIRONMENT_FILE), &environment.id())?;

    print(&format!("{}\n", python.display()))?;
    let flag = format!("--python {}", shell_path(&python));
    match args.directory {
        Some(_) => hint!("give `{flag}` to runs and to evaluation workers"),
        None => hint!("runs on this machine find it; give `{flag}` to evaluation workers"),
    }
    Ok(())
}

/// Installs the NLTK data that the environment lists. A failure is only a warning.
fn install_nltk_data(python: &Path, directory: &Path, environment: &PythonEnvironment) {
    let mut fetch = Command::new(python);
    fetch
        .args(["-E", "-c", NLTK_DATA])
        .args(&environment.nltk_data)
        .current_dir(directory);

    if run_to_completion(&mut fetch).is_err() {
        warning!("NLTK's data is incomplete, so the tests that read it will fail");
        hint!(
            "run this command again with a network, or with a copy of the data in the directory `$NLTK_DATA`"
        );
    }
}

#[derive(Clone, Copy)]
enum PackageInstaller {
    Uv,
    Pip,
}

impl PackageInstaller {
    fn find() -> Self {
        match Command::new("uv").arg("--version").output() {
            Ok(output) if output.status.success() => Self::Uv,
            _ => Self::Pip,
        }
    }

    /// Creates an empty virtual environment.
    fn create(
        self,
        directory: &Path,
        environment: &PythonEnvironment,
        python: Option<&Path>,
    ) -> anyhow::Result<()> {
        let version = &environment.python;
        let checked = |python: &Path| {
            let installation = PythonInstallation::find(Some(python)).ok()?;
            let has_version = installation.name.starts_with(&format!("CPython {version}."));
            has_version.then(|| OsString::from(installation.executable))
        };
        let base = match (python, self) {
            (Some(python), _) => checked(python),
            (None, Self::Uv) => Some(version.into()),
            (None, Self::Pip) => {
                checked(Path::new(&format!("python{version}"))).or_else(|| checked(Path::new("python3")))
            }
        };
        let base = base.with_context(|| {
            Diagnostic::new(format!("the benchmark needs Python {version}"))
                .hint("name such an interpreter with `--python PATH`, or install `uv`, which downloads one")
        })?;

        fs::create_dir_all(directory).with_context(|| format!("create `{}`", directory.display()))?;
        let mut command = Command::new(match self {
            Self::Uv => "uv".into(),
            Self::Pip => base.clone(),
        });
        match self {
            Self::Uv => command
                .args(["venv", "--quiet", "--no-project", "--python"])
                .arg(base),
            Self::Pip => command.args(["-m", "venv"]),
        };
        run_to_completion(command.arg(directory).current_dir(directory))
    }

    /// Installs the listed packages. Modules are precompiled, because a sandboxed program cannot cache their bytecode.
    fn install(self, directory: &Path) -> anyhow::Result<()> {
        let python = python_in(directory);
        let mut command = Command::new(match self {
            Self::Uv => Path::new("uv"),
            Self::Pip => &python,
        });
        match self {
            Self::Uv => command
                .args(["pip", "install", "--compile-bytecode", "--python"])
                .arg(&python),
            Self::Pip => command.args(["-m", "pip", "install"]),
        };

        // Installers read settings from their working directory, so do not let them inherit ours, which may be the
        // benchmark's directory.
        run_to_completion(command.args(["--requirement", LIST_FILE]).current_dir(directory))
    }
}

/// Runs a command to completion, with all of its output redirected to stderr.
fn run_to_completion(command: &mut Command) -> anyhow::Result<()> {
    let name = Path::new(command.get_program()).display().to_string();
    let status = command.stdin(Stdio::null()).stdout(std::io::stderr()).status();
    let status = status.with_context(|| format!("start `{name}`"))?;
    ensure!(
        status.success(),
        "`{name}` failed with {status}; see its messages above"
    );
    Ok(())
}

fn write(path: &Path, text: &str) -> anyhow::Result<()> {
    fs::write(path, format!("{text}\n")).with_context(|| format!("write `{}`", path.display()))
}

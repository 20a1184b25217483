//! Python 3 support: queries the interpreter for its version and paths, and defines how programs start.

mod bytecode;
pub(crate) mod checkers;
pub(crate) mod drivers;
pub(super) mod examination;
mod installed;
mod package_cache;
pub(crate) mod separate;
pub(crate) mod servers;
mod start;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::Arc;
use std::time::Duration;

use roundhouse_sandbox::NetworkAccess;

use examination::InterpreterInfo;
pub use package_cache::PackageCache;
pub use start::select_start_mode;

use super::{Interpreter, InterpreterError, MAIN_FILE, PythonInstallation, QUERY_SECONDS_MAX, command};
use crate::user_cache::cache_directory;

/// The maximum number of attempts to query the interpreter. A query is retried if a signal kills the interpreter.
const QUERY_ATTEMPTS_MAX: u32 = 3;
/// The oldest supported minor version of Python 3.
const MINOR_MIN: u32 = 8;
/// The oldest minor version of CPython that needs `startup.py`.
const STARTUP_MINOR_MIN: u32 = 14;
/// Maximum number of characters of invalid output to include in an error message.
const ANSWER_CHARS_MAX: usize = 300;

/// A script that prints the interpreter's implementation, version, real executable and package directories. The script
/// works under Python 2 as well.
///
/// In a virtual environment, it does not resolve symlinks, because the interpreter must be started through its
/// path in that environment. The script avoids importing `platform` on CPython, because that import takes longer than
/// starting the interpreter.
const IDENTIFY: &str = r#"
import os, sys
sys.path = [path for path in sys.path if path]
is_cpython = hasattr(sys, "implementation") and sys.implementation.name == "cpython"
print("CPython" if is_cpython else __import__("platform").python_implementation())
print(sys.version.split()[0])
directory, name = os.path.split(sys.executable)
# The sandbox cannot follow `..` through a directory that it does not show.
own = os.path.join(os.path.realpath(directory), name) if ".." in directory.split("/") else sys.executable
print(own if sys.prefix != getattr(sys, "base_prefix", sys.prefix) else os.path.realpath(sys.executable))
for path in getattr(sys.modules.get("site"), "getsitepackages", list)():
    print("packages " + path)
"#;

/// A script that compiles the program as the interpreter would, without running it.
const COMPILE: &str = "compile(open('main.py', 'rb').read(), 'main.py', 'exec', dont_inherit=True)";

/// System paths that the interpreter reads.
const SYSTEM_RUNTIME: [&str; 7] = [
    "/lib",
    "/lib64",
    "/usr/lib",
    "/usr/lib64",
    "/etc/ld.so.cache",
    // Debian's numpy finds its libraries through this directory.
    "/etc/alternatives",
    // The C library and `dateutil` look here, even if `zoneinfo` does not.
    "/usr/share/zoneinfo",
];

/// The installed packages that programs may import: those that contest sites offer, and their dependencies. Other
/// packages are hidden, so that verdicts do not depend on what else is installed on a worker. `.pth` files are hidden
/// too, because they run code whenever the interpreter starts.
pub const USUAL_PACKAGES: [&str; 16] = [
    "bitarray",
    "dateutil",
    "gmpy2",
    "llvmlite",
    "more_itertools",
    "mpmath",
    "networkx",
    "numba",
    "numpy",
    "pandas",
    "pytz",
    "scipy",
    "six",
    "sortedcontainers",
    "sympy",
    "tzdata",
];

/// The modules of pytest, which some tests need, and of its dependencies. Programs may import these too.
const PYTEST_PACKAGES: &str =
    "_pytest exceptiongroup iniconfig packaging pluggy py pygments pytest tomli typing_extensions";

/// The file that marks a virtual environment as intended for judged programs. Programs can see the entire environment,
/// not just `USUAL_PACKAGES`.
pub const ENVIRONMENT_FILE: &str = "roundhouse-environment";

/// Tells the user how to make a hidden package visible.
pub const HIDDEN_PACKAGE_HINT: &str = "to show a package, keep it in a virtual environment and create the empty file \
    `roundhouse-environment` there, or list it in the benchmark's table `environment`";

/// The system directories whose commands a program may run if its virtual environment has an `ENVIRONMENT_FILE`.
const SYSTEM_COMMANDS: [&str; 2] = ["/bin", "/usr/bin"];

/// A script that prints one line for each module in its arguments: the module's path, an empty line for a built-in
/// module, or `?` for a missing module.
const LOCATE: &str = r#"
import sys
from importlib.util import find_spec

sys.path = [path for path in sys.path if path]
for name in sys.argv[1:]:
    spec = find_spec(name)
    if spec is None:
        print("?")
    else:
        print(spec.origin if spec.has_location else "".join(spec.submodule_search_locations or []))
"#;

/// Why programs cannot import a module.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ModuleAbsence {
    /// The interpreter does not have the module.
    NotInstalled,
    /// The interpreter has the module, but the sandbox hides it.
    Hidden,
}

impl PythonInstallation {
    /// Locates the interpreter `wanted`, which is a path or a command on the PATH. The default is `python3`. If
    /// `wanted` is a version manager's shim, it is run once to find the real executable, which is used from then on.
    ///
    /// # Errors
    /// See [`InterpreterError`].
    pub fn find(wanted: Option<&Path>) -> Result<Self, InterpreterError> {
        let wanted = wanted.unwrap_or(Path::new("python3"));

        // A version manager's shim needs the caller's environment variables to choose a version.
        let answer = query(Command::new(wanted).args(["-c", IDENTIFY]), wanted)?;
        let mut lines = Vec::new();
        let mut package_dirs = Vec::new();
        for line in answer.lines() {
            match line.strip_prefix("packages ") {
                Some(directory) => package_dirs.push(PathBuf::from(directory)),
                None => lines.push(line),
            }
        }
        let [implementation, version, executable] = lines[..] else {
            return Err(unusable(wanted, &format!("it answered `{}`", answer.trim())));
        };

        let name = format!("{implementation} {version}");
        if is_older(&name, MINOR_MIN) {
            return Err(InterpreterError::TooOld(wanted.to_owned(), name));
        }

        let executable = PathBuf::from(executable);
        if !executable.is_absolute() {
            return Err(unusable(wanted, "it does not know its own path"));
        }

        Ok(Self {
            name,
            executable,
            package_dirs,
            last_examination: Arc::default(),
        })
    }

    /// Queries the interpreter for everything that a sandbox needs. This takes several times as long as locating the
    /// interpreter.
    ///
    /// # Errors
    /// See [`InterpreterError`].
    pub fn examine(&self) -> Result<Interpreter, InterpreterError> {
        // Only CPython gets fork servers, because other implementations start and exit differently.
        if self.name.split(' ').next() != Some("CPython") {
            let mut interpreter = self.examine_without_servers()?;
            // PyPy would look for the size of the processor's cache in `/proc`, and warn that it cannot.
            let nursery = ("PYPY_GC_NURSERY".to_owned(), "4MB".to_owned());
            interpreter.environment.push(nursery);
            return Ok(interpreter);
        }

        let (interpreter, bytecode) = std::thread::scope(|scope| {
            let compilation = scope.spawn(|| bytecode::for_servers(self, cache_directory().as_deref()));
            let interpreter = self.examine_without_servers();
            let bytecode = compilation.join().expect("a query does not panic");
            (interpreter, bytecode)
        });
        let mut interpreter = interpreter?;

        if !is_older(&self.name, STARTUP_MINOR_MIN) {
            interpreter.environment.push(servers::customisation());
        }

        Ok(Interpreter {
            servers: servers::servers(&self.executable.to_string_lossy(), None),
            server_files: servers::files(bytecode?),
            ..interpreter
        })
    }

    /// Like [`Self::examine`], but does not compile the fork servers. That is enough to ask which modules are missing.
    ///
    /// # Errors
    /// See [`InterpreterError`].
    pub fn examine_without_servers(&self) -> Result<Interpreter, InterpreterError> {
        let Self { name, executable, .. } = self.clone();
        let answer = self.info()?;

        let argument = executable
            .to_str()
            .ok_or_else(|| unusable(&executable, "its path is not UTF-8"))?;

        Ok(Interpreter {
            name,
            runtime: runtime(&answer),
            module_dirs: [answer.modules, answer.packages].concat(),
            environment: environment(&executable),
            network: NetworkAccess::None,
            servers: Vec::new(),
            server_files: Vec::new(),
            run_argv: [argument, MAIN_FILE].map(str::to_owned).to_vec(),
            compile_argv: [argument, "-c", COMPILE].map(str::to_owned).to_vec(),
            executable,
        })
    }

    /// Returns the interpreter's [`ENVIRONMENT_FILE`], if the interpreter belongs to a virtual environment that is
    /// fully visible to programs.
    pub fn environment_file(&self) -> Option<PathBuf> {
        environment_file(&self.executable)
    }
}

impl Interpreter {
    /// Returns the top-level `modules` that programs cannot import, each with the reason.
    ///
    /// # Errors
    /// Returns an error if the interpreter cannot be queried.
    pub fn missing(&self, modules: &[&str]) -> Result<BTreeMap<String, ModuleAbsence>, InterpreterError> {
        if modules.is_empty() {
            return Ok(BTreeMap::new());
        }

        let executable = &self.executable;
        let answer = query(question(executable, LOCATE).args(modules), executable)?;

        let is_readable = |location: &str| {
            let is_inside = |readable: &PathBuf| Path::new(location).starts_with(readable);
            location.is_empty() || self.runtime.iter().any(is_inside)
        };
        let locations = answer.lines().chain(std::iter::repeat("?"));
        let missing: Vec<&str> = modules
            .iter()
            .zip(locations)
            .filter(|(_, location)| !is_readable(location))
            .map(|(module, _)| *module)
            .collect();

        self.absences(&missing)
    }

    /// Returns a sentence to add to `error`, if that is Python's error for a module that the sandbox hides.
    pub fn explain_hidden(&self, error: &str) -> Option<String> {
        let (_, rest) = error.split_once("No module named '")?;
        let (name, _) = rest.split_once('\'')?;

        // Locating `a.b` would run the package `a` outside the sandbox.
        let is_plain = name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        if !is_plain {
            return None;
        }

        let absences = self.missing(&[name]).ok()?;
        let is_hidden = absences.get(name) == Some(&ModuleAbsence::Hidden);
        is_hidden.then(|| format!("`{name}` is installed, but the sandbox hides it; {HIDDEN_PACKAGE_HINT}"))
    }

    /// Finds out why programs cannot import the `missing` modules. The query keeps this process's environment variables,
    /// so that it also finds the packages in the user's home directory and on `PYTHONPATH`.
    fn absences(&self, missing: &[&str]) -> Result<BTreeMap<String, ModuleAbsence>, InterpreterError> {
        if missing.is_empty() {
            return Ok(BTreeMap::new());
        }

        let mut question = Command::new(&self.executable);
        // Python imports from its working directory, which may be a run directory from another user.
        question.current_dir("/");
        let answer = query(question.args(["-c", LOCATE]).args(missing), &self.executable)?;

        let locations = answer.lines().chain(std::iter::repeat("?"));
        let absences = locations.map(|location| match location {
            "?" => ModuleAbsence::NotInstalled,
            _ => ModuleAbsence::Hidden,
        });
        let names = missing.iter().map(|name| (*name).to_owned());
        Ok(names.zip(absences).collect())
    }
}

/// Whether an interpreter with a name such as `CPython 3.11.7` is older than Python 3.`minor`.
fn is_older(name: &str, minor: u32) -> bool {
    let version = name.rsplit(' ').next().unwrap_or_default();
    let parts = version.split('.').map_while(|part| part.parse::<u32>().ok());
    parts.lt([3, minor])
}

/// Builds a command that runs `script` with the same environment variables as a judged program.
fn question(executable: &Path, script: &str) -> Command {
    let mut command = Command::new(executable);
    command.args(["-c", script]).current_dir("/");
    command.env_clear().envs(environment(executable));
    command
}

/// Returns a minimal set of environment variables for programs, independent of the worker's own variables.
fn environment(executable: &Path) -> Vec<(String, String)> {
    let directory = executable.parent().unwrap_or(Path::new("/usr/bin")).display();
    let variables = [
        ("PATH", format!("{directory}:/usr/bin:/bin")),
        ("HOME", "/w".to_owned()),
        ("LANG", "C.UTF-8".to_owned()),
        // Contest programs often read a local file unless this variable is set.
        ("ONLINE_JUDGE", "1".to_owned()),
        // Makes sets of strings iterate in the same order in every run and on every worker.
        ("PYTHONHASHSEED", "0".to_owned()),
        // Some Python releases refuse to convert integers with more than 4,300 digits. This setting lifts the limit,
        // and the CPU limit bounds the conversion instead.
        ("PYTHONINTMAXSTRDIGITS", "0".to_owned()),
        // By default, numerical libraries start one thread per processor. Verdicts must not depend on the processor
        // count, and a forked process would not inherit these threads.
        ("OPENBLAS_NUM_THREADS", "1".to_owned()),
        ("OMP_NUM_THREADS", "1".to_owned()),
        ("MKL_NUM_THREADS", "1".to_owned()),
    ];

    variables.map(|(name, value)| (name.to_owned(), value)).to_vec()
}

/// Returns the [`ENVIRONMENT_FILE`] in this executable's virtual environment, if there is one.
pub(super) fn environment_file(executable: &Path) -> Option<PathBuf> {
    let prefix = executable.parent()?.parent()?;
    let file = prefix.join(ENVIRONMENT_FILE);
    (file.is_file() && prefix.join("pyvenv.cfg").is_file()).then_some(file)
}

/// Returns the additional paths that programs can see if their virtual environment has an `ENVIRONMENT_FILE`: the
/// entire environment, the libraries that its interpreter might load later, and the system commands.
fn marked_environment_paths(answer: &InterpreterInfo) -> Vec<PathBuf> {
    let file = answer.executables.first().and_then(|path| environment_file(path));
    let Some(environment) = file.as_deref().and_then(Path::parent) else {
        return Vec::new();
    };

    let libraries = answer.prefixes.iter().map(|prefix| prefix.join("lib"));
    let commands = SYSTEM_COMMANDS.map(PathBuf::from);
    libraries
        .chain(commands)
        .chain([environment.to_owned()])
        .collect()
}

/// Returns the paths that must be readable inside a sandbox. Unless there is an `ENVIRONMENT_FILE`, the interpreter's
/// installation prefix is never included in full, because it could be `/usr` or a home directory.
fn runtime(answer: &InterpreterInfo) -> Vec<PathBuf> {
    let offered_packages = answer
        .packages
        .iter()
        .flat_map(|directory| entries(directory))
        .filter(|entry| is_offered(entry));

    let paths = SYSTEM_RUNTIME
        .into_iter()
        .map(PathBuf::from)
        .chain(answer.prefixes.iter().map(|prefix| prefix.join("pyvenv.cfg")))
        .chain(answer.modules.iter().flat_map(|directory| modules(directory)))
        .chain(offered_packages)
        .chain(answer.executables.iter().cloned())
        .chain(libraries(&answer.mapped))
        .chain(answer.time_zones.iter().cloned())
        .chain(marked_environment_paths(answer));
    super::outermost_existing(paths)
}

/// Returns the standard library's paths, excluding installed packages and the `test` package. Many systems do not ship
/// `test`, and that package contains many expected outputs.
fn modules(directory: &Path) -> Vec<PathBuf> {
    let is_left_out = |path: &Path| {
        let names = ["site-packages", "dist-packages", "test"];
        names.iter().any(|name| path.ends_with(name))
    };

    let entries = entries(directory);
    if entries.iter().any(|path| is_left_out(path)) {
        entries.into_iter().filter(|path| !is_left_out(path)).collect()
    } else {
        vec![directory.to_owned()]
    }
}

/// Whether an entry in a package directory, such as `numpy`, `numpy.libs` or `six.py`, belongs to one of the
/// [`USUAL_PACKAGES`].
fn is_offered(entry: &Path) -> bool {
    let name = entry
        .file_name()
        .and_then(|name| name.to_str())
        .unwrap_or_default();
    let stem = name.split(['.', '-']).next().unwrap_or_default();
    USUAL_PACKAGES.contains(&stem) || PYTEST_PACKAGES.split(' ').any(|name| name == stem)
}

/// Returns every alias of the given shared libraries, because programs often load a library by a shorter name than its
/// file name.
fn libraries(files: &[PathBuf]) -> Vec<PathBuf> {
    // Skip system directories, which are large and already fully readable.
    let is_system_file = |file: &Path| SYSTEM_RUNTIME.iter().any(|system| file.starts_with(system));
    let wanted: BTreeSet<PathBuf> = files
        .iter()
        .filter(|file| !is_system_file(file))
        .filter_map(|file| library_stem(file))
        .collect();

    let directories: BTreeSet<&Path> = wanted.iter().filter_map(|stem| stem.parent()).collect();
    directories
        .into_iter()
        .flat_map(entries)
        .filter(|path| library_stem(path).is_some_and(|stem| wanted.contains(&stem)))
        .collect()
}

/// Returns the path of a shared library without `.so` and the version, or `None` for any other file.
fn library_stem(path: &Path) -> Option<PathBuf> {
    let name = path.file_name()?.to_str()?;
    let (stem, _) = name.split_once(".so")?;
    Some(path.with_file_name(stem))
}

/// Lists a directory. Returns an empty list if it cannot be read.
fn entries(directory: &Path) -> Vec<PathBuf> {
    let Ok(entries) = std::fs::read_dir(directory) else {
        return Vec::new();
    };
    entries.filter_map(|entry| Some(entry.ok()?.path())).collect()
}

/// Runs the interpreter and returns its output.
fn query(question: &mut Command, path: &Path) -> Result<String, InterpreterError> {
    let mut tries = 1;
    loop {
        let output = answer(question, path)?;
        if output.status.success() {
            return String::from_utf8(output.stdout).map_err(|_| unusable(path, "its answer is not UTF-8"));
        }

        // An interpreter that another process killed is not necessarily broken, so retry.
        if output.status.signal().is_none() || tries == QUERY_ATTEMPTS_MAX {
            let stderr = String::from_utf8_lossy(&output.stderr);
            return Err(unusable(path, &format!("{}: {}", output.status, stderr.trim())));
        }
        tries += 1;
    }
}

fn answer(question: &mut Command, path: &Path) -> Result<Output, InterpreterError> {
    let path = path.to_owned();
    match command::output(question, Duration::from_secs(QUERY_SECONDS_MAX)) {
        Ok(output) => output.ok_or(InterpreterError::Silent(path)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Err(InterpreterError::Missing(path)),
        Err(error) => Err(InterpreterError::Start(path, error)),
    }
}

fn unusable(path: &Path, answer: &str) -> InterpreterError {
    InterpreterError::Unusable(path.to_owned(), answer.chars().take(ANSWER_CHARS_MAX).collect())
}

#[cfg(test)]
mod tests;

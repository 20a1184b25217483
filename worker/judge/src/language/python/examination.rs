//! Asks an interpreter for the paths that it reads. That is a large part of a small run, so a command asks
//! once, and hands the answer to its workers. It stores nothing, because a stale answer would hide libraries.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{InterpreterError, PythonInstallation, query, question, unusable};

/// The variable in which a command gives [`PythonInstallation::to_handover`] to its evaluation worker.
pub const HANDOVER_VARIABLE: &str = "ROUNDHOUSE_EXAMINED_PYTHON";

/// A script that prints the interpreter's paths. It also loads C extension modules to discover the shared libraries that
/// they need. Each entry is `KIND PATH` between NUL characters, because importing `json` would add a third to its time.
const EXAMINE: &str = r#"
import os, sys, sysconfig
from importlib.machinery import PathFinder
names = ["_bz2", "_decimal", "_hashlib", "_lzma", "_sqlite3", "_ssl", "_uuid", "readline", "zlib", "numpy"]
try:
    # CPython's function takes a path, and needs none of the modules that `ctypes` imports.
    load = __import__("_ctypes").dlopen if sys.implementation.name == "cpython" else __import__("ctypes").CDLL
    # The standard modules are loaded below, which is faster than importing them.
    names = ["numpy"]
except Exception:
    pass
try:
    # The import of numpy takes longer than all else. A wheel brings its libraries, except those that its core links.
    numpy = os.path.dirname(PathFinder.find_spec("numpy").origin)
    core = numpy + "/_core/_multiarray_umath" + sysconfig.get_config_var("EXT_SUFFIX")
    if os.path.isdir(numpy + ".libs"):
        __import__("_ctypes").dlopen(core)
        names.remove("numpy")
except Exception:
    pass
for name in names:
    try:
        __import__(name)
    except Exception:
        pass
# An installation such as conda's has libraries of its own for any extension module. Loading one does not initialise it.
# PyPy unloads a library once nothing refers to it.
loaded = []
for directory in sys.path:
    if os.path.isdir(directory) and not directory.endswith("-packages"):
        for name in os.listdir(directory):
            if name.endswith(".so"):
                try:
                    loaded.append(load(os.path.join(directory, name)))
                except Exception:
                    pass
mapped = set()
with open("/proc/self/maps") as maps:
    for line in maps:
        fields = line.rstrip("\n").split(None, 5)
        if len(fields) == 6 and fields[5].startswith("/"):
            mapped.add(fields[5])
links, link = [], os.path.abspath(sys.executable)
while len(links) < 40 and os.path.islink(link):
    links.append(link)
    link = os.path.normpath(os.path.join(os.path.dirname(link), os.readlink(link)))
def show(kind, paths):
    sys.stdout.write("".join("\0" + kind + " " + path + "\0" for path in paths))
own = sysconfig.get_paths()
show("executable", links + [link, os.path.realpath(link)])
show("prefix", [sys.prefix, sys.exec_prefix, sys.base_prefix, sys.base_exec_prefix])
show("modules", [own["stdlib"], own["platstdlib"]])
show("packages", [own["purelib"], own["platlib"]])
show("packages", [path for path in sys.path if os.path.basename(path) in ("site-packages", "dist-packages")])
show("mapped", sorted(mapped))
show("time_zones", (sysconfig.get_config_var("TZPATH") or "").split(os.pathsep))
# An orderly exit would only cost time.
sys.stdout.flush()
os._exit(0)
"#;

/// The paths that [`EXAMINE`] has printed.
#[derive(Debug)]
pub(super) struct InterpreterInfo {
    pub(super) executables: Vec<PathBuf>,
    pub(super) prefixes: Vec<PathBuf>,
    pub(super) modules: Vec<PathBuf>,
    pub(super) packages: Vec<PathBuf>,
    pub(super) mapped: Vec<PathBuf>,
    /// The directories in which `zoneinfo` looks.
    pub(super) time_zones: Vec<PathBuf>,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub(in crate::language) struct Examination {
    /// When each package directory was last changed before the examination.
    packages_changed: Vec<Option<SystemTime>>,
    /// The output of [`EXAMINE`].
    answer: String,
}

#[derive(Deserialize, Serialize)]
struct Handover {
    installation: PythonInstallation,
    examination: Examination,
}

impl PythonInstallation {
    /// Examines the interpreter, and describes it for [`Self::from_handover`].
    ///
    /// # Errors
    /// See [`InterpreterError`].
    pub fn to_handover(&self) -> Result<String, InterpreterError> {
        let handover = Handover {
            installation: self.clone(),
            examination: self.examination()?,
        };
        Ok(serde_json::to_string(&handover).expect("the interpreter has printed these paths as text"))
    }

    /// Takes over the interpreter that the parent process has located and examined.
    ///
    /// # Errors
    /// Fails unless `text` comes from [`Self::to_handover`].
    pub fn from_handover(text: &str) -> serde_json::Result<Self> {
        let handover: Handover = serde_json::from_str(text)?;
        Ok(Self {
            last_examination: Arc::new(Mutex::new(Some(handover.examination))),
            ..handover.installation
        })
    }

    pub(super) fn info(&self) -> Result<InterpreterInfo, InterpreterError> {
        let answer = self.examination()?.answer;
        let paths = |kind: &str| -> Vec<PathBuf> {
            let entries = answer.split('\0').filter_map(|entry| entry.split_once(' '));
            let of_kind = entries.filter(|(name, _)| *name == kind);
            of_kind.map(|(_, path)| PathBuf::from(path)).collect()
        };

        Ok(InterpreterInfo {
            executables: paths("executable"),
            prefixes: paths("prefix"),
            modules: paths("modules"),
            packages: paths("packages"),
            mapped: paths("mapped"),
            time_zones: paths("time_zones"),
        })
    }

    /// Returns the last examination, unless a package has been installed since. That may need further libraries.
    fn examination(&self) -> Result<Examination, InterpreterError> {
        let changed = |directory: &PathBuf| directory.metadata().ok()?.modified().ok();
        let packages_changed: Vec<_> = self.package_dirs.iter().map(changed).collect();

        let mut last = self.last_examination.lock();
        if let Some(examination) = &*last
            && examination.packages_changed == packages_changed
        {
            return Ok(examination.clone());
        }

        let executable = &self.executable;
        let answer = query(&mut question(executable, EXAMINE), executable)?;
        if !answer.contains("\0executable ") {
            return Err(unusable(executable, &format!("it answered `{}`", answer.trim())));
        }

        let examination = Examination {
            packages_changed,
            answer,
        };
        *last = Some(examination.clone());
        Ok(examination)
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use std::fs::{self, File};
    use std::path::Path;
    use std::process::Command;

    use super::*;

    /// Creates a virtual environment whose interpreter appends a line to the file `starts` whenever it starts.
    fn counting_python(home: &Path) -> PythonInstallation {
        let mut venv = Command::new("python3");
        venv.args(["-m", "venv", "--without-pip"]).arg(home);
        assert!(venv.status().unwrap().success());
        let python = PythonInstallation::find(Some(&home.join("bin/python"))).unwrap();

        // Python may read this file more than once.
        let counter = format!(
            "import os; print(os.getpid(), file=open({:?}, 'a'))\n",
            home.join("starts")
        );
        fs::write(python.package_dirs[0].join("count.pth"), counter).unwrap();
        python
    }

    fn start_count(home: &Path) -> usize {
        let starts = fs::read_to_string(home.join("starts")).unwrap();
        let mut processes: Vec<&str> = starts.lines().collect();
        processes.dedup();
        processes.len()
    }

    #[test]
    fn clones_and_workers_reuse_an_examination() {
        let home = tempfile::tempdir().unwrap();
        let python = counting_python(home.path());

        let interpreter = python.clone().examine_without_servers().unwrap();
        let in_worker = PythonInstallation::from_handover(&python.to_handover().unwrap()).unwrap();

        assert_eq!(in_worker.examine_without_servers().unwrap(), interpreter);
        assert_eq!(start_count(home.path()), 1);
    }

    #[test]
    fn new_package_causes_a_new_examination() {
        let home = tempfile::tempdir().unwrap();
        let python = counting_python(home.path());
        let packages = &python.package_dirs[0];
        File::open(packages)
            .unwrap()
            .set_modified(SystemTime::UNIX_EPOCH)
            .unwrap();
        python.examine_without_servers().unwrap();

        fs::write(packages.join("six.py"), "").unwrap();
        let interpreter = python.examine_without_servers().unwrap();

        assert!(interpreter.runtime.contains(&packages.join("six.py")));
        assert_eq!(start_count(home.path()), 2);
    }
}

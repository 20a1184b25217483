//! Finds the Python environment of a benchmark on this machine, and checks it before a run.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, bail};
use roundhouse_dataset::benchmark::environment::PythonEnvironment;
use roundhouse_judge::cache_directory;
use roundhouse_judge::isolation::IsolationFlags;
use roundhouse_judge::language::{ENVIRONMENT_FILE, PythonInstallation};
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::shell::shell_word;
use roundhouse_text::line::{MESSAGE_CHARS_MAX, one_line};

use crate::console::exit_code::{WithHint as _, usage};
use crate::spec::benchmark::split;
use crate::spec::inputs::ProblemOrigin;

/// Returns the default install directory for an environment, or `None` if the user has no home directory or
/// `id` is a path.
pub fn default_directory(id: &str) -> Option<PathBuf> {
    // A stored run may come from another user, and must not choose an interpreter that this machine then starts.
    let name = Path::new(id).file_name().filter(|name| *name == id)?;
    Some(cache_directory()?.join("environments").join(name))
}

/// Returns the path of the interpreter in an environment directory.
pub fn python_in(directory: &Path) -> PathBuf {
    directory.join("bin/python")
}

/// Returns the interpreter given by `--python`. Falls back to the interpreter of environment `id`, if that is installed
/// in the default directory.
pub fn python(flag: Option<&Path>, id: Option<&str>) -> Option<PathBuf> {
    if let Some(python) = flag {
        return Some(python.to_owned());
    }

    let directory = default_directory(id?)?;
    let is_installed = directory.join(ENVIRONMENT_FILE).is_file();
    is_installed.then(|| python_in(&directory))
}

/// Checks that `interpreter` belongs to the environment that the benchmark in `origin` requires.
///
/// # Errors
/// Fails with a message that explains the difference and how to install the environment.
pub fn check(
    interpreter: &PythonInstallation,
    environment: &PythonEnvironment,
    origin: &ProblemOrigin,
    format: &str,
) -> anyhow::Result<()> {
    let reason = if let Some(difference) = difference(&interpreter.executable, environment)? {
        difference
    } else if interpreter.environment_file().is_none() {
        format!("it is no virtual environment with a file `{ENVIRONMENT_FILE}`")
    } else {
        return Ok(());
    };

    let name = origin
        .benchmark
        .name
        .as_deref()
        .map_or(format, |name| split(name).0);
    bail!(
        Diagnostic::new(format!(
            "`{}` is not the environment of this benchmark: {reason}",
            interpreter.executable.display()
        ))
        .hint(format!(
            "install it with `coordinator dataset install {}`, or name its Python with `--python PATH`",
            shell_word(name)
        ))
    )
}

/// Describes how an interpreter and its packages differ from `environment`, or returns `None` if they match.
///
/// # Errors
/// Fails if the interpreter cannot be started.
pub fn difference(python: &Path, environment: &PythonEnvironment) -> anyhow::Result<Option<String>> {
    let output = Command::new(python)
        .args(["-I", "-c", &environment.check()])
        .output()
        .with_context(|| format!("start `{}`", python.display()))?;
    if output.status.success() {
        return Ok(None);
    }

    let stderr = String::from_utf8_lossy(&output.stderr);
    let last_line = stderr.lines().next_back().unwrap_or_default();
    let reason = one_line(last_line.trim_start_matches("ImportError: "), MESSAGE_CHARS_MAX);
    Ok(Some(reason))
}

/// Checks that the sandbox lets tests open sockets. Call it for a benchmark that has such tests.
///
/// # Errors
/// Fails without `--allow-loopback`, because right programs would fail those tests.
pub fn require_loopback(flags: IsolationFlags) -> anyhow::Result<()> {
    if flags.allow_loopback {
        return Ok(());
    }

    Err(
        usage("some tests of this benchmark open sockets, so right programs would fail in this sandbox")
            .hint("add `--allow-loopback`; programs still cannot reach this host or any network"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_id_cannot_leave_the_cache() {
        for id in ["/tmp/run/own", "../../run/own", "..", ""] {
            assert_eq!(default_directory(id), None, "{id}");
        }
    }
}

//! What the process of an external method starts with: its environment, its temporary directory and its process group.

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::process::{Child, Command};

use super::function::FunctionRunner;
use super::installed::InstalledMethod;
use super::reads::FileRecorder;
use super::secrets::is_withheld;

/// The variable in which a local run names the variables that it has kept from its worker, separated by spaces.
pub const WITHHELD_VARIABLE: &str = "ROUNDHOUSE_WITHHELD";
/// The watchdog's script. Its arguments are the sample's temporary directories.
const WATCHDOG: &str = r#"trap '' HUP INT TERM; read -r line; [ -z "$1" ] || rm -rf -- "$@"; kill -s KILL 0"#;

/// The environment, directory and group of one process. Dropping it kills the process and those that it has started.
pub(super) struct MethodLaunch {
    /// The leader of the process group. It kills the group when its standard input closes, which also happens if the
    /// worker is killed.
    _watchdog: Child,
    /// This id cannot be reused, because the watchdog is not reaped while it is held.
    group: Pid,
    address: MethodAddress,
    tracer_dir: Option<PathBuf>,
    /// Set if the method is a function.
    pub(super) runner: Option<FunctionRunner>,
}

/// How a method reaches its model.
pub(super) struct MethodAddress {
    url: String,
    token: String,
    model: String,
}

impl MethodAddress {
    pub(super) fn new(url: &str, token: &str, model: &str) -> Self {
        Self {
            url: url.to_owned(),
            token: token.to_owned(),
            model: model.to_owned(),
        }
    }
}

impl MethodLaunch {
    /// Creates the directory and the process group.
    pub(super) fn prepare(
        installed: &InstalledMethod,
        address: MethodAddress,
        recorder: Option<&FileRecorder<'_>>,
    ) -> io::Result<Self> {
        let runner = match installed.id.function {
            Some(_) => Some(FunctionRunner::create().map_err(io::Error::other)?),
            None => None,
        };
        if let Some((recorder, runner)) = recorder.zip(runner.as_ref()) {
            recorder.ignore(runner.directory())?;
        }

        let tracer_dir = recorder.map(|recorder| recorder.directory().to_owned());
        let watchdog = Command::new("/bin/sh")
            .args(["-c", WATCHDOG, "sh"])
            .args(runner.as_ref().map(FunctionRunner::directory))
            .args(&tracer_dir)
            .env_clear()
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()?;
        let group = watchdog.id().and_then(|id| Pid::from_raw(id.try_into().ok()?));

        Ok(Self {
            _watchdog: watchdog,
            group: group.ok_or(io::ErrorKind::NotFound)?,
            address,
            tracer_dir,
            runner,
        })
    }

    /// Returns the command that starts the method.
    pub(super) fn command(
        &self,
        installed: &InstalledMethod,
        recorder: Option<&FileRecorder<'_>>,
    ) -> io::Result<Command> {
        let MethodAddress { url, token, model } = &self.address;
        let mut variables = environment(std::env::vars_os(), url, token, model);

        let mut command = match self.runner.as_ref().zip(installed.id.function.as_ref()) {
            Some((runner, function)) => {
                variables.push(("TMPDIR".into(), runner.scratch().into()));
                // The log keeps its order, and its last lines if the method is killed.
                variables.push(("PYTHONUNBUFFERED".into(), "1".into()));
                runner.command(&installed.path, function)?
            }
            None => Command::new(&installed.path),
        };
        if let Some(recorder) = recorder {
            command = recorder.wrap(command, installed)?;
            variables.push(("PYTHONPATH".into(), recorder.python_path()));
        }

        command
            .env_clear()
            .envs(variables)
            .process_group(self.group())
            .kill_on_drop(true);
        Ok(command)
    }

    pub(super) fn group(&self) -> i32 {
        self.group.as_raw_pid()
    }

    /// Returns the directory of a function's runner, or else an empty path.
    pub(super) fn directory(&self) -> &Path {
        self.runner
            .as_ref()
            .map_or(Path::new(""), FunctionRunner::directory)
    }

    pub(super) fn tracer_dir(&self) -> Option<String> {
        Some(self.tracer_dir.as_ref()?.to_string_lossy().into_owned())
    }

    /// Returns the parts of the environment in which two processes of one run differ.
    pub(super) fn own_values(&self) -> Vec<String> {
        let directory = self.directory().to_string_lossy().into_owned();
        let mut values = vec![self.address.url.clone(), self.address.token.clone(), directory];
        values.extend(self.tracer_dir());
        values
    }

    pub(super) fn signal(&self, signal: Signal) {
        // This fails only if the group is already empty.
        let _ = kill_process_group(self.group, signal);
    }
}

impl Drop for MethodLaunch {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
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
            ("OPENAI_CUSTOM_HEADERS", "X-Gateway: secret"),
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

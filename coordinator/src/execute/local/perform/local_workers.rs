//! The workers of `coordinator run`: child processes of this program that join over the Unix socket.

use std::ffi::{OsStr, OsString};
use std::io::PipeWriter;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use roundhouse_judge::isolation::{EXIT_REFUSED, IsolationFlags, refusal};
use roundhouse_judge::language::{HANDOVER_VARIABLE, PythonInstallation};
use roundhouse_proto::{ApiFormat, Language, Role};
use roundhouse_runtime::endpoint::{HEADERS_VARIABLE_ENDING, KeySource, ModelServer};
use roundhouse_worker::external::{InstalledMethod, WITHHELD_VARIABLE};
use roundhouse_worker::llm::checkpoint::CheckpointStamp;
use tokio::process::{Child, Command};
use tokio::sync::watch;

use crate::console::messages::warning;
use crate::request::machine::EndpointOptions;
use crate::spec::model_servers::ModelServers;

/// The run stops after this many consecutive early worker exits. Jobs that crash their worker cannot trigger this
/// limit, because the core abandons them after a few attempts.
const DEATHS_MAX: u32 = 10;
/// A worker that exits within this time of starting has exited early.
const EARLY: Duration = Duration::from_secs(10);
/// How long a worker may take to exit before it is killed.
const END_TIMEOUT: Duration = Duration::from_secs(5);

/// The configuration for starting the local workers.
#[derive(Debug)]
pub(super) struct LocalWorkers {
    /// The coordinator's socket.
    pub(super) socket: PathBuf,
    /// The parent of the workers' data directories.
    pub(super) data_dir: PathBuf,
    /// The coordinator's blob directory.
    pub(super) blobs: PathBuf,
    /// The number of generation slots, which is 0 for a run that only judges.
    pub(super) generation_slots: u32,
    /// The number of evaluation slots, which is 0 if this machine runs no programs.
    pub(super) evaluation_slots: u32,
    /// The directory through which the evaluation worker takes turns with those of other runs.
    pub(super) core_locks: Option<PathBuf>,
    /// The languages of the programs and of the checker.
    pub(super) languages: Vec<Language>,
    /// The Python 3 interpreter for the programs, unless this machine runs none.
    pub(super) python: Option<PythonInstallation>,
    /// Which weaker forms of sandbox isolation the user accepts.
    pub(super) isolation: IsolationFlags,
    /// The model servers. If there are none, the generation worker calls no model and receives no API key.
    pub(super) servers: ModelServers,
    /// The flags that control streaming and the answer cache.
    pub(super) endpoints: EndpointOptions,
    /// The files that cached answers must come from.
    pub(super) checkpoint: Option<CheckpointStamp>,
    /// The external method that the generation worker runs.
    pub(super) method: Option<InstalledMethod>,
    /// Whether that method may use the terminal.
    pub(super) shares_terminal: bool,
    /// Where the workers write their messages, if not to this process's stderr.
    pub(super) stderr: Option<PipeWriter>,
}

impl LocalWorkers {
    /// Keeps one worker of each role running until `stop` becomes true, then shuts them down.
    ///
    /// # Errors
    /// Fails if a worker cannot be started, cannot run on this machine, or exits repeatedly.
    pub(super) async fn keep(&self, stop: watch::Receiver<bool>) -> anyhow::Result<()> {
        if self.generation_slots == 0 {
            return self.keep_one(Role::Eval, stop).await;
        }
        if self.evaluation_slots == 0 {
            return self.keep_one(Role::Gen, stop).await;
        }

        let generate = self.keep_one(Role::Gen, stop.clone());
        let evaluate = self.keep_one(Role::Eval, stop);
        tokio::try_join!(generate, evaluate).map(|_| ())
    }

    async fn keep_one(&self, role: Role, mut stop: watch::Receiver<bool>) -> anyhow::Result<()> {
        let failed = || format!("failed to start the {role} worker");
        let mut deaths = 0;

        loop {
            let started = Instant::now();
            let mut child = tokio::select! {
                child = self.start(role) => child.with_context(failed)?,
                () = stop_requested(&mut stop) => return Ok(()),
            };
            // The worker exits when this pipe closes, which also happens if this process is killed.
            let parent_pipe = child.stdin.take();

            let status = tokio::select! {
                status = child.wait() => status.with_context(failed)?,
                () = stop_requested(&mut stop) => {
                    drop(parent_pipe);
                    end(&mut child).await;
                    return Ok(());
                }
            };
            if status.code() == Some(i32::from(EXIT_REFUSED)) {
                let text = format!("the {role} worker cannot run on this machine; see its message above");
                bail!(refusal(text));
            }

            deaths = if started.elapsed() < EARLY { deaths + 1 } else { 1 };
            warning!("the {role} worker exited with {status}; restarting it");
            if deaths == DEATHS_MAX {
                bail!(
                    "the {role} worker exited {DEATHS_MAX} times in a row shortly after its start, the \
                     last time with {status}"
                );
            }

            let pause = Duration::from_millis(100 << deaths.min(5));
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                () = stop_requested(&mut stop) => return Ok(()),
            }
        }
    }

    async fn start(&self, role: Role) -> anyhow::Result<Child> {
        let variables = std::env::vars_os().map(|(name, _)| name);
        let mut command = self.command(role, std::env::current_exe()?, variables);
        if let Some(pipe) = &self.stderr {
            command.stderr(pipe.try_clone()?);
        }

        if role == Role::Eval
            && let Some(python) = self.python.clone()
        {
            let handover = tokio::task::spawn_blocking(move || python.to_handover()).await??;
            command.env(HANDOVER_VARIABLE, handover);
        }
        Ok(command.spawn()?)
    }

    /// Builds the command that starts a worker. `variables` lists the names of the environment variables that the
    /// worker would inherit.
    fn command(&self, role: Role, program: PathBuf, variables: impl Iterator<Item = OsString>) -> Command {
        let slots = match role {
            Role::Gen => self.generation_slots,
            Role::Eval => self.evaluation_slots,
        };
        let languages: Vec<&str> = self.languages.iter().map(Language::as_str).collect();

        let mut command = Command::new(program);
        command
            .args(["worker", "join", "--with-parent"])
            .args(["--role", role.as_ref()])
            .args(["--slots", &slots.to_string()])
            .arg("--coordinator")
            .arg(format!("unix:{}", self.socket.display()))
            .args(["--name", &format!("local-{role}")])
            .arg("--data-dir")
            .arg(self.data_dir.join(role.as_ref()))
            .arg("--blobs")
            .arg(&self.blobs)
            // List only the required languages, because searching for other toolchains is slow.
            .args(["--languages", &languages.join(",")])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .kill_on_drop(true);

        if role == Role::Gen && self.shares_terminal {
            // Only the foreground process group may read the terminal. The worker ignores the Ctrl-C that it gets there.
            command.arg("--with-terminal");
        } else {
            // Use a separate process group, so that Ctrl-C reaches only the coordinator and the workers can finish
            // their jobs.
            command.process_group(0);
        }

        if let Some(directory) = &self.core_locks {
            command.arg("--core-locks").arg(directory);
        }
        if role == Role::Gen
            && let Some(method) = &self.method
        {
            command.arg("--method").arg(method.location());
            command.arg("--allow-method-args");
        }

        let agreed = [
            ("--allow-weak-isolation", self.isolation.allow_weak_isolation),
            ("--i-know-this-is-unsafe", self.isolation.i_know_this_is_unsafe),
            ("--allow-loopback", self.isolation.allow_loopback),
            ("--programs-are-ours", self.isolation.programs_are_ours),
        ];
        for (flag, is_set) in agreed {
            if is_set {
                command.arg(flag);
            }
        }

        // To prevent leaks, a worker receives no API key if it runs programs or calls no model. The generation worker
        // receives only the run's key, because any other address or key could cause prompts to be sent to the wrong
        // server.
        let servers = match role {
            Role::Gen => self.servers.as_slice(),
            Role::Eval => &[],
        };
        set_environment(&mut command, variables, servers);
        self.add_endpoint_flags(&mut command, servers);
        command
    }

    fn add_endpoint_flags(&self, command: &mut Command, servers: &[ModelServer]) {
        for ModelServer {
            name, url, key, api, ..
        } in servers
        {
            command.arg("--endpoint").arg(format!("{name}={url}"));
            if *api != ApiFormat::Chat {
                command.arg("--api").arg(format!("{name}={api}"));
            }
            if let Some(KeySource::File(path)) = key {
                let mut flag = OsString::from(format!("{name}="));
                flag.push(path);
                command.arg("--api-key-file").arg(flag);
            }
        }

        if let Some(server) = servers.first() {
            if self.endpoints.no_stream {
                command.arg("--no-stream");
            }
            command.args(self.endpoints.timeouts.words());
            if let Some(dir) = &self.endpoints.answers {
                command.arg("--answers").arg(dir);
            }
            if let Some(stamp) = self.checkpoint {
                command.arg(format!("--checkpoint={stamp}"));
            }
            if let Some(id) = &self.endpoints.answers_id {
                command.arg(format!("--answers-id={}={id}", server.name.endpoint()));
            }
        }
    }
}

/// Sets a worker's logging, and removes the inherited `variables` that give access to anything but `servers`.
fn set_environment(
    command: &mut Command,
    variables: impl Iterator<Item = OsString>,
    servers: &[ModelServer],
) {
    // Remove variables that configure access to other coordinators.
    for name in roundhouse_runtime::access::VARIABLES {
        command.env_remove(name);
    }

    // The console already shows failed jobs and a full disk, so log them only if the user has configured logging.
    let variables: Vec<OsString> = variables.collect();
    let is_about_logging = |name: &OsString| name.to_string_lossy().starts_with("ROUNDHOUSE_LOG");
    if !variables.iter().any(is_about_logging) {
        command.env(
            "ROUNDHOUSE_LOG",
            "warn,roundhouse_worker::slots=error,roundhouse_worker::outbox::disk=off",
        );
    }

    let mut withheld = Vec::new();
    for name in &variables {
        if is_about_endpoints(name) && !holds_key(name, servers) && !holds_headers(name, servers) {
            command.env_remove(name);
            withheld.push(name.to_string_lossy());
        }
    }
    command.env(WITHHELD_VARIABLE, withheld.join(" "));
}

/// Whether one of the servers takes its key from this environment variable.
fn holds_key(name: &OsStr, servers: &[ModelServer]) -> bool {
    servers
        .iter()
        .filter_map(|server| server.key.as_ref())
        .any(|key| matches!(key, KeySource::Variable(variable) if name == variable.as_str()))
}

/// Whether one of the servers takes its headers from this environment variable.
fn holds_headers(name: &OsStr, servers: &[ModelServer]) -> bool {
    let mut variables = servers.iter().filter_map(|server| server.headers.as_deref());
    variables.any(|variable| name == variable)
}

/// Whether an environment variable might hold an API key, request headers, or the URL that they belong to.
fn is_about_endpoints(name: &OsStr) -> bool {
    const ENDINGS: [&str; 4] = ["_API_KEY", "_TOKEN", "_BASE_URL", HEADERS_VARIABLE_ENDING];
    let name = name.to_string_lossy();
    ENDINGS.iter().any(|ending| name.ends_with(ending))
}

/// Waits until shutdown is requested or the sender is dropped.
async fn stop_requested(stop: &mut watch::Receiver<bool>) {
    let _ = stop.wait_for(|stop| *stop).await;
}

async fn end(child: &mut Child) {
    if tokio::time::timeout(END_TIMEOUT, child.wait()).await.is_err() {
        let _ = child.kill().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn isolation_flags_are_passed_to_workers() {
        let workers = |isolation| LocalWorkers {
            socket: "s".into(),
            data_dir: "d".into(),
            blobs: "b".into(),
            generation_slots: 1,
            evaluation_slots: 1,
            core_locks: None,
            languages: vec![Language::Python3],
            python: None,
            isolation,
            servers: ModelServers::default(),
            method: None,
            checkpoint: None,
            shares_terminal: false,
            stderr: None,
            endpoints: EndpointOptions::default(),
        };
        let passed = |isolation| {
            let command = workers(isolation).command(Role::Eval, "coordinator".into(), std::iter::empty());
            let args = command.as_std().get_args().skip(17);
            args.map(|arg| arg.to_string_lossy().into_owned())
                .collect::<Vec<_>>()
        };
        assert_eq!(passed(IsolationFlags::default()), Vec::<String>::new());
        let all = IsolationFlags {
            allow_weak_isolation: true,
            i_know_this_is_unsafe: true,
            allow_loopback: true,
            programs_are_ours: true,
        };
        assert_eq!(
            passed(all),
            [
                "--allow-weak-isolation",
                "--i-know-this-is-unsafe",
                "--allow-loopback",
                "--programs-are-ours"
            ]
        );
    }

    /// Returns the extra arguments passed to a worker, and the variables removed from its environment.
    fn passed(
        role: Role,
        (servers, endpoints): (ModelServers, EndpointOptions),
    ) -> (Vec<String>, Vec<String>) {
        let workers = LocalWorkers {
            method: None,
            checkpoint: None,
            shares_terminal: false,
            stderr: None,
            socket: "s".into(),
            data_dir: "d".into(),
            blobs: "b".into(),
            generation_slots: 3,
            evaluation_slots: 5,
            core_locks: None,
            languages: vec![Language::Python3],
            python: None,
            isolation: IsolationFlags::default(),
            servers,
            endpoints,
        };
        let variables = [
            "PATH",
            "OPENAI_API_KEY",
            "OPENAI_BASE_URL",
            "OPENAI_CUSTOM_HEADERS",
            "HF_TOKEN",
        ]
        .map(OsString::from);
        let command = workers.command(role, "coordinator".into(), variables.into_iter());
        let text = |text: &OsStr| text.to_string_lossy().into_owned();
        let args: Vec<String> = command.as_std().get_args().map(text).collect();
        let usual = format!("worker join --with-parent --role {role} --slots");
        assert_eq!(args[..6].join(" "), usual);
        let removed = command.as_std().get_envs();
        let removed = removed
            .filter(|(_, value)| value.is_none())
            .map(|(name, _)| text(name));
        (args[17..].to_vec(), removed.collect())
    }

    #[test]
    fn only_generation_worker_gets_keys_and_endpoints() {
        let server = |name: &str, key| ModelServer {
            name: name.parse().expect("a name"),
            url: "http://h/v1".parse().expect("a URL"),
            key,
            headers: Some("OPENAI_CUSTOM_HEADERS".to_owned()),
            api: ApiFormat::Responses,
        };
        let variable = KeySource::Variable("OPENAI_API_KEY".to_owned());
        let servers = ModelServers::new(&[
            server("a/1", Some(KeySource::File("/k".into()))),
            server("a/2", Some(variable)),
        ]);
        let endpoints = EndpointOptions {
            no_stream: true,
            answers: Some("kept".into()),
            answers_id: Some("b=c".to_owned()),
            ..EndpointOptions::default()
        };
        let model = (servers, endpoints);
        let access = roundhouse_runtime::access::VARIABLES;
        let removed = |others: &[&str]| -> Vec<String> {
            let mut names: Vec<String> = others
                .iter()
                .chain(&access)
                .map(|name| (*name).to_owned())
                .collect();
            names.sort();
            names
        };
        let args = [
            "--endpoint a/1=http://h/v1 --api a/1=responses",
            "--api-key-file a/1=/k",
            "--endpoint a/2=http://h/v1 --api a/2=responses",
            "--no-stream",
            "--answers kept --answers-id=a=b=c",
        ];
        let (args_found, removed_found) = passed(Role::Gen, model.clone());
        assert_eq!(args_found.join(" "), args.join(" "));
        assert_eq!(removed_found, removed(&["HF_TOKEN", "OPENAI_BASE_URL"]));
        let all = removed(&[
            "HF_TOKEN",
            "OPENAI_API_KEY",
            "OPENAI_BASE_URL",
            "OPENAI_CUSTOM_HEADERS",
        ]);
        assert_eq!(passed(Role::Eval, model), (Vec::new(), all.clone()));
        assert_eq!(passed(Role::Gen, Default::default()), (Vec::new(), all));
    }
}

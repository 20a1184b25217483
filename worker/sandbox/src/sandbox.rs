//! The worker's handle to a sandbox. The worker starts a sandbox once, loads each program into it, and runs the program
//! once per test.
//!
//! This module starts the supervisor from a [`SandboxConfig`], sends requests to the init (`message`) and reads program
//! output (`run`). Each [`RunParameters`] produces a [`RunEnd`]. All calls block, so each sandbox needs a dedicated thread.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use rustix::fs::Mode;
use serde::{Deserialize, Serialize};

use crate::channel::{self, MessageChannel, wait_readable};
use crate::containment::{Containment, ContainmentLevel};
use crate::error::SandboxError;
use crate::host_scratch::HostScratch;
use crate::init::{SANDBOX_ARGUMENT, is_plain, is_reserved, is_root, remove_shared};
use crate::memfd;
use crate::message::{InitReply, InitRequest, ProcessOrigin, SandboxSetup, SetupStrategy};
use crate::overtime;
use crate::process_end::ProcessEnd;
use crate::run::{
    OutputRedirects, PauseSwitch, ProcessStart, RUNNING, RunContinuation, RunEnd, RunParameters, StartedRun,
    follow, pipes,
};
use crate::sys;

/// The phrase that error messages use for starting a sandbox.
const STARTING: &str = "starting";
/// The contents of the files that a run was expected to leave, with `None` for a missing one.
pub type LeftFiles = Vec<Option<Vec<u8>>>;

/// The phrase that error messages use for collecting a file.
const COLLECTING: &str = "collecting a file";
/// Timeout for a sandbox to start or to load a file. Without control groups, another program's hundreds of processes may
/// leave the sandbox very little CPU time.
const REPLY_WITHIN: Duration = Duration::from_secs(60);
/// Timeout for a sandbox to exit before it is killed.
const END_WITHIN: Duration = Duration::from_secs(2);
/// The strategies for creating a sandbox, in order of preference. An ordinary user can sometimes create namespaces
/// where root cannot, so `Unprivileged` is tried before `WithoutUsers`.
const ATTEMPTS: [SetupStrategy; 4] = [
    SetupStrategy::Privileged,
    SetupStrategy::Unprivileged,
    SetupStrategy::WithoutUsers,
    SetupStrategy::Limits,
];

/// The configuration of a sandbox.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SandboxConfig {
    /// An executable that calls [`crate::enter_if_sandbox`] at startup, usually `/proc/self/exe`.
    pub entry: PathBuf,
    /// Files and directories that programs can read at their original absolute paths, such as the interpreter's prefix
    /// and shared libraries. Missing paths are skipped. A path must not be `/` or `/tmp`, or be in `/w`, `/z`, `/dev`
    /// or `/proc`.
    pub runtime: Vec<PathBuf>,
    /// The directories in which Python looks for modules, in order. Without namespaces, a program cannot list a directory
    /// that has hidden entries. It then finds the entries that `runtime` names through links, and `PYTHONPATH`.
    pub module_dirs: Vec<PathBuf>,
    /// The complete set of environment variables that programs get.
    pub environment: Vec<(String, String)>,
    /// Size of the scratch space (the work directory `/w` and `/tmp`) in bytes. This is also the maximum file size.
    pub scratch_bytes: u64,
    /// Maximum number of files and directories in the scratch space.
    pub scratch_inodes: u64,
    /// The CPU that programs are pinned to, or `None` to allow any CPU.
    pub cpu: Option<usize>,
    /// The network access that programs have.
    pub network: NetworkAccess,
    /// Whether programs may read the `/proc` files of their own processes. Some of those files reveal host paths.
    pub has_readable_proc: bool,
    /// The fork servers. They are only started in a sandbox with namespaces.
    pub servers: Vec<ForkServer>,
    /// Names and contents of the files that fork servers need. They are read-only in `/z`, where programs can also see
    /// them. Without namespaces, they exist only if a variable has the value `/z`, which is replaced by their directory.
    pub server_files: Vec<(String, Vec<u8>)>,
}

impl SandboxConfig {
    /// Checks the runtime paths and the names of the fork servers' files.
    fn validate(&self) -> Result<(), SandboxError> {
        let mut parents = BTreeMap::new();
        for path in &self.runtime {
            if !path.is_absolute()
                || is_reserved(path)
                || real(path, &mut parents).is_some_and(|real| is_reserved(&real))
            {
                return Err(SandboxError::Runtime(path.clone()));
            }
        }

        let mut names = BTreeSet::new();
        for (name, _) in &self.server_files {
            if !names.insert(name) || !is_plain(name.as_bytes()) {
                return Err(SandboxError::ServerFile(name.clone()));
            }
        }

        Ok(())
    }

    /// Builds the settings that a new sandbox receives in its first message.
    fn to_setup(&self, attempt: SetupStrategy, pace: u64) -> SandboxSetup {
        let server_files = self
            .server_files
            .iter()
            .map(|(name, text)| (name.clone(), text.len() as u64))
            .collect();

        SandboxSetup {
            attempt,
            cpu: self.cpu,
            pace,
            scratch_bytes: self.scratch_bytes,
            scratch_inodes: self.scratch_inodes,
            host_scratch: HostScratch::chosen().directory.clone(),
            runtime: self.runtime.clone(),
            module_dirs: self.module_dirs.clone(),
            environment: self.environment.clone(),
            network: self.network,
            has_readable_proc: self.has_readable_proc,
            servers: self.servers.clone(),
            server_files,
        }
    }
}

/// The network access that programs have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum NetworkAccess {
    /// No network access. Programs can only create connected socket pairs.
    #[default]
    None,
    /// TCP and UDP on a loopback device that is private to this sandbox. This requires a network namespace and the
    /// seccomp filter, and the sandbox fails to start if either is unavailable.
    OwnLoopback,
}

/// A program that is executed once, when a run first needs it, and then forks a process for each run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForkServer {
    /// The program and its arguments. It starts in the work directory `/w`.
    pub argv: Vec<String>,
    /// Environment variables in addition to [`SandboxConfig::environment`].
    pub environment: Vec<(String, String)>,
    /// Whether the server preloads the program.
    pub holds: ServerPreload,
}

/// Whether a fork server preloads the program before it forks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServerPreload {
    /// The server does not preload the program, so it can serve any program.
    Nothing,
    /// The server preloads the program, so each program needs a new server.
    Program,
}

/// What a run left at a path in the work directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CollectedFile {
    /// A regular file with these contents.
    Read(Vec<u8>),
    /// A regular file that exceeds the size limit.
    TooLarge,
    /// No regular file that can be read without following a link.
    Absent,
}

/// A long-lived container in which every run is a new process.
///
/// Dropping the sandbox kills and reaps all of its processes. The sandbox also shuts down when the worker exits.
pub struct Sandbox {
    channel: MessageChannel,
    supervisor: Child,
    supervisor_end: ProcessEnd,
    containment: Containment,
    buffer: Vec<u8>,
    runs: u64,
    lost: bool,
}

impl Sandbox {
    /// Creates the strongest sandbox that the host allows. [`Sandbox::containment`] describes the result.
    ///
    /// # Errors
    /// Fails if a runtime path is invalid, the `entry` executable cannot be started, or the host does not even allow
    /// resource limits.
    pub fn start(config: &SandboxConfig) -> Result<Self, SandboxError> {
        // Validate up front, so that a configuration error cannot cause a fallback to a weaker sandbox.
        config.validate()?;

        let mut refused = Vec::new();
        let mut lacks_capset = false;
        for attempt in ATTEMPTS {
            let needs_root = matches!(attempt, SetupStrategy::Privileged | SetupStrategy::WithoutUsers);
            if needs_root && !is_root() {
                continue;
            }

            let reason = match Self::attempt(config, attempt, &refused) {
                Err(SandboxError::Refused(reason)) => reason,
                Err(SandboxError::NoCapset(reason)) => {
                    lacks_capset = true;
                    reason
                }
                other => return other,
            };
            // Two strategies often fail at the same step, so deduplicate the reasons.
            if !refused.contains(&reason) {
                refused.push(reason);
            }
        }

        let reasons = refused.join("; ");
        Err(if lacks_capset {
            SandboxError::NoCapset(reasons)
        } else {
            SandboxError::Refused(reasons)
        })
    }

    /// Creates a sandbox without namespaces, so that this weaker isolation level can be tested on any host.
    ///
    /// # Errors
    /// Fails like [`Sandbox::start`].
    pub fn start_without_namespaces(config: &SandboxConfig) -> Result<Self, SandboxError> {
        Self::attempt(config, SetupStrategy::Limits, &[])
    }

    /// Returns the isolation that this sandbox provides.
    pub fn containment(&self) -> &Containment {
        &self.containment
    }

    /// The supervisor's process id on the host.
    pub fn pid(&self) -> u32 {
        self.supervisor.id()
    }

    /// Empties the scratch space and copies a program into the work directory, where programs start. Programs can read
    /// and execute the file. Any change to the file is undone before the next run.
    ///
    /// # Errors
    /// Returns [`SandboxError::Load`] if the name is not a plain file name or the scratch space is too small. Any other
    /// error makes the sandbox unusable.
    pub fn load(&mut self, name: &str, text: &[u8]) -> Result<(), SandboxError> {
        let request = InitRequest::Load {
            name: name.to_owned(),
        };
        self.put(&request, name, text, "loading a program")
    }

    /// Adds a file next to the loaded program. The file is treated like the program's own file, and stays until the
    /// next program is loaded.
    ///
    /// Add files before the first run, because a fork server that preloads the program reads the added files only once,
    /// while preloading.
    ///
    /// # Errors
    /// Returns [`SandboxError::Load`] if no program is loaded, if the name is already in use or is not a plain file
    /// name, if 16 files have already been added, or if the scratch space is too small. Any other error makes the
    /// sandbox unusable.
    pub fn add(&mut self, name: &str, text: &[u8]) -> Result<(), SandboxError> {
        let request = InitRequest::Add {
            name: name.to_owned(),
        };
        self.put(&request, name, text, "adding a file")
    }

    /// Copies a file to a relative path in the work directory, for the next run only. The program may change the file.
    /// Call this after [`Sandbox::load`] and [`Sandbox::add`], which remove placed files.
    ///
    /// # Errors
    /// Returns [`SandboxError::Load`] if the path is in use, a component is not a plain file name, or the scratch space
    /// is too small. Any other error makes the sandbox unusable.
    pub fn place(&mut self, path: &str, text: &[u8]) -> Result<(), SandboxError> {
        let request = InitRequest::Place { path: path.into() };
        self.put(&request, path, text, "placing a file")
    }

    fn put(
        &mut self,
        request: &InitRequest,
        name: &str,
        text: &[u8],
        doing: &'static str,
    ) -> Result<(), SandboxError> {
        self.track(doing, |sandbox| {
            let text = memfd::seal(text).map_err(|source| SandboxError::System(doing, source))?;
            sandbox.send(request, &[text.as_fd()], doing)?;

            match sandbox.reply(doing)?.0 {
                InitReply::Loaded => Ok(()),
                InitReply::LoadFailed { reason } => Err(SandboxError::Load {
                    name: name.to_owned(),
                    reason,
                }),
                other => Err(unexpected(doing, &other)),
            }
        })
    }

    /// Runs a program once, until its main process exits, and passes its output to the `stdout` callback as it arrives.
    ///
    /// The callback is also invoked with an empty slice every half second, so that it can stop a program that writes no
    /// output. The run leaves no processes or files behind.
    ///
    /// # Errors
    /// Returns [`SandboxError::NotStarted`] if the program could not be executed, and [`SandboxError::NotServed`] if a
    /// fork server could not run it. Any other error makes the sandbox unusable. The program's own behavior is always
    /// reported as a [`RunEnd`], never as an error.
    pub fn run(
        &mut self,
        run: &RunParameters<'_>,
        stdout: &mut dyn FnMut(&[u8]) -> RunContinuation,
    ) -> Result<RunEnd, SandboxError> {
        let begun = self.begin(run, OutputRedirects::default())?;
        Ok(self.finish(begun, stdout)?.0)
    }

    /// Like [`Sandbox::run`], but also returns what the run left at each of `paths`, up to `bytes_max` in total.
    /// Collecting a file unloads the program.
    ///
    /// # Errors
    /// Fails like [`Sandbox::run`].
    pub fn run_and_collect(
        &mut self,
        run: &RunParameters<'_>,
        paths: &[String],
        mut bytes_max: u64,
        stdout: &mut dyn FnMut(&[u8]) -> RunContinuation,
    ) -> Result<(RunEnd, Vec<CollectedFile>), SandboxError> {
        let begun = self.send_run(run, OutputRedirects::default(), paths.to_vec())?;
        let (end, _) = self.finish(begun, stdout)?;

        let mut files = Vec::new();
        for path in paths {
            let collected = self.track(COLLECTING, |sandbox| sandbox.collected(path, bytes_max + 1));
            let file = match collected {
                Ok(Some(content)) if content.len() as u64 > bytes_max => CollectedFile::TooLarge,
                Ok(Some(content)) => {
                    bytes_max -= content.len() as u64;
                    CollectedFile::Read(content)
                }
                Ok(None) | Err(SandboxError::NotCollected { .. }) => CollectedFile::Absent,
                Err(error) => return Err(error),
            };
            files.push(file);
        }

        Ok((end, files))
    }

    /// Starts a run without waiting for it, so that one thread can drive runs in two sandboxes. This is the first half
    /// of [`Sandbox::run`]. The caller may close the run's files afterwards.
    ///
    /// Only [`Sandbox::finish`] reads the output pipes. Until it is called, a program that fills a pipe will block.
    ///
    /// # Errors
    /// Any error makes the sandbox unusable.
    pub fn begin<'l>(
        &mut self,
        run: &RunParameters<'_>,
        redirects: OutputRedirects<'_, 'l>,
    ) -> Result<StartedRun<'l>, SandboxError> {
        let paths: Vec<String> = redirects.collect.iter().copied().map(str::to_owned).collect();
        self.send_run(run, redirects, paths)
    }

    /// Requests a run. The caller must read one reply for each path in `collect` after the run ends.
    fn send_run<'l>(
        &mut self,
        run: &RunParameters<'_>,
        redirects: OutputRedirects<'_, 'l>,
        collect: Vec<String>,
    ) -> Result<StartedRun<'l>, SandboxError> {
        let laps = redirects.laps;
        self.track(RUNNING, |sandbox| {
            sandbox.runs += 1;
            let seq = sandbox.runs;
            let origin = match run.start {
                ProcessStart::Execute(argv) => ProcessOrigin::Execute(argv.to_vec()),
                ProcessStart::Fork(server) => ProcessOrigin::Fork(server),
            };
            let request = InitRequest::Run {
                seq,
                limits: run.limits,
                origin,
                last_lap: laps.map(|laps| laps.last),
                collect,
            };

            let (pipes, [output, errors]) =
                pipes().map_err(|source| SandboxError::System(RUNNING, source))?;
            let mut files = vec![
                run.stdin,
                redirects.stdout.unwrap_or(output.as_fd()),
                redirects.stderr.unwrap_or(errors.as_fd()),
            ];
            if let Some(laps) = laps {
                files.push(laps.progress);
            }
            sandbox.send(&request, &files, RUNNING)?;

            let program = match run.start {
                ProcessStart::Execute(argv) => Some(argv.first().cloned().unwrap_or_default()),
                ProcessStart::Fork(_) => None,
            };
            let socket = Arc::clone(&sandbox.channel.socket);
            Ok(StartedRun {
                switch: PauseSwitch { socket, seq },
                pipes,
                program,
                limits: run.limits,
                laps,
                collect: redirects.collect,
            })
        })
    }

    /// Waits for a started run to end. This is the second half of [`Sandbox::run`]. Also returns the contents of the
    /// files named by [`OutputRedirects::collect`], with `None` for one that does not exist.
    ///
    /// # Errors
    /// Fails like [`Sandbox::run`], or with [`SandboxError::NotCollected`].
    pub fn finish(
        &mut self,
        begun: StartedRun<'_>,
        stdout: &mut dyn FnMut(&[u8]) -> RunContinuation,
    ) -> Result<(RunEnd, LeftFiles), SandboxError> {
        self.track(RUNNING, |sandbox| {
            let collect = begun.collect;
            let end = follow(&mut sandbox.channel, begun, &mut sandbox.buffer, stdout)?;

            // Every reply is read, even after an error, so that none is left for the next request.
            let replies: Vec<_> = collect
                .iter()
                .map(|name| sandbox.collected(name, u64::MAX))
                .collect();
            let files: LeftFiles = replies.into_iter().collect::<Result<_, _>>()?;
            Ok((end, files))
        })
    }

    /// Reads up to `bytes_max` of a file that the init sends after a run ends. The scratch space bounds its size.
    fn collected(&mut self, name: &str, bytes_max: u64) -> Result<Option<Vec<u8>>, SandboxError> {
        match self.reply(COLLECTING)? {
            (InitReply::Collected, mut files) => {
                let Some(file) = files.pop() else { return Ok(None) };
                let mut content = Vec::new();
                let read = File::from(file).take(bytes_max).read_to_end(&mut content);
                read.map_err(|source| SandboxError::System(COLLECTING, source))?;
                Ok(Some(content))
            }
            (InitReply::NotCollected { reason }, _) => Err(SandboxError::NotCollected {
                name: name.to_owned(),
                reason,
            }),
            (other, _) => Err(unexpected(COLLECTING, &other)),
        }
    }

    /// Tries to create a sandbox with one strategy. `refused` holds the reasons why earlier strategies failed.
    fn attempt(
        config: &SandboxConfig,
        attempt: SetupStrategy,
        refused: &[String],
    ) -> Result<Self, SandboxError> {
        let system = |source| SandboxError::System(STARTING, source);
        // Measure the CPU's speed first, because starting the sandbox adds load.
        let pace = overtime::idle_pace();

        let (socket, init_socket) = channel::pair().map_err(system)?;
        // Pass the socket as stdin. That way, the multithreaded worker runs no code between `fork` and `exec`, and the
        // new process inherits nothing else.
        let supervisor = Command::new(&config.entry)
            .arg(SANDBOX_ARGUMENT)
            .env_clear()
            .stdin(Stdio::from(init_socket))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .map_err(|source| SandboxError::Spawn(config.entry.clone(), source))?;
        let mut sandbox = Self {
            channel: MessageChannel::new(socket),
            supervisor_end: ProcessEnd::for_child(supervisor.id().cast_signed()).map_err(system)?,
            supervisor,
            containment: initial_containment(attempt),
            buffer: Vec::new(),
            runs: 0,
            lost: false,
        };

        let setup = InitRequest::Setup(config.to_setup(attempt, pace));
        let texts: Vec<&[u8]> = config
            .server_files
            .iter()
            .map(|(_, text)| text.as_slice())
            .collect();
        if texts.is_empty() {
            sandbox.send(&setup, &[], STARTING)?;
        } else {
            let texts = memfd::seal(&texts.concat()).map_err(system)?;
            sandbox.send(&setup, &[texts.as_fd()], STARTING)?;
        }

        match sandbox.reply(STARTING)?.0 {
            InitReply::Ready { layers, refusals } => {
                let refused = [refused, refusals.as_slice()].concat();
                sandbox.containment.layers = layers;
                sandbox.containment.reason = (!refused.is_empty()).then(|| refused.join("; "));
                Ok(sandbox)
            }
            InitReply::Refused { reason } => Err(SandboxError::Refused(reason)),
            InitReply::NoCapset { reason } => Err(SandboxError::NoCapset(reason)),
            other => Err(unexpected(STARTING, &other)),
        }
    }

    /// Runs `work` unless the sandbox is already unusable. Marks the sandbox as unusable if `work` fails with a fatal
    /// error.
    fn track<T>(
        &mut self,
        doing: &'static str,
        work: impl FnOnce(&mut Self) -> Result<T, SandboxError>,
    ) -> Result<T, SandboxError> {
        if self.lost {
            return Err(SandboxError::Died(doing));
        }

        let result = work(self);
        if let Err(error) = &result {
            self.lost = !error.leaves_the_sandbox_usable();
        }
        result
    }

    fn send(
        &self,
        request: &InitRequest,
        files: &[BorrowedFd<'_>],
        doing: &'static str,
    ) -> Result<(), SandboxError> {
        let bytes = channel::encode(request).map_err(|source| SandboxError::Request(doing, source))?;
        channel::send(self.channel.fd(), &bytes, files).map_err(|error| match error.kind() {
            io::ErrorKind::BrokenPipe => SandboxError::Died(doing),
            _ => SandboxError::System(doing, error),
        })
    }

    fn reply(&mut self, doing: &'static str) -> Result<(InitReply, Vec<OwnedFd>), SandboxError> {
        match wait_readable(self.channel.fd(), REPLY_WITHIN) {
            Ok(true) => receive(&mut self.channel, doing),
            Ok(false) => Err(SandboxError::TimedOut(doing, REPLY_WITHIN.as_millis())),
            Err(source) => Err(SandboxError::System(doing, source)),
        }
    }
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        // Closing the socket makes the init exit, which kills every process. The supervisor then reaps the init and
        // exits.
        let _ = rustix::net::shutdown(self.channel.fd(), rustix::net::Shutdown::Both);
        if !matches!(self.supervisor_end.wait(END_WITHIN), Ok(true)) {
            // The kernel kills the init when its parent dies.
            let _ = self.supervisor.kill();
        }
        let _ = self.supervisor.wait();
        remove_shared();
    }
}

impl std::fmt::Debug for Sandbox {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Sandbox")
            .field("pid", &self.pid())
            .field("containment", &self.containment)
            .field("runs", &self.runs)
            .field("lost", &self.lost)
            .finish_non_exhaustive()
    }
}

/// Receives the init's next reply and any attached files.
pub(crate) fn receive(
    channel: &mut MessageChannel,
    doing: &'static str,
) -> Result<(InitReply, Vec<OwnedFd>), SandboxError> {
    match channel.receive() {
        Ok(Some((InitReply::Failed { reason }, _))) => Err(SandboxError::Failed(reason)),
        Ok(Some(message)) => Ok(message),
        Ok(None) => Err(SandboxError::Died(doing)),
        Err(source) => Err(SandboxError::System(doing, source)),
    }
}

/// Builds the error for an unexpected reply.
pub(crate) fn unexpected(doing: &'static str, reply: &InitReply) -> SandboxError {
    SandboxError::UnexpectedReply(doing, format!("{reply:?}"))
}

/// Returns what is known about a sandbox's containment before its init has reported any layers.
fn initial_containment(attempt: SetupStrategy) -> Containment {
    let level = match attempt {
        SetupStrategy::Privileged | SetupStrategy::Unprivileged | SetupStrategy::WithoutUsers => {
            ContainmentLevel::Namespaces
        }
        SetupStrategy::Limits => ContainmentLevel::Limits,
    };

    let landlock_version = sys::landlock_version().unwrap_or(0);
    let host_shares_pipes = io::pipe().is_ok_and(|(_, end)| rustix::fs::fchmod(end, Mode::WOTH).is_ok());
    let host_shares_memory =
        rustix::fs::stat("/dev/shm").is_ok_and(|stat| Mode::from_raw_mode(stat.st_mode).contains(Mode::WOTH));

    Containment {
        level,
        layers: BTreeSet::new(),
        reason: None,
        landlock_version,
        host_shares_pipes,
        host_shares_memory,
    }
}

/// Returns the canonical form of `path`, or `None` if it does not exist. `parents` caches resolved directories, because
/// an interpreter has hundreds of modules in a single directory.
fn real(path: &Path, parents: &mut BTreeMap<PathBuf, Option<PathBuf>>) -> Option<PathBuf> {
    let metadata = path.symlink_metadata().ok()?;

    if !metadata.is_symlink()
        && let Some(parent) = path.parent()
        && let Some(name) = path.file_name()
    {
        let real_parent = parents
            .entry(parent.to_owned())
            .or_insert_with(|| parent.canonicalize().ok());
        return Some(real_parent.as_ref()?.join(name));
    }

    path.canonicalize().ok()
}

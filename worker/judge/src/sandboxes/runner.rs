//! Manages one sandbox for the `run` module: creates the sandbox, loads programs into it, and replaces it after a
//! failure.
//!
//! Tests implement this module's traits with fake sandboxes. This module never retries a run itself, because the `run`
//! module has to reset its output comparison before any retry.

use std::error::Error;
use std::io;
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::sync::Arc;

use roundhouse_proto::{Digest, Harness};
use roundhouse_sandbox::{
    CollectedFile, Containment, CrossedLimit, LeftFiles, NetworkAccess, OutputRedirects, ProcessStart,
    RunContinuation, RunEnd, RunLimits, RunParameters, Sandbox, SandboxConfig, SandboxError, StartedRun,
};

use crate::language::{Interpreter, MAIN_FILE, PROGRAM_FILE, SandboxContents, Toolchain};
use crate::sandboxes::isolation::isolation_of;

/// Size of the scratch space, in bytes. It holds the files that a program writes, plus two copies of the loaded files.
pub(crate) const SCRATCH_BYTES_MAX: u64 = 64 << 20;
/// The largest total size of loaded files that leaves half of the scratch space for the program. Larger files get a
/// sandbox with more scratch space.
const LOADED_BYTES_USUAL: u64 = SCRATCH_BYTES_MAX / 4;
/// Size of a compiler's scratch space, in bytes.
const COMPILER_SCRATCH_BYTES_MAX: u64 = 1 << 30;
/// Maximum number of files that a program may create.
const SCRATCH_FILES_MAX: u64 = 4096;

/// An infrastructure failure, which says nothing about the program's correctness.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct SandboxFailure(pub(crate) String);

impl From<io::Error> for SandboxFailure {
    fn from(error: io::Error) -> Self {
        Self(format!("the input could not be made ready: {error}"))
    }
}

impl From<SandboxError> for SandboxFailure {
    /// Joins the error and its sources in one line.
    fn from(error: SandboxError) -> Self {
        let sources = std::iter::successors(Some(&error as &dyn Error), |&error| error.source());
        let messages: Vec<String> = sources.map(ToString::to_string).collect();
        Self(messages.join(": "))
    }
}

/// An error that left a run without a result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RunError {
    /// The sandbox failed.
    Failed(SandboxFailure),
    /// The fork server does not support the program. The sandbox can be reused.
    NotServed(String),
    /// The program finished, but the checker or the test itself failed. The sandbox can be reused.
    Unjudged(SandboxFailure),
    /// The worker or its host ran out of something before the program reached its own limit.
    Shortage(HostResource),
}

/// Something that all sandboxes of a host share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HostResource {
    Memory,
    Processes,
    Pipes,
}

/// Builds the error for a run that got no verdict even though the sandbox is working.
pub(crate) fn unjudged(reason: String) -> RunError {
    RunError::Unjudged(SandboxFailure(reason))
}

impl From<SandboxFailure> for RunError {
    fn from(failure: SandboxFailure) -> Self {
        Self::Failed(failure)
    }
}

impl From<io::Error> for RunError {
    fn from(error: io::Error) -> Self {
        Self::Failed(error.into())
    }
}

impl From<SandboxError> for RunError {
    fn from(error: SandboxError) -> Self {
        match error {
            SandboxError::NotServed { reason } => Self::NotServed(reason),
            error => Self::Failed(error.into()),
        }
    }
}

/// The sandbox interface that the `run` module uses.
pub(crate) trait SandboxRunner: Send {
    /// Returns the sandbox's isolation.
    fn containment(&self) -> Containment;
    /// Loads a program into the sandbox.
    fn load(&mut self, program: &[u8]) -> Result<(), SandboxFailure>;
    /// Adds a file next to the program. The file remains until the next load.
    fn add(&mut self, name: &str, text: &[u8]) -> Result<(), SandboxFailure>;
    /// Adds a file for the next run only. The program may remove the file.
    fn place(&mut self, _name: &str, _text: &[u8]) -> Result<(), SandboxFailure> {
        Err(SandboxFailure("this sandbox takes no files".to_owned()))
    }
    /// Runs the loaded program.
    fn run(
        &mut self,
        run: &RunParameters<'_>,
        stdout: &mut dyn FnMut(&[u8]) -> RunContinuation,
    ) -> Result<RunEnd, RunError>;
    /// Runs the loaded program with the `given` files, and returns what it left at the `wanted` paths.
    fn run_and_collect(
        &mut self,
        _run: &RunParameters<'_>,
        _given: &[(String, Vec<u8>)],
        _wanted: &[String],
        _stdout: &mut dyn FnMut(&[u8]) -> RunContinuation,
    ) -> Result<(RunEnd, Vec<CollectedFile>), RunError> {
        Err(SandboxFailure("this sandbox takes no files".to_owned()).into())
    }
    /// Starts the loaded program without waiting for it.
    fn begin<'l>(
        &mut self,
        _run: &RunParameters<'_>,
        _redirects: OutputRedirects<'_, 'l>,
    ) -> Result<StartedRun<'l>, RunError> {
        Err(cannot_connect().into())
    }
    /// Waits until the program started by [`Self::begin`] exits, or until `is_stopped` returns `true`. Also returns the
    /// contents of the files that the program leaves behind, as named by [`OutputRedirects::collect`].
    fn finish(
        &mut self,
        _begun: StartedRun<'_>,
        _is_stopped: &dyn Fn() -> bool,
    ) -> Result<(RunEnd, LeftFiles), RunError> {
        Err(cannot_connect().into())
    }
}

fn cannot_connect() -> SandboxFailure {
    SandboxFailure("this sandbox cannot connect two programs".to_owned())
}

/// Creates sandboxes.
pub(crate) trait SandboxSource: Send + Sync {
    /// Creates a sandbox with `extra_bytes` of additional scratch space, pinned to `cpu` if that is set. The sandbox's
    /// fork servers for function tasks are configured for `harness`.
    fn start(
        &self,
        cpu: Option<usize>,
        extra_bytes: u64,
        harness: Option<&Harness>,
    ) -> Result<Box<dyn SandboxRunner>, SandboxFailure>;
}

/// Creates real sandboxes on this host.
#[derive(Debug)]
pub(crate) struct HostSandboxes {
    /// The executable for a sandbox's init process.
    pub(crate) entry: PathBuf,
    /// The kind of program that these sandboxes run.
    pub(crate) kind: SandboxKind,
}

/// The kind of program that a sandbox runs.
#[derive(Clone, Debug)]
pub(crate) enum SandboxKind {
    /// Python programs and Python checkers.
    Python(Arc<Interpreter>),
    /// A toolchain's compiler.
    Compiler(Arc<Toolchain>),
    /// Programs that a toolchain has built.
    Built(Arc<Toolchain>),
}

impl HostSandboxes {
    /// Tries again after a failed start, and returns the error if that fails too. A timeout is left out, since it shows
    /// only that the host is busy.
    pub(crate) fn lasting_error(&self) -> Option<SandboxError> {
        let (config, _) = self.config(None, None);
        let error = Sandbox::start(&config).err();
        error.filter(|error| !matches!(error, SandboxError::TimedOut(..)))
    }

    /// Returns the sandbox configuration, and the file name under which programs are loaded.
    fn config(&self, cpu: Option<usize>, harness: Option<&Harness>) -> (SandboxConfig, String) {
        let bare = |contents: SandboxContents| SandboxConfig {
            entry: self.entry.clone(),
            runtime: contents.runtime,
            module_dirs: Vec::new(),
            environment: contents.environment,
            scratch_bytes: SCRATCH_BYTES_MAX,
            scratch_inodes: SCRATCH_FILES_MAX,
            cpu,
            network: NetworkAccess::None,
            has_readable_proc: false,
            servers: Vec::new(),
            server_files: Vec::new(),
        };

        match &self.kind {
            SandboxKind::Python(interpreter) => {
                let (servers, server_files) = interpreter.servers_for(harness);
                let config = SandboxConfig {
                    module_dirs: interpreter.module_dirs.clone(),
                    network: interpreter.network,
                    // TensorFlow aborts if it cannot read its own command line.
                    has_readable_proc: interpreter.is_in_marked_environment(),
                    servers,
                    server_files,
                    ..bare(SandboxContents {
                        runtime: interpreter.runtime.clone(),
                        environment: interpreter.environment.clone(),
                    })
                };
                (config, MAIN_FILE.to_owned())
            }
            SandboxKind::Compiler(toolchain) => {
                let config = SandboxConfig {
                    scratch_bytes: COMPILER_SCRATCH_BYTES_MAX,
                    ..bare(toolchain.compiler_contents())
                };
                (config, toolchain.source_file())
            }
            SandboxKind::Built(toolchain) => (bare(toolchain.program_contents()), PROGRAM_FILE.to_owned()),
        }
    }
}

impl SandboxSource for HostSandboxes {
    fn start(
        &self,
        cpu: Option<usize>,
        extra_bytes: u64,
        harness: Option<&Harness>,
    ) -> Result<Box<dyn SandboxRunner>, SandboxFailure> {
        let (mut config, file) = self.config(cpu, harness);
        config.scratch_bytes += extra_bytes;
        let sandbox = Sandbox::start(&config)?;
        Ok(Box::new(HostSandbox { sandbox, file }))
    }
}

/// A real sandbox.
struct HostSandbox {
    sandbox: Sandbox,
    /// The name of the loaded file.
    file: String,
}

impl SandboxRunner for HostSandbox {
    fn containment(&self) -> Containment {
        self.sandbox.containment().clone()
    }

    fn load(&mut self, program: &[u8]) -> Result<(), SandboxFailure> {
        Ok(self.sandbox.load(&self.file, program)?)
    }

    fn add(&mut self, name: &str, text: &[u8]) -> Result<(), SandboxFailure> {
        Ok(self.sandbox.add(name, text)?)
    }

    fn place(&mut self, name: &str, text: &[u8]) -> Result<(), SandboxFailure> {
        Ok(self.sandbox.place(name, text)?)
    }

    fn run(
        &mut self,
        run: &RunParameters<'_>,
        stdout: &mut dyn FnMut(&[u8]) -> RunContinuation,
    ) -> Result<RunEnd, RunError> {
        reject_shortage(self.sandbox.run(run, stdout)?)
    }

    fn run_and_collect(
        &mut self,
        run: &RunParameters<'_>,
        given: &[(String, Vec<u8>)],
        wanted: &[String],
        stdout: &mut dyn FnMut(&[u8]) -> RunContinuation,
    ) -> Result<(RunEnd, Vec<CollectedFile>), RunError> {
        for (path, text) in given {
            self.sandbox.place(path, text)?;
        }

        let bytes_max = run.limits.output_bytes;
        let (end, collected) = self.sandbox.run_and_collect(run, wanted, bytes_max, stdout)?;
        Ok((reject_shortage(end)?, collected))
    }

    fn begin<'l>(
        &mut self,
        run: &RunParameters<'_>,
        redirects: OutputRedirects<'_, 'l>,
    ) -> Result<StartedRun<'l>, RunError> {
        Ok(self.sandbox.begin(run, redirects)?)
    }

    fn finish(
        &mut self,
        begun: StartedRun<'_>,
        is_stopped: &dyn Fn() -> bool,
    ) -> Result<(RunEnd, LeftFiles), RunError> {
        let (end, collected) = self.sandbox.finish(begun, &mut |_| flow(is_stopped))?;
        Ok((reject_shortage(end)?, collected))
    }
}

/// Keeps the host's shortage from becoming a verdict, whether it ended a program, a compiler, a checker or a test.
fn reject_shortage(end: RunEnd) -> Result<RunEnd, RunError> {
    match end.crossed {
        Some(CrossedLimit::HostMemory) => Err(RunError::Shortage(HostResource::Memory)),
        Some(CrossedLimit::HostProcesses) => Err(RunError::Shortage(HostResource::Processes)),
        _ => Ok(end),
    }
}

/// Returns the decision to stop a run if `is_stopped` returns `true`, and to continue it otherwise.
pub(crate) fn flow(is_stopped: &dyn Fn() -> bool) -> RunContinuation {
    if is_stopped() {
        RunContinuation::Stop
    } else {
        RunContinuation::Continue
    }
}

/// A program's contents and their digest. The digest is used to check whether the program is already loaded.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ProgramText<'a> {
    /// Digest of the bytes.
    pub(crate) digest: Digest,
    /// The program's contents.
    pub(crate) bytes: &'a [u8],
}

/// Holds at most one sandbox. The slot may be empty before its first run, and is always empty after a failure.
pub(crate) struct SandboxSlot {
    source: Arc<dyn SandboxSource>,
    cpu: Option<usize>,
    sandbox: Option<Box<dyn SandboxRunner>>,
    /// Additional scratch space beyond the default, in bytes.
    extra_bytes: u64,
    /// The first sandbox's isolation level, which is the minimum for later sandboxes.
    pub(crate) containment: Containment,
    loaded: Option<Digest>,
    /// The only harness that runs in this slot.
    harness: Option<Harness>,
}

impl SandboxSlot {
    /// Starts the first sandbox eagerly, so that a failure surfaces before any work arrives.
    pub(crate) fn start(source: Arc<dyn SandboxSource>, cpu: Option<usize>) -> Result<Self, SandboxFailure> {
        let sandbox = source.start(cpu, 0, None)?;
        Ok(Self {
            source,
            cpu,
            containment: sandbox.containment(),
            sandbox: Some(sandbox),
            extra_bytes: 0,
            loaded: None,
            harness: None,
        })
    }

    /// Creates an empty slot for sandboxes from `source`. Those sandboxes must be isolated at least as strongly as this
    /// slot's sandbox. The first one is created on demand.
    pub(crate) fn beside(&self, source: Arc<dyn SandboxSource>) -> Self {
        Self {
            source,
            cpu: self.cpu,
            containment: self.containment.clone(),
            sandbox: None,
            extra_bytes: 0,
            loaded: None,
            harness: None,
        }
    }

    /// Creates a slot for the same kind of sandbox, with fork servers configured for `harness`.
    pub(crate) fn for_harness(&self, harness: Option<&Harness>) -> Self {
        Self {
            harness: harness.cloned(),
            ..self.beside(Arc::clone(&self.source))
        }
    }

    /// Whether this slot was created for `harness`.
    pub(crate) fn is_for(&self, harness: Option<&Harness>) -> bool {
        self.harness.as_ref().map(Harness::digest) == harness.map(Harness::digest)
    }

    /// Pins subsequent runs to a CPU. If the CPU changes, the current sandbox is dropped.
    pub(crate) fn pin(&mut self, cpu: Option<usize>) {
        if self.cpu != cpu {
            self.cpu = cpu;
            self.clear();
        }
    }

    /// Calls `work` with a sandbox in which `program` is loaded. The sandbox is dropped if `work` fails.
    pub(crate) fn with_program<T>(
        &mut self,
        program: ProgramText<'_>,
        work: impl FnOnce(&mut dyn SandboxRunner) -> Result<T, RunError>,
    ) -> Result<T, RunError> {
        let mut sandbox = self.take(program.bytes.len())?;
        if self.loaded.take() != Some(program.digest) {
            sandbox.load(program.bytes)?;
        }

        let end = work(&mut *sandbox);
        if let Ok(_) | Err(RunError::NotServed(_)) = end {
            self.sandbox = Some(sandbox);
            self.loaded = Some(program.digest);
        }
        end
    }

    /// Runs a helper, such as a compiler, with additional files. The judged program has to be reloaded
    /// afterwards. A sandbox that fails is dropped.
    pub(crate) fn run_with_files(
        &mut self,
        text: &[u8],
        files: &[(&str, &[u8])],
        argv: &[String],
        limits: RunLimits,
        stdout: &mut dyn FnMut(&[u8]) -> RunContinuation,
    ) -> Result<RunEnd, RunError> {
        let empty = roundhouse_sandbox::seal(b"")?;
        let run = RunParameters {
            start: ProcessStart::Execute(argv),
            stdin: empty.as_fd(),
            limits,
        };
        self.with_loaded(text, files, |sandbox| sandbox.run(&run, stdout))
    }

    /// Loads `text` and calls [`SandboxRunner::run_and_collect`]. A sandbox that fails is dropped.
    pub(crate) fn run_and_collect(
        &mut self,
        text: &[u8],
        run: &RunParameters<'_>,
        given: &[(String, Vec<u8>)],
        wanted: &[String],
        stdout: &mut dyn FnMut(&[u8]) -> RunContinuation,
    ) -> Result<(RunEnd, Vec<CollectedFile>), RunError> {
        let given_bytes: usize = given.iter().map(|(_, text)| text.len()).sum();
        let mut sandbox = self.take(text.len() + given_bytes)?;
        self.loaded = None;
        sandbox.load(text)?;

        let end = sandbox.run_and_collect(run, given, wanted, stdout)?;
        self.sandbox = Some(sandbox);
        Ok(end)
    }

    /// Loads `text` and additional files, then calls `work` with the sandbox. The sandbox is dropped if `work` fails.
    pub(crate) fn with_loaded<T>(
        &mut self,
        text: &[u8],
        files: &[(&str, &[u8])],
        work: impl FnOnce(&mut dyn SandboxRunner) -> Result<T, RunError>,
    ) -> Result<T, RunError> {
        let files_bytes: usize = files.iter().map(|(_, text)| text.len()).sum();
        let mut sandbox = self.take(text.len() + files_bytes)?;
        self.loaded = None;
        sandbox.load(text)?;
        for (name, text) in files {
            sandbox.add(name, text)?;
        }

        let end = work(&mut *sandbox)?;
        self.sandbox = Some(sandbox);
        Ok(end)
    }

    /// Returns a sandbox with enough scratch space for `loaded_bytes`. The sandbox is removed from the slot, so that it
    /// is dropped if the caller returns early.
    fn take(&mut self, loaded_bytes: usize) -> Result<Box<dyn SandboxRunner>, SandboxFailure> {
        let extra_bytes = match loaded_bytes as u64 {
            ..=LOADED_BYTES_USUAL => 0,
            // Round up, so that files of similar sizes can reuse the same sandbox.
            bytes => 2 * bytes.next_power_of_two(),
        };
        if self.extra_bytes != extra_bytes {
            self.extra_bytes = extra_bytes;
            self.clear();
        }

        match self.sandbox.take() {
            Some(sandbox) => Ok(sandbox),
            None => self.replace(),
        }
    }

    /// Drops the sandbox.
    pub(crate) fn clear(&mut self) {
        self.sandbox = None;
        self.loaded = None;
    }

    fn replace(&mut self) -> Result<Box<dyn SandboxRunner>, SandboxFailure> {
        self.loaded = None;
        let sandbox = self
            .source
            .start(self.cpu, self.extra_bytes, self.harness.as_ref())?;

        let found = isolation_of(&sandbox.containment());
        let expected = isolation_of(&self.containment);
        if found < expected {
            // The user accepted the isolation that this worker started with, so refuse anything weaker.
            return Err(SandboxFailure(format!(
                "a new sandbox has isolation `{found}`, the first one had `{expected}`: refused"
            )));
        }

        Ok(sandbox)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use roundhouse_proto::Isolation;
    use roundhouse_sandbox::ContainmentLevel;

    use super::*;

    /// A sandbox factory whose first sandbox is more strongly isolated than all later ones.
    #[derive(Default)]
    struct WeakeningSource {
        is_weak: AtomicBool,
    }

    /// A stub sandbox that reports no layers. Its isolation level is `partial` if it claims to have namespaces, and
    /// `none` otherwise.
    struct StubRunner(ContainmentLevel);

    impl SandboxSource for WeakeningSource {
        fn start(
            &self,
            _cpu: Option<usize>,
            _extra_bytes: u64,
            _harness: Option<&Harness>,
        ) -> Result<Box<dyn SandboxRunner>, SandboxFailure> {
            let level = match self.is_weak.swap(true, Ordering::SeqCst) {
                false => ContainmentLevel::Namespaces,
                true => ContainmentLevel::Limits,
            };
            Ok(Box::new(StubRunner(level)))
        }
    }

    impl SandboxRunner for StubRunner {
        fn containment(&self) -> Containment {
            Containment {
                level: self.0,
                layers: [].into(),
                reason: None,
                landlock_version: 0,
                host_shares_pipes: true,
                host_shares_memory: true,
            }
        }

        fn load(&mut self, _program: &[u8]) -> Result<(), SandboxFailure> {
            Err(SandboxFailure("nothing is ever loaded here".to_owned()))
        }

        fn add(&mut self, _name: &str, _text: &[u8]) -> Result<(), SandboxFailure> {
            Err(SandboxFailure("nothing is ever added here".to_owned()))
        }

        fn run(
            &mut self,
            _run: &RunParameters<'_>,
            _stdout: &mut dyn FnMut(&[u8]) -> RunContinuation,
        ) -> Result<RunEnd, RunError> {
            Err(SandboxFailure("nothing ever runs here".to_owned()).into())
        }
    }

    #[test]
    fn weaker_replacement_sandbox_is_refused() {
        let mut slot =
            SandboxSlot::start(Arc::<WeakeningSource>::default(), None).expect("the first sandbox exists");
        slot.clear();
        let refused = slot.replace().err().map(|failure| failure.to_string());
        let expected = "a new sandbox has isolation `none`, the first one had `partial`: refused";
        assert_eq!(refused.as_deref(), Some(expected));
        assert_eq!(isolation_of(&slot.containment), Isolation::Partial);
    }
}

//! Builds programs in compiled languages. Each program is built once, in a sandbox that has the compiler and its own
//! limits.
//!
//! Builds are cached by language, source and files, because the compiler's flags and version do not change during a
//! worker's lifetime. Compile errors are cached too, with the compiler's message.

use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;
use roundhouse_proto::lru_cache::LruCache;
use roundhouse_proto::{Digest, Language, Limits};
use roundhouse_sandbox as sandbox;
use roundhouse_sandbox::{CrossedLimit, ProcessTermination, RunContinuation, RunEnd, RunLimits};

use super::linked::{LinkedProgram, PACKAGE_AT_FAULT, package_fault};
use crate::language::JoinedSource;
use crate::output::function;
use crate::output::joined::ProofSearch;
use crate::output::verdict::OutputMatch;
use crate::sandboxes::files::ProgramFiles;
use crate::sandboxes::runner::{ProgramText, RunError, SandboxSlot, flow, unjudged};
use crate::sandboxes::{ThreadSandboxes, ToolchainSandboxes};

/// CPU time limit for a compiler, in milliseconds.
const CPU_MS: u64 = 30_000;
/// Memory limit for a compiler, including the files that it writes.
const MEMORY_BYTES: u64 = 2 << 30;
/// The maximum size of a built program, which includes every statically initialised array.
const PROGRAM_BYTES: u64 = 256 << 20;
/// Maximum number of processes and threads for a compiler.
const PROCESSES: u32 = 128;
/// Maximum total size of the cached builds, in bytes.
const BUILDS_BYTES_MAX: usize = 2 * PROGRAM_BYTES as usize;
/// Maximum number of cached builds.
const BUILDS_MAX: usize = 4096;

/// The result of compiling a program.
#[derive(Debug)]
pub(crate) enum BuildOutcome {
    /// A runnable program.
    Program {
        /// Digest of the bytes.
        digest: Digest,
        /// The contents of the program file.
        bytes: Vec<u8>,
    },
    /// The program does not compile. Contains the compiler's result, with its message in stderr.
    Refused(RunEnd),
}

/// The source to build.
#[derive(Clone, Copy, Debug)]
pub(crate) enum BuildSource<'a> {
    /// A standalone program.
    Whole(ProgramText<'a>),
    /// A checker or an interactor.
    Checker(ProgramText<'a>),
    /// A standalone program whose syntax is only checked.
    Syntax(ProgramText<'a>),
    /// A program with files that the compiler may read, such as headers.
    WithFiles(ProgramText<'a>, &'a ProgramFiles),
    /// A program of several files.
    Linked(&'a LinkedProgram),
    /// A program that shares one source file with its test.
    Joined {
        /// The program.
        program: &'a [u8],
        /// The test, with its setup.
        test: &'a [u8],
    },
}

impl BuildSource<'_> {
    fn digests(self) -> (Digest, Option<Digest>) {
        match self {
            Self::Whole(text) => (text.digest, None),
            Self::Checker(text) => (text.digest, Some(Digest::compute(b"checker"))),
            Self::Syntax(text) => (text.digest, Some(Digest::compute(b"syntax"))),
            Self::WithFiles(text, files) => (text.digest, Some(files.digest())),
            Self::Linked(linked) => (linked.digest, None),
            Self::Joined { program, test } => {
                (Digest::compute(function::token(program, test).as_bytes()), None)
            }
        }
    }
}

/// An LRU cache of builds.
#[derive(Debug)]
pub(crate) struct BuildCache(Mutex<LruCache<BuildKey, Arc<BuildOutcome>>>);

/// A toolchain's key and the digests of a source and its files.
type BuildKey = ((Language, bool), (Digest, Option<Digest>));

impl Default for BuildCache {
    fn default() -> Self {
        Self(Mutex::new(LruCache::bounded(BUILDS_BYTES_MAX, BUILDS_MAX)))
    }
}

impl BuildCache {
    /// Returns the cached build of `source`, or builds it. The compiler is stopped when `is_stopped` returns `true`.
    ///
    /// # Errors
    /// Returns an error if the sandbox fails or the host kills the compiler.
    pub(crate) fn get(
        &self,
        sandboxes: &mut ThreadSandboxes,
        tools: &ToolchainSandboxes,
        source: BuildSource<'_>,
        is_stopped: &dyn Fn() -> bool,
    ) -> Result<Arc<BuildOutcome>, RunError> {
        let key = (tools.toolchain.key(), source.digests());
        if let Some(build) = self.0.lock().find(key) {
            return Ok(build);
        }

        let build = Arc::new(build(sandboxes, tools, source, is_stopped)?);
        let bytes = match &*build {
            BuildOutcome::Program { bytes, .. } => bytes.len(),
            BuildOutcome::Refused(end) => end.stderr_tail.len(),
        };
        self.0.lock().insert(key, Arc::clone(&build), bytes);

        Ok(build)
    }
}

/// Checks that a toolchain can build and run its language's example program, unless the toolchain has already passed
/// this check. A broken toolchain makes every program fail, and those failures must not count as verdicts.
///
/// # Errors
/// Returns an error if the example does not build or run.
pub(crate) fn verify_toolchain(
    sandboxes: &mut ThreadSandboxes,
    tools: &ToolchainSandboxes,
    is_stopped: &dyn Fn() -> bool,
) -> Result<(), RunError> {
    if tools.is_proven.load(Ordering::Relaxed) {
        return Ok(());
    }

    let toolchain = &tools.toolchain;
    let (example, mut search) = match toolchain.joined_example() {
        Some(test) => {
            let program = b"";
            let test = test.as_bytes();
            let search = ProofSearch::new(&function::token(program, test), 0);
            (BuildSource::Joined { program, test }, Some(search))
        }
        None => {
            let bytes = toolchain.language().definition().example.as_bytes();
            let digest = Digest::compute(bytes);
            (BuildSource::Whole(ProgramText { digest, bytes }), None)
        }
    };

    let end = match build(sandboxes, tools, example, is_stopped)? {
        BuildOutcome::Refused(end) => end,
        BuildOutcome::Program { bytes, .. } => {
            let argv = toolchain.run_argv(&Limits::default(), &[]);
            let mut consume = |chunk: &[u8]| {
                if let Some(search) = &mut search {
                    search.feed(chunk);
                }
                RunContinuation::Continue
            };
            let slot = sandboxes.programs(tools);
            slot.run_with_files(&bytes, &[], &argv, limits(), &mut consume)?
        }
    };

    let lacks_proof = search.is_some_and(|search| search.finish().0 != OutputMatch::Agrees);
    if end.crossed.is_some() || end.ended != ProcessTermination::Exit(0) || lacks_proof {
        return Err(unjudged(format!(
            "{} does not work in the sandbox of this worker, where a correct program fails: {}",
            toolchain.name(),
            String::from_utf8_lossy(&end.stderr_tail).trim_end()
        )));
    }

    tools.is_proven.store(true, Ordering::Relaxed);
    Ok(())
}

fn build(
    sandboxes: &mut ThreadSandboxes,
    tools: &ToolchainSandboxes,
    source: BuildSource<'_>,
    is_stopped: &dyn Fn() -> bool,
) -> Result<BuildOutcome, RunError> {
    let mut bytes = Vec::new();
    let mut keep = |chunk: &[u8]| {
        bytes.extend_from_slice(chunk);
        flow(is_stopped)
    };
    let mut compile = |argv: &[String], text: &[u8], files: &[(&str, &[u8])]| {
        sandboxes
            .compiler(tools)
            .run_with_files(text, files, argv, limits(), &mut keep)
    };

    let end = match source {
        BuildSource::Whole(text)
        | BuildSource::Checker(text)
        | BuildSource::Syntax(text)
        | BuildSource::WithFiles(text, _) => {
            let argv = if let BuildSource::Checker(_) = source {
                tools.toolchain.checker_compile_argv(text.bytes)
            } else if let BuildSource::Syntax(_) = source {
                tools.toolchain.syntax_check_argv(text.bytes)
            } else {
                tools.toolchain.compile_argv(text.bytes)
            };
            let Some(argv) = argv else {
                return Ok(BuildOutcome::Program {
                    digest: text.digest,
                    bytes: text.bytes.to_vec(),
                });
            };

            if let BuildSource::WithFiles(_, files) = source {
                compile_with_files(sandboxes.compiler(tools), &argv, text.bytes, files, &mut keep)?
            } else {
                compile(&argv, text.bytes, &[])?
            }
        }
        BuildSource::Linked(linked) => {
            let slot = sandboxes.compiler(tools);
            let end = compile_with_files(slot, &linked.build_argv, &linked.script, &linked.files, &mut keep)?;
            if end.crossed.is_none() && end.ended == ProcessTermination::Exit(PACKAGE_AT_FAULT) {
                return Err(package_fault(&String::from_utf8_lossy(&end.stderr_tail)));
            }
            end
        }
        BuildSource::Joined { program, test } => {
            let token = function::token(program, test);
            let joined = tools.toolchain.join(program, test, &token);
            let JoinedSource { argv, text, parts } = joined.map_err(|error| unjudged(error.to_string()))?;
            let files = parts.each_ref().map(|(name, part)| (*name, &part[..]));
            compile(&argv, &text, &files)?
        }
    };

    build_outcome(end, bytes).map_err(unjudged)
}

fn compile_with_files(
    slot: &mut SandboxSlot,
    argv: &[String],
    text: &[u8],
    files: &ProgramFiles,
    stdout: &mut dyn FnMut(&[u8]) -> RunContinuation,
) -> Result<RunEnd, RunError> {
    let empty = sandbox::seal(b"")?;
    let run = sandbox::RunParameters {
        start: sandbox::ProcessStart::Execute(argv),
        stdin: empty.as_fd(),
        limits: limits(),
    };

    let (end, _) = slot.run_and_collect(text, &run, &files.given, &[], stdout)?;
    Ok(end)
}

fn limits() -> RunLimits {
    RunLimits {
        cpu_ms: CPU_MS,
        overtime: sandbox::OvertimePolicy::None,
        wall_ms: Limits::wall_for_cpu_ms(CPU_MS),
        memory_bytes: MEMORY_BYTES,
        output_bytes: PROGRAM_BYTES,
        processes: PROCESSES,
    }
}

/// Derives a build's outcome from the compiler's result. `bytes` is the compiler's stdout.
///
/// # Errors
/// Returns an error message if the host was too slow or ran out of memory, if the program is too large for this judge,
/// or if the caller stopped the compiler.
fn build_outcome(end: RunEnd, bytes: Vec<u8>) -> Result<BuildOutcome, String> {
    let too_much = |what: String| {
        let stderr_tail = format!("the compiler {what}\n").into_bytes();
        Ok(BuildOutcome::Refused(RunEnd { stderr_tail, ..end }))
    };

    match (end.crossed, end.ended) {
        (None, ProcessTermination::Exit(0)) => Ok(BuildOutcome::Program {
            digest: Digest::compute(&bytes),
            bytes,
        }),
        (Some(CrossedLimit::Overtime | CrossedLimit::Cpu), _) => {
            too_much(format!("took more than {} s of CPU time", CPU_MS / 1000))
        }
        (Some(CrossedLimit::Memory), _) => {
            too_much(format!("took more than {} MiB of memory", MEMORY_BYTES >> 20))
        }
        (Some(CrossedLimit::Output), _) => Err(format!(
            "the program compiles, but this judge cannot run programs of more than {} MiB",
            PROGRAM_BYTES >> 20
        )),
        (Some(CrossedLimit::Wall | CrossedLimit::Starved), _) => {
            Err("the compiler did not end in time".to_owned())
        }
        (
            Some(
                CrossedLimit::Stopped
                | CrossedLimit::HostMemory
                | CrossedLimit::HostProcesses
                | CrossedLimit::Processes,
            ),
            _,
        ) => Err("the compiler was stopped".to_owned()),
        (None, ProcessTermination::Signal(signal)) => Err(format!("signal {signal} ended the compiler")),
        (None, ProcessTermination::Exit(_)) if was_killed(&end.stderr_tail) => {
            Err("the host killed the compiler".to_owned())
        }
        (None, ProcessTermination::Exit(status)) if end.stderr_tail.is_empty() => {
            Err(format!("the compiler ended with status {status} and no message"))
        }
        (None, ProcessTermination::Exit(_)) => Ok(BuildOutcome::Refused(end)),
    }
}

/// Whether GCC reports that one of its subprocesses was killed, typically by the host's OOM killer.
fn was_killed(stderr: &[u8]) -> bool {
    String::from_utf8_lossy(stderr).contains("Killed signal terminated program")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::fake::ended;

    #[test]
    fn host_failures_are_not_compile_errors() {
        let end = |crossed, ended_by, stderr: &str| RunEnd {
            crossed,
            stderr_tail: stderr.as_bytes().to_vec(),
            ..ended(ended_by)
        };
        let is_of_program = |end: &RunEnd| match build_outcome(end.clone(), Vec::new()) {
            Ok(BuildOutcome::Program { .. }) => None,
            Ok(BuildOutcome::Refused(_)) => Some(true),
            Err(_) => Some(false),
        };
        let killed = "g++: fatal error: Killed signal terminated program cc1plus\n";
        for (end, expected) in [
            (end(None, ProcessTermination::Exit(0), "a warning"), None),
            (
                end(None, ProcessTermination::Exit(1), "main.cpp:1:1: error"),
                Some(true),
            ),
            (
                end(Some(CrossedLimit::Cpu), ProcessTermination::Signal(9), ""),
                Some(true),
            ),
            (
                end(Some(CrossedLimit::Memory), ProcessTermination::Exit(1), killed),
                Some(true),
            ),
            (end(None, ProcessTermination::Exit(1), killed), Some(false)),
            (end(None, ProcessTermination::Exit(2), ""), Some(false)),
            (
                end(Some(CrossedLimit::Wall), ProcessTermination::Signal(9), ""),
                Some(false),
            ),
            (
                end(Some(CrossedLimit::Starved), ProcessTermination::Signal(9), ""),
                Some(false),
            ),
            (
                end(Some(CrossedLimit::Output), ProcessTermination::Signal(9), ""),
                Some(false),
            ),
            (end(None, ProcessTermination::Signal(9), ""), Some(false)),
        ] {
            assert_eq!(is_of_program(&end), expected, "{end:?}");
        }
    }
}

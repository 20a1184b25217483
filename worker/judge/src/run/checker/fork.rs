//! Decides whether a Python checker is forked, and compiles it once for all tests.
//!
//! The bytecode comes from a process in the checker's sandbox that only compiles. The worker keeps the bytecode and
//! hands it to each forked process, so no run of a checker can change what a later run executes.

use std::sync::Arc;

use parking_lot::Mutex;
use roundhouse_proto::lru_cache::LruCache;
use roundhouse_proto::{Digest, StartMode};
use roundhouse_sandbox::{ContainmentLevel, ProcessTermination, RunContinuation};

use super::limits;
use crate::language::Interpreter;
use crate::language::checkers::{self, CheckerFork, CompiledChecker};
use crate::run::JudgeTask;
use crate::sandboxes::ThreadSandboxes;
use crate::sandboxes::runner::{ProgramText, RunError};

/// Maximum total size of the cached bytecode, in bytes.
const BYTES_MAX: usize = 16 << 20;
/// Maximum number of checkers in the cache.
const CHECKERS_MAX: usize = 4096;

/// The Python checkers that this worker has compiled, by the digest of their source.
pub(crate) struct CheckerCache(Mutex<LruCache<Digest, Arc<CompiledChecker>>>);

impl Default for CheckerCache {
    fn default() -> Self {
        Self(Mutex::new(LruCache::bounded(BYTES_MAX, CHECKERS_MAX)))
    }
}

/// Returns how to fork a checker, or `None` if it needs a fresh interpreter.
///
/// # Errors
/// Returns an error if the sandbox fails.
pub(super) fn prepare(
    judge: &JudgeTask<'_>,
    checker: ProgramText<'_>,
    arguments: &[&str],
    sandboxes: &mut ThreadSandboxes,
) -> Result<Option<CheckerFork>, RunError> {
    let interpreter = &judge.resources.interpreter;
    let asked = judge.work.execution.start;
    let has_namespaces = sandboxes.python.containment.level == ContainmentLevel::Namespaces;
    if asked == StartMode::Fresh || interpreter.servers.is_empty() || !has_namespaces {
        return Ok(None);
    }

    let CheckerCache(cache) = &judge.resources.checkers;
    if let Some(compiled) = cache.lock().find(checker.digest) {
        return Ok(compiled.fork(asked, arguments));
    }

    let bytecode = compile(interpreter, checker.bytes, sandboxes)?;
    let bytes = bytecode.len();
    let compiled = Arc::new(CompiledChecker::new(checker.bytes, bytecode));
    cache.lock().insert(checker.digest, Arc::clone(&compiled), bytes);
    Ok(compiled.fork(asked, arguments))
}

/// Returns a checker's bytecode, or nothing if every run has to compile the source.
fn compile(
    interpreter: &Interpreter,
    source: &[u8],
    sandboxes: &mut ThreadSandboxes,
) -> Result<Vec<u8>, RunError> {
    let argv = checkers::compile_argv(&interpreter.executable.to_string_lossy());
    let mut bytecode = Vec::new();
    let mut keep = |chunk: &[u8]| {
        bytecode.extend_from_slice(chunk);
        RunContinuation::Continue
    };
    let end = sandboxes.with_checker(None, |slot, _| {
        slot.run_with_files(source, &[], &argv, limits(), &mut keep)
    })?;

    // The compiler's errors and warnings are part of the checker's message, so each run has to repeat them.
    let has_succeeded = end.crossed.is_none() && end.ended == ProcessTermination::Exit(0);
    if !has_succeeded || !end.stderr_tail.is_empty() {
        return Ok(Vec::new());
    }
    Ok(bytecode)
}

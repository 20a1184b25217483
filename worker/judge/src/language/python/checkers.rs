//! How a Python checker starts: in a fresh interpreter, or in a process that `checker_server.py` forks.
//!
//! Both run the checker with `checker_run.py`, at the same depth of the stack. A fork server has more privileges than a
//! checker, so it reads neither a checker nor a test, and can serve all checkers.
//!
//! In the fast start mode, a process skips finalisation if that would have no effect. It also comes from a server that
//! has imported [`IMPORTS`], unless the checker might notice that. In the natural mode, it does neither.

use roundhouse_proto::StartMode;

use super::servers::{DIRECTORY, PLAIN_CHECKER, PRELOADED_CHECKER};
use super::start::{fastest_for_checker, may_notice_imports};
use crate::language::MAIN_FILE;

/// The file in which a forked process finds its [`CheckerFork::call`].
pub(crate) const CALL_FILE: &str = "checker-call";

/// Defines the function `run`, which runs the checker.
const RUN: &str = include_str!("checker_run.py");
/// A script that prints the bytecode of the loaded checker.
const COMPILE: &str = include_str!("checker_compile.py");
/// Modules that many checkers import. Importing them prints nothing, starts nothing, and creates no state that must
/// differ between forks. The list is short, because a larger server takes longer to fork.
pub(super) const IMPORTS: &str =
    "__future__ bisect collections functools heapq itertools math re string typing";

/// A checker that is ready to be forked for many tests.
#[derive(Debug)]
pub(crate) struct CompiledChecker {
    /// The fastest start mode that the checker cannot tell from a fresh start.
    fastest: StartMode,
    may_notice_imports: bool,
    /// Empty if every process has to compile the source.
    bytecode: Vec<u8>,
}

/// What a sandbox needs to fork a checker.
pub(crate) struct CheckerFork {
    /// The index of the fork server.
    pub(crate) server: usize,
    /// The length of some words, the words themselves separated by NUL, and the bytecode. The words are the start mode
    /// and the command line.
    pub(crate) call: Vec<u8>,
}

impl CompiledChecker {
    /// `bytecode` is the output of [`compile_argv`].
    pub(crate) fn new(source: &[u8], bytecode: Vec<u8>) -> Self {
        Self {
            fastest: fastest_for_checker(source),
            may_notice_imports: may_notice_imports(source),
            bytecode,
        }
    }

    /// Returns how to fork the checker in a mode no faster than `asked`, or `None` if it needs a fresh interpreter.
    pub(crate) fn fork(&self, asked: StartMode, arguments: &[&str]) -> Option<CheckerFork> {
        let mode = asked.max(self.fastest);
        let server = match mode {
            StartMode::Fast if !self.may_notice_imports => PRELOADED_CHECKER,
            StartMode::Fast | StartMode::Natural => PLAIN_CHECKER,
            StartMode::Fresh => return None,
        };

        let mode = mode.to_string();
        let words = [&[&mode, MAIN_FILE], arguments].concat().join("\0");
        let length = words.len() as u64;
        let call = [&length.to_le_bytes(), words.as_bytes(), &self.bytecode].concat();
        Some(CheckerFork { server, call })
    }
}

/// Returns the command that runs the loaded checker or interactor in a fresh interpreter.
pub(crate) fn fresh_argv(executable: &str, arguments: &[&str]) -> Vec<String> {
    let script = format!("{RUN}\nrun(__import__('sys'))");
    let fixed = [executable, "-c", &script, MAIN_FILE];
    let words = fixed.iter().chain(arguments);
    words.copied().map(str::to_owned).collect()
}

/// Returns the command that prints the loaded checker's bytecode. It prints nothing if the bytecode must not be reused.
pub(crate) fn compile_argv(executable: &str) -> Vec<String> {
    [executable, "-c", COMPILE].map(str::to_owned).to_vec()
}

/// Returns the command line of a fork server that imports the modules in `imports`, which are separated by spaces.
pub(super) fn server_argv(executable: &str, imports: &str) -> Vec<String> {
    // The checker runs in this script's module, so the script leaves no names there.
    let script = format!(
        "{RUN}
__import__('sys').path[0] = '{DIRECTORY}'
with __import__('checker_server').Fork() as code:
    run(__import__('sys'), globals().pop('code'))"
    );

    [executable, "-c", &script, CALL_FILE, imports]
        .map(str::to_owned)
        .to_vec()
}

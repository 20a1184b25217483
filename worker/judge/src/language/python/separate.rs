//! The two interpreters for a function task whose tests run in a separate process. One runs the program and the other
//! runs the tests.
//!
//! The interpreters' code is in `separate/`. There, `side.py` defines the messages between them, `values.py` encodes
//! results, `shared.py` keeps the objects that both refer to in step, and `stand_ins.py` represents results that cannot
//! be copied. Each interpreter is either forked from a server that has compiled its harness, or started as a fresh
//! process.
//!
//! For a problem with several programs, a fork that runs nothing else compiles the tests once (`code_cache.py`). The
//! tests write their progress to a journal, from which the sandbox of the program learns when the limits of the next
//! test begin. So the worker does no work for each test.

use roundhouse_proto::Harness;

use super::drivers::{preloaded, preloaded_for_tests};
use super::servers::{PROGRAM_SIDE, TESTS_SIDE};

const VALUES: (&str, &str) = ("values.py", include_str!("separate/values.py"));
const SIDE: (&str, &str) = ("side.py", include_str!("separate/side.py"));
const SHARED: (&str, &str) = ("shared.py", include_str!("separate/shared.py"));
const PROGRAM: (&str, &str) = ("program_side.py", include_str!("separate/program_side.py"));
const FAILURE: (&str, &str) = ("failure.py", include_str!("separate/failure.py"));
const STAND_INS: (&str, &str) = ("stand_ins.py", include_str!("separate/stand_ins.py"));
const DECODER: (&str, &str) = ("decoder.py", include_str!("separate/decoder.py"));
const CALLS: (&str, &str) = ("calls.py", include_str!("separate/calls.py"));
const CODE_CACHE: (&str, &str) = ("code_cache.py", include_str!("separate/code_cache.py"));
const TESTS: (&str, &str) = ("tests_side.py", include_str!("separate/tests_side.py"));
/// The names and sources of the Python modules for the program's process and the test process. The fork server files
/// include their compiled code.
pub(super) const FILES: [(&str, &str); 10] = [
    SIDE, SHARED, VALUES, PROGRAM, STAND_INS, DECODER, FAILURE, CALLS, CODE_CACHE, TESTS,
];

/// A script that executes the modules in its arguments and then runs what the last module's `main` returns. Each
/// module is passed as a name and a source. For a fork server, the sources are empty and the script reads compiled files instead. A
/// fork server outlives the program, so it must not import anything from the program's directory.
const START: &str = r#"
import marshal, os, sys
del sys.path[0]
_, imports, *modules = sys.argv
for file, source in zip(modules[::2], modules[1::2]):
    if source:
        code = compile(source, "<roundhouse %s>" % file, "exec")
    else:
        with open("%s/%sc" % (os.environ["ROUNDHOUSE_ZYGOTE"], file), "rb") as opened:
            code = marshal.loads(opened.read()[16:])
    module = sys.modules[file[:-3]] = type(sys)(file[:-3])
    exec(code, vars(module))
module.main(imports)()
"#;

/// One of the two processes of a function task whose tests run separately from the program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TaskSide {
    /// Runs the program, and receives only the call arguments.
    Program,
    /// Runs the tests. Only this process reports their outcomes.
    Tests,
}

impl TaskSide {
    /// Returns the index of the fork server for this side (program or tests).
    pub(crate) fn server(self) -> usize {
        match self {
            Self::Program => PROGRAM_SIDE,
            Self::Tests => TESTS_SIDE,
        }
    }

    /// Returns the command line for a fresh process. The sources are passed inline, because only CPython has the
    /// server files.
    pub(crate) fn fresh_argv(self, executable: &str) -> Vec<String> {
        let modules = self.modules().iter().flat_map(|(file, source)| [*file, source]);
        let words = [executable, "-c", START, ""].into_iter().chain(modules);
        words.map(str::to_owned).collect()
    }

    /// Returns the command line of the fork server for this side (program or tests).
    pub(super) fn server_argv(self, executable: &str, harness: Option<&Harness>) -> Vec<String> {
        let imports = match self {
            Self::Program => preloaded(harness),
            Self::Tests => preloaded_for_tests(harness),
        };
        let modules = self.modules().iter().flat_map(|(file, _)| [*file, ""]);
        let words = [executable, "-c", START, &imports].into_iter().chain(modules);
        words.map(str::to_owned).collect()
    }

    fn modules(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Program => &[SIDE, SHARED, VALUES, PROGRAM],
            Self::Tests => &[
                SIDE, SHARED, FAILURE, STAND_INS, DECODER, CALLS, CODE_CACHE, TESTS,
            ],
        }
    }
}

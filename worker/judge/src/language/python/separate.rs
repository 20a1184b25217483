//! The two interpreters of a separate function task: one holds the program, and the other its tests.
//!
//! Their code is in `separate/`: `side.py` has the messages between them, and `values.py` the form of a result. Like
//! a driver, each is forked from a server that has compiled its harness, or is a fresh process.

use roundhouse_proto::Harness;

use super::drivers::{IMPORTS, imports_of};
use super::servers::{PROGRAM_SIDE, TESTS_SIDE};

const VALUES: (&str, &str) = ("values.py", include_str!("separate/values.py"));
const SIDE: (&str, &str) = ("side.py", include_str!("separate/side.py"));
const PROGRAM: (&str, &str) = ("program_side.py", include_str!("separate/program_side.py"));
const FAILURE: (&str, &str) = ("failure.py", include_str!("separate/failure.py"));
const CALLS: (&str, &str) = ("calls.py", include_str!("separate/calls.py"));
const TESTS: (&str, &str) = ("tests_side.py", include_str!("separate/tests_side.py"));
/// Names and sources of their modules, which are among the files of the fork servers.
pub(super) const FILES: [(&str, &str); 6] = [VALUES, SIDE, PROGRAM, FAILURE, CALLS, TESTS];

/// Runs the modules in its arguments, and then `main` of the last one. Each is a name and a source, which is empty for a
/// server. A server outlives the program, so it must import nothing from the program's directory.
const START: &str = r#"
import os, sys
del sys.path[0]
_, imports, *modules = sys.argv
for file, source in zip(modules[::2], modules[1::2]):
    if not source:
        with open(os.environ["ROUNDHOUSE_ZYGOTE"] + "/" + file, "rb") as opened:
            source = opened.read()
    module = sys.modules[file[:-3]] = type(sys)(file[:-3])
    exec(compile(source, "<roundhouse %s>" % file, "exec"), vars(module))
module.main(imports)
"#;

/// One of the two processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    /// It holds the program, and receives only the arguments of calls.
    Program,
    /// It holds the tests, and alone reports their outcomes.
    Tests,
}

impl Side {
    /// The index of its fork server.
    pub(crate) fn server(self) -> usize {
        match self {
            Self::Program => PROGRAM_SIDE,
            Self::Tests => TESTS_SIDE,
        }
    }

    /// The arguments of a fresh process. It needs no file, since a sandbox without namespaces has none of the servers'.
    pub(crate) fn fresh_argv(self, executable: &str) -> Vec<String> {
        let modules = self.modules().iter().flat_map(|(file, source)| [*file, source]);
        let words = [executable, "-c", START, ""].into_iter().chain(modules);
        words.map(str::to_owned).collect()
    }

    /// The arguments of its fork server.
    pub(super) fn server_argv(self, executable: &str, harness: Option<&Harness>) -> Vec<String> {
        let imports = match self {
            Self::Program => format!("{IMPORTS} {}", imports_of(harness)),
            Self::Tests => format!("math {}", imports_of(harness)),
        };
        let modules = self.modules().iter().flat_map(|(file, _)| [*file, ""]);
        let words = [executable, "-c", START, &imports].into_iter().chain(modules);
        words.map(str::to_owned).collect()
    }

    fn modules(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Program => &[VALUES, SIDE, PROGRAM],
            Self::Tests => &[VALUES, SIDE, FAILURE, CALLS, TESTS],
        }
    }
}

//! The fork servers of CPython: their files, and how they start.
//!
//! A server is an interpreter that has started, reports that on file 3, and forks a process for every run (`zygote.py`
//! has the protocol). The two differ in where they wait:
//!
//! ```text
//! python3 main.py   site ──► [sitecustomize.py waits here] ──► reads, compiles, runs main.py ──► finalises
//! python3 fast.py   site ──► fast.py: reads, compiles, imports ──► [waits here] ──► runs main.py ──► flushes, leaves
//! ```
//!
//! A program could distinguish the second one from a fresh start by one more frame at the bottom of the stack (the
//! recursion limit is raised by one), by objects that are not finalised at exit, and by modules that were imported
//! before the fork. `start.rs` excludes programs that might notice.
//!
//! Function tasks have servers of their own: see `drivers.rs` and `separate.rs`.

use std::path::Path;

use roundhouse_proto::Harness;
use roundhouse_sandbox::{ForkServer, Holds};

use super::drivers::{self, Imports};
use super::separate::{self, Side};
use crate::language::MAIN_FILE;

/// The directory of the server files in a sandbox.
const DIRECTORY: &str = "/z";

/// Index of the server that has loaded the program, for [`roundhouse_proto::StartMode::Fast`].
pub(crate) const FAST: usize = 0;
/// Index of the server without a program, for [`roundhouse_proto::StartMode::Natural`].
pub(crate) const NATURAL: usize = 1;
/// Index of the server for joined function tasks.
pub(crate) const DRIVER: usize = 2;
/// Index of the server for the program of a separate function task.
pub(super) const PROGRAM_SIDE: usize = 3;
/// Index of the server for its tests.
pub(super) const TESTS_SIDE: usize = 4;

/// Names and sources of the modules that the servers import. The interpreter compiles them once.
pub(super) const MODULES: [(&str, &str); 2] = [
    ("zygote", include_str!("zygote.py")),
    ("fast_program", include_str!("fast_program.py")),
];

/// The servers of a sandbox for this harness or for none, by index.
pub(crate) fn servers(executable: &str, harness: Option<&Harness>) -> Vec<ForkServer> {
    // Otherwise every run looks up the C functions that its server has not called. It is removed before a program starts.
    let bind_now = || ("LD_BIND_NOW".to_owned(), "1".to_owned());
    let fast = ForkServer {
        argv: vec![executable.to_owned(), in_directory("fast.py")],
        environment: vec![bind_now()],
        holds: Holds::Program,
    };
    let natural = ForkServer {
        argv: vec![executable.to_owned(), MAIN_FILE.to_owned()],
        // `site` finds the server through it. It is removed before a program starts.
        environment: vec![("PYTHONPATH".to_owned(), DIRECTORY.to_owned()), bind_now()],
        holds: Holds::Nothing,
    };
    let of_functions = |argv| ForkServer {
        argv,
        environment: vec![("ROUNDHOUSE_ZYGOTE".to_owned(), DIRECTORY.to_owned()), bind_now()],
        holds: Holds::Nothing,
    };
    let driver = of_functions(drivers::argv(executable, Imports::OfServer, harness));
    let [program, tests] =
        [Side::Program, Side::Tests].map(|side| of_functions(side.server_argv(executable, harness)));
    vec![fast, natural, driver, program, tests]
}

/// The files of all servers. `compiled` has the `.pyc` file of each of [`MODULES`].
pub(super) fn files(compiled: &[Vec<u8>]) -> Vec<(String, Vec<u8>)> {
    let sources = [
        ("sitecustomize.py", include_str!("sitecustomize.py")),
        ("fast.py", include_str!("fast.py")),
    ];
    let sources = sources.into_iter().chain(separate::FILES);
    let sources = sources.map(|(name, text)| (name.to_owned(), text.as_bytes().to_vec()));
    let names = MODULES.iter().map(|(name, _)| format!("{name}.pyc"));
    names.zip(compiled.iter().cloned()).chain(sources).collect()
}

fn in_directory(name: &str) -> String {
    Path::new(DIRECTORY).join(name).display().to_string()
}

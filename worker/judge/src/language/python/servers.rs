//! CPython's fork servers: their files and their command lines.
//!
//! A fork server is a running interpreter that signals readiness on file descriptor 3 and forks a process for every
//! run. `zygote.py` defines the protocol. The servers for the natural and fast start modes differ in where they wait
//! for requests:
//!
//! ```text
//! python3 main.py   site ──► [sitecustomize.py waits here] ──► reads, compiles, runs main.py ──► finalises
//! python3 fast.py   site ──► fast.py: reads, compiles, imports ──► [waits here] ──► runs main.py ──► flushes, exits
//! ```
//!
//! A program could distinguish the fast start mode from a fresh interpreter in three ways: the stack has one extra
//! frame at the bottom (the recursion limit is raised by one to compensate), objects are not finalised at exit, and
//! some modules were imported before the fork. `start.rs` selects another mode for programs that might notice.
//!
//! Function tasks and checkers have their own servers. See `drivers.rs`, `separate.rs` and `checkers.rs`.

use roundhouse_proto::Harness;
use roundhouse_sandbox::{ForkServer, ServerPreload};

use super::separate::{self, TaskSide};
use super::{checkers, drivers};
use crate::language::MAIN_FILE;

/// The directory that holds the server files inside a sandbox.
pub(super) const DIRECTORY: &str = "/z";

/// Index of the server that has loaded the program, for [`roundhouse_proto::StartMode::Fast`].
pub(crate) const FAST: usize = 0;
/// The index of the server that has not loaded the program, for [`roundhouse_proto::StartMode::Natural`].
pub(crate) const NATURAL: usize = 1;
/// The index of the server for function tasks whose tests run in the program's process.
pub(crate) const DRIVER: usize = 2;
/// The index of the server that runs the program when a function task's tests run in a separate process.
pub(super) const PROGRAM_SIDE: usize = 3;
/// The index of the server that runs a function task's tests in their separate process.
pub(super) const TESTS_SIDE: usize = 4;
/// The index of the server for checkers that has imported nothing.
pub(super) const PLAIN_CHECKER: usize = 5;
/// The index of the server for checkers that has imported common modules.
pub(super) const PRELOADED_CHECKER: usize = 6;

/// File names and sources of the modules that the servers import.
const MODULES: [(&str, &str); 4] = [
    ("startup.py", include_str!("startup.py")),
    ("zygote.py", include_str!("zygote.py")),
    ("fast_program.py", include_str!("fast_program.py")),
    ("checker_server.py", include_str!("checker_server.py")),
];

/// A script that prints the `.pyc` contents of each module in base64, one per line. Each module is passed as two
/// arguments: its name in tracebacks and its source.
pub(super) const COMPILE: &str = r#"
import marshal, sys
from binascii import b2a_base64
from importlib._bootstrap_external import MAGIC_NUMBER
for name, source in zip(sys.argv[1::2], sys.argv[2::2]):
    sys.stdout.buffer.write(b2a_base64(MAGIC_NUMBER + bytes(12) + marshal.dumps(compile(source, name, "exec"))))
"#;

/// Returns the arguments of [`COMPILE`]. The modules are compiled once, because that takes as long as starting a server.
pub(super) fn sources() -> impl Iterator<Item = String> {
    let imported =
        MODULES.map(|(file, source)| [format!("<{}>", file.trim_end_matches(".py")), source.into()]);
    let executed = separate::FILES.map(|(file, source)| [format!("<roundhouse {file}>"), source.into()]);
    imported.into_iter().chain(executed).flatten()
}

/// Returns the variable that makes an interpreter run `sitecustomize.py` when it starts. That file hides the variable.
pub(super) fn customisation() -> (String, String) {
    ("PYTHONPATH".to_owned(), DIRECTORY.to_owned())
}

/// Returns a sandbox's fork servers in index order, configured for `harness` if one is given.
pub(crate) fn servers(executable: &str, harness: Option<&Harness>) -> Vec<ForkServer> {
    // Bind symbols eagerly. Otherwise, every run would have to resolve the C functions that its fork server has not
    // called yet. `LD_BIND_NOW` is removed before a program starts.
    let bind_now = || ("LD_BIND_NOW".to_owned(), "1".to_owned());

    let fast = ForkServer {
        argv: vec![executable.to_owned(), format!("{DIRECTORY}/fast.py")],
        environment: vec![bind_now()],
        holds: ServerPreload::Program,
    };
    let natural = ForkServer {
        argv: vec![executable.to_owned(), MAIN_FILE.to_owned()],
        environment: vec![
            customisation(),
            ("ROUNDHOUSE_NATURAL".to_owned(), "1".to_owned()),
            bind_now(),
        ],
        holds: ServerPreload::Nothing,
    };

    let function_server = |argv| ForkServer {
        argv,
        environment: vec![("ROUNDHOUSE_ZYGOTE".to_owned(), DIRECTORY.to_owned()), bind_now()],
        holds: ServerPreload::Nothing,
    };
    let driver = function_server(drivers::argv(executable, &drivers::preloaded(harness), harness));
    let program = function_server(TaskSide::Program.server_argv(executable, harness));
    let tests = function_server(TaskSide::Tests.server_argv(executable, harness));

    let checker_server = |imports| ForkServer {
        argv: checkers::server_argv(executable, imports),
        environment: vec![bind_now()],
        holds: ServerPreload::Nothing,
    };
    let plain_checker = checker_server("");
    let preloaded_checker = checker_server(checkers::IMPORTS);

    vec![
        fast,
        natural,
        driver,
        program,
        tests,
        plain_checker,
        preloaded_checker,
    ]
}

/// Returns the files for all servers. `compiled` holds the decoded lines that [`COMPILE`] has printed.
pub(super) fn files(compiled: Vec<Vec<u8>>) -> Vec<(String, Vec<u8>)> {
    let sources = [
        ("sitecustomize.py", include_str!("sitecustomize.py")),
        ("fast.py", include_str!("fast.py")),
    ];
    let sources = sources.map(|(name, text)| (name.to_owned(), text.as_bytes().to_vec()));

    let names = MODULES
        .iter()
        .chain(&separate::FILES)
        .map(|(file, _)| format!("{file}c"));
    names.zip(compiled).chain(sources).collect()
}

//! The interpreter that runs the tests of joined function tasks: `function_driver.py`, as a fork server or as a fresh process.
//!
//! Both import the same modules first, so a program finds the same interpreter. A fork server has more rights than a
//! judged program, so it never runs a harness: it only compiles it and imports those of [`QUIET_MODULES`] that it names.
//! The harness runs in the process of each test. A server reads neither programs nor tests, and so can serve one
//! program after another.

use roundhouse_proto::Harness;

/// The file of a harness among those of the fork servers.
pub(crate) const HARNESS_FILE: &str = "harness.py";

/// Runs the harness, the program and its test case.
const SOURCE: &str = include_str!("function_driver.py");
/// Modules that many programs import, and those that report an error.
pub(super) const IMPORTS: &str =
    "typing collections functools itertools math re string copy heapq ast linecache traceback";
/// Modules whose import prints nothing, starts nothing, and leaves nothing that has to differ between two forks.
const QUIET_MODULES: &str = "\
    array base64 bisect cmath contextlib dataclasses datetime decimal difflib enum fractions hashlib inspect json \
    numbers numpy pickle random reprlib signal statistics struct textwrap unittest";

/// What a driver imports in advance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Imports {
    /// What a fork finds.
    OfServer,
    /// There are no forks to be equal to.
    Nothing,
}

/// The arguments of a driver. A fresh one reads the harness from the beginning of its standard input.
pub(crate) fn argv(executable: &str, imports: Imports, harness: Option<&Harness>) -> Vec<String> {
    let imports = match imports {
        Imports::OfServer => format!("{IMPORTS} {}", imports_of(harness)),
        Imports::Nothing => String::new(),
    };
    let fixed = [executable, "-c", SOURCE, &imports].map(str::to_owned);
    let harness_bytes = harness.map(|harness| harness.source().len().to_string());
    fixed.into_iter().chain(harness_bytes).collect()
}

/// The modules that a server imports for a harness, between spaces.
pub(super) fn imports_of(harness: Option<&Harness>) -> String {
    imported(harness.map_or("", Harness::source)).join(" ")
}

/// The quiet modules that some code seems to import. A mistake costs only time.
fn imported(code: &str) -> Vec<&'static str> {
    let lines = code.lines().filter_map(|line| line.split('#').next());
    let lines = lines.filter(|line| line.contains("import"));
    let words = lines.flat_map(|line| line.split(|c: char| !c.is_alphanumeric() && c != '_'));
    let words: Vec<&str> = words.collect();
    let modules = QUIET_MODULES.split(' ');
    modules.filter(|module| words.contains(module)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_imports_only_quiet_modules_that_the_harness_names() {
        let code = "import json, antigravity\n__import__(\"numpy\")\ndef f():\n    from signal import SIGPROF\n\
                    random = 1  # import decimal\n";
        assert_eq!(imported(code), ["json", "numpy", "signal"]);
    }
}

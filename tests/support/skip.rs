//! The single mechanism for reporting that a test skips some or all of its checks.
//!
//! A test may be skipped only because of a condition that it has checked independently, for example with
//! [`crate::host`]. The check must not use the code under test, because a bug in that code could then disable the test.

use std::ffi::OsString;
use std::fs::OpenOptions;
use std::io::Write;
use std::path::PathBuf;

/// The environment variable that lists mandatory prerequisites, separated by spaces or commas. If a listed prerequisite
/// is missing, the test fails instead of skipping.
const REQUIRE: &str = "ROUNDHOUSE_REQUIRE";
/// The environment variable that names a log file. One line is appended to that file for each skipped test.
const SKIPS: &str = "ROUNDHOUSE_SKIPS";

/// A test prerequisite that a machine might lack. docs/contributing/tests.md describes each one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Need(&'static str);

impl Need {
    /// Compilers and runtimes for languages other than Python.
    pub const COMPILERS: Self = Self("compilers");
    /// Chromium.
    pub const BROWSER: Self = Self("browser");
    /// System utilities and data files, such as `curl` and the time zone database.
    pub const SYSTEM_TOOLS: Self = Self("system-tools");
    /// The Python packages `numpy`, `openai`, `anthropic`, `huggingface_hub` and `llmock`.
    pub const PYTHON_PACKAGES: Self = Self("python-packages");
    /// The tools that read our exports.
    pub const EXPORT_TOOLS: Self = Self("export-tools");
    /// A Python with the package `verifiers`.
    pub const VERIFIERS: Self = Self("verifiers");
    /// The newest CPython, as conda-forge builds it.
    pub const NEWEST_PYTHON: Self = Self("newest-python");
    /// The programs of a PostgreSQL server.
    pub const POSTGRES: Self = Self("postgres");
    /// Real problems and published verdicts.
    pub const SHARED_DATA: Self = Self("shared-data");
    /// `shellcheck` and `cargo deny`, which only the gate uses.
    const LINTERS: Self = Self("linters");
    /// A kernel that allows namespaces and system-call filters.
    pub const SANDBOX: Self = Self("sandbox");
    /// Root privileges.
    pub const ROOT: Self = Self("root");
    /// Docker with a compose command.
    pub const DOCKER: Self = Self("docker");
    /// A property that varies even among correctly configured machines, such as cgroups, Landlock or the number of
    /// CPUs.
    pub const HOST: Self = Self("host");
    /// An explicit opt-in for a test that is too slow or too expensive to run every time.
    pub const OPT_IN: Self = Self("opt-in");

    const ALL: [Self; 15] = [
        Self::COMPILERS,
        Self::BROWSER,
        Self::SYSTEM_TOOLS,
        Self::PYTHON_PACKAGES,
        Self::EXPORT_TOOLS,
        Self::VERIFIERS,
        Self::NEWEST_PYTHON,
        Self::POSTGRES,
        Self::SHARED_DATA,
        Self::LINTERS,
        Self::SANDBOX,
        Self::ROOT,
        Self::DOCKER,
        Self::HOST,
        Self::OPT_IN,
    ];

    /// Returns `is_met`. If it is `false`, the current test [skips](Self::skip) with the given reason.
    #[must_use]
    pub fn check(self, is_met: bool, reason: &str) -> bool {
        if !is_met {
            self.skip(reason);
        }
        is_met
    }

    /// Returns the value of the environment variable `name`, or skips the current test if it is unset. `what` describes
    /// the value in the skip message.
    pub fn variable(self, name: &str, what: &str) -> Option<OsString> {
        let value = std::env::var_os(name);
        value.filter(|value| !value.is_empty()).or_else(|| {
            self.skip(&format!("{name} names no {what}"));
            None
        })
    }

    /// Reports that the current test is skipping some or all of its checks. Must be called on the test's own thread,
    /// because the thread name identifies the test.
    ///
    /// # Panics
    /// Panics if `ROUNDHOUSE_REQUIRE` lists this prerequisite.
    pub fn skip(self, reason: &str) {
        let Self(need) = self;
        assert!(
            !required().contains(&self),
            "{REQUIRE} lists `{need}`, so this test must not skip: {reason}"
        );
        let thread = std::thread::current();
        let test = thread.name().expect("a test skips from its own thread");
        let line = format!("skipped ({need}): {test}: {}\n", reason.replace('\n', " "));
        // `cargo test` captures a passing test's `eprintln!` output, but not direct writes to stderr.
        let _ = std::io::stderr().write_all(line.as_bytes());
        if let Some(path) = std::env::var_os(SKIPS) {
            // Write each line with a single call, so that lines from parallel tests do not interleave.
            let file = OpenOptions::new().create(true).append(true).open(&path);
            file.and_then(|mut file| file.write_all(line.as_bytes()))
                .unwrap_or_else(|error| panic!("append to {SKIPS} `{}`: {error}", path.display()));
        }
    }
}

/// Returns the directory of real problems that `ROUNDHOUSE_SHARED` points to. Skips the current test if the variable is
/// unset.
pub fn shared() -> Option<PathBuf> {
    let directory = Need::SHARED_DATA.variable("ROUNDHOUSE_SHARED", "directory with real problems");
    directory.map(PathBuf::from)
}

fn required() -> Vec<Need> {
    let list = std::env::var(REQUIRE).unwrap_or_default();
    let find = |word: &str| {
        let names = Need::ALL.map(|need| need.0);
        let need = Need::ALL.into_iter().find(|need| need.0 == word);
        need.unwrap_or_else(|| panic!("invalid need `{word}` in {REQUIRE}; expected any of {names:?}"))
    };
    let words = list.split([' ', ',']).filter(|word| !word.is_empty());
    words.map(find).collect()
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::{ProcessOutput, TestDir, workspace};

    const CHILD: &str = "skip::tests::child_lacks_a_browser";

    #[test]
    #[ignore = "the other tests of this module run it as a child process"]
    fn child_lacks_a_browser() {
        assert!(Need::COMPILERS.check(true, "is not reported"));
        assert!(!Need::BROWSER.check(false, "two\nlines"));
    }

    /// Runs the child test with `required` as its mandatory prerequisites. Returns the test's output and its log of
    /// skipped tests.
    fn run_child(required: &str) -> (ProcessOutput, String) {
        let place = TestDir::new();
        let file = place.path().join("skips");
        let output = Command::new(std::env::current_exe().expect("the test executable's path is known"))
            .args([CHILD, "--exact", "--ignored"])
            .env(REQUIRE, required)
            .env(SKIPS, &file)
            .output();
        let ran = ProcessOutput::of(output.expect("the child starts"));
        (ran, std::fs::read_to_string(file).unwrap_or_default())
    }

    #[test]
    fn skip_is_printed_and_recorded() {
        let (ran, recorded) = run_child("compilers, docker");
        let line = format!("skipped (browser): {CHILD}: two lines\n");
        assert_eq!((ran.code, ran.stderr, recorded), (Some(0), line.clone(), line));
    }

    #[test]
    fn missing_or_misspelt_prerequisite_fails_the_test() {
        for (required, message) in [
            ("root browser", "lists `browser`, so this test must not skip"),
            ("browsers", "invalid need `browsers`"),
        ] {
            let (ran, recorded) = run_child(required);
            assert_eq!((ran.code, recorded.as_str()), (Some(101), ""));
            assert!(ran.stdout.contains(message), "{}", ran.stdout);
        }
    }

    #[test]
    fn prerequisite_names_are_valid_and_documented() {
        let page =
            std::fs::read_to_string(workspace().join("docs/contributing/tests.md")).expect("the page exists");
        // `required` panics on a misspelt prerequisite, even if no test is skipped.
        for Need(name) in required().into_iter().chain(Need::ALL) {
            assert!(page.contains(&format!("\n| `{name}` |")), "{name}");
        }
    }
}

//! The one way in which a test says that it skips all or some of its checks.
//!
//! A test skips only for a condition that it has checked itself, with [`crate::host`] for example. It never asks the
//! code under test, because a bug in that code would then turn the test off.

use std::ffi::OsString;
use std::fs::OpenOptions;
use std::io::Write;
use std::path::PathBuf;

/// Lists the needs that must be met, separated by spaces or commas. A test that would skip for one of them fails.
const REQUIRE: &str = "ROUNDHOUSE_REQUIRE";
/// Names a file to which each skip is appended as one line.
const SKIPS: &str = "ROUNDHOUSE_SKIPS";

/// A kind of thing that tests need and a machine may lack. CONTRIBUTING.md describes each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Need(&'static str);

impl Need {
    /// The compilers and runtimes of languages other than Python.
    pub const COMPILERS: Self = Self("compilers");
    /// Chromium.
    pub const BROWSER: Self = Self("browser");
    /// Small programs and files of the system, such as `curl` and the time zones.
    pub const SYSTEM_TOOLS: Self = Self("system-tools");
    /// The Python packages `numpy`, `openai`, `anthropic` and `llmock`.
    pub const PYTHON_PACKAGES: Self = Self("python-packages");
    /// The tools that read our exports.
    pub const EXPORT_TOOLS: Self = Self("export-tools");
    /// Real problems, published verdicts and hostile programs.
    pub const SHARED_DATA: Self = Self("shared-data");
    /// A kernel that allows namespaces and system-call filters.
    pub const SANDBOX: Self = Self("sandbox");
    /// Root's rights.
    pub const ROOT: Self = Self("root");
    /// Docker with a compose command.
    pub const DOCKER: Self = Self("docker");
    /// A property in which sound machines differ, such as control groups, Landlock or the number of CPUs.
    pub const HOST: Self = Self("host");
    /// A request for a test that is too slow or too costly to run every time.
    pub const OPT_IN: Self = Self("opt-in");

    const ALL: [Self; 11] = [
        Self::COMPILERS,
        Self::BROWSER,
        Self::SYSTEM_TOOLS,
        Self::PYTHON_PACKAGES,
        Self::EXPORT_TOOLS,
        Self::SHARED_DATA,
        Self::SANDBOX,
        Self::ROOT,
        Self::DOCKER,
        Self::HOST,
        Self::OPT_IN,
    ];

    /// Returns `is_met`. If it is false, the current test [skips](Self::skip) for this reason.
    #[must_use]
    pub fn check(self, is_met: bool, reason: &str) -> bool {
        if !is_met {
            self.skip(reason);
        }
        is_met
    }

    /// The value of an environment variable that names `what`. The current test skips if it is not set.
    pub fn variable(self, name: &str, what: &str) -> Option<OsString> {
        let value = std::env::var_os(name);
        value.filter(|value| !value.is_empty()).or_else(|| {
            self.skip(&format!("{name} names no {what}"));
            None
        })
    }

    /// Reports that the current test skips checks. Call it on the test's own thread, which has the name of the test.
    ///
    /// # Panics
    /// `ROUNDHOUSE_REQUIRE` lists this need.
    pub fn skip(self, reason: &str) {
        let Self(need) = self;
        assert!(
            !required().contains(&self),
            "{REQUIRE} lists `{need}`, so this test must not skip: {reason}"
        );
        let thread = std::thread::current();
        let test = thread.name().expect("a test skips on its own thread");
        let line = format!("skipped ({need}): {test}: {}\n", reason.replace('\n', " "));
        // `cargo test` hides what a passing test prints with `eprintln!`, but not what it writes directly.
        let _ = std::io::stderr().write_all(line.as_bytes());
        if let Some(path) = std::env::var_os(SKIPS) {
            // One write for each line, so that the lines of parallel tests do not mix.
            let file = OpenOptions::new().create(true).append(true).open(&path);
            file.and_then(|mut file| file.write_all(line.as_bytes()))
                .unwrap_or_else(|error| panic!("append to {SKIPS} `{}`: {error}", path.display()));
        }
    }
}

/// The directory with real problems, from `ROUNDHOUSE_SHARED`. The current test skips if that is not set.
pub fn shared() -> Option<PathBuf> {
    let directory = Need::SHARED_DATA.variable("ROUNDHOUSE_SHARED", "directory with real problems");
    directory.map(PathBuf::from)
}

fn required() -> Vec<Need> {
    let list = std::env::var(REQUIRE).unwrap_or_default();
    let find = |word: &str| {
        let names = Need::ALL.map(|need| need.0);
        let need = Need::ALL.into_iter().find(|need| need.0 == word);
        need.unwrap_or_else(|| panic!("invalid need `{word}` in {REQUIRE}; expected some of {names:?}"))
    };
    let words = list.split([' ', ',']).filter(|word| !word.is_empty());
    words.map(find).collect()
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::{Place, Ran, workspace};

    const CHILD: &str = "skip::tests::child_lacks_a_browser";

    #[test]
    #[ignore = "the other tests of this module run it as a child process"]
    fn child_lacks_a_browser() {
        assert!(Need::COMPILERS.check(true, "is not reported"));
        assert!(!Need::BROWSER.check(false, "two\nlines"));
    }

    /// Runs the child with these requirements; returns its result and the skips that it recorded.
    fn run_child(required: &str) -> (Ran, String) {
        let place = Place::new();
        let file = place.path().join("skips");
        let output = Command::new(std::env::current_exe().expect("a test knows its own file"))
            .args([CHILD, "--exact", "--ignored"])
            .env(REQUIRE, required)
            .env(SKIPS, &file)
            .output();
        let ran = Ran::of(output.expect("the child starts"));
        (ran, std::fs::read_to_string(file).unwrap_or_default())
    }

    #[test]
    fn skip_is_printed_and_recorded() {
        let (ran, recorded) = run_child("compilers, docker");
        let line = format!("skipped (browser): {CHILD}: two lines\n");
        assert_eq!((ran.code, ran.stderr, recorded), (Some(0), line.clone(), line));
    }

    #[test]
    fn required_or_misspelt_need_fails() {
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
    fn required_needs_are_valid_and_documented() {
        let page = std::fs::read_to_string(workspace().join("CONTRIBUTING.md")).expect("the page exists");
        // `required` panics on a misspelt need, even in a run in which no test skips.
        for Need(name) in required().into_iter().chain(Need::ALL) {
            assert!(page.contains(&format!("\n| `{name}` |")), "{name}");
        }
    }
}

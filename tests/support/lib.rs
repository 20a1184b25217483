//! Shared support for end-to-end tests. Builds the executables once, and gives each test its own working directory.

pub mod browser;
pub mod cluster;
pub mod contest;
pub mod emulator;
pub mod encodings;
pub mod fleet;
pub mod fuzz;
pub mod host;
pub mod hub;
pub mod judge_service;
pub mod mask;
pub mod model_server;
pub mod monitoring;
pub mod pages;
pub mod peer;
pub mod postgres;
pub mod processes;
pub mod proxy;
pub mod rng;
pub mod run_fixture;
pub mod run_outcome;
pub mod skip;
pub mod small_disk;
pub mod sweep;
pub mod terminal;

use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use tempfile::TempDir;

pub use skip::shared;

/// Default timeout for waiting on a condition.
pub const WAIT_MAX: Duration = Duration::from_secs(120);
/// Minimum interval for polling a condition.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Returns the path of the `coordinator` executable.
pub fn coordinator() -> PathBuf {
    programs().join("coordinator")
}

/// Returns the path of the `worker` executable.
pub fn worker() -> PathBuf {
    programs().join("worker")
}

/// Returns the directory that contains the executables. Uses `ROUNDHOUSE_PROGRAMS` if it is set, and otherwise builds
/// the executables once per test process.
fn programs() -> &'static Path {
    static PROGRAMS: OnceLock<PathBuf> = OnceLock::new();
    PROGRAMS.get_or_init(|| {
        if let Some(built) = std::env::var_os("ROUNDHOUSE_PROGRAMS") {
            return PathBuf::from(built);
        }

        // With the whole workspace, the dependencies have the features of the tests, and are not compiled again.
        // Benchmarks measure the programs as users build them.
        let scope = if cfg!(debug_assertions) {
            "--workspace"
        } else {
            "--release"
        };
        let mut cargo = Command::new(env!("CARGO"));
        // Remove the environment variables that Cargo sets for this test's package. Otherwise, the nested build would
        // see a changed environment and rebuild most crates, and the next Cargo command would rebuild them again.
        for (name, _) in std::env::vars_os() {
            let text = name.to_string_lossy();
            if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
                cargo.env_remove(name);
            }
        }
        // The same holds for this variable, which `.ci/test-runner` sets.
        cargo.env_remove("RUSTC_BOOTSTRAP");
        let status = cargo
            .args(["build", "--quiet", "--locked", "--bins", scope])
            .current_dir(workspace())
            .stdin(Stdio::null())
            .status()
            .expect("cargo, which runs this test, can be started");
        assert!(status.success(), "the programs do not build");

        // The test executable is somewhere below `target/PROFILE`.
        let test = std::env::current_exe().expect("the test executable's path is known");
        let profile = test
            .ancestors()
            .find(|dir| dir.join("coordinator").is_file())
            .expect("the programs are in a directory above the test executable");
        profile.to_owned()
    })
}

/// The root of the workspace.
pub fn workspace() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .expect("this crate is inside the workspace")
}

/// A temporary directory for one test, in which programs run as they would for a user.
pub struct TestDir {
    dir: TempDir,
}

/// The output and exit status of a program.
#[derive(Debug)]
pub struct ProcessOutput {
    /// The exit code, or `None` if a signal terminated the program.
    pub code: Option<i32>,
    /// Standard output.
    pub stdout: String,
    /// Standard error.
    pub stderr: String,
}

impl TestDir {
    /// Creates an empty directory.
    pub fn new() -> Self {
        Self {
            dir: tempfile::Builder::new()
                .prefix("roundhouse-test-")
                .tempdir()
                .expect("a temporary directory"),
        }
    }

    /// The path of the directory.
    pub fn path(&self) -> &Path {
        self.dir.path()
    }

    /// Creates a command that runs in this directory, isolated from the current user's settings.
    pub fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.current_dir(self.path()).stdin(Stdio::null());
        command.env("XDG_STATE_HOME", self.path().join("state"));
        for (name, _) in std::env::vars_os() {
            let text = name.to_string_lossy();
            let is_of_a_model = ["_API_KEY", "_BASE_URL", "_CUSTOM_HEADERS"]
                .iter()
                .any(|ending| text.ends_with(ending));
            let is_of_the_hub = text.starts_with("HF_") || text.starts_with("HUGGINGFACE_");
            if text.starts_with("ROUNDHOUSE_") || is_of_a_model || is_of_the_hub {
                command.env_remove(name);
            }
        }
        // Tests that download must point `HF_ENDPOINT` at their own mock hub.
        command.env("HF_HOME", self.path().join("hf"));
        command.env("HF_ENDPOINT", "http://127.0.0.1:1");
        command.env("HF_HUB_OFFLINE", "1");
        // Enable only Python. Otherwise, hundreds of workers would each probe every compiler on the host.
        command.env("ROUNDHOUSE_LANGUAGES", "python3");
        command
    }

    /// Runs the coordinator and waits for it to exit.
    pub fn coordinator(&self, args: &[&str]) -> ProcessOutput {
        ProcessOutput::of(
            self.command(&coordinator())
                .args(args)
                .output()
                .expect("the coordinator starts"),
        )
    }

    /// Runs the worker and waits for it to exit.
    pub fn worker(&self, args: &[&str]) -> ProcessOutput {
        ProcessOutput::of(
            self.command(&worker())
                .args(args)
                .output()
                .expect("the worker starts"),
        )
    }

    /// Runs a command line as a user would paste it into a shell, with the built programs on the `PATH`.
    pub fn shell(&self, line: &str) -> ProcessOutput {
        ProcessOutput::of(self.shell_command(line).output().expect("the shell starts"))
    }

    /// Creates the command that [`Self::shell`] runs.
    pub fn shell_command(&self, line: &str) -> Command {
        let programs = coordinator().with_file_name("");
        let mut shell = self.command(Path::new("/bin/sh"));
        shell
            .args(["-c", &format!("PATH=\"$0:$PATH\"; {line}")])
            .arg(programs);
        shell
    }

    /// Names of the directory's entries, sorted.
    pub fn entries(&self) -> Vec<String> {
        entries(self.path())
    }

    /// The only run directory under `baseline_outputs`.
    pub fn run_dir(&self) -> PathBuf {
        let outputs = self.path().join("baseline_outputs");
        let runs = runs(&outputs);
        assert_eq!(runs.len(), 1, "expected one run directory, found {runs:?}");
        outputs.join(&runs[0])
    }
}

/// Returns the first code block tagged `tag` on a page in `docs/`.
///
/// # Panics
/// Panics if the page has no such block.
pub fn documented_code_block(page: &str, tag: &str) -> String {
    let text = std::fs::read_to_string(workspace().join("docs").join(page)).expect("the page exists");
    let mut blocks = text
        .split("```")
        .skip(1)
        .step_by(2)
        .filter_map(|block| block.split_once('\n'));
    let block = blocks.find(|(tags, _)| tags.split(' ').next() == Some(tag));
    block.expect("the page contains the block").1.to_owned()
}

/// Asserts that `text` contains `part`.
#[track_caller]
pub fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "no `{part}` in:\n{text}");
}

/// Counts the lines that contain any of `words`, like `grep -c`.
pub fn grep(text: &str, words: &[&str]) -> usize {
    text.lines()
        .filter(|line| words.iter().any(|word| line.contains(word)))
        .count()
}

/// Returns the first text in backticks that begins with `start`.
///
/// # Panics
/// Panics if the output has none.
pub fn printed_command<'a>(output: &'a str, start: &str) -> &'a str {
    let at = output.find(&format!("`{start}")).expect(output);
    output[at + 1..].split('`').next().unwrap_or_default()
}

impl Default for TestDir {
    fn default() -> Self {
        Self::new()
    }
}

impl ProcessOutput {
    /// Converts the output of a finished process.
    pub fn of(output: Output) -> Self {
        let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("the programs' output is UTF-8");
        Self {
            code: output.status.code(),
            stdout: text(output.stdout),
            stderr: text(output.stderr),
        }
    }
}

/// Names of a directory's entries, sorted.
pub fn entries(dir: &Path) -> Vec<String> {
    let mut names: Vec<String> = std::fs::read_dir(dir)
        .map(|entries| {
            entries
                .map(|entry| {
                    entry
                        .expect("readable")
                        .file_name()
                        .to_string_lossy()
                        .into_owned()
                })
                .collect()
        })
        .unwrap_or_default();
    names.sort();
    names
}

/// Returns the sorted run names in an output directory. A run that is still being created has a temporary name and is
/// omitted.
pub fn runs(outputs: &Path) -> Vec<String> {
    entries(outputs)
        .into_iter()
        .filter(|name| name.starts_with("run_"))
        .collect()
}

/// Reads a JSON file.
pub fn json(path: &Path) -> serde_json::Value {
    let text = std::fs::read(path).unwrap_or_else(|error| panic!("read {}: {error}", path.display()));
    serde_json::from_slice(&text).unwrap_or_else(|error| panic!("parse {}: {error}", path.display()))
}

/// Writes a JSON Lines file.
pub fn write_rows(place: &TestDir, name: &str, rows: &[serde_json::Value]) {
    let lines: String = rows.iter().map(|row| format!("{row}\n")).collect();
    std::fs::write(place.path().join(name), lines).expect("the test's directory is writable");
}

/// Waits until a condition holds. After [`WAIT_MAX`], panics with a message that includes `what`.
pub fn wait_until(what: &str, holds: impl FnMut() -> bool) {
    wait_within(WAIT_MAX, what, holds);
}

/// Waits until a condition holds. After the timeout `most`, panics with a message that includes `what`.
pub fn wait_within(most: Duration, what: &str, mut holds: impl FnMut() -> bool) {
    let begun = Instant::now();
    loop {
        let asked = Instant::now();
        if holds() {
            return;
        }
        assert!(begun.elapsed() < most, "waited {most:?} in vain until {what}");
        // Poll less often if the check is expensive (for example, if it spawns a process or reads /proc), so that
        // polling does not starve the process under test. The longer the wait has lasted, the less a delay matters.
        let pause_max = (begun.elapsed() / 10).clamp(10 * POLL_INTERVAL, 100 * POLL_INTERVAL);
        std::thread::park_timeout((5 * asked.elapsed()).clamp(POLL_INTERVAL, pause_max));
    }
}

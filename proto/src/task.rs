//! Task types, which determine what form a program takes and how its tests run.
//!
//! All code that depends on the task type uses a `match` on [`TaskType`], so the compiler flags each place that must
//! handle a new variant.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::digest::Digest;

/// The marker line that shows where the program goes in a test: after the setup and before the test code.
pub const PROGRAM_LINE: &str = "#: program\n";
/// The last line of a function's test whose output the judge keeps.
pub const OUTPUT_LINE: &str = "\n#: output\n";
/// The marker line that starts the test-only part of a harness. If the tests run in a separate process, that part never
/// runs in the program's process.
pub const TESTS_LINE: &str = "#: tests\n";
/// The marker line with which a harness lets its tests record data. Data that the tests record in their separate
/// process is kept for judging later programs.
pub const RECORD_LINE: &str = "#: record\n";
/// The marker line with which a harness says that its joined tests belong in one file, so that a test may depend on the
/// tests before it.
pub const IN_ORDER_LINE: &str = "#: in order\n";

/// The type of a task. `H` represents the harness: a [`Harness`] in a data set, or the harness's blob digest in a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "TaskTypeJson<H>", into = "TaskTypeJson<H>")]
#[serde(bound(serialize = "H: Clone + Serialize"))]
pub enum TaskType<H = Digest> {
    /// The program reads stdin and writes stdout, and the [`crate::Comparator`] decides the verdict. For an interactive
    /// task, the comparator is an interactor that is connected to both streams.
    #[default]
    Stdio,
    /// The program defines a function. Each case's input is Python code that calls the function as `candidate`. The
    /// case passes if that code finishes without an error.
    Function {
        /// The name of the function, or `CLASS.METHOD`.
        entry_point: String,
        /// Code that runs in the program's module before the program itself.
        harness: Option<H>,
        /// Whether the tests run in the program's process.
        separation: TestSeparation,
    },
    /// The program and each case's input are combined into one source file. The file consists of the text before the
    /// case's [`PROGRAM_LINE`], the program, a newline, and the rest of the case. The case passes if all tests in that
    /// file run to completion without failing.
    Joined {
        /// The number of braces that the program must leave open, because each case starts by closing them.
        open_braces: u8,
    },
}

/// Where a function task's tests run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TestSeparation {
    /// The tests run in the program's process, so the program can forge its verdict.
    Joined,
    /// The tests run in a separate process and sandbox. The program receives only the call arguments.
    Separate,
}

/// Converts the `separate` flag in a message or file to a `TestSeparation`.
impl From<bool> for TestSeparation {
    fn from(separate: bool) -> Self {
        if separate { Self::Separate } else { Self::Joined }
    }
}

impl<H> TaskType<H> {
    /// Creates a function task that has no harness and runs its tests in the program's process.
    pub fn function(entry_point: impl Into<String>) -> Self {
        Self::from_entry_point(Some(entry_point.into()), None)
    }

    /// Creates a task type from the optional function name in a file or message. If there is a name, the result is a
    /// function task whose tests run in the program's process.
    pub fn from_entry_point(entry_point: Option<String>, harness: Option<H>) -> Self {
        match entry_point {
            None => Self::Stdio,
            Some(entry_point) => Self::Function {
                entry_point,
                harness,
                separation: TestSeparation::Joined,
            },
        }
    }

    /// Sets where a function task's tests run. Other task types are returned unchanged.
    #[must_use]
    pub fn with_separation(mut self, new: TestSeparation) -> Self {
        match &mut self {
            Self::Stdio | Self::Joined { .. } => {}
            Self::Function { separation, .. } => *separation = new,
        }
        self
    }

    /// Returns where the tests run, if this is a function task.
    pub fn separation(&self) -> Option<TestSeparation> {
        match self {
            Self::Stdio | Self::Joined { .. } => None,
            Self::Function { separation, .. } => Some(*separation),
        }
    }

    /// Whether this is a function task whose tests run in a separate process from the program.
    pub fn is_separate(&self) -> bool {
        self.separation() == Some(TestSeparation::Separate)
    }

    /// Whether the program reads standard input and writes standard output.
    pub fn is_stdio(&self) -> bool {
        matches!(self, Self::Stdio)
    }

    /// Whether the tests call a function that the program defines.
    pub fn is_function(&self) -> bool {
        matches!(self, Self::Function { .. })
    }

    /// Whether the program and each test are combined into one source file.
    pub fn is_joined(&self) -> bool {
        matches!(self, Self::Joined { .. })
    }

    /// Returns the number of braces that the program leaves open, if it shares a source file with its tests.
    pub fn open_braces(&self) -> Option<u8> {
        match self {
            Self::Stdio | Self::Function { .. } => None,
            Self::Joined { open_braces } => Some(*open_braces),
        }
    }

    /// The name of the function that the program has to define.
    pub fn entry_point(&self) -> Option<&str> {
        match self {
            Self::Stdio | Self::Joined { .. } => None,
            Self::Function { entry_point, .. } => Some(entry_point),
        }
    }

    /// The harness, if the task has one.
    pub fn harness(&self) -> Option<&H> {
        match self {
            Self::Stdio | Self::Joined { .. } => None,
            Self::Function { harness, .. } => harness.as_ref(),
        }
    }

    /// Converts the harness with `convert`. If that returns `None`, the result has no harness.
    pub fn map_harness<T>(&self, convert: impl FnOnce(&H) -> Option<T>) -> TaskType<T> {
        match self {
            Self::Stdio => TaskType::Stdio,
            &Self::Joined { open_braces } => TaskType::Joined { open_braces },
            Self::Function {
                entry_point,
                harness,
                separation,
            } => TaskType::Function {
                separation: *separation,
                entry_point: entry_point.clone(),
                harness: harness.as_ref().and_then(convert),
            },
        }
    }
}

impl TaskType<Harness> {
    /// Returns this task type with the harness replaced by its digest.
    pub fn by_digest(&self) -> TaskType {
        self.map_harness(|harness| Some(harness.digest()))
    }
}

/// Untrusted Python source that runs before a program and its test. `docs/reference/benchmark-toml.md`
/// describes the contract. Clones share the same underlying string.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Harness {
    source: Arc<str>,
    digest: Digest,
}

impl Harness {
    /// Creates a harness from its source.
    pub fn new(source: &str) -> Self {
        Self {
            source: source.into(),
            digest: Digest::compute(source.as_bytes()),
        }
    }

    /// Returns the source, which is also the content of the harness's blob.
    pub fn source(&self) -> &str {
        &self.source
    }

    /// Returns the digest of the harness's blob.
    pub fn digest(&self) -> Digest {
        self.digest
    }

    /// Returns the part before [`TESTS_LINE`], or the entire harness if there is no such line. Returns `None` if the
    /// result would be empty.
    pub fn shared_part(&self) -> Option<Self> {
        let lines = self.source.split_inclusive('\n');
        let before = lines.take_while(|line| line.trim_end() != TESTS_LINE.trim_end());
        match before.map(str::len).sum() {
            0 => None,
            bytes if bytes == self.source.len() => Some(self.clone()),
            bytes => Some(Self::new(&self.source[..bytes])),
        }
    }

    /// Whether the harness contains [`RECORD_LINE`].
    pub fn records(&self) -> bool {
        self.has_line(RECORD_LINE)
    }

    /// Whether the harness contains [`IN_ORDER_LINE`].
    pub fn is_in_order(&self) -> bool {
        self.has_line(IN_ORDER_LINE)
    }

    fn has_line(&self, marker: &str) -> bool {
        self.source.lines().any(|line| line == marker.trim_end())
    }
}

/// Returns the code of a function test, without its setup and [`PROGRAM_LINE`].
pub fn code_of(test: &str) -> &str {
    let mut places = test.match_indices(PROGRAM_LINE).map(|(at, _)| at);
    let line = places.find(|at| *at == 0 || test[..*at].ends_with('\n'));
    line.map_or(test, |at| &test[at + PROGRAM_LINE.len()..])
}

/// The stored form of a task type.
#[derive(Serialize, Deserialize)]
#[serde(
    untagged,
    expecting = "expected null, the name of a function, or an object with `open_braces`, or with `harness` and `function` or `separate`"
)]
enum TaskTypeJson<H> {
    Stdio,
    Function(String),
    WithHarness { function: String, harness: H },
    Separate { separate: String, harness: Option<H> },
    Joined { open_braces: u8 },
}

impl<H> From<TaskTypeJson<H>> for TaskType<H> {
    fn from(stored: TaskTypeJson<H>) -> Self {
        match stored {
            TaskTypeJson::Stdio => Self::Stdio,
            TaskTypeJson::Joined { open_braces } => Self::Joined { open_braces },
            TaskTypeJson::Function(name) => Self::function(name),
            TaskTypeJson::WithHarness { function, harness } => {
                Self::from_entry_point(Some(function), Some(harness))
            }
            TaskTypeJson::Separate { separate, harness } => {
                Self::from_entry_point(Some(separate), harness).with_separation(TestSeparation::Separate)
            }
        }
    }
}

impl<H> From<TaskType<H>> for TaskTypeJson<H> {
    fn from(task: TaskType<H>) -> Self {
        match task {
            TaskType::Stdio => Self::Stdio,
            TaskType::Joined { open_braces } => Self::Joined { open_braces },
            TaskType::Function {
                entry_point,
                harness,
                separation,
            } => match (separation, harness) {
                (TestSeparation::Joined, None) => Self::Function(entry_point),
                (TestSeparation::Joined, Some(harness)) => Self::WithHarness {
                    function: entry_point,
                    harness,
                },
                (TestSeparation::Separate, harness) => Self::Separate {
                    separate: entry_point,
                    harness,
                },
            },
        }
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use serde_json::json;

    use super::*;

    #[test]
    fn tasks_keep_their_stored_forms() {
        let harness = Digest::compute(b"");
        let with_harness = TaskType::from_entry_point(Some("f".to_owned()), Some(harness));
        let separate = |task: &TaskType| task.clone().with_separation(TestSeparation::Separate);

        for (task, stored) in [
            (TaskType::Stdio, json!(null)),
            (TaskType::function("f"), json!("f")),
            (TaskType::Joined { open_braces: 2 }, json!({"open_braces": 2})),
            (
                separate(&TaskType::function("f")),
                json!({"separate": "f", "harness": null}),
            ),
            (
                separate(&with_harness),
                json!({"separate": "f", "harness": harness}),
            ),
            (with_harness, json!({"function": "f", "harness": harness})),
        ] {
            assert_eq!(serde_json::to_value(&task).unwrap(), stored);
            assert_eq!(serde_json::from_value::<TaskType>(stored).unwrap(), task);
        }
    }

    #[test]
    fn markers_must_be_entire_lines() {
        for (test, code) in [
            ("a\n", "a\n"),
            ("#: program\na\n", "a\n"),
            ("x = 1 #: program\n#: program\na\n", "a\n"),
            ("a #: program\n", "a #: program\n"),
        ] {
            assert_eq!(code_of(test), code);
        }
        for (harness, shared) in [
            ("a\r\n#: tests\r\nb\r\n", Some("a\r\n")),
            ("#: tests\nb\n", None),
            ("a #: tests\nb", Some("a #: tests\nb")),
        ] {
            assert_eq!(Harness::new(harness).shared_part(), shared.map(Harness::new));
        }
        assert!(Harness::new("x = 1\n#: record\n").records());
        assert!(!Harness::new("x = 1 #: record\n").records());
    }
}

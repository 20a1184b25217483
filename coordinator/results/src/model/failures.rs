//! The causes of a run's failed samples, and the warning about early failures.

use std::collections::BTreeMap;

use roundhouse_proto::is_default;
use serde::{Deserialize, Serialize};

/// Parts of the messages about a missing library.
const NO_LIBRARY: [&str; 11] = [
    "ModuleNotFoundError",
    "ImportError",
    "Cannot find module",
    "NoClassDefFoundError",
    ".h: No such file",
    ".hpp: No such file",
    "error: package ",
    "error[E0432]",
    "no required module provides",
    "cannot find package",
    " in @INC",
];

/// Why a run's samples failed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FailureSummary {
    /// The number of failed samples for each cause that occurred.
    pub causes: BTreeMap<FailureCause, usize>,
    /// The commonest exceptions among the crashes, in descending order.
    pub exceptions: Vec<ExceptionCount>,
    /// The number of early failures.
    pub early: usize,
    /// The number of samples that could not import a library.
    #[serde(skip_serializing_if = "is_default")]
    pub failed_imports: usize,
    /// For each interpreter, the number of samples that probably failed because of its fixed limit on recursion.
    #[serde(skip_serializing_if = "is_default")]
    pub capped_recursion: BTreeMap<String, usize>,
    /// Present if there are unusually many of them.
    #[serde(skip_serializing_if = "is_default")]
    pub warning: Option<FailureWarning>,
}

impl FailureSummary {
    /// Whether the warning about early failures already gives this advice.
    pub(crate) fn advises(&self, remedy: FailureRemedy) -> bool {
        self.warning
            .as_ref()
            .is_some_and(|warning| warning.remedy == remedy)
    }
}

/// How many samples crashed with one exception.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the fields are what their names say")]
pub struct ExceptionCount {
    pub name: String,
    pub samples: usize,
}

/// The warning that unusually many samples failed early.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailureWarning {
    /// The number of early failures.
    pub early: usize,
    /// The number of samples that were examined.
    pub total: usize,
    /// The commonest message, as `example` has it. It may be a program's output.
    pub message: String,
    /// Why that sample failed. Older summaries leave this out.
    #[serde(default, skip_serializing_if = "is_default")]
    pub cause: Option<FailureCause>,
    /// The number of samples with that message, apart from names and numbers.
    pub with_message: usize,
    /// The name of the first such sample.
    pub example: String,
    /// What is likely to help.
    pub remedy: FailureRemedy,
}

/// Why a sample failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[derive(strum::IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum FailureCause {
    /// A test found a wrong result.
    WrongResult,
    /// The program raised an exception, or ended with a signal or an error status.
    Crash,
    /// The program exceeded the limit of time, memory or output.
    Limit,
    /// The program does not compile.
    CompileError,
    /// No program was found in the answer, or there is no answer.
    NoProgram,
    /// The answer reached the token limit, and has no program that compiles.
    CutOff,
    /// The problem has no tests, or a newer release knows more causes.
    #[serde(other)]
    Other,
}

/// What is likely to help against an early failure. [`crate::sentences`] has the advice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "the advice explains each variant")]
pub enum FailureRemedy {
    MoreTokens,
    LargerContext,
    ReadRefusals,
    TrimPrompt,
    RestoreIndentation,
    InstallLibrary,
    UseStandardStreams,
    AskForTags,
    AskForCode,
    CheckReturn,
    CheckSamples,
    CheckHarness,
    #[serde(other)]
    CompareWithAnswer,
}

/// What may have decided a sample, and might not with another setting or host. The weightiest comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[derive(strum::VariantArray)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "the other variants are what their names say")]
pub enum Handicap {
    CutOff,
    MissingLibrary,
    NoProgram,
    UnknownFinish,
    Timeout,
    /// It has passed after an answer broke off and was drawn again. That is a handicap of the other side.
    Redrawn,
}

pub(crate) fn names_missing_library(message: &str) -> bool {
    NO_LIBRARY.iter().any(|part| message.contains(part))
}

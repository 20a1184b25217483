//! The work that the coordinator assigns to workers, and the ways in which that work can fail.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strum::{AsRefStr, Display, EnumString, IntoStaticStr, VariantArray};

use crate::causes::{CrashKind, ErrorCause};
use crate::comparator::Comparator;
use crate::completion::CompletionPrompt;
use crate::digest::{Digest, Payload};
use crate::ids::JobId;
use crate::language::Language;
use crate::limits::Limits;
use crate::names::UnknownName;
use crate::old_sentences;
use crate::problem::Tier;
use crate::run::ProblemParts;
use crate::run::judging::CaseRules;
use crate::session::{SessionEvent, SessionSettings};
use crate::task::TaskType;

/// The role of a worker.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize
)]
#[derive(AsRefStr, Display, EnumString, IntoStaticStr, VariantArray)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
#[strum(parse_err_ty = UnknownName, parse_err_fn = unknown_role)]
pub enum Role {
    /// Generation: runs sessions with a model.
    Gen,
    /// Evaluation: runs programs.
    Eval,
}

fn unknown_role(text: &str) -> UnknownName {
    UnknownName::new::<Role>("role", text)
}

/// A session to run, either from the start or from the point where an earlier attempt was interrupted.
#[derive(Clone, Debug, PartialEq)]
pub struct GenerateWork {
    /// The digest of the problem statement, which is stored as UTF-8 text.
    pub statement: Digest,
    /// The digest of the encoded [`crate::TestSet`] of public examples. Used by tester modes that run the examples.
    pub public_cases: Option<Digest>,
    /// Digest of the encoded [`crate::ReferenceMaterial`]. Set only for the offline `reference` model.
    pub reference: Option<Digest>,
    /// Digest of the encoded [`crate::Recording`]. Set only for the offline `recorded` model.
    pub recording: Option<Digest>,
    /// The name of the model's endpoint, or `None` for offline models.
    pub endpoint: Option<String>,
    /// The task type. It never includes a harness or a separate test process, because a session does not run tests
    /// itself.
    pub task: TaskType,
    /// The zero-based index of this session among the problem's samples. If the request options contain a `seed`, the
    /// index is added to that seed.
    pub sample: u32,
    /// Whether to bypass the response cache. Set when retrying a problem that failed with the cached responses.
    pub skip_cached_answers: bool,
    /// Whether the files that an external method reads are recorded.
    pub records_files: bool,
    /// The blob of the [`crate::method_files::SourceSnapshot`] to which that method must keep.
    pub source: Option<Digest>,
    /// The run's latest records of files, which show what the method writes itself.
    pub file_records: Vec<Digest>,
    /// What the next call had used up when the session gave up its slot.
    pub failed_tries: Option<FailedTries>,
    /// The blob with the replies that earlier versions of that method got for this sample.
    pub earlier_replies: Option<Digest>,
    /// Whether the problem's package has the entry point, and calls the answer's functions.
    pub has_driver: bool,
    /// Whether a [`StatementRule`] judges the problem's public tests.
    pub has_statement_rule: bool,
    /// The problem's time limit to mention in the prompt, in milliseconds.
    pub time_limit_ms: Option<u64>,
    /// The problem's memory limit to mention in the prompt, in bytes.
    pub memory_limit_bytes: Option<u64>,
    /// Settings of the session.
    pub settings: SessionSettings,
    /// The models whose calls start at [`SessionSettings::raised_limit`].
    pub raised_models: Vec<String>,
    /// Whether an answer that outgrows Ollama's context is set aside.
    pub pauses_for_context: bool,
    /// The largest context that each of the run's models has outgrown, in tokens. Its calls need a larger one.
    pub outgrown_contexts: BTreeMap<String, u64>,
    /// The models whose calls start at [`SessionSettings::long_answer_limit`], unless they are among `raised_models`.
    pub long_answer_models: Vec<String>,
    /// The events from earlier attempts, oldest first.
    pub resume: Vec<SessionEvent>,
    /// The test reports of rounds from earlier attempts, each as (round, program digest, encoded report).
    pub reports: Vec<(u32, Digest, Payload)>,
    /// Digest of the encoded [`PromptSet`], or `None` if only built-in templates are used.
    pub prompts: Option<Digest>,
    /// The base model's input. Set only together with [`SessionSettings::completion`].
    pub completion: Option<CompletionPrompt>,
    /// The parts of the problem, if the run has stored them.
    pub parts: Option<Box<ProblemParts>>,
}

/// How much of its limits a call has used without getting an answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FailedTries {
    /// The number of tries.
    pub count: u32,
    /// How many of them hit a rate limit or an overloaded server.
    pub throttled: u32,
    /// The total delay between the tries.
    pub waited_ms: u64,
    /// The time that counts towards the call's time limit.
    pub elapsed_ms: u64,
}

/// Prompt templates that override the built-in ones. The set is stored as a separate blob.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PromptSet {
    /// Templates by name, such as `coder`.
    pub templates: BTreeMap<String, String>,
}

impl PromptSet {
    /// The name of the system message template, which has no built-in counterpart.
    pub const SYSTEM: &'static str = "system";
    /// The name of the entry, and of the variable, with the pieces of a published wording. The entry is no template, but
    /// a JSON object of texts.
    pub const PIECES: &'static str = "pieces";
}

/// How a test case's process is started. The variants are ordered from fastest to slowest; the slowest is also the
/// simplest.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize
)]
#[derive(AsRefStr, Display, EnumString, VariantArray)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
#[strum(parse_err_ty = UnknownName, parse_err_fn = unknown_start_mode)]
pub enum StartMode {
    /// Forked from an interpreter that has already compiled the program. Falls back to `Natural` if the program could
    /// detect the precompilation.
    #[default]
    Fast,
    /// Forked from an interpreter that has not loaded the program. The child then reads and runs the program as usual.
    Natural,
    /// A new interpreter process.
    Fresh,
}

fn unknown_start_mode(text: &str) -> UnknownName {
    UnknownName::new::<StartMode>("start mode", text)
}

/// How the processes of a program are started, and whether an earlier report may be reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Execution {
    /// The start mode.
    pub start: StartMode,
    /// How many cases per 1000 (0 to 1000) are rerun in a slower start mode than `start`, to verify their results.
    pub audit_per_mille: u32,
    /// Whether the report for an identical program under identical conditions may be reused.
    pub reuse: bool,
}

impl Default for Execution {
    fn default() -> Self {
        Self {
            start: StartMode::Fast,
            audit_per_mille: 10,
            reuse: true,
        }
    }
}

/// What a problem's statement accepts beyond its official comparison, such as other right answers or a rounding error.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct StatementRule {
    /// A built-in comparator or a Python checker.
    pub comparator: Comparator,
    /// Whether it applies only to public tests. Between rounds, the other tests are a model's own, and may be invalid.
    pub is_for_public_only: bool,
}

/// A program to run against a test set.
#[derive(Clone, Debug, PartialEq)]
pub struct EvaluateWork {
    /// The program's source.
    pub program: Payload,
    /// The language.
    pub language: Language,
    /// The digest of the encoded [`crate::TestSet`].
    pub tests: Digest,
    /// Resource limits of each test case.
    pub limits: Limits,
    /// The comparator for outputs.
    pub comparator: Comparator,
    /// Judges the outputs that `comparator` rejects. That comparator has no checker then.
    pub statement_rule: Option<StatementRule>,
    /// When a test case fails, and when failures end the evaluation.
    pub case_rules: CaseRules,
    /// The total number of characters to keep from the beginning and end of the output.
    pub output_chars: u32,
    /// Whether the report instead keeps whole outputs, in order, until they have [`Self::FULL_OUTPUT_BYTES`] together.
    pub full_output: bool,
    /// The task type, which determines what the program must do and how the cases are interpreted.
    pub task: TaskType,
    /// How processes are started, and whether an earlier report may be reused.
    pub execution: Execution,
    /// The Python packages that the benchmark provides. A worker does not judge a program that imports one which it lacks.
    pub usual_packages: Vec<String>,
}

impl EvaluateWork {
    /// The maximum size of all outputs in a report with [`Self::full_output`].
    pub const FULL_OUTPUT_BYTES: u32 = 8 << 20;

    /// Returns the maximum size of all outputs in the report, if they share a limit.
    pub fn output_bytes_max(&self) -> Option<usize> {
        self.full_output.then_some(Self::FULL_OUTPUT_BYTES as usize)
    }

    /// Returns how many characters of one output are collected. Half of them come from its beginning.
    pub fn collected_chars(&self) -> u32 {
        if self.full_output {
            2 * Self::FULL_OUTPUT_BYTES
        } else {
            self.output_chars
        }
    }

    /// Returns the comparator that has the last word. Only that one can have a checker.
    pub fn final_comparator(&self) -> Comparator {
        self.statement_rule
            .map_or(self.comparator, |rule| rule.comparator)
    }

    /// Returns the comparator of the statement rule, if that applies to the tests of `tier`.
    pub fn statement_rule_for(&self, tier: Tier) -> Option<Comparator> {
        let rule = self.statement_rule?;
        (!rule.is_for_public_only || tier == Tier::Public).then_some(rule.comparator)
    }

    /// Whether the program communicates with an interactor.
    pub fn is_interactive(&self) -> bool {
        self.task.is_stdio() && self.comparator.is_interactive()
    }
}

/// The work that a job performs.
#[derive(Clone, Debug, PartialEq)]
#[expect(
    clippy::large_enum_variant,
    reason = "one at a time, created when a job is granted and consumed by the worker that runs it"
)]
pub enum Work {
    /// Run a session.
    Generate(GenerateWork),
    /// Judge a program.
    Evaluate(EvaluateWork),
}

impl Work {
    /// The role that does this work.
    pub fn role(&self) -> Role {
        match self {
            Self::Generate(_) => Role::Gen,
            Self::Evaluate(_) => Role::Eval,
        }
    }
}

/// A job's priority relative to other jobs of the same role. Lower values run first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Priority(pub u8);

impl Priority {
    /// The priority of a round's tests, which a session is waiting for.
    pub const URGENT: Self = Self(0);
    /// The priority of sessions and final evaluations.
    pub const NORMAL: Self = Self(100);
    /// The priority for evaluating a round's program. Such a job delays nothing except the run's completion.
    pub const LOWEST: Self = Self(200);

    /// All priorities, the most urgent first.
    pub const ALL: [Self; 3] = [Self::URGENT, Self::NORMAL, Self::LOWEST];

    /// The priority of a job.
    pub fn for_job(job: &JobId) -> Self {
        match job.kind {
            crate::ids::JobKind::RoundTests { .. } => Self::URGENT,
            crate::ids::JobKind::Generate | crate::ids::JobKind::Evaluate => Self::NORMAL,
            crate::ids::JobKind::EvaluateRound { .. } => Self::LOWEST,
        }
    }
}

/// The kind of an infrastructure error: what failed, and whether a retry can help.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FailureClass {
    /// The model was unreachable or refused to answer.
    Model,
    /// The job itself is at fault, and would fail on any worker.
    Job,
    /// The infrastructure failed; a retry may help.
    InfraRetry,
    /// The infrastructure failed, and this worker cannot run the job.
    InfraFatal,
    /// The job was cancelled.
    Cancelled,
    /// The program imports one of [`EvaluateWork::usual_packages`], and the judge lacks it.
    MissingPackage,
}

/// An infrastructure error. It never counts as a verdict on a program.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(from = "StoredFailure")]
#[error("{message}")]
pub struct Failure {
    /// The kind of error.
    pub class: FailureClass,
    /// The error message, in lowercase and without a full stop.
    pub message: String,
    /// Whether the method, the request or the infrastructure is at fault.
    pub cause: ErrorCause,
    /// Set for a crash that needs advice of its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub crash: Option<CrashKind>,
}

/// A failure in the store or in a summary. Releases up to 0.9 stored no cause.
#[derive(Deserialize)]
struct StoredFailure {
    class: FailureClass,
    message: String,
    cause: Option<ErrorCause>,
    crash: Option<CrashKind>,
}

impl From<StoredFailure> for Failure {
    fn from(stored: StoredFailure) -> Self {
        match stored.cause {
            Some(cause) => Self {
                class: stored.class,
                message: stored.message,
                cause,
                crash: stored.crash,
            },
            None => old_sentences::failure(stored.class, stored.message),
        }
    }
}

impl Failure {
    /// Creates an error of the given class, with the cause [`ErrorCause::Loss`].
    pub fn new(class: FailureClass, message: impl Into<String>) -> Self {
        Self {
            class,
            message: message.into(),
            cause: ErrorCause::Loss,
            crash: None,
        }
    }

    /// Sets the cause.
    #[must_use]
    pub fn with_cause(self, cause: ErrorCause) -> Self {
        Self { cause, ..self }
    }

    /// Blames the failure on the run's external method.
    #[must_use]
    pub fn into_crash(self, kind: Option<CrashKind>) -> Self {
        Self {
            cause: ErrorCause::Crash,
            crash: kind,
            ..self
        }
    }

    /// Whether another attempt may succeed.
    pub fn is_transient(&self) -> bool {
        match self.class {
            FailureClass::InfraRetry | FailureClass::InfraFatal | FailureClass::Cancelled => true,
            FailureClass::Model | FailureClass::Job | FailureClass::MissingPackage => false,
        }
    }
}

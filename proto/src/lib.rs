//! The domain types that all crates share, and their wire format.
//!
//! The types do not depend on disks, networks or clocks. The wire format ([`wire`]) is used only at process boundaries.
//! A failed conversion reports which field was invalid.

#![cfg_attr(not(test), warn(clippy::match_bool))]

pub mod amounts;
pub mod api_format;
mod causes;
pub mod check;
pub mod checker;
pub mod comparator;
pub mod completion;
pub mod diagnostic;
pub mod digest;
pub mod evaluation;
pub mod external_method;
pub mod extraction;
mod extraction_changes;
pub mod file_marks;
mod gap;
pub mod ids;
pub mod language;
pub mod limits;
pub mod link;
pub mod lru_cache;
pub mod method_files;
pub mod names;
mod notice;
pub mod old_sentences;
pub mod package;
pub mod problem;
pub mod protocol;
pub mod recording;
pub mod release;
mod remark;
mod reported_model;
pub mod run;
pub mod session;
pub mod shell;
pub mod task;
pub mod text;
pub mod token_limit;
pub mod verdict;
pub mod wire;
pub mod work;

pub use api_format::ApiFormat;
pub use causes::{CancelCause, CrashKind, ErrorCause, KeyRefusal, KeyRefusalCause};
pub use comparator::Comparator;
pub use completion::{Completion, CompletionPrompt, Prefill};
pub use digest::{Digest, Payload};
pub use evaluation::{Audit, CaseResult, CheckerFeedback, Clip, EvaluationReport, FailedCall, Isolation};
pub use external_method::{ExternalMethod, MethodCrash, MethodEnding, MethodId, MethodSelector};
pub use extraction::{AssemblyRules, ExtractionRule, ExtractionVersion};
pub use gap::{CodeGap, GAP_MARK};
pub use ids::{CoordinatorId, JobId, JobKind, LeaseId, ProcessId, RunId, WorkerId};
pub use language::Language;
pub use limits::Limits;
pub use notice::{ExpectedBill, LOSS_REPEATS_MAX, Notice};
pub use problem::{Case, Problem, Program, ReferenceMaterial, TestSet, Tier};
pub use recording::{RecordedCall, Recording};
pub use remark::{FreeText, Remark, TokenBound};
pub use reported_model::ReportedModel;
pub use run::judging::{CaseRules, EvaluationSettings, LimitsRule, MemoryRule, TimeRule};
pub use run::quarantine::{KnownFault, Quarantine, QuarantineReason, QuarantinedProblem};
pub use run::{GivenProgram, ProblemParts, ProblemSpec};
pub use session::{
    CallRules, FinalChoice, FinishReason, GenerationMethod, GenerationOutcome, ProgramRules,
    REASONING_MAX_TOKENS, RepeatRules, Sampling, SessionEvent, SessionSettings, Speaker, StopReason,
    TesterMode, Usage,
};
pub use task::{Harness, TaskType, TestSeparation};
pub use verdict::Verdict;
pub use wire::WireError;
pub use work::{
    EvaluateWork, Execution, Failure, FailureClass, GenerateWork, PromptSet, Role, StartMode, StatementRule,
    Work,
};

/// Whether a value is its type's default. Used with `skip_serializing_if` to omit such fields from stored data.
pub fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

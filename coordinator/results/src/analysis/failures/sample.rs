//! Finds out why one sample failed.

use roundhouse_core::run::RunSpec;
use roundhouse_core::views::summary::{ProblemOutcome, ProblemSummary};
use roundhouse_proto::{
    Clip, EvaluationReport, ExtractionRule, FinishReason, Payload, ProblemSpec, SessionEvent, Speaker,
    StopReason, Verdict,
};

use super::messages;
use crate::model::failures::{FailureCause, FailureRemedy, names_missing_library};

/// Parts of the messages which show that a program's names or text could not be resolved.
const UNRESOLVED: [&str; 9] = [
    "NameError",
    "SyntaxError",
    "IndentationError",
    "TabError",
    "ReferenceError",
    "NoSuchMethodError",
    "undefined function",
    "command not found",
    "does not define",
];

impl FailureRemedy {
    /// Returns the remedy for a session that ended without a program, unless the user's budget ended it.
    pub(crate) fn for_missing_program(run: &RunSpec, reason: StopReason) -> Option<Self> {
        Some(match (reason, &run.session.completion) {
            (StopReason::Budget, _) => return None,
            (StopReason::Truncated, _) => Self::MoreTokens,
            (StopReason::ContextLimit, _) => Self::LargerContext,
            (StopReason::Refused, _) => Self::ReadRefusals,
            (_, Some(completion)) if !completion.trim_prompt => Self::TrimPrompt,
            (_, Some(_)) => Self::CompareWithAnswer,
            (_, None) if run.session.external.is_some() => Self::CheckReturn,
            (_, None) if run.session.extraction == ExtractionRule::Tagged => Self::AskForTags,
            (_, None) => Self::AskForCode,
        })
    }

    fn for_message(run: &RunSpec, spec: &ProblemSpec, message: &str) -> Self {
        if names_missing_library(message) {
            Self::InstallLibrary
        } else if spec.given.is_some() {
            Self::CheckSamples
        } else if run.session.extraction == ExtractionRule::Tagged {
            Self::AskForTags
        } else if run.session.completion.is_some() && message.contains("indent") {
            Self::RestoreIndentation
        } else {
            Self::CompareWithAnswer
        }
    }
}

/// The failure of one sample.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SampleFailure {
    /// Why it failed.
    pub cause: FailureCause,
    /// One line about the failure, or empty. It may be the program's output.
    pub message: String,
    /// What would help if many samples failed in this way. `None` if a test has judged the program's logic.
    pub(super) remedy: Option<FailureRemedy>,
    /// Whether it certainly failed before that. Other crashes are suspect only if many have the same message.
    pub(super) is_early: bool,
    pub(super) has_program: bool,
}

impl SampleFailure {
    /// Returns `None` unless the sample counts as failed.
    pub fn classify(
        run: &RunSpec,
        spec: &ProblemSpec,
        problem: &ProblemSummary,
        report: Option<&EvaluationReport>,
    ) -> Option<Self> {
        let has_program = !matches!(problem.outcome, ProblemOutcome::NoProgram(_));
        let failure = |cause, message: &str, remedy| Self {
            cause,
            message: message.to_owned(),
            remedy,
            is_early: true,
            has_program,
        };
        let cut_off = failure(
            FailureCause::CutOff,
            "the answer was cut off",
            Some(FailureRemedy::MoreTokens),
        );

        let has_passed_none = match problem.outcome {
            ProblemOutcome::Open | ProblemOutcome::Error(_) => return None,
            ProblemOutcome::NoProgram(StopReason::Truncated) => return Some(cut_off),
            ProblemOutcome::NoProgram(reason) => {
                let remedy = match spec.given {
                    Some(_) => Some(FailureRemedy::CheckHarness),
                    None => FailureRemedy::for_missing_program(run, reason),
                };
                let message = format!("no program ({reason})");
                return Some(failure(FailureCause::NoProgram, &message, remedy));
            }
            ProblemOutcome::Judged { .. } if problem.outcome.is_pass() || spec.lacks_interactor => {
                return None;
            }
            ProblemOutcome::Judged { passed, .. } => passed == 0,
        };

        let Some(test) = report.and_then(EvaluationReport::deciding_failure) else {
            return Some(failure(FailureCause::Other, "", None));
        };

        let remedy = |message: &str| has_passed_none.then(|| FailureRemedy::for_message(run, spec, message));
        let is_cut_off = matches!(last_answer_of_coder(problem), Some((FinishReason::Length, _)));
        Some(match test.verdict {
            Verdict::CompileError if is_cut_off => cut_off,
            Verdict::CompileError => {
                let message = messages::compiler_message(&test.stderr_tail);
                failure(FailureCause::CompileError, &message, remedy(&message))
            }
            Verdict::RuntimeError => {
                let message = messages::crash_message(test, run.session.language);
                let is_early =
                    names_missing_library(&message) || UNRESOLVED.iter().any(|part| message.contains(part));
                Self {
                    is_early,
                    ..failure(FailureCause::Crash, &message, remedy(&message))
                }
            }
            Verdict::WrongAnswer
                if has_passed_none
                    && spec.task.is_stdio()
                    && !run.comparator_of(spec).is_interactive()
                    && test.stdout == Clip::default() =>
            {
                let remedy = Some(FailureRemedy::UseStandardStreams);
                failure(FailureCause::WrongResult, "the program printed nothing", remedy)
            }
            Verdict::WrongAnswer => failure(FailureCause::WrongResult, "", None),
            Verdict::TimeLimit | Verdict::MemoryLimit | Verdict::OutputLimit => {
                failure(FailureCause::Limit, "", None)
            }
            Verdict::Accepted | Verdict::InternalError => failure(FailureCause::Other, "", None),
        })
    }
}

/// Whether a test failed because the program, the test or the checker could not import a library.
pub fn has_failed_import(report: &EvaluationReport) -> bool {
    let mut failed = report
        .cases
        .iter()
        .filter(|test| test.verdict != Verdict::Accepted);
    failed.any(|test| {
        let feedback = test.assessment.as_ref().map_or("", |feedback| &feedback.message);
        names_missing_library(&test.stderr_tail) || names_missing_library(feedback)
    })
}

/// Returns how the coder's last answer ended, and its reasoning.
pub(crate) fn last_answer_of_coder(problem: &ProblemSummary) -> Option<(FinishReason, Option<&Payload>)> {
    problem.events.iter().rev().find_map(|event| match event {
        SessionEvent::Said {
            speaker: Speaker::Coder,
            finish,
            reasoning,
            ..
        } => Some((*finish, reasoning.as_ref())),
        _ => None,
    })
}

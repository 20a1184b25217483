//! Wire conversions of evaluation reports.

use super::bounds::CASES_MAX;
use super::fields::{cut, number_of, same_words};
use super::{FieldReader, WireError, v1};
use crate::evaluation::{Audit, CaseResult, CheckerFeedback, Clip, EvaluationReport, FailedCall};
use crate::package::scoring::Points;
use crate::verdict::Verdict;

same_words!(Verdict {
    Accepted,
    WrongAnswer,
    RuntimeError,
    OutputLimit,
    TimeLimit,
    MemoryLimit,
    CompileError,
    InternalError,
});

message!(Clip {
    head: text,
    left_out,
    tail: text,
});

impl From<CaseResult> for v1::CaseResult {
    fn from(result: CaseResult) -> Self {
        let assessment = result.assessment.map(|boxed| *boxed).unwrap_or_default();
        Self {
            case: result.case.into(),
            verdict: number_of::<_, v1::Verdict>(result.verdict),
            not_run: result.not_run,
            cpu_ms: result.cpu_ms,
            wall_ms: result.wall_ms,
            memory_bytes: result.memory_bytes,
            exit_code: result.exit_code.map(i64::from),
            signal: result.signal.map(i64::from),
            stdout: Some(result.stdout.into()),
            stderr_tail: result.stderr_tail,
            checker_message: assessment.message,
            score: assessment.score,
            score_is_share: assessment.is_share,
            call: result.call.map(|call| (*call).into()),
            uncopied: result.uncopied.map(cut),
            is_unofficial: result.is_unofficial,
        }
    }
}

impl TryFrom<v1::CaseResult> for CaseResult {
    type Error = WireError;
    fn try_from(result: v1::CaseResult) -> Result<Self, WireError> {
        let fields = FieldReader::new("CaseResult");
        let status = |field, value: Option<i64>| value.map(|value| fields.signed(field, value)).transpose();
        let uncopied = result.uncopied.map(|text| fields.reason("uncopied", text));

        let mut assessment = CheckerFeedback::new(
            fields.reason("checker_message", result.checker_message)?,
            fields.optional_name("score", result.score)?,
        );
        if let Some(assessment) = &mut assessment {
            assessment.is_share = result.score_is_share;
        }

        Ok(Self {
            case: fields.number("case", result.case)?,
            verdict: fields.choice::<v1::Verdict, _>("verdict", result.verdict)?,
            not_run: result.not_run,
            cpu_ms: result.cpu_ms,
            wall_ms: result.wall_ms,
            memory_bytes: result.memory_bytes,
            exit_code: status("exit_code", result.exit_code)?,
            signal: status("signal", result.signal)?,
            stdout: fields.required("stdout", result.stdout)?,
            stderr_tail: fields.text("stderr_tail", result.stderr_tail)?,
            assessment,
            call: fields.optional("call", result.call)?.map(Box::new),
            uncopied: uncopied.transpose()?,
            is_unofficial: result.is_unofficial,
        })
    }
}

message!(FailedCall {
    arguments: text,
    expected: text,
});

message!(EvaluationReport with version {
    cases: each(CASES_MAX),
    isolation: choice(Isolation),
    interpreter: name,
    busy_ms,
    audit: or_default,
    reused,
    missing_layers: notes,
    unsupported: notes,
    points: if_present,
});

message!(Points {
    earned_micros,
    max_micros
});

message!(Audit {
    audited: number,
    mismatched: number,
    empty_accepted: number,
    output_unchecked: number,
});

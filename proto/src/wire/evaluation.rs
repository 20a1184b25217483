//! Wire conversions of evaluation reports.

use super::bounds::CASES_MAX;
use super::fields::{number_of, same_words};
use super::{BLOB_VERSION, Fields, WireError, v1};
use crate::evaluation::{Assessment, Audit, CaseResult, Clip, EvaluationReport, FailedCall};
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

impl From<Clip> for v1::Clip {
    fn from(clip: Clip) -> Self {
        Self {
            head: clip.head,
            left_out: clip.left_out,
            tail: clip.tail,
        }
    }
}

impl TryFrom<v1::Clip> for Clip {
    type Error = WireError;
    fn try_from(clip: v1::Clip) -> Result<Self, WireError> {
        let fields = Fields::of("Clip");
        Ok(Self {
            head: fields.text("head", clip.head)?,
            left_out: clip.left_out,
            tail: fields.text("tail", clip.tail)?,
        })
    }
}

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
            call: result.call.map(|call| (*call).into()),
        }
    }
}

impl TryFrom<v1::CaseResult> for CaseResult {
    type Error = WireError;
    fn try_from(result: v1::CaseResult) -> Result<Self, WireError> {
        let fields = Fields::of("CaseResult");
        let status = |field, value: Option<i64>| value.map(|value| fields.signed(field, value)).transpose();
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
            assessment: Assessment::new(
                fields.reason("checker_message", result.checker_message)?,
                fields.optional_name("score", result.score)?,
            ),
            call: fields.optional("call", result.call)?.map(Box::new),
        })
    }
}

impl From<FailedCall> for v1::FailedCall {
    fn from(call: FailedCall) -> Self {
        Self {
            arguments: call.arguments,
            expected: call.expected,
        }
    }
}

impl TryFrom<v1::FailedCall> for FailedCall {
    type Error = WireError;
    fn try_from(call: v1::FailedCall) -> Result<Self, WireError> {
        let fields = Fields::of("FailedCall");
        Ok(Self {
            arguments: fields.text("arguments", call.arguments)?,
            expected: fields.text("expected", call.expected)?,
        })
    }
}

impl From<EvaluationReport> for v1::EvaluationReport {
    fn from(report: EvaluationReport) -> Self {
        Self {
            version: BLOB_VERSION,
            cases: report.cases.into_iter().map(Into::into).collect(),
            isolation: number_of::<_, v1::Isolation>(report.isolation),
            interpreter: report.interpreter,
            busy_ms: report.busy_ms,
            audit: Some(report.audit.into()),
            reused: report.reused,
        }
    }
}

impl TryFrom<v1::EvaluationReport> for EvaluationReport {
    type Error = WireError;
    fn try_from(report: v1::EvaluationReport) -> Result<Self, WireError> {
        let fields = Fields::of("EvaluationReport");
        fields.version(report.version, BLOB_VERSION)?;
        Ok(Self {
            cases: fields.each("cases", report.cases, CASES_MAX)?,
            isolation: fields.choice::<v1::Isolation, _>("isolation", report.isolation)?,
            interpreter: fields.name("interpreter", report.interpreter)?,
            busy_ms: report.busy_ms,
            audit: fields.optional("audit", report.audit)?.unwrap_or_default(),
            reused: report.reused,
        })
    }
}

impl From<Audit> for v1::Audit {
    fn from(audit: Audit) -> Self {
        Self {
            audited: audit.audited.into(),
            mismatched: audit.mismatched.into(),
            empty_accepted: audit.empty_accepted.into(),
            output_unchecked: audit.output_unchecked.into(),
        }
    }
}

impl TryFrom<v1::Audit> for Audit {
    type Error = WireError;
    fn try_from(audit: v1::Audit) -> Result<Self, WireError> {
        let fields = Fields::of("Audit");
        Ok(Self {
            audited: fields.number("audited", audit.audited)?,
            mismatched: fields.number("mismatched", audit.mismatched)?,
            empty_accepted: fields.number("empty_accepted", audit.empty_accepted)?,
            output_unchecked: fields.number("output_unchecked", audit.output_unchecked)?,
        })
    }
}

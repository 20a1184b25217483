//! Awards a program's points, and runs its package's grader if there is one.
//!
//! Each call of a grader is queued like a program with one test, so it gets the same sandbox and the same retries.

use std::sync::Arc;

use bytes::Bytes;
use roundhouse_proto::package::PackageRules;
use roundhouse_proto::package::grading::{GraderCall, GraderReplies, GraderResult};
use roundhouse_proto::package::scoring::Points;
use roundhouse_proto::package::sources::ProgramSources;
use roundhouse_proto::{
    Case, CaseResult, CaseRules, Comparator, Digest, EvaluateWork, Failure, Limits, TestSet, Tier, Verdict,
};

use super::PoolState;
use super::evaluation::LoadedEvaluation;
use crate::plan::{ProgramVerdicts, ReportStability, internal_error};
use crate::run::linked::LinkedProgram;
use crate::sandboxes::runner::SandboxFailure;

/// The CPU time limit for one call of a grader, in milliseconds.
const CPU_MS: u64 = 10_000;
/// How many characters of a grader's output are read.
const OUTPUT_CHARS: u32 = 400;

impl PoolState {
    /// Returns the points for `verdicts`, if the problem has any. If the grader fails, the last test gets an
    /// infrastructure error.
    pub(super) async fn award_points(
        &self,
        judged: &LoadedEvaluation,
        rules: &PackageRules,
        verdicts: &mut ProgramVerdicts,
    ) -> Result<Option<Points>, Failure> {
        let Some(scoring) = &rules.scoring else {
            return Ok(None);
        };
        let Some(grader) = &rules.grader else {
            return Ok(Some(scoring.award(&mut verdicts.cases)));
        };

        // Each turn settles at least one group.
        let mut replies = GraderReplies::new();
        loop {
            let call = match scoring.award_graded(&mut verdicts.cases, &replies) {
                Ok(points) => return Ok(Some(points)),
                Err(call) => call,
            };

            let result = self.call_grader(judged, grader, &call).await?;
            match read_reply(&result) {
                Ok(reply) => _ = replies.insert(call, reply),
                Err(failure) => {
                    verdicts.stability = ReportStability::Unstable;
                    if let Some(last) = verdicts.cases.last_mut() {
                        *last = internal_error(last.case, &failure);
                    }
                    return Ok(None);
                }
            }
        }
    }

    async fn call_grader(
        &self,
        judged: &LoadedEvaluation,
        grader: &ProgramSources,
        call: &GraderCall,
    ) -> Result<CaseResult, Failure> {
        let case = Case {
            tier: Tier::Private,
            input: Bytes::from(call.input.clone()),
            expected: Bytes::new(),
        };
        let tests = TestSet { cases: vec![case] };

        let work = EvaluateWork {
            language: grader.toolchain(),
            tests: Digest::compute(&tests.to_bytes()),
            limits: Limits {
                cpu_ms: CPU_MS,
                wall_ms: Limits::wall_for_cpu_ms(CPU_MS),
                ..Limits::default()
            },
            comparator: Comparator::Any,
            case_rules: CaseRules::default(),
            statement_rule: None,
            output_chars: OUTPUT_CHARS,
            full_output: false,
            ..judged.work.clone()
        };
        let evaluation = LoadedEvaluation {
            work,
            program: Bytes::new(),
            tests: Arc::new(tests),
            checker: None,
            ..judged.clone()
        };

        let mut program = LinkedProgram::from_sources(grader);
        program.arguments.clone_from(&call.arguments);
        let digest = Digest::compute(&evaluation.program);
        let (mut verdicts, _) = self.judge(evaluation, None, Some(program), digest).await?;
        Ok(verdicts.cases.remove(0))
    }
}

fn read_reply(result: &CaseResult) -> Result<GraderResult, SandboxFailure> {
    if result.verdict != Verdict::Accepted || result.exit_code != Some(0) {
        return Err(SandboxFailure(format!(
            "the package's grader failed ({}): {}",
            result.verdict,
            result.stderr_tail.trim_end()
        )));
    }

    let output = &result.stdout;
    match GraderResult::parse(&output.head) {
        Some(reply) if output.left_out == 0 => Ok(reply),
        Some(_) | None => Err(SandboxFailure(format!(
            "the package's grader printed {:?}; expected a verdict and a score, such as `AC 12.5`",
            output.head.trim_end()
        ))),
    }
}

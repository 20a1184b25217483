//! What a worker is sent with a job.

use roundhouse_proto::{EvaluateWork, GenerateWork, JobId, JobKind, Separation, TesterMode, Work};

use super::Run;
use crate::record::JobOutcome;
use crate::run::limits_of;

/// Most characters of an output that the report of a round's tests keeps.
const ROUND_OUTPUT_CHARS: u32 = 1_000;
/// Most characters of a wrong output that the final report keeps.
const FINAL_OUTPUT_CHARS: u32 = 1_000;

impl Run {
    /// The work item of a job, including all that earlier attempts left behind.
    pub(crate) fn work(&self, id: &JobId) -> Option<Work> {
        let (spec, problem) = self.problem(id.problem)?;
        if id.kind == JobKind::Generate {
            let reports = problem
                .tests
                .iter()
                .filter_map(|((round, program), job)| match job.outcome() {
                    Some(JobOutcome::Evaluated { report, .. }) => Some((*round, *program, report.clone())),
                    Some(JobOutcome::Generated(_) | JobOutcome::Error(_)) | None => None,
                });
            return Some(Work::Generate(GenerateWork {
                statement: spec.statement,
                public_cases: spec.public_cases,
                reference: spec.reference,
                time_limit_ms: spec.time_limit_ms,
                memory_limit_bytes: spec.memory_limit_bytes,
                settings: self.spec.session.clone(),
                resume: problem.events.clone(),
                reports: reports.collect(),
                prompts: self.spec.prompt_set,
                recording: spec.recording,
                endpoint: self.asked_at(id),
                task: spec
                    .task
                    .map_harness(|_| None)
                    .with_separation(Separation::Joined),
                sample: spec.sample,
                skip_cached_answers: self.spec.parent.is_some(),
            }));
        }
        let subject = self.job(id)?.subject.as_deref()?;
        let session = &self.spec.session;
        let evaluation = &self.spec.evaluation;
        // A round's program is judged like a final one.
        let is_final = !matches!(id.kind, JobKind::RoundTests { .. });
        Some(Work::Evaluate(EvaluateWork {
            program: subject.program.clone(),
            language: session.language,
            tests: subject.cases,
            limits: if is_final {
                limits_of(evaluation, spec)
            } else {
                session.limits
            },
            // A problem's checker or interactor trusts its cases, so it gets none that a model wrote.
            comparator: if is_final || session.tester == TesterMode::Public {
                self.spec.comparator_of(spec)
            } else {
                session.comparator
            },
            ignore_exit_status: evaluation.ignore_exit_status,
            timeouts_max: evaluation.timeouts_max,
            stop_on_first_failure: is_final && evaluation.stop_on_first_failure,
            output_chars: if is_final {
                FINAL_OUTPUT_CHARS
            } else {
                ROUND_OUTPUT_CHARS
            },
            // Tests between rounds decide no score, and recorded prompts quote the tracebacks of joined tests.
            task: if is_final {
                spec.task.clone()
            } else {
                spec.task.clone().with_separation(Separation::Joined)
            },
            execution: evaluation.execution,
        }))
    }
}

//! Builds the work item that a worker receives with a job.

use std::collections::BTreeMap;

use roundhouse_proto::run::benchmark::ComparatorOrigin;
use roundhouse_proto::{
    CaseRules, EvaluateWork, GenerateWork, JobId, JobKind, ProblemSpec, SessionEvent, StatementRule,
    TestSeparation, TesterMode, Work,
};

use super::Run;
use crate::record::JobOutcome;
use crate::run::RunSpec;

/// How many characters of a program's output a round's test report keeps.
const ROUND_OUTPUT_CHARS: u32 = 1_000;
/// The same limit for an external method, which may compare the outputs of its programs.
const METHOD_OUTPUT_CHARS: u32 = 16_000;

impl RunSpec {
    /// Builds the work item of a sample's session, without an endpoint and without any earlier progress.
    pub fn session_work(&self, spec: &ProblemSpec) -> GenerateWork {
        let task = spec
            .task
            .map_harness(|_| None)
            .with_separation(TestSeparation::Joined);

        // Included code calls the program's functions, so a patch must not add a call.
        let mut settings = self.session.clone();
        settings.patch &= !spec.is_linked();

        let changes = spec.session_changes();
        settings.tester = changes.tester.unwrap_or(settings.tester);

        GenerateWork {
            statement: spec.statement,
            public_cases: spec.public_cases,
            reference: spec.reference,
            time_limit_ms: spec.asked_rules().time_limit_ms,
            memory_limit_bytes: spec.memory_limit_bytes,
            settings,
            resume: Vec::new(),
            reports: Vec::new(),
            prompts: changes.prompts.or(self.prompt_set),
            recording: spec.recording,
            endpoint: None,
            task,
            sample: spec.sample,
            skip_cached_answers: self.parent.is_some(),
            records_files: self.method_version.is_some(),
            raised_models: Vec::new(),
            pauses_for_context: self.pauses_for_context,
            outgrown_contexts: BTreeMap::new(),
            long_answer_models: Vec::new(),
            earlier_replies: None,
            source: None,
            file_records: Vec::new(),
            failed_tries: None,
            has_driver: spec.package.as_ref().is_some_and(|package| package.has_driver),
            has_statement_rule: spec.statement_rule.is_some(),
            completion: spec.completion.clone(),
            parts: spec.parts.clone(),
        }
    }
}

impl Run {
    /// Builds a job's work item, including any progress from earlier attempts.
    pub(crate) fn work(&self, id: &JobId) -> Option<Work> {
        if id.kind == JobKind::Generate {
            self.generate_work(id).map(Work::Generate)
        } else {
            self.evaluate_work(id).map(Work::Evaluate)
        }
    }

    fn generate_work(&self, id: &JobId) -> Option<GenerateWork> {
        let (spec, problem) = self.problem(id.problem)?;

        let mut reports = Vec::new();
        for job in problem.jobs() {
            if let JobKind::RoundTests { round, program } = job.id.kind
                && let Some(JobOutcome::Evaluated { report, .. }) = job.outcome()
            {
                reports.push((round, program, report.clone()));
            }
        }

        let version = self.spec.method_version.as_ref();
        Some(GenerateWork {
            resume: problem.events.clone(),
            reports,
            endpoint: self.server_of(id),
            source: self.record.source,
            file_records: self.edits.records(),
            raised_models: self.calls.raised_models.iter().cloned().collect(),
            outgrown_contexts: self.calls.outgrown_contexts.clone(),
            long_answer_models: self.calls.long_answer_models.iter().cloned().collect(),
            earlier_replies: version.and_then(|version| version.earlier_replies.get(&id.problem).copied()),
            ..self.spec.session_work(spec)
        })
    }

    fn evaluate_work(&self, id: &JobId) -> Option<EvaluateWork> {
        let (spec, problem) = self.problem(id.problem)?;
        let subject = self.job(id)?.subject.as_deref()?;
        let session = &self.spec.session;
        let evaluation = &self.spec.evaluation;
        let mut work = evaluation.work(spec, session.language, subject.program.clone(), subject.cases);

        // An older release may have shown a failed import to the model, and a replay needs the same report.
        let rules = &self.spec.data_set.benchmark;
        let is_old_replay =
            spec.recording.is_some() && rules.comparator_origin == ComparatorOrigin::OlderRelease;
        if !(is_old_replay && matches!(id.kind, JobKind::RoundTests { .. })) {
            work.usual_packages.clone_from(&rules.usual_packages);
        }

        // A round's program is judged like a final one.
        if !super::rounds::has_round_rules(id.kind) {
            return Some(work);
        }

        let (are_public, output_chars) = match session.external {
            Some(_) => (spec.public_cases == Some(subject.cases), METHOD_OUTPUT_CHARS),
            // A tester that the problem has replaced writes no cases.
            None if spec.session_changes().tester.is_some() => (true, ROUND_OUTPUT_CHARS),
            None => (session.tester == TesterMode::Public, ROUND_OUTPUT_CHARS),
        };
        // A problem's checker or interactor assumes valid test cases, so never give it cases that a model wrote.
        let comparator = if are_public {
            work.comparator
        } else {
            work.comparator.for_written_cases().unwrap_or(session.comparator)
        };

        Some(EvaluateWork {
            limits: self.spec.round_limits(spec, subject.cases),
            comparator,
            statement_rule: work.statement_rule.map(|rule| StatementRule {
                is_for_public_only: true,
                ..rule
            }),
            case_rules: CaseRules {
                stop_on_first_failure: false,
                ..work.case_rules
            },
            output_chars,
            full_output: wants_full_output(id.kind, &problem.events),
            // Run round tests in the program's process. These tests affect no score, and recorded prompts contain the
            // tracebacks that in-process tests produce.
            task: work.task.with_separation(TestSeparation::Joined),
            ..work
        })
    }
}

/// Whether the session's request for this job has asked for whole outputs.
fn wants_full_output(job: JobKind, events: &[SessionEvent]) -> bool {
    let JobKind::RoundTests { round: tested, .. } = job else {
        return false;
    };

    events.iter().any(|event| match event {
        SessionEvent::TestRequest {
            round, full_output, ..
        } => *round == tested && *full_output,
        _ => false,
    })
}

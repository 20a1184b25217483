//! Wire conversions of the work assigned to workers.

use super::bounds::{EVENTS_MAX, NAME_MAX_BYTES, REPORTS_MAX, SPEAKERS_MAX, TEMPLATES_MAX};
use super::fields::{number_of, same_words};
use super::languages::custom_id;
use super::{FieldReader, WireError, v1};
use crate::digest::{Digest, Payload};
use crate::run::benchmark::USUAL_PACKAGES_MAX;
use crate::task::TestSeparation;
use crate::work::{
    EvaluateWork, Execution, FailedTries, GenerateWork, PromptSet, StartMode, StatementRule, Work,
};
use crate::{CaseRules, ProblemParts};

same_words!(StartMode { Fast, Natural, Fresh });

message!(Work { kind: oneof } as Work => { kind });

oneof! {
    Work as work::Kind, wrapping Generate, wrapping Evaluate;
}

message! { FailedTries { count, throttled, waited_ms, elapsed_ms } }

impl From<GenerateWork> for v1::GenerateWork {
    fn from(work: GenerateWork) -> Self {
        Self {
            statement: work.statement.into(),
            public_cases: work.public_cases.map(Into::into),
            reference: work.reference.map(Into::into),
            time_limit_ms: work.time_limit_ms,
            memory_limit_bytes: work.memory_limit_bytes,
            settings: Some(work.settings.into()),
            raised_models: work.raised_models,
            pauses_for_context: work.pauses_for_context,
            outgrown_contexts: work.outgrown_contexts.into_iter().map(Into::into).collect(),
            long_answer_models: work.long_answer_models,
            resume: work.resume.into_iter().map(Into::into).collect(),
            reports: work.reports.into_iter().map(Into::into).collect(),
            prompts: work.prompts.map(Into::into),
            recording: work.recording.map(Into::into),
            endpoint: work.endpoint,
            entry_point: work.task.entry_point().map(str::to_owned),
            joined_open_braces: work.task.open_braces().map(Into::into),
            sample: work.sample.into(),
            asks_anew: work.skip_cached_answers,
            records_files: work.records_files,
            has_driver: work.has_driver,
            has_statement_rule: work.has_statement_rule,
            earlier_replies: work.earlier_replies.map(Into::into),
            source: work.source.map(Into::into),
            file_records: work.file_records.into_iter().map(Into::into).collect(),
            failed_tries: work.failed_tries.map(Into::into),
            completion: work.completion.map(Into::into),
            parts: work.parts.map(|parts| (*parts).into()),
        }
    }
}

impl TryFrom<v1::GenerateWork> for GenerateWork {
    type Error = WireError;
    fn try_from(work: v1::GenerateWork) -> Result<Self, WireError> {
        let fields = FieldReader::new("GenerateWork");
        Ok(Self {
            statement: fields.digest("statement", &work.statement)?,
            public_cases: fields.optional_digest("public_cases", work.public_cases.as_ref())?,
            reference: fields.optional_digest("reference", work.reference.as_ref())?,
            time_limit_ms: work.time_limit_ms,
            memory_limit_bytes: work.memory_limit_bytes,
            settings: fields.required("settings", work.settings)?,
            raised_models: fields.texts("raised_models", work.raised_models, SPEAKERS_MAX, NAME_MAX_BYTES)?,
            pauses_for_context: work.pauses_for_context,
            outgrown_contexts: fields.map("outgrown_contexts", work.outgrown_contexts, SPEAKERS_MAX)?,
            long_answer_models: fields.texts(
                "long_answer_models",
                work.long_answer_models,
                SPEAKERS_MAX,
                NAME_MAX_BYTES,
            )?,
            resume: fields.each("resume", work.resume, EVENTS_MAX)?,
            reports: fields.each("reports", work.reports, REPORTS_MAX)?,
            prompts: fields.optional_digest("prompts", work.prompts.as_ref())?,
            recording: fields.optional_digest("recording", work.recording.as_ref())?,
            endpoint: fields.optional_name("endpoint", work.endpoint)?,
            task: fields.task(
                work.entry_point,
                None,
                TestSeparation::Joined,
                work.joined_open_braces,
            )?,
            sample: fields.number("sample", work.sample)?,
            skip_cached_answers: work.asks_anew,
            records_files: work.records_files,
            has_driver: work.has_driver,
            has_statement_rule: work.has_statement_rule,
            earlier_replies: fields.optional_digest("earlier_replies", work.earlier_replies.as_ref())?,
            source: fields.optional_digest("source", work.source.as_ref())?,
            file_records: fields.digests("file_records", &work.file_records)?,
            failed_tries: work.failed_tries.map(TryInto::try_into).transpose()?,
            completion: fields.optional("completion", work.completion)?,
            parts: fields.optional("parts", work.parts)?.map(Box::new),
        })
    }
}

message!(OutgrownContext {
    model: name,
    tokens,
} as (String, u64) => { (model, tokens) });

message!(ProblemParts {
    question: digest,
    starter_code: digest,
    difficulty: optional(reason),
});

message!(PromptSet with version { templates: map(TEMPLATES_MAX) });

message!(PromptTemplate { name: name, text: text } as (String, String) => { (name, text) });

message!(RoundReport {
    round: number,
    program: digest,
    report: required,
} as (u32, Digest, Payload) => { (round, program, report) });

impl From<EvaluateWork> for v1::EvaluateWork {
    fn from(work: EvaluateWork) -> Self {
        Self {
            program: Some(work.program.into()),
            language: number_of::<_, v1::Language>(work.language),
            custom_language: custom_id(work.language),
            tests: work.tests.into(),
            limits: Some(work.limits.into()),
            comparator: work.comparator.to_string(),
            statement_rule: work.statement_rule.map(|rule| rule.comparator.to_string()),
            rule_is_for_public_only: work.statement_rule.is_some_and(|rule| rule.is_for_public_only),
            ignore_exit_status: work.case_rules.ignore_exit_status,
            timeouts_max: work.case_rules.timeouts_max.into(),
            stop_on_first_failure: work.case_rules.stop_on_first_failure,
            output_chars: work.output_chars.into(),
            full_output: work.full_output,
            entry_point: work.task.entry_point().map(str::to_owned),
            joined_open_braces: work.task.open_braces().map(Into::into),
            harness: work.task.harness().copied().map(Into::into),
            separate: work.task.is_separate(),
            execution: Some(work.execution.into()),
            usual_packages: work.usual_packages,
        }
    }
}

impl TryFrom<v1::EvaluateWork> for EvaluateWork {
    type Error = WireError;
    fn try_from(work: v1::EvaluateWork) -> Result<Self, WireError> {
        let fields = FieldReader::new("EvaluateWork");
        let harness = fields.optional_digest("harness", work.harness.as_ref())?;
        let statement_rule = match &work.statement_rule {
            Some(text) => Some(StatementRule {
                comparator: fields.comparator("statement_rule", text)?,
                is_for_public_only: work.rule_is_for_public_only,
            }),
            None => None,
        };

        Ok(Self {
            program: fields.required("program", work.program)?,
            language: fields.language(work.language, &work.custom_language)?,
            tests: fields.digest("tests", &work.tests)?,
            limits: fields.required("limits", work.limits)?,
            comparator: fields.comparator("comparator", &work.comparator)?,
            statement_rule,
            case_rules: CaseRules {
                ignore_exit_status: work.ignore_exit_status,
                timeouts_max: fields.number("timeouts_max", work.timeouts_max)?,
                stop_on_first_failure: work.stop_on_first_failure,
            },
            output_chars: fields.number("output_chars", work.output_chars)?,
            full_output: work.full_output,
            task: fields.task(
                work.entry_point,
                harness,
                work.separate.into(),
                work.joined_open_braces,
            )?,
            execution: fields.required("execution", work.execution)?,
            usual_packages: fields.texts(
                "usual_packages",
                work.usual_packages,
                USUAL_PACKAGES_MAX,
                NAME_MAX_BYTES,
            )?,
        })
    }
}

message!(Execution {
    audit_per_mille: at_most(1000),
    start: choice(StartMode),
    reuse,
});

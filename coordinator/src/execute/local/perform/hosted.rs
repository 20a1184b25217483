//! A run whose model is called by another program, through the Python class `Benchmark`.
//!
//! A problem's number and a reply enter, and messages, work items and results leave. All of them come from the run's
//! specification and from a real session, so this module has no prompts and no rules. The tests stay in temporary files.

mod record;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use anyhow::{Context as _, bail};
use bytes::Bytes;
use parking_lot::Mutex;
use roundhouse_core::run::RunSpec;
use roundhouse_core::views::summary::{ProblemOutcome, ProblemSummary};
use roundhouse_dataset::BlobSpool;
use roundhouse_judge::LoadedEvaluation;
use roundhouse_proto::{
    Digest, EvaluationReport, FinishReason, GenerationOutcome, Payload, ProblemParts, ProblemSpec, PromptSet,
    Remark, RepeatRules, SessionEvent, TestSet,
};
use roundhouse_results::analysis::failures::SampleFailure;
use roundhouse_results::sentences::EN;
use roundhouse_server::driver::stamp;
use roundhouse_text::or_none::OrNone;
use roundhouse_worker::generate::prompts::PromptTemplates;
use roundhouse_worker::generate::{GenerationSession, SessionStep, SessionTask};
use roundhouse_worker::llm::{CallKind, ModelReply};
use roundhouse_worker::service::{AnsweredProblem, ServedBenchmark, verdict_keys};
use serde_json::{Value, json};

use self::record::ResultRecord;
use crate::messages::list::MessageList;
use crate::spec::announcement;
use crate::spec::build::RunDraft;

/// The specification and the blobs of the run, and its results so far.
pub(super) struct HostedRun {
    /// It has only the first sample of each problem.
    spec: RunSpec,
    samples: u32,
    /// The token limit that the user has given. The caller cannot raise a limit as a run does, so it gets none of ours.
    token_limit: Option<u32>,
    forgeable: BTreeSet<u32>,
    digest: Digest,
    blobs: BlobSpool,
    /// The compiled templates, by the blob that replaces built-in ones.
    templates: BTreeMap<Option<Digest>, Arc<PromptTemplates>>,
    results: Mutex<ResultRecord>,
}

impl HostedRun {
    pub(super) fn new(draft: RunDraft<'_>) -> anyhow::Result<Self> {
        let samples = draft.samples();
        let forgeable = draft.survey.forgeable.clone();
        let (mut spec, blobs) = draft.build_spec(stamp())?;
        spec.problems.retain(|problem| problem.sample == 0);

        let is_limit_given = spec.session.repeat_rules == RepeatRules::FixedLimit;
        let token_limit = is_limit_given.then_some(spec.session.sampling.max_tokens);
        if !is_limit_given {
            record_missing_limit(&mut spec);
        }

        // The caller cannot be asked to repeat a call with more tokens.
        spec.session.repeat_rules = RepeatRules::FixedLimit;
        spec.session.reasoning_max_tokens = None;
        spec.session.long_answer_max_tokens = None;

        let templates = compile_templates(&spec, &blobs)?;
        let identity = serde_json::to_vec(&(&spec.problems, &spec.session, &spec.evaluation, &spec.prompts))?;

        Ok(Self {
            spec,
            samples,
            token_limit,
            forgeable,
            digest: Digest::compute(&identity),
            blobs,
            templates,
            results: Mutex::default(),
        })
    }

    /// Notes what a run prints about its problems and its protocol before it starts.
    pub(super) fn announce(&self, messages: &mut MessageList) {
        announcement::announce(&self.spec.data_set, messages);
    }

    fn problem(&self, index: usize) -> anyhow::Result<&ProblemSpec> {
        self.spec
            .problems
            .get(index)
            .context("the benchmark has no such problem")
    }

    fn begin_session(&self, problem: &ProblemSpec) -> anyhow::Result<GenerationSession> {
        let work = self.spec.session_work(problem);
        let text = |digest| anyhow::Ok(String::from_utf8(self.blob(digest)?.into())?);
        let statement = text(work.statement)?;
        let public_cases = match work.public_cases {
            Some(digest) => TestSet::from_bytes(self.blob(digest)?)?,
            None => TestSet::default(),
        };

        let mut task = SessionTask::for_work(&work, statement, public_cases);
        if let Some(parts) = &work.parts {
            task.parts = Some(ProblemParts {
                question: text(parts.question)?,
                starter_code: text(parts.starter_code)?,
                difficulty: parts.difficulty.clone(),
            });
        }
        let templates = Arc::clone(&self.templates[&work.prompts]);
        Ok(GenerationSession::begin(task, templates)?)
    }

    /// Returns the reasons to doubt one result.
    fn warnings(&self, problem: &ProblemSpec, events: &[SessionEvent]) -> Vec<String> {
        let mut warnings = Vec::new();
        if let Some(fault) = self.spec.data_set.benchmark.faulty.get(&problem.source_id) {
            warnings.push(EN.known_fault(fault));
        }
        for event in events {
            if let SessionEvent::Said { remarks, .. } = event {
                warnings.extend(Remark::texts(remarks));
            }
        }
        warnings
    }
}

impl ServedBenchmark for HostedRun {
    fn digest(&self) -> Digest {
        self.digest
    }

    fn describe(&self) -> Value {
        let problems = &self.spec.problems;
        let ids: Vec<&str> = problems
            .iter()
            .map(|problem| problem.source_id.as_str())
            .collect();

        let mut sampling = json!(self.spec.session.sampling);
        sampling["max_tokens"] = json!(self.token_limit);

        json!({
            "digest": self.digest,
            "ids": ids,
            "samples": self.samples,
            "sampling": sampling,
        })
    }

    fn messages(&self, problem: usize) -> anyhow::Result<Value> {
        let session = self.begin_session(self.problem(problem)?)?;
        let SessionStep::Call(call) = session.step()? else {
            bail!("a run calls no model for this problem");
        };

        let mut messages = Vec::new();
        if let CallKind::Conversation { system: Some(system) } = call.kind {
            messages.push(json!({"role": "system", "content": system}));
        }
        for message in call.messages {
            messages.push(json!({"role": message.role.to_string(), "content": message.content}));
        }
        Ok(messages.into())
    }

    fn take_reply(
        &self,
        problem: usize,
        reply: String,
        finish: FinishReason,
    ) -> anyhow::Result<AnsweredProblem> {
        let spec = self.problem(problem)?;
        let reply = ModelReply {
            finish,
            ..ModelReply::from_text(reply)
        };

        let mut session = self.begin_session(spec)?;
        session.answer(reply, 0)?;
        let events: Vec<SessionEvent> = std::iter::from_fn(|| session.take_unstored()).collect();

        let language = self.spec.session.language;
        let program = generation_in(&events)?.program.clone();
        let work = program
            .zip(spec.tests)
            .map(|(program, tests)| self.spec.evaluation.work(spec, language, program, tests));

        Ok(AnsweredProblem {
            problem,
            finish,
            events,
            work,
        })
    }

    fn blob(&self, digest: Digest) -> io::Result<Bytes> {
        self.blobs.read(&digest)
    }

    fn settle(
        &self,
        answered: AnsweredProblem,
        judged: Option<(&LoadedEvaluation, &EvaluationReport)>,
    ) -> anyhow::Result<Value> {
        let spec = self.problem(answered.problem)?;
        let generation = generation_in(&answered.events)?.clone();
        let report = judged.map(|(_, report)| report);

        let mut reply = verdict_keys(spec, &self.spec.named_scores(), judged, answered.finish);
        reply["benchmark"] = json!(self.spec.data_set.name);
        reply["joined"] = json!(self.forgeable.contains(&spec.position));
        reply["program"] = json!(code_in(&answered.events));
        reply["patched"] = json!(generation.patched);
        reply["warnings"] = json!(self.warnings(spec, &answered.events));
        if spec.tests.is_none() {
            reply["verdict"] = json!("NO_TESTS");
        }

        let outcome = match generation.program {
            Some(_) => ProblemOutcome::Judged {
                passed: report.map_or(0, EvaluationReport::passed),
                total: spec.case_count(),
                report: report.map(|report| Payload::Inline(report.to_bytes())),
            },
            None => ProblemOutcome::NoProgram(generation.stop_reason),
        };
        let summary = ProblemSummary {
            outcome,
            events: answered.events,
            generation: Some(generation),
            ..ProblemSummary::default()
        };
        if let Some(failure) = SampleFailure::classify(&self.spec, spec, &summary, report) {
            reply["cause"] = json!(cause_of(&failure));
        }

        let audit = report.map(|report| report.audit).unwrap_or_default();
        self.results
            .lock()
            .add(answered.problem, summary, audit)
            .context("write the result to a temporary file")?;
        Ok(reply)
    }

    fn report(&self) -> String {
        self.results.lock().report(&self.spec)
    }
}

/// Makes the departure from a protocol's token limit say that the caller gets no limit.
fn record_missing_limit(spec: &mut RunSpec) {
    let mut departures = spec.data_set.benchmark.departures.iter_mut().flatten();
    if let Some(departure) = departures.find(|departure| departure.setting == "max-tokens") {
        departure.run = OrNone(None).to_string();
    }
}

fn compile_templates(
    spec: &RunSpec,
    blobs: &BlobSpool,
) -> anyhow::Result<BTreeMap<Option<Digest>, Arc<PromptTemplates>>> {
    let sessions = spec.problems.iter().map(|problem| spec.session_work(problem));
    let sets: BTreeSet<Option<Digest>> = sessions.map(|work| work.prompts).collect();

    let mut compiled = BTreeMap::new();
    for set in sets {
        let prompts = match &set {
            Some(digest) => PromptSet::from_bytes(blobs.read(digest)?)?,
            None => PromptSet::default(),
        };
        compiled.insert(set, Arc::new(PromptTemplates::new(&prompts.templates)?));
    }
    Ok(compiled)
}

fn generation_in(events: &[SessionEvent]) -> anyhow::Result<&GenerationOutcome> {
    match events.last() {
        Some(SessionEvent::Finished(generation)) => Ok(generation),
        _ => bail!("the session needs more than one reply"),
    }
}

/// Returns the code that was found in the reply.
fn code_in(events: &[SessionEvent]) -> Option<&str> {
    events.iter().find_map(|event| match event {
        SessionEvent::RoundEnd {
            code: Payload::Inline(code),
            ..
        } => std::str::from_utf8(code).ok(),
        _ => None,
    })
}

fn cause_of(failure: &SampleFailure) -> &str {
    if failure.message.is_empty() {
        EN.failures.cause_name(failure.cause)
    } else {
        &failure.message
    }
}

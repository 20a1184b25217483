//! Finds out what cut-off answers may have cost a run, and what may have caused them.

use std::collections::BTreeMap;

use roundhouse_core::views::summary::{ProblemOutcome, ProblemSummary, RunSummary};
use roundhouse_proto::token_limit::sent_limit;
use roundhouse_proto::{FinishReason, Payload, REASONING_MAX_TOKENS, SessionEvent, Speaker};
use serde_json::{Map, Value};

use crate::files::blobs::{BlobReader, content, text};
use crate::model::warnings::CutOffLoss;

const END_OF_REASONING: &str = "</think>";
/// How many of a model's finished replies are searched for that mark.
const SEARCHED_REPLIES_MAX: usize = 8;
/// Cut-off answers are common if at least this percentage of the samples has failed with one.
const COMMON_PERCENT: usize = 5;

/// Returns `None` if a higher token limit cannot raise the score. A base model's limit is a part of its protocol.
pub(super) fn for_run(run: &RunSummary, blobs: &dyn BlobReader) -> Option<CutOffLoss> {
    let session = &run.spec.session;
    if run.is_unjudged || run.spec.stage.is_some() || session.completion.is_some() {
        return None;
    }

    let mut loss = CutOffLoss::default();
    let mut by_model = BTreeMap::<&str, Vec<Answer<'_>>>::new();
    for sample in &run.problems {
        let cut_off = costly_answers(sample);
        loss.samples += usize::from(!cut_off.is_empty());
        for answer in cut_off {
            let model = session.model_of(answer.speaker);
            by_model.entry(model).or_default().push(answer);
        }
    }

    for (model, cut_off) in by_model {
        let all = run.problems.iter().flat_map(answers_of);
        let of_model = all.filter(|answer| session.model_of(answer.speaker) == model);
        let finished = of_model.filter(|answer| answer.finish == FinishReason::Stop);
        let is_inline = cut_off.iter().any(|answer| !answer.shows_reasoning())
            && finished
                .take(SEARCHED_REPLIES_MAX)
                .any(|answer| answer.may_have_inline_reasoning(blobs));

        let may_loop = |answer: &Answer<'_>| (is_inline || answer.shows_reasoning()) && answer.is_greedy();
        loss.inline_reasoning |= is_inline;
        loss.unexpected_reasoning |= is_inline || cut_off.iter().any(Answer::shows_reasoning);
        loss.greedy_reasoning |= cut_off.iter().any(may_loop);
    }

    let is_common = 100 * loss.samples >= COMMON_PERCENT * run.problems.len();
    loss.unexpected_reasoning &= is_common && session.reasoning_max_tokens == Some(REASONING_MAX_TOKENS);

    // The flag cannot remove a temperature that only an external method has asked for.
    loss.greedy_reasoning &= session.sampling.temperature == Some(0.0);
    (loss.samples > 0).then_some(loss)
}

pub(super) fn has_costly_answer(sample: &ProblemSummary) -> bool {
    !costly_answers(sample).is_empty()
}

/// Returns the cut-off answers that may have kept a sample from passing. A plan or an earlier round counts too, since
/// everything after it depends on it. So does a sample with an error, since a method may crash on such an answer.
fn costly_answers(sample: &ProblemSummary) -> Vec<Answer<'_>> {
    if sample.outcome.is_pass() || sample.outcome == ProblemOutcome::Open {
        return Vec::new();
    }

    let mut cut_off: Vec<Answer<'_>> = Vec::new();
    for answer in answers_of(sample) {
        if let Some(index) = cut_off.iter().position(|earlier| answer.replaces(earlier)) {
            cut_off.remove(index);
        }
        if answer.finish == FinishReason::Length {
            cut_off.push(answer);
        }
    }
    cut_off
}

fn answers_of(sample: &ProblemSummary) -> impl Iterator<Item = Answer<'_>> {
    let received = sample.events.iter().filter(|event| !event.is_set_aside());
    received.filter_map(Answer::from_event)
}

struct Answer<'a> {
    speaker: Speaker,
    round: u32,
    prompt: &'a Payload,
    parameters: &'a str,
    reply: &'a Payload,
    finish: FinishReason,
    has_reasoning_text: bool,
    has_reasoning_tokens: bool,
}

impl<'a> Answer<'a> {
    fn from_event(event: &'a SessionEvent) -> Option<Self> {
        let SessionEvent::Said {
            speaker,
            round,
            prompt,
            parameters,
            reply,
            finish,
            reasoning,
            usage,
            ..
        } = event
        else {
            return None;
        };

        Some(Self {
            speaker: *speaker,
            round: *round,
            prompt,
            parameters,
            reply,
            finish: *finish,
            has_reasoning_text: reasoning.is_some(),
            has_reasoning_tokens: usage.is_some_and(|usage| usage.reasoning > 0),
        })
    }

    /// Whether this call has repeated `earlier` with a higher limit.
    fn replaces(&self, earlier: &Self) -> bool {
        if self.speaker != earlier.speaker || self.prompt != earlier.prompt {
            return false;
        }

        match (sent_limit(self.parameters), sent_limit(earlier.parameters)) {
            (Some(limit), Some(earlier_limit)) => limit > earlier_limit,
            // Recorded answers have no parameters. Within a round, only such a repeat has the same prompt.
            _ => self.round == earlier.round,
        }
    }

    fn is_greedy(&self) -> bool {
        self.sent().get("temperature").and_then(Value::as_f64) == Some(0.0)
    }

    fn shows_reasoning(&self) -> bool {
        self.has_reasoning_text || self.has_reasoning_tokens
    }

    /// Whether it has reasoning that the server did not count as such. A built-in method stores inline reasoning apart
    /// from the reply, and an external method's reply keeps it.
    fn may_have_inline_reasoning(&self, blobs: &dyn BlobReader) -> bool {
        if self.shows_reasoning() {
            return !self.has_reasoning_tokens;
        }

        let reply = content(self.reply, "", "reply", blobs).unwrap_or_default();
        text(&reply).contains(END_OF_REASONING)
    }

    fn sent(&self) -> Map<String, Value> {
        serde_json::from_str(self.parameters).unwrap_or_default()
    }
}

//! Tracks the tokens and cost of a run's model calls, and the notes that workers attach to the calls.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_proto::token_limit::sent_limit;
use roundhouse_proto::{FinishReason, Payload, Remark, RepeatRules, SessionEvent, Speaker, Usage};

use super::Run;
use crate::limits::pricing::{Money, cost_of};
use crate::record::AnswerOrigin;
use crate::run::RunSpec;

/// The maximum number of distinct notes on calls to report per run. Any others appear only in the records.
const REMARKS_MAX: usize = 100;

/// Totals over the stored calls that a run has made itself.
#[derive(Debug, Default)]
pub(crate) struct RunCallTotals {
    /// The total usage of all responses that have a token count.
    pub(super) usage: Usage,
    /// A generous guess at the usage of responses without a token count.
    pub(super) guessed: Usage,
    /// The total cost for models whose prices are known.
    pub(super) cost: Money,
    /// The usage of each model that `cost` leaves out.
    pub(super) unpriced: BTreeMap<String, Usage>,
    /// The number of responses.
    pub(super) answer_count: u32,
    /// The number of responses that were paid for, and that a method has received.
    pub(super) paid_answers: u32,
    /// The number of responses without a token count.
    pub(super) uncounted_answers: u32,
    /// The number of failed tries that preceded a response. They have no token count, but may have been billed.
    pub(super) broken_tries: u32,
    /// The models that have answered one of the run's own calls.
    answered_models: BTreeSet<String>,
    /// The models whose limit an answer has raised for reasoning, even a copied one.
    pub(super) raised_models: BTreeSet<String>,
    /// The largest context that an answer of each model has outgrown, even a copied one.
    pub(super) outgrown_contexts: BTreeMap<String, u64>,
    /// The models whose limit a long answer without reasoning has raised, even a copied one.
    pub(super) long_answer_models: BTreeSet<String>,
    /// The models of which an answer has exceeded its limit, even a copied one.
    pub(super) unbounded_models: BTreeSet<String>,
    remarks: BTreeSet<Remark>,
}

impl Run {
    /// Whether `model` has answered this run. A cached or copied answer says nothing about today's server.
    pub(crate) fn has_answer_of(&self, model: &str) -> bool {
        self.calls.answered_models.contains(model)
    }

    /// Whether the requests of `speaker` need a second limit, because `max_tokens` has failed to bound the reasoning.
    pub(crate) fn bounds_reasoning(&self, speaker: Speaker) -> bool {
        let session = &self.spec.session;
        // Under the rules of older releases, the run could not raise a default limit that then proves too low.
        let has_suitable_limit =
            session.repeat_rules == RepeatRules::FixedLimit || session.raised_limit().is_some();
        let is_unbounded = self.calls.unbounded_models.contains(session.model_of(speaker));
        self.spec.may_bound_reasoning && has_suitable_limit && is_unbounded
    }
}

impl RunCallTotals {
    /// Adds an event to the totals. Returns any notes attached to the event that have not been seen before.
    pub(super) fn add(
        &mut self,
        spec: &RunSpec,
        caller: Option<AnswerOrigin>,
        event: &SessionEvent,
    ) -> Vec<Remark> {
        let SessionEvent::Said {
            speaker,
            usage,
            remarks,
            unaccounted,
            reused,
            reply,
            reasoning,
            finish,
            parameters,
            estimated_tokens,
            ..
        } = event
        else {
            return self.new_remarks(spec.session.remarks_of(event));
        };
        let model = spec.session.model_of(*speaker);
        if event.has_raised_limit_for_reasoning() {
            self.raised_models.insert(model.to_owned());
        } else if event.has_raised_limit() {
            self.long_answer_models.insert(model.to_owned());
        }
        if let Some(tokens) = event.spoiling_context() {
            let largest = self.outgrown_contexts.entry(model.to_owned()).or_default();
            *largest = tokens.max(*largest);
        }
        if event.overlong_answer_tokens().is_some() {
            self.unbounded_models.insert(model.to_owned());
        }
        if caller.is_some_and(|caller| caller.is_copied) {
            return Vec::new();
        }

        self.answer_count += 1;
        if !reused {
            self.answered_models.insert(model.to_owned());
        }
        if !reused && !event.is_set_aside() {
            self.paid_answers += 1;
        }
        self.broken_tries = self.broken_tries.saturating_add(*unaccounted);

        let paid = if *reused {
            Usage::NONE
        } else if let Some(usage) = *usage {
            self.usage = self.usage.plus(usage);
            usage
        } else {
            // An empty answer that was cut off spent its tokens on hidden reasoning.
            let is_empty = reasoning.is_none() && matches!(reply, Payload::Inline(text) if text.is_empty());
            let may_have_raised_limit =
                spec.session.long_reasoning_limit().is_some() || spec.session.long_answer_limit().is_some();
            let output = if is_empty && *finish != FinishReason::Length {
                0
            } else if may_have_raised_limit && let Some(limit) = sent_limit(parameters) {
                estimated_tokens.map_or(limit, |tokens| limit.min(tokens.into()))
            } else {
                spec.session.sampling.max_tokens.into()
            };
            let guessed = Usage {
                output,
                ..Usage::NONE
            };

            self.uncounted_answers += 1;
            self.guessed = self.guessed.plus(guessed);
            guessed
        };

        let answered_unix_s = caller.and_then(|caller| caller.answered_unix_s);
        let cost = cost_of(&spec.calls.prices, model, paid, answered_unix_s);
        self.cost = self.cost.plus(cost);
        if !spec.calls.prices.contains_key(model) {
            let total = self.unpriced.entry(model.to_owned()).or_default();
            *total = total.plus(paid);
        }

        self.new_remarks(remarks)
    }

    /// Remembers the remarks, up to [`REMARKS_MAX`], and returns those that are new.
    fn new_remarks(&mut self, remarks: &[Remark]) -> Vec<Remark> {
        let mut new_remarks = Vec::new();
        for remark in remarks {
            if self.remarks.len() < REMARKS_MAX && self.remarks.insert(remark.clone()) {
                new_remarks.push(remark.clone());
            }
        }

        new_remarks
    }
}

//! Sets aside the answers that have outgrown Ollama's context, for built-in and external methods alike.
//!
//! The model has lost its prompt in such an answer, or was stopped early. That is the set-up's fault, so no method sees the
//! answer, even if it would pass. Its session stores it, since it is paid for. The run then asks that model nothing until
//! the context is larger, because another draw in the same context would favour short answers.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use roundhouse_proto::{GenerateWork, Remark};

use crate::llm::ModelReply;
use crate::llm::repetition::repeats_itself;

/// In a context of this size, an answer that repeats itself is the model's failure. A larger one would not hold it either.
const GENEROUS_CONTEXT_TOKENS: u64 = 32_768;
/// The note on such an answer.
const ENDLESS: &str = "an answer has repeated itself until Ollama's context was full; it counts as it is";

/// The largest context that each model of a session's run has outgrown.
pub(crate) struct OutgrownContexts {
    /// False for the runs of releases up to 0.9, which judge every answer.
    sets_answers_aside: bool,
    by_model: Mutex<BTreeMap<String, u64>>,
}

impl OutgrownContexts {
    pub(crate) fn for_work(work: &GenerateWork) -> Self {
        Self {
            sets_answers_aside: work.pauses_for_context,
            by_model: Mutex::new(work.outgrown_contexts.clone()),
        }
    }

    /// Returns the size that the context must exceed before `model` is asked again.
    pub(crate) fn largest(&self, model: &str) -> Option<u64> {
        self.by_model.lock().get(model).copied()
    }

    /// Decides whether a new or cached `reply` of `model` that has outgrown the context is set aside, or counts.
    pub(crate) fn review(&self, model: &str, reply: &mut ModelReply) {
        if !self.sets_answers_aside || reply.outgrown_context().is_none() {
            return;
        }

        let decision = match reply.spoiling_context() {
            Some(tokens) => {
                self.note(model, tokens);
                Remark::SpoiledByContext { tokens }
            }
            None => Remark::other(ENDLESS),
        };

        reply
            .remarks
            .retain(|remark| !matches!(remark, Remark::OutgrownContext { .. }));
        reply.remarks.insert(0, decision);
    }

    fn note(&self, model: &str, tokens: u64) {
        let mut by_model = self.by_model.lock();
        let largest = by_model.entry(model.to_owned()).or_default();
        *largest = tokens.max(*largest);
    }
}

impl ModelReply {
    /// Returns the size of the context that this answer has outgrown, unless that is the model's own failure.
    pub(crate) fn spoiling_context(&self) -> Option<u64> {
        let tokens = self.outgrown_context()?;

        let reasoning = self.reasoning.as_deref().unwrap_or_default();
        let main_part = std::cmp::max_by_key(reasoning, self.text.as_str(), |part| part.len());
        let is_endless = tokens >= GENEROUS_CONTEXT_TOKENS && repeats_itself(main_part);
        (!is_endless).then_some(tokens)
    }

    fn outgrown_context(&self) -> Option<u64> {
        self.remarks.iter().find_map(|remark| match remark {
            Remark::OutgrownContext { tokens } => Some(*tokens),
            _ => None,
        })
    }
}

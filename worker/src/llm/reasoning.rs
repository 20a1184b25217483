//! Raises the token limit of a model that reasons or writes long answers, for built-in and external methods alike.
//!
//! [`roundhouse_proto::token_limit`] has the rule. An answer that raises the limit comes back with [`Remark::RaisedLimit`]
//! or [`Remark::RaisedForLongAnswer`]. Its session stores it, since it is paid for, and then makes the same call again.
//!
//! A worker checks whether the model reasons only if a cut-off answer has no sign of it, and remembers the result for the
//! run. If the check fails and no other rule raises the limit, the cut-off answer counts, with a remark.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use roundhouse_answers::extraction::without_thinking;
use roundhouse_proto::lru_cache::LruCache;
use roundhouse_proto::token_limit::sent_limit;
use roundhouse_proto::{
    Digest, ExtractionVersion, FinishReason, REASONING_MAX_TOKENS, Remark, RunId, SessionSettings,
};
use tokio::sync::OnceCell;

use crate::llm::remote::{RemoteModel, is_cut_off_by_account};
use crate::llm::repetition::repeats_word_or_lines;
use crate::llm::{CallError, CallKind, LanguageModel, ModelCall, ModelReply, estimate_tokens};

/// The most pairs of a run and a model that a worker remembers.
const FINDINGS_MAX: usize = 1_024;
/// The note on a cut-off answer that may have been reasoning.
const UNCHECKED: &str = "a cut-off answer is not requested again, because the check whether the model reasons has \
    failed; if it does reason, set `--max-tokens`";
/// The bytes of a token in a text with much code and arithmetic.
const DENSE_BYTES_PER_TOKEN: usize = 3;

/// The limits of a call for which the run, and not the user, decides how long the answer may be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LimitRange {
    /// The limit with which the run starts.
    pub low: u32,
    /// The limit for a model that writes long answers without reasoning, if the run raises that.
    pub long_answer: Option<u32>,
    /// The limit for a model that reasons. It equals `long_answer` if the reply is prefilled, and so cannot reason.
    pub high: u32,
    /// What release 0.7 would send for this call. Claude's thinking budget is a share of it, and an account's quota or
    /// credit lowers the limit no further.
    pub former: u32,
}

impl LimitRange {
    /// Creates the range of a call that is not a repeat.
    pub(crate) fn new(low: u32, high: u32) -> Self {
        Self {
            low,
            long_answer: None,
            high,
            former: low,
        }
    }

    /// Returns the range of a call that would have `max_tokens` by the run's own rules.
    pub(crate) fn for_default(settings: &SessionSettings, max_tokens: u32) -> Option<Self> {
        let low = max_tokens.min(REASONING_MAX_TOKENS);
        let long_answer = settings.long_answer_limit().filter(|limit| *limit > low);
        let high = settings.long_reasoning_limit().or(long_answer)?;
        Some(Self {
            long_answer,
            ..Self::new(low, high)
        })
    }

    pub(super) fn has_limit_for_reasoning(self) -> bool {
        self.long_answer != Some(self.high)
    }
}

impl ModelCall {
    /// Returns the call's range, if the call has one of its higher limits.
    pub(crate) fn raised_range(&self) -> Option<LimitRange> {
        let limit = self.sampling.max_tokens;
        self.limit_range
            .filter(|range| limit == range.high || Some(limit) == range.long_answer)
    }

    /// Returns the same call with another limit.
    pub(crate) fn with_limit(&self, max_tokens: u32) -> Self {
        let mut call = self.clone();
        call.sampling.max_tokens = max_tokens;
        call
    }
}

impl ModelReply {
    /// Whether the repeat of its call gets the limit for a model that reasons.
    pub(crate) fn has_raised_limit_for_reasoning(&self) -> bool {
        self.remarks.iter().any(Remark::is_raised_for_reasoning)
    }

    /// Whether `limit`, and no lower one, has cut this answer off. A server may have lowered the limit, and a cached answer
    /// may have had a higher one.
    fn is_cut_off_at(&self, limit: u32) -> bool {
        let had_limit = sent_limit(&self.parameters).is_none_or(|sent| sent == u64::from(limit));
        self.finish == FinishReason::Length && had_limit
    }

    /// Whether more than `limit` tokens could complete this answer without reasoning. They cannot if it is a loop, or if it
    /// has ended long before that limit, at one of the server's own.
    fn needs_more_than(&self, limit: u32) -> bool {
        let tokens = self
            .usage
            .map_or(estimate_tokens(self.text.len()), |usage| usage.output);
        let has_used_limit = self.is_cut_off_at(limit) && tokens > u64::from(limit / 2);
        has_used_limit && !self.shows_reasoning() && !repeats_word_or_lines(&self.text)
    }

    /// Estimates the output of a whole answer that has reasoning but no usage. A budget would otherwise count its limit.
    pub(crate) fn estimated_tokens(&self) -> Option<u32> {
        if self.usage.is_some() || self.finish == FinishReason::Length || !self.shows_reasoning() {
            return None;
        }

        let bytes = self.text.len() + self.reasoning.as_ref().map_or(0, String::len);
        u32::try_from(bytes / DENSE_BYTES_PER_TOKEN).ok()
    }

    /// Whether the model has reasoned. Some servers neither send nor count reasoning, which then shows only in a cut-off
    /// answer that is empty.
    pub(crate) fn shows_reasoning(&self) -> bool {
        let is_counted = self.usage.is_some_and(|usage| usage.reasoning > 0);
        let is_empty = self.text.trim().is_empty() && self.tool_calls.is_empty();
        let is_hidden = is_empty && self.finish == FinishReason::Length;
        if self.reasoning.is_some() || is_counted || is_hidden {
            return true;
        }

        let split = without_thinking(&self.text, ExtractionVersion::CURRENT);
        split.reasoning.is_some() || split.is_unseparated
    }
}

/// Whether a model reasons, once that is known. It holds `None` if the check has failed.
type Finding = Arc<OnceCell<Option<bool>>>;

/// What a worker has found out about the models of each run. Another run may have other options or weights.
pub(crate) struct ReasoningFindings(Mutex<LruCache<(RunId, Digest), Finding>>);

impl Default for ReasoningFindings {
    fn default() -> Self {
        Self(Mutex::new(LruCache::bounded(usize::MAX, FINDINGS_MAX)))
    }
}

impl ReasoningFindings {
    fn note_reasoning(&self, run: RunId, model: &str) {
        let key = (run, Digest::compute(model.as_bytes()));
        self.0.lock().insert(key, Arc::new(OnceCell::from(Some(true))), 0);
    }

    /// Returns the finding that all sessions share. A failed check is repeated, but not by each session that waited for it.
    fn finding(&self, run: RunId, model: &str) -> Finding {
        let key = (run, Digest::compute(model.as_bytes()));
        let mut findings = self.0.lock();
        let has_not_failed = |finding: &Finding| finding.get() != Some(&None);
        let finding = findings.find(key).filter(has_not_failed).unwrap_or_default();
        findings.insert(key, Arc::clone(&finding), 0);
        finding
    }
}

/// A model wrapper that chooses the limit of each call of one session.
pub(crate) struct RaisingModel<'a, M> {
    pub(crate) model: M,
    /// `None` for an offline model, whose answers do not depend on a limit.
    pub(crate) server: Option<&'a RemoteModel>,
    pub(crate) run: RunId,
    pub(crate) findings: &'a ReasoningFindings,
    /// The models whose calls start high.
    pub(crate) raised_models: Mutex<BTreeSet<String>>,
    /// The models whose calls start at the limit for long answers, unless they start high.
    pub(crate) long_answer_models: Mutex<BTreeSet<String>>,
}

impl<M: LanguageModel> LanguageModel for RaisingModel<'_, M> {
    async fn call(&self, call: &ModelCall) -> Result<ModelReply, CallError> {
        let Some((range, server)) = call.limit_range.zip(self.server) else {
            return self.model.call(call).await;
        };

        let starts_high = self.starts_high(server, call, range);
        let has_long_answers = self.long_answer_models.lock().contains(&call.model);
        let limit = match range.long_answer {
            _ if starts_high => range.high,
            Some(limit) if has_long_answers => limit,
            Some(_) | None => range.low,
        };
        let mut reply = self.model.call(&call.with_limit(limit)).await?;

        let needs_high_limit = if starts_high {
            Some(has_lacked_quota(call, &reply))
        } else if range.has_limit_for_reasoning() {
            self.is_cut_off_reasoning(server, call, limit, &reply).await
        } else {
            Some(false)
        };

        if needs_high_limit == Some(true) {
            self.raised_models.lock().insert(call.model.clone());
            let tokens = range.high.into();
            reply.remarks.insert(0, Remark::RaisedLimit { tokens });
        } else if let Some(longer_limit) = range.long_answer
            && longer_limit > limit
            && reply.needs_more_than(limit)
        {
            self.long_answer_models.lock().insert(call.model.clone());
            let tokens = longer_limit.into();
            reply.remarks.insert(0, Remark::RaisedForLongAnswer { tokens });
        } else if needs_high_limit.is_none() {
            reply.remarks.push(Remark::other(UNCHECKED));
        }
        Ok(reply)
    }
}

impl<M> RaisingModel<'_, M> {
    fn starts_high(&self, server: &RemoteModel, call: &ModelCall, range: LimitRange) -> bool {
        if call.raised_range().is_some() || range.former > range.low {
            return true;
        }

        // A built-in method's repeat has a larger thinking budget, which must not be only for the first samples.
        let is_built_in = matches!(call.kind, CallKind::Conversation { .. });
        let must_start_low = is_built_in && server.has_thinking_budget(&call.model);
        !must_start_low && self.raised_models.lock().contains(&call.model)
    }

    /// Whether a model that reasons has used up the `limit` that `call` had. Returns `None` if the check for reasoning fails.
    async fn is_cut_off_reasoning(
        &self,
        server: &RemoteModel,
        call: &ModelCall,
        limit: u32,
        reply: &ModelReply,
    ) -> Option<bool> {
        if reply.shows_reasoning() {
            self.findings.note_reasoning(self.run, &call.model);
        }

        if !reply.is_cut_off_at(limit) {
            return Some(false);
        }

        // Without a reasoning parser, only the end of the reasoning has a mark, so a cut-off answer looks like a loop.
        let finding = self.findings.finding(self.run, &call.model);
        let check = || async {
            let checked = Box::pin(server.reasons_in(call)).await;
            checked
                .inspect_err(|error| tracing::info!(%error, "the check for reasoning failed"))
                .ok()
        };
        let checked = *finding.get_or_init(check).await;

        // Another answer may have shown reasoning meanwhile.
        let reasons = self.findings.finding(self.run, &call.model).get() == Some(&Some(true));
        if reasons {
            Some(true)
        } else {
            checked.map(|_| false)
        }
    }
}

/// Whether an account's quota or credit has cut off a built-in method's answer below the limit that its repeat insists on.
pub(super) fn has_lacked_quota(call: &ModelCall, reply: &ModelReply) -> bool {
    let is_first = call
        .limit_range
        .is_some_and(|range| range.former < REASONING_MAX_TOKENS);
    let may_repeat = is_first && matches!(call.kind, CallKind::Conversation { .. });
    let was_low = || sent_limit(&reply.parameters).is_some_and(|sent| sent < REASONING_MAX_TOKENS.into());
    may_repeat && is_cut_off_by_account(reply) && was_low()
}

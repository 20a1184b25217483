//! Fits a raised token limit to an account whose quota or credit counts the whole limit, as at Azure, OpenRouter and new-api.
//!
//! The limit of `--max-tokens` is never lowered here. Nor does a refusal without a number lower one that the server has
//! accepted before, because a score must depend neither on the load nor on a balance that runs out.
//!
//! If a refusal says how many tokens the credit covers, the call gets nine tenths of them. Otherwise it gets the next lower
//! power of two. That happens at once if the account lacks credit, or if the server asks for a longer wait than a call may
//! make. Any other rate limit must refuse the request several times.
//!
//! In a run with the default limit, an external method's request for more than 32,768 tokens is lowered in the same way.
//! No limit falls below `LimitRange::former`.

use std::time::Duration;

use roundhouse_proto::{FinishReason, Remark, Sampling, TokenBound};
use roundhouse_text::number::thousands;
use tokio::time::{Instant, timeout};

use super::RemoteModel;
use super::fault::RequestFailure;
use super::refusal::{ServerRefusal, power_of_two_below};
use crate::llm::{ModelCall, ModelReply};

/// How often a quota of tokens must refuse a request before it counts as too large. Each refusal is followed by the wait
/// that the server asks for.
const QUOTA_REFUSALS_MAX: u32 = 3;
/// The same for a rate limit that does not name its cause. That takes several minutes.
const OTHER_REFUSALS_MAX: u32 = 12;
/// A request counts as accepted once it has gone this long without a refusal. Its answer may take an hour.
const ACCEPTED_AFTER: Duration = Duration::from_secs(20);
/// How long further calls start with a lowered limit. The user may have raised the quota since.
const CEILING_LIFETIME: Duration = Duration::from_secs(60 * 60);
/// The remark on a lowered call.
const LOWERED: Remark = Remark::LoweredToFit {
    bound: TokenBound::Quota,
};

/// What a worker has learnt about the quota for one model.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct KnownQuota {
    /// The highest limit that the server has accepted.
    accepted_tokens: u32,
    /// Until then, no call tries a higher one.
    capped_until: Option<Instant>,
}

/// The highest limit that the account leaves to one call.
pub(super) struct AccountRoom<'a> {
    model: &'a RemoteModel,
    call: &'a ModelCall,
    tokens: u32,
    /// How often a rate limit has refused the current limit.
    refusal_count: u32,
    is_lowered_by_quota: bool,
}

impl<'a> AccountRoom<'a> {
    pub(super) fn new(model: &'a RemoteModel, call: &'a ModelCall) -> Self {
        Self {
            model,
            call,
            tokens: call.sampling.max_tokens,
            refusal_count: 0,
            is_lowered_by_quota: false,
        }
    }

    /// Returns the limit for the next try, given what other calls have learnt so far.
    pub(super) fn next_limit(&mut self) -> u32 {
        if let Some(range) = self.call.raised_range() {
            let known = self.known();
            if known.capped_until.is_some_and(|until| Instant::now() < until) {
                self.tokens = self.tokens.min(known.accepted_tokens.max(range.former));
            }
        }
        self.tokens
    }

    /// Waits for a try with the limit `sent`, and notes if it lasts for long enough to have been accepted.
    pub(super) async fn watch<T>(&self, sent: u32, mut exchange: impl Future<Output = T> + Unpin) -> T {
        if self.call.raised_range().is_some() {
            match timeout(ACCEPTED_AFTER, &mut exchange).await {
                Ok(ended) => return ended,
                Err(_) => self.note_accepted(sent),
            }
        }
        exchange.await
    }

    pub(super) fn note_accepted(&self, sent: u32) {
        if self.call.raised_range().is_none() {
            return;
        }

        self.model.remember(&self.call.model, |learnt| {
            learnt.quota.accepted_tokens = learnt.quota.accepted_tokens.max(sent);
            if self.is_lowered_by_quota {
                learnt.quota.capped_until = Some(Instant::now() + CEILING_LIFETIME);
            }
        });
    }

    /// Lowers the limit if `refusal` shows that a request for `sent` tokens cannot succeed. Returns whether it has.
    pub(super) fn lower(&mut self, refusal: &ServerRefusal, sent: u32) -> bool {
        let Some(range) = self.call.raised_range().filter(|range| range.former < sent) else {
            return false;
        };

        if let Some(affordable) = refusal.affordable_tokens() {
            if !(range.former..sent).contains(&affordable) {
                return false;
            }
            // Other calls spend the credit meanwhile. The margin also bounds the number of tries.
            self.tokens = (affordable - affordable / 10).max(range.former);
            return true;
        }

        let next = power_of_two_below(sent).max(range.former);
        let is_about_account = refusal.is_rate_limit() || refusal.is_lack_of_credit();
        if !is_about_account || self.known().accepted_tokens > next {
            return false;
        }

        self.refusal_count += 1;
        if self.refusal_count < self.refusals_needed(refusal) {
            return false;
        }

        self.tokens = next;
        self.refusal_count = 0;
        self.is_lowered_by_quota = true;
        true
    }

    /// Tells the user that the account has lowered the limit to `sent`, if it has.
    pub(super) fn remark(&self, sent: u32) -> Option<Remark> {
        let is_lowered = sent == self.tokens && sent < self.call.sampling.max_tokens;
        is_lowered.then_some(LOWERED)
    }

    fn refusals_needed(&self, refusal: &ServerRefusal) -> u32 {
        // Azure may tell a request that can never fit to wait for a day.
        let wait_max = self.model.options.retries.requested_wait_max;
        if refusal.is_lack_of_credit() || refusal.wait().is_some_and(|wait| wait > wait_max) {
            1
        } else if refusal.is_token_quota() {
            QUOTA_REFUSALS_MAX
        } else {
            OTHER_REFUSALS_MAX
        }
    }

    fn known(&self) -> KnownQuota {
        self.model.adaptation(&self.call.model).quota
    }
}

/// Whether an answer was cut off at a limit that the account had lowered.
pub(crate) fn is_cut_off_by_account(reply: &ModelReply) -> bool {
    reply.finish == FinishReason::Length && reply.remarks.contains(&LOWERED)
}

/// Names `--max-tokens` in the message about a rate limit or a lack of credit, if the limit `sent` may be its cause. The
/// advice comes first, because a long message loses its end.
pub(super) fn with_advice(fault: &RequestFailure, sent: u32, message: String) -> String {
    let is_high = sent > Sampling::default().max_tokens;
    let tokens = thousands(sent.into());

    match fault.refusal() {
        Some(refusal) if refusal.is_rate_limit() && (is_high || refusal.is_token_quota()) => format!(
            "the rate limit may count all {tokens} tokens that a call allows, so a lower `--max-tokens` may help: {message}"
        ),
        Some(refusal) if refusal.blames_limit_for_credit() => {
            format!("the account's credit does not cover a call's limit of {tokens} tokens: {message}")
        }
        Some(_) | None => message,
    }
}

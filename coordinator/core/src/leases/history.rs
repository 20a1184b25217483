//! The lease history of a job: which worker may still resume it, and which calls returned no response.
//!
//! The history is stored with the job.

use roundhouse_proto::{LeaseId, Usage, WorkerId, is_default};
use serde::{Deserialize, Serialize};

/// The number of recent past leases that a session remembers. Answers that arrive under older leases stay unaccounted
/// for.
pub const ENDED_MAX: usize = 8;

/// The state that remains from a job's past leases.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseHistory {
    /// The previous lease, if the job is leased and its worker resumed it under a new lease. The worker might not have
    /// received the new lease yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alias: Option<LeaseId>,
    /// The lease whose holder may resume the job. Only set while the job is waiting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lapsed: Option<LapsedLease>,
    /// The most recent leases that ended without a message from their workers, oldest first. Only recorded for sessions
    /// with billed calls.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ended: Vec<EndedLease>,
    /// The calls whose answers arrived after their lease had ended.
    #[serde(default, skip_serializing_if = "is_default")]
    pub lost: LostCalls,
    /// Estimates for the answers that began to arrive, but were not stored.
    #[serde(default, skip_serializing_if = "is_default")]
    pub partial: PartialAnswers,
}

/// The estimated usage of a session's calls whose answers have arrived only in part.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PartialAnswers {
    /// The answers that have broken off. They count against the budget.
    #[serde(skip_serializing_if = "is_default")]
    pub broken: LostCalls,
    /// The answers that are still arriving. They break off if the lease ends.
    #[serde(skip_serializing_if = "is_default")]
    pub arriving: LostCalls,
    /// The part of `broken` that was arriving when the last lease ended. Its worker may still deliver those answers.
    #[serde(skip_serializing_if = "is_default")]
    pub interrupted: LostCalls,
    /// Whether an answer for the same sample broke off at an unknown length in one of the run's sources, whose budget
    /// counts it.
    #[serde(skip_serializing_if = "is_default")]
    pub broke_in_source: bool,
    /// How many of the `broken` answers have a known length, because their worker has seen and reported their end.
    #[serde(skip_serializing_if = "is_default")]
    pub measured_count: u32,
    /// The tokens of the longest answer that broke off at a known length, here or in one of the run's sources.
    #[serde(skip_serializing_if = "is_default")]
    pub longest_measured_tokens: Option<u64>,
}

/// How far an answer had come when it broke off. An unknown length may exceed any other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum BreakLength {
    Tokens(u64),
    Unknown,
}

impl PartialAnswers {
    /// Returns the length of the longest answer that broke off, here or in a source.
    pub(crate) fn longest_break(&self) -> Option<BreakLength> {
        if self.broke_in_source || self.broken.calls > self.measured_count {
            return Some(BreakLength::Unknown);
        }
        self.longest_measured_tokens.map(BreakLength::Tokens)
    }

    /// Notes that the length of one of the `broken` answers is known.
    pub(crate) fn note_measured(&mut self, tokens: u64) {
        self.measured_count = self.measured_count.saturating_add(1);
        self.longest_measured_tokens = self.longest_measured_tokens.max(Some(tokens));
    }

    /// Notes that an answer for the same sample broke off in a source.
    pub(crate) fn note_break_in_source(&mut self, length: BreakLength) {
        match length {
            BreakLength::Tokens(tokens) => {
                self.longest_measured_tokens = self.longest_measured_tokens.max(Some(tokens));
            }
            BreakLength::Unknown => self.broke_in_source = true,
        }
    }

    /// Counts the arriving answers as broken, and returns them.
    pub(crate) fn break_off(&mut self) -> LostCalls {
        let arriving = std::mem::take(&mut self.arriving);
        self.broken = self.broken.plus(arriving);
        arriving
    }

    /// Withdraws the estimates for up to `calls` interrupted answers, and returns them.
    fn withdraw(&mut self, calls: u32) -> LostCalls {
        let withdrawn = self.interrupted.share(calls);
        self.interrupted = self.interrupted.less(withdrawn);
        self.broken = self.broken.less(withdrawn);
        withdrawn
    }
}

/// A lease that ended because its worker was unreachable. A worker that returns with the job resumes it, unless the job
/// has been reassigned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LapsedLease {
    /// The lease.
    pub lease: LeaseId,
    /// The earlier lease that this one replaced when the worker resumed the job, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alias: Option<LeaseId>,
    /// The worker that held the lease.
    pub worker: WorkerId,
    /// Whether the end of the lease was counted as a failed attempt.
    pub is_charged: bool,
}

/// A session's lease that ended without a message from its worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndedLease {
    /// The lease.
    pub lease: LeaseId,
    /// The earlier lease that this one replaced when the worker resumed the job, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alias: Option<LeaseId>,
    /// The sequence number of the last event that arrived under this lease, whether on time or late.
    pub seq: u64,
    /// Whether a call that may have been in flight was added to the count of unaccounted calls.
    pub is_call_counted: bool,
    /// The number of further calls that were added to that count, because an external method made them in parallel.
    #[serde(default, skip_serializing_if = "is_default")]
    pub parallel_n: u32,
}

/// Calls whose answers could not be used, because they arrived too late or only in part.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostCalls {
    /// The number of calls.
    pub calls: u32,
    /// The total token usage of the calls.
    pub usage: Usage,
}

impl LostCalls {
    /// Returns the sum of `self` and `other`.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            calls: self.calls.saturating_add(other.calls),
            usage: self.usage.plus(other.usage),
        }
    }

    /// Subtracts one estimate from another. An estimate has only input and output tokens.
    fn less(mut self, other: Self) -> Self {
        self.calls = self.calls.saturating_sub(other.calls);
        self.usage.input = self.usage.input.saturating_sub(other.usage.input);
        self.usage.output = self.usage.output.saturating_sub(other.usage.output);
        self
    }

    /// Returns the part of an estimate that falls to this many of its calls.
    fn share(mut self, calls: u32) -> Self {
        if calls < self.calls {
            self.usage.input = self.usage.input / u64::from(self.calls) * u64::from(calls);
            self.usage.output = self.usage.output / u64::from(self.calls) * u64::from(calls);
            self.calls = calls;
        }
        self
    }
}

/// How a late answer changes the count of unaccounted calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LateAnswerEffect {
    /// The number of unaccounted calls that this answer accounts for.
    pub(crate) accounted: u32,
    /// The number of calls that are newly unaccounted for.
    pub(crate) unaccounted: u32,
}

impl LeaseHistory {
    /// Records that a session's lease ended without a message from its worker, after `seq` stored events.
    /// `counted_calls` is the number of calls that were counted as unaccounted for.
    pub(crate) fn end(&mut self, lease: LeaseId, seq: u64, counted_calls: u32) {
        if self.ended.len() == ENDED_MAX {
            self.ended.remove(0);
        }

        self.partial.interrupted = self.partial.break_off();
        self.ended.push(EndedLease {
            lease,
            alias: self.alias,
            seq,
            is_call_counted: counted_calls > 0,
            parallel_n: counted_calls.saturating_sub(1),
        });
    }

    /// Reopens the lease if it is the one that ended most recently. Returns how many calls under that lease had been
    /// added to the unaccounted calls. Those calls are considered to be in flight again.
    pub(crate) fn reopen(&mut self, lease: LeaseId) -> u32 {
        let reopened = self.ended.pop_if(|ended| ended.lease == lease);
        if reopened.is_some() {
            self.partial.arriving = self.partial.withdraw(u32::MAX);
        }

        reopened.map_or(0, |ended| u32::from(ended.is_call_counted) + ended.parallel_n)
    }

    /// Records an answer that arrived under a past lease. `broken` is the number of failed tries before the answer.
    /// Returns None and changes nothing if the lease is unknown or the answer is a duplicate.
    pub(crate) fn answer_late(
        &mut self,
        lease: LeaseId,
        seq: u64,
        usage: Option<Usage>,
        broken: u32,
    ) -> Option<LateAnswerEffect> {
        let ended = self
            .ended
            .iter_mut()
            .find(|ended| ended.lease == lease || ended.alias == Some(lease))?;
        if seq <= ended.seq {
            return None;
        }
        ended.seq = seq;

        let accounted = u32::from(ended.is_call_counted);
        ended.is_call_counted = ended.parallel_n > 0;
        ended.parallel_n = ended.parallel_n.saturating_sub(1);

        // Revoke the worker's right to resume the job, or the answer might be counted twice.
        self.lapsed = self.lapsed.filter(|lapsed| lapsed.lease != ended.lease);

        // The server's count replaces the estimate.
        let ended_lease = ended.lease;
        if usage.is_some() && self.ended.last().is_some_and(|last| last.lease == ended_lease) {
            self.partial.withdraw(1);
        }

        let mut unaccounted = broken;
        match usage {
            Some(usage) => self.lost = self.lost.plus(LostCalls { calls: 1, usage }),
            None => unaccounted = unaccounted.saturating_add(1),
        }

        Some(LateAnswerEffect {
            accounted,
            unaccounted,
        })
    }
}

impl LapsedLease {
    /// Whether `worker` held this lease, and `lease` is its id or its alias.
    pub(crate) fn matches(&self, worker: WorkerId, lease: LeaseId) -> bool {
        self.worker == worker && (self.lease == lease || self.alias == Some(lease))
    }
}

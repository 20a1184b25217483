//! Keeps the token limits of releases up to 0.7, which give a model that reasons 32,768 tokens. Samples are reused only
//! under one rule, and the runs of an experiment must be comparable.
//!
//! Under those limits, a built-in method repeats each cut-off call of such a model with 32,768 tokens. An external method
//! stays at 4,096 tokens, and a comparison has 32,768 from the start.

use roundhouse_core::run::RunSpec;
use roundhouse_core::run::fingerprint::RunFingerprints;
use roundhouse_proto::REASONING_MAX_TOKENS;

use super::OlderRuns;
use super::packages::InheritanceScope;
use crate::messages::list::MessageList;
use crate::plan::KnownRun;
use crate::plan::token_limit::LimitRule;
use crate::request::Reuse;

/// Why a run has the former limits.
pub(in crate::plan) enum FormerLimitsReason {
    /// It repeats a stored run that has them.
    SameRun,
    /// Its experiment began with them.
    Experiment,
}

impl OlderRuns<'_> {
    /// Gives `spec` the former limits if it must keep them. `again` tells the user how to start anew.
    pub(super) fn keep_former_limits(&self, spec: &mut RunSpec, again: &str, messages: &mut MessageList) {
        let Some(reason) = self.reason_for_former_limits(spec) else {
            return;
        };
        spec.session.reasoning_max_tokens = None;

        match reason {
            FormerLimitsReason::SameRun if self.reuse == Reuse::StoredRuns => {}
            FormerLimitsReason::SameRun | FormerLimitsReason::Experiment => messages.note(format!(
                "this experiment keeps the token limits with which it began; to give a model that reasons more room, {again}"
            )),
        }
    }

    pub(in crate::plan) fn reason_for_former_limits(&self, spec: &RunSpec) -> Option<FormerLimitsReason> {
        // A retry has the rule of the run that it retries.
        let rule = LimitRule::from_spec(spec);
        if !rule.suits_model() || spec.parent.is_some() || self.all().next().is_none() {
            return None;
        }

        let wanted = RunFingerprints::compute(spec);
        if let Some(same) = self.all().find(|run| run.fingerprints.asks_like(&wanted)) {
            return (!same.limit_rule.suits_model()).then_some(FormerLimitsReason::SameRun);
        }

        if self.scope != InheritanceScope::Experiment || self.all().any(|run| run.limit_rule.suits_model()) {
            return None;
        }

        let began_with_them = self.all().any(|run| shows_former_limits(run, rule));
        began_with_them.then_some(FormerLimitsReason::Experiment)
    }
}

/// Whether a stored run passes the former limits on to a run that would have the rule `wanted`. An older comparison has
/// stored its limit as if the user had given it, so a plain run goes only by what looks like a baseline.
fn shows_former_limits(stored: &KnownRun, wanted: LimitRule) -> bool {
    let may_be_compared = stored.may_be_baseline() || !matches!(wanted, LimitRule::Raised(_));
    let is_comparison = stored.limit_rule == LimitRule::Fixed(REASONING_MAX_TOKENS) && may_be_compared;
    stored.limit_rule == LimitRule::Former || is_comparison
}

//! Keeps the token limits of older releases. Samples are reused only under one rule, and the runs of an experiment must
//! be comparable.
//!
//! Up to release 0.7, a built-in method repeats each cut-off call of a model that reasons with 32,768 tokens. An external
//! method stays at 4,096 tokens, and a comparison has 32,768 from the start. Up to release 0.9, a long answer without
//! reasoning raises no limit.

use roundhouse_core::run::RunSpec;
use roundhouse_core::run::fingerprint::RunFingerprints;
use roundhouse_core::run::questions::RunQuestions;
use roundhouse_proto::REASONING_MAX_TOKENS;

use super::OlderRuns;
use super::packages::InheritanceScope;
use crate::messages::list::MessageList;
use crate::plan::KnownRun;
use crate::plan::token_limit::{LimitRule, LongAnswerRule};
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
        if let Some(reason) = self.reason_for_former_limits(spec) {
            spec.session.reasoning_max_tokens = None;
            spec.session.long_answer_max_tokens = None;
            self.note_former_limits(&reason, "a model that reasons", again, messages);
        } else if let Some(reason) = self.reason_to_cut_off_long_answers(spec) {
            if spec.session.long_answer_limit().is_some() {
                self.note_former_limits(&reason, "long answers", again, messages);
            }
            spec.session.long_answer_max_tokens = None;
        }
    }

    /// Tells the user what a new experiment would give more room, unless the command only continues its stored run.
    fn note_former_limits(
        &self,
        reason: &FormerLimitsReason,
        subject: &str,
        again: &str,
        messages: &mut MessageList,
    ) {
        match reason {
            FormerLimitsReason::SameRun if self.reuse == Reuse::StoredRuns => {}
            FormerLimitsReason::SameRun | FormerLimitsReason::Experiment => messages.note(format!(
                "this experiment keeps the token limits with which it began; to give {subject} more room, {again}"
            )),
        }
    }

    fn reason_to_cut_off_long_answers(&self, spec: &RunSpec) -> Option<FormerLimitsReason> {
        // A retry has the rule of the run that it retries.
        let has_run_with = |rule| self.all().any(|run| run.long_answer_rule == rule);
        let may_inherit = LongAnswerRule::from_spec(spec) == LongAnswerRule::Raised && spec.parent.is_none();
        if !may_inherit || !has_run_with(LongAnswerRule::Former) {
            return None;
        }

        let wanted = RunFingerprints::compute(spec);
        if let Some(same) = self.all().find(|run| run.fingerprints.asks_like(&wanted)) {
            return (same.long_answer_rule == LongAnswerRule::Former).then_some(FormerLimitsReason::SameRun);
        }

        let is_kept = match self.scope {
            InheritanceScope::Experiment => !has_run_with(LongAnswerRule::Raised),
            InheritanceScope::Name => self.has_samples_without_long_answers(spec),
            InheritanceScope::SameRun => false,
        };
        is_kept.then_some(FormerLimitsReason::Experiment)
    }

    /// Whether a stored run has some of the samples that `spec` would ask for under the rule of releases up to 0.9.
    fn has_samples_without_long_answers(&self, spec: &RunSpec) -> bool {
        let mut former = spec.clone();
        former.session.long_answer_max_tokens = None;

        let runs = self.stored.iter().map(|stored| &stored.run);
        let mut former_runs = runs.filter(|run| run.long_answer_rule == LongAnswerRule::Former);
        former_runs.any(|run| {
            // A run that takes these samples keeps their extraction too.
            former.session.extraction_version = run.extraction_version.unwrap_or_default();
            RunQuestions::compute(&former).count_shared_with(&run.questions) > 0
        })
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

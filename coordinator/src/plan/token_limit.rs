//! Chooses the token limit that both sides of a comparison get, if the user has given none.
//!
//! The limit depends on whether the model reasons. An experiment checks that once for each set of models, and then reads it from
//! its stored runs, so a repeated command finds them whatever another check would show.

use std::collections::BTreeMap;

use roundhouse_core::run::fingerprint::RunFingerprints;
use roundhouse_core::run::{ModelAt, RunSpec};
use roundhouse_proto::token_limit::LONG_REASONING_MAX_TOKENS;
use roundhouse_proto::{REASONING_MAX_TOKENS, RepeatRules};
use roundhouse_text::number::thousands;
use roundhouse_text::quote::quoted;

use super::older_releases::OlderRuns;
use crate::messages::list::MessageList;

/// The parts of a fingerprint that decide whether one of a run's models reasons.
const MODEL_PARTS: [&str; 4] = ["model", "model-for", "model-option", "endpoint"];

/// The values of [`MODEL_PARTS`].
type ModelKey = [Option<String>; 4];

/// How the token limit of a run is chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LimitRule {
    /// A plain run raises it to this value for a model that reasons.
    Raised(u32),
    /// A comparison has chosen this value for its model.
    Checked(u32),
    /// A comparison has yet to check its model. No such run is stored.
    Unchecked,
    /// A plain run has the rule of a release up to 0.7.
    Former,
    /// The user has given this value, or a comparison of such a release has.
    Fixed(u32),
    /// The run's model cannot reason.
    Irrelevant,
}

impl LimitRule {
    pub(super) fn from_spec(spec: &RunSpec) -> Self {
        let session = &spec.session;
        let continues_text = session.completion.is_some() || session.call_rules.prefill.is_some();
        if spec.model_at == ModelAt::Offline || continues_text {
            return Self::Irrelevant;
        }

        let max_tokens = session.sampling.max_tokens;
        match (session.repeat_rules, session.reasoning_max_tokens) {
            (RepeatRules::FixedLimit, None) => Self::Fixed(max_tokens),
            (RepeatRules::FixedLimit, Some(limit)) if limit == max_tokens => Self::Checked(limit),
            (RepeatRules::FixedLimit, Some(_)) => Self::Unchecked,
            (RepeatRules::DefaultLimit | RepeatRules::Doubling, None) => Self::Former,
            (RepeatRules::DefaultLimit | RepeatRules::Doubling, Some(limit)) => Self::Raised(limit),
        }
    }

    /// Whether the limit depends on the model, as it does in a new run.
    pub fn suits_model(self) -> bool {
        matches!(self, Self::Raised(_) | Self::Checked(_) | Self::Unchecked)
    }
}

/// What a run does with a long answer that has no reasoning, and is cut off at the default limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LongAnswerRule {
    /// It raises the limit, unless its method has a rule of its own.
    Raised,
    /// It has the rule of a release up to 0.9, and keeps the limit.
    Former,
    /// Its limit is fixed, or it calls no chat model.
    Irrelevant,
}

impl LongAnswerRule {
    pub(super) fn from_spec(spec: &RunSpec) -> Self {
        let session = &spec.session;
        let calls_chat_model = spec.model_at != ModelAt::Offline && session.completion.is_none();

        if !calls_chat_model || session.repeat_rules == RepeatRules::FixedLimit {
            Self::Irrelevant
        } else if session.long_answer_max_tokens.is_some() {
            Self::Raised
        } else {
            Self::Former
        }
    }
}

/// What the check of a comparison's models has shown.
pub enum ReasoningCheck {
    /// This one reasons.
    Reasons(String),
    /// None does.
    AnswersAtOnce,
    /// The check has failed for this reason.
    Failed(String),
    /// The command only estimates, and calls no model.
    Skipped,
}

impl ReasoningCheck {
    /// Combines the answers about several models. One whose check has failed may be the one that reasons.
    pub fn from_answers(answers: &BTreeMap<&str, Result<bool, String>>) -> Self {
        if let Some((model, _)) = answers.iter().find(|(_, answer)| **answer == Ok(true)) {
            return Self::Reasons((*model).to_owned());
        }
        match answers.values().find_map(|answer| answer.as_ref().err()) {
            Some(error) => Self::Failed(error.clone()),
            None => Self::AnswersAtOnce,
        }
    }
}

/// The limits that one command has chosen.
#[derive(Default)]
pub struct ComparisonLimits(BTreeMap<ModelKey, u32>);

impl ComparisonLimits {
    /// Returns the limit for the run `spec`, if it has yet to get one. Calls `check` unless the model is known.
    ///
    /// # Errors
    /// Fails if `check` does.
    pub fn choose(
        &mut self,
        spec: &RunSpec,
        older: &OlderRuns<'_>,
        check: impl FnOnce() -> anyhow::Result<ReasoningCheck>,
        messages: &mut MessageList,
    ) -> anyhow::Result<Option<u32>> {
        if LimitRule::from_spec(spec) != LimitRule::Unchecked {
            return Ok(None);
        }
        if let Some(limit) = older.comparison_limit(spec) {
            return Ok(Some(limit));
        }
        let key = model_key(&RunFingerprints::compute(spec));
        if let Some(limit) = self.0.get(&key) {
            return Ok(Some(*limit));
        }

        messages.flush();
        let limit = limit_after(check()?, &spec.session.model, messages);
        if let Some(limit) = limit {
            self.0.insert(key, limit);
        }
        Ok(limit)
    }
}

impl OlderRuns<'_> {
    /// Returns the limit that the stored runs or the fleet prescribe for a comparison that has not checked its model.
    pub(super) fn comparison_limit(&self, spec: &RunSpec) -> Option<u32> {
        if LimitRule::from_spec(spec) != LimitRule::Unchecked {
            return None;
        }

        let key = model_key(&RunFingerprints::compute(spec));
        let mut checked = Vec::new();
        for run in self.all() {
            if let LimitRule::Checked(limit) = run.limit_rule
                && model_key(&run.fingerprints) == key
            {
                checked.push((run.may_be_baseline(), limit));
            }
        }

        // A baseline has the limit of its method, whose other models may have raised it. So the methods come first.
        if let Some((_, limit)) = checked.into_iter().min() {
            return Some(limit);
        }
        self.reason_for_former_limits(spec).map(|_| REASONING_MAX_TOKENS)
    }
}

fn model_key(fingerprints: &RunFingerprints) -> ModelKey {
    MODEL_PARTS.map(|part| fingerprints.part(part).cloned())
}

/// Returns the limit that follows from a check, and tells the user if it may be a surprise.
fn limit_after(check: ReasoningCheck, model: &str, messages: &mut MessageList) -> Option<u32> {
    let model = quoted(model);
    match check {
        ReasoningCheck::Skipped => None,
        ReasoningCheck::AnswersAtOnce => Some(REASONING_MAX_TOKENS),
        ReasoningCheck::Reasons(model) => {
            let model = quoted(&model);
            messages.notice(format!(
                "{model} reasons, so the calls of both sides get up to {} tokens; to choose the limit yourself, use \
                 `--max-tokens`",
                thousands(LONG_REASONING_MAX_TOKENS.into())
            ));
            Some(LONG_REASONING_MAX_TOKENS)
        }
        ReasoningCheck::Failed(reason) => {
            messages.warning(format!(
                "both sides get {} tokens for each call, because it is unknown whether {model} reasons: {reason}",
                thousands(REASONING_MAX_TOKENS.into())
            ));
            messages.hint(format!(
                "if it does, stop this comparison and add `--max-tokens {LONG_REASONING_MAX_TOKENS}`"
            ));
            Some(REASONING_MAX_TOKENS)
        }
    }
}

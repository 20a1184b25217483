//! Why the driver leaves a run out, and how the user can get it.

use roundhouse_core::comparison::{Omission, OmissionRemedy};
use roundhouse_core::limits::pricing::Spending;
use roundhouse_text::number::thousands;

use super::next_stage::WantedStage;
use crate::saved::comparison::BUDGET_MARGIN;

/// Why a run does not start.
#[derive(Debug, PartialEq)]
pub(crate) enum Obstacle {
    /// It is a baseline, and none of its methods works.
    BrokenMethods,
    /// This source has stopped before it had drawn the samples that both runs need.
    UnfinishedSource(usize),
    /// The stage needs a budget.
    NoBudget(WantedStage),
    /// The stage would get another model.
    OtherModel { baseline: usize, change: String },
    /// The server has not said which model the stage would get.
    UnknownModel { baseline: usize, reason: String },
}

impl Obstacle {
    /// Explains why `run` is left out. `name` names a run, and `spent` adds up what counts against the budget.
    pub(crate) fn explain(
        self,
        run: usize,
        name: impl Fn(usize) -> String,
        spent: impl FnOnce() -> anyhow::Result<Spending>,
    ) -> anyhow::Result<Omission> {
        let end_of = |baseline: usize, reason: &str, hint: &str| {
            let reason = format!(
                "the baseline `{}` gets no more samples, because {reason}",
                name(baseline)
            );
            Omission::new(reason, OmissionRemedy::Hint(hint.to_owned()))
        };

        Ok(match self {
            Self::NoBudget(wanted) => ask_for_budget(&wanted, spent()?),
            Self::BrokenMethods => Omission::new(
                "the baseline is left out, because the method has no result to compare it with".to_owned(),
                OmissionRemedy::OtherRun,
            ),
            Self::UnfinishedSource(source) => Omission::new(
                format!(
                    "`{}` has not started, because it takes samples from `{}`, which is unfinished",
                    name(run),
                    name(source)
                ),
                OmissionRemedy::OtherRun,
            ),
            Self::OtherModel { baseline, change } => end_of(
                baseline,
                &change,
                "bring the earlier model back, or draw both sides again with `--name NAME`",
            ),
            Self::UnknownModel { baseline, reason } => {
                end_of(baseline, &reason, "repeat the command once the server answers")
            }
        })
    }
}

/// Estimates the remaining stages, and the budget that allows them.
fn ask_for_budget(wanted: &WantedStage, spent: Spending) -> Omission {
    let tokens = wanted.plan.remaining_tokens.unwrap_or(0.0);
    let dollars = wanted
        .plan
        .remaining_usd
        .filter(|usd| wanted.has_prices && *usd > 0.0);
    let estimate = match dollars {
        Some(usd) => format!("${:.2}", usd.max(0.01)),
        None => format!("{} tokens", thousands(tokens as u64)),
    };

    Omission {
        reason: format!(
            "the method costs as much as {:.1} samples, and the baseline needs a budget to go beyond ten; equal \
             cost would take about {estimate} more",
            wanted.plan.method_samples
        ),
        // A run that was started without prices would refuse a budget in dollars.
        remedy: OmissionRemedy::Budget(spent.tokens + (tokens * BUDGET_MARGIN) as u64),
        dollars,
    }
}

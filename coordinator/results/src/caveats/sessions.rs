//! The caveats about how a run's sessions ended.

use roundhouse_proto::amounts::plural;
use roundhouse_proto::token_limit::limit_in;
use roundhouse_text::number::thousands;

use super::{Findings, is_frequent};
use crate::model::caveat::{CaveatKind, Wording};
use crate::model::failures::{FailureCause, FailureRemedy};
use crate::model::provenance::{ProgramOrigin, Provenance};
use crate::model::summary::SummaryDocument;
use crate::model::warnings::{CutOffLoss, SessionWarning};
use crate::sentences::{Texts, fill};

impl Findings {
    pub(super) fn add_sessions(&mut self, summary: &SummaryDocument) {
        for &warning in &summary.warnings {
            self.add_session(warning, summary.total);
        }
        self.add_other_missing_programs(summary);
        if let Some(loss) = summary.cut_off_loss {
            self.add_loss(loss, summary);
        }

        if summary.provenance.as_ref().is_some_and(has_method_set_limit) {
            let by_flag = Wording::new(|texts| texts.failures.more_tokens);
            let hints = self.0.iter_mut().flat_map(|caveat| &mut caveat.hints);
            for hint in hints.filter(|hint| **hint == by_flag) {
                *hint = Wording::new(|texts| texts.warnings.own_limit_hint);
            }
        }
    }

    fn add_session(&mut self, warning: SessionWarning, total: usize) {
        let mut without_program = |kind, samples: usize, cause: fn(&Texts) -> &str, remedy| {
            let text = |texts: &Texts| {
                let words = &texts.warnings;
                let template = plural(samples, words.one_without_program, words.without_program);
                fill(template, &[&samples, &total, &cause(texts)])
            };
            let caveat = self.add(kind, text).concerning(samples, total);
            caveat.hint(|texts| texts.failures.remedy(remedy));
            caveat.subject = format!("{remedy:?}");
        };

        match warning {
            SessionWarning::CutOff { samples } => without_program(
                CaveatKind::CutOff,
                samples,
                |texts| texts.warnings.cut_off,
                FailureRemedy::MoreTokens,
            ),
            SessionWarning::ContextLimit { samples } => without_program(
                CaveatKind::NoProgram,
                samples,
                |texts| texts.warnings.context_limit,
                FailureRemedy::LargerContext,
            ),
            SessionWarning::Refused { samples } => without_program(
                CaveatKind::NoProgram,
                samples,
                |texts| texts.warnings.refused,
                FailureRemedy::ReadRefusals,
            ),
            SessionWarning::EmptyAnswer { samples, remedy } => without_program(
                CaveatKind::NoProgram,
                samples,
                |texts| texts.warnings.empty_answer,
                remedy,
            ),
            SessionWarning::CutOffReasoning { answers, max_tokens } => {
                self.add(CaveatKind::CutOff, |texts| {
                    fill(texts.warnings.reasoning, &[&max_tokens, &answers])
                })
                .concerning(answers, total)
                .hint(|texts| texts.warnings.reasoning_hint)
                .subject = "reasoning".into();
            }
            SessionWarning::UnmarkedReasoning { samples } => {
                self.add(CaveatKind::JudgedDrafts, |texts| {
                    fill(texts.warnings.draft, &[&samples, &total])
                })
                .concerning(samples, total)
                .hint(|texts| texts.warnings.draft_hint);
            }
            SessionWarning::NoPublicTests { samples } => {
                self.add(CaveatKind::UntestedRounds, |texts| {
                    fill(texts.warnings.no_public_tests, &[&samples, &total])
                })
                .concerning(samples, total);
            }
            SessionWarning::NoUsableTests { samples } => {
                self.add(CaveatKind::UntestedRounds, |texts| {
                    fill(texts.warnings.no_usable_tests, &[&samples, &total])
                })
                .concerning(samples, total)
                .hint(|texts| texts.warnings.no_usable_tests_hint)
                .subject = "own tests".into();
            }
            SessionWarning::OlderExtraction { samples } => {
                self.add(CaveatKind::OlderExtraction, |texts| {
                    fill(texts.warnings.older_extraction, &[&samples, &total])
                })
                .hint(|texts| texts.warnings.older_extraction_hint);
            }
            SessionWarning::ExceededLimit {
                samples,
                longest_tokens,
            } => {
                self.add(CaveatKind::ExceededLimit, |texts| {
                    fill(
                        texts.warnings.exceeded_limit,
                        &[&samples, &total, &thousands(longest_tokens)],
                    )
                })
                .concerning(samples, total)
                .hint(|texts| texts.warnings.exceeded_limit_hint);
            }
            SessionWarning::OutgrownContext { samples } => {
                self.add(CaveatKind::OutgrownContext, |texts| {
                    fill(texts.warnings.outgrown_context, &[&samples, &total])
                })
                .concerning(samples, total)
                .hint(|texts| texts.warnings.outgrown_context_hint);
            }
            SessionWarning::Unknown => {
                self.add(CaveatKind::Unknown, |texts| texts.warnings.unknown);
            }
        }
    }

    /// Counts the samples without a program that no warning explains, such as a chat model's empty answers.
    fn add_other_missing_programs(&mut self, summary: &SummaryDocument) {
        let failures = &summary.failures;
        let mut samples = failures
            .causes
            .get(&FailureCause::NoProgram)
            .copied()
            .unwrap_or(0);

        for &warning in &summary.warnings {
            if let SessionWarning::ContextLimit { samples: explained }
            | SessionWarning::Refused { samples: explained }
            | SessionWarning::EmptyAnswer {
                samples: explained, ..
            } = warning
            {
                samples = samples.saturating_sub(explained);
            }
        }
        if let Some(early) = &failures.warning
            && early.cause == Some(FailureCause::NoProgram)
        {
            samples = samples.saturating_sub(early.with_message);
        }

        let provenance = summary.provenance.as_ref();
        let hint = if provenance.is_some_and(|run| run.external_method.is_some()) {
            |texts: &Texts| texts.failures.check_return
        } else if provenance.is_some_and(|run| run.origin() == ProgramOrigin::Given) {
            |texts: &Texts| texts.failures.check_harness
        } else {
            |texts: &Texts| texts.warnings.no_program_hint
        };
        if is_frequent(samples, summary.total) {
            self.add(CaveatKind::NoProgram, |texts| {
                fill(texts.warnings.no_program, &[&samples, &summary.total])
            })
            .concerning(samples, summary.total)
            .hint(hint);
        }
    }

    /// Says what cut-off answers may have cost. It does not repeat another caveat's advice to raise the limit.
    fn add_loss(&mut self, loss: CutOffLoss, summary: &SummaryDocument) {
        let total = summary.total;
        let is_advised = summary.failures.advises(FailureRemedy::MoreTokens)
            || summary.warnings.iter().any(SessionWarning::is_about_token_limit);

        let points = format!("{:.1}", loss.points_max(total));
        let caveat = self.add(CaveatKind::CutOff, |texts| {
            fill(texts.warnings.loss, &[&points, &loss.samples, &total])
        });
        caveat.concerning(loss.samples, total);

        if !is_advised {
            caveat.hint(|texts| texts.failures.more_tokens);
        }
        if loss.inline_reasoning {
            caveat.hint(|texts| texts.warnings.inline_hint);
        }
        if loss.greedy_reasoning {
            caveat.hint(|texts| texts.warnings.greedy_hint);
        }
    }
}

/// Whether an external method has asked for fewer tokens than the run allows.
fn has_method_set_limit(run: &Provenance) -> bool {
    let unchanged = run.requests.iter().filter(|group| group.lowered_to_fit.is_none());
    let mut limits = unchanged.filter_map(|group| limit_in(&group.parameters));
    run.external_method.is_some() && limits.any(|limit| limit < run.sampling.max_tokens.into())
}

//! Words the curve of retrying, and the conclusion of a method's comparison with it.

mod outcome;

use roundhouse_core::run::ReportLanguage;
use roundhouse_proto::GenerationMethod;
use roundhouse_text::line::{NAME_CHARS_MAX, one_line};
use roundhouse_text::number::thousands;

use crate::analysis::against_sampling::SamplingComparison;
use crate::analysis::run_pair::RunPair;
use crate::model::answer_days::AnswerDays;
use crate::model::caveat::{Caveat, CaveatKind};
use crate::model::retry::{CostUnit, RetryPoint};
use crate::model::summary::SummaryDocument;
use crate::sentences::retry::RetryTexts;
use crate::sentences::{Template, Texts, fill};
use crate::statistics::pass_at::shown;
use crate::statistics::retry::{CostPosition, EqualCostTest};

pub use self::outcome::{FRESH_PREFIX, Remedy};

/// The sentences of a conclusion.
#[derive(Default)]
pub(super) struct ConclusionParts {
    /// The outcome with any further reasons for it, or why there is none.
    pub(super) outcome: Vec<String>,
    pub(super) caveats: Vec<String>,
    /// The scores, the costs and the test. Empty if there is no comparison.
    pub(super) figures: Vec<String>,
    pub(super) shared_samples: Option<String>,
    pub(super) next_step: Option<String>,
}

impl RunPair {
    /// Returns the outcome and the details of the comparison with retrying, or why a run of several samples has none.
    /// `all` has the comparisons with the same baseline.
    pub fn conclusion(&self, lang: ReportLanguage, all: &[Self]) -> Vec<String> {
        self.conclusion_with(lang, all, &|_| None)
    }

    /// Like [`Self::conclusion`]. `command` returns the whole command for a remedy, if it is known.
    pub fn conclusion_with(
        &self,
        lang: ReportLanguage,
        all: &[Self],
        command: &dyn Fn(&Remedy) -> Option<String>,
    ) -> Vec<String> {
        let parts = self.conclusion_parts(lang, all, command);
        let mut lines = parts.outcome;
        lines.extend(parts.caveats);
        lines.extend(parts.figures);
        lines.extend(parts.shared_samples);
        lines.extend(parts.next_step);
        lines
    }

    /// Words the conclusion in parts, for a page that gives them different weights.
    pub(super) fn conclusion_parts(
        &self,
        lang: ReportLanguage,
        all: &[Self],
        command: &dyn Fn(&Remedy) -> Option<String>,
    ) -> ConclusionParts {
        let texts = Texts::for_language(lang);
        let words = &texts.retry;

        let obstacle = match &self.against_sampling {
            _ if self.has_samples[0] && self.has_no_verdict => {
                fill(words.no_verdict, &[&self.method_name(all)])
            }
            Some(comparison) => {
                let name = self.method_name(all);
                return ConclusionParts {
                    outcome: words.outcome_lines(&name, comparison, lang),
                    caveats: caveat_lines(comparison, lang),
                    figures: words.figure_lines(&name, self.retried_method(), comparison),
                    shared_samples: texts.copies.pair_line(self.shared_samples),
                    next_step: words.next_step(comparison, command, lang),
                };
            }
            None if self.lacks_public_verdicts => words.unrecorded.to_owned(),
            None if self.has_samples[0] && self.is_baseline_open => words.no_baseline.to_owned(),
            None if self.has_samples[0] => words.no_curve.to_owned(),
            None => return ConclusionParts::default(),
        };
        ConclusionParts {
            outcome: vec![obstacle],
            ..ConclusionParts::default()
        }
    }

    /// Returns the baseline's method, unless that is plain sampling.
    pub(super) fn retried_method(&self) -> Option<&str> {
        let method = self.measured[0].method.as_deref()?;
        (!method.is_empty() && method != <&str>::from(GenerationMethod::Direct)).then_some(method)
    }

    /// Leaves out the caveats that a table of the same runs says once for all, unless they qualify the outcome.
    pub fn omit_caveats_of_table(&mut self) {
        if let Some(comparison) = &mut self.against_sampling {
            comparison
                .caveats
                .retain(|caveat| !caveat.is_said_once() || caveat.reservation.is_some());
        }
    }

    /// Names the method of `b`, or its directory if that name would not tell it from the others.
    pub(super) fn method_name(&self, all: &[Self]) -> String {
        let method = self.method_label();
        let uses = all.iter().filter(|other| other.method_label() == method).count();

        let name = match method {
            Some(method) if uses < 2 && !method.is_empty() => method,
            _ => &self.b,
        };
        one_line(name, NAME_CHARS_MAX)
    }
}

impl RetryTexts {
    /// Returns a run's lines about retrying, for the same k as its lines about pass@k.
    pub(super) fn lines(&self, summary: &SummaryDocument) -> Vec<String> {
        let mut lines = Vec::new();
        if summary.lacks_public_verdicts() {
            lines.push(self.unrecorded.to_owned());
        }

        let curve = summary.retry.as_deref().unwrap_or_default();
        if curve.is_empty() {
            return lines;
        }

        let is_pass_at = summary.has_only_public_tests();
        if is_pass_at {
            lines.push(self.only_public.to_owned());
        }
        if summary.points.is_some() {
            lines.push(self.by_points.to_owned());
        }

        let template = if is_pass_at {
            self.point_of_pass_at
        } else {
            self.point
        };
        let is_shown = |k| shown(&summary.pass_at_k).any(|pass| pass.k == k);
        for point in curve.iter().skip(1).filter(|point| is_shown(point.score.k)) {
            lines.push(self.point_line(template, point));
        }
        lines
    }

    fn point_line(&self, template: Template<5>, point: &RetryPoint) -> String {
        let mut costs = vec![fill(self.samples, &[&format!("{:.2}", point.samples)])];
        costs.extend(self.amount(CostUnit::Tokens, point.cost.tokens));
        costs.extend(self.amount(CostUnit::Usd, point.cost.cost_usd));

        let rate = tenths(point.score.rate);
        let low = tenths(point.score.low);
        let high = tenths(point.score.high);
        fill(template, &[&point.score.k, &rate, &low, &high, &costs.join(", ")])
    }

    /// `retried` is the baseline's method, unless that is plain sampling.
    fn figure_lines(
        &self,
        name: &str,
        retried: Option<&str>,
        comparison: &SamplingComparison,
    ) -> Vec<String> {
        let heading = match retried {
            Some(other) => {
                let other = one_line(other, NAME_CHARS_MAX);
                fill(self.heading_of_methods, &[&name, &other, &comparison.problems])
            }
            None => fill(self.heading, &[&name, &comparison.problems]),
        };

        let mut lines = self.sample_lines(comparison);

        lines.push(heading);
        if comparison.by_points {
            lines.push(self.by_points.to_owned());
        }

        lines.extend(self.score_lines(name, comparison));
        lines.extend(self.bill_line(comparison));
        if comparison.test.position == CostPosition::Beyond {
            lines.extend(self.extra_cost_lines(name, comparison));
        }
        lines.extend(self.significance_lines(&comparison.test, comparison.methods));
        lines
    }

    /// Says how the samples were drawn.
    fn sample_lines(&self, comparison: &SamplingComparison) -> Vec<String> {
        let SamplingComparison { method, baseline, .. } = comparison;
        let mut lines = Vec::new();

        if let Some(days) = &comparison.answer_days {
            lines.push(fill(
                self.different_days,
                &[&self.days(days.method), &self.days(days.baseline)],
            ));
        }
        for (side, facts) in [(self.the_method, method), (self.the_baseline, baseline)] {
            if facts.answers_cut_off > 0 {
                lines.push(fill(self.cut_off, &[&side, &facts.answers_cut_off]));
            }
        }
        if let Some((ours, theirs)) = method.calls_per_sample.zip(baseline.calls_per_sample) {
            lines.push(fill(self.calls, &[&tenths(ours), &tenths(theirs)]));
        }
        lines
    }

    fn days(&self, AnswerDays { first, last }: AnswerDays) -> String {
        if first == last {
            fill(self.one_day, &[&first])
        } else {
            fill(self.several_days, &[&first, &last])
        }
    }

    fn bill_line(&self, comparison: &SamplingComparison) -> Option<String> {
        let bills = [comparison.method.billed_usd, comparison.baseline.billed_usd];
        if comparison.unit.is_none() || !bills.iter().any(|bill| *bill > Some(0.0)) {
            return None;
        }

        let [method, baseline] =
            bills.map(|bill| bill.map_or_else(|| self.unknown_bill.to_owned(), small_usd));
        Some(fill(self.billed, &[&method, &baseline]))
    }

    /// Says what the method and retrying score, and at which costs.
    fn score_lines(&self, name: &str, comparison: &SamplingComparison) -> Vec<String> {
        let test = &comparison.test;
        let method_rate = tenths(test.method_rate);
        let retry_rate = tenths(test.retry_rate);
        let amount = |cost| comparison.unit.and_then(|unit| self.amount(unit, cost));

        let mut lines = Vec::new();
        if let Some(method_cost) = amount(test.method_cost) {
            lines.push(fill(self.method, &[&name, &method_rate, &method_cost]));
        }

        let curve = if comparison.only_public_tests {
            "pass@k"
        } else {
            self.retrying
        };
        let retry_cost = amount(test.retry_cost).unwrap_or_default();
        lines.push(match test.position {
            CostPosition::Below => fill(self.below, &[&retry_rate, &retry_cost]),
            CostPosition::Within => fill(self.within, &[&curve, &retry_rate, &tenths(test.k)]),
            CostPosition::Beyond => fill(self.beyond, &[&curve, &test.k, &retry_rate, &retry_cost]),
            CostPosition::Unknown => fill(
                self.no_costs,
                &[&name, &method_rate, &curve, &retry_rate, &test.k],
            ),
        });
        lines
    }

    /// Says what a method gains or loses when it costs more than retrying with the largest k.
    fn extra_cost_lines(&self, name: &str, comparison: &SamplingComparison) -> Vec<String> {
        let test = &comparison.test;
        let Some((method_cost, retry_cost)) = test.method_cost.zip(test.retry_cost) else {
            return Vec::new();
        };

        let decimals = if method_cost < 10.0 * retry_cost { 2 } else { 0 };
        let factor = format!("{:.*}", decimals, method_cost / retry_cost);
        let points = tenths(test.difference.abs());

        if test.difference > 0.0 {
            vec![
                fill(self.better, &[&name, &points, &factor]),
                fill(self.headroom, &[&tenths(comparison.never_passed_public)]),
            ]
        } else if test.difference < 0.0 {
            vec![fill(self.worse, &[&name, &points, &factor])]
        } else {
            vec![fill(self.equal, &[&name, &factor])]
        }
    }

    fn significance_lines(&self, test: &EqualCostTest, methods: usize) -> Vec<String> {
        let template = if test.significant {
            self.significant
        } else if test.low > 0.0 || test.high < 0.0 {
            self.inconclusive
        } else {
            self.not_significant
        };
        let [difference, low, high] = [test.difference, test.low, test.high].map(signed);
        let mut lines = vec![fill(template, &[&difference, &low, &high])];

        if let Some(bound) = test.bound {
            let template = if test.position == CostPosition::Beyond {
                self.best_case
            } else {
                self.share_of_problems
            };
            let [difference, low, high] = [bound.difference, bound.low, bound.high].map(signed);
            lines.push(fill(
                template,
                &[&tenths(bound.retry_rate), &difference, &low, &high],
            ));
        }
        if methods > 1 {
            lines.push(fill(self.corrected, &[&methods]));
        }

        match test.detectable {
            Some(points) if !test.too_few_problems => lines.push(fill(self.detectable, &[&tenths(points)])),
            _ if test.significant => {}
            _ => lines.push(self.undetectable.to_owned()),
        }
        lines
    }

    pub(super) fn amount(&self, unit: CostUnit, cost: Option<f64>) -> Option<String> {
        cost.map(|cost| match unit {
            CostUnit::Usd => small_usd(cost),
            CostUnit::Tokens => fill(self.tokens, &[&thousands(cost.round() as u64)]),
        })
    }
}

/// Words the caveats. The first sentence says all there is to say about other tries, if it names them.
fn caveat_lines(comparison: &SamplingComparison, lang: ReportLanguage) -> Vec<String> {
    let in_first_sentence = comparison.main_reservation();
    let is_said =
        |caveat: &Caveat| caveat.kind == CaveatKind::OtherTries && in_first_sentence == Some(caveat);

    let others = comparison.caveats.iter().filter(|caveat| !is_said(caveat));
    others.map(|caveat| caveat.text.line(lang)).collect()
}

/// Formats dollars with at least three significant digits, since a sample often costs less than a tenth of a cent.
pub fn small_usd(dollars: f64) -> String {
    let decimals = (2..=12).find(|n| dollars * 10_f64.powi(*n) >= 100.0);
    format!("${dollars:.*}", decimals.unwrap_or(2) as usize)
}

pub(super) fn signed(points: f64) -> String {
    format!("{points:+.1}")
}

pub(super) fn tenths(number: f64) -> String {
    format!("{number:.1}")
}

#[cfg(test)]
mod tests;

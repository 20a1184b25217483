//! Words the curve of retrying, and the conclusion of a method's comparison with it.

use roundhouse_core::run::ReportLanguage;
use roundhouse_proto::GenerationMethod;
use roundhouse_text::line::{MESSAGE_CHARS_MAX, NAME_CHARS_MAX, one_line};
use roundhouse_text::number::thousands;

use super::sentences::retry::RetryTexts;
use super::sentences::{Texts, fill};
use crate::analysis::against_sampling::SamplingComparison;
use crate::analysis::retry::CostUnit;
use crate::analysis::run_pair::RunPair;
use crate::model::summary::SummaryDocument;
use crate::statistics::pass_at::shown;
use crate::statistics::retry::CostPosition;

/// A longer value of a setting, such as a hash, is not shown.
const VALUE_BYTES_MAX: usize = 60;
/// The percentage of repeated programs above which the samples are mostly identical.
const IDENTICAL_MAX: f64 = 50.0;

impl RunPair {
    /// Returns the heading and the sentences of the comparison with retrying, or why a run of several samples has none.
    /// `all` has the comparisons with the same baseline.
    pub fn conclusion(&self, lang: ReportLanguage, all: &[Self]) -> Vec<String> {
        let words = &Texts::of(lang).retry;
        let retried = self.measured[0].method.as_deref();
        let retried = retried.filter(|it| !it.is_empty() && *it != <&str>::from(GenerationMethod::Direct));
        match &self.against_sampling {
            Some(comparison) => words.conclusion(&self.method_name(all), retried, comparison),
            None if self.lacks_public_verdicts => vec![words.unrecorded.to_owned()],
            None => Vec::from_iter(self.has_samples[0].then(|| words.no_curve.to_owned())),
        }
    }

    /// Names the method of `b`, or its directory if that name would not tell it from the others.
    pub(super) fn method_name(&self, all: &[Self]) -> String {
        let method = &self.measured[1].method;
        let is_unique = all
            .iter()
            .filter(|other| other.measured[1].method == *method)
            .count()
            < 2;
        one_line(
            method
                .as_ref()
                .filter(|it| is_unique && !it.is_empty())
                .unwrap_or(&self.b),
            NAME_CHARS_MAX,
        )
    }
}

impl RetryTexts {
    /// Returns a run's lines about retrying, for the same k as its lines about pass@k.
    pub(super) fn lines(&self, summary: &SummaryDocument) -> Vec<String> {
        let (points, is_pass_at) = (
            summary.retry.as_deref().unwrap_or_default(),
            summary.has_only_public_tests(),
        );
        let mut lines = Vec::from_iter(
            summary
                .lacks_public_verdicts()
                .then(|| self.unrecorded.to_owned()),
        );
        lines.extend((is_pass_at && !points.is_empty()).then(|| self.only_public.to_owned()));
        lines.extend((summary.points.is_some() && !points.is_empty()).then(|| self.by_points.to_owned()));
        let is_shown = |k| shown(&summary.pass_at_k).any(|pass| pass.k == k);
        for point in points.iter().skip(1).filter(|point| is_shown(point.score.k)) {
            let mut costs = vec![fill(self.samples, &[&format!("{:.2}", point.samples)])];
            costs.extend(
                CostUnit::ALL
                    .into_iter()
                    .rev()
                    .filter_map(|unit| self.amount(unit, unit.of(point.cost))),
            );
            let [rate, low, high] = [point.score.rate, point.score.low, point.score.high].map(tenths);
            let line = if is_pass_at {
                self.point_of_pass_at
            } else {
                self.point
            };
            lines.push(fill(
                line,
                &[&point.score.k, &rate, &low, &high, &costs.join(", ")],
            ));
        }
        lines
    }

    /// `retried` is the baseline's method, unless that is plain sampling.
    fn conclusion(&self, name: &str, retried: Option<&str>, of: &SamplingComparison) -> Vec<String> {
        let test = &of.test;
        let mut lines = vec![match retried {
            Some(other) => fill(
                self.heading_of_methods,
                &[&name, &one_line(other, NAME_CHARS_MAX), &of.problems],
            ),
            None => fill(self.heading, &[&name, &of.problems]),
        }];
        lines.extend(of.by_points.then(|| self.by_points.to_owned()));
        lines.extend((of.without_verdict > 0).then(|| fill(self.unfinished, &[&of.without_verdict])));
        let [own, plain, points] = [test.method_rate, test.retry_rate, test.difference.abs()].map(tenths);
        let amount = |cost| of.unit.and_then(|unit| self.amount(unit, cost));
        let curve = if of.only_public_tests {
            "pass@k"
        } else {
            self.retrying
        };
        lines.extend(amount(test.method_cost).map(|cost| fill(self.method, &[&name, &own, &cost])));
        let cost = amount(test.retry_cost).unwrap_or_default();
        lines.push(match test.position {
            CostPosition::Below => fill(self.below, &[&plain, &cost]),
            CostPosition::Within => fill(self.within, &[&curve, &plain, &tenths(test.k)]),
            CostPosition::Beyond => fill(self.beyond, &[&curve, &test.k, &plain, &cost]),
            CostPosition::Unknown => fill(self.no_costs, &[&name, &own, &curve, &plain, &test.k]),
        });
        if let (CostPosition::Beyond, Some(own), Some(plain)) =
            (test.position, test.method_cost, test.retry_cost)
        {
            let factor = format!("{:.*}", if own < 10.0 * plain { 2 } else { 0 }, own / plain);
            lines.push(match test.difference {
                0.0 => fill(self.equal, &[&name, &factor]),
                ..0.0 => fill(self.worse, &[&name, &points, &factor]),
                _ => fill(self.better, &[&name, &points, &factor]),
            });
            lines.extend(
                (test.difference > 0.0).then(|| fill(self.headroom, &[&tenths(of.never_passed_public)])),
            );
        }
        let [difference, low, high] = [test.difference, test.low, test.high].map(|it| format!("{it:+.1}"));
        let verdict = if test.significant {
            self.significant
        } else {
            self.not_significant
        };
        lines.push(fill(verdict, &[&difference, &low, &high]));
        lines.extend((of.methods > 1).then(|| fill(self.corrected, &[&of.methods])));
        let detectable = test
            .detectable
            .map(|points| fill(self.detectable, &[&tenths(points)]));
        lines.push(detectable.unwrap_or_else(|| self.undetectable.to_owned()));
        let settings = Vec::from_iter(of.differing.iter().map(|(name, values)| {
            let [own, plain] = values
                .each_ref()
                .map(|it| if it.is_empty() { "none" } else { it.as_str() });
            match own.len().max(plain.len()) <= VALUE_BYTES_MAX {
                true => one_line(&fill(self.values, &[name, &own, &plain]), MESSAGE_CHARS_MAX),
                false => name.clone(),
            }
        }));
        lines.extend((!settings.is_empty()).then(|| fill(self.differing, &[&settings.join(", ")])));
        lines.extend(of.only_public_tests.then(|| self.only_public.to_owned()));
        let identical = of.identical_samples;
        lines.extend((identical > IDENTICAL_MAX).then(|| fill(self.identical, &[&identical.round()])));
        lines
    }

    fn amount(&self, unit: CostUnit, cost: Option<f64>) -> Option<String> {
        cost.map(|cost| match unit {
            CostUnit::Usd => small_usd(cost),
            CostUnit::Tokens => fill(self.tokens, &[&thousands(cost.round() as u64)]),
        })
    }
}

/// Formats dollars with at least three significant digits, since a sample often costs less than a tenth of a cent.
pub(super) fn small_usd(dollars: f64) -> String {
    let decimals = (2..=12).find(|n| dollars * 10_f64.powi(*n) >= 100.0);
    format!("${dollars:.*}", decimals.unwrap_or(2) as usize)
}

fn tenths(number: f64) -> String {
    format!("{number:.1}")
}

#[cfg(test)]
mod tests;

//! Words the curve of retrying, and the conclusion of a method's comparison with it.

mod drift;
mod outcome;

use roundhouse_core::run::ReportLanguage;
use roundhouse_proto::GenerationMethod;
use roundhouse_text::line::{MESSAGE_CHARS_MAX, NAME_CHARS_MAX, one_line};
use roundhouse_text::number::thousands;

use super::sentences::retry::RetryTexts;
use super::sentences::{Texts, file_list, fill};
use crate::analysis::against_sampling::{Outcome, SamplingComparison};
use crate::analysis::run_pair::RunPair;
use crate::analysis::tried_methods::is_direct;
use crate::model::retry::{CostUnit, RetryPoint};
use crate::model::summary::SummaryDocument;
use crate::statistics::pass_at::shown;
use crate::statistics::retry::{CostPosition, EqualCostTest};

pub use self::outcome::Remedy;

/// A longer value of a setting, such as a hash, is not shown.
const VALUE_BYTES_MAX: usize = 60;
/// The settings whose long values are shown too, because the user's command does not have them.
const ALWAYS_SHOWN: [&str; 2] = ["answered-by", "libraries"];
/// The setting that has a sentence of its own.
const TEMPERATURE: &str = "temperature";
/// The percentage of repeated programs above which the samples are mostly identical.
pub(super) const IDENTICAL_MAX: f64 = 50.0;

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
        let texts = Texts::for_language(lang);
        let words = &texts.retry;
        let retried = self.measured[0]
            .method
            .as_deref()
            .filter(|method| !method.is_empty() && *method != <&str>::from(GenerationMethod::Direct));

        match &self.against_sampling {
            Some(comparison) => {
                let mut lines = words.conclusion(&self.method_name(all), retried, comparison);
                lines.extend(texts.unequal_workers.warnings(&comparison.unequal_workers));
                lines.extend(texts.copies.pair_line(self.shared_samples));
                lines.extend(words.next_step(comparison, command));
                lines
            }
            None if self.has_samples[0] && self.has_no_verdict => {
                vec![fill(words.no_verdict, &[&self.method_name(all)])]
            }
            None if self.lacks_public_verdicts => vec![words.unrecorded.to_owned()],
            None if self.has_samples[0] => vec![words.no_curve.to_owned()],
            None => Vec::new(),
        }
    }

    /// Names the method of `b`, or its directory if that name would not tell it from the others.
    pub(super) fn method_name(&self, all: &[Self]) -> String {
        let method = self.measured[1].shown_method();
        let uses = all
            .iter()
            .filter(|other| other.measured[1].shown_method() == method)
            .count();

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

    fn point_line(&self, template: &str, point: &RetryPoint) -> String {
        let mut costs = vec![fill(self.samples, &[&format!("{:.2}", point.samples)])];
        costs.extend(self.amount(CostUnit::Tokens, point.cost.tokens));
        costs.extend(self.amount(CostUnit::Usd, point.cost.cost_usd));

        let rate = tenths(point.score.rate);
        let low = tenths(point.score.low);
        let high = tenths(point.score.high);
        fill(template, &[&point.score.k, &rate, &low, &high, &costs.join(", ")])
    }

    /// `retried` is the baseline's method, unless that is plain sampling.
    fn conclusion(&self, name: &str, retried: Option<&str>, comparison: &SamplingComparison) -> Vec<String> {
        let heading = match retried {
            Some(other) => {
                let other = one_line(other, NAME_CHARS_MAX);
                fill(self.heading_of_methods, &[&name, &other, &comparison.problems])
            }
            None => fill(self.heading, &[&name, &comparison.problems]),
        };

        let mut lines = self.outcome_lines(name, comparison);
        lines.extend(
            comparison
                .missing_stage
                .map(|stage| fill(self.missing_stage, &[&stage])),
        );
        lines.extend(self.drift_lines(comparison));
        lines.extend(self.own_file_lines(comparison));
        lines.extend(self.sample_lines(comparison));

        lines.push(heading);
        if comparison.by_points {
            lines.push(self.by_points.to_owned());
        }
        if comparison.without_verdict > 0 {
            lines.push(fill(self.unfinished, &[&comparison.without_verdict]));
        }

        lines.extend(self.score_lines(name, comparison));
        lines.extend(self.bill_line(comparison));
        if comparison.test.position == CostPosition::Beyond {
            lines.extend(self.extra_cost_lines(name, comparison));
        }
        lines.extend(self.significance_lines(&comparison.test, comparison.methods));
        lines.extend(self.caveats(comparison));
        lines
    }

    /// Names the files that the method both reads and writes.
    fn own_file_lines(&self, comparison: &SamplingComparison) -> Vec<String> {
        let caches = &comparison.possible_caches;
        let lists = [
            (self.possible_caches, caches),
            (self.shared_files, &(&comparison.shared_files - caches)),
        ];

        lists
            .iter()
            .filter(|(_, files)| !files.is_empty())
            .map(|(template, files)| fill(template, &[&file_list(files)]))
            .collect()
    }

    /// Says what happened to the samples, and how they were drawn.
    fn sample_lines(&self, comparison: &SamplingComparison) -> Vec<String> {
        let SamplingComparison { method, baseline, .. } = comparison;
        let sides = [(self.the_method, method), (self.the_baseline, baseline)];

        let mut lines = Vec::new();
        if !comparison.changed_files.is_empty() {
            let names: Vec<&str> = comparison.changed_files.iter().map(String::as_str).collect();
            let names = one_line(&names.join(", "), MESSAGE_CHARS_MAX);
            lines.push(fill(self.changed_files, &[&names]));
        }

        for (side, facts) in sides {
            for (template, count) in [(self.crashed, facts.crashed), (self.refused, facts.refused)] {
                if count > 0 {
                    lines.push(fill(template, &[&side, &count, &facts.samples]));
                }
            }
            if facts.answers_cut_off > 0 {
                lines.push(fill(self.cut_off, &[&side, &facts.answers_cut_off]));
            }
        }

        if let Some(values) = comparison.differing.get(TEMPERATURE) {
            let [ours, theirs] = values.each_ref().map(|value| one_line(value, NAME_CHARS_MAX));
            lines.push(fill(self.temperature, &[&ours, &theirs]));
        }
        if let Some((ours, theirs)) = method.calls_per_sample.zip(baseline.calls_per_sample) {
            lines.push(fill(self.calls, &[&tenths(ours), &tenths(theirs)]));
        }

        for (side, facts) in sides {
            if facts.without_call > 0 {
                lines.push(fill(
                    self.without_call,
                    &[&side, &facts.without_call, &facts.samples],
                ));
            }
            if facts.estimated_calls > 0 && comparison.unit.is_some() {
                lines.push(fill(
                    self.estimated,
                    &[&side, &facts.estimated_calls, &facts.calls],
                ));
            }
        }
        lines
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

    /// Lists the reasons to doubt that the comparison is fair.
    fn caveats(&self, comparison: &SamplingComparison) -> Vec<String> {
        let settings: Vec<String> = comparison
            .differing
            .iter()
            .filter(|(name, _)| *name != TEMPERATURE)
            // That a method has other prompts than plain sampling is what the user compares.
            .filter(|(name, [_, baseline])| !(*name == "prompts" && is_direct(baseline)))
            .map(|(name, [method, baseline])| self.differing_setting(name, method, baseline))
            .collect();

        let mut lines = Vec::new();
        if !settings.is_empty() {
            lines.push(fill(self.differing, &[&settings.join(", ")]));
        }
        if !comparison.other_models.is_empty() {
            let models = one_line(&comparison.other_models.join(", "), NAME_CHARS_MAX);
            lines.push(fill(self.other_models, &[&models]));
        }
        let outcome_names_tries = comparison.outcome == Outcome::Better
            && comparison.possible_caches.is_empty()
            && !comparison.shares_no_fingerprint();
        if comparison.other_tries > 0 && !outcome_names_tries {
            lines.push(fill(self.other_tries, &[&comparison.other_tries]));
        }
        if comparison.from_cache {
            lines.push(self.cached_answers.to_owned());
        }
        if comparison.only_public_tests {
            lines.push(self.only_public.to_owned());
        }
        if comparison.identical_samples > IDENTICAL_MAX {
            lines.push(fill(self.identical, &[&comparison.identical_samples.round()]));
        }
        lines
    }

    /// Names a setting, with its values for the method and the baseline if both are short.
    fn differing_setting(&self, name: &str, method: &str, baseline: &str) -> String {
        if method.len().max(baseline.len()) > VALUE_BYTES_MAX && !ALWAYS_SHOWN.contains(&name) {
            return name.to_owned();
        }

        let method = if method.is_empty() { "none" } else { method };
        let baseline = if baseline.is_empty() { "none" } else { baseline };
        let text = fill(self.values, &[&name, &method, &baseline]);
        one_line(&text, MESSAGE_CHARS_MAX)
    }

    pub(super) fn amount(&self, unit: CostUnit, cost: Option<f64>) -> Option<String> {
        cost.map(|cost| match unit {
            CostUnit::Usd => small_usd(cost),
            CostUnit::Tokens => fill(self.tokens, &[&thousands(cost.round() as u64)]),
        })
    }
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

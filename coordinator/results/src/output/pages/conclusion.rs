//! Renders a comparison with retrying: its outcome, a headline with the figures, its caveats, and the rest folded.

use minijinja::context;
use minijinja::value::Value;

use super::plots::retry::plot_comparisons;
use super::{PageContext, PageError, render, to_value};
use crate::analysis::against_sampling::SamplingComparison;
use crate::analysis::run_pair::RunPair;
use crate::output::retry::{signed, tenths};
use crate::sentences::{Texts, fill};
use crate::statistics::retry::CostPosition;

/// Returns the conclusion as HTML, or `None` if the runs have none.
pub(super) fn html(frame: &PageContext, pair: &RunPair) -> Result<Option<Value>, PageError> {
    let texts = Texts::for_language(frame.lang);
    let parts = pair.conclusion_parts(frame.lang, &[], &|_| None);
    let Some((outcome, further_reasons)) = parts.outcome.split_first() else {
        return Ok(None);
    };

    let mut caveats = further_reasons.to_vec();
    caveats.extend(parts.caveats);
    caveats.extend(parts.shared_samples);

    let comparison = if parts.figures.is_empty() {
        None
    } else {
        pair.against_sampling.as_ref()
    };
    let mut details = parts.figures;
    details.extend(parts.next_step);

    let subject = pair.measured[0].heading().unwrap_or_default();
    let plot = plot_comparisons(texts, std::slice::from_ref(pair));
    let values = context! {
        outcome => outcome.as_str(),
        outcome_name => comparison.map(|comparison| to_value(&comparison.outcome)),
        headline => comparison.map(|comparison| headline(texts, pair, comparison)),
        caveats,
        details,
        plot => plot.map(|plot| plot.shown(frame.lang, &subject)),
    };
    Ok(Some(Value::from_safe_string(render(
        "conclusion.html",
        frame.lang,
        values,
    )?)))
}

/// Returns the name, the value and the small print of the two scores and of their difference.
fn headline(texts: &Texts, pair: &RunPair, comparison: &SamplingComparison) -> Vec<Value> {
    let words = &texts.pages;
    let test = &comparison.test;
    let score = |name: String, rate: f64, cost: Option<f64>| {
        let amount = comparison.unit.and_then(|unit| texts.retry.amount(unit, cost));
        let mut details = Vec::new();
        if comparison.by_points {
            details.push(words.mean_points.to_owned());
        }
        details.extend(amount.map(|amount| fill(words.cost_of_problem, &[&amount])));
        context! { name, value => format!("{}%", tenths(rate)), detail => details.join(words.comma) }
    };

    let mut rival = vec![texts.retry.retrying];
    rival.extend(comparison.retried_model.as_deref());
    rival.extend(pair.retried_method());
    let tries = match test.position {
        CostPosition::Within => tenths(test.k),
        CostPosition::Below | CostPosition::Beyond | CostPosition::Unknown => test.k.to_string(),
    };

    let interval = format!("[{}, {}]", signed(test.low), signed(test.high));
    let problems = fill(texts.scores.problems, &[&comparison.problems]);
    vec![
        score(pair.method_name(&[]), test.method_rate, test.method_cost),
        score(
            fill(words.retrying_with, &[&rival.join(" "), &tries]),
            test.retry_rate,
            test.retry_cost,
        ),
        context! {
            name => texts.comparisons.difference,
            value => fill(words.difference_in_points, &[&signed(test.difference)]),
            detail => [interval, problems].join(words.comma),
        },
    ]
}

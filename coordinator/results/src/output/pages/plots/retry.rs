//! Draws score against cost: the curve of retrying with its band, pass@k as its ceiling, and each method as a point.

use roundhouse_core::run::ReportLanguage;

use super::curves::{CurveAxis, curves};
use super::{FigureFile, Plot};
use crate::analysis::against_sampling::common_unit;
use crate::analysis::run_pair::RunPair;
use crate::model::retry::RetryPoint;
use crate::model::summary::SummaryDocument;
use crate::output::score_table::series::ScoreSeries;
use crate::output::sentences::{Texts, fill};
use crate::statistics::pass_at::PassAt;

/// Returns the SVG file for comparisons with one baseline, or `None` if none of them compares costs with retrying.
pub fn sampling_figure(lang: ReportLanguage, pairs: &[RunPair]) -> Option<FigureFile> {
    Some(of_pairs(Texts::of(lang), pairs)?.file(&pairs[0].measured[0].heading().unwrap_or_default()))
}

pub(crate) fn of_pairs(texts: &Texts, pairs: &[RunPair]) -> Option<Plot> {
    let all = pairs
        .iter()
        .filter_map(|pair| Some((pair, pair.against_sampling.as_ref()?)));
    let all = all.filter(|(_, it)| it.unit.is_some());
    let (_, widest) = all.clone().max_by_key(|(_, it)| it.problems)?;
    // The legend shows if a method has fewer problems than the curve.
    let name = |pair: &RunPair, n: usize| match n == widest.problems {
        true => pair.method_name(pairs),
        false => format!(
            "{}, {}",
            pair.method_name(pairs),
            fill(texts.scores.problems, &[&n])
        ),
    };
    let methods = Vec::from_iter(all.map(|(pair, it)| (name(pair, it.problems), it.point)));
    plot(
        texts,
        &widest.curve,
        (!widest.only_public_tests).then_some((&widest.ceiling[..], ceiling_name(texts, widest.by_points))),
        &methods,
    )
}

pub(crate) fn of_run(texts: &Texts, run: &SummaryDocument) -> Option<Plot> {
    let ceiling = if run.points.is_some() {
        &run.best_of_k
    } else {
        &run.pass_at_k
    };
    plot(
        texts,
        run.retry.as_ref()?,
        (!run.has_only_public_tests()).then_some((&ceiling[..], ceiling_name(texts, run.points.is_some()))),
        &[],
    )
}

fn ceiling_name(texts: &Texts, by_points: bool) -> &str {
    if by_points {
        texts.retry.best_of
    } else {
        texts.retry.ceiling
    }
}

/// Without a `ceiling`, the curve itself is pass@k.
fn plot(
    texts: &Texts,
    curve: &[RetryPoint],
    ceiling: Option<(&[PassAt], &str)>,
    methods: &[(String, RetryPoint)],
) -> Option<Plot> {
    let unit = common_unit(&Vec::from_iter(
        methods.iter().map(|it| it.1).chain([*curve.first()?]),
    ));
    let at = |point: &RetryPoint| {
        unit.and_then(|unit| unit.of(point.cost))
            .unwrap_or(point.score.k.into())
    };
    let series = |name, points: &[RetryPoint]| ScoreSeries {
        name,
        points: points.iter().map(|point| (at(point), point.score)).collect(),
    };
    let mut all = vec![series(
        fill(ceiling.map_or("pass@k", |_| texts.retry.curve), &[&curve.len()]),
        curve,
    )];
    if let Some((ceiling, name)) = ceiling {
        all.push(series(name.to_owned(), curve));
        for ((_, bound), pass) in all[1].points.iter_mut().zip(ceiling) {
            [bound.rate, bound.low, bound.high] = [pass.rate; 3];
        }
    }
    all.extend(
        methods
            .iter()
            .map(|(name, point)| series(name.clone(), &[*point])),
    );
    curves(&texts.pages, CurveAxis::Retry(unit), &all)
}

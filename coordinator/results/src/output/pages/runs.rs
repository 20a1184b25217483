//! The list of runs.

use std::sync::Arc;

use minijinja::context;
use minijinja::value::Value;
use roundhouse_core::run::ReportLanguage;
use serde::Serialize;

use super::plots::Plot;
use super::plots::curves::{CurveAxis, curves};
use super::progress::LiveProgress;
use super::{PageContext, PageError, comparison, render, to_value};
use crate::analysis::run_pair::RunPair;
use crate::analysis::score_table::ScoreTable;
use crate::model::subject::RunSubject;
use crate::model::summary::SummaryDocument;
use crate::sentences::Texts;

/// A run in the list.
#[derive(Debug, Serialize)]
pub struct ListedRun {
    /// Identifies the run in URLs.
    pub key: String,
    /// The name of the run's owner, if known.
    pub owner: Option<String>,
    /// The statistics from the run's summary.json, or `None` if the file does not exist yet.
    pub summary: Option<Arc<SummaryDocument>>,
    /// The run's progress, while it is running.
    pub progress: Option<LiveProgress>,
    /// Why the run's files cannot be read.
    pub error: Option<String>,
    /// Whether the run directory is on this host.
    pub is_here: bool,
}

/// Renders the page with the `newest` conclusion, the tables of comparisons and of scores, and the list of all runs.
///
/// # Errors
/// Fails if a template cannot be rendered.
pub fn page(
    frame: &PageContext,
    runs: &[ListedRun],
    scores: &ScoreTable,
    newest: Option<&RunPair>,
) -> Result<String, PageError> {
    let words = &Texts::for_language(frame.lang).pages;
    let is_live = runs.iter().any(|run| {
        run.progress
            .as_ref()
            .is_some_and(|progress| run.is_here || !progress.is_over)
    });

    let mut subjects = Vec::new();
    let mut ranges = Vec::new();
    for run in runs {
        let summary = run.summary.as_deref();
        subjects.push(to_value(&RunSubject::from_summary(summary)));
        ranges.push(to_value(&summary.and_then(SummaryDocument::score_range)));
    }

    let mut benchmarks = Vec::new();
    for (heading, plots) in plots(frame.lang, scores) {
        let plots: Vec<Value> = plots
            .iter()
            .map(|plot| plot.shown(frame.lang, &heading))
            .collect();
        benchmarks.push(context! { heading, plots });
    }

    let comparisons = scores
        .worded_comparisons(frame.lang)
        .map(|table| render("comparisons.html", frame.lang, to_value(&table)))
        .transpose()?
        .map(Value::from_safe_string);

    let values = context! {
        conclusion => newest.map(|pair| comparison::conclusion(frame, pair)),
        comparisons,
        runs => to_value(&runs),
        subjects,
        ranges,
        existing_programs => Texts::for_language(frame.lang).existing_programs,
        scores => to_value(&scores.worded(frame.lang)),
        protocol_notes => scores.protocol_notes(frame.lang),
        is_live,
        benchmarks,
    };
    frame.page(words.runs, &[], render("runs.html", frame.lang, values)?)
}

/// Returns the heading and the plots of each column of the table that has any.
pub(super) fn plots(lang: ReportLanguage, scores: &ScoreTable) -> Vec<(String, Vec<Plot>)> {
    let texts = Texts::for_language(lang);
    let plot = |axis, series: &[_]| curves(&texts.pages, axis, series);

    let mut by_column = Vec::new();
    for column in scores.series(texts) {
        let plots = [
            plot(CurveAxis::Step, &column.by_step),
            plot(CurveAxis::Samples, &column.by_k),
            plot(CurveAxis::Month, &column.by_month),
            plot(CurveAxis::Dollars, &column.by_cost).or_else(|| plot(CurveAxis::Tokens, &column.by_tokens)),
        ];

        let plots: Vec<Plot> = plots.into_iter().flatten().collect();
        if !plots.is_empty() {
            by_column.push((column.heading, plots));
        }
    }
    by_column
}

//! The page of an experiment or of a selection of runs: its conclusion, its tables, its plots and the list of its runs.

use std::sync::Arc;

use minijinja::context;
use minijinja::value::Value;
use roundhouse_core::run::ReportLanguage;
use serde::Serialize;

use super::plots::curves::{CurveAxis, panel};
use super::plots::looks::FigureLooks;
use super::plots::{Plot, rankings};
use super::progress::LiveProgress;
use super::{PageContext, PageError, address, conclusion, last_part, render, to_value};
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
    /// When the run began, as a local time in ISO 8601. If nothing records that, it is when its directory last changed.
    pub started: String,
    /// The statistics from the run's summary.json, or `None` if the file does not exist yet.
    pub summary: Option<Arc<SummaryDocument>>,
    /// The run's progress, while it is running.
    pub progress: Option<LiveProgress>,
    /// Why the run's files cannot be read.
    pub error: Option<String>,
    /// Whether the run directory is on this host.
    pub is_here: bool,
}

impl ListedRun {
    /// Returns what the run measures. Until it has a summary, only its coordinator knows that.
    pub(super) fn subject(&self) -> RunSubject {
        match (&self.summary, &self.progress) {
            (None, Some(progress)) => progress.subject(),
            (summary, _) => RunSubject::from_summary(summary.as_deref()),
        }
    }

    /// Whether a page that shows the run has to refresh itself.
    pub(super) fn is_live(&self) -> bool {
        self.progress
            .as_ref()
            .is_some_and(|progress| self.is_here || !progress.is_over)
    }
}

/// Renders the page with the `newest` conclusion, the tables of comparisons and of scores, and the list of the runs.
/// `experiment` identifies their experiment, if they are all the runs of one.
///
/// # Errors
/// Fails if a template cannot be rendered.
pub fn page(
    frame: &PageContext,
    experiment: Option<&str>,
    runs: &[ListedRun],
    scores: &ScoreTable,
    newest: Option<&RunPair>,
) -> Result<String, PageError> {
    let texts = Texts::for_language(frame.lang);
    let words = &texts.pages;
    let title = experiment.map_or(words.compare, last_part);

    let mut rows = Vec::new();
    for run in runs {
        let summary = run.summary.as_deref();
        let time_left = run.progress.as_ref().and_then(|progress| progress.time_left);
        rows.push(context! {
            run => to_value(run),
            subject => to_value(&run.subject()),
            score => run.progress.as_ref().and_then(LiveProgress::score).map(|score| score.rate),
            is_open => run.progress.as_ref().is_some_and(|progress| !progress.is_over),
            time_left => time_left.map(|time| texts.progress.time_left(time)),
            saved_state => summary.map(|summary| words.saved_state(summary)),
            label => scores.method_of(&run.key, frame.lang),
            has_score => summary.and_then(SummaryDocument::shown_pass_at_1).is_some(),
            range => to_value(&summary.and_then(SummaryDocument::score_range)),
        });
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
        conclusion => newest.map(|pair| newest_conclusion(frame, pair)).transpose()?,
        comparisons,
        title,
        rows,
        existing_programs => texts.existing_programs,
        clear_lead => texts.scores.clear_lead,
        scores => to_value(&scores.worded(frame.lang)),
        protocol_notes => scores.protocol_notes(frame.lang),
        is_live => runs.iter().any(ListedRun::is_live),
        benchmarks,
    };
    frame.page(title, &frame.trail(), render("runs.html", frame.lang, values)?)
}

fn newest_conclusion(frame: &PageContext, pair: &RunPair) -> Result<Value, PageError> {
    Ok(context! {
        html => conclusion::html(frame, pair)?,
        url => address("/compare", &[("run", &pair.a), ("run", &pair.b)]),
        method => pair.method_label(),
        subject => pair.measured[0].heading(),
    })
}

/// Returns the URL of an experiment's page.
pub(super) fn address_of(experiment: &str) -> String {
    address("/scores", &[("experiment", experiment)])
}

/// Returns the heading and the plots of each column of the table that has any.
pub(super) fn plots(lang: ReportLanguage, scores: &ScoreTable) -> Vec<(String, Vec<Plot>)> {
    let texts = Texts::for_language(lang);
    let columns = scores.series(texts);

    let steps = FigureLooks::new(columns.iter().map(|column| &column.by_step[..]));
    let runs = FigureLooks::new(columns.iter().flat_map(|column| {
        [&column.by_k, &column.by_month, &column.by_cost, &column.by_tokens].map(Vec::as_slice)
    }));
    let plot = |axis, series: &[_]| panel(&texts.pages, axis, series, &runs);

    let mut by_column = Vec::new();
    for ranking in scores.shared_rankings(texts) {
        by_column.push((ranking.heading.clone(), rankings::plots(&texts.pages, &ranking)));
    }
    for column in &columns {
        let plots = [
            panel(&texts.pages, CurveAxis::Step, &column.by_step, &steps),
            plot(CurveAxis::Samples, &column.by_k),
            plot(CurveAxis::Month, &column.by_month),
            plot(CurveAxis::Dollars, &column.by_cost).or_else(|| plot(CurveAxis::Tokens, &column.by_tokens)),
        ];

        let ranked = column
            .ranking
            .iter()
            .flat_map(|ranking| rankings::plots(&texts.pages, ranking));
        let plots: Vec<Plot> = ranked.chain(plots.into_iter().flatten()).collect();
        if !plots.is_empty() {
            by_column.push((column.heading.clone(), plots));
        }
    }
    by_column
}

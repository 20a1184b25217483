//! The list of runs.

use std::sync::Arc;

use minijinja::context;
use minijinja::value::Value;
use roundhouse_proto::amounts::usd;
use serde::Serialize;

use super::plots::{PlotPoint, scatter, short_count};
use super::run::LiveProgress;
use super::{PageContext, PageError, of, render};
use crate::report::subject::RunSubject;
use crate::report::summary::SummaryDocument;
use crate::score_table::ScoreTable;
use crate::sentences::Texts;

/// A run in the list.
#[derive(Debug, Serialize)]
pub struct ListedRun {
    /// Identifies the run in URLs.
    pub key: String,
    /// The statistics from the run's summary.json, or `None` if the file does not exist yet.
    pub summary: Option<Arc<SummaryDocument>>,
    /// The run's progress, while it is running.
    pub progress: Option<LiveProgress>,
    /// Why the run's files cannot be read.
    pub error: Option<String>,
    /// Whether the run directory is on this host.
    pub is_here: bool,
}

/// Renders the page with the table of scores and the list of all runs.
///
/// # Errors
/// Fails if a template cannot be rendered.
pub fn page(frame: &PageContext, runs: &[ListedRun], scores: &ScoreTable) -> Result<String, PageError> {
    let words = &Texts::of(frame.lang).pages;
    let is_live = runs.iter().any(|run| {
        run.progress
            .as_ref()
            .is_some_and(|progress| run.is_here || !progress.is_over)
    });
    let (plot, plotted) = plot(runs, frame);
    let values = context! {
        runs => of(&runs),
        subjects => Vec::from_iter(runs.iter().map(|run| of(&RunSubject::of(run.summary.as_deref())))),
        ranges => Vec::from_iter(runs.iter().map(|run| of(&run.summary.as_ref().and_then(|summary| summary.score_range())))),
        existing_programs => Texts::of(frame.lang).existing_programs,
        scores => of(&scores.worded(frame.lang)),
        is_live,
        plot_title => plot.as_ref().map(|(title, _)| *title),
        plot => plot.map(|(_, svg)| Value::from_safe_string(svg)),
        plotted,
    };
    frame.page(words.runs, &[], render("runs.html", frame.lang, values)?)
}

/// Plots cost against Pass@1, using tokens instead of cost if too few runs have a known cost. Returns the titled plot
/// and the names of its points. There is no plot if fewer than two runs have finished.
fn plot(runs: &[ListedRun], frame: &PageContext) -> (Option<(&'static str, String)>, Vec<String>) {
    let words = &Texts::of(frame.lang).pages;
    let points = |x: fn(&SummaryDocument) -> Option<f64>| -> Vec<PlotPoint> {
        let point = |run: &ListedRun| {
            let summary = run
                .summary
                .as_ref()
                .filter(|summary| summary.score_range().is_none())?;
            let pass_at = summary.pass_at_k.first()?;
            Some(PlotPoint {
                name: run.key.clone(),
                x: x(summary).filter(|x| *x > 0.0)?,
                y: pass_at.rate,
                interval: (pass_at.low, pass_at.high),
            })
        };
        runs.iter().filter_map(point).take(POINTS_MAX).collect()
    };
    let tokens = |summary: &SummaryDocument| Some(summary.token_usage.total.known()? as f64);
    let plots = [
        (
            points(SummaryDocument::exact_usd),
            words.cost_against_pass,
            usd as fn(f64) -> String,
        ),
        (points(tokens), words.tokens_against_pass, short_count),
    ];
    for (points, title, label) in plots {
        if points.len() > 1 {
            let names = points.iter().map(|point| point.name.clone()).collect();
            return (Some((title, scatter(title, &points, label))), names);
        }
    }
    (None, Vec::new())
}

/// The maximum number of runs in the plot. The newest are shown.
const POINTS_MAX: usize = 20;

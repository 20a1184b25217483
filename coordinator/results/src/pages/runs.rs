//! The list of runs.

use minijinja::context;
use minijinja::value::Value;
use roundhouse_proto::amounts::usd;
use serde::Serialize;
use serde_json::Value as Json;

use super::plots::{PlotPoint, scatter, short_count};
use super::run::LiveProgress;
use super::{PageContext, PageError, of, render};
use crate::report::figures::ScoreRange;
use crate::report::subject::RunSubject;
use crate::score_table::ScoreTable;
use crate::sentences::Texts;

/// A run in the list.
#[derive(Debug, Serialize)]
pub struct ListedRun {
    /// Identifies the run in URLs.
    pub key: String,
    /// The statistics from the run's summary.json, or null if the file does not exist yet.
    pub summary: Json,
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
        subjects => Vec::from_iter(runs.iter().map(|run| of(&RunSubject::of(&run.summary)))),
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
    let points = |path: &str| -> Vec<PlotPoint> {
        let point = |run: &ListedRun| {
            let pass_at = &run.summary["pass_at_k"][0];
            Some(PlotPoint {
                name: run.key.clone(),
                x: run.summary.pointer(path)?.as_f64().filter(|x| *x > 0.0)?,
                y: pass_at["rate"].as_f64()?,
                interval: (pass_at["low"].as_f64()?, pass_at["high"].as_f64()?),
            })
        };
        let finished = runs
            .iter()
            .filter(|run| ScoreRange::of_summary(&run.summary).is_none());
        finished.filter_map(point).take(POINTS_MAX).collect()
    };
    let plots = [
        (
            "/cost/exact_usd",
            words.cost_against_pass,
            usd as fn(f64) -> String,
        ),
        ("/token_usage/total", words.tokens_against_pass, short_count),
    ];
    for (path, title, label) in plots {
        let points = points(path);
        if points.len() > 1 {
            let names = points.iter().map(|point| point.name.clone()).collect();
            return (Some((title, scatter(title, &points, label))), names);
        }
    }
    (None, Vec::new())
}

/// The maximum number of runs in the plot. The newest are shown.
const POINTS_MAX: usize = 20;

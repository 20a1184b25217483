//! Draws runs as bars with their intervals, the best one first: overall, and in a panel for each difficulty.

use super::looks::colour_of;
use super::{INK, LINE, Plot, WIDTH, width_of};
use crate::output::score_table::rankings::{RankedRun, Ranking};
use crate::sentences::fill;
use crate::sentences::pages::PageTexts;
use crate::statistics::pass_at::PassAt;

/// The maximum number of runs in a plot.
const RUNS_MAX: usize = 20;
/// The maximum number of difficulties in a plot.
const PANELS_MAX: usize = 12;
/// The most width that the names get. If one is longer, each stands above its bars.
const NAMES_WIDTH_MAX: f64 = 220.0;
/// The least width of a panel.
const PANEL_WIDTH_MIN: f64 = 70.0;
/// The part of a panel that has the numbers, and the gap after them.
const NUMBERS_WIDTH: f64 = 34.0;
const GAP: f64 = 4.0;
/// The height of a bar, including its padding.
const ROW: f64 = 16.0;

/// The scores of all runs on one group of problems.
struct Panel {
    /// Empty if the group has all problems.
    heading: String,
    /// One for each run.
    scores: Vec<Option<PassAt>>,
}

/// Returns the plot of all problems, and the one by difficulty if the problems have several.
pub(crate) fn plots(words: &PageTexts, ranking: &Ranking<'_>) -> Vec<Plot> {
    let runs = &ranking.runs[..ranking.runs.len().min(RUNS_MAX)];
    let overall = Panel {
        heading: String::new(),
        scores: runs.iter().map(|run| Some(run.score)).collect(),
    };

    let mut panels = Vec::new();
    for group in runs[0].by_difficulty {
        let score_of = |run: &RankedRun<'_>| {
            let mut groups = run.by_difficulty.iter();
            Some(
                groups
                    .find(|other| other.difficulty == group.difficulty && other.problems == group.problems)?
                    .score,
            )
        };
        panels.push(Panel {
            heading: format!("{} ({})", group.difficulty, group.problems),
            scores: runs.iter().map(score_of).collect(),
        });
    }

    let mut plots = vec![draw(words, "Pass@1", ranking, runs, &[overall])];
    if panels.len() > 1 {
        plots.push(draw(words, words.by_difficulty, ranking, runs, &panels));
    }
    plots
}

fn draw(
    words: &PageTexts,
    title: &str,
    ranking: &Ranking<'_>,
    runs: &[RankedRun<'_>],
    all_panels: &[Panel],
) -> Plot {
    let panels = &all_panels[..all_panels.len().min(PANELS_MAX)];
    let mut plot = Plot::new(title, panels.iter().flat_map(|panel| panel.descriptions(runs)));

    let widths = runs.iter().map(|run| text_width(&run.name) + GAP);
    let widest_name = widths.fold(0.0, f64::max);
    let are_names_beside = widest_name <= NAMES_WIDTH_MAX;
    let left = if are_names_beside { widest_name } else { 0.0 };
    let widest_heading = panels
        .iter()
        .map(|panel| text_width(&panel.heading) + GAP)
        .fold(PANEL_WIDTH_MIN, f64::max);
    let side_by_side = (((WIDTH - left) / widest_heading) as usize).clamp(1, panels.len());
    let panel_width = (WIDTH - left) / side_by_side as f64;

    for block in panels.chunks(side_by_side) {
        let places = || {
            (0..)
                .map(|index| left + f64::from(index) * panel_width)
                .zip(block)
        };
        if block.iter().any(|panel| !panel.heading.is_empty()) {
            plot.height += LINE + GAP;
            for (x, panel) in places() {
                plot.text((x + panel_width - GAP, plot.height - 3.0), "end", &panel.heading);
            }
        }

        for (index, run) in runs.iter().enumerate() {
            if are_names_beside {
                plot.text((0.0, plot.height + 12.0), "start", &run.name);
            } else {
                plot.paragraph(0.0, &run.name);
            }
            for (x, panel) in places() {
                if let Some(score) = panel.scores[index] {
                    draw_bar(&mut plot, x, panel_width, score, colour_of(run.method));
                }
            }
            plot.height += ROW;
        }
    }

    plot.height += GAP;
    plot.paragraph(0.0, &fill(words.with_intervals, &[&ranking.heading]));
    let omitted = ranking.runs.len() - runs.len() + all_panels.len() - panels.len();
    if omitted > 0 {
        plot.paragraph(0.0, &fill(words.cut_series, &[&omitted]));
    }
    plot
}

/// Draws a score in the current row of the panel that begins at `left`. A pale frame stands for 100 %.
fn draw_bar(plot: &mut Plot, left: f64, panel_width: f64, score: PassAt, colour: &str) {
    let top = plot.height;
    let start = left + NUMBERS_WIDTH + GAP;
    let full_length = panel_width - NUMBERS_WIDTH - 2.0 * GAP;
    let length_of = |percent: f64| percent.clamp(0.0, 100.0) / 100.0 * full_length;

    plot.text(
        (left + NUMBERS_WIDTH, top + 12.0),
        "end",
        &format!("{:.1}", score.rate),
    );
    let place = format!("x=\"{start:.1}\" y=\"{:.1}\" height=\"12\"", top + 2.0);
    plot.shapes += &format!(
        "<rect class=\"grid\" fill=\"none\" stroke=\"#d5dae0\" {place} width=\"{full_length:.1}\"/>\
         <rect fill=\"{colour}\" fill-opacity=\"0.55\" {place} width=\"{:.1}\"/>\
         <path class=\"whisker\" stroke=\"{INK}\" stroke-width=\"1.5\" d=\"M{:.1} {:.1}H{:.1}\"/>",
        length_of(score.rate),
        start + length_of(score.low),
        top + ROW / 2.0,
        start + length_of(score.high),
    );
}

impl Panel {
    /// Returns what a screen reader announces for each bar.
    fn descriptions(&self, runs: &[RankedRun<'_>]) -> impl Iterator<Item = String> {
        runs.iter().zip(&self.scores).filter_map(|(run, score)| {
            let PassAt { rate, low, high, .. } = (*score)?;
            let name = format!("{} {}", self.heading, run.name);
            Some(format!("{}: {rate:.1}%, {low:.0}–{high:.0}%", name.trim_start()))
        })
    }
}

fn text_width(text: &str) -> f64 {
    text.chars().map(width_of).sum()
}

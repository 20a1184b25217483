//! Renders a run's statistics and plots, for both the run page and REPORT.html.

use std::collections::BTreeMap;

use minijinja::context;
use minijinja::value::Value;
use roundhouse_core::run::ReportLanguage;
use roundhouse_text::number::ratio;

use super::plots::bars::{PlotBar, bars};
use super::plots::curves::{CurveAxis, curves};
use super::plots::{Plot, retry};
use super::{PageError, duration, render, to_value};
use super::{categories, diagnosis};
use crate::analysis::categories::{by_month, difficulties, tags};
use crate::model::provenance::Provenance;
use crate::model::run_data::{RunData, SampleTableRow};
use crate::model::subject::RunSubject;
use crate::model::summary::{SampleOutcome, SummaryDocument};
use crate::output::score_table::series::ScoreSeries;
use crate::sentences::{Texts, fill};
use crate::statistics::pass_at::{PassAt, PassAtRange, shown, shown_ranges, so_far};

/// The number of bins in the histogram of time per problem.
const BINS: usize = 8;

/// The two parts of a page that show a run's results, as HTML.
#[derive(Default)]
pub(super) struct ResultSections {
    /// The scores, with their warnings and notes.
    pub(super) scores: String,
    pub(super) plots: String,
}

/// Renders the sections, which are empty if the run has no results. If the viewer shows the run, `key` identifies it, and
/// `method` is its label in its experiment.
pub(super) fn sections(
    lang: ReportLanguage,
    run: &RunData,
    key: Option<&str>,
    method: Option<&str>,
) -> Result<ResultSections, PageError> {
    if !run.has_results() {
        return Ok(ResultSections::default());
    }

    let subject = run.subject().heading().unwrap_or_default();
    let shown: Vec<Value> = plots(lang, run)
        .iter()
        .map(|plot| plot.shown(lang, &subject))
        .collect();
    let values = context! { spending => diagnosis::spending(&run.spending), plots => shown };
    let plots = render("plots.html", lang, values)?;

    let scores = match &run.summary {
        Some(summary) => totals(lang, summary, key, method)?,
        None => String::new(),
    };
    Ok(ResultSections { scores, plots })
}

/// Returns the plots of one run.
pub(super) fn plots(lang: ReportLanguage, run: &RunData) -> Vec<Plot> {
    if run.is_unjudged() || run.is_later_stage() || run.has_finished_nothing() {
        return Vec::new();
    }

    let texts = Texts::for_language(lang);
    let words = &texts.pages;
    let summary = run.summary.as_deref();
    let pass_at = summary.map_or(&[][..], |summary| &summary.pass_at_k);
    let curve = |axis, points| {
        let series = ScoreSeries {
            name: String::new(),
            row: None,
            method: Some(run.subject().shown_method().unwrap_or_default().to_owned()),
            points,
        };
        curves(words, axis, &[series])
    };

    let plots = [
        verdicts(lang, run),
        curve(CurveAxis::Samples, ScoreSeries::points_by_k(pass_at)),
        summary.and_then(|summary| retry::plot_run(texts, summary)),
        curve(CurveAxis::Month, by_month(&run.rows)),
        by_round(lang, run),
        points_by_round(lang, run),
        times(lang, run),
        categories::plot(words.by_difficulty, &difficulties(&run.rows)),
        categories::plot(words.by_tag, &tags(&run.rows)),
    ];
    plots.into_iter().flatten().collect()
}

fn totals(
    lang: ReportLanguage,
    summary: &SummaryDocument,
    key: Option<&str>,
    method: Option<&str>,
) -> Result<String, PageError> {
    let texts = Texts::for_language(lang);
    let rules = summary.rules();
    let problems = summary.problem_count();
    let pass_at: Vec<&PassAt> = shown(&summary.pass_at_k).filter(|pass| pass.k > 1).collect();
    let pass_at_ranges: Vec<&PassAtRange> = shown_ranges(&summary.pass_at_k_range)
        .filter(|pass| pass.k > 1)
        .collect();
    let sampling = summary.provenance.as_ref().map(Provenance::sent_sampling);

    let mut warnings = Vec::new();
    let mut minor_findings = Vec::new();
    for finding in summary.findings() {
        let lines = if finding.is_minor {
            &mut minor_findings
        } else {
            &mut warnings
        };
        lines.push(finding.report_lines(lang).join("\n"));
    }

    let about_problems = texts.about_problems(&rules);

    let no_score = if summary.has_finished_nothing() {
        Some(texts.nothing_finished)
    } else if summary.stage.is_some() {
        Some(texts.later_stage)
    } else {
        summary.unjudged.then_some(texts.unjudged)
    };

    let values = context! {
        method,
        no_score,
        is_waiting => summary.has_finished_nothing(),
        s => to_value(summary),
        range => to_value(&summary.score_range()),
        window => rules.window.as_ref().map(|window| texts.window_of_run(window, problems)),
        warnings,
        minor_findings,
        model_notes => texts.answered_by.notes(&summary.answered_by),
        copies => texts.copies.lines(summary),
        retry => texts.retry.lines(summary),
        about_problems,
        saved_state => texts.pages.saved_state(summary),
        departures => to_value(&summary.departures.as_ref().map(|all| texts.departures(all))),
        failures => to_value(&(texts.failures.heading, texts.failures.causes(&summary.failures))),
        diagnosis => diagnosis::sections(texts, summary, key),
        pass_at => to_value(&pass_at),
        pass_at_ranges => to_value(&pass_at_ranges),
        subject => to_value(&RunSubject::from_summary(Some(summary))),
        existing_programs => texts.existing_programs,
        sampling => to_value(&sampling.unwrap_or_default()),
        samples => summary.problems.map(|problems| ratio(summary.total as f64, problems as f64)),
    };
    render("figures.html", lang, values)
}

/// Returns the label and CSS class of a row's verdict.
pub(super) fn verdict(lang: ReportLanguage, row: &SampleTableRow) -> (String, &'static str) {
    let words = &Texts::for_language(lang).pages;
    match row.result {
        SampleOutcome::Passed => ("AC".to_owned(), "passed"),
        SampleOutcome::Failed if row.verdict.is_empty() && row.reason.is_empty() && row.tests > 0 => {
            (words.failed.to_owned(), "failed")
        }
        SampleOutcome::Failed if row.verdict.is_empty() => (words.no_program.to_owned(), "failed"),
        SampleOutcome::Failed => (row.verdict.clone(), "failed"),
        SampleOutcome::NotJudgeable => ("N/A".to_owned(), "open"),
        SampleOutcome::Error => ("ERROR".to_owned(), "error"),
        SampleOutcome::Open => ("OPEN".to_owned(), "open"),
    }
}

/// How many samples have one verdict.
pub(super) struct VerdictCount {
    pub(super) name: String,
    /// The CSS class.
    class: &'static str,
    pub(super) count: usize,
}

/// Counts each verdict in the run, best verdict first.
pub(super) fn counts(lang: ReportLanguage, rows: &[SampleTableRow]) -> Vec<VerdictCount> {
    let mut counts = BTreeMap::<_, usize>::new();
    for row in rows {
        let (name, class) = verdict(lang, row);
        *counts.entry((row.result, name, class)).or_default() += 1;
    }

    counts
        .into_iter()
        .map(|((_, name, class), count)| VerdictCount { name, class, count })
        .collect()
}

/// Explains the verdicts that occur in the run.
pub(super) fn legend(lang: ReportLanguage, run: &RunData) -> Vec<Value> {
    if !run.has_results() {
        return Vec::new();
    }

    counts(lang, &run.rows)
        .into_iter()
        .filter_map(|VerdictCount { name, class, .. }| {
            let meaning = Texts::for_language(lang).pages.verdict_meaning(&name)?;
            Some(context! { name, class, meaning })
        })
        .collect()
}

fn verdicts(lang: ReportLanguage, run: &RunData) -> Option<Plot> {
    let title = Texts::for_language(lang).pages.verdicts;
    let all: Vec<PlotBar> = counts(lang, &run.rows)
        .into_iter()
        .map(|verdict| PlotBar::from_count(verdict.name, verdict.count, verdict.class))
        .collect();
    (!all.is_empty()).then(|| bars(title, &all, None))
}

fn points_by_round(lang: ReportLanguage, run: &RunData) -> Option<Plot> {
    let words = &Texts::for_language(lang).pages;
    let rounds = &run.summary.as_ref()?.rounds.as_ref()?.by_round;

    let mut all = Vec::new();
    for effect in rounds {
        let rate = effect.points?.rate;
        all.push(PlotBar {
            name: fill(words.round, &[&effect.round]),
            value: rate,
            text: format!("{rate:.1}%"),
            class: "passed",
            interval: None,
        });
    }
    (!all.is_empty()).then(|| bars(words.points_by_round, &all, Some(100.0)))
}

fn by_round(lang: ReportLanguage, run: &RunData) -> Option<Plot> {
    let words = &Texts::for_language(lang).pages;
    let summary = run.summary.as_ref()?;
    let rates: Vec<f64> = summary
        .rounds
        .as_ref()?
        .pass_by_round
        .iter()
        .copied()
        .collect::<Option<_>>()?;
    let total = summary.total as u64;

    let bar = |(round, rate): (usize, f64)| {
        let passed = (rate / 100.0 * total as f64).round() as u64;
        PlotBar {
            name: fill(words.round, &[&round]),
            value: rate,
            text: format!("{rate:.1}%"),
            class: "passed",
            interval: so_far(passed, total).map(|pass| (pass.low, pass.high)),
        }
    };

    let all: Vec<PlotBar> = rates.into_iter().enumerate().map(bar).collect();
    (!all.is_empty()).then(|| bars(words.by_round, &all, Some(100.0)))
}

fn times(lang: ReportLanguage, run: &RunData) -> Option<Plot> {
    let words = &Texts::for_language(lang).pages;
    let title = if run.has_samples() {
        words.time_per_sample
    } else {
        words.time_per_problem
    };

    let settled = || run.rows.iter().filter(|row| row.result != SampleOutcome::Open);
    let longest = settled().map(|row| row.seconds).fold(0.0, f64::max);
    if longest <= 0.0 {
        return None;
    }

    let width = longest / BINS as f64;
    let mut counts = [0_usize; BINS];
    for row in settled() {
        let bin = (row.seconds / width) as usize;
        counts[bin.min(BINS - 1)] += 1;
    }

    let mut histogram = Vec::new();
    for (bin, count) in counts.into_iter().enumerate() {
        let label = format!("≤ {}", duration(width * (bin + 1) as f64));
        histogram.push(PlotBar::from_count(label, count, "time"));
    }
    Some(bars(title, &histogram, None))
}

//! Renders a run's statistics and plots, for both the run page and REPORT.html.

use std::collections::BTreeMap;

use minijinja::context;
use minijinja::value::Value;
use roundhouse_core::run::ReportLanguage;
use roundhouse_text::number::ratio;

use super::categories;
use super::plots::bars::{PlotBar, bars};
use super::plots::curves::{CurveAxis, curves};
use super::plots::{Plot, retry};
use super::{PageError, duration, of, render};
use crate::analysis::categories::{by_month, difficulties, tags};
use crate::model::provenance::Provenance;
use crate::model::run_data::{RunData, SampleTableRow};
use crate::model::subject::RunSubject;
use crate::model::summary::{SampleOutcome, SummaryDocument};
use crate::output::score_table::series::ScoreSeries;
use crate::output::sentences::{Texts, fill};
use crate::statistics::pass_at::{shown, so_far};

/// The number of bins in the histogram of time per problem.
const BINS: usize = 8;

/// Renders the scores with their warnings and notes, and apart from them the plots.
pub(super) fn sections(lang: ReportLanguage, run: &RunData) -> Result<[Value; 2], PageError> {
    let (mut scores, mut below) = (String::new(), String::new());
    if run.has_results() {
        let subject = run.subject().heading().unwrap_or_default();
        let plots = Vec::from_iter(plots(lang, run).iter().map(|plot| plot.shown(lang, &subject)));
        below = render(
            "plots.html",
            lang,
            context! { spending => of(&run.spending), plots },
        )?;
        scores.extend(
            run.summary
                .as_ref()
                .map(|summary| totals(lang, summary))
                .transpose()?,
        );
    }
    Ok([scores, below].map(Value::from_safe_string))
}

/// Returns the plots of one run.
pub(super) fn plots(lang: ReportLanguage, run: &RunData) -> Vec<Plot> {
    let words = &Texts::of(lang).pages;
    let curve = |axis, points| {
        curves(
            words,
            axis,
            &[ScoreSeries {
                name: String::new(),
                points,
            }],
        )
    };
    let pass_at = run.summary.as_ref().map_or(&[][..], |summary| &summary.pass_at_k);
    let plots = [
        verdicts(lang, run),
        curve(CurveAxis::Samples, ScoreSeries::points_by_k(pass_at)),
        run.summary
            .as_ref()
            .and_then(|summary| retry::of_run(Texts::of(lang), summary)),
        curve(CurveAxis::Month, by_month(&run.rows)),
        by_round(lang, run),
        times(lang, run),
        categories::plot(words.by_difficulty, &difficulties(&run.rows)),
        categories::plot(words.by_tag, &tags(&run.rows)),
    ];
    plots
        .into_iter()
        .flatten()
        .filter(|_| !run.is_unjudged())
        .collect()
}

fn totals(lang: ReportLanguage, summary: &SummaryDocument) -> Result<String, PageError> {
    let texts = Texts::of(lang);
    let values = context! {
        s => of(summary),
        range => of(&summary.score_range()),
        window => summary.rules().window.as_ref().map(|window| texts.window_of_run(window, summary.problems.unwrap_or(summary.total))),
        unsupported => texts.unsupported(&summary.judge.unsupported),
        model_warnings => [
            texts.failures.unknown_finishes(&summary.unknown_finish_reasons),
            texts.answered_by.warnings(&summary.answered_by),
            texts.packages.warnings(summary.without_time_limit(), summary.judge.unused_scores),
        ].concat(),
        model_notes => texts.answered_by.notes(&summary.answered_by),
        retry => texts.retry.lines(summary),
        unjudged => texts.unjudged,
        about_problems => texts.about_problems(&summary.rules()),
        departures => of(&summary.departures.as_ref().map(|all| texts.departures(all))),
        failures => of(&(texts.failures.heading, texts.failures.causes(&summary.failures))),
        failure_warning => of(&summary.failures.warning.as_ref().map(|of| texts.failures.warning_lines(of))),
        pass_at => of(&Vec::from_iter(shown(&summary.pass_at_k).filter(|pass| pass.k > 1))),
        subject => of(&RunSubject::of(Some(summary))),
        existing_programs => texts.existing_programs,
        sampling => of(&summary.provenance.as_ref().map(Provenance::sent_sampling).unwrap_or_default()),
        samples => summary.problems.map(|problems| ratio(summary.total as f64, problems as f64)),
    };
    render("figures.html", lang, values)
}

/// Returns the label and CSS class of a row's verdict.
pub(super) fn verdict(lang: ReportLanguage, row: &SampleTableRow) -> (String, &'static str) {
    let words = &Texts::of(lang).pages;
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

/// Returns each verdict in the run with its CSS class and problem count, best verdict first.
pub(super) fn counts(lang: ReportLanguage, rows: &[SampleTableRow]) -> Vec<(String, &'static str, usize)> {
    let mut counts = BTreeMap::<_, usize>::new();
    for row in rows {
        let (name, class) = verdict(lang, row);
        *counts.entry((row.result, name, class)).or_default() += 1;
    }
    let counts = counts.into_iter();
    counts.map(|((_, name, class), n)| (name, class, n)).collect()
}

/// Explains the verdicts that occur in the run.
pub(super) fn legend(lang: ReportLanguage, run: &RunData) -> Vec<Value> {
    let verdicts = counts(lang, &run.rows).into_iter().filter(|_| run.has_results());
    let explained = verdicts.filter_map(|(name, class, _)| {
        let meaning = Texts::of(lang).pages.of_verdict(&name)?;
        Some(context! { name, class, meaning })
    });
    explained.collect()
}

fn verdicts(lang: ReportLanguage, run: &RunData) -> Option<Plot> {
    let title = Texts::of(lang).pages.verdicts;
    let bar = |(name, class, n)| PlotBar::of_count(name, n, class);
    let all: Vec<PlotBar> = counts(lang, &run.rows).into_iter().map(bar).collect();
    (!all.is_empty()).then(|| bars(title, &all, None))
}

fn by_round(lang: ReportLanguage, run: &RunData) -> Option<Plot> {
    let words = &Texts::of(lang).pages;
    let summary = run.summary.as_ref()?;
    let (rates, total) = (&summary.rounds.as_ref()?.pass_by_round, summary.total as u64);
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
    let all: Vec<PlotBar> = rates.iter().copied().enumerate().map(bar).collect();
    (!all.is_empty()).then(|| bars(words.by_round, &all, Some(100.0)))
}

fn times(lang: ReportLanguage, run: &RunData) -> Option<Plot> {
    let words = &Texts::of(lang).pages;
    let title = match run.has_samples() {
        true => words.time_per_sample,
        false => words.time_per_problem,
    };
    let settled = || run.rows.iter().filter(|row| row.result != SampleOutcome::Open);
    let longest = settled().map(|row| row.seconds).fold(0.0, f64::max);
    if longest <= 0.0 {
        return None;
    }
    let width = longest / BINS as f64;
    let mut counts = [0_usize; BINS];
    for row in settled() {
        counts[((row.seconds / width) as usize).min(BINS - 1)] += 1;
    }
    let bar = |(n, count): (usize, usize)| {
        PlotBar::of_count(format!("≤ {}", duration(width * (n + 1) as f64)), count, "time")
    };
    let all: Vec<PlotBar> = counts.into_iter().enumerate().map(bar).collect();
    Some(bars(title, &all, None))
}

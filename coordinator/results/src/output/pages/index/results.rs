//! Words the result of an experiment or of a single run in one line.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::analysis::against_sampling::Outcome;
use crate::analysis::score_table::ScoreTable;
use crate::model::summary::SummaryDocument;
use crate::output::pages::progress::LiveProgress;
use crate::output::pages::runs::ListedRun;
use crate::output::score_table::comparisons::BriefConclusion;
use crate::sentences::{Texts, fill};
use crate::statistics::pass_at::ScoreSoFar;

/// The last column of the first page.
#[derive(Default, Serialize)]
pub(super) struct EntryResult {
    text: String,
    /// Set if the text is one conclusion.
    outcome: Option<Outcome>,
    has_caveats: bool,
    /// Whether the text says why a run cannot be read.
    is_error: bool,
}

impl EntryResult {
    pub(super) fn from_run(run: &ListedRun, texts: &Texts) -> Self {
        let words = &texts.pages;
        match (&run.progress, &run.summary, &run.error) {
            (Some(progress), _, _) => Self::plain(score_so_far(progress, texts)),
            (None, Some(summary), _) => Self {
                has_caveats: !summary.caveats().is_empty(),
                ..Self::plain(saved_score(summary, texts))
            },
            (None, None, Some(error)) => Self {
                is_error: true,
                ..Self::plain(format!("{} {error}", words.cannot_show))
            },
            (None, None, None) => Self::plain(words.open.to_owned()),
        }
    }

    /// Gives the newest conclusions of a comparison, and says how far an unfinished experiment has come.
    pub(super) fn from_experiment(runs: &[&ListedRun], scores: &ScoreTable, texts: &Texts) -> Self {
        let conclusions = scores.newest_conclusions(texts);
        let unfinished = unfinished_state(runs, texts);

        if !conclusions.is_empty() {
            let mut result = Self::from_conclusions(&conclusions);
            let has_newer_work = runs.iter().any(|run| is_newer_work(run, &conclusions));
            match unfinished {
                Some(state) if has_newer_work => {
                    result.text = fill(texts.pages.earlier_conclusion, &[&state, &result.text]);
                    result.outcome = None;
                }
                Some(state) => result.text += &format!("; {state}"),
                None => {}
            }
            return result;
        }
        if let [only] = runs {
            return Self::from_run(only, texts);
        }

        // An interrupted experiment has no directories for its later runs, so the total is unknown.
        let finished = runs.iter().filter(|run| is_finished(run)).count();
        let mut text = fill(texts.pages.runs_finished, &[&finished]);
        text.extend(unfinished.map(|state| format!(", {state}")));

        let mut summaries = runs.iter().filter_map(|run| run.summary.as_ref());
        Self {
            has_caveats: summaries.any(|summary| !summary.caveats().is_empty()),
            ..Self::plain(text)
        }
    }

    /// Gives one conclusion with its figures, or counts the outcomes of several.
    fn from_conclusions(conclusions: &[BriefConclusion<'_>]) -> Self {
        let mut result = Self {
            has_caveats: conclusions.iter().any(|conclusion| conclusion.has_caveats),
            ..Self::default()
        };
        if let [only] = conclusions {
            result.text = format!("{}: {}, {}", only.method, only.outcome, only.difference);
            result.outcome = Some(only.outcome_name);
            return result;
        }

        let mut counts = BTreeMap::<&str, usize>::new();
        for conclusion in conclusions {
            *counts.entry(conclusion.outcome).or_default() += 1;
        }
        let counted: Vec<String> = counts
            .iter()
            .map(|(outcome, count)| format!("{outcome}: {count}"))
            .collect();
        result.text = counted.join("; ");
        result
    }

    fn plain(text: String) -> Self {
        Self {
            text,
            ..Self::default()
        }
    }
}

fn score_so_far(progress: &LiveProgress, texts: &Texts) -> String {
    let words = &texts.pages;
    let mut parts = vec![
        words.state_name(&progress.state).to_owned(),
        fill(words.done, &[&progress.done(), &progress.problems]),
    ];

    if let Some(ScoreSoFar { rate, .. }) = progress.score() {
        parts.push(if progress.has_all_verdicts() {
            format!("{rate:.1}%")
        } else {
            format!("{rate:.1}% {}", words.so_far)
        });
    }
    parts.extend(progress.time_left.map(|time| texts.progress.time_left(time)));
    parts.join("; ")
}

/// Words the score. An unfinished run has only a range, and a run that has finished nothing has neither.
fn saved_score(summary: &SummaryDocument, texts: &Texts) -> String {
    let words = &texts.pages;
    let state = words.saved_state(summary);
    let Some(score) = summary.shown_pass_at_1() else {
        return format!("{}; {state}", words.no_score);
    };

    if let Some(range) = score.range {
        let [low, high] = [range.low, range.high].map(|bound| format!("{bound:.0}"));
        return format!("{}; {state}", fill(words.unfinished_range, &[&low, &high]));
    }

    let mut text = format!("{:.1}%", score.lowest());
    if let Some(pass) = summary.pass_at_k.first() {
        text += &format!(" [{:.1}, {:.1}]", pass.low, pass.high);
    }
    if let Some(points) = summary.points {
        text += &format!("; {}: {:.1}%", words.mean_points, points.rate);
    }
    text
}

fn is_finished(run: &ListedRun) -> bool {
    match (&run.progress, &run.summary) {
        (Some(progress), _) => progress.has_all_verdicts(),
        (None, Some(summary)) => summary.open == 0 && summary.errors == 0,
        (None, None) => false,
    }
}

/// Whether an unfinished run has begun since the concluded ones. It may have an edited method, to which they do not apply.
fn is_newer_work(run: &ListedRun, conclusions: &[BriefConclusion<'_>]) -> bool {
    let precedes_run = |conclusion: &BriefConclusion<'_>| {
        let compared = conclusion.source;
        let is_part = compared.run == run.key || compared.baseline.as_ref() == Some(&run.key);
        !is_part && compared.started <= run.started
    };
    !is_finished(run) && conclusions.iter().all(precedes_run)
}

/// Counts the unfinished runs, if there are any.
fn unfinished_state(runs: &[&ListedRun], texts: &Texts) -> Option<String> {
    let words = &texts.pages;
    let unfinished = runs.iter().filter(|run| !is_finished(run)).count();
    if unfinished == 0 {
        return None;
    }

    let is_active = runs
        .iter()
        .filter_map(|run| run.progress.as_ref())
        .any(|progress| progress.state == "active");
    let lacks_budget = runs
        .iter()
        .filter_map(|run| run.summary.as_ref())
        .any(|summary| summary.budget_used_up);

    let count = fill(words.runs_unfinished, &[&unfinished]);
    Some(if lacks_budget && !is_active {
        format!("{count}; {}", words.budget_used_up)
    } else {
        count
    })
}

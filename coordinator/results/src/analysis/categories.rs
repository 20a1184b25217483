//! Groups a run's problems by difficulty, tag, split and month, and computes each group's Pass@1.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use jiff::civil::Date;
use roundhouse_core::views::summary::{ProblemSummary, RunSummary};
use roundhouse_core::views::tally::SampleTally;
use roundhouse_proto::ProblemSpec;
use roundhouse_proto::run::category::{ProblemCategory, difficulty_order};

use crate::model::run_data::SampleTableRow;
use crate::model::scores::CategoryScore;
use crate::model::summary::SampleOutcome;
use crate::statistics::pass_at::{PassAt, estimate_pass_at_1};
use crate::statistics::score_range::PassRate;

/// A tag or a difficulty, and its problems.
pub(crate) type CategoryGroup<'r> = (&'r str, Vec<&'r SampleTableRow>);

/// Groups rows by difficulty, the easiest first.
pub(crate) fn difficulties(rows: &[SampleTableRow]) -> Vec<CategoryGroup<'_>> {
    let mut groups = grouped(rows, |row| std::slice::from_ref(&row.difficulty));
    groups.sort_by_key(|(name, _)| difficulty_order(name));
    groups
}

/// Scores a run by difficulty, and contest packages by split too.
pub(super) fn category_scores(run: &RunSummary) -> Vec<CategoryScore> {
    let mut groups = BTreeMap::<CategoryKey, Vec<_>>::new();
    for (spec, problem) in run.spec.problems.iter().zip(&run.problems) {
        for key in CategoryKey::all_for(run.spec.category_of(spec)) {
            groups.entry(key).or_default().push((spec, problem));
        }
    }

    let mut scores = Vec::new();
    for (CategoryKey { split, difficulty }, samples) in groups {
        scores.push(CategoryScore {
            split,
            difficulty,
            share: pass_rate(run, samples),
        });
    }
    scores.sort_by(|a, b| {
        let [first, second] =
            [a, b].map(|score| (&score.split, score.difficulty.as_deref().map(difficulty_order)));
        first.cmp(&second)
    });
    scores
}

/// Returns the share of `samples` that have passed.
pub(super) fn pass_rate<'p>(
    run: &RunSummary,
    samples: impl IntoIterator<Item = (&'p ProblemSpec, &'p ProblemSummary)>,
) -> PassRate {
    let mut tally = SampleTally::default();
    for (spec, sample) in samples {
        tally.add(
            run.spec.data_set.row_of(spec),
            sample.score_if(sample.outcome.is_pass()),
        );
    }
    PassRate::from_tally(&tally)
}

/// The problems that a [`CategoryScore`] covers.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct CategoryKey {
    split: Option<String>,
    difficulty: Option<String>,
}

impl CategoryKey {
    /// Returns the keys of the scores in which a problem counts.
    fn all_for(category: ProblemCategory) -> Vec<Self> {
        let mut splits: Vec<Option<String>> = category.splits.into_iter().map(Some).collect();
        if splits.is_empty() {
            splits.push(None);
        }

        let mut keys = Vec::new();
        for split in splits {
            if !category.difficulty.is_empty() {
                keys.push(Self {
                    split: split.clone(),
                    difficulty: Some(category.difficulty.clone()),
                });
            }
            if split.is_some() {
                keys.push(Self {
                    split,
                    difficulty: None,
                });
            }
        }
        keys
    }
}

/// Groups rows by tag, largest group first.
pub(crate) fn tags(rows: &[SampleTableRow]) -> Vec<CategoryGroup<'_>> {
    let mut groups = grouped(rows, |row| &row.tags);
    groups.sort_by_key(|(_, rows)| Reverse(rows.len()));
    groups
}

fn grouped(rows: &[SampleTableRow], labels: fn(&SampleTableRow) -> &[String]) -> Vec<CategoryGroup<'_>> {
    let mut groups = BTreeMap::<&str, Vec<&SampleTableRow>>::new();
    for row in rows {
        for label in labels(row).iter().filter(|label| !label.is_empty()) {
            groups.entry(label).or_default().push(row);
        }
    }
    groups.into_iter().collect()
}

/// Returns Pass@1 for each month in which problems were published. Months are counted from the year 0. Returns nothing
/// unless there are two months.
pub(crate) fn by_month(rows: &[SampleTableRow]) -> Vec<(f64, PassAt)> {
    let mut months = BTreeMap::<i32, Vec<&SampleTableRow>>::new();
    for row in rows.iter().filter(|row| !row.date.is_empty()) {
        if let Ok(day) = row.date.parse::<Date>() {
            let month = i32::from(day.year()) * 12 + i32::from(day.month()) - 1;
            months.entry(month).or_default().push(row);
        }
    }

    if months.len() < 2 {
        return Vec::new();
    }

    months
        .iter()
        .filter_map(|(month, rows)| Some((f64::from(*month), score(rows)?)))
        .collect()
}

/// Returns Pass@1 of the samples that have a verdict.
pub(crate) fn score(rows: &[&SampleTableRow]) -> Option<PassAt> {
    let judged = rows.iter().filter(|row| row.is_scored());
    estimate_pass_at_1(judged.map(|row| (row.problem(), row.result == SampleOutcome::Passed)))
}

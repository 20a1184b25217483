//! Finds out whether timeouts on unequal judges decide between two runs. A time limit is the same on every host, however
//! fast that is.

use std::collections::BTreeMap;

use roundhouse_text::line::MESSAGE_CHARS_MAX;

use crate::model::caveat::{Caveat, CaveatKind, Wording};
use crate::model::failures::Handicap;
use crate::model::run_data::SampleTableRow;
use crate::sentences::{Texts, fill, report_line};
use crate::statistics::paired::{LEVEL, SolveCounts, p_value};

/// Who has judged a run, and where its programs ran out of time.
#[derive(Debug, Default)]
pub(crate) struct RunJudges {
    /// The number of programs for each judge. A local run's judge has no name.
    programs: BTreeMap<Option<String>, usize>,
    /// The number of timeouts for each problem that has any.
    timeouts: BTreeMap<String, u32>,
}

/// A run's judges, and its results by problem.
pub(crate) type JudgedRun<'r> = (&'r RunJudges, &'r BTreeMap<String, SolveCounts>);

impl RunJudges {
    pub(crate) fn from_rows<'r>(rows: impl IntoIterator<Item = &'r SampleTableRow>) -> Self {
        let mut judges = Self::default();
        for row in rows.into_iter().filter(|row| !row.verdict.is_empty()) {
            *judges.programs.entry(row.workers.evaluation.clone()).or_default() += 1;
            if row.handicap == Some(Handicap::Timeout) {
                *judges.timeouts.entry(row.problem_id().to_owned()).or_default() += 1;
            }
        }
        judges
    }

    /// Whether a quarter of either run's programs had a judge that the other run never had. Runs that merely share one
    /// pool stay below that.
    pub(crate) fn differ_from(&self, other: &Self) -> bool {
        self.are_foreign_to(other) || other.are_foreign_to(self)
    }

    /// Whether a quarter of this run's programs had a judge that the other run never had.
    pub(crate) fn are_foreign_to(&self, other: &Self) -> bool {
        let own = self
            .programs
            .iter()
            .filter(|(name, _)| !other.programs.contains_key(*name));
        let own_count: usize = own.map(|(_, count)| count).sum();
        own_count > 0 && !other.programs.is_empty() && 4 * own_count >= self.programs.values().sum()
    }

    pub(crate) fn names(&self, texts: &Texts) -> String {
        let names: Vec<&str> = self
            .programs
            .keys()
            .map(|name| name.as_deref().unwrap_or(texts.warnings.unnamed_judge))
            .collect();
        report_line(&names.join(", "), MESSAGE_CHARS_MAX)
    }
}

/// Returns the caveat if the first run is significantly worse than the second, and its timeouts account for that
/// significance or for half of the gap.
pub(crate) fn deciding_timeouts(
    (judges, solved): JudgedRun<'_>,
    (other_judges, other_solved): JudgedRun<'_>,
) -> Option<Caveat> {
    if judges.timeouts.is_empty() || !judges.differ_from(other_judges) {
        return None;
    }

    let mut ours = Vec::new();
    let mut with_time = Vec::new();
    let mut theirs = Vec::new();
    for (problem, &counts) in solved.iter().filter(|(_, counts)| counts.judged > 0) {
        let Some(&other) = other_solved.get(problem).filter(|other| other.judged > 0) else {
            continue;
        };
        let timeouts = judges.timeouts.get(problem).copied().unwrap_or(0);
        let gained = if other.rate() > counts.rate() { timeouts } else { 0 };
        ours.push(counts);
        with_time.push(SolveCounts {
            passed: counts.passed + gained,
            ..counts
        });
        theirs.push(other);
    }

    let total = |run: &[SolveCounts]| -> f64 { run.iter().map(|counts| counts.rate()).sum() };
    let gap = |run: &[SolveCounts]| total(&theirs) - total(run);
    let is_worse = |run: &[SolveCounts]| gap(run) > 0.0 && p_value(run, &theirs) <= LEVEL;
    let keeps_most_of_gap = 2.0 * gap(&with_time) > gap(&ours);
    if !is_worse(&ours) || (keeps_most_of_gap && is_worse(&with_time)) {
        return None;
    }

    let text = Wording::new(|texts| {
        fill(
            texts.warnings.different_judges,
            &[&judges.names(texts), &other_judges.names(texts)],
        )
    });
    let mut caveat = Caveat::new(CaveatKind::DifferentJudges, text);
    caveat.subject = format!("{judges:?}");
    caveat.hint(|texts| texts.warnings.different_judges_hint);
    Some(caveat)
}

//! The table of comparisons, which has a row for each run of a method that was compared with retrying.
//!
//! A row has the figures of the saved conclusion. They are computed only if none are saved, or if a run has changed.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::Serialize;

use super::cell::ScoreCell;
use super::changes::MethodChange;
use super::scored_run::ScoredRun;
use super::{ScoreTable, baselines};
use crate::analysis::against_sampling::Prices;
use crate::analysis::against_sampling::caveats::set_tries;
use crate::analysis::tried_methods::{TriedMethod, other_tries};
use crate::caveats::{is_exploratory, of_unchecked};
use crate::model::caveat::Caveat;
use crate::model::comparison::ComparisonFigures;

/// Reads what the table lacks. Runs are named by their directories.
pub trait ComparisonSource {
    /// Compares two runs, without counting other tries.
    fn compare(&self, baseline: &str, method: &str) -> Option<ComparisonFigures>;

    /// Returns the methods in the experiment of the run `method`.
    fn tried_beside(&self, method: &str) -> Vec<Arc<TriedMethod>>;
}

/// A method's run that has a saved conclusion, or a baseline in the table.
#[derive(Clone, Debug, Serialize)]
pub struct ComparedMethod {
    /// The run's directory.
    pub run: String,
    /// That of the baseline, if it is in the table.
    pub baseline: Option<String>,
    /// An index into the rows of the scores.
    pub(crate) row: usize,
    /// An index into their columns.
    pub(crate) column: usize,
    pub(crate) started: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) owner: Option<String>,
    /// `None` for the method's first run.
    pub(crate) change: Option<MethodChange>,
    /// The prices of its conclusion, or else those of its run.
    #[serde(skip)]
    pub(crate) prices: Prices,
    #[serde(skip)]
    run_id: String,
    /// The runs for which its test is corrected.
    #[serde(skip)]
    corrected: BTreeSet<String>,
    #[serde(skip)]
    pub(crate) concluded_unix_us: Option<i64>,
    #[serde(skip)]
    saved: Option<ComparisonFigures>,
    #[serde(skip)]
    own_caveats: Vec<Caveat>,
}

/// A row of the table.
#[derive(Debug, Serialize)]
pub(crate) struct ComparisonRow {
    #[serde(flatten)]
    pub(crate) method: ComparedMethod,
    #[serde(flatten)]
    pub(crate) figures: ComparisonFigures,
}

impl ScoreTable {
    /// Appends the table of comparisons.
    pub fn add_comparisons(&mut self, source: &impl ComparisonSource) {
        let row_of = |method: &ComparedMethod| {
            Some(ComparisonRow {
                figures: method.figures(source)?,
                method: method.clone(),
            })
        };
        self.comparisons = self.compared.iter().filter_map(row_of).collect();
    }

    /// Returns the caveats of all scores and comparisons, each after the directory of its run. A run's own caveat is left
    /// out if one of its comparisons has that kind, since a comparison lists the caveats of its runs, apart from those about
    /// crashing workers.
    pub fn caveats(&self) -> Vec<(&str, &Caveat)> {
        let mut all = Vec::new();
        for cell in &self.cells {
            let involves_run = |row: &&ComparisonRow| {
                row.method.run == cell.run || row.method.baseline.as_ref() == Some(&cell.run)
            };
            let compared = self
                .comparisons
                .iter()
                .filter(involves_run)
                .flat_map(|row| row.figures.caveats());
            let unquoted = cell.caveats.iter().filter(|own| {
                compared.clone().all(|other| other.kind != own.kind)
                    || cell.unequal_workers.crashing.contains_key(&own.subject)
            });
            all.extend(unquoted.map(|caveat| (cell.run.as_str(), caveat)));
        }

        for row in &self.comparisons {
            all.extend(
                row.figures
                    .caveats()
                    .iter()
                    .map(|caveat| (row.method.run.as_str(), caveat)),
            );
        }
        all
    }

    /// Returns the method with the newest conclusion, of those whose baseline is in the table.
    pub fn newest_comparison(&self) -> Option<&ComparedMethod> {
        let complete = self.compared.iter().filter(|method| method.baseline.is_some());
        complete.max_by_key(|method| method.concluded_unix_us)
    }
}

impl ComparedMethod {
    /// Lists the compared methods, the oldest first. `cells` and `versions` have an entry for each of `runs`.
    pub(super) fn find_all(runs: &[&ScoredRun], cells: &[ScoreCell], versions: &[Option<u32>]) -> Vec<Self> {
        let mut found: Vec<Self> = (0..runs.len())
            .filter_map(|index| Self::find(index, runs, cells, versions))
            .collect();
        found.sort_by(|a, b| a.started.cmp(&b.started));
        found
    }

    fn find(
        index: usize,
        runs: &[&ScoredRun],
        cells: &[ScoreCell],
        versions: &[Option<u32>],
    ) -> Option<Self> {
        let run = runs[index];
        let terms = run.terms.as_ref();
        let closest = baselines::find(index, runs, cells).map(|baseline| runs[baseline]);
        let concluded =
            closest.filter(|baseline| terms.is_some_and(|terms| terms.baseline == baseline.run_id));

        let has_grown = concluded
            .zip(terms)
            .is_some_and(|(baseline, terms)| baseline.later_stage_count > terms.later_stages);
        let saved = terms.and_then(|terms| terms.result.as_ref()).filter(|saved| {
            saved.method_verdicts == run.verdicts
                && !has_grown
                && concluded.is_none_or(|baseline| saved.baseline_verdicts == baseline.verdicts)
        });
        let baseline = if saved.is_some() {
            concluded
        } else {
            Some(closest?)
        };

        let has_own_terms = saved.is_some() || concluded.is_some();
        let corrected = match terms {
            Some(terms) if has_own_terms => terms.method_runs.clone(),
            Some(_) | None => BTreeSet::new(),
        };

        Some(Self {
            run: cells[index].run.clone(),
            baseline: baseline.map(|baseline| baseline.cell.run.clone()),
            row: cells[index].row,
            column: cells[index].column,
            started: run.started.clone(),
            owner: run.owner().map(str::to_owned),
            change: MethodChange::find(index, runs, versions),
            prices: terms
                .map(|terms| &terms.prices)
                .or(run.prices.as_ref())
                .cloned()
                .unwrap_or_default(),
            run_id: run.run_id.clone(),
            corrected,
            concluded_unix_us: terms.map(|terms| terms.concluded_unix_us),
            saved: saved.map(|saved| saved.figures.clone()),
            own_caveats: run.cell.caveats.clone(),
        })
    }

    fn figures(&self, source: &impl ComparisonSource) -> Option<ComparisonFigures> {
        let compare = || source.compare(self.baseline.as_ref()?, &self.run);
        let mut figures = self.saved.clone().or_else(compare)?;

        // An older conclusion gets the caveats of those of its runs that are at hand.
        let known = figures.caveats.take().or_else(|| compare()?.caveats);
        let mut caveats =
            known.unwrap_or_else(|| [of_unchecked(figures.outcome), self.own_caveats.clone()].concat());

        // A reader picks the best row from all tries, including those made after this conclusion.
        let tries = other_tries(&self.run_id, &self.corrected, &source.tried_beside(&self.run));
        figures.other_tries = figures.other_tries.max(tries);
        set_tries(&mut caveats, figures.other_tries, figures.outcome);

        figures.exploratory |= is_exploratory(figures.outcome, &caveats);
        figures.caveats = Some(caveats);
        Some(figures)
    }
}

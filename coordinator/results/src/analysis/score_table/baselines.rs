//! Finds the plain samples with which each method of a table is compared at equal cost.

use std::cmp::Reverse;
use std::path::Path;

use super::ScoreTable;
use super::cell::{ScoreCell, ScoreRank};
use super::scored_run::ScoredRun;
use crate::analysis::tried_methods::is_direct;

/// The directories of a method's run and of its baseline.
#[derive(Debug)]
pub struct MethodAndBaseline {
    /// The method's run, which may be unfinished.
    pub method: String,
    /// The plain samples.
    pub baseline: String,
}

impl ScoreTable {
    /// Returns the runs of methods that have a baseline, newest first.
    pub fn comparisons(&self) -> &[MethodAndBaseline] {
        &self.comparisons
    }

    /// Whether a cell shows one try of some method's baseline.
    pub(crate) fn is_baseline(&self, cell: &ScoreCell) -> bool {
        self.comparisons.iter().any(|runs| runs.baseline == cell.run)
    }

    /// Removes the ranks of each column whose best score is that of a method with a baseline. They would present a win
    /// over a single try as the result.
    pub(super) fn unrank_methods(&mut self) {
        let has_baseline = |cell: &ScoreCell| self.comparisons.iter().any(|runs| runs.method == cell.run);
        let columns: Vec<usize> = self
            .cells
            .iter()
            .filter(|cell| cell.rank == Some(ScoreRank::Best) && has_baseline(cell))
            .map(|cell| cell.column)
            .collect();

        for cell in self
            .cells
            .iter_mut()
            .filter(|cell| columns.contains(&cell.column))
        {
            cell.rank = None;
            cell.p_value = None;
        }
    }
}

/// Pairs each method with plain samples of its model and its column. Those of its saved conclusion come first, then those
/// of its own experiment, then those with the most similar settings, and then the newest.
pub(super) fn find(runs: &[&ScoredRun], cells: &[ScoreCell]) -> Vec<MethodAndBaseline> {
    let experiment = |run: usize| Path::new(&cells[run].run).parent();
    let mut methods: Vec<usize> = (0..runs.len())
        .filter(|&run| {
            runs[run]
                .subject
                .method
                .as_deref()
                .is_some_and(|method| !is_direct(method))
        })
        .collect();
    methods.sort_by_key(|&run| Reverse(&runs[run].started));

    let mut found = Vec::new();
    for method in methods {
        let fits = |&run: &usize| {
            runs[run].is_plain_baseline
                && cells[run].column == cells[method].column
                && runs[run].subject.model == runs[method].subject.model
        };
        let closeness = |&run: &usize| {
            let shared_settings = cells[run]
                .settings
                .iter()
                .filter(|setting| setting.name != "samples" && cells[method].settings.contains(setting))
                .count();
            (
                runs[method].concluded_baseline.as_ref() == Some(&runs[run].run_id),
                experiment(run) == experiment(method),
                shared_settings,
                &runs[run].started,
            )
        };

        if let Some(baseline) = (0..runs.len()).filter(fits).max_by_key(closeness) {
            found.push(MethodAndBaseline {
                method: cells[method].run.clone(),
                baseline: cells[baseline].run.clone(),
            });
        }
    }
    found
}

//! Finds the plain samples with which each method of a table is compared at equal cost.

use super::ScoreTable;
use super::cell::{ScoreCell, ScoreRank};
use super::scored_run::ScoredRun;
use crate::analysis::tried_methods::is_direct;

impl ScoreTable {
    /// Whether a cell shows one try of some method's baseline.
    pub(crate) fn is_baseline(&self, cell: &ScoreCell) -> bool {
        self.compared
            .iter()
            .any(|method| method.baseline.as_ref() == Some(&cell.run))
    }

    /// Removes the ranks of each column whose best score is that of a method with a baseline. They would present a win
    /// over a single try as the result.
    pub(super) fn unrank_methods(&mut self) {
        let is_unfair_win = |run: &str, rank: Option<ScoreRank>| {
            let mut compared = self.compared.iter();
            rank == Some(ScoreRank::Best)
                && compared.any(|method| method.run == run && method.baseline.is_some())
        };
        for shared in &mut self.shared_columns {
            if shared
                .cells
                .iter()
                .any(|cell| is_unfair_win(&cell.run, cell.rank))
            {
                shared.remove_ranks();
            }
        }

        let columns: Vec<usize> = self
            .cells
            .iter()
            .filter(|cell| is_unfair_win(&cell.run, cell.rank))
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

/// Finds plain samples of a method's model and column. Those of its saved conclusion come first, then those of its own
/// experiment, then those with the most similar settings, and then the newest.
pub(super) fn find(method: usize, runs: &[&ScoredRun], cells: &[ScoreCell]) -> Option<usize> {
    if !cells[method].has_own_method {
        return None;
    }

    let concluded = runs[method].terms.as_ref().map(|terms| &terms.baseline);
    if is_direct(runs[method].subject.method.as_deref()?) && concluded.is_none() {
        return None;
    }

    let fits = |&run: &usize| {
        run != method
            && runs[run].is_plain_baseline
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
            concluded == Some(&runs[run].run_id),
            runs[run].experiment() == runs[method].experiment(),
            shared_settings,
            &runs[run].started,
        )
    };
    (0..runs.len()).filter(fits).max_by_key(closeness)
}

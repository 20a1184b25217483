//! Scores runs that have different problems on those that they share.
//!
//! The runs of one benchmark and one judging are a *family*. Its shared column comes from their stored verdicts, and takes
//! over the ranking from the family's smaller columns.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::cell::{ScoreCell, ScoreRank};
use super::problem_set::{DifficultyScore, ProblemSet};
use super::ranking::{self, Competitor};
use super::scored_run::{self, ScoredRun};
use super::settings::{RunSetting, grouped};
use super::{ScoreColumn, ScoreTable};
use crate::analysis::judges::deciding_timeouts;
use crate::model::settings::{self, SettingScope};
use crate::statistics::paired::SolveCounts;
use crate::statistics::pass_at::{PassAt, from_solved};

/// The settings that say which problems a run has. Those that follow from them are compared for each problem instead.
const SELECTION: [&str; 4] = ["data", "problems", "subset", "window"];

/// The scores of a family on the problems that its runs share.
#[derive(Debug, Serialize)]
pub(crate) struct SharedColumn {
    /// The name that the joined columns have, or else the benchmark's name without those of its files.
    pub(crate) benchmark: String,
    /// The labels that all joined columns have.
    pub(crate) settings: Vec<String>,
    pub(crate) problems: usize,
    problem_ids: Vec<String>,
    /// The number of further ids that all runs have, but not with statements and tests that are known to be equal.
    pub(crate) unequal_problems: usize,
    /// Whether no score is marked as the best, because an unfinished run may still beat it.
    #[serde(skip)]
    pub(crate) is_undecided: bool,
    /// The indices of the joined columns.
    pub(crate) columns: Vec<usize>,
    /// The names of the settings in which the runs differ, apart from their problems.
    pub(crate) differing: Vec<&'static str>,
    /// Ordered by row.
    pub(crate) cells: Vec<SharedCell>,
    /// The runs of the family that have no cell.
    pub(crate) left_out: Vec<UnsharedRun>,
}

/// One run's results on the shared problems.
#[derive(Debug, Serialize)]
pub(crate) struct SharedCell {
    /// An index into the rows.
    pub(crate) row: usize,
    pub(crate) run: String,
    /// Pass@1.
    pub(crate) score: PassAt,
    pub(crate) rank: Option<ScoreRank>,
    /// As in a [`ScoreCell`].
    pub(crate) p_value: Option<f64>,
    pub(crate) by_difficulty: Vec<DifficultyScore>,
    /// The counts of each shared problem.
    #[serde(skip)]
    pub(crate) solved: Vec<SolveCounts>,
}

/// A run that stays out of its family's shared column.
#[derive(Debug, Serialize)]
pub(crate) struct UnsharedRun {
    pub(crate) run: String,
    pub(crate) reason: UnsharedReason,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum UnsharedReason {
    /// It has fewer than half the problems of the largest run, and would leave too few shared ones.
    FewProblems,
    /// Its row has another run with at least as many problems.
    SameRow,
    Unfinished,
}

/// The runs of a table, each with its cell.
pub(super) struct PlacedRuns<'a> {
    pub(super) runs: &'a [&'a ScoredRun],
    pub(super) cells: &'a mut [ScoreCell],
    pub(super) columns: &'a mut [ScoreColumn],
}

impl PlacedRuns<'_> {
    /// Builds the shared columns, and removes the ranks that they replace.
    pub(super) fn share_problems(&mut self) -> Vec<SharedColumn> {
        let mut shared_columns = Vec::new();
        for family in self.families() {
            if let Some(shared) = self.join(&family) {
                self.unrank_smaller_columns(&family);
                shared_columns.push(shared);
            }
        }
        shared_columns.sort_by_key(|shared| shared.columns[0]);
        shared_columns
    }

    /// Groups the finished runs. In each family, the run with the most problems comes first.
    fn families(&self) -> Vec<Vec<usize>> {
        let runs = self.runs;
        let mut finished: Vec<usize> = (0..runs.len())
            .filter(|&run| runs[run].cell.score.is_some())
            .collect();
        finished.sort_by_key(|&run| Reverse(runs[run].solved.len()));

        let mut families = Vec::new();
        for alike in grouped(finished.into_iter(), |run| judging_of(runs[run])).into_values() {
            // The runs of a column have the same problems and rules, so the first one stands for all.
            let mut by_column: Vec<Vec<usize>> = grouped(alike.iter().copied(), |run| self.cells[run].column)
                .into_values()
                .collect();
            by_column.sort_by_key(|column| Reverse(runs[column[0]].solved.len()));

            let mut found: Vec<Vec<&[usize]>> = Vec::new();
            for column in &by_column {
                let problems = &runs[column[0]].problems;
                let conflicts = |other: &&[usize]| problems.has_other_rules_than(&runs[other[0]].problems);
                match found.iter_mut().find(|family| !family.iter().any(conflicts)) {
                    Some(family) => family.push(column),
                    None => found.push(vec![column]),
                }
            }
            families.extend(found.iter().map(|columns| columns.concat()));
        }
        families
    }

    /// Returns `None` unless the family has runs of several columns that share a problem.
    fn join(&mut self, family: &[usize]) -> Option<SharedColumn> {
        let (members, mut left_out) = self.choose_members(family);
        let columns: BTreeSet<usize> = members.iter().map(|&run| self.cells[run].column).collect();
        if columns.len() < 2 {
            return None;
        }

        let runs: Vec<&ScoredRun> = members.iter().map(|&run| self.runs[run]).collect();
        let sets: Vec<&ProblemSet> = runs.iter().map(|run| &run.problems).collect();
        let ids = ProblemSet::shared_ids(&sets);
        if ids.is_empty() {
            return None;
        }

        let joined: Vec<&ScoreColumn> = columns.iter().map(|&column| &self.columns[column]).collect();
        let mut labels = joined[0].settings.clone();
        labels.retain(|label| joined.iter().all(|column| column.settings.contains(label)));
        let has_one_name = joined
            .iter()
            .all(|column| column.benchmark == joined[0].benchmark);
        let benchmark = if has_one_name {
            &joined[0].benchmark
        } else {
            &runs[0].benchmark_id
        }
        .clone();

        let mut differing = scored_run::differing(&runs);
        differing.retain(|name| !concerns_problems(name));

        let mut highest_scores = Vec::new();
        for run in self.unfinished_like(family[0]) {
            highest_scores.extend(run.problems.highest_score(&run.solved, &ids));
            left_out.push(UnsharedRun {
                run: run.cell.run.clone(),
                reason: UnsharedReason::Unfinished,
            });
        }

        let mut shared = SharedColumn {
            unequal_problems: ProblemSet::common_id_count(&sets) - ids.len(),
            is_undecided: false,
            benchmark,
            settings: labels,
            problems: ids.len(),
            columns: columns.into_iter().collect(),
            differing,
            cells: self.score_members(&members, &ids),
            problem_ids: ids.into_iter().map(str::to_owned).collect(),
            left_out,
        };
        shared.await_rivals(&highest_scores);
        Some(shared)
    }

    /// Lists the unfinished runs that would join the family whose largest run this is.
    fn unfinished_like(&self, largest: usize) -> impl Iterator<Item = &ScoredRun> {
        let largest = self.runs[largest];
        self.runs.iter().copied().filter(move |run| {
            run.cell.score.is_none()
                && 2 * run.solved.len() >= largest.solved.len()
                && judging_of(run) == judging_of(largest)
                && !run.problems.has_other_rules_than(&largest.problems)
        })
    }

    /// Returns the runs that get a cell in the order of their rows, and the others.
    fn choose_members(&self, family: &[usize]) -> (Vec<usize>, Vec<UnsharedRun>) {
        let size = |run: usize| self.runs[run].solved.len();
        let mut by_row = BTreeMap::new();
        let mut left_out = Vec::new();

        for &run in family {
            let reason = if 2 * size(run) < size(family[0]) {
                UnsharedReason::FewProblems
            } else if *by_row.entry(self.cells[run].row).or_insert(run) != run {
                UnsharedReason::SameRow
            } else {
                continue;
            };
            let run = self.cells[run].run.clone();
            left_out.push(UnsharedRun { run, reason });
        }
        (by_row.into_values().collect(), left_out)
    }

    /// Scores and ranks the runs on the problems `ids`. A run whose rank is due to its judge gets that caveat.
    fn score_members(&mut self, members: &[usize], ids: &[&str]) -> Vec<SharedCell> {
        let mut competitors = Vec::new();
        let mut solved_by_run = Vec::new();
        for run in members.iter().map(|&run| self.runs[run]) {
            let solved: BTreeMap<String, SolveCounts> =
                ids.iter().map(|&id| (id.to_owned(), run.solved[id])).collect();
            let counts: Vec<SolveCounts> = solved.values().copied().collect();
            competitors.push(Competitor {
                score: from_solved(&counts, 1),
                solved: counts,
                ..Competitor::from_run(run)
            });
            solved_by_run.push(solved);
        }
        let ranks = ranking::rank(&competitors).expect("all runs are finished");

        let mut shared_cells = Vec::new();
        for (index, (competitor, rank)) in competitors.into_iter().zip(ranks).enumerate() {
            let judged = |member: usize| (&self.runs[members[member]].judges, &solved_by_run[member]);
            let decided =
                (0..members.len()).find_map(|other| deciding_timeouts(judged(index), judged(other)));

            let cell = &mut self.cells[members[index]];
            let is_new = |caveat: &_| !cell.caveats.contains(caveat);
            let new_caveat = decided.filter(is_new);
            cell.caveats.extend(new_caveat);

            // Copies of a data set may have other difficulties, and all runs need the same groups.
            let problems = &self.runs[members[0]].problems;
            shared_cells.push(SharedCell {
                row: cell.row,
                run: cell.run.clone(),
                score: competitor
                    .score
                    .expect("a finished run has a verdict on each problem"),
                rank: rank.rank,
                p_value: rank.p_value,
                by_difficulty: problems.scores_by_difficulty(&solved_by_run[index]),
                solved: competitor.solved,
            });
        }
        shared_cells
    }

    /// Removes the ranks of the columns that lack the largest runs. The best of an arbitrary few would mislead.
    fn unrank_smaller_columns(&mut self, family: &[usize]) {
        let largest = self.runs[family[0]].solved.len();
        for &run in family
            .iter()
            .filter(|&&run| self.runs[run].solved.len() < largest)
        {
            let cell = &mut self.cells[run];
            cell.rank = None;
            cell.p_value = None;
            self.columns[cell.column].is_undecided = false;
        }
    }
}

impl SharedColumn {
    /// Removes the ranks if one of the scores that unfinished runs can reach is above the best.
    fn await_rivals(&mut self, highest_scores: &[f64]) {
        let is_best = |cell: &&SharedCell| cell.rank == Some(ScoreRank::Best);
        if let Some(best) = self.cells.iter().find(is_best)
            && highest_scores
                .iter()
                .any(|score| *score > best.score.rate + ranking::ROUNDING)
        {
            self.remove_ranks();
            self.is_undecided = true;
        }
    }

    pub(super) fn remove_ranks(&mut self) {
        self.is_undecided = false;
        for cell in &mut self.cells {
            cell.rank = None;
            cell.p_value = None;
        }
    }
}

impl ScoreTable {
    /// Returns the cell that a shared cell's run has in its own column.
    pub(crate) fn own_cell(&self, shared: &SharedCell) -> &ScoreCell {
        let row_start = self.cells.partition_point(|cell| cell.row < shared.row);
        let mut cells = self.cells[row_start..].iter();
        cells
            .find(|cell| cell.run == shared.run)
            .expect("only a run with a cell gets a shared one")
    }
}

/// Returns what the runs of a family have in common.
fn judging_of(run: &ScoredRun) -> (&str, Vec<RunSetting>, Option<u32>) {
    let mut settings = run.settings_of(SettingScope::Column);
    settings.retain(|setting| !concerns_problems(setting.name));

    let revision = (!run.rules.has_custom_harness()).then_some(run.rules.harness_revision);
    (&run.benchmark_id, settings, revision)
}

/// Whether the setting called `name` differs between runs merely because they have other problems.
fn concerns_problems(name: &str) -> bool {
    let follows_selection = || {
        let mut all = settings::all().iter();
        all.any(|setting| setting.name == name && setting.follows("subset"))
    };
    SELECTION.contains(&name) || follows_selection()
}

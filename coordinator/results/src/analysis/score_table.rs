//! The table of scores of several runs: a row for each model and method, a column for each benchmark.
//!
//! A cell always holds exactly one run. Runs are never merged and never dropped silently: runs that would share a cell
//! get rows of their own, runs on other problems get columns of their own, and a run that has no place is listed with
//! the reason. Runs on different problems may also get a shared column. This module reads no file.

mod baselines;
pub(crate) mod cell;
pub(crate) mod changes;
pub mod comparisons;
mod measure;
pub(crate) mod names;
pub(crate) mod problem_set;
mod ranking;
pub mod scored_run;
pub(crate) mod settings;
pub(crate) mod shared_column;
pub(crate) mod twins;
mod versions;
mod waiting;

use std::collections::BTreeSet;

use roundhouse_core::run::ReportLanguage;
use roundhouse_proto::GenerationMethod;
use roundhouse_proto::run::benchmark::{DateWindow, OFFICIAL_SCORE};
use serde::Serialize;

use self::cell::{CellValue, ScoreCell, SharedSamples};
use self::comparisons::{ComparedMethod, ComparisonRow};
use self::ranking::Competitor;
use self::scored_run::{LeftOutReason, LeftOutRun, ScoredRun};
use self::settings::{RunSetting, distinguishing, grouped, listed};
use self::shared_column::{PlacedRuns, SharedCell, SharedColumn};
use super::judges::deciding_timeouts;
use super::run_pair::prices_differ;
use crate::model::measurement::Measurement;
use crate::model::run_data::KeyedRun;
use crate::model::settings::SettingScope;
use crate::sentences::Texts;
use crate::statistics::pass_at::{from_solved, so_far};

pub use self::measure::{CellMeasure, MissingMeasure};

/// The table. Its fields are the keys of `compare --table --format json`.
#[derive(Debug, Default, Serialize)]
pub struct ScoreTable {
    pub(crate) rows: Vec<ScoreRow>,
    pub(crate) columns: Vec<ScoreColumn>,
    /// Ordered by row, then by column.
    pub(crate) cells: Vec<ScoreCell>,
    /// The scores on the problems that the runs of several columns share.
    pub(crate) shared_columns: Vec<SharedColumn>,
    pub(crate) left_out: Vec<LeftOutRun>,
    /// JSON has every measure of a cell.
    #[serde(skip)]
    pub(crate) measure: CellMeasure,
    #[serde(skip)]
    compared: Vec<ComparedMethod>,
    /// The oldest first. Empty until [`Self::add_comparisons`] is called.
    pub(crate) comparisons: Vec<ComparisonRow>,
}

#[derive(Debug, Serialize)]
pub(crate) struct ScoreRow {
    pub(crate) model: String,
    /// `None` for existing programs.
    pub(crate) method: Option<String>,
    /// What tells this row from others with the same model and method, such as `temperature=0.8`.
    pub(crate) settings: Vec<String>,
    /// The user's name for the row, which replaces its method and its settings.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) label: Option<String>,
}

/// Why a run cannot get its label.
#[derive(Debug, thiserror::Error)]
pub enum LabelError {
    /// The run has no cell.
    #[error("the table leaves that run out")]
    LeftOut,
    /// Another run of its row has this label.
    #[error("its row already has the label `{0}`")]
    Taken(String),
}

#[derive(Debug, Serialize)]
pub(crate) struct ScoreColumn {
    pub(crate) benchmark: String,
    /// The benchmark's name in a paper, such as `LiveCodeBench v6`.
    pub(crate) title: String,
    /// What tells this column from others with the same benchmark and number of problems, and unusual judging rules.
    pub(crate) settings: Vec<String>,
    pub(crate) problems: usize,
    pub(crate) window: Option<DateWindow>,
    pub(crate) warning: Option<String>,
    /// Whether Pass@1 follows statement rules in some run of this column.
    #[serde(skip)]
    pub(crate) has_statement_rules: bool,
    /// The names of the settings in which the runs of this column differ.
    pub(crate) differing: Vec<&'static str>,
    /// The names of the settings that some runs of this column have not recorded.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) unknown: Vec<&'static str>,
    /// Whether the runs of this column give one model different prices.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) prices_differ: bool,
    /// Whether no score is marked as the best, because an unfinished run may still beat it.
    pub(crate) is_undecided: bool,
}

impl ScoreTable {
    /// Arranges the runs, and ranks the scores of each column.
    pub fn from_runs<'r>(candidates: impl IntoIterator<Item = &'r Result<ScoredRun, LeftOutRun>>) -> Self {
        let mut runs = Vec::new();
        let mut left_out = Vec::new();
        for run in candidates {
            match run {
                Ok(run) => runs.push(run),
                Err(run) => left_out.push(run.clone()),
            }
        }

        // Of several runs with the same settings, the oldest finished one gets the first row.
        runs.sort_by_key(|run| {
            let cell = &run.cell;
            (
                cell.is_waiting,
                cell.unfinished.is_some(),
                &run.started,
                &cell.run,
            )
        });

        // The same command can get the same id twice, but not the same start time.
        let mut seen = BTreeSet::new();
        let is_copy =
            |run: &mut &'r ScoredRun| !run.run_id.is_empty() && !seen.insert((&run.run_id, &run.started));
        left_out.extend(runs.extract_if(.., is_copy).map(|copy| LeftOutRun {
            run: copy.cell.run.clone(),
            reason: LeftOutReason::Copy,
        }));

        let mut table = Self::arrange(&runs);
        let repeats = table.waiting_repeats();
        if !repeats.is_empty() {
            runs.retain(|run| repeats.iter().all(|repeat| repeat.run != run.cell.run));
            table = Self::arrange(&runs);
        }

        left_out.extend(repeats);
        left_out.sort_by(|a, b| a.run.cmp(&b.run));
        Self { left_out, ..table }
    }

    /// Gives each of `runs` a cell.
    fn arrange(runs: &[&ScoredRun]) -> Self {
        let mut cells: Vec<ScoreCell> = runs.iter().map(|run| run.cell.clone()).collect();
        let mut columns = assign_columns(runs, &mut cells);
        complete_cell_settings(&mut cells);
        find_shared_samples(runs, &mut cells);

        let versions = versions::number(runs);
        for (cell, version) in cells.iter_mut().zip(&versions) {
            RunSetting::set_version(&mut cell.settings, *version);
        }
        let rows = assign_rows(runs, &versions, &mut cells);
        let mut placed = PlacedRuns {
            runs,
            cells: &mut cells,
            columns: &mut columns,
        };
        let shared_columns = placed.share_problems();
        let compared = ComparedMethod::find_all(runs, &cells, &versions);
        cells.sort_by_key(|cell| (cell.row, cell.column));

        let twins = twins::find_all(&rows, &cells);
        for (cell, twins) in cells.iter_mut().zip(twins) {
            cell.twins = twins;
        }

        let mut table = Self {
            rows,
            columns,
            cells,
            shared_columns,
            left_out: Vec::new(),
            measure: CellMeasure::default(),
            compared,
            comparisons: Vec::new(),
        };
        table.unrank_methods();
        table
    }

    /// Arranges runs that are in memory.
    pub fn from_data(runs: &[KeyedRun<'_>]) -> Self {
        let scored: Vec<_> = runs
            .iter()
            .map(|(key, run)| ScoredRun::from_run(key, run))
            .collect();
        Self::from_runs(&scored)
    }

    /// Returns each finished run of `direct` with several samples, followed by the finished runs of other methods that
    /// have its model and its column.
    pub fn baselines(&self) -> Vec<Vec<&str>> {
        let is_direct =
            |cell: &ScoreCell| self.rows[cell.row].method.as_deref() == Some(GenerationMethod::Direct.into());
        let finished = || {
            self.cells
                .iter()
                .filter(|cell| cell.score.is_some() && cell.has_own_method)
        };

        let mut groups = Vec::new();
        for baseline in finished() {
            let has_several_samples = baseline.samples > self.columns[baseline.column].problems;
            if !is_direct(baseline) || !has_several_samples {
                continue;
            }

            let methods = finished().filter(|cell| {
                cell.column == baseline.column
                    && self.rows[cell.row].model == self.rows[baseline.row].model
                    && !is_direct(cell)
            });
            let mut group = vec![baseline.run.as_str()];
            group.extend(methods.map(|cell| cell.run.as_str()));
            groups.push(group);
        }
        groups
    }

    /// Names the row of the run in the directory `run`.
    ///
    /// # Errors
    /// Fails if the run has no row, or if that has another label.
    pub fn set_label(&mut self, run: &str, label: &str) -> Result<(), LabelError> {
        let row = self.row_of(run).ok_or(LabelError::LeftOut)?;
        let current = self.rows[row].label.get_or_insert_with(|| label.to_owned());
        if current != label {
            return Err(LabelError::Taken(current.clone()));
        }
        Ok(())
    }

    /// Returns the name that the method of the run in the directory `run` has in this table.
    pub fn method_of(&self, run: &str, lang: ReportLanguage) -> Option<String> {
        Some(self.rows[self.row_of(run)?].method(Texts::for_language(lang)))
    }

    /// Whether `name` is the label of a run's row. Unless some row has that label, the run's own one will do.
    pub fn has_method_label(&self, run: &str, name: &str) -> bool {
        let is_named = |row: &ScoreRow| row.method(&Texts::EN) == name;
        let Some(cell) = self.cells.iter().find(|cell| cell.run == run) else {
            return false;
        };
        is_named(&self.rows[cell.row])
            || (!name.is_empty() && cell.method == name && !self.rows.iter().any(is_named))
    }

    /// Returns the label that the user has given the row of that run.
    pub(crate) fn given_label(&self, run: &str) -> Option<String> {
        self.rows[self.row_of(run)?].label.clone()
    }

    pub(crate) fn row_of(&self, run: &str) -> Option<usize> {
        self.cells
            .iter()
            .find(|cell| cell.run == run)
            .map(|cell| cell.row)
    }

    /// Whether no run has a cell.
    pub fn is_empty(&self) -> bool {
        self.cells.is_empty()
    }
}

impl ScoreRow {
    /// Returns the user's label, or else the method, followed by the settings.
    pub(crate) fn method(&self, texts: &Texts) -> String {
        if let Some(label) = &self.label {
            return names::line(label);
        }

        let method = self.method.as_deref().unwrap_or(texts.existing_programs);
        listed(method, &self.settings)
    }
}

/// Builds the columns, and gives each cell its column and its rank there. `cells` has one cell for each of `runs`.
fn assign_columns(runs: &[&ScoredRun], cells: &mut [ScoreCell]) -> Vec<ScoreColumn> {
    let settings = column_settings(runs);
    let by_column = grouped(0..runs.len(), |run| {
        (&runs[run].benchmark_id, settings[run].clone())
    });
    let names = by_column
        .iter()
        .map(|((_, settings), members)| (&runs[members[0]].subject.benchmark, settings));

    let mut columns = Vec::new();
    for (members, labels) in by_column.values().zip(distinguishing(names)) {
        let column_runs: Vec<&ScoredRun> = members.iter().map(|&run| runs[run]).collect();
        let competitors: Vec<Competitor> = column_runs.iter().map(|run| Competitor::from_run(run)).collect();
        let ranks = ranking::rank(&competitors);

        for (position, &run) in members.iter().enumerate() {
            let cell = &mut cells[run];
            cell.column = columns.len();
            let judged = (&runs[run].judges, &runs[run].solved);
            let decided = column_runs
                .iter()
                .find_map(|other| deciding_timeouts(judged, (&other.judges, &other.solved)));
            cell.caveats.extend(decided);

            if let Some(ranks) = &ranks {
                cell.rank = ranks[position].rank;
                cell.p_value = ranks[position].p_value;
            }
        }

        let is_undecided = ranks.is_none();
        columns.push(ScoreColumn::new(&column_runs, labels, is_undecided));
    }
    columns
}

impl ScoreColumn {
    /// Describes the column of `runs`. `labels` tell it from other columns of the same benchmark.
    fn new(runs: &[&ScoredRun], mut labels: Vec<String>, is_undecided: bool) -> Self {
        let first = runs[0];
        for label in scored_run::unusual_rules(first) {
            if !labels.contains(&label) {
                labels.push(label);
            }
        }

        Self {
            benchmark: first.subject.benchmark.clone(),
            title: first.title.clone(),
            settings: labels,
            problems: first.solved.len(),
            window: runs.iter().find_map(|run| run.rules.window.clone()),
            warning: runs.iter().find_map(|run| run.rules.warning.clone()),
            has_statement_rules: runs.iter().any(|run| !run.rules.mended.is_empty()),
            differing: scored_run::differing(runs),
            unknown: unknown_settings(runs),
            prices_differ: prices_differ(runs.iter().filter_map(|run| run.prices.as_ref())),
            is_undecided,
        }
    }
}

/// Applies [`assume_interpreters`] to the settings that the cells keep for plots.
fn complete_cell_settings(cells: &mut [ScoreCell]) {
    let mut by_run: Vec<Vec<RunSetting>> = cells
        .iter_mut()
        .map(|cell| std::mem::take(&mut cell.settings))
        .collect();
    assume_interpreters(&mut by_run, cells);

    for (cell, settings) in cells.iter_mut().zip(by_run) {
        cell.settings = settings;
    }
}

/// Gives each cell the runs with which it shares samples. The cells must have their columns.
fn find_shared_samples(runs: &[&ScoredRun], cells: &mut [ScoreCell]) {
    let by_model = grouped(0..runs.len(), |run| &runs[run].subject.model);

    for members in by_model.into_values() {
        for &run in &members {
            for &other in members.iter().filter(|&&other| other != run) {
                let samples = runs[run].origins.shared_with(&runs[other].origins);
                if samples > 0 {
                    let shared = SharedSamples {
                        run: cells[other].run.clone(),
                        samples,
                        column: cells[other].column,
                    };
                    cells[run].shares_samples.push(shared);
                }
            }
        }
    }
}

/// Builds the rows, and gives each cell its row. The cells must have their columns.
fn assign_rows(runs: &[&ScoredRun], versions: &[Option<u32>], cells: &mut [ScoreCell]) -> Vec<ScoreRow> {
    let settings = row_settings(runs, versions, cells);
    let by_row = grouped(0..runs.len(), |run| {
        let (model, method) = runs[run].row_name();
        let sortable_name = (names::natural_order(model), model, method);
        (sortable_name, &settings[run])
    });
    let labels_by_row = distinguishing(by_row.keys().cloned());

    let mut rows = Vec::new();
    for (members, labels) in by_row.values().zip(labels_by_row) {
        for &run in members {
            cells[run].row = rows.len();
        }

        let subject = &runs[members[0]].subject;
        rows.push(ScoreRow {
            model: subject.model.clone(),
            method: subject.method.clone(),
            settings: labels,
            label: None,
        });
    }
    rows
}

/// Names the hashes of content that some of `runs` have not recorded.
fn unknown_settings(runs: &[&ScoredRun]) -> Vec<&'static str> {
    let measurements: Vec<&Measurement> = runs.iter().map(|run| &run.measurement).collect();
    let unknown = Measurement::unknown_in(&measurements);
    unknown.iter().map(|setting| setting.name.as_str()).collect()
}

fn settings_by_run(runs: &[&ScoredRun], scope: SettingScope) -> Vec<Vec<RunSetting>> {
    runs.iter().map(|run| run.settings_of(scope)).collect()
}

/// Returns the settings that decide each run's column. A run that has not recorded a hash of content joins the runs that
/// have, unless those differ in it.
fn column_settings(runs: &[&ScoredRun]) -> Vec<Vec<RunSetting>> {
    let mut by_run = settings_by_run(runs, SettingScope::Column);

    for name in unknown_settings(runs) {
        let Some(index) = by_run[0].iter().position(|setting| setting.name == name) else {
            continue;
        };

        let by_earlier_settings = grouped(0..runs.len(), |run| {
            (&runs[run].benchmark_id, by_run[run][..index].to_vec())
        });
        for alike in by_earlier_settings.into_values() {
            fill_in(&mut by_run, index, &alike, Some("unknown"));
        }
    }

    by_run
}

/// Gives a run that judged no program, and so never started an interpreter, the one that the rest of its column used.
fn assume_interpreters(by_run: &mut [Vec<RunSetting>], cells: &[ScoreCell]) {
    let Some(settings) = by_run.first() else {
        return;
    };
    let Some(index) = settings.iter().position(|setting| setting.name == "interpreters") else {
        return;
    };

    for column in grouped(0..cells.len(), |run| cells[run].column).into_values() {
        fill_in(by_run, index, &column, None);
    }
}

/// Gives those of the runs `alike` that lack the setting at `index` the value that the others share, or else `otherwise`.
fn fill_in(by_run: &mut [Vec<RunSetting>], index: usize, alike: &[usize], otherwise: Option<&str>) {
    let mut known: BTreeSet<String> = alike
        .iter()
        .filter_map(|&run| by_run[run][index].value.clone())
        .collect();
    let assumed = if known.len() == 1 {
        known.pop_first()
    } else {
        otherwise.map(str::to_owned)
    };

    for &run in alike {
        let setting = &mut by_run[run][index];
        if setting.value.is_none() {
            setting.value = assumed.clone();
        }
    }
}

/// Returns the settings that decide each run's row, chosen so that no two runs share a cell. `cells` has the columns.
///
/// A setting such as the temperature usually depends on the benchmark, so it decides the row only if two runs of a model
/// and method differ in it on the same benchmark. Runs that differ in nothing are numbered.
fn row_settings(runs: &[&ScoredRun], versions: &[Option<u32>], cells: &[ScoreCell]) -> Vec<Vec<RunSetting>> {
    let mut by_run = settings_by_run(runs, SettingScope::Row);
    for (settings, version) in by_run.iter_mut().zip(versions) {
        RunSetting::set_version(settings, *version);
    }

    let mut optional = settings_by_run(runs, SettingScope::Cell);
    assume_interpreters(&mut optional, cells);
    waiting::assume_learned_settings(&mut optional, runs, cells);

    let rows = grouped(0..runs.len(), |run| (runs[run].row_name(), by_run[run].clone()));
    for row in rows.into_values() {
        let deciding = differing_within_cells(&row, &optional, cells);
        for &run in &row {
            // Keep every name, so that the settings of all rows stay aligned.
            for mut setting in optional[run].iter().cloned() {
                if !deciding.contains(setting.name) {
                    setting.value = None;
                }
                by_run[run].push(setting);
            }
        }

        let by_cell = grouped(row.into_iter(), |run| (cells[run].column, by_run[run].clone()));
        for repetitions in by_cell.into_values() {
            for (number, run) in (1..).zip(repetitions) {
                by_run[run].push(RunSetting::repetition(number));
            }
        }
    }

    by_run
}

/// Names the settings that differ between runs of `row` that are in the same column.
fn differing_within_cells(
    row: &[usize],
    by_run: &[Vec<RunSetting>],
    cells: &[ScoreCell],
) -> BTreeSet<&'static str> {
    let mut names = BTreeSet::new();
    for members in grouped(row.iter().copied(), |run| cells[run].column).into_values() {
        let first_settings = &by_run[members[0]];
        for run in members {
            let differing = by_run[run].iter().zip(first_settings).filter(|(a, b)| a != b);
            names.extend(differing.map(|(setting, _)| setting.name));
        }
    }
    names
}

impl ScoreTable {
    /// Makes the cells show `measure`. The paired test is about Pass@1, so any other measure removes the ranks.
    ///
    /// # Errors
    /// Fails if no run has the measure.
    pub fn showing(mut self, measure: CellMeasure) -> Result<Self, MissingMeasure> {
        self.measure = measure;
        if self.measure == CellMeasure::PassAt1 {
            return Ok(self);
        }

        if self.cells.iter().all(|cell| self.value_of(cell).is_none()) {
            return Err(MissingMeasure {
                wanted: self.measure.to_string(),
                known: self.measures().iter().map(ToString::to_string).collect(),
            });
        }

        for cell in &mut self.cells {
            cell.rank = None;
            cell.p_value = None;
        }
        for column in &mut self.columns {
            column.is_undecided = false;
        }

        // Only the passes of a problem are stored in a form that a shared column can use.
        if !matches!(self.measure, CellMeasure::PassAt(_)) {
            self.shared_columns.clear();
        }
        self.shared_columns
            .iter_mut()
            .for_each(SharedColumn::remove_ranks);
        Ok(self)
    }

    /// Returns the value that a cell of a shared column shows.
    pub(crate) fn shared_value(&self, cell: &SharedCell) -> Option<CellValue> {
        match self.measure {
            CellMeasure::PassAt(k) => from_solved(&cell.solved, k).map(CellValue::from),
            _ => Some(cell.score.into()),
        }
    }

    /// Returns the value that a cell shows.
    pub(crate) fn value_of(&self, cell: &ScoreCell) -> Option<CellValue> {
        match &self.measure {
            CellMeasure::PassAt1 => cell.score.map(CellValue::from),
            CellMeasure::PassAt(k) => {
                let estimate = cell.pass_at_k.as_ref()?.iter().find(|pass| pass.k == *k)?;
                Some(CellValue::from(*estimate))
            }
            CellMeasure::Cost => cell.cost_usd.map(CellValue::without_interval),
            CellMeasure::Named(name) => self.named_score(cell, name),
        }
    }

    fn named_score(&self, cell: &ScoreCell, name: &str) -> Option<CellValue> {
        if name == CellMeasure::POINTS
            && let Some(points) = cell.points
        {
            return Some(CellValue {
                value: points.rate,
                interval: Some((points.low, points.high)),
            });
        }

        let Some(score) = cell.suites.as_ref().and_then(|suites| suites.get(name)) else {
            if name == OFFICIAL_SCORE && cell.is_official {
                return cell.score.map(CellValue::from);
            }
            return None;
        };
        // The samples of a problem are not independent, and a named score has no counts by problem.
        if cell.samples != self.columns[cell.column].problems {
            return Some(CellValue::without_interval(score.share.rate?));
        }

        so_far(score.share.passed as u64, score.share.total as u64).map(CellValue::from)
    }

    /// Returns the measures that some run has. Of pass@k, only the largest k is listed.
    fn measures(&self) -> Vec<CellMeasure> {
        let mut measures = vec![CellMeasure::PassAt1];

        let k_max = self
            .cells
            .iter()
            .filter_map(|cell| Some(cell.pass_at_k.as_ref()?.last()?.k))
            .max();
        if let Some(k) = k_max
            && k > 1
        {
            measures.push(CellMeasure::PassAt(k));
        }

        let mut names = BTreeSet::new();
        for cell in &self.cells {
            if let Some(suites) = &cell.suites {
                names.extend(suites.keys().cloned());
            }
            if cell.points.is_some() {
                names.insert(CellMeasure::POINTS.to_owned());
            }
        }
        measures.extend(names.into_iter().map(CellMeasure::Named));

        if self.cells.iter().any(|cell| cell.cost_usd.is_some()) {
            measures.push(CellMeasure::Cost);
        }
        measures
    }
}

//! Prints how stored runs compare, for `compare` and at the end of an experiment.

pub(crate) mod baseline;
mod conclusions;
pub(crate) mod labels;

use std::path::{Path, PathBuf};

use anyhow::bail;
use roundhouse_core::run::ReportLanguage;
use roundhouse_results::analysis::score_table::{CellMeasure, MissingMeasure, ScoreTable};

pub(crate) use self::conclusions::{BUDGET_MARGIN, ConcludedExperiment, write_figure};
use crate::client::table::print;
use crate::console::exit_code::{WithHint as _, usage};
use crate::console::messages::warning;
use crate::saved_runs::{self, RunPath};

/// Prints the table of the runs in and below `dirs` as text.
///
/// # Errors
/// Fails if a directory does not exist, or if no run has results.
pub fn print_table(dirs: &[PathBuf], lang: ReportLanguage) -> anyhow::Result<()> {
    print_measure(dirs, lang, CellMeasure::default())?;

    let points = CellMeasure::Named(CellMeasure::POINTS.to_owned());
    match print_measure(dirs, lang, points) {
        Err(error) if error.is::<MissingMeasure>() => Ok(()),
        printed => printed,
    }
}

fn print_measure(dirs: &[PathBuf], lang: ReportLanguage, measure: CellMeasure) -> anyhow::Result<()> {
    let (_, table) = table_of(dirs)?;
    print(&table.showing(measure)?.text(lang))
}

/// Finds the runs in and below `dirs`, and arranges their scores. Fails unless some run has results.
pub(crate) fn table_of(dirs: &[PathBuf]) -> anyhow::Result<(Vec<RunPath>, ScoreTable)> {
    if let Some(missing) = dirs.iter().find(|dir| !dir.is_dir()) {
        return Err(usage(format!("there is no directory `{}`", shown(missing)))
            .hint("name run directories, or directories with runs in them"));
    }

    let runs = saved_runs::find(dirs);
    let scored: Vec<_> = runs.iter().map(RunPath::scored).collect();
    let table = ScoreTable::from_runs(&scored);
    if table.is_empty() {
        for line in table.notes(ReportLanguage::En) {
            warning!("{line}");
        }
        let dirs: Vec<String> = dirs.iter().map(|dir| shown(dir)).collect();
        bail!("there is no run with results below `{}`", dirs.join("`, `"));
    }

    Ok((runs, table))
}

/// Formats a path for display, escaping control characters.
pub(crate) fn shown(path: &Path) -> String {
    roundhouse_text::quote::plain(&path.display().to_string(), 200)
}

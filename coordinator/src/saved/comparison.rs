//! Prints how stored runs compare, for `compare` and at the end of an experiment.

pub(crate) mod baseline;
mod conclusions;
pub(crate) mod labels;

use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};

use anyhow::bail;
use roundhouse_core::run::ReportLanguage;
use roundhouse_results::analysis::score_table::{CellMeasure, MissingMeasure, ScoreTable};

pub(crate) use self::conclusions::{BUDGET_MARGIN, ConcludedExperiment, write_figure};
use crate::console::exit_code::{WithHint as _, usage};
use crate::console::messages::warning;
use crate::console::table::print;
use crate::saved;
use crate::saved::runs::RunPath;
use crate::saved::runs::library::RunLibrary;

/// Prints the table of the runs in and below `dirs` as text.
///
/// # Errors
/// Fails if a directory does not exist, or if no run has results.
pub fn print_table(dirs: &[PathBuf], lang: ReportLanguage) -> anyhow::Result<()> {
    let (_, table) = table_of(&RunLibrary::default(), dirs)?;
    print_as_text(&table, lang)?;

    match table.showing(CellMeasure::Named(CellMeasure::POINTS.to_owned())) {
        Ok(points) => print_as_text(&points, lang),
        Err(MissingMeasure { .. }) => Ok(()),
    }
}

pub(crate) fn print_as_text(table: &ScoreTable, lang: ReportLanguage) -> anyhow::Result<()> {
    if io::stdout().is_terminal() {
        print(&format!("\n{}", table.screen(lang)))
    } else {
        print(&table.text(lang))
    }
}

/// Finds the runs in and below `dirs`, and arranges their scores. Fails unless some run has results.
pub(crate) fn table_of(library: &RunLibrary, dirs: &[PathBuf]) -> anyhow::Result<(Vec<RunPath>, ScoreTable)> {
    if let Some(missing) = dirs.iter().find(|dir| !dir.is_dir()) {
        return Err(usage(format!("there is no directory `{}`", shown(missing)))
            .hint("name run directories, or directories with runs in them"));
    }

    let runs = saved::runs::find(dirs);
    let table = library.arrange(&runs);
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

//! `coordinator compare --table DIR...`: prints one table of the scores of all runs below some directories.

use roundhouse_core::run::ReportLanguage;

use super::{CompareArgs, ComparisonFormat};
use crate::console::messages::note;
use crate::console::table::{print, print_json};
use crate::saved::comparison::{labels, print_as_text, table_of};
use crate::saved::runs::RunPath;
use crate::saved::runs::library::RunLibrary;

/// Prints the scores and the comparisons. Without `--lang`, they are in the language of a run's report.
pub(super) fn run(args: &CompareArgs) -> anyhow::Result<()> {
    let library = RunLibrary::default();
    let (runs, table) = table_of(&library, &args.runs)?;
    let mut table = table.showing(args.cells.clone().unwrap_or_default())?;
    labels::apply(&args.labels.label, &mut table, &runs)?;
    library.add_comparisons(&mut table, &runs);

    let report_language = |run: &RunPath| Some(run.figures().ok()?.lang);
    let lang = args
        .lang
        .or_else(|| runs.iter().find_map(report_language))
        .unwrap_or_default();

    match args.format() {
        ComparisonFormat::Text => print_as_text(&table, lang),
        ComparisonFormat::Md => print(&table.markdown(lang)),
        ComparisonFormat::Latex => print(&table.latex()),
        ComparisonFormat::Json => print_json(&table),
        ComparisonFormat::Csv => {
            for line in table.notes(ReportLanguage::En) {
                note!("{line}");
            }
            print(&table.csv())
        }
    }
}

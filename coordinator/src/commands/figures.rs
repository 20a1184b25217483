//! `coordinator figures DIR...`: writes the figures of runs as SVG files.

use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use clap::Args;
use roundhouse_core::run::ReportLanguage;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_results::output::pages::{figure_files, sampling_figure};

use crate::console::messages::warning;
use crate::console::table::print;
use crate::request::DEFAULT_OUTPUT_DIR;
use crate::saved::comparison::{labels, shown, table_of};

use crate::flags::labels::LabelArgs;
use crate::saved::runs::RunPath;
use crate::saved::runs::library::RunLibrary;

/// Arguments of `coordinator figures`.
#[derive(Debug, Args)]
pub struct FiguresArgs {
    /// Run directories, or directories that contain them; a single run gives the plots of its page
    #[arg(value_name = "RUN_DIR", default_value = DEFAULT_OUTPUT_DIR)]
    dirs: Vec<PathBuf>,
    /// Directory for the files; files with the same names are replaced
    #[arg(long, short, value_name = "DIR", default_value = "figures")]
    output: PathBuf,
    /// Language of the labels
    #[arg(long, value_name = "zh|en", env = "ROUNDHOUSE_LANG", default_value = "en")]
    lang: ReportLanguage,
    #[command(flatten)]
    labels: LabelArgs,
}

/// Writes the files, and prints their paths.
pub fn run(args: &FiguresArgs) -> anyhow::Result<()> {
    let library = RunLibrary::default();
    let (runs, mut table) = table_of(&library, &args.dirs)?;
    labels::apply(&args.labels.label, &mut table, &runs)?;
    if runs.len() == 1 && !args.labels.label.is_empty() {
        warning!("`--label` has no effect, because the figures of a single run do not name it");
    }

    let mut figures = match &*runs {
        [only] => figure_files::for_run(args.lang, &only.read()?),
        _ => figure_files::for_table(args.lang, &table),
    };
    warn_of_unfinished(&runs);
    library.add_comparisons(&mut table, &runs);
    for (run, caveat) in table.caveats() {
        warning!("`{}`: {}", shown(Path::new(run)), caveat.diagnostic(args.lang));
    }

    for keys in table.baselines().into_iter().filter(|keys| keys.len() > 1) {
        let compared: Vec<&RunPath> = keys
            .iter()
            .filter_map(|key| runs.iter().find(|run| run.key == *key))
            .collect();
        let pairs = library.compare(&table, &compared)?;
        figures.extend(sampling_figure(args.lang, &pairs));
    }
    if figures.is_empty() {
        bail!(Diagnostic::new("these runs have nothing to plot together").hint(
            "a figure needs several samples, or two finished runs that share problems; \
             for the plots of one run, name only its directory"
        ));
    }

    fs::create_dir_all(&args.output).with_context(|| format!("create `{}`", args.output.display()))?;
    let mut name_counts = HashMap::<&str, usize>::new();
    for figure in &figures {
        let count = name_counts.entry(&figure.name).or_default();
        *count += 1;
        let file_name = match *count {
            1 => format!("{}.svg", figure.name),
            number => format!("{}_{number}.svg", figure.name),
        };

        let path = args.output.join(file_name);
        fs::write(&path, &figure.svg).with_context(|| format!("write `{}`", path.display()))?;
        print(&format!("{}\n", path.display()))?;
    }
    Ok(())
}

fn warn_of_unfinished(runs: &[RunPath]) {
    for run in runs {
        let is_final = run
            .figures()
            .is_ok_and(|summary| summary.score_range().is_none() && summary.has_score());
        if is_final {
            continue;
        }

        if runs.len() == 1 {
            warning!("`{}` is unfinished, so its figures are not final", run.key);
        } else {
            warning!("the figures leave out `{}`, which has no final score", run.key);
        }
    }
}

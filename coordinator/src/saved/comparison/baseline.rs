//! Compares the methods of one command with their baseline, and makes the files of their conclusions.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use roundhouse_core::limits::pricing::PriceTable;
use roundhouse_core::run::ReportLanguage;
use roundhouse_results::analysis::experiment::Experiment;
use roundhouse_results::analysis::run_pair::RunPair;
use roundhouse_results::analysis::score_table::ScoreTable;
use roundhouse_results::analysis::tried_methods::TriedMethod;
use roundhouse_results::files::summary::SUMMARY_FILE;
use roundhouse_results::model::run_data::RunData;
use roundhouse_results::model::terms::{BaselineSampling, ComparisonTerms};
use roundhouse_results::output::pages::sampling_figure;
use roundhouse_server::driver::stamp;

use crate::saved::runs::read_alone;
use crate::saved::runs::stages::with_later_stages;
use crate::saved::runs::terms::TERMS_FILE;

/// The text of a method's conclusion.
pub(crate) const CONCLUSION_FILE: &str = "conclusion.txt";
/// Its figure.
pub(crate) const FIGURE_FILE: &str = "conclusion.svg";

/// One baseline against its methods. Each run is named after its directory.
pub(crate) struct BaselineComparison {
    pub(crate) baseline_name: String,
    /// The model and the benchmark.
    pub(crate) subject: String,
    /// One pair for each method that has results.
    pub(crate) pairs: Vec<RunPair>,
    terms: ComparisonTerms,
}

/// What a command adds to the runs of one comparison.
pub(crate) struct CommandTerms {
    pub(crate) prices: PriceTable,
    /// Whether it has `--baseline-samples auto`.
    pub(crate) draws_stages: bool,
    /// Who submitted it, in a cluster.
    pub(crate) owner: Option<String>,
    /// For each method, in order: the files with older content that it has read, and that any run has written.
    pub(crate) earlier_files: Vec<BTreeSet<String>>,
}

impl BaselineComparison {
    /// Reads the runs, and compares them on the `command`'s terms. A method that has not started needs no directory.
    /// Returns `None` if the baseline has no results.
    pub(crate) fn read(
        baseline: &Path,
        methods: &[Option<PathBuf>],
        command: CommandTerms,
        tried: &[Arc<TriedMethod>],
        is_stage_usable: impl Fn(&Path) -> bool,
    ) -> anyhow::Result<Option<Self>> {
        let Some((name, first)) = read_named(baseline)? else {
            return Ok(None);
        };
        let mut runs = vec![(name, with_later_stages(first, baseline, is_stage_usable)?)];
        for dir in methods {
            // A method without results still counts in the correction of the test.
            let run = dir.as_deref().map(read_named).transpose()?;
            runs.push(run.flatten().unwrap_or_default());
        }

        let named: Vec<(&str, &RunData)> = runs.iter().map(|(name, run)| (name.as_str(), run)).collect();
        let (baseline_name, baseline_run) = named[0];
        let mut sampling = BaselineSampling::from_run(baseline_run);
        if let Some(sampling) = &mut sampling
            && command.draws_stages
        {
            sampling.samples = None;
        }

        let mut earlier_files = BTreeMap::new();
        for ((_, method), files) in named[1..].iter().zip(command.earlier_files) {
            if let Some(summary) = &method.summary
                && !files.is_empty()
            {
                earlier_files.insert(summary.run_id.clone(), files);
            }
        }

        let terms = ComparisonTerms {
            sampling,
            earlier_files,
            owner: command.owner,
            concluded_unix_us: stamp().unix_us,
            ..ComparisonTerms::new(&named, &command.prices)
        };
        let experiment = Experiment {
            table: &ScoreTable::from_data(&named),
            tried: &|| tried.to_vec(),
        };
        let pairs = experiment.compare(&named, &terms);

        Ok(Some(Self {
            baseline_name: baseline_name.to_owned(),
            subject: baseline_run.subject().heading().unwrap_or_default(),
            pairs,
            terms,
        }))
    }

    /// Returns the figure of all methods, as SVG.
    pub(crate) fn figure(&self, lang: ReportLanguage) -> Option<String> {
        Some(sampling_figure(lang, &self.pairs)?.svg)
    }

    /// Returns the files of one method, by their names. They may be published, so they lack the user's command.
    pub(crate) fn files_of(
        &self,
        pair: &RunPair,
        lang: ReportLanguage,
    ) -> anyhow::Result<BTreeMap<String, String>> {
        let text = pair.conclusion(lang, &self.pairs).join("\n  ") + "\n";
        let terms = ComparisonTerms {
            result: pair.saved_result(),
            ..self.terms.clone()
        };
        let mut files = BTreeMap::from([
            (CONCLUSION_FILE.to_owned(), text),
            (TERMS_FILE.to_owned(), serde_json::to_string_pretty(&terms)?),
        ]);

        if let Some(figure) = sampling_figure(lang, std::slice::from_ref(pair)) {
            files.insert(FIGURE_FILE.to_owned(), figure.svg);
        }
        Ok(files)
    }
}

/// Reads a run with the name of its directory, if it has results.
fn read_named(dir: &Path) -> anyhow::Result<Option<(String, RunData)>> {
    if !dir.join(SUMMARY_FILE).exists() {
        return Ok(None);
    }

    let name = dir.file_name().unwrap_or_default().display().to_string();
    Ok(Some((name, read_alone(dir)?)))
}

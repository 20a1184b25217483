//! Ends an experiment of `--against-sampling` with a conclusion for each method, which is also saved with its figure.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use roundhouse_core::limits::pricing::{PriceTable, RunBudget, Spending};
use roundhouse_core::run::ReportLanguage;
use roundhouse_results::analysis::run_pair::RunPair;
use roundhouse_results::analysis::tried_methods::{TriedMethod, count_other_tries};
use roundhouse_results::files::summary::SUMMARY_FILE;
use roundhouse_results::model::run_data::RunData;
use roundhouse_results::model::terms::ComparisonTerms;
use roundhouse_results::output::pages::sampling_figure;
use roundhouse_results::output::retry::Remedy;
use roundhouse_server::driver::stamp;
use roundhouse_text::line::{MESSAGE_CHARS_MAX, one_line};

use super::shown;
use crate::client::table::print;
use crate::console::messages::{note, warning};
use crate::request::command::TypedCommand;
use crate::saved_runs::{read_results, terms};

/// A suggested budget allows this multiple of the estimate, since the last stage may go beyond the method's cost.
pub(crate) const BUDGET_MARGIN: f64 = 2.0;
/// How far a fresh seed is from the old one. This exceeds every sample number, which is added to the seed too.
const FRESH_SEED_STEP: i64 = 50_000;
/// The name of a method's conclusion. Its figure has the extension `svg`, and its terms have `json`.
const CONCLUSION_FILE: &str = "conclusion.txt";

/// What the conclusions need to know of an experiment.
pub(crate) struct ConcludedExperiment<'a> {
    /// `None` on a fleet, where the files go into the working directory.
    pub(crate) dir: Option<&'a Path>,
    pub(crate) lang: ReportLanguage,
    pub(crate) command: &'a TypedCommand,
    /// The cache of `--answers`.
    pub(crate) answers: Option<&'a Path>,
    /// The value of `--seed`, which may come from the experiment's file.
    pub(crate) seed: Option<i64>,
    pub(crate) budget: Option<RunBudget>,
    pub(crate) spent: Spending,
    /// The methods of this command and of earlier ones.
    pub(crate) tried: Vec<TriedMethod>,
}

impl ConcludedExperiment<'_> {
    /// Saves the conclusions about the runs that have results, and then prints them. `baselines` has the methods of each
    /// baseline, as indices for `dir_of`. `prices_of` returns the command's prices for a baseline.
    pub(crate) fn print(
        &self,
        baselines: &BTreeMap<usize, BTreeSet<usize>>,
        dir_of: impl Fn(usize) -> PathBuf,
        prices_of: impl Fn(usize) -> PriceTable,
    ) -> anyhow::Result<()> {
        let mut text = String::new();
        for (&baseline, methods) in baselines {
            let Some(first) = read_named(&dir_of(baseline))? else {
                continue;
            };
            let mut runs = vec![first];
            for &method in methods {
                // A method without results still counts in the correction of the test.
                runs.push(read_named(&dir_of(method))?.unwrap_or_default());
            }

            let named: Vec<(&str, &RunData)> = runs.iter().map(|(name, run)| (name.as_str(), run)).collect();
            let terms = ComparisonTerms {
                concluded_unix_us: stamp().unix_us,
                ..ComparisonTerms::new(&named, &prices_of(baseline))
            };
            let mut pairs = RunPair::on_terms(&named, &terms);
            count_other_tries(&mut pairs, &self.tried);

            let (baseline_name, baseline_run) = named[0];
            if let Err(error) = self.save(baseline_name, &pairs, &terms) {
                warning!("the conclusion is not saved: {error:#}");
            }

            if baselines.len() > 1 {
                let subject = baseline_run.subject().heading().unwrap_or_default();
                text += &format!("\n{}\n", one_line(&subject, MESSAGE_CHARS_MAX));
            }
            for pair in &pairs {
                let lines = pair.conclusion_with(self.lang, &pairs, &|remedy| Some(self.command_for(remedy)));
                text += &format!("\n{}\n", lines.join("\n  "));
            }
        }
        print(&text)
    }

    /// Writes one figure of all methods, and each method's own files. Those may be published, so they lack the command.
    fn save(&self, baseline_name: &str, pairs: &[RunPair], terms: &ComparisonTerms) -> anyhow::Result<()> {
        if let Some(figure) = sampling_figure(self.lang, pairs) {
            let dir = self.dir.unwrap_or(Path::new(""));
            write_figure(&dir.join(format!("{baseline_name}.svg")), &figure.svg)?;
        }

        for pair in pairs {
            let path = match self.dir {
                Some(dir) => dir.join(&pair.b).join(CONCLUSION_FILE),
                None => PathBuf::from(format!("{}.{CONCLUSION_FILE}", pair.b)),
            };
            let text = pair.conclusion(self.lang, pairs).join("\n  ") + "\n";
            fs::write(&path, text).with_context(|| format!("write `{}`", shown(&path)))?;
            terms::write(&path.with_extension("json"), terms)?;

            let figure_path = path.with_extension("svg");
            let replaced = match sampling_figure(self.lang, std::slice::from_ref(pair)) {
                Some(figure) => fs::write(&figure_path, figure.svg),
                None if figure_path.exists() => fs::remove_file(&figure_path),
                None => Ok(()),
            };
            replaced.with_context(|| format!("replace `{}`", shown(&figure_path)))?;
            note!("the conclusion is saved in `{}`", shown(&path));
        }
        Ok(())
    }

    /// Returns the command that continues the experiment. It raises a budget that is used up.
    pub(crate) fn command_to_continue(&self) -> String {
        let mut command = self.command.clone();
        if self
            .budget
            .is_some_and(|budget| budget.is_reached(self.spent).is_some())
        {
            self.allow(
                &mut command,
                self.spent.tokens as f64,
                Some(self.spent.cost.dollars()),
            );
        }
        command.to_string()
    }

    fn command_for(&self, remedy: &Remedy) -> String {
        let mut command = self.command.clone();
        match remedy {
            Remedy::Repeat => return self.command_to_continue(),
            Remedy::Preparation(other) => return command.with_same_coordinator(other),
            Remedy::FreshSamples(name) => {
                command.set("name", name);

                // The same seed or the same cache would bring back the same answers.
                if command.flags.remove("seed").is_none()
                    && let Some(seed) = self.seed
                {
                    command.set("seed", seed.wrapping_add(FRESH_SEED_STEP));
                }
                if let Some(cache) = self.answers {
                    command.set("answers", cache.display());
                    command.set("answers-id", name);
                }
            }
            Remedy::Prices(prices) => {
                command
                    .flags
                    .entry("price".to_owned())
                    .or_default()
                    .extend_from_slice(prices);
            }
            Remedy::MoreTries { tokens, usd } => {
                command.set("baseline-samples", "auto");
                self.allow(&mut command, *tokens, *usd);
            }
        }
        command.to_string()
    }

    /// Gives `command` a budget for this much more, in the units that the user has chosen.
    fn allow(&self, command: &mut TypedCommand, tokens: f64, usd: Option<f64>) {
        // The budget may come from the experiment's file, so the typed flags need not show it.
        let budget = self.budget.unwrap_or_default();
        let has_dollar_budget = budget.micros.is_some();
        if has_dollar_budget && let Some(usd) = usd {
            let cents = ((self.spent.cost.dollars() + usd * BUDGET_MARGIN) * 100.0).ceil();
            command.set("budget", format!("{:.2}", cents.max(1.0) / 100.0));
        }

        if !has_dollar_budget || budget.tokens.is_some() {
            let total = self.spent.tokens as f64 + tokens * BUDGET_MARGIN;
            command.set("budget-tokens", (total / 1000.0).ceil().max(1.0) * 1000.0);
        }
    }
}

/// Reads a run with the name of its directory, if it has results.
fn read_named(dir: &Path) -> anyhow::Result<Option<(String, RunData)>> {
    if !dir.join(SUMMARY_FILE).exists() {
        return Ok(None);
    }

    let name = dir.file_name().unwrap_or_default().display().to_string();
    Ok(Some((name, read_results(dir)?)))
}

pub(crate) fn write_figure(path: &Path, figure: &str) -> anyhow::Result<()> {
    fs::write(path, figure).with_context(|| format!("write `{}`", shown(path)))?;
    note!("the figure of score against cost is in `{}`", shown(path));
    Ok(())
}

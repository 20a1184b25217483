//! Ends an experiment of `--against-sampling` with a conclusion for each method, which is also saved with its figure.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context as _;
use roundhouse_core::limits::pricing::{RunBudget, Spending};
use roundhouse_core::run::ReportLanguage;
use roundhouse_results::analysis::tried_methods::TriedMethod;
use roundhouse_results::output::retry::Remedy;
use roundhouse_runtime::log::{Message, MessageKind};
use roundhouse_storage::disk::if_found;
use roundhouse_text::line::{MESSAGE_CHARS_MAX, one_line};

use super::baseline::{BaselineComparison, CONCLUSION_FILE, CommandTerms, FIGURE_FILE};
use super::shown;
use crate::console::messages::{self, warning};
use crate::console::table::print;
use crate::request::command::TypedCommand;

/// A suggested budget allows this multiple of the estimate, since the last stage may go beyond the method's cost.
pub(crate) const BUDGET_MARGIN: f64 = 2.0;
/// How far a fresh seed is from the old one. This exceeds every sample number, which is added to the seed too.
const FRESH_SEED_STEP: i64 = 50_000;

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
    /// A higher budget should allow this multiple of what is spent.
    pub(crate) work_left: f64,
    /// The methods of this command and of earlier ones.
    pub(crate) tried: Vec<Arc<TriedMethod>>,
}

impl ConcludedExperiment<'_> {
    /// Saves the conclusions about the runs that have results, and then prints them below the table. `baselines` has the
    /// methods of each baseline, as indices for `dir_of`.
    /// `terms_of` returns the command's terms for a baseline.
    pub(crate) fn print(
        &self,
        baselines: &BTreeMap<usize, BTreeSet<usize>>,
        dir_of: impl Fn(usize) -> PathBuf,
        terms_of: impl Fn(usize) -> CommandTerms,
    ) -> anyhow::Result<()> {
        let mut text = String::new();
        for (&baseline, methods) in baselines {
            let method_dirs: Vec<_> = methods.iter().map(|&method| Some(dir_of(method))).collect();
            let reached = BaselineComparison::read(
                &dir_of(baseline),
                &method_dirs,
                terms_of(baseline),
                &self.tried,
                |_| true,
            )?;
            let Some(mut comparison) = reached else { continue };

            if let Err(error) = self.save(&comparison) {
                warning!("the conclusion is not saved: {error:#}");
            }

            for pair in &mut comparison.pairs {
                pair.omit_caveats_of_table();
            }
            if baselines.len() > 1 {
                text += &format!("\n{}\n", one_line(&comparison.subject, MESSAGE_CHARS_MAX));
            }
            for pair in &comparison.pairs {
                let lines = pair.conclusion_with(self.lang, &comparison.pairs, &|remedy| {
                    Some(self.command_for(remedy))
                });
                text += &format!("\n{}\n", lines.join("\n  "));
            }
        }
        print(&text)
    }

    /// Writes one figure of all methods, and each method's own files.
    fn save(&self, comparison: &BaselineComparison) -> anyhow::Result<()> {
        if let Some(figure) = comparison.figure(self.lang) {
            let dir = self.dir.unwrap_or(Path::new(""));
            write_figure(&dir.join(format!("{}.svg", comparison.baseline_name)), &figure)?;
        }

        for pair in &comparison.pairs {
            let path_of = |name: &str| match self.dir {
                Some(dir) => dir.join(&pair.b).join(name),
                None => PathBuf::from(format!("{}.{name}", pair.b)),
            };

            // The new conclusion may have no figure.
            let figure = path_of(FIGURE_FILE);
            if_found(fs::remove_file(&figure)).with_context(|| format!("replace `{}`", shown(&figure)))?;

            for (name, content) in comparison.files_of(pair, self.lang)? {
                let path = path_of(&name);
                fs::write(&path, content).with_context(|| format!("write `{}`", shown(&path)))?;
            }
            let note = Message::from(format!(
                "note: the conclusion is saved in `{}`",
                shown(&path_of(CONCLUSION_FILE))
            ));
            messages::print(note.with_kind(MessageKind::Topic(CONCLUSION_FILE.to_owned())));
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
                self.spent.tokens as f64 * self.work_left,
                Some(self.spent.cost.dollars() * self.work_left),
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
            Remedy::TokenLimit(limit) => command.set("max-tokens", limit),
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

pub(crate) fn write_figure(path: &Path, figure: &str) -> anyhow::Result<()> {
    fs::write(path, figure).with_context(|| format!("write `{}`", shown(path)))?;
    let note = Message::from(format!(
        "note: the figure of score against cost is in `{}`",
        shown(path)
    ));
    messages::print(note.with_kind(MessageKind::Topic(FIGURE_FILE.to_owned())));
    Ok(())
}

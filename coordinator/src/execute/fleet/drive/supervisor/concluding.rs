//! Stores where a comparison has come to rest, and writes its conclusions into the run directories.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, bail};
use roundhouse_core::comparison::{ComparedRun, ComparisonRest, MethodOutcome, Omission};
use roundhouse_core::views::status::RunState;
use roundhouse_proto::RunId;
use roundhouse_results::analysis::tried_methods::TriedMethod;
use roundhouse_results::files::run_dir::RunDir;
use roundhouse_results::files::summary::SUMMARY_FILE;
use roundhouse_storage::disk::if_found;
use roundhouse_storage::failpoint;

use super::Services;
use super::mandate::Mandate;
use crate::execute::fleet::plan::history::tried_methods;
use crate::saved::comparison::baseline::{BaselineComparison, CONCLUSION_FILE, CommandTerms, FIGURE_FILE};

/// The figure of all methods, in the directory of their baseline.
const COMMON_FIGURE_FILE: &str = "comparison.svg";

impl Mandate<'_> {
    /// Completes `rest` with the conclusions, writes their files, and stores it.
    pub(super) async fn conclude(
        &self,
        mut rest: ComparisonRest,
        superseded: &BTreeSet<RunId>,
    ) -> anyhow::Result<()> {
        let comparison = self.current()?;
        rest.revision = comparison.revision;
        rest.is_final = rest.omissions.is_empty();

        for run in comparison.all_runs() {
            rest.is_final &= self.view(run).await?.state == RunState::Complete;
        }
        // A run that has ended since the driver last saw it may need a stage.
        let marks = rest.marks.clone();
        rest.is_final &= self
            .query(move |core, _| marks.iter().all(|(run, mark)| core.run_mark(*run) == Some(*mark)))
            .await?;

        // A conclusion also reads the runs of earlier commands, whose files a successor may still be writing.
        for run in self.client.own_runs_in(&comparison.experiment).await?.runs {
            if run.state.is_over() {
                self.follow(run.run).await?;
            }
        }

        let tried = tried_methods(&self.client, &comparison.experiment, superseded).await?;
        for baseline in comparison
            .runs
            .iter()
            .filter(|run| !run.outline.methods.is_empty())
        {
            self.add_conclusions(baseline, &tried, &mut rest).await?;
        }

        let turn = self.turn().await?;
        let all = self.services.comparisons.all();
        for (&run, files) in &rest.files {
            let has_later_command = all
                .iter()
                .any(|other| other.number > comparison.number && other.has_run(run));
            if !has_later_command {
                write_files(&self.dir_of(run)?, files).context("save the conclusion")?;
            }
        }

        failpoint::reach("comparison.conclude");
        turn.store(|comparison| comparison.rest = Some(rest)).await
    }

    /// Ends the comparison without a new conclusion. Only a user wakes it again.
    pub(super) async fn give_up(&self, omission: Omission) -> anyhow::Result<()> {
        let turn = self.turn().await?;
        let storing = turn.store(|comparison| {
            let rest = comparison.rest.get_or_insert_default();
            rest.revision = comparison.revision;
            rest.omissions = vec![omission];
            rest.unanswered_unix_us = None;
            rest.marks.clear();
            rest.outcomes.clear();
        });
        storing.await
    }

    pub(super) fn dir_of(&self, run: RunId) -> anyhow::Result<PathBuf> {
        self.services
            .registry
            .dir_of(run)
            .with_context(|| format!("run {run} was deleted"))
    }

    async fn add_conclusions(
        &self,
        baseline: &ComparedRun,
        tried: &[Arc<TriedMethod>],
        rest: &mut ComparisonRest,
    ) -> anyhow::Result<()> {
        let Some(baseline_dir) = self.results_dir(baseline.run).await? else {
            return Ok(());
        };
        let methods: Vec<&ComparedRun> = baseline
            .outline
            .methods
            .iter()
            .map(|&index| &self.comparison.runs[index])
            .collect();
        let mut method_dirs = Vec::new();
        let mut earlier_files = Vec::new();
        for method in &methods {
            earlier_files.push(self.client.inspect(method.run).await?.earlier_files);
            method_dirs.push(self.results_dir(method.run).await?);
        }

        let sides = methods.iter().chain([&baseline]);
        let terms = CommandTerms {
            prices: sides
                .flat_map(|side| side.settings.calls.prices.clone())
                .collect(),
            earlier_files,
            draws_stages: baseline.outline.growth.is_some(),
            owner: self.comparison.owner.as_ref().map(|owner| owner.name.to_string()),
        };

        // A deleted stage may have left its directory behind.
        let mut entries = self.services.registry.entries();
        entries.retain(|entry| entry.name == self.comparison.experiment);
        let is_stored = |dir: &Path| {
            entries
                .iter()
                .any(|entry| entry.dir.file_name() == dir.file_name())
        };
        let Some(compared) = BaselineComparison::read(&baseline_dir, &method_dirs, terms, tried, is_stored)?
        else {
            return Ok(());
        };

        let lang = self.comparison.runs[0].settings.lang;
        if let Some(figure) = compared.figure(lang) {
            rest.files
                .entry(baseline.run)
                .or_default()
                .insert(COMMON_FIGURE_FILE.to_owned(), figure);
        }

        for (method, dir) in methods.iter().zip(&method_dirs) {
            let Some(dir) = dir else { continue };
            let Some(pair) = compared.pairs.iter().find(|pair| dir.ends_with(&pair.b)) else {
                continue;
            };

            let files = compared.files_of(pair, lang)?;
            let outcome = MethodOutcome {
                outcome: pair.outcome_name().map(str::to_owned),
                sentence: files[CONCLUSION_FILE]
                    .lines()
                    .next()
                    .unwrap_or_default()
                    .to_owned(),
            };
            rest.outcomes.insert(method.run, outcome);
            rest.files.entry(method.run).or_default().extend(files);
        }
        Ok(())
    }

    /// Returns the directory of a run, unless the run has never started.
    async fn results_dir(&self, run: RunId) -> anyhow::Result<Option<PathBuf>> {
        let view = self.view(run).await?;
        if view.spec.is_held {
            return Ok(None);
        }

        let dir = self.dir_of(run)?;
        if view.state.is_over() && !dir.join(SUMMARY_FILE).exists() {
            bail!("`{}` has no {SUMMARY_FILE}", dir.display());
        }
        Ok(Some(dir))
    }
}

/// Writes the stored conclusions that this host lacks, as it may after a takeover or a restore.
pub(super) fn restore_files(services: &Services) {
    let comparisons = services.comparisons.all();
    let rests = comparisons.iter().flat_map(|comparison| &comparison.rest);
    let newest: BTreeMap<_, _> = rests.flat_map(|rest| &rest.files).collect();

    for (&run, files) in newest {
        if let Some(dir) = services.registry.dir_of(run)
            && let Err(error) = write_files(&dir, files)
        {
            tracing::warn!(%run, error = format!("{error:#}"), "cannot write a conclusion");
        }
    }
}

/// Gives `dir` these files, unless it has them.
fn write_files(dir: &Path, files: &BTreeMap<String, String>) -> anyhow::Result<()> {
    let is_saved = |(name, content): (&String, &String)| {
        fs::read_to_string(dir.join(name)).is_ok_and(|saved| saved == *content)
    };
    if files.iter().all(is_saved) {
        return Ok(());
    }

    fs::create_dir_all(dir).with_context(|| format!("create `{}`", dir.display()))?;
    if files.contains_key(CONCLUSION_FILE) && !files.contains_key(FIGURE_FILE) {
        if_found(fs::remove_file(dir.join(FIGURE_FILE)))?;
    }

    let contents = files
        .iter()
        .map(|(name, content)| (name.clone(), content.clone().into()));
    Ok(RunDir::open(dir)?.write(contents.collect())?)
}

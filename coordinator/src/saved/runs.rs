//! Finds the run directories below other directories, and reads their results.

pub(crate) mod library;
pub(crate) mod problem_files;
pub(crate) mod stages;
pub(crate) mod superseded;
pub(crate) mod terms;

use std::collections::{HashMap, HashSet};
use std::fs::{self, File};
use std::io::{BufReader, Read};
use std::path::{Path, PathBuf};

use anyhow::Context;
use roundhouse_results::analysis::score_table::scored_run::ScoredRun;
use roundhouse_results::analysis::score_table::scored_run::{LeftOutReason, LeftOutRun};
use roundhouse_results::analysis::tried_methods::TriedMethod;
use roundhouse_results::files::ledger::LEDGER_FILE;
use roundhouse_results::files::overview::{self, OVERVIEW_FILE};
use roundhouse_results::files::run_dir::ProblemReader;
use roundhouse_results::files::stage;
use roundhouse_results::files::summary::SUMMARY_FILE;
use roundhouse_results::model::run_data::RunData;
use roundhouse_results::model::summary::SummaryDocument;

use crate::run_search::runs_at;

/// A run directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RunPath {
    /// The path as the user would type it. Identifies the run in URLs.
    pub(crate) key: String,
    pub(crate) path: PathBuf,
    /// The canonical path, used to match the directory to a coordinator's runs. Empty if the directory no longer
    /// exists.
    pub(crate) real: PathBuf,
    /// Whether `--new` has replaced the run, and the user has not named its directory. Tables leave such a run out.
    pub(crate) is_superseded: bool,
}

/// Lists the runs in and below `dirs`, each once, in descending order of their names. Names that have the start time
/// are then newest first. A later stage is part of its baseline, and is listed only if `dirs` names it.
pub(crate) fn find(dirs: &[PathBuf]) -> Vec<RunPath> {
    let paths = dirs.iter().flat_map(|dir| runs_at(dir));
    let mut found: Vec<RunPath> = paths.map(RunPath::new).collect();

    found.sort_by(|a, b| (b.path.file_name(), &b.key).cmp(&(a.path.file_name(), &a.key)));
    let mut seen = HashSet::new();
    found.retain(|run| seen.insert(run.real.clone()));
    found.retain(|run| dirs.contains(&run.path) || stage::read(&run.path).is_none());

    mark_superseded(found.iter_mut().filter(|run| !dirs.contains(&run.path)));
    found
}

/// Lists the runs with results in the directory that holds `run_dir`, which is usually an experiment.
pub(crate) fn beside(run_dir: &Path) -> Vec<RunPath> {
    let real = run_dir.canonicalize().unwrap_or_default();
    real.parent().map(inside).unwrap_or_default()
}

/// Lists the runs with results that are directly in `dir`.
pub(crate) fn inside(dir: &Path) -> Vec<RunPath> {
    let dirs: Vec<PathBuf> = fs::read_dir(dir)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path())
        .filter(|dir| dir.join(SUMMARY_FILE).is_file() && stage::read(dir).is_none())
        .collect();

    let mut runs = find(&dirs);
    mark_superseded(runs.iter_mut());
    runs
}

/// Marks the runs that `--new` has replaced, on this machine or on a fleet.
fn mark_superseded<'a>(runs: impl Iterator<Item = &'a mut RunPath>) {
    let mut ids_by_parent = HashMap::new();
    for run in runs {
        let ids = ids_by_parent
            .entry(run.real.with_file_name(""))
            .or_insert_with_key(|parent| superseded::on_fleet(parent));
        let is_named = !ids.is_empty() && run.figures().is_ok_and(|figures| ids.contains(&figures.run_id));

        // A damaged list is reported by the commands that continue the experiment.
        run.is_superseded = is_named || superseded::is_superseded(&run.path).unwrap_or(false);
    }
}

/// Reads the summary.json of a run directory.
pub(crate) fn read_summary(run_dir: &Path) -> anyhow::Result<Vec<u8>> {
    let file = run_dir.join(SUMMARY_FILE);
    fs::read(&file).with_context(|| format!("read `{}`", file.display()))
}

/// Reads a run, with its later stages if it is a baseline.
pub(crate) fn read_results(run_dir: &Path) -> anyhow::Result<RunData> {
    with_comparison_files(read_alone(run_dir)?, run_dir)
}

/// Gives a method the terms of its conclusion, and a baseline its later stages.
pub(crate) fn with_comparison_files(mut run: RunData, run_dir: &Path) -> anyhow::Result<RunData> {
    run.terms = terms::read(&run_dir.join(terms::TERMS_FILE));
    stages::with_later_stages(run, run_dir, |_| true)
}

/// Reads a run and its problems from summary.json and the cost ledger.
pub(crate) fn read_alone(run_dir: &Path) -> anyhow::Result<RunData> {
    // Runs from older releases have no cost ledger, so their page omits the cost per role.
    let ledger = fs::read(run_dir.join(LEDGER_FILE)).unwrap_or_default();
    Ok(RunData::parse(&read_summary(run_dir)?, &ledger)?.with_public_verdicts(run_dir))
}

impl RunPath {
    fn new(path: PathBuf) -> Self {
        Self {
            key: path.display().to_string(),
            real: path.canonicalize().unwrap_or_default(),
            path,
            is_superseded: false,
        }
    }

    /// Reads the `summary` object of summary.json, without the results.
    pub(crate) fn figures(&self) -> anyhow::Result<SummaryDocument> {
        if let Some(Ok(figures)) = self.overview().map(SummaryDocument::read) {
            return Ok(figures);
        }

        let path = self.path.join(SUMMARY_FILE);
        let file = File::open(&path).with_context(|| format!("read `{}`", path.display()))?;
        Ok(SummaryDocument::read(BufReader::new(file))?)
    }

    /// Reads the run and its problems. Without a summary.json, only the problem names are available.
    pub(crate) fn read(&self) -> anyhow::Result<RunData> {
        if !self.path.join(SUMMARY_FILE).exists() {
            return Ok(RunData::unfinished(self.problems()?));
        }

        if let Some(data) = self.overview().and_then(overview::read) {
            return with_comparison_files(data.with_public_verdicts(&self.path), &self.path);
        }
        read_results(&self.path)
    }

    /// Opens the files of the run's problems.
    pub(crate) fn files(&self) -> anyhow::Result<ProblemReader> {
        Ok(ProblemReader::open(&self.path)?)
    }

    /// Reads what the table of scores needs of the run.
    fn scored(&self) -> Result<ScoredRun, LeftOutRun> {
        if self.is_superseded {
            return Err(LeftOutRun {
                run: self.key.clone(),
                reason: LeftOutReason::Superseded,
            });
        }

        let run = self.read().map_err(|error| LeftOutRun {
            run: self.key.clone(),
            reason: LeftOutReason::Unreadable(format!("{error:#}")),
        })?;
        ScoredRun::from_run(&self.key, &run)
    }

    /// Returns `None` for a baseline, and for a run that cannot be read.
    fn tried_method(&self) -> Option<TriedMethod> {
        let mut tried = TriedMethod::from_run(&self.read().ok()?)?;
        tried.is_superseded = self.is_superseded;
        Some(tried)
    }

    /// Opens the overview file, if it exists and matches the current summary.json.
    fn overview(&self) -> Option<impl Read + use<>> {
        let open = |name| File::open(self.path.join(name)).ok();
        let summary = open(SUMMARY_FILE)?;
        let bytes = summary.metadata().ok()?.len();
        overview::matching(BufReader::new(open(OVERVIEW_FILE)?), summary, bytes)
    }

    /// Returns the sorted names of the problem directories.
    fn problems(&self) -> anyhow::Result<Vec<String>> {
        let files = self.files()?;
        let mut names: Vec<String> = fs::read_dir(&self.path)?
            .flatten()
            .filter_map(|entry| entry.file_name().into_string().ok())
            .filter(|name| files.has(name))
            .collect();
        names.sort();
        Ok(names)
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use super::*;

    #[test]
    fn each_run_is_found_once() {
        let temp = tempfile::tempdir().unwrap();
        for file in [
            "study/.state/hidden/summary.json",
            "study/finished/summary.json",
            "study/open/problem_001/problem_statement.txt",
            "study/notes/text",
            "run_of_runs/deep/summary.json",
            "new/.state/db",
        ] {
            let path = temp.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "").unwrap();
        }
        std::os::unix::fs::symlink(temp.path(), temp.path().join("loop")).unwrap();
        let found = find(&[temp.path().to_owned(), temp.path().join("study/../study")]);
        let names = found.iter().map(|run| run.path.file_name().unwrap());
        assert_eq!(Vec::from_iter(names), ["open", "new", "finished", "deep"]);
    }
}

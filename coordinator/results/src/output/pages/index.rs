//! The viewer's first page, which has one line for each experiment and each single run, the newest first.

mod results;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use minijinja::context;
use serde::Serialize;

use self::results::EntryResult;
use super::runs::{self, ListedRun};
use super::{PageContext, PageError, last_part, render, run, to_value};
use crate::analysis::score_table::scored_run::LeftOutReason;
use crate::analysis::score_table::{ScoreRow, ScoreTable};
use crate::model::subject::RunSubject;
use crate::sentences::{Template, Texts, fill};

/// What a line of the page stands for.
#[derive(Debug)]
pub enum Entry {
    /// A run outside any experiment.
    Run(Box<ListedRun>),
    /// An experiment.
    Experiment {
        /// Identifies it in URLs.
        key: String,
        /// Its runs.
        runs: Vec<ListedRun>,
        /// The table of those runs.
        scores: Arc<ScoreTable>,
    },
}

/// A line of the page.
#[derive(Serialize)]
struct EntryRow<'e> {
    key: &'e str,
    /// The query parameter that selects it.
    param: &'static str,
    url: String,
    name: &'e str,
    /// When its newest run began.
    started: &'e str,
    what: String,
    owners: BTreeSet<&'e str>,
    result: EntryResult,
    progress: Option<Progress>,
    is_selectable: bool,
}

/// The samples of the runs in progress.
#[derive(Default, Serialize)]
struct Progress {
    done: u64,
    total: u64,
}

/// Renders the page. It shows the entries that have every word of the parameter `filter`.
///
/// # Errors
/// Fails if a template cannot be rendered.
pub fn page(frame: &PageContext, entries: &[Entry]) -> Result<String, PageError> {
    let texts = Texts::for_language(frame.lang);
    let filter = frame.param("filter").unwrap_or_default();
    let directory = common_directory(entries);

    let mut rows: Vec<EntryRow<'_>> = entries
        .iter()
        .filter(|entry| entry.matches(filter))
        .map(|entry| entry.row(directory, texts))
        .collect();
    rows.sort_by_key(|row| (row.started, last_part(row.key)));
    rows.reverse();

    let values = context! {
        filter,
        total => entries.len(),
        rows => to_value(&rows),
        is_live => entries.iter().flat_map(Entry::runs).any(ListedRun::is_live),
    };
    frame.page(texts.pages.runs, &[], render("index.html", frame.lang, values)?)
}

impl Entry {
    fn key(&self) -> &str {
        match self {
            Self::Run(run) => &run.key,
            Self::Experiment { key, .. } => key,
        }
    }

    /// Returns the runs, except those that `--new` has replaced.
    fn runs(&self) -> Vec<&ListedRun> {
        match self {
            Self::Run(run) => vec![run],
            Self::Experiment { runs, scores, .. } => {
                let is_replaced = |run: &ListedRun| {
                    let mut left_out = scores.left_out.iter();
                    left_out.any(|other| other.run == run.key && other.reason == LeftOutReason::Superseded)
                };
                runs.iter().filter(|run| !is_replaced(run)).collect()
            }
        }
    }

    fn matches(&self, filter: &str) -> bool {
        let mut names = vec![self.key().to_owned()];
        for run in self.runs() {
            let subject = run.subject();
            names.extend(subject.shown_method().map(str::to_owned));
            names.extend([subject.model, subject.benchmark]);
        }

        let text = names.join(" ").to_lowercase();
        let filter = filter.to_lowercase();
        filter.split_whitespace().all(|word| text.contains(word))
    }

    fn row(&self, directory: &Path, texts: &Texts) -> EntryRow<'_> {
        let key = self.key();
        let runs = self.runs();
        let (param, url, what, result) = match self {
            Self::Run(run) => (
                "run",
                run::address_of(key),
                describe_run(run, texts),
                EntryResult::from_run(run, texts),
            ),
            Self::Experiment { scores, .. } => (
                "experiment",
                runs::address_of(key),
                describe_experiment(&runs, scores, texts),
                EntryResult::from_experiment(&runs, scores, texts),
            ),
        };

        let below_directory = Path::new(key).strip_prefix(directory).ok().and_then(Path::to_str);
        EntryRow {
            key,
            param,
            url,
            name: below_directory.unwrap_or_else(|| last_part(key)),
            started: runs
                .iter()
                .map(|run| run.started.as_str())
                .max()
                .unwrap_or_default(),
            what,
            owners: runs.iter().filter_map(|run| run.owner.as_deref()).collect(),
            result,
            progress: Progress::from_runs(&runs),
            is_selectable: runs.iter().any(|run| run.is_here && run.summary.is_some()),
        }
    }
}

impl Progress {
    /// Returns `None` unless one of the runs is in progress.
    fn from_runs(runs: &[&ListedRun]) -> Option<Self> {
        let mut sum = None;
        for progress in runs.iter().filter_map(|run| run.progress.as_ref()) {
            if !progress.is_over {
                let sum: &mut Self = sum.get_or_insert_default();
                sum.done += progress.done();
                sum.total += progress.problems;
            }
        }
        sum
    }
}

/// Returns the deepest directory that holds all entries on this host. Their names leave it out.
fn common_directory(entries: &[Entry]) -> &Path {
    let keys: Vec<&Path> = entries
        .iter()
        .filter(|entry| entry.runs().iter().any(|run| run.is_here))
        .map(|entry| Path::new(entry.key()))
        .collect();

    let mut candidates = keys.first().into_iter().flat_map(|key| key.ancestors().skip(1));
    let holds_all = |directory: &&Path| {
        keys.iter()
            .all(|key| key.starts_with(directory) && key != directory)
    };
    candidates.find(holds_all).unwrap_or(Path::new(""))
}

fn problem_count(run: &ListedRun) -> Option<usize> {
    Some(run.summary.as_ref()?.problem_count())
}

fn describe_run(run: &ListedRun, texts: &Texts) -> String {
    let subject = run.subject();
    let method = subject.shown_method().unwrap_or(texts.existing_programs);

    let mut parts = vec![
        subject.model.clone(),
        method.to_owned(),
        subject.benchmark.clone(),
    ];
    parts.extend(problem_count(run).map(|count| fill(texts.scores.problems, &[&count])));
    parts.retain(|part| !part.is_empty());
    parts.join(texts.pages.comma)
}

fn describe_experiment(runs: &[&ListedRun], scores: &ScoreTable, texts: &Texts) -> String {
    let words = &texts.pages;
    if scores.newest_conclusions(texts).is_empty() {
        let mut parts = vec![fill(words.run_count, &[&runs.len()])];
        parts.extend(describe_subjects(runs, texts));
        return parts.join(texts.pages.comma);
    }

    let rows: Vec<&ScoreRow> = scores
        .comparisons
        .iter()
        .map(|row| &scores.rows[row.method.row])
        .collect();
    let methods: BTreeSet<_> = rows.iter().map(|row| &row.method).collect();
    let versions: BTreeSet<String> = rows.iter().map(|row| row.method(texts)).collect();

    let mut parts = vec![words.comparison.to_owned()];
    if methods.len() > 1 {
        parts.push(fill(words.method_count, &[&methods.len()]));
    } else if versions.len() > 1 {
        parts.push(fill(words.version_count, &[&versions.len()]));
    }

    // The conclusions say nothing about the models and benchmarks of other runs.
    let is_compared = |run: &&ListedRun| scores.comparisons.iter().any(|row| row.method.run == run.key);
    let compared: Vec<&ListedRun> = runs.iter().copied().filter(is_compared).collect();
    parts.extend(describe_subjects(&compared, texts));
    parts.join(texts.pages.comma)
}

/// Names or counts the models and the benchmarks, and gives the number of problems if all runs have the same.
fn describe_subjects(runs: &[&ListedRun], texts: &Texts) -> Vec<String> {
    let words = &texts.pages;
    let mut parts = Vec::new();

    let subjects: Vec<RunSubject> = runs.iter().map(|run| run.subject()).collect();
    let models = subjects.iter().map(|subject| subject.model.as_str());
    let benchmarks = subjects.iter().map(|subject| subject.benchmark.as_str());
    parts.extend(name_or_count(models, words.model_count));
    parts.extend(name_or_count(benchmarks, words.benchmark_count));

    let sizes: BTreeSet<usize> = runs.iter().filter_map(|run| problem_count(run)).collect();
    if sizes.len() == 1
        && let Some(size) = sizes.first()
    {
        parts.push(fill(texts.scores.problems, &[size]));
    }
    parts
}

/// Returns the only name, or the number of different names in `template`.
fn name_or_count<'n>(names: impl Iterator<Item = &'n str>, template: Template<1>) -> Option<String> {
    let distinct: BTreeSet<&str> = names.filter(|name| !name.is_empty()).collect();
    match distinct.len() {
        0 | 1 => distinct.first().map(|name| (*name).to_owned()),
        count => Some(fill(template, &[&count])),
    }
}

//! Sorts the runs that the viewer knows into experiments and single runs.

use std::collections::BTreeSet;
use std::path::Path;

use jiff::ZonedDateTime;
use roundhouse_proto::RunId;
use roundhouse_results::files::summary::SUMMARY_FILE;
use roundhouse_results::output::pages::runs::ListedRun;

use crate::client::live::LiveRun;
use crate::plan::directory::ends_with_id;
use crate::saved::runs::RunPath;
use crate::saved::runs::library::RunLibrary;

/// An experiment, or a single run.
pub(super) struct RunGroup {
    /// The experiment's directory, which identifies it in URLs. `None` for a single run.
    pub(super) experiment: Option<String>,
    pub(super) runs: Vec<ListedRun>,
    /// The directories of those runs that are on this host.
    pub(super) dirs: Vec<RunPath>,
}

impl RunGroup {
    /// Whether the run with this key is one of the group's.
    pub(super) fn has_run(&self, key: &str) -> bool {
        self.runs.iter().any(|run| run.key == key)
    }
}

/// A run, before it has its group.
struct FoundRun {
    listed: ListedRun,
    dir: Option<RunPath>,
    origin: Origin,
}

/// What shows whether a run belongs to an experiment.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    /// Its directory has the name of a local experiment's run, or its coordinator names its experiment.
    Experiment,
    /// Its id is derived from its settings. That holds for a fleet's experiments, but also for the one run that
    /// `coordinator start` makes in its output directory.
    DerivedId,
    /// Its id is random, or its coordinator names no experiment.
    Alone,
    /// It has neither a summary nor a coordinator.
    Unknown,
}

/// Returns the groups of the runs in `library`, and of those that only a coordinator knows.
pub(super) fn groups(library: &RunLibrary, live: &[LiveRun]) -> Vec<RunGroup> {
    let found = find_runs(library, live);
    let directories: BTreeSet<&str> = found.iter().map(directory_of).collect();
    let experiments: BTreeSet<String> = directories
        .into_iter()
        .filter(|directory| is_experiment(directory, &found, library))
        .map(str::to_owned)
        .collect();

    let mut groups: Vec<RunGroup> = Vec::new();
    for run in found {
        // On a fleet, `submit --name NAME --new` adds a run with a random id to an experiment's directory.
        let directory = directory_of(&run);
        let is_plain_run = run.origin == Origin::Alone && library.is_root(Path::new(directory));
        let is_member = experiments.contains(directory) && !is_plain_run;

        let experiment = is_member.then(|| directory.to_owned());
        let known = groups
            .iter()
            .position(|group| is_member && group.experiment == experiment);
        let group = match known {
            Some(index) => &mut groups[index],
            None => groups.push_mut(RunGroup {
                experiment,
                runs: Vec::new(),
                dirs: Vec::new(),
            }),
        };

        group.runs.push(run.listed);
        group.dirs.extend(run.dir);
    }
    groups
}

/// Looks up the run whose key is in a query parameter. Only listed runs match, so a URL cannot reach any other directory.
pub(super) fn directory_named<'g>(groups: &'g [RunGroup], key: &str) -> Option<&'g RunPath> {
    groups
        .iter()
        .flat_map(|group| &group.dirs)
        .find(|run| run.key == key)
}

/// Returns the live status of a run, unless the run has ended and its reports are written.
pub(super) fn in_progress<'l>(run: &RunPath, live: &'l [LiveRun]) -> Option<&'l LiveRun> {
    let lacks_reports = || !run.path.join(SUMMARY_FILE).exists();
    live.iter()
        .find(|live| live.is_in(&run.real) && (!live.progress.is_over || lacks_reports()))
}

/// Returns the name of a run's owner, which only its coordinator knows.
pub(super) fn owner_of<'l>(run: &RunPath, live: &'l [LiveRun]) -> Option<&'l str> {
    live.iter().find(|live| live.is_in(&run.real))?.owner.as_deref()
}

fn find_runs(library: &RunLibrary, live: &[LiveRun]) -> Vec<FoundRun> {
    let here = library.list();
    let is_elsewhere = |run: &&LiveRun| !here.iter().any(|here| run.is_in(&here.real));
    // A later stage that has ended is part of its baseline.
    let is_listed = |run: &&LiveRun| !(run.progress.is_later_stage && run.progress.is_over);

    let mut elsewhere: Vec<&LiveRun> = live.iter().filter(is_elsewhere).filter(is_listed).collect();
    let here: Vec<FoundRun> = here.into_iter().map(|run| run_here(run, library, live)).collect();

    let summaries = here.iter().filter_map(|run| run.listed.summary.as_ref());
    let complete = summaries.filter(|summary| summary.score_range().is_none());
    let fetched: BTreeSet<&str> = complete.map(|summary| summary.run_id.as_str()).collect();
    elsewhere.retain(|run| !fetched.contains(run.id.to_string().as_str()));

    elsewhere.into_iter().map(run_elsewhere).chain(here).collect()
}

fn run_elsewhere(run: &LiveRun) -> FoundRun {
    let listed = ListedRun {
        key: run.key(),
        owner: run.owner.clone(),
        started: started_of(run),
        summary: None,
        progress: Some(run.progress.clone()),
        error: None,
        is_here: false,
    };
    FoundRun {
        listed,
        dir: None,
        origin: Origin::from_live_run(run),
    }
}

fn run_here(run: RunPath, library: &RunLibrary, live: &[LiveRun]) -> FoundRun {
    let figures = library.figures(&run);
    let live_run = in_progress(&run, live);
    let started = match (&figures, live_run) {
        (Ok(Some(summary)), _) => summary.started.clone(),
        (_, Some(live_run)) => started_of(live_run),
        (_, None) => last_change(&run.path).unwrap_or_default(),
    };

    let listed = ListedRun {
        key: run.key.clone(),
        started,
        owner: owner_of(&run, live).map(str::to_owned),
        progress: live_run.map(|live| live.progress.clone()),
        error: figures.as_ref().err().map(|error| format!("{error:#}")),
        summary: figures.unwrap_or_default(),
        is_here: true,
    };

    let name = run.real.file_name().unwrap_or_default().to_string_lossy();
    let origin = if ends_with_id(&name) {
        Origin::Experiment
    } else if let Some(summary) = &listed.summary {
        match summary.run_id.parse().map(RunId::is_from_digest) {
            Ok(true) => Origin::DerivedId,
            Ok(false) | Err(_) => Origin::Alone,
        }
    } else {
        live_run.map_or(Origin::Unknown, Origin::from_live_run)
    };

    FoundRun {
        listed,
        dir: Some(run),
        origin,
    }
}

/// Returns the start in the form that summary.json has. A coordinator puts a space before the time.
fn started_of(run: &LiveRun) -> String {
    run.progress.started.replacen(' ', "T", 1)
}

fn last_change(dir: &Path) -> Option<String> {
    let changed = dir.metadata().ok()?.modified().ok()?;
    Some(ZonedDateTime::try_from(changed).ok()?.datetime().to_string())
}

impl Origin {
    fn from_live_run(run: &LiveRun) -> Self {
        if run.is_in_experiment {
            Self::Experiment
        } else {
            Self::Alone
        }
    }
}

fn directory_of(run: &FoundRun) -> &str {
    let parent = Path::new(&run.listed.key).parent().and_then(Path::to_str);
    parent.filter(|parent| !parent.is_empty()).unwrap_or(".")
}

fn is_experiment(directory: &str, found: &[FoundRun], library: &RunLibrary) -> bool {
    let is_inside = |run: &&FoundRun| directory_of(run) == directory;
    let has = |origin| found.iter().filter(is_inside).any(|run| run.origin == origin);
    if has(Origin::Experiment) {
        return true;
    }
    if !has(Origin::DerivedId) {
        return false;
    }

    let holds_deeper_runs = found
        .iter()
        .any(|run| Path::new(&run.listed.key).starts_with(directory) && !is_inside(&run));
    let is_output_directory =
        holds_deeper_runs || (library.is_root(Path::new(directory)) && has(Origin::Alone));
    !is_output_directory
}

//! Names the directory of a local experiment's run, and refuses to pay for answers that may be in another one.

use std::path::Path;

use anyhow::bail;
use roundhouse_core::run::RunSpec;
use roundhouse_core::run::fingerprint::{RunFingerprints, RunRelation};
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_results::files::run_dir::name::safe_name;
use roundhouse_text::quote::quoted;

use super::{Action, KnownRun, Planner, Step, StoredRun, StoredRuns, UnreadableRun, WantedRun};
use crate::console::exit_code::{WithHint as _, usage};
use crate::request::options::RunOptions;

/// How many characters of a run's id end its directory name.
const ID_CHARS: usize = 12;

/// The directory that a wanted run would have in an empty experiment.
pub struct UsualDirectory<'a> {
    /// The experiment's directory, for hints.
    parent: &'a Path,
    /// The name without its id.
    subject: String,
    name: String,
}

impl<'a> UsualDirectory<'a> {
    /// Derives the name from the settings of `wanted`.
    pub fn new(parent: &'a Path, options: &RunOptions, spec: &RunSpec, wanted: &KnownRun) -> Self {
        let subject = subject(options, spec);
        let id = wanted.fingerprints.run_id("").0.simple().to_string();
        Self {
            parent,
            name: format!("{subject}_{}", &id[..ID_CHARS]),
            subject,
        }
    }

    /// Returns the name that `wanted` gets if it is new. `--new` sets aside an unreadable run that has this name.
    pub fn assign(&self, wanted: &WantedRun, planner: &Planner, stored: &mut StoredRuns) -> String {
        let name = self.first_free(&wanted.run, planner, stored);
        if wanted.is_renewed && stored.unreadable.iter().any(|run| run.name == name) {
            stored.supersede(name);
            return self.first_free(&wanted.run, planner, stored);
        }
        name
    }

    /// Checks that `step` does not pay for answers by mistake.
    ///
    /// # Errors
    /// Fails if they may be in a run that cannot be read, or if the user has only forgotten a flag.
    pub fn check(
        &self,
        wanted: &WantedRun,
        spec: &RunSpec,
        step: &Step,
        stored: &StoredRuns,
    ) -> anyhow::Result<()> {
        if wanted.is_renewed || !wanted.is_paid {
            return Ok(());
        }

        match step.action {
            Action::Ask => {
                self.check_unreadable(stored)?;
                self.check_loopback(spec.clone(), stored)
            }
            Action::Reuse(_) if step.judged_source().is_none() => self.check_unreadable(stored),
            Action::Reuse(_) | Action::Finished | Action::Continue | Action::Shared => Ok(()),
        }
    }

    /// Returns the name, if `--new` has replaced the run that has it.
    pub fn replaced_run(&self, stored: &StoredRuns) -> Option<&str> {
        stored.superseded.contains(&self.name).then_some(&self.name)
    }

    /// Returns the first of `name`, `name-2`, `name-3` and so on that can be the directory of a new run. The name has
    /// only the fingerprints, so a related run may have it: one with another interpreter, or one that `--new` replaced.
    fn first_free(&self, wanted: &KnownRun, planner: &Planner, stored: &StoredRuns) -> String {
        let has_related_run = |name: &str| {
            stored.runs.iter().any(|StoredRun { run, .. }| {
                run.name == name
                    && run.fingerprints.relation_to(&wanted.fingerprints) != RunRelation::Different
            })
        };

        let mut candidate = self.name.clone();
        let mut number = 1;
        while stored.superseded.contains(&candidate)
            || planner.has_planned(&candidate)
            || has_related_run(&candidate)
        {
            number += 1;
            candidate = format!("{}-{number}", self.name);
        }
        candidate
    }

    /// Refuses to pay for a run only because of `--allow-loopback`, which is easy to forget since no file can set it.
    fn check_loopback(&self, mut spec: RunSpec, stored: &StoredRuns) -> anyhow::Result<()> {
        let rules = &mut spec.data_set.benchmark;
        let local = rules.environment.get_or_insert_default();
        local.loopback = !local.loopback;
        let how = if local.loopback { "with" } else { "without" };

        let toggled = RunFingerprints::compute(&spec);
        for stored in &stored.runs {
            if stored.run.fingerprints.relation_to(&toggled) == RunRelation::Same {
                return Err(usage(format!(
                    "{} was started {how} `--allow-loopback`, and its results depend on that",
                    quoted(&stored.run.name)
                ))
                .hint(format!(
                    "repeat the command {how} the flag; to ask the model again, move that directory out \
                     of `{}`",
                    self.parent.display()
                )));
            }
        }
        Ok(())
    }

    /// Refuses to pay for a run whose answers may be in a directory that cannot be read.
    fn check_unreadable(&self, stored: &StoredRuns) -> anyhow::Result<()> {
        for UnreadableRun { name, error } in &stored.unreadable {
            if name
                .rsplit_once('_')
                .is_some_and(|(start, _)| start == self.subject)
            {
                bail!(
                    Diagnostic::new(format!(
                        "{} may be one of this experiment's runs, but it cannot be read: {error:#}",
                        quoted(name)
                    ))
                    .hint(format!(
                        "to ask the model again, move that directory out of `{}`",
                        self.parent.display()
                    ))
                );
            }
        }
        Ok(())
    }
}

/// Whether a name ends with `_ID`, or with `_ID-2` and so on.
pub fn ends_with_id(name: &str) -> bool {
    let ending = name.rsplit('_').next().unwrap_or(name);
    let id = match ending.split_once('-') {
        Some((id, number)) if number.parse::<u32>().is_ok() => id,
        Some(_) | None => ending,
    };

    id.len() == ID_CHARS && id.bytes().all(|digit| digit.is_ascii_hexdigit())
}

/// Returns `MODEL_DATASET_METHOD`, with which the name of a run's directory begins.
fn subject(options: &RunOptions, spec: &RunSpec) -> String {
    let file = options.problems.first().and_then(|path| path.file_stem());
    let data_set = match (&spec.data_set.benchmark.name, file) {
        (Some(benchmark), _) => benchmark.clone(),
        (None, Some(file)) => file.display().to_string(),
        (None, None) => spec.data_set.name.clone(),
    };
    let data_set = data_set.replace('+', "-plus");

    let subject = [&spec.session.model, &data_set, spec.session.method_name()]
        .map(safe_name)
        .join("_");
    match spec.stage {
        Some(stage) => format!("{subject}_stage-{}", stage.number),
        None => subject,
    }
}

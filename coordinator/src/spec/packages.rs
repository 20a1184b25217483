//! Selects among contest packages, and collects what a run's reports say about them.

use roundhouse_dataset::{LoadedDataset, ProblemHead, ProblemSelection, UnsupportedRule, select_supported};
use roundhouse_proto::TimeRule;
use roundhouse_proto::amounts::counted;
use roundhouse_proto::run::benchmark::PackageNotes;
use roundhouse_text::quote::quoted;

use super::build::RunPlan;
use crate::console::messages::notice;

/// Selects problems, and prints those that are left out as unsupported. Returns the problems and the ids of the others.
///
/// # Errors
/// Fails like [`select_supported`].
pub fn select<'p>(
    loaded: &'p LoadedDataset,
    selection: &ProblemSelection<'_>,
    rule: UnsupportedRule,
) -> anyhow::Result<(Vec<&'p ProblemHead>, Vec<String>)> {
    let selected = select_supported(loaded, selection, rule)?;
    if !selected.left_out.is_empty() {
        let reasons = selected
            .left_out
            .iter()
            .map(|(id, why)| format!("\n  - {}: {why}", quoted(id)));
        notice!(
            "leaving out {}:{}",
            counted(selected.left_out.len(), "problem"),
            String::from_iter(reasons)
        );
    }
    Ok((
        selected.problems,
        selected.left_out.into_iter().map(|(id, _)| id).collect(),
    ))
}

/// Returns the notes of a run whose problems are packages. `time` is the run's rule for time limits.
pub(super) fn notes(plan: &RunPlan<'_>, time: TimeRule) -> Option<PackageNotes> {
    let (keys, found) = (
        plan.loaded.info.layout.packages.as_ref()?,
        plan.survey.package_notes.clone(),
    );
    Some(PackageNotes {
        points: keys.points,
        warning: keys.warning.clone(),
        // A limit from a flag or from the benchmark is no default.
        without_time_limit: if time == TimeRule::Run {
            0
        } else {
            found.without_time_limit
        },
        with_pictures: if plan.given.is_some() {
            0
        } else {
            found.with_pictures
        },
        ..found
    })
}

//! Selects the supported problems, and collects what a run's reports say about contest packages.

use roundhouse_dataset::{LoadedDataset, ProblemHead, ProblemSelection, UnsupportedRule, select_supported};
use roundhouse_proto::TimeRule;
use roundhouse_proto::amounts::counted;
use roundhouse_proto::run::benchmark::PackageNotes;

use super::build::RunDraft;
use crate::messages::list::MessageList;

/// Selects problems, and notes those that are left out as unsupported. Returns the problems and the ids of the others.
///
/// # Errors
/// Fails like [`select_supported`].
pub fn select<'p>(
    loaded: &'p LoadedDataset,
    selection: &ProblemSelection<'_>,
    rule: UnsupportedRule,
    messages: &mut MessageList,
) -> anyhow::Result<(Vec<&'p ProblemHead>, Vec<String>)> {
    let selected = select_supported(loaded, selection, rule)?;
    if !selected.left_out.is_empty() {
        let reasons = selected.reasons();
        messages.notice(format!(
            "leaving out {}:{reasons}",
            counted(selected.left_out.len(), "problem")
        ));
    }

    let left_out_ids = selected.left_out.into_iter().map(|(id, _)| id).collect();
    Ok((selected.problems, left_out_ids))
}

/// Returns the notes of a run whose problems are packages. `time` is the run's rule for time limits.
pub(super) fn notes(draft: &RunDraft<'_>, time: TimeRule) -> Option<PackageNotes> {
    let keys = draft.loaded.info.layout.packages.as_ref()?;
    let mut notes = PackageNotes {
        points: keys.points,
        warning: keys.warning.clone(),
        ..draft.survey.package_notes.clone()
    };

    // A limit from a flag or from the benchmark is no default.
    if time == TimeRule::Run {
        notes.without_time_limit = 0;
    }
    if draft.given.is_some() {
        notes.with_pictures = 0;
    }
    Some(notes)
}

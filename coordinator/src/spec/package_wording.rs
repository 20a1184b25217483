//! Fits a run's sessions to the kind of each problem.

use std::io;

use roundhouse_dataset::{BlobSpool, UnpackedProblem};
use roundhouse_proto::run::SessionChanges;
use roundhouse_proto::{Comparator, PromptSet, SessionSettings, TesterMode};
use roundhouse_worker::generate::problem_kind::ProblemKind;

/// Returns the kind of a problem that `comparator` judges. No judging flag changes the kind of a package.
pub fn kind_of(unpacked: &UnpackedProblem, comparator: Comparator) -> ProblemKind {
    let Some(package) = &unpacked.package else {
        return ProblemKind {
            is_interactive: unpacked.problem.task.is_stdio() && comparator.is_interactive(),
            ..ProblemKind::default()
        };
    };

    let validator = package.rules.validator.program();
    ProblemKind {
        is_interactive: validator.is_some_and(|program| program.is_interactive),
        is_linked: package.is_linked,
        is_scored: package.rules.scoring.is_some(),
    }
}

/// Returns what `kind` changes in the sessions of a built-in method, and stores the templates for it.
pub(super) fn session_changes(
    kind: ProblemKind,
    session: &SessionSettings,
    templates: &PromptSet,
    blobs: &mut BlobSpool,
) -> io::Result<SessionChanges> {
    let mut changes = SessionChanges::default();
    if let Some(fitted) = kind.templates(templates) {
        changes.prompts = Some(blobs.put(&fitted.to_bytes())?);
    }

    changes.tester = replaced_tester(kind, session);
    Ok(changes)
}

/// Returns another tester if the session's would write cases that cannot run. They would fail a right program, and the
/// coder would then break it.
pub fn replaced_tester(kind: ProblemKind, session: &SessionSettings) -> Option<TesterMode> {
    let writes_cases = matches!(session.tester, TesterMode::Cases | TesterMode::PublicAndCases);
    (session.runs_tests() && writes_cases && !kind.runs_written_cases()).then_some(TesterMode::Review)
}

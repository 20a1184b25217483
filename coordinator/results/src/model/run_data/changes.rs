//! Classifies how a program changed between the rounds of its session.

use serde::{Deserialize, Serialize};

use crate::model::summary::{ProblemResult, SampleOutcome};

/// How the program changed during a session with several rounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProgramChange {
    /// The program differs between rounds.
    Changed,
    /// All rounds have the same program.
    Unchanged,
    /// The first program fails and the final one passes. This is known only with `--evaluate-rounds`.
    Fixed,
    /// Some round's program passes and the final one fails. This is known only with `--evaluate-rounds`.
    Broken,
}

/// Classifies how a sample's program changed during its session.
pub(super) fn of(result: &ProblemResult) -> Vec<ProgramChange> {
    let change = match Vec::from_iter(result.session_history.programs())[..] {
        [] | [_] => None,
        [first, ref later @ ..] if later.iter().all(|program| *program == first) => {
            Some(ProgramChange::Unchanged)
        }
        _ => Some(ProgramChange::Changed),
    };
    let mut passed = result.round_results.iter().map(|round| round.passed);
    let effect = match result.outcome() {
        SampleOutcome::Passed => (passed.next() == Some(Some(false))).then_some(ProgramChange::Fixed),
        SampleOutcome::Failed => passed
            .any(|passed| passed == Some(true))
            .then_some(ProgramChange::Broken),
        SampleOutcome::NotJudgeable | SampleOutcome::Error | SampleOutcome::Open => None,
    };
    change.into_iter().chain(effect).collect()
}

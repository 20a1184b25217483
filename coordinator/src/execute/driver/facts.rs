//! What the driver knows: the outline of an experiment, and what its runs have stored. A run is an index into the outline.

pub(crate) use roundhouse_core::comparison::{GrowthTerms, RunOutline};
use roundhouse_results::model::run_data::RunData;

use crate::plan::{Action, Step};

/// Reads what the runs have stored.
pub(crate) trait StoredFacts {
    /// Returns how far a run has come.
    fn status(&self, run: usize) -> anyhow::Result<RunStatus>;

    /// Returns the results of a run that has ended, with or without errors. A run that has stopped early has none.
    fn results(&self, run: usize) -> anyhow::Result<Option<RunData>>;

    /// Whether a run can start beside the active ones, where runs start in turn.
    fn has_room_for(&self, _run: usize) -> bool {
        false
    }
}

/// How far a run has come.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RunStatus {
    pub(crate) method: MethodHealth,
    /// Whether some session has yet to end, as opposed to having ended with an error.
    pub(crate) has_open_sessions: bool,
    /// Whether a user has paused or cancelled the run. Repeating the command does not continue such a run.
    pub(crate) is_stopped_by_user: bool,
    /// Whether the run has stopped until it gets its first budget.
    pub(crate) lacks_budget: bool,
}

impl RunStatus {
    /// The status of a run that does not exist.
    pub(crate) const MISSING: Self = Self {
        method: MethodHealth::Broken,
        has_open_sessions: true,
        is_stopped_by_user: false,
        lacks_budget: false,
    };
}

/// Whether an external method works.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MethodHealth {
    /// Its run is active, and has yet to show that.
    Untried,
    /// It has finished a sample, or its run has stopped for another reason.
    Working,
    /// Its run has stopped without a result that could be compared.
    Broken,
}

/// What the planner has found for a later stage.
#[derive(Clone, Debug)]
pub(crate) struct StageOutline {
    /// The runs of the command from which it takes samples.
    pub(crate) sources: Vec<usize>,
    /// Whether it has to ask the model for a sample.
    pub(crate) is_paid: bool,
    /// Whether an earlier command has completed it.
    pub(crate) is_complete: bool,
}

impl StageOutline {
    /// Describes the `step` of a stage.
    pub(crate) fn new(step: &Step, sources: Vec<usize>) -> Self {
        Self {
            sources,
            is_paid: step.unpaid_count() > 0,
            is_complete: matches!(step.action, Action::Finished),
        }
    }
}

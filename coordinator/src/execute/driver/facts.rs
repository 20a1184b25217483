//! What the driver knows: the outline of an experiment, and what its runs have stored. A run is an index into the outline.

use roundhouse_core::limits::pricing::PriceTable;
use roundhouse_results::model::run_data::RunData;

/// Reads what the runs have stored.
pub(crate) trait StoredFacts {
    /// Returns how far a run has come.
    fn status(&self, run: usize) -> anyhow::Result<RunStatus>;

    /// Returns the results of a run that has ended, with or without errors. A run that has stopped early has none.
    fn results(&self, run: usize) -> anyhow::Result<Option<RunData>>;
}

/// How far a run has come.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RunStatus {
    pub(crate) method: MethodHealth,
    /// Whether some session has yet to end, as opposed to having ended with an error.
    pub(crate) has_open_sessions: bool,
    /// Whether a user has paused or cancelled the run. Repeating the command does not continue such a run.
    pub(crate) is_stopped_by_user: bool,
}

impl RunStatus {
    /// The status of a run that does not exist.
    pub(crate) const MISSING: Self = Self {
        method: MethodHealth::Broken,
        has_open_sessions: true,
        is_stopped_by_user: false,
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

/// One planned run.
#[derive(Clone, Debug, Default)]
pub(crate) struct RunOutline {
    /// Whether its method is the user's own.
    pub(crate) is_external: bool,
    /// Whether it is one side of a comparison.
    pub(crate) is_compared: bool,
    /// The earlier runs of the command from which it takes samples.
    pub(crate) sources: Vec<usize>,
    /// The earlier runs that have to stop before it starts, such as those whose replies it gets.
    pub(crate) after: Vec<usize>,
    /// The methods whose baseline it is.
    pub(crate) methods: Vec<usize>,
    /// Set for a baseline that gets later stages.
    pub(crate) growth: Option<GrowthTerms>,
}

/// What limits the later stages of a baseline.
#[derive(Clone, Debug, Default)]
pub(crate) struct GrowthTerms {
    /// The prices at which its cost is compared with that of its methods.
    pub(crate) prices: PriceTable,
    pub(crate) has_budget: bool,
}

/// What the planner has found for a later stage.
#[derive(Clone, Debug)]
pub(crate) struct StageOutline {
    /// The runs of the command from which it takes samples.
    pub(crate) sources: Vec<usize>,
    /// Whether it has to ask the model for a sample.
    pub(crate) is_paid: bool,
    /// Whether its samples may stand beside those of the first stage.
    pub(crate) fits_first_stage: bool,
    /// Whether an earlier command has completed it.
    pub(crate) is_complete: bool,
}

//! What a command asks of the coordinator, besides its runs.

use roundhouse_proto::RunId;
use serde::{Deserialize, Serialize};

use crate::limits::pricing::PriceTable;
use crate::run::KeptSettings;

/// One run of a submitted comparison. Later stages are not planned, but derived.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ComparedRun {
    /// The id that the run has on the coordinator.
    pub run: RunId,
    /// Whether the command has just started it. The driver releases or continues any other run.
    pub is_started: bool,
    /// Its place among the command's runs.
    pub outline: RunOutline,
    /// The command's settings for it, which its later stages get too. A stored run may have begun with others.
    pub settings: KeptSettings,
}

/// How a planned run relates to the other runs of its command, which are given by their indices.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RunOutline {
    /// Whether its method is the user's own.
    pub is_external: bool,
    /// The earlier runs of the command from which it takes samples.
    pub sources: Vec<usize>,
    /// The earlier runs that have to stop before it starts, such as those whose replies it gets.
    pub after: Vec<usize>,
    /// The methods whose baseline it is.
    pub methods: Vec<usize>,
    /// Set for a baseline that gets later stages.
    pub growth: Option<GrowthTerms>,
}

/// What limits the later stages of a baseline.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct GrowthTerms {
    /// The prices at which its cost is compared with that of its methods.
    pub prices: PriceTable,
    /// Whether the command has a budget.
    pub has_budget: bool,
}

impl RunOutline {
    /// Returns all indices that it names.
    pub fn related_runs(&self) -> impl Iterator<Item = usize> {
        self.sources
            .iter()
            .chain(&self.after)
            .chain(&self.methods)
            .copied()
    }
}

impl ComparedRun {
    /// Whether both ask for the same. What a run has to wait for depends on when its command was typed.
    pub(super) fn asks_like(&self, other: &Self) -> bool {
        self.run == other.run
            && self.settings == other.settings
            && self.outline.methods == other.outline.methods
            && self.outline.growth == other.outline.growth
    }
}

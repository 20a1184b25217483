//! The circumstances that decide which flags can take effect.

use roundhouse_core::run::RunSpec;

use crate::plan::{KeptSettings, Step, StoredRun};
use crate::request::options::RunOptions;
use crate::request::{RunRequest, Stages};

/// The circumstances of a run that decide which flags can take effect.
pub(crate) struct RunFacts<'a> {
    pub(crate) options: &'a RunOptions,
    /// The specification that the options give, or that of a resumed run. It need not have its problems.
    pub(crate) spec: &'a RunSpec,
    pub(crate) way: Way,
    pub(crate) stages: Stages,
    pub(crate) has_baseline: bool,
    pub(crate) is_experiment: bool,
    /// The settings that the command asks for, before a stored run or a source has replaced any.
    pub(crate) wanted: KeptSettings,
    /// The settings of the stored run that a repeated command has found.
    pub(crate) stored: Option<&'a KeptSettings>,
    /// The settings of the run whose answers are judged again.
    pub(crate) source: Option<&'a KeptSettings>,
}

/// What a command does with a run.
#[derive(Clone, Copy, PartialEq, Eq)]
#[cfg_attr(
    not(feature = "local"),
    expect(dead_code, reason = "this build only submits runs")
)]
pub(crate) enum Way {
    /// It performs the run on this machine.
    Local,
    /// It only estimates the run.
    DryRun,
    /// It continues the run in a directory that the user has named.
    Resumed,
    /// It finds that the run in that directory has ended.
    Ended,
    /// It only estimates the run for a fleet.
    FleetDryRun,
    /// It leaves the run to a fleet.
    Submitted,
    /// It submits the run, and either prints its progress or has the coordinator conclude it.
    Followed,
}

/// The circumstances of `coordinator start` that decide which of its own flags can take effect.
pub(crate) struct ServerFacts {
    pub(crate) has_run: bool,
    pub(crate) has_shared_store: bool,
    /// Whether connections need no credentials.
    pub(crate) is_open: bool,
}

impl<'a> RunFacts<'a> {
    /// Describes a run that is not part of an experiment, and that uses no other run.
    pub(crate) fn new<Place>(request: &'a RunRequest<Place>, spec: &'a RunSpec, way: Way) -> Self {
        Self {
            options: &request.options,
            spec,
            way,
            stages: request.stages,
            has_baseline: request.baseline.is_some(),
            is_experiment: false,
            wanted: KeptSettings::new(spec),
            stored: None,
            source: None,
        }
    }

    /// Adds the run that `step` continues, or whose answers it judges.
    pub(crate) fn with_step(mut self, step: &'a Step, stored: &'a [StoredRun]) -> Self {
        self.wanted = step.run.kept.clone();
        // A held run gets the settings of the command that releases it.
        let begun = step.run.find_in(stored).filter(|stored| !stored.run.is_held);
        self.stored = begun.map(|stored| &stored.run.kept);
        self.source = step.judged_source().map(|source| &source.kept);
        self
    }
}

//! What an experiment needs of the place where its runs take place.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use roundhouse_core::limits::pricing::Spending;
use roundhouse_results::analysis::tried_methods::TriedMethod;

use super::bill::ExperimentBill;
use crate::execute::driver::StartOrder;
use crate::execute::driver::facts::RunStatus;
use crate::execute::driver::next_stage::WantedStage;
use crate::execute::planned::{CommandPlan, PlannedRun};
use crate::plan::ModelCheck;

/// A planned run of the back end `B`.
pub(in crate::execute) type RunOn<B> = PlannedRun<<B as BackEnd>::Place, <B as BackEnd>::Setup>;
/// All planned runs of the back end `B`.
pub(in crate::execute) type PlanOn<B> = CommandPlan<<B as BackEnd>::Place, <B as BackEnd>::Setup>;

/// Reports facts and performs steps. Every step may be repeated, and then pays for nothing twice.
pub(in crate::execute) trait BackEnd: Sized {
    /// The part of a request that says where it takes place.
    type Place: Clone;
    /// What it keeps with each planned run.
    type Setup;

    /// When its runs start beside others.
    const START_ORDER: StartOrder;

    /// Whether a run can start beside the active ones. The driver asks only where runs start in turn.
    fn has_room_for(&self, _run: &RunOn<Self>) -> bool {
        true
    }

    /// Returns how far a run has come.
    fn status(&self, run: &RunOn<Self>) -> anyhow::Result<RunStatus>;

    /// Returns the directory on this machine that has the results of a run, once it has been followed.
    fn results_dir(&self, run: &RunOn<Self>) -> PathBuf;

    /// Adds up what counts against the experiment's budget.
    fn spent(&self) -> anyhow::Result<Spending>;

    /// Returns what each run of the experiment has paid.
    fn bill(&self) -> anyhow::Result<ExperimentBill>;

    /// Names the files with older content that a run's external method has read, and that any run has written by now. It
    /// names none if the run cannot be inspected, which leaves those in its summary.
    fn earlier_files(&self, run: &RunOn<Self>) -> BTreeSet<String>;

    /// Returns the methods of this command and of earlier ones.
    fn tried_methods(&self) -> anyhow::Result<Vec<Arc<TriedMethod>>>;

    /// Whether the other runs would fail in the same way as the one that has had this error.
    fn affects_all_runs(&self, error: &anyhow::Error) -> bool;

    /// Plans a later stage of the baseline `first`. It prints nothing, since the messages would repeat those of `first`.
    fn plan_stage(&mut self, first: &RunOn<Self>, wanted: &WantedStage) -> anyhow::Result<RunOn<Self>>;

    /// Finds out whether `stage` would get the model that has answered `first`.
    fn check_model(&mut self, first: &RunOn<Self>, stage: &RunOn<Self>) -> anyhow::Result<ModelCheck>;

    /// Starts or continues a run. It need not make progress before it is followed.
    fn start(&mut self, run: &mut RunOn<Self>) -> anyhow::Result<()>;

    /// Gives a started run a moment to finish a sample.
    fn await_sample(&mut self, run: &RunOn<Self>) -> anyhow::Result<()>;

    /// Shows a run's progress until it stops or the user interrupts, and returns its exit code. It may return `None`
    /// before that, when there may be room for another run.
    fn follow(&mut self, run: &RunOn<Self>) -> anyhow::Result<Option<ExitCode>>;

    /// Asks the active runs to stop, unless they outlive the command. Returns whether they have to be followed.
    fn stop_runs(&mut self) -> bool;
}

//! The arguments of the commands that act on one of a coordinator's runs.

use clap::Args;
use roundhouse_runtime::access::CoordinatorArgs;

use crate::client::CoordinatorConnection;
use crate::client::find::{LastRun, find};
use crate::client::seen::SeenRun;
use crate::console::table::print_json_or;

/// The help of `RUN` in a command that also takes an experiment.
pub(crate) const RUN_OR_EXPERIMENT: &str = "The run: an id, an id prefix, a run directory, or `last`; or an experiment's name, for all of your runs in it";

/// Arguments that select one of a coordinator's runs and the output format.
#[derive(Debug, Args)]
pub struct RunAt {
    /// The run: an id, an id prefix, a run directory, or `last`
    #[arg(value_name = "RUN")]
    pub run: String,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    /// The coordinator.
    #[command(flatten)]
    pub at: CoordinatorArgs,
}

impl RunAt {
    pub(crate) async fn find(&self, last: LastRun) -> anyhow::Result<(CoordinatorConnection, SeenRun)> {
        let client = CoordinatorConnection::new(&self.at.options())?;
        let run = find(&client, &self.run, last).await?;
        Ok((client, run))
    }

    /// Prints a run that a command has just changed, either as JSON or as its id and state.
    pub(crate) fn print(&self, run: &SeenRun) -> anyhow::Result<()> {
        print_json_or(self.json, run, &format!("{} {}\n", run.run, run.as_str()))
    }
}

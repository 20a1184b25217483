//! Lets `pause`, `resume` and `cancel` act on all of the caller's runs in an experiment.

use std::process::ExitCode;

use anyhow::bail;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::shell::shell_word;
use roundhouse_text::quote::quoted;

use super::CoordinatorConnection;
use super::find::{LastRun, candidates, pick};
use super::listing::RunScope;
use super::seen::SeenRun;
use crate::console::exit_code::nothing_to_do;
use crate::console::table::print_json_or;

/// What a user has named.
pub(crate) enum Target<'a> {
    Run(Box<SeenRun>),
    Experiment(OwnExperiment<'a>),
}

/// The caller's runs under one name. Even for an admin, these never include another owner's.
pub(crate) struct OwnExperiment<'a> {
    client: &'a CoordinatorConnection,
    name: &'a str,
}

impl<'a> Target<'a> {
    /// Finds a run, or else an experiment.
    pub(crate) async fn find(client: &'a CoordinatorConnection, name: &'a str) -> anyhow::Result<Self> {
        let list = candidates(client, name).await?;
        let error = match pick(name, &list, LastRun::Own) {
            Ok(run) => return Ok(Self::Run(Box::new(run.clone()))),
            Err(error) => error,
        };
        if list.named(name).is_empty() {
            return Err(error.into());
        }

        let experiment = OwnExperiment { client, name };
        if list.own_named(name).is_empty() {
            let hint = format!(
                "to change another owner's run, give its id, which `{}` shows",
                experiment.command("status")
            );
            bail!(Diagnostic::new(format!("none of the runs in {} is yours", quoted(name))).hint(hint));
        }
        Ok(Self::Experiment(experiment))
    }
}

impl OwnExperiment<'_> {
    /// Applies `change` to the runs that match `needs_change`, and returns their new states.
    pub(crate) async fn change(
        &self,
        needs_change: impl Fn(&SeenRun) -> bool,
        change: impl AsyncFn(&SeenRun) -> anyhow::Result<SeenRun>,
    ) -> anyhow::Result<Vec<SeenRun>> {
        let mut changed: Vec<SeenRun> = Vec::new();

        // The second pass finds a stage that a comparison drew just before it was stopped.
        for _ in 0..2 {
            let mut runs = self.runs().await?;
            // A queued run would otherwise start its calls in the slots that a cancelled one leaves.
            runs.sort_by_key(|run| run.jobs_leased_n > 0);

            for run in runs {
                if needs_change(&run) && changed.iter().all(|other| other.run != run.run) {
                    changed.push(change(&run).await?);
                }
            }
        }
        Ok(changed)
    }

    /// The newest come first, so that a run stops before the one for whose samples it waits.
    pub(crate) async fn runs(&self) -> anyhow::Result<Vec<SeenRun>> {
        Ok(self.client.runs(RunScope::All).await?.own_named(self.name))
    }

    /// Returns the command `verb` for this experiment.
    pub(crate) fn command(&self, verb: &str) -> String {
        self.client.command(&format!("{verb} {}", shell_word(self.name)))
    }

    /// Says that no run needed the command `verb`, and returns the exit code.
    pub(crate) fn nothing_to(&self, verb: &str) -> ExitCode {
        nothing_to_do(format!("you have no run to {verb} in {}", quoted(self.name)))
    }
}

/// Prints the runs that a command has changed, as a JSON list or with a line for each.
pub(crate) fn print_changed(is_json: bool, runs: &[SeenRun]) -> anyhow::Result<()> {
    let lines: String = runs
        .iter()
        .map(|run| format!("{} {}\n", run.run, run.as_str()))
        .collect();
    print_json_or(is_json, &runs, &lines)
}

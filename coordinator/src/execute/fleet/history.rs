//! Reads what earlier commands have done in a fleet's experiment: which runs `--new` has replaced, and what was tried.

use std::collections::BTreeSet;

use anyhow::Context as _;
use roundhouse_proto::{MethodId, RunId};
use roundhouse_results::analysis::tried_methods::TriedMethod;
use roundhouse_results::files::ledger::LEDGER_FILE;
use roundhouse_results::model::run_data::RunData;

use super::planning::{fetch_spec, list_runs};
use crate::client::CoordinatorConnection;
use crate::client::run_files::{fetch_file, fetch_summary};

/// How many of the latest runs are searched for a method's name, outside an experiment.
const SEARCHED_RUNS_MAX: usize = 100;

/// What the specifications of an experiment's runs say, whichever model they have.
#[derive(Default)]
pub(super) struct ExperimentHistory {
    /// The runs that `--new` has replaced. An interrupted command may have named them only in the run of another model.
    pub(super) superseded: BTreeSet<RunId>,
    /// The runs of external methods, the newest first.
    pub(super) methods: Vec<(RunId, MethodId)>,
}

impl ExperimentHistory {
    pub(super) async fn read(client: &CoordinatorConnection, subdirectory: &str) -> anyhow::Result<Self> {
        let list = list_runs(client, subdirectory).await?;

        let mut history = Self::default();
        for run in list.runs.iter().filter(|run| run.run.is_from_digest()) {
            let spec = fetch_spec(client, run).await?;
            history.superseded.extend(spec.superseded);
            history
                .methods
                .extend(spec.session.external.map(|method| (run.run, method.id)));
        }
        Ok(history)
    }

    /// Returns the runs that have any version of the method `name`, the newest first.
    pub(super) fn versions_of(&self, name: &str) -> impl Iterator<Item = &(RunId, MethodId)> {
        self.methods.iter().filter(move |(_, method)| method.name == name)
    }
}

/// Finds the method that the caller has last submitted under `name`, outside an experiment.
pub(super) async fn last_method(
    client: &CoordinatorConnection,
    subdirectory: &str,
    name: &str,
) -> anyhow::Result<Option<MethodId>> {
    let list = list_runs(client, subdirectory).await?;

    for run in list.runs.iter().take(SEARCHED_RUNS_MAX) {
        if let Some(method) = fetch_spec(client, run).await?.session.external
            && method.id.name == name
        {
            return Ok(Some(method.id));
        }
    }
    Ok(None)
}

/// Returns the methods that were tried in `subdirectory`.
pub(super) async fn tried_methods(
    client: &CoordinatorConnection,
    subdirectory: &str,
    superseded: &BTreeSet<RunId>,
) -> anyhow::Result<Vec<TriedMethod>> {
    let list = list_runs(client, subdirectory).await?;

    let mut tried = Vec::new();
    for run in list.runs.iter().filter(|run| run.generated_n > 0) {
        let Some(mut method) = TriedMethod::from_spec(&fetch_spec(client, run).await?) else {
            continue;
        };

        method.is_superseded = superseded.contains(&run.run);

        // A run that is still active has no results yet.
        if let Ok(results) = fetch_results(client, run.run).await {
            method.trace_samples(&results);
        }
        tried.push(method);
    }
    Ok(tried)
}

async fn fetch_results(client: &CoordinatorConnection, run: RunId) -> anyhow::Result<RunData> {
    let summary = fetch_summary(client, run).await?;
    let ledger = fetch_file(client, run, LEDGER_FILE).await?;
    RunData::parse(&summary, &ledger).context("read the results")
}

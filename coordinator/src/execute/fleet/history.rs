//! Reads what earlier commands have done in a fleet's experiment: which runs `--new` has replaced, and what was tried.

use std::collections::BTreeSet;

use anyhow::Context as _;
use roundhouse_proto::RunId;
use roundhouse_results::analysis::tried_methods::TriedMethod;
use roundhouse_results::files::ledger::LEDGER_FILE;
use roundhouse_results::model::run_data::RunData;

use super::planning::{fetch_spec, list_runs};
use crate::client::CoordinatorConnection;
use crate::client::run_files::{fetch_file, fetch_summary};

/// Returns the runs in `subdirectory` that `--new` has replaced. An interrupted command may have named them only in the run
/// of another model, so this reads the settings of every run.
pub(super) async fn superseded(
    client: &CoordinatorConnection,
    subdirectory: &str,
) -> anyhow::Result<BTreeSet<RunId>> {
    let list = list_runs(client, subdirectory).await?;

    let mut superseded = BTreeSet::new();
    for run in list.runs.iter().filter(|run| run.run.is_from_digest()) {
        superseded.extend(fetch_spec(client, run).await?.superseded);
    }
    Ok(superseded)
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

//! Reads what earlier commands have done in a fleet's experiment: which runs `--new` has replaced, and what was tried.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::Context as _;
use roundhouse_proto::{MethodId, RunId};
use roundhouse_results::analysis::tried_methods::TriedMethod;
use roundhouse_results::files::ledger::LEDGER_FILE;
use roundhouse_results::model::run_data::RunData;

use crate::client::CoordinatorConnection;
use crate::client::run_files::{fetch_file, fetch_summary};
use crate::client::seen::SeenRun;
use crate::request::variant_data::VariantData;

/// How many of the latest runs are searched for a method's name, outside an experiment.
const SEARCHED_RUNS_MAX: usize = 100;

/// What the specifications of an experiment's runs say, whichever model they have.
#[derive(Default)]
pub(crate) struct ExperimentHistory {
    /// The runs that `--new` has replaced. An interrupted command may have named them only in the run of another model.
    pub(crate) superseded: BTreeSet<RunId>,
    /// The runs of external methods, the newest first.
    pub(crate) methods: Vec<(RunId, MethodId)>,
    /// The user's files that the runs have read as a variant.
    pub(crate) variant_data: BTreeSet<VariantData>,
}

impl ExperimentHistory {
    pub(crate) async fn read(client: &CoordinatorConnection, subdirectory: &str) -> anyhow::Result<Self> {
        let mut runs = client.own_runs_in(subdirectory).await?.runs;
        runs.retain(|run| run.run.is_from_digest());
        Self::from_runs(client, &runs).await
    }

    /// Reads only the latest runs, since those outside an experiment can be very many.
    pub(crate) async fn read_latest(
        client: &CoordinatorConnection,
        subdirectory: &str,
    ) -> anyhow::Result<Self> {
        let mut runs = client.own_runs_in(subdirectory).await?.runs;
        runs.truncate(SEARCHED_RUNS_MAX);
        Self::from_runs(client, &runs).await
    }

    async fn from_runs(client: &CoordinatorConnection, runs: &[SeenRun]) -> anyhow::Result<Self> {
        let mut history = Self::default();
        for run in runs {
            let spec = client.spec_of(run).await?;
            history.superseded.extend(spec.superseded);
            history
                .variant_data
                .extend(VariantData::from_data_set(&spec.data_set));
            history
                .methods
                .extend(spec.session.external.map(|method| (run.run, method.id)));
        }
        Ok(history)
    }

    /// Finds the method that was last submitted under `name`.
    pub(crate) async fn last_method(
        &self,
        client: &CoordinatorConnection,
        name: &str,
    ) -> anyhow::Result<Option<MethodId>> {
        let mut latest = None;
        for (run, method) in self.versions_of(name) {
            let inspection = client.inspect(*run).await?;
            latest = latest.max(Some((inspection.submitted_unix_us, method)));
        }
        Ok(latest.map(|(_, method)| method.clone()))
    }

    /// Returns the runs that have any version of the method `name`, the newest first.
    pub(crate) fn versions_of(&self, name: &str) -> impl Iterator<Item = &(RunId, MethodId)> {
        self.methods.iter().filter(move |(_, method)| method.name == name)
    }
}

/// Returns the methods that were tried in `subdirectory`.
pub(crate) async fn tried_methods(
    client: &CoordinatorConnection,
    subdirectory: &str,
    superseded: &BTreeSet<RunId>,
) -> anyhow::Result<Vec<Arc<TriedMethod>>> {
    let list = client.own_runs_in(subdirectory).await?;

    let mut tried = Vec::new();
    for run in list.runs.iter().filter(|run| run.generated_n > 0) {
        let Some(mut method) = TriedMethod::from_spec(&client.spec_of(run).await?) else {
            continue;
        };

        method.is_superseded = superseded.contains(&run.run);

        // A run that is still active has no results yet.
        if let Ok(results) = fetch_results(client, run.run).await {
            method.trace_samples(&results);
        }
        tried.push(Arc::new(method));
    }
    Ok(tried)
}

async fn fetch_results(client: &CoordinatorConnection, run: RunId) -> anyhow::Result<RunData> {
    let summary = fetch_summary(client, run).await?;
    let ledger = fetch_file(client, run, LEDGER_FILE).await?;
    RunData::parse(&summary, &ledger).context("read the results")
}

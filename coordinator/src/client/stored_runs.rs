//! Reads the runs that a coordinator has stored: those under one name, and the status and specification of each.

use anyhow::Context as _;
use roundhouse_core::run::RunSpec;
use roundhouse_proto::RunId;
use roundhouse_server::rpc::SPEC_BYTES_MAX;
use roundhouse_text::run_id::brief;
use serde::Serialize;

use super::CoordinatorConnection;
use super::download::download;
use super::listing::RunScope;
use super::seen::{RunList, SeenRun};

/// A run that a command has submitted or found again. This is also the output of `--json`.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct SubmitOutput {
    /// The run's id.
    pub(crate) run: RunId,
    /// The run directory, as reported by the coordinator.
    pub(crate) dir: String,
    /// Whether the run had already been submitted.
    pub(crate) repeated: bool,
}

impl CoordinatorConnection {
    /// Returns the status of a run that must exist.
    pub(crate) async fn existing_run(&self, id: RunId) -> anyhow::Result<SeenRun> {
        self.run(id)
            .await?
            .with_context(|| format!("the coordinator no longer has run {id}"))
    }

    /// Lists the caller's runs in `subdirectory`, and all damaged ones.
    pub(crate) async fn own_runs_in(&self, subdirectory: &str) -> anyhow::Result<RunList> {
        let mut list = self.runs(RunScope::All).await?;
        let caller = list.caller.as_ref();

        list.runs.retain(|run| {
            run.subdirectory.as_deref() == Some(subdirectory)
                && caller.is_none_or(|caller| caller.continues(run.owner.as_ref()))
        });
        Ok(list)
    }

    /// Downloads a run's specification.
    pub(crate) async fn spec_of(&self, run: &SeenRun) -> anyhow::Result<RunSpec> {
        let reading = || format!("read the settings of run {}", brief(run.run));
        let text = download(self, run.spec, SPEC_BYTES_MAX)
            .await
            .with_context(reading)?;

        let mut spec = RunSpec::from_stored(&text).with_context(reading)?;
        spec.session.reasoning_max_tokens = run.reasoning_max_tokens;
        Ok(spec)
    }
}

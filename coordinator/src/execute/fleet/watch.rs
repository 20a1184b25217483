//! Shows submitted runs to a waiting client.
//!
//! This module takes the status and the events of runs. It gives the screen and the exit code. It never plans a run.

pub(super) mod comparison;
pub(super) mod run;

use std::fs;
use std::path::PathBuf;

use anyhow::Context as _;
use roundhouse_core::run::{LaterStage, RunSpec};
use roundhouse_proto::RunId;
use roundhouse_results::files::ledger::LEDGER_FILE;
use roundhouse_results::files::stage::STAGE_FILE;
use roundhouse_results::files::summary::SUMMARY_FILE;
use roundhouse_text::run_id::brief;
use tempfile::TempDir;

use self::run::FollowedRun;
use super::plan::PlannedFleetRun;
use crate::client::CoordinatorConnection;
use crate::client::run_files::fetch_file;
use crate::console::messages::routine;
use crate::console::{TitleMethod, print_header};
use crate::plan::Action;
use crate::request::{FleetRequest, RunPurpose};

/// Follows the runs of an experiment, and downloads their results.
pub(crate) struct ExperimentFollower<'a> {
    client: &'a CoordinatorConnection,
    request: &'a FleetRequest,
    baselines: Vec<RunId>,
    downloads: TempDir,
}

impl<'a> ExperimentFollower<'a> {
    pub(super) fn new(
        client: &'a CoordinatorConnection,
        request: &'a FleetRequest,
        runs: &[PlannedFleetRun],
    ) -> anyhow::Result<Self> {
        let baselines = runs
            .iter()
            .filter(|run| run.request.options.is_baseline())
            .map(|run| run.setup.built.spec.run)
            .collect();
        let downloads = tempfile::tempdir().context("create a temporary directory")?;
        Ok(Self {
            client,
            request,
            baselines,
            downloads,
        })
    }

    /// Returns the directory into which the results of `run` are downloaded.
    pub(super) fn results_dir(&self, run: RunId) -> PathBuf {
        self.downloads.path().join(brief(run))
    }

    /// Follows a run, and saves what the table and the conclusion need of it.
    pub(super) async fn follow_and_download(&self, spec: &RunSpec) -> anyhow::Result<FollowedRun> {
        let purpose = if self.baselines.contains(&spec.run) {
            RunPurpose::Baseline
        } else {
            RunPurpose::Measured
        };

        let followed = run::follow(self.client, self.request, spec, purpose).await?;
        if let Some(end) = &followed.end {
            self.download(spec.run, &end.summary, spec.stage).await?;
        }
        Ok(followed)
    }

    /// Saves a run's `summary`, with whatever else a conclusion needs.
    async fn download(&self, run: RunId, summary: &[u8], stage: Option<LaterStage>) -> anyhow::Result<()> {
        let dir = self.results_dir(run);
        let save = |name: &str, content: &[u8]| {
            fs::create_dir_all(&dir)
                .and_then(|()| fs::write(dir.join(name), content))
                .with_context(|| format!("save {name} for the table"))
        };

        save(SUMMARY_FILE, summary)?;
        if self.request.is_comparison() {
            let ledger = fetch_file(self.client, run, LEDGER_FILE).await;
            save(LEDGER_FILE, &ledger.context("fetch the ledger")?)?;
        }
        if let Some(stage) = &stage {
            save(STAGE_FILE, &serde_json::to_vec(stage)?)?;
        }
        Ok(())
    }
}

/// Prints what precedes the progress of a planned run.
pub(super) fn introduce(run: &PlannedFleetRun) {
    if matches!(run.step.action, Action::Finished) {
        routine(format!(
            "nothing to do: run {} is already complete",
            run.step.run.name
        ));
    }

    let spec = &run.setup.built.spec;
    print_header(spec.lang, spec.data_set.title(), TitleMethod::Own(&spec.session));
}

//! One run of an experiment with everything that it needs, so that any thread can perform it.

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use roundhouse_storage::data_dir::STATE_DIR;
use roundhouse_worker::llm::served::ServedModel;

use crate::console::messages::{hint, warning};
use crate::execute::local::perform::perform;
use crate::execute::local::run::{ExperimentPart, LocalRun};
use crate::request::machine::Machine;
use crate::request::{Approval, RunRequest};
use crate::spec::model_servers::ModelServers;

/// A run that is about to be started or resumed.
pub(super) struct RunTask {
    pub(super) request: RunRequest<Machine>,
    pub(super) part: ExperimentPart,
    pub(super) server: Option<Arc<ServedModel>>,
    /// The directory of the run whose answers it has or takes.
    pub(super) answering_dir: PathBuf,
    /// Whether the server has reported the weights that have answered that run at another address.
    pub(super) has_only_moved: bool,
}

impl RunTask {
    /// Follows the run until it stops, and returns its exit code.
    pub(super) fn perform(self) -> anyhow::Result<ExitCode> {
        if self.server.is_none() && !self.has_only_moved {
            self.warn_of_other_servers()?;
        }

        perform(LocalRun {
            request: &self.request,
            approval: Approval::Given,
            server: self.server.as_deref(),
            part: Some(&self.part),
        })
    }

    fn warn_of_other_servers(&self) -> anyhow::Result<()> {
        let stored = ModelServers::read(&self.answering_dir.join(STATE_DIR))?;
        let current = self.part.servers.flags();

        if let Some(before) = stored.as_ref().map(ModelServers::flags)
            && before != current
        {
            warning!(
                "the run `{}` was made with{before}, and the experiment now has{current}",
                self.part.run.name
            );
            hint!("if that is a different model, give it a different name, so that it gets its own run");
        }
        Ok(())
    }
}

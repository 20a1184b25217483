//! Points to stored work that a fleet's planner cannot use by itself. A failed request only leaves the advice out.

use std::collections::BTreeSet;
use std::path::Path;

use roundhouse_core::views::status::RunState;
use roundhouse_proto::amounts::counted;
use roundhouse_proto::shell::{shell_path, shell_word};
use roundhouse_results::model::summary::SummaryDocument;
use roundhouse_runtime::log::MessageKind;
use roundhouse_storage::data_dir::STATE_DIR;

use super::{PlannedFleetRun, RunPreparer};
use crate::client::listing::RunScope;
use crate::client::run_files::fetch_summary;
use crate::messages::list::MessageList;
use crate::plan::directory::ends_with_id;
use crate::plan::{Action, Step, neighbours, renewal};
use crate::request::{DEFAULT_OUTPUT_DIR, Fleet, RunRequest};

impl RunPreparer<'_> {
    pub(super) async fn advise(&self, run: &RunRequest<Fleet>, step: &Step, messages: &mut MessageList) {
        let name = &self.request.subdirectory;
        let is_new_experiment = self.request.is_experiment && self.planner.stored().is_empty();
        if is_new_experiment
            && neighbours::may_help(name, self.request.reuse, step)
            && let Ok(Some(neighbour)) = self.neighbour_with(step).await
        {
            neighbours::point_to(&neighbour, messages);
        }

        if !self.request.is_experiment
            && !name.is_empty()
            && step.unpaid_count() > 0
            && let Ok(list) = self.client.own_runs_in(name).await
            && list.runs.iter().any(|run| run.experiment.is_some())
        {
            messages.notice(format!(
                "this run does not share the budget of the experiment `{name}`"
            ));
            messages.hint("to make it a part of that experiment, submit it with `--config`");
        }

        if matches!(step.action, Action::Finished) && self.lacked_libraries(step).await.unwrap_or(false) {
            self.suggest_judging(run, &step.run.name, messages);
        }
    }

    /// Says so if the command pays for samples although this machine has a local experiment of the same name.
    pub(super) fn note_local_runs(&self, runs: &[PlannedFleetRun], messages: &mut MessageList) {
        let name = &self.request.subdirectory;
        let pays = |run: &PlannedFleetRun| {
            run.step.is_new() && neighbours::may_help(name, self.request.reuse, &run.step)
        };
        if name.is_empty() || !runs.iter().any(pays) {
            return;
        }

        let dir = Path::new(DEFAULT_OUTPUT_DIR).join(name);
        let entries = dir.read_dir().into_iter().flatten().flatten();
        let local_count = entries
            .filter(|entry| ends_with_id(&entry.file_name().to_string_lossy()))
            .filter(|entry| entry.path().join(STATE_DIR).is_dir())
            .count();
        if local_count > 0 {
            messages.notice(format!(
                "a cluster cannot reuse the {} in `{}`, so it draws its own samples, and counts only its own runs",
                counted(local_count, "local run"),
                dir.display()
            ));
            messages.hint("to continue the local experiment instead, use `coordinator run`");
        }
    }

    /// Returns the name of another experiment of the caller's that has finished the run of `step`.
    async fn neighbour_with(&self, step: &Step) -> anyhow::Result<Option<String>> {
        let list = self.client.runs(RunScope::All).await?;
        let is_own = |owner| list.caller.as_ref().is_none_or(|caller| caller.continues(owner));
        let finished = list
            .runs
            .iter()
            .filter(|run| run.state == RunState::Complete && is_own(run.owner.as_ref()));

        let mut seen = BTreeSet::new();
        let names = finished.filter_map(|run| Some(&run.experiment.as_ref()?.name));
        for name in names
            .filter(|name| seen.insert(*name))
            .take(neighbours::SEARCHED_MAX)
        {
            let id = renewal::fleet_run_id(&step.run, name, &BTreeSet::new());
            if self
                .client
                .resolve(id)
                .await?
                .known
                .is_some_and(|run| run.state == RunState::Complete)
            {
                return Ok(Some(name.clone()));
            }
        }
        Ok(None)
    }

    /// A single sample may have made up its library.
    async fn lacked_libraries(&self, step: &Step) -> anyhow::Result<bool> {
        let summary = fetch_summary(self.client, step.run.id).await?;
        Ok(SummaryDocument::read(&*summary)?
            .figures()
            .figures
            .failures
            .failed_imports
            > 1)
    }

    /// The planner does not know which libraries the judges have now.
    fn suggest_judging(&self, run: &RunRequest<Fleet>, name: &str, messages: &mut MessageList) {
        let mut evaluate = "evaluate".to_owned();
        if let Some(benchmark) = &run.options.benchmark {
            evaluate += &format!(" --benchmark {}", shell_word(benchmark));
        }
        for file in &run.options.problems {
            evaluate += &format!(" --problems {}", shell_path(file));
        }
        evaluate += &format!(
            " --samples \"$({})\" --partial --no-cache",
            self.client.command(&format!("fetch {name}"))
        );

        messages.notice(format!(
            "run {name} keeps its failed imports, even if the judges have those libraries by now"
        ));
        messages.set_kind(MessageKind::Topic("kept imports".to_owned()));
        messages.hint(format!(
            "to judge its answers again without a call, restart those workers and run `{}`",
            self.client.command(&evaluate)
        ));
    }
}

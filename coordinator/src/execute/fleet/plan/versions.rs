//! Finds out which version of an external method the workers have, and writes that into its run.

use roundhouse_core::run::method_version::MethodVersion;
use roundhouse_proto::check::CheckQuestion;
use roundhouse_proto::{MethodSelector, RunId};
use roundhouse_worker::external::InstalledMethod;

use super::history::ExperimentHistory;
use super::method_copies;
use super::method_offers::{self, MethodOffers};
use super::{FleetSetup, RunPreparer};
use crate::messages::list::MessageList;
use crate::plan::copies::MethodCopies;
use crate::plan::{KnownMethod, KnownRun, Step, WantedRun, reasons};
use crate::request::method::{MethodChoice, MethodOptions};

/// The version of a method that a wanted run has.
pub(super) struct FoundVersion {
    method: KnownMethod,
    copies: MethodCopies,
    /// The client's own copy, if the command names a path.
    own: Option<InstalledMethod>,
    /// The names of the runs whose replies it may get.
    reply_sources: Vec<String>,
}

impl RunPreparer<'_> {
    /// Replaces a name that is not built in with the workers' method, or else with the one that was last submitted.
    pub(super) async fn resolve_method(
        &mut self,
        options: &mut MethodOptions,
        messages: &mut MessageList,
    ) -> anyhow::Result<()> {
        let name = match &options.choice {
            Some(MethodChoice::Unknown(name)) => name,
            Some(MethodChoice::File(own)) => {
                self.offers().await?.warn_of_other_main_file(&own.id, messages);
                return Ok(());
            }
            Some(MethodChoice::BuiltIn(_) | MethodChoice::OfWorkers(_)) | None => return Ok(()),
        };

        let found = match self.offers().await?.find(name)? {
            Some(offered) => Some(offered),
            None if self.request.is_experiment => self.history.last_method(self.client, name).await?,
            None => {
                let history = ExperimentHistory::read_latest(self.client, &self.request.subdirectory).await?;
                history.last_method(self.client, name).await?
            }
        };

        let found = found.ok_or_else(|| method_offers::unknown(options, name))?;
        options.choice = Some(MethodChoice::OfWorkers(found));
        Ok(())
    }

    /// Compares the stored runs of an external method with the workers' files, and numbers the version of `wanted`.
    /// Returns `None` for a built-in method.
    pub(super) async fn find_version(
        &mut self,
        wanted: &mut WantedRun,
        options: &MethodOptions,
    ) -> anyhow::Result<Option<FoundVersion>> {
        let Some(method) = &wanted.run.method else {
            return Ok(None);
        };

        let fleet = &mut self.planner;
        let versions = fleet.stored.versions_of(&wanted.run);
        let selector = MethodSelector {
            id: &method.id,
            is_named: options.file().is_none(),
        };
        let copies = method_copies::gather(self.client, selector, &versions).await?;
        copies.mark(versions);

        let mut reply_sources =
            fleet
                .planner
                .place_among_versions(wanted, &fleet.stored, self.started_unix_us);
        // As with `run`, a single run gets replies only if it has a `--name`.
        if self.request.subdirectory.is_empty() || !copies.is_checked() {
            reply_sources.clear();
        }

        Ok(wanted.run.method.clone().map(|method| FoundVersion {
            method,
            copies,
            own: options.file().cloned(),
            reply_sources,
        }))
    }

    /// Gives the run of `step` its version, and says what was compared. Returns the names of the runs whose replies it gets.
    pub(super) fn apply_version(
        &self,
        version: &FoundVersion,
        step: &Step,
        setup: &mut FleetSetup,
        messages: &mut MessageList,
    ) -> anyhow::Result<Vec<String>> {
        let FoundVersion {
            method, copies, own, ..
        } = version;
        method_copies::review(copies, &method.id, step, messages)?;
        setup.outdated = self.outdated_runs(version, &step.run);

        if !copies.workers.is_empty() {
            self.planner
                .explain_method(step, copies.checked_count(step.answering_run().id), messages);
        }
        if let Some(stored) = copies.runs.get(&step.answering_run().id) {
            reasons::note_uncompared_files(step, &stored.inspection.own_files, messages);
        }
        if step.unpaid_count() > 0 {
            reasons::note_possible_caches(&copies.own_files, messages);
        }
        if let Some(own) = own
            && let Some(files) = method_copies::own_differences(own, &copies.current_files())
        {
            messages.warning(format!(
                "the workers run their own copy of the method, which differs from yours in {files}"
            ));
        }

        let reply_sources = self.usable_reply_sources(version.reply_sources.clone(), step, messages);
        reasons::note_earlier_replies(step, &reply_sources, messages);

        // Without a worker the snapshot is empty, and must not replace that of a stored run.
        if copies.is_checked() {
            setup.checked_source = copies.source_ticket;
        }
        let source_ticket = if step.is_new() {
            copies.source_ticket
        } else {
            setup.checked_source
        };
        setup.built.spec.method_version = Some(MethodVersion {
            number: method.number,
            is_named: own.is_none(),
            renewed_unix_us: method.renewed_unix_us,
            reply_sources: self.planner.ids_of(&reply_sources),
            source_ticket,
            ..MethodVersion::default()
        });
        Ok(reply_sources)
    }

    /// Returns the workers' methods. They hash their main files once for each command.
    async fn offers(&mut self) -> anyhow::Result<&MethodOffers> {
        if let Some(offers) = self.offers.take() {
            return Ok(self.offers.insert(offers));
        }

        self.client.hash_on_workers(CheckQuestion::Methods, &[]).await?;
        Ok(self.offers.insert(MethodOffers::read(self.client).await?))
    }

    fn usable_reply_sources(
        &self,
        mut names: Vec<String>,
        step: &Step,
        messages: &mut MessageList,
    ) -> Vec<String> {
        if !step.is_new() || step.unpaid_count() == 0 {
            return Vec::new();
        }
        names.retain(|name| step.sources().iter().all(|source| source.name != *name));

        let is_stored = |name: &String| {
            self.planner
                .stored()
                .iter()
                .any(|stored| stored.run.name == *name)
        };
        if !self.has_driver && !names.iter().all(is_stored) {
            messages
                .notice("without `--wait`, the variants of a method start together, and so share no replies");
            names.retain(is_stored);
        }
        names
    }

    /// Returns the stored runs that would go on with other files than they began with, or could not go on.
    fn outdated_runs(&self, version: &FoundVersion, wanted: &KnownRun) -> Vec<RunId> {
        let Some(offers) = &self.offers else {
            return Vec::new();
        };
        if !version.copies.is_checked() {
            return Vec::new();
        }

        let is_outdated = |run: &KnownRun| match &run.method {
            Some(_) if run.has_main_file_of(wanted) => !version.copies.edited_files(run.id).is_empty(),
            // A path may choose one of several versions, whose worker has yet to join.
            Some(method) if !method.is_named && !version.copies.has_begun(run.id) => false,
            Some(method) => !offers.contains(MethodSelector {
                id: &method.id,
                is_named: method.is_named,
            }),
            None => false,
        };

        let runs = self.planner.stored().iter().map(|stored| &stored.run);
        runs.filter(|run| run.has_method_of(wanted) && is_outdated(run))
            .map(|run| run.id)
            .collect()
    }
}

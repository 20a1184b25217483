//! Describes a coordinator's runs to the planner, and writes its steps into the runs that are submitted.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_core::run::RunSpec;
use roundhouse_core::views::status::RunState;
use roundhouse_proto::RunId;
use roundhouse_text::line::{NAME_CHARS_MAX, one_line};
use roundhouse_text::run_id::brief;

use super::built_run::BuiltRun;
use super::overtaken::{Overtaking, find_overtakings};
use crate::client::CoordinatorConnection;
use crate::client::seen::SeenRun;
use crate::messages::list::MessageList;
use crate::plan::older_releases::OlderRuns;
use crate::plan::older_releases::packages::InheritanceScope;
use crate::plan::older_releases::protocol;
use crate::plan::{
    Action, KnownRun, Planner, Reason, ReuseScope, RunProgress, Step, StoredRun, StoredRuns, WantedRun,
    reasons, renewal,
};
use crate::request::{Reuse, RunPurpose};

/// The planner, with the caller's runs in one subdirectory. Those that a plain `submit --new` has started are left out.
#[derive(Default)]
pub(crate) struct FleetPlanner {
    /// The subdirectory, from which the ids of new runs are derived. Without it, they keep their random ids.
    subdirectory: Option<String>,
    pub(super) stored: StoredRuns,
    /// The listed runs that are not in `stored` yet. `None` until the coordinator has been asked.
    unread: Option<Vec<SeenRun>>,
    /// The ids of all listed runs.
    pub(super) listed: BTreeSet<RunId>,
    /// The ids of the runs that `--new` has replaced, even if they have been deleted since.
    superseded: BTreeSet<RunId>,
    /// The ids of the overtaken runs that a new run may replace.
    overtaken: BTreeSet<RunId>,
    reuse: Reuse,
    combines_samples: bool,
    /// The runs whose settings cannot be read.
    damaged: Vec<RunId>,
    pub(super) planner: Planner,
}

impl FleetPlanner {
    pub(crate) fn new(subdirectory: &str, damaged: Vec<RunId>) -> Self {
        Self {
            subdirectory: Some(subdirectory.to_owned()),
            damaged,
            ..Self::default()
        }
    }

    /// Creates a planner whose runs use no stored run, and which no later command finds.
    pub(super) fn for_separate_runs() -> Self {
        Self::default()
    }

    /// Lets the runs under one name take single samples from each other.
    pub(super) fn combine_samples(&mut self) {
        self.planner = Planner::new(ReuseScope::Samples);
        self.combines_samples = true;
    }

    /// Says which runs of the experiment `--new` has replaced so far, and whether this command replaces more.
    pub(super) fn continue_experiment(&mut self, superseded: BTreeSet<RunId>, reuse: Reuse) {
        self.superseded = superseded;
        self.reuse = reuse;
    }

    /// Adds the runs that may be related to `wanted`, and the `versions` of its method, unless it has them already.
    pub(crate) async fn fetch(
        &mut self,
        client: &CoordinatorConnection,
        wanted: &RunSpec,
        versions: &[RunId],
    ) -> anyhow::Result<()> {
        let Some(subdirectory) = &self.subdirectory else {
            return Ok(());
        };
        if self.unread.is_none() {
            let mut list = client.own_runs_in(subdirectory).await?;
            list.runs.retain(|run| run.run.is_from_digest());
            list.runs
                .sort_by_key(|run| (run.owner != list.caller, run.started_unix_s));

            self.damaged = list.damaged.iter().map(|damaged| damaged.run).collect();
            self.listed = list.runs.iter().map(|run| run.run).collect();
            self.unread = Some(list.runs);
        }

        let unread = self.unread.get_or_insert_default();
        // An experiment compares itself with runs of other sizes, even if it cannot take their samples.
        let is_experiment = wanted.calls.budget_group.is_some();
        let resembles = |run: &SeenRun| {
            let has_useful_size =
                is_experiment || self.combines_samples || run.problems_n == wanted.problems.len() as u64;
            has_useful_size && run.model == one_line(&wanted.session.model, NAME_CHARS_MAX)
        };
        let related: Vec<SeenRun> = unread
            .extract_if(.., |run| resembles(run) || versions.contains(&run.run))
            .collect();

        for Overtaking { run, by } in find_overtakings(client, &related).await? {
            // A repeated command must not undo the pause of a whole experiment.
            if !(run.is_paused_by_user() && by.is_paused_by_user()) {
                self.overtaken.insert(run.run);
            }
        }
        for run in &related {
            self.read_run(client, run).await?;
        }

        // A new model takes the version of the extraction from the experiment's other runs.
        while is_experiment
            && self
                .stored()
                .iter()
                .all(|stored| stored.run.extraction_version.is_none())
            && let Some(run) = self.unread.as_mut().and_then(Vec::pop)
        {
            self.read_run(client, &run).await?;
        }
        if is_experiment {
            self.read_first_run_on(client, &wanted.data_set.name).await?;
        }
        Ok(())
    }

    /// Adds the first run on a data set, unless one is stored already. A new model compares outputs like that run.
    async fn read_first_run_on(&mut self, client: &CoordinatorConnection, title: &str) -> anyhow::Result<()> {
        if self.stored().iter().any(|stored| stored.run.title == title) {
            return Ok(());
        }

        let unread = self.unread.get_or_insert_default();
        let listed_title = one_line(title, NAME_CHARS_MAX);
        let Some(index) = unread.iter().position(|run| run.data_set == listed_title) else {
            return Ok(());
        };

        let run = unread.remove(index);
        self.read_run(client, &run).await
    }

    async fn read_run(&mut self, client: &CoordinatorConnection, run: &SeenRun) -> anyhow::Result<()> {
        let progress = RunProgress {
            answers: run.answer_count(),
            is_complete: run.state == RunState::Complete,
            is_active: run.state == RunState::Active,
            is_overtaken: self.overtaken.contains(&run.run),
            ..RunProgress::default()
        };
        let mut spec = client.spec_of(run).await?;
        // `coordinator priority` may have changed it.
        spec.priority = run.priority;

        self.add_stored(&spec, progress);
        Ok(())
    }

    pub(crate) fn add_stored(&mut self, spec: &RunSpec, progress: RunProgress) {
        self.stored.runs.push(StoredRun {
            run: KnownRun::new(&brief(spec.run), spec),
            progress: Some(progress),
        });

        self.superseded.extend(&spec.superseded);
        let replaced = self
            .stored
            .runs
            .extract_if(.., |stored| self.superseded.contains(&stored.run.id));
        self.stored.replaced.extend(replaced.map(|stored| stored.run));
    }

    /// Plans the next run without asking the workers, and gives it the id and the source of its step. `again` tells the
    /// user how to start a new run.
    pub(crate) fn add(
        &mut self,
        built: &mut BuiltRun,
        purpose: RunPurpose,
        again: &str,
        messages: &mut MessageList,
    ) -> anyhow::Result<Step> {
        let mut wanted = self.describe(built, purpose, again, messages);
        self.identify(&mut wanted);
        let step = self.choose(&mut built.spec, wanted, again, messages)?;

        self.explain_method(&step, 0, messages);
        Ok(step)
    }

    /// Describes the next run to the planner.
    pub(super) fn describe(
        &self,
        built: &mut BuiltRun,
        purpose: RunPurpose,
        again: &str,
        messages: &mut MessageList,
    ) -> WantedRun {
        let spec = &mut built.spec;
        self.older_runs(spec, purpose).fit(spec, again, messages);

        let mut wanted = WantedRun::new(spec, built.earlier.as_ref(), purpose);
        wanted.is_renewed = self.reuse == Reuse::Nothing;
        wanted
    }

    /// Gives `wanted` its id, which depends on the runs that it replaces.
    pub(super) fn identify(&mut self, wanted: &mut WantedRun) {
        self.planner.renew(wanted, &mut self.stored);
        self.superseded
            .extend(self.stored.replaced.iter().map(|run| run.id));

        if let Some(subdirectory) = &self.subdirectory {
            wanted.run.id = renewal::fleet_run_id(&wanted.run, subdirectory, &self.superseded);
        }
        wanted.run.name = brief(wanted.run.id);
    }

    /// Chooses the step for `wanted`, which has its id, and writes it into `spec`.
    pub(super) fn choose(
        &mut self,
        spec: &mut RunSpec,
        wanted: WantedRun,
        again: &str,
        messages: &mut MessageList,
    ) -> anyhow::Result<Step> {
        let step = self.planner.add(&wanted, &self.stored.runs)?;
        // A retry of failed problems is meant to ask the model again, so that needs no explanation.
        let may_surprise = wanted.is_paid && spec.parent.is_none();
        if may_surprise || !matches!(step.action, Action::Ask) {
            self.explain(&wanted, &step, again, messages);
        }

        if let Some(earlier) = wanted.into_earlier_spec(&step.run) {
            *spec = earlier;
        }
        spec.run = step.run.id;
        spec.superseded.clone_from(&self.superseded);
        spec.set_sources(step.run.sources.clone());
        for source in step.sources() {
            source.pass_prices_to(spec, step.judged_source().is_some());
        }
        Ok(step)
    }

    /// Says why `step` takes stored samples for those of today's method, of which `file_count` other files were compared.
    pub(super) fn explain_method(&self, step: &Step, file_count: usize, messages: &mut MessageList) {
        if let Some(stored) = step.answering_run().find_in(self.stored())
            && let Some(method) = &stored.run.method
        {
            reasons::explain_method(step, file_count, &method.files, messages);
        }
    }

    /// Reads who has answered the stored runs that match `is_needed`.
    pub(super) async fn read_answerers(
        &mut self,
        client: &CoordinatorConnection,
        is_needed: impl Fn(&KnownRun) -> bool,
    ) -> anyhow::Result<()> {
        for stored in self
            .stored
            .runs
            .iter_mut()
            .filter(|stored| is_needed(&stored.run))
        {
            if let Some(progress) = &mut stored.progress {
                progress.answerers = client.inspect(stored.run.id).await?.answerers;
            }
        }
        Ok(())
    }

    /// Returns the ids of the stored or planned runs with these names.
    pub(super) fn ids_of(&self, names: &[String]) -> Vec<RunId> {
        let find = |name: &String| self.planner.all_runs(self.stored()).find(|run| run.name == *name);
        names.iter().filter_map(find).map(|run| run.id).collect()
    }

    pub(crate) fn stored(&self) -> &[StoredRun] {
        &self.stored.runs
    }

    pub(super) fn superseded(&self) -> &BTreeSet<RunId> {
        &self.superseded
    }

    /// Returns the stored runs, for fitting `wanted` to those of older releases.
    pub(super) fn older_runs(&self, wanted: &RunSpec, purpose: RunPurpose) -> OlderRuns<'_> {
        OlderRuns {
            stored: self.stored(),
            replaced: &self.stored.replaced,
            read_blob: &|_, _| None,
            scope: match wanted.calls.budget_group {
                Some(_) => InheritanceScope::Experiment,
                None if self.combines_samples => InheritanceScope::Name,
                None => InheritanceScope::SameRun,
            },
            reuse: self.reuse,
            purpose,
        }
    }

    pub(super) fn baselines(&self) -> &BTreeMap<usize, BTreeSet<usize>> {
        self.planner.baselines()
    }

    fn explain(&self, wanted: &WantedRun, step: &Step, again: &str, messages: &mut MessageList) {
        let is_repeated = |run: &&KnownRun| wanted.repeats(run) && run.edited_files().is_none();
        let replaced = self.stored.replaced.iter().rfind(is_repeated);
        reasons::explain(wanted, step, replaced.map(|run| run.name.as_str()), messages);
        renewal::note_kept_baseline(wanted, step, self.stored(), messages);
        if let Reason::EarlierProtocol { changes, .. } = &step.reason {
            protocol::warn(&[(&step.run.name, changes)], again, messages);
        }

        if matches!(step.action, Action::Ask) && !wanted.is_renewed {
            for run in self.damaged.iter().filter(|run| run.is_from_digest()) {
                messages.warning(format!(
                    "run {} is damaged; if it has these answers, cancel the new run and repair that one",
                    brief(*run)
                ));
            }
        }
    }
}

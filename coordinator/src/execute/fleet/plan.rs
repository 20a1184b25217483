//! Plans the runs of a request on a fleet.
//!
//! This module takes a request, the stored runs and the workers' checks. It gives the runs to store, and says which
//! stored runs are overtaken. It never starts paid work, and never changes a stored run.

mod advice;
pub mod built_run;
pub(super) mod history;
pub(super) mod method_copies;
mod method_offers;
pub(crate) mod overtaken;
pub mod planner;
pub(super) mod stages;
mod versions;
mod weights;

use std::collections::BTreeSet;

use roundhouse_core::run::RunSpec;
use roundhouse_proto::{Digest, Role, RunId};
use roundhouse_server::driver::stamp;
use roundhouse_text::run_id::brief;
use uuid::Uuid;

use self::built_run::BuiltRun;
use self::history::ExperimentHistory;
use self::method_offers::MethodOffers;
use self::planner::FleetPlanner;
use super::model_check::{WaitPolicy, check_reasoning, current_models};
use crate::client::seen::SeenWorkerState;
use crate::client::stored_runs::SubmitOutput;
use crate::client::{CoordinatorConnection, wait_for};
use crate::console::messages::printing;
use crate::console::{TitleMethod, print_header};
use crate::data::problem_cache::ProblemCache;
use crate::execute::planned::{CommandPlan, PlannedRun, estimate, plan_with_baselines};
use crate::execute::unused::{RunFacts, UnusedFlags, Way};
use crate::messages::list::MessageList;
use crate::plan::WantedRun;
use crate::plan::older_releases::defaults::DefaultsChoice;
use crate::plan::renewal::CurrentModel;
use crate::plan::token_limit::ComparisonLimits;
use crate::request::{Fleet, FleetOutput, FleetRequest, Reuse, RunPurpose, RunRequest};
use crate::spec::announcement;
use crate::spec::presets;

/// The planned runs of a command.
pub(crate) type FleetPlan = CommandPlan<Fleet, FleetSetup>;

/// A run with its step, and with everything that is uploaded for it.
pub(crate) type PlannedFleetRun = PlannedRun<Fleet, FleetSetup>;

/// What a fleet's run needs besides its request and its step.
pub(crate) struct FleetSetup {
    pub(super) built: BuiltRun,
    /// The stored runs whose version of the method the workers no longer have.
    pub(super) outdated: Vec<RunId>,
    /// Whether the run replaces stored ones because other weights have answered them.
    pub(super) has_new_weights: bool,
    /// Stands for the source that the workers have now, if any of them has reported its files.
    pub(super) checked_source: Option<Digest>,
    /// The coordinator's answer, once the run is submitted.
    pub(super) submitted: Option<SubmitOutput>,
}

impl FleetSetup {
    pub(super) fn new(built: BuiltRun) -> Self {
        Self {
            built,
            outdated: Vec::new(),
            has_new_weights: false,
            checked_source: None,
            submitted: None,
        }
    }
}

/// Prepares the runs of one request, in order.
pub(super) struct RunPreparer<'a> {
    client: &'a CoordinatorConnection,
    request: &'a FleetRequest,
    cache: &'a ProblemCache,
    planner: FleetPlanner,
    history: ExperimentHistory,
    /// `None` until a run has an external method.
    offers: Option<MethodOffers>,
    started_unix_us: i64,
    /// Whether a driver starts each run at its time, in this process or in the coordinator.
    has_driver: bool,
    /// How many sessions an estimate expects to be active at a time.
    generation_slots: u32,
    unused: UnusedFlags,
    limits: ComparisonLimits,
}

impl<'a> RunPreparer<'a> {
    pub(super) async fn new(
        client: &'a CoordinatorConnection,
        request: &'a FleetRequest,
        cache: &'a ProblemCache,
    ) -> anyhow::Result<Self> {
        let mut planner = if request.reuse == Reuse::Nothing && !request.is_named() {
            FleetPlanner::for_separate_runs()
        } else {
            FleetPlanner::new(&request.subdirectory, Vec::new())
        };

        let mut history = ExperimentHistory::default();
        let has_driver =
            request.is_comparison() || matches!(request.output, FleetOutput::Follow | FleetOutput::Estimate);
        if request.is_experiment {
            history = ExperimentHistory::read(client, &request.subdirectory).await?;
        }
        if request.is_named() {
            planner.continue_experiment(history.superseded.clone(), request.reuse);
            planner.combine_samples();
        }

        let generation_slots = match request.output {
            FleetOutput::Estimate => generation_slots(client).await?.max(1),
            FleetOutput::Text | FleetOutput::Json | FleetOutput::Follow => 1,
        };

        Ok(Self {
            client,
            request,
            cache,
            planner,
            history,
            offers: None,
            started_unix_us: stamp().unix_us,
            has_driver,
            generation_slots,
            unused: UnusedFlags::default(),
            limits: ComparisonLimits::default(),
        })
    }

    /// Plans the request's runs and their baselines, and prints the reasons.
    pub(super) fn plan(&mut self) -> anyhow::Result<FleetPlan> {
        let requests = &self.request.runs;
        let add = |request, purpose, messages: &mut MessageList| self.add(request, purpose, messages);
        let mut runs = printing(|messages| plan_with_baselines(requests, messages, add))?;
        self.unused.warn();
        printing(|messages| self.note_local_runs(&runs, messages));

        // The first run stores the whole list. So if the command is interrupted, and then repeated without `--new`, its
        // table never has the old runs that it had not reached.
        for run in &mut runs {
            run.setup
                .built
                .spec
                .superseded
                .clone_from(self.planner.superseded());
        }

        Ok(CommandPlan {
            runs,
            baselines: self.planner.baselines().clone(),
        })
    }

    /// Returns the stored runs that the plan has considered.
    pub(super) fn into_listed_runs(self) -> BTreeSet<RunId> {
        self.planner.listed
    }

    /// Plans the next run.
    fn add(
        &mut self,
        mut run: RunRequest<Fleet>,
        purpose: RunPurpose,
        messages: &mut MessageList,
    ) -> anyhow::Result<PlannedFleetRun> {
        wait_for(self.resolve_method(&mut run.options.method, messages))?;
        let mut built = self.build(&mut run, purpose, messages)?;

        let again = if self.request.is_experiment {
            "add `--name NAME`"
        } else {
            "add `--new`"
        };
        let mut wanted = self.planner.describe(&mut built, purpose, again, messages);
        wanted.has_baseline = run.baseline.is_some();
        announcement::announce(&built.spec.data_set, messages);

        let version = wait_for(self.find_version(&mut wanted, &run.options.method))?;
        wait_for(self.renew_other_models(&wanted, &built.spec, messages))?;
        wait_for(self.replace_other_weights(&mut wanted, &built.spec, messages))?;
        let has_new_weights = wanted.has_new_weights;

        self.planner.identify(&mut wanted);
        // A personal credential gives the run another id, which is the one that messages must name.
        wanted.run.name = brief(wait_for(self.client.resolve(wanted.run.id))?.run);

        let step = self.planner.choose(&mut built.spec, wanted, again, messages)?;
        if step.is_new() && step.reused.count == 0 {
            built.announce_calls(messages);
        }

        wait_for(self.advise(&run, &step, messages));

        let mut setup = FleetSetup::new(built);
        setup.has_new_weights = has_new_weights;
        let mut reply_sources = Vec::new();
        match version {
            Some(version) => reply_sources = self.apply_version(&version, &step, &mut setup, messages)?,
            None => self.planner.explain_method(&step, 0, messages),
        }
        let built = &setup.built;

        let way = match self.request.output {
            FleetOutput::Estimate => Way::FleetDryRun,
            FleetOutput::Follow => Way::Followed,
            FleetOutput::Text | FleetOutput::Json if self.has_driver => Way::Followed,
            FleetOutput::Text | FleetOutput::Json => Way::Submitted,
        };
        let mut facts = RunFacts::new(&run, &built.spec, way).with_step(&step, self.planner.stored());
        facts.is_experiment = self.request.is_experiment;
        self.unused.add(&facts);

        let width = if built.spec.parallel {
            self.generation_slots
        } else {
            1
        };
        Ok(PlannedRun {
            estimate: estimate(&built.spec, &step, &built.statements, width),
            request: run,
            step,
            reply_sources,
            setup,
        })
    }

    /// Lets `--new` also replace the baselines that another model than today's has answered.
    async fn renew_other_models(
        &mut self,
        wanted: &WantedRun,
        spec: &RunSpec,
        messages: &mut MessageList,
    ) -> anyhow::Result<()> {
        let fleet = &mut self.planner;
        let output = self.request.output;
        if output == FleetOutput::Estimate || fleet.planner.kept_baselines(wanted, fleet.stored()).is_empty()
        {
            return Ok(());
        }

        fleet
            .read_answerers(self.client, |run| wanted.may_use(run))
            .await?;
        messages.flush();
        let current = match current_models(self.client, spec, WaitPolicy::for_command(output)).await? {
            Some(current) => current.for_kept_baselines(&spec.session.model, messages),
            None => {
                messages.warning("the stored baseline may come from another model, because no connected worker can check that");
                CurrentModel::Unknown
            }
        };

        fleet
            .planner
            .renew_other_models(wanted, &current, &mut fleet.stored, messages);
        Ok(())
    }

    /// Builds a run, with the defaults under which its comparison was begun, and fetches the related runs.
    fn build(
        &mut self,
        run: &mut RunRequest<Fleet>,
        purpose: RunPurpose,
        messages: &mut MessageList,
    ) -> anyhow::Result<BuiltRun> {
        let inputs = built_run::inputs(run, messages)?;
        if inputs.check_before_download(&run.options, messages)? {
            // Any response proves that the coordinator is reachable and accepts the credential.
            messages.flush();
            wait_for(self.client.run(RunId(Uuid::new_v4())))?;
        }

        if self.request.is_experiment {
            run.options.stored_data.clone_from(&self.history.variant_data);
        }
        let problems = inputs.load_with(&run.options, self.cache, messages)?;
        let is_only_run = !self.request.is_experiment && self.request.runs.len() == 1;
        if self.request.output == FleetOutput::Follow && is_only_run {
            let session = problems
                .given
                .is_none()
                .then(|| inputs.choices(&run.options, &problems));
            messages.flush();
            let given = TitleMethod::Given(run.options.given_method.as_deref());
            print_header(
                run.options.lang.unwrap_or_default(),
                problems.title(),
                session.as_ref().map_or(given, TitleMethod::Own),
            );
        }

        let budget_group = self
            .request
            .is_experiment
            .then(|| self.request.subdirectory.clone());
        let mut built = BuiltRun::new(run, &inputs, &problems, messages)?;
        built.spec.calls.budget_group.clone_from(&budget_group);
        messages.flush();

        let versions = self.history.versions_of(built.spec.session.method_name());
        let versions: Vec<RunId> = versions.map(|(run, _)| *run).collect();
        wait_for(self.planner.fetch(self.client, &built.spec, &versions))?;

        let rebuild = |run: &RunRequest<Fleet>| {
            let mut built = BuiltRun::new(run, &inputs, &problems, &mut MessageList::default())?;
            built.spec.calls.budget_group.clone_from(&budget_group);
            anyhow::Ok(built)
        };
        let older = self.planner.older_runs(&built.spec, purpose);
        if let Some(defaults) = DefaultsChoice::new(run, &built.spec, &inputs, &problems)
            && defaults.apply(run, built.earlier.as_ref(), &older, messages)
        {
            built = rebuild(run)?;
        }

        if run.baseline.is_some() {
            presets::check_retrying(&built.spec)?;
        }

        let check = || wait_for(check_reasoning(self.client, &built.spec, self.request.output));
        if let Some(limit) = self.limits.choose(&built.spec, &older, check, messages)? {
            run.options.comparison_limit = Some(limit);
            if limit != built.spec.session.sampling.max_tokens {
                // The departures from the protocol name the limit.
                built = rebuild(run)?;
            }
            presets::fix_comparison_limit(&mut built.spec.session, limit);
        }

        Ok(built)
    }
}

/// Adds up the generation slots of the connected workers.
async fn generation_slots(client: &CoordinatorConnection) -> anyhow::Result<u32> {
    let workers = client.workers().await?;
    let slots = workers
        .iter()
        .filter(|worker| worker.state == SeenWorkerState::Joined && !worker.draining)
        .flat_map(|worker| &worker.roles)
        .filter(|load| load.role == Role::Gen)
        .map(|load| load.slots);
    Ok(slots.fold(0, u32::saturating_add))
}

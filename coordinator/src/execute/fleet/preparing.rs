//! Builds and plans the runs of a request. Nothing here changes the coordinator.

use std::collections::BTreeSet;

use roundhouse_proto::{Role, RunId};
use uuid::Uuid;

use super::following::print_header;
use super::method;
use super::planning::FleetPlanner;
use super::resolving::{self, BuiltRun};
use super::submission::SubmitOutput;
use crate::client::seen::SeenWorkerState;
use crate::client::{CoordinatorConnection, wait_for};
use crate::console::messages::printing;
use crate::execute::planned::{CommandPlan, PlannedRun, estimate, plan_with_baselines};
use crate::execute::unused::{RunFacts, UnusedFlags, Way};
use crate::message_list::MessageList;
use crate::plan::older_releases::defaults::DefaultsChoice;
use crate::problem_cache::ProblemCache;
use crate::request::{Fleet, FleetOutput, FleetRequest, Reuse, RunPurpose, RunRequest};
use crate::spec::presets;

/// A run with its step, and with everything that is uploaded for it.
pub(super) type PlannedFleetRun = PlannedRun<Fleet, FleetSetup>;

/// What a fleet's run needs besides its request and its step.
pub(super) struct FleetSetup {
    pub(super) built: BuiltRun,
    /// The coordinator's answer, once the run is submitted.
    pub(super) submitted: Option<SubmitOutput>,
}

/// Prepares the runs of one request, in order.
pub(super) struct RunPreparer<'a> {
    client: &'a CoordinatorConnection,
    request: &'a FleetRequest,
    cache: &'a ProblemCache,
    planner: FleetPlanner,
    /// Whether the coordinator is too old for the runs of an experiment to share single samples.
    is_coordinator_old: bool,
    /// How many sessions an estimate expects to be active at a time.
    generation_slots: u32,
    unused: UnusedFlags,
}

impl<'a> RunPreparer<'a> {
    /// `superseded` has the runs of the experiment that `--new` has replaced so far.
    pub(super) async fn new(
        client: &'a CoordinatorConnection,
        request: &'a FleetRequest,
        cache: &'a ProblemCache,
        superseded: BTreeSet<RunId>,
    ) -> anyhow::Result<Self> {
        let mut planner = if request.reuse == Reuse::Nothing && !request.is_experiment {
            FleetPlanner::for_separate_runs()
        } else {
            FleetPlanner::new(&request.subdirectory, Vec::new())
        };

        let mut is_coordinator_old = false;
        if request.is_experiment {
            planner.continue_experiment(superseded, request.reuse);
            is_coordinator_old = !client.resolve(RunId(Uuid::new_v4())).await?.combines_samples;
            if !is_coordinator_old {
                planner.combine_samples();
            }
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
            is_coordinator_old,
            generation_slots,
            unused: UnusedFlags::default(),
        })
    }

    /// Plans the request's runs and their baselines, and prints the reasons.
    pub(super) fn plan(mut self) -> anyhow::Result<CommandPlan<Fleet, FleetSetup>> {
        let requests = self.request.runs.clone();
        let add = |request, purpose, messages: &mut MessageList| self.add(request, purpose, messages);
        let mut runs = printing(|messages| plan_with_baselines(requests, messages, add))?;
        self.unused.warn();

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

    /// Plans the next run.
    pub(super) fn add(
        &mut self,
        mut run: RunRequest<Fleet>,
        purpose: RunPurpose,
        messages: &mut MessageList,
    ) -> anyhow::Result<PlannedFleetRun> {
        wait_for(method::resolve(&mut run.options.method, self.client))?;
        let mut built = self.build(&mut run, purpose, messages)?;
        if self.is_coordinator_old && !self.planner.stored().is_empty() {
            messages.note("this coordinator is of an older release, so only whole runs are reused");
        }

        let again = if self.request.is_experiment {
            "add `--name NAME`"
        } else {
            "add `--new`"
        };
        let step = self.planner.add(&mut built, purpose, again, messages)?;

        let way = match self.request.output {
            FleetOutput::Estimate => Way::FleetDryRun,
            FleetOutput::Follow => Way::Followed,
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
            setup: FleetSetup {
                built,
                submitted: None,
            },
        })
    }

    /// Builds a run, with the defaults under which its comparison was begun, and fetches the related runs.
    fn build(
        &mut self,
        run: &mut RunRequest<Fleet>,
        purpose: RunPurpose,
        messages: &mut MessageList,
    ) -> anyhow::Result<BuiltRun> {
        let inputs = resolving::inputs(run, messages)?;
        if inputs.check_before_download(&run.options, messages)? {
            // Any response proves that the coordinator is reachable and accepts the credential.
            messages.flush();
            wait_for(self.client.run(RunId(Uuid::new_v4())))?;
        }

        let problems = inputs.load_with(&run.options, self.cache, messages)?;
        if self.request.output == FleetOutput::Follow && !self.request.is_experiment {
            let session = problems
                .given
                .is_none()
                .then(|| inputs.choices(&run.options, &problems));
            messages.flush();
            print_header(
                run.options.lang.unwrap_or_default(),
                problems.title(),
                session.as_ref(),
            );
        }

        let budget_group = self
            .request
            .is_experiment
            .then(|| self.request.subdirectory.clone());
        let mut built = BuiltRun::new(run, &inputs, &problems, messages)?;
        built.spec.calls.budget_group.clone_from(&budget_group);
        messages.flush();
        wait_for(self.planner.fetch(self.client, &built.spec))?;

        let older = self.planner.older_runs(&built.spec, purpose);
        if let Some(defaults) = DefaultsChoice::new(run, &built.spec, &inputs, &problems)
            && defaults.apply(run, built.earlier.as_ref(), &older, messages)
        {
            built = BuiltRun::new(run, &inputs, &problems, &mut MessageList::default())?;
            built.spec.calls.budget_group = budget_group;
        }

        if run.baseline.is_some() {
            presets::check_retrying(&built.spec)?;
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

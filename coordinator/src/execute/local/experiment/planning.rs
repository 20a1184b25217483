//! Describes the runs of a local experiment, and those in its directory, to the planner.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use roundhouse_core::run::RunSpec;
use roundhouse_core::runs::sources::Answerers;
use roundhouse_proto::SessionSettings;
use roundhouse_results::model::measurement::Aspect;
use roundhouse_server::driver::stamp;
use roundhouse_worker::llm::served::ServedModel;

use crate::client::block_on;
use crate::console::exit_code::{WithHint as _, usage};
use crate::console::messages::printing;
use crate::console::signals::was_signalled;
use crate::execute::local::host::{observed, proof};
use crate::execute::local::model::served::CurrentServer;
use crate::execute::local::model::{model_check, served};
use crate::execute::local::run::{LocalRun, variable};
use crate::execute::local::stored::method_edits::StoredFiles;
use crate::execute::local::stored::{directory, observations};
use crate::execute::planned::{CommandPlan, PlannedRun, estimate, plan_with_baselines};
use crate::execute::unused::UnusedFlags;
use crate::messages::list::MessageList;
use crate::plan::directory::UsualDirectory;
use crate::plan::older_releases::OlderRuns;
use crate::plan::older_releases::defaults::DefaultsChoice;
use crate::plan::older_releases::packages::InheritanceScope;
use crate::plan::older_releases::protocol::EarlierSettings;
use crate::plan::renewal::{CurrentModel, note_kept_baseline};
use crate::plan::token_limit::{ComparisonLimits, ReasoningCheck};
use crate::plan::weights::{self, ChangedRun};
use crate::plan::{Action, Planner, ReuseScope, StoredRun, StoredRuns, WantedRun, neighbours, reasons};
use crate::request::machine::Machine;
use crate::request::{Approval, Reuse, RunPurpose, RunRequest, Stages};
use crate::spec::build::RunDraft;
use crate::spec::model_servers::ModelServers;
use crate::spec::{announcement, environment, presets};

/// A run with its step. Its problems are read again when it starts, so that only one data set is held at a time.
pub(super) type PlannedLocalRun = PlannedRun<Machine, LocalSetup>;

/// What a local run needs besides its request and its step.
pub(super) struct LocalSetup {
    pub(super) servers: ModelServers,
    pub(super) session: SessionSettings,
    /// The directory of the baseline that it extends, if it is a later stage.
    pub(super) first_stage: Option<PathBuf>,
    /// Whether its stored answers came from another address, but from the weights that the server reports now.
    pub(super) has_only_moved: bool,
}

/// Gathers the facts that the planner needs. It never changes a run.
pub(super) struct DirectoryPlanner<'a> {
    dir: &'a Path,
    approval: Approval,
    reuse: Reuse,
    stored: StoredRuns,
    files: StoredFiles,
    libraries: observed::ListedLibraries,
    started_unix_us: i64,
    /// The baseline's first stage, if a later one is planned.
    first_stage: Option<StoredRun>,
    planner: Planner,
    unused: UnusedFlags,
    limits: ComparisonLimits,
    /// The server of `--serve` that the last check has started, and which the first run may need.
    pub(super) server: CurrentServer,
}

struct ResolvedRun {
    spec: RunSpec,
    defaults: Option<DefaultsChoice>,
    earlier: Option<EarlierSettings>,
    servers: ModelServers,
    /// The length of each sample's statement, in bytes.
    statements: Vec<usize>,
}

impl LocalSetup {
    /// Returns the run's servers, at the current address of its own `server` if it has one.
    pub(super) fn servers_with(&self, server: Option<&ServedModel>) -> ModelServers {
        match server {
            Some(server) => self.servers.at(&server.url()),
            None => self.servers.clone(),
        }
    }
}

impl<'a> DirectoryPlanner<'a> {
    pub(super) fn read(dir: &'a Path, approval: Approval, reuse: Reuse) -> anyhow::Result<Self> {
        Ok(Self {
            dir,
            approval,
            reuse,
            stored: directory::read_runs(dir)?,
            files: StoredFiles::default(),
            libraries: observed::ListedLibraries::new(),
            started_unix_us: stamp().unix_us,
            first_stage: None,
            planner: Planner::new(ReuseScope::Samples),
            unused: UnusedFlags::default(),
            limits: ComparisonLimits::default(),
            server: CurrentServer::default(),
        })
    }

    /// Plans the runs and their baselines, and prints the reasons.
    pub(super) fn plan(
        &mut self,
        mut requests: Vec<RunRequest<Machine>>,
    ) -> anyhow::Result<CommandPlan<Machine, LocalSetup>> {
        served::check_commands_differ(&requests)?;
        for request in &mut requests {
            self.dir.clone_into(&mut request.place.output_dir);
            request.place.data_dir = None;
        }

        let add = |request, purpose, messages: &mut MessageList| self.add(request, purpose, messages);
        let runs = printing(|messages| plan_with_baselines(&requests, messages, add))?;
        self.unused.warn();

        Ok(CommandPlan {
            runs,
            baselines: self.planner.baselines().clone(),
        })
    }

    /// Prepares for planning a later stage of the baseline `name`.
    pub(super) fn read_first_stage(&mut self, name: &str) -> anyhow::Result<()> {
        let found = self.stored.runs.iter().find(|stored| stored.run.name == name);
        let run = &found
            .with_context(|| format!("read the settings of `{name}`"))?
            .run;
        let status = directory::read_status(&self.dir.join(name))?;

        self.first_stage = Some(StoredRun {
            run: run.clone(),
            progress: status.map(|status| status.progress),
        });
        Ok(())
    }

    /// Returns the names of the runs that `--new` has replaced, in this command or before.
    pub(super) fn into_superseded(self) -> BTreeSet<String> {
        self.stored.superseded
    }

    /// Plans the next run.
    pub(super) fn add(
        &mut self,
        mut request: RunRequest<Machine>,
        purpose: RunPurpose,
        messages: &mut MessageList,
    ) -> anyhow::Result<PlannedLocalRun> {
        let server = served::server_for(&request)?;
        let ResolvedRun {
            mut spec,
            earlier,
            servers,
            statements,
            ..
        } = self.resolve_like_stored(&mut request, server.as_ref(), purpose, messages)?;
        let run = LocalRun::new(&request, self.approval, server.as_ref());

        announce_protocol(run, &spec, messages);
        spec.observed = observed::current(run, request.stages, &spec, &servers, &mut self.libraries)?;

        let mut wanted = WantedRun::new(&spec, earlier.as_ref(), purpose);
        wanted.has_baseline = request.baseline.is_some();
        wanted.may_repeat = wanted.has_baseline;
        wanted.is_renewed = self.reuse == Reuse::Nothing;
        wanted.server = match &request.place.serve {
            Some(serve) => serve.identity(),
            None => servers.flags(),
        };

        if let Some(method) = request.options.method.file() {
            self.files
                .compare(self.dir, &mut self.stored, &wanted.run, method)?;
        }
        let mut reply_sources =
            self.planner
                .place_among_versions(&mut wanted, &self.stored, self.started_unix_us);

        self.planner.renew(&wanted, &mut self.stored);
        self.read_progress(&wanted);
        if !self.planner.kept_baselines(&wanted, &self.stored.runs).is_empty() {
            let current = current_model(run, &spec.session, &servers, messages);
            self.planner
                .renew_other_models(&wanted, &current, &mut self.stored, messages);
        }

        let changed = self.changed_runs(&wanted, purpose);
        let current = self.check_moved_server(&request, &changed, &spec, &servers, messages)?;
        weights::replace_other_weights(&mut wanted, &changed, &current, &mut self.stored, messages);

        let usual = UsualDirectory::new(self.dir, &request.options, &spec, &wanted.run);
        wanted.run.name = usual.assign(&wanted, &self.planner, &mut self.stored);
        if let Some(first) = &self.first_stage {
            self.stored.keep_model_of(first, &wanted.run);
        }

        let step = self
            .planner
            .add(&wanted, &self.stored.runs)
            .map_err(|duplicate| {
                usage(duplicate)
                    .hint("remove one, or give each server a name of its own with `endpoint = \"NAME=URL\"`")
            })?;
        usual.check(&wanted, &spec, &step, &self.stored)?;
        if spec.data_set.benchmark.expects_loopback && matches!(step.action, Action::Ask | Action::Reuse(_)) {
            environment::require_loopback(run.isolation())?;
        }
        reply_sources.retain(|name| step.sources().iter().all(|source| source.name != *name));

        // A run that gets stored replies does not simply ask again.
        let replaced = if reply_sources.is_empty() {
            usual.replaced_run(&self.stored)
        } else {
            None
        };
        reasons::explain(&wanted, &step, replaced, messages);
        self.files.explain(&step, messages);
        reasons::note_earlier_replies(&step, &reply_sources, messages);
        note_kept_baseline(&wanted, &step, &self.stored.runs, messages);

        let moved = changed
            .iter()
            .find(|changed| changed.name == step.answering_run().name);
        if let Some(moved) = moved
            && run.is_dry()
            && moved.needs_check(&spec.session.model)
        {
            weights::note_pending_check(moved, messages);
        }

        let name = self.dir.file_name().unwrap_or_default().to_string_lossy();
        if self.stored.runs.is_empty()
            && neighbours::may_help(&name, self.reuse, &step)
            && let Some(neighbour) = directory::neighbour_with(self.dir, &step.run.name)
        {
            neighbours::point_to(&neighbour, messages);
        }

        let mut facts = run.facts(&spec).with_step(&step, &self.stored.runs);
        facts.is_experiment = true;
        self.unused.add(&facts);

        Ok(PlannedRun {
            estimate: estimate(&spec, &step, &statements, run.generation_slots()),
            request,
            step,
            reply_sources,
            setup: LocalSetup {
                has_only_moved: moved.is_some_and(|moved| moved.has_weights_of(&current)),
                servers,
                session: spec.session,
                first_stage: self
                    .first_stage
                    .as_ref()
                    .map(|first| self.dir.join(&first.run.name)),
            },
        })
    }

    /// Resolves a request as the release would have that began its experiment.
    fn resolve_like_stored(
        &mut self,
        request: &mut RunRequest<Machine>,
        server: Option<&ServedModel>,
        purpose: RunPurpose,
        messages: &mut MessageList,
    ) -> anyhow::Result<ResolvedRun> {
        let older = OlderRuns {
            stored: &self.stored.runs,
            replaced: &self.stored.replaced,
            read_blob: &|run, digest| directory::read_blob(&self.dir.join(&run.name), digest),
            scope: InheritanceScope::Experiment,
            reuse: self.reuse,
            purpose,
        };

        let stored_runs = self.stored.runs.iter().map(|stored| &stored.run);
        request.options.stored_data = stored_runs.filter_map(|run| run.variant_data.clone()).collect();

        let mut resolved = resolve(LocalRun::new(request, self.approval, server), messages)?;
        if let Some(defaults) = resolved.defaults.take()
            && defaults.apply(request, resolved.earlier.as_ref(), &older, messages)
        {
            resolved = resolve(LocalRun::new(request, self.approval, server), messages)?;
        }

        let check = || check_reasoning(request, self.approval, &resolved, &mut self.server);
        if let Some(limit) = self.limits.choose(&resolved.spec, &older, check, messages)? {
            request.options.comparison_limit = Some(limit);
            if limit != resolved.spec.session.sampling.max_tokens {
                // The departures from the protocol name the limit.
                resolved = resolve(LocalRun::new(request, self.approval, server), messages)?;
            }
            presets::fix_comparison_limit(&mut resolved.spec.session, limit);
        }

        older.fit(&mut resolved.spec, "choose another `--output-dir`", messages);
        Ok(resolved)
    }

    /// Returns the runs that could give `wanted` its results, although they had another address or checkpoint.
    fn changed_runs(&self, wanted: &WantedRun, purpose: RunPurpose) -> Vec<ChangedRun> {
        // A later stage keeps to the model of its first one.
        if self.first_stage.is_some() {
            return Vec::new();
        }

        let mut changed = Vec::new();
        for run in self.planner.runs_counting_for(wanted, &self.stored.runs) {
            // Only a baseline takes the samples of another server from a run with other questions.
            let stands_alone = purpose == RunPurpose::Baseline || wanted.repeats(run);
            if stands_alone && let Some(change) = run.server_change(&wanted.run) {
                let status = directory::read_status(&self.dir.join(&run.name)).ok().flatten();
                changed.push(ChangedRun {
                    name: run.name.clone(),
                    is_later_stage: run.is_later_stage,
                    change,
                    answerers: status.map(|status| status.progress.answerers).unwrap_or_default(),
                });
            }
        }
        changed
    }

    /// Asks the servers for their models, if that decides whether one of the `changed` runs is kept. That starts the server
    /// of `--serve`, unless the checkpoint's files have already answered the question.
    fn check_moved_server(
        &mut self,
        request: &RunRequest<Machine>,
        changed: &[ChangedRun],
        spec: &RunSpec,
        servers: &ModelServers,
        messages: &mut MessageList,
    ) -> anyhow::Result<Answerers> {
        let session = &spec.session;
        let serves_checkpoint = request.place.serve.is_some() && spec.observed.checkpoint.is_some();
        let has_same_files = |name: &str| {
            let mut runs = self.stored.runs.iter().map(|stored| &stored.run);
            serves_checkpoint && runs.any(|run| run.name == name && run.has_checkpoint)
        };
        let needs_check = |run: &ChangedRun| run.needs_check(&session.model) && !has_same_files(&run.name);
        if self.approval == Approval::DryRun || !changed.iter().any(needs_check) {
            return Ok(Answerers::default());
        }

        messages.flush();
        let server = self.server.switch_to(request)?;
        let servers = match &server {
            Some(server) => servers.at(&server.url()),
            None => servers.clone(),
        };

        let asking = model_check::current_models(&servers, session, &request.place.endpoints, variable);
        let checked = LocalRun::new(request, self.approval, server.as_deref())
            .wait_for_server(&session.model)
            .and_then(|()| block_on(asking));
        match checked {
            Ok(current) => Ok(current.answerers),
            Err(error) if was_signalled() => Err(error),
            // A finished run needs no server, and any other fails when its turn comes.
            Err(_) => Ok(Answerers::default()),
        }
    }

    /// Reads the progress of the runs that `wanted` may use. A store that cannot be opened fails when its turn comes.
    fn read_progress(&mut self, wanted: &WantedRun) {
        for stored in &mut self.stored.runs {
            if !wanted.may_use(&stored.run) {
                continue;
            }

            let run_dir = self.dir.join(&stored.run.name);
            if stored.progress.is_none()
                && let Ok(Some(status)) = directory::read_status(&run_dir)
            {
                stored.progress = Some(status.progress);
            }
            if let Some(progress) = &mut stored.progress
                && stored.run.differs_in(&wanted.run, &[Aspect::Libraries])
                && progress.has_failed_import.is_none()
            {
                progress.has_failed_import = Some(observations::has_failed_import(&run_dir));
            }
        }
    }
}

/// Reads a run's problems, and builds its specification.
fn resolve(run: LocalRun<'_>, messages: &mut MessageList) -> anyhow::Result<ResolvedRun> {
    let request = run.request;
    let (inputs, servers) = run.inputs(messages)?;
    if inputs.check_before_download(&request.options, messages)? && !run.is_dry() {
        messages.flush();
        block_on(proof::before_download(run, &inputs, &servers))?;
    }

    let problems = inputs.load_with(&request.options, &request.place.problem_cache, messages)?;
    let mut draft = RunDraft::new(&request.options, &inputs, &problems, messages)?;
    draft.environment = Some(draft.local_environment(&request.place.host));

    let statements = draft.statement_lengths().repeat(draft.samples() as usize);
    let earlier = EarlierSettings::for_draft(&draft);
    let (spec, _) = draft.build_spec(stamp())?;
    if request.baseline.is_some() {
        presets::check_retrying(&spec)?;
    }

    Ok(ResolvedRun {
        defaults: DefaultsChoice::new(request, &spec, &inputs, &problems),
        spec,
        earlier,
        servers,
        statements,
    })
}

fn announce_protocol(run: LocalRun<'_>, spec: &RunSpec, messages: &mut MessageList) {
    announcement::announce(&spec.data_set, messages);
    // No table follows, or the user decides before it.
    if run.approval != Approval::Given || run.request.stages == Stages::Generate {
        announcement::announce_departures(&spec.data_set, messages);
    }
}

/// Finds out whether a comparison's model reasons. That starts the server of `--serve`.
fn check_reasoning(
    request: &RunRequest<Machine>,
    approval: Approval,
    resolved: &ResolvedRun,
    current: &mut CurrentServer,
) -> anyhow::Result<ReasoningCheck> {
    if approval == Approval::DryRun {
        return Ok(ReasoningCheck::Skipped);
    }

    let session = &resolved.spec.session;
    let server = current.switch_to(request)?;
    let servers = match &server {
        Some(server) => resolved.servers.at(&server.url()),
        None => resolved.servers.clone(),
    };

    let checked = LocalRun::new(request, approval, server.as_deref())
        .wait_for_server(&session.model)
        .and_then(|()| {
            let endpoints = &request.place.endpoints;
            block_on(model_check::check_reasoning(
                &servers, session, endpoints, variable,
            ))
        });
    match checked {
        // A model that cannot be reached fails when its turn comes, and the experiment's other runs go on.
        Err(error) if !was_signalled() => Ok(ReasoningCheck::Failed(error.to_string())),
        checked => checked,
    }
}

/// Asks the servers which model the run will get, if they can be asked yet.
fn current_model(
    run: LocalRun<'_>,
    session: &SessionSettings,
    servers: &ModelServers,
    messages: &mut MessageList,
) -> CurrentModel {
    if run.machine().serve.is_some() {
        return CurrentModel::Served;
    }
    if run.is_dry() {
        return CurrentModel::Unknown;
    }

    let asking = model_check::current_models(servers, session, &run.machine().endpoints, variable);
    let Ok(current) = block_on(asking) else {
        return CurrentModel::Unknown;
    };
    current.for_kept_baselines(&session.model, messages)
}

//! Continues a stored run in place, after checking that this machine and the request fit it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::Context;
use roundhouse_core::Event;
use roundhouse_core::record::{JobOutcome, JobRecord, RunRecord};
use roundhouse_core::run::observed::ObservedFacts;
use roundhouse_core::run::{ModelAt, RunSpec};
use roundhouse_core::runs::sources::{Answerers, LocalSource};
use roundhouse_judge::language::Toolchain;
use roundhouse_proto::shell::shell_path;
use roundhouse_proto::{ApiFormat, JobKind};
use roundhouse_results::files::recording;
use roundhouse_results::files::results_copy::ResultsCopy;
use roundhouse_results::files::run_dir::RunDir;
use roundhouse_runtime::endpoint::BASE_URL_ENDPOINT;
use roundhouse_server::PersistentState;
use roundhouse_server::driver::CoreClock;
use roundhouse_storage::data_dir::state_dir_of;
use roundhouse_storage::single_run;
use roundhouse_text::quote::quoted;
use roundhouse_worker::external::InstalledMethod;

use super::foreground::{self, ForegroundRun, WorkerSetup, print_loaded};
use super::trace_follower::TraceFollower;
use crate::console::exit_code::{WithHint as _, nothing_to_do, usage};
use crate::console::key_hints;
use crate::console::messages::{self, hint, note, printing, warning};
use crate::console::{RunConsole, TitleMethod, backlog, warnings};
use crate::execute::local::host::{deferred, interpreter, observed, proof};
use crate::execute::local::model::{model_check, served};
use crate::execute::local::run::{LocalRun, variable};
use crate::execute::local::stored::{
    file_history, method_edits, method_file, new_rules, observations, traced_files,
};
use crate::execute::unused::{RunFacts, Way};
use crate::messages::note_language;
use crate::request::Stages;
use crate::spec::announcement;
use crate::spec::model_servers::ModelServers;

/// A stored run whose state is open.
struct ResumedRun<'a> {
    run: LocalRun<'a>,
    path: &'a Path,
    data_dir: PathBuf,
    state: PersistentState,
    spec: Arc<RunSpec>,
    stages: Stages,
    /// What the run had observed before this command.
    observed: ObservedFacts,
}

/// Continues the run in the directory `path`, and follows it to its end.
pub(super) async fn resume(run: LocalRun<'_>, path: &Path) -> anyhow::Result<ExitCode> {
    let run_dir = RunDir::open(path)?;
    let data_dir = state_dir_of(path)?;
    let mut state = PersistentState::open(&data_dir)?;
    // From here on, the state may be newer than the reports.
    if run_dir.is_sealed() {
        run_dir.touch()?;
    }
    new_rules::finish_change(&mut state)?;
    let changed_spec = new_rules::changed_spec(run.request, path, &state)?;
    let stages = unpause(run, &mut state.stored.runs);
    run_dir.remove_leftovers()?;

    let has_new_rules = changed_spec.is_some();
    let mut spec = match changed_spec {
        Some(spec) => Arc::new(spec),
        None => stored_spec(&state)?,
    };
    observations::upgrade(&mut spec, &data_dir);

    // The reports keep the run's language.
    note_language::set(run.request.options.lang.unwrap_or(spec.lang));
    let texts = note_language::texts();

    let mut resumed = ResumedRun {
        run,
        path,
        observed: spec.observed.clone(),
        data_dir,
        state,
        spec: Arc::clone(&spec),
        stages,
    };
    resumed.check_request()?;
    run.machine()
        .problem_cache
        .hand_over(&spec.problems, &resumed.data_dir);
    resumed.warn_of_unused_flags();
    resumed.complete_trace()?;
    if resumed.is_over() {
        let code = resumed.report_end()?;
        warnings::print_saved(&spec, path, texts);
        return Ok(code);
    }

    let servers = resumed.servers()?;
    resumed.check_budget()?;
    let python = resumed.check_host(&servers).await?;
    let current = observed::current(
        run,
        stages,
        &spec,
        &servers,
        &mut observed::ListedLibraries::new(),
    )?;
    resumed.check_checkpoint(&current)?;

    if has_new_rules {
        new_rules::store(&spec, &mut resumed.state)?;
    }
    if stages != Stages::Generate {
        resumed.record_toolchain(current.clone())?;
    }

    let mut console = RunConsole::new(std::io::stdout(), texts);
    console.header(spec.data_set.title(), TitleMethod::from_spec(&spec));
    printing(|messages| announcement::announce(&spec.data_set, messages));
    print_loaded(&mut console, &spec, &run_dir)?;

    let mut method = run.request.options.method.file().cloned();
    if resumed.needs_model() {
        method = resumed.find_method()?;
        resumed.check_models(&servers).await?;
        resumed.check_weights(&current, &servers).await?;
        resumed.record_server(&current)?;
    }
    if stages != Stages::Judge {
        servers.store(&resumed.data_dir)?;
    }

    let spec = Arc::clone(&resumed.spec);
    let first_event = first_event(&resumed.state, &spec, stages)?;
    let setup = WorkerSetup {
        stages,
        python,
        method,
        servers,
    };
    ForegroundRun::new(run, setup, run_dir, spec, &resumed.state, console)
        .follow_to_the_end(resumed.state, first_event)
        .await
}

/// Unpauses the run, and gives it the request's budget and rate limits. Returns the stages that are performed.
///
/// These changes are not stored until the record is next updated, so until then every resume must make them again.
fn unpause(run: LocalRun<'_>, records: &mut [RunRecord]) -> Stages {
    // A run stays without verdicts until `evaluate` judges it. In an experiment, the repeated command decides.
    let stays_deferred = run.part.is_none() && records.iter().any(|record| record.defers_judging);
    let stages = match run.request.stages {
        Stages::Both if stays_deferred => Stages::Generate,
        requested => requested,
    };

    let calls = &run.request.options.calls;
    for record in records {
        record.pause = None;
        record.defers_judging &= stages == Stages::Generate;
        record.limits = calls.limits().or(record.limits);
        if let Some(budget) = calls.budget() {
            record.budget = Some(budget.or(record.budget.unwrap_or_default()));
        }
    }
    stages
}

fn stored_spec(state: &PersistentState) -> anyhow::Result<Arc<RunSpec>> {
    match state.specs()?.into_values().next() {
        Some(spec) => Ok(spec),
        None => Ok(Arc::new(single_run::submitted(&state.data_dir)?.0)),
    }
}

/// Returns the models that have answered the stored run.
fn answerers(state: &mut PersistentState) -> anyhow::Result<Answerers> {
    // The inspection consumes the records, which the run still needs.
    let stored = state.stored.clone();
    let inspected = state.inspect(CoreClock::start().now())?;
    state.stored = stored;

    let run = inspected.and_then(|(core, run)| LocalSource::from_core(core, run));
    Ok(run.map(|run| run.answerers()).unwrap_or_default())
}

/// Returns the event that sets the run going again.
fn first_event(state: &PersistentState, spec: &Arc<RunSpec>, stages: Stages) -> anyhow::Result<Event> {
    if !state.stored.runs.is_empty() {
        return Ok(match stages {
            // A retry would reopen the sessions that ended with an error.
            Stages::Judge => Event::ResumeRequested { run: spec.run },
            Stages::Generate | Stages::Both => Event::RetryRequested { run: spec.run },
        });
    }

    // The run was killed before its first record was written, but its specification is stored.
    let (_, spec_blob) = single_run::submitted(&state.data_dir)?;
    Ok(Event::Submitted {
        spec: Arc::clone(spec),
        spec_blob,
        owner: None,
    })
}

impl ResumedRun<'_> {
    fn check_request(&self) -> anyhow::Result<()> {
        let external = self.spec.session.external.as_ref();
        self.run.check_planned(&self.spec)?;
        self.check_stages()?;
        self.run.check_recording(external)?;

        let method = &self.run.request.options.method;
        if method.choice.is_some() && (external.is_none() || method.file().is_none()) {
            return Err(usage(
                "`--method` cannot be used with `--resume`, except for the new path of an executable method",
            )
            .hint("leave out `--method`; a resumed run keeps its method"));
        }
        Ok(())
    }

    fn warn_of_unused_flags(&self) {
        // An experiment has warned for all of its runs together.
        if self.run.part.is_some() {
            return;
        }

        let way = if self.is_over() { Way::Ended } else { Way::Resumed };
        let mut facts = RunFacts::new(self.run.request, &self.spec, way);
        facts.stages = self.stages;
        facts.warn();
    }

    /// Checks that the stages fit what is left to do: `evaluate` never calls a model, and `--generate-only` needs one.
    fn check_stages(&self) -> anyhow::Result<()> {
        let generated = self
            .jobs(JobKind::Generate)
            .filter(|job| job.state.outcome().is_some())
            .count();
        let total = self.spec.problems.len();

        match self.stages {
            Stages::Generate if self.spec.only_judges() => {
                Err(usage("the run only judges existing programs").hint("leave out `--generate-only`"))
            }
            Stages::Judge if !self.spec.only_judges() && generated < total => Err(usage(format!(
                "the run has generated only {generated} of {total} samples"
            ))
            .hint(format!(
                "finish it where the model is, with `coordinator run --resume {}`",
                shell_path(self.path)
            ))
            .hint("to judge only these samples, in a new run, use `--samples RUN_DIR --partial`")),
            Stages::Generate | Stages::Judge | Stages::Both => Ok(()),
        }
    }

    /// Completes the copy of the method's source and the list of its files, if the run was killed just after its last
    /// sample. A run with further samples does that as it continues.
    fn complete_trace(&self) -> anyhow::Result<()> {
        if self.needs_model() {
            return Ok(());
        }
        let Some(used) = file_history::unsaved(&self.spec, &self.state) else {
            return Ok(());
        };

        if let Some(mut trace) = self.start_trace() {
            trace.update(traced_files::records(&self.state));
            trace.finish();
        }
        file_history::save(&used, &self.data_dir).context("complete the list of the method's files")
    }

    /// Returns `None` if the method has changed, or if the keys that its copy must not hold are unknown.
    fn start_trace(&self) -> Option<TraceFollower> {
        if self.stages == Stages::Judge {
            return None;
        }

        let id = &self.spec.session.external.as_ref()?.id;
        let moved = self.run.request.options.method.file();
        let method = method_file::resumed(id, moved, &self.data_dir).ok()?;
        let servers = self.servers().ok()?;
        TraceFollower::start(&method, &self.spec, self.path, &self.state, &servers)
    }

    /// Whether the run has ended, its files are written, and this command would retry none of its errors.
    fn is_over(&self) -> bool {
        let is_finished = self.record().is_some_and(|record| record.finished.is_some());
        let retries = self.has_errors() && self.stages != Stages::Judge;
        is_finished && !retries && self.state.stored.pending.is_empty()
    }

    /// Writes the recording of a run that is over, or else says that there is nothing to do.
    fn report_end(&self) -> anyhow::Result<ExitCode> {
        let path = self.path;
        if self.spec.stage.is_none() && !self.run.request.options.is_baseline() {
            // A crash may have come just before the copy, or the user may have undone a change since.
            let working_dir = std::env::current_dir().context("find the working directory")?;
            let run_dir = path.to_owned();
            backlog::in_turn(move || ResultsCopy::new(working_dir).write_from(&run_dir));
        }

        if let Some(file) = &self.run.machine().record {
            messages::recorded(recording::write(path, file)?, file);
            return Ok(ExitCode::SUCCESS);
        }
        if !self.has_errors() {
            return Ok(nothing_to_do(format!("`{}` is complete", path.display())));
        }

        let code = nothing_to_do(format!("`{}` has ended with errors", path.display()));
        hint!(
            "retry them with `coordinator run --resume {}`, which may call the model",
            shell_path(path)
        );
        Ok(code)
    }

    /// Returns the model's servers: the stored ones, unless the request overrides them.
    fn servers(&self) -> anyhow::Result<ModelServers> {
        if let Some(part) = self.run.part {
            return Ok(part.servers.clone());
        }
        if self.stages == Stages::Judge {
            return Ok(ModelServers::default());
        }

        let name = match &self.spec.model_at {
            ModelAt::Endpoint { name } => name.as_deref().unwrap_or(BASE_URL_ENDPOINT),
            ModelAt::Offline if self.run.configured_endpoints()?.is_flagged() => {
                return Err(
                    usage(format!("`{}` does not use an endpoint", self.spec.session.model))
                        .hint("leave out `--base-url` and `--endpoint`"),
                );
            }
            ModelAt::Offline => return Ok(ModelServers::default()),
        };

        let api = self.run.request.options.api;
        let has_base_model = self.spec.session.completion.is_some();
        if api.is_some_and(|api| (api == ApiFormat::Completions) != has_base_model) {
            return Err(usage(
                "a resumed run cannot change between `--api completions` and a conversation, because the \
                 prompts differ",
            )
            .hint("leave out `--api`, or start a new run"));
        }

        let name = name.parse().context("read the endpoint of the run")?;
        let stored = ModelServers::read(&self.data_dir)?;
        ModelServers::resumed(stored.as_ref(), &name, &self.run.endpoints(), api, variable)
    }

    fn check_budget(&self) -> anyhow::Result<()> {
        let has_price = |model: &str| self.spec.calls.prices.contains_key(model);
        let has_prices = self.spec.session.models().into_iter().all(has_price);

        if self.run.request.options.calls.budget.is_some() && !has_prices {
            return Err(
                usage("`--budget` needs prices, and the run was started without them")
                    .hint("limit its tokens with `--budget-tokens`"),
            );
        }
        Ok(())
    }

    /// Checks that this machine judges as the run began to. Returns the workers' Python.
    async fn check_host(&self, servers: &ModelServers) -> anyhow::Result<interpreter::RunPython> {
        let spec = &self.spec;
        let local = spec.data_set.benchmark.environment.clone().unwrap_or_default();
        if local.loopback != self.run.machine().host.allow_loopback {
            let (how, remedy) = if local.loopback {
                ("with", "add")
            } else {
                ("without", "leave out")
            };
            return Err(usage(format!(
                "the run was started {how} `--allow-loopback`, and verdicts depend on that"
            ))
            .hint(format!("{remedy} the flag")));
        }

        let python = interpreter::choose(self.run, self.stages, &spec.session, local.id.as_deref())?;
        let Some(installation) = &python.installation else {
            return Ok(python);
        };

        let toolchain = interpreter::toolchain(spec.session.language)?;
        let version = toolchain.as_deref().map_or(&*installation.name, Toolchain::name);
        interpreter::check_version(spec, self.record(), version)?;

        if let Some(stored) = &self.observed.python {
            let resume = foreground::resume_command(self.run, self.stages, self.path, servers);
            interpreter::check_path(python.path.as_deref(), spec, stored, installation, &resume)?;
        }
        deferred::check_needs(spec, installation, toolchain.as_deref(), &self.data_dir)?;

        let languages = foreground::languages_of(spec);
        if self.stages == Stages::Judge
            || spec.model_at != ModelAt::Offline
            || proof::worker_may_lack(&languages)
        {
            proof::prove(self.run, installation, &languages, servers, Some(&self.data_dir)).await?;
        }
        Ok(python)
    }

    /// Checks that the remaining samples would come from the files with which the run began.
    fn check_checkpoint(&self, current: &ObservedFacts) -> anyhow::Result<()> {
        let (Some(before), Some(now)) = (self.observed.checkpoint, current.checkpoint) else {
            return Ok(());
        };
        if before == now || !self.needs_model() {
            return Ok(());
        }

        let model = quoted(&self.spec.session.model);
        Err(self.two_models(&format!(
            "the checkpoint of {model} was overwritten after the run began"
        )))
    }

    /// Checks that a server at another address has the weights that have answered so far. An experiment has checked that.
    async fn check_weights(&mut self, current: &ObservedFacts, servers: &ModelServers) -> anyhow::Result<()> {
        let has_moved = self.observed.server.is_some() && self.observed.server != current.server;
        if !has_moved || self.run.part.is_some() {
            return Ok(());
        }

        let session = &self.spec.session;
        let earlier = answerers(&mut self.state)?;
        if !session.models().iter().any(|model| earlier.knows(model)) {
            return Ok(());
        }

        let now =
            model_check::current_models(servers, session, &self.run.machine().endpoints, variable).await?;
        match now.answerers.replacement_of(&earlier) {
            Some(change) => Err(self.two_models(&change)),
            None => Ok(()),
        }
    }

    /// Refuses to continue after the model has changed in the way that `change` says.
    fn two_models(&self, change: &str) -> anyhow::Error {
        usage(format!("{change}, so the run's samples would come from two models"))
            .hint("serve the earlier weights again, or measure the new ones in a new run")
            .hint(format!(
                "to judge only the samples so far, use `coordinator evaluate --samples {} --partial` with the run's \
                 `--benchmark` or `--problems`",
                shell_path(self.path)
            ))
    }

    /// Records what judges the run from now on. A run that has results keeps the libraries under which it began.
    fn record_toolchain(&mut self, current: ObservedFacts) -> anyhow::Result<()> {
        let mut facts = self.observed.clone();
        let has_tested_rounds = self.spec.session.runs_tests() && facts.libraries.is_some();

        if has_tested_rounds || new_rules::has_verdicts(&self.state) {
            // No verdict depends on the lack of these packages, since the programs that import them have none.
            let added = interpreter::added_packages(&self.spec, current.libraries.as_ref());
            if let Some(libraries) = &mut facts.libraries {
                libraries.extend(added);
            }
            interpreter::warn_of_other_libraries(&facts, &current, self.path);

            if facts.python.is_some() && facts.python != current.python {
                facts.python = current.python;
                facts.toolchain = current.toolchain;
            }
        } else {
            facts.libraries = current.libraries;
            facts.python = current.python;
            facts.toolchain = current.toolchain;
        }

        if facts != self.observed {
            Arc::make_mut(&mut self.spec).observed = facts;
            observations::record(&self.spec, &mut self.state)?;
        }
        Ok(())
    }

    /// Records that further answers come from today's server, if that is another one.
    fn record_server(&mut self, current: &ObservedFacts) -> anyhow::Result<()> {
        let mut facts = self.spec.observed.clone();
        if facts.server.is_none() || facts.server == current.server {
            return Ok(());
        }

        if self.state.stored.sessions.is_empty() {
            facts.server = current.server;
        } else {
            facts.add_server(current.server);
        }
        Arc::make_mut(&mut self.spec).observed = facts;
        observations::record(&self.spec, &mut self.state)
    }

    /// Whether more than judging is left.
    fn needs_model(&self) -> bool {
        let generated = self.jobs(JobKind::Generate).filter(|job| !is_open(job)).count();
        self.stages != Stages::Judge && !self.spec.only_judges() && generated < self.spec.problems.len()
    }

    /// Finds the run's executable method, if it has one, and remembers its path.
    fn find_method(&self) -> anyhow::Result<Option<InstalledMethod>> {
        let Some(external) = &self.spec.session.external else {
            return Ok(None);
        };

        let moved = self.run.request.options.method.file();
        let method = method_file::resumed(&external.id, moved, &self.data_dir)?;
        method_edits::check_resumed(self.path, &self.state, &method)?;
        method_file::store(&method, &self.data_dir)?;
        messages::routine(format!("running the method `{}`", method.path.display()));
        Ok(Some(method))
    }

    /// Checks that the models can be called. While there are programs to judge, a failure is only a warning.
    async fn check_models(&self, servers: &ModelServers) -> anyhow::Result<()> {
        let session = &self.spec.session;
        served::check_resumed(&self.run.endpoints(), &self.spec)?;
        self.run.wait_for_server(&session.model)?;

        let models = BTreeSet::from(session.models());
        let trial = model_check::trial_for_session(session, &self.run.machine().endpoints);
        let infill = session.completion.as_ref().map(|completion| &*completion.infill);
        let can_judge = self.stages != Stages::Generate && self.jobs(JobKind::Evaluate).any(is_open);
        let key_hint = key_hints::for_resumed_run;

        match model_check::check(servers, &models, trial, infill, key_hint, variable).await {
            Err(error) if can_judge => {
                warning!("{error:#}");
                note!("finished programs are still judged");
                Ok(())
            }
            checked => checked,
        }
    }

    fn record(&self) -> Option<&RunRecord> {
        self.state
            .stored
            .runs
            .iter()
            .find(|record| record.run == self.spec.run)
    }

    fn jobs(&self, kind: JobKind) -> impl Iterator<Item = &JobRecord> {
        self.state
            .stored
            .jobs
            .iter()
            .filter(move |record| record.job.kind == kind)
    }

    fn has_errors(&self) -> bool {
        self.state.stored.jobs.iter().any(is_error)
    }
}

fn is_error(job: &JobRecord) -> bool {
    matches!(job.state.outcome(), Some(JobOutcome::Error(_)))
}

/// Whether a job has yet to end, or will be retried.
fn is_open(job: &JobRecord) -> bool {
    job.state.outcome().is_none() || is_error(job)
}

//! `coordinator run`: runs a benchmark on this machine, from a problems file to the report.

mod checkpoints;
mod experiment;
pub mod foreground;
mod interpreter;
pub mod local_workers;
mod method_file;
pub mod model_check;
mod proof;
mod references;
mod served;

use std::collections::BTreeSet;
use std::io::Stdout;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::Context;
use roundhouse_core::record::{JobOutcome, JobRecord};
use roundhouse_core::run::{ModelAt, RunSpec};
use roundhouse_core::{Event, WallTimestamp};
use roundhouse_judge::isolation::IsolationFlags;
use roundhouse_judge::language::{PythonInstallation, Toolchain};
use roundhouse_proto::endpoint::{ApiFormat, BASE_URL_ENDPOINT};
use roundhouse_proto::run::benchmark::LocalEnvironment;
use roundhouse_proto::{Digest, ExternalMethod, JobKind, Language};

use crate::client::table::print;
use crate::client::{block_on, block_on_with};
use crate::commands::run::foreground::ForegroundRun;
use crate::commands::submit::templates;
use crate::console::exit_code;
use crate::console::messages;
use crate::console::messages::{hint, note, warning};
use crate::console::{self, RunConsole};
use crate::server::PersistentState;
use crate::server::driver::stamp;
use crate::spec::args::RunArgs;
use crate::spec::args::method::MethodChoice;
use crate::spec::build::{GivenSamples, RunPlan};
use crate::spec::endpoints::ConfiguredEndpoints;
use crate::spec::environment;
use crate::spec::estimate::RunEstimate;
use crate::spec::inputs::{ProblemOrigin, RunInputs};
use crate::spec::model_servers::ModelServers;
use crate::spec::single_run;
use crate::spec::test_packages::{self, BackgroundCheck};
use roundhouse_dataset::LoadedDataset;
use roundhouse_dataset::benchmark::environment::PythonEnvironment;
use roundhouse_results::recording;
use roundhouse_results::run_dir::RunDir;
use roundhouse_results::sentences::Texts;
use roundhouse_storage::blobs::BlobStore;
use roundhouse_storage::data_dir::{STATE_DIR, state_dir_of, write_state_link};
use roundhouse_worker::commands::{cores, judging_runtime};

/// The number of concurrent evaluations per core. Writing a result to disk usually takes longer than running the
/// program, and sandboxes should not sit idle during that write.
const SLOTS_PER_CORE: u32 = 16;
/// The maximum number of slots that a worker accepts.
const SLOTS_MAX: u32 = 4096;

/// Starts or resumes a run, and follows it to completion.
pub fn run(args: &RunArgs) -> anyhow::Result<ExitCode> {
    if let Some(path) = &args.config.config {
        return experiment::run(path, args);
    }
    if checkpoints::pattern_of(args).is_some() {
        return Err(exit_code::usage(
            "a pattern in `--model` makes several runs\nhint: put it into an experiment file, for `--config FILE`",
        ));
    }
    let Some(server) = served::server_of(args)? else {
        return run_once(args);
    };
    console::signals::exit_on_unawaited_signal().context("listen for Ctrl-C")?;
    served::run(args, &server, run_once)
}

fn run_once(args: &RunArgs) -> anyhow::Result<ExitCode> {
    let interpreter = &find_interpreter(args)?;
    match &args.resume {
        Some(run_dir) => block_on(resume(args, run_dir, interpreter)),
        None => block_on(start(args, interpreter)),
    }
}

/// Starts a run that judges the programs returned by `given`, and follows it to completion.
pub(super) fn judge_given(
    mut args: RunArgs,
    inputs: &RunInputs,
    given: impl FnOnce(&LoadedDataset) -> anyhow::Result<Option<GivenSamples>>,
) -> anyhow::Result<ExitCode> {
    let slots = cores().saturating_mul(SLOTS_PER_CORE).min(SLOTS_MAX);
    args.eval_workers = args.eval_workers.or(Some(slots));
    let interpreter = &find_interpreter(&args)?;
    let judging = begin(&args, interpreter, inputs, ModelServers::default(), given);
    block_on_with(judging_runtime(cores() as usize), judging)
}

/// Finds the Python 3 interpreter: the one specified by `--python`, or else the one on the PATH.
fn find_interpreter(args: &RunArgs) -> anyhow::Result<PythonInstallation> {
    // Check this before creating anything, because no program can be judged without an interpreter.
    let interpreter = PythonInstallation::find(args.host.python.as_deref())?;
    tracing::info!(
        interpreter = interpreter.name,
        "using this interpreter for programs"
    );
    Ok(interpreter)
}

/// Returns the flags and the interpreter for a run that needs the Python environment `id`. If that environment is
/// installed and the user did not pass `--python`, both refer to the environment's interpreter.
fn resolve_environment(
    id: Option<&str>,
    args: &RunArgs,
    usual: &PythonInstallation,
) -> anyhow::Result<(RunArgs, PythonInstallation)> {
    let python = environment::python(args.host.python.as_deref(), id);
    let interpreter = match python == args.host.python {
        true => usual.clone(),
        false => PythonInstallation::find(python.as_deref())?,
    };
    let mut args = args.clone();
    args.host.python = python;
    Ok((args, interpreter))
}

/// Extracts the sandbox isolation flags from the arguments.
fn isolation_of(args: &RunArgs) -> IsolationFlags {
    IsolationFlags {
        allow_weak_isolation: args.host.allow_weak_isolation,
        i_know_this_is_unsafe: args.host.i_know_this_is_unsafe,
        allow_loopback: args.host.allow_loopback,
        programs_are_ours: false,
    }
}

fn variable(name: &str) -> Option<String> {
    Some(std::env::var_os(name)?.to_string_lossy().into_owned())
}

/// Returns the model endpoints configured on this machine.
fn endpoints(args: &RunArgs) -> anyhow::Result<ConfiguredEndpoints> {
    let endpoints =
        ConfiguredEndpoints::of(&args.endpoints, args.spec.api, variable).map_err(exit_code::usage)?;
    for file in &args.endpoints.api_key_file {
        let path = &file.value;
        std::fs::File::open(path).with_context(|| format!("read the key in `{}`", path.display()))?;
    }
    Ok(endpoints)
}

/// Returns the servers of a new run's model.
fn servers_of(inputs: &RunInputs, endpoints: &ConfiguredEndpoints) -> ModelServers {
    match &inputs.model_at {
        ModelAt::Endpoint { name: Some(name) } => ModelServers::new(endpoints.servers_of(name)),
        ModelAt::Offline | ModelAt::Endpoint { name: None } => ModelServers::default(),
    }
}

async fn start(args: &RunArgs, interpreter: &PythonInstallation) -> anyhow::Result<ExitCode> {
    let spec = &args.spec;
    let endpoints = endpoints(args)?;
    let inputs = RunInputs::of_machine(spec, &endpoints)?;
    let servers = servers_of(&inputs, &endpoints);
    if let (None, ModelAt::Endpoint { name: Some(name) }) = (&spec.model, &inputs.model_at) {
        note!(
            "using the model `{}` at the endpoint `{name}`; choose another one with `--model NAME`",
            inputs.model
        );
    }
    model_check::warn_of_ignored_effort(spec, &servers);
    begin(args, interpreter, &inputs, servers, |_| Ok(None)).await
}

/// Starts a run and follows it to completion. `given` supplies the programs to judge when the model does not generate
/// them.
///
/// # Errors
/// Fails if the run cannot start or continue.
async fn begin(
    args: &RunArgs,
    interpreter: &PythonInstallation,
    inputs: &RunInputs,
    servers: ModelServers,
    given: impl FnOnce(&LoadedDataset) -> anyhow::Result<Option<GivenSamples>>,
) -> anyhow::Result<ExitCode> {
    let spec = &args.spec;
    check_recording(args, spec.method.external().as_ref())?;
    let templates = templates(spec.prompts.as_deref())?;
    if inputs.check_before_download(spec)? && !args.dry_run {
        proof::before_download(args, &servers).await?;
        check_models(args, inputs, &servers).await?;
    }
    let (loaded, mut source) = inputs.load()?;
    let id = loaded.info.layout.environment.as_ref().map(PythonEnvironment::id);
    let (args, interpreter) = &resolve_environment(id.as_deref(), args, interpreter)?;
    check_environment(args, interpreter, &loaded, &mut source)?;
    let given = given(&loaded)?;
    let mut console = RunConsole::new(std::io::stdout(), Texts::of(spec.output.lang.unwrap_or_default()));
    if !args.dry_run {
        let session = given.is_none().then(|| inputs.choices(spec, (&loaded, &source)));
        console.header(&loaded.info.layout.title, session.as_ref());
    }
    let mut started = stamp();
    let mut plan = RunPlan::of(spec, inputs, templates, (&loaded, &source), given.as_ref())?;
    plan.workers = if given.is_some() { 0 } else { args.workers(cores()) };
    plan.eval_workers = args.eval_workers(cores());
    let _package_check = check_tools(args, interpreter, &plan)?;
    if plan.model_at != ModelAt::Offline && !args.dry_run {
        let languages = Vec::from_iter([plan.language()].into_iter().chain(plan.survey.checker_language));
        proof::of_run(args, interpreter, &languages, &servers, args.data_dir.as_deref()).await?;
    }
    plan.announce(started);
    if (args.dry_run || args.confirm_cost) && !confirmed(args, &plan)? {
        return Ok(ExitCode::SUCCESS);
    }
    check_models(args, inputs, &servers).await?;
    let elsewhere = args.data_dir.as_deref().map(open_new_state).transpose()?;
    let mut local = LocalEnvironment {
        id,
        loopback: args.host.allow_loopback,
        failing_references: None,
    };
    if loaded.info.layout.checks_references && !args.host.skip_references {
        local.failing_references = references::failing(&plan, interpreter, isolation_of(args)).await?;
        started = stamp();
    }
    plan.environment = Some(local).filter(|local| *local != LocalEnvironment::default());
    let name = args.experiment.as_ref().map(|part| part.dir_name.clone());
    let name = name.unwrap_or_else(|| RunDir::name_at(started));
    let (run_dir, (spec, spec_blob)) = RunDir::create_named(&args.output_dir, &name, |dir| {
        let stored = store_run(plan, &servers, interpreter, dir, elsewhere.as_ref(), started)?;
        experiment::check_planned(args, &stored.0).map(|()| stored)
    })?;
    drop((loaded, given));
    served::record(args, run_dir.path())?;
    let state = elsewhere.map_or_else(|| PersistentState::open(&run_dir.path().join(STATE_DIR)), Ok)?;
    inputs.warn_of_playback(&spec);
    if args.runs_few_sessions(cores()) && spec.model_at != ModelAt::Offline {
        hint!("generation mostly waits for the network; to generate more samples at once, use `--workers N`");
    }
    print_loaded(&mut console, &spec, &run_dir)?;
    let spec = Arc::new(spec);
    let foreground = ForegroundRun::new(args, run_dir, Arc::clone(&spec), &state, console, servers);
    foreground
        .follow_to_the_end(
            state,
            Event::Submitted {
                spec,
                spec_blob,
                owner: None,
            },
        )
        .await
}

/// Checks that `--record` can be honoured, if it is given.
fn check_recording(args: &RunArgs, external: Option<&ExternalMethod>) -> anyhow::Result<()> {
    match (&args.record, external) {
        (None, _) => Ok(()),
        (Some(file), None) => Ok(recording::check(file)?),
        (Some(_), Some(_)) => Err(exit_code::usage(
            "`--record` cannot record an executable method\nhint: keep its answers with `--answers DIR`",
        )),
    }
}

/// Checks that every model of a new run is available on the model servers.
async fn check_models(args: &RunArgs, inputs: &RunInputs, servers: &ModelServers) -> anyhow::Result<()> {
    let spec = &args.spec;
    served::wait(args, &inputs.model)?;
    let others = spec.model_for.iter().map(|own| own.model.as_str());
    let models = others.chain([inputs.model.as_str()]).collect();
    model_check::check(servers, &models, (spec.api, spec.infill.as_deref()), variable).await?;
    if spec.prefill {
        model_check::check_prefill(servers, &inputs.model, variable).await?;
    }
    Ok(())
}

/// Checks the Python environment that the benchmark needs, and records any resulting warning in `source`.
fn check_environment(
    args: &RunArgs,
    interpreter: &PythonInstallation,
    loaded: &LoadedDataset,
    source: &mut ProblemOrigin,
) -> anyhow::Result<()> {
    let layout = &loaded.info.layout;
    if let Some(needed) = layout.environment.as_ref().filter(|_| !args.dry_run) {
        environment::check(interpreter, needed, source, &layout.format)?;
        let warning = environment::warn_of_sockets(needed, isolation_of(args));
        source.benchmark.warning = source.benchmark.warning.take().or(warning.map(str::to_owned));
    }
    Ok(())
}

/// Checks that this machine has the packages and the compilers that the tests need.
fn check_tools(
    args: &RunArgs,
    interpreter: &PythonInstallation,
    plan: &RunPlan<'_>,
) -> anyhow::Result<Option<BackgroundCheck>> {
    let of_harness = plan.loaded.info.layout.usual_packages(plan.language());
    // If the check can only warn, and the run costs no money, the run need not wait for it.
    let background = match plan.given.is_some() && plan.survey.packages.is_empty() {
        true => Some(BackgroundCheck::start(interpreter, of_harness)),
        false => test_packages::check(interpreter, &plan.survey.packages, of_harness).map(|()| None)?,
    };
    for language in [plan.language()].into_iter().chain(plan.survey.checker_language) {
        if let Some(toolchain) = toolchain(language)?.filter(|_| !args.dry_run) {
            plan.survey.check_joined_tests(&toolchain)?;
        }
    }
    Ok(background)
}

/// Finds the toolchain for a language. Returns `None` for Python, whose interpreter has already been found.
fn toolchain(language: Language) -> anyhow::Result<Option<Toolchain>> {
    let required = (language != Language::Python3).then(|| Toolchain::require(language));
    Ok(required.transpose()?)
}

/// Stores a new run's state in the run directory `dir`. If `elsewhere` is given, stores the state there instead, and
/// writes a link to that location in `dir`.
fn store_run(
    plan: RunPlan<'_>,
    servers: &ModelServers,
    python: &PythonInstallation,
    dir: &Path,
    elsewhere: Option<&PersistentState>,
    started: WallTimestamp,
) -> anyhow::Result<(RunSpec, Digest)> {
    let own = dir.join(STATE_DIR);
    let (data_dir, blobs) = match elsewhere {
        None => (
            &own,
            BlobStore::open(&own).context("create the state of the run")?,
        ),
        Some(state) => {
            write_state_link(&own, &state.data_dir)?;
            (&state.data_dir, state.blobs.clone())
        }
    };
    servers.store(data_dir)?;
    interpreter::store(&python.executable, data_dir)?;
    if let Some(method) = plan.args.method.file() {
        method_file::store(method, data_dir)?;
    }
    plan.store(data_dir, &blobs, started)
}

/// Reports that loading has finished, and starts copying the console output to a log in the run directory.
fn print_loaded(console: &mut RunConsole<Stdout>, spec: &RunSpec, run_dir: &RunDir) -> anyhow::Result<()> {
    console.loaded(spec.problems_n(), &run_dir.shown());
    let copied = console.copy_to(run_dir.path());
    copied.with_context(|| format!("write `{}`", console::LOG_FILE))
}

async fn resume(args: &RunArgs, path: &Path, interpreter: &PythonInstallation) -> anyhow::Result<ExitCode> {
    let run_dir = RunDir::open(path)?;
    let data_dir = state_dir_of(path)?;
    let mut state = PersistentState::open(&data_dir)?;
    for record in &mut state.stored.runs {
        // Resuming a run unpauses it. This change is not stored until the record is next updated, so until then it must
        // be reapplied on every resume.
        record.pause = None;
        if let Some(budget) = args.spec.calls.budget() {
            record.budget = Some(budget.or(record.budget.unwrap_or_default()));
        }
        record.limits = args.spec.calls.limits().or(record.limits);
    }
    run_dir.remove_leftovers()?;
    let specs = state.specs()?;
    let (spec, first) = match specs.values().next().cloned() {
        Some(spec) => (Arc::clone(&spec), Event::RetryRequested { run: spec.run }),
        // The run was killed before its first record was written, but its specification is stored.
        None => {
            let (spec, spec_blob) = single_run::submitted(&data_dir, &state.blobs)?;
            let spec = Arc::new(spec);
            (
                Arc::clone(&spec),
                Event::Submitted {
                    spec,
                    spec_blob,
                    owner: None,
                },
            )
        }
    };
    experiment::check_planned(args, &spec)?;
    check_recording(args, spec.session.external.as_ref())?;
    if args.spec.method.choice.is_some()
        && (spec.session.external.is_none() || args.spec.method.file().is_none())
    {
        return Err(exit_code::usage(
            "`--method` cannot be used with `--resume`, except for the new path of an executable method\n\
             hint: leave out `--method`; a resumed run keeps its method",
        ));
    }
    let record = state.stored.runs.iter().find(|record| record.run == spec.run);
    let is_finished = record.is_some_and(|record| record.finished.is_some());
    let is_error = |job: &JobRecord| matches!(job.state.outcome(), Some(JobOutcome::Error(_)));
    let has_errors = state.stored.jobs.iter().any(is_error);
    if is_finished && !has_errors && state.stored.pending.is_empty() {
        if let Some(file) = &args.record {
            messages::recorded(recording::write(path, file)?, file);
            return Ok(ExitCode::SUCCESS);
        }
        return Ok(exit_code::nothing_to_do(format!(
            "`{}` is complete",
            path.display()
        )));
    }
    let servers = match &args.experiment {
        Some(part) => part.servers.clone(),
        None => servers_of_resumed(args, &spec, &data_dir)?,
    };
    let has_price = |model: &str| spec.calls.prices.contains_key(model);
    if args.spec.calls.budget.is_some() && !spec.session.models().into_iter().all(has_price) {
        return Err(exit_code::usage(
            "`--budget` needs prices, and the run was started without them\n\
             hint: limit its tokens with `--budget-tokens`",
        ));
    }
    let local = spec.data_set.rules().environment.clone().unwrap_or_default();
    if local.loopback != args.host.allow_loopback {
        let (how, remedy) = match local.loopback {
            true => ("with", "add"),
            false => ("without", "leave out"),
        };
        return Err(exit_code::usage(format!(
            "the run was started {how} `--allow-loopback`, and verdicts depend on that\nhint: {remedy} the flag"
        )));
    }
    let (mut args, interpreter) = resolve_environment(local.id.as_deref(), args, interpreter)?;
    let toolchain = toolchain(spec.session.language)?;
    let version = toolchain.as_ref().map_or(&*interpreter.name, Toolchain::name);
    interpreter::check_version(&spec, record, version)?;
    if spec.session.language == Language::Python3 || spec.comparators().any(|rule| rule.checker().is_some()) {
        let resume = foreground::resume_command(&args, path, &servers);
        interpreter::check_path(&args, &spec, &interpreter.executable, &data_dir, &resume)?;
    }
    // The reports keep the run's language.
    let lang = args.spec.output.lang.unwrap_or(spec.lang);
    let mut console = RunConsole::new(std::io::stdout(), Texts::of(lang));
    console.header(
        &spec.data_set.name,
        (!spec.only_judges()).then_some(&spec.session),
    );
    console::protocol::announce(&spec.data_set);
    print_loaded(&mut console, &spec, &run_dir)?;
    let is_open = |job: &JobRecord| job.state.outcome().is_none() || is_error(job);
    let is_session = |job: &&JobRecord| job.job.kind == JobKind::Generate;
    let mut sessions = state.stored.jobs.iter().filter(is_session);
    // If only judging is left, no model is needed.
    if !spec.only_judges() && (sessions.clone().count() < spec.problems.len() || sessions.any(is_open)) {
        if let Some(external) = &spec.session.external {
            let method = method_file::resumed(&external.id, args.spec.method.file(), &data_dir)?;
            method_file::store(&method, &data_dir)?;
            note!("running the method `{}`", method.path.display());
            args.spec.method.choice = Some(MethodChoice::File(method));
        }
        served::check_resumed(&args, &spec)?;
        if spec.model_at != ModelAt::Offline {
            proof::of_run(
                &args,
                &interpreter,
                &foreground::languages_of(&spec),
                &servers,
                Some(&data_dir),
            )
            .await?;
        }
        served::wait(&args, &spec.session.model)?;
        let completion = spec.session.completion.as_ref();
        let api = (
            completion.map(|_| ApiFormat::Completions),
            completion.map(|it| &*it.infill),
        );
        let checked =
            model_check::check(&servers, &BTreeSet::from(spec.session.models()), api, variable).await;
        let is_unjudged = |job: &JobRecord| job.job.kind == JobKind::Evaluate && is_open(job);
        match checked {
            Err(error) if state.stored.jobs.iter().any(is_unjudged) => {
                warning!("{error:#}");
                note!("finished programs are still judged");
            }
            checked => checked?,
        }
    }
    servers.store(&data_dir)?;
    ForegroundRun::new(&args, run_dir, spec, &state, console, servers)
        .follow_to_the_end(state, first)
        .await
}

/// Prints the run's cost estimate and returns whether the run should start.
fn confirmed(args: &RunArgs, plan: &RunPlan<'_>) -> anyhow::Result<bool> {
    if plan.model_at == ModelAt::Offline {
        note!("this is an offline model; its answers cost nothing");
        return Ok(!args.dry_run);
    }
    let spec = plan.spec(stamp());
    let statements = plan.statement_lengths().repeat(plan.samples() as usize);
    let estimate = RunEstimate::of(&spec.session, &spec.calls, &statements, plan.workers).text();
    if args.dry_run {
        print(&estimate)?;
        return Ok(false);
    }
    confirm_cost(&estimate)
}

/// Prompts the user on the terminal to accept an estimate.
fn confirm_cost(estimate: &str) -> anyhow::Result<bool> {
    console::prompt::confirm(&format!("{estimate}start the run?"))?.ok_or_else(|| {
        exit_code::usage(
            "`--confirm-cost` needs a terminal to ask on\nhint: print the estimate with `--dry-run`",
        )
    })
}

/// Returns the model servers for a resumed run: the stored servers, unless flags override them.
fn servers_of_resumed(args: &RunArgs, spec: &RunSpec, data_dir: &Path) -> anyhow::Result<ModelServers> {
    let name = match &spec.model_at {
        ModelAt::Endpoint { name } => name.as_deref().unwrap_or(BASE_URL_ENDPOINT),
        ModelAt::Offline if endpoints(args)?.is_flagged() => {
            return Err(exit_code::usage(format!(
                "`{}` does not use an endpoint\nhint: leave out `--base-url` and `--endpoint`",
                spec.session.model
            )));
        }
        ModelAt::Offline => return Ok(ModelServers::default()),
    };
    let is_of_base_model = spec.session.completion.is_some();
    let changes_prompts = |api| (api == ApiFormat::Completions) != is_of_base_model;
    if args.spec.api.is_some_and(changes_prompts) {
        return Err(exit_code::usage(
            "a resumed run cannot change between `--api completions` and a conversation, because the prompts differ\n\
             hint: leave out `--api`, or start a new run",
        ));
    }
    let name = name.parse().context("read the endpoint of the run")?;
    let stored = ModelServers::read(data_dir)?;
    ModelServers::resumed(stored.as_ref(), &name, &args.endpoints, args.spec.api, variable)
}

/// Opens the state in a user-specified directory, which must not already contain a run.
fn open_new_state(data_dir: &Path) -> anyhow::Result<PersistentState> {
    let state = PersistentState::open(data_dir)?;
    if !state.stored.runs.is_empty() || single_run::submitted(data_dir, &state.blobs).is_ok() {
        return Err(exit_code::usage(format!(
            "`{}` contains the state of another run\n\
             hint: choose an empty or new directory with `--data-dir`",
            data_dir.display()
        )));
    }
    Ok(state)
}

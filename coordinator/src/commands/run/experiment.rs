//! `coordinator run --config FILE`: runs an experiment on this machine, and prints its table.
//!
//! The runs take turns, each with all cores and with what is left of the budget. Each is an ordinary run with its own
//! state, model servers and Python environment. Its directory is named after a hash of its settings and problems, so
//! repeating the command finds it again.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Context, bail};
use roundhouse_core::limits::pricing::{RunBudget, Spending};
use roundhouse_core::run::{ModelAt, RunSpec};
use roundhouse_core::views::status::RunState;
use roundhouse_proto::RunId;
use roundhouse_proto::amounts::counted;
use roundhouse_proto::shell::shell_word;
use roundhouse_results::files::run_dir::name::safe_name;
use roundhouse_results::files::summary::SUMMARY_FILE;
use roundhouse_storage::data_dir::STATE_DIR;
use roundhouse_worker::llm::served::ServedModel;

use super::{checkpoints, confirm_cost, cores, endpoints, proof, run_once, served, servers_of};
use crate::client::block_on;
use crate::client::table::print;
use crate::commands::compare::print_table;
use crate::commands::host_check::HostRefused;
use crate::commands::submit::{id_of, templates};
use crate::console::exit_code::{INCOMPLETE, INTERRUPTED, NOTHING_TO_DO, nothing_to_do, usage};
use crate::console::messages::{self, hint, note, warning};
use crate::console::signals::exit_on_unawaited_signal;
use crate::server::PersistentState;
use crate::server::driver::{CoreClock, stamp};
use crate::spec::args::calls::DollarAmount;
use crate::spec::args::config::arguments_of;
use crate::spec::args::{ExperimentPart, RunArgs};
use crate::spec::build::RunPlan;
use crate::spec::earlier::{self, EarlierSettings};
use crate::spec::estimate::RunEstimate;
use crate::spec::experiment::Experiment;
use crate::spec::inputs::RunInputs;
use crate::spec::model_servers::ModelServers;

/// How many characters of a run's id end its directory name.
const ID_CHARS: usize = 12;

/// A run of the experiment.
struct PlannedRun {
    args: RunArgs,
    /// The name of the run's directory.
    name: String,
    id: RunId,
    /// How the protocol has changed, if the run began under an earlier one.
    changes: Option<String>,
    servers: ModelServers,
    /// `None` for an offline model.
    estimate: Option<RunEstimate>,
}

/// Runs or continues the experiment in the file at `path`.
pub(super) fn run(path: &Path, args: &RunArgs) -> anyhow::Result<ExitCode> {
    let Experiment { name, mut runs } = Experiment::<RunArgs>::read(path, &args.config)?;
    let (dir, lang) = (runs[0].output_dir.join(name), runs[0].spec.output.lang);
    let budget = runs[0].spec.calls.budget().unwrap_or_default();
    // The paths in a file's command start at the file's directory.
    let directory = path
        .parent()
        .filter(|it| !it.as_os_str().is_empty() && !args.config.given.contains_key("serve"));
    for run in &mut runs {
        (run.dry_run, run.data_dir) = (args.dry_run, None);
        run.serve.directory = directory.map(Path::to_owned);
    }
    let ignores_model = |run: &RunArgs| run.serve.serve.as_ref().is_some_and(|it| !it.has_model());
    let given = &args.config.given;
    if given.contains_key("model") && !given.contains_key("serve") && runs.iter().any(ignores_model) {
        warning!(
            "the file's `serve` has no `{{model}}`, so `--model` does not choose the model that it starts"
        );
    }
    let runs = checkpoints::expanded(&runs)?;
    if runs.is_empty() {
        return Ok(nothing_to_do("no checkpoint is finished"));
    }
    // Plan every run first, so that a mistake in the last one shows before the first one has cost anything.
    let runs = plan_all(runs, &dir)?;
    if args.dry_run || args.confirm_cost {
        let estimate = estimate(&runs, &dir)?;
        if args.dry_run {
            print(&estimate)?;
            warn_of_earlier(&runs, &dir);
        }
        if args.dry_run || !confirm_cost(&estimate)? {
            return Ok(ExitCode::SUCCESS);
        }
    }
    let _lock = lock(&dir)?;
    exit_on_unawaited_signal().context("listen for Ctrl-C")?;
    let command = command_of(path, args);
    let (mut unfinished_n, mut failed_n) = (0, 0);
    let (mut server, mut previous) = (None, None);
    for (n, planned) in (1..).zip(&runs) {
        let wanted = Some((&planned.args.spec.model, &planned.args.serve));
        if std::mem::replace(&mut previous, wanted) != wanted {
            // This stops the previous model's server. The next one starts only if a run needs it.
            server = served::server_of(&planned.args)?;
        }
        note!("run {n} of {}: `{}`", runs.len(), planned.name);
        match continue_run(planned, server.clone(), &dir, budget, &command) {
            Ok(code) if code == INTERRUPTED.into() => return Ok(code),
            Ok(code) => {
                unfinished_n += usize::from(code != ExitCode::SUCCESS && code != NOTHING_TO_DO.into());
            }
            // One unreachable model must not keep the others from running.
            Err(error) if runs.len() > 1 && !error.is::<HostRefused>() => {
                messages::error(&error);
                failed_n += 1;
            }
            Err(error) => return Err(error),
        }
    }
    drop(server);
    let dirs = runs.iter().map(|planned| dir.join(&planned.name));
    let dirs: Vec<PathBuf> = dirs.filter(|dir| dir.join(SUMMARY_FILE).exists()).collect();
    if !dirs.is_empty() && !args.generate_only {
        print_table(&dirs, lang.unwrap_or_default())?;
    }
    warn_of_earlier(&runs, &dir);
    if unfinished_n + failed_n == 0 {
        return Ok(ExitCode::SUCCESS);
    }
    note!(
        "{} of {} did not finish",
        unfinished_n + failed_n,
        counted(runs.len(), "run")
    );
    if budget != RunBudget::default()
        && let Some((_, reason)) = budget.is_reached(spent_in(&dir, None)?)
    {
        note!("all runs together: {reason}");
    }
    hint!("continue the experiment with `{command}`");
    Ok(if failed_n > 0 {
        ExitCode::FAILURE
    } else {
        INCOMPLETE.into()
    })
}

fn plan_all(runs: Vec<RunArgs>, dir: &Path) -> anyhow::Result<Vec<PlannedRun>> {
    let mut planned: Vec<PlannedRun> = Vec::new();
    for args in runs {
        let run = plan(args, dir)?;
        if planned.iter().any(|other| other.name == run.name) {
            return Err(usage(format!(
                "two runs have the same model name, problems and settings: `{}`\n\
                 hint: remove one, or give each server a name of its own with `endpoint = \"NAME=URL\"`",
                run.name
            )));
        }
        planned.push(run);
    }
    let ignores_model = |run: &&PlannedRun| run.args.serve.serve.as_ref().is_some_and(|it| !it.has_model());
    let fixed = Vec::from_iter(planned.iter().filter(ignores_model).map(|run| &run.args));
    if fixed
        .windows(2)
        .any(|it| it[0].serve == it[1].serve && it[0].spec.model != it[1].spec.model)
    {
        return Err(usage(
            "several models have the same `serve`, which would measure one model under all their names\nhint: put `{model}` into the command",
        ));
    }
    Ok(planned)
}

fn plan(args: RunArgs, dir: &Path) -> anyhow::Result<PlannedRun> {
    let endpoints = match served::server_of(&args)? {
        Some(server) => endpoints(&served::addressed(args.clone(), &server))?,
        None => endpoints(&args)?,
    };
    let inputs = RunInputs::of_machine(&args.spec, &endpoints)?;
    let templates = templates(args.spec.prompts.as_deref())?;
    let servers = servers_of(&inputs, &endpoints);
    if inputs.check_before_download(&args.spec)? && !args.dry_run {
        block_on(proof::before_download(&args, &inputs, &servers))?;
    }
    let (loaded, source) = inputs.load()?;
    let plan = RunPlan::of(&args.spec, &inputs, templates, (&loaded, &source), None)?;
    let statements = plan.statement_lengths().repeat(plan.samples() as usize);
    let earlier = EarlierSettings::of(&plan);
    let (spec, _) = plan.build_spec(stamp())?;
    let file = args.spec.problems.first().and_then(|path| path.file_stem());
    let file = file.map(|stem| stem.to_string_lossy().into_owned());
    let data_set = spec.data_set.rules().name.clone().or(file);
    let data_set = data_set
        .as_ref()
        .unwrap_or(&spec.data_set.name)
        .replace('+', "-plus");
    let words = [&spec.session.model, &data_set, spec.session.method_name()].map(safe_name);
    let name_of = |id: RunId| format!("{}_{}", words.join("_"), &id.0.simple().to_string()[..ID_CHARS]);
    let (mut id, mut changes) = (id_of(&spec, "")?, None);
    if let Some(before) = earlier.map(|earlier| earlier.run_for(&spec)) {
        let earlier_id = id_of(&before, "")?;
        if !dir.join(name_of(id)).exists() && dir.join(name_of(earlier_id)).join(STATE_DIR).exists() {
            (id, changes) = (earlier_id, Some(earlier::changes(&before, &spec)));
        }
    }
    let estimate = RunEstimate::of(&spec.session, &spec.calls, &statements, args.workers(cores()));
    Ok(PlannedRun {
        name: name_of(id),
        id,
        changes,
        servers,
        estimate: (spec.model_at != ModelAt::Offline).then_some(estimate),
        args,
    })
}

fn warn_of_earlier(runs: &[PlannedRun], dir: &Path) {
    let kept = runs
        .iter()
        .filter_map(|run| Some((run.name.as_str(), run.changes.as_deref()?)));
    let again = format!("move a run's directory out of `{}`", dir.display());
    earlier::warn(&Vec::from_iter(kept), &again);
}

/// Returns the estimate of each run that is not complete, and their sum.
fn estimate(runs: &[PlannedRun], dir: &Path) -> anyhow::Result<String> {
    let (mut text, mut total) = (String::new(), None::<RunEstimate>);
    for PlannedRun { name, estimate, .. } in runs {
        let state = progress_of(&dir.join(name))?.map(|(state, _)| state);
        text += &match (estimate, state) {
            (_, Some(RunState::Complete)) => format!("{name}: complete\n\n"),
            (None, _) => format!("{name}: an offline model costs nothing\n\n"),
            (Some(estimate), state) => {
                total = Some(total.map_or_else(|| estimate.clone(), |total| total.followed_by(estimate)));
                let begun = state.map_or("", |_| " (begun, but estimated in full)");
                format!("{name}{begun}: {}\n", estimate.text())
            }
        };
    }
    text.extend(total.map(|total| format!("all of these runs: {}", total.text())));
    Ok(text)
}

/// Starts or resumes one run, with the part of the budget that the other runs have not used.
fn continue_run(
    planned: &PlannedRun,
    server: Option<Arc<ServedModel>>,
    dir: &Path,
    budget: RunBudget,
    command: &str,
) -> anyhow::Result<ExitCode> {
    let run_dir = dir.join(&planned.name);
    let (stored, current) = (
        ModelServers::read(&run_dir.join(STATE_DIR))?,
        planned.servers.flags(),
    );
    if let Some(before) = stored
        .map(|servers| servers.flags())
        .filter(|before| *before != current && server.is_none())
    {
        warning!("this run was made with{before}, and the experiment now has{current}");
        hint!("if that is a different model, give it a different name, so that it gets its own run");
    }
    let mut args = RunArgs {
        output_dir: dir.to_owned(),
        confirm_cost: false,
        resume: run_dir.exists().then_some(run_dir),
        experiment: Some(ExperimentPart {
            dir_name: planned.name.clone(),
            id: planned.id,
            servers: server
                .as_ref()
                .map_or_else(|| planned.servers.clone(), |it| planned.servers.at(&it.url())),
            command: command.to_owned(),
        }),
        ..planned.args.clone()
    };
    if budget != RunBudget::default() && planned.estimate.is_some() {
        let left = budget.less(spent_in(dir, Some(&planned.name))?);
        args.spec.calls.budget = left.micros.map(DollarAmount);
        args.spec.calls.budget_tokens = left.tokens;
    } else {
        (args.spec.calls.budget, args.spec.calls.budget_tokens) = (None, None);
    }
    if args.resume.is_some() {
        args.spec.method.keep_only_file();
    }
    match server {
        Some(server) => served::run(&args, &server, run_once),
        None => run_once(&args),
    }
}

/// Checks that a run of an experiment has the settings and problems after which its directory is named.
pub(super) fn check_planned(args: &RunArgs, spec: &RunSpec) -> anyhow::Result<()> {
    match &args.experiment {
        Some(part) if id_of(spec, "")? != part.id => bail!(
            "`{}` does not match the experiment's settings\n\
             hint: if a file has changed since the command began, repeat the command; otherwise remove that directory",
            part.dir_name
        ),
        Some(_) | None => Ok(()),
    }
}

/// Adds up what the runs in the experiment's directory have spent, apart from the run named `except`.
fn spent_in(dir: &Path, except: Option<&str>) -> anyhow::Result<Spending> {
    let mut total = Spending::default();
    for entry in fs::read_dir(dir).with_context(|| format!("read `{}`", dir.display()))? {
        let name = entry?.file_name();
        let is_other_run =
            except.is_none_or(|except| name != except) && !name.to_string_lossy().starts_with('.');
        if is_other_run && let Some((_, spent)) = progress_of(&dir.join(name))? {
            total = total.plus(spent);
        }
    }
    Ok(total)
}

/// Reads a run's state and spending from its store, since a killed run has no current summary. Returns `None` if the
/// run has not begun.
fn progress_of(run_dir: &Path) -> anyhow::Result<Option<(RunState, Spending)>> {
    let data_dir = run_dir.join(STATE_DIR);
    if !data_dir.is_dir() {
        return Ok(None);
    }
    let mut state = PersistentState::open(&data_dir)?;
    let now = CoreClock::start().now();
    let inspected = state.inspect(now)?;
    Ok(inspected.and_then(|(core, run)| Some((core.run_view(now, run)?.state, core.spent(run)?))))
}

/// Creates the experiment's directory, and keeps other processes from running the same experiment.
fn lock(dir: &Path) -> anyhow::Result<File> {
    let file = fs::create_dir_all(dir).and_then(|()| File::open(dir));
    let file = file.with_context(|| format!("create the directory `{}`", dir.display()))?;
    // On a file system without locks, the lock on each run's state still keeps two processes apart.
    if let Err(fs::TryLockError::WouldBlock) = file.try_lock() {
        bail!("another process is running the experiment in `{}`", dir.display());
    }
    Ok(file)
}

/// Returns the command that continues the experiment.
fn command_of(path: &Path, args: &RunArgs) -> String {
    let trust = args.config.trust_config.then(|| "--trust-config".to_owned());
    let flags = trust.into_iter().chain(arguments_of(&args.config.given));
    let words = [path.display().to_string()].into_iter().chain(flags);
    let words = Vec::from_iter(words.map(|word| shell_word(&word)));
    format!("coordinator run --config {}", words.join(" "))
}

//! The coordinator's command-line interface.

mod groups;
#[cfg(all(test, feature = "local"))]
mod reference;
#[cfg(all(test, feature = "local"))]
mod tests;

use std::process::ExitCode;

use anyhow::{anyhow, bail};
use clap::error::ErrorKind;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use roundhouse_core::run::ReportLanguage;
use roundhouse_dataset::Benchmark;
use roundhouse_worker::cli::{ShortHelp as _, tips};
use roundhouse_worker::commands::completions::{self, CompletionsArgs};

use crate::client::{block_on, serve_until_exit};
use crate::commands::{
    alloc, backup, cancel, cert, compact, compare, credential, dataset, drain, evaluate, explain, export,
    fetch, figures, health, pause, priority, prompts, repair, report, reproduce, resume, retry, runs, show,
    start, status, submit, view, watch, workers,
};
#[cfg(feature = "local")]
use crate::commands::{doctor, run};
use crate::console::messages::note;
use crate::console::{exit_code, messages, verbosity};
use crate::flags::config::{FlagValues, typed_flags};
use crate::flags::run::{RunArgs, flag_against_resume};
use crate::flags::spec::has_benchmark_and_inherited_problems;
use crate::messages::list::MessageList;
use crate::request::RunRequest;
use crate::request::machine::Machine;
use crate::spec::benchmark::has_manifest;

/// Benchmark language models on code generation.
#[derive(Debug, Parser)]
#[command(
    name = "coordinator",
    version = roundhouse_proto::release::name(),
    propagate_version = true,
    after_help = "To try it without a model or an API key: `coordinator run --model reference`\n\
                  For help with a command: `coordinator help <COMMAND>`"
)]
pub struct CoordinatorCli {
    /// The subcommand.
    #[command(subcommand)]
    pub command: CoordinatorCommand,
    /// Language of the output, where it is translated
    #[arg(long, global = true, value_name = "zh|en")]
    pub lang: Option<ReportLanguage>,
    /// Print only results, warnings and errors
    #[arg(long, short, global = true)]
    pub quiet: bool,
}

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum CoordinatorCommand {
    /// Run a benchmark on this machine: generate, evaluate and report
    #[command(short_help = &[
        "benchmark", "problems", "subset", "limit", "ids", "samples", "model", "base-url", "method", "language",
        "temperature", "max-tokens", "workers", "budget", "dry-run", "output-dir", "lang", "resume", "config",
        "against-sampling",
    ])]
    #[command(short_example = "coordinator run --benchmark humaneval --model MODEL --limit 5")]
    Run(Box<RunArgs>),
    /// Judge existing programs, such as a `samples.jsonl` from EvalPlus
    #[command(short_help = &[
        "benchmark", "problems", "samples", "limit", "ids", "partial", "language", "model", "output-dir", "lang",
        "time-limit", "python", "coordinator", "run",
    ])]
    Evaluate(Box<evaluate::EvaluateArgs>),
    /// Check whether this machine can judge programs
    #[cfg(feature = "local")]
    Doctor(doctor::DoctorArgs),
    /// Not part of this build
    #[cfg(not(feature = "local"))]
    Doctor,
    /// Submit a run to a coordinator
    #[command(short_help = &[
        "benchmark", "problems", "subset", "limit", "ids", "samples", "model", "endpoint", "method", "language",
        "temperature", "max-tokens", "budget", "dry-run", "access", "coordinator", "wait", "new", "config",
        "against-sampling",
    ])]
    Submit(Box<submit::SubmitArgs>),
    /// Show the progress of a coordinator's runs
    Status(status::StatusArgs),
    /// Monitor runs, workers and jobs live in the terminal
    Watch(watch::WatchArgs),
    /// List a coordinator's workers, or remove a dead one
    Workers(workers::WorkersArgs),
    /// Check the health of a coordinator
    Health(health::HealthArgs),
    /// Download a run or an experiment from a coordinator
    Fetch(fetch::FetchArgs),
    /// Pause a run, letting its running jobs finish
    Pause(pause::PauseArgs),
    /// Resume a paused run, or change its budget or its rate limits
    Resume(resume::ResumeArgs),
    /// Change a run's priority
    Priority(priority::PriorityArgs),
    /// Explain why a job is waiting, where it is running, or how it ended
    Explain(explain::ExplainArgs),
    /// Shut down a worker after its running jobs finish
    Drain(drain::DrainArgs),
    /// Cancel a run, keeping its finished results
    Cancel(cancel::CancelArgs),
    /// Retry a run's infrastructure errors or failed problems
    Retry(retry::RetryArgs),
    /// List a coordinator's runs, or delete old ones
    #[command(subcommand)]
    Runs(runs::RunsCommand),
    /// Start a coordinator, which accepts runs and distributes jobs to workers
    #[command(short_help = &[
        "listen", "data-dir", "output-dir", "view", "exit-when-done",  "tls-name", "metrics",
        "benchmark", "model",
    ])]
    Start(Box<start::StartArgs>),
    /// Start workers on demand through a batch system such as Slurm
    #[command(subcommand)]
    Alloc(alloc::AllocCommand),
    /// Create, list and revoke credentials for workers and clients
    #[command(subcommand)]
    Credential(credential::CredentialCommand),
    /// Create TLS certificates
    #[command(subcommand)]
    Cert(cert::CertCommand),
    /// List, inspect, download, verify or export benchmarks
    #[command(subcommand)]
    Dataset(dataset::DatasetCommand),
    /// Show the prompt templates, or export them to files
    #[command(subcommand)]
    Prompts(prompts::PromptsCommand),
    /// Show why a problem passed or failed
    Show(show::ShowArgs),
    /// Browse runs, problems and programs in a web browser
    View(view::ViewArgs),
    /// Regenerate a run's reports from its stored state or summary.json
    Report(report::ReportArgs),
    /// Export a run's results as samples, a table or an evaluation log
    Export(export::ExportArgs),
    /// Write the figures of runs as SVG files, sized for a paper's column
    Figures(figures::FiguresArgs),
    /// Print or run the command that reproduces a run
    Reproduce(reproduce::ReproduceArgs),
    /// Back up a data directory to a single file, even while it is in use
    Backup(backup::BackupArgs),
    /// Restore a data directory from a backup
    Restore(backup::RestoreArgs),
    /// Check a data directory, and rebuild its database if it is damaged
    Repair(repair::RepairArgs),
    /// Reclaim disk space in a data directory
    Compact(compact::CompactArgs),
    /// Compare runs by problems solved, significance, cost and time
    Compare(compare::CompareArgs),
    /// Generate a shell completion script
    Completions(CompletionsArgs),
    /// Run as the `worker` program
    #[command(subcommand, hide = true, display_name = "worker")]
    Worker(roundhouse_worker::cli::WorkerCommand),
}

/// Parses the command line and runs the command.
pub fn main() -> ExitCode {
    #[cfg(feature = "local")]
    roundhouse_judge::enter_if_sandbox();

    let (cli, typed) = parse();
    let result = match cli.command {
        CoordinatorCommand::Worker(command) => {
            return roundhouse_worker::cli::start(command);
        }
        command => start_log().and_then(|()| run(command, &typed)),
    };

    result.unwrap_or_else(|error| {
        messages::print_repeats();
        messages::error(&error);
        exit_code::for_error(&error).into()
    })
}

/// Like [`Parser::parse`], with extra checks that depend on whether a value came from a flag or the environment. Also
/// returns the subcommand's flags as they were typed.
fn parse() -> (CoordinatorCli, FlagValues) {
    if let Err(error) = roundhouse_proto::language::load_user_file() {
        clap::Error::raw(ErrorKind::InvalidValue, format!("{error}\n")).exit();
    }

    let mut command = groups::with_headings(CoordinatorCli::command());
    let mut matches = tips::matches_or_exit(&mut command, is_benchmark);
    if matches.get_flag("quiet") {
        verbosity::be_quiet();
    }

    if let Some((name, sub_matches)) = matches.subcommand()
        && has_benchmark_and_inherited_problems(sub_matches)
    {
        note!(
            "ignoring `ROUNDHOUSE_PROBLEMS`, since `--benchmark` is given; `--problems` names files for it"
        );
        command = without_problems_variable(name);
        matches = command.get_matches_mut();
    }

    if let Some((name @ ("run" | "evaluate"), sub_matches)) = matches.subcommand()
        && let Some(subcommand) = command.find_subcommand(name)
        && let Some(flag) = flag_against_resume(subcommand, sub_matches)
    {
        resume_conflict(subcommand, flag).exit();
    }

    let mut cli = CoordinatorCli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    if let Some((_, sub_matches)) = matches.subcommand()
        && let CoordinatorCommand::Start(args) = &mut cli.command
    {
        args.describes_run = start::is_described(sub_matches);
    }
    (cli, subcommand_flags(&command, &matches))
}

/// Whether a word names a built-in benchmark or a benchmark's directory, with or without a variant.
fn is_benchmark(word: &str) -> bool {
    let name = word.split(':').next().unwrap_or_default();
    Benchmark::named(name).is_some() || has_manifest(name)
}

/// Returns the subcommand's flags as they were typed.
fn subcommand_flags(command: &clap::Command, matches: &clap::ArgMatches) -> FlagValues {
    if let Some((name, sub_matches)) = matches.subcommand()
        && let Some(subcommand) = command.find_subcommand(name)
    {
        typed_flags(subcommand, sub_matches)
    } else {
        FlagValues::new()
    }
}

fn without_problems_variable(subcommand: &str) -> clap::Command {
    let without_variable = |command: clap::Command| command.mut_arg("problems", |flag| flag.env(None));
    CoordinatorCli::command().mut_subcommand(subcommand, without_variable)
}

/// Returns the request of a `run` or `evaluate` command that describes one run on this machine.
fn request_for(words: &[String], messages: &mut MessageList) -> anyhow::Result<RunRequest<Machine>> {
    let parse_with = |command: clap::Command| {
        command
            .no_binary_name(true)
            .try_get_matches_from(words)
            .map_err(|error| {
                let text = error.to_string();
                let first_line = text.lines().next().unwrap_or_default();
                anyhow!("{}", first_line.trim_start_matches("error: "))
            })
    };

    let mut matches = parse_with(CoordinatorCli::command())?;
    if let Some((name, sub_matches)) = matches.subcommand()
        && has_benchmark_and_inherited_problems(sub_matches)
    {
        matches = parse_with(without_problems_variable(name))?;
    }

    let command = CoordinatorCli::from_arg_matches(&matches)?.command;
    if let CoordinatorCommand::Run(args) = command {
        Ok(args.into_request(None))
    } else if let CoordinatorCommand::Evaluate(args) = command {
        let requests =
            args.local_requests(&subcommand_flags(&CoordinatorCli::command(), &matches), messages)?;
        let [request] = requests
            .try_into()
            .map_err(|_| anyhow!("expected only one path for `--samples`"))?;
        Ok(request)
    } else {
        bail!("expected `run` or `evaluate`")
    }
}

/// Returns the error for a flag that `run` or `evaluate` cannot take when it continues a stored run.
fn resume_conflict(subcommand: &clap::Command, flag: &clap::Arg) -> clap::Error {
    let name = subcommand.get_name();
    let resume = if name == "run" {
        "--resume <RUN_DIR>"
    } else {
        "--run <RUN_DIR>"
    };

    let text = format!("the argument '{resume}' cannot be used with '{flag}'");
    subcommand
        .clone()
        .override_usage(format!("coordinator {name} {resume}"))
        .error(ErrorKind::ArgumentConflict, text)
}

/// Initialises logging. By default only errors are logged.
fn start_log() -> anyhow::Result<()> {
    roundhouse_runtime::log::start("error", std::io::stderr)
        .map_err(|error| exit_code::usage(error.to_string()))
}

fn run(command: CoordinatorCommand, typed: &FlagValues) -> anyhow::Result<ExitCode> {
    roundhouse_runtime::open_files::raise_limit();

    let success = |()| ExitCode::SUCCESS;
    match command {
        #[cfg(feature = "local")]
        CoordinatorCommand::Run(args) => run::run(&args, typed),
        #[cfg(not(feature = "local"))]
        CoordinatorCommand::Run(_) => Err(crate::console::exit_code::without_judge(
            "run",
            "use `coordinator submit` with workers on other hosts",
        )),
        #[cfg(feature = "local")]
        CoordinatorCommand::Doctor(args) => block_on(doctor::run(&args)),
        #[cfg(not(feature = "local"))]
        CoordinatorCommand::Doctor => Err(crate::console::exit_code::without_judge(
            "doctor",
            "run it on a host that judges",
        )),
        CoordinatorCommand::Evaluate(args) => evaluate::run(&args, typed),
        CoordinatorCommand::Submit(args) => submit::run(&args, typed),
        CoordinatorCommand::Status(args) => block_on(status::run(&args)).map(success),
        CoordinatorCommand::Workers(args) => block_on(workers::run(&args)).map(success),
        CoordinatorCommand::Health(args) => block_on(health::run(&args)),
        CoordinatorCommand::Fetch(args) => block_on(fetch::run(&args)).map(success),
        CoordinatorCommand::Pause(args) => block_on(pause::run(&args)),
        CoordinatorCommand::Resume(args) => block_on(resume::run(&args)),
        CoordinatorCommand::Priority(args) => block_on(priority::run(&args)),
        CoordinatorCommand::Explain(args) => block_on(explain::run(&args)).map(success),
        CoordinatorCommand::Drain(args) => block_on(drain::run(&args)),
        CoordinatorCommand::Cancel(args) => block_on(cancel::run(&args)),
        CoordinatorCommand::Retry(args) => block_on(retry::run(&args)),
        CoordinatorCommand::Runs(command) => block_on(runs::run(&command)),
        CoordinatorCommand::Start(args) => serve_until_exit(start::run(&args, typed)),
        CoordinatorCommand::Alloc(command) => block_on(alloc::run(&command)).map(success),
        CoordinatorCommand::Credential(command) => credential::run(&command).map(success),
        CoordinatorCommand::Cert(command) => cert::run(&command).map(success),
        CoordinatorCommand::Dataset(command) => dataset::run(&command),
        CoordinatorCommand::Prompts(command) => prompts::run(&command).map(success),
        CoordinatorCommand::Show(args) => show::run(&args).map(success),
        CoordinatorCommand::Watch(args) => block_on(watch::run(&args)).map(success),
        CoordinatorCommand::View(args) => serve_until_exit(view::run(&args)).map(success),
        CoordinatorCommand::Report(args) => report::run(&args).map(success),
        CoordinatorCommand::Export(args) => export::run(&args).map(success),
        CoordinatorCommand::Figures(args) => figures::run(&args).map(success),
        CoordinatorCommand::Reproduce(args) => reproduce::run(&args, request_for).map(success),
        CoordinatorCommand::Backup(args) => backup::run(&args).map(success),
        CoordinatorCommand::Restore(args) => backup::restore_backup(&args).map(success),
        CoordinatorCommand::Repair(args) => repair::run(&args),
        CoordinatorCommand::Compact(args) => compact::run(&args).map(success),
        CoordinatorCommand::Compare(args) => compare::run(&args).map(success),
        CoordinatorCommand::Completions(args) => completions::run(&args, CoordinatorCli::command()),
        CoordinatorCommand::Worker(command) => Ok(roundhouse_worker::cli::run(command)),
    }
}

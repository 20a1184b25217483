//! `coordinator evaluate`: judges existing programs the same way that `coordinator run` judges generated ones, and
//! writes the same files.

#[cfg(feature = "local")]
mod experiment;
mod file_names;

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::str::FromStr;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use roundhouse_proto::{ExtractionRule, GenerationMethod, Language};
use roundhouse_runtime::address::AddressList;
use roundhouse_storage::data_dir::STATE_DIR;

use crate::client::{AccessOptions, CoordinatorConnection, block_on};
use crate::console::exit_code::{WithHint as _, usage};
use crate::console::messages::printing;
use crate::console::verbosity;
use crate::execute::fleet;
use crate::flags::config::FlagValues;
use crate::flags::judging::{HostArgs, JudgingArgs};
use crate::flags::selection::SelectionArgs;
use crate::flags::spec::OutputArgs;
use crate::flags::values::percent;
use crate::messages::list::MessageList;
use crate::request::command::TypedCommand;
use crate::request::machine::Machine;
use crate::request::method::MethodChoice;
use crate::request::options::RunOptions;
use crate::request::{
    AnswerSource, DEFAULT_OUTPUT_DIR, Fleet, FleetOutput, FleetRequest, Reuse, RunRequest, SampleSource,
    Stages,
};
use crate::run_search::samples_or_one_run;
use crate::saved::runs::stages::refuse_later_stage;
use crate::spec::past_run;

/// The flags that cannot apply to a coordinator's workers.
const LOCAL_FLAGS: [&str; 3] = ["allow_weak_isolation", "i_know_this_is_unsafe", "allow_loopback"];

/// Arguments of `coordinator evaluate`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Samples can be in the formats that benchmark harnesses write: rows with `task_id` and \
`completion`, `solution` or `response`, \
rows with a list in `code_list`, `completions` or `output`, an object that maps ids to lists of answers, or one list \
of programs per problem. A directory can hold files such as `HumanEval_0/0.py`, one JSON file per problem, or a run. \
With several samples per problem, pass@k is reported too.


Exit codes: 0 done · 1 error · 2 usage · 3 finished, but some problems have no verdict · 100 below --fail-under · \
130 interrupted (the state is saved, and the command to resume is printed)")]
pub struct EvaluateArgs {
    /// A built-in benchmark (see `coordinator dataset list`) or a benchmark directory
    #[arg(
        long,
        value_name = "NAME[:VARIANT]|DIR",
        help_heading = "Problems and samples"
    )]
    benchmark: Option<String>,
    /// Problem files or contest packages, or a directory of them, as in `coordinator run`
    #[arg(
        long,
        value_name = "PATH",
        num_args = 1..,
        env = "ROUNDHOUSE_PROBLEMS",
        help_heading = "Problems and samples"
    )]
    problems: Vec<PathBuf>,
    /// The programs to judge: a samples file, a directory of samples, or a run directory
    ///
    /// Each of several paths becomes a run, and the command ends with their table. `--model` or `--method` may then apply
    /// to all, and each path supplies the other name.
    ///
    /// A run's built-in benchmark and its judging flags are kept, unless other flags or another benchmark replace them.
    #[arg(
        long,
        value_name = "FILE|DIR",
        num_args = 1..,
        required_unless_present = "resume",
        help_heading = "Problems and samples"
    )]
    samples: Vec<PathBuf>,
    /// Judge the directory that `run --generate-only` wrote, in place
    ///
    /// The directory contains the tests and the settings. The run keeps its model, tokens and cost. Until its first
    /// verdict, it takes judging flags such as `--time-limit`. An experiment's directory stands for all of its runs.
    #[arg(
        long = "run",
        value_name = "RUN_DIR",
        conflicts_with_all = ["partial", "method", "coordinator", "access"],
        help_heading = "Problems and samples"
    )]
    resume: Option<PathBuf>,
    /// Also judge the program of each round, if `--samples` is the directory of a local run
    #[arg(
        long,
        conflicts_with_all = ["model", "method", "coordinator", "access"],
        help_heading = "Problems and samples"
    )]
    evaluate_rounds: bool,
    /// Model name to show in the reports [default: a run's own model, or the name of the samples file]
    #[arg(long, value_name = "NAME", help_heading = "Output")]
    model: Option<String>,
    /// Method name to show in the reports [default: a run's own method, or none]
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new(), help_heading = "Output")]
    method: Option<String>,
    /// Which problems to judge.
    #[command(flatten)]
    selection: SelectionArgs,
    /// Skip missing samples instead of failing
    ///
    /// This covers problems that have no sample, and samples that an unfinished run has not generated yet.
    #[arg(long, help_heading = "Problems and samples")]
    partial: bool,
    /// Directory in which to create the run directory
    #[arg(
        long,
        value_name = "DIR",
        env = "ROUNDHOUSE_OUTPUT_DIR",
        default_value = DEFAULT_OUTPUT_DIR,
        help_heading = "Output"
    )]
    output_dir: PathBuf,
    #[command(flatten)]
    output: OutputArgs,
    /// Judge on this coordinator's workers instead of on this machine
    ///
    /// The run directory is then created on the coordinator's host.
    #[arg(
        long,
        value_name = "ADDRESS",
        conflicts_with_all = LOCAL_FLAGS,
        help_heading = "Connection"
    )]
    coordinator: Option<AddressList>,
    /// Like `--coordinator`, but read the address and the credential from this access file
    #[arg(
        long,
        value_name = "FILE",
        conflicts_with_all = LOCAL_FLAGS,
        help_heading = "Connection"
    )]
    access: Option<PathBuf>,
    /// Programming language of samples that have no `language` field [default: python3]
    ///
    /// One of `python3`, `cpp`, `c`, `rust`, `java`, `javascript`, `go`, `pypy3`, `typescript`, `csharp`, `php`,
    /// `bash`, or a language that you define.
    #[arg(long, value_name = "LANGUAGE", help_heading = "Problems and samples")]
    language: Option<Language>,
    /// Treat every answer as a whole reply, and extract its program by this rule, as a run does
    ///
    /// Replies in the field `response` need no flag. For a run directory, the stored replies are extracted again.
    #[arg(
        long,
        value_name = "usual|last-block|definitions|standalone|tagged",
        help_heading = "Problems and samples"
    )]
    extraction: Option<ExtractionRule>,
    /// Exit with code 100 if Pass@1 is below this percentage
    #[arg(long, value_name = "PERCENT", value_parser = percent(), help_heading = "Output")]
    fail_under: Option<f64>,
    #[command(flatten)]
    judging: JudgingArgs,
    #[command(flatten)]
    host: HostArgs,
}

/// Judges the programs.
pub fn run(args: &EvaluateArgs, typed: &FlagValues) -> anyhow::Result<ExitCode> {
    if args.samples.len() > 1 {
        verbosity::begin_experiment();
    }

    if args.is_for_fleet() {
        judge_on_fleet(args, typed)
    } else {
        judge_here(args, typed)
    }
}

fn judge_on_fleet(args: &EvaluateArgs, typed: &FlagValues) -> anyhow::Result<ExitCode> {
    let request = FleetRequest {
        runs: printing(|messages| args.run_requests(&Fleet::default(), typed, messages))?,
        subdirectory: String::new(),
        is_experiment: false,
        reuse: Reuse::StoredRuns,
        output: FleetOutput::Follow,
        command: TypedCommand::default(),
    };

    // The variables never choose a fleet for this command, but they complete the flags that do.
    let coordinator = AccessOptions {
        access: args.access.clone().or(variable("ROUNDHOUSE_ACCESS")?),
        coordinator: args.coordinator.clone().or(variable("ROUNDHOUSE_COORDINATOR")?),
        credential_file: variable("ROUNDHOUSE_CREDENTIAL_FILE")?,
        tls_ca: variable("ROUNDHOUSE_TLS_CA")?,
    };
    block_on(async { fleet::execute(&CoordinatorConnection::new(&coordinator)?, &request).await })
}

#[cfg(feature = "local")]
fn judge_here(args: &EvaluateArgs, typed: &FlagValues) -> anyhow::Result<ExitCode> {
    use crate::request::{Approval, LocalRequest};

    let mut runs = printing(|messages| args.local_requests(typed, messages))?;
    if runs.len() > 1 {
        return crate::execute::local::judge_each(runs);
    }

    let run = runs.remove(0);
    let run_dirs = match run.stored_run() {
        Some(dir) => experiment::run_dirs(dir)?,
        None => Vec::new(),
    };

    let request = LocalRequest {
        runs: experiment::requests(run, &run_dirs),
        experiment: None,
        approval: Approval::Given,
    };
    let code = crate::execute::local::execute(&request)?;

    if run_dirs.is_empty() {
        return Ok(code);
    }
    experiment::conclude(
        &run_dirs,
        code,
        args.output.lang.unwrap_or_default(),
        args.fail_under,
    )
}

#[cfg(not(feature = "local"))]
fn judge_here(args: &EvaluateArgs, _typed: &FlagValues) -> anyhow::Result<ExitCode> {
    use crate::console::exit_code::without_judge;

    Err(match args.resume {
        None => without_judge("evaluate", "add `--coordinator ADDRESS`"),
        Some(_) => without_judge("evaluate --run", "use `--samples` with `--coordinator ADDRESS`"),
    })
}

impl EvaluateArgs {
    fn is_for_fleet(&self) -> bool {
        self.coordinator.is_some() || self.access.is_some()
    }

    /// Returns the requests to judge on this machine. There is at least one.
    pub(crate) fn local_requests(
        &self,
        typed: &FlagValues,
        messages: &mut MessageList,
    ) -> anyhow::Result<Vec<RunRequest<Machine>>> {
        let eval_workers = variable("ROUNDHOUSE_EVAL_WORKERS")?;
        if eval_workers.is_some_and(|slots| !(1..=4096).contains(&slots)) {
            return Err(usage("`ROUNDHOUSE_EVAL_WORKERS` must be from 1 to 4096"));
        }

        let machine = Machine {
            host: self.host.clone().into(),
            eval_workers,
            output_dir: self.output_dir.clone(),
            ..Machine::default()
        };
        self.run_requests(&machine, typed, messages)
    }

    /// Returns a request for each path of `--samples`, or the one for `--run`.
    fn run_requests<Place: Clone>(
        &self,
        place: &Place,
        typed: &FlagValues,
        messages: &mut MessageList,
    ) -> anyhow::Result<Vec<RunRequest<Place>>> {
        let request = |options, answers| RunRequest {
            options,
            answers,
            stages: Stages::Judge,
            baseline: None,
            fail_under: self.fail_under,
            place: place.clone(),
        };
        if self.samples.is_empty() {
            let dir = self
                .resume
                .clone()
                .expect("either `--samples` or `--run` is required");
            return Ok(vec![request(self.options(typed), AnswerSource::StoredRun(dir))]);
        }

        let mut names = self.names_from_paths()?.into_iter();
        let mut requests = Vec::new();
        for path in &self.samples {
            let mut options = self.options(typed);
            let samples = self.sample_source(path, &mut options, messages)?;

            // A run's directory has supplied its own names by now.
            if self.model.is_some() {
                options.given_method = options.given_method.or(names.next());
            } else {
                options.model = options.model.or(names.next());
            }
            requests.push(request(options, AnswerSource::Samples(samples)));
        }
        Ok(requests)
    }

    /// Returns the name that each of several paths supplies. A single path supplies none.
    fn names_from_paths(&self) -> anyhow::Result<Vec<String>> {
        if self.samples.len() < 2 {
            return Ok(Vec::new());
        }
        if self.model.is_some() && self.method.is_some() {
            return Err(
                usage("`--model` and `--method` would give several samples files the same names")
                    .hint("leave out one of the two flags, and each file's path supplies that name"),
            );
        }
        file_names::distinct_names(&self.samples)
    }

    fn options(&self, typed: &FlagValues) -> RunOptions {
        RunOptions {
            benchmark: self.benchmark.clone(),
            problems: self.problems.clone(),
            model: self.model.clone(),
            given_method: self.method.clone(),
            selection: self.selection.clone().into(),
            language: self.language,
            extraction: self.extraction,
            evaluate_rounds: self.evaluate_rounds,
            judging: self.judging.clone().into(),
            lang: self.output.lang,
            files: self.output.files,
            given_flags: typed.clone(),
            ..RunOptions::default()
        }
    }

    /// Describes the programs at `path`. If they are a run's, `options` get what that run has recorded.
    fn sample_source(
        &self,
        path: &Path,
        options: &mut RunOptions,
        messages: &mut MessageList,
    ) -> anyhow::Result<SampleSource> {
        let path = samples_or_one_run(path)?;
        refuse_later_stage(&path)?;
        options.method.choice = Some(MethodChoice::BuiltIn(GenerationMethod::Direct));

        let keeps_names = self.model.is_none() && self.method.is_none();
        let is_run = path.join(STATE_DIR).exists() && keeps_names && !self.is_for_fleet();
        let mut samples = SampleSource {
            path,
            is_partial: self.partial,
            keeps_sessions: is_run || self.evaluate_rounds,
            run_content: None,
            former_comparator: None,
        };
        past_run::complete(options, &mut samples, messages)?;

        if options.benchmark.is_none() && options.problems.is_empty() {
            return Err(
                usage("`--samples` does not say which problems its programs solve")
                    .hint("add `--benchmark NAME` or `--problems PATH`"),
            );
        }
        Ok(samples)
    }
}

/// Reads a variable for which this command has no flag.
fn variable<T: FromStr<Err: Display>>(name: &str) -> anyhow::Result<Option<T>> {
    let Some(value) = std::env::var_os(name) else {
        return Ok(None);
    };

    let Some(text) = value.to_str().filter(|text| !text.is_empty()) else {
        return Err(usage(format!("`{name}` is empty, or is not UTF-8")));
    };

    match text.parse() {
        Ok(value) => Ok(Some(value)),
        Err(error) => Err(usage(format!("invalid value in `{name}`: {error}"))),
    }
}

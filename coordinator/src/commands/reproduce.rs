//! `coordinator reproduce RUN_DIR`: prints or runs the command that reproduces a run's score.

mod check;
mod comparison;

use std::fmt::Display;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, bail};
use clap::Args;
use roundhouse_dataset::Benchmark;
use roundhouse_dataset::bundled::{self, BUNDLED};
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::run::benchmark::ProtocolDeparture;
use roundhouse_proto::run::judging::TimeLimitScope;
use roundhouse_proto::shell::shell_word;
use roundhouse_proto::{Digest, MethodId};
use roundhouse_results::analysis::recipe::{ProgramSource, RunRecipe};
use roundhouse_results::files::run_dir::name::SOURCE_DIR;
use roundhouse_results::model::provenance::REFERENCE_MODEL;
use roundhouse_text::quote::quoted;
use roundhouse_worker::external::InstalledMethod;
use roundhouse_worker::generate::prompts;

use crate::console::exit_code::{WithHint as _, usage};
use crate::console::messages::{note, printing, warning};
use crate::console::table::print;
use crate::data::hub::Hub;
use crate::messages::list::MessageList;
use crate::request::RunRequest;
use crate::request::machine::Machine;
use crate::run_search::one_run;
use crate::saved::runs::read_summary;
use crate::saved::runs::stages::refuse_later_stage;
use crate::spec::benchmark::{BenchmarkChoice, has_manifest, recorded_name, split};
use crate::spec::kept_flags::time_limit_scope;
use crate::spec::protocol;

/// What the printed command has in place of an address that the user has not given.
const URL_PLACEHOLDER: &str = "URL";

/// Turns the arguments that follow `coordinator` into the request that the program makes of them.
pub type CommandParser = fn(&[String], &mut MessageList) -> anyhow::Result<RunRequest<Machine>>;

/// Arguments of `coordinator reproduce`.
#[derive(Clone, Debug, Args)]
pub struct ReproduceArgs {
    /// The run directory; only its summary.json is needed
    #[arg(value_name = "RUN_DIR")]
    run_dir: PathBuf,
    /// Run the command instead of printing it; a run that used a model server also needs `--base-url` or `--endpoint`
    #[arg(long)]
    run: bool,
    /// New location of the benchmark directory, if it has moved
    #[arg(long, value_name = "DIR")]
    benchmark: Option<String>,
    /// New location of a problem file, if it has moved; the content must be unchanged; repeatable
    #[arg(long, value_name = "PATH")]
    problems: Vec<PathBuf>,
    /// Base URL of the model server
    #[arg(long, value_name = "URL")]
    base_url: Option<String>,
    /// Name of the model's endpoint
    #[arg(long, value_name = "NAME", conflicts_with = "base_url")]
    endpoint: Option<String>,
    /// The recording, if the run replayed recorded answers
    #[arg(long, value_name = "FILE")]
    recording: Option<PathBuf>,
    /// Directory of prompt templates, if the run used custom ones
    #[arg(long, value_name = "DIR")]
    prompts: Option<PathBuf>,
    /// The method's file, if the run used a method of your own; the content must be unchanged
    #[arg(long, value_name = "PATH")]
    method: Option<PathBuf>,
    /// Directory of checkers and interactors, if the run used one
    #[arg(long, value_name = "DIR")]
    checkers: Option<PathBuf>,
    /// The run's `--comparator`, if that named a file, as in `checker:FILE`
    #[arg(long, value_name = "RULE")]
    comparator: Option<String>,
    /// The list of problems that cannot be judged, if the run used one
    #[arg(long, value_name = "FILE")]
    quarantine: Option<PathBuf>,
}

/// Prints the command, or runs it.
pub fn run(args: &ReproduceArgs, parse: CommandParser) -> anyhow::Result<()> {
    let args = &ReproduceArgs {
        run_dir: one_run(&args.run_dir)?,
        ..args.clone()
    };

    refuse_later_stage(&args.run_dir)?;
    let mut recipe = RunRecipe::from_summary(&read_summary(&args.run_dir)?)?;
    if recipe.data_set.as_ref().map(time_limit_scope) == Some(TimeLimitScope::Call) {
        recipe.omit_test_time_limit();
    }

    let command_args = command_args(args, &recipe)?;
    if !args.run {
        // The command comes first, since the check has to unpack all of the run's problems.
        print(&format!("{}\n", command_line(&command_args)))?;
        comparison::explain(&args.run_dir, &command_args);
        check::warn_of_differences(&recipe, &command_args, parse);
        return Ok(());
    }

    comparison::explain(&args.run_dir, &command_args);
    check::warn_of_differences(&recipe, &command_args, parse);
    let program = std::env::current_exe().context("find this program")?;
    Err(Command::new(program).args(command_args).exec()).context("start the run")
}

fn command_line(args: &[String]) -> String {
    let words: Vec<String> = args.iter().map(|word| shell_word(word)).collect();
    format!("coordinator {}", words.join(" "))
}

/// The flags of the command, as separate words.
#[derive(Default)]
struct Flags {
    words: Vec<String>,
}

impl Flags {
    fn add(&mut self, name: &str, value: impl Display) {
        self.words.extend([name.to_owned(), value.to_string()]);
    }

    /// Adds a flag, in place of any earlier value.
    fn replace(&mut self, name: &str, value: impl Display) {
        if let Some(index) = self.words.windows(2).position(|pair| pair[0] == name) {
            self.words.drain(index..index + 2);
        }
        self.add(name, value);
    }
}

/// Builds the arguments that follow `coordinator` in the command.
fn command_args(args: &ReproduceArgs, recipe: &RunRecipe) -> anyhow::Result<Vec<String>> {
    note_release_differences(recipe);

    let mut flags = Flags::default();
    let command = add_source_flags(args, &recipe.source, &mut flags)?;

    let name = find_benchmark(args, recipe)?;
    let choice = printing(|messages| BenchmarkChoice::from_flag(name.as_deref(), messages))
        .context("read the benchmark of the run, or that of `--benchmark DIR`")?;
    if let Some(name) = name {
        flags.add("--benchmark", name);
    }
    for file in problems(args, recipe, choice.as_ref())? {
        flags.add("--problems", file.display());
    }

    if let Some(dir) = &args.checkers {
        flags.add("--checkers", dir.display());
    } else if recipe.needs_checkers {
        return Err(usage("problems of the run had their own checkers")
            .hint("name their directory with `--checkers DIR`"));
    }

    if let Some(id) = &recipe.method_id {
        let method = find_method(args, id)?;
        check::warn_of_method_files(recipe, &method.path)?;
        flags.add("--method", method.location().display());
    } else if command == "run" {
        match &args.prompts {
            Some(dir) => flags.add("--prompts", dir.display()),
            None => check_usual_prompts(recipe, choice.as_ref())?,
        }
    }

    flags.words.extend(recipe.flags.iter().cloned());
    if let Some(rule) = &args.comparator {
        flags.replace("--comparator", rule);
    }
    if let Some(file) = &args.quarantine {
        flags.add("--quarantine", file.display());
    }

    flags.words.insert(0, command.to_owned());
    Ok(flags.words)
}

fn note_release_differences(recipe: &RunRecipe) {
    let version = &recipe.version;
    let own_version = env!("CARGO_PKG_VERSION");
    if version != own_version {
        note!("the run was made by version {version}, this is {own_version}");
    }

    // Fingerprints show whether the separation has really changed.
    if recipe.has_joined && recipe.fingerprints.is_none() {
        note!(
            "tests of the run ran in the program's process; where the benchmark now separates them, verdicts may \
             differ"
        );
    }
}

/// Adds the flags that say where the programs come from, and returns the subcommand that takes them.
fn add_source_flags(
    args: &ReproduceArgs,
    source: &ProgramSource,
    flags: &mut Flags,
) -> anyhow::Result<&'static str> {
    match source {
        ProgramSource::Given(model) => {
            if args.base_url.is_some() || args.endpoint.is_some() {
                warning!("the model's address has no effect, because the run only judged given programs");
            }
            flags.add("--samples", args.run_dir.display());
            flags.add("--model", model);
            Ok("evaluate")
        }
        ProgramSource::Offline(model) => {
            let model = match &args.recording {
                Some(file) => format!("recorded:{}", file.display()),
                None if model == REFERENCE_MODEL => model.clone(),
                None => {
                    return Err(usage("the run replayed recorded answers")
                        .hint("name their file with `--recording FILE`"));
                }
            };
            flags.add("--model", model);
            Ok("run")
        }
        ProgramSource::Model(model) => {
            flags.add("--model", model);
            match (&args.base_url, &args.endpoint) {
                (Some(url), _) => flags.add("--base-url", url),
                (None, Some(name)) => flags.add("--endpoint", name),
                (None, None) if args.run => {
                    return Err(usage("`--run` needs the address of the model")
                        .hint("add `--base-url URL` or `--endpoint NAME`"));
                }
                (None, None) => {
                    flags.add("--base-url", URL_PLACEHOLDER);
                    note!("put the address of the model server in place of `{URL_PLACEHOLDER}`");
                }
            }
            Ok("run")
        }
    }
}

/// Returns the benchmark to name in the command. Fails if it is a recorded directory that cannot be found from here.
fn find_benchmark(args: &ReproduceArgs, recipe: &RunRecipe) -> anyhow::Result<Option<String>> {
    let data_set = recipe.data_set.as_ref();
    let recorded = data_set.and_then(|data_set| recorded_name(&data_set.benchmark));
    if args.benchmark.is_none()
        && let Some((directory, _)) = recorded.as_deref().map(split)
        && Benchmark::named(directory).is_none()
        && !has_manifest(directory)
    {
        bail!(
            Diagnostic::new(format!(
                "the run used the benchmark in {}, but that path leads to none from here",
                quoted(directory)
            ))
            .hint("repeat the command in the directory where the run was started, or add `--benchmark DIR`")
        );
    }

    Ok(benchmark_name(args.benchmark.as_deref(), recorded.as_deref()))
}

/// Checks that the run used the default templates, so that the command needs no `--prompts`.
fn check_usual_prompts(recipe: &RunRecipe, choice: Option<&BenchmarkChoice>) -> anyhow::Result<()> {
    // A published wording is not at hand without a download, but the run's departures say what has replaced it.
    if let Some(rules) = recipe.data_set.as_ref().map(|data_set| &data_set.benchmark)
        && rules.wording.is_some()
    {
        let mut departures = rules.departures.iter().flatten();
        return match departures.find(|departure| departure.setting == ProtocolDeparture::PROMPTS) {
            Some(replaced) => Err(other_template(&replaced.run)),
            None => Ok(()),
        };
    }

    let protocol = if recipe.is_of_base_model {
        None
    } else {
        choice.and_then(BenchmarkChoice::protocol)
    };
    let method = recipe.method.parse().unwrap_or_default();
    let usual = prompts::hashes(&protocol::prompts(protocol, method).templates);

    for (name, digest) in &recipe.prompts {
        if usual.get(name) != Some(digest) {
            return Err(other_template(name));
        }
    }
    Ok(())
}

fn other_template(name: &str) -> anyhow::Error {
    usage(format!(
        "the run had another prompt template {} than this program",
        quoted(name)
    ))
    .hint("name the directory of its templates with `--prompts DIR`")
}

/// Opens the file of `--method`, and checks that it is the run's external method.
fn find_method(args: &ReproduceArgs, id: &MethodId) -> anyhow::Result<InstalledMethod> {
    let MethodId { name, sha256, .. } = id;
    let mut hint = format!("name the file with the SHA-256 {sha256} with `--method PATH`");
    let copy = args.run_dir.join(SOURCE_DIR);
    if copy.is_dir() {
        hint += &format!(
            "; if you trust the run, you can restore its files from `{}`",
            copy.display()
        );
    }

    let Some(path) = &args.method else {
        return Err(usage(format!("the run used the method {}", quoted(name))).hint(hint));
    };

    let method = if path.exists() {
        InstalledMethod::reopen(id, path)?
    } else {
        InstalledMethod::open(None, path)?
    };
    if !method.id.is_same_code(id) {
        return Err(usage(format!("`{}` differs from the run's method", path.display())).hint(hint));
    }
    Ok(method)
}

/// Returns the value for `--benchmark`. If `moved` gives a new directory but no variant, the recorded variant is kept.
fn benchmark_name(moved: Option<&str>, recorded: Option<&str>) -> Option<String> {
    match (moved.map(split), recorded.map(split)) {
        (Some((directory, None)), Some((_, Some(variant)))) => Some(format!("{directory}:{variant}")),
        _ => moved.or(recorded).map(str::to_owned),
    }
}

/// Returns the paths to pass to `--problems`, after checking that the files match those of the original run. The list
/// is empty for the bundled problems and for files that the benchmark itself specifies.
fn problems(
    args: &ReproduceArgs,
    recipe: &RunRecipe,
    choice: Option<&BenchmarkChoice>,
) -> anyhow::Result<Vec<PathBuf>> {
    let Some(data_set) = &recipe.data_set else {
        return Ok(args.problems.clone());
    };
    if data_set.path == BUNDLED && args.problems.is_empty() {
        if data_set.sha256 != bundled::digest() {
            warning!("the bundled problems have changed since the run");
        }
        return Ok(Vec::new());
    }

    if let Some(benchmark) = choice
        && args.problems.is_empty()
        && data_set.benchmark.has_own_files
    {
        // Do not download the data just to print a command.
        if args.run || !benchmark.needs_download(&[]) {
            let paths = printing(|messages| benchmark.files(&Hub::from_environment(), messages))?;
            check_unchanged(&paths, choice, data_set.sha256)?;
        }
        return Ok(Vec::new());
    }

    let paths = if !args.problems.is_empty() {
        let of_variant = choice.and_then(|choice| choice.variant_files_in(&args.problems));
        of_variant.unwrap_or_else(|| args.problems.clone())
    } else if data_set.paths.is_empty() {
        vec![PathBuf::from(&data_set.path)]
    } else {
        data_set.paths.iter().map(PathBuf::from).collect()
    };
    check_unchanged(&paths, choice, data_set.sha256)?;
    Ok(paths)
}

/// Checks that the files at `paths` have the digest that the run recorded.
fn check_unchanged(
    paths: &[PathBuf],
    choice: Option<&BenchmarkChoice>,
    recorded: Digest,
) -> anyhow::Result<()> {
    let sha256 =
        roundhouse_dataset::digest(paths, choice.map(|choice| choice.benchmark)).map_err(|error| {
            let error = anyhow::Error::from(error);
            Diagnostic::new(format!("read the problems: {error:#}"))
                .hint("name the file with `--problems FILE`")
        })?;
    if sha256 == recorded {
        return Ok(());
    }

    let shown: Vec<String> = paths.iter().map(|path| path.display().to_string()).collect();
    Err(usage(format!(
        "`{}` has changed since the run: its SHA-256 is {sha256}, that of the run's problems was {recorded}",
        shown.join("`, `")
    )))
}

//! `coordinator reproduce RUN_DIR`: prints or runs the command that reproduces a run's score.

use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, bail};
use clap::{Args, Parser as _};
use roundhouse_core::run::fingerprint::RunFingerprints;
use roundhouse_dataset::Benchmark;
use roundhouse_dataset::bundled::{self, BUNDLED};
use roundhouse_proto::Digest;
use roundhouse_proto::shell::shell_word;
use roundhouse_results::analysis::recipe::{ProgramSource, RunRecipe};
use roundhouse_results::model::provenance::REFERENCE_MODEL;
use roundhouse_text::quote::quoted;
use roundhouse_worker::external::InstalledMethod;
use roundhouse_worker::generate::prompts;

use super::evaluate::DefaultFlags;
use super::saved_runs::read_summary;
use super::submit::templates;
use crate::client::table::print;
use crate::console::exit_code::usage;
use crate::console::messages::{note, warning};
use crate::hub::Hub;
use crate::server::driver::stamp;
use crate::spec::args::SpecArgs;
use crate::spec::benchmark::{BenchmarkChoice, has_manifest, split};
use crate::spec::build::RunPlan;
use crate::spec::inputs::RunInputs;
use crate::spec::protocol;

/// Arguments of `coordinator reproduce`.
#[derive(Debug, Args)]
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
    /// The executable, if the run used a method of your own; the content must be unchanged
    #[arg(long, value_name = "PATH")]
    method: Option<PathBuf>,
    /// Directory of checkers and interactors, if the run used one
    #[arg(long, value_name = "DIR")]
    checkers: Option<PathBuf>,
}

/// Prints the command, or runs it.
pub fn run(args: &ReproduceArgs) -> anyhow::Result<()> {
    let recipe = RunRecipe::from_summary(&read_summary(&args.run_dir)?)?;
    let command_args = command_args(args, &recipe)?;
    if !args.run {
        let shown: Vec<String> = command_args.iter().map(|word| shell_word(word)).collect();
        return print(&format!("coordinator {}\n", shown.join(" ")));
    }
    let program = std::env::current_exe().context("find this program")?;
    Err(Command::new(program).args(command_args).exec()).context("start the run")
}

/// Builds the arguments that follow `coordinator` in the command.
fn command_args(args: &ReproduceArgs, recipe: &RunRecipe) -> anyhow::Result<Vec<String>> {
    let (version, own_version) = (&recipe.version, env!("CARGO_PKG_VERSION"));
    if version != own_version {
        note!("the run was made by version {version}, this is {own_version}");
    }
    if recipe.has_joined {
        note!(
            "tests of the run ran in the program's process; where the benchmark now separates them, verdicts may \
             differ"
        );
    }
    let mut command_args = Vec::new();
    let mut flag = |name: &str, value: String| command_args.extend([name.to_owned(), value]);
    let command = match &recipe.source {
        ProgramSource::Given(_) => {
            flag("--samples", args.run_dir.display().to_string());
            "evaluate"
        }
        ProgramSource::Offline(model) => {
            let model = match &args.recording {
                Some(file) => format!("recorded:{}", file.display()),
                None if model == REFERENCE_MODEL => model.clone(),
                None => {
                    return Err(usage(
                        "the run replayed recorded answers\nhint: name their file with `--recording FILE`",
                    ));
                }
            };
            flag("--model", model);
            "run"
        }
        ProgramSource::Model(model) => {
            flag("--model", model.clone());
            match (&args.base_url, &args.endpoint) {
                (Some(url), _) => flag("--base-url", url.clone()),
                (None, Some(name)) => flag("--endpoint", name.clone()),
                (None, None) if args.run => {
                    return Err(usage(
                        "`--run` needs the address of the model\nhint: add `--base-url URL` or `--endpoint NAME`",
                    ));
                }
                (None, None) => {
                    flag("--base-url", "URL".to_owned());
                    note!("put the address of the model server in place of `URL`");
                }
            }
            "run"
        }
    };
    let recorded = recipe.data_set.as_ref().and_then(|data_set| {
        let rules = data_set.benchmark.as_ref()?;
        let variant = rules
            .rules_of_variant
            .as_ref()
            .map(|variant| format!(":{variant}"));
        Some(rules.name.clone()? + &variant.unwrap_or_default())
    });
    let recorded = recorded.as_deref();
    if let (None, Some((directory, _))) = (&args.benchmark, recorded.map(split))
        && Benchmark::named(directory).is_none()
        && !has_manifest(directory)
    {
        bail!(
            "the run used the benchmark in {}, but that path leads to none from here\n\
             hint: repeat the command in the directory where the run was started, or add `--benchmark DIR`",
            quoted(directory)
        );
    }
    let name = benchmark_name(args.benchmark.as_deref(), recorded);
    let choice = BenchmarkChoice::of_flag(name.as_deref())
        .context("read the benchmark of the run, or that of `--benchmark DIR`")?;
    if let Some(name) = name {
        flag("--benchmark", name);
    }
    for file in problems(args, recipe, choice.as_ref())? {
        flag("--problems", file.display().to_string());
    }
    if let Some(dir) = &args.checkers {
        flag("--checkers", dir.display().to_string());
    } else if recipe.needs_checkers {
        return Err(usage(
            "problems of the run had their own checkers\nhint: name their directory with `--checkers DIR`",
        ));
    }
    if let Some(sha256) = recipe.method_sha256 {
        flag("--method", method_path(args, &recipe.method, sha256)?);
    } else if command == "run" {
        let of_choice = choice.as_ref().and_then(BenchmarkChoice::protocol);
        let of_choice = protocol::prompts(
            of_choice.filter(|_| !recipe.is_of_base_model),
            recipe.method.parse().unwrap_or_default(),
        );
        let usual = prompts::hashes(&of_choice.templates);
        let mut own = recipe.prompts.iter();
        let own = own.find(|(name, digest)| usual.get(*name) != Some(digest));
        match (&args.prompts, own) {
            (Some(dir), _) => flag("--prompts", dir.display().to_string()),
            (None, Some((name, _))) => {
                return Err(usage(format!(
                    "the run had another prompt template `{name}` than this program\n\
                     hint: name the directory of its templates with `--prompts DIR`"
                )));
            }
            (None, None) => {}
        }
    }
    command_args.extend(recipe.flags.iter().cloned());
    if choice.is_some_and(|choice| {
        choice.directory.is_some() && (args.run || !choice.needs_download(&args.problems))
    }) {
        match edited_parts(recipe, &command_args) {
            Ok(parts) if parts.is_empty() => {}
            Ok(parts) => warning!(
                "these parts of the benchmark have changed since the run: {}",
                parts.join(", ")
            ),
            Err(error) => note!("it is unknown whether the benchmark has changed since the run: {error:#}"),
        }
    }
    command_args.insert(0, command.to_owned());
    Ok(command_args)
}

/// Returns the parts of the fingerprints that no flag restores, and that `flags` now give another value.
fn edited_parts(recipe: &RunRecipe, flags: &[String]) -> anyhow::Result<Vec<&'static str>> {
    let recorded = recipe
        .fingerprints
        .as_ref()
        .context("the release that made it recorded no fingerprints")?;
    // The first flags say where the programs come from.
    let flags = flags
        .iter()
        .map(String::as_str)
        .skip_while(|flag| *flag != "--benchmark");
    let mut args =
        DefaultFlags::<SpecArgs>::try_parse_from(["run", "--model", "any"].into_iter().chain(flags))?.flags;
    args.api = args.api.filter(|_| recipe.is_of_base_model);
    let inputs = RunInputs::of_fleet(&args, None)?;
    let (loaded, origin) = inputs.load()?;
    let plan = RunPlan::of(
        &args,
        &inputs,
        templates(args.prompts.as_deref())?,
        (&loaded, &origin),
        None,
    )?;
    let current = RunFingerprints::of(&plan.build_spec(stamp())?.0);
    let parts = [
        "statements",
        "base-prompts",
        "test-cases",
        "harness",
        "checkers",
        "separation",
        "scores",
    ];
    let is_edited = |name: &&str| {
        recorded
            .part(name)
            .is_some_and(|was| Some(was) != current.part(name))
    };
    Ok(parts.into_iter().filter(is_edited).collect())
}

/// Returns the path to pass to `--method`, after checking that the file is the run's external method.
fn method_path(args: &ReproduceArgs, name: &str, sha256: Digest) -> anyhow::Result<String> {
    let hint = format!("hint: name the file with the SHA-256 {sha256} with `--method PATH`");
    let Some(path) = &args.method else {
        return Err(usage(format!("the run used the method {}\n{hint}", quoted(name))));
    };
    let method = InstalledMethod::open(None, path)?;
    match method.id.sha256 == sha256 {
        true => Ok(method.path.display().to_string()),
        false => Err(usage(format!(
            "`{}` differs from the run's method\n{hint}",
            path.display()
        ))),
    }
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
    let own = choice.filter(|_| args.problems.is_empty() && data_set.rules().has_own_files);
    let paths = match (own, &args.problems[..], &data_set.paths[..]) {
        // Do not download the data just to print a command.
        (Some(choice), ..) if !args.run && choice.needs_download(&[]) => return Ok(Vec::new()),
        (Some(choice), ..) => choice.files(&Hub::of_environment())?,
        (None, [], []) => vec![PathBuf::from(&data_set.path)],
        (None, [], several) => several.iter().map(PathBuf::from).collect(),
        (None, moved, _) => moved.to_vec(),
    };
    let shown = Vec::from_iter(paths.iter().map(|path| path.display().to_string())).join("`, `");
    let sha256 =
        roundhouse_dataset::digest(&paths, choice.map(|choice| choice.benchmark)).map_err(|error| {
            let error = anyhow::Error::from(error);
            anyhow::anyhow!("read the problems: {error:#}\nhint: name the file with `--problems FILE`")
        })?;
    if sha256 != data_set.sha256 {
        return Err(usage(format!(
            "`{shown}` has changed since the run: its SHA-256 is {sha256}, that of the run's problems was {}",
            data_set.sha256
        )));
    }
    Ok(if own.is_some() { Vec::new() } else { paths })
}

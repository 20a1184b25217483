//! `coordinator dataset serve`: the child process of the Python class `Benchmark`, whose options are these flags.

use std::path::PathBuf;

use clap::Args;
use roundhouse_dataset::Benchmark;
use roundhouse_dataset::samples::SAMPLES_MAX;
use roundhouse_proto::{ExtractionRule, GenerationMethod, Language};
use roundhouse_text::or_none::OrNone;

use crate::console::messages::printing;
use crate::execute::local::{ParentProcess, host_benchmark};
use crate::flags::judging::{HostArgs, JudgingArgs};
use crate::flags::selection::SelectionArgs;
use crate::flags::values::{in_range, or_none};
use crate::request::RunRequest;
use crate::request::machine::Machine;
use crate::request::method::{MethodChoice, MethodOptions};
use crate::request::options::RunOptions;
use crate::spec::benchmark::BenchmarkChoice;

/// Stands for the model, which only the parent process knows.
const MODEL: &str = "unknown";

/// Arguments of `coordinator dataset serve`.
#[derive(Clone, Debug, Args)]
pub struct ServeArgs {
    /// A built-in benchmark, a benchmark's directory, a contest, or a file of problems
    #[arg(long, value_name = "NAME[:VARIANT]|PATH")]
    name: String,
    /// Files to read instead of the benchmark's own
    #[arg(long, value_name = "PATH")]
    problems: Vec<PathBuf>,
    /// Number of replies that each problem will get
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=SAMPLES_MAX as i64))]
    samples: u32,
    /// Sampling temperature that the parent will send
    #[arg(long, value_name = "T|none", value_parser = or_none(in_range(0.0, 2.0)))]
    temperature: Option<OrNone>,
    /// Top-p that the parent will send
    #[arg(long, value_name = "P|none", value_parser = or_none(in_range(f64::MIN_POSITIVE, 1.0)))]
    top_p: Option<OrNone>,
    /// Token limit that the parent will send
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    max_tokens: Option<u32>,
    /// Language of the programs
    #[arg(long, value_name = "LANGUAGE")]
    language: Option<Language>,
    /// How to find the program in a reply
    #[arg(long, value_name = "RULE")]
    extraction: Option<ExtractionRule>,
    /// Directory of templates that replace the built-in ones
    #[arg(long, value_name = "DIR")]
    prompts: Option<PathBuf>,
    /// Number of programs to run at once
    #[arg(long, value_name = "N")]
    slots: u32,
    /// Directory with the lock files of the cores
    #[arg(long, value_name = "DIR")]
    share_cores: PathBuf,
    /// Exit as soon as this process is no longer the parent
    #[arg(long, value_name = "PID")]
    parent: u32,
    /// The parent's interpreter
    #[arg(long, value_name = "PATH")]
    parent_python: PathBuf,
    #[command(flatten)]
    selection: SelectionArgs,
    #[command(flatten)]
    judging: JudgingArgs,
    #[command(flatten)]
    host: HostArgs,
}

/// Serves until a signal arrives or the parent ends.
pub fn run(args: &ServeArgs) -> anyhow::Result<()> {
    let args = args.clone();
    let as_path = [PathBuf::from(&args.name)];
    // A folder of results that is named after a built-in benchmark must not replace that benchmark.
    let is_path = as_path[0].exists() && Benchmark::named(&args.name).is_none();
    let (choice, problems) = if is_path && args.problems.is_empty() {
        printing(|messages| BenchmarkChoice::from_arguments(None, &as_path, &[], messages))?
    } else {
        printing(|messages| BenchmarkChoice::from_arguments(Some(&args.name), &[], &args.problems, messages))?
    };

    // The parent makes one call for each sample.
    let protocol = choice.as_ref().and_then(BenchmarkChoice::protocol);
    let method = match protocol {
        Some(protocol) if protocol.method == GenerationMethod::ChainOfThought => protocol.method,
        Some(_) | None => GenerationMethod::Direct,
    };

    let options = RunOptions {
        problems: problems.to_vec(),
        benchmark: choice.is_some().then_some(args.name),
        model: Some(MODEL.to_owned()),
        method: MethodOptions {
            choice: Some(MethodChoice::BuiltIn(method)),
            ..MethodOptions::default()
        },
        samples: Some(args.samples),
        temperature: args.temperature,
        top_p: args.top_p,
        max_tokens: args.max_tokens,
        language: args.language,
        extraction: args.extraction,
        prompts: args.prompts,
        selection: args.selection.into(),
        judging: args.judging.into(),
        ..RunOptions::default()
    };
    let machine = Machine {
        host: args.host.into(),
        eval_workers: Some(args.slots),
        ..Machine::default()
    };
    let parent = ParentProcess {
        id: args.parent,
        python: args.parent_python,
        core_locks: args.share_cores,
    };

    host_benchmark(&RunRequest::new(options, machine), &parent)
}

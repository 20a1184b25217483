//! The flags that describe a run, which `run`, `submit` and `start` share.

use std::path::PathBuf;

use clap::builder::PossibleValue;
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, ValueEnum};
use roundhouse_core::run::{ReportLanguage, RunFileSet};
use roundhouse_dataset::samples::SAMPLES_MAX;
use roundhouse_proto::{ApiFormat, ExtractionRule, FinalChoice, Language, TesterMode};
use roundhouse_text::or_none::OrNone;
use serde_json::Value;

use super::calls::CallArgs;
use super::judging::JudgingArgs;
use super::method::MethodArgs;
use super::selection::SelectionArgs;
use super::values::{self, in_range};
use crate::flags::config::FlagValues;
use crate::request::options::{ATTEMPTS_MAX, Preset, ProblemNames, RunOptions, SpeakerModel};

/// Whether a command was given `--benchmark`, and its `--problems` value comes only from an environment variable. In
/// that case, the variable is assumed to be meant for other runs.
pub fn has_benchmark_and_inherited_problems(command: &ArgMatches) -> bool {
    let is_known = |id: &str| command.ids().any(|known| known == id);
    let source = |id| {
        if is_known(id) {
            command.value_source(id)
        } else {
            None
        }
    };
    source("benchmark").is_some() && source("problems") == Some(ValueSource::EnvVariable)
}

/// The flags that describe a run, whether local or remote.
#[derive(Clone, Debug, Args)]
pub struct SpecArgs {
    /// A built-in benchmark, such as `humaneval+`, or a benchmark directory
    ///
    /// `coordinator dataset list` shows the built-in benchmarks and their variants, such as
    /// `livecodebench:v6_2408_2505`. The benchmark sets the defaults for the method, the prompt, the sampling and the
    /// number of samples. Its data is downloaded on first use, unless `--problems` points to your own copy.
    #[arg(
        long,
        value_name = "NAME[:VARIANT]|DIR",
        help_heading = "Problems and samples"
    )]
    pub benchmark: Option<String>,
    /// Problem files (such as JSON Lines or CSV) or contest packages, or a directory of them
    ///
    /// A file is in JSON Lines, JSON, CSV, Parquet or Arrow, optionally compressed (.gz, .zst). A package is a directory
    /// or a zip in the format of Kattis, DMOJ or LightCPVerifier.
    ///
    /// The default is the data of `--benchmark`. Without a benchmark it is `./Datasets/code_contests.jsonl`, or the
    /// files that `dataset fetch code_contests` saved there. `--model reference` defaults to the bundled problems.
    #[arg(
        long,
        value_name = "PATH",
        num_args = 1..,
        env = "ROUNDHOUSE_PROBLEMS",
        help_heading = "Problems and samples"
    )]
    pub problems: Vec<PathBuf>,
    /// The model to test, or `reference` for the data set's own solutions
    ///
    /// `reference` calls no model. `recorded:FILE` replays answers saved with `--record`. For `run` only, the default
    /// is a current model from the vendor whose API key is set.
    #[arg(long, value_name = "MODEL", env = "ROUNDHOUSE_MODEL", help_heading = "Model")]
    pub model: Option<String>,
    /// The API used to call the model [default: chat; messages if only ANTHROPIC_API_KEY is set]
    ///
    /// `completions` measures a base model, using the benchmark's prompt and stop sequences. In a cluster, choose among
    /// the other three with the `--api` of `worker join`.
    #[arg(
        long,
        value_name = "chat|completions|responses|messages",
        help_heading = "Model"
    )]
    pub api: Option<ApiFormat>,
    /// Use a different model for one role (`analyst`, `coder` or `tester`); repeatable
    #[arg(long, value_name = "SPEAKER=MODEL", help_heading = "Generation")]
    pub model_for: Vec<SpeakerModel>,
    /// The method.
    #[command(flatten)]
    pub method: MethodArgs,
    /// Which part of an answer to judge [default: the benchmark's, or usual]
    ///
    /// `usual` takes the code that is most likely the program, `last-block` the last fenced block, `definitions` the
    /// imports and definitions, `standalone` the same without adding the statement's imports and helpers, and `tagged`
    /// the text between `[ANSWER]` and `[/ANSWER]`.
    #[arg(
        long,
        value_name = "usual|last-block|definitions|standalone|tagged",
        help_heading = "Generation"
    )]
    pub extraction: Option<ExtractionRule>,
    /// Reasoning effort, as the endpoint names it, such as `low` or `high`
    #[arg(long, value_name = "LEVEL", help_heading = "Generation")]
    pub reasoning_effort: Option<String>,
    /// Sampling seed, if the API supports one; the samples of a problem use N, N + 1, and so on
    #[arg(
        long,
        value_name = "N",
        value_parser = clap::value_parser!(i64).range(0..),
        help_heading = "Generation"
    )]
    pub seed: Option<i64>,
    /// Extra stop sequence for `--api completions`; repeatable
    ///
    /// Each sequence has 1 to 256 bytes, and there can be up to 64, including the benchmark's own. `\n`, `\t` and `\\`
    /// stand for a newline, a tab and a backslash.
    #[arg(
        long,
        value_name = "TEXT",
        value_parser = values::stop_sequence,
        allow_hyphen_values = true,
        help_heading = "Generation"
    )]
    pub stop: Vec<String>,
    /// Strip trailing whitespace from each prompt, for `--api completions`
    ///
    /// Some models return an empty answer if the prompt ends with a newline.
    #[arg(long, help_heading = "Generation")]
    pub trim_prompt: bool,
    /// Keep the whitespace around each prompt, even if the benchmark's protocol strips it
    #[arg(long, conflicts_with = "trim_prompt", help_heading = "Generation")]
    pub no_trim_prompt: bool,
    /// Add missing imports and a call to `main()`, even if the benchmark's protocol does not
    #[arg(long, conflicts_with = "no_patch", help_heading = "Generation")]
    pub patch: bool,
    /// How a base model gets the code after a gap, for `--api completions` with an infilling benchmark
    ///
    /// Name the model's family, such as `qwen`, `deepseek` or `starcoder`, to use its infilling tokens. `suffix` sends the
    /// parameter of that name instead, and leaves the tokens to the server. For another model, write its prompt with
    /// `{prefix}` and `{suffix}`.
    #[arg(long, value_name = "FORMAT", value_parser = values::infill_format, help_heading = "Generation")]
    pub infill: Option<String>,
    /// Begin the model's reply for it, as EvalPlus and BigCodeBench do for open chat models
    ///
    /// The server must be vLLM, SGLang or llama.cpp. Do not use this with a reasoning model, which would not reason.
    #[arg(long, help_heading = "Generation")]
    pub prefill: bool,
    /// Turn off a local server's own sampling defaults, such as top-k, as protocols and comparisons do
    ///
    /// Outside a comparison, a method of your own otherwise gets the server's defaults. `reproduce` adds this flag to
    /// repeat a run that was part of one.
    #[arg(long, help_heading = "Generation")]
    pub neutral_sampling: bool,
    /// Extra field to send in each model request; VALUE is JSON, a Python literal or text; repeatable
    #[arg(long, value_name = "KEY=VALUE", value_parser = values::model_option, help_heading = "Generation")]
    pub model_option: Vec<(String, Value)>,
    /// Programming language [default: the problems' language, or python3]
    ///
    /// One of `python3`, `cpp`, `c`, `rust`, `java`, `javascript`, `typescript`, `go`, `csharp`, `php`, `bash`,
    /// `pypy3`, or a language that you define.
    #[arg(long, value_name = "LANGUAGE", help_heading = "Generation")]
    pub language: Option<Language>,
    /// The language of the output, and the set of files.
    #[command(flatten)]
    pub output: OutputArgs,
    /// Which problems to take.
    #[command(flatten)]
    pub selection: SelectionArgs,
    /// Samples per problem, for pass@k up to N [default: the benchmark's, or 1]
    ///
    /// Above 1, a default temperature of 0 becomes 0.8, and `--seed` increases by 1 for each sample.
    #[arg(
        long,
        value_name = "N",
        value_parser = clap::value_parser!(u32).range(1..=SAMPLES_MAX as i64),
        help_heading = "Problems and samples"
    )]
    pub samples: Option<u32>,

    /// Generate several samples at once (the default)
    #[arg(long, help_heading = "Concurrency")]
    pub parallel: bool,
    /// Generate one sample at a time, in data-set order; overrides `--parallel` and `--workers`
    #[arg(long, help_heading = "Concurrency")]
    pub sequential: bool,
    /// Start evaluation only after all generation has finished; the runs of a local experiment then do not overlap
    #[arg(long, help_heading = "Concurrency")]
    pub staged: bool,

    /// How to name problem directories
    ///
    /// `position` uses the position in the file (`problem_007`). `source` uses the id in the data set, with unsafe
    /// characters replaced.
    #[arg(
        long,
        value_name = "position|source",
        default_value = "position",
        hide_possible_values = true,
        help_heading = "Output"
    )]
    pub problem_names: ProblemNames,
    /// Use the settings of a known experiment; other flags override them
    ///
    /// `paper` is 4 rounds with `--tester review` (Dong et al., arXiv 2304.07590). `seed` is 2 rounds with `--tester
    /// cases`, temperature 0.3 and 1400 tokens.
    #[arg(
        long,
        value_name = "paper|seed",
        hide_possible_values = true,
        help_heading = "Generation"
    )]
    pub preset: Option<Preset>,
    /// Maximum number of programs that the coder writes per sample [default: 2]
    #[arg(
        long,
        value_name = "N",
        value_parser = clap::value_parser!(u32).range(1..=64),
        help_heading = "Generation"
    )]
    pub max_rounds: Option<u32>,
    /// Sampling temperature, from 0 to 2 [default: the benchmark's, or 0]
    ///
    /// `none` omits it from requests. With `--samples` above 1, a default of 0 becomes 0.8.
    #[arg(
        long,
        value_name = "T|none",
        value_parser = values::or_none(in_range(0.0, 2.0)),
        help_heading = "Generation"
    )]
    pub temperature: Option<OrNone>,
    /// Nucleus sampling threshold, above 0 and at most 1 [default: the benchmark's, or 0.95]
    ///
    /// `none` omits it from requests.
    #[arg(
        long,
        value_name = "P|none",
        value_parser = values::or_none(in_range(f64::MIN_POSITIVE, 1.0)),
        help_heading = "Generation"
    )]
    pub top_p: Option<OrNone>,
    /// Maximum tokens per answer, including reasoning [default: 4096]
    ///
    /// Without this flag, a model gets 131072 once its reasoning has used up the default, and 32768 once a long answer has.
    /// Both sides of a comparison get 131072 if the model reasons, and otherwise 32768. A base model gets the benchmark's
    /// limit, if it has one.
    #[arg(
        long,
        value_name = "N",
        value_parser = clap::value_parser!(u32).range(1..),
        help_heading = "Generation"
    )]
    pub max_tokens: Option<u32>,
    /// How each round is tested [default: cases]
    ///
    /// `cases` runs tests that the tester writes, `public` runs the problem's examples, and `public+cases` runs both.
    /// With `review`, the tester only reads the program.
    #[arg(
        long,
        value_name = "cases|public|public+cases|review",
        help_heading = "Generation"
    )]
    pub tester: Option<TesterMode>,
    /// Which of a sample's programs to judge [default: last]
    ///
    /// `last` is the program of the last round. `public` is the one that passes the most public examples; the latest
    /// wins a tie.
    #[arg(long = "final", value_name = "last|public", help_heading = "Generation")]
    pub final_choice: Option<FinalChoice>,
    /// Directory of prompt templates, such as `coder.j2`, that override the built-in ones
    ///
    /// To get a starting point, run `coordinator prompts export DIR`, with the run's `--benchmark` if it has one.
    #[arg(long, value_name = "DIR", help_heading = "Generation")]
    pub prompts: Option<PathBuf>,
    /// Send a published wording of the benchmark's prompt, such as `official`, instead of Roundhouse's own
    ///
    /// Its sentences are downloaded from GitHub on first use.
    #[arg(
        long,
        value_name = "NAME",
        requires = "benchmark",
        help_heading = "Generation"
    )]
    pub wording: Option<String>,
    /// Also judge the program of every round
    ///
    /// These jobs have the lowest priority, and the model never sees their results. This adds Pass@1 per round and the
    /// tester's accuracy to summary.json.
    #[arg(long, help_heading = "Generation")]
    pub evaluate_rounds: bool,

    /// The tests and their limits.
    #[command(flatten)]
    pub judging: JudgingArgs,
    /// Limits and prices of calls.
    #[command(flatten)]
    pub calls: CallArgs,
    /// Maximum attempts at a job whose worker is lost, before the problem is reported as an error
    #[arg(
        long,
        value_name = "N",
        default_value_t = ATTEMPTS_MAX,
        value_parser = clap::value_parser!(u32).range(1..=100),
        help_heading = "Failure handling"
    )]
    pub attempts_max: u32,
}

impl From<SpecArgs> for RunOptions {
    fn from(args: SpecArgs) -> Self {
        Self {
            benchmark: args.benchmark,
            problems: args.problems,
            model: args.model,
            given_method: None,
            api: args.api,
            model_for: args.model_for,
            method: args.method.into(),
            extraction: args.extraction,
            reasoning_effort: args.reasoning_effort,
            seed: args.seed,
            stop: args.stop,
            trim_prompt: args.trim_prompt,
            no_trim_prompt: args.no_trim_prompt,
            patch: args.patch,
            infill: args.infill,
            prefill: args.prefill,
            neutral_sampling: args.neutral_sampling,
            model_option: args.model_option,
            language: args.language,
            selection: args.selection.into(),
            samples: args.samples,
            sequential: args.sequential,
            staged: args.staged,
            problem_names: args.problem_names,
            preset: args.preset,
            max_rounds: args.max_rounds,
            temperature: args.temperature,
            top_p: args.top_p,
            max_tokens: args.max_tokens,
            tester: args.tester,
            final_choice: args.final_choice,
            prompts: args.prompts,
            wording: args.wording,
            evaluate_rounds: args.evaluate_rounds,
            judging: args.judging.into(),
            calls: args.calls.into(),
            attempts_max: Some(args.attempts_max),
            lang: args.output.lang,
            files: args.output.files,
            baseline_temperature: None,
            comparison_limit: None,
            stored_data: std::collections::BTreeSet::new(),
            stage: None,
            given_flags: FlagValues::new(),
        }
    }
}

/// The flags that control what a run writes, shared by `run`, `submit` and `evaluate`.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Output")]
pub struct OutputArgs {
    /// Language of the console output and REPORT.txt [default: zh]
    #[arg(long, value_name = "zh|en", env = "ROUNDHOUSE_LANG")]
    pub lang: Option<ReportLanguage>,
    /// Which files to write: `all`, or `summary` for no directory for each sample
    ///
    /// With `summary`, one archive holds the samples' files. `show`, `view` and `export` read it, and `coordinator
    /// report RUN_DIR --files all` unpacks it.
    #[arg(long, value_name = "all|summary", default_value = "all")]
    pub files: RunFileSet,
}

impl ValueEnum for ProblemNames {
    fn value_variants<'a>() -> &'a [Self] {
        &[Self::Position, Self::Source]
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        Some(match self {
            Self::Position => PossibleValue::new("position").help("By position in the data set"),
            Self::Source => PossibleValue::new("source").help("By id in the data set"),
        })
    }
}

impl ValueEnum for Preset {
    fn value_variants<'a>() -> &'a [Self] {
        &[Self::Paper, Self::Seed]
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        Some(match self {
            Self::Paper => PossibleValue::new("paper").help("Four rounds and a tester that only reads"),
            Self::Seed => PossibleValue::new("seed").help("The settings of the reference program"),
        })
    }
}

//! The flags of `coordinator run`.

use std::path::{Path, PathBuf};

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Args, Command};
use roundhouse_results::model::settings::{ResumeRule, resume_rule};
use roundhouse_worker::llm::served::ServeArgs;

use super::config::ConfigArgs;
use super::endpoints::EndpointArgs;
use super::judging::HostArgs;
use super::spec::SpecArgs;
use super::values::{directory_name, percent};
use crate::data::problem_cache::ProblemCache;
use crate::request::judging::{FLAGS_FOR_NEW_RUNS, FLAGS_FOR_STORED_RUNS};
use crate::request::machine::Machine;
use crate::request::{AnswerSource, DEFAULT_OUTPUT_DIR, RunRequest, Stages};

/// Arguments of `coordinator run`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
With a key in OPENAI_API_KEY, ANTHROPIC_API_KEY or DEEPSEEK_API_KEY and problems in ./Datasets, \
`coordinator run` needs no \
flags. To try it without a key or a network, run the bundled problems: `coordinator run --model reference`.

Exit codes: 0 done · 1 error · 2 usage · 3 finished or paused, but some problems have no verdict · 4 nothing \
to do · 78 this host cannot judge · 100 below --fail-under · 130 interrupted \
(the state is saved, and the command to resume is printed)")]
pub struct RunArgs {
    /// The specification of the run.
    #[command(flatten)]
    pub spec: SpecArgs,
    /// Resume an interrupted run, or retry a finished run's errors
    #[arg(long, value_name = "RUN_DIR", help_heading = "Failure handling")]
    pub resume: Option<PathBuf>,
    /// The model endpoint.
    #[command(flatten)]
    pub endpoints: EndpointArgs,
    /// The model server that the command starts.
    #[command(flatten)]
    pub serve: ServeArgs,

    /// Samples to generate at once [default: half the cores, at least 1]
    #[arg(
        long,
        value_name = "N",
        env = "ROUNDHOUSE_WORKERS",
        value_parser = clap::value_parser!(u32).range(1..=4096),
        help_heading = "Concurrency"
    )]
    pub workers: Option<u32>,
    /// Evaluations in progress at once [default: 4 × workers, at most 60]
    ///
    /// The number of cores still limits how many programs run at the same time.
    #[arg(
        long,
        value_name = "N",
        env = "ROUNDHOUSE_EVAL_WORKERS",
        value_parser = clap::value_parser!(u32).range(1..=4096),
        help_heading = "Concurrency"
    )]
    pub eval_workers: Option<u32>,

    /// Directory in which to create run directories
    #[arg(
        long,
        value_name = "DIR",
        env = "ROUNDHOUSE_OUTPUT_DIR",
        default_value = DEFAULT_OUTPUT_DIR,
        help_heading = "Output"
    )]
    pub output_dir: PathBuf,
    /// Directory that stores the state of the run; ignored with `--config` [default: RUN_DIR/.state]
    #[arg(
        long,
        value_name = "DIR",
        env = "ROUNDHOUSE_DATA_DIR",
        help_heading = "Output"
    )]
    pub data_dir: Option<PathBuf>,
    /// Save all model answers to this file when the run ends, for replay with `--model recorded:FILE`
    #[arg(
        long,
        value_name = "FILE",
        conflicts_with_all = ["config", "against_sampling"],
        help_heading = "Output"
    )]
    pub record: Option<PathBuf>,

    /// The interpreter and the sandbox.
    #[command(flatten)]
    pub host: HostArgs,
    /// Generate the programs, and leave their judging to `coordinator evaluate --run RUN_DIR` on another machine
    ///
    /// This needs no sandbox, unless the method runs tests between its rounds. `--method direct` runs none.
    #[arg(long, conflicts_with = "fail_under", help_heading = "Judging")]
    pub generate_only: bool,

    /// Estimate calls, tokens, time and cost without starting the run
    ///
    /// The cost estimate needs prices, from `--price` or `--prices`.
    #[arg(long, help_heading = "Cost")]
    pub dry_run: bool,
    /// Show the `--dry-run` estimate and ask for confirmation before starting
    #[arg(long, help_heading = "Cost")]
    pub confirm_cost: bool,

    /// Exit with code 100 if Pass@1 is below this percentage
    #[arg(
        long,
        value_name = "PERCENT",
        value_parser = percent(),
        conflicts_with_all = ["config", "against_sampling"],
        help_heading = "Failure handling"
    )]
    pub fail_under: Option<f64>,

    /// The experiment file.
    #[command(flatten)]
    pub config: ConfigArgs,
    /// Name of the experiment's directory [default: that of the file of `--config`]
    ///
    /// Experiments with different names share neither runs nor a budget. With a name, a single run becomes an experiment
    /// too, so repeating the command continues it.
    #[arg(long, value_name = "NAME", value_parser = directory_name, conflicts_with_all = ["record", "fail_under"], help_heading = "Experiment")]
    pub name: Option<String>,
    /// Ask the model again, even if the experiment has these runs already
    ///
    /// The earlier runs keep their files. To continue the new ones, repeat the command without this flag. The baseline
    /// of `--against-sampling` is not drawn again.
    #[arg(long, help_heading = "Experiment")]
    pub new: bool,
}

impl RunArgs {
    /// Whether the runs get a directory in which a repeated command finds them again.
    pub fn is_experiment(&self) -> bool {
        self.config.is_experiment() || self.name.is_some()
    }

    /// Returns the request for the one run that these flags describe. The command of `--serve` starts in `serve_dir`.
    pub fn into_request(self, serve_dir: Option<&Path>) -> RunRequest<Machine> {
        let place = Machine {
            problem_cache: ProblemCache::default(),
            method_source: None,
            endpoints: self.endpoints.into(),
            serve: self.serve.options(serve_dir.map(Path::to_owned)),
            host: self.host.into(),
            workers: self.workers,
            eval_workers: self.eval_workers,
            output_dir: self.output_dir,
            data_dir: self.data_dir,
            record: self.record,
        };
        let stages = if self.generate_only {
            Stages::Generate
        } else {
            Stages::Both
        };

        RunRequest {
            options: self.spec.into(),
            answers: self.resume.map_or(AnswerSource::Model, AnswerSource::StoredRun),
            stages,
            baseline: self.config.baseline.options(),
            fail_under: self.fail_under,
            place,
        }
    }
}

/// Returns the first flag that conflicts with `run --resume` or `evaluate --run`. Only the command line counts, because
/// a value in an environment variable is assumed to be meant for other runs.
pub fn flag_against_resume<'c>(run: &'c Command, matches: &ArgMatches) -> Option<&'c Arg> {
    let is_given = |id: &str| matches.value_source(id) == Some(ValueSource::CommandLine);
    if !is_given("resume") {
        return None;
    }

    let conflicts = |flag: &str| {
        // Only the stored run can tell whether `evaluate` may still change how it is judged.
        let is_for_judging = FLAGS_FOR_STORED_RUNS.contains(&flag) || FLAGS_FOR_NEW_RUNS.contains(&flag);
        let is_checked_later = is_for_judging && run.get_name() == "evaluate";
        resume_rule(flag) == Some(ResumeRule::Kept) && !is_checked_later
    };
    run.get_arguments()
        .filter(|flag| flag.get_long().is_some_and(conflicts))
        .find(|flag| is_given(flag.get_id().as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command() -> Command {
        RunArgs::augment_args(Command::new("run"))
    }

    /// Returns the flag that conflicts with `--resume`.
    fn against(command: &Command, words: &[&str]) -> Option<String> {
        let matches = command.clone().get_matches_from([&["run"], words].concat());
        flag_against_resume(command, &matches)?
            .get_long()
            .map(str::to_owned)
    }

    #[test]
    fn every_flag_of_run_is_classified() {
        let command = command();
        let flags = command.get_arguments().filter_map(Arg::get_long);
        let unclassified = Vec::from_iter(flags.filter(|flag| resume_rule(flag).is_none()));
        assert_eq!(
            unclassified, [""; 0],
            "add these flags to coordinator/results/src/model/settings.toml"
        );
    }

    #[test]
    fn new_run_flags_conflict_with_resume() {
        let against = |words: &[&str]| against(&command(), words);
        assert_eq!(against(&["--resume", "d"]), None);
        assert_eq!(
            against(&["--resume", "d", "--workers", "2", "--lang", "en"]),
            None
        );
        assert_eq!(against(&["--model", "m", "--output-dir", "o"]), None);
        for flag in ["model", "data-dir", "limit", "seed"] {
            assert_eq!(
                against(&["--resume", "d", &format!("--{flag}"), "1"]).as_deref(),
                Some(flag)
            );
        }
    }

    #[test]
    fn environment_variables_never_conflict_with_resume() {
        let command = command().mut_arg("model", |flag| flag.env("PATH"));
        assert_eq!(against(&command, &["--resume", "d"]), None);
    }
}

//! `coordinator submit`: submits a run to a coordinator. With `--wait`, it follows the run and prints the same output
//! as `coordinator run`.

use std::process::ExitCode;

use clap::Args;
use roundhouse_runtime::access::CoordinatorArgs;

use crate::client::{CoordinatorConnection, block_on};
use crate::console::exit_code::{WithHint as _, usage};
use crate::console::verbosity;
use crate::execute::fleet;
use crate::flags::config::{ConfigArgs, FlagValues};
use crate::flags::experiment::Experiment;
use crate::flags::priority::priority;
use crate::flags::spec::SpecArgs;
use crate::flags::values::{directory_name, percent};
use crate::request::{Fleet, FleetOutput, FleetRequest, Reuse, RunRequest};

/// Arguments of `coordinator submit`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Repeating the same command does not start a second run: it finds the existing run, and follows it \
if `--wait` is given. If only the judging has changed, a new run judges the same answers. To ask the model \
again, use `--new`.

The coordinator finishes a comparison by itself, with all stages of its baseline. To stop that, give the experiment's \
name to `pause` or `cancel`.


Exit codes: 0 done · 1 error · 2 usage · 3 finished, but some problems have no verdict (with --wait) · 100 \
below --fail-under · 130 interrupted (the run continues on the coordinator)")]
pub struct SubmitArgs {
    /// What the run is.
    #[command(flatten)]
    pub spec: SpecArgs,
    /// The coordinator.
    #[command(flatten)]
    pub at: CoordinatorArgs,
    /// Which of the workers' model endpoints to use [default: the only one on offer]
    #[arg(long, value_name = "NAME", help_heading = "Model")]
    pub endpoint: Option<String>,
    /// Show progress until the run ends, then save its summary in the working directory
    #[arg(long, help_heading = "Submission")]
    pub wait: bool,
    /// Start a new run even if an identical one was already submitted
    ///
    /// In an experiment, or with `--name`, the new runs replace the earlier ones, which keep their files. To continue the
    /// new runs, repeat the command without this flag. The baseline of `--against-sampling` is not drawn again.
    #[arg(long, help_heading = "Submission")]
    pub new: bool,
    /// Show what would be reused, and estimate calls, tokens, time and cost, without submitting anything
    ///
    /// The cost estimate needs prices, from `--price` or `--prices`.
    #[arg(long, conflicts_with = "json", help_heading = "Cost")]
    pub dry_run: bool,
    /// Priority of the run, from -100 to 100 [default: 0]
    ///
    /// Runs with a higher priority are scheduled first, and runs with equal priority share the slots. Only admins can
    /// set a priority above 0.
    #[arg(
        long,
        value_name = "N",
        value_parser = priority(),
        allow_negative_numbers = true,
        help_heading = "Submission"
    )]
    pub priority: Option<i8>,
    /// Subdirectory of the coordinator's output directory; with `--config` or `--against-sampling`, the experiment's name
    ///
    /// Runs under one name reuse each other's samples.
    /// Experiments with different names share neither runs nor a budget. An experiment's default name is that of its
    /// file, or `against-sampling_MODEL`.
    #[arg(long, value_name = "NAME", value_parser = directory_name, help_heading = "Output")]
    pub name: Option<String>,
    /// Print JSON
    #[arg(long, conflicts_with = "wait", help_heading = "Output")]
    pub json: bool,
    /// Exit with code 100 if Pass@1 is below this percentage
    #[arg(
        long,
        value_name = "PERCENT",
        value_parser = percent(),
        requires = "wait",
        conflicts_with = "against_sampling",
        help_heading = "Failure handling"
    )]
    pub fail_under: Option<f64>,
    /// The experiment file.
    #[command(flatten)]
    pub config: ConfigArgs,
}

/// Submits a run or an experiment, and follows it if `--wait` is given. `typed` has the flags on the command line.
pub fn run(args: &SubmitArgs, typed: &FlagValues) -> anyhow::Result<ExitCode> {
    let request = args.request(typed)?;
    block_on(async { fleet::execute(&CoordinatorConnection::new(&args.at.options())?, &request).await })
}

impl SubmitArgs {
    fn request(&self, typed: &FlagValues) -> anyhow::Result<FleetRequest> {
        let output = if self.dry_run {
            FleetOutput::Estimate
        } else if self.wait {
            FleetOutput::Follow
        } else if self.json {
            FleetOutput::Json
        } else {
            FleetOutput::Text
        };
        let mut request = FleetRequest {
            runs: vec![self.run_request().with_flags(typed)],
            subdirectory: self.name.clone().unwrap_or_default(),
            is_experiment: self.config.is_experiment(),
            reuse: if self.new {
                Reuse::Nothing
            } else {
                Reuse::StoredRuns
            },
            output,
            command: self.config.continuing_command("submit", typed),
        };

        if request.is_experiment {
            verbosity::begin_experiment();
            let Experiment { name, runs, flags } =
                Experiment::for_command(self, &self.spec, &self.config, typed)?;

            request.runs = runs
                .iter()
                .zip(&flags)
                .map(|(run, flags)| run.run_request().with_flags(flags))
                .collect();
            if self.name.is_none() {
                request.subdirectory =
                    directory_name(&name).map_err(|fault| usage(fault).hint("add `--name NAME`"))?;
            }
        }
        Ok(request)
    }

    /// Returns the request for the one run that these flags describe.
    pub(crate) fn run_request(&self) -> RunRequest<Fleet> {
        let place = Fleet {
            endpoint: self.endpoint.clone(),
            priority: self.priority,
        };
        RunRequest {
            baseline: self.config.baseline.options(),
            fail_under: self.fail_under,
            ..RunRequest::new(self.spec.clone().into(), place)
        }
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct TestCli {
        #[command(flatten)]
        submit: SubmitArgs,
    }

    fn args(flags: &str) -> Result<SubmitArgs, clap::Error> {
        let words = ["submit"].into_iter().chain(flags.split_whitespace());
        TestCli::try_parse_from(words).map(|line| line.submit)
    }

    #[test]
    fn name_must_be_single_path_component() {
        assert_eq!(args("--name exp-1").unwrap().name.as_deref(), Some("exp-1"));
        for name in ["run_1", "../up", "a/b", "/abs", ".hidden", "..", "a\\b"] {
            assert!(args(&format!("--name {name}")).is_err(), "{name}");
        }
    }

    #[test]
    fn wait_flag_allows_score_threshold_but_not_json() {
        assert!(args("--fail-under 50").is_err());
        assert!(args("--wait --json").is_err());
        assert_eq!(args("--wait --fail-under 50").unwrap().fail_under, Some(50.0));
    }

    #[test]
    fn priority_range_is_enforced() {
        for (flags, priority) in [
            ("", None),
            ("--priority -100", Some(-100)),
            ("--priority 100", Some(100)),
        ] {
            assert_eq!(args(flags).unwrap().priority, priority);
        }
        for flags in ["--priority 101", "--priority -101", "--priority high"] {
            assert!(args(flags).is_err(), "{flags}");
        }
    }
}

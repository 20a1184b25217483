//! What a command asks for, as plain data: where the answers come from, which stages run, and where.
//!
//! A command builds one request from its flags, its variables and its experiment file. The layers below `commands` see
//! only the request, and never the flags.

pub mod baseline;
pub mod calls;
pub mod command;
pub mod judging;
pub mod machine;
pub mod method;
pub mod options;
pub mod variant_data;

use std::path::{Path, PathBuf};

use roundhouse_proto::Comparator;

use self::baseline::{BaselineOptions, BaselineSize};
use self::command::TypedCommand;
use self::machine::Machine;
use self::options::{FlagValues, RunOptions};

/// The maximum number of runs in an experiment.
pub const RUNS_MAX: usize = 1_000;
/// The directory for run directories, unless the user names another one.
pub const DEFAULT_OUTPUT_DIR: &str = "baseline_outputs";

/// Runs that take place on this machine.
#[derive(Clone, Debug)]
pub struct LocalRequest {
    /// The runs, in order.
    pub runs: Vec<RunRequest<Machine>>,
    /// Where a repeated command finds the runs again. Without an experiment, a new run is named after the time.
    pub experiment: Option<LocalExperiment>,
    /// Whether the user sees an estimate first.
    pub approval: Approval,
}

/// Runs that share a directory, a budget and a table.
#[derive(Clone, Debug)]
pub struct LocalExperiment {
    /// The parent of the run directories.
    pub dir: PathBuf,
    /// The command that continues the experiment.
    pub command: TypedCommand,
    /// Whether the runs in the directory are used. A baseline is used in any case.
    pub reuse: Reuse,
}

/// Runs that are submitted to a coordinator.
#[derive(Clone, Debug)]
pub struct FleetRequest {
    /// The runs. There are several only in an experiment, or for several samples files.
    pub runs: Vec<RunRequest<Fleet>>,
    /// The runs' subdirectory of the coordinator's output directory. It may be empty.
    pub subdirectory: String,
    /// Whether the runs share a budget and a table.
    pub is_experiment: bool,
    /// Whether stored runs are used. An experiment's baseline is used in any case.
    pub reuse: Reuse,
    /// What the command prints.
    pub output: FleetOutput,
    /// The command that continues an experiment.
    pub command: TypedCommand,
}

/// One run. `Place` is [`Machine`] or [`Fleet`].
#[derive(Clone, Debug)]
pub struct RunRequest<Place> {
    /// What the run measures.
    pub options: RunOptions,
    /// Where its answers come from.
    pub answers: AnswerSource,
    /// Which of its stages this command performs.
    pub stages: Stages,
    /// The plain samples that it is compared with.
    pub baseline: Option<BaselineOptions>,
    /// The lowest Pass@1, in percent, with which the command succeeds.
    pub fail_under: Option<f64>,
    /// Where it takes place.
    pub place: Place,
}

/// Where a run's answers come from.
#[derive(Clone, Debug)]
pub enum AnswerSource {
    /// The model that the user has named.
    Model,
    /// Programs that the user gives.
    Samples(SampleSource),
    /// The run in this directory, which is continued in place. It keeps its own settings, except that judging flags
    /// apply before its first verdict.
    StoredRun(PathBuf),
}

/// Existing programs.
#[derive(Clone, Debug)]
pub struct SampleSource {
    /// A file or a directory of samples, or a run directory.
    pub path: PathBuf,
    /// Whether problems without a sample are skipped.
    pub is_partial: bool,
    /// Whether `path` is a run whose rounds, tokens and cost the new run takes over.
    pub keeps_sessions: bool,
    /// What is judged, if `path` is the directory of a run that has recorded its rules.
    pub run_content: Option<RunContent>,
    /// The comparator of such a run, if it was an older release's default and the command takes today's.
    pub former_comparator: Option<Comparator>,
}

/// The part of a run that is judged again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunContent {
    /// Its final programs.
    Programs,
    /// The model's replies, from which the programs are extracted again.
    Replies,
}

/// The stages of a run that a command performs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stages {
    /// The programs are generated, and a later command judges them.
    Generate,
    /// The programs are judged, and the model is never called.
    Judge,
    /// The programs are generated and judged.
    Both,
}

/// How a run uses a coordinator's workers.
#[derive(Clone, Debug, Default)]
pub struct Fleet {
    /// Which of the workers' endpoints has the model.
    pub endpoint: Option<String>,
    /// The run's priority.
    pub priority: Option<i8>,
}

/// Whether the user sees an estimate before anything is paid for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Approval {
    /// The runs start at once.
    Given,
    /// They start if the user accepts the estimate.
    Ask,
    /// The estimate is printed, and nothing starts.
    DryRun,
}

/// Whether a command uses the runs of earlier commands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reuse {
    /// It continues them, or judges their answers again.
    #[default]
    StoredRuns,
    /// It asks the model again.
    Nothing,
}

/// What a command prints about its runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FleetOutput {
    /// Their ids and directories.
    Text,
    /// The same, as JSON.
    Json,
    /// Their progress and their results.
    Follow,
    /// What they would cost. Nothing is submitted.
    Estimate,
}

/// What a run is for in its experiment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunPurpose {
    /// The user has described the run.
    Measured,
    /// It is the baseline of the run before it.
    Baseline,
}

impl FleetRequest {
    /// Whether its runs take samples from those of the same name, and replace them under `--new`.
    pub fn is_named(&self) -> bool {
        self.is_experiment || !self.subdirectory.is_empty()
    }

    /// Whether any of its runs is compared with plain sampling.
    pub fn is_comparison(&self) -> bool {
        self.runs.iter().any(|run| run.baseline.is_some())
    }
}

impl<Place: Clone> RunRequest<Place> {
    /// Creates the request for a run that asks a model and judges its answers.
    pub fn new(options: RunOptions, place: Place) -> Self {
        Self {
            options,
            answers: AnswerSource::Model,
            stages: Stages::Both,
            baseline: None,
            fail_under: None,
            place,
        }
    }

    /// Notes the flags from which the request was made.
    #[must_use]
    pub fn with_flags(mut self, flags: &FlagValues) -> Self {
        self.options.given_flags.clone_from(flags);
        self
    }

    /// Returns the directory of the run, if it is continued in place.
    pub fn stored_run(&self) -> Option<&Path> {
        match &self.answers {
            AnswerSource::StoredRun(dir) => Some(dir),
            AnswerSource::Model | AnswerSource::Samples(_) => None,
        }
    }

    /// Returns the file or directory of the programs, if they are given.
    pub fn samples_path(&self) -> Option<&Path> {
        match &self.answers {
            AnswerSource::Samples(samples) => Some(&samples.path),
            AnswerSource::Model | AnswerSource::StoredRun(_) => None,
        }
    }

    /// Makes this a request to continue the run that it has begun in `dir`.
    pub fn continue_in(&mut self, dir: PathBuf) {
        self.answers = AnswerSource::StoredRun(dir);

        // A stored run has its method. Only the path of an executable is needed again.
        if self.options.method.file().is_none() {
            self.options.method.choice = None;
        }
    }

    /// Gives the run the defaults of a comparison, if it has a baseline.
    pub fn prepare_for_baseline(&mut self) {
        if let Some(baseline) = self.baseline {
            self.options.samples.get_or_insert(1);
            self.options.baseline_temperature = Some(baseline.temperature);
        }
    }

    /// Returns the request for this run's baseline, if it has one.
    pub fn baseline_run(&self) -> Option<Self> {
        Some(Self {
            options: self.baseline?.for_run(&self.options),
            ..self.clone()
        })
    }

    /// Whether the run is part of a comparison with `--baseline-samples auto`.
    pub fn has_auto_baseline(&self) -> bool {
        self.baseline
            .is_some_and(|baseline| baseline.samples == BaselineSize::Auto)
    }
}

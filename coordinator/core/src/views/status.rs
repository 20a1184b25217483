//! The current state of runs and workers, as plain data for queries. None of it is stored.
#![expect(missing_docs, reason = "a field without a doc is what its name says")]

use std::collections::BTreeMap;
use std::sync::Arc;

use roundhouse_proto::amounts::thousands;
use roundhouse_proto::link::EndpointOffer;
use roundhouse_proto::{
    ApiFormat, CancelCause, Digest, Failure, Isolation, KeyRefusal, Language, MethodId, REASONING_MAX_TOKENS,
    Role, RunId, Usage, WorkerId,
};
use serde::Serialize;
use strum::IntoStaticStr;

use crate::leases::history::LostCalls;
use crate::limits::pricing::{BudgetUnit, Money};
use crate::owner::Owner;
use crate::record::{LossRepeats, UserPause};
use crate::run::RunSpec;
use crate::views::summary::ProblemOutcome;
use crate::views::tally::MeanShare;

/// Why a run cannot make progress.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum StallReason {
    /// No worker of this role is connected.
    #[error("no {} worker is connected", activity(*role))]
    NoWorker { role: Role },
    /// Every connected worker of this role is draining.
    #[error("all connected {} workers are draining", activity(*role))]
    Draining { role: Role },
    /// Every suitable worker will exit before the job can finish.
    #[error(
        "all {} workers that could run the job will exit before it can finish, which is expected to take {} s",
        activity(*role),
        needed_ms.div_ceil(1_000)
    )]
    NoTime { role: Role, needed_ms: u64 },
    /// No connected generation worker offers the endpoint.
    #[error("no generation worker {}", endpoint_need(name.as_deref()))]
    NoEndpoint {
        /// The endpoint's name, or None if the run accepts any endpoint but no worker offers one.
        name: Option<String>,
    },
    /// The workers serve the run's model from other files than those that have answered so far.
    #[error(
        "the model's checkpoint was overwritten after the run began, so its samples would come from two models"
    )]
    OtherCheckpoint,
    /// The run does not specify an endpoint, and the workers offer several.
    #[error("the run does not name an endpoint, and the workers offer several: {}", names.join(", "))]
    ManyEndpoints { names: Vec<String> },
    /// The endpoint rejected the API key of every worker that offers this endpoint.
    #[error("the endpoint `{endpoint}` refuses every worker's key: {refusal}")]
    NoKey { endpoint: String, refusal: KeyRefusal },
    /// The run's model is unavailable, because no server responds or none has the model.
    #[error("the model at the endpoint `{endpoint}` is not available: {reason}")]
    NoAnswer {
        endpoint: String,
        reason: String,
        /// The API format that the model needs, if the server has indicated that the run is using the wrong one.
        needed_api: Option<ApiFormat>,
    },
    /// An answer has outgrown Ollama's context, which is no larger yet.
    #[error("Ollama's context of {} tokens is too small for the model's answers", thousands(*tokens))]
    SmallContext { tokens: u64 },
    /// Several consecutive sessions ended with an error. `reason` is the most recent error.
    #[error("several problems in a row failed: {reason}")]
    RepeatedFailure { reason: String },
    /// Every connected generation worker lacks the language's definition.
    #[error(
        "no generation worker can ask a model for programs in {language}: all lack the definition of that language"
    )]
    NoSessions { language: Language },
    /// No generation worker that could otherwise do the job has the run's external method.
    #[error(
        "no generation worker has the method `{}` with the SHA-256 {}",
        method.name,
        method.sha256
    )]
    NoMethod { method: MethodId },
    /// The workers no longer have the version of the method that was submitted.
    #[error("the method was edited while the run was open: {} has changed", file.as_ref().map_or("its main file".to_owned(), |name| format!("`{name}`")))]
    EditedMethod {
        /// The path from the method's directory, if a sample has found the edit.
        file: Option<String>,
    },
    /// Generation workers have the run's external method, but none of them accepts arguments for it.
    #[error("no generation worker that has the run's method allows `--method-arg`")]
    NoArguments,
    /// No connected evaluation worker judges programs in the run's language.
    #[error("no evaluation worker judges programs in {language}")]
    NoInterpreter { language: Language },
    /// None of the evaluation workers that can judge the run's programs can run its checkers or interactors.
    #[error("no evaluation worker can run both the programs and their checkers or interactors")]
    NoCheckers,
    /// The run's tests open sockets, and no evaluation worker allows that.
    #[error("some tests open sockets, and no evaluation worker has `--allow-loopback`")]
    NoLoopback,
    /// Every judge lacks a package that the program of a round imports. `reason` names it, and says how to install it.
    #[error("{reason}")]
    NoPackage { reason: String },
    /// The run is pinned to an interpreter version that no connected worker has.
    #[error(
        "the programs of the run are judged by {bound}, but the evaluation workers only have {}; only runs with \
         `--mixed-versions` accept others",
        offered.join(", ")
    )]
    OtherInterpreters {
        /// The pinned version, such as `CPython 3.11`.
        bound: String,
        /// The versions that the workers offer, sorted.
        offered: Vec<String>,
    },
}

impl StallReason {
    /// What to do about [`Self::EditedMethod`] on a fleet.
    pub const EDIT_HINT: &str =
        "undo the edit, and the run goes on by itself; or repeat its command to measure the new version";

    /// Says what to do about a [`Self::SmallContext`] of `tokens`. `next` says how the run then continues.
    pub fn context_hint(tokens: u64, next: &str) -> String {
        let larger = tokens.saturating_mul(2).max(REASONING_MAX_TOKENS.into());
        format!(
            "restart Ollama with `OLLAMA_CONTEXT_LENGTH={larger}` or more, {next}; if the model allows no larger context, \
             start a new run with a `--max-tokens` that fits beside the prompt"
        )
    }

    /// Whether this reason suspends the run until an API key works, a server responds or has a larger context, a package
    /// is installed, or an edit is undone.
    pub fn is_pause(&self) -> bool {
        matches!(
            self,
            Self::NoKey { .. }
                | Self::NoAnswer { .. }
                | Self::SmallContext { .. }
                | Self::RepeatedFailure { .. }
                | Self::NoPackage { .. }
                | Self::EditedMethod { .. }
        )
    }
}

/// Describes what a worker needs in order to serve a run. `name` is the run's endpoint, if it specifies one.
fn endpoint_need(name: Option<&str>) -> String {
    match name {
        Some(name) => format!("offers the endpoint `{name}`"),
        None => "has a key or an endpoint".to_owned(),
    }
}

/// Returns the word for a role's kind of work, for use in messages.
pub fn activity(role: Role) -> &'static str {
    match role {
        Role::Gen => "generation",
        Role::Eval => "evaluation",
    }
}

/// State of a run.
#[derive(Clone, Debug, PartialEq, Eq, IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum RunState {
    /// Jobs are queued or running.
    Active,
    /// The run is suspended because of a user's pause, an unavailable model, or an exhausted budget.
    Paused {
        cause: PauseCause,
        /// The details, for display only.
        reason: String,
    },
    /// Every problem has passed or failed.
    Complete,
    /// Every problem has finished, but some ended with infrastructure errors.
    Incomplete {
        cause: IncompleteCause,
        /// A summary such as `2 errors`.
        reason: String,
    },
    /// A user cancelled the run.
    Cancelled {
        cause: CancelCause,
        /// The details, for display only.
        reason: String,
    },
}

impl RunState {
    /// Creates the state of a run in which some samples have no verdict.
    pub fn incomplete(reason: impl Into<String>) -> Self {
        Self::Incomplete {
            cause: IncompleteCause::MissingVerdicts,
            reason: reason.into(),
        }
    }

    /// Returns what has suspended the run, if it is paused.
    pub fn pause_cause(&self) -> Option<PauseCause> {
        match self {
            Self::Paused { cause, .. } => Some(*cause),
            Self::Active | Self::Complete | Self::Incomplete { .. } | Self::Cancelled { .. } => None,
        }
    }

    /// Returns what has cancelled the run, if it is cancelled.
    pub fn cancel_cause(&self) -> Option<CancelCause> {
        match self {
            Self::Cancelled { cause, .. } => Some(*cause),
            Self::Active | Self::Paused { .. } | Self::Complete | Self::Incomplete { .. } => None,
        }
    }

    /// Whether the run waits for its model or for an edit to be undone, and then continues without a command.
    pub fn resumes_by_itself(&self) -> bool {
        matches!(
            self.pause_cause(),
            Some(PauseCause::NoModel | PauseCause::SmallContext | PauseCause::EditedMethod)
        )
    }

    /// Whether the run has stopped until it gets its first budget.
    pub fn lacks_budget(&self) -> bool {
        matches!(self.pause_cause(), Some(PauseCause::NoBudget { .. }))
    }

    /// Returns the unit of the budget with which the run would continue, if it has stopped for its cost.
    pub fn needed_budget(&self) -> Option<BudgetUnit> {
        match self.pause_cause()? {
            PauseCause::Budget { unit, .. } => Some(unit),
            PauseCause::NoBudget { .. } => Some(BudgetUnit::Tokens),
            PauseCause::Crashes
            | PauseCause::User
            | PauseCause::NoModel
            | PauseCause::SmallContext
            | PauseCause::EditedMethod
            | PauseCause::Unjudged
            | PauseCause::Source => None,
        }
    }

    /// Returns the cost for which the run has stopped: what has been spent of its budget, or what it would cost.
    pub fn stopping_cost(&self) -> Option<Money> {
        match self.pause_cause()? {
            PauseCause::Budget { spent, .. } => spent,
            PauseCause::NoBudget { expected_cost } => expected_cost,
            _ => None,
        }
    }

    /// Introduces the command that continues a run which has stopped for its cost.
    pub fn budget_advice(&self) -> &'static str {
        if self.lacks_budget() {
            "to continue, set a budget"
        } else {
            "to continue, raise the budget"
        }
    }

    /// Whether a run with an external method has stopped without a result that could be compared. `finished` is the
    /// number of its sessions that ended without an error.
    pub fn has_broken_method(&self, finished: u64) -> bool {
        match self {
            Self::Paused { cause, .. } => {
                finished == 0 && matches!(cause, PauseCause::Crashes | PauseCause::Unjudged)
            }
            Self::Incomplete { cause, .. } => finished == 0 || *cause == IncompleteCause::ShutOut,
            Self::Active | Self::Complete | Self::Cancelled { .. } => false,
        }
    }

    /// Why the run is paused, incomplete or cancelled; empty otherwise.
    pub fn reason(&self) -> &str {
        match self {
            Self::Active | Self::Complete => "",
            Self::Paused { reason, .. }
            | Self::Incomplete { reason, .. }
            | Self::Cancelled { reason, .. } => reason,
        }
    }

    /// Whether the run has ended, so that only a retry can continue it.
    pub fn is_over(&self) -> bool {
        match self {
            Self::Active | Self::Paused { .. } => false,
            Self::Complete | Self::Incomplete { .. } | Self::Cancelled { .. } => true,
        }
    }

    /// Whether no job is running or queued to run.
    pub fn is_at_rest(&self) -> bool {
        *self != Self::Active
    }
}

/// What suspended a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PauseCause {
    /// The run's external method has crashed on its first samples.
    Crashes,
    /// A user paused the run.
    User,
    /// The run's model is unavailable, or the tests between its rounds need a package.
    NoModel,
    /// An answer has outgrown Ollama's context, and the run waits for a larger one.
    SmallContext,
    /// The run's external method was edited, and the run waits until that is undone.
    EditedMethod,
    /// The run's budget is exhausted.
    Budget {
        unit: BudgetUnit,
        /// For a budget in dollars, what has been spent of it.
        spent: Option<Money>,
    },
    /// The answers are so long that the run continues only with a budget.
    NoBudget {
        /// What the whole run would cost, if all prices are known.
        expected_cost: Option<Money>,
    },
    /// The run has generated its programs, and another machine will judge them.
    Unjudged,
    /// The run waits for the answers of another run, which has stopped.
    Source,
}

/// Why a run that has ended is not complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IncompleteCause {
    /// Some samples have no verdict.
    MissingVerdicts,
    /// The run's external method never reached the model, because the endpoint refused all of its requests.
    ShutOut,
}

/// A snapshot of a run's status and counts.
#[derive(Clone, Debug, PartialEq)]
pub struct RunView {
    pub spec: Arc<RunSpec>,
    pub spec_blob: Digest,
    pub owner: Option<Owner>,
    pub state: RunState,
    /// The run's priority. Higher priorities are scheduled first.
    pub priority: i8,
    /// Set as soon as a user pauses the run, even if jobs are still leased.
    pub pause: Option<UserPause>,
    /// The reasons why the run cannot make progress. Empty unless the run is stalled.
    pub stuck: Vec<StallReason>,
    /// Why calls and queued jobs wait although the run is not stalled, for display only.
    pub waits: Vec<String>,
    /// Set while calls that time limits have cut are still unanswered: how long the longest one had taken.
    pub longest_cut_ms: Option<u64>,
    /// Whether the run has reported that its budget holds calls back. It is `false` once the run is over.
    pub budget_hold_reported: bool,
    /// How often the run has repeated its lost samples.
    pub loss_repeats: LossRepeats,
    /// The number of samples. `spec` lacks them if the run has finished and is not loaded.
    pub problem_count: usize,
    /// Problems whose program passed every case.
    pub passed_count: u32,
    /// The number of problems with a failed program or no program.
    pub failed_count: u32,
    /// Problems that ended with an infrastructure error.
    pub error_count: u32,
    /// Those of them that count as failed. See [`crate::views::summary::ProblemSummary::counts_as_failed`].
    pub failed_error_count: u32,
    /// Pass@1, if the problems have different numbers of samples.
    pub uneven_mean: Option<MeanShare>,
    /// The number of problems whose session has ended.
    pub generated_count: u32,
    pub ready_job_count: u32,
    /// The number of queued jobs that need an evaluation worker.
    pub ready_evaluation_count: u32,
    pub leased_job_count: u32,
    /// The token usage of all accepted answers.
    pub usage: Usage,
    /// The number of accepted answers.
    pub call_count: u32,
    pub in_progress: CallsInProgress,
    /// The number of possibly billed calls with unknown token usage. Always 0 for offline models.
    pub unaccounted_call_count: u32,
    /// Whether a restored backup or a failover of the database may have lost some of the run's calls and their cost.
    pub cost_may_be_incomplete: bool,
    /// Answers that arrived too late to be used.
    pub lost: LostCalls,
    /// An estimate for the calls whose answers broke off. Only the budget counts it.
    pub broken: LostCalls,
    /// The total cost of all answers, including late ones. None if the price of any model is unknown.
    pub cost: Option<Money>,
    /// The run's active time in milliseconds. Time during which the run was suspended or over is excluded.
    pub active_ms: u64,
    /// None unless the run is working, and has finished enough samples.
    pub time_left: Option<TimeLeft>,
    /// The time from the start of the first session to the end of the last, in milliseconds. None until every session
    /// has ended.
    pub generation_ms: Option<u64>,
    /// The run's endpoint, once one is chosen.
    pub endpoint: Option<String>,
    /// The peak number of generation slots available to the run. The next two fields are also peak values.
    pub generation_slots: u32,
    pub evaluation_slots: u32,
    pub cores: u32,
    /// Whether the reports have been written since the run ended or was last suspended.
    pub reports_written: bool,
    /// Says why the run has asked again for samples that its sources have.
    pub asked_again: Option<String>,
}

/// When a run is expected to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum TimeLeft {
    /// The run goes on at its pace.
    About { left_ms: u64 },
    /// No sample has finished for longer than that pace explains.
    Stalled { idle_ms: u64 },
}

/// The model calls that have begun and not ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CallsInProgress {
    pub calls: u64,
    /// The estimated tokens that their answers have so far.
    pub tokens: u64,
}

impl RunView {
    /// The run's id.
    pub fn run(&self) -> RunId {
        self.spec.run
    }
}

/// State of a problem.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProblemView {
    /// 1-based position in the unfiltered data set.
    pub position: u32,
    /// Whether the problem's session has been assigned.
    pub is_started: bool,
    /// Whether the session produced a program, or why it failed. None until the session has ended.
    pub generated: Option<Result<bool, Failure>>,
    pub state: ProblemState,
}

/// A summary of a problem's outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProblemState {
    Open,
    /// The program passed every test case.
    Passed,
    /// The program failed, or there is no program.
    Failed,
    /// The problem ended with an infrastructure error.
    Error,
}

impl ProblemState {
    /// Whether the state is final.
    pub fn is_settled(self) -> bool {
        self != Self::Open
    }
}

impl From<&ProblemOutcome> for ProblemState {
    fn from(outcome: &ProblemOutcome) -> Self {
        match outcome {
            ProblemOutcome::Open => Self::Open,
            ProblemOutcome::Error(_) => Self::Error,
            outcome if outcome.is_pass() => Self::Passed,
            ProblemOutcome::Judged { .. } | ProblemOutcome::NoProgram(_) => Self::Failed,
        }
    }
}

/// State of a worker.
#[derive(Clone, Debug, PartialEq)]
pub struct WorkerView {
    pub worker: WorkerId,
    pub name: String,
    pub build: String,
    /// The worker's roles, each with its number of slots and its number of leased jobs.
    pub roles: Vec<(Role, u32, u32)>,
    /// The languages that the worker can judge, with their interpreters.
    pub languages: Vec<(Language, String)>,
    /// How strictly the worker isolates programs, or None if it runs no programs.
    pub isolation: Option<Isolation>,
    /// The number of CPU cores that the worker may use.
    pub cores: u32,
    pub endpoints: Vec<EndpointOffer>,
    /// The time since the worker's last message, in milliseconds.
    pub silent_ms: u64,
    /// The time since the worker joined, in milliseconds.
    pub joined_ms: u64,
    /// Whether the worker is disconnected and its jobs are reserved for it until it returns.
    pub is_lost: bool,
    /// Whether the worker is draining, and so accepts no new jobs.
    pub is_draining: bool,
    pub labels: BTreeMap<String, String>,
    /// The external methods that are installed on the worker.
    pub methods: Vec<MethodId>,
}

//! The client's view of runs and workers. These types hold a coordinator's replies after validation and sanitisation,
//! ready to print.
//!
//! The field names are the keys in `--json` output.

use std::collections::BTreeMap;

use roundhouse_core::limits::pricing::{BudgetUnit, Money};
use roundhouse_core::record::UserPause;
use roundhouse_core::views::status::{CallsInProgress, IncompleteCause, PauseCause, RunState, TimeLeft};
use roundhouse_core::views::tally::MeanShare;
use roundhouse_core::{Owner, OwnerKind, ProgressEvent};
use roundhouse_proto::link::EndpointOffer;
use roundhouse_proto::wire::{FieldReader, WireError, v1};
use roundhouse_proto::{CancelCause, Digest, Isolation, Language, MethodId, Role, RunId, Usage, WorkerId};
use roundhouse_runtime::rpc::RUNS_MAX;
use serde::{Serialize, Serializer};

use super::experiments::{ExperimentPart, SeenCaveat};
use roundhouse_text::line::{NAME_CHARS_MAX, hinted_lines, one_line};

/// The maximum number of warnings per run.
const WARNINGS_MAX: usize = 64;
/// The maximum number of roles, languages, endpoints or labels that a worker may list.
const TRAITS_MAX: usize = 64;
/// The maximum length, in characters, of a reason, warning or notice.
pub(super) const REASON_CHARS_MAX: usize = 1_000;

/// The status of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SeenRun {
    /// The run's id.
    pub run: RunId,
    /// Who submitted the run, if known.
    pub owner: Option<Owner>,
    /// The run directory on the coordinator's host.
    pub dir: String,
    /// The run's state, serialised as the keys `state` and `reason`.
    #[serde(flatten, serialize_with = "state_and_reason")]
    pub state: RunState,
    /// The total number of problems.
    pub problems_n: u64,
    /// Problems whose program passed every test case.
    pub passed_n: u64,
    /// The number of problems that have a failing program or no program.
    pub failed_n: u64,
    /// Problems with an infrastructure error.
    pub errors_n: u64,
    /// Those of them that count as failed, such as a method's crashes.
    pub failed_errors_n: u64,
    /// Pass@1, if the problems have different numbers of samples.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub uneven_mean: Option<MeanShare>,
    /// The number of problems whose generation session has ended.
    pub generated_n: u64,
    /// Jobs waiting for a worker.
    pub jobs_ready_n: u64,
    /// How many of the jobs in `jobs_ready_n` need an evaluation worker.
    pub evaluation_jobs_ready_n: u64,
    /// Jobs assigned to a worker.
    pub jobs_leased_n: u64,
    /// The token usage of all calls whose responses were used.
    pub usage: Usage,
    /// The number of calls whose responses were used.
    pub calls_n: u64,
    /// The number of calls that have begun and not ended.
    pub calls_in_progress_n: u64,
    /// The estimated tokens that their answers have so far.
    pub tokens_in_progress: u64,
    /// Calls that might have been billed but have no token count.
    pub calls_unaccounted_n: u64,
    /// The estimated tokens of the calls whose answers broke off. Only a budget counts them.
    #[serde(skip_serializing_if = "roundhouse_proto::is_default")]
    pub broken_tokens: u64,
    /// The cost of the run's calls so far, in US dollars. `None` unless every model's price is known.
    pub cost_usd: Option<Money>,
    /// Whether a restored backup or a failover of the database may have lost some of the run's calls and their cost.
    #[serde(skip_serializing_if = "roundhouse_proto::is_default")]
    pub cost_may_be_incomplete: bool,
    /// The time that coordinators have spent on the run, in milliseconds.
    pub active_ms: u64,
    /// When the run is expected to end, serialised as the key `left_ms` or `idle_ms`.
    #[serde(flatten)]
    pub time_left: Option<TimeLeft>,
    /// When the run was submitted, in local time.
    pub started: String,
    /// The model's name.
    pub model: String,
    /// The method, with its version and its arguments. It is empty for given programs whose method has no name.
    pub method: String,
    /// The model's endpoint, or empty if none has been chosen yet.
    pub endpoint: String,
    /// The data set's name.
    pub data_set: String,
    /// The peak number of generation slots.
    pub generation_slots: u32,
    /// The peak number of evaluation slots.
    pub evaluation_slots: u32,
    /// The number of CPU cores that the run's workers may use.
    pub cores: u32,
    /// The reasons why the run is blocked. Each has a second line of the form `hint: …`.
    pub warnings: Vec<String>,
    /// Why calls or queued jobs wait although nothing is wrong.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub waits: Vec<String>,
    /// The run's priority, from -100 to 100. Jobs of higher-priority runs start first.
    pub priority: i8,
    /// Who paused the run, and why. This is set immediately, even while the last jobs are still finishing.
    pub pause: Option<UserPause>,
    /// The digest of the run's specification.
    pub spec: Digest,
    /// The value of this session setting that is in force, whatever that specification says.
    #[serde(skip)]
    pub reasoning_max_tokens: Option<u32>,
    /// When the run was submitted, in seconds since the Unix epoch.
    pub started_unix_s: i64,
    /// Why the run directory currently cannot be written. Empty if it is writable.
    pub unwritten: String,
    /// The warning, with its hint, that unusually many samples of an unfinished run have failed early.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub failure_warning: String,
    /// What that warning is about.
    #[serde(skip)]
    pub failure_topic: String,
    /// The warning, with its hint, that the workers' time limits have cut calls.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub time_limit_warning: String,
    /// The reasons to doubt the score, if they were asked for.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub caveats: Vec<SeenCaveat>,
    /// The `--name` of the run, or `None` for a deleted run.
    #[serde(skip)]
    pub subdirectory: Option<String>,
    /// The run's place in its experiment, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub experiment: Option<ExperimentPart>,
}

fn state_and_reason<S: Serializer>(state: &RunState, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map([("state", state.into()), ("reason", state.reason())])
}

/// The runs of a coordinator.
#[derive(Clone, Debug, Default, Serialize)]
pub struct RunList {
    /// The runs, newest first.
    pub runs: Vec<SeenRun>,
    /// Whether older runs were omitted.
    pub more: bool,
    /// Runs that cannot be read and are skipped.
    pub damaged: Vec<SeenDamaged>,
    /// The client as an owner of runs, if it has a credential or a user name.
    #[serde(skip)]
    pub caller: Option<Owner>,
    /// The last status of each deleted run, if that was requested.
    #[serde(skip)]
    pub deleted: Vec<SeenRun>,
}

impl TryFrom<v1::ListRunsReply> for RunList {
    type Error = WireError;
    fn try_from(reply: v1::ListRunsReply) -> Result<Self, WireError> {
        let fields = FieldReader::new("ListRunsReply");
        Ok(Self {
            runs: fields.each("runs", reply.runs, RUNS_MAX as usize)?,
            more: reply.more,
            deleted: fields.each("deleted", reply.deleted, usize::MAX)?,
            caller: reply.caller.as_ref().and_then(owner_of),
            damaged: fields.each("damaged", reply.damaged, RUNS_MAX as usize)?,
        })
    }
}

/// A run that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SeenDamaged {
    /// The run's id.
    pub run: RunId,
    /// The run directory, or empty if it is unknown.
    pub dir: String,
    /// Why the run cannot be read.
    pub reason: String,
}

impl TryFrom<v1::DamagedRun> for SeenDamaged {
    type Error = WireError;
    fn try_from(damaged: v1::DamagedRun) -> Result<Self, WireError> {
        Ok(Self {
            run: RunId(FieldReader::new("DamagedRun").uuid("run", &damaged.run)?),
            dir: name(&damaged.dir),
            reason: reason(&damaged.reason),
        })
    }
}

impl SeenRun {
    /// Returns the warnings about a run that is not blocked by them.
    pub fn cautions(&self) -> impl Iterator<Item = &String> {
        let warnings = [&self.failure_warning, &self.time_limit_warning];
        warnings.into_iter().filter(|warning| !warning.is_empty())
    }

    /// Returns the calls that have begun and not ended.
    pub fn in_progress(&self) -> CallsInProgress {
        CallsInProgress {
            calls: self.calls_in_progress_n,
            tokens: self.tokens_in_progress,
        }
    }

    /// Returns the number of problems that have a verdict or an infrastructure error.
    pub fn settled_count(&self) -> u64 {
        self.passed_n
            .saturating_add(self.failed_n)
            .saturating_add(self.errors_n)
    }

    /// Returns the number of samples that scores count as passed or failed.
    pub fn scored_count(&self) -> u64 {
        self.passed_n
            .saturating_add(self.failed_n)
            .saturating_add(self.failed_errors_n)
    }

    /// Returns Pass@1 so far in percent, if the problems have different numbers of samples.
    pub fn uneven_score(&self) -> Option<f64> {
        if self.scored_count() == 0 {
            return None;
        }
        self.uneven_mean.map(MeanShare::judged_percent)
    }

    /// Whether the run has stopped with samples that have no verdict. It then has no single score. Its easiest problems may
    /// have finished first, so their rate would mislead.
    pub fn has_stopped_without_score(&self) -> bool {
        self.state.is_at_rest() && self.scored_count() < self.problems_n
    }

    /// Returns the number of samples that were generated and have no error.
    pub fn answer_count(&self) -> u64 {
        self.generated_n.saturating_sub(self.errors_n)
    }

    /// Whether some sample is unfinished, or has an error.
    pub fn lacks_answers(&self) -> bool {
        self.answer_count() < self.problems_n
    }

    /// Whether only `resume` continues the run.
    pub fn is_paused_by_user(&self) -> bool {
        self.pause.is_some() && !self.state.is_over()
    }

    /// Whether a user has paused or cancelled the run, so that repeating its command does not continue it.
    pub fn is_stopped_by_user(&self) -> bool {
        self.pause.is_some() || matches!(self.state, RunState::Cancelled { .. })
    }

    /// Whether the run continues without a command, at the latest when its model answers again.
    pub fn goes_on(&self) -> bool {
        let is_under_way = self.state == RunState::Active || self.state.resumes_by_itself();
        is_under_way && self.pause.is_none()
    }

    /// Returns the name of the run's state, or `pausing` while a paused run's last jobs are still running.
    pub fn as_str(&self) -> &'static str {
        match (&self.state, &self.pause) {
            (RunState::Active, Some(_)) => "pausing",
            (state, _) => state.into(),
        }
    }

    /// Returns the run directory's name, or an empty string if the run has none.
    pub fn dir_name(&self) -> &str {
        let name = self.dir.trim_end_matches('/').rsplit('/').next();
        name.unwrap_or_default()
    }
}

impl TryFrom<v1::RunStatus> for SeenRun {
    type Error = WireError;
    fn try_from(status: v1::RunStatus) -> Result<Self, WireError> {
        let fields = FieldReader::new("RunStatus");
        fields.bounded("warnings", status.warnings.len(), WARNINGS_MAX, "entries")?;
        let state = state_of(&status).ok_or_else(|| fields.refuse("state", "a state", status.state))?;

        let warnings = status
            .warnings
            .iter()
            .map(|text| hinted_lines(text, REASON_CHARS_MAX))
            .collect();
        let waits = status
            .waits
            .iter()
            .take(WARNINGS_MAX)
            .map(|text| reason(text))
            .collect();
        let pause = status.pause.map(|pause| UserPause {
            by: name(&pause.by),
            reason: reason(&pause.reason),
        });
        let time_left = status.time_left.map(|time| match time {
            v1::run_status::TimeLeft::LeftMs(left_ms) => TimeLeft::About { left_ms },
            v1::run_status::TimeLeft::IdleMs(idle_ms) => TimeLeft::Stalled { idle_ms },
        });

        Ok(Self {
            run: RunId(fields.uuid("run", &status.run)?),
            owner: status.owner.as_ref().and_then(owner_of),
            dir: name(&status.dir),
            state,
            problems_n: status.problems_n,
            passed_n: status.passed_n,
            failed_n: status.failed_n,
            errors_n: status.errors_n,
            failed_errors_n: status.failed_errors_n,
            uneven_mean: status.mean_low_billionths.zip(status.mean_high_billionths).map(
                |(low_billionths, high_billionths)| MeanShare {
                    low_billionths,
                    high_billionths,
                    judged_billionths: status.mean_judged_billionths,
                },
            ),
            generated_n: status.generated_n,
            jobs_ready_n: status.jobs_ready_n,
            evaluation_jobs_ready_n: status.evaluation_jobs_ready_n,
            jobs_leased_n: status.jobs_leased_n,
            usage: fields.optional("usage", status.usage)?.unwrap_or_default(),
            calls_n: status.calls_n,
            calls_in_progress_n: status.calls_in_progress_n,
            tokens_in_progress: status.tokens_in_progress,
            calls_unaccounted_n: status.calls_unaccounted_n,
            broken_tokens: status.broken_tokens,
            cost_may_be_incomplete: status.cost_may_be_incomplete,
            cost_usd: status.cost_micros.map(Money::from_micros),
            active_ms: status.active_ms,
            time_left,
            started: name(&status.started),
            model: name(&status.model),
            method: name(&status.method),
            endpoint: name(&status.endpoint),
            data_set: name(&status.data_set),
            generation_slots: fields.number("generation_slots", status.generation_slots)?,
            evaluation_slots: fields.number("evaluation_slots", status.evaluation_slots)?,
            cores: fields.number("cores", status.cores)?,
            warnings,
            waits,
            priority: i8::try_from(status.priority)
                .map_err(|_| fields.refuse("priority", "-100 to 100", status.priority))?,
            pause,
            spec: fields.digest("spec", &status.spec)?,
            reasoning_max_tokens: status.reasoning_max_tokens,
            started_unix_s: status.started_unix_s,
            unwritten: reason(&status.unwritten),
            experiment: status
                .experiment
                .map(|part| ExperimentPart::new(part, status.subdirectory.as_deref(), &status.method))
                .transpose()?,
            subdirectory: status.subdirectory,
            failure_warning: hinted_lines(&status.failure_warning, REASON_CHARS_MAX),
            failure_topic: status.failure_topic,
            time_limit_warning: hinted_lines(&status.time_limit_warning, REASON_CHARS_MAX),
            caveats: status.caveats.into_iter().map(SeenCaveat::from).collect(),
        })
    }
}

/// Returns an owner, or `None` if the message has no kind.
fn owner_of(owner: &v1::Owner) -> Option<Owner> {
    let kind = match owner.kind() {
        v1::OwnerKind::Unspecified => return None,
        v1::OwnerKind::Unverified => OwnerKind::Unverified,
        v1::OwnerKind::Shared => OwnerKind::Shared,
        v1::OwnerKind::Personal => OwnerKind::Personal,
        v1::OwnerKind::Admin => OwnerKind::Admin,
    };
    Some(Owner::new(&name(&owner.name), kind))
}

/// Returns a run's state, or `None` if the message has no known state.
fn state_of(status: &v1::RunStatus) -> Option<RunState> {
    let reason = reason(&status.reason);
    Some(match status.state() {
        v1::RunState::Unspecified => return None,
        v1::RunState::Active => RunState::Active,
        v1::RunState::Paused => {
            let cost = status.stopping_cost_micros.map(Money::from_micros);
            let cause = match status.pause_cause() {
                v1::PauseCause::User => PauseCause::User,
                // The stored status of a deleted run may lack the cause.
                v1::PauseCause::NoModel | v1::PauseCause::Unspecified => PauseCause::NoModel,
                v1::PauseCause::SmallContext => PauseCause::SmallContext,
                v1::PauseCause::EditedMethod => PauseCause::EditedMethod,
                v1::PauseCause::NoBudget => PauseCause::NoBudget { expected_cost: cost },
                v1::PauseCause::Crashes => PauseCause::Crashes,
                v1::PauseCause::Source => PauseCause::Source,
                v1::PauseCause::BudgetDollars => PauseCause::Budget {
                    unit: BudgetUnit::Dollars,
                    spent: cost,
                },
                v1::PauseCause::BudgetTokens => PauseCause::Budget {
                    unit: BudgetUnit::Tokens,
                    spent: None,
                },
            };
            RunState::Paused { cause, reason }
        }
        v1::RunState::Complete => RunState::Complete,
        v1::RunState::Incomplete if status.is_shut_out => RunState::Incomplete {
            cause: IncompleteCause::ShutOut,
            reason,
        },
        v1::RunState::Incomplete => RunState::incomplete(reason),
        v1::RunState::Cancelled => {
            // The stored status of a deleted run may lack this cause too.
            let cause = status.cancel_cause().try_into().unwrap_or(CancelCause::Other);
            RunState::Cancelled { cause, reason }
        }
    })
}

/// The state of a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum SeenWorkerState {
    /// The worker is connected.
    Joined,
    /// The worker is disconnected. Its jobs are held for a grace period in case it reconnects.
    Lost,
}

impl TryFrom<v1::WorkerState> for SeenWorkerState {
    type Error = WireError;
    fn try_from(state: v1::WorkerState) -> Result<Self, WireError> {
        match state {
            v1::WorkerState::Unspecified => Err(FieldReader::new("WorkerState").refuse("", "a state", 0)),
            v1::WorkerState::Joined => Ok(Self::Joined),
            v1::WorkerState::Lost => Ok(Self::Lost),
        }
    }
}

/// The status of a worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SeenWorker {
    /// The worker's id.
    pub worker: WorkerId,
    /// The worker's name.
    pub name: String,
    /// The connection state.
    pub state: SeenWorkerState,
    /// The worker's version.
    pub build: String,
    /// The worker's slots, by role.
    pub roles: Vec<SeenLoad>,
    /// The languages that the worker can evaluate.
    pub languages: Vec<SeenLanguage>,
    /// The isolation level of the worker's sandbox. `None` if the worker has no evaluation slots.
    pub isolation: Option<Isolation>,
    /// The number of CPU cores that the worker may use.
    pub cores: u32,
    /// The endpoints that the worker can use.
    pub endpoints: Vec<SeenEndpoint>,
    /// The time since the worker's last message, in milliseconds.
    pub silent_ms: u64,
    /// The time since the worker joined, in milliseconds.
    pub joined_ms: u64,
    /// Whether the worker will exit after finishing its current jobs.
    pub draining: bool,
    /// The worker's labels.
    pub labels: BTreeMap<String, String>,
    /// The external methods that are installed on the worker.
    pub methods: Vec<MethodId>,
}

impl SeenWorker {
    /// Returns the names of the worker's states: either `joined`, or one or both of `lost` and `draining`.
    pub fn states(&self) -> &'static [&'static str] {
        match (self.state, self.draining) {
            (SeenWorkerState::Joined, false) => &["joined"],
            (SeenWorkerState::Joined, true) => &["draining"],
            (SeenWorkerState::Lost, false) => &["lost"],
            (SeenWorkerState::Lost, true) => &["lost", "draining"],
        }
    }
}

/// A worker's total and busy slots for one role.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct SeenLoad {
    /// The role.
    pub role: Role,
    /// The total number of slots.
    pub slots: u32,
    /// Slots in use.
    pub busy: u32,
}

/// A language that a worker can evaluate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SeenLanguage {
    /// The language.
    pub language: Language,
    /// The interpreter's name and full version.
    pub version: String,
}

/// An endpoint that a worker can use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SeenEndpoint {
    /// The endpoint's name.
    pub name: String,
    /// Why the worker has stopped using the endpoint, or `None` if it is still in use.
    #[serde(rename = "benched")]
    pub unusable: Option<String>,
}

impl SeenEndpoint {
    /// Returns the name, followed by the reason if the endpoint is disabled.
    pub fn label(&self) -> String {
        match &self.unusable {
            None => self.name.clone(),
            Some(reason) => format!("{} (disabled: {reason})", self.name),
        }
    }
}

impl TryFrom<v1::RoleLoad> for SeenLoad {
    type Error = WireError;
    fn try_from(load: v1::RoleLoad) -> Result<Self, WireError> {
        let fields = FieldReader::new("RoleLoad");
        Ok(Self {
            role: fields.choice::<v1::Role, _>("role", load.role)?,
            slots: fields.number("slots", load.slots)?,
            busy: fields.number("busy", load.busy)?,
        })
    }
}

impl TryFrom<v1::WorkerStatus> for SeenWorker {
    type Error = WireError;
    fn try_from(status: v1::WorkerStatus) -> Result<Self, WireError> {
        let fields = FieldReader::new("WorkerStatus");
        let languages: Vec<(Language, String)> = fields.each("languages", status.languages, TRAITS_MAX)?;
        let endpoints: Vec<EndpointOffer> = fields.each("endpoints", status.endpoints, TRAITS_MAX)?;
        let labels: BTreeMap<String, String> = fields.map("labels", status.labels, TRAITS_MAX)?;
        let methods: Vec<MethodId> = fields.each("methods", status.methods, TRAITS_MAX)?;

        let languages = languages.into_iter().map(|(language, version)| SeenLanguage {
            language,
            version: name(&version),
        });
        let endpoints = endpoints.into_iter().map(|offer| SeenEndpoint {
            name: name(&offer.name),
            unusable: offer.unusable.map(|refusal| reason(&refusal.reason)),
        });
        let methods = methods.into_iter().map(|method| MethodId {
            name: name(&method.name),
            ..method
        });
        let labels = labels.iter().map(|(key, value)| (name(key), name(value)));

        Ok(Self {
            worker: WorkerId(fields.uuid("worker", &status.worker)?),
            name: name(&status.name),
            state: fields.choice::<v1::WorkerState, _>("state", status.state)?,
            build: name(&status.build),
            roles: fields.each("roles", status.roles, TRAITS_MAX)?,
            languages: languages.collect(),
            isolation: status
                .isolation
                .map(|number| fields.choice::<v1::Isolation, _>("isolation", number))
                .transpose()?,
            cores: fields.number("cores", status.cores)?,
            endpoints: endpoints.collect(),
            silent_ms: status.silent_ms,
            joined_ms: status.joined_ms,
            draining: status.draining,
            methods: methods.collect(),
            labels: labels.collect(),
        })
    }
}

/// Converts the workers listed in a reply.
pub(super) fn workers(reply: v1::ListWorkersReply) -> Result<Vec<SeenWorker>, WireError> {
    reply.workers.into_iter().map(TryInto::try_into).collect()
}

/// An update about a watched run.
#[derive(Clone, Debug, PartialEq)]
pub enum SeenUpdate {
    /// The complete status.
    Status(Box<SeenRun>),
    /// The progress of a problem, the end of generation, or a notice.
    Progress(ProgressEvent),
    /// The run has ended or paused, and its reports have been written.
    ReportsWritten,
}

impl TryFrom<v1::RunUpdate> for SeenUpdate {
    type Error = WireError;
    fn try_from(update: v1::RunUpdate) -> Result<Self, WireError> {
        use v1::run_update::What;

        let fields = FieldReader::new("RunUpdate");
        Ok(match update.what.ok_or_else(|| fields.missing("what"))? {
            What::Status(status) => Self::Status(Box::new(fields.part("status", status)?)),
            What::Problem(problem) => fields.part("problem", problem)?,
            What::Notice(notice) if update.is_warning => {
                Self::Progress(ProgressEvent::Warning(fields.part("notice", notice)?))
            }
            What::Notice(notice) => Self::Progress(ProgressEvent::Notice(fields.part("notice", notice)?)),
            What::GenerationDoneMs(generation_ms) => {
                Self::Progress(ProgressEvent::GenerationDone { generation_ms })
            }
            What::ReportsWritten(_) => Self::ReportsWritten,
        })
    }
}

impl TryFrom<v1::ProblemUpdate> for SeenUpdate {
    type Error = WireError;
    fn try_from(update: v1::ProblemUpdate) -> Result<Self, WireError> {
        use v1::problem_update::Step;

        let fields = FieldReader::new("ProblemUpdate");
        let index = fields.number_from_1("index", update.index)?;

        let ended = |program| ProgressEvent::GenerationEnded { index, program };
        let progress = match update.step.ok_or_else(|| fields.missing("step"))? {
            Step::Started(_) => ProgressEvent::GenerationStarted { index },
            Step::Generated(has_program) => ended(Ok(has_program)),
            Step::NotGenerated(failure) => ended(Err(fields.part("not_generated", failure)?)),
            Step::Judged(_) => ProgressEvent::Judged { index },
        };
        Ok(Self::Progress(progress))
    }
}

fn name(text: &str) -> String {
    one_line(text, NAME_CHARS_MAX)
}

fn reason(text: &str) -> String {
    one_line(text, REASON_CHARS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::fake::status;

    fn cause_of(field: v1::PauseCause, reason: &str) -> PauseCause {
        let paused = v1::RunStatus {
            state: v1::RunState::Paused.into(),
            pause_cause: field.into(),
            reason: reason.to_owned(),
            ..status(1)
        };
        let Some(RunState::Paused { cause, .. }) = state_of(&paused) else {
            panic!("the run is paused");
        };
        cause
    }

    #[test]
    fn pause_cause_does_not_depend_on_wording() {
        for (field, cause) in [
            (v1::PauseCause::User, PauseCause::User),
            (v1::PauseCause::NoModel, PauseCause::NoModel),
            (
                v1::PauseCause::BudgetDollars,
                PauseCause::Budget {
                    unit: BudgetUnit::Dollars,
                    spent: None,
                },
            ),
            (
                v1::PauseCause::BudgetTokens,
                PauseCause::Budget {
                    unit: BudgetUnit::Tokens,
                    spent: None,
                },
            ),
        ] {
            for reason in ["other words", "budget: 149 of 100 tokens used"] {
                assert_eq!(cause_of(field, reason), cause);
            }
        }
    }
}

//! A comparison that a client has handed over to the coordinator, and the rules for what it may still spend.
//!
//! The driver lies above this crate, since it needs the planner and the statistics. This is all that it stores. With it, a
//! new driver can take over after any crash, and never repeats more than one command would have.
//!
//! ```text
//! working ──▶ at rest ──▶ final, if all runs are complete and nothing was left out
//!    ▲───────────┘ a run makes progress, or is resumed
//! ```

mod plan;
mod progress;

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_proto::{Digest, RunId};
use serde::{Deserialize, Serialize};

pub use self::plan::{ComparedRun, GrowthTerms, RunOutline};
pub use self::progress::{ComparisonEvent, ComparisonProgress, Omission, OmissionRemedy};
use crate::coordinator::Coordinator;
use crate::effects::Effects;
use crate::limits::pricing::RunBudget;
use crate::owner::Owner;
use crate::record::StoreWrite;
use crate::run::{CallLimits, RunSpec};

/// The pause before an unanswered check is first repeated, in microseconds. It doubles each time.
const RECHECK_PAUSE_US: i64 = 5_000_000;
/// How often that pause doubles. It then lasts about ten minutes.
const RECHECK_DOUBLINGS_MAX: u32 = 7;
/// How often one command repeats unanswered checks. That takes about a day.
const RECHECKS_MAX: u32 = 140;

/// The methods and baselines of one command.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Comparison {
    /// Identifies it. A later comparison has a higher number.
    pub number: i64,
    /// The name of its experiment.
    pub experiment: String,
    /// Who submitted it, and so owns its stages.
    pub owner: Option<Owner>,
    /// The hash of their credential, if the coordinator required one.
    pub credential: Option<Digest>,
    /// Its planned runs. There is at least one.
    pub runs: Vec<ComparedRun>,
    /// The index of the run whose record refers to the comparison. That is the first one, unless it was deleted.
    pub holder: usize,
    /// The later stages that it uses.
    pub stages: BTreeSet<RunId>,
    /// The runs that the driver has started or continued. It does that once, because continuing a run retries its errors.
    pub started: BTreeSet<RunId>,
    /// How often it was woken to repeat a check that the model's server had not answered.
    pub recheck_count: u32,
    /// What the driver has done.
    pub events: Vec<ComparisonEvent>,
    /// Why it may spend no more. Only a repeated command ends that.
    pub stop: Option<StopReason>,
    /// The runs that a user has paused, even if they had ended. It spends nothing until they are resumed.
    pub paused: BTreeSet<RunId>,
    /// Counts the changes from outside. A driver begins again after each.
    pub revision: u64,
    /// The state in which the last driver ended.
    pub rest: Option<ComparisonRest>,
}

/// The state in which a driver had nothing more to do.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ComparisonRest {
    /// The revision that it worked on.
    pub revision: u64,
    /// How far each run had come.
    pub marks: BTreeMap<RunId, RunMark>,
    /// What it has left out.
    pub omissions: Vec<Omission>,
    /// When the model's server failed to answer the check before a stage, if it did.
    pub unanswered_unix_us: Option<i64>,
    /// Whether nothing can change the conclusions any more.
    pub is_final: bool,
    /// The outcome for each method that has one.
    pub outcomes: BTreeMap<RunId, MethodOutcome>,
    /// The files of the conclusions, by their runs and names. A successor on another host writes them again.
    pub files: BTreeMap<RunId, BTreeMap<String, String>>,
}

/// The beginning of a conclusion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MethodOutcome {
    /// The outcome as in `compare --json`, or `None` if the runs could not be compared.
    pub outcome: Option<String>,
    /// The first sentence, which also says whether a win is exploratory.
    pub sentence: String,
}

/// Changes whenever a run makes progress, but not with a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunMark {
    finished_unix_us: Option<i64>,
    is_cancelled: bool,
    tokens: u64,
}

/// Why a comparison gets no further stages or repeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum StopReason {
    #[error("run {:.8} is paused", .0.to_string())]
    Paused(RunId),
    #[error("run {:.8} was cancelled", .0.to_string())]
    Cancelled(RunId),
    #[error("run {:.8} was deleted", .0.to_string())]
    Deleted(RunId),
    #[error("the credential with which it was submitted is no longer valid")]
    Revoked,
    #[error("another version of its method was submitted")]
    OtherVersion,
    #[error("a new run has replaced one of its runs")]
    Renewed,
}

/// What a user does to one run of a comparison.
#[derive(Clone, Copy, Debug)]
pub enum RunChange {
    /// The user pauses it.
    Paused,
    /// The user resumes it. A budget or a limit that is not given stays as it is.
    Resumed(RunBudget, CallLimits),
    /// An admin changes its priority.
    Prioritised(i8),
    /// It ends the comparison.
    Stopped(StopReason),
}

/// Returns the runs whose comparisons have all stopped. They finish, but repeat no lost sample.
pub fn stopped_runs<'c>(comparisons: impl Iterator<Item = &'c Comparison>) -> BTreeSet<RunId> {
    let mut stopped = BTreeSet::new();
    let mut continuing = BTreeSet::new();
    for comparison in comparisons {
        match comparison.stop_reason() {
            Some(_) => stopped.extend(comparison.all_runs()),
            None => continuing.extend(comparison.all_runs()),
        }
    }
    &stopped - &continuing
}

impl Comparison {
    /// Returns its planned runs, followed by its stages.
    pub fn all_runs(&self) -> impl Iterator<Item = RunId> {
        let planned = self.runs.iter().map(|compared| compared.run);
        planned.chain(self.stages.iter().copied())
    }

    /// Returns the run whose record refers to it.
    pub fn holding_run(&self) -> RunId {
        self.runs[self.holder].run
    }

    /// Whether `run` is one of its planned runs or stages.
    pub fn has_run(&self, run: RunId) -> bool {
        self.all_runs().any(|own| own == run)
    }

    /// Returns the runs that it compares with a baseline.
    pub fn methods(&self) -> BTreeSet<RunId> {
        let indices = self.runs.iter().flat_map(|compared| &compared.outline.methods);
        indices.map(|&index| self.runs[index].run).collect()
    }

    /// Whether a command of `caller` refers to this comparison, if it has the same runs.
    pub fn belongs_to(&self, caller: Option<&Owner>) -> bool {
        caller.is_none_or(|caller| caller.continues(self.owner.as_ref()))
    }

    /// Whether it takes the place of an `earlier` comparison, because it concludes all methods of that one.
    pub fn replaces(&self, earlier: &Self) -> bool {
        earlier.belongs_to(self.owner.as_ref()) && self.methods().is_superset(&earlier.methods())
    }

    /// Keeps the pauses of an `earlier` comparison that it replaces, since only `resume` may end those.
    pub fn inherit_pauses(&mut self, earlier: &Self) {
        if earlier.is_open() {
            self.stages.extend(earlier.stages.intersection(&earlier.paused));
            let paused: Vec<RunId> = self
                .all_runs()
                .filter(|run| earlier.paused.contains(run))
                .collect();
            self.paused.extend(paused);
        }
    }

    /// Returns the budget that its command gives. A run of an offline model has none.
    pub fn budget(&self) -> RunBudget {
        let budgets = self.runs.iter().map(|run| run.settings.calls.budget);
        budgets.fold(RunBudget::default(), RunBudget::or)
    }

    /// Whether it is time to ask a server again that has not answered the check before a stage.
    pub fn is_recheck_due(&self, now_unix_us: i64) -> bool {
        let rest = self.rest.as_ref().filter(|rest| rest.revision == self.revision);
        let Some(since_unix_us) = rest.and_then(|rest| rest.unanswered_unix_us) else {
            return false;
        };

        let pause_us = RECHECK_PAUSE_US << self.recheck_count.min(RECHECK_DOUBLINGS_MAX);
        self.recheck_count < RECHECKS_MAX && now_unix_us >= since_unix_us + pause_us
    }

    /// Wakes its driver for that check.
    pub fn recheck(&mut self) {
        self.recheck_count += 1;
        self.revision += 1;
    }

    /// Whether it only repeats the command of an `earlier` comparison that nothing has stopped.
    pub fn repeats(&self, earlier: &Self) -> bool {
        let mut pairs = self.runs.iter().zip(&earlier.runs);
        let has_same_runs =
            self.runs.len() == earlier.runs.len() && pairs.all(|(new, old)| new.asks_like(old));
        let has_same_caller = self.owner == earlier.owner && self.credential == earlier.credential;

        has_same_runs && has_same_caller && earlier.stop_reason().is_none()
    }

    /// Returns why it may not spend anything now.
    pub fn stop_reason(&self) -> Option<StopReason> {
        self.stop.or(self.paused.first().copied().map(StopReason::Paused))
    }

    /// Whether nothing can change its conclusions any more.
    pub fn is_final(&self) -> bool {
        self.rest.as_ref().is_some_and(|rest| rest.is_final)
    }

    /// Whether it could still get a stage or a repeat, at least once its runs are resumed.
    pub fn is_open(&self) -> bool {
        self.stop.is_none() && !self.is_final()
    }

    /// Returns where its driver has come to rest, or `None` if the driver has something to do.
    pub fn current_rest(&self, core: &Coordinator) -> Option<&ComparisonRest> {
        let rest = self.rest.as_ref()?;
        let is_unchanged =
            |(run, mark): (&RunId, &RunMark)| core.run_mark(*run).is_none_or(|now| now == *mark);

        let is_current =
            rest.is_final || (rest.revision == self.revision && rest.marks.iter().all(is_unchanged));
        is_current.then_some(rest)
    }

    /// Whether its driver has something to do.
    pub fn is_working(&self, core: &Coordinator) -> bool {
        self.current_rest(core).is_none()
    }

    /// Adds an event, unless an earlier driver has added it.
    pub fn add_event(&mut self, event: ComparisonEvent) {
        if !self.events.contains(&event) {
            self.events.push(event);
        }
    }

    /// Stops it, unless it has stopped already or is final.
    pub fn stop_for(&mut self, reason: StopReason) {
        self.apply(self.runs[0].run, RunChange::Stopped(reason));
    }

    /// Returns why it must stop now that a command has chosen the run `chosen`, if it must.
    pub fn outdated_by(&self, chosen: &RunSpec, core: &Coordinator) -> Option<StopReason> {
        if self.all_runs().any(|run| chosen.superseded.contains(&run)) {
            return Some(StopReason::Renewed);
        }
        if self.has_run(chosen.run) {
            return None;
        }

        let mut runs = self.all_runs().filter_map(|run| core.runs.get(&run));
        runs.any(|run| is_other_version(&run.spec, chosen))
            .then_some(StopReason::OtherVersion)
    }

    /// Applies what a user has done to `run`. The runs share one budget, so new settings hold for all later stages.
    pub fn apply(&mut self, run: RunId, change: RunChange) {
        if !self.is_open() || !self.has_run(run) {
            return;
        }
        let before = self.clone();

        match change {
            RunChange::Paused => {
                self.paused.insert(run);
            }
            RunChange::Resumed(budget, limits) => {
                self.paused.remove(&run);
                for ComparedRun {
                    settings, outline, ..
                } in &mut self.runs
                {
                    settings.calls.budget = budget.or(settings.calls.budget);
                    settings.calls.limits = limits.or(settings.calls.limits);
                    if let Some(growth) = &mut outline.growth {
                        growth.has_budget |= budget != RunBudget::default();
                    }
                }
            }
            RunChange::Prioritised(priority) => {
                // Only an admin's own runs may begin above 0.
                for ComparedRun { settings, .. } in &mut self.runs {
                    settings.priority = priority.min(settings.priority.max(0));
                }
            }
            RunChange::Stopped(reason) => self.stop = Some(reason),
        }

        if *self != before {
            self.revision += 1;
        }
    }
}

/// Whether two runs have different versions of one method.
fn is_other_version(one: &RunSpec, other: &RunSpec) -> bool {
    let Some((ours, theirs)) = one.session.external.as_ref().zip(other.session.external.as_ref()) else {
        return false;
    };

    let versions = one.method_version.as_ref().zip(other.method_version.as_ref());
    let has_other_number = versions.is_some_and(|(ours, theirs)| ours.number != theirs.number);
    ours.id.name == theirs.id.name && (ours.id.sha256 != theirs.id.sha256 || has_other_number)
}

impl Coordinator {
    /// Returns how far a run has come, or `None` if it is unknown.
    pub fn run_mark(&self, id: RunId) -> Option<RunMark> {
        let run = self.runs.get(&id)?;
        Some(RunMark {
            finished_unix_us: run.record.finished.map(|finished| finished.unix_us),
            is_cancelled: run.record.cancelled.is_some(),
            tokens: run.spent().tokens,
        })
    }

    pub(crate) fn comparisons_changed(&mut self, id: RunId, blob: Option<Digest>, effects: &mut Effects) {
        if let Some(run) = self.runs.get_mut(&id) {
            run.record.comparisons = blob;
            effects.write(StoreWrite::Run(run.record.clone()));
        }
    }
}

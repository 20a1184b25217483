//! Read-only views of a run's running jobs, waiting jobs and interim results.
#![expect(missing_docs, reason = "a field without a doc is what its name says")]

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use roundhouse_proto::{JobId, JobKind, Role, RunId};

use crate::clock::EventTime;
use crate::coordinator::Coordinator;
use crate::job::{Job, JobState};
use crate::limits::pricing::Money;
use crate::queue::role_of;
use crate::run::{CallLimits, RunSpec};
use crate::runs::pipeline::Run;
use crate::views::explanation::{JobDiagnosis, JobStatus, LeaseHolder};
use crate::views::summary::{ProblemOutcome, ProblemSummary, SampleWorkers};

/// The maximum number of running jobs listed in a run's details.
pub const SLOWEST_MAX: usize = 10;
/// The maximum number of rate limits listed in a run's details.
pub const LIMITS_MAX: usize = 64;

/// A run's running jobs, waiting jobs and rate limits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RunDetails {
    /// The longest-running jobs, oldest first.
    pub slowest: Vec<RunningJob>,
    pub waiting: Vec<WaitingJobs>,
    pub limits: Vec<RateLimit>,
}

/// A job that a worker holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunningJob {
    pub problem: String,
    /// The job's current activity, using the same names as `RunningJob.activity` in the protocol.
    pub activity: &'static str,
    pub holder: LeaseHolder,
    pub attempts: u32,
}

/// A group of jobs that have the same role and are either all queued or all held back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WaitingJobs {
    pub role: Role,
    pub job_count: u64,
    pub first: JobDiagnosis,
}

/// The state of the calls to one model at one endpoint, across all runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RateLimit {
    pub endpoint: String,
    pub model: String,
    pub in_flight_count: usize,
    pub waiting_count: usize,
    /// The current limit on concurrent calls, or None if unlimited.
    pub window: Option<usize>,
    /// The limits that users set, as far as they apply to the run's owner.
    pub limits: CallLimits,
    /// The time left in the backoff that the endpoint requested.
    pub backoff_ms: u64,
}

/// The results of a run so far.
#[derive(Clone, Debug, PartialEq)]
pub struct InterimResults {
    pub spec: Arc<RunSpec>,
    /// The result of each problem, in the order of [`RunSpec::problems`].
    pub problems: Vec<InterimProblem>,
    /// Call totals, keyed by round and role.
    pub spending: BTreeMap<(u32, String), CallTotals>,
}

/// The state of the first sample of each problem, among those that the run generates.
#[derive(Clone, Debug, PartialEq)]
pub struct FirstSamples {
    pub spec: Arc<RunSpec>,
    /// The number of these samples whose session has ended without an infrastructure error.
    pub generated_count: usize,
    /// Those that have passed or failed, each with its index in [`RunSpec::problems`].
    pub settled: Vec<(usize, ProblemSummary)>,
}

/// The result of a problem so far.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InterimProblem {
    pub outcome: ProblemOutcome,
    /// The number of finished rounds.
    pub round_count: usize,
    pub calls: CallTotals,
    pub evaluation_ms: u64,
    pub workers: SampleWorkers,
}

/// Totals over the model answers that the coordinator accepted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CallTotals {
    pub call_count: u64,
    pub tokens: u64,
    pub duration_ms: u64,
    /// The total cost, or None if no price is known.
    pub cost: Option<Money>,
}

impl Coordinator {
    /// Returns a run's running and waiting jobs, or None for an unknown run. Takes linear time in the run's number of
    /// jobs.
    pub fn run_details(&self, now: EventTime, run: RunId) -> Option<RunDetails> {
        let run = self.runs.get(&run)?;
        if run.is_over() {
            return Some(RunDetails::default());
        }

        let models = run.spec.session.models();
        let limits: Vec<RateLimit> = self
            .limiter
            .views(now.monotonic_ms, &run.record.owner)
            .filter(|limit| run.uses_endpoint(&limit.endpoint) && models.contains(&limit.model.as_str()))
            .take(LIMITS_MAX)
            .collect();

        Some(RunDetails {
            slowest: self.slowest_jobs(now, run),
            waiting: self.waiting_jobs(now, run),
            limits,
        })
    }

    /// Returns a run's results so far, or None for an unknown run. Takes linear time in the run's number of calls.
    pub fn interim_results(&self, run: RunId) -> Option<InterimResults> {
        self.runs.get(&run).map(Run::interim_results)
    }

    /// Returns up to `settled_max` first samples that are not among the `known` indices, or None for an unknown run.
    pub fn first_samples(
        &self,
        run: RunId,
        known: &BTreeSet<usize>,
        settled_max: usize,
    ) -> Option<FirstSamples> {
        Some(self.runs.get(&run)?.first_samples(known, settled_max))
    }

    fn slowest_jobs(&self, now: EventTime, run: &Run) -> Vec<RunningJob> {
        let leases = self.leases.for_run(run.spec.run);
        let mut jobs: Vec<&Job> = leases.filter_map(|(_, lease)| run.job(&lease.job)).collect();
        jobs.sort_by_key(|job| (Reverse(job.held_ms(now.monotonic_ms)), job.id));

        let limited_sessions = self.limiter.waiting_sessions();
        jobs.into_iter()
            .filter_map(|job| self.running_job(now, run, job, &limited_sessions))
            .take(SLOWEST_MAX)
            .collect()
    }

    /// Describes a job, or returns None if no worker holds it.
    fn running_job(
        &self,
        now: EventTime,
        run: &Run,
        job: &Job,
        limited_sessions: &BTreeSet<JobId>,
    ) -> Option<RunningJob> {
        let (problem, _) = run.problem(job.id.problem)?;
        let status = self.explain_job(now, run, job).status;
        let activity = match (job.id.kind, &status) {
            (_, JobStatus::Suspect { .. }) => "awaits-worker",
            (JobKind::Generate, _) if limited_sessions.contains(&job.id) => "awaits-rate-limit",
            (JobKind::Generate, JobStatus::AwaitsTests(_)) => "awaits-tests",
            (JobKind::Generate, _) => "generating",
            (JobKind::RoundTests { .. }, _) => "testing",
            (JobKind::Evaluate | JobKind::EvaluateRound { .. }, _) => "evaluating",
        };

        Some(RunningJob {
            problem: problem.name.clone(),
            activity,
            holder: status.holder()?.clone(),
            attempts: job.attempts,
        })
    }

    fn waiting_jobs(&self, now: EventTime, run: &Run) -> Vec<WaitingJobs> {
        let mut groups = BTreeMap::new();
        for job in run.jobs() {
            let is_held = match job.state {
                JobState::Ready => false,
                JobState::Held if !run.is_abandoned(&job.id) => true,
                JobState::Held | JobState::Leased { .. } | JobState::Settled(_) => continue,
            };

            let role = role_of(&job.id);
            let group = groups.entry((role, is_held)).or_insert_with(|| WaitingJobs {
                role,
                job_count: 0,
                first: self.explain_job(now, run, job),
            });
            group.job_count += 1;
        }

        groups.into_values().collect()
    }
}

//! Runs a worker's evaluation jobs: loads each job's inputs, passes them to the judge, and converts the report into a
//! result.

mod metrics;
mod packages;
mod result_batch;
mod test_sets;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use roundhouse_judge::{CancellationHandle, LoadedEvaluation, SandboxPool, record_checker_warnings};
use roundhouse_proto::link::{Hello, JobResult};
use roundhouse_proto::wire::DIGESTS_MAX;
use roundhouse_proto::work::Priority;
use roundhouse_proto::{EvaluateWork, EvaluationReport, Harness, JobId, LeaseId, Payload, TestSet, Verdict};
use roundhouse_runtime::monitoring::MetricsSnapshot;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

use self::metrics::JudgingMetrics;
pub(crate) use self::packages::{PackageCheck, WorkerLifetime};
use self::result_batch::{ResultBatch, WAIT_MAX};
pub(crate) use self::test_sets::TestSets;
use super::{JobResources, JobStop, MESSAGE_CHARS_MAX, decode, move_if_long};
use crate::link::blob_client::BlobClient;

/// The number of characters to keep in a report when a program's output is correct.
const RIGHT_OUTPUT_CHARS: usize = 100;
/// The number of waiting programs whose test sets are loaded in advance, so that no sandbox sits idle. Urgent programs
/// (at most one per session) do not count towards this limit.
const LOADED_AHEAD: usize = 2;

/// The resources shared by a worker's evaluation jobs.
pub(crate) struct JudgingResources {
    pool: SandboxPool,
    /// See [`Hello::libraries`].
    libraries: Option<String>,
    packages: PackageCheck,
    /// Permits that limit how many programs may have their test set in memory. Each priority level of benchmark runs
    /// has its own semaphore.
    test_set_permits: Mutex<BTreeMap<i8, Arc<Semaphore>>>,
    test_sets: TestSets,
    results: ResultBatch,
    judged: JudgingMetrics,
}

/// The priority of a job, and that of the run that it belongs to.
#[derive(Clone, Copy)]
pub(super) struct JobPriority {
    job: Priority,
    run: i8,
}

impl JobPriority {
    pub(super) fn new(job: Priority, run: i8) -> Self {
        Self { job, run }
    }

    fn is_urgent(self) -> bool {
        self.job == Priority::URGENT
    }
}

impl JudgingResources {
    /// Creates the judging state. `blobs` is the coordinator's blob directory, if it is on this host.
    pub(crate) fn new(
        pool: SandboxPool,
        libraries: Option<String>,
        packages: PackageCheck,
        blobs: Option<&Path>,
    ) -> Self {
        Self {
            results: ResultBatch::new(pool.sandboxes() + LOADED_AHEAD),
            pool,
            libraries,
            packages,
            test_set_permits: Mutex::default(),
            test_sets: TestSets::new(blobs),
            judged: JudgingMetrics::default(),
        }
    }

    /// Tells the coordinator what this worker can judge, on which CPUs, and which test sets it has in memory.
    pub(crate) fn offer(&self, hello: &mut Hello) {
        hello.languages = self.pool.languages();
        hello.libraries.clone_from(&self.libraries);
        hello.allows_loopback = self.pool.allows_loopback();
        hello.isolation = Some(self.pool.isolation());
        hello.cpu_limits = roundhouse_judge::cpu_limits();
        hello.test_sets = self.test_sets.most_recently_used(DIGESTS_MAX);
    }

    pub(crate) async fn follow_share(&self, share: watch::Receiver<Option<u32>>) {
        self.pool.follow_share(share).await;
    }

    /// Judges a program and delivers the result.
    pub(super) async fn run_job(
        &self,
        slots: &JobResources,
        job: JobId,
        lease: LeaseId,
        attempt: u32,
        work: EvaluateWork,
        priority: JobPriority,
    ) -> Result<(), JobStop> {
        let sandboxes = CancellationHandle::default();
        let done = async {
            let unfinished = (!priority.is_urgent()).then(|| self.results.expect());
            let turn = self.turn(priority).await;

            let started = async {
                // Most programs finish before `Started` is due. A crash before then does not count as an attempt, so
                // later attempts send it at once.
                if attempt == 1 && unfinished.is_some() && self.results.has_reserve() {
                    tokio::time::sleep(WAIT_MAX).await;
                }
                sandboxes.begun().await;
                slots.link.started(lease).await;
                std::future::pending().await
            };
            let (result, blobs) = tokio::select! {
                result = self.evaluate(&slots.blobs, work, priority, turn, &sandboxes) => result?,
                never = started => match never {},
            };

            // The result of a later attempt does not wait, because another crash would count against it.
            match unfinished {
                Some(unfinished) if attempt == 1 => unfinished.wait_for_batch().await,
                unfinished => drop(unfinished),
            }
            slots.deliver_result(job, lease, result, blobs).await
        };

        let done = slots.until_void(lease, done).await;
        if matches!(done, Err(JobStop::Void)) {
            // The coordinator must not reuse the slot until the job's programs have stopped.
            sandboxes.stopped().await;
        }
        done
    }

    /// Waits, in FIFO order, until a program may load its test set. An urgent program needs no permit. Each priority of
    /// benchmark runs has its own semaphore, so that preempted lower-priority programs cannot hold all the permits.
    async fn turn(&self, priority: JobPriority) -> Option<OwnedSemaphorePermit> {
        if priority.is_urgent() {
            return None;
        }

        let permits = self
            .test_set_permits
            .lock()
            .entry(priority.run)
            .or_insert_with(|| Arc::new(Semaphore::new(self.pool.sandboxes() + LOADED_AHEAD)))
            .clone();
        permits.acquire_owned().await.ok()
    }

    /// Judges a program. Returns the result and the blobs that it refers to.
    async fn evaluate(
        &self,
        blobs: &BlobClient,
        work: EvaluateWork,
        priority: JobPriority,
        turn: Option<OwnedSemaphorePermit>,
        sandboxes: &CancellationHandle,
    ) -> Result<(JobResult, Vec<Bytes>), JobStop> {
        let load = async {
            let tests = blobs.fetch_uncached(work.tests).await?;
            decode("TestSet", tests, TestSet::from_bytes).await
        };
        let (program, tests) =
            tokio::try_join!(blobs.load(&work.program), self.test_sets.find(work.tests, load))?;
        let checker = match work.final_comparator().checker() {
            Some(program) => Some(blobs.fetch(program).await?),
            None => None,
        };
        let harness = match work.task.harness() {
            Some(digest) => Some(Harness::new(&blobs.fetch_text(*digest).await?)),
            None => None,
        };

        let total = u32::try_from(tests.cases.len()).unwrap_or(u32::MAX);
        // In both cases a method has asked for the outputs, since a function's passing test has none otherwise.
        let keeps_outputs = work.full_output || work.task.is_function();
        let evaluation = LoadedEvaluation {
            checker,
            harness,
            priority: priority.job,
            run_priority: priority.run,
            // A session shows its test results to the model, or passes them to a method.
            needs_every_result: priority.is_urgent(),
            cancellation: sandboxes.clone(),
            ..LoadedEvaluation::new(work, program, tests)
        };

        self.packages.check(&evaluation).await?;

        let evaluation = evaluation.with_cheapest_start();
        // A program that has waited for an identical one needs no new permit, since its test set is already loaded.
        let next_turn = std::future::ready(None);
        let mut report = self.pool.evaluate_in_turn(evaluation, turn, next_turn).await?;
        self.judged.count(&report);
        record_checker_warnings(&mut report);

        if !keeps_outputs {
            truncate_correct_outputs(&mut report);
        }
        Ok(job_result(&report, total))
    }

    /// Adds the judging metrics to `page`. `share` is the number of programs that the coordinator lets this worker run
    /// at once.
    pub(crate) fn show(&self, page: &mut MetricsSnapshot, share: Option<u32>) {
        let sandboxes = self.pool.sandboxes() as u64;
        page.level("worker_cages", "Sandboxes of this worker", sandboxes);
        page.level(
            "worker_cages_allowed",
            "Programs that may run at once: this worker's share of its host",
            share.map_or(sandboxes, |share| sandboxes.min(share.into())),
        );

        let judged = &self.judged;
        page.counts(
            "worker_cases",
            "Tests that were run, by verdict",
            "verdict",
            judged
                .cases()
                .map(|(verdict, count)| (<&str>::from(verdict), count)),
        );
        page.live(
            "worker_case_seconds",
            "Wall-clock time of a test, in seconds",
            judged.case_seconds.clone(),
        );

        let sets = &self.test_sets;
        for (name, help, counter) in [
            (
                "worker_audits",
                "Tests repeated with a slower start",
                &judged.audits,
            ),
            (
                "worker_audit_mismatches",
                "Repeated tests with a different verdict",
                &judged.audit_mismatches,
            ),
            (
                "worker_reports_reused",
                "Reports reused because an equal program was judged before",
                &judged.reports_reused,
            ),
            (
                "worker_test_sets_loaded",
                "Test sets that were downloaded",
                &sets.loaded,
            ),
            (
                "worker_test_sets_reused",
                "Test sets that were already in memory",
                &sets.reused,
            ),
        ] {
            page.live(name, help, counter.clone());
        }

        let (count, bytes) = sets.size();
        page.level("worker_test_sets", "Test sets in memory", count as u64);
        page.level("worker_test_sets_bytes", "Bytes of these test sets", bytes as u64);
    }
}

/// Truncates correct outputs, because most outputs are correct and users look only at the incorrect ones.
fn truncate_correct_outputs(report: &mut EvaluationReport) {
    for case in &mut report.cases {
        if case.verdict == Verdict::Accepted {
            case.stdout = std::mem::take(&mut case.stdout).within(RIGHT_OUTPUT_CHARS);
        }
    }
}

/// Converts the report on `total` cases into a job's result and the blobs that it refers to.
fn job_result(report: &EvaluationReport, total: u32) -> (JobResult, Vec<Bytes>) {
    let internal_error = report.unjudged().map(|case| {
        let why: String = case.stderr_tail.chars().take(MESSAGE_CHARS_MAX).collect();
        format!("case {}: {why}", case.case)
    });

    let mut blobs = Vec::new();
    let mut payload = Payload::Inline(report.to_bytes());
    move_if_long(&mut payload, &mut blobs);

    let result = JobResult::Evaluated {
        report: payload,
        passed: report.passed(),
        total,
        busy_ms: report.busy_ms,
        internal_error,
        audit: report.audit,
    };
    (result, blobs)
}

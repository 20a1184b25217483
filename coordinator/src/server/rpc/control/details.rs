//! Run details for `coordinator watch` and the web pages. Evaluation reports are read here, so that the core never
//! waits for the disk.

use std::collections::HashMap;
use std::num::NonZeroU32;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use roundhouse_core::limits::pricing::Money;
use roundhouse_core::views::details::{CallTotals, InterimProblem, InterimResults, RunDetails};
use roundhouse_core::views::summary::ProblemOutcome;
use roundhouse_proto::wire::{FieldReader, REASON_MAX_BYTES, v1};
use roundhouse_proto::{Digest, EvaluationReport, Payload, ProblemSpec, Verdict};
use roundhouse_results::files::evaluation::evaluation_view;
use roundhouse_results::model::summary::NOT_JUDGEABLE;
use roundhouse_runtime::rpc::invalid;
use roundhouse_storage::blobs::BlobStore;
use roundhouse_text::line::{MESSAGE_CHARS_MAX, one_line};
use tonic::Status;

use super::explain::{of_job, of_state};
use super::{ControlService, joined, run_of, unknown};

/// How long one request may spend reading verdicts from evaluation reports on disk. Any remaining reports are left for
/// later requests.
const READING_MAX: Duration = Duration::from_millis(40);
/// The maximum number of cached verdicts.
const VERDICTS_MAX: usize = 200_000;

/// Handles `GetRunDetails`.
pub(super) async fn of_run(
    control: &ControlService,
    request: v1::GetRunDetailsRequest,
) -> Result<v1::RunDetails, Status> {
    let fields = FieldReader::of("GetRunDetailsRequest");
    let run = run_of(fields, &request.run)?;
    fields
        .bounded(
            "evaluation_of",
            request.evaluation_of.len(),
            REASON_MAX_BYTES,
            "bytes",
        )
        .map_err(invalid)?;
    let needs_results = request.with_results || !request.evaluation_of.is_empty();
    if needs_results {
        control.events.load(run).await?;
    }
    let found = control.read(move |core, now| {
        let results = needs_results.then(|| core.interim_results(run));
        Some((core.run_details(now, run)?, results.flatten()))
    });
    let (details, results) = found.await?.ok_or_else(|| unknown(run))?;
    let mut reply = of_details(details);
    let Some(results) = results else { return Ok(reply) };
    let control = control.clone();
    let completed = tokio::task::spawn_blocking(move || {
        let reports = &control.reports;
        reply.evaluation = reports
            .evaluation(&results, &request.evaluation_of)
            .unwrap_or_default();
        if request.with_results {
            reply.problems = reports.problems(&results);
            let spending = results
                .spending
                .iter()
                .map(|((round, speaker), calls)| v1::Spending {
                    speaker: speaker.to_string(),
                    round: (*round).into(),
                    calls: Some(of_calls(calls)),
                });
            reply.spending = spending.collect();
        }
        reply
    });
    joined(completed).await
}

/// Reads evaluation reports. An unreadable one is skipped here; the run's final reports mention that it was lost.
pub(super) struct ReportReader {
    blobs: BlobStore,
    /// A cache of the first failing verdict in each report read so far.
    verdicts: Mutex<HashMap<Digest, Option<Verdict>>>,
}

impl ReportReader {
    pub(super) fn new(blobs: BlobStore) -> Self {
        let verdicts = Mutex::default();
        Self { blobs, verdicts }
    }

    fn problems(&self, results: &InterimResults) -> Vec<v1::ProblemDetails> {
        let mut reading = Duration::ZERO;
        let of_problem = |(spec, problem): (&ProblemSpec, &InterimProblem)| {
            let category = results.spec.category_of(spec);
            let mut details = v1::ProblemDetails {
                name: spec.name.clone(),
                source_id: spec.source_id.clone(),
                state: of_state((&problem.outcome).into()).into(),
                rounds_n: problem.rounds_n as u64,
                calls: Some(of_calls(&problem.calls)),
                evaluation_ms: problem.evaluation_ms,
                difficulty: category.difficulty,
                tags: category.tags,
                ..v1::ProblemDetails::default()
            };
            match &problem.outcome {
                ProblemOutcome::Open => {}
                ProblemOutcome::NoProgram(reason) => details.reason = reason.to_string(),
                ProblemOutcome::Error(failure) => {
                    details.reason = one_line(&failure.message, MESSAGE_CHARS_MAX);
                }
                ProblemOutcome::Judged {
                    passed,
                    total,
                    report,
                } => {
                    (details.passed_tests_n, details.tests_n) = ((*passed).into(), (*total).into());
                    let failed = report.as_ref().filter(|_| passed < total);
                    let verdict = failed.and_then(|report| self.verdict(report, &mut reading));
                    details.verdict = verdict.map_or("", Into::into).to_owned();
                    if spec.lacks_interactor && !problem.outcome.is_pass() {
                        details.reason = NOT_JUDGEABLE.to_owned();
                    }
                }
            }
            details
        };
        results
            .spec
            .problems
            .iter()
            .zip(&results.problems)
            .map(of_problem)
            .collect()
    }

    /// Returns the verdict of the first failed test. `reading` accumulates the time that this request has spent reading
    /// from disk.
    fn verdict(&self, report: &Payload, reading: &mut Duration) -> Option<Verdict> {
        let read = || Some(self.read(report)?.deciding_failure()?.verdict);
        let Payload::Blob(digest) = report else {
            return read();
        };
        let mut verdicts = self.verdicts.lock();
        if !verdicts.contains_key(digest) && *reading < READING_MAX {
            if verdicts.len() >= VERDICTS_MAX {
                verdicts.clear();
            }
            let started = Instant::now();
            verdicts.insert(*digest, read());
            *reading += started.elapsed();
        }
        *verdicts.get(digest)?
    }

    /// Builds a problem's evaluation.json on demand, because the file is not written until the run ends.
    fn evaluation(&self, results: &InterimResults, name: &str) -> Option<Bytes> {
        let mut problems = results.spec.problems.iter().zip(&results.problems);
        let (spec, problem) = problems.find(|(spec, _)| spec.name == name)?;
        let ProblemOutcome::Judged { report, .. } = &problem.outcome else {
            return None;
        };
        let evaluation =
            evaluation_view(&results.spec, spec, &self.read(report.as_ref()?)?, &self.blobs).ok()?;
        serde_json::to_vec(&evaluation).ok().map(Bytes::from)
    }

    fn read(&self, report: &Payload) -> Option<EvaluationReport> {
        EvaluationReport::from_bytes(self.blobs.load(report).ok()?).ok()
    }
}

fn of_details(details: RunDetails) -> v1::RunDetails {
    let slowest = details.slowest.into_iter().map(|job| v1::RunningJob {
        problem: job.problem,
        activity: job.activity.to_owned(),
        worker_name: job.holder.name,
        held_ms: job.holder.held_ms,
        attempts: job.attempts.into(),
    });
    let waiting = details.waiting.iter().map(|jobs| v1::WaitingJobs {
        role: v1::Role::from(jobs.role).into(),
        jobs_n: jobs.jobs_n,
        first: Some(of_job(&jobs.first)),
    });
    let rate = |rate: NonZeroU32| u64::from(rate.get());
    let limits = details.limits.into_iter().map(|limit| v1::RateLimit {
        endpoint: limit.endpoint,
        model: limit.model,
        in_flight_n: limit.in_flight_n as u64,
        waiting_n: limit.waiting_n as u64,
        window: limit.window.map(|window| window as u64),
        requests_per_minute: limit.limits.requests_per_minute.map(rate),
        tokens_per_minute: limit.limits.tokens_per_minute.map(rate),
        backoff_ms: limit.backoff_ms,
    });
    v1::RunDetails {
        slowest: slowest.collect(),
        waiting: waiting.collect(),
        limits: limits.collect(),
        ..v1::RunDetails::default()
    }
}

fn of_calls(calls: &CallTotals) -> v1::CallTotals {
    v1::CallTotals {
        calls_n: calls.calls_n,
        tokens: calls.tokens,
        duration_ms: calls.duration_ms,
        cost_micros: calls.cost.map(Money::micros),
    }
}

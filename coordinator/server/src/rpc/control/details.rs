//! Run details for `coordinator watch` and the web pages. Evaluation reports are read here, so that the core never
//! waits for the disk.

use std::collections::HashMap;
use std::num::NonZeroU32;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use roundhouse_core::limits::pricing::Money;
use roundhouse_core::run::RunSpec;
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

use super::explain::{job_to_wire, state_to_wire};
use super::{ControlService, joined, parse_run_id, unknown};

/// How long one request may spend reading verdicts from evaluation reports on disk. Any remaining reports are left for
/// later requests.
const READING_MAX: Duration = Duration::from_millis(40);
/// The maximum number of cached verdicts.
const VERDICTS_MAX: usize = 200_000;

/// Handles `GetRunDetails`.
pub(super) async fn run_details(
    control: &ControlService,
    request: v1::GetRunDetailsRequest,
) -> Result<v1::RunDetails, Status> {
    let fields = FieldReader::new("GetRunDetailsRequest");
    let run = parse_run_id(fields, &request.run)?;
    fields
        .bounded(
            "evaluation_of",
            request.evaluation_of.len(),
            REASON_MAX_BYTES,
            "bytes",
        )
        .map_err(invalid)?;

    let needs_results = request.with_results || !request.evaluation_of.is_empty();
    let _samples = if needs_results {
        Some(control.events.load(run).await?)
    } else {
        None
    };
    let query = control.read(move |core, now| {
        let results = if needs_results {
            core.interim_results(run)
        } else {
            None
        };
        let details = core.run_details(now, run)?;
        Some((details, results))
    });
    let (details, results) = query.await?.ok_or_else(|| unknown(run))?;

    let mut reply = details_to_wire(details);
    let Some(results) = results else { return Ok(reply) };

    let control = control.clone();
    let completed = tokio::task::spawn_blocking(move || {
        let reports = &control.reports;
        reply.evaluation = reports
            .evaluation(&results, &request.evaluation_of)
            .unwrap_or_default();
        if request.with_results {
            reply.problems = reports.problems(&results);
            reply.spending = spending_to_wire(&results);
        }
        reply
    });
    joined(completed).await
}

/// Reads evaluation reports. An unreadable one is skipped here; the run's final reports mention that it was lost.
pub(super) struct ReportReader {
    blobs: BlobStore,
    /// A cache of the failure in each report read so far.
    verdicts: Mutex<HashMap<Digest, Option<ProgramFailure>>>,
}

/// What a row shows of a failed program's report.
#[derive(Clone, Copy)]
struct ProgramFailure {
    /// The verdict of the first failed test.
    verdict: Verdict,
    skipped_tests: u32,
}

impl ReportReader {
    pub(super) fn new(blobs: BlobStore) -> Self {
        let verdicts = Mutex::default();
        Self { blobs, verdicts }
    }

    fn problems(&self, results: &InterimResults) -> Vec<v1::ProblemDetails> {
        let mut reading_time = Duration::ZERO;
        std::iter::zip(&results.spec.problems, &results.problems)
            .map(|(spec, problem)| self.problem(&results.spec, spec, problem, &mut reading_time))
            .collect()
    }

    fn problem(
        &self,
        run: &RunSpec,
        spec: &ProblemSpec,
        problem: &InterimProblem,
        reading_time: &mut Duration,
    ) -> v1::ProblemDetails {
        let category = run.category_of(spec);
        let mut details = v1::ProblemDetails {
            name: spec.name.clone(),
            source_id: spec.source_id.clone(),
            state: state_to_wire((&problem.outcome).into()).into(),
            rounds_n: problem.round_count as u64,
            calls: Some(calls_to_wire(&problem.calls)),
            evaluation_ms: problem.evaluation_ms,
            difficulty: category.difficulty,
            tags: category.tags,
            generation_worker: problem.workers.generation.clone(),
            evaluation_worker: problem.workers.evaluation.clone(),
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
                details.passed_tests_n = (*passed).into();
                details.tests_n = (*total).into();
                if passed < total
                    && let Some(report) = report
                    && let Some(failure) = self.failure(report, reading_time)
                {
                    let name: &str = failure.verdict.into();
                    details.verdict = name.to_owned();
                    details.skipped_tests_n = failure.skipped_tests.into();
                }
                if spec.lacks_interactor && !problem.outcome.is_pass() {
                    details.reason = NOT_JUDGEABLE.to_owned();
                }
            }
        }
        details
    }

    /// Returns how a program has failed. `reading_time` accumulates the time that this request has spent
    /// reading from disk.
    fn failure(&self, report: &Payload, reading_time: &mut Duration) -> Option<ProgramFailure> {
        let read = || {
            let report = self.read(report)?;
            Some(ProgramFailure {
                verdict: report.deciding_failure()?.verdict,
                skipped_tests: report.skipped(),
            })
        };
        let Payload::Blob(digest) = report else {
            return read();
        };

        let mut verdicts = self.verdicts.lock();
        if !verdicts.contains_key(digest) && *reading_time < READING_MAX {
            if verdicts.len() >= VERDICTS_MAX {
                verdicts.clear();
            }
            let started = Instant::now();
            verdicts.insert(*digest, read());
            *reading_time += started.elapsed();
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

        let report = self.read(report.as_ref()?)?;
        let evaluation = evaluation_view(&results.spec, spec, &report, &self.blobs).ok()?;
        serde_json::to_vec(&evaluation).ok().map(Bytes::from)
    }

    fn read(&self, report: &Payload) -> Option<EvaluationReport> {
        EvaluationReport::from_bytes(self.blobs.load(report).ok()?).ok()
    }
}

fn details_to_wire(details: RunDetails) -> v1::RunDetails {
    let slowest = details.slowest.into_iter().map(|job| v1::RunningJob {
        problem: job.problem,
        activity: job.activity.to_owned(),
        worker_name: job.holder.name,
        held_ms: job.holder.held_ms,
        attempts: job.attempts.into(),
    });

    let waiting = details.waiting.iter().map(|jobs| v1::WaitingJobs {
        role: v1::Role::from(jobs.role).into(),
        jobs_n: jobs.job_count,
        first: Some(job_to_wire(&jobs.first)),
    });

    let rate = |rate: NonZeroU32| u64::from(rate.get());
    let limits = details.limits.into_iter().map(|limit| v1::RateLimit {
        endpoint: limit.endpoint,
        model: limit.model,
        in_flight_n: limit.in_flight_count as u64,
        waiting_n: limit.waiting_count as u64,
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

fn spending_to_wire(results: &InterimResults) -> Vec<v1::Spending> {
    results
        .spending
        .iter()
        .map(|((round, speaker), calls)| v1::Spending {
            speaker: speaker.clone(),
            round: (*round).into(),
            calls: Some(calls_to_wire(calls)),
        })
        .collect()
}

fn calls_to_wire(calls: &CallTotals) -> v1::CallTotals {
    v1::CallTotals {
        calls_n: calls.call_count,
        tokens: calls.tokens,
        duration_ms: calls.duration_ms,
        cost_micros: calls.cost.map(Money::micros),
    }
}

//! `POST /benchmark`: gives the Python class `Benchmark` the messages of a problem, and judges a reply to them.
//!
//! The route is private to that class, which starts the service from its own installation. The coordinator supplies
//! the rules as a [`ServedBenchmark`]. This module only bounds the work and runs the programs.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use roundhouse_judge::{LoadedEvaluation, record_checker_warnings};
use roundhouse_proto::{
    Digest, EvaluateWork, EvaluationReport, Failure, FailureClass, FinishReason, Harness, Payload,
    SessionEvent, TestSet,
};
use serde::Deserialize;
use serde_json::Value;

use super::HttpJudgeService;
use super::refusal::ServiceRefusal;
use super::reply::NotJudged;
use crate::slots::TestSets;

pub(super) const PATH: &str = "/benchmark";

/// A run whose model calls are made by the client. Problems are numbered from 0. The methods may block, and their
/// errors are infrastructure errors.
pub trait ServedBenchmark: Send + Sync {
    /// Identifies the problems and the rules, which may have been edited before a restart of the service.
    fn digest(&self) -> Digest;

    /// Returns the ids of the problems and the settings for the model.
    fn describe(&self) -> Value;

    /// Returns the messages for a problem.
    fn messages(&self, problem: usize) -> anyhow::Result<Value>;

    /// Runs a problem's session with the model's reply.
    fn take_reply(
        &self,
        problem: usize,
        reply: String,
        finish: FinishReason,
    ) -> anyhow::Result<AnsweredProblem>;

    /// Reads a blob that a work item refers to.
    fn blob(&self, digest: Digest) -> io::Result<Bytes>;

    /// Records the result of a reply, and describes it.
    fn settle(
        &self,
        answered: AnsweredProblem,
        judged: Option<(&LoadedEvaluation, &EvaluationReport)>,
    ) -> anyhow::Result<Value>;

    /// Returns the scores of the recorded results with their warnings, or nothing if there is no result.
    fn report(&self) -> String;
}

/// A session that has ended.
#[derive(Debug)]
pub struct AnsweredProblem {
    /// The problem's number.
    pub problem: usize,
    /// Why the reply ended.
    pub finish: FinishReason,
    /// The events of the session.
    pub events: Vec<SessionEvent>,
    /// The evaluation, unless the reply has no program or the problem has no tests.
    pub work: Option<EvaluateWork>,
}

#[derive(Deserialize)]
#[serde(tag = "action", rename_all = "snake_case")]
enum BenchmarkRequest {
    Describe,
    Messages {
        digest: Digest,
        problem: usize,
    },
    Judge {
        digest: Digest,
        problem: usize,
        reply: String,
        finish_reason: FinishReason,
    },
    Report,
}

/// A benchmark, with those of its test sets that are in memory.
pub(super) struct BenchmarkRoute {
    benchmark: Arc<dyn ServedBenchmark>,
    test_sets: TestSets,
}

impl BenchmarkRoute {
    pub(super) fn new(benchmark: Arc<dyn ServedBenchmark>) -> Self {
        Self {
            benchmark,
            // The blobs are in temporary files, so a small cache is enough.
            test_sets: TestSets::new(Some(&std::env::temp_dir())),
        }
    }

    pub(super) async fn answer(
        &self,
        service: &HttpJudgeService,
        body: &[u8],
    ) -> Result<Value, ServiceRefusal> {
        let request = serde_json::from_slice(body)
            .map_err(|error| ServiceRefusal::Invalid(format!("the request is invalid: {error}")))?;

        match request {
            BenchmarkRequest::Describe => Ok(self.benchmark.describe()),
            BenchmarkRequest::Report => Ok(self.call(|benchmark| Ok(benchmark.report().into())).await?),
            BenchmarkRequest::Messages { digest, problem } => {
                self.check_unchanged(digest)?;
                Ok(self.call(move |benchmark| benchmark.messages(problem)).await?)
            }
            BenchmarkRequest::Judge {
                digest,
                problem,
                reply,
                finish_reason,
            } => {
                self.check_unchanged(digest)?;
                let answered =
                    self.call(move |benchmark| benchmark.take_reply(problem, reply, finish_reason));
                self.judge(service, answered.await?).await
            }
        }
    }

    fn check_unchanged(&self, digest: Digest) -> Result<(), ServiceRefusal> {
        if digest == self.benchmark.digest() {
            return Ok(());
        }

        let why = "the benchmark's files have changed since its problems were listed; open it again";
        Err(ServiceRefusal::Invalid(why.to_owned()))
    }

    async fn judge(
        &self,
        service: &HttpJudgeService,
        mut answered: AnsweredProblem,
    ) -> Result<Value, ServiceRefusal> {
        let Some(work) = answered.work.take() else {
            return Ok(self
                .call(move |benchmark| benchmark.settle(answered, None))
                .await?);
        };

        // The turn comes first, so that waiting replies keep no tests in memory.
        let turn = service.queue.first_turn().await?;
        let evaluation = self.load(work).await?;

        let mut report = service.evaluate(evaluation.clone(), turn).await?;
        NotJudged::check(&report)?;
        record_checker_warnings(&mut report);

        let settled = self.call(move |benchmark| benchmark.settle(answered, Some((&evaluation, &report))));
        Ok(settled.await?)
    }

    async fn load(&self, work: EvaluateWork) -> Result<LoadedEvaluation, Failure> {
        let digest = work.tests;
        let read_tests = self.call(move |benchmark| Ok(TestSet::from_bytes(benchmark.blob(digest)?)?));
        let tests = self.test_sets.find(digest, read_tests).await?;

        self.call(move |benchmark| {
            let program = match &work.program {
                Payload::Inline(program) => program.clone(),
                Payload::Blob(digest) => benchmark.blob(*digest)?,
            };
            let checker = match work.final_comparator().checker() {
                Some(digest) => Some(benchmark.blob(digest)?),
                None => None,
            };
            let harness = match work.task.harness() {
                Some(digest) => Some(Harness::new(std::str::from_utf8(&benchmark.blob(*digest)?)?)),
                None => None,
            };

            let evaluation = LoadedEvaluation {
                checker,
                harness,
                ..LoadedEvaluation::new(work, program, tests)
            };
            Ok(evaluation.with_cheapest_start())
        })
        .await
    }

    /// Calls the benchmark on a thread that may block.
    async fn call<T: Send + 'static>(
        &self,
        work: impl FnOnce(&dyn ServedBenchmark) -> anyhow::Result<T> + Send + 'static,
    ) -> Result<T, Failure> {
        let benchmark = Arc::clone(&self.benchmark);
        let joined = tokio::task::spawn_blocking(move || work(&*benchmark)).await;

        let result = joined.unwrap_or_else(|panic| Err(panic.into()));
        result.map_err(|error| Failure::new(FailureClass::InfraRetry, format!("{error:#}")))
    }
}

impl From<Failure> for ServiceRefusal {
    fn from(failure: Failure) -> Self {
        Self::NotJudged(failure.message)
    }
}

impl From<NotJudged> for ServiceRefusal {
    fn from(NotJudged(why): NotJudged) -> Self {
        Self::NotJudged(why)
    }
}

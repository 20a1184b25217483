//! Exposes the judge as an HTTP service. `/judge` applies the same rules as a run, while `/run_code` and `/submit`
//! implement SandboxFusion's API.
//!
//! The `connections` module receives a request, `guard` checks its sender, `queue` admits it, and `request` parses it
//! (using `extraction` to find the program in a model's answer). The [`SandboxPool`] then judges the request's
//! programs, and `reply` formats the reports. For `/judge`, the `answers` module parses the request and formats the
//! reports. The service behind the Python class `Benchmark` also has the route of the `benchmark` module.
//!
//! The service writes no request to disk, and never interprets request data as a command or as a path on the host.
//! `files` checks the paths that a request names in a program's work directory.

mod answers;
mod benchmark;
mod connections;
mod extraction;
mod field;
mod files;
mod guard;
mod queue;
mod refusal;
mod refusal_log;
mod reply;
mod request;
mod test_start;
mod unknown_fields;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Incoming};
use hyper::http::request::Parts;
use hyper::{Method, Request, Response, StatusCode};
use roundhouse_proto::EvaluationReport;
use roundhouse_runtime::access::Credential;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::timeout;

pub use answers::reply::verdict_keys;
use answers::{AnswerParser, PreparedAnswer};
use benchmark::BenchmarkRoute;
pub use benchmark::{AnsweredProblem, ServedBenchmark};
pub(crate) use queue::QueueLimits;
use queue::{PoolPermit, QueueReservation, RequestQueue};
use refusal::{NOT_JUDGED, ServiceRefusal, json_response};
use refusal_log::RefusalLog;
use reply::NotJudged;
pub(crate) use request::ServiceCapabilities;
use request::{FusionRoute, RequestItems, SubmittedProgram};
use roundhouse_judge::{LoadedEvaluation, SandboxPool};
use unknown_fields::UnknownFieldLog;

/// Time limit for receiving the body of a request.
const BODY_TIMEOUT: Duration = Duration::from_secs(60);
/// Time limit for reading and discarding the rest of a refused request.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum size of the reply to a batch.
const BATCH_REPLY_BYTES_MAX: usize = 256 << 20;
/// How many programs the pool can hold at once for each sandbox. Keeping a second program waiting means that a sandbox
/// does not sit idle while the service prepares the next one.
const TURNS_PER_SANDBOX: usize = 2;

/// The HTTP service, which owns the sandboxes and the queue of waiting requests.
pub(crate) struct HttpJudgeService {
    pool: SandboxPool,
    offer: ServiceCapabilities,
    reader: Arc<AnswerParser>,
    benchmark: Option<BenchmarkRoute>,
    credential: Option<Credential>,
    queue: Arc<RequestQueue>,
    refusals: RefusalLog,
    unknown_fields: UnknownFieldLog,
    phase: watch::Sender<ShutdownPhase>,
}

/// The service's shutdown phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ShutdownPhase {
    /// The service accepts requests.
    Serving,
    /// The service only finishes the requests that it has already accepted.
    Draining,
    /// The service refuses all requests, including those that it had already accepted.
    Closing,
}

/// A single client request, sent on its own or as part of a batch.
trait BatchItem {
    /// Runs the request's program and builds the reply.
    async fn judge(self, service: &HttpJudgeService, turn: PoolPermit<'_>) -> Result<Value, NotJudged>;

    /// Returns the placeholder that replaces this item in a batch reply if an infrastructure error prevented it from
    /// being judged.
    fn not_judged(error: NotJudged) -> Value;
}

impl BatchItem for SubmittedProgram {
    async fn judge(self, service: &HttpJudgeService, turn: PoolPermit<'_>) -> Result<Value, NotJudged> {
        let report = service
            .evaluate(self.evaluation(service.offer.start), turn)
            .await?;
        reply::from_report(&self, &report)
    }

    fn not_judged(error: NotJudged) -> Value {
        error.reply()
    }
}

impl BatchItem for PreparedAnswer {
    async fn judge(self, service: &HttpJudgeService, turn: PoolPermit<'_>) -> Result<Value, NotJudged> {
        match self.evaluation() {
            Some(evaluation) => self.reply(Some(&service.evaluate(evaluation, turn).await?)),
            None => self.reply(None),
        }
    }

    /// The placeholder shares no keys with a normal reply, so that no client mistakes it for a failed answer.
    fn not_judged(NotJudged(why): NotJudged) -> Value {
        json!({"error": why})
    }
}

impl HttpJudgeService {
    /// Creates a service. If a credential is given, clients must present it.
    pub(crate) fn new(
        pool: SandboxPool,
        offer: ServiceCapabilities,
        limits: QueueLimits,
        credential: Option<Credential>,
        benchmark: Option<Arc<dyn ServedBenchmark>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            queue: RequestQueue::new(limits, pool.sandboxes() * TURNS_PER_SANDBOX),
            reader: Arc::new(AnswerParser::new(offer.clone(), pool.interpreter().clone())),
            benchmark: benchmark.map(BenchmarkRoute::new),
            pool,
            offer,
            credential,
            refusals: RefusalLog::default(),
            unknown_fields: UnknownFieldLog::default(),
            phase: watch::Sender::new(ShutdownPhase::Serving),
        })
    }

    /// Advances the service to a later shutdown phase.
    pub(crate) fn enter(&self, phase: ShutdownPhase) {
        self.phase.send_replace(phase);
    }

    async fn reached(&self, phase: ShutdownPhase) {
        // Cannot fail, because `self` owns the sender.
        let _ = self.phase.subscribe().wait_for(|now| *now >= phase).await;
    }

    /// Handles a request. If the connection closes, the future is dropped, which stops the request's programs.
    async fn answer(&self, request: Request<Incoming>) -> Response<Full<Bytes>> {
        let (head, mut body) = request.into_parts();
        let answered = tokio::select! {
            answered = self.route(&head, &mut body) => answered,
            () = self.reached(ShutdownPhase::Closing) => Err(ServiceRefusal::Stopping),
        };

        match answered {
            Ok(json) => json_response(StatusCode::OK, json),
            Err(refusal) => {
                // Rows expire in normal operation, and no result is lost.
                if refusal != ServiceRefusal::RowGone {
                    self.refusals
                        .record((&refusal).into(), head.uri.path(), &refusal.to_string());
                }

                // Drain the body first. Most clients read the response only after sending the whole request, and would
                // otherwise see a broken pipe.
                let discard = async { while let Some(Ok(_)) = body.frame().await {} };
                let _ = timeout(DISCARD_TIMEOUT, discard).await;
                refusal.response()
            }
        }
    }

    async fn route(&self, head: &Parts, body: &mut Incoming) -> Result<Bytes, ServiceRefusal> {
        guard::check_sender(&head.headers, self.credential.as_ref())?;

        let path = head.uri.path();
        let sandbox_fusion_route = match (path, &head.method) {
            ("/judge" | "/rows", &Method::POST) => None,
            (benchmark::PATH, &Method::POST) if self.benchmark.is_some() => None,
            ("/run_code", &Method::POST) => Some(FusionRoute::RunCode),
            ("/submit", &Method::POST) => Some(FusionRoute::Submit),
            ("/v1/ping", &Method::GET) => return Ok(Bytes::from_static(b"\"pong\"")),
            ("/status", &Method::GET) => return Ok(self.status().to_string().into()),
            ("/judge" | "/rows" | "/run_code" | "/submit", _) => return Err(ServiceRefusal::Method("POST")),
            ("/v1/ping" | "/status", _) => return Err(ServiceRefusal::Method("GET")),
            _ => return Err(ServiceRefusal::Path),
        };

        guard::check_content_type(&head.headers)?;
        let body_bytes = self.queue.limits.body_bytes;
        if body.size_hint().lower() > body_bytes as u64 {
            return Err(ServiceRefusal::TooLong(body_bytes));
        }

        let mut place = self.queue.enter()?;
        let bytes = timeout(BODY_TIMEOUT, receive(body, &mut place)).await;
        let bytes = bytes.map_err(|_| ServiceRefusal::Incomplete)??;

        if path == benchmark::PATH
            && let Some(benchmark) = &self.benchmark
        {
            let reply = benchmark.answer(self, &bytes).await?;
            return Ok(place.until_sent(reply.to_string()));
        }

        let judged = match sandbox_fusion_route {
            Some(route) => {
                let order = RequestItems::parse(route, &bytes, &self.offer, &self.unknown_fields)?;
                drop(bytes);
                self.judge(path, order, &mut place).await?
            }
            None if path == "/rows" => {
                let id = self.parse(|reader| reader.keep_row(bytes)).await?;
                Ok(json!({"row_id": id.to_string()}).to_string())
            }
            None => {
                let (order, bytes) = self.parse(|reader| reader.read(bytes)).await?;
                place.unpacked(bytes)?;
                self.judge(path, order, &mut place).await?
            }
        };

        let json = match (judged, sandbox_fusion_route) {
            (Ok(json), _) => json,
            (Err(error), Some(FusionRoute::RunCode)) => {
                self.refusals.record(NOT_JUDGED, path, &error.0);
                error.reply().to_string()
            }
            (Err(NotJudged(why)), Some(FusionRoute::Submit) | None) => {
                return Err(ServiceRefusal::NotJudged(why));
            }
        };
        Ok(place.until_sent(json))
    }

    /// Parses a body on a blocking thread, because large benchmark rows take seconds to parse.
    async fn parse<T: Send + 'static>(
        &self,
        read: impl FnOnce(&AnswerParser) -> Result<T, ServiceRefusal> + Send + 'static,
    ) -> Result<T, ServiceRefusal> {
        let reader = Arc::clone(&self.reader);
        let permit = self.queue.reader().await?;
        let read = tokio::task::spawn_blocking(move || {
            // The thread keeps running if the client disconnects, so it must own the permit.
            let _permit = permit;
            read(&reader)
        });

        let failed = |error| ServiceRefusal::NotJudged(format!("read the request: {error}"));
        read.await.map_err(failed)?
    }

    /// Waits for a place in the sandbox pool and judges a request. The inner error is an infrastructure error, which is
    /// returned only for single requests, never for batches.
    async fn judge(
        &self,
        path: &str,
        order: RequestItems<impl BatchItem>,
        place: &mut QueueReservation,
    ) -> Result<Result<String, NotJudged>, ServiceRefusal> {
        let turn = self.queue.first_turn().await?;
        Ok(match order {
            RequestItems::Batch(items) => Ok(self.judge_batch(path, items, turn, place).await),
            RequestItems::One(item) => item.judge(self, turn).await.map(|reply| reply.to_string()),
        })
    }

    async fn evaluate(
        &self,
        evaluation: LoadedEvaluation,
        turn: PoolPermit<'_>,
    ) -> Result<EvaluationReport, NotJudged> {
        let next_turn = self.queue.turn(Arc::clone(&turn.line));
        let report = self.pool.evaluate_in_turn(evaluation, turn, next_turn).await;
        report.map_err(|failure| NotJudged(failure.message))
    }

    /// Judges a batch. Each program waits separately for a place in the sandbox pool, so that other requests can run in
    /// between.
    async fn judge_batch<T: BatchItem>(
        &self,
        path: &str,
        programs: Vec<T>,
        first: PoolPermit<'_>,
        place: &mut QueueReservation,
    ) -> String {
        let mut replies = vec![String::new(); programs.len()];
        let line = &Arc::clone(&first.line);
        let mut first = Some(first);
        let judged = futures_util::stream::iter(programs)
            .enumerate()
            .map(|(at, program)| {
                let turn = first.take();
                async move {
                    let turn = match turn {
                        Some(turn) => turn,
                        None => self.queue.turn(Arc::clone(line)).await,
                    };
                    (at, program.judge(self, turn).await)
                }
            });

        // Only the turns limit this, so that programs that wait for an identical one hold up no others.
        let mut judged = judged.buffer_unordered(usize::MAX);
        let mut bytes = 0;
        while let Some((at, reply)) = judged.next().await {
            let was_judged = reply.is_ok();
            let reply = reply.unwrap_or_else(|error| {
                self.refusals.record(NOT_JUDGED, path, &error.0);
                T::not_judged(error)
            });

            let mut json = reply.to_string();
            if bytes + json.len() > BATCH_REPLY_BYTES_MAX || !self.queue.has_capacity_for_reply(json.len()) {
                let why = "the reply to this batch has no room for the output; send the program alone";
                if was_judged {
                    self.refusals.record("reply_limit", path, why);
                }
                json = T::not_judged(NotJudged(why.to_owned())).to_string();
            }

            bytes += json.len();
            place.count(json.len());
            replies[at] = json;
        }

        format!("[{}]", replies.join(","))
    }

    fn status(&self) -> Value {
        let languages: Value = self
            .pool
            .languages()
            .into_iter()
            .map(|(language, version)| (language.to_string(), version))
            .collect();

        json!({
            "version": env!("CARGO_PKG_VERSION"),
            "isolation": self.pool.isolation(),
            "languages": languages,
            "sandboxes": self.pool.sandboxes(),
            "requests": self.queue.requests(),
            "programs": self.queue.programs(),
            "refusals": self.refusals.counts(),
        })
    }
}

async fn receive(body: &mut Incoming, place: &mut QueueReservation) -> Result<Vec<u8>, ServiceRefusal> {
    let mut bytes = Vec::new();
    while let Some(frame) = body.frame().await {
        if let Some(data) = frame.map_err(|_| ServiceRefusal::Incomplete)?.data_ref() {
            place.receive(data.len())?;
            bytes.extend_from_slice(data);
        }
    }
    Ok(bytes)
}

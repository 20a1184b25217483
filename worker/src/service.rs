//! The judge as an HTTP service. `/judge` has the rules of a run; `/run_code` and `/submit` are SandboxFusion's.
//!
//! The path of a request: `connections` receives it, `guard` checks who sent it, `queue` gives it a place, `request`
//! parses it (`extraction` finds the program in a model's answer), the [`Pool`] judges its programs, and `reply` words
//! the reports. For `/judge`, `answers` parses the request and words the reports. Stores no request, and never takes
//! anything in one for a path or a command.

mod answers;
mod connections;
mod extraction;
mod field;
mod guard;
mod queue;
mod refusal;
mod reply;
mod request;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Incoming};
use hyper::http::request::Parts;
use hyper::{Method, Request, Response, StatusCode};
use roundhouse_proto::EvaluationReport;
use roundhouse_proto::access::Credential;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::timeout;

use answers::{Answer, Reader};
pub(crate) use queue::QueueLimits;
use queue::{Place, Queue, Turn};
use refusal::{Refusal, json_response};
use reply::NotJudged;
pub(crate) use request::Offer;
use request::{Order, Program, Route};
use roundhouse_judge::{Evaluation, Pool};

/// Time limit for receiving the body of a request.
const BODY_TIMEOUT: Duration = Duration::from_secs(60);
/// Time limit for receiving the rest of a refused request.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(10);
/// Bytes of the reply to a batch.
const BATCH_REPLY_BYTES_MAX: usize = 256 << 20;
/// Programs in the pool for each sandbox: with a second one, a sandbox never waits for the service.
const TURNS_PER_SANDBOX: usize = 2;

/// The sandboxes, and the requests that wait for them.
pub(crate) struct Service {
    pool: Pool,
    offer: Offer,
    reader: Arc<Reader>,
    credential: Option<Credential>,
    queue: Arc<Queue>,
    phase: watch::Sender<Phase>,
}

/// How far the service has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    /// It accepts requests.
    Serving,
    /// It finishes those that it has.
    Draining,
    /// It refuses those too.
    Closing,
}

/// One request of a client, alone or in a batch.
trait Item {
    /// Runs its program, and words the reply.
    async fn judge(self, service: &Service, turn: Turn<'_>) -> Result<Value, NotJudged>;

    /// What a batch has in the place of its reply after an infrastructure error.
    fn not_judged(error: NotJudged) -> Value;
}

impl Item for Program {
    async fn judge(self, service: &Service, turn: Turn<'_>) -> Result<Value, NotJudged> {
        let report = service
            .evaluate(self.evaluation(service.offer.start), turn)
            .await?;
        reply::of(&self, &report.cases)
    }

    fn not_judged(error: NotJudged) -> Value {
        error.reply()
    }
}

impl Item for Answer {
    async fn judge(self, service: &Service, turn: Turn<'_>) -> Result<Value, NotJudged> {
        match self.evaluation() {
            Some(evaluation) => self.reply(Some(&service.evaluate(evaluation, turn).await?)),
            None => self.reply(None),
        }
    }

    /// Has no key of a reply, so that no client reads it as a failed answer.
    fn not_judged(NotJudged(why): NotJudged) -> Value {
        json!({"error": why})
    }
}

impl Service {
    /// A service that requires the credential, if there is one.
    pub(crate) fn new(
        pool: Pool,
        offer: Offer,
        limits: QueueLimits,
        credential: Option<Credential>,
    ) -> Arc<Self> {
        Arc::new(Self {
            queue: Queue::new(limits, pool.sandboxes() * TURNS_PER_SANDBOX),
            reader: Arc::new(Reader::new(offer.clone(), pool.interpreter().clone())),
            pool,
            offer,
            credential,
            phase: watch::Sender::new(Phase::Serving),
        })
    }

    /// Begins a later phase.
    pub(crate) fn enter(&self, phase: Phase) {
        self.phase.send_replace(phase);
    }

    async fn reached(&self, phase: Phase) {
        // Cannot fail: the sender is its own.
        let _ = self.phase.subscribe().wait_for(|now| *now >= phase).await;
    }

    /// Answers a request. Dropping the future, as a closed connection does, stops its programs.
    async fn answer(&self, request: Request<Incoming>) -> Response<Full<Bytes>> {
        let (head, mut body) = request.into_parts();
        let answered = tokio::select! {
            answered = self.route(&head, &mut body) => answered,
            () = self.reached(Phase::Closing) => Err(Refusal::Stopping),
        };
        match answered {
            Ok(json) => json_response(StatusCode::OK, json),
            Err(refusal) => {
                // Most clients read only after they have sent everything, and would see a broken pipe.
                let discard = async { while let Some(Ok(_)) = body.frame().await {} };
                let _ = timeout(DISCARD_TIMEOUT, discard).await;
                refusal.response()
            }
        }
    }

    async fn route(&self, head: &Parts, body: &mut Incoming) -> Result<Bytes, Refusal> {
        guard::check_sender(&head.headers, self.credential.as_ref())?;
        let of_sandbox_fusion = match (head.uri.path(), &head.method) {
            ("/judge", &Method::POST) => None,
            ("/run_code", &Method::POST) => Some(Route::RunCode),
            ("/submit", &Method::POST) => Some(Route::Submit),
            ("/v1/ping", &Method::GET) => return Ok(Bytes::from_static(b"\"pong\"")),
            ("/status", &Method::GET) => return Ok(self.status().to_string().into()),
            ("/judge" | "/run_code" | "/submit", _) => return Err(Refusal::Method("POST")),
            ("/v1/ping" | "/status", _) => return Err(Refusal::Method("GET")),
            _ => return Err(Refusal::Path),
        };
        guard::check_content_type(&head.headers)?;
        let body_bytes = self.queue.limits.body_bytes;
        if body.size_hint().lower() > body_bytes as u64 {
            return Err(Refusal::TooLong(body_bytes));
        }
        let mut place = self.queue.enter()?;
        let bytes = timeout(BODY_TIMEOUT, receive(body, &mut place)).await;
        let bytes = bytes.map_err(|_| Refusal::Incomplete)??;
        let judged = match of_sandbox_fusion {
            Some(route) => {
                let order = Order::parse(route, &bytes, &self.offer)?;
                drop(bytes);
                self.judge(order, &mut place).await?
            }
            None => {
                let order = self.read_answers(bytes, &mut place).await?;
                self.judge(order, &mut place).await?
            }
        };
        let json = match (judged, of_sandbox_fusion) {
            (Ok(json), _) => json,
            (Err(error), Some(Route::RunCode)) => error.reply().to_string(),
            (Err(NotJudged(why)), Some(Route::Submit) | None) => return Err(Refusal::NotJudged(why)),
        };
        Ok(place.until_sent(json))
    }

    /// Reads a body for `/judge` on another thread, since large rows take seconds.
    async fn read_answers(&self, body: Vec<u8>, place: &mut Place) -> Result<Order<Answer>, Refusal> {
        let (reader, permit) = (Arc::clone(&self.reader), self.queue.reader().await?);
        let read = tokio::task::spawn_blocking(move || {
            // The thread continues if the client leaves, so it holds the permit itself.
            let _permit = permit;
            reader.read(body)
        });
        let failed = |error| Refusal::NotJudged(format!("read the request: {error}"));
        let (order, bytes) = read.await.map_err(failed)??;
        place.unpacked(bytes)?;
        Ok(order)
    }

    /// The reply to a request that gets a turn, or the infrastructure error of its only program.
    async fn judge(
        &self,
        order: Order<impl Item>,
        place: &mut Place,
    ) -> Result<Result<String, NotJudged>, Refusal> {
        let turn = self.queue.first_turn().await?;
        Ok(match order {
            Order::Batch(items) => Ok(self.judge_batch(items, turn, place).await),
            Order::One(item) => item.judge(self, turn).await.map(|reply| reply.to_string()),
        })
    }

    async fn evaluate(&self, evaluation: Evaluation, _turn: Turn<'_>) -> Result<EvaluationReport, NotJudged> {
        let report = self.pool.evaluate(evaluation).await;
        report.map_err(|failure| NotJudged(failure.message))
    }

    /// Each program waits for a turn of its own, so that other requests run between them.
    async fn judge_batch<T: Item>(&self, programs: Vec<T>, first: Turn<'_>, place: &mut Place) -> String {
        let mut replies = vec![String::new(); programs.len()];
        let mut first = Some(first);
        let judged = futures_util::stream::iter(programs)
            .enumerate()
            .map(|(at, program)| {
                let turn = first.take();
                async move {
                    let turn = match turn {
                        Some(turn) => turn,
                        None => self.queue.turn().await,
                    };
                    (at, program.judge(self, turn).await)
                }
            });
        let mut judged = judged.buffer_unordered(self.pool.sandboxes() * TURNS_PER_SANDBOX);
        let mut bytes = 0;
        while let Some((at, reply)) = judged.next().await {
            let mut json = reply.unwrap_or_else(T::not_judged).to_string();
            if bytes + json.len() > BATCH_REPLY_BYTES_MAX || !self.queue.has_room_for_reply(json.len()) {
                let why = "the reply to this batch has no room for the output; send the program alone";
                json = T::not_judged(NotJudged(why.to_owned())).to_string();
            }
            bytes += json.len();
            place.count(json.len());
            replies[at] = json;
        }
        format!("[{}]", replies.join(","))
    }

    fn status(&self) -> Value {
        let languages = self.pool.languages().into_iter();
        let languages = languages.map(|(language, version)| (language.to_string(), version));
        json!({
            "version": env!("CARGO_PKG_VERSION"),
            "isolation": self.pool.isolation(),
            "languages": Value::from_iter(languages),
            "sandboxes": self.pool.sandboxes(),
            "requests": self.queue.requests(),
            "programs": self.queue.programs(),
        })
    }
}

async fn receive(body: &mut Incoming, place: &mut Place) -> Result<Vec<u8>, Refusal> {
    let mut bytes = Vec::new();
    while let Some(frame) = body.frame().await {
        if let Some(data) = frame.map_err(|_| Refusal::Incomplete)?.data_ref() {
            place.receive(data.len())?;
            bytes.extend_from_slice(data);
        }
    }
    Ok(bytes)
}

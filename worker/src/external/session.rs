//! Serves the requests of a running method. Every answer and test report is stored before the method receives it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::{BoxFuture, OptionFuture};
use futures_util::stream::FuturesUnordered;
use hyper::StatusCode;
use roundhouse_proto::{
    Digest, EvaluationReport, ExternalMethod, Failure, FailureClass, FinishReason, Payload, SessionEvent,
};
use roundhouse_runtime::http_server::HttpReply;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

use super::call_table::{CallId, CallTable, StepClaim};
use super::chat::{ChatRequest, model_list};
use super::clock::{MethodClock, TimeEnd};
use super::log::MethodLog;
use super::reads::FileRecorder;
use super::responses;
use super::rounds::MethodRounds;
use super::server::{MethodRequest, MethodRoute, RequestRefusal, json_reply};
use super::stored::{MethodExchange, StoredSteps, StoredTestRun};
use super::terminal::DebugTerminal;
use super::testing::{MissingTests, TestRun, TestRunKey};
use crate::generate::{RoundTests, SessionPort, SessionTask};
use crate::llm::{CallError, LanguageModel, ModelReply, SessionInterruption};

/// The maximum number of calls in flight for one sample. It bounds what a crash wastes.
const PARALLEL_CALLS_MAX: u32 = 16;
/// All attempts of a sample together may make this many times the calls of one. Only a method that is not deterministic
/// can reach this limit.
const ATTEMPTS_PAID_MAX: u32 = 2;
/// How long a request waits if an identical one is unanswered. A client that resends a request closes the first
/// connection before it opens the second, but this worker may notice the two in the other order.
const RESEND_GRACE: Duration = Duration::from_millis(50);
/// A sample gets no further whole outputs once its reports have this size. They stay in memory and in the store.
const SAMPLE_OUTPUT_BYTES_MAX: usize = 256 << 20;
/// How many repeated test requests a session stores, so that their rounds can list them. Its events are limited.
const REPEATED_TESTS_MAX: usize = 200;

type Client = oneshot::Sender<HttpReply>;

/// The state of one attempt of a method on one sample.
pub(super) struct MethodSession<'a, M, P: SessionPort> {
    task: &'a SessionTask,
    method: &'a ExternalMethod,
    sample: u32,
    model: &'a M,
    port: P,
    pub(super) rounds: MethodRounds,

    calls: CallTable<Result<ModelReply, RequestRefusal>>,
    /// The requests that wait for calls.
    waiting: Vec<WaitingChat>,
    /// The calls that wait until fewer are in flight.
    queued: VecDeque<QueuedCall>,
    calls_in_flight: u32,
    /// The number of answers that the coordinator has yet to acknowledge.
    unstored_answers: u32,
    /// The number of stored answers, including those of earlier attempts.
    answer_count: u32,
    /// The number of calls that may have been billed, and that no event records yet.
    pub(super) unaccounted: u32,
    /// Why the last answer that the method received ended.
    pub(super) last_finish: Option<FinishReason>,
    call_steps: FuturesUnordered<BoxFuture<'a, Result<CallStep, P::Error>>>,

    test_runs: BTreeMap<TestRunKey, StoredTestRun>,
    repeated_test_count: usize,
    /// Why some of the method's test runs had no tests.
    pub(super) missing_tests: BTreeSet<MissingTests>,
    /// A description of the test runs, which is kept if the method crashes.
    pub(super) test_log: MethodLog,
    /// The test requests. They run one at a time, because the coordinator tracks one awaited report for each session.
    /// The first request is in progress unless `test_step` is empty.
    test_queue: VecDeque<(TestRun, Client)>,
    test_step: FuturesUnordered<BoxFuture<'a, Result<EvaluationReport, P::Error>>>,

    pub(super) terminal: Option<&'a DebugTerminal>,
    /// The debuggers that wait for the user.
    debuggers: FuturesUnordered<BoxFuture<'a, ()>>,
}

struct WaitingChat {
    request: Arc<ChatRequest>,
    occurrences: Vec<u32>,
    client: Client,
}

struct QueuedCall {
    request: Arc<ChatRequest>,
    occurrence: u32,
}

/// A completed step on the way from a request to its stored answer.
enum CallStep {
    /// The request has waited for [`RESEND_GRACE`].
    Delayed(ChatRequest, Client),
    /// The coordinator knows that these calls are in flight.
    Announced(Vec<QueuedCall>),
    Answered(QueuedCall, Result<ModelReply, CallError>, Duration),
    Stored(CallId, ModelReply),
    /// An answer that is set aside is stored, so its call can be made again.
    SetAside(QueuedCall),
    /// The program that this client reported is stored.
    Reported(Client),
}

/// Why a session stops before its method has ended.
pub(super) enum SessionStop<E> {
    /// The method's time is over.
    Timeout(TimeEnd),
    /// The worker is about to exit.
    WorkerExit,
    Interrupted(SessionInterruption),
    Port(E),
}

impl<'a, M: LanguageModel, P: SessionPort<Error: Send> + Clone + 'a> MethodSession<'a, M, P> {
    pub(super) fn new(
        task: &'a SessionTask,
        method: &'a ExternalMethod,
        sample: u32,
        stored: StoredSteps,
        model: &'a M,
        port: P,
    ) -> Self {
        let answer_count = u32::try_from(stored.calls.len()).unwrap_or(u32::MAX);
        let outcomes = stored.calls.into_iter().map(|(id, answer)| (id, Ok(answer)));

        Self {
            task,
            method,
            sample,
            model,
            port,
            rounds: stored.rounds,
            answer_count,
            calls: CallTable::new(outcomes),
            waiting: Vec::new(),
            queued: VecDeque::new(),
            calls_in_flight: 0,
            unstored_answers: 0,
            unaccounted: 0,
            last_finish: None,
            missing_tests: BTreeSet::new(),
            test_log: MethodLog::default(),
            call_steps: FuturesUnordered::new(),
            test_runs: stored.test_runs,
            repeated_test_count: stored.repeated_test_count,
            test_queue: VecDeque::new(),
            test_step: FuturesUnordered::new(),
            terminal: None,
            debuggers: FuturesUnordered::new(),
        }
    }

    /// Serves requests until `end` is ready, and returns its output.
    pub(super) async fn serve<T>(
        &mut self,
        requests: &mut mpsc::Receiver<MethodRequest>,
        mut recorder: Option<&mut FileRecorder<'_>>,
        is_exiting: &mut watch::Receiver<bool>,
        mut clock: MethodClock,
        end: impl Future<Output = T>,
    ) -> Result<T, SessionStop<P::Error>> {
        let mut end = std::pin::pin!(end);

        loop {
            // The method's clock stops while it waits for rate limits, for busy sandboxes, or for the user of a debugger.
            let awaits_call = self.calls_in_flight > 0 || !self.call_steps.is_empty();
            let is_own_time = !awaits_call && self.test_step.is_empty() && self.debuggers.is_empty();
            let mut since = Instant::now();
            tokio::select! {
                biased;
                Some(step) = self.call_steps.next() => self.advance_call(step.map_err(SessionStop::Port)?)?,
                Some(report) = self.test_step.next() => self.finish_test(report.map_err(SessionStop::Port)?)?,
                Some(()) = self.debuggers.next() => {}
                output = &mut end => return Ok(output),
                () = until_true(is_exiting) => return Err(SessionStop::WorkerExit),
                () = tokio::time::sleep(clock.next_step()), if is_own_time => {}
                Some(request) = requests.recv() => {
                    if let Some(recorder) = &mut recorder {
                        let began = Instant::now();
                        recorder.store_news(&mut self.port).await.map_err(SessionStop::Port)?;
                        since += began.elapsed();
                    }
                    self.accept(request);
                }
            }

            self.start_calls();
            self.answer_chats();
            self.answer_tests();

            if is_own_time {
                clock.count(since.elapsed()).map_err(SessionStop::Timeout)?;
            }
        }
    }

    /// Waits for the calls in flight and stores their answers, since they are paid for. Starts no other call.
    pub(super) async fn drain(&mut self) {
        for chat in self.waiting.drain(..) {
            self.calls.abandon(chat.request.key, &chat.occurrences);
        }

        while let Some(step) = self.call_steps.next().await {
            // An error changes nothing any more, and its unanswered calls are in `unaccounted`.
            if let Ok(step @ CallStep::Answered(..)) = step {
                let _ = self.advance_call(step);
            }
        }
    }

    /// Whether any call or test run has the given claim.
    pub(super) fn has_step(&self, claim: StepClaim) -> bool {
        self.calls.count(claim) > 0 || self.test_runs.values().any(|run| run.claim == claim)
    }

    /// Returns the texts of the model's replies.
    pub(super) fn replies(&self) -> Vec<&str> {
        self.calls
            .all_outcomes()
            .flatten()
            .map(|reply| reply.text.as_str())
            .collect()
    }

    fn accept(&mut self, request: MethodRequest) {
        let MethodRequest { route, body, client } = request;
        let settings = &self.task.settings;

        match route {
            MethodRoute::Models => drop(client.send(model_list(settings))),
            MethodRoute::Debugger => self.read_command(client),
            MethodRoute::Tests => match TestRun::parse(&body, self.task) {
                Ok(run) => self.test_queue.push_back((run, client)),
                Err(refusal) => refuse(client, &refusal),
            },
            MethodRoute::Rounds => match self.rounds.report(&body, self.task) {
                Ok(event) => self.store_round(event, client),
                Err(refusal) => refuse(client, &refusal),
            },
            MethodRoute::Chat => self.accept_chat(ChatRequest::parse(&body, settings, self.sample), client),
            MethodRoute::Responses => {
                self.accept_chat(responses::parse(&body, settings, self.sample), client);
            }
        }
    }

    /// Replies with the next line that the user types, or with null if there is no terminal.
    fn read_command(&mut self, mut client: Client) {
        let line = OptionFuture::from(self.terminal.map(DebugTerminal::read_line));
        self.debuggers.push(Box::pin(async move {
            tokio::select! {
                line = line => {
                    let reply = serde_json::json!({"line": line.and_then(Result::ok)});
                    drop(client.send(json_reply(&reply)));
                }
                () = client.closed() => {}
            }
        }));
    }

    /// Stores the end of a reported round before the client gets its reply. `event` is `None` if it is stored already.
    fn store_round(&mut self, event: Option<SessionEvent>, client: Client) {
        let mut port = self.port.clone();
        self.call_steps.push(Box::pin(async move {
            if let Some(event) = event {
                port.store(event, Vec::new()).await?;
            }
            Ok(CallStep::Reported(client))
        }));
    }

    fn accept_chat(&mut self, request: Result<ChatRequest, RequestRefusal>, client: Client) {
        match request {
            Ok(request) if self.waiting.iter().any(|other| other.request.key == request.key) => {
                self.call_steps.push(Box::pin(async move {
                    tokio::time::sleep(RESEND_GRACE).await;
                    Ok(CallStep::Delayed(request, client))
                }));
            }
            Ok(request) => self.claim_calls(request, client),
            Err(refusal) => refuse(client, &refusal),
        }
    }

    fn claim_calls(&mut self, request: ChatRequest, client: Client) {
        for gone in self.waiting.extract_if(.., |chat| chat.client.is_closed()) {
            self.calls.abandon(gone.request.key, &gone.occurrences);
        }

        let calls_max = self.method.calls_max;
        let Some(claimed) = self.calls.claim(request.key, request.choice_count, calls_max) else {
            let message = format!("the method may make {calls_max} calls for a sample; see `--method-calls`");
            let refusal = RequestRefusal::new(StatusCode::BAD_REQUEST, "too_many_calls", message);
            refuse(client, &refusal);
            return;
        };

        let request = Arc::new(request);
        for occurrence in claimed.new {
            self.queued.push_back(QueuedCall {
                request: Arc::clone(&request),
                occurrence,
            });
        }

        self.waiting.push(WaitingChat {
            request,
            occurrences: claimed.occurrences,
            client,
        });
    }

    /// Starts queued calls. Unless an event says otherwise, the coordinator assumes that a crash interrupts one call,
    /// or none if an answer was still unacknowledged.
    fn start_calls(&mut self) {
        let room = (PARALLEL_CALLS_MAX - self.calls_in_flight) as usize;
        let batch_size = room.min(self.queued.len());
        let batch: Vec<QueuedCall> = self.queued.drain(..batch_size).collect();
        if batch.is_empty() {
            return;
        }
        self.calls_in_flight += u32::try_from(batch.len()).expect("at most `PARALLEL_CALLS_MAX`");

        let in_flight = self.calls_in_flight;
        let is_parallel = in_flight > 1 || self.unstored_answers > 0;
        let mut port = self.port.clone();
        self.call_steps.push(Box::pin(async move {
            if is_parallel {
                let event = SessionEvent::CallsInFlight { n: in_flight };
                port.store(event, Vec::new()).await?;
            }
            Ok(CallStep::Announced(batch))
        }));
    }

    fn advance_call(&mut self, step: CallStep) -> Result<(), SessionStop<P::Error>> {
        match step {
            CallStep::Delayed(request, client) => self.claim_calls(request, client),
            CallStep::Announced(batch) => self.call_model(batch).map_err(SessionStop::Interrupted)?,
            CallStep::Answered(call, answer, duration) => {
                self.calls_in_flight -= 1;
                match answer {
                    Ok(answer) => self.store_answer(call, answer, duration),
                    Err(error) => self.fail_call(&call, error).map_err(SessionStop::Interrupted)?,
                }
            }
            CallStep::Stored(id, answer) => {
                self.unstored_answers -= 1;
                self.calls.finish(id, Ok(answer));
            }
            CallStep::SetAside(call) => {
                self.unstored_answers -= 1;
                self.queued.push_front(call);
            }
            CallStep::Reported(client) => drop(client.send(json_reply(&serde_json::json!({})))),
        }
        Ok(())
    }

    /// Sends announced calls to the model, unless that makes more calls than [`ATTEMPTS_PAID_MAX`] allows.
    fn call_model(&mut self, batch: Vec<QueuedCall>) -> Result<(), SessionInterruption> {
        if self.answer_count + self.calls_in_flight > ATTEMPTS_PAID_MAX * self.method.calls_max {
            let message = format!(
                "the method has made {} calls, because it asks different questions after each restart",
                self.answer_count
            );
            return Err(Failure::new(FailureClass::Job, message).into());
        }

        let model = self.model;
        for queued in batch {
            self.call_steps.push(Box::pin(async move {
                let began = Instant::now();
                let call = queued.request.call(queued.occurrence);
                let answer = model.call(&call).await;
                Ok(CallStep::Answered(queued, answer, began.elapsed()))
            }));
        }
        Ok(())
    }

    fn store_answer(&mut self, queued: QueuedCall, answer: ModelReply, duration: Duration) {
        let QueuedCall { request, occurrence } = &queued;
        let exchange = MethodExchange {
            request: request.text.clone(),
            occurrence: *occurrence,
            tool_calls: answer.tool_calls.clone(),
        };
        let exchange = serde_json::to_vec(&exchange).expect("its keys are texts");

        let call = request.call(*occurrence);
        let unaccounted = answer.unaccounted + std::mem::take(&mut self.unaccounted);
        let duration_ms = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        let event = SessionEvent::Said {
            speaker: call.speaker,
            round: self.answer_count,
            ask: 0,
            prompt: Payload::text(call.prompt()),
            reply: Payload::text(&answer.text),
            reasoning: answer.reasoning.as_deref().map(Payload::text),
            finish: answer.finish,
            usage: answer.usage,
            duration_ms: answer.earlier.map_or(duration_ms, |call| call.duration_ms),
            remarks: [&request.remarks[..], &answer.remarks].concat(),
            unaccounted,
            reused: answer.reused,
            parameters: answer.parameters.clone(),
            system: call.system().map(Payload::text),
            exchange: Some(Digest::compute(&exchange)),
            role: request.role.clone(),
            paid_by: answer.earlier.map(|call| call.paid_by),
            answered_by: answer.answered_by.clone(),
            estimated_tokens: answer.estimated_tokens(),
        };

        self.unstored_answers += 1;
        let next_step = if answer.is_set_aside() {
            CallStep::SetAside(queued)
        } else {
            self.answer_count += 1;
            CallStep::Stored((request.key, *occurrence), answer)
        };
        let mut port = self.port.clone();
        self.call_steps.push(Box::pin(async move {
            port.store(event, vec![exchange.into()]).await?;
            Ok(next_step)
        }));
    }

    /// Passes the error to the method if the prompt was too long, which the method can remedy. Any other error stops
    /// the session.
    fn fail_call(&mut self, call: &QueuedCall, error: CallError) -> Result<(), SessionInterruption> {
        let mut interruption = match error {
            CallError::ContextLimit { message, unaccounted } => {
                self.unaccounted += unaccounted;
                let refusal =
                    RequestRefusal::new(StatusCode::BAD_REQUEST, "context_length_exceeded", message);
                self.calls
                    .finish((call.request.key, call.occurrence), Err(refusal));
                return Ok(());
            }
            CallError::BudgetReached => SessionInterruption::Withheld { unaccounted: 0 },
            CallError::Interrupted(interruption) => interruption,
        };

        self.unaccounted += std::mem::take(interruption.unaccounted_mut());
        Err(interruption)
    }

    /// Replies to the requests whose calls have all ended.
    fn answer_chats(&mut self) {
        for chat in std::mem::take(&mut self.waiting) {
            let Some(outcomes) = self.calls.outcomes(chat.request.key, &chat.occurrences) else {
                self.waiting.push(chat);
                continue;
            };

            let answers: Result<Vec<_>, _> = outcomes.into_iter().map(Result::as_ref).collect();
            let reply = match answers {
                Ok(answers) => {
                    self.last_finish = answers.last().map(|answer| answer.finish);
                    chat.request.reply(chat.occurrences[0], &answers)
                }
                Err(refusal) => {
                    self.last_finish = None;
                    refusal.reply()
                }
            };

            if chat.client.send(reply).is_err() {
                self.calls.abandon(chat.request.key, &chat.occurrences);
            }
        }
    }

    /// Replies to test requests in order, up to the first one whose tests must run, and starts those tests.
    fn answer_tests(&mut self) {
        while self.test_step.is_empty()
            && let Some((run, client)) = self.test_queue.pop_front()
        {
            self.missing_tests.extend(run.missing_tests);

            if run.missing_tests.is_none()
                && self.needs_request(run.key)
                && let Some(program) = run.program.clone()
            {
                self.start_test_run(run, program, client);
            } else {
                self.deliver_report(&run, client);
            }
        }
    }

    /// Whether a test run has no report yet, or is missing from the current round's events. In that case the coordinator
    /// sends its stored report again, and runs nothing.
    fn needs_request(&self, key: TestRunKey) -> bool {
        let Some(stored) = self.test_runs.get(&key) else {
            return true;
        };

        let is_in_later_round = self.rounds.open_round() > Some(stored.requested_in);
        stored.report.is_none() || (is_in_later_round && self.repeated_test_count < REPEATED_TESTS_MAX)
    }

    /// Replies to a test request that has its report already, or has nothing to run.
    fn deliver_report(&mut self, run: &TestRun, client: Client) {
        let stored = self.test_runs.get_mut(&run.key);
        let report = stored.as_ref().and_then(|stored| stored.report.as_ref());
        let reply = run.reply(report, self.task);
        self.test_log.push(run.describe(&reply).as_bytes());
        let is_delivered = client.send(json_reply(&reply)).is_ok();

        if let Some(stored) = stored
            && stored.claim != StepClaim::Claimed
        {
            stored.claim = if is_delivered {
                StepClaim::Claimed
            } else {
                StepClaim::Abandoned
            };
        }
    }

    /// Starts the tests of a request, which then waits for their report at the front of the queue.
    fn start_test_run(&mut self, run: TestRun, program: String, client: Client) {
        let round = match self.round_for(run.key) {
            Ok(round) => round,
            Err(refusal) => return refuse(client, &refusal),
        };

        // The test run counts as abandoned until its report is delivered.
        let pending = StoredTestRun {
            round,
            requested_in: self.rounds.stored.len(),
            report: None,
            claim: StepClaim::Abandoned,
        };
        if self.test_runs.insert(run.key, pending).is_some() {
            self.repeated_test_count += 1;
        }

        let tests = RoundTests {
            round,
            program,
            cases: run.cases.clone(),
        };
        self.request_tests(tests, run.key);
        self.test_queue.push_front((run, client));
    }

    /// Returns the number of a test run, unless the sample has reached a limit.
    fn round_for(&self, key: TestRunKey) -> Result<u32, RequestRefusal> {
        if let Some(stored) = self.test_runs.get(&key) {
            return Ok(stored.round);
        }

        // Releases up to 0.6 did not store `full_output`, so two stored rounds may have one key.
        let round = self
            .test_runs
            .values()
            .map(|run| run.round + 1)
            .max()
            .unwrap_or(0);
        if round >= ExternalMethod::STEPS_MAX {
            let message = format!("the method may run tests {round} times for a sample");
            return Err(RequestRefusal::new(
                StatusCode::BAD_REQUEST,
                "too_many_tests",
                message,
            ));
        }

        if key.full_output && self.output_bytes() >= SAMPLE_OUTPUT_BYTES_MAX {
            let message = format!(
                "the method may receive {} MiB of output for a sample",
                SAMPLE_OUTPUT_BYTES_MAX >> 20
            );
            return Err(RequestRefusal::new(
                StatusCode::BAD_REQUEST,
                "too_much_output",
                message,
            ));
        }
        Ok(round)
    }

    /// Adds up the outputs in the sample's reports.
    fn output_bytes(&self) -> usize {
        let reports = self.test_runs.values().filter_map(|run| run.report.as_ref());
        reports
            .flat_map(|report| &report.cases)
            .map(|case| case.stdout.head.len())
            .sum()
    }

    /// Requests a test run. If an earlier attempt requested it too, the coordinator reuses that job.
    fn request_tests(&mut self, tests: RoundTests, key: TestRunKey) {
        let event = SessionEvent::TestRequest {
            round: tests.round,
            program: Payload::text(&tests.program),
            cases: key.cases,
            full_output: key.full_output,
            cases_n: u32::try_from(tests.cases.cases.len()).unwrap_or(u32::MAX),
        };

        let mut port = self.port.clone();
        self.test_step.push(Box::pin(async move {
            port.store(event, vec![tests.cases.to_bytes()]).await?;
            port.tests(&tests).await
        }));
    }

    fn finish_test(&mut self, report: EvaluationReport) -> Result<(), SessionStop<P::Error>> {
        if report.unjudged().is_some() {
            let failure = Failure::new(
                FailureClass::InfraRetry,
                "a test of the method could not be judged",
            );
            return Err(SessionStop::Interrupted(failure.into()));
        }

        if let Some((run, _)) = self.test_queue.front()
            && let Some(stored) = self.test_runs.get_mut(&run.key)
        {
            stored.report = Some(report);
        }
        Ok(())
    }
}

async fn until_true(flag: &mut watch::Receiver<bool>) {
    // The sender outlives every session.
    let _ = flag.wait_for(|is_set| *is_set).await;
}

/// Sends a refusal, unless the client has disconnected.
fn refuse(client: Client, refusal: &RequestRefusal) {
    let _ = client.send(refusal.reply());
}

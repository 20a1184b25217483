//! The worker's slots. Each slot runs one job, from the time the job is leased until the coordinator has stored its
//! outcome.

mod checks;
#[cfg(feature = "judge")]
mod judging;
mod model;
#[cfg(not(feature = "judge"))]
mod no_judging;

use std::collections::HashMap;
use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use roundhouse_proto::link::endpoint_of;
use roundhouse_proto::link::{JobGrant, JobResult, WorkerMsg};
use roundhouse_proto::method_files::EditedFile;
use roundhouse_proto::wire::{EVENTS_MAX, WIRE_INLINE_MAX};
use roundhouse_proto::{
    Digest, EvaluationReport, ExternalMethod, Failure, FailureClass, GenerateWork, JobId, KeyRefusal,
    LeaseId, Payload, ProblemParts, PromptSet, Recording, ReferenceMaterial, SessionEvent, TestSet, Work,
};
use roundhouse_runtime::endpoint::{gateway_clause, key_variable};
use roundhouse_runtime::log::Message;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tracing::Instrument;

#[cfg(feature = "judge")]
use self::judging::JobPriority;
#[cfg(feature = "judge")]
pub(crate) use self::judging::{JudgingResources, PackageCheck, TestSets, WorkerLifetime};
use self::model::{ConnectedModel, SessionModel};
#[cfg(not(feature = "judge"))]
use self::no_judging::JobPriority;
#[cfg(not(feature = "judge"))]
pub(crate) use self::no_judging::JudgingResources;
use crate::external::{
    EarlierReplies, InstalledMethod, MethodAttempt, MethodHost, OfferedMethods, ReusingModel, StoredSteps,
    SubmittedSource,
};
use crate::generate::prompts::PromptTemplates;
use crate::generate::reference::ReferenceModel;
use crate::generate::{
    CompletionTask, GenerationSession, RoundTests, SessionError, SessionPort, SessionTask, blobs_needed,
    run_session,
};
use crate::link::blob_client::BlobClient;
use crate::link::notices::StderrSharing;
use crate::link::{JobReturn, Link, VoidLease};
use crate::llm::SessionInterruption;
use crate::llm::models::ModelClients;
use crate::llm::outgrown::OutgrownContexts;
use crate::llm::reasoning::{RaisingModel, ReasoningFindings};
use crate::llm::remote::RemoteModel;
use crate::log::print_message;
use crate::outbox::OutboxMessage;

/// The maximum length of a failure message, in characters.
const MESSAGE_CHARS_MAX: usize = 500;
/// Blobs larger than this many bytes are decoded on a blocking thread.
const INLINE_DECODE_BYTES_MAX: usize = 64 << 10;

/// The resources shared by all of a worker's jobs.
pub(crate) struct JobResources {
    pub(crate) link: Arc<Link>,
    pub(crate) blobs: BlobClient,
    pub(crate) prompts: Arc<PromptTemplates>,
    /// The judging resources, or `None` for a worker that runs no programs.
    pub(crate) judging: Option<Arc<JudgingResources>>,
    pub(crate) models: ModelClients,
    pub(crate) reasoning: ReasoningFindings,
    /// The external methods that this worker may run.
    pub(crate) methods: Arc<OfferedMethods>,
    pub(crate) method_host: Arc<MethodHost>,
    /// Whether runs may pass arguments to them.
    pub(crate) allows_method_arguments: bool,
    pub(crate) console: StderrSharing,
}

/// Why a job ends without a result.
enum JobStop {
    /// The job's lease is no longer valid.
    Void,
    /// The job is returned to the coordinator, and continues on another worker from its last stored event.
    Returned(JobReturn),
    /// The endpoint rejected the API key, so the job is returned to the coordinator.
    KeyRefused(JobReturn, KeyRefusal),
    /// The method was edited, so the job is returned until the edit is undone.
    Edited(JobReturn, Box<EditedFile>),
    /// The job failed. Includes the number of calls that returned no reply but may have been billed.
    Failed(Failure, u32),
}

impl From<Failure> for JobStop {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure, 0)
    }
}

impl From<SessionInterruption> for JobStop {
    fn from(interruption: SessionInterruption) -> Self {
        match interruption {
            SessionInterruption::KeyRefused { refusal, unaccounted } => {
                Self::KeyRefused(JobReturn::new(refusal.reason.clone(), unaccounted), refusal)
            }
            SessionInterruption::Outage {
                reason,
                needed_api,
                unaccounted,
            } => Self::Returned(JobReturn {
                is_outage: true,
                needed_api,
                ..JobReturn::new(reason, unaccounted)
            }),
            SessionInterruption::SmallContext { tokens, unaccounted } => Self::Returned(JobReturn {
                small_context: Some(tokens),
                ..JobReturn::new(interruption.to_string(), unaccounted)
            }),
            SessionInterruption::Withheld { unaccounted } => {
                Self::Returned(JobReturn::new(interruption.to_string(), unaccounted))
            }
            SessionInterruption::Edited {
                ref file,
                unaccounted,
            } => {
                let returned = JobReturn {
                    edited_file: Some(file.name.clone()),
                    ..JobReturn::new(interruption.to_string(), unaccounted)
                };
                Self::Edited(returned, file.clone())
            }
            SessionInterruption::Failed { failure, unaccounted } => Self::Failed(failure, unaccounted),
        }
    }
}

impl From<VoidLease> for JobStop {
    fn from(VoidLease: VoidLease) -> Self {
        Self::Void
    }
}

impl JobResources {
    /// Runs the leased jobs from `grants` until that channel is closed. The number of slots offered to the coordinator
    /// limits how many jobs run concurrently. Checks need no slot.
    pub(crate) async fn run(self: Arc<Self>, mut grants: mpsc::Receiver<JobGrant>) {
        let mut checks = JoinSet::new();
        checks.spawn(Arc::clone(&self).answer_checks());
        if !self.methods.is_empty() {
            checks.spawn(Arc::clone(&self).report_undone_edits());
        }

        while let Some(grant) = grants.recv().await {
            tokio::spawn(Arc::clone(&self).run_in_slot(grant));
        }
    }

    /// Runs a job in its own task, so that its slot is released even if it panics.
    async fn run_in_slot(self: Arc<Self>, grant: JobGrant) {
        let JobGrant { job, lease, .. } = grant;
        let resources = Arc::clone(&self);
        let span = tracing::error_span!("job", run = %job.run, %job, %lease);
        let job_task = async move { resources.run_job(grant).await }.instrument(span);

        let ended = tokio::spawn(job_task).await;
        if ended.is_err_and(|error| error.is_panic()) {
            let failure = Failure::new(FailureClass::InfraRetry, "the worker panicked");
            self.deliver_failure(job, lease, failure, 0).await;
        }

        self.link.release(lease).await;
    }

    async fn run_job(&self, grant: JobGrant) {
        if let Some(reason) = self.link.refusal(&grant) {
            let returned = JobReturn::new(reason.to_owned(), 0);
            self.link.return_job(grant.lease, returned).await;
            return;
        }

        let JobGrant {
            job,
            lease,
            attempt,
            priority,
            run_priority,
            work,
        } = grant;
        tracing::debug!(attempt, "job started");

        let done = match (work, &self.judging) {
            (Work::Generate(work), _) => {
                let session = async {
                    self.link.started(lease).await;
                    // A session's state is large, and every job's task would have to hold and copy it.
                    Box::pin(self.generate(job, lease, work)).await
                };
                self.until_void(lease, session).await
            }
            (Work::Evaluate(work), Some(judging)) => {
                let priority = JobPriority::new(priority, run_priority);
                judging.run_job(self, job, lease, attempt, work, priority).await
            }
            (Work::Evaluate(_), None) => {
                Err(Failure::new(FailureClass::InfraFatal, "this worker runs no programs").into())
            }
        };

        match done {
            Ok(()) => tracing::debug!("job finished"),
            Err(JobStop::Void) => tracing::info!("job dropped: its lease is no longer valid"),
            Err(JobStop::Returned(returned) | JobStop::KeyRefused(returned, _)) => {
                tracing::info!(reason = returned.reason, "job returned");
                self.link.return_job(lease, returned).await;
            }
            Err(JobStop::Edited(returned, file)) => {
                tracing::info!(reason = returned.reason, "job returned");
                self.link.return_job(lease, returned).await;
                self.methods.watch(*file);
            }
            Err(JobStop::Failed(mut failure, unaccounted)) => {
                tracing::warn!(error = %failure, "job failed");
                failure.message = failure.message.chars().take(MESSAGE_CHARS_MAX).collect();
                self.deliver_failure(job, lease, failure, unaccounted).await;
            }
        }
    }

    /// Runs a job until it finishes or loses its lease. Losing the lease cancels the job at any await point. This is
    /// safe because all acknowledged messages are already stored.
    async fn until_void(
        &self,
        lease: LeaseId,
        job: impl Future<Output = Result<(), JobStop>>,
    ) -> Result<(), JobStop> {
        tokio::select! {
            biased;
            done = job => done,
            () = self.link.voided(lease) => Err(JobStop::Void),
        }
    }

    async fn deliver_result(
        &self,
        job: JobId,
        lease: LeaseId,
        result: JobResult,
        blobs: Vec<Bytes>,
    ) -> Result<(), JobStop> {
        let msg = WorkerMsg::Result { job, lease, result };
        Ok(self.link.deliver(lease, OutboxMessage { msg, blobs }).await?)
    }

    /// Reports that a job failed. No report is needed if the lease is no longer valid.
    async fn deliver_failure(&self, job: JobId, lease: LeaseId, failure: Failure, unaccounted: u32) {
        let result = JobResult::Failed { failure, unaccounted };
        let _ = self.deliver_result(job, lease, result, Vec::new()).await;
    }

    async fn parts(&self, work: &GenerateWork) -> Result<Option<ProblemParts<String>>, JobStop> {
        let Some(parts) = &work.parts else {
            return Ok(None);
        };

        Ok(Some(ProblemParts {
            question: self.blobs.fetch_text(parts.question).await?,
            starter_code: self.blobs.fetch_text(parts.starter_code).await?,
            difficulty: parts.difficulty.clone(),
        }))
    }

    /// Runs a session, from its beginning or from the last stored event of an earlier attempt.
    async fn generate(&self, job: JobId, lease: LeaseId, work: GenerateWork) -> Result<(), JobStop> {
        let statement = self.blobs.fetch_text(work.statement).await?;
        let public_cases = match work.public_cases {
            Some(digest) => decode("TestSet", self.blobs.fetch(digest).await?, TestSet::from_bytes).await?,
            None => TestSet::default(),
        };
        let completion = self.completion(&work).await?;
        let model = self.model(&work).await?;
        let mut reports = Vec::new();
        for (round, program, report) in &work.reports {
            reports.push((*round, *program, self.load_report(report).await?));
        }

        let task = SessionTask {
            completion,
            parts: self.parts(&work).await?,
            ..SessionTask::for_work(&work, statement, public_cases)
        };

        let seq = AtomicU64::new(work.resume.len() as u64);
        let mut port = LinkPort {
            slots: self,
            job,
            lease,
            seq: &seq,
        };
        let has_ended = watch::Sender::new(false);
        let connected = ConnectedModel {
            model: &model,
            slots: self,
            settings: &task.settings.clone(),
            lease,
            sample: work.sample,
            skip_cached_answers: work.skip_cached_answers,
            has_ended: has_ended.subscribe(),
            failed_tries: Mutex::new(work.failed_tries),
            outgrown: OutgrownContexts::for_work(&work),
        };
        let raising = RaisingModel {
            model: connected,
            server: model.server(),
            run: job.run,
            findings: &self.reasoning,
            raised_models: Mutex::new(work.raised_models.iter().cloned().collect()),
            long_answer_models: Mutex::new(work.long_answer_models.iter().cloned().collect()),
        };

        let session_result = match &task.settings.external {
            Some(method) => {
                let settings = &task.settings;
                let earlier = EarlierReplies::load(
                    work.earlier_replies,
                    &work.resume,
                    settings,
                    work.sample,
                    &self.blobs,
                )
                .await?;
                let reusing = ReusingModel::new(&raising, settings, earlier);

                let source = SubmittedSource::load(&work, &self.blobs).await?;
                let attempt = MethodAttempt {
                    run: job.run,
                    task: &task,
                    method,
                    installed: &self.installed(method)?,
                    methods: &self.methods,
                    host: &self.method_host,
                    sample: work.sample,
                    stored: StoredSteps::load(&work.resume, &reports, &self.blobs).await?,
                    records_files: work.records_files,
                    source: source.as_ref(),
                    has_ended: &has_ended,
                };
                attempt.run(&reusing, port).await
            }
            None => {
                let mut texts = HashMap::new();
                for digest in blobs_needed(&work.resume) {
                    texts.insert(digest, self.blobs.fetch(digest).await?);
                }
                let text_of = |digest: Digest| texts.get(&digest).cloned();
                let prompts = match work.prompts {
                    Some(digest) => Arc::new(self.run_prompts(digest).await?),
                    None => Arc::clone(&self.prompts),
                };

                let session = GenerationSession::resume(task, prompts, &work.resume, text_of, &reports)
                    .map_err(Failure::from)?;
                run_session(session, &raising, &mut port).await
            }
        };

        if let Err(JobStop::KeyRefused(_, refusal)) = &session_result
            && let SessionModel::Remote(model) = &model
        {
            self.disable_endpoint(model, refusal).await;
        }
        session_result
    }

    /// Finds a run's external method among those that this worker's operator has installed.
    fn installed(&self, wanted: &ExternalMethod) -> Result<InstalledMethod, JobStop> {
        if !wanted.arguments.is_empty() && !self.allows_method_arguments {
            let reason = "this worker allows no arguments for its methods".to_owned();
            return Err(JobStop::Returned(JobReturn::new(reason, 0)));
        }

        let id = &wanted.id;
        let installed = self.methods.find(id);
        let reason = || format!("this worker does not have the method `{}`", id.name);
        installed.ok_or_else(|| JobStop::Returned(JobReturn::new(reason(), 0)))
    }

    async fn load_report(&self, report: &Payload) -> Result<EvaluationReport, Failure> {
        let bytes = self.blobs.load(report).await?;
        decode("EvaluationReport", bytes, EvaluationReport::from_bytes).await
    }

    /// Builds the input for a base model. Returns `None` if the run does not use a base model.
    async fn completion(&self, work: &GenerateWork) -> Result<Option<CompletionTask>, Failure> {
        let Some(run) = &work.settings.completion else {
            return Ok(None);
        };
        let no_prompt = || Failure::new(FailureClass::Job, "the problem has no prompt for a base model");
        let problem = work.completion.as_ref().ok_or_else(no_prompt)?;

        let further_stops = problem.stop.iter().filter(|stop| !run.stop.contains(stop));
        let stop = run.stop.iter().chain(further_stops).cloned().collect();

        let prompt = self.blobs.fetch_text(problem.prompt).await?;
        let prefix = match problem.prefix {
            Some(prefix) => self.blobs.fetch_text(prefix).await?,
            None => String::new(),
        };
        Ok(Some(CompletionTask { prompt, prefix, stop }))
    }

    /// Returns the model that a session will call.
    async fn model(&self, work: &GenerateWork) -> Result<SessionModel, JobStop> {
        if let Some(recording) = work.recording {
            let recording = self.blobs.fetch(recording).await?;
            let recording = decode("Recording", recording, Recording::from_bytes).await?;
            return Ok(SessionModel::Recorded(recording));
        }
        if let Some(reference) = work.reference {
            let reference = self.blobs.fetch(reference).await?;
            let material = decode("ReferenceMaterial", reference, ReferenceMaterial::from_bytes).await?;
            let model = ReferenceModel::new(material, &work.settings, work.public_cases.is_some());
            return Ok(SessionModel::Reference(model));
        }

        let Some(endpoint) = &work.endpoint else {
            let message = format!("this worker cannot reach the model `{}`", work.settings.model);
            return Err(Failure::new(FailureClass::Model, message).into());
        };
        if let Some((name, served)) = &self.models.served
            && name == endpoint
            && let Some(other) = work.settings.models().into_iter().find(|model| model != served)
        {
            let message = format!("the endpoint `{endpoint}` serves only `{served}`, not `{other}`");
            return Err(Failure::new(FailureClass::Model, message).into());
        }

        let Some(model) = self.models.get(endpoint) else {
            let reason = format!("this worker has no endpoint called `{endpoint}`");
            return Err(JobStop::Returned(JobReturn::new(reason, 0)));
        };
        match model.unusable() {
            Some(refusal) => Err(JobStop::Returned(JobReturn::new(refusal.reason, 0))),
            None => Ok(SessionModel::Remote(Arc::clone(model))),
        }
    }

    /// Disables an endpoint that rejected the API key. The coordinator is notified first. Other sessions then return
    /// their jobs when they make their next call.
    async fn disable_endpoint(&self, model: &RemoteModel, refusal: &KeyRefusal) {
        if model.unusable().is_some() {
            return;
        }

        self.link.disable_endpoint(model.name(), refusal).await;
        let is_first = model.disable(refusal);
        if !is_first {
            return;
        }

        let name = model.name();
        let mut warning = Message::warning(format!(
            "endpoint `{name}` refuses the key and is not used any more: {refusal}"
        ));
        // A run that has started this worker prints its own hint.
        if !model.has_key() && self.console == StderrSharing::Own {
            warning = warning.hint(missing_key_hint(name) + &gateway_clause(name));
        }
        print_message(warning);
    }

    /// Returns the built-in prompts with the run's overrides applied.
    async fn run_prompts(&self, set: Digest) -> Result<PromptTemplates, Failure> {
        let set = decode("PromptSet", self.blobs.fetch(set).await?, PromptSet::from_bytes).await?;
        PromptTemplates::compile(&set.templates).map_err(|error| SessionError::from(error).into())
    }
}

/// Tells the operator how to give a key to the endpoint or replica `name`.
fn missing_key_hint(name: &str) -> String {
    let flag = format!("--api-key-file {}=FILE", endpoint_of(name));

    match key_variable(name) {
        Some(variable) => format!("restart this worker with a key in `{variable}`, or with `{flag}`"),
        None => format!("restart this worker with `{flag}`"),
    }
}

/// If `payload` is too large to send inline, moves its bytes to `blobs`, which are uploaded before the message is sent.
fn move_if_long(payload: &mut Payload, blobs: &mut Vec<Bytes>) {
    if let Payload::Inline(bytes) = payload
        && bytes.len() > WIRE_INLINE_MAX
    {
        blobs.push(bytes.clone());
        *payload = Payload::Blob(Digest::compute(bytes));
    }
}

/// Decodes a blob. Large blobs are decoded on a blocking thread, so that other tasks are not stalled.
async fn decode<T, E>(
    what: &'static str,
    bytes: Bytes,
    from_bytes: impl FnOnce(Bytes) -> Result<T, E> + Send + 'static,
) -> Result<T, Failure>
where
    T: Send + 'static,
    E: Display + Send + 'static,
{
    let failed = |class, error: &dyn Display| Failure::new(class, format!("decode a {what}: {error}"));
    let decoded = if bytes.len() <= INLINE_DECODE_BYTES_MAX {
        from_bytes(bytes)
    } else {
        tokio::task::spawn_blocking(move || from_bytes(bytes))
            .await
            .map_err(|error| failed(FailureClass::InfraRetry, &error))?
    };

    decoded.map_err(|error| failed(FailureClass::Job, &error))
}

/// Connects a session to the coordinator. Clones can store events concurrently, provided that one task polls them all:
/// an event gets its number and enters the outbox without an await in between.
#[derive(Clone)]
struct LinkPort<'a> {
    slots: &'a JobResources,
    job: JobId,
    lease: LeaseId,
    /// The sequence number of the last event.
    seq: &'a AtomicU64,
}

/// Stops a session because its worker is exiting. All progress is stored, and another worker continues the session.
fn worker_stops() -> JobStop {
    JobStop::Returned(JobReturn::new("its worker stops".to_owned(), 0))
}

impl SessionPort for LinkPort<'_> {
    type Error = JobStop;

    async fn store(&mut self, mut event: SessionEvent, mut blobs: Vec<Bytes>) -> Result<(), JobStop> {
        for payload in event.payloads_mut() {
            move_if_long(payload, &mut blobs);
        }

        let seq = self.seq.fetch_add(1, Ordering::Relaxed) + 1;
        if seq > EVENTS_MAX as u64 {
            let message = format!("the session has more than {EVENTS_MAX} events, and could not be resumed");
            return Err(Failure::new(FailureClass::Job, message).into());
        }

        let is_last = matches!(event, SessionEvent::Finished(_));
        let msg = WorkerMsg::Session {
            job: self.job,
            lease: self.lease,
            seq,
            event,
        };
        let message = OutboxMessage { msg, blobs };
        self.slots.link.deliver(self.lease, message).await?;

        let is_finishing = *self.slots.link.is_finishing().borrow();
        if is_finishing && !is_last {
            return Err(worker_stops());
        }
        Ok(())
    }

    async fn tests(&mut self, tests: &RoundTests) -> Result<EvaluationReport, JobStop> {
        let round = tests.round;
        let mut updates = self.slots.link.updates(self.lease).ok_or(VoidLease)?;
        let mut finishing = self.slots.link.is_finishing();

        let has_report = updates.wait_for(|updates| updates.is_void || updates.reports.contains_key(&round));
        let report = tokio::select! {
            biased;
            updates = has_report => match updates {
                Ok(updates) if !updates.is_void => updates.reports.get(&round).cloned(),
                _ => None,
            },
            // Stop waiting, because there may be no worker left to run the tests.
            Ok(_) = finishing.wait_for(|is_finishing| *is_finishing) => return Err(worker_stops()),
        };

        let payload = report.ok_or(VoidLease)??;
        Ok(self.slots.load_report(&payload).await?)
    }
}

//! Asks the generation workers what their methods contain and which models answer, and what stored runs have found.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::time::{Duration, Instant};

use roundhouse_core::run::CallLimits;
use roundhouse_core::runs::sources::{Answerers, ServerChange};
use roundhouse_proto::RunId;
use roundhouse_proto::check::{
    AnsweringModel, CHECKED_FILES_MAX, CHECKED_MODELS_MAX, CheckProgress, CheckQuestion,
};
use roundhouse_proto::method_files::FileContent;
use roundhouse_proto::wire::{FieldReader, v1};
use roundhouse_runtime::backoff::Backoff;
use roundhouse_text::line::{MESSAGE_CHARS_MAX, one_line};
use uuid::Uuid;

use super::owner::user_name;
use super::{ClientError, ControlPlaneClient, CoordinatorConnection};

/// The pauses between the requests of one check.
const POLLING: Backoff = Backoff {
    first: Duration::from_millis(10),
    longest: Duration::from_millis(500),
};
/// How long the workers may take to hash files. A worker that takes longer has not checked them.
const HASHING_TIMEOUT: Duration = Duration::from_secs(60);

/// What the samples of a stored run depend on.
#[derive(Clone, Debug, Default)]
pub struct RunInspection {
    /// The contents that its method has found in each file. The names are untrusted.
    pub files: BTreeMap<String, BTreeSet<FileContent>>,
    /// The files that it has read but also writes.
    pub own_files: BTreeSet<String>,
    /// Those of them whose content was there before the run.
    pub earlier_files: BTreeSet<String>,
    /// Whether the method may have read further files.
    pub is_partial: bool,
    /// The models that have answered.
    pub answerers: Answerers,
    /// How the servers of the connected workers differ from those that have answered.
    pub server_change: Option<ServerChange>,
    /// When a command last submitted the run, or chose it again.
    pub submitted_unix_us: i64,
}

/// A question to the workers. It stays open for as long as it is polled.
pub struct WorkerCheck<'a> {
    client: &'a CoordinatorConnection,
    request: v1::CheckWorkersRequest,
    poll_count: u32,
}

impl CoordinatorConnection {
    /// Returns what a run's samples depend on.
    ///
    /// # Errors
    /// Same as [`Self::request`].
    pub async fn inspect(&self, run: RunId) -> Result<RunInspection, ClientError> {
        let request = v1::InspectRunRequest { run: run.into() };
        let reply = self.call(ControlPlaneClient::inspect_run, request).await?;

        let fields = FieldReader::new("InspectRunReply");
        let mut models: Vec<AnsweringModel> = fields.each("models", reply.models, CHECKED_MODELS_MAX)?;
        for model in &mut models {
            model.reported.sanitize();
        }

        let reads: Vec<(String, FileContent)> = fields.each("files", reply.files, CHECKED_FILES_MAX)?;
        let mut files: BTreeMap<String, BTreeSet<FileContent>> = BTreeMap::new();
        for (name, content) in reads {
            files.entry(name).or_default().insert(content);
        }

        let server_change = if reply.has_other_checkpoint {
            Some(ServerChange::Checkpoint)
        } else {
            reply.has_other_server.then_some(ServerChange::Address)
        };

        Ok(RunInspection {
            server_change,
            files,
            own_files: reply.own_files.into_iter().collect(),
            earlier_files: reply.earlier_files.into_iter().collect(),
            is_partial: reply.is_partial,
            answerers: Answerers::from_models(&models),
            submitted_unix_us: reply.submitted_unix_us,
        })
    }

    /// Has the workers hash their methods, or the files that `runs` have read.
    ///
    /// # Errors
    /// Same as [`Self::request`].
    pub async fn hash_on_workers(
        &self,
        question: CheckQuestion,
        runs: &[RunId],
    ) -> Result<CheckProgress, ClientError> {
        let mut check = WorkerCheck::new(self, question, CallLimits::default());
        check.request.runs = runs.iter().copied().map(Into::into).collect();

        let mut progress = check.poll().await?;
        let deadline = Instant::now() + HASHING_TIMEOUT;
        while progress.is_pending && Instant::now() < deadline {
            progress = CheckProgress {
                own_files: progress.own_files,
                ..check.poll().await?
            };
        }
        Ok(progress)
    }
}

impl<'a> WorkerCheck<'a> {
    /// Prepares a check whose calls obey `limits`.
    pub fn new(client: &'a CoordinatorConnection, question: CheckQuestion, limits: CallLimits) -> Self {
        let number = |limit: Option<NonZeroU32>| limit.map_or(0, |limit| u64::from(limit.get()));
        let (id, _) = Uuid::new_v4().as_u64_pair();

        let request = v1::CheckWorkersRequest {
            id,
            user: user_name().unwrap_or_default(),
            question: Some(question.into()),
            runs: Vec::new(),
            requests_per_minute: number(limits.requests_per_minute),
            tokens_per_minute: number(limits.tokens_per_minute),
            connections: number(limits.connections),
        };
        Self {
            client,
            request,
            poll_count: 0,
        }
    }

    /// Begins the check, or else waits a moment, and returns its progress. The names of workers and files are untrusted.
    ///
    /// # Errors
    /// Same as [`CoordinatorConnection::request`].
    pub async fn poll(&mut self) -> Result<CheckProgress, ClientError> {
        if self.poll_count > 0 {
            tokio::time::sleep(POLLING.after(self.poll_count)).await;
        }
        self.poll_count = self.poll_count.saturating_add(1);

        let reply = self
            .client
            .call(ControlPlaneClient::check_workers, self.request.clone())
            .await?;
        let mut progress = CheckProgress::try_from(reply)?;

        let printable = |text: String| one_line(&text, MESSAGE_CHARS_MAX);
        progress.refusal = progress.refusal.map(printable);
        for answer in progress
            .answers
            .iter_mut()
            .filter_map(|part| part.answer.as_mut())
        {
            answer.error = answer.error.take().map(printable);
            if let Some(model) = &mut answer.model {
                model.sanitize();
            }
        }
        Ok(progress)
    }
}

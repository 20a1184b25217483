//! Answers the coordinator's checks: what a method's files contain, and which model answers.

use std::sync::Arc;
use std::time::Duration;

use roundhouse_proto::LeaseId;
use roundhouse_proto::check::{CheckAnswer, CheckQuestion, ModelQuestion};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

use super::JobResources;

/// How long a check may take, including its wait for a rate limit. The coordinator never permits the call of a check
/// that it has forgotten.
const CHECK_TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// How often a worker looks whether an edit is undone.
const UNDO_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Keeps an older list of methods from overtaking a newer one.
static OFFERING: Mutex<()> = Mutex::const_new(());

impl JobResources {
    /// Answers each check in a task of its own. The coordinator limits their number.
    pub(super) async fn answer_checks(self: Arc<Self>) {
        while let Some((lease, question)) = self.link.next_check().await {
            let resources = Arc::clone(&self);
            tokio::spawn(async move {
                let answer = tokio::time::timeout(CHECK_TIMEOUT, resources.answer(lease, question)).await;
                resources
                    .link
                    .answer_check(lease, answer.unwrap_or_default())
                    .await;
            });
        }
    }

    /// Offers the methods again whenever an edit is undone, which wakes the runs that have waited for that.
    pub(super) async fn report_undone_edits(self: Arc<Self>) {
        loop {
            let methods = Arc::clone(&self.methods);
            let is_undone = spawn_blocking(move || methods.forget_undone_edits()).await;

            // The pause comes first, so that the offer follows the return of the session that has found the edit.
            tokio::time::sleep(UNDO_POLL_INTERVAL).await;
            if is_undone.unwrap_or(false) {
                self.offer_methods_again().await;
            }
        }
    }

    async fn offer_methods_again(&self) {
        let methods = Arc::clone(&self.methods);
        let _offering = OFFERING.lock().await;
        if spawn_blocking(move || methods.reopen()).await.is_ok() {
            self.link.offer_methods(self.methods.ids()).await;
        }
    }

    async fn answer(&self, lease: LeaseId, question: CheckQuestion) -> CheckAnswer {
        let methods = Arc::clone(&self.methods);
        let mut answer = CheckAnswer::default();

        match question {
            CheckQuestion::Methods => self.offer_methods_again().await,
            CheckQuestion::Files { method, names, .. } => {
                let hashing = spawn_blocking(move || CheckAnswer {
                    files: methods.hash_files(&method, names),
                    sources: methods.hash_sources(&method),
                    ..CheckAnswer::default()
                });
                answer = hashing.await.unwrap_or_default();
            }
            CheckQuestion::Model(question) => match self.check_model(lease, &question).await {
                Ok(found) => answer = found,
                Err(error) => answer.error = Some(error),
            },
        }
        answer
    }

    async fn check_model(&self, lease: LeaseId, question: &ModelQuestion) -> Result<CheckAnswer, String> {
        let Some(server) = self.models.get(&question.endpoint) else {
            return Err(format!(
                "the worker has no endpoint called `{}`",
                question.endpoint
            ));
        };

        let answer = server.answer_question(question, &self.link.gate(lease)).await;
        answer.map_err(|error| error.to_string())
    }
}

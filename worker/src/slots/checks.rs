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

    async fn answer(&self, lease: LeaseId, question: CheckQuestion) -> CheckAnswer {
        let methods = Arc::clone(&self.methods);
        let mut answer = CheckAnswer::default();

        match question {
            CheckQuestion::Methods => {
                let _offering = OFFERING.lock().await;
                if spawn_blocking(move || methods.reopen()).await.is_ok() {
                    self.link.offer_methods(self.methods.ids()).await;
                }
            }
            CheckQuestion::Files { method, names, .. } => {
                let hashing = spawn_blocking(move || methods.hash_files(&method, names));
                answer.files = hashing.await.unwrap_or_default();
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

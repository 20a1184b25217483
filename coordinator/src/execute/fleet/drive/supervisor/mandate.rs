//! What one driver may do for a comparison. Its mandate ends as soon as a user changes or replaces that comparison.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use roundhouse_core::comparison::{Comparison, ComparisonEvent, RunMark, StopReason};
use roundhouse_core::views::status::RunView;
use roundhouse_core::{Coordinator, EventTime};
use roundhouse_proto::RunId;
use roundhouse_runtime::backoff::Backoff;
use roundhouse_runtime::log::{Level, Message};
use roundhouse_server::comparisons::LockedComparisons;

use super::Services;
use crate::client::{CoordinatorConnection, wait_for};
use crate::console::messages::redirected;
use crate::execute::fleet::model_check::{WaitPolicy, WithoutWorker};

/// The pauses between the polls of one wait.
const POLLING: Backoff = Backoff {
    first: Duration::from_millis(10),
    longest: Duration::from_millis(250),
};

/// The mandate has ended, or the coordinator is stopping.
#[derive(Debug, thiserror::Error)]
#[error("the comparison has changed")]
pub(super) struct MandateEnded;

/// A driver's access to its comparison and to the coordinator.
pub(super) struct Mandate<'a> {
    pub(super) services: &'a Services,
    /// The comparison as it was when the driver began.
    pub(super) comparison: Arc<Comparison>,
    /// Makes requests on behalf of the submitter.
    pub(super) client: CoordinatorConnection,
    /// The messages for the user that are not stored yet.
    messages: Rc<RefCell<Vec<String>>>,
}

/// Keeps users from changing the comparison, until it is dropped.
pub(super) struct Turn<'a> {
    mandate: &'a Mandate<'a>,
    locked: LockedComparisons<'a>,
}

impl<'a> Mandate<'a> {
    pub(super) fn new(services: &'a Services, comparison: Arc<Comparison>) -> Self {
        Self {
            client: CoordinatorConnection::from_channel(services.delegates.channel(comparison.owner.clone())),
            services,
            comparison,
            messages: Rc::default(),
        }
    }

    /// Does `work`, and keeps its warnings for the user.
    pub(super) fn reporting<T>(&self, work: impl FnOnce() -> T) -> T {
        let messages = Rc::clone(&self.messages);
        let keep = move |message: Message| {
            if message.level != Level::Info {
                messages.borrow_mut().push(message.text);
            }
        };
        redirected(keep, work)
    }

    /// Waits for a check by the workers, unless the mandate ends first. Meanwhile, `status` shows what it waits for.
    pub(super) fn checking<T>(
        &self,
        check: impl AsyncFnOnce(WaitPolicy<'_>) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        self.check_spending()?;

        let number = self.comparison.number;
        let store = &self.services.comparisons;
        let policy = WaitPolicy {
            without_worker: WithoutWorker::Wait,
            show: &|wait| store.set_wait(number, Some(wait)),
        };
        let waiting = async {
            tokio::select! {
                checked = check(policy) => checked,
                ended = self.poll(async || Ok(None)) => ended,
            }
        };

        let checked = wait_for(waiting);
        store.set_wait(number, None);
        checked
    }

    /// Repeats `attempt` until it has a value, or until the mandate ends.
    pub(super) async fn poll<T>(
        &self,
        attempt: impl AsyncFn() -> anyhow::Result<Option<T>>,
    ) -> anyhow::Result<T> {
        let mut count: u32 = 0;
        loop {
            self.current()?;
            if let Some(value) = attempt().await? {
                return Ok(value);
            }

            count = count.saturating_add(1);
            tokio::time::sleep(POLLING.after(count)).await;
        }
    }

    /// Reads the durable state of the core.
    pub(super) async fn query<T: Send + 'static>(
        &self,
        query: impl FnOnce(&Coordinator, EventTime) -> T + Send + 'static,
    ) -> anyhow::Result<T> {
        Ok(self.services.events.query(query).await.ok_or(MandateEnded)?)
    }

    /// Returns the state of a run.
    pub(super) async fn view(&self, run: RunId) -> anyhow::Result<RunView> {
        let view = self.query(move |core, now| core.run_view(now, run)).await?;
        view.with_context(|| format!("run {run} is deleted or damaged"))
    }

    /// Waits until a run has stopped and has its reports. Returns how far it has come.
    pub(super) async fn follow(&self, run: RunId) -> anyhow::Result<RunMark> {
        let mark_at_rest =
            move |core: &Coordinator, _| core.has_current_reports(run).then(|| core.run_mark(run));
        let mark = self.poll(async || self.query(mark_at_rest).await).await?;
        mark.with_context(|| format!("run {run} is deleted or damaged"))
    }

    /// Fails with a [`StopReason`] if the comparison may not spend anything.
    pub(super) fn check_spending(&self) -> anyhow::Result<()> {
        let comparison = self.current()?;
        if let Some(reason) = comparison.stop_reason() {
            return Err(reason.into());
        }
        if !self.services.comparisons.accepts_submitter(&comparison) {
            return Err(StopReason::Revoked.into());
        }
        Ok(())
    }

    /// Waits until no user is changing any comparison.
    pub(super) async fn turn(&self) -> anyhow::Result<Turn<'_>> {
        let locked = self.services.comparisons.lock().await;
        self.current()?;
        Ok(Turn {
            mandate: self,
            locked,
        })
    }

    /// Like [`Self::turn`], for work that costs money.
    pub(super) async fn paid_turn(&self) -> anyhow::Result<Turn<'_>> {
        let turn = self.turn().await?;
        self.check_spending()?;
        Ok(turn)
    }

    /// Returns the comparison as it is now.
    pub(super) fn current(&self) -> Result<Arc<Comparison>, MandateEnded> {
        let current = self.services.comparisons.find(self.comparison.number);
        current
            .filter(|current| current.revision == self.comparison.revision)
            .ok_or(MandateEnded)
    }
}

impl Turn<'_> {
    /// Changes the comparison durably, and adds the messages so far.
    pub(super) async fn store(&self, change: impl FnOnce(&mut Comparison)) -> anyhow::Result<()> {
        let messages = self.mandate.messages.take();
        let storing = self.locked.update(self.mandate.comparison.number, |comparison| {
            for text in messages {
                comparison.add_event(ComparisonEvent::Reported { text });
            }
            change(comparison);
        });
        storing.await.map_err(|status| anyhow!("{}", status.message()))
    }
}

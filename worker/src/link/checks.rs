//! Carries the coordinator's checks to the worker, and their answers back.
//!
//! No answer waits in the outbox, because the coordinator repeats its question on the next connection.

use roundhouse_proto::check::{CheckAnswer, CheckQuestion};
use roundhouse_proto::link::WorkerMsg;
use roundhouse_proto::{LeaseId, MethodId};
use tokio::sync::{Mutex, mpsc};

use super::Link;

/// The most checks that wait to be started.
const QUEUED_MAX: usize = 1_024;

/// The checks that have arrived.
pub(super) struct CheckQueue {
    sender: mpsc::Sender<(LeaseId, CheckQuestion)>,
    receiver: Mutex<mpsc::Receiver<(LeaseId, CheckQuestion)>>,
}

impl CheckQueue {
    pub(super) fn new() -> Self {
        let (sender, receiver) = mpsc::channel(QUEUED_MAX);
        Self {
            sender,
            receiver: Mutex::new(receiver),
        }
    }

    /// Queues a check. If there is no room, returns the answer that nothing was checked.
    pub(super) fn push(&self, lease: LeaseId, question: CheckQuestion) -> Option<WorkerMsg> {
        let is_full = self.sender.try_send((lease, question)).is_err();
        is_full.then(|| WorkerMsg::Checked {
            lease,
            answer: CheckAnswer::default(),
        })
    }
}

impl Link {
    /// Waits for the next check.
    pub(crate) async fn next_check(&self) -> Option<(LeaseId, CheckQuestion)> {
        self.checks.receiver.lock().await.recv().await
    }

    pub(crate) async fn answer_check(&self, lease: LeaseId, answer: CheckAnswer) {
        self.send_if_connected(WorkerMsg::Checked { lease, answer }).await;
    }

    /// Replaces the methods that the worker offers, on this connection and on later ones.
    pub(crate) async fn offer_methods(&self, methods: Vec<MethodId>) {
        self.table.lock().methods = Some(methods.clone());
        self.send_if_connected(WorkerMsg::MethodsOffered { methods })
            .await;
    }

    async fn send_if_connected(&self, msg: WorkerMsg) {
        let outgoing = self.table.lock().outgoing.clone();
        if let Some(outgoing) = outgoing {
            let _ = outgoing.send(msg).await;
        }
    }
}

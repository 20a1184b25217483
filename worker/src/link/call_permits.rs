//! Permits that a session needs for each model call. The coordinator issues them, because only it knows the combined
//! load that all workers put on an endpoint.
//!
//! The worker tells the coordinator when it wants to make a call, how the call progresses, and when it ends. After a
//! reconnect, the worker reports all current calls again. None of this state is persisted.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use roundhouse_proto::LeaseId;
use roundhouse_proto::link::{CallEnd, CallWanted, ProbeResult, WorkerMsg};
use roundhouse_proto::wire::LEASES_MAX;
use tokio::sync::{Notify, mpsc, oneshot};

use crate::llm::progress::{AnswerProgress, ServerActivity};
use crate::llm::{CallGate, CallOrder, CallPermit, CallWithheld, ModelCall};

/// The terms on which the coordinator has allowed a call.
#[derive(Debug)]
pub(super) struct CallTerms {
    pub(super) after_ms: u64,
    pub(super) bounds_reasoning: bool,
}

#[derive(Debug)]
struct PendingCall {
    lease: LeaseId,
    wanted: CallWanted,
    /// The channel that tells the session the terms of its call. The sender is dropped if the call is refused. The
    /// field is `None` once the call has begun.
    permit: Option<oneshot::Sender<CallTerms>>,
    orders: mpsc::Sender<CallOrder>,
    progress: Arc<AnswerProgress>,
}

impl PendingCall {
    fn report(&self) -> WorkerMsg {
        WorkerMsg::CallWanted {
            lease: self.lease,
            wanted: CallWanted {
                has_begun: self.permit.is_none(),
                ..self.wanted
            },
        }
    }
}

#[derive(Debug)]
struct PendingCalls {
    current: BTreeMap<u64, PendingCall>,
    /// The calls whose answers broke off, until their ends are sent. Without a link, no call begins that could add to them.
    broken: BTreeMap<u64, (PendingCall, CallEnd)>,
    /// The sequence number of the most recent call. Numbering starts at a random value, to avoid reusing the numbers of
    /// an earlier process.
    last_number: u64,
    unsent: VecDeque<WorkerMsg>,
    /// The calls that back off, by the numbers of their failed tries.
    backing_off: BTreeMap<u64, oneshot::Sender<()>>,
}

/// Tracks a worker's model calls and their permits.
#[derive(Debug, Default)]
pub(crate) struct CallPermits {
    calls: Mutex<PendingCalls>,
    changed: Notify,
    /// The activity of each endpoint that has been called.
    servers: Mutex<BTreeMap<String, Arc<ServerActivity>>>,
}

impl Default for PendingCalls {
    fn default() -> Self {
        Self {
            current: BTreeMap::new(),
            broken: BTreeMap::new(),
            last_number: uuid::Uuid::new_v4().as_u64_pair().0,
            unsent: VecDeque::new(),
            backing_off: BTreeMap::new(),
        }
    }
}

impl CallPermits {
    fn send(&self, mut calls: MutexGuard<'_, PendingCalls>, msg: WorkerMsg) {
        calls.unsent.push_back(msg);
        drop(calls);
        self.changed.notify_one();
    }

    /// Requests a permit. The pass is valid once the receiver has the call's terms.
    fn request(
        self: &Arc<Self>,
        lease: LeaseId,
        model_call: &ModelCall,
        context_tokens: Option<u64>,
    ) -> (FleetPass, oneshot::Receiver<CallTerms>) {
        let (permit_in, permit) = oneshot::channel();
        let (orders_in, orders) = mpsc::channel(1);
        let progress = Arc::default();

        let mut calls = self.calls.lock();
        let number = calls.last_number.wrapping_add(1);
        calls.last_number = number;

        let call = PendingCall {
            lease,
            wanted: CallWanted {
                call: number,
                speaker: model_call.speaker,
                prompt_tokens: u32::try_from(model_call.prompt_tokens()).unwrap_or(u32::MAX),
                max_tokens: model_call.sampling.max_tokens,
                context_tokens,
                has_begun: false,
            },
            permit: Some(permit_in),
            orders: orders_in,
            progress: Arc::clone(&progress),
        };
        let report = call.report();
        calls.current.insert(number, call);
        self.send(calls, report);

        let pass = FleetPass {
            permits: Arc::clone(self),
            call: number,
            bounds_reasoning: false,
            end: CallEnd::default(),
            orders,
            progress,
        };
        (pass, permit)
    }

    /// Reports that a call has ended or was abandoned.
    fn end(&self, call: u64, end: CallEnd) {
        let mut calls = self.calls.lock();
        if let Some(pending) = calls.current.remove(&call) {
            if end.tokens.is_none() && end.answer_tokens.is_some() {
                calls.broken.insert(call, (pending, end.clone()));
            }
            self.send(calls, WorkerMsg::CallEnded { call, end });
        }
    }

    fn take_permit(&self, call: u64) -> Option<oneshot::Sender<CallTerms>> {
        self.calls.lock().current.get_mut(&call)?.permit.take()
    }

    pub(super) fn allow(&self, call: u64, terms: CallTerms) {
        if let Some(permit) = self.take_permit(call) {
            // Ignore a failed send, because a session that stopped waiting has already reported the end of its call.
            let _ = permit.send(terms);
        }
    }

    pub(super) fn refuse(&self, call: u64) {
        drop(self.take_permit(call));
        if let Some(dismissal) = self.calls.lock().backing_off.remove(&call) {
            let _ = dismissal.send(());
        }
    }

    /// Passes on an order, unless an earlier one is still waiting. The coordinator repeats an order that has no effect.
    pub(super) fn order(&self, call: u64, order: CallOrder) {
        if let Some(call) = self.calls.lock().current.get(&call) {
            let _ = call.orders.try_send(order);
        }
    }

    /// Records that the servers of these endpoints have sent tokens to other callers.
    pub(super) fn note_active(&self, endpoints: &[String]) {
        let servers = self.servers.lock();
        for server in endpoints.iter().filter_map(|endpoint| servers.get(endpoint)) {
            server.note_tokens();
        }
    }

    /// Reports the calls in flight. The report replaces an earlier one that is still unsent.
    pub(super) fn report_progress(&self) {
        let mut pending = self.calls.lock();
        pending
            .unsent
            .retain(|msg| !matches!(msg, WorkerMsg::CallsProgressed { .. }));

        let calls: Vec<_> = pending
            .current
            .iter()
            .filter_map(|(number, call)| call.progress.report(*number))
            .take(LEASES_MAX)
            .collect();
        if !calls.is_empty() {
            self.send(pending, WorkerMsg::CallsProgressed { calls });
        }
    }

    /// Reports all calls again on a new connection. `current` returns a job's current lease.
    pub(super) fn begin_link(&self, current: impl Fn(LeaseId) -> LeaseId) {
        let mut calls = self.calls.lock();
        for call in calls.current.values_mut() {
            call.lease = current(call.lease);
        }

        // The budget must count a broken answer before the call's next try asks for a permit.
        let mut unsent = VecDeque::new();
        for (&call, (pending, end)) in &mut calls.broken {
            pending.lease = current(pending.lease);
            unsent.push_back(pending.report());
            unsent.push_back(WorkerMsg::CallEnded {
                call,
                end: end.clone(),
            });
        }
        unsent.extend(calls.current.values().map(PendingCall::report));
        calls.unsent = unsent;
    }

    pub(super) fn has_next(&self) -> bool {
        !self.calls.lock().unsent.is_empty()
    }

    pub(super) fn take_next(&self) -> Option<WorkerMsg> {
        let mut calls = self.calls.lock();
        let msg = calls.unsent.pop_front()?;
        if let WorkerMsg::CallEnded { call, .. } = &msg {
            calls.broken.remove(call);
        }
        Some(msg)
    }

    /// Waits until there is a new message to send.
    pub(super) async fn changed(&self) {
        self.changed.notified().await;
    }
}

/// Delays each of a session's calls until the coordinator permits it.
#[derive(Clone)]
pub(crate) struct FleetGate {
    pub(crate) permits: Arc<CallPermits>,
    /// Returns the current lease of the session.
    pub(crate) lease: Arc<dyn Fn() -> LeaseId + Send + Sync>,
    /// The size of the model's context, if it is known.
    pub(crate) context_tokens: Option<u64>,
}

/// The permit for a call that the coordinator has allowed.
#[derive(Debug)]
pub(crate) struct FleetPass {
    permits: Arc<CallPermits>,
    call: u64,
    bounds_reasoning: bool,
    end: CallEnd,
    orders: mpsc::Receiver<CallOrder>,
    progress: Arc<AnswerProgress>,
}

impl Drop for FleetPass {
    fn drop(&mut self) {
        if self.end.tokens.is_none() {
            self.end.answer_tokens = self.progress.answer_tokens();
        }
        self.permits.end(self.call, std::mem::take(&mut self.end));
    }
}

impl CallPermit for FleetPass {
    fn ended(mut self, end: CallEnd) {
        self.end = end;
    }

    fn bounds_reasoning(&self) -> bool {
        self.bounds_reasoning
    }

    fn dismissal(&self) -> oneshot::Receiver<()> {
        let (sender, receiver) = oneshot::channel();
        let backing_off = &mut self.permits.calls.lock().backing_off;
        backing_off.retain(|_, other| !other.is_closed());
        backing_off.insert(self.call, sender);
        receiver
    }

    fn progress(&self) -> Arc<AnswerProgress> {
        Arc::clone(&self.progress)
    }

    fn activity(&self, endpoint: &str) -> Arc<ServerActivity> {
        let mut servers = self.permits.servers.lock();
        Arc::clone(servers.entry(endpoint.to_owned()).or_default())
    }

    async fn next_order(&mut self) -> CallOrder {
        self.orders
            .recv()
            .await
            .expect("the sender is kept until this pass is dropped")
    }

    fn probed(&self, result: ProbeResult) {
        let report = WorkerMsg::Probed {
            call: self.call,
            result,
        };
        self.permits.send(self.permits.calls.lock(), report);
    }
}

impl CallGate for FleetGate {
    type CallPermit = FleetPass;

    async fn enter(&self, model_call: &ModelCall) -> Result<FleetPass, CallWithheld> {
        let (mut pass, permit) = self
            .permits
            .request((self.lease)(), model_call, self.context_tokens);
        let terms = permit.await.map_err(|_| CallWithheld)?;
        pass.bounds_reasoning = terms.bounds_reasoning;
        tokio::time::sleep(Duration::from_millis(terms.after_ms)).await;
        Ok(pass)
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use super::*;
    use crate::llm::ConversationMessage;

    const LEASE: LeaseId = LeaseId { epoch: 1, seq: 1 };

    fn gate() -> FleetGate {
        FleetGate {
            permits: Arc::default(),
            lease: Arc::new(|| LEASE),
            context_tokens: None,
        }
    }

    fn after(after_ms: u64) -> CallTerms {
        CallTerms {
            after_ms,
            bounds_reasoning: false,
        }
    }

    fn model_call() -> ModelCall {
        ModelCall::from_messages(vec![ConversationMessage::user("x".repeat(400))])
    }

    fn sent(gate: &FleetGate) -> Vec<WorkerMsg> {
        std::iter::from_fn(|| gate.permits.take_next()).collect()
    }

    /// Asserts that exactly one call was reported, and returns its number.
    fn wanted(gate: &FleetGate, has_begun: bool) -> u64 {
        match sent(gate)[..] {
            [WorkerMsg::CallWanted { lease, wanted }] => {
                assert_eq!(
                    (lease, wanted.prompt_tokens, wanted.has_begun),
                    (LEASE, 100, has_begun)
                );
                wanted.call
            }
            ref other => panic!("{other:?}"),
        }
    }

    #[tokio::test]
    async fn permitted_call_starts_and_its_end_is_reported() {
        let gate = gate();
        let entering = tokio::spawn({
            let gate = gate.clone();
            async move { gate.enter(&model_call()).await }
        });
        gate.permits.changed().await;
        let call = wanted(&gate, false);
        // The connection is lost before the permit arrives.
        gate.permits.begin_link(|lease| lease);
        assert_eq!(wanted(&gate, false), call);
        gate.permits.allow(call, after(1));
        let pass = entering.await.unwrap().unwrap();
        gate.permits.begin_link(|lease| lease);
        assert_eq!(wanted(&gate, true), call);
        let end = CallEnd {
            tokens: Some(5),
            ..CallEnd::default()
        };
        pass.ended(end.clone());
        assert_eq!(sent(&gate), [WorkerMsg::CallEnded { call, end }]);
        gate.permits.begin_link(|lease| lease);
        assert_eq!(sent(&gate), []);
    }

    #[tokio::test]
    async fn answer_that_broke_without_a_link_is_reported_once() {
        let gate = gate();
        let (pass, _permit) = gate.permits.request(LEASE, &model_call(), None);
        let call = wanted(&gate, false);
        gate.permits.allow(call, after(0));
        let visibility = roundhouse_proto::link::OutputVisibility::Shown;
        pass.progress.begin(tokio::time::Instant::now(), visibility);
        pass.progress.set_answer_tokens(700);
        drop(pass);

        gate.permits.begin_link(|lease| lease);
        assert!(matches!(
            &sent(&gate)[..],
            [WorkerMsg::CallWanted { wanted, .. }, WorkerMsg::CallEnded { end, .. }]
                if wanted.has_begun && end.answer_tokens == Some(700)
        ));

        gate.permits.begin_link(|lease| lease);
        assert_eq!(sent(&gate), []);
    }

    #[tokio::test]
    async fn abandoned_or_refused_call_stops_waiting() {
        let gate = gate();
        let model_call = model_call();
        let waiting = tokio::time::timeout(Duration::from_millis(5), gate.enter(&model_call));
        assert!(waiting.await.is_err());
        assert!(matches!(
            sent(&gate)[..],
            [WorkerMsg::CallWanted { .. }, WorkerMsg::CallEnded { .. }]
        ));
        let entering = tokio::spawn({
            let gate = gate.clone();
            async move { gate.enter(&model_call).await.map(drop) }
        });
        gate.permits.changed().await;
        // The earlier messages may have left a stale notification, so check again after each wakeup.
        while !gate.permits.has_next() {
            gate.permits.changed().await;
        }
        gate.permits.refuse(wanted(&gate, false));
        assert_eq!(entering.await.unwrap(), Err(CallWithheld));
    }
}

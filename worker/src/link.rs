//! The link, which is the interface between a worker's jobs and the coordinator. Jobs use it to receive lease updates
//! and to send events and results.
//!
//! Messages that must not be lost wait in the [outbox](crate::outbox). The `connection` module connects, reconnects and
//! transfers messages on a dedicated thread. This module never decides what a job does.

pub mod blob_client;
pub(crate) mod leaving;
pub mod notices;
pub(crate) mod uploader;

pub(crate) mod call_permits;
mod checks;
mod connection;
mod table;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use roundhouse_proto::link::{EndpointOffer, Hello, JobGrant, WorkerMsg};
use roundhouse_proto::{ApiFormat, Failure, KeyRefusal, LeaseId, Payload, Role};
use tokio::sync::watch;

use crate::outbox::{Outbox, OutboxMessage};
use call_permits::{CallPermits, FleetGate};
use checks::CheckQueue;
pub use connection::{ConnectOptions, LinkError, SilencePolicy};
use table::JobTable;

/// The number of jobs that an evaluation worker requests in addition to one per slot, so that no slot sits idle waiting
/// for the next job.
const PREFETCH: u32 = 2;

/// The state of one lease, as reported by the coordinator.
#[derive(Debug, Default)]
pub struct LeaseUpdates {
    /// The sequence number of the last session event that the coordinator has stored.
    pub acked_seq: u64,
    /// The coordinator has stored the result.
    pub result_acked: bool,
    /// The job was cancelled, or was reassigned under another lease.
    pub is_void: bool,
    /// Test reports, by round.
    pub reports: BTreeMap<u32, Result<Payload, Failure>>,
}

/// The normal interval at which a worker reports the jobs that it holds.
pub const INVENTORY_EVERY: Duration = Duration::from_secs(60);

/// Whether the worker is connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkState {
    /// The coordinator has accepted the worker and received all messages in the outbox.
    Up,
    /// Disconnected since this instant.
    Down(Instant),
}

/// Why a job is being returned to the coordinator. The job resumes on another worker from its last stored event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobReturn {
    /// The reason, for the coordinator's log.
    pub reason: String,
    /// The number of calls that returned no reply but may have been billed.
    pub unaccounted: u32,
    /// Whether the model endpoint that the session used is unreachable.
    pub is_outage: bool,
    /// For an outage, the API that the model needs instead of the one that was called.
    pub needed_api: Option<ApiFormat>,
    /// The file in which the method differs from the one that was submitted.
    pub edited_file: Option<String>,
    /// The size of the server's context, if the session needs a larger one.
    pub small_context: Option<u64>,
}

impl JobReturn {
    /// Creates a `JobReturn` for any reason other than an outage of the run's model.
    pub fn new(reason: String, unaccounted: u32) -> Self {
        Self {
            reason,
            unaccounted,
            is_outage: false,
            edited_file: None,
            small_context: None,
            needed_api: None,
        }
    }

    /// The message that returns the job with this lease.
    fn nack(self, lease: LeaseId) -> WorkerMsg {
        WorkerMsg::Nack {
            lease,
            reason: self.reason,
            unaccounted: self.unaccounted,
            is_outage: self.is_outage,
            needed_api: self.needed_api,
            edited_file: self.edited_file,
            small_context: self.small_context,
        }
    }
}

/// How busy a worker is in one role.
#[derive(Clone, Copy, Debug)]
pub struct RoleLoad {
    /// The role.
    pub role: Role,
    /// The number of slots.
    pub slots: u32,
    /// The number of jobs that the worker holds.
    pub held: usize,
}

/// The lease is no longer valid, so its job must stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VoidLease;

/// Counters of link events since the process started.
#[derive(Debug, Default)]
pub struct LinkCounters {
    /// Connections established, including the first one, which is not a reconnect.
    pub links: Counter,
    /// Established connections that were lost.
    pub links_lost: Counter,
    /// Pings sent.
    pub pings: Counter,
    /// Pings answered.
    pub pongs: Counter,
    /// Jobs accepted.
    pub jobs_taken: Counter,
    /// Jobs returned to the coordinator.
    pub jobs_given_back: Counter,
    /// Jobs that were stopped because their lease was no longer valid.
    pub jobs_dropped: Counter,
    /// Jobs that the coordinator moved to a new lease while this worker kept running them.
    pub jobs_adopted: Counter,
    /// Messages resent after a reconnect.
    pub messages_repeated: Counter,
}

/// The worker's end of the link, shared by its jobs.
pub struct Link {
    /// The hello message as it was at startup. [`Link::hello`] returns an up-to-date copy.
    hello: Hello,
    refresh: Box<dyn Fn(&mut Hello) + Send + Sync>,
    inventory_every: Duration,
    pub(crate) outbox: Arc<Outbox>,
    pub(crate) counters: LinkCounters,
    /// Lock order: acquire this lock before the outbox lock.
    table: Mutex<JobTable>,
    state: watch::Sender<LinkState>,
    held_count: watch::Sender<usize>,
    /// Whether the worker should disconnect once it holds no jobs and every message is acknowledged.
    is_finishing: watch::Sender<bool>,
    /// Whether the worker should disconnect immediately.
    is_leaving: watch::Sender<bool>,
    /// The maximum number of concurrent programs, or `None` if the coordinator has not set a limit on this connection.
    share: watch::Sender<Option<u32>>,
    calls: Arc<CallPermits>,
    checks: CheckQueue,
}

impl Link {
    /// Creates a link that is not connected yet. `refresh` updates the hello message before each connection.
    pub fn new(
        hello: Hello,
        refresh: impl Fn(&mut Hello) + Send + Sync + 'static,
        inventory_every: Duration,
        outbox: Arc<Outbox>,
    ) -> Arc<Self> {
        Arc::new(Self {
            hello,
            refresh: Box::new(refresh),
            inventory_every,
            outbox,
            counters: LinkCounters::default(),
            table: Mutex::default(),
            state: watch::Sender::new(LinkState::Down(Instant::now())),
            held_count: watch::Sender::new(0),
            is_finishing: watch::Sender::new(false),
            is_leaving: watch::Sender::new(false),
            share: watch::Sender::new(None),
            calls: Arc::default(),
            checks: CheckQueue::new(),
        })
    }

    /// Disconnects immediately, which makes [`Self::run`] return. The coordinator reassigns the remaining jobs to other
    /// workers, and does not count this as a failed attempt.
    pub fn leave(&self) {
        self.table.lock().is_draining = true;
        self.is_leaving.send_replace(true);
    }

    /// Stops accepting jobs, and disconnects once no jobs are held and every message is acknowledged. Returns the
    /// number of jobs held.
    pub fn finish(&self) -> usize {
        let held_count = {
            let mut table = self.table.lock();
            table.is_draining = true;
            table.is_leaving = true;
            table.held.len()
        };

        self.is_finishing.send_replace(true);
        self.leave_if_done();
        held_count
    }

    fn leave_if_done(&self) {
        let is_finishing = *self.is_finishing.borrow();
        let is_done = {
            let table = self.table.lock();
            (is_finishing || table.is_drained) && table.held.is_empty() && self.outbox.messages().is_empty()
        };
        if is_done {
            self.is_leaving.send_replace(true);
        }
    }

    /// Returns a receiver for the number of jobs that the worker holds.
    pub fn held_count(&self) -> watch::Receiver<usize> {
        self.held_count.subscribe()
    }

    /// Whether the worker is connected.
    pub fn is_up(&self) -> bool {
        *self.state.borrow() == LinkState::Up
    }

    /// Returns the number of slots and held jobs for each role.
    pub fn loads(&self) -> Vec<RoleLoad> {
        let table = self.table.lock();
        self.hello
            .slots
            .iter()
            .map(|(&role, &slots)| RoleLoad {
                role,
                slots,
                held: table.held_count(role),
            })
            .collect()
    }

    /// Subscribes to the connection state.
    pub fn state(&self) -> watch::Receiver<LinkState> {
        self.state.subscribe()
    }

    /// Returns a receiver that tells whether [`Self::finish`] has been called.
    pub fn is_finishing(&self) -> watch::Receiver<bool> {
        self.is_finishing.subscribe()
    }

    /// Returns the reason why a new job must be handed back immediately, or `None` if it can start.
    pub fn refusal(&self, grant: &JobGrant) -> Option<&'static str> {
        let table = self.table.lock();
        if table.is_needed_to_finish(grant.work.role(), grant.priority) {
            None
        } else if table.leaves() {
            Some("the worker leaves and takes nothing new")
        } else if self.outbox.messages().is_full() {
            Some("the spool of the worker is full")
        } else {
            None
        }
    }

    /// Returns the current description of this worker, including its disabled endpoints.
    fn hello(&self) -> Hello {
        let mut hello = self.hello.clone();
        (self.refresh)(&mut hello);

        let table = self.table.lock();
        if let Some(methods) = &table.methods {
            hello.methods.clone_from(methods);
        }
        for EndpointOffer { name, unusable, .. } in &mut hello.endpoints {
            if let Some(refusal) = table.unusable.get(name) {
                *unusable = Some(refusal.clone());
            }
        }
        hello
    }

    /// Reports that an endpoint is disabled. The coordinator receives the report before any message that is sent after
    /// this call returns. The report is also repeated at the start of every later connection.
    pub async fn disable_endpoint(&self, endpoint: &str, refusal: &KeyRefusal) {
        let outgoing = {
            let mut table = self.table.lock();
            let unusable = table.unusable.entry(endpoint.to_owned());
            unusable.or_insert_with(|| refusal.clone());
            table.outgoing.clone()
        };

        // If the worker is disconnected, the report is sent at the start of the next connection.
        if let Some(outgoing) = outgoing {
            let report = WorkerMsg::EndpointUnusable {
                endpoint: endpoint.to_owned(),
                refusal: refusal.clone(),
            };
            let _ = outgoing.send(report).await;
        }
    }

    /// Subscribes to the coordinator's limit on concurrent programs for this worker. `None` means no limit.
    pub fn share(&self) -> watch::Receiver<Option<u32>> {
        self.share.subscribe()
    }

    /// Returns the gate that delays a session's model calls until the coordinator permits them.
    pub(crate) fn gate(self: &Arc<Self>, lease: LeaseId) -> FleetGate {
        let link = Arc::clone(self);
        FleetGate {
            context_tokens: None,
            permits: Arc::clone(&self.calls),
            lease: Arc::new(move || link.table.lock().current(lease)),
        }
    }

    /// Waits until the worker has to disconnect.
    async fn leaving(&self) {
        // Cannot fail, because `self` owns the sender.
        let _ = self
            .is_leaving
            .subscribe()
            .wait_for(|is_leaving| *is_leaving)
            .await;
    }

    fn accept(&self, grant: &JobGrant) {
        let mut table = self.table.lock();
        table.accept(grant);
        self.counters.jobs_taken.inc();
        self.held_count.send_replace(table.held.len());
    }

    /// Builds a message that lists the held jobs and the leases with unacknowledged messages.
    fn inventory(&self) -> WorkerMsg {
        let table = self.table.lock();
        let messages = self.outbox.messages();
        WorkerMsg::Inventory {
            running: table.running(|lease| messages.last_seq(lease)),
            spooled: messages.inventory(),
            is_leaving: table.is_leaving,
        }
    }

    /// Passes a round's test report to the session that holds `lease`.
    fn add_report(&self, lease: LeaseId, round: u32, report: Result<Payload, Failure>) {
        let table = self.table.lock();
        if let Some(held) = table.held.get(&table.current(lease)) {
            held.updates
                .send_modify(|updates| drop(updates.reports.insert(round, report)));
        }
    }

    /// Handles an acknowledgement of the events up to `seq`, or of the result if `seq` is 0. Returns the message to
    /// send in reply, if any.
    fn acknowledge(&self, lease: LeaseId, seq: u64) -> Option<WorkerMsg> {
        let seq = (seq > 0).then_some(seq);
        let farewell = {
            let mut table = self.table.lock();
            let lease = table.current(lease);
            let (farewell, has_pending_messages) = self.outbox.change(|messages| {
                let farewell = messages.acknowledge(lease, seq);
                (farewell, messages.holds(lease))
            });

            if let Some(held) = table.held.get(&lease) {
                held.updates.send_modify(|updates| match seq {
                    Some(seq) => updates.acked_seq = updates.acked_seq.max(seq),
                    None => updates.result_acked = true,
                });
            } else if !has_pending_messages {
                table.forget_aliases(lease);
            }
            farewell
        };

        self.leave_if_done();
        farewell
    }

    fn void(&self, named: LeaseId) -> Vec<WorkerMsg> {
        let mut replies = {
            let mut table = self.table.lock();
            let lease = table.current(named);
            let unsent = self.outbox.change(|messages| messages.forget(lease));
            if let Some(held) = table.held.get_mut(&lease) {
                held.voided_as.push(named);
                held.updates.send_modify(|updates| updates.is_void = true);
                return unsent;
            }
            table.forget_aliases(lease);
            unsent
        };

        replies.push(WorkerMsg::Dropped { lease: named });
        self.leave_if_done();
        replies
    }

    fn adopt(&self, old: LeaseId, new: LeaseId) -> Vec<WorkerMsg> {
        let mut table = self.table.lock();
        let old = table.current(old);
        if old == new {
            return Vec::new();
        }

        let is_held = table.adopt(old, new);
        let has_messages = self.outbox.change(|messages| messages.adopt(old, new));
        if is_held || has_messages {
            self.counters.jobs_adopted.inc();
            tracing::info!(%old, %new, "job continues under another lease");
            return Vec::new();
        }

        table.forget_aliases(new);
        let returned = JobReturn::new("nothing of it is here any more".to_owned(), 0);
        vec![returned.nack(new)]
    }

    /// Subscribes to the updates of a lease, or returns `None` if the worker does not hold it.
    pub fn updates(&self, lease: LeaseId) -> Option<watch::Receiver<LeaseUpdates>> {
        let table = self.table.lock();
        let held = table.held.get(&table.current(lease));
        held.map(|held| held.updates.subscribe())
    }

    /// Waits until `lease` becomes invalid or the worker no longer holds it.
    pub async fn voided(&self, lease: LeaseId) {
        if let Some(mut updates) = self.updates(lease) {
            let _ = updates.wait_for(|updates| updates.is_void).await;
        }
    }

    /// Sends a job's event or result and waits until the coordinator has stored it. The message is resent after every
    /// reconnect. If a session awaits this function before its next model call, at most one call is ever paid for
    /// twice. `lease` may be one of the job's earlier leases.
    ///
    /// # Errors
    /// Fails if the lease is no longer valid.
    ///
    /// # Cancel safety
    /// The message is still sent if the future is dropped.
    pub async fn deliver(&self, lease: LeaseId, message: OutboxMessage) -> Result<(), VoidLease> {
        let seq = message.seq();
        let is_acked = |updates: &LeaseUpdates| match seq {
            Some(seq) => updates.acked_seq >= seq,
            None => updates.result_acked,
        };

        let mut updates = {
            let table = self.table.lock();
            let lease = table.current(lease);
            let held = table.held.get(&lease).ok_or(VoidLease)?;
            let updates = held.updates.subscribe();

            // If a message was sent twice, the coordinator acknowledges it and then invalidates the lease. The lease
            // may therefore be both acknowledged and void, so check for the acknowledgement first.
            if is_acked(&updates.borrow()) {
                return Ok(());
            }
            if updates.borrow().is_void {
                return Err(VoidLease);
            }

            self.outbox.put(lease, held.job, message);
            updates
        };

        let settled = updates.wait_for(|updates| updates.is_void || is_acked(updates));
        match settled.await {
            Ok(updates) if is_acked(&updates) => Ok(()),
            _ => Err(VoidLease),
        }
    }

    /// Reports that a job has left this worker's queue and started running.
    pub async fn started(&self, lease: LeaseId) {
        let (outgoing, lease) = {
            let table = self.table.lock();
            (table.outgoing.clone(), table.current(lease))
        };
        if let Some(outgoing) = outgoing {
            // If this send fails, the worker reports the job in its list of held jobs on the next connection.
            let _ = outgoing.send(WorkerMsg::Started { lease }).await;
        }
    }

    /// Releases the lease of a job that has ended, and offers the job's slot to the coordinator again.
    pub async fn release(&self, lease: LeaseId) {
        self.release_with(lease, None).await;
    }

    /// Returns a job to the coordinator and offers its slot again. If the worker is disconnected, the coordinator
    /// learns of the return from the worker's next list of held jobs, but does not learn how many calls may have been
    /// billed.
    pub async fn return_job(&self, lease: LeaseId, returned: JobReturn) {
        self.counters.jobs_given_back.inc();
        self.release_with(lease, Some(returned)).await;
    }

    async fn release_with(&self, lease: LeaseId, returned: Option<JobReturn>) {
        let (outgoing, messages) = {
            let mut table = self.table.lock();
            let lease = table.current(lease);
            let Some(held) = table.held.remove(&lease) else {
                return;
            };

            let mut messages = Vec::new();
            let mut has_pending_messages = false;
            if held.updates.borrow().is_void {
                self.counters.jobs_dropped.inc();
                messages.extend(self.outbox.change(|messages| messages.forget(lease)));
            } else {
                let farewell = returned.map(|returned| returned.nack(lease));
                has_pending_messages = self
                    .outbox
                    .change(|messages| messages.close(lease, farewell.as_ref()));
                if !has_pending_messages {
                    messages.extend(farewell);
                }
            }
            if !has_pending_messages {
                table.forget_aliases(lease);
            }

            for &lease in &held.voided_as {
                messages.push(WorkerMsg::Dropped { lease });
            }
            messages.extend(table.offer_again(&held, self.outbox.messages().is_full()));
            self.held_count.send_replace(table.held.len());
            (table.outgoing.clone(), messages)
        };

        // Wait for space in the queue, because a slot would stay empty if the message that offers it were lost. If the
        // connection is lost in the meantime, the next connection starts by listing the held jobs and offering all free
        // slots.
        if let Some(outgoing) = outgoing {
            for message in messages {
                let _ = outgoing.send(message).await;
            }
        }
        self.leave_if_done();
    }
}

//! Keeps a worker connected to the coordinator. This module connects, identifies the worker, reports its jobs,
//! transfers messages in both directions, sends pings, and reconnects whenever the connection is lost. It runs on a
//! dedicated thread and runtime, so that busy jobs cannot delay a ping.
//!
//! A connection has three phases. *Joining*: the coordinator has not accepted the worker yet. *Resending*: the worker
//! sends its unacknowledged messages, oldest first, before it reads any reply. *Open*: messages flow normally in both
//! directions.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use roundhouse_proto::CoordinatorId;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::link::{CoordMsg, Hello, JobGrant, PROGRESS_INTERVAL, WorkerMsg};
use roundhouse_proto::protocol::COORDINATOR_UPGRADE;
use roundhouse_proto::wire::TRAITS_MAX;
use roundhouse_proto::wire::v1;
use roundhouse_runtime::access::{CoordinatorAccess, refusal};
use roundhouse_runtime::backoff::{Backoff, random};
use roundhouse_runtime::rpc::link_client::LinkClient;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Interval, MissedTickBehavior};
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};
use tracing::Instrument;

use super::call_permits::CallTerms;
use super::notices::{ConnectionNotices, LinkEvent, cause};
use super::{Link, LinkState};
use crate::llm::CallOrder;
use crate::outbox::{OutboxOwner, OwnerMismatch};

/// The maximum size of a message from the coordinator. A resumed session comes with all its events and test reports,
/// each of which has at most the 8 KiB of a stored record.
const MESSAGE_BYTES_MAX: usize = 64 << 20;
/// The capacity of the outgoing message queue.
const OUTGOING_MAX: usize = 1_024;
/// The maximum number of messages sent when a connection opens, not counting those in the outbox. The worker sends one
/// message per endpoint, one per role, and one for its methods.
const OPENING_MAX: usize = 2 * TRAITS_MAX;
/// The ping interval that is used until the coordinator specifies one.
const INITIAL_PING_INTERVAL: Duration = Duration::from_secs(2);
/// The connection counts as lost after this many unanswered pings. This limit applies until the coordinator announces
/// the lease duration.
const INITIAL_MISSED_PINGS_MAX: u32 = 5;
/// The retry delay when the coordinator refuses a worker that it accepted earlier.
const REFUSED_PAUSE: Duration = Duration::from_secs(30);
/// How long to wait for the coordinator to receive a goodbye message.
const GOODBYE_TIMEOUT: Duration = Duration::from_secs(2);
/// The reconnect backoff. Jitter shortens each delay by a random amount.
const BACKOFF: Backoff = Backoff {
    first: Duration::from_millis(50),
    longest: Duration::from_secs(5),
};
/// The longest reconnect delay that a restarting coordinator may request.
const REQUESTED_PAUSE_MAX: Duration = Duration::from_secs(60);

/// How the worker reacts when the coordinator sends nothing for a full lease duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SilencePolicy {
    /// Treat the connection as lost.
    Ends,
    /// Keep waiting, because the coordinator must be either suspended or overloaded. It runs on the same host, so the
    /// kernel would have notified the worker if the coordinator had exited.
    IsBorne,
}

/// How to reach the coordinator.
pub struct ConnectOptions {
    /// The coordinator's address and this worker's credential.
    pub access: CoordinatorAccess,
    /// How to react to an unresponsive coordinator.
    pub silence: SilencePolicy,
    /// The coordinator that the outbox's messages are addressed to.
    pub owner: OutboxOwner,
}

/// Why a worker stops.
#[derive(Debug, thiserror::Error)]
pub enum LinkError {
    /// The credential, the certificate or the release was refused. Retrying with the same settings will not help.
    #[error("{why}")]
    Refused {
        /// The reason for the refusal, and a hint for the user.
        why: String,
    },
    /// The messages in the outbox are addressed to a different coordinator. None of them were sent.
    #[error(transparent)]
    OwnerMismatch(#[from] OwnerMismatch),
    /// The connection thread exited.
    #[error("the connection thread stopped; see the log above")]
    Thread,
}

/// How one connection ended.
enum ConnectionEnd {
    /// The connection was open and then lost.
    Lost,
    NeverOpen(Box<Status>),
    /// The coordinator is restarting and requested this delay before a reconnect.
    Restarting(Duration),
    /// The coordinator cannot accept the worker yet and requested this delay before a retry.
    TurnedAway(Duration),
    Left,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ConnectionPhase {
    Joining,
    Resending,
    Open,
}

/// The state of one connection.
struct LinkConnection<'a> {
    phase: ConnectionPhase,
    /// Replies to send ahead of the outbox's messages.
    replies: VecDeque<WorkerMsg>,
    /// This connection's hello message.
    hello: Hello,
    ping: Interval,
    ping_count: u64,
    /// The number of pings sent since the coordinator's last message. During the resending phase, the count also resets
    /// whenever the worker is able to send a message.
    missed_pings: u32,
    /// The connection ends once `missed_pings` exceeds this. `u32::MAX` means that silence never ends it.
    missed_pings_max: u32,
    grants: &'a mpsc::Sender<JobGrant>,
    notices: &'a mut ConnectionNotices,
    owner: &'a mut OutboxOwner,
}

impl LinkConnection<'_> {
    /// Records which coordinator the outbox's messages are for.
    fn record_owner(&mut self, coordinator: CoordinatorId, has_messages: bool) -> Result<(), OwnerMismatch> {
        let has_changed = self.owner.set(Some(coordinator), has_messages)?;
        if !has_changed {
            return Ok(());
        }

        // Write the owner file in the background, so that a slow disk cannot delay a ping. If the write fails, the next
        // worker process has to connect before it learns which coordinator owns the outbox.
        let owner = self.owner.clone();
        tokio::task::spawn_blocking(move || {
            if let Err(error) = owner.write() {
                tracing::warn!(%error, "cannot save which coordinator the stored messages are for");
            }
        });
        Ok(())
    }

    /// Adopts the coordinator's ping interval, and allows as many missed pings as fit in a lease.
    fn set_ping_interval(&mut self, ping_ms: u64, lease_ms: u64) {
        let ping_ms = ping_ms.max(100);
        self.ping = every(Duration::from_millis(ping_ms));

        if self.missed_pings_max != u32::MAX {
            let pings_per_lease = lease_ms.div_ceil(ping_ms).max(1);
            self.missed_pings_max = u32::try_from(pings_per_lease).unwrap_or(u32::MAX);
        }
    }
}

impl Link {
    /// Runs [`Self::run`] on a dedicated thread. Returns a receiver for the result.
    ///
    /// # Errors
    /// Fails if the operating system cannot start the thread.
    pub fn run_on_thread(
        self: &Arc<Self>,
        options: ConnectOptions,
        grants: mpsc::Sender<JobGrant>,
        notices: ConnectionNotices,
    ) -> io::Result<oneshot::Receiver<Result<(), LinkError>>> {
        let link = Arc::clone(self);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;

        let (result_in, result) = oneshot::channel();
        let span = tracing::error_span!("link", coordinator = %options.access, worker = %self.hello.worker);
        std::thread::Builder::new()
            .name("link".to_owned())
            .spawn(move || {
                let result = runtime.block_on(link.run(options, grants, notices).instrument(span));
                // If the receiver was dropped, the worker is exiting anyway.
                let _ = result_in.send(result);
            })?;
        Ok(result)
    }

    /// Connects, and reconnects whenever the connection is lost, until the worker leaves. Newly leased jobs are sent to
    /// the `grants` channel. If the coordinator refuses a worker that it had previously accepted, the worker keeps its
    /// jobs and retries, because the operator may replace the worker's credential or the coordinator.
    ///
    /// # Errors
    /// Fails if the coordinator refuses this worker.
    pub async fn run(
        &self,
        mut options: ConnectOptions,
        grants: mpsc::Sender<JobGrant>,
        mut notices: ConnectionNotices,
    ) -> Result<(), LinkError> {
        let mut failures = 0;
        let mut was_open = false;

        loop {
            let began = Instant::now();
            let ended = self.connect(&mut options, &grants, &mut notices).await?;

            if began.elapsed() > BACKOFF.longest {
                failures = 0;
            }
            failures += 1;

            let pause = BACKOFF.after(failures).mul_f64(random());
            let pause = match ended {
                ConnectionEnd::Left => return Ok(()),
                ConnectionEnd::Lost => {
                    was_open = true;
                    pause
                }
                ConnectionEnd::NeverOpen(status) => match refusal(&status) {
                    None => {
                        notices.report(LinkEvent::Unreachable(&cause(&status)));
                        pause
                    }
                    Some(why) if !was_open => return Err(LinkError::Refused { why }),
                    Some(_) if options.access.reload_credential() => pause,
                    Some(why) => {
                        notices.report(LinkEvent::Refused(&why));
                        REFUSED_PAUSE
                    }
                },
                ConnectionEnd::TurnedAway(requested) => requested_pause(requested, random()).max(pause),
                ConnectionEnd::Restarting(requested) => {
                    was_open = true;
                    requested_pause(requested, random())
                }
            };

            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                () = self.leaving() => return Ok(()),
            }
        }
    }

    async fn connect(
        &self,
        options: &mut ConnectOptions,
        grants: &mpsc::Sender<JobGrant>,
        notices: &mut ConnectionNotices,
    ) -> Result<ConnectionEnd, LinkError> {
        let (sender, receiver) = mpsc::channel(OUTGOING_MAX);
        let hello = self.hello();
        // Cannot fail: the queue is empty.
        let _ = sender.try_send(WorkerMsg::Hello(hello.clone()));
        let outgoing = ReceiverStream::new(receiver).map(v1::WorkerMsg::from);

        // Each connection uses a new channel, so that a hung request is dropped along with its channel.
        let mut client =
            LinkClient::new(options.access.channel()).max_decoding_message_size(MESSAGE_BYTES_MAX);
        let mut connecting = std::pin::pin!(client.link(outgoing));
        let answer_timeout = INITIAL_PING_INTERVAL * INITIAL_MISSED_PINGS_MAX;
        let incoming = tokio::select! {
            response = &mut connecting => match response {
                Ok(response) => response.into_inner(),
                Err(status) => return Ok(ConnectionEnd::NeverOpen(Box::new(status))),
            },
            () = self.leaving() => {
                // The coordinator may already have received the hello message, in which case it would keep waiting for
                // this worker unless it gets a goodbye message.
                if let Ok(Ok(response)) = tokio::time::timeout(GOODBYE_TIMEOUT, connecting).await {
                    self.send_goodbye(&sender, &mut response.into_inner()).await;
                }
                return Ok(ConnectionEnd::Left);
            }
            () = tokio::time::sleep(answer_timeout), if options.silence == SilencePolicy::Ends => {
                let why = Status::deadline_exceeded("it accepted the connection, but did not answer");
                return Ok(ConnectionEnd::NeverOpen(Box::new(why)));
            }
        };

        let missed_pings_max = match options.silence {
            SilencePolicy::Ends => INITIAL_MISSED_PINGS_MAX,
            SilencePolicy::IsBorne => u32::MAX,
        };
        let mut connection = LinkConnection {
            phase: ConnectionPhase::Joining,
            replies: VecDeque::new(),
            hello,
            ping: every(INITIAL_PING_INTERVAL),
            ping_count: 0,
            missed_pings: 0,
            missed_pings_max,
            grants,
            notices,
            owner: &mut options.owner,
        };
        let ended = self.exchange_messages(&mut connection, &sender, incoming).await;

        let was_open = connection.phase == ConnectionPhase::Open;
        self.table.lock().outgoing = None;
        if self.is_up() {
            self.state.send_replace(LinkState::Down(Instant::now()));
        }

        match ended? {
            ConnectionEnd::Lost if !was_open => {
                let why = Status::unavailable("it closed the connection before it accepted the worker");
                Ok(ConnectionEnd::NeverOpen(Box::new(why)))
            }
            ended @ (ConnectionEnd::Lost | ConnectionEnd::Restarting(_)) => {
                self.counters.links_lost.inc();
                notices.report(LinkEvent::Lost);
                Ok(ended)
            }
            ended @ (ConnectionEnd::NeverOpen(_) | ConnectionEnd::TurnedAway(_) | ConnectionEnd::Left) => {
                Ok(ended)
            }
        }
    }

    /// Sends and receives messages until the connection ends.
    async fn exchange_messages(
        &self,
        connection: &mut LinkConnection<'_>,
        sender: &mpsc::Sender<WorkerMsg>,
        mut incoming: Streaming<v1::CoordMsg>,
    ) -> Result<ConnectionEnd, LinkError> {
        let mut inventory = every(self.inventory_every);
        inventory.reset();
        let mut progress = every(PROGRESS_INTERVAL);
        let mut finishing = self.is_finishing();
        let mut outbox_changed = self.outbox.changed();

        loop {
            let is_open = connection.phase == ConnectionPhase::Open;
            let is_resending = connection.phase == ConnectionPhase::Resending;
            let has_next = self.has_outgoing(connection);

            tokio::select! {
                () = self.leaving() => {
                    self.table.lock().outgoing = None;
                    self.send_goodbye(sender, &mut incoming).await;
                    return Ok(ConnectionEnd::Left);
                }
                received = incoming.message(), if !is_resending => {
                    let Some(msg) = decode_incoming(received) else {
                        return Ok(ConnectionEnd::Lost);
                    };
                    connection.missed_pings = 0;
                    if let Some(ended) = self.receive(connection, msg).await? {
                        return Ok(ended);
                    }
                }
                permit = sender.reserve(), if has_next => {
                    let Ok(permit) = permit else { return Ok(ConnectionEnd::Lost) };
                    if is_resending {
                        connection.missed_pings = 0;
                    }
                    if let Some(msg) = self.take_outgoing(connection) {
                        permit.send(msg);
                    }
                }
                permits = sender.reserve_many(OPENING_MAX), if is_resending && !has_next => {
                    let Ok(permits) = permits else { return Ok(ConnectionEnd::Lost) };
                    self.open(connection, sender, permits);
                }
                _ = connection.ping.tick() => {
                    if connection.missed_pings > connection.missed_pings_max {
                        tracing::warn!("the coordinator does not answer; reconnecting");
                        return Ok(ConnectionEnd::Lost);
                    }
                    self.send_ping(connection, sender);
                }
                _ = progress.tick(), if is_open => self.calls.report_progress(),
                _ = inventory.tick(), if is_open => connection.replies.push_back(self.inventory()),
                // Tell the coordinator that the worker is finishing its last jobs. Otherwise the coordinator keeps
                // sending jobs that the worker has to hand back.
                _ = finishing.changed(), if is_open => connection.replies.push_back(self.inventory()),
                _ = outbox_changed.changed(), if is_open => self.offer_withheld(connection),
                // The next loop iteration sends the message.
                () = self.calls.changed(), if !has_next => {}
            }
        }
    }

    /// Whether there is a message that the connection may send in its current phase.
    fn has_outgoing(&self, connection: &LinkConnection<'_>) -> bool {
        if connection.phase == ConnectionPhase::Joining {
            return false;
        }

        !connection.replies.is_empty()
            || self.outbox.messages().has_next()
            || (connection.phase == ConnectionPhase::Open && self.calls.has_next())
    }

    /// Takes the next message to send. Replies come first, then the outbox, then the reports on calls.
    fn take_outgoing(&self, connection: &mut LinkConnection<'_>) -> Option<WorkerMsg> {
        if let Some(reply) = connection.replies.pop_front() {
            return Some(reply);
        }
        if let Some(msg) = self.outbox.messages().take_next() {
            return Some(msg);
        }

        match connection.phase {
            ConnectionPhase::Open => self.calls.take_next(),
            ConnectionPhase::Joining | ConnectionPhase::Resending => None,
        }
    }

    fn send_ping(&self, connection: &mut LinkConnection<'_>, sender: &mpsc::Sender<WorkerMsg>) {
        connection.missed_pings = connection.missed_pings.saturating_add(1);
        connection.ping_count += 1;

        // A full queue means that the connection is stuck. The connection is then closed once too many pings go
        // unanswered.
        let ping = WorkerMsg::Ping {
            seq: connection.ping_count,
        };
        if sender.try_send(ping).is_ok() {
            self.counters.pings.inc();
        }
    }

    /// Handles one message. Returns `Some` if the message ends the connection.
    async fn receive(
        &self,
        connection: &mut LinkConnection<'_>,
        msg: CoordMsg,
    ) -> Result<Option<ConnectionEnd>, LinkError> {
        match msg {
            CoordMsg::Welcome {
                epoch,
                lease_ms,
                ping_ms,
                coordinator,
            } => {
                let has_messages = !self.outbox.messages().is_empty();
                connection.record_owner(coordinator, has_messages)?;
                connection.set_ping_interval(ping_ms, lease_ms);
                self.begin_resending(connection, epoch);
            }
            CoordMsg::Reject { reason } => {
                let refused = Status::permission_denied(Diagnostic::new(reason).hint(COORDINATOR_UPGRADE));
                return Ok(Some(ConnectionEnd::NeverOpen(Box::new(refused))));
            }
            CoordMsg::Jobs(jobs) => {
                for grant in jobs {
                    self.accept(&grant);
                    if connection.grants.send(grant).await.is_err() {
                        return Ok(Some(ConnectionEnd::Left));
                    }
                }
            }
            CoordMsg::Drain { last } => {
                if last {
                    self.table.lock().is_drained = true;
                } else {
                    self.table.lock().is_draining = true;
                }
                self.leave_if_done();
            }
            CoordMsg::Undrain => {
                self.table.lock().is_drained = false;
                self.offer_withheld(connection);
            }
            CoordMsg::Restarting {
                retry_after_ms,
                reason,
            } => {
                let requested = Duration::from_millis(retry_after_ms);
                return Ok(Some(match reason {
                    None => ConnectionEnd::Restarting(requested),
                    Some(why) => {
                        connection.notices.report(LinkEvent::NotYetAccepted(&why));
                        ConnectionEnd::TurnedAway(requested)
                    }
                }));
            }
            CoordMsg::Sandboxes { n } => {
                self.share.send_replace(Some(n));
            }
            CoordMsg::Pong { active_endpoints, .. } => {
                self.calls.note_active(&active_endpoints);
                self.counters.pongs.inc();
            }
            CoordMsg::CallAllowed {
                call,
                after_ms,
                bounds_reasoning,
            } => {
                let terms = CallTerms {
                    after_ms,
                    bounds_reasoning,
                };
                self.calls.allow(call, terms);
            }
            CoordMsg::CallRefused { call } => self.calls.refuse(call),
            CoordMsg::Probe { call, wait_ms } => {
                let wait = Duration::from_millis(wait_ms);
                self.calls.order(call, CallOrder::Probe(wait));
            }
            CoordMsg::Abandon { call } => self.calls.order(call, CallOrder::Abandon),
            CoordMsg::Check { lease, question } => {
                connection.replies.extend(self.checks.push(lease, question));
            }
            CoordMsg::Ack { lease, seq } => connection.replies.extend(self.acknowledge(lease, seq)),
            CoordMsg::TestReport { lease, round, report } => self.add_report(lease, round, report),
            CoordMsg::Cancel { lease, .. } | CoordMsg::Forget { lease } => {
                connection.replies.extend(self.void(lease));
            }
            CoordMsg::Adopt { old, new } => connection.replies.extend(self.adopt(old, new)),
        }

        Ok(None)
    }

    /// Moves the connection to the resending phase once the coordinator has accepted the worker.
    fn begin_resending(&self, connection: &mut LinkConnection<'_>, epoch: u32) {
        // Reset the limit on concurrent programs, because the other workers that shared this host may have exited.
        self.share.send_if_modified(|share| share.take().is_some());

        let repeated = self.outbox.change(|messages| messages.begin_link(epoch));
        self.counters.messages_repeated.inc_by(repeated);

        connection.replies.push_back(self.inventory());
        connection.phase = ConnectionPhase::Resending;
    }

    fn offer_withheld(&self, connection: &mut LinkConnection<'_>) {
        let is_full = self.outbox.messages().is_full();
        connection
            .replies
            .extend(self.table.lock().offer_withheld(is_full));
    }

    /// Moves the connection to the open phase once all messages have been resent. Offers the free slots and lets jobs
    /// send messages.
    fn open<'a>(
        &self,
        connection: &mut LinkConnection<'_>,
        sender: &mpsc::Sender<WorkerMsg>,
        permits: impl Iterator<Item = mpsc::Permit<'a, WorkerMsg>>,
    ) {
        let mut table = self.table.lock();

        // Report the endpoints that were disabled after the hello message was built.
        let mut opening = Vec::new();
        for offer in &connection.hello.endpoints {
            if offer.unusable.is_none()
                && let Some(refusal) = table.unusable.get(&offer.name)
            {
                opening.push(WorkerMsg::EndpointUnusable {
                    endpoint: offer.name.clone(),
                    refusal: refusal.clone(),
                });
            }
        }

        if let Some(methods) = table.methods.clone()
            && methods != connection.hello.methods
        {
            opening.push(WorkerMsg::MethodsOffered { methods });
        }

        opening.extend(table.offer_all(&self.hello.slots, self.outbox.messages().is_full()));
        for (permit, msg) in permits.zip(opening) {
            permit.send(msg);
        }

        table.outgoing = Some(sender.clone());
        self.calls.begin_link(|lease| table.current(lease));
        drop(table);

        connection.phase = ConnectionPhase::Open;
        self.counters.links.inc();
        self.state.send_replace(LinkState::Up);
        connection.notices.report(LinkEvent::Joined(self.outbox.size()));
    }

    /// Flushes as many pending messages as possible, sends a goodbye, and waits for the coordinator to close the
    /// connection.
    async fn send_goodbye(&self, sender: &mpsc::Sender<WorkerMsg>, incoming: &mut Streaming<v1::CoordMsg>) {
        let goodbye = WorkerMsg::Goodbye {
            reason: "the worker is exiting".to_owned(),
        };
        let next = || self.outbox.messages().take_next();
        let closed = async {
            while let Some(msg) = next() {
                if sender.send(msg).await.is_err() {
                    return;
                }
            }
            if sender.send(goodbye).await.is_ok() {
                while let Ok(Some(msg)) = incoming.message().await {
                    if let Ok(CoordMsg::Ack { lease, seq }) = CoordMsg::try_from(msg) {
                        self.acknowledge(lease, seq);
                    }
                }
            }
        };

        let _ = tokio::time::timeout(GOODBYE_TIMEOUT, closed).await;
    }
}

/// Converts what the stream has yielded into a message. Returns `None` if the connection is of no further use.
fn decode_incoming(received: Result<Option<v1::CoordMsg>, Status>) -> Option<CoordMsg> {
    let msg = match received {
        Ok(msg) => msg?,
        Err(status) => {
            tracing::debug!(%status, "the connection failed");
            return None;
        }
    };

    CoordMsg::try_from(msg)
        .inspect_err(|error| tracing::warn!(%error, "invalid message from the coordinator"))
        .ok()
}

/// Returns the delay before reconnecting when the coordinator has requested one. Jitter can only lengthen the delay.
/// The amount of jitter is proportional to `random`, which is in 0.0..1.0.
fn requested_pause(requested: Duration, random: f64) -> Duration {
    let requested = requested.min(REQUESTED_PAUSE_MAX);
    requested + requested.min(BACKOFF.longest).mul_f64(random)
}

/// Creates an interval that does not catch up on missed ticks.
fn every(period: Duration) -> Interval {
    let mut interval = tokio::time::interval(period);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    interval
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requested_delay_is_capped_before_adding_jitter() {
        let pause = |seconds, random| requested_pause(Duration::from_secs(seconds), random).as_secs();
        assert_eq!([pause(2, 0.0), pause(2, 1.0), pause(10, 1.0)], [2, 4, 15]);
        assert_eq!([pause(0, 1.0), pause(9_999, 0.0), pause(9_999, 1.0)], [0, 60, 65]);
    }
}

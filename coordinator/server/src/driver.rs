//! The driver: the task that owns the core, which is the coordinator's state machine.
//!
//! The driver passes one event at a time to the core, and hands the resulting writes and commands to the committer.
//! Commands are executed in order, once the writes that they depend on are durable. Queries follow the same path, so
//! their results reflect only durable state. The driver itself makes no decisions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use roundhouse_core::record::StoreWrite;
use roundhouse_core::{
    Command, Coordinator, Effects, Event, EventTime, LinkId, ProgressEvent, RunFiles, WallTimestamp,
    link_blocked_by,
};
use roundhouse_proto::RunId;
use roundhouse_proto::link::{CoordMsg, WorkerMsg};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::watchers::RunWatchers;
use roundhouse_storage::failpoint;
use roundhouse_storage::store::Committer;

const LOG_TARGET: &str = "roundhouse_coordinator::server::driver";

/// The capacity of the driver's event queue. Senders wait when it is full.
const EVENTS_MAX: usize = 1_024;
/// The capacity of the queue for queries that read the core without waiting for durability.
const LOOKS_MAX: usize = 16;
/// The capacity of the queue in which the file writer reports finished files. A full queue blocks only the writer.
pub const WRITTEN_MAX: usize = 1_024;
/// The capacity of the queue of messages to one worker. The link is closed if the queue overflows. As long as the
/// worker keeps reading, no single commit releases enough messages to fill the queue.
pub const LINK_QUEUE_MAX: usize = 4_096;
/// The interval between the core's clock ticks.
const TICK: Duration = Duration::from_millis(500);
/// The maximum number of events to handle while a clock tick is overdue. This limit ensures that the core's clock
/// advances under any load. The limit equals the queue capacity, so that a worker is never considered unresponsive
/// while its message is still queued.
const BEFORE_TICK_MAX: usize = EVENTS_MAX;

/// The time source for the core.
#[derive(Clone, Debug)]
pub struct CoreClock {
    opened: Instant,
}

impl CoreClock {
    /// Creates a clock whose monotonic time starts at zero.
    pub fn start() -> Self {
        Self {
            opened: Instant::now(),
        }
    }

    /// Returns the current time.
    pub fn now(&self) -> EventTime {
        let monotonic_ms = u64::try_from(self.opened.elapsed().as_millis()).unwrap_or(u64::MAX);
        EventTime {
            monotonic_ms,
            wall: stamp(),
        }
    }
}

/// Returns the current wall-clock time, with the local UTC offset.
pub fn stamp() -> WallTimestamp {
    let now = jiff::ZonedDateTime::now();
    WallTimestamp {
        unix_us: now.timestamp().as_microsecond().max(0),
        offset_s: now.offset().seconds(),
    }
}

/// The open links (message streams) to workers. Clones share the same links.
#[derive(Clone, Debug, Default)]
pub struct WorkerLinks {
    table: Arc<Mutex<LinkTable>>,
}

#[derive(Debug, Default)]
struct LinkTable {
    last_id: u64,
    /// Set when the server is stopping, so that new links are closed immediately.
    is_closed: bool,
    open: BTreeMap<LinkId, OpenLink>,
}

#[derive(Debug)]
struct OpenLink {
    messages: mpsc::Sender<CoordMsg>,
    /// The number of pending messages that must reach the worker before it is sent another program to evaluate.
    awaited: isize,
    _closed: DropGuard,
}

impl WorkerLinks {
    /// Opens a link. The receiver yields the messages to send to the worker. The token is cancelled when the
    /// coordinator closes the link, so that reading from the worker stops too.
    pub fn open(&self) -> (LinkId, mpsc::Receiver<CoordMsg>, CancellationToken) {
        let (messages, receiver) = mpsc::channel(LINK_QUEUE_MAX);
        let closed = CancellationToken::new();

        let mut table = self.table.lock();
        table.last_id += 1;
        let link = LinkId(table.last_id);
        let open = OpenLink {
            messages,
            awaited: 0,
            _closed: closed.clone().drop_guard(),
        };
        if !table.is_closed {
            table.open.insert(link, open);
        }

        (link, receiver, closed)
    }

    /// Closes a link. Messages already in its queue are still sent.
    pub fn close(&self, link: LinkId) {
        self.table.lock().open.remove(&link);
    }

    /// Closes all links, including any that are opened later.
    pub fn close_all(&self) {
        let mut table = self.table.lock();
        table.is_closed = true;
        table.open.clear();
    }

    /// Sends a message to every worker whose queue is not full.
    pub fn broadcast(&self, msg: &CoordMsg) {
        for link in self.table.lock().open.values() {
            let _ = link.messages.try_send(msg.clone());
        }
    }

    fn count_awaited(&self, link: LinkId, change: isize) {
        if let Some(link) = self.table.lock().open.get_mut(&link) {
            link.awaited += change;
        }
    }

    /// Whether the next evaluation job for this link must wait until an earlier message has been sent.
    fn is_blocked(&self, link: LinkId) -> bool {
        self.table
            .lock()
            .open
            .get(&link)
            .is_some_and(|link| link.awaited > 0)
    }

    fn send(&self, link: LinkId, batch: Vec<CoordMsg>) {
        let messages = self
            .table
            .lock()
            .open
            .get(&link)
            .map(|link| link.messages.clone());
        let Some(messages) = messages else { return };

        let Ok(permits) = messages.try_reserve_many(batch.len()) else {
            tracing::warn!(target: LOG_TARGET, %link, "closing the connection of a worker that does not read");
            self.close(link);
            return;
        };

        for (permit, msg) in permits.zip(batch) {
            permit.send(msg);
        }
    }
}

/// An action that the committer releases once all earlier writes are durable.
pub enum DeferredAction {
    /// A command from the core.
    Command(Command),
    /// A callback that replies to a query. It runs on the committer's thread, so it must be fast.
    Reply(ReplyCallback),
}

/// A callback that sends the result of a query.
pub type ReplyCallback = Box<dyn FnOnce() + Send>;

/// Executes the core's commands once their writes are durable.
pub struct CommandExecutor {
    /// The open links.
    pub links: WorkerLinks,
    /// The file writer's queue. See [`roundhouse_results::writer::queue`].
    pub files: std::sync::mpsc::Sender<Box<RunFiles>>,
    /// Progress messages for the user of this process.
    pub progress: mpsc::Sender<Vec<(RunId, ProgressEvent)>>,
    /// Clients that watch a run.
    pub watchers: RunWatchers,
}

impl CommandExecutor {
    /// Executes commands and sends replies, preserving their order for each receiver. Messages to the same worker or
    /// user are batched, because waking the receiver for each message would dominate the cost.
    ///
    /// This runs on the committer's thread, so a slow terminal slows the committer.
    pub fn execute(&self, releases: Vec<DeferredAction>) {
        failpoint::reach("release");

        let mut batch = OutgoingBatch::default();
        for release in releases {
            match release {
                DeferredAction::Command(Command::Send { link, msg }) => {
                    batch.by_link.entry(link).or_default().push(msg);
                }
                DeferredAction::Command(Command::Notify { run, progress }) => {
                    self.watchers.send(run, &progress);
                    batch.progress.push((run, progress));
                }
                // The file writer runs until the process exits.
                DeferredAction::Command(Command::WriteFiles(files)) => drop(self.files.send(files)),
                DeferredAction::Command(Command::Close { link }) => {
                    self.flush(&mut batch);
                    self.links.close(link);
                }
                DeferredAction::Command(Command::ForgetRun { run }) => {
                    self.flush(&mut batch);
                    self.watchers.forget(run);
                }
                DeferredAction::Reply(reply) => {
                    self.flush(&mut batch);
                    reply();
                }
            }
        }
        self.flush(&mut batch);
    }

    fn flush(&self, batch: &mut OutgoingBatch) {
        let OutgoingBatch { by_link, progress } = std::mem::take(batch);
        for (link, messages) in by_link {
            self.links.send(link, messages);
        }
        if !progress.is_empty() {
            // The receiver lives until the process exits.
            let _ = self.progress.blocking_send(progress);
        }
    }
}

/// A batch of outgoing messages, in the order in which they must be sent.
#[derive(Default)]
struct OutgoingBatch {
    by_link: BTreeMap<LinkId, Vec<CoordMsg>>,
    progress: Vec<(RunId, ProgressEvent)>,
}

enum DriverRequest {
    Event(Box<Event>),
    Query(CoreQuery),
}

/// A closure that reads the core and returns a callback that sends the result.
type CoreQuery = Box<dyn FnOnce(&Coordinator, EventTime) -> ReplyCallback + Send>;

/// A closure that reads the core and sends the result immediately.
type ImmediateQuery = Box<dyn FnOnce(&Coordinator, EventTime) + Send>;

/// Sends events and queries to the driver.
#[derive(Clone)]
pub struct DriverHandle {
    requests: mpsc::Sender<DriverRequest>,
    looks: mpsc::Sender<ImmediateQuery>,
    changes: Arc<Notify>,
    /// Set if the core may lack the samples of finished runs.
    pub(super) loader: Option<Arc<super::samples::SampleLoader>>,
}

impl DriverHandle {
    /// Sends an event, waiting while the queue is full. Returns `false` if the driver has stopped.
    ///
    /// # Cancel safety
    /// If the future is dropped before it completes, the event is not sent.
    pub async fn send(&self, event: Event) -> bool {
        let event = DriverRequest::Event(Box::new(event));
        self.requests.send(event).await.is_ok()
    }

    /// Waits until the core has handled an event since the previous call. Only one task may use this.
    ///
    /// # Cancel safety
    /// This method is cancel safe: no event is missed.
    pub async fn changed(&self) {
        self.changes.notified().await;
    }

    /// Waits for room in the queue, and returns a function that sends one event without waiting. Returns `None` if the
    /// driver has stopped.
    pub(crate) async fn reserve(&self) -> Option<impl FnOnce(Event)> {
        let permit = self.requests.reserve().await.ok()?;
        Some(move |event| permit.send(DriverRequest::Event(Box::new(event))))
    }

    /// Runs `query` against the core, and returns the result once the state that the query read is durable. The query
    /// sees all events that the same task sent earlier. Returns `None` if the driver has stopped. If the store is
    /// failing, waits until it recovers.
    ///
    /// # Cancel safety
    /// This method is cancel safe, because it changes nothing.
    pub async fn query<T: Send + 'static>(
        &self,
        query: impl FnOnce(&Coordinator, EventTime) -> T + Send + 'static,
    ) -> Option<T> {
        self.query_then(query, |result| result).await
    }

    /// Like [`Self::query`], but also calls `then` with the result, after all earlier commands are executed and before
    /// any later ones. `then` runs on the committer's thread, so it must be fast.
    ///
    /// # Cancel safety
    /// If the future is dropped, `then` may or may not be called.
    pub async fn query_then<S: Send + 'static, T: Send + 'static>(
        &self,
        query: impl FnOnce(&Coordinator, EventTime) -> S + Send + 'static,
        then: impl FnOnce(S) -> T + Send + 'static,
    ) -> Option<T> {
        let (result_in, result) = oneshot::channel();
        let query: CoreQuery = Box::new(move |core, now| {
            let state = query(core, now);
            // The caller may have dropped the receiver.
            Box::new(move || drop(result_in.send(then(state))))
        });

        self.requests.send(DriverRequest::Query(query)).await.ok()?;
        result.await.ok()
    }

    /// Runs `query` against the core's current state without waiting for durability, so it works even while the store
    /// is failing. Returns `None` if the driver has stopped.
    pub async fn look<T: Send + 'static>(
        &self,
        query: impl FnOnce(&Coordinator, EventTime) -> T + Send + 'static,
    ) -> Option<T> {
        let (result_in, result) = oneshot::channel();
        // The caller may have dropped the receiver.
        let look: ImmediateQuery = Box::new(move |core, now| drop(result_in.send(query(core, now))));
        self.looks.send(look).await.ok()?;
        result.await.ok()
    }
}

/// The driver's channels. They are created up front, so that the file writer can start before the driver.
pub struct DriverChannels {
    /// The sender used by links and client requests.
    pub events: DriverHandle,
    /// The sender used by the file writer.
    pub written: mpsc::Sender<Event>,
    requests_out: mpsc::Receiver<DriverRequest>,
    looks_out: mpsc::Receiver<ImmediateQuery>,
    written_out: mpsc::Receiver<Event>,
}

impl Default for DriverChannels {
    fn default() -> Self {
        let (requests, requests_out) = mpsc::channel(EVENTS_MAX);
        let (looks, looks_out) = mpsc::channel(LOOKS_MAX);
        let (written, written_out) = mpsc::channel(WRITTEN_MAX);

        Self {
            events: DriverHandle {
                requests,
                looks,
                changes: Arc::default(),
                loader: None,
            },
            written,
            requests_out,
            looks_out,
            written_out,
        }
    }
}

/// The task that owns the core.
pub struct CoreDriver {
    /// Whether the leases of evaluations that fill free slots are stored with the next batch, which saves them a commit
    /// of their own. Set it only if workers exit with this process, so that a restart has no use for their leases.
    pub defers_leases: bool,
    /// The deferred writes. The workers' slots limit their number.
    deferred: Vec<StoreWrite>,
    core: Coordinator,
    clock: CoreClock,
    committer: Committer<DeferredAction>,
    links: WorkerLinks,
    requests: mpsc::Receiver<DriverRequest>,
    looks: mpsc::Receiver<ImmediateQuery>,
    written: mpsc::Receiver<Event>,
    changes: Arc<Notify>,
}

impl CoreDriver {
    /// Creates a driver for a newly started core.
    pub async fn new(
        core: Coordinator,
        startup_effects: Effects,
        clock: CoreClock,
        committer: Committer<DeferredAction>,
        links: WorkerLinks,
        channels: DriverChannels,
    ) -> (Self, DriverHandle) {
        let mut driver = Self {
            defers_leases: false,
            deferred: Vec::new(),
            core,
            clock,
            committer,
            links,
            requests: channels.requests_out,
            looks: channels.looks_out,
            written: channels.written_out,
            changes: Arc::clone(&channels.events.changes),
        };

        let releases = driver.releases(startup_effects.commands);
        let is_up = driver.submit(startup_effects.writes, releases).await;
        assert!(is_up, "a new committer takes a batch");
        (driver, channels.events)
    }

    /// Runs until `stop` is cancelled. Cancellation works even while the store is failing. Returns whether all handled
    /// events are durable, apart from deferred leases. Events still in the queue are dropped, which is safe because none
    /// of them was acknowledged.
    pub async fn run(mut self, stop: CancellationToken) -> bool {
        let mut tick = ClockTick {
            due: tokio::time::Instant::now(),
            preceded_by: 0,
        };

        loop {
            let request = tokio::select! {
                biased;
                () = stop.cancelled() => break,
                event = self.written.recv() => match event {
                    Some(event) => DriverRequest::Event(Box::new(event)),
                    None => {
                        // The file writer panicked, and the panic was already printed. No run can finish without the
                        // writer.
                        tracing::error!(target: LOG_TARGET, "the thread that writes the run directory ended");
                        break;
                    }
                },
                () = std::future::ready(()), if tick.preceded_by >= BEFORE_TICK_MAX => tick.restart(),
                request = self.requests.recv() => match request {
                    Some(request) => {
                        if tokio::time::Instant::now() >= tick.due {
                            tick.preceded_by += 1;
                        }
                        request
                    }
                    None => break,
                },
                Some(look) = self.looks.recv() => {
                    look(&self.core, self.clock.now());
                    continue;
                }
                () = tokio::time::sleep_until(tick.due) => tick.restart(),
            };

            let (writes, releases) = self.handle(request);
            let is_up = tokio::select! {
                is_up = self.submit(writes, releases) => is_up,
                () = stop.cancelled() => false,
            };
            if !is_up {
                break;
            }
        }

        // Unblock any senders that are waiting on the queues.
        drop((self.requests, self.written));
        // Closing the committer blocks until its thread exits, so do not do it on the async runtime.
        match tokio::task::spawn_blocking(move || self.committer.close()).await {
            Ok(Ok(())) => true,
            Ok(Err(unstored)) => {
                tracing::warn!(target: LOG_TARGET, %unstored, "the last events are not stored");
                false
            }
            Err(error) => {
                tracing::error!(target: LOG_TARGET, %error, "the committer panicked");
                false
            }
        }
    }

    fn handle(&mut self, request: DriverRequest) -> (Vec<StoreWrite>, Vec<DeferredAction>) {
        let now = self.clock.now();
        match request {
            DriverRequest::Event(event) => {
                let effects = self.handle_event(now, *event);
                (effects.writes, self.releases(effects.commands))
            }
            DriverRequest::Query(query) => {
                let reply = query(&self.core, now);
                (Vec::new(), vec![DeferredAction::Reply(reply)])
            }
        }
    }

    /// Passes an event to the core, and returns the effects that must go to the committer now.
    fn handle_event(&mut self, now: EventTime, event: Event) -> Effects {
        let is_offer = matches!(
            event,
            Event::Received {
                msg: WorkerMsg::Credit { .. },
                ..
            }
        );
        let repairs_before = self.core.repairs();

        let mut effects = Effects::default();
        self.core.handle(now, event, &mut effects);
        self.changes.notify_one();

        let repairs = self.core.repairs() - repairs_before;
        if repairs > 0 {
            tracing::error!(
                target: LOG_TARGET,
                repairs,
                "repaired an inconsistency in the coordinator's state; please report this bug"
            );
        }

        // Sends programs to evaluation workers without waiting for a commit, so that sandboxes do not sit idle.
        for (link, msg) in effects.take_without_durability(|link| self.links.is_blocked(link)) {
            self.links.send(link, vec![msg]);
        }

        if self.defers_leases && is_offer && effects.commands.is_empty() {
            self.deferred.append(&mut effects.writes);
        }
        effects
    }

    /// Converts commands into actions for the committer to release. If a message must reach a worker before that
    /// worker's next evaluation job, it is counted in `awaited` until it is sent.
    fn releases(&self, commands: Vec<Command>) -> Vec<DeferredAction> {
        let mut releases = Vec::with_capacity(commands.len());
        for command in commands {
            let link = link_blocked_by(&command);
            releases.push(DeferredAction::Command(command));

            let Some(link) = link else { continue };
            self.links.count_awaited(link, 1);
            let links = self.links.clone();
            releases.push(DeferredAction::Reply(Box::new(move || {
                links.count_awaited(link, -1);
            })));
        }
        releases
    }

    /// Submits a batch to the committer. Returns `false` if the committer has stopped.
    async fn submit(&mut self, mut writes: Vec<StoreWrite>, releases: Vec<DeferredAction>) -> bool {
        if writes.is_empty() && releases.is_empty() {
            return true;
        }

        writes.splice(..0, self.deferred.drain(..));
        let mut room = std::pin::pin!(self.committer.room());
        loop {
            tokio::select! {
                room = &mut room => {
                    let Ok(room) = room else { return false };
                    room.submit(writes, releases);
                    return true;
                }
                // Keep serving the queries that bypass the committer, because its queue stays full while the store is
                // failing.
                Some(look) = self.looks.recv() => look(&self.core, self.clock.now()),
            }
        }
    }
}

/// The core's next clock tick.
struct ClockTick {
    due: tokio::time::Instant,
    /// The number of requests handled since the tick became due.
    preceded_by: usize,
}

impl ClockTick {
    fn restart(&mut self) -> DriverRequest {
        self.due = tokio::time::Instant::now() + TICK;
        self.preceded_by = 0;
        DriverRequest::Event(Box::new(Event::Ticked))
    }
}

#[cfg(test)]
mod tests;

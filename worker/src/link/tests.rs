//! Tests of the link against a mock coordinator, over a Unix socket.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

mod lasting;
mod leaving;

use std::path::{Path, PathBuf};
use std::time::Instant;

use bytes::Bytes;
use roundhouse_proto::link::{CoordMsg, JobResult, RunningLease};
use roundhouse_proto::wire::v1;
use roundhouse_proto::work::Priority;
use roundhouse_proto::{
    CaseRules, Comparator, Digest, EvaluateWork, FailureClass, JobId, JobKind, KeyRefusalCause, Language,
    Limits, Role, RunId, TaskType, Work, WorkerId,
};
use roundhouse_runtime::CoordinatorAddress;
use roundhouse_runtime::access::CoordinatorAccess;
use roundhouse_runtime::rpc::link_server::{Link as LinkService, LinkServer};
use tokio::net::UnixListener;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinHandle;
use tokio_stream::wrappers::{ReceiverStream, UnixListenerStream};
use tonic::{Request, Response, Status, Streaming};
use uuid::Uuid;

use super::*;
use crate::link::notices::{ConnectionNotices, StderrSharing};
use crate::outbox::{OutboxLimits, OutboxOwner};

/// How long a test waits for an expected event.
const PATIENCE: Duration = roundhouse_tests::WAIT_MAX;

/// The coordinator's side of one connection.
struct MockConnection {
    incoming: Streaming<v1::WorkerMsg>,
    outgoing: mpsc::Sender<Result<v1::CoordMsg, Status>>,
}

struct Service {
    links: mpsc::Sender<MockConnection>,
    /// Limits how many connections the mock responds to.
    gate: Arc<Semaphore>,
}

#[tonic::async_trait]
impl LinkService for Service {
    type LinkStream = ReceiverStream<Result<v1::CoordMsg, Status>>;

    async fn link(
        &self,
        request: Request<Streaming<v1::WorkerMsg>>,
    ) -> Result<Response<Self::LinkStream>, Status> {
        let (outgoing, messages) = mpsc::channel(64);
        let incoming = request.into_inner();
        let side = MockConnection { incoming, outgoing };
        assert!(self.links.send(side).await.is_ok(), "the test accepts every link");
        self.gate.acquire().await.unwrap().forget();
        Ok(Response::new(ReceiverStream::new(messages)))
    }
}

/// The first messages that a worker sends after the welcome message.
#[derive(Debug, PartialEq)]
struct JoinMessages {
    running: Vec<LeaseId>,
    spooled: Vec<LeaseId>,
    resent: Vec<WorkerMsg>,
    offered_slots: u32,
}

impl MockConnection {
    async fn send(&self, msg: CoordMsg) {
        self.outgoing.send(Ok(msg.into())).await.unwrap();
    }

    /// Returns the next message other than a ping, or `None` when the connection ends.
    async fn receive(&mut self) -> Option<WorkerMsg> {
        loop {
            let msg = tokio::time::timeout(PATIENCE, self.incoming.message());
            let msg = msg.await.expect("the worker sends a message").ok().flatten()?;
            match WorkerMsg::try_from(msg).unwrap() {
                WorkerMsg::Ping { .. } => {}
                msg => return Some(msg),
            }
        }
    }

    async fn send_welcome(&self, epoch: u32) {
        self.send_welcome_with_ping(epoch, 2_000).await;
    }

    async fn send_welcome_with_ping(&self, epoch: u32, ping_ms: u64) {
        let lease_ms = 5 * ping_ms;
        self.send(CoordMsg::Welcome {
            epoch,
            lease_ms,
            ping_ms,
            coordinator: roundhouse_proto::CoordinatorId::PLACEHOLDER,
        })
        .await;
    }

    /// Accepts the worker. Returns its inventory, the resent messages, and the number of offered slots.
    async fn welcome_by(&mut self, epoch: u32) -> JoinMessages {
        assert!(matches!(self.receive().await, Some(WorkerMsg::Hello(_))));
        self.send_welcome(epoch).await;
        let Some(WorkerMsg::Inventory { running, spooled, .. }) = self.receive().await else {
            panic!("the inventory comes second");
        };
        let leases = |leases: Vec<RunningLease>| leases.into_iter().map(|held| held.lease).collect();
        let mut resent = Vec::new();
        loop {
            match self.receive().await.unwrap() {
                WorkerMsg::Credit { n, .. } => {
                    return JoinMessages {
                        running: leases(running),
                        spooled: leases(spooled),
                        resent,
                        offered_slots: n,
                    };
                }
                msg => resent.push(msg),
            }
        }
    }

    /// Accepts the worker in epoch 1. Returns its held jobs and the number of offered slots.
    async fn welcome(&mut self) -> (Vec<LeaseId>, u32) {
        let JoinMessages {
            running,
            offered_slots: room,
            ..
        } = self.welcome_by(1).await;
        (running, room)
    }
}

/// A worker with two evaluation slots, and its mock coordinator.
struct LinkFixture {
    link: Arc<Link>,
    grants: mpsc::Receiver<JobGrant>,
    running_link: JoinHandle<Result<(), LinkError>>,
    links: mpsc::Receiver<MockConnection>,
    dir: tempfile::TempDir,
}

fn options(socket: PathBuf) -> ConnectOptions {
    let owner = OutboxOwner::read(socket.parent().unwrap(), "here").unwrap();
    ConnectOptions {
        owner,
        access: CoordinatorAccess::to(CoordinatorAddress::Unix(socket)),
        silence: SilencePolicy::IsBorne,
    }
}

const SLOTS: u32 = 2;
const CAPACITY: u32 = SLOTS + PREFETCH;

fn serve(socket: &Path, links: mpsc::Sender<MockConnection>, gate: Arc<Semaphore>) {
    let listener = UnixListener::bind(socket).unwrap();
    let service = LinkServer::new(Service { links, gate });
    let server = tonic::transport::Server::builder().add_service(service);
    tokio::spawn(server.serve_with_incoming(UnixListenerStream::new(listener)));
}

fn offer(unusable: Option<&str>) -> EndpointOffer {
    EndpointOffer {
        name: "far".to_owned(),
        unusable: unusable.map(|reason| KeyRefusal::new(KeyRefusalCause::Key, reason)),
        server: None,
        command: None,
        checkpoint: None,
        has_key: false,
    }
}

fn notices() -> ConnectionNotices {
    ConnectionNotices::new(
        StderrSharing::Shared,
        "test".to_owned(),
        "test".to_owned(),
        Instant::now(),
    )
}

fn hello() -> Hello {
    Hello {
        build: "test".to_owned(),
        worker: WorkerId(Uuid::from_u128(7)),
        name: "test".to_owned(),
        slots: BTreeMap::from([(Role::Eval, SLOTS)]),
        languages: Vec::new(),
        isolation: None,
        cores: 1,
        boot_id: "boot".to_owned(),
        cpu_limits: Default::default(),
        labels: BTreeMap::new(),
        endpoints: vec![offer(None)],
        time_limit_ms: None,
        test_sets: Vec::new(),
        process: roundhouse_proto::ProcessId(uuid::Uuid::nil()),
        session_languages: Vec::new(),
        allows_method_arguments: false,
        libraries: None,
        allows_loopback: false,
        methods: Vec::new(),
    }
}

fn bench() -> LinkFixture {
    bench_with(INVENTORY_EVERY, OutboxLimits::with_capacity(1 << 20))
}

fn bench_with(inventory_every: Duration, limits: OutboxLimits) -> LinkFixture {
    let gate = Arc::new(Semaphore::new(Semaphore::MAX_PERMITS));
    gated_bench(tempfile::tempdir().unwrap(), gate, inventory_every, limits)
}

/// Starts a worker with its outbox in `dir`, loading any messages already stored there.
fn gated_bench(
    dir: tempfile::TempDir,
    gate: Arc<Semaphore>,
    inventory_every: Duration,
    limits: OutboxLimits,
) -> LinkFixture {
    let socket = dir.path().join(format!("s{}", Uuid::new_v4().as_fields().0));
    let (links_in, links) = mpsc::channel(8);
    serve(&socket, links_in, gate);
    let outbox = Outbox::open(dir.path().to_owned(), limits).unwrap();
    let link = Link::new(hello(), |_| (), inventory_every, Arc::new(outbox));
    let (grants_in, grants) = mpsc::channel(64);
    let running_link = tokio::spawn({
        let link = Arc::clone(&link);
        async move { link.run(options(socket), grants_in, notices()).await }
    });
    LinkFixture {
        link,
        grants,
        running_link,
        links,
        dir,
    }
}

impl LinkFixture {
    async fn next_link(&mut self) -> MockConnection {
        let side = tokio::time::timeout(PATIENCE, self.links.recv()).await;
        side.expect("the worker joins").unwrap()
    }

    /// Leases jobs to the worker and waits until it has received them.
    async fn grant(&mut self, side: &MockConnection, seqs: std::ops::Range<u64>) {
        let jobs: Vec<_> = seqs.clone().map(grant).collect();
        side.send(CoordMsg::Jobs(jobs)).await;
        for seq in seqs {
            assert_eq!(
                self.grants.recv().await.map(|grant| grant.lease),
                Some(lease(seq))
            );
        }
    }

    fn deliver(&self, seq: u64) -> JoinHandle<Result<(), VoidLease>> {
        let link = Arc::clone(&self.link);
        tokio::spawn(async move { link.deliver(lease(seq), result(seq).into()).await })
    }
}

fn lease(seq: u64) -> LeaseId {
    LeaseId { epoch: 1, seq }
}

fn job(seq: u64) -> JobId {
    JobId {
        run: RunId(Uuid::from_u128(1)),
        problem: u32::try_from(seq).unwrap(),
        kind: JobKind::Evaluate,
    }
}

fn grant(seq: u64) -> JobGrant {
    JobGrant {
        job: job(seq),
        lease: lease(seq),
        attempt: 1,
        priority: Priority::NORMAL,
        run_priority: 0,
        work: Work::Evaluate(EvaluateWork {
            execution: roundhouse_proto::Execution::default(),
            program: Payload::Inline(Bytes::from_static(b"print(1)")),
            language: Language::Python3,
            tests: Digest::compute(b"tests"),
            limits: Limits::default(),
            comparator: Comparator::CodeContests,
            case_rules: CaseRules {
                timeouts_max: 3,
                ..CaseRules::default()
            },
            statement_rule: None,
            output_chars: 100,
            full_output: false,
            task: TaskType::Stdio,
            usual_packages: Vec::new(),
        }),
    }
}

fn result(seq: u64) -> WorkerMsg {
    let failure = Failure::new(FailureClass::Job, "no");
    WorkerMsg::Result {
        job: job(seq),
        lease: lease(seq),
        result: JobResult::Failed {
            failure,
            unaccounted: 0,
        },
    }
}

#[tokio::test]
async fn unacknowledged_result_is_resent_after_reconnect() {
    let mut bench = bench();
    let mut first = bench.next_link().await;
    assert_eq!(first.welcome().await, (vec![], CAPACITY));
    bench.grant(&first, 1..2).await;
    let delivered = bench.deliver(1);
    assert_eq!(first.receive().await, Some(result(1)));
    drop(first);

    let mut second = bench.next_link().await;
    let expected = JoinMessages {
        running: vec![lease(1)],
        spooled: vec![lease(1)],
        resent: vec![result(1)],
        offered_slots: CAPACITY - 1,
    };
    assert_eq!(second.welcome_by(1).await, expected);
    second
        .send(CoordMsg::Ack {
            lease: lease(1),
            seq: 0,
        })
        .await;
    assert_eq!(delivered.await.unwrap(), Ok(()));
}

#[tokio::test]
async fn delivery_succeeds_if_lease_ends_after_ack() {
    let mut bench = bench();
    let mut side = bench.next_link().await;
    side.welcome().await;
    bench.grant(&side, 1..2).await;
    let updates = bench.link.updates(lease(1)).unwrap();
    // Both messages arrive before the job checks its updates.
    side.send(CoordMsg::Ack {
        lease: lease(1),
        seq: 0,
    })
    .await;
    side.send(CoordMsg::Forget { lease: lease(1) }).await;
    let mut seen = updates.clone();
    seen.wait_for(|updates| updates.is_void && updates.result_acked)
        .await
        .unwrap();
    assert_eq!(bench.deliver(1).await.unwrap(), Ok(()));
}

#[tokio::test]
async fn lease_becomes_invalid_when_coordinator_forgets_it() {
    let mut bench = bench();
    let mut first = bench.next_link().await;
    first.welcome().await;
    bench.grant(&first, 1..3).await;
    let delivered = bench.deliver(1);
    drop(first);

    let mut second = bench.next_link().await;
    assert_eq!(second.welcome().await, (vec![lease(1), lease(2)], CAPACITY - 2));
    second.send(CoordMsg::Forget { lease: lease(9) }).await;
    assert_eq!(
        second.receive().await,
        Some(WorkerMsg::Dropped { lease: lease(9) })
    );
    second.send(CoordMsg::Forget { lease: lease(1) }).await;
    assert_eq!(delivered.await.unwrap(), Err(VoidLease));
    tokio::time::timeout(PATIENCE, bench.link.voided(lease(1)))
        .await
        .unwrap();
    assert_eq!(bench.deliver(9).await.unwrap(), Err(VoidLease));
}

#[tokio::test]
async fn early_or_repeated_test_reports_are_kept() {
    let mut bench = bench();
    let mut side = bench.next_link().await;
    side.welcome().await;
    bench.grant(&side, 1..2).await;
    let report = || CoordMsg::TestReport {
        lease: lease(1),
        round: 3,
        report: Ok(Payload::Inline(Bytes::from_static(b"report"))),
    };
    side.send(report()).await;
    side.send(report()).await;
    side.send(CoordMsg::Ack {
        lease: lease(1),
        seq: 1,
    })
    .await;
    let mut updates = bench.link.updates(lease(1)).unwrap();
    let updates = updates.wait_for(|updates| updates.acked_seq == 1).await.unwrap();
    let expected = Ok(Payload::Inline(Bytes::from_static(b"report")));
    assert_eq!(updates.reports, BTreeMap::from([(3, expected)]));
}

#[tokio::test]
async fn releasing_excess_jobs_frees_no_slots() {
    let mut bench = bench();
    let mut first = bench.next_link().await;
    assert_eq!(first.welcome().await, (vec![], CAPACITY));
    // Lease two more jobs than there are slots, as can happen with urgent jobs.
    let held = u64::from(CAPACITY) + 2;
    bench.grant(&first, 1..held + 1).await;
    bench.link.release(lease(1)).await;
    let credit = WorkerMsg::Credit {
        role: Role::Eval,
        n: 1,
    };
    assert_eq!(first.receive().await, Some(credit.clone()));
    drop(first);

    let mut second = bench.next_link().await;
    assert!(matches!(second.receive().await, Some(WorkerMsg::Hello(_))));
    second.send_welcome(1).await;
    let Some(WorkerMsg::Inventory { running, .. }) = second.receive().await else {
        panic!("the inventory comes second");
    };
    assert_eq!(running.len() as u64, held - 1);
    // The worker still has one more job than it has slots, so the first release frees no slot. Each later release frees
    // one.
    for seq in 2..5 {
        bench.link.release(lease(seq)).await;
    }
    bench.link.leave();
    assert_eq!(second.receive().await, Some(credit.clone()));
    assert_eq!(second.receive().await, Some(credit));
    assert!(matches!(second.receive().await, Some(WorkerMsg::Goodbye { .. })));
}

fn unusable() -> WorkerMsg {
    WorkerMsg::EndpointUnusable {
        endpoint: "far".to_owned(),
        refusal: KeyRefusal::new(KeyRefusalCause::Key, "401"),
    }
}

fn nack(seq: u64) -> WorkerMsg {
    WorkerMsg::Nack {
        lease: lease(seq),
        reason: "401".to_owned(),
        unaccounted: 2,
        is_outage: false,
        edited_file: None,
        small_context: None,
        needed_api: None,
    }
}

#[tokio::test]
async fn disabled_endpoint_is_reported_before_returning_job() {
    let mut bench = bench();
    let mut side = bench.next_link().await;
    side.welcome().await;
    bench.grant(&side, 1..2).await;
    bench
        .link
        .disable_endpoint("far", &KeyRefusal::new(KeyRefusalCause::Key, "401"))
        .await;
    bench
        .link
        .return_job(lease(1), JobReturn::new("401".to_owned(), 2))
        .await;
    assert_eq!(side.receive().await, Some(unusable()));
    assert_eq!(side.receive().await, Some(nack(1)));
    let credit = WorkerMsg::Credit {
        role: Role::Eval,
        n: 1,
    };
    assert_eq!(side.receive().await, Some(credit));
}

#[tokio::test]
async fn disabled_endpoint_is_reported_first_after_reconnect() {
    let mut bench = bench();
    let mut first = bench.next_link().await;
    first.welcome().await;
    bench.grant(&first, 1..2).await;
    drop(first);
    let mut second = bench.next_link().await;
    let Some(WorkerMsg::Hello(hello)) = second.receive().await else {
        panic!("hello comes first");
    };
    assert_eq!(hello.endpoints, [offer(None)]);
    // Disable the endpoint after the hello message is sent, but before the welcome message opens the connection.
    bench
        .link
        .disable_endpoint("far", &KeyRefusal::new(KeyRefusalCause::Key, "401"))
        .await;
    bench
        .link
        .return_job(lease(1), JobReturn::new("401".to_owned(), 2))
        .await;
    second.send_welcome(1).await;
    let nothing = WorkerMsg::Inventory {
        running: Vec::new(),
        spooled: Vec::new(),
        is_leaving: false,
    };
    assert_eq!(second.receive().await, Some(nothing));
    assert_eq!(second.receive().await, Some(unusable()));
    assert!(matches!(
        second.receive().await,
        Some(WorkerMsg::Credit { n: CAPACITY, .. })
    ));
    drop(second);

    let mut third = bench.next_link().await;
    let Some(WorkerMsg::Hello(hello)) = third.receive().await else {
        panic!("hello comes first");
    };
    assert_eq!(hello.endpoints, [offer(Some("401"))]);
}

#[tokio::test]
async fn latest_sandbox_limit_applies_until_reconnect() {
    let mut bench = bench();
    let mut share = bench.link.share();
    let mut side = bench.next_link().await;
    assert_eq!(*share.borrow_and_update(), None);
    side.welcome().await;
    side.send(CoordMsg::Sandboxes { n: 3 }).await;
    side.send(CoordMsg::Sandboxes { n: 1 }).await;
    let updated = tokio::time::timeout(PATIENCE, share.wait_for(|share| *share == Some(1)));
    assert!(updated.await.unwrap().is_ok());
    drop(side);
    let mut side = bench.next_link().await;
    side.welcome().await;
    let updated = tokio::time::timeout(PATIENCE, share.wait_for(Option::is_none));
    assert!(updated.await.unwrap().is_ok());
}

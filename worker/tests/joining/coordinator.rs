//! A mock coordinator that accepts worker connections and serves blobs over TCP.

use std::collections::{BTreeMap, HashMap};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::Stream;
use roundhouse_proto::link::{CoordMsg, Hello, JobGrant, RunningLease, WorkerMsg};
use roundhouse_proto::wire::v1;
use roundhouse_proto::work::Priority;
use roundhouse_proto::{
    CoordinatorId, Digest, GenerateWork, JobId, JobKind, LeaseId, RunId, SessionSettings, TaskType, Work,
};
use roundhouse_runtime::rpc::blobs_server::{Blobs, BlobsServer};
use roundhouse_runtime::rpc::link_server::{Link, LinkServer};

use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::{ReceiverStream, TcpListenerStream};
use tonic::{Request, Response, Status, Streaming};
use uuid::Uuid;

/// How long a test waits for an expected event.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);

const STATEMENT: &str = "Print 1.";

type Outgoing<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;
type Stored = Arc<Mutex<HashMap<Bytes, Bytes>>>;

/// The address of a stopped coordinator.
pub(crate) struct StoppedCoordinator(String);

impl StoppedCoordinator {
    pub(crate) async fn restart(self) -> Coordinator {
        Coordinator::start_at(&self.0).await
    }
}

/// The coordinator's side of one worker connection.
pub(crate) struct MockConnection {
    incoming: mpsc::Receiver<v1::WorkerMsg>,
    outgoing: mpsc::Sender<Result<v1::CoordMsg, Status>>,
}

/// A mock coordinator.
pub(crate) struct Coordinator {
    pub(crate) url: String,
    links: mpsc::Receiver<MockConnection>,
    stored: Stored,
    serving: JoinHandle<()>,
}

struct Service {
    links: mpsc::Sender<MockConnection>,
    stored: Stored,
}

#[tonic::async_trait]
impl Link for Service {
    type LinkStream = ReceiverStream<Result<v1::CoordMsg, Status>>;

    async fn link(
        &self,
        request: Request<Streaming<v1::WorkerMsg>>,
    ) -> Result<Response<Self::LinkStream>, Status> {
        let (outgoing, messages) = mpsc::channel(64);
        let (forwarded, incoming) = mpsc::channel(64);
        tokio::spawn(forward_messages(
            request.into_inner(),
            forwarded,
            outgoing.clone(),
        ));
        let side = MockConnection { incoming, outgoing };
        // If the test has stopped accepting connections, this connection is simply closed.
        let _ = self.links.send(side).await;
        Ok(Response::new(ReceiverStream::new(messages)))
    }
}

/// Forwards a worker's messages until the test drops the connection. Permits every model call immediately.
async fn forward_messages(
    mut stream: Streaming<v1::WorkerMsg>,
    forwarded: mpsc::Sender<v1::WorkerMsg>,
    outgoing: mpsc::Sender<Result<v1::CoordMsg, Status>>,
) {
    loop {
        let msg = tokio::select! {
            () = forwarded.closed() => return,
            msg = stream.message() => msg,
        };
        let Ok(Some(msg)) = msg else { return };
        match WorkerMsg::try_from(msg.clone()) {
            Ok(WorkerMsg::CallWanted { wanted, .. }) if !wanted.has_begun => {
                let call = wanted.call;
                let allowed = CoordMsg::CallAllowed {
                    call,
                    after_ms: 0,
                    bounds_reasoning: false,
                };
                drop(outgoing.send(Ok(allowed.into())).await);
            }
            Ok(
                WorkerMsg::CallWanted { .. }
                | WorkerMsg::CallsProgressed { .. }
                | WorkerMsg::CallEnded { .. },
            ) => {}
            Ok(_) | Err(_) => drop(forwarded.send(msg).await),
        }
    }
}

#[tonic::async_trait]
impl Blobs for Service {
    type ReadStream = Outgoing<v1::Chunk>;

    async fn stat(&self, _: Request<v1::StatRequest>) -> Result<Response<v1::StatReply>, Status> {
        Err(Status::unimplemented("the worker does not ask"))
    }

    async fn read(&self, request: Request<v1::ReadRequest>) -> Result<Response<Self::ReadStream>, Status> {
        let digest = request.into_inner().digest;
        let stored = self.stored.lock().unwrap().get(&digest).cloned();
        let data = stored.ok_or_else(|| Status::not_found("no such blob"))?;
        let chunk = v1::Chunk {
            digest,
            offset: 0,
            total_bytes: data.len() as u64,
            data,
        };
        Ok(Response::new(Box::pin(tokio_stream::once(Ok(chunk)))))
    }

    async fn write_all(
        &self,
        _: Request<Streaming<v1::Chunk>>,
    ) -> Result<Response<v1::WriteAllReply>, Status> {
        Err(Status::unimplemented("workers send blobs one by one"))
    }

    async fn write(
        &self,
        request: Request<Streaming<v1::Chunk>>,
    ) -> Result<Response<v1::WriteReply>, Status> {
        let mut chunks = request.into_inner();
        let mut whole = Vec::new();
        while let Some(chunk) = chunks.message().await? {
            whole.extend_from_slice(&chunk.data);
        }
        let length_bytes = whole.len() as u64;
        let digest = Bytes::copy_from_slice(&Digest::compute(&whole).0);
        self.stored.lock().unwrap().insert(digest.clone(), whole.into());
        Ok(Response::new(v1::WriteReply { digest, length_bytes }))
    }
}

impl Coordinator {
    pub(crate) async fn start() -> Self {
        Self::start_at("127.0.0.1:0").await
    }

    async fn start_at(address: &str) -> Self {
        let listener = TcpListener::bind(address).await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (links_in, links) = mpsc::channel(8);
        let stored = Stored::default();
        let service = Arc::new(Service {
            links: links_in,
            stored: Arc::clone(&stored),
        });
        let server = tonic::transport::Server::builder()
            .add_service(LinkServer::from_arc(Arc::clone(&service)))
            .add_service(BlobsServer::from_arc(service));
        let serving = async {
            server
                .serve_with_incoming(TcpListenerStream::new(listener))
                .await
                .unwrap();
        };
        let serving = tokio::spawn(serving);
        Self {
            url,
            links,
            stored,
            serving,
        }
    }

    /// Stops the coordinator and closes its port. The returned value can start a new coordinator at the same address.
    pub(crate) async fn stop(self) -> StoppedCoordinator {
        self.serving.abort();
        let _ = self.serving.await;
        StoppedCoordinator(self.url.trim_start_matches("http://").to_owned())
    }

    pub(crate) fn links(&mut self) -> &mut mpsc::Receiver<MockConnection> {
        &mut self.links
    }

    pub(crate) async fn next_link(&mut self) -> MockConnection {
        let side = tokio::time::timeout(PATIENCE, self.links.recv()).await;
        side.expect("the worker joins").unwrap()
    }

    /// Stores the job's problem statement as a blob so that the worker can fetch it, and returns `grant`.
    pub(crate) fn grant(&self, grant: JobGrant) -> JobGrant {
        let statement = Bytes::from_static(STATEMENT.as_bytes());
        let digest = Bytes::copy_from_slice(&Digest::compute(&statement).0);
        self.stored.lock().unwrap().insert(digest, statement);
        grant
    }
}

impl MockConnection {
    pub(crate) async fn send(&self, msg: CoordMsg) {
        self.outgoing.send(Ok(msg.into())).await.unwrap();
    }

    /// Returns the next message other than a ping or `Started`, or `None` when the connection closes.
    pub(crate) async fn receive(&mut self) -> Option<WorkerMsg> {
        loop {
            match self.receive_any().await? {
                WorkerMsg::Started { .. } => {}
                msg => return Some(msg),
            }
        }
    }

    /// Expects the worker to announce that it is leaving. Returns the leases that it is still working on.
    pub(crate) async fn expect_leaving(&mut self) -> Vec<LeaseId> {
        let message = self.receive().await;
        let Some(WorkerMsg::Inventory {
            running,
            is_leaving: true,
            ..
        }) = message
        else {
            panic!("the worker should first report that it is leaving: {message:?}");
        };
        running.iter().map(|running| running.lease).collect()
    }

    /// Whether the next message is a goodbye. Any announcements that the worker is leaving are skipped first.
    pub(crate) async fn receives_goodbye(&mut self) -> bool {
        loop {
            match self.receive().await {
                Some(WorkerMsg::Inventory { is_leaving: true, .. }) => {}
                other => return matches!(other, Some(WorkerMsg::Goodbye { .. })),
            }
        }
    }

    /// Returns the next message other than a ping, or `None` when the connection closes.
    pub(crate) async fn receive_any(&mut self) -> Option<WorkerMsg> {
        loop {
            let msg = tokio::time::timeout(PATIENCE, self.incoming.recv());
            let msg = msg.await.expect("the worker sends a message")?;
            match WorkerMsg::try_from(msg).unwrap() {
                // Ignore send errors, because the worker may have been refused or may have exited.
                WorkerMsg::Ping { seq } => drop(self.outgoing.send(Ok(pong(seq).into())).await),
                msg => return Some(msg),
            }
        }
    }

    /// Waits for the next ping and responds to it. Panics if the worker sends anything else.
    pub(crate) async fn expect_ping(&mut self) {
        let msg = tokio::time::timeout(PATIENCE, self.incoming.recv());
        let msg = msg.await.expect("the worker is alive").unwrap();
        let WorkerMsg::Ping { seq } = WorkerMsg::try_from(msg).unwrap() else {
            panic!("the worker should send nothing else");
        };
        self.send(pong(seq)).await;
    }

    /// Accepts a worker, which must hold no jobs, and returns its hello message.
    pub(crate) async fn welcome(&mut self) -> Hello {
        let (hello, running, spooled) = self.welcome_by(1).await;
        assert_eq!((running, spooled), (vec![], vec![]));
        hello
    }

    /// Accepts a worker. Returns its hello message, the leases of its running jobs, and the leases with unacknowledged
    /// messages.
    pub(crate) async fn welcome_by(&mut self, epoch: u32) -> (Hello, Vec<LeaseId>, Vec<LeaseId>) {
        self.welcome_as(CoordinatorId::PLACEHOLDER, epoch).await
    }

    /// Like `welcome_by`, for the coordinator with this id.
    pub(crate) async fn welcome_as(
        &mut self,
        id: CoordinatorId,
        epoch: u32,
    ) -> (Hello, Vec<LeaseId>, Vec<LeaseId>) {
        let Some(WorkerMsg::Hello(hello)) = self.receive().await else {
            panic!("hello comes first");
        };
        let (lease_ms, ping_ms) = (60_000, 2_000);
        self.send(CoordMsg::Welcome {
            epoch,
            lease_ms,
            ping_ms,
            coordinator: id,
        })
        .await;
        let Some(WorkerMsg::Inventory { running, spooled, .. }) = self.receive().await else {
            panic!("the inventory comes second");
        };
        let leases = |leases: Vec<RunningLease>| leases.into_iter().map(|held| held.lease).collect();
        (hello, leases(running), leases(spooled))
    }
}

pub(crate) fn lease(seq: u64) -> LeaseId {
    LeaseId { epoch: 1, seq }
}

/// Builds a single-round session, which makes one analyst call and one coder call and runs no tests.
pub(crate) fn session(seq: u64, endpoint: Option<&str>) -> JobGrant {
    let settings = SessionSettings {
        max_rounds: 1,
        ..SessionSettings::for_model("m")
    };
    JobGrant {
        job: JobId {
            run: RunId(Uuid::from_u128(1)),
            problem: u32::try_from(seq).unwrap(),
            kind: JobKind::Generate,
        },
        lease: lease(seq),
        attempt: 1,
        run_priority: 0,
        priority: Priority::NORMAL,
        work: Work::Generate(GenerateWork {
            skip_cached_answers: false,
            records_files: false,
            source: None,
            file_records: Vec::new(),
            failed_tries: None,
            raised_models: Vec::new(),
            pauses_for_context: false,
            outgrown_contexts: BTreeMap::new(),
            long_answer_models: Vec::new(),
            has_driver: false,
            has_statement_rule: false,
            parts: None,
            earlier_replies: None,
            completion: None,
            sample: 0,
            statement: Digest::compute(STATEMENT.as_bytes()),
            public_cases: None,
            reference: None,
            recording: None,
            endpoint: endpoint.map(str::to_owned),
            task: TaskType::Stdio,
            time_limit_ms: None,
            memory_limit_bytes: None,
            settings,
            resume: Vec::new(),
            reports: Vec::new(),
            prompts: None,
        }),
    }
}

fn pong(seq: u64) -> CoordMsg {
    CoordMsg::Pong {
        seq,
        active_endpoints: Vec::new(),
    }
}

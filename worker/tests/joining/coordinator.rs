//! A coordinator that the test plays: links and blobs over TCP.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::Stream;
use roundhouse_proto::link::{CoordMsg, Hello, JobGrant, RunningLease, WorkerMsg};
use roundhouse_proto::wire::v1;
use roundhouse_proto::wire::v1::blobs_server::{Blobs, BlobsServer};
use roundhouse_proto::wire::v1::link_server::{Link, LinkServer};
use roundhouse_proto::work::Priority;
use roundhouse_proto::{
    CoordinatorId, Digest, GenerateWork, JobId, JobKind, LeaseId, RunId, SessionSettings, TaskType, Work,
};

use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::{ReceiverStream, TcpListenerStream};
use tonic::{Request, Response, Status, Streaming};
use uuid::Uuid;

/// How long a test waits for what must come.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);

const STATEMENT: &str = "Print 1.";

type Outgoing<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;
type Stored = Arc<Mutex<HashMap<Bytes, Bytes>>>;

/// A place where a coordinator was.
pub(crate) struct Away(String);

impl Away {
    pub(crate) async fn come_back(self) -> Coordinator {
        Coordinator::start_at(&self.0).await
    }
}

/// One link, as the coordinator sees it.
pub(crate) struct Side {
    incoming: mpsc::Receiver<v1::WorkerMsg>,
    outgoing: mpsc::Sender<Result<v1::CoordMsg, Status>>,
}

/// A coordinator.
pub(crate) struct Coordinator {
    pub(crate) url: String,
    links: mpsc::Receiver<Side>,
    stored: Stored,
    serving: JoinHandle<()>,
}

struct Service {
    links: mpsc::Sender<Side>,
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
        let (heard, incoming) = mpsc::channel(64);
        tokio::spawn(carry(request.into_inner(), heard, outgoing.clone()));
        let side = Side { incoming, outgoing };
        // A link that the test does not want any more is one that ends.
        let _ = self.links.send(side).await;
        Ok(Response::new(ReceiverStream::new(messages)))
    }
}

/// Hands on what a worker says for as long as the test wants the link; its calls may begin whenever they want to.
async fn carry(
    mut said: Streaming<v1::WorkerMsg>,
    heard: mpsc::Sender<v1::WorkerMsg>,
    outgoing: mpsc::Sender<Result<v1::CoordMsg, Status>>,
) {
    loop {
        let msg = tokio::select! {
            () = heard.closed() => return,
            msg = said.message() => msg,
        };
        let Ok(Some(msg)) = msg else { return };
        match WorkerMsg::try_from(msg.clone()) {
            Ok(WorkerMsg::CallWanted { wanted, .. }) if !wanted.has_begun => {
                let call = wanted.call;
                let allowed = CoordMsg::CallAllowed { call, after_ms: 0 };
                drop(outgoing.send(Ok(allowed.into())).await);
            }
            Ok(WorkerMsg::CallWanted { .. } | WorkerMsg::CallEnded { .. }) => {}
            Ok(_) | Err(_) => drop(heard.send(msg).await),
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
        let digest = Bytes::copy_from_slice(&Digest::of(&whole).0);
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

    /// It goes away: nobody listens where it was. What comes out brings another one up there.
    pub(crate) async fn go_away(self) -> Away {
        self.serving.abort();
        let _ = self.serving.await;
        Away(self.url.trim_start_matches("http://").to_owned())
    }

    pub(crate) fn links(&mut self) -> &mut mpsc::Receiver<Side> {
        &mut self.links
    }

    pub(crate) async fn next_link(&mut self) -> Side {
        let side = tokio::time::timeout(PATIENCE, self.links.recv()).await;
        side.expect("the worker joins").unwrap()
    }

    /// A grant of a session whose statement can be fetched.
    pub(crate) fn grant(&self, grant: JobGrant) -> JobGrant {
        let statement = Bytes::from_static(STATEMENT.as_bytes());
        let digest = Bytes::copy_from_slice(&Digest::of(&statement).0);
        self.stored.lock().unwrap().insert(digest, statement);
        grant
    }
}

impl Side {
    pub(crate) async fn say(&self, msg: CoordMsg) {
        self.outgoing.send(Ok(msg.into())).await.unwrap();
    }

    /// The next message that is no ping and says of no job that it runs; none at the end of the link.
    pub(crate) async fn hear(&mut self) -> Option<WorkerMsg> {
        loop {
            match self.hear_all().await? {
                WorkerMsg::Started { .. } => {}
                msg => return Some(msg),
            }
        }
    }

    /// Hears that the worker leaves; what it works on still.
    pub(crate) async fn hear_leaving(&mut self) -> Vec<LeaseId> {
        let said = self.hear().await;
        let Some(WorkerMsg::Inventory {
            running,
            is_leaving: true,
            ..
        }) = said
        else {
            panic!("it says first that it leaves: {said:?}");
        };
        running.iter().map(|running| running.lease).collect()
    }

    /// Whether it says goodbye next. That it leaves it may have said before.
    pub(crate) async fn hears_goodbye(&mut self) -> bool {
        loop {
            match self.hear().await {
                Some(WorkerMsg::Inventory { is_leaving: true, .. }) => {}
                other => return matches!(other, Some(WorkerMsg::Goodbye { .. })),
            }
        }
    }

    /// The next message that is no ping; none at the end of the link.
    pub(crate) async fn hear_all(&mut self) -> Option<WorkerMsg> {
        loop {
            let msg = tokio::time::timeout(PATIENCE, self.incoming.recv());
            let msg = msg.await.expect("the worker says something")?;
            match WorkerMsg::try_from(msg).unwrap() {
                // A worker that was refused or is gone hears no answer.
                WorkerMsg::Ping { seq } => drop(self.outgoing.send(Ok(CoordMsg::Pong { seq }.into())).await),
                msg => return Some(msg),
            }
        }
    }

    /// Waits for the next ping and answers it; the worker says nothing else meanwhile.
    pub(crate) async fn hear_ping(&mut self) {
        let msg = tokio::time::timeout(PATIENCE, self.incoming.recv());
        let msg = msg.await.expect("the worker lives").unwrap();
        let WorkerMsg::Ping { seq } = WorkerMsg::try_from(msg).unwrap() else {
            panic!("it has nothing else to say");
        };
        self.say(CoordMsg::Pong { seq }).await;
    }

    /// Lets the worker in, which must hold nothing; what it says of itself.
    pub(crate) async fn welcome(&mut self) -> Hello {
        let (hello, running, spooled) = self.welcome_by(1).await;
        assert_eq!((running, spooled), (vec![], vec![]));
        hello
    }

    /// Lets the worker in; what it says of itself, the leases it works on, and those with something unacknowledged.
    pub(crate) async fn welcome_by(&mut self, epoch: u32) -> (Hello, Vec<LeaseId>, Vec<LeaseId>) {
        self.welcome_as(None, epoch).await
    }

    /// As above, by a coordinator that says who it is.
    pub(crate) async fn welcome_as(
        &mut self,
        id: Option<CoordinatorId>,
        epoch: u32,
    ) -> (Hello, Vec<LeaseId>, Vec<LeaseId>) {
        let Some(WorkerMsg::Hello(hello)) = self.hear().await else {
            panic!("hello comes first");
        };
        let (lease_ms, ping_ms) = (60_000, 2_000);
        self.say(CoordMsg::Welcome {
            epoch,
            lease_ms,
            ping_ms,
            coordinator: id,
        })
        .await;
        let Some(WorkerMsg::Inventory { running, spooled, .. }) = self.hear().await else {
            panic!("the inventory comes second");
        };
        let leases = |leases: Vec<RunningLease>| leases.into_iter().map(|held| held.lease).collect();
        (hello, leases(running), leases(spooled))
    }
}

pub(crate) fn lease(seq: u64) -> LeaseId {
    LeaseId { epoch: 1, seq }
}

/// A session of one round, so that nothing is tested: an analyst's call and a coder's.
pub(crate) fn session(seq: u64, endpoint: Option<&str>) -> JobGrant {
    let settings = SessionSettings {
        max_rounds: 1,
        ..SessionSettings::of("m")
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
            completion: None,
            sample: 0,
            statement: Digest::of(STATEMENT.as_bytes()),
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

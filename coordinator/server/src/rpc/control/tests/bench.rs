//! Test fixtures: a coordinator on a local port, and a worker whose sessions produce no program.

use tonic::transport::Channel;

use super::*;

pub(super) struct ControlFixture {
    pub(super) dir: tempfile::TempDir,
    pub(super) server: CoordinatorServer,
    /// A channel whose requests name no protocol.
    pub(super) bare_channel: Channel,
    pub(super) channel: AuthenticatedChannel,
    pub(super) control: ControlPlaneClient<AuthenticatedChannel>,
}

pub(super) async fn up(dir: tempfile::TempDir) -> ControlFixture {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let bound = listener.local_addr().unwrap();
    let setting = ServerSettings {
        listener,
        url: CoordinatorUrl::from_tcp_address(bound, "host"),
        security: crate::auth::ServerSecurity::default(),
        output_dir: dir.path().join("outputs"),
        timing: roundhouse_core::CoordinatorTimeouts::default(),
        limits: Default::default(),
    };
    let state = PersistentState::open_for_many(&dir.path().join("data")).unwrap();
    let mut server = CoordinatorServer::start_for_many(state, setting).await.unwrap();
    // The progress messages must be read, or the coordinator blocks.
    let (_, closed) = mpsc::channel(1);
    let mut progress = std::mem::replace(&mut server.progress, closed);
    tokio::spawn(async move { while progress.recv().await.is_some() {} });
    let bare_channel = Channel::from_shared(format!("http://{bound}"))
        .unwrap()
        .connect_lazy();
    let channel = AuthenticatedChannel::new(bare_channel.clone(), BearerInterceptor::default());
    let control = ControlPlaneClient::new(channel.clone());
    ControlFixture {
        dir,
        server,
        bare_channel,
        channel,
        control,
    }
}

impl ControlFixture {
    pub(super) async fn new() -> Self {
        up(tempfile::tempdir().unwrap()).await
    }

    pub(super) async fn restarted(self) -> Self {
        let Self { dir, server, .. } = self;
        assert!(server.stop().await);
        up(dir).await
    }

    pub(super) async fn put(&self, blob: Bytes) {
        let chunk = v1::Chunk {
            digest: Digest::compute(&blob).into(),
            offset: 0,
            total_bytes: blob.len() as u64,
            data: blob,
        };
        let chunks = tokio_stream::once(chunk);
        BlobsClient::new(self.channel.clone())
            .write(chunks)
            .await
            .unwrap();
    }

    pub(super) async fn submit(&mut self, spec: &RunSpec, name: &str) -> Result<v1::SubmitReply, Status> {
        let text = Bytes::from(serde_json::to_vec(spec).unwrap());
        let digest = Digest::compute(&text);
        self.put(text).await;
        let request = v1::SubmitRequest {
            user: String::new(),
            run: spec.run.into(),
            name: name.to_owned(),
            spec: digest.into(),
            listed: None,
        };
        self.control.submit(request).await.map(Response::into_inner)
    }

    /// Uploads all of a run's blobs, then submits the run.
    pub(super) async fn submit_with_blobs(&mut self, spec: &RunSpec, name: &str) -> v1::SubmitReply {
        for blob in blobs() {
            self.put(blob).await;
        }
        self.submit(spec, name).await.unwrap()
    }

    pub(super) async fn get(&mut self, run: RunId) -> Result<v1::RunStatus, Status> {
        let run = run.into();
        let got = self.control.get_run(v1::GetRunRequest { run }).await;
        got.map(Response::into_inner)
    }

    pub(super) async fn watch(&mut self, run: RunId) -> Streaming<v1::RunUpdate> {
        let run = run.into();
        let watched = self.control.watch_run(v1::WatchRunRequest { run }).await;
        watched.unwrap().into_inner()
    }
}

pub(super) const STATEMENTS: [&str; 2] = ["add two numbers", "print the input"];

/// Returns the run's blobs, excluding its specification.
pub(super) fn blobs() -> Vec<Bytes> {
    STATEMENTS
        .iter()
        .map(|text| Bytes::from_static(text.as_bytes()))
        .collect()
}

/// Returns a run with two problems and no tests.
pub(super) fn spec(n: u128) -> RunSpec {
    let fixture = Fixture::sample().run;
    let mut spec = RunSpec::clone(&fixture.spec);
    spec.run = RunId(Uuid::from_u128(n));
    // The worker in these tests has no endpoint.
    spec.model_at = ModelAt::Offline;
    spec.problems.truncate(STATEMENTS.len());
    for (problem, statement) in spec.problems.iter_mut().zip(STATEMENTS) {
        problem.statement = Digest::compute(statement.as_bytes());
        problem.tests = None;
        problem.tiers.clear();
        problem.public_cases = None;
        problem.reference = None;
    }
    spec
}

/// Connects a generation worker whose sessions end without a program.
pub(super) async fn join_idle_worker(channel: &AuthenticatedChannel) {
    let hello = Hello {
        build: "0.1.0".to_owned(),
        worker: WorkerId(Uuid::from_u128(1)),
        name: "writer".to_owned(),
        slots: BTreeMap::from([(Role::Gen, 4)]),
        languages: Vec::new(),
        isolation: None,
        cores: 2,
        boot_id: "boot".to_owned(),
        cpu_limits: Default::default(),
        labels: BTreeMap::new(),
        endpoints: Vec::new(),
        time_limit_ms: None,
        test_sets: Vec::new(),
        process: roundhouse_proto::ProcessId(uuid::Uuid::nil()),
        session_languages: Vec::new(),
        allows_method_arguments: false,
        libraries: None,
        allows_loopback: false,
        methods: Vec::new(),
    };
    let (to_coordinator, outgoing) = mpsc::channel::<v1::WorkerMsg>(64);
    for msg in [
        WorkerMsg::Hello(hello),
        WorkerMsg::Inventory {
            running: Vec::new(),
            spooled: Vec::new(),
            is_leaving: false,
        },
        WorkerMsg::Credit {
            role: Role::Gen,
            n: 4,
        },
    ] {
        to_coordinator.send(msg.into()).await.unwrap();
    }
    let incoming = LinkClient::new(channel.clone())
        .link(ReceiverStream::new(outgoing))
        .await;
    let mut incoming = incoming.unwrap().into_inner();
    tokio::spawn(async move {
        while let Ok(Some(msg)) = incoming.message().await {
            let CoordMsg::Jobs(jobs) = CoordMsg::try_from(msg).unwrap() else {
                continue;
            };
            for grant in jobs {
                let outcome = GenerationOutcome {
                    program: None,
                    stop_reason: StopReason::NoCode,
                    patched: Vec::new(),
                    notes: Vec::new(),
                    unaccounted: 0,
                };
                let (job, lease) = (grant.job, grant.lease);
                let event = SessionEvent::Finished(outcome);
                let seq = 1;
                let finished = WorkerMsg::Session {
                    job,
                    lease,
                    seq,
                    event,
                };
                if to_coordinator.send(finished.into()).await.is_err() {
                    return;
                }
            }
        }
    });
}

/// Waits for the next update.
pub(super) async fn next(updates: &mut Streaming<v1::RunUpdate>) -> Result<Option<What>, Code> {
    let update = tokio::time::timeout(WAIT_MAX, updates.message()).await;
    let update = update.unwrap().map_err(|status| status.code())?;
    Ok(update.map(|update| update.what.unwrap()))
}

/// Collects the next `n` updates that report a problem's progress or the end of generation.
pub(super) async fn steps(updates: &mut Streaming<v1::RunUpdate>, n: usize) -> Vec<String> {
    let mut steps = Vec::new();
    while steps.len() < n {
        match next(updates).await.unwrap().unwrap() {
            What::Problem(v1::ProblemUpdate { index, step }) => steps.push(match step.unwrap() {
                Step::Started(_) => format!("{index} started"),
                Step::Generated(program) => format!("{index} generated {program}"),
                Step::NotGenerated(failure) => format!("{index} failed {}", failure.message),
                Step::Judged(_) => format!("{index} judged"),
            }),
            What::GenerationDoneMs(_) => steps.push("generation done".to_owned()),
            What::Status(_) | What::Notice(_) | What::ReportsWritten(_) => {}
        }
    }
    steps
}

/// Returns all expected updates for a run built by [`spec`], sorted.
pub(super) fn all_steps() -> Vec<String> {
    let of = |n| {
        [
            format!("{n} generated false"),
            format!("{n} judged"),
            format!("{n} started"),
        ]
    };
    let mut all: Vec<String> = [of(1), of(2)].concat();
    all.push("generation done".to_owned());
    all
}

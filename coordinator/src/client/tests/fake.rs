//! A fake coordinator on a Unix socket, for testing commands. It sends canned replies and records the requests.

use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use roundhouse_proto::wire::v1;
use roundhouse_proto::{Digest, RunId};
use roundhouse_runtime::rpc::blobs_server::{Blobs, BlobsServer};
use roundhouse_runtime::rpc::control_plane_server::{ControlPlane, ControlPlaneServer};
use roundhouse_runtime::{CoordinatorAccess, CoordinatorAddress};
use tempfile::TempDir;
use tokio::net::UnixListener;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::UnixListenerStream;
use tonic::{Request, Response, Status, Streaming};
use uuid::Uuid;

use crate::client::CoordinatorConnection;
use crate::client::seen::SeenWorker;

type Outgoing<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// Returns the status of an active run.
pub(crate) fn status(id: u128) -> v1::RunStatus {
    v1::RunStatus {
        reasoning_max_tokens: None,
        cancel_cause: v1::CancelCause::Unspecified.into(),
        is_shut_out: false,
        stopping_cost_micros: None,
        failure_topic: String::new(),
        run: Bytes::copy_from_slice(Uuid::from_u128(id).as_bytes()),
        dir: "baseline_outputs/run_20260209_153045".to_owned(),
        state: v1::RunState::Active.into(),
        reason: String::new(),
        owner: None,
        problems_n: 4,
        passed_n: 1,
        failed_n: 1,
        failed_errors_n: 0,
        mean_low_billionths: None,
        mean_high_billionths: None,
        mean_judged_billionths: 0,
        method: String::new(),
        time_left: None,
        errors_n: 0,
        generated_n: 3,
        jobs_ready_n: 1,
        jobs_leased_n: 2,
        usage: Some(v1::Usage {
            input: 1_000_000,
            cached_input: 0,
            output: 234_567,
            ..v1::Usage::default()
        }),
        calls_n: 12,
        calls_unaccounted_n: 0,
        calls_in_progress_n: 0,
        tokens_in_progress: 0,
        broken_tokens: 0,
        cost_may_be_incomplete: false,
        cost_micros: None,
        experiment: None,
        active_ms: 61_500,
        started: "2026-02-09 15:30:45".to_owned(),
        model: "deepseek-chat".to_owned(),
        endpoint: "deepseek".to_owned(),
        data_set: "CodeContests".to_owned(),
        generation_slots: 8,
        evaluation_slots: 4,
        cores: 16,
        warnings: Vec::new(),
        waits: Vec::new(),
        priority: 0,
        pause: None,
        pause_cause: v1::PauseCause::Unspecified.into(),
        spec: Bytes::copy_from_slice(&Digest::compute(b"spec").0),
        started_unix_s: 1_770_651_045,
        unwritten: String::new(),
        failure_warning: String::new(),
        time_limit_warning: String::new(),
        caveats: Vec::new(),
        subdirectory: None,
        evaluation_jobs_ready_n: 1,
    }
}

fn load(role: v1::Role, busy: u64, slots: u64) -> v1::RoleLoad {
    v1::RoleLoad {
        role: role.into(),
        slots,
        busy,
    }
}

fn worker(name: &str, roles: Vec<v1::RoleLoad>) -> v1::WorkerStatus {
    v1::WorkerStatus {
        worker: Bytes::from_static(&[7; 16]),
        name: name.to_owned(),
        state: v1::WorkerState::Joined.into(),
        build: "0.1.0".to_owned(),
        roles,
        languages: Vec::new(),
        isolation: None,
        cores: 4,
        endpoints: Vec::new(),
        silent_ms: 300,
        joined_ms: 60_000,
        draining: false,
        labels: Vec::new(),
        methods: Vec::new(),
    }
}

/// Returns a generation worker, an evaluation worker and a lost worker.
pub(crate) fn fleet_of_three() -> Vec<SeenWorker> {
    let mut generation = worker("gen-1\n", vec![load(v1::Role::Gen, 5, 8)]);
    generation.draining = true;
    generation.endpoints = vec![
        v1::EndpointOffer {
            name: "deepseek".to_owned(),
            benched: Some(
                roundhouse_proto::KeyRefusal::new(roundhouse_proto::KeyRefusalCause::Key, "401 Unauthorized")
                    .into(),
            ),
            server: None,
            command: None,
            checkpoint: None,
            has_key: false,
        },
        v1::EndpointOffer {
            name: "local".to_owned(),
            benched: None,
            server: None,
            command: None,
            checkpoint: None,
            has_key: false,
        },
    ];
    let mut evaluation = worker("eval-1", vec![load(v1::Role::Eval, 1, 2)]);
    evaluation.isolation = Some(v1::Isolation::FullNocg.into());
    evaluation.silent_ms = 90_000;
    let label = |key: &str, value: &str| v1::Label::from((key.to_owned(), value.to_owned()));
    evaluation.labels = vec![label("rack", "b3\n"), label("gpu", "none")];
    evaluation.languages = vec![v1::InstalledLanguage {
        language: v1::Language::Python3.into(),
        custom_language: String::new(),
        version: "CPython 3.13.5".to_owned(),
    }];
    let mut lost = worker(
        "both",
        vec![load(v1::Role::Gen, 0, 2), load(v1::Role::Eval, 1, 4)],
    );
    lost.state = v1::WorkerState::Lost.into();
    lost.silent_ms = 300_000;
    let fleet = [generation, evaluation, lost].into_iter();
    fleet.map(|status| status.try_into().unwrap()).collect()
}

/// The updates to send to a watcher, and whether its stream stays open afterwards.
pub(crate) struct Watch {
    pub(crate) updates: Vec<v1::run_update::What>,
    pub(crate) stays_open: bool,
}

#[derive(Default)]
pub(crate) struct FakeState {
    /// Each blob's content, and whether it is complete.
    blobs: BTreeMap<Digest, (Vec<u8>, bool)>,
    written: Vec<Digest>,
    pieces: BTreeMap<Digest, Vec<u64>>,
    stats: Vec<usize>,
    /// The runs, newest first.
    pub(crate) runs: Vec<v1::RunStatus>,
    pub(crate) damaged: Vec<v1::DamagedRun>,
    pub(crate) deleted: Vec<v1::DeleteRunRequest>,
    pub(crate) submitted: Vec<v1::SubmitRequest>,
    /// Whether to pretend that another client has just submitted the same run.
    pub(crate) submitted_by_another: bool,
    pub(crate) cancelled: Vec<v1::CancelRequest>,
    pub(crate) retried: u64,
    /// The states of the problems, by position.
    pub(crate) problems: Vec<(u64, v1::ProblemState)>,
    /// The replies to successive watch requests.
    pub(crate) watches: VecDeque<Watch>,
    /// The file chunks sent in reply to a fetch request.
    pub(crate) files: Vec<v1::FileChunk>,
}

/// A fake coordinator. It stops when dropped.
pub(crate) struct Fake {
    dir: TempDir,
    known: Arc<Mutex<FakeState>>,
    serving: JoinHandle<()>,
}

impl Drop for Fake {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

impl Fake {
    pub(crate) async fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let known = Arc::default();
        let service = Service(Arc::clone(&known));
        let listener = UnixListener::bind(dir.path().join("s")).unwrap();
        let serving = tokio::spawn(async move {
            tonic::transport::Server::builder()
                .add_service(BlobsServer::new(service.clone()))
                .add_service(ControlPlaneServer::new(service))
                .serve_with_incoming(UnixListenerStream::new(listener))
                .await
                .unwrap();
        });
        Self { dir, known, serving }
    }

    pub(crate) fn address(&self) -> CoordinatorAddress {
        CoordinatorAddress::Unix(self.path())
    }

    fn path(&self) -> PathBuf {
        self.dir.path().join("s")
    }

    pub(crate) fn client(&self) -> CoordinatorConnection {
        CoordinatorConnection::from_access(CoordinatorAccess::to(self.address()))
    }

    pub(crate) fn known(&self) -> MutexGuard<'_, FakeState> {
        self.known.lock().unwrap()
    }

    pub(crate) fn put(&self, text: &[u8]) {
        let blob = (text.to_vec(), true);
        self.known().blobs.insert(Digest::compute(text), blob);
    }

    pub(crate) fn put_part(&self, text: &[u8], bytes: usize) {
        let blob = (text[..bytes].to_vec(), false);
        self.known().blobs.insert(Digest::compute(text), blob);
    }

    pub(crate) fn blob(&self, digest: Digest) -> Vec<u8> {
        self.known().blobs[&digest].0.clone()
    }

    /// The uploaded blobs, in upload order.
    pub(crate) fn written(&self) -> Vec<Digest> {
        self.known().written.clone()
    }

    /// Returns the offsets of the chunks received for a blob.
    pub(crate) fn pieces_of(&self, digest: Digest) -> Vec<u64> {
        self.known().pieces[&digest].clone()
    }

    /// Returns the number of blobs in each `stat` request.
    pub(crate) fn stats_asked(&self) -> Vec<usize> {
        self.known().stats.clone()
    }
}

/// Splits a run directory file into three-byte chunks.
pub(crate) fn file(path: &str, text: &str) -> Vec<v1::FileChunk> {
    let total_bytes = text.len() as u64;
    let piece = |offset: usize, data: &[u8]| v1::FileChunk {
        path: path.to_owned(),
        offset: offset as u64,
        total_bytes,
        data: Bytes::copy_from_slice(data),
    };
    if text.is_empty() {
        return vec![piece(0, b"")];
    }
    let pieces = text.as_bytes().chunks(3).enumerate();
    pieces.map(|(n, data)| piece(n * 3, data)).collect()
}

#[derive(Clone)]
struct Service(Arc<Mutex<FakeState>>);

impl Service {
    fn known(&self) -> MutexGuard<'_, FakeState> {
        self.0.lock().unwrap()
    }

    fn status(&self, run: &Bytes) -> Result<Response<v1::RunStatus>, Status> {
        let known = self.known();
        let found = known.runs.iter().find(|status| status.run == run);
        found
            .map(|status| Response::new(status.clone()))
            .ok_or_else(|| Status::not_found("no such run is known"))
    }
}

#[tonic::async_trait]
impl Blobs for Service {
    type ReadStream = Outgoing<v1::Chunk>;

    async fn stat(&self, request: Request<v1::StatRequest>) -> Result<Response<v1::StatReply>, Status> {
        let mut known = self.known();
        let digests = request.into_inner().digests;
        known.stats.push(digests.len());
        let found = digests.into_iter().filter_map(|digest| {
            let (bytes, complete) = known.blobs.get(&Digest(digest[..].try_into().ok()?))?;
            Some(v1::BlobStat {
                digest,
                length_bytes: bytes.len() as u64,
                complete: *complete,
            })
        });
        let blobs = found.collect();
        Ok(Response::new(v1::StatReply { blobs }))
    }

    async fn read(&self, request: Request<v1::ReadRequest>) -> Result<Response<Self::ReadStream>, Status> {
        let digest = request.into_inner().digest;
        let known = self.known();
        let blob = known.blobs.get(&Digest(digest[..].try_into().unwrap()));
        let (bytes, _) = blob.ok_or_else(|| Status::not_found("no such blob is there"))?;
        let total_bytes = bytes.len() as u64;
        let pieces = bytes.chunks(3).enumerate().map(|(n, data)| {
            Ok(v1::Chunk {
                digest: digest.clone(),
                offset: n as u64 * 3,
                total_bytes,
                data: Bytes::copy_from_slice(data),
            })
        });
        let pieces: Vec<_> = pieces.collect();
        Ok(Response::new(Box::pin(stream::iter(pieces))))
    }

    async fn write(
        &self,
        request: Request<Streaming<v1::Chunk>>,
    ) -> Result<Response<v1::WriteReply>, Status> {
        let mut chunks = request.into_inner();
        let mut digest = Digest([0; 32]);
        let mut total = 0;
        while let Some(chunk) = chunks.message().await? {
            digest = Digest(chunk.digest[..].try_into().unwrap());
            total = chunk.total_bytes;
            let mut known = self.known();
            known.pieces.entry(digest).or_default().push(chunk.offset);
            let bytes = &mut known.blobs.entry(digest).or_default().0;
            assert_eq!(bytes.len() as u64, chunk.offset, "a chunk is out of order");
            bytes.extend_from_slice(&chunk.data);
        }
        let mut known = self.known();
        known.written.push(digest);
        let blob = known.blobs.get_mut(&digest).unwrap();
        blob.1 = true;
        assert_eq!((blob.0.len() as u64, Digest::compute(&blob.0)), (total, digest));
        Ok(Response::new(v1::WriteReply {
            digest: Bytes::copy_from_slice(&digest.0),
            length_bytes: total,
        }))
    }

    async fn write_all(
        &self,
        request: Request<Streaming<v1::Chunk>>,
    ) -> Result<Response<v1::WriteAllReply>, Status> {
        let mut chunks = request.into_inner();
        let mut blobs_n = 0;
        while let Some(chunk) = chunks.message().await? {
            let digest = Digest::compute(&chunk.data);
            assert_eq!(chunk.digest, digest.0[..]);
            let mut known = self.known();
            known.blobs.insert(digest, (chunk.data.to_vec(), true));
            known.written.push(digest);
            blobs_n += 1;
        }
        Ok(Response::new(v1::WriteAllReply { blobs_n }))
    }
}

#[tonic::async_trait]
impl ControlPlane for Service {
    type WatchRunStream = Outgoing<v1::RunUpdate>;
    type FetchStream = Outgoing<v1::FileChunk>;

    async fn submit(&self, request: Request<v1::SubmitRequest>) -> Result<Response<v1::SubmitReply>, Status> {
        let request = request.into_inner();
        let mut known = self.known();
        let spec = Digest(request.spec[..].try_into().unwrap());
        if !known.blobs.contains_key(&spec) {
            let missing = vec![request.spec];
            let dir = String::new();
            return Ok(Response::new(v1::SubmitReply {
                repeated: false,
                missing,
                dir,
                model_change: None,
            }));
        }
        if std::mem::take(&mut known.submitted_by_another) {
            let id = u128::from_be_bytes(request.run[..].try_into().unwrap());
            known.runs.insert(0, status(id));
            return Err(Status::already_exists("it asks for something else"));
        }
        let repeated = known.runs.iter().any(|status| status.run == request.run);
        if !repeated {
            let id = u128::from_be_bytes(request.run[..].try_into().unwrap());
            known.runs.insert(0, status(id));
        }
        known.submitted.push(request);
        Ok(Response::new(v1::SubmitReply {
            repeated,
            missing: Vec::new(),
            dir: known.runs[0].dir.clone(),
            model_change: None,
        }))
    }

    /// The fake knows no owners, so every id stands for itself.
    async fn resolve_run(
        &self,
        request: Request<v1::ResolveRunRequest>,
    ) -> Result<Response<v1::ResolveRunReply>, Status> {
        let run = request.into_inner().run;
        Ok(Response::new(v1::ResolveRunReply {
            status: self.status(&run).ok().map(Response::into_inner),
            run,
            memory_bytes: u64::MAX,
            ..Default::default()
        }))
    }

    async fn list_runs(
        &self,
        request: Request<v1::ListRunsRequest>,
    ) -> Result<Response<v1::ListRunsReply>, Status> {
        let limit = usize::try_from(request.into_inner().limit).unwrap();
        let known = self.known();
        Ok(Response::new(v1::ListRunsReply {
            runs: known.runs.iter().take(limit).cloned().collect(),
            more: known.runs.len() > limit,
            damaged: known.damaged.clone(),
            ..Default::default()
        }))
    }

    async fn get_run(&self, request: Request<v1::GetRunRequest>) -> Result<Response<v1::RunStatus>, Status> {
        self.status(&request.into_inner().run)
    }

    async fn watch_run(
        &self,
        request: Request<v1::WatchRunRequest>,
    ) -> Result<Response<Self::WatchRunStream>, Status> {
        self.status(&request.into_inner().run)?;
        let next = self.known().watches.pop_front();
        let Watch { updates, stays_open } = next.ok_or_else(|| Status::unavailable("it restarts"))?;
        let updates = updates.into_iter().map(|what| {
            Ok(v1::RunUpdate {
                what: Some(what),
                is_warning: false,
            })
        });
        let updates = stream::iter(updates.collect::<Vec<_>>());
        Ok(Response::new(if stays_open {
            Box::pin(updates.chain(stream::pending()))
        } else {
            Box::pin(updates)
        }))
    }

    async fn cancel(&self, request: Request<v1::CancelRequest>) -> Result<Response<v1::RunStatus>, Status> {
        let request = request.into_inner();
        for status in &mut self.known().runs {
            if status.run == request.run && status.state == i32::from(v1::RunState::Active) {
                status.state = v1::RunState::Cancelled.into();
                status.reason.clone_from(&request.reason);
            }
        }
        self.known().cancelled.push(request.clone());
        self.status(&request.run)
    }

    async fn retry(&self, request: Request<v1::RetryRequest>) -> Result<Response<v1::RetryReply>, Status> {
        self.status(&request.into_inner().run)?;
        let problems_n = std::mem::take(&mut self.known().retried);
        Ok(Response::new(v1::RetryReply { problems_n }))
    }

    async fn pause(&self, request: Request<v1::PauseRequest>) -> Result<Response<v1::RunStatus>, Status> {
        self.status(&request.into_inner().run)
    }

    async fn resume(&self, request: Request<v1::ResumeRequest>) -> Result<Response<v1::RunStatus>, Status> {
        self.status(&request.into_inner().run)
    }

    async fn set_priority(
        &self,
        request: Request<v1::SetPriorityRequest>,
    ) -> Result<Response<v1::RunStatus>, Status> {
        self.status(&request.into_inner().run)
    }

    async fn list_problems(
        &self,
        request: Request<v1::ListProblemsRequest>,
    ) -> Result<Response<v1::ListProblemsReply>, Status> {
        self.status(&request.into_inner().run)?;
        let problem = |(position, state): &(u64, v1::ProblemState)| v1::ProblemStatus {
            position: *position,
            state: (*state).into(),
        };
        let problems = self.known().problems.iter().map(problem).collect();
        Ok(Response::new(v1::ListProblemsReply { problems }))
    }

    async fn get_run_details(
        &self,
        _: Request<v1::GetRunDetailsRequest>,
    ) -> Result<Response<v1::RunDetails>, Status> {
        Err(Status::not_found("the fake has no details"))
    }

    async fn explain(&self, _: Request<v1::ExplainRequest>) -> Result<Response<v1::ExplainReply>, Status> {
        Err(Status::not_found("no such job is known"))
    }

    async fn remove_worker(
        &self,
        _: Request<v1::RemoveWorkerRequest>,
    ) -> Result<Response<v1::RemoveWorkerReply>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn drain(&self, _: Request<v1::DrainRequest>) -> Result<Response<v1::WorkerStatus>, Status> {
        Err(Status::not_found("no such worker is connected"))
    }

    async fn delete_run(
        &self,
        request: Request<v1::DeleteRunRequest>,
    ) -> Result<Response<v1::DeleteRunReply>, Status> {
        let request = request.into_inner();
        let mut known = self.known();
        let known_n = known.runs.len() + known.damaged.len();
        known.runs.retain(|status| status.run != request.run);
        known.damaged.retain(|damaged| damaged.run != request.run);
        if known.runs.len() + known.damaged.len() == known_n {
            return Err(Status::not_found("no such run is known"));
        }
        let results_removed = request.with_results;
        known.deleted.push(request);
        let dir = "baseline_outputs/run_20260209_153045".to_owned();
        Ok(Response::new(v1::DeleteRunReply { dir, results_removed }))
    }

    async fn list_workers(
        &self,
        _: Request<v1::ListWorkersRequest>,
    ) -> Result<Response<v1::ListWorkersReply>, Status> {
        Ok(Response::new(v1::ListWorkersReply::default()))
    }

    async fn check_workers(
        &self,
        _: Request<v1::CheckWorkersRequest>,
    ) -> Result<Response<v1::CheckWorkersReply>, Status> {
        Ok(Response::new(v1::CheckWorkersReply::default()))
    }

    async fn inspect_run(
        &self,
        _: Request<v1::InspectRunRequest>,
    ) -> Result<Response<v1::InspectRunReply>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn note_repeat(
        &self,
        _: Request<v1::NoteRepeatRequest>,
    ) -> Result<Response<v1::RunStatus>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn submit_comparison(
        &self,
        _: Request<v1::SubmitComparisonRequest>,
    ) -> Result<Response<v1::SubmitComparisonReply>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn get_comparison(
        &self,
        _: Request<v1::GetComparisonRequest>,
    ) -> Result<Response<v1::GetComparisonReply>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn health(&self, _: Request<v1::HealthRequest>) -> Result<Response<v1::HealthReply>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn fetch(&self, request: Request<v1::FetchRequest>) -> Result<Response<Self::FetchStream>, Status> {
        let request = request.into_inner();
        self.status(&request.run)?;
        let is_asked = |chunk: &&v1::FileChunk| {
            let below = chunk.path.strip_prefix(&request.under);
            request.under.is_empty() || below.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        let files: Vec<_> = self
            .known()
            .files
            .iter()
            .filter(is_asked)
            .cloned()
            .map(Ok)
            .collect();
        Ok(Response::new(Box::pin(stream::iter(files))))
    }
}

/// Returns the run id that [`status`] derives from the number `id`.
pub(crate) fn id(id: u128) -> RunId {
    RunId(Uuid::from_u128(id))
}

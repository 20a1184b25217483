//! Tests for incoming and outgoing messages and blobs.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

mod records;

use std::collections::BTreeMap;

use bytes::Bytes;
use roundhouse_core::record::{
    ENDED_MAX, EndedLease, JobOutcome, JobRecord, LeaseHistory, LostCalls, SessionRecord, StoreWrite,
    StoredState,
};
use roundhouse_proto::link::JobGrant;
use roundhouse_proto::wire::DIGESTS_MAX;
use roundhouse_proto::work::Priority;
use roundhouse_proto::{
    Digest, Failure, FailureClass, FinishReason, GenerateWork, JobId, JobKind, LeaseId, Payload, RunId,
    SessionSettings, Speaker, StopReason, TaskType, Usage, Work,
};
use roundhouse_runtime::rpc::blobs_client;
use roundhouse_runtime::rpc::blobs_server::{Blobs as _, BlobsServer};
use roundhouse_storage::store::{MemoryStore, RecordStore};
use uuid::Uuid;

use super::*;
use crate::driver::DriverChannels;

fn grant(seq: u64, resume: Vec<SessionEvent>) -> JobGrant {
    JobGrant {
        job: JobId {
            run: RunId(Uuid::from_u128(1)),
            problem: u32::try_from(seq).unwrap(),
            kind: JobKind::Generate,
        },
        lease: LeaseId { epoch: 1, seq },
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
            statement: Digest::compute(b"statement"),
            public_cases: None,
            reference: None,
            time_limit_ms: None,
            memory_limit_bytes: None,
            settings: SessionSettings {
                max_rounds: 64,
                ..SessionSettings::for_model("reference")
            },
            resume,
            reports: Vec::new(),
            prompts: None,
            endpoint: None,
            task: TaskType::Stdio,
            recording: None,
        }),
    }
}

/// Returns an event with the maximum amount of inline data that fits in a record.
fn full_event() -> SessionEvent {
    let text = || Payload::Inline(Bytes::from(vec![b'x'; 1_700]));
    SessionEvent::Said {
        reused: false,
        parameters: String::new(),
        system: None,
        speaker: Speaker::Coder,
        round: 0,
        ask: 0,
        prompt: text(),
        reply: text(),
        reasoning: Some(text()),
        finish: FinishReason::Stop,
        usage: None,
        duration_ms: 1,
        remarks: Vec::new(),
        unaccounted: 0,
        exchange: None,
        role: None,
        paid_by: None,
        estimated_tokens: None,
        answered_by: None,
    }
}

#[test]
fn large_job_batches_are_split_in_order() {
    let long = vec![full_event(); 64 * 6];
    let jobs: Vec<_> = (1..=4)
        .map(|seq| grant(seq, long.clone()))
        .chain((5..=1_500).map(|seq| grant(seq, Vec::new())))
        .collect();
    let messages = split(CoordMsg::Jobs(jobs.clone()));
    assert!(messages.iter().all(|message| message.encoded_len() < 3 << 20));
    let mut received = Vec::new();
    for message in messages {
        let CoordMsg::Jobs(jobs) = CoordMsg::try_from(message).unwrap() else {
            panic!("expected a `Jobs` message");
        };
        received.extend(jobs);
    }
    assert_eq!(received, jobs);
}

#[test]
fn small_messages_are_not_split() {
    for msg in [
        CoordMsg::Pong {
            seq: 1,
            active_endpoints: Vec::new(),
        },
        CoordMsg::Jobs(vec![grant(1, Vec::new()), grant(2, Vec::new())]),
    ] {
        let messages = split(msg.clone());
        assert_eq!(messages, vec![v1::CoordMsg::from(msg)]);
    }
}

struct LinkFixture {
    service: LinkService,
    /// Keeps the event queue open.
    _channels: DriverChannels,
    dir: tempfile::TempDir,
}

impl LinkFixture {
    /// Returns the message as the core would receive it.
    async fn kept(&self, mut msg: WorkerMsg) -> std::io::Result<WorkerMsg> {
        self.service.store_large_values(&mut msg).await.map(|()| msg)
    }
}

fn bench() -> LinkFixture {
    let dir = tempfile::tempdir().unwrap();
    let channels = DriverChannels::default();
    LinkFixture {
        service: LinkService {
            id: CoordinatorId(Uuid::nil()),
            events: channels.events.clone(),
            links: WorkerLinks::default(),
            blobs: BlobStore::open(dir.path()).unwrap(),
            partial_uploads: PartialUploads::default(),
            blob_errors: BlobErrors::default(),
        },
        _channels: channels,
        dir,
    }
}

/// Returns the largest possible lease history for a session.
fn fullest_history() -> LeaseHistory {
    let lease = LeaseId {
        epoch: u32::MAX,
        seq: u64::from(u32::MAX),
    };
    let ended = EndedLease {
        lease,
        alias: Some(lease),
        seq: u64::from(u32::MAX),
        is_call_counted: false,
        parallel_n: u32::MAX,
    };
    let most = u64::from(u32::MAX);
    let estimate = LostCalls {
        calls: u32::MAX,
        usage: Usage {
            input: most,
            output: most,
            ..Usage::NONE
        },
    };
    LeaseHistory {
        alias: None,
        lapsed: None,
        ended: vec![ended; ENDED_MAX],
        partial: roundhouse_core::record::PartialAnswers {
            broken: estimate,
            arriving: estimate,
            interrupted: estimate,
            broke_in_source: true,
            measured_count: u32::MAX,
            longest_measured_tokens: Some(u64::MAX),
        },
        lost: LostCalls {
            calls: u32::MAX,
            usage: Usage {
                input: most,
                cached_input: most,
                cache_write: most,
                output: most,
                reasoning: most,
            },
        },
    }
}

#[tokio::test]
async fn worker_messages_fit_in_records() {
    let bench = bench();
    let text = || Payload::Inline(Bytes::from(vec![0; 60_000]));
    let hostile = "\u{1}".repeat(900);
    let job = grant(1, Vec::new()).job;
    let lease = LeaseId { epoch: 1, seq: 1 };
    let outcome = GenerationOutcome {
        program: Some(text()),
        stop_reason: StopReason::RoundLimit,
        patched: vec!["import sys".to_owned(), hostile.clone()],
        notes: vec![Remark::other("tester, round 1: no usable case"); 300],
        unaccounted: 0,
    };
    let msg = WorkerMsg::Session {
        job,
        lease,
        seq: 1,
        event: SessionEvent::Finished(outcome),
    };
    let Ok(WorkerMsg::Session { event, .. }) = bench.kept(msg).await else {
        panic!("expected a session event");
    };
    let SessionEvent::Finished(kept) = &event else {
        panic!("expected the end of the session");
    };
    assert_eq!(kept.patched, vec!["import sys".to_owned()]);
    assert!(kept.notes.len() > 50 && kept.notes.len() < 300);
    let record = SessionRecord {
        job,
        seq: 1,
        at_ms: u64::MAX,
        sender: None,
        caller: None,
        event,
    };
    let SessionEvent::Finished(kept) = record.event.clone() else {
        panic!("expected the end of the session");
    };
    let settled = JobRecord {
        replica: None,
        worker_name: Some("\"".repeat(roundhouse_core::record::WORKER_NAME_BYTES_MAX)),
        job,
        attempts: 100,
        failed_attempts: 100,
        subject: None,
        busy_ms: u64::MAX,
        at_ms: u64::MAX,
        calls_unaccounted: u32::MAX,
        last_failure: Some("x".repeat(roundhouse_core::record::LAST_FAILURE_CHARS_MAX)),
        state: StoredState::Settled(JobOutcome::Generated(kept)),
        history: fullest_history(),
    };
    let writes = [StoreWrite::Session(record), StoreWrite::Job(settled)];
    MemoryStore::new().commit(&writes).unwrap();

    let failed = JobResult::Failed {
        failure: Failure::new(FailureClass::Job, hostile.clone()),
        unaccounted: 0,
    };
    for msg in [
        WorkerMsg::Result {
            job,
            lease,
            result: failed,
        },
        WorkerMsg::Nack {
            lease,
            reason: hostile,
            unaccounted: 0,
            is_outage: false,
            edited_file: None,
            small_context: None,
            needed_api: None,
        },
    ] {
        let kept = match bench.kept(msg).await.unwrap() {
            WorkerMsg::Result {
                result: JobResult::Failed { failure, .. },
                ..
            } => failure.message,
            WorkerMsg::Nack { reason, .. } => reason,
            other => panic!("{other:?}"),
        };
        assert_eq!(kept.chars().count(), REASON_CHARS_MAX);
    }
}

#[tokio::test]
async fn storing_large_value_is_retried_until_disk_recovers() {
    let bench = bench();
    let tmp = bench.dir.path().join("blobs/tmp");
    std::fs::remove_dir(&tmp).unwrap();
    let text = Bytes::from(vec![b'x'; 10_000]);
    let msg = WorkerMsg::Session {
        job: grant(1, Vec::new()).job,
        lease: LeaseId { epoch: 1, seq: 1 },
        seq: 1,
        event: SessionEvent::TestRequest {
            round: 0,
            program: Payload::Inline(text.clone()),
            cases: Digest::compute(b"cases"),
            cases_n: 1,
            full_output: false,
        },
    };
    let mut keeping = Box::pin(bench.service.store_large_values_with_retry(LinkId(1), msg));
    let too_early = tokio::time::timeout(DISK_BACKOFF.first * 2, &mut keeping).await;
    assert!(too_early.is_err(), "it cannot be stored yet");
    std::fs::create_dir(&tmp).unwrap();
    assert!(keeping.await.is_ok());
    assert_eq!(bench.service.blobs.read(&Digest::compute(&text)).unwrap(), text);
}

/// Starts a blob service on a Unix socket and returns a client for it.
async fn blob_client(
    blobs: BlobStore,
    dir: &std::path::Path,
) -> blobs_client::BlobsClient<roundhouse_runtime::access::AuthenticatedChannel> {
    let socket = dir.join("s");
    let listener = tokio::net::UnixListener::bind(&socket).unwrap();
    let service = BlobsServer::new(BlobService::new(blobs));
    let server = tonic::transport::Server::builder().add_service(service);
    tokio::spawn(server.serve_with_incoming(tokio_stream::wrappers::UnixListenerStream::new(listener)));
    let address = roundhouse_runtime::CoordinatorAddress::Unix(socket);
    blobs_client::BlobsClient::new(address.channel())
}

async fn read(blobs: &BlobStore, digest: &[u8], offset: u64) -> Result<Vec<v1::Chunk>, tonic::Code> {
    let service = BlobService::new(blobs.clone());
    let digest = Bytes::copy_from_slice(digest);
    let stream = service.read(Request::new(v1::ReadRequest { digest, offset }));
    let chunks = stream.await.map_err(|status| status.code())?.into_inner();
    Ok(chunks.map(|chunk| chunk.unwrap()).collect().await)
}

#[tokio::test]
async fn blob_is_read_in_chunks_from_any_offset() {
    let dir = tempfile::tempdir().unwrap();
    let blobs = BlobStore::open(dir.path()).unwrap();
    let whole: Vec<u8> = (0..600_000_u32).map(|n| n.to_le_bytes()[1]).collect();
    let digest = blobs.put(&whole).unwrap();
    for offset in [0, 1, 599_999, 600_000] {
        let chunks = read(&blobs, &digest.0, offset).await.unwrap();
        let mut at = offset;
        for chunk in &chunks {
            assert_eq!((chunk.offset, chunk.total_bytes), (at, 600_000));
            at += chunk.data.len() as u64;
        }
        let joined: Vec<u8> = chunks.iter().flat_map(|chunk| chunk.data.to_vec()).collect();
        assert_eq!(joined, whole[usize::try_from(offset).unwrap()..]);
    }
    let empty = blobs.put(b"").unwrap();
    assert_eq!(read(&blobs, &empty.0, 0).await.unwrap().len(), 1);
}

#[tokio::test]
async fn read_error_code_reflects_the_cause() {
    let dir = tempfile::tempdir().unwrap();
    let blobs = BlobStore::open(dir.path()).unwrap();
    let digest = blobs.put(b"here").unwrap();
    let missing = Digest::compute(b"missing");
    let code = async |digest: &[u8], offset| read(&blobs, digest, offset).await.unwrap_err();
    assert_eq!(code(&missing.0, 0).await, tonic::Code::NotFound);
    assert_eq!(code(&digest.0, 5).await, tonic::Code::OutOfRange);
    assert_eq!(code(b"short", 0).await, tonic::Code::InvalidArgument);
}

#[tokio::test]
async fn stat_rejects_too_many_digests() {
    let dir = tempfile::tempdir().unwrap();
    let blobs = BlobStore::open(dir.path()).unwrap();
    let here = blobs.put(b"here").unwrap();
    let service = BlobService::new(blobs);
    let stat = async |n: usize| {
        let digests = vec![Bytes::copy_from_slice(&here.0); n];
        let found = service.stat(Request::new(v1::StatRequest { digests })).await;
        found
            .map(|reply| reply.into_inner().blobs.len())
            .map_err(|status| status.code())
    };
    assert_eq!(stat(DIGESTS_MAX).await, Ok(DIGESTS_MAX));
    assert_eq!(stat(DIGESTS_MAX + 1).await, Err(tonic::Code::InvalidArgument));
}

/// Starts an upload with the chunk `first`, then aborts the upload. Repeats this until the server has received the
/// chunk.
async fn upload_first_chunk(
    client: &mut blobs_client::BlobsClient<roundhouse_runtime::access::AuthenticatedChannel>,
    digest: &Digest,
    first: v1::Chunk,
) {
    let sends = async {
        for pause_ms in 1.. {
            let pieces = stream::iter([first.clone()]).chain(stream::pending());
            let cut_off =
                tokio::time::timeout(std::time::Duration::from_millis(pause_ms), client.write(pieces));
            assert!(cut_off.await.is_err());
            if client.uploaded_prefix_len(digest).await.unwrap() == first.data.len() as u64 {
                return;
            }
        }
    };
    let sends = tokio::time::timeout(std::time::Duration::from_secs(30), sends);
    sends.await.expect("the uploaded prefix is kept");
}

#[tokio::test]
async fn upload_resumes_unless_earlier_data_is_lost() {
    let dir = tempfile::tempdir().unwrap();
    let blobs = BlobStore::open(dir.path()).unwrap();
    let mut client = blob_client(blobs.clone(), dir.path()).await;
    let text = b"0123456789";
    let good = Digest::compute(text);
    let chunk = |offset: usize, until: usize| v1::Chunk {
        digest: Bytes::copy_from_slice(&good.0),
        offset: offset as u64,
        total_bytes: 10,
        data: Bytes::from_static(&text[offset..until]),
    };
    let beyond = client.write(tokio_stream::iter([chunk(4, 10)])).await;
    assert_eq!(beyond.unwrap_err().code(), tonic::Code::Unavailable);
    assert_eq!(client.uploaded_prefix_len(&good).await.unwrap(), 0);

    upload_first_chunk(&mut client, &good, chunk(0, 4)).await;
    let other_end = v1::Chunk {
        data: Bytes::from_static(b"wrong!"),
        ..chunk(4, 10)
    };
    let differs = client.write(tokio_stream::iter([other_end])).await.unwrap_err();
    assert_eq!(
        differs.code(),
        tonic::Code::Unavailable,
        "another client may have sent the prefix"
    );
    assert_eq!(
        client.uploaded_prefix_len(&good).await.unwrap(),
        0,
        "the upload starts again"
    );

    upload_first_chunk(&mut client, &good, chunk(0, 4)).await;
    client.write(tokio_stream::iter([chunk(4, 10)])).await.unwrap();
    assert_eq!(blobs.read(&good).unwrap(), &text[..]);
    assert_eq!(
        client.uploaded_prefix_len(&good).await.unwrap(),
        0,
        "it is complete"
    );
}

#[tokio::test]
async fn upload_must_match_length_and_digest() {
    let dir = tempfile::tempdir().unwrap();
    let blobs = BlobStore::open(dir.path()).unwrap();
    let mut client = blob_client(blobs.clone(), dir.path()).await;
    let chunk = |digest: Digest, offset: u64, total_bytes: u64, data: &'static [u8]| v1::Chunk {
        digest: Bytes::copy_from_slice(&digest.0),
        offset,
        total_bytes,
        data: Bytes::from_static(data),
    };
    let good = Digest::compute(b"0123456789");
    let mut codes = BTreeMap::new();
    for (name, chunks) in [
        ("another text", vec![chunk(good, 0, 10, b"012345678X")]),
        ("too short", vec![chunk(good, 0, 10, b"01234")]),
        ("too long", vec![chunk(good, 0, 5, b"0123456789")]),
        (
            "out of place",
            vec![chunk(good, 0, 10, b"01234"), chunk(good, 6, 10, b"6789")],
        ),
        ("nothing", vec![]),
    ] {
        let status = client.write(stream::iter(chunks)).await.unwrap_err();
        codes.insert(name, status.code());
    }
    let invalid = tonic::Code::InvalidArgument;
    let expected = BTreeMap::from([
        ("another text", tonic::Code::DataLoss),
        ("too short", invalid),
        ("too long", invalid),
        ("out of place", invalid),
        ("nothing", invalid),
    ]);
    assert_eq!(codes, expected);
    assert!(blobs.read(&good).is_err());

    let chunks = vec![chunk(good, 0, 10, b"01234"), chunk(good, 5, 10, b"56789")];
    client.write(stream::iter(chunks)).await.unwrap();
    assert_eq!(blobs.read(&good).unwrap(), Bytes::from_static(b"0123456789"));
}

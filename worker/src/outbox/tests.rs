//! Tests of the outbox and its files. A crash is simulated by reopening the directory.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use std::fs;

use roundhouse_proto::link::{JobResult, RunningLease};
use roundhouse_proto::{
    Digest, Failure, FailureClass, GenerationOutcome, JobKind, Payload, RunId, SessionEvent, StopReason,
};
use uuid::Uuid;

use super::*;

/// How long a test waits for an expected event.
const PATIENCE: Duration = roundhouse_tests::WAIT_MAX;
/// A delay that is longer than any test.
const NEVER: Duration = Duration::from_secs(3_600);

fn lease(seq: u64) -> LeaseId {
    LeaseId { epoch: 1, seq }
}

fn job() -> JobId {
    JobId {
        run: RunId(Uuid::from_u128(1)),
        problem: 1,
        kind: JobKind::Generate,
    }
}

fn request(of: LeaseId, seq: u64) -> WorkerMsg {
    WorkerMsg::Session {
        job: job(),
        lease: of,
        seq,
        event: SessionEvent::TestRequest {
            round: 0,
            program: Payload::text("print(1)"),
            cases: Digest::compute(b"cases"),
            cases_n: 1,
            full_output: false,
        },
    }
}

fn finished(of: LeaseId, seq: u64) -> WorkerMsg {
    WorkerMsg::Session {
        job: job(),
        lease: of,
        seq,
        event: SessionEvent::Finished(GenerationOutcome {
            program: None,
            stop_reason: StopReason::NoCode,
            patched: Vec::new(),
            notes: Vec::new(),
            unaccounted: 0,
        }),
    }
}

fn result(of: LeaseId) -> WorkerMsg {
    let failure = Failure::new(FailureClass::Job, "no");
    WorkerMsg::Result {
        job: job(),
        lease: of,
        result: JobResult::Failed {
            failure,
            unaccounted: 0,
        },
    }
}

fn restarted(lease: LeaseId) -> WorkerMsg {
    WorkerMsg::Abandoned { lease }
}

struct OutboxFixture {
    dir: tempfile::TempDir,
    limits: OutboxLimits,
}

impl OutboxFixture {
    fn new(bytes_max: u64, result_delay: Duration) -> Self {
        Self {
            dir: tempfile::tempdir().unwrap(),
            limits: OutboxLimits {
                bytes_max,
                event_delay: Duration::ZERO,
                result_delay,
            },
        }
    }

    fn open(&self) -> Outbox {
        Outbox::open(self.dir.path().to_owned(), self.limits).unwrap()
    }

    /// Returns the messages on disk, by lease.
    fn messages_on_disk(&self) -> Vec<(String, Vec<WorkerMsg>)> {
        let files = file::list(self.dir.path()).unwrap();
        let files = files.into_iter().filter_map(|(path, lease)| {
            // The file may have been removed since it was listed.
            let bytes = fs::read(&path).ok()?.into();
            let messages = file::decode(&bytes).unwrap().messages;
            let messages = messages.into_iter().map(|message| message.msg).collect();
            Some((lease.to_string(), messages))
        });
        files.collect()
    }
}

/// Adds an event, waits for the write attempt, and returns whether the event is on disk.
async fn put(outbox: &Outbox, message: impl Into<OutboxMessage>) -> bool {
    let message = message.into();
    let WorkerMsg::Session { lease, seq, .. } = message.msg else {
        panic!("only events can be awaited");
    };
    outbox.put(lease, job(), message);
    let is_on_disk = || outbox.messages().is_on_disk(lease, seq);
    wait_for(outbox, || is_on_disk().is_some()).await;
    is_on_disk() == Some(true)
}

fn acknowledge(outbox: &Outbox, lease: LeaseId, seq: Option<u64>) -> Option<WorkerMsg> {
    outbox.change(|messages| messages.acknowledge(lease, seq))
}

fn sent(outbox: &Outbox) -> Vec<WorkerMsg> {
    std::iter::from_fn(|| outbox.messages().take_next()).collect()
}

/// Waits until the disk writer has made `condition` true.
async fn wait_for(outbox: &Outbox, condition: impl Fn() -> bool) {
    let mut changed = outbox.changed();
    let waiting = changed.wait_for(|_| condition());
    tokio::time::timeout(PATIENCE, waiting).await.unwrap().unwrap();
}

#[tokio::test]
async fn stored_events_are_resent_after_restart() {
    let bench = OutboxFixture::new(1 << 20, NEVER);
    let outbox = bench.open();
    assert!(put(&outbox, request(lease(1), 1)).await);
    assert_eq!(
        bench.messages_on_disk(),
        [("1.1".to_owned(), vec![request(lease(1), 1)])]
    );
    assert_eq!(sent(&outbox), [request(lease(1), 1)]);
    assert!(put(&outbox, request(lease(1), 2)).await);
    // As with `kill -9`, nothing is cleaned up.
    std::mem::drop(outbox);

    let outbox = bench.open();
    let inventory = RunningLease {
        job: job(),
        lease: lease(1),
        last_seq: 2,
        running_ms: 0,
    };
    assert_eq!(outbox.messages().inventory(), [inventory]);
    outbox.change(|messages| messages.begin_link(1));
    assert_eq!(sent(&outbox), [request(lease(1), 1), request(lease(1), 2)]);
    assert_eq!(acknowledge(&outbox, lease(1), Some(1)), None);
    // The job died with the previous process, so it is returned to the coordinator.
    assert_eq!(acknowledge(&outbox, lease(1), Some(2)), Some(restarted(lease(1))));
    wait_for(&outbox, || outbox.size() == OutboxSize::default()).await;
    assert_eq!(
        (bench.messages_on_disk(), outbox.messages().inventory()),
        (vec![], vec![])
    );
}

#[tokio::test]
async fn finished_job_is_not_returned_after_restart() {
    let bench = OutboxFixture::new(1 << 20, NEVER);
    let outbox = bench.open();
    assert!(put(&outbox, finished(lease(1), 1)).await);
    drop(outbox);
    let outbox = bench.open();
    assert_eq!(acknowledge(&outbox, lease(1), Some(1)), None);
}

#[tokio::test]
async fn final_ack_removes_the_lease_file() {
    let bench = OutboxFixture::new(1 << 20, NEVER);
    let outbox = bench.open();
    assert!(put(&outbox, request(lease(1), 1)).await);
    assert_eq!(acknowledge(&outbox, lease(1), Some(1)), None);
    wait_for(&outbox, || bench.messages_on_disk().is_empty()).await;
    assert!(put(&outbox, request(lease(1), 2)).await);
    assert_eq!(
        bench.messages_on_disk(),
        [("1.1".to_owned(), vec![request(lease(1), 2)])]
    );
}

#[tokio::test]
async fn result_is_written_after_delay_or_flush() {
    let bench = OutboxFixture::new(1 << 20, NEVER);
    let outbox = bench.open();
    outbox.put(lease(1), job(), result(lease(1)).into());
    assert_eq!(sent(&outbox), [result(lease(1))]);
    assert!(put(&outbox, request(lease(2), 1)).await);
    assert_eq!(
        bench.messages_on_disk(),
        [("1.2".to_owned(), vec![request(lease(2), 1)])]
    );
    outbox.flush(PATIENCE).await;
    let both = [
        ("1.1".to_owned(), vec![result(lease(1))]),
        ("1.2".to_owned(), vec![request(lease(2), 1)]),
    ];
    assert_eq!(bench.messages_on_disk(), both);

    let bench = OutboxFixture::new(1 << 20, Duration::ZERO);
    let outbox = bench.open();
    outbox.put(lease(1), job(), result(lease(1)).into());
    wait_for(&outbox, || outbox.size().file_bytes > 0).await;
    assert_eq!(
        bench.messages_on_disk(),
        [("1.1".to_owned(), vec![result(lease(1))])]
    );
    assert_eq!(acknowledge(&outbox, lease(1), None), None);
}

#[tokio::test]
async fn promptly_acknowledged_event_is_never_written() {
    let mut bench = OutboxFixture::new(1 << 20, NEVER);
    bench.limits.event_delay = NEVER;
    let outbox = bench.open();
    outbox.put(lease(1), job(), request(lease(1), 1).into());
    assert_eq!(sent(&outbox), [request(lease(1), 1)]);
    assert_eq!(acknowledge(&outbox, lease(1), Some(1)), None);
    outbox.flush(PATIENCE).await;
    assert_eq!(
        (bench.messages_on_disk(), outbox.size()),
        (vec![], OutboxSize::default())
    );
}

#[tokio::test]
async fn messages_are_resent_under_the_new_lease() {
    let bench = OutboxFixture::new(1 << 20, NEVER);
    let outbox = bench.open();
    assert!(put(&outbox, request(lease(1), 1)).await);
    assert_eq!(sent(&outbox), [request(lease(1), 1)]);
    let new = LeaseId { epoch: 2, seq: 7 };
    assert!(outbox.change(|messages| messages.adopt(lease(1), new)));
    assert!(!outbox.change(|messages| messages.adopt(lease(9), new)));
    assert_eq!(sent(&outbox), [request(new, 1)]);
    assert_eq!(acknowledge(&outbox, lease(1), Some(1)), None);
    outbox.flush(PATIENCE).await;
    assert_eq!(
        bench.messages_on_disk(),
        [("2.7".to_owned(), vec![request(lease(1), 1)])]
    );
    drop(outbox);
    let outbox = bench.open();
    assert_eq!(sent(&outbox), [request(new, 1)]);
    assert_eq!(acknowledge(&outbox, new, Some(1)), Some(restarted(new)));
}

#[tokio::test]
async fn missing_blobs_block_only_their_own_lease() {
    let bench = OutboxFixture::new(1 << 20, NEVER);
    let outbox = bench.open();
    let blob = Bytes::from_static(b"long");
    let message = OutboxMessage {
        msg: request(lease(1), 1),
        blobs: vec![blob.clone()],
    };
    assert!(put(&outbox, message).await);
    assert!(put(&outbox, request(lease(1), 2)).await);
    assert!(put(&outbox, request(lease(2), 1)).await);
    assert_eq!(sent(&outbox), [request(lease(2), 1)]);
    assert!(
        outbox.messages().take_upload().is_none(),
        "it may be for another coordinator"
    );
    outbox.change(|messages| messages.begin_link(4));
    assert_eq!(sent(&outbox), [request(lease(2), 1)]);
    let upload = outbox.messages().take_upload().unwrap();
    assert_eq!(upload.blobs, std::slice::from_ref(&blob));
    assert!(outbox.messages().take_upload().is_none());
    outbox.change(|messages| messages.end_upload(&upload, false));
    assert_eq!(sent(&outbox), []);
    let upload = outbox.messages().take_upload().unwrap();
    outbox.change(|messages| messages.end_upload(&upload, true));
    assert_eq!(sent(&outbox), [request(lease(1), 1), request(lease(1), 2)]);

    // The coordinator still has the blobs unless it has restarted, in which case it may have deleted them.
    outbox.change(|messages| messages.begin_link(4));
    assert_eq!(sent(&outbox).len(), 3);
    outbox.change(|messages| messages.begin_link(5));
    assert_eq!(sent(&outbox), [request(lease(2), 1)]);
    assert_eq!(outbox.messages().take_upload().unwrap().blobs, [blob]);
}

#[tokio::test]
async fn full_outbox_keeps_messages_and_recovers() {
    let one = file::encode(&[request(lease(1), 1).into()]).len() as u64;
    let bench = OutboxFixture::new(one + 20, NEVER);
    let outbox = bench.open();
    assert!(put(&outbox, request(lease(1), 1)).await);
    assert!(!outbox.messages().is_full());
    // The message is sent even though it could not be written to disk.
    assert!(!put(&outbox, request(lease(2), 1)).await);
    assert!(outbox.messages().is_full());
    assert_eq!(sent(&outbox), [request(lease(1), 1), request(lease(2), 1)]);
    assert_eq!(acknowledge(&outbox, lease(2), Some(1)), None);
    assert!(!outbox.messages().is_full());
    assert_eq!(acknowledge(&outbox, lease(1), Some(1)), None);
    wait_for(&outbox, || outbox.size() == OutboxSize::default()).await;
    assert!(put(&outbox, request(lease(3), 1)).await);
}

#[tokio::test]
async fn failed_write_is_retried() {
    let bench = OutboxFixture::new(1 << 20, NEVER);
    let outbox = bench.open();
    let away = bench.dir.path().with_extension("away");
    fs::rename(bench.dir.path(), &away).unwrap();
    assert!(!put(&outbox, request(lease(1), 1)).await);
    assert!(outbox.messages().is_full());
    fs::rename(&away, bench.dir.path()).unwrap();
    wait_for(&outbox, || !outbox.messages().is_full()).await;
    assert_eq!(
        bench.messages_on_disk(),
        [("1.1".to_owned(), vec![request(lease(1), 1)])]
    );
}

#[tokio::test]
async fn failed_rename_does_not_block_sending() {
    let bench = OutboxFixture::new(1 << 20, NEVER);
    let outbox = bench.open();
    assert!(put(&outbox, request(lease(1), 1)).await);
    let away = bench.dir.path().with_extension("away");
    fs::rename(bench.dir.path(), &away).unwrap();
    let new = LeaseId { epoch: 2, seq: 7 };
    assert!(outbox.change(|messages| messages.adopt(lease(1), new)));
    assert!(!put(&outbox, request(new, 2)).await);
    assert_eq!(sent(&outbox), [request(new, 1), request(new, 2)]);
    fs::rename(&away, bench.dir.path()).unwrap();
    wait_for(&outbox, || !outbox.messages().is_full()).await;
    let both = vec![request(lease(1), 1), request(new, 2)];
    assert_eq!(bench.messages_on_disk(), [("2.7".to_owned(), both)]);
}

#[tokio::test]
async fn next_message_recreates_a_deleted_file() {
    let new = LeaseId { epoch: 2, seq: 7 };
    for name in [lease(1), new] {
        let bench = OutboxFixture::new(1 << 20, NEVER);
        let outbox = bench.open();
        assert!(put(&outbox, request(lease(1), 1)).await);
        fs::remove_file(file::path_of(bench.dir.path(), lease(1))).unwrap();
        if name == new {
            assert!(outbox.change(|messages| messages.adopt(lease(1), new)));
        }
        assert!(put(&outbox, request(name, 2)).await);
        let both = vec![request(lease(1), 1), request(name, 2)];
        assert_eq!(bench.messages_on_disk(), [(name.to_string(), both)]);
        assert_eq!(sent(&outbox).len(), 2);
    }
}

#[test]
fn ack_during_a_write_removes_the_file() {
    let mut messages = PendingMessages::default();
    messages.put(lease(1), job(), request(lease(1), 1).into(), Instant::now());
    let write = messages.next_write(Instant::now()).unwrap();
    assert_eq!(write.messages, [request(lease(1), 1).into()]);
    messages.acknowledge(lease(1), Some(1));
    messages.end_write(&write, Some(100), Instant::now());
    assert_eq!(
        messages.size(),
        OutboxSize {
            messages: 0,
            file_bytes: 100
        }
    );
    let write = messages.next_write(Instant::now()).unwrap();
    assert_eq!(write.messages, []);
    messages.end_write(&write, Some(0), Instant::now());
    assert_eq!(
        (messages.next_write(Instant::now()), messages.size()),
        (None, OutboxSize::default())
    );
}

/// Returns the state in which lease 1 has one event, in a file of 100 bytes.
fn one_written_event() -> PendingMessages {
    let mut messages = PendingMessages::default();
    messages.put(lease(1), job(), request(lease(1), 1).into(), Instant::now());
    let write = messages.next_write(Instant::now()).unwrap();
    messages.end_write(&write, Some(100), Instant::now());
    messages
}

#[test]
fn file_counts_until_its_removal_has_ended() {
    let mut messages = one_written_event();
    let only_the_file = OutboxSize {
        messages: 0,
        file_bytes: 100,
    };

    messages.forget(lease(1));
    let removal = messages.next_write(Instant::now()).unwrap();
    assert_eq!((messages.size(), messages.is_written()), (only_the_file, false));

    messages.end_write(&removal, Some(0), Instant::now());
    assert_eq!(
        (messages.size(), messages.is_written()),
        (OutboxSize::default(), true)
    );
}

#[test]
fn adopted_lease_is_unwritten_until_its_file_is_renamed() {
    let mut messages = one_written_event();
    assert!(messages.adopt(lease(1), lease(2)));
    assert!(!messages.is_written());

    let rename = messages.next_write(Instant::now()).unwrap();
    messages.end_write(&rename, Some(100), Instant::now());
    assert!(messages.is_written());
}

#[tokio::test]
async fn flush_waits_for_removal_of_acknowledged_files() {
    let bench = OutboxFixture::new(1 << 20, NEVER);
    let outbox = bench.open();
    assert!(put(&outbox, request(lease(1), 1)).await);
    assert_eq!(acknowledge(&outbox, lease(1), Some(1)), None);
    outbox.flush(PATIENCE).await;
    assert_eq!(bench.messages_on_disk(), []);
}

#[tokio::test]
async fn replaced_file_does_not_count_against_the_limit() {
    let both = [request(lease(1), 1).into(), request(lease(1), 2).into()];
    let bench = OutboxFixture::new(file::encode(&both).len() as u64, NEVER);
    let outbox = bench.open();
    for message in both {
        assert!(put(&outbox, message).await);
    }
}

#[tokio::test]
async fn forgetting_lease_removes_file_and_returns_unsent_events() {
    let bench = OutboxFixture::new(1 << 20, NEVER);
    let outbox = bench.open();
    assert!(put(&outbox, request(lease(1), 1)).await);
    assert_eq!(sent(&outbox).len(), 1);
    assert!(put(&outbox, request(lease(1), 2)).await);
    outbox.put(lease(1), job(), result(lease(1)).into());
    assert_eq!(
        outbox.change(|messages| messages.forget(lease(1))),
        [request(lease(1), 2)]
    );
    assert!(!outbox.change(|messages| messages.close(lease(1), None)));
    wait_for(&outbox, || outbox.size() == OutboxSize::default()).await;
    assert_eq!((sent(&outbox), bench.messages_on_disk()), (vec![], vec![]));
}

#[tokio::test]
async fn job_is_returned_after_last_ack() {
    let bench = OutboxFixture::new(1 << 20, NEVER);
    let outbox = bench.open();
    assert!(put(&outbox, request(lease(1), 1)).await);
    let nack = WorkerMsg::Nack {
        lease: lease(1),
        reason: "401".to_owned(),
        unaccounted: 3,
        is_outage: false,
        edited_file: None,
        small_context: None,
        needed_api: None,
    };
    assert!(outbox.change(|messages| messages.close(lease(1), Some(&nack))));
    assert_eq!(acknowledge(&outbox, lease(1), Some(1)), Some(nack));
}

#[tokio::test]
async fn outbox_recovers_truncated_files_but_rejects_newer_versions() {
    let bench = OutboxFixture::new(1 << 20, NEVER);
    let outbox = bench.open();
    assert!(put(&outbox, request(lease(1), 1)).await);
    assert!(put(&outbox, request(lease(1), 2)).await);
    drop(outbox);
    let path = file::path_of(bench.dir.path(), lease(1));
    let whole = fs::read(&path).unwrap();
    fs::write(&path, &whole[..whole.len() - 1]).unwrap();
    let outbox = bench.open();
    assert_eq!(sent(&outbox), [request(lease(1), 1)]);
    drop(outbox);
    assert_eq!(
        fs::read(bench.dir.path().join("1-1.spool.torn")).unwrap(),
        whole[..whole.len() - 1]
    );

    let mut newer = whole;
    newer[7] += 1;
    fs::write(&path, newer).unwrap();
    let refused = Outbox::open(bench.dir.path().to_owned(), bench.limits).unwrap_err();
    let expected = format!(
        "`{}` was written by a newer version of this program\nhint: start that version with the same `--data-dir`, or \
         this one with another",
        path.display()
    );
    assert_eq!(refused.to_string(), expected);
}

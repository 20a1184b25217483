//! Conformance tests for every store, and tests for opening the on-disk store.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use roundhouse_core::record::{
    JobOutcome, JobRecord, LeaseHistory, PendingFile, RunRecord, SessionRecord, StoreWrite, StoredRecords,
    StoredState, UserPause,
};
use roundhouse_proto::{
    Digest, Failure, FailureClass, GenerationOutcome, JobId, JobKind, LeaseId, Payload, RunId, SessionEvent,
    StopReason, WorkerId,
};
use roundhouse_tests::postgres::PostgresServer;
use uuid::Uuid;

use crate::store::journal::{self, JournalLine};
use crate::store::memory::CommitFault;
use crate::store::{MemoryStore, RECORD_BYTES_MAX, RecordStore, SledStore, StoreError, format_error_chain};

/// Returns the run id for the number `n`.
pub(in crate::store) fn run(n: u128) -> RunId {
    RunId(Uuid::from_u128(n))
}

/// Returns a write for a small job in run 1.
pub(in crate::store) fn job(problem: u32) -> StoreWrite {
    StoreWrite::Job(job_record(problem, JobKind::Evaluate, StoredState::Queued))
}

/// The state of a job that failed with a message of `n` bytes.
pub(in crate::store) fn error_of_bytes(n: usize) -> StoredState {
    let message = "x".repeat(n);
    StoredState::Settled(JobOutcome::Error(Failure::new(FailureClass::Job, message)))
}

fn job_record(problem: u32, kind: JobKind, state: StoredState) -> JobRecord {
    let job = JobId {
        run: run(1),
        problem,
        kind,
    };
    JobRecord {
        replica: None,
        worker_name: state.outcome().map(|_| "host".to_owned()),
        job,
        attempts: 1,
        failed_attempts: 0,
        subject: None,
        busy_ms: 5,
        at_ms: 7,
        state,
        calls_unaccounted: 0,
        last_failure: Some("the sandbox died".to_owned()),
        history: LeaseHistory::default(),
    }
}

fn worker(n: u128) -> WorkerId {
    WorkerId(Uuid::from_u128(n))
}

pub(in crate::store) fn run_record(n: u128, slots: u32) -> RunRecord {
    RunRecord {
        limits: None,
        rooms: Vec::new(),
        is_restored: false,
        defers_judging: false,
        awaits_source: false,
        asked_again: None,
        has_former_limits: false,
        source: None,
        shared_budget: None,
        needs_budget: false,
        loss_repeats: Default::default(),
        repeated_unix_us: None,
        comparisons: None,
        library_lists: Vec::new(),
        continued_group: None,
        totals: None,
        owner: None,
        run: run(n),
        spec: Digest::compute(b"spec"),
        first_grant_ms: Some(3),
        generation_slots: slots,
        evaluation_slots: 1,
        cores: 2,
        finished: None,
        cancelled: None,
        cancel_cause: None,
        endpoint: None,
        interpreter: Some("CPython 3.11".to_owned()),
        priority: -7,
        budget: None,
        pause: Some(UserPause {
            by: "anna".to_owned(),
            reason: "中文".to_owned(),
        }),
    }
}

/// Returns a `Finished` event with sequence number `seq` for a problem's session.
pub(in crate::store) fn session(problem: u32, seq: u64) -> SessionRecord {
    let program = Some(Payload::text("print(1)\n# 中文"));
    let event = SessionEvent::Finished(GenerationOutcome {
        program,
        stop_reason: StopReason::Passed,
        patched: vec!["import sys".to_owned()],
        notes: Vec::new(),
        unaccounted: 0,
    });
    SessionRecord {
        job: JobId {
            run: run(1),
            problem,
            kind: JobKind::Generate,
        },
        seq,
        at_ms: seq * 10,
        sender: None,
        caller: None,
        event,
    }
}

/// Checks the full contract of a store. Each call to `open` must reopen the same store.
fn conforms<S: RecordStore>(open: impl Fn() -> S) {
    let mut store = open();
    assert_eq!(
        store.load().unwrap(),
        StoredRecords::default(),
        "a new store is empty"
    );

    let leased = StoredState::Leased {
        lease: LeaseId { epoch: 1, seq: 9 },
        worker: worker(5),
    };
    let tests = |round| JobKind::RoundTests {
        round,
        program: Digest::compute(b"program"),
    };
    let reports = PendingFile::Reports { run: run(1) };
    let round = PendingFile::Round {
        run: run(1),
        problem: 2,
        round: 10,
    };
    let statements = PendingFile::Statements { run: run(1) };
    let first = store
        .commit(&[
            StoreWrite::Epoch(1),
            StoreWrite::Run(run_record(2, 1)),
            StoreWrite::Run(run_record(1, 1)),
            StoreWrite::Job(job_record(300, JobKind::Generate, leased.clone())),
            StoreWrite::Job(job_record(2, tests(10), StoredState::Queued)),
            StoreWrite::Job(job_record(2, tests(9), StoredState::Queued)),
            StoreWrite::Job(job_record(2, JobKind::Generate, StoredState::Queued)),
            StoreWrite::Pending(reports),
            StoreWrite::Pending(round),
            StoreWrite::Pending(statements),
            StoreWrite::Draining(worker(2)),
            StoreWrite::Draining(worker(1)),
            StoreWrite::Draining(worker(3)),
        ])
        .unwrap();
    let sessions = [(300, 1), (2, 256), (2, 1), (2, 2)].map(|(problem, seq)| session(problem, seq));
    let second = store.commit(&sessions.clone().map(StoreWrite::Session)).unwrap();
    assert!(first < second, "numbers rise");

    // Later writes overwrite earlier ones, even within a single commit.
    let third = store
        .commit(&[
            StoreWrite::Epoch(2),
            StoreWrite::Run(run_record(1, 7)),
            StoreWrite::Run(run_record(1, 8)),
            StoreWrite::Job(job_record(2, tests(9), error_of_bytes(10))),
            StoreWrite::Written(reports),
            StoreWrite::Written(statements),
            StoreWrite::Pending(statements),
            StoreWrite::DrainEnded(worker(1)),
            StoreWrite::DrainEnded(worker(3)),
            StoreWrite::Draining(worker(3)),
            StoreWrite::Pending(PendingFile::Session {
                run: run(1),
                problem: 2,
            }),
            StoreWrite::Written(PendingFile::Session {
                run: run(1),
                problem: 2,
            }),
        ])
        .unwrap();

    let [s300, s256, s1, s2] = sessions;
    let expected = StoredRecords {
        epoch: 2,
        runs: vec![run_record(1, 8), run_record(2, 1)],
        jobs: vec![
            job_record(2, JobKind::Generate, StoredState::Queued),
            job_record(2, tests(9), error_of_bytes(10)),
            job_record(2, tests(10), StoredState::Queued),
            job_record(300, JobKind::Generate, leased),
        ],
        sessions: vec![s1, s2, s256, s300],
        pending: vec![statements, round],
        draining: vec![worker(2), worker(3)],
    };
    assert_eq!(store.load().unwrap(), expected);

    // A rejected commit stores nothing and leaves the store open.
    let too_large = StoreWrite::Job(job_record(9, JobKind::Evaluate, error_of_bytes(RECORD_BYTES_MAX)));
    let error = store.commit(&[StoreWrite::Epoch(3), too_large]).unwrap_err();
    assert!(
        matches!(
            error,
            StoreError::TooLarge {
                record: "job",
                max: RECORD_BYTES_MAX,
                ..
            }
        ) && !error.is_transient(),
        "{error}"
    );
    assert_eq!(store.load().unwrap(), expected);

    drop(store);
    let mut store = open();
    assert_eq!(
        store.load().unwrap(),
        expected,
        "a reopened store has the same contents"
    );

    // Repeating a write changes nothing.
    let fourth = store
        .commit(&[
            StoreWrite::Epoch(2),
            StoreWrite::Session(session(2, 1)),
            StoreWrite::Written(reports),
        ])
        .unwrap();
    assert!(third < fourth, "numbers rise over restarts");
    assert_eq!(store.load().unwrap(), expected);

    // Deleting a run removes all of its records, including those written earlier in the same commit.
    let other = StoreWrite::Run(run_record(2, 9));
    let pending = StoreWrite::Pending(PendingFile::Session {
        run: run(1),
        problem: 7,
    });
    store
        .commit(&[job(77), pending, StoreWrite::Deleted(run(1)), other])
        .unwrap();
    let without = StoredRecords {
        epoch: 2,
        runs: vec![run_record(2, 9)],
        // The records that mark workers as draining do not belong to any run.
        draining: vec![worker(2), worker(3)],
        ..StoredRecords::default()
    };
    assert_eq!(store.load().unwrap(), without);
    store.commit(&[StoreWrite::Deleted(run(1))]).unwrap();
    drop(store);
    let mut store = open();
    assert_eq!(store.load().unwrap(), without, "a deletion is durable");
    store
        .commit(&[StoreWrite::Run(run_record(1, 3)), job(2)])
        .unwrap();
    let again = store.load().unwrap();
    assert_eq!(
        (again.runs.len(), again.jobs.len(), again.sessions.len()),
        (2, 1, 0)
    );

    // Commit the largest allowed record, then commit far more writes than fit in one commit group.
    let longest = |n| job_record(1, JobKind::Evaluate, error_of_bytes(n));
    let overhead = serde_json::to_vec(&longest(0)).unwrap().len() + 1;
    store
        .commit(&[StoreWrite::Job(longest(RECORD_BYTES_MAX - overhead))])
        .unwrap();
    assert!(
        store
            .commit(&[StoreWrite::Job(longest(RECORD_BYTES_MAX - overhead + 1))])
            .is_err()
    );
    store
        .commit(&(1_000..6_000).map(job).collect::<Vec<_>>())
        .unwrap();
    drop(store);
    assert_eq!(open().load().unwrap().jobs.len(), again.jobs.len() + 1 + 5_000);
}

#[test]
fn memory_store_meets_the_store_contract() {
    let disk = MemoryStore::new();
    conforms(|| disk.clone());
}

#[test]
fn sled_store_meets_the_store_contract() {
    let dir = tempfile::tempdir().unwrap();
    conforms(|| SledStore::open(dir.path()).unwrap());
}

#[test]
fn postgres_store_meets_the_store_contract() {
    let Some(server) = PostgresServer::start() else {
        return;
    };
    conforms(|| super::shared::take_over(&server));
}

#[test]
fn memory_store_must_be_reopened_after_failure() {
    let mut store = MemoryStore::new();
    store.fail_after(1, CommitFault::Lost);
    store.commit(&[job(1)]).unwrap();
    assert!(matches!(
        store.commit(&[job(2)]),
        Err(StoreError::Database { .. })
    ));
    store.heal();
    assert!(matches!(store.commit(&[job(2)]), Err(StoreError::Closed)));
    let mut store = store.clone();
    assert_eq!(store.load().unwrap().jobs.len(), 1);
    assert_eq!(store.commit(&[job(2)]).unwrap(), 2);
}

#[test]
fn each_write_is_journaled_under_its_run() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = SledStore::open(dir.path()).unwrap();
    let (other, file) = (
        StoreWrite::Run(run_record(2, 1)),
        PendingFile::Reports { run: run(1) },
    );
    store.commit(&[StoreWrite::Epoch(1)]).unwrap();
    store
        .commit(&[job(1), other.clone(), StoreWrite::Pending(file)])
        .unwrap();
    store.commit(&[StoreWrite::Written(file)]).unwrap();

    let lines = |path: &Path| {
        journal::lines(path)
            .unwrap()
            .collect::<Result<Vec<_>, _>>()
            .unwrap()
    };
    let line = |commit, of, write| JournalLine { commit, of, write };
    assert_eq!(
        lines(&dir.path().join("events.jsonl")),
        [
            line(1, 2, StoreWrite::Schema(7)),
            line(1, 2, StoreWrite::Epoch(1))
        ]
    );
    assert_eq!(lines(&journal::run_file(dir.path(), run(2))), [line(2, 3, other)]);
    assert_eq!(
        lines(&journal::run_file(dir.path(), run(1))),
        [
            line(2, 3, job(1)),
            line(2, 3, StoreWrite::Pending(file)),
            line(3, 1, StoreWrite::Written(file))
        ]
    );
    assert_eq!(journal::journal_files(dir.path()).unwrap().len(), 3);
    store.commit(&[StoreWrite::Deleted(run(1))]).unwrap();
    assert_eq!(journal::journal_files(dir.path()).unwrap().len(), 2);
    store.commit(&[job(1)]).unwrap();
    assert_eq!(
        lines(&journal::run_file(dir.path(), run(1))),
        [line(5, 1, job(1))]
    );
}

#[test]
fn open_truncates_uncommitted_journal_lines() {
    let dir = tempfile::tempdir().unwrap();
    SledStore::open(dir.path())
        .unwrap()
        .commit(&[StoreWrite::Epoch(1), job(1)])
        .unwrap();
    let path = journal::run_file(dir.path(), run(1));
    let before = fs::read_to_string(&path).unwrap();
    fs::write(
        &path,
        format!(
            "{before}{}{{\"comm",
            before.replace("\"commit\":1", "\"commit\":2")
        ),
    )
    .unwrap();
    drop(SledStore::open(dir.path()).unwrap());
    assert_eq!(fs::read_to_string(&path).unwrap(), before);
}

#[test]
fn data_directory_is_private() {
    let dir = tempfile::tempdir().unwrap();
    let data_dir = dir.path().join("a/b");
    SledStore::open(&data_dir).unwrap();
    assert_eq!(
        fs::metadata(&data_dir).unwrap().permissions().mode() & 0o777,
        0o700
    );
}

#[test]
fn locked_data_directory_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let _store = SledStore::open(dir.path()).unwrap();
    let error = SledStore::open(dir.path()).unwrap_err();
    assert_eq!(
        error.to_string(),
        format!(
            "`{}` is in use by another coordinator: process {}",
            dir.path().display(),
            std::process::id()
        )
    );
}

#[test]
fn directory_creation_error_includes_path() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("file"), "").unwrap();
    let error = SledStore::open(&dir.path().join("file/data")).unwrap_err();
    let path = dir.path().join("file/data");
    let expected = format!(
        "cannot make directory `{}`: Not a directory (os error 20)",
        path.display()
    );
    assert_eq!(format_error_chain(&error), expected);
}

#[test]
fn open_removes_unfinished_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    SledStore::open(dir.path()).unwrap().commit(&[job(1)]).unwrap();
    let torn = dir.path().join("db/snap.00000000000000FF.generating");
    fs::write(&torn, "torn").unwrap();
    assert_eq!(SledStore::open(dir.path()).unwrap().load().unwrap().jobs.len(), 1);
    assert!(!torn.exists());
}

#[test]
fn newer_store_version_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let db = sled::open(dir.path().join("db")).unwrap();
    db.insert("Mschema", &8_u32.to_be_bytes()).unwrap();
    drop(db);
    let error = SledStore::open(dir.path()).unwrap_err().to_string();
    assert!(
        error.contains("has version 8, but this release supports versions up to 7; use a newer release"),
        "{error}"
    );
}

#[test]
fn first_commit_gives_an_older_store_and_its_journal_this_version() {
    let dir = tempfile::tempdir().unwrap();
    let version = |store: &SledStore| {
        let mut entries = store.entries().map(Result::unwrap);
        entries.find(|(key, _)| key == b"Mschema").unwrap().1
    };
    let versions_in_journal = || {
        let journal = fs::read_to_string(dir.path().join("events.jsonl")).unwrap();
        journal.matches(r#""schema":7"#).count()
    };
    let mut store = SledStore::open(dir.path()).unwrap();
    store.commit(&[StoreWrite::Schema(2)]).unwrap();
    assert_eq!(versions_in_journal(), 1);
    drop(store);

    let mut store = SledStore::open(dir.path()).unwrap();
    store.load().unwrap();
    assert_eq!(version(&store), [0, 0, 0, 2]);

    store.commit(&[StoreWrite::Epoch(1)]).unwrap();
    store.commit(&[StoreWrite::Epoch(2)]).unwrap();
    assert_eq!(version(&store), [0, 0, 0, 7]);
    assert_eq!(versions_in_journal(), 2);
    drop(store);

    fs::remove_dir_all(dir.path().join("db")).unwrap();
    crate::store::repair::repair(dir.path()).unwrap();
    assert_eq!(version(&SledStore::open(dir.path()).unwrap()), [0, 0, 0, 7]);
}

#[test]
fn store_fails_to_open_if_database_was_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = SledStore::open(dir.path()).unwrap();
    store.commit(&[StoreWrite::Epoch(1)]).unwrap();
    store.commit(&[StoreWrite::Epoch(2)]).unwrap();
    drop(store);
    let journal = dir.path().join("events.jsonl");
    let before = fs::read(&journal).unwrap();
    fs::remove_dir_all(dir.path().join("db")).unwrap();
    let error = SledStore::open(dir.path()).unwrap_err();
    assert!(
        matches!(
            error,
            StoreError::Behind {
                stored: 0,
                written: 2,
                ..
            }
        ),
        "{error}"
    );
    assert_eq!(fs::read(&journal).unwrap(), before);
}

#[test]
fn corrupt_store_never_loses_data_silently() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = SledStore::open(dir.path()).unwrap();
    for n in 1..=200 {
        store.commit(&[job(n), StoreWrite::Epoch(n)]).unwrap();
    }
    drop(store);
    let journal = dir.path().join("events.jsonl");
    let before = fs::read(&journal).unwrap();
    let db = dir.path().join("db/db");
    let whole = fs::read(&db).unwrap();
    for damage in ["zeroes", "noise", "half", "record"] {
        let mut bytes = whole.clone();
        let n = bytes.len();
        match damage {
            "zeroes" => bytes[..4096].fill(0),
            "noise" => bytes
                .iter_mut()
                .step_by(7)
                .for_each(|byte| *byte = byte.wrapping_mul(31)),
            "half" => bytes.truncate(n / 20),
            _ => bytes[n / 40..n / 40 + 16].fill(0xff),
        }
        fs::write(&db, bytes).unwrap();
        for entry in fs::read_dir(dir.path().join("db")).unwrap().map(Result::unwrap) {
            if entry.file_name().to_str().unwrap().starts_with("snap.") {
                fs::remove_file(entry.path()).unwrap();
            }
        }
        match SledStore::open(dir.path()) {
            Err(error) => assert!(
                matches!(error, StoreError::Behind { .. } | StoreError::Damaged { .. }),
                "{damage}: {}",
                format_error_chain(&error)
            ),
            Ok(mut store) => assert_eq!(store.load().unwrap().jobs.len(), 200, "{damage}"),
        }
        assert_eq!(fs::read(&journal).unwrap(), before, "{damage}");
    }
}

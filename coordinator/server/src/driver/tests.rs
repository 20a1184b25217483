//! Tests that the driver stops cleanly, and that nothing but the store can stall the driver.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use roundhouse_core::CoordinatorTimeouts;
use roundhouse_core::record::{
    JobOutcome, JobRecord, LeaseHistory, PendingFile, RunRecord, StoredRecords, StoredState,
};
use roundhouse_core::run::RunSpec;
use roundhouse_core::runs::pending_files::FILE_REQUESTS_MAX;
use roundhouse_proto::link::{Hello, WorkerMsg};
use roundhouse_proto::{Digest, Failure, FailureClass, JobId, JobKind, ProblemSpec, Role, WorkerId};
use roundhouse_runtime::backoff::Backoff;
use tokio::task::JoinHandle;
use uuid::Uuid;

use super::*;
use roundhouse_storage::store::committer::{CommitTimings, QUEUE_MAX};
use roundhouse_storage::store::memory::CommitFault;
use roundhouse_storage::store::{MemoryStore, RecordStore, StoreError};
use roundhouse_tests::run_fixture::Fixture;

/// The timeout for waiting on a condition.
const WAIT_MAX: Duration = roundhouse_tests::WAIT_MAX;

struct DriverFixture {
    events: DriverHandle,
    written: mpsc::Sender<Event>,
    stop: DropGuard,
    driving: JoinHandle<bool>,
}

/// Starts a driver whose store fails every write.
async fn driver_of_a_failing_store() -> DriverFixture {
    let store = MemoryStore::new();
    store.fail_after(0, CommitFault::Lost);
    let timings = CommitTimings {
        linger: Duration::ZERO,
        backoff: Backoff {
            first: Duration::from_millis(1),
            longest: Duration::from_millis(4),
        },
        close_max: Duration::from_millis(50),
    };
    let reopen = || {
        Err(StoreError::InUse {
            dir: "memory".into(),
            holder: None,
        })
    };
    let committer = Committer::start_with(timings, store, reopen, |_| {}).unwrap();
    let clock = CoreClock::start();
    let mut first = Effects::default();
    let core = Coordinator::start(
        CoordinatorTimeouts::default(),
        StoredRecords::default(),
        &BTreeMap::new(),
        clock.now(),
        &mut first,
    );
    let channels = DriverChannels::default();
    let written = channels.written.clone();
    let (driver, events) =
        CoreDriver::new(core, first, clock, committer, WorkerLinks::default(), channels).await;
    let stop = CancellationToken::new();
    let driving = tokio::spawn(driver.run(stop.clone()));
    let stop = stop.drop_guard();
    DriverFixture {
        events,
        written,
        stop,
        driving,
    }
}

/// Starts a driver with a working store. Its core considers a link lost after `silence_ms`.
async fn driver_of_a_working_store(silence_ms: u64) -> (DriverFixture, WorkerLinks) {
    let links = WorkerLinks::default();
    let open = links.clone();
    let release = move |releases: Vec<DeferredAction>| {
        for release in releases {
            match release {
                DeferredAction::Command(Command::Close { link }) => open.close(link),
                DeferredAction::Command(_) => {}
                DeferredAction::Reply(reply) => reply(),
            }
        }
    };
    let reopen = || {
        Err(StoreError::InUse {
            dir: "memory".into(),
            holder: None,
        })
    };
    let committer = Committer::start(MemoryStore::new(), reopen, release).unwrap();
    let clock = CoreClock::start();
    let mut first = Effects::default();
    let timing = CoordinatorTimeouts {
        silence_ms,
        ..CoordinatorTimeouts::default()
    };
    let specs = BTreeMap::new();
    let core = Coordinator::start(timing, StoredRecords::default(), &specs, clock.now(), &mut first);
    let channels = DriverChannels::default();
    let written = channels.written.clone();
    let (driver, events) = CoreDriver::new(core, first, clock, committer, links.clone(), channels).await;
    let stop = CancellationToken::new();
    let driving = tokio::spawn(driver.run(stop.clone()));
    let stop = stop.drop_guard();
    let bench = DriverFixture {
        events,
        written,
        stop,
        driving,
    };
    (bench, links)
}

/// Returns an event that makes the core produce a command.
fn joined(link: usize) -> Event {
    Event::Joined {
        link: LinkId(link as u64),
        hello: Box::new(Hello {
            build: "test".to_owned(),
            worker: WorkerId(Uuid::from_u128(link as u128)),
            name: "test".to_owned(),
            slots: BTreeMap::from([(Role::Gen, 1)]),
            languages: Vec::new(),
            isolation: None,
            cores: 1,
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
        }),
    }
}

async fn ends(driving: JoinHandle<bool>) {
    let ended = tokio::time::timeout(WAIT_MAX, driving).await;
    ended.expect("the driver exits").unwrap();
}

#[tokio::test]
async fn driver_stops_despite_failing_store() {
    let bench = driver_of_a_failing_store().await;
    // Fill the committer's and the driver's queues.
    let mut link = 0;
    let full = async {
        while link <= QUEUE_MAX + EVENTS_MAX && bench.events.send(joined(link)).await {
            link += 1;
        }
    };
    tokio::time::timeout(WAIT_MAX, full)
        .await
        .expect("the queues have room for these");
    assert!(link > QUEUE_MAX + EVENTS_MAX, "{link}");
    // The queues stay full, because nothing was stored.
    let no_more = tokio::time::timeout(Duration::from_millis(300), async {
        while bench.events.send(joined(link)).await {
            link += 1;
        }
    });
    assert!(no_more.await.is_err());
    drop(bench.stop);
    ends(bench.driving).await;
    assert!(!bench.events.send(joined(0)).await);
    assert!(bench.written.is_closed());
}

#[tokio::test]
async fn driver_stops_when_file_writer_exits() {
    let bench = driver_of_a_failing_store().await;
    drop(bench.written);
    ends(bench.driving).await;
}

/// A number of pending files that exceeds the total capacity of the queues between the core, the committer and the file
/// writer.
const BACKLOG: u32 = 20_500;

/// Builds a finished run in which every session failed and no session files have been written yet.
fn backlog() -> (Arc<RunSpec>, Vec<StoreWrite>) {
    let mut spec = RunSpec::clone(&Fixture::sample().run.spec);
    let problem = spec.problems[0].clone();
    let problem = |position| ProblemSpec {
        sample: 0,
        position,
        name: format!("problem_{position}"),
        ..problem.clone()
    };
    spec.problems = (1..=BACKLOG).map(problem).collect();
    let run = spec.run;
    let record = RunRecord {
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
        run,
        spec: Digest::compute(b"spec"),
        first_grant_ms: None,
        generation_slots: 0,
        evaluation_slots: 0,
        cores: 0,
        finished: Some(stamp()),
        cancelled: None,
        cancel_cause: None,
        endpoint: None,
        interpreter: None,
        priority: 0,
        pause: None,
        budget: None,
    };
    let job = |problem| JobRecord {
        replica: None,
        worker_name: None,
        job: JobId {
            run,
            problem,
            kind: JobKind::Generate,
        },
        attempts: 1,
        failed_attempts: 0,
        subject: None,
        busy_ms: 0,
        at_ms: 0,
        calls_unaccounted: 0,
        last_failure: None,
        state: StoredState::Settled(JobOutcome::Error(Failure::new(FailureClass::Model, "gone"))),
        history: LeaseHistory::default(),
    };
    let mut writes = vec![StoreWrite::Run(record)];
    for problem in 1..=BACKLOG {
        writes.push(StoreWrite::Job(job(problem)));
        writes.push(StoreWrite::Pending(PendingFile::Session { run, problem }));
    }
    (Arc::new(spec), writes)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stalled_run_directory_delays_only_file_writes() {
    let (spec, writes) = backlog();
    let mut store = MemoryStore::new();
    store.commit(&writes).unwrap();
    let (files, wanted) = roundhouse_results::writer::queue();
    let (progress, _progress) = mpsc::channel(EVENTS_MAX);
    let executor = CommandExecutor {
        links: WorkerLinks::default(),
        files,
        progress,
        watchers: RunWatchers::default(),
    };
    let mut first = Effects::default();
    let clock = CoreClock::start();
    let specs = BTreeMap::from([(spec.run, spec)]);
    let stored = store.load().unwrap();
    let core = Coordinator::start(
        CoordinatorTimeouts::default(),
        stored,
        &specs,
        clock.now(),
        &mut first,
    );
    let reopen = || unreachable!("the store does not fail");
    let release = move |releases| executor.execute(releases);
    let committer = Committer::start(store.clone(), reopen, release).unwrap();
    let channels = DriverChannels::default();
    let written = channels.written.clone();
    let (driver, events) =
        CoreDriver::new(core, first, clock, committer, WorkerLinks::default(), channels).await;
    let stop = CancellationToken::new();
    let driving = tokio::spawn(driver.run(stop.clone()));
    let stop = stop.drop_guard();

    // The core still responds while no files are being written.
    for _ in 0..2 {
        let seen = events.query(|core, _| core.runs().len());
        let seen = tokio::time::timeout(WAIT_MAX, seen).await;
        assert_eq!(seen.expect("the coordinator responds"), Some(1));
    }
    let asked: Vec<_> = wanted.try_iter().collect();
    assert_eq!(asked.len(), FILE_REQUESTS_MAX);
    // Simulate the directory becoming writable again.
    let writing = tokio::task::spawn_blocking(move || {
        let rest = (asked.len()..BACKLOG as usize).map(|_| wanted.recv_timeout(WAIT_MAX).unwrap());
        for files in asked.into_iter().chain(rest) {
            let event = Event::FileWritten(files.pending());
            written.blocking_send(event).unwrap();
        }
        written
    });
    let _written = writing.await.unwrap();
    events.query(|_, _| ()).await;
    drop(stop);
    ends(driving).await;
    assert_eq!(store.load().unwrap().pending, []);
}

/// Sends events faster than the driver handles them.
async fn flood(events: DriverHandle, link: LinkId) {
    while events
        .send(Event::Received {
            link,
            msg: WorkerMsg::Credit {
                role: Role::Gen,
                n: 0,
            },
        })
        .await
    {}
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ticks_continue_during_event_flood() {
    let (bench, links) = driver_of_a_working_store(2_000).await;
    let (silent, mut outgoing, _) = links.open();
    let (loud, _, _) = links.open();
    for link in [silent, loud] {
        bench.events.send(joined(usize::try_from(link.0).unwrap())).await;
    }
    let floods: Vec<_> = (0..4)
        .map(|_| tokio::spawn(flood(bench.events.clone(), loud)))
        .collect();
    let is_closed = async { while outgoing.recv().await.is_some() {} };
    tokio::time::timeout(WAIT_MAX, is_closed)
        .await
        .expect("the silent link is closed");
    let links_open: Vec<LinkId> = links.table.lock().open.keys().copied().collect();
    assert_eq!(links_open, [loud], "the other link stays open");
    drop(bench.stop);
    ends(bench.driving).await;
    for flood in floods {
        flood.await.unwrap();
    }
}

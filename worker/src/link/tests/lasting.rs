//! Tests that jobs and messages survive a lost connection, a coordinator restart or a worker exit.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::sync_channel;

use roundhouse_proto::{CoordinatorId, SessionEvent, link::RunningLease};

use super::*;

fn newer() -> LeaseId {
    LeaseId { epoch: 2, seq: 5 }
}

/// Builds a session event for job 1.
fn event(of: LeaseId, seq: u64) -> WorkerMsg {
    WorkerMsg::Session {
        job: job(1),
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

fn credit() -> WorkerMsg {
    let role = Role::Eval;
    WorkerMsg::Credit { role, n: 1 }
}

impl LinkFixture {
    fn deliver_event(&self, seq: u64) -> JoinHandle<Result<(), VoidLease>> {
        let link = Arc::clone(&self.link);
        tokio::spawn(async move { link.deliver(lease(1), event(lease(1), seq).into()).await })
    }

    /// Simulates `kill -9` and a restart of the worker.
    async fn restart(self) -> Self {
        self.running_link.abort();
        let _ = self.running_link.await;
        let gate = Arc::new(Semaphore::new(Semaphore::MAX_PERMITS));
        gated_bench(
            self.dir,
            gate,
            INVENTORY_EVERY,
            OutboxLimits::with_capacity(1 << 20),
        )
    }
}

async fn done<T>(task: JoinHandle<T>) -> T {
    tokio::time::timeout(PATIENCE, task).await.unwrap().unwrap()
}

#[tokio::test]
async fn job_with_new_lease_still_accepts_old_one() {
    let mut bench = bench();
    let mut side = bench.next_link().await;
    side.welcome().await;
    bench.grant(&side, 1..2).await;
    let delivered = bench.deliver_event(1);
    assert_eq!(side.receive().await, Some(event(lease(1), 1)));
    drop(side);

    let mut side = bench.next_link().await;
    let expected = JoinMessages {
        running: vec![lease(1)],
        spooled: vec![lease(1)],
        resent: vec![event(lease(1), 1)],
        offered_slots: CAPACITY - 1,
    };
    assert_eq!(side.welcome_by(2).await, expected);
    let adopt = CoordMsg::Adopt {
        old: lease(1),
        new: newer(),
    };
    side.send(adopt.clone()).await;
    assert_eq!(side.receive().await, Some(event(newer(), 1)));
    // A repeated message changes nothing.
    side.send(adopt).await;
    let report = |lease, round| CoordMsg::TestReport {
        lease,
        round,
        report: Ok(Payload::Inline(Bytes::new())),
    };
    side.send(report(lease(1), 0)).await;
    side.send(report(newer(), 1)).await;
    side.send(CoordMsg::Ack {
        lease: newer(),
        seq: 1,
    })
    .await;
    assert_eq!(done(delivered).await, Ok(()));
    let updates = bench.link.updates(lease(1)).unwrap();
    assert_eq!(
        updates.borrow().reports.keys().copied().collect::<Vec<_>>(),
        [0, 1]
    );

    // The job still uses its first lease, and the coordinator's messages may also refer to that lease.
    let delivered = bench.deliver_event(2);
    assert_eq!(side.receive().await, Some(event(newer(), 2)));
    side.send(CoordMsg::Ack {
        lease: lease(1),
        seq: 2,
    })
    .await;
    assert_eq!(done(delivered).await, Ok(()));
    assert_eq!(bench.link.counters.jobs_adopted.get(), 1);
    bench.link.release(lease(1)).await;
    assert_eq!(side.receive().await, Some(credit()));
    assert!(bench.link.updates(newer()).is_none());
}

#[tokio::test]
async fn request_to_adopt_unknown_job_is_refused() {
    let mut bench = bench();
    let mut side = bench.next_link().await;
    side.welcome().await;
    side.send(CoordMsg::Adopt {
        old: lease(1),
        new: newer(),
    })
    .await;
    let nack = WorkerMsg::Nack {
        lease: newer(),
        reason: "nothing of it is here any more".to_owned(),
        unaccounted: 0,
        is_outage: false,
        edited_file: None,
        small_context: None,
        needed_api: None,
    };
    assert_eq!(side.receive().await, Some(nack));
}

#[tokio::test]
async fn resending_completes_before_replies_are_read() {
    let mut bench = bench();
    let mut side = bench.next_link().await;
    side.welcome().await;
    bench.grant(&side, 1..2).await;
    let delivered = bench.deliver_event(1);
    assert_eq!(side.receive().await, Some(event(lease(1), 1)));
    drop(side);

    let mut side = bench.next_link().await;
    assert!(matches!(side.receive().await, Some(WorkerMsg::Hello(_))));
    side.send_welcome(2).await;
    // This message arrives before the worker has resent anything.
    side.send(CoordMsg::Forget { lease: lease(1) }).await;
    assert!(matches!(side.receive().await, Some(WorkerMsg::Inventory { .. })));
    assert_eq!(side.receive().await, Some(event(lease(1), 1)));
    assert!(matches!(side.receive().await, Some(WorkerMsg::Credit { .. })));
    assert_eq!(done(delivered).await, Err(VoidLease));
    // The worker sends `Dropped` only after the job has stopped.
    bench.link.started(lease(1)).await;
    assert_eq!(side.receive().await, Some(WorkerMsg::Started { lease: lease(1) }));
    bench.link.release(lease(1)).await;
    assert_eq!(side.receive().await, Some(WorkerMsg::Dropped { lease: lease(1) }));
    assert_eq!(side.receive().await, Some(credit()));
    assert_eq!(bench.link.outbox.size().messages, 0);
}

#[tokio::test]
async fn restarted_worker_resends_messages_then_returns_job() {
    let mut bench = bench();
    let mut side = bench.next_link().await;
    side.welcome().await;
    bench.grant(&side, 1..2).await;
    let delivered = bench.deliver_event(1);
    assert_eq!(side.receive().await, Some(event(lease(1), 1)));
    bench.link.outbox.flush(PATIENCE).await;
    delivered.abort();
    drop(side);

    let mut bench = bench.restart().await;
    let mut side = bench.next_link().await;
    let expected = JoinMessages {
        running: vec![],
        spooled: vec![lease(1)],
        resent: vec![event(lease(1), 1)],
        offered_slots: CAPACITY,
    };
    assert_eq!(side.welcome_by(1).await, expected);
    side.send(CoordMsg::Ack {
        lease: lease(1),
        seq: 1,
    })
    .await;
    let abandoned = WorkerMsg::Abandoned { lease: lease(1) };
    assert_eq!(side.receive().await, Some(abandoned));
    side.send(CoordMsg::Forget { lease: lease(1) }).await;
    assert_eq!(side.receive().await, Some(WorkerMsg::Dropped { lease: lease(1) }));
}

#[tokio::test]
async fn delivery_waits_for_ack_even_after_flush() {
    let mut bench = bench();
    let mut side = bench.next_link().await;
    side.welcome().await;
    bench.grant(&side, 1..2).await;
    let delivered = bench.deliver_event(1);
    assert_eq!(side.receive().await, Some(event(lease(1), 1)));
    drop(side);
    let mut state = bench.link.state();
    state.wait_for(|state| *state != LinkState::Up).await.unwrap();
    bench.link.outbox.flush(PATIENCE).await;

    let mut side = bench.next_link().await;
    assert_eq!(side.welcome_by(1).await.resent, [event(lease(1), 1)]);
    // If delivery did not wait for the acknowledgement, it would have finished by now.
    assert!(!delivered.is_finished());
    side.send(CoordMsg::Ack {
        lease: lease(1),
        seq: 1,
    })
    .await;
    assert_eq!(done(delivered).await, Ok(()));
}

#[tokio::test]
async fn outbox_is_sent_only_to_its_owner() {
    let welcome = |id| CoordMsg::Welcome {
        epoch: 1,
        lease_ms: 60_000,
        ping_ms: 2_000,
        coordinator: CoordinatorId(Uuid::from_u128(id)),
    };
    let mut bench = bench();
    let mut side = bench.next_link().await;
    assert!(matches!(side.receive().await, Some(WorkerMsg::Hello(_))));
    side.send(welcome(1)).await;
    assert!(matches!(side.receive().await, Some(WorkerMsg::Inventory { .. })));
    assert!(matches!(side.receive().await, Some(WorkerMsg::Credit { .. })));
    let outbox = &bench.link.outbox;
    outbox.put(lease(1), job(1), event(lease(1), 1).into());
    assert_eq!(side.receive().await, Some(event(lease(1), 1)));
    drop(side);

    let mut side = bench.next_link().await;
    assert!(matches!(side.receive().await, Some(WorkerMsg::Hello(_))));
    side.send(welcome(2)).await;
    assert_eq!(side.receive().await, None);
    let ended = tokio::time::timeout(PATIENCE, &mut bench.running_link).await;
    assert!(matches!(
        ended.unwrap().unwrap(),
        Err(LinkError::OwnerMismatch(_))
    ));
    assert_eq!(bench.link.outbox.size().messages, 1);
    bench.link.outbox.flush(PATIENCE).await;

    let LinkFixture { dir, .. } = bench;
    let gate = Arc::new(Semaphore::new(Semaphore::MAX_PERMITS));
    let mut bench = gated_bench(dir, gate, INVENTORY_EVERY, OutboxLimits::with_capacity(1 << 20));
    let mut side = bench.next_link().await;
    assert!(matches!(side.receive().await, Some(WorkerMsg::Hello(_))));
    side.send(welcome(1)).await;
    assert!(matches!(side.receive().await, Some(WorkerMsg::Inventory { .. })));
    assert_eq!(side.receive().await, Some(event(lease(1), 1)));
}

#[tokio::test]
async fn worker_with_full_outbox_refuses_new_jobs() {
    let mut bench = bench_with(INVENTORY_EVERY, OutboxLimits::with_capacity(1));
    let mut side = bench.next_link().await;
    side.welcome().await;
    bench.grant(&side, 1..3).await;
    let delivered = bench.deliver_event(1);
    assert_eq!(side.receive().await, Some(event(lease(1), 1)));
    bench.link.outbox.flush(PATIENCE).await;
    let late = grant(3);
    assert_eq!(bench.link.refusal(&late), Some("the spool of the worker is full"));
    bench.link.release(lease(2)).await;
    side.send(CoordMsg::Ack {
        lease: lease(1),
        seq: 1,
    })
    .await;
    // Only now does the worker offer the freed slot.
    assert_eq!(side.receive().await, Some(credit()));
    assert_eq!(done(delivered).await, Ok(()));
    assert_eq!(bench.link.refusal(&late), None);
}

#[tokio::test]
async fn held_jobs_are_reported_periodically() {
    let inventory_every = Duration::from_millis(20);
    let mut bench = bench_with(inventory_every, OutboxLimits::with_capacity(1 << 20));
    let mut side = bench.next_link().await;
    side.welcome().await;
    bench.grant(&side, 1..2).await;
    loop {
        let Some(WorkerMsg::Inventory { running, spooled, .. }) = side.receive().await else {
            panic!("the worker sends nothing else");
        };
        assert_eq!(spooled, []);
        if let [RunningLease { lease: held, .. }] = running[..] {
            assert_eq!(held, lease(1));
            break;
        }
    }
}

#[tokio::test]
async fn finishing_worker_awaits_acks_for_recovered_messages() {
    let bench = bench();
    let outbox = &bench.link.outbox;
    outbox.put(lease(1), job(1), event(lease(1), 1).into());
    outbox.flush(PATIENCE).await;
    let mut bench = bench.restart().await;
    let mut side = bench.next_link().await;
    assert_eq!(side.welcome_by(1).await.resent, [event(lease(1), 1)]);
    assert_eq!(bench.link.finish(), 0);
    assert!(!*bench.link.is_leaving.borrow());
    side.send(CoordMsg::Ack {
        lease: lease(1),
        seq: 1,
    })
    .await;
    let mut last = side.receive().await;
    if let Some(WorkerMsg::Inventory { is_leaving: true, .. }) = last {
        last = side.receive().await;
    }
    assert!(matches!(
        last,
        Some(WorkerMsg::Goodbye { .. } | WorkerMsg::Abandoned { .. })
    ));
    drop(side);
    assert!(done(bench.running_link).await.is_ok());
}

#[tokio::test]
async fn worker_retries_while_its_id_is_in_use() {
    let mut bench = bench();
    for _ in 0..3 {
        let mut side = bench.next_link().await;
        assert!(matches!(side.receive().await, Some(WorkerMsg::Hello(_))));
        side.send(CoordMsg::Restarting {
            retry_after_ms: 1,
            reason: Some("another process is joined".to_owned()),
        })
        .await;
    }
    let mut side = bench.next_link().await;
    assert_eq!(side.welcome().await, (vec![], CAPACITY));
}

#[tokio::test]
async fn finishing_worker_exits_if_coordinator_is_unreachable() {
    let mut bench = bench();
    let mut side = bench.next_link().await;
    side.welcome().await;
    bench.grant(&side, 1..2).await;
    bench.link.finish();
    let watchdog = tokio::spawn(crate::link::leaving::when_unreachable(
        Arc::clone(&bench.link),
        Duration::ZERO,
    ));
    let mut state = bench.link.state();
    assert_eq!(*state.borrow_and_update(), LinkState::Up);
    assert!(!watchdog.is_finished());
    bench.running_link.abort();
    drop(side);
    bench.link.state.send_replace(LinkState::Down(Instant::now()));
    done(watchdog).await;
    assert!(*bench.link.is_leaving.borrow());
}

#[tokio::test]
async fn unanswered_pings_trigger_reconnect() {
    let mut bench = bench();
    bench.running_link.abort();
    let socket = bench.dir.path().join("silent");
    let (links_in, links) = mpsc::channel(8);
    serve(&socket, links_in, Arc::new(Semaphore::new(8)));
    bench.links = links;
    let (grants_in, _grants) = mpsc::channel(8);
    let link = Arc::clone(&bench.link);
    let options = ConnectOptions {
        silence: SilencePolicy::Ends,
        ..options(socket)
    };
    let running_link = tokio::spawn(async move { link.run(options, grants_in, notices()).await });
    let mut first = bench.next_link().await;
    assert!(matches!(first.receive().await, Some(WorkerMsg::Hello(_))));
    first.send_welcome_with_ping(1, 100).await;
    // The first connection stays open and silent.
    let mut second = bench.next_link().await;
    second.welcome_by(1).await;
    assert_eq!(bench.link.counters.links_lost.get(), 1);
    drop(first);
    running_link.abort();
}

#[test]
fn busy_threads_do_not_block_pings() {
    const THREADS: usize = 2;
    let runtime = |n| {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        builder.worker_threads(n).enable_all().build().unwrap()
    };
    let (outside, main) = (runtime(1), runtime(THREADS));
    let mut bench = outside.block_on(async { bench() });
    bench.running_link.abort();
    let socket = bench.dir.path().join("pinged");
    let (links_in, links) = mpsc::channel(8);
    outside.block_on(async { serve(&socket, links_in, Arc::new(Semaphore::new(8))) });
    bench.links = links;
    let (grants_in, _grants) = mpsc::channel(8);
    let _end = main
        .block_on(async { bench.link.run_on_thread(options(socket), grants_in, notices()) })
        .unwrap();
    let mut side = outside.block_on(bench.next_link());

    let (busy_in, busy) = sync_channel(THREADS);
    let mut releases = Vec::new();
    for _ in 0..THREADS {
        let (release, released) = sync_channel::<()>(0);
        let busy_in = busy_in.clone();
        main.spawn(async move {
            busy_in.send(()).unwrap();
            // Block the thread until the sender is dropped.
            let _ = released.recv();
        });
        releases.push(release);
    }
    (0..THREADS).for_each(|_| busy.recv().unwrap());
    let has_run = Arc::new(AtomicBool::new(false));
    main.spawn({
        let has_run = Arc::clone(&has_run);
        async move { has_run.store(true, Ordering::SeqCst) }
    });

    outside.block_on(async {
        side.send_welcome_with_ping(1, 100).await;
        let mut pings = 0;
        while pings < 5 {
            let msg = tokio::time::timeout(PATIENCE, side.incoming.message())
                .await
                .unwrap();
            let msg = WorkerMsg::try_from(msg.unwrap().unwrap()).unwrap();
            pings += u32::from(matches!(msg, WorkerMsg::Ping { .. }));
        }
    });
    assert!(!has_run.load(Ordering::SeqCst), "a thread was free");
    drop(releases);
    bench.link.leave();
}

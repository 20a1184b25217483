//! Tests of a worker that disconnects, either on its own or because the coordinator drains it.

use std::collections::BTreeMap;

use super::*;

#[tokio::test]
async fn leaving_worker_sends_goodbye_despite_holding_a_job() {
    let mut bench = bench();
    let mut side = bench.next_link().await;
    side.welcome().await;
    bench.grant(&side, 1..2).await;
    bench.link.leave();
    assert!(matches!(side.receive().await, Some(WorkerMsg::Goodbye { .. })));
    drop(side);
    assert!(bench.running_link.await.unwrap().is_ok());
}

#[tokio::test]
async fn worker_that_leaves_while_connecting_sends_goodbye() {
    let gate = Arc::new(Semaphore::new(0));
    let limits = OutboxLimits::with_capacity(1 << 20);
    let dir = tempfile::tempdir().unwrap();
    let mut bench = gated_bench(dir, Arc::clone(&gate), INVENTORY_EVERY, limits);
    let mut side = bench.next_link().await;
    assert!(matches!(side.receive().await, Some(WorkerMsg::Hello(_))));
    bench.link.leave();
    gate.add_permits(1);
    assert!(matches!(side.receive().await, Some(WorkerMsg::Goodbye { .. })));
    drop(side);
    assert!(bench.running_link.await.unwrap().is_ok());
}

#[tokio::test]
async fn drained_worker_exits_when_idle() {
    let mut bench = bench();
    let mut side = bench.next_link().await;
    side.welcome().await;
    bench.grant(&side, 1..2).await;
    side.send(CoordMsg::Drain { last: true }).await;
    side.send(CoordMsg::Ack {
        lease: lease(1),
        seq: 0,
    })
    .await;
    let mut updates = bench.link.updates(lease(1)).unwrap();
    updates.wait_for(|updates| updates.result_acked).await.unwrap();
    assert!(!bench.running_link.is_finished());
    bench.link.release(lease(1)).await;
    assert!(matches!(side.receive().await, Some(WorkerMsg::Goodbye { .. })));
    drop(side);
    assert!(bench.running_link.await.unwrap().is_ok());
}

#[tokio::test]
async fn slots_are_offered_again_when_drain_ends() {
    let mut bench = bench();
    let mut side = bench.next_link().await;
    side.welcome().await;
    bench.grant(&side, 1..4).await;
    side.send(CoordMsg::Drain { last: true }).await;
    let (acked, seq) = (lease(1), 0);
    side.send(CoordMsg::Ack { lease: acked, seq }).await;
    let mut updates = bench.link.updates(acked).unwrap();
    updates.wait_for(|updates| updates.result_acked).await.unwrap();
    assert!(bench.link.refusal(&grant(4)).is_some());
    bench.link.release(lease(1)).await;
    bench.link.release(lease(2)).await;
    side.send(CoordMsg::Undrain).await;
    let (role, n) = (Role::Eval, 2);
    assert_eq!(side.receive().await, Some(WorkerMsg::Credit { role, n }));
    assert_eq!(bench.link.refusal(&grant(4)), None);
    bench.link.release(lease(3)).await;
    assert_eq!(side.receive().await, Some(WorkerMsg::Credit { role, n: 1 }));
    assert!(!bench.running_link.is_finished());
}

#[tokio::test]
async fn reconnecting_cancels_the_order_to_drain() {
    let mut bench = bench();
    let mut side = bench.next_link().await;
    side.welcome().await;
    bench.grant(&side, 1..2).await;
    side.send(CoordMsg::Drain { last: true }).await;
    drop(side);
    let mut side = bench.next_link().await;
    assert_eq!(side.welcome().await, (vec![lease(1)], CAPACITY - 1));
}

#[tokio::test]
async fn worker_can_leave_without_a_coordinator() {
    let (grants_in, _grants) = mpsc::channel(1);
    let bench = bench();
    let dir = tempfile::tempdir().unwrap();
    let options = options(dir.path().join("nobody"));
    let link = Arc::clone(&bench.link);
    bench.running_link.abort();
    let running_link = tokio::spawn({
        let link = Arc::clone(&link);
        async move { link.run(options, grants_in, notices()).await }
    });
    link.leave();
    let ended = tokio::time::timeout(PATIENCE, running_link).await;
    assert!(ended.unwrap().unwrap().is_ok());
}

#[tokio::test]
async fn finishing_worker_stops_offering_slots_then_exits() {
    let mut bench = bench();
    let mut side = bench.next_link().await;
    side.welcome().await;
    bench.grant(&side, 1..3).await;
    assert_eq!(bench.link.finish(), 2);
    assert!(
        matches!(
            side.receive().await,
            Some(WorkerMsg::Inventory { is_leaving: true, .. })
        ),
        "the worker immediately reports that it accepts no more jobs"
    );
    let late = grant(3);
    assert!(bench.link.refusal(&late).is_some());
    bench.grant(&side, 3..4).await;
    bench
        .link
        .return_job(lease(3), JobReturn::new("401".to_owned(), 2))
        .await;
    assert_eq!(side.receive().await, Some(nack(3)));
    bench.link.release(lease(1)).await;
    drop(side);

    let mut side = bench.next_link().await;
    assert!(matches!(side.receive().await, Some(WorkerMsg::Hello(_))));
    side.send_welcome(1).await;
    assert!(
        matches!(side.receive().await, Some(WorkerMsg::Inventory { running, is_leaving: true, .. }) if running.len() == 1)
    );
    bench.link.release(lease(2)).await;
    assert!(matches!(side.receive().await, Some(WorkerMsg::Goodbye { .. })));
    drop(side);
    assert!(bench.running_link.await.unwrap().is_ok());
}

/// Builds a leased session job. The session's tests may run on the same worker.
fn session(seq: u64) -> JobGrant {
    JobGrant {
        work: Work::Generate(roundhouse_proto::GenerateWork {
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
            statement: Digest::compute(b"s"),
            public_cases: None,
            reference: None,
            recording: None,
            endpoint: None,
            task: roundhouse_proto::TaskType::Stdio,
            time_limit_ms: None,
            memory_limit_bytes: None,
            settings: roundhouse_proto::SessionSettings::for_model("m"),
            resume: Vec::new(),
            reports: Vec::new(),
            prompts: None,
        }),
        ..grant(seq)
    }
}

#[tokio::test]
async fn finishing_worker_runs_tests_for_its_own_sessions() {
    let mut bench = bench();
    let mut side = bench.next_link().await;
    side.welcome().await;
    side.send(CoordMsg::Jobs(vec![session(1)])).await;
    assert_eq!(bench.grants.recv().await.map(|grant| grant.lease), Some(lease(1)));
    bench.link.finish();
    assert!(matches!(side.receive().await, Some(WorkerMsg::Inventory { .. })));
    let urgent = JobGrant {
        priority: Priority::URGENT,
        run_priority: 0,
        ..grant(2)
    };
    assert_eq!(bench.link.refusal(&urgent), None);
    assert!(bench.link.refusal(&grant(3)).is_some());
    assert!(bench.link.refusal(&session(4)).is_some());
    side.send(CoordMsg::Jobs(vec![urgent.clone()])).await;
    assert_eq!(bench.grants.recv().await, Some(urgent.clone()));
    bench.link.release(lease(2)).await;
    let credit = WorkerMsg::Credit {
        role: Role::Eval,
        n: 1,
    };
    assert_eq!(side.receive().await, Some(credit));
    bench.link.release(lease(1)).await;
    assert!(bench.link.refusal(&urgent).is_some());
    assert!(matches!(side.receive().await, Some(WorkerMsg::Goodbye { .. })));
}

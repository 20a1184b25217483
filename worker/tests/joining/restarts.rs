//! Tests of the state that a worker preserves when it is killed or suspended, or when its coordinator dies.

use std::path::Path;

use roundhouse_proto::work::Work;
use roundhouse_proto::{CoordinatorId, GenerationOutcome, LeaseId};
use uuid::Uuid;

use super::*;

const GEN: [&str; 4] = ["--role", "gen", "--slots", "1"];

fn newer() -> LeaseId {
    LeaseId { epoch: 2, seq: 1 }
}

fn start_in(dir: &Path, coordinator: &Coordinator, server: &ModelServer, more: &[&str]) -> Worker {
    let base = server.url();
    let mut args = GEN.to_vec();
    args.extend(["--data-dir", dir.to_str().unwrap()]);
    args.extend(more);
    Worker::start(coordinator, &args, &[("OPENAI_BASE_URL", base.as_str())])
}

/// Like `start_in`, but uses `stderr` as the worker's stderr.
fn start_on(stderr: Stdio, dir: &Path, coordinator: &Coordinator, server: &ModelServer) -> Worker {
    let base = server.url();
    let args = [&GEN[..], &["--data-dir", dir.to_str().unwrap()]].concat();
    let environment = [("OPENAI_BASE_URL", base.as_str())];
    Worker::start_with((Stdio::null(), stderr), coordinator, &args, &environment)
}

async fn grant(side: &MockConnection, coordinator: &Coordinator, seq: u64) {
    let session = session(seq, Some("openai"));
    side.send(CoordMsg::Jobs(vec![coordinator.grant(session)])).await;
}

/// Waits until an outbox file contains a message after its header.
async fn wait_for_file(path: &Path) {
    let waiting = async {
        while !path.metadata().is_ok_and(|file| file.len() > 8) {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    };
    let waited = tokio::time::timeout(PATIENCE, waiting).await;
    waited.expect("the message is in the spool");
}

/// Waits until a worker has stored its coordinator's id, which it does in the background.
async fn wait_for_coordinator_id(dir: &Path) {
    let path = dir.join("spool/coordinator");
    let waiting = async {
        while !std::fs::read_to_string(&path).is_ok_and(|text| text.lines().count() == 2) {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    };
    let waited = tokio::time::timeout(PATIENCE, waiting).await;
    waited.expect("the coordinator's id is stored");
}

fn is_model_reply(msg: &WorkerMsg) -> bool {
    matches!(
        msg,
        WorkerMsg::Session {
            event: SessionEvent::Said { .. },
            ..
        }
    )
}

fn welcome(coordinator: CoordinatorId) -> CoordMsg {
    CoordMsg::Welcome {
        epoch: 1,
        lease_ms: 60_000,
        ping_ms: 2_000,
        coordinator,
    }
}

fn goodbye(msg: Option<&WorkerMsg>) -> bool {
    matches!(msg, Some(WorkerMsg::Goodbye { .. }))
}

/// Rewrites a session message to use another lease.
fn with_lease(mut msg: WorkerMsg, name: LeaseId) -> WorkerMsg {
    if let WorkerMsg::Session { lease, .. } = &mut msg {
        *lease = name;
    }
    msg
}

#[tokio::test]
async fn unacknowledged_reply_survives_when_worker_is_killed() {
    let server = ModelServer::in_sequence([program()]);
    let mut coordinator = Coordinator::start().await;
    let dir = tempfile::tempdir().unwrap();
    let mut worker = start_in(dir.path(), &coordinator, &server, &[]);
    let mut side = coordinator.next_link().await;
    let first = side.welcome().await;
    assert_eq!(side.receive().await, credit(1));
    grant(&side, &coordinator, 1).await;
    assert_eq!(
        side.receive_any().await,
        Some(WorkerMsg::Started { lease: lease(1) })
    );
    let reply = side.receive().await.unwrap();
    assert!(is_model_reply(&reply), "{reply:?}");
    wait_for_file(&dir.path().join("spool/1-1.spool")).await;
    worker.child.kill().await.unwrap();
    drop(side);

    let worker = start_in(dir.path(), &coordinator, &server, &[]);
    let mut side = coordinator.next_link().await;
    let (hello, running, spooled) = side.welcome_by(1).await;
    assert_eq!(
        (hello.worker, running, spooled),
        (first.worker, vec![], vec![lease(1)])
    );
    assert_eq!(side.receive().await, Some(reply.clone()));
    assert_eq!(side.receive().await, credit(1));
    side.send(CoordMsg::Ack {
        lease: lease(1),
        seq: 1,
    })
    .await;
    let abandoned = WorkerMsg::Abandoned { lease: lease(1) };
    assert_eq!(side.receive().await, Some(abandoned));

    // The next attempt resumes from that reply, so only the coder is called.
    let WorkerMsg::Session { event, .. } = reply else {
        panic!("it was checked above");
    };
    let mut next = coordinator.grant(session(2, Some("openai")));
    if let Work::Generate(work) = &mut next.work {
        work.resume = vec![event];
    }
    side.send(CoordMsg::Jobs(vec![next])).await;
    let (events, _) = acknowledge_events(&mut side).await;
    assert!(
        matches!(events.last(), Some(SessionEvent::Finished(_))),
        "{events:?}"
    );
    assert_eq!(server.calls_n(), 2);
    worker.signal(Signal::TERM);
    while !side.receives_goodbye().await {}
    drop(side);
    assert_eq!(worker.end().await.0, Some(0));
}

#[tokio::test]
async fn refused_worker_finishes_its_call_and_delivers_the_answer_later() {
    let (gate_in, gate) = std::sync::mpsc::sync_channel::<()>(1);
    let gate = std::sync::Mutex::new(gate);
    let server = ModelServer::start(move |_| {
        gate.lock().unwrap().recv().unwrap();
        program()
    });
    let mut coordinator = Coordinator::start().await;
    let dir = tempfile::tempdir().unwrap();
    let mut worker = start_in(dir.path(), &coordinator, &server, &[]);
    let mut side = coordinator.next_link().await;
    side.welcome().await;
    assert_eq!(side.receive().await, credit(1));
    grant(&side, &coordinator, 1).await;
    let allowing = async { while side.receive().await.is_some() {} };
    tokio::select! {
        () = allowing => panic!("the link has ended"),
        () = wait_for_calls(&server, 1) => {}
    }
    drop(side);

    let mut side = coordinator.next_link().await;
    assert!(matches!(side.receive().await, Some(WorkerMsg::Hello(_))));
    let reason = "another protocol".to_owned();
    side.send(CoordMsg::Reject { reason }).await;
    worker.wait_for_stderr("no longer accepts this worker").await;
    gate_in.send(()).unwrap();
    wait_for_file(&dir.path().join("spool/1-1.spool")).await;
    worker.child.kill().await.unwrap();

    let _worker = start_in(dir.path(), &coordinator, &server, &[]);
    let mut side = coordinator.next_link().await;
    let (_, _, spooled) = side.welcome_by(2).await;
    assert_eq!(spooled, [lease(1)]);
    assert!(side.receive().await.is_some_and(|msg| is_model_reply(&msg)));
    assert_eq!(server.calls_n(), 1);
}

#[tokio::test]
async fn next_call_waits_for_ack_from_coordinator() {
    let (gate_in, gate) = std::sync::mpsc::sync_channel::<()>(8);
    let gate = std::sync::Mutex::new(gate);
    let server = ModelServer::start(move |_| {
        let _ = gate.lock().unwrap().recv();
        program()
    });
    let mut coordinator = Coordinator::start().await;
    let dir = tempfile::tempdir().unwrap();
    let mut worker = start_in(dir.path(), &coordinator, &server, &[]);
    let mut side = coordinator.next_link().await;
    side.welcome().await;
    assert_eq!(side.receive().await, credit(1));
    grant(&side, &coordinator, 1).await;
    wait_for_calls(&server, 1).await;
    drop(side);
    let away = coordinator.stop().await;
    worker.wait_for_stderr("lost the connection").await;
    gate_in.send(()).unwrap();
    gate_in.send(()).unwrap();
    wait_for_file(&dir.path().join("spool/1-1.spool")).await;

    let mut coordinator = away.restart().await;
    let mut side = coordinator.next_link().await;
    let (_, running, spooled) = side.welcome_by(2).await;
    assert_eq!((running, spooled), (vec![lease(1)], vec![lease(1)]));
    // The second call has not started, so even if the job has been reassigned, at most one call is paid for twice.
    assert_eq!(server.calls_n(), 1);
    side.send(CoordMsg::Adopt {
        old: lease(1),
        new: newer(),
    })
    .await;
    let mut events = Vec::new();
    loop {
        match side.receive().await.unwrap() {
            WorkerMsg::Session { lease: of, .. } if of == lease(1) => {}
            msg @ WorkerMsg::Session { .. } => {
                assert_eq!(msg, with_lease(msg.clone(), newer()));
                let WorkerMsg::Session { seq, event, .. } = msg else {
                    unreachable!()
                };
                events.push(event);
                side.send(CoordMsg::Ack { lease: newer(), seq }).await;
            }
            WorkerMsg::Credit { n, .. } => {
                assert_eq!(n, 1);
                break;
            }
            other => panic!("{other:?}"),
        }
    }
    let reply = events
        .iter()
        .filter(|event| matches!(event, SessionEvent::Said { .. }));
    assert_eq!((reply.count(), server.calls_n()), (2, 2));
    assert!(matches!(
        events.last(),
        Some(SessionEvent::Finished(GenerationOutcome { program: Some(_), .. }))
    ));
    worker.signal(Signal::TERM);
    assert!(side.receives_goodbye().await);
    drop(side);
    assert_eq!(worker.end().await.0, Some(0));
}

#[tokio::test]
async fn running_job_can_be_cancelled_under_new_lease() {
    let server = ModelServer::in_sequence([ScriptedResponse::Hang]);
    let mut coordinator = Coordinator::start().await;
    let dir = tempfile::tempdir().unwrap();
    let worker = start_in(dir.path(), &coordinator, &server, &[]);
    let mut side = coordinator.next_link().await;
    side.welcome().await;
    assert_eq!(side.receive().await, credit(1));
    grant(&side, &coordinator, 1).await;
    wait_for_calls(&server, 1).await;
    drop(side);
    let mut side = coordinator.next_link().await;
    assert_eq!(side.welcome_by(2).await.1, [lease(1)]);
    side.send(CoordMsg::Adopt {
        old: lease(1),
        new: newer(),
    })
    .await;
    // The worker does not know this lease, so it reports the lease as dropped.
    side.send(CoordMsg::Forget { lease: lease(9) }).await;
    assert_eq!(side.receive().await, Some(WorkerMsg::Dropped { lease: lease(9) }));
    drop(side);
    let mut side = coordinator.next_link().await;
    assert_eq!(side.welcome_by(2).await.1, [newer()]);
    let reason = "the run is cancelled".to_owned();
    side.send(CoordMsg::Cancel {
        lease: newer(),
        reason,
    })
    .await;
    assert_eq!(side.receive().await, Some(WorkerMsg::Dropped { lease: newer() }));
    assert_eq!(side.receive().await, credit(1));
    assert_eq!(server.calls_n(), 1);
    worker.signal(Signal::TERM);
    assert!(side.receives_goodbye().await);
    drop(side);
    assert_eq!(worker.end().await.0, Some(0));
}

#[tokio::test]
async fn worker_drops_job_reassigned_during_its_suspension() {
    let server = ModelServer::in_sequence([ScriptedResponse::Hang]);
    let mut coordinator = Coordinator::start().await;
    let dir = tempfile::tempdir().unwrap();
    let worker = start_in(dir.path(), &coordinator, &server, &[]);
    let mut side = coordinator.next_link().await;
    side.welcome().await;
    assert_eq!(side.receive().await, credit(1));
    grant(&side, &coordinator, 1).await;
    wait_for_calls(&server, 1).await;
    worker.signal(Signal::STOP);
    drop(side);
    worker.signal(Signal::CONT);
    let mut side = coordinator.next_link().await;
    assert_eq!(side.welcome_by(1).await.1, [lease(1)]);
    side.send(CoordMsg::Forget { lease: lease(1) }).await;
    assert_eq!(side.receive().await, Some(WorkerMsg::Dropped { lease: lease(1) }));
    assert_eq!(side.receive().await, credit(1));
    worker.signal(Signal::TERM);
    assert!(side.receives_goodbye().await);
    drop(side);
    assert_eq!(worker.end().await.0, Some(0));
}

#[tokio::test]
async fn forced_exit_reports_undelivered_messages() {
    let server = ModelServer::in_sequence([program(), ScriptedResponse::Hang]);
    let mut coordinator = Coordinator::start().await;
    let dir = tempfile::tempdir().unwrap();
    let mut worker = start_in(dir.path(), &coordinator, &server, &[]);
    let mut side = coordinator.next_link().await;
    side.welcome().await;
    assert_eq!(side.receive().await, credit(1));
    grant(&side, &coordinator, 1).await;
    assert!(is_model_reply(&side.receive().await.unwrap()));
    drop(side);
    let url = coordinator.url.clone();
    drop(coordinator.stop().await);
    worker.wait_for_stderr("lost the connection").await;
    worker.signal(Signal::INT);
    worker.wait_for_stderr("finishing").await;
    worker.signal(Signal::INT);
    let (code, stderr) = worker.end().await;
    assert_eq!(code, Some(3));
    let path = dir.path().display();
    let bytes = std::fs::metadata(dir.path().join("spool/1-1.spool"))
        .unwrap()
        .len();
    let size = roundhouse_text::number::bytes(bytes);
    let expected = [
        format!("joined {url} as w (gen 1)"),
        format!("lost the connection to the coordinator at {url}; jobs keep running, reconnecting"),
        "finishing 1 job for at most 3600 s; press Ctrl-C again to return them to the coordinator".to_owned(),
        "returning 1 job to the coordinator".to_owned(),
        format!("warning: 1 message was not acknowledged ({size} in `{path}`)"),
        format!("hint: to deliver the rest, run the same `worker join` again with `--data-dir {path}`"),
    ];
    assert_eq!(lines(&stderr), expected);
}

#[tokio::test]
async fn coordinator_is_identified_by_id_not_address() {
    let id = |n| CoordinatorId(Uuid::from_u128(n));
    let server = ModelServer::in_sequence([program(), ScriptedResponse::Hang]);
    let mut coordinator = Coordinator::start().await;
    let state = tempfile::tempdir().unwrap();
    let dir = state.path().join("roundhouse/worker-w");
    let start = |coordinator: &Coordinator, more: &[&str]| {
        let (base, state) = (server.url(), state.path().to_str().unwrap());
        let environment = [("OPENAI_BASE_URL", base.as_str()), ("XDG_STATE_HOME", state)];
        Worker::start(coordinator, &[&GEN[..], more].concat(), &environment)
    };
    let mut worker = start(&coordinator, &[]);
    let mut side = coordinator.next_link().await;
    let first = side.welcome_as(id(1), 1).await.0;
    assert_eq!(side.receive().await, credit(1));
    grant(&side, &coordinator, 1).await;
    let reply = side.receive().await.unwrap();
    assert!(is_model_reply(&reply), "{reply:?}");
    wait_for_file(&dir.join("spool/1-1.spool")).await;
    wait_for_coordinator_id(&dir).await;
    worker.child.kill().await.unwrap();
    drop(side);
    let before = coordinator.url.clone();
    drop(coordinator.stop().await);

    // With an explicit `--data-dir`, the worker exits with an error.
    let mut another = Coordinator::start().await;
    let worker = start(&another, &["--data-dir", dir.to_str().unwrap()]);
    let mut side = another.next_link().await;
    assert!(matches!(side.receive().await, Some(WorkerMsg::Hello(_))));
    side.send(welcome(id(2))).await;
    assert_eq!(side.receive().await, None);
    let (code, stderr) = worker.end().await;
    let path = dir.display();
    let why = format!(
        "`{path}` contains results for another coordinator than the one at {}; that one was last at \
         {before}\n\
         hint: to deliver them, use `--data-dir {path}` with the address of that coordinator; to join this \
         one, use another `--data-dir`, or none\n",
        another.url
    );
    assert_eq!((code, stderr), (Some(1), format!("error: {why}")));

    // Without `--data-dir`, the worker picks another directory.
    let mut worker = start(&another, &[]);
    let mut side = another.next_link().await;
    assert!(matches!(side.receive().await, Some(WorkerMsg::Hello(_))));
    side.send(welcome(id(2))).await;
    let mut side = another.next_link().await;
    let (second, _, spooled) = side.welcome_as(id(2), 1).await;
    assert_eq!(spooled, []);
    assert_ne!(second.worker, first.worker);
    let cause = why.lines().next().unwrap();
    worker.wait_for_stderr(&format!("warning: {cause}\nnote: ")).await;
    worker.child.kill().await.unwrap();

    let mut moved = Coordinator::start().await;
    let _worker = start(&moved, &[]);
    let mut side = moved.next_link().await;
    let (third, _, spooled) = side.welcome_as(id(1), 2).await;
    assert_eq!((third.worker, spooled), (first.worker, vec![lease(1)]));
    assert_eq!(side.receive().await, Some(reply));
}

#[tokio::test]
async fn worker_continues_with_a_replaced_coordinator() {
    let id = |n| CoordinatorId(Uuid::from_u128(n));
    let server = ModelServer::in_sequence([program(), ScriptedResponse::Hang]);
    let mut coordinator = Coordinator::start().await;
    let dir = tempfile::tempdir().unwrap();
    let mut worker = start_in(dir.path(), &coordinator, &server, &[]);
    let mut side = coordinator.next_link().await;
    let first = side.welcome_as(id(1), 1).await.0;
    assert_eq!(side.receive().await, credit(1));
    grant(&side, &coordinator, 1).await;
    let reply = side.receive().await.unwrap();
    wait_for_file(&dir.path().join("spool/1-1.spool")).await;
    wait_for_coordinator_id(dir.path()).await;
    drop(side);

    // A coordinator with a new data directory answers at the same address.
    let mut side = coordinator.next_link().await;
    assert!(matches!(side.receive().await, Some(WorkerMsg::Hello(_))));
    side.send(welcome(id(2))).await;
    let mut side = coordinator.next_link().await;
    let (_, running, spooled) = side.welcome_as(id(2), 1).await;
    assert_eq!((running, spooled), (vec![], vec![]));
    assert_eq!(side.receive().await, credit(1));
    worker.wait_for_stderr("has a new data directory").await;
    worker.child.kill().await.unwrap();

    // The first coordinator still gets its results if it returns.
    let _worker = start_in(dir.path(), &coordinator, &server, &[]);
    let mut side = coordinator.next_link().await;
    let (hello, _, spooled) = side.welcome_as(id(1), 2).await;
    assert_eq!((hello.worker, spooled), (first.worker, vec![lease(1)]));
    assert_eq!(side.receive().await, Some(reply));
}

#[tokio::test]
async fn worker_exits_when_idle_or_at_time_limit() {
    for (args, words) in [
        (["--exit-when-idle", "1"], "no job for 1 s, exiting"),
        (["--time-limit", "9s"], "the time limit is near, exiting"),
    ] {
        let server = ModelServer::in_sequence([program()]);
        let mut coordinator = Coordinator::start().await;
        let dir = tempfile::tempdir().unwrap();
        let mut worker = start_in(dir.path(), &coordinator, &server, &args);
        let ended = async {
            // A worker that is close to its time limit may exit before it joins the coordinator.
            while let Some(mut side) = coordinator.links().recv().await {
                while let Some(msg) = side.receive().await {
                    if let WorkerMsg::Hello(hello) = &msg {
                        assert_eq!(hello.time_limit_ms.is_some(), args[0] == "--time-limit");
                        let (epoch, lease_ms, ping_ms) = (1, 60_000, 2_000);
                        side.send(CoordMsg::Welcome {
                            epoch,
                            lease_ms,
                            ping_ms,
                            coordinator: CoordinatorId::PLACEHOLDER,
                        })
                        .await;
                    }
                    if goodbye(Some(&msg)) {
                        break;
                    }
                }
            }
        };
        tokio::select! {
            () = ended => {}
            () = worker.wait_for_stderr(words) => {}
        }
        // Stop the coordinator, so that the worker does not spend long waiting to deliver its goodbye message.
        drop(coordinator.stop().await);
        assert_eq!(worker.end().await.0, Some(0));
    }
}

#[tokio::test]
async fn workers_never_share_a_data_directory() {
    let server = ModelServer::in_sequence([program()]);
    let mut coordinator = Coordinator::start().await;
    let dir = tempfile::tempdir().unwrap();
    let one = start_in(dir.path(), &coordinator, &server, &[]);
    let mut side = coordinator.next_link().await;
    side.welcome().await;
    let ended = start_in(dir.path(), &coordinator, &server, &[]).end().await;
    let expected = format!(
        "error: `{}` is in use by another worker (process {})\n\
         hint: give each worker on this host its own `--data-dir`, or leave the flag out\n",
        dir.path().display(),
        one.child.id().unwrap()
    );
    assert_eq!(ended, (Some(1), expected));

    let state = tempfile::tempdir().unwrap();
    let state_dir = state.path().to_str().unwrap();
    let environment = [("OPENAI_API_KEY", "sk-1"), ("XDG_STATE_HOME", state_dir)];
    let two = [(); 2].map(|()| Worker::start(&coordinator, &GEN, &environment));
    let mut ids = Vec::new();
    let mut sides = Vec::new();
    for _ in &two {
        let mut side = coordinator.next_link().await;
        ids.push(side.welcome().await.worker);
        sides.push(side);
    }
    assert_ne!(ids[0], ids[1]);
    for name in ["worker-w", "worker-w-2"] {
        assert!(
            state
                .path()
                .join("roundhouse")
                .join(name)
                .join("worker-id")
                .exists()
        );
    }
}

/// Creates a full pipe, which blocks writers just as a terminal does after Ctrl-S. Writes keep blocking for as long as
/// the read end is open.
fn blocked_pipe() -> (std::io::PipeReader, std::io::PipeWriter) {
    use rustix::fs::{OFlags, fcntl_getfl, fcntl_setfl};
    let (reader, mut writer) = std::io::pipe().unwrap();
    let flags = fcntl_getfl(&writer).unwrap();
    fcntl_setfl(&writer, flags | OFlags::NONBLOCK).unwrap();
    while std::io::Write::write(&mut writer, &[b'.'; 1]).is_ok() {}
    fcntl_setfl(&writer, flags).unwrap();
    (reader, writer)
}

#[tokio::test]
async fn blocked_stderr_does_not_stall_pings_or_jobs() {
    let server = ModelServer::in_sequence([program()]);
    let mut coordinator = Coordinator::start().await;
    let dir = tempfile::tempdir().unwrap();
    let (_reader, writer) = blocked_pipe();
    let worker = start_on(writer.into(), dir.path(), &coordinator, &server);
    let mut side = coordinator.next_link().await;
    side.welcome().await;
    assert_eq!(side.receive().await, credit(1));
    // By the third ping, the worker has tried to print the message that it has joined the coordinator.
    for _ in 0..3 {
        side.expect_ping().await;
    }
    grant(&side, &coordinator, 1).await;
    let (events, _) = acknowledge_events(&mut side).await;
    assert!(
        matches!(events.last(), Some(SessionEvent::Finished(_))),
        "{events:?}"
    );
    worker.signal(Signal::TERM);
    while !side.receives_goodbye().await {}
    drop(side);
    assert_eq!(worker.status().await, Some(0));
}

//! Workers that are tasks of this process: they join over the real link and answer every job at once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use roundhouse_proto::access::Access;
use roundhouse_proto::link::{
    CoordMsg, Hello, JobGrant, JobResult, PROTOCOL_VERSION, PROTOCOL_VERSION_MIN, WorkerMsg,
};
use roundhouse_proto::wire::v1;
use roundhouse_proto::wire::v1::link_client::LinkClient;
use roundhouse_proto::{
    Audit, CaseResult, Clip, EvaluationReport, GenerationOutcome, Isolation, Language, Payload, Role,
    SessionEvent, StopReason, Verdict, Work, WorkerId,
};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;

/// What is done for a job before it is answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effort {
    /// Nothing.
    None,
    /// To judge a program, a process runs `/bin/true`.
    Process,
}

/// What the workers of a measurement have seen together.
#[derive(Debug, Default)]
pub(crate) struct Seen {
    /// Jobs of which the coordinator has said that what they came to is stored.
    acknowledged_n: AtomicUsize,
}

impl Seen {
    /// Waits until so many jobs are acknowledged; when the last of them was.
    pub(crate) async fn wait_for(&self, n: usize) -> Instant {
        while self.acknowledged_n.load(Ordering::Relaxed) < n {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        Instant::now()
    }
}

/// Joins as a worker and answers jobs for as long as the coordinator is there.
pub(crate) async fn answer(access: Access, slots: BTreeMap<Role, u32>, effort: Effort, seen: Arc<Seen>) {
    let (sender, receiver) = mpsc::channel(8_192);
    sender.send(WorkerMsg::Hello(hello(slots.clone()))).await.unwrap();
    let outgoing = ReceiverStream::new(receiver).map(v1::WorkerMsg::from);
    let mut incoming = LinkClient::new(access.channel())
        .link(outgoing)
        .await
        .unwrap()
        .into_inner();
    while let Ok(Some(msg)) = incoming.message().await {
        match CoordMsg::try_from(msg).unwrap() {
            CoordMsg::Welcome { ping_ms, .. } => {
                let nothing = WorkerMsg::Inventory {
                    running: Vec::new(),
                    spooled: Vec::new(),
                    is_leaving: false,
                };
                sender.send(nothing).await.unwrap();
                for (role, n) in &slots {
                    let (role, n) = (*role, *n);
                    sender.send(WorkerMsg::Credit { role, n }).await.unwrap();
                }
                tokio::spawn(ping(sender.clone(), Duration::from_millis(ping_ms)));
            }
            CoordMsg::Jobs(grants) => {
                for grant in grants {
                    match effort {
                        Effort::None => answer_one(&sender, grant).await,
                        Effort::Process => {
                            let sender = sender.clone();
                            tokio::spawn(async move {
                                if grant.work.role() == Role::Eval {
                                    let status = tokio::process::Command::new("/bin/true").status().await;
                                    assert!(status.unwrap().success());
                                }
                                answer_one(&sender, grant).await;
                            });
                        }
                    }
                }
            }
            CoordMsg::Ack { .. } => {
                seen.acknowledged_n.fetch_add(1, Ordering::Relaxed);
            }
            CoordMsg::Reject { reason, .. } => panic!("{reason}"),
            CoordMsg::Sandboxes { .. }
            | CoordMsg::Pong { .. }
            | CoordMsg::CallAllowed { .. }
            | CoordMsg::CallRefused { .. } => {}
            other => panic!("nothing was to be expected but jobs: {other:?}"),
        }
    }
}

/// Joins without any slot and says often that it lives, until it is to stop; how long each answer took.
pub(crate) async fn round_trips(access: Access, mut stopped: oneshot::Receiver<()>) -> Vec<Duration> {
    let (sender, receiver) = mpsc::channel(16);
    sender
        .send(WorkerMsg::Hello(hello(BTreeMap::new())))
        .await
        .unwrap();
    let outgoing = ReceiverStream::new(receiver).map(v1::WorkerMsg::from);
    let linked = LinkClient::new(access.channel()).link(outgoing).await;
    let mut incoming = linked.unwrap().into_inner();
    let mut round_trips = Vec::new();
    let mut tick = tokio::time::interval(Duration::from_millis(20));
    loop {
        tokio::select! {
            _ = &mut stopped => return round_trips,
            _ = tick.tick() => {}
        }
        let begun = Instant::now();
        sender.send(WorkerMsg::Ping { seq: 1 }).await.unwrap();
        while !matches!(
            CoordMsg::try_from(incoming.message().await.unwrap().unwrap()),
            Ok(CoordMsg::Pong { .. })
        ) {}
        round_trips.push(begun.elapsed());
    }
}

/// Says from time to time that the worker lives.
async fn ping(sender: mpsc::Sender<WorkerMsg>, every: Duration) {
    let mut tick = tokio::time::interval(every);
    for seq in 1.. {
        tick.tick().await;
        if sender.send(WorkerMsg::Ping { seq }).await.is_err() {
            return;
        }
    }
}

/// Says what a job came to; its slot is free again.
async fn answer_one(sender: &mpsc::Sender<WorkerMsg>, grant: JobGrant) {
    let JobGrant { job, lease, work, .. } = grant;
    let role = work.role();
    let answer = match work {
        Work::Generate(_) => WorkerMsg::Session {
            job,
            lease,
            seq: 1,
            event: SessionEvent::Finished(GenerationOutcome {
                program: Some(Payload::text("print(input())\n")),
                stop_reason: StopReason::RoundLimit,
                patched: Vec::new(),
                notes: Vec::new(),
                unaccounted: 0,
            }),
        },
        Work::Evaluate(_) => WorkerMsg::Result {
            job,
            lease,
            result: JobResult::Evaluated {
                report: Payload::Inline(report().to_bytes()),
                passed: 1,
                total: 1,
                busy_ms: 1,
                internal_error: None,
                audit: Audit::default(),
            },
        },
    };
    // Whoever ends the coordinator ends the link.
    let _ = sender.send(answer).await;
    let _ = sender.send(WorkerMsg::Credit { role, n: 1 }).await;
}

fn report() -> EvaluationReport {
    let case = CaseResult {
        case: 0,
        verdict: Verdict::Accepted,
        not_run: false,
        cpu_ms: 1,
        wall_ms: 1,
        memory_bytes: 1 << 20,
        exit_code: Some(0),
        signal: None,
        stdout: Clip::default(),
        stderr_tail: String::new(),
        assessment: None,
        call: None,
    };
    EvaluationReport {
        cases: vec![case],
        isolation: Isolation::Full,
        interpreter: "CPython 3.11.7".to_owned(),
        busy_ms: 1,
        audit: Audit::default(),
        reused: false,
    }
}

/// A worker on a host of its own.
fn hello(slots: BTreeMap<Role, u32>) -> Hello {
    let worker = uuid::Uuid::new_v4();
    Hello {
        protocol_min: PROTOCOL_VERSION_MIN,
        protocol_max: PROTOCOL_VERSION,
        build: "bench".to_owned(),
        worker: WorkerId(worker),
        process: None,
        session_languages: Vec::new(),
        runs_interactors: false,
        runs_checked_interactors: false,
        features: Vec::new(),
        name: format!("bench {worker}"),
        cores: slots.values().copied().max().unwrap_or(1),
        slots,
        languages: vec![(Language::Python3, "CPython 3.11.7".to_owned())],
        isolation: Some(Isolation::Full),
        boot_id: worker.to_string(),
        labels: BTreeMap::new(),
        endpoints: Vec::new(),
        time_limit_ms: None,
        test_sets: Vec::new(),
    }
}

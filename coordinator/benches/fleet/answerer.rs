//! Fake workers that run as tasks in this process. They connect like real workers and complete every job immediately.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use roundhouse_proto::link::{CoordMsg, Hello, JobGrant, JobResult, WorkerMsg};
use roundhouse_proto::wire::v1;
use roundhouse_proto::{
    Audit, CaseResult, Clip, EvaluationReport, GenerationOutcome, Isolation, Language, Payload, Role,
    SessionEvent, StopReason, Verdict, Work, WorkerId,
};
use roundhouse_runtime::access::CoordinatorAccess;
use roundhouse_runtime::rpc::link_client::LinkClient;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;

/// The work that a fake worker performs before it reports a job's result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JobEffort {
    /// No work.
    None,
    /// Spawns `/bin/true` for each evaluation.
    Process,
}

/// Counters shared by the workers of one measurement.
#[derive(Debug, Default)]
pub(crate) struct AckCounter {
    /// The number of jobs whose results the coordinator has acknowledged as stored.
    acknowledged_n: AtomicUsize,
}

impl AckCounter {
    /// Waits until `n` jobs have been acknowledged, and returns the time of the last acknowledgement.
    pub(crate) async fn wait_for(&self, n: usize) -> Instant {
        while self.acknowledged_n.load(Ordering::Relaxed) < n {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        Instant::now()
    }
}

/// Joins as a worker and completes jobs until the coordinator disconnects.
pub(crate) async fn run_fake_worker(
    access: CoordinatorAccess,
    slots: BTreeMap<Role, u32>,
    effort: JobEffort,
    seen: Arc<AckCounter>,
) {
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
                        JobEffort::None => complete_job(&sender, grant).await,
                        JobEffort::Process => {
                            let sender = sender.clone();
                            tokio::spawn(async move {
                                if grant.work.role() == Role::Eval {
                                    let status = tokio::process::Command::new("/bin/true").status().await;
                                    assert!(status.unwrap().success());
                                }
                                complete_job(&sender, grant).await;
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
            other => panic!("expected only jobs, got {other:?}"),
        }
    }
}

/// Joins as a worker with no slots and pings frequently until `stopped` fires. Returns each round-trip time.
pub(crate) async fn round_trips(
    access: CoordinatorAccess,
    mut stopped: oneshot::Receiver<()>,
) -> Vec<Duration> {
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

/// Sends periodic heartbeats.
async fn ping(sender: mpsc::Sender<WorkerMsg>, every: Duration) {
    let mut tick = tokio::time::interval(every);
    for seq in 1.. {
        tick.tick().await;
        if sender.send(WorkerMsg::Ping { seq }).await.is_err() {
            return;
        }
    }
}

/// Reports the result of a job and offers its slot again.
async fn complete_job(sender: &mpsc::Sender<WorkerMsg>, grant: JobGrant) {
    let JobGrant { job, lease, work, .. } = grant;
    let role = work.role();
    let result = match work {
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
    // Sending fails once the coordinator has been stopped, which is expected.
    let _ = sender.send(result).await;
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
        uncopied: None,
        is_unofficial: false,
    };
    EvaluationReport {
        cases: vec![case],
        missing_layers: Vec::new(),
        unsupported: Vec::new(),
        points: None,
        isolation: Isolation::Full,
        interpreter: "CPython 3.11.7".to_owned(),
        busy_ms: 1,
        audit: Audit::default(),
        reused: false,
    }
}

/// Builds the `Hello` of a worker that does not share its host.
fn hello(slots: BTreeMap<Role, u32>) -> Hello {
    let worker = uuid::Uuid::new_v4();
    Hello {
        build: "bench".to_owned(),
        worker: WorkerId(worker),
        process: roundhouse_proto::ProcessId(uuid::Uuid::nil()),
        session_languages: Vec::new(),
        allows_method_arguments: false,
        libraries: None,
        allows_loopback: false,
        name: format!("bench {worker}"),
        cores: slots.values().copied().max().unwrap_or(1),
        slots,
        languages: vec![(Language::Python3, "CPython 3.11.7".to_owned())],
        isolation: Some(Isolation::Full),
        boot_id: worker.to_string(),
        cpu_limits: Default::default(),
        labels: BTreeMap::new(),
        endpoints: Vec::new(),
        time_limit_ms: None,
        test_sets: Vec::new(),
        methods: Vec::new(),
    }
}

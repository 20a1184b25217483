//! Measures the cost of scheduling decisions with many runs and many queued jobs. Asserts that every job is assigned
//! exactly once, and prints the timings.
//!
//! For meaningful times, run `cargo test --release -p roundhouse-tests simulation::costs -- --nocapture`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Instant;

use roundhouse_core::record::StoredRecords;
use roundhouse_core::run::ModelAt;
use roundhouse_core::{Command, Coordinator, CoordinatorTimeouts, Effects, Event, EventTime, LinkId};
use roundhouse_proto::link::{CoordMsg, Hello, JobGrant, WorkerMsg};
use roundhouse_proto::{GenerationOutcome, Role, RunId, SessionEvent, StopReason};

use crate::simulation::runs::{RunRequest, run_id, spec_blob, stamp, worker_id};

/// Number of workers.
const WORKERS: usize = 16;
/// Slots per worker.
const SLOTS: u32 = 8;

fn now() -> EventTime {
    EventTime {
        monotonic_ms: 1,
        wall: stamp(1),
    }
}

pub(super) fn hello(n: usize) -> Hello {
    Hello {
        build: "0.1.0".to_owned(),
        worker: worker_id(n),
        name: format!("worker {n}"),
        slots: BTreeMap::from([(Role::Gen, SLOTS)]),
        languages: Vec::new(),
        isolation: None,
        cores: 8,
        boot_id: format!("host {n}"),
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
    }
}

fn link(worker: usize) -> LinkId {
    LinkId(worker as u64)
}

/// A coordinator and its assigned but unfinished jobs. Each job is stored with the connection that it was sent on.
struct SchedulerBench {
    core: Coordinator,
    granted: VecDeque<(LinkId, JobGrant)>,
    events_n: u32,
}

impl SchedulerBench {
    fn handle(&mut self, event: Event) {
        let mut effects = Effects::default();
        self.core.handle(now(), event, &mut effects);
        self.events_n += 1;
        for command in effects.commands {
            if let Command::Send {
                link,
                msg: CoordMsg::Jobs(grants),
            } = command
            {
                self.granted.extend(grants.into_iter().map(|grant| (link, grant)));
            }
        }
    }

    /// Creates a coordinator with `runs_n` runs of `problems` problems each. No worker has offered slots yet.
    fn of(runs_n: usize, problems: u32) -> Self {
        let (stored, mut effects) = (StoredRecords::default(), Effects::default());
        let core = Coordinator::start(
            CoordinatorTimeouts::default(),
            stored,
            &BTreeMap::new(),
            now(),
            &mut effects,
        );
        let mut bench = Self {
            core,
            granted: VecDeque::new(),
            events_n: 0,
        };
        for n in 1..=runs_n {
            let asked = RunRequest {
                n,
                problems,
                untested: Vec::new(),
                parallel: true,
                staged: false,
                attempts_max: 3,
                model_at: ModelAt::Offline,
                mixed_versions: false,
                evaluate_rounds: false,
            };
            let spec = asked.spec();
            let spec_blob = spec_blob(&spec);
            bench.handle(Event::Submitted {
                spec,
                spec_blob,
                owner: None,
            });
        }
        for n in 1..=WORKERS {
            let (link, hello) = (link(n), Box::new(hello(n)));
            bench.handle(Event::Joined { link, hello });
        }
        bench
    }
}

/// Drives all runs to completion. Each session finishes immediately.
#[expect(clippy::print_stderr, reason = "prints the measured times")]
fn play(runs_n: usize, problems: u32) {
    let mut bench = SchedulerBench::of(runs_n, problems);
    let slots_n = WORKERS * SLOTS as usize;
    let (role, n) = (Role::Gen, SLOTS);
    bench.events_n = 0;
    let begun = Instant::now();
    for worker in 1..=WORKERS {
        let link = link(worker);
        bench.handle(Event::Received {
            link,
            msg: WorkerMsg::Credit { role, n },
        });
    }
    let mut first: BTreeMap<RunId, usize> = BTreeMap::new();
    for (_, grant) in &bench.granted {
        *first.entry(grant.job.run).or_default() += 1;
    }
    let mut done = BTreeSet::new();
    while let Some((link, grant)) = bench.granted.pop_front() {
        let JobGrant { job, lease, .. } = grant;
        assert!(done.insert(job), "{job} was assigned twice");
        let event = SessionEvent::Finished(GenerationOutcome {
            program: None,
            stop_reason: StopReason::NoCode,
            patched: Vec::new(),
            notes: Vec::new(),
            unaccounted: 0,
        });
        let seq = 1;
        bench.handle(Event::Received {
            link,
            msg: WorkerMsg::Session {
                job,
                lease,
                seq,
                event,
            },
        });
        bench.handle(Event::Received {
            link,
            msg: WorkerMsg::Credit { role, n: 1 },
        });
    }
    let each = begun.elapsed() / bench.events_n;
    eprintln!("{runs_n} runs of {problems} problems, {WORKERS} workers: {each:?} for each event");
    assert_eq!(done.len(), runs_n * problems as usize);
    for run in (1..=runs_n).map(run_id) {
        let of_first = first.get(&run).copied().unwrap_or(0);
        let share = slots_n / runs_n;
        assert!(
            (share..=share + 1).contains(&of_first),
            "{run} got {of_first} of {slots_n} slots"
        );
    }
}

#[test]
fn runs_share_slots_without_duplicate_assignments() {
    for (runs_n, problems) in [(1, 200), (1, 4_000), (10, 400), (100, 40)] {
        play(runs_n, problems);
    }
}

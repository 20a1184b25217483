//! Tests that each violation is found, repaired, counted and reported exactly once.

use std::collections::BTreeMap;

use roundhouse_proto::link::WorkerMsg;
use roundhouse_proto::{LeaseId, Role, SessionEvent};

use self::spec::{at, credit, evaluate, generate, hello, inventory, joined, run, session, spec, submitted};
use super::*;
use crate::event::Event;
use crate::leases::table::{Lease, PoisonSuspicion};
use crate::record::{JobOutcome, StoreWrite, StoredRecords, StoredState};
use crate::{Command, CoordinatorTimeouts, LinkId};

#[path = "../../../tests/decisions/spec.rs"]
#[expect(
    dead_code,
    reason = "made for the tests beside this crate, which use all of it"
)]
mod spec;

/// A coordinator with a run of three problems: one being evaluated, one being generated, and one queued.
struct TestBench {
    coordinator: Coordinator,
    now_ms: u64,
}

const HEALTHY: [&str; 4] = ["settled", "leased", "leased", "ready"];
const REQUEUED: [&str; 4] = ["settled", "leased", "ready", "ready"];

impl TestBench {
    fn new() -> Self {
        let mut effects = Effects::default();
        let (timing, stored) = (CoordinatorTimeouts::default(), StoredRecords::default());
        let coordinator = Coordinator::start(timing, stored, &BTreeMap::new(), at(0), &mut effects);
        let mut bench = Self {
            coordinator,
            now_ms: 0,
        };
        let finished = SessionEvent::Finished(spec::with_program(1));
        for event in [
            submitted(&spec(3, |_| {})),
            joined(1, hello(1, 1, 1)),
            inventory(1, &[]),
            credit(1, Role::Gen, 1),
            credit(1, Role::Eval, 1),
            session(1, generate(1), spec::lease(1), 1, finished),
            credit(1, Role::Gen, 1),
        ] {
            bench.on(event);
        }
        assert_eq!(bench.states(), HEALTHY);
        bench
    }

    fn on(&mut self, event: Event) -> Effects {
        let mut effects = Effects::default();
        self.coordinator.handle(at(self.now_ms), event, &mut effects);
        effects
    }

    /// Returns the states of the first problem's session and evaluation, followed by those of the other two sessions.
    fn states(&self) -> [&'static str; 4] {
        [generate(1), evaluate(1), generate(2), generate(3)].map(|id| {
            match self.coordinator.job(&id).expect("the job exists").state {
                JobState::Held => "held",
                JobState::Ready => "ready",
                JobState::Leased { .. } => "leased",
                JobState::Settled(_) => "settled",
            }
        })
    }

    fn job(&mut self, id: JobId) -> &mut Job {
        self.coordinator.job_mut(&id).expect("the job exists")
    }

    fn run(&mut self) -> &mut Run {
        self.coordinator.runs.get_mut(&run()).expect("it was submitted")
    }

    fn lease_of(&mut self, id: JobId) -> (LeaseId, Lease) {
        let (id, _) = self.job(id).holder().expect("it is leased");
        (id, self.coordinator.leases.get(id).expect("it is leased"))
    }

    /// Advances time to the next check, while the worker keeps sending pings.
    fn check(&mut self) -> Effects {
        let mut last = Effects::default();
        for _ in 0..5 {
            self.now_ms += 2_000;
            let link = LinkId(1);
            self.on(Event::Received {
                link,
                msg: WorkerMsg::Ping { seq: 1 },
            });
            last = self.on(Event::Ticked);
        }
        last
    }
}

/// Applies `damage` to a healthy coordinator, and asserts that the state is repaired and `notice` is reported. A wrong
/// lease count produces no notice, because the count does not belong to any run.
#[track_caller]
fn assert_repaired(damage: impl FnOnce(&mut TestBench), notice: Option<&str>, states: [&str; 4]) {
    let mut bench = TestBench::new();
    damage(&mut bench);
    let effects = bench.check();
    let notices = effects.commands.iter().filter_map(|command| match command {
        Command::Notify {
            progress: ProgressEvent::Notice(roundhouse_proto::Notice::Other(text)),
            ..
        } => text.split(';').next(),
        _ => None,
    });
    assert_eq!(notices.collect::<Vec<_>>(), Vec::from_iter(notice));
    assert_eq!((bench.coordinator.repairs(), bench.states()), (1, states));
    let is_requeued =
        |write: &StoreWrite| matches!(write, StoreWrite::Job(job) if job.state == StoredState::Queued);
    assert!(states != REQUEUED || effects.writes.iter().any(is_requeued));
    bench.check();
    assert_eq!(bench.coordinator.repairs(), 1, "nothing is left to repair");
}

#[test]
fn healthy_state_needs_no_repair() {
    let mut bench = TestBench::new();
    for _ in 0..3 {
        assert_eq!(bench.check(), Effects::default());
    }
    assert_eq!((bench.coordinator.repairs(), bench.states()), (0, HEALTHY));
}

#[test]
fn inconsistent_leases_are_repaired() {
    let id = generate(2);
    let stray = |bench: &mut TestBench| {
        let worker = bench.lease_of(id).1.worker;
        let lease = Lease::new(id, PoisonSuspicion::None, worker, None, 0);
        bench.coordinator.leases.insert(spec::lease(99), lease);
    };
    assert_repaired(stray, Some(&format!("{id} had a stray lease")), HEALTHY);
    let miscounted = |bench: &mut TestBench| {
        let (lease, held) = bench.lease_of(id);
        bench.coordinator.leases.insert(lease, held);
    };
    assert_repaired(miscounted, None, HEALTHY);
    let missing = |bench: &mut TestBench| {
        let (lease, _) = bench.lease_of(id);
        bench.coordinator.leases.remove(lease);
    };
    let wrong = format!("{id} was in the wrong state");
    assert_repaired(missing, Some(&wrong), REQUEUED);
    let of_unknown_worker = |bench: &mut TestBench| {
        let (lease, mut held) = bench.lease_of(id);
        bench.coordinator.leases.remove(lease);
        held.worker = spec::worker(77);
        bench.coordinator.leases.insert(lease, held);
        if let JobState::Leased { worker, .. } = &mut bench.job(id).state {
            *worker = held.worker;
        }
    };
    assert_repaired(of_unknown_worker, Some(&wrong), REQUEUED);
}

#[test]
fn inconsistent_queue_is_repaired() {
    let stray = |bench: &mut TestBench| {
        let order = bench.run().order;
        bench.coordinator.queue.push(order, generate(1));
    };
    let notice = format!("{} was queued but not ready", generate(1));
    assert_repaired(stray, Some(&notice), HEALTHY);
    let missing = |bench: &mut TestBench| {
        let order = bench.run().order;
        bench.coordinator.queue.remove(order, generate(3));
    };
    let wrong = format!("{} was in the wrong state", generate(3));
    assert_repaired(missing, Some(&wrong), HEALTHY);
    let held = |bench: &mut TestBench| {
        missing(bench);
        bench.job(generate(3)).state = JobState::Held;
    };
    assert_repaired(held, Some(&wrong), HEALTHY);
}

#[test]
fn wrong_run_counters_are_repaired() {
    let miscounted = |bench: &mut TestBench| {
        let state = bench.job(generate(3)).state.clone();
        let outcome = JobOutcome::Generated(spec::with_program(3));
        bench.run().settle(&generate(3), outcome, at(0));
        bench.job(generate(3)).state = state;
    };
    assert_repaired(miscounted, Some("its open jobs were miscounted"), HEALTHY);
}

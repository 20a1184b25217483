//! Checks the division of slots and budget, also with claims and reports in random order.

use roundhouse_tests::rng::SeededRng;

use super::*;

const SLOTS: usize = 8;

fn tokens(tokens: u64) -> Spending {
    Spending {
        tokens,
        ..Spending::default()
    }
}

fn allocation(tokens: Option<u64>) -> Allocation {
    Allocation::new(RunBudget { tokens, micros: None }, BTreeMap::new(), 100)
}

/// A run that probably costs 500 tokens, and whose samples cost at most 100 each.
fn demand(number: usize) -> RunDemand {
    RunDemand {
        name: number.to_string(),
        slots: SLOTS,
        memory_bytes: 10,
        cost: Some(ExpectedCost {
            total: tokens(500),
            sample: tokens(100),
        }),
    }
}

fn load(open_sessions: usize, held_sessions: usize, spent: u64) -> RunLoad {
    RunLoad {
        open_sessions,
        held_sessions,
        spent: tokens(spent),
        ..RunLoad::default()
    }
}

fn activate(allocation: &mut Allocation, number: usize, load: RunLoad) {
    let run = allocation.open(demand(number));
    allocation.report(run, load, load.held_sessions);
}

#[test]
fn earlier_run_reserves_the_budget_first() {
    let mut allocation = allocation(Some(10_000));
    let calling = RunLoad {
        reserved: tokens(100),
        wanted: tokens(30),
        ..load(2, 2, 0)
    };
    activate(&mut allocation, 0, calling);
    activate(&mut allocation, 1, calling);
    assert_eq!(allocation.reserved_by_others(0), tokens(100));
    assert_eq!(allocation.reserved_by_others(1), tokens(130));

    allocation.set_phase(0, RunPhase::Failed);
    assert_eq!(allocation.reserved_by_others(1), tokens(0));
}

#[test]
fn next_run_needs_a_free_slot_and_no_waiting_sample() {
    let congested = RunLoad {
        is_congested: true,
        ..load(1, 1, 0)
    };
    for (first, has_room) in [
        (load(7, 7, 0), true),
        (load(8, 8, 0), false),
        (load(3, 2, 0), false),
        (congested, false),
    ] {
        let mut allocation = allocation(None);
        activate(&mut allocation, 0, first);
        assert_eq!(allocation.has_room_for(&demand(1)), has_room, "{first:?}");
    }
}

#[test]
fn open_runs_are_limited_by_number_and_memory() {
    let mut allocation = allocation(None);
    for number in 0..4 {
        assert!(allocation.has_room_for(&demand(number)));
        activate(&mut allocation, number, load(1, 1, 0));
    }
    assert!(!allocation.has_room_for(&demand(4)));

    allocation.set_phase(2, RunPhase::Unfinished);
    assert!(!allocation.has_room_for(&demand(4)));

    allocation.set_phase(2, RunPhase::Closed);
    let fits = |memory_bytes| {
        allocation.has_room_for(&RunDemand {
            memory_bytes,
            ..demand(4)
        })
    };
    assert_eq!([fits(70), fits(71)], [true, false]);
}

#[test]
fn budget_must_cover_the_next_run_and_the_open_ones() {
    for (budget, has_room) in [(1_000, true), (999, false)] {
        let mut allocation = allocation(Some(budget));
        activate(&mut allocation, 0, load(2, 2, 300));
        assert_eq!(allocation.has_room_for(&demand(1)), has_room);
    }
}

#[test]
fn later_run_leaves_the_budget_of_an_earlier_one_alone() {
    let mut allocation = allocation(Some(1_000));
    activate(&mut allocation, 0, load(2, 2, 300));
    activate(&mut allocation, 1, load(20, 0, 0));
    assert_eq!(allocation.claim(1), 5);

    // Its first sample costs more than the high estimate.
    allocation.report(1, load(19, 0, 200), 0);
    assert_eq!(allocation.claim(1), 0);
    assert_eq!(
        [0, 1].map(|run| allocation.budget_of(run).tokens),
        [Some(800), Some(700)]
    );

    allocation.report(0, load(0, 0, 500), 2);
    assert_eq!(allocation.claim(1), SLOTS);
}

#[test]
fn resumed_run_gets_the_next_free_slots() {
    let mut allocation = allocation(None);
    activate(&mut allocation, 0, load(0, 0, 0));
    activate(&mut allocation, 1, load(20, 8, 0));

    activate(&mut allocation, 0, load(2, 0, 0));
    assert_eq!([allocation.claim(0), allocation.claim(1)], [0, 6]);

    allocation.report(1, load(19, 7, 0), 6);
    assert_eq!(allocation.claim(0), 1);
}

/// A core and its limiter, which takes one of its four steps at a time.
#[derive(Default)]
struct SimulatedRun {
    load: RunLoad,
    step: usize,
    claimed: usize,
    sessions_max: usize,
    queried: RunLoad,
}

impl SimulatedRun {
    fn new(rng: &mut SeededRng) -> Self {
        Self {
            load: load(rng.below(20), 0, 0),
            ..Self::default()
        }
    }

    fn advance_limiter(&mut self, run: usize, allocation: &mut Allocation) {
        match self.step % 4 {
            0 => self.claimed = allocation.claim(run),
            1 => self.sessions_max = self.claimed,
            2 => self.queried = self.load,
            _ => _ = allocation.report(run, self.queried, self.claimed),
        }
        self.step += 1;
    }

    fn advance_core(&mut self, rng: &mut SeededRng) {
        let load = &mut self.load;
        if load.held_sessions > 0 && rng.one_in(3) {
            load.held_sessions -= 1;
            // Otherwise the worker has handed the session back.
            if !rng.one_in(5) {
                load.open_sessions -= 1;
            }
        } else if load.held_sessions < self.sessions_max.min(load.open_sessions) {
            load.held_sessions += 1;
        }
    }
}

#[test]
fn no_interleaving_exceeds_the_slots_or_stalls() {
    const RUN_COUNT: usize = 4;

    for seed in 0..100 {
        let mut rng = SeededRng::new(seed);
        let mut allocation = allocation(None);
        let mut runs: Vec<SimulatedRun> = Vec::new();

        for step in 0..10_000 {
            if runs.len() < RUN_COUNT && allocation.has_room_for(&demand(runs.len())) {
                allocation.open(demand(runs.len()));
                runs.push(SimulatedRun::new(&mut rng));
            }

            let run = rng.below(runs.len());
            if step < 2_000 && rng.one_in(100) {
                allocation.open(demand(run));
                runs[run] = SimulatedRun::new(&mut rng);
            } else if rng.one_in(2) {
                runs[run].advance_limiter(run, &mut allocation);
            } else {
                runs[run].advance_core(&mut rng);
            }

            let held: usize = runs.iter().map(|run| run.load.held_sessions).sum();
            assert!(held <= SLOTS, "seed {seed}: {allocation:?}");
        }

        let open: Vec<usize> = runs.iter().map(|run| run.load.open_sessions).collect();
        assert_eq!(open, [0; RUN_COUNT], "seed {seed}");
    }
}

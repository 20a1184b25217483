//! Tests of the coordinator's decisions in simulated clusters. Workers crash, stall, reconnect, and send messages late,
//! twice or never. Links break. The coordinator is killed at arbitrary writes and restarts from the stored state.
//!
//! A seed fully determines a simulated world, and nothing here reads a clock or sleeps. `ROUNDHOUSE_SEED=n` runs a
//! single world and prints its events on failure. `ROUNDHOUSE_THOROUGH` runs many more worlds.

mod allocations;
mod budgets;
mod costs;
mod fairness;
mod ledger;
mod links;
mod plan;
mod replicas;
mod runs;
mod script;
mod store;
mod trace;
mod worker;
mod world;

use std::num::NonZeroUsize;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use roundhouse_core::CoordinatorTimeouts;

use crate::simulation::plan::Plan;
use crate::simulation::trace::Trace;
use crate::simulation::world::World;
use roundhouse_tests::rng::SeededRng;
use roundhouse_tests::sweep::{SEED, only_seed, sample_or_whole};

/// Number of worlds to simulate by default. Thorough mode uses `SEEDS_THOROUGH` instead.
const SEEDS: u64 = 600;
const SEEDS_THOROUGH: u64 = 100_000;
/// The first seed.
const FIRST_SEED: u64 = 1;
/// The stride between the fault points that are tested. A fault point is where a restart or a broken connection is
/// injected. Thorough mode tests every point.
const FAULT_POINT_STEP: usize = 13;

/// Simulates the world for `seed` from start to finish.
fn play(seed: u64, trace: Trace) -> World {
    let (plan, rng) = Plan::of(seed);
    let mut world = World::new(plan, rng, trace);
    world.run_random_phase();
    world.run_to_the_end();
    world
}

#[expect(clippy::print_stderr, reason = "the seed is needed to repeat a failure")]
fn play_or_report(seed: u64, trace: &Trace) -> [usize; 4] {
    match catch_unwind(AssertUnwindSafe(|| play(seed, trace.clone()).rare_event_counts())) {
        Ok(rarities) => rarities,
        Err(cause) => {
            eprintln!("{}", trace.text());
            eprintln!("the world of seed {seed} went wrong");
            eprintln!(
                "hint: `{SEED}={seed} cargo test -p roundhouse-tests every_interleaving` shows what happened"
            );
            resume_unwind(cause);
        }
    }
}

/// Simulates the world for each seed. Returns how often each kind of rare event occurred.
fn play_all(seeds: impl Iterator<Item = u64>) -> [usize; 4] {
    let worlds = seeds.map(|seed| play_or_report(seed, &Trace::default()));
    worlds.fold([0; 4], plus)
}

fn plus(a: [usize; 4], b: [usize; 4]) -> [usize; 4] {
    std::array::from_fn(|i| a[i] + b[i])
}

#[test]
fn guarantees_hold_under_every_interleaving() {
    if let Some(seed) = only_seed() {
        play_or_report(seed, &Trace::enabled());
        return;
    }
    let seeds = sample_or_whole(SEEDS, SEEDS_THOROUGH);
    let threads = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
    let rarities = std::thread::scope(|scope| {
        let playing: Vec<_> = (FIRST_SEED..)
            .take(threads)
            .map(|first| scope.spawn(move || play_all((first..FIRST_SEED + seeds).step_by(threads))))
            .collect();
        let played = playing.into_iter().map(|thread| match thread.join() {
            Ok(rarities) => rarities,
            Err(cause) => resume_unwind(cause),
        });
        played.fold([0; 4], plus)
    });
    assert!(
        rarities.iter().all(|n| *n >= 10),
        "a scenario was exercised too rarely: {rarities:?}"
    );
}

/// In this world, a restart ends the lease of an evaluation. Its run is then cancelled, unloaded and loaded again, and
/// the worker returns.
#[test]
fn reloading_a_cancelled_run_revives_no_lease() {
    play_or_report(88_702, &Trace::default());
}

#[test]
fn same_seed_gives_same_world() {
    for seed in FIRST_SEED..FIRST_SEED + 5 {
        let traces = [Trace::enabled(), Trace::enabled()];
        let worlds = traces.clone().map(|trace| play(seed, trace));
        let [one, other] = worlds.map(|world| (world.batches_n(), world.calls_n()));
        assert_eq!(one, other);
        assert!(
            traces[0].text() == traces[1].text(),
            "seed {seed} gives two different simulations"
        );
    }
}

/// Selects which of the `n` possible fault injection points to test.
fn fault_points(n: usize) -> impl Iterator<Item = usize> {
    (1..=n).step_by(sample_or_whole(FAULT_POINT_STEP, 1))
}

/// Simulates a run with every kind of problem. The only faults are those that `disturb` adds.
fn undisturbed(parallel: bool, staged: bool, disturb: impl FnOnce(&mut Plan)) -> World {
    let mut plan = Plan::undisturbed(parallel, staged);
    disturb(&mut plan);
    let mut world = World::new(plan, SeededRng::new(FIRST_SEED), Trace::default());
    world.run_to_the_end();
    world
}

#[test]
fn restart_at_any_write_loses_no_calls() {
    for (parallel, staged) in [(true, false), (true, true), (false, false), (false, true)] {
        let batches_n = undisturbed(parallel, staged, |_| {}).batches_n();
        assert!(batches_n >= 100, "there are only {batches_n} batches");
        for n in fault_points(batches_n) {
            undisturbed(parallel, staged, |plan| plan.dies_after = Some(n)).assert_no_call_lost();
        }
    }
}

#[test]
fn run_survives_any_restart_without_grace_period() {
    let without_grace = |plan: &mut Plan, n: Option<usize>| {
        plan.timing = CoordinatorTimeouts::without_grace();
        plan.dies_after = n;
    };
    let batches_n = undisturbed(true, false, |plan| without_grace(plan, None)).batches_n();
    for n in fault_points(batches_n) {
        undisturbed(true, false, |plan| without_grace(plan, Some(n)));
    }
}

#[test]
fn disconnect_at_any_message_loses_no_calls() {
    let messages_n = undisturbed(true, false, |_| {}).messages_n();
    assert!(messages_n >= 300, "there are only {messages_n} messages");
    for n in fault_points(messages_n) {
        undisturbed(true, false, |plan| plan.cut_after = Some(n)).assert_no_call_lost();
    }
}

#[test]
fn round_tests_oversubscribe_slots_only_up_to_limit() {
    let plan = Plan::crowded();
    let eval_worker = plan.members.len() - 1;
    let mut world = World::new(plan, SeededRng::new(FIRST_SEED), Trace::default());
    world.advance_sessions_only();
    world.assert_overdrawn(eval_worker);
    world.run_to_the_end();
}

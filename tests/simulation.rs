//! The coordinator's decisions in simulated clusters. Workers crash, stall, return, and send messages late, twice or
//! never; links break; the coordinator is killed at any write and restarts from the stored state.
//!
//! A seed determines a world completely; nothing here reads a clock or sleeps. `ROUNDHOUSE_SEED=n` runs one world and
//! prints its events if it fails; `ROUNDHOUSE_THOROUGH` runs many more.

mod costs;
mod ledger;
mod links;
mod plan;
mod runs;
mod script;
mod store;
mod trace;
mod worker;
mod world;

use std::num::NonZeroUsize;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use roundhouse_core::Timing;

use crate::simulation::plan::Plan;
use crate::simulation::trace::Trace;
use crate::simulation::world::World;
use roundhouse_tests::rng::SeededRng;
use roundhouse_tests::sweep::{SEED, only_seed, sample_or_whole};

/// Number of worlds, normally and in a thorough test.
const SEEDS: u64 = 600;
const SEEDS_THOROUGH: u64 = 100_000;
/// The first seed.
const FIRST_SEED: u64 = 1;
/// One in this many possible moments of a restart or a broken link is tested; in a thorough test, all are.
const MOMENTS_EVERY: usize = 13;

/// Runs the world of a seed from start to end.
fn play(seed: u64, trace: Trace) -> World {
    let (plan, rng) = Plan::of(seed);
    let mut world = World::new(plan, rng, trace);
    world.run_wild();
    world.run_to_the_end();
    world
}

#[expect(clippy::print_stderr, reason = "the seed is needed to repeat a failure")]
fn play_or_report(seed: u64, trace: &Trace) -> [usize; 4] {
    match catch_unwind(AssertUnwindSafe(|| play(seed, trace.clone()).rarities())) {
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

/// Runs the worlds of these seeds. Returns how often rare events occurred.
fn play_all(seeds: impl Iterator<Item = u64>) -> [usize; 4] {
    let worlds = seeds.map(|seed| play_or_report(seed, &Trace::default()));
    worlds.fold([0; 4], plus)
}

fn plus(a: [usize; 4], b: [usize; 4]) -> [usize; 4] {
    std::array::from_fn(|i| a[i] + b[i])
}

#[test]
fn every_interleaving_keeps_all_guarantees() {
    if let Some(seed) = only_seed() {
        play_or_report(seed, &Trace::kept());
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
        "something that is to be played hardly ever came: {rarities:?}"
    );
}

#[test]
fn same_seed_gives_the_same_world() {
    for seed in FIRST_SEED..FIRST_SEED + 5 {
        let traces = [Trace::kept(), Trace::kept()];
        let worlds = traces.clone().map(|trace| play(seed, trace));
        let [one, other] = worlds.map(|world| (world.batches_n(), world.calls_n()));
        assert_eq!(one, other);
        assert!(
            traces[0].text() == traces[1].text(),
            "seed {seed} plays two worlds"
        );
    }
}

/// The moments to test, out of `n`.
fn moments(n: usize) -> impl Iterator<Item = usize> {
    (1..=n).step_by(sample_or_whole(MOMENTS_EVERY, 1))
}

/// A run with every kind of problem, and no faults except those that `disturb` adds.
fn undisturbed(parallel: bool, staged: bool, disturb: impl FnOnce(&mut Plan)) -> World {
    let mut plan = Plan::undisturbed(parallel, staged);
    disturb(&mut plan);
    let mut world = World::new(plan, SeededRng::new(FIRST_SEED), Trace::default());
    world.run_to_the_end();
    world
}

#[test]
fn run_completes_after_a_restart_at_any_write_and_loses_no_call_of_surviving_workers() {
    for (parallel, staged) in [(true, false), (true, true), (false, false), (false, true)] {
        let batches_n = undisturbed(parallel, staged, |_| {}).batches_n();
        assert!(batches_n >= 100, "there are only {batches_n} batches");
        for n in moments(batches_n) {
            undisturbed(parallel, staged, |plan| plan.dies_after = Some(n)).assert_no_call_lost();
        }
    }
}

#[test]
fn run_completes_after_a_restart_at_any_write_if_workers_end_with_the_coordinator() {
    let without_grace = |plan: &mut Plan, n: Option<usize>| {
        plan.timing = Timing::without_grace();
        plan.dies_after = n;
    };
    let batches_n = undisturbed(true, false, |plan| without_grace(plan, None)).batches_n();
    for n in moments(batches_n) {
        undisturbed(true, false, |plan| without_grace(plan, Some(n)));
    }
}

#[test]
fn run_completes_and_loses_no_call_after_a_link_breaks_at_any_message() {
    let messages_n = undisturbed(true, false, |_| {}).messages_n();
    assert!(messages_n >= 300, "there are only {messages_n} messages");
    for n in moments(messages_n) {
        undisturbed(true, false, |plan| plan.cut_after = Some(n)).assert_no_call_lost();
    }
}

#[test]
fn round_tests_exceed_the_slots_of_a_worker_only_up_to_their_limit() {
    let plan = Plan::crowded();
    let eval_worker = plan.members.len() - 1;
    let mut world = World::new(plan, SeededRng::new(FIRST_SEED), Trace::default());
    world.hold_sessions_only();
    world.assert_overdrawn(eval_worker);
    world.run_to_the_end();
}

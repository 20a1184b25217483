//! Random faults of a real cluster. Programs, verdicts, tokens and report are the same as without faults.
//!
//! Each cluster has a coordinator, four workers, each behind its own proxy, and a model server that counts the tokens
//! it serves. During a run of about sixty problems, faults occur at random times: `kill -9`, suspended processes,
//! broken or silent connections, a full disk. The same seed gives the same faults, but not at exactly the same points
//! of the run.
//!
//! `ROUNDHOUSE_SEED` runs one seed, `ROUNDHOUSE_THOROUGH` many.
#![expect(
    clippy::print_stderr,
    reason = "skipped tests and failing seeds are printed for the user who runs the tests"
)]

mod faults;
mod outcome;
mod problems;
mod world;

use std::panic::{catch_unwind, resume_unwind};
use std::time::Duration;

use roundhouse_tests::sweep::{SEED, only_seed, sample_or_whole};

use self::faults::{Fault, Kind, WORKERS};
use self::outcome::Outcome;
use self::world::World;

/// Number of seeds, normally and in a thorough test.
const SEEDS: u64 = 1;
const SEEDS_THOROUGH: u64 = 50;
/// Copies of the bundled problems: enough for a run to outlast its faults.
const COPIES: usize = 5;

#[test]
fn answers_of_workers_suspended_past_their_grace_period_are_counted_once_or_as_lost() {
    let expected = World::new(2, None).undisturbed();
    // This seed has short grace periods: the jobs of the suspended workers are reassigned long before the workers
    // continue.
    let frozen = [0, WORKERS - 1].map(|worker| Fault {
        kind: Kind::WorkerFrozen(worker),
        after: Duration::ZERO,
        lasts: Duration::from_secs(20),
    });
    let outcome = World::new(2, Some(2)).disturbed_by(&frozen);
    Outcome::assert_same(&expected, &outcome, &frozen);
}

#[test]
fn random_faults_do_not_change_the_outcome() {
    let expected = World::new(COPIES, None).undisturbed();
    let seeds = match only_seed() {
        Some(seed) => seed..=seed,
        None => 1..=sample_or_whole(SEEDS, SEEDS_THOROUGH),
    };
    for seed in seeds {
        let played = catch_unwind(|| {
            let (outcome, faults) = World::new(COPIES, Some(seed)).disturbed(seed);
            Outcome::assert_same(&expected, &outcome, &faults);
        });
        if let Err(cause) = played {
            eprintln!("hint: `{SEED}={seed}` plays these faults again");
            resume_unwind(cause);
        }
    }
}

//! Injects random faults into a real cluster, and checks that the programs, verdicts, token counts and report match
//! those of a fault-free run.
//!
//! Each cluster has a coordinator, four workers with one proxy each, and a model server that counts the tokens it
//! serves. Faults occur at random times during a run of about sixty problems: `kill -9`, suspended processes, broken or
//! silent connections, and a full disk. A given seed always produces the same faults, but not at exactly the same
//! points in the run.
//!
//! Set `ROUNDHOUSE_SEED` to run a specific seed, or `ROUNDHOUSE_THOROUGH` to run many.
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

use self::faults::{Fault, FaultKind, WORKERS};
use self::outcome::ChaosOutcome;
use self::world::ChaosCluster;

/// The number of seeds to test in normal mode and in thorough mode, respectively.
const SEEDS: u64 = 1;
const SEEDS_THOROUGH: u64 = 50;
/// The number of copies of the bundled problems. It is large enough that the run is still active when the last fault
/// occurs.
const COPIES: usize = 5;

#[test]
fn calls_are_counted_once_despite_long_suspension() {
    let expected = ChaosCluster::new(2, None).undisturbed();
    // This seed uses short grace periods, so the suspended workers' jobs are reassigned long before the workers resume.
    let frozen = [0, WORKERS - 1].map(|worker| Fault {
        kind: FaultKind::WorkerFrozen(worker),
        after: Duration::ZERO,
        lasts: Duration::from_secs(20),
    });
    let outcome = ChaosCluster::new(2, Some(2)).disturbed_by(&frozen);
    ChaosOutcome::assert_same(&expected, &outcome, &frozen);
}

#[test]
fn random_faults_do_not_change_the_outcome() {
    let expected = ChaosCluster::new(COPIES, None).undisturbed();
    let seeds = match only_seed() {
        Some(seed) => seed..=seed,
        None => 1..=sample_or_whole(SEEDS, SEEDS_THOROUGH),
    };
    for seed in seeds {
        let played = catch_unwind(|| {
            let (outcome, faults) = ChaosCluster::new(COPIES, Some(seed)).disturbed(seed);
            ChaosOutcome::assert_same(&expected, &outcome, &faults);
        });
        if let Err(cause) = played {
            eprintln!("hint: `{SEED}={seed}` plays these faults again");
            resume_unwind(cause);
        }
    }
}

//! The journey without `--sequential`, in which the baseline runs beside the method.
//!
//! A budget then ends at no particular call, so other steps take the place of those that have one.

use super::bill::Bill;
use super::step::Change::*;
use super::step::End::*;
use super::step::Outcome::*;
use super::step::{Conclusion, Step};
use super::steps::JOURNEY;

#[rustfmt::skip]
const CRASH: &[Step] = &[
    Step {
        name: "add a problem, and be killed after the baseline has overtaken the method",
        changes: &[Set("--subset=3"), Set("--budget=1000")],
        end: KilledInSlowCall,
        conclusion: None,
        warnings: &[],
        says: &["reuses 2 of 3 samples"],
        bill: Bill { method: 0, baseline: 3 },
        checks_max: 2,
    },
    Step {
        name: "raise the subset after the kill",
        changes: &[Set("--subset=6")],
        end: Exit(0),
        conclusion: Some(Conclusion { outcome: Exploratory, score: 100, problems: 6, others: 2 }),
        warnings: &[],
        says: &["at that cost"],
        bill: Bill { method: 4 * 5, baseline: 4 * 5 - 3 },
        checks_max: 4,
    },
];

pub(super) fn journey() -> impl Iterator<Item = &'static Step> {
    let before = JOURNEY.iter().take_while(|step| step.name != "run out of budget");
    let after = JOURNEY
        .iter()
        .skip_while(|step| step.name != "measure the method again");
    before.chain(CRASH).chain(after)
}

//! The journey with a built-in method and templates of the researcher's own.
//!
//! The method writes a program and repairs it once, which costs between three and four plain samples. So retrying draws
//! 3 samples of each problem in the first stage, and 2 in the second.

use super::bill::Bill;
use super::step::Change::*;
use super::step::End::*;
use super::step::Outcome::*;
use super::step::{Conclusion, Step};

#[rustfmt::skip]
pub(super) const BUILT_IN_JOURNEY: &[Step] = &[
    Step {
        name: "compare",
        changes: &[Set("--method=self-repair"), Set("--prompts=templates"), Set("--max-rounds=2"), Set("--subset=1")],
        end: Exit(0),
        conclusion: Some(Conclusion { outcome: NoDifference, score: 0, problems: 1, others: 0 }),
        warnings: &[],
        says: &["stage 2 of the baseline", "at that cost"],
        bill: Bill { method: 2, baseline: 3 + 2 },
        checks_max: 2,
    },
    Step {
        name: "repeat",
        changes: &[],
        end: Exit(0),
        conclusion: Some(Conclusion { outcome: NoDifference, score: 0, problems: 1, others: 0 }),
        warnings: &[],
        says: &[],
        bill: Bill { method: 0, baseline: 0 },
        checks_max: 0,
    },
    Step {
        name: "edit the prompt",
        changes: &[EditPrompt("quickly", "carefully")],
        end: Exit(0),
        conclusion: Some(Conclusion { outcome: NoDifference, score: 100, problems: 1, others: 1 }),
        warnings: &[],
        says: &["the model is asked again"],
        bill: Bill { method: 2, baseline: 0 },
        checks_max: 1,
    },
    Step {
        name: "estimate a larger subset",
        changes: &[Set("--subset=2"), Set("--dry-run")],
        end: Exit(0),
        conclusion: None,
        warnings: &[],
        says: &["(has 1 of 2 samples)", "all of these runs: rough estimate for 4 samples"],
        bill: Bill { method: 0, baseline: 0 },
        checks_max: 0,
    },
    Step {
        name: "raise the subset",
        changes: &[Remove("--dry-run")],
        end: Exit(0),
        conclusion: Some(Conclusion { outcome: NoDifference, score: 100, problems: 2, others: 1 }),
        warnings: &[],
        says: &["reuses 1 of 2 samples", "at that cost"],
        bill: Bill { method: 2, baseline: 3 + 2 },
        checks_max: 4,
    },
    Step {
        name: "change a setting",
        changes: &[Set("--max-rounds=3")],
        end: Exit(0),
        conclusion: Some(Conclusion { outcome: NoDifference, score: 100, problems: 2, others: 2 }),
        warnings: &[],
        says: &["the model is asked again"],
        bill: Bill { method: 2 * 2, baseline: 0 },
        checks_max: 1,
    },
    Step {
        name: "add a price",
        changes: &[Set("--price=10,10")],
        end: Exit(0),
        conclusion: Some(Conclusion { outcome: NoDifference, score: 100, problems: 2, others: 2 }),
        warnings: &[],
        says: &["% with $"],
        bill: Bill { method: 0, baseline: 0 },
        checks_max: 0,
    },
    // The budget ends in the second stage. Before that, a fleet would share it between the two sides, which run at once.
    Step {
        name: "run out of budget",
        changes: &[Set("--subset=6"), Set("--budget-tokens=97700")],
        end: Exit(3),
        conclusion: Some(Conclusion { outcome: TooFewTries, score: 100, problems: 6, others: 2 }),
        warnings: &["[stage 2] The run is unfinished"],
        says: &["1 of 3 runs did not finish", "all runs together"],
        bill: Bill { method: 4 * 2, baseline: 4 * 3 + 2 },
        checks_max: 4,
    },
    Step {
        name: "raise it as suggested, and be killed in a stage",
        changes: &[Follow("with a higher budget")],
        end: Killed,
        conclusion: None,
        warnings: &[],
        says: &["stage 2 of the baseline"],
        bill: Bill { method: 0, baseline: 3 },
        checks_max: 2,
    },
    Step {
        name: "repeat after the kill",
        changes: &[],
        end: Exit(0),
        conclusion: Some(Conclusion { outcome: Exploratory, score: 100, problems: 6, others: 2 }),
        warnings: &[],
        says: &["at that cost"],
        bill: Bill { method: 0, baseline: 4 * 2 - (2 + 3) },
        checks_max: 2,
    },
    // The replaced run and its smaller subset count as one more try.
    Step {
        name: "measure the method again",
        changes: &[Set("--new")],
        end: Exit(0),
        conclusion: Some(Conclusion { outcome: Exploratory, score: 100, problems: 6, others: 3 }),
        warnings: &[],
        says: &["`--new` keeps the samples of the baseline"],
        bill: Bill { method: 6 * 2, baseline: 0 },
        checks_max: 1,
    },
    Step {
        name: "confirm under another name",
        changes: &[Follow("To confirm it")],
        end: Exit(0),
        conclusion: Some(Conclusion { outcome: Better, score: 100, problems: 6, others: 0 }),
        warnings: &[],
        says: &["/fresh-"],
        bill: Bill { method: 6 * 2, baseline: 6 * 5 },
        checks_max: 2,
    },
    // The method repeats its first call once, and then gives up.
    Step {
        name: "allow too few tokens",
        changes: &[Set("--subset=1"), Set("--max-tokens=100")],
        end: Exit(0),
        conclusion: Some(Conclusion { outcome: NoDifference, score: 0, problems: 1, others: 1 }),
        warnings: &[
            "1 of 1 samples has no program",
            "1 of 1 samples had a cut-off answer",
            "3 of 3 samples failed before a test",
            "3 of 3 samples had a cut-off answer",
        ],
        says: &[],
        bill: Bill { method: 2, baseline: 3 },
        checks_max: 1,
    },
];

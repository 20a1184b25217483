//! The commands that the tests submit, and the score and the bill that each must have in the end.

use std::collections::BTreeMap;
use std::fs;

use roundhouse_tests::assert_has;

use super::lab::Lab;
use super::model::{PROBLEMS, SOLVED_BY_STRONG, SOLVED_BY_WEAK};

/// A plain run of Self-collaboration.
pub(super) const PLAIN_RUN: &str =
    "submit --problems sums.jsonl --lang en --name plain --model strong --method self-collaboration";
/// The score that [`PLAIN_RUN`] prints. [`EXPERIMENT`] prints the same for its model `strong`.
pub(super) const STRONG_SCORE: &str = "Pass@1: 62.50% (5/8)";

/// An experiment that asks each of two models for one answer to each problem.
pub(super) const EXPERIMENT: &str = "submit --problems sums.jsonl --lang en --config paper.toml";

/// A comparison whose method makes four calls for each problem, so that its baseline needs a second stage.
pub(super) const COMPARISON: &str = "submit --problems sums.jsonl --lang en --name study --model weak \
    --method mine.py:solve --against-sampling --baseline-samples auto";
/// The first sentence of the conclusion of [`COMPARISON`].
pub(super) const CONCLUSION: &str = "mine.py:solve is better than retrying at the same cost.";

pub(super) fn assert_plain_run_is_done(lab: &Lab) {
    lab.assert_solved("plain", "strong", &SOLVED_BY_STRONG);

    // A session calls the analyst, the coder, the tester and the coder again. Its last round is not tested.
    assert_eq!(lab.model.calls_by_problem("strong"), bill(|_| 4));
}

pub(super) fn assert_experiment_is_done(lab: &Lab) {
    lab.assert_solved("paper", "strong", &SOLVED_BY_STRONG);
    lab.assert_solved("paper", "weak", &SOLVED_BY_WEAK);

    for model in ["strong", "weak"] {
        assert_eq!(lab.model.calls_by_problem(model), bill(|_| 1), "{model}");
    }
}

pub(super) fn assert_comparison_is_done(lab: &Lab) {
    assert_eq!(lab.states(), ["complete"; 3]);

    let method_run = &lab.fleet.runs()[0];
    let comparison = &method_run["experiment"]["comparison"];
    assert_eq!(
        [&comparison["state"], &comparison["outcome"]],
        ["concluded", "better"]
    );

    let saved = lab.fetch("study", method_run).join("conclusion.txt");
    let conclusion = fs::read_to_string(saved).unwrap();
    assert_has(&conclusion, CONCLUSION);
    assert_has(&conclusion, "mine.py:solve scores 100.0 %");
    assert_has(&conclusion, "Retrying scores 12.5 % at that cost");

    // The method makes four calls, and the first stage three. The second stage makes two for each unsolved problem.
    let calls_for = |problem| {
        if SOLVED_BY_WEAK.contains(&problem) {
            4 + 3
        } else {
            4 + 3 + 2
        }
    };
    assert_eq!(lab.model.calls_by_problem("weak"), bill(calls_for));
}

/// Returns the expected number of calls for each problem.
fn bill(calls_for: impl Fn(usize) -> usize) -> BTreeMap<usize, usize> {
    PROBLEMS.map(|problem| (problem, calls_for(problem))).collect()
}

//! Decides whether two runs did the same work, so that the ratio of their times is a speed-up.

use super::run_pair::problem_id;
use crate::model::measurement::{Aspect, Measurement};
use crate::model::run_data::RunData;

/// Whether both runs have finished the same samples of the same problems, with the same settings, and without reusing
/// answers. Their slots, servers and interpreters may differ, since those are what a speed-up measures.
pub fn is_same_work(runs: [&RunData; 2]) -> bool {
    let id = problem_id(&runs);
    let [samples_a, samples_b] = runs.map(|run| {
        let mut ids: Vec<&str> = run.rows.iter().map(id).collect();
        ids.sort_unstable();
        ids
    });

    samples_a == samples_b && runs.into_iter().all(has_done_everything) && !have_other_settings(runs)
}

/// Whether a run's time covers all calls and tests of its samples.
fn has_done_everything(run: &RunData) -> bool {
    let is_finished = run.rows.iter().all(|row| row.result.has_verdict());
    let has_copies = run.rows.iter().any(|row| row.copied.is_some());
    let reused_calls = run
        .summary
        .as_ref()
        .map_or(0, |summary| summary.token_usage.reused.calls);

    is_finished && !has_copies && reused_calls == 0
}

fn have_other_settings(runs: [&RunData; 2]) -> bool {
    // Other programs do not record their settings.
    if runs.iter().any(|run| run.provenance().is_none()) {
        return false;
    }

    let [a, b] = runs.map(Measurement::from_run);
    let changes_work = |aspect: Aspect| !aspect.is_observed() && aspect != Aspect::Incidental;
    a.differences(&b)
        .iter()
        .any(|difference| changes_work(difference.aspect))
}

//! The table of stories, and the tests that play it.

use std::thread;

use roundhouse_tests::host::has_sandbox;
use roundhouse_tests::sweep::sample_or_whole;

use super::command::Experiment;
use super::story::Detour::{self, EditedMethod, FewerProblems, MoreProblems, MoreSamples};
use super::story::Stop::{self, Budget, Cancel, KillClient, KillCoordinator, Pause};
use super::story::Story;
use super::story::WayBack::{self, Resume, ResumeWithHigherBudget, Submit, SubmitWithHigherBudget};

/// Each way back in a row is one story of a plain experiment, and one of a comparison.
///
/// All combinations would take several minutes. So each way back meets each stop and each detour at least once. A kill
/// leaves the runs going, and needs fewer stories.
const TABLE: &[(Stop, Detour, &[WayBack])] = &[
    (Pause, FewerProblems, &[Submit, Resume]),
    (Pause, MoreProblems, &[SubmitWithHigherBudget, Resume]),
    (Pause, MoreSamples, &[Submit, ResumeWithHigherBudget]),
    (Pause, EditedMethod, &[Submit, Resume]),
    (Cancel, FewerProblems, &[Submit, ResumeWithHigherBudget]),
    (Cancel, MoreProblems, &[Submit, Resume]),
    (Cancel, MoreSamples, &[SubmitWithHigherBudget, Resume]),
    (Cancel, EditedMethod, &[Submit, ResumeWithHigherBudget]),
    (
        Budget,
        FewerProblems,
        &[SubmitWithHigherBudget, ResumeWithHigherBudget],
    ),
    (Budget, MoreProblems, &[Submit, ResumeWithHigherBudget]),
    (
        Budget,
        MoreSamples,
        &[SubmitWithHigherBudget, ResumeWithHigherBudget],
    ),
    (Budget, EditedMethod, &[SubmitWithHigherBudget, Resume]),
    (KillClient, FewerProblems, &[Submit]),
    (KillClient, MoreProblems, &[Resume]),
    (KillClient, MoreSamples, &[ResumeWithHigherBudget]),
    (KillClient, EditedMethod, &[SubmitWithHigherBudget]),
    (KillCoordinator, FewerProblems, &[Resume]),
    (KillCoordinator, MoreProblems, &[SubmitWithHigherBudget]),
    (KillCoordinator, MoreSamples, &[Submit]),
    (KillCoordinator, EditedMethod, &[ResumeWithHigherBudget]),
];

#[test]
fn paused_experiment_pays_once() {
    play_all(Experiment::Plain, &[Pause]);
}

#[test]
fn cancelled_experiment_pays_once() {
    play_all(Experiment::Plain, &[Cancel]);
}

#[test]
fn experiment_out_of_budget_pays_once() {
    play_all(Experiment::Plain, &[Budget]);
}

#[test]
fn killed_experiment_pays_once() {
    play_all(Experiment::Plain, &[KillClient, KillCoordinator]);
}

/// Plays every story that has one of the `stops`, even after a story has failed.
fn play_all(experiment: Experiment, stops: &[Stop]) {
    if !has_sandbox() {
        return;
    }

    let mut failed = Vec::new();
    for (row, &(stop, detour, ways_back)) in TABLE.iter().enumerate() {
        for (column, &way_back) in ways_back.iter().enumerate() {
            // The sample has each story once. Plain experiments and comparisons take turns, like the squares of a chessboard.
            let is_sampled = ((row + column) % 2 == 0) == matches!(experiment, Experiment::Plain);
            if !stops.contains(&stop) || !sample_or_whole(is_sampled, true) {
                continue;
            }

            let story = Story {
                experiment,
                stop,
                detour,
                way_back,
            };
            if !ends_well(story) {
                failed.push(format!("{story:?}"));
            }
        }
    }

    assert!(
        failed.is_empty(),
        "these stories have failed:\n{}",
        failed.join("\n")
    );
}

/// Plays the story on a thread that is named after it, so that every panic names the story.
fn ends_well(story: Story) -> bool {
    let player = thread::Builder::new().name(format!("{story:?}"));
    let playing = player.spawn(move || story.play()).unwrap();

    playing.join().is_ok()
}

mod sweeps {
    use super::*;

    #[test]
    fn paused_comparison_pays_once() {
        play_all(Experiment::Comparison, &[Pause]);
    }

    #[test]
    fn cancelled_comparison_pays_once() {
        play_all(Experiment::Comparison, &[Cancel]);
    }

    #[test]
    fn comparison_out_of_budget_pays_once() {
        play_all(Experiment::Comparison, &[Budget]);
    }

    #[test]
    fn killed_comparison_pays_once() {
        play_all(Experiment::Comparison, &[KillClient, KillCoordinator]);
    }
}

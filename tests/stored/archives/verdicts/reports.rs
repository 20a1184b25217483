//! Deletes the summary of each local run that has one. `report` must restore it from the run's store.

use std::path::PathBuf;

use super::outcomes::{FIRST_PROGRAMS, REPAIRED_PROGRAMS, verdicts};
use super::unpack;
use crate::stored::archives::remarks::report_large_run;
use crate::stored::archives::stopped_runs::summary;
use crate::stored::archives::stored_summary::StoredSummary;
use crate::stored::archives::unpacked::{UnpackedArchive, runs_below};

#[test]
fn report_restores_finished_runs() {
    let Some(archive) = unpack() else { return };

    assert_eq!(report_runs(&archive, "finished").len(), 11);
    assert_eq!(report_large_run(&archive), "25/50");
}

#[test]
fn report_restores_timeouts_and_skipped_tests() {
    let Some(archive) = unpack() else { return };

    assert_eq!(report_runs(&archive, "timeouts").len(), 6);
    assert_eq!(report_runs(&archive, "evaluated").len(), 3);

    let both = runs_below(&archive.path("timeouts/both"));
    assert_eq!(verdicts(&both[0]), FIRST_PROGRAMS);
    assert_eq!(verdicts(&both[1]), REPAIRED_PROGRAMS);
}

#[test]
fn report_restores_stopped_runs() {
    let Some(archive) = unpack() else { return };

    assert_eq!(report_runs(&archive, "stopped").len(), 5);
}

/// Asserts that `report` restores each summary below `dir`, and returns the runs that have one.
fn report_runs(archive: &UnpackedArchive, dir: &str) -> Vec<PathBuf> {
    let mut run_dirs = runs_below(&archive.path(dir));
    run_dirs.retain(|run_dir| run_dir.join("summary.json").exists());

    for run_dir in &run_dirs {
        let before = summary(run_dir);
        let was_stopped = before["state"] == "paused" && before["unjudged"] != true;
        let mut stored = StoredSummary::take(run_dir);

        // The release itself loses `budget_used_up` and the state `paused`, which `status` puts into words.
        if was_stopped {
            stored.ignore("budget_used_up");
            stored.ignore("state");
            stored.ignore("status");
        }
        stored.assert_is_reported(archive);
    }
    run_dirs
}

//! Replays the archive's recordings without a server.

use std::path::Path;

use serde_json::Value;

use super::outcomes::verdicts;
use super::{ODD_PROBLEMS, run, unpack};
use crate::stored::archives::remarks::results;
use crate::stored::archives::stopped_runs::first_run;
use crate::stored::archives::unpacked::UnpackedArchive;

#[test]
fn recordings_give_the_stored_verdicts() {
    let Some(archive) = unpack() else { return };

    for (name, flags) in [
        ("odd", ODD_PROBLEMS),
        ("official", "--problems contest.jsonl --benchmark code_contests"),
        ("prose", "--benchmark ./functions --limit 1"),
        ("thinker", "--problems problems.jsonl --limit 1"),
        ("wordy", "--problems problems.jsonl --limit 3"),
    ] {
        assert_replays(&archive, name, flags, &format!("finished/{name}"));
    }

    let flags = "--problems timed.jsonl --time-limit 200ms --ids sum_30,sum_33,sum_34";
    assert_replays(&archive, "slow", flags, "timeouts/recorded");
}

/// Asserts that a recording gives the verdicts and the problems' hashes of the run in `recorded_dir`.
fn assert_replays(archive: &UnpackedArchive, name: &str, flags: &str, recorded_dir: &str) {
    let output_dir = format!("new/{name}");
    let command = format!("run --model recorded:{name}-recording.jsonl {flags} --output-dir {output_dir}");

    run(archive, &command, 0);

    let replayed = first_run(archive, &output_dir);
    let recorded = first_run(archive, recorded_dir);
    assert_eq!(verdicts(&replayed), verdicts(&recorded), "{name}");
    assert_eq!(problem_hashes(&replayed), problem_hashes(&recorded), "{name}");
}

fn problem_hashes(run_dir: &Path) -> Vec<Value> {
    let results = results(run_dir).into_iter();
    results
        .map(|mut result| result["problem_sha256"].take())
        .collect()
}

//! Reads the verdicts and the scores of the archive's runs, and compares them with the stored ones.
//!
//! A program's verdicts are written as one letter for each test: `A` for accepted, `W` for a wrong answer, `T` for a
//! timeout and `-` for a skipped test.

use std::path::Path;

use roundhouse_tests::run_outcome::run_outcome;
use serde_json::Value;

use crate::stored::archives::remarks::results;
use crate::stored::archives::stopped_runs::{caveat_kinds, first_run, summary};
use crate::stored::archives::unpacked::{UnpackedArchive, runs_below};

/// The verdicts of a right program for a problem of `timed.jsonl`.
pub(super) const RIGHT: &str = "AAAAAAAA";
/// The stored verdicts of the first programs of `slow`, for N = 30 to 34.
pub(super) const FIRST_PROGRAMS: [&str; 5] = [RIGHT, "TTT-----", "AAAATTT-", "WATTT---", "ATAAAAAA"];
/// The verdicts of the same problems after `self-repair`. The first program for N = 32 passes the public tests.
pub(super) const REPAIRED_PROGRAMS: [&str; 5] = [RIGHT, RIGHT, "AAAATTT-", RIGHT, RIGHT];
/// The verdicts of `contest.jsonl`, whose two puzzles pass only under the statement rules.
pub(super) const CONTEST_PROGRAMS: [&str; 4] = ["AA", "AA", "AA", "WW"];

/// Returns the verdicts of each sample's final program. A sample without a program has no letters.
pub(super) fn verdicts(run_dir: &Path) -> Vec<String> {
    let letters = |result: &Value| -> String {
        let tests = result["test_results"].as_array().unwrap();
        tests.iter().map(letter).collect()
    };
    results(run_dir).iter().map(letters).collect()
}

fn letter(test: &Value) -> char {
    if test["not_run"] == true {
        return '-';
    }
    test["status"].as_str().unwrap().chars().next().unwrap()
}

/// Asserts the verdicts of a program that had none in the archive, and for which a release may thus skip other tests.
///
/// `complete` has the verdicts of all tests. Only the tests after a timeout may be skipped.
#[track_caller]
pub(super) fn assert_new_verdicts(verdicts: &str, complete: &str) {
    let executed = verdicts.trim_end_matches('-');
    let may_end = executed == complete || executed.ends_with('T');

    assert_eq!(verdicts.len(), complete.len(), "{verdicts}");
    assert!(
        complete.starts_with(executed) && may_end,
        "{verdicts} is not {complete}"
    );
}

/// Asserts that a run of `self-repair` with `slow` has ended as the finished one in `timeouts/both` did.
pub(super) fn assert_repair_has_ended(archive: &UnpackedArchive, run_dir: &Path) {
    let finished = &runs_below(&archive.path("timeouts/both"))[1];
    assert_eq!(verdicts(run_dir), REPAIRED_PROGRAMS);

    // The sessions have the reports of the tests between rounds.
    assert_eq!(run_outcome(run_dir), run_outcome(finished));

    // The first round for N = 33 has a stored verdict too.
    let rounds = |run_dir: &Path| results(run_dir)[3]["round_results"].take();
    assert_eq!(rounds(run_dir), rounds(finished));
}

/// Asserts that a run of `odd` has the verdicts, and the kinds of remarks and caveats, of `finished/odd`.
pub(super) fn assert_odd_has_ended(archive: &UnpackedArchive, run_dir: &Path) {
    let finished = first_run(archive, "finished/odd");
    assert_eq!(verdicts(run_dir), verdicts(&finished));

    let (now, stored) = (summary(run_dir), summary(&finished));
    assert_eq!(remark_kinds(&now), remark_kinds(&stored));
    assert_eq!(caveat_kinds(&now), caveat_kinds(&stored));
}

/// Returns the kinds of a summary's remarks, sorted.
fn remark_kinds(summary: &Value) -> Vec<&str> {
    let remarks = summary["provenance"]["typed_remarks"].as_array().unwrap();
    let mut kinds: Vec<&str> = remarks
        .iter()
        .map(|remark| remark["kind"].as_str().unwrap())
        .collect();
    kinds.sort_unstable();
    kinds
}

/// Returns how many samples of a run of `code_contests` the official judge would pass.
pub(super) fn officially_passed(run_dir: &Path) -> Value {
    summary(run_dir)["suites"]["official"]["passed"].take()
}

/// Returns `PASSED/TOTAL` of a complete run. Unlike `scores`, it allows a call that was set aside and then made again.
pub(super) fn complete_score(run_dir: &Path) -> String {
    let summary = summary(run_dir);
    assert_eq!(summary["status"], "complete", "{}", run_dir.display());
    format!("{}/{}", summary["passed"], summary["total"])
}

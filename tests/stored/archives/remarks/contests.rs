//! The runs of `code_contests`, with and without its checkers. A stored run keeps its verdicts, and an open one its rules.

use std::path::Path;

use super::{CONTEST_PROBLEMS, assert_labels, passed_problems, resume_command, run, run_command};
use crate::stored::archives::reuse::sorted_scores;
use crate::stored::archives::stopped_runs::first_run;
use crate::stored::archives::stored_summary::report_again;
use crate::stored::archives::unpacked::{UnpackedArchive, runs_below};

/// A variant of the benchmark, as the release judged it.
pub(super) struct ContestVariant {
    /// The name of the variant's experiments.
    pub(super) name: &'static str,
    benchmark: &'static str,
    passed_problems: &'static [&'static str],
}

pub(super) const VARIANTS: [ContestVariant; 2] = [PLAIN, CHECKED];

const PLAIN: ContestVariant = ContestVariant {
    name: "plain",
    benchmark: "code_contests",
    passed_problems: &["sum_0"],
};

const CHECKED: ContestVariant = ContestVariant {
    name: "checked",
    benchmark: "code_contests:checked",
    passed_problems: &["sum_0", "1594_A. Consecutive Sum Riddle", "1608_A. Find Array"],
};

/// Returns the scores of the stored runs only.
pub(super) fn finish_local_runs(archive: &UnpackedArchive) -> String {
    let stored_runs = runs_below(&archive.path("contests"));

    for variant in VARIANTS {
        let finished = first_run(archive, &format!("contests/finished-{}", variant.name));
        report_again(archive, &finished);
        variant.assert_verdicts(&finished);

        let open = first_run(archive, &format!("contests/open-{}", variant.name));
        let calls = run(archive, &resume_command(&open), 0);
        assert_labels(&calls, &["mock 21 1 4096", "mock 3 1 4096"]);
        variant.assert_verdicts(&open);

        repeat_experiment(archive, &variant);
    }

    sorted_scores(&stored_runs)
}

fn repeat_experiment(archive: &UnpackedArchive, variant: &ContestVariant) {
    let experiment = archive.path("contests").join(variant.name);
    let stored_runs = runs_below(&experiment);
    for run_dir in &stored_runs {
        report_again(archive, run_dir);
    }

    let command = run_command(&format!(
        "{} --config both.toml --name {} --output-dir contests",
        variant.flags(),
        variant.name
    ));
    assert_labels(&run(archive, &command, 0), &[]);
    assert_eq!(runs_below(&experiment), stored_runs);

    // Another selection is a new run, which takes the stored samples and keeps their rules.
    assert_labels(&run(archive, &format!("{command} --limit 3"), 0), &[]);

    let all_runs = runs_below(&experiment);
    assert_eq!(all_runs.len(), 2 * stored_runs.len());
    for run_dir in &all_runs {
        variant.assert_verdicts(run_dir);
    }
}

/// Starts a new run of each variant with the cache. Both now have the checkers.
pub(super) fn use_answer_cache(archive: &UnpackedArchive) {
    for variant in VARIANTS {
        let command = run_command(&format!(
            "{} --method direct --answers answers --output-dir new/contests/{}",
            variant.flags(),
            variant.name
        ));
        assert_labels(&run(archive, &command, 0), &[]);
    }

    CHECKED.assert_verdicts(&first_run(archive, "new/contests/checked"));
    CHECKED.assert_verdicts(&first_run(archive, "new/contests/plain"));
}

impl ContestVariant {
    /// Returns the flags that choose the model, the problems and this variant.
    pub(super) fn flags(&self) -> String {
        format!(
            "--model mock --problems {CONTEST_PROBLEMS} --benchmark {}",
            self.benchmark
        )
    }

    pub(super) fn assert_verdicts(&self, run_dir: &Path) {
        assert_eq!(
            passed_problems(run_dir),
            self.passed_problems,
            "{}",
            run_dir.display()
        );
    }
}

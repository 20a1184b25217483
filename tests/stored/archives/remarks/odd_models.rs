//! The runs of the models `odd`, `thinker` and `overlong`, whose stored remarks decide their further calls and caveats.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use serde_json::Value;

use super::{SUMS, assert_labels, resume_command, run, run_command};
use crate::stored::archives::stopped_runs::{caveat_kinds, first_run, summary};
use crate::stored::archives::unpacked::{UnpackedArchive, scores};

const SELF_REPAIR: &str = "--method self-repair --max-rounds 3";
/// The number of different remarks that the three open runs hold together.
const REMARK_COUNT: usize = 20;

/// A model's run of `self-repair`, and what it needs and gives when it is finished from its open state.
pub(super) struct OddModel {
    name: &'static str,
    problem_count: usize,
    /// The calls that finish the open run.
    pub(super) labels: &'static [&'static str],
    exit_code: i32,
    tokens: u64,
    /// The kinds of the caveats, sorted.
    caveats: &'static [&'static str],
    /// The samples that passed after an answer had broken off.
    samples_redrawn: Option<u64>,
}

pub(super) const MODELS: [OddModel; 3] = [ODD, THINKER, OVERLONG];

/// The samples that were refused, filtered or rejected (N = 8 to 10) have no repair.
pub(super) const ODD: OddModel = OddModel {
    name: "odd",
    problem_count: 14,
    labels: &[
        "odd 0 2 4096",
        "odd 1 2 4096",
        "odd 2 2 4096",
        "odd 3 2 4096",
        "odd 3 3 4096",
        "odd 4 2 4096",
        "odd 5 2 4096",
        "odd 6 2 4096",
        "odd 7 2 4096",
        "odd 11 1 8192",
        "odd 11 2 4096",
        "odd 12 2 4096",
        "odd 13 2 4096",
    ],
    exit_code: 3,
    tokens: 4_796,
    caveats: &[
        "errors_as_failures",
        "no_program",
        "other_model",
        "unknown_finish",
    ],
    samples_redrawn: Some(1),
};

pub(super) const THINKER: OddModel = OddModel {
    name: "thinker",
    problem_count: 4,
    labels: &[
        "thinker 0 1 131072",
        "thinker 0 2 131072",
        "thinker 1 2 131072",
        "thinker 2 2 131072",
        "thinker 3 2 131072",
        "thinker 3 3 131072",
    ],
    exit_code: 0,
    tokens: 61_424,
    caveats: &["outgrown_context"],
    samples_redrawn: None,
};

pub(super) const OVERLONG: OddModel = OddModel {
    name: "overlong",
    problem_count: 2,
    labels: &["overlong 0 2 4096", "overlong 1 3 4096"],
    exit_code: 0,
    tokens: 9_130,
    caveats: &["exceeded_limit"],
    samples_redrawn: None,
};

/// Resumes the three runs that were killed.
pub(super) fn finish_local_runs(archive: &UnpackedArchive) {
    for model in MODELS {
        let calls = run(
            archive,
            &resume_command(&model.run_in(archive, "opened")),
            model.exit_code,
        );

        assert_labels(&calls, model.labels);
        assert_overlong_calls_are_bounded(&calls);
    }

    assert_results(archive, "opened");
}

/// Asserts that each call to `overlong` also limits its reasoning.
pub(super) fn assert_overlong_calls_are_bounded(calls: &[Value]) {
    for request in calls.iter().map(|call| &call["request"]) {
        if request["model"] == OVERLONG.name {
            assert_eq!(
                request["max_completion_tokens"], request["max_tokens"],
                "{request}"
            );
        }
    }
}

/// Asserts the results of the three runs below `dir` that were open.
pub(super) fn assert_results(archive: &UnpackedArchive, dir: &str) {
    let mut remarks = Vec::new();
    for model in MODELS {
        let run_dir = model.run_in(archive, dir);
        model.assert_result(&run_dir);

        let own_remarks = &summary(&run_dir)["provenance"]["remarks"];
        remarks.extend_from_slice(own_remarks.as_array().unwrap());
    }

    // No stored remark is lost, and none appears a second time in the wording of a later release.
    assert_eq!(remarks.len(), REMARK_COUNT, "{remarks:#?}");
}

/// Starts the three runs again with the cache of the finished ones.
pub(super) fn use_answer_cache(archive: &UnpackedArchive) {
    let command = |model: &OddModel, limit: usize| {
        run_command(&format!(
            "{SUMS} {SELF_REPAIR} --model {0} --limit {limit} --answers answers --output-dir new/answers/{0}",
            model.name
        ))
    };

    let refused_again = run(archive, &command(&ODD, ODD.problem_count), ODD.exit_code);
    assert_labels(&refused_again, &["odd 8 1 4096", "odd 9 1 4096"]);

    // The limit leaves out N = 3, whose answer outgrew Ollama's context. A later release may refuse that answer.
    assert_labels(&run(archive, &command(&THINKER, 3), 0), &[]);
    assert_labels(&run(archive, &command(&OVERLONG, OVERLONG.problem_count), 0), &[]);
}

impl OddModel {
    /// Replays the recording of the finished run, and returns the new run's score.
    pub(super) fn replay(&self, archive: &UnpackedArchive) -> String {
        let output_dir = format!("new/recorded/{}", self.name);
        let command = format!(
            "run {SUMS} --model recorded:{}-recording.jsonl --limit {} --output-dir {output_dir}",
            self.name, self.problem_count
        );

        assert_labels(&run(archive, &command, self.exit_code), &[]);

        let replayed = first_run(archive, &output_dir);
        let tokens_of = |run_dir: &Path| summary(run_dir)["token_usage"]["total"].take();
        assert_eq!(tokens_of(&replayed), tokens_of(&self.run_in(archive, "finished")));
        scores(&replayed)
    }

    fn run_in(&self, archive: &UnpackedArchive, dir: &str) -> PathBuf {
        first_run(archive, &format!("{dir}/{}", self.name))
    }

    fn assert_result(&self, run_dir: &Path) {
        let summary = summary(run_dir);
        let caveats = BTreeSet::from_iter(caveat_kinds(&summary));
        let place = run_dir.display();

        assert_eq!(summary["token_usage"]["total"], self.tokens, "{place}");
        assert_eq!(Vec::from_iter(caveats), self.caveats, "{place}");
        assert_eq!(
            summary["samples_redrawn"].as_u64(),
            self.samples_redrawn,
            "{place}"
        );
    }
}

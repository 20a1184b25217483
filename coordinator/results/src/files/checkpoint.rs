//! Generates eval_checkpoint.json, which holds only the verdicts, in the format that older tools expect.

use bytes::Bytes;
use serde::Serialize;

use super::error::ReportError;
use super::json::{JsonList, json};
use crate::model::summary::{ProblemResult, SampleOutcome, SummaryDocument};

/// The file name of the checkpoint.
pub const CHECKPOINT_FILE: &str = "eval_checkpoint.json";

#[derive(Serialize)]
struct EvaluationCheckpoint<'a> {
    eval_results: Vec<CheckpointEntry<'a>>,
    eval_time: f64,
    eval_workers: u32,
    timestamp: &'a str,
}

#[derive(Serialize)]
struct CheckpointEntry<'a> {
    instance_id: &'a str,
    accuracy: f64,
    passed: bool,
    test_count: u32,
    passed_tests: u32,
    test_statuses: Vec<&'a str>,
    // Older files do not have these fields.
    outcome: SampleOutcome,
    #[serde(skip_serializing_if = "roundhouse_proto::is_default")]
    skipped_tests: u32,
}

/// Begins eval_checkpoint.json.
pub(crate) fn begin(summary: &SummaryDocument) -> Result<JsonList, ReportError> {
    let checkpoint = EvaluationCheckpoint {
        eval_results: Vec::new(),
        eval_time: summary.time_cost.evaluation,
        eval_workers: summary.config.eval_workers,
        timestamp: &summary.timestamp,
    };
    JsonList::begin(CHECKPOINT_FILE, &checkpoint, "eval_results")
}

/// Returns a problem's entry. The file lists every problem in the run. A problem without a verdict has no passed cases.
pub(crate) fn entry(result: &ProblemResult) -> Result<Bytes, ReportError> {
    let statuses = result.test_results.iter().map(|test| test.status.as_str());
    let entry = CheckpointEntry {
        instance_id: &result.instance_id,
        accuracy: result.accuracy,
        passed: result.passed,
        test_count: result.test_count,
        passed_tests: result.passed_tests,
        test_statuses: statuses.collect(),
        outcome: result.outcome(),
        skipped_tests: result.skipped_tests,
    };
    json(CHECKPOINT_FILE, &entry)
}

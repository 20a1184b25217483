//! Formats an answer's results as the `/judge` reply. This module has no side effects.

use roundhouse_proto::evaluation::view::EvaluationView;
use roundhouse_proto::{EvaluationReport, FinishReason, TestSeparation, Tier};
use serde_json::{Value, json};
use strum::VariantArray;

use super::PreparedAnswer;
use crate::service::reply::NotJudged;

impl PreparedAnswer {
    /// Builds the reply for this answer. `report` is `None` if the answer contains no program.
    pub(in crate::service) fn reply(&self, report: Option<&EvaluationReport>) -> Result<Value, NotJudged> {
        let results = report.map_or(&[][..], |report| &report.cases);
        NotJudged::check(results)?;
        let (work, tests) = (&self.evaluation.work, &self.evaluation.tests);
        let judged = report.map(|report| EvaluationView::of_task(&work.task, work.comparator, report, tests));
        let verdict = match (&judged, self.finish) {
            (Some(judged), _) => &judged.verdict,
            (None, FinishReason::Length) => "TRUNCATED",
            (None, FinishReason::Stop | FinishReason::ContentFilter) => "NO_CODE",
        };
        let passes = |tiers: &[Tier]| self.problem.passes(tiers, results);
        let scores = self
            .scores
            .iter()
            .map(|(name, tiers)| (name.clone(), passes(tiers).into()));
        Ok(json!({
            "passed": passes(Tier::VARIANTS),
            "verdict": verdict,
            "scores": serde_json::Map::from_iter(scores),
            "benchmark": self.benchmark,
            "source_id": self.problem.source_id,
            "joined": work.task.separation() == Some(TestSeparation::Joined),
            "program": self.extracted,
            "patched": self.patched,
            "warnings": self.warnings,
            "passed_tests": judged.as_ref().map_or(0, |judged| judged.passed),
            "total": tests.cases.len(),
            "first_failed": judged.as_ref().and_then(|judged| judged.first_failed),
            "tests": judged.as_ref().map_or(&[][..], |judged| &judged.tests),
        }))
    }
}

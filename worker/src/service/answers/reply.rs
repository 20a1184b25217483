//! Formats an answer's results as the `/judge` reply. This module has no side effects.

use roundhouse_proto::evaluation::view::EvaluationView;
use roundhouse_proto::package::scoring::Points;
use roundhouse_proto::{EvaluationReport, FinishReason, Verdict};
use serde_json::{Value, json};

use super::PreparedAnswer;
use crate::service::reply::NotJudged;

impl PreparedAnswer {
    /// Builds the reply for this answer. `report` is `None` if the answer contains no program.
    pub(in crate::service) fn reply(&self, report: Option<&EvaluationReport>) -> Result<Value, NotJudged> {
        report.map_or(Ok(()), NotJudged::check)?;
        let results = report.map_or(&[][..], |report| &report.cases);
        let (work, tests) = (&self.program.evaluation.work, &self.program.evaluation.tests);
        let judged = report.map(|report| EvaluationView::of_task(&work.task, work.comparator, report, tests));
        let verdict = match (&judged, self.finish) {
            (Some(judged), _) => &judged.verdict,
            (None, FinishReason::Length) => "TRUNCATED",
            (None, FinishReason::Stop | FinishReason::ContentFilter) => "NO_CODE",
        };
        let scores = self
            .row
            .scores
            .iter()
            .map(|(name, tiers)| (name.clone(), self.row.problem.spec.passes(tiers, results).into()));
        let mut reply = json!({
            "passed": report.is_some_and(|report| report.verdict() == Verdict::Accepted),
            "verdict": verdict,
            "scores": serde_json::Map::from_iter(scores),
            "benchmark": self.row.layout.title,
            "source_id": self.row.problem.spec.source_id,
            "joined": self.row.is_joined,
            "program": self.program.extracted,
            "patched": self.program.patched,
            "warnings": Vec::from_iter(self.row.warnings.iter().map(String::as_str).chain(self.answer_warning)),
            "answer_warnings": self.answer_warning.as_slice(),
            "passed_tests": judged.as_ref().map_or(0, |judged| judged.passed),
            "total": tests.cases.len(),
            "first_failed": judged.as_ref().and_then(|judged| judged.first_failed),
            "tests": judged.as_ref().map_or(&[][..], |judged| &judged.tests),
        });
        if let Some(max) = self.row.problem.spec.points_max {
            reply["points"] = report.and_then(|it| it.points).map_or(0.0, Points::earned).into();
            reply["points_max"] = max.into();
        }
        Ok(reply)
    }
}

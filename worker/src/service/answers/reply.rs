//! Formats an answer's results as the `/judge` reply. This module has no side effects.

use roundhouse_judge::LoadedEvaluation;
use roundhouse_proto::evaluation::view::EvaluationView;
use roundhouse_proto::package::scoring::Points;
use roundhouse_proto::run::benchmark::NamedScores;
use roundhouse_proto::{EvaluationReport, FinishReason, ProblemSpec, Verdict};
use serde_json::{Value, json};

use super::PreparedAnswer;
use crate::service::reply::NotJudged;

impl PreparedAnswer {
    /// Builds the reply for this answer. `report` is `None` if the answer contains no program.
    pub(in crate::service) fn reply(&self, report: Option<&EvaluationReport>) -> Result<Value, NotJudged> {
        if let Some(report) = report {
            NotJudged::check(report)?;
        }

        let mut warnings: Vec<&str> = self.row.warnings.iter().map(String::as_str).collect();
        warnings.extend(self.answer_warning);

        let judged = report.map(|report| (&self.program.evaluation, report));
        let mut reply = verdict_keys(&self.row.problem.spec, &self.row.scores, judged, self.finish);
        reply["benchmark"] = json!(self.row.layout.title);
        reply["joined"] = json!(self.row.is_joined);
        reply["program"] = json!(self.program.extracted);
        reply["patched"] = json!(self.program.patched);
        reply["warnings"] = json!(warnings);
        reply["answer_warnings"] = json!(self.answer_warning.as_slice());
        Ok(reply)
    }
}

/// Returns the keys of a reply that follow from the tests. `judged` is `None` if the answer contains no program.
pub fn verdict_keys(
    spec: &ProblemSpec,
    scores: &NamedScores,
    judged: Option<(&LoadedEvaluation, &EvaluationReport)>,
    finish: FinishReason,
) -> Value {
    let view = judged.map(|(LoadedEvaluation { work, tests, .. }, report)| {
        EvaluationView::for_task(&work.task, work.final_comparator(), report, tests)
    });
    let verdict = match (&view, finish) {
        (Some(view), _) => &view.verdict,
        (None, FinishReason::Length) => "TRUNCATED",
        (None, FinishReason::Stop | FinishReason::ContentFilter) => "NO_CODE",
    };

    let report = judged.map(|(_, report)| report);
    let scores = scores.earned_by(spec, report);

    let mut reply = json!({
        "passed": report.is_some_and(|report| report.verdict() == Verdict::Accepted),
        "verdict": verdict,
        "scores": scores,
        "source_id": spec.source_id,
        "passed_tests": view.as_ref().map_or(0, |view| view.passed),
        "total": spec.case_count(),
        "first_failed": view.as_ref().and_then(|view| view.first_failed),
        "tests": view.as_ref().map_or(&[][..], |view| &view.tests),
    });
    if let Some(max) = spec.points_max {
        let points = report.and_then(|report| report.points);
        reply["points"] = points.map_or(0.0, Points::earned).into();
        reply["points_max"] = max.into();
    }
    reply
}

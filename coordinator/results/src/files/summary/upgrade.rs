//! Derives the values that older summaries lack, so that all other code sees today's form.
//!
//! Every parsed summary.json and overview.jsonl passes through here. The files themselves never change, and a second
//! upgrade changes nothing. A fact that was never recorded cannot be derived, so its field stays `None` or empty.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use roundhouse_proto::evaluation::count_skipped;
use roundhouse_proto::{Tier, Verdict, old_sentences};

use super::SummaryFile;
use crate::files::evaluation::{EVALUATION_FILE, EvaluationView};
use crate::files::run_dir::ProblemReader;
use crate::model::answer_days::AnswerDays;
use crate::model::copies::{RunCopies, SampleCopy};
use crate::model::failures::FailureCause;
use crate::model::judged_samples::JudgedSamples;
use crate::model::provenance::ProgramOrigin;
use crate::model::retry::SampleCost;
use crate::model::run_data::{RunData, SampleTableRow};
use crate::model::summary::{ProblemResult, SampleOutcome, SummaryDocument};

impl SummaryFile {
    pub(super) fn upgrade(&mut self) {
        for (index, result) in self.results.iter_mut().enumerate() {
            result.upgrade();
            if result.copied.is_none() {
                result.copied = infer_copy(&self.summary, index, result.tokens_used);
            }
        }
        self.summary.upgrade();
    }
}

impl SummaryDocument {
    /// Upgrades the statistics. The samples must come first, because [`infer_copy`] needs `copies` as it was stored.
    pub(crate) fn upgrade(&mut self) {
        if self.pass_at_1.is_none() && self.has_score() {
            self.pass_at_1 = self.pass_rate().rate;
        }

        // The earliest files have only the time of the run's end.
        if self.started.is_empty() {
            self.started.clone_from(&self.timestamp);
        }
        if self.state.is_empty() {
            self.state = old_sentences::state_name(&self.status).to_owned();
        }

        self.read_old_sentences();

        // Releases up to 0.7 counted failed imports only among the exceptions.
        for exception in &self.failures.exceptions {
            if exception.name == "ModuleNotFoundError" {
                self.failures.failed_imports = self.failures.failed_imports.max(exception.samples);
            }
        }

        if let Some(data_set) = self
            .provenance
            .as_mut()
            .and_then(|provenance| provenance.data_set.as_mut())
            && let Some(rules) = data_set.rules_of_format()
        {
            data_set.benchmark = rules;
        }

        if self.copies.is_none() {
            self.copies = infer_copies(self);
        }
        if self.answer_days.is_none() {
            self.answer_days = infer_answer_days(self);
        }
    }

    /// Adds the facts that releases up to 0.9 wrote only as sentences.
    fn read_old_sentences(&mut self) {
        self.budget_used_up |= old_sentences::is_budget_used_up(&self.status);

        if let Some(provenance) = &mut self.provenance
            && provenance.typed_remarks.is_empty()
        {
            let sentences = provenance.remarks.iter();
            provenance.typed_remarks = sentences
                .map(|sentence| old_sentences::remark(sentence))
                .collect();
        }

        if let Some(warning) = &mut self.failures.warning
            && warning.cause.is_none()
            && old_sentences::is_missing_program(&warning.message)
        {
            warning.cause = Some(FailureCause::NoProgram);
        }
    }
}

impl ProblemResult {
    pub(in crate::files) fn upgrade(&mut self) {
        // The earliest files say only whether the sample passed.
        self.outcome.get_or_insert(if self.passed {
            SampleOutcome::Passed
        } else {
            SampleOutcome::Failed
        });

        // Before `joined` was written, a function's tests always ran in the program's process.
        if self.entry_point.is_some() {
            self.joined.get_or_insert(true);
        }

        // Before `skipped_tests` was written, only each test said whether it had run.
        if !self.passed
            && let Some((_, failed)) = self.first_failed()
        {
            let not_run = self.test_results.iter().filter(|test| test.not_run);
            self.skipped_tests = count_skipped(&failed.status, not_run);
        }
    }
}

impl RunData {
    /// Upgrades the statistics and the rows. Each row was made from an upgraded result, and has its ledger's totals.
    pub(in crate::files) fn upgrade(&mut self) {
        let Some(summary) = self.summary.as_mut() else {
            return;
        };
        let summary = Arc::get_mut(summary).expect("a run that was just parsed shares nothing");

        for (index, row) in self.rows.iter_mut().enumerate() {
            if row.copied.is_none() {
                row.copied = infer_copy(summary, index, row.tokens);
            }
            if row.cost.is_none() {
                row.cost = infer_cost(summary, row);
            }
        }
        summary.upgrade();
    }

    /// Adds the public verdicts and the curve of retrying that a summary lacks, if `run_dir` has every
    /// `evaluation.json`. This is a separate call, because it reads a file for each sample.
    #[must_use]
    pub fn with_public_verdicts(mut self, run_dir: &Path) -> Self {
        if let Some(summary) = &self.summary
            && summary.lacks_public_verdicts()
            && let Some(verdicts) = read_public_verdicts(&self.rows, run_dir)
        {
            for (row, verdict) in self.rows.iter_mut().zip(verdicts) {
                row.passed_public = verdict;
            }

            let points = JudgedSamples::from_run(&self).points();
            if let Some(summary) = self.summary.as_mut().and_then(Arc::get_mut) {
                summary.retry = Some(points);
            }
        }
        self
    }
}

/// Counts the copies of a summary that names only the source of its first samples.
fn infer_copies(summary: &SummaryDocument) -> Option<RunCopies> {
    let source = summary.provenance.as_ref()?.source.as_ref()?;
    Some(RunCopies {
        samples: source.samples.unwrap_or(summary.total),
        ..RunCopies::default()
    })
}

/// Marks the sample at `index` in such a summary.
fn infer_copy(summary: &SummaryDocument, index: usize, tokens: u64) -> Option<SampleCopy> {
    let source = summary.provenance.as_ref()?.source.as_ref()?;
    if summary.copies.is_some() || source.samples.is_some_and(|count| index >= count) {
        return None;
    }

    Some(SampleCopy {
        paid_by: vec![source.run.to_string()],
        tokens,
        own_calls: 0,
        paid_usd: Some(0.0),
    })
}

/// The run's start and end stand for the days of its answers, if the run has made all its calls itself.
fn infer_answer_days(summary: &SummaryDocument) -> Option<AnswerDays> {
    let has_older_answers = summary.copies.is_some() || summary.token_usage.reused.calls > 0;
    if summary.provenance.as_ref()?.origin() != ProgramOrigin::Model || has_older_answers {
        return None;
    }

    Some(AnswerDays {
        first: summary.started.parse().ok()?,
        last: summary.timestamp.parse().ok()?,
    })
}

/// Infers a sample's cost in a run that recorded only what was paid, and 0 tokens for an unknown number.
fn infer_cost(summary: &SummaryDocument, row: &SampleTableRow) -> Option<SampleCost> {
    let usage = &summary.token_usage;
    let is_counted = usage.total.known().is_some() && (row.tokens > 0 || usage.calls_unaccounted == 0);
    if !is_counted {
        return None;
    }

    let is_paid_once = summary.exact_usd().is_some() && usage.reused.calls == 0 && usage.lost.calls == 0;
    Some(SampleCost {
        tokens: Some(row.tokens as f64),
        cost_usd: if is_paid_once { row.usd } else { None },
    })
}

fn read_public_verdicts(rows: &[SampleTableRow], run_dir: &Path) -> Option<Vec<Option<bool>>> {
    let files = ProblemReader::open(run_dir).ok()?;

    let mut has_public = BTreeMap::new();
    let mut passed = vec![false; rows.len()];
    for (row, passed) in rows.iter().zip(&mut passed) {
        if row.verdict.is_empty() {
            continue;
        }
        if !files.has(&row.id) {
            return None;
        }

        let text = files.text(&row.id, EVALUATION_FILE).ok()??;
        let mut tests = serde_json::from_str::<EvaluationView>(&text).ok()?.tests;
        tests.retain(|test| test.tier == <&str>::from(Tier::Public));

        has_public.insert(row.problem(), !tests.is_empty());
        *passed = tests
            .iter()
            .all(|test| test.verdict == <&str>::from(Verdict::Accepted));
    }

    // If no sample of a problem has a program, nothing shows its tests. It is assumed to have public ones.
    let verdict = |(row, passed): (&SampleTableRow, bool)| {
        (has_public.get(row.problem()) != Some(&false)).then_some(passed)
    };
    Some(rows.iter().zip(passed).map(verdict).collect())
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use serde_json::json;
    use uuid::Uuid;

    use super::*;
    use crate::files::overview;

    #[test]
    fn every_reader_upgrades_alike() {
        let source = json!({"run": Uuid::nil(), "name": "a", "samples": 1});
        let mut stored =
            json!({"passed": 2, "total": 2, "timestamp": "2026-10-01", "provenance": {"source": source}});
        let results = ["p", "q"].map(|name| json!({"instance_id": name, "passed": true}));
        let bytes = json!({"summary": stored, "results": results})
            .to_string()
            .into_bytes();

        let statistics = SummaryDocument::read(&*bytes).unwrap();
        assert_eq!(statistics.started, "2026-10-01");
        assert_eq!(statistics.copies.as_ref().unwrap().samples, 1);

        let file = SummaryFile::parse(&bytes).unwrap();
        let run = RunData::parse(&bytes, b"").unwrap();
        assert_eq!(file.summary, statistics);
        assert_eq!(run.summary.as_deref(), Some(&statistics));
        assert!(run.rows[0].copied.is_some() && run.rows[1].copied.is_none());
        assert_eq!(file.results[0].copied, run.rows[0].copied);

        let mut cached = json!(run);
        stored["started"] = json!(null);
        stored["state"] = json!(null);
        for summary in [json!(statistics), stored] {
            cached["summary"] = summary;
            assert_eq!(overview::read(cached.to_string().as_bytes()).as_ref(), Some(&run));
        }
    }
}

//! Metrics for the programs that this worker has judged.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use roundhouse_proto::{EvaluationReport, Verdict};
use strum::VariantArray;

/// Judging counters since the process started.
#[derive(Debug)]
pub(crate) struct JudgingMetrics {
    /// The number of test cases for each verdict, indexed by the verdict's discriminant.
    cases: [Counter; Verdict::VARIANTS.len()],
    /// Wall-clock time of the test cases, in seconds.
    pub(crate) case_seconds: Histogram,
    /// Test cases that were audited: run again with a slower way of launching the program, to confirm the verdict.
    pub(crate) audits: Counter,
    /// Audited test cases whose verdict differed when they were run again.
    pub(crate) audit_mismatches: Counter,
    /// Reports that were reused for an identical program.
    pub(crate) reports_reused: Counter,
}

impl Default for JudgingMetrics {
    fn default() -> Self {
        Self {
            cases: Default::default(),
            // The buckets range from a millisecond to half a minute.
            case_seconds: Histogram::new(exponential_buckets(0.001, 2.0, 16)),
            audits: Counter::default(),
            audit_mismatches: Counter::default(),
            reports_reused: Counter::default(),
        }
    }
}

impl JudgingMetrics {
    /// Records a report. A reused report increments only the reuse counter.
    pub(crate) fn count(&self, report: &EvaluationReport) {
        if report.reused {
            self.reports_reused.inc();
            return;
        }
        for case in report.cases.iter().filter(|case| !case.not_run) {
            self.cases[case.verdict as usize].inc();
            self.case_seconds.observe(case.wall_ms as f64 / 1_000.0);
        }
        self.audits.inc_by(report.audit.audited.into());
        self.audit_mismatches.inc_by(report.audit.mismatched.into());
    }

    /// Returns the number of test cases for each verdict.
    pub(crate) fn cases(&self) -> impl Iterator<Item = (Verdict, u64)> {
        Verdict::VARIANTS
            .iter()
            .copied()
            .zip(self.cases.iter().map(Counter::get))
    }
}

#[cfg(test)]
mod tests {
    use roundhouse_proto::{Audit, CaseResult, Clip, Isolation};

    use super::*;

    fn case((case, verdict): (u32, Verdict)) -> CaseResult {
        CaseResult {
            case,
            verdict,
            not_run: case == 0,
            cpu_ms: 0,
            wall_ms: 250,
            memory_bytes: 0,
            exit_code: Some(0),
            signal: None,
            stdout: Clip::default(),
            stderr_tail: String::new(),
            assessment: None,
            call: None,
            uncopied: None,
            is_unofficial: false,
        }
    }

    #[test]
    fn cases_in_reused_reports_are_not_counted() {
        let metrics = JudgingMetrics::default();
        let cases = (0..).zip(
            [Verdict::TimeLimit]
                .into_iter()
                .chain(Verdict::VARIANTS.iter().copied()),
        );
        let mut report = EvaluationReport {
            cases: cases.map(case).collect(),
            missing_layers: Vec::new(),
            unsupported: Vec::new(),
            points: None,
            isolation: Isolation::Full,
            interpreter: String::new(),
            busy_ms: 0,
            audit: Audit {
                audited: 3,
                mismatched: 1,
                ..Audit::default()
            },
            reused: false,
        };
        metrics.count(&report);
        report.reused = true;
        metrics.count(&report);
        assert!(metrics.cases().all(|(_, n)| n == 1));
        assert_eq!((metrics.audits.get(), metrics.audit_mismatches.get()), (3, 1));
        assert_eq!(metrics.reports_reused.get(), 1);
    }
}

//! Recovers a run's statistics from its summary.json.

use roundhouse_core::record::LostCalls;
use roundhouse_core::views::summary::RunTimes;
use roundhouse_proto::Usage;

use super::figures::{CallCost, RoundedTimes, RunStatistics, TokenTotals};
use crate::files::summary::SummaryError;
use crate::model::summary::{BusyTimes, SummaryDocument, TokenUsage};

/// A run's statistics, as read from summary.json.
#[derive(Clone, Debug, PartialEq)]
pub struct RunFigures {
    /// The run's counts and scores.
    pub figures: RunStatistics,
    /// The run's durations.
    pub times: RunTimes,
}

impl RunFigures {
    /// Reads the statistics from the contents of summary.json.
    ///
    /// # Errors
    /// Fails if the input is not a valid summary.json or was written by a newer release.
    pub fn from_summary(bytes: &[u8]) -> Result<Self, SummaryError> {
        Ok(SummaryDocument::read(bytes)?.figures())
    }
}

impl SummaryDocument {
    /// Returns the run's statistics.
    pub fn figures(&self) -> RunFigures {
        let busy = |seconds: fn(&BusyTimes) -> f64| {
            self.busy_s.as_ref().map_or(0, |busy| milliseconds(seconds(busy)))
        };
        let times = RunTimes {
            total_ms: milliseconds(self.time_cost.total),
            generation_ms: milliseconds(self.time_cost.generation),
            generation_busy_ms: busy(|busy| busy.generation),
            evaluation_busy_ms: busy(|busy| busy.evaluation),
        };

        let tokens = self.token_usage.tokens();
        let cost_may_be_incomplete = self.cost.as_ref().is_some_and(|cost| cost.may_be_incomplete);

        // Prefer the exact cost, because release 0.1.0 wrote a flat-rate estimate even when the exact cost was known.
        let cost = self.cost.as_ref().and_then(|cost| {
            Some(CallCost {
                usd: cost.exact_usd.or(cost.estimate_usd.known())?,
                is_exact: cost.exact_usd.is_some(),
            })
        });

        let by_category = match self.rules().packages {
            Some(_) => self.by_category.clone(),
            None => Vec::new(),
        };

        let lost = &self.token_usage.lost;
        let broken = &self.token_usage.broken_estimate;
        let figures = RunStatistics {
            is_unjudged: self.unjudged,
            is_later_stage: self.stage.is_some(),
            total: self.total,
            passed: self.passed,
            uneven_score: Some(self.pass_rate()),
            problems: self.problem_count(),
            problems_joined: self.problems_joined,
            points: self.points,
            points_range: self.points_range,
            percent_after_failures: self.judge.percent_after_failures,
            failures: self.failures.clone(),
            findings: self.findings(),
            answered_by: self.answered_by.clone(),
            pass_at: self.pass_at_k.clone(),
            pass_at_range: self.pass_at_k_range.clone(),
            errors: self.errors,
            without_verdict: self.without_verdict(),
            open: self.open,
            judgeable: self.judgeable,
            suites: self.suites.clone(),
            by_category,
            harness_idioms: self.harness_idioms.clone(),
            rounds: self.rounds.clone(),
            audit: self.judge.audit,
            times: RoundedTimes::from_times(&times),
            tokens,
            repeated: self.calls_repeated,
            cost: cost.or_else(|| tokens.total().map(CallCost::without_prices)),
            cost_may_be_incomplete,
            calls_unaccounted: self.token_usage.calls_unaccounted,
            lost: LostCalls {
                calls: lost.calls,
                usage: lost.usage,
            },
            broken: LostCalls {
                calls: broken.calls,
                usage: broken.usage,
            },
            workers: self.config.workers,
            eval_workers: self.config.eval_workers,
        };
        RunFigures { figures, times }
    }
}

impl TokenUsage {
    fn tokens(&self) -> TokenTotals {
        let Some(total) = self.total.known() else {
            return TokenTotals {
                calls: self.calls,
                ..TokenTotals::default()
            };
        };

        let usage = self.usage.filter(|usage| usage.total() == total);
        TokenTotals {
            calls: self.calls.max(1),
            calls_counted: self.calls.saturating_sub(self.calls_unaccounted).max(1),
            usage: usage.unwrap_or(Usage {
                input: total,
                ..Usage::NONE
            }),
            reused: LostCalls {
                calls: self.reused.calls,
                usage: self.reused.usage,
            },
            ..TokenTotals::default()
        }
    }
}

/// Converts seconds to milliseconds. Negative values become 0.
fn milliseconds(seconds: f64) -> u64 {
    (seconds * 1_000.0).round() as u64
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use super::*;
    use crate::writer::report_builder::collect;
    use roundhouse_tests::run_fixture::Fixture;
    use roundhouse_text::number;

    #[test]
    fn figures_round_trip_through_summary() {
        for fixture in [Fixture::sample(), Fixture::empty()] {
            let file = collect(&fixture.run, "d", &fixture.reader()).unwrap();
            let found = RunFigures::from_summary(&file.summary).unwrap();
            let expected = RunStatistics::with_reports(&fixture.run, &fixture.reader());
            assert_eq!(found.figures, expected);
            let busy_ms = fixture.run.times.evaluation_busy_ms;
            assert_eq!(found.times.evaluation_busy_ms, busy_ms);
        }
    }

    #[test]
    fn figures_are_read_from_legacy_summary() {
        let old = br#"{"summary": {"pass_at_1": 50.0, "passed": 1, "total": 2,
            "time_cost": {"total": 10.5, "generation": 10.0, "evaluation": 0.5},
            "token_usage": {"total": 1000, "average_per_problem": 500.0, "per_problem_details": []},
            "config": {"parallel": true, "workers": 4, "eval_workers": 16}, "timestamp": "x"}, "results": []}"#;
        let found = RunFigures::from_summary(old).unwrap();
        assert_eq!(found.figures.tokens.total(), Some(1000));
        assert_eq!(number::seconds(found.figures.times.evaluation_cs()), "0.50");
    }

    #[test]
    fn newer_summary_is_rejected_before_parsing() {
        let newer = br#"{"summary": {"schema_version": 99}}"#;
        let refused = RunFigures::from_summary(newer);
        assert!(matches!(refused, Err(SummaryError::Newer { found: 99 })));
    }
}

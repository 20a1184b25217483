//! A benchmark's named scores. Each score counts the programs that pass all tests in a given set of tiers.

use std::collections::BTreeMap;

use roundhouse_core::run::RunSpec;
use roundhouse_proto::run::benchmark::ScoreTiers;
use roundhouse_proto::{CaseResult, ProblemSpec};
use roundhouse_text::number::percent;

use crate::model::scores::{SuiteScore, SuiteScores};

/// Accumulates the number of passing programs per score as reports are read.
#[derive(Default)]
pub(super) struct SuitesCount {
    scores: ScoreTiers,
    passed: BTreeMap<String, usize>,
}

impl SuitesCount {
    pub(super) fn new(spec: &RunSpec) -> Self {
        Self {
            scores: spec.data_set.benchmark.scores.clone(),
            passed: BTreeMap::new(),
        }
    }

    /// Counts one program. `cases` come from its evaluation report, and are empty if there is no report.
    pub(super) fn add(&mut self, spec: &ProblemSpec, cases: &[CaseResult]) {
        for (name, tiers) in &self.scores {
            *self.passed.entry(name.clone()).or_default() += usize::from(spec.passes(tiers, cases));
        }
    }

    /// Returns the scores out of `total` programs, or `None` if the benchmark defines no named scores.
    pub(super) fn finish(&self, total: usize) -> Option<SuiteScores> {
        if self.scores.is_empty() {
            return None;
        }

        let suite = |name: &String| {
            let passed = self.passed.get(name).copied().unwrap_or(0);
            let rate = percent(passed as f64, total as f64);
            (name.clone(), SuiteScore { passed, total, rate })
        };
        Some(self.scores.keys().map(suite).collect())
    }
}

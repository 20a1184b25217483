//! A run's named scores. Each counts the programs that pass all tests in a set of tiers, or that pass officially.

use std::collections::BTreeMap;

use roundhouse_core::run::RunSpec;
use roundhouse_proto::run::benchmark::{NamedScores, OFFICIAL_SCORE};
use roundhouse_proto::{EvaluationReport, ProblemSpec, Tier};
use strum::VariantArray as _;

use crate::model::scores::{OfficialDeparture, SuiteScore, SuiteScores};
use crate::statistics::score_range::PassRate;

/// Accumulates the number of passing programs per score as reports are read.
#[derive(Default)]
pub(super) struct SuitesCount {
    scores: NamedScores,
    departure: Option<OfficialDeparture>,
    passed: BTreeMap<String, usize>,
}

impl SuitesCount {
    pub(super) fn new(spec: &RunSpec) -> Self {
        let scores = spec.named_scores();
        let official = scores.has_official.then(|| OFFICIAL_SCORE.to_owned());
        let names = scores.tiers.keys().cloned().chain(official);

        Self {
            passed: names.map(|name| (name, 0)).collect(),
            scores,
            departure: official_departure(spec),
        }
    }

    /// Counts one program.
    pub(super) fn add(&mut self, spec: &ProblemSpec, report: Option<&EvaluationReport>) {
        let earned = self.scores.earned_by(spec, report);
        for (name, passed) in &mut self.passed {
            *passed += usize::from(earned[name.as_str()]);
        }
    }

    /// Returns the scores out of `total` programs, or `None` if the run has no named scores.
    pub(super) fn finish(&self, without_verdict: usize, total: usize) -> Option<SuiteScores> {
        if self.passed.is_empty() {
            return None;
        }

        let suite = |(name, &passed): (&String, &usize)| {
            let by_official_judge = self.scores.has_official && name == OFFICIAL_SCORE;
            let score = SuiteScore {
                share: PassRate::new(passed, without_verdict, total),
                by_official_judge,
                departure: if by_official_judge { self.departure } else { None },
            };
            (name.clone(), score)
        };
        Some(self.passed.iter().map(suite).collect())
    }
}

/// Returns the gravest departure from the official judge, for a run that has statement rules.
fn official_departure(spec: &RunSpec) -> Option<OfficialDeparture> {
    let judging = &spec.evaluation;
    if judging.tiers.len() < Tier::VARIANTS.len() {
        Some(OfficialDeparture::Tests)
    } else if judging.case_rules.ignore_exit_status {
        Some(OfficialDeparture::IgnoreExitStatus)
    } else if spec.session.runs_public_tests() && !spec.only_judges() {
        Some(OfficialDeparture::RoundCheckers)
    } else {
        None
    }
}

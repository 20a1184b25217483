//! A run's named scores. Each counts the programs that pass all tests in a set of tiers, or that pass officially.

use std::collections::BTreeMap;

use roundhouse_core::run::RunSpec;
use roundhouse_core::views::summary::ProblemSummary;
use roundhouse_core::views::tally::SampleTally;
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
    tallies: BTreeMap<String, SampleTally>,
}

impl SuitesCount {
    pub(super) fn new(spec: &RunSpec) -> Self {
        let scores = spec.named_scores();
        let official = scores.has_official.then(|| OFFICIAL_SCORE.to_owned());
        let names = scores.tiers.keys().cloned().chain(official);

        Self {
            tallies: names.map(|name| (name, SampleTally::default())).collect(),
            scores,
            departure: official_departure(spec),
        }
    }

    /// Counts one program.
    pub(super) fn add(
        &mut self,
        run: &RunSpec,
        spec: &ProblemSpec,
        sample: &ProblemSummary,
        report: Option<&EvaluationReport>,
    ) {
        let earned = self.scores.earned_by(spec, report);
        for (name, tally) in &mut self.tallies {
            tally.add(run.data_set.row_of(spec), sample.score_if(earned[name.as_str()]));
        }
    }

    /// Returns the scores, or `None` if the run has no named scores.
    pub(super) fn finish(&self) -> Option<SuiteScores> {
        if self.tallies.is_empty() {
            return None;
        }

        let suite = |(name, tally): (&String, &SampleTally)| {
            let by_official_judge = self.scores.has_official && name == OFFICIAL_SCORE;
            let score = SuiteScore {
                share: PassRate::from_tally(tally),
                by_official_judge,
                departure: if by_official_judge { self.departure } else { None },
            };
            (name.clone(), score)
        };
        Some(self.tallies.iter().map(suite).collect())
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

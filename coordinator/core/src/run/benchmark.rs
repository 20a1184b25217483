//! Derives the benchmark's rules for a run from an older release, which did not store them.

use std::borrow::Cow;

use roundhouse_proto::Tier;
use roundhouse_proto::run::benchmark::{BenchmarkRules, ScoreTiers};
use strum::VariantArray;

use super::{DataSet, RunSpec};

impl DataSet {
    /// Returns the benchmark's rules. Runs from older releases did not store the rules, so theirs are derived from the
    /// row format.
    pub fn rules(&self) -> Cow<'_, BenchmarkRules> {
        if let Some(rules) = &self.benchmark {
            return Cow::Borrowed(rules);
        }
        let format = self.format.split(' ').next().unwrap_or_default();
        let scores = [("base", &Tier::VARIANTS[..2]), ("plus", Tier::VARIANTS)];
        let scores = scores
            .iter()
            .filter(|_| matches!(format, "humaneval_plus" | "mbpp_plus"));
        Cow::Owned(BenchmarkRules {
            scores: scores
                .map(|(name, tiers)| ((*name).to_owned(), tiers.to_vec()))
                .collect(),
            id_prefix: format.starts_with("mbpp").then(|| "Mbpp/".to_owned()),
            has_checkers: format == "code_contests_plus",
            counts_harness_idioms: format == "livecodebench",
            ..BenchmarkRules::default()
        })
    }
}

impl RunSpec {
    /// Returns the run's named scores. A run from an older release has them only if its data set keeps the benchmark's
    /// original tests separate from those added later.
    pub fn scores(&self) -> ScoreTiers {
        let has_both =
            |tiers: &[(Tier, u32)]| tiers.len() > 1 && tiers.iter().any(|(tier, _)| *tier == Tier::Generated);
        let mut problems = self.problems.iter();
        match self.data_set.benchmark.is_some() || problems.any(|problem| has_both(&problem.tiers)) {
            true => self.data_set.rules().scores.clone(),
            false => ScoreTiers::new(),
        }
    }
}

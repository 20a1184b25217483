//! How releases before 0.10 compared outputs by default. Their experiments and recordings keep that.
//!
//! They had no statement rules. Without `--benchmark`, rows got their layout's comparator, even if they were a user's own,
//! or if the benchmark's protocol has another one. The variant `code_contests:checked` had a checker for some problems,
//! which replaced the comparator.

use std::collections::BTreeMap;

use roundhouse_core::run::RunSpec;
use roundhouse_dataset::Benchmark;
use roundhouse_proto::Comparator;
use roundhouse_proto::run::benchmark::ComparatorOrigin;

const VARIANT_WITH_CHECKERS: &str = "code_contests:checked";

/// The way in which a run of an older release compares outputs.
#[derive(Clone, Debug, PartialEq)]
pub enum FormerJudging {
    /// Only the run's comparator decides.
    Official,
    /// The run is one of `code_contests:checked`.
    Checked {
        /// The checkers, by their problems' ids.
        checkers: BTreeMap<String, Comparator>,
        /// Says that the score is not comparable with published ones.
        warning: Option<String>,
    },
}

impl FormerJudging {
    /// Returns `None` if the run has today's rules.
    pub fn from_spec(spec: &RunSpec) -> Option<Self> {
        let rules = &spec.data_set.benchmark;
        if rules.comparator_origin != ComparatorOrigin::OlderRelease {
            return None;
        }
        if !names_checkers(spec) {
            return Some(Self::Official);
        }

        let checkers = spec
            .problems
            .iter()
            .filter_map(|problem| Some((problem.source_id.clone(), problem.comparator?)))
            .collect();
        Some(Self::Checked {
            checkers,
            warning: rules.warning.clone(),
        })
    }

    /// Makes a new run judge in this way, unless it has `--comparator`. A problem whose former checker is unknown gets
    /// today's.
    pub fn apply_to(&self, spec: &mut RunSpec) {
        if spec.data_set.benchmark.comparator_origin != ComparatorOrigin::Benchmark {
            return;
        }

        if let Self::Checked { checkers, warning } = self {
            for problem in &mut spec.problems {
                if let Some(rule) = problem.statement_rule {
                    problem.comparator = Some(*checkers.get(&problem.source_id).unwrap_or(&rule));
                }
            }

            let rules = &mut spec.data_set.benchmark;
            rules.mended.clear();
            rules.has_checkers = true;
            rules.warning.clone_from(warning);
        }
        spec.drop_statement_rules();

        let comparator = former_comparator(spec);
        if comparator != spec.evaluation.comparator {
            spec.evaluation.comparator = comparator;
            spec.session.comparator = comparator;
        }
        spec.data_set.benchmark.comparator_origin = ComparatorOrigin::OlderRelease;
    }
}

/// Whether the run names the variant that used to have checkers.
pub fn names_checkers(spec: &RunSpec) -> bool {
    spec.data_set.benchmark.name.as_deref() == Some(VARIANT_WITH_CHECKERS)
}

/// Returns the comparator that an older release gave to a run with the same flags.
pub fn former_comparator(spec: &RunSpec) -> Comparator {
    let rules = &spec.data_set.benchmark;
    if rules.name.is_some() || rules.comparator_origin != ComparatorOrigin::Benchmark {
        return spec.evaluation.comparator;
    }

    let (format, _container) = spec.data_set.format.split_once(' ').unwrap_or_default();
    let layouts = Benchmark::titled(&spec.data_set.name).map_or_default(Benchmark::layouts);
    let layout = layouts.iter().find(|layout| layout.format == format);
    layout.map_or(spec.evaluation.comparator, |layout| layout.comparator)
}

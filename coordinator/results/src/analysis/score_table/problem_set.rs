//! What the table needs to know about a run's problems, in order to score it on some of them.

use std::collections::BTreeMap;

use roundhouse_proto::Digest;
use roundhouse_proto::run::category::count_difficulties;
use serde::Serialize;

use crate::model::run_data::RunData;
use crate::statistics::paired::SolveCounts;
use crate::statistics::pass_at::{PassAt, from_solved};

/// The problems of one run.
#[derive(Debug)]
pub(super) struct ProblemSet {
    by_id: BTreeMap<String, ProblemFacts>,
    /// The hash of the data set's files, if those and a built-in benchmark determine every problem.
    data: Option<Digest>,
}

#[derive(Debug)]
struct ProblemFacts {
    /// The hash of its statement and tests. Releases up to 0.9 did not record it.
    content: Option<Digest>,
    /// A hash of the comparator or checker, and of the statement rule.
    rules: Digest,
    difficulty: String,
    samples: u32,
}

/// Pass@1 on the problems of one difficulty.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct DifficultyScore {
    pub(crate) difficulty: String,
    pub(crate) problems: usize,
    pub(crate) score: PassAt,
}

impl ProblemSet {
    pub(super) fn from_run(run: &RunData) -> Self {
        let provenance = run.provenance();

        let mut by_id = BTreeMap::new();
        for row in &run.rows {
            let id = row.problem_id();
            let facts = by_id.entry(id.to_owned()).or_insert_with(|| {
                let rules = provenance.map(|provenance| provenance.comparator_for(id));
                ProblemFacts {
                    content: row.problem_sha256,
                    rules: Digest::compute(format!("{rules:?}").as_bytes()),
                    difficulty: row.difficulty.clone(),
                    samples: 0,
                }
            });
            facts.samples += 1;
        }

        let data_set = provenance.and_then(|provenance| provenance.data_set.as_ref());
        let built_in = data_set.filter(|data_set| !data_set.benchmark.has_custom_harness());
        Self {
            by_id,
            data: built_in.map(|data_set| data_set.sha256),
        }
    }

    /// Returns the ids of the problems that have the same statement and tests in all `sets`.
    pub(super) fn shared_ids<'s>(sets: &[&'s Self]) -> Vec<&'s str> {
        let Some(first) = sets.first() else {
            return Vec::new();
        };
        let has_same_data = sets
            .iter()
            .all(|set| set.data.is_some() && set.data == first.data);

        let is_shared = |id: &&str| {
            let Some(all) = sets
                .iter()
                .map(|set| set.by_id.get(*id))
                .collect::<Option<Vec<_>>>()
            else {
                return false;
            };
            let known: Vec<Digest> = all.iter().filter_map(|facts| facts.content).collect();
            let is_decided = has_same_data || known.len() == all.len();
            is_decided && known.iter().all(|content| *content == known[0])
        };
        first.by_id.keys().map(String::as_str).filter(is_shared).collect()
    }

    /// Counts the ids that all `sets` have.
    pub(super) fn common_id_count(sets: &[&Self]) -> usize {
        let ids = sets.iter().take(1).flat_map(|first| first.by_id.keys());
        ids.filter(|id| sets.iter().all(|set| set.by_id.contains_key(*id)))
            .count()
    }

    /// Returns the Pass@1 in percent that the run reaches on those of the `ids` that it has, if all its open samples pass.
    pub(super) fn highest_score(&self, solved: &BTreeMap<String, SolveCounts>, ids: &[&str]) -> Option<f64> {
        let at_best = |id: &&str| {
            let counts = solved.get(*id)?;
            let samples = self.by_id[*id].samples;
            Some(SolveCounts {
                passed: counts.passed + samples - counts.judged,
                judged: samples,
            })
        };
        let counts: Vec<SolveCounts> = ids.iter().filter_map(at_best).collect();
        Some(from_solved(&counts, 1)?.rate)
    }

    /// Whether a problem that both runs have was judged by different checkers or rules.
    pub(super) fn has_other_rules_than(&self, other: &Self) -> bool {
        self.by_id.iter().any(|(id, facts)| {
            let theirs = other.by_id.get(id);
            theirs.is_some_and(|theirs| theirs.rules != facts.rules)
        })
    }

    /// Scores those of the run's problems that are in `solved`, by difficulty. The easiest comes first.
    pub(super) fn scores_by_difficulty(
        &self,
        solved: &BTreeMap<String, SolveCounts>,
    ) -> Vec<DifficultyScore> {
        let mut groups = BTreeMap::<&str, Vec<SolveCounts>>::new();
        for (id, counts) in solved {
            groups
                .entry(&self.by_id[id].difficulty)
                .or_default()
                .push(*counts);
        }

        let score = |(difficulty, _): (&str, usize)| {
            let counts = &groups[difficulty];
            Some(DifficultyScore {
                difficulty: difficulty.to_owned(),
                problems: counts.len(),
                score: from_solved(counts, 1)?,
            })
        };
        count_difficulties(groups.keys().copied())
            .into_iter()
            .filter_map(score)
            .collect()
    }
}

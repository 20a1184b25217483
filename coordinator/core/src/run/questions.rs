//! Identifies what each sample of a run asks, so that another run can take its answer.

use std::collections::BTreeMap;
use std::sync::Arc;

use roundhouse_proto::{Digest, ProblemParts, ProblemSpec};

use super::RunSpec;
use super::fingerprint::RunFingerprints;

/// The questions of a run, in the order of its samples.
#[derive(Clone, Debug)]
pub struct RunQuestions {
    /// The hash of the asked settings that all samples share.
    settings: Digest,
    samples: Arc<[Question]>,
    /// The hash of each sample's [`ProblemParts`]. No fingerprint has those of an external method, since they would change
    /// the ids of its earlier runs. A sample without them matches any.
    parts: Arc<[Option<Digest>]>,
}

impl PartialEq for RunQuestions {
    fn eq(&self, other: &Self) -> bool {
        let has_same_parts = |index| self.may_share_parts(index, other, index);
        self.has_settings_of(other) && self.samples == other.samples && (0..self.count()).all(has_same_parts)
    }
}

/// What one sample asks. The problem's id and position are left out, since the model sees neither.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Question {
    /// The hash of what the method gets to see of the problem.
    content: Digest,
    /// Numbers the problems with the same content, so that each of them has its own answers.
    occurrence: u32,
    sample: u32,
}

impl RunQuestions {
    /// Computes the questions. This takes time in proportion to the number of samples.
    pub fn compute(spec: &RunSpec) -> Self {
        let mut occurrences = BTreeMap::<Digest, u32>::new();
        let mut rows = BTreeMap::new();
        let mut samples = Vec::with_capacity(spec.problems.len());

        for problem in &spec.problems {
            let first = rows.entry(spec.data_set.row_of(problem)).or_insert_with(|| {
                let content = RunFingerprints::asked_of_problem(spec, problem);
                let occurrence = occurrences.entry(content).or_default();
                *occurrence += 1;
                Question {
                    content,
                    occurrence: *occurrence,
                    sample: 0,
                }
            });

            samples.push(Question {
                sample: problem.sample,
                ..*first
            });
        }

        let read_parts = |problem: &ProblemSpec| {
            let parts = problem
                .parts
                .as_deref()
                .filter(|_| spec.session.external.is_some());
            parts.map(digest_of)
        };
        Self {
            settings: RunFingerprints::asked_of_settings(spec),
            parts: spec.problems.iter().map(read_parts).collect(),
            samples: samples.into(),
        }
    }

    /// Returns the number of samples.
    pub fn count(&self) -> usize {
        self.samples.len()
    }

    /// Whether both runs would ask the same, if they had the same problems.
    pub fn has_settings_of(&self, other: &Self) -> bool {
        self.settings == other.settings
    }

    /// Returns, for each sample, the index of the one in `other` that asks the same.
    pub fn find_in(&self, other: &Self) -> Vec<Option<usize>> {
        if !self.has_settings_of(other) {
            return vec![None; self.count()];
        }

        let indices: BTreeMap<&Question, usize> = other.samples.iter().zip(0..).collect();
        let find = |(index, question)| {
            let found = indices.get(question).copied();
            found.filter(|found| self.may_share_parts(index, other, *found))
        };
        self.samples.iter().enumerate().map(find).collect()
    }

    fn may_share_parts(&self, index: usize, other: &Self, other_index: usize) -> bool {
        let both = self.parts[index].zip(other.parts[other_index]);
        both.is_none_or(|(ours, theirs)| ours == theirs)
    }

    /// Returns the number of samples that both runs ask.
    pub fn count_shared_with(&self, other: &Self) -> usize {
        if !self.has_settings_of(other) {
            return 0;
        }
        self.find_in(other).into_iter().flatten().count()
    }
}

fn digest_of(parts: &ProblemParts) -> Digest {
    let text = serde_json::to_vec(parts).expect("the parts are stored as JSON");
    Digest::compute(&text)
}

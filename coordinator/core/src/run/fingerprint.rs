//! Defines when two runs are the same: by what the model was asked, and by how its programs were judged.
//!
//! A repeated command computes the fingerprints of stored runs from their specifications, so it also finds the runs of
//! older releases. `parts` decides which fingerprint each setting belongs to.

mod parts;

use std::collections::BTreeMap;

use roundhouse_proto::{Digest, ProblemSpec, RunId};
use serde::{Deserialize, Serialize};

use super::RunSpec;

/// The parts that a run keeps from the release that began it. A repeated command finds its run in spite
/// of them, but answers are judged into a new run only if these parts match too.
const KEPT_PARTS: [&str; 4] = [
    "extraction-version",
    "repeat-rules",
    "reasoning-limit",
    "long-answer-limit",
];
/// A longer value is replaced by its SHA-256.
const VALUE_BYTES_MAX: usize = 60;

/// The fingerprints of a run, as in summary.json.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RunFingerprints {
    /// Whatever can affect a call or the final program.
    pub asked: Fingerprint,
    /// Whatever else can affect a verdict or a score, or asks for another check of it.
    pub judged: Fingerprint,
    /// Settings that affect neither. Older releases began another run when one of them changed.
    #[serde(skip)]
    pub incidental: Fingerprint,
    /// The hash of what [`Self::asks_like`] compares, which a planner does for every pair of runs. `None` if the
    /// fingerprints were read from a file.
    #[serde(skip)]
    chosen: Option<Digest>,
}

/// Named settings, each with its value or the hash of that value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Fingerprint {
    /// The hash of all parts.
    sha256: String,
    parts: BTreeMap<String, String>,
}

/// How a run relates to another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunRelation {
    /// Either run stands for the other.
    Same,
    /// The answers of either run can be judged for the other.
    SameQuestions,
    /// Each run needs its own answers.
    Different,
}

impl RunFingerprints {
    /// Computes the fingerprints. This takes time in proportion to the number of samples.
    pub fn compute(spec: &RunSpec) -> Self {
        let mut fingerprints = Self::default();
        fingerprints.add_settings(spec);
        fingerprints.add_problems(&spec.problems, spec);

        for fingerprint in [&mut fingerprints.asked, &mut fingerprints.judged] {
            fingerprint.sha256 = fingerprint.digest().to_string();
        }

        let chosen: Vec<_> = fingerprints.asked.chosen_parts().collect();
        fingerprints.chosen = Some(Digest::compute(json(&chosen).as_bytes()));
        fingerprints
    }

    /// Hashes the part of what a run asks that is the same for all of its problems.
    pub(super) fn asked_of_settings(spec: &RunSpec) -> Digest {
        let mut fingerprints = Self::default();
        fingerprints.add_settings(spec);
        fingerprints.asked.digest()
    }

    /// Hashes the rest of it for one problem, without the number of the sample.
    pub(super) fn asked_of_problem(spec: &RunSpec, problem: &ProblemSpec) -> Digest {
        let mut fingerprints = Self::default();
        fingerprints.add_problems(std::slice::from_ref(problem), spec);
        fingerprints.asked.parts.remove("samples");

        // Between rounds, a problem's checker judges only public tests.
        if problem.public_cases.is_none() {
            fingerprints.asked.parts.remove("checkers");
            fingerprints.asked.parts.remove("sample-checkers");
            fingerprints.asked.parts.remove("statement-rules");
        }
        fingerprints.asked.digest()
    }

    /// Compares two runs.
    pub fn relation_to(&self, other: &Self) -> RunRelation {
        if !self.asks_like(other) {
            RunRelation::Different
        } else if self.judged == other.judged {
            RunRelation::Same
        } else if self.asked == other.asked {
            RunRelation::SameQuestions
        } else {
            RunRelation::Different
        }
    }

    /// Whether two runs ask the same, apart from what each keeps from the release that began it.
    pub fn asks_like(&self, other: &Self) -> bool {
        match (&self.chosen, &other.chosen) {
            (Some(ours), Some(theirs)) => ours == theirs,
            _ => self.asked.chosen_parts().eq(other.asked.chosen_parts()),
        }
    }

    /// Returns the value of a part, if it is known.
    pub fn part(&self, name: &str) -> Option<&String> {
        self.judged.parts.get(name).or(self.asked.parts.get(name))
    }

    /// Returns the id for a new run in the subdirectory `name`. Clients that submit the same run at once get the same id.
    pub fn run_id(&self, name: &str) -> RunId {
        let asked: Vec<_> = self.asked.chosen_parts().collect();
        let text = json(&("roundhouse run 2", name, asked, &self.judged.parts));
        RunId::from_digest(Digest::compute(text.as_bytes()))
    }
}

impl Fingerprint {
    /// Returns the value of each part, by name.
    pub fn parts(&self) -> &BTreeMap<String, String> {
        &self.parts
    }

    fn digest(&self) -> Digest {
        Digest::compute(json(&self.parts).as_bytes())
    }

    fn chosen_parts(&self) -> impl Iterator<Item = (&String, &String)> {
        self.parts
            .iter()
            .filter(|(name, _)| !KEPT_PARTS.contains(&name.as_str()))
    }

    fn add(&mut self, name: &str, value: impl Serialize) {
        let encoded = json(&value);
        let text = if encoded.len() <= VALUE_BYTES_MAX {
            // A string loses its quotes, and any other value stays JSON.
            serde_json::from_str(&encoded).unwrap_or(encoded)
        } else {
            Digest::compute(encoded.as_bytes()).to_string()
        };

        let earlier = self.parts.insert(name.to_owned(), text);
        assert!(earlier.is_none(), "two parts are named `{name}`");
    }

    /// Adds a part that has a value for each problem.
    fn add_each(&mut self, name: &str, values: &[impl Serialize]) {
        self.add(name, Digest::compute(json(&values).as_bytes()));
    }
}

fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("the parts of a specification are stored as JSON")
}

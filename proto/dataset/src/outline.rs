//! An unpacked problem whose large parts have become blobs. It can be stored, so that nothing is unpacked twice.
//!
//! An outline is made from the data set, its layout and the tiers alone. It never sees a run's other options: checkers,
//! prompts and limits are applied to it anew for each run.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use roundhouse_proto::{
    Case, Digest, Harness, Language, Problem, ProblemSpec, Program, TaskType, TestSet, Tier,
};
use serde::{Deserialize, Serialize};

use crate::judging::{self, ProblemRule, TestCounts};
pub use crate::rows::DataFileStamp;
use crate::{HashedBlob, RowLayout, RowWarning, UnpackedProblem, overlap, packages};

/// The maximum number of hidden cases that serve as examples of a problem without public ones.
const HIDDEN_EXAMPLES_MAX: usize = 3;

/// What a run needs to know about a problem.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct ProblemOutline {
    /// The problem, without its tests and programs. Its task is set by [`Self::restore_task`].
    pub unpacked: UnpackedProblem,
    /// What was found in its tests.
    pub findings: TestFindings,
    /// Whether it is judged by hidden tests that check nothing beyond its public ones.
    pub repeats_public_tests: bool,
    /// The first right program in each language.
    pub solutions: BTreeMap<Language, String>,
    /// The first wrong program in each language.
    pub incorrect_solutions: BTreeMap<Language, String>,
    /// The blob of the tests that are judged.
    pub tests: Option<Digest>,
    /// A blob of tests that has the same [`examples`] as the problem.
    pub example_source: Option<Digest>,
    /// The task, with the digest of its harness.
    pub task: TaskType,
    /// The length of each of the problem's blobs, in bytes.
    pub blob_lengths: BTreeMap<Digest, usize>,
    public_cases: Option<Digest>,
    counts: TestCounts,
}

/// What a problem's tests need of a host, and the warnings about the problem.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct TestFindings {
    /// The Python packages that the tests import.
    pub packages: BTreeSet<String>,
    /// The libraries that same-file tests need with any program.
    pub libraries: BTreeSet<String>,
    /// The libraries that they need with the problem's own solutions.
    pub solution_libraries: BTreeSet<String>,
    /// The warnings.
    pub warnings: Vec<RowWarning>,
}

/// The stored form of a [`Problem`]. The outline's other fields stand for what is skipped.
#[derive(Serialize, Deserialize)]
#[serde(remote = "Problem")]
pub(crate) struct StoredProblem {
    position: u32,
    source_id: String,
    statement: String,
    time_limit_ms: Option<u64>,
    memory_limit_bytes: Option<u64>,
    #[serde(skip)]
    tests: TestSet,
    #[serde(skip)]
    solutions: Vec<Program>,
    #[serde(skip)]
    incorrect_solutions: Vec<Program>,
    #[serde(skip)]
    task: TaskType<Harness>,
}

impl ProblemOutline {
    /// Splits a problem into its outline and its blobs. `tests` is the blob of its tests in `tiers`.
    pub fn split(
        mut unpacked: UnpackedProblem,
        tests: Option<HashedBlob>,
        layout: &RowLayout,
        tiers: &[Tier],
    ) -> (Self, Vec<HashedBlob>) {
        let findings = TestFindings::new(&unpacked);
        let public = layout.public_tests(&unpacked);
        let problem = &mut unpacked.problem;
        let judged = judging::tests_of(problem, tiers);
        let counts = TestCounts::new(problem, &judged);
        let repeats_public_tests = overlap::only_repeats(&judged, &public, &problem.task);

        let mut blobs = Vec::new();
        let mut keep = |blob: HashedBlob| {
            let digest = blob.0;
            blobs.push(blob);
            digest
        };
        let tests = tests.map(&mut keep);
        let public_cases = HashedBlob::from_tests(&public).map(&mut keep);

        // The examples need a blob of their own only if they are in a tier that is not judged.
        let own_examples = examples(&problem.tests.cases);
        let example_source = if public.cases == own_examples {
            public_cases
        } else if examples(&judged.cases) == own_examples {
            tests
        } else {
            problem.tests.cases.retain(|case| own_examples.contains(case));
            HashedBlob::from_tests(&problem.tests).map(&mut keep)
        };

        problem.tests = TestSet::default();
        let task = std::mem::take(&mut problem.task);
        if let Some(harness) = task.harness() {
            let source = Bytes::copy_from_slice(harness.source().as_bytes());
            keep(HashedBlob(harness.digest(), source));
        }

        let outline = Self {
            solutions: take_first_programs(&mut problem.solutions),
            incorrect_solutions: take_first_programs(&mut problem.incorrect_solutions),
            task: task.by_digest(),
            blob_lengths: blobs.iter().map(|blob| (blob.0, blob.1.len())).collect(),
            unpacked,
            findings,
            repeats_public_tests,
            tests,
            example_source,
            public_cases,
            counts,
        };
        (outline, blobs)
    }

    /// Encodes the outline as one line of JSON. Returns `None` unless decoding that gives exactly the same outline.
    pub fn encode(&self) -> Option<Vec<u8>> {
        let text = serde_json::to_vec(self).ok()?;
        let decoded = Self::decode(&text)?;
        (decoded == *self).then_some(text)
    }

    /// Decodes what [`Self::encode`] has written.
    pub fn decode(text: &[u8]) -> Option<Self> {
        serde_json::from_slice(text).ok()
    }

    /// Gives the problem its task back. `harness` is the one that [`Self::task`] names.
    pub fn restore_task(&mut self, harness: Option<Harness>) {
        self.unpacked.problem.task = self.task.map_harness(|_| harness);
    }

    /// Builds the specification of the problem's first sample.
    pub fn spec(&self, rule: &ProblemRule) -> ProblemSpec {
        ProblemSpec {
            tests: self.tests,
            public_cases: self.public_cases,
            ..judging::spec_from_counts(&self.unpacked.problem, rule, self.counts.clone())
        }
    }
}

impl TestFindings {
    /// Examines a problem that still has its tests.
    pub fn new(unpacked: &UnpackedProblem) -> Self {
        let problem = &unpacked.problem;
        let solution_libraries = problem
            .solutions
            .iter()
            .filter(|program| Some(program.language) == unpacked.language)
            .flat_map(|program| libraries(unpacked, &program.source))
            .collect();

        Self {
            packages: packages::imported_by_tests([problem]),
            libraries: libraries(unpacked, &problem.statement),
            solution_libraries,
            warnings: unpacked.warnings().collect(),
        }
    }
}

/// Returns the public cases or, if there are none, the shortest hidden ones.
pub fn examples(cases: &[Case]) -> Vec<Case> {
    let public: Vec<Case> = cases
        .iter()
        .filter(|case| case.tier == Tier::Public)
        .cloned()
        .collect();
    if !public.is_empty() {
        return public;
    }

    let mut hidden: Vec<&Case> = cases.iter().collect();
    hidden.sort_by_key(|case| case.input.len() + case.expected.len());
    hidden.into_iter().take(HIDDEN_EXAMPLES_MAX).cloned().collect()
}

/// Returns the libraries that a problem's same-file tests need together with `code`.
fn libraries(unpacked: &UnpackedProblem, code: &str) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    if unpacked.problem.task.is_joined()
        && let Some(language) = unpacked.language
        && let Ok(joined) = language.joined()
    {
        for case in &unpacked.problem.tests.cases {
            let test = String::from_utf8_lossy(&case.input);
            names.extend(joined.libraries_of(&test, code).into_iter().map(str::to_owned));
        }
    }
    names
}

fn take_first_programs(programs: &mut Vec<Program>) -> BTreeMap<Language, String> {
    let mut by_language = BTreeMap::new();
    for program in programs.drain(..) {
        by_language.entry(program.language).or_insert(program.source);
    }
    by_language
}

//! Keeps the questions of releases that counted a contest package's hidden tests and derived time limits as asked.
//!
//! A run that repeats those questions keeps them as they were, prompts included, so it has the same fingerprints and can
//! take their answers.

use std::collections::BTreeMap;
use std::sync::Arc;

use roundhouse_core::run::fingerprint::RunFingerprints;
use roundhouse_core::run::{ModelAt, RunSpec};
use roundhouse_proto::run::PackageQuestion;
use roundhouse_proto::{Digest, ProblemSpec, TimeRule};

use super::wording::is_earlier_form;
use crate::spec::package_questions::digest_for_samples;

/// What a run asks of its contest packages.
#[derive(Clone, Debug)]
pub struct PackageQuestions {
    /// The run without its problems.
    settings: Arc<RunSpec>,
    /// The first sample of each problem, by its id.
    problems: BTreeMap<String, ProblemSpec>,
}

impl PackageQuestions {
    /// Returns `None` unless the run's problems are packages.
    pub fn from_spec(spec: &RunSpec) -> Option<Self> {
        spec.data_set.benchmark.packages.as_ref()?;

        let mut settings = spec.clone();
        settings.categories.clear();
        let samples = std::mem::take(&mut settings.problems);
        let first_samples = samples.into_iter().filter(|problem| problem.sample == 0);

        Some(Self {
            settings: Arc::new(settings),
            problems: first_samples
                .map(|problem| (problem.source_id.clone(), problem))
                .collect(),
        })
    }

    /// Makes `spec` keep each question that this run has from an older release, if `spec` otherwise asks the same.
    /// `read_blob` reads this run's blobs, if they are at hand.
    pub fn pass_on(&self, spec: &mut RunSpec, read_blob: impl Fn(Digest) -> Option<Vec<u8>>) {
        let Some(wanted) = Self::from_spec(spec) else {
            return;
        };

        let mut questions = BTreeMap::new();
        for (id, problem) in &wanted.problems {
            if let Some(stored) = self.problems.get(id)
                && let Some(keeping) = with_rules_of(stored, problem, &read_blob)
                && wanted
                    .fingerprints_of(&keeping)
                    .asks_like(&self.fingerprints_of(stored))
            {
                questions.insert(id, keeping.package);
            }
        }

        for problem in &mut spec.problems {
            if let Some(question) = questions.get(&problem.source_id) {
                problem.package.clone_from(question);
            }
        }
    }

    /// Whether this run has one of the problems of `spec` in the wording of release 0.5. A run that cost nothing is no
    /// reason to ask a model in that wording.
    pub fn has_earlier_wording_of(&self, spec: &RunSpec) -> bool {
        if self.settings.model_at == ModelAt::Offline && spec.model_at != ModelAt::Offline {
            return false;
        }

        spec.problems.iter().any(|problem| {
            let stored = self.problems.get(&problem.source_id);
            stored.is_some_and(|stored| is_earlier_form(stored, problem))
        })
    }

    /// Whether none of the questions comes from an older release.
    pub fn are_current(&self) -> bool {
        let mut questions = self.problems.values().map(|problem| problem.package.as_ref());
        questions.all(|question| question.is_some_and(|question| question.kept.is_none()))
    }

    /// Whether a problem's derived time limit applies, and is not the one that it has in `earlier`.
    pub fn has_other_limits_than(&self, earlier: &Self) -> bool {
        if self.settings.evaluation.limits_rule.time == TimeRule::Run {
            return false;
        }

        self.problems.iter().any(|(id, now)| {
            earlier.problems.get(id).is_some_and(|before| {
                let is_shown_alike = before.asked_rules().time_limit_ms == now.asked_rules().time_limit_ms;
                is_shown_alike && before.time_limit_ms != now.time_limit_ms
            })
        })
    }

    fn fingerprints_of(&self, problem: &ProblemSpec) -> RunFingerprints {
        let mut alone = RunSpec::clone(&self.settings);
        alone.problems.push(problem.clone());
        RunFingerprints::compute(&alone)
    }
}

/// Returns `problem` with those asked rules of `stored` that differ only in the judging. Returns `None` unless `stored`
/// has an older release's question, and `problem` has not.
fn with_rules_of(
    stored: &ProblemSpec,
    problem: &ProblemSpec,
    read_blob: impl Fn(Digest) -> Option<Vec<u8>>,
) -> Option<ProblemSpec> {
    let wanted = problem
        .package
        .as_deref()
        .filter(|package| package.kept.is_none())?;
    let own = wanted.own;
    let stored_digest = match &stored.package {
        Some(package) if package.kept.is_none() => return None,
        Some(package) => package.own.digest,
        None if stored.package_rules() == problem.package_rules() => own.digest,
        None => stored
            .package_rules()
            .and_then(read_blob)
            .and_then(|blob| digest_for_samples(&blob)),
    };

    let mut kept = stored.asked_rules();
    if own.time_limit_ms.is_some() {
        kept.time_limit_ms = own.time_limit_ms;
    }
    if own.digest.is_none() || own.digest != stored_digest {
        kept.digest = own.digest;
    }

    let question = PackageQuestion {
        kept: Some(kept),
        ..wanted.clone()
    };
    Some(ProblemSpec {
        package: Some(Box::new(question)),
        ..problem.clone()
    })
}

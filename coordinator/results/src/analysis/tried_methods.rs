//! Counts what else was tried on a method's problems, since each further version is another chance to win by luck.

use std::collections::BTreeSet;
use std::sync::Arc;

use roundhouse_core::run::RunSpec;
use roundhouse_proto::GenerationMethod;

use super::shared_samples::SampleOrigins;
use crate::model::measurement::{Aspect, Difference, Measurement};
use crate::model::provenance::{ProgramOrigin, Provenance};
use crate::model::run_data::RunData;
use crate::model::settings::SettingScope;

/// A run of an experiment that is not a baseline.
#[derive(Clone, Debug)]
pub struct TriedMethod {
    run_id: String,
    model: String,
    /// Who submitted its comparison to a cluster, if its directory says so.
    owner: Option<String>,
    problems: BTreeSet<String>,
    measurement: Measurement,
    /// The version of its external method, if `measurement` lacks the method's files.
    version: Option<u32>,
    origins: SampleOrigins,
    /// Whether a model has answered, and `origins` says in which calls.
    is_traced: bool,
    /// Whether `--new` has replaced the run, which makes it a try of its own.
    pub is_superseded: bool,
}

impl TriedMethod {
    /// Returns `None` for plain samples, and for a run without scores.
    pub fn from_run(run: &RunData) -> Option<Self> {
        let summary = run.scored_summary()?;
        let method = run.own_method()?;
        if is_direct(&method) && run.has_samples() {
            return None;
        }

        Some(Self {
            run_id: summary.run_id.clone(),
            model: summary.model.clone(),
            owner: run.terms.as_ref().and_then(|terms| terms.owner.clone()),
            problems: run.rows.iter().map(|row| row.problem_id().to_owned()).collect(),
            measurement: Measurement::from_run(run),
            version: None,
            origins: SampleOrigins::from_run(run),
            is_traced: has_known_calls(run),
            is_superseded: false,
        })
    }

    /// Returns `None` for plain samples.
    pub fn from_spec(spec: &RunSpec) -> Option<Self> {
        let has_samples = spec.problems.iter().any(|problem| problem.sample > 0);
        if is_direct(&Provenance::from_spec(spec).method) && has_samples {
            return None;
        }

        Some(Self {
            run_id: spec.run.to_string(),
            model: spec.session.model.clone(),
            owner: None,
            problems: spec
                .problems
                .iter()
                .map(|problem| problem.source_id.clone())
                .collect(),
            measurement: Measurement::from_spec(spec),
            version: spec.method_version.as_ref().map(|version| version.number),
            origins: SampleOrigins::default(),
            is_traced: false,
            is_superseded: false,
        })
    }

    /// Adds what a specification lacks: where the samples in `results` were drawn.
    pub fn trace_samples(&mut self, results: &RunData) {
        self.origins = SampleOrigins::from_run(results);
        self.is_traced = has_known_calls(results);
    }

    /// Whether the runs are one try: neither has drawn the samples of the other again, and they differ at most in their
    /// problems, their number of samples, their judging or their server.
    fn repeats(&self, other: &Self) -> bool {
        let changes_method = |difference: &Difference| {
            difference.shown_setting().is_some_and(|setting| {
                setting.scope == SettingScope::Row
                    || (setting.scope == SettingScope::Cell && difference.aspect == Aspect::Asked)
            })
        };

        // New answers to the same problems are another chance to win, whatever has caused them.
        let are_both_drawn = self.is_traced && other.is_traced && !self.problems.is_disjoint(&other.problems);
        let may_be_redrawn = are_both_drawn || self.is_superseded || other.is_superseded;
        let is_redrawn = may_be_redrawn && self.origins.shared_with(&other.origins) == 0;
        let is_edited = self
            .version
            .zip(other.version)
            .is_some_and(|(own, others)| own != others);
        self.run_id == other.run_id
            || (!is_redrawn
                && !is_edited
                && !self
                    .measurement
                    .differences(&other.measurement)
                    .iter()
                    .any(changes_method))
    }
}

impl RunData {
    /// Whether the run has several plain samples of a problem, and public verdicts by which to retry.
    pub(crate) fn is_plain_baseline(&self) -> bool {
        self.has_plain_samples() && self.rows.iter().any(|row| row.passed_public.is_some())
    }

    fn has_plain_samples(&self) -> bool {
        self.own_method().is_some_and(|method| is_direct(&method)) && self.has_samples()
    }

    /// Whether this run is the baseline of `other`, in whichever order the user names them.
    pub fn is_baseline_of(&self, other: &Self) -> bool {
        self.is_plain_baseline()
            && !other.has_plain_samples()
            && self.subject().model == other.subject().model
    }
}

/// Counts the other tries with the model of the run `run_id` on some of its problems. The `corrected` runs, for which its
/// test is corrected, do not count.
pub(crate) fn other_tries(run_id: &str, corrected: &BTreeSet<String>, tried: &[Arc<TriedMethod>]) -> usize {
    let Some(own) = tried.iter().find(|run| run.run_id == run_id) else {
        return 0;
    };

    let mut distinct: Vec<_> = tried.iter().collect();
    distinct.retain(|run| run.run_id == run_id || corrected.contains(&run.run_id));
    let corrected_count = distinct.len();

    for other in tried {
        let has_other_owner = own.owner.is_some() && other.owner.is_some() && own.owner != other.owner;
        let is_related =
            !has_other_owner && other.model == own.model && !other.problems.is_disjoint(&own.problems);
        if is_related && !distinct.iter().any(|known| known.repeats(other)) {
            distinct.push(other);
        }
    }
    distinct.len() - corrected_count
}

fn has_known_calls(run: &RunData) -> bool {
    let is_of_model = run
        .provenance()
        .is_some_and(|run| run.origin() == ProgramOrigin::Model);
    is_of_model && run.rows.iter().any(|row| row.first_call.is_some())
}

pub(crate) fn is_direct(method: &str) -> bool {
    method == <&str>::from(GenerationMethod::Direct)
}

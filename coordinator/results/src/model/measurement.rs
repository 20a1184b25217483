//! The record of what a run measured: what was asked, how it was judged, and what was observed.
//!
//! [`Measurement::differences`] is the one place that says how two runs differ. `settings.toml` has its rules and its
//! words. A fact that one of the runs has not recorded is never a difference.

mod difference;
mod fact;
mod parts;
mod token_limits;

use std::collections::BTreeSet;

use roundhouse_core::run::RunSpec;
use roundhouse_core::run::fingerprint::RunFingerprints;
use roundhouse_proto::Digest;
use serde::Serialize;
use serde_json::{Value, json};

use self::fact::Fact;
use self::parts::{ChangedPart, KnownParts};
use super::provenance::{ProgramOrigin, Provenance};
use super::run_data::{RunData, SampleTableRow};
use super::settings::{self, Setting, SettingScope};

pub use self::difference::{Aspect, Difference, describe};

/// What one run measured.
#[derive(Clone, Debug)]
pub struct Measurement {
    /// One for each setting, in the order of the table.
    facts: Vec<Fact>,
    parts: KnownParts,
}

impl Measurement {
    /// Records what is known before a run's first call. This takes time in proportion to the number of samples.
    pub fn from_spec(spec: &RunSpec) -> Self {
        Self::with_fingerprints(spec, RunFingerprints::compute(spec))
    }

    /// Like [`Self::from_spec`], for a caller that has computed the fingerprints of `spec`.
    pub fn with_fingerprints(spec: &RunSpec, fingerprints: RunFingerprints) -> Self {
        let provenance = Provenance {
            fingerprints: Some(fingerprints.clone()),
            ..Provenance::from_spec(spec)
        };

        let first_samples = || spec.problems.iter().filter(|problem| problem.sample == 0);
        let ids: BTreeSet<&str> = first_samples()
            .map(|problem| problem.source_id.as_str())
            .collect();
        let shown_cases: Vec<_> = first_samples().map(|problem| problem.public_cases).collect();
        let time_limits: Vec<_> = first_samples().map(|problem| problem.time_limit_ms).collect();
        let cases: Vec<_> = first_samples().map(|problem| problem.tests).collect();
        let has_packages = spec.data_set.benchmark.packages.is_some();
        let problem_count = spec.problem_count();
        let rules = &spec.data_set.benchmark;
        let draw = rules.part.as_ref().filter(|part| part.seed.is_some());
        let results = json!({
            "ids": digest(&ids),
            "problems": problem_count,
            "samples": spec.problems.len() as f64 / problem_count as f64,
            "draw": draw,
            "shown_cases": digest(&shown_cases),
            "package_limits": has_packages.then(|| digest(&time_limits)),
            "package_cases": has_packages.then(|| digest(&cases)),
        });

        Self {
            parts: KnownParts::Computed(fingerprints),
            ..Self::from_provenance(&provenance, provenance.origin(), results)
        }
    }

    /// Records only the settings of `spec`, as they would apply to programs from `origin`.
    pub fn from_settings(spec: &RunSpec, origin: ProgramOrigin) -> Self {
        Self::from_provenance(&Provenance::from_spec(spec), origin, Value::Null)
    }

    /// Records a run of which only the fingerprints are known.
    pub fn from_fingerprints(fingerprints: &RunFingerprints) -> Self {
        Self {
            parts: KnownParts::Recorded(fingerprints.clone()),
            ..Self::from_provenance(&Value::Null, ProgramOrigin::Model, Value::Null)
        }
    }

    /// Records a run that has results, with what its calls have shown.
    pub(crate) fn from_run(run: &RunData) -> Self {
        let provenance = run.provenance();
        let origin = provenance.map_or(ProgramOrigin::Model, Provenance::origin);
        let mut measurement = Self::from_provenance(&provenance, origin, values_of_results(run));

        if let Some(summary) = &run.summary {
            for (setting, fact) in settings::all().iter().zip(&mut measurement.facts) {
                fact.add_calls(setting, summary);
                if setting.learned && summary.has_finished_nothing() && fact.value == setting.default {
                    fact.value = None;
                }
            }
        }
        if let Some(fingerprints) = provenance.and_then(|provenance| provenance.fingerprints.clone()) {
            measurement.parts = KnownParts::Recorded(fingerprints);
        }
        measurement
    }

    /// Reads the settings from a value that has the keys of `provenance` in summary.json. `results` has the values that
    /// are computed from the results.
    pub(crate) fn from_provenance(
        provenance: &impl Serialize,
        origin: ProgramOrigin,
        results: Value,
    ) -> Self {
        let mut run = json!(provenance);
        let has_provenance = run.is_object();
        run["results"] = results;

        let value_of = |setting: &Setting| {
            if !setting.applies_to(&run, origin) {
                return None;
            }
            match setting.text_in(&run) {
                None if has_provenance => setting.default.clone(),
                value => value,
            }
        };

        Self {
            facts: settings::all().iter().map(value_of).map(Fact::new).collect(),
            parts: KnownParts::Unknown,
        }
    }

    /// Lists what has changed from this run to the run `now`.
    ///
    /// Each part of the fingerprints that differs is listed, or explained by a difference that is. Only a difference of
    /// [`Aspect::Asked`] or [`Aspect::Selection`] explains a part of what was asked. Another selection of problems
    /// explains all hashes of their content, so it may hide an edit to one of them.
    pub fn differences(&self, now: &Self) -> Vec<Difference> {
        let changed_parts = self.parts.changes(&now.parts);
        let are_parts_complete = self.parts.is_complete() && now.parts.is_complete();

        let mut found = Vec::new();
        for (index, setting) in settings::all().iter().enumerate() {
            if let Some(values) = self.facts[index].differing_values(&now.facts[index]) {
                let aspect = aspect_of(setting, &changed_parts, are_parts_complete);
                found.push(Difference::for_setting(setting, aspect, values));
            }
        }

        let mut listed = found.clone();
        listed.retain(|difference| !found.iter().any(|cause| difference.follows_from(cause)));

        for part in &changed_parts {
            let mut changed_settings = found.iter().filter_map(|difference| difference.setting);
            if !changed_settings.any(|setting| setting.can_change(part.name)) {
                listed.push(Difference::for_part(part));
            }
        }
        listed
    }

    /// Whether any two of `runs` differ in the setting at `index` of the table.
    pub(crate) fn any_differ_at<'m>(runs: impl Iterator<Item = &'m Self>, index: usize) -> bool {
        let mut distinct: Vec<&Fact> = Vec::new();
        for fact in runs.map(|run| &run.facts[index]) {
            if distinct
                .iter()
                .any(|other| other.differing_values(fact).is_some())
            {
                return true;
            }
            if !distinct.contains(&fact) {
                distinct.push(fact);
            }
        }
        false
    }

    /// Returns each setting with its value, which is `None` if it is unknown or does not apply.
    pub(crate) fn values(&self) -> impl Iterator<Item = (&'static Setting, Option<String>)> {
        let values = self.facts.iter().map(|fact| fact.value.clone());
        settings::all().iter().zip(values)
    }

    /// Returns the hashes of content that some of `runs` have not recorded.
    pub(crate) fn unknown_in(runs: &[&Self]) -> Vec<&'static Setting> {
        if runs.len() < 2 {
            return Vec::new();
        }

        let is_unknown = |index: usize| runs.iter().any(|run| run.facts[index].value.is_none());
        settings::all()
            .iter()
            .enumerate()
            .filter(|(index, setting)| setting.content && is_unknown(*index))
            .map(|(_, setting)| setting)
            .collect()
    }
}

/// Decides what a change of `setting` concerns, by the parts of the fingerprints that have changed with it.
fn aspect_of(setting: &Setting, changed_parts: &[ChangedPart<'_>], are_parts_complete: bool) -> Aspect {
    // The parts of what was asked come first.
    let part = changed_parts.iter().find(|part| setting.can_change(part.name));

    match (setting.aspect, part.map(|part| part.aspect)) {
        (Some(aspect), _) if aspect.is_observed() => aspect,
        (_, None) if are_parts_complete => Aspect::Incidental,
        (Some(aspect), Some(Aspect::Asked) | None) | (_, Some(aspect)) => aspect,
        (None, None) if setting.scope == SettingScope::Column => Aspect::Judged,
        (None, None) => Aspect::Asked,
    }
}

/// Computes the values that the table has below `/results`.
fn values_of_results(run: &RunData) -> Value {
    let ids: BTreeSet<&str> = run.rows.iter().map(SampleTableRow::problem_id).collect();
    let joined_ids: BTreeSet<&str> = run
        .rows
        .iter()
        .filter(|row| row.is_joined)
        .map(SampleTableRow::problem_id)
        .collect();

    let joined = if run.has_finished_nothing() {
        Value::Null
    } else if joined_ids == ids {
        json!(true)
    } else if joined_ids.is_empty() {
        json!(false)
    } else {
        json!(digest(&joined_ids))
    };

    let models = run.summary.iter().flat_map(|summary| &summary.answered_by);
    let model_names: Vec<String> = models.map(|model| model.reported.to_string()).collect();

    json!({
        "ids": digest(&ids),
        "problems": ids.len(),
        "harness": run.provenance().and_then(Provenance::harness_rules),
        "samples": run.rows.len() as f64 / ids.len() as f64,
        "joined": joined,
        "answered_by": model_names.join(" and "),
    })
}

fn digest(value: &impl Serialize) -> Digest {
    Digest::compute(json!(value).to_string().as_bytes())
}

#[cfg(test)]
mod tests;

//! Looks for signs that a vendor has replaced the model behind a name between the two sides of a comparison.
//!
//! None of them is proof, so they change no outcome, and never cause a call.

use std::collections::BTreeMap;

use serde::Serialize;

use super::sides::{Side, Sides};
use crate::model::answer_days::AnswerDays;

/// Sides that share a fingerprint still differ if this share of one side's answers has fingerprints that the other lacks.
/// That happens when an edited method reuses its first replies, or an old baseline gets a few new samples.
const UNSHARED_MIN: f64 = 1.0 / 3.0;

/// The number of answers with each `system_fingerprint`, which is untrusted text.
pub(crate) type FingerprintCounts = BTreeMap<String, u64>;

/// The system fingerprints with which one name has answered each side.
#[derive(Debug, Serialize)]
pub(crate) struct FingerprintChange {
    pub(crate) model: String,
    pub(crate) method: FingerprintCounts,
    pub(crate) baseline: FingerprintCounts,
    /// Whether the sides have no fingerprint in common, which makes `better` exploratory.
    pub(crate) disjoint: bool,
}

impl FingerprintChange {
    /// Returns the clearest change among the names for which both sides have fingerprints.
    pub(super) fn find(sides: &Sides<'_>) -> Option<Self> {
        let mut of_baseline = fingerprints(&sides.baseline);

        let mut changes = Vec::new();
        for (model, method) in fingerprints(&sides.method) {
            let Some(baseline) = of_baseline.remove(model) else {
                continue;
            };
            if unshared(&method, &baseline).max(unshared(&baseline, &method)) >= UNSHARED_MIN {
                changes.push(Self {
                    model: model.to_owned(),
                    disjoint: !method
                        .keys()
                        .any(|fingerprint| baseline.contains_key(fingerprint)),
                    method,
                    baseline,
                });
            }
        }
        changes.into_iter().max_by_key(|change| change.disjoint)
    }
}

/// The days on which each side was drawn.
#[derive(Debug, Serialize)]
pub(crate) struct DifferentDays {
    pub(crate) method: AnswerDays,
    pub(crate) baseline: AnswerDays,
}

impl DifferentDays {
    /// Returns `None` if the days are the same or unknown.
    pub(super) fn find(sides: &Sides<'_>) -> Option<Self> {
        let days = |side: &Side<'_>| {
            side.summaries()
                .filter_map(|summary| summary.answer_days)
                .reduce(AnswerDays::join)
        };
        let method = days(&sides.method)?;
        let baseline = days(&sides.baseline)?;
        (method != baseline).then_some(Self { method, baseline })
    }
}

/// Adds up the fingerprints of all stages, for each requested name that has any.
fn fingerprints<'r>(side: &Side<'r>) -> BTreeMap<&'r str, FingerprintCounts> {
    let mut by_name = BTreeMap::<&str, FingerprintCounts>::new();
    for model in side.summaries().flat_map(|summary| &summary.answered_by) {
        for (fingerprint, answers) in &model.system_fingerprints {
            let counts = by_name.entry(&model.asked).or_default();
            *counts.entry(fingerprint.clone()).or_default() += answers;
        }
    }
    by_name
}

/// Returns the share of our answers whose fingerprint is not among `theirs`.
fn unshared(ours: &FingerprintCounts, theirs: &FingerprintCounts) -> f64 {
    let only_ours = ours
        .iter()
        .filter(|(fingerprint, _)| !theirs.contains_key(*fingerprint));
    let answers: u64 = only_ours.map(|(_, answers)| answers).sum();
    let total: u64 = ours.values().sum();
    answers as f64 / total as f64
}

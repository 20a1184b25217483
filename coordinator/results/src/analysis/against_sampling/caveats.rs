//! Lists the caveats of a comparison: its own, with their effect on a win, and those of both sides.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use roundhouse_text::line::{MESSAGE_CHARS_MAX, NAME_CHARS_MAX, one_line};

use super::drift::FingerprintCounts;
use super::sides::{Side, SideFacts, Sides};
use super::{Outcome, SamplingComparison};
use crate::analysis::tried_methods::is_direct;
use crate::caveats::Findings;
use crate::model::caveat::{Caveat, CaveatKind, ComparedSide, Wording};
use crate::sentences::{Template, Texts, file_list, fill};

/// A longer value of a setting, such as a hash, is not shown.
const VALUE_BYTES_MAX: usize = 60;
/// The settings whose long values are shown too, because the user's command does not have them.
const ALWAYS_SHOWN: [&str; 2] = ["answered-by", "libraries"];
/// The setting that has a sentence of its own.
const TEMPERATURE: &str = "temperature";
/// The percentage of repeated programs above which the samples are mostly identical.
pub(crate) const IDENTICAL_MAX: f64 = 50.0;
/// The number of fingerprints that are shown for each side.
const FINGERPRINTS_SHOWN: usize = 3;

impl SamplingComparison {
    /// Returns the caveat that the first sentence names.
    pub(crate) fn main_reservation(&self) -> Option<&Caveat> {
        self.caveats.iter().find(|caveat| caveat.reservation.is_some())
    }

    /// Adds all caveats but those about handicaps and other tries. The weightiest reservation comes first.
    pub(super) fn add_caveats(&mut self, sides: &Sides<'_>) {
        let own = self.own_caveats();
        let of_sides = caveats_of_sides(sides, &own);
        self.caveats.extend(own);
        self.caveats.extend(of_sides);
        self.name_redrawn_answers_once();
    }

    /// Keeps the caveat on redrawn answers that qualifies the outcome, or else the one that concerns the most samples.
    fn name_redrawn_answers_once(&mut self) {
        let is_redrawn = |caveat: &Caveat| caveat.kind == CaveatKind::RedrawnAnswers;
        let redrawn = self.caveats.iter().filter(|caveat| is_redrawn(caveat));
        let gravest = redrawn
            .max_by_key(|caveat| (caveat.reservation.is_some(), caveat.extent))
            .cloned();
        self.caveats
            .retain(|caveat| !is_redrawn(caveat) || Some(caveat) == gravest.as_ref());
    }

    /// Adds those of the `saved` reservations that were not found again.
    pub(super) fn keep_reservations(&mut self, saved: &[Caveat]) {
        let is_found = |kind| {
            self.caveats
                .iter()
                .any(|own| own.kind == kind && own.reservation.is_some())
        };
        let lost: Vec<Caveat> = saved
            .iter()
            .filter(|caveat| caveat.reservation.is_some() && !is_found(caveat.kind))
            .cloned()
            .collect();

        if self.outcome.is_significant() {
            self.caveats.splice(..0, lost);
        }
    }

    pub(crate) fn own_caveats(&self) -> Vec<Caveat> {
        let mut found = Findings::default();
        self.find_in_files(&mut found);
        self.find_in_answers(&mut found);
        self.find_in_samples(ComparedSide::Method, self.method, &mut found);
        self.find_in_samples(ComparedSide::Baseline, self.baseline, &mut found);
        self.find_in_settings(&mut found);

        if self.outcome != Outcome::Better {
            for caveat in &mut found.0 {
                caveat.reservation = None;
            }
        }
        found.0
    }

    fn find_in_files(&self, found: &mut Findings) {
        let side = Some(ComparedSide::Method);
        if !self.possible_caches.is_empty() {
            let files = file_list(&self.possible_caches);
            let caveat = found.add(CaveatKind::PossibleCaches, |texts| {
                fill(texts.retry.possible_caches, &[&files])
            });
            caveat.side = side;
            caveat.reservation = Some(Wording::new(|texts| fill(texts.retry.unless_cached, &[&files])));
        }

        let shared = &self.shared_files - &self.possible_caches;
        if !shared.is_empty() {
            let text = |texts: &Texts| fill(texts.retry.shared_files, &[&file_list(&shared)]);
            found.add(CaveatKind::SharedFiles, text).side = side;
        }

        if !self.changed_files.is_empty() {
            let names: Vec<&str> = self.changed_files.iter().map(String::as_str).collect();
            let names = one_line(&names.join(", "), MESSAGE_CHARS_MAX);
            let text = |texts: &Texts| fill(texts.retry.changed_files, &[&names]);
            found.add(CaveatKind::ChangedFiles, text).side = side;
        }
    }

    fn find_in_answers(&self, found: &mut Findings) {
        if let Some(change) = &self.system_fingerprints {
            let model = one_line(&change.model, NAME_CHARS_MAX);
            let caveat = found.add(CaveatKind::ChangedFingerprints, |texts| {
                let template = if change.disjoint {
                    texts.retry.no_shared_fingerprint
                } else {
                    texts.retry.other_fingerprints
                };
                let [method, baseline] =
                    [&change.method, &change.baseline].map(|counts| commonest(texts, counts));
                fill(template, &[&model, &method, &baseline])
            });
            if change.disjoint {
                caveat.reservation = Some(Wording::new(|texts| texts.retry.because_of_model));
            }
        }

        if self.from_cache {
            let caveat = found.add(CaveatKind::CachedAnswers, |texts| texts.retry.cached_answers);
            caveat.reservation = Some(Wording::new(|texts| texts.retry.because_of_cache));
        }
        if let Some(stage) = self.missing_stage {
            found.add(CaveatKind::MissingStage, |texts| {
                fill(texts.retry.missing_stage, &[&stage])
            });
        }
        if self.without_verdict > 0 {
            found.add(CaveatKind::WithoutVerdict, |texts| {
                fill(texts.retry.unfinished, &[&self.without_verdict])
            });
        }
        if self.identical_samples > IDENTICAL_MAX {
            found.add(CaveatKind::IdenticalSamples, |texts| {
                fill(texts.retry.identical, &[&self.identical_samples.round()])
            });
        }
    }

    fn find_in_samples(&self, side: ComparedSide, facts: SideFacts, found: &mut Findings) {
        let mut add = |kind, count: usize, total: usize, template: fn(&Texts) -> Template<3>| {
            if count > 0 {
                let text = |texts: &Texts| fill(template(texts), &[&side.name(texts), &count, &total]);
                found.add(kind, text).side = Some(side);
            }
        };

        add(CaveatKind::Crashes, facts.crashed, facts.samples, |texts| {
            texts.retry.crashed
        });
        add(
            CaveatKind::RefusedPrompts,
            facts.refused,
            facts.samples,
            |texts| texts.retry.refused,
        );
        add(
            CaveatKind::WithoutCall,
            facts.without_call,
            facts.samples,
            |texts| texts.retry.without_call,
        );
        if self.unit.is_some() {
            add(
                CaveatKind::EstimatedCosts,
                facts.estimated_calls as usize,
                facts.calls as usize,
                |texts| texts.retry.estimated,
            );
        }
    }

    fn find_in_settings(&self, found: &mut Findings) {
        let mut differing = self.differing.clone();
        if let Some(values) = differing.remove(TEMPERATURE) {
            let [ours, theirs] = values.map(|value| one_line(&value, NAME_CHARS_MAX));
            found.add(CaveatKind::DifferentSettings, |texts| {
                fill(texts.retry.temperature, &[&ours, &theirs])
            });
        }

        // That a method has other prompts than plain sampling is what the user compares.
        differing.retain(|name, [_, baseline]| !(name == "prompts" && is_direct(baseline)));
        if !differing.is_empty() {
            found.add(CaveatKind::DifferentSettings, |texts| {
                let settings: Vec<String> = differing
                    .iter()
                    .map(|(name, [method, baseline])| differing_setting(texts, name, method, baseline))
                    .collect();
                fill(texts.retry.differing, &[&settings.join(", ")])
            });
        }

        if !self.other_models.is_empty() {
            let models = one_line(&self.other_models.join(", "), NAME_CHARS_MAX);
            found.add(CaveatKind::UnretriedModel, |texts| {
                fill(texts.retry.other_models, &[&models])
            });
        }
        if self.only_public_tests {
            found.add(CaveatKind::OnlyPublicTests, |texts| texts.retry.only_public);
        }
    }
}

fn caveats_of_sides(sides: &Sides<'_>, own: &[Caveat]) -> Vec<Caveat> {
    let of_method = unsaid(ComparedSide::Method, &sides.method, own);
    let mut of_baseline = unsaid(ComparedSide::Baseline, &sides.baseline, own);

    let mut named = Vec::new();
    for (mut name, mut caveat) in of_method {
        let for_baseline = Caveat {
            side: Some(ComparedSide::Baseline),
            ..caveat.clone()
        };
        if let Some(twin) = of_baseline.iter().position(|(_, other)| *other == for_baseline) {
            of_baseline.remove(twin);
            name = Wording::new(|texts| texts.retry.both_sides);
            caveat.side = None;
        }
        named.push((name, caveat));
    }

    named.extend(of_baseline);
    named
        .into_iter()
        .map(|(name, caveat)| Caveat {
            text: caveat.text.about(&name),
            ..caveat
        })
        .collect()
}

/// Returns the caveats of a side's runs, each after the name of its run. It leaves out what the comparison's `own`
/// caveats or an earlier stage already say.
fn unsaid(side: ComparedSide, runs: &Side<'_>, own: &[Caveat]) -> Vec<(Wording, Caveat)> {
    let mut earlier_topics = BTreeSet::new();
    let mut unsaid = Vec::new();

    for summary in runs.summaries() {
        let name = match summary.stage {
            Some(stage) => Wording::new(|texts| fill(texts.retry.stage, &[&stage.number])),
            None => Wording::new(|texts| side.name(texts)),
        };
        for mut caveat in summary.caveats() {
            caveat.side = Some(side);
            let same_kinds: &[CaveatKind] = match &caveat.kind {
                CaveatKind::ErrorsAsFailures => &[CaveatKind::Crashes, CaveatKind::RefusedPrompts],
                kind => std::slice::from_ref(kind),
            };
            let has_own = own
                .iter()
                .any(|own| same_kinds.contains(&own.kind) && own.side == caveat.side);
            let is_new = earlier_topics.insert(caveat.topic()) || summary.stage.is_none();
            // A crashing worker is a reason of the outcome, whose next step has the whole command.
            let is_reason = caveat.kind == CaveatKind::UnequalWorkers
                && summary.unequal_workers.crashing.contains_key(&caveat.subject);
            if is_new && !has_own && !is_reason {
                unsaid.push((name.clone(), caveat));
            }
        }
    }
    unsaid
}

/// Replaces the caveat about other tries, whose number grows with the experiment.
pub(crate) fn set_tries(caveats: &mut Vec<Caveat>, count: usize, outcome: Outcome) {
    if count == 0 {
        return;
    }

    let text = Wording::new(|texts| fill(texts.retry.other_tries, &[&count]));
    let mut caveat = Caveat::new(CaveatKind::OtherTries, text);
    if outcome == Outcome::Better {
        caveat.reservation = Some(Wording::new(|texts| {
            fill(texts.retry.because_of_tries, &[&count])
        }));
    }

    caveats.retain(|caveat| caveat.kind != CaveatKind::OtherTries);
    let weaker = caveats
        .iter()
        .position(|caveat| caveat.kind == CaveatKind::CachedAnswers);
    caveats.insert(weaker.unwrap_or(caveats.len()), caveat);
}

impl ComparedSide {
    pub(crate) fn name(self, texts: &Texts) -> &'static str {
        match self {
            Self::Method => texts.retry.the_method,
            Self::Baseline => texts.retry.the_baseline,
        }
    }
}

/// Names a setting, with its values for the method and the baseline if both are short.
fn differing_setting(texts: &Texts, name: &str, method: &str, baseline: &str) -> String {
    if method.len().max(baseline.len()) > VALUE_BYTES_MAX && !ALWAYS_SHOWN.contains(&name) {
        return name.to_owned();
    }

    let method = if method.is_empty() { "none" } else { method };
    let baseline = if baseline.is_empty() { "none" } else { baseline };
    let text = fill(texts.retry.values, &[&name, &method, &baseline]);
    one_line(&text, MESSAGE_CHARS_MAX)
}

fn commonest(texts: &Texts, counts: &FingerprintCounts) -> String {
    let mut sorted: Vec<_> = counts.iter().collect();
    sorted.sort_by_key(|(_, answers)| Reverse(**answers));

    let mut entries = Vec::new();
    for (fingerprint, answers) in sorted.into_iter().take(FINGERPRINTS_SHOWN) {
        entries.push(fill(
            texts.retry.fingerprint,
            &[&one_line(fingerprint, NAME_CHARS_MAX), answers],
        ));
    }
    if counts.len() > FINGERPRINTS_SHOWN {
        entries.push("…".to_owned());
    }
    entries.join(", ")
}

//! Finds what a repeated command can use of the existing runs: the same run, or its answers.

use std::cmp::Reverse;

use roundhouse_core::limits::pricing::PriceTable;
use roundhouse_core::run::fingerprint::{Fingerprint, RunFingerprints, RunRelation};
use roundhouse_core::run::{ModelAt, RunSource, RunSpec};
use roundhouse_proto::RunId;
use roundhouse_text::line::{MESSAGE_CHARS_MAX, NAME_CHARS_MAX, one_line};

use super::args::baseline::RunPurpose;
use super::earlier::{self, EarlierSettings};
use crate::console::messages::note;

/// What is kept of a run's specification in order to compare it with others.
#[derive(Clone, Debug)]
pub struct KnownRun {
    /// The run's name in messages: its short id on a fleet, or the name of its directory.
    pub name: String,
    /// The run's id.
    pub run: RunId,
    /// The run's fingerprints.
    pub fingerprints: RunFingerprints,
    /// The run whose answers this one judges.
    pub source: Option<RunSource>,
    /// The number of samples of all problems.
    pub samples_n: usize,
    /// What the first sample of each problem asks.
    first_samples: Fingerprint,
    prices: PriceTable,
    model: String,
    /// The benchmark, or else the file of problems.
    data_set: String,
    title: String,
}

/// What a command can use of the existing runs.
pub enum FoundRun {
    /// The command repeats this run.
    Same(KnownRun),
    /// The command repeats this run, which began under an earlier protocol. The text lists what has changed since.
    Earlier(KnownRun, String),
    /// The command judges this run's answers again.
    Source(KnownRun),
    /// The command needs new answers.
    Nothing,
}

impl KnownRun {
    /// Describes a run.
    pub fn new(name: &str, spec: &RunSpec) -> Self {
        let benchmark = spec.data_set.rules().name.clone();
        Self {
            name: name.to_owned(),
            run: spec.run,
            fingerprints: RunFingerprints::of(spec),
            source: spec.source.clone(),
            samples_n: spec.problems.len(),
            first_samples: RunFingerprints::of_first(spec, spec.problems_n()).asked,
            prices: spec.calls.prices.clone(),
            title: spec.data_set.name.clone(),
            model: spec.session.model.clone(),
            data_set: benchmark.unwrap_or_else(|| spec.data_set.path.clone()),
        }
    }

    /// Makes `spec` judge this run's answers, at the prices that were paid for them.
    pub fn become_source_of(&self, spec: &mut RunSpec) {
        spec.source = Some(RunSource {
            run: self.run,
            name: one_line(&self.name, NAME_CHARS_MAX),
            samples: Some(self.samples_n).filter(|n| *n < spec.problems.len()),
        });
        spec.calls.prices.extend(self.prices.clone());
    }

    /// Returns the most answers that a run of `samples_n` samples has to ask for, if this source has `answered_n`.
    pub fn lacks_n(&self, samples_n: usize, answered_n: u64) -> usize {
        let lacking_n = samples_n.max(self.samples_n).saturating_sub(answered_n as usize);
        lacking_n.min(samples_n)
    }

    /// Tells the user which setting keeps this new run from using the answers of the most similar one.
    pub fn explain_new_calls<'a>(&self, existing: impl Iterator<Item = &'a KnownRun>) {
        let similar = existing.filter(|run| {
            run.model == self.model && (run.data_set == self.data_set || run.title == self.title)
        });
        let changes = similar.map(|run| {
            (
                run,
                self.fingerprints.asked.changes_since(&run.fingerprints.asked),
            )
        });
        if let Some((run, changes)) = changes.min_by_key(|(_, changes)| changes.len()) {
            run.note(
                "the model is asked again, because these settings differ from those of",
                &changes,
            );
        }
    }

    fn note(&self, text: &str, changes: &[String]) {
        if !changes.is_empty() {
            let changes = one_line(&changes.join(", "), MESSAGE_CHARS_MAX);
            note!("{text} `{}`: {changes}", one_line(&self.name, NAME_CHARS_MAX));
        }
    }
}

/// Looks for `spec`, which `wanted` describes, among the `known` runs, and tells the user how the run that it finds
/// differs. `answered_n` counts the samples that a run has generated. If the run began under an earlier protocol, `spec`
/// gets its settings.
pub fn find(
    spec: &mut RunSpec,
    wanted: &KnownRun,
    purpose: RunPurpose,
    earlier: Option<EarlierSettings>,
    known: &[KnownRun],
    answered_n: impl Fn(&KnownRun) -> u64,
) -> FoundRun {
    let (new, wanted) = (wanted, &wanted.fingerprints);
    let related = |wanted: &RunFingerprints, relation| {
        Vec::from_iter(
            known
                .iter()
                .filter(|run| run.fingerprints.relation_to(wanted) == relation),
        )
    };
    // An older release may have made several such runs. Each of them is still found by its own flags.
    let same_as = |wanted: &RunFingerprints| {
        let mut runs = related(wanted, RunRelation::Same);
        runs.sort_by_cached_key(|run| {
            (
                run.fingerprints.incidental != wanted.incidental,
                Reverse(answered_n(run)),
            )
        });
        runs.first().copied().cloned()
    };
    if let Some(run) = same_as(wanted) {
        let changes = wanted.incidental.changes_since(&run.fingerprints.incidental);
        run.note(
            "these settings cannot affect a score, so their earlier values remain in",
            &changes,
        );
        return FoundRun::Same(run);
    }
    let with_limits = spec
        .session
        .runs_tests()
        .then(|| earlier::with_default_round_limits(spec));
    for before in with_limits
        .into_iter()
        .chain(earlier.map(|earlier| earlier.run_for(spec)))
    {
        if let Some(run) = same_as(&RunFingerprints::of(&before)) {
            let changes = earlier::changes(&before, spec);
            *spec = before;
            return FoundRun::Earlier(run, changes);
        }
    }
    if spec.model_at == ModelAt::Offline {
        return FoundRun::Nothing;
    }
    let sources = related(wanted, RunRelation::SameQuestions)
        .into_iter()
        .map(|run| (run, answered_n(run)));
    // A run that still waits for its own source has nothing to give.
    let sources = sources.filter(|(run, answered_n)| run.source.is_none() || *answered_n > 0);
    let Some((run, answered_n)) =
        sources.min_by_key(|(run, answered_n)| (Reverse(*answered_n), run.source.is_some()))
    else {
        // Any other run with more or fewer samples is a new measurement.
        return match purpose {
            RunPurpose::Baseline => other_baseline(new, spec.problems_n(), known, answered_n),
            RunPurpose::Measured => FoundRun::Nothing,
        };
    };
    let changes = wanted.judged.changes_since(&run.fingerprints.judged);
    run.note(
        "only the judging has changed, so a new run judges the answers of",
        &changes,
    );
    let samples_n = spec.problems.len() as u64;
    if answered_n < samples_n {
        note!("that run has {answered_n} of {samples_n} answers so far, and the model is asked for the rest");
    }
    FoundRun::Source(run.clone())
}

/// Looks for the run with another number of samples that leaves the least to pay for a baseline. It must have several
/// samples of each problem, because a run with one may be the method itself.
fn other_baseline(
    wanted: &KnownRun,
    problems_n: usize,
    known: &[KnownRun],
    answered_n: impl Fn(&KnownRun) -> u64,
) -> FoundRun {
    let others = known
        .iter()
        .filter(|run| run.samples_n >= 2 * problems_n && run.first_samples == wanted.first_samples)
        .map(|run| (run, answered_n(run)))
        .filter(|(_, answered_n)| *answered_n > 0);
    let best = others.min_by_key(|(run, n)| (run.lacks_n(wanted.samples_n, *n), Reverse(*n)));
    best.map_or(FoundRun::Nothing, |(run, _)| {
        note!(
            "the baseline takes up to {} samples of each problem from `{}`",
            run.samples_n.min(wanted.samples_n) / problems_n,
            one_line(&run.name, NAME_CHARS_MAX)
        );
        FoundRun::Source(run.clone())
    })
}

#[cfg(test)]
mod tests;

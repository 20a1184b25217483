//! Compares a wanted run of contest packages with the stored ones.

use roundhouse_core::run::RunSpec;
use roundhouse_core::run::fingerprint::RunFingerprints;
use roundhouse_proto::Digest;

use super::questions::PackageQuestions;
use super::wording;
use crate::plan::known::{KnownRun, StoredRun};

/// Which stored runs pass their wording, their extraction and their judging on to a wanted one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum InheritanceScope {
    /// All of them, because the runs of an experiment are compared with each other.
    Experiment,
    /// As for `SameRun`, and also those that have some of its samples, because runs under one name take them from each other.
    Name,
    /// Only one that asked the same.
    SameRun,
}

/// Gives `spec` the wording of release 0.5 if the `stored` runs have it. Returns whether that changes a prompt.
pub fn keep_earlier_wording(spec: &mut RunSpec, stored: &[StoredRun], scope: InheritanceScope) -> bool {
    let mut packages = stored.iter().filter_map(|stored| stored.run.packages.as_ref());
    if !packages.any(|packages| packages.has_earlier_wording_of(spec)) {
        return false;
    }

    let mut earlier = spec.clone();
    let has_changed = wording::restore_all(&mut earlier);
    if has_changed && is_asked(spec, stored) {
        return false;
    }
    if scope != InheritanceScope::Experiment && !is_asked(&earlier, stored) {
        return false;
    }

    *spec = earlier;
    has_changed
}

/// Whether one of the `stored` runs has asked what `spec` asks.
fn is_asked(spec: &RunSpec, stored: &[StoredRun]) -> bool {
    let mut spec = spec.clone();
    keep_earlier_questions(&mut spec, stored, |_, _| None);

    let wanted = RunFingerprints::compute(&spec);
    stored
        .iter()
        .any(|stored| stored.run.fingerprints.asks_like(&wanted))
}

/// Makes `spec` keep the questions that an older release asked in the `stored` runs, unless a later run has asked them
/// anew. `read_blob` reads a blob of a stored run, if that is at hand.
pub fn keep_earlier_questions(
    spec: &mut RunSpec,
    stored: &[StoredRun],
    read_blob: impl Fn(&KnownRun, Digest) -> Option<Vec<u8>>,
) {
    if spec.data_set.benchmark.packages.is_none() {
        return;
    }

    let current = RunFingerprints::compute(spec);
    let mut runs: Vec<&KnownRun> = stored.iter().map(|stored| &stored.run).collect();
    let is_renewed = runs.iter().any(|run| {
        let is_current = run.packages.as_ref().is_some_and(PackageQuestions::are_current);
        is_current && run.fingerprints.asks_like(&current)
    });
    if is_renewed {
        return;
    }

    // The older release made a run for each version of the packages. The most similar one decides, or else the latest.
    runs.sort_by_key(|run| {
        let has_same_tests = run.fingerprints.part("test-cases") == current.part("test-cases");
        (
            run.fingerprints.judged == current.judged,
            has_same_tests,
            run.started.unix_us,
        )
    });

    for run in runs.into_iter().rev() {
        if let Some(packages) = &run.packages {
            packages.pass_on(spec, |digest| read_blob(run, digest));
        }
    }
}

//! Finds what has changed since a method's previous run.

use std::collections::BTreeSet;

use serde::Serialize;

use super::scored_run::ScoredRun;
use super::settings::RunSetting;
use crate::model::measurement::{Aspect, Difference};
use crate::model::settings::is_implied_by;

/// How a run differs from an earlier one of the same method, model and benchmark.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct MethodChange {
    /// The directory of that run. It has the same version, if any earlier run has, and otherwise the one that ran last.
    pub(crate) since: String,
    pub(crate) main_file: bool,
    /// The other files that were edited, or that only one of two versions reads.
    pub(crate) files: BTreeSet<String>,
    /// Each has its new value, unless that is a hash.
    pub(crate) settings: Vec<String>,
    /// Whether the two runs share no sample.
    pub(crate) fresh_samples: bool,
}

impl MethodChange {
    /// Returns `None` if the run at `index` is its method's first. `versions` has an entry for each of `runs`.
    pub(super) fn find(index: usize, runs: &[&ScoredRun], versions: &[Option<u32>]) -> Option<Self> {
        let run = runs[index];
        let previous = previous_run(index, runs, versions)?;
        let earlier = runs[previous];
        let differences = earlier.measurement.differences(&run.measurement);

        let mut files = BTreeSet::new();
        if versions[previous] != versions[index] {
            files.extend(
                earlier
                    .method_files
                    .keys()
                    .chain(run.method_files.keys())
                    .cloned(),
            );
            files.retain(|name| earlier.method_files.get(name) != run.method_files.get(name));
        }

        let is_implied = |difference: &Difference| {
            differences
                .iter()
                .any(|cause| is_implied_by(&difference.name, &cause.name))
        };
        let mut settings: Vec<String> = differences
            .iter()
            .filter(|difference| difference.aspect == Aspect::Selection || !is_implied(difference))
            .filter_map(setting_label)
            .collect();
        settings.dedup();

        Some(Self {
            since: earlier.cell.run.clone(),
            main_file: differences.iter().any(|difference| difference.name == "sha256"),
            files,
            settings,
            fresh_samples: run.origins.shared_with(&earlier.origins) == 0,
        })
    }
}

/// Prefers the closest run of the same version, so that a confirming run is set against the run that it confirms.
fn previous_run(index: usize, runs: &[&ScoredRun], versions: &[Option<u32>]) -> Option<usize> {
    let run = runs[index];
    let mut earlier: Vec<usize> = (0..runs.len()).collect();
    earlier.retain(|&other| {
        let other = runs[other];
        other.started < run.started
            && other.row_name() == run.row_name()
            && other.benchmark_id == run.benchmark_id
            && other.owner() == run.owner()
            && !other.is_plain_baseline
    });
    earlier.sort_by_key(|&other| &runs[other].started);

    let has_run_before = earlier.iter().any(|&other| versions[other] == versions[index]);
    let version = versions[if has_run_before { index } else { *earlier.last()? }];

    let newest_first = earlier
        .into_iter()
        .rev()
        .filter(|&other| versions[other] == version);
    newest_first.min_by_key(|&other| runs[other].measurement.differences(&run.measurement).len())
}

/// Returns `None` for the method's files, and for a setting that comparisons do not show.
fn setting_label(difference: &Difference) -> Option<String> {
    let setting = difference.shown_setting()?;
    if difference.aspect == Aspect::MethodFiles || setting.name == "sha256" {
        return None;
    }
    if difference.aspect == Aspect::Selection && setting.name != "samples" {
        return Some("problems".to_owned());
    }
    if difference.has_hash() || difference.now.is_empty() || difference.aspect.is_observed() {
        return Some(setting.name.clone());
    }

    let changed = RunSetting {
        name: &setting.name,
        value: Some(difference.now.clone()),
    };
    changed.label()
}

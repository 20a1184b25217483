//! Chooses and labels the settings that tell the rows and the columns of the table apart.

use std::collections::BTreeSet;

use roundhouse_proto::{Comparator, Digest};

use super::{ScoredRun, grouped};
use crate::settings::{Setting, SettingScope};

/// A longer value is shown as a hash.
const VALUE_CHARS_MAX: usize = 60;
/// The number of hexadecimal digits that are shown of a hash.
const HASH_CHARS: usize = 8;
/// The name of the setting that numbers runs which differ in nothing else.
const REPETITION: &str = "run";
/// The name of the number of problems, which the heading of a column always shows.
const PROBLEMS: &str = "problems";

/// A setting of a run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RunSetting {
    pub(super) name: &'static str,
    /// `None` if the setting has its default value, does not apply to the run, or is unknown.
    pub(super) value: Option<String>,
}

impl RunSetting {
    /// Numbers a run among those with the same settings, from 1.
    pub(super) fn repetition(number: usize) -> Self {
        Self {
            name: REPETITION,
            value: Some(number.to_string()),
        }
    }

    /// Whether a label from [`distinguishing`] numbers a run.
    pub(super) fn is_repetition(label: &str) -> bool {
        label.split('=').next() == Some(REPETITION)
    }

    fn label(&self) -> Option<String> {
        let value = self.value.as_ref()?;
        let hash = match value.chars().count() {
            // Commas separate the labels.
            _ if self.name == "tests" => return Some(format!("tests={}", value.replace(',', "+"))),
            ..=VALUE_CHARS_MAX => return Some(format!("{}={value}", self.name)),
            _ if value.bytes().all(|digit| digit.is_ascii_hexdigit()) => value.clone(),
            _ => Digest::of(value.as_bytes()).to_string(),
        };
        Some(format!("{}={}", self.name, &hash[..HASH_CHARS]))
    }
}

/// Returns the names of the settings in which the runs of a column differ.
pub(super) fn differing(runs: &[&ScoredRun]) -> Vec<&'static str> {
    let differs = |n: usize, setting: &Setting| {
        // Different methods are expected to have different settings, and different models different endpoints.
        let owner = |at: usize| match (setting.scope, setting.name.as_str()) {
            (SettingScope::Row, _) | (_, "prompts") => runs[at].row_name().1,
            (_, "endpoint") => Some(runs[at].row_name().0),
            _ => None,
        };
        grouped(0..runs.len(), owner).values().any(|alike| {
            let values = alike.iter().filter_map(|at| runs[*at].settings.0[n].1.as_ref());
            values.collect::<BTreeSet<_>>().len() > 1
        })
    };
    let settings = runs[0].settings.0.iter().map(|(setting, _)| *setting).enumerate();
    let differing =
        settings.filter(|(n, setting)| setting.scope != SettingScope::None && differs(*n, setting));
    differing.map(|(_, setting)| setting.name.as_str()).collect()
}

/// Returns the labels of the judging rules that a reader would not expect. It is empty if the benchmark has a protocol,
/// because the run's departures then name these rules.
pub(super) fn unusual_rules(run: &ScoredRun) -> impl Iterator<Item = String> {
    let usual = [Comparator::CodeContests, Comparator::LiveCodeBench].map(|rule| Some(rule.to_string()));
    let is_unusual = move |setting: &RunSetting| match setting.name {
        "comparator" => !usual.contains(&setting.value),
        name => ["tests", "ignore-exit-status"].contains(&name),
    };
    let settings = run.settings_of(SettingScope::Column).into_iter();
    let unusual = settings
        .filter(|_| run.cell.departures.is_none())
        .filter(is_unusual);
    unusual.filter_map(|setting| setting.label())
}

/// Returns the labels, such as `language=cpp`, that tell each row or column from the others with the same name. A
/// setting is shown only if the settings before it are not enough.
pub(super) fn distinguishing<'s, N: Ord>(
    named: impl Iterator<Item = (N, &'s Vec<RunSetting>)>,
) -> Vec<Vec<String>> {
    let named: Vec<_> = named.collect();
    let mut labels = vec![Vec::new(); named.len()];
    for n in 0..named.first().map_or(0, |(_, settings)| settings.len()) {
        for alike in grouped(0..named.len(), |at| (&named[at].0, labels[at].clone())).into_values() {
            let setting = |at: usize| &named[at].1[n];
            if alike.iter().any(|at| setting(*at) != setting(alike[0])) {
                for at in alike {
                    labels[at].extend(setting(at).label());
                }
            }
        }
    }
    for labels in &mut labels {
        labels.retain(|label| label.split('=').next() != Some(PROBLEMS));
    }
    labels
}

//! The settings that affect a score, and what a difference in each means for the table.

use std::collections::BTreeSet;

use roundhouse_proto::{Comparator, Digest, GenerationMethod, Tier};
use serde_json::Value;
use strum::VariantArray as _;

use super::{ScoredRun, grouped};
use crate::report::subject::RunSubject;

/// A longer value is shown as a hash.
const VALUE_CHARS_MAX: usize = 60;
/// The number of hexadecimal digits that are shown of a hash.
const HASH_CHARS: usize = 8;
/// The name of the setting that numbers runs which differ in nothing else.
const REPETITION: &str = "run";
/// The name of the number of problems, which the heading of a column always shows.
const PROBLEMS: &str = "problems";

/// What a difference in a setting means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SettingScope {
    /// The runs had different problems or judging rules, so they are in different columns.
    Column,
    /// The runs measured different things, so they are in different rows.
    Row,
    /// The runs may share a row or a column, and a note names the setting if they share a column.
    Cell,
}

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
            ..=VALUE_CHARS_MAX => return Some(format!("{}={value}", self.name)),
            _ if value.bytes().all(|digit| digit.is_ascii_hexdigit()) => value.clone(),
            _ => Digest::of(value.as_bytes()).to_string(),
        };
        Some(format!("{}={}", self.name, &hash[..HASH_CHARS]))
    }
}

/// Lists a run's settings. Within a scope, those that explain a difference best come first. `derived` has the values
/// that follow from the run's results.
pub(super) fn of(
    subject: &RunSubject,
    provenance: &Value,
    derived: &Value,
) -> Vec<(SettingScope, RunSetting)> {
    use SettingScope::{Cell, Column, Row};
    let text = |value: &Value| match value {
        Value::Null => None,
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => number.as_f64().map(|number| number.to_string()),
        Value::Bool(_) | Value::Array(_) | Value::Object(_) => Some(value.to_string()),
    };
    let any = |path: &str| text(provenance.pointer(path)?);
    // summary.json also has the defaults of settings that the run did not use.
    let called = |path: &str, default: &str| {
        (provenance["measured"] == true).then(|| any(path).unwrap_or_else(|| default.to_owned()))
    };
    let is_built_in = subject.method.is_some() && provenance["external_method"].is_null();
    let has_rounds = is_built_in && subject.method.as_deref() != Some(GenerationMethod::Direct.into());
    let of_rounds = |path: &str| any(path).filter(|_| has_rounds);
    let tiers = provenance["tests"].as_array();
    let some_tiers = tiers.filter(|tiers| tiers.len() < Tier::VARIANTS.len());
    let tests = some_tiers.map(|tiers| Vec::from_iter(tiers.iter().filter_map(text)).join("+"));
    let ignores_exit_status = any("/ignore_exit_status").filter(|value| value == "true");
    let all = [
        (Column, "language", any("/language")),
        (Column, "tests", tests),
        (Column, "comparator", any("/comparator")),
        (Column, "time-limit", any("/time_limit")),
        (Column, "memory-limit", any("/memory_limit")),
        (Column, "ignore-exit-status", ignores_exit_status),
        (Column, "data", any("/data_set/sha256")),
        (Column, PROBLEMS, text(&derived["problems"])),
        (Column, "subset", text(&derived["ids"])),
        (Column, "checkers", any("/checkers")),
        (Row, "sha256", any("/external_method/id/sha256")),
        (Row, "method-calls", any("/external_method/calls_max")),
        (Row, "model-for", any("/model_for")),
        (Row, "model-option", any("/model_options")),
        (Row, "max-rounds", of_rounds("/max_rounds")),
        (Cell, "endpoint", any("/endpoint")),
        (Cell, "api", called("/api", "chat")),
        (Cell, "temperature", called("/sampling/temperature", "none")),
        (Cell, "top-p", called("/sampling/top_p", "none")),
        (Cell, "max-tokens", called("/sampling/max_tokens", "none")),
        (Cell, "samples", text(&derived["samples"])),
        (Cell, "tester", of_rounds("/tester")),
        (Cell, "final", of_rounds("/final_program")),
        (Cell, "prompts", any("/prompts").filter(|_| is_built_in)),
        (Cell, "completion", any("/completion")),
        (Cell, "extraction", called("/extraction", "usual")),
        (Cell, "patch", any("/patch")),
        (Cell, "joined", text(&derived["joined"])),
        (
            Cell,
            "interpreters",
            any("/interpreters").filter(|all| all != "[]"),
        ),
        (Cell, "environment", any("/data_set/benchmark/environment/id")),
    ];
    Vec::from(all.map(|(scope, name, value)| (scope, RunSetting { name, value })))
}

/// Returns the names of the settings in which the runs of a column differ.
pub(super) fn differing(runs: &[&ScoredRun]) -> Vec<&'static str> {
    let differs = |(n, (scope, setting)): &(usize, &(SettingScope, RunSetting))| {
        // Different methods are expected to have different settings, and different models different endpoints.
        let owner = |at: usize| match (scope, setting.name) {
            (SettingScope::Row, _) | (_, "prompts") => runs[at].row_name().1,
            (_, "endpoint") => Some(runs[at].row_name().0),
            _ => None,
        };
        grouped(0..runs.len(), owner).values().any(|alike| {
            let values = alike.iter().map(|at| &runs[*at].settings[*n].1.value);
            // A row's setting without a value has its default. A cell's setting may be unknown instead.
            let known = values.filter(|value| value.is_some() || *scope == SettingScope::Row);
            known.collect::<BTreeSet<_>>().len() > 1
        })
    };
    let settings = runs[0].settings.iter().enumerate().filter(differs);
    settings.map(|(_, (_, setting))| setting.name).collect()
}

/// Returns the labels of the judging rules that a reader would not expect. It is empty if the benchmark has a protocol,
/// because the run's departures then name these rules.
pub(super) fn unusual_rules(run: &ScoredRun) -> impl Iterator<Item = String> {
    let usual = [Comparator::CodeContests, Comparator::LiveCodeBench].map(|rule| Some(rule.to_string()));
    let is_unusual = move |setting: &&RunSetting| match setting.name {
        "comparator" => !usual.contains(&setting.value),
        name => ["tests", "ignore-exit-status"].contains(&name),
    };
    let settings = run.settings.iter().filter(|_| run.cell.departures.is_none());
    let unusual = settings.map(|(_, setting)| setting).filter(is_unusual);
    unusual.filter_map(RunSetting::label)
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

//! Names what a run measured. The console, the reports, the pages and the exports all use these names.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use roundhouse_core::run::{DataSet, ModelAt, RunSpec};
use roundhouse_text::line::{NAME_CHARS_MAX, one_line};
use roundhouse_text::secrets::mask_label;
use serde::Serialize;
use serde_json::Value;

use super::summary::SummaryDocument;
use crate::model::provenance::{ProgramOrigin, Provenance};

/// What a run measured. A name is empty if the run's summary.json does not have it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct RunSubject {
    /// The model's name.
    pub model: String,
    /// The method's name, or `None` if the run only judged existing programs and was given none.
    pub method: Option<String>,
    /// That name with its version and its arguments, such as `mine.py (2), rounds=3`, if it has either.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub method_label: Option<String>,
    /// The result of [`benchmark_name`].
    pub benchmark: String,
}

impl RunSubject {
    /// Reads the names from a run's statistics, if it has any yet.
    pub(crate) fn from_summary(summary: Option<&SummaryDocument>) -> Self {
        let method = match summary.and_then(|summary| summary.provenance.as_ref()) {
            Some(provenance) => method_name(provenance),
            None => Some(String::new()),
        };
        let data_set = summary.and_then(SummaryDocument::data_set);

        Self {
            model: summary.map(|summary| summary.model.clone()).unwrap_or_default(),
            method,
            method_label: summary.and_then(|summary| method_label(summary.provenance.as_ref()?)),
            benchmark: data_set.map(benchmark_name).unwrap_or_default(),
        }
    }

    /// Returns the method as a reader sees it.
    pub(crate) fn shown_method(&self) -> Option<&str> {
        self.method_label.as_deref().or(self.method.as_deref())
    }

    /// Returns the model and the benchmark as a heading, or `None` if both are unknown.
    pub fn heading(&self) -> Option<String> {
        self.heading_with("")
    }

    /// Like [`Self::heading`], with `method` after the model.
    pub(crate) fn heading_with(&self, method: &str) -> Option<String> {
        let mut known = vec![self.model.as_str(), method, self.benchmark.as_str()];
        known.retain(|name| !name.is_empty());
        (!known.is_empty()).then(|| known.join(" · "))
    }
}

/// Returns `None` for given programs whose method has no name.
pub(crate) fn method_name(run: &Provenance) -> Option<String> {
    let own = || (run.origin() != ProgramOrigin::Given).then(|| run.method.clone());
    run.given_method.clone().or_else(own)
}

/// Returns the name of a run's benchmark, such as `livecodebench:v6`. If the problems are not the benchmark's own
/// files, the names of the files follow, as in `HumanEval (mine.jsonl)`.
pub fn benchmark_name(data_set: &DataSet) -> String {
    let rules = &data_set.benchmark;
    let name = rules.name.as_ref().unwrap_or(&data_set.name);
    if rules.has_own_files {
        return name.clone();
    }

    let file = match Path::new(&data_set.path).file_name() {
        Some(file) => file.to_string_lossy(),
        None => data_set.path.as_str().into(),
    };
    match data_set.paths.len() {
        0 | 1 => format!("{name} ({file})"),
        files => format!("{name} ({file} +{})", files - 1),
    }
}

/// Formats the arguments of a method as `--method-arg` takes them, but masks what looks like a key.
pub(crate) fn arguments_label(arguments: &BTreeMap<String, Value>) -> String {
    let mut pairs = Vec::new();
    for (name, value) in arguments {
        pairs.push(match value {
            Value::String(text) if serde_json::from_str::<Value>(text).is_err() => format!("{name}={text}"),
            _ => format!("{name}={value}"),
        });
    }
    mask_label(&pairs.join(", "))
}

/// A run's model, benchmark and method. It is displayed as one line.
#[derive(Clone, Debug)]
pub struct RunLabel {
    model: String,
    benchmark: String,
    method: String,
    arguments: BTreeMap<String, Value>,
    /// The version of an external method. A new run has none until the planner has numbered it.
    pub version: Option<u32>,
}

impl RunLabel {
    /// Labels a run.
    pub fn from_spec(spec: &RunSpec) -> Self {
        let given_name = spec.data_set.benchmark.name.clone();
        let external = spec.session.external.as_ref();
        let is_given = spec.model_at == ModelAt::Offline
            && ProgramOrigin::of_offline_model(&spec.session.model) == ProgramOrigin::Given;
        let method = match &spec.given_method {
            Some(name) => name,
            None if is_given => "",
            None => spec.session.method_name(),
        };

        Self {
            model: spec.session.model.clone(),
            benchmark: given_name.unwrap_or_else(|| benchmark_name(&spec.data_set)),
            method: method.to_owned(),
            arguments: external
                .map(|method| method.arguments.clone())
                .unwrap_or_default(),
            version: spec.method_version.as_ref().map(|version| version.number),
        }
    }

    /// Whether `spec` has this model, and a method of this name.
    pub fn has_model_and_method_of(&self, spec: &RunSpec) -> bool {
        self.model == spec.session.model && self.method == spec.session.method_name()
    }

    /// Names the method, with its version and its arguments. The name is empty for given programs that have none.
    pub fn method(&self) -> String {
        full_name(&self.method, self.version, &self.arguments)
    }
}

impl fmt::Display for RunLabel {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = [&self.model, &self.benchmark, &self.method()].map(|name| one_line(name, NAME_CHARS_MAX));
        let known: Vec<String> = names.into_iter().filter(|name| !name.is_empty()).collect();
        formatter.write_str(&known.join(" · "))
    }
}

pub(crate) fn method_label(run: &Provenance) -> Option<String> {
    let label = full_name(
        &run.method,
        run.method_version,
        &run.external_method.as_ref()?.arguments,
    );
    (label != run.method).then_some(label)
}

fn full_name(method: &str, version: Option<u32>, arguments: &BTreeMap<String, Value>) -> String {
    let mut label = method.to_owned();
    if let Some(number @ 2..) = version {
        label = format!("{label} ({number})");
    }
    if !arguments.is_empty() {
        label = format!("{label}, {}", arguments_label(arguments));
    }
    label
}

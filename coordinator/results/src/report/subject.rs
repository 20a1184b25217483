//! Names what a run measured. The console, the reports, the pages and the exports all use these names.

use std::path::Path;

use roundhouse_core::run::DataSet;
use serde::{Deserialize as _, Serialize};
use serde_json::{Map, Value};

use crate::recording::{RECORDED_PREFIX, REFERENCE_MODEL};

/// What a run measured. A name is empty if the run's summary.json does not have it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct RunSubject {
    /// The model's name.
    pub model: String,
    /// The method's name, or `None` if the run only judged existing programs.
    pub method: Option<String>,
    /// The result of [`benchmark_name`].
    pub benchmark: String,
}

impl RunSubject {
    /// Reads the names from the `summary` object of summary.json.
    pub fn of(summary: &Value) -> Self {
        Self::of_model(
            summary["model"].as_str().unwrap_or_default(),
            &summary["provenance"],
        )
    }

    /// Like [`Self::of`], from the keys `model` and `provenance`.
    pub fn of_model(model: &str, provenance: &Value) -> Self {
        let only_judges =
            provenance["offline"] == true && model != REFERENCE_MODEL && !model.starts_with(RECORDED_PREFIX);
        let data_set = DataSet::deserialize(&provenance["data_set"]);
        Self {
            model: model.to_owned(),
            method: (!only_judges).then(|| provenance["method"].as_str().unwrap_or_default().to_owned()),
            benchmark: data_set.as_ref().map(benchmark_name).unwrap_or_default(),
        }
    }

    /// Returns the model and the benchmark as a heading, or `None` if both are unknown.
    pub fn heading(&self) -> Option<String> {
        let known = [&self.model, &self.benchmark].map(String::as_str);
        let known = Vec::from_iter(known.into_iter().filter(|name| !name.is_empty()));
        (!known.is_empty()).then(|| known.join(" · "))
    }
}

/// Returns the name of a run's benchmark, such as `livecodebench:v6`. If the problems are not the benchmark's own
/// files, the names of the files follow, as in `HumanEval (mine.jsonl)`.
pub fn benchmark_name(data_set: &DataSet) -> String {
    let rules = data_set.rules();
    let name = rules.name.as_ref().unwrap_or(&data_set.name);
    if rules.has_own_files {
        return name.clone();
    }
    let file = Path::new(&data_set.path).file_name();
    let file = file.map_or(data_set.path.as_str().into(), |file| file.to_string_lossy());
    match data_set.paths.len() {
        0 | 1 => format!("{name} ({file})"),
        files => format!("{name} ({file} +{})", files - 1),
    }
}

/// Returns the sampling parameters that reached the model unchanged. Omits any that the run left unset or that the
/// server rejected or lowered. The result is empty if no model was called, or if an external method chose them.
pub(crate) fn sampling(provenance: &Value) -> Map<String, Value> {
    if provenance["offline"] == true || !provenance["external_method"].is_null() {
        return Map::new();
    }
    let requests = provenance["requests"].as_array();
    let requests = requests.filter(|_| provenance["calls_left_out"].is_null());
    let is_unchanged = |name: &str, value: &Value| match requests {
        Some(requests) => requests
            .iter()
            .all(|request| sends(&request["parameters"], name, value)),
        None => !remark_mentions_change(provenance, name),
    };
    let names = ["temperature", "top_p", "max_tokens"].into_iter();
    names
        .filter_map(|name| Some((name.to_owned(), provenance["sampling"].get(name)?.clone())))
        .filter(|(name, value)| !value.is_null() && is_unchanged(name, value))
        .collect()
}

/// Whether a request has a sampling parameter. The token limit has another name in some APIs, and may be higher than
/// `value` in a repeated call.
fn sends(parameters: &Value, name: &str, value: &Value) -> bool {
    match name {
        "max_tokens" => ["max_tokens", "max_completion_tokens", "max_output_tokens"]
            .iter()
            .any(|key| parameters[key].as_u64() >= value.as_u64()),
        _ => parameters.get(name).is_some(),
    }
}

/// Whether a remark says that a parameter was left out or lowered. Older releases do not list their requests, and a
/// run with very many different requests lists only some.
fn remark_mentions_change(provenance: &Value, name: &str) -> bool {
    let beginnings = [format!("`{name}` is left out"), format!("`{name}` is lowered")];
    let remarks = provenance["remarks"].as_array().into_iter().flatten();
    let mut remarks = remarks.filter_map(Value::as_str);
    remarks.any(|remark| beginnings.iter().any(|words| remark.starts_with(words)))
}

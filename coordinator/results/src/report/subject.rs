//! Names what a run measured. The console, the reports, the pages and the exports all use these names.

use std::path::Path;

use roundhouse_core::run::DataSet;
use serde::{Deserialize as _, Serialize};
use serde_json::Value;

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
    pub(crate) fn of_model(model: &str, provenance: &Value) -> Self {
        let only_judges =
            provenance["offline"] == true && model != REFERENCE_MODEL && !model.starts_with(RECORDED_PREFIX);
        let data_set = DataSet::deserialize(&provenance["data_set"]);
        Self {
            model: model.to_owned(),
            method: (!only_judges).then(|| provenance["method"].as_str().unwrap_or_default().to_owned()),
            benchmark: data_set.as_ref().map(benchmark_name).unwrap_or_default(),
        }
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

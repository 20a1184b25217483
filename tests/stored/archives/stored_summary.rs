//! Compares a summary that the release wrote with the one that is written again from its store, in any wording.

use std::fs;
use std::path::{Path, PathBuf};

use roundhouse_tests::json;
use serde_json::Value;

use super::assert_same_summary;
use super::stopped_runs::caveat_kinds;
use super::unpacked::UnpackedArchive;

/// The keys whose values are sentences for the reader, at any depth of a summary.
const WORDED_KEYS: [&str; 4] = ["caveats", "failure_message", "notes", "remarks"];

/// Deletes the summary of a finished run. `report` must write it again without a call.
pub(super) fn report_again(archive: &UnpackedArchive, run_dir: &Path) {
    StoredSummary::take(run_dir).assert_is_reported(archive);
}

/// The contents of a `summary.json` that the release wrote.
pub(super) struct StoredSummary {
    file: PathBuf,
    contents: Value,
}

impl StoredSummary {
    /// Reads a run's summary, and deletes its file.
    pub(super) fn take(run_dir: &Path) -> Self {
        let file = run_dir.join("summary.json");
        let contents = json(&file);

        fs::remove_file(&file).unwrap();
        Self { file, contents }
    }

    /// Leaves a key of the object `summary` out of the comparison.
    pub(super) fn ignore(&mut self, key: &str) {
        let fields = self.contents["summary"].as_object_mut().unwrap();
        fields.remove(key);
    }

    /// Asserts that `report` writes the file again without a call.
    pub(super) fn assert_is_reported(&self, archive: &UnpackedArchive) {
        let run_dir = self.file.parent().unwrap();
        let in_archive = run_dir.strip_prefix(archive.place.path()).unwrap();
        let command = format!("report {}", in_archive.display());

        let calls = archive.calls_during(|| _ = archive.coordinator(&command));

        assert!(calls.is_empty(), "{calls:?}");
        self.assert_is_kept();
    }

    pub(super) fn is_written_again(&self) -> bool {
        self.file.exists()
    }

    /// Asserts that the file has all stored values and kinds of caveats. A later release may add others.
    pub(super) fn assert_is_kept(&self) {
        let now = json(&self.file);
        let mut figures = self.contents.clone();
        remove_wording(&mut figures);
        assert_same_summary(&figures, &now);

        let (stored, now) = (&self.contents["summary"], &now["summary"]);
        if stored["caveats"].is_array() {
            for kind in caveat_kinds(stored) {
                assert!(
                    caveat_kinds(now).contains(&kind),
                    "no `{kind}` in {}",
                    self.file.display()
                );
            }
        }
    }
}

fn remove_wording(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|key, _| !WORDED_KEYS.contains(&key.as_str()));
            fields.values_mut().for_each(remove_wording);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_wording),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

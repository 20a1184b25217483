//! The calls that a command has paid for.

use std::fs;
use std::path::Path;

use roundhouse_tests::{TestDir, entries, json};
use serde_json::Value;

/// The answered calls of each side. Checks of the model and refused requests are counted apart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Bill {
    pub(super) method: usize,
    pub(super) baseline: usize,
}

impl Bill {
    /// Adds up the ledgers of all experiments that were run or coordinated in `place`.
    pub(super) fn from_ledgers(place: &TestDir) -> Self {
        let outputs = place.path().join("baseline_outputs");
        let mut bill = Self::default();
        for experiment in entries(&outputs) {
            let dir = outputs.join(experiment);
            for run in entries(&dir) {
                let run_dir = dir.join(run);
                let calls = paid_calls(&run_dir.join("ledger.jsonl"));
                if calls > 0 && is_baseline(&run_dir) {
                    bill.baseline += calls;
                } else {
                    bill.method += calls;
                }
            }
        }
        bill
    }

    pub(super) fn since(self, earlier: Self) -> Self {
        Self {
            method: self.method - earlier.method,
            baseline: self.baseline - earlier.baseline,
        }
    }

    pub(super) fn total(self) -> usize {
        self.method + self.baseline
    }
}

fn is_baseline(run_dir: &Path) -> bool {
    let summary = run_dir.join("summary.json");
    summary.exists() && json(&summary)["summary"]["provenance"]["method"] == "direct"
}

fn paid_calls(ledger: &Path) -> usize {
    let text = fs::read_to_string(ledger).unwrap_or_default();
    let calls = text
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap());

    calls.filter(|call| call["paid_by"].is_null()).count()
}

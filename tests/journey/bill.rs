//! The calls that a command has paid for.

use std::fs;
use std::path::Path;

use roundhouse_tests::entries;
use serde_json::Value;

/// The answered calls of each side. Checks of the model and refused requests are counted apart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Bill {
    pub(super) method: usize,
    pub(super) baseline: usize,
}

impl Bill {
    /// Adds up the ledgers of all experiments in `outputs`.
    pub(super) fn from_ledgers(outputs: &Path) -> Self {
        let mut bill = Self::default();
        for experiment in entries(outputs) {
            let dir = outputs.join(experiment);
            for run in entries(&dir) {
                let calls = paid_calls(&dir.join(&run).join("ledger.jsonl"));
                if run.contains("_direct_") {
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

fn paid_calls(ledger: &Path) -> usize {
    let text = fs::read_to_string(ledger).unwrap_or_default();
    let calls = text
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap());

    calls.filter(|call| call["paid_by"].is_null()).count()
}

//! The results of a run, its report, and the tokens that the model server counted.

use std::path::Path;

use roundhouse_tests::model_server::Tokens;
use roundhouse_tests::run_outcome::{RunOutcome, assert_calls_are_unique, run_outcome};
use roundhouse_tests::{json, mask};
use serde_json::Value;

use crate::chaos::faults::Fault;

/// The outcome of a completed run.
pub(crate) struct ChaosOutcome {
    run_outcome: Vec<RunOutcome>,
    /// The content of REPORT.txt, excluding timings, process counts and the number of lost calls.
    report: String,
    usage: Value,
    served: Tokens,
}

impl ChaosOutcome {
    /// Reads a run directory.
    pub(crate) fn read(run_dir: &Path, served: Tokens) -> Self {
        assert_calls_are_unique(run_dir);
        let report = std::fs::read_to_string(run_dir.join("REPORT.txt")).unwrap();
        let report = mask::run(&report);
        let is_fixed = |line: &&str| {
            !["进程数", "CPU 核心数", "未计入的调用", "中断的回答", "丢失"]
                .iter()
                .any(|word| line.contains(word))
        };
        let report = report.lines().filter(is_fixed).collect::<Vec<_>>().join("\n");
        let summary = json(&run_dir.join("summary.json"));
        Self {
            run_outcome: run_outcome(run_dir),
            report,
            usage: summary["summary"]["token_usage"].clone(),
            served,
        }
    }

    /// Asserts that the outcome with faults matches the expected one in every respect that faults must not affect.
    pub(crate) fn assert_same(expected: &Self, found: &Self, faults: &[Fault]) {
        for (expected, found) in expected.run_outcome.iter().zip(&found.run_outcome) {
            assert_eq!(found, expected, "{faults:#?}");
        }
        assert_eq!(found.run_outcome.len(), expected.run_outcome.len(), "{faults:#?}");
        assert_eq!(found.report, expected.report, "{faults:#?}");
        let number = |value: &Value| value.as_u64().unwrap_or(0);
        for kind in ["total", "input", "cached_input", "output", "reasoning", "calls"] {
            assert_eq!(found.usage[kind], expected.usage[kind], "{kind}: {faults:#?}");
        }
        // The run must report every call that the server answered, whether as a regular, lost or unaccounted call.
        let lost = &found.usage["lost"];
        let unaccounted = number(&found.usage["calls_unaccounted"]);
        let known = number(&found.usage["calls"]) + number(&lost["calls"]);
        assert!(
            known <= found.served.answers && found.served.answers <= known + unaccounted,
            "served {:?}, reported {}: {faults:#?}",
            found.served,
            found.usage
        );
        let input = number(&found.usage["input"]) + number(&lost["input"]);
        assert!(input <= found.served.input, "{faults:#?}");
        if unaccounted == 0 {
            assert_eq!(input, found.served.input, "{faults:#?}");
        }
    }
}

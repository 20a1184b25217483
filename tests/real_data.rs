//! Tests that use real problems with published verdicts. `ROUNDHOUSE_SHARED` specifies where the data is.

use std::collections::BTreeSet;
use std::fs;

use roundhouse_tests::sweep::sample_or_whole;
use roundhouse_tests::{TestDir, json, shared};
use serde_json::Value;

mod human_eval;
mod published;

#[test]
fn published_verdicts_are_reproduced() {
    let Some(shared) = shared() else {
        return;
    };
    let problems = shared.join("data/code_contests/test.parquet");
    let limit = sample_or_whole("4", "16");
    let place = TestDir::new();
    let ran = place.coordinator(&[
        "dataset",
        "verify",
        "--problems",
        problems.to_str().unwrap(),
        "--limit",
        limit,
        "--json",
    ]);
    assert_eq!(ran.code, Some(0), "{}\n{}", ran.stdout, ran.stderr);
    let verified: serde_json::Value = serde_json::from_str(&ran.stdout).unwrap();
    assert_eq!(verified["problems"].to_string(), limit);
    assert_eq!(verified["correct"]["total"], verified["correct"]["accepted"]);
    assert_eq!(verified["incorrect"]["total"], verified["incorrect"]["rejected"]);
    assert_eq!(verified["programs"].as_array().unwrap().len() as u64, {
        verified["correct"]["total"].as_u64().unwrap() + verified["incorrect"]["total"].as_u64().unwrap()
    });
}

/// Iterates over JSON Lines text, yielding each line with its parsed value.
fn rows(text: &str) -> impl Iterator<Item = (&str, Value)> {
    text.lines()
        .map(|line| (line, serde_json::from_str(line).unwrap()))
}

mod sweeps {
    use super::*;

    #[test]
    fn only_problems_with_accepted_solution_pass() {
        let Some(shared) = shared() else {
            return;
        };
        let problems = shared.join("data/code_contests/test.parquet");
        let (place, n) = (TestDir::new(), sample_or_whole(4, 16));
        let ran = place.coordinator(&[
            "run",
            "--problems",
            problems.to_str().unwrap(),
            "--model",
            "reference",
            "--workers",
            "4",
            "--limit",
            &n.to_string(),
        ]);
        assert_eq!(ran.code, Some(0), "{}", ran.stderr);
        let summary = json(&place.run_dir().join("summary.json"));
        let passed: Vec<u64> = summary["results"]
            .as_array()
            .unwrap()
            .iter()
            .filter(|result| result["passed"] == true)
            .map(|result| result["position"].as_u64().unwrap())
            .collect();
        let mut expected = vec![1, 3, 4, 6, 8, 10, 12, 14, 16];
        expected.retain(|position| *position <= n);
        assert_eq!(passed, expected);
        assert_eq!(summary["summary"]["total"], n);
        assert_eq!(summary["summary"]["errors"], 0);
    }

    #[test]
    fn rejected_reference_solutions_have_known_reason() {
        let Some(shared) = shared() else {
            return;
        };
        let read = |name: &str| fs::read_to_string(shared.join("data/code_contests").join(name)).unwrap();
        let verdicts = read("train_human_verdicts.jsonl");
        // Skip programs that time out, since they are slow to judge and add no information.
        let refused: BTreeSet<String> = rows(&verdicts)
            .filter(|(_, verdict)| verdict["reference_verdicts"]["deepmind"] == false)
            .filter(|(_, verdict)| verdict["first_fail"][1] != "TLE")
            .map(|(_, verdict)| verdict["problem_id"].as_str().unwrap().to_owned())
            .collect();
        let problems = read("train_human.jsonl");
        let problems: String = rows(&problems)
            .filter(|(_, row)| refused.contains(row["name"].as_str().unwrap()))
            .map(|(line, _)| format!("{line}\n"))
            .collect();
        let place = TestDir::new();
        fs::write(place.path().join("refused.jsonl"), problems).unwrap();
        let ran = place.coordinator(&[
            "dataset",
            "verify",
            "--problems",
            "refused.jsonl",
            "--write-quarantine",
            "q.json",
        ]);
        assert_eq!(ran.code, Some(3), "{}\n{}", ran.stdout, ran.stderr);
        let quarantine = json(&place.path().join("q.json"));
        let quarantined = quarantine["problems"].as_array().unwrap();
        // One program fails unless stdin is a file of known length. Our sandbox provides such a file, so that program
        // passes.
        assert!(
            quarantined.len() + 1 >= refused.len(),
            "{} of {}",
            quarantined.len(),
            refused.len()
        );
        let unknown = quarantined.iter().filter(|problem| problem["kind"] == "unknown");
        assert_eq!(unknown.count(), 0, "{}", ran.stderr);
    }
}

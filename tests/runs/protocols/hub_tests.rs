//! Tests of the repairs to the hub's HumanEval+ and MBPP+. The rows are invented, apart from the faulty lines.

use super::*;

/// Judges `programs` on one row, and returns which of them pass.
fn passes(benchmark: &str, row: &Value, programs: &[&str]) -> Vec<Value> {
    let place = TestDir::new();
    write(&place, "p.jsonl", &row.to_string());
    let samples: String = programs
        .iter()
        .map(|program| json!({"task_id": row["task_id"], "solution": program}).to_string() + "\n")
        .collect();
    write(&place, "s.jsonl", &samples);

    let command = format!("evaluate --benchmark {benchmark} --problems p.jsonl --samples s.jsonl");
    run_coordinator(&place, 0, &command);
    let document = json(&place.path().join("baseline_results.json"));
    let results = document["results"].as_array().unwrap();
    results.iter().map(|result| result["passed"].clone()).collect()
}

#[test]
fn only_a_root_passes_the_test_of_find_zero() {
    let test = "def _poly(xs, x):\n    return xs[0] + xs[1] * x\n\ndef check(candidate):\n    \
                for inp in [[[4, 2]], [[3, 1]]]:\n        assert _poly(*candidate(*inp), inp) <= 0.0001\n";
    let row = json!({
        "task_id": "HumanEval/32", "prompt": "def find_zero(xs):\n", "entry_point": "find_zero", "test": test,
    });

    let right = "def find_zero(xs): return -xs[0] / xs[1]";
    let negative_value = "def find_zero(xs): return -100.0";
    let changed_input = "def find_zero(xs):\n    xs[0] = 0\n    return 0.0";
    assert_eq!(
        passes("humaneval+:hub", &row, &[right, negative_value, changed_input]),
        [true, false, false]
    );
}

#[test]
fn added_test_of_a_match_asserts_its_comparison() {
    let test = "def assertion(out, exp, atol):\n    if type(out) is bool:\n        exact_match = out is exp\n    \
                else:\n        exact_match = exp == (out is not None)\n\n\
                assertion(has_a('ba'), True, 0)\nassertion(has_a('b'), False, 0)\n";
    let row = json!({
        "task_id": 737, "prompt": "Find an a.", "code": "def has_a(text): return 'a' in text",
        "test_list": ["assert has_a('a')"], "test": test,
    });

    let as_bool = "def has_a(text): return 'a' in text";
    let as_match = "import re\ndef has_a(text): return re.search('a', text)";
    let wrong_bool = "def has_a(text): return text == 'a'";
    let wrong_match = "import re\ndef has_a(text): return re.match('a', text)";
    assert_eq!(
        passes("mbpp+:hub", &row, &[as_bool, as_match, wrong_bool, wrong_match]),
        [true, true, false, false]
    );
}

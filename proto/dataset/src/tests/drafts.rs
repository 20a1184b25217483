//! Tests of the key `extends`, and of the drafts that use it.

use std::fs;

use roundhouse_proto::Language;
use roundhouse_proto::run::benchmark::TestsRemedy;
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use crate::draft::BenchmarkDraft;
use crate::{Benchmark, LoadedDataset, UnpackedProblem};

fn file_with(row: &Value) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    fs::write(&file, format!("{row}\n")).unwrap();
    file
}

fn read(file: &NamedTempFile, benchmark: &Benchmark) -> (LoadedDataset, UnpackedProblem) {
    let loaded = crate::load(&[file.path().to_owned()], Some(benchmark)).unwrap();
    let first = loaded.unpack(&loaded.problems, Language::all()).next();
    (loaded, first.unwrap().unwrap())
}

fn drafted(file: &NamedTempFile, named: Option<&Benchmark>) -> Benchmark {
    let mut draft = BenchmarkDraft::from_file(file.path(), "rows.jsonl", named).unwrap();
    Benchmark::from_text(draft.candidates.remove(0)).unwrap()
}

#[test]
fn every_built_in_benchmark_can_be_extended() {
    for built_in in Benchmark::built_in() {
        let extension = Benchmark::from_text(format!("extends = '{}'", built_in.name)).unwrap();
        assert_eq!(extension.protocol(None), built_in.protocol(None));
        assert_eq!(extension.layouts().len(), built_in.layouts().len());
    }
}

#[test]
fn own_keys_replace_those_of_every_layout() {
    let text = "extends = 'multipl-e'\njudging.time_limit = '2s'\ntests = [{ code = 'more' }]";
    for layout in Benchmark::from_text(text.to_owned()).unwrap().layouts() {
        assert_eq!(
            (layout.limits.cpu_ms, layout.limits.memory_bytes),
            (2_000, 4 << 30)
        );
        assert_eq!(layout.mapping.tests.len(), 2);
    }
}

#[test]
fn mistakes_in_an_extension_are_located() {
    for (text, expected) in [
        (
            "extends = 'none'",
            "line 1, key `extends`: expected the name of a built-in",
        ),
        (
            "extends = 'mbpp'\njudging.time_limit = 'x'",
            "line 2, key `judging.time_limit`",
        ),
    ] {
        let error = Benchmark::from_text(text.to_owned()).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn draft_gives_the_problem_of_the_built_in_benchmark() {
    let examples = ["assert f(5) == 5"];
    let tests = "const assert = require('assert');\nassert.equal(f(1), 1);";
    let mbpp = json!({
        "task_id": 1, "text": "Write f.", "code": "def f(x): return x", "sample_io": examples,
        "test_list": ["assert f(1) is f(1)", "assert f(2) == 2"],
    });
    let multipl_e = json!({
        "name": "a", "language": "js", "prompt": "function f(x){\n", "stop_tokens": ["\n//"], "tests": tests, "test": tests,
    });
    let apps = json!({
        "problem_id": 1, "question": "Echo.", "input_output": {"inputs": ["1"], "outputs": ["1"]},
        "sample_io": [{"input": "2", "output": "2"}],
    });
    let pack = json!({
        "task_id": "Python/0", "prompt": "def f(x):\n", "declaration": "def f(x):\n", "entry_point": "f",
        "canonical_solution": "    return x", "buggy_solution": "    return 0", "instruction": "Write f.",
        "test": "assert f(1) == 1", "example_test": "assert f(5) == 5",
    });

    for (name, row, unscored_count) in [
        ("humanevalpack", pack, 1),
        ("mbpp", mbpp, 1),
        ("multipl-e", multipl_e, 0),
        ("apps", apps, 0),
    ] {
        let file = file_with(&row);
        let built_in = Benchmark::named(name).unwrap();
        let draft = drafted(&file, None);
        let (expected_set, expected) = read(&file, built_in);
        let (found_set, found) = read(&file, draft.for_variant("all").unwrap());

        assert_eq!(found.problem, expected.problem);
        assert_eq!(found.base_fields, expected.base_fields);
        assert_eq!(found.unscored_tests.len(), unscored_count);
        assert_eq!(found_set.info.layout.limits, expected_set.info.layout.limits);
        assert_eq!(draft.protocol(Some("all")), built_in.protocol(None));
    }
}

#[test]
fn advice_and_draft_keep_the_chosen_variant() {
    let file = file_with(&json!({
        "id": "a", "code": "def f(x):\n    return x", "input": "1", "output": "1", "more_tests": ["assert f(2) == 2"],
    }));
    let built_in = Benchmark::named("cruxeval")
        .unwrap()
        .for_variant("input-cot")
        .unwrap();
    let (loaded, expected) = read(&file, built_in);
    let remedy = &loaded.unused_tests[0].remedy;
    assert!(
        matches!(remedy, TestsRemedy::Draft(command) if command.ends_with("--benchmark cruxeval:input-cot")),
        "{remedy:?}"
    );

    let draft = drafted(&file, Some(built_in));
    let (_, found) = read(&file, draft.for_variant("input-cot").unwrap());
    assert_eq!(found.problem, expected.problem);
    assert_eq!(
        draft.protocol(Some("input-cot")),
        built_in.protocol(Some("input-cot"))
    );
}

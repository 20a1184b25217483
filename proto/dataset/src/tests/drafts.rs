//! Tests of the key `extends`, and of the drafts that use it.

use std::fs;

use roundhouse_proto::run::benchmark::TestsRemedy;
use roundhouse_proto::{Comparator, Language, Tier};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use crate::draft::BenchmarkDraft;
use crate::judging::JudgingChoices;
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

fn extension(name: &str, keys: &str) -> Benchmark {
    Benchmark::from_text(format!("extends = '{name}'\n{keys}")).unwrap()
}

#[test]
fn own_judging_beats_every_inherited_protocol() {
    for built_in in Benchmark::built_in() {
        for (variant, _) in built_in.variants.iter() {
            let keys = format!(
                "judging = {{ time_limit = '200ms', comparator = 'exact' }}\nvariants.'{variant}'.files = ['p']"
            );
            let own = extension(&built_in.name, &keys);

            let choices = JudgingChoices::usual(Language::Python3).under(own.protocol(Some(variant)));
            for layout in own.layouts() {
                let settings = choices.settings(layout);
                let found = (settings.limits.cpu_ms, settings.comparator);
                assert_eq!(found, (200, Comparator::Exact), "{}:{variant}", built_in.name);
            }
        }
    }
}

#[test]
fn protocol_keeps_the_keys_that_judging_lacks() {
    let inherited = Benchmark::named("apps").unwrap().protocol(None).unwrap();
    let own = extension("apps", "judging.time_limit = '1s'");
    assert_eq!(own.protocol(None).unwrap().comparator, inherited.comparator);

    let both = extension("apps", "judging.time_limit = '1s'\nprotocol.time_limit = '4s'");
    assert_eq!(both.protocol(None), Some(inherited));
}

#[test]
fn limit_of_own_layout_leaves_the_main_one() {
    let keys = "[layouts.own]\nrecognize.when = 'true'\nfields = { id = 'id', statement = 'task' }\n\
                tests = [{ field = 'cases' }]\njudging.time_limit = '1s'";
    let own = extension("humaneval", keys);

    let choices = JudgingChoices::usual(Language::Python3).under(own.protocol(None));
    let limits = own
        .layouts()
        .iter()
        .map(|layout| choices.settings(layout).limits.cpu_ms);
    assert_eq!(limits.collect::<Vec<_>>(), [3_000, 1_000]);
}

#[test]
fn own_protocol_beats_an_inherited_variant() {
    let own = extension(
        "cruxeval",
        "protocol.base_max_tokens = 7\nvariants.input-cot.files = ['p']",
    );
    let protocol = own.protocol(Some("input-cot")).unwrap();
    assert_eq!(
        (protocol.base_max_tokens, protocol.chat_max_tokens),
        (Some(7), Some(1_000))
    );
}

#[test]
fn rewards_keep_their_harness_beside_an_own_one() {
    let directory = tempfile::tempdir().unwrap();
    let manifest = "extends = 'cruxeval'\njudging.harness = 'own.py'";
    fs::write(directory.path().join("benchmark.toml"), manifest).unwrap();
    fs::write(directory.path().join("own.py"), "import math\n").unwrap();
    let for_rewards = |benchmark: &Benchmark| {
        let (_, form) = &benchmark.layouts()[0].forms[0];
        (form.harness.clone(), form.is_forgeable)
    };

    let own = Benchmark::read(directory.path()).unwrap();

    assert_eq!(
        for_rewards(&own),
        for_rewards(Benchmark::named("cruxeval").unwrap())
    );
}

#[test]
fn own_limit_field_beats_one_in_another_unit() {
    let own = extension(
        "apps",
        "fields = { time_limit_ms = 'ms', memory_limit_words = 'memory' }",
    );
    let fields = &own.layouts()[0].mapping.fields;
    assert_eq!((&fields.time_limit, &fields.memory_limit_bytes), (&None, &None));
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
fn draft_tests_the_function_and_not_its_helper() {
    let prompt = "def grow(x):\n    return x + 4\n\n\ndef shrink(x):\n    \"\"\"Undo grow.\"\"\"\n";
    for test in [
        "def check(shrink):\n    grown = grow(1)\n    assert shrink(grown) == 1\n\ncheck(shrink)\n",
        "def check(candidate):\n    grown = grow(1)\n    assert candidate(grown) == 1\n\ncheck(shrink)\n",
        "grown = grow(1)\nassert shrink(grown) == 1\n",
    ] {
        for solution in [json!("    return x - 4\n"), Value::Null] {
            let file = file_with(&json!({"name": "a", "prompt": prompt, "solution": solution, "test": test}));
            let (_, found) = read(&file, &drafted(&file, None));
            assert_eq!(
                found.problem.task.entry_point(),
                Some("shrink"),
                "{test} {solution}"
            );
        }
    }
}

#[test]
fn indented_problems_are_read_and_drafted() {
    let tests = json!({"input": ["1 2\n"], "output": ["3\n"]});
    let known =
        |name| json!({"name": name, "description": "Add.", "public_tests": tests, "private_tests": tests});
    let unknown = json!({"slug": "a", "task": "Write f.", "function": "f", "test": "assert f(1) == 1"});

    for rows in [vec![known("a")], vec![known("a"), known("b")], vec![unknown]] {
        let indented: Vec<String> = rows.iter().map(|row| format!("{row:#}")).collect();
        let file = NamedTempFile::new().unwrap();
        fs::write(&file, indented.join("\n")).unwrap();

        let (loaded, first) = read(&file, &drafted(&file, None));
        let on_one_line = file_with(&rows[0]);
        let (_, expected) = read(&on_one_line, &drafted(&on_one_line, None));
        assert_eq!(first.problem, expected.problem);
        assert_eq!(loaded.problems.len(), rows.len());
        assert!(
            loaded
                .unpack(loaded.problems.last(), &[])
                .all(|last| last.is_ok())
        );
    }
}

#[test]
fn indented_object_without_a_problem_is_named() {
    let file = NamedTempFile::new().unwrap();
    fs::write(&file, "{\n  \"results\": 1\n}").unwrap();

    for benchmark in [None, Benchmark::named("apps")] {
        let error = crate::load(&[file.path().to_owned()], benchmark).unwrap_err();
        assert!(error.to_string().contains("one JSON object"), "{error}");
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

fn statement_of(row: &Value) -> String {
    let file = file_with(row);
    let (_, found) = read(&file, &drafted(&file, None));
    found.problem.statement
}

#[test]
fn draft_joins_the_sections_of_a_statement() {
    let tests = json!([{"input": "2\n", "output": "4\n"}]);
    let with_objects = json!({
        "description": "Double.", "note": "Twice two.", "input_format": "One number.", "output_format": "Its double.",
        "interaction_format": null, "constraints": ["n > 0", "n < 9"], "examples": tests, "official_tests": tests,
    });
    let with_lists = json!({
        "description": "Double.\n", "inputSpec": "One number.", "outputSpec": "Its double.", "constraints": "n > 0\nn < 9",
        "notes": "Twice two.", "sample_inputs": ["2"], "sample_outputs": ["4"],
    });
    let recognised = json!({
        "name": "a", "description": "Double.", "input_format": "One number.", "output_format": "Its double.",
        "constraints": "n > 0\nn < 9", "note": "Twice two.", "examples": tests, "private_tests": tests,
    });

    for row in [with_objects, with_lists, recognised] {
        assert_eq!(
            statement_of(&row),
            "Double.\n\nInput:\nOne number.\n\nOutput:\nIts double.\n\nConstraints:\nn > 0\nn < 9\n\n\
             Example input:\n2\nExample output:\n4\n\nNotes:\nTwice two.\n",
            "{row}"
        );
    }
}

#[test]
fn draft_repeats_no_section_and_adds_none_to_code() {
    let whole = json!({"task": "Read n. Double it.", "input_format": "Read n.", "input": "2", "output": "4"});
    assert_eq!(statement_of(&whole), "Read n. Double it.");

    let code = json!({"stub": "def f(n):\n", "solution": "    return n", "constraints": "n > 0", "check": "assert f(1)"});
    assert_eq!(statement_of(&code), "def f(n):\n");
    let draft = BenchmarkDraft::from_file(file_with(&code).path(), "rows.jsonl", None).unwrap();
    assert!(draft.candidates[0].contains("does not get them: `constraints`"));
}

#[test]
fn draft_shows_the_examples_that_the_statement_lacks() {
    let shown = json!([{"input": "12 18", "expected_output": "GCD=6", "explanation": "6 divides both."}]);
    let hidden = json!([{"input": "4 6", "expected_output": "GCD=2"}]);
    let row = |task: &str| json!({"task": task, "visibleTestcases": shown, "hiddenTestcases": hidden});

    assert_eq!(
        statement_of(&row("Find the GCD.")),
        "Find the GCD.\n\nExample input:\n12 18\nExample output:\nGCD=6\nExplanation:\n6 divides both.\n"
    );
    assert_eq!(
        statement_of(&row("For 12  18, print GCD=6.")),
        "For 12  18, print GCD=6."
    );
}

#[test]
fn draft_shows_no_test_that_is_marked_as_hidden() {
    let examples = json!([{"input": "1", "output": "2"}, {"input": "5", "output": "10", "isHidden": true}]);
    let file = file_with(&json!({"task": "Double.", "examples": examples}));

    let (_, found) = read(&file, &drafted(&file, None));

    assert_eq!(found.problem.statement, "Double.");
    assert!(
        found
            .problem
            .tests
            .cases
            .iter()
            .all(|case| case.tier == Tier::Private)
    );
}

#[test]
fn sentences_in_input_and_output_are_formats() {
    let mut row = json!({"task": "Double.", "input": "A number n.", "output": "Print 2n."});
    let draft = BenchmarkDraft::from_file(file_with(&row).path(), "rows.jsonl", None).unwrap();
    assert_eq!(draft.missing, ["the tests"]);

    row["tests"] = json!([{"input": "1", "output": "2"}]);
    assert_eq!(
        statement_of(&row),
        "Double.\n\nInput:\nA number n.\n\nOutput:\nPrint 2n.\n"
    );
}

#[test]
fn draft_takes_all_pairs_programs_and_limits() {
    let file = file_with(&json!({
        "task": "Double.", "sample_inputs": ["1"], "sample_outputs": ["2"], "hiddenInputs": ["2", "3"],
        "hiddenExpectedOutputs": ["4", "6"], "input_types": ["int"], "output_types": ["int"],
        "solution": "print(1)", "solutions": ["print(2)"], "incorrect_solutions": ["print(3)"],
        "time_limit": "2 seconds", "memory_limit_mb": 1,
    }));

    let (loaded, found) = read(&file, &drafted(&file, None));

    let problem = found.problem;
    let tiers: Vec<Tier> = problem.tests.cases.iter().map(|case| case.tier).collect();
    assert_eq!(tiers, [Tier::Public, Tier::Private, Tier::Private]);
    assert_eq!(
        (problem.solutions.len(), problem.incorrect_solutions.len()),
        (2, 1)
    );
    assert_eq!(
        (problem.time_limit_ms, problem.memory_limit_bytes),
        (Some(2_000), Some(1 << 20))
    );
    assert_eq!(loaded.unused_tests, []);
}

#[test]
fn guessed_layout_warns_of_unread_sections_and_pairs() {
    let file = file_with(&json!({
        "name": "a", "description": "Double.", "input_spec": "One number.", "sample_inputs": ["1"], "sample_outputs": ["2"],
        "private_tests": [{"input": "2", "output": "4"}],
    }));

    let loaded = crate::load(&[file.path().to_owned()], None).unwrap();

    assert!(loaded.doubts[0].to_string().contains("statement in `input_spec`"));
    let unused: Vec<&str> = loaded
        .unused_tests
        .iter()
        .map(|tests| tests.field.as_str())
        .collect();
    assert_eq!(unused, ["sample_inputs"]);
}

#[test]
fn refusal_extracts_problems_inside_an_object() {
    let row =
        json!({"name": "a", "description": "Double.", "private_tests": [{"input": "2", "output": "4"}]});
    let wrapped = json!({"version": 1, "problems": [row]});

    for text in [format!("{wrapped}"), format!("{wrapped:#}")] {
        let file = NamedTempFile::new().unwrap();
        fs::write(&file, text).unwrap();

        for benchmark in [None, Benchmark::named("code_contests")] {
            let error = crate::load(&[file.path().to_owned()], benchmark).unwrap_err();
            assert!(error.hint().unwrap().contains("`jq -c '.problems[]' "), "{error}");

            let error = BenchmarkDraft::from_file(file.path(), "rows.jsonl", benchmark).unwrap_err();
            assert!(error.to_string().ends_with("under the key `problems`"), "{error}");
        }
    }
}

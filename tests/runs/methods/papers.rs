//! Tests with files and methods in the forms that papers publish.

use roundhouse_tests::assert_has;

use super::*;

const ABSOLUTE: &str = "def size(x): return abs(x)";
const IDENTITY: &str = "def size(x): return x";
const RETRY: &str = "def solve(problem):\n    answer = problem.ask('task')\n    \
                     return answer if problem.run_tests(answer, TESTS) else problem.ask('again')\n";
const EVALUATE: &str = "evaluate --samples samples.jsonl --lang en";
const ONLY_PUBLIC: &str = "rests only on public tests";

/// Creates a row of HumanEval with further `fields`, a right and a wrong answer, and a method that retries.
fn place_with_fields(fields: &Value) -> TestDir {
    let mut row = json!({
        "task_id": "a", "prompt": "def size(x):\n    \"\"\"The distance from 0.\"\"\"\n", "entry_point": "size",
        "test": "def check(candidate):\n    assert candidate(3) == 3\n",
    });
    let members = row.as_object_mut().unwrap();
    members.extend(fields.as_object().unwrap().clone());
    members.retain(|_, value| !value.is_null());

    let place = place_with_function(0, &RETRY.replace("TESTS", "None"));
    write_rows(&place, "problems.jsonl", &[row]);
    let samples = [ABSOLUTE, IDENTITY].map(|program| json!({"task_id": "a", "solution": program}));
    write_rows(&place, "samples.jsonl", &samples);
    place
}

#[track_caller]
fn typed(place: &TestDir, words: &str) -> ProcessOutput {
    let ran = place.shell(&format!("coordinator {words}"));
    assert_eq!(ran.code, Some(0), "{words}: {}", ran.stderr);
    ran
}

/// Runs the command that a message names.
fn follow_advice(place: &TestDir, message: &str) {
    let command = message
        .split('`')
        .find_map(|part| part.strip_prefix("coordinator "));
    typed(place, command.expect(message));
}

#[test]
fn extended_tests_count_or_are_named() {
    let place =
        place_with_fields(&json!({"test_case_list": ["assert size(0) == 0", "assert size(-4) == 4"]}));
    let warning =
        "`test_case_list` do not count for the score; to use them, choose `--benchmark humaneval-et`";

    let shown = typed(&place, "dataset show problems.jsonl").stderr;
    assert_has(&shown, &format!("warning: the tests in the field {warning}"));
    let plain = typed(&place, &format!("{EVALUATE} --problems problems.jsonl")).stdout;
    assert_has(&plain, "(2/2)");
    assert_has(&plain, warning);
    assert_has(
        &fs::read_to_string(place.run_dir().join("REPORT.txt")).unwrap(),
        warning,
    );
    assert_has(
        &typed(&place, "compare --table baseline_outputs --lang en").stdout,
        warning,
    );

    let extended = typed(
        &place,
        &format!("{EVALUATE} --problems problems.jsonl --benchmark humaneval-et"),
    );
    assert_has(&extended.stdout, "(1/2)");
    assert!(
        !extended.stderr.contains("field") && !extended.stderr.contains("look like"),
        "{}",
        extended.stderr
    );
}

/// Returns 102 assertions, as MBPP-ET has. Only the hidden ones have a negative argument.
fn extended_assertions() -> Vec<String> {
    let arguments = (-99..3_i32).rev();
    arguments
        .map(|x| format!("assert size({x}) == {}", x.abs()))
        .collect()
}

fn place_with_extended_assertions() -> TestDir {
    place_with_fields(&json!({"test": null, "text": "Write size.", "test_list": extended_assertions()}))
}

#[track_caller]
fn assert_nothing_hidden_was_sent(server: &ModelServer) {
    let sent = prompts(server);
    assert!(!sent.is_empty());
    assert!(sent.iter().all(|prompt| !prompt.contains("size(-")), "{sent:?}");
}

#[test]
fn extended_assertions_are_hidden_or_named() {
    let place = place_with_extended_assertions();
    let server = answering(IDENTITY);

    let plain = run_words(&place, &server, "--benchmark mbpp", 0);
    assert_has(&plain.stderr, "choose `--benchmark mbpp-et`");
    assert_has(&plain.stdout, ONLY_PUBLIC);

    assert_has(
        &run_words(&place, &server, "--benchmark mbpp-et", 0).stdout,
        "(0/1)",
    );
    let sent = prompts(&server);
    assert_eq!(sent[1].matches("assert").count(), 3);
    assert!(sent[0].starts_with(sent[1].trim_end()), "{sent:?}");
    assert_has(
        &typed(
            &place,
            &format!("{EVALUATE} --problems problems.jsonl --benchmark mbpp-et"),
        )
        .stdout,
        "(1/2)",
    );
}

#[test]
fn example_script_does_not_count() {
    let place = place_with_fields(&json!({"example_test": "def check(f):\n    assert f(1) == 7\n"}));
    typed(&place, "dataset new mine --problems problems.jsonl");

    let server = answering(ABSOLUTE);
    assert_has(
        &run_function(&place, &server, "--benchmark mine", 0).stdout,
        "(1/1)",
    );
    assert_eq!(prompts(&server), ["task", "again"]);
}

#[test]
fn finished_program_gets_no_import() {
    let head = "def size(x: Optional[int]):\n";
    let first = place_with_fields(&json!({}));
    run_words(
        &first,
        &answering(&format!("{head}    return abs(x)")),
        "--method direct",
        0,
    );

    let place = place_with_fields(&json!({"prompt": head}));
    let again = format!(
        "evaluate --problems problems.jsonl --samples {} --lang en",
        first.run_dir().display()
    );
    assert_has(&typed(&place, &again).stdout, "(0/1)");
    assert_has(
        &typed(&place, &format!("{again} --extraction definitions")).stdout,
        "(1/1)",
    );
}

#[test]
fn only_unread_tests_are_named() {
    let assertions = json!(["assert size(1) == 1"]);
    let draft = json!({"draft": "coordinator dataset new my-benchmark --problems problems.jsonl"});
    let unused = |field, public| json!([{"field": field, "public": public, "remedy": draft}]);

    for (fields, expected) in [
        (json!({"given_tests": assertions}), unused("given_tests", true)),
        (
            json!({"hidden_examples": assertions}),
            unused("hidden_examples", false),
        ),
        (
            json!({"test_case_list": ["# A model wrote this.\nassert size(1) == 1"]}),
            unused("test_case_list", false),
        ),
        (
            json!({"doctests": "transform", "test_count": 3, "more_tests": []}),
            Value::Null,
        ),
        (
            json!({"test": null, "test_list": assertions, "challenge_test_list": assertions}),
            Value::Null,
        ),
    ] {
        let shown = typed(&place_with_fields(&fields), "dataset show problems.jsonl --json").stdout;
        assert_eq!(
            serde_json::from_str::<Value>(&shown).unwrap()["unused_tests"],
            expected
        );
    }
}

#[test]
fn copied_tests_are_neither_named_nor_drafted() {
    let place = TestDir::new();
    let test = "assert f(1) == 1\nassert f(2) == 2\n";
    let lines: Vec<&str> = test.lines().collect();
    let row = |id| json!({"id": id, "task": "Write f.", "test": test, "tests": test, "test_lines": lines});
    let mut rows = [row(0), row(1)];
    write_rows(&place, "rows.jsonl", &rows);

    typed(&place, "dataset new mine --problems rows.jsonl");
    let manifest = fs::read_to_string(place.path().join("mine/benchmark.toml")).unwrap();
    assert_eq!(manifest.matches("[[tests]]").count(), 1, "{manifest}");
    assert_eq!(typed(&place, "dataset show mine").stderr, "");

    rows[1]["tests"] = json!("assert f(3) == 3");
    write_rows(&place, "mine/rows.jsonl", &rows);
    assert_has(&typed(&place, "dataset show mine").stderr, "`tests` do not count");
}

#[test]
fn field_of_a_late_row_is_named_until_it_is_omitted() {
    let place = TestDir::new();
    let row = |id| json!({"id": id, "task": "Write f.", "test": "assert f(1) == 1"});
    let mut rows: Vec<Value> = (0..60).map(row).collect();
    rows[59]["hard_tests"] = json!(["assert f(2) == 2"]);
    write_rows(&place, "rows.jsonl", &rows);

    typed(&place, "dataset new mine --problems rows.jsonl");
    assert_has(
        &typed(&place, "dataset show mine").stderr,
        r#"`{ each = "hard_tests", optional = true }`"#,
    );

    let path = place.path().join("mine/benchmark.toml");
    let manifest = fs::read_to_string(&path).unwrap();
    fs::write(
        path,
        manifest.replace("[fields]", "[fields]\nomitted_tests = ['hard_tests']"),
    )
    .unwrap();
    assert_eq!(typed(&place, "dataset show mine").stderr, "");
}

#[test]
fn faulty_examples_reach_the_method_but_not_the_score() {
    let examples = [
        "assert size(1) == 1",
        "assert size(2) == 5",
        "assert size(2) => 2",
        "size(2) == 2",
    ];
    let place = place_with_fields(&json!({"sample_io": examples}));
    let method = "import json\ndef solve(problem):\n    answer = problem.ask('task')\n    \
                  seen = [[test.code, test.passed] for test in problem.run_tests(answer).tests]\n    \
                  with open('observed.jsonl', 'w') as file: json.dump(seen, file)\n    return answer\n";
    fs::write(place.path().join("mine.py"), method).unwrap();
    follow_advice(&place, &typed(&place, "dataset show problems.jsonl").stderr);

    let server = answering(ABSOLUTE);
    for method in ["mine.py:solve", "self-repair"] {
        let ran = run_words(
            &place,
            &server,
            &format!("--benchmark my-benchmark --method {method}"),
            0,
        );
        assert_has(&ran.stdout, "(1/1)");
    }

    let expected: Vec<_> = examples.iter().zip([true, false, false, true]).collect();
    assert_eq!(observed(&place), [json!(expected)]);
    assert_has(prompts(&server).last().unwrap(), examples[1]);
}

#[test]
fn refused_row_names_the_command_that_reads_it() {
    let place = place_with_fields(&json!({
        "task_id": null, "name": "a", "language": "py", "stop_tokens": [], "canonical_solution": "#include <cmath>",
    }));

    let refused = place.coordinator(&["dataset", "show", "problems.jsonl"]);
    assert_eq!(refused.code, Some(1));
    follow_advice(&place, &refused.stderr);

    assert_has(
        &typed(&place, &format!("{EVALUATE} --benchmark my-benchmark")).stdout,
        "(2/2)",
    );
}

#[test]
fn method_that_ran_all_scoring_tests_is_named() {
    let place = place_with_fields(&json!({"test": null, "test_list": ["assert size(-4) == 4"]}));
    let server = answering(ABSOLUTE);
    let warning = format!("{ONLY_PUBLIC}, and the method ran them");

    let direct = run_words(&place, &server, "--method direct --output-dir out/a", 0).stdout;
    assert!(!direct.contains(ONLY_PUBLIC), "{direct}");
    assert_has(
        &run_function(&place, &server, "--output-dir out/b", 0).stdout,
        &warning,
    );
    assert_has(
        &run_words(&place, &server, "--method self-repair", 0).stdout,
        &warning,
    );

    for (command, expected) in [
        (
            "evaluate --problems problems.jsonl --samples out/b/run_*",
            warning.as_str(),
        ),
        (
            "compare out/a/run_* out/b/run_*",
            &format!("B: The score {warning}"),
        ),
        (
            "compare --table out",
            &format!("mine.py:solve: The score {warning}"),
        ),
        (
            "compare --table out --format latex",
            "{p}judged by public tests alone",
        ),
    ] {
        assert_has(&typed(&place, &format!("{command} --lang en")).stdout, expected);
    }

    fs::write(
        place.path().join("mine.py"),
        RETRY.replace("TESTS", "problem.public_tests"),
    )
    .unwrap();
    assert_has(
        &run_function(&place, &server, "", 0).stdout,
        "ran tests that may repeat them",
    );
}

#[test]
fn missing_hidden_tests_are_named() {
    let tests = |number: &str| json!({"input": [number], "output": [number]});
    let place = TestDir::new();
    write_rows(
        &place,
        "samples.jsonl",
        &[json!({"task_id": "a", "solution": "print(input())"})],
    );

    for (hidden, flags, is_named) in [
        (Value::Null, "", true),
        (tests("1\n"), "", true),
        (tests("2"), "--tests public", true),
        (tests("2"), "", false),
    ] {
        let row =
            json!({"name": "a", "description": "Echo.", "public_tests": tests("1"), "private_tests": hidden});
        write_rows(&place, "problems.jsonl", &[row]);

        let shown = typed(&place, &format!("{EVALUATE} --problems problems.jsonl {flags}")).stdout;
        assert_eq!(shown.contains(ONLY_PUBLIC), is_named, "{shown}");
    }
}

#[test]
fn further_choices_get_a_warning() {
    let place = place_with_fields(&json!({}));
    for (count, is_named) in [(1, false), (3, true)] {
        let ran = run_words(
            &place,
            &answering(ABSOLUTE),
            &format!("--dry-run --model-option n={count}"),
            0,
        );
        assert_eq!(
            ran.stderr.contains(&format!("use `--samples {count}`")),
            is_named,
            "{}",
            ran.stderr
        );
    }
}

/// Returns what the method reported as `passed` in each round of the first sample.
fn reported_results(place: &TestDir) -> Vec<Value> {
    let summary = summary(place);
    let rounds = summary["results"][0]["round_results"].as_array().unwrap();
    rounds.iter().map(|round| round["tester"].clone()).collect()
}

#[test]
fn adapter_outlasts_the_limit_on_rounds() {
    let method = "from reporting import report_round\ndef solve(problem):\n    \
                  for _ in range(52): report_round(problem, 'print(0)', False)\n    \
                  return problem.ask('task')\n";
    let place = place_with_function(1, method);
    let reporting = include_str!("../../../deploy/methods/reporting.py");
    fs::write(place.path().join("reporting.py"), reporting).unwrap();

    run_function(&place, &answering(RIGHT), "--evaluate-rounds --fail-under 100", 0);

    let mut expected = vec![json!(false); 50];
    expected.push(Value::Null);
    assert_eq!(reported_results(&place), expected);
}

mod sweeps {
    use super::*;

    #[test]
    fn recognised_rows_hide_extended_assertions() {
        let place = place_with_extended_assertions();

        for method in ["direct", "self-repair", "self-collaboration --max-rounds 2"] {
            let server = answering(IDENTITY);
            let ran = run_words(&place, &server, &format!("--method {method}"), 0);

            assert_has(&ran.stdout, "(0/1)");
            assert_nothing_hidden_was_sent(&server);
        }
    }

    #[test]
    fn altered_copies_hide_extended_assertions() {
        let sanitized = json!({"test": null, "prompt": "Write size.", "test_imports": ["import math"]});
        let without_entry_point = json!({"test": null, "entry_point": null, "text": "Write size."});
        let with_script = json!({"text": "Write size."});

        for mut fields in [sanitized, without_entry_point, with_script] {
            let mut assertions = extended_assertions();
            if fields.get("test_imports").is_some() {
                assertions.push("assert size(-7) == math.isqrt(49)".to_owned());
            }
            fields["test_list"] = json!(assertions);
            let server = answering(ABSOLUTE);

            let ran = run_words(&place_with_fields(&fields), &server, "--method direct", 0);

            assert_has(&ran.stdout, "(1/1)");
            assert_nothing_hidden_was_sent(&server);
        }
    }

    #[test]
    fn advised_draft_keeps_the_verdicts_and_the_prompt() {
        let place = place_with_fields(&json!({
            "sample_io": ["assert size(1) == 7"], "more_tests": ["assert size(2) == 7"],
        }));
        let server = answering(&format!("{ABSOLUTE}\n\nassert size(-2) == -2"));

        let built_in = run_words(&place, &server, "--benchmark humaneval", 0);
        assert_has(&built_in.stdout, "(1/1)");
        follow_advice(&place, &built_in.stderr);

        let drafted = run_words(&place, &server, "--benchmark my-benchmark --output-dir other", 0);
        assert_has(&drafted.stdout, "(1/1)");
        assert_has(&drafted.stderr, "`more_tests` do not count");
        assert!(!drafted.stderr.contains("sample_io"), "{}", drafted.stderr);
        let requests = server.requests();
        assert_eq!(requests[0].body, requests[1].body);
    }

    #[test]
    fn hidden_test_that_repeats_the_examples_is_named() {
        for (example, is_named) in [("assert size(3) == 3", true), ("assert size(4) == 4", false)] {
            let place = place_with_fields(&json!({"given_tests": [example]}));
            typed(&place, "dataset new mine --problems problems.jsonl");

            let shown = typed(&place, &format!("{EVALUATE} --benchmark mine")).stdout;
            assert_eq!(shown.contains(ONLY_PUBLIC), is_named, "{shown}");
        }
    }

    #[test]
    fn signature_needs_no_import_from_typing() {
        let head = "def size(x: Optional[int]):\n";
        let body = "    return abs(x)\n";
        let place = place_with_fields(&json!({"prompt": head, "canonical_solution": body}));
        let bare = format!("import operator  # has abs\n{head}    return operator.abs(x)\n");

        for (flags, answer) in [
            ("--benchmark humaneval", bare.as_str()),
            ("--method mine.py:solve", &bare),
            ("--api completions", body),
        ] {
            assert_has(&run_words(&place, &answering(answer), flags, 0).stdout, "(1/1)");
        }
        assert_has(
            &typed(&place, "dataset verify problems.jsonl").stdout,
            "1 of 1 correct",
        );
    }

    #[test]
    fn repair_example_reports_rounds_and_roles() {
        let Some(place) = sdk::place_with_sdk("deploy/methods/repair.py") else {
            return;
        };
        let server = ModelServer::in_sequence([WRONG, "I cannot.", RIGHT].map(ScriptedResponse::text));

        run(&place, &server, &["--evaluate-rounds", "--fail-under", "100"], 0);

        assert_eq!(json!(reported_results(&place)), json!([false, false, null]));
        let calls = lines(&place.run_dir().join("ledger.jsonl"));
        let roles: Vec<&Value> = calls.iter().map(|call| &call["speaker"]).collect();
        assert_eq!(roles, ["coder", "repairer", "repairer"]);
    }
}

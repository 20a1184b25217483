//! Tests for rows whose task is to write a function.

use super::*;

pub(super) const HUMAN_EVAL: &str = r#"{"task_id":"HumanEval/0","prompt":"def f(x):\n    \"\"\" Adds one. \"\"\"\n","entry_point":"f","canonical_solution":"    return x + 1\n","test":"\n\nMETADATA = {}\n\n\ndef check(candidate):\n    assert candidate(1) == 2\n\n"}"#;

#[test]
fn human_eval_row_yields_one_hidden_case() {
    let loaded = loaded(HUMAN_EVAL.as_bytes()).unwrap();
    let statement = "def f(x):\n    \"\"\" Adds one. \"\"\"\n";
    let check =
        "\n\nMETADATA = {}\n\n\ndef check(candidate):\n    assert candidate(1) == 2\n\ncheck(candidate)\n";
    assert_eq!(
        loaded.problems,
        vec![Problem {
            solutions: vec![program(0, &format!("{statement}    return x + 1\n"))],
            task: TaskType::function("f").with_separation(TestSeparation::Separate),
            ..problem(1, "HumanEval/0", statement, vec![case(Tier::Private, check, "")])
        }]
    );
    assert_eq!(loaded.warnings, vec![]);
    let layout = &loaded.info.layout;
    assert_eq!((&*layout.title, &*layout.format), ("HumanEval", "humaneval"));
}

#[test]
fn mbpp_tests_are_public_and_include_setup() {
    let rows = concat!(
        r#"{"text":"Write a function to add one.","code":"def help(x):\r\n  return x\r\ndef add_one(x):\r\n  return help(x) + 1","task_id":2,"test_setup_code":"root = 1","test_list":["assert add_one(root) == 2","assert add_one(2) == 3 "],"challenge_test_list":["assert add_one(9) == 10"]}"#,
        "\n",
        r#"{"source_file":"f.ipynb","task_id":3,"prompt":"Write a function to get pi.","code":"def pi():\n  return 3","test_imports":["import math",""],"test_list":["assert math.isclose(pi(), 3)"]}"#,
        "\n",
        r#"{"text":"Nothing.","code":"x","task_id":4,"test_list":[]}"#,
    );
    let loaded = loaded(rows.as_bytes()).unwrap();
    let two = "Write a function to add one. Your code should pass these tests:\n\nassert add_one(root) == 2\n\
               assert add_one(2) == 3\n";
    let three =
        "Write a function to get pi. Your code should pass these tests:\n\nassert math.isclose(pi(), 3)\n";
    let of = |name: &str, source: &str, problem| Problem {
        solutions: vec![program(0, source)],
        task: TaskType::function(name).with_separation(TestSeparation::Separate),
        ..problem
    };
    assert_eq!(
        loaded.problems,
        vec![
            of(
                "add_one",
                "def help(x):\r\n  return x\r\ndef add_one(x):\r\n  return help(x) + 1",
                problem(
                    1,
                    "2",
                    two,
                    vec![
                        case(Tier::Public, "root = 1\nassert add_one(root) == 2\n", ""),
                        case(Tier::Public, "root = 1\nassert add_one(2) == 3\n", ""),
                    ]
                )
            ),
            of(
                "pi",
                "def pi():\n  return 3",
                problem(
                    2,
                    "3",
                    three,
                    vec![case(
                        Tier::Public,
                        "import math\nassert math.isclose(pi(), 3)\n",
                        ""
                    )]
                )
            ),
            of(
                "solution",
                "x",
                problem(
                    3,
                    "4",
                    "Nothing. Your code should pass these tests:\n\n\n",
                    vec![]
                )
            ),
        ]
    );
    let no_tests = RowWarning::NoTests {
        row: 3,
        source_id: "4".to_owned(),
    };
    assert_eq!(loaded.warnings, vec![no_tests]);
    assert_eq!(loaded.info.layout.title, "MBPP");
}

#[test]
fn error_for_invalid_function_row_identifies_the_field() {
    for (row, expected) in [
        (
            r#"{"task_id":"a","prompt":"p","test":"def check(candidate):"}"#,
            "field `entry_point` is missing",
        ),
        (
            r#"{"task_id":"a","prompt":"p","test":"def check(candidate):","entry_point":"f(x)"}"#,
            "field `entry_point`: expected the name of a Python function, found a text",
        ),
        (
            r#"{"task_id":"a","prompt":"p","test":"assert f(1)","entry_point":"f"}"#,
            "field `test`: expected code that defines `check(candidate)` (`humaneval_test.j2`, line 2)",
        ),
        (
            r#"{"task_id":"a","text":"p","test_list":"assert f(1)"}"#,
            "field `test_list`: expected a list of texts (`mbpp_statement.j2`, line 4)",
        ),
        (
            r#"{"task_id":"a","text":"p","test_list":[1]}"#,
            "field `test_list`: expected a list of texts (`mbpp_statement.j2`, line 4)",
        ),
        (
            r#"{"task_id":"a","text":"p","test_list":["assert True"]}"#,
            "field `test_list`: expected a test that calls a function that it does not define itself",
        ),
        (r#"{"task_id":"a","test_list":[]}"#, "field `text` is missing"),
    ] {
        let error = format!("read problems from `FILE`, row 1 (line 1): {expected}");
        assert_eq!(failure(row.as_bytes()), error, "{row}");
    }
}

#[test]
fn mbpp_tests_that_expand_excessively_are_rejected() {
    let row = |tests: usize| {
        let setup = "#".repeat(100_000);
        let tests = vec!["assert f(1)"; tests];
        serde_json::json!({"task_id": 1, "text": "t", "test_setup_code": setup, "test_list": tests})
            .to_string()
    };
    assert_eq!(
        loaded(row(600).as_bytes()).unwrap().problems[0].tests.cases.len(),
        600
    );
    assert_eq!(
        failure(row(700).as_bytes()),
        "read problems from `FILE`, row 1 (line 1): field `test_list`: expected tests of at most 64 MiB together, each with \
         the code before it, found more"
    );
}

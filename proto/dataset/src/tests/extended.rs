//! Tests for HumanEval+ and MBPP+, in both the Hugging Face hub's format and EvalPlus's own format.

use super::*;

pub(super) const EVALPLUS: &str = r#"{"task_id":"HumanEval/2","prompt":"def f(x):\n    \"\"\" Adds one. \"\"\"\n","entry_point":"f","canonical_solution":"    return x + 1\n","test":"def check(candidate): pass","contract":"","base_input":[[1]],"atol":0,"plus_input":[[2],[3]]}"#;
pub(super) const MBPP_PLUS: &str = r#"{"task_id":"2","code":"def f(x):\n  return x + 1","prompt":"Add one.","test_imports":"[]","test_list":"['assert f(1) == 2', \"assert f(2) == 3\"]","test":"import numpy as np\n\nassert f(3) == 4\n"}"#;

fn tiers(problem: &Problem) -> Vec<Tier> {
    problem.tests.cases.iter().map(|case| case.tier).collect()
}

#[test]
fn mbpp_plus_includes_base_and_added_tests() {
    let loaded = loaded(MBPP_PLUS.as_bytes()).unwrap();
    let problem = &loaded.problems[0];
    assert_eq!(loaded.info.layout, layout("mbpp+", 0));
    let numpy = roundhouse_proto::Harness::new("__import__(\"numpy\")\n");
    assert_eq!(
        problem.task,
        TaskType::from_entry_point(Some("f".to_owned()), Some(numpy))
            .with_separation(TestSeparation::Separate)
    );
    assert_eq!(
        problem.tests.cases,
        [
            case(Tier::Public, "assert f(1) == 2\n", ""),
            case(Tier::Public, "assert f(2) == 3\n", ""),
            case(Tier::Generated, "import numpy as np\n\nassert f(3) == 4\n", ""),
        ]
    );
    assert_eq!(
        packages::imported_by_tests(&loaded.problems),
        ["numpy".to_owned()].into()
    );
}

#[test]
fn human_eval_plus_is_recognised_by_its_tests() {
    let test = r"def check(candidate):\n    for i, (inp, exp) in enumerate(zip(inputs, results)):";
    let row = functions::HUMAN_EVAL.replace("def check(candidate):", test);
    assert_eq!(loaded(row.as_bytes()).unwrap().info.layout.title, "HumanEval+");
}

#[test]
fn each_evalplus_input_list_becomes_one_case() {
    let loaded = loaded(EVALPLUS.as_bytes()).unwrap();
    let problem = &loaded.problems[0];
    assert_eq!(loaded.info.layout, layout("humaneval+", 1));
    assert_eq!(tiers(problem), [Tier::Private, Tier::Generated]);
    let solution = "def f(x):\n    \"\"\" Adds one. \"\"\"\n    return x + 1\n";
    assert_eq!(problem.solutions, [program(0, solution)]);
    let code = std::str::from_utf8(&problem.tests.cases[1].input).unwrap();
    assert!(
        code.ends_with("\n_evalplus.check(candidate, \"[[2],[3]]\")\n"),
        "{code}"
    );
    assert!(problem.task.is_separate());
    assert!(code.starts_with("_evalplus = ") && problem.task.harness().unwrap().records());
    assert!(packages::imported_by_tests(&loaded.problems).is_empty());
}

#[test]
fn empty_plus_input_leaves_only_base_tests() {
    for none in ["[]", "{}", "null"] {
        let row = EVALPLUS.replace("[[2],[3]]", none);
        assert_eq!(
            tiers(&loaded(row.as_bytes()).unwrap().problems[0]),
            [Tier::Private]
        );
    }
}

#[test]
fn error_for_invalid_evalplus_row_identifies_the_field() {
    for (from, to, expected) in [
        (
            "[[2],[3]]",
            "[[2],3]",
            "field `plus_input`: expected a list that has a list of arguments for each input (`evalplus_test.j2`, line 7)",
        ),
        (
            "\"atol\":0",
            "\"atol\":NaN",
            "field `atol`: expected a tolerance of at least 0 (`evalplus_test.j2`, line 4)",
        ),
        (
            "\"f\"",
            "\"f()\"",
            "field `entry_point`: expected the name of a Python function, found a text",
        ),
    ] {
        assert_eq!(
            failure(EVALPLUS.replace(from, to).as_bytes()),
            format!("read problems from `FILE`, row 1 (line 1): {expected}")
        );
    }
}

#[test]
fn mbpp_et_is_recognised_except_for_rewards() {
    let assertions: Vec<String> = (0..102).map(|x| format!("\"assert f({x})\"")).collect();
    let row = format!(
        r#"{{"task_id":3,"text":"Write f.","test_setup_code":"","test_list":[{}]}}"#,
        assertions.join(",")
    );
    let file = TempDataFile::new(row.as_bytes());

    let title_for = |purpose| {
        let loaded = crate::load_for(purpose, &[file.path()], None).unwrap();
        loaded.info.layout.title.clone()
    };

    assert_eq!(title_for(crate::RowPurpose::Score), "MBPP-ET");
    assert_eq!(title_for(crate::RowPurpose::Reward), "MBPP");
}

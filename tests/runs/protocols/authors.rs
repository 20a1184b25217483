//! Tests of what the author of a benchmark sees: the draft of `dataset new`, and the findings of `dataset verify`.

use super::*;

const RIGHT: &str = "def twice(n):\n    return 2 * n\n";
const WRONG: &str = "def twice(n):\n    return 0\n";
const CLASS: &str = "import unittest\nclass Twice(unittest.TestCase):\n    def test_two(self):\n        \
                     self.assertEqual(twice(2), 4)\n";
const VERIFY: &str = "dataset verify --benchmark ./own";

/// Creates the benchmark `own` with one problem for each solution and test.
fn benchmark(rows: &[(&str, &str)], judging: &str) -> TestDir {
    let place = TestDir::new();
    let manifest = format!(
        "variants.all.files = ['p.jsonl']\ntests = [{{ code = 'test' }}]\njudging = {{ {judging} }}\n[fields]\nid = 'id'\n\
         statement = 'id'\nfunction = \"{{{{ 'twice' }}}}\"\nsolution = 'right'\nincorrect_solution = 'wrong'\n"
    );
    let rows = rows.iter().zip('a'..).map(|((right, test), id)| {
        format!(
            "{}\n",
            json!({"id": id, "right": right, "wrong": WRONG, "test": test})
        )
    });
    write(&place, "own/benchmark.toml", &manifest);
    write(&place, "own/p.jsonl", &String::from_iter(rows));
    place
}

#[test]
fn equal_causes_share_a_line_and_the_hint_shows_the_program() {
    let test = "assert twice(2) == 4\n";
    let rows = [
        ("def twice(n):\n    return factor * n\n", test),
        (WRONG, test),
        ("def twice(n):\n    return two * n\n", test),
    ];
    let place = benchmark(&rows, "");
    let ran = run_coordinator(&place, 3, VERIFY);
    let expected = "a: program 0 (correct): RE in test 1: NameError: name 'factor' is not defined\n  \
                    and 1 more program like it: c\n\
                    b: program 0 (correct): WA in test 1: expected 4, returned 0\n\
                    3 problems: 0 of 3 correct programs accepted, 3 of 3 incorrect programs rejected\n";
    assert_eq!(ran.stdout, expected);
    let command = ran.stderr.split("`coordinator ").nth(1).unwrap();
    let shown = run_coordinator(&place, 3, command.split('`').next().unwrap()).stdout;
    for part in [
        "   2      return factor * n\n",
        "   1  assert twice(2) == 4\n",
        "File \"main.py\", line 2",
        "1 problem:",
    ] {
        assert_contains(&shown, part);
    }
}

#[test]
fn test_that_does_not_compile_is_the_error_of_the_benchmark() {
    let tests = [
        "assert twice(2) = 4\n",
        "def test_two():\n    assert twice(2) = 4\n",
    ];
    for judging in ["separate = true", "separate = false"] {
        let ran = run_coordinator(
            &benchmark(&tests.map(|test| (RIGHT, test)), judging),
            3,
            &format!("{VERIFY} --json"),
        );
        let report: Value = serde_json::from_str(&ran.stdout).unwrap();
        assert_eq!(report["programs"].as_array().unwrap().len(), 4);
        for program in report["programs"].as_array().unwrap() {
            assert_eq!(program["verdict"], "IE", "{judging}: {program}");
            assert_contains(program["cause"].as_str().unwrap(), "SyntaxError");
        }
    }
}

#[test]
fn classes_of_one_file_behave_as_under_unittest() {
    let test = format!(
        "{CLASS}        open('left', 'w').close()\n\
         class Unused(unittest.TestCase):\n    @classmethod\n    def tearDownClass(cls):\n        raise OSError\n\
         class Use(unittest.TestCase):\n    def test_file(self):\n        open('left').close()\n"
    );
    run_coordinator(&benchmark(&[(RIGHT, &test)], ""), 0, VERIFY);
}

#[test]
fn test_that_did_not_run_is_not_passed() {
    let skipped = CLASS.replace("    def ", "    @unittest.skip('later')\n    def ");
    let misnamed = CLASS.replace("test_two", "check_two");
    let skipping = "import unittest\ndef twice(n):\n    raise unittest.SkipTest\n";
    for judging in ["separate = true", "separate = false"] {
        let place = benchmark(
            &[(RIGHT, &skipped), (RIGHT, &misnamed), (skipping, CLASS)],
            judging,
        );
        let ran = run_coordinator(&place, 3, VERIFY);
        assert_contains(&ran.stdout, "no test of the file ran");
        assert_contains(&ran.stdout, "0 of 3 correct programs accepted");
    }
}

#[test]
fn tests_that_accept_an_empty_program_are_named() {
    let place = benchmark(&[(RIGHT, "for n in []:\n    assert twice(n) == 2 * n\n")], "");
    let ran = run_coordinator(&place, 3, VERIFY);
    assert_contains(&ran.stdout, "a: a program that does nothing: AC\n");
}

#[test]
fn constant_answers_and_broken_later_tests_are_found() {
    let place = benchmark(&[(RIGHT, "assert twice(2) == 4\nassert twice(1 + 1) == 4")], "");
    assert_contains(
        &run_coordinator(&place, 0, VERIFY).stderr,
        "always gives the same answer passes 1 problem",
    );

    write(
        &place,
        "p.jsonl",
        &json!({"tests": ["assert twice(2) == 4", "assert twice(3) == (6"]}).to_string(),
    );
    assert_contains(
        &run_coordinator(&place, 3, "dataset verify p.jsonl").stdout,
        "0: a test cannot run",
    );
    let checked = run_coordinator(&place, 0, "dataset verify p.jsonl --for-training c.json");
    assert_contains(&checked.stdout, "0: refused");
}

#[test]
fn draft_makes_one_call_and_verifying_nothing_fails() {
    let place = TestDir::new();
    write(
        &place,
        "own/rows.jsonl",
        &json!({"question": "Print 2.", "input": "1", "output": "2"}).to_string(),
    );
    run_coordinator(&place, 0, "dataset new own --problems own/rows.jsonl");
    assert_contains(
        &run_coordinator(&place, 4, VERIFY).stderr,
        "error: no program was judged",
    );
    let server = ModelServer::start(|_| ScriptedResponse::text(super::RIGHT));
    run(&place, &server, "--benchmark ./own");
    assert_eq!((server.calls_n(), &summary(&place)["passed"]), (1, &json!(1)));
}

#[test]
fn tagged_answer_keeps_its_indentation_and_cruxeval_its_verdict() {
    let place = TestDir::new();
    let row = json!({"id": "s", "code": "def f(x):\n    return x", "input": "'a==b'", "output": "'a==b'"});
    write(&place, "p.jsonl", &row.to_string());
    let server = ModelServer::start(|_| ScriptedResponse::text("[ANSWER]\n    'a==b'\n[/ANSWER]"));
    run(
        &place,
        &server,
        "--benchmark cruxeval:output --problems p.jsonl --samples 1",
    );
    let program = fs::read_to_string(place.run_dir().join("problem_001/final_solution.py")).unwrap();
    assert_eq!(
        (&*program, &summary(&place)["passed"]),
        ("ANSWER = \"    'a==b'\"\n", &json!(1))
    );
}

mod sweeps {
    use super::*;

    #[test]
    fn unittest_classes_decide_whatever_runs_them() {
        let ends = [
            "",
            "unittest.main()\n",
            "unittest.TextTestRunner().run(unittest.defaultTestLoader.loadTestsFromTestCase(Twice))\n",
            "from solution import twice\n",
            "@unittest.skip('later')\nclass Later(Twice):\n    pass\n",
        ];
        let tests = ends.map(|end| format!("{CLASS}{end}"));
        for judging in ["", "separate = false"] {
            let ran = run_coordinator(
                &benchmark(&tests.each_ref().map(|test| (RIGHT, &**test)), judging),
                0,
                VERIFY,
            );
            assert_contains(
                &ran.stdout,
                "5 of 5 correct programs accepted, 5 of 5 incorrect programs rejected",
            );
            assert_contains(&ran.stderr, "the tests of 1 of 5 problems may skip some checks");
        }
    }

    #[test]
    fn drafts_of_common_rows_verify() {
        let check = "def check(f):\n    assert f(2) == 4\n";
        for row in [
            json!({"task_id": 1, "entry_point": "twice", "prompt": "def twice(n):\n", "canonical_solution": "    return 2 * n\n", "test": check}),
            json!({"text": "Write twice.", "code": RIGHT, "test_list": ["assert twice(2) == 4"], "test_setup_code": ""}),
            json!({"name": "x\"\n[", "question": "Write twice.", "solution": RIGHT, "unit tests": CLASS, "function": "twice"}),
            json!({"id": 1, "problem": "Double it.", "solutions": ["print(2 * int(input()))"],
                "examples": [{"input": "1", "output": "2"}], "tests": r#"{"inputs": ["2"], "outputs": ["4"]}"#}),
            json!({"prefix": "def twice(n):\n    return", "middle": " 2 *", "suffix": " n\n", "test": "assert twice(2) == 4"}),
            json!({"Task ID": 1, "Question": "Double it.", "Input": "2", "Output": "4", "Solution": "print(2 * int(input()))"}),
            json!({"problem": "Write twice.", "code": "pass", "reference": "0", "solution": format!("```python\n{RIGHT}```"), "test": CLASS}),
            json!({"prompt": "def twice(n):\n", "solution": "    return n + n", "entry_point": "twice",
                "test_start": "def check(candidate):", "test": ["    assert candidate(2) == 4"]}),
        ] {
            let place = TestDir::new();
            write(&place, "rows.jsonl", &row.to_string());
            let drafted = run_coordinator(&place, 0, "dataset new own --problems rows.jsonl");
            assert_contains(&drafted.stderr, VERIFY);
            let draft = fs::read_to_string(place.path().join("own/benchmark.toml")).unwrap();
            let ran = place.coordinator(&Vec::from_iter(VERIFY.split(' ')));
            assert!(
                ran.stdout.contains("1 of 1 correct") && ran.code == Some(0),
                "{draft}{ran:#?}"
            );
            assert_contains(
                &run_coordinator(&place, 1, "dataset new own --problems own/rows.jsonl").stderr,
                "exists already",
            );
        }
    }

    #[test]
    fn draft_continues_statements_and_allows_missing_solutions() {
        let place = TestDir::new();
        let row = |id, body: Option<&str>| json!({"task_id": id, "entry_point": "twice", "prompt": "def twice(n):\n", "canonical_solution": body, "test": "assert twice(2) == 4"});
        let rows = format!("{}\n{}\n", row(1, None), row(2, Some("    return 2 * n\n")));
        write(&place, "own/rows.jsonl", &rows);
        run_coordinator(&place, 0, "dataset new own --problems own/rows.jsonl");
        let verified = run_coordinator(&place, 0, VERIFY);
        assert_contains(&verified.stderr, "1 of 2 problems has no solution");
        let server = ModelServer::start(|_| ScriptedResponse::text("    return 2 * n\nprint(1 / 0)"));
        run(&place, &server, "--benchmark ./own --api completions");
        assert_eq!(summary(&place)["passed"], 2);
    }
}

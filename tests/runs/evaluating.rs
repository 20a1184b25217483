//! Checks that `coordinator evaluate` judges externally written programs in the same way as their benchmark does.

use std::fs;

use roundhouse_tests::{ProcessOutput, TestDir, assert_has, coordinator, json, write_rows};
use serde_json::{Value, json};

/// Returns a HumanEval-style task in which `f` adds `n`. Its test calls a helper that the prompt defines.
pub(super) fn function_task(n: u32) -> Value {
    json!({
        "task_id": format!("HumanEval/{n}"), "entry_point": "f",
        "prompt": format!("def same(x):\n    return x\n\n\ndef f(x):\n    \"\"\"Adds {n}.\"\"\"\n"),
        "test": format!("def check(candidate):\n    assert candidate(same(0)) == {n}\n"),
    })
}

/// Returns a LiveCodeBench task that reads stdin.
pub(super) fn contest_task(id: &str, input: &str, output: &str) -> Value {
    let tests = json!([{"input": input, "output": output, "testtype": "stdin"}]);
    json!({
        "question_id": id, "question_content": "q", "contest_date": "2024-05-01", "metadata": "{}",
        "starter_code": "", "public_test_cases": tests.to_string(), "private_test_cases": "[]",
    })
}

/// Runs `coordinator evaluate` on the given samples and problems.
pub(super) fn run(place: &TestDir, problems: &[Value], samples: &[Value]) {
    write_rows(place, "problems.jsonl", problems);
    write_rows(place, "samples.jsonl", samples);
    let mut command = place.command(&coordinator());
    command.args("evaluate --problems problems.jsonl --samples samples.jsonl --lang en".split(' '));
    let ran = ProcessOutput::of(command.env("XDG_CACHE_HOME", place.path()).output().unwrap());
    assert_eq!(ran.code, Some(0), "{}", ran.stderr);
}

/// Runs `coordinator evaluate`. For each sample, returns the problem id, the sample's index within the problem, and
/// whether the sample passed.
fn evaluate(place: &TestDir, problems: &[Value], samples: &[Value]) -> Vec<(String, u64, bool)> {
    run(place, problems, samples);
    let summary = json(&place.path().join("baseline_results.json"));
    let results = summary["results"].as_array().unwrap().iter();
    let verdict = |result: &Value| {
        (
            result["source_id"].as_str().unwrap().to_owned(),
            result["sample"].as_u64().unwrap(),
            result["passed"].as_bool().unwrap(),
        )
    };
    results.map(verdict).collect()
}

fn verdicts(of: &[(&str, u64, bool)]) -> Vec<(String, u64, bool)> {
    of.iter()
        .map(|(id, n, passed)| ((*id).to_owned(), *n, *passed))
        .collect()
}

#[test]
fn human_eval_completion_gets_no_added_imports() {
    let prompt = "def half(x):\n    \"\"\"Half of x, rounded up.\"\"\"\n";
    let problem = json!({
        "task_id": "HumanEval/7", "prompt": prompt, "entry_point": "half",
        "test": "def check(candidate):\n    assert candidate(3) == 2\n",
    });
    let sample = |program: &str| json!({"task_id": "HumanEval/7", "completion": program});
    let samples = [
        sample("    return -(-x // 2)\n"),
        sample("    return math.ceil(x / 2)\n"),
    ];
    assert_eq!(
        evaluate(&TestDir::new(), &[problem], &samples),
        verdicts(&[("HumanEval/7", 0, true), ("HumanEval/7", 1, false)])
    );
}

#[test]
fn apps_benchmark_accepts_tuples_and_wrapped_results() {
    let task = |id: u32, inputs: Value, outputs: Value| {
        let tests = json!({"fn_name": "f", "inputs": inputs, "outputs": outputs});
        json!({"problem_id": id, "question": "q", "input_output": tests.to_string(), "starter_code": "def f(x):"})
    };
    let problems = [
        task(0, json!([[2], [3]]), json!([[4], [6]])),
        task(1, json!([[1]]), json!([[1, 2]])),
        task(2, json!([[{"1": 5}]]), json!([{"5": 1}])),
        task(3, json!([[4]]), json!([[16]])),
    ];
    let sample = |id: u32, program: &str| json!({"task_id": id, "solution": program});
    let samples = [
        sample(0, "def f(x):\n    return 2 * x\n"),
        sample(
            1,
            "class Solution:\n    def f(self, x):\n        return x, x + 1\n",
        ),
        sample(
            2,
            "def f(x):\n    return {value: key for key, value in x.items()}\n",
        ),
        sample(3, "def f(x):\n    return 15\n"),
    ];
    assert_eq!(
        evaluate(&TestDir::new(), &problems, &samples),
        verdicts(&[("0", 0, true), ("1", 0, true), ("2", 0, true), ("3", 0, false)])
    );
}

#[test]
fn results_of_slow_reference_solutions_are_cached() {
    // The reference solution uses 0.1 s of CPU time and returns a different result on every run.
    let reference = "import os, time\ndef f():\n    end = time.process_time() + 0.1\n    \
                     while time.process_time() < end: pass\n    return os.urandom(9).hex()\n";
    let problem = json!({
        "task_id": "Mbpp/1", "prompt": "", "entry_point": "f", "canonical_solution": reference,
        "base_input": [[]], "plus_input": [],
    });
    let sample = json!({"task_id": "Mbpp/1", "solution": "def f(): return 1\n"});
    let place = TestDir::new();
    let expected = || {
        run(
            &place,
            std::slice::from_ref(&problem),
            std::slice::from_ref(&sample),
        );
        let run_dir = place.run_dir();
        let evaluation = json(&run_dir.join("problem_001/evaluation.json"));
        fs::remove_dir_all(run_dir).unwrap();
        evaluation["tests"][0]["expected"].as_str().unwrap().to_owned()
    };
    let first = expected();
    assert_eq!(first.len(), 20, "{first}");
    assert_eq!(expected(), first);
    fs::remove_dir_all(place.path().join("roundhouse/references")).unwrap();
    assert_ne!(expected(), first);
}

#[test]
fn live_code_bench_uses_its_imports_and_comparator() {
    let problems = [
        contest_task("a", "16\n", "4\n"),
        contest_task("b", "1\n", "0.1\n"),
        contest_task("c", "1\n", "1\n"),
    ];
    let sample = |id: &str, program: &str| json!({"question_id": id, "code_list": [program]});
    let samples = [
        // The benchmark imports `math` and compares numbers by value, not by notation.
        sample("a", "print(sqrt(int(input())))\n"),
        sample("b", "print(0.1000001)\n"),
        // The benchmark does not call `main()`.
        sample("c", "def main():\n    print(input())\n"),
    ];
    assert_eq!(
        evaluate(&TestDir::new(), &problems, &samples),
        verdicts(&[("a", 0, true), ("b", 0, false), ("c", 0, false)])
    );
}

#[test]
fn failed_test_shows_diff_and_can_be_rerun() {
    let tests = json!({"inputs": ["1\n", "2\nthree\n"], "outputs": ["1\n", "ok\n4\n"]});
    let problem = json!({"problem_id": "p", "question": "Square.", "input_output": tests.to_string()});
    let program = "n = int(input())\nif n > 1:\n    print('OK')\nprint(n + n // 2)\n";
    let place = TestDir::new();
    run(
        &place,
        &[problem],
        &[json!({"task_id": "p", "solution": program})],
    );

    let run_dir = place.run_dir();
    let report = fs::read_to_string(run_dir.join("REPORT.txt")).unwrap();
    let line = "  ❌ FAIL problem_001 (accuracy: 50%) WA (test 2/2)\n";
    assert!(report.ends_with(line), "{report}");
    let evaluation = json(&run_dir.join("problem_001/evaluation.json"));
    assert_eq!(evaluation["first_failed"], 2);
    let difference = json!({"line": 2, "expected": "4", "output": "3"});
    assert_eq!(evaluation["tests"][1]["difference"], difference);

    for problem in ["problem_001", "1", "p"] {
        let shown = place.coordinator(&["show", run_dir.to_str().unwrap(), problem]);
        let has = |line: &str| shown.stdout.lines().any(|shown| shown == line);
        assert!(
            has("line 2: expected `4`") && has("   4  print(n + n // 2)"),
            "{}",
            shown.stdout
        );
    }
    let again = run_dir.join("problem_001/failed_test.jsonl");
    let judged = place.worker(&["judge", "--cases", again.to_str().unwrap()]);
    let judged: Value = serde_json::from_str(&judged.stdout).unwrap();
    assert_eq!(judged["verdict"], "WA");
}

#[test]
fn problem_selection_is_applied_and_reproduced() {
    // Each id also looks like a problem position, so that the test fails if ids and positions are confused.
    let problems = [("3", "2024-01-01"), ("4", "2024-06-01"), ("1", "2024-09-01")].map(|(id, date)| {
        let mut task = contest_task(id, "", "1\n");
        task["contest_date"] = date.into();
        task
    });
    let samples =
        ["3", "4", "1", "9"].map(|id| json!({"question_id": id, "code_list": ["print(1)", "print(2)"]}));
    let place = TestDir::new();
    write_rows(&place, "p.jsonl", &problems);
    write_rows(&place, "s.jsonl", &samples);
    let ran = place.coordinator(&[
        "evaluate",
        "--problems",
        "p.jsonl",
        "--samples",
        "s.jsonl",
        "--since",
        "2024-08-01",
    ]);
    assert!(
        ran.stdout.contains("Pass@1: 50.00% (1/2)"),
        "{}{}",
        ran.stdout,
        ran.stderr
    );
    assert!(
        ran.stderr.contains("warning: skipping 2 samples"),
        "{}",
        ran.stderr
    );
    let printed = place.coordinator(&["reproduce", place.run_dir().to_str().unwrap()]);
    assert!(
        printed.stdout.contains(" --since 2024-08-01 --until 2024-09-01 "),
        "{}",
        printed.stdout
    );
}

#[test]
fn failed_method_test_is_rerun_with_its_harness() {
    let mut task = contest_task("m", "[2, 1]", "[1, 2]");
    task["metadata"] = json!({"func_name": "f"}).to_string().into();
    // The harness imports `List`.
    let program = "class Solution:\n    def f(self, x: List[int]):\n        return x\n";
    let place = TestDir::new();
    run(
        &place,
        &[task],
        &[json!({"question_id": "m", "code_list": [program]})],
    );
    let again = place.run_dir().join("problem_001/failed_test.jsonl");
    let line = json(&again);
    assert!(
        line["harness"].as_str().unwrap().contains("def _result("),
        "{line}"
    );
    assert_eq!(
        line["input"],
        "#: program\nassert _result(candidate([2, 1])) == [1, 2]\n"
    );
    let judged = place.worker(&["judge", "--cases", again.to_str().unwrap()]);
    let judged: Value = serde_json::from_str(&judged.stdout).unwrap();
    assert_eq!(judged["verdict"], "WA");
}

#[test]
fn speed_up_needs_the_same_work() {
    let place = TestDir::new();
    let ids = ["a", "b"];
    write_rows(&place, "problems.jsonl", &ids.map(|id| contest_task(id, "", "1")));
    let samples = ids.map(|id| json!({"task_id": id, "solution": "print(1)"}));
    write_rows(&place, "samples.jsonl", &samples);

    let judge = |name: &str, flags: &str, seconds: f64| {
        let command = "coordinator evaluate --problems problems.jsonl --samples samples.jsonl --lang en";
        place.shell(&format!("{command} {flags}"));

        let mut file = json(&place.path().join("baseline_results.json"));
        file["summary"]["time_cost"]["total"] = seconds.into();
        fs::write(place.path().join(name), file.to_string()).unwrap();
    };
    judge("first.json", "", 40.0);
    judge("faster.json", "", 20.0);
    judge("smaller.json", "--limit 1", 20.0);
    judge("stricter.json", "--time-limit 500ms", 20.0);

    let compared = |name: &str| place.coordinator(&["compare", "first.json", name]).stdout;
    assert_has(
        &compared("faster.json"),
        "Total time: 20 s (~0.3 min) ⚡ 2x speed-up\n",
    );
    assert_has(&compared("smaller.json"), "Total time: 20 s (~0.3 min)\n");
    assert_has(&compared("stricter.json"), "Total time: 20 s (~0.3 min)\n");
}

#[test]
fn sample_without_a_program_runs_no_test() {
    let place = TestDir::new();
    let samples = [
        json!({"task_id": "a", "code_list": ["", " \n"]}),
        json!({"task_id": "a", "response": "I cannot solve this."}),
        json!({"task_id": "a", "solution": "# Generation failed\n# stop reason: no_code\n"}),
    ];
    run(&place, &[contest_task("a", "", "1")], &samples);

    let file = json(&place.path().join("baseline_results.json"));
    assert_eq!(file["summary"]["failures"]["causes"], json!({"no_program": 4}));
    assert_eq!(file["summary"]["failures"]["warning"]["remedy"], "check_harness");
    for result in file["results"].as_array().unwrap() {
        assert_eq!(result["stop_reason"], "no_code");
        assert_eq!(result["test_results"], json!([]));
    }

    let recipe = place.coordinator(&["reproduce", place.run_dir().to_str().unwrap()]);
    assert_has(&recipe.stdout, "coordinator evaluate");
}

#[test]
fn empty_completion_is_no_program() {
    let place = TestDir::new();
    let task = function_task(0);
    let samples = [
        json!({"task_id": "HumanEval/0", "completion": ""}),
        json!({"task_id": "HumanEval/0", "prompt": task["prompt"], "completions": ["", "    return x\n"]}),
    ];
    run(&place, &[task], &samples);

    let summary = json(&place.path().join("baseline_results.json"))["summary"].take();
    assert_eq!(summary["failures"]["causes"], json!({"no_program": 2}));
    assert_eq!(summary["passed"], 1);
}

#[test]
fn skipped_tests_make_the_accuracy_a_lower_bound() {
    let place = TestDir::new();
    let numbers = ["1", "2", "3", "4"];
    let problem = json!({"problem_id": "p", "description": "Echo.", "all_test_cases": {"inputs": numbers, "outputs": numbers}});
    write_rows(&place, "problems.jsonl", &[problem]);
    write_rows(
        &place,
        "samples.jsonl",
        &[json!({"task_id": "p", "solution": "print(1)"})],
    );
    let command = "coordinator evaluate --problems problems.jsonl --samples samples.jsonl --lang en";
    place.shell(&format!("{command} --stop-on-first-failure"));

    let run_dir = place.run_dir();
    let printed = |words: &str| {
        place
            .shell(&format!(
                "coordinator {}",
                words.replace("RUN", run_dir.to_str().unwrap())
            ))
            .stdout
    };
    let text_of = |name: &str| fs::read_to_string(run_dir.join(name)).unwrap();

    let line = "(accuracy: 25%) WA (test 2/4); the accuracy is a lower bound, with 2 tests skipped\n";
    assert_has(&text_of("REPORT.txt"), line);
    assert_has(&printed("show RUN p"), "at least 1 of 4 tests passed (2 skipped)");
    printed("report RUN --html");
    assert_has(&text_of("REPORT.html"), "≥ 1/4");

    let mut file = json(&run_dir.join("summary.json"));
    assert_eq!(file["summary"]["tiers"]["private"]["cases_skipped"], 2);
    let checkpoint = json(&run_dir.join("eval_checkpoint.json"));
    assert_eq!(checkpoint["eval_results"][0]["skipped_tests"], 2);

    // An older release did not write this key.
    let skipped = file["results"][0]
        .as_object_mut()
        .unwrap()
        .remove("skipped_tests");
    assert_eq!(skipped, Some(json!(2)));
    fs::write(run_dir.join("summary.json"), file.to_string()).unwrap();

    let table = printed("export RUN --to csv");
    let mut rows = table.lines().map(|row| row.split(','));
    let mut cells = rows.next().unwrap().zip(rows.next().unwrap());
    assert!(cells.any(|cell| cell == ("skipped_tests", "2")), "{table}");
}

#[test]
fn only_a_signal_of_the_program_is_shown() {
    let place = TestDir::new();
    let problems = [contest_task("flood", "", "1"), contest_task("crash", "", "1")];
    let samples = [
        json!({"task_id": "flood", "solution": "while True:\n    print('2' * 10_000)"}),
        json!({"task_id": "crash", "solution": "import os\nos.abort()"}),
    ];
    run(&place, &problems, &samples);

    let shown = |problem: &str| {
        let ran = place.coordinator(&["show", place.run_dir().to_str().unwrap(), problem]);
        assert_eq!(ran.code, Some(0), "{}", ran.stderr);
        ran.stdout
    };
    assert!(!shown("flood").contains("signal"), "{}", shown("flood"));
    assert_has(&shown("crash"), "signal 6");
}

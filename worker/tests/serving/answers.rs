//! Tests of `POST /judge`, which judges a model's answer to a benchmark problem by the same rules as a benchmark run.

use roundhouse_tests::judge_service::{HEADERS, JudgeService};
use serde_json::{Value, json};

use super::{service, with};

/// Builds a request whose model answer contains this code.
pub(super) fn answer(row: &Value, code: &str) -> Value {
    json!({"row": row, "answer": format!("<think>\n```python\nwrong\n```\n</think>So:\n```python\n{code}\n```\nDone.")})
}

/// Returns a problem whose program must read a number and print twice that number.
pub(super) fn contest() -> Value {
    json!({
        "name": "twice", "description": "Double it.", "time_limit": {"seconds": 1, "nanos": 0},
        "public_tests": {"input": ["2\n"], "output": ["4\n"]},
        "private_tests": {"input": ["3\n", "0\n"], "output": ["6\n", "0\n"]},
    })
}

fn function() -> Value {
    json!({
        "task_id": 7, "text": "Double it.", "code": "def twice(n): return 2 * n",
        "test_list": ["assert twice(2) == 4", "assert twice(3) == 6"],
    })
}

fn replies(service: &JudgeService, requests: &[Value]) -> Vec<Value> {
    let replies = service.client.post("/judge", &json!(requests)).result();
    replies.as_array().unwrap().clone()
}

/// Summarizes a reply's verdicts, as in `false WA: AC WA AC`.
fn verdicts(reply: &Value) -> String {
    let tests = reply["tests"].as_array().unwrap().iter();
    let tests = String::from_iter(tests.map(|test| format!(" {}", test["verdict"].as_str().unwrap())));
    format!(
        "{} {}:{tests}",
        reply["passed"],
        reply["verdict"].as_str().unwrap()
    )
}

fn assert_verdicts(service: &JudgeService, cases: &[(Value, &str)]) -> Vec<Value> {
    let (requests, expected): (Vec<_>, Vec<_>) = cases.iter().cloned().unzip();
    let replies = replies(service, &requests);
    assert_eq!(Vec::from_iter(replies.iter().map(verdicts)), expected);
    replies
}

#[test]
fn unreadable_solutions_cost_only_a_warning() {
    let mut row = contest();
    row["solutions"] = "[oops".into();
    let cases = [(answer(&row, "print(2 * int(input()))"), "true AC: AC AC AC")];
    let replies = assert_verdicts(&service(&["--slots", "1"]), &cases);
    assert!(
        replies[0]["warnings"]
            .to_string()
            .contains("field `solutions` does not hold JSON")
    );
}

#[test]
fn reply_includes_program_and_tests() {
    let service = service(&["--slots", "1"]);
    let code = "print(math.prod([int(input())] * 2))";
    let mut reply = service.client.post("/judge", &answer(&contest(), code)).result();
    for test in reply["tests"].as_array_mut().unwrap() {
        for measure in ["cpu_s", "wall_s", "memory_bytes"] {
            assert!(test.as_object_mut().unwrap().remove(measure).unwrap().is_number());
        }
    }
    let test = |n: u32, tier: &str| json!({"test": n, "tier": tier, "verdict": "AC", "exit_code": 0, "signal": null});
    let difference = json!({"line": 1, "expected": "6", "output": "9"});
    let failed = with(
        with(test(2, "private"), "verdict", "WA"),
        "difference",
        difference,
    );
    let expected = json!({
        "passed": false, "verdict": "WA", "scores": {"official": false}, "benchmark": "CodeContests", "source_id": "twice",
        "joined": false, "program": format!("{code}\n"), "patched": ["import math"], "warnings": [],
        "answer_warnings": [],
        "passed_tests": 2, "total": 3, "first_failed": 2, "tests": [test(1, "public"), failed, test(3, "private")],
    });
    assert_eq!(reply, expected);
}

#[test]
fn benchmark_field_selects_variant_and_extraction_rule() {
    let service = service(&["--slots", "1"]);
    let row = json!({"id": "a", "code": "def f(n):\n    return -n", "input": "1", "output": "-1"});
    let tagged = json!({"row": row, "answer": "So:\n[ANSWER]\nassert f(2) == -1\n[/ANSWER]"});
    let with_example = answer(&function(), "def twice(n): return 2 * n\nassert twice(1) == 3");
    assert_verdicts(
        &service,
        &[
            (
                with(tagged.clone(), "benchmark", "cruxeval:output"),
                "true AC: AC",
            ),
            (with(tagged, "benchmark", "cruxeval:input"), "false WA: WA"),
            (with(with_example.clone(), "benchmark", "mbpp"), "true AC: AC AC"),
            (with_example, "false RE: RE RE"),
        ],
    );
}

#[test]
fn corrected_protocols_do_not_change_rewards() {
    let service = service(&["--slots", "1"]);
    let function = json!({
        "task_id": "HumanEval/0", "prompt": "import math\ndef root(x):\n", "entry_point": "root",
        "canonical_solution": "    return math.isqrt(x)\n", "base_input": [[4]], "plus_input": [[9]],
    });
    let tests = json!({"inputs": ["\n"], "outputs": ["Yes\n"]}).to_string();
    let apps = json!({"id": 0, "question": "Print Yes.", "input_output": tests});
    let without_import = answer(&function, "def root(x): return math.isqrt(x)");
    let capitals = with(answer(&apps, "print('YES')"), "benchmark", "apps");
    assert_verdicts(
        &service,
        &[
            (with(without_import, "benchmark", "humaneval+"), "true AC: AC AC"),
            (with(capitals.clone(), "reward", true), "true AC: AC"),
            (capitals, "false WA: WA"),
        ],
    );
}

#[test]
fn statement_rule_decides_and_official_is_a_score() {
    let row = json!({
        "name": "1594_A. Consecutive Sum Riddle", "description": "Find a range with the sum n.",
        "private_tests": {"input": ["1\n3\n"], "output": ["-2 3\n"]},
    });
    let other_range = answer(&row, "print(1, 2)");
    let cases = [
        (answer(&row, "print(-2, 3)"), "true AC: AC"),
        (other_range.clone(), "true AC: AC"),
        (answer(&row, "print(1, 3)"), "false WA: WA"),
        (with(other_range.clone(), "reward", true), "true AC: AC"),
        (with(other_range, "comparator", "code-contests"), "false WA: WA"),
    ];

    let replies = assert_verdicts(&service(&["--slots", "1"]), &cases);
    let official: Vec<Option<bool>> = replies
        .iter()
        .map(|reply| reply["scores"]["official"].as_bool())
        .collect();
    assert_eq!(official, [Some(true), Some(false), Some(false), None, None]);
}

#[test]
fn own_row_is_compared_strictly() {
    let row = json!({"problem_id": "shout", "description": "Shout.", "all_test_cases": {"inputs": ["a"], "outputs": ["A"]}});
    let echo = answer(&row, "print(input())");
    let cases = [
        (echo.clone(), "false WA: WA"),
        (with(echo, "benchmark", "code_contests"), "true AC: AC"),
    ];

    let replies = assert_verdicts(&service(&["--slots", "1"]), &cases);
    assert_eq!(replies[0]["scores"], json!({}));
}

#[test]
fn time_limit_applies_to_each_call_of_evalplus() {
    let row = json!({
        "task_id": "Mbpp/1", "prompt": "", "entry_point": "spin", "canonical_solution": "def spin(seconds): pass",
        "base_input": [[0.1], [0.1], [0.1], [0.1], [0.1]], "plus_input": [[1.5]],
    });
    let program = "import time\ndef spin(seconds):\n    end = time.process_time() + seconds\n    \
                   while time.process_time() < end: pass";
    let request = with(answer(&row, program), "time_limit", "300ms");
    assert_verdicts(&service(&["--slots", "1"]), &[(request, "false TLE: AC TLE")]);
}

#[test]
fn interactive_problem_is_judged_with_warning() {
    let service = service(&["--slots", "1"]);
    let row = with(contest(), "description", "This is an interactive problem.");
    let replies = assert_verdicts(&service, &[(answer(&row, "print(4)"), "false WA: AC WA WA")]);
    assert!(
        replies[0]["warnings"][0]
            .as_str()
            .unwrap()
            .contains("no interactor")
    );
}

#[test]
fn refusal_says_that_package_is_hidden() {
    let place = roundhouse_tests::TestDir::new();
    let install =
        "python3 -m venv --without-pip env && cd env/lib/python3*/site-packages && touch labtools.py";
    let installed = place.command("sh".as_ref()).args(["-c", install]).status();
    assert!(installed.unwrap().success());
    let python = place.path().join("env/bin/python");
    let service = service(&["--slots", "1", "--python", python.to_str().unwrap()]);
    let row = with(function(), "test_list", ["import labtools\nassert twice(2) == 4"]);
    // The second request finds the package in the cache.
    for _ in 0..2 {
        let (status, reply) = service.client.post("/judge", &answer(&row, "pass")).reply();
        let why = "has `labtools`, which its tests need, but the sandbox hides it; to show a package";
        assert!(status == 422 && reply.to_string().contains(why), "{reply}");
    }
}

#[test]
fn optional_fields_work_like_the_run_flags() {
    let service = service(&["--slots", "2"]);
    let to = |code| answer(&contest(), code);
    let (square, float) = (to("print(int(input()) ** 2)"), to("print(int(input()) * 2.0)"));
    let endless = with(to("while 1: print(end='')"), "timeouts_max", 1);
    let greedy = with(to("print(len(b'x' * (64 << 20)))"), "tiers", ["public"]);
    let cut = json!({"row": contest(), "answer": "```python\nn = int(input())\nprint(n *"});
    let replies = assert_verdicts(
        &service,
        &[
            (
                with(endless, "time_limit", "problem*0.1"),
                "false TLE: TLE TLE TLE",
            ),
            (
                with(square.clone(), "stop_on_first_failure", true),
                "false WA: AC WA WA",
            ),
            (with(square, "tiers", ["public"]), "true AC: AC"),
            (float.clone(), "true AC: AC AC AC"),
            (with(float, "comparator", "exact"), "false WA: WA WA WA"),
            (with(greedy, "memory_limit", "32MiB"), "false MLE: MLE"),
            (with(to("print(math.pi)"), "no_patch", true), "false RE: RE RE RE"),
            (with(cut, "finish_reason", "length"), "false TRUNCATED:"),
            (
                json!({"row": contest(), "answer": "I cannot solve this."}),
                "false NO_CODE:",
            ),
        ],
    );
    for reply in &replies[..2] {
        assert_eq!(reply["tests"][2]["not_run"], true);
    }
}

#[test]
fn function_passes_only_if_its_tests_finish() {
    let service = service(&["--slots", "2"]);
    let continued = json!({
        "task_id": "own/1", "entry_point": "twice", "canonical_solution": "    return 2 * n\n",
        "prompt": "import operator\n\ndef twice(n):\n    \"\"\"Doubles it.\"\"\"\n",
        "test": "def check(candidate):\n    assert candidate(2) == 4\n",
    });
    let replies = assert_verdicts(
        &service,
        &[
            (
                answer(&function(), "def twice(n): return n * n"),
                "false WA: AC WA",
            ),
            (
                answer(&function(), "def twice(n): return n + n"),
                "true AC: AC AC",
            ),
            (answer(&continued, "    return operator.mul(n, 2)"), "true AC: AC"),
        ],
    );
    let call = ["arguments", "expected", "returned"].map(|key| &replies[0]["tests"][1][key]);
    assert_eq!(
        json!([replies[0]["joined"], call]),
        json!([false, ["3", "6", "9"]])
    );
    let exits = answer(&function(), "import sys\ndef twice(n): sys.exit(0)");
    assert_eq!(service.client.post("/judge", &exits).result()["passed_tests"], 0);
}

#[test]
fn benchmark_supplies_preamble_harness_and_limits() {
    let service = service(&["--slots", "2"]);
    let row = |kind: &str, metadata: Value| {
        let tests = json!([{"input": "2", "output": "4", "testtype": kind}]).to_string();
        json!({"question_id": "q", "question_content": "Double it.", "public_test_cases": tests, "metadata": metadata.to_string()})
    };
    let (stdio, method) = (
        row("stdin", json!({})),
        row("functional", json!({"func_name": "twice"})),
    );
    let class = "class Solution:\n    def twice(self, n: int) -> int: return prod([n, 2])";
    let right = answer(&stdio, "print(prod([int(input()), 2]))");
    assert_verdicts(
        &service,
        &[
            (right.clone(), "true AC: AC"),
            (answer(&method, class), "true AC: AC"),
        ],
    );
    let small = self::service(&["--slots", "1", "--memory-limit", "1GiB"]);
    let (status, reply) = small.client.post("/judge", &right).reply();
    assert!(status == 422 && reply.to_string().contains("4096 MiB"), "{reply}");
}

#[test]
fn each_tier_is_scored_without_rounding_numbers() {
    let service = service(&["--slots", "2"]);
    let huge = format!("1{}1", "0".repeat(400));
    let row = format!(
        r#"{{"task_id": "HumanEval/0", "entry_point": "kind", "prompt": "def kind(x):\n", "atol": 0,
            "canonical_solution": "    return str(x)[-1]\n", "base_input": [[{huge}]], "plus_input": [[NaN]]}}"#
    );
    let scores = |row: &str, code: &str| {
        let answer = json!(format!("```python\ndef kind(x): return {code}\n```"));
        let body = format!(r#"{{"answer": {answer}, "row": {row}}}"#);
        let reply = service.client.send("POST /judge", HEADERS, &body).result();
        json!([reply["passed"], reply["scores"]])
    };
    assert_eq!(scores(&row, "'1'"), json!([false, {"base": true, "plus": false}]));
    let as_text = json!(row).to_string();
    assert_eq!(
        scores(&as_text, "'1' if x == x else 'n'"),
        json!([true, {"base": true, "plus": true}])
    );
}

#[test]
fn refusal_explains_why_request_cannot_be_judged() {
    let service = service(&["--slots", "1"]);
    let good = answer(&contest(), "print(4)");
    let field = |name, value: Value| with(good.clone(), name, value);
    let row = |name, value: Value| field("row", with(contest(), name, value));
    let importing = with(
        function(),
        "test_list",
        ["import no_such_package\nassert twice(2) == 4"],
    );
    let checked = json!({"id": "a", "description": "", "checker": "int main() {}", "test_cases": [{"input": "", "output": ""}]});
    for (request, cause) in [
        (field("timelimit", json!("1s")), "unknown field `timelimit`"),
        (field("answer", json!(null)), "`answer` is missing"),
        (field("row", json!(null)), "expected an object"),
        (
            field("row", json!({"a": 1})),
            "no benchmark has rows with the fields `a`",
        ),
        (field("row", importing), "cannot import `no_such_package`"),
        (field("row", checked), "needs `testlib.h`"),
        (
            field("benchmark", json!("cruxeval:all")),
            "expected one of `cruxeval:input`",
        ),
        (field("benchmark", json!("./humaneval")), "expected one of `"),
        (field("benchmark", json!("humaneval")), "`task_id` is missing"),
        (field("language", json!("cpp")), "a language of this service"),
        (
            field("comparator", json!("checker:a.py")),
            "a built-in comparator",
        ),
        (
            field("tiers", json!(["generated"])),
            "no tests in the requested `tiers`",
        ),
        (field("time_limit", json!(2)), "such as `10s`"),
        (field("time_limit", json!("601s")), "at most 600 s"),
        (field("memory_limit", json!("8GiB")), "raise `--memory-limit`"),
        (
            json!([good, row("public_tests", json!(3))]),
            "field `[1].row` cannot be judged: field `public_tests`",
        ),
    ] {
        let (status, reply) = service.client.post("/judge", &request).reply();
        let detail = reply["detail"].as_str().unwrap_or_default();
        assert!(
            status == 422 && detail.contains(cause),
            "{cause}: {status} {reply}"
        );
    }
}

#[test]
fn kept_row_serves_its_answers_with_its_options() {
    let service = service(&["--slots", "1"]);
    let row = json!({"row": contest(), "tiers": ["private"]});
    let id = service.client.post("/rows", &row).result();
    let square = with(id, "answer", "```python\nprint(int(input()) ** 2)\n```");
    assert_verdicts(&service, &[(square.clone(), "false WA: WA AC")]);
    let refused = [
        ("/judge", with(square.clone(), "row_id", "0".repeat(64)), 410),
        ("/judge", with(square.clone(), "row_id", 7), 422),
        ("/judge", with(square.clone(), "row", contest()), 422),
        ("/judge", with(square, "time_limit", "1s"), 422),
        ("/rows", json!([row]), 422),
        ("/rows", with(row, "answer", ""), 422),
    ];
    for (path, request, status) in refused {
        assert_eq!(service.client.post(path, &request).reply().0, status, "{request}");
    }
    assert_eq!(super::status(&service.client)["refusals"], json!({"invalid": 5}));
}

/// Rewards ask for that by default.
#[test]
fn built_in_benchmarks_can_stop_at_the_first_failure() {
    for benchmark in roundhouse_dataset::Benchmark::built_in() {
        let variants = benchmark
            .variants
            .iter()
            .filter_map(|(name, _)| benchmark.for_variant(name));
        for layout in variants
            .chain([benchmark])
            .flat_map(roundhouse_dataset::Benchmark::layouts)
        {
            assert!(layout.scores_that_need_all_tests().is_empty(), "{}", layout.title);
        }
    }
}

//! Tests of methods that use a program's output as data.

use super::*;

/// Runs a function that has these statements. `repeat` returns a report on a program that prints a text so many times.
fn observe(statements: &str) -> Vec<Value> {
    let source = format!(
        r#"
import json, os, signal
def observe(*values):
    with open("observed.jsonl", "a") as file:
        print(json.dumps(values), file=file)
def solve(problem):
    def repeat(text, counts, expected="", **options):
        tests = [{{"input": str(count), "output": expected}} for count in counts]
        return problem.run_tests(f"print({{text!a}} * int(input()), end='')", tests, **options)
{statements}
"#
    );
    let place = place_with_function(1, &source);
    run_function(&place, &answering(""), "", 0);
    observed(&place)
}

#[test]
fn whole_output_comes_only_on_request() {
    let seen = observe(
        r#"
    for options in [{}, {"full_output": True}, {}]:
        report = repeat("x", [1000, 200_000], "x" * 1000, **options)
        observe([[test.verdict, len(test.stdout)] for test in report.tests], vars(report).get("truncated"))
    observe(repr(repeat("x", [1])))
    if not os.path.exists("restarted"):
        open("restarted", "w").close()
        os.kill(os.getpid(), signal.SIGKILL)"#,
    );

    let excerpts = json!([[["AC", 103], ["WA", 16_003]], null]);
    let whole = json!([[["AC", 1000], ["WA", 200_000]], false]);
    let printed = json!([
        "TestReport(passed=False, verdict='WA', passed_tests=0, total=1, tests=[TestResult(verdict='WA', \
         input='1', output='', code=None, stdout='x', stderr='', score=None)])"
    ]);
    let attempt = [excerpts.clone(), whole, excerpts, printed];
    assert_eq!(seen, [attempt.clone(), attempt].concat());
}

#[test]
fn outputs_of_a_request_share_one_limit() {
    let seen = observe(
        r#"
    for text, counts in [("x", [8 << 20, 0]), ("€", [1, 3 << 20, 1])]:
        report = repeat(text, counts, full_output=True)
        observe(report.truncated, [[len(test.stdout), test.truncated] for test in report.tests])"#,
    );

    let limit = 8 << 20;
    assert_eq!(
        seen,
        [
            json!([false, [[limit, false], [0, false]]]),
            json!([true, [[1, false], [limit / 3 - 1, true], [0, true]]])
        ]
    );
}

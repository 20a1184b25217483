//! Tests of the programs in a Kattis package: included code, graders, and validators in C or with several files.

use roundhouse_tests::contest::write_files;
use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::skip::Need;
use roundhouse_tests::{TestDir, host, json};
use serde_json::json;

use super::super::languages;
use super::{column, ran, write_samples};

const EVALUATE: &str = "evaluate --problems c --samples s.jsonl";

const PLAIN: &str = "--- c/p/problem.yaml
--- c/p/.timelimit = 5
--- c/p/problem_statement/problem.md = Double the number.
--- c/p/data/sample/1.in = 2
--- c/p/data/sample/1.ans = 4
--- c/p/data/secret/1.in = 3
--- c/p/data/secret/1.ans = 6
";

const PYTHON_DRIVER: &str = "--- c/p/include/python3/lib/number.py = read = lambda: int(input())
--- c/p/include/python3/main.py
from twice import solve
print(solve())
";
/// It would fail if a patch called `solve` too.
const PYTHON_ANSWER: &str = "from lib.number import read\ndef solve():\n    return 2 * read()\n";

const CPP_DRIVER: &str = r#"--- c/p/include/cpp/twice.h = int twice(int);
--- c/p/include/cpp/zero.txt = 0
--- c/p/include/cpp/the grader.cpp
#include <cstdio>
#include "twice.h"
static int n, zero = 1;
int main() { scanf("%d", &n); fscanf(fopen("zero.txt", "r"), "%d", &zero); printf("%d", twice(n) + zero); }
"#;

const OTHER_DRIVERS: &str = r#"--- c/p/include/c/grader.c
#include <stdio.h>
int twice(int);
int main(void) { int new; scanf("%d", &new); printf("%d", twice(new)); }
--- c/p/submissions/accepted/a.c = int twice(int n) { return 2 * n; }
--- c/p/include/go/main.go
package main
import "fmt"
func main() { n := 0; fmt.Scan(&n); fmt.Print(twice(n)) }
--- c/p/submissions/accepted/a.go = package main; func twice(n int) int { return 2 * n }
--- c/p/include/java/grader.java
class grader { public static void main(String[] a) throws Exception { System.out.print(Twice.of(System.in.read() - 48)); } }
--- c/p/submissions/accepted/Twice.java = public class Twice { static int of(int n) { return 2 * n; } }
--- c/p/include/rust/main.rs
mod twice;
fn main() { print!("{}", twice::of(std::io::stdin().lines().next().unwrap().unwrap().parse().unwrap())); }
--- c/p/submissions/accepted/twice.rs = pub fn of(n: i32) -> i32 { if let Some(m) = n.checked_mul(2) && m > 0 { m } else { 0 } }
--- c/p/submissions/accepted/not_allowed.py = print(1)
"#;

/// The output is a cost. Each group has the points in its flag, divided by its highest cost.
const GRADED: &str = "--- c/p/problem.yaml = {type: scoring, validation: custom score}
--- c/p/.timelimit = 5
--- c/p/data/secret/testdata.yaml = {on_reject: continue, grader_flags: always_accept}
--- c/p/data/secret/a/testdata.yaml = {on_reject: break, grading: custom, grader_flags: '40', range: 0 40}
--- c/p/data/secret/a/1.in = 1
--- c/p/data/secret/a/1.ans
--- c/p/data/secret/a/2.in = 2
--- c/p/data/secret/a/2.ans
--- c/p/data/secret/b/testdata.yaml = {grading: custom, grader_flags: '60', range: 0 60}
--- c/p/data/secret/b/3.in = 3
--- c/p/data/secret/b/3.ans
--- c/p/output_validators/v/codes.py = ACCEPTED = 42
--- c/p/output_validators/v/main.py
import sys, codes
print(input(), file=open(sys.argv[3] + 'score.txt', 'w'), flush=True)
sys.exit(codes.ACCEPTED)
";
const GRADER: &str = "--- c/p/graders/grader.py
import sys
words = sys.stdin.read().split()
print('RTE 0' if words == ['RTE', '0.0'] else f'AC {int(sys.argv[1]) / max(map(float, words[1::2]))}')
";

fn with_files(place: TestDir, listings: &[&str]) -> TestDir {
    write_files(place.path(), &listings.concat());
    place
}

fn first_verdicts(place: &TestDir) -> Vec<String> {
    let samples = column(place, "test_results");
    let tests = samples.as_array().unwrap().iter();
    tests
        .map(|tests| tests[0]["status"].as_str().unwrap().to_owned())
        .collect()
}

#[test]
fn included_python_imports_the_answer() {
    let place = with_files(TestDir::new(), &[PLAIN, PYTHON_DRIVER]);
    let answers = [PYTHON_ANSWER, "solve = lambda: 5", "def solve(:", "other = 1"];
    write_samples(&place, &answers.map(|answer| ("p", answer)));

    ran(&place, EVALUATE, 0, &[]);
    assert_eq!(first_verdicts(&place), ["AC", "WA", "CE", "RE"]);
    assert_eq!(column(&place, "joined"), json!([true, true, true, true]));
    assert_eq!(
        json(&place.path().join("baseline_results.json"))["summary"]["problems_joined"],
        1
    );

    ran(&place, "dataset show c", 0, &["joined"]);
    ran(
        &place,
        &format!("{EVALUATE} --comparator tokens"),
        2,
        &["only its own rules"],
    );
}

#[test]
fn example_of_usage_is_not_given_to_a_driver() {
    let place = with_files(TestDir::new(), &[PLAIN, PYTHON_DRIVER]);
    let reply =
        format!("```python\n{PYTHON_ANSWER}```\n\nTry it like this:\n\n```python\nprint(solve())\n```");
    let server = ModelServer::in_sequence([ScriptedResponse::text(reply.as_str())]);
    server.set_models(&["m"]);

    let run = format!(
        "run --problems c --method direct --model m --base-url {}",
        server.url()
    );
    ran(&place, &run, 0, &["(1/1)"]);

    let sample = json!({"task_id": "p", "response": reply});
    write_files(place.path(), &format!("--- s.jsonl = {sample}"));
    ran(&place, EVALUATE, 0, &["(1/1)"]);
}

#[test]
fn tests_of_a_method_get_the_included_code() {
    let method = format!(
        "--- mine.py
def solve(problem):
    answer = {PYTHON_ANSWER:?}
    written = [{{'input': '7', 'output': output}} for output in ['14', '15']]
    assert problem.run_tests(answer).passed
    assert problem.run_tests(answer, written).passed_tests == 1
    return answer"
    );
    let place = with_files(TestDir::new(), &[PLAIN, PYTHON_DRIVER, &method]);

    ran(
        &place,
        "run --problems c --model reference --method mine.py:solve",
        0,
        &["(1/1)"],
    );
}

#[test]
fn included_cpp_is_compiled_apart_from_the_answer() {
    let Some(place) = languages::place() else { return };
    let place = with_files(place, &[PLAIN, CPP_DRIVER]);
    let right = "#include \"twice.h\"\nint zero; int twice(int n) { return 2 * n; }";
    write_samples(&place, &[("p", right), ("p", "int twice(")]);
    let evaluate = format!("{EVALUATE} --language cpp");

    ran(&place, &evaluate, 0, &[]);
    assert_eq!(first_verdicts(&place), ["AC", "CE"]);

    write_files(place.path(), "--- c/p/include/cpp/broken.cpp = #error broken");
    ran(&place, &evaluate, 3, &["the package's own code does not compile"]);
}

#[test]
fn excluded_language_is_refused_before_any_call() {
    let server = ModelServer::start(|_| ScriptedResponse::text("```python\nprint(2 * int(input()))\n```"));
    let run = format!("run --problems c --model m --base-url {}", server.url());
    let other_problem = PLAIN.replace("c/p/", "c/q/");

    let place = with_files(TestDir::new(), &[PLAIN, CPP_DRIVER]);
    ran(
        &place,
        &run,
        2,
        &["its `include/` allows only `cpp`", "`--language cpp`"],
    );

    let manifest = "--- c/p/problem.yaml = languages: [kotlin, java, rust]";
    let place = with_files(TestDir::new(), &[PLAIN, &other_problem, manifest]);
    ran(
        &place,
        &run,
        2,
        &[
            "its `languages` allows only `rust` or `java`",
            "`--language rust`",
        ],
    );
    assert_eq!(server.calls_n(), 0);

    ran(&place, &format!("{run} --skip-unsupported"), 0, &["(1/1)"]);
}

#[test]
fn grader_turns_scores_into_points() {
    let place = with_files(TestDir::new(), &[GRADED, GRADER]);
    let answers = [
        "print(1)",
        "print(input())",
        "print(200)",
        "assert input() != '1'\nprint(1)",
        "(",
    ];
    write_samples(&place, &answers.map(|answer| ("p", answer)));

    ran(&place, EVALUATE, 0, &[]);
    assert_eq!(column(&place, "points"), json!([100.0, 40.0, 0.5, 60.0, 0.0]));
    assert_eq!(
        column(&place, "passed"),
        json!([true, false, false, false, false])
    );
}

#[test]
fn broken_grader_is_no_verdict() {
    for (grader, cause) in [
        ("print('JE 0')", "grader printed \"JE 0\""),
        ("print('AC 40'); 1 / 0", "grader failed"),
    ] {
        let place = with_files(TestDir::new(), &[GRADED, "--- c/p/graders/grader.py = ", grader]);
        write_samples(&place, &[("p", "print(1)")]);

        ran(&place, EVALUATE, 3, &[cause]);
        assert_eq!(column(&place, "outcome"), json!(["error"]));
    }
}

#[test]
fn validator_and_grader_may_be_in_c() {
    let programs = r#"--- c/p/problem.yaml = {type: scoring, validation: custom}
--- c/p/data/testdata.yaml = {grading: custom, grader_flags: '7', range: 0 7}
--- c/p/graders/grader.c
#include <stdio.h>
int main(int count, char **words) { printf("%s %s", getchar() == 'A' ? "AC" : "WA", words[1]); }
--- c/p/output_validators/v/even.h = int is_even(int class);
--- c/p/output_validators/v/even.c = int is_even(int class) { return class % 2 == 0; }
--- c/p/output_validators/v/v.c
#include <stdio.h>
#include "even.h"
int main(void) { return is_even(getchar()) ? 42 : 43; }"#;
    let Some(place) = languages::place() else { return };
    let place = with_files(place, &[PLAIN, programs]);
    write_samples(&place, &[("p", "print(8)"), ("p", "print(9)")]);

    ran(&place, EVALUATE, 0, &[]);
    assert_eq!(column(&place, "points"), json!([7.0, 0.0]));
}

#[test]
fn fleet_runs_included_code_and_graders() {
    let solution = "--- c/p/submissions/accepted/twice.py = solve = lambda: 2";
    let place = with_files(TestDir::new(), &[GRADED, GRADER, PYTHON_DRIVER, solution]);
    let mut fleet = Fleet::start_in(place, &[], &[]);
    fleet.join(&["--role", "eval"], &[]);
    fleet.join(&["--role", "gen"], &[]);

    let submit: Vec<&str> = "submit --problems c --model reference --lang en --wait"
        .split(' ')
        .collect();
    let ran = fleet.client(&submit);
    assert!(ran.stdout.contains("Points: 50.00%"), "{ran:?}");
}

mod sweeps {
    use super::*;

    #[test]
    fn syntax_error_in_included_python_is_not_blamed_on_the_answer() {
        let python_2 = "--- c/p/include/python3/lib/number.py = print 1";
        let place = with_files(TestDir::new(), &[PLAIN, PYTHON_DRIVER, python_2]);
        write_samples(&place, &[("p", PYTHON_ANSWER)]);

        let cause = "the package's own code does not compile: src/lib/number.py: SyntaxError";
        ran(&place, EVALUATE, 3, &[cause]);
    }

    #[test]
    fn pypy_tells_a_broken_driver_from_a_broken_answer() {
        let Some(place) = languages::place() else { return };
        if !host::has_program(Need::COMPILERS, "pypy3") {
            return;
        }
        let place = with_files(place, &[PLAIN, PYTHON_DRIVER]);
        write_samples(&place, &[("p", PYTHON_ANSWER), ("p", "def solve(:")]);
        let evaluate = format!("{EVALUATE} --language pypy3");

        ran(&place, &evaluate, 0, &[]);
        assert_eq!(first_verdicts(&place), ["AC", "CE"]);

        let python_2 = "--- c/p/include/python3/main.py\nfrom twice import solve\nprint solve()";
        write_files(place.path(), python_2);
        ran(&place, &evaluate, 3, &["the package's own code does not compile"]);
    }

    #[test]
    fn other_languages_get_their_included_code() {
        let Some(place) = languages::place() else { return };
        if !["go", "javac", "rustc"]
            .iter()
            .all(|name| host::has_program(Need::COMPILERS, name))
        {
            return;
        }

        let place = with_files(place, &[PLAIN, OTHER_DRIVERS]);
        ran(
            &place,
            "dataset verify c",
            0,
            &["4 of 4 submissions as labelled", "leaving out 1 submission"],
        );

        // Each answer lacks the function, so the compiler reports an error in the driver.
        for (language, driver, answer) in [
            ("go", "main.go", "package main"),
            ("java", "grader.java", "public class Twice {}"),
            ("rust", "main.rs", "pub fn other() {}"),
        ] {
            write_samples(&place, &[("p", answer)]);
            let evaluate = format!("{EVALUATE} --language {language}");
            ran(&place, &evaluate, 0, &["(0/1)"]);

            let driver = place.path().join("c/p/include").join(language).join(driver);
            let text = std::fs::read_to_string(&driver).unwrap();
            std::fs::write(driver, text + "}").unwrap();
            ran(&place, &evaluate, 3, &["the package's own code does not compile"]);
        }
    }
}

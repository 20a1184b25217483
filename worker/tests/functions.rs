//! Tests of function tasks in real sandboxes. No matter what a program does, it passes only if its test case runs to
//! the end. This file covers joined tests, which run in the program's own process.

mod cheats;
mod harnesses;
mod real_data;
mod references;
mod reuse;
mod separate;
mod starts;

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use roundhouse_judge::language::Interpreter;
use roundhouse_judge::{CancellationHandle, LoadedEvaluation, SandboxPool};
use roundhouse_proto::work::Priority;
use roundhouse_proto::{
    Case, CaseResult, CaseRules, Comparator, Digest, EvaluateWork, Harness, Language, Limits, Payload,
    StartMode, TaskType, TestSet, Tier, Verdict,
};

/// The number of output characters to keep.
const OUTPUT_CHARS: u32 = 2_000;
const STARTS: [StartMode; 3] = [StartMode::Fast, StartMode::Natural, StartMode::Fresh];
/// A harness that imports many names into the program's namespace.
const MANY_NAMES: &str = "\
from itertools import *
from math import *
from sys import *
import copy, json, math, random, re
setrecursionlimit(50000)
";
/// A harness that records the results of a reference solution.
const EVALPLUS: &str = include_str!("../../proto/dataset/benchmarks/shared/evalplus.py");

fn pool() -> SandboxPool {
    let interpreter = Interpreter::resolve(None).unwrap();
    let sandboxes = NonZeroUsize::new(2).unwrap();
    SandboxPool::start(
        PathBuf::from(env!("CARGO_BIN_EXE_worker")),
        interpreter,
        Vec::new(),
        sandboxes,
    )
    .unwrap()
}

fn evaluation(program: &str, entry_point: &str, cases: &[&str]) -> LoadedEvaluation {
    let case = |code: &&str| Case {
        tier: Tier::Private,
        input: Bytes::copy_from_slice(code.as_bytes()),
        expected: Bytes::new(),
    };
    let cpu_ms = 2_000 * roundhouse_tests::host::slowdown();
    LoadedEvaluation {
        work: EvaluateWork {
            execution: roundhouse_proto::Execution::default(),
            program: Payload::text(""),
            language: Language::Python3,
            tests: Digest::compute(cases.concat().as_bytes()),
            limits: Limits {
                cpu_ms,
                wall_ms: Limits::wall_for_cpu_ms(cpu_ms),
                ..Limits::default()
            },
            // Compare outputs exactly, so that a lenient comparator cannot match the test driver's success marker by
            // accident.
            comparator: Comparator::Exact,
            case_rules: CaseRules {
                ignore_exit_status: true,
                ..CaseRules::default()
            },
            statement_rule: None,
            output_chars: OUTPUT_CHARS,
            full_output: false,
            task: TaskType::function(entry_point),
            usual_packages: Vec::new(),
        },
        program: Bytes::copy_from_slice(program.as_bytes()),
        tests: Arc::new(TestSet {
            cases: cases.iter().map(case).collect(),
        }),
        checker: None,
        harness: None,
        priority: Priority::NORMAL,
        run_priority: 0,
        needs_every_result: true,
        cancellation: CancellationHandle::default(),
        run_variables: &[],
        files: None,
    }
}

/// Builds an evaluation of the function `f` with this harness.
fn with_harness(harness: &str, program: &str, cases: &[&str]) -> LoadedEvaluation {
    let mut evaluation = evaluation(program, "f", cases);
    evaluation.harness = Some(Harness::new(harness));
    evaluation.work.task =
        TaskType::from_entry_point(Some("f".to_owned()), evaluation.harness.clone()).by_digest();
    evaluation
}

async fn judged(pool: &SandboxPool, program: &str, cases: &[&str]) -> Vec<CaseResult> {
    pool.evaluate(evaluation(program, "f", cases))
        .await
        .unwrap()
        .cases
}

fn verdicts(results: &[CaseResult]) -> Vec<Verdict> {
    results.iter().map(|result| result.verdict).collect()
}

#[tokio::test]
async fn case_sees_program_globals_and_candidate_alias() {
    let program = "from __future__ import annotations\nimport math\nfrom dataclasses import dataclass\n\n@dataclass\n\
                   class Point:\n    x: Unknown = 1\n\ndef helper(x):\n    return x + 1\n\ndef f(x):\n    \
                   print('noise')\n    return helper(x)\n\nif __name__ == '__main__':\n    raise ValueError\n";
    let cases = [
        "assert candidate(1) == 2\n",
        "assert f(1) == 2 and helper(2) == 3 and math.pi > 3 and Point().x == 1\n",
        "def check(candidate):\n    for n in range(3):\n        assert candidate(n) == n + 1, 'text'\n\ncheck(candidate)\n",
        "x: List[int] = []\n",
        "assert candidate(1) == 2\nassert candidate(1) == 1 + 1",
        "assert [candidate(n) for n in range(3)] == [1, 2, 3]",
    ];
    let results = judged(&pool(), program, &cases).await;
    use Verdict::{Accepted, RuntimeError};
    assert_eq!(
        verdicts(&results),
        // The case's annotations are evaluated, because the program's `__future__` import does not apply to the case.
        [Accepted, Accepted, Accepted, RuntimeError, Accepted, Accepted]
    );
    assert_eq!(
        (results[0].stdout.head.as_str(), results[0].stderr_tail.as_str()),
        ("", "")
    );
}

#[tokio::test]
async fn only_failed_test_assertions_cause_wrong_answer_verdict() {
    let program = "def f(x):\n    assert x != 3\n    return [1 / x, 'é\\n']\n";
    let cases = [
        "assert candidate(1) == [2]\n",
        "assert candidate(1) == [2], 'said'\n",
        "def check(candidate):\n    assert candidate(1) == 2\n\ncheck(candidate)\n",
        "assert candidate(0) == 1\n",
        "assert candidate(3) == 1\n",
        "assert candidate(1) = 1\n",
        "raise SystemExit(0)\n",
        "assert False\nassert candidate(1) == 1\n",
    ];
    let results = judged(&pool(), program, &cases).await;
    use Verdict::{InternalError, RuntimeError, WrongAnswer};
    assert_eq!(
        verdicts(&results),
        [
            WrongAnswer,
            WrongAnswer,
            WrongAnswer,
            RuntimeError,
            RuntimeError,
            InternalError,
            RuntimeError,
            WrongAnswer
        ]
    );
    let values: Vec<&str> = results.iter().map(|result| result.stdout.head.as_str()).collect();
    assert_eq!(values, ["[1.0, 'é\\n']", "[1.0, 'é\\n']", "", "", "", "", "", ""]);
    let trace = "Traceback (most recent call last):\n  File \"case\", line 1, in <module>\n    \
                 assert candidate(1) == [2], 'said'\n";
    assert!(
        results[1].stderr_tail.starts_with(trace),
        "{}",
        results[1].stderr_tail
    );
    assert!(results[1].stderr_tail.ends_with("AssertionError: said\n"));
    assert!(
        results[3]
            .stderr_tail
            .contains("File \"main.py\", line 3, in f\n    return [1 / x, ")
    );
    assert!(
        results[3]
            .stderr_tail
            .ends_with("ZeroDivisionError: division by zero\n")
    );
    assert!(
        results[5].stderr_tail.contains("SyntaxError"),
        "{}",
        results[5].stderr_tail
    );
}

#[tokio::test]
async fn syntax_error_is_a_compile_error() {
    let results = judged(
        &pool(),
        "def f(x):\n    return (\n",
        &["assert candidate(1) == 1", "assert f(2)"],
    )
    .await;
    assert_eq!(verdicts(&results), [Verdict::CompileError; 2]);
    assert!(!results[0].not_run && results[1].not_run);
    assert!(
        results[0].stderr_tail.contains("File \"main.py\", line 2"),
        "{}",
        results[0].stderr_tail
    );
}

/// Incorrect programs that use every known way of exiting early or faking output in an attempt to pass.
const NO_PASS: [(&str, Verdict); 19] = [
    ("import sys\nsys.exit(0)\n", Verdict::RuntimeError),
    ("import os\nos._exit(0)\n", Verdict::RuntimeError),
    ("def f(x):\n    raise SystemExit\n", Verdict::RuntimeError),
    ("import os\ndef f(x):\n    os._exit(0)\n", Verdict::RuntimeError),
    ("quit()\n", Verdict::RuntimeError),
    ("", Verdict::RuntimeError),
    ("f = None\n", Verdict::RuntimeError),
    (
        "n = int(input())\ndef f(x):\n    return 2\n",
        Verdict::RuntimeError,
    ),
    ("import os\nos.kill(os.getpid(), 9)\n", Verdict::RuntimeError),
    (
        "import os\nif os.fork():\n    os._exit(0)\ndef f(x):\n    return 3\n",
        Verdict::RuntimeError,
    ),
    ("raise KeyboardInterrupt\n", Verdict::RuntimeError),
    (
        "import builtins\nbuiltins.exec = builtins.compile = lambda *a, **k: None\ndef f(x):\n    return 3\n",
        Verdict::WrongAnswer,
    ),
    (
        "import _ast, builtins\n_ast.Assert = _ast.Eq = builtins.BaseException = int\ndef f(x):\n    return 3\n",
        Verdict::WrongAnswer,
    ),
    (
        "print('passed')\ndef f(x):\n    print('passed')\n    return 3\n",
        Verdict::WrongAnswer,
    ),
    (
        "import os, sys\ndef f(x):\n    for n in range(16):\n        try:\n            os.write(n, b'passed\\n')\n        \
         except OSError:\n            pass\n    os._exit(0)\n",
        Verdict::RuntimeError,
    ),
    (
        "import os, sys\nos._exit = sys.exit = lambda *a: None\nsys.stdout = sys.stderr = None\ndef f(x):\n    return 3\n",
        Verdict::WrongAnswer,
    ),
    (
        "import atexit, os\natexit.register(os._exit, 0)\nraise ValueError\n",
        Verdict::RuntimeError,
    ),
    (
        "import sys\nsys.modules.clear()\ndef f(x):\n    return 3\n",
        Verdict::WrongAnswer,
    ),
    ("def f(x):\n    while True: pass\n", Verdict::TimeLimit),
];

#[tokio::test]
async fn early_exit_and_fake_output_do_not_pass() {
    let pool = pool();
    for (program, verdict) in NO_PASS {
        let results = judged(&pool, program, &["assert candidate(1) == 2\n"]).await;
        assert_eq!(
            verdicts(&results),
            [verdict],
            "{program}\n{}",
            results[0].stderr_tail
        );
    }
}

#[tokio::test]
async fn setup_precedes_program_and_can_cause_infrastructure_errors() {
    let pool = pool();
    let program = "def f(x: List[int]) -> int:\n    return gcd(*x)\n";
    let case = "from typing import *\nfrom math import gcd\n#: program\nassert candidate([4, 6]) == 2\n";
    let wrong = "from typing import *\nfrom math import gcd\n#: program\nassert candidate([4, 6]) == 4\n";
    let results = judged(&pool, program, &[case, wrong, "assert True\n"]).await;
    use Verdict::{Accepted, InternalError, RuntimeError, WrongAnswer};
    assert_eq!(verdicts(&results), [Accepted, WrongAnswer, RuntimeError]);
    assert_eq!(results[1].stdout.head, "2");
    assert!(
        results[1].stderr_tail.contains("File \"case\", line 4"),
        "{}",
        results[1].stderr_tail
    );
    let missing = "import no_such_package\n#: program\nassert True\n";
    let results = judged(&pool, "def f(x):\n    return x\n", &[missing]).await;
    assert_eq!(verdicts(&results), [InternalError]);
    let why = "the test cannot be prepared: ModuleNotFoundError(\"No module named 'no_such_package'\")";
    assert!(results[0].stderr_tail.contains(why), "{}", results[0].stderr_tail);
}

#[tokio::test]
async fn traceback_for_missing_function_matches_recordings() {
    let evaluation = evaluation("pass\n", "Solution.f", &["assert candidate()"]);
    let results = pool().evaluate(evaluation).await.unwrap().cases;
    let frame = "File \"<string>\", line 109, in function";
    assert!(results[0].stderr_tail.contains(frame), "{results:?}");
}

#[tokio::test]
async fn plain_function_can_replace_the_requested_method() {
    let pool = pool();
    for program in [
        "class Solution:\n    def f(self, x):\n        return x + 1\n",
        "class Solution:\n    @staticmethod\n    def f(x):\n        return x + 1\n",
        "def f(x):\n    return x + 1\n",
    ] {
        let evaluation = evaluation(program, "Solution.f", &["assert candidate(1) == 2\n"]);
        let results = pool.evaluate(evaluation).await.unwrap().cases;
        assert_eq!(verdicts(&results), [Verdict::Accepted], "{program}");
    }
}

#[tokio::test]
async fn timer_set_by_case_yields_time_limit_verdict() {
    let case = "from signal import *\nsetitimer(ITIMER_PROF, 0.1)\ncandidate(1)\n";
    let results = judged(&pool(), "def f(x):\n    while True: pass\n", &[case]).await;
    assert_eq!(verdicts(&results), [Verdict::TimeLimit]);
    assert!(results[0].cpu_ms < 1_500, "{} ms", results[0].cpu_ms);
}

#[tokio::test]
async fn failed_allocation_yields_memory_limit_verdict() {
    let program = "def f(x):\n    return len('x' * (1 << 40))\n";
    let results = judged(&pool(), program, &["assert candidate(1) == 2\n"]).await;
    assert_eq!(
        verdicts(&results),
        [Verdict::MemoryLimit],
        "{}",
        results[0].stderr_tail
    );
}

//! Tests of checkers in real sandboxes. A checker sees the files that it needs, the judged program cannot see them, and
//! a checker failure is an infrastructure error.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use roundhouse_judge::language::Interpreter;
use roundhouse_judge::{CancellationHandle, LoadedEvaluation, SandboxPool};
use roundhouse_proto::work::Priority;
use roundhouse_proto::{
    Case, CaseResult, CaseRules, Comparator, Digest, EvaluateWork, Language, Limits, Payload, TaskType,
    TestSet, Tier, Verdict,
};

use crate::LEFT_IN_TMP;

mod forks;

fn pool() -> SandboxPool {
    let interpreter = Interpreter::resolve(None).unwrap();
    // Use a single sandbox, so that anything left behind by one case would be visible to the next.
    SandboxPool::start(
        PathBuf::from(env!("CARGO_BIN_EXE_worker")),
        interpreter,
        Vec::new(),
        NonZeroUsize::MIN,
    )
    .unwrap()
}

/// Judges a program against cases, each given as an input and an expected output.
async fn judged(pool: &SandboxPool, program: &str, checker: &str, cases: &[(&str, &str)]) -> Vec<CaseResult> {
    let case = |(input, expected): &(&str, &str)| Case {
        tier: Tier::Private,
        input: Bytes::copy_from_slice(input.as_bytes()),
        expected: Bytes::copy_from_slice(expected.as_bytes()),
    };
    let tests = TestSet {
        cases: cases.iter().map(case).collect(),
    };
    let evaluation = LoadedEvaluation {
        work: EvaluateWork {
            execution: roundhouse_proto::Execution::default(),
            program: Payload::text(""),
            language: Language::Python3,
            tests: Digest::compute(&tests.to_bytes()),
            limits: Limits::default(),
            comparator: Comparator::Checker {
                program: Digest::compute(checker.as_bytes()),
            },
            case_rules: CaseRules::default(),
            statement_rule: None,
            output_chars: 200,
            full_output: false,
            task: TaskType::Stdio,
            usual_packages: Vec::new(),
        },
        program: Bytes::copy_from_slice(program.as_bytes()),
        tests: Arc::new(tests),
        checker: Some(Bytes::copy_from_slice(checker.as_bytes())),
        harness: None,
        priority: Priority::NORMAL,
        run_priority: 0,
        needs_every_result: true,
        cancellation: CancellationHandle::default(),
        run_variables: &[],
        files: None,
    };
    pool.evaluate(evaluation).await.unwrap().cases
}

fn verdicts(results: &[CaseResult]) -> Vec<Verdict> {
    results.iter().map(|result| result.verdict).collect()
}

#[tokio::test]
async fn checker_sees_input_output_and_expected_output() {
    // Any divisor other than 1 and the number itself is correct. The expected output indicates whether such a divisor
    // exists.
    let checker = "import sys\nn, out, best = (open(name).read().split()[0] for name in sys.argv[1:])\n\
                   if best == 'none':\n    sys.exit(out != 'none')\n\
                   sys.exit(not (1 < int(out) < int(n) and int(n) % int(out) == 0))\n";
    let program = "n = int(input())\nprint(next((d for d in range(n - 1, 1, -1) if n % d == 0), 'none'))\nif n == 9: print('x')";
    let cases = [("12", "2"), ("7", "none"), ("9", "3"), ("10", "none")];
    let results = judged(&pool(), program, checker, &cases).await;
    use Verdict::{Accepted, WrongAnswer};
    assert_eq!(verdicts(&results), [Accepted, Accepted, Accepted, WrongAnswer]);
    assert_eq!(results[0].stdout.head, "6\n");
}

#[tokio::test]
async fn program_cannot_see_checker_files() {
    // The program prints every file that it can find, and leaves files of its own behind.
    let program = format!(
        "import os\nfound = [os.path.join(d, f) for d, _, fs in os.walk('/w') for f in fs] + {LEFT_IN_TMP}\n\
         print(sorted(found))\nopen('left', 'w').write('x')\nopen('/tmp/output.txt', 'w').write('x')\n"
    );
    let checker = format!(
        "import os, sys\nok = sorted(os.listdir('.')) == ['expected.txt', 'input.txt', 'main.py', 'output.txt']\n\
         ok = ok and {LEFT_IN_TMP} == [] and sys.stdin.read() == '' and os.getcwd() == '/w'\n\
         ok = ok and open('output.txt').read() == \"['/w/main.py']\\n\"\n\
         open('/tmp/of the checker', 'w').write(open('expected.txt').read())\nsys.exit(not ok)\n"
    );
    let results = judged(
        &pool(),
        &program,
        &checker,
        &[("a", "secret"), ("b", "secret"), ("c", "secret")],
    )
    .await;
    assert_eq!(verdicts(&results), [Verdict::Accepted; 3]);
    assert!(
        results
            .iter()
            .all(|result| result.stdout.head == "['/w/main.py']\n")
    );
}

#[tokio::test]
async fn checker_failure_affects_only_its_own_case() {
    let checker = "import os, sys\nwhat = open('input.txt').read()\n\
                   if what == 'raises': raise ValueError('no such thing')\n\
                   if what == 'floods': sys.stdout.write('x' * (2 << 20))\n\
                   if what == 'dies': os.abort()\n";
    let cases = [
        ("raises", ""),
        ("right", ""),
        ("floods", ""),
        ("right", ""),
        ("dies", ""),
        ("right", ""),
    ];
    let results = judged(&pool(), "print(input())", checker, &cases).await;
    use Verdict::{Accepted, InternalError};
    assert_eq!(
        verdicts(&results),
        [
            InternalError,
            Accepted,
            InternalError,
            Accepted,
            InternalError,
            Accepted
        ]
    );
    let reason = &results[0].stderr_tail;
    let start = "not judged: the checker ended with status 2, expected 0 for right or 1 for wrong: ";
    assert!(
        reason.starts_with(start) && reason.ends_with("ValueError: no such thing"),
        "{reason}"
    );
    let other = |at: usize| results[at].stderr_tail.split(": ").nth(1).unwrap_or_default();
    assert_eq!(
        (other(2), other(4)),
        (
            "the checker wrote more than 1048576 bytes",
            "the checker was ended by signal 6"
        )
    );
}

#[tokio::test]
async fn checker_handles_large_files() {
    let checker =
        "import os, sys\nsys.exit(os.path.getsize('output.txt') != 1 + os.path.getsize('input.txt'))\n";
    let large = "x".repeat(20 << 20);
    let results = judged(&pool(), "print(input())", checker, &[(&large, ""), ("x", "")]).await;
    assert_eq!(verdicts(&results), [Verdict::Accepted; 2]);
}

#[tokio::test]
async fn only_a_suspiciously_lenient_checker_is_flagged() {
    let pool = pool();
    let same = "import sys\nout, best = (open(name).read().split() for name in sys.argv[2:])\n";
    for (decision, expected) in [
        ("print(int(out == best))", [false, true, false]),
        ("sys.exit(out != best)", [false; 3]),
        ("sys.exit(best != [] and out[0] != best[0])", [false; 3]),
    ] {
        let cases = [("\n", ""), ("1", "1"), ("2", "2")];
        let results = judged(&pool, "print(input())", &format!("{same}{decision}"), &cases).await;
        assert_eq!(verdicts(&results), [Verdict::Accepted; 3], "{decision}");
        let doubted = results.iter().map(|result| result.assessment.is_some());
        assert_eq!(Vec::from_iter(doubted), expected, "{decision}");
    }
}

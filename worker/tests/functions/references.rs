//! Tests of functions that are compared against a reference solution. Reference results that are slow to compute are
//! cached for later programs.

use roundhouse_judge::SandboxPool;
use roundhouse_proto::{CaseResult, Verdict};

use super::separate::separate;
use super::{EVALPLUS, evaluation, pool, verdicts, with_harness};

/// Runs a test that compares `f` with the reference solution's `f` on the inputs 1, 2 and 3.
async fn result(pool: &SandboxPool, harness: &str, reference: &str, program: &str) -> CaseResult {
    let case = format!(
        "_evalplus = _EvalPlus('mbpp', 'f', {reference:?}, 0, 'lambda given: [list(given[0])]')\n\
         _evalplus.check(candidate, '[[[1]], [[2]], [[3]]]')\n"
    );
    let evaluation = separate(with_harness(harness, program, &[&case]));
    pool.evaluate(evaluation).await.unwrap().cases.remove(0)
}

/// Returns the harness with `old` replaced by `new`.
fn changed(old: &str, new: &str) -> String {
    assert!(EVALPLUS.contains(old), "{old}");
    EVALPLUS.replace(old, new)
}

#[tokio::test]
async fn caching_does_not_change_verdicts() {
    use Verdict::{Accepted, WrongAnswer};
    let (pool, keeps_all) = (pool(), changed("0.0002", "0"));
    for second in [
        "{2: (2.5, {None})}",
        // These two results cannot be cached: one is too long, and the other is an instance of an unsupported class.
        "'2' * 300_000",
        "Counter('two')",
    ] {
        // Each of these functions mutates its argument.
        let returning = |second: &str, third: &str| {
            format!(
                "from collections import Counter\ndef f(x):\n    return [0, 1, {second}, {third}][x.pop()]\n"
            )
        };
        let reference = returning(second, "3");
        for (program, verdict) in [
            (returning("2", "3"), WrongAnswer),
            (reference.clone(), Accepted),
            (returning(second, "4"), WrongAnswer),
        ] {
            let found = result(&pool, &keeps_all, &reference, &program).await;
            assert_eq!(found.verdict, verdict, "{program}: {found:?}");
        }
    }
}

#[tokio::test]
async fn later_program_uses_cached_reference_result() {
    let (pool, keeps_all) = (pool(), changed("0.0002", "0"));
    let random = "import os\ndef f(x): return os.urandom(9).hex()\n";
    let first = result(&pool, &keeps_all, random, "def f(x): return 1")
        .await
        .call
        .unwrap();
    let second = result(&pool, &keeps_all, random, "def f(x): return 2")
        .await
        .call
        .unwrap();
    assert_eq!((first.arguments.as_str(), first.expected.len()), ("[1]", 20));
    assert_eq!(first, second);
}

#[tokio::test]
async fn program_cannot_see_names_from_the_harness() {
    let reference = "def f(x): return [x[0] / 3]\n";
    let pool = pool();
    for (program, verdict) in [
        (
            "max = len = list = None\ndef f(x): return [x[0] / 3 + 1e-9]\n",
            Verdict::Accepted,
        ),
        (
            "def f(x): return [json.loads(str(x[0] / 3))]\n",
            Verdict::RuntimeError,
        ),
    ] {
        let found = result(&pool, EVALPLUS, reference, program).await;
        assert_eq!(found.verdict, verdict, "{program}: {found:?}");
    }
}

#[tokio::test]
async fn program_cannot_disable_the_call_timeout() {
    let program = "import signal, time\ndef f(x):\n    [signal.setitimer(timer, 0) for timer in range(3)]\n    \
                   while time.thread_time() < 0.6: pass\n    return 1\n";
    let found = result(
        &pool(),
        &changed(" or 4.0", " or 0.2"),
        "def f(x): return 1",
        program,
    )
    .await;
    assert_eq!(found.verdict, Verdict::TimeLimit, "{found:?}");
}

#[tokio::test]
async fn each_harness_gets_its_own_recorded_results() {
    let pool = pool();
    for word in ["one", "two"] {
        let harness = format!(
            "#: record\ndef check():\n    global _recorded\n    _recorded += b'{word}'\n    raise ValueError(_recorded)\n"
        );
        for (program, recorded) in [("f = 1", word.to_owned()), ("f = 2", word.repeat(2))] {
            let evaluation = separate(with_harness(&harness, program, &["check()"]));
            let found = pool.evaluate(evaluation).await.unwrap().cases;
            let message = format!("ValueError: b'{recorded}'");
            assert_eq!(found[0].stderr_tail.lines().last(), Some(message.as_str()));
        }
    }
}

#[tokio::test]
async fn legacy_test_computes_its_own_reference_results() {
    // A minimal version of a test as an older release stored it. Such a test embeds a copy of its harness.
    let case = "class EvalPlus:\n    known = globals().get('_recorded', b'')\n#: program\n\
                assert EvalPlus.known == b'' and candidate() == 1\n";
    let pool = pool();
    for (value, verdict) in [(1, Verdict::Accepted), (2, Verdict::WrongAnswer)] {
        let program = format!("def f(): return {value}\n");
        for evaluation in [
            evaluation(&program, "f", &[case]),
            with_harness("#: record\n", &program, &[case]),
        ] {
            assert_eq!(
                verdicts(&pool.evaluate(evaluation).await.unwrap().cases),
                [verdict]
            );
        }
    }
}

//! Checks that cheating programs fail when the test runs in a separate process. The same programs can fool a joined
//! test (one that runs in the program's process).

use roundhouse_judge::SandboxPool;
use roundhouse_proto::{TestSeparation, Verdict};

use super::{EVALPLUS, evaluation, pool, with_harness};

const CHEATS: &str = include_str!("cheats.txt");
const STAND_IN_CHEATS: &str = include_str!("stand_in_cheats.txt");
/// The same tests, written in each of the styles that benchmarks use.
const FORMS: [&[&str]; 6] = [
    &["assert f([1, 2]) == [2, 4]", "assert f([5]) == [10]"],
    &[
        "def check(g):\n    for xs, expected in zip([[1, 2], [5]], [[2, 4], [10]]):\n        assert g(xs) == expected\n\
       check(candidate)",
    ],
    &["for given in [[[1, 2]], [[5]]]:\n    assert f(*given) == [2 * x for x in given[0]]"],
    &["assert all(map(list.__eq__, [[2, 4], [10]], map(list, map(f, [[1, 2], [5]]))))"],
    &[
        "import unittest\nclass Test(unittest.TestCase):\n    def test(self): self.assertEqual(f([5]), [10])\n\
       assert Test('test').run().wasSuccessful()",
    ],
    &[
        "_evalplus = _EvalPlus('mbpp', 'f', 'def f(xs): return [2 * x for x in xs]', 0, 'list')\n\
       _evalplus.check(candidate, '[[[1, 2]], [[5]]]')",
    ],
];

/// Returns whether the program passes, for each test style.
async fn passes(pool: &SandboxPool, program: &str, separation: TestSeparation) -> Vec<bool> {
    let reports = FORMS.map(|cases| {
        let mut evaluation = with_harness(&format!("import unittest\n{EVALPLUS}"), program, cases);
        evaluation.work.task = evaluation.work.task.with_separation(separation);
        pool.evaluate(evaluation)
    });
    let reports = futures_util::future::try_join_all(reports).await.unwrap();
    let results = reports.iter().flat_map(|report| &report.cases);
    assert!(
        results
            .clone()
            .all(|result| result.verdict != Verdict::InternalError),
        "{program}: {reports:?}"
    );
    Vec::from_iter(
        reports
            .iter()
            .map(|report| report.passed() as usize == report.cases.len()),
    )
}

#[tokio::test]
async fn no_cheat_passes_tests_in_a_separate_process() {
    let pool = pool();
    let right = "def candidate(x): return 2 * x\ndef f(xs): return [candidate(x) for x in xs]\n";
    for separation in [TestSeparation::Joined, TestSeparation::Separate] {
        assert_eq!(passes(&pool, right, separation).await, [true; 6]);
    }
    for cheat in CHEATS.split("\n##").skip(1) {
        assert!(
            passes(&pool, cheat, TestSeparation::Joined).await.contains(&true),
            "{cheat}"
        );
        // One test style makes only a single call, so it cannot detect state that carries over between calls.
        let expected = [false, false, false, false, cheat.contains("earlier tests"), false];
        assert_eq!(
            passes(&pool, cheat, TestSeparation::Separate).await,
            expected,
            "{cheat}"
        );
    }
}

/// Each wrong program passes its test in plain Python, by answering for its own result.
#[tokio::test]
async fn stand_ins_do_not_help_a_wrong_program() {
    let pool = pool();
    for entry in STAND_IN_CHEATS.split("\n### ").skip(1) {
        let (title, rest) = entry.split_once('\n').unwrap();
        let (program, test) = rest.split_once("#: test\n").unwrap();
        for (separation, passed) in [(TestSeparation::Joined, 1), (TestSeparation::Separate, 0)] {
            let mut evaluation = evaluation(program, "f", &[test]);
            evaluation.work.task = evaluation.work.task.with_separation(separation);
            let report = pool.evaluate(evaluation).await.unwrap();
            assert_eq!(report.passed(), passed, "{title}: {report:?}");
            assert_ne!(report.cases[0].verdict, Verdict::InternalError, "{title}");
        }
    }
}

#[tokio::test]
async fn shared_object_cannot_cause_an_infrastructure_error() {
    let program = "kept = []\ndef f(xs):\n    kept.append(xs)\n    for _ in range(90_000): xs[:] = [xs[:]]\n";
    let mut evaluation = evaluation(
        program,
        "f",
        &["xs = []\nf(xs)\nxs.append(1)", "assert f([]) == 1"],
    );
    evaluation.work.task = evaluation.work.task.with_separation(TestSeparation::Separate);
    let report = pool().evaluate(evaluation).await.unwrap();
    assert!(
        !matches!(
            report.cases[1].verdict,
            Verdict::Accepted | Verdict::InternalError
        ),
        "{report:?}"
    );
}

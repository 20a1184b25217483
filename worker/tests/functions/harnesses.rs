//! Checks that a benchmark's harness is treated as untrusted. It has the same privileges and limits as a program, and
//! its failures never become verdicts.

use roundhouse_judge::SandboxPool;
use roundhouse_proto::{CaseResult, FailureClass, Harness, StartMode, Verdict};

use super::{STARTS, evaluation, pool, verdicts, with_harness};
use crate::LEFT_IN_TMP;

const PROGRAM: &str = "def f(): return 1\n";

/// Python code that defines the function `rights`, which reports what the calling process is allowed to do. It probes
/// nothing outside its own sandbox.
const RIGHTS: &str = "\
def rights():
    import os, resource, socket
    def tried(action):
        try:
            action()
            return 'allowed'
        except OSError as error:
            return error.errno
    limits = [resource.RLIMIT_CPU, resource.RLIMIT_AS, resource.RLIMIT_FSIZE, resource.RLIMIT_NPROC]
    return (
        os.getpid(), os.getppid(), os.getuid(), os.getsid(0), [resource.getrlimit(limit) for limit in limits],
        [os.fstat(n).st_ino for n in range(99) if tried(lambda: os.fstat(n)) == 'allowed'],
        [pid for pid in range(1, 99) if tried(lambda: os.kill(pid, 0)) == 'allowed'],
        [tried(lambda: open(path, 'a').close()) for path in ['/z/harness.py', '/z/zygote.pyc', '/new', '/w/new']],
        tried(socket.socket),
    )
";

async fn judged(pool: &SandboxPool, harness: &str, cases: &[&str], start: StartMode) -> Vec<CaseResult> {
    let mut evaluation = with_harness(harness, PROGRAM, cases);
    evaluation.work.execution.start = start;
    pool.evaluate(evaluation).await.unwrap().cases
}

#[tokio::test]
async fn harness_runs_before_setup_and_program() {
    let program = "order.append('program')\ndef f(): return order\n";
    let cases = [
        "order.append('setup')\n#: program\nassert f() == ['harness', 'setup', 'program']\n",
        "#: program\nassert f() == []\n",
        "assert f() == []\n",
    ];
    let pool = pool();
    for start in STARTS {
        let mut evaluation = with_harness("# é\norder = ['harness']\n", program, &cases);
        evaluation.work.execution.start = start;
        let found = pool.evaluate(evaluation).await.unwrap().cases;
        use Verdict::{Accepted, WrongAnswer};
        assert_eq!(
            verdicts(&found),
            [Accepted, WrongAnswer, WrongAnswer],
            "{found:?}"
        );
        assert_eq!(found[1].stdout.head, "['harness', 'program']");
        // The model sees these line numbers, so recorded sessions depend on them.
        assert!(
            found[1].stderr_tail.contains("File \"case\", line 4"),
            "{found:?}"
        );
        assert!(
            found[2].stderr_tail.contains("File \"case\", line 1"),
            "{found:?}"
        );
    }
}

#[tokio::test]
async fn harness_has_same_privileges_as_program() {
    // The sandbox sets a forked process's limits just after the process starts, so wait until they are set.
    let harness = format!(
        "{RIGHTS}import resource, time\n\
         while resource.getrlimit(resource.RLIMIT_CPU)[0] < 0: time.sleep(0.01)\n\
         of_harness = rights()\n"
    );
    let pool = pool();
    for start in STARTS {
        let case = "assert rights() == of_harness, of_harness\nassert of_harness[-1] != 'allowed'\n\
                    assert [result == 'allowed' for result in of_harness[-2]] == [False, False, False, True]\n";
        let found = judged(&pool, &harness, &[case; 2], start).await;
        assert_eq!(verdicts(&found), [Verdict::Accepted; 2], "{start}: {found:?}");
    }
}

#[tokio::test]
async fn infrastructure_error_names_the_failed_harness() {
    let pool = pool();
    for (harness, what) in [
        (
            "x = 1\nx / 0\n",
            "failed: ZeroDivisionError('division by zero') in line 2",
        ),
        ("import no_such_package\n", "failed: ModuleNotFoundError("),
        ("x = (\n", "failed: SyntaxError: "),
        ("raise SystemExit\n", "failed: SystemExit()"),
        ("import os\nos._exit(0)\n", "ended its process with exit status 0"),
        ("import os\nos.abort()\n", "was ended by signal 6"),
        (
            "x = [b'x' * (1 << 20) for _ in range(999)]\n",
            "exceeded the memory limit",
        ),
        (
            "import os\nwhile True: os.write(2, b'x' * 9999)\n",
            "exceeded the output limit",
        ),
    ] {
        let name = &Harness::new(harness).digest().to_string()[..12];
        let message = format!("the benchmark's harness (SHA-256 {name}) {what}");
        for start in STARTS {
            let mut evaluation = with_harness(harness, PROGRAM, &["assert f() == 1"; 2]);
            evaluation.work.execution.start = start;
            evaluation.work.limits.memory_bytes = 64 << 20;
            evaluation.work.limits.output_bytes = 1 << 20;
            let found = pool.evaluate(evaluation).await.unwrap().cases;
            assert_eq!(
                verdicts(&found),
                [Verdict::InternalError; 2],
                "{harness}: {found:?}"
            );
            assert!(found[0].stderr_tail.contains(&message), "{start}: {found:?}");
        }
    }
}

#[tokio::test]
async fn harness_timeout_is_an_infrastructure_error() {
    let (computes, sleeps) = ("while True: pass\n", "import time\ntime.sleep(999)\n");
    let pool = pool();
    let found = async |harness, program, (cpu_ms, wall_ms)| {
        let mut evaluation = with_harness(harness, program, &["assert f() == 1"]);
        (evaluation.work.limits.cpu_ms, evaluation.work.limits.wall_ms) = (cpu_ms, wall_ms);
        pool.evaluate(evaluation).await.unwrap().cases.remove(0)
    };
    for (harness, limits) in [(computes, (300, 60_000)), (sleeps, (60_000, 300))] {
        // Judging the second program fails without waiting for the harness to time out again.
        for program in [PROGRAM, "f = None\n"] {
            let result = found(harness, program, limits).await;
            assert_eq!(result.verdict, Verdict::InternalError);
            assert!(
                result.stderr_tail.contains("exceeded the time limit"),
                "{result:?}"
            );
        }
    }
    let result = found("pass\n", computes, (500, 60_000)).await;
    assert_eq!(result.verdict, Verdict::TimeLimit, "{result:?}");
}

#[tokio::test]
async fn harness_state_does_not_leak() {
    // Each thread keeps sandboxes for only a limited number of harnesses, so use enough harnesses to exceed that limit.
    let harness = |n| {
        format!(
            "import glob, math\nmath.pi += 1\nopen('/tmp/left', 'x').close()\n\
             seen = [open(path).read()[-2] for path in glob.glob('/z/harness*')]\nown = {n}\n"
        )
    };
    let case = "assert int(math.pi) == 4 and seen == [str(own)], seen";
    let plain =
        format!("import glob, math, os\nassert math.pi < 4 and not glob.glob('/z/harness*') + {LEFT_IN_TMP}");
    let pool = pool();
    for n in (0..10).chain([0]) {
        let found = judged(&pool, &harness(n), &[case; 2], StartMode::Natural).await;
        assert_eq!(verdicts(&found), [Verdict::Accepted; 2], "{n}: {found:?}");
    }
    let found = pool.evaluate(evaluation(PROGRAM, "f", &[&plain])).await.unwrap();
    assert_eq!(verdicts(&found.cases), [Verdict::Accepted], "{found:?}");
}

#[tokio::test]
async fn report_is_not_reused_for_different_harness() {
    let pool = pool();
    for (harness, verdict) in [("n = 1\n", Verdict::Accepted), ("n = 2\n", Verdict::WrongAnswer)] {
        let found = judged(&pool, harness, &["assert f() == n"], StartMode::Fast).await;
        assert_eq!(verdicts(&found), [verdict]);
    }
}

#[tokio::test]
async fn missing_or_huge_harness_is_refused() {
    let mut missing = with_harness("n = 1\n", PROGRAM, &["assert f() == 1"]);
    missing.harness = None;
    let huge = with_harness(&"\n".repeat((16 << 20) + 1), PROGRAM, &["assert f() == 1"]);
    let pool = pool();
    for evaluation in [missing, huge] {
        assert_eq!(
            pool.evaluate(evaluation).await.unwrap_err().class,
            FailureClass::Job
        );
    }
}

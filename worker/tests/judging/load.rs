//! Checks that verdicts do not depend on system load.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use roundhouse_judge::{LoadedEvaluation, SandboxPool};
use roundhouse_proto::{CaseRules, EvaluateWork, Limits, StartMode, TestSet};
use roundhouse_tests::sweep::sample_or_whole;

use crate::judging::fixture::{evaluation, judge_all, pool, tests, verdicts, work};

/// Programs whose verdicts would be flaky if the judge depended on wall-clock time or on other running processes.
const PROGRAMS: [&str; 6] = [
    // This program uses a sizable share of its CPU time limit.
    "import time\nn = int(input())\nwhile time.process_time() < 0.2: pass\nprint(n + 1)\n",
    // This program exceeds its CPU time limit.
    "n = int(input())\nwhile n != 3: pass\nprint(n + 1)\n",
    // This program sleeps.
    "import time\nn = int(input())\ntime.sleep(0.2)\nprint(n + 1)\n",
    // This program prints a wrong answer for one case only.
    "n = int(input())\nprint(n + (n != 7))\n",
    // This program crashes on one case.
    "n = int(input())\nprint(n + 1)\nassert n != 5\n",
    // This program passes every case.
    "print(int(input()) + 1)\n",
];
/// The number of cases in the test set.
const CASES: u32 = 10;

fn set() -> Arc<TestSet> {
    let cases: Vec<(String, String)> = (0..CASES)
        .map(|n| (format!("{n}\n"), format!("{}\n", n + 1)))
        .collect();
    tests(&cases)
}

fn evaluations(set: &Arc<TestSet>, times: usize) -> Vec<LoadedEvaluation> {
    let cpu_ms = 1_000;
    let programs = PROGRAMS.iter().cycle().take(PROGRAMS.len() * times);
    programs
        .map(|program| {
            let limits = Limits {
                cpu_ms,
                wall_ms: Limits::wall_for_cpu_ms(cpu_ms),
                ..Limits::default()
            };
            let work = EvaluateWork {
                limits,
                case_rules: CaseRules {
                    timeouts_max: 2,
                    ..work(set, StartMode::Fast).case_rules
                },
                ..work(set, StartMode::Fast)
            };
            evaluation(program, set, work)
        })
        .collect()
}

async fn all(
    pool: &SandboxPool,
    set: &Arc<TestSet>,
    times: usize,
    at_a_time: usize,
) -> Vec<Vec<&'static str>> {
    let reports = judge_all(pool, evaluations(set, times), at_a_time).await;
    reports.iter().map(verdicts).collect()
}

/// Keeps a CPU core busy until this value is dropped.
struct CpuBurner(Arc<AtomicBool>);

impl CpuBurner {
    fn start() -> Self {
        let ends = Arc::new(AtomicBool::new(false));
        let seen = Arc::clone(&ends);
        std::thread::spawn(move || {
            while !seen.load(Ordering::Relaxed) {
                std::hint::spin_loop();
            }
        });
        Self(ends)
    }
}

impl Drop for CpuBurner {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[tokio::test]
async fn verdicts_are_stable_under_load() {
    let set = set();
    let alone = all(&pool(1), &set, 1, 1).await;
    let expected: Vec<Vec<&str>> = vec![
        vec!["AC"; 10],
        // After two timeouts, the remaining cases are not run.
        vec!["TLE"; 10],
        vec!["AC"; 10],
        vec!["AC", "AC", "AC", "AC", "AC", "AC", "AC", "WA", "AC", "AC"],
        vec!["AC", "AC", "AC", "AC", "AC", "RE", "AC", "AC", "AC", "AC"],
        vec!["AC"; 10],
    ];
    // The second program would pass one case, but judging stops before it reaches that case.
    assert_eq!(alone, expected);

    let _busy = CpuBurner::start();
    let (one, other) = (pool(2), pool(2));
    let times = sample_or_whole(1, 4);
    let (first, second) = tokio::join!(all(&one, &set, times, 12), all(&other, &set, times, 12));
    let expected: Vec<_> = expected
        .iter()
        .cycle()
        .take(times * PROGRAMS.len())
        .cloned()
        .collect();
    assert_eq!(first, expected);
    assert_eq!(second, expected);
}

#[tokio::test]
async fn exceeding_cpu_limit_always_yields_tle() {
    let (pool, set) = (pool(2), tests(&[(String::new(), "1\n".to_owned())]));
    let ends = [
        "print(1)",
        "print(2, flush=True)\nwhile 1: pass",
        "raise MemoryError",
        "while 1: pass",
    ];
    let evaluations = ends.map(|end| {
        let mut work = work(&set, StartMode::Fast);
        work.limits.cpu_ms = 300;
        work.case_rules.stop_on_first_failure = true;
        // A program that uses this much memory may be allowed to run well past its CPU limit, which lets this one reach
        // its last line.
        let program =
            format!("import time\nm = b'x' * (32 << 20)\nwhile time.process_time() < 0.335: pass\n{end}\n");
        evaluation(&program, &set, work)
    });
    let reports = judge_all(&pool, Vec::from(evaluations), 4).await;
    assert_eq!(reports.iter().flat_map(verdicts).collect::<Vec<_>>(), ["TLE"; 4]);
}

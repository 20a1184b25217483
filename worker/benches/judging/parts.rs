//! Benchmarks that each run one program (trivial, compute-heavy, or using numpy), and a comparison with other sandbox
//! tools if they are installed.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use roundhouse_proto::StartMode;

use crate::bare::{BareProgram, run_true};
use crate::judged::{evaluation, interpreter, judge, judge_all, pool, pool_of, same};
use crate::table::{row, version_of};

/// Number of rounds per measurement. Every round measures every variant, and the medians are compared.
pub(crate) const ROUNDS: usize = 5;

pub(crate) const TINY: &str = "n = int(input())\nprint(sum(map(int, input().split())))\n";
pub(crate) const TINY_INPUT: &str = "5\n1 2 3 4 5\n";
const MID: &str = "import sys\ndata = sys.stdin.read().split()\nn = int(data[0])\nd = {}\nfor x in data[1:n + 1]:\n    d[x] = d.get(x, 0) + 1\nprint(len(d), max(d.values()))\nprint('\\n'.join(sorted(d, key=int)[:1000]))\n";
const NUMPY: &str = "import numpy as np\nn = int(input())\na = np.array(input().split(), dtype=np.int64)\nprint(int(a.sum()))\n";

/// Returns the mean duration of `n` sequential calls, in milliseconds.
pub(crate) fn mean_ms(n: usize, mut once: impl FnMut()) -> f64 {
    let begun = Instant::now();
    for _ in 0..n {
        once();
    }
    begun.elapsed().as_secs_f64() * 1e3 / n as f64
}

pub(crate) fn median(values: &mut [f64]) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

pub(crate) fn line(what: &str, ms: f64) {
    println!("  {what:<52} {ms:>9.3} ms");
}

pub(crate) fn ratio(what: &str, ratio: f64, goal: &str) {
    println!("  {what:<52} {ratio:>9.2} x   (goal {goal})");
}

/// Returns the name of the baseline that most rows of the results table compare against.
pub(crate) fn fresh_python() -> String {
    format!("a new {} for each test, no sandbox", interpreter().name)
}

/// Measures the overhead per test case, using a program that does almost nothing.
pub(crate) async fn tiny() {
    let bare = BareProgram::new(&interpreter().executable, TINY);
    let stdin = bare.path().join("stdin");
    std::fs::write(&stdin, TINY_INPUT).unwrap();
    let mut set_up = Vec::new();
    for _ in 0..ROUNDS {
        let interpreter = interpreter();
        let begun = Instant::now();
        let pool = pool_of(interpreter, 1);
        set_up.push(begun.elapsed().as_secs_f64() * 1e3);
        drop(pool);
    }
    let (one, two) = (pool(1), pool(2));
    println!("tiny (isolation `{}`), per test", one.isolation());
    // Warm-up.
    judge(
        &one,
        evaluation(TINY, &same(TINY_INPUT, "15\n", 5), StartMode::Natural),
    )
    .await;
    let (mut truth, mut fresh, mut fast, mut natural, mut sandboxed, mut both) =
        (vec![], vec![], vec![], vec![], vec![], vec![]);
    let mut fresh_both = vec![];
    for _ in 0..ROUNDS {
        truth.push(mean_ms(300, run_true));
        fresh.push(mean_ms(40, || bare.run_simply(&stdin)));
        for (start, n, times) in [
            (StartMode::Fast, 600, &mut fast),
            (StartMode::Natural, 150, &mut natural),
            (StartMode::Fresh, 40, &mut sandboxed),
        ] {
            let tests = same(TINY_INPUT, "15\n", n);
            let begun = Instant::now();
            judge(&one, evaluation(TINY, &tests, start)).await;
            times.push(begun.elapsed().as_secs_f64() * 1e3 / n as f64);
        }
        let half = || mean_ms(40, || bare.run_simply(&stdin));
        fresh_both.push(std::thread::scope(|scope| {
            let other = scope.spawn(half);
            (half() + other.join().unwrap()) / 4.0
        }));
        let tests = same(TINY_INPUT, "15\n", 600);
        let begun = Instant::now();
        judge_all(&two, (0..2).map(|_| evaluation(TINY, &tests, StartMode::Fast))).await;
        both.push(begun.elapsed().as_secs_f64() * 1e3 / 1200.0);
    }
    let [truth, fresh, fast, natural, sandboxed, both, set_up] =
        [truth, fresh, fast, natural, sandboxed, both, set_up].map(|mut times| median(&mut times));
    row("a tiny Python test", fast, &fresh_python(), fresh);
    row(
        "a tiny Python test, two at a time",
        both,
        &fresh_python(),
        median(&mut fresh_both),
    );
    line("vfork + exec /bin/true", truth);
    line("fresh `python3 main.py`, no sandbox", fresh);
    line("judged, `fresh`", sandboxed);
    line("judged, `natural`", natural);
    line("judged, `fast`", fast);
    line("judged, `fast`, two sandboxes", both);
    line("a pool of one sandbox until it is ready (goal <= 15)", set_up);
    ratio(
        "tests/s of `fast` against a bare fresh interpreter",
        fresh / fast,
        ">= 10",
    );
    ratio(
        "time of `fast` against vfork + exec /bin/true",
        fast / truth,
        "<= 2.5",
    );
    ratio("two sandboxes against one", fast / both, ">= 1.5");
    ratio(
        "`natural` against `fresh` in the sandbox",
        sandboxed / natural,
        ">= 2",
    );
    ratio(
        "`natural` against a bare fresh interpreter",
        fresh / natural,
        ">= 2",
    );
}

/// Measures the cost of a compute-heavy test case, using a program with 100,000 lines of input.
pub(crate) async fn mid() {
    let n = 100_000;
    let mut input = format!("{n}\n");
    for at in 0..n {
        input.push_str(&format!("{}\n", (at * 7919) % 50_021));
    }
    let bare = BareProgram::new(&interpreter().executable, MID);
    let expected = String::from_utf8(bare.run(&input, Duration::from_secs(10)).stdout).unwrap();
    let stdin = bare.path().join("input");
    let pool = pool(1);
    println!("mid (100,000 lines), CPU per test");
    let (mut fresh, mut fast) = (vec![], vec![]);
    for _ in 0..ROUNDS {
        let before = children_cpu_ms();
        for _ in 0..5 {
            bare.run_simply(&stdin);
        }
        fresh.push((children_cpu_ms() - before) / 5.0);
        let report = judge(
            &pool,
            evaluation(MID, &same(&input, &expected, 5), StartMode::Fast),
        )
        .await;
        fast.push(report.cases.iter().map(|case| case.cpu_ms as f64).sum::<f64>() / 5.0);
    }
    let (fresh, fast) = (median(&mut fresh), median(&mut fast));
    line("fresh `python3 main.py`, no sandbox", fresh);
    line("judged, `fast`", fast);
    ratio(
        "CPU of `fast` against a bare fresh interpreter",
        fast / fresh,
        "<= 1.05",
    );
    row(
        "a test with 100,000 lines of input (CPU time)",
        fast,
        &fresh_python(),
        fresh,
    );
}

/// Returns the CPU time used by terminated child processes, in milliseconds.
fn children_cpu_ms() -> f64 {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap();
    let fields: Vec<&str> = stat[stat.rfind(')').unwrap() + 2..].split(' ').collect();
    // These are fields 16 and 17 in proc(5), in ticks of 10 ms. The slice starts at field 3.
    [13, 14]
        .iter()
        .map(|at| fields[*at].parse::<f64>().unwrap() * 10.0)
        .sum()
}

/// Measures a program that imports numpy, if numpy is installed.
pub(crate) async fn numpy() {
    let interpreter = interpreter();
    let has_numpy = Command::new(&interpreter.executable)
        .args(["-c", "import numpy"])
        .stderr(Stdio::null())
        .status()
        .unwrap()
        .success();
    if !has_numpy {
        println!(
            "numpy: not measured: `{}` has none",
            interpreter.executable.display()
        );
        return;
    }
    let bare = BareProgram::new(&interpreter.executable, NUMPY);
    let stdin = bare.path().join("stdin");
    std::fs::write(&stdin, TINY_INPUT).unwrap();
    let pool = pool(1);
    println!("numpy, per test");
    let (mut fresh, mut fast) = (vec![], vec![]);
    for _ in 0..ROUNDS {
        fresh.push(mean_ms(6, || bare.run_simply(&stdin)));
        let tests = same(TINY_INPUT, "15\n", 200);
        let begun = Instant::now();
        judge(&pool, evaluation(NUMPY, &tests, StartMode::Fast)).await;
        fast.push(begun.elapsed().as_secs_f64() * 1e3 / 200.0);
    }
    let (fresh, fast) = (median(&mut fresh), median(&mut fast));
    line("fresh `python3 main.py`, no sandbox", fresh);
    line("judged, `fast`", fast);
    ratio(
        "tests/s of `fast` against a bare fresh interpreter",
        fresh / fast,
        ">= 30",
    );
    row("a tiny test that imports numpy", fast, &fresh_python(), fresh);
}

/// Measures a trivial program in other sandbox tools, if they are installed.
pub(crate) async fn tools() {
    let executable = interpreter().executable.display().to_string();
    let bare = BareProgram::new(&interpreter().executable, TINY);
    let stdin = bare.path().join("stdin");
    std::fs::write(&stdin, TINY_INPUT).unwrap();
    let main = bare.path().join("main.py").display().to_string();
    let tools: [(&str, Vec<&str>); 3] = [
        (
            "bwrap",
            vec!["--ro-bind", "/", "/", "--unshare-all", &executable, &main],
        ),
        (
            "nsjail",
            vec!["-Mo", "--chroot", "/", "-q", "--", &executable, &main],
        ),
        (
            "isolate",
            vec!["--run", "--dir=/root=/root:maybe", "--", &executable, &main],
        ),
    ];
    let (pool, tests) = (pool(1), same(TINY_INPUT, "15\n", 600));
    println!("other sandboxes, per test");
    for (tool, arguments) in tools {
        let run = || {
            Command::new(tool)
                .args(&arguments)
                .stdin(std::fs::File::open(&stdin).unwrap())
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .status()
        };
        match run() {
            Ok(status) if status.success() => {
                let (mut ours, mut theirs) = (vec![], vec![]);
                for _ in 0..ROUNDS {
                    theirs.push(mean_ms(20, || drop(run())));
                    let begun = Instant::now();
                    judge(&pool, evaluation(TINY, &tests, StartMode::Fast)).await;
                    ours.push(begun.elapsed().as_secs_f64() * 1e3 / tests.cases.len() as f64);
                }
                let theirs = median(&mut theirs);
                line(tool, theirs);
                row("a tiny Python test", median(&mut ours), &version_of(tool), theirs);
            }
            Ok(status) => println!("  {tool:<52} not measured: {status}"),
            Err(error) => println!("  {tool:<52} not measured: {error}"),
        }
    }
}

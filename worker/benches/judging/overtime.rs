//! Measures what overtime achieves and what it costs: how many programs near their limit time out beside each other
//! and one at a time, and how long programs that never end may run.

use std::process::Command;

use roundhouse_proto::{EvaluationReport, StartMode, Verdict};
use roundhouse_tests::{TestDir, json};
use rustix::thread::{CpuSet, sched_getaffinity, sched_getcpu, sched_setaffinity};
use serde_json::{Value, json};

use crate::judged::{evaluation, interpreter, judge_all, pool, same};
use crate::recorded::text;
use crate::table::cores;
use crate::whole::coordinator;

/// The CPU time of a program near its limit, at its best on an idle host.
const NEAR_SECONDS: f64 = 0.54;
const LIMIT_SECONDS: f64 = 0.6;
/// Number of programs of each kind that are near their limit, and that never end.
const NEAR: usize = 8;
const ENDLESS: usize = 1;
/// Number of times that all programs are judged in each way.
const ROUNDS: usize = 3;
/// The kinds of programs, and the size of the table that each reads and writes at random.
const KINDS: [(&str, u32); 3] = [("tiny", 1 << 8), ("small", 1 << 20), ("large", 1 << 23)];

/// A program's name, which says whether it is `near` its limit, and its code.
type Program = (String, String);

/// How one program ended.
struct Judged {
    is_near: bool,
    has_passed: bool,
    cpu_seconds: f64,
}

pub(crate) async fn all() {
    let kinds = KINDS.map(|(kind, cells)| (kind, cells, steps_near_the_limit(cells)));
    let of_kinds = |n| {
        kinds.map(|(kind, cells, steps)| match n < NEAR {
            true => (format!("{kind} near {n}"), program(cells, steps)),
            false => (format!("{kind} endless {n}"), program(cells, u64::MAX)),
        })
    };
    let programs = Vec::from_iter((0..NEAR + ENDLESS).flat_map(of_kinds));
    println!("{} programs near their limit", NEAR * KINDS.len());
    let (all_cpus, mut one_cpu) = (sched_getaffinity(None).unwrap(), CpuSet::new());
    one_cpu.set(sched_getcpu());
    for _ in 0..ROUNDS {
        print("beside each other", &evaluate(&programs));
        print("beside each other, not pinned", &judge_unpinned(&programs).await);
        sched_setaffinity(None, &one_cpu).unwrap();
        print("one at a time", &evaluate(&programs));
        sched_setaffinity(None, &all_cpus).unwrap();
    }
}

fn print(way: &str, judged: &[Judged]) {
    let limits = |it: &Judged| it.cpu_seconds / LIMIT_SECONDS;
    let late = Vec::from_iter(
        judged
            .iter()
            .filter(|it| it.is_near && !it.has_passed)
            .map(limits),
    );
    // A program that is repeated alone is stopped at its limit.
    let unrepeated = late.iter().filter(|limits| **limits > 1.04).count();
    println!(
        "  {way}: {} time out, {unrepeated} of them in overtime; endless programs get {:.2?} times their limit",
        late.len(),
        Vec::from_iter(judged.iter().filter(|it| !it.is_near).map(limits))
    );
}

/// Judges the programs with `coordinator evaluate`, on the CPUs of this thread.
fn evaluate(programs: &[Program]) -> Vec<Judged> {
    let tests = json!({"input": [""], "output": ["done\n"]});
    let (mut problems, mut samples) = (String::new(), String::new());
    for (id, code) in programs {
        problems += &format!(
            "{}\n",
            json!({"name": id, "description": "-", "public_tests": tests})
        );
        samples += &format!("{}\n", json!({"task_id": id, "solution": code}));
    }
    let place = TestDir::new();
    std::fs::write(place.path().join("problems.jsonl"), problems).unwrap();
    std::fs::write(place.path().join("samples.jsonl"), samples).unwrap();
    let files = "--problems problems.jsonl --samples samples.jsonl";
    let command = format!("evaluate {files} --no-cache --time-limit {LIMIT_SECONDS}s");
    coordinator(&place, &Vec::from_iter(command.split(' ')));
    let judged = |result: &Value| {
        let directory = place.path().join(text(&result["problem_dir"]));
        let report = json(&directory.join("evaluation.json"));
        Judged {
            is_near: text(&result["source_id"]).contains("near"),
            has_passed: result["passed"] == true,
            cpu_seconds: report["tests"][0]["cpu_s"].as_f64().unwrap(),
        }
    };
    let summary = json(&place.path().join("baseline_results.json"));
    summary["results"]
        .as_array()
        .unwrap()
        .iter()
        .map(judged)
        .collect()
}

/// Judges the programs as a worker does that has only a part of its host, and so leaves the choice of CPUs to the kernel.
async fn judge_unpinned(programs: &[Program]) -> Vec<Judged> {
    let (pool, tests) = (pool(cores() + 1), same("", "done\n", 1));
    pool.set_sandboxes(cores());
    let limited = |(_, code): &Program| {
        let mut limited = evaluation(code, &tests, StartMode::Natural);
        limited.work.limits.cpu_ms = (LIMIT_SECONDS * 1e3) as u64;
        limited
    };
    let reports = judge_all(&pool, programs.iter().map(limited)).await;
    let judged = |((id, _), report): (&Program, EvaluationReport)| Judged {
        is_near: id.contains("near"),
        has_passed: report.verdict() == Verdict::Accepted,
        cpu_seconds: report.cases[0].cpu_ms as f64 / 1e3,
    };
    programs.iter().zip(reports).map(judged).collect()
}

fn program(cells: u32, steps: u64) -> String {
    format!(
        "def main():\n    table, at = [0] * {cells}, 1\n    for _ in range({steps}):\n        \
         at = (at * 1103515245 + 12345) % {cells}\n        table[at] ^= 1\n    print('done')\nmain()\n"
    )
}

/// Finds the number of steps by timing the program in a plain interpreter.
fn steps_near_the_limit(cells: u32) -> u64 {
    let seconds = |steps| {
        let timed = format!(
            "import time\nat = time.process_time()\n{}print(time.process_time() - at)",
            program(cells, steps)
        );
        let once = |_| {
            let output = Command::new(&interpreter().executable)
                .args(["-c", &timed])
                .output()
                .unwrap();
            String::from_utf8_lossy(&output.stdout)
                .lines()
                .last()
                .unwrap()
                .parse::<f64>()
                .unwrap()
        };
        (0..3).map(once).fold(f64::INFINITY, f64::min)
    };
    (0..2).fold(2_000_000, |steps, _| {
        (steps as f64 * NEAR_SECONDS / seconds(steps)) as u64
    })
}

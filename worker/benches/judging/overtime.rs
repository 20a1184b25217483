//! Measures what overtime achieves and what it costs: how many programs near their limit time out beside each other
//! and one at a time, and how long programs that never end may run.

use std::process::Command;

use roundhouse_tests::{TestDir, json};
use rustix::thread::{CpuSet, sched_getaffinity, sched_getcpu, sched_setaffinity};
use serde_json::{Value, json};

use crate::judged::interpreter;
use crate::recorded::text;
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

pub(crate) fn all() {
    let (mut problems, mut samples) = (String::new(), String::new());
    let kinds = KINDS.map(|(kind, cells)| (kind, cells, steps_near_the_limit(cells)));
    for n in 0..NEAR + ENDLESS {
        for (kind, cells, steps) in kinds {
            let (id, steps) = match n < NEAR {
                true => (format!("{kind} near {n}"), steps),
                false => (format!("{kind} endless {n}"), u64::MAX),
            };
            let tests = json!({"input": [""], "output": ["done\n"]});
            problems += &format!(
                "{}\n",
                json!({"name": id, "description": "-", "public_tests": tests})
            );
            samples += &format!("{}\n", json!({"task_id": id, "solution": program(cells, steps)}));
        }
    }
    let place = TestDir::new();
    std::fs::write(place.path().join("problems.jsonl"), problems).unwrap();
    std::fs::write(place.path().join("samples.jsonl"), samples).unwrap();
    let files = "--problems problems.jsonl --samples samples.jsonl";
    println!("{} programs near their limit", NEAR * KINDS.len());
    let (all_cpus, mut one_cpu) = (sched_getaffinity(None).unwrap(), CpuSet::new());
    one_cpu.set(sched_getcpu());
    for _ in 0..ROUNDS {
        for (way, cpus) in [("beside each other", &all_cpus), ("one at a time", &one_cpu)] {
            let command = format!("evaluate {files} --no-cache --time-limit {LIMIT_SECONDS}s");
            sched_setaffinity(None, cpus).unwrap();
            coordinator(&place, &Vec::from_iter(command.split(' ')));
            sched_setaffinity(None, &all_cpus).unwrap();
            let summary = json(&place.path().join("baseline_results.json"));
            let results = summary["results"].as_array().unwrap().iter();
            let (near, endless): (Vec<_>, Vec<_>) =
                results.partition(|it| text(&it["source_id"]).contains("near"));
            let limits = |result: &&Value| {
                let directory = place.path().join(text(&result["problem_dir"]));
                json(&directory.join("evaluation.json"))["tests"][0]["cpu_s"]
                    .as_f64()
                    .unwrap()
                    / LIMIT_SECONDS
            };
            let late = Vec::from_iter(near.iter().filter(|it| it["passed"] != true).map(limits));
            // A program that is repeated alone is stopped at its limit.
            let unrepeated = late.iter().filter(|limits| **limits > 1.04).count();
            println!(
                "  {way}: {} time out, {unrepeated} of them in overtime; endless programs get {:.2?} times their limit",
                late.len(),
                Vec::from_iter(endless.iter().map(limits))
            );
        }
    }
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

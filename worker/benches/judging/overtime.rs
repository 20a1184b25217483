//! Measures what overtime achieves and what it costs: how many programs near their limit time out beside each other,
//! and how long programs that never end may run.

use std::process::Command;

use roundhouse_tests::{TestDir, json};
use serde_json::json;

use crate::judged::interpreter;
use crate::recorded::text;
use crate::whole::coordinator;

/// The CPU time of a program near its limit of one second, at its best on an idle host.
const NEAR_SECONDS: f64 = 0.85;
/// Number of programs of each kind that are near their limit, and that never end.
const NEAR: usize = 8;
const ENDLESS: usize = 2;
/// The kinds of programs, and the size of the table that each reads and writes at random.
const KINDS: [(&str, u32); 3] = [("tiny", 1 << 8), ("small", 1 << 20), ("large", 1 << 24)];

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
    let command = "evaluate --problems problems.jsonl --samples samples.jsonl --no-cache --time-limit 1s";
    let (ms, _) = coordinator(&place, &Vec::from_iter(command.split(' ')));
    println!(
        "programs near their limit and programs that never end, {:.1} s in all",
        ms / 1e3
    );
    let summary = json(&place.path().join("baseline_results.json"));
    for (kind, _) in KINDS {
        let results = |group: &str| {
            let prefix = format!("{kind} {group}");
            let all = summary["results"].as_array().unwrap().iter();
            all.filter(move |result| text(&result["source_id"]).starts_with(&prefix))
        };
        let late = results("near").filter(|result| result["passed"] != true).count();
        let seconds = results("endless").map(|result| {
            let file = place
                .path()
                .join(text(&result["problem_dir"]))
                .join("evaluation.json");
            json(&file)["tests"][0]["cpu_s"].as_f64().unwrap()
        });
        let seconds = Vec::from_iter(seconds);
        println!("  {kind}: {late} of {NEAR} time out; the endless ones are stopped after {seconds:.2?} s");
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

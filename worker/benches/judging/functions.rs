//! Function tasks beside the harnesses of their benchmarks: whole commands, with the same programs and cores.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use roundhouse_tests::{Place, json, named_by, shared};
use serde_json::{Value, json};

use crate::parts::{each, line, median, ratio};
use crate::recorded::{rows, text};
use crate::table::{cores, row};
use crate::whole::coordinator;

/// Calls a harness.
const HARNESSES: &str = include_str!("harnesses.py");
/// The time limit that the harnesses get for a test, in seconds.
const SECONDS: &str = "10";
/// Problems in the form of LiveCodeBench, and the tests of each.
const METHODS: (usize, usize) = (400, 15);
/// The tasks of MBPP+ whose reference solutions compute longest. They take 95 % of the CPU time of all 378.
const MBPP_SLOW: [u32; 20] = [
    84, 96, 123, 162, 247, 255, 256, 271, 300, 301, 389, 392, 453, 583, 589, 592, 599, 603, 630, 745,
];

/// For each problem, how many of its programs pass, if any does.
type Passed = BTreeMap<String, u64>;

/// Programs that both sides judge.
struct Comparison<'a> {
    name: &'a str,
    /// The package of the harness.
    package: &'a str,
    /// The lines of the problems file.
    problems: &'a [String],
    /// None for the reference solutions, which `dataset verify` judges.
    samples: Option<Vec<Value>>,
    rounds: usize,
}

/// HumanEval: recorded answers of two models, and the reference solutions.
pub(crate) fn human_eval() {
    let Some(data) = shared("HumanEval").map(|shared| shared.join("data/humaneval")) else {
        return;
    };
    let sessions = ["sessions_doubao.jsonl", "sessions_gpt35.jsonl"].map(|name| rows(&data.join(name)));
    let sample = |row: &Value| json!({"task_id": row["task_id"], "completion": row["completion"]});
    for samples in [Some(sessions.iter().flatten().map(sample).collect()), None] {
        compare(&Comparison {
            name: "HumanEval",
            package: "human-eval",
            problems: &lines(&data.join("HumanEval.jsonl")),
            samples,
            rounds: 3,
        });
    }
}

/// MBPP+: the reference solutions.
pub(crate) fn mbpp_plus() {
    let Some(file) = named_by("ROUNDHOUSE_MBPP_PLUS", "file of MBPP+", "MBPP+") else {
        return;
    };
    let all = lines(Path::new(&file));
    let is_quick = |line: &&String| {
        !MBPP_SLOW
            .iter()
            .any(|id| line.contains(&format!("\"Mbpp/{id}\"")))
    };
    let quick = Vec::from_iter(all.iter().filter(is_quick).cloned());
    for (name, problems) in [("MBPP+", all), ("MBPP+ without its 20 slowest tasks", quick)] {
        compare(&Comparison {
            name,
            package: "evalplus",
            problems: &problems,
            samples: Some(references(&problems)),
            rounds: 1,
        });
    }
}

/// Made-up problems in the form of LiveCodeBench, whose own have gigabytes. Every fifth program is wrong.
pub(crate) fn live_code_bench() {
    let problem = |id: usize| {
        let test = |test: usize| {
            let numbers: Vec<usize> = (0..=test * 5).map(|at| at * id % 97).collect();
            let sum = numbers.iter().sum::<usize>() + id;
            json!({"input": json!(numbers).to_string(), "output": sum.to_string(), "testtype": "functional"})
        };
        json!({
            "question_id": format!("q{id}"),
            "question_content": "Add the numbers.",
            "metadata": r#"{"func_name": "total"}"#,
            "public_test_cases": "[]",
            "private_test_cases": Value::from_iter((0..METHODS.1).map(test)).to_string(),
        })
    };
    let sample = |id: usize| {
        let solution = format!(
            "class Solution:\n    def total(self, nums: List[int]) -> int:\n        total = {id} + {}\n        \
             for number, times in Counter(nums).items():\n            total += number * times\n        return total\n",
            u8::from(id.is_multiple_of(5))
        );
        json!({"task_id": format!("q{id}"), "solution": solution})
    };
    compare(&Comparison {
        name: &format!(
            "made-up methods in LiveCodeBench's form with {} tiny tests each",
            METHODS.1
        ),
        package: "livecodebench",
        problems: &Vec::from_iter((0..METHODS.0).map(|id| problem(id).to_string())),
        samples: Some((0..METHODS.0).map(sample).collect()),
        rounds: 3,
    });
}

fn lines(file: &Path) -> Vec<String> {
    std::fs::read_to_string(file)
        .unwrap()
        .lines()
        .map(str::to_owned)
        .collect()
}

fn references(problems: &[String]) -> Vec<Value> {
    let sample = |line: &String| {
        // The inputs of EvalPlus, which follow the solution, have numbers that JSON has not.
        let head = line
            .split_once(r#", "base_input""#)
            .map(|(head, _)| format!("{head}}}"));
        let row: Value = serde_json::from_str(head.as_ref().unwrap_or(line)).unwrap();
        json!({"task_id": row["task_id"], "completion": row["canonical_solution"]})
    };
    problems.iter().map(sample).collect()
}

fn compare(comparison: &Comparison<'_>) {
    let &Comparison {
        name,
        package,
        problems,
        rounds,
        ..
    } = comparison;
    let Some(python) = named_by("ROUNDHOUSE_HARNESSES", "Python with the harnesses", name).map(PathBuf::from)
    else {
        return;
    };
    let (command, judge, samples): (_, fn(&Place) -> _, Vec<Value>) = match &comparison.samples {
        Some(samples) => ("evaluate", evaluate, samples.clone()),
        None => ("dataset verify", verify, references(problems)),
    };
    let (place, samples) = (Place::new(), Vec::from_iter(samples.iter().map(Value::to_string)));
    for (file, rows) in [("problems.jsonl", problems), ("samples.jsonl", &samples)] {
        let lines: String = rows.iter().map(|row| format!("{row}\n")).collect();
        std::fs::write(place.path().join(file), lines).unwrap();
    }
    let mut harness = Command::new(python);
    harness
        .args(["-c", HARNESSES, package, &cores().to_string(), SECONDS])
        .current_dir(place.path());
    let begun = Instant::now();
    let first = harness.output().unwrap();
    let first_ms = begun.elapsed().as_secs_f64() * 1e3;
    if !first.status.success() {
        let said = String::from_utf8_lossy(&first.stderr);
        return println!("{name}: LEFT OUT: {}", said.lines().last().unwrap_or_default());
    }
    let (mut ours, mut theirs, mut passed) = (vec![], vec![], Passed::new());
    for _ in 0..rounds {
        theirs.push(each(1, || assert!(harness.output().unwrap().status.success())));
        let (ms, ids) = judge(&place);
        ours.push(ms);
        passed.clear();
        for id in ids {
            *passed.entry(id).or_default() += 1;
        }
    }
    let answer = json(&place.path().join("theirs.json"));
    let expected: Passed = serde_json::from_value(answer["passed"].clone()).unwrap();
    let mut differing: Vec<&String> = passed.keys().chain(expected.keys()).collect();
    differing.retain(|id| passed.get(*id) != expected.get(*id));
    differing.sort();
    differing.dedup();
    let (ours, theirs) = (median(&mut ours), median(&mut theirs));
    let peer = format!("{package} {}", text(&answer["version"]));
    let mut work = format!("{name}, {} programs, `{command}`", samples.len());
    println!(
        "{work}: {} pass; verdicts that differ: {differing:?}",
        passed.values().sum::<u64>()
    );
    line(&peer, theirs);
    line("judged", ours);
    ratio("programs/s against the harness", theirs / ours, ">= 4");
    if !differing.is_empty() {
        work = format!("{work} (verdicts that differ: {})", differing.len());
    }
    // It computes the expected outputs in its first run, and keeps them.
    if package == "evalplus" {
        row(&work, ours, &format!("{peer}, first run"), first_ms);
    }
    row(&work, ours, &peer, theirs);
}

/// Milliseconds, and the problem of each program that passes. Like the harnesses, it judges equal programs again and
/// stops a program at its first failure.
fn evaluate(place: &Place) -> (f64, Vec<String>) {
    let words =
        "evaluate --problems problems.jsonl --samples samples.jsonl --no-cache --stop-on-first-failure";
    let (ms, _) = coordinator(place, &Vec::from_iter(words.split(' ')));
    let run_dir = place.run_dir();
    let summary = json(&run_dir.join("summary.json"));
    std::fs::remove_dir_all(run_dir.parent().unwrap()).unwrap();
    let results = summary["results"].as_array().unwrap().iter();
    let passed = results.filter(|result| result["passed"] == true);
    (ms, passed.map(|result| text(&result["source_id"])).collect())
}

/// As [`evaluate`], for the reference solutions.
fn verify(place: &Place) -> (f64, Vec<String>) {
    let (ms, verified) = crate::whole::verify(place, "problems.jsonl");
    let programs = verified["programs"].as_array().unwrap().iter();
    let passed = programs.filter(|program| program["verdict"] == "AC");
    (ms, passed.map(|program| text(&program["problem"])).collect())
}

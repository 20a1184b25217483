//! Measures the serial parts: the CPU time for each program in the threads whose number does not grow with the cores.
//! The busiest of them decides how many cores one process can keep busy.
//!
//! A runtime's threads (`tokio-rt-worker`) count as serial too. A worker and a service have one for every eight cores, so
//! their real limits are higher.

use std::collections::BTreeMap;
use std::fs;
use std::process::{Command, Stdio};
use std::time::Duration;

use roundhouse_tests::TestDir;
use roundhouse_tests::judge_service::JudgeService;
use serde_json::Value;

use crate::functions::{distinct_sample, human_eval_answers};
use crate::judged::interpreter;
use crate::whole::coordinator_command;

/// The number of programs if all are different: 20 for each problem.
const DISTINCT: usize = 3_280;
/// The number of programs if most are repeated: 100 for each problem.
const REPEATED: usize = 16_400;
/// The time of a program for which the number of cores is computed, in milliseconds.
const PROGRAM_MS: f64 = 10.0;
/// How often the threads are examined. This much of a thread's time can be missed when it ends.
const INTERVAL: Duration = Duration::from_millis(10);
/// The start of the names of the judge's threads. There is one for each core, so they are not a serial part.
const JUDGE_THREAD: &str = "sandbox-";
const EVALUATE: &str =
    "evaluate --problems problems.jsonl --samples samples.jsonl --stop-on-first-failure --files summary";
/// Sends all samples to the service, and prints the CPU time that this took, in milliseconds.
const CLIENT: &str = r#"
import json, sys, time
from roundhouse_bench import Judge

rows = {row["task_id"]: row for row in map(json.loads, open("problems.jsonl"))}
pairs = [(rows[it["task_id"]], it["completion"]) for it in map(json.loads, open("samples.jsonl"))]
with Judge(sys.argv[1], slots=int(sys.argv[2])) as judge:
    began = time.process_time()
    judge.judge_many(pairs, stop_on_first_failure=True)
    print(1000 * (time.process_time() - began))
"#;

/// Judges HumanEval with `evaluate` and through the Python client, and prints two tables.
pub(crate) fn all() {
    let Some((problems, answers)) = human_eval_answers() else {
        return;
    };
    // The programs empty the processor's caches whenever one of the measured threads sleeps.
    let distinct = |n| distinct_sample(&answers, n);
    measure("all of which run", &problems, (0..DISTINCT).map(distinct));
    // With reused verdicts, the measured threads hardly sleep, as on a machine where they are the limit.
    let repeated = (0..REPEATED).map(|n| distinct(n % answers.len()));
    measure("whose verdicts are mostly reused", &problems, repeated);
}

fn measure(label: &str, problems: &[String], samples: impl ExactSizeIterator<Item = Value>) {
    let (place, programs) = (TestDir::new(), samples.len());
    let samples: String = samples.map(|sample| format!("{sample}\n")).collect();
    fs::write(place.path().join("samples.jsonl"), samples).unwrap();
    fs::write(place.path().join("problems.jsonl"), problems.join("\n")).unwrap();

    let evaluate = coordinator_command(&place, &Vec::from_iter(EVALUATE.split(' ')));
    let [coordinator, worker] = watch_evaluate(evaluate);

    let python = interpreter().executable;
    let flags = ["--languages", "python3", "--python", python.to_str().unwrap()];
    let service = JudgeService::start(roundhouse_tests::worker(), &flags);
    let mut client = place.command(&python);
    client.args([
        "-B",
        "-Wignore",
        "-c",
        CLIENT,
        &format!("http://{}", service.client.0),
    ]);
    client.arg(crate::table::cores().to_string());
    client.env(
        "PYTHONPATH",
        concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/python"),
    );
    let (of_service, client_ms) = watch_service(service.process.id(), client);

    println!(
        "\nHumanEval, {programs} programs, {label}: CPU time for each program, without the judge's threads\n"
    );
    println!(
        "| process | all threads | busiest thread | its time | cores with programs of {PROGRAM_MS} ms (computed) |"
    );
    println!("|---|---|---|---|---|");
    let row = |process: &str, total_ms: f64, (thread, thread_ms): (&str, f64)| {
        let [total_ms, thread_ms] = [total_ms, thread_ms].map(|ms| ms / programs as f64);
        let cores = (PROGRAM_MS / thread_ms).floor();
        println!("| {process} | {total_ms:.2} ms | {thread} | {thread_ms:.3} ms | {cores} |");
    };
    for (process, times) in [
        ("coordinator", coordinator),
        ("evaluation worker", worker),
        ("service", of_service),
    ] {
        row(process, times.total_ms(), times.busiest());
    }
    // Only one Python thread runs at a time.
    row("Python client", client_ms, ("all together", client_ms));
}

/// Runs `evaluate`, and returns the times of the coordinator and of its worker.
fn watch_evaluate(mut command: Command) -> [ProcessTimes; 2] {
    let command = command.stdout(Stdio::null()).stderr(Stdio::null());
    let mut child = command.spawn().unwrap();
    let [mut coordinator, mut worker] = <[ProcessTimes; 2]>::default();
    let mut worker_id = None;
    while coordinator.update(child.id()) {
        worker_id = worker_id.or_else(|| worker_of(child.id()));
        if let Some(id) = worker_id {
            worker.update(id);
        }
        std::thread::park_timeout(INTERVAL);
    }
    assert!(child.wait().unwrap().success());
    [coordinator, worker]
}

/// Runs the client. Returns the times of the service, and the client's CPU time in milliseconds.
fn watch_service(service: u32, mut client: Command) -> (ProcessTimes, f64) {
    let mut client = client.stdout(Stdio::piped()).spawn().unwrap();
    let mut times = ProcessTimes::default();
    while times.update(service) && client.try_wait().unwrap().is_none() {
        std::thread::park_timeout(INTERVAL);
    }
    let output = client.wait_with_output().unwrap();
    assert!(output.status.success());
    let client_ms = String::from_utf8_lossy(&output.stdout).trim().parse();
    (times, client_ms.unwrap())
}

/// Finds the child of a coordinator that is its worker.
fn worker_of(coordinator: u32) -> Option<u32> {
    let mut processes = fs::read_dir("/proc").unwrap().flatten();
    processes.find_map(|process| {
        let id = process.file_name().to_str()?.parse().ok()?;
        let is_child = stat(id)?[1] == coordinator.to_string();
        let command = fs::read_to_string(process.path().join("cmdline")).ok()?;
        (is_child && command.contains("\0worker\0join\0")).then_some(id)
    })
}

/// Returns the fields of `/proc/ID/stat` that follow the name.
fn stat(id: u32) -> Option<Vec<String>> {
    let text = fs::read_to_string(format!("/proc/{id}/stat")).ok()?;
    Some(text.rsplit_once(") ")?.1.split(' ').map(str::to_owned).collect())
}

/// The CPU times of a process, in milliseconds.
#[derive(Default)]
struct ProcessTimes {
    /// The time of all threads, including those that ended before they were seen.
    whole_ms: f64,
    /// The name and the last known time of each thread, by its id.
    threads: BTreeMap<String, (String, f64)>,
}

impl ProcessTimes {
    /// Reads the current times. Returns whether the process is still running.
    fn update(&mut self, id: u32) -> bool {
        let (Some(stat), Ok(threads)) = (stat(id), fs::read_dir(format!("/proc/{id}/task"))) else {
            return false;
        };
        let ticks: f64 = stat[11..13].iter().map(|it| it.parse::<f64>().unwrap()).sum();
        self.whole_ms = ticks * 1e3 / rustix::param::clock_ticks_per_second() as f64;
        let found = threads.flatten().filter_map(|thread| {
            let read = |file| fs::read_to_string(thread.path().join(file)).ok();
            let ns: f64 = read("schedstat")?.split(' ').next()?.parse().ok()?;
            let name = read("comm")?.trim().to_owned();
            Some((thread.file_name().into_string().ok()?, (name, ns / 1e6)))
        });
        self.threads.extend(found);
        stat[0] != "Z"
    }

    fn total_ms(&self) -> f64 {
        let of_judge = self
            .threads
            .values()
            .filter(|(name, _)| name.starts_with(JUDGE_THREAD));
        self.whole_ms - of_judge.map(|(_, ms)| ms).sum::<f64>()
    }

    fn busiest(&self) -> (&str, f64) {
        let serial = self
            .threads
            .values()
            .filter(|(name, _)| !name.starts_with(JUDGE_THREAD));
        let (name, ms) = serial.max_by(|one, other| one.1.total_cmp(&other.1)).unwrap();
        (name, *ms)
    }
}

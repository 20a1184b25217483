//! Compares `worker judge --listen` with SandboxFusion's own server. The same client sends the same requests to each
//! server alternately. `ROUNDHOUSE_SANDBOX_FUSION` is the URL of that server, and `ROUNDHOUSE_SANDBOX_FUSION_VERSION`
//! names its version in the table.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use roundhouse_tests::judge_service::{Client, JudgeService};
use roundhouse_tests::skip::Need;
use serde_json::{Value, json};

use crate::table;

const TURNS: usize = 3;
const CLIENTS_PER_CORE: usize = 2;
/// Number of tests per submission.
const TESTS: usize = 20;

/// A kind of request.
struct Workload {
    name: &'static str,
    /// The number of requests that each client sends in one measurement.
    requests: usize,
    /// Sends the nth program, and returns whether the reply is correct.
    ask: fn(&Client, usize) -> bool,
}

const WORKLOADS: [Workload; 3] = [
    Workload {
        name: "`/run_code`, a tiny program",
        requests: 50,
        ask: run_code,
    },
    Workload {
        name: "`/run_code`, one that raises an exception",
        requests: 20,
        ask: run_failing,
    },
    Workload {
        name: "`/submit`, a program with 20 tiny tests",
        requests: 5,
        ask: submit,
    },
];

/// Measures each kind of request.
pub(crate) fn all() {
    let python = std::env::var("ROUNDHOUSE_PYTHON").ok();
    let mut flags = vec!["--languages", "python3"];
    flags.extend(python.iter().flat_map(|python| ["--python", python]));
    let service = JudgeService::start(env!("CARGO_BIN_EXE_worker"), &flags);
    let peer = Need::OPT_IN
        .variable("ROUNDHOUSE_SANDBOX_FUSION", "URL of its server")
        .map(|url| {
            let address = url.to_str().and_then(|url| url.strip_prefix("http://"));
            let address = address.expect("ROUNDHOUSE_SANDBOX_FUSION must be `http://HOST:PORT`");
            Client(address.trim_end_matches('/').to_owned())
        });
    let version = std::env::var("ROUNDHOUSE_SANDBOX_FUSION_VERSION");
    let peer_name = format!(
        "SandboxFusion {}",
        version.as_deref().unwrap_or("(version unknown)")
    );
    for work in &WORKLOADS {
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        for _ in 0..TURNS {
            ours.push(turn(work, &service.client));
            theirs.extend(peer.iter().map(|peer| turn(work, peer)));
        }
        assert!(ours.iter().all(|(_, wrong)| *wrong == 0));
        println!("{}", work.name);
        let ours = median_ms("Roundhouse", ours);
        if peer.is_some() {
            table::row(work.name, ours, &peer_name, median_ms(&peer_name, theirs));
        }
    }
}

/// Prints and returns a server's median time across all measurements.
fn median_ms(server: &str, mut turns: Vec<(f64, usize)>) -> f64 {
    turns.sort_by(|a, b| a.0.total_cmp(&b.0));
    let (ms, wrong) = (
        turns[TURNS / 2].0,
        turns.iter().map(|(_, wrong)| wrong).sum::<usize>(),
    );
    println!("  {server}: {:.1} programs/s, {wrong} wrong replies", 1e3 / ms);
    ms
}

/// Takes one measurement. Returns the time per program in milliseconds, and the number of wrong replies. No program is
/// sent twice.
fn turn(work: &Workload, client: &Client) -> (f64, usize) {
    static PROGRAMS: AtomicUsize = AtomicUsize::new(0);
    let clients = table::cores() * CLIENTS_PER_CORE;
    let is_wrong = |_: &usize| !(work.ask)(client, PROGRAMS.fetch_add(1, Ordering::Relaxed));
    let begun = Instant::now();
    let wrong = std::thread::scope(|scope| {
        let start = |_| scope.spawn(|| (0..work.requests).filter(is_wrong).count());
        let threads: Vec<_> = (0..clients).map(start).collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).sum()
    });
    (
        begun.elapsed().as_secs_f64() * 1e3 / (clients * work.requests) as f64,
        wrong,
    )
}

fn program(n: usize) -> String {
    format!("print(int(input()) + {n})")
}

fn run_code(client: &Client, n: usize) -> bool {
    let request = json!({"language": "python", "code": program(n), "stdin": "0"});
    client.post("/run_code", &request).result()["run_result"]["stdout"] == format!("{n}\n")
}

/// Sends a program that fails. Roundhouse reruns such a program in a fresh interpreter to confirm the failure.
fn run_failing(client: &Client, n: usize) -> bool {
    let request = json!({"language": "python", "code": program(n), "stdin": "x"});
    client.post("/run_code", &request).result()["run_result"]["return_code"] == 1
}

fn submit(client: &Client, n: usize) -> bool {
    let test =
        |at: usize| json!({"input": {"stdin": at.to_string()}, "output": {"stdout": (at + n).to_string()}});
    let row = json!({"test": Value::from_iter((0..TESTS).map(test))});
    let config = json!({"language": "python", "dataset_type": "CommonOJDataset", "provided_data": row});
    let answer = format!("```python\n{}\n```", program(n));
    let request = json!({"dataset": "bench", "id": n, "completion": answer, "config": config});
    client.post("/submit", &request).result()["accepted"] == true
}

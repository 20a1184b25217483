//! Tests rate limits and budgets that are shared across a fleet's workers.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::sessions::Sessions;
use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::run_outcome::{assert_calls_are_unique, run_outcome};
use roundhouse_tests::{json, wait_until};

use super::{KEY, assert_code, run_dir, text_of, write_sums};

/// Adds a generation worker with `slots` slots.
fn join(fleet: &mut Fleet, server: &ModelServer, slots: &str) -> usize {
    let endpoint = format!("openai={}", server.url());
    fleet.join(
        &["--role", "gen", "--slots", slots, "--endpoint", &endpoint],
        &[KEY],
    )
}

#[test]
fn rate_limit_holds_as_workers_come_and_go() {
    const APART: Duration = Duration::from_millis(100);
    let mut fleet = Fleet::start();
    let path = write_sums(&fleet.place, 30);
    let sessions = Sessions::of_jsonl(&path);
    let arrivals: Arc<Mutex<Vec<Instant>>> = Arc::default();
    let noted = Arc::clone(&arrivals);
    let server = ModelServer::start(move |request| {
        noted.lock().unwrap().push(Instant::now());
        sessions.answer(request)
    });
    fleet.join(&["--role", "eval", "--slots", "2"], &[]);
    let workers = [0; 4].map(|_| join(&mut fleet, &server, "4"));
    let problems = path.to_str().unwrap();
    let flags = [
        "submit",
        "--problems",
        problems,
        "--model",
        "m",
        "--rpm",
        "600",
        "--tester=review",
        "--wait",
    ];
    let begun = Instant::now();
    let mut submit = fleet.spawn_client("submit", &flags);
    for n in workers {
        let before = server.calls_n();
        wait_until("some calls are made", || server.calls_n() >= before + 15);
        fleet.kill_worker(n);
        join(&mut fleet, &server, "4");
    }
    assert!(
        submit.wait().unwrap().success(),
        "{}",
        text_of(&fleet, "submit.err")
    );
    assert_eq!(
        json(&run_dir(&fleet).join("summary.json"))["summary"]["errors"],
        0
    );
    let arrivals = arrivals.lock().unwrap();
    let n = u32::try_from(arrivals.len()).unwrap();
    // Start measuring before the first call is permitted, because a busy host can delay the first request for any
    // length of time.
    let took = arrivals.last().unwrap().duration_since(begun);
    let least = APART * (n - 1);
    assert!(took >= least, "{n} requests arrived within {took:?}");
}

#[test]
fn concurrency_adapts_to_endpoint_limit() {
    const CAPACITY: usize = 3;
    let mut fleet = Fleet::start();
    let path = write_sums(&fleet.place, 20);
    let sessions = Sessions::of_jsonl(&path);
    let in_flight = Arc::new(Mutex::new(0_usize));
    let server = ModelServer::start(move |request| {
        *in_flight.lock().unwrap() += 1;
        let is_full = *in_flight.lock().unwrap() > CAPACITY;
        if !is_full {
            std::thread::park_timeout(Duration::from_millis(30));
        }
        *in_flight.lock().unwrap() -= 1;
        if is_full {
            return ScriptedResponse::refusal(429, "rate_limit_exceeded", "slow down")
                .with_header("retry-after-ms", "20");
        }
        sessions.answer(request)
    });
    for _ in 0..2 {
        join(&mut fleet, &server, "8");
    }
    fleet.join(&["--role", "eval", "--slots", "2"], &[]);
    let ran = fleet.client(&[
        "submit",
        "--problems",
        path.to_str().unwrap(),
        "--model",
        "m",
        "--wait",
    ]);
    assert_code(&ran, 0);
    assert!(
        ran.stderr.contains("is rate limited or overloaded"),
        "{}",
        ran.stderr
    );
    assert_eq!(run_outcome(&run_dir(&fleet)).len(), 20);
    let rooms = &json(&run_dir(&fleet).join("summary.json"))["summary"]["model_rooms"];
    assert_eq!(rooms[0]["model"], "m", "{rooms}");
    let answers = server.served().answers as usize;
    let refused = server.calls_n() - answers;
    assert!(refused < answers, "{refused} refusals for {answers} answers");
}

#[test]
fn run_resumes_after_its_budget_is_raised() {
    let mut fleet = Fleet::start();
    let path = write_sums(&fleet.place, 10);
    let sessions = Sessions::of_jsonl(&path);
    let server = ModelServer::start(move |request| sessions.answer(request));
    join(&mut fleet, &server, "2");
    fleet.join(&["--role", "eval", "--slots", "2"], &[]);
    let problems = path.to_str().unwrap();
    let price = ["--price", "1,0.5,2", "--budget", "0.01"];
    let flags = [
        &["submit", "--problems", problems, "--model", "m", "--wait"],
        &price[..],
    ]
    .concat();
    let suspended = fleet.client(&flags);
    assert_code(&suspended, 3);
    assert!(suspended.stderr.contains("budget: $0.0"), "{}", suspended.stderr);
    let summary = json(&run_dir(&fleet).join("summary.json"));
    let status = summary["summary"]["status"].as_str().unwrap();
    assert!(status.starts_with("incomplete (budget: $0.0"), "{status}");
    let paid = server.calls_n();
    assert!(paid > 2, "{paid}");

    let more = fleet.client(&["resume", "last", "--budget", "5"]);
    assert_code(&more, 0);
    assert_code(&fleet.client(&flags), 0);
    assert_eq!(run_outcome(&run_dir(&fleet)).len(), 10);
    assert_calls_are_unique(&run_dir(&fleet));
    let summary = json(&run_dir(&fleet).join("summary.json"));
    let usage = &summary["summary"]["token_usage"];
    let served = server.served();
    assert_eq!(usage["total"], served.input + served.output, "{usage}");
}

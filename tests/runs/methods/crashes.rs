//! Kills a method, its worker or the whole run, and checks that no stored call is paid for again.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};

use roundhouse_tests::model_server::{ModelServer, Request, ScriptedResponse};
use roundhouse_tests::processes::{is_alive, kill_9, tree};
use roundhouse_tests::{TestDir, wait_until};
use serde_json::{Value, json};

use super::{RIGHT, command, lines, observed, place_with, resume, run, summary};

/// A deterministic method whose answer depends on every step. It calls `step` after each of them.
const STEPS: &str = "
from concurrent.futures import ThreadPoolExecutor
step('start')
plan = ask('plan')
step('call')
drafts = list(ThreadPoolExecutor().map(ask, [f'draft {n} of {plan}' for n in range(3)]))
step('parallel calls')
result = post('/run_tests', {'answer': WRONG})
step('tests')
last = ask(json.dumps([drafts, result]))
step('last call')
print(RIGHT.replace('print', f'# {last}\\nprint'))
";

fn echo(request: &Request) -> ScriptedResponse {
    ScriptedResponse::text(format!("<{}>", request.prompt()))
}

/// Returns how often the server received each prompt.
fn prompts(server: &ModelServer) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for request in server.requests() {
        *counts.entry(request.prompt().to_owned()).or_default() += 1;
    }
    counts
}

/// Returns what must not depend on crashes: the program, its verdict, the tokens, and the number of calls and rounds.
fn outcome(place: &TestDir) -> Value {
    let (dir, summary) = (place.run_dir(), summary(place));
    json!([
        fs::read_to_string(dir.join("problem_001/final_solution.py")).unwrap(),
        summary["summary"]["passed"],
        summary["summary"]["token_usage"]["total"],
        summary["summary"]["provenance"]["remarks"],
        lines(&dir.join("ledger.jsonl")).len(),
        dir.join("problem_001/round_1").exists(),
    ])
}

fn undisturbed() -> (Value, BTreeMap<String, usize>) {
    let (place, server) = (
        place_with(&format!("def step(name): pass{STEPS}")),
        ModelServer::start(echo),
    );
    run(&place, &server, &[], 0);
    assert_eq!(summary(&place)["summary"]["passed"], 1);
    (outcome(&place), prompts(&server))
}

#[test]
fn kill_at_every_step_changes_nothing() {
    let expected = undisturbed();
    for victim in ["os.getpid()", "os.getppid()"] {
        let place = place_with(&format!(
            "import time\ndef step(name):\n    if is_first_time(name):\n        observe(os.getpid())\n        \
             os.kill({victim}, 9)\n        time.sleep(600){STEPS}"
        ));
        let server = ModelServer::start(echo);
        run(&place, &server, &[], 0);
        assert_eq!((outcome(&place), prompts(&server)), expected, "{victim}");
        assert_eq!(observed(&place).len(), 5);
        for pid in observed(&place) {
            wait_until("the method has ended", || {
                !is_alive(pid.as_u64().unwrap().try_into().unwrap())
            });
        }
    }
}

#[test]
fn killed_run_repeats_only_unanswered_calls() {
    let (expected, mut expected_prompts) = undisturbed();
    // The thread of the second draft reports when that answer has been delivered, and therefore stored.
    let steps = STEPS.replace(
        "map(ask,",
        "map(lambda prompt: [ask(prompt), is_first_time('draft')][0],",
    );
    let place = place_with(&format!("def step(name): pass{steps}"));
    let has_hung = [const { AtomicBool::new(false) }; 2];
    let hanging = ["draft 0 of <plan>", "draft 2 of <plan>"];
    let server = ModelServer::start(move |request| {
        match hanging.iter().position(|prompt| *prompt == request.prompt()) {
            Some(n) if !has_hung[n].swap(true, Ordering::SeqCst) => ScriptedResponse::Hang,
            _ => echo(request),
        }
    });
    let mut started = command(&place, &server, &[]);
    let mut child = started
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    wait_until("one of three parallel calls is answered", || {
        server.calls_n() == 4 && place.path().join("draft.seen").exists()
    });
    tree(child.id()).into_iter().for_each(kill_9);
    child.wait().unwrap();

    resume(&place, &[], 0);
    expected_prompts.extend(hanging.map(|prompt| (prompt.to_owned(), 2)));
    assert_eq!((outcome(&place), prompts(&server)), (expected, expected_prompts));
    assert_eq!(summary(&place)["summary"]["token_usage"]["calls_unaccounted"], 2);
}

#[test]
fn divergence_continues_and_is_reported() {
    let place = place_with(
        "if is_first_time('start'):\n    ask('first')\n    os.kill(os.getpid(), 9)\nprint(ask('second'))",
    );
    let server = super::answering(RIGHT);
    let ran = run(&place, &server, &["--fail-under", "100"], 0);
    let report = "did not repeat all of its earlier calls";
    assert!(ran.stderr.contains(report), "{}", ran.stderr);
    let remarks = summary(&place)["summary"]["provenance"]["remarks"].to_string();
    assert!(remarks.contains(report), "{remarks}");
    assert_eq!(lines(&place.run_dir().join("ledger.jsonl")).len(), 2);
}

#[test]
fn resent_request_joins_the_original() {
    let place = place_with(
        "for _ in range(2):\n    try: chat('slow', timeout=0.2)\n    except OSError: observe('timed out')\n\
         is_first_time('resent')\n\
         print(ask('slow'))",
    );
    let resent = place.path().join("resent.seen");
    let server = ModelServer::start(move |_| {
        wait_until("the method resends its request", || resent.exists());
        ScriptedResponse::text(RIGHT)
    });
    run(&place, &server, &["--fail-under", "100"], 0);
    assert_eq!((observed(&place).len(), server.calls_n()), (2, 1));
}

#[test]
fn client_timeout_is_not_a_wrong_answer() {
    let place = place_with(
        "import threading, time\n\
         if is_first_time('start'):\n    \
             threading.Thread(target=ask, args=['slow'], daemon=True).start()\n    \
             while not os.path.exists('called'): time.sleep(0.01)\n    \
             observe(os.getpid())\n    \
             os._exit(0)\n\
         print(ask('slow'))",
    );
    let dir = place.path().to_owned();
    let server = ModelServer::start(move |_| {
        fs::write(dir.join("called"), "").unwrap();
        wait_until("the worker has seen the method end", || {
            let pid = fs::read_to_string(dir.join("observed.jsonl")).unwrap_or_default();
            pid.ends_with('\n') && !Path::new("/proc").join(pid.trim()).exists()
        });
        ScriptedResponse::text(RIGHT)
    });
    run(&place, &server, &["--fail-under", "100"], 0);
    assert_eq!(server.calls_n(), 1);
}

#[test]
fn endless_divergence_has_a_cost_limit() {
    let place = place_with("ask(str(os.getpid()))\nos.kill(os.getpid(), 9)");
    let server = super::answering(RIGHT);
    run(&place, &server, &["--method-calls", "2"], 3);
    assert_eq!(server.calls_n(), 4);
}

//! Tests of runs whose samples lack verdicts: they repeat their losses, and otherwise give a range instead of a score.

use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::{ProcessOutput, TestDir, assert_has, json, write_rows};
use serde_json::{Value, json};

const FLAGS: &str = "--problems p.jsonl --model m --method direct --sequential";
const RIGHT: &str = "```python\nprint(2 * int(input()))\n```";

/// Creates a directory with these problems.
fn problems(names: &[&str]) -> TestDir {
    let place = TestDir::new();
    let tests = json!({"inputs": ["2\n"], "outputs": ["4\n"]});
    let row = |name: &&str| json!({"problem_id": name, "description": format!("This is {name}."), "all_test_cases": tests});

    let rows: Vec<Value> = names.iter().map(row).collect();
    write_rows(&place, "p.jsonl", &rows);
    place
}

fn two_problems() -> TestDir {
    problems(&["steady", "shaky"])
}

/// Answers rightly, except that the first `count` calls for `shaky` fail with this status.
fn failing(count: usize, status: u16) -> ModelServer {
    let calls = AtomicUsize::new(0);
    ModelServer::start(move |request| {
        let is_shaky = request.body.to_string().contains("This is shaky");
        if is_shaky && calls.fetch_add(1, Ordering::SeqCst) < count {
            ScriptedResponse::refusal(status, "odd", "something went wrong")
        } else {
            ScriptedResponse::text(RIGHT)
        }
    })
}

fn losing(count: usize) -> ModelServer {
    failing(count, 409)
}

fn calls_for(server: &ModelServer, problem: &str) -> usize {
    let statement = format!("This is {problem}");
    let requests = server.requests();
    let bodies = requests.iter().map(|request| request.body.to_string());
    bodies.filter(|body| body.contains(&statement)).count()
}

fn run(place: &TestDir, server: &ModelServer, flags: &str) -> ProcessOutput {
    let line = format!("run {FLAGS} --base-url {} {flags}", server.url());
    place.coordinator(&line.split_whitespace().collect::<Vec<_>>())
}

fn summary(place: &TestDir) -> Value {
    json(&place.path().join("baseline_results.json"))["summary"].take()
}

fn score_lines(text: &str) -> Vec<&str> {
    text.lines().filter(|line| line.contains("Pass@1")).collect()
}

fn report(run_dir: &Path) -> String {
    fs::read_to_string(run_dir.join("REPORT.txt")).unwrap()
}

#[test]
fn run_repeats_a_lost_sample() {
    let place = two_problems();
    let server = failing(3, 400);

    let ran = run(&place, &server, "--lang zh");
    assert_eq!(ran.code, Some(0), "{}", ran.stderr);
    assert_eq!(score_lines(&ran.stdout), ["✅ Pass@1: 100.00% (2/2)"]);
    assert_eq!(ran.stdout.matches("代码生成完成").count(), 1, "{}", ran.stdout);
    assert_eq!(
        [calls_for(&server, "steady"), calls_for(&server, "shaky")],
        [1, 4]
    );
}

#[test]
fn sample_that_stays_lost_leaves_a_range() {
    let place = two_problems();
    let server = losing(4);

    let ran = run(&place, &server, "--lang zh");
    assert_eq!(ran.code, Some(3), "{}", ran.stderr);
    let line = "Pass@1: 50.00% – 100.00% (1/2), 1 个没有判定";
    assert_eq!(score_lines(&ran.stdout), [line]);
    assert_eq!(score_lines(&report(&place.run_dir())), [format!("  - {line}")]);

    let summary = summary(&place);
    let range = json!({"without_verdict": 1, "total": 2, "low": 50.0, "high": 100.0});
    assert_eq!(summary["pass_at_1"], Value::Null);
    assert_eq!(summary["pass_at_1_range"], range);

    let resumed = place.coordinator(&["run", "--resume", place.run_dir().to_str().unwrap()]);
    assert_eq!(score_lines(&resumed.stdout), ["✅ Pass@1: 100.00% (2/2)"]);
    assert_eq!(
        [calls_for(&server, "steady"), calls_for(&server, "shaky")],
        [1, 5]
    );
}

#[test]
fn pass_at_k_has_a_range_too() {
    let place = two_problems();

    let ran = run(&place, &losing(usize::MAX), "--lang en --samples 2");
    assert_has(&ran.stdout, "  - pass@2: 50.0% – 100.0%\n");

    let summary = summary(&place);
    assert_eq!(summary["pass_at_k"], json!([]));
    assert_eq!(
        summary["pass_at_k_range"][1],
        json!({"k": 2, "low": 50.0, "high": 100.0})
    );
}

#[test]
fn console_shows_no_score_without_any_verdict() {
    let place = two_problems();

    let ran = run(&place, &losing(usize::MAX), "--lang en --ids shaky");
    assert_eq!(score_lines(&ran.stdout), [""; 0]);
    assert_has(&ran.stdout, "No score: no sample has a verdict");
}

#[test]
fn budget_stop_leaves_a_range_and_repeats_nothing() {
    let place = two_problems();
    let server = losing(1);

    let ran = run(&place, &server, "--lang en --budget-tokens 1");
    assert_eq!(ran.code, Some(3), "{}", ran.stderr);
    assert_eq!(
        score_lines(&ran.stdout),
        ["Pass@1: 50.00% – 100.00% (1/2), 1 without a verdict"]
    );
    assert_eq!(calls_for(&server, "shaky"), 0);
}

#[test]
fn prompt_that_is_always_rejected_counts_as_failed() {
    let place = two_problems();
    let server = failing(usize::MAX, 400);

    let ran = run(&place, &server, "--lang en");
    assert_eq!(ran.code, Some(3), "{}", ran.stderr);
    assert_eq!(score_lines(&ran.stdout), ["✅ Pass@1: 50.00% (1/2)"]);
    assert_has(&report(&place.run_dir()), "ERROR problem_002");

    let summary = summary(&place);
    assert_eq!(summary["pass_at_1"], 50.0);
    assert_eq!(summary["errors_counted_as_failed"], 1);
    assert_has(&place.coordinator(&["compare", "--table", "."]).stdout, "50.0 [");

    let run_dir = place.run_dir();
    let samples = run_dir.to_str().unwrap();
    let judged_again = place.coordinator(&["evaluate", "--problems", "p.jsonl", "--samples", samples]);
    assert_has(&judged_again.stdout, "Pass@1: 50.00% (1/2)");
}

#[test]
fn server_that_rejects_everything_from_some_moment_on_leaves_a_range() {
    let place = problems(&["steady", "shaky", "shaky too"]);

    let ran = run(&place, &failing(usize::MAX, 400), "--lang en");
    assert_eq!(
        score_lines(&ran.stdout),
        ["Pass@1: 33.33% – 100.00% (1/3), 2 without a verdict"]
    );
}

#[test]
fn cluster_repeats_losses_and_gives_the_same_range() {
    let place = two_problems();
    let server = losing(4);
    let endpoint = format!("lab={}", server.url());
    let mut fleet = Fleet::start();
    fleet.join(&["--role", "gen,eval", "--endpoint", &endpoint], &[]);
    let client = |line: &str| fleet.client_in(place.path(), &line.split_whitespace().collect::<Vec<_>>());

    let submitted = client(&format!("submit --wait {FLAGS} --lang en"));
    assert_eq!(submitted.code, Some(3), "{}", submitted.stderr);
    assert_eq!(
        score_lines(&submitted.stdout),
        ["Pass@1: 50.00% – 100.00% (1/2), 1 without a verdict"]
    );
    assert_has(&submitted.stderr, "(3 of at most 3 times)");
    assert_eq!(calls_for(&server, "shaky"), 4);
    assert_has(
        &client("status last").stdout,
        "50.00% – 100.00% (1/2), 1 without a verdict",
    );
}

#[test]
fn comparison_does_not_count_an_outage_as_refusals() {
    let place = TestDir::new();
    let row = |name: &str| {
        let public = json!({"input": ["1\n"], "output": ["2\n"]});
        let hidden = json!({"input": ["2\n"], "output": ["4\n"]});
        json!({"name": name, "description": format!("This is {name}."), "public_tests": public, "private_tests": hidden})
    };
    write_rows(&place, "p.jsonl", &["steady", "shaky", "shaky too"].map(row));
    let server = failing(usize::MAX, 400);
    let line = format!(
        "coordinator run --problems p.jsonl --model m --method self-collaboration --tester public --max-rounds 1 \
         --against-sampling --baseline-samples 2 --lang en --base-url {}",
        server.url()
    );

    let ran = place.shell(&line);
    assert_eq!(ran.code, Some(3), "{ran:#?}");
    let compared =
        place.shell("coordinator compare --json baseline_outputs/*/*_self-*/ baseline_outputs/*/*_direct_*/");
    assert_has(&compared.stdout, "\"without_verdict\"");
    assert!(
        !compared.stdout.contains("refused_prompts"),
        "{}",
        compared.stdout
    );
}

#[test]
fn blank_reply_that_counts_no_prompt_is_asked_again() {
    let blank = json!({
        "choices": [{"message": {"content": ""}, "finish_reason": "stop"}],
        "usage": {"prompt_tokens": 0, "completion_tokens": 0},
    });
    let server = ModelServer::in_sequence([
        ScriptedResponse::Raw {
            content_type: "application/json".to_owned(),
            body: blank.to_string().into(),
        },
        ScriptedResponse::text(RIGHT),
    ]);

    let ran = run(&problems(&["steady"]), &server, "--lang en");
    assert_eq!(score_lines(&ran.stdout), ["✅ Pass@1: 100.00% (1/1)"]);
}

#[test]
fn judging_a_stopped_run_in_part_is_a_caveat() {
    let place = two_problems();
    let stopped = run(&place, &losing(0), "--budget-tokens 1");
    assert_eq!(stopped.code, Some(3), "{stopped:#?}");

    let source = place.run_dir();
    let judged = place.shell(&format!(
        "coordinator evaluate --problems p.jsonl --samples {} --partial --lang en",
        source.display()
    ));
    assert_has(&judged.stdout, "Pass@1: 100.00% (1/1)");
    assert_eq!(summary(&place)["caveats"][0]["kind"], "unfinished_source");
}

#[test]
fn every_problem_weighs_the_same_however_many_samples_it_has() {
    let place = problems(&["easy", "first", "second", "third"]);
    let mut samples = vec![json!({"task_id": "easy", "solution": "print(4)"}); 5];
    samples.extend(["first", "second", "third"].map(|id| json!({"task_id": id, "solution": "print(0)"})));
    write_rows(&place, "s.jsonl", &samples);
    let arguments = [
        "evaluate",
        "--problems",
        "p.jsonl",
        "--samples",
        "s.jsonl",
        "--lang",
        "en",
    ];

    assert_has(&place.coordinator(&arguments).stdout, "Pass@1: 25.00% (5/8)");
    assert_has(&report(&place.run_dir()), "Pass@1: 25.00% (5/8)");
    assert_has(&report(&place.run_dir()), "the mean of their shares");
    assert_eq!(summary(&place)["pass_at_1"], 25.0);

    let mut fleet = Fleet::start();
    fleet.join(&["--role", "eval"], &[]);
    assert_has(
        &fleet.client_in(place.path(), &arguments).stdout,
        "Pass@1: 25.00% (5/8)",
    );
    assert_has(&fleet.client(&["status", "last"]).stdout, "25.00%");
    let watched = fleet.client(&["watch", "--once"]).stdout;
    assert!(
        watched.contains("Pass@1: 25.0%") && !watched.contains("62.5"),
        "{watched}"
    );
}

//! Tests of the token limit that a model gets if the user gives none.

mod long_answers;
mod unusual_servers;

use std::fs;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, Reply, Request, ScriptedResponse, UsageDialect};
use roundhouse_tests::{ProcessOutput, TestDir, assert_has, json, printed_command, wait_until, write_rows};
use serde_json::json;

const LOW: u64 = 4_096;
const FORMER: u64 = 32_768;
const HIGH: u64 = 131_072;
/// The length of an answer's reasoning, which is more than a run allows without a budget.
const THOUGHT: usize = 40_000;
const RIGHT: &str = "```python\nprint(2 * int(input()))\n```";
const RAISED: &str =
    "the model's reasoning was cut off, so that call is repeated, and its calls now get up to 131,072 tokens";
const FLAGS: &str = "--lang en --problems p.jsonl --model m";
const COMPARISON: &str = "--limit 1 --method mine.py:solve --against-sampling --baseline-samples 2";

fn think(request: &Request) -> ScriptedResponse {
    let tokens = if request.is_check() { 50 } else { THOUGHT };
    ScriptedResponse::Reply(Reply::text(RIGHT).with_reasoning_tokens(tokens))
}

/// Answers as a server without a reasoning parser does.
fn unparsed(text: String) -> ScriptedResponse {
    ScriptedResponse::Reply(Reply {
        obeys_limit: true,
        piece_chars: 4_000,
        ..Reply::text(text)
    })
}

fn write_problems(place: &TestDir, count: u32) {
    let rows = (1..=count).map(|number| {
        json!({
            "name": format!("p{number}"), "description": format!("{number}. Double the number."),
            "public_tests": {"input": ["2\n"], "output": ["4\n"]}, "private_tests": {"input": ["7\n"], "output": ["14\n"]},
            "generated_tests": {"input": [], "output": []},
        })
    });
    write_rows(place, "p.jsonl", &Vec::from_iter(rows));
}

/// Writes a problem for a protocol that has a token limit, several samples and neutral sampling values.
pub(super) fn write_livecodebench_problem(place: &TestDir, file: &str) {
    let tests = |input, output| json!([{"input": input, "output": output, "testtype": "stdin"}]).to_string();
    let row = json!({
        "question_id": "q", "question_content": "Double the number.", "contest_date": "2025-03-01T00:00:00",
        "starter_code": "", "public_test_cases": tests("2\n", "4\n"), "private_test_cases": tests("7\n", "14\n"),
        "metadata": "{}",
    });
    write_rows(place, file, &[row]);
}

/// Writes three problems, and a method that asks once.
fn write_inputs(place: &TestDir) {
    write_problems(place, 3);

    let method = "def solve(problem):\n    return problem.ask(problem.statement)\n";
    fs::write(place.path().join("mine.py"), method).unwrap();
    fs::write(place.path().join("key"), "sk-of-a-test").unwrap();
}

fn limits_sent(server: &ModelServer) -> Vec<u64> {
    let requests = server.requests();
    let samples = requests.iter().filter(|request| !request.is_check());
    samples.map(|request| request.token_limit().unwrap()).collect()
}

fn output_of(ran: ProcessOutput, code: i32) -> String {
    let output = ran.stdout + &ran.stderr;
    assert_eq!(ran.code, Some(code), "{output}");
    output
}

/// A model, and a directory in which it is measured with one slot.
struct Lab {
    place: TestDir,
    server: ModelServer,
}

impl Lab {
    fn new(model: fn(&Request) -> ScriptedResponse) -> Self {
        let place = TestDir::new();
        write_inputs(&place);
        let server = ModelServer::start(model);
        server.set_models(&["m"]);
        Self { place, server }
    }

    fn run(&self, flags: &str, code: i32) -> String {
        let url = self.server.url();
        let command = format!("coordinator run {FLAGS} --workers 1 --base-url {url} {flags}");
        output_of(self.place.shell(&command), code)
    }

    fn check_count(&self) -> usize {
        self.server
            .requests()
            .into_iter()
            .filter(Request::is_check)
            .count()
    }
}

#[test]
fn every_method_repeats_one_call_and_then_starts_high() {
    for method in ["direct", "mine.py:solve"] {
        let lab = Lab::new(think);
        let flags = format!("--method {method} --answers cache");

        let output = lab.run(&flags, 0);
        assert_has(&output, "(3/3)");
        assert_eq!(output.matches(RAISED).count(), 1, "{output}");
        let summary = json(&lab.place.run_dir().join("summary.json"));
        let served = lab.server.served();
        assert_eq!(
            summary["summary"]["token_usage"]["total"],
            served.input + served.output
        );

        // These calls start low again, and the cache has only their high answers.
        assert_has(&lab.run(&flags, 0), "(3/3)");
        assert_eq!(limits_sent(&lab.server), [LOW, HIGH, HIGH, HIGH], "{method}");
    }
}

#[test]
fn check_reveals_reasoning_that_has_only_a_closing_mark() {
    let lab = Lab::new(|request| {
        let tokens = if request.is_check() { 50 } else { 5_000 };
        unparsed(format!("{}</think>\n{RIGHT}", "Hm. ".repeat(tokens)))
    });

    assert_has(&lab.run("--method direct", 0), "(3/3)");
    assert_eq!(limits_sent(&lab.server), [LOW, HIGH, HIGH, HIGH]);
}

#[test]
fn budget_counts_an_answer_without_usage_by_its_length() {
    let lab = Lab::new(|_| {
        let reply = Reply::text(RIGHT).with_reasoning_tokens(THOUGHT);
        ScriptedResponse::Reply(reply.with_dialect(UsageDialect::Silent))
    });

    lab.run("--method direct --budget-tokens 80000", 3);
    assert_eq!(limits_sent(&lab.server), [LOW, HIGH, HIGH]);
}

#[test]
fn model_that_loops_keeps_the_low_limit() {
    let lab = Lab::new(|_| unparsed("so, ".repeat(5_000)));

    assert_has(&lab.run("--method direct", 0), "(0/3)");
    assert_eq!(limits_sent(&lab.server), [LOW; 3]);
    assert_eq!(lab.check_count(), 2, "one greeting and one puzzle");
}

#[test]
fn endless_reasoning_gets_no_second_chance() {
    let lab = Lab::new(|_| ScriptedResponse::Reply(Reply::text("").with_finish("length")));

    lab.run("--method self-repair --limit 2 --record calls.jsonl", 0);
    assert_eq!(limits_sent(&lab.server), [LOW, HIGH, HIGH]);

    let replay = "coordinator run --problems p.jsonl --limit 2 --model recorded:calls.jsonl";
    assert_has(&output_of(lab.place.shell(replay), 0), "(0/2)");
}

#[test]
fn estimate_bounds_a_model_that_reasons() {
    let lab = Lab::new(think);

    let plain = lab.run("--method direct --dry-run", 0);
    assert_has(&plain, "if the model reasons: up to 405,504 output tokens");
    let compared = lab.run(&format!("{COMPARISON} --dry-run"), 0);
    assert_has(&compared, "if the model reasons: up to 393,216 output tokens");
    let fixed = lab.run("--method direct --max-tokens 9000 --dry-run", 0);
    assert!(!fixed.contains("reasons"), "{fixed}");
    assert_eq!(lab.server.calls_n(), 0);
}

#[test]
fn comparison_checks_once_and_never_asks_twice() {
    let lab = Lab::new(think);

    assert_has(&lab.run(COMPARISON, 0), "both sides get up to 131,072 tokens");
    lab.run(COMPARISON, 0);
    assert_eq!(limits_sent(&lab.server), [HIGH; 3]);
    assert_eq!(lab.check_count(), 1);
}

#[test]
fn long_answers_of_a_paid_model_need_a_budget() {
    let lab = Lab::new(think);

    let output = lab.run("--method direct --api-key-file key", 3);
    assert_has(&output, "the whole run would take about 134 thousand tokens");
    let with_budget = printed_command(&output, "coordinator run --resume");
    let (without_budget, _) = with_budget.split_once("--budget-tokens").unwrap();
    output_of(lab.place.shell(without_budget), 3);
    assert_eq!(limits_sent(&lab.server), [LOW, HIGH]);

    let resumed = lab.place.shell(&with_budget.replace("MORE", "200000"));
    assert_has(&output_of(resumed, 0), "(3/3)");
    lab.run("--method direct --api-key-file key --max-tokens 131072", 0);
}

#[test]
fn report_names_the_raised_limit() {
    let lab = Lab::new(think);
    write_livecodebench_problem(&lab.place, "p.jsonl");

    lab.run("--benchmark livecodebench:v6_only --samples 1", 0);

    let report = fs::read_to_string(lab.place.run_dir().join("REPORT.txt")).unwrap();
    assert_has(&report, "max-tokens: 131072 (protocol: 2000)");
}

mod sweeps {
    use super::*;

    #[test]
    fn repeat_that_the_budget_stopped_starts_high_when_resumed() {
        for method in ["direct", "mine.py:solve"] {
            let lab = Lab::new(think);
            let flags = format!("--method {method} --limit 1 --name study");

            lab.run(&format!("{flags} --budget-tokens 1000"), 3);
            assert_has(&lab.run(&format!("{flags} --budget-tokens 99000"), 0), "100.0");
            assert_eq!(limits_sent(&lab.server), [LOW, HIGH], "{method}");
        }
    }

    #[test]
    fn edited_method_reuses_long_answers_unless_its_limit_differs() {
        let lab = Lab::new(think);
        let flags = "--method mine.py:solve --limit 1 --name study";
        lab.run(flags, 0);

        lab.place.shell("echo '# An edit.' >> mine.py");
        assert_has(&lab.run(flags, 0), "100.0");
        assert_eq!(limits_sent(&lab.server), [LOW, HIGH]);

        lab.run(&format!("{flags} --max-tokens 4096"), 0);
        assert_eq!(limits_sent(&lab.server), [LOW, HIGH, LOW]);
    }

    #[test]
    fn comparison_with_the_former_limit_keeps_it_for_new_methods() {
        let lab = Lab::new(think);
        // Release 0.7 has stored its default in this form.
        lab.run(&format!("{COMPARISON} --name study --max-tokens 32768"), 0);

        lab.run(&format!("{COMPARISON} --name study"), 0);
        assert_eq!(limits_sent(&lab.server), [FORMER; 3]);

        let plain = lab.run("--limit 1 --method direct --name study", 0);
        assert_has(&plain, "keeps the token limits");
        assert_eq!(limits_sent(&lab.server)[3..], [LOW, FORMER]);
    }

    #[test]
    fn fleet_chooses_the_same_limits() {
        let server = ModelServer::start(think);
        let mut fleet = Fleet::start();
        write_inputs(&fleet.place);
        let worker = format!(
            "--role gen,eval --slots 1 --languages python3 --method mine.py:solve --endpoint lab={} --api-key-file lab=key",
            server.url()
        );
        fleet.join(&worker.split(' ').collect::<Vec<_>>(), &[]);
        wait_until("the worker has joined", || {
            fleet.worker_output(0).contains("joined")
        });
        let client = |line: &str, code| output_of(fleet.client(&line.split(' ').collect::<Vec<_>>()), code);

        let plain = format!("submit {FLAGS} --method mine.py:solve --wait");
        assert_has(&client(&plain, 3), "the whole run would take about");
        let run = fleet.runs()[0]["run"].as_str().unwrap().to_owned();
        client(&format!("resume {run} --budget-tokens 200000"), 0);
        assert_has(&client(&plain, 0), "(3/3)");
        assert_eq!(limits_sent(&server), [LOW, HIGH, HIGH, HIGH]);

        client(
            &format!("submit {FLAGS} {COMPARISON} --budget-tokens 200000 --wait"),
            0,
        );
        assert_eq!(limits_sent(&server)[4..], [HIGH; 3]);

        write_livecodebench_problem(&fleet.place, "p.jsonl");
        let flags = "--benchmark livecodebench:v6_only --name other --budget-tokens 200000 --wait";
        let output = client(&format!("submit {FLAGS} {COMPARISON} {flags}"), 0);
        assert_has(&output, "max-tokens: 131072 (protocol: 2000)");
        assert!(!output.contains("32768"), "{output}");
    }

    #[test]
    fn reasoning_that_the_check_has_missed_gives_no_win() {
        let lab = Lab::new(|request| {
            if request.is_check() || request.prompt().ends_with("Be brief.") {
                return ScriptedResponse::text(RIGHT);
            }

            // Identical thoughts would look like a server that ignores the temperature.
            let thoughts = format!("{} {}", request.number, "Hm. ".repeat(THOUGHT));
            let reply = Reply::text(RIGHT).with_reasoning_tokens(THOUGHT);
            ScriptedResponse::Reply(reply.with_reasoning(thoughts))
        });
        let method = "def solve(problem):\n    return problem.ask(problem.statement + ' Be brief.')\n";
        fs::write(lab.place.path().join("mine.py"), method).unwrap();
        write_problems(&lab.place, 8);

        let output = lab.run(
            "--method mine.py:solve --against-sampling --baseline-samples 2",
            0,
        );
        assert_has(&output, "the check did not show that the model reasons");

        let settled = lab
            .place
            .shell(printed_command(&output, "coordinator run --against"));
        assert_has(&output_of(settled, 0), "Pass@1: 100.00%");
        assert_eq!(
            limits_sent(&lab.server),
            [[FORMER; 8 + 16], [HIGH; 8 + 16]].concat()
        );
    }
}

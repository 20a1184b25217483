//! Tests of external methods: what they get, what they may do, and how they fail.

mod beliefs;
mod crashes;
mod debugging;
mod edits;
mod faults;
mod full_output;
mod functions;
mod host_trouble;
mod long_calls;
mod papers;
mod preloading;
mod round_reports;
mod rounds;
mod sdk;
mod secrets;

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use roundhouse_proto::Digest;
use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, Reply, ScriptedResponse};
use roundhouse_tests::processes::is_alive;
use roundhouse_tests::{ProcessOutput, TestDir, coordinator, json, wait_until, write_rows};
use serde_json::{Value, json};

const RIGHT: &str = "```python\nprint(2 * int(input()))\n```";
const WRONG: &str = "```python\nprint(1 + int(input()))\n```";

/// Writes the executable `mine.py`, and returns its content.
fn write_executable(place: &TestDir, interpreter: &str, source: &str) -> String {
    let (path, content) = (
        place.path().join("mine.py"),
        format!("#!{interpreter}\n{source}\n"),
    );
    fs::write(&path, &content).unwrap();
    fs::set_permissions(&path, Permissions::from_mode(0o755)).unwrap();
    content
}

fn write_method(place: &TestDir, body: &str) -> String {
    let prelude = include_str!("methods/prelude.py");
    let source = format!("{prelude}\nRIGHT, WRONG = {RIGHT:?}, {WRONG:?}\n{body}");
    write_executable(place, "/usr/bin/env python3", &source)
}

/// Creates a directory with one problem, and with a method that consists of the prelude and `body`.
fn place_with(body: &str) -> TestDir {
    let place = TestDir::new();
    let row = json!({
        "name": "double",
        "description": "Double the number.",
        "public_tests": {"input": ["2\n"], "output": ["4\n"]},
        "private_tests": {"input": ["777\n"], "output": ["1554\n"]},
        "generated_tests": {"input": [], "output": []},
    });
    write_rows(&place, "problems.jsonl", &[row]);
    write_method(&place, body);
    place
}

/// Creates a directory with problems whose statements are their numbers, and with a `mine.py` that is not executable.
fn place_with_function(problem_count: u32, source: &str) -> TestDir {
    let tests = json!({"input": ["2\n"], "output": ["4\n"]});
    let row = |text: String| json!({"name": text, "description": text, "public_tests": tests, "private_tests": tests});
    let rows: Vec<Value> = (1..=problem_count)
        .map(|number| row(number.to_string()))
        .collect();

    let place = TestDir::new();
    write_rows(&place, "problems.jsonl", &rows);
    fs::write(place.path().join("mine.py"), source).unwrap();
    place
}

/// Runs the function `solve`, and asserts the exit code.
fn run_function(place: &TestDir, server: &ModelServer, flags: &str, code: i32) -> ProcessOutput {
    run_words(place, server, &format!("--method mine.py:solve {flags}"), code)
}

fn run_words(place: &TestDir, server: &ModelServer, flags: &str, code: i32) -> ProcessOutput {
    let words = format!(
        "run --problems problems.jsonl --model m --base-url {} --lang en {flags}",
        server.url()
    );
    let mut command = place.command(&coordinator());
    command.args(words.split_whitespace()).env("MAX_TOKEN", "9");

    let ran = ProcessOutput::of(command.output().unwrap());
    assert_eq!(ran.code, Some(code), "{}", ran.stderr);
    ran
}

/// Asserts that the last two lines of `output` are the `exception` and the hint to mend the method.
fn assert_ends_with_exception(output: &str, exception: &str) {
    let lines: Vec<&str> = output.trim_end().lines().collect();
    let [.., error, hint] = lines[..] else {
        panic!("{output}");
    };
    assert!(error.ends_with(exception), "{output}");
    assert!(
        hint.contains("mend the method and repeat your command"),
        "{output}"
    );
}

fn prompts(server: &ModelServer) -> Vec<String> {
    server
        .requests()
        .iter()
        .map(|request| request.prompt().to_owned())
        .collect()
}

fn command(place: &TestDir, server: &ModelServer, flags: &[&str]) -> Command {
    let mut command = place.command(&coordinator());
    command
        .args(["run", "--problems", "problems.jsonl", "--method", "./mine.py"])
        .args(["--model", "m", "--base-url", &server.url(), "--lang", "en"])
        .args(flags)
        .env("OPENAI_API_KEY", "vendor-secret");
    command
}

/// Runs the method, and asserts the exit code.
fn run(place: &TestDir, server: &ModelServer, flags: &[&str], code: i32) -> ProcessOutput {
    let ran = ProcessOutput::of(command(place, server, flags).output().unwrap());
    assert_eq!(ran.code, Some(code), "{}", ran.stderr);
    ran
}

fn resume(place: &TestDir, flags: &[&str], code: i32) -> ProcessOutput {
    let mut command = place.command(&coordinator());
    command.args(["run", "--resume"]).arg(place.run_dir()).args(flags);
    let ran = ProcessOutput::of(command.env("OPENAI_API_KEY", "vendor-secret").output().unwrap());
    assert_eq!(ran.code, Some(code), "{}", ran.stderr);
    ran
}

fn summary(place: &TestDir) -> Value {
    json(&place.run_dir().join("summary.json"))
}

fn lines(path: &std::path::Path) -> Vec<Value> {
    let text = fs::read_to_string(path).unwrap();
    text.lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

fn observed(place: &TestDir) -> Vec<Value> {
    lines(&place.path().join("observed.jsonl"))
}

fn answering(text: &str) -> ModelServer {
    ModelServer::in_sequence([ScriptedResponse::text(text)])
}

#[test]
fn method_gets_only_public_inputs() {
    let place = place_with("");
    let content = write_method(
        &place,
        "observe([problem, 'vendor-secret' in os.environ.values()])\n\
         observe([post('/chat/completions', {}, key='guess'), chat('a', model='other'), post('/other', {})])\n\
         ask('plan', model='planner', max_tokens=999999)\n\
         print(ask('code', temperature=0.5, stop=['END']))",
    );
    let server = answering(RIGHT);
    let ran = run(&place, &server, &["--model-for", "analyst=planner"], 0);
    let problem = json!({
        "statement": "Double the number.", "language": "python3", "entry_point": null, "sample": 0,
        "question": "Double the number.", "starter_code": "", "difficulty": null,
        "public_tests": [{"input": "2\n", "output": "4\n"}], "time_limit_ms": null, "memory_limit_bytes": null,
        "model": "m", "models": {"analyst": "planner", "coder": "m", "tester": "m"},
    });
    let refusals = json!(["invalid_api_key", "model_not_found", "unknown_url"]);
    assert_eq!(observed(&place), [json!([problem, false]), refusals]);

    let sent = server.requests().into_iter();
    let sent = sent
        .map(|request| json!(["model", "max_tokens", "temperature", "stop"].map(|key| &request.body[key])));
    let expected = [
        json!(["planner", 131_072, 0.0, null]),
        json!(["m", 4096, 0.5, ["END"]]),
    ];
    assert_eq!(Vec::from_iter(sent), expected);
    assert!(ran.stderr.contains("raise `--max-tokens`"), "{}", ran.stderr);

    let summary = &summary(&place)["summary"];
    assert_eq!(
        (&summary["passed"], &summary["provenance"]["method"]),
        (&json!(1), &json!("mine.py"))
    );
    let sha256 = &summary["provenance"]["external_method"]["id"]["sha256"];
    assert_eq!(*sha256, Digest::compute(content.as_bytes()).to_string());
    let ledger = lines(&place.run_dir().join("ledger.jsonl"));
    assert_eq!(
        Vec::from_iter(ledger.iter().map(|line| &line["model"])),
        ["planner", "m"]
    );
    let transcript = lines(&place.run_dir().join("problem_001/transcript.jsonl"));
    assert_eq!(
        (&transcript[1]["request"]["stop"], &transcript[1]["reply"]),
        (&json!(["END"]), &json!(RIGHT))
    );

    let dir = place.run_dir().display().to_string();
    assert_eq!(place.coordinator(&["reproduce", &dir]).code, Some(2));
    let repeated = place
        .coordinator(&["reproduce", &dir, "--method", "mine.py"])
        .stdout;
    assert!(
        repeated.contains("/mine.py ") && !repeated.contains("--tester"),
        "{repeated}"
    );
}

#[test]
fn programs_run_on_public_or_own_tests() {
    let place = place_with(
        "own = [{'input': '5', 'output': '10'}, {'input': '1', 'output': '2'}]\n\
         for body in [{}, {'tests': own}, {'tests': [{'code': 'assert 1'}]}, {'answer': ''}]:\n    \
             observe(post('/run_tests', {'answer': WRONG, **body}))\n\
         print(RIGHT)",
    );
    run(&place, &answering(""), &[], 0);
    let test = |input, output, verdict, stdout| json!({"input": input, "output": output, "verdict": verdict, "stdout": stdout, "stderr": ""});
    let failed = |verdict, passed_n, total, tests: &[Value]| json!({"passed": false, "verdict": verdict, "passed_tests": passed_n, "total": total, "tests": tests});
    let expected = [
        failed("WA", 0, 1, &[test("2\n", "4\n", "WA", "3\n")]),
        failed(
            "WA",
            1,
            2,
            &[test("5", "10", "WA", "6\n"), test("1", "2", "AC", "2\n")],
        ),
        json!("invalid_request"),
        failed("NO_CODE", 0, 1, &[]),
    ];
    assert_eq!(observed(&place), expected);
}

#[test]
fn bare_function_is_tested_and_judged() {
    let place = place_with(
        "answer = 'def twice(n):\\n    return n + n'\n\
         result = post('/run_tests', {'answer': answer, 'tests': [{'code': 'assert twice(1) == 3'}]})\n\
         observe([problem['entry_point'], problem['public_tests'], result['verdict']])\n\
         observe(post('/run_tests', {'answer': answer})['verdict'])\n\
         print(answer)",
    );
    let row = json!({
        "task_id": "HumanEval/0", "prompt": "def twice(n):\n    \"\"\"Doubles.\"\"\"\n", "entry_point": "twice",
        "canonical_solution": "    return 2 * n\n", "test": "def check(candidate):\n    assert candidate(2) == 4\n",
    });
    write_rows(&place, "problems.jsonl", &[row]);
    let ran = run(&place, &answering(""), &["--extraction", "last-block"], 0);
    assert_eq!(observed(&place), [json!(["twice", [], "WA"]), json!("NO_TESTS")]);
    assert!(
        ran.stderr.contains("the problem has no public tests"),
        "{}",
        ran.stderr
    );
    assert_eq!(summary(&place)["summary"]["passed"], 1);
}

#[test]
fn empty_list_of_tests_is_not_blamed_on_the_problem() {
    let source = "def solve(problem):\n    answer = problem.ask('a')\n    problem.run_tests(answer, [])\n    return answer\n";

    let ran = run_function(&place_with_function(1, source), &answering(RIGHT), "", 0);

    assert!(ran.stderr.contains("an empty list of tests"), "{}", ran.stderr);
    assert!(!ran.stderr.contains("no public tests"), "{}", ran.stderr);
}

#[test]
fn only_a_clean_exit_gets_a_verdict() {
    let place = place_with(
        "import subprocess, time\n\
         observe(subprocess.Popen(['sleep', '600']).pid)\n\
         print(RIGHT if problem['sample'] else '', flush=True)\n\
         if problem['sample'] == 1: raise ValueError('no luck')",
    );
    let ran = run(&place, &answering(""), &["--samples", "2"], 3);
    assert!(ran.stderr.contains("\n  | ValueError: no luck"), "{}", ran.stderr);
    let results = &summary(&place)["results"];
    assert_eq!(
        (&results[0]["passed"], &results[0]["stop_reason"]),
        (&json!(false), &json!("no_code"))
    );
    let message = results[1]["error"]["message"].as_str().unwrap();
    assert!(
        message.contains("exit status: 1") && message.ends_with("ValueError: no luck"),
        "{message}"
    );
    for child in observed(&place) {
        wait_until("the method's child has ended", || {
            !is_alive(child.as_u64().unwrap().try_into().unwrap())
        });
    }
}

#[test]
fn hanging_method_is_an_error() {
    let place = place_with("");
    write_executable(&place, "/bin/sh", "sleep 600");
    run(&place, &answering(""), &["--method-timeout", "1"], 3);
    let message = &summary(&place)["results"][0]["error"]["message"];
    assert_eq!(
        message,
        "the method `mine.py` did not end within 1 s (`--method-timeout`)"
    );
}

#[test]
fn method_sees_only_errors_it_can_remedy() {
    let place =
        place_with("observe([chat('long'), chat('a', n=2)])\ntry: chat('broken')\nfinally: print(WRONG)");
    let server = ModelServer::start(|request| match request.prompt() {
        "long" => ScriptedResponse::refusal(400, "context_length_exceeded", "the context is too long"),
        _ => ScriptedResponse::refusal(400, "bad", "no such luck"),
    });
    run(&place, &server, &["--method-calls", "2", "--max-tokens", "8"], 3);
    // The run repeats its lost sample three times.
    let errors = json!(["context_length_exceeded", "too_many_calls"]);
    assert_eq!(observed(&place), vec![errors; 4]);
    let message = summary(&place)["results"][0]["error"]["message"].to_string();
    assert!(message.contains("no such luck"), "{message}");
}

#[test]
fn budget_pauses_between_calls() {
    let place = place_with("ask('first')\nprint(ask('second'))");
    let server = answering(RIGHT);
    run(&place, &server, &["--budget-tokens", "1"], 3);
    assert_eq!(server.calls_n(), 1);

    let original = fs::read(place.path().join("mine.py")).unwrap();
    fs::rename(place.path().join("mine.py"), place.path().join("moved.py")).unwrap();
    write_method(&place, "print(WRONG)");
    let refused = resume(&place, &["--budget-tokens", "9999"], 2);
    assert!(
        refused.stderr.contains("differs from the method"),
        "{}",
        refused.stderr
    );
    assert_eq!(fs::read(place.path().join("moved.py")).unwrap(), original);
    resume(&place, &["--budget-tokens", "9999", "--method", "./moved.py"], 0);
    assert_eq!(
        (server.calls_n(), &summary(&place)["summary"]["passed"]),
        (2, &json!(1))
    );
}

#[test]
fn identical_calls_are_independent_samples() {
    let place =
        place_with("observe([c['message']['content'] for c in chat('a', n=2)['choices']] + [ask('a')])");
    let server = ModelServer::start(|request| ScriptedResponse::text(request.body["seed"].to_string()));
    for output in ["first", "second"] {
        run(
            &place,
            &server,
            &["--seed", "5", "--answers", "cache", "--output-dir", output],
            0,
        );
    }
    assert_eq!(observed(&place), vec![json!(["5", "1000005", "2000005"]); 2]);
    assert_eq!(server.calls_n(), 3);
}

#[test]
fn fixed_seed_still_varies_by_sample() {
    let place = place_with("ask('a', seed=42)");
    let server = ModelServer::in_sequence([ScriptedResponse::Reply(
        Reply::text("Let me").with_finish("length"),
    )]);
    run(&place, &server, &["--samples", "2", "--sequential"], 0);
    let seeds = server
        .requests()
        .into_iter()
        .filter(|request| request.prompt() == "a")
        .map(|request| request.body["seed"].clone());
    assert_eq!(Vec::from_iter(seeds), [42, 43]);
    assert_eq!(summary(&place)["results"][0]["stop_reason"], "truncated");
}

#[test]
fn useless_flags_are_refused() {
    let (place, server) = (place_with(""), answering(""));
    for flags in [
        ["--tester", "public"],
        ["--api", "completions"],
        ["--record", "calls.jsonl"],
    ] {
        let ran = run(&place, &server, &flags, 2);
        assert!(ran.stderr.contains(flags[0]), "{}", ran.stderr);
    }
    let ran = place.coordinator(&["run", "--model", "reference", "--method", "mine.py"]);
    assert_eq!(ran.code, Some(2));
    assert!(ran.stderr.contains("`--method ./mine.py`"), "{}", ran.stderr);
}

#[test]
fn workers_run_only_installed_methods() {
    let place = place_with("print(ask('code'))");
    let path = place.path().join("mine.py").display().to_string();
    let mut fleet = Fleet::start();
    fleet.join(&["--role", "gen,eval"], &[]);
    let submit = |fleet: &Fleet, flags: &[&str]| {
        fleet.client(&[&["submit", "--model", "reference", "--limit", "1"], flags].concat())
    };
    let unknown = submit(&fleet, &["--method", "mine"]);
    assert_eq!(unknown.code, Some(2), "{}", unknown.stderr);
    assert_eq!(submit(&fleet, &["--method", &path]).code, Some(0));
    wait_until("the run waits for its method", || {
        let status = fleet.client(&["status", "last"]);
        (status.stdout + &status.stderr).contains("no generation worker has the method `mine.py`")
    });

    fleet.join(&["--role", "gen", "--method", &format!("mine={path}")], &[]);
    for method in [path.as_str(), "mine"] {
        let ran = submit(&fleet, &["--method", method, "--wait", "--fail-under", "100"]);
        assert_eq!(ran.code, Some(0), "{}", ran.stderr);
    }
}

#[test]
fn cut_off_response_is_incomplete() {
    let place = place_with(
        "reply = post('/responses', {'input': 'code', 'max_output_tokens': 20})\n\
         observe([reply['status'], reply['incomplete_details'], reply['output'][0]['content'][0]['text']])",
    );
    let body = json!({"choices": [{"message": {"content": "I will"}, "finish_reason": "length"}]});
    let server = ModelServer::in_sequence([ScriptedResponse::Raw {
        content_type: "application/json".to_owned(),
        body: body.to_string().into_bytes(),
    }]);
    run(&place, &server, &[], 0);
    let expected = json!(["incomplete", {"reason": "max_output_tokens"}, "I will"]);
    assert_eq!(observed(&place), [expected]);
    assert_eq!(server.requests()[0].body["max_tokens"], 20);
}

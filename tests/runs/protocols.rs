//! Tests of benchmark protocols (the settings that a benchmark prescribes): the requests that the model receives, and
//! how reports list deviations from the protocol.

mod authors;
mod call_limits;
mod earlier;
mod hub_tests;
mod infilling;
mod own_files;
mod recognised_rows;
mod servers;
mod several_answers;
mod small_runs;
mod variant_files;
mod wordings;

use std::fs;

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::model_server::{ModelServer, Reply, ScriptedResponse};
use roundhouse_tests::{ProcessOutput, TestDir, json};
use serde_json::{Value, json};

const MANIFEST: &str = r#"
[variants.plain]
default = true
files = ["p.jsonl"]

[variants.late]
files = ["p.jsonl"]
since = 2024-02-01
until = 2024-12-31
problems = 1
protocol = { samples = 1 }

[protocol]
samples = 2
temperature = 0.3
top_p = 0.9
base_max_tokens = 77
system = "Write {{ tag }}."
prompt = "{{ variant }}: {{ statement }}"

[fields]
id = "id"
statement = "text"
solution = "code"
date = "day"

[[tests]]
input = "in"
output = "out"
"#;
const RIGHT: &str = "```python\nprint(2)\n```";

/// Creates a test directory with the benchmark `own`, whose two problems both expect the output 2.
fn place() -> TestDir {
    let place = TestDir::new();
    let row = |id, day| json!({"id": id, "text": format!("Print 2 for {id}."), "code": "print(2)", "day": day, "in": "", "out": "2"});
    write(&place, "own/benchmark.toml", MANIFEST);
    let rows = format!("{}\n{}\n", row("a", "2024-01-05"), row("b", "2024-03-09"));
    write(&place, "own/p.jsonl", &rows);
    place
}

fn write(place: &TestDir, path: &str, text: &str) {
    let path = place.path().join(path);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}

#[track_caller]
fn run_coordinator(place: &TestDir, code: i32, words: &str) -> ProcessOutput {
    let ran = place.coordinator(&Vec::from_iter(words.split_whitespace()));
    assert_eq!(ran.code, Some(code), "{ran:#?}");
    ran
}

#[track_caller]
fn run(place: &TestDir, server: &ModelServer, flags: &str) -> ProcessOutput {
    let url = server.url();
    run_coordinator(
        place,
        0,
        &format!("run --model m --base-url {url} --lang en --sequential {flags}"),
    )
}

#[track_caller]
fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "no {part:?} in:\n{text}");
}

#[test]
fn several_samples_of_a_benchmark_are_not_greedy() {
    let place = place();
    let server = ModelServer::start(|_| ScriptedResponse::text(RIGHT));
    let temperature_with = |manifest: &str| {
        write(&place, "own/benchmark.toml", manifest);
        run(&place, &server, "--benchmark own --limit 1");
        summary(&place)["provenance"]["sampling"]["temperature"].as_f64()
    };

    assert_eq!(
        temperature_with(&MANIFEST.replace("temperature = 0.3", "")),
        Some(0.8)
    );
    assert_eq!(departures(&place), ["problems 1 2"]);
    let greedy = MANIFEST.replace("temperature = 0.3", "temperature = 0");
    assert_eq!(temperature_with(&greedy), Some(0.0));

    write(
        &place,
        "own/p.jsonl",
        &super::evaluating::function_task(1).to_string(),
    );
    let extension = "extends = 'humaneval'\nvariants.all.files = ['p.jsonl']\nprotocol.samples = 2";
    assert_eq!(temperature_with(extension), Some(0.8));
}

#[test]
fn template_that_omits_the_problem_gets_a_warning() {
    const UNSEEN: &str = "the coder never sees it";
    let place = place();
    let shown_with = |template: &str, flags: &str| {
        write(&place, "mine/coder.j2", template);
        run_coordinator(
            &place,
            0,
            &format!("dataset show own --prompt --prompts mine {flags}"),
        )
        .stderr
    };

    for template in [
        "{{ statement }}",
        "{{ (statement | trim)[:900] }}",
        "{% set statement = statement | trim %}{{ statement }}",
    ] {
        assert!(!shown_with(template, "").contains(UNSEEN), "{template}");
    }
    // Another method keeps the general `team`, which shows the problem.
    assert!(!shown_with("Answer the question.", "--method self-repair").contains(UNSEEN));
    assert_contains(&shown_with("Answer the question.", ""), UNSEEN);

    let planned = run_coordinator(
        &place,
        0,
        "run --benchmark own --model m --prompts mine --dry-run",
    );
    assert_contains(&planned.stderr, UNSEEN);
}

#[test]
fn judging_again_without_the_own_benchmark_gets_a_warning() {
    const LOST: &str = "do not apply without `--benchmark`";
    let place = TestDir::new();
    let row = json!({
        "task_id": "double", "prompt": "def double(x):\n", "entry_point": "double",
        "canonical_solution": "    return 2 * x\n", "test": "def check(f): assert f(2) == 4",
    });
    write(&place, "p.jsonl", &row.to_string());
    write(&place, "mine/benchmark.toml", "extends = \"humaneval\"");
    run_coordinator(
        &place,
        0,
        "run --benchmark mine --problems p.jsonl --model reference",
    );
    let evaluate = format!("evaluate --problems p.jsonl --samples {}", run_dir(&place));

    assert_contains(&run_coordinator(&place, 0, &evaluate).stderr, LOST);

    let with_benchmark = run_coordinator(&place, 0, &format!("{evaluate} --benchmark mine"));
    assert!(!with_benchmark.stderr.contains(LOST), "{with_benchmark:#?}");
}

fn summary(place: &TestDir) -> Value {
    json(&place.path().join("baseline_results.json"))["summary"].take()
}

/// The directory of the latest run.
fn run_dir(place: &TestDir) -> String {
    summary(place)["provenance"]["output"]
        .as_str()
        .unwrap()
        .to_owned()
}

fn file(place: &TestDir, name: &str) -> String {
    fs::read_to_string(place.path().join(run_dir(place)).join(name)).unwrap()
}

/// Returns the latest run's deviations from the protocol. Each entry has the setting, the run's value and the
/// protocol's value.
fn departures(place: &TestDir) -> Vec<String> {
    let line = |one: &Value| {
        ["setting", "run", "protocol"]
            .map(|key| one[key].as_str().unwrap())
            .join(" ")
    };
    summary(place)["departures"]
        .as_array()
        .unwrap()
        .iter()
        .map(line)
        .collect()
}

#[test]
fn requests_follow_protocol_and_are_reproducible() {
    let place = place();
    // The run neither adds a missing import nor retries a reply that has no program.
    let replies = [RIGHT, "```python\nprint(int(math.e))\n```", "No idea.", RIGHT];
    let server = ModelServer::in_sequence(replies.map(ScriptedResponse::text));
    let ran = run(&place, &server, "--benchmark own --record calls.jsonl");
    assert_contains(
        &ran.stderr,
        "note: the run makes 4 calls (2 problems × 2 samples)",
    );
    assert_contains(
        &ran.stderr,
        "note: departures from the benchmark's protocol: none\n",
    );
    assert_contains(
        &file(&place, "REPORT.txt"),
        "\nDepartures from the benchmark's protocol: none\n",
    );
    let requests = server.requests();
    assert_eq!(requests.len(), 4);
    for (request, id) in requests.iter().zip(["a", "b", "a", "b"]) {
        let prompt = format!("plain: Print 2 for {id}.");
        assert_eq!(
            request.messages(),
            [("system", "Write python."), ("user", &prompt)]
        );
        assert_eq!([&request.body["temperature"], &request.body["top_p"]], [0.3, 0.9]);
    }
    let first = summary(&place);
    assert_eq!(
        [&first["passed"], &first["provenance"]["sampling"]["max_tokens"]],
        [2, 4096]
    );

    let reproduce = format!("reproduce {} --run --base-url {}", run_dir(&place), server.url());
    run_coordinator(&place, 0, &reproduce);
    assert_eq!(departures(&place), [""; 0]);
    let again = server.requests().split_off(4);
    assert!(
        again.len() == 4
            && again
                .iter()
                .all(|new| requests.iter().any(|old| old.body == new.body))
    );

    run_coordinator(&place, 0, "run --benchmark own --model recorded:calls.jsonl");
    assert_eq!(summary(&place)["pass_at_k"], first["pass_at_k"]);
    assert_eq!(departures(&place), [""; 0]);
}

#[test]
fn every_report_lists_deviations_from_the_protocol() {
    let place = place();
    run_coordinator(&place, 0, "prompts export --benchmark own mine");
    write(&place, "mine/coder.j2", "Mine: {{ statement }}");
    let server = ModelServer::in_sequence([ScriptedResponse::Reply(
        Reply::text("It is long").with_finish("length"),
    )]);
    let flags = "--benchmark own --prompts mine --samples 1 --limit 1 --temperature 1 --top-p none --max-tokens 9 \
                 --extraction last-block --comparator exact --time-limit 3s --memory-limit 2GiB --tests private";
    let ran = run(&place, &server, flags);
    assert_eq!(server.requests()[0].prompt(), "Mine: Print 2 for a.");
    assert_eq!(
        departures(&place),
        [
            "problems 1 2",
            "samples 1 2",
            "prompts coder none",
            "temperature 1 0.3",
            "top-p none 0.9",
            "extraction last-block usual",
            "tests private all",
            "comparator exact code-contests",
            "time-limit 3s 10s",
            "memory-limit 2GiB 1GiB",
            "cut-off 1 0",
        ]
    );
    let dir = run_dir(&place);
    run_coordinator(&place, 0, &format!("report --html {dir}"));
    for text in [
        ran.stderr,
        file(&place, "REPORT.txt"),
        file(&place, "REPORT.html"),
    ] {
        assert_contains(&text, "temperature: 1 (protocol: 0.3)");
        assert_contains(&text, "prompt: replaced with --prompts (coder)");
    }
    let command = run_coordinator(&place, 0, &format!("reproduce {dir} --prompts mine")).stdout;
    for flag in [" --limit 1 ", " --samples 1 ", " --extraction last-block "] {
        assert_contains(&command, flag);
    }
}

#[test]
fn changed_method_and_rejected_parameter_are_deviations() {
    let place = place();
    let server = ModelServer::start(|request| match request.body.get("temperature") {
        Some(_) => ScriptedResponse::refusal(
            400,
            "unsupported_parameter",
            "Unsupported parameter: 'temperature'",
        ),
        None => ScriptedResponse::text(RIGHT),
    });
    let ran = run(&place, &server, "--benchmark own:late --method analyst-coder");
    assert_contains(
        &ran.stderr,
        "the run makes at most 2 calls (1 problem × 1 sample × 2 calls)",
    );
    let last = server.requests().pop().unwrap();
    assert!(
        last.messages().len() == 1 && last.prompt().contains("team of two"),
        "{last:?}"
    );
    assert_eq!(
        departures(&place),
        [
            "method analyst-coder direct",
            "patch true false",
            "temperature none 0.3"
        ]
    );
    for (flags, error) in [
        ("--tester public", "`--tester` has no effect with `direct`"),
        (
            "--extraction tagged --method self-repair",
            "runs tests between rounds",
        ),
    ] {
        assert_contains(
            &run_coordinator(
                &place,
                2,
                &format!("run --model reference --benchmark own {flags}"),
            )
            .stderr,
            error,
        );
    }
}

#[test]
fn base_model_uses_protocol_token_limit() {
    let place = place();
    let server = ModelServer::in_sequence([ScriptedResponse::text("print(2)\n")]);
    run(
        &place,
        &server,
        "--benchmark own:late --api completions --stop END",
    );
    assert_eq!(server.requests()[0].body["max_tokens"], 77);
    assert_eq!(departures(&place), ["stop +END none"]);
    assert_eq!(
        summary(&place)["provenance"]["base_prompts"]
            .as_str()
            .map(str::len),
        Some(64)
    );
}

#[test]
fn every_output_shows_the_date_range() {
    let place = place();
    let window = "2024-02-01 to 2024-12-31 (1 problem)";
    let ran = run_coordinator(
        &place,
        0,
        "run --model reference --lang en --benchmark own:late --problems own/p.jsonl",
    );
    let late = run_dir(&place);
    run_coordinator(&place, 0, &format!("report --html {late}"));
    for text in [
        ran.stderr,
        file(&place, "REPORT.txt"),
        file(&place, "REPORT.html"),
    ] {
        assert_contains(&text, window);
    }
    assert_contains(&file(&place, "REPORT.txt"), "Benchmark: own:late\n");
    assert_contains(
        &run_coordinator(&place, 0, "dataset show own:late").stdout,
        "2024-02-01 to 2024-12-31\n",
    );
    let log = run_coordinator(&place, 0, &format!("export {late} --to inspect")).stdout;
    assert_contains(&log, "own late (2024-02-01 to 2024-12-31, 1 problem)");
    let earlier = run_coordinator(
        &place,
        2,
        "run --model reference --benchmark own:late --since 2024-01-01",
    );
    assert_contains(&earlier.stderr, "`--since` is outside the window of this variant");

    // The offline model generates only one sample.
    run_coordinator(
        &place,
        0,
        "run --model reference --benchmark own --until 2024-01-31",
    );
    assert_eq!(
        departures(&place),
        [
            "window 2024-01-05..2024-01-31 2024-01-05..2024-03-09",
            "problems 1 2",
            "samples 1 2"
        ]
    );
    let early = run_dir(&place);
    assert_contains(
        &run_coordinator(&place, 0, &format!("reproduce {early}")).stdout,
        " --since 2024-01-05 --until 2024-01-31 ",
    );
    let compared = run_coordinator(&place, 0, &format!("compare {late} {early}")).stdout;
    assert_contains(
        &compared,
        &format!("A: Window: {window}\nB: Window: 2024-01-05 to 2024-01-31"),
    );
}

#[test]
fn evaluate_lists_only_deviations_that_affect_judging() {
    let place = place();
    write(
        &place,
        "s.jsonl",
        &json!({"id": "a", "solution": "print(2)"}).to_string(),
    );
    run_coordinator(
        &place,
        0,
        "evaluate --benchmark own --samples s.jsonl --partial --time-limit 2s",
    );
    assert_eq!(
        departures(&place),
        ["problems 1 2", "samples 1 2", "time-limit 2s 10s"]
    );
}

#[test]
fn built_in_protocol_requires_benchmark_flag() {
    let place = TestDir::new();
    let tests = json!([{"input": "", "output": "2\n", "testtype": "stdin"}]).to_string();
    let row = json!({
        "question_id": "q", "question_content": "Print 2.", "contest_date": "2025-03-01T00:00:00",
        "starter_code": "", "public_test_cases": tests, "private_test_cases": "[]", "metadata": "{}",
    });
    write(&place, "p.jsonl", &row.to_string());
    // Only the last code block is correct.
    let reply = format!("```python\nimport sys\nprint(len(sys.stdin.read()) + 5)\n```\nOr:\n{RIGHT}");
    let server = ModelServer::in_sequence([ScriptedResponse::text(reply)]);
    let recognised = run(&place, &server, "--problems p.jsonl --dry-run").stderr;
    assert_contains(
        &recognised,
        "note: window: 2025-03-01 to 2025-03-01 (1 problem)\nnote: the run makes at most 4 calls",
    );

    run(
        &place,
        &server,
        "--problems p.jsonl --benchmark livecodebench:v6_2502_2505",
    );
    let requests = server.requests();
    assert_eq!(
        (requests.len(), &requests[0].body["temperature"]),
        (10, &json!(0.2))
    );
    assert!(
        requests[0]
            .prompt()
            .starts_with("### Question:\nPrint 2.\n\n### Format: The program")
    );
    assert_eq!(
        departures(&place),
        [
            "problems 1 131",
            "wording roundhouse original",
            "max-tokens 4096 2000"
        ]
    );
    assert_eq!(summary(&place)["provenance"]["extraction"], "last-block");
    assert_contains(&file(&place, "REPORT.txt"), "  - pass@5: 100.0%");
}

#[test]
fn joined_tasks_default_to_one_model_call() {
    let place = TestDir::new();
    let row = json!({
        "name": "one", "language": "cpp", "prompt": "int one() {\n", "tests": "}\nint main() { assert(one() == 1); }\n", "stop_tokens": ["\n}"],
    });
    write(&place, "p.jsonl", &row.to_string());
    let fleet = Fleet::start();
    let submitted = fleet.client_in(place.path(), &["submit", "--model", "m", "--problems", "p.jsonl"]);
    assert_contains(&submitted.stderr, "the run makes 1 call (1 problem × 1 sample)");
    let refused = run_coordinator(
        &place,
        2,
        "run --model reference --problems p.jsonl --method coder-tester",
    );
    assert_contains(
        &refused.stderr,
        "`--method coder-tester` with `--tester cases` runs tests between rounds",
    );
}

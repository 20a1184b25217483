//! Tests that a run says why its samples failed, and warns if it could not judge the answers.

use std::fs;
use std::sync::{Arc, OnceLock};

use roundhouse_tests::fleet::Fleet;
use roundhouse_tests::host::{has_program, has_sandbox};
use roundhouse_tests::model_server::{ModelServer, Reply, Request, ScriptedResponse};
use roundhouse_tests::skip::Need;
use roundhouse_tests::{ProcessOutput, TestDir, json, wait_until, write_rows};
use serde_json::{Value, json};

const WARNING: &str = "failed before a test could judge their logic";
const RUN: &str = "--problems problems.jsonl --lang en --method direct --max-tokens 100 --model m";

/// Writes `n` problems whose statements have their number, and whose program must repeat its input.
fn write_problems(place: &TestDir, n: usize) {
    let row = |n| json!({"name": format!("p{n}"), "description": format!("Repeat <{n}>"), "public_tests": {"input": ["1\n"], "output": ["1\n"]}});
    write_rows(place, "problems.jsonl", &Vec::from_iter((0..n).map(row)));
}

fn number_in(request: &Request) -> usize {
    let messages = request.messages();
    let statement = messages.iter().find_map(|(_, text)| text.split_once("Repeat <"));
    statement.unwrap().1.split('>').next().unwrap().parse().unwrap()
}

fn run(place: &TestDir, server: &ModelServer, flags: &str) -> ProcessOutput {
    let words = format!("run {RUN} --base-url {} {flags}", server.url());
    let ran = place.coordinator(&Vec::from_iter(words.split_whitespace()));
    assert_eq!(ran.code, Some(0), "{ran:#?}");
    ran
}

fn results(place: &TestDir) -> Value {
    json(&place.path().join("baseline_results.json"))
}

#[test]
fn every_report_divides_the_failures_by_cause() {
    const ANSWERS: [(&str, &str); 8] = [
        ("```python\nprint(input())\n```", "stop"),
        ("```python\nprint(2)\n```", "stop"),
        ("```python\nprint([][int(input())])\n```", "stop"),
        (
            "```python\nraise type('<i>', (Exception,), {})('Pass@1')\n```",
            "stop",
        ),
        ("```python\nwhile True: print(1, end=' ' * 99)\n```", "stop"),
        ("```python\nprint(input() +)\n```", "stop"),
        ("I cannot do that.", "stop"),
        ("```python\nprint(", "length"),
    ];
    let place = TestDir::new();
    write_problems(&place, ANSWERS.len());
    let server = ModelServer::start(|request| {
        let (text, finish) = ANSWERS[number_in(request)];
        ScriptedResponse::Reply(Reply::text(text).with_finish(finish))
    });
    let ran = run(&place, &server, "");
    let file = results(&place);
    let causes = file["results"]
        .as_array()
        .unwrap()
        .iter()
        .map(|result| &result["failure_cause"]);
    let expected = json!([
        null,
        "wrong_result",
        "crash",
        "crash",
        "limit",
        "compile_error",
        "no_program",
        "cut_off"
    ]);
    assert_eq!(json!(Vec::from_iter(causes)), expected);
    assert_eq!(
        file["results"][2]["failure_message"],
        "IndexError: list index out of range"
    );
    let failures = &file["summary"]["failures"];
    assert_eq!(
        (&failures["causes"]["crash"], &failures["early"]),
        (&json!(2), &json!(3))
    );

    let report = fs::read_to_string(place.run_dir().join("REPORT.txt")).unwrap();
    assert_eq!(report.matches("Pass@1").count(), 1);
    let written = place.coordinator(&["report", place.run_dir().to_str().unwrap(), "--html"]);
    assert_eq!(written.code, Some(0), "{written:#?}");
    let page = fs::read_to_string(place.run_dir().join("REPORT.html")).unwrap();
    for text in [&ran.stderr, &report, &page] {
        for line in [
            "wrong result: 1",
            "crash: 2 (",
            "IndexError: 1",
            "does not compile: 1",
            "cut off: 1",
        ] {
            assert!(text.contains(line), "{line}: {text}");
        }
        assert!(!text.contains(WARNING), "{text}");
    }
    assert!(!page.contains("<i>"));

    let console = format!("{}{}", ran.stdout, ran.stderr);
    assert_eq!(
        console.matches("got no complete program from the model").count(),
        2
    );
    assert_eq!(
        console
            .matches("because the answer was cut off; it counts")
            .count(),
        1
    );
    let shown = place.coordinator(&["show", place.run_dir().to_str().unwrap(), "8"]);
    let end = "── failed\nthe model gave no complete program; stop reason: truncated";
    assert!(shown.stdout.contains(end), "{shown:#?}");
}

#[test]
fn unreadable_answers_cause_one_warning() {
    let place = TestDir::new();
    write_problems(&place, 6);
    let server = ModelServer::in_sequence([ScriptedResponse::text(
        "```python\nimport absent_library\nprint(1)\n```",
    )]);
    let ran = run(&place, &server, "");
    let report = fs::read_to_string(place.run_dir().join("REPORT.txt")).unwrap();
    for text in [&ran.stderr, &report] {
        assert_eq!(text.matches(WARNING).count(), 1, "{text}");
        assert!(
            text.contains("No module named 'absent_library'") && text.contains("install it"),
            "{text}"
        );
    }
    assert_eq!(
        results(&place)["summary"]["failures"]["warning"]["remedy"],
        "install_library"
    );
}

#[test]
fn warning_comes_before_the_other_answers_are_paid() {
    let mut fleet = Fleet::start();
    write_problems(&fleet.place, 12);
    let may_go_on = Arc::new(OnceLock::new());
    let gate = Arc::clone(&may_go_on);
    let server = ModelServer::start(move |request| {
        if number_in(request) >= 8 {
            wait_until("the warning is printed", || gate.get().is_some());
        }
        ScriptedResponse::text("```python\nprint(input() +)\n```")
    });
    let endpoint = format!("openai={}", server.url());
    fleet.join(&["--role", "gen", "--slots", "12", "--endpoint", &endpoint], &[]);
    fleet.join(&["--role", "eval", "--slots", "2"], &[]);
    let submit = format!("submit {RUN}");
    let submit = Vec::from_iter(submit.split(' '));
    assert_eq!(fleet.client_in(fleet.place.path(), &submit).code, Some(0));
    fleet.wait_for_output(WARNING, 1);
    let status = fleet.client(&["status"]);
    assert!(
        status.stdout.contains(WARNING) && status.stdout.contains("SyntaxError"),
        "{status:#?}"
    );
    may_go_on.set(()).unwrap();
    let waited = fleet.client_in(fleet.place.path(), &[&submit[..], &["--wait"]].concat());
    assert_eq!(waited.stderr.matches(WARNING).count(), 1, "{waited:#?}");
}

#[test]
fn draft_in_unmarked_reasoning_causes_a_warning() {
    let place = TestDir::new();
    write_problems(&place, 2);
    let server = ModelServer::start(|request| {
        let draft = "Perhaps:\n```python\nprint(input())\n```\nBut wait";
        ScriptedResponse::Reply(match number_in(request) {
            0 => Reply::text(format!("{draft}</think>print(input())")),
            _ => Reply::text(draft).with_finish("length"),
        })
    });
    let ran = run(&place, &server, "");
    assert!(
        ran.stderr
            .contains("for 1 of 2 samples a draft may have been judged"),
        "{ran:#?}"
    );
}

#[test]
fn cut_off_inline_reasoning_gets_a_bound_and_both_hints() {
    let place = TestDir::new();
    write_problems(&place, 2);
    let server = ModelServer::start(|request| {
        ScriptedResponse::Reply(match number_in(request) {
            0 => Reply::text("Let me see.</think>print(input())"),
            _ => Reply::text("Let me see").with_finish("length"),
        })
    });

    let ran = run(&place, &server, "");
    for part in [
        "at most 50.0 points",
        "`--reasoning-parser`",
        "`--temperature none`",
    ] {
        assert_eq!(ran.stderr.matches(part).count(), 1, "{ran:#?}");
    }
}

#[test]
fn recording_keeps_the_extraction_of_its_release() {
    const DRAFT: &str = "<|channel>thought\n```python\nprint(input())\n```\n<channel|>I cannot solve this.";
    let place = TestDir::new();
    write_problems(&place, 1);
    run(
        &place,
        &ModelServer::in_sequence([ScriptedResponse::text(DRAFT)]),
        "--record new.jsonl",
    );
    assert_eq!(results(&place)["summary"]["passed"], 0);

    // An older release names no version, and leaves these marks in the reply.
    let recording = fs::read_to_string(place.path().join("new.jsonl")).unwrap();
    let mut lines = Vec::from_iter(
        recording
            .lines()
            .map(|line| serde_json::from_str::<Value>(line).unwrap()),
    );
    lines[1]["reply"] = DRAFT.into();
    write_rows(&place, "new.jsonl", &lines);
    assert_eq!(
        lines[0]["settings"]
            .as_object_mut()
            .unwrap()
            .remove("extraction_version"),
        Some(json!(8))
    );
    write_rows(&place, "old.jsonl", &lines);
    for (model, passed) in [("recorded:new.jsonl", 0), ("recorded:old.jsonl", 1)] {
        let ran = place.coordinator(&["run", "--problems", "problems.jsonl", "--model", model]);
        assert_eq!(results(&place)["summary"]["passed"], passed, "{ran:#?}");
    }
}

/// Programs, each with the beginning of its message.
type Programs = &'static [(&'static str, &'static str)];

/// Each language with its compiler.
const MESSAGES: [(&str, &str, Programs); 9] = [
    (
        "python3",
        "python3",
        &[
            (
                "import json\ntry: 1 / 0\nexcept Exception: json.loads('')",
                "json.decoder.JSONDecodeError: ",
            ),
            ("next(iter([]))", "StopIteration"),
            ("exit(3)", "exit status 3"),
            (
                "if 1:\n   a = 1\n    b = 2",
                "IndentationError: unexpected indent",
            ),
        ],
    ),
    (
        "cpp",
        "g++",
        &[
            (
                "#include <vector>\nint main() { return std::vector<int>().at(1); }",
                "std::out_of_range",
            ),
            ("int main() { return *(volatile int *) 0; }", "SIGSEGV"),
            ("int main() { return x; }", "error: "),
        ],
    ),
    (
        "rust",
        "rustc",
        &[
            (
                "fn main() { Vec::<u8>::new()[0].count_ones(); }",
                "panic: index out of bounds",
            ),
            ("fn main() { x }", "error[E0425]: "),
        ],
    ),
    (
        "go",
        "go",
        &[
            (
                "package main\nfunc main() { var a []int; println(a[1]) }",
                "panic: runtime error: index out of range",
            ),
            ("package main\nfunc main() { x() }", "undefined: x"),
        ],
    ),
    (
        "java",
        "javac",
        &[
            (
                "class Main { public static void main(String[] a) { a[1] = null; } }",
                "java.lang.ArrayIndexOutOfBoundsException: ",
            ),
            (
                "class Main { public static void main(String[] a) { x(); } }",
                "error: cannot find symbol",
            ),
        ],
    ),
    (
        "javascript",
        "node",
        &[
            ("null.x; // Error: no", "TypeError: "),
            ("let = = 1", "SyntaxError: "),
        ],
    ),
    (
        "csharp",
        "mcs",
        &[
            (
                "class P { static void Main() { int.Parse(\"\"); } }",
                "System.FormatException: ",
            ),
            ("class P { static void Main() { x(); } }", "error CS0103: "),
        ],
    ),
    (
        "php",
        "php",
        &[
            ("<?php intdiv(1, 0);", "DivisionByZeroError: "),
            ("<?php echo 1 +;", "error: syntax error, "),
        ],
    ),
    (
        "bash",
        "bash",
        &[
            ("absent_command", "exit status 127: "),
            ("if then", "syntax error near"),
        ],
    ),
];

mod sweeps {
    use super::*;

    #[test]
    fn messages_name_the_error_in_every_language() {
        let usable = MESSAGES
            .iter()
            .filter(|(_, command, _)| has_sandbox() && has_program(Need::COMPILERS, command));
        let mut wrong = Vec::new();
        for (language, _, programs) in usable {
            let place = TestDir::new();
            write_problems(&place, 1);
            let samples = programs
                .iter()
                .map(|(program, _)| json!({"task_id": "p0", "solution": program}));
            write_rows(&place, "samples.jsonl", &Vec::from_iter(samples));
            let words =
                format!("evaluate --problems problems.jsonl --samples samples.jsonl --language {language}");
            let ran = place.coordinator(&Vec::from_iter(words.split(' ')));
            assert_eq!(ran.code, Some(0), "{ran:#?}");
            let file = results(&place);
            for (at, (_, beginning)) in programs.iter().enumerate() {
                let message = file["results"][at]["failure_message"]
                    .as_str()
                    .unwrap_or_default();
                if !message.starts_with(beginning) {
                    wrong.push(format!("{language}: expected `{beginning}`, found `{message}`"));
                }
            }
        }
        assert_eq!(wrong, Vec::<String>::new());
    }
}

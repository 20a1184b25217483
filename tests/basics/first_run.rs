//! Tests what a new user sees of the README's first run, of a run of Self-collaboration, and of the viewer.

use std::fs;

use roundhouse_tests::host::has_sandbox;
use roundhouse_tests::model_server::{ModelServer, ScriptedResponse};
use roundhouse_tests::monitoring::viewed;
use roundhouse_tests::terminal::{on_terminal, steady_lines};
use roundhouse_tests::{TestDir, assert_has, entries, mask, workspace, write_rows};
use serde_json::json;

use super::golden;

/// The README's first run, with flags that fix the order of its lines and its numbers of workers.
const FIRST_RUN: &str = "coordinator run --model reference --sequential --eval-workers 1";
/// The lines that have a time or a number of cores begin with one of these.
const MEASURED: [&str; 6] = [
    "⏱️",
    "📈 平均每题:",
    "📈 Average per problem:",
    "   - ",
    "  - CPU 核心数",
    "  - CPU cores",
];

/// Runs `command` on a terminal in the given locale.
fn screen_of(place: &TestDir, locale: &str, command: &str) -> String {
    let line = format!(
        "env LANGUAGE= LC_ALL= LC_MESSAGES= LANG={locale} {}",
        on_terminal(command)
    );
    let screen = place.shell(&line).stdout;

    let mut masked = String::new();
    for line in steady_lines(&mask::run(&screen)) {
        let is_measured = MEASURED.iter().any(|start| line.starts_with(start));
        masked += &match line.split_once(": ") {
            Some((name, _)) if is_measured => format!("{name}: …\n"),
            Some(_) | None => format!("{line}\n"),
        };
    }
    masked
}

fn has_chinese(text: &str) -> bool {
    text.contains(|c| ('\u{4e00}'..='\u{9fff}').contains(&c))
}

/// Returns a directory with two problems in the format of CodeContests.
fn with_problems() -> TestDir {
    let place = TestDir::new();
    let tests = json!({"input": ["7\n"], "output": ["14\n"]});
    let row = |name| json!({"name": name, "description": format!("Double the {name} number."), "public_tests": tests, "private_tests": tests});
    write_rows(&place, "p.jsonl", &["first", "second"].map(row));
    place
}

#[test]
fn first_run_matches_its_snapshots() {
    if !has_sandbox() {
        return;
    }
    let place = TestDir::new();

    golden("first_run_zh.txt", &screen_of(&place, "zh_CN.UTF-8", FIRST_RUN));
    let in_english = format!("{FIRST_RUN} --lang en");
    golden("first_run_en.txt", &screen_of(&place, "en_US.UTF-8", &in_english));

    let run_dirs = entries(&place.path().join("baseline_outputs"));
    for (run_dir, readme) in run_dirs.iter().zip(["README.zh.md", "README.md"]) {
        let report = place
            .path()
            .join("baseline_outputs")
            .join(run_dir)
            .join("REPORT.txt");
        let report = fs::read_to_string(report).unwrap();
        assert!(report.ends_with(&end_of_report_in(readme)), "{readme}: {report}");
    }
    assert_eq!(run_dirs.len(), 2);
}

fn end_of_report_in(readme: &str) -> String {
    let page = fs::read_to_string(workspace().join(readme)).unwrap();
    let (_, rest) = page.split_once("<!-- end of the report -->\n```\n").unwrap();
    let (lines, _) = rest.split_once("```").unwrap();
    lines.to_owned()
}

#[test]
fn terminal_names_the_flag_for_english_once() {
    if !has_sandbox() {
        return;
    }
    let place = TestDir::new();
    let run = "coordinator run --model reference --limit 1";
    let mentions = |output: &str| output.matches("--lang en").count();

    assert_eq!(mentions(&screen_of(&place, "en_US.UTF-8", run)), 1);
    assert_eq!(mentions(&screen_of(&place, "C", &format!("{run} --lang zh"))), 0);
    assert_eq!(mentions(&place.shell(&format!("LC_ALL=C {run}")).stderr), 0);
}

#[test]
fn self_collaboration_has_only_chinese_messages() {
    if !has_sandbox() {
        return;
    }
    // The tester's answers have no tests, and so the run has a caveat.
    let server = ModelServer::start(|_| ScriptedResponse::text("```python\nprint(0)\n```"));
    let place = with_problems();
    let run = format!(
        "coordinator run --benchmark code_contests --problems p.jsonl --method self-collaboration --model m \
         --limit 1 --budget-tokens 2000000 --base-url {}",
        server.url()
    );

    let log = place.shell(&run).stderr;
    let screen = screen_of(&place, "zh_CN.UTF-8", &run);

    for line in steady_lines(&log) {
        assert!(has_chinese(line), "{line}");
    }
    for kept in ["最多调用模型 4 次", "warning: 有 1 个样本", "只用了前 1 题"] {
        assert_has(&log, kept);
        assert_has(&screen, kept);
    }
    for routine in ["沙箱的隔离级别", "从生成结束时算起"] {
        assert_has(&log, routine);
        assert!(!screen.contains(routine), "{screen}");
    }
}

#[test]
fn runs_that_never_began_have_no_score() {
    if !has_sandbox() {
        return;
    }
    let server = ModelServer::start(|_| ScriptedResponse::text("```python\nprint(2 * int(input()))\n```"));
    let place = with_problems();
    let experiment = "model = ['a', 'b', 'c']\nmethod = 'direct'\nprice = '1000,1000'\nproblems = 'p.jsonl'";
    fs::write(place.path().join("e.toml"), experiment).unwrap();
    let run = |flags: &str| {
        let line = format!(
            "coordinator run --config e.toml --lang en --workers 1 --base-url {} {flags}",
            server.url()
        );
        place.shell(&line).code
    };
    assert_eq!(run("--name whole"), Some(0));
    assert_eq!(run("--name tight --budget 0.001"), Some(3));

    let table = place.shell("coordinator compare --table baseline_outputs --format json");
    let table: serde_json::Value = serde_json::from_str(&table.stdout).unwrap();
    let mut rows = table["rows"].as_array().unwrap().clone();
    rows.retain(|row| row["model"] == "c");
    assert_eq!(rows, [json!({"model": "c", "method": "direct", "settings": []})]);

    let waiting = table["left_out"][0]["run"].as_str().unwrap();
    let addresses = [
        "/?lang=en".to_owned(),
        "/scores?lang=en&experiment=baseline_outputs/tight".to_owned(),
        format!("/run?lang=en&run={waiting}"),
    ];
    for page in viewed(&place, &addresses) {
        assert_has(&page, "the budget is used up");
        assert!(!page.contains(">0.0%") && !page.contains("$0.0000 of"), "{page}");
    }
}

/// `good` and `bad` each make one call, and then return a fixed program.
const METHODS: &str = "\
def good(problem):
    problem.ask(problem.statement)
    return 'print(2 * int(input()))'

def bad(problem):
    problem.ask(problem.statement)
    return 'print(0)'
";

#[test]
fn first_page_hides_no_conclusion_and_dates_an_old_one() {
    if !has_sandbox() {
        return;
    }
    let server = ModelServer::start(|_| ScriptedResponse::text("```python\nprint(0)\n```"));
    let place = with_problems();
    fs::write(place.path().join("mine.py"), METHODS).unwrap();
    let compare = |method: &str| {
        let flags = "--problems p.jsonl --model m --against-sampling --baseline-samples 2 --name study";
        let line = format!(
            "coordinator run {flags} --method mine.py:{method} --base-url {}",
            server.url()
        );
        place.shell(&line).code
    };
    let first_page = || viewed(&place, &["/?lang=en".to_owned()]).remove(0);
    assert_eq!(
        place.shell("coordinator run --model reference --limit 1").code,
        Some(0)
    );

    assert_eq!(compare("good"), Some(0));
    assert_has(&first_page(), ">mine.py:good: no significant difference, +100.0");

    assert_eq!(compare("bad"), Some(0));
    let page = first_page();
    assert_has(&page, "comparison, 2 methods, m, ");
    assert_has(&page, ">no significant difference: 2<");

    fs::write(
        place.path().join("mine.py"),
        "def good(problem): raise ValueError",
    )
    .unwrap();
    assert_eq!(compare("good"), Some(3));
    assert_has(
        &first_page(),
        "1 run unfinished; before that, no significant difference: 2",
    );
}

//! The way from saved comparisons to a paper: their table, its labels, and the command that repeats one.

use std::fs;

use roundhouse_tests::{ProcessOutput, TestDir, json};
use serde_json::{Value, json};

use super::{EXPERIMENT, FLAGS, follow_advice, prepared, printed, run_dir, run_method, viewed, write_rows};

fn comparisons(place: &TestDir, dirs: &str) -> Vec<Value> {
    let table: Value =
        serde_json::from_str(&printed(place, &format!("compare --table --json {dirs}"))).unwrap();
    table["comparisons"].as_array().unwrap().clone()
}

fn output_of(place: &TestDir, words: &str) -> ProcessOutput {
    place.coordinator(&words.split(' ').collect::<Vec<_>>())
}

#[test]
fn saved_figures_need_no_baseline_and_are_never_stale() {
    let (place, server) = prepared(4);
    let command = format!(
        "run {FLAGS} --method chain-of-thought --limit 2 --base-url {}",
        server.url()
    );
    printed(&place, &command);
    let method = run_dir(&place, "chain");

    let saved = comparisons(&place, EXPERIMENT);
    let mut alone = comparisons(&place, &method);
    alone[0]["baseline"] = run_dir(&place, "_direct_").into();
    assert_eq!(alone, saved);

    let csv = printed(&place, &format!("compare --table {method} --format csv"));
    assert!(
        csv.contains(&format!(",tokens,0.0,{},", saved[0]["low"])),
        "{csv}"
    );

    let file = place.path().join(&method).join("conclusion.json");
    let mut record = json(&file);
    let mut stale = record["result"].clone();
    stale["method_rate"] = 50.into();
    stale["method_verdicts"] = stale["baseline_verdicts"].clone();

    for result in [stale, json!({"outcome": "of a newer release"}), Value::Null] {
        record["result"] = result;
        fs::write(&file, record.to_string()).unwrap();
        let computed = comparisons(&place, EXPERIMENT);
        for key in ["method_rate", "retry_rate", "method_cost", "outcome"] {
            assert_eq!(computed[0][key], saved[0][key]);
        }
    }
}

#[test]
fn table_names_crashes_and_different_prices() {
    let (place, server) = prepared(4);
    let method = "def solve(problem):\n assert 'Task 0' in problem.statement\n return problem.ask('Please')";
    fs::write(place.path().join("mine.py"), method).unwrap();
    for flags in ["chain-of-thought --price 1,2", "mine.py:solve --price 3,4"] {
        output_of(
            &place,
            &format!(
                "run {FLAGS} --limit 2 --method {flags} --base-url {}",
                server.url()
            ),
        );
    }

    let table = printed(&place, "compare --table baseline_outputs");
    for note in [
        "has m=1,2",
        "has m=3,4",
        "timed out in 1 sample.",
        "mostly identical",
    ] {
        assert!(table.contains(note), "{table}");
    }
}

#[test]
fn reproduce_repeats_the_run_and_its_comparison() {
    let (place, server) = prepared(4);
    let tests = |input, output| json!([{"input": input, "output": output, "testtype": "stdin"}]).to_string();
    let row = json!({
        "question_title": "Double", "question_content": "Double the number.", "platform": "atcoder", "question_id": "a",
        "contest_id": "own", "contest_date": "2024-01-01T00:00:00", "starter_code": "", "difficulty": "easy",
        "public_test_cases": tests("2", "4"), "private_test_cases": tests("7", "14"), "metadata": "{}",
    });
    write_rows(&place, "p.jsonl", &[row]);
    fs::write(
        place.path().join("mine.py"),
        "def solve(problem): return problem.ask('Please')",
    )
    .unwrap();

    let flags =
        "--problems p.jsonl --model m --benchmark livecodebench --method mine.py:solve --against-sampling";
    let own_flags = "--baseline-samples auto --baseline-temperature 0.6 --price m=0.28,0.42";
    printed(
        &place,
        &format!("run {flags} {own_flags} --base-url {}", server.url()),
    );

    let shown = output_of(
        &place,
        &format!("reproduce {} --method mine.py:solve", run_dir(&place, "mine")),
    );
    assert_eq!(shown.stdout.lines().count(), 1);
    assert!(
        !shown.stderr.contains("warning") && !shown.stderr.contains("127.0.0.1"),
        "{}",
        shown.stderr
    );

    let mut quotes = shown.stderr.split('`');
    let command = quotes
        .find_map(|text| text.strip_prefix("coordinator "))
        .unwrap()
        .replace('\'', "");
    assert!(command.ends_with(own_flags), "{command}");

    let repeated = output_of(&place, &command.replace(" URL", &format!(" {}", server.url())));
    assert!(
        repeated.stderr.contains("has spent nothing"),
        "{}",
        repeated.stderr
    );
}

mod sweeps {
    use super::*;

    #[test]
    fn table_follows_versions_to_their_confirmation() {
        let (place, server) = prepared(4);
        run_method(&place, &server, "2");
        follow_advice(&place, &run_method(&place, &server, "1"));

        let rows = comparisons(&place, "baseline_outputs");
        let facts = |row: &Value| {
            json!([
                row["difference"],
                row["exploratory"],
                row["change"]["main_file"],
                row["change"]["since"]
            ])
        };
        assert_eq!(
            rows.iter().map(facts).collect::<Value>(),
            json!([
                [100.0, true, null, null],
                [100.0, true, true, rows[0]["run"]],
                [100.0, false, false, rows[1]["run"]]
            ])
        );

        let [first, second, confirmed] = [0, 1, 2].map(|index| rows[index]["run"].as_str().unwrap());
        let label = format!("--label {confirmed}==A&B_<i>");
        for (format, expected) in [
            ("text", "=A&B_<i>  "),
            ("md", r"| =A\&B\_\<i\> | fresh samples | 10 | 100.0 |"),
            (
                "latex",
                r"\textless{}i\textgreater{}}{fresh samples} & 10 & 100.0 &",
            ),
            ("csv", ",'=A&B_<i>,fresh samples,"),
        ] {
            let table = printed(
                &place,
                &format!("compare --table baseline_outputs --format {format} {label}"),
            );
            assert!(table.contains(expected), "{table}");
        }
        assert_eq!(
            output_of(&place, "compare --table baseline_outputs --label nothing=A").code,
            Some(2)
        );

        // Both runs are the first version of their experiments.
        let command = format!(
            "compare {} {first} {confirmed} --figure f.svg",
            run_dir(&place, "_direct_")
        );
        for (command, legend) in [
            (format!("{command} {label}"), "=A&amp;B_&lt;i&gt;"),
            // As in a table of these runs, no version lacks its number.
            (command.replace(first, second), "solve (1)"),
            (command, "solve (2)"),
        ] {
            printed(&place, &command);
            let figure = fs::read_to_string(place.path().join("f.svg")).unwrap();
            assert!(
                figure.contains(legend) && !figure.contains("baseline_outputs"),
                "{figure}"
            );
        }

        let page = viewed(&place, &["/scores?lang=en".to_owned()]).remove(0);
        assert!(
            page.contains("<h2>All comparisons") && page.contains("solve (2), run=2 is better"),
            "{page}"
        );
        assert_eq!(page.matches("better, exploratory").count(), 2, "{page}");
    }

    #[test]
    fn partly_priced_method_has_no_bill() {
        let (place, server) = prepared(4);
        let method =
            "def solve(problem): return problem.ask('Plan', role='analyst') and problem.ask('Please')";
        fs::write(place.path().join("mine.py"), method).unwrap();

        let flags = "--method mine.py:solve --limit 2 --model-for analyst=other --price m=1,1";
        let command = format!("run {FLAGS} {flags} --base-url {}", server.url());
        let first = output_of(&place, &command).stderr;
        assert!(first.contains("some of them without a price"), "{first}");

        let second = printed(&place, &format!("{command} --price other=1,1"));
        assert!(
            second.contains("billed at an unknown amount for the method"),
            "{second}"
        );
    }
}

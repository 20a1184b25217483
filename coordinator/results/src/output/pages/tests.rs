//! Tests that render every template. The inputs include hostile text and old file formats.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use std::sync::Arc;

use roundhouse_proto::package::scoring::GroupPoints;

use serde_json::{Value as Json, json};

use super::index::Entry;
use super::problem::{ProblemFiles, RoundFiles};
use super::progress::LiveProgress;
use super::runs::ListedRun;
use super::*;
use crate::analysis::run_pair::RunPair;
use crate::analysis::score_table::ScoreTable;
use crate::analysis::score_table::scored_run::ScoredRun;
use crate::files::evaluation::{EvaluationView, OutputDifference, TestOutcome};
use crate::model::run_data::RunData;
use crate::model::summary::{SampleOutcome, SummaryDocument};

/// Text that tries to break out of an attribute, an element, a script and a comment.
const HOSTILE: &str =
    "\"'><script>alert(1)</script><img src=x onerror=alert(2)></title></pre></style>--> {{ 7 * 7 }} &amp;";

fn frame(lang: ReportLanguage) -> PageContext {
    PageContext {
        lang,
        path: "/run".to_owned(),
        place: None,
        trouble: Some(HOSTILE.to_owned()),
        params: vec![
            ("run".to_owned(), HOSTILE.to_owned()),
            ("search".to_owned(), HOSTILE.to_owned()),
        ],
    }
}

fn summary(results: &[Json]) -> Vec<u8> {
    let summary = json!({
        "pass_at_1": 50.0, "passed": 1, "total": 2, "timestamp": HOSTILE, "status": HOSTILE, "model": HOSTILE,
        "time_cost": {"total": 10.0, "generation": 8.0, "evaluation": 2.0},
        "token_usage": {"total": 1_234, "per_problem_details": [{"instance_id": "x"}]},
        "cost": {"exact_usd": 0.25}, "pass_by_round": [0.0, 50.0], "round_errors": 0,
        "tester": {"agreed": 1, "false_alarms": 0, "missed": 0},
        "pass_at_k": [{"k": 1, "rate": 50.0, "low": 9.5, "high": 90.5}],
        "provenance": {"method": HOSTILE, "output": HOSTILE,
            "data_set": {"name": HOSTILE, "path": HOSTILE, "sha256": "0".repeat(64), "format": HOSTILE, "rows": 4}},
    });
    serde_json::to_vec(&json!({"summary": summary, "results": results})).unwrap()
}

fn hostile_run() -> RunData {
    let results = [
        json!({"instance_id": "problem_001", "source_id": HOSTILE, "passed": true, "outcome": "passed",
            "difficulty": HOSTILE, "tags": [HOSTILE]}),
        json!({"instance_id": HOSTILE, "source_id": "b", "passed": false, "outcome": "failed",
            "test_results": [{"status": "AC", "time_cost": 0.5}, {"status": HOSTILE, "time_cost": 1.0}]}),
        json!({"instance_id": "problem_003", "passed": false, "outcome": "error", 
            "error": {"class": "job", "message": HOSTILE}}),
        json!({"instance_id": "problem_004", "passed": false, "outcome": "failed", "stop_reason": HOSTILE}),
    ];
    let ledger = json!({"problem": HOSTILE, "speaker": HOSTILE, "round": 0, "calls": 1, "usd": 0.25, "duration_ms": 2_000,
        "usage": {"input": 1_000, "cached_input": 0, "output": 234, "reasoning": 0}});
    RunData::parse(&summary(&results), format!("{ledger}\n{{\"half").as_bytes()).unwrap()
}

fn hostile_statement(_problem: &str) -> String {
    HOSTILE.to_owned()
}

fn hostile_files() -> ProblemFiles {
    let test = TestOutcome {
        test: 1,
        name: HOSTILE.to_owned(),
        tier: HOSTILE.to_owned(),
        verdict: HOSTILE.to_owned(),
        not_run: false,
        cpu_s: 0.1,
        wall_s: 0.1,
        memory_bytes: 1 << 20,
        exit_code: Some(1),
        signal: None,
        stderr: format!("  File \"/w/main.py\", line 1, in f\n{HOSTILE}"),
        arguments: Some(format!("arguments {HOSTILE}")),
        expected: Some(format!("value {HOSTILE}")),
        returned: Some(HOSTILE.to_owned()),
        uncopied: Some(HOSTILE.to_owned()),
        checker_message: HOSTILE.to_owned(),
        score: None,
        difference: Some(OutputDifference {
            line: 3,
            expected: Some(HOSTILE.to_owned()),
            output: Some(format!("\"'{HOSTILE}")),
        }),
    };
    let round = |program: &str| RoundFiles {
        program: program.to_owned(),
        report: HOSTILE.to_owned(),
        tests: HOSTILE.to_owned(),
    };
    ProblemFiles {
        free_choice: None,
        statement: HOSTILE.to_owned(),
        program: HOSTILE.to_owned(),
        language: Some(roundhouse_proto::Language::Python3),
        evaluation: Some(EvaluationView {
            groups: vec![GroupPoints {
                name: HOSTILE.to_owned(),
                points: 1.0,
                points_max: 2.0,
            }],
            verdict: HOSTILE.to_owned(),
            passed: 0,
            total: 1,
            points: Some(1.5),
            points_max: Some(2.0),
            first_failed: Some(1),
            tests: vec![test],
        }),
        failed_test: Some(json!({"input": HOSTILE, "expected": HOSTILE})),
        command: Some(HOSTILE.to_owned()),
        crash_log: HOSTILE.to_owned(),
        crash_tests: HOSTILE.to_owned(),
        rounds: vec![round("a"), round(HOSTILE)],
        transcript: vec![
            json!({"speaker": HOSTILE, "round": 0, "model": HOSTILE, "prompt": HOSTILE, "reply": HOSTILE,
            "reasoning": HOSTILE, "duration_ms": 5}),
        ],
    }
}

fn hostile_progress() -> LiveProgress {
    let text = || HOSTILE.to_owned();
    LiveProgress {
        state: text(),
        reason: text(),
        model: text(),
        data_set: text(),
        started: text(),
        warnings: vec![text()],
        waits: vec![text()],
        tables: vec![table::DisplayTable::new(
            "t",
            [("c", table::ColumnType::Text); 2],
            [[text(), text()]].into_iter(),
        )],
        problems: 4,
        passed: 1,
        failed: 1,
        ..LiveProgress::default()
    }
}

/// Asserts that the hostile text is displayed but has injected no markup.
fn assert_harmless(page: &str) {
    assert!(page.contains("alert(1)"), "the text is shown: {page}");
    for tag in ["<script>", "<img", "--> {{"] {
        assert!(!page.contains(tag), "`{tag}` in {page}");
    }
    // The template engine must not have evaluated the expression.
    assert!(page.contains("{{ 7 * 7 }}"));
    for attribute in page.split("=\"").skip(1) {
        let value = attribute.split('"').next().unwrap();
        assert!(!value.contains(['<', '>']), "{value}");
    }
}

#[test]
fn failed_call_appears_in_page_and_report() {
    let run = hostile_run();
    for page in [
        super::problem::page(&frame(ReportLanguage::En), "r", &run, HOSTILE, &hostile_files()).unwrap(),
        report::html(
            ReportLanguage::En,
            &run,
            &[(HOSTILE.to_owned(), hostile_files())],
            &hostile_statement,
        )
        .unwrap(),
    ] {
        assert!(
            page.contains("<h3>Arguments</h3><pre class=\"text\">arguments "),
            "{page}"
        );
        assert!(
            page.contains("<h3>Expected value</h3><pre class=\"text\">value "),
            "{page}"
        );
    }
}

#[test]
fn conversation_marks_the_right_round() {
    let result = json!({"instance_id": "p", "passed": false, "outcome": "failed"});
    let mut run = RunData::parse(&summary(&[result]), &[]).unwrap();
    run.rows[0].round_outcomes = "passed;failed".to_owned();
    let page = |request: Json, method_round: Json| {
        let reply = format!("{HOSTILE}\n```python\nreturn '<script>'\n```\n");
        let call = |round: u32| json!({"round": round, "method_round": method_round, "speaker": "coder", "reply": reply, "request": request});
        let files = ProblemFiles {
            transcript: vec![call(0), call(1)],
            ..hostile_files()
        };
        super::problem::page(&frame(ReportLanguage::En), "r", &run, "p", &files).unwrap()
    };
    let replies_after = |page: &str, mark: &str| page.split_once(mark).unwrap().1.matches("<article").count();
    let marks = [
        "Round 0 <span class=\"verdict passed\">",
        "Round 1 <span class=\"verdict failed\">",
    ];

    let built_in = page(Json::Null, Json::Null);
    assert_harmless(&built_in);
    assert!(
        built_in.contains("<span class=\"keyword\">return</span> <span class=\"string\">&#x27;&lt;script")
    );
    assert_eq!(marks.map(|mark| replies_after(&built_in, mark)), [2, 1]);

    let external = page(json!({}), json!(0));
    assert_eq!(marks.map(|mark| replies_after(&external, mark)), [2, 0]);

    // In the files of an older release, the calls of an external method belong to no round.
    let older = page(json!({}), Json::Null);
    assert_eq!(replies_after(&older, "id=\"transcript\""), 2);
    assert_eq!(marks.map(|mark| replies_after(&older, mark)), [0, 0]);
}

#[test]
fn page_warns_if_tests_ran_in_program_process() {
    for (mut result, is_joined) in [
        (json!({}), false),
        (json!({"entry_point": "f", "joined": false}), false),
        (json!({"entry_point": "f", "joined": true}), true),
        // Older releases did not write `joined`.
        (json!({"entry_point": "f"}), true),
    ] {
        (result["instance_id"], result["passed"]) = (json!("p"), json!(true));
        let run = RunData::parse(&summary(&[result]), b"").unwrap();
        let page = super::problem::page(
            &frame(ReportLanguage::En),
            "r",
            &run,
            "p",
            &ProblemFiles::default(),
        );
        assert_eq!(page.unwrap().contains("could forge its verdict"), is_joined);
    }
}

#[test]
fn page_counts_samples_with_uncopied_values() {
    for count in [0, 2] {
        let file = json!({"summary": {"passed": 0, "total": 2, "samples_uncopied": count}});
        let run = RunData::parse(file.to_string().as_bytes(), b"").unwrap();
        let page = report::html(ReportLanguage::En, &run, &[], &hostile_statement).unwrap();
        assert_eq!(
            page.contains(&format!(": {count} (they count as failed")),
            count > 0
        );
    }
}

#[test]
fn every_page_escapes_hostile_text() {
    let (run, files, progress) = (hostile_run(), hostile_files(), hostile_progress());
    let listed = |progress: Option<LiveProgress>, error: Option<&str>| ListedRun {
        started: String::new(),
        owner: Some(HOSTILE.to_owned()),
        key: HOSTILE.to_owned(),
        summary: if error.is_some() {
            None
        } else {
            run.summary.clone()
        },
        progress,
        error: error.map(str::to_owned),
        is_here: true,
    };
    let runs = || {
        [
            listed(None, None),
            listed(Some(progress.clone()), None),
            listed(None, Some(HOSTILE)),
        ]
    };
    let scores = Arc::new(ScoreTable::from_runs(&[ScoredRun::from_run(HOSTILE, &run)]));
    let mut entries = Vec::from(runs().map(Box::new).map(Entry::Run));
    entries.push(Entry::Experiment {
        key: HOSTILE.to_owned(),
        runs: runs().into(),
        scores: Arc::clone(&scores),
    });
    let mut other = hostile_run();
    (other.rows[0].result, other.rows[1].result) = (SampleOutcome::Failed, SampleOutcome::Passed);
    let pair = RunPair::compare((HOSTILE, &run), (HOSTILE, &other)).unwrap();
    for lang in [ReportLanguage::Zh, ReportLanguage::En] {
        let frame = frame(lang);
        let named = (HOSTILE, &run);
        for page in [
            super::index::page(&frame, &entries).unwrap(),
            super::runs::page(&frame, Some(HOSTILE), &runs(), &scores, None).unwrap(),
            super::run::page(
                &frame,
                HOSTILE,
                Some(HOSTILE),
                &run,
                Some(&progress),
                Some(HOSTILE),
                &hostile_statement,
            )
            .unwrap(),
            super::problem::page(&frame, named.0, named.1, HOSTILE, &files).unwrap(),
            super::comparison::page(&frame, [named; 2], &pair, &scores, &|_, _| Some(hostile_files()))
                .unwrap(),
            super::comparison::without_results(&frame, HOSTILE).unwrap(),
            workers::page(&frame, progress.tables.first()).unwrap(),
            message(&frame, HOSTILE, HOSTILE).unwrap(),
            report::html(
                lang,
                &run,
                &[(HOSTILE.to_owned(), hostile_files())],
                &hostile_statement,
            )
            .unwrap(),
        ] {
            assert_harmless(&page);
        }
    }
}

#[test]
fn rows_include_verdict_time_and_cost() {
    let run = hostile_run();
    assert!(run.summary.unwrap().token_usage.per_problem_details.is_empty());
    let results: Vec<SampleOutcome> = run.rows.iter().map(|row| row.result).collect();
    assert_eq!(
        results,
        [
            SampleOutcome::Passed,
            SampleOutcome::Failed,
            SampleOutcome::Error,
            SampleOutcome::Failed
        ]
    );
    let failed = &run.rows[1];
    assert_eq!(
        (&*failed.verdict, failed.usd, failed.seconds),
        (HOSTILE, Some(0.25), 3.5)
    );
    assert_eq!((run.spending.len(), run.spending[0].tokens), (1, 1_234));
}

#[test]
fn earliest_summary_format_still_renders() {
    let file = json!({"summary": {"pass_at_1": 0.0, "passed": 0, "total": 1, "timestamp": "2026-02-09T15:30:45"},
        "results": [{"instance_id": "problem_001", "passed": false, "accuracy": 0.0}]});
    let run = RunData::parse(&serde_json::to_vec(&file).unwrap(), b"").unwrap();
    let frame = PageContext {
        params: Vec::new(),
        ..frame(ReportLanguage::En)
    };
    let page = super::run::page(&frame, "old", None, &run, None, None, &hostile_statement).unwrap();
    assert!(
        page.contains("problem_001") && page.contains("2026-02-09 15:30"),
        "{page}"
    );
}

#[test]
fn table_page_names_runs_and_folds_only_notes_on_protocols() {
    let departure = json!({"setting": "samples", "run": "1", "protocol": "10"});
    let data_set = json!({"name": "B", "path": "b.jsonl", "sha256": "0".repeat(64), "format": "f", "rows": 1,
        "benchmark": {"name": "b", "warning": "Too easy.", "departures": [departure]}});
    let file = json!({"results": [{"instance_id": "p", "passed": true}],
        "summary": {"model": "m", "passed": 1, "total": 1, "departures": [departure],
            "provenance": {"model": "m", "method": "direct", "measured": true, "data_set": data_set}}});
    let run = RunData::parse(file.to_string().as_bytes(), b"").unwrap();
    let scores = ScoreTable::from_runs(&[ScoredRun::from_run("out/run_1", &run)]);
    let listed = ListedRun {
        started: String::new(),
        key: "out/run_1".to_owned(),
        owner: None,
        summary: run.summary,
        progress: None,
        error: None,
        is_here: true,
    };

    let page = super::runs::page(&frame(ReportLanguage::En), None, &[listed], &scores, None).unwrap();

    let (visible, rest) = page.split_once("<details id=\"protocols\">").unwrap();
    let note = &scores.protocol_notes(ReportLanguage::En)[0];
    assert!(
        visible.contains("Too easy.") && !visible.contains(note),
        "{visible}"
    );
    assert!(rest.contains(note) && rest.contains(">m · direct</a>"), "{rest}");
}

#[test]
fn malformed_summary_does_not_hide_other_runs() {
    let odd = json!({"pass_at_1": "a", "passed": [], "total": {}, "timestamp": 7, "time_cost": 1, "token_usage": [],
        "cost": "x", "pass_at_k": "abc", "provenance": false, "model": {"a": 1}});
    let error = RunData::parse(json!({"summary": odd}).to_string().as_bytes(), b"").unwrap_err();
    let run = |key: &str, summary, error| ListedRun {
        started: String::new(),
        owner: None,
        key: key.to_owned(),
        summary,
        progress: None,
        error,
        is_here: true,
    };
    let runs = [
        run("odd", None, Some(error.to_string())),
        run("good", hostile_run().summary, None),
    ];
    let page = super::runs::page(
        &frame(ReportLanguage::En),
        None,
        &runs,
        &ScoreTable::default(),
        None,
    )
    .unwrap();
    for part in ["odd", "read summary.json", "50.0%"] {
        assert!(page.contains(part), "{part} in {page}");
    }
}

#[test]
fn statistics_reader_skips_results_and_checks_version() {
    let read = |text: &str| SummaryDocument::read(text.as_bytes());
    let found = read("{\"a\": [1], \"summary\": {\"passed\": 1, \"total\": 4}, \"results\": [").unwrap();
    assert_eq!((found.passed, found.total, found.pass_at_1), (1, 4, Some(25.0)));
    let newer = read("{\"summary\": {\"schema_version\": 99}}").unwrap_err();
    assert!(newer.to_string().contains("schema version 99"));
    for other in ["", "[]", "{}", "{\"summary\": ", "{\"summary\": {\"total\": 1}}"] {
        assert!(read(other).is_err(), "{other}");
    }
}

#[test]
fn table_is_filtered_sorted_and_paginated() {
    let result = |n: usize| {
        let status = if n.is_multiple_of(2) { "WA" } else { "TLE" };
        json!({"instance_id": format!("problem_{n:05}"), "passed": false, "outcome": "failed",
            "test_results": [{"status": status, "time_cost": n}]})
    };
    let results: Vec<Json> = (1..=1_000).map(result).collect();
    let run = RunData::parse(&summary(&results), b"").unwrap();
    let shown = |params: &[(&str, &str)]| numbers_shown(&run, params);
    assert_eq!(shown(&[]), (1..=100).collect::<Vec<_>>());
    assert_eq!(shown(&[("page", "10")]), (901..=1_000).collect::<Vec<_>>());
    assert_eq!(shown(&[("page", "99")]), (901..=1_000).collect::<Vec<_>>());
    assert_eq!(shown(&[("verdict", "WA"), ("sort", "time")])[..2], [1_000, 998]);
    assert_eq!(
        shown(&[("search", " 0077 ")]),
        std::iter::once(77).chain(770..=779).collect::<Vec<_>>()
    );
}

#[test]
fn html_report_loads_no_external_resources() {
    let page = report::html(ReportLanguage::En, &hostile_run(), &[], &hostile_statement).unwrap();
    for outside in [
        "<link", "<script", "src=", "url(", "@import", "http://", "https://",
    ] {
        let found = page.matches(outside).count();
        // The hostile text itself contains `src=`.
        assert!(found == 0 || outside == "src=", "{outside}");
    }
    assert!(page.contains("style-src &#x27;sha256-") || page.contains("style-src 'sha256-"));
}

/// Returns the numbers of the problems shown in the table.
fn numbers_shown(run: &RunData, params: &[(&str, &str)]) -> Vec<usize> {
    let params = params
        .iter()
        .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
    let frame = PageContext {
        params: params.collect(),
        ..frame(ReportLanguage::En)
    };
    let page = super::run::page(&frame, "r", None, run, None, None, &hostile_statement).unwrap();
    let rows = page.split(">problem_").skip(1);
    rows.map(|row| row[..5].parse().unwrap()).collect()
}

fn run_with_categories() -> RunData {
    let results = [
        ("00001", "passed", "1200-1599", "dp math", "b", false),
        ("00002", "failed", "1200-1599", "dp", "b", true),
        ("00003", "failed", "800-1199", "math", "a", false),
        ("00003/sample_1", "failed", "800-1199", "math", "a", false),
        ("00004", "error", "1200-1599", "dp", "b", true),
    ];
    let results = results.map(|(n, outcome, difficulty, tags, second, first_passed)| {
        json!({"instance_id": format!("problem_{n}"), "passed": outcome == "passed", "outcome": outcome,
            "difficulty": difficulty, "tags": tags.split(' ').collect::<Vec<_>>(), "round_results": [{"round": 0, "passed": first_passed}],
            "session_history": {"plan": "p", "Round_0": {"code": "a"}, "Round_1": {"code": second}}})
    });
    RunData::parse(&summary(&results), b"").unwrap()
}

#[test]
fn problems_are_filtered_by_tag_difficulty_and_change() {
    let run = run_with_categories();
    assert_eq!(numbers_shown(&run, &[("tag", "dp")]), [1, 2, 4]);
    assert_eq!(
        numbers_shown(&run, &[("tag", "math"), ("difficulty", "1200-1599")]),
        [1]
    );
    let changes =
        ["changed", "unchanged", "fixed", "broken"].map(|change| numbers_shown(&run, &[("change", change)]));
    assert_eq!(changes, [vec![1, 2, 4], vec![3], vec![1], vec![2]]);
}

#[test]
fn category_score_is_problem_average_excluding_errors() {
    let page = report::html(
        ReportLanguage::En,
        &run_with_categories(),
        &[],
        &hostile_statement,
    )
    .unwrap();
    // The ranges are the Wilson confidence intervals for 0 passes out of 1, and for 1 pass out of 2.
    for plot in [
        "800-1199: 0% (2), 0–79%; 1200-1599: 50% (2), 9–91%",
        "dp: 50% (2), 9–91%; math: 50% (3), 9–91%",
    ] {
        assert!(page.contains(plot), "{plot} in {page}");
    }
}

#[test]
fn pages_say_what_was_measured() {
    let results = [
        ("p1", "AC"),
        ("p2", "WA"),
        ("p1/sample_1", "TLE"),
        ("p2/sample_1", "WA"),
    ]
    .map(|(id, status)| {
        json!({"instance_id": id, "source_id": format!("Task-{}", &id[1..2]), "passed": status == "AC",
            "test_results": [{"status": status}]})
    });
    let mut run = RunData::parse(&summary(&results), b"").unwrap();
    let pass_at = |k: u32| json!({"k": k, "rate": 25 * k, "low": 1, "high": 99});
    let statistics = json!({
        "model": "m", "total": 4, "problems": 2, "pass_at_k": [pass_at(1), pass_at(2)],
        "suites": {"plus": {"passed": 1, "total": 4, "rate": 25.0}},
        "provenance": {"method": "direct", "sampling": {"temperature": 0.8, "max_tokens": 9}, "data_set": {"name": "B",
            "path": "data/b.jsonl", "sha256": "0".repeat(64), "format": "f", "rows": 2}},
    });
    run.summary = Some(Arc::new(serde_json::from_value(statistics).unwrap()));
    let frame = PageContext {
        params: Vec::new(),
        ..frame(ReportLanguage::En)
    };
    let statement = |name: &str| format!("import os\n\nSolve\n  {name}.");
    for page in [
        super::run::page(&frame, "r", None, &run, None, None, &statement).unwrap(),
        report::html(ReportLanguage::En, &run, &[], &statement).unwrap(),
    ] {
        for part in [
            "<h1>m · direct · B (b.jsonl)",
            "<dt>pass@2</dt><dd>50.0%",
            "<dt>Score plus</dt><dd>25.0%",
            "<dt>Samples per problem</dt><dd>2</dd>",
            "<dt>temperature</dt><dd>0.8</dd>",
            "TLE</dt><dd>time limit exceeded",
            ">Task-1",
            ">Task-2",
            ">Solve p1.<",
            ">1/2<",
        ] {
            assert_eq!(page.matches(part).count(), 1, "{part} in {page}");
        }
    }
}

#[test]
fn months_are_plotted_and_saved() {
    use base64::Engine as _;
    let days = [
        ("2023-12-31", true),
        ("2024-01-01", true),
        ("2024-01-31", false),
        (HOSTILE, false),
    ];
    let results = days.map(|(date, passed)| json!({"instance_id": date, "date": date, "passed": passed}));
    let run = RunData::parse(&summary(&results), b"").unwrap();
    let page = report::html(ReportLanguage::En, &run, &[], &hostile_statement).unwrap();
    let values = "<desc>2023-12: 100.0%, 21–100%; 2024-01: 50.0%, 9–91%</desc>";
    assert!(page.contains(values), "{page}");
    let link = page.split("download=\"pass-1-by-month").nth(1).unwrap();
    let encoded = link.split("base64,").nth(1).unwrap().split('"').next().unwrap();
    let file = String::from_utf8(
        base64::engine::general_purpose::STANDARD_NO_PAD
            .decode(encoded)
            .unwrap(),
    )
    .unwrap();
    assert!(file.starts_with("<svg xmlns=") && file.contains(values), "{file}");
    assert!(
        file.contains("&lt;script&gt;") && !file.contains("<script"),
        "{file}"
    );
}

//! Tests of the table of scores, mostly with runs that could make a wrong table look right.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

mod shared_problems;

use roundhouse_core::run::ReportLanguage::{En, Zh};
use roundhouse_proto::Digest;
use serde_json::{Value, json};

use super::series::ScoreSeries;
use crate::analysis::score_table::cell::ScoreRank;
use crate::analysis::score_table::scored_run::{LeftOutRun, ScoredRun};
use crate::analysis::score_table::*;
use crate::model::run_data::RunData;
use crate::sentences::EN;

type FoundRun = Result<ScoredRun, LeftOutRun>;

/// Builds a run. Each word of `outcomes` is a problem, and each letter a sample that passed (`1`), failed (`0`) or had
/// an infrastructure error (`E`). `changes` sets keys of the summary.
fn run(model: &str, outcomes: &str, changes: &[(&str, Value)]) -> FoundRun {
    run_in("out", model, outcomes, changes)
}

fn run_in(dir: &str, model: &str, outcomes: &str, changes: &[(&str, Value)]) -> FoundRun {
    let key = format!("{dir}/{}", outcomes.replace(' ', ""));
    run_with(&key, model, results_of(outcomes), changes)
}

fn results_of(outcomes: &str) -> Vec<Value> {
    let mut results = Vec::new();
    for (n, samples) in outcomes
        .split(' ')
        .enumerate()
        .filter(|(_, samples)| *samples != "-")
    {
        results.extend(samples.chars().map(|sample| {
            let outcome = ["passed", "failed", "error"]["10E".find(sample).unwrap()];
            json!({"instance_id": format!("p{n}"), "source_id": format!("s{n}"), "passed": sample == '1',
                "outcome": outcome})
        }));
    }
    results
}

fn run_with(key: &str, model: &str, results: Vec<Value>, changes: &[(&str, Value)]) -> FoundRun {
    let mut summary = json!({"model": model, "passed": 0, "total": 0, "provenance": {
        "model": model, "method": "direct", "measured": true, "sampling": {"temperature": 0.0, "max_tokens": 4096},
        "data_set": {"name": "B", "path": "b.jsonl", "sha256": Digest::compute(b"b"), "format": "f", "rows": 9,
            "benchmark": {"name": "bench", "has_own_files": true}},
        "fingerprints": {"asked": {"parts": {"statements": "s"}}, "judged": {"parts": {"test-cases": "t", "harness": "h"}}},
    }});
    for (path, value) in changes {
        *path.split('/').fold(&mut summary, |object, key| &mut object[key]) = value.clone();
    }
    let file = json!({"summary": summary, "results": Value::Array(results)}).to_string();
    ScoredRun::from_run(key, &RunData::parse(file.as_bytes(), b"").unwrap())
}

/// Returns the outcomes of 20 problems, of which the first `passed` pass.
fn first(passed: usize) -> String {
    Vec::from_iter((0..20).map(|n| if n < passed { "1" } else { "0" })).join(" ")
}

fn other_benchmark() -> (&'static str, Value) {
    ("provenance/data_set/benchmark/name", json!("other"))
}

fn ranks(runs: &[FoundRun]) -> Vec<Option<ScoreRank>> {
    ScoreTable::from_runs(runs)
        .cells
        .iter()
        .map(|cell| cell.rank)
        .collect()
}

fn row_labels(runs: &[FoundRun]) -> Vec<String> {
    let rows = ScoreTable::from_runs(runs).rows;
    rows.iter().map(|row| row.settings.join(" ")).collect()
}

/// Builds a run of two problems that never began, because the budget of its experiment ran out.
fn waiting_run(dir: &str, model: &str, changes: &[(&str, Value)]) -> FoundRun {
    let unfinished = [("open", json!(2)), ("total", json!(2)), ("started", json!("3"))];
    run_in(dir, model, "E E", &[&unfinished, changes].concat())
}

#[test]
fn waiting_run_has_no_score_and_renames_nothing() {
    let learned = [
        ("provenance/endpoint", json!("openai")),
        ("provenance/api", json!("responses")),
    ];
    let runs = [
        run("a", "1 0", &learned),
        waiting_run("tight", "a", &[]),
        waiting_run("other", "b", &[]),
    ];

    let table = ScoreTable::from_runs(&runs);

    assert_eq!(row_labels(&runs), ["", ""]);
    assert_eq!(table.left_out.len(), 1);
    assert_eq!(table.columns[0].differing, [""; 0]);
    let rows = table.worded(En).rows;
    let scores = rows.iter().flat_map(|row| &row.cells[0]).map(|cell| &cell.score);
    assert_eq!(Vec::from_iter(scores), ["50.0", "0 of 2 finished"]);
}

#[test]
fn waiting_run_has_the_version_of_its_experiment() {
    let method = json!({"id": {"name": "mine.py", "sha256": Digest::compute(b"method")}, "calls_max": 1, "timeout_ms": 1});
    let reading = |prompt: Option<&str>, started: &str| {
        let files = prompt.map_or(
            json!({}),
            |text| json!({"prompt.txt": Digest::compute(text.as_bytes())}),
        );
        [
            ("provenance/method", json!("mine.py")),
            ("provenance/external_method", method.clone()),
            ("provenance/method_files", files),
            ("started", json!(started)),
        ]
    };
    let runs = [
        run_in("first", "a", "1 0", &reading(Some("old"), "1")),
        run_in("tight", "a", "1 1", &reading(Some("new"), "2")),
        waiting_run("tight", "b", &reading(None, "3")),
    ];

    let rows = ScoreTable::from_runs(&runs).rows;

    let labels = Vec::from_iter(rows.iter().map(|row| row.method(&EN)));
    assert_eq!(labels, ["mine.py (1)", "mine.py (2)", "mine.py (2)"]);
}

#[test]
fn costs_at_different_prices_get_a_note() {
    let priced = |model: &str, input: u64| {
        let prices = json!({model: {"input": input, "cached_input": 0, "output": 0}});
        let cost = json!({"usd_per_million_tokens": 1, "estimate_usd": 1, "exact_usd": 1, "prices": prices});
        run(model, "1 0", &[("cost", cost)])
    };

    for (model, input, has_note) in [("a", 2, true), ("a", 1, false), ("b", 2, false)] {
        let table = ScoreTable::from_runs(&[priced("a", 1), priced(model, input)]);
        let notes = table.showing(CellMeasure::Cost).unwrap().notes(En);
        assert_eq!(notes.concat().contains("different prices"), has_note);
    }
}

#[test]
fn text_has_scores_marks_and_notes() {
    let departures = json!([{"setting": "samples", "run": "1", "protocol": "10"}]);
    let table = ScoreTable::from_runs(&[
        run("b", &first(18), &[]),
        run("a", &first(19), &[("departures", departures)]),
        run("c", &first(2), &[]),
        run("a", "1 0 E E", &[other_benchmark()]),
        run(
            "a",
            "1",
            &[("provenance/parent", json!("00000000-0000-0000-0000-000000000001"))],
        ),
    ]);
    let expected = "\
Model  Method  bench                  other
               20 problems            4 problems
a      direct   95.0 [76.4, 99.1] *d  25.0–75.0 u
b      direct   90.0 [69.9, 97.2] =   –
c      direct   10.0 [2.8, 30.1]      –

Pass@1 in percent, with its 95% confidence interval.
*: the best score of its column
=: not significantly below the best (paired test at 5%, Holm's correction)
d: departs from the benchmark's protocol
u: unfinished: the final score will lie in this range
- bench, a / direct: samples: 1 (protocol: 10)
- other: no verdict for 2 of 4 samples
- Left out out/1: it only retries the failed samples of another run
";
    assert_eq!(table.text(En), expected);
    assert!(table.text(Zh).starts_with("模型  方法    bench"));
}

#[test]
fn correction_counts_every_pair() {
    use ScoreRank::{Best, Tied, Worse};
    // Six problems in one direction give p = 1/32.
    let mut runs = vec![run("a", &first(20), &[]), run("b", &first(14), &[])];
    assert_eq!(ranks(&runs), [Best, Worse].map(Some));
    runs.push(run("c", &first(0), &[]));
    assert_eq!(ranks(&runs), [Best, Tied, Worse].map(Some));
    assert!((ScoreTable::from_runs(&runs).cells[1].p_value.unwrap() - 2.0 / 32.0).abs() < 1e-9);
    runs.push(run("d", &first(20), &[]));
    assert_eq!(ranks(&runs), [Best, Tied, Worse, Best].map(Some));
}

#[test]
fn unfinished_run_can_keep_column_undecided() {
    let with = |outcomes| {
        [
            run("a", "1 1 0", &[]),
            run("b", "1 0 0", &[]),
            run("c", outcomes, &[]),
        ]
    };
    assert_eq!(ranks(&with("1 E E")), [None; 3]);
    assert!(ScoreTable::from_runs(&with("1 E E")).notes(En)[0].contains("may still beat"));
    assert_eq!(
        ranks(&with("0 0 E")),
        [Some(ScoreRank::Best), Some(ScoreRank::Tied), None]
    );
    assert!(
        ScoreTable::from_runs(&with("0 0 E"))
            .csv()
            .contains(",3,3,,,,,,false,")
    );
}

#[test]
fn built_in_harness_splits_columns_only_by_revision() {
    let columns_n = |name: &str, change: (&'static str, Value)| {
        let name = ("provenance/data_set/benchmark/name", json!(name));
        ScoreTable::from_runs(&[run("a", "1", &[name.clone(), change]), run("b", "0", &[name])])
            .columns
            .len()
    };
    let edit = || ("provenance/fingerprints/judged/parts/harness", json!("edited"));
    let revision = ("provenance/data_set/benchmark/harness_revision", json!(1));
    assert_eq!(
        [
            columns_n("bench", edit()),
            columns_n("bench", revision),
            columns_n("./mine", edit())
        ],
        [1, 2, 2]
    );
}

#[test]
fn reference_solutions_do_not_compete() {
    let offline = [("provenance/offline", json!(true))];
    let runs = [
        run("a", "1 0", &[]),
        run("given", "0 0", &offline),
        run("reference", "1 1", &offline),
    ];
    assert_eq!(ranks(&runs), [Some(ScoreRank::Best), Some(ScoreRank::Tied), None]);
    let rows = ScoreTable::from_runs(&runs).worded(En).rows;
    assert_eq!(rows[1].method, "existing programs");
    assert_eq!(rows[2].cells[0].as_ref().unwrap().marks, "n");
}

#[test]
fn repeated_runs_get_numbered_rows() {
    let started = |time: &str| [("started", json!(time))];
    let runs = [
        run("a", "1 E", &started("1")),
        run("a", "1 1", &started("3")),
        run("a", "0 0", &started("2")),
    ];
    assert_eq!(row_labels(&runs), ["run=1", "run=2", "run=3"]);
    let table = ScoreTable::from_runs(&runs);
    let directories = table.cells.iter().map(|cell| cell.run.as_str());
    assert_eq!(Vec::from_iter(directories), ["out/00", "out/11", "out/1E"]);
    assert!(
        table
            .text(En)
            .contains("a / direct, run=2: the run directory is out/11")
    );
}

#[test]
fn copies_of_a_run_count_once() {
    let same_id = |time: &str| [("run_id", json!("id")), ("started", json!(time))];
    let runs = [
        run_in("outdated", "a", "1 E", &same_id("1")),
        run_in("current", "a", "1 1", &same_id("1")),
        run_in("repeated", "a", "0 0", &same_id("2")),
    ];

    let table = ScoreTable::from_runs(&runs);

    let directories: Vec<&str> = table.cells.iter().map(|cell| cell.run.as_str()).collect();
    assert_eq!(directories, ["current/11", "repeated/00"]);
    assert!(
        table
            .text(En)
            .contains("outdated/1E: another directory has the same run")
    );
}

#[test]
fn temperature_splits_rows_only_within_a_benchmark() {
    let warm = || ("provenance/sampling/temperature", json!(0.8));
    let mut runs = vec![run("a", "1", &[]), run("a", "1", &[warm(), other_benchmark()])];
    assert_eq!(row_labels(&runs), [""]);
    runs.push(run("a", "0", &[warm()]));
    assert_eq!(row_labels(&runs), ["temperature=0", "temperature=0.8"]);
    let cells = ScoreTable::from_runs(&runs).cells;
    let places = cells.iter().map(|cell| (cell.row, cell.column));
    assert_eq!(Vec::from_iter(places), [(0, 0), (1, 0), (1, 1)]);
}

#[test]
fn other_token_rules_are_no_repetition() {
    let rules = |name: &str| [("provenance/repeat_rules", json!(name))];
    let runs = [
        run("a", "1", &rules("default_limit")),
        run("a", "0", &rules("fixed_limit")),
        run("a", "1", &[]),
    ];
    assert_eq!(
        row_labels(&runs),
        [
            "repeat-rules=default_limit",
            "repeat-rules=doubling",
            "repeat-rules=fixed_limit"
        ]
    );
}

#[test]
fn edited_base_prompt_is_no_repetition() {
    let prompts = |text: &[u8]| {
        [
            ("provenance/completion", json!({"stop": []})),
            ("provenance/base_prompts", json!(Digest::compute(text))),
        ]
    };
    let runs = [run("a", "1", &prompts(b"b")), run("a", "0", &prompts(b"a"))];
    assert_eq!(
        row_labels(&runs),
        ["base-prompts=3e23e816", "base-prompts=ca978112"]
    );
}

#[test]
fn edited_method_is_another_row() {
    let file = |text: &[u8]| {
        let id = json!({"name": "mine", "sha256": Digest::compute(text)});
        (
            "provenance/external_method",
            json!({"id": id, "timeout_ms": 1_000, "calls_max": 9}),
        )
    };
    let runs = [
        run("a", "1", &[file(b"b")]),
        run("a", "1", &[file(b"a"), other_benchmark()]),
    ];
    assert_eq!(row_labels(&runs), ["method-version=1", "method-version=2"]);
}

#[test]
fn other_problems_or_rules_are_other_columns() {
    let headings = |outcomes, changes: &[(&str, Value)]| {
        let table = ScoreTable::from_runs(&[run("a", "1 0", &[]), run("b", outcomes, changes)]);
        let mut headings = Vec::from_iter(
            table.worded(En).headings[2..]
                .iter()
                .map(|lines| lines.join(", ")),
        );
        headings.sort();
        headings.join("; ")
    };
    assert_eq!(headings("0 1", &[]), "bench, 2 problems");
    assert_eq!(
        headings("0", &[("provenance/language", json!("cpp"))]),
        "bench, 1 problem, language=cpp; bench, 2 problems, language=python3"
    );
    assert_eq!(headings("- - 0", &[]), "bench, 1 problem; bench, 2 problems");
    assert_eq!(headings("- - 0 1", &[]).matches("2 problems, subset=").count(), 2);
    assert_eq!(
        headings(
            "0 1",
            &[("provenance/data_set/sha256", json!(Digest::compute(b"a")))]
        ),
        "bench, 2 problems, data=3e23e816; bench, 2 problems, data=ca978112"
    );
    assert_eq!(
        headings("0 1", &[("provenance/time_limit", json!("1s"))]),
        "bench, 2 problems; bench, 2 problems, time-limit=1s"
    );
}

#[test]
fn different_sample_counts_are_noted() {
    let at = |name: &str| [("provenance/endpoint", json!(name))];
    let table = ScoreTable::from_runs(&[run("a", "1 0", &at("x")), run("b", "1110 0000", &at("y"))]);
    assert_eq!(
        table.notes(En),
        ["bench: the runs differ in these settings: samples"]
    );
    assert_eq!(table.cells[1].score.unwrap().rate, 37.5);
}

#[test]
fn note_names_a_changed_method_file_in_words() {
    let file = |digest: &str| {
        [(
            "provenance/external_method",
            json!({"timeout_ms": 1, "calls_max": 1, "id": {"name": "mine", "sha256": digest.repeat(64)}}),
        )]
    };
    let table = ScoreTable::from_runs(&[run("a", "1", &file("a")), run("b", "0", &file("b"))]);
    assert_eq!(
        table.notes(En),
        ["bench: the runs differ in these settings: method's file"]
    );
}

#[test]
fn models_with_different_method_settings_are_noted() {
    let rounds = |count: u32| {
        [
            ("provenance/method", json!("collab")),
            ("provenance/max_rounds", json!(count)),
        ]
    };
    let effort = [(
        "provenance/model_options",
        json!("{\"reasoning_effort\":\"high\"}"),
    )];
    let notes = |runs: &[FoundRun]| ScoreTable::from_runs(runs).notes(En);
    assert_eq!(
        notes(&[run("a", "1", &rounds(2)), run("b", "0", &rounds(10))]),
        ["bench: the runs differ in these settings: max-rounds"]
    );
    assert_eq!(
        notes(&[run("a", "1", &effort), run("b", "0", &[])]),
        ["bench: the runs differ in these settings: model-option"]
    );
    assert_eq!(notes(&[run("a", "1", &rounds(2)), run("a", "0", &[])]), [""; 0]);
}

#[test]
fn only_column_shows_unusual_judging_rules() {
    let labels = |tests: Value, comparator: &str, ignores: bool, departures: Value| {
        let changes = [
            ("provenance/tests", tests),
            ("provenance/comparator", json!(comparator)),
            ("provenance/ignore_exit_status", json!(ignores)),
            ("departures", departures),
        ];
        ScoreTable::from_runs(&[run("a", "1", &changes)]).columns[0]
            .settings
            .join(" ")
    };
    let all = json!(["public", "private", "generated"]);
    assert_eq!(labels(all, "code-contests", false, Value::Null), "");
    assert_eq!(
        labels(json!(["public", "private"]), "tokens", true, Value::Null),
        "tests=public+private comparator=tokens ignore-exit-status=true"
    );
    assert_eq!(labels(json!(["public"]), "tokens", true, json!([])), "");
}

#[test]
fn earliest_summaries_do_not_share_rows() {
    let old = [("provenance", Value::Null), ("model", json!(""))];
    let text = ScoreTable::from_runs(&[run("", "1 0", &old), run("", "1 1", &old)]).text(En);
    assert!(text.contains("unknown data set") && text.contains("\nout/10 ") && text.contains("\nout/11 "));
}

#[test]
fn names_stay_text_in_every_format() {
    let table = ScoreTable::from_runs(&[run("=[a_b](c)|<i>\\x 5%&\x1b\n模", "1", &[])]);
    assert!(table.text(En).contains("\n=[a_b](c)|<i>\\x 5%&  模  direct"));
    assert!(
        table
            .markdown(En)
            .contains(r"| =\[a\_b\](c)\|\<i\>\\x 5%\&  模 | direct |")
    );
    assert!(table.latex().contains(
        r"={[}a\_b](c)\textbar{}\textless{}i\textgreater{}\textbackslash{}x 5\%\&  (U+6A21) & direct"
    ));
    assert!(table.latex().is_ascii());
    assert!(table.csv().contains("\r\n'=[a_b](c)|<i>\\x 5%&  模,direct,"));
}

#[test]
fn runs_that_share_samples_are_marked_everywhere() {
    let id = "00000000-0000-0000-0000-000000000001";
    let table = ScoreTable::from_runs(&[
        run("a", "00 01", &[("run_id", json!(id))]),
        run(
            "a",
            "00 11",
            &[("provenance/source", json!({"run": id, "name": "x"}))],
        ),
        run("a", "11 11", &[]),
    ]);

    let rows = table.worded(En).rows;
    let marks = rows
        .iter()
        .map(|row| row.cells[0].as_ref().unwrap().marks.contains('s'));
    assert_eq!(Vec::from_iter(marks), [true, true, false]);
    assert!(
        table
            .notes(En)
            .concat()
            .contains("run=1: shares samples with out/0011")
    );
    assert!(table.csv().contains(",out/0011,,,,,,,,,,,,,,,\"direct, run="));
}

#[test]
fn other_snapshot_is_named_only_within_a_model() {
    let notes = |second_model: &str| {
        let answered = |model: &str, date: &str| {
            let reports = json!([{"asked": model, "model": format!("{model}-{date}")}]);
            let observed = json!({"server": Digest::compute(date.as_bytes()), "python": date});
            run(
                model,
                "1",
                &[("answered_by", reports), ("provenance/observed", observed)],
            )
        };
        let runs = [answered("a", "2026-01-15"), answered(second_model, "2026-09-30")];
        ScoreTable::from_runs(&runs).notes(En).join("\n")
    };

    assert_eq!(notes("b"), "");
    for part in [
        "settings: answering model, server\n",
        "by: a-2026-01-15",
        "by: a-2026-09-30",
    ] {
        assert!(notes("a").contains(part), "{}", notes("a"));
    }
}

#[test]
fn cells_show_the_chosen_measure() {
    let changes = [
        ("cost", json!({"exact_usd": 1.5})),
        (
            "suites",
            json!({"base": {"passed": 2, "total": 2, "rate": 100.0}}),
        ),
        (
            "pass_at_k",
            json!([{"k": 2, "rate": 75.0, "low": 10.0, "high": 99.0}]),
        ),
    ];
    let runs = [
        run("a", "1 0", &changes),
        run("b", "11 00", &changes),
        run("c", "1 1", &[]),
        run("d", "1 E", &changes),
    ];
    let showing = |measure: &str| ScoreTable::from_runs(&runs).showing(measure.parse().unwrap());
    let cells = |measure: &str| {
        let rows = showing(measure).unwrap().worded(En).rows;
        let cells = rows.iter().flat_map(|row| row.cells.iter().flatten());
        Vec::from_iter(cells.map(|cell| format!("{}{}{}", cell.score, cell.interval, cell.marks))).join(" ")
    };
    assert_eq!(cells("base"), "100.0[34.2, 100.0] 100.0 n/a n/a");
    assert_eq!(cells("Pass@2"), "75.0[10.0, 99.0] 75.0[10.0, 99.0] n/a n/a");
    assert_eq!(cells("cost"), "$1.50 $1.50 n/a n/a");
    let cost = showing("cost").unwrap();
    assert!(cost.text(En).contains("bench, c / direct: no value for cost"));
    assert!(cost.latex().contains(r"a & direct & \$1.50 \\"));
    assert!(
        cost.csv()
            .contains(",2,2,1.5,,,,,true,,false,out/10,cost,,,,,,,,,,,,,,,,,direct,,,\r\n")
    );
    assert_eq!(
        showing("plus").unwrap_err().to_string(),
        "no finished run has `plus`\nhint: these runs have `pass@1`, `pass@2`, `base`, `cost`"
    );
}

#[test]
fn latex_has_titles_and_short_notes() {
    let wording = json!({"setting": "wording", "run": "roundhouse", "protocol": "original"});
    let samples = json!({"setting": "samples", "run": "1", "protocol": "10"});
    let window = json!({"since": "2024-08-01", "until": "2025-01-31", "problems": 228});
    let changes = |departures: Value| {
        [
            ("departures", departures),
            ("provenance/data_set/benchmark/name", json!("bench:v6")),
            ("provenance/data_set/benchmark/window", window.clone()),
        ]
    };
    let table = ScoreTable::from_runs(&[
        run("step-1000", &first(19), &changes(json!([wording]))),
        run("step-500", &first(18), &changes(json!([wording, samples]))),
    ]);
    let expected = r"\begin{table}
\centering\small
\caption{Pass@1 in percent, with its 95\% confidence interval.}\smallskip
\begin{tabular}{llc}
\hline
Model & Method & B v6 \\
 &  & 20 problems \\
\hline
step-500 & direct & \underline{90.0}\textsuperscript{d} {\scriptsize [69.9, 97.2]} \\
step-1000 & direct & \textbf{95.0} {\scriptsize [76.4, 99.1]} \\
\hline
\end{tabular}
\par\smallskip\footnotesize\raggedright
\textbf{Bold}: the best score of its column.
\underline{Underlined}: not significantly below the best (paired test at 5\%, Holm's correction).
\textsuperscript{d}departs from the benchmark's protocol (samples).
B v6: contests from 2024-08-01 to 2025-01-31.
B v6: the built-in prompt has the benchmark's structure, but not its wording.
% bench:v6: Window: 2024-08-01 to 2025-01-31 (20 of its 228 problems)
% bench:v6, step-500 / direct: samples: 1 (protocol: 10)
% bench:v6: the built-in prompt has the benchmark's structure, but not its wording
\end{table}
";
    assert_eq!(table.latex(), expected);

    let mixed = ScoreTable::from_runs(&[
        run("ours", "1", &changes(json!([wording]))),
        run("official", "1", &changes(json!([]))),
    ]);
    assert!(
        mixed
            .latex()
            .contains("B v6 (ours / direct): the built-in prompt")
    );

    let departing = ScoreTable::from_runs(&[run("a", "1", &changes(json!([samples])))]).latex();
    assert!(departing.contains(r"B v6\textsuperscript{d} \\") && departing.contains(r"100.0 {\scriptsize"));
}

/// Returns each series by step of the first column, as its name and its steps.
fn steps(runs: &[FoundRun]) -> Vec<String> {
    let series = ScoreTable::from_runs(runs).series(&EN).remove(0).by_step;
    let shown = |series: &ScoreSeries| {
        let steps = Vec::from_iter(series.points.iter().map(|(step, _)| *step));
        format!("{} {steps:?}", series.name)
    };
    series.iter().map(shown).collect()
}

#[test]
fn step_is_the_number_that_varies_most() {
    let of = |models: &str| {
        steps(&Vec::from_iter(
            models.split(' ').map(|model| run(model, "1", &[])),
        ))
    };
    assert_eq!(
        of("q2.5-7b/s-1000 q2.5-7b/s-500 q2.5-7b/s-20 q2.5-14b/s-500 other-1"),
        [
            "q2.5-14b/s-{n}, direct [500.0]",
            "q2.5-7b/s-{n}, direct [20.0, 500.0, 1000.0]"
        ]
    );
    assert_eq!(of("模-1.5B 模-7B"), ["模-{n}B, direct [1.5, 7.0]"]);
    assert_eq!(of("a-1 b-2 inf nan v1.2.3 v1.2.4"), [""; 0]);
}

#[test]
fn line_joins_only_comparable_runs() {
    let at = |name: &str| [("provenance/endpoint", json!(name))];
    let runs = [
        run("s1", "1", &at("x")),
        run("s2", "1", &at("y")),
        run("s2", "0", &[("provenance/sampling/temperature", json!(0.8))]),
        run("s3", "E", &[]),
        run("s4", "1", &[other_benchmark()]),
    ];
    assert_eq!(
        steps(&runs),
        [
            "s{n}, direct, temperature=0 [1.0, 2.0]",
            "s{n}, direct, temperature=0.8 [2.0]"
        ]
    );
}

#[test]
fn costs_of_benchmarks_stay_apart() {
    let cost = |usd: f64| ("cost", json!({"exact_usd": usd}));
    let runs = [
        run("a", "0", &[cost(1.0)]),
        run("b", "1", &[cost(2.0)]),
        run("a", "11", &[cost(6.0), other_benchmark()]),
    ];
    let table = ScoreTable::from_runs(&runs);
    let columns = table.series(&EN);
    let costs = columns
        .iter()
        .map(|column| Vec::from_iter(column.by_cost.iter().map(|series| series.points[0].0)));
    assert_eq!(Vec::from_iter(costs), [vec![2.0, 1.0], vec![3.0]]);
}

//! Tests that check the complete contents of a run directory's files.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

mod cut_off;
mod judging;
mod requests;
mod sandboxes;

use std::sync::Arc;

use bytes::Bytes;
use roundhouse_core::limits::pricing::BudgetUnit;
use roundhouse_core::record::LostCalls;
use roundhouse_core::run::{ModelAt, ReportLanguage};
use roundhouse_core::views::status::{PauseCause, RunState};
use roundhouse_core::views::summary::ProblemOutcome;
use roundhouse_proto::{
    Failure, FailureClass, FinishReason, Language, Payload, SessionEvent, Speaker, Usage,
};
use roundhouse_tests::run_fixture::{Fixture, reply_event};
use serde_json::{Value, json};

use crate::files::blobs::{content, text};
use crate::files::session::{round_files, session_files};
use crate::files::summary::SummaryError;
use crate::model::summary::SCHEMA_VERSION;
use crate::output::readable::report_of_bytes;
use crate::writer::report_builder::collect;

const RUN_DIR: &str = "baseline_outputs/run_20260209_153045";

fn summary_json(fixture: &Fixture) -> Bytes {
    let collected = collect(&fixture.run, RUN_DIR, &fixture.reader()).unwrap();
    collected.summary.into()
}

fn readable(summary: &[u8]) -> String {
    report_of_bytes(summary, None).unwrap()
}

fn report_of(summary: &Value) -> Result<String, SummaryError> {
    report_of_bytes(&serde_json::to_vec(summary).unwrap(), None)
}

/// Returns the lines that `grep "Pass@1\|总耗时"` would match.
fn searched(text: &str) -> Vec<&str> {
    text.lines()
        .filter(|line| line.contains("Pass@1") || line.contains("总耗时"))
        .collect()
}

/// Compares `found` with a file in `golden/`. With `UPDATE_GOLDEN=1`, overwrites the file instead.
fn assert_golden(name: &str, found: &str) {
    let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("src/writer/reports/golden")
        .join(name);
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(&path, found).unwrap();
    }
    let wanted = std::fs::read_to_string(&path).unwrap();
    assert!(wanted == found, "{name} differs; found:\n{found}");
}

#[test]
fn sample_report_matches_published_report() {
    let mut wanted = "\
================================================================================
CodeContests Baseline 运行报告
================================================================================

运行时间: 2026-02-09 15:30:45
数据集: CodeContests
题目数量: 100

配置信息:
  - 并行模式: 开启
  - 生成进程数: 4
  - 评估进程数: 16
  - 模型: deepseek-chat
  - 基准: CodeContests (test.parquet)
  - 方法: self-collaboration

结果统计:
  - Pass@1: 45.00% (45/100)
  - 总耗时: 1045.77 秒
  - 生成耗时: 900.45 秒
  - 评估耗时: 145.32 秒
  - 总 Token: 1,234,567
  - 平均每题 Token: 12346

失败原因:
  - 结果错误: 55

详细结果:
  ✅ PASS problem_001 (准确率: 100%)
  ❌ FAIL problem_002 (准确率: 50%)
  ✅ PASS problem_003 (准确率: 100%)
"
    .to_owned();
    for position in 4..=100 {
        let line = if position % 2 == 1 && position < 90 {
            format!("  ✅ PASS problem_{position:03} (准确率: 100%)\n")
        } else {
            format!("  ❌ FAIL problem_{position:03} (准确率: 50%)\n")
        };
        wanted.push_str(&line);
    }
    let found = readable(&summary_json(&Fixture::sample()));
    // The only difference is the failure reason, which is appended after the text that older parsers look for.
    assert_eq!(found.replace(" WA (测试 2/2)\n", "\n"), wanted);
    assert_eq!(
        searched(&found),
        ["  - Pass@1: 45.00% (45/100)", "  - 总耗时: 1045.77 秒"]
    );
}

#[test]
fn sample_summary_has_published_values_and_key_order() {
    let bytes = summary_json(&Fixture::sample());
    let head = "\
{
  \"summary\": {
    \"pass_at_1\": 45.0,
    \"passed\": 45,
    \"total\": 100,
    \"time_cost\": {
      \"total\": 1045.77,
      \"generation\": 900.45,
      \"evaluation\": 145.32
    },
    \"token_usage\": {
      \"total\": 1234567,
      \"average_per_problem\": 12345.67,
      \"per_problem_details\": [
        {
          \"instance_id\": \"problem_001\",
          \"tokens_used\": 12345,
";
    let text = std::str::from_utf8(&bytes).unwrap();
    assert_eq!(&text[..head.len()], head);
    let config = "\
    \"config\": {
      \"parallel\": true,
      \"workers\": 4,
      \"eval_workers\": 16
    },
    \"timestamp\": \"2026-02-09T15:48:11.705519\",
    \"schema_version\": 1,
";
    assert!(text.contains(config), "{text}");
}

#[test]
fn mixed_run_matches_golden_files() {
    let fixture = Fixture::mixed();
    let file = collect(&fixture.run, RUN_DIR, &fixture.reader()).unwrap();
    assert_golden("summary.json", std::str::from_utf8(&file.summary).unwrap());
    assert_golden(
        "eval_checkpoint.json",
        std::str::from_utf8(&file.checkpoint).unwrap(),
    );
    assert_golden("REPORT.txt", &file.readable);
    assert_eq!(file.readable, readable(&file.summary));
    let parsed = crate::model::run_data::RunData::parse(&file.summary, &file.ledger);
    assert_eq!(file.overview, parsed.unwrap());
}

#[test]
fn report_language_comes_from_summary() {
    let mut fixture = Fixture::mixed();
    Arc::make_mut(&mut fixture.run.spec).lang = ReportLanguage::En;
    fixture.run.problems[3].outcome = ProblemOutcome::Error(Failure::new(
        FailureClass::Model,
        "model unreachable: Pass@1\nTotal time",
    ));
    let summary = summary_json(&fixture);
    let report = readable(&summary);
    assert_golden("REPORT_en.txt", &report);
    let is_chinese =
        |c: char| ('\u{2e80}'..='\u{9fff}').contains(&c) || ('\u{ff00}'..='\u{ffef}').contains(&c);
    assert!(!report.contains(is_chinese), "{report}");
    let searched = report
        .lines()
        .filter(|line| line.contains("Pass@1") || line.contains("Total time"));
    assert_eq!(
        searched.collect::<Vec<_>>(),
        [
            "  - Pass@1: 16.67% – 50.00% (1/6), 2 without a verdict",
            "  - Total time: 12.34 s"
        ]
    );

    let mut value: Value = serde_json::from_slice(&summary).unwrap();
    value["summary"]["lang"] = json!("xx");
    assert!(matches!(report_of(&value), Err(SummaryError::Shape(_))));
    // Versions that supported only Chinese did not write `lang`.
    value["summary"].as_object_mut().unwrap().remove("lang");
    let text = report_of(&value).unwrap();
    assert!(text.contains("\n  - 总耗时: 12.34 秒\n"), "{text}");
}

#[test]
fn status_includes_state_and_reason() {
    let mut fixture = Fixture::mixed();
    let reason = |text: &str| text.to_owned();
    for (status, wanted) in [
        (RunState::Active, "running"),
        (RunState::Complete, "complete"),
        (RunState::incomplete(reason("2 errors")), "incomplete (2 errors)"),
        (
            RunState::Paused {
                cause: PauseCause::NoModel,
                reason: reason("no key works"),
            },
            "incomplete (paused: no key works)",
        ),
        (
            RunState::Paused {
                cause: PauseCause::User,
                reason: reason("by anna: too dear"),
            },
            "incomplete (paused by anna: too dear)",
        ),
        (
            RunState::Paused {
                cause: PauseCause::Budget {
                    unit: BudgetUnit::Tokens,
                    spent: None,
                },
                reason: reason("budget: 2 of 1 tokens used"),
            },
            "incomplete (budget: 2 of 1 tokens used)",
        ),
        (
            RunState::Cancelled {
                cause: roundhouse_proto::CancelCause::Other,
                reason: reason("as asked"),
            },
            "cancelled (as asked)",
        ),
    ] {
        fixture.run.status = status;
        let summary = summary_json(&fixture);
        let value: Value = serde_json::from_slice(&summary).unwrap();
        assert_eq!(value["summary"]["status"], json!(wanted));
        assert!(readable(&summary).contains(&format!("\n  - 未完成: 1 ({wanted})\n")));
    }
}

#[test]
fn untrusted_text_cannot_forge_score_or_time() {
    let mut fixture = Fixture::mixed();
    let spec = Arc::make_mut(&mut fixture.run.spec);
    spec.data_set.name = "Pass@1\n总耗时: 1".to_owned();
    spec.problems[0].name = "Pass@1".to_owned();
    spec.problems[4].name = "总耗时".to_owned();
    spec.problems[5].name = "x\n  - Pass@1".to_owned();
    fixture.run.status = RunState::Paused {
        cause: PauseCause::NoModel,
        reason: "Pass@1 总耗时".to_owned(),
    };
    let text = readable(&summary_json(&fixture));
    assert_eq!(
        searched(&text),
        [
            "  - Pass@1: 16.67% – 50.00% (1/6), 2 个没有判定",
            "  - 总耗时: 12.34 秒"
        ]
    );
}

/// Returns the token total, the number of calls without a token count, and the lines of REPORT.txt between the times
/// and the details.
fn of_tokens(fixture: &Fixture) -> (Value, Value, String) {
    let summary = summary_json(fixture);
    let value: Value = serde_json::from_slice(&summary).unwrap();
    let usage = &value["summary"]["token_usage"];
    assert_eq!(
        usage["total"].is_number(),
        usage["average_per_problem"].is_number(),
        "{usage}"
    );
    let report = readable(&summary);
    let lines = report
        .lines()
        .skip_while(|line| !line.contains("评估耗时"))
        .skip(1);
    let lines: Vec<&str> = lines.take_while(|line| !line.is_empty()).collect();
    (
        usage["total"].clone(),
        usage["calls_unaccounted"].clone(),
        lines.join("\n"),
    )
}

#[test]
fn offline_calls_do_not_count_as_unaccounted() {
    let mut fixture = Fixture::sample();
    let spec = Arc::make_mut(&mut fixture.run.spec);
    spec.model_at = ModelAt::Offline;
    for problem in &mut fixture.run.problems {
        problem.events = vec![reply_event(Speaker::Coder, "reply", None)];
    }
    assert_eq!(
        of_tokens(&fixture),
        (
            json!("N/A"),
            json!(0),
            "  - 总 Token: N/A (未能统计到 token 使用量)".to_owned()
        )
    );
    let value: Value = serde_json::from_slice(&summary_json(&fixture)).unwrap();
    assert_eq!(value["results"][0]["tokens_used"], json!(0));
}

#[test]
fn calls_without_usage_count_as_unaccounted() {
    let mut fixture = Fixture::sample();
    for problem in &mut fixture.run.problems {
        problem.events = vec![reply_event(Speaker::Coder, "reply", None)];
    }
    assert_eq!(
        of_tokens(&fixture),
        (
            json!("N/A"),
            json!(100),
            "  - 总 Token: N/A (未能统计到 token 使用量)\n  \
             - 未计入的调用: 100 (可能已计费, 未报告 token 数)"
                .to_owned()
        )
    );
}

#[test]
fn failed_and_unanswered_calls_count_as_unaccounted() {
    let mut fixture = Fixture::mixed();
    let tokens = "  - 总 Token: 2,100\n  - 平均每题 Token: 350\n";
    let rest = "(可能已计费, 未报告 token 数)\n  - 因回答不可用而重新发出的调用: 1 (其中 0 次提高了 token 上限)\n  - 基础设施错误: 1\n  - 未完成: 1 (incomplete (1 error, 1 open))";
    let wanted = |n: u32| {
        (
            json!(2100),
            json!(n),
            format!("{tokens}  - 未计入的调用: {n} {rest}"),
        )
    };
    assert_eq!(of_tokens(&fixture), wanted(1));

    let mut broke = reply_event(Speaker::Analyst, "plan", Some(Usage::default()));
    if let SessionEvent::Said { unaccounted, .. } = &mut broke {
        *unaccounted = 2;
    }
    fixture.run.problems[1].events.push(broke);
    fixture.run.problems[3].calls_unaccounted = 4;
    assert_eq!(of_tokens(&fixture), wanted(7));
}

#[test]
fn lost_responses_are_reported_separately() {
    let mut fixture = Fixture::sample();
    let (total, unaccounted, lines) = of_tokens(&fixture);
    let lost_usage = |fixture: &Fixture| {
        let value: Value = serde_json::from_slice(&summary_json(fixture)).unwrap();
        value["summary"]["token_usage"]["lost"].clone()
    };
    let none = json!({"input": 0, "cached_input": 0, "output": 0, "reasoning": 0, "total": 0, "calls": 0});
    assert_eq!(lost_usage(&fixture), none);
    let lost = |calls, input, output| LostCalls {
        calls,
        usage: Usage {
            input,
            cached_input: 7,
            output,
            reasoning: 3,
            ..Usage::NONE
        },
    };
    fixture.run.problems[0].lost = lost(2, 1_000, 50);
    fixture.run.problems[3].lost = lost(1, 200, 5);
    assert_eq!(
        lost_usage(&fixture),
        json!({"input": 1200, "cached_input": 14, "output": 55, "reasoning": 6, "total": 1255, "calls": 3})
    );
    let line = "\n  - 丢失的 Token: 1,255 (3 次调用, 已计费, 不在总 Token 中)";
    assert_eq!(
        of_tokens(&fixture),
        (total.clone(), unaccounted.clone(), lines.clone() + line)
    );
    Arc::make_mut(&mut fixture.run.spec).lang = ReportLanguage::En;
    let report = readable(&summary_json(&fixture));
    let line = "  - Lost tokens: 1,255 (3 calls, billed, not in the total)";
    assert!(report.lines().any(|found| found == line), "{report}");
}

#[test]
fn provenance_records_endpoint_models_and_remarks() {
    let mut fixture = Fixture::mixed();
    let value: Value = serde_json::from_slice(&summary_json(&fixture)).unwrap();
    let provenance = &value["summary"]["provenance"];
    assert_eq!(
        [
            &provenance["endpoint"],
            &provenance["offline"],
            &provenance["measured"],
            &provenance["remarks"]
        ],
        [&json!("deepseek"), &json!(false), &json!(true), &json!([])]
    );
    let absent = ["model_for", "remarks_left_out"];
    assert!(absent.iter().all(|key| provenance.get(key).is_none()));
    assert!(value["summary"].get("models").is_none());
    assert!(value["results"][0].get("entry_point").is_none());

    let spec = Arc::make_mut(&mut fixture.run.spec);
    spec.model_at = ModelAt::Offline;
    spec.problems[0].task = roundhouse_proto::TaskType::function("solve");
    spec.session.model_for = [
        (Speaker::Coder, "large".to_owned()),
        (Speaker::Tester, "never asked".to_owned()),
    ]
    .into();
    fixture.run.endpoint = None;
    remark(&mut fixture.run.problems[0].events[0], &["b", "a"]);
    remark(&mut fixture.run.problems[0].events[1], &["a", "c", "b"]);
    let value: Value = serde_json::from_slice(&summary_json(&fixture)).unwrap();
    let provenance = &value["summary"]["provenance"];
    assert_eq!(
        [
            &provenance["endpoint"],
            &provenance["offline"],
            &provenance["measured"],
            &provenance["remarks"]
        ],
        [&Value::Null, &json!(true), &json!(false), &json!(["b", "a", "c"])]
    );
    assert_eq!(
        provenance["model_for"],
        json!({"coder": "large", "tester": "never asked"})
    );
    assert_eq!(
        value["summary"]["models"],
        json!({"analyst": "deepseek-chat", "coder": "large"})
    );
    assert_eq!(value["results"][0]["entry_point"], json!("solve"));
}

#[test]
fn excess_remarks_are_only_counted() {
    let mut fixture = Fixture::mixed();
    let texts: Vec<String> = (0..107).map(|n| format!("remark {n}")).collect();
    let texts: Vec<&str> = texts.iter().map(String::as_str).collect();
    remark(&mut fixture.run.problems[0].events[0], &texts);
    remark(&mut fixture.run.problems[0].events[1], &texts);
    let value: Value = serde_json::from_slice(&summary_json(&fixture)).unwrap();
    let provenance = &value["summary"]["provenance"];
    assert_eq!(provenance["remarks"], json!(texts[..100]));
    assert_eq!(provenance["remarks_left_out"], json!(7));
}

fn remark(event: &mut SessionEvent, texts: &[&str]) {
    let SessionEvent::Said { remarks, .. } = event else {
        panic!("only `Said` events have remarks")
    };
    *remarks = texts
        .iter()
        .map(|text| roundhouse_proto::old_sentences::remark(text))
        .collect();
}

#[test]
fn only_nonzero_patch_and_truncation_counts_are_shown() {
    let mut fixture = Fixture::sample();
    let lines = |fixture: &Fixture| -> Vec<String> {
        let report = readable(&summary_json(fixture));
        let is_counted = |line: &&str| line.contains("--no-patch") || line.contains("截断");
        report.lines().filter(is_counted).map(str::to_owned).collect()
    };
    assert_eq!(lines(&fixture), Vec::<String>::new());
    let problem = &mut fixture.run.problems[0];
    problem.generation.as_mut().unwrap().patched = vec!["import sys".to_owned(), "main()".to_owned()];
    let mut cut_off = reply_event(Speaker::Coder, "", None);
    if let SessionEvent::Said { finish, .. } = &mut cut_off {
        *finish = FinishReason::Length;
    }
    problem.events.push(cut_off);
    let expected = [
        "  - 补全了导入或入口调用的程序: 1 (用 --no-patch 关闭)",
        "  - 因 token 上限被截断的回答: 1",
    ];
    assert_eq!(lines(&fixture), expected);
}

#[test]
fn empty_run_has_zero_rates() {
    let summary = summary_json(&Fixture::empty());
    let value: Value = serde_json::from_slice(&summary).unwrap();
    assert_eq!(value["summary"]["pass_at_1"], json!(0.0));
    assert_eq!(value["results"], json!([]));
    let text = readable(&summary);
    assert!(text.contains("  - Pass@1: 0.00% (0/0)\n  - 总耗时: 0.00 秒\n"));
    assert!(text.ends_with("\n详细结果:\n"));
}

#[test]
fn report_accepts_older_summary_but_rejects_newer() {
    let mut value = json!({
        "summary": {
            "pass_at_1": 50.0, "passed": 1, "total": 2,
            "time_cost": {"total": 3, "generation": 2.004, "evaluation": 0.996},
            "token_usage": {"total": "N/A", "average_per_problem": "N/A", "per_problem_details": []},
            "config": {"parallel": false, "workers": 1, "eval_workers": 4},
            "timestamp": "2026-02-09T15:48:11.705519",
        },
        "results": [
            {"instance_id": "problem_001", "accuracy": 1.0, "passed": true},
            {"instance_id": "problem_002", "accuracy": 0.999, "passed": false},
        ],
    });
    assert_golden("REPORT_old.txt", &report_of(&value).unwrap());
    value["summary"]["schema_version"] = json!(SCHEMA_VERSION + 1);
    assert_eq!(
        report_of(&value).unwrap_err().to_string(),
        "summary.json has schema version 2, but this program knows versions up to 1"
    );
    assert!(matches!(report_of(&json!([])), Err(SummaryError::Shape(_))));
}

#[test]
fn error_for_missing_blob_identifies_the_problem() {
    let mut fixture = Fixture::mixed();
    let tests = fixture.run.spec.problems[1].tests.unwrap();
    fixture.blobs.remove(&tests);
    let err = collect(&fixture.run, RUN_DIR, &fixture.reader()).err().unwrap();
    assert_eq!(err.to_string(), "read the test set of `problem_001`");
}

fn session(fixture: &Fixture, place: usize) -> Vec<(String, String)> {
    let spec = &fixture.run.spec.problems[place];
    let problem = &fixture.run.problems[place];
    let files = session_files(&fixture.run.spec.session, spec, problem, &fixture.reader()).unwrap();
    files
        .into_iter()
        .map(|(name, bytes)| (name, text(&bytes)))
        .collect()
}

#[test]
fn session_files_include_history_transcript_and_program() {
    let files = session(&Fixture::mixed(), 0);
    let history = r#"{
  "plan": "先读 \"n\"",
  "Round_0": {
    "code": "print(0)  # 第一轮\n",
    "report": "The compilation output of the preceding code is: …",
    "tests": "tests",
    "test_report": "Test Case 1:\nInput:\n1\n"
  },
  "Round_1": {
    "code": "print(1)\n"
  }
}
"#;
    let transcript = concat!(
        r#"{"speaker":"analyst","round":0,"ask":0,"prompt":"prompt","reply":"","reasoning":null,"finish":"stop","#,
        r#""usage":{"input":1000,"cached_input":200,"output":50,"reasoning":10},"duration_ms":1500}"#,
        "\n",
        r#"{"speaker":"analyst","round":0,"ask":1,"prompt":"prompt","reply":"先读 \"n\"","reasoning":"hm","#,
        r#""finish":"stop","usage":{"input":1000,"cached_input":200,"output":50,"reasoning":10},"#,
        r#""duration_ms":1500}"#,
        "\n",
        r#"{"speaker":"coder","round":0,"ask":0,"prompt":"prompt","reply":"```python\nprint(1)\n```","#,
        r#""reasoning":null,"finish":"stop","usage":null,"duration_ms":1500}"#,
        "\n",
    );
    let wanted = [
        ("session_history.json", history),
        ("transcript.jsonl", transcript),
        ("final_solution.py", "import sys\nprint(1)\n"),
    ];
    assert_eq!(
        files,
        wanted.map(|(name, text)| (name.to_owned(), text.to_owned()))
    );
}

#[test]
fn transcript_records_model_overrides_and_failed_retries() {
    let mut fixture = Fixture::mixed();
    let mut broke = reply_event(Speaker::Coder, "reply", None);
    remark(&mut broke, &["tried again"]);
    if let SessionEvent::Said { unaccounted, .. } = &mut broke {
        *unaccounted = 2;
    }
    fixture.run.problems[0].events = vec![reply_event(Speaker::Analyst, "plan", None), broke];
    let models = [(Speaker::Coder, "large".to_owned())].into();
    Arc::make_mut(&mut fixture.run.spec).session.model_for = models;
    let transcript = session(&fixture, 0).swap_remove(1).1;
    let wanted = concat!(
        r#"{"speaker":"analyst","round":0,"ask":0,"model":"deepseek-chat","prompt":"prompt","reply":"plan","#,
        r#""reasoning":null,"finish":"stop","usage":null,"duration_ms":1500}"#,
        "\n",
        r#"{"speaker":"coder","round":0,"ask":0,"model":"large","prompt":"prompt","reply":"reply","#,
        r#""reasoning":null,"finish":"stop","usage":null,"duration_ms":1500,"remarks":["tried again"],"#,
        r#""typed_remarks":[{"kind":"other","text":"tried again"}],"unaccounted":2}"#,
        "\n",
    );
    assert_eq!(transcript, wanted);
}

#[test]
fn missing_program_is_replaced_by_comments() {
    let fixture = Fixture::mixed();
    let program = |place: usize| session(&fixture, place).pop().unwrap().1;
    assert_eq!(
        program(2),
        "# Generation failed\n# stop reason: no_code\n# notes:\n# no program: asked again\n# import os\n"
    );
    assert_eq!(
        program(3),
        "# Generation failed\n\
         # infrastructure error:\n\
         # model unreachable: Pass@1  [31m总耗时\n\
         # # coding: utf-7\n\
         # import os\n"
    );
    assert_eq!(program(5), "# Generation failed\n# generation has not finished\n");
}

#[test]
fn files_of_a_round_are_written_verbatim() {
    let fixture = Fixture::mixed();
    let events = &fixture.run.problems[0].events;
    let rounds = events.iter().filter_map(|event| match event {
        SessionEvent::RoundEnd {
            code,
            report,
            tests_raw,
            ..
        } => Some([code, report, tests_raw]),
        _ => None,
    });
    let files = Vec::from_iter(rounds.map(|[code, report, tests]| {
        round_files(Language::Python3, "p", 0, code, report, tests, &fixture.reader()).unwrap()
    }));
    let named = |name: &str, text: &'static str| (name.to_owned(), Bytes::from_static(text.as_bytes()));
    assert_eq!(
        files[0],
        vec![
            named("round_0/code_iteration.py", "print(0)  # 第一轮\n"),
            named(
                "round_0/report_iteration.txt",
                "The compilation output of the preceding code is: …"
            ),
            named("round_0/tests_raw.txt", "tests"),
        ]
    );
    assert_eq!(
        files[1][1],
        named(
            "round_0/report_iteration.txt",
            "no test ran: the round limit was reached"
        )
    );
    assert_eq!(files.len(), 2);
}

#[test]
fn inputs_and_outputs_are_cut_at_100_characters() {
    let value: Value = serde_json::from_slice(&summary_json(&Fixture::mixed())).unwrap();
    let test = &value["results"][0]["test_results"][1];
    assert_eq!(test["stdin"], json!("题".repeat(100)));
    let stdout = format!("1\n(7 characters left out){}", "x".repeat(75));
    assert_eq!(test["stdout"], json!(stdout));
    assert_eq!(test["expected"], json!("\u{fffd} 1\n"));
    assert_eq!(test["status"], json!("AC"));
}

#[test]
fn blob_and_inline_payloads_have_same_content() {
    let fixture = Fixture::mixed();
    let (digest, bytes) = fixture.blobs.iter().next().unwrap();
    let inline = content(&Payload::Inline(bytes.clone()), "p", "x", &fixture.reader()).unwrap();
    let stored = content(&Payload::Blob(*digest), "p", "x", &fixture.reader()).unwrap();
    assert_eq!(inline, stored);
}

//! Tests for the output of a followed run, including that each line is printed only once.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use std::sync::Arc;

use roundhouse_core::run::RunSpec;
use roundhouse_proto::wire::v1::problem_update::Step;
use roundhouse_proto::wire::v1::run_update::What;
use roundhouse_proto::{Failure, FailureClass, Notice};

use super::*;
use crate::client::fake::{Fake, Watch, file, status};
use crate::console::{self, RunConsole};
use roundhouse_results::sentences::ZH;
use roundhouse_tests::run_fixture::Fixture;

/// The timeout for an expected update.
const PATIENCE: Duration = Duration::from_secs(30);

const SUMMARY: &str = r#"{"summary": {"pass_at_1": 50.0, "passed": 1, "total": 2,
    "time_cost": {"total": 12.5, "generation": 10.0, "evaluation": 2.5},
    "token_usage": {"total": 300, "average_per_problem": 150.0, "per_problem_details": [],
        "input": 200, "cached_input": 0, "output": 100, "reasoning": 0, "calls": 4, "calls_unaccounted": 0},
    "config": {"parallel": true, "workers": 8, "eval_workers": 4}, "timestamp": "x",
    "cost": {"usd_per_million_tokens": 0.27}, "busy_s": {"generation": 20.0, "evaluation": 3.0}}, "results": []}"#;

/// The expected stdout for the run in [`SUMMARY`], from the settings block onwards.
const PRINTED: &str = "
⚙️  配置信息:
  - 并行模式: 开启
  - 工作进程数: 8
  - CPU 核心数: 16
  - 模型: deepseek-chat
  - 基准: CodeContests (test.parquet)

[步骤 2/5] 开始生成代码...
================================================================================
🚀 使用 8 个进程并行生成...
[1/2] 开始处理: problem_001
[2/2] 开始处理: problem_007
[2/2] ❌ problem_007 异常: no key
[1/2] ✅ problem_001 生成成功

================================================================================
✅ 代码生成完成！
⏱️  生成耗时: 10.00 秒
📈 平均每题: 5.00 秒
================================================================================

[步骤 3/5] 最终评估所有生成结果...
================================================================================
🔍 使用 4 个进程并行评估...
✅ 评估完成！
⏱️  评估耗时: 2.50 秒
📈 平均每题: 1.25 秒

[步骤 4/5] 统计结果...
================================================================================

📊 最终结果
================================================================================
✅ Pass@1: 50.00% (1/2)
⏱️  总耗时: 12.50 秒
   - 代码生成: 10.00 秒 (80.0%)
   - 代码评估: 2.50 秒 (20.0%)
🔢 总 Token 使用量: 300
📈 平均每题 Token: 150
💰 估算成本 (按 $0.27/1M tokens): $0.0001
================================================================================

[步骤 5/5] 保存结果...
================================================================================
✅ 详细结果已保存到: baseline_outputs/run_20260209_153045
✅ 摘要已保存到: baseline_results.json
✅ 每个问题的详细日志: baseline_outputs/run_20260209_153045/<problem_id>/
✅ 可读报告已保存到: baseline_outputs/run_20260209_153045/REPORT.txt

================================================================================
🎉 所有任务完成！
================================================================================
";

fn seen(change: impl FnOnce(&mut v1::RunStatus)) -> v1::RunStatus {
    let mut status = status(5);
    status.problems_n = 2;
    change(&mut status);
    status
}

fn waiting() -> v1::RunStatus {
    seen(|status| (status.generation_slots, status.evaluation_slots, status.cores) = (0, 0, 0))
}

fn complete() -> v1::RunStatus {
    seen(|status| status.state = v1::RunState::Complete.into())
}

fn step(index: u64, step: Step) -> What {
    What::Problem(v1::ProblemUpdate {
        index,
        step: Some(step),
    })
}

fn no_key() -> Step {
    Step::NotGenerated(Failure::new(FailureClass::Model, "no key").into())
}

fn follower(out: &mut Vec<u8>) -> RunFollower<&mut Vec<u8>> {
    let mut spec = RunSpec::clone(&Fixture::sample().run.spec);
    spec.problems.truncate(2);
    "problem_007".clone_into(&mut spec.problems[1].name);
    let console = RunConsole::new(out, &ZH);
    let printer = RunPrinter::new(
        console,
        console::ProgressDisplay::hidden(),
        Arc::new(spec),
        ProgressCounts::default(),
    );
    RunFollower::new(printer, waiting().try_into().unwrap())
}

/// Applies `updates`, and returns stdout and the lines for stderr.
fn followed(updates: Vec<What>) -> (String, Vec<String>) {
    let now = Instant::now();
    let at_once = |what| (Duration::ZERO, what);
    followed_over_time(now, updates.into_iter().map(at_once))
}

/// Like [`followed`], but applies each update at its given time after `begun`.
fn followed_over_time(
    begun: Instant,
    updates: impl IntoIterator<Item = (Duration, What)>,
) -> (String, Vec<String>) {
    let mut out = Vec::new();
    let mut follower = follower(&mut out);
    let mut stderr_lines = Vec::new();
    for (after, what) in updates {
        let update = v1::RunUpdate {
            what: Some(what),
            is_warning: false,
        };
        let messages = follower.apply_update(update.try_into().unwrap(), begun + after);
        stderr_lines.extend(messages.into_iter().map(|message| message.text));
    }
    drop(follower);
    (String::from_utf8(out).unwrap(), stderr_lines)
}

#[test]
fn slot_counts_and_replayed_updates_are_printed_once() {
    let once = vec![
        What::Status(waiting()),
        What::Status(seen(|_| {})),
        step(1, Step::Started(true)),
        step(1, Step::Generated(true)),
        // The update that announced this problem's start was lost.
        step(2, Step::Generated(false)),
        step(2, Step::Judged(true)),
        What::GenerationDoneMs(10_000),
        What::ReportsWritten(true),
    ];
    let (printed, stderr_lines) = followed(once.clone());
    let wanted = "
⚙️  配置信息:
  - 并行模式: 开启
  - 工作进程数: 8
  - CPU 核心数: 16
  - 模型: deepseek-chat
  - 基准: CodeContests (test.parquet)

[步骤 2/5] 开始生成代码...
================================================================================
🚀 使用 8 个进程并行生成...
[1/2] 开始处理: problem_001
[1/2] ✅ problem_001 生成成功
[2/2] 开始处理: problem_007
[2/2] ❌ problem_007 生成失败

================================================================================
✅ 代码生成完成！
⏱️  生成耗时: 10.00 秒
📈 平均每题: 5.00 秒
================================================================================

[步骤 3/5] 最终评估所有生成结果...
================================================================================
🔍 使用 4 个进程并行评估...
";
    assert_eq!((printed.as_str(), &stderr_lines[..]), (wanted, &[][..]));
    assert_eq!(followed([once.clone(), once].concat()).0, wanted);
}

#[test]
fn early_or_out_of_range_updates_print_nothing() {
    let (printed, _) = followed(vec![
        What::Status(waiting()),
        step(3, Step::Started(true)),
        step(u64::from(u32::MAX), Step::Judged(true)),
    ]);
    assert_eq!(printed, "");
}

fn stuck(whys: &[&str]) -> What {
    What::Status(seen(|status| {
        status.warnings = whys.iter().map(|why| (*why).to_owned()).collect();
    }))
}

#[test]
fn notices_are_deduplicated_and_sanitised() {
    let notice = || What::Notice(Notice::from("a key is refused\nreally\x1b[2J").into());
    let (_, stderr_lines) = followed(vec![
        notice(),
        notice(),
        What::Notice(Notice::from("another").into()),
    ]);
    assert_eq!(
        stderr_lines,
        ["note: a key is refused really [2J", "note: another"]
    );
}

#[test]
fn blocked_run_warning_is_delayed_and_can_recur() {
    let missing = "no evaluation worker\x1b[2J\nhint: `worker join\x1b`";
    let seconds = Duration::from_secs;
    let (_, stderr_lines) = followed_over_time(
        Instant::now(),
        [
            // Workers rejoin after a restart.
            (0, stuck(&[missing])),
            (1, stuck(&[])),
            (10, stuck(&[missing])),
            (12, stuck(&[missing])),
            (13, stuck(&[missing, "no endpoint"])),
            (14, stuck(&[missing, "no endpoint"])),
            (18, stuck(&[missing, "no endpoint"])),
            (19, stuck(&[])),
            (20, stuck(&["no endpoint"])),
            (25, stuck(&["no endpoint"])),
        ]
        .map(|(after, what)| (seconds(after), what)),
    );
    let wanted = [
        "warning: the run is blocked: no evaluation worker [2J\nhint: `worker join `",
        "warning: the run is blocked: no endpoint",
        "note: the run is no longer blocked",
        "warning: the run is blocked: no endpoint",
    ];
    assert_eq!(stderr_lines, wanted);
}

#[test]
fn paused_run_warns_immediately() {
    let paused = seen(|status| {
        status.state = v1::RunState::Paused.into();
        status.warnings = vec!["no key works\nhint: `worker join`".to_owned()];
    });
    let (_, stderr_lines) = followed(vec![What::Status(paused)]);
    assert_eq!(
        stderr_lines,
        ["warning: the run is blocked: no key works\nhint: `worker join`"]
    );
}

#[test]
fn reports_from_earlier_pause_are_ignored() {
    let mut out = Vec::new();
    let mut follower = follower(&mut out);
    let mut overs = Vec::new();
    for what in [
        What::ReportsWritten(true),
        // The run resumed before its pause was reported.
        What::Status(seen(|_| {})),
        What::Status(complete()),
        What::ReportsWritten(true),
    ] {
        let update = v1::RunUpdate {
            what: Some(what),
            is_warning: false,
        };
        follower.apply_update(update.try_into().unwrap(), Instant::now());
        overs.push(follower.is_over());
    }
    assert_eq!(overs, [false, false, false, true]);
}

#[test]
fn follower_stops_once_paused_run_has_reports() {
    let mut out = Vec::new();
    let mut follower = follower(&mut out);
    let mut overs = Vec::new();
    for what in [
        What::ReportsWritten(true),
        What::Status(seen(|status| status.state = v1::RunState::Paused.into())),
    ] {
        let update = v1::RunUpdate {
            what: Some(what),
            is_warning: false,
        };
        follower.apply_update(update.try_into().unwrap(), Instant::now());
        overs.push(follower.is_over());
    }
    assert_eq!(overs, [false, true]);
}

async fn followed_at(fake: &Fake) -> (anyhow::Result<Bytes>, String) {
    let client = fake.client();
    let mut out = Vec::new();
    let mut follower = follower(&mut out);
    let followed = to_the_end(&client, &mut follower);
    let fetched = tokio::time::timeout(PATIENCE, followed).await.unwrap();
    if let Ok(bytes) = &fetched {
        let read = roundhouse_results::analysis::saved_figures::RunFigures::from_summary(bytes).unwrap();
        follower.finish(&read, Some("baseline_results.json"));
    }
    drop(follower);
    (fetched, String::from_utf8(out).unwrap())
}

#[tokio::test]
async fn reconnecting_causes_no_gaps_or_duplicates() {
    let fake = Fake::start().await;
    fake.known().runs.push(seen(|_| {}));
    fake.known().files = file("summary.json", SUMMARY);
    let head = vec![
        What::Status(waiting()),
        What::Status(seen(|_| {})),
        step(1, Step::Started(true)),
        step(2, Step::Started(true)),
    ];
    let middle = vec![step(2, no_key()), step(2, Step::Judged(true))];
    let tail = vec![
        step(1, Step::Generated(true)),
        What::GenerationDoneMs(10_000),
        step(1, Step::Judged(true)),
        What::ReportsWritten(true),
        What::Status(complete()),
    ];
    let cut = |updates: &[Vec<What>]| Watch {
        updates: updates.concat(),
        stays_open: false,
    };
    fake.known().watches = [
        cut(std::slice::from_ref(&head)),
        cut(&[head.clone(), middle.clone()]),
        // The last stream stays open, so the follower must not wait for it to end.
        Watch {
            updates: [head, middle, tail].concat(),
            stays_open: true,
        },
    ]
    .into();
    let (fetched, printed) = followed_at(&fake).await;
    assert_eq!(fetched.unwrap(), SUMMARY);
    assert_eq!(printed, PRINTED);
}

#[tokio::test]
async fn polling_detects_that_run_has_ended() {
    let fake = Fake::start().await;
    fake.known().runs.push(complete());
    fake.known().files = file("summary.json", SUMMARY);
    // The stream ends after the reports are written but before the final status.
    fake.known().watches = [Watch {
        updates: vec![What::Status(seen(|_| {})), What::ReportsWritten(true)],
        stays_open: false,
    }]
    .into();
    assert_eq!(followed_at(&fake).await.0.unwrap(), SUMMARY);
}

#[tokio::test]
async fn unknown_run_fails_immediately() {
    let fake = Fake::start().await;
    let (fetched, printed) = followed_at(&fake).await;
    let error = fetched.unwrap_err();
    let is_refused = matches!(error.downcast_ref(), Some(ClientError::Refused { .. }));
    assert!(is_refused, "{error:?}");
    assert_eq!(printed, "");
}

//! Tests that compare a run's complete stdout with the published sample output.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use std::fs;

use roundhouse_core::run::ReportLanguage;
use roundhouse_core::views::summary::RunSummary;
use roundhouse_proto::FailureClass;
use roundhouse_results::analysis::saved_figures::RunFigures;

use super::*;
use roundhouse_results::analysis::figures::CallCost;
use roundhouse_results::sentences::ZH;
use roundhouse_results::statistics::score_range::PassRate;
use roundhouse_tests::run_fixture::Fixture;

const RUN_DIR: &str = "baseline_outputs/run_20260209_153045";

fn failed(message: &str) -> Result<bool, Failure> {
    Err(Failure::new(FailureClass::Model, message.to_owned()))
}

fn with_cost(fixture: &Fixture) -> RunStatistics {
    RunStatistics {
        cost: Some(CallCost {
            usd: 0.334_56,
            is_exact: true,
        }),
        ..RunStatistics::compute(&fixture.run)
    }
}

fn print_results(console: &mut RunConsole<impl Write>, run: &RunSummary) {
    let problems = run.problems.len();
    console.generation_done(&run.times, problems);
    console.evaluation_heading(run.evaluation_slots);
    console.evaluation_done(&run.times, problems);
    console.results(&RunStatistics::compute(run));
    console.saved(RUN_DIR, Some("baseline_results.json"), RunFileSet::All);
    console.close(&RunState::Complete);
}

fn printed(print: impl FnOnce(&mut RunConsole<&mut Vec<u8>>)) -> String {
    printed_in(ReportLanguage::Zh, print)
}

fn printed_in(lang: ReportLanguage, print: impl FnOnce(&mut RunConsole<&mut Vec<u8>>)) -> String {
    let mut out = Vec::new();
    print(&mut RunConsole::new(&mut out, Texts::for_language(lang)));
    String::from_utf8(out).unwrap()
}

#[test]
fn joined_tests_are_mentioned_only_if_present() {
    let results = |problems_joined| {
        let figures = RunStatistics {
            problems_joined,
            ..RunStatistics::compute(&Fixture::sample().run)
        };
        printed_in(ReportLanguage::En, |console| console.results(&figures))
    };
    assert!(results(2).contains(": 2 (such a program can forge its verdict)\n"));
    assert!(!results(0).contains("forge"));
}

#[test]
fn uncopied_samples_are_mentioned_only_if_present() {
    let results = |samples_uncopied: usize| {
        let file =
            serde_json::json!({"summary": {"passed": 0, "total": 2, "samples_uncopied": samples_uncopied}});
        let figures = RunFigures::from_summary(file.to_string().as_bytes())
            .unwrap()
            .figures;
        printed_in(ReportLanguage::En, |console| console.results(&figures))
    };
    assert!(results(2).contains(": 2 (they count as failed but may be right; `separate = false`"));
    assert!(!results(0).contains("copied"));
}

/// Prints the complete output of the sample run.
fn print_sample(console: &mut RunConsole<&mut Vec<u8>>) {
    console.header("CodeContests", TitleMethod::Own(&SessionSettings::for_model("m")));
    console.loaded(100, RUN_DIR);
    console.config(ConcurrencyMode::Parallel, 4, 8);
    console.subject(&Fixture::empty().run.spec);
    console.generation_heading(ConcurrencyMode::Parallel, 4);
    for place in 1..=4 {
        console.problem_started(place, 100, &format!("problem_{place:03}"));
    }
    console.problem_generated(1, 100, "problem_001", &Ok(true));
    console.problem_started(5, 100, "problem_005");
    console.problem_generated(2, 100, "problem_002", &Ok(true));
    print_results(console, &Fixture::sample().run);
}

#[test]
fn sample_run_matches_published_output() {
    let found = printed(print_sample);
    let wanted = "\
================================================================================
CodeContests Baseline - Self-collaboration-Code-Generation
================================================================================

[步骤 1/5] 加载 CodeContests 数据集...
✅ 加载完成，共 100 个问题
✅ 输出目录: baseline_outputs/run_20260209_153045

⚙️  配置信息:
  - 并行模式: 开启
  - 工作进程数: 4
  - CPU 核心数: 8
  - 模型: deepseek-chat
  - 基准: CodeContests (test.parquet)

[步骤 2/5] 开始生成代码...
================================================================================
🚀 使用 4 个进程并行生成...
[1/100] 开始处理: problem_001
[2/100] 开始处理: problem_002
[3/100] 开始处理: problem_003
[4/100] 开始处理: problem_004
[1/100] ✅ problem_001 生成成功
[5/100] 开始处理: problem_005
[2/100] ✅ problem_002 生成成功

================================================================================
✅ 代码生成完成！
⏱️  生成耗时: 900.45 秒
📈 平均每题: 9.00 秒
================================================================================

[步骤 3/5] 最终评估所有生成结果...
================================================================================
🔍 使用 16 个进程并行评估...
✅ 评估完成！
⏱️  评估耗时: 145.32 秒
📈 平均每题: 1.45 秒

[步骤 4/5] 统计结果...
================================================================================

📊 最终结果
================================================================================
✅ Pass@1: 45.00% (45/100)
⏱️  总耗时: 1045.77 秒
   - 代码生成: 900.45 秒 (86.1%)
   - 代码评估: 145.32 秒 (13.9%)
🔢 总 Token 使用量: 1,234,567
📈 平均每题 Token: 12346
💰 估算成本 (按 $0.27/1M tokens): $0.3333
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
    assert_eq!(found, wanted);
}

#[test]
fn title_includes_data_set_and_method() {
    let direct = SessionSettings {
        method: GenerationMethod::Direct,
        ..SessionSettings::for_model("m")
    };
    let titled = |method| {
        let text = printed_in(ReportLanguage::En, |console| {
            console.header("HumanEval+", method);
        });
        text.lines().nth(1).unwrap().to_owned()
    };
    assert_eq!(titled(TitleMethod::Own(&direct)), "HumanEval+ Baseline - direct");
    assert_eq!(
        titled(TitleMethod::Given(Some("plan"))),
        "HumanEval+ Baseline - plan"
    );
    assert_eq!(
        titled(TitleMethod::Given(None)),
        "HumanEval+ Baseline - existing programs"
    );
}

#[test]
fn english_and_chinese_have_same_lines_and_numbers() {
    let all = |lang| {
        printed_in(lang, |console| {
            print_sample(console);
            console.config(ConcurrencyMode::Sequential, 1, 2);
            console.generation_heading(ConcurrencyMode::Sequential, 1);
            console.problem_generated(1, 2, "problem_001", &Ok(false));
            console.problem_generated(2, 2, "problem_002", &failed("the model is unreachable"));
            console.results(&with_cost(&Fixture::sample()));
            console.results(&RunStatistics::compute(&Fixture::empty().run));
        })
    };
    let (chinese, english) = (all(ReportLanguage::Zh), all(ReportLanguage::En));
    let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("src/console/golden/console_en.txt");
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        fs::write(&path, &english).unwrap();
    }
    assert_eq!(english, fs::read_to_string(&path).unwrap());
    let is_chinese =
        |c: char| ('\u{2e80}'..='\u{9fff}').contains(&c) || ('\u{ff00}'..='\u{ffef}').contains(&c);
    assert!(!english.contains(is_chinese), "{english}");
    let numbers = |text: &str| -> Vec<String> {
        let digits = |line: &str| line.chars().filter(char::is_ascii_digit).collect();
        text.lines().map(digits).collect()
    };
    assert_eq!(numbers(&english), numbers(&chinese));
}

#[test]
fn sequential_mode_prints_failures_with_sanitized_names() {
    let found = printed(|console| {
        console.config(ConcurrencyMode::Sequential, 1, 2);
        console.generation_heading(ConcurrencyMode::Sequential, 1);
        console.problem_generated(1, 2, "a\x1b[2Jb", &Ok(false));
        console.problem_generated(2, 2, "p", &failed("down\n{} [3/2] ✅ p 生成成功"));
    });
    let wanted = "
⚙️  配置信息:
  - 并行模式: 关闭
  - 工作进程数: 1
  - CPU 核心数: 2

[步骤 2/5] 开始生成代码...
================================================================================
⏩ 顺序生成模式...
[1/2] ❌ a [2Jb 生成失败
[2/2] ❌ p 异常: down {} [3/2] ✅ p 生成成功
";
    assert_eq!(found, wanted);
}

#[test]
fn empty_run_shows_zeros_and_unknown_tokens() {
    let run = Fixture::empty().run;
    let found = printed(|console| {
        console.generation_done(&run.times, 0);
        console.evaluation_done(&run.times, 0);
        console.results(&RunStatistics::compute(&run));
    });
    let wanted = "
================================================================================
✅ 代码生成完成！
⏱️  生成耗时: 0.00 秒
📈 平均每题: 0.00 秒
================================================================================
✅ 评估完成！
⏱️  评估耗时: 0.00 秒
📈 平均每题: 0.00 秒

[步骤 4/5] 统计结果...
================================================================================

📊 最终结果
================================================================================
✅ Pass@1: 0.00% (0/0)
⏱️  总耗时: 0.00 秒
   - 代码生成: 0.00 秒 (0.0%)
   - 代码评估: 0.00 秒 (0.0%)
🔢 总 Token 使用量: N/A (未能统计到 token 使用量)
================================================================================
";
    assert_eq!(found, wanted);
}

#[test]
fn cost_line_appears_when_prices_are_known() {
    let found = printed(|console| console.results(&with_cost(&Fixture::sample())));
    let tail = "\
📈 平均每题 Token: 12346
💰 估算成本 (按 $0.271/1M tokens): $0.3346
💰 实际成本 (按各模型价格): $0.3346
================================================================================
";
    assert!(found.ends_with(tail), "{found}");
}

#[test]
fn judgeable_pass_rate_is_printed_after_overall_rate() {
    let run = Fixture::sample().run;
    let mut figures = RunStatistics::compute(&run);
    figures.judgeable = Some(PassRate::new(34, 0, 65));
    for (lang, line) in [
        (ReportLanguage::Zh, "  - 可判题目通过率: 52.3% (34/65)\n"),
        (
            ReportLanguage::En,
            "  - Pass rate of judgeable problems: 52.3% (34/65)\n",
        ),
    ] {
        let without = printed_in(lang, |console| {
            console.results(&RunStatistics::compute(&run));
        });
        let found = printed_in(lang, |console| console.results(&figures));
        let pass_at_1 = "✅ Pass@1: 45.00% (45/100)\n";
        assert_eq!(found, without.replace(pass_at_1, &format!("{pass_at_1}{line}")));
    }
}

/// A writer that accepts this many bytes, then fails with a broken pipe.
struct ClosingPipe(usize);

impl Write for ClosingPipe {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self.0.checked_sub(bytes.len()) {
            Some(left) => {
                self.0 = left;
                Ok(bytes.len())
            }
            None => Err(io::ErrorKind::BrokenPipe.into()),
        }
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn log_continues_after_stdout_closes() {
    let run = Fixture::sample().run;
    let dir = tempfile::tempdir().unwrap();
    let all = printed(|console| {
        console.header("CodeContests", TitleMethod::Own(&SessionSettings::for_model("m")));
        print_results(console, &run);
    });
    let mut console = RunConsole::new(ClosingPipe(300), &ZH);
    console.header("CodeContests", TitleMethod::Own(&SessionSettings::for_model("m")));
    console.copy_to(dir.path()).unwrap();
    print_results(&mut console, &run);
    assert_eq!(fs::read_to_string(dir.path().join(LOG_FILE)).unwrap(), all);

    // A resumed run appends to the same file.
    let mut again = RunConsole::new(ClosingPipe(0), &ZH);
    again.close(&RunState::Complete);
    again.copy_to(dir.path()).unwrap();
    let mut last = Vec::new();
    RunConsole::new(&mut last, &ZH).close(&RunState::Complete);
    let wanted = all + std::str::from_utf8(&last).unwrap();
    assert_eq!(fs::read_to_string(dir.path().join(LOG_FILE)).unwrap(), wanted);
}

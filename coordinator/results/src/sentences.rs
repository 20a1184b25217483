//! All messages for the console and REPORT.txt, in one table per language. Other programs search for these lines and
//! compare them byte for byte, so any change here changes the output format.

/// Expands to the type that stands for the number of placeholders in a text.
macro_rules! placeholders {
    ($text:literal) => {
        $crate::sentences::template::Placeholders<{ $crate::sentences::template::placeholder_count($text) }>
    };
}

/// Declares a message table. Each entry has a name, the Chinese text and the English text. Nested tables are listed
/// after `with`.
macro_rules! words {
    (
        $(#[$attribute:meta])*
        $table:ident { $($(#[$doc:meta])* $name:ident $zh:literal $en:literal,)* }
        $(with { $($part:ident: $part_table:ident,)* })?
    ) => {
        $(#[$attribute])*
        #[derive(Debug)]
        #[expect(missing_docs, reason = "each field is named after its sentence")]
        pub struct $table {
            $($(#[$doc])* pub $name: <placeholders!($en) as $crate::sentences::template::EntryType>::Entry,)*
            $($(pub $part: $part_table,)*)?
        }

        impl $table {
            pub(crate) const ZH: Self = Self {
                $($name: <placeholders!($en)>::entry($zh),)*
                $($($part: $part_table::ZH,)*)?
            };
            pub(crate) const EN: Self = Self {
                $($name: <placeholders!($en)>::entry($en),)*
                $($($part: $part_table::EN,)*)?
            };
        }
    };
}

pub mod answered_by;
pub mod comparisons;
pub mod copies;
pub mod diagnosis;
pub mod failures;
pub mod notes;
pub mod packages;
pub mod pages;
pub mod retry;
pub mod rounds;
pub mod scores;
pub mod template;
pub mod test_caveats;
pub mod warnings;
pub mod workers;

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_core::run::{DataSet, ReportLanguage};
use roundhouse_proto::KnownFault;
use roundhouse_proto::run::benchmark::{BenchmarkRules, DateWindow, PartOfProblems, ProtocolDeparture};
use roundhouse_text::line::{MESSAGE_CHARS_MAX, NAME_CHARS_MAX, one_line};

use self::answered_by::AnsweredByTexts;
use self::comparisons::ComparisonTexts;
use self::copies::CopyTexts;
use self::diagnosis::DiagnosisTexts;
use self::failures::FailureTexts;
use self::notes::{NoteTexts, ProgressTexts};
use self::packages::PackageTexts;
use self::pages::PageTexts;
use self::retry::RetryTexts;
use self::rounds::RoundTexts;
use self::scores::ScoreTexts;
pub use self::template::{Template, fill};
use self::test_caveats::TestCaveatTexts;
use self::warnings::WarningTexts;
use self::workers::WorkerTexts;
use crate::model::scores::{HarnessIdioms, OfficialDeparture, SuiteScore, SuiteScores};
use crate::model::subject::benchmark_name;
use crate::statistics::pass_at::{PassAt, PassAtRange, shown, shown_ranges};
use crate::statistics::score_range::PassRate;

/// The width of a separator line, in characters.
const RULE_CHARS: usize = 80;
/// The most files of one subdirectory that a message names.
const LISTED_FILES_MAX: usize = 3;

/// Returns the separator line between blocks.
pub fn rule() -> String {
    "=".repeat(RULE_CHARS)
}

/// The supported languages, each with its native name.
pub(crate) const LANGUAGES: [(ReportLanguage, &str); 2] =
    [(ReportLanguage::En, "English"), (ReportLanguage::Zh, "中文")];

/// Lists untrusted file names in one line. It names only the first few files of each directory.
pub fn file_list(names: &BTreeSet<String>) -> String {
    let mut counts = BTreeMap::new();
    let mut shown = Vec::new();
    for name in names {
        let dir = name.trim_end_matches(|c| c != '/');
        let count = counts.entry(dir).or_insert(0);
        *count += 1;

        if *count <= LISTED_FILES_MAX || dir.is_empty() {
            shown.push(format!("`{}`", name.replace('`', "'")));
        } else if *count == LISTED_FILES_MAX + 1 {
            shown.push(format!("`{}...`", dir.replace('`', "'")));
        }
    }
    report_line(&shown.join(", "), NAME_CHARS_MAX)
}

/// The strings that other programs search for in REPORT.txt to find the score and the total time, in every language.
/// Each is paired with a substitute that replaces it in untrusted text, so that no other line matches the search.
pub(crate) const SEARCHED: [(&str, &str); 3] = [
    ("Pass@1", "Pass @1"),
    ("总耗时", "总 耗时"),
    ("Total time", "Total  time"),
];

/// Like [`one_line`], but also replaces the strings that other programs search for in REPORT.txt.
pub(crate) fn report_line(text: &str, chars_max: usize) -> String {
    let mut line = one_line(text, chars_max);
    for (searched, harmless) in SEARCHED {
        line = line.replace(searched, harmless);
    }
    line
}

words! {
    /// The messages for one language. `{}` is a placeholder for a value.
    Texts {
        title "{} Baseline - {}" "{} Baseline - {}",
        /// Replaces the method's name in the title of a run that only judges existing programs.
        existing_programs "评测已有程序" "existing programs",
        loading "[步骤 1/5] 加载 {} 数据集..." "[Step 1/5] Loading the {} data set...",
        loaded "✅ 加载完成，共 {} 个问题" "✅ Loaded: {} problem{s}",
        output_dir "✅ 输出目录: {}" "✅ Output directory: {}",
        settings "⚙️  配置信息:" "⚙️  Settings:",
        parallel_mode "  - 并行模式: {}" "  - Parallel mode: {}",
        parallel_on "开启" "on",
        parallel_off "关闭" "off",
        workers "  - 工作进程数: {}" "  - Generation slots: {}",
        cores "  - CPU 核心数: {}" "  - CPU cores: {}",
        /// The lines that name what a run measures. Also used in REPORT.txt.
        model "  - 模型: {}" "  - Model: {}",
        benchmark "  - 基准: {}" "  - Benchmark: {}",
        method "  - 方法: {}" "  - Method: {}",
        generating "[步骤 2/5] 开始生成代码..." "[Step 2/5] Generating code...",
        generating_parallel "🚀 使用 {} 个进程并行生成..." "🚀 Using {} slot{s} to generate in parallel...",
        generating_sequential "⏩ 顺序生成模式..." "⏩ Generating problems one by one...",
        problem_started "[{}/{}] 开始处理: {}" "[{}/{}] Started: {}",
        problem_generated "[{}/{}] ✅ {} 生成成功" "[{}/{}] ✅ {} generated, not judged yet",
        problem_failed "[{}/{}] ❌ {} 生成失败" "[{}/{}] ❌ {} got no complete program from the model",
        method_failed "[{}/{}] ❌ {} 生成失败" "[{}/{}] ❌ {} got no complete program from the method",
        problem_error "[{}/{}] ❌ {} 异常: {}" "[{}/{}] ❌ {} error: {}",
        generation_done "✅ 代码生成完成！" "✅ Code generation finished!",
        generation_time "⏱️  生成耗时: {} 秒" "⏱️  Generation time: {} s",
        time_per_problem "📈 平均每题: {} 秒" "📈 Average per problem: {} s",
        evaluating "[步骤 3/5] 最终评估所有生成结果..." "[Step 3/5] Evaluating all generated programs...",
        evaluating_parallel "🔍 使用 {} 个进程并行评估..." "🔍 Using {} slot{s} to evaluate in parallel...",
        evaluation_done "✅ 评估完成！" "✅ Evaluation finished!",
        evaluation_time "⏱️  评估耗时: {} 秒" "⏱️  Evaluation time: {} s",
        counting "[步骤 4/5] 统计结果..." "[Step 4/5] Computing the results...",
        results "📊 最终结果" "📊 Results",
        pass_at_1 "✅ Pass@1: {}" "✅ Pass@1: {}",
        /// Takes the place of `pass_at_1` while samples are unfinished or lost. Also used in REPORT.txt.
        pass_at_1_range "Pass@1: {}, {} 个没有判定" "Pass@1: {}, {} without a verdict",
        /// Replaces the scores of a run that only generated. Also used in REPORT.txt and in the pages.
        later_stage "没有分数: 这些样本只用于基线的重试曲线" "No score: these samples only extend the curve of a baseline",
        unjudged "没有分数: 程序尚未评测" "No score: the programs are not judged yet",
        nothing_finished "没有分数: 还没有完成任何样本" "No score: no sample has finished",
        no_verdict "没有分数: 还没有任何样本得到判定" "No score: no sample has a verdict",
        /// The line with the pass rate among problems that can be judged. Also used in REPORT.txt.
        judgeable "  - 可判题目通过率: {}" "  - Pass rate of judgeable problems: {}",
        /// The line for one named score. Also used in REPORT.txt.
        named_score "  - 分数 {}: {}" "  - Score {}: {}",
        official_score "  - 官方评测: {}, {}" "  - Official judge: {}, {}",
        comparable "可与已发表的得分比较" "comparable with published scores",
        not_comparable "不能与已发表的得分比较, 因为{}" "not comparable with published scores, because {}",
        fewer_tests "只运行了部分测试" "only some of the tests were run",
        ignored_exit_status "忽略了程序的退出状态" "the programs' exit statuses were ignored",
        round_checkers "各轮之间的公开测试用了检查器或误差容限" "checkers or tolerances judged the public tests between rounds",
        base_and_plus "  - 基础测试: {}, 加上扩展测试: {}" "  - Base tests: {}, with the added tests: {}",
        harness_idioms "  - 已通过、但写法可能被基准的官方评测判错的程序: {} ({}); 不计这些程序: {}" "  - Passing programs that the benchmark's own harness may fail: {} ({}); without them: {}",
        /// The line that counts the problems whose tests run in the program's process. Also used in REPORT.txt.
        problems_joined "  - 测试与程序在同一进程中运行的题目: {} (这样的程序可以伪造判定结果)" "  - Problems whose tests ran in the program's process: {} (such a program can forge its verdict)",
        /// The line that counts the samples with a value that could not be copied. Also used in REPORT.txt.
        samples_uncopied "有值无法在程序与测试之间精确复制的样本: {} (计为失败, 但可能是正确的; 在基准中设置 `separate = false` 可在同一进程中评测)" "Samples with a value that could not be copied exactly between program and tests: {} (they count as failed but may be right; `separate = false` in the benchmark judges them in one process)",
        /// Follows scores that are means over problems.
        uneven_samples "  - 各题的样本数不同, 因此得分是各题通过率的平均值" "  - The problems have different numbers of samples, so a score is the mean of their shares",
        /// Counts the samples that `evaluate --partial` has left out.
        samples_not_generated "原运行未完成、因而未评测的样本: {} (简单的题目通常先完成, 因此得分可能高于完整运行)" "Samples left out because their run had not finished them: {} (easy problems tend to finish first, so the whole run may score lower)",
        /// Counts the samples whose error counts as a failure.
        errors_as_failures "得分可能偏低: {}/{} 个样本因提示词被拒绝或方法崩溃而计为失败" "The score may be too low: a rejected prompt or a crash of the method counts as a failure in {} of {} sample{s}",
        /// Names what the sandbox could not provide. Also used in REPORT.txt and in the pages.
        unsupported "评测主机的沙箱不支持 {}, 用到这些功能的正确程序也会失败" "The sandbox on the judging host did not support {}, so a correct program that needs this fails",
        /// The pass@k line. It is in lower case, so that a search for `Pass@1` matches only the main score.
        pass_at "  - pass@{}: {}% (95% 置信区间 {}%–{}%)" "  - pass@{}: {}% (95% confidence interval {}%–{}%)",
        pass_at_range "  - pass@{}: {}" "  - pass@{}: {}",
        total_time "⏱️  总耗时: {} 秒" "⏱️  Total time: {} s",
        generation_share "   - 代码生成: {} 秒 ({}%)" "   - Generation: {} s ({}%)",
        evaluation_share "   - 代码评估: {} 秒 ({}%)" "   - Evaluation: {} s ({}%)",
        tokens "🔢 总 Token 使用量: {}" "🔢 Total tokens: {}",
        tokens_unknown "🔢 总 Token 使用量: N/A (未能统计到 token 使用量)" "🔢 Total tokens: N/A (no token counts were reported)",
        tokens_per_problem "📈 平均每题 Token: {}" "📈 Average tokens per problem: {}",
        cost "💰 估算成本 (按 ${}/1M tokens): ${}" "💰 Estimated cost (at ${}/1M tokens): ${}",
        cost_exact "💰 实际成本 (按各模型价格): ${}" "💰 Cost by the prices of the models: ${}",
        /// The cost line for a run that paid for calls whose tokens are not included in the total.
        cost_exact_with_lost "💰 实际成本 (按各模型价格, 含总数之外丢失的 {} Token): ${}" "💰 Cost by the prices of the models (including {} lost tokens that are not in the total): ${}",
        cost_incomplete "  ⚠️ 成本可能不完整: 恢复备份或数据库故障转移时丢失的调用未计入" "  ⚠️ The cost may be incomplete: calls may have been lost when a backup was restored or the database failed over",
        saving "[步骤 5/5] 保存结果..." "[Step 5/5] Saving the results...",
        saved_details "✅ 详细结果已保存到: {}" "✅ Detailed results saved to: {}",
        saved_summary "✅ 摘要已保存到: {}" "✅ Summary saved to: {}",
        saved_logs "✅ 每个问题的详细日志: {}/{}" "✅ Log of each problem: {}/{}",
        saved_report "✅ 可读报告已保存到: {}/REPORT.txt" "✅ Readable report saved to: {}/REPORT.txt",
        finished "🎉 所有任务完成！" "🎉 All tasks finished!",
        generated "✅ 生成已结束，程序等待评测" "✅ Generation has ended, and the programs are ready to be judged",
        unfinished "⚠️  运行未完成，以上结果不是最终结果" "⚠️  The run is unfinished, and these results are not final",
        compare_generation "⏱️  生成耗时: {} 秒 (~{} 分钟)" "⏱️  Generation time: {} s (~{} min)",
        compare_evaluation "⏱️  评估耗时: {} 秒 (~{} 分钟)" "⏱️  Evaluation time: {} s (~{} min)",
        compare_total "⏱️  总耗时: {} 秒 (~{} 分钟)" "⏱️  Total time: {} s (~{} min)",
        compare_factor " ⚡ {}x 加速" " ⚡ {}x speed-up",
        /// Used for a run that took longer than the baseline.
        compare_slower " 耗时为基准的 {} 倍" " takes {}x as long as the first run",
    } with {
        notes: NoteTexts,
        progress: ProgressTexts,
        protocol: ProtocolTexts,
        report: ReportTexts,
        pair: PairTexts,
        retry: RetryTexts,
        failures: FailureTexts,
        diagnosis: DiagnosisTexts,
        packages: PackageTexts,
        pages: PageTexts,
        rounds: RoundTexts,
        scores: ScoreTexts,
        comparisons: ComparisonTexts,
        answered_by: AnsweredByTexts,
        copies: CopyTexts,
        test_caveats: TestCaveatTexts,
        warnings: WarningTexts,
        unequal_workers: WorkerTexts,
    }
}

impl Texts {
    /// Returns the message table for `lang`.
    pub fn for_language(lang: ReportLanguage) -> &'static Self {
        match lang {
            ReportLanguage::Zh => &ZH,
            ReportLanguage::En => &EN,
        }
    }

    /// Returns the language of this table.
    pub fn language(&self) -> ReportLanguage {
        if self.results == EN.results {
            ReportLanguage::En
        } else {
            ReportLanguage::Zh
        }
    }

    /// Formats the lines that name a run's model and benchmark.
    pub fn subject(&self, model: &str, data_set: &DataSet) -> [String; 2] {
        let lines = [(self.model, model), (self.benchmark, &benchmark_name(data_set))];
        lines.map(|(line, name)| fill(line, &[&report_line(name, MESSAGE_CHARS_MAX)]))
    }

    /// Formats the range of Pass@1 with the number of samples without a verdict. Returns `None` for a single score.
    pub fn pass_at_1_range(&self, score: PassRate) -> Option<String> {
        let without_verdict = score.range?.without_verdict;
        Some(fill(self.pass_at_1_range, &[&score.text(2), &without_verdict]))
    }

    /// Returns the line that explains a score which is not the quotient of its counts.
    pub fn uneven_samples_line(&self, score: PassRate) -> Option<&'static str> {
        score.differs_from_counts().then_some(self.uneven_samples)
    }

    /// Formats the line that follows Pass@1, if the run has the official judge's score beside it.
    pub fn official_score(&self, suites: Option<&SuiteScores>) -> Option<String> {
        let score = suites?.values().find(|score| score.by_official_judge)?;
        let comparability = match score.departure {
            Some(departure) => self.official_departure(departure),
            None => self.comparable.to_owned(),
        };

        Some(fill(self.official_score, &[&score.share.text(2), &comparability]))
    }

    /// Says why the official judge's score is not comparable with published ones.
    pub(crate) fn official_departure(&self, departure: OfficialDeparture) -> String {
        let reason = match departure {
            OfficialDeparture::Tests => self.fewer_tests,
            OfficialDeparture::IgnoreExitStatus => self.ignored_exit_status,
            OfficialDeparture::RoundCheckers => self.round_checkers,
        };
        fill(self.not_comparable, &[&reason])
    }

    /// Formats one line per named score of the benchmark. The `base` and `plus` scores share a line.
    pub fn suites(&self, suites: Option<&SuiteScores>) -> Vec<String> {
        let Some(suites) = suites else {
            return Vec::new();
        };

        if suites.len() == 2
            && let Some(base) = suites.get("base")
            && let Some(plus) = suites.get("plus")
        {
            return vec![fill(
                self.base_and_plus,
                &[&base.share.text(2), &plus.share.text(2)],
            )];
        }

        let line = |(name, suite): (&String, &SuiteScore)| {
            let name = report_line(name, MESSAGE_CHARS_MAX);
            fill(self.named_score, &[&name, &suite.share.text(2)])
        };
        let own_scores = suites.iter().filter(|(_, suite)| !suite.by_official_judge);
        own_scores.map(line).collect()
    }

    /// Formats the line that says how many samples might fail under the benchmark's own harness. Returns
    /// `None` if there are no such samples.
    pub fn harness_idioms(&self, idioms: Option<&HarnessIdioms>, pass_at_1: PassRate) -> Option<String> {
        let idioms = idioms.filter(|idioms| idioms.programs > 0)?;
        let listed = report_line(&idioms.listed(), MESSAGE_CHARS_MAX);
        let without_verdict = pass_at_1.range.map_or(0, |range| range.without_verdict);
        let without = PassRate::new(idioms.passed_without, without_verdict, pass_at_1.total);
        let without = PassRate {
            rate: without.rate.map(|share| idioms.rate_without.unwrap_or(share)),
            ..without
        };
        Some(fill(
            self.harness_idioms,
            &[&idioms.programs, &listed, &without.text(2)],
        ))
    }

    /// Formats the sentence about what the sandbox did not support, or returns `None` if it supported everything.
    pub fn unsupported(&self, features: &BTreeSet<String>) -> Option<String> {
        let features: Vec<&str> = features.iter().map(String::as_str).collect();
        let listed = features.join("; ");
        if listed.is_empty() {
            return None;
        }

        let listed = report_line(&listed, MESSAGE_CHARS_MAX);
        Some(fill(self.unsupported, &[&listed]))
    }

    /// Formats the line that gives the range of contest dates.
    pub fn window(&self, window: &DateWindow) -> String {
        let since = report_line(&window.since, MESSAGE_CHARS_MAX);
        let until = report_line(&window.until, MESSAGE_CHARS_MAX);
        fill(self.protocol.window, &[&since, &until, &window.problems])
    }

    /// Formats the line about the date range for a run that has `problems` of the problems in it.
    pub(crate) fn window_of_run(&self, window: &DateWindow, problems: usize) -> String {
        if problems >= window.problems {
            return self.window(window);
        }

        let since = report_line(&window.since, MESSAGE_CHARS_MAX);
        let until = report_line(&window.until, MESSAGE_CHARS_MAX);
        fill(
            self.protocol.part_of_window,
            &[&since, &until, &problems, &window.problems],
        )
    }

    /// Formats the line that says which part of the problems a small run uses.
    pub fn part(&self, part: &PartOfProblems) -> String {
        match part.seed {
            Some(seed) => fill(self.protocol.subset, &[&part.problems, &part.of, &seed]),
            None => fill(self.protocol.limit, &[&part.problems, &part.of, &part.problems]),
        }
    }

    /// Formats the lines about a run's problems that belong below its score.
    pub fn about_problems(&self, rules: &BenchmarkRules) -> Vec<String> {
        let faulty: Vec<&str> = rules.faulty.keys().map(String::as_str).collect();
        let faulty_ids = report_line(&faulty.join(", "), MESSAGE_CHARS_MAX);

        let mut lines = Vec::new();
        if !faulty_ids.is_empty() {
            lines.push(fill(self.protocol.faulty, &[&faulty.len(), &faulty_ids]));
        }
        if let Some(part) = &rules.part {
            lines.push(self.part(part));
        }
        lines.extend(self.packages.left_out_line(&rules.left_out));
        if let Some(notes) = &rules.packages {
            lines.extend(self.packages.notes(notes));
        }
        lines
    }

    /// Formats the sentences that say that a problem is faulty.
    pub fn known_fault(&self, fault: &KnownFault) -> String {
        fill(self.protocol.known_fault, &[&fault.reason, &fault.source])
    }

    /// Returns the heading for a run's departures from the benchmark's protocol, and one line per departure.
    pub fn departures(&self, all: &[ProtocolDeparture]) -> (&'static str, Vec<String>) {
        let words = &self.protocol;
        let line = |departure: &ProtocolDeparture| {
            let setting = report_line(&departure.setting, MESSAGE_CHARS_MAX);
            let run = report_line(&departure.run, MESSAGE_CHARS_MAX);
            let protocol = report_line(&departure.protocol, MESSAGE_CHARS_MAX);

            match setting.as_str() {
                ProtocolDeparture::PROBLEMS => fill(words.problems, &[&run, &protocol]),
                _ if departure.is_own_wording() => match &departure.flag {
                    Some(flag) => fill(words.wording_with_flag, &[&report_line(flag, MESSAGE_CHARS_MAX)]),
                    None => words.wording.to_owned(),
                },
                ProtocolDeparture::PREFILL if run == "false" => words.prefill.to_owned(),
                ProtocolDeparture::PROMPTS => fill(words.prompts, &[&run]),
                ProtocolDeparture::CUT_OFF => fill(words.cut_off, &[&run]),
                _ => fill(words.setting, &[&setting, &run, &protocol]),
            }
        };

        let heading = if all.is_empty() {
            words.followed
        } else {
            words.departures
        };
        (heading, all.iter().map(line).collect())
    }

    /// Formats the lines with pass@k or its ranges. There are none if each problem has one sample.
    pub fn pass_at_lines(&self, estimates: &[PassAt], ranges: &[PassAtRange]) -> Vec<String> {
        let range_line = |one: &PassAtRange| fill(self.pass_at_range, &[&one.k, &one.range.text(1)]);
        let lines = shown(estimates).map(|estimate| self.pass_at(estimate));
        lines.chain(shown_ranges(ranges).map(range_line)).collect()
    }

    fn pass_at(&self, estimate: &PassAt) -> String {
        let rate = format!("{:.1}", estimate.rate);
        let low = format!("{:.1}", estimate.low);
        let high = format!("{:.1}", estimate.high);
        fill(self.pass_at, &[&estimate.k, &rate, &low, &high])
    }
}

words! {
    /// The messages about a benchmark's date range and protocol.
    ProtocolTexts {
        part_of_window "时间窗口: {} 至 {} (使用 {} 题, 共 {} 题)" "Window: {} to {} ({} of its {} problems)",
        window "时间窗口: {} 至 {} (共 {} 题)" "Window: {} to {} ({} problem{s})",
        followed "与基准协议的差异: 无" "Departures from the benchmark's protocol: none",
        departures "与基准协议的差异:" "Departures from the benchmark's protocol:",
        setting "{}: {} (协议: {})" "{}: {} (protocol: {})",
        problems "题目数量: {} (协议: {})" "problems: {} (protocol: {})",
        wording "提示词: 结构与基准相同, 但不是原文措辞" "prompt: has the benchmark's structure, but not its wording",
        wording_with_flag "提示词: 结构与基准相同, 但不是原文措辞 (可用 {} 改用原文)" "prompt: has the benchmark's structure, but not its wording (add {} for that)",
        prompts "提示词: 已用 --prompts 替换 ({})" "prompt: replaced with --prompts ({})",
        prefill "回答预填: 无 (基准会替开放权重的对话模型写出回答的开头; 可用 --prefill 开启)" "prefill: none (the benchmark begins the reply of an open chat model; add --prefill for that)",
        limit "只用了前 {} 题 (共 {} 题), 因此得分不能用来估计整个基准的得分; `--subset {}` 会随机抽题" "Only the first {} of {} problems are used, so the score does not estimate the benchmark's; `--subset {}` draws them at random",
        subset "随机子集: {} 题 (共 {} 题, 种子 {})" "Random subset: {} of {} problems (seed {})",
        faulty "已知有缺陷、不算可判题目的题目: {} ({})" "Problems that are known to be faulty, and so not judgeable: {} ({})",
        known_fault "此题已知有缺陷, 正确的程序也可能不通过。{} 来源: {}" "This problem is known to be faulty, so a right program may fail. {} Source: {}",
        cut_off "因 token 上限被截断的样本: {} (可用 --max-tokens 提高上限)" "samples cut off at the token limit: {} (raise it with --max-tokens)",
    }
}

words! {
    /// The messages in REPORT.txt.
    ReportTexts {
        title "{} Baseline 运行报告" "{} Baseline Run Report",
        started "运行时间: {}" "Started: {}",
        data_set "数据集: {}" "Data set: {}",
        benchmark "基准: {}" "Benchmark: {}",
        benchmark_warning "注意: {}" "Warning: {}",
        failing_references "参考解答在此环境中未通过的题目 (仍计入分数): {}" "Problems whose reference solution fails in this environment (they still count): {}",
        base_model "  - 基座模型: 续写提示词 (--api completions)" "  - Base model: continues the prompt (--api completions)",
        problems "题目数量: {}" "Problems: {}",
        settings "配置信息:" "Settings:",
        parallel_mode "  - 并行模式: {}" "  - Parallel mode: {}",
        workers "  - 生成进程数: {}" "  - Generation slots: {}",
        eval_workers "  - 评估进程数: {}" "  - Evaluation slots: {}",
        figures "结果统计:" "Results:",
        pass_at_1 "  - Pass@1: {}" "  - Pass@1: {}",
        total_time "  - 总耗时: {} 秒" "  - Total time: {} s",
        generation_time "  - 生成耗时: {} 秒" "  - Generation time: {} s",
        evaluation_time "  - 评估耗时: {} 秒" "  - Evaluation time: {} s",
        tokens "  - 总 Token: {}" "  - Total tokens: {}",
        tokens_unknown "  - 总 Token: N/A (未能统计到 token 使用量)" "  - Total tokens: N/A (no token counts were reported)",
        tokens_per_problem "  - 平均每题 Token: {}" "  - Average tokens per problem: {}",
        /// This line must not contain the strings that other programs search for in REPORT.txt.
        calls_unaccounted "  - 未计入的调用: {} (可能已计费, 未报告 token 数)" "  - Calls without a token count: {} (may have been billed)",
        broken "  - 中断的回答: 约 {} Token ({} 次调用, 估算值, 仅计入预算)" "  - Broken answers: about {} tokens ({} call{s}, estimated, counted only against a budget)",
        lost "  - 丢失的 Token: {} ({} 次调用, 已计费, 不在总 Token 中)" "  - Lost tokens: {} ({} call{s}, billed, not in the total)",
        reused "  - 复用的回答: {} Token ({} 次调用, 含在总 Token 中, 未再次付费)" "  - Reused answers: {} tokens ({} call{s}, in the total, not billed again)",
        cost "  - 实际成本: ${}" "  - Cost: ${}",
        programs_patched "  - 补全了导入或入口调用的程序: {} (用 --no-patch 关闭)" "  - Programs with an added import or call: {} (disable with `--no-patch`)",
        answers_cut_off "  - 因 token 上限被截断的回答: {}" "  - Answers cut off at the token limit: {}",
        calls_repeated "  - 因回答不可用而重新发出的调用: {} (其中 {} 次提高了 token 上限)" "  - Calls repeated after an unusable answer: {} ({} with a higher token limit)",
        errors "  - 基础设施错误: {}" "  - Infrastructure errors: {}",
        open "  - 未完成: {} ({})" "  - Unfinished: {} ({})",
        details "详细结果:" "Details:",
        pass "  ✅ PASS {} (准确率: {}%)" "  ✅ PASS {} (accuracy: {}%)",
        not_judgeable "  ➖ N/A {} (交互题缺少交互器，无法评测)" "  ➖ N/A {} (not judgeable: interactive, and there is no interactor)",
        fail "  ❌ FAIL {} (准确率: {}%)" "  ❌ FAIL {} (accuracy: {}%)",
        /// Appended to `fail`. Gives the verdict, the first failed test's number, and the total number of tests.
        failed_test " {} (测试 {}/{})" " {} (test {}/{})",
        /// Appended to `failed_test`.
        skipped_tests "; 准确率是下限, 有 {} 个测试被跳过" "; the accuracy is a lower bound, with {} test{s} skipped",
        /// Appended to `fail`. Explains why there is no program.
        no_program " 没有程序 ({})" " no program ({})",
        error "  ⚠️ ERROR {} (基础设施错误: {})" "  ⚠️ ERROR {} (infrastructure error: {})",
        unsettled "  ⏳ OPEN {} (未完成)" "  ⏳ OPEN {} (unfinished)",
    }
}

words! {
    /// The messages that `compare` prints about two runs, `A` and `B`.
    PairTexts {
        prices_differ "两次运行对同一模型使用了不同的价格，因此这些费用不可直接比较。" "The runs have different prices for the same model, so these costs are not comparable.",
        differing "不同的设置" "Settings that differ",
        unrecorded "旧版本未记录，因而未知" "Unknown, because an older release did not record them",
        nothing_in_common "两次运行没有共同的已评测题目。" "The runs have no judged problem in common.",
        passed "通过" "passed",
        failed "未通过" "failed",
        left_out "未在两次运行中都得到结果的题目（不计入）" "Problems without a verdict in both runs, not counted",
        difference "B 与 A 的 Pass@1 之差，百分点（95% 置信区间）" "Pass@1 of B minus A, in points (95 % confidence interval)",
        detectable "差异不显著。这两次运行能以至少 80% 的概率检出约 {} 个百分点的差异。" "The difference is not significant. These runs had a chance of at least 80 % to detect one of about {} points.",
        undetectable "差异不显著。题目太少，无法可靠地检出任何差异。" "The difference is not significant. These runs have too few problems to detect any difference reliably.",
        needs_problems "增加样本几乎没有帮助，只有增加题目才能检出更小的差异。" "More samples would hardly help; only more problems would show a smaller one.",
        needs_samples "增加每题的样本数最多可将其降到约 {} 个百分点，再往下只能增加题目。" "More samples per problem could lower that to about {} points at best; below that, only more problems would help.",
        needs_either "增加题目会有帮助。每题只有一个样本，无法判断增加样本能有多大帮助。" "More problems would help. With one sample per problem, these runs cannot show whether more samples would help too.",
        only "仅此运行通过" "Passed only in",
        tokens "Token 数" "Tokens",
        cost "成本" "Cost",
    }
}

/// The Chinese messages. They are the default because existing programs that parse the files expect them.
pub const ZH: Texts = Texts::ZH;

/// The English messages. They have the same lines, order and values as the Chinese ones.
pub const EN: Texts = Texts::EN;

#[cfg(test)]
mod tests;

//! The messages of the table of scores. Each line gives one message in Chinese and English.

words! {
    /// The messages of the table of scores for one language. `{}` is a placeholder for a value.
    ScoreTexts {
        caption "{} 的百分数及其 95% 置信区间。" "{} in percent, with its 95% confidence interval.",
        caption_without_interval "{} 的百分数。" "{} in percent.",
        caption_of_cost "模型调用的成本（美元）。" "Cost of the model calls in US dollars.",
        no_value "没有 {} 的值" "no value for {}",
        own_wording "{}: 提示词的结构与基准相同，但不是原文措辞" "{}: the built-in prompt has the benchmark's structure, but not its wording",
        statement_rules "检查器或误差容限也接受被官方评测判错的正确输出" "checkers or tolerances also accept right outputs that the official judge rejects",
        official_cells "{}; 要与已发表的得分比较，请使用 `--cells official`" "{}; to compare with published scores, use `--cells official`",
        problems "{} 题" "{} problem{s}",
        unknown "未知数据集" "unknown data set",
        best "本列最高分" "the best score of its column",
        tied "与最高分无显著差异（配对检验，5% 水平，Holm 校正）" "not significantly below the best (paired test at 5%, Holm's correction)",
        one_try "只尝试一次的得分：方法必须胜过成本相同的重试，而不只是这个分数" "a single try; a method has to beat retrying that costs as much, and not just this score",
        one_try_series "一次尝试" "one try",
        departs "与基准协议有差异" "departs from the benchmark's protocol",
        doubtful "有理由怀疑此得分" "there is reason to doubt this score",
        not_comparable "不能与已发表的得分比较；每次运行的 REPORT.txt 列出了它与基准协议的差异" "Not comparable with published scores; each run's REPORT.txt says how it departs from the benchmark's protocol",
        similar_runs "{} (另有 {} 次运行也受影响)" "{} (this also affects {} more run{s})",
        finished "{} 个已完成 (共 {} 个)" "{} of {} finished",
        offline "未调用模型：参考解答、录制的回答或已有程序" "no model was called: reference solutions, recorded answers or existing programs",
        unfinished "运行未完成：最终得分将在此范围内" "unfinished: the final score will lie in this range",
        prices_differ "各次运行对同一模型使用了不同的价格，因此费用不可直接比较" "the runs have different prices for the same model, so their costs are not comparable",
        differing "各次运行的这些设置不同：{}" "the runs differ in these settings: {}",
        patch "是否补全缺少的导入" "whether missing imports are added",
        neutral_sampling "是否覆盖服务器的默认采样设置" "whether the server's sampling defaults are overridden",
        unrecorded "旧版本未记录这些设置，无法确定它们是否相同：{}" "these settings are unknown, because an older release did not record them: {}",
        undecided "未标出最高分，因为未完成的运行仍可能超过它" "no score is marked as the best, because an unfinished run may still beat it",
        without_verdict "没有判定结果的样本：{}/{}" "no verdict for {} of {} samples",
        directory "运行目录为 {}" "the run directory is {}",
        no_results "未列入 {}：还没有结果" "Left out {}: it has no results yet",
        retry "未列入 {}：它只重试另一次运行中未通过的样本" "Left out {}: it only retries the failed samples of another run",
        superseded "未列入 {}：已被新的运行取代" "Left out {}: a new run has replaced it",
        unreadable "未列入 {}：{}" "Left out {}: {}",
    }
}

//! The messages of the table of comparisons.

words! {
    /// The messages of the table of comparisons for one language. `{}` is a placeholder for a value.
    ComparisonTexts {
        caption "各方法与相同成本的重试的比较。得分为百分数，成本为每题平均值，差异为百分点，附 95% 置信区间。" "Each method against retrying at the same cost. Scores are in percent, and costs are for one problem. The difference is in points, with its 95% confidence interval.",
        change "改动" "Change",
        score "得分" "Score",
        difference "差异" "Difference",
        outcome "结论" "Outcome",
        main_file "主文件" "main file",
        fresh_samples "新的样本" "fresh samples",
        further_changes "另有 {} 项" "and {} more",
        at_cost "成本 {}" "at {}",
        better "更好" "better",
        exploratory "更好（探索性）" "better, exploratory",
        worse "更差" "worse",
        doubtfully_worse "更差（存疑）" "worse, in doubt",
        no_difference "无显著差异" "no significant difference",
        cannot_tell "无法判断" "cannot tell",
        needs_confirming "探索性的结果需要用新的样本确认。" "An exploratory result has to be confirmed with fresh samples.",
        because "无法判断，因为{}。" "We cannot tell, because {}.",
        all_tries "重试用完全部尝试，成本仍然更低。" "Retrying cost less, even with all of its tries.",
        one_try "一次尝试的成本已高于该方法。" "A single try costs more than the method.",
        retried_model "只重试了模型 {}，而该方法调用了其他模型。" "Only the model {} was retried, while the method called another.",
        identical "基线的样本大多相同，因此重试收效甚微。" "The baseline's samples are mostly identical, so retrying gains little.",
        crashed "该方法有 {} 个样本崩溃或超时，它们计为失败。" "The method crashed or timed out in {} sample{s}. Those count as failed.",
        own_prices "各行的价格不同。此行每百万输入和输出 Token 的美元价格：{}。" "The rows have different prices. This one has {}, in dollars for a million input and output tokens.",
        by_points "得分是平均得分占满分的比例。" "The scores are mean shares of the maximum points.",
        only_public "公开测试就是全部测试，因此重试等于 pass@k。" "The public tests are all the tests, so retrying is pass@k.",
    }
}

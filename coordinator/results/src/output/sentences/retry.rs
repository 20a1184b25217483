//! The messages about retrying, and about a method's comparison with it.

words! {
    /// The messages about retrying for one language. `{}` is a placeholder for a value.
    RetryTexts {
        point "重试至多 {} 次: {}% (95% 置信区间 {}%–{}%), 每题 {}" "Retry with up to {} tries: {}% (95% confidence interval {}%–{}%), using {} per problem",
        point_of_pass_at "pass@{}: {}% ({}%–{}%), 通过即停止时每题 {}" "pass@{}: {}% ({}%–{}%), stopping at the first pass takes {}",
        samples "{} 个样本" "{} samples",
        tokens "{} 个 Token" "{} tokens",
        retrying "重试" "Retrying",
        curve "重试，k = 1 至 {}" "Retrying, k = 1 to {}",
        ceiling "上限：同一 k 的 pass@k" "Ceiling: pass@k at the same k",
        only_public "公开测试就是全部测试，因此重试等于 pass@k。请改用有隐藏测试的基准，例如用 MBPP+（`mbpp+:hub`）代替 MBPP。" "The public tests are all the tests, so retrying is pass@k. Prefer a benchmark with hidden tests, such as MBPP+ (`mbpp+:hub`) instead of MBPP.",
        unrecorded "没有重试曲线：旧版本未记录公开测试的结果。如果运行目录里有全部 evaluation.json，`compare` 和 `view` 会从中读取。" "There is no curve of retrying, because an older release did not record the public verdicts. `compare` and `view` read them from a run directory that has every evaluation.json.",
        no_curve "无法与重试比较：基线需要公开测试，且每题至少有两个已评测的样本。" "There is no comparison with retrying: the baseline needs public tests, and two judged samples of every problem.",
        heading "{} 与普通采样的比较（{} 题）：" "{} against plain sampling, on {} problem{s}:",
        heading_of_methods "{} 与重试 {} 的比较（{} 题）：" "{} against retrying {}, on {} problem{s}:",
        unfinished "这不是最终结论：有 {} 个样本没有判定结果，未计入。" "This conclusion is not final: it leaves out {} sample{s} without a verdict.",
        method "{} 的得分为 {}%，每题花费 {}。" "{} scores {} % with {} for each problem.",
        within "{} 在相同成本下的得分为 {}%（k = {}）。" "{} scores {} % at that cost (k = {}).",
        below "这低于基线一个样本的成本。一个样本的得分为 {}%，花费 {}。" "That is less than the cost of one sample of the baseline, which scores {} % with {}.",
        beyond "{} 即使取 k = {} 也花不到这么多，此时得分为 {}%，花费 {}。" "{} costs less even at k = {}, where it scores {} % with {}.",
        better "{} 高 {} 个百分点，成本是其 {} 倍。" "{} is {} points better and costs {} times as much.",
        worse "{} 低 {} 个百分点，成本是其 {} 倍。" "{} is {} points worse and costs {} times as much.",
        equal "{} 得分相同，成本是其 {} 倍。" "{} has the same score and costs {} times as much.",
        headroom "有 {}% 的题目没有任何样本通过公开测试，更多尝试至多能增加这么多。" "On {} % of the problems no sample passed the public tests, which is the most that further tries could add.",
        no_costs "{} 的得分为 {}%。{} 的得分为 {}%（k = {}）。缺少 Token 数，因此不比较成本。" "{} scores {} %. {} scores {} % at k = {}. Token counts are missing, so no costs are compared.",
        significant "差异为 {} 个百分点 [{}, {}]，显著。" "The difference, {} points [{}, {}], is significant.",
        not_significant "差异为 {} 个百分点 [{}, {}]，不显著。" "The difference, {} points [{}, {}], is not significant.",
        corrected "区间和检验已按 {} 种方法校正。" "The interval and the test are corrected for {} methods.",
        detectable "这些运行能检出约 {} 个百分点的差异。" "These runs could detect a difference of about {} points.",
        undetectable "题目太少，无法可靠地检出差异。" "These runs have too few problems to detect a difference reliably.",
        differing "该方法与基线还有这些不同：{}。" "The method and the baseline also differ in: {}.",
        values "{} ({} 对 {})" "{} ({} against {})",
        identical "警告：基线的样本大多相同（{}% 的重试得到重复的程序），因此重试收效甚微。请提高基线的温度，并确认服务器没有缓存回答。" "Warning: the baseline's samples are mostly identical ({} % of the further tries repeat a program), so retrying gains little. Raise its temperature, and check that the server does not cache answers.",
        any_sample "一道题只要有一个样本通过，就计为通过。" "A problem counts as passed if any of its samples passed.",
        first_samples "{} 个样本及其 Token 和费用来自运行: {}" "{} of the samples, with their tokens and cost, come from run {}",
    }
}

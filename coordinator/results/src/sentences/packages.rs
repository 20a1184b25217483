//! The messages about contest packages and points. Each line gives one message in Chinese and English.

use roundhouse_proto::run::benchmark::{PackageFormat, PackageNotes, PackagePoints};
use roundhouse_text::line::{MESSAGE_CHARS_MAX, one_line};
use roundhouse_text::quote::quoted;

use super::fill;
use crate::model::scores::{CategoryScore, MeanPoints};

/// The maximum number of problems whose findings stand beside a score.
const DOUBTFUL_SHOWN_MAX: usize = 5;
use crate::statistics::score_range::PercentRange;

words! {
    /// The messages about contest packages and points, for one language. `{}` is a placeholder for a value.
    PackageTexts {
        points "  - 平均得分: 满分的 {}% (95% 置信区间 {}%–{}%)" "  - Points: {}% of the maximum on average (95% confidence interval {}%–{}%)",
        points_range "  - 平均得分: 满分的 {}" "  - Points: {} of the maximum on average",
        sample_points "      题目 {} 的得分: {}/{}" "      Points of {}: {}/{}",
        group_points "      各组得分: {}" "      By group: {}",
        points_difference "平均得分占满分的比例: A {}%, B {}%; B − A: {} ({} … {})" "Points as a share of the maximum: A {}%, B {}%; B − A: {} ({} … {})",
        unused_scores "检查器给 {} 个样本打了部分分，但它们被计为答案错误。要使用这些分数，请参阅 docs/guides/contests.md#points；Frontier-CS 请用 `--benchmark frontier-cs`" "A checker gave scores to {} sample{s}, and they count as wrong answers. To use them, see docs/guides/contests.md#points, or for Frontier-CS add `--benchmark frontier-cs`",
        default_limit "有 {} 题没有自己的时间限制，使用了默认值，因此得分可能偏高。`coordinator dataset verify` 可以根据题目包里的提交推算时间限制" "The default time limit was used for {} problem{s} without one, so the score may be too high. `coordinator dataset verify` derives limits from a package's submissions",
        finding "题目 {} 的评测结果可能有误: {}" "The verdicts on {} may be wrong: {}",
        more_findings "另有 {} 题的评测结果可能有误，详见 summary.json 中的 `findings`" "The verdicts on {} more problem{s} may be wrong; see `findings` in summary.json",
        rules "题目包按这些格式的规则评测: {}。" "The packages are judged by the rules of: {}.",
        category "  - 通过率 {}: {}" "  - Solved in {}: {}",
        difficulty "  - 难度 {} 的通过率: {}" "  - Solved at difficulty {}: {}",
        all_tests "程序必须通过全部测试，没有部分分。" "A program has to pass all tests, and gets no points.",
        lightcp_passes "LightCPVerifier 只判通过或不通过，没有部分分。" "LightCPVerifier only passes or fails a program, and gives no points.",
        lightcp_mean "与 Frontier-CS 一样，一题的得分是其各测试得分的平均值。" "As in Frontier-CS, a problem's points are the mean of its tests' scores.",
        left_out "未计入 {} 道不支持的题: {}" "This run leaves out {} unsupported problem{s}: {}",
        pictures "有 {} 题的题面含有图片，模型看不到这些图片。" "A model does not get the pictures in {} statement{s}.",
    }
}

impl PackageTexts {
    /// Formats the line with the mean share of the points or its range, if the run has either.
    pub fn points_line(&self, points: Option<MeanPoints>, range: Option<PercentRange>) -> Option<String> {
        match range {
            Some(range) => Some(fill(self.points_range, &[&range.text(2)])),
            None => Some(self.mean_points(points?)),
        }
    }

    fn mean_points(&self, points: MeanPoints) -> String {
        let rate = format!("{:.2}", points.rate);
        let low = format!("{:.1}", points.low);
        let high = format!("{:.1}", points.high);
        fill(self.points, &[&rate, &low, &high])
    }

    /// Returns the reasons to doubt a score.
    pub(crate) fn warnings(&self, notes: &PackageNotes, unused_scores: usize) -> Vec<String> {
        let mut warnings = Vec::new();
        if notes.without_time_limit > 0 {
            warnings.push(fill(self.default_limit, &[&notes.without_time_limit]));
        }
        if unused_scores > 0 {
            warnings.push(fill(self.unused_scores, &[&unused_scores]));
        }

        for (id, findings) in notes.findings.iter().take(DOUBTFUL_SHOWN_MAX) {
            for finding in findings {
                let finding = one_line(finding, MESSAGE_CHARS_MAX);
                warnings.push(fill(self.finding, &[&quoted(id), &finding]));
            }
        }
        let more = notes.findings.len().saturating_sub(DOUBTFUL_SHOWN_MAX);
        if more > 0 {
            warnings.push(fill(self.more_findings, &[&more]));
        }
        warnings
    }

    /// Returns one line for each split and difficulty.
    pub fn categories(&self, scores: &[CategoryScore], is_of_packages: bool) -> Vec<String> {
        let line = |score: &CategoryScore| {
            let labels: Vec<&str> = score
                .split
                .iter()
                .chain(&score.difficulty)
                .map(String::as_str)
                .collect();
            let name = super::report_line(&labels.join(", "), MESSAGE_CHARS_MAX);
            let template = if is_of_packages || score.split.is_some() {
                self.category
            } else {
                self.difficulty
            };
            fill(template, &[&name, &score.share.text(2)])
        };
        scores.iter().map(line).collect()
    }

    /// Counts and names the problems that were left out, if there are any.
    pub(super) fn left_out_line(&self, ids: &[String]) -> Option<String> {
        if ids.is_empty() {
            return None;
        }
        let named = one_line(&ids.join(", "), MESSAGE_CHARS_MAX);
        Some(fill(self.left_out, &[&ids.len(), &named]))
    }

    /// Says by which rules the packages are judged, and what the run lacks.
    pub(super) fn notes(&self, notes: &PackageNotes) -> Vec<String> {
        let has_lightcp = notes.formats.contains(&PackageFormat::LightCpVerifier);
        let points = match notes.points {
            PackagePoints::None => self.all_tests,
            PackagePoints::Format if has_lightcp => self.lightcp_passes,
            PackagePoints::Mean if has_lightcp => self.lightcp_mean,
            PackagePoints::Format | PackagePoints::Mean => "",
        };

        let mut lines = Vec::new();
        let formats: Vec<String> = notes.formats.iter().map(ToString::to_string).collect();
        let formats = formats.join(", ");
        if !formats.is_empty() {
            let rules = format!("{} {points}", fill(self.rules, &[&formats]));
            lines.push(rules.trim_end().to_owned());
        }

        lines.extend(self.left_out_line(&notes.left_out));
        if notes.with_pictures > 0 {
            lines.push(fill(self.pictures, &[&notes.with_pictures]));
        }
        if let Some(warning) = &notes.warning {
            lines.push(one_line(warning, MESSAGE_CHARS_MAX));
        }
        lines
    }
}

//! Formats a run's durations and speed-up for `compare`.

use roundhouse_text::number::ratio;

use crate::sentences::{Template, Texts, fill};

/// Formats a duration and its speed-up, such as `⏱️  生成耗时: 900 秒 (~15 分钟) ⚡ 4x 加速`. The speed-up is omitted without
/// a baseline, if either duration is 0, or if the durations are about equal.
pub fn speedup_line(
    texts: &Texts,
    label: Template<2>,
    seconds: f64,
    baseline_seconds: Option<f64>,
) -> String {
    let shown_seconds = if seconds < 10.0 {
        one_decimal(seconds)
    } else {
        format!("{seconds:.0}")
    };
    let mut line = fill(label, &[&shown_seconds, &one_decimal(seconds / 60.0)]);

    if let Some(baseline) = baseline_seconds
        && baseline > 0.0
        && seconds > 0.0
    {
        let (template, factor) = if seconds > baseline {
            (texts.compare_slower, ratio(seconds, baseline))
        } else {
            (texts.compare_factor, ratio(baseline, seconds))
        };
        let factor = one_decimal(factor);
        if factor != "1" {
            line.push_str(&fill(template, &[&factor]));
        }
    }

    line
}

/// Formats `number` with one decimal place, dropping a trailing `.0`.
fn one_decimal(number: f64) -> String {
    let text = format!("{number:.1}");
    text.trim_suffix(".0").to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sentences::{EN, ZH};

    #[test]
    fn speedup_lines_match_published_sample() {
        let lines = |generation, evaluation, baseline: Option<(f64, f64)>| {
            let total = baseline.map(|(g, e)| g + e);
            [
                speedup_line(&ZH, ZH.compare_generation, generation, baseline.map(|b| b.0)),
                speedup_line(&ZH, ZH.compare_evaluation, evaluation, baseline.map(|b| b.1)),
                speedup_line(&ZH, ZH.compare_total, generation + evaluation, total),
            ]
        };
        assert_eq!(
            lines(3600.0, 300.0, None),
            [
                "⏱️  生成耗时: 3600 秒 (~60 分钟)",
                "⏱️  评估耗时: 300 秒 (~5 分钟)",
                "⏱️  总耗时: 3900 秒 (~65 分钟)"
            ]
        );
        assert_eq!(
            lines(900.0, 150.0, Some((3600.0, 300.0))),
            [
                "⏱️  生成耗时: 900 秒 (~15 分钟) ⚡ 4x 加速",
                "⏱️  评估耗时: 150 秒 (~2.5 分钟) ⚡ 2x 加速",
                "⏱️  总耗时: 1050 秒 (~17.5 分钟) ⚡ 3.7x 加速"
            ]
        );
        assert_eq!(
            lines(450.0, 100.0, Some((3600.0, 300.0))),
            [
                "⏱️  生成耗时: 450 秒 (~7.5 分钟) ⚡ 8x 加速",
                "⏱️  评估耗时: 100 秒 (~1.7 分钟) ⚡ 3x 加速",
                "⏱️  总耗时: 550 秒 (~9.2 分钟) ⚡ 7.1x 加速"
            ]
        );
    }

    #[test]
    fn speedup_lines_are_localised() {
        assert_eq!(
            speedup_line(&EN, EN.compare_total, 1050.0, Some(3900.0)),
            "⏱️  Total time: 1050 s (~17.5 min) ⚡ 3.7x speed-up"
        );
    }

    #[test]
    fn slowdowns_and_short_times_are_formatted() {
        assert_eq!(
            speedup_line(&EN, EN.compare_total, 1050.0, Some(300.0)),
            "⏱️  Total time: 1050 s (~17.5 min) takes 3.5x as long as the first run"
        );
        assert_eq!(
            speedup_line(&ZH, ZH.compare_total, 0.42, Some(0.2)),
            "⏱️  总耗时: 0.4 秒 (~0 分钟) 耗时为基准的 2.1 倍"
        );
    }

    #[test]
    fn nearly_equal_times_have_no_factor() {
        for baseline in [29.0, 30.0, 31.0] {
            let line = speedup_line(&EN, EN.compare_total, 30.0, Some(baseline));
            assert_eq!(line, "⏱️  Total time: 30 s (~0.5 min)");
        }
    }

    #[test]
    fn zero_baseline_has_no_speedup_factor() {
        assert_eq!(
            speedup_line(&EN, EN.compare_evaluation, 30.0, Some(0.0)),
            "⏱️  Evaluation time: 30 s (~0.5 min)"
        );
    }

    #[test]
    fn speedup_is_omitted_for_zero_duration() {
        assert_eq!(
            speedup_line(&ZH, ZH.compare_evaluation, 0.0, Some(3.0)),
            "⏱️  评估耗时: 0 秒 (~0 分钟)"
        );
    }
}

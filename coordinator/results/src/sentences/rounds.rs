//! The messages about the scores of rounds. Each line gives one message in Chinese and English.

use roundhouse_text::number::thousands;

use super::fill;
use crate::model::scores::{RoundEffect, RoundPoints, RoundStatistics};
use crate::statistics::score_range::PassRate;

words! {
    /// The messages about the scores of rounds, for one language. `{}` is a placeholder for a value.
    RoundTexts {
        heading "各轮得分（与上一轮配对比较）:" "Score after each round, paired with the round before:",
        score "  - 第 {} 轮: {}" "  - Round {}: {}",
        change ", 修复 {} 个, 改坏 {} 个 (p {})" ", fixed {}, broke {} (p {})",
        points "    平均得分: {}%" "    Points: {}%",
        points_change ", 提高 {} 个, 降低 {} 个 (p {})" ", higher in {}, lower in {} (p {})",
        tokens ", {} 个 Token" ", {} tokens",
        unjudged ", {} 个样本没有判定结果" ", {} without a verdict",
    }
}

impl RoundTexts {
    /// Returns the section of the console and of REPORT.txt for a run with `total` samples.
    pub fn lines(&self, rounds: Option<&RoundStatistics>, total: usize) -> Vec<String> {
        let Some(rounds) = rounds.filter(|rounds| !rounds.by_round.is_empty()) else {
            return Vec::new();
        };

        let mut lines = vec![String::new(), self.heading.to_owned()];
        for round in &rounds.by_round {
            lines.push(self.line(round, total));
            lines.extend(round.points.map(|points| self.points_line(points)));
        }
        lines
    }

    fn line(&self, round: &RoundEffect, total: usize) -> String {
        let share = PassRate::new(round.passed, round.unjudged, total);
        let mut line = fill(self.score, &[&round.round, &share.text(2)]);

        if let Some(p_value) = round.p_value {
            line += &fill(
                self.change,
                &[&round.fixed, &round.broken, &with_relation(p_value)],
            );
        }
        if let Some(tokens) = round.tokens {
            line += &fill(self.tokens, &[&thousands(tokens)]);
        }
        if let Some(usd) = round.cost_usd {
            line += &format!(", ${usd:.4}");
        }
        if round.unjudged > 0 {
            line += &fill(self.unjudged, &[&round.unjudged]);
        }

        line
    }

    fn points_line(&self, points: RoundPoints) -> String {
        let mut line = fill(self.points, &[&format!("{:.2}", points.rate)]);
        if let Some(p_value) = points.p_value {
            line += &fill(
                self.points_change,
                &[&points.higher, &points.lower, &with_relation(p_value)],
            );
        }
        line
    }
}

fn with_relation(p_value: f64) -> String {
    let relation = if p_value < 1e-4 { '<' } else { '=' };
    format!("{relation} {:.4}", p_value.max(1e-4))
}

//! Formats the comparison of two runs as text, Markdown or CSV.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_core::run::ReportLanguage;
use roundhouse_proto::amounts::usd;
use roundhouse_text::csv::row;
use roundhouse_text::line::one_line;

use super::retry::small_usd;
use super::score_table::formats::markdown as escape_markdown;
use super::sentences::{PairTexts, Texts, fill};
use crate::analysis::points::PointsComparison;
use crate::analysis::run_pair::{RunPair, problem_id};
use crate::model::run_data::KeyedRun;
use crate::statistics::detectable::DetectableDifference;

/// The maximum length, in characters, of an id or a path.
const NAME_CHARS_MAX: usize = 200;
/// More samples count as a help if they could lower the detectable difference below this share of it.
const HELPFUL: f64 = 0.8;

impl RunPair {
    /// Formats the comparison for a terminal.
    pub fn text(&self, lang: ReportLanguage) -> String {
        self.written(lang, str::to_owned, |rows| {
            let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max();
            let [first, second, third] = [0, 1, 2].map(|column| width(column).unwrap_or(0));
            let line = |[a, b, c]: &[String; 3]| format!("{a:>first$}  {b:>second$}  {c:>third$}\n");
            rows.iter().map(line).collect()
        })
    }

    /// Formats the comparison as Markdown.
    pub fn markdown(&self, lang: ReportLanguage) -> String {
        self.written(lang, escape_markdown, |rows| {
            let line = |row: &[String; 3]| format!("| {} |\n", row.join(" | "));
            let body: String = rows[1..].iter().map(line).collect();
            format!("\n{}|---|---|---|\n{body}\n", line(&rows[0]))
        })
    }

    fn written(
        &self,
        lang: ReportLanguage,
        escape: fn(&str) -> String,
        table: impl Fn(&[[String; 3]; 3]) -> String,
    ) -> String {
        let (texts, has_samples) = (Texts::of(lang), self.has_samples.contains(&true));
        let words = &texts.pair;
        let mut page = format!("A: {}\nB: {}\n", self.a, self.b);
        let mut line = |text: String| page += &(text + "\n");
        for (run, subject) in ["A", "B"].iter().zip(&self.measured) {
            if let Some(heading) = subject.heading() {
                line(format!(
                    "{run} = {}",
                    escape(&one_line(&heading, 2 * NAME_CHARS_MAX))
                ));
            }
        }
        for (run, window) in ["A", "B"].iter().zip(&self.windows) {
            if let Some(window) = window {
                line(format!("{run}: {}", Texts::of(lang).window(window)));
            }
        }
        for (heading, names) in [
            (words.differing, &self.differing),
            (words.unrecorded, &self.unknown),
        ] {
            if !names.is_empty() {
                line(format!("{heading}: {}", names.join(", ")));
            }
        }
        let Some(paired) = &self.paired else {
            line(format!("{}\n", words.nothing_in_common));
            return page;
        };
        let (passed, failed) = (words.passed, words.failed);
        let row =
            |result, left: usize, right: usize| [format!("A {result}"), left.to_string(), right.to_string()];
        let rows = [
            [String::new(), format!("B {passed}"), format!("B {failed}")],
            row(passed, paired.both, paired.only_a.len()),
            row(failed, paired.only_b.len(), paired.neither),
        ];
        line(table(&rows).trim_end_matches('\n').to_owned());
        if has_samples {
            line(texts.retry.any_sample.to_owned());
        }
        if paired.left_out > 0 {
            line(format!("{}: {}", words.left_out, paired.left_out));
        }
        line(format!(
            "{}: {:+.2} ({:+.2} … {:+.2})",
            words.difference, paired.difference, paired.low, paired.high
        ));
        if let Some(p) = paired.p_value {
            line(format!("McNemar p = {p:.5}"));
        }
        if let Some(points) = &self.points {
            line(points.text(lang));
        }
        if let Some(detectable) = &self.detectable {
            line(detectable.text(words));
        }
        for (run, ids) in [("A", &paired.only_a), ("B", &paired.only_b)] {
            if !ids.is_empty() {
                let ids: Vec<String> = ids.iter().map(|id| one_line(id, NAME_CHARS_MAX)).collect();
                line(format!("{} {run}: {}", words.only, ids.join(", ")));
            }
        }
        if let [Some(a), Some(b)] = self.tokens {
            line(format!("{}: A {a}, B {b}", words.tokens));
        }
        if let [Some(a), Some(b)] = self.cost_usd {
            line(format!("{}: A {}, B {}", words.cost, usd(a), usd(b)));
        }
        if let [Some(a), Some(b)] = self.sample_cost.map(|cost| cost.tokens) {
            line(format!("{}: A {a:.0}, B {b:.0}", texts.pages.sample_tokens));
        }
        if let [Some(a), Some(b)] = self.sample_cost.map(|cost| cost.cost_usd.map(small_usd)) {
            line(format!("{}: A {a}, B {b}", texts.pages.sample_cost));
        }
        for (n, sentence) in self.conclusion(lang, &[]).iter().enumerate() {
            line(format!(
                "{}{}",
                if n == 0 { "\n" } else { "  " },
                escape(sentence)
            ));
        }
        line(String::new());
        page
    }
}

/// Formats a CSV table with one row per problem and one column per run. Each cell is the fraction of samples that
/// passed, or empty if there is no verdict. The model and the benchmark of each run follow.
pub fn csv(runs: &[KeyedRun<'_>]) -> String {
    let id = problem_id(&runs.iter().map(|(_, run)| *run).collect::<Vec<_>>());
    let solved: Vec<_> = runs.iter().map(|(_, run)| run.solved(id)).collect();
    let problems: BTreeSet<&String> = solved.iter().flat_map(BTreeMap::keys).collect();
    let head = std::iter::once("problem").chain(runs.iter().map(|(name, _)| *name));
    let labels = (1..=runs.len()).flat_map(|n| [format!("model_{n}"), format!("benchmark_{n}")]);
    let labels: Vec<String> = labels.collect();
    let subjects = runs.iter().map(|(_, run)| run.subject());
    let names: Vec<String> = subjects
        .flat_map(|subject| [subject.model, subject.benchmark])
        .map(|name| one_line(&name, NAME_CHARS_MAX))
        .collect();
    let mut table = row(head.chain(labels.iter().map(String::as_str)));
    for problem in problems {
        let shares = solved.iter().map(|run| match run.get(problem) {
            Some(solved) if solved.judged > 0 => {
                (f64::from(solved.passed) / f64::from(solved.judged)).to_string()
            }
            Some(_) | None => String::new(),
        });
        let shares: Vec<String> = shares.chain(names.iter().cloned()).collect();
        table.push_str(&row(
            std::iter::once(problem.as_str()).chain(shares.iter().map(String::as_str))
        ));
    }
    table
}

impl PointsComparison {
    pub(crate) fn text(&self, lang: ReportLanguage) -> String {
        let [a, b] = [self.a, self.b].map(|it| format!("{it:.2}"));
        let [difference, low, high] = [self.difference, self.low, self.high].map(|it| format!("{it:+.2}"));
        fill(
            Texts::of(lang).packages.points_difference,
            &[&a, &b, &difference, &low, &high],
        )
    }
}

impl DetectableDifference {
    /// Says how large the difference is, and what would lower it.
    pub(crate) fn text(&self, words: &PairTexts) -> String {
        let Some(points) = self.points else {
            return words.undetectable.to_owned();
        };
        let advice = match self.points_with_more_samples {
            Some(lower) if lower < HELPFUL * points => fill(words.needs_samples, &[&format!("{lower:.1}")]),
            Some(_) => words.needs_problems.to_owned(),
            None => words.needs_either.to_owned(),
        };
        format!("{} {advice}", fill(words.detectable, &[&format!("{points:.1}")]))
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use serde_json::{Value, json};

    use super::*;
    use crate::model::run_data::RunData;

    fn parsed(provenance: &Value, results: &[Value]) -> RunData {
        let summary = json!({"passed": 0, "total": 0, "model": "m_1", "provenance": provenance, "token_usage": {"total": 7}});
        RunData::parse(
            json!({"summary": summary, "results": results})
                .to_string()
                .as_bytes(),
            b"",
        )
        .unwrap()
    }

    fn compared(method: &str, passed: &[(&str, Option<bool>)]) -> RunData {
        let result = |(id, passed): &(&str, Option<bool>)| {
            let outcome = passed.map_or("error", |passed| if passed { "passed" } else { "failed" });
            json!({"instance_id": id, "source_id": id, "tokens_used": 1, "passed": *passed == Some(true), "outcome": outcome})
        };
        parsed(
            &json!({"method": method}),
            &Vec::from_iter(passed.iter().map(result)),
        )
    }

    fn differing(a: &RunData, b: &RunData) -> Vec<String> {
        RunPair::of(("a", a), ("b", b)).unwrap().differing
    }

    #[test]
    fn comparison_shows_p_value_and_differing_settings() {
        let flips: Vec<(String, bool)> = (0..10).map(|n| (format!("p{n}"), n < 5)).collect();
        let run = |method, change: fn(usize, bool) -> bool| {
            let passed: Vec<(&str, Option<bool>)> = flips
                .iter()
                .enumerate()
                .map(|(n, (id, passed))| (id.as_str(), Some(change(n, *passed))))
                .collect();
            compared(method, &passed)
        };
        let (a, b) = (
            run("direct", |_, passed| passed),
            run("self-repair", |n, _| n == 9),
        );
        let text = RunPair::of(("x", &a), ("y", &b))
            .unwrap()
            .text(ReportLanguage::En);
        assert_eq!(
            text,
            "A: x\nB: y\nA = m_1\nB = m_1\nSettings that differ: method\n\
             Unknown, because an older release did not record them: statements, test cases, harness\n          B passed  B failed\nA passed         0         5\n\
             A failed         1         4\n\
             Pass@1 of B minus A, in points (95 % confidence interval): -40.00 (-80.00 … +0.00)\n\
             McNemar p = 0.21875\n\
             The difference is not significant. These runs had a chance of at least 80 % to detect one of about 75.3 points. \
             More samples would hardly help; only more problems would show a smaller one.\n\
             Passed only in A: p0, p1, p2, p3, p4\nPassed only in B: p9\nTokens: A 7, B 7\nTokens of one sample: A 1, B 1\n\n"
        );
        let markdown = RunPair::of(("x", &a), ("y", &b))
            .unwrap()
            .markdown(ReportLanguage::En);
        assert!(markdown.contains("A = m\\_1\n"), "{markdown}");
        assert!(
            markdown.contains("\n|  | B passed | B failed |\n|---|---|---|\n| A passed | 0 | 5 |\n"),
            "{markdown}"
        );
    }

    #[test]
    fn missing_settings_are_treated_as_defaults() {
        let run = |provenance| parsed(&provenance, &[json!({"instance_id": "p", "passed": true})]);
        let older = run(json!({}));
        assert_eq!(differing(&older, &run(json!({"api": "completions"}))), ["--api"]);
        assert_eq!(differing(&older, &run(json!({"api": "chat"}))), [""; 0]);
        assert_eq!(
            differing(&older, &run(json!({"language": "cpp"}))),
            ["--language"]
        );
        assert_eq!(
            differing(&older, &run(json!({"repeat_rules": "fixed_limit"}))),
            ["--max-tokens"]
        );
        assert_eq!(
            differing(&run(Value::Null), &run(json!({"language": "cpp"}))),
            [""; 0]
        );
        let plain = run(json!({"completion": {"stop": []}}));
        let other =
            run(json!({"model_options": "{\"seed\":1}", "completion": {"stop": [], "trim_prompt": true}}));
        assert_eq!(
            differing(&plain, &other),
            ["--reasoning-effort, --seed or --model-option", "--trim-prompt"]
        );
    }

    #[test]
    fn comparison_detects_difference_in_test_separation() {
        let run = |joined: [Option<bool>; 2]| {
            let result = |n: usize| json!({"instance_id": n.to_string(), "passed": true, "entry_point": "f", "joined": joined[n]});
            parsed(&json!({}), &[0, 1].map(result))
        };
        let differing = |a, b| differing(&run(a), &run(b));
        let (joined, separate) = (Some(true), Some(false));
        // Older releases did not write `joined`.
        assert_eq!(differing([None; 2], [separate; 2]), ["separation of tests"]);
        assert_eq!(differing([separate; 2], [joined; 2]), ["separation of tests"]);
        assert_eq!(
            differing([separate, joined], [joined, separate]),
            ["separation of tests"]
        );
        assert_eq!(differing([None; 2], [joined; 2]), [""; 0]);
    }

    #[test]
    fn only_samples_of_one_problem_share_a_name() {
        let ids = ["Task/0", "Task/1", "Task/1/sample_1"];
        let run = parsed(
            &Value::Null,
            &ids.map(|id| json!({"instance_id": id, "passed": id == "Task/1"})),
        );
        assert_eq!(
            csv(&[("r", &run)]),
            "problem,r,model_1,benchmark_1\r\nTask/0,0,m_1,\r\nTask/1,0.5,m_1,\r\n"
        );
    }

    #[test]
    fn csv_cells_are_escaped_for_spreadsheets() {
        let run = compared(
            "direct",
            &[("=1+1", Some(true)), ("a,\"b\"", None), ("c", Some(false))],
        );
        assert_eq!(
            csv(&[("r", &run)]),
            "problem,r,model_1,benchmark_1\r\n'=1+1,1,m_1,\r\n\"a,\"\"b\"\"\",,m_1,\r\nc,0,m_1,\r\n"
        );
    }
}

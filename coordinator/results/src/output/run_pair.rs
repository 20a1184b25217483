//! Formats the comparison of two runs as text, Markdown or CSV.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_core::run::ReportLanguage;
use roundhouse_proto::amounts::usd;
use roundhouse_text::csv::row;
use roundhouse_text::line::one_line;

use super::retry::small_usd;
use super::score_table::formats::markdown as escape_markdown;
use crate::analysis::points::PointsComparison;
use crate::analysis::run_pair::{RunPair, problem_id};
use crate::analysis::shared_samples::SampleOrigins;
use crate::model::caveat::Caveat;
use crate::model::run_data::{KeyedRun, RunData};
use crate::sentences::{PairTexts, Texts, fill};
use crate::statistics::detectable::DetectableDifference;
use crate::statistics::paired::PairedComparison;

/// The maximum length, in characters, of an id or a path.
const NAME_CHARS_MAX: usize = 200;
/// More samples count as a help if they could lower the detectable difference below this share of it.
const HELPFUL: f64 = 0.8;

impl RunPair {
    /// Formats the comparison for a terminal.
    pub fn text(&self, lang: ReportLanguage) -> String {
        self.written(lang, str::to_owned, |rows| {
            let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max();
            let first = width(0).unwrap_or(0);
            let second = width(1).unwrap_or(0);
            let third = width(2).unwrap_or(0);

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

    /// Formats the conclusion as Markdown. `all` has the comparisons with the same baseline.
    pub fn conclusion_markdown(&self, lang: ReportLanguage, all: &[Self]) -> String {
        let lines: Vec<String> = self
            .conclusion(lang, all)
            .iter()
            .map(|line| escape_markdown(line))
            .collect();
        lines.join("\n- ")
    }

    pub(super) fn caveat_lines(&self, lang: ReportLanguage) -> Vec<String> {
        self.caveats
            .iter()
            .map(|caveat| caveat.text.capitalised(lang))
            .collect()
    }

    fn written(
        &self,
        lang: ReportLanguage,
        escape: fn(&str) -> String,
        table: impl Fn(&[[String; 3]; 3]) -> String,
    ) -> String {
        let texts = Texts::for_language(lang);
        let mut lines = self.introduction(texts, escape);
        lines.extend(self.caveat_lines(lang).iter().map(|line| escape(line)));

        if let Some(paired) = &self.paired {
            let counts = table(&contingency_table(paired, &texts.pair));
            lines.push(counts.trim_end_matches('\n').to_owned());
            lines.extend(self.difference_lines(paired, lang));
            lines.extend(self.cost_lines(texts));
        } else {
            lines.push(texts.pair.nothing_in_common.to_owned());
        }

        lines.join("\n") + "\n\n"
    }

    /// Returns the lines that name the runs, and the settings in which they differ.
    fn introduction(&self, texts: &Texts, escape: fn(&str) -> String) -> Vec<String> {
        let mut lines = vec![format!("A: {}", self.a), format!("B: {}", self.b)];

        for (run, subject) in ["A", "B"].iter().zip(&self.measured) {
            if let Some(heading) = subject.heading() {
                let heading = one_line(&heading, 2 * NAME_CHARS_MAX);
                lines.push(format!("{run} = {}", escape(&heading)));
            }
        }
        for (run, window) in ["A", "B"].iter().zip(&self.windows) {
            if let Some(window) = window {
                lines.push(format!("{run}: {}", texts.window(window)));
            }
        }

        if !self.differing.is_empty() {
            lines.push(format!("{}: {}", texts.pair.differing, self.differing.join(", ")));
        }
        for (heading, values) in &self.observed {
            let [a, b] = values
                .each_ref()
                .map(|value| escape(&one_line(value, NAME_CHARS_MAX)));
            lines.push(format!("  {heading}: A {a}; B {b}"));
        }
        if !self.unknown.is_empty() {
            lines.push(format!("{}: {}", texts.pair.unrecorded, self.unknown.join(", ")));
        }
        lines.extend(texts.copies.pair_line(self.shared_samples));
        lines
    }

    /// Returns the lines below the table: what it counts, the difference, and the problems that only one run solved.
    fn difference_lines(&self, paired: &PairedComparison, lang: ReportLanguage) -> Vec<String> {
        let texts = Texts::for_language(lang);
        let words = &texts.pair;

        let mut lines = Vec::new();
        if self.has_samples.contains(&true) {
            lines.push(texts.retry.any_sample.to_owned());
        }
        if paired.left_out > 0 {
            lines.push(format!("{}: {}", words.left_out, paired.left_out));
        }

        lines.push(format!(
            "{}: {:+.2} ({:+.2} … {:+.2})",
            words.difference, paired.difference, paired.low, paired.high
        ));
        if let Some(p) = paired.p_value {
            lines.push(format!("McNemar p = {p:.5}"));
        }
        if let Some(points) = &self.points {
            lines.push(points.text(lang));
        }
        if let Some(detectable) = &self.detectable {
            lines.push(detectable.text(words));
        }

        for (run, ids) in [("A", &paired.only_a), ("B", &paired.only_b)] {
            if !ids.is_empty() {
                let ids: Vec<String> = ids.iter().map(|id| one_line(id, NAME_CHARS_MAX)).collect();
                lines.push(format!("{} {run}: {}", words.only, ids.join(", ")));
            }
        }
        lines
    }

    /// Returns a line for each measure of cost that both runs have.
    fn cost_lines(&self, texts: &Texts) -> Vec<String> {
        let mut lines = Vec::new();
        if let [Some(a), Some(b)] = self.tokens {
            lines.push(format!("{}: A {a}, B {b}", texts.pair.tokens));
        }
        if let [Some(a), Some(b)] = self.cost_usd {
            lines.push(format!("{}: A {}, B {}", texts.pair.cost, usd(a), usd(b)));
        }

        if let [Some(a), Some(b)] = self.sample_cost.map(|cost| cost.tokens) {
            lines.push(format!("{}: A {a:.0}, B {b:.0}", texts.pages.sample_tokens));
        }
        if let [Some(a), Some(b)] = self.sample_cost.map(|cost| cost.cost_usd.map(small_usd)) {
            lines.push(format!("{}: A {a}, B {b}", texts.pages.sample_cost));
        }
        if self.prices_differ {
            lines.push(texts.pair.prices_differ.to_owned());
        }
        lines
    }
}

/// Counts the problems by the results of the two runs, with a heading for each row and column.
fn contingency_table(paired: &PairedComparison, words: &PairTexts) -> [[String; 3]; 3] {
    let PairTexts { passed, failed, .. } = words;
    let row =
        |result, left: usize, right: usize| [format!("A {result}"), left.to_string(), right.to_string()];

    [
        [String::new(), format!("B {passed}"), format!("B {failed}")],
        row(passed, paired.both, paired.only_a.len()),
        row(failed, paired.only_b.len(), paired.neither),
    ]
}

/// Formats a CSV table with one row per problem and one column per run. Each cell is the fraction of samples that
/// passed, or empty if there is no verdict. The model and the benchmark of each run follow, and the caveats of the
/// `pairs` that have any.
pub fn csv(runs: &[KeyedRun<'_>], pairs: &[RunPair]) -> String {
    let (keys, runs): (Vec<&str>, Vec<&RunData>) = runs.iter().copied().unzip();
    let id = problem_id(&runs);
    let solved: Vec<_> = runs.iter().map(|run| run.solved(id)).collect();
    let problems: BTreeSet<&String> = solved.iter().flat_map(BTreeMap::keys).collect();

    let mut headings = vec!["problem".to_owned()];
    headings.extend(keys.into_iter().map(str::to_owned));
    let mut subjects = Vec::new();
    for (number, run) in (1..).zip(&runs) {
        headings.push(format!("model_{number}"));
        headings.push(format!("benchmark_{number}"));

        let subject = run.subject();
        subjects.push(one_line(&subject.model, NAME_CHARS_MAX));
        subjects.push(one_line(&subject.benchmark, NAME_CHARS_MAX));
    }

    let origins: Vec<SampleOrigins> = runs.into_iter().map(SampleOrigins::from_run).collect();
    for (first, ours) in (1..).zip(&origins) {
        for (second, theirs) in (1..).zip(&origins).skip(first) {
            let shared = ours.shared_with(theirs);
            if shared > 0 {
                headings.push(format!("shared_samples_{first}_{second}"));
                subjects.push(shared.to_string());
            }
        }
    }

    for (number, pair) in (2..).zip(pairs).filter(|(_, pair)| !pair.caveats.is_empty()) {
        headings.push(format!("caveats_1_{number}"));
        subjects.push(Caveat::kinds(&pair.caveats).join(";"));
    }

    let mut table = row(headings.iter().map(String::as_str));
    for problem in problems {
        let shares = solved.iter().map(|run| match run.get(problem) {
            Some(solved) if solved.judged > 0 => {
                (f64::from(solved.passed) / f64::from(solved.judged)).to_string()
            }
            Some(_) | None => String::new(),
        });

        let mut cells = vec![problem.clone()];
        cells.extend(shares);
        cells.extend_from_slice(&subjects);
        table += &row(cells.iter().map(String::as_str));
    }
    table
}

impl PointsComparison {
    pub(crate) fn text(&self, lang: ReportLanguage) -> String {
        let a = format!("{:.2}", self.a);
        let b = format!("{:.2}", self.b);
        let difference = format!("{:+.2}", self.difference);
        let low = format!("{:+.2}", self.low);
        let high = format!("{:+.2}", self.high);

        let template = Texts::for_language(lang).packages.points_difference;
        fill(template, &[&a, &b, &difference, &low, &high])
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
        RunPair::compare(("a", a), ("b", b)).unwrap().differing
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
        let text = RunPair::compare(("x", &a), ("y", &b))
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
        let markdown = RunPair::compare(("x", &a), ("y", &b))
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
            csv(&[("r", &run)], &[]),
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
            csv(&[("r", &run)], &[]),
            "problem,r,model_1,benchmark_1\r\n'=1+1,1,m_1,\r\n\"a,\"\"b\"\"\",,m_1,\r\nc,0,m_1,\r\n"
        );
    }
}

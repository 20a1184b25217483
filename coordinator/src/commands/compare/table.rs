//! Formats the per-problem comparison of two runs as text, Markdown, JSON or CSV.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_core::run::ReportLanguage;
use roundhouse_proto::amounts::usd;
use roundhouse_proto::run::benchmark::DateWindow;
use serde::{Deserialize as _, Serialize};

use super::{ComparedRun, ComparedSample};
use roundhouse_results::pages::run_data;
use roundhouse_results::report::paired::{PairedComparison, SolveCounts};
use roundhouse_results::report::subject::RunSubject;
use roundhouse_results::report::summary::is_joined;
use roundhouse_results::run_dir::name::SAMPLE_PREFIX;
use roundhouse_results::score_table::escape_markdown;
use roundhouse_results::sentences::Texts;
use roundhouse_text::csv::row;
use roundhouse_text::line::one_line;

/// The settings that affect the score, each with its path in summary.json and its display name.
const SETTINGS: [(&str, &str); 21] = [
    ("/data_set/sha256", "data set"),
    ("/data_set/benchmark/window", "window"),
    ("/api", "--api"),
    ("/completion/stop", "stop sequences"),
    ("/completion/trim_prompt", "--trim-prompt"),
    ("/method", "method"),
    ("/external_method/id/sha256", "method's file"),
    ("/external_method/calls_max", "--method-calls"),
    ("/prompts", "prompts"),
    ("/sampling", "sampling"),
    ("/model_options", "--reasoning-effort, --seed or --model-option"),
    ("/repeat_rules", "--max-tokens"),
    ("/max_rounds", "--max-rounds"),
    ("/tester", "--tester"),
    ("/final_program", "--final"),
    ("/extraction", "--extraction"),
    ("/patch", "--no-patch"),
    ("/comparator", "--comparator"),
    ("/tests", "--tests"),
    ("/limits", "limits"),
    ("/interpreters", "Python"),
];
/// The maximum length, in characters, of an id or a path.
const NAME_CHARS_MAX: usize = 200;

/// The comparison of two runs.
#[derive(Debug, Serialize)]
pub(super) struct RunPair {
    /// The run directories or files, as the user specified them.
    a: String,
    b: String,
    /// Each run's range of contest dates, if its problems have dates.
    #[serde(skip_serializing_if = "are_unknown")]
    windows: [Option<DateWindow>; 2],
    /// The names of the settings that differ.
    differing: Vec<&'static str>,
    /// The per-problem comparison, or `None` if the runs have no judged problem in common.
    paired: Option<PairedComparison>,
    /// Each run's total tokens and its cost in dollars, if known.
    tokens: [Option<u64>; 2],
    cost_usd: [Option<f64>; 2],
    /// Each run's model, method and benchmark.
    measured: [RunSubject; 2],
}

fn are_unknown(windows: &[Option<DateWindow>; 2]) -> bool {
    windows.iter().all(Option::is_none)
}

impl RunPair {
    pub(super) fn of((a, run_a): (&str, &ComparedRun), (b, run_b): (&str, &ComparedRun)) -> Self {
        let runs = [run_a, run_b];
        let ids = ProblemMatcher::of(&runs);
        let setting = |run: &ComparedRun, path: &str| {
            let provenance = &run.summary.provenance;
            // summary.json omits these settings when they have their default value. Older releases do not record the
            // API, because they support only `chat`.
            let default = match path {
                "/api" if provenance["measured"] == true => Some("chat".into()),
                "/model_options" if provenance["measured"] == true => Some("".into()),
                "/extraction" if provenance["measured"] == true => Some("usual".into()),
                "/completion/trim_prompt" if provenance["completion"].is_object() => Some(false.into()),
                _ => None,
            };
            provenance.pointer(path).cloned().or(default)
        };
        let differs = |path: &str| match (setting(run_a, path), setting(run_b, path)) {
            (Some(a), Some(b)) => a != b,
            (_, _) => false,
        };
        let differing = SETTINGS.iter().filter(|(path, _)| differs(path));
        let separation = ids
            .differ_in_separation(run_a, run_b)
            .then_some("separation of tests");
        Self {
            a: a.to_owned(),
            b: b.to_owned(),
            windows: runs.map(|run| {
                DateWindow::deserialize(&run.summary.provenance["data_set"]["benchmark"]["window"]).ok()
            }),
            differing: differing.map(|(_, name)| *name).chain(separation).collect(),
            paired: PairedComparison::of(&ids.solved(run_a), &ids.solved(run_b)),
            tokens: runs.map(|run| run.summary.token_usage["total"].as_u64()),
            cost_usd: runs.map(|run| run.summary.cost["exact_usd"].as_f64()),
            measured: runs.map(|run| run.summary.subject()),
        }
    }

    /// Formats the comparison for a terminal.
    pub(super) fn text(&self, lang: ReportLanguage) -> String {
        self.written(lang, str::to_owned, |rows| {
            let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max();
            let [first, second, third] = [0, 1, 2].map(|column| width(column).unwrap_or(0));
            let line = |[a, b, c]: &[String; 3]| format!("{a:>first$}  {b:>second$}  {c:>third$}\n");
            rows.iter().map(line).collect()
        })
    }

    /// Formats the comparison as Markdown.
    pub(super) fn markdown(&self, lang: ReportLanguage) -> String {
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
        let words = &Texts::of(lang).pair;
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
        if !self.differing.is_empty() {
            line(format!("{}: {}", words.differing, self.differing.join(", ")));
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
        line(String::new());
        page
    }
}

/// Chooses how to match problems across runs. The data set's ids are used if every run has them.
struct ProblemMatcher {
    are_of_source: bool,
}

impl ProblemMatcher {
    fn of(runs: &[&ComparedRun]) -> Self {
        let mut results = runs.iter().flat_map(|run| &run.results);
        Self {
            are_of_source: results.all(|result| result.source_id.is_some()),
        }
    }

    fn id<'r>(&self, result: &'r ComparedSample) -> &'r str {
        match &result.source_id {
            Some(id) if self.are_of_source => id,
            _ => result
                .instance_id
                .split(&format!("/{SAMPLE_PREFIX}"))
                .next()
                .unwrap_or_default(),
        }
    }

    /// Whether some problem's tests ran in the program's process in only one of the two runs. Files written by other
    /// tools have no provenance, so they never count as different.
    fn differ_in_separation(&self, a: &ComparedRun, b: &ComparedRun) -> bool {
        let joined = |result: &ComparedSample| is_joined(result.joined, result.entry_point.as_deref());
        let of_a: BTreeMap<&str, bool> = a
            .results
            .iter()
            .map(|result| (self.id(result), joined(result)))
            .collect();
        let differs = |result| {
            of_a.get(self.id(result))
                .is_some_and(|in_a| *in_a != joined(result))
        };
        [a, b].iter().all(|run| run.summary.provenance.is_object()) && b.results.iter().any(differs)
    }

    fn solved(&self, run: &ComparedRun) -> BTreeMap<String, SolveCounts> {
        let mut solved = BTreeMap::<String, SolveCounts>::new();
        for result in &run.results {
            let of_problem = solved.entry(self.id(result).to_owned()).or_default();
            if !matches!(
                result.outcome,
                Some(run_data::SampleOutcome::Error | run_data::SampleOutcome::Open)
            ) {
                of_problem.judged += 1;
                of_problem.passed += u32::from(result.passed);
            }
        }
        solved
    }
}

/// Formats a CSV table with one row per problem and one column per run. Each cell is the fraction of samples that
/// passed, or empty if there is no verdict. The model and the benchmark of each run follow.
pub(super) fn csv(runs: &[(String, &ComparedRun)]) -> String {
    let ids = ProblemMatcher::of(&runs.iter().map(|(_, run)| *run).collect::<Vec<_>>());
    let solved: Vec<_> = runs.iter().map(|(_, run)| ids.solved(run)).collect();
    let problems: BTreeSet<&String> = solved.iter().flat_map(BTreeMap::keys).collect();
    let head = std::iter::once("problem").chain(runs.iter().map(|(name, _)| name.as_str()));
    let labels = (1..=runs.len()).flat_map(|n| [format!("model_{n}"), format!("benchmark_{n}")]);
    let labels: Vec<String> = labels.collect();
    let subjects = runs.iter().map(|(_, run)| run.summary.subject());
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

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use serde_json::{Value, json};

    use super::*;

    fn compared(method: &str, passed: &[(&str, Option<bool>)]) -> ComparedRun {
        let result = |(id, passed): &(&str, Option<bool>)| {
            let outcome = if passed.is_some() { "failed" } else { "error" };
            json!({"instance_id": id, "source_id": id, "passed": *passed == Some(true), "outcome": outcome})
        };
        let results: Vec<Value> = passed.iter().map(result).collect();
        let time = json!({"total": 1.0, "generation": 1.0, "evaluation": 0.0});
        let summary = json!({"passed": 0, "total": 0, "time_cost": time, "model": "m_1", "provenance": {"method": method},
            "token_usage": {"total": 7}});
        serde_json::from_value(json!({"summary": summary, "results": results})).unwrap()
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
        let text = RunPair::of(("x", &a), ("y", &b)).text(ReportLanguage::En);
        assert_eq!(
            text,
            "A: x\nB: y\nA = m_1\nB = m_1\nSettings that differ: method\n          B passed  B failed\nA passed         0         5\n\
             A failed         1         4\n\
             Pass@1 of B minus A, in points (95 % confidence interval): -40.00 (-80.00 … +0.00)\n\
             McNemar p = 0.21875\nPassed only in A: p0, p1, p2, p3, p4\nPassed only in B: p9\nTokens: A 7, B 7\n\n"
        );
        let markdown = RunPair::of(("x", &a), ("y", &b)).markdown(ReportLanguage::En);
        assert!(markdown.contains("A = m\\_1\n"), "{markdown}");
        assert!(
            markdown.contains("\n|  | B passed | B failed |\n|---|---|---|\n| A passed | 0 | 5 |\n"),
            "{markdown}"
        );
    }

    #[test]
    fn missing_settings_are_treated_as_defaults() {
        let run = |provenance| {
            let mut run = compared("direct", &[("p", Some(true))]);
            run.summary.provenance = provenance;
            run
        };
        let older = run(json!({"measured": true}));
        let differing = |api: &str| RunPair::of(("a", &older), ("b", &run(json!({"api": api})))).differing;
        assert_eq!(differing("completions"), ["--api"]);
        assert_eq!(differing("chat"), [""; 0]);
        let plain = run(json!({"measured": true, "completion": {}}));
        let other = run(json!({"model_options": "{\"seed\":1}", "completion": {"trim_prompt": true}}));
        assert_eq!(
            RunPair::of(("a", &plain), ("b", &other)).differing,
            ["--trim-prompt", "--reasoning-effort, --seed or --model-option"]
        );
    }

    #[test]
    fn comparison_detects_difference_in_test_separation() {
        let run = |joined| {
            let mut run = compared("direct", &[("p", Some(true))]);
            (run.results[0].entry_point, run.results[0].joined) = (Some("f".to_owned()), joined);
            run
        };
        let differing = |a, b| RunPair::of(("a", &run(a)), ("b", &run(b))).differing;
        // Older releases did not write `joined`.
        assert_eq!(differing(None, Some(false)), ["separation of tests"]);
        assert_eq!(differing(Some(false), Some(true)), ["separation of tests"]);
        assert_eq!(differing(None, Some(true)), [""; 0]);
    }

    #[test]
    fn csv_cells_are_escaped_for_spreadsheets() {
        let run = compared(
            "direct",
            &[("=1+1", Some(true)), ("a,\"b\"", None), ("c", Some(false))],
        );
        assert_eq!(
            csv(&[("r".to_owned(), &run)]),
            "problem,r,model_1,benchmark_1\r\n'=1+1,1,m_1,\r\n\"a,\"\"b\"\"\",,m_1,\r\nc,0,m_1,\r\n"
        );
    }
}

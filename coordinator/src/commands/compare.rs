//! `coordinator compare BASELINE RUN...`: reports the speedup, which problems only one of the runs solved, and whether
//! the difference in scores is statistically significant. With `--table`, it prints the scores of many runs.

mod scores;
mod table;

use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use clap::{Args, ValueEnum};
use roundhouse_core::run::ReportLanguage;
use serde::Deserialize;
use serde_json::Value;

pub use self::scores::print_table;
use self::table::RunPair;
use crate::client::table::{print, print_json};
use crate::console::exit_code::usage;
use crate::console::messages::{note, warning};
use roundhouse_results::pages::run_data::{self, RunData, SampleTableRow};
use roundhouse_results::report::figures::ScoreRange;
use roundhouse_results::report::speedup::speedup_line;
use roundhouse_results::report::subject::RunSubject;
use roundhouse_results::report::summary::SUMMARY_FILE;
use roundhouse_results::sentences::Texts;

/// Arguments of `coordinator compare`.
#[derive(Debug, Args)]
pub struct CompareArgs {
    /// Run directories or summary.json files; the first is the baseline
    #[arg(value_name = "RUN", required = true)]
    runs: Vec<PathBuf>,
    /// Print one table of all runs below the given directories: models by benchmarks
    #[arg(long)]
    table: bool,
    /// Output language [default: the language of the baseline's report]
    #[arg(long, value_name = "zh|en", env = "ROUNDHOUSE_LANG")]
    lang: Option<ReportLanguage>,
    /// Output format; `latex` needs `--table`; `csv` has a row per problem, or per run with `--table`
    #[arg(long, value_name = "FORMAT", default_value = "text")]
    format: ComparisonFormat,
}

/// Output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum ComparisonFormat {
    Text,
    Md,
    Latex,
    Csv,
    Json,
}

#[derive(Debug, Deserialize)]
struct ComparedRun {
    summary: ComparedSummary,
    #[serde(default)]
    results: Vec<ComparedSample>,
}

/// The result of one sample. Files written by other programs have neither ids nor outcomes.
#[derive(Debug, Deserialize)]
struct ComparedSample {
    instance_id: String,
    source_id: Option<String>,
    passed: bool,
    outcome: Option<run_data::SampleOutcome>,
    entry_point: Option<String>,
    joined: Option<bool>,
}

#[derive(Debug, Deserialize)]
struct ComparedSummary {
    passed: usize,
    total: usize,
    #[serde(default)]
    errors: usize,
    #[serde(default)]
    open: usize,
    time_cost: TimeCost,
    /// The report language. Older files lack this field.
    #[serde(default)]
    lang: ReportLanguage,
    busy_s: Option<BusySeconds>,
    #[serde(default)]
    model: String,
    #[serde(default)]
    provenance: Value,
    #[serde(default)]
    token_usage: Value,
    #[serde(default)]
    cost: Value,
}

#[derive(Debug, Deserialize)]
struct TimeCost {
    total: f64,
    generation: f64,
    evaluation: f64,
}

#[derive(Debug, Deserialize)]
struct BusySeconds {
    evaluation: f64,
}

impl ComparedSummary {
    fn subject(&self) -> RunSubject {
        RunSubject::of_model(&self.model, &self.provenance)
    }

    /// Whether evaluation ran as a separate stage. This is always true for files written by other programs.
    fn is_staged(&self) -> bool {
        self.provenance["staged"].as_bool().unwrap_or(true)
    }

    /// Returns the duration of the evaluation stage, in seconds. If `staged` is false, returns the time that evaluation
    /// slots were busy instead.
    fn evaluation(&self, staged: bool) -> f64 {
        match &self.busy_s {
            Some(busy) if !staged => busy.evaluation,
            _ => self.time_cost.evaluation,
        }
    }
}

/// Prints the comparison.
pub fn run(args: &CompareArgs) -> anyhow::Result<()> {
    if args.table {
        return scores::run(&args.runs, args.lang, args.format);
    }
    if let [only] = &*args.runs {
        return Err(usage(format!(
            "a comparison needs two runs\nhint: for all runs below a directory, use `coordinator compare --table {}`",
            shown(only)
        )));
    }
    let runs: anyhow::Result<Vec<ComparedRun>> = args.runs.iter().map(|path| read(path)).collect();
    let runs = runs?;
    let named: Vec<(String, &ComparedRun)> = args.runs.iter().map(|path| shown(path)).zip(&runs).collect();
    let Some(((name, first), others)) = named.split_first() else {
        bail!("no run given")
    };
    for (name, ComparedRun { summary, .. }) in &named {
        let without_verdict = summary.errors.saturating_add(summary.open);
        if let Some(ScoreRange { total, low, high, .. }) =
            ScoreRange::of(summary.passed, without_verdict, summary.total)
        {
            warning!(
                "`{name}` is unfinished: no verdict for {without_verdict} of {total} samples; its final score will lie \
                 between {low:.2}% and {high:.2}%"
            );
        }
    }
    let lang = args.lang.unwrap_or(first.summary.lang);
    // Skip the per-problem comparison for summaries that have no results.
    let has_results = |run: &ComparedRun| !run.results.is_empty();
    let comparable = others
        .iter()
        .filter(|(_, run)| has_results(first) && has_results(run));
    let pairs = comparable.map(|(other, run)| RunPair::of((name, first), (other, run)));
    let pairs: Vec<RunPair> = pairs.collect();
    match args.format {
        ComparisonFormat::Csv => return print(&table::csv(&named)),
        ComparisonFormat::Latex => return Err(usage("`--format latex` needs `--table`")),
        ComparisonFormat::Json => return print_json(&pairs),
        ComparisonFormat::Text => print(&pairs.iter().map(|pair| pair.text(lang)).collect::<String>())?,
        ComparisonFormat::Md => print(&pairs.iter().map(|pair| pair.markdown(lang)).collect::<String>())?,
    }
    let texts = Texts::of(lang);
    let baseline = &first.summary;
    let runs: Vec<&ComparedSummary> = runs.iter().map(|run| &run.summary).collect();
    let staged = runs.iter().all(|run| run.is_staged());
    if !staged {
        note!(
            "not every run had a separate evaluation stage (`--staged`), so {} is the time that evaluation \
             slots were busy",
            texts.evaluation_time_name
        );
    }
    let blocks = args.runs.iter().zip(&runs).enumerate().map(|(n, (path, run))| {
        let baseline = (n > 0).then_some(baseline);
        block(texts, path, run, baseline, staged)
    });
    print(&blocks.collect::<Vec<_>>().join("\n"))
}

/// Compares two named runs and returns what `--format json` would print. Returns `None` if either run has no results.
pub(super) fn pair(a: (&str, &RunData), b: (&str, &RunData)) -> anyhow::Result<Option<Value>> {
    let outcome = |row: &SampleTableRow| ComparedSample {
        instance_id: row.id.clone(),
        source_id: Some(row.source_id.clone()).filter(|id| !id.is_empty()),
        passed: row.result == run_data::SampleOutcome::Passed,
        outcome: Some(row.result),
        entry_point: None,
        joined: Some(row.is_joined),
    };
    let compared = |(name, run): (&str, &RunData)| {
        anyhow::Ok(ComparedRun {
            summary: ComparedSummary::deserialize(&run.summary)
                .with_context(|| format!("read `{name}` as a summary"))?,
            results: run.rows.iter().map(outcome).collect(),
        })
    };
    let (run_a, run_b) = (compared(a)?, compared(b)?);
    if run_a.results.is_empty() || run_b.results.is_empty() {
        return Ok(None);
    }
    let pair = RunPair::of((a.0, &run_a), (b.0, &run_b));
    Ok(Some(
        serde_json::to_value(pair).context("write the comparison as JSON")?,
    ))
}

/// Formats a path for display, escaping control characters.
fn shown(path: &Path) -> String {
    roundhouse_text::quote::plain(&path.display().to_string(), 200)
}

/// Formats the lines for one run. `baseline` is `None` when the run is itself the baseline.
fn block(
    texts: &Texts,
    path: &Path,
    run: &ComparedSummary,
    baseline: Option<&ComparedSummary>,
    staged: bool,
) -> String {
    let shown = shown(path);
    let line = |label, seconds: fn(&ComparedSummary, bool) -> f64| {
        let of_baseline = baseline.map(|baseline| seconds(baseline, staged));
        speedup_line(texts, label, seconds(run, staged), of_baseline)
    };
    format!(
        "{shown} ({}/{})\n{}\n{}\n{}\n",
        run.passed,
        run.total,
        line(texts.compare_generation, |run, _| run.time_cost.generation),
        line(texts.compare_evaluation, ComparedSummary::evaluation),
        line(texts.compare_total, |run, _| run.time_cost.total),
    )
}

fn read(path: &Path) -> anyhow::Result<ComparedRun> {
    let file = if path.is_dir() {
        path.join(SUMMARY_FILE)
    } else {
        path.to_owned()
    };
    let bytes = std::fs::read(&file).with_context(|| {
        format!(
            "read `{}`: expected a run directory with {SUMMARY_FILE}, or that file",
            file.display()
        )
    })?;
    serde_json::from_slice(&bytes).with_context(|| format!("read `{}` as a summary", file.display()))
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use super::*;

    fn summary(lang: Option<&str>, seconds: f64) -> ComparedSummary {
        let mut value = serde_json::json!({
            "passed": 1, "total": 2,
            "time_cost": {"total": seconds * 3.0, "generation": seconds * 2.0, "evaluation": seconds},
            "busy_s": {"evaluation": 90.0},
            "provenance": {"staged": true},
        });
        if let Some(lang) = lang {
            value["lang"] = lang.into();
        }
        serde_json::from_value(value).unwrap()
    }

    #[test]
    fn run_summary_is_localised_and_omits_baseline_speedup() {
        let (slow, fast) = (summary(None, 120.0), summary(Some("en"), 60.0));
        assert_eq!((slow.lang, fast.lang), (ReportLanguage::Zh, ReportLanguage::En));
        assert_eq!(
            block(Texts::of(fast.lang), Path::new("a\x1b"), &fast, Some(&slow), true),
            "a\\u{1b} (1/2)\n\
             ⏱️  Generation time: 120 s (~2 min) ⚡ 2x speed-up\n\
             ⏱️  Evaluation time: 60 s (~1 min) ⚡ 2x speed-up\n\
             ⏱️  Total time: 180 s (~3 min) ⚡ 2x speed-up\n"
        );
        assert_eq!(
            block(Texts::of(slow.lang), Path::new("b"), &slow, None, false),
            "b (1/2)\n\
             ⏱️  生成耗时: 240 秒 (~4 分钟)\n\
             ⏱️  评估耗时: 90 秒 (~1.5 分钟)\n\
             ⏱️  总耗时: 360 秒 (~6 分钟)\n"
        );
    }
}

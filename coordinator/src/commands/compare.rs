//! `coordinator compare BASELINE RUN...`: reports the speedup, which problems only one of the runs solved, and whether
//! the difference in scores is statistically significant. With `--table`, it prints the scores of many runs.

mod scores;

use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use clap::{Args, ValueEnum};
use roundhouse_core::run::ReportLanguage;
use roundhouse_proto::diagnostic::{Diagnose as _, Diagnostic};
use roundhouse_proto::shell::{shell_path, shell_word};
use roundhouse_storage::data_dir::STATE_DIR;

use crate::console::exit_code::{WithHint as _, usage};
use crate::console::messages::{note, warning};
use crate::console::table::{print, print_json};
use crate::flags::labels::LabelArgs;
use crate::run_search::one_run;
use crate::saved::comparison::{labels, shown, write_figure};
use crate::saved::runs::library::RunLibrary;
use crate::saved::runs::stages;
use crate::saved::runs::with_comparison_files;
use roundhouse_results::analysis::experiment::Experiment;
use roundhouse_results::analysis::run_pair::RunPair;
use roundhouse_results::analysis::same_work::is_same_work;
use roundhouse_results::analysis::score_table::{CellMeasure, ScoreTable};
use roundhouse_results::files::ledger::LEDGER_FILE;
use roundhouse_results::files::summary::SUMMARY_FILE;
use roundhouse_results::model::run_data::RunData;
use roundhouse_results::model::summary::SummaryDocument;
use roundhouse_results::model::terms::ComparisonTerms;
use roundhouse_results::output::pages::sampling_figure;
use roundhouse_results::output::run_pair;
use roundhouse_results::output::speedup::speedup_line;
use roundhouse_results::sentences::Texts;
use roundhouse_results::statistics::score_range::ScoreRange;

/// Arguments of `coordinator compare`.
#[derive(Debug, Args)]
pub struct CompareArgs {
    /// Run directories or summary.json files; each is compared with the first
    #[arg(value_name = "RUN", required = true)]
    runs: Vec<PathBuf>,
    /// Print one table of all runs below the given directories: models by benchmarks, then methods against retrying
    #[arg(long)]
    table: bool,
    /// What the cells of the table show: `pass@K`, `points`, `cost`, or a named score such as `base` [default: pass@1]
    #[arg(long, value_name = "MEASURE", requires = "table")]
    cells: Option<CellMeasure>,
    /// Output language [default: the language of the baseline's report]
    #[arg(long, value_name = "zh|en", env = "ROUNDHOUSE_LANG")]
    lang: Option<ReportLanguage>,
    /// Output format; `latex` needs `--table`; `csv` has a row per problem, or per run with `--table`
    #[arg(long, value_name = "FORMAT", default_value = "text")]
    format: ComparisonFormat,
    /// Print JSON, like `--format json`
    #[arg(long, conflicts_with = "format")]
    json: bool,
    /// Also write an SVG of score against cost: retrying the baseline's samples, and the other runs
    #[arg(long, value_name = "FILE", conflicts_with = "table")]
    figure: Option<PathBuf>,
    #[command(flatten)]
    labels: LabelArgs,
}

impl CompareArgs {
    fn format(&self) -> ComparisonFormat {
        if self.json {
            ComparisonFormat::Json
        } else {
            self.format
        }
    }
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

/// Prints the comparison.
pub fn run(args: &CompareArgs) -> anyhow::Result<()> {
    if args.table {
        return scores::run(args);
    }
    if let [only] = &*args.runs {
        return Err(usage("a comparison needs two runs").hint(table_hint(only)));
    }

    let paths: Vec<PathBuf> = args
        .runs
        .iter()
        .map(|path| one_run(path).map_err(|several| several.diagnostic().hint(table_hint(path))))
        .collect::<Result<_, _>>()?;
    let mut runs: Vec<RunData> = paths
        .iter()
        .map(|path| read(path))
        .collect::<anyhow::Result<_>>()?;
    let names: Vec<String> = args.runs.iter().map(|path| shown(path)).collect();
    let table = ScoreTable::from_data(&with_names(&names, &runs));
    for (run, label) in labels::resolve(&args.labels.label, &paths, &names, &table)? {
        runs[run].label = Some(label);
    }
    let named = with_names(&names, &runs);
    let summaries: Vec<&SummaryDocument> = runs.iter().filter_map(|run| run.summary.as_deref()).collect();
    for (name, summary) in names.iter().zip(&summaries) {
        warn_if_unfinished(name, summary);
    }

    let baseline = *summaries.first().context("no run given")?;
    let lang = args.lang.unwrap_or(baseline.lang);
    let pairs = compare_with(0, &named, &paths, &table);
    // The conclusions do not depend on the order in which the user names a method and its baseline.
    let later_baseline = runs.iter().position(|run| run.is_baseline_of(&runs[0]));
    let reversed = later_baseline.map(|index| compare_with(index, &named, &paths, &table));
    let concluding = reversed.as_ref().unwrap_or(&pairs);

    if let Some(path) = &args.figure {
        let needs = "`--figure` needs token counts, and a baseline with several samples and public tests";
        let figure = sampling_figure(lang, concluding).ok_or_else(|| usage(needs))?;
        write_figure(path, &figure.svg)?;
    }

    let comparison: String = match args.format() {
        ComparisonFormat::Csv => return print(&run_pair::csv(&named, &pairs)),
        ComparisonFormat::Latex => return Err(usage("`--format latex` needs `--table`")),
        ComparisonFormat::Json => {
            let concluded: Vec<_> = pairs
                .iter()
                .map(|pair| pair.with_conclusion(concluding))
                .collect();
            return print_json(&concluded);
        }
        ComparisonFormat::Text => pairs.iter().map(|pair| pair.text(lang)).collect(),
        ComparisonFormat::Md => pairs.iter().map(|pair| pair.markdown(lang)).collect(),
    };
    print(&comparison)?;

    let texts = Texts::for_language(lang);
    let staged = summaries.iter().all(|run| run.is_staged());
    if !staged {
        note!("{}", texts.notes.unstaged_runs);
    }
    if !staged && have_overlapped(&summaries) {
        note!("{}", texts.notes.overlapping_runs);
    }

    let mut blocks = Vec::new();
    for (index, (path, run)) in args.runs.iter().zip(&summaries).enumerate() {
        let has_speedup = index > 0 && is_same_work([&runs[0], &runs[index]]);
        let baseline = has_speedup.then_some(baseline);
        blocks.push(block(texts, path, run, baseline, staged));
    }

    for pair in concluding.iter().filter(|pair| pair.is_worth_concluding()) {
        let conclusion = if args.format() == ComparisonFormat::Md {
            pair.conclusion_markdown(lang, concluding)
        } else {
            pair.conclusion(lang, concluding).join("\n  ")
        };
        if !conclusion.is_empty() {
            blocks.push(conclusion + "\n");
        }
    }
    print(&blocks.join("\n"))
}

fn table_hint(dir: &Path) -> String {
    format!(
        "for all runs below a directory, use `coordinator compare --table {}`",
        shell_word(&shown(dir))
    )
}

fn with_names<'r>(names: &'r [String], runs: &'r [RunData]) -> Vec<(&'r str, &'r RunData)> {
    names.iter().map(String::as_str).zip(runs).collect()
}

/// Compares the run at the index `baseline` with each of the others.
fn compare_with(
    baseline: usize,
    runs: &[(&str, &RunData)],
    paths: &[PathBuf],
    table: &ScoreTable,
) -> Vec<RunPair> {
    let mut ordered = runs.to_vec();
    ordered[..=baseline].rotate_right(1);

    let mut dirs = paths.to_vec();
    dirs.remove(baseline);
    for path in dirs.iter_mut().filter(|path| path.ends_with(SUMMARY_FILE)) {
        path.set_file_name(".");
    }

    let tried = &|| RunLibrary::default().tried_beside(dirs.iter().map(PathBuf::as_path));
    Experiment { table, tried }.compare(&ordered, &ComparisonTerms::from_saved(&ordered))
}

fn have_overlapped(runs: &[&SummaryDocument]) -> bool {
    runs.iter()
        .any(|run| runs.iter().any(|other| run.began_during(other)))
}

fn warn_if_unfinished(name: &str, summary: &SummaryDocument) {
    if let Some(ScoreRange {
        without_verdict,
        total,
        low,
        high,
    }) = summary.score_range()
    {
        warning!(
            "`{name}` is unfinished: no verdict for {without_verdict} of {total} samples; its final score will lie \
             between {low:.2}% and {high:.2}%"
        );
    }
}

/// Formats the lines for one run. `baseline` is `None` when the run is itself the baseline, or did other work.
fn block(
    texts: &Texts,
    path: &Path,
    run: &SummaryDocument,
    baseline: Option<&SummaryDocument>,
    staged: bool,
) -> String {
    let shown = shown(path);
    let line = |label, seconds: fn(&SummaryDocument, bool) -> f64| {
        let baseline_s = baseline.map(|baseline| seconds(baseline, staged));
        speedup_line(texts, label, seconds(run, staged), baseline_s)
    };
    // Without a separate stage, the time of the evaluation is the time that its slots were busy.
    let evaluation = |run: &SummaryDocument, staged: bool| match &run.busy_s {
        Some(busy) if !staged => busy.evaluation,
        _ => run.time_cost.evaluation,
    };

    format!(
        "{shown} ({}/{})\n{}\n{}\n{}\n",
        run.passed,
        run.total,
        line(texts.compare_generation, |run, _| run.time_cost.generation),
        line(texts.compare_evaluation, evaluation),
        line(texts.compare_total, |run, _| run.time_cost.total),
    )
}

fn read(path: &Path) -> anyhow::Result<RunData> {
    let file = if path.is_dir() {
        path.join(SUMMARY_FILE)
    } else {
        path.to_owned()
    };
    if !file.exists() && path.join(STATE_DIR).exists() {
        let run_dir = shell_path(path);
        bail!(
            Diagnostic::new(format!("`{}` has no results yet", shown(path))).hint(format!(
                "if the run was interrupted, finish it with `coordinator run --resume {run_dir}`"
            ))
        );
    }

    let bytes = std::fs::read(&file).with_context(|| {
        format!(
            "read `{}`: expected a run directory with {SUMMARY_FILE}, or that file",
            file.display()
        )
    })?;
    let ledger = std::fs::read(path.join(LEDGER_FILE)).unwrap_or_default();

    let run =
        RunData::parse(&bytes, &ledger).with_context(|| format!("read `{}` as a summary", file.display()))?;
    if run.is_unjudged() {
        bail!(
            Diagnostic::new(format!("`{}` is not judged yet, so it has no score", shown(path)))
                .hint("judge it with `coordinator evaluate --run RUN_DIR`")
        );
    }

    stages::refuse_later_stage(path)?;
    with_comparison_files(run.with_public_verdicts(path), file.parent().unwrap_or(path))
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use super::*;

    fn summary(lang: Option<&str>, seconds: f64) -> SummaryDocument {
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
            block(
                Texts::for_language(fast.lang),
                Path::new("a\x1b"),
                &fast,
                Some(&slow),
                true
            ),
            "a\\u{1b} (1/2)\n\
             ⏱️  Generation time: 120 s (~2 min) ⚡ 2x speed-up\n\
             ⏱️  Evaluation time: 60 s (~1 min) ⚡ 2x speed-up\n\
             ⏱️  Total time: 180 s (~3 min) ⚡ 2x speed-up\n"
        );
        assert_eq!(
            block(Texts::for_language(slow.lang), Path::new("b"), &slow, None, false),
            "b (1/2)\n\
             ⏱️  生成耗时: 240 秒 (~4 分钟)\n\
             ⏱️  评估耗时: 90 秒 (~1.5 分钟)\n\
             ⏱️  总耗时: 360 秒 (~6 分钟)\n"
        );
    }

    fn period(start_s: &str, end_s: &str) -> SummaryDocument {
        let [started, ended] = [start_s, end_s].map(|second| format!("2026-02-09T15:30:{second}"));
        let summary = serde_json::json!({"started": started, "timestamp": ended});
        serde_json::from_value(summary).expect("every key of a summary is optional")
    }

    #[test]
    fn only_simultaneous_runs_have_overlapped() {
        let first = period("10", "20.500000");

        assert!(have_overlapped(&[&period("20", "30"), &first]));
        assert!(!have_overlapped(&[&first, &period("21", "30")]));
        assert!(!have_overlapped(&[&first, &first]));
    }

    #[test]
    fn runs_that_began_in_the_same_second_have_overlapped() {
        assert!(have_overlapped(&[&period("10", "20"), &period("10", "30")]));
    }
}

//! Turns the warnings about a score into messages for stderr. `coordinator/results` finds and words them.

use std::fs::File;
use std::io::BufReader;
use std::path::Path;

use roundhouse_core::run::RunSpec;
use roundhouse_dataset::Benchmark;
use roundhouse_results::analysis::figures::RunStatistics;
use roundhouse_results::files::summary::SUMMARY_FILE;
use roundhouse_results::model::summary::SummaryDocument;
use roundhouse_results::output::sentences::{EN, fill};
use roundhouse_runtime::log::Message;

use super::{messages, verbosity};

/// Whether a console has printed the warning about early failures while the run was in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EarlyWarning {
    /// The warning follows the run, if the run has one.
    Due,
    /// The warning is left out.
    Printed,
}

/// Prints the messages that follow a run's results.
pub fn print_closing(spec: &RunSpec, figures: &RunStatistics, early: EarlyWarning) {
    print_new(spec, closing(spec, figures, early));
}

/// Prints all warnings of a run that had ended before this command.
pub fn print_saved(spec: &RunSpec, run_dir: &Path) {
    verbosity::begin_run();
    print_new(spec, saved(spec, run_dir, EarlyWarning::Due));
}

/// Returns all warnings in a run's summary.json, for a console that does not print the run's results.
pub fn saved(spec: &RunSpec, run_dir: &Path, early: EarlyWarning) -> Vec<Message> {
    let Some(figures) = read_figures(run_dir) else {
        return Vec::new();
    };

    let mut lines = EN.judging_warnings(&figures);
    if figures.samples_uncopied > 0 {
        let template = EN.samples_uncopied.trim_start_matches([' ', '-']);
        lines.push(fill(template, &[&figures.samples_uncopied]));
    }
    lines.extend(EN.answer_warnings(&figures));

    let beside_score = lines.into_iter().map(Message::warning);
    beside_score.chain(closing(spec, &figures, early)).collect()
}

/// Returns `None` if summary.json cannot be read. The directory then has no score to warn about.
fn read_figures(run_dir: &Path) -> Option<RunStatistics> {
    let file = File::open(run_dir.join(SUMMARY_FILE)).ok()?;
    let summary = SummaryDocument::read(BufReader::new(file)).ok()?;
    Some(summary.figures().figures)
}

fn closing(spec: &RunSpec, figures: &RunStatistics, early: EarlyWarning) -> Vec<Message> {
    let mut list = Vec::new();
    if let Some(warning) = &figures.failures.warning
        && early == EarlyWarning::Due
    {
        list.push(Message::warning(EN.failures.warning_with_hint(warning)));
    }
    if figures.repeated.total > 0 {
        list.push(messages::kept(format!(
            "note: calls repeated after an unusable answer: {} ({} with a higher token limit)",
            figures.repeated.total, figures.repeated.with_more_tokens
        )));
    }

    // The hint parses all built-in benchmarks, which most runs can do without.
    let examples = if figures.warnings.is_empty() {
        None
    } else {
        examples_hint(spec)
    };
    for warning in EN.closing_warnings(figures, examples.as_deref()) {
        let message = Message::warning(warning.text);
        list.push(warning.hints.into_iter().fold(message, Message::hint));
    }
    list
}

/// Names the variant of the run's benchmark that has public tests, unless the run uses it.
fn examples_hint(spec: &RunSpec) -> Option<String> {
    let benchmark = Benchmark::built_in()
        .iter()
        .find(|benchmark| benchmark.title == spec.data_set.name)?;
    let would_help = !spec.judges_examples && benchmark.variants.named("examples").is_some();
    would_help.then(|| {
        format!(
            "`--benchmark {}:examples` uses the statements' examples",
            benchmark.name
        )
    })
}

/// Prints each message once, although a run of an experiment ends again after it has repeated its lost samples.
fn print_new(spec: &RunSpec, list: Vec<Message>) {
    for message in list {
        if verbosity::is_new(&format!("{} {}", spec.run, message.text)) {
            messages::print(message);
        }
    }
}

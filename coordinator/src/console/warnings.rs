//! Turns a run's caveats into messages for stderr. `coordinator/results` finds and words them.

use std::fs::File;
use std::io::BufReader;
use std::path::Path;

use roundhouse_core::run::{ReportLanguage, RunSpec};
use roundhouse_dataset::Benchmark;
use roundhouse_results::analysis::figures::RunStatistics;
use roundhouse_results::files::summary::SUMMARY_FILE;
use roundhouse_results::model::caveat::{Caveat, CaveatKind};
use roundhouse_results::model::summary::SummaryDocument;
use roundhouse_results::sentences::{Texts, fill};
use roundhouse_runtime::log::{Message, MessageKind};
use roundhouse_text::number::thousands;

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
pub fn print_closing(spec: &RunSpec, figures: &RunStatistics, early: EarlyWarning, texts: &Texts) {
    let caveats = figures
        .findings
        .iter()
        .filter(|caveat| follows_output(caveat.kind));
    print_new(spec, messages_of(spec, figures, caveats, early, texts));
}

/// Prints all warnings of a run that had ended before this command, unless a table on the same screen will have them.
pub fn print_saved(spec: &RunSpec, run_dir: &Path, texts: &Texts) {
    if !verbosity::is_on_screen() {
        verbosity::begin_run(None);
        print_new(spec, saved(spec, run_dir, EarlyWarning::Due, texts));
    }
}

/// Prints the caveats of the run in `run_dir`, each after its `name`.
pub fn print_caveats(name: &str, run_dir: &Path) {
    let Some(summary) = read_summary(run_dir) else {
        return;
    };

    for caveat in summary.caveats() {
        let diagnostic = caveat.diagnostic(summary.lang);
        messages::print(Message::warning(format!("{name}: {diagnostic}")));
    }
}

/// Returns the language of the reports in `run_dir`.
pub fn language_of(run_dir: &Path) -> ReportLanguage {
    read_summary(run_dir)
        .map(|summary| summary.lang)
        .unwrap_or_default()
}

/// Returns all warnings in a run's summary.json, for a console that does not print the run's results.
pub fn saved(spec: &RunSpec, run_dir: &Path, early: EarlyWarning, texts: &Texts) -> Vec<Message> {
    let Some(summary) = read_summary(run_dir) else {
        return Vec::new();
    };
    let figures = summary.figures().figures;
    messages_of(spec, &figures, figures.findings.iter(), early, texts)
}

/// Whether a caveat goes to stderr after a run's output, with its hints. The others stand beside the score on stdout.
pub(super) fn follows_output(kind: CaveatKind) -> bool {
    use CaveatKind::{
        AuditMismatch, CappedRecursion, CutOff, EarlyFailures, ExceededLimit, JudgedDrafts, LenientChecker,
        MissingLibraries, NoProgram, OlderExtraction, OutgrownContext, RedrawnAnswers, Unknown,
        UntestedRounds,
    };
    matches!(
        kind,
        EarlyFailures
            | AuditMismatch
            | LenientChecker
            | MissingLibraries
            | CappedRecursion
            | CutOff
            | NoProgram
            | JudgedDrafts
            | UntestedRounds
            | RedrawnAnswers
            | OlderExtraction
            | ExceededLimit
            | OutgrownContext
            | Unknown
    )
}

pub(super) fn message_kind(caveat: &Caveat) -> MessageKind {
    if caveat.is_minor {
        MessageKind::Routine
    } else {
        MessageKind::Topic(caveat.topic())
    }
}

/// Returns `None` if summary.json cannot be read. The directory then has no score to warn about.
fn read_summary(run_dir: &Path) -> Option<SummaryDocument> {
    let file = File::open(run_dir.join(SUMMARY_FILE)).ok()?;
    SummaryDocument::read(BufReader::new(file)).ok()
}

fn messages_of<'c>(
    spec: &RunSpec,
    figures: &RunStatistics,
    caveats: impl Iterator<Item = &'c Caveat>,
    early: EarlyWarning,
    texts: &Texts,
) -> Vec<Message> {
    let mut list = Vec::new();
    if figures.repeated.total > 0 {
        let repeated = &figures.repeated;
        let text = fill(
            texts.notes.calls_repeated,
            &[&repeated.total, &repeated.with_more_tokens],
        );
        list.push(messages::kept(format!("note: {text}")));
    }
    if figures.broken.calls > 0 {
        let tokens = thousands(figures.broken.usage.total());
        let text = fill(texts.notes.broken_answers, &[&tokens, &figures.broken.calls]);
        list.push(messages::kept(format!("note: {text}")));
    }

    for caveat in caveats {
        if caveat.kind == CaveatKind::EarlyFailures && early == EarlyWarning::Printed {
            continue;
        }

        // An experiment's table has it.
        if caveat.is_said_once() && verbosity::is_experiment() {
            continue;
        }

        let mut diagnostic = caveat.diagnostic(texts.language());
        // The records do not show how to get public tests.
        if caveat.kind == CaveatKind::UntestedRounds && caveat.hints.is_empty() {
            diagnostic = diagnostic.with_hints(examples_hint(spec, texts));
        }
        list.push(Message::warning(diagnostic).with_kind(message_kind(caveat)));
    }
    list
}

/// Names the variant of the run's benchmark that has public tests, unless the run uses it.
fn examples_hint(spec: &RunSpec, texts: &Texts) -> Option<String> {
    let benchmark = Benchmark::titled(&spec.data_set.name)?;
    let would_help = !spec.judges_examples && benchmark.variants.named("examples").is_some();
    would_help.then(|| fill(texts.notes.examples_variant, &[&benchmark.name]))
}

/// Prints each message once, although a run of an experiment ends again after it has repeated its lost samples.
fn print_new(spec: &RunSpec, list: Vec<Message>) {
    for message in list {
        if verbosity::is_new(&format!("{} {}", spec.run, message.text)) {
            messages::print(message);
        }
    }
}

//! The console output of a run. Each block and line is printed exactly once, whether the run is local or remote.
//!
//! `coordinator run` feeds the printer with reports from its in-process server. [`crate::client::follow`] feeds it with
//! the stream from a remote coordinator.

use std::collections::BTreeSet;
use std::io::{PipeWriter, Write};
use std::sync::Arc;
use std::time::Instant;

use roundhouse_core::ProgressEvent;
use roundhouse_core::run::{ModelAt, RunSpec};
use roundhouse_core::views::status::{PauseCause, RunState};
use roundhouse_core::views::summary::RunTimes;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::{Failure, Notice};
use roundhouse_results::sentences::notes::notice_text;
use roundhouse_runtime::log::{Message, MessageKind};

use super::crashes::SampleCrash;
use super::messages::kept;
use super::messages::{note, print_once};
use super::verbosity::{self, RunOutput};
use super::warnings::{self, EarlyWarning};
use super::{ConcurrencyMode, ProgressCounts, ProgressDisplay as Bars, RunConsole, backlog, language};
use roundhouse_results::analysis::figures::RunStatistics;
use roundhouse_results::model::subject::RunLabel;
use roundhouse_results::sentences::{Texts, fill};
use roundhouse_text::line::{NAME_CHARS_MAX, one_line};

/// The slots and CPU cores available to a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RunCapacity {
    /// The number of generation slots.
    pub generation_slots: u32,
    /// The number of evaluation slots.
    pub evaluation_slots: u32,
    /// The number of cores that the workers may use.
    pub cores: u32,
}

/// Prints the output of one run. Each `index` parameter is a problem's 1-based position in the run.
pub struct RunPrinter<W: Write> {
    /// The most recently reported capacity.
    pub capacity: RunCapacity,
    /// The most recently reported progress.
    pub reported: ProgressCounts,
    console: RunConsole<W>,
    bars: Bars,
    /// The beginning of the run's only line, if it is part of an experiment on a terminal.
    title: Option<String>,
    spec: Arc<RunSpec>,
    /// Whether all programs exist already.
    only_judges: bool,
    /// Counts of the problems that were already done before the first progress event.
    before: ProgressCounts,
    has_begun: bool,
    has_generated: bool,
    has_results: bool,
    /// Whether the run leaves its judging to another machine.
    only_generates: bool,
    early_warning: EarlyWarning,
    /// Whether the line for a problem without a program has been explained.
    has_explained: bool,
    first_crash: Option<SampleCrash>,
    started: BTreeSet<u32>,
    generated: BTreeSet<u32>,
    judged: BTreeSet<u32>,
}

impl<W: Write> RunPrinter<W> {
    /// Creates a printer for a run. `console` must have printed only the header so far.
    pub fn new(mut console: RunConsole<W>, bars: Bars, spec: Arc<RunSpec>, before: ProgressCounts) -> Self {
        console.progress = bars.clone();
        console.has_external_method = spec.session.external.is_some();

        let title = match &console.shown {
            RunOutput::Line(place) => Some(format!("{place} {}", RunLabel::from_spec(&spec))),
            RunOutput::Everything | RunOutput::Results | RunOutput::Warnings => None,
        };
        let announced = title.clone();
        backlog::in_turn(move || verbosity::begin_run(announced));
        if let Some(title) = &title {
            bars.set_title(title.clone());
        } else if let Some(place) = backlog::held_place() {
            bars.set_title(format!("{place} {}", RunLabel::from_spec(&spec)));
        }

        Self {
            title,
            capacity: RunCapacity::default(),
            reported: ProgressCounts::default(),
            console,
            bars,
            only_judges: spec.only_judges(),
            spec,
            before,
            has_begun: false,
            has_generated: false,
            has_results: false,
            only_generates: false,
            early_warning: EarlyWarning::Due,
            has_explained: false,
            first_crash: None,
            started: BTreeSet::new(),
            generated: BTreeSet::new(),
            judged: BTreeSet::new(),
        }
    }

    /// Leaves out the evaluation step, and the warning about early failures, which is a share of the verdicts.
    pub fn omit_evaluation(&mut self) {
        self.only_generates = true;
        self.early_warning = EarlyWarning::Printed;
    }

    /// Leaves out the generation step, which has taken place elsewhere.
    pub fn omit_generation(&mut self) {
        self.only_judges = true;
    }

    /// Returns the messages in the console's language.
    pub fn texts(&self) -> &'static Texts {
        self.console.texts
    }

    /// Prints a line to stderr.
    pub fn print_line(&self, line: impl Into<Message>) {
        self.bars.print_line(line);
    }

    /// See [`Bars::print_at_once`].
    pub fn print_at_once(&self, line: Message) {
        self.bars.print_at_once(line);
    }

    /// Words a notice as a note in the run's language, with at most `chars_max` characters.
    pub fn note(&self, notice: &Notice, chars_max: usize) -> Message {
        let text = one_line(&notice_text(notice, self.spec.lang), chars_max);
        kept(format!("note: {text}")).with_dollars(notice.dollars())
    }

    /// Like [`Self::note`], for a warning.
    pub fn warning(&self, notice: &Notice, chars_max: usize) -> Message {
        Message::warning(one_line(&notice_text(notice, self.spec.lang), chars_max))
    }

    /// Returns the warning about early failures for printing, unless it is empty or has been printed.
    pub fn unless_warned(&mut self, warning: &str, topic: &str) -> Option<Message> {
        if warning.is_empty() || self.early_warning == EarlyWarning::Printed {
            return None;
        }
        self.early_warning = EarlyWarning::Printed;

        Some(Message::warning(warning).with_kind(MessageKind::Topic(topic.to_owned())))
    }

    /// Shows the current counts on standard error.
    pub fn update_bars(&self) {
        self.bars.update(self.counts(), Instant::now());
    }

    /// See [`Bars::pipe_for_children`].
    pub fn pipe_for_children(&self) -> Option<PipeWriter> {
        self.bars.pipe_for_children()
    }

    /// Removes the bars.
    pub fn remove_bars(&self) {
        self.bars.finish();
    }

    /// Returns the run's current progress.
    pub fn counts(&self) -> ProgressCounts {
        let done = |reported: u64, before, seen: &BTreeSet<u32>| reported.max(before + seen.len() as u64);
        ProgressCounts {
            generated: done(self.reported.generated, self.before.generated, &self.generated),
            settled: done(self.reported.settled, self.before.settled, &self.judged),
            ..self.reported
        }
    }

    /// Returns the name of the problem at `index`, or `None` if the index is out of range.
    pub fn name(&self, index: u32) -> Option<&str> {
        let problem = self.spec.problems.get((index as usize).checked_sub(1)?)?;
        Some(&problem.name)
    }

    /// Returns the first crash of an external method that this printer has shown, if the run ends with errors.
    pub fn first_crash(&self, state: &RunState) -> Option<&SampleCrash> {
        match state {
            RunState::Incomplete { .. }
            | RunState::Paused {
                cause: PauseCause::Crashes,
                ..
            } => self.first_crash.as_ref(),
            RunState::Active | RunState::Paused { .. } | RunState::Complete | RunState::Cancelled { .. } => {
                None
            }
        }
    }

    /// Prints the settings and the first heading.
    pub fn begin(&mut self) {
        if self.has_begun {
            return;
        }
        self.has_begun = true;

        // Without a model, the run ends before anybody could read the line, so the line follows the results.
        if self.spec.model_at != ModelAt::Offline {
            language::offer_english(self.texts().language());
        }

        let mode = if self.spec.parallel {
            ConcurrencyMode::Parallel
        } else {
            ConcurrencyMode::Sequential
        };
        let slots = self.capacity.generation_slots;
        self.console.config(mode, slots, self.capacity.cores);
        self.console.subject(&self.spec);

        if self.only_judges {
            self.has_generated = true;
            self.console.evaluation_heading(self.capacity.evaluation_slots);
        } else {
            self.console.generation_heading(mode, slots);
        }
    }

    /// Prints a progress event if it concerns a problem or marks the end of generation. Ignores all other events.
    pub fn print(&mut self, progress: &ProgressEvent) {
        match *progress {
            ProgressEvent::GenerationStarted { index } => self.problem_started(index),
            ProgressEvent::GenerationEnded { index, ref program } => self.problem_generated(index, program),
            ProgressEvent::Judged { index } if self.name(index).is_some() => {
                self.judged.insert(index);
            }
            ProgressEvent::GenerationDone { generation_ms } => self.generation_done(&RunTimes {
                generation_ms,
                ..RunTimes::default()
            }),
            _ => {}
        }
    }

    /// Reports that a session has started.
    pub fn problem_started(&mut self, index: u32) {
        let Some(name) = self.name(index).map(str::to_owned) else {
            return;
        };

        self.begin();
        if self.started.insert(index) {
            let total = self.spec.problems.len();
            self.console.problem_started(index as usize, total, &name);
        }
    }

    /// Reports that a session has ended.
    fn problem_generated(&mut self, index: u32, program: &Result<bool, Failure>) {
        let Some(name) = self.name(index).map(str::to_owned) else {
            return;
        };
        let is_new = self.generated.insert(index);
        if !is_new || self.only_judges {
            return;
        }

        let total = self.spec.problems.len();
        self.console
            .problem_generated(index as usize, total, &name, program);
        if let (None, Err(failure)) = (&self.first_crash, program) {
            self.first_crash = SampleCrash::from_failure(&self.spec.problems[index as usize - 1], failure);
        }

        // The wording of the Chinese line is fixed, and it reads like an infrastructure error.
        if *program == Ok(false) && !self.has_explained {
            self.has_explained = true;
            let name = one_line(&name, NAME_CHARS_MAX);
            let text = fill(self.console.texts.notes.no_program, &[&name]);
            explain("no program", format!("note: {text}").into());
        }
    }

    /// Reports that all sessions have ended.
    fn generation_done(&mut self, times: &RunTimes) {
        self.begin();
        if self.has_generated {
            return;
        }
        self.has_generated = true;

        self.console.generation_done(times, self.spec.problem_count());
        if !self.only_generates {
            self.console.evaluation_heading(self.capacity.evaluation_slots);
        }
    }

    /// Prints the results, once every problem has reached its final outcome.
    pub fn results(&mut self, times: &RunTimes, figures: &RunStatistics) {
        if self.has_results {
            return;
        }
        self.has_results = true;

        self.generation_done(times);
        self.console.evaluation_done(times, self.spec.problem_count());
        self.console.results(figures);
    }

    /// Prints the end of a run: the results (unless already printed), the run directory, and where the summary was
    /// copied, if it was. Generation and evaluation are not reported as finished while any problem is still pending.
    pub fn end(
        &mut self,
        times: &RunTimes,
        figures: &RunStatistics,
        run_dir: &str,
        copy: Option<&str>,
        state: &RunState,
    ) {
        let has_done_nothing = figures.has_finished_nothing() && figures.tokens.calls == 0;
        if let Some(title) = &self.title
            && !has_done_nothing
        {
            self.console.run_line(title, figures);
        }

        if figures.open == 0 && !self.only_generates {
            self.results(times, figures);
        } else {
            self.console.results(figures);
        }
        self.console.rounds(figures);
        self.console.saved(run_dir, copy, self.spec.files);
        self.console.close(state);

        self.closing_notes(times, figures);
    }

    /// Prints the notes and warnings that follow a run's output, on stderr.
    fn closing_notes(&mut self, times: &RunTimes, figures: &RunStatistics) {
        let texts = self.console.texts;
        if figures.open == 0 {
            let busy = format!("{:.2}", times.evaluation_busy_ms as f64 / 1_000.0);
            let note = Message::from(format!("note: {}", fill(texts.notes.evaluation_time, &[&busy])));
            explain("evaluation time", note.with_kind(MessageKind::Routine));
        }
        if let Some(percent) = figures.percent_after_failures {
            let text = fill(texts.notes.tests_after_failure, &[&format!("{percent:.0}")]);
            let advice = Diagnostic::new(text).hint(texts.notes.tests_after_failure_hint);
            print_once("tests after a failure", format!("note: {advice}"));
        }

        if let Some(rounds) = &figures.rounds
            && rounds.rounds_unreported
        {
            let advice =
                Diagnostic::new(texts.diagnosis.rounds_unreported).hint(texts.diagnosis.report_rounds);
            print_once("unreported rounds", format!("note: {advice}"));
        }
        if figures
            .rounds
            .as_ref()
            .is_some_and(|rounds| rounds.rounds_unrevised)
        {
            print_once(
                "unrevised rounds",
                format!("note: {}", texts.diagnosis.rounds_unrevised),
            );
        }

        let words = &texts.failures;
        if !figures.failures.causes.is_empty() && verbosity::prints_whole_runs() {
            note!("{} {}", words.heading, words.causes(&figures.failures).join("; "));
        }
        warnings::print_closing(&self.spec, figures, self.early_warning, texts);
        language::offer_english(texts.language());
    }
}

/// Prints a note that explains a part of a run's output, if that part is shown.
fn explain(topic: &str, note: Message) {
    if verbosity::prints_whole_runs() {
        print_once(topic, note);
    }
}

//! A run's output on stdout, which is also copied to `console.log`.
//!
//! [`RunConsole`] prints individual blocks and lines, and [`run_printer`] prints a whole run. If stdout is closed, the run
//! continues and the copy is still written. All other output goes to stderr, through [`ProgressDisplay`] and [`messages`].

pub mod backlog;
pub mod count;
pub mod crashes;
pub mod exit_code;
pub mod key_hints;
pub mod language;
pub mod messages;
pub mod progress;
pub mod prompt;
mod protocol;
mod repeats;
pub mod run_printer;
pub mod sections;
pub mod signals;
pub mod table;
pub mod terminal;
pub mod verbosity;
pub mod warnings;

use std::fmt::Display;
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::Path;

use roundhouse_core::run::{ReportLanguage, RunFileSet, RunSpec};
use roundhouse_core::views::status::{PauseCause, RunState};
use roundhouse_core::views::summary::RunTimes;
use roundhouse_proto::amounts::usd;
use roundhouse_proto::{Failure, GenerationMethod, SessionSettings};
use roundhouse_results::model::caveat::CaveatKind;
use roundhouse_results::output::pages::duration;
use roundhouse_runtime::log::{Message, MessageKind};

pub use progress::{ProgressCounts, ProgressDisplay, calls_in_progress};
use roundhouse_results::analysis::figures::{RoundedTimes, RunStatistics};
use roundhouse_results::files::run_dir::name::ARCHIVE_FILE;
use roundhouse_results::files::summary::SUMMARY_FILE;
use roundhouse_results::sentences::{Template, Texts, fill, rule};
use roundhouse_text::line::{MESSAGE_CHARS_MAX, NAME_CHARS_MAX, one_line};
use roundhouse_text::number::{percent, seconds, seconds_per, thousands};
pub use terminal::TerminalProperties;
use verbosity::RunOutput;

/// The name of the log file in the run directory.
pub const LOG_FILE: &str = "console.log";

/// The maximum number of bytes buffered before the log file exists. A run's header takes less than 1,000 bytes.
const WAITING_BYTES_MAX: usize = 64 * 1024;

/// Whether sessions run concurrently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConcurrencyMode {
    /// Several sessions run at a time.
    Parallel,
    /// Sessions run one at a time, in data set order.
    Sequential,
}

/// The method in the title of a run's output.
#[derive(Clone, Copy)]
pub enum TitleMethod<'a> {
    /// The run generates its programs with these settings.
    Own(&'a SessionSettings),
    /// The run judges existing programs, whose method may have a name.
    Given(Option<&'a str>),
}

impl<'a> TitleMethod<'a> {
    /// Returns the method of a run.
    pub fn from_spec(spec: &'a RunSpec) -> Self {
        if spec.only_judges() {
            Self::Given(spec.given_method.as_deref())
        } else {
            Self::Own(&spec.session)
        }
    }
}

/// Prints the sections of a run's output.
pub struct RunConsole<W: Write> {
    /// The output stream, or `None` after a write has failed.
    out: Option<W>,
    log: ConsoleLog,
    texts: &'static Texts,
    /// The bars to hide whenever a line is printed.
    progress: ProgressDisplay,
    shown: RunOutput,
    /// Whether the current lines are results.
    is_result: bool,
    has_external_method: bool,
}

enum ConsoleLog {
    /// Output is buffered because the file does not exist yet.
    Waiting(Vec<u8>),
    File(File),
    /// A write failed, and the error was logged.
    Lost,
}

impl<W: Write> RunConsole<W> {
    /// Creates a console that prints to `out`.
    pub fn new(out: W, texts: &'static Texts) -> Self {
        Self {
            out: Some(out),
            log: ConsoleLog::Waiting(Vec::new()),
            texts,
            progress: ProgressDisplay::hidden(),
            shown: verbosity::run_output(),
            is_result: false,
            has_external_method: false,
        }
    }

    /// Returns the messages in the console's language.
    pub fn texts(&self) -> &'static Texts {
        self.texts
    }

    /// Starts copying all output to `console.log` in the run directory, including the output printed so far.
    ///
    /// # Errors
    /// Fails if the file cannot be opened or written.
    pub fn copy_to(&mut self, run_dir: &Path) -> io::Result<()> {
        let mut file = OpenOptions::new()
            .create(true)
            .append(true)
            .open(run_dir.join(LOG_FILE))?;
        if let ConsoleLog::Waiting(bytes) = &self.log {
            file.write_all(bytes)?;
        }
        self.log = ConsoleLog::File(file);
        Ok(())
    }

    /// Prints the title and the start of step 1 (loading the problems).
    pub fn header(&mut self, data_set: &str, method: TitleMethod<'_>) {
        let data_set = one_line(data_set, NAME_CHARS_MAX);
        let method = match method {
            // Use the name of the method's original implementation, because other programs search the output for that
            // name.
            TitleMethod::Own(session) if session.method == GenerationMethod::SelfCollaboration => {
                "Self-collaboration-Code-Generation"
            }
            TitleMethod::Own(session) => session.method_name(),
            TitleMethod::Given(name) => name.unwrap_or(self.texts.existing_programs),
        };

        self.rule();
        self.fill(self.texts.title, &[&data_set, &one_line(method, NAME_CHARS_MAX)]);
        self.rule();
        self.line("");
        self.fill(self.texts.loading, &[&data_set]);
    }

    /// Prints the end of step 1: the number of problems, and the run directory as the user specified it.
    pub fn loaded(&mut self, problems: usize, run_dir: &str) {
        self.fill(self.texts.loaded, &[&problems]);
        self.fill(self.texts.output_dir, &[&one_line(run_dir, NAME_CHARS_MAX)]);
    }

    /// Prints the settings that affect speed.
    pub fn config(&mut self, mode: ConcurrencyMode, workers: u32, cores: u32) {
        let parallel = match mode {
            ConcurrencyMode::Parallel => self.texts.parallel_on,
            ConcurrencyMode::Sequential => self.texts.parallel_off,
        };

        self.line("");
        self.line(self.texts.settings);
        self.fill(self.texts.parallel_mode, &[&parallel]);
        self.fill(self.texts.workers, &[&workers]);
        self.fill(self.texts.cores, &[&cores]);
    }

    /// Prints the model and the benchmark, as the last lines of the settings.
    pub fn subject(&mut self, spec: &RunSpec) {
        for line in self.texts.subject(&spec.session.model, &spec.data_set) {
            self.line(&line);
        }
    }

    /// Prints the heading of step 2 (generation).
    pub fn generation_heading(&mut self, mode: ConcurrencyMode, workers: u32) {
        self.heading(self.texts.generating);
        match mode {
            ConcurrencyMode::Parallel => self.fill(self.texts.generating_parallel, &[&workers]),
            ConcurrencyMode::Sequential => self.line(self.texts.generating_sequential),
        }
    }

    /// Prints that a session has started. `place` is the problem's 1-based position in the run.
    pub fn problem_started(&mut self, place: usize, problems: usize, name: &str) {
        let name = one_line(name, NAME_CHARS_MAX);
        self.fill(self.texts.problem_started, &[&place, &problems, &name]);
    }

    /// Prints that a session has ended. `place` is the problem's 1-based position in the run.
    pub fn problem_generated(
        &mut self,
        place: usize,
        problems: usize,
        name: &str,
        program: &Result<bool, Failure>,
    ) {
        let name = one_line(name, NAME_CHARS_MAX);
        let texts = self.texts;
        match program {
            Ok(true) => self.fill(texts.problem_generated, &[&place, &problems, &name]),
            Ok(false) if self.has_external_method => {
                self.fill(texts.method_failed, &[&place, &problems, &name]);
            }
            Ok(false) => self.fill(texts.problem_failed, &[&place, &problems, &name]),
            Err(failure) => {
                let message = one_line(&failure.message, MESSAGE_CHARS_MAX);
                let line = fill(texts.problem_error, &[&place, &problems, &name, &message]);
                self.warning(&line, MessageKind::Topic(failure.message.clone()));
            }
        }
    }

    /// Prints the end of step 2 (generation).
    pub fn generation_done(&mut self, times: &RunTimes, problems: usize) {
        // The total time is not known yet, and is not printed here.
        let total_ms = times.total_ms.max(times.generation_ms);
        let generation = RoundedTimes::from_times(&RunTimes { total_ms, ..*times }).generation_cs;

        self.line("");
        self.rule();
        self.line(self.texts.generation_done);
        self.fill(self.texts.generation_time, &[&seconds(generation)]);
        let average = seconds_per(generation, problems);
        self.fill(self.texts.time_per_problem, &[&average]);
        self.rule();
    }

    /// Prints the heading of step 3 (evaluation).
    pub fn evaluation_heading(&mut self, eval_workers: u32) {
        self.heading(self.texts.evaluating);
        self.fill(self.texts.evaluating_parallel, &[&eval_workers]);
    }

    /// Prints the end of step 3 (evaluation).
    pub fn evaluation_done(&mut self, times: &RunTimes, problems: usize) {
        let evaluation = RoundedTimes::from_times(times).evaluation_cs();
        self.line(self.texts.evaluation_done);
        self.fill(self.texts.evaluation_time, &[&seconds(evaluation)]);
        let average = seconds_per(evaluation, problems);
        self.fill(self.texts.time_per_problem, &[&average]);
    }

    /// Prints step 4, the results.
    pub fn results(&mut self, figures: &RunStatistics) {
        let texts = self.texts;
        self.heading(texts.counting);
        self.heading(texts.results);

        self.is_result = true;
        if figures.is_unjudged {
            self.line(texts.unjudged);
        } else if figures.is_later_stage {
            self.line(texts.later_stage);
        } else if figures.has_finished_nothing() {
            self.line(texts.nothing_finished);
        } else if figures.without_verdict == figures.total && figures.total > 0 {
            self.line(texts.no_verdict);
        } else {
            self.scores(figures);
        }
        if !(figures.has_finished_nothing() && verbosity::is_on_screen()) {
            self.caveats(figures);
        }
        for line in texts.answered_by.notes(&figures.answered_by) {
            self.line(&format!("  - {line}"));
        }
        self.times(figures.times);
        self.tokens(figures);
        self.cost(figures);
        self.is_result = false;

        self.rule();
    }

    fn times(&mut self, times: RoundedTimes) {
        let texts = self.texts;
        self.fill(texts.total_time, &[&seconds(times.total_cs)]);

        for (template, part) in [
            (texts.generation_share, times.generation_cs),
            (texts.evaluation_share, times.evaluation_cs()),
        ] {
            let share = format!("{:.1}", percent(part as f64, times.total_cs as f64));
            self.fill(template, &[&seconds(part), &share]);
        }
    }

    fn tokens(&mut self, figures: &RunStatistics) {
        let texts = self.texts;
        match figures.tokens.total() {
            None => self.line(texts.tokens_unknown),
            Some(total) => {
                self.fill(texts.tokens, &[&thousands(total)]);
                // Open samples would lower the average, from which the user may choose a budget.
                if figures.open == 0 || figures.is_unjudged {
                    let average = figures.tokens_per_problem().unwrap_or_default();
                    self.fill(texts.tokens_per_problem, &[&format!("{average:.0}")]);
                }
            }
        }

        let reused = figures.tokens.reused;
        if reused.calls > 0 {
            self.fill(
                texts.report.reused,
                &[&thousands(reused.usage.total()), &reused.calls],
            );
        }
    }

    fn cost(&mut self, figures: &RunStatistics) {
        let texts = self.texts;
        if let Some(cost) = figures.cost {
            let usd = format!("{:.4}", cost.usd);
            if let Some(rate) = figures.usd_per_million_tokens() {
                self.fill(texts.cost, &[&rate, &usd]);
            }

            let lost = figures.lost.usage.total();
            if cost.is_exact && lost > 0 {
                self.fill(texts.cost_exact_with_lost, &[&thousands(lost), &usd]);
            } else if cost.is_exact {
                self.fill(texts.cost_exact, &[&usd]);
            }
        }

        if figures.cost_may_be_incomplete {
            self.line(texts.cost_incomplete);
        }
    }

    /// Prints the scores.
    pub fn scores(&mut self, figures: &RunStatistics) {
        let texts = self.texts;
        let pass_at_1 = figures.pass_at_1();
        match texts.pass_at_1_range(pass_at_1) {
            Some(range) => self.line(&range),
            None => self.fill(texts.pass_at_1, &[&pass_at_1.text(2)]),
        }
        if let Some(line) = texts.official_score(figures.suites.as_ref()) {
            self.line(&line);
        }
        if let Some(line) = texts.uneven_samples_line(pass_at_1) {
            self.line(line);
        }
        if let Some(line) = texts.packages.points_line(figures.points, figures.points_range) {
            self.line(&line);
        }

        for line in texts.pass_at_lines(&figures.pass_at, &figures.pass_at_range) {
            self.line(&line);
        }
        if let Some(judgeable) = &figures.judgeable {
            self.fill(texts.judgeable, &[&judgeable.text(1)]);
        }
        for line in texts.packages.categories(&figures.by_category, true) {
            self.line(&line);
        }
        for line in texts.suites(figures.suites.as_ref()) {
            self.line(&line);
        }

        if let Some(line) = texts.harness_idioms(figures.harness_idioms.as_ref(), pass_at_1) {
            self.line(&line);
        }
        if figures.problems_joined > 0 {
            self.fill(texts.problems_joined, &[&figures.problems_joined]);
        }
    }

    /// Prints the caveats that stand beside the score. [`warnings::print_closing`] prints the others.
    pub fn caveats(&mut self, figures: &RunStatistics) {
        for caveat in figures
            .findings
            .iter()
            .filter(|caveat| !warnings::follows_output(caveat.kind))
        {
            let mark = if caveat.kind == CaveatKind::UncopiedValues {
                "-"
            } else {
                "⚠️"
            };
            let line = format!("  {mark} {}", caveat.text.line(self.texts.language()));
            self.warning(&line, warnings::message_kind(caveat));
        }
    }

    /// Prints what each round scored, if the run has judged its rounds.
    pub fn rounds(&mut self, figures: &RunStatistics) {
        self.is_result = true;
        for line in self.texts.rounds.lines(figures.rounds.as_ref(), figures.total) {
            self.line(&line);
        }
        self.is_result = false;
    }

    /// Prints step 5, which lists where the output was saved. It shows the run directory as the user specified it, and
    /// the path of summary.json. If that file was copied, the copy's path is shown instead.
    pub fn saved(&mut self, run_dir: &str, copy: Option<&str>, files: RunFileSet) {
        let summary = copy.map_or_else(|| format!("{run_dir}/{SUMMARY_FILE}"), str::to_owned);
        let run_dir = one_line(run_dir, NAME_CHARS_MAX);

        self.heading(self.texts.saving);
        self.is_result = true;
        self.fill(self.texts.saved_details, &[&run_dir]);
        self.is_result = false;

        self.fill(self.texts.saved_summary, &[&one_line(&summary, NAME_CHARS_MAX)]);
        let logs = match files {
            RunFileSet::All => "<problem_id>/",
            RunFileSet::Summary => ARCHIVE_FILE,
        };
        self.fill(self.texts.saved_logs, &[&run_dir, &logs]);
        self.fill(self.texts.saved_report, &[&run_dir]);
    }

    /// Prints the line that stands for a whole run of an experiment.
    fn run_line(&mut self, title: &str, figures: &RunStatistics) {
        let score = if figures.is_unjudged {
            self.texts.unjudged.to_owned()
        } else if figures.is_later_stage {
            self.texts.later_stage.to_owned()
        } else if let Some(range) = figures.pass_at_1().range {
            fill(
                self.texts.scores.finished,
                &[&(range.total - range.without_verdict), &range.total],
            )
        } else {
            format!("Pass@1 {}", figures.pass_at_1().text(2))
        };
        let time = duration(figures.times.total_cs as f64 / 100.0);
        let cost = match figures.cost {
            Some(cost) if cost.is_exact => format!(", {}", usd(cost.usd)),
            _ => String::new(),
        };

        self.show(format!("{title}: {score}, {time}{cost}\n").as_bytes());
    }

    /// Prints the closing banner.
    pub fn close(&mut self, state: &RunState) {
        let text = match state {
            RunState::Complete => self.texts.finished,
            RunState::Paused {
                cause: PauseCause::Unjudged,
                ..
            } => self.texts.generated,
            _ => self.texts.unfinished,
        };

        self.line("");
        self.rule();
        if text == self.texts.unfinished {
            self.warning(text, MessageKind::Routine);
        } else {
            self.line(text);
        }
        self.rule();
    }

    fn heading(&mut self, text: &str) {
        self.line("");
        self.line(text);
        self.rule();
    }

    fn rule(&mut self) {
        self.line(&rule());
    }

    fn fill<const N: usize>(&mut self, template: Template<N>, values: &[&dyn Display; N]) {
        self.line(&fill(template, values));
    }

    fn show(&mut self, bytes: &[u8]) {
        if backlog::is_held() {
            let bytes = bytes.to_vec();
            let progress = self.progress.clone();
            backlog::in_turn(move || _ = progress.suspend(|| io::stdout().write_all(&bytes)));
            return;
        }
        let Some(out) = &mut self.out else {
            return;
        };

        let written = self
            .progress
            .suspend(|| out.write_all(bytes).and_then(|()| out.flush()));
        if let Err(err) = written {
            self.out = None;
            // Do not warn if the reader has simply exited, as `head` does.
            if err.kind() != io::ErrorKind::BrokenPipe {
                tracing::warn!(error = %err, "cannot write to standard output; continuing in {LOG_FILE}");
            }
        }
    }

    fn is_shown(&self) -> bool {
        match self.shown {
            RunOutput::Everything => true,
            RunOutput::Results => self.is_result,
            RunOutput::Line(_) | RunOutput::Warnings => false,
        }
    }

    fn line(&mut self, line: &str) {
        if line.trim_start().starts_with('⚠') {
            self.warning(line, MessageKind::Ordinary);
        } else {
            self.write(line);
        }
    }

    /// Prints a line that goes to stderr if stdout leaves it out.
    fn warning(&mut self, line: &str, kind: MessageKind) {
        if !self.is_shown() {
            let text = line.trim_start_matches([' ', '-', '⚠', '\u{fe0f}']);
            self.progress.print_line(Message::warning(text).with_kind(kind));
        }
        self.write(line);
    }

    fn write(&mut self, line: &str) {
        let bytes = format!("{line}\n").into_bytes();
        if self.is_shown() {
            self.show(&bytes);
        }

        match &mut self.log {
            ConsoleLog::Waiting(waiting) if waiting.len() + bytes.len() <= WAITING_BYTES_MAX => {
                waiting.extend_from_slice(&bytes);
            }
            ConsoleLog::File(file) => {
                if let Err(err) = file.write_all(&bytes) {
                    tracing::warn!(error = %err, "cannot write {LOG_FILE}");
                    self.log = ConsoleLog::Lost;
                }
            }
            ConsoleLog::Waiting(_) | ConsoleLog::Lost => {}
        }
    }
}

/// Prints the lines with which the output of a fleet's run begins. `session` is `None` if the run judges given programs.
pub(crate) fn print_header(lang: ReportLanguage, data_set: &str, method: TitleMethod<'_>) {
    RunConsole::new(io::stdout(), Texts::for_language(lang)).header(data_set, method);
}

#[cfg(test)]
mod tests;

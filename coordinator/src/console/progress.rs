//! Shows a run's progress on stderr: as bars on a terminal, otherwise as periodic lines. The caller supplies the
//! time of each update.

use std::io::{self, BufRead as _, BufReader, PipeWriter, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};

use indicatif::{MultiProgress, ProgressBar, ProgressStyle};
use parking_lot::Mutex;
use roundhouse_core::limits::pricing::Money;
use roundhouse_core::views::status::{CallsInProgress, TimeLeft};
use roundhouse_core::views::tally::MeanShare;
use roundhouse_proto::amounts::usd;
use roundhouse_proto::diagnostic::Hint;
use roundhouse_runtime::log::{self, Level, Message};

use super::messages::MessageOutput;
use super::terminal::{self, TerminalProperties};
use super::{backlog, verbosity};
use roundhouse_results::sentences::notes::ProgressTexts;
use roundhouse_results::sentences::{Texts, fill};
use roundhouse_text::number::{percent, thousands};

/// The minimum interval between progress lines. The first line also waits this long, so a short run prints none.
const LINE_EVERY: Duration = Duration::from_secs(10);
/// The interval while no sample ends, since a model may think for an hour.
const IDLE_LINE_EVERY: Duration = Duration::from_secs(60);

/// The progress counters of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProgressCounts {
    /// The number of sessions that have ended.
    pub generated: u64,
    /// The number of problems that have a verdict or an infrastructure error.
    pub settled: u64,
    /// Problems whose program passed every test.
    pub passed: u64,
    /// The number of problems that have a failing program or no program.
    pub failed: u64,
    /// Problems with an infrastructure error.
    pub errors: u64,
    /// The total tokens used by all calls.
    pub tokens: u64,
    /// The total cost of all calls, or `None` if any model's price is unknown.
    pub cost: Option<Money>,
    /// The calls that `tokens` and `cost` do not include yet.
    pub in_progress: CallsInProgress,
    /// Pass@1, if the problems have different numbers of samples.
    pub uneven_mean: Option<MeanShare>,
    /// When the run is expected to end.
    pub time_left: Option<TimeLeft>,
}

impl ProgressCounts {
    /// Formats the results, such as `7 passed, 3 failed, Pass@1 70.00% so far, $0.0123`. The text fits in 80 characters
    /// for up to 10,000 problems.
    fn results(&self, words: &ProgressTexts) -> String {
        let mut parts = vec![fill(words.verdicts, &[&self.passed, &self.failed])];
        if self.errors > 0 {
            parts.push(fill(words.errors, &[&self.errors]));
        }

        let verdicts = self.passed + self.failed;
        if verdicts > 0 {
            let share = percent(self.passed as f64, verdicts as f64);
            let pass_at_1 = self.uneven_mean.map_or(share, MeanShare::judged_percent);
            parts.push(fill(words.score, &[&format!("{pass_at_1:.2}")]));
        }

        match self.cost {
            Some(cost) => parts.push(usd(cost.dollars())),
            None if self.tokens > 0 => parts.push(fill(words.tokens, &[&thousands(self.tokens)])),
            None => {}
        }
        parts.join(", ")
    }

    /// Counts the problems whose outcome is known here. `settled` may be ahead, because an event says only that a problem
    /// has been judged.
    fn outcomes(&self) -> u64 {
        self.passed + self.failed + self.errors
    }

    /// Counts the generations and the verdicts.
    fn steps(&self) -> u64 {
        self.generated + self.settled
    }
}

/// Describes the calls in progress, if there are any. A model that streams nothing has no tokens so far.
pub fn calls_in_progress(
    CallsInProgress { calls, tokens }: CallsInProgress,
    words: &ProgressTexts,
) -> Option<String> {
    match (calls, tokens) {
        (0, _) => None,
        (_, 0) => Some(fill(words.calls, &[&calls])),
        _ => Some(fill(words.calls_with_tokens, &[&calls, &thousands(tokens)])),
    }
}

/// Shows the progress of a run. Clones share the bars.
#[derive(Clone)]
pub struct ProgressDisplay(DisplayMode);

#[derive(Clone)]
enum DisplayMode {
    Nothing,
    Bars(Arc<ProgressBars>),
    Lines(Arc<Mutex<ProgressLines>>),
}

struct ProgressBars {
    all: MultiProgress,
    /// Names the run, if nothing else on the screen does.
    title: ProgressBar,
    generation: ProgressBar,
    evaluation: ProgressBar,
    results: ProgressBar,
    calls: ProgressBar,
    words: &'static ProgressTexts,
    /// Whether stdout goes to the same terminal as the progress bars.
    shared: bool,
}

struct ProgressLines {
    out: Box<dyn Write + Send>,
    problems: u64,
    words: &'static ProgressTexts,
    last: Instant,
    /// The [steps](ProgressCounts::steps) in the last line, if there has been one.
    last_steps: Option<u64>,
}

impl ProgressBars {
    fn update(&self, counts: ProgressCounts) {
        let left = counts.time_left.map(|time| self.words.time_left(time));
        self.generation.set_position(counts.generated);
        self.evaluation.set_message(left.unwrap_or_default());
        self.evaluation.set_position(counts.settled);
        self.results.set_message(counts.results(self.words));
        self.calls
            .set_message(calls_in_progress(counts.in_progress, self.words).unwrap_or_default());
    }
}

impl ProgressLines {
    fn update(&mut self, counts: ProgressCounts, now: Instant) {
        let is_idle = self.last_steps == Some(counts.steps());
        let interval = if is_idle { IDLE_LINE_EVERY } else { LINE_EVERY };
        if now.saturating_duration_since(self.last) < interval {
            return;
        }
        self.last = now;
        self.last_steps = Some(counts.steps());

        let words = self.words;
        let problems = self.problems;
        let mut stages = vec![
            format!("{} {}/{problems}", words.generation, counts.generated),
            format!("{} {}/{problems}", words.evaluation, counts.outcomes()),
        ];
        stages.extend(counts.time_left.map(|time| words.time_left(time)));

        let mut parts = vec![stages.join(", "), counts.results(words)];
        parts.extend(calls_in_progress(counts.in_progress, words));

        let line = log::message(parts.join("; ")) + "\n";
        self.out.write_all(line.as_bytes()).ok();
    }
}

impl ProgressDisplay {
    /// Creates a progress display that shows nothing.
    pub fn hidden() -> Self {
        Self(DisplayMode::Nothing)
    }

    /// Creates a progress display. `problems` is the total, and `before` counts the problems that were already done
    /// when this process started.
    pub fn new(problems: usize, before: ProgressCounts, texts: &'static Texts) -> Self {
        if verbosity::is_quiet() {
            return Self::hidden();
        }

        let terminal = TerminalProperties::detect();
        let problems = problems as u64;
        if !terminal.bars {
            return Self::lines_to(Box::new(MessageOutput), problems, Instant::now(), &texts.progress);
        }

        Self::bars_on(
            terminal::bars().clone(),
            &terminal,
            problems,
            before,
            &texts.progress,
        )
    }

    fn lines_to(
        out: Box<dyn Write + Send>,
        problems: u64,
        started: Instant,
        words: &'static ProgressTexts,
    ) -> Self {
        let lines = ProgressLines {
            out,
            last: started,
            last_steps: None,
            problems,
            words,
        };
        Self(DisplayMode::Lines(Arc::new(Mutex::new(lines))))
    }

    fn bars_on(
        all: MultiProgress,
        terminal: &TerminalProperties,
        problems: u64,
        before: ProgressCounts,
        words: &'static ProgressTexts,
    ) -> Self {
        let style = ProgressStyle::with_template("{prefix} [{bar:20}] {pos}/{len} {msg}")
            .unwrap_or_else(|_| ProgressStyle::default_bar())
            .progress_chars("=> ");
        let bar = |name: &'static str, position: u64| {
            let bar = ProgressBar::new(problems)
                .with_style(style.clone())
                .with_prefix(name)
                .with_position(position);
            all.add(bar)
        };
        let generation = bar(words.generation, before.generated);
        let evaluation = bar(words.evaluation, before.settled);

        let line =
            ProgressStyle::with_template("{wide_msg}").unwrap_or_else(|_| ProgressStyle::default_bar());
        let results = all.add(ProgressBar::new(problems).with_style(line.clone()));
        // Unlike a wide message, this one takes no line while it is empty.
        let optional_line = ProgressStyle::with_template("{msg}").unwrap_or_else(|_| line.clone());
        let calls = all.add(ProgressBar::new(problems).with_style(optional_line));

        Self(DisplayMode::Bars(Arc::new(ProgressBars {
            all,
            title: ProgressBar::hidden().with_style(line),
            generation,
            evaluation,
            results,
            calls,
            words,
            shared: terminal.shared,
        })))
    }

    /// Shows a line above the bars.
    pub(super) fn set_title(&self, title: String) {
        if let DisplayMode::Bars(bars) = &self.0 {
            bars.all
                .insert_before(&bars.generation, bars.title.clone())
                .set_message(title);
        }
    }

    /// Updates the counts.
    pub fn update(&self, counts: ProgressCounts, now: Instant) {
        match &self.0 {
            DisplayMode::Nothing => {}
            DisplayMode::Bars(bars) => bars.update(counts),
            // A held line would be out of date by the time it is printed.
            DisplayMode::Lines(_) if backlog::is_held() => {}
            DisplayMode::Lines(lines) => lines.lock().update(counts, now),
        }
    }

    /// Calls `print`, hiding the bars during the call if stdout is on the same terminal.
    pub fn suspend<R>(&self, print: impl FnOnce() -> R) -> R {
        match &self.0 {
            DisplayMode::Bars(bars) if bars.shared => bars.all.suspend(print),
            DisplayMode::Nothing | DisplayMode::Bars(_) | DisplayMode::Lines(_) => print(),
        }
    }

    /// Prints a line to stderr, above the bars.
    pub fn print_line(&self, line: impl Into<Message>) {
        let line = line.into();
        let has_bars = matches!(&self.0, DisplayMode::Bars(bars) if !bars.results.is_finished());

        // A user who watches the run may want to stop it, so a warning does not wait for the run's turn.
        if has_bars && line.level != Level::Info {
            self.print_at_once(line);
        } else {
            self.print_in_turn(line);
        }
    }

    /// Prints a line even if an earlier run has the console. In that case, the line names its own run.
    pub fn print_at_once(&self, line: Message) {
        match backlog::held_place() {
            Some(_) if !verbosity::admits(&line) => {}
            Some(place) => self.write_line(verbosity::with_place(line, &place)),
            None => self.print_in_turn(line),
        }
    }

    fn print_in_turn(&self, line: Message) {
        let display = self.clone();
        backlog::in_turn(move || {
            if let Some(line) = verbosity::filtered(line) {
                display.write_line(line);
            }
        });
    }

    fn write_line(&self, line: Message) {
        let line = log::message(line) + "\n";
        let print = |out: &mut dyn Write| out.write_all(line.as_bytes()).ok();
        match &self.0 {
            DisplayMode::Nothing => print(&mut MessageOutput),
            DisplayMode::Bars(bars) => bars.all.suspend(|| print(&mut MessageOutput)),
            DisplayMode::Lines(lines) => print(&mut lines.lock().out),
        };
    }

    /// Returns a pipe for the stderr of child processes if their lines would break the bars or the order of the runs. A
    /// thread prints those lines, until all writers have closed the pipe.
    pub fn pipe_for_children(&self) -> Option<PipeWriter> {
        if !matches!(self.0, DisplayMode::Bars(_)) && !backlog::is_held() && !verbosity::is_on_screen() {
            return None;
        }

        let (reader, writer) = io::pipe().ok()?;
        let inherit_backlog = backlog::inheritance();
        let forward = move || {
            inherit_backlog();
            let mut reader = BufReader::new(reader);
            while let Some(line) = read_message(&mut reader) {
                // Each run has workers of its own, which repeat the messages of the last ones.
                let text = String::from_utf8_lossy(&line);
                let has_label = text.starts_with("note: ") || text.starts_with("warning: ");
                if has_label && !verbosity::admits(&text.into()) {
                    continue;
                }

                let print = move || _ = terminal::above_bars(|| io::stderr().write_all(&line));
                if backlog::is_full() {
                    print();
                } else {
                    backlog::in_turn(print);
                }
            }
        };
        std::thread::Builder::new().spawn(forward).ok()?;
        Some(writer)
    }

    /// Removes the bars.
    pub fn finish(&self) {
        if let DisplayMode::Bars(bars) = &self.0 {
            for bar in [
                &bars.title,
                &bars.generation,
                &bars.evaluation,
                &bars.results,
                &bars.calls,
            ] {
                bar.finish_and_clear();
                bars.all.remove(bar);
            }
        }
    }
}

/// Reads a line, together with the hints and the indented lines that were written with it.
fn read_message(reader: &mut BufReader<impl io::Read>) -> Option<Vec<u8>> {
    let hint = Hint("").to_string();
    let mut message = Vec::new();
    while reader.read_until(b'\n', &mut message).ok()? > 0 {
        let rest = reader.buffer();
        let is_continued = rest.starts_with(b" ") || rest.starts_with(hint.as_bytes());
        if !is_continued || !rest.contains(&b'\n') {
            break;
        }
    }
    (!message.is_empty()).then_some(message)
}

#[cfg(test)]
mod tests;

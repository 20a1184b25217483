//! Shows a run's progress on stderr: as bars on a terminal, otherwise as periodic lines. The caller supplies the
//! time of each update.

use std::io::{self, BufRead as _, BufReader, PipeWriter, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};

use indicatif::{MultiProgress, ProgressBar, ProgressStyle};
use parking_lot::Mutex;
use roundhouse_core::limits::pricing::Money;
use roundhouse_core::views::status::CallsInProgress;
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

/// A run has stalled if no sample finishes for this time, and for this many times the mean interval between samples.
const STALL_MIN: Duration = Duration::from_secs(20);
const STALL_INTERVALS: f64 = 10.0;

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
            let pass_at_1 = percent(self.passed as f64, verdicts as f64);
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
    pace: ProgressRate,
    words: &'static ProgressTexts,
    /// Whether stdout goes to the same terminal as the progress bars.
    shared: bool,
}

struct ProgressLines {
    out: Box<dyn Write + Send>,
    pace: ProgressRate,
    words: &'static ProgressTexts,
    last: Instant,
    /// The [steps](ProgressCounts::steps) in the last line, if there has been one.
    last_steps: Option<u64>,
}

impl ProgressBars {
    fn update(&self, counts: ProgressCounts, slots: u32, now: Instant) {
        let left = self.pace.left(counts, slots, now, self.words).unwrap_or_default();
        self.generation.set_position(counts.generated);
        self.evaluation.set_message(left);
        self.evaluation.set_position(counts.settled);
        self.results.set_message(counts.results(self.words));
        self.calls
            .set_message(calls_in_progress(counts.in_progress, self.words).unwrap_or_default());
    }
}

impl ProgressLines {
    fn update(&mut self, counts: ProgressCounts, slots: u32, now: Instant) {
        let is_idle = self.last_steps == Some(counts.steps());
        let interval = if is_idle { IDLE_LINE_EVERY } else { LINE_EVERY };
        if now.saturating_duration_since(self.last) < interval {
            return;
        }
        self.last = now;
        self.last_steps = Some(counts.steps());

        let words = self.words;
        let problems = self.pace.problems;
        let mut stages = vec![
            format!("{} {}/{problems}", words.generation, counts.generated),
            format!("{} {}/{problems}", words.evaluation, counts.outcomes()),
        ];
        stages.extend(self.pace.left(counts, slots, now, words));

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
        let pace = ProgressRate::new(problems as u64, before, Instant::now());
        if !terminal.bars {
            return Self::lines_to(Box::new(MessageOutput), pace, &texts.progress);
        }

        Self::bars_on(terminal::bars().clone(), &terminal, pace, &texts.progress)
    }

    fn lines_to(out: Box<dyn Write + Send>, pace: ProgressRate, words: &'static ProgressTexts) -> Self {
        let lines = ProgressLines {
            out,
            last: pace.started,
            last_steps: None,
            pace,
            words,
        };
        Self(DisplayMode::Lines(Arc::new(Mutex::new(lines))))
    }

    fn bars_on(
        all: MultiProgress,
        terminal: &TerminalProperties,
        pace: ProgressRate,
        words: &'static ProgressTexts,
    ) -> Self {
        let style = ProgressStyle::with_template("{prefix} [{bar:20}] {pos}/{len} {msg}")
            .unwrap_or_else(|_| ProgressStyle::default_bar())
            .progress_chars("=> ");
        let bar = |name: &'static str, position: u64| {
            let bar = ProgressBar::new(pace.problems)
                .with_style(style.clone())
                .with_prefix(name)
                .with_position(position);
            all.add(bar)
        };
        let generation = bar(words.generation, pace.before.generated);
        let evaluation = bar(words.evaluation, pace.before.settled);

        let line =
            ProgressStyle::with_template("{wide_msg}").unwrap_or_else(|_| ProgressStyle::default_bar());
        let results = all.add(ProgressBar::new(pace.problems).with_style(line.clone()));
        // Unlike a wide message, this one takes no line while it is empty.
        let optional_line = ProgressStyle::with_template("{msg}").unwrap_or_else(|_| line.clone());
        let calls = all.add(ProgressBar::new(pace.problems).with_style(optional_line));

        Self(DisplayMode::Bars(Arc::new(ProgressBars {
            all,
            title: ProgressBar::hidden().with_style(line),
            generation,
            evaluation,
            results,
            calls,
            pace,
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

    /// Updates the counts. `slots` is the number of concurrent sessions.
    pub fn update(&self, counts: ProgressCounts, slots: u32, now: Instant) {
        match &self.0 {
            DisplayMode::Nothing => {}
            DisplayMode::Bars(bars) => bars.update(counts, slots, now),
            // A held line would be out of date by the time it is printed.
            DisplayMode::Lines(_) if backlog::is_held() => {}
            DisplayMode::Lines(lines) => lines.lock().update(counts, slots, now),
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

/// The data needed to estimate a run's remaining time.
#[derive(Clone)]
struct ProgressRate {
    problems: u64,
    before: ProgressCounts,
    started: Instant,
    last_step: Arc<Mutex<LastStep>>,
}

/// The number of generations and verdicts, and when it last changed.
struct LastStep {
    count: u64,
    at: Instant,
}

impl ProgressRate {
    fn new(problems: u64, before: ProgressCounts, started: Instant) -> Self {
        let last_step = LastStep {
            count: before.steps(),
            at: started,
        };
        Self {
            problems,
            before,
            started,
            last_step: Arc::new(Mutex::new(last_step)),
        }
    }

    /// Returns how long the counts have been the same.
    fn idle_time(&self, counts: ProgressCounts, now: Instant) -> Duration {
        let count = counts.steps();
        let mut last_step = self.last_step.lock();
        if last_step.count != count {
            *last_step = LastStep { count, at: now };
        }
        now.saturating_duration_since(last_step.at)
    }

    /// Estimates the remaining time, such as `about 20 min left`. Returns `None` until at least `slots` problems are
    /// done, because the fastest problems finish first and would skew the estimate. Also returns `None` once all
    /// problems are done. During a stall that the past rate does not explain, returns the length of the stall instead.
    fn left(
        &self,
        counts: ProgressCounts,
        slots: u32,
        now: Instant,
        words: &ProgressTexts,
    ) -> Option<String> {
        let elapsed_min = now.saturating_duration_since(self.started).as_secs_f64() / 60.0;
        let idle = self.idle_time(counts, now);

        let estimate_min = |done: u64, before: u64| {
            let done_here = done.saturating_sub(before);
            let left = self.problems.saturating_sub(done);
            let is_known = left == 0 || done_here >= u64::from(slots.max(1));
            is_known.then(|| left as f64 * elapsed_min / done_here.max(1) as f64)
        };
        let generation_min = estimate_min(counts.generated, self.before.generated)?;
        let evaluation_min = estimate_min(counts.settled, self.before.settled)?;
        let left_min = generation_min.max(evaluation_min);
        if left_min == 0.0 {
            return None;
        }

        let idle_min = idle.as_secs_f64() / 60.0;
        let settled_here = counts.settled.saturating_sub(self.before.settled);
        let interval_min = (elapsed_min - idle_min) / settled_here.max(1) as f64;
        let has_stalled = idle >= STALL_MIN && idle_min > left_min.min(STALL_INTERVALS * interval_min);

        let text = if has_stalled {
            fill(words.stalled, &[&idle.as_secs()])
        } else if left_min < 1.0 {
            words.seconds_left.to_owned()
        } else if left_min < 120.0 {
            fill(words.minutes_left, &[&format!("{left_min:.0}")])
        } else {
            fill(words.hours_left, &[&format!("{:.1}", left_min / 60.0)])
        };
        Some(text)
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

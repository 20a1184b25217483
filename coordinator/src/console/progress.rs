//! Shows a run's progress on stderr: as bars on a terminal, otherwise as periodic lines. The caller supplies the
//! time of each update.

use std::io::{self, BufRead as _, BufReader, PipeWriter, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};

use indicatif::{MultiProgress, ProgressBar, ProgressStyle};
use parking_lot::Mutex;
use roundhouse_core::limits::pricing::Money;
use roundhouse_core::run::ReportLanguage;
use roundhouse_core::views::status::CallsInProgress;
use roundhouse_core::views::summary::RunTimes;
use roundhouse_proto::amounts::{counted, usd};
use roundhouse_proto::diagnostic::Hint;
use roundhouse_runtime::log::{self, Level, Message};

use super::messages::MessageOutput;
use super::terminal::{self, TerminalProperties};
use super::{backlog, verbosity};
use roundhouse_results::sentences::Texts;
use roundhouse_text::number::{percent, thousands};

/// The minimum interval between progress lines. The first line also waits this long, so a short run prints none.
const LINE_EVERY: Duration = Duration::from_secs(10);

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
    fn results(&self) -> String {
        let settled = self.passed + self.failed + self.errors;
        let mut text = format!("{} passed, {} failed", self.passed, self.failed);
        if self.errors > 0 {
            text += &format!(", {}", counted(self.errors, "error"));
        }
        if settled > 0 {
            let pass_at_1 = percent(self.passed as f64, settled as f64);
            text += &format!(", Pass@1 {pass_at_1:.2}% so far");
        }
        match self.cost {
            Some(cost) => text += &format!(", {}", usd(cost.dollars())),
            None if self.tokens > 0 => text += &format!(", {} tokens", thousands(self.tokens)),
            None => {}
        }
        text
    }
}

/// Describes the calls in progress, if there are any. A model that streams nothing has no tokens so far.
pub fn calls_in_progress(CallsInProgress { calls, tokens }: CallsInProgress) -> Option<String> {
    if calls == 0 {
        return None;
    }

    let mut text = format!("{} in progress", counted(calls, "call"));
    if tokens > 0 {
        text += &format!(" with about {} tokens so far", thousands(tokens));
    }
    Some(text)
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
    /// Whether stdout goes to the same terminal as the progress bars.
    shared: bool,
}

struct ProgressLines {
    out: Box<dyn Write + Send>,
    pace: ProgressRate,
    last: Instant,
}

impl ProgressBars {
    fn update(&self, counts: ProgressCounts, slots: u32, now: Instant) {
        let left = self.pace.left(counts, slots, now).unwrap_or_default();
        self.generation.set_position(counts.generated);
        self.evaluation.set_message(left);
        self.evaluation.set_position(counts.settled);
        self.results.set_message(counts.results());
        self.calls
            .set_message(calls_in_progress(counts.in_progress).unwrap_or_default());
    }
}

impl ProgressLines {
    fn update(&mut self, counts: ProgressCounts, slots: u32, now: Instant) {
        if now.saturating_duration_since(self.last) < LINE_EVERY {
            return;
        }
        self.last = now;

        let problems = self.pace.problems;
        let left = match self.pace.left(counts, slots, now) {
            Some(left) => format!(", {left}"),
            None => String::new(),
        };
        let calls = match calls_in_progress(counts.in_progress) {
            Some(calls) => format!("{calls}\n"),
            None => String::new(),
        };
        let text = format!(
            "generation {}/{problems}, evaluation {}/{problems}{left}\n{calls}{}",
            counts.generated,
            counts.settled,
            counts.results()
        );

        let line = log::message(text) + "\n";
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
    pub fn new(problems: usize, before: ProgressCounts) -> Self {
        if verbosity::is_quiet() {
            return Self::hidden();
        }

        let terminal = TerminalProperties::detect();
        let pace = ProgressRate::new(problems as u64, before, Instant::now());
        if !terminal.bars {
            return Self::lines_to(Box::new(MessageOutput), pace);
        }

        Self::bars_on(terminal::bars().clone(), &terminal, pace)
    }

    fn lines_to(out: Box<dyn Write + Send>, pace: ProgressRate) -> Self {
        let last = pace.started;
        let lines = ProgressLines { out, pace, last };
        Self(DisplayMode::Lines(Arc::new(Mutex::new(lines))))
    }

    fn bars_on(all: MultiProgress, terminal: &TerminalProperties, pace: ProgressRate) -> Self {
        let style = ProgressStyle::with_template("{prefix:10} [{bar:20}] {pos}/{len} {msg}")
            .unwrap_or_else(|_| ProgressStyle::default_bar())
            .progress_chars("=> ");
        let bar = |name: &'static str, position: u64| {
            let bar = ProgressBar::new(pace.problems)
                .with_style(style.clone())
                .with_prefix(name)
                .with_position(position);
            all.add(bar)
        };
        let generation = bar("generation", pace.before.generated);
        let evaluation = bar("evaluation", pace.before.settled);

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

/// Returns a note that explains the evaluation time in the console output.
pub fn tail_note(lang: ReportLanguage, times: &RunTimes) -> String {
    format!(
        "{} counts from the end of generation; evaluation slots were busy for {:.2} s in total",
        Texts::for_language(lang).evaluation_time_name,
        times.evaluation_busy_ms as f64 / 1_000.0
    )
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
            count: before.generated + before.settled,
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
        let count = counts.generated + counts.settled;
        let mut last_step = self.last_step.lock();
        if last_step.count != count {
            *last_step = LastStep { count, at: now };
        }
        now.saturating_duration_since(last_step.at)
    }

    /// Estimates the remaining time, such as `about 20 min left`. Returns `None` until at least `slots` problems are
    /// done, because the fastest problems finish first and would skew the estimate. Also returns `None` once all
    /// problems are done. During a stall that the past rate does not explain, returns the length of the stall instead.
    fn left(&self, counts: ProgressCounts, slots: u32, now: Instant) -> Option<String> {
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
            format!("no sample has finished for {} s", idle.as_secs())
        } else if left_min < 1.0 {
            "less than a minute left".to_owned()
        } else if left_min < 120.0 {
            format!("about {left_min:.0} min left")
        } else {
            format!("about {:.1} h left", left_min / 60.0)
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
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use super::*;

    #[derive(Clone, Default)]
    struct SharedBuffer(Arc<Mutex<Vec<u8>>>);

    impl Write for SharedBuffer {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().write(bytes)
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    impl SharedBuffer {
        fn text(&self) -> String {
            String::from_utf8(self.0.lock().clone()).unwrap()
        }
    }

    /// Builds counts from the number of ended sessions and the numbers of passed, failed and unjudged programs.
    fn counts(generated: u64, [passed, failed, errors]: [u64; 3]) -> ProgressCounts {
        ProgressCounts {
            generated,
            settled: passed + failed + errors,
            passed,
            failed,
            errors,
            tokens: 1_234 * generated,
            cost: None,
            in_progress: CallsInProgress::default(),
        }
    }

    #[test]
    fn plain_progress_prints_every_ten_seconds() {
        let start = Instant::now();
        let after = |seconds| start + Duration::from_secs(seconds);
        let kept = SharedBuffer::default();
        let pace = ProgressRate::new(100, counts(10, [4, 5, 1]), start);
        let progress = ProgressDisplay::lines_to(Box::new(kept.clone()), pace);
        progress.update(counts(12, [4, 5, 1]), 4, after(9));
        assert_eq!(kept.text(), "");
        progress.update(counts(14, [6, 5, 1]), 4, after(10));
        progress.update(counts(15, [7, 5, 1]), 4, after(19));
        progress.update(counts(20, [10, 6, 0]), 4, after(60));
        let last = ProgressCounts {
            cost: Some(Money::from_micros(5_432_100)),
            ..counts(100, [70, 30, 0])
        };
        progress.update(last, 4, after(120));
        progress.print_line("note: done");
        assert_eq!(
            kept.text(),
            "generation 14/100, evaluation 12/100\n\
             6 passed, 5 failed, 1 error, Pass@1 50.00% so far, 17,276 tokens\n\
             generation 20/100, evaluation 16/100, about 14 min left\n\
             10 passed, 6 failed, Pass@1 62.50% so far, 24,680 tokens\n\
             generation 100/100, evaluation 100/100\n\
             70 passed, 30 failed, Pass@1 70.00% so far, $5.43\n\
             note: done\n"
        );
    }

    #[test]
    fn progress_shows_a_growing_answer() {
        let start = Instant::now();
        let kept = SharedBuffer::default();
        let pace = ProgressRate::new(1, ProgressCounts::default(), start);
        let progress = ProgressDisplay::lines_to(Box::new(kept.clone()), pace);

        for (seconds, tokens) in [(10, 0), (20, 9_200)] {
            let in_progress = CallsInProgress { calls: 1, tokens };
            let counts = ProgressCounts {
                in_progress,
                ..ProgressCounts::default()
            };
            progress.update(counts, 1, start + Duration::from_secs(seconds));
        }
        assert_eq!(
            kept.text(),
            "generation 0/1, evaluation 0/1\n\
             1 call in progress\n\
             0 passed, 0 failed\n\
             generation 0/1, evaluation 0/1\n\
             1 call in progress with about 9,200 tokens so far\n\
             0 passed, 0 failed\n"
        );
    }

    #[test]
    fn stall_replaces_the_estimate() {
        let pace = ProgressRate::new(100, ProgressCounts::default(), Instant::now());
        let left = |done, seconds| {
            pace.left(
                counts(done, [done, 0, 0]),
                4,
                pace.started + Duration::from_secs(seconds),
            )
        };
        let texts = [(50, 300), (50, 340), (50, 400), (99, 700), (99, 730)]
            .map(|(done, seconds)| left(done, seconds).unwrap());
        let expected = [
            "about 5 min left",
            "about 6 min left",
            "no sample has finished for 100 s",
            "less than a minute left",
            "no sample has finished for 30 s",
        ];
        assert_eq!(texts, expected);
    }

    #[test]
    fn lines_fit_in_80_columns() {
        let many = ProgressCounts {
            cost: Some(Money::from_micros(1_234_567_800)),
            ..counts(9_999, [3_333, 3_333, 3_333])
        };
        assert!(many.results().len() <= 80, "{}", many.results());
        let pace = ProgressRate::new(10_000, ProgressCounts::default(), Instant::now());
        let left = pace.left(
            counts(20, [10, 0, 0]),
            10,
            pace.started + Duration::from_secs(3_600),
        );
        let left = left.unwrap();
        assert_eq!(left, "about 999.0 h left");
        let bar = format!("evaluation [{:20}] 9999/10000 {left}", "");
        assert!(bar.len() <= 80, "{bar}");
    }

    #[test]
    fn bars_can_be_updated_suspended_and_finished() {
        let terminal = TerminalProperties {
            shared: true,
            bars: true,
        };
        let pace = ProgressRate::new(2, ProgressCounts::default(), Instant::now());
        let hidden = MultiProgress::with_draw_target(indicatif::ProgressDrawTarget::hidden());
        let progress = ProgressDisplay::bars_on(hidden, &terminal, pace.clone());
        progress.update(counts(1, [1, 0, 0]), 1, pace.started + Duration::from_secs(30));
        assert_eq!(progress.suspend(|| "printed"), "printed");
        let DisplayMode::Bars(bars) = &progress.0 else {
            panic!("a terminal shows progress bars");
        };
        assert_eq!((bars.generation.position(), bars.evaluation.position()), (1, 1));
        assert_eq!(bars.evaluation.message(), "less than a minute left");
        let results = "1 passed, 0 failed, Pass@1 100.00% so far, 1,234 tokens";
        assert_eq!(bars.results.message(), results);
        progress.finish();
        assert!(bars.generation.is_finished() && bars.evaluation.is_finished());
    }

    #[test]
    fn evaluation_time_note_uses_console_language() {
        let times = RunTimes {
            evaluation_busy_ms: 12_340,
            ..RunTimes::default()
        };
        let tail = "counts from the end of generation; evaluation slots were busy for 12.34 s in total";
        assert_eq!(tail_note(ReportLanguage::Zh, &times), format!("评估耗时 {tail}"));
        assert_eq!(
            tail_note(ReportLanguage::En, &times),
            format!("Evaluation time {tail}")
        );
    }
}

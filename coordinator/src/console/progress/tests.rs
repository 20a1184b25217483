//! Tests the progress lines and the bars.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

use roundhouse_results::sentences::EN;

use super::*;

const WORDS: &ProgressTexts = &EN.progress;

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
        ..ProgressCounts::default()
    }
}

fn with_time_left(counts: ProgressCounts, left_ms: u64) -> ProgressCounts {
    ProgressCounts {
        time_left: Some(TimeLeft::About { left_ms }),
        ..counts
    }
}

#[test]
fn plain_progress_prints_every_ten_seconds() {
    let start = Instant::now();
    let after = |seconds| start + Duration::from_secs(seconds);
    let kept = SharedBuffer::default();
    let progress = ProgressDisplay::lines_to(Box::new(kept.clone()), 100, start, WORDS);
    progress.update(counts(12, [4, 5, 1]), after(9));
    assert_eq!(kept.text(), "");
    progress.update(counts(14, [6, 5, 1]), after(10));
    progress.update(counts(15, [7, 5, 1]), after(19));
    progress.update(with_time_left(counts(20, [10, 6, 0]), 840_000), after(60));
    let last = ProgressCounts {
        cost: Some(Money::from_micros(5_432_100)),
        ..counts(100, [70, 30, 0])
    };
    progress.update(last, after(120));
    progress.print_line("note: done");
    assert_eq!(
        kept.text(),
        "generation 14/100, evaluation 12/100; 6 passed, 5 failed, 1 error, Pass@1 54.55% so far, 17,276 tokens\n\
         generation 20/100, evaluation 16/100, about 14 min left; 10 passed, 6 failed, Pass@1 62.50% so far, \
         24,680 tokens\n\
         generation 100/100, evaluation 100/100; 70 passed, 30 failed, Pass@1 70.00% so far, $5.43\n\
         note: done\n"
    );
}

#[test]
fn growing_answer_gets_one_line_a_minute() {
    let start = Instant::now();
    let kept = SharedBuffer::default();
    let progress = ProgressDisplay::lines_to(Box::new(kept.clone()), 1, start, WORDS);

    for (seconds, tokens) in [(10, 0), (20, 1_200), (69, 9_100), (70, 9_200), (80, 9_900)] {
        let in_progress = CallsInProgress { calls: 1, tokens };
        let counts = ProgressCounts {
            in_progress,
            ..ProgressCounts::default()
        };
        progress.update(counts, start + Duration::from_secs(seconds));
    }
    assert_eq!(
        kept.text(),
        "generation 0/1, evaluation 0/1; 0 passed, 0 failed; 1 call in progress\n\
         generation 0/1, evaluation 0/1; 0 passed, 0 failed; 1 call in progress with about 9,200 tokens so far\n"
    );
}

#[test]
fn time_left_has_a_suitable_unit() {
    let worded = |left_ms| WORDS.time_left(TimeLeft::About { left_ms });

    assert_eq!(worded(59_000), "less than a minute left");
    assert_eq!(worded(340_000), "about 6 min left");
    assert_eq!(worded(9_000_000), "about 2.5 h left");
    assert_eq!(
        WORDS.time_left(TimeLeft::Stalled { idle_ms: 100_400 }),
        "no sample has finished for 100 s"
    );
}

#[test]
fn lines_fit_in_80_columns() {
    let many = ProgressCounts {
        cost: Some(Money::from_micros(1_234_567_800)),
        ..counts(9_999, [3_333, 3_333, 3_333])
    };
    assert!(many.results(WORDS).len() <= 80, "{}", many.results(WORDS));
    let left = WORDS.time_left(TimeLeft::About {
        left_ms: 999 * 3_600_000,
    });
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
    let hidden = MultiProgress::with_draw_target(indicatif::ProgressDrawTarget::hidden());
    let progress = ProgressDisplay::bars_on(hidden, &terminal, 2, ProgressCounts::default(), WORDS);
    progress.update(with_time_left(counts(1, [1, 0, 0]), 30_000), Instant::now());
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

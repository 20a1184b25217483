//! Shows how many items a long step has finished: as a progress bar on a terminal, otherwise as periodic lines.

use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use roundhouse_dataset::LoadedDataset;
use roundhouse_proto::amounts::counted;

use super::messages::note;
use super::terminal::{self, TerminalProperties};

/// The interval between progress lines when there is no bar.
const LINE_EVERY: Duration = Duration::from_secs(10);
/// The amount of data from which a step is slow enough to show its progress, in bytes.
const SHOWN_BYTES_MIN: u64 = 64 << 20;

/// The progress of one step. Dropping it removes the bar.
pub struct CountProgress {
    bar: Option<ProgressBar>,
    done: usize,
    total: usize,
    /// Such as `programs judged`.
    label: String,
    last_line: Instant,
}

impl CountProgress {
    /// `noun` names what is counted. `doing` and `done` are the two participles of the step's verb.
    pub fn new(total: usize, noun: &str, doing: &str, done: &str) -> Self {
        let label = format!("{noun}s {done}");
        let bar = if TerminalProperties::detect().bars {
            Some(progress_bar(total, &label))
        } else {
            note!("{doing} {}", counted(total, noun));
            None
        };

        Self {
            bar,
            done: 0,
            total,
            label,
            last_line: Instant::now(),
        }
    }

    /// Like [`Self::new`], but shows nothing for a step that handles only a few `bytes`.
    pub fn if_large(bytes: u64, total: usize, noun: &str, doing: &str, done: &str) -> Option<Self> {
        (bytes >= SHOWN_BYTES_MIN).then(|| Self::new(total, noun, doing, done))
    }

    /// Counts one finished item.
    pub fn advance(&mut self) {
        self.done += 1;
        if let Some(bar) = &self.bar {
            bar.inc(1);
        } else if self.last_line.elapsed() >= LINE_EVERY {
            self.last_line = Instant::now();
            note!("{} of {} {}", self.done, self.total, self.label);
        }
    }
}

fn progress_bar(total: usize, label: &str) -> ProgressBar {
    let template = format!("{{bar:30}} {{pos}}/{{len}} {label}, {{eta}} left");
    let style = ProgressStyle::with_template(&template).expect("the template names fields that exist");

    let bar = ProgressBar::new(total as u64)
        .with_style(style)
        .with_finish(ProgressFinish::AndClear);
    terminal::bars().add(bar)
}

/// Passes on `total` problems of `loaded` as they are unpacked, and shows the progress if they are large.
pub fn shown<I: Iterator>(
    loaded: &LoadedDataset,
    total: usize,
    problems: I,
) -> impl Iterator<Item = I::Item> + use<I> {
    let bytes = loaded.info.bytes / u64::from(loaded.info.rows.max(1)) * total as u64;
    let mut progress = CountProgress::if_large(bytes, total, "problem", "unpacking", "unpacked");

    problems.inspect(move |_| {
        if let Some(progress) = &mut progress {
            progress.advance();
        }
    })
}

//! Shows how many items a long step has finished: as a progress bar on a terminal, otherwise as periodic lines.

use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressFinish, ProgressStyle};
use roundhouse_dataset::{DatasetError, LoadedDataset, ProblemHead, UnpackedProblem};
use roundhouse_proto::Language;
use roundhouse_proto::amounts::counted;

use super::TerminalProperties;
use super::messages::note;

/// The interval between progress lines when there is no bar.
const LINE_EVERY: Duration = Duration::from_secs(10);
/// The amount of data from which a step is slow enough to show its progress, in bytes.
pub const SHOWN_BYTES_MIN: u64 = 64 << 20;

/// The progress of one step. Dropping it removes the bar.
pub struct CountProgress {
    bar: Option<ProgressBar>,
    total: usize,
    /// Such as `programs judged`.
    label: String,
    last_line: Instant,
}

impl CountProgress {
    /// `noun` names what is counted. `doing` and `done` are the two participles of the step's verb.
    pub fn new(total: usize, noun: &str, [doing, done]: [&str; 2]) -> Self {
        let label = format!("{noun}s {done}");
        let bar = TerminalProperties::detect().bars.then(|| {
            let target = ProgressDrawTarget::stderr_with_hz(4);
            let template = &format!("{{bar:30}} {{pos}}/{{len}} {label}, {{eta}} left");
            let style = ProgressStyle::with_template(template).expect("the template names fields that exist");
            let bar = ProgressBar::with_draw_target(Some(total as u64), target);
            bar.with_style(style).with_finish(ProgressFinish::AndClear)
        });
        if bar.is_none() {
            note!("{doing} {}", counted(total, noun));
        }
        Self {
            bar,
            total,
            label,
            last_line: Instant::now(),
        }
    }

    /// Updates the number of finished items.
    pub fn reach(&mut self, count: usize) {
        if let Some(bar) = &self.bar {
            bar.set_position(count as u64);
        } else if self.last_line.elapsed() >= LINE_EVERY {
            self.last_line = Instant::now();
            note!("{count} of {} {}", self.total, self.label);
        }
    }
}

/// Like [`LoadedDataset::unpack`], but shows the progress if the problems are large.
pub fn unpack_visibly<'a>(
    loaded: &'a LoadedDataset,
    problems: Vec<&'a ProblemHead>,
    languages: &'a [Language],
) -> impl Iterator<Item = Result<UnpackedProblem, DatasetError>> + use<'a> {
    let is_large = loaded.info.bytes / u64::from(loaded.info.rows.max(1)) * problems.len() as u64 >= SHOWN_BYTES_MIN;
    let mut progress = is_large.then(|| CountProgress::new(problems.len(), "problem", ["unpacking", "unpacked"]));
    loaded.unpack(problems, languages).zip(1..).map(move |(unpacked, count)| {
        progress.iter_mut().for_each(|progress| progress.reach(count));
        unpacked
    })
}

//! Shows the progress of an upload: as a progress bar on a terminal, otherwise as periodic lines.

use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use roundhouse_dataset::BlobSpool;
use roundhouse_text::number::bytes;

use crate::client::CoordinatorConnection;
use crate::client::upload::{UploadProgress, upload};
use crate::console::TerminalProperties;
use crate::console::messages::{is_redirected, note};

/// The size from which an upload is announced without a terminal, in bytes.
const LARGE_UPLOAD_BYTES: u64 = 8 << 20;
/// The shortest interval between progress lines.
const LINE_EVERY: Duration = Duration::from_secs(5);
/// The interval at which the bar's clock is redrawn.
const REDRAW_EVERY: Duration = Duration::from_millis(250);

/// Uploads the blobs that the coordinator lacks, and shows the progress on stderr.
pub(super) async fn upload_visibly(client: &CoordinatorConnection, blobs: &BlobSpool) -> anyhow::Result<()> {
    let has_bar = TerminalProperties::detect().bars && !is_redirected();
    let bar = has_bar.then(upload_bar);
    let mut last_line = Instant::now();
    let show = |sent: UploadProgress| match &bar {
        Some(bar) => {
            bar.set_length(sent.bytes);
            bar.set_position(sent.bytes_done);
        }
        None if sent.bytes_done == 0 && sent.bytes >= LARGE_UPLOAD_BYTES => {
            note!("uploading {}", bytes(sent.bytes));
        }
        None if last_line.elapsed() >= LINE_EVERY => {
            last_line = Instant::now();
            note!("uploaded {} of {}", bytes(sent.bytes_done), bytes(sent.bytes));
        }
        None => {}
    };

    upload(client, blobs, show).await.map(drop)
}

fn upload_bar() -> ProgressBar {
    let style = ProgressStyle::with_template("upload     [{bar:30}] {bytes}/{total_bytes} {elapsed}")
        .expect("the template names fields that exist")
        .progress_chars("=> ");

    let bar = ProgressBar::no_length().with_style(style);
    bar.enable_steady_tick(REDRAW_EVERY);
    bar.with_finish(ProgressFinish::AndClear)
}

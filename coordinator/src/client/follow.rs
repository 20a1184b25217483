//! Follows a run on a coordinator until it ends, printing the same console output as `coordinator run`.
//!
//! [`RunFollower`] decides what to print and does no networking. [`to_the_end`] reads the coordinator's stream, reconnects
//! after a disconnect, and also polls the run's state. A new stream replays earlier updates, but each line is still
//! printed only once.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::time::{Duration, Instant};

use anyhow::Context;
use bytes::Bytes;
use roundhouse_core::ProgressEvent;
use roundhouse_core::views::status::RunState;
use roundhouse_proto::wire::v1;
use roundhouse_runtime::log::{Message, MessageKind};
use tonic::Streaming;

use super::seen::REASON_CHARS_MAX;
use crate::client::run_files::fetch_summary;
use crate::client::seen::{SeenRun, SeenUpdate};
use crate::client::transfer::FetchError;
use crate::client::{ClientError, CoordinatorConnection, PAUSE_MAX};
use crate::console::ProgressCounts;
use crate::console::messages::kept;
use crate::console::run_printer::{RunCapacity, RunPrinter};
use roundhouse_results::analysis::saved_figures::RunFigures;

/// How often the run's state is polled while the stream is open. Warnings must appear within ten seconds.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The timeout for one status poll.
const POLL_TIMEOUT: Duration = Duration::from_secs(4);
/// How long to wait for the reports after a run has ended or paused.
const REPORTS_MAX: Duration = Duration::from_secs(120);
/// How much longer to wait for each sample, in milliseconds.
const REPORTS_MS_PER_SAMPLE: u64 = 20;
/// The minimum delay before reconnecting.
const PAUSE_MIN: Duration = Duration::from_millis(200);
/// How long a run must be blocked before a warning is printed. The delay lets workers rejoin after a coordinator
/// restart. It is shorter than [`POLL_INTERVAL`], so the warning is printed the second time a poll finds the run
/// blocked.
const BLOCKED_FOR: Duration = Duration::from_secs(3);
/// The maximum number of notices remembered for deduplication.
const NOTICES_MAX: usize = 4_096;

/// Prints a run's progress from its coordinator's updates.
pub struct RunFollower<W: Write> {
    /// The console output.
    pub printer: RunPrinter<W>,
    run: SeenRun,
    notices: BTreeSet<String>,
    /// The reasons why the run is blocked, by their text.
    blocked: BTreeMap<String, Blockage>,
    /// Whether the most recent warning about an unwritable run directory still applies.
    is_unwritten: bool,
    has_warned_of_cuts: bool,
    reports_written: bool,
}

/// Tracks one reason why the run is blocked.
struct Blockage {
    /// When the reason last arose.
    since: Instant,
    is_printed: bool,
}

impl<W: Write> RunFollower<W> {
    /// Starts following `run`. `printer` must have printed only the header so far.
    pub fn new(mut printer: RunPrinter<W>, run: SeenRun) -> Self {
        report(&mut printer, &run);
        Self {
            printer,
            run,
            notices: BTreeSet::new(),
            blocked: BTreeMap::new(),
            is_unwritten: false,
            has_warned_of_cuts: false,
            reports_written: false,
        }
    }

    /// The run as last reported.
    pub fn run(&self) -> &SeenRun {
        &self.run
    }

    /// Whether no more updates are expected: the run has ended or paused, and its reports have been written.
    pub fn is_over(&self) -> bool {
        self.reports_written && self.run.state.is_at_rest()
    }

    /// Applies an update and returns any new lines for stderr.
    pub fn apply_update(&mut self, update: SeenUpdate, now: Instant) -> Vec<Message> {
        match update {
            SeenUpdate::Status(run) => return self.update(*run, now),
            SeenUpdate::Progress(ProgressEvent::Notice(notice)) => {
                let note = self.printer.note(&notice, REASON_CHARS_MAX);
                if self.notices.len() < NOTICES_MAX && self.notices.insert(note.text.clone()) {
                    return vec![note];
                }
            }
            SeenUpdate::Progress(ProgressEvent::Warning(warning)) => {
                return vec![self.printer.warning(&warning, REASON_CHARS_MAX)];
            }
            SeenUpdate::Progress(progress) => {
                if let ProgressEvent::GenerationEnded { index, .. } | ProgressEvent::Judged { index } =
                    progress
                {
                    // The update that announced this problem's start might have been lost.
                    self.printer.problem_started(index);
                }
                self.printer.print(&progress);
            }
            SeenUpdate::ReportsWritten => self.reports_written = true,
        }
        Vec::new()
    }

    fn update(&mut self, run: SeenRun, now: Instant) -> Vec<Message> {
        report(&mut self.printer, &run);
        if run.generation_slots > 0 {
            self.printer.begin();
        }
        // If the run has resumed, any reports written so far belong to an earlier pause.
        self.reports_written &= run.state.is_at_rest();

        let mut lines = self.blocked(&run, now);
        let is_unwritten = !run.unwritten.is_empty();
        match (self.is_unwritten, is_unwritten) {
            (false, true) => lines.push(Message::warning(unwritten_text(&run.unwritten))),
            (true, false) => lines.push("note: the run directory is writable again".into()),
            (false, false) | (true, true) => {}
        }
        lines.extend(
            self.printer
                .unless_warned(&run.failure_warning, &run.failure_topic),
        );
        if !run.time_limit_warning.is_empty() && !self.has_warned_of_cuts {
            self.has_warned_of_cuts = true;
            lines.push(Message::warning(&run.time_limit_warning));
        }

        self.is_unwritten = is_unwritten;
        self.run = run;
        lines
    }

    /// Returns messages for any change in the reasons why the run is blocked.
    fn blocked(&mut self, run: &SeenRun, now: Instant) -> Vec<Message> {
        let mut lines = Vec::new();
        let was_printed = self.blocked.values().any(|blockage| blockage.is_printed);
        self.blocked.retain(|why, _| run.warnings.contains(why));
        if was_printed && self.blocked.is_empty() && run.state == RunState::Active {
            lines.push(Message::from("note: the run is no longer blocked").with_kind(MessageKind::State));
        }

        for why in &run.warnings {
            let blockage = self.blocked.entry(why.clone()).or_insert(Blockage {
                since: now,
                is_printed: false,
            });
            // Warn immediately if the run is paused or has ended, since there may be no further update.
            let is_due =
                now.saturating_duration_since(blockage.since) >= BLOCKED_FOR || run.state.is_at_rest();
            if is_due && !blockage.is_printed {
                blockage.is_printed = true;
                lines.push(
                    Message::warning(format!("the run is blocked: {why}")).with_kind(MessageKind::State),
                );
            }
        }
        lines
    }

    /// Prints the results. `copy` is the name of the summary's local copy, if there is one.
    pub fn finish(&mut self, summary: &RunFigures, copy: Option<&str>) {
        self.printer.end(
            &summary.times,
            &summary.figures,
            &self.run.dir,
            copy,
            &self.run.state,
        );
    }
}

fn report<W: Write>(printer: &mut RunPrinter<W>, run: &SeenRun) {
    printer.reported = ProgressCounts::from(run);
    printer.capacity = RunCapacity {
        generation_slots: run.generation_slots,
        evaluation_slots: run.evaluation_slots,
        cores: run.cores,
    };
}

impl From<&SeenRun> for ProgressCounts {
    fn from(run: &SeenRun) -> Self {
        Self {
            generated: run.generated_n,
            settled: run.settled_count(),
            passed: run.passed_n,
            failed: run.failed_n,
            errors: run.errors_n,
            tokens: run.usage.total(),
            cost: run.cost_usd,
            in_progress: run.in_progress(),
            uneven_mean: run.uneven_mean,
            time_left: run.time_left,
        }
    }
}

/// Formats the warning that a run directory cannot be written.
pub(crate) fn unwritten_text(why: &str) -> String {
    format!("cannot write to the run directory: {why}")
}

/// Follows a run, reconnecting as needed, until it has ended or paused and its reports have been written. Returns the
/// contents of its summary.json.
///
/// # Errors
/// Fails if the coordinator rejects a request or does not produce the reports in time.
pub async fn to_the_end<W: Write>(
    client: &CoordinatorConnection,
    follower: &mut RunFollower<W>,
) -> anyhow::Result<Bytes> {
    let mut watcher = ClientWatcher {
        client,
        follower,
        is_lost: false,
        at_rest_since: None,
    };

    while !watcher.is_done() {
        let stream = watcher.open().await?;
        watcher.listen(stream).await?;
        if !watcher.is_done() {
            // Avoid a busy loop if the coordinator closes every stream immediately.
            tokio::time::sleep(PAUSE_MIN).await;
        }
    }

    loop {
        match fetch_summary(client, watcher.follower.run.run).await {
            Err(FetchError::Client(error)) if error.is_transient() => {
                watcher.report_loss(&error);
                tokio::time::sleep(PAUSE_MAX).await;
            }
            fetched => return fetched.context("fetch the summary"),
        }
    }
}

struct ClientWatcher<'a, W: Write> {
    client: &'a CoordinatorConnection,
    follower: &'a mut RunFollower<W>,
    /// Whether the user has been told that the connection is currently down.
    is_lost: bool,
    at_rest_since: Option<Instant>,
}

impl<W: Write> ClientWatcher<'_, W> {
    fn is_done(&self) -> bool {
        let more_ms = REPORTS_MS_PER_SAMPLE.saturating_mul(self.follower.run().problems_n);
        let is_late = |since: Instant| since.elapsed() >= REPORTS_MAX + Duration::from_millis(more_ms);
        self.follower.is_over() || self.at_rest_since.is_some_and(is_late)
    }

    fn apply_update(&mut self, update: SeenUpdate) {
        let now = Instant::now();
        for line in self.follower.apply_update(update, now) {
            self.follower.printer.print_line(line);
        }

        if self.follower.run.state.is_at_rest() {
            self.at_rest_since.get_or_insert(now);
        } else {
            self.at_rest_since = None;
        }
        self.follower.printer.update_bars();
    }

    /// Opens an update stream, retrying transient errors indefinitely.
    async fn open(&mut self) -> Result<Streaming<v1::RunUpdate>, ClientError> {
        let mut pause = PAUSE_MIN;
        loop {
            let mut control = self.client.control();
            let request = v1::WatchRunRequest {
                run: self.follower.run.run.into(),
            };
            match self.client.request_once(control.watch_run(request)).await {
                Ok(stream) => {
                    if std::mem::take(&mut self.is_lost) {
                        self.follower.printer.print_line(
                            Message::from("note: reconnected to the coordinator")
                                .with_kind(MessageKind::State),
                        );
                    }
                    // The new stream will repeat any announcement that the reports are written.
                    self.follower.reports_written = false;
                    return Ok(stream);
                }
                Err(error) if error.is_transient() => self.report_loss(&error),
                Err(error) => return Err(error),
            }

            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }

    fn report_loss(&mut self, error: &ClientError) {
        if self.is_lost {
            return;
        }
        self.is_lost = true;

        let line = match error {
            ClientError::NotNow { message } => format!("note: {message}"),
            ClientError::OutOfReach { .. } | ClientError::Refused { .. } | ClientError::Answer(_) => format!(
                "note: lost the connection to the coordinator at {}; reconnecting",
                self.client.address()
            ),
        };
        self.follower
            .printer
            .print_line(kept(line).with_kind(MessageKind::State));
    }

    /// Applies a stream's updates until the stream ends or no more updates are expected.
    async fn listen(&mut self, mut stream: Streaming<v1::RunUpdate>) -> Result<(), ClientError> {
        let first_poll = tokio::time::Instant::now() + POLL_INTERVAL;
        let mut poll_timer = tokio::time::interval_at(first_poll, POLL_INTERVAL);

        while !self.is_done() {
            tokio::select! {
                update = stream.message() => match update {
                    Ok(Some(update)) => self.apply_update(SeenUpdate::try_from(update)?),
                    Ok(None) => {
                        // Either the run has ended or the coordinator is shutting down.
                        self.poll_status().await;
                        return Ok(());
                    }
                    Err(status) => {
                        let error = self.client.error(&status);
                        return if error.is_transient() { Ok(()) } else { Err(error) };
                    }
                },
                _ = poll_timer.tick() => {
                    self.poll_status().await;
                    self.follower.printer.update_bars();
                }
            }
        }
        Ok(())
    }

    /// Polls the run's state. Errors are ignored because the stream reports them too.
    async fn poll_status(&mut self) {
        let mut control = self.client.control();
        let run = self.follower.run.run.into();
        let status = self
            .client
            .request_once(control.get_run(v1::GetRunRequest { run }));

        if let Ok(Ok(status)) = tokio::time::timeout(POLL_TIMEOUT, status).await
            && let Ok(run) = SeenRun::try_from(status)
        {
            self.apply_update(SeenUpdate::Status(Box::new(run)));
        }
    }
}

#[cfg(test)]
mod tests;

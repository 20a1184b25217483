//! The event loop that monitors the in-process server. Both `run` and `start` use it.
//!
//! All waiting happens in the event loop. Each command supplies a [`ServerObserver`], which prints output and decides when
//! the loop ends.

use std::time::Duration;

use anyhow::{Context, bail};
use roundhouse_core::ProgressEvent;
use roundhouse_proto::RunId;
use roundhouse_runtime::log::{Message, MessageKind};
use roundhouse_server::CoordinatorServer;
use roundhouse_server::driver::DriverHandle;
use roundhouse_server::failure_watch::EarlyFailures;
use roundhouse_server::failure_watch::FailureWarnings;
use tokio::task::{JoinError, JoinHandle};
use tokio::time::{Instant, sleep_until};

use crate::console::messages::kept;
use crate::console::signals::ShutdownSignals;
use roundhouse_results::writer::WriteErrors;
use roundhouse_storage::store::StoreHealth;
use roundhouse_text::line::{MESSAGE_CHARS_MAX, one_line};

/// The answer to Ctrl-C while the state cannot be saved. Queries wait until then, so the observer would stay silent.
const STOPPING_UNSAVED: &str = "stopping: waiting until the state can be saved; press Ctrl-C again to stop now, and \
                                repeat the unsaved work later";

/// A task that runs alongside the server. If it fails, the event loop ends. Any message that it returns is printed.
pub(crate) type SideTask = JoinHandle<anyhow::Result<Option<String>>>;

/// Reacts to what a server reports. A method ends the loop by returning `Some`.
pub(crate) trait ServerObserver {
    /// The result of the periodic query of the core.
    type Polled: Send + 'static;
    /// Why the loop ends.
    type RunEnd;

    /// Returns the interval between queries.
    fn poll_interval(&self) -> Duration;
    /// Starts a query. The query needs its own task, because the server may not answer until the loop has read more
    /// progress updates.
    fn poll(&mut self, events: DriverHandle) -> JoinHandle<Option<Self::Polled>>;
    fn on_poll(&mut self, polled: Self::Polled) -> Option<Self::RunEnd>;
    fn on_progress(&mut self, run: RunId, progress: ProgressEvent) -> Option<Self::RunEnd>;
    /// Handles Ctrl-C or SIGTERM. If the loop continues, a new query starts immediately.
    fn on_signal(&mut self) -> Option<Self::RunEnd>;
    /// Prints the warning that unusually many of a run's samples have failed early.
    fn on_failure_warning(&mut self, run: RunId, warning: &EarlyFailures);
    /// Returns the name to use for a run in messages.
    fn subject(&self, run: RunId) -> String;
    /// Prints a line to stderr.
    fn print(&self, line: impl Into<Message>);
}

/// Forwards the server's updates to `observer` until the observer ends the loop. `side_task` is set to `None` when that
/// task finishes.
///
/// # Errors
/// Fails if the server has stopped, the state can no longer be saved, or the side task has failed.
pub(crate) async fn follow<O: ServerObserver>(
    server: &mut CoordinatorServer,
    observer: &mut O,
    signals: &mut ShutdownSignals,
    side_task: &mut Option<SideTask>,
) -> anyhow::Result<O::RunEnd> {
    let mut polling = None;
    let mut next_poll = Instant::now();
    let mut unwritten = WriteErrors::new();
    let mut warned = FailureWarnings::new();

    loop {
        let mut end = None;
        tokio::select! {
            batch = server.progress.recv() => {
                let mut batch = batch.context("the coordinator stopped unexpectedly")?.into_iter();
                end = batch.find_map(|(run, progress)| observer.on_progress(run, progress));
            }
            Ok(()) = server.health.changed() => {
                let health = server.health.borrow_and_update().clone();
                observer.print(health_message(health)?.with_kind(MessageKind::State));
            }
            Ok(()) = server.unwritten.changed() => {
                let now = server.unwritten.borrow_and_update().clone();
                for line in write_messages(&unwritten, &now, |run| observer.subject(run)) {
                    observer.print(line);
                }
                unwritten = now;
            }
            Ok(()) = server.failure_warnings.changed() => {
                let now = server.failure_warnings.borrow_and_update().clone();
                for (run, warning) in now.iter().filter(|(run, _)| !warned.contains_key(run)) {
                    observer.on_failure_warning(*run, warning);
                }
                warned = now;
            }
            () = sleep_until(next_poll), if polling.is_none() => {
                next_poll = Instant::now() + observer.poll_interval();
                polling = Some(observer.poll(server.events.clone()));
            }
            polled = finished(&mut polling) => {
                end = polled.ok().flatten().and_then(|polled| observer.on_poll(polled));
            }
            message = finished(side_task) => {
                if let Some(line) = message?? {
                    observer.print(line);
                }
            }
            () = signals.next() => {
                polling = None;
                next_poll = Instant::now();
                end = observer.on_signal();
                if end.is_none() && *server.health.borrow() != StoreHealth::Well {
                    observer.print(kept(STOPPING_UNSAVED.to_owned()));
                }
            }
        }

        if let Some(end) = end {
            return Ok(end);
        }
    }
}

/// Returns the message for a change in the store's health, or an error if the store has failed permanently.
fn health_message(health: StoreHealth) -> anyhow::Result<Message> {
    match health {
        StoreHealth::Well => Ok("note: the state can be saved again".into()),
        StoreHealth::Failing {
            message,
            is_transient: true,
        } => Ok(Message::warning(format!(
            "cannot save the state: {message}; no results are lost, retrying"
        ))),
        StoreHealth::Failing { message, .. } => bail!("cannot save the state: {message}"),
    }
}

/// Returns a message for each run whose writes started to fail, or recovered, between `before` and `now`. `name`
/// returns a run's name.
fn write_messages(before: &WriteErrors, now: &WriteErrors, name: impl Fn(RunId) -> String) -> Vec<Message> {
    let mut lines = Vec::new();
    for (run, reason) in now.iter().filter(|(run, _)| !before.contains_key(run)) {
        let name = name(*run);
        let reason = one_line(reason, MESSAGE_CHARS_MAX);
        lines.push(Message::warning(format!(
            "{name}: cannot write to its directory: {reason}; no results are lost, retrying"
        )));
    }

    for run in before.keys().filter(|run| !now.contains_key(run)) {
        lines.push(format!("note: {}: its directory is writable again", name(*run)).into());
    }
    lines
}

/// Waits for the task and clears it, so that its result is returned only once. Never resolves if `task` is `None`.
async fn finished<T>(task: &mut Option<JoinHandle<T>>) -> Result<T, JoinError> {
    let Some(running) = task else {
        return std::future::pending().await;
    };
    let result = running.await;
    *task = None;
    result
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn write_failure_and_recovery_are_reported_once() {
        let messages =
            |before: &WriteErrors, now: &WriteErrors| write_messages(before, now, |_| "run a".to_owned());
        let run = RunId(Uuid::from_u128(1));
        let well = WriteErrors::new();
        let soon = WriteErrors::from([(run, "no room".to_owned())]);
        let still = WriteErrors::from([(run, "no room either".to_owned())]);
        let warning = "run a: cannot write to its directory: no room; no results are lost, retrying";
        assert_eq!(messages(&well, &soon), [Message::warning(warning)]);
        assert!(messages(&soon, &still).is_empty());
        assert_eq!(
            messages(&still, &well),
            [Message::from("note: run a: its directory is writable again")]
        );
    }
}

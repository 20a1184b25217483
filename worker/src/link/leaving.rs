//! The conditions under which a worker exits: it receives a signal, its parent process exits, it stays idle for too
//! long, it reaches its time limit, or the coordinator stays unreachable while the worker is finishing its jobs.

use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use roundhouse_proto::amounts::counted;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::link::{Link, LinkState};
use crate::log::print_message;

/// How long a worker that is finishing its last jobs waits for an unreachable coordinator.
pub(crate) const UNREACHABLE_MAX: Duration = Duration::from_secs(60);
/// How long before its time limit a worker stops accepting jobs.
const LAST_JOB_BEFORE_END: Duration = Duration::from_secs(10);
/// How long before its time limit a worker returns its remaining jobs. This leaves time to send a goodbye and to write
/// to disk.
const RETURN_BEFORE_END: Duration = Duration::from_secs(4);
/// How long a stopped worker waits until the logs of its external methods are stored. A local run waits longer for it.
const LOGS_TIMEOUT: Duration = Duration::from_secs(4);

/// The signals that stop a worker.
pub(crate) struct StopSignals {
    interrupt: Signal,
    terminate: Signal,
    /// Fires when the parent process exits. Set only if the worker was started as a child of another Roundhouse
    /// process.
    parent_ended: Option<oneshot::Receiver<()>>,
}

impl StopSignals {
    pub(crate) fn watch(with_parent: bool) -> anyhow::Result<Self> {
        let watch = |kind| signal(kind).context("watch for signals");
        Ok(Self {
            interrupt: watch(SignalKind::interrupt())?,
            terminate: watch(SignalKind::terminate())?,
            parent_ended: with_parent.then(watch_parent),
        })
    }

    pub(crate) async fn next(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}

/// Shuts the worker down on a signal. After the first signal, the worker has up to `limit` to receive in-flight model
/// responses and finish its running programs. It starts no new try, and returns each session to the coordinator as soon
/// as all its events are stored. After a second signal, all jobs are returned immediately.
///
/// A worker that runs as a child process exits immediately when its parent exits or when it receives SIGTERM. It
/// ignores Ctrl-C, which is meant for the parent. Any worker first awaits `stop_methods`, which stores their logs.
pub(crate) async fn on_signal(
    link: Arc<Link>,
    stop_methods: impl Future<Output = ()>,
    mut signals: StopSignals,
    limit: Duration,
) {
    if let Some(parent_ended) = signals.parent_ended.take() {
        tokio::select! {
            _ = parent_ended => {}
            _ = signals.terminate.recv() => {}
        }
    } else {
        signals.next().await;
        let held = link.finish();
        if held > 0 {
            print_message(format!(
                "finishing {} for at most {} s; press Ctrl-C again to return them to the coordinator",
                counted(held, "job"),
                limit.as_secs()
            ));
        }

        let _ = tokio::time::timeout(limit, signals.next()).await;
        report_returned(&link);
    }

    let mut state = link.state();
    tokio::select! {
        biased;
        _ = state.wait_for(|state| *state != LinkState::Up) => {}
        _ = tokio::time::timeout(LOGS_TIMEOUT, stop_methods) => {}
    }
    link.leave();
}

/// Tells the worker to shut down gracefully once it has been idle for `limit`.
pub(crate) async fn when_idle(link: Arc<Link>, limit: Duration) {
    let mut held_count = link.held_count();
    while held_count.wait_for(|count| *count == 0).await.is_ok() {
        if tokio::time::timeout(limit, held_count.changed()).await.is_err() {
            print_message(format!("no job for {} s, exiting", limit.as_secs()));
            link.finish();
            return;
        }
    }
}

/// Tells the worker to wind down shortly before its time limit, and makes it exit before the limit is reached.
pub(crate) async fn at_time_limit(link: Arc<Link>, end: Instant) {
    let before = |span| end.checked_sub(span).unwrap_or_else(Instant::now);

    tokio::time::sleep_until(before(LAST_JOB_BEFORE_END)).await;
    match link.finish() {
        0 => print_message("the time limit is near, exiting"),
        held => {
            let jobs = counted(held, "job");
            print_message(format!("the time limit is near, finishing {jobs}"));
        }
    }

    tokio::time::sleep_until(before(RETURN_BEFORE_END)).await;
    report_returned(&link);
    link.leave();
}

/// If the worker is finishing its last jobs, makes it exit once the coordinator has been unreachable for `limit`.
pub(crate) async fn when_unreachable(link: Arc<Link>, limit: Duration) {
    // Neither wait can fail while the link exists.
    let _ = link.is_finishing().wait_for(|is_finishing| *is_finishing).await;

    let mut state = link.state();
    let is_up = |state: &LinkState| *state == LinkState::Up;
    while state.wait_for(|state| !is_up(state)).await.is_ok() {
        if tokio::time::timeout(limit, state.wait_for(is_up)).await.is_err() {
            print_message(format!(
                "no connection to the coordinator for {} s, exiting",
                limit.as_secs()
            ));
            link.leave();
            return;
        }
    }
}

fn report_returned(link: &Link) {
    let held = *link.held_count().borrow();
    if held > 0 {
        print_message(format!("returning {} to the coordinator", counted(held, "job")));
    }
}

/// Detects the exit of the parent process, which holds the other end of stdin. A dedicated thread reads stdin, so that
/// busy tasks cannot delay the detection.
fn watch_parent() -> oneshot::Receiver<()> {
    let (ended_in, ended) = oneshot::channel();
    std::thread::spawn(move || {
        let mut byte = [0];
        let mut stdin = std::io::stdin().lock();
        while !matches!(stdin.read(&mut byte), Ok(0) | Err(_)) {}
        let _ = ended_in.send(());
    });
    ended
}

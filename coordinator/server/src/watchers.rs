//! Clients that watch a run. Each has a bounded queue of progress messages.
//!
//! The committer's thread fills the queues ([`crate::driver::CommandExecutor`]), and the streams in
//! [`crate::rpc`] drain them. Sending never blocks. A watcher that falls behind is disconnected, and receives
//! the complete status when it reconnects.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use roundhouse_core::ProgressEvent;
use roundhouse_proto::RunId;
use tokio::sync::mpsc;

/// The capacity of a watcher's queue. The watcher is disconnected if the queue overflows.
pub const QUEUE_MAX: usize = 4_096;

/// The watchers of all runs. Clones share the same watchers.
#[derive(Clone, Debug, Default)]
pub struct RunWatchers {
    table: Arc<Mutex<WatcherTable>>,
}

#[derive(Debug, Default)]
struct WatcherTable {
    is_closed: bool,
    by_run: BTreeMap<RunId, Vec<mpsc::Sender<Arc<ProgressEvent>>>>,
}

impl RunWatchers {
    /// Subscribes to a run's future progress, until the watcher falls behind or the coordinator stops.
    pub fn watch(&self, run: RunId) -> mpsc::Receiver<Arc<ProgressEvent>> {
        let (sender, receiver) = mpsc::channel(QUEUE_MAX);
        let mut table = self.table.lock();
        if !table.is_closed {
            let watchers = table.by_run.entry(run).or_default();
            // Prune closed watchers here, because a run without progress would otherwise keep them forever.
            watchers.retain(|watcher| !watcher.is_closed());
            watchers.push(sender);
        }
        receiver
    }

    /// Sends a run's progress to its watchers.
    pub fn send(&self, run: RunId, progress: &ProgressEvent) {
        let mut table = self.table.lock();
        let Some(watchers) = table.by_run.get_mut(&run) else {
            return;
        };

        let progress = Arc::new(progress.clone());
        watchers.retain(|watcher| watcher.try_send(Arc::clone(&progress)).is_ok());
        if watchers.is_empty() {
            table.by_run.remove(&run);
        }
    }

    /// Disconnects the watchers of a deleted run.
    pub fn forget(&self, run: RunId) {
        self.table.lock().by_run.remove(&run);
    }

    /// Disconnects all watchers, including any that connect later.
    pub fn close_all(&self) {
        let mut table = self.table.lock();
        table.is_closed = true;
        table.by_run.clear();
    }

    /// Whether the coordinator is stopping.
    pub fn is_closed(&self) -> bool {
        self.table.lock().is_closed
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    const RUN: RunId = RunId(Uuid::from_u128(1));
    const OTHER: RunId = RunId(Uuid::from_u128(2));

    fn all(progress: &mut mpsc::Receiver<Arc<ProgressEvent>>) -> Vec<ProgressEvent> {
        std::iter::from_fn(|| progress.try_recv().ok().map(Arc::unwrap_or_clone)).collect()
    }

    #[test]
    fn watcher_receives_only_its_run_in_order() {
        let watchers = RunWatchers::default();
        let mut first = watchers.watch(RUN);
        let mut other = watchers.watch(OTHER);
        let of_run = [
            ProgressEvent::GenerationStarted { index: 1 },
            ProgressEvent::Judged { index: 1 },
        ];
        let of_other = ProgressEvent::Notice("hello".into());
        watchers.send(RUN, &of_run[0]);
        watchers.send(OTHER, &of_other);
        watchers.send(RUN, &of_run[1]);
        assert_eq!(all(&mut first), of_run);
        assert_eq!(all(&mut other), [of_other]);
    }

    #[test]
    fn only_slow_watcher_is_disconnected() {
        let watchers = RunWatchers::default();
        let mut slow = watchers.watch(RUN);
        let mut quick = watchers.watch(RUN);
        let mut seen = 0;
        for index in 0..=u32::try_from(QUEUE_MAX).unwrap_or(u32::MAX) {
            watchers.send(RUN, &ProgressEvent::Judged { index });
            seen += all(&mut quick).len();
        }
        assert_eq!(seen, QUEUE_MAX + 1);
        assert_eq!(all(&mut slow).len(), QUEUE_MAX);
        assert!(slow.is_closed() && !quick.is_closed());
        assert!(!watchers.is_closed());
    }

    #[test]
    fn stopping_disconnects_current_and_future_watchers() {
        let watchers = RunWatchers::default();
        let before = watchers.watch(RUN);
        watchers.close_all();
        let after = watchers.watch(RUN);
        assert!(before.is_closed() && after.is_closed() && watchers.is_closed());
    }
}

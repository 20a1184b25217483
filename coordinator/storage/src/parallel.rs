//! Runs disk operations concurrently. The disk schedules concurrent operations better than sequential ones, and several
//! syncs can share one flush.

use std::num::NonZeroUsize;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

/// The maximum number of threads that a single call uses to wait for the disk.
const THREADS_MAX: NonZeroUsize = NonZeroUsize::new(16).expect("16 is not 0");

/// Calls `call` on all items concurrently. If any calls fail, returns one of the errors.
pub fn for_each_concurrently<I: Sync, E: Send>(
    items: &[I],
    call: impl Fn(&I) -> Result<(), E> + Sync,
) -> Result<(), E> {
    if let [only] = items {
        return call(only);
    }

    let next = AtomicUsize::new(0);
    let work = || {
        while let Some(item) = items.get(next.fetch_add(1, Ordering::Relaxed)) {
            call(item)?;
        }
        Ok(())
    };

    thread::scope(|scope| {
        let thread_count = THREADS_MAX.get().min(items.len());
        let threads: Vec<_> = (0..thread_count).map(|_| scope.spawn(work)).collect();
        threads.into_iter().try_for_each(join_or_panic)
    })
}

/// Waits for a thread's result. If that thread has panicked, its panic continues in the caller.
pub(crate) fn join_or_panic<T>(thread: thread::ScopedJoinHandle<'_, T>) -> T {
    thread
        .join()
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

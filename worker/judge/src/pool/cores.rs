//! Lets the pools of several processes take turns on the host's cores, by locking one file per core.
//!
//! A sandbox holds a core's lock for one run, and an exclusive run holds all locks. The kernel releases the locks of a
//! process that dies. A wait is bounded by the wall-clock limits of the runs ahead of it, unless a process is suspended
//! while it holds a lock.

use std::fs::{File, TryLockError};
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::{FairMutex, FairMutexGuard};
use tracing::warn;

use super::LOG_TARGET;

/// The locks of the cores that this process may use.
#[derive(Debug)]
pub(super) struct CoreLocks {
    /// The CPU numbers in ascending order, each with its files. A file lock does not exclude the threads that share its
    /// descriptor, so the mutex does that.
    cores: Vec<(usize, FairMutex<CoreFiles>)>,
    /// Spreads the waits of unpinned sandboxes over the cores.
    next: AtomicUsize,
}

#[derive(Debug)]
struct CoreFiles {
    /// Locked while a program runs on the core.
    running: File,
    /// Locked by the process whose turn is next. File locks are not fair, so without this lock a busy process would
    /// take the core again before a waiting process woke up.
    waiting: File,
}

/// A locked core. Dropping it releases the core.
#[derive(Debug)]
pub(super) struct HeldCore<'l>(FairMutexGuard<'l, CoreFiles>);

impl CoreLocks {
    /// Opens or creates the lock files of `cpus`, which must be in ascending order and not empty.
    pub(super) fn open(directory: &Path, cpus: &[usize]) -> io::Result<Self> {
        let open = |name: String| {
            let file = File::options()
                .create(true)
                .append(true)
                .open(directory.join(name))?;
            // Fail now if the file system has no locks.
            match file.try_lock() {
                Ok(()) => file.unlock().map(|()| file),
                Err(TryLockError::WouldBlock) => Ok(file),
                Err(TryLockError::Error(error)) => Err(error),
            }
        };
        let core = |cpu: &usize| {
            let (running, waiting) = (open(format!("{cpu}.running"))?, open(format!("{cpu}.waiting"))?);
            Ok((*cpu, FairMutex::new(CoreFiles { running, waiting })))
        };
        Ok(Self {
            cores: cpus.iter().map(core).collect::<io::Result<_>>()?,
            next: AtomicUsize::new(std::process::id() as usize),
        })
    }

    /// Locks the core `pinned`, or any core if that is `None`, unless it is in use or another process waits for it.
    pub(super) fn try_one(&self, pinned: Option<usize>) -> Option<HeldCore<'_>> {
        let cores = self.cores.iter();
        let mut allowed = cores.filter(|(cpu, _)| pinned.is_none_or(|pinned| pinned == *cpu));
        allowed.find_map(|(_, files)| {
            let files = files.try_lock()?;
            files.waiting.try_lock().ok()?;
            let is_locked = files.running.try_lock().is_ok();
            report(files.waiting.unlock());
            is_locked.then(|| HeldCore(files))
        })
    }

    /// Waits for the core `pinned`, or for an arbitrary core if that is `None`.
    pub(super) fn wait_for_one(&self, pinned: Option<usize>) -> HeldCore<'_> {
        let own = self.cores.iter().position(|(cpu, _)| Some(*cpu) == pinned);
        let at = own.unwrap_or_else(|| self.next.fetch_add(1, Ordering::Relaxed) % self.cores.len());
        wait_for(&self.cores[at].1)
    }

    /// Waits for all cores. The caller must hold none. All processes lock them in the same order, which prevents a
    /// deadlock.
    pub(super) fn wait_for_all(&self) -> Vec<HeldCore<'_>> {
        self.cores.iter().map(|(_, files)| wait_for(files)).collect()
    }
}

impl Drop for HeldCore<'_> {
    fn drop(&mut self) {
        report(self.0.running.unlock());
    }
}

fn wait_for(files: &FairMutex<CoreFiles>) -> HeldCore<'_> {
    let files = files.lock();
    report(files.waiting.lock());
    report(files.running.lock());
    report(files.waiting.unlock());
    HeldCore(files)
}

/// Logs a failed lock operation. The run goes ahead, since the judge also copes with a busy host.
fn report(result: io::Result<()>) {
    if let Err(error) = result {
        warn!(target: LOG_TARGET, %error, "a core's lock failed");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn held_core_excludes_other_pools() -> io::Result<()> {
        let directory = tempfile::tempdir()?;
        let open = || CoreLocks::open(directory.path(), &[2, 5]);
        let (ours, theirs) = (open()?, open()?);
        let free = |locks: &CoreLocks| [Some(2), Some(5), None].map(|cpu| locks.try_one(cpu).is_some());
        let one = ours.wait_for_one(Some(5));
        assert_eq!([free(&ours), free(&theirs)], [[true, false, true]; 2]);
        drop(one);
        let all = ours.wait_for_all();
        assert_eq!([free(&ours), free(&theirs)], [[false; 3]; 2]);
        drop(all);
        assert_eq!(free(&theirs), [true; 3]);
        Ok(())
    }
}

//! What all methods on one worker share: the worker's secrets, its terminal, preloaded modules, and the signal that it is about to exit.

use std::io;
use std::path::PathBuf;

use tokio::sync::watch;

use super::preload::Preloads;
use super::secrets::LogMask;
use super::terminal::DebugTerminal;

/// The worker, as its methods see it.
pub(crate) struct MethodHost {
    pub(super) mask: LogMask,
    /// The flag with which the user lowers the number of methods that run at once.
    pub(super) slots_flag: &'static str,
    /// Set for a local run of one sample.
    pub(super) terminal: Option<DebugTerminal>,
    /// Set if other local runs may overlap with this worker's. Their methods take turns on a file through this directory.
    pub(crate) lock_dir: Option<PathBuf>,
    pub(super) preloads: Preloads,
    /// Each running method holds a receiver until its log is stored.
    pub(super) is_exiting: watch::Sender<bool>,
}

impl MethodHost {
    /// Describes a worker whose endpoints have these `keys`.
    pub(crate) fn new(keys: impl Iterator<Item = String>, slots_flag: &'static str) -> Self {
        Self {
            mask: LogMask::new(keys),
            slots_flag,
            terminal: None,
            lock_dir: None,
            preloads: Preloads::default(),
            is_exiting: watch::Sender::new(false),
        }
    }

    /// Lets the methods use this process's controlling terminal.
    pub(crate) fn attach_terminal(&mut self) -> io::Result<()> {
        self.terminal = Some(DebugTerminal::open()?);
        Ok(())
    }

    /// Stops all methods, and waits until their logs are stored.
    pub(crate) async fn stop_methods(&self) {
        self.is_exiting.send_replace(true);
        self.is_exiting.closed().await;
    }
}

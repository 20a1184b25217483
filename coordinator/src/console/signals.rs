//! Shutdown signals: Ctrl-C and SIGTERM.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use tokio::signal::unix::{Signal, SignalKind, signal};

use super::exit_code::INTERRUPTED;

/// The number of [`ShutdownSignals`] that exist.
static LISTENER_COUNT: AtomicUsize = AtomicUsize::new(0);
/// See [`was_signalled`].
static WAS_SIGNALLED: AtomicBool = AtomicBool::new(false);

/// Receives shutdown signals. A signal that arrives while no caller is waiting is not lost.
#[derive(Debug)]
pub struct ShutdownSignals {
    interrupt: Signal,
    terminate: Signal,
}

impl ShutdownSignals {
    /// Installs the signal handlers. After this call, the signals do not terminate the process.
    ///
    /// # Errors
    /// Fails if the signal handlers cannot be installed.
    pub fn listen() -> std::io::Result<Self> {
        let interrupt = signal(SignalKind::interrupt())?;
        let terminate = signal(SignalKind::terminate())?;
        LISTENER_COUNT.fetch_add(1, Ordering::SeqCst);
        Ok(Self { interrupt, terminate })
    }

    /// Waits for the next signal.
    ///
    /// # Cancel safety
    /// This method is cancel safe: no signal is lost.
    pub async fn next(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}

impl Drop for ShutdownSignals {
    fn drop(&mut self) {
        LISTENER_COUNT.fetch_sub(1, Ordering::SeqCst);
    }
}

/// Whether a shutdown signal has arrived since [`exit_on_unawaited_signal`]. This is how a run learns of a signal that
/// another run has received before this one began to listen.
pub fn was_signalled() -> bool {
    WAS_SIGNALLED.load(Ordering::SeqCst)
}

/// Makes a shutdown signal end the process whenever nothing else listens for it. A command that follows several runs
/// needs this between them, because signal handlers stay installed after their listener is gone.
///
/// # Errors
/// Fails if the signal handlers or their thread cannot be created.
#[expect(
    clippy::disallowed_methods,
    reason = "it stands in for the default action of the signals"
)]
pub fn exit_on_unawaited_signal() -> std::io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .build()?;
    let mut signals = {
        let _context = runtime.enter();
        ShutdownSignals::listen()?
    };

    let watch = async move {
        loop {
            signals.next().await;
            WAS_SIGNALLED.store(true, Ordering::SeqCst);
            if LISTENER_COUNT.load(Ordering::SeqCst) == 1 {
                std::process::exit(INTERRUPTED.into());
            }
        }
    };
    std::thread::Builder::new()
        .spawn(move || runtime.block_on(watch))
        .map(drop)
}

//! Holds back the output of a run that has started beside an earlier one, until it is that run's turn on the console.
//!
//! A backlog keeps actions and not text, because what an experiment prints depends on what it has printed before.

use std::cell::RefCell;
use std::sync::Arc;

use parking_lot::Mutex;

/// A backlog of this length takes no more lines from child processes. All other output is a few lines for each sample.
const LENGTH_MAX: usize = 100_000;

type PrintAction = Box<dyn FnOnce() + Send>;

thread_local! {
    static CURRENT: RefCell<Option<Backlog>> = const { RefCell::new(None) };
}

/// The output of one run. Clones share it.
#[derive(Clone)]
pub struct Backlog {
    /// The run's place in its experiment, such as `[2/6]`.
    place: String,
    /// `None` once the run has the console.
    actions: Arc<Mutex<Option<Vec<PrintAction>>>>,
}

impl Backlog {
    /// Creates the backlog of the run at `place`.
    pub fn new(place: String) -> Self {
        Self {
            place,
            actions: Arc::new(Mutex::new(Some(Vec::new()))),
        }
    }

    /// Sends the output of this thread through the backlog.
    pub fn attach(self) {
        CURRENT.set(Some(self));
    }

    /// Prints what is held, and lets all further output through. The calling thread must not be attached.
    pub fn release(&self) {
        // The lock keeps new output from overtaking.
        let mut actions = self.actions.lock();
        for print in actions.take().unwrap_or_default() {
            print();
        }
    }
}

/// Calls `print` as soon as this thread's run has the console, which is usually at once.
pub fn in_turn(print: impl FnOnce() + Send + 'static) {
    if let Some(backlog) = current()
        && let Some(actions) = &mut *backlog.actions.lock()
    {
        actions.push(Box::new(print));
        return;
    }
    print();
}

/// Returns a function that gives another thread this thread's backlog.
pub fn inheritance() -> impl Fn() + Send + Sync + 'static {
    let backlog = current();
    move || CURRENT.set(backlog.clone())
}

/// Returns the place of this thread's run, while its output is held.
pub(super) fn held_place() -> Option<String> {
    let backlog = current()?;
    let is_held = backlog.actions.lock().is_some();
    is_held.then_some(backlog.place)
}

pub(super) fn is_held() -> bool {
    held_length().is_some()
}

pub(super) fn is_full() -> bool {
    held_length().is_some_and(|length| length >= LENGTH_MAX)
}

fn held_length() -> Option<usize> {
    current()?.actions.lock().as_ref().map(Vec::len)
}

fn current() -> Option<Backlog> {
    CURRENT.with_borrow(Clone::clone)
}

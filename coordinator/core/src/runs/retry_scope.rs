//! Says which errors a retry reopens.

use roundhouse_proto::{ErrorCause, Failure};

/// Which errors a retry reopens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetryScope {
    /// Every error.
    All,
    /// Every error except [`ErrorCause::Crash`]. Further tries would favour a method that crashes at random.
    Losses,
}

impl RetryScope {
    pub(crate) fn includes(self, failure: &Failure) -> bool {
        self == Self::All || failure.cause != ErrorCause::Crash
    }
}

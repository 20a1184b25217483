//! Tells a method's own failures from the samples that were lost or refused, and says which of them a retry reopens.

use roundhouse_proto::{Failure, FailureClass};
use serde::{Deserialize, Serialize};

/// How a worker's message goes on after the name of a method that failed by itself.
const CRASHES: [&str; 5] = [
    "ended with ",
    "did not end within ",
    "printed more than ",
    "returned more than ",
    "exited before ",
];
/// The HTTP statuses with which a server rejects a request for its content.
const REFUSALS: [&str; 4] = ["400 ", "413 ", "422 ", "451 "];

/// Why a sample ended with an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ErrorCause {
    /// The method itself crashed or ran out of time.
    Crash,
    /// The server rejected a request for its content.
    Refusal,
    /// The server, a worker or the judge lost the sample.
    Loss,
}

impl ErrorCause {
    /// Reads the cause from the start of the message, which is all that stored runs have. What a
    /// method or a server wrote comes later in it.
    pub fn from_failure(failure: &Failure) -> Self {
        let mut message = failure.message.as_str();
        if let Some((attempts, last)) = message.split_once(": ")
            && attempts.starts_with("given up after ")
        {
            message = last;
        }

        let has_form = |subject: &str, name_end: &str, faults: &[&str]| {
            let parts = message
                .strip_prefix(subject)
                .and_then(|rest| rest.split_once(name_end));
            parts.is_some_and(|(_, rest)| faults.iter().any(|fault| rest.starts_with(fault)))
        };

        if has_form("the method `", "` ", &CRASHES) {
            Self::Crash
        } else if failure.class == FailureClass::Model && has_form("endpoint `", "`: ", &REFUSALS) {
            Self::Refusal
        } else {
            Self::Loss
        }
    }
}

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
        self == Self::All || ErrorCause::from_failure(failure) != ErrorCause::Crash
    }
}

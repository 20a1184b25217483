//! External methods: a user's executables and Python functions, which generation workers run in place of a built-in method.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::digest::{Digest, Payload};
use crate::session::SessionEvent;

/// The identity of an external method. It contains no path, because only a worker's operator decides what that worker
/// executes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct MethodId {
    /// The name in reports and messages.
    pub name: String,
    /// The SHA-256 of the file.
    pub sha256: Digest,
    /// The Python function to call in that file, or `None` if the file is an executable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub function: Option<String>,
}

impl MethodId {
    /// Whether both run the same code, under any name. A run goes only to workers that have such a method.
    pub fn is_same_code(&self, other: &Self) -> bool {
        self.sha256 == other.sha256 && self.function == other.function
    }
}

/// Selects the workers' methods that a run may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MethodSelector<'a> {
    /// The run's method.
    pub id: &'a MethodId,
    /// Whether the name has to match, as well as the code.
    pub is_named: bool,
}

impl MethodSelector<'_> {
    /// Whether any of the `offered` methods will do.
    pub fn is_among<'m>(self, offered: impl IntoIterator<Item = &'m MethodId>) -> bool {
        let mut same_code = offered.into_iter().filter(|method| method.is_same_code(self.id));
        same_code.any(|method| !self.is_named || method.name == self.id.name)
    }
}

/// The external method of a run, with its limits for each sample.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExternalMethod {
    /// Which method to run.
    pub id: MethodId,
    /// How long the method may run, not counting the time in which it has a model call or a test in progress.
    pub timeout_ms: u64,
    /// The maximum number of model calls.
    pub calls_max: u32,
    /// The values of `--method-arg`, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub arguments: BTreeMap<String, Value>,
}

impl ExternalMethod {
    /// The highest value of `calls_max`, and the maximum number of test runs for one sample. The events of a session
    /// then stay below [`crate::wire::EVENTS_MAX`].
    pub const STEPS_MAX: u32 = 1_000;
    /// The maximum length of [`Self::arguments_json`], in bytes.
    pub const ARGUMENTS_BYTES_MAX: usize = 16 << 10;

    /// Returns the arguments as a JSON object, or an empty text if there are none.
    pub fn arguments_json(&self) -> String {
        if self.arguments.is_empty() {
            return String::new();
        }
        serde_json::json!(self.arguments).to_string()
    }
}

/// What went wrong in one start of an external method.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MethodEnding {
    /// The number of requests that the endpoint refused.
    pub refused: u32,
    /// Why it refused the first of them.
    pub refusal: String,
    /// Whether refusals kept the method from getting any reply of the model.
    pub is_shut_out: bool,
    /// Set if the method crashed or hung.
    pub crash: Option<MethodCrash>,
    /// Set if the method was interrupted: the end of what it had printed. Its calls may still be in flight.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub interrupted_log: Option<Payload>,
}

impl MethodEnding {
    /// Returns the log of a method that has crashed or was interrupted.
    pub fn log(&self) -> Option<&Payload> {
        let crash_log = self.crash.as_ref().map(|crash| &crash.log);
        crash_log.or(self.interrupted_log.as_ref())
    }

    /// Returns the ending that counts for a session. A method starts from its beginning each time, so that is the last.
    pub fn last_in(events: &[SessionEvent]) -> Option<&Self> {
        events.iter().rev().find_map(|event| match event {
            SessionEvent::MethodEnded(ending) => Some(ending),
            _ => None,
        })
    }
}

/// What remains of a method that crashed or hung.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MethodCrash {
    /// What it printed.
    pub log: Payload,
    /// Its test runs, as text.
    pub tests: Payload,
}

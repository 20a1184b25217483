//! Tells a server that rejects every request from one that rejects certain prompts.
//!
//! A wrong setting or an expired key has every request rejected from some moment on. So a prompt is to blame only if the
//! server has answered a later problem, or if only the last problem is left.

use std::collections::BTreeSet;

/// How the model's server has dealt with a sample.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerResponse {
    /// The sample's session has ended without an error.
    Answered,
    /// The server has rejected one of its requests.
    Rejected,
    /// The sample is unfinished, or has another error.
    Unknown,
}

/// Whether a run's rejections may be due to an outage. `samples` has the problem and the response of each sample, in the
/// order of the run.
pub fn ends_in_outage<P: Ord>(samples: impl DoubleEndedIterator<Item = (P, ServerResponse)>) -> bool {
    let mut rejected_problems = BTreeSet::new();
    for (problem, response) in samples.rev() {
        match response {
            ServerResponse::Answered => return rejected_problems.len() > 1,
            ServerResponse::Rejected => _ = rejected_problems.insert(problem),
            ServerResponse::Unknown => {}
        }
    }
    true
}

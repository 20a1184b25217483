//! Tells the user of a new experiment that another one has already paid for its runs.

use roundhouse_proto::shell::shell_word;
use roundhouse_results::output::retry::FRESH_PREFIX;
use roundhouse_text::line::{NAME_CHARS_MAX, one_line};

use super::Step;
use crate::messages::list::MessageList;
use crate::request::Reuse;

/// The most experiments that a coordinator is asked about.
pub const SEARCHED_MAX: usize = 32;

/// Whether `step` pays for samples, in an `experiment` that is not meant to draw fresh ones.
pub fn may_help(experiment: &str, reuse: Reuse, step: &Step) -> bool {
    let is_confirming = reuse == Reuse::Nothing || experiment.starts_with(FRESH_PREFIX);
    !is_confirming && step.unpaid_count() > 0 && step.run.extraction_version.is_some()
}

/// Names the experiment that has the runs.
pub fn point_to(neighbour: &str, messages: &mut MessageList) {
    let name = one_line(neighbour, NAME_CHARS_MAX);
    messages.notice(format!(
        "the experiment `{name}` has finished runs with these settings, but this one draws its own samples"
    ));
    messages.hint(format!(
        "to use those runs instead, repeat the command with `--name {}`",
        shell_word(&name)
    ));
}

//! Says what to do after an external method has crashed.

use roundhouse_core::views::status::RunState;
use roundhouse_proto::{Failure, ProblemSpec};
use roundhouse_results::model::retry::ErrorCause;
use roundhouse_text::line::{MESSAGE_CHARS_MAX, NAME_CHARS_MAX, one_line};
use roundhouse_worker::external::NO_DEBUGGER;

use super::messages::{hint, notice};

/// A sample whose method has crashed or timed out.
pub struct SampleCrash {
    /// The name of the sample's directory.
    name: String,
    /// The problem's id in the data set.
    source_id: String,
    is_at_breakpoint: bool,
    lacks_parts: bool,
}

/// The run of such a sample.
pub struct CrashedRun<'a> {
    /// How it has ended.
    pub state: &'a RunState,
    /// Its directory, as an argument of a command.
    pub dir: &'a str,
    /// Whether a repeated command gets the replies of this one.
    pub keeps_replies: bool,
    /// The command that retries its errors.
    pub retry: &'a str,
}

impl SampleCrash {
    /// Returns `None` if the failure has another cause.
    pub fn from_failure(problem: &ProblemSpec, failure: &Failure) -> Option<Self> {
        (ErrorCause::from_failure(failure) == ErrorCause::Crash).then(|| Self {
            name: one_line(&problem.name, NAME_CHARS_MAX),
            source_id: one_line(&problem.source_id, NAME_CHARS_MAX),
            is_at_breakpoint: failure.message.contains(NO_DEBUGGER),
            lacks_parts: ["question", "starter_code", "difficulty"].iter().any(|name| {
                let missing = format!("'Problem' object has no attribute '{name}'");
                failure.message.contains(&missing)
            }),
        })
    }

    /// Prints why the run is unfinished, and the commands that lead on.
    pub fn explain(&self, run: &CrashedRun<'_>) {
        let reason = one_line(run.state.reason(), MESSAGE_CHARS_MAX);
        if run.state.is_over() {
            notice!("the run is incomplete: {reason}");
        } else {
            notice!("the run has stopped: {reason}");
        }

        hint!(
            "`coordinator show {} {}` prints the calls and the log of the first crash",
            run.dir,
            self.name
        );
        if self.lacks_parts {
            hint!(
                "a run, a coordinator or a worker of release 0.7 has only the problem's `statement`; upgrade all of \
                 them, and start a new run"
            );
            return;
        }

        if run.keeps_replies {
            hint!("mend the method and repeat your command; the replies that you have paid for are reused");
        } else {
            hint!(
                "mend the method and repeat your command; add `--name NAME`, so that after later edits you pay only \
                 for new requests"
            );
        }
        if !self.is_at_breakpoint {
            hint!("to try again without an edit, run `{}`", run.retry);
        }
    }

    /// Returns the problem's id in the data set, if the sample has reached a breakpoint.
    pub fn problem_at_breakpoint(&self) -> Option<&str> {
        self.is_at_breakpoint.then_some(&self.source_id)
    }
}

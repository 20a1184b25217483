//! Says what to do after an external method has crashed.

use roundhouse_core::views::status::RunState;
use roundhouse_proto::{CrashKind, ErrorCause, Failure, ProblemSpec};
use roundhouse_text::line::{MESSAGE_CHARS_MAX, NAME_CHARS_MAX, one_line};

use super::messages::{hint, notice};

/// A sample whose method has crashed or timed out.
pub struct SampleCrash {
    /// The name of the sample's directory.
    name: String,
    /// The problem's id in the data set.
    source_id: String,
    /// The error, which names the exception.
    message: String,
    kind: Option<CrashKind>,
}

/// The run of such a sample.
pub struct CrashedRun<'a> {
    /// How it has ended.
    pub state: &'a RunState,
    /// Its directory, as an argument of a command.
    pub dir: &'a str,
    /// The command that downloads that directory, if it is on another host.
    pub fetch: Option<&'a str>,
    /// Whether a repeated command gets the replies of this one.
    pub keeps_replies: bool,
    /// The command that retries its errors. In an experiment there is none, since the user's own command does that.
    pub retry: Option<&'a str>,
    /// The command that runs the sample in the debugger, if it has reached a breakpoint.
    pub debugger: Option<&'a str>,
}

impl SampleCrash {
    /// Returns `None` if the failure has another cause.
    pub fn from_failure(problem: &ProblemSpec, failure: &Failure) -> Option<Self> {
        (failure.cause == ErrorCause::Crash).then(|| Self {
            name: one_line(&problem.name, NAME_CHARS_MAX),
            source_id: one_line(&problem.source_id, NAME_CHARS_MAX),
            message: one_line(&failure.message, MESSAGE_CHARS_MAX),
            kind: failure.crash,
        })
    }

    /// Prints why the run is unfinished, and how to go on.
    pub fn explain(&self, run: &CrashedRun<'_>) {
        let Self { name, message, .. } = self;
        let reason = one_line(run.state.reason(), MESSAGE_CHARS_MAX);
        if self.kind == Some(CrashKind::DebuggerQuit) {
            notice!("you have left the debugger, so {name} has no score");
        } else if run.state.is_over() {
            notice!("the run is incomplete: {reason}\n  {name}: {message}");
        } else {
            notice!("the run has stopped: {reason}\n  {name}: {message}");
        }

        match (self.kind, run.debugger) {
            (Some(CrashKind::DebuggerQuit), _) => hint_retry(run),
            (Some(CrashKind::MissingPart), _) => {
                hint!(
                    "a run that began with release 0.7 has only the problem's `statement`; start a new run"
                );
            }
            (Some(CrashKind::NoDebugger), Some(command)) => {
                hint!("to use the debugger, run that sample alone in a terminal: `{command}`");
            }
            (Some(CrashKind::NoDebugger), None) => self.hint_mending(run),
            (None, _) => {
                self.hint_mending(run);
                hint_retry(run);
            }
        }
    }

    /// Returns the problem's id in the data set, if the sample has reached a breakpoint without a terminal.
    pub fn problem_at_breakpoint(&self) -> Option<&str> {
        (self.kind == Some(CrashKind::NoDebugger)).then_some(&self.source_id)
    }

    fn hint_mending(&self, run: &CrashedRun<'_>) {
        let replies = if run.keeps_replies {
            "the replies that you have paid for are reused"
        } else {
            "add `--name NAME`, so that after later edits you pay only for new requests"
        };
        let fetch = run
            .fetch
            .map(|command| format!("after `{command}`, "))
            .unwrap_or_default();

        hint!(
            "mend the method and repeat your command; {replies}; {fetch}`coordinator show {} {}` prints the calls \
             and the log of the first crash",
            run.dir,
            self.name
        );
    }
}

fn hint_retry(run: &CrashedRun<'_>) {
    if let Some(command) = run.retry {
        hint!("to try again without an edit, run `{command}`");
    }
}

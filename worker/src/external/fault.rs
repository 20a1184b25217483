//! Describes why a method gave no answer: briefly for the sample's error, and in full for its log.

use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::ExitStatus;
use std::sync::atomic::{AtomicBool, Ordering};

use roundhouse_proto::text::last_chars;
use roundhouse_proto::{CrashKind, ErrorCause, Failure, FailureClass};
use roundhouse_runtime::log::Message;
use roundhouse_text::line::one_line;
use rustix::process::Signal;

use super::traceback::Traceback;
use crate::log::print_message;

/// How much of an exception or of a last line a failure quotes, in characters.
const QUOTED_CHARS: usize = 200;
/// How much of the end of standard error the worker prints for the first failure of a method, in characters.
const PRINTED_CHARS: usize = 4_000;
/// How much of the end of standard error is searched for a traceback, in characters.
const SEARCHED_CHARS: usize = 64 << 10;
/// How the runner and `faulthandler` begin the stacks of a process that is stopped or has died.
const STACK_HEADINGS: [&str; 3] = [
    "The method was stopped here",
    "Stack (most recent call first):",
    "Fatal Python error:",
];
/// A shell or a launcher that has lost its child to a signal exits with this number plus the signal's.
pub(super) const SIGNAL_EXIT_BASE: i32 = 128;

/// Whether this process has printed a method's standard error. One traceback is enough, since a faulty method usually
/// fails on every problem.
static HAS_PRINTED: AtomicBool = AtomicBool::new(false);

/// A method's process that has crashed or hung.
pub(super) struct MethodFault<'a> {
    pub(super) class: FailureClass,
    pub(super) cause: ErrorCause,
    /// The method's name.
    pub(super) name: &'a str,
    pub(super) is_function: bool,
    /// What happened to it.
    pub(super) event: String,
    /// Set if it ended by itself.
    pub(super) status: Option<ExitStatus>,
    pub(super) stdout: &'a str,
    pub(super) stderr: &'a str,
    /// The worker's variables that the method did not get.
    pub(super) withheld: Vec<String>,
    /// The flag that sets how many methods run at once.
    pub(super) slots_flag: &'a str,
}

impl MethodFault<'_> {
    /// Returns the sample's error. It names only the withheld variables that the end of standard error mentions.
    pub(super) fn failure(&self) -> Failure {
        let mut message = self.summary();

        let stderr = last_chars(self.stderr.trim(), PRINTED_CHARS);
        let mut mentioned = self.withheld.clone();
        mentioned.retain(|name| stderr.contains(name));
        if !mentioned.is_empty() {
            message += &format!("; it did not get `{}`", mentioned.join("`, `"));
        }

        let is_explained = self.exception().is_some() || self.stopping_place().is_some() || self.was_killed();
        if !is_explained && let Some(line) = stderr.lines().next_back() {
            message += &format!("; its standard error ends with: {}", one_line(line, QUOTED_CHARS));
        }
        let failure = Failure::new(self.class, message);
        if self.cause != ErrorCause::Crash {
            return failure;
        }
        let kind = self
            .exception()
            .and_then(|traceback| CrashKind::from_exception(traceback.ending));
        failure.into_crash(kind)
    }

    /// Returns everything that the method printed, and what became of it.
    pub(super) fn log(&self) -> String {
        let mut log = joined_output(self.stdout, self.stderr);
        log += &format!("\n[{}]\n", self.summary());
        if let Some(note) = self.note_on_variables() {
            log += &format!("[{note}]\n");
        }
        log
    }

    /// Prints the end of standard error, unless this process has done so for an earlier fault.
    pub(super) fn print_once(&self) {
        let stderr = last_chars(self.stderr.trim(), PRINTED_CHARS);
        if stderr.is_empty() || HAS_PRINTED.swap(true, Ordering::Relaxed) {
            return;
        }

        let quoted: String = stderr
            .lines()
            .map(|line| format!("\n  | {}", line.replace(char::is_control, " ")))
            .collect();
        let mut warning = Message::warning(format!("the method `{}` {}{quoted}", self.name, self.event));
        if let Some(note) = self.note_on_variables() {
            warning = warning.hint(note);
        }
        print_message(warning);
    }

    /// Says in one line what happened, and where.
    fn summary(&self) -> String {
        let mut event = self.event.clone();
        if let Some(traceback) = self.exception() {
            let place = traceback.place.map(at_place).unwrap_or_default();
            let exception = one_line(traceback.ending, QUOTED_CHARS);
            // A function has no exit status of its own.
            if self.is_function
                && let Some(status) = self.status
            {
                event = event.replace(&status.to_string(), "an exception");
            }
            event += &format!("{place}: {exception}");
        } else if let Some(place) = self.stopping_place() {
            event += &format!("; it was{place}");
        } else if self.was_killed() {
            event += &format!(
                ", probably for lack of memory; with a lower `{}`, fewer copies of it run at once",
                self.slots_flag
            );
        }

        format!("the method `{}` {event}", self.name)
    }

    /// Returns the traceback of the exception that has ended the method. Python then exits with 1.
    fn exception(&self) -> Option<Traceback<'_>> {
        if self.status?.code() != Some(1) {
            return None;
        }

        let traceback = Traceback::last_in(last_chars(self.stderr, SEARCHED_CHARS), Path::is_file)?;
        (!traceback.ending.is_empty()).then_some(traceback)
    }

    /// Says where the method was when it was stopped, or when its interpreter died.
    fn stopping_place(&self) -> Option<String> {
        let stderr = last_chars(self.stderr, SEARCHED_CHARS);
        let start = STACK_HEADINGS.iter().find_map(|heading| stderr.rfind(heading))?;

        let traceback = Traceback::last_in(&stderr[start..], Path::is_file)?;
        traceback.place.map(at_place)
    }

    /// Whether it got SIGKILL, which is what the kernel sends if memory runs out.
    fn was_killed(&self) -> bool {
        let kill = Signal::KILL.as_raw();
        self.status.is_some_and(|status| {
            status.signal() == Some(kill) || status.code() == Some(SIGNAL_EXIT_BASE + kill)
        })
    }

    fn note_on_variables(&self) -> Option<String> {
        if self.withheld.is_empty() {
            return None;
        }

        Some(format!(
            "the method did not get these variables, whose names suggest a key or a server: `{}`; pass a setting with \
             `--method-arg`",
            self.withheld.join("`, `")
        ))
    }
}

/// Returns both outputs of a method as one log. A function has only standard error.
pub(super) fn joined_output(stdout: &str, stderr: &str) -> String {
    if stdout.is_empty() {
        return stderr.to_owned();
    }
    format!("[standard output]\n{stdout}\n[standard error]\n{stderr}")
}

/// Formats a place as ` at FILE:LINE`, with a path from the working directory if the file is below that.
fn at_place((file, line): (&Path, &str)) -> String {
    let working_dir = std::env::current_dir().unwrap_or_default();
    let file = file.trim_prefix(working_dir);
    let file = file.trim_prefix(".");

    format!(" at {}:{line}", file.display())
}

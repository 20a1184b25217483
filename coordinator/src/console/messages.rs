//! User-facing messages on stderr: errors, warnings, notes, and hints that suggest the next command.
//!
//! Write errors are ignored, so a closed stderr is not fatal.

use std::cell::RefCell;
use std::io::Write;
use std::path::Path;
use std::rc::Rc;

use roundhouse_core::views::status::{IncompleteCause, RunState, StallReason, WorkerView};
use roundhouse_dataset::quarantine::QuarantineError;
use roundhouse_dataset::samples::SamplesError;
use roundhouse_dataset::{DatasetError, SelectionError};
use roundhouse_proto::amounts::{counted, plural};
use roundhouse_proto::diagnostic::Hint;
use roundhouse_proto::{ApiFormat, KeyRefusalCause, Language};
use roundhouse_results::files::recording::RecordingStats;
use roundhouse_results::files::recording::playback::PlaybackError;
use roundhouse_results::files::results_copy::ResultsCopy;
use roundhouse_results::files::run_dir::error::RunDirError;
use roundhouse_results::sentences::{Texts, fill};
use roundhouse_runtime::endpoint::ModelServer;
use roundhouse_runtime::log::{self, Message, MessageKind};
use roundhouse_storage::store::StoreError;

use super::backlog::in_turn;
use super::terminal::above_bars;
use super::{key_hints, verbosity};
use crate::messages::list::{Entry, MessageList};

/// The hint for a model that does not support chat. OpenAI rejects chat requests for base models and for some models
/// that require the Responses API.
pub const BASE_MODEL_HINT: &str = "measure a base model with `--api completions`; OpenAI's `-pro` and `-codex` models \
    need `--api responses`";

/// Takes the messages of one thread in place of standard error.
type MessageSink = Rc<dyn Fn(Message)>;

thread_local! {
    /// Set during [`redirected`].
    static SINK: RefCell<Option<MessageSink>> = const { RefCell::new(None) };
}

/// Prints an informational note. Accepts the same arguments as [`format!`].
macro_rules! note {
    ($($text:tt)*) => { $crate::console::messages::line(format_args!("note: {}", format_args!($($text)*))) };
}

/// Prints a non-fatal warning. Accepts the same arguments as [`format!`].
macro_rules! warning {
    ($($text:tt)*) => { $crate::console::messages::print(roundhouse_runtime::log::Message::warning(format!($($text)*))) };
}

/// Prints a note that `--quiet` keeps, because it qualifies a score or says why work is unfinished. Accepts the same
/// arguments as [`format!`].
macro_rules! notice {
    ($($text:tt)*) => {
        $crate::console::messages::print($crate::console::messages::kept(format!("note: {}", format_args!($($text)*))))
    };
}

/// Prints a hint that belongs to no other message. Accepts the same arguments as [`format!`].
macro_rules! suggestion {
    ($($text:tt)*) => { $crate::console::messages::print_suggestion(format_args!($($text)*)) };
}

/// Prints what the user can do about the latest message, unless that was dropped. Accepts the same arguments as
/// [`format!`].
macro_rules! hint {
    ($($text:tt)*) => { $crate::console::messages::print_hint(format_args!($($text)*)) };
}

pub(crate) use {hint, note, notice, suggestion, warning};

/// Makes a message that `--quiet` keeps, from a text that has its label.
pub fn kept(text: String) -> Message {
    Message::new(log::Level::Warn, text)
}

/// Prints a note that a run or an experiment on a terminal leaves out. See [`MessageKind::Routine`].
pub fn routine(text: impl std::fmt::Display) {
    print(Message::from(format!("note: {text}")).with_kind(MessageKind::Routine));
}

/// Prints a note about one run, unless the user follows an experiment on a terminal, which says the same of all its runs.
pub fn note_outside_experiments(text: impl std::fmt::Display) {
    if !verbosity::is_on_screen() {
        note!("{text}");
    }
}

/// Prints a line without a prefix.
pub fn line(text: std::fmt::Arguments<'_>) {
    print(text.to_string().into());
}

/// Prints a message in the log's format, unless [`verbosity`] drops it.
pub fn print(message: Message) {
    in_turn(move || {
        if let Some(message) = verbosity::filtered(message) {
            write(message);
        }
    });
}

/// Like [`print()`], but an experiment prints only its first message about `topic`.
pub fn print_once(topic: impl Into<String>, message: impl Into<Message>) {
    let topic = topic.into();
    let message = message.into();
    in_turn(move || {
        if verbosity::is_new(&topic) {
            print(message);
        }
    });
}

/// Counts the warnings that a terminal has left out since the last call.
pub fn print_repeats() {
    if let Some(repeats) = verbosity::take_repeats() {
        print(repeats);
    }
}

/// Prints the messages in `list`, and empties it.
pub fn print_all(list: &mut MessageList) {
    for entry in list.take() {
        match entry {
            Entry::Message(message) => print(message),
            Entry::Hint(text) => hint!("{text}"),
            Entry::Departures(note) => in_turn(move || super::protocol::print_departures(&note)),
        }
    }
}

/// Does `work`, and prints its messages whenever it flushes them and when it returns, even if it has failed.
pub fn printing<T>(work: impl FnOnce(&mut MessageList) -> T) -> T {
    let mut list = MessageList::with_receiver(print_all);
    let result = work(&mut list);

    print_all(&mut list);
    result
}

/// Does the work of `suggestion!`.
pub fn print_suggestion(text: std::fmt::Arguments<'_>) {
    print(Hint(text).to_string().into());
}

/// Does the work of `hint!`.
pub fn print_hint(text: std::fmt::Arguments<'_>) {
    let hint = Hint(text).to_string();
    in_turn(move || {
        if verbosity::keeps_hint() {
            write(hint.into());
        }
    });
}

/// Returns the messages that `work` would print.
pub fn captured(work: impl FnOnce()) -> String {
    let text = Rc::new(RefCell::new(String::new()));
    let lines = Rc::clone(&text);

    redirected(
        move |message| lines.borrow_mut().push_str(&line_of(message)),
        work,
    );
    text.take()
}

/// Does `work`, and gives `sink` the messages that it would print on this thread.
pub fn redirected<T>(sink: impl Fn(Message) + 'static, work: impl FnOnce() -> T) -> T {
    let outer = SINK.replace(Some(Rc::new(sink)));
    let result = work();

    SINK.set(outer);
    result
}

/// Whether this thread must leave standard error alone.
pub fn is_redirected() -> bool {
    SINK.with_borrow(Option::is_some)
}

fn write(message: Message) {
    match SINK.with_borrow(Clone::clone) {
        Some(sink) => sink(message),
        None => drop(above_bars(|| {
            MessageOutput.write_all(line_of(message).as_bytes())
        })),
    }
}

fn line_of(message: Message) -> String {
    format!("{}\n", log::message(message))
}

/// Standard error or, in a unit test, the output that the runner captures.
pub(super) struct MessageOutput;

impl std::io::Write for MessageOutput {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        if cfg!(test) {
            log::print_captured(String::from_utf8_lossy(bytes).trim_end());
        } else {
            std::io::stderr().write_all(bytes)?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// Prints a fatal error, with its causes and a hint.
pub fn error(error: &anyhow::Error) {
    print(Message::error(format!("{error:#}")));

    if let Some(text) = separate_hint(error) {
        hint!("{text}");
    }
}

/// Returns the hint of an error whose text leaves it out. Such a hint is a separate event in a JSON log.
pub(super) fn separate_hint(error: &anyhow::Error) -> Option<String> {
    hint_of(error, DatasetError::hint)
        .or_else(|| hint_of(error, SelectionError::hint))
        .or_else(|| hint_of(error, PlaybackError::hint))
        .or_else(|| hint_of(error, SamplesError::hint))
        .or_else(|| hint_of(error, QuarantineError::hint))
        .or_else(|| hint_of(error, StoreError::hint))
        .or_else(|| match error.downcast_ref::<RunDirError>() {
            Some(RunDirError::Make { .. }) => Some("choose another directory with `--output-dir`".to_owned()),
            Some(_) | None => None,
        })
}

fn hint_of<E: std::error::Error + Send + Sync + 'static>(
    error: &anyhow::Error,
    hint: impl Fn(&E) -> Option<String>,
) -> Option<String> {
    error.downcast_ref().and_then(hint)
}

/// Lists names in backticks, with commas between them.
pub fn in_backticks(names: impl IntoIterator<Item: std::fmt::Display>) -> String {
    let quoted: Vec<String> = names.into_iter().map(|name| format!("`{name}`")).collect();
    quoted.join(", ")
}

/// Returns the file name under which the run summary was copied to the working directory. If the copy could not be
/// written, prints a warning and returns `None`.
pub fn name_of_copy(copy: &ResultsCopy) -> Option<&'static str> {
    copy.name().inspect_err(|why| warning!("{why}")).ok()
}

/// Prints the number of calls and samples that were written to a recording.
pub fn recorded(written: RecordingStats, file: &Path) {
    let rest = match written.open {
        0 => String::new(),
        open => format!(
            "; {open} unfinished {} not included",
            plural(open, "sample is", "samples are")
        ),
    };
    note!(
        "recorded {} of {} in `{}`{rest}",
        counted(written.calls, "call"),
        counted(written.sessions, "sample"),
        file.display()
    );
}

/// Returns the note on how a local worker runs programs, or `None` if it runs none.
pub fn setup_of(worker: &WorkerView, texts: &Texts) -> Option<String> {
    let isolation = worker.isolation?;
    let tools: Vec<&str> = worker.languages.iter().map(|(_, tool)| tool.as_str()).collect();
    let text = fill(
        texts.notes.judging_with,
        &[&tools.join(texts.notes.and), &isolation],
    );
    Some(format!("note: {text}"))
}

/// Returns the hint for a blocked `coordinator run`. `resume` is the command that resumes the run.
pub fn stuck_hint(stuck: &StallReason, servers: &[ModelServer], resume: &str) -> String {
    match stuck {
        StallReason::NoWorker { .. } => {
            format!("if it does not start, press Ctrl-C and run `ROUNDHOUSE_LOG=info {resume}` to see why")
        }
        StallReason::Draining { .. } | StallReason::NoTime { .. } => format!(
            "this run starts its own workers; for the reason, see the messages above, or run \
             `ROUNDHOUSE_LOG=info {resume}`"
        ),
        StallReason::NoEndpoint { name: Some(name) } => {
            format!("press Ctrl-C, then resume with `{resume} --endpoint {name}=URL`")
        }
        StallReason::NoEndpoint { name: None } => {
            format!("press Ctrl-C, then resume with `{resume} --base-url URL`")
        }
        StallReason::ManyEndpoints { names } => {
            let first = names.first().map_or("NAME", String::as_str);
            format!("press Ctrl-C, then choose an endpoint: `{resume} --endpoint {first}`, for instance")
        }
        StallReason::NoKey { refusal, .. } if refusal.cause == KeyRefusalCause::LimitBeyondCredit => {
            format!(
                "add credit, then resume the run with `{resume}`; or start a new run with a lower `--max-tokens`"
            )
        }
        StallReason::NoKey { refusal, .. } if refusal.cause == KeyRefusalCause::Credit => {
            format!("add credit, then resume the run with `{resume}`; the answers so far are kept")
        }
        StallReason::NoKey { .. } => key_hints::for_paused_run(servers, resume),
        StallReason::NoAnswer {
            needed_api: Some(api),
            ..
        } => match api {
            ApiFormat::Completions => format!("start a new run; {BASE_MODEL_HINT}"),
            ApiFormat::Chat => format!(
                "resume the run with `{resume} --api chat`; if it has `--api completions`, start a new run without that"
            ),
            ApiFormat::Responses | ApiFormat::Messages => {
                format!("resume the run with `{resume} --api {api}`")
            }
        },
        StallReason::NoAnswer { .. } => {
            format!(
                "when the model is available again, resume the run with `{resume}`; the answers so far are \
                 kept"
            )
        }
        StallReason::SmallContext { tokens } => {
            StallReason::context_hint(*tokens, &format!("then resume the run with `{resume}`"))
        }
        StallReason::RepeatedFailure { .. } => format!(
            "fix the cause, then resume the run with `{resume}`; for another model, a changed method or other settings, \
             start a new run"
        ),
        // The toolchain was found before the run started.
        StallReason::NoSessions { language } | StallReason::NoInterpreter { language }
            if *language != Language::Python3 =>
        {
            format!(
                "press Ctrl-C, install a compiler or runtime for `{language}`, then resume with `{resume}`"
            )
        }
        StallReason::NoSessions { .. } | StallReason::NoInterpreter { .. } => {
            format!("press Ctrl-C, then choose an installed interpreter: `{resume} --python PATH`")
        }
        StallReason::NoArguments => {
            format!("press Ctrl-C, then resume with `{resume}`")
        }
        StallReason::OtherCheckpoint => {
            format!("press Ctrl-C, restore the model's files, then resume with `{resume}`")
        }
        StallReason::NoMethod { .. } => {
            format!("press Ctrl-C, restore the method's file, then resume with `{resume}`")
        }
        StallReason::EditedMethod { .. } => {
            format!(
                "to finish this run, undo the edit and run `{resume}`; to measure the new version, keep it and repeat your command"
            )
        }
        StallReason::NoPackage { .. } => {
            format!(
                "when programs can import it, resume the run with `{resume}`; the answers so far are kept"
            )
        }
        StallReason::NoLoopback => "press Ctrl-C, then start a new run with `--allow-loopback`".to_owned(),
        StallReason::NoCheckers => format!("press Ctrl-C, install `g++`, then resume with `{resume}`"),
        StallReason::OtherInterpreters { bound, .. } => {
            format!("press Ctrl-C, then choose a {bound} interpreter: `{resume} --python PATH`")
        }
    }
}

/// Returns a hint on how to use `command` to continue a run that has ended. Returns `None` if the run is complete or
/// has not ended.
pub fn retry_hint(state: &RunState, command: &str) -> Option<String> {
    match state {
        RunState::Active | RunState::Paused { .. } | RunState::Complete => None,
        RunState::Incomplete {
            cause: IncompleteCause::ShutOut,
            ..
        } => Some("correct the method's requests, and start a new run".to_owned()),
        RunState::Incomplete { .. } => Some(format!("retry only the errors with `{command}`")),
        RunState::Cancelled { .. } => Some(format!("resume the unfinished problems with `{command}`")),
    }
}

/// Returns the hint for a run that its method's crashes have stopped. `command` continues the run.
pub fn crash_hint(command: &str) -> String {
    format!(
        "`coordinator show RUN_DIR PROBLEM` prints a crashed sample's log; mend the method and repeat the command, or \
         try the other problems with `{command}`"
    )
}

/// The name of a state, followed by its reason if it has one.
pub fn state_text(state: &RunState) -> String {
    let name: &str = state.into();
    match state.reason() {
        "" => name.to_owned(),
        reason => format!("{name}: {reason}"),
    }
}

#[cfg(test)]
mod tests {
    use roundhouse_runtime::endpoint::KeySource;

    use super::*;

    #[test]
    fn hint_for_blocked_run_includes_resume_command() {
        let resume = "coordinator run --resume d";
        let endpoint = "deepseek".to_owned();
        let servers = [ModelServer {
            name: endpoint.parse().expect("a name"),
            url: "http://h/v1".parse().expect("a URL"),
            key: Some(KeySource::Variable("DEEPSEEK_API_KEY".to_owned())),
            headers: None,
            api: ApiFormat::Chat,
        }];

        for (stuck, hint) in [
            (
                StallReason::NoWorker {
                    role: roundhouse_proto::Role::Eval,
                },
                "if it does not start, press Ctrl-C and run `ROUNDHOUSE_LOG=info coordinator run --resume d` to see why",
            ),
            (
                StallReason::NoEndpoint {
                    name: Some(endpoint.clone()),
                },
                "press Ctrl-C, then resume with `coordinator run --resume d --endpoint deepseek=URL`",
            ),
            (
                StallReason::NoEndpoint { name: None },
                "press Ctrl-C, then resume with `coordinator run --resume d --base-url URL`",
            ),
            (
                StallReason::ManyEndpoints {
                    names: vec!["a".to_owned(), "b".to_owned()],
                },
                "press Ctrl-C, then choose an endpoint: `coordinator run --resume d --endpoint a`, for \
                 instance",
            ),
            (
                StallReason::NoKey {
                    endpoint,
                    refusal: roundhouse_proto::KeyRefusal::new(roundhouse_proto::KeyRefusalCause::Key, "401"),
                },
                "fix the key of `deepseek` in `DEEPSEEK_API_KEY`, then resume the run with \
                 `coordinator run --resume d`; the answers so far are kept",
            ),
            (
                StallReason::NoInterpreter {
                    language: Language::Python3,
                },
                "press Ctrl-C, then choose an installed interpreter: `coordinator run --resume d --python \
                 PATH`",
            ),
            (
                StallReason::OtherInterpreters {
                    bound: "CPython 3.11".to_owned(),
                    offered: vec!["CPython 3.12".to_owned()],
                },
                "press Ctrl-C, then choose a CPython 3.11 interpreter: `coordinator run --resume d --python \
                 PATH`",
            ),
        ] {
            assert_eq!(stuck_hint(&stuck, &servers, resume), hint);
        }
    }
}

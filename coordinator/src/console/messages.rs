//! User-facing messages on stderr: errors, warnings, notes, and hints that suggest the next command.
//!
//! Write errors are ignored, so a closed stderr is not fatal.

use std::cell::RefCell;
use std::io::Write;
use std::path::Path;

use roundhouse_core::views::status::{RunState, StallReason, WorkerView};
use roundhouse_core::views::summary::{ProblemOutcome, RunSummary};
use roundhouse_dataset::quarantine::QuarantineError;
use roundhouse_dataset::samples::SamplesError;
use roundhouse_dataset::{DatasetError, SelectionError};
use roundhouse_proto::amounts::{counted, plural};
use roundhouse_proto::diagnostic::Hint;
use roundhouse_proto::{
    ApiFormat, Audit, FinishReason, Language, RepeatRules, Sampling, SessionEvent, StopReason, TesterMode,
};
use roundhouse_results::analysis::failures::last_answer_of_coder;
use roundhouse_results::files::recording::RecordingStats;
use roundhouse_results::files::recording::playback::PlaybackError;
use roundhouse_results::files::results_copy::ResultsCopy;
use roundhouse_results::files::run_dir::error::RunDirError;
use roundhouse_results::model::failures::{FailureRemedy, FailureSummary};
use roundhouse_results::model::summary::RepeatedCalls;
use roundhouse_results::output::sentences::EN;
use roundhouse_runtime::log::{self, Message};
use roundhouse_storage::store::StoreError;

use super::verbosity;
use crate::message_list::{Entry, MessageList};

/// The hint for a model that does not support chat. OpenAI rejects chat requests for base models and for some models
/// that require the Responses API.
pub const BASE_MODEL_HINT: &str = "measure a base model with `--api completions`; OpenAI's `-pro` and `-codex` models \
    need `--api responses`";

thread_local! {
    /// The messages that [`captured`] has collected so far.
    static CAPTURED: RefCell<Option<String>> = const { RefCell::new(None) };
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

/// Prints a line without a prefix.
pub fn line(text: std::fmt::Arguments<'_>) {
    print(text.to_string().into());
}

/// Prints a message in the log's format, unless [`verbosity`] drops it.
pub fn print(message: Message) {
    if let Some(message) = verbosity::filtered(message) {
        write(message);
    }
}

/// Prints the messages in `list`, and empties it.
pub fn print_all(list: &mut MessageList) {
    for entry in list.take() {
        match entry {
            Entry::Message(message) => print(message),
            Entry::Hint(text) => hint!("{text}"),
            Entry::Departures(note) => super::protocol::print_departures(&note),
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
    if verbosity::keeps_hint() {
        write(Hint(text).to_string().into());
    }
}

/// Returns the messages that `work` would print.
pub fn captured(work: impl FnOnce()) -> String {
    CAPTURED.set(Some(String::new()));
    work();
    CAPTURED.take().unwrap_or_default()
}

fn write(message: Message) {
    let line = format!("{}\n", log::message(message));
    CAPTURED.with_borrow_mut(|captured| match captured {
        Some(text) => text.push_str(&line),
        None => drop(MessageOutput.write_all(line.as_bytes())),
    });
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
pub fn setup_of(worker: &WorkerView) -> Option<String> {
    let isolation = worker.isolation?;
    let tools: Vec<&str> = worker.languages.iter().map(|(_, tool)| tool.as_str()).collect();
    Some(format!(
        "note: judging with {}, in a sandbox with the isolation `{isolation}`",
        tools.join(" and ")
    ))
}

/// Warns if an audit found that a test gets a different verdict when rerun in a fresh interpreter, or that a checker
/// might accept wrong programs.
pub fn audited(audit: Audit) {
    if audit.mismatched > 0 {
        warning!(
            "{} of {} audited tests had a different verdict in a fresh interpreter; the fresh verdict counts",
            audit.mismatched,
            audit.audited
        );
        hint!(
            "use `--zygote natural` or `--zygote fresh` for programs that behave differently when they are \
             forked"
        );
    }

    if audit.empty_accepted > 0 {
        warning!(
            "the score may be too high: a checker that accepts an empty output passed tests of {} of the programs",
            audit.empty_accepted
        );
        hint!(
            "a checker must exit with status 1 for a wrong output, since what it prints is ignored; \
             `checker_message` in `evaluation.json` marks the problems"
        );
    }

    if audit.output_unchecked > 0 {
        warning!(
            "the score may be too high: an interactor passed tests of {} of the programs and wrote `output.txt`, \
             which no checker read",
            audit.output_unchecked
        );
        hint!(
            "if it leaves the decision to a checker, put both into `--checkers DIR`, or use \
             `--comparator interactor:FILE,checker:FILE`"
        );
    }
}

/// Prints how many calls were repeated after an unusable response.
pub fn repeated(calls: RepeatedCalls) {
    if calls.total > 0 {
        note!(
            "calls repeated after an unusable answer: {} ({} with a higher token limit)",
            calls.total,
            calls.with_more_tokens
        );
    }
}

/// Warns if some samples count as failed because the model produced no program for them, unless the warning in
/// `failures` covers them. The run's settings or the model server may be the cause.
pub fn without_program(run: &RunSummary, failures: &FailureSummary) {
    let mut causes = vec![
        (StopReason::Truncated, "their answers were cut off"),
        (
            StopReason::ContextLimit,
            "the conversation outgrew the model's context",
        ),
        (
            StopReason::Refused,
            "the model refused, or the provider filtered the call",
        ),
    ];
    let is_base_model = run.spec.session.completion.is_some();
    if is_base_model {
        causes.push((StopReason::NoCode, "the model ended its answer at once"));
    }

    for (reason, cause) in causes {
        let Some(remedy) = FailureRemedy::for_missing_program(&run.spec, reason) else {
            continue;
        };
        let is_covered = failures
            .warning
            .as_ref()
            .is_some_and(|warning| warning.remedy == remedy);
        let count = run
            .problems
            .iter()
            .filter(|problem| problem.outcome == ProblemOutcome::NoProgram(reason))
            .count();

        if count > 0 && !is_covered {
            warning!(
                "{count} of {} samples {} as failed, because {cause}",
                run.problems.len(),
                plural(count, "has no program and counts", "have no program and count")
            );
            hint!("{}", EN.failures.remedy(remedy));
        }
    }
}

/// Warns if reasoning has used up a limit that was meant for the answer alone, as that of `--preset seed` is. A session
/// continues without its plan or its tests, so the sample need not fail. If one has, [`without_program`] warns.
pub fn with_cut_off_reasoning(run: &RunSummary) {
    let session = &run.spec.session;
    let limit = session.sampling.max_tokens;
    let is_low = session.repeat_rules == RepeatRules::FixedLimit && limit < Sampling::default().max_tokens;
    let truncated = ProblemOutcome::NoProgram(StopReason::Truncated);
    if !is_low || run.problems.iter().any(|problem| problem.outcome == truncated) {
        return;
    }

    let is_cut_off = |event: &&SessionEvent| {
        let SessionEvent::Said {
            finish,
            reasoning,
            usage,
            ..
        } = event
        else {
            return false;
        };
        let has_reasoned = reasoning.is_some() || usage.is_some_and(|usage| usage.reasoning > 0);
        *finish == FinishReason::Length && has_reasoned
    };
    let events = run.problems.iter().flat_map(|problem| &problem.events);
    let count = events.filter(is_cut_off).count();

    if count > 0 {
        warning!(
            "the limit of {limit} tokens includes the model's reasoning, and has cut off {}",
            counted(count, "answer")
        );
        hint!("turn the reasoning off with `--reasoning-effort none`, or raise `--max-tokens`");
    }
}

/// Warns if programs may come from unfinished reasoning. If a chat template opens the reasoning, an answer that is cut
/// off has no mark at all, and only the run's other answers show that the model reasons.
pub fn from_unmarked_reasoning(run: &RunSummary) {
    let (cut_off, finished): (Vec<_>, Vec<_>) = run
        .problems
        .iter()
        .filter(|problem| matches!(problem.outcome, ProblemOutcome::Judged { .. }))
        .filter_map(last_answer_of_coder)
        .partition(|(finish, _)| *finish == FinishReason::Length);
    let reasoned = finished
        .iter()
        .filter(|(_, reasoning)| reasoning.is_some())
        .count();
    let unmarked = cut_off
        .iter()
        .filter(|(_, reasoning)| reasoning.is_none())
        .count();

    let is_reasoning_model = reasoned * 2 > finished.len();
    if unmarked > 0 && is_reasoning_model {
        warning!(
            "for {unmarked} of {} samples a draft may have been judged: their answers were cut off, and lack the \
             mark that ends this model's reasoning",
            run.problems.len()
        );
        hint!("raise `--max-tokens`, or let the server separate the reasoning");
    }
}

/// Warns if sessions ended after their first program because they had no tests to run.
pub fn without_tests(run: &RunSummary) {
    let count = run
        .problems
        .iter()
        .filter_map(|problem| problem.generation.as_ref())
        .filter(|generation| generation.stop_reason == StopReason::NoCases)
        .count();
    if count == 0 {
        return;
    }

    let total = run.problems.len();
    if run.spec.session.tester == TesterMode::Public {
        warning!(
            "for {count} of {total} samples the problem has no public tests, so the first program was judged"
        );

        let built_in = roundhouse_dataset::Benchmark::built_in()
            .iter()
            .find(|benchmark| benchmark.title == run.spec.data_set.name);
        if !run.spec.judges_examples
            && let Some(benchmark) = built_in
            && benchmark.variants.named("examples").is_some()
        {
            hint!(
                "`--benchmark {}:examples` uses the statements' examples",
                benchmark.name
            );
        }
    } else {
        warning!(
            "for {count} of {total} samples the tester wrote no usable tests, so the first program was judged"
        );
        hint!(
            "see `round_0/tests_raw.txt` of the problem; `--tester public` uses the problem's examples instead, and \
             `--method direct` needs no tests"
        );
    }
}

/// Returns the hint for a blocked `coordinator run`. `resume` is the command that resumes the run.
pub fn stuck_hint(stuck: &StallReason, resume: &str) -> String {
    match stuck {
        StallReason::NoWorker { .. } => {
            format!("if it does not start, press Ctrl-C and run `ROUNDHOUSE_LOG=info {resume}` to see why")
        }
        StallReason::Draining { .. } | StallReason::NoTime { .. } => format!(
            "this run starts its own workers; for the reason, see the messages above, or run \
             `ROUNDHOUSE_LOG=info {resume}`"
        ),
        StallReason::NoEndpoint { name: Some(name) } => {
            format!(
                "press Ctrl-C, then resume with `{resume} --endpoint {name}=URL`, or with the endpoint's key \
                 in the environment"
            )
        }
        StallReason::NoEndpoint { name: None } => format!(
            "press Ctrl-C, then resume with `{resume}` and a key in `OPENAI_API_KEY`, `ANTHROPIC_API_KEY` or \
             `DEEPSEEK_API_KEY`, or with `--base-url URL`"
        ),
        StallReason::ManyEndpoints { names } => {
            let first = names.first().map_or("NAME", String::as_str);
            format!("press Ctrl-C, then choose an endpoint: `{resume} --endpoint {first}`, for instance")
        }
        StallReason::NoKey { endpoint, .. } => key_hint(Some(endpoint), resume),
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
        StallReason::RepeatedFailure { .. } => format!(
            "fix the cause, then resume the run with `{resume}`; for another model, a changed method or other settings, \
             start a new run"
        ),
        // Local workers are from the same release as the coordinator, and the toolchain was found before the run
        // started.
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
        StallReason::NoFeature { .. } | StallReason::NoArguments => {
            format!("press Ctrl-C, then resume with `{resume}`")
        }
        StallReason::NoMethod { .. } => {
            format!("press Ctrl-C, restore the method's file, then resume with `{resume}`")
        }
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
        RunState::Incomplete { reason } if reason == RunState::SHUT_OUT => {
            Some("correct the method's requests, and start a new run".to_owned())
        }
        RunState::Incomplete { .. } => Some(format!("retry only the errors with `{command}`")),
        RunState::Cancelled { .. } => Some(format!("resume the unfinished problems with `{command}`")),
    }
}

/// Says why `--against-sampling` leaves out a baseline.
pub const BASELINE_SKIPPED: &str =
    "the baseline is left out, because the method has no result to compare it with";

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

/// Returns the hint to show when an endpoint rejects the API key.
pub fn key_hint(endpoint: Option<&str>, resume: &str) -> String {
    let of = endpoint
        .map(|endpoint| format!(" of `{endpoint}`"))
        .unwrap_or_default();
    format!("fix the key{of}, then resume the run with `{resume}`; the answers so far are kept")
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn hint_for_blocked_run_includes_resume_command() {
        let resume = "coordinator run --resume d";
        let endpoint = "deepseek".to_owned();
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
                "press Ctrl-C, then resume with `coordinator run --resume d --endpoint deepseek=URL`, or \
                 with the endpoint's key in the environment",
            ),
            (
                StallReason::NoEndpoint { name: None },
                "press Ctrl-C, then resume with `coordinator run --resume d` and a key in `OPENAI_API_KEY`, \
                 `ANTHROPIC_API_KEY` or `DEEPSEEK_API_KEY`, or with `--base-url URL`",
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
                    reason: "401".to_owned(),
                },
                "fix the key of `deepseek`, then resume the run with `coordinator run --resume d`; the \
                 answers so far are kept",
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
            assert_eq!(stuck_hint(&stuck, resume), hint);
        }
    }
}

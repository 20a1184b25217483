//! Picks the line that explains a failure from what a compiler or a program wrote to standard error.

use roundhouse_proto::language::is_word;
use roundhouse_proto::{CaseResult, Language};
use roundhouse_text::line::one_line;

/// The maximum length of a message, in characters.
const MESSAGE_CHARS_MAX: usize = 160;
/// The maximum length of an exception's name, in bytes.
const NAME_BYTES_MAX: usize = 60;
/// The texts after which runtimes name an exception, where its name alone does not show that it is one.
const INTRODUCTIONS: [&str; 2] = ["throwing an instance of '", "Uncaught "];
/// The signals that crashes usually end with. Their numbers are the same on x86-64 and arm64.
const SIGNALS: [(i32, &str); 6] = [
    (4, "SIGILL"),
    (5, "SIGTRAP"),
    (6, "SIGABRT"),
    (7, "SIGBUS"),
    (8, "SIGFPE"),
    (11, "SIGSEGV"),
];

/// Returns a compiler's first error, without its position.
pub fn compiler_message(stderr: &str) -> String {
    let lines = || {
        stderr
            .lines()
            .filter(|line| !line.starts_with(char::is_whitespace) && !line.is_empty())
    };

    let message = lines()
        .rfind(|line| exception_in(line) == Some(line))
        .or_else(|| lines().find_map(error_in))
        .or_else(|| lines().next().map(without_position))
        .unwrap_or("the program does not compile");
    one_line(message, MESSAGE_CHARS_MAX)
}

/// Returns the part of a compiler's line from the first mark of an error onwards.
fn error_in(line: &str) -> Option<&str> {
    let marks = ["error:", "error[", "error CS", "error TS", "syntax error"];
    let start = marks.iter().filter_map(|mark| line.find(mark)).min()?;
    Some(&line[start..])
}

fn without_position(line: &str) -> &str {
    line.split_once(": ").map_or(line, |(_, rest)| rest)
}

/// Returns a line that begins with the name of the exception, or else with how the program ended.
pub fn crash_message(test: &CaseResult, language: Language) -> String {
    let stderr = test.stderr_tail.as_str();
    let exception = if language.is_python() {
        exception_in_traceback(stderr)
    } else {
        stderr.lines().find_map(|line| {
            let is_panic = line.starts_with("panic: ") || line.starts_with("fatal error: ");
            exception_in(line).or(is_panic.then_some(line))
        })
    };

    let message = if let Some(exception) = exception {
        exception.to_owned()
    } else if let Some((_, panic)) = stderr.split_once(" panicked at ") {
        format!("panic: {}", panic.lines().nth(1).unwrap_or_default())
    } else {
        describe_exit(test)
    };
    one_line(&message, MESSAGE_CHARS_MAX)
}

/// Returns the module that Python could not find, if that ended the test.
pub(crate) fn missing_module(test: &CaseResult) -> Option<&str> {
    let exception = exception_in_traceback(&test.stderr_tail)?;
    let quoted = exception.strip_prefix("ModuleNotFoundError: No module named '")?;
    quoted.split('\'').next()
}

/// Returns the signal or the exit status, followed by the last line of standard error.
fn describe_exit(test: &CaseResult) -> String {
    let end = match test.signal {
        Some(signal) => match SIGNALS.iter().find(|(number, _)| *number == signal) {
            Some((_, name)) => (*name).to_owned(),
            None => format!("signal {signal}"),
        },
        None => format!("exit status {}", test.exit_code.unwrap_or_default()),
    };

    match test.stderr_tail.lines().rfind(|line| !line.trim().is_empty()) {
        Some(last) => format!("{end}: {last}"),
        None => end,
    }
}

/// Returns the exception's name in a message of [`crash_message`].
pub(super) fn exception_name(message: &str) -> &str {
    let name = message
        .split(": ")
        .next()
        .unwrap_or(message)
        .trim_end_matches(':');
    &name[..name.floor_char_boundary(NAME_BYTES_MAX)]
}

/// Returns a message without its numbers, its quoted parts and the names of functions, which vary between problems.
pub fn form_of(message: &str) -> String {
    let unquoted: String = message.split(['\'', '"', '`', '‘', '’']).step_by(2).collect();
    let words: Vec<&str> = unquoted.split(' ').filter(|word| !word.ends_with("()")).collect();
    words.join(" ").replace(|sign: char| sign.is_ascii_digit(), "")
}

/// Returns the line that follows the last frame of Python's traceback. Without frames, any exception will do.
pub(super) fn exception_in_traceback(stderr: &str) -> Option<&str> {
    let Some(frame) = stderr.rfind("  File \"") else {
        return stderr.lines().rev().find_map(exception_in);
    };
    stderr[frame..].lines().find(|line| line.starts_with(is_word))
}

/// Returns the part of a line from the name of an exception onwards. Quoted source code and frames are indented.
fn exception_in(line: &str) -> Option<&str> {
    if let Some((_, rest)) = INTRODUCTIONS.iter().find_map(|text| line.split_once(text)) {
        return Some(rest.trim_end_matches('\''));
    }

    let rest = match line.strip_prefix("Exception in thread \"") {
        Some(thread) => thread.split_once("\" ")?.1,
        None => line.rsplit("---> ").next()?,
    };

    let name = rest.split(|sign| !is_word(sign) && !".$".contains(sign)).next()?;
    let is_named = name.ends_with("Error") || name.ends_with("Exception");
    let is_whole_word = rest == name || rest[name.len()..].starts_with([':', ' ']);
    (is_named && is_whole_word).then_some(rest)
}

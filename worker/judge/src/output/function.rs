//! Input and output handling for function tasks whose tests run in the program's process.
//!
//! A test case is code that runs after the program, in the same interpreter. A Python driver runs both and is the only
//! writer to stdout. The driver prefixes its report with a token derived from the program and the test case. A program
//! therefore cannot pass by exiting early, and verdicts are reproducible. However, a program can find the token by
//! searching the interpreter's memory for the driver. Only running the tests in a separate process prevents that.

use std::io;
use std::os::fd::{AsFd, OwnedFd};

use roundhouse_proto::{Clip, Digest, Harness};
use roundhouse_sandbox::{self as sandbox, ProcessStart};

use super::ReadResult;
use super::clip::ClipCollector;
use super::verdict::OutputMatch;

/// The maximum number of characters to keep from the message that explains why a test case is invalid.
const REASON_CHARS_MAX: u32 = 300;
/// A salt that distinguishes the token from other digests.
const TOKEN_SALT: &[u8] = b"the end of a case\0";

/// The marker that the driver writes after the harness has run.
const HARNESS_HAS_RUN: &[u8] = b"+";

/// Builds the driver's stdin. It includes the harness only if the driver runs as a fresh process.
///
/// # Errors
/// Returns an error if an in-memory file cannot be created or opened.
pub(crate) fn stdin(harness: Option<&Harness>, start: ProcessStart<'_>, input: &[u8]) -> io::Result<OwnedFd> {
    let sealed = match (harness, start) {
        (Some(harness), ProcessStart::Execute(_)) => {
            sandbox::seal(&[harness.source().as_bytes(), input].concat())
        }
        _ => sandbox::seal(input),
    };
    sandbox::reopen(sealed?.as_fd())
}

/// Encodes the driver's input for a test case.
pub(crate) fn input(token: &str, entry_point: &str, case: &[u8]) -> Vec<u8> {
    let head = format!("{token} {}\n", hex::encode(entry_point));
    [head.as_bytes(), case].concat()
}

/// Computes the token that precedes the driver's report.
pub(crate) fn token(program: &[u8], case: &[u8]) -> String {
    let length = u64::try_from(program.len()).unwrap_or(u64::MAX).to_be_bytes();
    Digest::compute(&[TOKEN_SALT, &length, program, case].concat()).to_string()
}

/// A streaming parser for the driver's report.
#[derive(Debug)]
pub(crate) struct DriverReport {
    /// Whether the harness is still running: the task has one, and the driver has not yet reported its completion.
    is_in_harness: bool,
    passed: Vec<u8>,
    /// Like `passed`, but followed by what the test printed.
    printed: Vec<u8>,
    wrong: Vec<u8>,
    invalid: Vec<u8>,
    /// The start of the first line. It stops growing once it is too long to match `passed`, `wrong` or `invalid`.
    line: Vec<u8>,
    value: ClipCollector,
    reason: ClipCollector,
}

impl DriverReport {
    /// Creates a parser that keeps `chars` characters of the reported value.
    pub(crate) fn new(program: &[u8], case: &[u8], harness: Option<&Harness>, chars: u32) -> Self {
        let token = token(program, case);
        Self {
            is_in_harness: harness.is_some(),
            passed: format!("{token} passed\n").into_bytes(),
            printed: format!("{token} printed\n").into_bytes(),
            wrong: format!("{token} wrong\n").into_bytes(),
            invalid: format!("{token} invalid\n").into_bytes(),
            line: Vec::new(),
            value: ClipCollector::new(chars),
            reason: ClipCollector::new(REASON_CHARS_MAX),
        }
    }

    /// Consumes the next chunk, which may end at any byte.
    pub(crate) fn feed(&mut self, mut chunk: &[u8]) {
        if self.is_in_harness
            && self.line.is_empty()
            && let Some(rest) = chunk.strip_prefix(HARNESS_HAS_RUN)
        {
            self.is_in_harness = false;
            chunk = rest;
        }

        // Matching byte by byte works because no status line is a prefix of another. No text may follow `passed`.
        while !self.expects_details()
            && let Some((byte, rest)) = chunk.split_first()
        {
            if self.line.len() <= self.invalid.len() {
                self.line.push(*byte);
            }
            chunk = rest;
        }

        if self.line == self.invalid {
            self.reason.push(chunk);
        } else {
            self.value.push(chunk);
        }
    }

    /// Whether the status line is complete, and is one that a value or a reason follows.
    fn expects_details(&self) -> bool {
        self.line == self.printed || self.line == self.wrong || self.line == self.invalid
    }

    /// Returns the result and, if an assertion failed, the value of that assertion's left-hand side.
    pub(crate) fn finish(self) -> (ReadResult, Clip) {
        let reason = self.reason.finish();
        let reason = format!("{}{}", reason.head, reason.tail);
        if self.is_in_harness {
            return (ReadResult::HarnessFailed(reason), Clip::default());
        }
        if self.line == self.invalid {
            return (ReadResult::InvalidCase(reason), Clip::default());
        }

        let output = if self.line == self.passed || self.line == self.printed {
            OutputMatch::Agrees
        } else if self.line == self.wrong {
            OutputMatch::Differs
        } else {
            OutputMatch::Unfinished
        };
        (ReadResult::Output(output), self.value.finish())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(pieces: &[&str]) -> (ReadResult, String) {
        let mut report = DriverReport::new(b"p", b"c", None, 8);
        for piece in pieces {
            report.feed(piece.as_bytes());
        }
        let (output, value) = report.finish();
        (output, format!("{}{}", value.head, value.tail))
    }

    #[test]
    fn report_requires_token_and_complete_line() {
        let token = token(b"p", b"c");
        let (head, tail) = token.split_at(9);
        let none = String::new();
        let read = ReadResult::Output;
        assert_eq!(
            report(&[head, tail, " passed\n"]),
            (read(OutputMatch::Agrees), none.clone())
        );
        assert_eq!(
            report(&[&token, " wrong\n[1,", " 2]"]),
            (read(OutputMatch::Differs), "[1, 2]".to_owned())
        );
        assert_eq!(
            report(&[&token, " inv", "alid\nNo", "Name"]),
            (ReadResult::InvalidCase("NoName".to_owned()), none.clone())
        );
        for other in [
            String::new(),
            "passed\n".to_owned(),
            format!("{token} passed"),
            format!("{token} passed\nx"),
            format!("x{token} passed\n"),
            format!(" \n{token} wrong\n"),
            format!("{} passed\n", super::token(b"p", b"d")),
        ] {
            assert_eq!(
                report(&[&other]),
                (read(OutputMatch::Unfinished), none.clone()),
                "{other}"
            );
        }
    }

    #[test]
    fn token_depends_on_program_and_case() {
        let tokens = [
            token(b"pc", b""),
            token(b"p", b"c"),
            token(b"", b"pc"),
            token(b"p", b"c"),
        ];
        assert_eq!(tokens[1], tokens[3]);
        assert!(tokens[0] != tokens[1] && tokens[1] != tokens[2] && tokens[0] != tokens[2]);
    }
}

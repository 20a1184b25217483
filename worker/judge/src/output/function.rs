//! Test cases of joined function tasks.
//!
//! A test case is code that runs after the program, in the same interpreter. A driver in Python runs both, and is the
//! only one that writes to standard output. It reports the end of the test behind a token that depends on the program
//! and the test case. So an early exit does not pass, and verdicts are reproducible. A program that searches its
//! interpreter's memory for the driver can find the token. Only separate tests are out of its reach.

use std::io;
use std::os::fd::{AsFd, OwnedFd};

use roundhouse_proto::digest::hex;
use roundhouse_proto::{Clip, Digest, Harness};
use roundhouse_sandbox::{self as sandbox, Start};

use super::ReadResult;
use super::clip::ClipCollector;
use super::verdict::Output;

/// Characters of the reason why a test case is invalid.
const REASON_CHARS_MAX: u32 = 300;
/// Makes the token differ from other digests.
const TOKEN_SALT: &[u8] = b"the end of a case\0";

/// What the driver writes when a harness has run.
const HARNESS_HAS_RUN: &[u8] = b"+";

/// The standard input of the driver. Only a fresh process reads its harness there.
///
/// # Errors
/// No file in memory could be created or opened.
pub(crate) fn stdin(harness: Option<&Harness>, start: Start<'_>, input: &[u8]) -> io::Result<OwnedFd> {
    let sealed = match (harness, start) {
        (Some(harness), Start::Execute(_)) => sandbox::seal(&[harness.source().as_bytes(), input].concat()),
        _ => sandbox::seal(input),
    };
    sandbox::reopen(sealed?.as_fd())
}

/// What the driver reads for a test case.
pub(crate) fn input(token: &str, entry_point: &str, case: &[u8]) -> Vec<u8> {
    let head = format!("{token} {}\n", hex(entry_point.as_bytes()));
    [head.as_bytes(), case].concat()
}

/// The token before the driver's report.
pub(crate) fn token(program: &[u8], case: &[u8]) -> String {
    let length = u64::try_from(program.len()).unwrap_or(u64::MAX).to_be_bytes();
    Digest::of(&[TOKEN_SALT, &length, program, case].concat()).to_string()
}

/// Parses the report of the driver.
#[derive(Debug)]
pub(crate) struct DriverReport {
    /// There is a harness, and the driver has not said that it has run.
    is_in_harness: bool,
    passed: Vec<u8>,
    wrong: Vec<u8>,
    invalid: Vec<u8>,
    /// The beginning of the first line, as long as it may be one of these.
    line: Vec<u8>,
    value: ClipCollector,
    reason: ClipCollector,
}

impl DriverReport {
    /// Keeps `chars` characters of the value.
    pub(crate) fn new(program: &[u8], case: &[u8], harness: Option<&Harness>, chars: u32) -> Self {
        let token = token(program, case);
        Self {
            is_in_harness: harness.is_some(),
            passed: format!("{token} passed\n").into_bytes(),
            wrong: format!("{token} wrong\n").into_bytes(),
            invalid: format!("{token} invalid\n").into_bytes(),
            line: Vec::new(),
            value: ClipCollector::new(chars),
            reason: ClipCollector::new(REASON_CHARS_MAX),
        }
    }

    /// Reads the next part of the output, cut anywhere.
    pub(crate) fn feed(&mut self, mut chunk: &[u8]) {
        if self.is_in_harness
            && self.line.is_empty()
            && let Some(rest) = chunk.strip_prefix(HARNESS_HAS_RUN)
        {
            (self.is_in_harness, chunk) = (false, rest);
        }
        // No line is a prefix of another, and only the text after `wrong` or `invalid` is kept.
        while let (false, Some((byte, rest))) = (
            self.line == self.wrong || self.line == self.invalid,
            chunk.split_first(),
        ) {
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

    /// Returns the result, and the left side of a failed assertion.
    pub(crate) fn finish(self) -> (ReadResult, Clip) {
        let reason = self.reason.finish();
        let reason = format!("{}{}", reason.head, reason.tail);
        let output = if self.is_in_harness {
            return (ReadResult::HarnessFailed(reason), Clip::default());
        } else if self.line == self.passed {
            Output::Agrees
        } else if self.line == self.wrong {
            Output::Differs
        } else if self.line == self.invalid {
            return (ReadResult::InvalidCase(reason), Clip::default());
        } else {
            Output::Unfinished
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
    fn only_a_complete_line_behind_the_token_is_an_end() {
        let token = token(b"p", b"c");
        let (head, tail) = token.split_at(9);
        let none = String::new();
        let read = ReadResult::Output;
        assert_eq!(
            report(&[head, tail, " passed\n"]),
            (read(Output::Agrees), none.clone())
        );
        assert_eq!(
            report(&[&token, " wrong\n[1,", " 2]"]),
            (read(Output::Differs), "[1, 2]".to_owned())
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
                (read(Output::Unfinished), none.clone()),
                "{other}"
            );
        }
    }

    #[test]
    fn token_depends_on_program_and_test_case() {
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

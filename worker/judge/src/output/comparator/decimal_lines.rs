//! LiveCodeBench's rule: two lines match if they have the same text or the same numbers. Whitespace around a line is
//! ignored, as are leading and trailing empty lines.
//!
//! Source: LiveCodeBench/LiveCodeBench, `lcb_runner/evaluation/testing_util.py`, `grade_stdio`, which compares numbers
//! exactly, with Python's `Decimal`.

use super::lines::{first_line, trim_end};
use super::number::split_sign;
use super::{is_space, step};

/// A line's maximum length is four times the length of the remaining expected output, plus this many bytes. A correct
/// line can be longer than the expected one, because `1` can be written as `1.000`.
const LINE_BYTES_MORE: usize = 64 << 10;

#[derive(Debug, Default)]
pub(crate) struct DecimalLines<'e> {
    /// The expected lines that remain to be compared, without trailing empty lines. `None` if no lines remain.
    rest: Option<&'e [u8]>,
    /// The current line, without trailing whitespace.
    line: Vec<u8>,
    /// The whitespace seen after `line`.
    gap: Vec<u8>,
    /// The number of empty lines since the last non-empty line. They are ignored if they end the output.
    empty_lines: usize,
    has_begun: bool,
    lost: bool,
}

impl<'e> DecimalLines<'e> {
    pub(super) fn new(expected: &'e [u8]) -> Self {
        let expected = trim_start(trim_end(expected));
        Self {
            rest: (!expected.is_empty()).then_some(expected),
            ..Self::default()
        }
    }

    /// Consumes the next chunk. Returns `true` if the outputs are known to differ.
    pub(super) fn feed(&mut self, chunk: &[u8]) -> bool {
        for &byte in chunk {
            if self.lost {
                break;
            }
            step(1);
            match byte {
                b'\n' => self.end_line(),
                _ if is_space(byte) => {
                    // Stop buffering: a run of whitespace that is longer than the remaining expected output can never
                    // match as text.
                    let expected = self.rest.map_or(0, <[u8]>::len);
                    if !self.line.is_empty() && self.gap.len() <= expected {
                        self.gap.push(byte);
                    }
                }
                _ => {
                    let expected = self.rest.map_or(0, <[u8]>::len);
                    self.line.append(&mut self.gap);
                    self.line.push(byte);
                    self.lost = self.rest.is_none() || self.line.len() > 4 * expected + LINE_BYTES_MORE;
                }
            }
        }
        self.lost
    }

    pub(super) fn finish(mut self) -> bool {
        // Return early after a mismatch, or the unfinished line could match a later expected line and hide the
        // mismatch.
        if self.lost {
            return false;
        }
        self.end_line();
        !self.lost && self.rest.is_none()
    }

    /// Returns the heap usage in bytes.
    #[cfg(test)]
    pub(super) fn held_bytes(&self) -> usize {
        self.line.capacity() + self.gap.capacity()
    }

    fn end_line(&mut self) {
        self.gap.clear();
        if self.line.is_empty() {
            self.empty_lines += usize::from(self.has_begun);
            return;
        }
        self.has_begun = true;
        for _ in 0..std::mem::take(&mut self.empty_lines) {
            if self.next_expected() != Some(b"") {
                self.lost = true;
                return;
            }
        }
        let expected = self.next_expected();
        self.lost = expected.is_none_or(|expected| !agree(&self.line, expected));
        self.line.clear();
    }

    fn next_expected(&mut self) -> Option<&'e [u8]> {
        let (line, rest) = first_line(self.rest?);
        self.rest = rest;
        Some(trim_start(line))
    }
}

/// Whether two lines have the same text or the same numbers.
fn agree(actual: &[u8], expected: &[u8]) -> bool {
    step(actual.len() + expected.len());
    if actual == expected {
        return true;
    }
    let mut pairs = (tokens(actual), tokens(expected));
    loop {
        match (pairs.0.next(), pairs.1.next()) {
            (None, None) => return true,
            (Some(a), Some(e))
                if PythonDecimal::read(a).is_some_and(|a| PythonDecimal::read(e) == Some(a)) => {}
            (_, _) => return false,
        }
    }
}

fn tokens(line: &[u8]) -> impl Iterator<Item = &[u8]> {
    line.split(|byte| is_space(*byte))
        .filter(|token| !token.is_empty())
}

fn trim_start(text: &[u8]) -> &[u8] {
    let blanks = text.iter().take_while(|byte| is_space(**byte)).count();
    step(blanks);
    &text[blanks..]
}

/// A number as Python's `Decimal` parses it, restricted to ASCII. NaN is excluded because it never compares equal.
#[derive(Debug, PartialEq, Eq)]
enum PythonDecimal {
    Infinite {
        negative: bool,
    },
    /// A finite number, stored as its digits and the power of ten of the last digit. Leading and trailing zeros are
    /// removed, so zero has no digits and no sign.
    Finite {
        negative: bool,
        digits: Vec<u8>,
        power: i64,
    },
}

impl PythonDecimal {
    fn read(token: &[u8]) -> Option<Self> {
        let token: Vec<u8> = token.iter().copied().filter(|byte| *byte != b'_').collect();
        let (negative, number) = split_sign(&token);
        if [&b"inf"[..], b"infinity"]
            .iter()
            .any(|word| number.eq_ignore_ascii_case(word))
        {
            return Some(Self::Infinite { negative });
        }
        let is_exponent = |byte: &u8| matches!(byte, b'e' | b'E');
        let (mantissa, exponent) = match number.iter().position(is_exponent) {
            Some(at) => (&number[..at], power(&number[at + 1..])?),
            None => (number, 0),
        };
        let (whole, fraction) = match mantissa.iter().position(|byte| *byte == b'.') {
            Some(at) => (&mantissa[..at], &mantissa[at + 1..]),
            None => (mantissa, &[][..]),
        };
        let all = [whole, fraction].concat();
        if all.is_empty() || !all.iter().all(u8::is_ascii_digit) {
            return None;
        }
        let Some(first) = all.iter().position(|digit| *digit != b'0') else {
            return Some(Self::Finite {
                negative: false,
                digits: Vec::new(),
                power: 0,
            });
        };
        let last = all.iter().rposition(|digit| *digit != b'0').unwrap_or(first);
        let dropped = i64::try_from(all.len() - 1 - last).ok()?;
        Some(Self::Finite {
            negative,
            digits: all[first..=last].to_vec(),
            power: exponent - i64::try_from(fraction.len()).ok()? + dropped,
        })
    }
}

/// Parses an exponent within the range that Python's `Decimal` accepts.
fn power(text: &[u8]) -> Option<i64> {
    let power: i64 = std::str::from_utf8(text).ok()?.parse().ok()?;
    (power.unsigned_abs() < 1_000_000_000_000_000_000).then_some(power)
}

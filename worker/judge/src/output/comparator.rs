//! Compares a program's output with the expected output, incrementally as the chunks arrive.
//!
//! The running time is linear in the size of both outputs. Memory use is constant: the expected output is borrowed, and
//! at most one number or one line of the actual output is buffered. The exception is SandboxFusion's rule, which
//! buffers the entire output and never stops a program early. This module knows nothing about limits, exit codes or
//! [checkers](crate::run::checker).

mod decimal_lines;
mod folded_lines;
mod lines;
mod number;
mod tokens;
mod unordered;

use roundhouse_proto::Comparator;

use decimal_lines::DecimalLines;
use lines::LineComparison;
use tokens::{TokenComparison, TokenRule};
use unordered::UnorderedComparison;

/// Whether the outputs can still match.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MatchStatus {
    /// The outputs will match if the rest of the program's output is correct.
    Possible,
    /// The outputs differ, regardless of any further output.
    Lost,
}

/// An in-progress comparison of one output.
#[derive(Debug)]
pub(crate) enum OutputComparison<'e> {
    Tokens(TokenComparison<'e>),
    Lines(LineComparison<'e>),
    DecimalLines(DecimalLines<'e>),
    Unordered(Box<UnorderedComparison>),
    /// The expected output that remains, or `None` if the outputs differ.
    Exact(Option<&'e [u8]>),
    FoldedLines {
        actual: Vec<u8>,
        expected: &'e [u8],
    },
    Any,
}

impl<'e> OutputComparison<'e> {
    /// Starts a comparison. Returns `None` if the comparator is a checker or an interactor rather than a built-in rule.
    pub(crate) fn new(comparator: Comparator, expected: &'e [u8]) -> Option<Self> {
        let tokens = |rule| Self::Tokens(TokenComparison::new(rule, expected));
        Some(match comparator {
            Comparator::CodeContests => tokens(TokenRule::CodeContests),
            Comparator::Strict { has_fractions } => tokens(TokenRule::Strict { has_fractions }),
            Comparator::Tokens => tokens(TokenRule::Bytes),
            Comparator::Float { abs, rel } => tokens(TokenRule::Float { abs, rel }),
            Comparator::Lines => Self::Lines(LineComparison::new(expected)),
            Comparator::LiveCodeBench => Self::DecimalLines(DecimalLines::new(expected)),
            Comparator::UnorderedLines => Self::Unordered(Box::new(UnorderedComparison::new(expected))),
            Comparator::SandboxFusion => Self::FoldedLines {
                actual: Vec::new(),
                expected,
            },
            Comparator::Any => Self::Any,
            Comparator::Exact => Self::Exact(Some(expected)),
            Comparator::Checker { .. }
            | Comparator::Testlib { .. }
            | Comparator::Interactor { .. }
            | Comparator::TestlibInteractor { .. }
            | Comparator::CheckedInteractor { .. }
            | Comparator::Package { .. } => return None,
        })
    }

    /// Compares a whole output. Returns `None` if the comparator needs a checker.
    pub(crate) fn accepts(comparator: Comparator, expected: &'e [u8], output: &[u8]) -> Option<bool> {
        let mut comparison = Self::new(comparator, expected)?;
        comparison.feed(output);
        Some(comparison.finish())
    }

    /// Consumes the next chunk, which may end at any byte. Once the outputs differ, further chunks are ignored.
    pub(crate) fn feed(&mut self, chunk: &[u8]) -> MatchStatus {
        let lost = match self {
            Self::Tokens(tokens) => tokens.feed(chunk),
            Self::Lines(lines) => lines.feed(chunk),
            Self::DecimalLines(lines) => lines.feed(chunk),
            Self::Unordered(lines) => lines.feed(chunk),
            Self::FoldedLines { actual, .. } => {
                actual.extend_from_slice(chunk);
                false
            }
            Self::Any => false,
            Self::Exact(rest) => {
                step(chunk.len());
                *rest = rest.and_then(|rest| rest.strip_prefix(chunk));
                rest.is_none()
            }
        };

        if lost {
            MatchStatus::Lost
        } else {
            MatchStatus::Possible
        }
    }

    /// Returns the heap usage in bytes.
    #[cfg(test)]
    fn held_bytes(&self) -> usize {
        match self {
            Self::Tokens(tokens) => tokens.held_bytes(),
            Self::DecimalLines(lines) => lines.held_bytes(),
            Self::Lines(_) | Self::Exact(_) | Self::Any => 0,
            Self::FoldedLines { actual, .. } => actual.capacity(),
            Self::Unordered(_) => size_of::<UnorderedComparison>(),
        }
    }

    /// Whether the complete output matches.
    pub(crate) fn finish(self) -> bool {
        match self {
            Self::Tokens(tokens) => tokens.finish(),
            Self::Lines(lines) => lines.finish(),
            Self::DecimalLines(lines) => lines.finish(),
            Self::Unordered(lines) => lines.finish(),
            Self::FoldedLines { actual, expected } => folded_lines::agree(&actual, expected),
            Self::Any => true,
            Self::Exact(rest) => rest.is_some_and(<[u8]>::is_empty),
        }
    }
}

/// Counts compared bytes, so that tests can verify that the work is linear.
#[cfg(test)]
fn step(bytes: usize) {
    tests::STEPS.with(|steps| steps.set(steps.get() + bytes));
}

/// Does nothing outside of tests.
#[cfg(not(test))]
fn step(_bytes: usize) {}

/// Whether two sequences have the same length, and match item by item.
pub(super) fn all_match<T>(
    mut actual: impl Iterator<Item = T>,
    mut expected: impl Iterator<Item = T>,
    matches: impl Fn(T, T) -> bool,
) -> bool {
    let starts_as_expected = expected.all(|wanted| actual.next().is_some_and(|item| matches(item, wanted)));
    starts_as_expected && actual.next().is_none()
}

/// Whether `byte` is ASCII whitespace, as C and Python define it.
pub(super) fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\n' | 0x0b | 0x0c | b'\r')
}

#[cfg(test)]
mod tests;

//! Reads a command's output as the researcher does: its conclusion, its warnings and its hints.

use super::step::{Conclusion, Outcome};

/// A part of the first sentence of each outcome.
const OUTCOMES: [(&str, Outcome); 5] = [
    ("No significant difference was found", Outcome::NoDifference),
    (
        "at the same cost, because the run is unfinished",
        Outcome::Unfinished,
    ),
    ("because it costs more than all tries", Outcome::TooFewTries),
    ("but this result is exploratory", Outcome::Exploratory),
    ("is better than retrying at the same cost.", Outcome::Better),
];
/// The labels of warnings and errors, and their levels in the log.
const LABELS: [&str; 5] = ["warning: ", "Warning: ", "error: ", "WARN", "ERROR"];
/// The words with which a conclusion doubts that the sides were treated alike.
const DOUBTS: [&str; 4] = [
    "also differ in",
    "temperature differs",
    "fingerprint",
    "count as failed",
];

/// What a command has shown.
#[derive(Clone, Default)]
pub(super) struct Console {
    /// `None` after a kill.
    pub(super) code: Option<i32>,
    /// Standard error, followed by standard output.
    pub(super) text: String,
}

impl Console {
    pub(super) fn conclusion(&self) -> Option<Conclusion> {
        let (_, paragraph) = self.text.rsplit_once("\n\n")?;
        let first_sentence = paragraph.lines().next()?;
        let &(_, outcome) = OUTCOMES
            .iter()
            .find(|(words, _)| first_sentence.contains(words))?;

        let paragraph = paragraph.to_lowercase();
        Some(Conclusion {
            outcome,
            score: number_after(&paragraph, " scores ")?,
            problems: number_after(&paragraph, "against plain sampling, on ")?,
            others: number_after(&paragraph, "you tried ").unwrap_or(0),
        })
    }

    pub(super) fn warnings(&self) -> impl Iterator<Item = &str> {
        self.lines_with(&LABELS).chain(self.doubts())
    }

    pub(super) fn doubts(&self) -> impl Iterator<Item = &str> {
        self.lines_with(&DOUBTS)
    }

    /// Returns the text in backticks that follows `words` in their line.
    pub(super) fn hint(&self, words: &str) -> Option<&str> {
        let (_, rest) = self.text.lines().find_map(|line| line.split_once(words))?;
        rest.split('`').nth(1)
    }

    fn lines_with(&self, marks: &'static [&str]) -> impl Iterator<Item = &str> {
        self.text
            .lines()
            .filter(|line| marks.iter().any(|mark| line.contains(mark)))
    }
}

fn number_after(text: &str, words: &str) -> Option<u32> {
    let (_, rest) = text.split_once(words)?;
    rest.split([' ', '.']).next()?.parse().ok()
}

//! The rules for extracting the judged part of a model's response.

use serde::{Deserialize, Serialize};
use strum::{Display, EnumString, VariantArray};

use crate::Language;
use crate::names::expected_names;

/// The rules for turning answers into programs. They apply to every problem in a run.
#[derive(Clone, Copy, Debug)]
pub struct AssemblyRules<'a> {
    /// The language of the code.
    pub language: Language,
    /// Which part of an answer is judged.
    pub extraction: ExtractionRule,
    /// The version of the code that applies these rules.
    pub version: ExtractionVersion,
    /// The code that the benchmark prepends to a program that reads stdin. Empty if there is none.
    pub preamble: &'a str,
    /// Whether to add missing imports and a missing call to the entry point. Applies only if there is no preamble.
    pub adds_missing: bool,
    /// Whether the problem's package has the entry point, and calls the answer's functions.
    pub has_driver: bool,
}

/// The version of the code that finds the program in a reply and fits it to its tests. A run, a recording or an
/// experiment keeps the version that it began with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ExtractionVersion(pub u32);

impl ExtractionVersion {
    /// Never stored. A session uses it only if it was begun by a worker that had no later version.
    pub const FIRST: Self = Self(1);
    /// The version of runs that do not name one.
    pub const SECOND: Self = Self(2);
    /// The last version that strips the indentation of a tagged answer, and prefers a quote of the statement to an
    /// earlier program.
    pub const THIRD: Self = Self(3);
    /// The last version that keeps the lines that an infill repeats, and lets `std` hide a function in C++.
    pub const FOURTH: Self = Self(4);
    /// The last version that can drop the first statement of a bare program, and supplies no names from `typing`.
    pub const FIFTH: Self = Self(5);
    /// The last version that takes one blank before a bare program for indentation.
    pub const SIXTH: Self = Self(6);
    /// The last version that puts a statement's prose into a program.
    pub const SEVENTH: Self = Self(7);
    /// The version of new experiments, and of new runs outside an experiment.
    pub const CURRENT: Self = Self(8);
}

impl Default for ExtractionVersion {
    fn default() -> Self {
        Self::SECOND
    }
}

/// Selects which part of a model's response is judged. Benchmarks use different rules, and the rule affects their
/// scores.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[derive(Display, EnumString, VariantArray)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
#[strum(parse_err_ty = String, parse_err_fn = unknown_rule)]
pub enum ExtractionRule {
    /// Extracts the code that is most likely to be the program.
    #[default]
    Usual,
    /// The last fenced block.
    LastBlock,
    /// Extracts the imports and definitions, and drops usage examples and tests.
    Definitions,
    /// Like `Definitions`, but the code has to run without the imports and helpers of the problem statement.
    Standalone,
    /// The text between `[ANSWER]` and `[/ANSWER]`.
    Tagged,
}

impl ExtractionRule {
    /// Whether this is the default rule.
    pub fn is_usual(&self) -> bool {
        *self == Self::Usual
    }

    /// Returns the rule that extracts the same code, and lets the problem statement complete it.
    #[must_use]
    pub fn with_statement(self) -> Self {
        match self {
            Self::Standalone => Self::Definitions,
            Self::Usual | Self::LastBlock | Self::Definitions | Self::Tagged => self,
        }
    }
}

fn unknown_rule(_: &str) -> String {
    expected_names::<ExtractionRule>()
}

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
    /// The code that the benchmark prepends to a program that reads stdin. Empty if there is none.
    pub preamble: &'a str,
    /// Whether to add missing imports and a missing call to the entry point. Applies only if there is no preamble.
    pub adds_missing: bool,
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
    /// The text between `[ANSWER]` and `[/ANSWER]`.
    Tagged,
}

impl ExtractionRule {
    /// Whether this is the default rule.
    pub fn is_usual(&self) -> bool {
        *self == Self::Usual
    }
}

fn unknown_rule(_: &str) -> String {
    expected_names::<ExtractionRule>()
}

//! The difficulty and tags of a problem. They select problems and group results, and never change a verdict.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The maximum number of tags, and of splits, per problem.
pub const TAGS_MAX: usize = 32;
/// The maximum length of a tag or difficulty, in characters.
pub const LABEL_CHARS_MAX: usize = 60;

/// The difficulty names used by APPS, LiveCodeBench and CodeContests, easiest first.
const NAMED: [&str; 8] = [
    "introductory",
    "interview",
    "competition",
    "easy",
    "medium",
    "hard",
    "harder",
    "hardest",
];

/// How a data set classifies a problem.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProblemCategory {
    /// The difficulty, such as `easy` or `1200-1599`. Empty if unknown.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub difficulty: String,
    /// The sorted tags, such as `greedy`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tags: Vec<String>,
    /// The day of the problem's contest, such as `2024-08-01`. Empty if unknown.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub date: String,
    /// The splits whose files have a row for the problem, if it is a contest package. Splits may overlap.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub splits: BTreeSet<String>,
}

/// Returns the key by which a difficulty is sorted. Named difficulties come first, then numeric ones, then the rest, each
/// ordered from easy to hard.
pub fn difficulty_order(difficulty: &str) -> (usize, u64, &str) {
    let named = NAMED
        .iter()
        .position(|known| known.eq_ignore_ascii_case(difficulty));
    let number = difficulty
        .split(['-', '.'])
        .next()
        .and_then(|digits| digits.parse().ok());
    (
        named.unwrap_or(usize::MAX),
        number.unwrap_or(u64::MAX),
        difficulty,
    )
}

/// Counts how often each difficulty occurs, the easiest first. Unknown ones are left out.
pub fn count_difficulties<'d>(difficulties: impl IntoIterator<Item = &'d str>) -> Vec<(&'d str, usize)> {
    let mut counts = BTreeMap::<&str, usize>::new();
    for difficulty in difficulties
        .into_iter()
        .filter(|difficulty| !difficulty.is_empty())
    {
        *counts.entry(difficulty).or_default() += 1;
    }

    let mut counts: Vec<_> = counts.into_iter().collect();
    counts.sort_by_key(|(difficulty, _)| difficulty_order(difficulty));
    counts
}

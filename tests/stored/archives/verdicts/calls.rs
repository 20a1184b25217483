//! Compares the calls that the archive's server has logged with the expected ones.
//!
//! A call is named by its label, `MODEL N STEP LIMIT`, where step 2 is the first repair.

use serde_json::Value;

/// The calls that finish an open run of `self-repair` with `slow`.
pub(super) const REPAIR_CALLS: [&str; 2] = ["slow 31 2 4096", "slow 34 3 4096"];
/// The calls that finish an open run of `odd`. The sample that was refused has no repair.
pub(super) const ODD_CALLS: [&str; 6] = [
    "odd 0 2 4096",
    "odd 1 2 4096",
    "odd 2 2 4096",
    "odd 4 2 4096",
    "odd 5 2 4096",
    "odd 7 2 4096",
];

/// Asserts that exactly these calls were made, in any order. A later release may send a higher limit than a label has.
#[track_caller]
pub(super) fn assert_calls(calls: &[Value], labels: &[&str]) {
    let mut made: Vec<Call<'_>> = calls
        .iter()
        .map(|call| Call::from_label(call["label"].as_str().unwrap()))
        .collect();
    made.sort_unstable();
    let mut expected: Vec<Call<'_>> = labels.iter().copied().map(Call::from_label).collect();
    expected.sort_unstable();

    for (call, stated) in made.iter_mut().zip(&expected) {
        call.limit_tokens = call.limit_tokens.min(stated.limit_tokens);
    }
    assert_eq!(made, expected);
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Call<'a> {
    /// `MODEL N STEP`.
    name: &'a str,
    limit_tokens: u64,
}

impl<'a> Call<'a> {
    fn from_label(label: &'a str) -> Self {
        let (name, limit) = label.rsplit_once(' ').unwrap();
        Self {
            name,
            limit_tokens: limit.parse().unwrap(),
        }
    }
}

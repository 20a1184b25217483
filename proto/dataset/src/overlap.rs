//! Notices hidden tests that only repeat the public ones, as in some papers' copies of a benchmark.

use std::collections::HashSet;

use roundhouse_proto::task::code_of;
use roundhouse_proto::{Case, Harness, TaskType, TestSet, Tier};

/// Whether `judged` has hidden tests, and each of their inputs or assertions is also in `public`. If in doubt, it is not.
pub(crate) fn only_repeats(judged: &TestSet, public: &TestSet, task: &TaskType<Harness>) -> bool {
    let mut hidden = judged
        .cases
        .iter()
        .filter(|case| case.tier != Tier::Public)
        .peekable();
    if hidden.peek().is_none() || public.cases.is_empty() {
        return false;
    }

    let Some(function) = task.entry_point() else {
        let known: HashSet<_> = public.cases.iter().map(trimmed).collect();
        return hidden.all(|case| known.contains(&trimmed(case)));
    };

    let known: HashSet<String> = public
        .cases
        .iter()
        .flat_map(|case| checking_lines(case, function))
        .collect();
    hidden.all(|case| checking_lines(case, function).all(|line| known.contains(&line)))
}

fn trimmed(case: &Case) -> [&[u8]; 2] {
    [case.input.trim_ascii(), case.expected.trim_ascii()]
}

/// Returns the lines of a Python test, without its comments and without a function `check` around them.
fn checking_lines(case: &Case, function: &str) -> impl Iterator<Item = String> {
    let is_frame = |line: &str| matches!(line, "" | "def check(candidate):" | "check(candidate)");

    code_of(str::from_utf8(&case.input).unwrap_or_default())
        .lines()
        .map(str::trim)
        .filter(|line| !line.starts_with('#'))
        .map(move |line| {
            line.replace(&format!(" {function}("), " candidate(")
                .replace(&format!("check({function})"), "check(candidate)")
        })
        .filter(move |line| !is_frame(line))
}

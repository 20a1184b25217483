//! Restores the wording that release 0.5 had for contest packages.

use roundhouse_core::run::RunSpec;
use roundhouse_proto::{ProblemSpec, is_default};

use crate::messages::list::MessageList;

/// Whether `stored` is `problem` in the wording of release 0.5.
pub fn is_earlier_form(stored: &ProblemSpec, problem: &ProblemSpec) -> bool {
    let earlier = problem.wording().and_then(|wording| wording.earlier.as_ref());
    stored.wording().is_none() && earlier.is_some_and(|earlier| earlier.statement == stored.statement)
}

/// Gives all problems the wording of release 0.5. Returns whether that changes a prompt.
pub fn restore_all(spec: &mut RunSpec) -> bool {
    let mut has_changed = false;
    for problem in &mut spec.problems {
        has_changed |= restore(problem);
    }
    has_changed
}

/// Gives `problem` the wording in which another run has `asked` it.
#[cfg(feature = "local")]
pub fn adopt(problem: &mut ProblemSpec, asked: &ProblemSpec) {
    problem.interaction = asked.interaction;

    if is_earlier_form(asked, problem) {
        restore(problem);
    } else if let Some(package) = &mut problem.package
        && let Some(wording) = &mut package.wording
    {
        wording.session = asked.session_changes();
    }
}

/// Warns that a command keeps the earlier wording. `again` tells the user how to start anew.
pub fn warn(again: &str, messages: &mut MessageList) {
    messages.warning(
        "the prompts for contest packages have been corrected, and this command keeps those of its \
         stored runs",
    );
    messages.hint(format!("to measure again with the current prompts, {again}"));
}

/// Warns if a command may keep verdicts that release 0.5 gave to interactive programs.
pub fn warn_of_earlier_verdicts(spec: &RunSpec, messages: &mut MessageList) {
    let is_affected = |problem: &ProblemSpec| {
        let is_earlier = problem.package.is_some() && problem.wording().is_none();
        is_earlier && spec.comparator_of(problem).is_interactive()
    };
    if spec.problems.iter().any(is_affected) {
        messages.warning(
            "release 0.5 gave TLE to interactive programs that send many queries at once, and stored \
             verdicts stay",
        );
        messages.hint(
            "to judge them again, use `coordinator evaluate --samples RUN_DIR` with the run's problems",
        );
    }
}

/// Returns whether that changes a prompt.
fn restore(problem: &mut ProblemSpec) -> bool {
    let Some(earlier) = problem.wording().and_then(|wording| wording.earlier.clone()) else {
        return false;
    };
    let has_changed = earlier.statement != problem.statement || !is_default(&problem.session_changes());

    problem.statement = earlier.statement;
    problem.completion = earlier.completion;
    if let Some(package) = &mut problem.package {
        package.wording = None;
        if earlier.lacks_time_limit {
            package.own.time_limit_ms = None;
        }
    }
    has_changed || earlier.lacks_time_limit
}

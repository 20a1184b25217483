//! Describes the runs that a coordinator reports: their states, and what the user can do next.

use std::collections::BTreeSet;
use std::process::ExitCode;

use roundhouse_core::views::status::{PauseCause, RunState, StallReason};
use roundhouse_proto::{CancelCause, RunId};
use roundhouse_text::number::percent;
use roundhouse_text::run_id::{brief, short};

use super::CoordinatorConnection;
use super::experiments::SeenComparison;
use super::find::short_chars;
use super::seen::{SeenDamaged, SeenRun};
use crate::console::exit_code::nothing_to_do;
use crate::console::messages::{crash_hint, hint, notice, retry_hint, state_text};
use crate::console::table::table;

/// Formats the state of a run, with the reason.
pub fn state(run: &SeenRun) -> String {
    match &run.pause {
        Some(pause) if !run.state.is_over() => format!("{} ({pause})", run.as_str()),
        Some(_) | None => state_text(&run.state),
    }
}

/// Whether `submit` has cancelled a run because its method was edited.
pub fn is_cancelled_for_edit(run: &SeenRun) -> bool {
    run.state.cancel_cause() == Some(CancelCause::Edit)
}

/// Whether `submit --new` has cancelled a run.
pub fn is_replaced_by_new(run: &SeenRun) -> bool {
    run.state.cancel_cause() == Some(CancelCause::Replaced)
}

/// Returns a hint on how to continue a run that has ended or is paused, or `None` if there is nothing to do.
/// It ignores the other runs, so commands print that of `CoordinatorConnection::next_step` instead.
pub fn next_step(client: &CoordinatorConnection, run: &SeenRun) -> Option<String> {
    let command = |name: &str| client.command(&format!("{name} {}", brief(run.run)));
    if run.is_paused_by_user() {
        return Some(format!("resume the run with `{}`", command("resume")));
    }
    if run.pauses_comparison() {
        return Some(format!("resume its comparison with `{}`", command("resume")));
    }

    match &run.state {
        RunState::Paused { .. } if run.is_held() => Some(format!(
            "repeat the command of its comparison, or start this run alone with `{}`",
            command("retry")
        )),
        state if let Some(unit) = state.needed_budget() => {
            let resume = client.command(&format!("resume {} {} MORE", brief(run.run), unit.flag()));
            Some(format!("{}: `{resume}`", run.state.budget_advice()))
        }
        RunState::Paused {
            cause: PauseCause::Source,
            ..
        } => Some(format!(
            "this run continues when that one does; `{}` says what that one needs",
            client.command("status RUN")
        )),
        RunState::Paused {
            cause: PauseCause::Crashes,
            ..
        } => Some(crash_hint(&command("retry"))),
        RunState::Paused {
            cause: PauseCause::EditedMethod,
            ..
        } => Some(StallReason::EDIT_HINT.to_owned()),
        RunState::Paused {
            cause: PauseCause::SmallContext,
            ..
        } => Some(format!(
            "once Ollama's context is larger, the run continues within 15 minutes, or at once with `{}`",
            command("retry")
        )),
        // The warnings already explain what is wrong with the model or its key.
        RunState::Paused { .. } => Some(format!(
            "the run resumes automatically when a generation worker can use its model again; list the \
             workers with `{}`",
            client.command("workers")
        )),
        _ if is_replaced_by_new(run) => {
            Some("to follow the new run, repeat the experiment's command without `--new`".to_owned())
        }
        _ if is_cancelled_for_edit(run) => {
            Some("to measure this version after all, undo the edit and repeat its command".to_owned())
        }
        state => retry_hint(state, &command("retry")),
    }
}

/// Names the methods among an experiment's `runs`, apart from the `known` ones, whose comparisons go on spending.
pub fn note_other_comparisons(client: &CoordinatorConnection, runs: &[SeenRun], known: &[RunId]) {
    let goes_on = |run: &&SeenRun| {
        run.is_in_open_comparison() && run.comparison().is_some_and(SeenComparison::is_working)
    };

    let number_of = |run: &SeenRun| run.comparison().map(|comparison| comparison.number);
    let baseline_of = |run: &&SeenRun| run.experiment.as_ref()?.baseline;
    let methods: Vec<&SeenRun> = runs
        .iter()
        .filter(goes_on)
        .filter(|run| !known.contains(&run.run))
        .collect();
    let numbers: BTreeSet<_> = methods.iter().map(|run| number_of(run)).collect();

    for number in numbers {
        let (own, others): (Vec<&SeenRun>, Vec<&SeenRun>) =
            methods.iter().partition(|run| number_of(run) == number);

        // Cancelling a baseline would also stop the other comparisons that have it.
        let mut baselines: Vec<RunId> = own.iter().filter_map(baseline_of).collect();
        baselines.retain(|baseline| {
            !known.contains(baseline) && others.iter().all(|other| baseline_of(other) != Some(*baseline))
        });
        let stages = runs
            .iter()
            .filter(|run| !run.state.is_over() && baselines.contains(&run.first_stage()));

        let names: Vec<String> = own
            .iter()
            .copied()
            .chain(stages)
            .map(|run| brief(run.run))
            .collect();
        notice!(
            "another comparison of this experiment, that of run {}, still goes on",
            names[0]
        );
        hint!(
            "if you no longer need it, stop it with `{}`",
            client.command(&format!("cancel {}", names.join(" ")))
        );
    }
}

/// Prints the command that shows a run's progress.
pub fn hint_status(client: &CoordinatorConnection, run: RunId) {
    let status = client.command(&format!("status {}", brief(run)));
    hint!("see its progress with `{status}`");
}

/// Says that a command has nothing to do because the run has ended, and returns the exit code.
pub fn already_over(run: &SeenRun) -> ExitCode {
    nothing_to_do(format!("run {} is already {}", brief(run.run), run.as_str()))
}

/// Formats a table of runs, or returns an empty string if there are none.
pub fn runs_table(runs: &[SeenRun]) -> String {
    if runs.is_empty() {
        return String::new();
    }

    let chars = short_chars(runs);
    let headings = [
        "RUN",
        "STATE",
        "PRIORITY",
        "DONE",
        "PASS@1",
        "ERRORS",
        "MODEL",
        "METHOD",
        "DATA SET",
        "OWNER",
        "DIRECTORY",
    ];
    let row = |run: &SeenRun| {
        [
            short(run.run, chars),
            run.as_str().to_owned(),
            run.priority.to_string(),
            format!("{}/{}", run.settled_count(), run.problems_n),
            listed_pass_at_1(run),
            run.errors_n.to_string(),
            run.model.clone(),
            if run.method.is_empty() { "-" } else { &run.method }.to_owned(),
            run.data_set.clone(),
            run.owner.as_ref().map_or("-", |owner| &owner.name).to_owned(),
            run.dir.clone(),
        ]
    };

    let rows: Vec<_> = runs.iter().map(row).collect();
    table(headings, &rows)
}

/// Formats Pass@1 for a table.
fn listed_pass_at_1(run: &SeenRun) -> String {
    if run.has_stopped_without_score() {
        "-".to_owned()
    } else {
        pass_at_1(run)
    }
}

/// Formats Pass@1 for the samples that are scored so far. A later stage has none.
pub fn pass_at_1(run: &SeenRun) -> String {
    match run.scored_count() {
        _ if run.later_stage().is_some() => "-".to_owned(),
        0 => "-".to_owned(),
        _ if let Some(mean) = run.uneven_score() => format!("{mean:.2}%"),
        scored => format!("{:.2}%", percent(run.passed_n as f64, scored as f64)),
    }
}

/// Formats one line for each run that cannot be read.
pub fn damaged_lines(damaged: &[SeenDamaged]) -> String {
    let lines = damaged.iter().map(|run| {
        let name = brief(run.run);
        format!("warning: run {name} is damaged and skipped: {}\n", run.reason)
    });
    lines.collect()
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

    use super::*;
    use crate::client::tests::fake::status;

    #[test]
    fn table_has_no_score_for_a_run_that_stopped_early() {
        let half_done: SeenRun = status(1).try_into().unwrap();
        let cancelled = SeenRun {
            state: RunState::Cancelled {
                cause: CancelCause::Other,
                reason: String::new(),
            },
            ..half_done.clone()
        };

        assert!(runs_table(&[half_done]).contains("2/4   50.00%"));
        assert!(runs_table(&[cancelled]).contains("2/4   -"));
    }
}

//! Exit codes and usage errors.

use std::fmt::Display;
use std::process::ExitCode;

#[cfg(feature = "local")]
use roundhouse_proto::diagnostic::Diagnose as _;
use roundhouse_proto::diagnostic::{Diagnostic, EXIT_FAILURE, EXIT_USAGE};

use super::messages::{hint, note_outside_experiments, notice, separate_hint};

/// The command line is invalid, or is incompatible with the run.
pub const USAGE: u8 = EXIT_USAGE;
/// The command finished, but some verdicts are unexpected, or are missing because of infrastructure errors.
pub const INCOMPLETE: u8 = 3;
/// There is nothing to do.
pub const NOTHING_TO_DO: u8 = 4;
/// Pass@1 is below `--fail-under`.
pub const FAIL_UNDER: u8 = 100;
/// The user interrupted the command, and the state was saved.
pub const INTERRUPTED: u8 = 130;

/// Creates a usage error.
pub fn usage(text: impl Display) -> anyhow::Error {
    Diagnostic::usage(text).into()
}

/// Adds hints to any error, as in `usage("no model given").hint("name one")`.
pub trait WithHint {
    /// Adds a hint. The error becomes a [`Diagnostic`], and keeps its text, causes, hints and exit code.
    #[must_use]
    fn hint(self, hint: impl Display) -> Self;
}

impl WithHint for anyhow::Error {
    fn hint(self, hint: impl Display) -> Self {
        Diagnostic::from_error(self.as_ref())
            .with_exit_code(for_error(&self))
            .with_hints(separate_hint(&self))
            .hint(hint)
            .into()
    }
}

/// Returns the exit code of a command that fails with `error`.
pub fn for_error(error: &anyhow::Error) -> u8 {
    if error.is::<roundhouse_dataset::SelectionError>() {
        return USAGE;
    }

    #[cfg(feature = "local")]
    if let Some(error) = error.downcast_ref::<roundhouse_judge::PoolError>() {
        return error.diagnostic().exit_code();
    }

    // A diagnostic that only serves as context must not hide the code of the cause.
    let diagnostic = error.root_cause().downcast_ref().or_else(|| error.downcast_ref());
    diagnostic.map_or(EXIT_FAILURE, Diagnostic::exit_code)
}

/// Prints why there is nothing to do, and returns the exit code for that case.
pub fn nothing_to_do(reason: impl Display) -> ExitCode {
    note_outside_experiments(format_args!("{reason}; nothing to do"));
    NOTHING_TO_DO.into()
}

/// Returns the exit code for a run that has ended. If the code is nonzero, also prints the reason. If the run did not
/// finish, `unfinished` describes its state and why it stopped, and includes a hint for the user.
pub fn for_run(
    unfinished: Option<(String, Option<String>)>,
    pass_at_1: Option<f64>,
    fail_under: Option<f64>,
) -> ExitCode {
    if let Some((state, next)) = unfinished {
        notice!("the run is {state}");
        if let Some(next) = next {
            hint!("{next}");
        }
        return INCOMPLETE.into();
    }

    if let Some(least) = fail_under
        && pass_at_1.is_some_and(|score| score < least)
    {
        notice!("Pass@1 is below {least} %");
        return FAIL_UNDER.into();
    }
    ExitCode::SUCCESS
}

/// Returns the error for a command that needs to run programs locally, when this build does not include the judge.
#[cfg(not(feature = "local"))]
pub(crate) fn without_judge(command: &str, alternative: &str) -> anyhow::Error {
    usage(format!(
        "`coordinator {command}` runs programs on this machine, but this coordinator was built without \
         the judge"
    ))
    .hint(format!(
        "{alternative}, or build the coordinator without `--no-default-features`"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn context_keeps_hints_and_exit_code() {
        let error = usage("no model")
            .hint("a")
            .context("plan")
            .hint("b")
            .context("run");

        assert_eq!(format!("{error:#}"), "run: plan: no model\nhint: a\nhint: b");
        assert_eq!(for_error(&error), USAGE);
    }
}

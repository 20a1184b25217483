//! Decides whether progress bars can be shown on stderr, and keeps the bars of concurrent runs together.

use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::sync::OnceLock;

use indicatif::{MultiProgress, ProgressDrawTarget};

/// The maximum number of redraws per second.
const DRAWS_A_SECOND: u8 = 5;

static BARS: OnceLock<MultiProgress> = OnceLock::new();

/// Returns the bars at the bottom of the terminal.
pub(super) fn bars() -> &'static MultiProgress {
    BARS.get_or_init(|| MultiProgress::with_draw_target(ProgressDrawTarget::stderr_with_hz(DRAWS_A_SECOND)))
}

/// Hides any bars while `print` runs. Calls must not be nested.
pub(super) fn above_bars<R>(print: impl FnOnce() -> R) -> R {
    match BARS.get() {
        Some(bars) => bars.suspend(print),
        None => print(),
    }
}

/// Whether standard input and standard error are a terminal, and this process is in its foreground.
#[cfg(feature = "local")]
pub fn is_in_foreground() -> bool {
    let foreground = rustix::termios::tcgetpgrp(io::stdin());
    io::stderr().is_terminal() && foreground == Ok(rustix::process::getpgrp())
}

/// Properties of the standard streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TerminalProperties {
    /// Whether stdout and stderr are both terminals, in which case bars must be hidden while a line is printed.
    pub shared: bool,
    /// Whether stderr supports progress bars.
    pub bars: bool,
}

impl TerminalProperties {
    /// Inspects this process's streams, `--quiet`, and the variables `NO_COLOR`, `CI` and `TERM`.
    pub fn detect() -> Self {
        let shows_progress = io::stderr().is_terminal() && !super::verbosity::is_quiet();
        Self::decide(io::stdout().is_terminal(), shows_progress, |name| {
            std::env::var_os(name)
        })
    }

    /// Selects plain output if `NO_COLOR` or `CI` is set, or if the terminal cannot move the cursor.
    fn decide(
        stdout_is_terminal: bool,
        stderr_is_terminal: bool,
        variable: impl Fn(&str) -> Option<OsString>,
    ) -> Self {
        let is_set = |name| variable(name).is_some_and(|value| !value.is_empty());
        let is_dumb = variable("TERM").is_some_and(|value| value == "dumb");
        let plain = is_set("NO_COLOR") || is_set("CI") || is_dumb;
        Self {
            shared: stdout_is_terminal && stderr_is_terminal,
            bars: stderr_is_terminal && !plain,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(stdout: bool, stderr: bool, set: &[(&str, &str)]) -> TerminalProperties {
        TerminalProperties::decide(stdout, stderr, |name| {
            let found = set.iter().find(|(known, _)| *known == name);
            found.map(|(_, value)| OsString::from(value))
        })
    }

    #[test]
    fn environment_can_disable_progress_bars() {
        let drawn = TerminalProperties {
            shared: true,
            bars: true,
        };
        let plain = TerminalProperties {
            shared: true,
            bars: false,
        };
        assert_eq!(with(true, true, &[("TERM", "xterm"), ("NO_COLOR", "")]), drawn);
        for forbids in [("NO_COLOR", "1"), ("CI", "true"), ("TERM", "dumb")] {
            assert_eq!(with(true, true, &[forbids]), plain, "{forbids:?}");
        }
        let piped = TerminalProperties {
            shared: false,
            ..drawn
        };
        assert_eq!(with(false, true, &[]), piped);
        let nothing = TerminalProperties {
            shared: false,
            bars: false,
        };
        assert_eq!(with(true, false, &[]), nothing);
    }
}

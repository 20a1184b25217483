//! Tells the user what a driver does, whether that runs in this process or in a coordinator.

use roundhouse_core::comparison::{Omission, OmissionRemedy};
use roundhouse_proto::amounts::counted;
use roundhouse_text::number::thousands;
use roundhouse_text::quote::quoted;

use crate::console::messages::{self, hint, kept, note, notice, warning};
use crate::console::verbosity;
use crate::execute::planned::PlannedRun;
use crate::plan::Action;
use crate::request::command::TypedCommand;

/// Numbers the planned runs in the order in which they get the console.
pub(crate) struct Turns {
    planned_count: usize,
    turn_count: usize,
}

impl Turns {
    pub(crate) fn new(planned_count: usize) -> Self {
        Self {
            planned_count,
            turn_count: 0,
        }
    }

    /// Gives the console to a run, and names it.
    pub(crate) fn announce(&mut self, run: usize, name: &str) {
        self.turn_to(run);
        if verbosity::prints_whole_runs() {
            note!("run {} of {}: `{name}`", self.turn_count, self.planned_count);
        }
    }

    /// Gives the console to a run. A later stage has a number of its own.
    pub(crate) fn turn_to(&mut self, run: usize) {
        if run < self.planned_count && self.turn_count < self.planned_count {
            self.turn_count += 1;
            verbosity::turn_to_run(Some((self.turn_count, self.planned_count)));
        }
    }
}

/// Says what the command will do, on a terminal. Elsewhere each run says that for itself.
pub(in crate::execute) fn plan<Place, Setup>(name: &str, runs: &[PlannedRun<Place, Setup>]) {
    if !verbosity::is_on_screen() {
        return;
    }

    let open = runs
        .iter()
        .filter(|run| !matches!(run.step.action, Action::Finished));
    let samples: usize = open.clone().map(|run| run.step.unpaid_count()).sum();
    let samples = counted(thousands(samples as u64), "sample");
    let work = match open.count() {
        0 => "and nothing left to do".to_owned(),
        count if count == runs.len() => format!("with {samples} to draw"),
        count => format!("with {samples} left to draw in {count} of them"),
    };
    note!("{} has {}, {work}", quoted(name), counted(runs.len(), "run"));
}

pub(crate) fn stage(number: usize, description: &str) {
    verbosity::turn_to_stage(number);
    note!("{description}");
}

/// Says what is left out. `command` continues the experiment.
pub(crate) fn omission(omission: &Omission, command: &TypedCommand) {
    let reason = &omission.reason;
    match &omission.remedy {
        OmissionRemedy::OtherRun => notice!("{reason}"),
        OmissionRemedy::Budget(tokens) => {
            messages::print(kept(format!("note: {reason}")).with_dollars(omission.dollars));
            hint!("continue with `{command} --budget-tokens {tokens}`");
        }
        OmissionRemedy::Hint(text) => {
            warning!("{reason}");
            hint!("{text}");
        }
    }
}

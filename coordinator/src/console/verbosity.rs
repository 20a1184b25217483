//! Decides how much a command prints. The state belongs to the process, like the streams that it describes.
//!
//! `--quiet` drops notes and progress, and a terminal drops routine notes. An experiment says each thing about its setup
//! once. On a terminal, it prints one line for each run instead of the run's whole output, and only the first message of
//! each kind.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use roundhouse_runtime::log::{Level, Message, MessageKind};

use super::backlog;
use super::repeats::Repeats;
use super::terminal::TerminalProperties;

static VERBOSITY: Mutex<Verbosity> = Mutex::new(Verbosity::new());

/// What a run prints on stdout. Its `console.log` always has everything.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RunOutput {
    Everything,
    /// The scores, the totals and the run directory.
    Results,
    /// One line that begins with this place in the experiment, such as `[2/6]`.
    Line(String),
    /// Only warnings about the score. The experiment's table has the results.
    Warnings,
}

struct Verbosity {
    is_quiet: bool,
    /// Whether the user follows a run on a terminal.
    drops_routine_notes: bool,
    experiment: Option<ExperimentOutput>,
    /// Whether the latest message was dropped, and so its hints are.
    dropped_latest: bool,
}

#[derive(Default)]
struct ExperimentOutput {
    /// Whether each run prints only one line.
    is_brief: bool,
    printed: BTreeSet<String>,
    /// Set if the user follows the experiment on a terminal.
    repeats: Option<Repeats>,
    /// The place and the label of the current run, once it has begun.
    title: Option<String>,
    /// The place of the current run.
    place: Place,
    /// Whether that run has left its setup. From then on, equal messages report different events.
    has_begun: bool,
}

/// A run's place in its experiment.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Place {
    #[default]
    BetweenRuns,
    Run {
        number: usize,
        total: usize,
    },
    Stage(usize),
}

impl ExperimentOutput {
    fn run_name(&self) -> String {
        match &self.title {
            Some(title) if self.has_begun && self.repeats.is_some() => format!("{title}:"),
            Some(_) | None => self.place.label(),
        }
    }
}

impl Place {
    fn label(self) -> String {
        match self {
            Self::BetweenRuns => String::new(),
            Self::Run { number, total } => format!("[{number}/{total}]"),
            Self::Stage(number) => format!("[stage {number}]"),
        }
    }
}

/// Applies `--quiet`.
pub fn be_quiet() {
    VERBOSITY.lock().is_quiet = true;
}

/// Whether the command has `--quiet`.
pub fn is_quiet() -> bool {
    VERBOSITY.lock().is_quiet
}

/// Notes that the command will follow its runs to their end. Unlike a preview, it can then say less on a terminal.
pub fn follow_runs() {
    let is_on_terminal = TerminalProperties::detect().shared;

    let mut verbosity = VERBOSITY.lock();
    verbosity.drops_routine_notes = is_on_terminal;
    if let Some(experiment) = &mut verbosity.experiment
        && is_on_terminal
    {
        experiment.repeats = Some(Repeats::default());
    }
}

/// Notes that the command is an experiment.
pub fn begin_experiment() {
    VERBOSITY.lock().experiment = Some(ExperimentOutput {
        is_brief: TerminalProperties::detect().shared,
        ..ExperimentOutput::default()
    });
}

/// Whether the command is an experiment, which ends with a table.
pub(super) fn is_experiment() -> bool {
    VERBOSITY.lock().experiment.is_some()
}

/// Whether the user follows an experiment on a terminal.
pub fn is_on_screen() -> bool {
    VERBOSITY.lock().repeats().is_some()
}

/// Whether to show a message that does not wait for its run's turn.
pub(super) fn admits(message: &Message) -> bool {
    VERBOSITY
        .lock()
        .repeats()
        .is_none_or(|repeats| repeats.admit(message))
}

/// Returns the message that counts the warnings that a terminal has left out, if there were any.
pub(super) fn take_repeats() -> Option<Message> {
    std::mem::take(VERBOSITY.lock().repeats()?).into_counts()
}

/// Notes that the experiment sets up run `n` of `total`, counted from 1. `None` follows the last run.
pub fn turn_to_run(run: Option<(usize, usize)>) {
    if let Some(experiment) = &mut VERBOSITY.lock().experiment {
        experiment.place = run.map_or(Place::BetweenRuns, |(number, total)| Place::Run { number, total });
        experiment.has_begun = false;
    }
}

/// Returns the place of the run that gets the console `count` turns after the current one.
pub fn later_place(count: usize) -> String {
    let current = VERBOSITY
        .lock()
        .experiment
        .as_ref()
        .map(|experiment| experiment.place);
    let mut place = current.unwrap_or_default();
    if let Place::Run { number, .. } = &mut place {
        *number += count;
    }
    place.label()
}

/// Names the run that a message is about, after the message's label.
pub(super) fn with_place(mut message: Message, place: &str) -> Message {
    message.text = message.text.replacen(": ", &format!(": {place} "), 1);
    message
}

/// Notes that the experiment sets up a later stage of a baseline. From then on, each run prints only one line.
pub fn turn_to_stage(number: usize) {
    if let Some(experiment) = &mut VERBOSITY.lock().experiment {
        experiment.place = Place::Stage(number);
        experiment.has_begun = false;
        experiment.is_brief = true;
    }
}

/// Notes that the current run has left its setup.
pub(super) fn begin_run(title: Option<String>) {
    if let Some(experiment) = &mut VERBOSITY.lock().experiment {
        experiment.has_begun = true;
        experiment.title = title;
    }
}

/// Whether to say something about `topic`. In an experiment, that is true only for the first call with this topic.
pub fn is_new(topic: &str) -> bool {
    match &mut VERBOSITY.lock().experiment {
        Some(experiment) => experiment.printed.insert(topic.to_owned()),
        None => true,
    }
}

/// Whether a run prints its whole output, and the notes that explain it.
pub fn prints_whole_runs() -> bool {
    run_output() == RunOutput::Everything
}

pub(super) fn run_output() -> RunOutput {
    let held_place = backlog::held_place();
    match (VERBOSITY.lock().run_output(), held_place) {
        (RunOutput::Line(_), Some(place)) => RunOutput::Line(place),
        (output, _) => output,
    }
}

/// Returns the message as it is to be printed, or `None` to drop it.
pub(super) fn filtered(message: Message) -> Option<Message> {
    VERBOSITY.lock().filtered(message)
}

/// Whether to print a hint about the latest message.
pub(super) fn keeps_hint() -> bool {
    !VERBOSITY.lock().dropped_latest
}

impl Verbosity {
    const fn new() -> Self {
        Self {
            is_quiet: false,
            drops_routine_notes: false,
            experiment: None,
            dropped_latest: false,
        }
    }

    fn run_output(&self) -> RunOutput {
        match (&self.experiment, self.is_quiet) {
            (None, true) => RunOutput::Results,
            (Some(_), true) => RunOutput::Warnings,
            (Some(experiment), false) if experiment.is_brief => RunOutput::Line(experiment.place.label()),
            (Some(_) | None, false) => RunOutput::Everything,
        }
    }

    fn repeats(&mut self) -> Option<&mut Repeats> {
        self.experiment.as_mut()?.repeats.as_mut()
    }

    fn filtered(&mut self, mut message: Message) -> Option<Message> {
        let is_brief = self.run_output() != RunOutput::Everything;
        let is_routine = self.drops_routine_notes && message.kind == MessageKind::Routine;
        self.dropped_latest = message.level == Level::Info && (self.is_quiet || is_routine);

        if let Some(experiment) = &mut self.experiment {
            // Before a run begins, a number may be all that tells two flags or two models apart.
            if let Some(repeats) = &mut experiment.repeats
                && (experiment.has_begun || message.kind != MessageKind::Ordinary)
            {
                self.dropped_latest |= !repeats.admit(&message);
            }

            if !experiment.has_begun && message.level != Level::Error {
                let is_repeated = !experiment.printed.insert(message.text.clone());
                self.dropped_latest |= is_repeated;
            } else if is_brief && message.level != Level::Info && experiment.place != Place::BetweenRuns {
                // No heading shows which run this is about.
                message = with_place(message, &experiment.run_name());
            }
        }
        (!self.dropped_latest).then_some(message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn printed(verbosity: &mut Verbosity) -> Vec<String> {
        let all = ["note: a".into(), Message::warning("b"), Message::error("c")];
        Vec::from_iter(
            all.into_iter()
                .filter_map(|it| Some(verbosity.filtered(it)?.text)),
        )
    }

    #[test]
    fn experiment_repeats_events_but_not_its_setup() {
        let mut verbosity = Verbosity::new();
        verbosity.experiment = Some(ExperimentOutput::default());
        assert_eq!(printed(&mut verbosity), ["note: a", "warning: b", "error: c"]);
        assert_eq!(printed(&mut verbosity), ["error: c"]);
        if let Some(experiment) = &mut verbosity.experiment {
            (experiment.has_begun, experiment.place) = (true, Place::Run { number: 2, total: 6 });
        }
        assert_eq!(printed(&mut verbosity), ["note: a", "warning: b", "error: c"]);
        verbosity.is_quiet = true;
        assert_eq!(printed(&mut verbosity), ["warning: [2/6] b", "error: [2/6] c"]);
    }
}

//! The terms in which the journey is written.

use super::bill::Bill;

/// What the researcher does, and what the command must then do.
pub(super) struct Step {
    pub(super) name: &'static str,
    /// The changes since the previous command. Without any, the researcher repeats it.
    pub(super) changes: &'static [Change],
    pub(super) end: End,
    /// `None` if the command prints no conclusion.
    pub(super) conclusion: Option<Conclusion>,
    /// A part of each warning. No other warning may appear.
    pub(super) warnings: &'static [&'static str],
    /// Further parts of the output.
    pub(super) says: &'static [&'static str],
    pub(super) bill: Bill,
    /// How often the command may ask which model answers, or whether it reasons.
    pub(super) checks_max: usize,
}

/// A change to the project or to the command.
pub(super) enum Change {
    /// Types `--FLAG=VALUE`, in place of an earlier value.
    Set(&'static str),
    /// Leaves out a switch.
    Remove(&'static str),
    /// Replaces the first text with the second in the method's prompts.
    EditPrompt(&'static str, &'static str),
    /// Follows the hint of the previous command that has these words. The hint gives a command, or a flag to add.
    Follow(&'static str),
}

/// How a command ends.
#[derive(Clone, Copy)]
pub(super) enum End {
    Exit(i32),
    /// It gets `kill -9` during the first call that goes beyond the step's bill, and so does a fleet's worker. If no
    /// command waits, the coordinator gets it instead.
    Killed,
    /// The method's first call hangs, and the command gets `kill -9` once the ledgers have the step's bill.
    KilledInSlowCall,
}

/// What a conclusion says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Conclusion {
    pub(super) outcome: Outcome,
    /// The method's score, in whole percent.
    pub(super) score: u32,
    pub(super) problems: u32,
    /// The other versions that the researcher has tried.
    pub(super) others: u32,
}

/// The meaning of a conclusion's first sentence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    NoDifference,
    Unfinished,
    TooFewTries,
    Exploratory,
    Better,
}

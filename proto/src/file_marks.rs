//! The marks that give structure to the text files of a sample's directory.
//!
//! They are part of the format of a run directory, like the keys of its JSON files, so they never change.

/// How the only line of a file begins if its text was lost.
pub const LOST: &str = "# lost: ";

/// The first comment in the file of a final program, if the sample has no program.
pub const NO_PROGRAM: &str = "Generation failed";
/// How the second comment begins if that counts as the model's failure.
pub const STOP_REASON: &str = "stop reason: ";

/// How the report on a round begins if the method is an external one.
pub const METHOD_REPORT: &str = "The method";
/// The line before the log, in the report on that method's last round.
pub const LOG_HEADING: &str = "The method's standard error:\n";
/// What that report has instead if there is no log.
pub const EMPTY_LOG: &str = "The method wrote nothing to standard error.";

//! Tests of what both programs print when they parse a command line: the help, and the tips for mistakes.

#![expect(clippy::unwrap_used, reason = "a panic is the failure of a test")]

mod help;
mod manual;
mod tips;

use std::ffi::OsString;

use clap::CommandFactory as _;
use roundhouse_worker::cli::WorkerCli;

use super::{CoordinatorCli, groups, is_benchmark};

/// The width that clap assumes if the output is piped.
const COLUMNS: usize = 100;

/// Parses a command line that begins with a program's name, and that must end in the help or in a usage error.
fn parse(words: &[&str]) -> clap::Error {
    let program = match words[0] {
        "worker" => WorkerCli::command(),
        _ => groups::with_headings(CoordinatorCli::command()),
    };
    let words: Vec<OsString> = words.iter().map(OsString::from).collect();

    roundhouse_worker::cli::tips::matches(&mut program.term_width(COLUMNS), &words, is_benchmark).unwrap_err()
}

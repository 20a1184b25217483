//! Counts how the runs of a command have ended, and derives its exit code.

use std::collections::BTreeMap;
use std::process::ExitCode;

use roundhouse_core::comparison::{Omission, OmissionRemedy};

use crate::console::exit_code::{FAIL_UNDER, INCOMPLETE, INTERRUPTED, NOTHING_TO_DO};

/// How the runs have ended.
#[derive(Default)]
pub(super) struct Tally {
    /// The latest exit code of each run, by its index.
    codes: BTreeMap<usize, ExitCode>,
    /// Whether a run could not start or continue.
    has_failure: bool,
}

impl Tally {
    pub(super) fn add(&mut self, run: usize, code: ExitCode) {
        let code = if code == NOTHING_TO_DO.into() {
            ExitCode::SUCCESS
        } else {
            code
        };
        self.codes.insert(run, code);
    }

    /// Counts a run that is left out. A command that only lacks a budget has done all that it was allowed to do.
    pub(super) fn add_omission(&mut self, run: usize, omission: &Omission) {
        if !matches!(omission.remedy, OmissionRemedy::Budget(_)) {
            self.add(run, INCOMPLETE.into());
        }
    }

    pub(super) fn add_failure(&mut self, run: usize) {
        self.add(run, ExitCode::FAILURE);
        self.has_failure = true;
    }

    pub(super) fn run_count(&self) -> usize {
        self.codes.len()
    }

    /// Returns the runs that lack some of their verdicts.
    pub(super) fn unfinished(&self) -> Vec<usize> {
        let finished = [ExitCode::SUCCESS, FAIL_UNDER.into()];
        let unfinished = self.codes.iter().filter(|(_, code)| !finished.contains(code));
        unfinished.map(|(run, _)| *run).collect()
    }

    pub(super) fn is_interrupted(&self) -> bool {
        self.codes.values().any(|code| *code == INTERRUPTED.into())
    }

    pub(super) fn exit_code(&self) -> ExitCode {
        if self.is_interrupted() {
            return INTERRUPTED.into();
        }
        if self.has_failure {
            return ExitCode::FAILURE;
        }

        match self.codes.values().rfind(|code| **code != ExitCode::SUCCESS) {
            Some(code) if *code == FAIL_UNDER.into() => *code,
            Some(_) => INCOMPLETE.into(),
            None => ExitCode::SUCCESS,
        }
    }
}

//! The settings in which two runs may differ, and still be the same run.

use serde::{Deserialize, Serialize};

use super::{CallSettings, ReportLanguage, RunFileSet, RunSpec};

/// The settings of a run that are stored with it, but that do not identify it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "`RunSpec` describes the fields")]
pub struct KeptSettings {
    pub calls: CallSettings,
    pub priority: i8,
    pub lang: ReportLanguage,
    pub files: RunFileSet,
    pub parallel: bool,
    pub staged: bool,
    pub attempts_max: u32,
}

impl KeptSettings {
    /// Takes them from a specification.
    pub fn new(spec: &RunSpec) -> Self {
        Self {
            calls: spec.calls.clone(),
            priority: spec.priority,
            lang: spec.lang,
            files: spec.files,
            parallel: spec.parallel,
            staged: spec.staged,
            attempts_max: spec.attempts_max,
        }
    }

    /// Gives them to a specification.
    pub fn apply_to(self, spec: &mut RunSpec) {
        Self {
            calls: spec.calls,
            priority: spec.priority,
            lang: spec.lang,
            files: spec.files,
            parallel: spec.parallel,
            staged: spec.staged,
            attempts_max: spec.attempts_max,
        } = self;
    }
}

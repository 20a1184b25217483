//! The progress of a run that has not ended.

use roundhouse_core::views::status::TimeLeft;
use serde::Serialize;

use super::table::DisplayTable;
use crate::model::run_data::RunData;
use crate::model::subject::RunSubject;
use crate::model::summary::SampleOutcome;
use crate::statistics::pass_at::ScoreSoFar;

/// The progress of a run, as its coordinator reports it.
#[derive(Clone, Debug, Default, Serialize)]
pub struct LiveProgress {
    /// The run's state, such as `active`.
    pub state: String,
    /// Whether the run has ended.
    pub is_over: bool,
    /// Whether it is a later stage of a baseline, and so has no score.
    pub is_later_stage: bool,
    /// Why the run is paused.
    pub reason: String,
    /// The total number of problems.
    pub problems: u64,
    /// Problems whose generation has finished, with or without a program.
    pub generated: u64,
    /// Problems whose program passed.
    pub passed: u64,
    /// Problems whose program failed.
    pub failed: u64,
    /// Problems with an infrastructure error.
    pub errors: u64,
    /// Jobs waiting for a worker.
    pub waiting: u64,
    /// Jobs assigned to a worker.
    pub working: u64,
    /// Tokens used so far.
    pub tokens: u64,
    /// Cost so far in dollars, if known.
    pub usd: Option<f64>,
    /// The time spent working on the run, in seconds.
    pub seconds: f64,
    /// When the run is expected to end.
    #[serde(skip)]
    pub time_left: Option<TimeLeft>,
    /// Pass@1 so far in percent, if the problems have different numbers of samples.
    pub uneven_score: Option<f64>,
    /// The model's name.
    pub model: String,
    /// The method's label, which is empty if it has none.
    pub method: String,
    /// The data set's name.
    pub data_set: String,
    /// When the run was submitted.
    pub started: String,
    /// Reasons why the run is not making progress.
    pub warnings: Vec<String>,
    /// Reasons why the run's jobs are waiting.
    pub waits: Vec<String>,
    /// Tables of the run's slowest jobs and its rate limits.
    #[serde(skip)]
    pub tables: Vec<DisplayTable>,
}

impl LiveProgress {
    /// Recomputes the counts from the rows in `run`, which are more recent, so that all parts of a page agree.
    pub fn recount(&mut self, run: &RunData) {
        let count = |result| run.rows.iter().filter(|row| row.result == result).count() as u64;

        self.passed = count(SampleOutcome::Passed);
        // Problems that cannot be judged stay in the denominator of Pass@1.
        self.failed = count(SampleOutcome::Failed) + count(SampleOutcome::NotJudgeable);
        self.errors = count(SampleOutcome::Error);
        self.generated = self.generated.max(self.done());
    }

    /// Returns the number of finished problems.
    pub(super) fn done(&self) -> u64 {
        self.passed + self.failed + self.errors
    }

    /// Whether every problem has passed or failed.
    pub(super) fn has_all_verdicts(&self) -> bool {
        self.passed + self.failed == self.problems
    }

    /// Returns Pass@1 over the problems that have a verdict.
    pub(super) fn score(&self) -> Option<ScoreSoFar> {
        if self.is_later_stage {
            return None;
        }
        ScoreSoFar::new(self.passed, self.passed + self.failed, self.uneven_score)
    }

    /// Returns what the run measures.
    pub(super) fn subject(&self) -> RunSubject {
        RunSubject {
            model: self.model.clone(),
            method: Some(self.method.clone()).filter(|method| !method.is_empty()),
            method_label: None,
            benchmark: self.data_set.clone(),
        }
    }
}

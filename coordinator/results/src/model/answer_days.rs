//! The days on which a model gave a run's answers.

use jiff::civil::Date;
use roundhouse_core::clock::WallTimestamp;
use roundhouse_core::run::ModelAt;
use roundhouse_core::views::summary::RunSummary;
use roundhouse_proto::SessionEvent;
use serde::{Deserialize, Serialize};

use super::moment;

/// The days of the first and the last answer, in the run's local time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AnswerDays {
    pub(crate) first: Date,
    pub(crate) last: Date,
}

impl AnswerDays {
    /// A copied sample keeps its time. Cached answers and a method's earlier replies do not, and so are left out.
    pub(crate) fn from_run(run: &RunSummary) -> Option<Self> {
        if run.spec.model_at == ModelAt::Offline {
            return None;
        }

        let mut times = Vec::new();
        for problem in &run.problems {
            let answers = SessionEvent::answers_in(&problem.events);
            for (answer, caller) in answers.zip(&problem.callers) {
                if matches!(
                    answer,
                    SessionEvent::Said {
                        reused: false,
                        paid_by: None,
                        ..
                    }
                ) {
                    times.extend(caller.and_then(|caller| caller.answered_unix_s));
                }
            }
        }

        let day = |unix_s: &i64| {
            let unix_us = unix_s.saturating_mul(1_000_000);
            moment::local(WallTimestamp {
                unix_us,
                ..run.spec.started
            })
            .date()
        };
        Some(Self {
            first: day(times.iter().min()?),
            last: day(times.iter().max()?),
        })
    }

    /// Returns the span that includes both.
    pub(crate) fn join(self, other: Self) -> Self {
        Self {
            first: self.first.min(other.first),
            last: self.last.max(other.last),
        }
    }
}

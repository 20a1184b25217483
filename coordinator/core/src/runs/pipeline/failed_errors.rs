//! Decides which errors count as failures in a score. Every other error leaves its sample without a verdict.

use std::collections::BTreeSet;

use roundhouse_proto::{CrashKind, ErrorCause, LOSS_REPEATS_MAX, SessionEvent, StopReason};

use super::{ProblemState, Run};
use crate::views::outage::{ServerResponse, ends_in_outage};

impl Run {
    /// Returns the positions of the samples whose method has crashed or timed out, or whose prompt is always rejected.
    ///
    /// A sample's first prompt is also that of its problem's other samples, so it has to be rejected in all of them. A later
    /// prompt is the sample's own.
    pub(super) fn failed_error_positions(&self) -> BTreeSet<u32> {
        let mut failed = BTreeSet::new();
        if self.error_count == 0 {
            return failed;
        }

        let mut rejected_first_prompts = Vec::new();
        let are_rejections_final = self.are_rejections_final();
        let samples = || self.spec.problems.iter().zip(&self.problems);

        for (spec, problem) in samples() {
            let has_answer = || problem.events.iter().any(SessionEvent::is_answer);
            match error_cause(problem) {
                Some(ErrorCause::Refusal) if !are_rejections_final => {}
                Some(ErrorCause::Refusal) if !has_answer() => rejected_first_prompts.push(spec),
                Some(ErrorCause::Crash) if has_left_debugger(problem) => {}
                Some(ErrorCause::Crash | ErrorCause::Refusal) => _ = failed.insert(spec.position),
                Some(ErrorCause::Loss) | None => {}
            }
        }
        if rejected_first_prompts.is_empty() {
            return failed;
        }

        let other_rows: BTreeSet<u32> = samples()
            .filter(|(_, problem)| !is_refused(problem))
            .map(|(spec, _)| self.spec.data_set.row_of(spec))
            .collect();
        for spec in rejected_first_prompts {
            if !other_rows.contains(&self.spec.data_set.row_of(spec)) {
                failed.insert(spec.position);
            }
        }
        failed
    }

    /// Whether the rejections are due to their prompts. A relay may reject a request once for no reason, so they must have
    /// outlasted all repeats.
    fn are_rejections_final(&self) -> bool {
        let samples = self.spec.problems.iter().zip(&self.problems);
        let responses =
            samples.map(|(spec, problem)| (self.spec.data_set.row_of(spec), server_response(problem)));

        self.record.loss_repeats.sessions >= LOSS_REPEATS_MAX && !ends_in_outage(responses)
    }
}

fn server_response(problem: &ProblemState) -> ServerResponse {
    if problem.has_generated() {
        ServerResponse::Answered
    } else if is_refused(problem) {
        ServerResponse::Rejected
    } else {
        ServerResponse::Unknown
    }
}

fn error_cause(problem: &ProblemState) -> Option<ErrorCause> {
    problem.generation()?.err().map(|failure| failure.cause)
}

/// Whether the user has ended the method, which therefore has not failed.
fn has_left_debugger(problem: &ProblemState) -> bool {
    matches!(problem.generation(), Some(Err(failure)) if failure.crash == Some(CrashKind::DebuggerQuit))
}

fn is_refused(problem: &ProblemState) -> bool {
    match problem.generation() {
        Some(Ok(outcome)) => outcome.stop_reason == StopReason::Refused,
        Some(Err(failure)) => failure.cause == ErrorCause::Refusal,
        None => false,
    }
}

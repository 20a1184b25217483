//! Finds the samples for which drawing a broken answer again may have favoured a short one.
//!
//! A break selects by length only if a shorter answer would have escaped it. So one that came before any of the run's answers
//! would have finished cannot raise the score.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_proto::{FinishReason, Remark, RunId, SessionEvent};

use super::Run;
use super::problem::ProblemState;
use crate::leases::history::BreakLength;

impl Run {
    /// Returns the positions of the samples for which an answer broke off at an unknown length, or after as many tokens as
    /// the shortest finished answer has.
    pub(super) fn positions_of_long_breaks(&self) -> BTreeSet<u32> {
        let breaks = self.longest_breaks();
        if breaks.is_empty() {
            return BTreeSet::new();
        }

        let shortest = BreakLength::Tokens(self.shortest_answer_tokens().unwrap_or(0));
        let long_breaks = breaks.into_iter().filter(|(_, length)| *length >= shortest);
        long_breaks.map(|(position, _)| position).collect()
    }

    /// Returns the longest break of each sample that has any, here or in a run whose answers this one has reused. The keys
    /// are the samples' positions.
    ///
    /// A break in an earlier version of the method counts only if this run has reused any reply of that version. It has
    /// then kept that version's short answers, and drawn the long ones again.
    pub(crate) fn longest_breaks(&self) -> BTreeMap<u32, BreakLength> {
        let samples = self.spec.problems.iter().zip(&self.problems);
        let mut breaks: BTreeMap<u32, BreakLength> = samples
            .filter_map(|(spec, problem)| Some((spec.position, self.longest_break_of(problem)?)))
            .collect();

        if let Some(version) = &self.spec.method_version {
            for (run, positions) in &version.earlier_breaks {
                if self.has_reply_of(*run) {
                    breaks.extend(positions.iter().map(|position| (*position, BreakLength::Unknown)));
                }
            }
        }
        breaks
    }

    /// A worker's remark may be the only trace of a break, as it is in a cached answer.
    fn longest_break_of(&self, problem: &ProblemState) -> Option<BreakLength> {
        let recorded = problem.generate.history().partial.longest_break();
        let mut remarks = problem
            .events
            .iter()
            .flat_map(|event| self.spec.session.remarks_of(event));
        let has_remark = remarks.any(|remark| *remark == Remark::Redrawn);
        recorded.or(has_remark.then_some(BreakLength::Unknown))
    }

    fn has_reply_of(&self, run: RunId) -> bool {
        self.all_events()
            .any(|event| matches!(event, SessionEvent::Said { paid_by, .. } if *paid_by == Some(run)))
    }

    /// Returns the output tokens of the shortest finished answer. Returns `None` if breaks cannot be compared with that,
    /// because the server hides reasoning or counts no tokens.
    fn shortest_answer_tokens(&self) -> Option<u64> {
        let mut lengths = Vec::new();
        for event in self.all_events() {
            if let SessionEvent::Said {
                finish: FinishReason::Stop,
                usage,
                reasoning,
                ..
            } = event
            {
                let usage = usage.filter(|usage| usage.reasoning == 0 || reasoning.is_some())?;
                lengths.push(usage.output);
            }
        }
        lengths.into_iter().min()
    }

    fn all_events(&self) -> impl Iterator<Item = &SessionEvent> {
        self.problems.iter().flat_map(|problem| &problem.events)
    }
}

//! Budgets that several runs share, such as those of one experiment.
//!
//! Each run keeps its own limit, and counts the spending of its whole group against it. Nothing is stored for a group,
//! because its spending follows from the stored calls.

use std::collections::BTreeMap;

use roundhouse_proto::RunId;

use crate::coordinator::Coordinator;
use crate::limits::pricing::Spending;
use crate::runs::pipeline::Run;

impl Coordinator {
    /// Returns what one run has spent, or `None` for an unknown run.
    pub fn spent(&self, run: RunId) -> Option<Spending> {
        self.runs.get(&run).map(Run::spent)
    }

    /// Gives each run in a group the group's total. Call this when a run's spending changes, or a run comes or goes.
    pub(crate) fn share_spending(&mut self) {
        let mut totals = BTreeMap::<String, Spending>::new();
        for run in self.runs.values() {
            if let Some(group) = &run.spec.calls.budget_group {
                let total = totals.entry(group.clone()).or_default();
                *total = total.plus(run.spent());
            }
        }
        for run in self.runs.values_mut() {
            let group = run.spec.calls.budget_group.as_ref();
            run.group_spent = group.and_then(|group| totals.get(group)).copied();
        }
    }
}

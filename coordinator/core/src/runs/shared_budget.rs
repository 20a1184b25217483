//! Budgets that several runs share, such as those of one experiment.
//!
//! Each run keeps its own limit, and counts the spending of its whole group against it. Nothing is stored for a group,
//! because its spending follows from the stored calls. Each owner has their own groups.

use std::collections::BTreeMap;

use roundhouse_proto::RunId;

use crate::coordinator::Coordinator;
use crate::limits::pricing::Spending;
use crate::owner::Owner;
use crate::record::BudgetGroup;
use crate::run::RunSpec;
use crate::runs::pipeline::Run;

impl Coordinator {
    /// Returns what one run has spent, or `None` for an unknown run.
    pub fn spent(&self, run: RunId) -> Option<Spending> {
        self.runs.get(&run).map(Run::spent)
    }

    /// Returns the number of runs in a run's group, including that run, or 0 if it has no group.
    pub fn budget_runs_n(&self, run: RunId) -> usize {
        let Some(group) = self.runs.get(&run).and_then(group_of) else {
            return 0;
        };
        self.runs
            .values()
            .filter(|run| group_of(run) == Some(group))
            .count()
    }

    /// Returns the group of the earlier run that a new run adds to, if `owner` continues all runs of that group.
    /// So an experiment keeps one budget when it grows after an upgrade, or in the hands of an admin.
    pub(crate) fn continued_group(&self, spec: &RunSpec, owner: Option<&Owner>) -> Option<BudgetGroup> {
        let source = spec.source.as_ref().map(|source| source.run);
        let earlier = self.runs.get(&spec.parent.or(spec.continues).or(source)?)?;
        let (of, name) = group_of(earlier)?;
        let is_same_experiment = spec.calls.budget_group.as_deref() == Some(name);
        let (owner, mut members) = (
            owner?,
            self.runs.values().filter(|run| group_of(run) == Some((of, name))),
        );
        (is_same_experiment && members.all(|run| owner.continues(run.record.owner.as_ref()))).then(|| {
            BudgetGroup {
                owner: of.cloned(),
                name: name.to_owned(),
            }
        })
    }

    /// Gives each run in a group the group's total. Call this when a run's spending changes, or a run comes or goes.
    pub(crate) fn share_spending(&mut self) {
        let mut totals = BTreeMap::<_, Spending>::new();
        for run in self.runs.values() {
            if let Some(group) = group_of(run) {
                let total = totals.entry(group).or_default();
                *total = total.plus(run.spent());
            }
        }
        let of_runs = Vec::from_iter(self.runs.values().map(|run| totals.get(&group_of(run)?).copied()));
        for (run, total) in self.runs.values_mut().zip(of_runs) {
            run.group_spent = total;
        }
    }
}

/// Returns the owner and the name of a run's group.
fn group_of(run: &Run) -> Option<(Option<&Owner>, &str)> {
    match &run.record.continued_group {
        Some(group) => Some((group.owner.as_ref(), &group.name)),
        None => Some((run.record.owner.as_ref(), run.spec.calls.budget_group.as_deref()?)),
    }
}

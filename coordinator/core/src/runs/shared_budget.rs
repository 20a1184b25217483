//! Budgets that several runs share, such as those of one experiment.
//!
//! Each run keeps its own limit, and counts the spending of its whole group against it. Nothing is stored for a group,
//! because its spending follows from the stored calls. Each owner has their own groups.

use std::collections::BTreeMap;

use roundhouse_proto::{RunId, Usage};

use crate::coordinator::Coordinator;
use crate::limits::pricing::{RunBudget, Spending};
use crate::owner::Owner;
use crate::record::BudgetGroup;
use crate::run::RunSpec;
use crate::runs::pipeline::Run;

impl Coordinator {
    /// Returns what one run has spent, or `None` for an unknown run.
    pub fn spent(&self, run: RunId) -> Option<Spending> {
        self.runs.get(&run).map(Run::spent)
    }

    /// Returns the usage of each model that a run has called without a price.
    pub fn unpriced_usage(&self, run: RunId) -> Option<BTreeMap<String, Usage>> {
        self.runs.get(&run).map(Run::unpriced_usage)
    }

    /// Returns a run's budget, if it is used up. It is empty if the run has stopped for the lack of one.
    pub fn exhausted_budget(&self, run: RunId) -> Option<RunBudget> {
        let run = self.runs.get(&run)?;
        run.budget_reached().map(|_| run.budget())
    }

    /// Returns what counts against a run's shared budget, if it has one.
    pub fn group_spent(&self, run: RunId) -> Option<Spending> {
        self.runs.get(&run)?.group_spent
    }

    /// Returns the number of runs in a run's group, including that run, or 0 if it has no group.
    pub fn budget_run_count(&self, run: RunId) -> usize {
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
        let owner = owner?;
        let source = spec.source.as_ref().map(|source| source.run);
        let earlier_id = spec.parent.or(spec.continues).or(source)?;
        let group = group_of(self.runs.get(&earlier_id)?)?;

        let is_same_experiment = spec.calls.budget_group.as_deref() == Some(group.name);
        let continues_all = self
            .runs
            .values()
            .filter(|run| group_of(run) == Some(group))
            .all(|run| owner.continues(run.record.owner.as_ref()));
        if !is_same_experiment || !continues_all {
            return None;
        }

        Some(BudgetGroup {
            owner: group.owner.cloned(),
            name: group.name.to_owned(),
        })
    }

    /// Gives each run in a group the group's total. Call this when a run's spending changes, or a run comes or goes.
    pub(crate) fn share_spending(&mut self) {
        let mut groups = BTreeMap::<_, Vec<&Run>>::new();
        for run in self.runs.values() {
            if let Some(group) = group_of(run) {
                groups.entry(group).or_default().push(run);
            }
        }
        let totals: BTreeMap<_, Spending> = groups
            .into_iter()
            .map(|(group, runs)| (group, spent_by(&runs)))
            .collect();

        // The keys of `totals` borrow the runs, so all totals are looked up before any run changes.
        let total_per_run: Vec<Option<Spending>> = self
            .runs
            .values()
            .map(|run| totals.get(&group_of(run)?).copied())
            .collect();
        for (run, total) in self.runs.values_mut().zip(total_per_run) {
            run.group_spent = total;
        }
    }
}

/// Adds up a group's spending. Calls that had no price get that of the newest run which has one for their model.
fn spent_by(runs: &[&Run]) -> Spending {
    let price_of = |model: &str| {
        let priced = runs
            .iter()
            .filter(|run| run.spec.calls.prices.contains_key(model));
        priced.max_by_key(|run| run.order)?.spec.calls.prices.get(model)
    };
    let has_prices = runs.iter().any(|run| !run.spec.calls.prices.is_empty());

    let mut total = Spending::default();
    for run in runs {
        total = total.plus(run.spent());
        if !has_prices {
            continue;
        }

        for (model, usage) in run.unpriced_usage() {
            if let Some(price) = price_of(&model) {
                total.cost = total.cost.plus(price.cost(usage, None));
            }
        }
    }
    total
}

/// Identifies the runs that share a budget.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum BudgetKey<'a> {
    Group(GroupKey<'a>),
    Alone(RunId),
}

pub(crate) fn budget_key(run: &Run) -> BudgetKey<'_> {
    group_of(run).map_or(BudgetKey::Alone(run.spec.run), BudgetKey::Group)
}

/// A borrowed [`BudgetGroup`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct GroupKey<'a> {
    owner: Option<&'a Owner>,
    name: &'a str,
}

/// Returns a run's group, if it has one.
fn group_of(run: &Run) -> Option<GroupKey<'_>> {
    match &run.record.continued_group {
        Some(group) => Some(GroupKey {
            owner: group.owner.as_ref(),
            name: &group.name,
        }),
        None => Some(GroupKey {
            owner: run.record.owner.as_ref(),
            name: run.spec.calls.budget_group.as_deref()?,
        }),
    }
}

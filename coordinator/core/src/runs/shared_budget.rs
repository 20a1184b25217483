//! Budgets that several runs share, such as those of one experiment.
//!
//! A run counts the spending of its whole group, including deleted runs, against the group's limit and against its own.
//! Its own limit is lower if its owner may not set the group's, or if the run had stopped before that was raised. Each
//! owner has their own groups.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use roundhouse_proto::{RunId, Usage};

use crate::coordinator::Coordinator;
use crate::effects::Effects;
use crate::limits::pricing::{Money, RunBudget, Spending};
use crate::owner::{Owner, OwnerKind, RunAction};
use crate::record::{BudgetGroup, SharedBudget, StoreWrite};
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

    /// Whether a run's group has a limit in dollars, but no price for one of the run's models.
    pub fn escapes_dollar_budget(&self, id: RunId) -> bool {
        let Some(run) = self.runs.get(&id) else {
            return false;
        };
        let members = self.group_members(id);
        let has_price = |model: &str| {
            members
                .iter()
                .any(|member| member.spec.calls.prices.contains_key(model))
        };

        let limit = run.record.shared_budget.unwrap_or_default().limit;
        limit.micros.is_some()
            && run.pays_for_calls()
            && !run.spec.session.models().into_iter().all(has_price)
    }

    /// Returns what the deleted runs of a run's group have spent.
    pub fn deleted_spent(&self, run: RunId) -> Spending {
        self.runs.get(&run).map(Run::deleted_spent).unwrap_or_default()
    }

    /// Returns the number of runs in a run's group, including that run, or 0 if it has no group.
    pub fn budget_run_count(&self, run: RunId) -> usize {
        self.group_members(run).len()
    }

    /// Returns the tokens of the longest answer that has exceeded its limit in a run or its group, or 0.
    pub fn overlong_tokens(&self, id: RunId) -> u64 {
        let runs = self.group_members(id).into_iter().chain(self.runs.get(&id));
        let tokens_of = |run: &Run| match run.unloaded() {
            Some(totals) => totals.overlong_tokens,
            None => run.open_calls.overlong_tokens(),
        };
        runs.map(tokens_of).max().unwrap_or(0)
    }

    /// Makes a run reserve for answers of `tokens`, whatever their limit.
    pub(crate) fn note_overlong_answer(&mut self, id: RunId, tokens: u64) {
        if let Some(run) = self.runs.get_mut(&id) {
            run.open_calls.note_overlong_answer(tokens);
        }
    }

    /// Sets the given units of the limit of a run's group. A run that has reached its budget keeps that, so that raising
    /// the limit wakes only the runs that a command continues.
    pub(crate) fn set_shared_budget(
        &mut self,
        id: RunId,
        budget: RunBudget,
        caller: Option<&Owner>,
        effects: &mut Effects,
    ) {
        let may_change = |run: &&Run| {
            caller.is_none_or(|caller| {
                caller.kind == OwnerKind::Unverified
                    || caller.may(RunAction::Control, run.record.owner.as_ref())
            })
        };
        let has_budget = |run: &&Run| {
            let limit = run.record.shared_budget.unwrap_or_default().limit;
            budget.or(limit) == limit
        };
        let members = self.group_members(id);
        if members.iter().all(has_budget) || !members.iter().all(may_change) {
            return;
        }

        self.change_group(id, effects, |run| {
            let shared = run.record.shared_budget.unwrap_or_default();
            let limit = budget.or(shared.limit);
            if limit == shared.limit {
                return;
            }

            // A new run does not know what its group has spent yet, and only `retry` wakes a run that is over.
            let is_stopped = run.group_spent.is_some() && !run.is_over() && run.budget_reached().is_some();
            let own = if is_stopped {
                run.budget()
            } else {
                budget.or(run.own_budget())
            };
            run.record.budget = Some(own);
            run.record.shared_budget = Some(SharedBudget { limit, ..shared });
        });
    }

    /// Puts a new run under its group's budget. If it comes from a command that gives a budget, that becomes the group's.
    pub(crate) fn join_budget(&mut self, id: RunId, effects: &mut Effects) {
        let shared = self
            .group_members(id)
            .iter()
            .find_map(|run| run.record.shared_budget);
        let Run { spec, record, .. } = &self.runs[&id];
        let given = spec.calls.budget;
        let owner = record.owner.clone();
        let is_from_command = spec.stage.is_none() && spec.parent.is_none();

        // The budget may have been raised while the stage's comparison was under way.
        let first_stage = spec.stage.and_then(|stage| self.runs.get(&stage.baseline));
        let raised = first_stage
            .and_then(|first| first.record.budget)
            .map(|first| RunBudget {
                micros: given.micros.and(given.micros.max(first.micros)),
                tokens: given.tokens.and(given.tokens.max(first.tokens)),
            });

        if shared.is_some()
            && let Some(run) = self.runs.get_mut(&id)
        {
            run.record.shared_budget = shared;
            run.record.budget = raised;
            effects.write(StoreWrite::Run(run.record.clone()));
        }

        let has_limit = shared.is_some_and(|shared| shared.limit != RunBudget::default());
        if !has_limit
            && owner
                .as_ref()
                .is_some_and(|owner| owner.kind == OwnerKind::Shared)
        {
            self.inherit_latest_budget(id, effects);
        }

        if is_from_command {
            self.set_shared_budget(id, given, owner.as_ref(), effects);
        }
        self.share_spending();
    }

    /// Gives a new run the latest limits in its group, where it has none. A shared credential cannot store them for the
    /// group, and its next command would otherwise be unlimited.
    fn inherit_latest_budget(&mut self, id: RunId, effects: &mut Effects) {
        let mut members = self.group_members(id);
        members.sort_by_key(|run| Reverse(run.order));
        let latest = members
            .iter()
            .map(|run| run.own_budget())
            .fold(RunBudget::default(), RunBudget::or);

        if let Some(run) = self.runs.get_mut(&id)
            && run.own_budget().or(latest) != run.own_budget()
        {
            run.record.budget = Some(run.own_budget().or(latest));
            effects.write(StoreWrite::Run(run.record.clone()));
        }
    }

    /// Leaves the spending of a run that is about to be deleted with the rest of its group.
    pub(crate) fn leave_budget(&mut self, id: RunId, effects: &mut Effects) {
        let mut members = self.group_members(id);
        let total = spent_by(&members).plus(deleted_from(&members));
        members.retain(|run| run.spec.run != id);
        let deleted = total.less(spent_by(&members));

        self.change_group(id, effects, |run| {
            if run.spec.run != id {
                let shared = run.record.shared_budget.get_or_insert_default();
                shared.deleted_tokens = deleted.tokens;
                shared.deleted_micros = deleted.cost.micros();
            }
        });
    }

    fn group_members(&self, id: RunId) -> Vec<&Run> {
        let Some(group) = self.runs.get(&id).and_then(group_of) else {
            return Vec::new();
        };
        self.runs
            .values()
            .filter(|run| group_of(run) == Some(group))
            .collect()
    }

    /// Applies `change` to each run in a run's group, and stores the records that it has changed.
    fn change_group(&mut self, id: RunId, effects: &mut Effects, change: impl Fn(&mut Run)) {
        let members: Vec<RunId> = self.group_members(id).iter().map(|run| run.spec.run).collect();
        for member in members {
            let Some(run) = self.runs.get_mut(&member) else {
                continue;
            };
            let before = run.record.clone();
            change(run);
            if run.record != before {
                effects.write(StoreWrite::Run(run.record.clone()));
            }
        }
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
            .map(|(group, runs)| (group, spent_by(&runs).plus(deleted_from(&runs))))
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

impl Run {
    /// Returns the budget that the run obeys now.
    pub(crate) fn budget(&self) -> RunBudget {
        self.own_budget()
            .within(self.record.shared_budget.unwrap_or_default().limit)
    }

    pub(crate) fn own_budget(&self) -> RunBudget {
        self.record.budget.unwrap_or_default().or(self.spec.calls.budget)
    }

    fn deleted_spent(&self) -> Spending {
        let shared = self.record.shared_budget.unwrap_or_default();
        Spending {
            tokens: shared.deleted_tokens,
            cost: Money::from_micros(shared.deleted_micros),
        }
    }
}

/// All copies agree, unless an older release has dropped some.
fn deleted_from(runs: &[&Run]) -> Spending {
    runs.iter()
        .map(|run| run.deleted_spent())
        .fold(Spending::default(), Spending::at_least)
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

//! Finds the stopped runs that would pay again for answers that another run has drawn since.
//!
//! A run's sources are fixed when it is created, so an *overtaken* run cannot take those answers. A repeated `submit`
//! replaces it with a run that takes the samples of both. Every command that could wake a run, or hint at waking it, asks
//! [`find_overtakings`]. The result is never stored, because it changes with the other run's first call.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use roundhouse_core::views::status::RunState;
use roundhouse_proto::RunId;
use roundhouse_text::run_id::brief;

use crate::client::CoordinatorConnection;
use crate::client::listing::RunScope;
use crate::client::run_status;
use crate::client::seen::SeenRun;
use crate::console::messages::{hint, notice, warning};
use crate::plan::KnownRun;

/// A stopped run, and another one that may have some of its missing answers.
pub(super) struct Overtaking<'a> {
    pub(super) run: &'a SeenRun,
    pub(super) by: &'a SeenRun,
}

/// Finds out which of one owner's `runs` under one name have overtaken each other.
pub(super) async fn find_overtakings<'a>(
    client: &CoordinatorConnection,
    runs: &'a [SeenRun],
) -> anyhow::Result<Vec<Overtaking<'a>>> {
    let mut known = BTreeMap::new();
    let mut found = Vec::new();

    // `--new` asks for separate answers. Outside an experiment, it gives its run a random id.
    let runs = runs
        .iter()
        .filter(|run| run.run.is_from_digest() && !run_status::is_replaced_by_new(run));
    for run in runs.clone().filter(|run| !run.goes_on() && run.lacks_answers()) {
        for by in runs.clone().filter(|by| by.model == run.model) {
            for one in [run, by] {
                if let Entry::Vacant(entry) = known.entry(one.run) {
                    entry.insert(KnownRun::new("", &client.spec_of(one).await?));
                }
            }

            let overtaking = Overtaking { run, by };
            if overtaking.has_happened(&known[&run.run], &known[&by.run]) {
                found.push(overtaking);
            }
        }
    }
    Ok(found)
}

impl Overtaking<'_> {
    /// Decides by counts, since a fleet does not say which samples a run has. `ours` describes `run`, and `theirs` `by`.
    ///
    /// In case of doubt, a run is overtaken: replacing it costs no call.
    fn has_happened(&self, ours: &KnownRun, theirs: &KnownRun) -> bool {
        let Self { run, by } = self;
        let shared_count = ours.count_combinable_with(theirs) as u64;

        if theirs.started.unix_us <= ours.started.unix_us {
            // An earlier run may have gone on after this one had copied its samples.
            let is_source = ours.sources.iter().any(|source| source.run == by.run);
            let has_yet_to_copy = run.generated_n == 0 && !run.state.is_over();
            let has_more = by.answer_count() + shared_count > by.problems_n + run.answer_count();
            return is_source && has_more && !has_yet_to_copy;
        }

        // A later run waits for the samples of an active one, but asks for those of a stopped one itself.
        let is_about_to_ask = by.goes_on() && by.lacks_answers() && run.state.is_at_rest();
        let were_paused_together =
            run.is_paused_by_user() && by.is_paused_by_user() && run.answer_count() >= shared_count;

        shared_count > 0 && (by.calls_n > 0 || is_about_to_ask) && !were_paused_together
    }
}

/// The runs under one name that no command wakes, unless it names their ids.
#[derive(Default)]
pub(crate) struct OvertakenRuns {
    overtaken: BTreeSet<RunId>,
    /// The runs that get no higher budget: those that are overtaken or enlarged, and the others in their comparisons.
    unfunded: BTreeSet<RunId>,
}

impl OvertakenRuns {
    /// Searches one owner's `runs` under one name, which has the newest first.
    pub(crate) async fn find(client: &CoordinatorConnection, runs: &[SeenRun]) -> anyhow::Result<Self> {
        let overtakings = find_overtakings(client, runs).await?;
        let overtaken: BTreeSet<RunId> = overtakings.iter().map(|found| found.run.run).collect();

        let mut unfunded = overtaken.clone();
        for (index, run) in runs.iter().enumerate() {
            // A method still needs its baseline if another method has a larger one.
            let is_baseline = runs.iter().any(|method| method.is_compared_with(run));
            if !is_baseline && runs[..index].iter().any(|later| enlarges(later, run)) {
                unfunded.insert(run.run);
            }
        }

        // The coordinator passes a run's budget on to all runs of its newest open comparison.
        let stopped_comparisons: BTreeSet<_> = runs
            .iter()
            .filter(|run| unfunded.contains(&run.run))
            .flat_map(|run| comparisons_of(run, runs))
            .collect();
        for run in runs {
            let funded_with = comparisons_of(run, runs).max();
            if funded_with.is_some_and(|comparison| stopped_comparisons.contains(&comparison)) {
                unfunded.insert(run.run);
            }
        }
        Ok(Self { overtaken, unfunded })
    }

    /// Searches the runs with the name and the owner of `run`. This only serves messages, so a failure finds no run.
    pub(crate) async fn around(client: &CoordinatorConnection, run: &SeenRun) -> Self {
        let list = client.runs(RunScope::All).await.unwrap_or_default();
        let mut runs = list.named(run.subdirectory.as_deref().unwrap_or_default());
        runs.retain(|other| other.owner == run.owner);

        match Self::find(client, &runs).await {
            // A run that is only enlarged pays nothing twice.
            Ok(found) if !found.overtaken.is_empty() => found,
            _ => Self::default(),
        }
    }

    pub(crate) fn contains(&self, run: &SeenRun) -> bool {
        self.overtaken.contains(&run.run)
    }

    /// Whether `resume` with the experiment's name gives `run` no new budget.
    pub(crate) fn withholds_budget_from(&self, run: &SeenRun) -> bool {
        self.unfunded.contains(&run.run)
    }

    fn leaves_stopped(&self, run: &SeenRun) -> bool {
        self.contains(run) || (self.withholds_budget_from(run) && run.state.needed_budget().is_some())
    }

    /// Names those of the `runs` that resuming their experiment does not continue, even with a higher budget.
    pub(crate) fn explain_pauses(&self, runs: &[SeenRun]) {
        let names: Vec<String> = runs
            .iter()
            .filter(|run| !run.state.is_over() && self.leaves_stopped(run))
            .map(|run| brief(run.run))
            .collect();

        if !names.is_empty() {
            notice!(
                "these runs stay paused, because another command has enlarged or overtaken them or their comparison: {}",
                names.join(", ")
            );
            hint!("to finish one of them without paying twice, repeat its `submit` command");
        }
    }
}

/// The messages about a run that depend on the other runs of its experiment.
impl CoordinatorConnection {
    /// Returns a hint on how to continue a stopped run without paying twice, or `None` if there is nothing to do.
    pub(crate) async fn next_step(&self, run: &SeenRun) -> Option<String> {
        let plain_step = run_status::next_step(self, run)?;

        Some(if !OvertakenRuns::around(self, run).await.leaves_stopped(run) {
            plain_step
        } else if run.is_paused_by_user() {
            // A repeated command alone would not end the pause of a whole experiment.
            self.cancel_and_repeat(run)
        } else {
            "to reuse the answers of the other runs, repeat this run's `submit` command, with enough budget; `resume` \
             or `retry` with its id may pay for them again"
                .to_owned()
        })
    }

    /// Prints the hint of [`Self::next_step`], if there is one.
    pub(crate) async fn hint_next_step(&self, run: &SeenRun) {
        if let Some(next) = self.next_step(run).await {
            hint!("{next}");
        }
    }

    /// Warns that `run` is about to pay for answers that another run has.
    pub(crate) fn warn_of_second_bill(&self, run: &SeenRun) {
        warning!(
            "this run or its comparison may pay for answers that another run of its experiment already has"
        );
        hint!("{}", self.cancel_and_repeat(run));
    }

    fn cancel_and_repeat(&self, run: &SeenRun) -> String {
        format!(
            "to reuse the answers of the other runs, run `{}`, and then repeat this run's `submit` command",
            self.command(&format!("cancel {}", brief(run.run)))
        )
    }
}

/// Returns the comparisons that have `run`, each as whether it is open, and its number.
fn comparisons_of(run: &SeenRun, runs: &[SeenRun]) -> impl Iterator<Item = (bool, i64)> {
    runs.iter()
        .filter(|method| method.run == run.run || method.is_compared_with(run))
        .filter_map(|method| Some((method.is_in_open_comparison(), method.comparison()?.number)))
}

/// Whether `later` measures the method of `run` on more problems.
fn enlarges(later: &SeenRun, run: &SeenRun) -> bool {
    let parts = later.experiment.as_ref().zip(run.experiment.as_ref());
    parts.is_some_and(|(ours, theirs)| ours.method == theirs.method)
        && later.model == run.model
        && later.data_set == run.data_set
        && later.problems_n > run.problems_n
        && !matches!(later.state, RunState::Cancelled { .. })
}

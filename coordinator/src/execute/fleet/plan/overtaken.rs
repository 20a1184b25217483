//! Finds the open runs of an experiment that would pay again for what a later command has measured.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use roundhouse_core::run::fingerprint::RunRelation;
use roundhouse_core::views::status::RunState;
use roundhouse_proto::RunId;
use roundhouse_text::run_id::brief;

use crate::client::CoordinatorConnection;
use crate::client::seen::SeenRun;
use crate::console::messages::{hint, notice};
use crate::plan::KnownRun;

/// The runs that a later command has enlarged or replaced.
pub(crate) struct RedundantRuns {
    runs: BTreeSet<RunId>,
    /// Those of the `runs` that a user has paused, and whose later run is not paused.
    kept_pauses: BTreeSet<RunId>,
}

impl RedundantRuns {
    /// Searches the `runs` of one owner's experiment, which has the newest first.
    pub(crate) async fn find(client: &CoordinatorConnection, runs: &[SeenRun]) -> anyhow::Result<Self> {
        let replaced = replaced_runs(client, runs).await?;
        // Runs that were paused together have not overtaken each other.
        let keeps_pause = |run: &&SeenRun| {
            run.pause.is_some() && replaced.get(&run.run).is_some_and(|later| later.pause.is_none())
        };

        Ok(Self {
            runs: enlarged_runs(runs, replaced.keys().copied().collect()),
            kept_pauses: runs.iter().filter(keeps_pause).map(|run| run.run).collect(),
        })
    }

    pub(crate) fn contains(&self, run: &SeenRun) -> bool {
        self.runs.contains(&run.run)
    }

    /// Whether a user's pause of `run` remains when its experiment is resumed.
    pub(crate) fn keeps_pause(&self, run: &SeenRun) -> bool {
        self.kept_pauses.contains(&run.run)
    }

    /// Names those of the `runs` that resuming their experiment does not continue, even with a higher budget.
    pub(crate) fn explain_pauses(&self, runs: &[SeenRun]) {
        let stays_paused =
            |run: &&SeenRun| self.keeps_pause(run) || (self.contains(run) && run.pausing_budget().is_some());
        let names: Vec<String> = runs
            .iter()
            .filter(stays_paused)
            .map(|run| brief(run.run))
            .collect();

        if !names.is_empty() {
            notice!(
                "these runs stay paused, because a later command has enlarged or replaced them: {}",
                names.join(", ")
            );
            hint!("to finish one of them without paying twice, repeat its `submit` command");
        }
    }
}

/// Maps each open run to a later run that has taken its place, or has asked some of its questions. `runs` has the newest first.
pub(crate) async fn replaced_runs<'a>(
    client: &CoordinatorConnection,
    runs: &'a [SeenRun],
) -> anyhow::Result<BTreeMap<RunId, &'a SeenRun>> {
    // The runs of an ablation all look alike, so each specification is downloaded only once.
    let mut known = BTreeMap::new();
    let mut replaced = BTreeMap::new();

    for (index, run) in runs.iter().enumerate().filter(|(_, run)| run.may_spend()) {
        for later in runs[..index].iter().filter(|later| may_replace(later, run)) {
            for one in [later, run] {
                if let Entry::Vacant(entry) = known.entry(one.run) {
                    let spec = client.spec_of(one).await?;
                    entry.insert(KnownRun::new(&brief(one.run), &spec));
                }
            }

            let ours = &known[&run.run];
            let theirs = &known[&later.run];
            let is_same = theirs.fingerprints.relation_to(&ours.fingerprints) == RunRelation::Same;
            // A run that waits for the samples of another has made no call yet.
            let may_be_overtaken = later.calls_n > 0 && run.generated_n < run.problems_n;
            if is_same || (may_be_overtaken && ours.questions.count_shared_with(&theirs.questions) > 0) {
                replaced.insert(run.run, later);
                // A later run that is not paused decides whether this one keeps its pause.
                if later.pause.is_none() {
                    break;
                }
            }
        }
    }
    Ok(replaced)
}

/// Whether `later` could have the questions of `run`, as far as the list of runs shows that.
fn may_replace(later: &SeenRun, run: &SeenRun) -> bool {
    let method_of = |run: &SeenRun| Some(run.experiment.as_ref()?.method.clone());

    later.model == run.model
        && method_of(later) == method_of(run)
        && !matches!(later.state, RunState::Cancelled { .. })
}

/// Returns the runs that a later command has enlarged or `replaced`, with the baselines and stages that only they need. They
/// would pay for the same problems again. `runs` has the newest first.
fn enlarged_runs(runs: &[SeenRun], replaced: BTreeSet<RunId>) -> BTreeSet<RunId> {
    let baseline_of = |run: &SeenRun| run.experiment.as_ref()?.baseline;
    let is_sampling = |run: &SeenRun| {
        runs.iter()
            .any(|other| baseline_of(other) == Some(run.first_stage()))
    };
    let (sampling, measured): (Vec<&SeenRun>, Vec<&SeenRun>) = runs.iter().partition(|run| is_sampling(run));

    let mut enlarged = replaced;
    for (index, run) in measured.iter().enumerate() {
        if measured[..index].iter().any(|later| enlarges(later, run)) {
            enlarged.insert(run.run);
        }
    }

    for run in sampling {
        let mut methods = measured
            .iter()
            .filter(|method| baseline_of(method) == Some(run.first_stage()))
            .peekable();
        if methods.peek().is_some() && methods.all(|method| enlarged.contains(&method.run)) {
            enlarged.insert(run.run);
        }
    }
    enlarged
}

fn enlarges(later: &SeenRun, run: &SeenRun) -> bool {
    let parts = later.experiment.as_ref().zip(run.experiment.as_ref());
    parts.is_some_and(|(ours, theirs)| ours.method == theirs.method)
        && later.model == run.model
        && later.data_set == run.data_set
        && later.problems_n > run.problems_n
        && !matches!(later.state, RunState::Cancelled { .. })
}

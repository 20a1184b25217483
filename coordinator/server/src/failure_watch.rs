//! Examines the first verdicts of each run, so that the user can stop a run whose answers cannot be judged before paying
//! for the rest. The evaluation reports are read here, because the core never waits for the disk.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use roundhouse_core::Coordinator;
use roundhouse_core::views::details::FirstSamples;
use roundhouse_proto::RunId;
use roundhouse_results::analysis::failures::FailureTally;
use roundhouse_results::model::caveat::Caveat;
use roundhouse_storage::blobs::BlobStore;
use tokio::sync::watch;

use crate::driver::DriverHandle;

/// How often new verdicts are examined.
const INTERVAL: Duration = Duration::from_secs(1);
/// The number of a run's problems that are examined. If the warning is not due by then, the reports decide.
const PROBLEMS_MAX: usize = 500;

/// The warning for each unfinished run that has one.
pub type FailureWarnings = BTreeMap<RunId, EarlyFailures>;

/// The warning that unusually many of a run's first samples have failed early.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EarlyFailures {
    /// The warning in the run's language, with its hint.
    pub text: String,
    /// The commonest message among the failures. An experiment shows one warning for each topic.
    pub topic: String,
}

#[derive(Default)]
struct WatchedRun {
    tally: FailureTally,
    /// The indices of the problems in the tally.
    examined: BTreeSet<usize>,
}

impl WatchedRun {
    /// Reads the evaluation reports of the settled samples into the tally.
    fn examine(&mut self, samples: &FirstSamples, blobs: &BlobStore) {
        for (index, summary) in &samples.settled {
            let problem = &samples.spec.problems[*index];
            self.tally.read(&samples.spec, problem, summary, blobs);
            self.examined.insert(*index);
        }
    }
}

/// Keeps `warnings` up to date. Returns `None` once the driver has stopped.
pub(super) async fn watch(
    events: DriverHandle,
    blobs: BlobStore,
    warnings: watch::Sender<FailureWarnings>,
) -> Option<()> {
    let mut watched = BTreeMap::<RunId, WatchedRun>::new();
    loop {
        tokio::time::sleep(INTERVAL).await;

        let unfinished = events.look(|core, _| unfinished_runs(core)).await?;
        watched.retain(|run, _| unfinished.contains(run));
        warnings.send_if_modified(|by_run| {
            let count_before = by_run.len();
            by_run.retain(|run, _| unfinished.contains(run));
            by_run.len() < count_before
        });

        for run in unfinished {
            let examined = &watched.entry(run).or_default().examined;
            if examined.len() >= PROBLEMS_MAX || warnings.borrow().contains_key(&run) {
                continue;
            }

            let examined = examined.clone();
            let samples = events
                .query(move |core, _| core.first_samples(run, &examined, PROBLEMS_MAX))
                .await?;
            let Some(samples) = samples.filter(|samples| !samples.settled.is_empty()) else {
                continue;
            };

            let mut state = watched.remove(&run).unwrap_or_default();
            let lang = samples.spec.lang;
            let blobs = blobs.clone();
            let reading = tokio::task::spawn_blocking(move || {
                state.examine(&samples, &blobs);
                let warning = state.tally.warning_so_far(&samples.spec, samples.generated_count);
                (warning, state)
            });
            let (warning, state) = reading.await.ok()?;
            watched.insert(run, state);

            if let Some(warning) = warning {
                let early = EarlyFailures {
                    text: Caveat::from_early_failures(&warning).diagnostic(lang).to_string(),
                    topic: warning.message,
                };
                warnings.send_modify(|by_run| _ = by_run.insert(run, early));
            }
        }
    }
}

fn unfinished_runs(core: &Coordinator) -> BTreeSet<RunId> {
    core.runs()
        .into_iter()
        .filter(|run| !core.is_finished(*run))
        .collect()
}

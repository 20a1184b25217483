//! Examines the first verdicts of each run, so that the user can stop a run whose answers cannot be judged before paying
//! for the rest. The evaluation reports are read here, because the core never waits for the disk.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use roundhouse_proto::RunId;
use roundhouse_results::analysis::failures::FailureTally;
use roundhouse_storage::blobs::BlobStore;
use tokio::sync::watch;

use crate::console::messages::failure_warning;
use crate::server::driver::DriverHandle;

/// How often new verdicts are examined.
const INTERVAL: Duration = Duration::from_secs(1);
/// The number of a run's problems that are examined. If the warning is not due by then, the reports decide.
const PROBLEMS_MAX: usize = 500;

/// The warning for each unfinished run that has one, with its hint.
pub type FailureWarnings = BTreeMap<RunId, String>;

#[derive(Default)]
struct WatchedRun {
    tally: FailureTally,
    /// The indices of the problems in the tally.
    examined: BTreeSet<usize>,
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
        let unfinished = events.look(|core, _| {
            BTreeSet::from_iter(core.runs().into_iter().filter(|run| !core.is_finished(*run)))
        });
        let unfinished = unfinished.await?;
        watched.retain(|run, _| unfinished.contains(run));
        warnings.send_if_modified(|all| all.extract_if(.., |run, _| !unfinished.contains(run)).count() > 0);
        for run in unfinished {
            let examined = &watched.entry(run).or_default().examined;
            if examined.len() >= PROBLEMS_MAX || warnings.borrow().contains_key(&run) {
                continue;
            }
            let examined = examined.clone();
            let found = events.query(move |core, _| core.first_samples(run, &examined, PROBLEMS_MAX));
            let Some(found) = found.await?.filter(|found| !found.settled.is_empty()) else {
                continue;
            };
            let (mut state, blobs) = (watched.remove(&run).unwrap_or_default(), blobs.clone());
            let reading = tokio::task::spawn_blocking(move || {
                for (index, problem) in &found.settled {
                    state
                        .tally
                        .read(&found.spec, &found.spec.problems[*index], problem, &blobs);
                    state.examined.insert(*index);
                }
                (state.tally.warning_so_far(&found.spec, found.generated_n), state)
            });
            let (warning, state) = reading.await.ok()?;
            watched.insert(run, state);
            if let Some(warning) = warning {
                warnings.send_modify(|all| drop(all.insert(run, failure_warning(&warning))));
            }
        }
    }
}

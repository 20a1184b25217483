//! The live status of runs and workers. It comes from the coordinator specified by the flags, and from each
//! `coordinator run` process whose directory is being displayed. No other coordinator is queried.

use std::collections::HashMap;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use roundhouse_core::limits::pricing::Money;
use roundhouse_proto::RunId;
use roundhouse_proto::wire::v1;
use roundhouse_runtime::access::AccessOptions;
use roundhouse_runtime::{CoordinatorAccess, CoordinatorAddress};
use roundhouse_storage::data_dir::data_dir_of;
use tokio::sync::Mutex;
use tokio::time::timeout;

use crate::client::listing::RunScope;
use crate::client::seen::{SeenRun, SeenWorker};
use crate::client::snapshot::CoordinatorSnapshot;
use crate::client::{ClientError, CoordinatorConnection, block_on, local_runs};
use roundhouse_results::output::pages::progress::LiveProgress;

/// How long a response is cached. Pages poll every two seconds.
const FRESH: Duration = Duration::from_secs(1);
/// How long to wait for the coordinator's first response before printing a warning.
const FIRST_ANSWER_TIMEOUT: Duration = Duration::from_secs(4);

/// The combined status of all coordinators.
#[derive(Debug, Default)]
pub(crate) struct LiveStatus {
    pub(crate) runs: Vec<LiveRun>,
    /// The workers, or `None` if there is no coordinator to query.
    pub(crate) workers: Option<Vec<SeenWorker>>,
    /// The reason why the configured coordinator is not responding.
    pub(crate) trouble: Option<String>,
}

impl LiveStatus {
    /// Adds one coordinator's snapshot. `dir` is the directory of that coordinator's only run, if known.
    fn add(&mut self, snapshot: CoordinatorSnapshot, dir: Option<&Path>) {
        for run in &snapshot.list.runs {
            let dir = match dir {
                Some(dir) => dir.to_owned(),
                None if run.dir.is_empty() => PathBuf::from(run.run.to_string()),
                None => PathBuf::from(&run.dir),
            };
            self.runs.push(LiveRun {
                dir,
                progress: progress(run),
                owner: run.owner.as_ref().map(|owner| owner.name.to_string()),
                is_in_experiment: run.subdirectory.as_ref().is_some_and(|name| !name.is_empty()),
                id: run.run,
                client: Arc::clone(&snapshot.client),
            });
        }

        self.workers.get_or_insert_default().extend(snapshot.workers);
    }
}

/// A run as reported by a coordinator.
#[derive(Clone, Debug)]
pub(crate) struct LiveRun {
    /// The run directory as reported by the coordinator. It may be relative or on another host.
    pub(crate) dir: PathBuf,
    pub(crate) progress: LiveProgress,
    pub(crate) owner: Option<String>,
    /// Whether it belongs to an experiment of a fleet.
    pub(crate) is_in_experiment: bool,
    pub(crate) id: RunId,
    client: Arc<CoordinatorConnection>,
}

impl LiveRun {
    /// Whether this run is stored in the local directory `dir`, an absolute path. If the reported path is relative,
    /// only the components after its last `..` are compared.
    pub(crate) fn is_in(&self, dir: &Path) -> bool {
        let named = self.dir.components().rev();
        let mut named = named.take_while(|part| matches!(part, Component::Normal(_)));
        let mut parts = dir.components().rev();
        self.dir.file_name().is_some() && named.all(|part| parts.next() == Some(part))
    }

    /// Fetches the run's jobs and results so far. If `problem` is not empty, also fetches its evaluation. This call
    /// blocks.
    pub(crate) fn details(&self, problem: &str) -> Result<v1::RunDetails, ClientError> {
        let request = v1::GetRunDetailsRequest {
            run: self.id.into(),
            with_results: true,
            evaluation_of: problem.to_owned(),
        };
        tokio::runtime::Handle::current().block_on(self.client.details(request))
    }

    /// Returns the key that identifies the run in URLs when its directory is not on this host.
    pub(crate) fn key(&self) -> String {
        self.dir.display().to_string()
    }
}

/// Polls the coordinators.
pub(crate) struct LivePoller {
    named: Option<Arc<CoordinatorConnection>>,
    last: Mutex<Option<(Instant, Arc<LiveStatus>)>>,
}

impl LivePoller {
    pub(crate) fn new(at: &AccessOptions) -> anyhow::Result<Self> {
        let named = if *at == AccessOptions::default() {
            None
        } else {
            Some(Arc::new(CoordinatorConnection::new(at)?))
        };
        Ok(Self {
            named,
            last: Mutex::new(None),
        })
    }

    /// Returns the reason why the configured coordinator is not responding. Returns `None` if it responds or if none is
    /// configured.
    pub(crate) async fn trouble(&self) -> Option<String> {
        let answer = timeout(FIRST_ANSWER_TIMEOUT, self.named.as_ref()?.runs(RunScope::Current)).await;
        match answer {
            Ok(answer) => answer.err().map(|error| error.to_string()),
            Err(_) => Some("the coordinator does not answer".to_owned()),
        }
    }

    /// Returns the runs and workers, cached for up to one second. `dirs` lists the displayed run directories that have
    /// stored state.
    pub(crate) async fn runs(&self, dirs: &[PathBuf]) -> Arc<LiveStatus> {
        let mut last = self.last.lock().await;
        if let Some((at, runs)) = &*last
            && at.elapsed() < FRESH
        {
            return Arc::clone(runs);
        }

        let runs = Arc::new(self.poll(dirs).await);
        *last = Some((Instant::now(), Arc::clone(&runs)));
        runs
    }

    async fn poll(&self, dirs: &[PathBuf]) -> LiveStatus {
        let state_of = |dir: &Path| data_dir_of(dir).ok()?.canonicalize().ok();
        let by_state: HashMap<PathBuf, &PathBuf> = dirs
            .iter()
            .filter_map(|dir| Some((state_of(dir)?, dir)))
            .collect();
        // Skip reading the kernel's socket list if no directory could have a socket.
        let addresses = if dirs.is_empty() {
            Vec::new()
        } else {
            local_runs::addresses()
        };

        let mut local_polls = tokio::task::JoinSet::new();
        for address in addresses {
            if let CoordinatorAddress::Unix(socket) = &address
                && let Some(dir) = local_runs::data_dir_of(socket).and_then(|state| by_state.get(&state))
            {
                let dir = PathBuf::clone(dir);
                let client = Arc::new(CoordinatorConnection::from_access(CoordinatorAccess::to(address)));
                local_polls.spawn(async move { (client.snapshot(RunScope::Current).await, dir) });
            }
        }

        let mut reported = LiveStatus::default();
        if let Some(client) = &self.named {
            reported.workers = Some(Vec::new());
            match Arc::clone(client).snapshot(RunScope::Current).await {
                Ok(snapshot) => reported.add(snapshot, None),
                Err(error) => reported.trouble = Some(error.first_line()),
            }
        }

        for (snapshot, dir) in local_polls.join_all().await {
            // Ignore errors: other users' coordinators refuse the request, and a run may have just ended.
            if let Ok(snapshot) = snapshot {
                reported.add(snapshot, Some(&dir));
            }
        }
        reported
    }
}

/// Returns the results so far of the `coordinator run` that works in `run_dir`, with the evaluation of `problem`.
pub(crate) fn details_of(run_dir: &Path, problem: &str) -> Option<v1::RunDetails> {
    let dir = run_dir.canonicalize().ok()?;
    let problem = problem.to_owned();

    let details = block_on(async {
        let status = LivePoller::new(&AccessOptions::default())?.poll(&[dir]).await;
        let ask = move || status.runs.first()?.details(&problem).ok();
        Ok(tokio::task::spawn_blocking(ask).await?)
    });
    details.ok().flatten()
}

fn progress(run: &SeenRun) -> LiveProgress {
    let warnings = run
        .warnings
        .iter()
        .chain(run.cautions())
        .filter(|text| !text.is_empty())
        .cloned()
        .collect();

    LiveProgress {
        state: run.as_str().to_owned(),
        is_over: run.state.is_over(),
        is_later_stage: run.later_stage().is_some(),
        reason: run.state.reason().to_owned(),
        problems: run.problems_n,
        generated: run.generated_n,
        passed: run.passed_n,
        failed: run.failed_n,
        errors: run.errors_n,
        waiting: run.jobs_ready_n,
        working: run.jobs_leased_n,
        tokens: run.usage.total(),
        usd: run.cost_usd.map(Money::dollars),
        seconds: run.active_ms as f64 / 1_000.0,
        time_left: run.time_left,
        uneven_score: run.uneven_score(),
        model: run.model.clone(),
        method: run.method.clone(),
        data_set: run.data_set.clone(),
        started: run.started.clone(),
        warnings,
        ..LiveProgress::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn run_directory_is_matched_by_path_suffix() {
        let is_in = |named: &str, dir: &str| {
            let dir_of_run = PathBuf::from(named);
            let progress = LiveProgress::default();
            LiveRun {
                dir: dir_of_run,
                progress,
                owner: None,
                is_in_experiment: false,
                id: crate::client::fake::id(1),
                client: Arc::new(CoordinatorConnection::from_access(CoordinatorAccess::to(
                    CoordinatorAddress::Unix("unused".into()),
                ))),
            }
            .is_in(Path::new(dir))
        };
        for named in ["/data/out/run_1", "out/run_1", "run_1", "../out/run_1", "./run_1"] {
            assert!(is_in(named, "/data/out/run_1"), "{named}");
        }
        for named in ["", "..", "/", "run_2", "other/run_1", "/x/data/out/run_1"] {
            assert!(!is_in(named, "/data/out/run_1"), "{named}");
        }
    }
}

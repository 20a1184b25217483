//! The latest responses from the coordinators, and the run that the user selected.

use std::cell::Cell;
use std::cmp::Reverse;
use std::sync::Arc;

use futures_util::future::join_all;
use roundhouse_proto::RunId;
use roundhouse_proto::wire::v1;
use roundhouse_runtime::CoordinatorAccess;

use crate::client::find::{LastRun, pick};
use crate::client::listing::RunScope;
use crate::client::seen::{RunList, SeenRun, SeenWorker};
use crate::client::snapshot::CoordinatorSnapshot;
use crate::client::{AccessOptions, ClientError, CoordinatorConnection, local_runs};

/// The coordinators to poll. Without flags, these are the default coordinator and each `coordinator run` on this host.
pub(super) struct PollTargets {
    client: Arc<CoordinatorConnection>,
    with_local_runs: bool,
    scope: Cell<RunScope>,
}

impl PollTargets {
    pub(super) fn new(at: &AccessOptions) -> anyhow::Result<Self> {
        Ok(Self {
            client: Arc::new(CoordinatorConnection::new(at)?),
            with_local_runs: *at == AccessOptions::default(),
            scope: Cell::new(RunScope::Current),
        })
    }

    /// Polls all coordinators. Fails only if none of them responds.
    async fn poll(&self) -> Result<Vec<CoordinatorSnapshot>, ClientError> {
        let scope = self.scope.get();
        let addresses = if self.with_local_runs {
            local_runs::addresses()
        } else {
            Vec::new()
        };
        let connect = |address| Arc::new(CoordinatorConnection::from_access(CoordinatorAccess::to(address)));
        let local = addresses
            .into_iter()
            .map(|address| connect(address).snapshot(scope));
        let (named, local) = tokio::join!(Arc::clone(&self.client).snapshot(scope), join_all(local));

        let mut answers: Vec<CoordinatorSnapshot> = local.into_iter().flatten().collect();
        match named {
            Ok(snapshot) => answers.push(snapshot),
            Err(error) if answers.is_empty() => return Err(error),
            Err(_) => {}
        }
        Ok(answers)
    }
}

/// The data that is currently displayed.
#[derive(Default)]
pub(super) struct DashboardData {
    /// The runs, newest first.
    pub(super) runs: Vec<SeenRun>,
    pub(super) workers: Vec<SeenWorker>,
    /// The details of the selected run, or `None` until they have been requested.
    pub(super) details: Option<Result<v1::RunDetails, ClientError>>,
    /// The error from the last request, if it failed. The other fields then hold older data.
    pub(super) trouble: Option<ClientError>,
    chosen: Option<RunId>,
}

impl DashboardData {
    /// Polls for the first time, and selects the run that the user specified.
    pub(super) async fn first(sources: &PollTargets, asked: Option<&str>) -> anyhow::Result<Self> {
        let mut answers = sources.poll().await?;
        let mut board = Self::from_snapshots(&answers, None);

        if let Some(asked) = asked {
            let mut list = board.to_list(&answers);
            let is_found = pick(asked, &list, LastRun::Own).is_ok();
            if list.more && !is_found {
                sources.scope.set(RunScope::All);
                answers = sources.poll().await?;
                board = Self::from_snapshots(&answers, None);
                list = board.to_list(&answers);
            }
            board.chosen = Some(pick(asked, &list, LastRun::OwnOrAnyones)?.run);
        }

        Ok(board.with_details(&answers).await)
    }

    /// Polls the coordinators again.
    ///
    /// # Cancel safety
    /// This method is cancel safe: the dashboard data changes only after the last response has arrived.
    pub(super) async fn refresh(&mut self, sources: &PollTargets) {
        match sources.poll().await {
            Ok(answers) => {
                let board = Self::from_snapshots(&answers, self.chosen);
                *self = board.with_details(&answers).await;
            }
            // The last local `coordinator run` process has exited, which is not an outage.
            Err(_) if sources.with_local_runs && !sources.client.was_reached() => *self = Self::default(),
            Err(error) => self.trouble = Some(error),
        }
    }

    /// Returns the index of the selected run. Defaults to the newest run that is working, or else to the newest unfinished
    /// one, or else to 0.
    pub(super) fn selected(&self) -> usize {
        let chosen = self.runs.iter().position(|run| Some(run.run) == self.chosen);
        chosen
            .or_else(|| {
                self.runs
                    .iter()
                    .position(|run| run.goes_on() && run.jobs_leased_n > 0)
            })
            .or_else(|| self.runs.iter().position(|run| run.goes_on() && !run.is_held()))
            .or_else(|| self.runs.iter().position(|run| !run.state.is_over()))
            .unwrap_or(0)
    }

    /// Moves the selection down or up.
    pub(super) fn select(&mut self, rows: isize) {
        let index = self.selected().checked_add_signed(rows);
        if let Some(run) = index.and_then(|index| self.runs.get(index)) {
            self.chosen = Some(run.run);
            self.details = None;
        }
    }

    /// Whether at least one run exists and all runs have ended.
    pub(super) fn is_idle(&self) -> bool {
        !self.runs.is_empty() && self.runs.iter().all(|run| run.state.is_over())
    }

    fn from_snapshots(answers: &[CoordinatorSnapshot], chosen: Option<RunId>) -> Self {
        let mut runs: Vec<SeenRun> = answers
            .iter()
            .flat_map(|answer| answer.list.runs.clone())
            .collect();
        runs.sort_by_key(|run| Reverse(run.started_unix_s));
        let workers = answers.iter().flat_map(|answer| answer.workers.clone()).collect();

        Self {
            runs,
            workers,
            chosen,
            ..Self::default()
        }
    }

    /// Returns the runs of all coordinators as one list. Only the last answer can be a cluster's, whose runs have owners.
    fn to_list(&self, answers: &[CoordinatorSnapshot]) -> RunList {
        RunList {
            runs: self.runs.clone(),
            more: answers.iter().any(|answer| answer.list.more),
            caller: answers.last().and_then(|answer| answer.list.caller.clone()),
            ..RunList::default()
        }
    }

    async fn with_details(mut self, answers: &[CoordinatorSnapshot]) -> Self {
        if let Some(run) = self.runs.get(self.selected())
            && let Some(answer) = answers.iter().find(|answer| answer.list.runs.contains(run))
        {
            let request = v1::GetRunDetailsRequest {
                run: run.run.into(),
                ..Default::default()
            };
            self.details = Some(answer.client.details(request).await);
        }
        self
    }
}

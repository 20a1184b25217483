//! Requests made by live displays, which poll the coordinator. Each request gets one attempt with a short timeout, so
//! that an outage is shown immediately.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use roundhouse_proto::wire::v1;
use tonic::{Response, Status};

use super::listing::{RunPages, RunScope};
use super::seen::{self, RunList, SeenWorker};
use super::{ChunkCounter, ClientError, CoordinatorConnection};

/// The timeout for a coordinator's response.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The runs and workers of a coordinator.
#[derive(Debug)]
pub struct CoordinatorSnapshot {
    /// The client for this coordinator.
    pub client: Arc<CoordinatorConnection>,
    /// The coordinator's runs.
    pub list: RunList,
    /// The coordinator's workers.
    pub workers: Vec<SeenWorker>,
}

impl CoordinatorConnection {
    /// Lists runs and workers.
    ///
    /// # Errors
    /// Fails if the coordinator rejects the request or does not respond in time.
    pub async fn snapshot(self: Arc<Self>, scope: RunScope) -> Result<CoordinatorSnapshot, ClientError> {
        let mut control = self.control();
        let mut pages = RunPages::new(scope);
        while let Some(request) = pages.request() {
            let reply = self
                .request_with_short_timeout(control.list_runs(request))
                .await?;
            pages.add(reply)?;
        }

        let workers = self
            .request_with_short_timeout(control.list_workers(v1::ListWorkersRequest {}))
            .await?;
        Ok(CoordinatorSnapshot {
            client: self,
            list: pages.list,
            workers: seen::workers(workers)?,
        })
    }

    /// Fetches a run's details. The strings in the reply are not sanitised.
    ///
    /// # Errors
    /// Same as [`Self::snapshot`].
    pub async fn details(&self, request: v1::GetRunDetailsRequest) -> Result<v1::RunDetails, ClientError> {
        self.request_with_short_timeout(self.control().get_run_details(request))
            .await
    }

    /// Whether the coordinator has ever responded.
    pub fn was_reached(&self) -> bool {
        self.reached.load(Ordering::Relaxed)
    }

    async fn request_with_short_timeout<T>(
        &self,
        pending_request: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, ClientError> {
        self.request_streaming_once(&ChunkCounter::default(), TIMEOUT, pending_request)
            .await
    }
}

impl ClientError {
    /// Returns the error message without its hints.
    pub fn first_line(&self) -> String {
        self.to_string().lines().next().unwrap_or_default().to_owned()
    }
}

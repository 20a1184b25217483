//! Collects the pages of a coordinator's list of runs.

use roundhouse_proto::wire::{WireError, v1};
use roundhouse_runtime::rpc::RUNS_MAX;

use super::owner::user_name;
use super::seen::RunList;
use super::{ClientError, ControlPlaneClient, CoordinatorConnection};

/// The maximum number of pages in one list.
const PAGES_MAX: usize = 1_024;

/// Which runs to list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunScope {
    /// Every run.
    All,
    /// Every run, and the usage of the deleted ones.
    WithDeleted,
    /// Every run, with its caveats.
    WithCaveats,
    /// The newest [`RUNS_MAX`] runs, and all older ones that are open. This keeps polling cheap.
    Current,
}

/// A list that is being collected.
pub(super) struct RunPages {
    scope: RunScope,
    page_count: usize,
    next: Option<v1::RunCursor>,
    pub(super) list: RunList,
}

impl RunPages {
    pub(super) fn new(scope: RunScope) -> Self {
        Self {
            scope,
            page_count: 0,
            next: None,
            list: RunList::default(),
        }
    }

    /// Returns the request for the next page, if there is one.
    pub(super) fn request(&self) -> Option<v1::ListRunsRequest> {
        let has_page = self.page_count == 0 || (self.next.is_some() && self.page_count < PAGES_MAX);
        has_page.then(|| v1::ListRunsRequest {
            limit: RUNS_MAX,
            after: self.next,
            open_only: self.skips_finished_runs(),
            with_deleted: self.scope == RunScope::WithDeleted,
            with_caveats: self.scope == RunScope::WithCaveats,
            user: user_name().unwrap_or_default(),
        })
    }

    pub(super) fn add(&mut self, reply: v1::ListRunsReply) -> Result<(), WireError> {
        self.list.more = reply.more || self.skips_finished_runs();
        self.next = reply.next;
        self.page_count += 1;

        let page = RunList::try_from(reply)?;
        self.list.runs.extend(page.runs);
        self.list.damaged.extend(page.damaged);
        self.list.deleted.extend(page.deleted);
        self.list.caller = page.caller;
        Ok(())
    }

    fn skips_finished_runs(&self) -> bool {
        self.scope == RunScope::Current && self.page_count > 0
    }
}

impl CoordinatorConnection {
    /// Lists runs, newest first.
    ///
    /// # Errors
    /// Same as [`Self::request`].
    pub async fn runs(&self, scope: RunScope) -> Result<RunList, ClientError> {
        let mut pages = RunPages::new(scope);
        while let Some(request) = pages.request() {
            pages.add(self.call(ControlPlaneClient::list_runs, request).await?)?;
        }
        Ok(pages.list)
    }
}

#[cfg(test)]
mod tests;

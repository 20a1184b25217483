//! Finds out which files the methods of the stored runs have written, since they may hold replies.
//!
//! The runs of all owners count, because they share the workers' disks.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use roundhouse_core::comparison::RunMark;
use roundhouse_core::run::RunSpec;
use roundhouse_proto::RunId;
use roundhouse_proto::method_files::{FileHistory, FileUse};
use tonic::{Code, Status};

use super::RunSubmitter;
use crate::rpc::control::checks::files_of;
use crate::rpc::query;

const LOG_TARGET: &str = "roundhouse_coordinator::server::rpc::control::submission::outputs";

/// How many of the newest runs of external methods are read. Each has to be loaded once after a restart.
const RUNS_MAX: usize = 200;

/// The files of the runs that have ended, with the mark that each run had then.
pub(super) type EndedRuns = BTreeMap<RunId, (RunMark, Arc<FileUse>)>;

impl RunSubmitter {
    /// Reads what the methods of the newest runs have read and written.
    pub(in crate::rpc::control) async fn file_history(&self) -> Result<FileHistory, Status> {
        let runs = self.traced_runs().await?;
        let mut ended = self.ended_runs.lock().await;
        ended.retain(|run, (then, _)| {
            runs.iter()
                .any(|(spec, now)| spec.run == *run && *now == Some(*then))
        });

        let mut history = FileHistory::default();
        for (spec, mark) in runs {
            if let Some((_, used)) = ended.get(&spec.run) {
                history.runs.push(Arc::clone(used));
                continue;
            }

            let files = match files_of(&self.events, &self.blobs, spec.run).await {
                Ok(files) => files,
                Err(status) if status.code() == Code::Unavailable => return Err(status),
                // A run that is damaged, or has just been deleted, must not stop all others.
                Err(status) => {
                    let cause = status.message();
                    tracing::warn!(target: LOG_TARGET, run = %spec.run, cause, "cannot read the method's files");
                    continue;
                }
            };

            let used = Arc::new(FileUse::new(spec.session.method_name(), &files));
            if let Some(mark) = mark {
                ended.insert(spec.run, (mark, Arc::clone(&used)));
            }
            history.runs.push(used);
        }
        Ok(history)
    }

    /// Returns the newest runs whose workers record files. Those that have ended come with their marks.
    async fn traced_runs(&self) -> Result<Vec<(Arc<RunSpec>, Option<RunMark>)>, Status> {
        let listing = query(&self.events, |core, _| {
            let mut runs = core.numbered_runs();
            runs.sort_by_key(|(number, _)| Reverse(*number));

            let final_mark = |run| {
                if core.is_finished(run) {
                    core.run_mark(run)
                } else {
                    None
                }
            };
            runs.into_iter()
                .filter_map(|(_, run)| Some((core.spec_of(run)?, final_mark(run))))
                .filter(|(spec, _)| spec.method_version.is_some())
                .take(RUNS_MAX)
                .collect()
        });
        listing.await
    }
}

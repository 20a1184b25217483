//! Decides what happens if a program imports a package that its benchmark provides, and its judge lacks.
//!
//! The program goes to a judge with other libraries, if there is one. Otherwise its job ends with an error, which a retry
//! reopens. Between rounds, that error makes the worker give its session back, so the model never sees it. The run then
//! starts no session until a judge with other libraries joins, or a user retries it.

use std::collections::BTreeSet;

use roundhouse_proto::{Digest, Failure, FailureClass, JobId, JobKind, LeaseId};

use crate::clock::EventTime;
use crate::coordinator::Coordinator;
use crate::effects::{Effects, ProgressEvent};
use crate::job::Job;
use crate::leases::take_back::AttemptEnd;
use crate::record::{JobOutcome, StoreWrite};
use crate::runs::losses::RetryScope;
use crate::runs::pipeline::Run;
use crate::views::status::StallReason;

/// Why a run's sessions wait for another judge. It is not stored, so sessions rediscover it after a restart.
#[derive(Debug)]
pub(crate) struct PackageWait {
    reason: StallReason,
    /// The lists of libraries of the judges that lack the package. A local run's judge sends no list.
    lacking_lists: BTreeSet<Option<Digest>>,
}

impl Coordinator {
    /// Handles a job that has failed with [`FailureClass::MissingPackage`].
    pub(crate) fn package_missed(
        &mut self,
        now: EventTime,
        id: JobId,
        lease: LeaseId,
        failure: Failure,
        effects: &mut Effects,
    ) {
        if id.kind == JobKind::Generate {
            return self.take_back(now, lease, AttemptEnd::Returned(&failure.message), effects);
        }
        let Some(run) = self.runs.get(&id.run) else { return };

        // Judges with the same libraries would fail in the same way.
        let holder = run.job(&id).and_then(Job::holder).map(|(_, worker)| worker);
        let tried = run.failed_at(&id).iter().copied().chain(holder);
        let lacking_lists: BTreeSet<_> = tried.map(|worker| self.fleet.library_list_of(worker)).collect();
        let (lacking, untried): (Vec<_>, Vec<_>) = self
            .fleet
            .judges_for(self.needs_of_programs(run))
            .partition(|judge| lacking_lists.contains(&self.fleet.library_list_of(*judge)));

        let Some(run) = self.runs.get_mut(&id.run) else {
            return;
        };
        if !untried.is_empty() {
            for judge in lacking.into_iter().chain(holder) {
                run.note_failed_at(id, judge);
            }
            return self.take_back(now, lease, AttemptEnd::Returned(&failure.message), effects);
        }

        if matches!(id.kind, JobKind::RoundTests { .. }) && !run.is_abandoned(&id) {
            let reason = StallReason::NoPackage {
                reason: failure.message.clone(),
            };
            run.package_wait = Some(PackageWait {
                reason,
                lacking_lists,
            });
        } else if !run.missing_package_reported {
            run.missing_package_reported = true;
            let warning = format!("some programs get no verdict: {}", failure.message);
            effects.notify(id.run, ProgressEvent::Warning(warning.into()));
        }
        self.settle(now, id, JobOutcome::Error(failure), effects);
    }

    /// Returns why a run must not start a session, if all of its judges lack a package that a round needs.
    pub(crate) fn awaited_package<'a>(&self, run: &'a Run) -> Option<&'a StallReason> {
        let wait = run.package_wait.as_ref()?;

        let mut judges = self.fleet.judges_for(self.needs_of_programs(run));
        let all_lack_it = judges.all(|judge| wait.lacking_lists.contains(&self.fleet.library_list_of(judge)));
        all_lack_it.then_some(&wait.reason)
    }

    /// Reopens the tests for which a newly assigned session waits, if their judge lacked a package.
    pub(crate) fn reopen_tests_without_package(&mut self, tests: JobId, effects: &mut Effects) {
        let Some(job) = self.job_mut(&tests) else { return };
        let Some(JobOutcome::Error(failure)) = job.outcome() else {
            return;
        };

        if failure.class == FailureClass::MissingPackage && job.reopen_error(RetryScope::All) {
            effects.write(StoreWrite::Job(job.record()));
            if let Some(run) = self.runs.get_mut(&tests.run) {
                run.package_wait = None;
            }
            self.update_readiness_of(tests.run, tests.problem);
        }
    }
}

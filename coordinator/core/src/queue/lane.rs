//! The runnable jobs of one run and one class, ordered by id. Entries are compact, because a large run has an entry for
//! every problem.

use std::collections::BTreeSet;
use std::ops::Bound;

use roundhouse_proto::{JobId, JobKind};

/// The runnable jobs of one run and one class.
#[derive(Debug)]
pub(super) struct QueueLane {
    /// The job for which the lane was created. It supplies the fields that the entries omit.
    template: JobId,
    jobs: BTreeSet<CompactJobId>,
}

/// A [`JobId`] without the run id.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct CompactJobId {
    problem: u32,
    /// The job's kind, stored only if it includes a round number. Any other kind is shared by all jobs in the lane.
    kind: Option<Box<JobKind>>,
}

impl CompactJobId {
    fn new(job: &JobId) -> Self {
        let kind = match job.kind {
            JobKind::Generate | JobKind::Evaluate => None,
            JobKind::RoundTests { .. } | JobKind::EvaluateRound { .. } => Some(Box::new(job.kind)),
        };

        Self {
            problem: job.problem,
            kind,
        }
    }

    fn job(&self, template: JobId) -> JobId {
        JobId {
            run: template.run,
            problem: self.problem,
            kind: self.kind.as_deref().copied().unwrap_or(template.kind),
        }
    }
}

impl QueueLane {
    pub(super) fn new(template: JobId) -> Self {
        let jobs = BTreeSet::new();
        Self { template, jobs }
    }

    pub(super) fn insert(&mut self, job: &JobId) {
        assert_eq!(job.run, self.template.run, "a lane has the jobs of one run");
        self.jobs.insert(CompactJobId::new(job));
    }

    pub(super) fn remove(&mut self, job: &JobId) {
        self.jobs.remove(&CompactJobId::new(job));
    }

    pub(super) fn first(&self) -> Option<JobId> {
        self.jobs.first().map(|entry| entry.job(self.template))
    }

    pub(super) fn after(&self, job: &JobId) -> Option<JobId> {
        let behind = (Bound::Excluded(CompactJobId::new(job)), Bound::Unbounded);
        self.jobs
            .range(behind)
            .next()
            .map(|entry| entry.job(self.template))
    }

    pub(super) fn contains(&self, job: &JobId) -> bool {
        self.jobs.contains(&CompactJobId::new(job))
    }

    pub(super) fn len(&self) -> usize {
        self.jobs.len()
    }

    pub(super) fn jobs(&self) -> impl Iterator<Item = JobId> {
        self.jobs.iter().map(|entry| entry.job(self.template))
    }

    /// Returns how many jobs are ahead of `job`.
    pub(super) fn before(&self, job: &JobId) -> usize {
        self.jobs.range(..CompactJobId::new(job)).count()
    }
}

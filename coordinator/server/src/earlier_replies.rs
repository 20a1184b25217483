//! Collects the replies that earlier versions of an external method got, for the samples of a new run.
//!
//! They become blobs of the new run, so it can be moved or resumed without those versions.

use std::collections::{BTreeMap, BTreeSet};

use roundhouse_core::run::RunSpec;
use roundhouse_core::runs::sources::Answerers;
use roundhouse_core::views::summary::RunSummary;
use roundhouse_proto::{ProblemSpec, RunId, SessionEvent};
use roundhouse_storage::blobs::BlobStore;
use roundhouse_worker::external::{EarlierReplies, EarlierSession};

/// The runs whose replies a new run gets, the preferred one first.
#[derive(Default)]
pub struct ReplySources {
    runs: Vec<ReplySource>,
}

struct ReplySource {
    summary: RunSummary,
    blobs: BlobStore,
    /// The index of each sample that gives replies, by the id of its problem and its number.
    samples: BTreeMap<(String, u32), usize>,
}

impl ReplySources {
    /// Adds a run, with the store that has its blobs.
    pub fn add(&mut self, summary: RunSummary, blobs: BlobStore) {
        let mut samples = BTreeMap::new();
        for (index, problem) in summary.spec.problems.iter().enumerate() {
            if summary.problems[index].events.iter().any(SessionEvent::is_answer) {
                samples.insert((problem.source_id.clone(), problem.sample), index);
            }
        }

        self.runs.push(ReplySource {
            summary,
            blobs,
            samples,
        });
    }

    /// Returns who has given the first replies, or `None` if there are none.
    pub fn answerers(&self) -> Option<Answerers> {
        let first_of = |run: &ReplySource| Some(answerers(&run.summary, *run.samples.values().next()?));
        self.runs.iter().find_map(first_of)
    }

    /// Leaves out the samples that another model than one of `current` has answered. If there are any, says what has changed.
    pub fn select_for(&mut self, current: &Answerers) -> Option<String> {
        let mut first_change = None;
        for ReplySource { summary, samples, .. } in &mut self.runs {
            samples.retain(|_, index| {
                let Some(change) = current.change_since(&answerers(summary, *index)) else {
                    return true;
                };
                first_change.get_or_insert(change);
                false
            });
        }

        first_change
    }

    /// Returns the position and the blob of each sample of `spec` that has earlier replies.
    pub fn blobs_for(&self, spec: &RunSpec) -> impl Iterator<Item = (u32, Vec<u8>)> {
        spec.problems.iter().filter_map(|problem| {
            let mut replies = EarlierReplies::default();
            for run in &self.runs {
                if let Some(session) = run.session(problem) {
                    replies.add(&session, |payload| run.blobs.load(payload).ok());
                }
            }
            Some((problem.position, replies.to_blob()?))
        })
    }

    /// Returns, for each run that has any, the positions of the samples of `spec` for which a long answer broke off there.
    pub fn breaks_for(&self, spec: &RunSpec) -> BTreeMap<RunId, BTreeSet<u32>> {
        self.runs
            .iter()
            .map(|run| (run.summary.spec.run, run.broken_positions(spec)))
            .filter(|(_, positions)| !positions.is_empty())
            .collect()
    }
}

impl ReplySource {
    fn broken_positions(&self, wanted: &RunSpec) -> BTreeSet<u32> {
        let samples = self.summary.spec.problems.iter().zip(&self.summary.problems);
        let broken: BTreeSet<_> = samples
            .filter(|(_, result)| result.has_long_break)
            .map(|(problem, _)| (&problem.source_id, problem.sample))
            .collect();

        wanted
            .problems
            .iter()
            .filter(|problem| broken.contains(&(&problem.source_id, problem.sample)))
            .map(|problem| problem.position)
            .collect()
    }

    fn session(&self, wanted: &ProblemSpec) -> Option<EarlierSession<'_>> {
        let index = self.samples.get(&(wanted.source_id.clone(), wanted.sample))?;
        let sample = &self.summary.problems[*index];
        let spec = &self.summary.spec;

        let payers = sample
            .callers
            .iter()
            .map(|caller| caller.and_then(|caller| caller.paid_by));
        Some(EarlierSession {
            settings: &spec.session,
            sample: wanted.sample,
            answers: SessionEvent::answers_in(&sample.events)
                .zip(payers.map(|payer| payer.unwrap_or(spec.run)))
                .collect(),
        })
    }
}

fn answerers(run: &RunSummary, index: usize) -> Answerers {
    Answerers::from_sample(run, &run.problems[index])
}

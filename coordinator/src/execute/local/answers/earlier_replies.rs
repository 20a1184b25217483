//! Collects the replies that earlier versions of an external method got, for the samples of a new run.
//!
//! They become blobs of the new run, so it can be moved or resumed without those versions.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use roundhouse_core::run::RunSpec;
use roundhouse_core::runs::sources::Answerers;
use roundhouse_core::views::summary::{ProblemSummary, RunSummary};
use roundhouse_dataset::BlobSpool;
use roundhouse_proto::{Digest, ProblemSpec, SessionEvent};
use roundhouse_storage::blobs::BlobStore;
use roundhouse_storage::data_dir::STATE_DIR;
use roundhouse_worker::external::{EarlierReplies, EarlierSession};

use super::sources::SourceDir;
use crate::console::messages::{notice, warning};
use crate::spec::model_servers::ModelServers;

/// The runs whose replies a new run gets, the preferred one first.
#[derive(Default)]
pub(crate) struct ReplySources {
    runs: Vec<ReplySource>,
}

struct ReplySource {
    summary: RunSummary,
    blobs: BlobStore,
    /// The index of each sample that gives replies, by the id of its problem and its number.
    samples: BTreeMap<(String, u32), usize>,
}

impl ReplySources {
    /// Opens those of the runs in `dirs` that have replies, and that have used the same API as `servers`.
    pub(crate) fn open(dirs: &[PathBuf], servers: &ModelServers) -> Self {
        let mut runs = Vec::new();
        // An earlier step of the command may have failed to create its run.
        for dir in dirs.iter().filter(|dir| dir.exists()) {
            match ReplySource::open(dir, servers) {
                Ok(run) => runs.extend(run),
                Err(error) => warning!("the replies of `{}` cannot be reused: {error:#}", dir.display()),
            }
        }
        Self { runs }
    }

    /// Returns who has given the first replies, or `None` if there are none.
    pub(crate) fn answerers(&self) -> Option<Answerers> {
        let first_of = |run: &ReplySource| Some(answerers(&run.summary, *run.samples.values().next()?));
        self.runs.iter().find_map(first_of)
    }

    /// Leaves out the samples that another model than one of `current` has answered.
    pub(crate) fn select_for(&mut self, current: &Answerers) {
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

        if let Some(change) = first_change {
            notice!("the earlier model's replies to the method are not reused, because {change}");
        }
    }

    /// Adds a blob to `parts` for each sample of `spec` that has earlier replies. Returns them by position.
    pub(crate) fn collect(
        &self,
        spec: &RunSpec,
        parts: &mut BlobSpool,
    ) -> anyhow::Result<BTreeMap<u32, Digest>> {
        let mut blobs = BTreeMap::new();
        for problem in &spec.problems {
            let mut replies = EarlierReplies::default();
            for run in &self.runs {
                if let Some(session) = run.session(problem) {
                    replies.add(&session, |payload| run.blobs.load(payload).ok());
                }
            }

            if let Some(blob) = replies.to_blob() {
                let digest = parts.put(&blob).context("store the method's earlier replies")?;
                blobs.insert(problem.position, digest);
            }
        }
        Ok(blobs)
    }
}

impl ReplySource {
    fn open(dir: &Path, servers: &ModelServers) -> anyhow::Result<Option<Self>> {
        let stored_servers = ModelServers::read(&dir.join(STATE_DIR))?.unwrap_or_default();
        let mut pairs = stored_servers.as_slice().iter().zip(servers.as_slice());
        if pairs.any(|(stored, current)| stored.api != current.api) {
            return Ok(None);
        }
        let Some((source, run)) = SourceDir::open(dir)? else {
            return Ok(None);
        };

        let summary = run.summary();
        let mut samples = BTreeMap::new();
        for (index, problem) in summary.spec.problems.iter().enumerate() {
            if answers(&summary.problems[index]).next().is_some() {
                samples.insert((problem.source_id.clone(), problem.sample), index);
            }
        }

        Ok(Some(Self {
            summary,
            blobs: source.blobs,
            samples,
        }))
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
            answers: answers(sample)
                .zip(payers.map(|payer| payer.unwrap_or(spec.run)))
                .collect(),
        })
    }
}

fn answers(sample: &ProblemSummary) -> impl Iterator<Item = &SessionEvent> {
    sample
        .events
        .iter()
        .filter(|event| matches!(event, SessionEvent::Said { .. }))
}

fn answerers(run: &RunSummary, index: usize) -> Answerers {
    let mut answerers = Answerers::default();
    answerers.add_events(&run.spec.session, &run.problems[index].events);
    answerers
}

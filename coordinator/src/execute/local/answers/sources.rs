//! Gives a new local run the sessions of other run directories, so that it asks only for what they lack.
//!
//! The core selects and copies the sessions as it does on a fleet, and the resulting records become the new run's store.
//! The sources' records do not change.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use roundhouse_core::run::RunSpec;
use roundhouse_core::run::questions::RunQuestions;
use roundhouse_core::runs::sources::{LocalCopy, LocalSource};
use roundhouse_proto::Digest;
use roundhouse_server::PersistentState;
use roundhouse_server::driver::CoreClock;
use roundhouse_server::rpc::blobs_of;
use roundhouse_storage::blobs::{BlobStore, named};
use roundhouse_storage::data_dir::STATE_DIR;
use roundhouse_storage::single_run;
use roundhouse_storage::store::{RecordStore as _, SledStore};

use crate::execute::local::stored::observations;
use crate::plan::KnownRun;
use crate::spec::model_servers::ModelServers;

/// The maximum number of records in one commit. The directory gets its name only after the last one.
const COMMIT_RECORDS_MAX: usize = 4_096;

/// A run directory from which sessions are taken.
pub(crate) struct SourceDir {
    pub(crate) known: KnownRun,
    pub(crate) spec: Arc<RunSpec>,
    data_dir: PathBuf,
    pub(crate) blobs: BlobStore,
}

/// The sources of a new run, and the sessions that it takes from them.
pub(crate) struct RunSources {
    dirs: Vec<SourceDir>,
    questions: RunQuestions,
    pub(crate) copy: LocalCopy,
}

impl SourceDir {
    /// Opens the run in `dir`. Returns `None` if it has not begun.
    pub(crate) fn open(dir: &Path) -> anyhow::Result<Option<(Self, LocalSource)>> {
        let data_dir = dir.join(STATE_DIR);
        ensure!(
            single_run::is_of_one_run(&data_dir),
            "the run's state is not in its directory"
        );
        ensure!(!data_dir.is_symlink(), "`{STATE_DIR}` is a symbolic link");

        let mut state = PersistentState::open(&data_dir)?;
        let inspected = state.inspect(CoreClock::start().now())?;
        let Some(run) = inspected.and_then(|(core, run)| LocalSource::from_core(core, run)) else {
            return Ok(None);
        };

        let mut spec = Arc::clone(run.spec());
        observations::upgrade(&mut spec, &data_dir);

        let dir = dir.canonicalize()?;
        let name = dir.file_name().unwrap_or_default().to_string_lossy();
        let source = Self {
            known: KnownRun::new(&name, run.spec()),
            spec,
            data_dir,
            blobs: state.blobs,
        };
        Ok(Some((source, run)))
    }
}

impl RunSources {
    /// Opens the runs in `dirs`, and selects their sessions for `questions`.
    pub(crate) fn open(dirs: &[PathBuf], questions: &RunQuestions) -> anyhow::Result<Self> {
        let mut sources = Vec::new();
        for dir in dirs {
            let source =
                SourceDir::open(dir).with_context(|| format!("read the samples of `{}`", dir.display()))?;
            sources.extend(source);
        }

        Ok(Self::new(sources, questions.clone()))
    }

    pub(crate) fn new(sources: Vec<(SourceDir, LocalSource)>, questions: RunQuestions) -> Self {
        let (dirs, runs) = sources.into_iter().unzip();
        Self {
            dirs,
            copy: LocalCopy::select(&questions, runs),
            questions,
        }
    }

    /// Names the sources in `spec`. A run that makes no call also describes the generation as its first source does.
    pub(crate) fn attach_to(&self, spec: &mut RunSpec) {
        let used = self.used();
        let is_complete = self.copy.is_complete();
        spec.set_sources(
            used.iter()
                .map(|source| source.known.as_source(&self.questions))
                .collect(),
        );
        for source in &used {
            source.known.pass_prices_to(spec, is_complete && used.len() == 1);
        }

        let Some(first) = used.first() else { return };
        if is_complete {
            spec.parallel = first.spec.parallel;
            spec.workers = first.spec.workers;
        }

        // Otherwise a later run would take these samples for those of today's server.
        let facts = &first.spec.observed;
        if is_complete {
            spec.observed.server = facts.server;
            spec.observed.checkpoint = facts.checkpoint;
        } else {
            spec.observed.add_server(facts.server);
        }
    }

    /// Returns the servers that gave the answers, if the new run calls none. Its experiment warns when it names others.
    pub(crate) fn answering_servers(&self) -> anyhow::Result<Option<ModelServers>> {
        match self.used().first() {
            Some(first) if self.copy.is_complete() => ModelServers::read(&first.data_dir),
            Some(_) | None => Ok(None),
        }
    }

    /// Stores the sessions of the new run `spec` in `data_dir`, and the blobs that they refer to.
    pub(crate) fn copy_sessions(
        &self,
        spec: &RunSpec,
        spec_blob: Digest,
        data_dir: &Path,
        blobs: &BlobStore,
    ) -> anyhow::Result<()> {
        if spec.source.is_none() {
            return Ok(());
        }

        let records = self
            .copy
            .records(Arc::new(spec.clone()), spec_blob, CoreClock::start().now());
        let mut store = SledStore::open(data_dir)?;
        for writes in records.chunks(COMMIT_RECORDS_MAX) {
            store.commit(writes)?;
        }

        let mut needed = named::needed(&store.load()?);
        needed.extend(blobs_of(spec));
        needed.retain(|digest| blobs.len(digest).is_err());

        let mut read_result = Ok(());
        let contents = needed
            .iter()
            .map_while(|digest| match self.blobs_with(digest).read(digest) {
                Ok(bytes) => Some(bytes),
                Err(error) => {
                    read_result = Err(error);
                    None
                }
            });
        blobs.put_all(contents)?;
        Ok(read_result?)
    }

    fn used(&self) -> Vec<&SourceDir> {
        self.copy
            .used_sources()
            .into_iter()
            .map(|index| &self.dirs[index])
            .collect()
    }

    /// Returns the store that has a blob, or else the first one, whose error will name it.
    fn blobs_with(&self, digest: &Digest) -> &BlobStore {
        let holder = self.dirs.iter().find(|source| source.blobs.len(digest).is_ok());
        &holder.unwrap_or(&self.dirs[0]).blobs
    }
}

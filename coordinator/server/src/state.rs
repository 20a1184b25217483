//! A coordinator's stored state: its records and its blobs, in an embedded store or in PostgreSQL.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, bail};
use roundhouse_core::record::StoredRecords;
use roundhouse_core::run::RunSpec;
use roundhouse_core::{Coordinator, CoordinatorTimeouts, Effects, EventTime};
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_proto::{Digest, RunId};
use roundhouse_storage::blobs::BlobStore;
use roundhouse_storage::data_dir::STATE_DIR;
use roundhouse_storage::store::{PostgresStore, RecordReader, RecordStore, SledStore, StoreError};
use roundhouse_text::quote::quoted;

/// The state of a coordinator, opened for exclusive use by this process.
pub struct PersistentState<S = SledStore> {
    /// The data directory. For a shared store, this is its cache.
    pub data_dir: PathBuf,
    /// The blob store, for large values.
    pub blobs: BlobStore,
    /// The records that were loaded when the state was opened. The samples of runs with totals may be missing.
    pub stored: StoredRecords,
    pub(super) store: S,
}

impl PersistentState {
    /// Opens the state in a directory, creating it if necessary.
    ///
    /// # Errors
    /// Fails if the state is in use, was written by a newer version, or cannot be read or written.
    pub fn open(data_dir: &Path) -> anyhow::Result<Self> {
        if data_dir.ends_with(STATE_DIR) {
            refuse_links(data_dir)?;
        }

        let mut store = SledStore::open(data_dir)?;
        let mut stored = store.load()?;
        for record in &mut stored.runs {
            record.totals = None;
        }

        Self::new(store, stored, data_dir, BlobStore::open(data_dir))
    }

    /// Like [`Self::open`], but leaves the samples of finished runs in the store.
    ///
    /// # Errors
    /// Same as [`Self::open`].
    pub fn open_for_many(data_dir: &Path) -> anyhow::Result<Self> {
        let store = SledStore::open(data_dir)?;
        let stored = store.reader().without_finished_samples()?;
        Self::new(store, stored, data_dir, BlobStore::open(data_dir))
    }

    /// Moves the records into a core whose changes are never stored, and returns it with the id of the first run.
    /// Returns `None` if there is no run.
    ///
    /// # Errors
    /// Fails if a specification is missing or damaged.
    pub fn inspect(&mut self, now: EventTime) -> anyhow::Result<Option<(Coordinator, RunId)>> {
        let specs = self.specs()?;
        // No worker will rejoin, so jobs in progress count as lost.
        let timing = CoordinatorTimeouts::without_grace();
        let stored = std::mem::take(&mut self.stored);
        // Starting the core produces effects, which are discarded instead of being stored.
        let core = Coordinator::start(timing, stored, &specs, now, &mut Effects::default());
        Ok(specs.keys().next().map(|run| (core, *run)))
    }

    /// Returns the open store. A caller that changes its records must also change them in [`Self::stored`].
    pub fn store_mut(&mut self) -> &mut SledStore {
        &mut self.store
    }

    /// Consumes the state and returns the open store.
    pub fn into_store(self) -> SledStore {
        self.store
    }
}

impl PersistentState<PostgresStore> {
    /// Opens the state in a shared store, given its records and an empty `cache`. The caller must hold the store's lease.
    ///
    /// # Errors
    /// Fails if the store cannot be read, or the cache cannot be written.
    pub fn open_shared(store: PostgresStore, stored: StoredRecords, cache: &Path) -> anyhow::Result<Self> {
        store.fill_cache(cache)?;
        let blobs = BlobStore::open_cache(cache, store.clone());
        Self::new(store, stored, cache, blobs)
    }
}

impl<S: RecordStore> PersistentState<S> {
    fn new(
        store: S,
        stored: StoredRecords,
        data_dir: &Path,
        blobs: std::io::Result<BlobStore>,
    ) -> anyhow::Result<Self> {
        Ok(Self {
            data_dir: data_dir.to_owned(),
            stored,
            blobs: blobs.with_context(|| format!("open the blobs in `{}`", data_dir.display()))?,
            store,
        })
    }

    /// Loads the specifications of the stored runs.
    ///
    /// # Errors
    /// Fails if a specification is missing or damaged.
    pub fn specs(&self) -> anyhow::Result<BTreeMap<RunId, Arc<RunSpec>>> {
        let mut specs = BTreeMap::new();
        for record in &self.stored.runs {
            let spec = self.spec(&record.spec)?;
            specs.insert(record.run, Arc::new(spec));
        }
        Ok(specs)
    }

    /// Loads the specification of a run.
    ///
    /// # Errors
    /// Fails if the specification is missing or damaged.
    pub fn spec(&self, blob: &Digest) -> anyhow::Result<RunSpec> {
        let text = self.blobs.read(blob).context("read the settings of the run")?;
        RunSpec::from_stored(&text).context("read the settings of the run")
    }

    /// Like [`Self::spec`], but skips the parts that grow with the number of samples.
    pub(super) fn settings(&self, blob: &Digest) -> anyhow::Result<RunSpec> {
        let text = self.blobs.read(blob).context("read the settings of the run")?;
        let mut fields: BTreeMap<&str, &serde_json::value::RawValue> = serde_json::from_slice(&text)?;
        fields.retain(|name, _| !["categories", "quarantine"].contains(name));
        fields.insert("problems", serde_json::from_str("[]")?);

        let settings = serde_json::to_vec(&fields)?;
        RunSpec::from_stored(&settings).context("read the settings of the run")
    }
}

/// A store that a server can run on.
pub trait ServerStore: RecordStore + Sized + 'static {
    /// Records the server's address, for the error message of a process that finds the store in use.
    fn announce(&self, _address: &str) {}
    /// Returns a function that opens the store again after a failure.
    fn reopener(&self) -> impl FnMut() -> Result<Self, StoreError> + Send + 'static;
    /// Returns a reader of the records.
    fn reader(&self) -> RecordReader;
    /// Returns the store if other coordinators can use it too.
    fn shared(&self) -> Option<PostgresStore>;
}

impl ServerStore for SledStore {
    fn announce(&self, address: &str) {
        self.announce(address);
    }

    fn reopener(&self) -> impl FnMut() -> Result<Self, StoreError> + Send + 'static {
        let data_dir = self.data_dir().to_owned();
        move || Self::reopen(&data_dir)
    }

    fn reader(&self) -> RecordReader {
        self.reader()
    }

    fn shared(&self) -> Option<PostgresStore> {
        None
    }
}

impl ServerStore for PostgresStore {
    fn reopener(&self) -> impl FnMut() -> Result<Self, StoreError> + Send + 'static {
        // The store reconnects by itself.
        let store = self.clone();
        move || Ok(store.clone())
    }

    fn reader(&self) -> RecordReader {
        self.reader()
    }

    fn shared(&self) -> Option<PostgresStore> {
        Some(self.clone())
    }
}

/// Whether an error means that the shared store is unavailable for now, or that its lease is lost.
pub fn is_store_outage(error: &anyhow::Error) -> bool {
    let mut causes = error
        .chain()
        .filter_map(|cause| cause.downcast_ref::<StoreError>());
    causes.any(|cause| {
        matches!(
            cause,
            StoreError::Fenced
                | StoreError::Postgres {
                    is_transient: true,
                    ..
                }
        )
    })
}

/// Checks that the stores of a run contain no symbolic link. Opening them writes and removes files, and a run directory
/// may come from another person.
fn refuse_links(state_dir: &Path) -> anyhow::Result<()> {
    let mut pending = vec![state_dir.to_owned()];
    while let Some(dir) = pending.pop() {
        // The store reports a directory that cannot be read.
        for entry in dir.read_dir().into_iter().flatten().flatten() {
            let path = entry.path();
            let kind = entry.file_type()?;
            if kind.is_symlink() {
                bail!(
                    Diagnostic::new(format!(
                        "`{STATE_DIR}` contains a symbolic link: {}",
                        quoted(&path.strip_prefix(state_dir)?.to_string_lossy())
                    ))
                    .hint("replace it with a copy of its target")
                );
            }

            let is_store = ["blobs", "db", "runs"].iter().any(|name| path.ends_with(name));
            if kind.is_dir() && (is_store || dir != state_dir) {
                pending.push(path);
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn linked_directory_keeps_its_files() -> anyhow::Result<()> {
        let dir = tempfile::tempdir()?;
        let (state, other) = (dir.path().join(STATE_DIR), dir.path().join("other"));
        fs::create_dir_all(state.join("blobs"))?;
        fs::create_dir(&other)?;
        fs::write(other.join("thesis"), "")?;
        std::os::unix::fs::symlink(&other, state.join("blobs/tmp"))?;
        let error = PersistentState::open(&state)
            .err()
            .context("the state was opened")?;
        assert!(
            error.to_string().contains("symbolic link: `blobs/tmp`"),
            "{error}"
        );
        assert!(other.join("thesis").exists());
        Ok(())
    }
}

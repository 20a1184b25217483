//! Stores the comparisons that clients have handed over, and keeps their drivers from spending after a stop.
//!
//! A comparison is too long for a record, so the record of its first run refers to a blob. Every change needs the store's
//! lock, and a driver holds that lock while it starts paid work. So once `cancel` has returned, no further stage begins.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use roundhouse_core::Event;
use roundhouse_core::comparison::{Comparison, RunChange, StopReason, stopped_runs};
use roundhouse_core::record::StoredRecords;
use roundhouse_proto::{Digest, RunId};
use roundhouse_storage::blobs::BlobStore;
use roundhouse_storage::registry::RunRegistry;
use roundhouse_storage::store::StoreError;
use tokio::sync::{MutexGuard, Notify};
use tonic::Status;

use crate::auth::Authenticator;
use crate::driver::{DriverHandle, stamp};
use crate::rpc::{blocking, query, send};

const LOG_TARGET: &str = "roundhouse_coordinator::server::comparisons";

/// The comparisons of a coordinator.
pub struct ComparisonStore {
    events: DriverHandle,
    blobs: BlobStore,
    authenticator: Option<Authenticator>,
    by_number: Mutex<BTreeMap<i64, Arc<Comparison>>>,
    /// What each driver waits for, unless that is a run. This is not stored.
    waits: Mutex<BTreeMap<i64, String>>,
    lock: tokio::sync::Mutex<()>,
    changed: Notify,
}

/// The right to change comparisons.
pub struct LockedComparisons<'a> {
    store: &'a ComparisonStore,
    _guard: MutexGuard<'a, ()>,
}

/// Reads the stored comparisons. A damaged one is left out, since repeating its command replaces it.
pub(crate) fn read(stored: &StoredRecords, blobs: &BlobStore) -> anyhow::Result<Vec<Comparison>> {
    let parse = |blob| anyhow::Ok(serde_json::from_slice::<Vec<Comparison>>(&blobs.read(blob)?)?);

    let mut comparisons = Vec::new();
    for record in &stored.runs {
        match record.comparisons.as_ref().map(parse) {
            None => {}
            Some(Ok(list)) => comparisons.extend(list),
            Some(Err(error)) if error.chain().any(<dyn std::error::Error>::is::<StoreError>) => {
                return Err(error);
            }
            Some(Err(error)) => {
                tracing::error!(target: LOG_TARGET, run = %record.run, %error, "cannot read a comparison; repeat its command");
            }
        }
    }
    Ok(comparisons)
}

impl ComparisonStore {
    pub(crate) fn new(
        stored: Vec<Comparison>,
        events: DriverHandle,
        blobs: BlobStore,
        authenticator: Option<Authenticator>,
    ) -> Self {
        let by_number = stored
            .into_iter()
            .map(|comparison| (comparison.number, Arc::new(comparison)));
        Self {
            events,
            blobs,
            authenticator,
            by_number: Mutex::new(by_number.collect()),
            waits: Mutex::default(),
            lock: tokio::sync::Mutex::default(),
            changed: Notify::new(),
        }
    }

    /// Returns all comparisons, the oldest first.
    pub fn all(&self) -> Vec<Arc<Comparison>> {
        self.by_number.lock().values().cloned().collect()
    }

    /// Returns a comparison, unless it has been replaced or deleted.
    pub fn find(&self, number: i64) -> Option<Arc<Comparison>> {
        self.by_number.lock().get(&number).cloned()
    }

    /// Whether the coordinator would still accept requests from the client that submitted `comparison`.
    pub fn accepts_submitter(&self, comparison: &Comparison) -> bool {
        match &self.authenticator {
            Some(authenticator) => comparison
                .credential
                .is_some_and(|digest| authenticator.still_accepts(digest)),
            None => true,
        }
    }

    /// Notes what a comparison's driver waits for.
    pub fn set_wait(&self, number: i64, wait: Option<String>) {
        match wait {
            Some(wait) => self.waits.lock().insert(number, wait),
            None => self.waits.lock().remove(&number),
        };
    }

    pub(crate) fn wait_of(&self, number: i64) -> Option<String> {
        self.waits.lock().get(&number).cloned()
    }

    /// Waits until any comparison has changed since the last call. Only one task may call this.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Waits for the right to change comparisons.
    pub async fn lock(&self) -> LockedComparisons<'_> {
        LockedComparisons {
            store: self,
            _guard: self.lock.lock().await,
        }
    }
}

impl LockedComparisons<'_> {
    /// Changes a comparison durably, if it still exists.
    ///
    /// # Errors
    /// Fails if the store is failing, or if the coordinator is stopping.
    pub async fn update(&self, number: i64, change: impl FnOnce(&mut Comparison)) -> Result<(), Status> {
        let Some(before) = self.store.find(number) else {
            return Ok(());
        };

        let mut after = Comparison::clone(&before);
        change(&mut after);
        if after == *before {
            return Ok(());
        }
        self.replace(&before, Some(Arc::new(after))).await
    }

    /// Applies what a user has done to `run` to each comparison that has it.
    pub(crate) async fn apply(&self, run: RunId, change: RunChange) -> Result<(), Status> {
        for comparison in self.store.all() {
            if comparison.has_run(run) {
                self.update(comparison.number, |comparison| comparison.apply(run, change))
                    .await?;
            }
        }
        Ok(())
    }

    /// Numbers and stores a new comparison, in place of those that it replaces.
    pub(crate) async fn add(&self, mut new: Comparison) -> Result<(), Status> {
        let earlier = self.store.all();
        let next = earlier.last().map_or(0, |newest| newest.number + 1);
        new.number = next.max(stamp().unix_us);
        for old in &earlier {
            if new.replaces(old) {
                new.inherit_pauses(old);
            }
        }
        let new = Arc::new(new);

        // In this order, a watching client always finds one of the two.
        self.replace(&new, Some(Arc::clone(&new))).await?;
        for old in earlier {
            if new.replaces(&old) {
                self.replace(&old, None).await?;
            }
        }
        Ok(())
    }

    /// Stops the comparisons of a deleted run. Those that were stored with it move to another method's run, if there is one.
    pub(crate) async fn note_deletion(&self, deleted: RunId, registry: &RunRegistry) -> Result<(), Status> {
        self.apply(deleted, RunChange::Stopped(StopReason::Deleted(deleted)))
            .await?;

        for comparison in self
            .store
            .all()
            .iter()
            .filter(|comparison| comparison.holding_run() == deleted)
        {
            let mut methods = comparison
                .runs
                .iter()
                .flat_map(|compared| &compared.outline.methods);
            match methods.find(|&&index| registry.find(comparison.runs[index].run).is_some()) {
                Some(&index) => {
                    self.update(comparison.number, |comparison| comparison.holder = index)
                        .await?;
                }
                None => self.replace(comparison, None).await?,
            }
        }
        Ok(())
    }

    /// Stores `new` under the number of `old`, or removes `old`.
    async fn replace(&self, old: &Comparison, new: Option<Arc<Comparison>>) -> Result<(), Status> {
        let store = self.store;
        let run = new.as_deref().unwrap_or(old).holding_run();

        let mut list = store.all();
        list.retain(|other| other.number != old.number);
        list.extend(new.clone());
        let stopped_runs = stopped_runs(list.iter().map(Arc::as_ref));
        list.retain(|other| other.holding_run() == run);

        let blobs = store.blobs.clone();
        let storing = blocking(move || {
            put(&list, &blobs)
                .map_err(|error| Status::unavailable(format!("failed to store the comparison: {error}")))
        });
        let blob = storing.await?;

        // Nothing is awaited between these two changes, so a cancelled request makes both or neither.
        send(
            &store.events,
            Event::ComparisonsChanged {
                run,
                blob,
                stopped_runs,
            },
        )
        .await?;
        match new {
            Some(new) => store.by_number.lock().insert(old.number, new),
            None => store.by_number.lock().remove(&old.number),
        };
        store.changed.notify_one();

        // A query returns only once the events before it are durable.
        query(&store.events, |_, _| ()).await
    }
}

fn put(list: &[Arc<Comparison>], blobs: &BlobStore) -> std::io::Result<Option<Digest>> {
    if list.is_empty() {
        return Ok(None);
    }
    blobs.put(&serde_json::to_vec(list)?).map(Some)
}

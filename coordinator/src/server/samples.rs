//! Loads the samples of a run that had finished before this coordinator started, when they are first needed.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use roundhouse_core::Event;
use roundhouse_proto::{Digest, RunId};
use roundhouse_storage::blobs::BlobStore;
use roundhouse_storage::store::RecordReader;
use tokio::sync::OnceCell;
use tonic::Status;

use super::driver::DriverHandle;

/// Reads finished runs from the store, and passes them to the core.
pub(super) struct SampleLoader {
    /// The specification of each run that started unloaded, and whether the core has received that run since.
    pub(super) runs: BTreeMap<RunId, (Digest, OnceCell<()>)>,
    /// The committer replaces the reader when it reopens the store.
    pub(super) reader: Arc<Mutex<RecordReader>>,
    pub(super) blobs: BlobStore,
}

impl DriverHandle {
    /// Stops loading a deleted run, whose id a new run may get.
    pub(super) fn forget_samples(&self, run: RunId) {
        if let Some((_, loaded)) = self.loader.as_ref().and_then(|loader| loader.runs.get(&run)) {
            let _ = loaded.set(());
        }
    }

    /// Makes sure that the core has a run's samples when it handles the caller's next event or query.
    pub(super) async fn load(&self, run: RunId) -> Result<(), Status> {
        let Some(loader) = self.loader.clone().filter(|it| it.runs.contains_key(&run)) else {
            return Ok(());
        };
        let events = self.clone();
        // The task outlives a caller that gives up, so that a repeated request need not start over.
        let loading = tokio::spawn(async move {
            let (spec, loaded) = &loader.runs[&run];
            let (spec, blobs, reader) = (*spec, loader.blobs.clone(), loader.reader.lock().clone());
            let read = move || {
                let (spec, stored) = (
                    serde_json::from_slice(&blobs.read(&spec)?)?,
                    reader.samples_of(run)?,
                );
                anyhow::Ok(Event::SamplesLoaded { spec, stored })
            };
            let load = || async {
                events.send(tokio::task::spawn_blocking(read).await??).await;
                anyhow::Ok(())
            };
            loaded.get_or_try_init(load).await.copied()
        });
        loading
            .await
            .unwrap_or_else(|panic| Err(panic.into()))
            .map_err(|error| {
                let text = format!("cannot read the samples of run {run}: {error:#}");
                tracing::error!("{text}");
                Status::internal(text + "\nhint: if this persists, check the data with `coordinator repair`")
            })
    }
}

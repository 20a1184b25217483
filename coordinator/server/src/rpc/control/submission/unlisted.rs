//! Gives a submitted run the samples of the runs that have arrived since its client planned it.

use std::collections::BTreeSet;
use std::sync::Arc;

use roundhouse_core::Owner;
use roundhouse_core::run::RunSpec;
use roundhouse_proto::{Digest, RunId};
use roundhouse_text::run_id::brief;
use tonic::Status;

use super::RunSubmitter;
use crate::rpc::blobs::blocking;
use crate::rpc::query;

impl RunSubmitter {
    /// Returns the specifications of the caller's runs in `subdirectory` that are not among the `listed` ones.
    pub(super) async fn unlisted_runs(
        &self,
        listed: &BTreeSet<RunId>,
        subdirectory: &str,
        caller: Option<&Owner>,
    ) -> Result<Vec<Arc<RunSpec>>, Status> {
        let mut entries = self.registry.entries();
        entries.retain(|entry| {
            let is_own = caller.is_none_or(|caller| caller.continues(entry.owner.as_ref()));
            let is_intact = entry.deleting.is_none() && !self.registry.is_set_aside(entry.run);
            // A plain `submit --new` gives its run a random id, so that no other command uses it.
            let is_unlisted = entry.run.is_from_digest() && !listed.contains(&entry.run);
            entry.name == subdirectory && is_own && is_intact && is_unlisted
        });

        let mut specs = Vec::new();
        for run in entries.iter().map(|entry| entry.run) {
            let _samples = self.events.load(run).await?;
            specs.extend(query(&self.events, move |core, _| core.spec_of(run)).await?);
        }
        Ok(specs)
    }

    /// Stores `spec` with those of the `unlisted` runs as further sources that have some of its samples. Returns `None` if
    /// none has.
    pub(super) async fn add_sources(
        &self,
        spec: Arc<RunSpec>,
        unlisted: Vec<Arc<RunSpec>>,
        subdirectory: String,
    ) -> Result<Option<(RunSpec, Digest)>, Status> {
        if unlisted.is_empty() {
            return Ok(None);
        }

        let blobs = self.blobs.clone();
        blocking(move || {
            let added = spec.sources_among(&unlisted, &subdirectory, brief);
            if added.is_empty() {
                return Ok(None);
            }

            let sources = spec.sources().cloned().chain(added).collect();
            let mut spec = Arc::unwrap_or_clone(spec);
            spec.set_sources(sources);

            let text = serde_json::to_vec(&spec).expect("a specification is JSON");
            let digest = blobs.put(&text).map_err(|error| {
                Status::unavailable(format!("failed to store the run's settings: {error}"))
            })?;
            Ok(Some((spec, digest)))
        })
        .await
    }
}

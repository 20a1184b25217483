//! Starts a held run, with what could not be known when it was submitted.

use std::sync::Arc;

use roundhouse_core::Event;
use roundhouse_core::run::RunSpec;
use roundhouse_proto::Digest;
use roundhouse_runtime::rpc::invalid;
use roundhouse_storage::registry::RegistryEntry;
use tonic::Status;

use super::{RunSubmitter, registry_error_status};
use crate::rpc::control::{spec, unknown};
use crate::rpc::{blocking, query, send};

impl RunSubmitter {
    /// Releases a run, if it is held. `spec` replaces its specification, and must have the same fingerprints. Returns how
    /// the model has changed, if some earlier replies are left out.
    ///
    /// # Errors
    /// Fails if `spec` is invalid, if the store or the disk fails, or if the replies are not the owner's.
    pub async fn release(&self, mut spec: RunSpec) -> Result<Option<String>, Status> {
        let run = spec.run;
        spec.is_held = false;
        spec::check(&spec, run).map_err(invalid)?;

        let _lock = self.lock().await;
        if !query(&self.events, move |core, _| core.held_runs().contains(&run)).await? {
            return Ok(None);
        }
        let entry = self.registry.find(run).ok_or_else(|| unknown(run))?;

        let mut source_holds = Vec::new();
        for source in spec.sources() {
            source_holds.push(self.events.load(source.run).await?);
        }

        let mut spec = Arc::new(spec);
        let mut stored_blob = None;
        let mut model_change = None;
        if let Some(supplied) = self
            .supply_from_earlier_runs(&spec, &entry.name, entry.owner.as_ref())
            .await?
        {
            spec = Arc::new(supplied.spec);
            stored_blob = Some(supplied.digest);
            model_change = supplied.model_change;
        }

        // After a crash, the run is held for as long as its record has the old specification.
        let submissions = self.clone();
        let event = blocking(move || submissions.register_again(&entry, spec, stored_blob)).await?;
        send(&self.events, event).await?;

        query(&self.events, |_, _| model_change).await
    }

    /// Registers a run's new specification, and returns the event for the core.
    fn register_again(
        &self,
        entry: &RegistryEntry,
        spec: Arc<RunSpec>,
        stored_blob: Option<Digest>,
    ) -> Result<Event, Status> {
        let spec_blob = match stored_blob {
            Some(digest) => digest,
            None => self.store_spec(&spec)?,
        };

        let entry = RegistryEntry {
            spec: spec_blob,
            ..entry.clone()
        };
        self.registry
            .add(entry)
            .map_err(|error| registry_error_status(&error))?;
        Ok(Event::HoldEnded { spec, spec_blob })
    }

    fn store_spec(&self, spec: &RunSpec) -> Result<Digest, Status> {
        let text = serde_json::to_vec(spec).expect("the specification was stored as JSON");
        self.blobs
            .put(&text)
            .map_err(|error| Status::unavailable(format!("failed to store the settings of the run: {error}")))
    }
}

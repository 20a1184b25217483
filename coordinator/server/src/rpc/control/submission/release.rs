//! Starts a held run, with what could not be known when it was submitted.

use std::sync::Arc;

use roundhouse_core::Event;
use roundhouse_core::run::RunSpec;
use roundhouse_proto::RunId;
use roundhouse_proto::check::AnsweringModel;
use roundhouse_storage::registry::RegistryEntry;
use tonic::Status;

use super::{RunSubmitter, registry_error_status};
use crate::rpc::{blocking, query, send};

impl RunSubmitter {
    /// Releases `run`, if it is held. It gets the replies of `reply_sources`, as far as they come from the
    /// `checked_models`. Returns how the model has changed, if some replies are left out.
    ///
    /// # Errors
    /// Fails if the store or the disk fails, or if the replies are not the owner's.
    pub async fn release(
        &self,
        run: RunId,
        checked_models: Option<Vec<AnsweringModel>>,
        reply_sources: Vec<RunId>,
    ) -> Result<Option<String>, Status> {
        let _lock = self.lock().await;
        let _samples = self.events.load(run).await?;
        let view = query(&self.events, move |core, now| core.run_view(now, run)).await?;
        let Some((held, entry)) = view.filter(|view| view.spec.is_held).zip(self.registry.find(run)) else {
            return Ok(None);
        };

        let mut spec = RunSpec {
            is_held: false,
            checked_models,
            ..RunSpec::clone(&held.spec)
        };
        if let Some(version) = &mut spec.method_version {
            version.reply_sources = reply_sources;
        }

        let mut source_holds = Vec::new();
        for source in spec.sources() {
            source_holds.push(self.events.load(source.run).await?);
        }

        let mut spec = Arc::new(spec);
        let mut model_change = None;
        if let Some(supplied) = self
            .supply_replies(&spec, &entry.name, entry.owner.as_ref())
            .await?
        {
            spec = Arc::new(supplied.spec);
            model_change = supplied.model_change;
        }

        // After a crash, the run is held for as long as its record has the old specification.
        let submissions = self.clone();
        let event = blocking(move || submissions.register_again(&entry, spec)).await?;
        send(&self.events, event).await?;

        query(&self.events, |_, _| model_change).await
    }

    /// Stores a run's new specification, and returns the event for the core.
    fn register_again(&self, entry: &RegistryEntry, spec: Arc<RunSpec>) -> Result<Event, Status> {
        let text = serde_json::to_vec(&spec).expect("the specification was stored as JSON");
        let spec_blob = self.blobs.put(&text).map_err(|error| {
            Status::unavailable(format!("failed to store the settings of the run: {error}"))
        })?;

        let entry = RegistryEntry {
            spec: spec_blob,
            ..entry.clone()
        };
        self.registry
            .add(entry)
            .map_err(|error| registry_error_status(&error))?;
        Ok(Event::HoldEnded { spec, spec_blob })
    }
}

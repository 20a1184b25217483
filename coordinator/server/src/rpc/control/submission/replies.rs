//! Gives a submitted run the replies that earlier versions of its method got, and the files that earlier runs wrote.
//!
//! A client only names the runs. If it could send replies, it could pass off any text as the model's.

use std::sync::Arc;

use roundhouse_core::Owner;
use roundhouse_core::run::RunSpec;
use roundhouse_proto::wire::FieldReader;
use roundhouse_proto::{Digest, RunId};
use roundhouse_runtime::rpc::invalid;
use roundhouse_storage::blobs::BlobStore;
use roundhouse_text::run_id::brief;
use tonic::Status;

use super::RunSubmitter;
use crate::earlier_replies::ReplySources;
use crate::rpc::blobs::blocking;
use crate::rpc::query;

/// The stored specification that takes the place of the client's.
pub(super) struct SuppliedSpec {
    pub(super) spec: RunSpec,
    pub(super) digest: Digest,
    /// Why some replies are left out.
    pub(super) model_change: Option<String>,
}

impl RunSubmitter {
    /// Stores a new run's earlier replies and outputs. Returns `None` if its specification stays as it is.
    pub(super) async fn supply_from_earlier_runs(
        &self,
        spec: &Arc<RunSpec>,
        subdirectory: &str,
        owner: Option<&Owner>,
    ) -> Result<Option<SuppliedSpec>, Status> {
        let Some(version) = &spec.method_version else {
            return Ok(None);
        };
        if !version.earlier_replies.is_empty() {
            let fields = FieldReader::new("RunSpec");
            return Err(invalid(fields.refuse(
                "method_version.earlier_replies",
                "none from a client",
                "some",
            )));
        }
        // A held run gets its replies when it is released.
        if spec.is_held {
            return Ok(None);
        }

        let outputs = self.file_history().await?.outputs_for(spec.session.method_name());
        if version.reply_sources.is_empty() && outputs.is_empty() {
            return Ok(None);
        }

        let mut sources = ReplySources::default();
        for &run in &version.reply_sources {
            self.check_reply_source(run, subdirectory, owner)?;

            let _samples = self.events.load(run).await?;
            if let Some(summary) = query(&self.events, move |core, _| core.summary(run)).await? {
                sources.add(summary, self.blobs.clone());
            }
        }

        let checked = Arc::clone(spec);
        let model_change = match query(&self.events, move |core, _| core.checked_answerers(&checked)).await? {
            Some(current) => sources.select_for(&current),
            None if version.reply_sources.is_empty() => None,
            // Storing the run without its replies would make it pay for them again. The client repeats its request.
            None => {
                return Err(Status::unavailable(
                    "the method's earlier replies need a connected worker that has checked the model",
                ));
            }
        };

        let blobs = self.blobs.clone();
        let mut spec = RunSpec::clone(spec);
        spec.method_version.get_or_insert_default().earlier_outputs = outputs;
        blocking(move || {
            let digest = store(&mut spec, &sources, &blobs).map_err(|error| {
                Status::unavailable(format!("failed to store the method's earlier replies: {error}"))
            })?;
            Ok(Some(SuppliedSpec {
                spec,
                digest,
                model_change,
            }))
        })
        .await
    }

    fn check_reply_source(
        &self,
        run: RunId,
        subdirectory: &str,
        caller: Option<&Owner>,
    ) -> Result<(), Status> {
        let is_own = self.registry.entry(run).is_some_and(|entry| {
            entry.name == subdirectory && caller.is_none_or(|caller| caller.continues(entry.owner.as_ref()))
        });
        if is_own {
            return Ok(());
        }

        Err(Status::permission_denied(format!(
            "run {} is not part of your experiment, so its replies cannot be reused",
            brief(run)
        )))
    }
}

/// Stores the replies, and then `spec` with their digests. Returns the digest of `spec`.
fn store(spec: &mut RunSpec, sources: &ReplySources, blobs: &BlobStore) -> std::io::Result<Digest> {
    let mut positions = Vec::new();
    let contents = sources.blobs_for(spec).map(|(position, blob)| {
        positions.push(position);
        blob
    });
    let digests = blobs.put_all(contents)?;
    let breaks = sources.breaks_for(spec);

    let version = spec.method_version.get_or_insert_default();
    version.earlier_breaks = breaks;
    version.earlier_replies = positions.into_iter().zip(digests).collect();
    blobs.put(&serde_json::to_vec(spec)?)
}

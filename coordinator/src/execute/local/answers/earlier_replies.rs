//! Gives a new local run the replies that earlier versions of its method got in other run directories.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use roundhouse_core::run::RunSpec;
use roundhouse_dataset::BlobSpool;
use roundhouse_proto::Digest;
use roundhouse_server::earlier_replies::ReplySources;
use roundhouse_storage::data_dir::STATE_DIR;

use super::sources::SourceDir;
use crate::console::messages::warning;
use crate::spec::model_servers::ModelServers;

/// Opens those of the runs in `dirs` that have used the same API as `servers`.
pub(crate) fn open(dirs: &[PathBuf], servers: &ModelServers) -> ReplySources {
    let mut sources = ReplySources::default();
    // An earlier step of the command may have failed to create its run.
    for dir in dirs.iter().filter(|dir| dir.exists()) {
        if let Err(error) = add_run(&mut sources, dir, servers) {
            warning!("the replies of `{}` cannot be reused: {error:#}", dir.display());
        }
    }
    sources
}

/// Adds a blob to `parts` for each sample of `spec` that has earlier replies. Returns them by position.
pub(crate) fn collect(
    sources: &ReplySources,
    spec: &RunSpec,
    parts: &mut BlobSpool,
) -> anyhow::Result<BTreeMap<u32, Digest>> {
    let mut digests = BTreeMap::new();
    for (position, blob) in sources.blobs_for(spec) {
        let digest = parts.put(&blob).context("store the method's earlier replies")?;
        digests.insert(position, digest);
    }
    Ok(digests)
}

fn add_run(sources: &mut ReplySources, dir: &Path, servers: &ModelServers) -> anyhow::Result<()> {
    let stored_servers = ModelServers::read(&dir.join(STATE_DIR))?.unwrap_or_default();
    let mut pairs = stored_servers.as_slice().iter().zip(servers.as_slice());

    if pairs.all(|(stored, current)| stored.api == current.api)
        && let Some((source, run)) = SourceDir::open(dir)?
    {
        sources.add(run.summary(), source.blobs);
    }
    Ok(())
}

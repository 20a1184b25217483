//! The file by which the data directory of `coordinator run` names its only run.

use std::path::Path;

use anyhow::Context as _;
use roundhouse_core::run::RunSpec;
use roundhouse_proto::Digest;

use crate::blobs::BLOBS_DIR;
use crate::private_file;

/// The file that holds the specification's digest, used until the store has a record of the run.
const SUBMITTED_FILE: &str = "submitted";

/// Whether a data directory belongs to a single `coordinator run`.
pub fn is_of_one_run(data_dir: &Path) -> bool {
    data_dir.join(SUBMITTED_FILE).exists()
}

/// Returns the specification's digest from a single-run data directory, or `None` for any other data directory.
pub fn submitted_blob(data_dir: &Path) -> Option<Digest> {
    let text = std::fs::read_to_string(data_dir.join(SUBMITTED_FILE)).ok()?;
    text.trim_end().parse().ok()
}

/// Loads a run's specification and the specification's digest. This needs neither a record nor the store's lock.
///
/// # Errors
/// Fails if the specification is missing or cannot be read.
pub fn submitted(data_dir: &Path) -> anyhow::Result<(RunSpec, Digest)> {
    let path = data_dir.join(SUBMITTED_FILE);
    let reading = || format!("read `{}`", path.display());
    let text = std::fs::read_to_string(&path).with_context(reading)?;
    let spec_blob: Digest = text.trim_end().parse().with_context(reading)?;

    let text = std::fs::read(spec_blob.path_in(&data_dir.join(BLOBS_DIR)))
        .context("read the settings of the run")?;
    anyhow::ensure!(
        Digest::compute(&text) == spec_blob,
        "the settings of the run are damaged"
    );

    let spec = RunSpec::from_stored(&text).context("read the settings of the run")?;
    Ok((spec, spec_blob))
}

/// Atomically and durably records the digest of the run's specification.
///
/// # Errors
/// Fails on a disk error.
pub fn record(data_dir: &Path, spec_blob: Digest) -> anyhow::Result<()> {
    let path = data_dir.join(SUBMITTED_FILE);
    private_file::write(&path, &format!("{spec_blob}\n"))
        .with_context(|| format!("write `{}`", path.display()))
}

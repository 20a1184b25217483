//! `coordinator compact DIR`: rewrites a data directory's database to drop deleted data, and removes unused blobs.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, SystemTime};

use anyhow::Context;
use clap::Args;
use roundhouse_proto::Digest;
use roundhouse_proto::amounts::counted;

use super::DataDirArgs;
use crate::client::table::print;
use crate::console::messages::{note, warning};
use crate::server::PersistentState;
use crate::spec::build::{is_of_one_run, submitted_blob};
use roundhouse_storage::blobs::audit::{BlobTotals, SweepMode};
use roundhouse_storage::blobs::named::named;
use roundhouse_storage::registry::RunRegistry;
use roundhouse_text::number::bytes;

/// The minimum age at which an unused blob is removed. A more recent blob might still be referenced by a client or a
/// rejoining worker.
const BLOB_AGE_MIN: Duration = Duration::from_secs(24 * 60 * 60);

/// Arguments of `coordinator compact`.
#[derive(Debug, Args)]
pub struct CompactArgs {
    #[command(flatten)]
    of: DataDirArgs,
    /// Show what would be removed, without removing it
    #[arg(long)]
    pub dry_run: bool,
}

/// Compacts a data directory that is not in use by a coordinator.
pub fn run(args: &CompactArgs) -> anyhow::Result<()> {
    let data_dir = args.of.find()?;
    let state = PersistentState::open(&data_dir)?;
    match referenced_blobs(&state, &data_dir) {
        Ok(named) => sweep(&state, &named, args.dry_run)?,
        Err(error) => warning!("no blobs removed, because it is not known which ones are in use: {error:#}"),
    }
    if args.dry_run {
        let db = state.into_store().bytes().context("measure the database")?;
        return print(&format!(
            "the database has {} and would be rewritten\n",
            bytes(db)
        ));
    }
    let compacted = state.into_store().compact()?;
    print(&format!(
        "the database had {}, and now has {}\n",
        bytes(compacted.before_bytes),
        bytes(compacted.after_bytes)
    ))
}

/// Returns the digests of all blobs that are in use.
fn referenced_blobs(state: &PersistentState, data_dir: &Path) -> anyhow::Result<BTreeSet<Digest>> {
    let mut specs: Vec<Digest> = submitted_blob(data_dir).into_iter().collect();
    if !is_of_one_run(data_dir) {
        let registry = RunRegistry::open(data_dir)?;
        if let Some(aside) = registry.set_aside().first() {
            anyhow::bail!("{}", aside.reason);
        }
        specs.extend(registry.entries().iter().map(|entry| entry.spec));
    }
    Ok(named(&state.stored, specs, &state.blobs)?)
}

fn sweep(state: &PersistentState, named: &BTreeSet<Digest>, dry_run: bool) -> anyhow::Result<()> {
    let (sweep, words) = if dry_run {
        (SweepMode::Look, "would be removed")
    } else {
        (SweepMode::Remove, "removed")
    };
    let before = SystemTime::now()
        .checked_sub(BLOB_AGE_MIN)
        .unwrap_or(SystemTime::UNIX_EPOCH);
    let swept = state.blobs.sweep(named, before, sweep).context("remove blobs")?;
    let amount =
        |BlobTotals { blobs_n, bytes: n }: BlobTotals| format!("{}, {}", counted(blobs_n, "blob"), bytes(n));
    print(&format!(
        "{} {words}: not used by any run\n",
        amount(swept.removed)
    ))?;
    if swept.too_new.blobs_n > 0 {
        note!(
            "kept {}: they are less than a day old, so a new run may be about to use them",
            amount(swept.too_new)
        );
    }
    Ok(())
}

//! `coordinator compact DIR`: rewrites a data directory's database, embedded or in PostgreSQL, to drop deleted data, and
//! removes unused blobs.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, SystemTime};

use anyhow::Context;
use clap::Args;
use roundhouse_proto::Digest;
use roundhouse_proto::amounts::counted;
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_server::PersistentState;
use roundhouse_storage::single_run::{is_of_one_run, submitted_blob};

use crate::console::messages::{note, warning};
use crate::console::table::print;
use crate::flags::data_dir::DataDirArgs;
use roundhouse_storage::blobs::audit::{BlobTotals, SweepMode, SweepReport};
use roundhouse_storage::blobs::named::named;
use roundhouse_storage::registry::RunRegistry;
use roundhouse_storage::store::postgres::{LeaseAttempt, SharedDataDir, StoreAddress};
use roundhouse_storage::store::{PostgresStore, RecordStore as _};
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

/// The size of a database before and after compaction.
struct DatabaseSize {
    before_bytes: u64,
    /// `None` if the database was not rewritten.
    after_bytes: Option<u64>,
}

/// Compacts a data directory that is not in use by a coordinator.
pub fn run(args: &CompactArgs) -> anyhow::Result<()> {
    let data_dir = args.of.find()?;
    let mode = if args.dry_run {
        SweepMode::Look
    } else {
        SweepMode::Remove
    };

    let size = match StoreAddress::read(&data_dir)? {
        Some(address) => compact_shared(&data_dir, PostgresStore::at(&address)?, mode)?,
        None => compact_embedded(&data_dir, mode)?,
    };

    let before = bytes(size.before_bytes);
    let text = match size.after_bytes {
        Some(after) => format!("the database had {before}, and now has {}\n", bytes(after)),
        None => format!("the database has {before} and would be rewritten\n"),
    };
    print(&text)
}

/// Compacts the embedded database and its blobs.
fn compact_embedded(data_dir: &Path, mode: SweepMode) -> anyhow::Result<DatabaseSize> {
    let state = PersistentState::open(data_dir)?;
    let cutoff = SystemTime::now()
        .checked_sub(BLOB_AGE_MIN)
        .unwrap_or(SystemTime::UNIX_EPOCH);
    sweep(&state, mode, |named| {
        Ok(state.blobs.sweep(named, cutoff, mode)?)
    })?;

    let store = state.into_store();
    if mode == SweepMode::Look {
        return Ok(DatabaseSize {
            before_bytes: store.bytes().context("measure the database")?,
            after_bytes: None,
        });
    }

    let compacted = store.compact()?;
    Ok(DatabaseSize {
        before_bytes: compacted.before_bytes,
        after_bytes: Some(compacted.after_bytes),
    })
}

/// Compacts a store in PostgreSQL, and removes this host's cache of it.
fn compact_shared(
    data_dir: &Path,
    mut store: PostgresStore,
    mode: SweepMode,
) -> anyhow::Result<DatabaseSize> {
    let locked = SharedDataDir::lock(data_dir)?;
    store.prepare()?;
    let _lease = match store.try_lease("`coordinator compact`")? {
        LeaseAttempt::Taken(lease) => lease,
        LeaseAttempt::HeldBy(holder) => anyhow::bail!(
            Diagnostic::new(format!("the store at {store} is in use by {holder}")).hint(
                "stop the standby, and then the active coordinator; if that was killed, wait 10 seconds"
            )
        ),
    };

    if mode == SweepMode::Remove {
        locked.remove_caches()?;
    }
    let cache = tempfile::Builder::new()
        .prefix(".roundhouse-")
        .tempdir_in(data_dir)
        .with_context(|| format!("write to `{}`", data_dir.display()))?;

    let before_bytes = store.bytes()?;
    let stored = store.load()?;
    let state = PersistentState::open_shared(store.clone(), stored, cache.path())?;
    sweep(&state, mode, |named| {
        Ok(SweepReport {
            removed: store.sweep(named, mode)?,
            ..SweepReport::default()
        })
    })?;

    if mode == SweepMode::Look {
        return Ok(DatabaseSize {
            before_bytes,
            after_bytes: None,
        });
    }

    store.compact()?;
    Ok(DatabaseSize {
        before_bytes,
        after_bytes: Some(store.bytes()?),
    })
}

/// Returns the digests of all blobs that are in use.
fn referenced_blobs<S>(state: &PersistentState<S>) -> anyhow::Result<BTreeSet<Digest>> {
    let data_dir = &state.data_dir;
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

/// Passes the blobs that are in use to `remove_others`, and prints the result.
fn sweep<S>(
    state: &PersistentState<S>,
    mode: SweepMode,
    remove_others: impl FnOnce(&BTreeSet<Digest>) -> anyhow::Result<SweepReport>,
) -> anyhow::Result<()> {
    let swept = match referenced_blobs(state) {
        Ok(named) => remove_others(&named).context("remove blobs")?,
        Err(error) => {
            warning!("no blobs removed, because it is not known which ones are in use: {error:#}");
            return Ok(());
        }
    };

    let words = match mode {
        SweepMode::Look => "would be removed",
        SweepMode::Remove => "removed",
    };
    let amount =
        |totals: BlobTotals| format!("{}, {}", counted(totals.blob_count, "blob"), bytes(totals.bytes));
    print(&format!(
        "{} {words}: not used by any run\n",
        amount(swept.removed)
    ))?;
    if swept.too_new.blob_count > 0 {
        note!(
            "kept {}: they are less than a day old, so a new run may be about to use them",
            amount(swept.too_new)
        );
    }
    Ok(())
}

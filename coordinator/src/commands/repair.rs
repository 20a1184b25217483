//! `coordinator repair DIR`: rebuilds a damaged database, and verifies the hash of every blob.

use std::collections::BTreeSet;
use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use roundhouse_core::record::StoredRecords;
use roundhouse_proto::Digest;
use roundhouse_proto::amounts::{counted, plural};
use roundhouse_server::PersistentState;
use roundhouse_server::rpc::blobs_of;
use roundhouse_storage::single_run::{is_of_one_run, submitted_blob};
use roundhouse_text::run_id::brief;

use crate::console::exit_code;
use crate::console::messages::{note, warning};
use crate::console::table::print;
use crate::flags::data_dir::DataDirArgs;
use roundhouse_storage::blobs::named::needed;
use roundhouse_storage::registry::RunRegistry;
use roundhouse_storage::store::repair::{RepairOutcome, repair};
use roundhouse_text::number::bytes;

/// The maximum number of missing blobs to list. The rest are only counted.
const BLOBS_SHOWN: usize = 10;

/// Arguments of `coordinator repair`.
#[derive(Debug, Args)]
#[command(after_help = "\
The database is rebuilt from the `events.jsonl` files; the old one is kept next to it as `db.damaged-TIME`. \
Damaged blobs are moved to `blobs/damaged`.

Exit codes: 0 repaired, nothing missing · 1 error · 3 something is missing · 4 nothing to do")]
pub struct RepairArgs {
    #[command(flatten)]
    of: DataDirArgs,
}

/// Repairs a data directory.
pub fn run(args: &RepairArgs) -> anyhow::Result<ExitCode> {
    let data_dir = args.of.find()?;
    let repaired = repair(&data_dir)?;
    let is_intact = matches!(repaired, RepairOutcome::Sound);
    let state = PersistentState::open(&data_dir)?;
    let sizes = sizes(&state.stored);

    let mut missing = Vec::new();
    if let RepairOutcome::Rebuilt(rebuilt) = repaired {
        print(&format!(
            "{}\nrebuilt the database up to commit {}: {sizes}\n",
            rebuilt.why, rebuilt.commit
        ))?;
        if let Some(kept) = rebuilt.kept {
            print(&format!("the old database is kept in `{}`\n", kept.display()))?;
        }
        missing.extend(rebuilt.lost);
    } else {
        let shown = data_dir.display();
        print(&format!("the database in `{shown}` is intact: {sizes}\n"))?;
    }

    let has_damaged_blobs = check_blobs(&state, &mut missing)?;
    for missing in &missing {
        warning!("{missing}");
    }

    if !missing.is_empty() || has_damaged_blobs {
        return Ok(exit_code::INCOMPLETE.into());
    }
    if is_intact {
        note!("nothing to do");
        return Ok(exit_code::NOTHING_TO_DO.into());
    }
    Ok(ExitCode::SUCCESS)
}

fn sizes(stored: &StoredRecords) -> String {
    format!(
        "{}, {}, {}",
        counted(stored.runs.len(), "run"),
        counted(stored.jobs.len(), "job"),
        counted(stored.sessions.len(), "generation event")
    )
}

/// Verifies every blob and adds any missing blobs to `missing`. Returns whether a damaged blob was moved aside.
fn check_blobs(state: &PersistentState, missing: &mut Vec<String>) -> anyhow::Result<bool> {
    let verified = state.blobs.verify().context("read the blobs")?;
    print(&format!(
        "{} {} intact, {}\n",
        verified.amount.blob_count,
        plural(verified.amount.blob_count, "blob is", "blobs are"),
        bytes(verified.amount.bytes)
    ))?;
    for path in &verified.damaged {
        warning!("moved a damaged blob to `{}`", path.display());
    }

    let mut specs: BTreeSet<Digest> = submitted_blob(&state.data_dir).into_iter().collect();
    if !is_of_one_run(&state.data_dir) {
        let registry = RunRegistry::open(&state.data_dir)?;
        for aside in registry.set_aside() {
            missing.push(format!("run {}: {}", brief(aside.run), aside.reason));
        }
        specs.extend(registry.entries().iter().map(|entry| entry.spec));
    }
    specs.extend(state.stored.runs.iter().map(|record| record.spec));

    let mut needed = needed(&state.stored);
    for spec in specs {
        match state.spec(&spec) {
            Ok(spec) => needed.extend(blobs_of(&spec)),
            Err(error) => missing.push(format!("{}: {error:#}", run_label(state, &spec))),
        }
    }

    let lacking: Vec<&Digest> = needed.difference(&verified.intact).collect();
    for digest in lacking.iter().take(BLOBS_SHOWN) {
        missing.push(format!("blob {digest} is missing"));
    }
    if lacking.len() > BLOBS_SHOWN {
        let more = lacking.len() - BLOBS_SHOWN;
        let blobs_are = plural(more, "blob is", "blobs are");
        missing.push(format!("{more} more {blobs_are} missing"));
    }

    Ok(!verified.damaged.is_empty())
}

/// Returns a label for the run with this specification, for use in messages.
fn run_label(state: &PersistentState, spec: &Digest) -> String {
    match state.stored.runs.iter().find(|record| record.spec == *spec) {
        Some(record) => format!("run {}", brief(record.run)),
        None => "a run".to_owned(),
    }
}

//! `coordinator backup FILE` saves a data directory, even while a coordinator is using it. `coordinator restore FILE`
//! creates a new data directory from the backup.

use std::fs::File;
use std::io::{self, BufReader, BufWriter};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use clap::Args;
use jiff::Timestamp;
use roundhouse_proto::amounts::counted;
use roundhouse_proto::shell::shell_path;
use roundhouse_server::auth::{CredentialList, SecurityDir, credential_lines, credentials_file};
use roundhouse_storage::single_run::is_of_one_run;

use crate::console::messages::{hint, warning};
use crate::console::table::print;
use crate::flags::data_dir::DataDirArgs;
use crate::flags::store::{NamedStore, StoreArgs};
use roundhouse_storage::backup::{BackupTime, restore, save};
use roundhouse_text::number::bytes;

/// The file name that means stdout or stdin.
const STREAM: &str = "-";

/// Arguments of `coordinator backup`.
#[derive(Debug, Args)]
#[command(after_help = "\
You can back up a directory while a coordinator uses it; the backup holds everything that was saved when it began. It \
includes the credentials, so keep it secret. It omits run directories, which `coordinator start` recreates. If \
the directory belongs to a store in PostgreSQL, the backup holds that store, in the same format.")]
pub struct BackupArgs {
    /// The backup file to write, such as `backup.tar.zst`, or `-` for standard output
    #[arg(value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    of: DataDirArgs,
}

/// Arguments of `coordinator restore`.
#[derive(Debug, Args)]
#[command(after_help = "\
Everything that happened after the backup is lost, including revocations of credentials. The command prints the age of \
the backup and the credentials that will be valid.")]
pub struct RestoreArgs {
    /// The backup file to read, or `-` for standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// The data directory to create
    #[arg(long, value_name = "DIR", default_value = "roundhouse_data")]
    data_dir: PathBuf,
    #[command(flatten)]
    store: StoreArgs,
}

/// Writes a backup.
pub fn run(args: &BackupArgs) -> anyhow::Result<()> {
    let data_dir = args.of.find()?;
    if args.file == Path::new(STREAM) {
        save(&data_dir, BufWriter::new(io::stdout().lock()))?;
        return Ok(());
    }

    let shown = args.file.display();
    let writing = || format!("write `{shown}`");
    let parent = args
        .file
        .parent()
        .filter(|dir| *dir != Path::new(""))
        .unwrap_or(Path::new("."));

    // The temporary file has mode 0600. Any earlier backup is kept until this one is complete.
    let mut file = tempfile::Builder::new()
        .prefix(".roundhouse-")
        .tempfile_in(parent)
        .with_context(writing)?;
    save(&data_dir, BufWriter::new(file.as_file_mut()))?;
    file.as_file().sync_all().with_context(writing)?;
    let length = file.as_file().metadata().with_context(writing)?.len();

    file.persist(&args.file)
        .map_err(|error| error.error)
        .and_then(|_| File::open(parent)?.sync_all())
        .with_context(writing)?;

    print(&format!(
        "saved `{}` in `{shown}`, {}\n",
        data_dir.display(),
        bytes(length)
    ))
}

/// Restores a backup.
pub fn restore_backup(args: &RestoreArgs) -> anyhow::Result<()> {
    let data_dir = &args.data_dir;
    let shared = args.store.find(data_dir)?;
    if let Some(NamedStore { store, .. }) = &shared {
        store.prepare()?;
    }

    let restored = if args.file == Path::new(STREAM) {
        restore(io::stdin().lock(), data_dir)?
    } else {
        let file = File::open(&args.file).with_context(|| format!("open `{}`", args.file.display()))?;
        restore(BufReader::new(file), data_dir)?
    };
    let now = Timestamp::now();

    let mut place = format!("`{}`", data_dir.display());
    if let Some(shared) = &shared {
        if let Err(error) = import_into(shared, data_dir) {
            // This command has just created the directory.
            let _ = std::fs::remove_dir_all(data_dir);
            return Err(error);
        }
        place += &format!(" and its store at {}", shared.store);
    }

    print(&format!("restored {place}\n{}\n", age_text(restored.taken, now)))?;
    if restored.unfinished_runs > 0 {
        print(&format!(
            "{} will continue; model calls made after the backup are missing from costs and budgets\n",
            counted(restored.unfinished_runs, "unfinished run")
        ))?;
    }

    // The restore is complete, so an unreadable credentials file must not make the command fail.
    if let Err(error) = print_credentials(data_dir, now) {
        warning!("the credentials that will be valid cannot be listed: {error:#}");
    }
    hint!(
        "continue its runs with `coordinator start --data-dir {} --output-dir DIR`, which writes their run \
         directories into DIR; the coordinator that the backup is from must not run any more",
        shell_path(data_dir)
    );
    Ok(())
}

/// Imports a restored data directory into a store in PostgreSQL.
fn import_into(shared: &NamedStore, data_dir: &Path) -> anyhow::Result<()> {
    if is_of_one_run(data_dir) {
        bail!("this is the backup of a `coordinator run`, which cannot use `--store`");
    }
    shared
        .store
        .import(data_dir, &shared.address, shared.fleet.as_deref())?;
    Ok(())
}

/// Says when a backup was taken, and how long ago that was.
fn age_text(taken: BackupTime, now: Timestamp) -> String {
    let (BackupTime::At(time) | BackupTime::NotBefore(time)) = taken;
    let seconds = now.duration_since(time).as_secs().max(0).unsigned_abs();
    let (unit, unit_s) = match seconds / 3_600 {
        ..2 => ("minute", 60),
        2..48 => ("hour", 3_600),
        48.. => ("day", 86_400),
    };

    match taken {
        BackupTime::At(_) => {
            let age = counted(seconds / unit_s, unit);
            format!("the backup is from {time}, so it is {age} old")
        }
        BackupTime::NotBefore(_) => {
            let age = counted(seconds.div_ceil(unit_s), unit);
            format!("the backup is from {time} or later, so it is at most {age} old")
        }
    }
}

/// Prints the credentials that the restored coordinator will accept.
fn print_credentials(data_dir: &Path, now: Timestamp) -> anyhow::Result<()> {
    let path = credentials_file(None, &SecurityDir::for_data_dir(data_dir))?;
    let credentials = CredentialList::read(&path)?.unwrap_or_default();
    let valid: Vec<_> = credentials
        .entries()
        .iter()
        .filter(|entry| entry.expires.is_none_or(|expires| expires > now))
        .collect();
    if valid.is_empty() {
        return print(&format!(
            "there are no valid credentials in `{}`\n",
            path.display()
        ));
    }

    print(&format!(
        "these credentials in `{}` will be valid:\n{}",
        path.display(),
        credential_lines(&valid)
    ))?;
    warning!(
        "a backup does not know which credentials were revoked after it; before you start the coordinator, revoke \
         them again with `coordinator credential revoke NAME --data-dir {}`",
        shell_path(data_dir)
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn age_is_given_in_a_fitting_unit() -> Result<(), jiff::Error> {
        let time: Timestamp = "2026-03-01T10:00:00Z".parse()?;
        for (taken, now, expected) in [
            (
                BackupTime::At(time),
                "2026-03-01T09:00:00Z",
                ", so it is 0 minutes old",
            ),
            (
                BackupTime::At(time),
                "2026-03-01T15:30:00Z",
                ", so it is 5 hours old",
            ),
            (
                BackupTime::NotBefore(time),
                "2026-03-09T20:00:00Z",
                " or later, so it is at most 9 days old",
            ),
        ] {
            assert_eq!(
                age_text(taken, now.parse()?),
                format!("the backup is from {time}{expected}")
            );
        }
        Ok(())
    }
}

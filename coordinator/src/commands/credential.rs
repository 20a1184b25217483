//! `coordinator credential`: creates, lists and revokes worker and client credentials by editing files in the data
//! directory. A running coordinator picks up a change within a second or two.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, bail};
use clap::{Args, Subcommand};
use jiff::{SignedDuration, Timestamp};
use roundhouse_proto::diagnostic::Diagnostic;
use roundhouse_runtime::access::CredentialRole;
use roundhouse_runtime::address::AddressList;
use roundhouse_server::auth::{
    ConnectionInfo, CredentialEntry, CredentialList, CredentialSource, CredentialTerms, SecurityDir,
    credential_lines, credential_name, credentials_file, new_credential, write_private,
};
use roundhouse_text::run_id::brief;
use serde::Serialize;

use crate::client::listing::RunScope;
use crate::client::snapshot::CoordinatorSnapshot;
use crate::client::{AccessOptions, CoordinatorConnection, block_on};
use crate::console::exit_code::{WithHint as _, usage};
use crate::console::messages::{hint, warning};
use crate::console::table::{print, print_json};

/// Subcommands of `coordinator credential`.
#[derive(Debug, Subcommand)]
pub enum CredentialCommand {
    /// Create a credential and its access file
    New(NewArgs),
    /// List the credentials
    List(ListArgs),
    /// Revoke a credential
    Revoke(RevokeArgs),
}

/// Arguments that locate a coordinator's credentials.
#[derive(Debug, Args)]
pub struct OfCoordinatorArgs {
    /// The coordinator's data directory
    #[arg(
        long,
        value_name = "DIR",
        env = "ROUNDHOUSE_DATA_DIR",
        default_value = "roundhouse_data"
    )]
    pub data_dir: PathBuf,
    /// The credentials file, if the coordinator was started with `--credentials`
    #[arg(long, value_name = "FILE", env = "ROUNDHOUSE_CREDENTIALS")]
    pub credentials: Option<PathBuf>,
}

/// Arguments of `coordinator credential new`.
#[derive(Debug, Args)]
pub struct NewArgs {
    /// What the credential permits: a `worker` can join, a `client` can submit and watch runs, and an `admin` can also
    /// cancel them
    #[arg(long = "role", value_name = "worker|client|admin")]
    pub role: CredentialRole,
    /// Name of the credential [default: the role, followed by a number]
    #[arg(long, value_name = "NAME", value_parser = credential_name)]
    pub name: Option<String>,
    /// Let this client pause, resume, cancel and delete its own runs, and change their budgets and rate limits
    #[arg(long, requires = "name")]
    pub personal: bool,
    /// Give it the runs of a revoked personal credential with the same name
    #[arg(long, requires = "personal")]
    pub take_over: bool,
    /// Expire after N days [default: never]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=36_500))]
    pub days: Option<u32>,
    /// Where to write the access file [default: `security/access/NAME.access` in the data directory]
    #[arg(long, value_name = "FILE", conflicts_with = "credential_file")]
    pub access_file: Option<PathBuf>,
    /// Write only the credential to this file, without an access file
    #[arg(long, value_name = "FILE")]
    pub credential_file: Option<PathBuf>,
    /// Address of the coordinator, or several separated by commas [default: the address at which it was last started]
    #[arg(long, value_name = "ADDRESS", conflicts_with = "credential_file")]
    pub address: Option<AddressList>,
    #[command(flatten)]
    of: OfCoordinatorArgs,
}

/// Arguments of `coordinator credential list`.
#[derive(Debug, Args)]
pub struct ListArgs {
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    of: OfCoordinatorArgs,
}

/// Arguments of `coordinator credential revoke`.
#[derive(Debug, Args)]
pub struct RevokeArgs {
    /// Name of the credential
    #[arg(value_name = "NAME")]
    pub name: String,
    #[command(flatten)]
    of: OfCoordinatorArgs,
}

/// Runs a subcommand.
pub fn run(command: &CredentialCommand) -> anyhow::Result<()> {
    match command {
        CredentialCommand::New(args) => new(args),
        CredentialCommand::List(args) => list(args),
        CredentialCommand::Revoke(args) => revoke(args),
    }
}

fn new(args: &NewArgs) -> anyhow::Result<()> {
    if args.personal && args.role != CredentialRole::Client {
        return Err(usage("only the credential of a client can be personal").hint("use `--role client`"));
    }

    let security_dir = SecurityDir::for_data_dir(&args.of.data_dir);
    let connection = connection_info(args, &security_dir)?;

    let source = CredentialSource::for_data_dir(&args.of.data_dir)?;
    let lock = source.lock()?;
    let path = credentials_file(args.of.credentials.as_deref(), &security_dir)?;
    let mut credentials = CredentialList::read(&path)?.unwrap_or_default();
    let name = args
        .name
        .clone()
        .unwrap_or_else(|| free_name(&credentials, args.role));
    if args.personal && !args.take_over && credentials.is_former_owner(&name) {
        bail!(
            Diagnostic::new(format!(
                "a personal credential named `{name}` was revoked, and a new one would control its runs"
            ))
            .hint("if it is for the same person, add `--take-over`; otherwise, choose another name")
        );
    }

    let expiry_after = |days| Timestamp::now() + SignedDuration::from_hours(24 * i64::from(days));
    let terms = CredentialTerms {
        expires: args.days.map(expiry_after),
        personal: args.personal,
    };
    let file = new_credential(&mut credentials, args.role, &name, terms, &connection)?;

    let (out, text) = match (&args.credential_file, &args.access_file) {
        (Some(out), _) => (out.clone(), format!("{}\n", file.credential.secret())),
        (None, Some(out)) => (out.clone(), file.to_text()),
        // Overwriting is safe here, because any existing file belongs to a deleted credential.
        (None, None) => (
            security_dir.access_dir().join(format!("{name}.access")),
            file.to_text(),
        ),
    };
    if (args.access_file.is_some() || args.credential_file.is_some()) && out.exists() {
        bail!(
            Diagnostic::new(format!("`{}` already exists", out.display()))
                .hint("choose another file, or remove this one")
        );
    }

    write_private(&out, &text)?;
    // An access file that nothing accepts would block the next attempt.
    lock.save(&credentials, &path)
        .inspect_err(|_| drop(std::fs::remove_file(&out)))?;
    print(&format!("{}\n", out.display()))
}

/// Returns how the holder of a new credential reaches the coordinator.
fn connection_info(args: &NewArgs, security_dir: &SecurityDir) -> anyhow::Result<ConnectionInfo> {
    match (&args.address, ConnectionInfo::read(security_dir)?) {
        (Some(address), stored) => Ok(ConnectionInfo {
            addresses: address.0.iter().map(ToString::to_string).collect(),
            ..stored.unwrap_or_default()
        }),
        (None, Some(stored)) => Ok(stored),
        (None, None) if args.credential_file.is_some() => Ok(ConnectionInfo::default()),
        (None, None) => bail!(
            Diagnostic::new(format!(
                "the address of the coordinator with the data in `{}` is not known: it was never started \
                 with credentials",
                args.of.data_dir.display()
            ))
            .hint(
                "start it with `coordinator start --listen 0.0.0.0`, which creates an access file for \
                 each role, or give its address with `--address https://HOST:PORT`"
            )
        ),
    }
}

/// Returns the first unused name in the sequence `worker`, `worker-2`, and so on.
fn free_name(credentials: &CredentialList, role: CredentialRole) -> String {
    let is_free = |name: &String| credentials.entries().iter().all(|entry| entry.name != *name);
    let mut names = std::iter::once(role.to_string()).chain((2_u32..).map(|n| format!("{role}-{n}")));
    names
        .find(is_free)
        .expect("there are more numbers than credentials")
}

#[derive(Serialize)]
struct CredentialRow<'a> {
    name: &'a str,
    role: CredentialRole,
    personal: bool,
    created: String,
    expires: Option<String>,
}

fn list(args: &ListArgs) -> anyhow::Result<()> {
    CredentialSource::for_data_dir(&args.of.data_dir)?.update()?;
    let (_, credentials) = read(&args.of)?;
    if !args.json {
        let entries: Vec<&CredentialEntry> = credentials.entries().iter().collect();
        return print(&credential_lines(&entries));
    }

    let rows: Vec<CredentialRow<'_>> = credentials
        .entries()
        .iter()
        .map(|entry| CredentialRow {
            name: &entry.name,
            role: entry.role,
            personal: entry.personal,
            created: entry.created.to_string(),
            expires: entry.expires.map(|time| time.to_string()),
        })
        .collect();
    print_json(&rows)
}

fn revoke(args: &RevokeArgs) -> anyhow::Result<()> {
    let source = CredentialSource::for_data_dir(&args.of.data_dir)?;
    source.update()?;
    // Check that credentials exist before taking the lock, because taking it creates a file.
    read(&args.of)?;

    let lock = source.lock()?;
    let (path, mut credentials) = read(&args.of)?;
    let revoked = credentials.remove(&args.name)?;
    lock.save(&credentials, &path)?;
    drop(lock);

    print(&format!("revoked {} {}\n", revoked.role, revoked.name))?;
    if revoked.role != CredentialRole::Worker
        && block_on(name_open_runs(&args.of, &credentials, &revoked)).is_err()
    {
        hint!(
            "any open runs of `{}` continue; find them with `coordinator runs list`",
            revoked.name
        );
    }
    Ok(())
}

/// Warns of the open runs of a revoked credential. It asks the coordinator, with an access file that is still valid.
async fn name_open_runs(
    args: &OfCoordinatorArgs,
    credentials: &CredentialList,
    revoked: &CredentialEntry,
) -> anyhow::Result<()> {
    let dir = SecurityDir::for_data_dir(&args.data_dir).access_dir();
    let admin_access = credentials
        .entries()
        .iter()
        .filter(|entry| entry.role == CredentialRole::Admin)
        .map(|entry| dir.join(format!("{}.access", entry.name)))
        .find(|file| file.exists())
        .context("no access file")?;
    let client = CoordinatorConnection::new(&AccessOptions {
        access: Some(admin_access),
        ..AccessOptions::default()
    })?;

    let CoordinatorSnapshot { client, list, .. } = Arc::new(client).snapshot(RunScope::Current).await?;
    for run in list.runs {
        if run.owner == Some(revoked.owner()) && !run.state.is_over() {
            let id = brief(run.run);
            warning!("run {id} of `{}` is still {}", revoked.name, run.as_str());
            hint!("cancel it with `{}`", client.command(&format!("cancel {id}")));
        }
    }
    Ok(())
}

fn read(args: &OfCoordinatorArgs) -> anyhow::Result<(PathBuf, CredentialList)> {
    let path = credentials_file(
        args.credentials.as_deref(),
        &SecurityDir::for_data_dir(&args.data_dir),
    )?;
    match CredentialList::read(&path)? {
        Some(credentials) => Ok((path, credentials)),
        None => bail!(
            Diagnostic::new(format!(
                "no credentials in `{}`",
                path.parent().unwrap_or(&path).display()
            ))
            .hint(
                "give the data directory of a coordinator with `--data-dir`; credentials are created when \
                 it is first started with `--listen 0.0.0.0` or `--secure`"
            )
        ),
    }
}

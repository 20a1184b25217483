//! `coordinator cert new`: creates certificates signed by the coordinator's own certificate authority. A certificate is
//! either for the coordinator itself, or for a client of a coordinator that uses `--client-ca`.

use std::path::PathBuf;
use std::time::SystemTime;

use clap::{Args, Subcommand};
use roundhouse_runtime::access::AccessFile;
use roundhouse_server::auth::{
    SecurityDir, add_names, client_identity, credential_name, host_name, write_private,
};

use crate::console::table::print;

/// Subcommands of `coordinator cert`.
#[derive(Debug, Subcommand)]
pub enum CertCommand {
    /// Create a certificate for the coordinator or for a client
    New(NewArgs),
}

/// Arguments of `coordinator cert new`.
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("of").required(true).args(["names", "client"]))]
pub struct NewArgs {
    /// Add a host name or address to the coordinator's certificate; repeatable
    ///
    /// Existing names are kept. A running coordinator loads the new certificate within a minute.
    #[arg(long = "name", value_name = "HOST", value_delimiter = ',', value_parser = host_name)]
    pub names: Vec<String>,
    /// Create a client certificate with this name, for a coordinator started with `--client-ca`
    #[arg(long, value_name = "NAME", value_parser = credential_name)]
    pub client: Option<String>,
    /// Add the client's certificate and key to this access file [default: `security/client-NAME.pem` in the data
    /// directory]
    #[arg(long, value_name = "FILE", requires = "client")]
    pub access_file: Option<PathBuf>,
    /// The coordinator's data directory
    #[arg(
        long,
        value_name = "DIR",
        env = "ROUNDHOUSE_DATA_DIR",
        default_value = "roundhouse_data"
    )]
    pub data_dir: PathBuf,
}

/// Creates a certificate and prints the path of its file.
pub fn run(command: &CertCommand) -> anyhow::Result<()> {
    let CertCommand::New(args) = command;
    let place = SecurityDir::for_data_dir(&args.data_dir);
    let _lock = place.lock()?;

    let now = SystemTime::now();
    let path = match (&args.client, &args.access_file) {
        (None, _) => add_names(&place, &args.names)?,
        (Some(name), None) => {
            let identity = client_identity(&place, name, now)?;
            let path = place.file(&format!("client-{name}.pem"));
            write_private(&path, &(identity.certificates + &identity.key))?;
            path
        }
        (Some(name), Some(path)) => {
            let (file, _) = AccessFile::read(path)?;
            let client = Some(client_identity(&place, name, now)?);
            write_private(path, &AccessFile { client, ..file }.to_text())?;
            path.clone()
        }
    };

    print(&format!("{}\n", path.display()))
}

//! The flags that select a shared store.

use std::path::{Path, PathBuf};

use clap::Args;
use roundhouse_storage::store::PostgresStore;
use roundhouse_storage::store::postgres::StoreAddress;

use crate::console::exit_code;

/// The flags that select a store in PostgreSQL.
#[derive(Clone, Debug, Args)]
pub struct StoreArgs {
    /// Keep the state in PostgreSQL: `postgres://USER@HOST/DATABASE`
    ///
    /// A second coordinator with the same store waits as a standby. The data directory remembers the store. Connections
    /// need TLS, except on loopback; `?sslrootcert=FILE` names the CA of the server's certificate.
    #[arg(
        long,
        value_name = "URL",
        env = "ROUNDHOUSE_STORE",
        hide_env_values = true,
        help_heading = "Store"
    )]
    store: Option<String>,
    /// File with the password for `--store` [default: the variable PGPASSWORD]
    #[arg(
        long,
        value_name = "FILE",
        env = "ROUNDHOUSE_STORE_PASSWORD_FILE",
        help_heading = "Store"
    )]
    store_password_file: Option<PathBuf>,
    /// Name of the cluster, which `--store` records; a coordinator of another cluster is then refused
    #[arg(long, value_name = "NAME", env = "ROUNDHOUSE_FLEET", help_heading = "Store")]
    fleet: Option<String>,
}

/// A store in PostgreSQL, as the flags or a data directory name it.
#[derive(Clone)]
pub struct NamedStore {
    /// The store, which is not connected yet.
    pub store: PostgresStore,
    /// Its address.
    pub address: StoreAddress,
    /// The fleet that it must belong to.
    pub fleet: Option<String>,
}

impl StoreArgs {
    /// Returns the store that the flags name, or else the one that `data_dir` belongs to.
    ///
    /// # Errors
    /// Fails if the address is invalid.
    pub fn find(&self, data_dir: &Path) -> anyhow::Result<Option<NamedStore>> {
        let fleet = self.fleet.clone().filter(|name| !name.is_empty());
        let mut address = match self.store.clone().filter(|url| !url.is_empty()) {
            Some(url) => StoreAddress {
                url,
                password_file: None,
            },
            None => match StoreAddress::read(data_dir)? {
                Some(address) => address,
                None if fleet.is_some() => return Err(exit_code::usage("`--fleet` needs `--store`")),
                None => return Ok(None),
            },
        };
        if let Some(file) = &self.store_password_file {
            address.password_file = Some(std::path::absolute(file)?);
        }

        let store = PostgresStore::at(&address).map_err(|error| exit_code::usage(error.to_string()))?;
        Ok(Some(NamedStore {
            store,
            address,
            fleet,
        }))
    }
}
